# SPDX-License-Identifier: MIT
"""What a program has without an open file outlives its last name, and no longer than the program has it (front/fuse/pins.c).

usage: pins.py [ROUNDS of the race]
"""
import ctypes
import os
import select
import signal
import struct
import sys
import time

import cluster
from cluster import Cluster, check, outcome, put, read, run, wait_for

SMALL, LARGE = b"small", bytes(range(256)) * 4096
IN_DELETE_SELF, IN_DONT_FOLLOW = 0x400, 0x2000000


class Census:
    """The inodes that servers have, beyond those that they had at first."""

    def __init__(self, top):
        self.top, self.before = top, 0
        self.before = self.count()

    def count(self):
        figures = os.statvfs(self.top)
        return figures.f_files - figures.f_ffree - self.before

    def settles(self, count, what, seconds=10):
        """A witness is removed last. So all that is not pinned has had its time when the count is right."""
        put(f"{self.top}/witness", b"")
        os.unlink(f"{self.top}/witness")
        wait_for(lambda: self.count() == count, seconds, f"{count} inodes {what}")


def hold(path):
    return os.open(path, os.O_PATH | os.O_NOFOLLOW)


def again(fd):
    return f"/proc/self/fd/{fd}"


def replace(path):
    put(f"{path}.new", b"new")
    os.rename(f"{path}.new", path)


def files(census, here, there):
    """No lease is left when the name goes, and the last change is news to the holder."""
    for data in SMALL, LARGE:
        for remove in os.unlink, replace:
            put(f"{there}/file", b"old")
            held = hold(f"{here}/file")
            put(f"{there}/file", data)
            if data == LARGE:
                os.setxattr(f"{there}/file", "user.kept", b"yes")
            os.chmod(f"{there}/file", 0o705)
            remove(f"{there}/file")
            if remove is replace:
                os.unlink(f"{there}/file")
            census.settles(1, "with a file that is held")
            shown = os.fstat(held)
            check((shown.st_nlink, shown.st_size, shown.st_mode & 0o777) == (0, len(data), 0o705), f"after {remove.__name__}: {shown}")
            check(read(again(held)) == data, "a removed file has its bytes")
            check(os.listxattr(again(held)) == ["user.kept"] * (data == LARGE), "it has its extended attributes")
            check(outcome(lambda: os.link(again(held), f"{here}/back", follow_symlinks=True, src_dir_fd=held)) == "ENOENT", "it gets no name")
            os.close(held)
            census.settles(0, "after its close")


def others(census, here, there):
    os.mkdir(f"{there}/dir"), os.symlink("far/away", f"{there}/link"), os.mkfifo(f"{there}/pipe")
    folder, link, pipe = held = [hold(f"{here}/{name}") for name in ("dir", "link", "pipe")]
    os.chmod(f"{there}/dir", 0o705), os.chmod(f"{there}/pipe", 0o604)
    os.setxattr(f"{there}/dir", "user.kept", b"yes")
    os.rmdir(f"{there}/dir"), os.unlink(f"{there}/link"), os.unlink(f"{there}/pipe")
    census.settles(3, "with a directory, a link and a pipe that are held")
    check([(os.fstat(fd).st_nlink, os.fstat(fd).st_mode & 0o777) for fd in held] == [(0, 0o705), (0, 0o777), (0, 0o604)], "their last modes")
    check(os.getxattr(again(folder), "user.kept") == b"yes", "a removed directory has its extended attributes")
    check(outcome(lambda: os.mkdir("new", dir_fd=folder)) == "ENOENT" and os.listdir(again(folder)) == [], "it stays empty")
    check(outcome(lambda: os.open(".", os.O_TMPFILE | os.O_RDWR, dir_fd=folder)) == "EPERM", "O_TMPFILE in it, as on ext4")
    check(os.readlink("", dir_fd=link) == "far/away", "a removed link has its target")
    for fd in held:
        os.close(fd)
    census.settles(0, "after their close")


def open_elsewhere(census, here, there):
    """Servers tell nobody of a file while it is open."""
    put(f"{there}/open", SMALL)
    held = hold(f"{here}/open")
    with open(f"{there}/open", "rb"):
        os.unlink(f"{there}/open")
        check(outcome(read, again(held)) == SMALL, "a removed file that another mount has open")
        check(outcome(os.truncate, again(held), len(SMALL)) == "ok", "it can be cut")
    census.settles(1, "after that one's close")
    check(outcome(read, again(held)) == SMALL, "the same file after that close")
    os.close(held)
    census.settles(0, "after both closes")


