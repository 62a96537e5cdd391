# SPDX-License-Identifier: MIT
"""claudefs device: format refuses what holds something, check finds damage and changes nothing, dump
shows what is there."""
import json
import os
import shutil
import subprocess

import cluster
from cluster import CLAUDEFS, CLAUDEFSD, Cluster, check, note, run, wait_for
from disks import BLOCK, digest, find_all, flip

MARK = b"<MARKED %06d>"


def test_format(folder):
    disk = os.path.join(folder, "disk")
    authority = os.path.join(folder, "authority")
    new_cluster = run(CLAUDEFS, "key", "authority", authority).split("cluster ")[1].split(".")[0]
    run(CLAUDEFS, "key", "authority", authority, ok=(73,))  # it is there: not overwritten
    check(os.stat(authority).st_mode & 0o777 == 0o600, "others cannot read the authority")
    plan = ["--authority", authority, "--node", "1", "--nodes", "127.0.0.1:7000"]
    run(CLAUDEFS, "device", "format", disk, *plan, ok=(65,))  # no file, and no size to make one
    run(CLAUDEFS, "device", "format", disk, "--size", "1G", "--reactors", "2", *plan, ok=(73,))
    check(not os.path.exists(disk), "a refused format leaves no file behind")
    run(CLAUDEFS, "device", "format", disk, "--size", "1G", *plan)
    info = run(CLAUDEFS, "device", "info", disk)
    check("store of node 1" in info and new_cluster in info, f"info: {info}")
    before = digest(disk)
    run(CLAUDEFS, "device", "format", disk, *plan, ok=(65,))
    check(digest(disk) == before, "a refused format changes nothing")
    run(CLAUDEFS, "device", "format", disk, "--force", *plan)
    check(digest(disk) != before, "a forced format makes a new store")

    junk = os.path.join(folder, "junk")
    with open(junk, "wb") as file:
        file.truncate(1 << 30)
        file.seek(100 << 20)  # between the samples that are taken of a device
        file.write(b"somebody's")
    os.chmod(junk, 0o600)
    check("not all zeroes" in cluster.complaint(65, CLAUDEFS, "device", "format", junk, *plan), "data is found")
    if shutil.which("mkfs.ext4"):
        os.truncate(junk, 0)
        os.truncate(junk, 1 << 30)
        run("mkfs.ext4", "-q", "-F", junk)
        check("ext4" in run(CLAUDEFS, "device", "info", junk), "info names the file system")
        run(CLAUDEFS, "device", "format", junk, *plan, ok=(65,))
    run(CLAUDEFS, "device", "check", junk, ok=(2,))
    os.unlink(junk)
    os.unlink(disk)


def test_private(folder):
    """A store has all files and the authority. It is not made where another user can get at it."""
    def refused(code, says, *argv):
        done = subprocess.run([CLAUDEFS, *argv], capture_output=True, text=True, timeout=60, check=False)
        if done.returncode == 0:
            cluster.kill_servers([place])
            run(CLAUDEFS, "demo", "down", "--dir", place, ok=None)
        check(done.returncode == code and says in done.stderr, f"{argv}: {done.returncode}, {done.stderr}")

    place, disk = os.path.join(folder, "place"), os.path.join(folder, "place", "node1", "disk")
    plan = ["--authority", os.path.join(folder, "authority"), "--node", "1", "--nodes", "127.0.0.1:7000"]
    demo_up = ["demo", "up", "--nodes", "1", "--copies", "1", "--size", "1G", "--no-mount", "--dir", place]
    me, others = os.geteuid(), [65534] if os.geteuid() == 0 else []
    os.makedirs(os.path.dirname(disk))
    os.chmod(place, 0o755)
    for size in (0, 1 << 30):
        for owner, mode in [(me, 0o644), (me, 0o620)] + [(other, 0o600) for other in others]:
            run("truncate", "-s", size, disk)
            os.chown(disk, owner, -1)
            os.chmod(disk, mode)
            refused(65, "chmod 600", "device", "format", disk, "--size", "1G", "--force", *plan)
            refused(77, "cannot make", *demo_up)  # only the open file is looked at here
            check(os.stat(disk).st_blocks == 0, "nothing was written")
    os.chown(disk, me, -1)
    os.chmod(disk, 0o600)
    run(CLAUDEFS, "device", "format", disk, *plan)
    os.unlink(disk)
    for owner, mode in [(me, 0o1777), (me, 0o775)] + [(other, 0o755) for other in others]:
        os.chown(place, owner, -1)
        os.chmod(place, mode)
        refused(77, "chmod go-w", "init", "--size", "1G", "--dir", place)
        refused(77, "chmod go-w", *demo_up)
    shutil.copy(os.path.join(folder, "cluster.json"), place)
    refused(77, "chmod go-w", "demo", "kill", "1", "--dir", place)
    shutil.rmtree(place)


