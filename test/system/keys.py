# SPDX-License-Identifier: MIT
"""Who has a key gets in, and does what it allows; when it is taken back, he is out within seconds."""
import contextlib
import errno
import json
import os
import re
import subprocess
import time

import cluster
from cluster import CLAUDEFS, Cluster, as_user, check, note, read_text, run
from wire import connect

REVOKED_S = 5
USER, TEAM = 61001, 61003


def with_key(key, *argv):
    done = subprocess.run([CLAUDEFS, *argv], capture_output=True, text=True, timeout=60,
                          env={**os.environ, "CLAUDEFS_KEY": key}, check=False)
    return done.returncode, done.stdout + done.stderr


def until_refused(call):
    """How long it still works, and how it fails then."""
    begin = time.monotonic()
    while time.monotonic() < begin + 3 * REVOKED_S:
        try:
            call()
            time.sleep(0.02)
        except OSError as error:
            return time.monotonic() - begin, error.errno
    raise cluster.Failure("a key that was taken back still opens the cluster")


def check_audit(demo):
    """Who did what, and who was refused."""
    path = os.path.join(demo.dir, "audit")
    check(os.stat(path).st_mode & 0o777 == 0o600, "others cannot read the audit log")
    with open(path) as file:
        acts = [json.loads(line) for line in file]
    for name, act, about, result in (("", "key_add", "lab: mount", "done"),
                                     ("lab", "key_add", "", "EPERM"),
                                     ("helper", "key_revoke", "key ", "done"),
                                     ("lab", "connect", "", "EKEYREJECTED")):
        check(any(each["name"] == name and each["act"] == act and each["result"] == result and
                  each["about"].startswith(about) and each["from"] for each in acts),
              f"{name or 'the owner'}: {act} {about} {result} is not in {acts}")


@contextlib.contextmanager
def limited(demo, name, *options):
    """A mount with a key that has limits."""
    key, path = (os.path.join(demo.base, f"{name}{end}") for end in (".key", ""))
    demo.claudefs("key", "add", name, key, *options)
    os.mkdir(path)
    code, text = with_key(key, "mount", demo.status()["nodes"][0]["addr"], path)
    check(code == 0, text)
    try:
        yield path, key
    finally:
        run("umount", "-l", path)


def fails(call, *args):
    """With which error, if it does."""
    try:
        call(*args)
        return None
    except OSError as error:
        return errno.errorcode[error.errno]


def make(path, mode=0o644):
    os.close(os.open(path, os.O_CREAT | os.O_EXCL | os.O_WRONLY, mode))


def owner(path):
    found = os.stat(path)
    return found.st_uid, found.st_gid


def only_reads(demo):
    with limited(demo, "reader", "--read-only") as (mnt, key):
        options = next(line.split()[3] for line in open("/proc/mounts") if line.split()[1] == mnt)
        check("ro" in options.split(","), f"the mount says that it is read-only: {options}")
        check("read-only" in run(CLAUDEFS, "mount", "--show", mnt), "claudefs mount --show says it")
        before = os.stat(f"{mnt}/public").st_atime_ns
        check(read_text(f"{mnt}/public") == "news", "it reads")
        check(fails(make, f"{mnt}/new") == "EROFS", "the kernel refuses to write")
        if os.getuid() == 0:
            run("mount", "-i", "-o", "remount,rw", mnt)
            for call in ((make, f"{mnt}/new"), (os.mkdir, f"{mnt}/new"), (os.unlink, f"{mnt}/public"),
                         (os.truncate, f"{mnt}/public", 0), (os.open, f"{mnt}/public", os.O_RDWR),
                         (os.utime, f"{mnt}/public"), (os.rename, f"{mnt}/public", f"{mnt}/new")):
                check(fails(*call) == "EROFS", f"and so do servers: {call}: {fails(*call)}")
        code, text = with_key(key, "rm", "cfs:/public", "--cluster", demo.status()["nodes"][0]["addr"])
        check(code != 0 and "ead-only" in text, f"also without a mount: {text}")
        time.sleep(1.5)  # times are told late
        check(os.stat(f"{demo.mnt}/public").st_atime_ns == before, "reads leave no time behind")


