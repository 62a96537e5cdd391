# SPDX-License-Identifier: MIT
"""Each check of `claudefs doctor` passes where all is well, and fails where the thing is really broken:
by a seccomp filter, a limit, a wrong clock, a full file system, a blocked port, a narrow switch."""
import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile

import clocks
import cluster
from cluster import CLAUDEFS, Cluster, check, kill_servers, run, server_pid, start_ticks, wait_for
from network import PREFIX, address, drop, inside, ip, network

CHECKS = ["kernel", "io-uring", "fuse", "limits", "clocks", "devices", "ports", "mtu", "devmem", "cluster"]
LEVELS = ["ok", "warn", "error"]
NO_IO_URING = """
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>
int main(int argc, char **argv)
{
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_io_uring_setup, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog program = {4, rules};
    return prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) || execv(argv[1], argv + 1);
}
"""
# A test must not touch the discipline of the machine's clock.
TIME_SERVICE = """
#include <sys/timex.h>
int adjtimex(struct timex *state)
{
    return getenv("NO_TIME_SERVICE") ? TIME_ERROR : TIME_OK;
}
"""


def compiled(path, source, *flags):
    subprocess.run(["cc", *flags, "-o", path, "-xc", "-"], input=source, text=True, check=True)
    return path


def doctor(*words, under=(), program=CLAUDEFS):
    """Its findings. under: a command that runs it."""
    done = subprocess.run([*map(str, under), program, "doctor", "--json", *words], capture_output=True, text=True,
                          timeout=90, check=False)
    check(done.stdout, f"no report: {done.stderr}")
    report = json.loads(done.stdout)
    findings = report["findings"]
    check(list(dict.fromkeys(one["check"] for one in findings)) == CHECKS, f"all checks run: {findings}")
    worst = max(LEVELS.index(one["level"]) for one in findings)
    check(done.returncode == worst == LEVELS.index(report["health"]), f"the worst is the exit code: {report}")
    check(all(bool(one["fix"]) == (one["level"] != "ok") for one in findings), f"each problem has a fix: {findings}")
    return findings


def passes(findings, *names):
    bad = [one for one in findings if one["check"] in names and one["level"] != "ok"]
    check(not bad, f"these should pass: {bad}")


def fails(findings, name, level, text, fix):
    check(any(one["check"] == name and one["level"] == level and re.search(text, one["text"]) and fix in one["fix"]
              for one in findings), f"{name} should say {level}, '{text}' and '{fix}': {findings}")


def on(machine):
    return ["nsenter", f"--net=/run/netns/{machine}"]


@contextlib.contextmanager
def listener(machine, port):
    """Another program that has the port."""
    program = f"import socket, sys; s = socket.create_server(('', {port})); print(flush=True); sys.stdin.read()"
    with subprocess.Popen([*on(machine), sys.executable, "-c", program], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as other:
        check(other.stdout.readline() == b"\n", "another program listens")
        yield


@contextlib.contextmanager
def mounted(place, *how):
    run("mount", *how, place)
    try:
        yield
    finally:
        run("umount", "-l", place)


def without_a_cluster(base, machine):
    here = on(machine)
    passes(doctor(under=here), *(set(CHECKS) - {"limits"}))
    passes(doctor(under=[*here, "prlimit", "--nofile=1024:4096"]), "limits")
    text = inside(machine, "setarch", "--uname-2.6", CLAUDEFS, "doctor", ok=(2,))
    check(re.match(r"error +kernel +Linux 2\.6\S+ is too old\n +fix: install Linux", text), text)
    fails(doctor(under=[compiled(f"{base}/no-io-uring", NO_IO_URING)]), "io-uring", "warn", "refuses", "seccomp")
    for limit, text, fix in (("--nofile=256:256", "only 256 open files", "ulimit -n"),
                             ("--fsize=1000000", "only 1000000 bytes in a file", "ulimit -f"),
                             (f"--as={1 << 47}", "address space", "ulimit -v")):
        fails(doctor(under=["prlimit", limit]), "limits", "warn", text, fix)
    fails(doctor(under=["env", "NO_TIME_SERVICE=1"]), "clocks", "warn", "no time service", "timedatectl")
    with listener(machine, 7400):
        fails(doctor(under=here), "ports", "warn", "cannot listen at .*7400", "ss -tanp")
    fails(doctor("--cluster", "nonsense:port"), "cluster", "error", "cannot ask nonsense", "HOST:PORT")

    with mounted("/dev/fuse", "--bind", "-o", "nodev", "/dev/fuse"):
        fails(doctor(), "fuse", "error", "cannot open /dev/fuse", "/dev/fuse")
    nobody = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "env", "PATH=/nowhere"]
    fails(doctor(under=nobody, program=shutil.copy(CLAUDEFS, base)), "fuse", "error", "fusermount3", "fuse3")


