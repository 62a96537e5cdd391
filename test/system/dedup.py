# SPDX-License-Identifier: MIT
"""Dedup: a tree and its copy take the room of one, and each is whole without the other.

With another tree, to see what it takes:  CLAUDEFS_DEDUP_TREE=/usr test/system/dedup.py
"""
import os
import shutil
import time

import trees
from cluster import Cluster, check, main, note, run, shows_no_packs

MIB = 1 << 20
TREE = os.environ.get("CLAUDEFS_DEDUP_TREE", "/usr/share/perl")
INLINE = 4096  # files up to that size are with the metadata


def packed(demo):
    return demo.status()["packed"]


def pack(demo, names, least, seconds):
    """Copy the tree byte by byte to each name, and wait until nearly all of it is packed."""
    begin = time.monotonic()
    for name in names:
        run("cp", "-a", TREE, f"{demo.mnt}/rest/{name}", timeout=seconds)
    demo.wait_status(lambda status: status["packed"]["packed_bytes"] >= least, seconds, "the files to be packed")
    found = packed(demo)
    note(f"{found['packed_bytes'] / MIB:.1f} MiB of files take {found['disk_bytes'] / MIB:.1f} MiB, "
         f"{found['equal_bytes'] / MIB:.1f} MiB are equal to others, after {time.monotonic() - begin:.0f} s")
    return found


def compare(demo, name):
    """By a new mount, which has nothing in its caches."""
    with demo.second_mount("ro") as fresh:
        trees.compare(TREE, os.path.join(fresh, "rest", name), link_times=False)


def files_of(top):
    paths = [os.path.join(folder, name) for folder, _, names in os.walk(top) for name in names]
    return [path for path in paths if not os.path.islink(path)]


def written(demo):
    return sum(target["device"]["written_data_bytes"] for node in demo.status()["nodes"] for target in node["targets"])


def streams(demo, mib=48):
    """A large file reaches the devices once, as cells, also after fallocate. Its copy does not reach them at all."""
    data, first = os.urandom(mib * MIB), 4 * MIB  # the first object gets copies
    demo.claudefs("volume", "create", "/streams")
    demo.claudefs("volume", "set", "/streams", "redundancy=2+1", "dedup=on")
    for name, most in (("one", 1.75), ("two", 1.0)):  # copies take 2
        before = written(demo)
        with open(f"{demo.mnt}/streams/{name}", "wb", buffering=0) as file:
            os.posix_fallocate(file.fileno(), 0, len(data))
            file.write(data)
            os.fsync(file.fileno())
        each = (written(demo) - before - 2 * first) / (len(data) - first)
        note(f"stream {name}: {each:.2f} bytes were written to devices for each byte")
        stalled = any(" data-stream " in demo.log(node) for node in demo.nodes())  # then writes get copies
        check(each < most or stalled, f"stream {name} is packed at once: {each}")
    os.unlink(f"{demo.mnt}/streams/one")
    with demo.second_mount("ro") as fresh, open(f"{fresh}/streams/two", "rb") as file:
        check(file.read() == data, "the second stream is whole without the first")
    os.unlink(f"{demo.mnt}/streams/two")


def test():
    sizes = [os.stat(path).st_size for path in files_of(TREE)]
    large = sum(size for size in sizes if size > INLINE)
    seconds = 120 + large // MIB
    demo = Cluster(nodes=3, copies=2, size="1G" if large < 200 * MIB else "32G")
    demo.claudefs("volume", "create", "/rest")
    demo.claudefs("volume", "set", "/rest", "redundancy=2+1", "pack_after=1s", "compress=zstd", "dedup=on")
    found = pack(demo, ["one", "two"], 1.95 * large, seconds)  # they rest, and are packed, at the same time
    small = 2 * (sum(sizes) - large)  # they lie in the metadata as they are, for each copy of the tree
    share = (found["disk_bytes"] * 2 / 3 + small) / sum(sizes)
    note(f"before redundancy, both copies take {share:.2f} of the size of one")
    check(found["equal_bytes"] > 0.8 * large, f"nearly all of the copy is found: {found}")
    check(share < 0.6, f"two copies take under 0.6 of one: {share}")
    demo.kill(2)
    compare(demo, "two")
    demo.start(2)
    demo.wait_status(lambda status: status["health"] == "ok", seconds, "health to be ok")
    shutil.rmtree(f"{demo.mnt}/rest/one")  # groups go on holding what the second one needs
    nodes = [node["id"] for node in demo.status()["nodes"]]
    demo.kill_all(nodes)
    for node in nodes:
        demo.start(node)
    demo.wait_status(lambda status: status["health"] == "ok", seconds, "health to be ok")
    compare(demo, "two")
    shutil.rmtree(f"{demo.mnt}/rest/two")
    streams(demo)
    demo.wait_status(shows_no_packs, seconds, "all packs to go")
    demo.down()
    report = demo.claudefs("fsck").strip()
    note(report.split("\n")[-1])
    # Notes may stay: the servers were stopped while they still deleted the inodes of small files.
    check(report.split("\n")[-1].startswith("0 problems,"), report[-2000:])
    check(" 0 B packed" in report, report[-2000:])


main(test)
