# SPDX-License-Identifier: MIT
"""The tier: a tree goes through flash to a bucket and is compared. The store is killed in the middle.

Far more than flash holds, with a longer outage:
    CLAUDEFS_TIER_MIB=12288 CLAUDEFS_TIER_DISK=3G CLAUDEFS_TIER_OUTAGE_S=60 python3 test/system/tier.py
"""
import concurrent.futures
import os
import pathlib
import random
import shutil
import subprocess
import time

from cluster import CLAUDEFS, Cluster, check, main, memory_bytes, note, wait_for
from s3_server import SECRET_KEY, Store

MIB = 1 << 20
LARGE = "CLAUDEFS_TIER_MIB" in os.environ
TOTAL_MIB = int(os.environ.get("CLAUDEFS_TIER_MIB", 24))
DISK = os.environ.get("CLAUDEFS_TIER_DISK", "1G")
OUTAGE_S = int(os.environ.get("CLAUDEFS_TIER_OUTAGE_S", 0))
SECONDS = 90 + OUTAGE_S + TOTAL_MIB // 10
NOISE = random.Random(16).randbytes(2 * MIB)
# Each half has one large file and many small ones.
HALF = [TOTAL_MIB * MIB // 4] + [MIB - 1234] * (TOTAL_MIB // 4)
FILES = list(enumerate(HALF + HALF))


def pieces(number, size):
    """No two are alike, so the bucket gets as many bytes as the files have."""
    chance = random.Random(number)
    for at in range(0, size, MIB):
        start = chance.randrange(MIB)
        yield NOISE[start:start + min(MIB, size - at)].translate(bytes(chance.sample(range(256), 256)))


def write(demo, files):
    for number, size in files:
        with open(f"{demo.mnt}/cold/tree/{number}", "wb") as file:
            file.writelines(pieces(number, size))


def compare(demo, files):
    """By a new mount, which has nothing in its caches."""
    with demo.second_mount("ro") as fresh:
        for number, size in files:
            with open(f"{fresh}/cold/tree/{number}", "rb") as file:
                same = all(file.read(len(piece)) == piece for piece in pieces(number, size))
                check(same and not file.read(1), f"file {number} differs")


def await_tier(demo, condition, what):
    demo.wait_status(lambda status: condition(status["tier"]), SECONDS, what)


def refused(demo, says, *argv, key=None):
    done = subprocess.run([CLAUDEFS, *argv, "--dir", demo.dir], capture_output=True, text=True, timeout=60,
                          env={**os.environ, "CLAUDEFS_KEY": key} if key else None, check=False)
    check(done.returncode != 0 and says in done.stderr, f"{argv}: {done.returncode} {done.stderr}")


def waits(demo, store, says, *argv):
    """With the store away, the command names what it waits for, and the store's error. Then it succeeds."""
    log = os.path.join(demo.base, "waits")
    store.kill()
    with open(log, "w") as errors, subprocess.Popen([CLAUDEFS, *argv, "--dir", demo.dir], stderr=errors) as command:
        try:
            wait_for(lambda: all(part in pathlib.Path(log).read_text() for part in (says, f" {store.bucket}/claudefs/")),
                     SECONDS, f"{argv} to say what it waits for", 0.2)
            store.start()
            check(command.wait(SECONDS) == 0, pathlib.Path(log).read_text())
        finally:
            command.kill()


def add_bucket(demo, store):
    add = ["bucket", "add", "deep", *store.options(), "--bucket"]
    refused(demo, "NoSuchBucket", *add, "absent")
    refused(demo, "no such bucket", "volume", "set", "/cold", "tier=deep")
    demo.claudefs(*add, store.bucket, "--requests", 1)
    key = demo.claudefs("bucket", "key", "deep").strip()
    check("new credentials" in demo.claudefs(*add, store.bucket), "a bucket can be changed")
    check(len(key) == 64 and key in demo.claudefs("bucket", "key", "deep"), "a bucket keeps its key")
    check(store.endpoint in demo.claudefs("bucket", "ls") and not any(b"trial" in head[0] for head in store.list()),
          "the trial leaves nothing")
    user = os.path.join(demo.base, "user.key")
    demo.claudefs("key", "add", "user", user)
    for argv in ([*add, store.bucket], ["bucket", "key", "deep"], ["tier", "check"]):
        refused(demo, "not an admin's", *argv, key=user)


def copy_with_outage(demo, store):
    begin = time.monotonic()
    write(demo, FILES[:len(HALF)])
    store.kill()
    back = time.monotonic() + OUTAGE_S
    with concurrent.futures.ThreadPoolExecutor() as pool:
        writer = pool.submit(write, demo, FILES[len(HALF):])
        await_tier(demo, lambda tier: tier["queue_bytes"] and tier["failing"], "status to tell of the outage")
        time.sleep(max(0, back - time.monotonic()))  # the outage's length
        text = demo.claudefs("status", ok=(1,))
        check("bucket deep: " in text, text)
        print(text)
        store.start()
        writer.result()
    note(f"{TOTAL_MIB} MiB were written after {time.monotonic() - begin:.0f} s")


def test():
    demo = Cluster(nodes=3, copies=2, size=DISK)
    store = Store(demo.base)
    total = sum(size for _, size in FILES)
    demo.claudefs("volume", "create", "/cold")
    add_bucket(demo, store)
    policy = ["tier=deep", *(["upload=now", "evict=space:80%"] if LARGE else ["upload=after:1s", "evict=after:1s"])]
    demo.claudefs("volume", "set", "/cold", *policy)
    check(" ".join(policy) in demo.claudefs("volume", "ls"), "volume ls shows the policy")
    os.mkdir(f"{demo.mnt}/cold/tree")
    copy_with_outage(demo, store)
    await_tier(demo, lambda tier: tier["blob_bytes" if LARGE else "evicted_bytes"] >= total, "all to be uploaded")
    begin = time.monotonic()
    compare(demo, FILES)
    note(f"compared in {time.monotonic() - begin:.0f} s: {demo.status()['tier']}")
    note(f"a server took {max(map(memory_bytes, demo.pids(mount=False))) // MIB} MiB of memory")
    wait_for(lambda: shutil.disk_usage(demo.mnt).free > 100 * MIB, SECONDS, "df to show room")

    check(": 0 missing" in demo.claudefs("tier", "check"), "all blobs are there")
    demo.claudefs("volume", "set", "/cold", "evict=space:80%")
    listed = os.path.join(demo.base, "list")
    with open(listed, "w") as file:
        file.write(f"{demo.mnt}/{'cold/tree/1' if LARGE else 'clone/tree'}\n")
    if LARGE:  # the file may be on flash
        demo.claudefs("warmup", "--from-file", listed)
    else:
        demo.claudefs("snapshot", "create", "/cold", "shot")
        demo.claudefs("snapshot", "clone", "/cold", "shot", "/clone")  # nobody has opened its files
        waits(demo, store, "waiting for data from the bucket", "warmup", "--from-file", listed)
        demo.claudefs("volume", "rm", "-r", "/clone")
        demo.claudefs("snapshot", "rm", "/cold", "shot")
        waits(demo, store, "waiting for the bucket to get all metadata", "tier", "backup")
    names = [head[0] for head in store.list() if head[0].count(b"/") == 3][:4]  # blobs, and no backups
    for name in names:
        store.delete(name)
    report = demo.claudefs("tier", "check", ok=(65,))
    check(any(name.decode() in report for name in names), f"lost blobs are named: {report}")
    store.kill()
    compare(demo, FILES[1:2] if LARGE else FILES)
    check(not any(SECRET_KEY in demo.log(node) for node in demo.nodes()), "logs have no secrets")


main(test)
