# SPDX-License-Identifier: MIT
"""A mount that is mounted again with other user numbers (mount_setattr with MOUNT_ATTR_IDMAP), as
containers do it: whom files belong to there and here, and who may do what. The same as on ext4."""
import contextlib
import errno
import os
import struct
import subprocess

import calls
import cluster
from cluster import Cluster, check, note, read, run, wait_for

STORED, SHOWN = 1001, 2001  # the same person: on disk, and in the second mount
OPEN_TREE, MOVE_MOUNT, MOUNT_SETATTR = 428, 429, 442
CLONE, FROM_FD, EMPTY_PATH, ATTR_IDMAP = 1, 4, 0x1000, 0x100000


def system_call(number, *args):
    return calls.raw("syscall", number, *args)


@contextlib.contextmanager
def user_namespace():
    """A descriptor of one that maps STORED to SHOWN, and root to itself."""
    with subprocess.Popen(["unshare", "--user", "sleep", "60"]) as holder:
        path = f"/proc/{holder.pid}/ns/user"
        wait_for(lambda: os.readlink(path) != os.readlink("/proc/self/ns/user"), 10, "a namespace")
        for name in ("uid_map", "gid_map"):
            with open(f"/proc/{holder.pid}/{name}", "w") as file:
                file.write(f"0 0 1\n{STORED} {SHOWN} 1\n")
        fd = os.open(path, os.O_RDONLY)
        try:
            yield fd
        finally:
            os.close(fd)
            holder.kill()


@contextlib.contextmanager
def mapped(top, place):
    os.makedirs(place, exist_ok=True)
    os.chmod(os.path.dirname(top), 0o755)  # others come there, too
    with user_namespace() as namespace:
        tree = system_call(OPEN_TREE, calls.AT_FDCWD, top, CLONE)
        try:
            system_call(MOUNT_SETATTR, tree, "", EMPTY_PATH,
                        struct.pack("4Q", ATTR_IDMAP, 0, 0, namespace), 32)
            system_call(MOVE_MOUNT, tree, "", calls.AT_FDCWD, place, FROM_FD)
        finally:
            os.close(tree)
    try:
        yield place
    finally:
        run("umount", "-l", place)


def outcome(uid, call, *args):
    """By a user without other groups."""
    os.setgroups([])
    os.setegid(uid)
    os.seteuid(uid)
    try:
        result = call(*args)
    except OSError as error:
        return errno.errorcode[error.errno]
    finally:
        os.seteuid(0)
        os.setegid(0)
    return result if isinstance(result, (bytes, str, list)) else "ok"


def write(path, mode=0o600):
    fd = os.open(path, os.O_WRONLY | os.O_CREAT, mode)
    os.write(fd, b"bytes")
    os.close(fd)


def owner_of_nameless(top):
    fd = os.open(top, os.O_RDWR | os.O_TMPFILE, 0o600)
    found = os.fstat(fd)
    os.close(fd)
    return f"{found.st_uid} {found.st_gid}"


def owner(path):
    found = os.lstat(path)
    return found.st_uid, found.st_gid


MAKE = {"file": write, "directory": os.mkdir, "fifo": os.mkfifo,
        "link": lambda path: os.symlink("file", path)}


def story(here, there):
    """What each step says."""
    os.chmod(here, 0o1777)
    for name, make in MAKE.items():
        path, same = os.path.join(there, name), os.path.join(here, name)
        yield outcome(SHOWN, make, path)
        yield name, owner(path), owner(same)
        yield outcome(STORED, make, os.path.join(there, "nobody")), os.listdir(here).count("nobody")
    yield [outcome(uid, owner_of_nameless, there) for uid in (SHOWN, STORED)]
    for uid in (SHOWN, STORED, 3001):
        for top in (there, here):
            path = os.path.join(top, "file")
            yield uid, top == there, [outcome(uid, *call) for call in (
                (read, path), (write, path), (os.chmod, path, 0o600), (os.truncate, path, 3),
                (os.listdir, os.path.join(top, "directory")), (os.utime, path, (1, 2)),
                (os.chown, path, -1, -1), (os.unlink, path + "-none"))]
    path, same = os.path.join(there, "given"), os.path.join(here, "given")
    for mode in (0o600, 0o644, 0, 0o640) * 3:  # each open comes just after the change
        write(path)
        os.chown(path, SHOWN, SHOWN)
        yield owner(path), owner(same)
        os.chmod(same, mode)
        yield mode, [outcome(uid, read, path) for uid in (SHOWN, STORED, 3001)]
    yield outcome(SHOWN, os.rename, path, path + "2"), outcome(SHOWN, os.unlink, path + "2")
    os.setxattr(os.path.join(there, "file"), "trusted.k", b"")
    yield [outcome(uid, os.listxattr, os.path.join(there, "file")) for uid in (0, SHOWN)]
    yield subprocess.run(["chattr", "+i", os.path.join(there, "file")], check=False).returncode
    yield outcome(SHOWN, write, os.path.join(there, "file"))
    run("chattr", "-i", os.path.join(here, "file"))


def test():
    with cluster.local() as top, mapped(top, top + "-mapped") as there:
        wanted = list(story(top, there))
    demo = Cluster()
    refused = outcome(0, lambda: mapped(demo.mnt, demo.scratch).__enter__())
    check(refused == "EINVAL", f"without the option idmap: {refused}")
    with demo.second_mount("idmap") as top, mapped(top, top + "-mapped") as there:
        found = list(story(top, there))
    for ours, theirs in zip(found, wanted, strict=True):
        check(ours == theirs, f"{ours}, but ext4 {theirs}")
    note(f"{len(found)} answers are those of ext4")


cluster.main(test)
