# SPDX-License-Identifier: MIT
"""The scripts of contrib/bpftrace see what a server and a mount do. The commands are those of docs/monitoring.md."""
import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import threading

import cluster
import pages
from cluster import CLAUDEFSD, ROOT, SKIPPED, Cluster, check, run, wait_for


def can_trace():
    trial = f"usdt:{CLAUDEFSD}:claudefs:REQUEST_DURATION {{ }} interval:ms:1 {{ exit(); }}"
    if os.geteuid() != 0 or not shutil.which("bpftrace"):
        return False
    check("REQUEST_DURATION" in run("readelf", "--notes", CLAUDEFSD), "the server has no probes: is sys/sdt.h there?")
    return subprocess.run(["bpftrace", "-e", trial], timeout=120, check=False).returncode == 0


@contextlib.contextmanager
def tracing(folder, pid, command):
    """(process, a function that reads what it has printed)"""
    path = os.path.join(folder, f"{pid}.out")

    def printed():
        with open(path, errors="replace") as file:
            return file.read()

    with open(path, "wb") as out:
        tracer = subprocess.Popen(command.replace("PID", str(pid)).split(), cwd=ROOT, stdout=out, stderr=out)
    try:
        yield tracer, printed
    finally:
        tracer.kill()
        tracer.wait()
        print(printed()[-2000:])


@contextlib.contextmanager
def stalled(pid, seconds):
    os.kill(pid, signal.SIGSTOP)
    timer = threading.Timer(seconds, os.kill, (pid, signal.SIGCONT))
    timer.start()
    yield
    timer.join()


def test():
    cluster.own_mount_table()
    run("mount", "-t", "tracefs", "none", "/sys/kernel/tracing", ok=None)  # bpftrace wants it; it may be there
    if not can_trace():
        print("no bpftrace, or the kernel does not let it probe programs: skipped")
        sys.exit(SKIPPED)
    of_server, of_mount = pages.commands_of("docs/monitoring.md", "test/system/probes.py")
    demo = Cluster(nodes=1, copies=1)
    os.makedirs(os.path.join(demo.mnt, "full", "inside"))

    def seen(tracer, printed, pattern):
        """Nothing tells when the probes are attached, so the work is repeated until it shows."""
        check(tracer.poll() is None, "bpftrace has ended")
        with stalled(demo.pid(1), 0.1), contextlib.suppress(OSError):
            os.rmdir(os.path.join(demo.mnt, "full"))
        os.statvfs(demo.mnt)  # a quick request
        return re.search(pattern, printed(), re.M)

    with tracing(demo.scratch, demo.mount_pid(), of_mount) as (tracer, printed):
        line = rf"^rmdir +\d+ us +thread {os.getpid()} +error 39$"  # ENOTEMPTY
        wait_for(lambda: seen(tracer, printed, line), 60, "the mount's probe", step=0.2)
        check(min(map(int, re.findall(r"(\d+) us ", printed()))) >= 50000, "only slow requests are shown")
    with tracing(demo.scratch, demo.pid(1), of_server) as (tracer, printed):
        wait_for(lambda: seen(tracer, printed, r"^@errors\[rmdir, 39\]: \d"), 60, "the server's probe", step=0.2)
        check("@microseconds[rmdir]" in printed(), "there is a histogram of the operation")


cluster.main(test)
