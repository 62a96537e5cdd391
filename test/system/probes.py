# SPDX-License-Identifier: MIT
"""The scripts of contrib/bpftrace see what a server and a mount do."""
import contextlib
import os
import re
import shutil
import subprocess
import sys

import cluster
from cluster import CLAUDEFSD, ROOT, SKIPPED, Cluster, check, run, wait_for


def can_trace():
    trial = f"usdt:{CLAUDEFSD}:claudefs:REQUEST_DURATION {{ }} interval:ms:1 {{ exit(); }}"
    if os.geteuid() != 0 or not shutil.which("bpftrace"):
        return False
    check("REQUEST_DURATION" in run("readelf", "--notes", CLAUDEFSD), "the server has no probes: is sys/sdt.h there?")
    return subprocess.run(["bpftrace", "-e", trial], timeout=120, check=False).returncode == 0


@contextlib.contextmanager
def tracing(folder, pid, script, *arguments):
    """(process, a function that reads what it has printed)"""
    path = os.path.join(folder, script + ".out")

    def printed():
        with open(path, errors="replace") as file:
            return file.read()

    with open(path, "wb") as out:
        tracer = subprocess.Popen(["bpftrace", "-B", "none", "-p", str(pid), os.path.join(ROOT, "contrib", "bpftrace", script),
                                   *arguments], stdout=out, stderr=out)
    try:
        yield tracer, printed
    finally:
        tracer.kill()
        tracer.wait()
        print(printed()[-2000:])


def test():
    cluster.own_mount_table()
    run("mount", "-t", "tracefs", "none", "/sys/kernel/tracing", ok=None)  # bpftrace wants it; it may be there
    if not can_trace():
        print("no bpftrace, or the kernel does not let it probe programs: skipped")
        sys.exit(SKIPPED)
    demo = Cluster(nodes=1, copies=1)
    os.makedirs(os.path.join(demo.mnt, "full", "inside"))

    def seen(tracer, printed, pattern):
        """Nothing tells when the probes are attached, so the work is repeated until it shows."""
        check(tracer.poll() is None, "bpftrace has ended")
        with contextlib.suppress(OSError):
            os.rmdir(os.path.join(demo.mnt, "full"))
        return re.search(pattern, printed(), re.M)

    with tracing(demo.scratch, demo.mount_pid(), "slow.bt", "0") as (tracer, printed):
        line = rf"^rmdir +\d+ us +thread {os.getpid()} +error 39$"  # ENOTEMPTY
        wait_for(lambda: seen(tracer, printed, line), 60, "the mount's probe", step=0.2)
    with tracing(demo.scratch, demo.pid(1), "latency.bt") as (tracer, printed):
        wait_for(lambda: seen(tracer, printed, r"^@errors\[rmdir, 39\]: \d"), 60, "the server's probe", step=0.2)
        check("@microseconds[rmdir]" in printed(), "there is a histogram of the operation")


cluster.main(test)
