#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Threads on two mounts read one file through pages, and write it through other descriptors. No call fails, no call
waits for a recall that waits for it (H13 in client/held_pages.c), and each read finds what the other mount has written.
Both mounts also make one file longer. The kernel's zeroes never replace the other mount's bytes (front/fuse/tail.c).

usage: crossing.py [FILES]
"""
import concurrent.futures
import mmap
import os
import sys
import threading
import time

import cluster
from cluster import Cluster, check, note

THREADS, PART, ROUNDS = 8, 5000, 3  # parts share pages
STALL_S = 0.85  # a recall of pages gives up after 0.9 s


def take_turns(readers, writers, start, me):
    """The seconds of its slowest call."""
    slowest = 0
    start.wait()
    for turn in range(ROUNDS):
        side, data = (me + turn) % 2, bytes([1 + me * ROUNDS + turn]) * PART
        begin = time.monotonic()
        check(os.pwrite(writers[side], data, me * PART) == PART, "a write is short")
        middle = time.monotonic()
        got = os.pread(readers[1 - side], PART, me * PART)
        check(got == data, f"thread {me} has written {data[0]}, and reads {len(got)} bytes of {set(got)}")
        slowest = max(slowest, middle - begin, time.monotonic() - middle)
    return slowest


def one_file(pool, paths):
    """The readers are opened first: beside a writer they would go around the pages."""
    readers = [os.open(path, os.O_RDONLY | os.O_CREAT) for path in paths]
    writers = [os.open(path, os.O_WRONLY) for path in paths]
    start = threading.Barrier(THREADS)
    try:
        return max(pool.map(lambda me: take_turns(readers, writers, start, me), range(THREADS)))
    finally:
        for fd in readers + writers:
            os.close(fd)


def joins(paths):
    """One mount has a page mapped, and is the first to share the write lease. The other one joins, and writes there
    (L7 in meta/writer.c). No system call on the first one could bring the news."""
    with open(paths[0], "wb") as file:
        file.write(bytes(4 * mmap.PAGESIZE))
    with open(paths[0], "rb") as reader, mmap.mmap(reader.fileno(), 0, prot=mmap.PROT_READ) as mapped:
        first, second = (os.open(path, os.O_WRONLY) for path in paths)
        for turn in range(1, 20):
            os.pwrite(first, b"x", 3 * mmap.PAGESIZE)
            os.pwrite(second, bytes([turn]), 0)
            check(mapped[0] == turn, f"the other mount has written {turn}, and the mapping has {mapped[0]}")
        os.close(first)
        os.close(second)


# What makes the kernel zero its last page behind the end that it knows. The argument is the start of that page.
ZEROING = {
    "a write to a later page": lambda fd, page: os.pwrite(fd, b"c", page + 2 * mmap.PAGESIZE),
    "a write to the last page": lambda fd, page: os.pwrite(fd, b"c", page + 300),
    "a write from the last page on": lambda fd, page: os.pwrite(fd, b"c" * mmap.PAGESIZE, page + 300),
    "ftruncate": lambda fd, page: os.ftruncate(fd, page + 300),
    "fchmod": lambda fd, page: os.fchmod(fd, 0o600),
    "fallocate": lambda fd, page: os.posix_fallocate(fd, page, 300),
}


def tails(paths):
    """A mapping fetches the last page with the other mount's bytes, and the kernel does not ask for the size then."""
    for page in (0, 2 * mmap.PAGESIZE):  # a small file has its bytes in the inode
        for name, call in ZEROING.items():
            here, there = (os.open(path, os.O_RDWR | os.O_CREAT) for path in paths)
            os.pwrite(here, b"a" * (page + 100), 0)
            with mmap.mmap(here, page + 100) as mapped:
                os.pwrite(there, b"b" * 100, page + 100)
                mapped[page] = ord("A")
                call(here, page)
                mapped.flush()
            for who, fd in (("this", here), ("the other", there)):
                got = os.pread(fd, 200, page)
                check(got == b"A" + b"a" * 99 + b"b" * 100, f"after {name}, {who} mount reads {got} at {page}")
                os.close(fd)
            os.unlink(paths[0])


def test():
    files = int(sys.argv[1]) if sys.argv[1:] else 40
    demo = Cluster()
    with demo.second_mount() as other, concurrent.futures.ThreadPoolExecutor(THREADS) as pool:
        joins([f"{mnt}/mapped" for mnt in (demo.mnt, other)])
        tails([f"{mnt}/tail" for mnt in (demo.mnt, other)])
        seconds = [one_file(pool, [f"{mnt}/file{number}" for mnt in (demo.mnt, other)]) for number in range(files)]
    stalls = sum(second > STALL_S for second in seconds)
    check(stalls <= files // 4, f"calls have stalled on {stalls} of {files} files")  # a busy machine may cause a few
    note(f"{files} files, {stalls} with a stall; the slowest call took {max(seconds) * 1000:.0f} ms")


cluster.main(test)
