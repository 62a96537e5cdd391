# SPDX-License-Identifier: MIT
"""A read-only mapping shows what another mount writes, also after a writer on its own mount has gone (H24 in client/held.c).

A reader that comes after the writer is opened for direct I/O. Since Linux 6.6 it can map the file all the same, which the
simulator's kernel cannot.
"""
import mmap
import os

import cluster
from cluster import Cluster, check, put

SIZE = 3 * mmap.PAGESIZE


def write_byte(path, byte):
    fd = os.open(path, os.O_WRONLY)
    os.pwrite(fd, byte, 0)
    os.close(fd)


def writer_leaves(here, there, mode):
    put(here, b"a" * SIZE)
    writer, reader = os.open(here, mode), os.open(here, os.O_RDONLY)
    with mmap.mmap(reader, SIZE, prot=mmap.PROT_READ) as mapped:
        write_byte(there, b"b")  # the reader loses its own right to pages
        os.pwrite(writer, b"c", 0)
        check(mapped[:1] == b"c", f"mode {mode}: the mapping has {mapped[:1]} after a write of its own mount")
        os.fsync(writer)
        os.close(writer)
        write_byte(there, b"d")
        check(mapped[:1] == b"d", f"mode {mode}: the mapping has {mapped[:1]} after a write of the other mount")
    os.close(reader)


def test():
    demo = Cluster(nodes=1, copies=1)
    with demo.second_mount() as other:
        for number, mode in enumerate(5 * (os.O_RDWR, os.O_WRONLY)):  # a recall may come before the kernel's RELEASE
            writer_leaves(f"{demo.mnt}/{number}", f"{other}/{number}", mode)


cluster.main(test)
