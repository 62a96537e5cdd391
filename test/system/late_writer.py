#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""A writer has read the kernel's old size of a file, and then stands still. Another mount has made the file longer.
The writer's zeroes never replace that mount's bytes, however late they come (front/fuse/tail.c).

The writer waits for the last page, which a READ of the stopped daemon has locked. When the page is free, a real-time
process has the writer's core. Meanwhile a third program brings the new size to the kernel, and stores into the page.
"""
import ctypes
import mmap
import os
import sys
import tempfile
import time

import cluster
from cluster import Cluster, check, run, wait_for
from forks import await_sleep, end, start, state, stopped

PAGE = mmap.PAGESIZE
ROOM_AT = 2 * PAGE
STALL_S = 0.15  # a busy machine may hide the fault, but cannot fail the test


def occupy(core, has_begun, written):
    os.sched_setaffinity(0, {core})
    os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    os.write(has_begun, b"!")
    until = time.monotonic() + STALL_S
    while time.monotonic() < until:
        pass
    os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))
    os.read(written, 1)  # the end of a process writes its mapped pages back


def write(core, fd, offset):
    os.sched_setaffinity(0, {core})
    return os.pwrite(fd, b"c", offset) == 1


# Ways by which a size comes to the kernel. False: the call has given something wrong.
ASKING = {
    "a read": lambda fd, path, page: os.pread(fd, 100, page + 100) == b"b" * 100,
    "fstat": lambda fd, path, page: os.fstat(fd).st_size >= page + 200,
    "stat": lambda fd, path, page: os.stat(path).st_size >= page + 200,
    "an open": lambda fd, path, page: os.close(os.open(path, os.O_RDONLY)),
}


def stall(demo, core, paths, name, offset):
    page = 2 * PAGE
    here, there = (os.open(path, os.O_RDWR | os.O_CREAT) for path in paths)
    os.pwrite(here, b"a" * (page + 100), 0)
    (begun, has_begun), (written, has_written) = os.pipe(), os.pipe()
    with mmap.mmap(here, page + 100) as mapped:
        os.pwrite(here, b"a", 0)  # the next write does not ask for capabilities first
        os.pwrite(there, b"b" * 100, page + 100)
        os.fsync(there)

        def ask_and_store():
            mapped[page]  # the READ has its answer then
            right = ASKING[name](here, paths[0], page)
            mapped[page] = ord("A")
            os.read(written, 1)
            return right

        with stopped(demo.mount_pid()):
            asker = start(ask_and_store)
            await_sleep(asker)
            writer = start(lambda: write(core, here, page + offset))
            await_sleep(writer)
            occupier = start(lambda: occupy(core, has_begun, written))
            os.read(begun, 1)
        try:
            end(writer, "the write")
        finally:
            os.write(has_written, b"!!")
        end(occupier, "the real-time process")
        end(asker, name)
        mapped.flush()
    for who, fd in (("this", here), ("the other", there)):
        got = os.pread(fd, 200, page)
        check(got == b"A" + b"a" * 99 + b"b" * 100, f"after {name}, {who} mount reads {got}")
    for fd in (here, there, begun, has_begun, written, has_written):
        os.close(fd)
    os.unlink(paths[0])


def late_seeker(demo, core, paths):
    """The other mount has cut the file. It changes the file again before the lseek uses its answer (front/fuse/sizes.c)."""
    here, there = (os.open(path, os.O_RDWR | os.O_CREAT) for path in paths)
    os.pwrite(here, b"a" * (2 * PAGE), 0)
    with mmap.mmap(here, PAGE) as mapped:
        os.ftruncate(there, PAGE)
        mapped.madvise(mmap.MADV_RANDOM)  # no READ finds the end
        mapped[0]  # so this mount is told of the next change
    (begun, has_begun), (sought, has_sought) = os.pipe(), os.pipe()

    def seek():
        os.sched_setaffinity(0, {core})
        return os.lseek(here, 0, os.SEEK_END) == PAGE

    with stopped(demo.mount_pid()):
        seeker = start(seek)
        await_sleep(seeker)
        occupier = start(lambda: occupy(core, has_begun, sought))
        os.read(begun, 1)
    time.sleep(STALL_S / 3)  # the answer is there, most likely
    os.pwrite(there, b"b", 0)
    try:
        end(seeker, "lseek after a cut")
    finally:
        os.write(has_sought, b"!")
    end(occupier, "the real-time process")


def zero_range(fd):
    falloc_fl_zero_range = 0x10
    check(ctypes.CDLL(None).fallocate(fd, falloc_fl_zero_range, ctypes.c_int64(100), ctypes.c_int64(100)) == 0, "fallocate has failed")


def late_adder(demo, core, paths, add, leased):
    """A call that adds room has its answer, and stands still. The other mount writes into that room."""
    here, there = (os.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC) for path in paths)
    os.pwrite(here, b"a" * 100, 0)
    (begun, has_begun), (added, has_added) = os.pipe(), os.pipe()

    def add_there():
        os.sched_setaffinity(0, {core})
        add(here)

    with mmap.mmap(here, 100) as mapped:
        mapped[0]
        os.pwrite(here, b"a", 0)  # the call does not ask for capabilities first
        if not leased:
            os.pwrite(there, b"a", 0)
        with stopped(demo.mount_pid()):
            adder = start(add_there)
            await_sleep(adder)
            occupier = start(lambda: occupy(core, has_begun, added))
            os.read(begun, 1)
        wait_for(lambda: state(adder) in "RZ", 30, "the answer", step=0.001)
        os.pwrite(there, b"b" * 50, 100)
        mapped[0] = ord("A")
        try:
            end(adder, "the call that adds room")
        finally:
            os.write(has_added, b"!")
        end(occupier, "the real-time process")
    got = os.pread(there, 300, 0)
    check(got == b"A" + b"a" * 99 + b"b" * 50 + bytes(50), f"after a late call that adds room, the other mount reads {got}")
    for fd in (here, there, begun, has_begun, added, has_added):
        os.close(fd)


def late_room(demo, core, path, add):
    """The same call stands still. Another program here asks for the size, and stores into the new room (T12)."""
    source = os.open(f"{path}-from", os.O_RDWR | os.O_CREAT)
    os.pwrite(source, bytes(PAGE), 0)
    fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC)
    os.pwrite(fd, b"a" * ROOM_AT, 0)
    os.fsync(source)
    os.fsync(fd)
    (begun, has_begun), (added, has_added) = os.pipe(), os.pipe()

    def add_there():
        os.sched_setaffinity(0, {core})
        add(fd, source)

    def store():
        wait_for(lambda: os.fstat(fd).st_size == ROOM_AT + PAGE, 30, "the new size", step=0.001)
        with mmap.mmap(fd, ROOM_AT + PAGE) as mapped:
            mapped[ROOM_AT] = ord("A")

    with stopped(demo.pid(1)):
        adder = start(add_there)
        await_sleep(adder)
        time.sleep(STALL_S / 5)  # the daemon has answered the questions before the call, most likely
        occupier = start(lambda: occupy(core, has_begun, added))
        os.read(begun, 1)
    try:
        end(start(store), "a store before the size that fstat has told")
        end(adder, "the call that adds room")
    finally:
        os.write(has_added, b"!")
    end(occupier, "the real-time process")
    check(os.pread(fd, 2, ROOM_AT) == b"A\0", "the store is in the file")
    for each in (source, fd, begun, has_begun, added, has_added):
        os.close(each)


def other_askers(paths):
    """Calls that ask to check rights get new ones beside a new size. None waits for its own lock."""
    here, there = (os.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC) for path in paths)
    for size, ask in enumerate((lambda: os.setxattr(paths[0], "user.a", b"a"), lambda: os.getxattr(paths[0], "user.a"),
                                lambda: os.link(paths[0], f"{paths[0]}-link"), lambda: os.utime(paths[0]),
                                lambda: os.truncate(paths[0], 100))):
        os.pwrite(there, b"b", size)
        ask()
    for mode in (0o755, 0o644):
        os.fchmod(there, mode)
        os.pwrite(there, b"b", os.fstat(there).st_size)
        check(os.access(paths[0], os.X_OK) == (mode == 0o755), f"access does not go by the new mode {mode:o}")


def link_after_cut(paths):
    """link has the lock of the root. Visits come without it: by a handle, or since Linux has the lobby."""
    here, there = (os.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC) for path in paths)
    os.pwrite(there, b"b" * 100, 0)
    check(os.fstat(here).st_size == 100, "the size that a visit guards")
    os.ftruncate(there, 1)
    linker = start(lambda: os.link(paths[0], f"{paths[0]}-link"))
    wait_for(lambda: state(linker) == "Z", 20, "link")
    end(linker, "link")
    found = os.fstat(here)
    check((found.st_size, found.st_nlink, os.pread(here, 100, 0)) == (1, 2, b"b"), f"after link: {found}")


def link_after_chmod(paths):
    """This is the first visit of the file. It gets past the lock of the root, too."""
    here = os.open(paths[0], os.O_RDWR | os.O_CREAT)
    os.pwrite(here, b"a", 0)
    os.chown(paths[1], 1, 1)
    began = time.monotonic()
    os.link(paths[0], f"{paths[0]}-link")
    check(time.monotonic() - began < 0.95, "link has waited for a visit in vain")
    os.close(here)


def by_name(demo, there):
    """A mount that may not open handles, and has no place of its own."""
    place = f"{demo.base}/plain"
    os.mkdir(place)
    run("setpriv", "--bounding-set", "-dac_read_search", cluster.CLAUDEFS, "mount", demo.status()["nodes"][0]["addr"], place,
        env=demo.env, enter=cluster.forbid_own_place)
    try:
        link_after_cut([f"{place}/tail-named", f"{there}-named"])
        link_after_chmod([f"{place}/tail-lobby", f"{there}-lobby"])
    finally:
        run("umount", "-l", place)


def elsewhere(demo, core, there):
    """Visits find a mount that is covered at its first place."""
    with tempfile.TemporaryDirectory(prefix="claudefs moved ") as place:
        run("mount", "--bind", demo.mnt, place)
        run("mount", "--make-private", place)
        run("mount", "-t", "tmpfs", "cover", demo.mnt)
        try:
            stall(demo, core, [f"{place}/tail", there], "fstat", 300)
        finally:
            run("umount", demo.mnt, place)


def test():
    cores = os.sched_getaffinity(0)
    if len(cores) < 2 or os.waitpid(start(lambda: os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))), 0)[1]:
        print("no second core, or no real-time processes here: skipped")
        sys.exit(cluster.SKIPPED)
    core = cores.pop()
    os.sched_setaffinity(0, cores)  # also for the cluster
    demo = Cluster(nodes=1, copies=1)
    with demo.second_mount() as other:
        paths = [f"{mnt}/tail" for mnt in (demo.mnt, other)]
        for number, name in enumerate(ASKING):
            stall(demo, core, paths, name, (2 * PAGE, 300)[number % 2])
        late_seeker(demo, core, paths)
        for add in (lambda fd: os.ftruncate(fd, 200), lambda fd: os.posix_fallocate(fd, 0, 200), zero_range):
            for leased in (False, True):
                late_adder(demo, core, [f"{path}-added" for path in paths], add, leased)
        for add in (lambda fd, source: os.ftruncate(fd, ROOM_AT + PAGE), lambda fd, source: os.posix_fallocate(fd, ROOM_AT, PAGE),
                    lambda fd, source: os.copy_file_range(source, fd, PAGE, 0, ROOM_AT)):
            late_room(demo, core, f"{paths[0]}-room", add)
        other_askers([f"{path}-asked" for path in paths])
        link_after_cut([f"{path}-cut" for path in paths])
        if os.geteuid() == 0:
            link_after_chmod([f"{path}-owned" for path in paths])
            by_name(demo, paths[1])
        elsewhere(demo, core, paths[1])


cluster.main(test)
