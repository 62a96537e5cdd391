# SPDX-License-Identifier: MIT
"""A full cluster says ENOSPC and nothing else breaks; deleting works and space comes back. Who has
asked for room before (fallocate) can write all of it, also after a node has died."""
import errno
import os
import random

import calls
import cluster
from cluster import Cluster, check, note, wait_for

CHUNK = os.urandom(1 << 20)
ROOM, PIECE = 96 << 20, 64 << 10
BALLAST = 400 << 20  # half of what the cluster holds. It is only reserved, which takes no time


def fill(path):
    """Write behind the end until the file system is full; bytes written."""
    written, fd = 0, None
    try:
        fd = os.open(path, os.O_CREAT | os.O_WRONLY)
        os.lseek(fd, 0, os.SEEK_END)
        while True:
            written += os.write(fd, CHUNK)
    except OSError as error:
        check(error.errno == errno.ENOSPC, f"a full disk says {error}")
    finally:
        try:
            if fd is not None:
                os.close(fd)
        except OSError as error:
            check(error.errno == errno.ENOSPC, f"close on a full disk says {error}")
    return written


def copy_until_full(top):
    """A copy that finds no room leaves nothing behind the end of its file. Each has its bytes a block
    further on: else it would share them, and need no room."""
    ballast = os.open(os.path.join(top, "ballast"), os.O_CREAT | os.O_RDWR)
    calls.raw("fallocate", ballast, 0, 0, BALLAST)
    names = [os.path.join(top, f"copy{number}") for number in range(50)]
    with open(names[0], "wb") as file:
        file.write(CHUNK * 60)
    source = os.open(names[0], os.O_RDONLY)
    for name in names[1:]:
        target = os.open(name, os.O_CREAT | os.O_RDWR)
        at = 0
        try:
            while count := os.copy_file_range(source, target, 60 << 20, at, at + 4096):
                at += count
        except OSError as error:
            check(error.errno == errno.ENOSPC, f"a full disk says {error}")
            break
        os.close(target)
    size = os.fstat(target).st_size
    os.close(ballast)
    os.unlink(os.path.join(top, "ballast"))
    for name in names:
        if os.path.exists(name):
            os.unlink(name)
    os.ftruncate(target, size + (30 << 20))
    check(os.pread(target, 30 << 20, size) == bytes(30 << 20), "bytes of a copy that failed")
    os.close(target)
    os.close(source)


def free_bytes(demo):
    usage = os.statvfs(demo.mnt)
    return usage.f_bavail * usage.f_frsize


def fill_all(demo):
    """Fill files until none gets more than a little; bytes written."""
    written = 0
    for number in range(50):  # data groups fill one after the other
        part = fill(os.path.join(demo.mnt, f"big{number}"))
        written += part
        if part < len(CHUNK) * 4:
            break
    return written


def remove_all(demo):
    for name in os.listdir(demo.mnt):
        if name.startswith("big"):
            os.unlink(os.path.join(demo.mnt, name))


def write_room(file, blocks, seed):
    """Write the room of the file, in pieces and in an order that need the most from a store."""
    for number in range(blocks):
        at = number * 37 % blocks * PIECE
        check(os.pwrite(file, CHUNK[seed:seed + PIECE], at) == PIECE, "a whole write")
    os.fsync(file)


def room(demo):
    empty = free_bytes(demo)
    file = os.open(os.path.join(demo.mnt, "room"), os.O_CREAT | os.O_RDWR)
    calls.raw("fallocate", file, 0, 0, ROOM // 2)
    calls.raw("fallocate", file, calls.KEEP_SIZE, ROOM // 2, ROOM // 2)
    stat = os.fstat(file)
    check((stat.st_size, stat.st_blocks) == (ROOM // 2, ROOM // 512), "the file has its room")
    wait_for(lambda: free_bytes(demo) < empty - ROOM * 0.9, 40, "df to count it", 0.2)
    for seed in range(2):
        fill_all(demo)
        write_room(file, ROOM // PIECE, seed)
        check(os.fstat(file).st_blocks == ROOM // 512, "its room is as it was")
        if seed == 0:
            node = random.choice(demo.nodes())
            demo.kill(node)
            demo.start(node)
            remove_all(demo)  # a copy that is made anew waits for room
            wait_for(lambda: free_bytes(demo) > empty * 0.5, 40, "some space to come back", 0.2)
            demo.wait_status(lambda status: all("no room" in why for why in status["reasons"]), 60, "all copies")
    check(all(os.pread(file, PIECE, at) == CHUNK[seed:seed + PIECE]
              for at in range(0, ROOM, PIECE)), "it has what was written last")
    os.close(file)
    os.unlink(os.path.join(demo.mnt, "room"))
    remove_all(demo)
    wait_for(lambda: free_bytes(demo) > empty * 0.9, 40, "the space to come back", 0.2)


def free_of_nodes(demo):
    return [node["free_bytes"] for node in demo.status()["nodes"]]


def test():
    demo = Cluster(size="1G")
    room(demo)
    keep = os.path.join(demo.mnt, "keep")
    with open(keep, "wb") as file:
        file.write(CHUNK * 8)
        os.fsync(file.fileno())
    empty = free_bytes(demo)
    rounds, rooms = [], free_of_nodes(demo)
    for _ in range(2):  # after the two of room()
        rounds.append(fill_all(demo) >> 20)
        with open(keep, "rb") as file:
            check(file.read() == CHUNK * 8, "what was there reads right while full")
        os.listdir(demo.mnt)
        os.stat(keep)
        check(demo.status()["health"] != "error", "a full cluster is not a broken one")
        remove_all(demo)
        wait_for(lambda: free_bytes(demo) > empty * 0.9, 40, "the space to come back", 0.2)
        wait_for(lambda: all(now > 0.9 * then for now, then in zip(free_of_nodes(demo), rooms)), 60,
                 "room on all nodes", 0.2)  # df judges by one
        with open(os.path.join(demo.mnt, "after"), "wb") as file:
            file.write(CHUNK * 16)
        os.unlink(os.path.join(demo.mnt, "after"))
    note("MiB written until full, twice: " + ", ".join(map(str, rounds)))
    check(min(rounds) > 0.8 * rounds[0], "each round gets about the same space")
    check(rounds[0] << 20 > empty * 0.5, f"df promised {empty >> 20} MiB, {rounds[0]} were had")
    copy_until_full(demo.mnt)
    demo.wait_ok(60)


cluster.main(test)
