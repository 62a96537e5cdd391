#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""A mount makes its visits by a place of its own (front/fuse/place.c). They need no place of a user, and keep none busy."""
import contextlib
import ctypes
import os
import select
import shutil
import signal
import subprocess
import sys
import time

import cluster
from appending import STALL_S, stalled
from cluster import CLAUDEFS, Cluster, check, note, outcome, put, run, start_ticks, wait_for
from forks import end, start, state, stopped
from own_mounts import NOBODY, home_of_user

USER = 65534
ROUNDS = 150
CLONE_NEWNS = 0x20000


def root_mount(demo, name):
    return demo.second_mount(name=name)


@contextlib.contextmanager
def user_mount(demo, name):
    place, home = f"{demo.base}/{name}", f"{demo.scratch}/home"
    os.mkdir(place)
    env = {"CLAUDEFS_KEY": shutil.copy(demo.key(), f"{home}/key"), "XDG_STATE_HOME": home}
    for path in place, env["CLAUDEFS_KEY"]:
        os.chown(path, USER, USER)
    run(*NOBODY, CLAUDEFS, "mount", demo.status()["nodes"][0]["addr"], place, "--pid-file", f"{home}/{name}.pid", env={**os.environ, **env})
    shutil.copy(f"{home}/{name}.pid", demo.base)
    try:
        yield place
    finally:
        run("umount", "-l", place, ok=None)


@contextlib.contextmanager
def detached(mount):
    """Only a descriptor leads to it."""
    with mount as place:
        fd = os.open(place, os.O_RDONLY)
    try:
        yield f"/proc/self/fd/{fd}"
    finally:
        os.close(fd)


@contextlib.contextmanager
def unseen_mount(demo, name):
    """/proc shows it no writer."""
    with demo.confined_mount("rw", name) as (top, _), detached(contextlib.nullcontext(top)) as way:
        run("umount", "-l", top)
        yield way


def idle_place(demo, mount, name, slow):
    """A visit waits for an append that goes by a bind mount. Nobody uses the first place. The mount ends with its last one."""
    used = f"{demo.base}/{name}-used"
    os.mkdir(used)
    with mount(demo, name) as top:
        keeper = demo.keeper_pid(name)
        check("by a place of its own" in run(CLAUDEFS, "mount", "--show", top), f"{name}: mount --show tells of the place")
        run("mount", "--bind", top, used)
        try:
            stalled([f"{used}/log", f"{demo.mnt}/log"], slow, os.writev, 1, 2 << 20, after=lambda: run("umount", top))
            check(not holds(cluster.child(cluster.child(keeper)), os.stat(used).st_dev), f"{name}: fuser would show the notifier (Q2)")
            run("umount", used)
        finally:
            run("umount", "-l", used, ok=None)
    wait_for(lambda: not start_ticks(keeper), 5, f"{name}: the mount's end")


def holds(pid, device):
    links = [f"/proc/{pid}/task/{thread}/cwd" for thread in os.listdir(f"/proc/{pid}/task")]
    links += [f"{link[:-3]}fd/{fd}" for link in links for fd in os.listdir(f"{link[:-3]}fd")]
    return any(outcome(lambda: os.stat(link).st_dev) == device for link in links)


def missed_link(here, there):
    """The kernel has not taken the second name of a file. Only a visit by a handle tells it that one is left."""
    fd = os.open(f"{here}/kept", os.O_RDWR)
    os.write(fd, b"a" * 5000)
    os.fstat(fd)
    os.link(f"{there}/kept", f"{there}/added")
    with open(f"{there}/kept", "r+b") as file:
        file.truncate(9000)
    os.unlink(f"{here}/added")
    result = outcome(lambda: os.link(f"/proc/self/fd/{fd}", f"{here}/new", src_dir_fd=fd))
    os.close(fd)
    check(result == "ok", f"{there}: link says {result}")


def may_read(path):
    os.seteuid(USER)
    try:
        return os.access(path, os.R_OK, effective_ids=True)
    finally:
        os.seteuid(0)


def busy_directory(here, there):
    """The kernel drops an answer about a directory that has changed meanwhile. Only a visit by a handle brings the new mode then."""
    dir_fd = os.open(here, os.O_PATH)
    path = f"/proc/self/fd/{dir_fd}"
    works = ["while True: os.mknod(p + '/x'); os.unlink(p + '/x')", "while True: os.stat(p)"]
    programs = [subprocess.Popen([sys.executable, "-c", f"import os, sys\np = sys.argv[1]\nprint(flush=True)\n{work}", path],
                                 stdout=subprocess.PIPE, pass_fds=[dir_fd]) for work in works]
    try:
        for busy in programs:
            busy.stdout.readline()
        wrong = 0
        for mode in (0o711, 0o755) * ROUNDS:
            os.chmod(there, mode)
            wrong += may_read(path) != (mode == 0o755)
        check(all(busy.poll() is None for busy in programs), "the other programs are still at work")
    finally:
        for busy in programs:
            busy.kill()
            busy.communicate()
        os.close(dir_fd)
    check(wrong == 0, f"{there}: {wrong} of {2 * ROUNDS} checks went by the old mode")


def looks(demo, top, name):
    here, there = f"{top}/{name}", f"{demo.mnt}/{name}"
    os.makedirs(f"{here}/busy")
    os.listdir(there)  # so it is not delegated
    os.mknod(f"{here}/kept", 0o644)
    leased = time.monotonic() + 2.5  # what was recalled gets no leases for two seconds
    busy_directory(f"{here}/busy", f"{there}/busy")
    time.sleep(max(0, leased - time.monotonic()))
    missed_link(here, there)