def new_devices(base):
    for name, size in (("blank", 1 << 30), ("small", 1 << 20), ("used", 1 << 30)):
        with open(f"{base}/{name}", "wb") as file:
            file.truncate(size)
        os.chmod(file.name, 0o600)
    run("mkfs.ext4", "-q", "-F", f"{base}/used")
    passes(doctor(f"{base}/blank"), "devices")
    findings = doctor(f"{base}/small", f"{base}/used", os.fsdecode(b"/dev/n\xffne"), base)
    fails(findings, "devices", "error", "small: it has 1.0 MiB", "at least")
    fails(findings, "devices", "error", "used: it holds something: ext4", "--force")
    fails(findings, "devices", "error", r"/dev/n\?ne: No such file", "device list")
    fails(findings, "devices", "error", "it is a directory", "--dir DIR")
    check(sum(one["text"].startswith("/dev/none") for one in doctor(*["/dev/none"] * 500)) == 20, "a bounded report")


def with_a_demo():
    demo = Cluster(size="1G")
    ours = ("--dir", demo.dir)
    wait_for(lambda: all(one["level"] == "ok" for one in doctor(*ours) if one["check"] != "limits"), 60, "all to pass")
    wait_for(lambda: any("servers: 3" in one["text"] for one in doctor()), 60, "a mount to lead to its cluster")
    check(not re.search(r"rpc-(refused|stalled)", demo.log(1)), f"probes leave no warning: {demo.log(1)}")

    for ahead_s, how in ((630, r"10m\d+s behind"), (-630, r"10m\d+s ahead of")):
        wait_for(lambda: any(re.search(f"clock of node. is {how} this machine's", one["text"])
                             for one in doctor(*ours, under=["env", f"CLOCK_AHEAD_S={ahead_s}"])), 60, "a wrong clock")
    run("prlimit", "--pid", demo.pid(2), "--nofile=512:512")
    fails(doctor(*ours), "limits", "warn", "node2 may have only 512 open files", "restart it")

    demo.kill(3, "STOP")
    wait_for(lambda: ") T " in run("cat", f"/proc/{demo.pid(3)}/stat"), 30, "node3 to stop")
    findings = doctor(*ours)
    fails(findings, "devices", "error", "node3 was stopped", f"kill -CONT {demo.pid(3)}")
    passes(findings, "ports", "mtu")
    demo.kill_all([3])
    findings = doctor(*ours)
    fails(findings, "devices", "error", "node3 does not run", "demo start 3")
    fails(findings, "ports", "error", "refuses connections", "start the server")
    wait_for(lambda: any("node3 is" in one["text"] and "claudefs node remove" in one["fix"] for one in doctor(*ours)),
             60, "the problem of status, with its fix")

    pids = [demo.keeper_pid(), demo.mount_pid()]
    os.killpg(pids[0], signal.SIGKILL)
    wait_for(lambda: not any(map(start_ticks, pids)), 30, "the mount to die")
    fails(doctor(*ours), "fuse", "error", "mnt is dead", f"claudefs umount {demo.mnt}")
    demo.destroy()


