# SPDX-License-Identifier: MIT
"""A mount that is mounted again with other user numbers (mount_setattr with MOUNT_ATTR_IDMAP), as
containers do it: whom files belong to there and here, and who may do what. The same as on ext4.
Linux does not tell one mount these numbers, and shows another one no caller."""
import concurrent.futures
import contextlib
import errno
import itertools
import os
import re
import signal
import struct
import subprocess
import tempfile
import time
import urllib.request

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


def handed_over(there, other):
    """The new owner acts at once, though this kernel has had another one. A descriptor keeps the kernel's inode."""
    def by_path(path, _):
        os.chmod(path, 0o750)

    def after_fstat(_, fd):
        os.fstat(fd)
        os.fchmod(fd, 0o750)

    def after_listing(path, _):
        os.listdir(there)
        os.utime(path, (1, 1))
    for number, (kind, call, former) in enumerate(itertools.product(
            ("file", "directory"), (by_path, after_fstat, after_listing), (0, STORED, STORED + 1))):
        path, same = f"{there}/over{number}", f"{other}/over{number}"
        MAKE[kind](same)
        os.chown(same, former, former)
        fd = os.open(path, os.O_RDONLY)
        before = os.stat(same).st_atime_ns
        os.chown(same, STORED, STORED)
        yield kind, call.__name__, former, outcome(SHOWN, call, path, fd), outcome(SHOWN + 1, os.fchmod, fd, 0o4777)
        yield oct(os.stat(same).st_mode), os.stat(same).st_atime_ns == before
        os.close(fd)


def shared(there, other):
    """Users take names out of a sticky directory. Another mount has made them."""
    os.mkdir(f"{other}/shared")
    os.listdir(f"{there}/shared")
    os.chmod(f"{other}/shared", 0o1777)
    takes = {"remove": lambda path, kind: (os.unlink if kind == "file" else os.rmdir)(path),
             "rename": lambda path, _: (os.rename(path, path + "a"), os.rename(path + "a", path + "b")),
             "replace": lambda path, kind: (MAKE[kind](path + "a"), os.rename(path + "a", path))}
    for number, (kind, what, former) in enumerate(itertools.product(("file", "directory"), takes, (STORED, STORED + 1))):
        path, same = f"{there}/shared/{number}", f"{other}/shared/{number}"
        MAKE[kind](same)
        os.chown(same, former, former)
        fd = os.open(path, os.O_PATH)
        os.chown(same, STORED, STORED)
        yield kind, what, former, outcome(SHOWN + 1, os.rename, path, path + "c"), outcome(SHOWN, takes[what], path, kind)
        os.close(fd)


def outlived(there, other, replace):
    """The mount's next process knows which owners the kernel may have."""
    for name in "kept", "lost":
        write(f"{other}/{name}")
        os.chown(f"{other}/{name}", STORED, STORED)
    fds = [os.open(f"{there}/{name}", os.O_RDONLY) for name in ("kept", "lost")]
    replace()
    os.chown(f"{other}/lost", STORED + 1, STORED + 1)
    yield [outcome(SHOWN, os.fchmod, fd, 0o4755) for fd in fds]
    for fd in fds:
        os.close(fd)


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
        run("mount", "--bind", there, there)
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


def stories(here, there, other, is_told, replace=lambda: None):
    """is_told: Linux tells the mount the ranges. If not, an owner may be refused once after a change by another mount."""
    found = [*story(here, there), *handed_over(there, other), *shared(there, other)]
    found += [row for row in changed_hands(there, other) if is_told or row[2] == 0 or row[3:5] == (STORED, False)]
    found += contained(there, other) if is_told else []
    found += overlaid(here) if "overlay" in cluster.read_text("/proc/filesystems") else []
    return [*found, *outlived(there, other, replace)]


def opens_at_once(top, there, other):
    """An open takes no second try, though another mount has just made the file or changed its mode."""
    def refused():
        url = re.search(r"http://\S+", run(cluster.CLAUDEFS, "mount", "--show", top)).group()
        with urllib.request.urlopen(url, timeout=30) as page:
            return sum(map(int, re.findall(r'mount_errors_total.*op="open"} (\d+)', page.read().decode())))
    before = refused()
    write(f"{other}/private")
    os.chown(f"{other}/private", STORED, STORED)
    for mode in 0o600, 0o640, 0o400:
        os.chmod(f"{other}/private", mode)
        check(outcome(SHOWN, read, f"{there}/private") == b"bytes", "the owner reads")
    check(refused() == before, f"opens were refused: {before} became {refused()}")


def removes_leased(there, other):
    """A thread takes names out of a sticky directory. Its kernel has them from another thread, and needs no LOOKUP."""
    os.mkdir(f"{other}/leased")
    os.chmod(f"{other}/leased", 0o1777)
    calls_by_name = {"file": os.unlink, "directory": os.rmdir, "fifo": lambda path: os.rename(path, path + "2")}
    for name in calls_by_name:
        MAKE[name](f"{other}/leased/{name}")
        os.chown(f"{other}/leased/{name}", STORED, STORED)
    time.sleep(1.3)  # then names are leased
    for name, call in calls_by_name.items():
        os.stat(f"{there}/leased/{name}")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            said = pool.submit(outcome, SHOWN, call, f"{there}/leased/{name}").result()
        check(said == "ok", f"the owner of a leased {name}: {said}")


def count_same(name, found, wanted):
    wrong = [f"{name}: {ours}, but ext4 {theirs}" for ours, theirs in zip(found, wanted, strict=True) if ours != theirs]
    check(not wrong, "\n".join(wrong))
    return len(found)


def compare(demo, name, is_told):
    def replace():
        daemon = cluster.child(demo.keeper_pid(name))
        os.kill(daemon, signal.SIGKILL)
        wait_for(lambda: not os.path.exists(f"/proc/{daemon}"), 30, "the daemon to end")
    with cluster.local() as top, mapped(top, top + "-mapped") as there:
        wanted = stories(top, there, top, is_told)
    os.mkdir(f"{demo.mnt}/{name}", 0o755)
    with demo.second_mount("idmap", name=name, enter=None if is_told else cluster.forbid_statmount) as top, \
            mapped(top, top + "-mapped") as there:
        found = stories(*(f"{place}/{name}" for place in (top, there, demo.mnt)), is_told, replace)
        opens_at_once(top, f"{there}/{name}", f"{demo.mnt}/{name}")
        removes_leased(f"{there}/{name}", f"{demo.mnt}/{name}")
    return count_same(name, found, wanted)


def unseen(demo):
    """The mount has a pid namespace of its own, so /proc shows it no caller."""
    def scenes(there, other):
        return [*handed_over(there, other), *shared(there, other), *outlived(there, other, lambda: None)]
    with cluster.local() as top, mapped(top, top + "-mapped") as there:
        wanted = scenes(there, top)
    os.mkdir(f"{demo.mnt}/unseen", 0o755)
    with demo.confined_mount("idmap,nopins", "unseen") as (top, _), mapped(top, top + "-mapped") as there:
        found = scenes(f"{there}/unseen", f"{demo.mnt}/unseen")
    return count_same("unseen", found, wanted)


def test():
    demo = Cluster()
    refused = outcome(0, lambda: mapped(demo.mnt, demo.scratch).__enter__())
    check(refused == "EINVAL", f"without the option idmap: {refused}")
    count = compare(demo, "untold", False) + unseen(demo)
    if cluster.kernel_is_from(6, 15):
        count += compare(demo, "told", True)
    note(f"{count} answers are those of ext4")


cluster.main(test)
