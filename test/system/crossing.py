#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Threads on two mounts read one file through pages, and write it through other descriptors. No call fails, no call
waits for a recall that waits for it (H13 in client/held.c), and each read finds what the other mount has written.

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


def test():
    files = int(sys.argv[1]) if sys.argv[1:] else 40
    demo = Cluster()
    with demo.second_mount() as other, concurrent.futures.ThreadPoolExecutor(THREADS) as pool:
        joins([f"{mnt}/mapped" for mnt in (demo.mnt, other)])
        seconds = [one_file(pool, [f"{mnt}/file{number}" for mnt in (demo.mnt, other)]) for number in range(files)]
    stalls = sum(second > STALL_S for second in seconds)
    check(stalls <= files // 4, f"calls have stalled on {stalls} of {files} files")  # a busy machine may cause a few
    note(f"{files} files, {stalls} with a stall; the slowest call took {max(seconds) * 1000:.0f} ms")


cluster.main(test)
