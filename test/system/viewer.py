# SPDX-License-Identifier: MIT
"""Mappings beside another mount. One that only reads shows what that mount writes, also after a writer on its own mount has gone
(H24 in client/held_open.c). One that stores destroys nothing that the other mount has appended (T8 and T9 in front/fuse/tail.c).

A reader that comes after the writer is opened for direct I/O. Since Linux 6.6 it can map the file all the same, which the
simulator's kernel cannot.
"""
import contextlib
import ctypes
import errno
import itertools
import mmap
import os
import signal
import threading

import cluster
from cluster import Cluster, check, error_of, outcome, put, read, read_text, wait_for
from forks import state, stopped

SIZE = 3 * mmap.PAGESIZE


def write_at(path, data, offset=0):
    fd = os.open(path, os.O_WRONLY)
    os.pwrite(fd, data, offset)
    os.close(fd)


def append(path, data):
    with open(path, "ab") as file:
        file.write(data)


def writer_leaves(here, there, mode):
    put(here, b"a" * SIZE)
    writer, reader = os.open(here, mode), os.open(here, os.O_RDONLY)
    with mmap.mmap(reader, SIZE, prot=mmap.PROT_READ) as mapped:
        write_at(there, b"b")  # the reader loses its own right to pages
        os.pwrite(writer, b"c", 0)
        check(mapped[:1] == b"c", f"mode {mode}: the mapping has {mapped[:1]} after a write of its own mount")
        os.fsync(writer)
        os.close(writer)
        write_at(there, b"d")
        check(mapped[:1] == b"d", f"mode {mode}: the mapping has {mapped[:1]} after a write of the other mount")
    os.close(reader)


# Ways by which the kernel's size grows over the bytes of another mount.
GROWING = {
    "a write": lambda fd, path: os.pwrite(fd, b"c", SIZE),
    "a write by another descriptor": lambda fd, path: write_at(path, b"c", SIZE),
    "fstat": lambda fd, path: os.fstat(fd),
    "stat": lambda fd, path: os.stat(path),
    "a read": lambda fd, path: os.pread(fd, 1, 150),
    "ftruncate": lambda fd, path: os.ftruncate(fd, SIZE),
    "ftruncate to the true size": lambda fd, path: os.ftruncate(fd, 200),
    "ftruncate within the page": lambda fd, path: os.ftruncate(fd, 300),
    "truncate": lambda fd, path: os.truncate(path, SIZE),
    "an append": lambda fd, path: append(path, b"c"),
    "copy_file_range": lambda fd, path: os.copy_file_range(fd, fd, 10, 0, SIZE),
    "lseek": lambda fd, path: os.lseek(fd, 0, os.SEEK_END),
    "fchmod": lambda fd, path: os.fchmod(fd, 0o600),
    "futimens": lambda fd, path: os.utime(fd),
    "link": lambda fd, path: os.link(path, path + ".link"),
    "link of a set-uid file": lambda fd, path: os.link(path, path + ".link"),  # Linux asks for no rights first
    "a listing": lambda fd, path: [entry.stat() for entry in os.scandir(os.path.dirname(path))],
    "an open": lambda fd, path: os.close(os.open(path, os.O_RDWR | os.O_CREAT)),
    "fallocate": lambda fd, path: os.posix_fallocate(fd, 0, SIZE),
}


def write_back(fd, waits=True):
    """As the kernel does by itself after some time: no FSYNC follows."""
    flags = 7 if waits else 2  # SYNC_FILE_RANGE_WRITE, with both waits or without
    check(ctypes.CDLL(None).sync_file_range(fd, ctypes.c_int64(0), ctypes.c_int64(0), flags) == 0, "sync_file_range has failed")


def keeps_the_tail(here, there, flags, way, syncs):
    """A writeback zeroes the page behind the kernel's size. These zeroes must not become a part of the file."""
    put(here, b"a" * 100)
    if "set-uid" in way:
        os.chmod(here, 0o4644)
    fd = os.open(here, os.O_RDWR | flags)
    with mmap.mmap(fd, 100) as mapped:
        write_at(there, b"b" * 100, 100)
        mapped[0] = 1
        if syncs:
            mapped.flush()
        else:
            write_back(fd)
        mapped[0] = 2
        GROWING[way](fd, here)
        mapped[0] = 3
        mapped.flush()
    os.close(fd)
    check(read(there)[:200] == b"\3" + b"a" * 99 + b"b" * 100, f"{way}, flags {flags}, msync {syncs}: the other mount's bytes are gone")


@contextlib.contextmanager
def grown_in_page(here, there):
    """A descriptor, and the address of its mapping. The page is dirty, and has 100 bytes that lie behind the kernel's size."""
    put(here, b"a" * 100)
    fd = os.open(here, os.O_RDWR)
    with mmap.mmap(fd, 100) as mapped:
        address = ctypes.addressof(ctypes.c_char.from_buffer(mapped))
        os.pwrite(fd, b"a", 0)  # the call does not ask for capabilities first
        write_at(there, b"b" * 100, 100)
        mapped[0] = 1
        yield fd, address
        mapped.flush()
    os.close(fd)


