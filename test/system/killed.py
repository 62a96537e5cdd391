# SPDX-License-Identifier: MIT
"""A program is killed in a call while the server stands still. Its call has happened or not, and harms nobody who comes
later (client/dropped.c). A program that is only stopped in a slow call does not notice.

killed.py SECONDS kills programs at random for so long.
"""
import ctypes
import errno
import fcntl
import functools
import itertools
import os
import random
import signal
import sys
import time

import cluster
from cluster import Cluster, check, note, put, read, refused, say, wait_for
from forks import await_sleep, end, meanwhile, start, stopped

MIB = 1 << 20
OLD, NEW = b"o" * 20000, b"n" * 9000
VICTIMS = 6
LIBC = ctypes.CDLL(None, use_errno=True)


def kill_in(server, call, then=lambda: None):
    """The next program comes while the server still has not seen the request."""
    with stopped(server):
        first = start(call)
        await_sleep(first)
        os.kill(first, signal.SIGKILL)
        os.waitpid(first, 0)
        second = start(then)
        await_sleep(second)
    end(second, "the next program")


def written(path, flags):
    """A descriptor of a file whose write lease the mount has."""
    fd = os.open(path, flags | os.O_CREAT)
    for _ in range(2):
        os.pwrite(fd, OLD, 0)
        os.fsync(fd)
    return fd


def same_everywhere(fd, paths, *allowed):
    os.fsync(fd)
    here, there = map(read, paths)
    os.close(fd)
    check(there in allowed, f"the other mount reads {len(there)} bytes of {set(there)}")
    check(here == there, f"this mount reads {len(here)} bytes of {set(here)}, the other one {len(there)}")


def truncation(server, paths, flags=os.O_WRONLY):
    fd = written(paths[0], flags)
    kill_in(server, lambda: os.ftruncate(fd, 0), lambda: os.pwrite(fd, NEW, 0))
    same_everywhere(fd, paths, NEW, NEW + OLD[len(NEW):])


def truncation_of_pages(server, paths):
    truncation(server, paths, os.O_RDWR)


def truncation_before_append(server, paths):
    fd = written(paths[0], os.O_WRONLY | os.O_APPEND)
    kill_in(server, lambda: os.ftruncate(fd, 0), lambda: os.write(fd, NEW))
    same_everywhere(fd, paths, NEW, OLD + OLD + NEW)


def write_behind_the_end(server, paths):
    """With a writer on each mount, a write waits for the server."""
    other, fd = written(paths[1], os.O_WRONLY), written(paths[0], os.O_WRONLY)
    for each in (other, fd, other, fd):
        os.pwrite(each, OLD, 0)
    kill_in(server, lambda: os.pwrite(fd, NEW, len(OLD)))
    seen = read(paths[0])
    os.ftruncate(fd, MIB)
    os.close(other)
    same_everywhere(fd, paths, seen.ljust(MIB, b"\0"))


def shared_descriptor(server, paths):
    fd = written(paths[0], os.O_WRONLY)
    kill_in(server, lambda: fcntl.flock(fd, fcntl.LOCK_EX), lambda: os.pwrite(fd, NEW, len(OLD)))
    fcntl.flock(fd, fcntl.LOCK_UN)
    same_everywhere(fd, paths, OLD + NEW)


def is_free(file):
    return refused(fcntl.lockf, file, fcntl.LOCK_EX | fcntl.LOCK_NB) == "done"


def lock_of_the_dead(server, paths):
    with open(written(paths[0], os.O_WRONLY), "wb") as here, open(paths[1], "ab") as there:
        kill_in(server, lambda: fcntl.lockf(here, fcntl.LOCK_EX))
        os.close(os.open(paths[0], os.O_RDONLY))  # the server has seen the lock by now
        wait_for(lambda: is_free(there), 10, "the lock to end")


def names(server, paths):
    for call in (os.mkdir, os.rmdir, lambda path: os.open(path, os.O_CREAT), os.unlink):
        os.path.exists(paths[0])
        kill_in(server, lambda: call(paths[0]), lambda: os.utime(os.path.dirname(paths[0])))
        check(os.path.exists(paths[0]) == os.path.exists(paths[1]), f"the mounts differ after {call}")


