#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Programs find at once what they have just done to small files, while the mount and the servers stand still again and again.

The kernel tells of a close after the program has gone on. So on a slow machine, a close and the next call reach the mount together.
Each program has directories of its own, which are delegated. An argument gives other seconds than 6."""
import multiprocessing
import os
import random
import signal
import sys
import time

import cluster
from cluster import Cluster, check, put, read

PROGRAMS, STEPS = 6, 60
SIZES = (1, 3, 100, 4096, 5000, 70000)


def change(dice, folder, files):
    """Returns the name that it has changed. files: name -> bytes."""
    data = dice.randbytes(dice.choice(SIZES))
    fresh = f"{folder}/{dice.getrandbits(64):x}"
    how = dice.choice(("new", "new", "new", "wb", "ab", "r+b", "rename", "truncate")) if files else "new"
    path = fresh if how == "new" else list(files)[-1]
    if how == "rename":
        os.rename(path, fresh)
        files[fresh] = files.pop(path)
        return fresh
    if how == "truncate":
        os.truncate(path, len(data))
        files[path] = files[path].ljust(len(data), b"\0")[:len(data)]
    elif how in ("new", "wb"):
        put(path, data)
        files[path] = data
    else:
        with open(path, how) as file:
            file.write(data)
        files[path] = files[path] + data if how == "ab" else data + files[path][len(data):]
    return path


def look(dice, path, data):
    if dice.random() < 0.1:
        check(os.path.basename(path) in os.listdir(os.path.dirname(path)), f"{path} is not listed")
    if dice.random() < 0.2:
        size = os.stat(path).st_size
        check(size == len(data), f"{path} has a size of {size}, not {len(data)}")
    if dice.random() < 0.7:
        got = read(path)
        check(got == data, f"{path} gives {len(got)} bytes, which are not the {len(data)} that were written")


def program(top, other, end):
    """Returns its steps. At the end of each directory, the other mount has all, too."""
    dice, steps = random.Random(), 0
    while time.monotonic() < end:
        folder, files = f"{top}/{os.getpid()}-{steps}", {}
        os.mkdir(folder)
        for _ in range(STEPS):
            path = change(dice, folder, files)
            look(dice, path, files[path])
        for path, data in reversed(files.items()):
            look(dice, path.replace(top, other), data)
        steps += STEPS
    return steps


def stutter(pid):
    os.kill(pid, signal.SIGSTOP)
    time.sleep(random.choice((0.001, 0.003, 0.01)) if random.random() < 0.98 else 0.3)
    os.kill(pid, signal.SIGCONT)


def test():
    demo = Cluster(size="16G")  # on a small cluster, writes wait for the servers
    pids = demo.pids()
    os.sched_setscheduler(demo.mount_pid(), os.SCHED_BATCH, os.sched_param(0))  # it does not displace who wakes it
    with demo.second_mount() as other, multiprocessing.get_context("fork").Pool(PROGRAMS) as pool:
        end = time.monotonic() + float(sys.argv[1] if sys.argv[1:] else 6)
        work = pool.starmap_async(program, [(demo.mnt, other, end)] * PROGRAMS)
        while not work.ready():
            stutter(random.choice(pids))
            work.wait(0.005)
        pool.close()
        pool.join()
        cluster.note(f"{sum(work.get())} steps")


cluster.main(test)
