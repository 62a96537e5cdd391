#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""slopes.py finds a slow leak in made-up samples, and takes neither peaks, a start nor one step for one."""
import contextlib
import io
import random
import sys

sys.dont_write_bytecode = True
import slopes  # noqa: E402


def piece(dice, minutes, mount_mib):
    """Two sites. mount_mib(hours) is added to a mount's resident memory, which has noise and peaks."""
    for second in range(0, minutes * 60, 15):
        for site in "ab":
            resident = 16 + mount_mib(second / 3600) + dice.uniform(0, 0.5) + dice.choice((0, 0, 20))
            yield f"{second} {site} node1 1 {34 * slopes.MIB} {60 * slopes.MIB} 45 0 0"
            yield f"{second} {site} mount1 2 {7 * slopes.MIB} {int(resident * slopes.MIB)} 21 0 0"
            yield f"{second} {site} keeper1 3 - {slopes.MIB} 8 0 0"


def accused(mount_mib, minutes=150, pieces=3):
    dice = random.Random(1)
    with contextlib.redirect_stdout(io.StringIO()):
        return [fault.split(":")[0] for fault in slopes.judge([piece(dice, minutes, mount_mib) for _ in range(pieces)])]


ALL = [" ".join(key) for key in slopes.SLOPES_MAX]
CASES = {
    "level": (accused(lambda hours: 0), []),
    "the leak of removed snapshots, as it was measured": (accused(lambda hours: 0.5 * hours), ["mount resident"]),
    "a start": (accused(lambda hours: 5 * min(hours, 1)), []),
    "one step": (accused(lambda hours: 5 * (hours > 2.4)), []),
    "short lives": (accused(lambda hours: 0, minutes=100), ALL),
    "few lives": (accused(lambda hours: 0, pieces=2), ALL),
}
sys.exit("\n".join(f"{name}: the judge names {named}, not {wanted}" for name, (named, wanted) in CASES.items() if named != wanted) or 0)
