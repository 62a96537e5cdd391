#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Finds leaks that are too slow for the judge of one piece, in the samples of several pieces.

One life is noisy, so watch.py allows it some MiB. A leak is in the code, so all lives of a kind have it, and noise cancels
in their median. A life counts if it has a whole hour after WARM_S. Its slope is that of the floors of its last hour.
"""
import collections
import os
import statistics
import sys

MIB = 1 << 20
HOUR_S = 3600
WARM_S = HOUR_S  # until then, caches and bounded tables fill
STEP_S = 600  # for one floor
STEP_SAMPLES_MIN = 4
LIVES_MIN = 6  # of a kind
FIGURES = {"heap": MIB, "resident": MIB, "descriptors": 1}  # the columns of a sample, and their units
# The most that the median may gain in an hour. A server's resident memory is a sawtooth of some 25 MiB (cmd/heap_watch.c).
SLOPES_MAX = {("node", "heap"): 1, ("node", "resident"): 8, ("node", "descriptors"): 2,
              ("mount", "heap"): 0.1, ("mount", "resident"): 0.2, ("mount", "descriptors"): 0.5,
              ("keeper", "resident"): 0.01, ("keeper", "descriptors"): 0.5}


def read_lives(pieces):
    """pieces: the lines of each file of samples. Gives (kind, figure) -> lives, each a list of (second, value)."""
    lives = collections.defaultdict(lambda: collections.defaultdict(list))
    for number, lines in enumerate(pieces):
        for second, site, name, pid, *values in map(str.split, lines):
            for (figure, unit), value in zip(FIGURES.items(), values):
                if value != "-":
                    lives[name.rstrip("0123456789"), figure][number, site, name, pid].append((int(second), int(value) / unit))
    return {key: [life for life in found.values() if life[-1][0] - life[0][0] >= WARM_S + HOUR_S] for key, found in lives.items()}


def floors(life):
    """Steps before the life's end -> lower quartile. A step in which the process was mostly silent has none."""
    steps = collections.defaultdict(list)
    for second, value in life:
        steps[(life[-1][0] - second) // STEP_S].append(value)
    return {step: statistics.quantiles(values)[0] for step, values in steps.items() if len(values) >= STEP_SAMPLES_MIN}


def slope(life):
    """For an hour: the median of the slopes between each two floors (Theil and Sen). So one odd floor does not count."""
    last = [(step, floor) for step, floor in floors(life).items() if step < HOUR_S // STEP_S]
    return statistics.median((late - early) / (back - step) * HOUR_S / STEP_S
                             for step, late in last for back, early in last if back > step)


def course(lives):
    """The median floor of every second step, up to the end."""
    each = [floors(life) for life in lives]
    steps = range(min(max(steps) for steps in each) // 2 * 2, -1, -2)
    return [statistics.median(steps[step] for steps in each if step in steps) for step in steps]


def judge(pieces):
    """Prints a table, and returns what is wrong."""
    all_lives, faults = read_lives(pieces), []
    print(f"| process | figure | lives | median floor, each {2 * STEP_S // 60} minutes | gain in the last hour: median | least, most | allowed |")
    print("|---|---|---|---|---|---|---|")
    for (kind, figure), allowed in SLOPES_MAX.items():
        lives = all_lives.get((kind, figure), [])
        if len(lives) < LIVES_MIN:
            faults.append(f"{kind} {figure}: only {len(lives)} lives have two hours, and {LIVES_MIN} are needed")
            continue
        slopes = sorted(map(slope, lives))
        gain, digits = statistics.median(slopes), 0 if figure == "descriptors" else 1
        print(f"| {kind} | {figure} | {len(lives)} | {' '.join(f'{floor:.{digits}f}' for floor in course(lives))} "
              f"| {gain:.2f} | {slopes[0]:.2f}, {slopes[-1]:.2f} | {allowed} |")
        if gain > allowed:
            faults.append(f"{kind} {figure}: it gains {gain:.2f} in an hour, and {allowed} is allowed")
    return faults


def main():
    if not sys.argv[1:] or sys.argv[1].startswith("-"):
        sys.exit(f"usage: test/soak/slopes.py DIR...\n\n{__doc__}\nEach DIR is the --dir of pieces of ./dev soak. Memory is in MiB, without caches.")
    pieces = []
    for folder in sys.argv[1:]:
        try:
            with open(os.path.join(folder, "samples"), encoding="ascii") as samples:
                pieces.append(samples.readlines())
        except OSError as error:
            sys.exit(f"slopes.py: {error.filename}: {error.strerror}. Name the --dir of ./dev soak.")
    sys.exit("\n".join(judge(pieces)) or 0)


if __name__ == "__main__":
    main()
