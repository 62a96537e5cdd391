# SPDX-License-Identifier: MIT
"""Clones: volumes that begin as a snapshot, are there at once, and then go their own way. A second database server starts from
a clone of a busy one."""
import glob
import os
import shutil
import struct
import subprocess
import time

from cluster import CLAUDEFS, Cluster, check, main, note, put, run, wait_for
from own_mounts import NOBODY
from snapshots import copy_sources, digest

CLIENTS = 4


def two_ways(demo, mnt):
    home, test = f"{mnt}/home", f"{mnt}/test"
    count = copy_sources(f"{home}/src")
    put(f"{home}/large", os.urandom(9 << 20))
    os.link(f"{home}/large", f"{home}/src/other-name")
    os.mkdir(f"{home}/mail")
    for user in range(1000, 1050):
        put(f"{home}/mail/{user}", b"letters")
        os.chown(f"{home}/mail/{user}", user, user)
    os.symlink("large", f"{home}/link")
    os.chmod(home, 0o751)
    os.setxattr(home, "user.of", b"the directory")
    before = digest(home)
    demo.claudefs("snapshot", "create", "/home", "one")
    began = time.monotonic()
    demo.claudefs("snapshot", "clone", "/home", "one", "/test")
    demo.claudefs("volume", "set", "/test", "--send", "both", ok=(64,))  # a clone is never sent
    took = time.monotonic() - began
    with demo.second_mount() as other:
        check(digest(f"{other}/test") == before, "a clone is what the snapshot is")
    check(os.stat(test).st_mode & 0o777 == 0o751 and os.getxattr(test, "user.of") == b"the directory", "its directory, too")
    check(os.stat(f"{test}/large").st_ino == os.stat(f"{test}/src/other-name").st_ino, "two names are of one file")
    shutil.rmtree(f"{home}/src/meta")
    put(f"{home}/large", b"new")
    check(digest(test) == before, "what is done in the volume does not touch it")
    shutil.rmtree(f"{test}/src/data")
    with open(f"{test}/large", "r+b") as file:
        file.seek(5 << 20)
        file.write(b"new" * 1000)
    check(digest(f"{home}/.snapshots/one") == before, "nor the other way round")
    note(f"a clone of {count} files took {took:.2f} s")


def clone_of_clone(demo, mnt):
    """Of one that nobody has looked into, too."""
    demo.claudefs("snapshot", "clone", "/home", "one", "/unseen")
    demo.claudefs("snapshot", "create", "/unseen", "two")
    demo.claudefs("snapshot", "clone", "/unseen", "two", "/grandchild")
    check(digest(f"{mnt}/grandchild") == digest(f"{mnt}/home/.snapshots/one"), "a clone of a clone")
    check(digest(f"{mnt}/unseen/.snapshots/two") == digest(f"{mnt}/home/.snapshots/one"), "a snapshot of a clone")


def own_redundancy(demo, mnt):
    """The origin has another number of copies than the cluster. Its clone shares the blocks all the same."""
    def written():
        return sum(target["device"]["written_data_bytes"] for node in demo.status()["nodes"] for target in node["targets"])

    data = os.urandom(8 << 20)
    demo.claudefs("volume", "create", "/three")
    demo.claudefs("volume", "set", "/three", "redundancy=mirror:3")
    put(f"{mnt}/three/file", data)
    demo.claudefs("snapshot", "create", "/three", "one")
    before = written()
    demo.claudefs("snapshot", "clone", "/three", "one", "/three-too")
    with open(f"{mnt}/three-too/file", "rb") as file:
        check(file.read() == data, "the clone has the file")
    check(written() - before < len(data), f"it was not copied: {written() - before} bytes were written")


