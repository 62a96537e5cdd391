#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""The soak's judge finds leaks, and takes no start of a server for one. A life is (minute of its start, MiB of heap in each quarter)."""
import contextlib
import io
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "system"))
import watch  # noqa: E402
from cluster import Failure, check  # noqa: E402

MINUTES = 150
SETTLED = (0, (25, 33.1, 34.1, 34.2))  # measured
CASES = {  # the lives of node1 and node2, and those that the judge must name
    "a young server ends a little above the oldest": (SETTLED, (135, (20, 26, 30, 34.3)), []),
    "a young server goes on growing": (SETTLED, (135, (20, 30, 35, 39)), ["node2"]),
    "an old server passes the oldest": (SETTLED, (1, (25, 30, 33, 36)), ["node2"]),
    "all servers leak": ((0, (25, 30, 33, 36)), (135, (20, 26, 30, 34)), ["node1"]),
    "one step": ((0, (25, 25, 33, 33)), (1, (25, 25, 25, 34)), []),
    "a level heap above the bound": ((0, (47, 47, 47, 47)), (135, (49, 49, 49, 49)), ["node2"]),
}


def accused(*lives):
    judge = watch.Watch(None)
    for number, (minute, quarters) in enumerate(lives, 1):
        life = judge.lives["a", f"node{number}", number, 0]
        life.begin, life.end = minute * 60, MINUTES * 60
        life.figures["heap"] = [mib * watch.MIB for mib in quarters for _ in range(watch.SAMPLES_MIN)]
    try:
        with contextlib.redirect_stdout(io.StringIO()):
            judge.judge()
    except Failure as failure:
        return [line.split()[0] for line in str(failure).splitlines()]
    return []


for name, (*lives, wanted) in CASES.items():
    check(accused(*lives) == wanted, f"{name}: the judge names {accused(*lives)}, not {wanted}")