def seek_beside_root(top, there, slow):
    """An unlink has the lock of the root, and waits for an append. lseek needs a visit of another file, which has been cut."""
    def seek():
        run("mount", "-i", "-o", "remount", top)  # Linux drops all names of it that it can
        os.truncate(f"{there}/cut", 1)
        removers.append(start(lambda: os.unlink(f"{top}/second")))
        wait_for(lambda: state(removers[0]) == "D", 20, "the unlink's wait", step=0.001)
        ends.append(outcome(os.lseek, fd, 0, os.SEEK_END))
    removers, ends = [], []
    put(f"{top}/cut", bytes(100))
    put(f"{top}/first", b"")
    os.link(f"{top}/first", f"{top}/second")
    fd = os.open(f"{top}/cut", os.O_RDWR)
    stalled([f"{top}/first", f"{there}/first"], slow, os.writev, 1, 2 << 20, before=seek)
    end(removers[0], "the unlink")
    os.close(fd)
    check(ends == [1], f"lseek beside a locked root gives {ends[0]}")


def next_daemon(demo, name):
    keeper = demo.keeper_pid(name)
    daemon = cluster.child(keeper)
    os.kill(daemon, signal.SIGKILL)
    wait_for(lambda: not start_ticks(daemon), 20, "the end of the daemon", step=0.001)


def has_message(notifier):
    """Does one wait in its socket?"""
    pidfd_getfd, its_socket = 438, 3
    process = os.pidfd_open(notifier)
    fd = ctypes.CDLL(None).syscall(pidfd_getfd, process, its_socket, 0)
    waits = bool(select.select([fd], [], [], 0)[0])
    os.close(fd)
    os.close(process)
    return waits


def ends_with_umount(top, device):
    run("umount", "--no-canonicalize", "--lazy", top)
    wait_for(lambda: not os.path.exists(f"/sys/class/bdi/0:{os.minor(device)}"), 10, f"{top}: the end of the file system")


def end_beside_visit(demo, mount, name):
    """A visit waits for a server, and its program has been killed (V7 in front/fuse/visit.c)."""
    with mount(demo, name) as top, contextlib.ExitStack() as outage:
        notifier = cluster.child(cluster.child(demo.keeper_pid(name)))
        put(f"{demo.mnt}/{name}", bytes(100))
        fd = os.open(f"{top}/{name}", os.O_RDWR)
        device = os.fstat(fd).st_dev
        os.truncate(f"{demo.mnt}/{name}", 1)
        with stopped(notifier):
            seeker = start(lambda: os.lseek(fd, 0, os.SEEK_END))
            wait_for(lambda: has_message(notifier), 20, "a visit", step=0.001)
            os.close(fd)
            outage.enter_context(stopped(demo.pid(1)))
        os.kill(seeker, signal.SIGKILL)
        os.waitpid(seeker, 0)
        ends_with_umount(top, device)


def end_after_next_daemon(demo, top, name):
    """It does not go to the lobby in an outage."""
    device = os.stat(top).st_dev
    with stopped(demo.pid(1)):
        next_daemon(demo, name)
        os.stat(top)  # the daemon gives its last attributes
        time.sleep(STALL_S)
        ends_with_umount(top, device)


def proc_is_idle(demo):
    """As in a chroot."""
    def work():
        check(ctypes.CDLL(None).unshare(CLONE_NEWNS) == 0, "unshare")
        run("mount", "-t", "proc", "proc", "/proc")
        with root_mount(demo, "chroot"):
            run("umount", "/proc")
    end(start(work), "umount of /proc beside a mount")


def test():
    if not cluster.kernel_is_from(5, 15):
        print("Linux mounts no device again: skipped")
        sys.exit(cluster.SKIPPED)
    demo = Cluster(nodes=1, copies=1)
    with demo.second_mount(name="slow", enter=cluster.forbid_own_place) as slow_top:
        check("by the places of users" in run(CLAUDEFS, "mount", "--show", slow_top), "mount --show tells that there is no place")
        put(f"{demo.mnt}/source", b"a")
        slow = f"{slow_top}/source", cluster.child(demo.keeper_pid("slow"))
        idle_place(demo, root_mount, "root", slow)
        with unseen_mount(demo, "unseen") as top:
            stalled([f"{top}/log", f"{demo.mnt}/log"], slow, os.writev, 1, 2 << 20)
        with detached(root_mount(demo, "gone")) as top:
            keeper = demo.keeper_pid("gone")
            next_daemon(demo, "gone")
            looks(demo, top, "gone")
        wait_for(lambda: not start_ticks(keeper), 5, "the end of a detached mount")
        end_beside_visit(demo, root_mount, "silent")
        proc_is_idle(demo)
        if not home_of_user(demo) or subprocess.run([*NOBODY, "unshare", "--user", "--mount", "true"], check=False).returncode != 0:
            note("users cannot mount or make namespaces here: not tried")
            return
        idle_place(demo, user_mount, "user", slow)
        with user_mount(demo, "his") as top:
            seek_beside_root(top, demo.mnt, slow)
            if cluster.kernel_is_from(6, 10):
                next_daemon(demo, "his")
                looks(demo, top, "his")
            end_after_next_daemon(demo, top, "his")
        end_beside_visit(demo, user_mount, "quiet")


cluster.own_mount_table()
cluster.main(test)
