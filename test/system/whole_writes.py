#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Of writes that several mounts make to the same bytes at once, one wins as a whole (client/part.c)."""
import contextlib
import ctypes
import itertools
import mmap
import multiprocessing
import os
import re
import select
import signal
import time

import cluster
from appending import STALL_S, buffer_of
from cluster import Cluster, check, put, read, wait_for
from forks import end, start, stopped

MIB = 1 << 20
ROUNDS = 6
HEAD, SLOW_BYTES = 8192, 2 * MIB + 1
NUMBERS = itertools.count()
FORK = multiprocessing.get_context("fork")


def by_pwrite(fd, data, offset):
    return os.pwrite(fd, data, offset)


def by_write(fd, data, offset):
    os.lseek(fd, offset, os.SEEK_SET)
    return os.write(fd, data)


def by_buffers(fd, data, offset):
    """/proc does not show how long this call is."""
    step = len(data) // 600 + 1
    return os.pwritev(fd, [data[at:at + step] for at in range(0, len(data), step)], offset)


def by_flag(fd, data, _):
    return os.pwritev(fd, [data], 0, os.RWF_APPEND)


def race(tops, flags, write, offset, size):
    """In each round, all mounts begin together. Each round has its own place, so nobody looks at the file before the end."""
    stride, barrier = (offset + size) // MIB * MIB + MIB, FORK.Barrier(len(tops))

    def writer(top, letter):
        fd, data = os.open(f"{top}/raced", flags), memoryview(buffer_of(letter, size + offset % 4096))[offset % 4096:]
        for turn in range(ROUNDS):
            for index in range(len(tops)):  # who writes in turns comes to share the lease
                barrier.wait(60)
                if top == tops[index]:
                    os.pwrite(fd, b"-", ROUNDS * stride)
            barrier.wait(60)
            if write(fd, data, turn * stride + offset) != size:
                return False

    put(f"{tops[0]}/raced", b"")
    began = time.monotonic()
    for pid in [start(lambda top=top, letter=letter: writer(top, letter)) for top, letter in zip(tops, (b"a", b"b", b"c"))]:
        end(pid, "a writer")
    took, text = time.monotonic() - began, read(f"{tops[0]}/raced")
    results = [text[turn * stride + offset:][:size] for turn in range(ROUNDS)]
    mixed = sum(result not in (b"a" * size, b"b" * size, b"c" * size) for result in results)
    what = f"{len(tops)} mounts, flags {flags:o}, {write.__name__} of {size} bytes at {offset}"
    check(mixed == 0, f"{what}: {mixed} of {ROUNDS} are mixed")
    check(took < 4 * ROUNDS, f"{what}: {took:.1f} s, so a recall has waited for its own mount")


def stands_in_fault(pid):
    """A stat would recall a shared lease, and wait for the call."""
    return re.search("folio|page", cluster.read_text(f"/proc/{pid}/wchan"))


def kill_daemon(demo):
    old = demo.mount_pid()
    os.kill(old, signal.SIGKILL)
    wait_for(lambda: not cluster.start_ticks(old), 20, "the end of the daemon", step=0.001)


def stalled(tops, slow, flags, write, offset=0, shares=False, before=None, stall_s=STALL_S):
    """The last page of the call is of a mapped file whose mount is stopped. The other mount writes meanwhile.
    before: what happens just before that."""
    slow_path, slow_pid = slow
    (ready, is_ready), (go, goes), (done, is_done) = os.pipe(), os.pipe(), os.pipe()
    name = f"stalled{next(NUMBERS)}"
    paths = [f"{top}/{name}" for top in tops[:2]]
    put(paths[0], b"")
    fds = [os.open(path, flags) for path in paths[:1 + shares]]
    for fd in fds * 3:
        os.pwrite(fd, bytes(HEAD), 0)
    if not shares:  # the mount saves its look at /proc from now on (J7 in front/fuse/append.c)
        os.fstat(fds[0])

    def write_slowly():
        source = os.open(slow_path, os.O_RDONLY)
        data = mmap.mmap(source, SLOW_BYTES, access=mmap.ACCESS_COPY)
        data[:-1] = b"a" * (SLOW_BYTES - 1)
        data[-1]  # a page that is still being read ahead would stay
        data.madvise(mmap.MADV_DONTNEED, SLOW_BYTES - 1, 1)
        os.posix_fadvise(source, 0, 0, os.POSIX_FADV_DONTNEED)
        os.write(is_ready, b"!")
        os.read(go, 1)
        return write(fds[0], data, offset) == SLOW_BYTES

    def write_beside():
        write(fds[1] if shares else os.open(paths[1], flags), buffer_of(b"b", SLOW_BYTES), offset)
        os.write(is_done, b"!")

    first = start(write_slowly)
    os.read(ready, 1)
    with stopped(slow_pid):
        os.write(goes, b"!")
        wait_for(lambda: stands_in_fault(first), 20, "the first parts", step=0.001)
        if before:
            before()
        second = start(write_beside)
        select.select([done], [], [], stall_s)
    end(first, "the slow write")
    end(second, "the other mount's write")
    wanted = (b"a" * SLOW_BYTES if write == by_flag else b"") + b"b" * SLOW_BYTES
    check(read(paths[1])[HEAD if write == by_flag else offset:] == wanted,
          f"flags {flags:o}, {write.__name__} at {offset}, {shares=}: another mount has written into a call")
    for fd in ready, is_ready, go, goes, done, is_done, *fds:
        os.close(fd)