def in_thread(work, *arguments):
    """It waits for the stopped daemon."""
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    wait_for(lambda: not thread.is_alive() or outcome(state, thread.native_id) == "D" or
             "request_wait_answer" in str(outcome(read_text, f"/proc/{thread.native_id}/wchan")), 30, "a call", step=0.001)
    return thread


def writeback_in_truncation(demo, here, there, size, stores, kills):
    """The daemon hears of this writeback only after its answer. A store waits for it, and has the page locked meanwhile."""
    def cut_and_use():
        os.ftruncate(fd, size)
        seen.append(ctypes.string_at(address + 100, 100))
        ctypes.memset(address + 160, 0, 1)

    seen, case = [], f"a writeback during ftruncate to {size}, store {stores}, kill {kills}"
    with grown_in_page(here, there) as (fd, address):
        daemon = demo.mount_pid()
        with contextlib.suppress(ProcessLookupError), stopped(daemon):
            threads = [in_thread(cut_and_use)]
            write_back(fd, waits=False)
            if stores:
                threads.append(in_thread(ctypes.memset, address + 150, ord("c"), 1))
            if kills:
                os.kill(daemon, signal.SIGKILL)
        for thread in threads:
            thread.join()
    for who, got in ("the mapping", seen[0]), ("the other mount", read(there)[100:200]):
        zero = b"b" if who == "the mapping" else b"\0"
        check(got.replace(b"c", b"b") == b"b" * 60 + zero + b"b" * 39, f"{case}: {who} has {got}")
    check(os.stat(here).st_size == os.stat(there).st_size == size, f"{case}: the size is wrong")


def next_daemon_truncates(daemon, here, there):
    """The next daemon serves the READ, and does not know the kernel's size."""
    with grown_in_page(here, there) as (fd, address):
        os.kill(daemon, signal.SIGKILL)
        read(there)  # the page is gone
        ctypes.memset(address, 2, 1)
        write_back(fd)
        ctypes.memset(address, 3, 1)
        os.ftruncate(fd, 300)
    check(read(there) == b"\3" + b"a" * 99 + b"b" * 100 + bytes(100), "ftruncate at the next daemon: the other mount's bytes are gone")


def truncation_fails(here, there):
    """The kernel has the greater size by then."""
    with grown_in_page(here, there) as (fd, address):
        write_back(fd)
        ctypes.memset(address, 2, 1)
        check(error_of(lambda: os.ftruncate(fd, 1 << 62)) == errno.EFBIG, "ftruncate has not failed")
        ctypes.memset(address, 3, 1)
    check(read(there) == b"\3" + b"a" * 99 + b"b" * 100, "an ftruncate that fails: the other mount's bytes are gone")


def next_daemon_seeks(demo, other):
    """The next daemon does not know which sizes the kernel has (front/fuse/sizes.c)."""
    files = {}
    for mode, size in itertools.product((os.O_RDWR, os.O_RDONLY), (18, 0)):
        name = f"cut-{mode}-{size}"
        put(f"{other}/{name}", b"a" * 23)
        files[mode, size] = os.open(f"{demo.mnt}/{name}", mode)
        os.read(files[mode, size], 100)
        os.truncate(f"{other}/{name}", size)
    put(f"{other}/copied", b"a" * 23)
    copied = os.open(f"{demo.mnt}/copied", os.O_RDWR)
    os.read(copied, 100)
    os.truncate(f"{other}/copied", 2)
    os.kill(demo.mount_pid(), signal.SIGKILL)
    found = os.fstat(copied).st_size, os.copy_file_range(copied, copied, 20, 0, 50)  # the copy goes by the kernel's size
    check(found == (2, 2), f"fstat and a copy give {found} after a cut to 2")
    os.close(copied)
    for (mode, size), fd in files.items():
        found = os.lseek(fd, 0, os.SEEK_END)
        check(found == size, f"mode {mode}: lseek gives {found} after a cut to {size}")
        os.close(fd)


def test():
    demo = Cluster(nodes=1, copies=1)
    with demo.second_mount() as other:
        for number, mode in enumerate(5 * (os.O_RDWR, os.O_WRONLY)):  # a recall may come before the kernel's RELEASE
            writer_leaves(f"{demo.mnt}/{number}", f"{other}/{number}", mode)
        for number, case in enumerate(itertools.product((0, os.O_DIRECT), GROWING, (True, False))):
            keeps_the_tail(f"{demo.mnt}/tail{number}", f"{other}/tail{number}", *case)
        for number, case in enumerate(itertools.product((200, 300), (False, True), (False, True))):
            writeback_in_truncation(demo, f"{demo.mnt}/during{number}", f"{other}/during{number}", *case)
        next_daemon_truncates(demo.mount_pid(), f"{demo.mnt}/next", f"{other}/next")
        with demo.second_mount(name="detached", enter=cluster.forbid_own_place) as place:  # visits get to it only by a writer's descriptor
            top = os.open(place, os.O_RDONLY)
        next_daemon_truncates(cluster.child(demo.keeper_pid("detached")), f"/proc/self/fd/{top}/far", f"{other}/far")
        os.close(top)
        truncation_fails(f"{demo.mnt}/fails", f"{other}/fails")
        next_daemon_seeks(demo, other)


cluster.main(test)
