# SPDX-License-Identifier: MIT
"""Features of FUSE: a mount works with and without each, uses what --show says, and nothing else.

FUSE over io_uring needs a parameter of the kernel. The test sets it, and puts it back.
"""
import contextlib
import ctypes
import errno
import fcntl
import mmap
import os
import random
import re
import signal
import subprocess
import time
import urllib.request

import cluster
from cluster import CLAUDEFS, Cluster, check, cpu_ns, note, raises, reads, run, start_ticks, wait_for
from own_mounts import uring_offered

MIB = 1 << 20
WAITING_MAX = 96  # of front/fuse/queues.c


class Mount:
    def __init__(self, path):
        self.path = path
        text = run(CLAUDEFS, "mount", "--show", path)
        self.features = dict(re.findall(r"^fuse +(\w+): (.*)$", text, re.M))
        self.pid, self.keeper = map(int, re.search(r"^process +(\d+), kept by (\d+)", text, re.M).groups())
        self.url = re.search(r"^metrics +(\S+)", text, re.M)[1]

    def uses(self, name):
        return self.features[name].startswith("on")

    def lacks(self, name):
        return self.features[name].startswith("not available")

    def answered(self, op):
        with urllib.request.urlopen(self.url, timeout=30) as answer:
            found = re.search(rf'^claudefs_mount_duration_seconds_count{{.*op="{op}"}} (\d+)',
                              answer.read().decode(), re.M)
        return int(found[1]) if found else 0


def work(mount, first, name):
    """Requests of all shapes. The first mount has to see the same."""
    place = os.path.join(mount.path, name)
    os.mkdir(place)
    data = mmap.mmap(-1, 2 * MIB)  # whole pages, so that the kernel cuts it evenly
    data.write(random.randbytes(2 * MIB))
    writes = mount.answered("write")
    file = os.open(place + "/new", os.O_CREAT | os.O_WRONLY)
    check(os.write(file, data) == 2 * MIB, "a whole write")
    os.close(file)
    kib = int(re.search(r"\d+", mount.features["large_requests"])[0]) if mount.uses("large_requests") else 128
    writes = mount.answered("write") - writes
    check(writes == -(-2048 // kib), f"2 MiB came in {writes} requests of {kib} KiB")
    os.rename(place + "/new", place + "/data")
    os.symlink("data", place + "/link")
    os.setxattr(place + "/data", "user.k", b"v" * 3000)
    for top in (mount.path, first):
        check(sorted(os.listdir(f"{top}/{name}")) == ["data", "link"], "the names")
        check(os.getxattr(f"{top}/{name}/link", "user.k") == b"v" * 3000, "the attribute")
        with open(f"{top}/{name}/link", "rb") as file:
            check(file.read() == data[:], "the bytes")
    check((mount.answered("readdirplus") > 0) == mount.uses("readdirplus"), "READDIRPLUS as --show says")
    check((mount.answered("readdir") > 0) != mount.uses("readdirplus"), "READDIR as --show says")
    os.unlink(f"{first}/{name}/link")
    check(not os.path.lexists(place + "/link"), "a name that the other mount has removed")


def reads_per_request(mount):
    """Of a program that works alone. No server is asked."""
    file = os.open(mount.path, os.O_RDONLY)
    before = reads(mount.pid)
    for _ in range(500):
        raises(OSError, os.getxattr, file, "none.such")
    os.close(file)
    return (reads(mount.pid) - before) / 500


# Linux 6.18 sends SYNCFS to file systems on block devices without being asked.
ON_A_DEVICE = """
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>
int mount(const char *source, const char *place, const char *type, unsigned long flags, const void *data)
{
    return syscall(SYS_mount, getenv("DEVICE"), place, "fuseblk.claudefs", flags, data);
}
"""


@contextlib.contextmanager
def syncing_mount(demo):
    """A mount that hears of syncfs, or None. If the kernel does not offer the feature, it gets a device."""
    if not Mount(demo.mnt).lacks("syncfs"):
        with demo.second_mount(name="syncing") as path:
            yield path
        return
    if tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) < (6, 18) or not os.access("/dev/loop-control", os.W_OK):
        yield None
        return
    shim, image, path = f"{demo.scratch}/device.so", f"{demo.scratch}/device", f"{demo.base}/syncing"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", shim, "-xc", "-"], input=ON_A_DEVICE, text=True, check=True)
    run("truncate", "-s", "4096", image)
    os.mkdir(path)
    device = run("losetup", "--find", "--show", image).strip()
    try:  # the command fails, because it does not find a mount of its usual type
        subprocess.run([CLAUDEFS, "mount", demo.status()["nodes"][0]["addr"], path, "--pid-file", f"{path}.pid"],
                       env={**os.environ, "LD_PRELOAD": shim, "DEVICE": device}, capture_output=True, check=False)
        check(os.path.ismount(path), "nothing is mounted with a device")
        yield path
    finally:
        subprocess.run(["umount", "-l", path], check=False)
        run("losetup", "--detach", device)


def syncfs(demo):
    """What syncfs has covered survives the death of the mount's machine, and of all servers."""
    with syncing_mount(demo) as path:
        if not path:
            note("syncfs was not tried: it needs Linux 6.18 and loop devices")
            return
        keeper = demo.keeper_pid("syncing")
        victims = [*map(int, cluster.read_text(f"/proc/{keeper}/task/{keeper}/children").split()), keeper, *demo.pids(mount=False)]
        for folder in (f"{path}/new", f"{demo.mnt}/old"):
            os.mkdir(folder)
        for i in range(50):  # outside of a delegated directory, the time of each overwrite takes a request
            with open(f"{demo.mnt}/old/{i}", "wb") as file:
                file.write(bytes(8192))
        files = {f"old/{i}": os.urandom(8192) for i in range(50)} | {f"new/{i}": os.urandom(i * 600) for i in range(50)}
        top = os.open(path, os.O_RDONLY)
        held = [open(os.open(f"{path}/{name}", os.O_WRONLY | os.O_CREAT), "wb", buffering=0) for name in files]
        for file, content in zip(held, files.values()):
            file.write(content)
        result = ctypes.CDLL(None).syncfs(top)
        survived = all(map(start_ticks, victims))
        for name in (signal.SIGSTOP, signal.SIGKILL):
            for pid in victims:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, name)
        for closer in (*(file.close for file in held), lambda: os.close(top)):
            with contextlib.suppress(OSError):
                closer()
    check(result == 0 and survived, "syncfs has failed, or the mount's process was replaced")
    wait_for(lambda: not any(map(start_ticks, victims)), 5, "the processes to end")
    demo.up()
    for name, content in files.items():
        with open(f"{demo.mnt}/{name}", "rb") as file:
            check(file.read() == content, f"{name} has lost bytes after syncfs")


