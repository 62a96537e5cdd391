# SPDX-License-Identifier: MIT
"""Programs on two mounts write, cut, read and map one file, all at once (test/twin/cells.c, ends.c and room.c).

usage: crews.py [SECONDS [cells|ends|room]]
"""
import os
import subprocess
import sys

import cluster
from cluster import BUILD, Cluster, check, note


def test():
    demo, seconds = Cluster(), sys.argv[1] if sys.argv[1:] else "12"
    with demo.second_mount() as other:
        for name in sys.argv[2:] or ("ends", "cells", "room"):
            done = subprocess.run([os.path.join(BUILD, "test", "twin", name), seconds, demo.mnt, other],
                                  stdout=subprocess.PIPE, text=True, check=False)
            check(done.returncode == 0, done.stdout)
            note(f"{name}: {done.stdout.strip()}")


cluster.main(test)
