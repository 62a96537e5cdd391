# SPDX-License-Identifier: MIT
"""File locks between programs on two mounts: flock, fcntl, open file description locks."""
import contextlib
import ctypes
import errno
import fcntl
import mmap
import os
import random
import resource
import signal
import socket
import sqlite3
import struct
import subprocess
import tempfile
import threading
import time

import cluster
from cluster import CLAUDEFS, Cluster, check, note, run, say, wait_for

OFD_GETLK, OFD_SETLK, OFD_SETLKW = 36, 37, 38
FLOCK = "hhxxxxqqixxxx"
READ, WRITE, FREE = fcntl.F_RDLCK, fcntl.F_WRLCK, fcntl.F_UNLCK
GRACE = 10  # a session without connections lives so long
BUSY = (errno.EAGAIN, errno.EACCES)


class Program:
    """A process of its own, which does what it is told and says the errno (0: none)."""

    def __init__(self):
        self.socket, theirs = socket.socketpair()
        self.pid = os.fork()
        if self.pid == 0:
            self.socket.close()
            try:
                self.serve(theirs.makefile("rw"))
            finally:
                os._exit(0)
        theirs.close()
        self.file = self.socket.makefile("rw")

    def serve(self, channel):
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        signal.signal(signal.SIGUSR1, self.interrupted)
        self.fds = {}
        for line in channel:
            name, *arguments = eval(line)
            try:
                answer = getattr(self, "do_" + name)(*arguments) or 0
            except OSError as error:
                answer = error.errno
            channel.write(repr(answer) + "\n")
            channel.flush()

    @staticmethod
    def interrupted(_signo, _frame):
        raise InterruptedError(errno.EINTR, "interrupted")

    # ---- in the process

    def do_open(self, name, path, flags=os.O_RDWR):
        self.fds[name] = os.open(path, flags | os.O_CREAT, 0o644)

    def do_adopt(self, name, fd):
        self.fds[name] = fd

    def do_close(self, name):
        os.close(self.fds.pop(name))

    def do_flock(self, name, how):
        fcntl.flock(self.fds[name], how)

    def do_lock(self, name, kind, start=0, length=0, wait=False, ofd=False):
        command = (OFD_SETLKW if wait else OFD_SETLK) if ofd else \
            (fcntl.F_SETLKW if wait else fcntl.F_SETLK)
        fcntl.fcntl(self.fds[name], command, struct.pack(FLOCK, kind, 0, start, length, 0))

    def do_getlock(self, name, kind, start=0, length=0, ofd=False):
        answer = fcntl.fcntl(self.fds[name], OFD_GETLK if ofd else fcntl.F_GETLK,
                             struct.pack(FLOCK, kind, 0, start, length, 0))
        found, _, first, count, pid = struct.unpack(FLOCK, answer)
        return (found, first, count, pid)

    def do_records(self, name, kind, first, end):
        """Lock or unlock every second byte."""
        for number in range(first, end):
            self.do_lock(name, kind, 2 * number, 1)

    def do_count(self, name, place, rounds):
        """Add 1 to the number at a place of the file, so many times, each time under a lock."""
        fd = self.fds[name]
        for _ in range(rounds):
            fcntl.lockf(fd, fcntl.LOCK_EX)
            number = int(os.pread(fd, 20, place))
            os.pwrite(fd, b"%020d" % (number + 1), place)
            fcntl.lockf(fd, fcntl.LOCK_UN)

    def do_count_for(self, name, seconds, flock):
        """Add 1 again and again, by one write each. Returns how often."""
        fd, count, end = self.fds[name], 0, time.monotonic() + seconds
        lock = fcntl.flock if flock else fcntl.lockf
        while time.monotonic() < end:
            lock(fd, fcntl.LOCK_EX)
            number = int(os.pread(fd, 20, 0))
            os.pwrite(fd, b"%020d" % (number + 1), 0)
            lock(fd, fcntl.LOCK_UN)
            count += 1
        return count

    def do_time(self, name, rounds):
        """Microseconds of a lock and unlock, and of an open and close."""
        fd, path = self.fds[name], f"/proc/self/fd/{self.fds[name]}"
        begin = time.monotonic()
        for _ in range(rounds):
            fcntl.lockf(fd, fcntl.LOCK_EX)
            fcntl.lockf(fd, fcntl.LOCK_UN)
        middle = time.monotonic()
        spent = 0
        for _ in range(rounds):
            other = os.open(path, os.O_RDONLY)
            start = time.monotonic()
            os.close(other)
            spent += time.monotonic() - start
        return ((middle - begin) / rounds * 1e6, spent / rounds * 1e6)

    def do_write(self, name, text):
        """Under a lock."""
        fcntl.lockf(self.fds[name], fcntl.LOCK_EX)
        os.pwrite(self.fds[name], text, 0)
        fcntl.lockf(self.fds[name], fcntl.LOCK_UN)

    def do_read(self, name, count):
        """The same."""
        fcntl.lockf(self.fds[name], fcntl.LOCK_SH)
        text = os.pread(self.fds[name], count, 0)
        fcntl.lockf(self.fds[name], fcntl.LOCK_UN)
        return text

    def do_sqlite(self, path, rounds):
        """Transactions that add to what the last one left."""
        base = sqlite3.connect(path, timeout=60, isolation_level=None)
        for number in range(rounds):
            base.execute("BEGIN IMMEDIATE")
            (count,) = base.execute("SELECT n FROM counts").fetchone()
            base.execute("UPDATE counts SET n = ?", (count + 1,))
            base.execute("INSERT INTO rows VALUES (?, ?)", (os.getpid(), number))
            base.execute("COMMIT")
        base.close()

    def do_exec(self):
        os.execv("/bin/true", ["true"])

    def do_write_and_exec(self, name):
        """The write is asynchronous."""
        io_setup, io_submit = {"x86_64": (206, 209), "aarch64": (0, 2)}[os.uname().machine]
        pwrite = 1
        call, context, page = ctypes.CDLL(None).syscall, ctypes.c_ulong(), mmap.mmap(-1, 4096)
        os.set_inheritable(self.fds[name], True)  # else the exec waits for its close first
        page.write(b"x" * 4096)
        block = struct.pack("QIIHhIQQqQII", 0, 0, 0, pwrite, 0, self.fds[name],
                            ctypes.addressof(ctypes.c_char.from_buffer(page)), 4096, 0, 0, 0, 0)
        call(io_setup, 1, ctypes.byref(context))
        same(call(io_submit, context, ctypes.c_long(1), (ctypes.c_char_p * 1)(block)), 1, "io_submit")
        self.do_exec()

    # ---- outside

    def begin(self, *command):
        self.file.write(repr(command) + "\n")
        self.file.flush()

    def result(self, seconds=20):
        self.socket.settimeout(seconds)
        try:
            line = self.file.readline()
        except TimeoutError:
            raise cluster.Failure(f"no answer of process {self.pid} within {seconds} s") from None
        check(line, f"process {self.pid} came to its end")
        return eval(line)

    def waits(self, seconds=0.3):
        """Does it still work on the last command after so long?"""
        time.sleep(seconds)
        self.socket.settimeout(0)
        try:
            return not self.socket.recv(1, socket.MSG_PEEK)
        except BlockingIOError:
            return True
        finally:
            self.socket.settimeout(None)

    def __call__(self, *command, seconds=20):
        self.begin(*command)
        return self.result(seconds)

    def kill(self, signo=signal.SIGKILL):
        os.kill(self.pid, signo)
        if signo == signal.SIGKILL:
            os.waitpid(self.pid, 0)


