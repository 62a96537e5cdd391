# SPDX-License-Identifier: MIT
"""claudefs uninstall on five machines: what it refuses, that it asks, and that nothing stays.

Each machine is a network namespace. All have one /etc and one /var/lib, which are the test's own.
"""
import contextlib
import fcntl
import os
import pty
import signal
import socket
import subprocess
import sys
import tempfile
import threading

import cluster
from cluster import CLAUDEFS, SKIPPED, STATE, check, kill_servers, run, server_pid, start_ticks, wait_for
from network import address, network
from own_mounts import mounts, own_etc

FIRST = "/var/lib/claudefs"
GATEWAY_AT_BOOT = "/etc/systemd/system/multi-user.target.wants/claudefs-nfs.service"
SEED = address(0) + ":7400"


class Machine:
    def __init__(self, namespace, folder):
        self.tool = ["nsenter", f"--net=/run/netns/{namespace}", CLAUDEFS]
        self.folder = folder
        self.named = [] if folder == FIRST else ["--dir", folder]

    def __call__(self, *argv, **options):
        return run(*self.tool, *argv, **options)

    def uninstall(self, *options, code=0, typed=None):
        """All that it says. typed: at a terminal."""
        keys, terminal = pty.openpty()
        os.write(keys, f"{typed}\n".encode())
        done = subprocess.run([*self.tool, "uninstall", *self.named, *options], text=True, timeout=120,
                              stdin=terminal if typed else subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, check=False)
        os.close(keys)
        os.close(terminal)
        check(done.returncode == code, f"uninstall {options}: exit code {done.returncode}\n{done.stdout}")
        return done.stdout

    def runs(self):
        return start_ticks(server_pid(self.folder)) is not None


