#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Of writes that several mounts make to the same bytes at once, one wins as a whole (client/part.c)."""
import contextlib
import mmap
import multiprocessing
import os
import select
import time

import cluster
from appending import STALL_S, buffer_of
from cluster import Cluster, check, put, read, wait_for
from forks import end, start, stopped

MIB = 1 << 20
ROUNDS = 8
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


def stalled(paths, slow, flags, rwf=0):
    """The last page of the call is a mapped file whose mount is stopped. The other mount writes meanwhile."""
    slow_path, slow_pid = slow
    size, (ready, is_ready), (go, goes), (done, is_done) = 2 * MIB + 1, os.pipe(), os.pipe(), os.pipe()
    put(paths[0], b"")

    def write_slowly():
        fd, source = os.open(paths[0], flags), os.open(slow_path, os.O_RDONLY)
        os.posix_fadvise(source, 0, 0, os.POSIX_FADV_DONTNEED)
        buffers = [buffer_of(b"a", size - 1), mmap.mmap(source, 1, access=mmap.ACCESS_COPY)]
        for _ in range(3):  # the mount gets the lease, and the kernel the size (J7 in front/fuse/append.c)
            os.pwrite(fd, bytes(8192), 0)
            os.fstat(fd)
        os.write(is_ready, b"!")
        os.read(go, 1)
        return os.pwritev(fd, buffers, 0, rwf) == size

    def write_beside():
        fd = os.open(paths[1], flags)
        os.pwritev(fd, [buffer_of(b"b", size)], 0, rwf)
        os.write(is_done, b"!")

    first = start(write_slowly)
    os.read(ready, 1)
    with stopped(slow_pid):
        os.write(goes, b"!")
        wait_for(lambda: os.stat(paths[0]).st_size > 8192, 20, "the first part", step=0.001)
        second = start(write_beside)
        select.select([done], [], [], STALL_S)
    end(first, "the slow write")
    end(second, "the other mount's write")
    wanted = bytes(8192) + b"a" * size + b"b" * size if rwf else b"b" * size
    check(read(paths[1]) == wanted, f"flags {flags:o}, {rwf=}: another mount has written into a call")
    for fd in ready, is_ready, go, goes, done, is_done:
        os.close(fd)


def test():
    demo = Cluster(nodes=1, copies=1)
    with contextlib.ExitStack() as stack:
        tops = [demo.mnt] + [stack.enter_context(demo.second_mount(name=name)) for name in ("other", "third")]
        put(f"{demo.mnt}/source", b"a")
        slow = f"{tops[2]}/source", cluster.child(demo.keeper_pid("third"))
        for flags, rwf in (os.O_WRONLY, 0), (os.O_RDWR, 0), (os.O_WRONLY, os.RWF_APPEND):
            stalled([f"{top}/stalled{flags}-{rwf}" for top in tops[:2]], slow, flags, rwf)
        for flags in (os.O_RDWR,):
            race(tops[:2], flags, by_pwrite, 0, 4 * MIB)
            race(tops, flags, by_write, 0, 4 * MIB)
            race(tops, flags, by_pwrite, 5000, 3 * MIB + 7)
            race(tops[:2], flags, by_write, MIB - 30000, 60000)
            race(tops, flags, by_buffers, 100, 3 * MIB)
            race(tops[:2], flags, by_buffers, 8192, 9000)


cluster.main(test)
