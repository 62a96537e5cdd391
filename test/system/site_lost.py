# SPDX-License-Identifier: MIT
"""All servers are destroyed with their disks. The bucket alone brings the tree back, with its snapshot.

With another tree:  CLAUDEFS_LOST_TREE=/usr/include python3 test/system/site_lost.py
"""
import errno
import os
import shutil
import subprocess

import trees
from cluster import CLAUDEFS, Cluster, check, main, note, run, shows_no_packs
from s3_server import Store

TREE = os.environ.get("CLAUDEFS_LOST_TREE", "/usr/include/linux/netfilter")
LARGE = os.urandom(9 << 20)
SECONDS = 120


def write(path, data, mode="wb"):
    with open(path, mode) as file:
        file.write(data)
        file.flush()
        os.fsync(file.fileno())


def write_key(path, key):
    write(os.open(path, os.O_CREAT | os.O_WRONLY, 0o600), key)


def read(path):
    """Its bytes, or the errno."""
    try:
        with open(path, "rb") as file:
            return file.read()
    except OSError as error:
        return error.errno


def is_all_uploaded(status):
    """Nothing is on flash but metadata."""
    return status["tier"]["evicted_bytes"] > len(LARGE) and shows_no_packs(status) and not status["protect"]["full_bytes"]


def live(demo, options, key):
    """options: of the commands that reach the bucket."""
    top = f"{demo.mnt}/cold"
    demo.claudefs("bucket", "add", "deep", *options)
    write_key(key, demo.claudefs("bucket", "key", "deep").encode())
    demo.claudefs("volume", "create", "/cold")
    run("cp", "-a", TREE, f"{top}/tree")
    write(f"{top}/large", LARGE)
    demo.claudefs("volume", "set", "/cold", "tier=deep", "upload=after:1s", "evict=after:1s")
    demo.wait_status(is_all_uploaded, SECONDS, "all data to be in the bucket")
    demo.claudefs("volume", "set", "/cold", "upload=after:1d")
    demo.claudefs("snapshot", "create", "/cold", "monday")
    write(f"{top}/large", b"changed" * 1000, "r+b")
    write(f"{top}/new\nfile", LARGE[:100000])
    os.link(f"{top}/new\nfile", f"{top}/link")
    write(f"{top}/small", b"in the metadata")
    demo.claudefs("tier", "backup")
    check(demo.status()["tier"]["backup_age_s"] < SECONDS, "status tells of the backup")


def destroy(demo):
    run("umount", demo.mnt)
    demo.kill_all()
    demo.down()
    shutil.rmtree(demo.dir)


def refused(options, folder, says):
    done = subprocess.run([CLAUDEFS, "restore", *options, "--dir", folder], capture_output=True, text=True,
                          timeout=SECONDS, check=False)
    check(done.returncode != 0 and says in done.stderr, f"{says}: {done.returncode} {done.stderr}")


def judge(demo, report):
    top = f"{demo.mnt}/cold"
    named = sorted(line.split(": ", 1)[1] for line in report.splitlines() if line.startswith("incomplete: "))
    check(named == ["/cold/large", "/cold/link", "/cold/new\\012file"], report)
    note(next(line for line in report.splitlines() if line.startswith("Restored the state of")))
    trees.compare(TREE, f"{top}/tree")
    check(read(f"{top}/.snapshots/monday/large") == LARGE, "the snapshot has the file as it was")
    check(read(f"{top}/small") == b"in the metadata", "a small file needs no upload")
    check(read(f"{top}/large") == read(f"{top}/link") == errno.EIO, "what is lost gives EIO")
    write(f"{top}/large", LARGE[:8192], "r+b")
    check(read(f"{top}/large") == LARGE, "lost blocks can be written again, and the others were there")


def test():
    demo = Cluster(nodes=3, copies=2, size="1G")
    store = Store(demo.base)
    key, wrong = os.path.join(demo.base, "key"), os.path.join(demo.base, "wrong")
    options = [*store.options(), "--bucket", store.bucket, "--key"]
    write_key(wrong, b"0" * 64)
    live(demo, options[:-1], key)
    refused([*options, key], demo.dir, "there is a demo cluster already")
    destroy(demo)
    objects = store.list()
    refused([*options, wrong], demo.dir, "no backup that this key opens")
    judge(demo, demo.claudefs("restore", *options, key, "--size", "1G"))
    check(any("bucket claim" in reason for reason in demo.status()["reasons"]), "status asks for the claim")
    demo.wait_status(lambda status: status["tier"]["lost_bytes"] == 25 * 4096, SECONDS, "status to count what is lost")
    check(store.list() == objects, "a restore changes nothing in the bucket")
    demo.claudefs("bucket", "claim")
    demo.claudefs("bucket", "add", "deep", *options[:-1])
    check(demo.claudefs("bucket", "key", "deep").encode() == read(key), "the key stays")
    demo.claudefs("tier", "backup")
    demo.wait_status(lambda status: status["protect"]["degraded_groups"] == 0, SECONDS, "all copies")
    demo.down()
    note(demo.claudefs("fsck").strip().split("\n")[-1])


if __name__ == "__main__":
    main(test)
