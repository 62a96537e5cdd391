# SPDX-License-Identifier: MIT
"""The project's programs are built inside the mount, and run."""
import os
import time

import cluster
from cluster import ROOT, Cluster, check, note, run


PROGRAMS = ("src/cmd/claudefs", "src/cmd/claudefsd")


def test():
    demo = Cluster()
    clone = os.path.join(demo.mnt, "project")
    run("git", "clone", "-q", "--shared", ROOT, clone)  # tools.py copies the history
    begin = time.monotonic()
    run("meson", "setup", "build", "-Doptimization=0", "-Ddebug=false", cwd=clone, timeout=100,
        env={"CC": "cc", **os.environ})  # or meson takes ccache, and no compiler may run
    run("ninja", "-C", "build", *PROGRAMS, cwd=clone, timeout=350)
    note(f"built in {time.monotonic() - begin:.0f} s")
    check("usage" in run("build/src/cmd/claudefs", "--help", cwd=clone), "what was built runs")
    text = run("sh", "-c", f"ninja -C build -n -d explain {' '.join(PROGRAMS)} 2>&1", cwd=clone)
    check("no work to do" in text, f"the time of a file has changed since its compiler ended: {text[:2000]}")


cluster.main(test)
