# SPDX-License-Identifier: MIT
"""The project's store is built inside the mount, and one of its tests runs there. With --full, the programs are built, too."""
import os
import time

import cluster
from cluster import ROOT, Cluster, check, note, run

STORE_TEST = "src/store/store_journal_test"
PROGRAMS = cluster.amount((), full=("src/cmd/claudefs", "src/cmd/claudefsd"))
TARGETS = (STORE_TEST, *PROGRAMS)


def test():
    demo = Cluster()
    clone = os.path.join(demo.mnt, "project")
    run("git", "clone", "-q", "--shared", ROOT, clone)  # tools.py copies the history
    begin = time.monotonic()
    run("meson", "setup", "build", "-Doptimization=0", "-Ddebug=false", cwd=clone, timeout=100,
        env={**os.environ, "CC": run(f"{ROOT}/tools/compiler").strip()})  # or meson takes ccache, and no compiler may run
    run("ninja", "-C", "build", *TARGETS, cwd=clone, timeout=350)
    note(f"built in {time.monotonic() - begin:.0f} s")
    check("[       OK ]" in run("build/" + STORE_TEST, cwd=clone), "the test that was built runs no case")
    for program in PROGRAMS:
        check("usage" in run("build/" + program, "--help", cwd=clone), f"{program} has no help")
    text = run("sh", "-c", f"ninja -C build -n -d explain {' '.join(TARGETS)} 2>&1", cwd=clone)
    check("no work to do" in text, f"the time of a file has changed since its compiler ended: {text[:2000]}")


cluster.main(test)