def both(census, here, there):
    """It is one file on two mounts, until the last holder lets go."""
    put(f"{here}/both", SMALL)
    one, other = hold(f"{here}/both"), hold(f"{there}/both")
    os.unlink(f"{here}/both")
    census.settles(1, "with two holders")
    put(again(one), LARGE)
    os.close(one)
    census.settles(1, "with one holder")
    check(read(again(other)) == LARGE, "one holder sees what the other one has written")
    os.close(other)
    census.settles(0, "without holders")


def bound(demo, census, there):
    """A container has a file of settings by a bind mount, and somebody edits that file."""
    inside = f"{demo.scratch}/settings"
    put(inside, b""), put(f"{there}/settings", SMALL)
    run("mount", "--bind", f"{demo.mnt}/settings", inside)
    try:
        run("sed", "-i", "s/small/edited/", f"{there}/settings")
        census.settles(2, "with a file that is bound")
        check((read(inside), read(f"{demo.mnt}/settings")) == (SMALL, b"edited"), "a bind mount goes on with the old file")
    finally:
        run("umount", inside)
    os.unlink(f"{there}/settings")
    census.settles(0, "after the unmount")


def old_names(demo, census, there):
    """A relaxed mount comes to pinned inodes by its old names. It has to look them up again."""
    os.mkdir(f"{there}/dir"), put(f"{there}/file", SMALL)
    held = [hold(f"{there}/{name}") for name in ("dir", "file")]
    with demo.second_mount("coherence=lazy:60", name="lazy") as lazy:
        os.stat(f"{lazy}/dir"), os.stat(f"{lazy}/file")
        os.rmdir(f"{there}/dir"), os.mkdir(f"{there}/dir"), replace(f"{there}/file")
        census.settles(4, "with two that are replaced")
        check(outcome(put, f"{lazy}/dir/new", b"") == "ok", "a name in a directory that was made anew")
        os.chmod(f"{lazy}/file", 0o705)
        check(os.stat(f"{there}/file").st_mode & 0o777 == 0o705, "the new file has the mode")
    for fd in held:
        os.close(fd)
    run("rm", "-r", f"{there}/dir", f"{there}/file")
    census.settles(0, "after their close")


def only_cached(census, here, there):
    """The kernel has old names, second names and names that do not exist. They keep nothing."""
    for number in range(20):
        os.makedirs(f"{there}/tree/{number}/deep")
        put(f"{there}/tree/{number}/deep/file", LARGE if number == 0 else SMALL)
        os.link(f"{there}/tree/{number}/deep/file", f"{there}/tree/{number}/second")
        read(f"{here}/tree/{number}/deep/file"), read(f"{here}/tree/{number}/second")
        check(not os.path.exists(f"{here}/tree/{number}/deep/absent"), "a name that was never made")
    wait_for(lambda began=time.monotonic(): time.monotonic() > began + 1.2, 5, "the leases to end")
    for number in range(0, 20, 2):
        os.rename(f"{there}/tree/{number}/deep/file", f"{there}/tree/{number}/moved")
        os.rename(f"{there}/tree/{number}/deep", f"{there}/tree/deep{number}")
    run("rm", "-r", f"{there}/tree")
    census.settles(0, "after a tree that was only cached")


def watched(census, here, there):
    """A watch keeps no inode. Its program hears of the end. Half of the names are still leased when they go."""
    libc = ctypes.CDLL(None)
    watcher, watches = libc.inotify_init(), set()

    def watch_all(top):
        os.makedirs(f"{there}/{top}/deep"), put(f"{there}/{top}/file", LARGE)
        os.mkfifo(f"{there}/{top}/pipe"), os.symlink("file", f"{there}/{top}/link")
        for name in ".", "deep", "file", "pipe", "link":
            watches.add(libc.inotify_add_watch(watcher, f"{here}/{top}/{name}".encode(), IN_DELETE_SELF | IN_DONT_FOLLOW))
    watch_all("old")
    wait_for(lambda began=time.monotonic(): time.monotonic() > began + 1.2, 5, "the leases to end")
    watch_all("new")
    check(len(watches) == 10 and -1 not in watches, f"the watches: {watches}")
    run("rm", "-r", f"{there}/new", f"{there}/old")
    census.settles(0, "with watches")
    while watches and select.select([watcher], [], [], 5)[0]:
        watches -= {watch for watch, mask, _, _ in struct.iter_unpack("iIII", os.read(watcher, 4096)) if mask == IN_DELETE_SELF}
    check(not watches, f"no IN_DELETE_SELF for the watches {watches}")
    os.close(watcher)


