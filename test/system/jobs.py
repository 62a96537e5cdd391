# SPDX-License-Identifier: MIT
"""`claudefs job`: orders reach all servers, survive their restart, show in the status and the audit log, and take
an administrator's key. A real scrub is slowed, paused and canceled. test/sim/pause_test.c has the other kinds."""
import json
import os
import subprocess

import cluster
from cluster import CLAUDEFS, CLAUDEFSD, Cluster, check, run, wait_for

MIB = 1 << 20
DATA_MIB = 192  # a round at 1 MiB/s takes longer than any wait for its end


def jobs(demo):
    return json.loads(demo.claudefs("job", "ls", "--json"))["jobs"]


def refused(demo, says, *words, key=None):
    done = subprocess.run([CLAUDEFS, "job", *words, "--dir", demo.dir], capture_output=True, text=True, check=False,
                          env={**os.environ, "CLAUDEFS_KEY": key} if key else None)
    check(done.returncode != 0 and says in done.stderr, f"{words}: {done.stderr}")


def orders(demo):
    key = os.path.join(demo.scratch, "user.key")
    demo.claudefs("key", "add", "user", key)
    refused(demo, "not an admin's", "pause", "rebuild", key=key)
    refused(demo, "no job 'nap'", "pause", "nap")
    for job, why in (("rebalance", "no server is draining"), ("rebuild", "fewer copies"), ("pack", "have rested"),
                     ("tier", "its bucket lacks"), ("copies", "their volume wants")):
        refused(demo, why, "cancel", job)
    refused(demo, "--bandwidth", "rate", "tier", "1M")
    for rate in ("fast", "0", "1K", "2T"):
        refused(demo, "not a rate", "rate", "pack", rate)
    check(not any(job["paused"] or job["rate_bytes_per_s"] for job in jobs(demo).values()), "nothing was changed")

    demo.claudefs("job", "pause", "rebuild")
    demo.claudefs("job", "rate", "rebalance", "50M")
    check("rebalance: rate 50 MiB/s" in run("grep", "-rh", "job_order", demo.dir, "--include=log", "--include=audit"),
          "the audit log has it")
    demo.down()
    demo.up("--no-mount")
    check(jobs(demo)["rebuild"]["paused"] and jobs(demo)["rebalance"]["rate_bytes_per_s"] == 50 * MIB, "they stay")
    check("rebuild    paused" in demo.claudefs("job", "ls"), "the table shows it")
    wait_for(lambda: demo.status()["codes"] == ["job-paused"], 60, "status to warn of that alone")
    wait_for(lambda: "rebuild is paused" in demo.claudefs("status", ok=(1, 2)), 60, "it to say which")
    demo.claudefs("job", "resume", "rebuild")
    demo.claudefs("job", "rate", "rebalance", "none")
    check(jobs(demo)["rebalance"]["rate_bytes_per_s"] is None, "the limit is gone")
    demo.wait_ok(60)


def scrub_state(demo):
    """Does one run, and how many were completed? None: the server does not say."""
    status = demo.status()
    if status["nodes"][0]["state"] != "up":
        return None
    return (any(job["kind"] == "scrub" for job in status["jobs"]),
            status["nodes"][0]["targets"][0]["device"]["scrubs"])


def scrub(demo):
    source = os.path.join(demo.scratch, "data")
    with open(source, "wb") as file:
        file.write(os.urandom(MIB) * DATA_MIB)
    demo.claudefs("cp", source, "cfs:/data")
    demo.claudefs("job", "rate", "scrub", "1M")
    demo.down()
    with subprocess.Popen([CLAUDEFSD, "--disk", demo.disk(1), "--scrub-every", "3", "--scrub-rate", "1G"],
                          stdin=subprocess.DEVNULL) as server:
        try:
            wait_for(lambda: scrub_state(demo) == (True, 0), 60, "a scrub to begin", 0.1)
            wait_for(lambda: jobs(demo)["scrub"]["done_bytes"] > 3 * MIB, 60, "it to read", 0.1)
            check(jobs(demo)["scrub"]["done_bytes"] < DATA_MIB * MIB, "it is slow")
            demo.claudefs("job", "pause", "scrub")
            wait_for(lambda: scrub_state(demo) == (False, 0), 60, "it to pause", 0.1)
            demo.claudefs("job", "resume", "scrub")
            wait_for(lambda: scrub_state(demo) == (True, 0), 60, "it to go on", 0.1)
            # Between two rounds none runs for 3 s. If the test misses that, it cancels the next one.
            wait_for(lambda: demo.claudefs("job", "cancel", "scrub") and scrub_state(demo) == (False, 0), 60,
                     "the round to end", 0.5)
            demo.claudefs("job", "rate", "scrub", "none")
            wait_for(lambda: (scrub_state(demo) or (False, 0))[1] > 0, 120, "a whole round without the limit", 0.1)
        finally:
            server.kill()


def test():
    demo = Cluster(nodes=1, copies=1, size="2G", mount=False, reactors=1)
    orders(demo)
    scrub(demo)


cluster.main(test)
