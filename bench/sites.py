#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Two demo clusters as sites, joined through a relay with 50 ms of delay each way.

usage: ./dev bench sites [--quick] [--only PART] [--files N] [--cut SECONDS] [--megabytes N] [--rate MB/S]

cpu    CPU time of all servers and the mount for the same work, on a site whose line is paused and on a cluster
       without another site. They take turns. Shown is the median of the ratios. Goal: at most 1.10.
lag    From the close of a small file until a program on the other site reads its bytes. Goal: below 1 s.
bulk   From the first write of a file of random bytes until all of it is there. Goal: 0.8 of the line's rate.
files  Both sites make so many files at once. Halfway the line falls silent. Then the trees are compared.

A goal that is missed is only shown. The exit code is 1 if the trees differ.
"""
import argparse
import os
import random
import statistics
import sys
import threading
import time

from bench import Target
from cluster import Failure, check, cpu_ns, run, wait_for
from two_sites import Site, at_once, compare, fill, settle

PATIENCE_S = 1800
FOLDERS = 10  # each is served by another group


def verdict(met):
    return "ok" if met else "MISSED"


def measure_cpu(a, b, _relay, arguments):
    plain = Site("plain", size="8G")
    source = os.path.join(plain.scratch, "source")
    fill(source, arguments.files // 10, 1)
    a.claudefs("site", "pause")
    targets = [Target(site.name, site.mnt, site.pids()) for site in (a, plain)]

    def create(target, folder):
        for k in range(FOLDERS):
            target.phase(f"{folder}-{k}", "create", max(arguments.files // 50, 1), 1, 4096)

    def copy(target, folder):
        run("cp", "-r", source, os.path.join(target.path, folder), timeout=PATIENCE_S)

    for name, work in (("create + 4 KiB", create), ("cp -r", copy)):
        ratios = []
        for i in range(arguments.rounds):
            used = {}
            for target in targets[::1 if i % 2 else -1]:
                before = sum(map(cpu_ns, target.pids))
                work(target, f"{work.__name__}{i}")
                run("sync", "-f", target.path)
                used[target.name] = sum(map(cpu_ns, target.pids)) - before
            ratios.append(used[a.name] / used[plain.name])
        ratio = statistics.median(ratios)
        print(f"cpu    {name}: {ratio:.2f} times as much ({min(ratios):.2f} to {max(ratios):.2f})  "
              f"{verdict(ratio <= 1.1)}", flush=True)
    plain.destroy()
    targets[0].remove()
    a.claudefs("site", "resume")
    settle(a, b, seconds=PATIENCE_S, step=0.5)


def measure_lag(a, b, _relay, arguments):
    dice = random.Random(1)
    for source, sink in ((a, b), (b, a)):
        lags = []
        for i in range(6 * arguments.rounds):
            name, data = f"lag-{source.name}{i // 2}", dice.randbytes(4096)  # new files, and changed ones
            time.sleep(dice.uniform(0, 0.3))  # at any moment of a turn
            source.write(name, data)
            begin = time.monotonic()
            wait_for(lambda: sink.read(name) == data, 60, f"{name} to arrive", 0.005)
            lags.append(time.monotonic() - begin)
        print(f"lag    {source.name} to {sink.name}, {len(lags)} changes: median {statistics.median(lags):.2f} s, "
              f"worst {max(lags):.2f} s  {verdict(max(lags) < 1)}", flush=True)


def measure_bulk(a, b, relay, arguments):
    rate, size = arguments.rate * 10**6, arguments.megabytes * 10**6
    relay.limit(rate)
    for source, sink in ((a, b), (b, a)):
        name, carried = f"bulk-{source.name}", sum(relay.carried())
        local = os.path.join(source.scratch, name)
        with open(local, "wb") as file:
            for _ in range(arguments.megabytes):
                file.write(os.urandom(10**6))
        begin = time.monotonic()
        run("cp", local, source.path(name), timeout=PATIENCE_S)
        written = time.monotonic() - begin
        wait_for(lambda: os.path.exists(sink.path(name)) and os.path.getsize(sink.path(name)) == size, PATIENCE_S,
                 f"{name} to arrive", 0.05)
        settle(source, seconds=PATIENCE_S)
        seconds, carried = time.monotonic() - begin, sum(relay.carried()) - carried
        run("cmp", local, sink.path(name), timeout=PATIENCE_S)
        os.unlink(local)
        os.unlink(source.path(name))
        print(f"bulk   {source.name} to {sink.name}, {arguments.megabytes} MB in {seconds:.1f} s (cp took {written:.1f} s): "
              f"{size / seconds / rate:.2f} of {arguments.rate} MB/s, {carried / size:.2f} bytes on the line for each  "
              f"{verdict(size / seconds >= 0.8 * rate)}", flush=True)
    relay.limit(0)


def measure_files(a, b, relay, arguments):
    mending = threading.Timer(arguments.cut, relay.mend)
    mending.daemon = True

    def cut():
        relay.cut()
        mending.start()

    begin = time.monotonic()
    at_once(lambda: fill(a.path("from-a"), arguments.files, 2, cut), lambda: fill(b.path("from-b"), arguments.files, 3))
    written = time.monotonic() - begin
    mending.join()
    begin = time.monotonic()
    settle(a, b, seconds=PATIENCE_S, step=0.5)
    caught_up = time.monotonic() - begin
    check(a.json("conflict", "ls")["conflicts"] == [], "different files do not conflict")
    print(f"files  {arguments.files} each way, written in {written:.0f} s, with a cut of {arguments.cut} s; no lag "
          f"{caught_up:.0f} s after both had ended; {compare(a, b)} entries are equal", flush=True)


def main():
    parts = {"cpu": measure_cpu, "lag": measure_lag, "bulk": measure_bulk, "files": measure_files}
    parser = argparse.ArgumentParser(prog="./dev bench sites", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="small, to see that it works")
    parser.add_argument("--only", choices=parts, action="append")
    for name, full, quick in (("files", 10000, 300), ("cut", 60, 3), ("megabytes", 1000, 40), ("rate", 25, 10),
                              ("rounds", 9, 2)):
        parser.add_argument("--" + name, type=int, default=quick if "--quick" in sys.argv else full)
    arguments = parser.parse_args()
    a, b = Site("a", size="8G"), Site("b", size="8G")
    token, relay = a.invite()
    b.join(token, relay)
    try:
        settle(a, b)
        for name in arguments.only or parts:
            parts[name](a, b, relay, arguments)
    except Failure as failure:
        print(f"FAILED: {failure}")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
