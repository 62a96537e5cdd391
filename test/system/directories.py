#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Another mount moves and removes directories, links and pipes that programs use. They get the answers of a local file system, and
never ESTALE or ELOOP (front/fuse/moved.c, inodes.c). The storm's threads do all of it at once, on both mounts.

usage: directories.py [SECONDS]
"""
import collections
import concurrent.futures
import ctypes
import errno
import os
import random
import select
import signal
import sys
import threading
import time

import cluster
from calls import AT_FDCWD, NOREPLACE, raw
from cluster import Cluster, check, note, wait_for
from forks import await_sleep, end, start, stopped

THREADS, HELD, JOBS, CLONE_FS = 6, 4, 1000, 0x200
REST_S = 2.2  # LEASE_REST_NS
LOCAL_ERRORS = {"ENOENT", "EEXIST", "ENOTEMPTY", "EINVAL"}


def outcome(call, *arguments, **options):
    try:
        call(*arguments, **options)
    except OSError as error:
        return errno.errorcode[error.errno]
    return "ok"


def moved(here, there):
    """The directory is in use, so the kernel does not forget its old place. No stat comes before the rename."""
    for name in ("a/dir", "b", "c"):
        os.makedirs(f"{here}/{name}")
    held = os.open(f"{here}/a/dir", os.O_PATH)
    os.rename(f"{there}/a/dir", f"{there}/b/dir")
    os.rename(f"{here}/b/dir", f"{here}/c/dir")
    check(os.stat(f"{here}/c/dir").st_ino == os.fstat(held).st_ino, "it is the same directory")
    check(os.readlink(f"/proc/self/fd/{held}") == f"{here}/c/dir", "the kernel has followed")
    os.close(held)


def moved_back(here, there):
    """The directory returns to its old name, by a rename that had a stand-in for it. It has one node again after that."""
    for name in ("back/dir", "away"):
        os.makedirs(f"{here}/{name}")
    os.close(os.open(f"{here}/back/dir/file", os.O_CREAT))
    held = os.open(f"{here}/back/dir", os.O_PATH)
    os.rename(f"{there}/back/dir", f"{there}/away/dir")
    os.rename(f"{here}/away/dir", f"{here}/back/dir")
    for _ in range(3):
        os.listdir(f"{here}/back/dir")
        check(outcome(os.rename, f"{here}/back/dir", f"{here}/back/dir/file") == "EINVAL", "a move below itself")
    check(os.readlink(f"/proc/self/fd/{held}") == f"{here}/back/dir", "the kernel has followed")
    os.close(held)


def passed_through(here, there):
    """A mkdir finds the directory on its way."""
    os.makedirs(f"{here}/a/way/below")
    held = os.open(f"{here}/a/way/below", os.O_PATH)
    os.rename(f"{there}/a/way", f"{there}/b/way")
    os.mkdir(f"{here}/b/way/below/new")
    check(os.readlink(f"/proc/self/fd/{held}") == f"{here}/b/way/below", "the kernel has followed")
    os.close(held)


def turned_over(demo, there):
    """The kernel gets a stand-in. It outlives the mount's process."""
    here = demo.mnt
    os.makedirs(f"{here}/upper/lower")
    held = os.open(f"{here}/upper/lower", os.O_PATH)
    os.rename(f"{there}/upper/lower", f"{there}/lower")
    os.rename(f"{there}/upper", f"{there}/lower/upper")
    upper = os.open("upper", os.O_RDONLY, dir_fd=held)
    os.kill(demo.mount_pid(), signal.SIGKILL)
    os.mkdir("new", dir_fd=upper)
    os.close(upper)
    check(os.listdir(f"{here}/lower/upper") == ["new"], "the directory that was above is found below")
    os.close(held)


def next_daemon(demo, there):
    """It knows the directories and links that the kernel has got from the last one."""
    here = demo.mnt
    for name in ("a/before", "gone"):
        os.mkdir(f"{here}/{name}")
    held = [os.open(f"{here}/{name}", os.O_PATH) for name in ("a/before", "gone")]
    os.symlink("far/" * 100, f"{here}/link")
    link = os.open(f"{here}/link", os.O_PATH | os.O_NOFOLLOW)
    os.kill(demo.mount_pid(), signal.SIGKILL)
    os.unlink(f"{there}/link")
    check(os.readlink("", dir_fd=link) == "far/" * 100, "a removed link has its target")
    os.close(link)
    os.rename(f"{there}/a/before", f"{there}/b/before")
    os.rmdir(f"{there}/gone")
    os.rename(f"{here}/b/before", f"{here}/c/before")
    check([os.fstat(fd).st_nlink for fd in held] == [2, 0], "one has moved, and one was removed")
    for fd in held:
        os.close(fd)