def squashed(demo):
    with limited(demo, "guest", "--squash", "root") as (mnt, _):
        check(fails(read_text, f"{mnt}/secret") == "EACCES", "root is a nobody")
        check(fails(make, f"{mnt}/new") == "EACCES", "and makes nothing in root's directory")
        make(f"{mnt}/shared/nobody", 0o400)
        check(owner(f"{demo.mnt}/shared/nobody") == (65534, 65534), "what he makes is nobody's")
        with open(f"{mnt}/shared/large", "wb") as file:
            file.write(b"x" * 100000)
        os.chown(f"{mnt}/shared/large", 0, 0)
        check(owner(f"{demo.mnt}/shared/large") == (65534, 65534), "and stays so")

        def work():
            make(f"{mnt}/shared/user")
            return {"secret": fails(read_text, f"{mnt}/secret"), "team": fails(read_text, f"{mnt}/team"),
                    "chown": fails(os.chown, f"{mnt}/shared/user", 0, 0)}
        seen = as_user(USER, [TEAM], work)()
        check(seen == {"secret": "EACCES", "team": None, "chown": "EPERM"}, f"others are who they are: {seen}")
        check(owner(f"{demo.mnt}/shared/user") == (USER, USER), "also as owners")
        check("EACCES" == as_user(USER, [], lambda: {"": fails(read_text, f"{mnt}/team")})()[""],
              "without his group he reads less")


def mapped(demo):
    with limited(demo, "laptop", "--idmap", f"{USER}:{USER + 1000}:1") as (mnt, _):
        check(owner(f"{mnt}/public") == (65534, 65534), "who has no number here is the overflow user")
        check(fails(read_text, f"{mnt}/secret") == "EACCES", "root has none, and so no rights")
        check(fails(make, f"{mnt}/shared/x") == "EOVERFLOW", "nor can he own a file")

        def work():
            make(f"{mnt}/shared/mapped")
            return {"owner": owner(f"{mnt}/shared/mapped"),
                    "chown": fails(os.chown, f"{mnt}/shared/mapped", -1, TEAM)}
        seen = as_user(USER, [], work)()
        check(seen == {"owner": (USER, USER), "chown": "EPERM"}, f"the other one is himself: {seen}")
        check(owner(f"{demo.mnt}/shared/mapped") == (USER + 1000, USER + 1000), "by his number in the cluster")


def ended(demo):
    with limited(demo, "visitor", "--expires", "7s") as (mnt, key):
        file = os.open(f"{mnt}/shared/visitor", os.O_RDWR | os.O_CREAT)
        seconds, error = until_refused(lambda: os.pwrite(file, b"x", 0) and os.fsync(file))
        note(f"a key of 7 s: {errno.errorcode[error]} after {seconds:.2f} s")
        check(seconds < 7 + REVOKED_S, "it ends by itself")
        code, text = with_key(key, "ls", "cfs:/", "--cluster", demo.status()["nodes"][0]["addr"])
        check(code != 0, f"and opens nothing any more: {text}")
        fails(os.close, file)


def check_limits(demo):
    for name, text, mode in ("public", "news", 0o644), ("secret", "secret", 0o600), ("team", "plan", 0o640):
        with open(f"{demo.mnt}/{name}", "w") as file:
            file.write(text)
        os.chmod(f"{demo.mnt}/{name}", mode)
    os.utime(f"{demo.mnt}/public", (1000, 1000))
    os.mkdir(f"{demo.mnt}/shared")
    os.chmod(f"{demo.mnt}/shared", 0o777)
    only_reads(demo)
    ended(demo)
    if os.getuid() == 0:
        os.chown(f"{demo.mnt}/team", 0, TEAM)
        os.chmod(demo.base, 0o755)
        squashed(demo)
        mapped(demo)
    listed = demo.claudefs("key", "ls")
    for text in "read-only", "squash=root:65534:65534", f"idmap={USER}:{USER + 1000}:1", "expired":
        check(text in listed or os.getuid() != 0, f"key ls shows {text}: {listed}")


def tokens_end(demo):
    """An administrator whose key is revoked has nothing of the tokens that he has made."""
    node, site = (next(word for word in demo.claudefs(*order).split() if word.startswith("cfs"))
                  for order in (("node", "add"), ("site", "invite")))
    demo.claudefs("key", "revoke", "helper")
    other = Cluster(nodes=1, copies=1, size="1G", mount=False)
    for argv in ([cluster.CLAUDEFSD, "--disk", f"{other.dir}/late.disk", "--size", "1G", "--join", node],
                 [CLAUDEFS, "site", "join", site, "--dir", other.dir]):
        done = subprocess.run(argv, capture_output=True, text=True, timeout=60)
        check(done.returncode != 0 and "key revoke" in done.stderr, f"an old token: {done.stderr}")


