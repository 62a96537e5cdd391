# SPDX-License-Identifier: MIT
"""A program reads a file that another one cuts and fills again, as `cat f` beside `echo hello > f`. It gets no zeroes.

usage: cuts.py [SECONDS]    for each case
"""
import concurrent.futures
import itertools
import multiprocessing
import os
import random
import sys
import time

import cluster
from cluster import Cluster, check, note

SIZES = (5, 20000, 200000)
READERS = 2
UNLUCKY = 5  # reads that meet the limits of front/fuse/short_read.c


def rewrite(path):
    with open(path, "wb", buffering=0) as file:
        file.write(b"x" * random.choice(SIZES))


def refill(path):
    with open(path, "r+b", buffering=0) as file:
        kept = file.truncate(random.randrange(file.seek(0, os.SEEK_END) + 1))
        os.pwrite(file.fileno(), b"x" * max(random.choice(SIZES) - kept, 0), kept)


def change_often(change, path):
    while True:
        change(path)
        time.sleep(random.random() * 0.002)


def read_often(path, flags, reopens, seconds):
    """How many reads there were, and how many had zeroes."""
    reads, wrong, end = 0, 0, time.monotonic() + seconds
    fd = os.open(path, flags)
    while time.monotonic() < end:
        reads, wrong = reads + 1, wrong + (b"\0" in os.pread(fd, max(SIZES), 0))
        if reopens:
            os.close(fd)
            fd = os.open(path, flags)
    os.close(fd)
    return reads, wrong


def test():
    demo, counts = Cluster(), []
    seconds = float(sys.argv[1]) if sys.argv[1:] else 0.4
    with demo.second_mount() as other, concurrent.futures.ProcessPoolExecutor(READERS) as readers:
        for number, (top, change, flags, reopens) in enumerate(itertools.product(
                (other, demo.mnt), (rewrite, refill), (os.O_RDONLY, os.O_RDWR), (False, True))):
            rewrite(f"{top}/{number}")
            writer = multiprocessing.Process(target=change_often, args=(change, f"{top}/{number}"))
            writer.start()
            try:
                begun = [readers.submit(read_often, f"{demo.mnt}/{number}", flags, reopens, seconds) for _ in range(READERS)]
                counts += [reader.result() for reader in begun]
                check(writer.is_alive(), f"the writer of case {number} has failed")
            finally:
                writer.kill()
                writer.join()
    reads, wrong = map(sum, zip(*counts))
    note(f"{wrong} of {reads} reads beside a cut had zeroes")
    check(wrong <= UNLUCKY, f"reads and those with zeroes, by case and reader: {counts}")


cluster.main(test)
