# SPDX-License-Identifier: MIT
"""Copies of files share their blocks: cp takes neither time nor room, and both sides are independent,
also after a death, in snapshots, and on a node that got its data later."""
import json
import os
import subprocess
import time

from cluster import Cluster, check, main, note, run, used_in
from trees import same_bytes as same

MIB = 1 << 20
SIZE = 128 * MIB
NO_ROOM = 10 * MIB  # two real copies would take 256


def uncached(path):
    """The next read of it comes from servers."""
    with open(path, "rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return path


def put(path, data, offset=0):
    with open(path, "r+b" if os.path.exists(path) else "wb") as file:
        file.seek(offset)
        file.write(data)
        os.fsync(file.fileno())


def copy(demo, source, target):
    """Returns seconds and bytes that it took."""
    before, begin = used_in(demo.status()), time.monotonic()
    run("cp", source, target)
    seconds = time.monotonic() - begin
    os.sync()
    return seconds, used_in(demo.status()) - before


def test():
    demo = Cluster(size="8G")
    home = f"{demo.mnt}/home"
    demo.claudefs("volume", "create", "/home")
    large, twin, third = f"{home}/large", f"{home}/twin", f"{home}/third"
    block = os.urandom(MIB)
    begin = time.monotonic()
    with open(large, "wb") as file:
        for i in range(SIZE // MIB):
            file.write(i.to_bytes(8, "little") + block[8:])
        file.write(b"the end")
        os.fsync(file.fileno())
    written = time.monotonic() - begin

    seconds, grown = copy(demo, large, twin)
    note(f"{SIZE // MIB} MiB: written in {written:.2f} s, copied in {seconds:.2f} s and {grown // 1024} KiB")
    check(grown < NO_ROOM, f"a copy takes no room: {grown} bytes")
    check(same(large, twin), "a copy is what it was made from")
    check(os.stat(twin).st_blocks >= SIZE // 512, "du counts shared blocks as the file's")

    old = f"{home}/old"  # what must stay as it is, on the local disk
    run("cp", large, f"{demo.dir}/old")
    put(twin, b"x" * 100000, 5 * MIB + 77)
    put(large, b"y" * 3000, 75 * MIB)
    with open(f"{demo.dir}/old", "rb") as was, open(large, "rb") as now, open(twin, "rb") as other:
        for at in (5 * MIB, 75 * MIB, 76 * MIB, SIZE - MIB):
            for file in (was, now, other):
                file.seek(at)
            then = was.read(MIB)
            check((now.read(MIB) == then) == (at != 75 * MIB), f"a write to the copy stays there, at {at}")
            check((other.read(MIB) == then) == (at != 5 * MIB), f"and one to the original, at {at}")

    demo.claudefs("snapshot", "create", "/home", "monday")
    shot = f"{home}/.snapshots/monday/large"
    run("cp", large, f"{demo.dir}/monday")
    os.truncate(large, 0)
    seconds, grown = copy(demo, shot, third)
    check(grown < NO_ROOM and same(third, f"{demo.dir}/monday"), f"a snapshot's file is shared, too: {grown}")
    seconds, grown = copy(demo, shot, large)
    check(grown < NO_ROOM and same(large, third), f"also where it was: {grown}")

    demo.kill(2)
    put(third, b"z" * MIB, 9 * MIB)
    check(same(uncached(large), f"{demo.dir}/monday"), "a node less changes nothing")
    demo.start(2)
    demo.claudefs("demo", "add", timeout=60)
    put(third, b"u" * MIB, 11 * MIB)
    os.unlink(twin)
    demo.wait_status(lambda status: status["health"] == "ok" and not status["jobs"], 120, "replicas to move")
    demo.kill(1)
    check(same(uncached(large), f"{demo.dir}/monday"), "a node that was filled meanwhile has the shared blocks")
    demo.start(1)
    demo.wait_ok(60)

    refused = subprocess.run(["cp", "--reflink=always", large, old], capture_output=True, text=True, check=False)
    check(refused.returncode != 0, "kernels do not pass FICLONE on (docs/limits.md)")

    full = used_in(demo.status())
    for path in (large, third, old):
        if os.path.exists(path):
            os.unlink(path)
    demo.claudefs("snapshot", "rm", "/home", "monday")
    demo.wait_status(lambda status: used_in(status) < full - SIZE, 60, f"the room to be given back: {full} were used")
    demo.down()
    report = json.loads(demo.claudefs("fsck", "--json", "--data"))
    check(report["problems"] == 0, f"fsck: {report}")


main(test)