def plain(demo):
    mount = Mount(demo.mnt)
    for name in ("readdirplus", "parallel_writes", "large_requests"):
        check(mount.uses(name) or mount.lacks(name), f"{name} is {mount.features[name]} by default")
    check(not mount.uses("inc_epoch") and not mount.uses("fuse_uring"), f"by default: {mount.features}")
    work(mount, demo.mnt, "default")
    count = reads_per_request(mount)
    check(0.9 < count < 1.2, f"{count} reads of the device for a request")
    with demo.second_mount("noreaddirplus,noparallel_writes,nolarge_requests,inc_epoch") as path:
        other = Mount(path)
        for name in ("readdirplus", "parallel_writes", "large_requests", "inc_epoch"):
            check(other.lacks(name) or other.uses(name) != mount.uses(name), f"{name} was not switched")
        work(other, demo.mnt, "switched")


def slice_ns(pid):
    """0: the kernel does not show it."""
    with contextlib.suppress(FileNotFoundError), open(f"/proc/{pid}/sched") as file:
        found = re.search(r"^se\.slice +: +(\d+)", file.read(), re.M)
        return int(found[1]) if found else 0
    return 0


def slices(demo):
    """Those for whom programs wait ask the scheduler for short turns."""
    if not cluster.kernel_is_from(6, 12) or slice_ns(os.getpid()) <= 500_000 or os.sched_getscheduler(0) != os.SCHED_OTHER:
        note("slices: skipped, the scheduler has none to ask for")
        return
    for pid in (demo.mount_pid(), demo.pid(1)):
        check(slice_ns(pid) == 500_000, f"process {pid} has a slice of {slice_ns(pid)} ns")


def is_followed(path, seconds):
    """Is the mount's process bound to one core while we keep it busy?"""
    pid, end = Mount(path).pid, time.monotonic() + seconds
    while time.monotonic() < end:
        raises(OSError, os.getxattr, path, "unknown.name")  # no server is asked
        if len(os.sched_getaffinity(pid)) == 1:
            return True
    return False


def follows(demo):
    """env/follow.h"""
    cores = os.sched_getaffinity(0)
    if os.geteuid() != 0 or len(cores) < 2 or os.sched_getscheduler(0) != os.SCHED_OTHER:
        note("follows: skipped, it needs root and two cores")
        return
    check(is_followed(demo.mnt, 60), "the mount has not come to our core")
    pid = demo.mount_pid()
    wait_for(lambda: os.sched_getscheduler(pid) == os.SCHED_OTHER and os.sched_getaffinity(pid) == cores, 10, "the mount to leave our core")
    with demo.second_mount("own_core") as path:
        check(not is_followed(path, 0.5), "a mount with own_core has come to our core")


# ---- FUSE over io_uring

