# SPDX-License-Identifier: MIT
"""A write has copied its bytes into a page, and stands still before Linux sends them. The page is dropped, read again,
and stored into through a mapping. The write is never undone (front/fuse/through.c).

The write crosses a page border. The second part of its source is memory for which it waits (userfaultfd).
"""
import concurrent.futures
import ctypes
import fcntl
import mmap
import os
import platform
import struct
import sys
import threading

import cluster
from cluster import Cluster, check
from forks import state

PAGE = mmap.PAGESIZE
PART = 50  # bytes of the write on either side of the border
USERFAULTFD = {"x86_64": 323, "aarch64": 282}
UFFDIO_API, UFFDIO_REGISTER, UFFD_API, MODE_MISSING = 0xC018AA3F, 0xC020AA00, 0xAA, 1
libc = ctypes.CDLL(None)


def stalling_source():
    """Memory, the address of PART bytes that are there and of zeroes that are not, and the descriptor that holds these back."""
    faults = libc.syscall(USERFAULTFD.get(platform.machine(), -1), os.O_CLOEXEC)
    if faults < 0:
        print("no userfaultfd here: skipped")
        sys.exit(cluster.SKIPPED)
    fcntl.ioctl(faults, UFFDIO_API, struct.pack("QQQ", UFFD_API, 0, 0))
    memory = mmap.mmap(-1, 2 * PAGE, flags=mmap.MAP_PRIVATE)
    memory[:PAGE] = b"b" * PAGE
    border = ctypes.addressof(ctypes.c_char.from_buffer(memory)) + PAGE
    fcntl.ioctl(faults, UFFDIO_REGISTER, struct.pack("QQQQ", border, PAGE, MODE_MISSING, 0))
    return memory, border - PART, faults


def overtake(paths, size, by_other, stores):
    case = f"{size} bytes, dropped by {'the other mount' if by_other else 'stat'}, {'stored' if stores else 'loaded'}"
    here = os.open(paths[0], os.O_RDWR | os.O_CREAT)
    os.pwrite(here, b"a" * size, 0)
    _memory, source, faults = stalling_source()
    with mmap.mmap(here, size) as mapped, concurrent.futures.ThreadPoolExecutor(1) as pool:
        mapped[0]
        os.pwrite(here, b"a", 0)  # a new time
        write = pool.submit(libc.pwrite, here, ctypes.c_void_p(source), ctypes.c_size_t(2 * PART), ctypes.c_int64(PAGE - PART))
        try:
            os.read(faults, 32)  # the first part is in its page
            if by_other:
                with open(paths[1], "rb") as file:
                    file.read(1)
            else:
                os.fstat(here)
            first = b"A" if stores else mapped[:1]
            if stores:
                mapped[:1] = first
        finally:
            os.close(faults)
        check(write.result() == 2 * PART, f"{case}: the write is short")
        check(size < PAGE or mapped[PAGE - 1] == ord("b"), f"{case}: the mapping has old bytes")
        mapped.flush()
    wanted = bytearray((first + b"a" * (size - 1)).ljust(PAGE + PART, b"\0"))
    wanted[PAGE - PART:PAGE + PART] = b"b" * PART + bytes(PART)
    there = os.open(paths[1], os.O_RDONLY)
    for who, fd in (("this", here), ("the other", there)):
        got = os.pread(fd, 4 * PAGE, 0)
        check(got == wanted, f"{case}: {who} mount reads {got[:1]} ... {got[PAGE - PART - 2:PAGE + 2]}")
    os.close(here)
    os.close(there)
    os.unlink(paths[0])


def overtake_direct(paths, flags):
    """Linux has dropped the pages of a direct write. Its own descriptor is mapped, and brings them back."""
    cluster.put(paths[0], b"a" * 200)
    here = os.open(paths[0], os.O_RDWR | flags)
    _memory, source, faults = stalling_source()
    with mmap.mmap(here, 200) as mapped, concurrent.futures.ThreadPoolExecutor(1) as pool:
        write = pool.submit(libc.pwrite, here, ctypes.c_void_p(source), ctypes.c_size_t(2 * PART), ctypes.c_int64(100))
        try:
            os.read(faults, 32)
            mapped[:1] = b"A"
        finally:
            os.close(faults)
        check(write.result() == 2 * PART, f"flags {flags}: the write is short")
        mapped.flush()
    os.close(here)
    got, before = cluster.read(paths[1]), 199 if flags == os.O_APPEND else 99
    check(got == b"A" + b"a" * before + b"b" * PART + bytes(PART), f"flags {flags}: the other mount reads {got}")
    os.unlink(paths[0])


def root_is_locked(paths):
    """A cut is brought while another program has the lock of the root (V5 in
    front/fuse/visit.c). That program is an unlink, and waits for a write whose bytes do not come."""
    here, there = (os.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC) for path in paths)
    os.pwrite(there, b"b" * 100, 0)
    check(os.fstat(here).st_size == 100, "the size that a visit guards")
    os.ftruncate(there, 1)
    busy = os.open(f"{paths[0]}-busy", os.O_RDWR | os.O_CREAT)
    _memory, source, faults = stalling_source()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        try:
            pool.submit(libc.pwrite, busy, ctypes.c_void_p(source + PART), ctypes.c_size_t(1), ctypes.c_int64(0))
            os.read(faults, 32)
            remover = threading.Thread(target=os.unlink, args=(f"{paths[0]}-busy",))
            remover.start()
            cluster.wait_for(lambda: state(remover.native_id) == "D", 30, "the unlink to wait", step=0.001)
            looked = pool.submit(os.fstat, here)
            cluster.wait_for(looked.done, 20, "fstat beside a locked root", step=0.001)
        finally:
            os.close(faults)
    remover.join()
    check(looked.result().st_size == 1, "fstat has the old size")
    for fd in (here, there, busy):
        os.close(fd)


def link_beside_writer(paths):
    """The other mount has cut the file. link has the lock of the root, and must not bring that size yet (T10 in front/fuse/tail.c)."""
    here = os.open(paths[0], os.O_RDWR | os.O_CREAT)
    os.pwrite(here, b"a" * (3 * PAGE), 0)
    os.truncate(paths[1], 1)
    _memory, source, faults = stalling_source()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        pool.submit(libc.pwrite, here, ctypes.c_void_p(source + PART - PAGE), ctypes.c_size_t(PAGE + 1), ctypes.c_int64(0))
        try:
            os.read(faults, 32)
            linker = threading.Thread(target=os.link, args=(paths[0], f"{paths[0]}-link"))
            linker.start()
            cluster.wait_for(lambda: state(linker.native_id) == "D", 30, "link to wait for the writer", step=0.001)
        finally:
            os.close(faults)
    linker.join()
    os.close(here)
    got = cluster.read(f"{paths[1]}-link")
    check(got == b"b" * PAGE + bytes(1), f"after link, the other mount reads {got[:10]}")


def test():
    demo = Cluster(nodes=1, copies=1)
    with demo.second_mount() as other:
        paths = [f"{mnt}/file" for mnt in (demo.mnt, other)]
        overtake(paths, 3 * PAGE, by_other=True, stores=False)
        overtake(paths, 3 * PAGE, by_other=True, stores=True)
        overtake(paths, 3 * PAGE, by_other=False, stores=True)
        overtake(paths, PAGE - PART, by_other=True, stores=True)
        overtake_direct(paths, os.O_DIRECT)
        overtake_direct(paths, os.O_APPEND)
        root_is_locked(paths)
        link_beside_writer([f"{path}-cut" for path in paths])


cluster.main(test)