def removed(here, there):
    """O_PATH is like a working directory: servers do not hear of it."""
    os.mkdir(f"{here}/removed")
    held = os.open(f"{here}/removed", os.O_PATH)
    os.rmdir(f"{there}/removed")
    check(os.stat(".", dir_fd=held).st_nlink == 0, "a removed directory has no links")
    os.chmod(".", 0o700, dir_fd=held)
    check(os.fstat(held).st_mode & 0o777 == 0o700, "its mode can be changed")
    for call, arguments in ((os.mkdir, ["new"]), (os.stat, ["new"]), (os.open, ["new", os.O_CREAT])):
        check(outcome(call, *arguments, dir_fd=held) == "ENOENT", f"{call.__name__} in a removed directory")
    listed = os.open(".", os.O_RDONLY, dir_fd=held)
    check(os.listdir(listed) == [], "it is empty")
    os.close(listed)
    os.close(held)
    os.mkfifo(f"{here}/pipe")
    with open(f"{here}/pipe", "r+b", buffering=0) as pipe:
        os.unlink(f"{there}/pipe")
        check(os.fstat(pipe.fileno()).st_nlink == 0, "a removed pipe has no links")


def removed_here(here, there):
    """This mount takes the last name. It has not seen the last change, or it has the file open for a while longer."""
    def replace(path):
        cluster.put(f"{path}.new", b"")
        os.rename(f"{path}.new", path)

    def close_later(path):
        with open(path, "ab", buffering=0) as file:
            os.unlink(path)
            file.write(b"4")

    for number, (remove, size) in enumerate(2 * [(os.unlink, 3), (replace, 3), (close_later, 4), (os.rmdir, 4096)]):
        name, alone = f"last{number}", number >= 4
        top = here if alone else there
        for _ in range(8 if alone else 0):  # so the directory is delegated
            replace(f"{here}/busy")
        (os.mkdir if remove is os.rmdir else os.mknod)(f"{here}/{name}")
        held = os.open(f"{here}/{name}", os.O_PATH)
        if remove is not os.rmdir:
            cluster.put(f"{top}/{name}", b"123")
        os.chmod(f"{top}/{name}", 0o705)
        remove(f"{here}/{name}")
        ino = os.fstat(held).st_ino
        wait_for(lambda: outcome(os.listxattr, f"/proc/self/fd/{held}") == "ESTALE" or remove is os.rmdir, 10, "servers to delete it")
        shown = os.fstat(held)
        check((shown.st_ino, shown.st_nlink, shown.st_size, shown.st_mode & 0o777) == (ino, 0, size, 0o705), f"after {remove.__name__}: {shown}")
        os.close(held)


def spared(demo, there):
    """A call has found a directory that it is to remove. Another mount moves that away before the request is served."""
    top, held, callers = f"{demo.mnt}/spared", [], []
    calls = {"rmdir": lambda at: os.rmdir(f"{at}/old"), "rename": lambda at: os.rename(f"{at}/new", f"{at}/old")}
    for name in calls:
        for below in ("old", "new"):
            os.makedirs(f"{there}/spared/{name}/{below}")
    os.makedirs(f"{there}/spared/race/job")  # for lost_race
    os.listdir(top), os.listdir(f"{top}/race")
    time.sleep(REST_S)  # this mount gets leases, so the calls send nothing before their change
    for name in calls:
        held.append(os.open(f"{top}/{name}/old", os.O_PATH))
        os.stat(f"{top}/{name}/new"), os.stat(f"{top}/{name}")
    with stopped(demo.mount_pid()):
        for name, call in calls.items():
            callers.append(start(lambda: call(f"{top}/{name}")))
            await_sleep(callers[-1])
        for name in calls:
            os.rename(f"{there}/spared/{name}/old", f"{there}/spared/{name}/kept")
        os.mkdir(f"{there}/spared/rmdir/old")
    for name, caller, fd in zip(calls, callers, held):
        end(caller, name)
        check(outcome(os.mkdir, "alive", dir_fd=fd) == "ok", f"after {name}, the directory that has moved is taken for removed")
        os.close(fd)


