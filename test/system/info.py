# SPDX-License-Identifier: MIT
"""`claudefs info` says where a file's bytes really are: its word is compared with the disks and the bucket.
It names who holds the file, and tells nothing to whoever may not read it."""
import json
import mmap
import os
import random
import subprocess

import cluster
from cluster import CLAUDEFS, Cluster, check, note, run, wait_for
from s3_server import Store

MIB = 1 << 20


def info(path, *words):
    told = json.loads(run(CLAUDEFS, "info", "--json", path, *words))
    runs = told["runs"]
    check(all(a["offset"] + a["bytes"] == b["offset"] for a, b in zip(runs, runs[1:])), f"runs have no gap: {runs}")
    return told


def shape(path, *words):
    return [(one["kind"], one["offset"], one["bytes"]) for one in info(path, *words)["runs"]]


def kinds(path):
    return {kind for kind, _, _ in shape(path)}


def write(path, pieces):
    """pieces: offset -> bytes"""
    with open(path, "wb") as file:
        for offset, data in pieces.items():
            file.seek(offset)
            file.write(data)
        file.flush()
        os.fsync(file.fileno())


def nodes_that_have(demo, data):
    found = set()
    for node in demo.nodes():
        with open(demo.disk(node), "rb") as disk, mmap.mmap(disk.fileno(), 0, prot=mmap.PROT_READ) as all_of_it:
            at = 0
            while True:  # the disk is sparse
                try:
                    begin = os.lseek(disk.fileno(), at, os.SEEK_DATA)
                except OSError:
                    break
                at = os.lseek(disk.fileno(), begin, os.SEEK_HOLE)
                if all_of_it.find(data, begin, at) >= 0:
                    found.add(f"node{node}")
    return found


def copies(demo):
    small, large, comb = (f"{demo.mnt}/{name}" for name in ("small", "large", "comb"))
    write(small, {0: b"few bytes"})
    check(shape(small) == [("inline", 0, 9)], f"a small file is inline: {shape(small)}")
    check(shape(demo.mnt) == [] and len(info(demo.mnt)["metadata"]["copies"]) == 2, "a directory has only metadata")

    data = random.randbytes(5 * MIB)
    write(large, {0: data, 13 * MIB: b"the end"})
    check(shape(large) == [("copies", 0, 4 * MIB), ("copies", 4 * MIB, MIB), ("hole", 5 * MIB, 8 * MIB),
                           ("copies", 13 * MIB, 7)], f"objects and holes: {shape(large)}")
    for one in info(large)["runs"][:2]:
        named = {copy["node"] for copy in one["copies"]}
        check(len(named) == 2 and named <= nodes_that_have(demo, data[one["offset"]:][:64]), f"they have it: {one}")
    check(shape(large, "--offset", 100, "--bytes", 50) == [("copies", 100, 50)], "a part of it")
    check(shape(large, "--offset", "1T") == [], "nothing is behind its end")
    check("and 12.0 MiB more: --offset 1048576" in run(CLAUDEFS, "info", large, "--bytes", "1M"), "how to go on")
    write(comb, {8192 * tooth: b"x" * 4096 for tooth in range(100)})
    check([kind for kind, _, _ in shape(comb)] == (["copies", "hole"] * 100)[:-1], "more runs than one answer has")

    demo.claudefs("snapshot", "create", "/", "before")
    before = shape(large)
    os.truncate(large, MIB)
    check(shape(f"{demo.mnt}/.snapshots/before/large") == before, "a snapshot has its own bytes")
    note(run(CLAUDEFS, "info", large).splitlines()[-1])


