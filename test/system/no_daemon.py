# SPDX-License-Identifier: MIT
"""No daemon of a mount can start. Its keeper keeps what was written, and no program hangs (front/fuse/deputy.c)."""
import concurrent.futures
import contextlib
import ctypes
import errno
import fcntl
import mmap
import multiprocessing
import os
import re
import resource
import shutil
import signal
import struct
import subprocess
import time

import cluster
import forks
from cluster import CLAUDEFS, Cluster, check, note, run, start_ticks, wait_for
from own_mounts import NOBODY, home_of_user, mounts, uring_offered

IO_TIMEOUT = 3
SLACK = 1.5  # of a busy machine
USER = 65534
END = 5      # umount
MIB = 1 << 20
DATA = os.urandom(100000)
SERVERS = multiprocessing.Lock()  # of the scene that stops them


def prlimit(pid, kind, *limits):
    """As resource.prlimit. Root may lack the right to change a user's limits."""
    owner = os.stat(f"/proc/{pid}")
    os.setresgid(owner.st_gid, -1, -1)
    os.setresuid(owner.st_uid, -1, -1)
    try:
        return resource.prlimit(pid, kind, *limits)
    finally:
        os.setresuid(0, -1, -1)
        os.setresgid(0, -1, -1)


def stop_servers(demo, stack):
    for pid in demo.pids(mount=False):
        os.kill(pid, signal.SIGSTOP)
        stack.callback(os.kill, pid, signal.SIGCONT)


class Mount:
    """It has a file open. home: that of an ordinary user, who makes the mount."""

    def __init__(self, demo, name, options, env=None, home=None):
        self.demo, self.name, self.path, self.log = demo, name, f"{home or demo.base}/{name}", f"{home or demo.dir}/{name}.log"
        os.mkdir(self.path)
        if home:
            env = {"CLAUDEFS_KEY": shutil.copy(demo.key(), f"{self.path}.key"), "XDG_STATE_HOME": home}
            for path in (self.path, env["CLAUDEFS_KEY"]):
                os.chown(path, USER, USER)
        run(*(NOBODY if home else []), CLAUDEFS, "mount", demo.status()["nodes"][0]["addr"], self.path, "-o", options, "--log", self.log,
            "--pid-file", f"{self.path}.pid", env={**os.environ, **(env or {})})
        self.keeper = int(cluster.read_text(f"{self.path}.pid").split()[0])
        self.limits = prlimit(self.keeper, resource.RLIMIT_AS)
        for _ in range(20):  # io_timeout may be a second, and other scenes stop the servers or keep the cores busy
            with contextlib.suppress(OSError):
                self.file = self.open("file")
                return
        self.file = self.open("file")

    def open(self, name):
        return os.open(f"{self.path}/{self.name}-{name}", os.O_CREAT | os.O_RDWR)

    def stored(self):
        """A mapping of a further file, with a store that Linux has yet to write back."""
        file = self.open("mapped")
        os.ftruncate(file, 6)
        memory = mmap.mmap(file, 6)
        memory[:] = b"stored"
        return memory

    def starve(self):
        """The next daemons lack memory."""
        prlimit(self.keeper, resource.RLIMIT_AS, (64 * MIB, self.limits[1]))

    def feed(self):
        prlimit(self.keeper, resource.RLIMIT_AS, self.limits)

    def kill_with_unsent(self, closes=False, last=DATA):
        """The daemon dies with bytes that no server has."""
        daemon = cluster.child(self.keeper)
        with SERVERS, contextlib.ExitStack() as stops:
            os.write(self.file, DATA)
            os.fsync(self.file)
            os.write(self.file, DATA)  # the lease is fresh now
            stop_servers(self.demo, stops)
            os.write(self.file, last)
            if closes:
                os.close(self.file)
            os.kill(daemon, signal.SIGKILL)
            self.killed = time.monotonic()

    def await_log(self, code):
        wait_for(lambda: code in cluster.read_text(self.log), 20, f"{self.name}: {code} in the log", step=0.1)

    def await_end(self):
        wait_for(lambda: start_ticks(self.keeper) is None, 20, f"{self.name}: the keeper to end", step=0.1)

    def has_arrived(self):
        check(cluster.read(f"{self.demo.mnt}/{self.name}-file") == 3 * DATA, f"{self.name}: nothing is lost")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if start_ticks(self.keeper) is not None:
            os.killpg(self.keeper, signal.SIGKILL)
        run("umount", "-f", "-l", self.path, ok=None)


