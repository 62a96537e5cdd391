# SPDX-License-Identifier: MIT
"""A mount with cache_dir: data outlast it and are never old, and so do writes that servers have not got.

The demo's mount is the other one. It changes files, and says what the cluster has.
"""
import contextlib
import fcntl
import os
import signal
import struct
import subprocess
import threading
import types

import cluster
from cluster import CLAUDEFS, Cluster, check, child, read, run, start_ticks, wait_for
from web import Metrics, mount_url

MIB = 1 << 20
BOOT_AT = 16  # in struct disk_cache_kept
EXT4_IOC_SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2


def write(path, data, mode="wb"):
    with open(path, mode, buffering=0) as file:
        file.write(data)


class Mount:
    def __init__(self, demo, folder):
        self.demo, self.folder = demo, folder
        self.addresses = ",".join(node["addr"] for node in demo.status()["nodes"])
        self.mnt = os.path.join(demo.base, "cached")
        self.log = os.path.join(demo.dir, "other.log")
        self.pids = []
        os.makedirs(self.mnt, exist_ok=True)

    def command(self, mnt, more=""):
        return [CLAUDEFS, "mount", self.addresses, mnt, "-o", f"cache_dir={self.folder},cache_size=16M{more}",
                "--log", self.log, "--pid-file", mnt + ".pid"]

    def __enter__(self):
        run(*self.command(self.mnt))
        keeper = int(read(self.mnt + ".pid").split()[0])
        self.pids = [keeper, child(keeper)]
        return self

    def end(self, signo):
        """SIGKILL goes to both processes, and neither has a moment to do something."""
        pids, self.pids = self.pids, []
        for each in (signal.SIGSTOP, signo) if signo == signal.SIGKILL else (signo,):
            for pid in pids if signo == signal.SIGKILL else pids[:1]:
                os.kill(pid, each)
        wait_for(lambda: all(start_ticks(pid) is None for pid in pids), 60, "the mount to end")

    def __exit__(self, *_):
        self.end(signal.SIGTERM)
        subprocess.run(["umount", "-l", self.mnt], stderr=subprocess.DEVNULL, check=False)

    def count(self, name):
        return Metrics(mount_url(self.mnt)).sum(f"mount_cache_{name}_total")