def lock_waiters(mount):
    """More programs wait on one core than its queue has entries. The holder can still unlock."""
    cores, count = os.sched_getaffinity(0), 140
    path = mount.path + "/lock"
    holder = os.open(path, os.O_CREAT | os.O_RDWR)
    fcntl.lockf(holder, fcntl.LOCK_EX)
    os.sched_setaffinity(0, {min(cores)})
    waiters, ends = set(), []
    for _ in range(count):
        pid = os.fork()
        if pid == 0:
            try:
                fcntl.lockf(holder, fcntl.LOCK_SH)
                os._exit(0)
            except OSError as error:
                os._exit(error.errno)
        waiters.add(pid)

    def ended(wanted):
        for pid in list(waiters):
            done, status = os.waitpid(pid, os.WNOHANG)
            if done:
                waiters.remove(pid)
                ends.append(os.waitstatus_to_exitcode(status))
        return len(ends) >= wanted

    wait_for(lambda: ended(count - WAITING_MAX), 60, "those that find no place")
    check(ends == [errno.ENOLCK] * (count - WAITING_MAX), f"they ended with {ends}")
    os.kill(min(waiters), signal.SIGKILL)  # its INTERRUPT comes by the descriptor
    wait_for(lambda: ended(count - WAITING_MAX + 1), 60, "a waiter that was killed")
    fcntl.lockf(holder, fcntl.LOCK_UN)
    wait_for(lambda: ended(count), 60, "the others to get the lock")
    check(ends.count(0) == WAITING_MAX - 1, f"they ended with {ends}")
    os.sched_setaffinity(0, cores)
    os.close(holder)


def death(demo, mount):
    """The daemon is not replaced. If it dies the mount ends, and what was written is there."""
    os.kill(mount.keeper, signal.SIGUSR2)

    def refused():
        with open(os.path.join(demo.dir, "other.log")) as log:
            return "this daemon stays" in log.read()

    wait_for(refused, 30, "the refusal of SIGUSR2")
    data = random.randbytes(100_000)
    file = os.open(mount.path + "/last", os.O_CREAT | os.O_WRONLY)
    for at in range(0, len(data), 10_000):
        os.write(file, data[at:at + 10_000])
    os.kill(mount.pid, signal.SIGKILL)
    wait_for(lambda: start_ticks(mount.keeper) is None, 60, "the keeper's end")
    check(raises(OSError, os.close, file).errno in (errno.ENOTCONN, errno.ECONNABORTED), "the mount is over")
    with open(demo.mnt + "/last", "rb") as file:
        check(file.read() == data, "what was written before the death")


def closes_count(here, there, rounds=1000):
    """A lock ends with the last use of its file. That is a mapping here."""
    with open(f"{here}/closes", "wb") as file:
        file.write(b"x")
    with open(f"{there}/closes", "rb") as asker:
        for number in range(rounds):
            with open(f"{here}/closes", "rb") as holder:
                fcntl.flock(holder, fcntl.LOCK_EX)
                memory = mmap.mmap(holder.fileno(), 1, prot=mmap.PROT_READ)
            memory.close()
            error = cluster.error_of(lambda: fcntl.flock(asker, fcntl.LOCK_EX | fcntl.LOCK_NB))
            check(error == 0, f"the lock is refused after its end, in round {number}")
            fcntl.flock(asker, fcntl.LOCK_UN)


def queues(demo):
    with demo.second_mount() as path:  # who does not ask for it is as before
        mount = Mount(path)
        if mount.lacks("fuse_uring"):
            note("fuse_uring: skipped, the mount cannot have it")
            return
        check(not mount.uses("fuse_uring"), "fuse_uring without the option")
        with open(path + "/open", "wb", buffering=0) as file:
            os.kill(mount.pid, signal.SIGKILL)
            file.write(b"goes on")
    with demo.second_mount("fuse_uring") as path:
        mount = Mount(path)
        check(mount.uses("fuse_uring"), f"fuse_uring is {mount.features['fuse_uring']}")
        cores = os.sched_getaffinity(0)
        for core in {min(cores), max(cores)}:
            os.sched_setaffinity(0, {core})
            work(mount, demo.mnt, f"core{core}")
        os.sched_setaffinity(0, cores)
        count = reads_per_request(mount)
        check(count < 0.2, f"{count} reads of the device for a request")
        lock_waiters(mount)
        closes_count(path, demo.mnt)
        closes_count(demo.mnt, path)
        before, began = cpu_ns(mount.pid), time.monotonic_ns()
        time.sleep(0.5)
        check(cpu_ns(mount.pid) - before < (time.monotonic_ns() - began) / 5, "an idle mount polls")
        death(demo, mount)
    with demo.second_mount("fuse_uring") as path:
        mount = Mount(path)
    wait_for(lambda: start_ticks(mount.keeper) is None, 60, "the end after an unmount")


def test():
    demo = Cluster(nodes=1, copies=1)
    plain(demo)
    follows(demo)
    slices(demo)
    with uring_offered() as offered:
        if offered:
            queues(demo)
        else:
            note("fuse_uring: skipped, the kernel lacks it or we may not switch it on")
    syncfs(demo)


cluster.main(test)
