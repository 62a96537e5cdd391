# SPDX-License-Identifier: MIT
"""chattr and lsattr, with files that are open on two mounts: the same as on ext4.

The matrix has calls by name. Here are descriptors and mappings that are older than the flag, bytes
that were written a moment before it, and programs that copy and remove such files."""
import fcntl
import mmap
import os
import struct
import subprocess
import time

import calls
import cluster
from cluster import Cluster, check, note, outcome, run


def chattr(flag, path):
    done = subprocess.run(["chattr", flag, path], capture_output=True, text=True, check=False)
    return done.returncode, done.stderr.replace(path, "PATH")


def shown(path):
    """i and a, as lsattr has them."""
    return [letter for letter in run("lsattr", "-d", path).split()[0] if letter in "ia"]


def changes(fd):
    """What an old descriptor may do."""
    return [outcome(os.pwrite, fd, b"new", 50), outcome(os.write, fd, b"!"),
            outcome(os.ftruncate, fd, 5), outcome(os.fchmod, fd, 0o600), outcome(os.utime, fd),
            outcome(os.utime, fd, (1, 2)), outcome(os.posix_fallocate, fd, 0, 10)]


def open_before(one, two):
    """[what each step says]"""
    paths = [os.path.join(top, "open") for top in (one, two)]
    with open(paths[0], "wb") as file:
        file.write(b"." * 9000)
    files = [os.open(path, flags) for path in paths
             for flags in (os.O_WRONLY, os.O_RDWR, os.O_WRONLY | os.O_APPEND)]
    maps = [mmap.mmap(files[index], 4096) for index in (1, 4)]
    for flag in ("i", "a", "i"):
        for place, fd in enumerate(files):
            yield flag, outcome(os.pwrite, fd, b"w", 10 + place)
        for place, area in enumerate(maps):
            area[20 + place] = ord("m")
        yield chattr("+" + flag, paths[0])
        yield [shown(path) for path in paths]
        yield [changes(fd) for fd in files]
        yield [os.pread(files[index], 60, 0) for index in (1, 4)]
        yield [area[:60] for area in maps]
        for path in paths:
            yield [outcome(os.open, path, mode) for mode in (os.O_WRONLY, os.O_RDWR | os.O_TRUNC)]
            with open(path, "rb") as file:
                yield file.read()
        yield chattr("-" + flag, paths[1])
    for fd in files:
        os.close(fd)


def programs(one, two):
    """Copies have no flag; what is protected stays."""
    top, there = (os.path.join(where, "tree") for where in (one, two))
    os.makedirs(top + "/inner")
    for name in ("free", "immutable", "inner/log"):
        with open(os.path.join(top, name), "w") as file:
            file.write(name)
    yield chattr("+i", top + "/immutable"), chattr("+a", top + "/inner")
    run("cp", "-a", there, there + "-copy")
    yield [shown(os.path.join(there + "-copy", name)) for name in ("immutable", "inner")]
    run("rm", "-r", top + "-copy")
    yield subprocess.run(["rm", "-rf", there], capture_output=True, check=False).returncode
    yield sorted(os.listdir(top)), os.listdir(top + "/inner")
    run("chattr", "-R", "-ia", there)
    run("rm", "-r", top)


def after_growth(top):
    """The flag recalls the mount's write lease. That must not wait for the end of a call that has long ended."""
    with open(f"{top}/grown", "w+b") as file:
        os.pwrite(file.fileno(), bytes(18000), 0)
        os.fsync(file.fileno())
        os.ftruncate(file.fileno(), 50000)
        began = time.monotonic()
        fcntl.ioctl(file, calls.SETFLAGS, struct.pack("l", calls.IMMUTABLE))  # a new process would close the file
        check(time.monotonic() < began + 4, "chattr +i after a growth has stood still")
    chattr("-i", file.name)


def test():
    with cluster.local() as top:
        wanted = [*open_before(top, top), *programs(top, top)]
    demo = Cluster()
    with demo.second_mount() as other:
        found = [*open_before(demo.mnt, other), *programs(other, demo.mnt)]
    for ours, theirs in zip(found, wanted, strict=True):
        check(ours == theirs, f"{ours}, but ext4 {theirs}")
    after_growth(demo.mnt)
    note(f"{len(found)} answers are those of ext4")


cluster.main(test)
