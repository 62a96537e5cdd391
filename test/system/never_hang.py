# SPDX-License-Identifier: MIT
"""No program hangs on a mount whose servers are all gone: killed, stopped, or cut off.

Every call ends within io_timeout, also if daemons die meanwhile. df and unmounts end at once, and so
does a program that is killed.
When the servers are back, programs go on with the files that they had open.

Runs in a network of its own, which it can cut.
"""
import array
import concurrent.futures
import contextlib
import errno
import fcntl
import mmap
import os
import random
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time

import cluster
from cluster import CLAUDEFS, SKIPPED, Cluster, check, note, run, say, wait_for

IO_TIMEOUT = 2.0
SLACK = 1.0   # of a busy machine
AT_ONCE = 1.0
END = 5.0     # umount, and the end of a mount's process
MIB = 1 << 20
CROWD = 60
BACKGROUND_MAX = 128  # FUSE_BACKGROUND_MAX


def enter_namespace():
    if os.environ.get("CLAUDEFS_TEST_NAMESPACE"):
        return
    enter = ["unshare", "--net", "--mount", "--propagation", "private"]
    if os.geteuid() != 0 or subprocess.run([*enter, "true"], check=False).returncode != 0:
        print("needs root and namespaces: skipped")
        sys.exit(SKIPPED)
    os.environ["CLAUDEFS_TEST_NAMESPACE"] = "1"
    cluster.leave_state()
    os.execvp(enter[0], [*enter, sys.executable, *sys.argv])


