#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""The NFS gateway, by libnfs, beside a FUSE mount, in one run.

usage: ./dev bench nfs [--megabytes N] [--creates N] [--files N] [--rounds N] [--dir DIR]

Each cell is the median of some runs of nfs_bench (nfs_bench.c); the columns take turns. Each run has a new
mount or a new gateway, so no cache of a client has anything. libnfs has one call under way, and commits
each file when it closes it; the mount reads ahead, and its close waits for no disk. So "+ fsync" shows
the mount with the promise that NFS gives. A goal that is missed is only shown. It needs root.
"""
import argparse
import os
import signal
import statistics
import struct
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "test", "system"))
from cluster import BUILD, main, run  # noqa: E402
from nfs_lab import MIB, Lab, put_file  # noqa: E402

PROGRAM = os.path.join(BUILD, "bench", "nfs_bench")
COLUMNS = ("fuse", "v3", "v4.0")


def fill(path, arguments):
    noise = os.urandom(MIB - 8)
    with open(path + "/large", "wb") as file:
        for index in range(arguments.megabytes):
            file.write(struct.pack("Q", index) + noise)
    os.mkdir(path + "/many")
    for index in range(arguments.files):
        put_file(f"{path}/many/file-{index}", b"x")
    run("sync", "-f", path)


def seconds(lab, column, row, count):
    if column == "fuse":
        with lab.demo.second_mount() as mnt:
            return int(run(PROGRAM, mnt + "/data", row, count, timeout=600)) / 1e9
    gateway = lab.gateway(len(lab.gateways) + 1)  # at a new address, nobody has to be waited for
    try:
        return int(run(PROGRAM, f"nfs://{gateway.host}/data?version={column[1]}", row, count, timeout=600)) / 1e9
    finally:
        gateway.end(signal.SIGTERM)


def bench():
    parser = argparse.ArgumentParser(prog="./dev bench nfs", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--megabytes", type=int, default=512, help="of the file that is read (default: 512)")
    parser.add_argument("--creates", type=int, default=1000, help="files that are made (default: 1000)")
    parser.add_argument("--files", type=int, default=20000, help="files that are listed (default: 20000)")
    parser.add_argument("--rounds", type=int, default=3, help="runs of each cell (default: 3)")
    parser.add_argument("--dir", default="/tmp", help="where the cluster's devices lie (default: /tmp)")
    arguments = parser.parse_args()
    if not os.path.exists(PROGRAM):
        sys.exit("./dev bench nfs: nfs_bench was not built, because libnfs-dev was missing. "
                 "Run ./dev deps, then meson setup --reconfigure build.")
    os.environ["TMPDIR"], load = arguments.dir, os.getloadavg()[0]
    lab = Lab(size="4G")
    lab.export("data", "--squash", "none")
    fill(lab.path("data"), arguments)

    def medians(row, count, columns=COLUMNS):
        rounds = [[seconds(lab, column, row, count) for column in columns] for _ in range(arguments.rounds)]
        return [statistics.median(cells) for cells in zip(*rounds)]

    def show(text, cells, form, goal=""):
        print(f"{text:<28}" + "".join(f"{cell:>9{form}}" for cell in cells) + f"   {goal}".rstrip(), flush=True)

    def show_ratio(text, local, times, goal):
        show(text, [local / one for one in times], ".2f",
             f"{goal} {'ok' if local / max(times[1:]) >= goal else 'MISSED'}")

    print(f"{time.strftime('%Y-%m-%d %H:%M')}  {os.cpu_count()} cpus, load {load:.1f}, 3 servers, 2 copies")
    show("", COLUMNS, "", "goal")
    times = medians("read", arguments.megabytes)
    show("1 MiB reads, MB/s", [arguments.megabytes * MIB / one / 1e6 for one in times], ".0f")
    show_ratio("  of the mount's", times[0], times, 0.7)
    times = medians("create", arguments.creates)
    show("creates with 3 KiB, 1/s", [arguments.creates / one for one in times], ".0f")
    show_ratio("  of the mount's", times[0], times, 0.5)
    (synced,) = medians("create-fsync", arguments.creates, ["fuse"])
    show_ratio("  of the mount's + fsync", synced, [synced, *times[1:]], 0.5)
    times = medians("list", arguments.files)
    show(f"listing of {arguments.files} files, s", times, ".2f", f"< 2 {'ok' if max(times[1:]) < 2 else 'MISSED'}")


if __name__ == "__main__":
    main(bench)
