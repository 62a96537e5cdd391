# SPDX-License-Identifier: MIT
"""The quick start on machines with more cores than this one: init, mount, join, join. Then a device dies, and is replaced.

Each server gets a reactor for each core, and the first one has the groups of 64 such machines.
A preloaded library tells the programs of the cores.

usage: large.py [CORES]"""
import json
import os
import random
import subprocess
import sys
import tempfile
import time

import cluster
from cluster import CLAUDEFS, check, cpu_ns, kill_servers, note, put, read, run, server_pid, wait_for
from network import inside, network

CORES = int(sys.argv[1]) if len(sys.argv) > 1 else 3
REACTORS = min(CORES, 8)
MACHINES = 3
FILES = 100
SHIM = f"""
#include <string.h>
int sched_getaffinity(int pid, size_t bytes, unsigned char *set)
{{
    memset(set, 0, bytes);
    for (int core = 0; core < {CORES}; core++)
        set[core / 8] |= 1 << core % 8;
    return 0;
}}
"""


def content(number):
    return random.Random(number).randbytes(number * 1000)


def scenes(base, folders, mnt, names):
    shim = os.path.join(base, "cores.so")
    subprocess.run(["cc", "-shared", "-fPIC", "-o", shim, "-xc", "-"], input=SHIM, text=True, check=True)
    begin = time.monotonic()

    def on(machine, *argv, **options):
        return run("ip", "netns", "exec", names[machine], "env", f"LD_PRELOAD={shim}", CLAUDEFS, *argv, **options)

    def disk(name):
        with open(os.path.join(base, name), "wb") as file:
            file.truncate(CORES * 4 << 30)
        os.chmod(file.name, 0o600)
        return file.name

    def status():
        return json.loads(on(0, "status", "--json", "--dir", folders[0], ok=None))

    def await_whole(text):
        wait_for(lambda: not status()["codes"], 240, text, 1)
        counts = [sum(target["groups"] > 0 for target in node["targets"]) for node in status()["nodes"]]
        check(counts == [REACTORS] * MACHINES, f"{text}: reactors with groups: {counts}")
        used = sum(cpu_ns(server_pid(folder)) for folder in folders) / 1e9
        note(f"{text} after {time.monotonic() - begin:.0f} s; the servers have used {used:.0f} s of CPU")

    said = on(0, "init", disk("disk0"), "--dir", folders[0])
    address = next(line.split()[1] for line in said.splitlines() if "address" in line)
    inside(names[0], CLAUDEFS, "mount", address, mnt)
    for number in range(FILES):
        os.mkdir(f"{mnt}/{number}")
        put(f"{mnt}/{number}/file", content(number))
    for machine in range(1, MACHINES):
        token = next(word for word in on(0, "node", "add", "--dir", folders[0]).split() if word.startswith("cfs1."))
        on(machine, "join", token, disk(f"disk{machine}"), "--dir", folders[machine])
    await_whole("three copies")

    kill_servers([folders[1]])
    wait_for(lambda: "fix" in status()["nodes"][1], 60, "status to have the fix", 0.2)
    on(1, "device", "replace", f"{base}/disk1", disk("disk3"), "--dir", folders[1], "--cluster", address)
    await_whole("a new disk")

    kill_servers([folders[0]])  # it had the only copy in the beginning
    run("umount", mnt)
    inside(names[2], CLAUDEFS, "mount", address.replace(".1:", ".3:"), mnt)
    for number in range(FILES):
        check(read(f"{mnt}/{number}/file") == content(number), f"file {number}")


def test():
    base = tempfile.mkdtemp(prefix="claudefs-test-")
    folders = [os.path.join(base, f"machine{number}") for number in range(MACHINES)]
    mnt, files = os.path.join(base, "mnt"), os.path.join(base, "files")
    os.mkdir(mnt)
    os.mkdir(files)
    with network(MACHINES) as names:
        try:
            scenes(files, folders, mnt, names)
        finally:
            run("rm", "-r", files)
            cluster.remove_servers(base, folders, mnt)


cluster.main(test)
