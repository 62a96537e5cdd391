# SPDX-License-Identifier: MIT
"""No copy of a group can apply a record. Status says so, and the example of `group skip` lets the group go on.

The servers have a bug for this (halting.c). A program waits for that record in fsync, and must lose nothing.
"""
import contextlib
import json
import os
import re
import subprocess

import cluster
import pages
from cluster import BUILD, CLAUDEFS, Cluster, check, complaint, put

HALTING = os.path.join(BUILD, "src", "cmd", "claudefsd_halting")
DATA = os.urandom(64 << 10)


def example(group, record):
    """That of the reference, with these numbers."""
    found, = re.findall(r"^example: claudefs (group skip) \d+ \d+$", pages.read(pages.REFERENCE), re.M)
    return [*found.split(), str(group), str(record)]


def skip(demo):
    demo.wait_status(lambda status: len(status["halted"]) == demo.count, 30, "all copies to halt")
    status = demo.status()
    (group, record), = {(halt["group"], halt["record"]) for halt in status["halted"]}
    check(status["health"] == "error", f"health: {status['health']}")
    check(f"claudefs group skip {group} {record}\n" in demo.claudefs("status", ok=(2,)), "status names the command")
    said = complaint(os.EX_USAGE, CLAUDEFS, *example(group, record + 1), "--dir", demo.dir)
    check("has not halted there" in said, said)
    said = demo.claudefs(*example(group, record))
    check(f"group {group} goes on without record {record}" in said, said)


def test():
    demo = Cluster(copies=3, size="1G")
    source, path = demo.scratch + "/file", demo.mnt + "/file"
    put(source, DATA)
    with contextlib.ExitStack() as servers:
        for node in demo.nodes():
            demo.stop(node, "TERM")
            servers.enter_context(demo.by_hand(node, program=HALTING))
            demo.wait_ok(30)
        writer = subprocess.Popen(["dd", f"if={source}", f"of={path}", "bs=1M", "conv=fsync", "status=none"])
        skip(demo)
        check(writer.wait(60) == 0, "the write has failed")
        demo.wait_ok(30)
    demo.down()  # the servers were killed, so they replay their journals
    demo.up()
    with open(path, "rb") as file:
        check(file.read() == DATA, "the file has other bytes")
    demo.down()
    report = json.loads(demo.claudefs("fsck", "--data", "--json"))
    check(report["problems"] == 0 and report["inodes"] > 1, f"fsck: {report}")


cluster.main(test)