def holders(demo):
    os.mkdir(f"{demo.mnt}/dir")
    path, link = f"{demo.mnt}/held", f"{demo.mnt}/dir/link"
    write(path, {0: bytes(MIB)})
    os.link(path, link)
    with demo.second_mount() as other:
        session = run(CLAUDEFS, "mount", "--show", other).split("\nsession")[1].split()[0]

        def has(what, name=path):
            return any(one["session"] == session and what in one["has"] and one["client"]
                       for one in info(name)["holders"])

        with open(f"{other}/held", "r+b", buffering=0) as file:
            for name in (path, link):
                wait_for(lambda name=name: file.write(b"new") and has("write lease", name), 60, "the writer to show")
            wait_for(lambda: has("open for writing") and "open for writing" in run(CLAUDEFS, "info", path), 60,
                     "the open file to show")
        wait_for(lambda: not has("open for writing"), 60, "the close to show")
        wait_for(lambda: os.stat(f"{other}/held") and has("read lease"), 60, "a reader's lease to show")


def rights(demo):
    key = os.path.join(demo.scratch, "anna.key")
    demo.claudefs("key", "add", "anna", key, "--squash", "all:1000:1000")

    def as_anna(name):
        return subprocess.run([CLAUDEFS, "info", "--dir", demo.dir, f"cfs:/{name}"], capture_output=True, text=True,
                              env={**os.environ, "CLAUDEFS_KEY": key}, check=False)

    for name in ("small", "large"):
        check(as_anna(name).returncode == 0, "anna may read it")
        os.chmod(f"{demo.mnt}/{name}", 0o600)
        refused = as_anna(name)
        check(refused.returncode == 77 and not refused.stdout, f"and now she may not: {refused}")
    os.chmod(f"{demo.mnt}/dir", 0o700)
    check(as_anna("dir/link").returncode == 77 and as_anna("nothing").returncode == 66, "paths are checked")


def packs(demo):
    store = Store(demo.base)
    demo.claudefs("bucket", "add", "cold", *store.options(), "--bucket", store.bucket)
    data = random.randbytes(MIB)
    for volume, policy in (("packed", ["dedup=on"]), ("cold", ["tier=cold", "upload=after:1s", "evict=after:1s"])):
        demo.claudefs("volume", "create", f"/{volume}")
        demo.claudefs("volume", "set", f"/{volume}", "redundancy=2+1", "pack_after=1s", *policy)
    packed, cold = f"{demo.mnt}/packed/file", f"{demo.mnt}/cold/file"
    write(packed, {0: data})
    write(cold, {0: random.randbytes(MIB)})
    wait_for(lambda: kinds(packed) == {"pack"}, 120, "the file to be packed", 0.3)
    first = info(packed)["runs"][0]
    cells = [cell["node"] for cell in first["data_cells"] + first["parity_cells"]]
    check(len(first["parity_cells"]) == 1 and len(set(cells)) == 3, f"2+1 on three nodes: {first}")
    last = data[:first["bytes"]][-64:]
    check(cells[0] in nodes_that_have(demo, data[:64]) and set(cells[:2]) & nodes_that_have(demo, last),
          f"the cells are there: {first}")
    note(run(CLAUDEFS, "info", packed).splitlines()[-1])

    twins = [f"{packed}{number}" for number in range(4)]  # one in the same group would share without a far pack
    for twin in twins:
        write(twin, {0: data})
    wait_for(lambda: any(one["kind"] == "equal" and one["held_by_group"] == first["group"]
                         for twin in twins for one in info(twin)["runs"]), 120, "equal bytes to be kept once", 0.3)

    wait_for(lambda: kinds(cold) == {"blob"}, 120, "the file to leave flash", 0.3)
    blob = info(cold)["runs"][0]
    check(blob["bucket"] == "cold" and blob["blob"].encode() in [head[0] for head in store.list()], f"it is there: {blob}")
    note(run(CLAUDEFS, "info", cold).splitlines()[-1])

    demo.kill(int(cells[2].removeprefix("node")))
    wait_for(lambda: f"parity on {cells[2]} (down)" in run(CLAUDEFS, "info", packed), 60, "the dead node to show", 0.3)


def test():
    demo = Cluster(size="1G")
    demo.wait_ok(60)
    copies(demo)
    holders(demo)
    rights(demo)
    packs(demo)


cluster.main(test)
