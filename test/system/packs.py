# SPDX-License-Identifier: MIT
"""Packs: files that rest take less room, and survive the loss of any two nodes.

With a real tree of some gigabytes, to see what it takes:  CLAUDEFS_PACKS_TREE=/usr test/system/packs.py
"""
import errno
import os
import shutil
import time

from cluster import Cluster, check, main, note, put, shows_no_packs, used_in, wait_for

MIB = 1 << 20


def make_tree(top):
    """Some files can be compressed, some cannot, and some are small."""
    os.makedirs(f"{top}/below")
    for number in range(16):
        with open(f"{top}/text{number}", "w") as file:
            file.write(os.urandom(MIB // 4).hex())
        with open(f"{top}/below/small{number}", "wb") as file:
            file.write(os.urandom(number * 3000))
    with open(f"{top}/large", "wb") as file:
        file.write(os.urandom(9 * MIB + 12345))


def names_of(top):
    """Of all that is no directory; a link may lead to one, or to nothing in a copy."""
    paths = [os.path.join(folder, name) for folder, below, names in os.walk(top) for name in below + names]
    return sorted(os.path.relpath(path, top) for path in paths if os.path.islink(path) or not os.path.isdir(path))


def is_same(path, other):
    with open(path, "rb") as one, open(other, "rb") as two:
        while True:
            data = one.read(MIB)
            if data != two.read(MIB):
                return False
            if not data:
                return True


def compare(demo, ours, what):
    """By a new mount, which has nothing in its caches."""
    begin = time.monotonic()
    with demo.second_mount("ro") as fresh:
        top = os.path.join(fresh, "rest", "tree")
        names = names_of(ours)
        check(names == names_of(top), f"{what}: not the same names")
        for name in names:
            path = os.path.join(ours, name)
            if os.path.isfile(path) and not os.path.islink(path):
                check(is_same(path, os.path.join(top, name)), f"{what}: {name} is another")
    note(f"{what}: all is the same, read in {time.monotonic() - begin:.1f} s")


def packed(demo):
    return demo.status()["packed"]


def wait_packed(demo, condition, seconds, what):
    demo.wait_status(lambda status: condition(status["packed"]), seconds, what)


def overhead(demo, seconds):
    """4+2 takes at most 1.6 times the data: by the room that the disks lose, and with data that cannot be compressed."""
    size, before = 24 * MIB + 12345, used_in(demo.status())
    put(f"{demo.mnt}/rest/noise", os.urandom(size))
    wait_packed(demo, lambda found: found["packed_bytes"] >= 24 * MIB, seconds, "the noise to be packed")
    demo.wait_status(lambda status: 1.5 * size <= used_in(status) - before <= 1.6 * size, seconds,
                     "it to take 1.5 to 1.6 times its size")
    note(f"4+2 takes {(used_in(demo.status()) - before) / size:.3f} times the data")
    os.unlink(f"{demo.mnt}/rest/noise")
    demo.wait_status(shows_no_packs, seconds, "its packs to go")


def pack(demo, ours, seconds):
    """Copy the tree, and wait until nearly all of it is packed."""
    shutil.copytree(ours, f"{demo.mnt}/rest/tree", symlinks=True)
    sizes = [os.lstat(os.path.join(ours, name)).st_size for name in names_of(ours)]
    least = 0.95 * sum(size for size in sizes if size > 4096)  # smaller ones are with the metadata
    wait_packed(demo, lambda found: found["packed_bytes"] >= least, seconds, "the files to be packed")
    reduced = packed(demo)["disk_bytes"] * 4 / 6
    demo.wait_status(lambda status: status["protect"]["full_bytes"] < 0.1 * sum(sizes), seconds, "the copies to go")
    note(f"{sum(sizes) / MIB:.0f} MiB in {len(sizes)} files, {reduced / MIB:.0f} MiB compressed: "
         f"{used_in(demo.status()) / MIB:.0f} MiB on disks")
    return reduced


def change(top):
    """The same is done to both trees."""
    with open(f"{top}/large", "r+b") as file:
        for at in (0, 5 * MIB - 100, 9 * MIB):
            file.seek(at)
            file.write(b"written" * 1000)
    with open(f"{top}/text1", "a") as file:
        file.write("appended" * 10000)
    os.truncate(f"{top}/text2", 100001)
    os.truncate(f"{top}/text2", 200000)
    os.rename(f"{top}/text3", f"{top}/below/text3")
    os.unlink(f"{top}/text4")


def first_error(top, names):
    """(errno, seconds) of the first file that cannot be read"""
    for name in names:
        begin = time.monotonic()
        try:
            with open(os.path.join(top, name), "rb") as file:
                while file.read(MIB):
                    pass
        except OSError as error:
            return error.errno, time.monotonic() - begin
    return 0, 0


def too_many(demo, ours, node):
    """One more than the packs have parity: files cannot be read, and that is told, but nothing is lost."""
    key = os.path.join(demo.scratch, "tenant.key")
    demo.claudefs("key", "add", "tenant", key)
    demo.kill(node)
    wait_for(lambda: packed(demo)["unreadable_files"], 20, "status to name files", 0.2)

    def tenant_is_told():
        text = demo.claudefs("status", "--json", ok=None, env={**os.environ, "CLAUDEFS_KEY": key})
        check("/rest/" not in text, f"a key for mounting learns the paths of others: {text}")
        return "cannot be read until" in text

    wait_for(tenant_is_told, 20, "the status of a key for mounting", 0.2)
    status = demo.status()
    check(any("cannot be read until more servers are back" in reason for reason in status["reasons"]),
          f"status says why: {status['reasons']}")
    check(status["damage"]["data_losses"] == 0, "nothing counts as lost")
    with demo.second_mount("ro,io_timeout=2s") as fresh:
        error, seconds = first_error(os.path.join(fresh, "rest", "tree"), names_of(ours))
        check(error == errno.EIO and seconds < 20, f"a read ends with {error} after {seconds:.1f} s")
    demo.start(node)
    wait_packed(demo, lambda found: not found["unreadable_packs"], 60, "the files to come back")


def is_whole(found):
    """New primaries have to look at their packs first."""
    return found["missing_parts"] == 0 and found["uncounted_groups"] == 0


def two_of(demo):
    """Two nodes without which a majority of the voters stays."""
    nodes = [node for node in demo.status()["nodes"] if node["state"] == "up"]
    return [node["id"] for node in sorted(nodes, key=lambda node: node["voter"])][:2]


def losses(demo, ours, seconds):
    """Two nodes at once, then a third; one stays away, and what it had is made anew on others."""
    demo.kill_all([4, 5])
    too_many(demo, ours, 6)  # soon: after 30 s, what can be made anew is, and a third loss does no harm
    compare(demo, ours, "without two nodes")
    told = "with no server to make them on: 6 are needed, 5 are up. Start or add 1"
    demo.wait_status(lambda status: any(told in reason for reason in status["reasons"]), 60, "status to ask for a node")
    demo.start(4)
    wait_for(lambda: packed(demo)["missing_parts"], 20, "status to tell what node5 had", 0.2)
    demo.claudefs("node", "drain", 5, "--wait", timeout=seconds + 60)
    check(not packed(demo)["missing_parts"], "a silent node counts as drained while packs lack its parts")
    demo.claudefs("node", "drain", 5, "--undo")
    wait_packed(demo, is_whole, seconds, "it to be made anew")
    demo.wait_status(lambda status: status["protect"]["degraded_groups"] == 0, seconds, "all copies")
    others = two_of(demo)
    demo.kill_all(others)
    compare(demo, ours, "without two more nodes")
    for node in [5, *others]:
        demo.start(node)


def drain(demo, ours):
    """A node that is drained has nothing that anybody needs."""
    demo.wait_ok(60)
    demo.claudefs("node", "drain", 7, "--wait")
    others = two_of(demo)
    demo.kill_all([7, *others])
    compare(demo, ours, "without two nodes and a drained one")
    for node in [7, *others]:
        demo.start(node)
    demo.claudefs("node", "drain", 7, "--undo")


def test():
    tree = os.environ.get("CLAUDEFS_PACKS_TREE")
    demo = Cluster(nodes=7, copies=3, size="16G" if tree else "1G")
    seconds = 1800 if tree else 90
    demo.claudefs("volume", "create", "/rest")
    demo.claudefs("volume", "set", "/rest", "redundancy=4+2", "pack_after=1s", "compress=zstd")
    overhead(demo, seconds)
    ours = tree or os.path.join(demo.scratch, "tree")
    if not tree:
        make_tree(ours)
    reduced = pack(demo, ours, seconds)
    if tree:
        compare(demo, ours, "packed")
        note(f"on disks, with metadata: {used_in(demo.status()) / reduced:.2f} times the compressed size")
    else:
        change(f"{demo.mnt}/rest/tree")
        change(ours)
    losses(demo, ours, seconds)
    drain(demo, ours)
    demo.wait_ok(seconds)
    shutil.rmtree(f"{demo.mnt}/rest/tree")
    demo.wait_status(shows_no_packs, seconds, "all packs to go")
    # Nodes ask a minute after their start.
    demo.wait_status(lambda status: used_in(status) < 32 * MIB, seconds, "the room to come back")
    demo.down()
    note(demo.claudefs("fsck").strip().split("\n")[-1])


main(test)