def rights(demo, mnt):
    """A clone is never open to somebody whom its origin refuses."""
    def rights_of(path):
        status = os.stat(path)
        return status.st_mode, status.st_uid, status.st_gid, {name: os.getxattr(path, name) for name in os.listxattr(path)}

    demo.claudefs("volume", "create", "/secret")
    os.chown(f"{mnt}/secret", 1000, 65534)
    os.chmod(f"{mnt}/secret", 0o750)
    demo.claudefs("snapshot", "create", "/secret", "one")
    os.makedirs(f"{mnt}/shared/empty")
    os.chown(f"{mnt}/shared", 65534, 65534)
    entries = ((1, 7, -1), (2, 7, 1001), (4, 5, -1), (16, 7, -1), (32, 5, -1))  # setfacl -d -m u:1001:rwx
    os.setxattr(f"{mnt}/shared", "system.posix_acl_default",
                struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries))
    before = rights_of(f"{mnt}/shared/empty")
    key = f"{demo.scratch}/plain.key"
    demo.claudefs("key", "add", "plain", key)
    demo.claudefs("snapshot", "clone", "/secret", "one", "/shared/empty", ok=(77,), env={**os.environ, "CLAUDEFS_KEY": key})
    check(rights_of(f"{mnt}/shared/empty") == before, "a refused clone leaves its directory as it was")
    for name in ("new", "empty"):
        demo.claudefs("snapshot", "clone", "/secret", "one", f"/shared/{name}")
        got = rights_of(f"{mnt}/shared/{name}")
        check(got == rights_of(f"{mnt}/secret"), f"the clone has other rights than its origin: {got}")

    # Nobody has an administrator's key, and cannot give the clone its owner: the command stops half way.
    shutil.copy(demo.key(), key)
    os.chown(key, 65534, 65534)
    os.chmod(demo.base, 0o755)
    os.mkdir(f"{mnt}/shared/half-empty")
    os.chown(f"{mnt}/shared/half-empty", 65534, 65534)
    for name in ("half-new", "half-empty"):
        run(*NOBODY, CLAUDEFS, "snapshot", "clone", "/secret", "one", f"/shared/{name}", "--dir", demo.dir,
            ok=(77,), env={**os.environ, "CLAUDEFS_KEY": key})
        check(f"/shared/{name}" in demo.claudefs("volume", "ls"), "the clone was made")
        mode = os.stat(f"{mnt}/shared/{name}").st_mode
        check(mode & 0o077 == 0, f"half a clone is open to others: {mode:o}")


def removal(demo, mnt):
    demo.claudefs("snapshot", "rm", "/home", "one", ok=(74,))  # a clone needs it
    check(os.listdir(f"{mnt}/home/.snapshots") == ["one"], "the snapshot of a clone stays")
    demo.claudefs("snapshot", "clone", "/home", "none", "/x", ok=(66,))
    demo.claudefs("snapshot", "clone", "/home", "one", "/test", ok=(73, 74, 75, 65, 69))
    for name in ("grandchild", "unseen", "test"):
        if name == "unseen":
            demo.claudefs("snapshot", "rm", "/unseen", "two")
        for entry in os.listdir(f"{mnt}/{name}"):
            run("rm", "-r", f"{mnt}/{name}/{entry}")
        wait_for(lambda: demo.claudefs("volume", "rm", f"/{name}", ok=(0, 69, 73, 74, 75, 77)).endswith("removed\n"), 20,
                 "the end of a clone", 0.2)
    demo.claudefs("snapshot", "rm", "/home", "one")


def program_of(name):
    """Debian has some of PostgreSQL's programs in a directory of their own."""
    return shutil.which(name) or max(glob.glob(f"/usr/lib/postgresql/*/bin/{name}"))