def unmounted(demo, census, there):
    """A container ends, and its mount with it. Servers would keep the pins of a dead mount for 10 s."""
    put(f"{there}/last", LARGE)
    with demo.second_mount(name="brief") as brief:
        held = hold(f"{brief}/last")
        os.unlink(f"{there}/last")
        census.settles(1, "before the unmount")
        os.close(held)
    census.settles(0, "after the unmount", seconds=6)


def failures(demo, census, there):
    """One file is pinned before each failure, and one after it."""
    def kill_daemon():
        pid = demo.mount_pid()
        os.kill(pid, signal.SIGKILL)
        wait_for(lambda: cluster.start_ticks(pid) is None, 5, "the mount's process to end")

    def restart_servers():
        demo.kill_all()
        for node in demo.nodes():
            demo.start(node)
    for fail in kill_daemon, restart_servers:
        for name in "before", "after":
            put(f"{there}/{name}", name.encode())
        held = {name: hold(f"{demo.mnt}/{name}") for name in ("before", "after")}
        os.unlink(f"{there}/before")
        census.settles(2, "before the failure")
        top = os.open(there, os.O_RDONLY)
        os.fsync(top), os.close(top)
        fail()
        os.unlink(f"{there}/after")
        census.settles(2, f"after {fail.__name__}", seconds=40)
        for name, fd in held.items():
            check(outcome(read, again(fd)) == name.encode(), f"the file that was removed {name} {fail.__name__}")
            os.close(fd)
        census.settles(0, "after their close")


def race(census, here, there, rounds):
    """Another user takes a file by O_PATH while each mount replaces it without a pause. He opens it some time later."""
    os.mkdir(f"{here}/race"), put(f"{here}/race/file", SMALL)
    over, ends = os.pipe()

    def replaces(top, name):
        while not select.select([over], [], [], 0)[0]:
            put(f"{top}/race/{name}", SMALL)
            os.rename(f"{top}/race/{name}", f"{top}/race/file")
        return {}

    def holds():
        held, counts = [], {}
        for _ in range(rounds):
            fd = outcome(hold, f"{here}/race/file")
            held += [fd] if isinstance(fd, int) else []
            result = fd if isinstance(fd, str) else outcome(read, again(held[0]))
            counts[result] = counts.get(result, 0) + 1
            if len(held) > 100:
                os.close(held.pop(0))
        return counts
    results = [cluster.as_user(0, [], lambda: replaces(here, "one")), cluster.as_user(0, [], lambda: replaces(there, "other")),
               cluster.as_user(1000, [], holds)]
    try:
        counts = results.pop()()
    finally:
        os.write(ends, b"!")
    for result in results:
        result()
    check(counts == {SMALL: rounds}, f"a file that is held cannot be read: {counts}")
    run("rm", "-r", f"{here}/race")
    census.settles(0, "after the race")


def test():
    cluster.own_mount_table()
    demo = Cluster()
    if "pins: on" not in run(cluster.CLAUDEFS, "mount", "--show", demo.mnt):
        print("this kernel has no FUSE_NOTIFY_PRUNE: skipped")
        sys.exit(cluster.SKIPPED)
    os.chmod(demo.base, 0o755), os.chmod(demo.dir, 0o755)
    with demo.second_mount() as there:
        census = Census(there)
        for scene in files, others:
            scene(census, demo.mnt, there)
            scene(census, there, there)
        for scene in open_elsewhere, both, only_cached, watched:
            scene(census, demo.mnt, there)
        bound(demo, census, there)
        old_names(demo, census, there)
        unmounted(demo, census, there)
        race(census, demo.mnt, there, int(sys.argv[1]) if sys.argv[1:] else 300)
        failures(demo, census, there)


cluster.main(test)
