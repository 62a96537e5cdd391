#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""How many times as long one mount takes as the local disk, beside the goals.

usage: ./dev bench mount [--only NAME] [--rounds N]

  dd        dd bs=8k writes 160 MB
  postgres  PostgreSQL loads a million rows by COPY, makes an index, and then a checkpoint
  append    4 KiB are appended and fsynced 500 times; beside bindfs, which is FUSE alone

The mount and the other side take turns. Shown are the medians of their times, and the median and the range of the
ratios. The other side lies on the disk of the demo cluster. Needs root, postgresql and bindfs.
"""
import argparse
import contextlib
import os
import statistics
import sys
import time

from bench import Target
from clones import Postgres
from cluster import Cluster, run
import peers

ROWS = 1000000


def seconds(work):
    begin = time.monotonic()
    work()
    return time.monotonic() - begin


# Each row yields a function that does one round in the directory, and returns its seconds.

@contextlib.contextmanager
def dd(_demo, top):
    def one_round():
        taken = seconds(lambda: run("dd", "if=/dev/zero", f"of={top}/dd", "bs=8k", "count=20000"))
        run("sync", f"{top}/dd")  # the other side shall have the disk for itself
        os.unlink(f"{top}/dd")
        return taken
    yield one_round


@contextlib.contextmanager
def postgres(demo, top):
    rows = f"{demo.scratch}/rows"
    with open(rows, "w", encoding="ascii") as file:
        file.writelines(f"{i}\t{i * 7919 % ROWS}\t{i:080}\n" for i in range(ROWS))
    os.chmod(rows, 0o644)
    os.mkdir(f"{top}/db")
    os.chown(f"{top}/db", 65534, 65534)
    server = Postgres(demo, f"{top}/db/data", 5501 + (top == demo.scratch))
    server.run("initdb", "-D", server.data, "-U", "nobody", "-A", "trust", "--no-sync", cwd="/")
    server.start(buffers="128MB")  # PostgreSQL's default

    def load():
        for text in (f"copy t from '{rows}'", "create index on t (other)", "checkpoint"):
            server.ask(text)

    def one_round():
        server.ask("create table t (number int, other int, filler text) with (autovacuum_enabled = false)")
        taken = seconds(load)
        server.ask("drop table t")
        server.ask("checkpoint")
        return taken
    try:
        yield one_round
    finally:
        server.stop()


@contextlib.contextmanager
def append(demo, top):
    alone = peers.Fuse(demo.base) if top == demo.scratch else None
    target = Target("append", alone.mnt if alone else top)
    try:
        yield lambda: target.phase("append", "append", 500, 1, 4096)["seconds"]
    finally:
        if alone:
            alone.stop()


# the row, its goal, its rounds
GOALS = ((dd, 5, 15), (postgres, 4, 5), (append, 3, 11))


def measure(demo, mnt, row, rounds):
    """The seconds of the mount and of the other side, for each round."""
    with row(demo, mnt) as ours, row(demo, demo.scratch) as theirs:
        ours(), theirs()  # the first round fills caches
        return [(ours(), theirs()) if i % 2 else (theirs(), ours())[::-1] for i in range(rounds)]


def main():
    parser = argparse.ArgumentParser(prog="./dev bench mount", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", choices=[row.__name__ for row, _, _ in GOALS])
    parser.add_argument("--rounds", type=int)
    arguments = parser.parse_args()
    code = peers.enter(sys.argv)
    if code is not None:
        return code
    demo = Cluster(size="8G")
    print(f"{os.cpu_count()} cpus, load {os.getloadavg()[0]:.1f}, 3 nodes, 2 copies")
    print(f"{'':<10}{'mount, s':>10}{'other, s':>10}{'ratio':>7}{'range':>14}{'goal':>6}")
    with demo.second_mount() as mnt:  # the first one is the owner's alone
        for row, goal, rounds in GOALS:
            if arguments.only not in (None, row.__name__):
                continue
            times = measure(demo, mnt, row, arguments.rounds or rounds)
            ratios = [ours / theirs for ours, theirs in times]
            ours, theirs = map(statistics.median, zip(*times))
            ratio, spread = statistics.median(ratios), f"{min(ratios):.1f} to {max(ratios):.1f}"
            print(f"{row.__name__:<10}{ours:>10.3f}{theirs:>10.3f}{ratio:>7.1f}{spread:>14}{goal:>6}  "
                  f"{'reached' if ratio <= goal else 'not reached'}", flush=True)
    demo.destroy()
    return 0


if __name__ == "__main__":
    sys.exit(main())
