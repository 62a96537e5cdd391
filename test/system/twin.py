#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Two mounts of a new cluster behave as one local file system. ./dev twin passes its arguments on to
test/twin; if they end with a directory, no cluster is made."""
import os
import subprocess
import sys

import cluster
from cluster import BUILD, Cluster, check, note

PROGRAM = os.path.join(BUILD, "test", "twin", "twin")
MISSING = ["--without", "position"]  # Linux forbids it (docs/limits.md); --with tries it all the same


def test():
    demo = Cluster()
    last = ""
    with demo.second_mount() as second:
        argv = [PROGRAM, *MISSING, *(sys.argv[1:] or ["--minutes", "0.6"]), demo.mnt, second]
        with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as program:
            for line in program.stdout:
                print(line, end="", flush=True)
                last = line.strip() or last
        check(program.returncode == 0, last)
        note(last)


if "--help" in sys.argv or (os.path.isdir(sys.argv[-1]) and sys.argv[-2] != "--model"):
    cluster.leave_state()
    os.execv(PROGRAM, [PROGRAM, *sys.argv[1:]])
cluster.main(test)
