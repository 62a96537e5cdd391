# SPDX-License-Identifier: MIT
"""An idle cluster uses less than 1 % of one core, and little memory."""
import contextlib
import os
import subprocess
import time

import cluster
from cluster import Cluster, check, cpu_ns, memory_bytes, note
from web import get, pages

SECONDS = 15
TRIES = 3


@contextlib.contextmanager
def cores_awake():
    """A virtual machine charges a process with the time that its host takes to wake a sleeping core. That
    differs from host to host, and can be a third of the figure. Programs of the lowest priority keep all cores awake."""
    spinners = [subprocess.Popen(["taskset", "-c", str(core), "chrt", "--idle", "0", "sh", "-c", "while :; do :; done"])
                for core in os.sched_getaffinity(0)]
    try:
        yield
    finally:
        for spinner in spinners:
            spinner.kill()
            spinner.wait()


def test():
    demo = Cluster()
    for page in pages(demo).values():  # what a look leaves behind, such as connections, is idle too
        check(get(page + "metrics")[0] == get(page + "status.json")[0] == 200, "the page is served")
    time.sleep(3)
    pids = demo.pids()
    with cores_awake():
        for _ in range(TRIES):  # other guests of the host can only add to it
            before = [cpu_ns(pid) for pid in pids]
            time.sleep(SECONDS)
            used = [(cpu_ns(pid) - then) / SECONDS / 1e7 for pid, then in zip(pids, before)]
            if sum(used) < 1:
                break
    memory = [memory_bytes(pid) >> 20 for pid in pids]
    names = [f"node{node}" for node in demo.nodes()] + ["mount"]
    note("CPU: " + ", ".join(f"{name} {part:.2f} %" for name, part in zip(names, used)) +
         f"; together {sum(used):.2f} %")
    note("memory: " + ", ".join(f"{name} {mib} MiB" for name, mib in zip(names, memory)))
    check(sum(used) < 1, f"an idle cluster uses {sum(used):.2f} % of a core")
    check(max(memory) < 512, "memory is over budget")


cluster.main(test)