def fails(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        check(error.errno == errno.EIO, f"{call.__name__} says {error}")
    else:
        check(False, f"{call.__name__} succeeds without a daemon")


def works(call, *arguments):
    with contextlib.suppress(OSError):
        call(*arguments)
        return True
    return False


def refused(demo):
    """Calls fail after io_timeout, and do not happen later. Closes and unlocks do. Open files go on."""
    with concurrent.futures.ThreadPoolExecutor(40) as pool, Mount(demo, "refused", f"io_timeout={IO_TIMEOUT}") as mount:
        names = {"closed": fcntl.flock, "flushed": fcntl.lockf, "unlocked": fcntl.flock, "kept": fcntl.flock, "awaited": fcntl.flock}
        here = {name: mount.open(name) for name in names}
        there = {name: os.open(f"{demo.mnt}/refused-{name}", os.O_RDWR) for name in names}
        for name, lock in names.items():
            lock((there if name == "awaited" else here)[name], fcntl.LOCK_EX)
        forks.await_sleep(waiter := forks.start(lambda: fails(fcntl.flock, here["awaited"], fcntl.LOCK_EX)))
        await_read(mount)
        memory = mount.stored()
        mount.starve()
        mount.kill_with_unsent()
        calls = [pool.submit(fails, os.fchmod, mount.file, 0o600) for _ in range(30)]  # Linux has them wait for each other
        calls += [pool.submit(fails, os.pwrite, here["kept"], bytes(MIB), 0), pool.submit(fails, os.mkdir, f"{mount.path}/never"),
                  pool.submit(fails, fcntl.flock, here["unlocked"], fcntl.LOCK_UN)]
        late = concurrent.futures.wait(calls, IO_TIMEOUT + SLACK).not_done
        check(not late, f"{len(late)} calls wait for longer than io_timeout")
        note(f"{len([call.result() for call in calls])} calls failed {time.monotonic() - mount.killed:.2f} s after the kill, with io_timeout={IO_TIMEOUT}")
        forks.end(waiter, "a call that the last daemon has read")
        fails(memory.flush)
        fails(os.close, here["closed"])
        fails(os.close, os.dup(here["flushed"]))
        mount.feed()
        wait_for(lambda: works(os.fsync, mount.file), 20, "an open file to work again")
        mount.has_arrived()
        for name in ("closed", "flushed", "unlocked"):
            wait_for(lambda: works(names[name], there[name], fcntl.LOCK_EX | fcntl.LOCK_NB), 3, f"the end of the lock '{name}'")
        check(time.monotonic() > mount.killed + 10 or not works(fcntl.flock, there["kept"], fcntl.LOCK_EX | fcntl.LOCK_NB), "other locks stay")
        check(os.fstat(here["kept"]).st_size == 0 and os.fstat(mount.file).st_mode & 0o777 != 0o600 and
              not os.path.exists(f"{mount.path}/never"), "what has failed does not happen later")


def insist(lock, file):
    """The pauses of wait_for grow, and would miss a daemon's first moment."""
    end = time.monotonic() + 20
    while not works(lock, file, fcntl.LOCK_EX):
        check(time.monotonic() < end, "a lock from the next daemon")
        time.sleep(0.0005)


def locked_again(demo):
    """An unlock and a close have failed. When they happen, they do not end the locks that were taken since."""
    with concurrent.futures.ThreadPoolExecutor(2) as pool, Mount(demo, "again", "io_timeout=1") as mount:
        locks = {"file": fcntl.flock, "flushed": fcntl.lockf}
        here = {"file": mount.file, "flushed": mount.open("flushed")}
        closed = mount.open("flushed")
        for name, lock in locks.items():
            lock(here[name], fcntl.LOCK_EX)
        mount.starve()
        mount.kill_with_unsent()
        fails(fcntl.flock, mount.file, fcntl.LOCK_UN)
        fails(os.close, closed)
        mount.feed()
        list(pool.map(insist, locks.values(), here.values()))
        os.fsync(mount.file)
        for name, lock in locks.items():
            there = os.open(f"{demo.mnt}/again-{name}", os.O_RDWR)
            check(not works(lock, there, fcntl.LOCK_EX | fcntl.LOCK_NB), f"two mounts have the lock '{name}'")


def await_read(mount):
    """Until somebody has read all that the kernel has asked so far."""
    at_cwd, force_sync, mode = -100, 0x2000, 2
    check(ctypes.CDLL(None).statx(at_cwd, mount.path.encode(), force_sync, mode, ctypes.create_string_buffer(256)) == 0, "the root has attributes")


def held(demo):
    """Before io_timeout, calls wait for the next daemon. A killed program does not."""
    with Mount(demo, "held", "rw") as mount:
        large, other = mount.open("large"), mount.open("other")
        mount.starve()
        mount.kill_with_unsent()
        calls = [forks.start(lambda: os.pwrite(large, 10 * DATA, 0) == 10 * len(DATA)), forks.start(lambda: os.mkdir(f"{mount.path}/later"))]
        killed = forks.start(lambda: os.ftruncate(other, 1))
        for pid in (*calls, killed):
            forks.await_sleep(pid)
        asking = forks.start(lambda: (await_read(mount), os.kill(killed, signal.SIGKILL), os.kill(os.getpid(), signal.SIGKILL)))
        for pid in (asking, killed):
            wait_for(lambda: os.waitpid(pid, os.WNOHANG)[0], END, "a killed program to end")
        mount.feed()
        for pid in calls:
            forks.end(pid, "a call that has waited")
        check(os.pread(large, 2 * MIB, 0) == 10 * DATA and os.fstat(other).st_size == 0, "the keeper has held the write, and dropped the truncation")
        os.fsync(mount.file)
        mount.has_arrived()


def writeback(demo):
    """Before io_timeout, so does a writeback."""
    with Mount(demo, "back", "rw") as mount:
        memory = mount.stored()
        mount.starve()
        mount.kill_with_unsent()
        forks.await_sleep(syncing := forks.start(memory.flush))
        await_read(mount)
        mount.feed()
        forks.end(syncing, "msync")
        check(cluster.read(f"{demo.mnt}/back-mapped") == b"stored", "the keeper has held the writeback")


def end_by_umount(mount):
    begin = time.monotonic()
    run("umount", mount.path, timeout=END)
    note(f"{mount.name}: umount took {time.monotonic() - begin:.2f} s")


def ended(demo, name, end):
    """The keeper outlasts its mount, until a daemon has sent the bytes."""
    with Mount(demo, name, "hard") as mount:
        mount.starve()
        mount.kill_with_unsent(closes=True)
        end(mount)
        mount.await_log("keeper-unsent")
        check(mount.path not in cluster.read_text("/proc/mounts"), f"{name}: it is unmounted")
        mount.feed()
        mount.await_end()
        mount.has_arrived()


def cached(demo):
    """The keeper does not stay for bytes in a cache_dir. It tells of them, and the next mount sends them."""
    options = f"hard,cache_dir={demo.scratch}/cached,cache_size=16M"
    with Mount(demo, "cached", options) as mount:
        mount.starve()
        mount.kill_with_unsent(closes=True)
        os.kill(mount.keeper, signal.SIGTERM)
        mount.await_end()
        check(re.search(r'mount-unsent .* unsent="\d00000 bytes', cluster.read_text(mount.log)), "the log says what is not sent")
    with Mount(demo, "cached-again", options):
        wait_for(lambda: cluster.read(f"{demo.mnt}/cached-file") == 3 * DATA, 20, "the bytes of the last mount")


def several_files(demo):
    """The next daemon finds its mount ended. It sends the bytes of all files, though it is done with the first one long before the second."""
    with Mount(demo, "several", "hard") as mount:
        pieces = {mount.file: 4, mount.open("second"): 50}
        for file in pieces:
            os.write(file, DATA)
            os.fsync(file)
        with SERVERS, forks.stopped(mount.keeper), contextlib.ExitStack() as stops:
            for file in pieces:
                os.write(file, DATA)  # the lease is fresh now
            stop_servers(demo, stops)
            for file, count in pieces.items():
                for piece in range(1, count + 1):
                    os.pwrite(file, b"piece", 2 * len(DATA) + 10 * piece)
            os.kill(cluster.child(mount.keeper), signal.SIGKILL)
            force_and_detach = 3
            check(ctypes.CDLL(None).umount2(mount.path.encode(), force_and_detach) == 0, "umount")
        mount.await_end()
        found = [cluster.read(f"{demo.mnt}/several-{name}").count(b"piece") for name in ("file", "second")]
        check(found == list(pieces.values()), f"only {found} pieces have arrived")


def small_core(demo):
    """Linux would give each page of the keeper's memory to a core dump, and to the keeper for good. No daemon starts meanwhile."""
    maps = re.findall(r"memfd:claudefs-mount.*?^Size: +(\d+) kB.*?^VmFlags:(.*?)$", cluster.read_text(f"/proc/{demo.mount_pid()}/smaps"), re.S | re.M)
    dumped = sum(int(size) << 10 for size, flags in maps if "dd" not in flags.split())
    check(maps and dumped < 100 * MIB, f"a core dump has {dumped // MIB} MiB of the keeper's memory")


def limited(demo):
    """A mount names the limit that keeps it from starting. Limits of 2 GiB do not."""
    os.mkdir(path := f"{demo.base}/limited")
    for limit, name in (("--as", "ulimit -v"), ("--fsize", "ulimit -f")):
        said = cluster.complaint(69, "prlimit", f"{limit}={1024 * MIB}", CLAUDEFS, "mount", demo.status()["nodes"][0]["addr"], path, "--log", path + ".log")
        check(name in said, f"the message does not name {name}: {said}")
    with demo.second_mount(name="limited", enter=lambda: [resource.setrlimit(kind, (2048 * MIB,) * 2)
                                                          for kind in (resource.RLIMIT_AS, resource.RLIMIT_FSIZE)]):
        cluster.put(f"{path}/limited", DATA)


def given_up(demo):
    """Only SIGQUIT loses the bytes. Until then, a program that has a file open gets errors."""
    with Mount(demo, "quit", "hard") as mount:
        mount.starve()
        mount.kill_with_unsent()
        os.kill(mount.keeper, signal.SIGTERM)
        fails(os.fsync, mount.file)
        os.kill(mount.keeper, signal.SIGQUIT)
        mount.await_end()
        check(re.search(r'mount-lost .* lost="\d00000 bytes', cluster.read_text(mount.log)), "the log says what is lost")


def without_servers():
    """Keepers stay, and their next daemons find no server for longer than io_timeout. The scene has servers of its own."""
    demo = Cluster(nodes=1, copies=1, size="1G")
    with contextlib.ExitStack() as stack:
        closed, busy, quitting = every = [stack.enter_context(Mount(demo, name, "io_timeout=1")) for name in ("closed", "busy", "quitting")]
        for mount in every:
            mount.starve()
            mount.kill_with_unsent(closes=mount is not busy)
            os.kill(mount.keeper, signal.SIGTERM)
        for mount in every:
            mount.await_log("keeper-unsent")
        with contextlib.ExitStack() as stops:
            stop_servers(demo, stops)
            for mount in every:
                mount.feed()
            quitting.await_log("fuse-resume")
            os.kill(quitting.keeper, signal.SIGQUIT)
            wait_for(lambda: cluster.error_of(lambda: os.fsync(busy.file)) == errno.ENOTCONN, 20, "an open file to fail for good")
            quitting.await_end()
        for mount in (closed, busy):
            mount.await_end()
            mount.has_arrived()
            check("mount-lost" not in cluster.read_text(mount.log), f"{mount.name}: the log tells of a loss")
        check(re.search(r'mount-lost .* lost="\d00000 bytes', cluster.read_text(quitting.log)), "the log says what SIGQUIT loses")


def unmounted_in_outage():
    """No daemon dies. Mounts end with bytes to send, and servers are back only after that. The scene has servers of its own."""
    demo = Cluster(nodes=1, copies=1, size="1G")
    with contextlib.ExitStack() as stack:
        options = {"plain": "metrics=" + (metrics := cluster.own_host() + ":19555"), "hasty": "io_timeout=1500ms", "forced": "rw", "busy": "rw", "quitting": "rw",
                   "logout": "rw"}
        plain, hasty, forced, busy, quitting, logout = every = [stack.enter_context(Mount(demo, *row)) for row in options.items()]
        for mount in every:
            os.write(mount.file, DATA)
            os.fsync(mount.file)
        with contextlib.ExitStack() as stops:
            for mount in every:
                os.write(mount.file, DATA)  # the lease is fresh now
            stop_servers(demo, stops)
            for mount in every:
                os.write(mount.file, DATA)
            for mount, command in (hasty, ["umount", "-c"]), (plain, ["umount"]), (forced, [CLAUDEFS, "umount", "--force"]):
                os.close(mount.file)
                run(*command, mount.path, timeout=END)
            os.kill(busy.keeper, signal.SIGTERM)
            os.kill(quitting.keeper, signal.SIGQUIT)
            for signal_number in signal.SIGTERM, signal.SIGHUP:  # as systemd ends a login
                os.killpg(logout.keeper, signal_number)
            for mount in plain, hasty, forced, busy, logout:
                mount.await_log("keeper-unsent")
            plain.await_log("fuse-resume")
            check(cluster.read_text(plain.log).count(metrics) == 1, "a keeper that stays takes the next mount's port for metrics")
            wait_for(lambda: cluster.error_of(lambda: os.fsync(busy.file)) == errno.ENOTCONN, 20, "an open file to fail for good")
            quitting.await_end()
        for mount in plain, hasty, forced, busy, logout:
            mount.await_end()
            mount.has_arrived()
            check("keeper-sent" in cluster.read_text(mount.log), f"{mount.name}: the log does not say that all is sent")
            check("mount-lost" not in cluster.read_text(mount.log), f"{mount.name}: the log tells of a loss")
        check(re.search(r'mount-lost .* lost="\d00000 bytes', cluster.read_text(quitting.log)), "the log says what SIGQUIT loses")


def unwelcome(demo):
    """While keepers stay, one's key is revoked, and another one's file is written."""
    key = f"{demo.scratch}/key"
    demo.claudefs("key", "add", "first", key)
    with Mount(demo, "revoked", f"key={key}") as revoked, Mount(demo, "overtaken", "rw") as overtaken:
        for mount in revoked, overtaken:
            mount.starve()
            mount.kill_with_unsent(closes=True)
            os.kill(mount.keeper, signal.SIGTERM)
        demo.claudefs("key", "revoke", "first")
        with open(f"{demo.mnt}/overtaken-file", "r+b") as file:
            file.write(b"other")
        for mount in revoked, overtaken:
            mount.await_log("keeper-unsent")
            mount.feed()
        revoked.await_log("keeper-refused")
        demo.claudefs("key", "add", "second", key + "2")
        os.rename(key + "2", key)
        os.kill(revoked.keeper, signal.SIGUSR2)
        revoked.await_end()
        revoked.has_arrived()
        overtaken.await_end()
        check("mount-lost" in cluster.read_text(overtaken.log), "the log tells of no loss")


def refused_late(demo):
    """While keepers stay, one's file is removed, and another one meets a quota. Both end."""
    demo.claudefs("volume", "create", "/limited-volume")
    with Mount(demo, "removed", "hard") as removed, Mount(demo, "quota", "hard,root=/limited-volume") as quota:
        for mount in removed, quota:
            mount.starve()
            mount.kill_with_unsent(closes=True, last=30 * DATA)
            os.kill(mount.keeper, signal.SIGTERM)
        os.unlink(f"{demo.mnt}/removed-file")
        demo.claudefs("quota", "set", "/limited-volume", "bytes=1M")
        for mount in removed, quota:
            mount.await_log("keeper-unsent")
            mount.feed()
        for mount in removed, quota:
            mount.await_end()
        check("mount-lost" not in cluster.read_text(removed.log), "a removed file counts as a loss")
        said, number = cluster.read_text(quota.log), os.stat(f"{demo.mnt}/limited-volume/quota-file").st_ino
        check(re.search(rf"mount-lost .*QUOT.* -inum {number} ", said) and "keeper-sent" not in said, f"the log does not name the file: {said[-1000:]}")


def listed(demo):
    """Commands name a keeper that stays, also a stopped one. Those of other scenes may be listed, too."""
    def unsent(*user):
        return run(*user, CLAUDEFS, "unsent", ok=(0, 75))
    with Mount(demo, "listed", "hard") as mount:
        check(mount.path not in unsent(), "a mount that has sent all is listed")
        mount.starve()
        mount.kill_with_unsent(closes=True)
        check(re.search(rf"{mount.path}, with the keeper {mount.keeper}, has yet to send \d00000 bytes", unsent()), "a mount that runs")
        end_by_umount(mount)
        mount.await_log("keeper-unsent")
        line = rf"{mount.path} has ended, and its keeper {mount.keeper} stays for \d00000 bytes.*\n.*kill -QUIT {mount.keeper} "
        with forks.stopped(mount.keeper):
            check(re.search(line, run(CLAUDEFS, "unsent", "--wait", "100ms", ok=(75,))), "a keeper that stays")
        check(re.search(line, run(CLAUDEFS, "doctor", "--dir", demo.dir, ok=(1, 2))), "the doctor names it")
        check(mount.path not in unsent(*NOBODY), "another user sees it")
        mount.feed()
        mount.await_end()
        check(mount.path not in unsent(), "it is listed after its end")


def forged(_demo):
    """A user plays a keeper. Root hears whose it is, gets no control characters, and opens no other file for him."""
    def play(path, memory, locks):
        libc, set_dumpable, set_name = ctypes.CDLL(None), 4, 15
        os.setresuid(USER, USER, USER)
        libc.prctl(set_dumpable, 1)
        libc.prctl(set_name, b"claudefs")
        os.write(own := os.memfd_create("claudefs-keeper"), struct.pack("iB3x4096s", memory(), True, path))
        if locks:
            fcntl.lockf(own, fcntl.LOCK_EX)
        os.kill(os.getpid(), signal.SIGSTOP)
    with contextlib.ExitStack() as stack:
        for role in ((b"/forged\n\x1b", lambda: os.memfd_create("any"), True), (b"/no-lock", lambda: os.memfd_create("any"), False),
                     (b"/no-memory", lambda: os.pipe()[0], True)):
            stack.callback(os.waitpid, pid := forks.start(lambda: play(*role)), 0)
            stack.callback(os.kill, pid, signal.SIGKILL)
            os.waitpid(pid, os.WUNTRACED)
        if cluster.error_of(lambda: os.readlink(f"/proc/{pid}/fd/0")) == errno.EACCES:
            return note("forged: skipped, root lacks CAP_SYS_PTRACE")
        said = run(CLAUDEFS, "unsent", ok=(75,))
        check(f"user {USER}: /forged\\x0a\\x1b has ended" in said and "/no-" not in said, f"root hears: {said}")


def only_time(demo):
    """Servers have the bytes of a write, and lack its time."""
    with Mount(demo, "time", "hard") as mount:
        mount.starve()
        os.write(mount.file, DATA)
        os.utime(mount.file, (1, 1))
        os.pwrite(mount.file, DATA, 0)
        os.fdatasync(mount.file)
        os.kill(cluster.child(mount.keeper), signal.SIGKILL)
        os.kill(mount.keeper, signal.SIGTERM)
        wait_for(lambda: "keeper-unsent" in cluster.read_text(mount.log) or start_ticks(mount.keeper) is None, 20, "the keeper to stay or to end", step=0.1)
        mount.feed()
        mount.await_end()
        check(os.stat(f"{demo.mnt}/time-file").st_mtime > 1, "the time of modification is lost")


def queues(demo, home):
    """The keeper cannot answer with the option fuse_uring. So calls fail at once, and it stays. Root's also copes with a notifier that is stuck."""
    with uring_offered() as offered:
        if not offered:
            return note("fuse_uring: skipped")
        mount = Mount(demo, "user-queues" if home else "queues", "fuse_uring,io_timeout=1", home=home)
    with mount, contextlib.ExitStack() as stack:
        if "fuse_uring: on" not in run(CLAUDEFS, "mount", "--show", mount.path):
            return note("fuse_uring: skipped, the mount cannot have it")
        if not home:
            stack.enter_context(forks.stopped(cluster.child(cluster.child(mount.keeper))))
        mount.starve()
        mount.kill_with_unsent()
        wait_for(lambda: cluster.error_of(lambda: os.fsync(mount.file)) == errno.ENOTCONN, END, "an open file to fail for good")
        mount.await_log("keeper-unsent")
        check(mounts(mount.path), "programs can write into the directory below")
        mount.feed()
        mount.await_end()
        mount.has_arrived()


def no_process(demo, home):
    """A user may start no process, and so no fusermount3. SIGTERM unmounts all the same, with a daemon and without one."""
    with Mount(demo, "served", "rw", home=home) as served, Mount(demo, "unserved", "rw", home=home) as unserved:
        for mount in (served, unserved):
            os.close(mount.file)
            daemon = cluster.child(mount.keeper)
            for pid in (mount.keeper, daemon):
                prlimit(pid, resource.RLIMIT_NPROC, (1, 1))
            if mount is unserved:
                os.kill(daemon, signal.SIGKILL)
            os.kill(mount.keeper, signal.SIGTERM)
        for mount in (served, unserved):
            mount.await_end()
            check(not mounts(mount.path), f"{mount.name}: a dead mount is left")
            check("install fuse3" not in cluster.read_text(mount.log), f"{mount.name}: the log blames fuse3")


def start_hangs(demo):
    """The next daemon opens a FIFO that nobody writes."""
    fifo = f"{demo.scratch}/fifo"
    with Mount(demo, "hanging", f"io_timeout={IO_TIMEOUT}", {"OPENSSL_CONF": fifo}) as mount:
        os.mkfifo(fifo)
        mount.kill_with_unsent()
        fails(os.fsync, mount.file)
        check(time.monotonic() < mount.killed + IO_TIMEOUT + SLACK, "a call ends beside a start that hangs")
        check("does not answer" in cluster.complaint(75, CLAUDEFS, "umount", mount.path), "claudefs umount refuses")
        writer = os.open(fifo, os.O_RDWR)
        os.unlink(fifo)
        os.close(writer)
        wait_for(lambda: works(os.fsync, mount.file), 20, "an open file to work after a start that has hung")
        mount.has_arrived()


def starts_slowly(demo):
    """Each daemon is killed as soon as it serves. Its long start does not count as a life."""
    fifo, short_life = f"{demo.scratch}/slow-fifo", 0.5
    with Mount(demo, "slow", "io_timeout=1", {"OPENSSL_CONF": fifo}) as mount:
        os.mkfifo(fifo)
        for served in range(1, 6):
            os.kill(cluster.child(mount.keeper), signal.SIGKILL)
            wait_for(lambda: cluster.read_text(mount.log).count("keeper-restart") == served, 20, "a daemon to end")
            with open(fifo, "wb"):
                time.sleep(short_life + 0.1)  # the length of the start
            wait_for(lambda: cluster.read_text(mount.log).count("mount-ready") > served, 20, "a daemon to serve")
            if "keeper-refuse" in cluster.read_text(mount.log):
                return
        check(False, "programs wait for ever beside daemons that start slowly and die")


def scarce(demo):
    """Each daemon has a little more memory. One of them can serve, but lacks the memory for a handshake."""
    with Mount(demo, "scarce", f"io_timeout={IO_TIMEOUT}") as mount:
        def log_has(*codes):
            return sum(map(cluster.read_text(mount.log).count, codes))
        def has_sent():
            with contextlib.suppress(OSError):
                os.fsync(mount.file)
                return True
            return False
        usual = int(cluster.read_text(f"/proc/{cluster.child(mount.keeper)}/statm").split()[0]) * resource.getpagesize()
        mount.starve()
        mount.kill_with_unsent()
        for limit in range(usual - 84 * MIB, usual + 64 * MIB, 4 * MIB):
            resource.prlimit(mount.keeper, resource.RLIMIT_AS, (limit, mount.limits[1]))
            starts = log_has("keeper-restart", "keeper-start")
            wait_for(lambda: log_has("keeper-restart", "keeper-start") > starts or has_sent() or log_has("client-write"),
                     20, "a daemon to fail, or to send", step=0.1)
            check(not log_has("client-write"), "a daemon without connections has given written bytes up")
            if has_sent():
                break
        mount.has_arrived()


def forced(demo):
    """A shell completes the path with a slash. To follow that, one has to ask the daemon, which is stopped."""
    with demo.second_mount(name="forced") as mnt, forks.stopped(cluster.child(demo.keeper_pid("forced"))):
        with subprocess.Popen([CLAUDEFS, "umount", "--force", mnt + "/"]) as umount:
            try:
                check(umount.wait(END) == 0, "claudefs umount --force")
            finally:
                umount.kill()


def test():
    demo = Cluster(size="1G")
    home = home_of_user(demo)
    scenes = [(refused,), (locked_again,), (held,), (writeback,), (given_up,), (start_hangs,), (starts_slowly,), (scarce,), (forced,), (only_time,), (queues, None),
              (several_files,), (cached,), (small_core,), (limited,), (unwelcome,), (refused_late,), (listed,), (forged,),
              (ended, "unmounted", end_by_umount),
              (ended, "terminated", lambda mount: os.kill(mount.keeper, signal.SIGTERM))]
    if home:
        scenes += [(queues, home), (no_process, home)]
    with contextlib.ExitStack() as stack:
        for scene, *arguments in scenes:
            stack.enter_context(forks.meanwhile(scene, demo, *arguments))
        without_servers()
        unmounted_in_outage()


cluster.own_mount_table()
cluster.main(test)
