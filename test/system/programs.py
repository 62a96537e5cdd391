# SPDX-License-Identifier: MIT
"""Programs on two mounts work together as on one local file system.

Each part is something that people do with a shared file system: a database, builds, repositories,
mail, logs, lock files. Name parts to run only those. Longest times are shown.
"""
import contextlib
import ctypes
import errno
import mmap
import multiprocessing
import os
import random
import shutil
import signal
import sqlite3
import struct
import subprocess
import sys
import time

import cluster
from cluster import Cluster, Failure, check, note, run, say

SLOW = 0.05  # an operation may take so much longer because of the other mount


def job_run(results, name, function, arguments):
    try:
        results.put((name, function(*arguments), None))
    except Exception as error:  # pylint: disable=broad-except
        results.put((name, None, f"{type(error).__name__}: {error}"))


def together(*jobs, seconds=60):
    """Run each (function, arguments...) in a process of its own, all at once; their results."""
    results = multiprocessing.Queue()
    started = [multiprocessing.Process(target=job_run, args=(results, number, job[0], job[1:]),
                                       daemon=True) for number, job in enumerate(jobs)]
    for process in started:
        process.start()
    done = {}
    for _ in jobs:
        number, result, error = results.get(timeout=seconds)
        check(error is None, f"{jobs[number][0].__name__} {number}: {error}")
        done[number] = result
    for process in started:
        process.join()
    return [done[number] for number in range(len(jobs))]


class Watch:
    """The longest time that one of several operations took."""

    def __init__(self):
        self.worst = 0

    def __enter__(self):
        self.begin = time.monotonic()

    def __exit__(self, *_):
        self.worst = max(self.worst, time.monotonic() - self.begin)


# ---- SQLite


def transactions(path, writer, rounds):
    """Each one adds a row, and 1 to a count that all writers share. Returns the longest."""
    base = sqlite3.connect(path, timeout=60, isolation_level=None)
    watch = Watch()
    for number in range(rounds):
        with watch:
            base.execute("BEGIN IMMEDIATE")
            (count,) = base.execute("SELECT n FROM counts").fetchone()
            base.execute("UPDATE counts SET n = ?", (count + 1,))
            base.execute("INSERT INTO rows VALUES (?, ?, ?)",
                         (writer, number, os.urandom(random.randrange(5000))))
            base.execute("COMMIT")
    base.close()
    return watch.worst


def sqlite(one, two, mode, rounds=20):
    """Two writers on each mount at the same time. Every row that was acknowledged is there once."""
    paths = [os.path.join(top, f"base-{mode}") for top in (one, two)]
    base = sqlite3.connect(paths[0], isolation_level=None)
    check(base.execute(f"PRAGMA journal_mode={mode}").fetchone() == (mode,), f"no {mode}")
    base.execute("CREATE TABLE rows (writer, number, data)")
    base.execute("CREATE TABLE counts (n)")
    base.execute("INSERT INTO counts VALUES (0)")
    begin = time.monotonic()
    longest = together(*[(transactions, paths[number % 2], number, rounds) for number in range(4)])
    rate = 4 * rounds / (time.monotonic() - begin)
    other = sqlite3.connect(paths[1], isolation_level=None)
    for reader in (base, other):
        rows = reader.execute("SELECT writer, number FROM rows").fetchall()
        check(sorted(rows) == [(w, n) for w in range(4) for n in range(rounds)], "the rows")
        check(reader.execute("SELECT n FROM counts").fetchone() == (4 * rounds,), "the count")
        found = reader.execute("PRAGMA integrity_check").fetchone()
        check(found == ("ok",), f"the check: {found}")
    other.close()
    base.close()
    note(f"sqlite {mode}: {rate:.0f} transactions/s of four writers, the longest {max(longest):.2f} s")


# ---- mappings


def store(path, place, rounds):
    """Count in a byte of a mapped file whose other bytes belong to others."""
    file, writes = os.open(path, os.O_RDWR), os.open(path, os.O_WRONLY)
    shared = mmap.mmap(file, 32768)
    watch = Watch()
    for number in range(rounds):
        following = (number + 1) % 256
        with watch:
            check(shared[place] == number % 256, f"round {number} finds {shared[place]}")
            if number % 3 == 0:
                shared[place] = following
            else:
                os.pwrite((file, writes)[number % 3 - 1], bytes([following]), place)
            check(os.pread(file, 1, place)[0] == following, f"round {number}: what was just stored")
        if number % 3 == 0:
            time.sleep(0.0005)
    return watch.worst


def mappings(one, two):
    """Programs on both mounts store into one mapped page, and find what they stored."""
    for name in ("mapped", "mapped again"):
        with open(os.path.join(one, name), "wb") as file:
            file.write(bytes(32768))
        paths = [os.path.join(top, name) for top in (one, two)]
        longest = together(*[(store, paths[number % 2], number * 8, 300) for number in range(4)])
    note(f"stores into a page of both mounts: the longest {max(longest):.3f} s")
    for before in (os.O_RDONLY, os.O_RDWR):
        seen_by_mappings(one, two, before)


