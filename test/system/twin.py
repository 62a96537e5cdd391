#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Two mounts of a new cluster behave as one local file system. ./dev twin passes its arguments on to
test/twin; if they end with a directory, no cluster is made."""
import argparse
import concurrent.futures
import os
import random
import signal
import subprocess
import sys
import threading

import cluster
from cluster import BUILD, Cluster, check, note

PROGRAM = os.path.join(BUILD, "test", "twin", "twin")
MISSING = ["--without", "position"]  # Linux forbids it (docs/limits.md); --with tries it all the same
KILL_HELP = """
without a DIRECTORY, on two mounts of a new cluster:
  --kill WHOM    daemons, servers: kill -9 one of them again and again meanwhile"""


def kill_often(demo, whom, over):
    """Returns how many were killed. A keeper gives up if its daemons die within half a second."""
    keepers, kills = [demo.keeper_pid(), demo.keeper_pid("other")], 0
    while whom and not over.wait(random.uniform(0.7, 2)):
        if whom == "daemons":
            os.kill(cluster.child(random.choice(keepers)), signal.SIGKILL)
        else:
            node = random.choice(demo.nodes())
            demo.kill(node)
            demo.start(node)
            demo.wait_ok(120)
        kills += 1
    return kills


def test():
    parser = argparse.ArgumentParser(prog="./dev twin", add_help=False, allow_abbrev=False)
    parser.add_argument("--kill", choices=("daemons", "servers"))
    asked, options = parser.parse_known_args()
    demo, over = Cluster(), threading.Event()
    last = ""
    with demo.second_mount() as second, concurrent.futures.ThreadPoolExecutor() as pool:
        argv = [PROGRAM, *MISSING, *(options or ["--minutes", "0.3"]), demo.mnt, second]
        kills = pool.submit(kill_often, demo, asked.kill, over)
        try:
            with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as program:
                for line in program.stdout:
                    print(line, end="", flush=True)
                    last = line.strip() or last
        finally:
            over.set()
        last += f", {kills.result()} {asked.kill} killed" if asked.kill else ""
        check(program.returncode == 0, last)
        note(last)


if "--help" in sys.argv or (os.path.isdir(sys.argv[-1]) and sys.argv[-2] != "--model"):
    cluster.leave_state()
    if "--help" not in sys.argv:
        os.execv(PROGRAM, [PROGRAM, *sys.argv[1:]])
    subprocess.run([PROGRAM, "--help"], check=True)
    print(KILL_HELP)
else:
    cluster.main(test)
