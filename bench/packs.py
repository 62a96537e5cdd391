#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Packed data beside mirrored data, on a demo cluster.

usage: ./dev bench packs [--nodes N] [--redundancy K+M] [--mib N] [--rounds N]

Two volumes of one cluster survive the loss of the same number of nodes: one has M + 1 copies, the
other is packed, without compression. The same reads go to each by turns, with the kernel's caches
dropped, then with a node dead. Shown are medians of ratios, packed to mirrored: of the rate, and of
the CPU time of all processes. Before that: how much data are packed in a second of CPU time of all
servers, and how much is written to devices for each byte of cold data, and of a large stream.

With TMPDIR=/dev/shm the disks are in memory, so that others who use the disk disturb less.
"""
import argparse
import statistics
import time

from bench import Target
import cluster
from cluster import Cluster, cpu_ns, wait_for

REST_S = 5
MENDED_S = 25  # so long after a death nobody has begun to replace what is lost
READS = (("sequential", "seqread"), ("random 4 KiB", "randread"))


def written(demo):
    """Bytes that all devices have been given: data that came, and everything."""
    devices = [target["device"] for node in demo.status()["nodes"] for target in node["targets"]]
    data = sum(device["written_data_bytes"] for device in devices)
    return data, data + sum(device["written_moved_bytes"] + device["written_metadata_bytes"]
                            for device in devices)


def pack(demo, arguments, target):
    """Write the file, and wait until all of it lies in cells."""
    k, m = map(int, arguments.redundancy.split("+"))
    servers, size = demo.pids(mount=False), arguments.mib << 20
    before = written(demo)[1]
    target.phase("data", "seqwrite", arguments.mib)
    packed = written(demo)[0] + size * (k + m) // k
    time.sleep(REST_S)  # so that what is measured then is not what the writes have left to do
    idle = sum(map(cpu_ns, servers))
    for _ in range(REST_S):  # as below: a question takes CPU time, too
        written(demo)
        time.sleep(1)
    start, start_s = sum(map(cpu_ns, servers)), time.monotonic()
    idle = (start - idle) / REST_S
    demo.claudefs("volume", "set", "/packed", f"pack_after={REST_S}s")
    wait_for(lambda: written(demo)[0] >= packed, 300, "all data to be packed", step=1)
    seconds = time.monotonic() - start_s
    cpu_s = (sum(map(cpu_ns, servers)) - start - idle * seconds) / 1e9
    print(f"packed {arguments.mib} MiB in {seconds:.0f} s, {size / cpu_s / 1e6:.0f} MB a second of "
          "CPU time")
    print(f"written to devices for each byte: {(written(demo)[1] - before) / size:.2f} "
          f"(copies and cells: {m + 1 + (k + m) / k:.2f})", flush=True)


def stream(demo, arguments, targets):
    """Large files that go into packs at once, beside the same with copies."""
    k, m = map(int, arguments.redundancy.split("+"))
    demo.claudefs("volume", "set", "/packed", "pack_after=1d")
    rounds = []
    for i in range(3):
        before = written(demo)[1]
        packed = targets[0].phase(f"stream{i}", "seqwrite", arguments.mib)
        each = (written(demo)[1] - before) / (arguments.mib << 20)
        mirrored = targets[1].phase(f"stream{i}", "seqwrite", arguments.mib)
        rounds.append([each, *(packed[key] / mirrored[key] for key in ("rate", "cpu_us"))])
    each, rate, cpu = map(statistics.median, zip(*rounds))
    print(f"written to devices for each byte of a stream: {each:.2f} (cells: {(k + m) / k:.2f})")
    print(f"{'streams':<30} rate {rate:.2f}  CPU {cpu:.2f}  of mirrored data's", flush=True)


def compare(targets, arguments, when, end_s=float("inf")):
    """Both volumes by turns, until end_s. The one that begins is another one each time."""
    found = {name: [] for name, _ in READS}
    for i in range(arguments.rounds):
        for name, phase in READS:
            count, size = (arguments.mib, 0) if phase == "seqread" else (2000, arguments.mib << 20)
            line = {target.name: target.phase("data", phase, count, 1, size, cold=True)
                    for target in targets[::1 if i % 2 else -1]}
            if time.monotonic() < end_s:
                found[name].append([line["packed"][key] / line["mirrored"][key]
                                    for key in ("rate", "cpu_us")])
    for name, rounds in found.items():
        if not rounds:
            print(f"{name + when}: too slow here; try --mib {arguments.mib // 4}")
            continue
        rates, cpus = map(statistics.median, zip(*rounds))
        print(f"{name + when:<30} rate {rates:.2f}  CPU {cpus:.2f}  of mirrored data's", flush=True)


def kill_one(demo, targets):
    """Until when is what it had missing?"""
    dead = next(node for node in demo.nodes() if node != demo.leader())
    end_s = time.monotonic() + MENDED_S
    demo.kill(dead)
    wait_for(lambda: demo.status()["nodes"][dead - 1]["state"] != "up", 30, "its death to be seen")
    for target in targets:
        del target.pids[dead - 1]
    return end_s


def main():
    parser = argparse.ArgumentParser(prog="./dev bench packs", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, default=4)
    parser.add_argument("--redundancy", default="2+1")
    parser.add_argument("--mib", type=int, default=512)
    parser.add_argument("--rounds", type=int, default=5)
    arguments = parser.parse_args()
    copies = int(arguments.redundancy.split("+")[1]) + 1
    demo = Cluster(nodes=arguments.nodes, copies=copies, size="8G")
    for name in ("packed", "mirrored"):
        demo.claudefs("volume", "create", f"/{name}")
    demo.claudefs("volume", "set", "/packed", f"redundancy={arguments.redundancy}", "pack_after=never")
    demo.claudefs("volume", "set", "/mirrored", "pack_after=never")
    targets = [Target(name, f"{demo.mnt}/{name}", demo.pids()) for name in ("packed", "mirrored")]
    targets[1].phase("data", "seqwrite", arguments.mib)
    pack(demo, arguments, targets[0])
    stream(demo, arguments, targets)
    compare(targets, arguments, "")
    compare(targets, arguments, ", a node dead", kill_one(demo, targets))
    demo.destroy()


if __name__ == "__main__":
    cluster.main(main)
