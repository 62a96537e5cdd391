#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Relaxed modes save requests, and keep their bounds: by open flag, by connection, and by mount option.

The server counts the requests. A mount that has asked for nothing makes the changes, and judges the times. What must
be stale has a bound of an hour, and what must be new is read after the bound, so load changes no result.
"""
import contextlib
import ctypes
import io
import itertools
import os
import sys
import time

import cluster
from cluster import BUILD, CLAUDEFS, ROOT, check, note, raises, run
from web import Metrics, eventually, pages

ROUNDS, BLOCK, HOUR, BOUND = 30, 8192, 3600, 0.4


class Asked:
    """with asked("lookup") as count: ...; then count[0] is how many such requests the server has had."""

    def __init__(self, demo):
        self.url = pages(demo)[1] + "metrics"

    def total(self, ops):
        metrics = Metrics(self.url)
        check(set(metrics.values("reactor_up")) == {1}, "all reactors are in the answer")
        return sum(int(metrics.sum("request_duration_seconds_count", op=op)) for op in ops)

    @contextlib.contextmanager
    def __call__(self, *ops):
        count = [-eventually(lambda: self.total(ops))]
        yield count
        count[0] += eventually(lambda: self.total(ops))


def put(path, data, mode="wb"):
    with open(path, mode) as file:
        file.write(data)


def get(path):
    with open(path, "rb") as file:
        return file.read()


def times_of(path):
    found = os.stat(path)
    return found.st_mtime_ns, found.st_ctime_ns


def no_times(demo, asked, name, opener):
    """How many changes of the inode the overwrites of a database cost. opener: returns an unbuffered file."""
    path = f"{demo.mnt}/{name}"
    put(path, bytes(4 * BLOCK))

    def overwrite(number):
        file.seek(BLOCK)
        file.write(bytes([number]) * BLOCK)

    with opener(name) as file, open(path, "rb", 0) as watcher:
        with asked("grow") as count:
            for number in range(ROUNDS):
                overwrite(number)
                os.fsync(file.fileno()) if isinstance(file, io.FileIO) else file.fsync()
        for number in (100, 101, 102):  # whoever has looked can tell that the file has changed since
            before = times_of(path)
            overwrite(number + 100)
            overwrite(number)
            check(all(new > old for new, old in zip(times_of(path), before)), f"{name}: the times have moved")
            check(os.pread(watcher.fileno(), 1, BLOCK) == bytes([number]), f"{name}: the other mount has the bytes")
    return count[0]


def snapshot(demo, fs):
    """A snapshot does not end the write lease. Its restore finds changed files by their times."""
    demo.claudefs("volume", "create", "/volume")
    put(demo.mnt + "/volume/file", bytes(BLOCK))
    with fs.open("/volume/file", "r+b", 0, times=False) as file:
        file.pwrite(b"old", 0)
        demo.claudefs("snapshot", "create", "/volume", "then")
        for _ in range(2):
            file.pwrite(b"new", 0)
    check(times_of(demo.mnt + "/volume/file") > times_of(demo.mnt + "/volume/.snapshots/then/file"), "newer than then")


def times(demo, asked, connect):
    with connect() as fs, connect(times=False) as loose, demo.second_mount("notimes") as mnt:
        check("only the first" in run(CLAUDEFS, "mount", "--show", mnt), "the mount says so")
        counts = {name: no_times(demo, asked, name, opener) for name, opener in (
            ("exact", lambda name: fs.open(name, "r+b", 0)),
            ("flag", lambda name: fs.open(name, "r+b", 0, times=False)),
            ("connection", lambda name: loose.open(name, "r+b", 0)),
            ("mount", lambda name: open(f"{mnt}/{name}", "r+b", 0)))}
        with fs.open("exact", "r+b", 0):  # it wants its times
            counts["beside"] = no_times(demo, asked, "exact", lambda name: fs.open(name, "r+b", 0, times=False))
        note(f"changes of the inode for {ROUNDS} overwrites with fsync: {counts}")
        check(min(counts["exact"], counts["beside"]) >= ROUNDS, "each fsync sends the time")
        check(max(counts["flag"], counts["connection"], counts["mount"]) < ROUNDS * 2 / 3, "no times saves that")

        os.utime(demo.mnt + "/flag", (1, 2))
        with fs.open("flag", "rb", 0, times=False) as file:
            file.read()
            check(file.stat().st_atime_ns == 10**9, "a read changes no time")
        snapshot(demo, fs)


def savings(demo, asked, connect):
    path, counts = "/a/b/c/file", {}
    os.makedirs(demo.mnt + "/a/b/c")
    put(demo.mnt + path, bytes(BLOCK))
    with connect(stale_seconds=HOUR) as fs, connect(stale=True, stale_seconds=HOUR) as loose:
        for name, look in (("stat", lambda: fs.stat(path)), ("stale stat", lambda: loose.stat(path)),
                           ("open", lambda: fs.open(path).close()),
                           ("stale open", lambda: fs.open(path, stale=True).close())):
            with asked("lookup", "getattr", "walk") as counts[name]:
                for _ in range(ROUNDS):
                    look()
        for name, stale in (("read", False), ("stale read", True)):
            with fs.open(path, "rb", 0, stale=stale) as file, open(demo.mnt + path, "ab", 0) as writer:
                with asked("getattr", "grow") as counts[name]:
                    for _ in range(ROUNDS):
                        writer.write(b"more")
                        file.pread_into(bytearray(10), 0)
    with demo.second_mount(f"coherence=lazy:{HOUR}s") as mnt:
        for name, top in (("mount", demo.mnt), ("stale mount", mnt)):
            with connect(stale=True) as fs, fs.open(path, "ab", 0) as writer:
                with asked("lookup", "getattr") as counts[name]:
                    for _ in range(ROUNDS):
                        writer.write(b"more")
                        os.stat(top + path)
    counts = {name: count for name, (count,) in counts.items()}
    note(f"requests for {ROUNDS} calls: {counts}")
    for name in ("stat", "open", "read", "mount"):
        check(counts[name] >= ROUNDS and counts["stale " + name] < counts[name] / 2, f"a stale {name} saves requests")


def own_changes(demo, connect):
    """What a connection has done itself is never stale, and it changes nothing by an old name."""
    os.makedirs(demo.mnt + "/own/dir")
    with connect(stale=True, stale_seconds=HOUR) as fs:
        raises(FileNotFoundError, fs.stat, "/own/dir/file")
        put(demo.mnt + "/own/dir/file", b"1")
        check(fs.stat("/own/dir/file").st_size == 1, "a new file is found at once")
        with fs.open("/own/dir/file", "ab", 0) as file:
            file.write(bytes(BLOCK))
            check(fs.stat("/own/dir/file").st_size == file.stat().st_size == BLOCK + 1, "its own write")
        fs.chmod("/own/dir/file", 0o600)
        check(fs.stat("/own/dir/file").st_mode & 0o777 == 0o600, "its own chmod")
        fs.rename("/own/dir", "/own/moved")
        raises(FileNotFoundError, fs.stat, "/own/dir/file")

        old = fs.stat("/own/moved/file").st_ino
        os.rename(demo.mnt + "/own/moved", demo.mnt + "/own/kept")
        os.mkdir(demo.mnt + "/own/moved")
        put(demo.mnt + "/own/moved/file", b"new")
        check(fs.stat("/own/moved/file").st_ino == old, "the name is stale")
        fs.open("/own/moved/file", "w").close()
        fs.unlink("/own/moved/file")
        check(os.listdir(demo.mnt + "/own/moved") == [] and len(get(demo.mnt + "/own/kept/file")) == BLOCK + 1,
              "changes have gone by the true name")

        put(demo.mnt + "/own/replaced", b"old")
        fs.stat("/own/replaced")
        os.unlink(demo.mnt + "/own/replaced")
        put(demo.mnt + "/own/replaced", b"new")

        def reads_new():  # the old inode lives until the mount has said that it is closed
            with fs.open("/own/replaced") as file:
                check(file.read() == "new", "a name that leads nowhere is asked for again")
        eventually(reads_new)


def bound(demo, connect):
    """Each look is used all the time, since a use must not renew it."""
    top = demo.mnt + "/bound"
    os.makedirs(top + "/dir")
    for name, data in (("small", b"0"), ("large", bytes(BLOCK)), ("dir/file", b"0")):
        put(f"{top}/{name}", data)

    def pread(file, offset):
        data = bytearray(1)
        return bytes(data[:file.pread_into(data, offset)])

    def opened(file):
        with file:
            return file.read()

    with contextlib.ExitStack() as stack:
        keep = stack.enter_context
        fs, loose = keep(connect(stale_seconds=BOUND)), keep(connect(stale=True, stale_seconds=BOUND))
        mnt = keep(demo.second_mount(f"coherence=lazy:{int(BOUND * 1000)}ms"))
        files = [[keep(one.open("/bound/" + name, "rb", 0, stale=one is fs)) for name in ("small", "large")]
                 for one in (fs, loose)]
        mounted = keep(open(mnt + "/bound/large", "rb", 0))
        writer = keep(open(top + "/large", "ab", 0))

        def look():
            return {"small": {pread(small, 0) for small, _ in files},
                    "end": {pread(large, BLOCK) for _, large in files} | {os.pread(mounted.fileno(), 1, BLOCK)},
                    "size": {large.stat().st_size for _, large in files} | {os.stat(mnt + "/bound/large").st_size},
                    "mode": {loose.stat("/bound/small").st_mode & 0o777, os.stat(mnt + "/bound/small").st_mode & 0o777},
                    "name": {opened(fs.open("/bound/dir/file", "rb", stale=True)),
                             opened(loose.open("/bound/dir/file", "rb")), get(mnt + "/bound/dir/file")}}
        os.mkdir(top + "/next")
        put(top + "/next/file", b"1")
        look()
        put(top + "/small", b"1", "r+b")
        os.chmod(top + "/small", 0o604)
        writer.write(b"1")
        os.rename(top + "/dir", top + "/before")
        os.rename(top + "/next", top + "/dir")
        deadline = time.monotonic() + BOUND
        while time.monotonic() < deadline:
            look()
        seen = look()
        check(seen == {"small": {b"1"}, "end": {b"1"}, "size": {BLOCK + 1}, "mode": {0o604}, "name": {b"1"}},
              f"after the bound: {seen}")


def by_read(fd):
    return os.pread(fd, 8 * BLOCK, 0)


def by_sendfile(fd):
    with open(os.memfd_create("copy"), "rb", 0) as copy:
        while os.sendfile(copy.fileno(), fd, None, 8 * BLOCK):
            pass
        return by_read(copy.fileno())


def by_seek(fd):
    return os.pread(fd, os.lseek(fd, 0, os.SEEK_END), 0).ljust(os.lseek(fd, 0, os.SEEK_END), b"?")


def close_to_open(demo):
    """An open sees what was closed before, by each way of reading, and whoever else has the file open."""
    sizes = (100, 200, BLOCK + 100, BLOCK + 100, 3 * BLOCK, BLOCK + 1, 50, 0, 2 * BLOCK)
    for number, options in enumerate(("coherence=cto", f"coherence=lazy:{HOUR}s")):
        with demo.second_mount(options, name=f"opener{number}") as mnt:
            for way, mode, beside in itertools.product((by_read, by_sendfile, by_seek), (os.O_RDONLY, os.O_RDWR),
                                                       (None, "rb", "r+b")):
                name = f"/closed-{number}-{way.__name__}-{mode}-{beside}"
                put(demo.mnt + name, b"")
                with open(mnt + name, beside, 0) if beside else contextlib.nullcontext():
                    for size in sizes:
                        data = os.urandom(size)
                        os.stat(mnt + name)  # so the open does not ask for attributes
                        with open(demo.mnt + name, "r+b", 0) as writer:
                            writer.write(data)
                            writer.truncate()
                        fd = os.open(mnt + name, mode)  # Python's open would ask for the size
                        seen = way(fd)
                        os.close(fd)
                        check(seen == data, f"{options} {name}: {len(seen)} bytes, and {size} were written")


def test():
    ctypes.CDLL(BUILD + "/src/lib/libclaudefs.so.0")
    sys.path.insert(0, ROOT + "/python")
    import claudefs
    demo = cluster.Cluster(nodes=1, copies=1)
    asked = Asked(demo)

    def connect(**options):
        return claudefs.connect(demo.dir, connect_timeout=60, **options)
    times(demo, asked, connect)
    savings(demo, asked, connect)
    own_changes(demo, connect)
    bound(demo, connect)
    close_to_open(demo)


cluster.main(test)
