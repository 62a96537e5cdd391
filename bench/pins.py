#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""What pins cost a removal (ADR-0079), on two demo clusters.

usage: ./dev bench pins [--files N] [--rounds N] [--mounts N]

Each cluster has two mounts or more, and in one cluster all have the option nopins. The clusters take turns. One mount removes files of
4 KiB, a second one has listed them, and the others are idle. The CPU time is that of servers and mounts, until the inodes are gone.
Shown are the medians of ratios, with pins to without.
"""
import argparse
import contextlib
import json
import os
import statistics
import sys
import time

from bench import FSBENCH
from cluster import Cluster, child, cpu_ns, run, wait_for

IDLE_S = 2.5  # then no lease is left, and no directory is delegated


def inodes(top):
    figures = os.statvfs(top)
    return figures.f_files - figures.f_ffree


class Side:
    def __init__(self, stack, options, mounts):
        demo = Cluster(mount=False)
        stack.callback(demo.destroy)
        names = [f"mount{number}" for number in range(mounts)]
        self.here, self.there, *_ = [stack.enter_context(demo.second_mount(options, name=name)) for name in names]
        self.pids = demo.pids(mount=False) + [child(demo.keeper_pid(name)) for name in names]

    def phase(self, folder, name, files):
        return json.loads(run(FSBENCH, f"{self.here}/{folder}", name, files, 1, 4096, "shared"))["seconds"]

    def fill(self, folder, files):
        os.mkdir(f"{self.here}/{folder}")
        self.phase(folder, "create", files)
        run("ls", "-lR", f"{self.there}/{folder}")

    def remove(self, folder, files):
        """Seconds of the program, seconds after it until the inodes are gone, and CPU seconds."""
        left, used_ns = inodes(self.here) - files, -sum(map(cpu_ns, self.pids))
        seconds, ended = self.phase(folder, "unlink", files), time.monotonic()
        wait_for(lambda: inodes(self.here) <= left, 10, "the inodes to go", step=0.005)
        return seconds, time.monotonic() - ended, (used_ns + sum(map(cpu_ns, self.pids))) / 1e9


def compare(name, options, arguments):
    with contextlib.ExitStack() as stack:
        sides, rounds = [Side(stack, options + more, arguments.mounts) for more in ("", ",nopins")], []
        for i in range(arguments.rounds):
            for side in sides:
                side.fill(f"round{i}", arguments.files)
            time.sleep(IDLE_S)
            done = {side: side.remove(f"round{i}", arguments.files) for side in sides[::1 if i % 2 else -1]}
            rounds.append([done[side] for side in sides])
    times, cpus = (statistics.median(pins[at] / plain[at] for pins, plain in rounds) for at in (0, 2))
    late_ms = 1000 * statistics.median(pins[1] for pins, _ in rounds)
    print(f"{name:<20} time {times:.2f}  CPU {cpus:.2f}  times as much; gone {late_ms:.0f} ms after the last unlink", flush=True)


def main():
    parser = argparse.ArgumentParser(prog="./dev bench pins", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--files", type=int, default=4000)
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--mounts", type=int, default=2, help="of each cluster")
    arguments = parser.parse_args()
    if arguments.mounts < 2:
        parser.error("--mounts must be 2 or more")
    compare("delegated", "rw", arguments)
    compare("not delegated", "nodelegate", arguments)
    return 0


if __name__ == "__main__":
    sys.exit(main())
