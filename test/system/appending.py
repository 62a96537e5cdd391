# SPDX-License-Identifier: MIT
"""An append that stands still between its parts."""
import mmap
import os
import select

from cluster import check, put, read, wait_for
from forks import end, start, stopped

STALL_S = 0.5  # a busy machine may hide the fault, but cannot fail the test


def open_log(path):
    return os.open(path, os.O_WRONLY | os.O_APPEND)


def buffer_of(letter, size):
    """It begins at a page."""
    buffer = mmap.mmap(-1, size)
    buffer.write(letter * size)
    return buffer


def stalled(paths, slow, write, buffers, size, before=None, after=None):
    """The last buffer of the call is a mapped file whose mount is stopped. The parts before it have been served by then.
    before, after: what happens meanwhile, before and after the other mount has asked for the file."""
    slow_path, slow_pid = slow
    put(paths[0], b"")
    (ready, is_ready), (go, goes), (done, is_done) = os.pipe(), os.pipe(), os.pipe()

    def append_slowly():
        fd, source = open_log(paths[0]), os.open(slow_path, os.O_RDONLY)
        os.posix_fadvise(source, 0, 0, os.POSIX_FADV_DONTNEED)
        record = [buffer_of(b"a", size) for _ in range(buffers)] + [mmap.mmap(source, 1, access=mmap.ACCESS_COPY)]
        os.write(is_ready, b"!")
        os.read(go, 1)
        return os.write(fd, b"a") == 1 and write(fd, record) == buffers * size + 1

    first = start(append_slowly)
    os.read(ready, 1)
    with stopped(slow_pid):
        os.write(goes, b"!")
        wait_for(lambda: os.stat(paths[0]).st_size > 1, 20, "the first part", step=0.001)
        if before:
            before()
        second = start(lambda: os.write(open_log(paths[1]), b"b") + os.write(is_done, b"!"))
        select.select([done], [], [], STALL_S)
        if after:
            after()
    end(first, "the long append")
    end(second, "the other mount's append")
    text = read(paths[1])
    check(text == b"a" * (buffers * size + 2) + b"b", f"{write.__name__} of {buffers} buffers: byte {text.find(b'b')} of {len(text)} is another mount's")
    for fd in ready, is_ready, go, goes, done, is_done:
        os.close(fd)
