# SPDX-License-Identifier: MIT
"""claudefs import, from a directory and from a bucket. A mount shows what has arrived."""
import os
import shutil
import stat
import struct
import subprocess
import sys

import cluster
from cluster import CLAUDEFS, Cluster, check, wait_for
from s3_client import PLAIN
from s3_server import Store

USER, MIB, FAR = 1234, 1 << 20, 1 << 36
ACL = struct.pack("<I" + "HHi" * 5, 2, 1, 5, -1, 2, 4, 77, 4, 4, -1, 0x10, 4, -1, 0x20, 0, -1)


def write(path, data=b"", offset=0):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    fd = os.open(path, os.O_WRONLY | os.O_CREAT, 0o644)
    os.pwrite(fd, data, offset)
    os.close(fd)


def read(path):
    """Of a huge file only the start, and what lies around FAR."""
    with open(path, "rb") as file:
        return file.read(16 * MIB) + os.pread(file.fileno(), 2 * MIB, FAR - MIB)


def paths(top):
    return sorted(os.path.relpath(os.path.join(at, name), top) for at, dirs, files in os.walk(top) for name in dirs + files)


def picture(top):
    found, first_names = set(), {}
    for name in [".", *paths(top)]:
        path = os.path.join(top, name)
        status = os.lstat(path)
        content = (status.st_size, hash(read(path))) if stat.S_ISREG(status.st_mode) else \
            os.readlink(path) if stat.S_ISLNK(status.st_mode) else status.st_rdev
        xattrs = frozenset((key, os.getxattr(path, key, follow_symlinks=False))
                           for key in os.listxattr(path, follow_symlinks=False))
        found.add((name, oct(status.st_mode), status.st_uid, status.st_gid, status.st_mtime_ns, content, xattrs,
                   first_names.setdefault(status.st_ino, name)))
    return found


def same(source, target):
    differences = picture(source) ^ picture(target)
    check(not differences, f"source and copy differ: {sorted(differences, key=str)[:6]}")


def start(*argv, program=CLAUDEFS, env=None, **more):
    return subprocess.Popen([program, "import", *argv], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                            errors="replace", env=PLAIN | (env or {}), umask=0o027, **more)


def ends(process, code, *says):
    text = process.communicate(timeout=120)[0]
    check(process.returncode == code and all(part in text for part in says),
          f"wanted exit code {code} and {says}, got {process.returncode}:\n{text}")
    return text


def make_tree(top):
    for number in range(60):
        write(f"{top}/d{number % 3}/e{number % 2}/f{number}", os.urandom(number * 300))
    write(f"{top}/large", os.urandom(9 * MIB + 5))
    write(f"{top}/odd \n\udcff", b"odd")
    write(f"{top}/sparse", b"a" + bytes(8 * MIB) + b"b", 5000)
    write(f"{top}/sparse", b"far", FAR)
    os.truncate(f"{top}/sparse", 2 * FAR)
    for name in ("d0/hard", "d1/hard"):
        os.link(f"{top}/large", f"{top}/{name}")
    os.symlink("/etc", f"{top}/link")
    os.mkfifo(f"{top}/fifo")
    os.mkdir(f"{top}/empty")
    os.mknod(f"{top}/device", stat.S_IFCHR | 0o640, os.makedev(1, 3))
    for name in ("large", "link", "d1"):
        os.lchown(f"{top}/{name}", USER, 99)
    os.chmod(f"{top}/large", 0o6755)
    os.utime(f"{top}/large", ns=(5, -123456789012))
    os.setxattr(f"{top}/large", "user.a", b"\0value")
    os.setxattr(f"{top}/d1", "user.empty", b"")
    os.setxattr(f"{top}/sparse", "system.posix_acl_access", ACL)
    os.setxattr(f"{top}/d0", "system.posix_acl_default", ACL)


def from_directory(demo):
    source, target = f"{demo.scratch}/tree", f"{demo.mnt}/tree"
    make_tree(source)
    ends(start(source, target), 0, "pass 2: 79 names, 0 changed")
    same(source, target)
    check(os.stat(f"{target}/sparse").st_blocks * 512 < 4 * MIB, "holes stay holes")

    write(f"{source}/d0/e1/f3", b"same size")
    os.rename(f"{source}/d1/e1/f1", f"{source}/d0/moved")  # it must not inherit the default ACL
    os.removexattr(f"{source}/large", "user.a")
    os.chmod(f"{source}/large", 0o600)
    shutil.rmtree(f"{source}/d2")
    write(f"{source}/d2", b"was a directory")
    ends(start(source, target), 73, "copied 2 files", "only the target has: 1 ", "--delete replaces it")
    ends(start(source, target, "--delete"), 0, "copied 1 files")
    same(source, target)

    # A user has laid traps in the target.
    secret = f"{demo.mnt}/outside/secret"
    write(secret, b"key")
    os.rmdir(f"{target}/empty")
    os.symlink("../outside", f"{target}/empty")
    write(f"{source}/empty/secret", b"overwritten")
    write(f"{source}/bait", b"abc")
    os.chown(f"{source}/bait", USER, USER)
    for path in (secret, f"{source}/bait"):
        os.utime(path, (1, 1))
    os.link(secret, f"{target}/bait")
    ends(start(source, target), 0)
    check((read(secret), os.stat(secret).st_uid) == (b"key", 0), "nothing outside the target has changed")

    os.mkdir(f"{demo.scratch}/unmounted")
    ends(start(f"{demo.scratch}/unmounted", target, "--delete"), 66, "is it mounted?")
    ends(start(f"{target}/d0", target, "--delete"), 64, "lies in this cluster")
    ends(start(f"{source}/none", target), 66, "No such file")
    ends(start(source, f"{target}/large"), 66, "in the target", "Not a directory")
    same(source, target)