def same(seen, wanted, what):
    check(seen == wanted, f"{what}: {seen}, not {wanted}")


def busy(seen, what):
    check(seen in BUSY, f"{what}: {seen}, not EAGAIN")


def programs(paths):
    made = [Program() for _ in paths]
    for program, path in zip(made, paths):
        same(program("open", "f", path), 0, "open")
    return made


def test_flock(paths):
    one, two = programs(paths)
    same(one("flock", "f", fcntl.LOCK_SH), 0, "flock shared")
    same(two("flock", "f", fcntl.LOCK_SH | fcntl.LOCK_NB), 0, "a second one")
    busy(two("flock", "f", fcntl.LOCK_EX | fcntl.LOCK_NB), "exclusive beside shared")
    same(one("flock", "f", fcntl.LOCK_EX | fcntl.LOCK_NB), 0, "who was refused has lost his shared lock")
    same(two("lock", "f", WRITE), 0, "fcntl does not know of flock")
    same(one("flock", "f", fcntl.LOCK_UN), 0, "unlock")
    same(two("flock", "f", fcntl.LOCK_EX), 0, "exclusive alone")
    one.begin("flock", "f", fcntl.LOCK_EX)
    check(one.waits(), "flock did not wait")
    same(two("close", "f"), 0, "close")
    same(one.result(), 0, "flock after the other's close")
    for program in (one, two):
        program.kill()