def numbers(demo, admin, address):
    """Of keys that the map does not list. admin has been revoked."""
    check("did not list" in demo.claudefs("key", "revoke", "1234567812345678"), "a mistyped number gets a warning")
    code, text = with_key(admin, "status", "--cluster", address)
    check(code == 2 and "was revoked" in text, text)
    own = demo.claudefs("key", "ls").split("you use key ")[1][:16]
    demo.claudefs("key", "revoke", own, ok=None)  # its connection may be closed before the answer
    cluster.wait_for(lambda: "was revoked" in demo.claudefs("status", ok=None), 3 * REVOKED_S, "the end of that key")


def server_revoked(demo):
    """It runs on, but nobody speaks to it."""
    with connect(demo.status()["nodes"][2]["addr"], "") as conn:
        number = re.search(rb"node ([0-9a-f]{16})", conn.getpeercert(binary_form=True))[1].decode()
    demo.claudefs("key", "revoke", number, ok=None)  # it may be the leader, and not get to answer
    cluster.wait_for(lambda: [node["state"] for node in demo.status()["nodes"]] == ["up", "up", "down"], 60,
                     "a revoked server to be down")
    os.mkdir(os.path.join(demo.mnt, "without it"))
    demo.kill(3)  # it hears of no further revocation


def test():
    demo = Cluster(size="1G")
    address = demo.status()["nodes"][0]["addr"]
    key, admin = (os.path.join(demo.scratch, name) for name in ("lab.key", "admin.key"))
    demo.claudefs("key", "add", "lab", key)
    demo.claudefs("key", "add", "helper", admin, "--admin")
    check(os.stat(key).st_mode & 0o777 == 0o600, "others cannot read a new key")
    demo.claudefs("key", "add", "lab", key + "2", ok=(73,))  # the name is taken
    code, text = with_key(key, "key", "add", "more", key + "3", "--cluster", address)
    check(code != 0 and "admin" in text, f"who may mount gives out no keys: {text}")
    os.chmod(key, 0o644)
    code, text = with_key(key, "ls", "cfs:/", "--cluster", address)
    check(code != 0 and "chmod 600" in text, f"a key that others can read is not used: {text}")
    os.chmod(key, 0o600)
    if os.getuid() == 0:
        text = cluster.complaint(69, "setpriv", f"--reuid={USER}", CLAUDEFS, "ls", "cfs:/", "--cluster", address,
                                 env={**os.environ, "CLAUDEFS_KEY": key})
        check("key add" in text and "chmod" not in text, f"another user needs a key of his own: {text}")

    mnt = os.path.join(demo.scratch, "mnt")
    os.mkdir(mnt)
    code, text = with_key(key, "mount", address, mnt)
    check(code == 0, text)
    try:
        with open(os.path.join(mnt, "file"), "w") as file:
            file.write("hello")
        file = os.open(os.path.join(mnt, "file"), os.O_RDWR)
        os.fsync(file)
        code, text = with_key(admin, "key", "revoke", "lab", "--cluster", address)
        check(code == 0, text)
        revoked = time.monotonic()
        for what, call in (("stat", lambda: os.stat(os.path.join(mnt, "file"))),
                           ("an open file", lambda: os.pwrite(file, b"x", 0) and os.fsync(file))):
            _, error = until_refused(call)
            seconds = time.monotonic() - revoked
            check(seconds < REVOKED_S, f"{what} worked for {seconds:.1f} s")
            note(f"{what}: {errno.errorcode[error]} after {seconds:.2f} s")
        os.close(file)
    finally:
        run("umount", "-l", mnt)
    listed = demo.claudefs("key", "ls")
    check("revoked" in next(line for line in listed.splitlines() if line.startswith("lab ")), listed)
    begin = time.monotonic()
    code, text = with_key(key, "mount", address, mnt)
    check(code != 0 and time.monotonic() - begin < REVOKED_S, f"no new mount, and soon: {text}")
    check("was revoked" in text and "key add" in text, f"it says why, and what helps: {text}")
    with open(os.path.join(demo.mnt, "file")) as file:
        check(file.read() == "hello", "the others work on, and nothing has changed")
    check_audit(demo)
    check_limits(demo)
    tokens_end(demo)
    server_revoked(demo)
    numbers(demo, admin, address)


cluster.main(test)