def as_a_user(demo):
    source, target = f"{demo.scratch}/user", f"{demo.mnt}/user"
    for name, mode in (("closed/file", 0o4555), ("secret", 0o600)):
        write(f"{source}/{name}", b"1")
        os.chmod(f"{source}/{name}", mode)
    os.chmod(f"{source}/closed", 0o555)
    os.chmod(demo.base, 0o755)
    os.mkdir(target)
    key = shutil.copy(demo.key(), demo.scratch)
    for path in (key, target):
        os.chown(path, USER, USER)
    user = {"program": shutil.copy(CLAUDEFS, demo.scratch), "env": {"CLAUDEFS_KEY": key}, "user": USER, "group": USER,
            "extra_groups": []}
    for value in (b"1", b"2"):
        for name in ("closed", "closed/file"):
            os.setxattr(f"{source}/{name}", "user.a", value)
        text = ends(start(source, "cfs:/user", "--cluster", demo.status()["nodes"][0]["addr"], **user), 77, "only root")
        check(text.count("cannot import") == 1, f"the unreadable file is reported once: {text}")
        for path in (f"{target}/closed", f"{target}/closed/file"):
            check((os.stat(path).st_uid, os.stat(path).st_mode & 0o7777, os.getxattr(path, "user.a")) ==
                  (USER, 0o555, value), f"{path} is the user's, read-only and not set-uid")


def files(top):
    return {name: read(f"{top}/{name}") for name in paths(top) if os.path.isfile(f"{top}/{name}")}


def from_bucket(demo, store):
    target = f"{demo.mnt}/bucket"
    wanted = {"a": b"1", "b c+%41/ü&<": b"odd", "d/e/f": b"deep", "nothing": b"", "z": os.urandom(9 * MIB)}
    for name, data in {**wanted, "folder/": b""}.items():
        store.put("in/" + name, data)
    store.put("inner", b"beside the prefix")
    argv = ["s3://lab/in", target, *store.options()]

    def held_in_z():
        """An import that has all other files and the first piece of z."""
        store.faults(only="/in/z", next=["ok", "hold"], page=2)
        process = start(*argv, "--jobs", "1")
        wait_for(lambda: store.requests().count("GET /lab/in/z") == 2, 60, "the second piece")
        return process

    process = held_in_z()
    process.kill()
    process.wait()
    check(set(files(target)) == set(wanted) - {"z"}, "half a file has no name")
    process = held_in_z()
    check(all("/in/z" in line or "?" in line for line in store.requests()), "whole files are not fetched again")
    for name in ("a", "z"):  # the same size and the same second
        before = os.stat(store.path("in/" + name)).st_mtime
        wanted[name] = b"2" * len(wanted[name])
        store.put("in/" + name, wanted[name])
        os.utime(store.path("in/" + name), (before, before))
    store.kill()
    store.start()
    text = ends(process, 0, "pass 3")
    check("copied 0 files" in text.splitlines()[0], f"no file is made of two versions: {text}")
    check(files(target) == wanted, "the second pass has brought what changed")
    check([os.stat(f"{target}/{name}").st_mode for name in ("a", "folder")] == [0o100640, 0o40750], "the umask counts")

    store.put("in/ghost", b"listed, and never there")
    store.faults(only="ghost", rates={"missing": 1})
    ends(start(*argv), 75, "still changing", "in/ghost")
    store.delete("in/ghost")
    store.delete("in/a")
    del wanted["a"]
    store.faults(only="prefix=in%2Fd", rates={"denied": 1})
    ends(start(*argv, "--delete"), 77, "AccessDenied")
    check(files(target) == wanted, "nothing is deleted where the list has failed")
    ends(start("s3://lab/typo", *argv[1:], "--delete"), 66, "no key begins")
    ends(start(*argv, "--profile", "other"), 78, "no section [other]")
    ends(start(*argv[:2], "--endpoint", "host"), 64, "https://HOST")


def hostile_keys(demo, store):
    bad = ["../out", "d/../../out", "./x", "/x", "ok\0x", "\033[2J" + "n" * 300, "d", ".snapshots/x", "d/"]
    for name in bad + ["ok", "d/ok"]:
        store.put("bad/" + name, name.encode())
    os.mkdir(f"{demo.mnt}/jail")
    text = ends(start("s3://lab/bad/", f"{demo.mnt}/jail/in", *store.options()), 74, f"not imported: {len(bad)}\n")
    check("\033" not in text, "a key cannot steer the terminal")
    check(files(f"{demo.mnt}/jail") == {"in/ok": b"ok", "in/d/ok": b"d/ok"}, "only the good keys have arrived")


def test():
    if os.geteuid() != 0:
        print("only root can give files away: skipped")
        sys.exit(cluster.SKIPPED)
    os.umask(0o022)
    demo = Cluster(size="1G")
    store = Store(demo.scratch)
    from_directory(demo)
    as_a_user(demo)
    from_bucket(demo, store)
    hostile_keys(demo, store)


cluster.main(test)
