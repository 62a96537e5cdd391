# SPDX-License-Identifier: MIT
"""demo up, status, kill, start, down: what a newcomer types first, and that nothing is left."""
import json
import os
import signal
import subprocess

import cluster
from cluster import CLAUDEFS, Cluster, check, note, start_ticks, wait_for


def check_status_shape(status):
    check(status["health"] == "ok", f"health is {status['health']}: {status['reasons']}")
    check(len(status["nodes"]) == 3, "three nodes are listed")
    for node in status["nodes"]:
        check(node["state"] == "up", f"{node['name']} is {node['state']}")
        for key in ("name", "state", "pid", "addr", "used_bytes", "size_bytes"):
            check(key in node, f"nodes[].{key} is missing")
    for key in ("full_bytes", "degraded_bytes", "lost_bytes"):
        check(key in status["protect"], f"protect.{key} is missing")
    check(isinstance(status["jobs"], list), "jobs is a list")


def status_code(demo):
    return subprocess.run([CLAUDEFS, "status", "--dir", demo.dir], capture_output=True, text=True,
                          check=False)


def check_patience(demo):
    """Nodes that are slow are not called dead."""
    for node in demo.nodes():
        demo.kill(node, "STOP")
    with subprocess.Popen([CLAUDEFS, "status", "--json", "--dir", demo.dir], stdout=subprocess.PIPE,
                          stderr=subprocess.PIPE, text=True) as status:
        said = status.stderr.readline()
        for pid in demo.pids(mount=False):
            os.kill(pid, signal.SIGCONT)
        nodes = json.load(status.stdout)["nodes"]
    check("slow to answer" in said, f"status says that it waits: {said}")
    check(all(node["uptime_ms"] > 0 for node in nodes), f"all nodes have answered: {nodes}")
    demo.wait_ok(30)


def test():
    mount = cluster.can_mount()
    demo = Cluster(mount=mount)
    note(f"demo up took {demo.up_seconds:.2f} s")
    check(demo.up_seconds < 3, f"demo up took {demo.up_seconds:.2f} s, the goal is 3 s")
    if mount:
        with open("/proc/mounts") as mounts:
            line = [x for x in mounts if x.split()[1] == demo.mnt]
        check(line and line[0].split()[2] == "fuse.claudefs", "it is mounted as fuse.claudefs")
    check_status_shape(demo.status())
    shown = status_code(demo)
    check(shown.returncode == 0, f"status exits with {shown.returncode}")
    lines = shown.stdout.splitlines()
    check(len(lines) <= 24 and all(len(line) <= 80 for line in lines), "status fits 80x24")
    pids = demo.pids(mount)

    demo.up()  # again: nothing to do, nothing breaks
    check(demo.pids(mount) == pids, "demo up on a running cluster starts nothing")

    if mount:  # also over a mount whose process was killed
        demo.end(os.path.join(demo.dir, "mount.pid"), signal.SIGKILL, os.killpg)
        wait_for(lambda: start_ticks(pids[-1]) is None, 5, "the mount's process to end")
        demo.up()
        os.listdir(demo.mnt)
        with open("/proc/mounts") as mounts:
            check(mounts.read().count(f" {demo.mnt} ") == 1, "the dead mount is gone")

    check_patience(demo)
    demo.kill(2)
    check(start_ticks(pids[1]) is None, "the process is gone")
    wait_for(lambda: demo.status()["health"] == "warn", 5, "status to be warn")
    check(status_code(demo).returncode == 1, "warn exits with 1")
    demo.start(2)
    demo.wait_ok(30)

    demo.kill(1)
    demo.kill(3)
    status = demo.status()  # at once, not when the survivor has noticed
    check(status["health"] == "error" and "no map leader" in status["reasons"][0] and
          "node1, node3" in status["reasons"][0], f"the cause comes first: {status['reasons']}")
    check(status["protect"]["full_groups"] == 0, "no group has two copies on one node")
    check(f"demo start 1 --dir {demo.dir}" in status_code(demo).stdout, "a hint that works")
    check(status_code(demo).returncode == 2, "error exits with 2")
    demo.start(1)
    demo.start(3)
    demo.wait_ok(30)

    demo.kill(1, "STOP")
    check(status_code(demo).returncode != 0, "a stopped node shows")
    demo.kill(1, "CONT")
    demo.wait_ok(30)

    pids = demo.pids(mount)
    demo.down()
    for pid in pids:
        check(start_ticks(pid) is None, f"process {pid} is left after demo down")
    check(not os.path.exists(demo.mnt), "the mount point is left after demo down, for local files")
    if mount:
        os.mkdir(demo.mnt)
        open(os.path.join(demo.mnt, "local"), "w").close()
        hidden = subprocess.run([CLAUDEFS, "demo", "up", "--dir", demo.dir], capture_output=True,
                                text=True, check=False)
        check(hidden.returncode == 73 and "local files" in hidden.stderr, "no mount over files")
        os.unlink(os.path.join(demo.mnt, "local"))
        os.rmdir(demo.mnt)
    demo.up()
    demo.wait_ok(10)
    demo.down("--wipe")
    check(not os.path.exists(demo.dir), "demo down --wipe leaves the directory")
    gone = subprocess.run([CLAUDEFS, "status", "--dir", demo.dir], capture_output=True, text=True,
                          check=False)
    check(gone.returncode == 2 and "fix" in gone.stderr, "status of nothing says what to do")


cluster.main(test)