def test_queue(paths, daemon):
    """Who is first in the queue, and takes no lock, does not keep the next one waiting."""
    def comes_soon(what):
        began = time.monotonic()
        same(second.result(), 0, what)
        check(time.monotonic() - began < 3, f"{what}: he had to ask by himself")
    holder, first, second = programs([paths[0], paths[1], paths[1]])
    same(holder("lock", "f", WRITE, 0, 11), 0, "the holder")
    first.begin("lock", "f", WRITE, 0, 1, True)
    check(first.waits(), "the first one did not wait")
    os.kill(first.pid, signal.SIGUSR1)
    same(first.result(), errno.EINTR, "he gives up")
    for program, start in (first, 10), (second, 0):
        program.begin("lock", "f", WRITE, start, 1, True)
        check(program.waits(), "he did not wait")
    same(holder("lock", "f", FREE, 0, 1), 0, "unlock")
    comes_soon("behind one who waits for other bytes now")
    same(holder("lock", "f", FREE), 0, "unlock all")
    same(first.result(), 0, "the first one")
    same(holder("lock", "f", WRITE, 20, 2), 0, "the holder again")
    for program, length in (first, 2), (second, 1):
        program.begin("lock", "f", WRITE, 20, length, True)
        check(program.waits(), "he did not wait")
    os.kill(daemon, signal.SIGSTOP)  # so the holder is faster than who is called
    try:
        same((holder("lock", "f", FREE), holder("lock", "f", WRITE, 21, 1)), (0, 0), "he takes a part again")
    finally:
        os.kill(daemon, signal.SIGCONT)
    comes_soon("behind one who was called in vain")
    for program in (holder, first, second):
        program.kill()


def test_own(path):
    """F_OFD_GETLK with F_UNLCK asks for the caller's own lock, since Linux 6.5."""
    one, = programs([path])
    same(one("lock", "f", WRITE, 3, 5, False, True), 0, "lock")
    found = one("getlock", "f", FREE, 4, 0, True)
    if found != errno.EINVAL:
        same((found, one("getlock", "f", FREE, 8, 0, True)[0]), ((WRITE, 3, 5, -1), FREE), "his own lock")
    one.kill()