class Postgres:
    """A server on a data directory in the mount. It does not run as root."""

    def __init__(self, demo, data, port):
        self.data, self.port, self.sockets = data, port, f"{demo.scratch}/sockets"
        os.makedirs(self.sockets, exist_ok=True)
        os.chmod(self.sockets, 0o777)
        os.chmod(demo.base, 0o755)
        os.chmod(demo.scratch, 0o755)

    def run(self, program, *argv, **options):
        return run("setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups", program_of(program), *argv, **options)

    def start(self, buffers="16MB"):
        self.run("pg_ctl", "-D", self.data, "-w", "-t", "100", "-l", f"{self.data}/log", "-o",
                 f"-p {self.port} -k {self.sockets} -c listen_addresses= -c shared_buffers={buffers}", "start", timeout=120)

    def stop(self):
        self.run("pg_ctl", "-D", self.data, "-w", "-m", "immediate", "stop")

    def ask(self, text):
        return self.run("psql", "-h", self.sockets, "-p", str(self.port), "-U", "nobody", "-d", "postgres", "-Atc", text).strip()

    def bench(self, *argv):
        return ["setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups", program_of("pgbench"), "-h", self.sockets, "-p",
                str(self.port), "-U", "nobody", *argv, "postgres"]

    def load(self, *argv):
        return subprocess.Popen(self.bench(*argv, "-T", "600", "-n"), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def postgres(demo, mnt):
    """Money is moved between accounts. Whatever the moment, the sums of accounts, tellers, branches and of what was noted are
    equal."""
    demo.claudefs("volume", "create", "/db")
    os.chown(f"{mnt}/db", 65534, 65534)
    first = Postgres(demo, f"{mnt}/db/data", 5501)
    first.run("initdb", "-D", first.data, "-U", "nobody", "-A", "trust", "--no-sync", "--data-checksums")
    first.start()
    second = None
    load = None
    try:
        run(*first.bench("-i", "-q"))
        load = first.load("-c", str(CLIENTS))
        wait_for(lambda: int(first.ask("select count(*) from pgbench_history")) > 200, 60, "a load", 0.3)
        sure = int(first.ask("select count(*) from pgbench_history"))
        demo.claudefs("snapshot", "create", "/db", "busy")
        demo.claudefs("snapshot", "clone", "/db", "busy", "/copy")
        check(load.poll() is None, "the first server was busy all the time")
        load.terminate()
        load.wait()
        load = first.load("--rate", "10")  # a full load would take the cores from the second server
        os.unlink(f"{mnt}/copy/data/postmaster.pid")
        second = Postgres(demo, f"{mnt}/copy/data", 5502)
        second.start()
        sums = [int(second.ask(f"select coalesce(sum({column}), 0) from pgbench_{table}"))
                for table, column in (("accounts", "abalance"), ("tellers", "tbalance"), ("branches", "bbalance"), ("history", "delta"))]
        rows = int(second.ask("select count(*) from pgbench_history"))
        check(len(set(sums)) == 1, f"the second server's books are right: {sums}")
        check(rows >= sure, f"it has all that was committed before the snapshot: {rows} of {sure}")
        second.ask("create extension amcheck; select bt_index_check(oid, true) from pg_class where relname = 'pgbench_accounts_pkey'")
        second.ask("update pgbench_accounts set abalance = 0 where aid % 20 = 0")  # some rows of each page
        check(load.poll() is None, "the first server goes on meanwhile")
        check(int(first.ask("select count(*) from pgbench_history")) > rows, "and has more by now")
        note(f"PostgreSQL: a second server began with {rows} transactions of the first one")
    finally:
        if load:
            load.terminate()
            load.wait()
        if second:
            second.stop()
        first.stop()


def test():
    demo = Cluster()
    demo.claudefs("volume", "create", "/home")
    two_ways(demo, demo.mnt)
    clone_of_clone(demo, demo.mnt)
    removal(demo, demo.mnt)
    own_redundancy(demo, demo.mnt)
    rights(demo, demo.mnt)
    with demo.second_mount() as other:  # the first one is the owner's alone
        postgres(demo, other)
    demo.down()
    note(demo.claudefs("fsck", "--dir", demo.dir).strip().splitlines()[-2])


if __name__ == "__main__":
    main(test)