def with_a_server(base, server, client):
    """The server has two links, and its disk is a file on a small tmpfs."""
    folder, addrs = f"{base}/server", [f"{address(0, link)}:7400" for link in (0, 1)]
    ours, far = ("--dir", folder), ("--cluster", addrs[0])
    inside(server, CLAUDEFS, "init", *ours, "--size", "1G", "--listen", ",".join(addrs))
    wait_for(lambda: any("paths: 2" in one["text"] for one in doctor(*far, under=on(client))), 60, "both links")
    passes(doctor(*far, under=on(client)), "ports", "mtu")
    fails(doctor(*far, under=[*on(client), "env", "CLAUDEFS_KEY=/nowhere"]), "cluster", "error", "no key", "key add")

    for machine in (server, client):
        ip("-n", machine, "link", "set", "eth0", "mtu", 9000)
    findings = doctor(*far, under=on(client))
    fails(findings, "mtu", "error", f"small packets reach .* at {addrs[0]}, but large", "MTU of 9000")
    passes(findings, "ports")
    for port in ("v0-0", "v0-1"):
        ip("-n", f"{PREFIX}-0", "link", "set", port, "mtu", 9000)
    passes(doctor(*far, under=on(client)), "ports", "mtu")

    drop(0, 1, True)
    wait_for(lambda: any(f"{addrs[1]} cannot be reached" in one["text"] and "TCP port 7400" in one["fix"]
                         for one in doctor(*far, under=on(client))), 60, "the dead second link to be named")
    drop(0, 1, False)

    os.rename(f"{folder}/pid", f"{folder}/away")  # as if a service had started it
    findings = doctor(*ours, under=on(server))
    os.rename(f"{folder}/away", f"{folder}/pid")
    check(not any("does not run" in one["text"] for one in findings), f"it is found by its disk: {findings}")
    fails(findings, "devices", "warn", "may grow by .* has only .* MiB left", "make room")
    fails(findings, "devices", "warn", "tmpfs", "join with a disk")
    kill_servers([folder])
    check(not any("cannot listen" in one["text"] for one in doctor(*ours, under=on(server))), "its ports are free")
    fails(doctor(*ours, under=on(client)), "ports", "error", "cannot listen.*Cannot assign", "ip addr")
    with listener(server, 7400):
        fails(doctor(*ours, under=on(server)), "ports", "error", "server cannot listen.*in use", ":7400")


def with_a_pulled_disk(base, machine):
    folder, disk = f"{base}/pulled", f"{base}/blank"
    inside(machine, CLAUDEFS, "init", disk, "--dir", folder)
    os.unlink(disk)
    check(start_ticks(server_pid(folder)), "the server runs")
    fails(doctor("--dir", folder, under=on(machine)), "devices", "error", "the disk of server, is gone", "dmesg")


def test():
    cluster.own_mount_table()
    if os.path.isdir("/var/lib/claudefs"):  # this machine's real server is not ours
        run("mount", "-t", "tmpfs", "-o", "mode=755", "none", "/var/lib/claudefs")
    with tempfile.TemporaryDirectory(prefix="claudefs-doctor-") as base, network(2, links=2) as machines:
        os.chmod(base, 0o755)
        os.environ["LD_PRELOAD"] = compiled(f"{base}/clock.so", clocks.SOURCE + TIME_SERVICE, "-shared", "-fPIC")
        without_a_cluster(base, machines[0])
        new_devices(base)
        with_a_demo()
        os.mkdir(f"{base}/server")
        with mounted(f"{base}/server", "-t", "tmpfs", "-o", "size=600M,mode=755", "none"):
            try:
                with_a_server(base, *machines)
                with_a_pulled_disk(base, machines[1])
            finally:
                kill_servers([f"{base}/server", f"{base}/pulled"])


cluster.main(test)