def test_close(path, rounds=200):
    """On one mount, a lock is gone when close(2) returns."""
    for number in range(rounds):
        one, two = (os.open(path, os.O_RDWR | os.O_CREAT) for _ in range(2))
        fcntl.flock(one, fcntl.LOCK_EX)
        os.close(one)
        try:
            fcntl.flock(two, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise cluster.Failure(f"round {number}: locked after the close") from None
        os.close(two)


def test_fcntl(paths):
    one, two = programs(paths)
    same(one("lock", "f", WRITE, 0, 100), 0, "lock")
    same(one("lock", "f", FREE, 40, 20), 0, "unlock the middle")
    same(two("lock", "f", WRITE, 40, 20), 0, "lock the middle")
    local = os.stat(paths[0]).st_dev == os.stat(paths[1]).st_dev
    same(two("getlock", "f", WRITE, 0, 1), (WRITE, 0, 40, one.pid if local else 0), "F_GETLK after an unlock")
    busy(two("lock", "f", WRITE, 39, 1), "lock before it")
    busy(two("lock", "f", READ, 60, 1), "lock behind it")
    same(one("lock", "f", READ, 60, 40), 0, "downgrade")
    same(two("lock", "f", READ, 60, 1), 0, "read beside it")
    found = two("getlock", "f", WRITE, 60, 0)
    same(found, (READ, 60, 40, one.pid if local else 0), "F_GETLK")
    same(two("getlock", "f", READ, 60, 0)[0], FREE, "F_GETLK of a free range")
    two.begin("lock", "f", WRITE, 0, 40, True)
    check(two.waits(), "F_SETLKW did not wait")
    same(one("open", "again", paths[0]), 0, "open again")
    same(one("close", "again"), 0, "close: all locks of the process end")
    same(two.result(), 0, "F_SETLKW after that")
    one.begin("lock", "f", WRITE, 0, 40, True)
    check(one.waits(), "F_SETLKW did not wait")
    two.kill()
    same(one.result(), 0, "F_SETLKW after the other's death")
    one.kill()


def test_oldest(paths):
    """F_GETLK names the first lock of the owner who came first. A local file shows what is right."""
    def named(paths):
        asker, *owners = programs(paths * 3)
        for number in 3, 0, 4, 1, 2:
            same(owners[number]("lock", "f", READ, 10 * number + 5, 1), 0, "lock")
        owners[0]("lock", "f", READ, 2, 1)
        owners[3]("lock", "f", WRITE, 35, 2)
        seen = []
        for number in range(8):
            seen.append(asker("getlock", "f", WRITE)[:3])
            first = owners[seen[-1][1] // 10]
            first("lock", "f", FREE)
            if number < 3:
                first("lock", "f", READ, seen[-1][1], 1)
        for program in (asker, *owners):
            program.kill()
        return seen
    with tempfile.NamedTemporaryFile() as local:
        same(named(paths), named([local.name] * 2), "the locks that F_GETLK names")


def test_ofd(paths):
    one, two = programs(paths)
    same(one("open", "again", paths[0]), 0, "open again")
    same(one("lock", "f", WRITE, 0, 10, False, True), 0, "OFD lock")
    busy(one("lock", "again", WRITE, 0, 10, False, True), "by another open file of the process")
    busy(two("lock", "f", READ, 5, 1, False, True), "by another process")
    same(one("close", "again"), 0, "close of the other file")
    busy(two("lock", "f", READ, 5, 1, False, True), "after that")
    two.begin("lock", "f", READ, 5, 1, True, True)
    check(two.waits(), "F_OFD_SETLKW did not wait")
    same(one("close", "f"), 0, "the last close")
    same(two.result(), 0, "F_OFD_SETLKW after that")
    for program in (one, two):
        program.kill()


def test_interrupt(paths):
    one, two = programs(paths)
    same(one("lock", "f", WRITE), 0, "lock")
    two.begin("lock", "f", WRITE, 0, 0, True)
    check(two.waits(), "F_SETLKW did not wait")
    begin = time.monotonic()
    two.kill(signal.SIGUSR1)
    same(two.result(), errno.EINTR, "an interrupted wait")
    seconds = time.monotonic() - begin
    check(seconds < 1, f"the signal took {seconds:.1f} s")
    same(one("lock", "f", FREE), 0, "unlock")
    same(one("lock", "f", WRITE), 0, "nothing is left of the interrupted wait")
    two.begin("lock", "f", WRITE, 0, 0, True)
    check(two.waits(), "F_SETLKW did not wait")
    two.kill()
    same(one("lock", "f", FREE), 0, "unlock")
    same(one("lock", "f", WRITE), 0, "nothing is left of a killed one")
    one.kill()


def test_deadlock(mounts):
    """Three programs in a circle, on both mounts, with files in several directories."""
    names = []
    for number in range(3):
        os.makedirs(f"{mounts[0]}/deadlock{number}", exist_ok=True)
        names.append(f"deadlock{number}/file")
    circle = [Program() for _ in range(3)]
    for number, program in enumerate(circle):
        top = mounts[number % 2]
        for name in ("mine", "next"):
            path = names[(number + (name == "next")) % 3]
            wait_for(lambda: os.path.isdir(os.path.dirname(f"{top}/{path}")), 5, "a directory")
            same(program("open", name, f"{top}/{path}"), 0, "open")
        same(program("lock", "mine", WRITE), 0, "lock")
    for program in circle[:2]:
        program.begin("lock", "next", WRITE, 0, 0, True)
        check(program.waits(), "a wait that is no deadlock ended")
    begin = time.monotonic()
    same(circle[2]("lock", "next", WRITE, 0, 0, True), errno.EDEADLK, "the last of the circle")
    note(f"deadlock of three processes on two mounts found in {time.monotonic() - begin:.3f} s")
    check(circle[0].waits() and circle[1].waits(0), "more than one got EDEADLK")
    same(circle[2]("lock", "mine", FREE), 0, "unlock")
    same(circle[1].result(), 0, "the next in the circle")
    circle[1].kill()
    same(circle[0].result(), 0, "the first")
    for program in (circle[0], circle[2]):
        program.kill()


def test_ofd_circle(paths):
    """Linux looks for no deadlock among open files. Any thread or process that has one may still unlock."""
    shared = os.open(paths[0], os.O_RDWR | os.O_CREAT)
    one, two = Program(), Program()
    try:
        same(one("adopt", "f", shared), 0, "an open file that this process has, too")
        same(two("open", "f", paths[1]), 0, "open")
        for number, program in enumerate((one, two)):
            same(program("lock", "f", WRITE, number, 1, False, True), 0, "OFD lock")
        for number, program in enumerate((one, two)):
            program.begin("lock", "f", WRITE, 1 - number, 1, True, True)
            check(program.waits(), "F_OFD_SETLKW in a circle did not wait")
        fcntl.fcntl(shared, OFD_SETLK, struct.pack(FLOCK, FREE, 0, 0, 1, 0))
        same(two.result(), 0, "after an unlock by a third process")
        same(two("close", "f"), 0, "close")
        same(one.result(), 0, "the other one of the circle")
    finally:
        os.close(shared)
        for program in (one, two):
            program.kill()


def test_count(paths, place, rounds=100):
    """Programs on both mounts take turns, and read what the last one wrote. They keep the file open."""
    with open(paths[0], "wb") as file:
        file.write(b"0" * (place + 20))
    counting = programs(paths * 2)
    begin = time.monotonic()
    for program in counting:
        program.begin("count", "f", place, rounds)
    for program in counting:
        same(program.result(60), 0, "counting")
    seconds = time.monotonic() - begin
    with open(paths[0]) as file:
        same(int(file.read()[-20:]), rounds * len(counting), "the number in the file")
    note(f"{rounds * len(counting)} turns of {len(counting)} programs on two mounts: "
         f"{seconds / rounds / len(counting) * 1e6:.0f} us each")
    for program in counting:
        program.kill()


def test_fresh(paths, rounds=12):
    """One overwrites a part of a file that the other one has read just before."""
    with open(paths[0], "wb") as file:
        file.write(bytes(200000))
    one, two = programs(paths)
    for number in range(rounds):
        text = b"%08d" % number
        one("read", "f", 8)
        two("read", "f", 8)
        same(one("write", "f", text), 0, "write")
        same(two("read", "f", 8), text, "read after the other's unlock")
        time.sleep(0.1 * (number % 4))
    for program in (one, two):
        program.kill()


def test_sqlite(paths, rounds=20):
    """Writers on both mounts, with rollback journals."""
    base = sqlite3.connect(paths[0], isolation_level=None)
    base.execute("CREATE TABLE rows (writer, number)")
    base.execute("CREATE TABLE counts (n)")
    base.execute("INSERT INTO counts VALUES (0)")
    writers = [Program() for _ in paths * 2]
    begin = time.monotonic()
    for writer, path in zip(writers, paths * 2):
        writer.begin("sqlite", path, rounds)
    for writer in writers:
        same(writer.result(60), 0, "sqlite")
        writer.kill()
    seconds = time.monotonic() - begin
    total = rounds * len(writers)
    same(base.execute("SELECT n FROM counts").fetchone(), (total,), "the count")
    same(base.execute("SELECT count(*) FROM rows").fetchone(), (total,), "rows")
    same(base.execute("PRAGMA integrity_check").fetchone(), ("ok",), "the check")
    base.close()
    note(f"sqlite: {total / seconds:.0f} transactions/s of {len(writers)} writers on two mounts")


def test_servers(demo, paths, meanwhile):
    """Locks survive the death of each server, one after the other. meanwhile() uses a long wait."""
    one, two = programs(paths)
    same(one("lock", "f", WRITE), 0, "lock")
    same(one("records", "f", FREE, 1, 600), 0, "split it into many")
    for node in demo.nodes():
        demo.kill(node)
        same(two("getlock", "f", READ, 1000, 0), (WRITE, 1001, 1, 0), f"one of many without node{node}")
        busy(two("lock", "f", WRITE, 0, 0, False), f"after the death of node{node}")
        demo.start(node)
        demo.wait_ok(60)
    two.begin("lock", "f", WRITE, 0, 0, True)
    check(two.waits(), "F_SETLKW did not wait")
    end = time.monotonic() + GRACE + 2
    meanwhile()
    time.sleep(max(0, end - time.monotonic()))
    check(two.waits(0), "the lock was swept away though its owner lives")
    demo.kill(1)
    same(one("lock", "f", FREE), 0, "unlock")
    same(two.result(), 0, "the one who waited, with another primary")
    demo.start(1)
    demo.wait_ok(60)
    for program in (one, two):
        program.kill()


def test_mount_death(demo, paths, keeper):
    one, two = programs(paths)
    same(two("lock", "f", WRITE), 0, "lock")
    one.begin("lock", "f", WRITE, 0, 0, True)
    check(one.waits(), "F_SETLKW did not wait")
    begin = time.monotonic()
    daemon = cluster.child(keeper)
    os.kill(keeper, signal.SIGKILL)  # first, or it starts another daemon
    with contextlib.suppress(ProcessLookupError):  # it ends with its keeper
        os.kill(daemon, signal.SIGKILL)
    same(one.result(GRACE + 10), 0, "the lock of a dead mount")
    note(f"the lock of a dead mount was free after {time.monotonic() - begin:.1f} s")
    for program in (one, two):
        program.kill()


def replace(keeper, upgrade=False):
    """Kill the daemon below a keeper, or have it make way for another one. Wait until it is gone."""
    daemon = cluster.child(keeper)
    os.kill(*(keeper, signal.SIGUSR2) if upgrade else (daemon, signal.SIGKILL))
    wait_for(lambda: cluster.start_ticks(daemon) is None, 5, "the daemon to end")


def test_daemon(paths, keepers):
    """Locks and waits live on when the daemon dies, and end with what would have ended them."""
    one, two = programs(paths)
    for name in ("again", "last"):
        same(one("open", name, paths[0]), 0, "open again")
    same(one("lock", "f", WRITE, 0, 10), 0, "lock")
    same(one("lock", "again", WRITE, 20, 10, False, True), 0, "OFD lock")
    same(one("flock", "last", fcntl.LOCK_EX), 0, "flock")
    for keeper in keepers:
        replace(keeper)
    busy(two("lock", "f", READ, 0, 10), "fcntl after the death of both daemons")
    busy(two("lock", "f", READ, 20, 10), "OFD after it")
    busy(two("flock", "f", fcntl.LOCK_SH | fcntl.LOCK_NB), "flock after it")
    local, = programs(paths[:1])
    same(local("getlock", "f", WRITE, 0, 5), (WRITE, 0, 10, one.pid), "F_GETLK")
    local.kill()
    two.begin("flock", "f", fcntl.LOCK_EX)
    check(two.waits(), "flock did not wait")
    for keeper in keepers:
        replace(keeper, upgrade=True)
    check(two.waits(), "flock ended with the daemon")
    two.kill(signal.SIGUSR1)
    same(two.result(2), errno.EINTR, "an interrupted wait")
    two.begin("flock", "f", fcntl.LOCK_EX)
    check(two.waits(), "flock did not wait")
    replace(keepers[1])
    same(one("close", "last"), 0, "close")
    same(two.result(2), 0, "flock after the other's close")  # and all fcntl locks of one are gone
    same(two("lock", "f", WRITE, 0, 10), 0, "fcntl after the other's close")
    busy(two("lock", "f", WRITE, 20, 10), "OFD after it")
    same(one("lock", "f", WRITE, 40, 10), 0, "lock")
    one.begin("lock", "f", WRITE, 0, 10, True)
    check(one.waits(), "F_SETLKW did not wait")
    replace(keepers[0])
    local, = programs(paths[:1])  # until the next daemon has reached the server, the circle is open
    same(local("getlock", "f", WRITE, 40, 10), (WRITE, 40, 10, one.pid), "F_GETLK by the next daemon")
    local.kill()
    check(one.waits(), "F_SETLKW ended with the daemon")
    same(two("lock", "f", WRITE, 40, 10, True), errno.EDEADLK, "a circle")
    one.kill()
    same(two("lock", "f", WRITE, 0, 0, True), 0, "after the other's death")
    two.kill()


def test_records(paths, keeper, count=3000):
    """A process has thousands of ranges, and its mount's daemon dies while it takes more."""
    one, two = programs(paths)
    same(one("records", "f", WRITE, 0, count // 3), 0, "many ranges")
    one.begin("records", "f", WRITE, count // 3, count)
    replace(keeper)
    same(one.result(), 0, "more ranges, with another daemon")
    for number in (0, 250, count // 3, count - 1):
        same(two("getlock", "f", READ, 2 * number, 0), (WRITE, 2 * number, 1, 0), "F_GETLK")
        busy(two("lock", "f", READ, 2 * number, 1), "one of them")
    same(two("lock", "f", WRITE, 2 * count - 3, 1), 0, "between two of them")
    same(one("lock", "f", WRITE, 100, count), 0, "join half of them")
    same(two("getlock", "f", READ, 101, 0), (WRITE, 100, count + 1, 0), "F_GETLK of the joined range")
    two.begin("lock", "f", WRITE, 0, 0, True)
    check(two.waits(), "F_SETLKW did not wait")
    same(one("lock", "f", WRITE, 2 * count - 3, 1, True), errno.EDEADLK, "a circle")
    same(one("close", "f"), 0, "close")
    same(two.result(), 0, "the whole file after the other's close")
    for program in (one, two):
        program.kill()


@contextlib.contextmanager
def standing_still(pid, seconds):
    timer = threading.Timer(seconds, os.kill, (pid, signal.SIGCONT))
    os.kill(pid, signal.SIGSTOP)
    timer.start()
    try:
        yield
    finally:
        timer.join()


def test_end_unheard(paths, keepers):
    """A lock ends with a mapping while the holder's mount has no process, or one that stands still."""
    libc = ctypes.CDLL(None)
    libc.mmap.restype = ctypes.c_void_p
    with open(paths[1], "wb") as asker:
        asker.write(b"x")
        asker.flush()
        for blow in "kill", "upgrade", "stop":
            with open(paths[0], "rb") as holder:
                fcntl.flock(holder, fcntl.LOCK_EX)
                address = libc.mmap(None, 1, mmap.PROT_READ, mmap.MAP_SHARED, holder.fileno(), 0)
            with standing_still(cluster.child(keepers[0]), 0.5) if blow == "stop" else contextlib.nullcontext():
                if blow != "stop":
                    replace(keepers[0], blow == "upgrade")
                libc.munmap(ctypes.c_void_p(address), 1)
                same(cluster.error_of(lambda: fcntl.flock(asker, fcntl.LOCK_EX | fcntl.LOCK_NB)), 0, f"a lock that has ended ({blow})")
            fcntl.flock(asker, fcntl.LOCK_UN)


def test_unmount(demo):
    """A lock ends with a mapping, and the unmount follows before the mount has heard of that."""
    libc = ctypes.CDLL(None)
    libc.mmap.restype = ctypes.c_void_p
    with open(f"{demo.mnt}/unmount", "wb") as asker, demo.second_mount(name="brief") as brief:
        keeper = demo.keeper_pid("brief")
        with open(f"{brief}/unmount", "rb") as holder:
            fcntl.flock(holder, fcntl.LOCK_EX)
            address = libc.mmap(None, 1, mmap.PROT_READ, mmap.MAP_SHARED, holder.fileno(), 0)
        run("umount", "-l", brief)
        with standing_still(cluster.child(keeper), 0.5):
            libc.munmap(ctypes.c_void_p(address), 1)
        wait_for(lambda: cluster.start_ticks(keeper) is None, 20, "the mount to end")
        same(cluster.error_of(lambda: fcntl.flock(asker, fcntl.LOCK_EX | fcntl.LOCK_NB)), 0, "a lock after its mount's end")


def test_daemons(paths, keepers, seconds=4):
    """No turn is lost while the daemons of both mounts are killed and upgraded all the time."""
    for flock in (False, True):
        with open(paths[0], "wb") as file:
            file.write(b"0" * 20)
        counting = programs(paths * 2)
        for program in counting:
            program.begin("count_for", "f", seconds, flock)
        kills, end = 0, time.monotonic() + seconds
        while time.monotonic() < end:
            time.sleep(random.uniform(0.3, 0.6))  # daemons that die young are delayed
            replace(keepers[kills % len(keepers)], upgrade=kills % 4 > 1)
            kills += 1
        counts = [program.result(10) for program in counting]
        with open(paths[0]) as file:
            same(int(file.read()), sum(counts), f"the number in the file, after turns {counts}")
        note(f"{kills} daemons replaced during {sum(counts)} turns")
        for program in counting:
            program.kill()


def ends(demo, program, what):
    """If it does not, the mount is aborted: nothing else ends a program that waits in execve(2)."""
    try:
        wait_for(lambda: os.waitpid(program.pid, os.WNOHANG)[0], 20, what)
    except cluster.Failure:
        ctypes.CDLL(None).umount2(demo.mnt.encode(), 1)  # MNT_FORCE
        raise


def test_exec_closes(demo):
    """In older kernels, execve(2) waits for the mount while it keeps readers of /proc/PID/stat out."""
    one, = programs([f"{demo.mnt}/exec"])
    same(one("lock", "f", WRITE), 0, "lock")
    one.begin("exec")
    ends(demo, one, "an exec that closes a locked file")


def test_exec_writes(demo, other):
    """The same for /proc/PID/syscall. The daemon stands still until the program waits in execve(2)."""
    cluster.put(f"{other}/written", bytes(8192))  # so the first write here asks /proc whether it appends
    one = Program()
    same(one("open", "f", f"{demo.mnt}/written", os.O_WRONLY | os.O_DIRECT), 0, "open")
    daemon = demo.mount_pid()
    os.kill(daemon, signal.SIGSTOP)
    try:
        one.begin("write_and_exec", "f")
        with contextlib.suppress(cluster.Failure):  # another kernel may wait elsewhere
            wait_for(lambda: "State:\tD" in cluster.read_text(f"/proc/{one.pid}/status"), 2, "the exec")
    finally:
        os.kill(daemon, signal.SIGCONT)
    ends(demo, one, "an exec that waits for a write")
    same(cluster.read(f"{other}/written"), b"x" * 4096 + bytes(4096), "the file")


def test_next_job(paths, rounds=300):
    """A job ends with bytes that are not sent yet. The next one gets the lock at its first try, also on another mount."""
    whole = struct.pack(FLOCK, WRITE, os.SEEK_SET, 0, 0, 0)
    for number in range(rounds):
        fds = [os.open(paths[(number + turn) % 2], os.O_WRONLY | os.O_CREAT) for turn in range(2)]
        lock = (lambda fd: fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)) if number % 3 == 0 else lambda fd: fcntl.fcntl(fd, OFD_SETLK, whole)
        same(cluster.error_of(lambda: lock(fds[0])), 0, f"the first lock of round {number}")
        os.write(fds[0], bytes(100000))
        os.close(fds[0])
        if number % 3 == 2:
            same(struct.unpack(FLOCK, fcntl.fcntl(fds[1], OFD_GETLK, whole))[0], FREE, f"F_OFD_GETLK in round {number}")
        same(cluster.error_of(lambda: lock(fds[1])), 0, f"the second lock of round {number}")
        os.close(fds[1])


def test_large_job(tops, daemon, files=10000):
    """The kernel tells of the last closes of a job that has ended only 128 at a time."""
    os.mkdir(tops[0])
    fd, job = os.open(f"{tops[1]}/lock", os.O_CREAT), os.fork()
    if job == 0:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (files + 100, files + 100))
            fcntl.flock(os.open(f"{tops[0]}/lock", os.O_RDONLY), fcntl.LOCK_EX)
            for number in range(files):
                os.write(os.open(f"{tops[0]}/{number}", os.O_RDWR | os.O_CREAT), b"x")
            os._exit(0)
        finally:
            os._exit(1)
    same(os.waitpid(job, 0)[1], 0, "the job")
    before = cluster.cpu_ns(daemon)
    same(cluster.error_of(lambda: fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)), 0, "the lock after a job with many files")
    each = (cluster.cpu_ns(daemon) - before) / files / 1000
    note(f"a close of a large job: {each:.0f} us of CPU time")
    check(each < 150, f"a close takes {each:.0f} us of CPU time: it may walk over all open files")
    os.close(fd)


def address(demo):
    return demo.status()["nodes"][0]["addr"]


def test():
    demo = Cluster()
    other = os.path.join(demo.base, "other")
    os.mkdir(other)
    try:
        mount = subprocess.Popen([CLAUDEFS, "mount", "--foreground", "--log",
                                  os.path.join(demo.dir, "other.log"), address(demo), other])
        wait_for(lambda: os.path.ismount(other), 10, "the second mount")
        both = [demo.mnt, other]
        for tops in ([demo.mnt, demo.mnt], both):
            for name, part in (("flock", test_flock), ("fcntl", test_fcntl), ("ofd", test_ofd),
                               ("circle", test_ofd_circle), ("interrupt", test_interrupt)):
                say(f"{name}, {len(set(tops))} mounts")
                part([f"{top}/{name}{len(set(tops))}" for top in tops])
        test_queue([f"{top}/queue" for top in (other, demo.mnt)], demo.mount_pid())
        test_oldest([f"{top}/oldest" for top in both])
        test_own(f"{demo.mnt}/own")
        test_close(f"{demo.mnt}/close")
        test_exec_closes(demo)
        test_exec_writes(demo, other)
        test_next_job([f"{top}/job" for top in both])
        test_large_job([f"{top}/large" for top in both], demo.mount_pid())
        test_deadlock(both)
        for place in (0, 100000):  # in the metadata, and in objects
            test_count([f"{top}/count{place}" for top in both], place)
        test_fresh([f"{top}/fresh" for top in both])
        keepers = [demo.keeper_pid(), mount.pid]
        test_daemon([f"{top}/daemon" for top in both], keepers)
        test_records([f"{top}/records" for top in both], keepers[0])
        test_end_unheard([f"{top}/unheard" for top in both], keepers)
        test_unmount(demo)
        test_daemons([f"{top}/daemons" for top in both], keepers)
        test_sqlite([f"{top}/sqlite" for top in both])
        one, = programs([f"{demo.mnt}/time"])
        note("lock and unlock: %.0f us; close: %.0f us" % one("time", "f", 500))
        one.kill()
        with demo.second_mount(name="third") as third:
            test_servers(demo, [f"{top}/servers" for top in (third, demo.mnt)],
                         lambda: test_mount_death(demo, [f"{top}/death" for top in both], mount.pid))
    finally:
        subprocess.run(["umount", "-l", other], stderr=subprocess.DEVNULL, check=False)
        mount.kill()
        mount.wait()


cluster.main(test)
