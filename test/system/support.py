# SPDX-License-Identifier: MIT
"""`claudefs support bundle` has what a helper needs, also of a cluster that is down, and no secret.

The cluster gets a secret of every kind. All of them are then put where they do not belong, into a log, and are
looked for in the archive."""
import json
import os
import re
import shutil
import stat
import subprocess
import tarfile

import cluster
from cluster import CLAUDEFS, STATE, Cluster, check, run
from s3_server import ACCESS_KEY, SECRET_KEY, Store

TOP = "claudefs-support/"


def bundle(path, *words):
    """Its members, by name."""
    run(CLAUDEFS, "support", "bundle", path, *words)
    check(stat.S_IMODE(os.stat(path).st_mode) == 0o600, "only its maker can read it")
    with tarfile.open(path) as archive:
        members = {one.name.removeprefix(TOP): archive.extractfile(one).read().decode() for one in archive}
    check(run("tar", "-tf", path).split() == [TOP + name for name in members], "tar reads it, too")
    return members


def has(members, wanted):
    for name, text in wanted.items():
        check(text in members.get(name, ""), f"{name} has '{text}': {members.get(name, list(members))}")


def make_secrets(demo):
    """The texts as people have them, and the parts of them that must not get out."""
    store = Store(demo.base)
    demo.claudefs("bucket", "add", "cold", *store.options(), "--bucket", store.bucket)
    user = os.path.join(demo.dir, "node1", "user.key")
    demo.claudefs("key", "add", "anna", user)
    nfs = os.path.join(demo.dir, "node1", "nfs")
    demo.claudefs("export", "add", "share", "--clients", "10.9.0.0/16", "--keys", nfs)
    run(CLAUDEFS, "key", "authority", os.path.join(demo.dir, "authority"))
    folder = os.path.join(STATE, "claudefs", "keys")
    files = [user, os.path.join(demo.dir, "authority"), *(os.path.join(folder, name) for name in os.listdir(folder))]
    files += [f"{nfs}/gateway.key", f"{nfs}/share.export"]
    check(any(name.endswith(".disks") for name in files), f"the disks have a key: {files}")
    texts = [open(name).read() for name in files] + [demo.claudefs("bucket", "key", "cold")]
    parts = [line[:24] for text in texts for line in text.splitlines() if len(line) >= 24 and line[0] != "-"]
    token = re.search(r"cfs1\.\S+", demo.claudefs("node", "add"))[0]
    texts += [f"claudefsd --join {token}\n", open(store.credentials).read(), "at https://anna:sesame@example.com/\n"]
    return texts, parts + [token.split(".")[2][16:], ACCESS_KEY, SECRET_KEY, "sesame"]


def lacks(path, secrets):
    with open(path, "rb") as file:
        everything = file.read()
    for secret in secrets:
        check(secret.encode() not in everything, f"the bundle has the secret {secret}")


def test():
    cluster.own_mount_table()
    demo = Cluster(size="1G", encrypt=True)
    ours = ("--dir", demo.dir)
    demo.claudefs("volume", "create", "/home")
    texts, secrets = make_secrets(demo)
    with open(os.path.join(demo.dir, "node1", "log"), "a") as log:
        log.write("".join(texts) + "behind the secrets\n")
    check(all(secret in demo.log(1) for secret in secrets), "the log has every secret")
    with open(os.path.join(demo.dir, "node2", "log"), "a") as log:
        log.write("an old line\n" * 500000 + "the last line\n")

    path = os.path.join(demo.scratch, "up.tar")
    with demo.second_mount("io_timeout=33s"):
        members = bundle(path, *ours)
    lacks(path, secrets)
    check(len(json.loads(members["status.json"])["nodes"]) == 3, "the status is whole")
    has(members, {"versions.txt": os.uname().release, "doctor.txt": "io-uring", "status.txt": "node3",
                  "nodes.txt": "node3", "volumes.txt": "/home", "buckets.txt": "cold", "key-names.txt": "anna",
                  "exports.txt": "10.9.0.0/16",
                  "node1/log": "behind the secrets", "node2/log": "the last line", "node3/settings.txt": "--disk",
                  "mount1/settings.txt": "io_timeout=33s", "mount1/log": "/other", "notes.txt": "node2/log: only its"})
    check(len(members["node2/log"]) <= 4 << 20 and members["node2/log"].startswith("an old line\n"), "whole lines")
    again = subprocess.run([CLAUDEFS, "support", "bundle", path, *ours], capture_output=True, text=True, check=False)
    check(again.returncode == 73 and os.path.getsize(path) > 0, f"a file is not overwritten: {again.stderr}")

    demo.kill_all()
    plain = os.path.join(demo.scratch, "plain")
    with open(plain, "w") as file:
        file.write("a secret without a form\n")
    for node, make in ((2, lambda log: os.symlink(plain, log)), (3, os.mkfifo)):
        os.unlink(os.path.join(demo.dir, f"node{node}", "log"))
        make(os.path.join(demo.dir, f"node{node}", "log"))
    path = os.path.join(demo.scratch, "down.tar")
    os.symlink(shutil.which("cat"), os.path.join(demo.scratch, "claudefsd"))  # as if it were set-uid root
    impostor = subprocess.Popen([os.path.join(demo.scratch, "claudefsd"), "--", "-", "--disk", demo.disk(2), "--audit", plain],
                                stdin=subprocess.PIPE, preexec_fn=lambda: os.setresuid(65534, 0, 0))
    try:
        members = bundle(path, *ours)
    finally:
        impostor.kill()
        impostor.wait()
        os.unlink(os.path.join(demo.dir, "node3", "log"))
    lacks(path, secrets + ["without a form"])
    has(members, {"status.txt": "no-answer", "doctor.txt": "node1 does not run", "node1/log": "behind the secrets",
                  "volumes.txt.errors": "cannot reach the cluster", "notes.txt": "node3/log is not a log file"})
    has(members, {"notes.txt": f"node2/audit: {plain} is not a log file"})

    demo.destroy()
    told = run(CLAUDEFS, "support", "bundle", cwd=STATE)
    with tarfile.open(os.path.join(STATE, told.split()[0])) as archive:
        check({TOP + "doctor.txt", TOP + "versions.txt"} <= set(archive.getnames()), "it needs no cluster")


cluster.main(test)
