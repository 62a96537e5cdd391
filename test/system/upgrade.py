# SPDX-License-Identifier: MIT
"""An upgrade as docs/upgrade.md has it, with real processes: forth, back, forth, finalize, and an old server after it.

The old version is the same programs with CFS_PLAY=previous. A mount, a gateway and a program with the library of each
version write and read each other's files at every step.
"""
import os
import subprocess
import sys

import cluster
import nfs_wire3
from cluster import BUILD, CLAUDEFS, CLAUDEFSD, NEW, OLD, ROOT, check, complaint, run, version, wait_for
from nfs_lab import Lab, contents, put_file, same

EX_TEMPFAIL, EX_CONFIG = 75, 78
LIBRARY = """
import sys, claudefs
fs = claudefs.connect(sys.argv[1])
for line in sys.stdin:
    with fs.open("/data/" + line.strip(), "ab") as file:
        file.write(b"+")
    print(flush=True)
"""


def expect(demo, level, stage, nodes):
    seen = demo.upgrade_status()
    same((seen["level"], seen["upgrade"], [node["level"] for node in seen["nodes"]]), (level, stage, nodes), "status")


def start(demo, node, level):
    with version(level):
        demo.start(node)
    same(demo.upgrade_status()["nodes"][node - 1]["level"], level, "the level of a server that has just started")
    demo.wait_ok(60)


class Clients:
    def __init__(self, lab, mounts):
        self.mounts, self.count, self.gateways, self.libraries = mounts, 0, [], []
        env = {"PYTHONPATH": ROOT + "/python", "LD_LIBRARY_PATH": BUILD + "/src/lib"}
        for level in (OLD, NEW):
            with version(level):
                client = lab.gateway(level).v3()
                self.gateways.append((client, client.mount("/data")))
                self.libraries.append(subprocess.Popen(
                    [sys.executable, "-B", "-c", LIBRARY, lab.demo.status()["nodes"][0]["addr"]],
                    env={**os.environ, **env}, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))

    def work(self):
        """One more file goes through the hands of all."""
        name, data = f"file{self.count}", os.urandom(20000)
        put_file(f"{self.mounts[self.count % 2]}/data/{name}", data, 0o666)
        for library in self.libraries:
            print(name, file=library.stdin, flush=True)
            check(library.stdout.readline(), "the program with the library has ended")
            data += b"+"
        for client, top in self.gateways:
            nfs_wire3.expect(client.write(client.find(top, name), len(data), b"nfs"))
            data += b"nfs"
        for mount in self.mounts:
            seen = contents(f"{mount}/data/{name}")
            check(seen == data, f"{name} in {mount} has {len(seen)} bytes, and ends with {seen[-12:]}")
        self.count += 1


def refused(disk, event):
    """The old server ends, and says what to do."""
    with version(OLD):
        done = subprocess.run([CLAUDEFSD, "--disk", disk], capture_output=True, text=True, timeout=60, check=False)
    lines = [line for line in done.stderr.splitlines() if f" {event} " in line]
    check(done.returncode == EX_CONFIG and lines and "install the version that the other servers run" in lines[0],
          f"exit code {done.returncode}:\n{done.stderr[-2000:]}")


def not_finalized(demo, names):
    done = subprocess.run([CLAUDEFS, "upgrade", "finalize", "--dir", demo.dir], capture_output=True, text=True, check=False)
    check(done.returncode == EX_TEMPFAIL and f"new version: {names}\n" in done.stderr, f"finalize: {done.stderr}")
    return done.stderr


def without_majority(demo):
    """The map cannot mark the dead as down. A finalize must not wait in a log until they are back."""
    for node in (2, 3):
        demo.stop(node, "KILL")
    not_finalized(demo, "node2, node3")
    check("no map leader" in demo.claudefs("upgrade", "status"), "status does not say that it cannot know")
    same(demo.upgrade_status()["upgrade"], "unknown", "what a script learns")
    check("an earlier finalize" in not_finalized(demo, "node2, node3"), "finalize does not warn of an earlier one")
    demo.start(2)
    start(demo, 3, NEW)


def upgrade(demo, clients):
    def change(node, level, signal):
        demo.stop(node, signal)
        start(demo, node, level)
        clients.work()

    expect(demo, OLD, "none", [OLD] * 3)
    same(run(CLAUDEFS, "--version").split(), ["claudefs", demo.upgrade_status()["nodes"][0]["version"]], "the version")
    check("nothing to finalize" in demo.claudefs("upgrade", "finalize"), "finalize without an upgrade")
    clients.work()
    change(1, NEW, "TERM")
    change(2, NEW, "KILL")
    expect(demo, OLD, "mixed", [NEW, NEW, OLD])
    not_finalized(demo, "node3")
    change(3, NEW, "TERM")
    change(1, OLD, "KILL")  # it replays the new version's journal
    expect(demo, OLD, "mixed", [OLD, NEW, NEW])
    change(2, OLD, "TERM")
    change(3, OLD, "TERM")
    expect(demo, OLD, "none", [OLD] * 3)
    change(2, NEW, "TERM")
    change(3, NEW, "TERM")
    demo.stop(1, "TERM")
    before = os.path.join(demo.scratch, "before")
    run("cp", "--sparse=always", demo.disk(1), before)
    start(demo, 1, NEW)
    without_majority(demo)
    expect(demo, OLD, "ready", [NEW] * 3)
    check("Next: claudefs upgrade finalize" in demo.claudefs("upgrade", "status"), "status names the next step")
    text = demo.claudefs("upgrade", "finalize")
    check(f"level {NEW} now" in text and demo.mnt in text, f"finalize names the old mount: {text}")
    expect(demo, NEW, "none", [NEW] * 3)
    clients.work()
    demo.stop(1, "TERM")
    refused(demo.disk(1), "server-version")
    demo.wait_status(lambda status: status["leader"] not in (None, "", "node1"), 20, "a leader")
    text = demo.claudefs("upgrade", "status")
    check(f"node1 does not answer. It needs a version that knows level {NEW}." in text, f"status gives no hint: {text}")
    demo.stop(2, "KILL")
    wait_for(lambda: demo.upgrade_status()["upgrade"] == "unknown", 20, "one server of three not to know")
    check("no leader" in complaint(EX_TEMPFAIL, CLAUDEFS, "upgrade", "finalize", "--dir", demo.dir), "nor does finalize")
    demo.start(2)
    with version(OLD):
        check("another version of ClaudeFS" in run(CLAUDEFS, "device", "info", demo.disk(1)), "the old version misjudges the disk")
        said = complaint(os.EX_CONFIG, CLAUDEFS, "uninstall", "--dir", os.path.dirname(demo.disk(1)), "--yes", "--force")
        check("another version" in said, f"the old version takes the disk for a foreign one: {said}")
    refused(before, "node-outdated")  # as one whose disk has missed the finalize
    os.unlink(before)
    start(demo, 1, NEW)
    clients.work()
    with version(OLD):
        said = complaint(os.EX_CONFIG, CLAUDEFS, "demo", "add", "--dir", demo.dir)
    check(not os.path.exists(os.path.dirname(demo.disk(demo.count + 1))), f"a refused server has left its directory: {said}")


def test():
    with version(OLD):
        lab = Lab()
    lab.export("data")
    with lab.demo.second_mount() as other:
        clients = Clients(lab, [lab.demo.mnt, other])
        try:
            upgrade(lab.demo, clients)
        finally:
            for library in clients.libraries:
                library.kill()


cluster.main(test)
