# SPDX-License-Identifier: MIT
"""Programs that people use: tar, cp, rsync, git, sqlite3."""
import os

import cluster
import trees
from cluster import ROOT, Cluster, check, run


def try_tar(demo):
    archive = os.path.join(demo.scratch, "tree.tar")
    source = "/usr/include/linux"
    run("tar", "-C", "/usr/include", "--format=pax", "-cf", archive, "linux")
    run("tar", "-C", demo.mnt, "-xpf", archive)
    trees.compare(source, os.path.join(demo.mnt, "linux"))
    inside = os.path.join(demo.mnt, "again.tar")
    run("tar", "-C", demo.mnt, "-cf", inside, "linux")
    run("tar", "-C", demo.mnt, "-df", inside)  # compares what it archived with what is there


def try_copies(demo):
    """A tree that has everything in it, through the mount and back, by three programs."""
    there = os.path.join(demo.scratch, "everything")
    trees.make_everything(there)
    copies = [os.path.join(demo.mnt, name) for name in ("cp", "rsync", "tar")]
    copies.append(os.path.join(demo.scratch, "back"))
    for copy in copies[1:]:
        os.mkdir(copy)
    run("cp", "-a", there, copies[0])
    run("rsync", "-aHAXS", copies[0] + "/", copies[1])
    archive = os.path.join(demo.scratch, "everything.tar")
    options = ["--acls", "--xattrs", "--xattrs-include=*", "-S"]
    run("tar", "-C", copies[1], *options, "--format=pax", "-cf", archive, ".")
    run("tar", "-C", copies[2], *options, "-xpf", archive)
    run("rsync", "-aHAXS", copies[2] + "/", copies[3])
    for copy in copies[:2]:
        trees.compare(there, copy, attributes=True)
    for copy in copies[2:]:
        trees.compare(there, copy, attributes=True, but=["socket"])  # tar leaves it out


def try_git(demo):
    clone = os.path.join(demo.mnt, "clone")
    # The history grows, and git would spend the test's time on its deltas.
    run("git", "clone", "-q", "--depth", "20", f"file://{ROOT}", clone)
    run("git", "-C", clone, "fsck", "--strict", "--no-progress")
    check(run("git", "-C", clone, "status", "--porcelain") == "", "the clone is clean")
    with open(os.path.join(clone, "new-file"), "w") as file:
        file.write("new\n")
    identity = ["-c", "user.name=Test", "-c", "user.email=test@example.org"]
    run("git", "-C", clone, "add", "new-file")
    run("git", "-C", clone, *identity, "commit", "-q", "-m", "test")
    run("git", "-C", clone, "-c", "gc.aggressiveWindow=4", "gc", "-q", "--aggressive", "--prune=now")
    run("git", "-C", clone, "fsck", "--no-progress")


def try_sqlite(demo):
    for journal in ("delete", "persist"):
        path = os.path.join(demo.mnt, f"{journal}.db")
        script = f"pragma journal_mode={journal}; create table t(k integer primary key, v text);"
        for begin in range(0, 2000, 100):
            script += "begin;"
            for key in range(begin, begin + 100):
                script += f"insert into t values({key}, 'value {key * 7919}');"
            script += "commit;"
        script += "begin; delete from t; rollback; delete from t where k % 3 = 0; vacuum;"
        run("sqlite3", path, script)
        check(run("sqlite3", path, "pragma integrity_check;").strip() == "ok", "integrity_check")
        count = run("sqlite3", path, "select count(*), sum(length(v)) from t;").strip()
        expected = [len(f"value {key * 7919}") for key in range(2000) if key % 3]
        check(count == f"{len(expected)}|{sum(expected)}", f"sqlite3 counts {count}")


def test():
    demo = Cluster()
    try_tar(demo)
    try_copies(demo)
    try_git(demo)
    try_sqlite(demo)
    demo.wait_ok(10)


cluster.main(test)
