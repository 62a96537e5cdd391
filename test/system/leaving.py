# SPDX-License-Identifier: MIT
"""Nodes that cannot leave, because too few would be left for the copies: `job cancel rebalance` calls off their
drains, and `node remove` says what is missing instead of waiting."""
import os
import subprocess

import cluster
from cluster import CLAUDEFS, Cluster, check, wait_for


def states(demo):
    return [line.split()[2] for line in demo.claudefs("node", "list").splitlines()[1:]]


def refused(demo, code, *words, key=None):
    done = subprocess.run([CLAUDEFS, *words, "--dir", demo.dir], capture_output=True, text=True, check=False,
                          timeout=60, env={**os.environ, "CLAUDEFS_KEY": key} if key else None)
    check(done.returncode == code, f"{words}: {done.returncode} {done.stderr}")
    return done.stderr


def cancel(demo):
    key = os.path.join(demo.scratch, "user.key")
    demo.claudefs("key", "add", "user", key)
    demo.claudefs("node", "drain", 2)
    demo.claudefs("node", "drain", 3)
    wait_for(lambda: states(demo) == ["up", "draining", "draining"], 30, "two drains that cannot end")
    said = demo.claudefs("status", ok=(0, 1))
    check("3 of 3 up" in said and "a drain ends only" in said, f"servers that drain are up: {said}")
    check("not an admin's" in refused(demo, 77, "job", "cancel", "rebalance", key=key), "a mount's key cancels nothing")
    told = demo.claudefs("job", "cancel", "rebalance")
    check("node2 is used again" in told and "node3 is used again" in told, told)
    wait_for(lambda: states(demo) == ["up"] * 3, 30, "the drains to be called off")


def remove(demo):
    demo.wait_ok(60)
    demo.kill(3)
    wait_for(lambda: states(demo)[2] == "down", 30, "node 3 to be down")
    told = refused(demo, 75, "node", "remove", "3")
    check("3 copies" in told and "claudefs node add" in told and "device replace" in told, told)
    check(states(demo)[2] == "down", "nothing was changed")
    for job in ("rebuild", "rebalance"):
        demo.claudefs("job", "pause", job)
    demo.claudefs("demo", "add", timeout=60)
    check("job resume rebuild" in refused(demo, 75, "node", "remove", "3"), "a pause is named")
    demo.claudefs("job", "resume", "rebuild")
    wait_for(lambda: states(demo) == ["up"] * 3, 120, "the advice to work", 0.2)


def test():
    demo = Cluster(copies=3, size="1G", mount=False, reactors=1)
    cancel(demo)
    remove(demo)


cluster.main(test)