@contextlib.contextmanager
def lock_lingers(disk):
    """For half a second, as that of a killed server whose last writes have not ended."""
    with open(disk, "rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        timer = threading.Timer(0.5, fcntl.flock, (file, fcntl.LOCK_UN))
        timer.start()
        try:
            yield
        finally:
            timer.join()


def whole(first):
    return first("status", ok=None).split("\n")[0].endswith("OK")


def drained(first, leaver):
    """With a further device, and a file of somebody else in its directory."""
    further = os.path.join(leaver.folder, "device2")
    leaver("device", "add", "--dir", leaver.folder, "--size", "1G")
    pids = [server_pid(leaver.folder), server_pid(further)]
    check("claudefs node drain 4" in leaver.uninstall("--yes", code=69), "it says how to go on")
    check("further disk" in leaver.uninstall("--yes", "--force", "--dir", further, code=64), "not by a part")
    first("node", "drain", 4, "--wait")
    wait_for(lambda: leaver("uninstall", *leaver.named, "--dry-run", ok=None), 60, "all to know of the drain")
    check(further + "/disk" in leaver.uninstall("--dry-run"), "it lists the further disk")
    check("--yes" in leaver.uninstall(code=64), "without a terminal it does not go on")
    leaver.uninstall(typed="yes", code=64)
    check(leaver.runs() and "drained" in first("node", "list"), "nothing has happened yet")
    run("touch", leaver.folder + "/mine")
    leaver.uninstall(typed=socket.gethostname())
    check(os.listdir(leaver.folder) == ["mine"], f"left: {os.listdir(leaver.folder)}")
    check(not any(map(start_ticks, pids)), "its processes have ended")
    wait_for(lambda: "node4" not in first("node", "list"), 30, "the cluster to forget it")


def stopped(first, leaver):
    kill_servers([leaver.folder])
    check("node drain 5" in leaver.uninstall("--yes", code=69), "the servers of its token are asked")
    os.unlink(leaver.folder + "/peers")
    check("--cluster" in leaver.uninstall("--yes", code=69), "nobody can be asked")
    check("node drain 5" in leaver.uninstall("--yes", "--cluster", SEED, code=69), "others are asked")
    wait_for(lambda: "removed" in first("node", "remove", 5, ok=(0, 75)), 60, "its removal", step=0.5)
    with lock_lingers(leaver.folder + "/disk"):
        leaver.uninstall("--yes", "--cluster", SEED)
    check(not os.path.exists(leaver.folder), "a server that was removed needs no force")


def foreign_disk(leaver, disk):
    """Something else is on the disk by now."""
    kill_servers([leaver.folder])
    with open(disk, "wb") as file:
        file.write(b"mine" * (1 << 20))
    check("node remove" in leaver.uninstall("--yes", "--force"), "it says what is left to do")
    check(os.path.getsize(disk) == 4 << 20 and not os.path.exists(leaver.folder), "the disk is spared")


def not_ours(base):
    """What only looks like a part of a server stays."""
    def init(folder, *more):
        with socket.create_server(("127.0.0.1", 0)) as free:
            listen = f"127.0.0.1:{free.getsockname()[1]}"
        run(CLAUDEFS, "init", *more, "--dir", folder, "--size", "1G", "--listen", listen)

    def remove(folder):
        return run(CLAUDEFS, "uninstall", "--dir", folder, "--yes", "--force")

    like_dev, pattern, match, disk = (f"{base}/{name}" for name in ("dev", "server[1]", "server1", "shared"))
    os.makedirs(like_dev + "/disk")
    run("touch", like_dev + "/log")
    check("nothing to remove" in remove(like_dev) and os.path.exists(like_dev + "/log"), "this is no server")
    others = [match + "/device2", pattern + "/device2.old"]
    try:
        init(pattern, disk)
        kill_servers([pattern])
        with lock_lingers(disk):
            init(others[0], disk, "--force")  # the disk has another store now
        kill_servers(others[:1])
        init(others[1])
        os.chmod(others[1], 0o777)  # another user could have named any process and any disk there
        run(CLAUDEFS, "uninstall", "--dir", others[1], "--yes", "--force", ok=(os.EX_NOPERM,))
        remove(pattern)
        check(os.path.exists(disk) and os.listdir(others[0]), "another server's disk and directory stay")
        check(os.listdir(pattern) == ["device2.old"] and start_ticks(server_pid(others[1])), "and so does this one")
        remove(others[0])
        check(not os.path.exists(disk), "the disk goes with the server whose store it has")
    finally:
        kill_servers([pattern, *others])


def unsent(client, server, mnt):
    """A machine that only mounts has writes for a server that is away."""
    said = server("init", "--size", "1G", *server.named).split()
    client("mount", said[said.index("address") + 1], mnt)
    pid = server_pid(server.folder)
    with open(os.path.join(mnt, "file"), "wb", buffering=0) as file:
        file.write(bytes(100000))
        os.fsync(file.fileno())
        file.write(bytes(100000))  # the lease is fresh now
        os.kill(pid, signal.SIGSTOP)
        file.write(bytes(100000))
    try:
        check("servers have not got" in client.uninstall("--yes", code=75) and mounts(mnt), "unsent writes stop it")
        client("umount", "--force", mnt)
        wait_for(lambda: f"{mnt} has ended" in client("unsent", ok=None), 20, "the keeper to stay", step=0.1)
        check("its keeper" in client.uninstall("--yes", code=75), "so does a keeper that stays")
    finally:
        os.kill(pid, signal.SIGCONT)
    wait_for(lambda: mnt not in client("unsent", ok=None), 20, "the keeper to end", step=0.1)
    client.uninstall("--yes")
    server.uninstall("--yes", "--force")


def last(first, mnt):
    """A cluster of one server, and the whole machine."""
    said = first("init", "--size", "1G", "--encrypt").split()
    key = next(f"{STATE}/claudefs/keys/{name}" for name in os.listdir(f"{STATE}/claudefs/keys")
               if name.endswith(".key"))
    run("sh", "-c", "echo 'none /none tmpfs noauto 0 0' >/etc/fstab")
    first("mount", said[said.index("address") + 1], mnt, "--fstab", "-o", f"key={key}")
    first("export", "add", "all", "--clients", "any")
    os.makedirs(os.path.dirname(GATEWAY_AT_BOOT), exist_ok=True)
    os.symlink("/lib/systemd/system/claudefs-nfs.service", GATEWAY_AT_BOOT)
    check("/etc/claudefs/nfs/all.export" in first.uninstall("--force", "--dry-run"), "it lists the gateway's keys")
    pid = server_pid(FIRST)
    said = first.uninstall("--yes", code=69)
    check("all files would be lost" in said and "--force" in said, said)
    with open(os.path.join(mnt, "open"), "w"):
        check(mnt in first.uninstall("--yes", "--force", code=74), "a busy mount stops it")
    run("mount", "-t", "tmpfs", "none", mnt)
    first.uninstall("--yes", "--force", code=74)
    check(len(mounts(mnt)) == 2, "a file system that lies over ours stays")
    run("umount", mnt)
    check(first.runs() and sorted(os.listdir(mnt)) == [".gateways", "open"], "nothing is lost then")
    first.uninstall("--yes", "--force")
    check(not mounts(mnt) and not start_ticks(pid), "the mount and the server have ended")
    check(run("cat", "/etc/fstab") == "none /none tmpfs noauto 0 0\n", "only our line has gone")
    check(not os.listdir(STATE) and not os.listdir("/var/lib"), "no key and no file is left")
    check(not os.path.exists("/etc/claudefs") and not os.path.lexists(GATEWAY_AT_BOOT), "nor a gateway")
    check("nothing to remove" in first.uninstall(), "once more")


def test():
    if not cluster.can_mount():
        print("no /dev/fuse here: skipped")
        sys.exit(SKIPPED)
    base = tempfile.mkdtemp(prefix="claudefs-test-")
    mnt, disk = os.path.join(base, "mnt"), os.path.join(base, "disk")
    folders = [FIRST] + [os.path.join(base, f"machine{number}") for number in (2, 3, 4, 5)]
    own_etc(base)
    os.mkdir(base + "/lib")
    run("mount", "--bind", base + "/lib", "/var/lib")
    with network(5) as names:
        first, second, third, fourth, fifth = map(Machine, names, folders)
        try:
            not_ours(base)
            first("init", "--size", "1G")
            for machine, named in ((second, [disk]), (third, []), (fourth, []), (fifth, [])):
                token = next(word for word in first("node", "add").split() if word.startswith("cfs1."))
                machine("join", token, *named, "--dir", machine.folder, "--size", "1G")
            wait_for(lambda: whole(first), 120, "all copies", step=0.2)
            drained(first, fourth)
            stopped(first, fifth)
            foreign_disk(second, disk)
            os.kill(server_pid(FIRST), signal.SIGSTOP)
            first.uninstall("--yes", "--force")  # a server that hangs
            last(first, mnt)
            unsent(first, fourth, mnt)
        finally:
            run("umount", "-l", mnt, ok=None)
            kill_servers(folders + [folders[3] + "/device2"])
            run("umount", "-l", "/etc", "/var/lib")
            run("rm", "-rf", base)


cluster.own_mount_table()
cluster.main(test)
