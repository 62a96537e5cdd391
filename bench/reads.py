#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""How much a mount and its servers read in a second of their CPU time, with encryption.

dd reads a file of 1 GiB in pieces of 1 MiB. Its own CPU time does not count.
"""
import argparse
import os
import statistics
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "test", "system"))
import cluster  # noqa: E402
from cluster import Cluster, cpu_ns, run  # noqa: E402

MIB, PIECES = 1 << 20, 1024
WAYS = {"by pages": [], "O_DIRECT": ["iflag=direct"]}


def read_once(path, options, sides):
    """GB/s a core, for each list of processes."""
    run("dd", f"if={path}", "iflag=nocache", "count=0")
    before = [sum(map(cpu_ns, pids)) for pids in sides]
    run("dd", f"if={path}", "of=/dev/null", "bs=1M", *options)
    return [MIB * PIECES / (sum(map(cpu_ns, pids)) - then) for pids, then in zip(sides, before)]


def main():
    parser = argparse.ArgumentParser(prog="./dev bench reads", description=__doc__.split("\n")[0])
    parser.add_argument("--nodes", type=int, default=3, help="servers (default: 3)")
    parser.add_argument("--rounds", type=int, default=7, help="(default: 7)")
    asked = parser.parse_args()
    demo = Cluster(nodes=asked.nodes, copies=min(asked.nodes, 2))
    path = os.path.join(demo.mnt, "file")
    with open(path, "wb") as file:
        for _ in range(PIECES):
            file.write(os.urandom(MIB))
        os.fsync(file.fileno())
    sides = {"the mount": [demo.mount_pid()], "the servers": demo.pids(mount=False)}
    for way, options in WAYS.items():
        rounds = [read_once(path, options, sides.values()) for _ in range(asked.rounds)]
        for side, rates in zip(sides, zip(*rounds)):
            print(f"{way:<10}{side:<13}{statistics.median(rates):.2f} GB/s a core ({min(rates):.2f} to {max(rates):.2f})")


cluster.main(main)