def network(up):
    """The loopback interface on or off: SIOCGIFFLAGS, SIOCSIFFLAGS, IFF_UP."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        request = array.array("b", struct.pack("16sh14x", b"lo", 0))
        fcntl.ioctl(any_socket, 0x8913, request)
        flags = struct.unpack("16sh14x", request)[1]
        flags = flags | 1 if up else flags & ~1
        fcntl.ioctl(any_socket, 0x8914, struct.pack("16sh14x", b"lo", flags))


# ---- programs that wait ----------------------------------------------------------------------


class Program:
    """A process that prepares something, and does one call when told: how did that end, and when?"""

    def __init__(self, name, path, prepare):
        self.name, self.path = name, path
        self.socket, theirs = socket.socketpair()
        self.pid = os.fork()
        if self.pid == 0:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
            signal.signal(signal.SIGINT, signal.SIG_DFL)
            self.socket.close()
            try:
                call = prepare(path)
                theirs.sendall(b"r")
                theirs.recv(1)
                began, outcome = time.monotonic(), "ok"
                try:
                    call()
                except OSError as error:
                    outcome = errno.errorcode[error.errno]
                theirs.sendall(f"{outcome} {time.monotonic() - began}".encode())
            finally:
                os._exit(0)
        theirs.close()
        check(self.socket.recv(1) == b"r", f"{name}: not prepared")

    def begin(self):
        self.began = time.monotonic()
        self.socket.sendall(b"g")

    def end(self, seconds):
        """How the call ended, and when. It may be by a signal."""
        self.socket.settimeout(max(0.01, self.began + seconds - time.monotonic()))
        try:
            answer = self.socket.recv(100).decode()
        except TimeoutError:
            raise cluster.Failure(f"{self.name} hangs: {seconds} s are over") from None
        if answer:
            outcome, self.seconds = answer.split()[0], float(answer.split()[1])
            return outcome
        self.seconds = time.monotonic() - self.began
        _, status = os.waitpid(self.pid, 0)
        return signal.Signals(os.WTERMSIG(status)).name


def opened(flags, size=0, then=lambda fd: None):
    """A preparation: open path/file, of that size, and return what is to be called."""
    def prepare(path):
        name = os.path.join(path, "file")
        with open(name, "wb") as file:
            for _ in range(size // MIB):
                file.write(os.urandom(MIB))
        fd = os.open(name, flags)
        return then(fd)
    return prepare


def at_path(function, make=()):
    """A preparation: files in path, and then a call with path."""
    def prepare(path):
        for name in make:
            open(os.path.join(path, name), "w").close()
        return lambda: function(path)
    return prepare


def mapped(fd):
    memory = mmap.mmap(fd, 4 * MIB, prot=mmap.PROT_READ)
    return lambda: memory[3 * MIB]


def stored(fd):
    """msync of more runs of pages than Linux has writebacks under way."""
    pages = 2 * BACKGROUND_MAX + 2
    memory = mmap.mmap(fd, pages * mmap.PAGESIZE)
    for page in range(0, pages, 2):
        memory[page * mmap.PAGESIZE] = 1
    return memory.flush


def locked(fd):
    fcntl.lockf(fd, fcntl.LOCK_EX)
    return lambda: os.close(fd)


def written(fd):
    os.write(fd, b"x" * MIB)
    return lambda: os.fsync(fd)


def write(fd):
    """Bytes that are taken and not yet with a server: the fsync has to say so."""
    def call():
        os.pwrite(fd, b"y" * MIB, 0)
        os.fsync(fd)
    return call


# name, preparation, outcomes that are true
CALLS = [
    ("stat", at_path(lambda path: os.stat(path + "/a"), ["a"]), ["EIO"]),
    ("open", at_path(lambda path: os.open(path + "/a", os.O_RDONLY), ["a"]), ["EIO"]),
    ("create", at_path(lambda path: os.open(path + "/b", os.O_CREAT | os.O_WRONLY)), ["EIO"]),
    ("mkdir", at_path(lambda path: os.mkdir(path + "/b")), ["EIO"]),
    ("unlink", at_path(lambda path: os.unlink(path + "/a"), ["a"]), ["EIO"]),
    ("rename", at_path(lambda path: os.rename(path + "/a", path + "/b"), ["a"]), ["EIO"]),
    ("chmod", at_path(lambda path: os.chmod(path + "/a", 0o600), ["a"]), ["EIO"]),
    ("readdir", at_path(os.listdir, ["a", "b"]), ["EIO"]),
    ("read", opened(os.O_RDONLY, 4 * MIB, lambda fd: lambda: os.pread(fd, MIB, 3 * MIB)), ["EIO"]),
    ("write", opened(os.O_WRONLY, MIB, write), ["EIO"]),
    ("write-rw", opened(os.O_RDWR, MIB, write), ["EIO"]),
    ("append", opened(os.O_WRONLY | os.O_APPEND, MIB, write), ["EIO"]),
    ("truncate", opened(os.O_RDWR, MIB, lambda fd: lambda: os.ftruncate(fd, 5)), ["EIO"]),
    ("fsync", opened(os.O_RDWR, 0, written), ["EIO"]),
    ("close", opened(os.O_RDWR, MIB, lambda fd: lambda: os.close(fd)), ["ok"]),
    ("close-locked", opened(os.O_RDWR, 0, locked), ["ok"]),
    ("flock", opened(os.O_RDWR, 0, lambda fd: lambda: fcntl.flock(fd, fcntl.LOCK_EX)), ["EIO"]),
    ("fcntl-lock", opened(os.O_RDWR, 0, lambda fd: lambda: fcntl.lockf(fd, fcntl.LOCK_EX)),
     ["EIO"]),
    ("try-lock", opened(os.O_RDWR, 0, lambda fd: lambda: fcntl.lockf(
        fd, fcntl.LOCK_EX | fcntl.LOCK_NB)), ["EIO"]),
    ("mmap", opened(os.O_RDONLY, 4 * MIB, mapped), ["SIGBUS"]),
    *((f"msync-{i}", opened(os.O_RDWR, 2 * MIB, stored), ["EIO"]) for i in range(3)),
    ("statfs", at_path(os.statvfs), ["EIO"]),  # by a path: df of the mount itself has an answer
]


def at_once(calls):
    """One call that makes all these, each by a thread. It fails as the first one does."""
    def call():
        with concurrent.futures.ThreadPoolExecutor(len(calls)) as pool:
            for future in [pool.submit(each) for each in calls]:
                future.result()
    return call


def many_open(path, then=lambda fd: None):
    """One call closes them all, as the end of a program does."""
    fds = [os.open(f"{path}/{i}", os.O_RDWR | os.O_CREAT) for i in range(CROWD)]
    for fd in fds:
        then(fd)
    together = [fcntl.fcntl(fd, fcntl.F_DUPFD, 512) for fd in fds]
    return lambda: os.closerange(together[0], together[-1] + 1)


def many_locked(path):
    return many_open(path, lambda fd: fcntl.lockf(fd, fcntl.LOCK_EX))


def renames(path):
    """Each has two directories of its own."""
    def prepare(i):
        os.mkdir(f"{path}/from{i}")
        os.mkdir(f"{path}/to{i}")
        cluster.put(f"{path}/from{i}/a", b"")
        here, there = os.open(f"{path}/from{i}", os.O_RDONLY), os.open(f"{path}/to{i}", os.O_RDONLY)
        os.fsync(here)
        return lambda: os.rename("a", "b", src_dir_fd=here, dst_dir_fd=there)
    return at_once([prepare(i) for i in range(4)])


def two_locks(path):
    """A rename comes a little later than those of `renames`. Just before they end, a mkdir locks its directory."""
    def make_late():
        with contextlib.suppress(OSError):
            os.mkdir("late", dir_fd=there)

    def call():
        threading.Timer(0.9 * IO_TIMEOUT, make_late).start()
        time.sleep(0.1 * IO_TIMEOUT)
        os.rename("a", "b", src_dir_fd=here, dst_dir_fd=there)
    os.mkdir(f"{path}/to")
    cluster.put(f"{path}/a", b"")
    here, there = os.open(path, os.O_RDONLY), os.open(f"{path}/to", os.O_RDONLY)
    os.fsync(here)
    return call


# Calls whose requests Linux makes one after the other. A relaxed mount asks nothing before it has the locks.
CROWDS = [
    ("chmods", opened(os.O_RDWR, 0, lambda fd: at_once([lambda: os.fchmod(fd, 0o600)] * 20 * CROWD)), ["EIO"]),
    ("closes", many_locked, ["ok"]),
    ("renames", renames, ["EIO"]),
    ("two-locks", two_locks, ["EIO"]),
]


def start(mnt, calls):
    """Programs that are ready to do these calls, each in a directory of its own."""
    programs = []
    for name, prepare, wanted in calls:
        path = tempfile.mkdtemp(prefix=name + "-", dir=mnt)
        programs.append(Program(name, path, prepare))
        programs[-1].wanted = wanted
    return programs


def all_end(programs, how):
    """Each call ends by itself, with a true outcome."""
    for program in programs:
        program.begin()
    wrong = []
    for program in programs:
        outcome = program.end(4 * IO_TIMEOUT)
        say(f"{how}: {program.name:<13} {outcome:<7} {program.seconds:5.2f} s")
        if outcome not in program.wanted or program.seconds > IO_TIMEOUT + SLACK:
            wrong.append(f"{program.name}: {outcome} after {program.seconds:.2f} s")
    slowest = max(programs, key=lambda program: program.seconds)
    note(f"{how}: {len(programs)} calls ended with io_timeout={IO_TIMEOUT:g}s, the last one "
         f"({slowest.name}) after {slowest.seconds:.2f} s")
    check(not wrong, f"{how}: {'; '.join(wrong)}")


def all_die(programs, how):
    """Each program that waits ends at once when it is told to."""
    for program in programs:
        program.begin()
    time.sleep(0.5)
    begin = time.monotonic()
    for program in programs:
        check(os.waitpid(program.pid, os.WNOHANG)[0] == 0, f"{how}: {program.name} did not wait")
        os.kill(program.pid, random.choice([signal.SIGINT, signal.SIGTERM, signal.SIGKILL]))
    for program in programs:
        wait_for(lambda: os.waitpid(program.pid, os.WNOHANG)[0], 4 * IO_TIMEOUT,
                 f"{program.name} to end after a signal")
        say(f"{how}: {program.name:<13} has ended {time.monotonic() - begin:5.2f} s after the signal")
    seconds = time.monotonic() - begin
    note(f"{how}: {len(programs)} waiting programs ended within {seconds:.2f} s after a signal")
    check(seconds < AT_ONCE, f"{how}: programs end only {seconds:.2f} s after a signal")


def df(mnt, how, limit=AT_ONCE):
    """df has the last known figures, and has them at once."""
    begin = time.monotonic()
    text = run("df", "--output=size,used,target", mnt)
    seconds = time.monotonic() - begin
    check(int(text.split("\n")[1].split()[0]) > 0, f"{how}: df says {text}")
    note(f"{how}: df answered after {seconds:.2f} s")
    check(seconds < limit, f"{how}: df takes {seconds:.2f} s")


# ---- the mount -------------------------------------------------------------------------------


class Mount:
    """One of our own: its end is looked at."""

    def __init__(self, demo, name, options="rw"):
        self.path = os.path.join(demo.scratch, name)
        pid_file = self.path + ".pid"
        os.mkdir(self.path)
        self.log = os.path.join(demo.dir, "mount.log")
        run(CLAUDEFS, "mount", demo.addresses, self.path, "-o", f"io_timeout={IO_TIMEOUT:g}s,{options}",
            "--log", self.log, "--pid-file", pid_file)
        with open(pid_file) as file:
            self.pid = int(file.read().split()[0])

    def end(self, how, command=None):
        """By a command, or by SIGTERM. The keeper stays if servers were stopped before they had the last write."""
        def has_ended():
            return cluster.start_ticks(self.pid) is None or f"keeper-unsent path={self.path} " in cluster.read_text(self.log)
        begin = time.monotonic()
        if command:
            run(*command, self.path, timeout=4 * END)
        else:
            os.kill(self.pid, signal.SIGTERM)
        wait_for(has_ended, 4 * END, f"the end after {how}")
        seconds = time.monotonic() - begin
        note(f"{how}: the mount's process ended after {seconds:.2f} s")
        check(seconds < END, f"{how}: that took {seconds:.2f} s")

    def clean(self):
        subprocess.run(["umount", "-l", self.path], stderr=subprocess.DEVNULL, check=False)
        if cluster.start_ticks(self.pid) is not None:
            os.killpg(self.pid, signal.SIGKILL)


def is_free(file):
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return True
    except OSError:
        return False


class Held:
    """Files that this program has open while all servers are away."""

    def __init__(self, mnt):
        path = tempfile.mkdtemp(prefix="held-", dir=mnt)
        self.bytes = os.urandom(MIB)
        self.read, self.write, self.unlinked, self.locked = (
            os.open(os.path.join(path, name), os.O_RDWR | os.O_CREAT)
            for name in ("read", "write", "unlinked", "locked"))
        for fd in self.all():
            os.write(fd, self.bytes)
            os.fsync(fd)
        os.unlink(os.path.join(path, "unlinked"))
        fcntl.lockf(self.locked, fcntl.LOCK_EX)
        self.unsynced = os.open(os.path.join(path, "unsynced"), os.O_RDWR | os.O_CREAT)
        os.write(self.unsynced, self.bytes)
        self.path = path
        sync = os.open(path, os.O_RDONLY)
        os.fsync(sync)
        os.close(sync)
        self.given_back = os.open(os.path.join(path, "given-back"), os.O_RDWR | os.O_CREAT)
        fcntl.flock(self.given_back, fcntl.LOCK_EX)

    def unlock_in_vain(self):
        with contextlib.suppress(OSError):
            fcntl.flock(self.given_back, fcntl.LOCK_UN)

    def all(self):
        return self.read, self.write, self.unlinked, self.locked

    def go_on(self, how, memory_lost):
        begin = time.monotonic()
        check(os.pread(self.read, MIB, 0) == self.bytes, f"{how}: what was synced is there")
        check(os.pread(self.unlinked, MIB, 0) == self.bytes, f"{how}: so is a file without a name")
        told = "kept"
        try:
            os.fsync(self.unsynced)
            check(os.pread(self.unsynced, MIB, 0) == self.bytes, f"{how}: fsync hides a loss")
        except OSError as error:
            check(memory_lost and error.errno == errno.EIO, f"{how}: fsync says {error}")
            told = "lost, and fsync said so"
        os.pwrite(self.write, b"after", 0)
        os.fsync(self.write)
        check(os.pread(self.write, 5, 0) == b"after", f"{how}: a write after it")
        lock = "held"
        try:
            os.pwrite(self.locked, b"after", 0)
            other = Program("other", os.path.join(self.path, "locked"), lambda path: lambda: (
                fcntl.lockf(os.open(path, os.O_RDWR), fcntl.LOCK_EX | fcntl.LOCK_NB)))
            other.begin()
            outcome = other.end(4 * IO_TIMEOUT)
            check(outcome in ("EAGAIN", "EACCES"), f"{how}: another program got the lock: {outcome}")
        except OSError as error:
            check(memory_lost and error.errno == errno.EIO, f"{how}: the locked file says {error}")
            lock = "lost, and its owner told"
        note(f"{how}: open files went on within {time.monotonic() - begin:.2f} s; lock: {lock}; "
             f"bytes without an fsync: {told}")
        with open(os.path.join(self.path, "given-back"), "rb") as file:
            wait_for(lambda: is_free(file), 10, f"{how}: the end of a lock whose unlock has failed")
        wait_for(lambda: is_free(self.given_back), 10, f"{how}: its owner to lock again")
        for fd in (*self.all(), self.unsynced, self.given_back):
            os.close(fd)


# ---- the servers -----------------------------------------------------------------------------


def away(demo, how):
    if how == "cut off":
        network(False)
    else:
        for pid in demo.pids(mount=False):
            os.kill(pid, signal.SIGKILL if how == "killed" else signal.SIGSTOP)
    say(f"all servers are {how}")


def back(demo, pids, how):
    if how == "cut off":
        network(True)
    elif how == "stopped":
        for pid in pids:
            os.kill(pid, signal.SIGCONT)
    else:
        demo.up("--no-mount")


def usable(mnt, held):
    """Are all servers reached again, and do they reach each other? After a cut, each connection
    needs about as long as it lasted. A read is short if only its first pages came."""
    try:
        os.listdir(mnt)
        for fd in (held.read, held.write, held.unlinked, held.unsynced):
            if len(os.pread(fd, MIB, 0)) < MIB:
                return False
        for _ in range(32):  # in as many groups
            with open(os.path.join(mnt, "usable"), "wb") as file:
                file.write(b"x" * 10000)
                file.flush()
                os.fsync(file.fileno())
            os.unlink(os.path.join(mnt, "usable"))
        return True
    except OSError:
        return False


def outage(demo, mount, how):
    waiting = [call for call in CALLS if call[0] != "close" and "msync" not in call[0]]
    held = Held(mount.path)
    dying, ending = start(mount.path, waiting), start(mount.path, CALLS)
    pids = demo.pids(mount=False)
    time.sleep(1.2)  # leases end: nothing is known any more
    away(demo, how)
    all_die(dying, how)
    unlocker = threading.Thread(target=held.unlock_in_vain)
    unlocker.start()
    all_end(ending, how)
    unlocker.join()
    df(mount.path, how)
    back(demo, pids, how)
    begin = time.monotonic()
    wait_for(lambda: usable(mount.path, held), 20, "the mount to work again")
    note(f"{how}: the mount works again {time.monotonic() - begin:.2f} s after the servers are back")
    held.go_on(how, memory_lost=how == "killed")


@contextlib.contextmanager
def daemons_dying(mount):
    """Each daemon lives longer than a short life (cmd/keeper.c), and less than the second of df."""
    def kill():
        while not over.wait(0.9):
            with contextlib.suppress(cluster.Failure):  # the next one is yet to come
                os.kill(daemon := cluster.child(mount.pid), signal.SIGKILL)
                killed.append(daemon)
    over, killed, killer = threading.Event(), [], threading.Thread(target=kill)
    killer.start()
    try:
        yield
    finally:
        over.set()
        killer.join()
    check(killed, "daemons were killed while calls waited")


def seat_freed(mount, closing, storing):
    """A RELEASE ends with its daemon. Linux then sends a writeback that it has held back."""
    all_end([closing], "before the writebacks")
    killer = threading.Timer(0.7 * IO_TIMEOUT, os.kill, (cluster.child(mount.pid), signal.SIGKILL))
    killer.start()
    all_end([storing], "a seat is freed")
    killer.join()


def closes_of_next_daemon(closing, killed):
    """It has never reached a server, so it knows nothing of these files."""
    closing.begin()
    outcome = closing.end(4 * IO_TIMEOUT)
    check(outcome == "ok" and closing.seconds < AT_ONCE, f"closes: {outcome} after {closing.seconds:.2f} s")
    all_die([killed], "the next daemon")


def daemon_stopped(demo, mount):
    """It is stopped for longer than io_timeout, while bytes wait behind changes of a delegated directory."""
    path, servers, daemon = tempfile.mkdtemp(dir=mount.path), demo.pids(mount=False), cluster.child(mount.pid)
    for i in range(30):
        cluster.put(f"{path}/{i}", b"x")
    with open(f"{path}/file", "wb", buffering=0) as file, concurrent.futures.ThreadPoolExecutor(1) as pool:
        away(demo, "stopped")
        done = pool.submit(lambda: (os.fchmod(file.fileno(), 0o600), file.write(b"y" * 9000), os.fsync(file.fileno())))
        time.sleep(0.1)
        os.kill(daemon, signal.SIGSTOP)
        back(demo, servers, "stopped")
        time.sleep(IO_TIMEOUT + 1.5)
        os.kill(daemon, signal.SIGCONT)
        done.result()
    check(cluster.read(f"{path}/file") == b"y" * 9000, "a stop of the daemon loses nothing")


def test():
    network(True)
    demo = Cluster(mount=False, size="1G")
    demo.addresses = ",".join(node["addr"] for node in demo.status()["nodes"])
    mounts = [Mount(demo, name) for name in ("used", "idle", "stopped", "open", "replaced", "dying")]
    mounts += [Mount(demo, "relaxed", "coherence=lazy:60,nodelegate"), Mount(demo, "freed"), Mount(demo, "closing")]
    try:
        daemon_stopped(demo, mounts[0])
        for how in ("stopped", "cut off", "killed"):
            outage(demo, mounts[0], how)
        programs, crowds = start(mounts[5].path, CALLS), start(mounts[6].path, CROWDS)
        pair = start(mounts[7].path, [call for call in CALLS if call[0] in ("close", "msync-0")])
        closers = start(mounts[8].path, [("closes", many_open, ["ok"]), ("locked", many_locked, ["ok"])])
        file = open(os.path.join(mounts[3].path, "file"), "wb", buffering=0)
        file.write(os.urandom(MIB))
        df(mounts[4].path, "before its daemon dies")
        away(demo, "stopped")
        os.kill(cluster.child(mounts[4].pid), signal.SIGKILL)
        os.kill(cluster.child(mounts[8].pid), signal.SIGKILL)
        df(mounts[4].path, "the next daemon", limit=2 * AT_ONCE)  # it has yet to learn that servers are silent
        with concurrent.futures.ThreadPoolExecutor(len(mounts)) as pool:
            ends = [pool.submit(mounts[0].end, "umount", ["umount"]),
                    pool.submit(mounts[1].end, "claudefs umount", [CLAUDEFS, "umount"]),
                    pool.submit(mounts[2].end, "SIGTERM"),
                    pool.submit(mounts[3].end, "SIGTERM with an open file"),
                    pool.submit(mounts[4].end, "umount of the next daemon", ["umount"])]
        for end in ends:
            end.result()
        with daemons_dying(mounts[5]):
            all_end(programs, "daemons die")
        all_end(crowds, "crowds")
        seat_freed(mounts[7], *pair)
        closes_of_next_daemon(*closers)
    finally:
        network(True)
        for mount in mounts:
            mount.clean()


enter_namespace()
cluster.main(test)
