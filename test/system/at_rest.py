# SPDX-License-Identifier: MIT
"""Encrypted disks: nothing that was written is found on them, and without the key's file nobody reads
them. With it, all is there again. The same search finds everything on plain disks."""
import os

from cluster import CLAUDEFS, Cluster, check, main, note, run
from disks import digest, find_all, flip

MARKS = {what: f"<{what} that nobody may read>".encode() for what in ("data", "small", "name", "value")}
MARKS["key"] = b"BEGIN PRIVATE KEY"  # the node's own, and the cluster's authority
LARGE = MARKS["data"] * 100000


def fill(mnt):
    with open(os.path.join(mnt, "large"), "wb") as file:
        file.write(LARGE)
    with open(os.path.join(mnt.encode(), MARKS["name"]), "wb") as file:
        file.write(MARKS["small"])
    os.setxattr(os.path.join(mnt, "large"), "user.mark", MARKS["value"])
    os.sync()


def look(mnt):
    with open(os.path.join(mnt, "large"), "rb") as file:
        check(file.read() == LARGE, "the large file")
    with open(os.path.join(mnt.encode(), MARKS["name"]), "rb") as file:
        check(file.read() == MARKS["small"], "the small file")
    check(os.getxattr(os.path.join(mnt, "large"), "user.mark") == MARKS["value"], "the attribute")


def found(demo):
    """{what: how often it lies readable on the disks}"""
    return {what: sum(len(find_all(demo.disk(node), mark)) for node in demo.nodes())
            for what, mark in MARKS.items()}


def without_key(demo, key):
    """The disks, and the machine's system disk is another one."""
    disk, away = demo.disk(1), key + ".away"
    os.rename(key, away)
    before = digest(disk)
    said = run(CLAUDEFS, "device", "info", disk)
    check("key is not here" in said and os.path.basename(key).split(".")[0] in said, said)
    run(CLAUDEFS, "device", "check", disk, ok=(2,))
    demo.claudefs("fsck", ok=(2,))
    demo.claudefs("demo", "up", ok=(69,))
    check("ERR_NO_DISK_KEY" in demo.log(1) and key in demo.log(1), "the log says what is missing")
    authority = os.path.join(demo.scratch, "authority")
    run(CLAUDEFS, "key", "authority", authority)
    run(CLAUDEFS, "device", "format", disk, "--authority", authority, "--node", 1, "--nodes",
        "127.0.0.1:7000", ok=(65,))
    check(digest(disk) == before, "a disk was changed")
    os.rename(away, key)


def encrypted():
    demo = Cluster(nodes=2, size="2G", reactors=2, encrypt=True)
    fill(demo.mnt)
    key = demo.key().removesuffix(".key") + ".disks"
    check(os.stat(key).st_mode & 0o777 == 0o600, "others can read the key")
    demo.down()
    seen = found(demo)
    check(not any(seen.values()), f"readable on the disks: {seen}")
    for node in demo.nodes():
        run(CLAUDEFS, "device", "check", demo.disk(node))
    demo.claudefs("fsck", "--data")

    without_key(demo, key)
    for offset in (100, (512 << 10) + 100):  # each copy of the header
        flip(demo.disk(1), offset)
        demo.up()
        look(demo.mnt)
        demo.down()
    demo.up()
    demo.claudefs("demo", "add")
    demo.count += 1
    demo.wait_ok(60)
    check(all(node["encrypted"] for node in demo.status()["nodes"]), "who joins encrypts, too")
    look(demo.mnt)
    demo.down("--wipe")
    check(not os.path.exists(key), "the key of disks that are gone")


def test():
    demo = Cluster(nodes=2, size="2G", reactors=2)
    fill(demo.mnt)
    check(not any(node["encrypted"] for node in demo.status()["nodes"]), "plain disks")
    demo.down()
    seen = found(demo)
    check(all(seen.values()), f"the search does not find: {seen}")
    demo.down("--wipe")
    note(f"readable on plain disks: {seen}")
    encrypted()


main(test)