def resized(one, two):
    """The other mount makes a file longer that is mapped here. A program here writes a little, asks
    for the size, and stores behind the end that its write had."""
    libc = ctypes.CDLL(None, use_errno=True)
    libc.mmap.restype = ctypes.c_void_p
    with open(os.path.join(one, "resized"), "w+b", buffering=0) as file:
        shared = libc.mmap(None, ctypes.c_size_t(mmap.PAGESIZE), mmap.PROT_READ | mmap.PROT_WRITE,
                           mmap.MAP_SHARED, file.fileno(), ctypes.c_long(0))
        os.truncate(os.path.join(two, "resized"), 92)
        os.pwrite(file.fileno(), b"ab", 9)
        size = os.fstat(file.fileno()).st_size
        check(size == 92, f"the size is {size}")
        ctypes.memmove(shared + 1, b"3" * 13, 13)
        libc.munmap(ctypes.c_void_p(shared), ctypes.c_size_t(mmap.PAGESIZE))
        os.fsync(file.fileno())
    for top in (two, one):
        with open(os.path.join(top, "resized"), "rb") as file:
            seen = file.read()
        check(seen == b"\0" + b"3" * 13 + bytes(78), f"{top}: {seen}")


def moved_directories(one, two, rounds=20):
    """A name that the other mount has just given to a directory exists, whatever is made there."""
    for number in range(rounds):
        old, new = f"old{number}", f"new{number}"
        os.mkdir(f"{one}/{old}")
        os.stat(f"{two}/{old}")
        os.rename(f"{one}/{old}", f"{one}/{new}")
        for make in (os.mkdir, os.mknod, lambda path: os.symlink("x", path)):
            try:
                make(f"{two}/{new}")
                raise Failure(f"{new} was made twice")
            except FileExistsError:
                pass


RWF_NOAPPEND = 0x20
GROWN = b"grown" * 200


def append_once(path, worker, rounds):
    """By pwritev2, through a descriptor without O_APPEND."""
    file = os.open(path, os.O_WRONLY)
    for number in range(rounds):
        line = f"{worker} {number}\n".encode().rjust(16)
        check(os.pwritev(file, [line], 0, os.RWF_APPEND) == len(line), "a whole line")
    os.close(file)


def appends(one, two, rounds=300):
    for direct in ("", "mixed"):
        open(f"{one}/appended{direct}", "w", encoding="ascii").close()
        holders = [open(f"{top}/appended{direct}", "r+b") for top in (one, two)] if direct else []
        together(*[(append_once, f"{top}/appended{direct}", worker, rounds)
                   for worker, top in enumerate((one, two))])
        for top in (one, two):
            with open(f"{top}/appended{direct}", "rb") as file:
                lines = file.read().split(b"\n")[:-1]
            check(sorted(line.strip() for line in lines) ==
                  sorted(f"{worker} {number}".encode() for worker in range(2)
                         for number in range(rounds)), "each line is there once")
        for holder in holders:
            holder.close()
    file = os.open(f"{one}/appended", os.O_WRONLY | os.O_APPEND)
    try:
        os.pwritev(file, [b"first"], 0, RWF_NOAPPEND)
    except OSError as error:
        check(error.errno == errno.EOPNOTSUPP, str(error))  # before Linux 6.9
        return
    finally:
        os.close(file)
    with open(f"{two}/appended", "rb") as copy:
        check(copy.read(5) == b"first" and os.fstat(copy.fileno()).st_size == 32 * rounds,
              "not appended")


def append_busily(path, start, seconds):
    file, count = os.open(path, os.O_WRONLY | os.O_APPEND), 0
    start.wait()
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        count += os.write(file, b"x" * 100) // 100
    return count


def crowded_log(demo, one, two):
    """Eight mounts append without a pause, and each has its share (L8 in meta/writer.c)."""
    with contextlib.ExitStack() as stack:
        tops = [one, two] + [stack.enter_context(demo.second_mount(name=f"crowd{number}")) for number in range(6)]
        cluster.put(f"{one}/crowded", b"")
        start = multiprocessing.Barrier(len(tops))
        counts = together(*[(append_busily, f"{top}/crowded", start, 2) for top in tops])
    note(f"appends of eight mounts: {counts}")
    check(os.stat(f"{one}/crowded").st_size == 100 * sum(counts), "each append is there")
    check(min(counts) > sorted(counts)[-3] / 2, f"no mount starves: {counts}")  # the first and the last one are alone for a moment


def copy_file(source, target, then=lambda: None):
    """All of an open file to another one, by the kernel's own call; then() after the first part."""
    at, size = 0, os.fstat(source).st_size
    while at < size:
        count = os.copy_file_range(source, target, size - at, at, at)
        check(count > 0, f"{count} bytes were copied at {at} of {size}")
        if at == 0:
            then()
        at += count


def data_of(file):
    """Where an open file has data."""
    ranges, at, size = [], 0, os.fstat(file).st_size
    while at < size:
        try:
            first = os.lseek(file, at, os.SEEK_DATA)
        except OSError as error:
            check(error.errno == errno.ENXIO, f"SEEK_DATA: {error}")
            break
        at = os.lseek(file, first, os.SEEK_HOLE)
        ranges.append((first, at))
    return ranges