def forbid_handles():
    pr_capbset_drop, cap_dac_read_search = 24, 2
    ctypes.CDLL(None).prctl(pr_capbset_drop, cap_dac_read_search, 0, 0, 0)


def by_name(demo, other, slow):
    """The visit has no handles, and does not find the writer's descriptor soon (V8 in front/fuse/visit.c)."""
    with demo.second_mount(name="named", enter=forbid_handles) as top, contextlib.ExitStack() as stack:
        for _ in range(300):
            stack.enter_context(open(os.devnull, "rb"))
        stalled([top, other], slow, os.O_WRONLY, by_pwrite, HEAD, shares=True, stall_s=2 * STALL_S)


def disarmed(tops):
    """A sharer's write takes away the set-id bit that the other mount has just given."""
    put(f"{tops[0]}/armed", b"")
    fds = [os.open(f"{top}/armed", os.O_WRONLY) for top in tops[:2]]
    for fd in fds * 3:
        os.pwrite(fd, bytes(HEAD), 0)
    os.fchmod(fds[1], 0o4777)
    began = time.monotonic()
    cluster.as_user(65534, [], lambda: {"bytes": os.pwrite(fds[0], bytes(3 * MIB), 0)})()
    check(time.monotonic() < began + 4, "the write has waited for its own next part")
    check(os.fstat(fds[1]).st_mode == 0o100777, "the bit is gone")
    for fd in fds:
        os.close(fd)


def test():
    demo = Cluster(nodes=1, copies=1)
    with contextlib.ExitStack() as stack:
        tops = [demo.mnt] + [stack.enter_context(demo.second_mount(name=name)) for name in ("other", "third")]
        put(f"{demo.mnt}/source", b"a" * SLOW_BYTES)
        slow = f"{tops[2]}/source", cluster.child(demo.keeper_pid("third"))
        stalled(tops, slow, os.O_WRONLY, by_pwrite, HEAD)
        stalled(tops, slow, os.O_RDWR, by_write, HEAD + 100)
        stalled(tops, slow, os.O_WRONLY, by_flag)
        stalled(tops, slow, os.O_WRONLY, by_write, HEAD, shares=True)
        stalled(tops, slow, os.O_WRONLY | os.O_DSYNC, by_pwrite, HEAD + 100, shares=True)
        stalled(tops, slow, os.O_WRONLY, by_pwrite, HEAD, before=lambda: kill_daemon(demo))
        if os.geteuid() == 0:
            by_name(demo, tops[1], slow)
            disarmed(tops)
        for flags in os.O_WRONLY, os.O_RDWR:
            race(tops[:2], flags, by_pwrite, 0, 4 * MIB)
            race(tops, flags, by_write, 0, 4 * MIB)
            race(tops, flags, by_pwrite, 5000, 3 * MIB + 7)
            race(tops[:2], flags, by_write, MIB - 30000, 60000)
            race(tops, flags, by_buffers, 100, 3 * MIB)
            race(tops[:2], flags, by_buffers, 8192, 9000)
        race(tops[:2], os.O_WRONLY | os.O_DSYNC, by_pwrite, 0, 2 * MIB)


cluster.main(test)