def data(demo, mount):
    ours, theirs = os.path.join(mount.mnt, "data"), os.path.join(demo.mnt, "data")
    content = os.urandom(5 * MIB + 100)
    write(theirs, content)
    with mount:
        check(read(ours) == content, "the first read")
        wait_for(lambda: mount.count("written_bytes") >= 5 * MIB, 30, "the cache to fill")
    modes = [os.stat(os.path.join(mount.folder, name)).st_mode & 0o777 for name in (".", "data", "kept")]
    check(modes == [0o700, 0o600, 0o600], f"modes are {modes}")
    with mount:
        check(read(ours) == content and mount.count("read_bytes") > 0, "the next mount reads from the cache")
    times = os.stat(theirs)
    write(theirs, b"new", "r+b")
    os.utime(theirs, ns=(times.st_atime_ns, times.st_mtime_ns))
    content = b"new" + content[3:]
    with mount:
        check(read(ours) == content, "a change of neither size nor time is seen")
        wait_for(lambda: mount.count("written_bytes") >= 5 * MIB, 30, "the cache to fill")
    with open(os.path.join(mount.folder, "data"), "r+b") as file:
        for at in range(MIB // 2, 16 * MIB, MIB):
            os.pwrite(file.fileno(), b"damage", at)
    with mount:
        check(read(ours) == content and mount.count("errors") > 0, "damage is noticed")
        write(theirs, content * 4)
        check(read(ours) == content * 4, "a file that is larger than the cache")
    check(os.path.getsize(os.path.join(mount.folder, "data")) == 16 * MIB, "the cache keeps its size")
    os.chmod(mount.folder, 0o750)
    done = subprocess.run(mount.command(mount.mnt), capture_output=True, text=True, check=False)
    check(done.returncode != 0 and "closed to others" in done.stderr, f"an open directory: {done.stderr}")
    os.chmod(mount.folder, 0o700)


@contextlib.contextmanager
def unsent(demo, mount, names):
    """Servers are stopped, and each file has a write that they have not got. Those called log* append."""
    def signal_servers(signo):
        for pid in demo.pids(mount=False):
            os.kill(pid, signo)

    def write_all(text):
        for name, file in files.items():
            if name.startswith("log"):
                os.write(file, text)
            else:
                os.pwrite(file, text, 0)

    for _ in range(10):  # a write is kept back only within a second of a server's answer
        files = {name: os.open(os.path.join(mount.mnt, name),
                               os.O_WRONLY | os.O_CREAT | os.O_TRUNC | name.startswith("log") * os.O_APPEND)
                 for name in names}
        write_all(b"a" * 9000)
        for file in files.values():
            os.fsync(file)
        signal_servers(signal.SIGSTOP)
        try:
            writer = threading.Thread(target=write_all, args=(b"b" * 9000,))
            writer.start()
            writer.join(2)
            if not writer.is_alive():
                yield
                return
        finally:
            signal_servers(signal.SIGCONT)
            writer.join()
            for file in files.values():
                with contextlib.suppress(OSError):
                    os.close(file)
    check(False, "no write was kept back")


def reboot(mount):
    with open(os.path.join(mount.folder, "kept"), "r+b") as file:
        os.pwrite(file.fileno(), b"another boot", BOOT_AT)


def expect(demo, wanted):
    for name, content in wanted.items():
        path = os.path.join(demo.mnt, name)
        wait_for(lambda: read(path) == content, 30, f"{name} to have its bytes", step=0.1)


def writes(demo, mount):
    a, b = b"a" * 9000, b"b" * 9000
    with mount, unsent(demo, mount, ["log", "log-shared", "over", "over-changed"]):
        mount.end(signal.SIGKILL)
    write(os.path.join(demo.mnt, "log-shared"), b"theirs", "ab")
    write(os.path.join(demo.mnt, "over-changed"), b"theirs")
    with mount:
        expect(demo, {"log": a + b, "log-shared": a + b"theirs" + b, "over": b})
        wait_for(lambda: b"client-write" in read(mount.log), 60, "the loss to be logged")
        expect(demo, {"over-changed": b"theirs"})
        with unsent(demo, mount, ["log"]):
            mount.end(signal.SIGTERM)
    check(b"mount-unsent" in read(mount.log), "the mount says what it leaves")
    reader = os.path.join(demo.base, "reader.key")
    demo.claudefs("key", "add", "reader", reader, "--read-only")
    done = subprocess.run(mount.command(mount.mnt, f",key={reader}"), capture_output=True, text=True, check=False)
    check(done.returncode != 0 and "may not send" in done.stderr, f"a key that would lose them: {done.stderr}")
    reboot(mount)
    with mount:
        expect(demo, {"log": a + b})
        with unsent(demo, mount, ["log"]):
            mount.end(signal.SIGKILL)
    reboot(mount)  # now the file may be torn
    with mount:
        check(read(os.path.join(mount.mnt, "log")) == a, "what a crash of the machine has left is not sent")


def after_blackout(demo, mount):
    """Servers lose what the last mount has not fsynced. That is no error of the next mount's programs."""
    with mount, open(os.path.join(mount.mnt, "blackout"), "wb", buffering=0) as file:
        file.write(b"a" * 9000)
        os.fsync(file.fileno())
        servers = demo.pids(mount=False)
        file.write(b"b" * 9000)
        read(os.path.join(demo.mnt, "blackout"))  # they are sent, and not flushed
        file.write(b"c")
        for pid in servers:
            os.kill(pid, signal.SIGKILL)
        writer = subprocess.Popen(["echo", "kept back"], stdout=file, stderr=subprocess.DEVNULL)
        with contextlib.suppress(subprocess.TimeoutExpired):
            writer.wait(1)
        mount.end(signal.SIGKILL)
        writer.wait()
        with contextlib.suppress(OSError):
            file.close()
    demo.up("--no-mount")
    with mount, open(os.path.join(mount.mnt, "unrelated"), "wb") as file:
        os.fsync(file.fileno())


def umount_asks(demo):
    """Without a cache_dir, only the keeper has what is not sent. SIGQUIT gives it up."""
    with demo.second_mount(name="plain") as mnt:
        keeper = demo.keeper_pid("plain")
        with unsent(demo, types.SimpleNamespace(mnt=mnt), ["log"]):
            said = cluster.complaint(75, CLAUDEFS, "umount", mnt)
            check("9000 bytes" in said, f"umount says what it would lose: {said}")
            os.kill(keeper, signal.SIGQUIT)
            wait_for(lambda: start_ticks(keeper) is None, 20, "the mount to end")
    check(b"mount-lost" in read(os.path.join(demo.dir, "plain.log")), "the log says what is lost")


def append_through(demo, mount, name, fault):
    """The fault comes while bytes are on their way. Locks need pages of `kept` that have no room yet."""
    with open(os.path.join(mount.mnt, name), "ab", buffering=0) as file:
        for number in range(200):
            if number == 100:
                fault()
            file.write(b"%9000d" % number)
            if number == 100:
                fcntl.flock(file, fcntl.LOCK_EX)
                for at in range(0, 500, 2):  # a few ranges would fit into a page that has room
                    fcntl.lockf(file, fcntl.LOCK_EX, 1, at)
        expect(demo, {name: b"".join(b"%9000d" % number for number in range(200))})
    check(read(os.path.join(mount.mnt, "data")) == read(os.path.join(demo.mnt, "data")), f"{name}: reads go on")


def bad_disks(demo):
    def fill():
        subprocess.run(["fallocate", "-l", "1G", os.path.join(top, "ballast")], stderr=subprocess.DEVNULL,
                       check=False)
        with contextlib.suppress(OSError), open(os.path.join(top, "rest"), "ab", buffering=0) as file:
            while True:
                file.write(bytes(4096))

    def shut_down():
        run("sync", "-f", top)
        folder = os.open(top, os.O_RDONLY)
        fcntl.ioctl(folder, EXT4_IOC_SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        os.close(folder)

    with cluster.local() as top:
        mount = Mount(demo, os.path.join(top, "cache"))
        with mount:
            append_through(demo, mount, "fills", fill)
            check(child(mount.pids[0]) != mount.pids[1], "another daemon goes on in the keeper's memory")
        fill()
        with mount:
            append_through(demo, mount, "full", lambda: None)
        check(b"ENOSPC" in read(mount.log), "a mount says that its disk is full")
        os.unlink(os.path.join(top, "ballast"))
        with mount:
            append_through(demo, mount, "fails", shut_down)


def test():
    demo = Cluster()
    rival = Mount(demo, os.path.join(demo.base, "busy"))
    rival.mnt = os.path.join(demo.base, "first")
    for name in ("first", "second"):
        os.mkdir(os.path.join(demo.base, name))
    with rival:
        second = subprocess.Popen(rival.command(os.path.join(demo.base, "second")), stderr=subprocess.PIPE,
                                  text=True)  # it waits for the first one to end
        mount = Mount(demo, os.path.join(demo.base, "cache"))
        data(demo, mount)
        writes(demo, mount)
        umount_asks(demo)
        after_blackout(demo, mount)
        check("another mount uses" in second.communicate(timeout=60)[1], "one directory serves one mount")
    if os.geteuid() == 0:
        bad_disks(demo)


cluster.main(test)