def copies(demo, one, two):
    """A copy is made by the servers, also while one of them dies. It has what the other mount has
    just written, the other mount sees it at once, and holes stay holes."""
    data = os.urandom(60 * 2**20 + 12345)
    files = [open(os.path.join(top, name), mode, buffering=0)  # pylint: disable=consider-using-with
             for top, name, mode in ((two, "source", "w+b"), (one, "source", "rb"),
                                     (one, "copy", "w+b"), (two, "copy", "r+b"))]
    written, source, target, seen = (file.fileno() for file in files)
    os.write(seen, b"-" * 8192)
    with mmap.mmap(seen, 8192) as shared:
        check(shared[:4] == b"----", "the old bytes")
        for part in range(0, len(data), 2**20):
            os.write(written, data[part:part + 2**20])
        before = cluster.reads(demo.mount_pid())
        copy_file(source, target)
        calls = cluster.reads(demo.mount_pid()) - before
        check(calls < 40, f"{calls} calls of the kernel for 60 MiB: they came through the mount")
        check(shared[:8192] == data[:8192], "what the other mount has mapped")
    check(os.pread(seen, len(data) + 1, 0) == data, "the copy")
    os.ftruncate(target, 0)
    copy_file(source, target, then=lambda: demo.kill(2))
    check(os.pread(seen, len(data) + 1, 0) == data, "the copy during which a server died")
    demo.start(2)
    os.ftruncate(written, 0)
    os.ftruncate(written, 30 * 2**20)
    os.pwrite(written, data[:2**20], 9 * 2**20 - 4096)
    copy_file(source, target)
    check(data_of(target)[:1] == data_of(source), f"holes: {data_of(source)}, {data_of(target)}")
    for file in files:
        file.close()
    demo.wait_ok(60)


def copy_often(top, source, target, rounds):
    """The longest time that a copy of 3 MiB took."""
    watch = Watch()
    old = os.open(os.path.join(top, source), os.O_RDONLY)
    new = os.open(os.path.join(top, target), os.O_RDWR)
    for number in range(rounds):
        with watch:
            os.copy_file_range(old, new, 3 * 2**20, number * 1000, 0)
    os.close(old)
    os.close(new)
    return watch.worst


def copies_crosswise(one, two):
    """Two mounts copy the same files in opposite directions, and do not wait for each other."""
    for name in ("x", "y"):
        with open(os.path.join(one, name), "wb") as file:
            file.write(os.urandom(5 * 2**20))
    longest = together((copy_often, one, "x", "y", 20), (copy_often, two, "y", "x", 20))
    check(max(longest) < 5, f"a copy of 3 MiB took {max(longest):.1f} s")
    note(f"copies in opposite directions: the longest {max(longest):.2f} s")


def count_stored(path, place, over):
    """Count in a byte of a mapped file. Returns how far."""
    with open(path, "r+b") as file, mmap.mmap(file.fileno(), 0) as shared:
        number = 0
        while not os.path.exists(over):
            for _ in range(100):
                check(shared[place] == number % 256, f"it is {shared[place]} at {number}")
                number += 1
                shared[place] = number % 256
        return number


def copy_beside(place, path, over, rounds=500):
    """Copies that end within the page into which another program stores."""
    with open(place + ".new", "w+b") as new, open(path, "r+b") as file:
        for number in range(rounds):
            os.pwrite(new.fileno(), b"%08d" % number * 625, 0)
            at = 0
            while at < 5000:
                at += os.copy_file_range(new.fileno(), file.fileno(), 5000 - at, at, at)
            seen = os.pread(file.fileno(), 5000, 0)
            check(seen == b"%08d" % number * 625, f"copy {number}: {seen[:8]}, {seen[-8:]}")
    open(over, "w").close()


def copies_beside_stores(one, _two):
    path, over = os.path.join(one, "stored beside"), os.path.join(one, "copied beside")
    with open(path, "wb") as file:
        file.write(bytes(20000))
    together((count_stored, path, 6000, over), (copy_beside, path, path, over))


def capable(one, two):
    """A program gets a capability on the other mount while it is open for writing here. The next
    write takes it away."""
    name, can = "capable", "security.capability"
    with open(os.path.join(one, name), "wb", buffering=0) as file:
        file.write(b"#!")
        os.setxattr(os.path.join(two, name), can, struct.pack("<5I", 0x02000001, 4, 0, 0, 0))
        file.write(b"/bin/sh")
    for top in (two, one):
        left = os.listxattr(os.path.join(top, name))
        check(can not in left, f"{top}: {left}")