def lost_race(demo, there):
    """A rename with RENAME_NOREPLACE has found the old name. Another mount makes the same move before it finds the new one."""
    top, (looked, has_looked), (go, may_go) = f"{demo.mnt}/spared/race", os.pipe(), os.pipe()

    def lose():
        os.stat(top), os.stat(f"{top}/job")
        os.write(has_looked, b"!")
        os.read(go, 1)
        return outcome(raw, "renameat2", AT_FDCWD, f"{top}/job", AT_FDCWD, f"{top}/taken", NOREPLACE) == "ENOENT"
    loser = start(lose)
    os.read(looked, 1)
    with stopped(demo.mount_pid()):
        os.write(may_go, b"!")
        wait_for(lambda: not select.select([go], [], [], 0)[0], 10, "the rename to begin")
        await_sleep(loser)
        os.rename(f"{there}/spared/race/job", f"{there}/spared/race/taken")
    end(loser, "the rename that comes second")
    for fd in (looked, has_looked, go, may_go):
        os.close(fd)


def replaced_link(pool, here, there):
    """As programs are deployed."""
    def replace(top):
        os.symlink(".", f"{top}/next")
        os.rename(f"{top}/next", f"{top}/current")

    def use(call):
        counts = collections.Counter()
        while not writer.done():
            counts[outcome(call, f"{here}/current")] += 1
        return counts

    replace(there)
    writer = pool.submit(lambda: [replace(top) for top in (here, there) for _ in range(150)])
    counts = sum(pool.map(use, (os.readlink, os.stat, os.lstat)), collections.Counter())
    check(set(counts) == {"ok"} and writer.result(), f"a link is replaced: {counts}")


def claimed(pool, here, there):
    """Programs share work by rename: who can move a directory has it. The new name is beside the old one, or elsewhere."""
    def claim(top):
        results = []
        for job, name in enumerate(names):
            together.wait()
            results.append(outcome(os.rename, f"{top}/queue/{job}", f"{top}/{name}"))
        return results

    names = [f"{('queue', 'taken')[job % 4 == 0]}/{job}.taken" for job in range(JOBS)]
    together = threading.Barrier(2, timeout=60)
    for name in ["taken"] + [f"queue/{job}" for job in range(JOBS)]:
        os.makedirs(f"{here}/{name}")
    counts = collections.Counter(tuple(sorted(both)) for both in zip(*pool.map(claim, (here, there))))
    check(set(counts) == {("ENOENT", "ok")}, f"one mount gets each directory: {counts}")


def storm(top, until):
    counts, held = collections.Counter(), collections.deque()
    check(ctypes.CDLL(None).unshare(CLONE_FS) == 0, "a working directory of its own")
    os.chdir(top)

    def path():
        if random.random() < 0.3:
            return random.choice(["x", "y", "x/y"])
        return f"{top}/{random.choice('ab')}/{random.choice('xyz')}{random.choice(['', '', '/x'])}"

    def hold(name):
        held.append(os.open(name, os.O_RDONLY))
        os.fstat(held[0])
        os.listdir(held[0])
        if len(held) > HELD:
            os.close(held.popleft())

    def move(name):
        os.rename(name, path())

    while time.monotonic() < until:
        call = random.choice([move] * 4 + [os.mkdir, os.rmdir, os.stat, os.listdir, os.chdir, hold])
        counts[call.__name__, outcome(call, path())] += 1
    for fd in held:
        os.close(fd)
    os.chdir("/")
    return counts


def tree(top):
    """Paths with their inode numbers, and with the errors that a walk meets."""
    found = set()
    for path, _, _ in os.walk(top, onerror=lambda error: found.add((error.filename, error.strerror))):
        found.add((os.path.relpath(path, top), os.stat(path).st_ino))
    return found


def test():
    demo = Cluster()
    with demo.second_mount() as other, concurrent.futures.ThreadPoolExecutor(THREADS) as pool:
        for scene in (moved, moved_back, passed_through, removed):
            scene(demo.mnt, other)
        with demo.second_mount("nopins", name="plain") as plain:  # as with an older kernel
            for scene in (removed, removed_here):
                scene(plain, other)
        next_daemon(demo, other)
        spared(demo, other)
        lost_race(demo, other)
        replaced_link(pool, demo.mnt, other)
        claimed(pool, demo.mnt, other)
        turned_over(demo, other)
        until = time.monotonic() + (float(sys.argv[1]) if sys.argv[1:] else 6)
        counts = sum(pool.map(storm, [demo.mnt, other] * (THREADS // 2), [until] * THREADS), collections.Counter())
        wrong = {what: count for what, count in counts.items() if what[1] not in LOCAL_ERRORS | {"ok"}}
        check(not wrong, f"of {sum(counts.values())} calls: {wrong}")
        one, two = tree(demo.mnt), tree(other)
        check(one == two, f"both mounts have the same tree; only one has {sorted(one - two)}, only the other {sorted(two - one)}")
    note(f"{sum(counts.values())} calls, {counts['move', 'ok']} moves")


cluster.main(test)
