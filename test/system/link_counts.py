#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""A file loses a name and has another one. link(2) works, whatever count of links the kernel had (front/fuse/links.c).

A call waits for the stopped daemon. When it has its answer, a real-time process has its core.
"""
import contextlib
import ctypes
import errno
import mmap
import os
import stat
import sys
import time

import cluster
from cluster import Cluster, check, read_text, wait_for
from forks import await_sleep, end, start, stopped

LIBC = ctypes.CDLL(None)
AT_EMPTY_PATH, AT_STATX_FORCE_SYNC, STATX_NLINK = 0x1000, 0x2000, 4
LATE_S = 0.05  # more than ANSWER_LATE_NS
HOLD_MAX_S = 2  # a busy machine may hide the fault, but cannot fail the test


def on_core(core, priority):
    os.sched_setaffinity(0, {core})
    os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(priority))


@contextlib.contextmanager
def standing_still(demo, core, prepare, call, function):
    """The call stands still after its answer, in that function of Linux. prepare() spares it other requests."""
    flags = mmap.mmap(-1, 2)

    def occupy():
        on_core(core, 2)
        flags[0] = 1
        until = time.monotonic() + HOLD_MAX_S
        while not flags[1] and time.monotonic() < until:
            pass
    prepare()
    with stopped(demo.mount_pid()):
        caller = start(lambda: (on_core(core, 1), call()))
        await_sleep(caller)
        if function not in read_text(f"/proc/{caller}/stack"):
            print(f"the call does not wait in {function}: this scene shows nothing")
        holder = start(occupy)
        wait_for(lambda: flags[0], 30, "a process to take the core", step=0.001)
    try:
        yield
    finally:
        flags[1] = 1
        end(holder, "the holder of the core")
        end(caller, "the call")


class File:
    """It has the names "kept" and "lost/name". We have it by O_PATH."""

    def __init__(self, demo, other, core, scene, kind):
        self.demo, self.core = demo, core
        self.here, self.there = f"{demo.mnt}/{scene}", f"{other}/{scene}"
        os.makedirs(f"{self.here}/lost")
        os.listdir(self.there), os.listdir(f"{self.there}/lost")  # so they are not delegated
        os.mknod(f"{self.here}/kept", kind | 0o644)
        self.fd = os.open(f"{self.here}/kept", os.O_PATH)
        self.lost = f"{self.here}/lost/name"
        os.link(f"{self.here}/kept", self.lost)

    @contextlib.contextmanager
    def losing(self, looks):
        def prepare():
            for name in looks:
                os.stat(f"{self.here}/{name}")
        with standing_still(self.demo, self.core, prepare, lambda: os.unlink(self.lost), "fuse_unlink"):
            wait_for(lambda: os.stat(f"{self.there}/kept").st_nlink == 1, 30, "the removal", step=0.001)
            yield

    def ask(self):
        """The kernel asks for the attributes."""
        check(LIBC.statx(self.fd, b"", AT_EMPTY_PATH | AT_STATX_FORCE_SYNC, STATX_NLINK, ctypes.create_string_buffer(256)) == 0, "statx")

    def links(self):
        """Does link(2) work? Linux asks for no attributes by a descriptor."""
        try:
            os.link(f"/proc/self/fd/{self.fd}", f"{self.here}/new", src_dir_fd=self.fd)
        except OSError as error:
            check(error.errno == errno.ENOENT, f"link: {error}")
            return False
        finally:
            os.close(self.fd)
        return True


def late_stat(file):
    with file.losing(["lost/name"]):
        time.sleep(LATE_S)
        file.ask()


def other_name_last(file):
    """The mount remembers only the last name of a file."""
    with file.losing(["lost/name", "kept"]):
        file.ask()


def new_mode(file):
    with file.losing(["lost/name"]):
        os.chmod(f"{file.there}/kept", 0o600)
        file.ask()


def added_meanwhile(file):
    with file.losing(["lost/name"]):
        os.link(f"{file.there}/kept", f"{file.there}/added")
        second = start(lambda: os.unlink(f"{file.here}/added"))
        wait_for(lambda: os.waitid(os.P_PID, second, os.WEXITED | os.WNOHANG | os.WNOWAIT) or
                 "rwsem_down_write" in read_text(f"/proc/{second}/stack"), 30, "the second call to wait for the file", step=0.001)
    end(second, "the second call")


def added_and_resized(size):
    """No thread stands still. The kernel is to drop an answer about a name with a new size of a file that is open for writing."""
    def scene(file):
        os.unlink(file.lost)
        path_fd, file.fd = file.fd, os.open(f"{file.here}/kept", os.O_RDWR)
        os.close(path_fd)
        os.write(file.fd, b"a" * 5000)
        os.fstat(file.fd)
        os.link(f"{file.there}/kept", f"{file.there}/added")
        with open(f"{file.there}/kept", "r+b") as there:
            there.truncate(size)
        os.unlink(f"{file.here}/added")
    scene.__name__ = f"added_and_resized_{size}"
    return scene


def test():
    cores = os.sched_getaffinity(0)
    if len(cores) < 2 or os.geteuid() != 0 or os.waitpid(start(lambda: on_core(min(cores), 2)), 0)[1]:
        print("no second core, or no real-time processes of root here: skipped")
        sys.exit(cluster.SKIPPED)
    core = cores.pop()
    os.sched_setaffinity(0, cores)  # also for the cluster
    demo = Cluster(nodes=1, copies=1)
    with demo.second_mount() as other:
        races = late_stat, other_name_last, new_mode, added_meanwhile
        scenes = [(scene, stat.S_IFREG) for scene in (*races, added_and_resized(9000), added_and_resized(100))]
        scenes += [(scene, stat.S_IFIFO) for scene in races]
        files = [File(demo, other, core, f"{scene.__name__}-{kind:o}", kind) for scene, kind in scenes]
        time.sleep(2.5)  # what was recalled gets no leases for two seconds
        failed = []
        for (scene, _), file in zip(scenes, files):
            scene(file)
            if not file.links():
                failed.append(os.path.basename(file.here))
        check(not failed, f"link says ENOENT after {failed}")


cluster.main(test)