def is_busy(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        check(error.errno == errno.ETXTBSY, f"{call.__name__}: {error}")
        return True
    return False


def running(demo, one, two, rounds=30):
    """Nobody writes to a program that runs on the other mount, nor runs one that is being written
    there. Both work at once after the close."""
    here, there = (os.path.join(top, "cat") for top in (one, two))
    for _ in range(rounds):
        shutil.copy(shutil.which("cat"), here)
        subprocess.run([there, "/dev/null"], check=True)
    with open(here, "ab"):
        check(is_busy(subprocess.run, [there, "/dev/null"]), "a program runs while it is open for writing")
    for flags in os.O_ACCMODE, os.O_RDONLY | os.O_CREAT | os.O_TRUNC:
        if flags & os.O_CREAT:
            os.unlink(here)
        fd = os.open(here, flags, 0o755)
        shutil.copy(shutil.which("cat"), here)
        check(not is_busy(subprocess.run, [there, "/dev/null"]), "a descriptor that cannot write keeps a program from running")
        os.close(fd)
    size = os.path.getsize(here)
    with subprocess.Popen([there], stdin=subprocess.PIPE):
        check(is_busy(open, here, "wb") and is_busy(os.truncate, here, 0), "a running program is written to")
        check(is_busy(os.open, here, os.O_ACCMODE | os.O_TRUNC), "a running program is cut")
        os.close(os.open(here, os.O_ACCMODE))  # that neither reads nor writes
        check(os.path.getsize(there) == size, "the refused calls have cut it")
        subprocess.run([here, "/dev/null"], check=True)
    with subprocess.Popen([here], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as program:
        program.stdin.write(b"x")
        program.stdout.read(1)  # it has its pages
        copy = subprocess.run([cluster.CLAUDEFS, "cp", "--cluster", demo.status()["nodes"][0]["addr"], shutil.which("cat"), "cfs:/cat"],
                              capture_output=True, text=True, check=False)
        refused = {"claudefs cp": "busy" in copy.stderr}
        daemon = demo.mount_pid()
        for blow in (signal.SIGSTOP, signal.SIGKILL):
            os.kill(daemon, blow)
            refused[blow.name] = is_busy(open, there, "ab")
        check(all(refused.values()), f"writers of a running program were refused: {refused}")
    os.truncate(here, 0)


def seen_by_mappings(one, two, before):
    """A mapping shows what the other mount writes, whatever else was open here before."""
    path, beside = (os.path.join(top, f"seen{before}") for top in (one, two))
    with open(path, "wb") as file:
        file.write(b"-" * 32768)
    files = [os.open(path, before)]
    first = mmap.mmap(files[0], 32768, prot=mmap.PROT_READ)
    check(first[0:4] == b"----", "the first bytes")
    files.append(os.open(path, os.O_RDWR))
    second = mmap.mmap(files[1], 32768)
    other = os.open(beside, os.O_RDWR)
    os.pwrite(other, b"a", 0)
    check(first[0:4] == second[0:4] == b"a---", "what the other one wrote")
    second[1] = ord("b")
    check(os.pread(other, 4, 0) == b"ab--", "what was stored here")
    second.close()
    os.close(files.pop())
    check(first[0:4] == b"ab--", "after the end of the second mapping")
    os.pwrite(other, b"c", 2)
    check(first[0:4] == b"abc-", "what the other one wrote then")
    first.close()
    for file in (*files, other):
        os.close(file)


# ---- times


def change_somehow(path, number):
    """As programs change files, small and large ones."""
    if number % 5 == 0 or not os.path.exists(path):
        with open(path, "wb", buffering=0) as file:
            for _ in range(1 + number % 3):
                file.write(bytes(7 ** (number % 7)))
    elif number % 5 == 1:
        with open(path, "ab") as file:
            file.write(bytes(number))
    elif number % 5 == 2:
        os.truncate(path, number)
    else:
        with open(path, "r+b", buffering=0) as file:
            file.write(b"over it")


def times(one, two):
    """make and ninja compare times: what was written later is not older, and no time moves."""
    here, there = (os.path.join(top, "times") for top in (one, two))
    os.mkdir(here)
    seen, latest = {}, 0
    for number in range(500):  # kinds, sizes and names repeat after 420
        name = f"file{number * 7 % 20}"
        path = os.path.join(here, name)
        change_somehow(path, number)
        seen[name] = os.stat(path).st_mtime_ns
        check(seen[name] >= latest, f"change {number} is {latest - seen[name]} ns older than the last")
        latest = seen[name]
        if number % 50 == 49:
            for name, time_ns in seen.items():
                moved = os.stat(os.path.join(there if number % 100 == 99 else here, name)).st_mtime_ns
                check(moved == time_ns, f"after change {number}, {name} moved by {moved - time_ns} ns")


# ---- scratch files


def scratch(top, worker, rounds):
    """A program with temporary files in a directory that all share."""
    for number in range(rounds):
        path = os.path.join(top, f"scratch{worker}.{number}")
        with open(path, "wb"):
            pass
        os.unlink(path)


def scratch_files(one, two):
    """Programs on both mounts make and remove names in one directory, from the same moment on."""
    os.mkdir(os.path.join(one, "scratch"))
    tops = [os.path.join(top, "scratch") for top in (one, two)]
    together(*[(scratch, tops[worker % 2], worker, 200) for worker in range(8)])
    check(os.listdir(tops[0]) == [], "nothing is left")


def travels(one, two, rounds=200):
    """A directory goes to and fro, moved by both mounts, each time by another program. A kernel
    that has it in its old place still finds it."""
    for name in ("here", "there"):
        os.mkdir(os.path.join(one, name))
    now, then = "here/bag", "there/case"
    os.mkdir(os.path.join(one, now))
    chance = random.Random(1)
    for _ in range(rounds):
        if chance.random() < 0.5:
            run("stat", os.path.join(chance.choice((one, two)), now))
        top = chance.choice((one, two))
        run("mv", "-T", os.path.join(top, now), os.path.join(top, then))
        now, then = then, now


def carry(top, seconds):
    """Move the directory whenever it is there. How often that was, and the longest time."""
    end, moved, watch = time.monotonic() + seconds, 0, Watch()
    while time.monotonic() < end:
        for source, target in (("left", "right"), ("right", "left")):
            with watch, contextlib.suppress(FileNotFoundError):
                os.rename(f"{top}/{source}/load", f"{top}/{target}/load")
                moved += 1
                time.sleep(0.01 * (moved % 32 == 0))  # else the other mount may be a step behind for ever
    return moved, watch.worst


def carried(one, two, seconds=4):
    """Two mounts move the same directory to and fro, each as soon as it finds it. Their kernels
    have it in its old place again and again."""
    for name in ("left", "left/load", "right"):
        os.mkdir(os.path.join(one, name))
    done = together(*[(carry, top, seconds) for top in (one, two)])
    for top in (one, two):
        found = [name for name in ("left", "right") if os.listdir(os.path.join(top, name))]
        check(len(found) == 1, f"{top}: the directory is in {found}")
    check(all(moved > 0 for moved, _ in done), f"one mount never got the directory: {done}")
    note(f"a directory was moved {' and '.join(str(moved) for moved, _ in done)} times; "
         f"longest {1000 * max(worst for _, worst in done):.0f} ms")


# ---- followers


def append_lines(path, worker, seconds):
    end, number = time.monotonic() + seconds, 0
    with open(path, "ab", buffering=0) as log:
        while time.monotonic() < end:
            count = (1, 1, 50, 500)[number % 4]
            log.write(b"".join(b"%-98d\n" % worker for _ in range(count)))
            number += 1


def follow_lines(path, mapped, seconds):
    """What a size promises is there, and no byte is missing."""
    end, place, lines = time.monotonic() + seconds, 0, 0
    with open(path, "rb", buffering=0) as log:
        while time.monotonic() < end:
            size = os.fstat(log.fileno()).st_size
            if size == place:
                continue
            if mapped:
                with mmap.mmap(log.fileno(), size, prot=mmap.PROT_READ) as view:
                    found = view[place:size]
            else:
                found = os.pread(log.fileno(), size - place, place)
            check(len(found) == size - place, f"{len(found)} of {size - place} bytes at {place}")
            check(b"\0" not in found, f"zeroes behind {place}")
            place, lines = size, lines + found.count(b"\n")
    return lines


def followers(one, two):
    """Programs read a file that others append to, on the same mount and on another one."""
    for names, appenders in (("here", [one, one]), ("there", [two])):
        path = os.path.join(one, "followed " + names)
        with open(path, "wb"):
            pass
        together(*[(follow_lines, path, mapped, 2) for mapped in (False, False, True)],
                 *[(append_lines, os.path.join(top, "followed " + names), worker, 1.8)
                   for worker, top in enumerate(appenders)])


# ---- tail


POLL = 0.1  # tail's -s


def tail(one, two):
    """It polls on FUSE: it knows by the file system's type that others may write. A name that leads
    to another file is noticed after five polls without news."""
    for options in (["-f"], ["-F"]):
        name = "log" + options[0]
        path = os.path.join(one, name)
        with open(path, "w") as log:
            log.write("begin\n")
        with subprocess.Popen(["tail", *options, "-s", str(POLL), os.path.join(two, name)],
                              stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as tailing:
            try:
                check(tailing.stdout.readline() == "begin\n", "what was there")
                delays = [line_arrives(path, number, tailing) for number in range(8)]
                usual = sorted(delays)[len(delays) // 2]  # the host may be busy for a moment
                check(usual < POLL + SLOW and max(delays) < 1, f"tail was late: {delays}")
                if options == ["-F"]:
                    os.rename(path, path + ".1")
                    rotated = line_arrives(path, 99, tailing)
                    check(rotated < 6 * POLL + 1, f"tail saw the next log after {rotated:.3f} s")
            finally:
                tailing.kill()
        note(f"tail {options[0]} -s {POLL}: a line after {max(delays):.3f} s at most")


def grow(path, end, over):
    """end: how long the file is for sure."""
    file, size = os.open(path, os.O_WRONLY), 0
    while not over.value:
        check(os.pwrite(file, GROWN, size) == len(GROWN), "a whole write")
        size += len(GROWN)
        end.value = size
        if size % (7 * len(GROWN)) == 0:
            os.fchmod(file, 0o600 + size // len(GROWN) % 8)
    os.close(file)


def shrunk(one, two, rounds=50):
    """A file gets longer here in one way or another, and shorter there. Here its end is the new one."""
    path, there = os.path.join(one, "shrunk"), os.path.join(two, "shrunk")
    ways = {
        "truncate": lambda file: os.truncate(path, 5000),
        "write": lambda file: os.pwrite(file, bytes(5000), 0),
        "fallocate": lambda file: os.posix_fallocate(file, 0, 5000),
        "copy": lambda file: os.copy_file_range(file, file, 100, 0, 5000),
    }
    for way, longer in ways.items():
        for number in range(rounds):
            with open(path, "w+b") as file, open(there, "r+b") as other:
                os.pwrite(file.fileno(), bytes(100), 0)
                longer(file.fileno())
                os.ftruncate(other.fileno(), number + 1)
                end = os.lseek(file.fileno(), 0, os.SEEK_END)
                check(end == number + 1, f"longer by {way}, then {number + 1} bytes: the end is at {end}")
            os.unlink(path)


def growing(one, two, seconds=1.5):
    """What another mount has written is there, however the file grows meanwhile."""
    for flags in (os.O_RDONLY, os.O_RDWR):
        path = f"growing{flags}"
        open(f"{one}/{path}", "w", encoding="ascii").close()
        file = os.open(f"{two}/{path}", flags)
        end, over = multiprocessing.Value("q", 0), multiprocessing.Value("b", 0)
        writer = multiprocessing.Process(target=grow, args=(f"{one}/{path}", end, over))
        writer.start()
        reads, until = 0, time.monotonic() + seconds
        while time.monotonic() < until:
            size = end.value
            if size > 0:
                seen = os.pread(file, len(GROWN), size - len(GROWN))
                check(seen == GROWN, f"read {reads} gave {len(seen)} bytes at {size}")
                reads += 1
        over.value = 1
        writer.join()
        os.close(file)
        check(writer.exitcode == 0 and reads > 10, f"{reads} reads")
        note(f"{reads} reads while the file grew to {end.value} bytes")


def line_arrives(path, number, tailing):
    begin = time.monotonic()
    with open(path, "a") as log:
        log.write(f"{number}\n")
    line = tailing.stdout.readline()
    check(line == f"{number}\n", f"tail says {line!r}, not {number}")
    return time.monotonic() - begin


# ---- make

UNITS = 24
MAKEFILE = f"""
OBJECTS = $(patsubst %,unit%.o,$(shell seq {UNITS}))
program: main.o $(OBJECTS)
\tcc -o $@ $^
objects: main.o $(OBJECTS)
%.o: %.c common.h
\tcc -O0 -c -o $@ $<
.PHONY: objects
"""


def edit(path, text, number):
    """As editors do it: into the file, or beside it and over it."""
    target = path + ".new" if number % 2 else path
    with open(target, "w") as file:
        file.write(text)
    os.rename(target, path)


def unit(number, value):
    return f'#include "common.h"\nint unit{number}(void) {{ return {value} + COMMON; }}\n'


def build(place, target):
    """make; without complaints about the time."""
    done = subprocess.run(["make", "-j4", target], cwd=place, capture_output=True, text=True,
                          timeout=60, check=False)
    check(done.returncode == 0, f"make {target}: {done.stdout[-500:]}{done.stderr[-1500:]}")
    check(not done.stderr, f"make {target} says: {done.stderr}")
    return done.stdout.count(" -c ")


def make(one, two, rounds=5):
    """One mount compiles, the other one links; and the other way round."""
    places = [os.path.join(top, "make") for top in (one, two)]
    os.mkdir(places[0])
    values = [random.randrange(10000) for _ in range(UNITS)]
    common = 1
    for number, value in enumerate(values, 1):
        edit(f"{places[0]}/unit{number}.c", unit(number, value), 0)
    edit(f"{places[0]}/common.h", "#define COMMON 1\n", 0)
    names = [f"unit{number}()" for number in range(1, UNITS + 1)]
    edit(f"{places[0]}/main.c", "#include <stdio.h>\n" +
         "".join(f"int {name};\n" for name in names) +
         "int main(void) { printf(\"%d\\n\", " + " + ".join(names) + "); }\n", 0)
    edit(f"{places[0]}/Makefile", MAKEFILE, 0)
    for number in range(rounds):
        compiles, links = places if number % 2 else places[::-1]
        changed = set(random.sample(range(UNITS), 3)) if number else set(range(UNITS))
        for index in changed:
            values[index] = random.randrange(10000)
            edit(f"{places[index % 2]}/unit{index + 1}.c", unit(index + 1, values[index]), index)
        if number == rounds - 1:
            common = 5
            edit(f"{links}/common.h", "#define COMMON 5\n", number)
        count = build(compiles, "objects")
        wanted = UNITS + 1 if number in (0, rounds - 1) else len(changed)
        check(count == wanted, f"round {number}: {count} files were compiled, not {wanted}")
        check(build(links, "program") == 0, "the objects of the other mount are new enough")
        for place in places:
            said = int(run(f"{place}/program"))
            check(said == sum(values) + UNITS * common, f"round {number}: an old program in {place}")


# ---- git


def git(place, *arguments):
    return run("git", "-c", "user.name=A", "-c", "user.email=a@b", *arguments, cwd=place)


def repository(one, two, rounds=5):
    """Commits on both mounts in turn, and each mount sees them at once."""
    places = [os.path.join(top, "repository") for top in (one, two)]
    run("git", "init", "-q", places[0])
    watch = Watch()
    for number in range(rounds):
        here, there = places if number % 2 else places[::-1]
        with open(f"{here}/file{number % 3}", "a") as file:
            file.write(f"line {number}\n")
        check(f"file{number % 3}" in git(there, "status", "--porcelain"), "git status: the change")
        git(here, "add", ".")
        git(here, "commit", "-q", "-m", f"commit {number}")
        with watch:
            said = git(there, "log", "--format=%s")
            clean = git(there, "status", "--porcelain")
        check(said.splitlines() == [f"commit {n}" for n in range(number, -1, -1)], "git log")
        check(clean == "", f"git status: {clean}")
    git(places[1], "gc", "-q")
    git(places[0], "fsck", "--strict")
    note(f"git log and git status after a commit by the other mount: {watch.worst:.2f} s")


# ---- files that are replaced


def replace(path, rounds):
    watch = Watch()
    for number in range(1, rounds):
        with open(path + ".new", "wb") as file:
            file.write(b"%08d" % number * (10 if number % 2 else 5000))
        with watch:
            os.rename(path + ".new", path)
    return watch.worst


def read_replaced(path, rounds):
    """Whole files, none of them older than the one before."""
    last, watch = 0, Watch()
    while last < rounds - 1:
        with watch:
            with open(path, "rb") as file:
                text = file.read()
        number = int(text[:8])
        check(text == text[:8] * (10 if number % 2 else 5000), f"a mix: {text[:40]}")
        check(number >= last, f"{number} after {last}")
        last = number
    return watch.worst


def replaced(one, two, rounds=150):
    paths = [os.path.join(top, "replaced") for top in (one, two)]
    with open(paths[0], "wb") as file:
        file.write(b"%08d" % 0 * 5000)
    longest = together((replace, paths[0], rounds), (read_replaced, paths[0], rounds),
                       (read_replaced, paths[1], rounds), (read_replaced, paths[1], rounds))
    note(f"a file replaced {rounds} times while others read it: a rename took {longest[0]:.3f} s at "
         f"most, a read {max(longest[1:]):.3f} s")


# ---- lock files


def lock_exclusive(lock, _mine):
    try:
        os.close(os.open(lock, os.O_CREAT | os.O_EXCL | os.O_WRONLY))
        return True
    except FileExistsError:
        return False


def lock_link(lock, mine):
    with open(mine, "w"):
        pass
    try:
        os.link(mine, lock)
        return os.stat(mine).st_nlink == 2
    except FileExistsError:
        return False
    finally:
        os.unlink(mine)


def count_locked(place, me, take, rounds):
    """Add 1 to the number in a file, so many times, each time under the lock."""
    lock, path = os.path.join(place, "lock"), os.path.join(place, "count")
    for _ in range(rounds):
        while not take(lock, f"{lock}.{me}"):
            time.sleep(random.uniform(0, 0.002))
        with open(path) as file:
            count = int(file.read())
        with open(path, "w") as file:
            file.write(str(count + 1))
        os.unlink(lock)


def lock_files(one, two, rounds=30):
    for take in (lock_exclusive, lock_link):
        places = [os.path.join(top, take.__name__) for top in (one, two)]
        os.mkdir(places[0])
        with open(f"{places[0]}/count", "w") as file:
            file.write("0")
        begin = time.monotonic()
        together(*[(count_locked, places[me % 2], me, take, rounds) for me in range(4)])
        with open(f"{places[1]}/count") as file:
            count = int(file.read())
        check(count == 4 * rounds, f"{take.__name__}: {count}, not {4 * rounds}")
        note(f"{take.__name__}: {(time.monotonic() - begin) / count * 1000:.1f} ms for each turn")


# ---- mail


def deliver(box, sender, rounds):
    watch = Watch()
    for number in range(rounds):
        name = f"{time.time_ns()}.{sender}.{number}"
        with watch:
            with open(f"{box}/tmp/{name}", "w") as file:
                file.write(f"{sender} {number} " + "text " * random.choice((3, 3000)) + "end")
                file.flush()
                os.fsync(file.fileno())
            if number % 2:
                os.rename(f"{box}/tmp/{name}", f"{box}/new/{name}")
            else:
                os.link(f"{box}/tmp/{name}", f"{box}/new/{name}")
                os.unlink(f"{box}/tmp/{name}")
    return watch.worst


def receive(box, count):
    """Take each message once, whole. Several readers share the work; returns what this one got."""
    taken = []
    while len(os.listdir(f"{box}/cur")) < count:
        for name in os.listdir(f"{box}/new"):
            try:
                os.rename(f"{box}/new/{name}", f"{box}/cur/{name}:2,")
            except FileNotFoundError:
                continue  # another reader took it
            with open(f"{box}/cur/{name}:2,") as file:
                text = file.read()
            check(text.endswith("end"), f"a part of a message: {text[:40]}")
            taken.append(tuple(map(int, text.split()[:2])))
    return taken


def mail(one, two, rounds=60):
    boxes = [os.path.join(top, "mail") for top in (one, two)]
    for name in ("", "/tmp", "/new", "/cur"):
        os.mkdir(boxes[0] + name)
    done = together((deliver, boxes[0], 0, rounds), (deliver, boxes[1], 1, rounds),
                    (receive, boxes[0], 2 * rounds), (receive, boxes[1], 2 * rounds))
    taken = done[2] + done[3]
    wanted = {(s, n) for s in range(2) for n in range(rounds)}
    check(set(taken) == wanted, f"messages are missing: {wanted - set(taken)}")
    check(len(taken) == len(wanted), f"{len(taken) - len(wanted)} messages were taken twice")
    note(f"mail: a delivery took {max(done[:2]):.3f} s at most")


# ---- logs


def log_lines(path, writer, rounds):
    """A program that opens its log again when it was rotated."""
    log, watch = None, Watch()
    for number in range(rounds):
        with watch:
            try:
                if log and os.stat(path).st_ino != os.fstat(log).st_ino:
                    os.close(log)
                    log = None
            except FileNotFoundError:
                pass  # between the two steps of the rotation
            if not log:
                log = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
            os.write(log, f"{writer} {number} {'x' * random.randrange(300)}.\n".encode())
    return watch.worst


def rotate(path, times):
    for number in range(times):
        time.sleep(0.05)
        os.rename(path, f"{path}.{number}")
        os.close(os.open(path, os.O_CREAT | os.O_WRONLY))


def logs(one, two, rounds=750, times=6):
    place = os.path.join(one, "logs")
    os.mkdir(place)
    paths = [os.path.join(top, "logs", "log") for top in (one, two)]
    os.close(os.open(paths[0], os.O_CREAT))
    longest = together((log_lines, paths[0], 0, rounds), (log_lines, paths[0], 1, rounds),
                       (log_lines, paths[1], 2, rounds), (rotate, paths[1], times))
    seen = [[] for _ in range(3)]
    for name in os.listdir(place):
        with open(os.path.join(place, name)) as file:
            for line in file:
                check(line.endswith(".\n"), f"{name} has a part of a line: {line}")
                seen[int(line.split()[0])].append(int(line.split()[1]))
    for writer, numbers in enumerate(seen):
        check(sorted(numbers) == list(range(rounds)), f"writer {writer}: {len(numbers)} lines")
    note(f"a log of two mounts, rotated {times} times: a line took {max(longest[:3]):.3f} s at most")


# ---- a mount that stands still


LARGE = 32 << 20


def look(place, opened, results):
    """What a program sees that had files open, and had read them and looked at others."""
    results.put("begins")
    large = [os.pread(opened[1], 3, offset) for offset in (LARGE - 3, 0)]
    results.put((*large, os.pread(opened[0], 100, 0), os.stat(f"{place}/size").st_size,
                 open(f"{place}/replaced").read(), sorted(os.listdir(place)),
                 os.path.exists(f"{place}/gone")))


def stopped(demo, one, two):
    """While a mount's daemon is stopped, others write, and its programs wait and see the new."""
    here, there = (os.path.join(top, "stopped") for top in (one, two))
    os.mkdir(here)
    for name in ("open", "size", "replaced", "gone"):
        with open(f"{here}/{name}", "w") as file:
            file.write("old")
    with open(f"{here}/large", "wb") as file:
        file.write(b"old" * (LARGE // 3 + 1))
        file.truncate(LARGE)
    opened = [os.open(f"{here}/{name}", os.O_RDONLY) for name in ("open", "large")]
    os.pread(opened[1], LARGE, 0)
    results = multiprocessing.Queue()
    look(here, opened, results)
    daemon, watch = demo.mount_pid(), Watch()
    check(results.get() and results.get()[2] == b"old", "before")
    os.kill(daemon, signal.SIGSTOP)
    try:
        with watch:
            with open(f"{there}/open", "w") as file:
                file.write("new")
        with open(f"{there}/large", "r+b") as file:
            file.write(b"new")
            file.seek(LARGE - 3)
            file.write(b"new")
        with open(f"{there}/size", "a") as file:
            file.write("er")
        with open(f"{there}/new", "w") as file:
            file.write("new")
        os.rename(f"{there}/new", f"{there}/replaced")
        os.unlink(f"{there}/gone")
        program = multiprocessing.Process(target=look, args=(here, opened, results), daemon=True)
        program.start()
        check(results.get(timeout=5) == "begins", "the program runs")
        time.sleep(1)
        check(results.empty(), "a program got an answer though its mount stands still")
    finally:
        os.kill(daemon, signal.SIGCONT)
    seen = results.get(timeout=20)
    program.join()
    check(seen == (b"new", b"new", b"new", 5, "new", ["large", "open", "replaced", "size"], False),
          f"afterwards: {seen}")
    for file in opened:
        os.close(file)
    note(f"a write waited {watch.worst:.1f} s for a mount that stands still")


# ----


def parts(demo, one, two):
    return {
        **{mode: lambda mode=mode: sqlite(one, two, mode)
           for mode in ("delete", "truncate", "persist", "wal")},
        "mappings": lambda: mappings(one, two),
        "moved": lambda: moved_directories(one, two),
        "appends": lambda: appends(one, two),
        "crowded log": lambda: crowded_log(demo, one, two),
        "resized": lambda: resized(one, two),
        "copies": lambda: copies(demo, one, two),
        "copies crosswise": lambda: copies_crosswise(one, two),
        "copies beside stores": lambda: copies_beside_stores(one, two),
        "capable": lambda: capable(one, two),
        "running": lambda: running(demo, one, two),
        "times": lambda: times(one, two),
        "scratch": lambda: scratch_files(one, two),
        "travels": lambda: travels(one, two),
        "carried": lambda: carried(one, two),
        "followers": lambda: followers(one, two),
        "tail": lambda: tail(one, two),
        "shrunk": lambda: shrunk(one, two),
        "growing": lambda: growing(one, two),
        "make": lambda: make(one, two),
        "git": lambda: repository(one, two),
        "replaced": lambda: replaced(one, two),
        "locks": lambda: lock_files(one, two),
        "mail": lambda: mail(one, two),
        "logs": lambda: logs(one, two),
        "stopped": lambda: stopped(demo, one, two),
    }


def test():
    demo = Cluster()
    with demo.second_mount() as other:
        for name, part in parts(demo, demo.mnt, other).items():
            if name in sys.argv[1:] or not sys.argv[1:]:
                begin = time.monotonic()
                part()
                say(f"{name}: {time.monotonic() - begin:.1f} s")


cluster.main(test)
