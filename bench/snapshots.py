#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""What snapshots cost those who do not look at them, on a demo cluster.

usage: ./dev bench snapshots [--snapshots N] [--files N] [--rounds N]

Two volumes of one cluster, one with N snapshots and one without, take turns at the same work. Before
each turn the first one gets another snapshot, so that all it overwrites has to be kept. Shown are the
medians of ratios, of time and of CPU time. Then: how long the longest create waited while snapshots of
a volume of so many files were taken, and how long it takes to tell what has changed in it.
"""
import argparse
import os
import statistics
import subprocess
import sys
import threading
import time

from bench import FSBENCH, Target
from cluster import Cluster

FLUSHED_S = 5.1  # so long mounts write through after a snapshot (SNAPSHOT_FLUSHED_NS)
FOLDERS, COUNT = 10, 200  # each folder is served by another group: some are nearer than others
PHASES = (("create", 0), ("create", 4096), ("randwrite", 16 << 20), ("unlink", 0))


def ratios(demo, arguments):
    targets = [Target(name, f"{demo.mnt}/{name}", demo.pids()) for name in ("plain", "many")]
    found = {}
    for target in targets:
        for k in range(FOLDERS):
            target.phase(f"data{k}", "seqwrite", 16)
    for i in range(arguments.rounds):
        demo.claudefs("snapshot", "create", "/many", f"round{i}")
        time.sleep(FLUSHED_S)
        for phase, size in PHASES:
            used = {target.name: [0.0, 0.0] for target in targets}
            for k in range(FOLDERS):
                folder = f"data{k}" if phase == "randwrite" else f"r{i}-{k}-{size}"
                # the one that begins is another one each time
                for target in targets[::1 if (i + k) % 2 else -1]:
                    done = target.phase(folder, phase, COUNT, 1, size)
                    used[target.name][0] += done["seconds"]
                    used[target.name][1] += done["cpu_us"]
            name = f"{phase} {min(size, 4096)} B"
            found.setdefault(name, []).append([many / plain for many, plain in zip(used["many"], used["plain"])])
    for name, rounds in found.items():
        times, cpus = zip(*rounds)
        print(f"{name:<20} time {statistics.median(times):.2f}  CPU {statistics.median(cpus):.2f}  times as much")


def pauses(demo, arguments):
    top, stop, longest = f"{demo.mnt}/large", threading.Event(), [0.0]
    for i in range(0, arguments.files, 1000):
        os.mkdir(f"{top}/d{i}")
        subprocess.run([FSBENCH, f"{top}/d{i}", "create", "1000", "1", "0", "shared"], check=True, capture_output=True)

    def create():
        number = 0
        while not stop.is_set():
            begin = time.monotonic()
            os.close(os.open(f"{top}/new{number}", os.O_CREAT | os.O_WRONLY))
            longest[0] = max(longest[0], time.monotonic() - begin)
            number += 1

    thread = threading.Thread(target=create)
    for i in range(2):  # without snapshots first
        stop.clear()
        longest[0] = 0.0
        thread = threading.Thread(target=create)
        thread.start()
        for k in range(10):
            if i == 0:
                time.sleep(0.1)
            else:
                demo.claudefs("snapshot", "create", "/large", f"s{k}")
        stop.set()
        thread.join()
        print(f"longest create {'while 10 snapshots were taken' if i else 'of a second without snapshots'}: "
              f"{longest[0] * 1000:.0f} ms")
    open(f"{top}/d0/changed", "w", encoding="ascii").close()
    demo.claudefs("snapshot", "create", "/large", "last")
    begin = time.monotonic()
    said = demo.claudefs("snapshot", "diff", "/large", "s9", "last")
    print(f"diff of {arguments.files} files, {len(said.splitlines())} changes: {time.monotonic() - begin:.2f} s")


def main():
    parser = argparse.ArgumentParser(prog="./dev bench snapshots", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--snapshots", type=int, default=1000)
    parser.add_argument("--files", type=int, default=100000)
    parser.add_argument("--rounds", type=int, default=9)
    arguments = parser.parse_args()
    demo = Cluster(size="8G")
    for name in ("plain", "many", "large"):
        demo.claudefs("volume", "create", f"/{name}")
    begin = time.monotonic()
    for i in range(arguments.snapshots):
        demo.claudefs("snapshot", "create", "/many", f"s{i}")
    print(f"{arguments.snapshots} snapshots in {time.monotonic() - begin:.0f} s", flush=True)
    ratios(demo, arguments)
    pauses(demo, arguments)
    demo.destroy()
    return 0


if __name__ == "__main__":
    sys.exit(main())
