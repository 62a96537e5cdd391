# SPDX-License-Identifier: MIT
"""Programs on two mounts append to one file, cut it, read it and map its end, all at once (test/twin/ends.c).

usage: ends.py [SECONDS [times]]
"""
import os
import subprocess
import sys

import cluster
from cluster import BUILD, Cluster, check, note


def test():
    demo, seconds = Cluster(), sys.argv[1] if sys.argv[1:] else "15"
    with demo.second_mount() as other:
        done = subprocess.run([os.path.join(BUILD, "test", "twin", "ends"), seconds, demo.mnt, other, *sys.argv[2:]],
                              stdout=subprocess.PIPE, text=True, check=False)
    check(done.returncode == 0, done.stdout)
    note(done.stdout.strip())


cluster.main(test)
