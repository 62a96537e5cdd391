# SPDX-License-Identifier: MIT
"""A mount that is mounted again with other user numbers (mount_setattr with MOUNT_ATTR_IDMAP), as
containers do it: whom files belong to there and here, and who may do what. The same as on ext4."""
import contextlib
import errno
import itertools
import os
import struct
import subprocess
import tempfile

import calls
import cluster
from cluster import Cluster, check, note, read, run, wait_for

STORED, SHOWN = 1001, 2001  # the same person: on disk, and in the second mount
OPEN_TREE, MOVE_MOUNT, MOUNT_SETATTR = 428, 429, 442
CLONE, FROM_FD, EMPTY_PATH, ATTR_IDMAP = 1, 4, 0x1000, 0x100000
NEW_MOUNTS, DETACH = 0x20000, 2


def system_call(number, *args):
    return calls.raw("syscall", number, *args)


@contextlib.contextmanager
def user_namespace(ranges=f"0 0 1\n{STORED} {SHOWN} 2\n"):
    """A descriptor of one."""
    with subprocess.Popen(["unshare", "--user", "cat"], stdin=subprocess.PIPE) as holder:
        path = f"/proc/{holder.pid}/ns/user"
        wait_for(lambda: os.readlink(path) != os.readlink("/proc/self/ns/user"), 10, "a namespace")
        for name in ("uid_map", "gid_map"):
            with open(f"/proc/{holder.pid}/{name}", "w") as file:
                file.write(ranges)
        fd = os.open(path, os.O_RDONLY)
        try:
            yield fd
        finally:
            os.close(fd)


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


def outcome(uid, call, *args, groups=()):
    os.setgroups(groups)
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


def changed_hands(there, other):
    """Another mount changes the owner of what is open here. The kernel goes by the one that it heard of last."""
    acl = struct.pack("I" + "HHI" * 4, 2, *(field for tag in (1, 4, 16, 32) for field in (tag, 7, 0)))
    changes = {"chmod": lambda fd: os.fchmod(fd, 0o6777), "chown": lambda fd: os.fchown(fd, SHOWN, SHOWN),
               "times": lambda fd: os.utime(fd, (1, 1)), "touch": os.utime,
               "list": lambda fd: os.setxattr(fd, "system.posix_acl_access", acl)}
    for number, (kind, what, uid, gid, looks) in enumerate(itertools.product(
            ("file", "directory"), changes, (0, STORED), (STORED, STORED + 1), (False, True))):
        path, same = f"{there}/hands{number}", f"{other}/hands{number}"
        outcome(SHOWN, MAKE[kind], path)
        if looks:  # the kernel has had another owner
            os.chown(same, STORED + 1, -1)
            os.stat(path)
            os.chown(same, STORED, -1)
        fd = os.open(path, os.O_RDONLY)
        os.chown(same, uid, gid)
        said = outcome(SHOWN, changes[what], fd, groups=[SHOWN + 1] * looks)
        os.close(fd)
        yield kind, what, uid, gid, looks, said, owner(same), oct(os.stat(same).st_mode)


def contained(there, other):
    """A container has the mount as its root, and nothing else. Its root is not the host's."""
    for name in "his", "within", "outside":
        write(f"{other}/{name}")
        os.chown(f"{other}/{name}", STORED, STORED)
    fds = [os.open(f"{there}/{name}", os.O_RDONLY) for name in ("his", "within", "outside")]
    os.chown(f"{other}/within", STORED + 1, STORED + 1)
    os.chown(f"{other}/outside", 0, 0)

    def work():
        calls.raw("unshare", NEW_MOUNTS)
        run("mount", "--make-rprivate", "/")
        os.chdir(there)
        with user_namespace(f"0 {SHOWN} 2\n") as namespace:
            calls.raw("pivot_root", ".", ".")
            calls.raw("umount2", ".", DETACH)
            calls.raw("setns", namespace, 0)
            os.setresgid(0, 0, 0)
            os.setresuid(0, 0, 0)
            return {"said": [outcome(0, os.fchmod, fd, 0o4755) for fd in fds]}
    yield cluster.as_user(0, [], work)()
    for fd in fds:
        os.close(fd)


def overlaid(top):
    """A user's write has an overlay copy a file of root up. It does that with root's rights."""
    with tempfile.TemporaryDirectory() as lower, tempfile.TemporaryDirectory() as merged:
        os.mkdir(f"{lower}/deep")
        write(f"{lower}/deep/file")
        os.chmod(f"{lower}/deep/file", 0o666)
        os.chown(f"{lower}/deep", STORED, STORED)
        os.utime(f"{lower}/deep", (1, 1))
        for name in ("upper", "work"):
            os.mkdir(f"{top}/{name}", 0o755)
        run("mount", "-t", "overlay", "overlay", "-o", f"lowerdir={lower},upperdir={top}/upper,workdir={top}/work", merged)
        try:
            yield outcome(SHOWN, write, f"{merged}/deep/file"), os.stat(f"{merged}/deep").st_mtime
            yield outcome(STORED, write, f"{merged}/deep/new"), outcome(STORED, read, f"{merged}/deep/new")
            yield outcome(SHOWN, read, f"{merged}/deep/new"), outcome(SHOWN, os.chmod, f"{merged}/deep/file", 0o777)
        finally:
            run("umount", merged)


def stories(here, there, other):
    found = list(story(here, there))
    if cluster.kernel_is_from(6, 15):  # statmount tells the ranges
        found += [*changed_hands(there, other), *contained(there, other)]
    return found + (list(overlaid(here)) if "overlay" in cluster.read_text("/proc/filesystems") else [])


def test():
    with cluster.local() as top, mapped(top, top + "-mapped") as there:
        wanted = stories(top, there, top)
    demo = Cluster()
    refused = outcome(0, lambda: mapped(demo.mnt, demo.scratch).__enter__())
    check(refused == "EINVAL", f"without the option idmap: {refused}")
    with demo.second_mount("idmap") as top, mapped(top, top + "-mapped") as there:
        found = stories(top, there, demo.mnt)
    wrong = [f"{ours}, but ext4 {theirs}" for ours, theirs in zip(found, wanted, strict=True) if ours != theirs]
    check(not wrong, "\n".join(wrong))
    note(f"{len(found)} answers are those of ext4")


cluster.main(test)
