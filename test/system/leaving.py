# SPDX-License-Identifier: MIT
"""Nodes that cannot leave, because too few would be left for the copies: `job cancel rebalance` calls off their
drains, and `node remove` says what is missing instead of waiting. Nor does it remove a node that packs need."""
import os
import subprocess

import cluster
from cluster import CLAUDEFS, Cluster, check, put, wait_for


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


def needed_by_packs():
    """4+1 on five nodes: the parts of a drained one have nowhere to go. Then another one dies, and it dies, too."""
    demo = Cluster(nodes=5, copies=2, size="1G", reactors=1)
    data = os.urandom(1 << 20)
    demo.claudefs("volume", "create", "/rest")
    demo.claudefs("volume", "set", "/rest", "redundancy=4+1", "pack_after=1s")
    put(f"{demo.mnt}/rest/file", data)
    demo.wait_status(lambda status: status["packed"]["packed_bytes"] >= len(data), 60, "the file to be packed")
    check("5 servers are needed for 4+1" in refused(demo, 0, "node", "drain", "4"), "the drain warns")
    wait_for(lambda: demo.claudefs("node", "list").splitlines()[4].split()[4] == "0", 60, "its replicas to move")
    check("still has parts" in refused(demo, 75, "node", "remove", "4"), "it runs")
    demo.wait_status(lambda status: "node drain 4 --undo" in str(status["reasons"]), 60, "status to blame the drain")
    demo.kill(5)
    wait_for(lambda: states(demo)[4] == "down", 30, "node 5 to be down")  # primaries now look only every 2 s
    demo.kill(4)
    check("may need it" in refused(demo, 75, "node", "remove", "4"), "it has just died")
    demo.start(4)
    with demo.second_mount("ro") as fresh, open(f"{fresh}/rest/file", "rb") as file:
        check(file.read() == data, "the file is whole")


def test():
    demo = Cluster(copies=3, size="1G", mount=False, reactors=1)
    cancel(demo)
    remove(demo)
    demo.down()
    needed_by_packs()


cluster.main(test)