def signals(server, paths):
    """By the C library, because Python repeats a call after EINTR."""
    put(paths[1], OLD)
    fd = os.open(paths[0], os.O_WRONLY)

    def handles_it():
        signal.signal(signal.SIGINT, lambda *_: None)
        return LIBC.ftruncate(fd, 0) < 0 and ctypes.get_errno() == errno.EIO

    with stopped(server):
        paused = start(lambda: LIBC.open(paths[0].encode(), os.O_RDONLY) >= 0)
        await_sleep(paused)
        os.kill(paused, signal.SIGSTOP)
        interrupted = start(handles_it)
        await_sleep(interrupted)
        os.kill(interrupted, signal.SIGINT)
        end(interrupted, "a call that Ctrl-C ends")  # the other one has waited longer
    os.kill(paused, signal.SIGCONT)
    end(paused, "the call of a stopped program")
    os.close(fd)


# ---- at random -------------------------------------------------------------------------------


def some_change(dice, fd, path):
    at, count = (dice.randrange(1, dice.choice((3000, 50000, 6 * MIB))) for _ in range(2))
    data = bytes([dice.randrange(1, 256)]) * min(count, MIB)
    dice.choice((lambda: os.pwrite(fd, data, at),
                 lambda: os.ftruncate(fd, at),
                 lambda: os.fsync(fd),
                 lambda: os.pread(fd, count, 0),
                 lambda: LIBC.fallocate(fd, dice.choice((0, 3, 0x10)), ctypes.c_int64(at), ctypes.c_int64(count)),
                 lambda: os.copy_file_range(fd, fd, count, 0, count + at),
                 lambda: fcntl.lockf(fd, dice.choice((fcntl.LOCK_EX, fcntl.LOCK_UN))),
                 lambda: put(path, data),
                 lambda: os.link(path, f"{path}.a"),
                 lambda: os.rename(f"{path}.a", f"{path}.b"),
                 lambda: os.unlink(f"{path}.b")))()


def victim(path, seed, begun):
    dice = random.Random(seed)
    fd = os.open(path, os.O_CREAT | dice.choice((os.O_RDWR, os.O_WRONLY, os.O_RDWR | os.O_APPEND)))
    warm = dice.randrange(10)
    for step in itertools.count():
        if step == warm:
            os.write(begun, b"!")
        refused(some_change, dice, fd, path)


def follower(paths):
    """What it sees stays true. It has no lock while it works, because that would wait for the dead one's call."""
    try:
        seen = read(paths[0])
        fd = os.open(paths[0], os.O_WRONLY)
        os.pwrite(fd, NEW, len(seen) + MIB)
        same_everywhere(fd, paths, seen + bytes(MIB) + NEW)
        with open(paths[1], "ab") as there:
            wait_for(lambda: is_free(there), 20, "the lock to end")
    except (cluster.Failure, OSError) as error:
        say(f"{paths[0]}: {error!r}")
        raise


def storm(seconds):
    """Each program has a file of its own. One server of three stands still while they are killed."""
    demo = Cluster()
    until, kills = time.monotonic() + seconds, 0
    begun, has_begun = os.pipe()
    with demo.second_mount() as other:
        for number in range(VICTIMS):
            os.mkdir(f"{demo.mnt}/{number}")
        while time.monotonic() < until:
            files = [random.sample([f"{mnt}/{number}/file" for mnt in (demo.mnt, other)], 2) for number in range(VICTIMS)]
            victims = [start(functools.partial(victim, paths[0], random.random(), has_begun)) for paths in files]
            for _ in victims:
                os.read(begun, 1)
            with stopped(random.choice(demo.pids(mount=False))):
                for pid in victims:
                    await_sleep(pid)
                    os.kill(pid, signal.SIGKILL)
                for pid in victims:
                    os.waitpid(pid, 0)
                followers = [start(functools.partial(follower, paths)) for paths in files]
            for pid in followers:
                end(pid, "the next program")
            kills += VICTIMS
    note(f"{kills} programs were killed")


def test():
    demo = Cluster(nodes=1, copies=1)
    server = demo.pid(1)
    with demo.second_mount() as other:
        def paths(scene):
            return [f"{mnt}/{scene.__name__}" for mnt in (demo.mnt, other)]
        for scene in (truncation, truncation_of_pages, truncation_before_append, write_behind_the_end,
                      shared_descriptor, lock_of_the_dead, names):
            say(scene.__name__)
            scene(server, paths(scene))
        with meanwhile(signals, server, paths(signals)):
            storm(float(sys.argv[1]) if len(sys.argv) > 1 else 5)


cluster.main(test)
