#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""The fast path beside the FUSE mount and tmpfs, in one run.

usage: ./dev bench fast [--nodes N] [--dir DIR] [--ms N] [--rows A,B] [--columns A,B] [--json FILE]

Columns: tmpfs; fuse, the mount; tcp, the library over TLS; shm, the library over libfabric's shared
memory; run, the mount under `claudefs run`. Each cell is one run of fast_bench (fast_bench.c).
The devices of the cluster lie in memory, so the figures are those of the way and not of a disk.
"Uncached" means that no cache of the client has it. CPU is that of program, mount and servers.
"""
import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "test", "system"))
from cluster import BUILD, CLAUDEFS, Cluster, cpu_ns, run  # noqa: E402

PROGRAM = os.path.join(BUILD, "bench", "fast_bench")
COLUMNS = ("tmpfs", "fuse", "tcp", "shm", "run")


def p50(cell):
    return f"{cell['p50_ns'] / 1e3:.2f}"


def p99(cell):
    return f"{cell['p99_ns'] / 1e3:.1f}"


def rate(cell):
    return f"{cell['ops'] / cell['ns'] * 1e6:.0f}"


def cpu(cell):
    return f"{cell['cpu_ns'] / cell['ops'] / 1e3:.1f}"


def gigabytes(cell):
    return f"{cell['ops'] * (1 << 20) / cell['ns']:.2f}"


def of_memcpy(cell):
    return f"{cell['ops'] / cell['ns'] / cell['memcpy']:.2f}"


# row of fast_bench: its lines, each with text, figure and goal
ROWS = {
    "hot-read": [("cached 4 KiB pread, p50 us", p50, "< 0.5")],
    "hot-stat": [("stat of a hot file, p50 us", p50, "< 0.5")],
    "stat": [("uncached stat, p50 us", p50, "shm < 10"), ("  p99 us", p99, "")],
    "read": [("uncached 4 KiB read, p50 us", p50, "shm < 15"), ("  p99 us", p99, "")],
    "threads": [("random 4 KiB, 4 threads, 1000/s", rate, "5 x fuse"), ("  CPU us a read", cpu, "fuse / 3")],
    "large": [("1 MiB reads, GB/s", gigabytes, ""), ("  of memcpy's rate", of_memcpy, "shm 0.8")],
}


class Bench:
    def __init__(self, arguments, local):
        self.ms = arguments.ms
        self.local = local
        self.demo = Cluster(nodes=arguments.nodes, copies=min(arguments.nodes, 2), reactors=1)
        self.columns = [name for name in arguments.columns if name != "run" or has_run()]
        # Each column on the mount has files of its own, which the library makes: so the mount has seen none.
        for folder in {self.folder(column) for column in self.columns} - {None}:
            os.mkdir(self.demo.mnt + folder)
            run(PROGRAM, self.demo.dir, folder, "make", 0, timeout=600)
        if "tmpfs" in self.columns:
            run(PROGRAM, "posix", local, "make", 0)

    @staticmethod
    def folder(column):
        return {"tmpfs": None, "fuse": "/fuse", "run": "/run"}.get(column, "/library")

    def command(self, column):
        if column == "tmpfs":
            return [PROGRAM, "posix", self.local]
        if column in ("tcp", "shm"):
            return ["env", "CLAUDEFS_FABRIC=" + ("shm" if column == "shm" else "off"), PROGRAM, self.demo.dir, "/library"]
        return [CLAUDEFS, "run"] * (column == "run") + [PROGRAM, "posix", self.demo.mnt + self.folder(column)]

    def cell(self, column, row):
        pids = [] if column == "tmpfs" else self.demo.pids()
        before = sum(map(cpu_ns, pids))
        cell = json.loads(run(*self.command(column), row, self.ms))
        cell["cpu_ns"] += sum(map(cpu_ns, pids)) - before
        if row == "large":
            copied = json.loads(run(PROGRAM, "posix", self.local, "memcpy", self.ms))
            cell["memcpy"] = copied["ops"] / copied["ns"]
        return cell


def has_run():
    return subprocess.run([CLAUDEFS, "run", "true"], capture_output=True, check=False).returncode == 0


def names_of(known):
    def parse(text):
        unknown = set(text.split(",")) - set(known)
        if unknown:
            raise argparse.ArgumentTypeError(f"there is no '{unknown.pop()}', only {', '.join(known)}")
        return text.split(",")
    return parse


def table(bench, rows):
    print(f"{'':<32}" + "".join(f"{column:>9}" for column in bench.columns) + "   goal")
    results = {}
    for row in rows:
        results[row] = {column: bench.cell(column, row) for column in bench.columns}
        for text, figure, goal in ROWS[row]:
            cells = "".join(f"{figure(cell):>9}" for cell in results[row].values())
            print(f"{text:<32}{cells}   {goal}".rstrip(), flush=True)
    return results


def main():
    parser = argparse.ArgumentParser(prog="./dev bench fast", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, default=1, help="servers; each that is awake needs a core (default: 1)")
    parser.add_argument("--dir", default="/dev/shm", help="where the cluster's devices lie (default: /dev/shm)")
    parser.add_argument("--ms", type=int, default=500, help="the longest time of a cell (default: 500)")
    parser.add_argument("--rows", type=names_of(ROWS), default=list(ROWS), help=",".join(ROWS))
    parser.add_argument("--columns", type=names_of(COLUMNS), default=COLUMNS, help=",".join(COLUMNS))
    parser.add_argument("--json", metavar="FILE", help="also write the figures there")
    arguments = parser.parse_args()
    os.environ["TMPDIR"] = arguments.dir
    load = os.getloadavg()[0]
    local = tempfile.mkdtemp(prefix="claudefs-bench-", dir="/dev/shm")
    try:
        bench = Bench(arguments, local)
        print(f"{time.strftime('%Y-%m-%d %H:%M')}  {os.cpu_count()} cpus, load {load:.1f}, servers: {arguments.nodes}")
        results = table(bench, arguments.rows)
    finally:
        shutil.rmtree(local)
    if arguments.json:
        with open(arguments.json, "w") as file:
            json.dump({"schema": 1, "load": load, "rows": results}, file, indent=2)
    return 0


if __name__ == "__main__":
    sys.exit(main())