def test_check(demo):
    with open(os.path.join(demo.dir, "source"), "wb") as file:
        file.write(b"".join((MARK % i).ljust(BLOCK, b".") for i in range(600)))
    demo.claudefs("cp", os.path.join(demo.dir, "source"), "cfs:/copy")
    run(CLAUDEFS, "device", "check", demo.disk(1), ok=(2,))  # a node runs on it
    demo.down()
    before = [digest(demo.disk(node)) for node in demo.nodes()]
    compared = {}
    for node in demo.nodes():
        said = run(CLAUDEFS, "device", "check", demo.disk(node))
        check(": 0 problems;" in said, said)
        compared[demo.disk(node)] = int(said.split("problems; ")[1].split()[0])
        shown = run(CLAUDEFS, "device", "dump", "--rows", demo.disk(node))
        check("superblock slot=" in shown and "\nsegment " in shown and "\nrow group=" in shown,
              f"dump: {shown[:500]}")
    extents = sum(compared.values())
    check(extents >= 4, f"{extents} extents of 600 blocks in two copies")
    check(before == [digest(demo.disk(node)) for node in demo.nodes()], "a disk was changed")

    disk = max(compared, key=compared.get)  # the other copy may not know yet that all is committed
    offset = next(iter(find_all(disk, MARK % 99)))
    flip(disk, offset)
    said = run(CLAUDEFS, "device", "check", disk, ok=(1,))
    check("data do not have their checksums" in said and ": 1 problems;" in said, said)
    run(CLAUDEFS, "device", "check", "--no-data", disk)
    flip(disk, offset)
    run(CLAUDEFS, "device", "check", disk)
    note(f"{extents} extents compared")


def test_grow_to(folder, address):
    """A server that is formatted for a larger cluster starts with more groups."""
    disk = os.path.join(folder, "first")
    command = [CLAUDEFS, "device", "format", disk, "--size", "1G", "--force", "--reactors", "1", "--copies", "1",
               "--authority", os.path.join(folder, "authority"), "--node", "1", "--nodes", address]

    def groups():
        said = run(CLAUDEFS, "status", "--json", "--cluster", address, ok=None)
        return sum(target["groups"] for node in json.loads(said or "{}").get("nodes", []) for target in node["targets"])

    def groups_with(*options):
        run(*command, *options)
        with subprocess.Popen([CLAUDEFSD, "--disk", disk], stderr=subprocess.DEVNULL) as server:
            try:
                wait_for(groups, 30, "the first map", 0.1)
                return groups()
            finally:
                server.kill()

    check("more than 64 times" in cluster.complaint(64, *command, "--grow-to", "65"), "the limit is named")
    usual, more = groups_with(), groups_with("--grow-to", "32")
    check(more == 2 * usual, f"{more} groups for 32 servers, and {usual} for 16")


def test():
    run(CLAUDEFS, "device", "list")
    demo = Cluster(size="1G", mount=False)
    test_format(demo.dir)
    test_private(demo.dir)
    address = demo.status()["nodes"][0]["addr"]
    test_check(demo)
    test_grow_to(demo.dir, address)  # the demo is down


cluster.main(test)
