# SPDX-License-Identifier: MIT
"""The checks of ./dev lab nfs. Each gets the lab (see nfs), and most get a kind of mount.

A check is named WHAT-KIND, such as tree-4.1. WHAT alone names all its kinds, and KIND all its checks.
"""
import base64
import contextlib
import errno
import fcntl
import os
import random
import re
import select
import sqlite3
import subprocess

from cluster import CLAUDEFS, ROOT, STATE, Failure, check, note, raises, run, wait_for
import pages  # cluster has put its folder on the path

MIB = 1 << 20
OBJECT = 4 * MIB
KINDS = {"3": "vers=3", "4.0": "vers=4.0", "4.1": "vers=4.1", "4.2": "vers=4.2"}
EXPECTED = r"not responding|server \S+ OK|trunking succeeded|already in xprt switch|^NFSD: "
CHECKS = {}
unused = globals().get("unused") or iter(range(101, 254))  # addresses; --stay loads this file again


def lab_check(*kinds):
    def enter(function):
        for kind in kinds:
            CHECKS[f"{function.__name__}-{kind}"] = function
        return function
    return enter


def named(words):
    def means(word):
        names = [name for name in CHECKS if word in (name, *name.split("-"))]
        check(names, f"no check is called {word}. There are: {' '.join(CHECKS)}")
        return names
    return [name for word in words for name in means(word)] or list(CHECKS)


def run_check(lab, name):
    """The kernel hides many mistakes of a server from programs, but tells its log."""
    lab.process().shell("dmesg -C")
    CHECKS[name](lab, name.split("-")[1])
    complaints = [line for line in lab.process().shell("dmesg -t").splitlines()
                  if re.match(r"nfs|lockd|rpc|warning", line, re.I) and not re.search(EXPECTED, line)]
    check(not complaints, f"the kernel says: {complaints}")


class Mount:
    """The check's folder, mounted in the virtual machine. guest is a process whose directory it is.

    top: mount this export as a whole; "" is the root of NFS 4.
    """

    def __init__(self, lab, kind, gateway=1, options="", top=None):
        self.lab, self.path = lab, f"/run/nfs/{lab.name}.{len(lab.processes)}"
        top, below = (f"all/{lab.name}", "") if top is None else (top, lab.name if top else f"all/{lab.name}")
        self.address, self.below = lab.address(gateway), below
        lab.process().shell(f"mkdir -p {self.path}; mount -t nfs -o {KINDS[kind]},retry=0,timeo=100,{options} "
                            f"{self.address}:/{top} {self.path}")
        self.guest = self.process()
        self.shell = self.guest.shell

    def process(self):
        process = self.lab.process()
        process(f"os.chdir('{self.path}/{self.below}')")
        return process

    def stats(self):
        return self.guest("text_of('/proc/self/mountstats')").split(f" on {self.path} ")[1].split("\ndevice ")[0]

    def count(self, operation):
        return int(re.search(rf"^\s*{operation}: (\d+)", self.stats(), re.M)[1])

    def calls(self):
        """How many were sent, for each connection."""
        return [int(line.split()[7]) for line in self.stats().splitlines() if "xprt:" in line]


def read(path):
    with open(path, "rb") as file:
        return file.read()


def write(path, data):
    with open(path, "wb") as file:
        file.write(data)


def noise(count):
    return random.Random(count).randbytes(count)


def is_locked(path, offset):
    """As the FUSE mount sees it."""
    with open(path, "r+b") as file:
        try:
            fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, offset)
        except BlockingIOError:
            return True
        fcntl.lockf(file, fcntl.LOCK_UN, 1, offset)
    return False


def lock(process, offset, how="LOCK_EX | fcntl.LOCK_NB"):
    """Of one byte of the process's fd. False: somebody else has it."""
    return process(f"fcntl.lockf(fd, fcntl.{how}, 1, {offset})", errors=(errno.EAGAIN,)) is None


def opener(mount, name):
    process = mount.process()
    process(f"(fd := os.open({name!r}, os.O_RDWR | os.O_CREAT, 0o644))")
    return process


# ---- programs

@lab_check(*KINDS)
def tree(lab, kind):
    """Copied in with its attributes; compared by the FUSE mount, and by the client without its cache."""
    listing = r"find tree -printf '%p %y %m %U %G %l' \( -type f -printf ' %n %s %T@' , -printf '\n' \) | LC_ALL=C sort"
    mount = Mount(lab, kind)
    wanted = mount.shell(f"""rm -rf /run/tree; mkdir -p /run/tree/a/b; cd /run/tree
        cp {ROOT}/*.md a/b; : >empty; echo x >'a/a name'; ln 'a/a name' hard; ln -s a/b soft; mkfifo fifo
        head -c 4500000 {CLAUDEFS} >large; chown 1234:567 empty a; chmod 2750 a; chmod 400 large
        cd /run; cp -a tree {mount.path}; {listing}""")
    check(run("sh", "-c", listing, cwd=lab.here) == wanted, f"the FUSE mount has another tree than\n{wanted}")
    check(read(f"{lab.here}/tree/large") == read(CLAUDEFS)[:4500000], "the FUSE mount has other bytes")
    mount = Mount(lab, kind, options="nosharecache")
    check(mount.shell(f"diff -r --no-dereference -x fifo /run/tree tree; {listing}") == wanted, "the tree comes back")
    os.mkdir(f"{lab.here}/many")
    names = sorted(f"{number:0200}" for number in range(300))
    for name in names:
        os.symlink("x", f"{lab.here}/many/{name}")
    check(sorted(mount.guest("os.listdir('many')")) == names, "a listing of several pages")
    check(mount.shell("exec 3<tree/hard; rm tree/hard tree/a/a\\ name; cat <&3") == "x\n", "a removed file is open")
    wait_for(lambda: not any(name.startswith(".nfs") for _, _, files in os.walk(f"{lab.here}/tree") for name in files),
             lab.patience, "the client to remove what it had renamed")
    mount.shell("mv tree/a tree/c; rm -r tree")
    check(os.listdir(lab.here) == ["many"], "the tree is gone")


@lab_check(*KINDS)
def users(lab, kind):
    """A stranger is kept out, a group lets in, and an owner writes to the file that he made read-only."""
    os.chmod(lab.here, 0o1777)
    write(f"{lab.here}/secret", b"secret")
    os.chown(f"{lab.here}/secret", 1000, 77)
    os.chmod(f"{lab.here}/secret", 0o640)
    mount = Mount(lab, kind)
    stranger, member = mount.process(), mount.process()
    stranger("os.setgroups([]), os.setgid(1001), os.setuid(1001)")
    member("os.setgroups([77]), os.setgid(1002), os.setuid(1002)")
    check(member("text_of('secret')") == "secret", "a member of the group reads")
    check(stranger("text_of('secret')", errors=(errno.EACCES,)) == -errno.EACCES, "a stranger reads")
    check(stranger("os.unlink('secret')", errors=(errno.EPERM, errno.EACCES)), "a stranger removes")
    stranger("(fd := os.open('own', os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o444)), os.write(fd, b'x' * 9999), os.close(fd)")
    made = os.stat(f"{lab.here}/own")
    check((made.st_uid, made.st_gid, made.st_mode, made.st_size) == (1001, 1001, 0o100444, 9999), f"{made}")
    check(abs(made.st_atime - made.st_ctime) < 600, f"an exclusive create leaves its verifier: {made}")


@lab_check(*KINDS)
def build(lab, kind):
    """git, make and the compiler; then the program runs from the mount."""
    write(f"{lab.here}/hello.c", b'int puts(const char *);\nint main(void) { return puts("built") < 0; }\n')
    write(f"{lab.here}/Makefile", b"hello: hello.o\n")
    said = Mount(lab, kind).shell("""git init -q --template= .; git add .; git -c user.name=a -c user.email=a@b commit -qm one
        git repack -adq; git clone -q --template= . copy; cd copy; make -s; make -q; ./hello""")
    check(said.endswith("built\n"), said)
    run("git", "fsck", "--strict", cwd=f"{lab.here}/copy")
    check(run("git", "status", "--short", cwd=f"{lab.here}/copy") == "?? hello\n?? hello.o\n", "the clone is clean")


@lab_check(*KINDS)
def running(lab, kind):
    """The FUSE mount runs what the client has just closed, or only reads. The client cannot write to it then."""
    def start():
        return subprocess.Popen([f"{lab.here}/cat"], stdin=subprocess.PIPE)
    mount, program = Mount(lab, kind), read("/bin/cat")
    guest = mount.guest
    guest("(fd := os.open('cat', os.O_WRONLY | os.O_CREAT, 0o755)), os.write(fd, open('/bin/cat', 'rb').read())")
    guest("(reader := os.open('cat', os.O_RDONLY)), os.fsync(fd)")
    if kind != "3":  # which has no opens
        check(raises(OSError, start).errno == errno.ETXTBSY, "a program that is open for writing")
    guest("os.close(fd)")
    with start():
        for change in ("os.truncate('cat', 0)", "os.write(os.open('cat', os.O_WRONLY | os.O_SYNC), b'x')"):
            check(guest(change, errors=(errno.EIO,)) == -errno.EIO, f"{change} of a program that runs")
        check(read(f"{lab.here}/cat") == program, "the program has changed")
    mount.shell("echo ended >cat")
    check(read(f"{lab.here}/cat") == b"ended\n", "a program that has ended")


@lab_check(*KINDS)
def sqlite(lab, kind):
    """Two processes of the client and one at the FUSE mount count in one row."""
    rounds, step = 5, "begin immediate; update t set n = n + 1; commit;"
    mount = Mount(lab, kind)
    mount.shell("sqlite3 db 'create table t(n); insert into t values(0)'")
    writers = [mount.guest, mount.process()]
    for writer in writers:
        writer.begin("shell(%r)" % f"sqlite3 -cmd '.timeout {lab.patience}000' db '{step * rounds}'")
    with contextlib.closing(sqlite3.connect(f"{lab.here}/db", timeout=lab.patience)) as db:
        wait_for(lambda: db.execute("select n from t").fetchall() != [(0,)], lab.patience, "the first count", 0.2)
        db.executescript(step * rounds)
    for writer in writers:
        writer.end()
    said = mount.shell("sqlite3 db 'pragma integrity_check; select n from t'")
    check(said == f"ok\n{3 * rounds}\n", said)


@lab_check(*KINDS)
def locks(lab, kind):
    """They hold between the client and the FUSE mount. Who waits gets his, and a death gives them back."""
    mount, path = Mount(lab, kind), f"{lab.here}/file"
    one, other = opener(mount, "file"), opener(mount, "file")
    check(lock(one, 1) and not lock(other, 1) and lock(other, 2), "two processes of the client")
    check(is_locked(path, 1) and not is_locked(path, 3), "the FUSE mount sees the lock")
    with open(path, "r+b") as file:
        fcntl.lockf(file, fcntl.LOCK_EX, 1, 3)
        check(not lock(one, 3), "the client sees the FUSE mount's lock")
        one.begin("fcntl.lockf(fd, fcntl.LOCK_EX, 1, 3)")
        check(not select.select([one.socket], [], [], 1)[0], "the client waits")
    check(select.select([one.socket], [], [], 20)[0], "a lock is granted before NLM asks again, after 30 s")
    one.end()
    check(is_locked(path, 3) and lock(one, 3, "LOCK_UN") and not is_locked(path, 3), "granted, and given back")
    one.close()
    wait_for(lambda: not is_locked(path, 1), lab.patience, "the lock of a process that has ended")
    check(is_locked(path, 2), "the other process keeps his")


@lab_check("3", "4.0", "4.2")
def two_gateways(lab, kind):
    """One machine mounts at two gateways. For NLM it counts its owners anew for each address."""
    new = {number: next(unused) for number in (1, 2)}
    for number in (1, 2):
        run(*lab.at(number, "ip", "addr", "add", f"{lab.address(new[number])}/24", "dev", "eth"))
    one, other = (opener(Mount(lab, kind, new[number]), "file") for number in (1, 2))
    check(lock(one, 1) and lock(other, 2), "a lock for each")
    check(not lock(other, 1) and not lock(one, 2), "a process takes the lock of another one")
    other("os.write(fd, b'other'), os.fsync(fd)")
    check(lock(one, 3) and one("os.pread(fd, 9, 0)") == "other", "a lock shows what the other one has written")
    lab.kill_gateway(1)
    lab.start_gateway(1)
    wait_for(lambda: " clients=1" in lab.log(1), lab.patience, "the gateway to await its client")
    check(lock(one, 4) and not lock(other, 1), "the lock is lost")


@lab_check(*KINDS)
def shuffle(lab, kind):
    """Random changes by all ways of the kernel, around the end of an object, beside a model (nfs_shuffle.py)."""
    mount = Mount(lab, kind)
    mount.shell(f"/usr/bin/python3 -BS {ROOT}/test/lab/nfs_shuffle.py {lab.rounds} 150 file model")
    check(read(f"{lab.here}/file") == read(f"{lab.here}/model"), "the FUSE mount has other bytes")


# ---- deaths

def send_unstable(process):
    """Begin to write back, and wait for that. Both in one call would commit."""
    check(process("[__import__('ctypes').CDLL(None).sync_file_range(fd, 0, 0, flag) for flag in (2, 1)]") == [0, 0],
          "sync_file_range")


def survives(lab, mount, event):
    """An open file with a lock and with bytes that are not committed outlives event()."""
    path, holder = f"{lab.here}/file", opener(mount, "file")
    check(lock(holder, 1), "a lock")
    holder("os.write(fd, b'a' * 99999)")
    send_unstable(holder)
    event()
    check(is_locked(path, 1), "the lock is lost")
    holder("os.write(fd, b'b' * 99999), os.fsync(fd)")
    check(read(path) == b"a" * 99999 + b"b" * 99999, "bytes are lost")
    return holder


def survives_gateway(lab, mount, successor, event):
    holder, path = survives(lab, mount, event), f"{lab.here}/file"
    ended = rf"nfs-grace-ends address={mount.address}:2049 missing=(\d+)"
    wait_for(lambda: re.search(ended, lab.log(successor)), lab.patience, "the end of grace")
    holder("os.pwrite(fd, b'c', 0), os.fsync(fd)")  # the kernel says EIO if it has lost a lock
    check(is_locked(path, 1) and not lock(opener(mount, "file"), 1), "the lock is lost after grace")
    check(lock(holder, 1, "LOCK_UN") and not is_locked(path, 1), "the lock is given back")
    check(re.findall(ended, lab.log(successor))[-1] == "0", "grace has not ended with the client's return")


@lab_check(*KINDS)
def restart(lab, kind):
    """The gateway is killed, and starts again."""
    def event():
        lab.kill_gateway(1)
        lab.start_gateway(1)
    survives_gateway(lab, Mount(lab, kind), 1, event)


@lab_check(*KINDS)
def takeover(lab, kind):
    """The gateway is killed, and one that runs on another machine gets its address."""
    floating = next(unused)

    def address(server, verb):
        run(*lab.at(server, "ip", "addr", verb, f"{lab.address(floating)}/24", "dev", "eth"))

    def event():
        address(1, "del")
        lab.kill_gateway(1)
        address(2, "add")
        lab.process().shell("ip neigh flush dev eth0")  # in place of a gratuitous ARP
        if kind == "3":  # an idle client of NFS 3 connects to nobody
            wait_for(lambda: f"nfs-grace-ends address={lab.address(floating)}:" in lab.log(2), lab.patience,
                     "the gateway to notice its new address")
    address(1, "add")
    survives_gateway(lab, Mount(lab, kind, floating), 2, event)


@lab_check("4.2")
def data_server(lab, kind):
    """Data servers are killed while they have bytes that are not committed. One comes back.

    This comes before server_dies. Primaries move back after that, which recalls layouts."""
    write(f"{lab.here}/source", data := noise(8 * 65536))
    mount = Mount(lab, kind)
    guest = opener(mount, "file")
    guest(f"(data := open('source', 'rb').read()) and [os.pwrite(fd, data[n << 16:][:65536], n * {OBJECT}) for n in range(8)]")
    send_unstable(guest)
    check(len(traffic(guest, "bytes_acked")) > 1, "no data server has got bytes")
    lab.kill_gateway(2)
    lab.kill_gateway(3)
    lab.start_gateway(3)
    guest("os.fsync(fd)")
    found = read(f"{lab.here}/file")
    check(b"".join(found[n * OBJECT:][:65536] for n in range(8)) == data, "bytes are lost")


@lab_check("3", "4.2")
def server_dies(lab, kind):
    """A server of the cluster is killed together with its gateway, which the client uses as a data server."""
    data = noise(3 * OBJECT)
    write(f"{lab.here}/large", data)
    mount = Mount(lab, kind)
    mount.shell("cp large before")
    with contextlib.ExitStack() as stack:
        def event():
            lab.kill_gateway(2)
            stack.enter_context(lab.without_server(2))
        survives(lab, mount, event)
        mount.shell("dd if=before of=after iflag=direct bs=1M")
        check(read(f"{lab.here}/after") == data, "a copy without that server")


@lab_check("4.0", "4.2")
def silence(lab, kind):
    """A client that is cut off loses its lock. When it is back, the holder gets an error, and others go on."""
    mount, path = Mount(lab, kind), f"{lab.here}/file"
    write(path, b"old")  # it has no layout; Linux does not look at its locks when it writes by one
    holder = opener(mount, "file")
    check(lock(holder, 1), "a lock")
    run(*lab.at(1, "ip", "route", "add", "blackhole", lab.address(100)))
    try:
        wait_for(lambda: not is_locked(path, 1), lab.patience, "the lease to end", 0.5)
    finally:
        run(*lab.at(1, "ip", "route", "del", "blackhole", lab.address(100)))
    mount.shell("echo back >other")
    check(holder("os.write(fd, b'late'), os.fsync(fd)", errors=(errno.EIO,)) == -errno.EIO, "a write without the lock")
    check(read(path) == b"old" and read(f"{lab.here}/other") == b"back\n", "the files")
    check("lost 1 locks" in mount.shell("dmesg -c"), "the kernel knows of the loss")


@lab_check("3")
def reboot(lab, kind):
    """The notice that a client sends after a restart ends its locks."""
    mount, path = Mount(lab, kind), f"{lab.here}/file"
    check(lock(opener(mount, "file"), 1) and is_locked(path, 1), "a lock")
    mount.shell("sm-notify -f -d -m 1")
    wait_for(lambda: not is_locked(path, 1), lab.patience, "the lock to end")


# ---- several connections and gateways

@lab_check("3", "4.1")
def nconnect(lab, kind):
    mount = Mount(lab, kind, options="nconnect=4")
    mount.shell("for n in {1..20}; do echo $n >$n; done")
    check(all(read(f"{lab.here}/{n}") == b"%d\n" % n for n in range(1, 21)), "the files")
    check(len(mount.calls()) == 4 and min(mount.calls()) > 5, f"calls by connection: {mount.calls()}")


@lab_check("4.1", "4.2")
def trunking(lab, kind):
    """The kernel finds that two addresses are one server, and uses its session at both."""
    mount = Mount(lab, kind, 1, "max_connect=2")
    Mount(lab, kind, 2, "max_connect=2")
    mount = Mount(lab, kind, 1, "max_connect=2,nosharecache")
    mount.shell("for n in {1..20}; do echo $n >$n; done")
    check(all(read(f"{lab.here}/{n}") == b"%d\n" % n for n in range(1, 21)), "the files")
    check(len(mount.calls()) == 2 and min(mount.calls()) > 10, f"calls by connection: {mount.calls()}")
    check(lock(opener(mount, "1"), 1) and is_locked(f"{lab.here}/1", 1), "a lock")


@lab_check("4.2")
def trunk_dies(lab, kind):
    """The gateway that has the session is killed, and starts again. Calls arrive at both addresses meanwhile."""
    def event():
        lab.kill_gateway(1)
        lab.start_gateway(1)
    mount = Mount(lab, kind, 1, "max_connect=2")
    Mount(lab, kind, 2, "max_connect=2")
    check(len(mount.calls()) == 2, "two connections")
    holder = survives(lab, mount, event)
    check(not lock(opener(mount, "file"), 1), "another process gets the lock")
    check(lock(holder, 1, "LOCK_UN") and not is_locked(f"{lab.here}/file", 1), "the lock is given back")


def traffic(guest, field):
    """Bytes of the client's connections, by gateway."""
    found = {}
    for peer, count in re.findall(rf"(\S+):2049\s.*?{field}:(\d+)", guest.shell("ss -Htni dport 2049"), re.S):
        found[peer] = found.get(peer, 0) + int(count)
    return found


@lab_check("4.1", "4.2")
def pnfs(lab, kind):
    """Reads and writes go by layouts. mountstats counts them, and TCP tells where their bytes have gone."""
    data = noise(8 * OBJECT + 12345)
    write(f"{lab.here}/large", data)
    mount = Mount(lab, kind)
    mount.shell("cp --reflink=never large /run/large; dd if=/run/large of=copy bs=1M conv=fsync; rm /run/large")
    check(read(f"{lab.here}/copy") == data, "the copy")
    check("pnfs=LAYOUT_FLEX_FILES" in mount.stats() and mount.count("LAYOUTGET") > 0, mount.stats())
    reads, writes = map(int, re.search(r"events:.* (\d+) (\d+)\s*\n", mount.stats()).groups())
    note(f"mountstats: {reads} reads and {writes} writes by layouts, {mount.count('LAYOUTGET')} LAYOUTGET")
    check(reads > 0 and writes > 0, "mountstats counts no reads or writes by layouts")
    for field in ("bytes_received", "bytes_acked"):
        found = traffic(mount.guest, field)
        note(f"{field} in MiB: { {peer: count // MIB for peer, count in sorted(found.items())} }")
        check(sum(count >= OBJECT for count in found.values()) > 1, "data has used one server only")


# ---- what only some versions have

@lab_check("4.0", "4.1", "4.2")
def delegation(lab, kind):
    """A reader asks nothing, and still sees a change at once, though his attributes count for an hour."""
    write(f"{lab.here}/file", b"old")
    mount = Mount(lab, kind, options="actimeo=3600")

    def asks_nothing():
        before = sum(mount.calls())
        return mount.guest("[text_of('file') for _ in range(5)]") == ["old"] * 5 and sum(mount.calls()) == before
    wait_for(asks_nothing, 20, "a delegation", 0.2)
    mount.guest("(fd := os.open('file', os.O_RDONLY))")
    write(f"{lab.here}/file", b"newer")
    check(mount.guest("text_of('file')") == "newer", "the reader has old bytes")
    wait_for(lambda: mount.count("DELEGRETURN") > 0, 10, "the delegation to come back")
    check(mount.guest("os.pread(fd, 9, 0)") == "newer", "a file that was opened under the delegation")


@lab_check("4.2")
def operations(lab, kind):
    """COPY, CLONE, SEEK, ALLOCATE, DEALLOCATE and extended attributes. The kernel could do without some."""
    data = noise(OBJECT + MIB)
    write(f"{lab.here}/source", data)
    with open(f"{lab.here}/sparse", "wb") as file:
        file.seek(2 * OBJECT)
        file.write(b"x" * MIB)
    mount = Mount(lab, kind)
    guest = mount.guest
    guest("(fd := os.open('source', os.O_RDONLY)), (to := os.open('copy', os.O_RDWR | os.O_CREAT))")
    check(guest("os.copy_file_range(fd, to, 3000000, 7, 0)") == 3000000, "COPY")
    check(read(f"{lab.here}/copy") == data[7:3000007], "the copy")
    mount.shell("cp --reflink=always source clone")
    check(read(f"{lab.here}/clone") == data, "the clone")
    guest("(fd := os.open('sparse', os.O_RDONLY))")
    found = guest(f"os.lseek(fd, 0, os.SEEK_DATA), os.lseek(fd, {2 * OBJECT}, os.SEEK_HOLE)")
    check(found == [2 * OBJECT, 2 * OBJECT + MIB], f"SEEK: {found}")
    check(guest(f"os.lseek(fd, {3 * OBJECT}, os.SEEK_DATA)", errors=(errno.ENXIO,)) < 0, "SEEK beyond the end")
    mount.shell("fallocate -l 100000 room; fallocate -p -o 4096 -l 8192 clone")
    check(read(f"{lab.here}/room") == bytes(100000), "ALLOCATE")
    check(read(f"{lab.here}/clone") == data[:4096] + bytes(8192) + data[12288:], "DEALLOCATE")
    check(read(f"{lab.here}/source") == data, "the source of the clone")
    os.setxattr(f"{lab.here}/room", "user.old", b"one")
    guest("os.setxattr('room', 'user.new', b'two')")
    check(guest("os.getxattr('room', 'user.old')") == "one", "GETXATTR")
    check({"user.old", "user.new"} <= set(guest("os.listxattr('room')")), "LISTXATTRS")
    guest("os.removexattr('room', 'user.old')")
    check(guest("os.getxattr('room', 'user.old')", errors=(errno.ENODATA,)) == -errno.ENODATA, "REMOVEXATTR")
    check(os.listxattr(f"{lab.here}/room") == ["user.new"], "the FUSE mount has other attributes")
    for operation in ("COPY", "CLONE", "SEEK", "ALLOCATE", "DEALLOCATE"):
        check(mount.count(operation) > 0, f"the kernel has sent no {operation}")


@lab_check("3", "4.2")
def exports(lab, kind):
    """What an export forbids, and what a client learns of the exports."""
    os.chmod(lab.here, 0o777)
    names = {what: f"{what}{lab.rounds}" for what in ("squashed", "fixed", "foreign")}
    for what, options in (("squashed", [lab.address(100)]), ("fixed", [lab.address(100), "--read-only"]),
                          ("foreign", [lab.address(99)])):
        lab.claudefs("export", "add", names[what], "--keys", lab.keys, "--clients", *options)
    squashed = Mount(lab, kind, top=names["squashed"])
    squashed.shell(f"dd if=/dev/zero of=file bs=4k count=1 seek={3 * OBJECT // 4096}; chmod 600 file; echo x >>file")
    made = os.stat(f"{lab.here}/file")
    check((made.st_uid, made.st_size) == (65534, 3 * OBJECT + 4098), f"a file of the squashed root: {made}")
    size = squashed.guest("(found := os.statvfs('.')).f_blocks * found.f_frsize")
    check(abs(size - os.statvfs(lab.here).f_blocks * os.statvfs(lab.here).f_frsize) <= MIB, f"df says {size}")
    fixed = Mount(lab, kind, top=names["fixed"])
    check(fixed.guest("os.mkdir('new')", errors=(errno.EROFS, errno.EACCES)), "a change of a read-only export")
    raises(Failure, Mount, lab, kind, top=names["foreign"])
    listed = fixed.shell(f"showmount -e {fixed.address}") if kind == "3" else Mount(lab, kind, top="").shell("ls ../..")
    check(names["fixed"] in listed and names["foreign"] not in listed, f"the list of exports: {listed}")
    for name in names.values():
        lab.claudefs("export", "remove", name, "--keys", lab.keys)
    wait_for(lambda: squashed.guest("os.utime('file')", errors=(errno.ESTALE, errno.EACCES)), lab.patience,
             "the export to end")


@lab_check("4.2")
def acl(lab, kind):
    write(f"{lab.here}/file", b"text")
    os.chmod(f"{lab.here}/file", 0o600)
    mount = Mount(lab, kind)
    said = mount.shell("nfs4_setfacl -a A::1001:R file; nfs4_getfacl file")
    check(re.search(r"^A::1001:r", said, re.M), said)
    for uid, wanted in ((1001, "text"), (1002, -errno.EACCES)):
        user = mount.process()
        user(f"os.setgroups([]), os.setgid({uid}), os.setuid({uid})")
        check(user("text_of('file')", errors=(errno.EACCES,)) == wanted, f"user {uid}")


@contextlib.contextmanager
def realm(lab):
    """A KDC on the host, gateway 1 with a key, and rpc.gssd in the machine. The user daemon has a ticket."""
    folder, kdc = f"{lab.base}/{lab.name}", lab.address(254)
    os.mkdir(folder)
    settings = (f"[libdefaults]\ndefault_realm = LAB\nrdns = false\n[realms]\nLAB = {{\nkdc = {kdc}\n"
                f"database_name = {folder}/db\nkey_stash_file = {folder}/stash\n}}\n")
    write(f"{folder}/krb5.conf", settings.encode())
    os.environ["KRB5_CONFIG"] = os.environ["KRB5_KDC_PROFILE"] = f"{folder}/krb5.conf"
    run("kdb5_util", "create", "-s", "-P", "lab")
    for name, keytab in (("nfs/gateway.lab", "gateway"), ("host/vm1", "client"), ("daemon", "client")):
        run("kadmin.local", "addprinc", "-randkey", name)
        run("kadmin.local", "ktadd", "-k", f"{folder}/{keytab}", name)
    lab.kill_gateway(1)
    lab.start_gateway(1, "--keytab", f"{folder}/gateway")
    with subprocess.Popen(["krb5kdc", "-n"], stderr=subprocess.DEVNULL) as server:
        try:
            wait_for(lambda: run("ss", "-Hltn", "sport", "88"), lab.patience, "the KDC")
            lab.process().shell(f"""echo '{settings}' >/etc/krb5.conf; modprobe rpcsec_gss_krb5
                base64 -d >/etc/krb5.keytab <<<{base64.b64encode(read(f"{folder}/client")).decode()}
                echo '{lab.address(1)} gateway.lab' >>/etc/hosts; rm -f /tmp/krb5cc*
                mkdir -p /run/rpc_pipefs; mountpoint -q /run/rpc_pipefs || mount -t rpc_pipefs pipes /run/rpc_pipefs
                kinit -k -c /tmp/krb5cc_1 daemon; chown 1 /tmp/krb5cc_1
                rpc.gssd -f -vv -p /run/rpc_pipefs >/run/gssd.log 2>&1 &
                until [ -n "$(find /proc/$!/fd -lname '/run/rpc_pipefs/gssd/*')" ]; do sleep 0.2; done""")
            yield f"{folder}/gateway"
        finally:
            server.kill()
            del os.environ["KRB5_CONFIG"], os.environ["KRB5_KDC_PROFILE"]


@lab_check("3", "4.0", "4.2")
def kerberos(lab, kind):
    """A ticket decides who the user is, under krb5, krb5i and krb5p. It counts again after the gateway's restart."""
    os.chmod(lab.here, 0o777)
    export, data = f"secure{lab.rounds}", noise(MIB + 12345)
    write(f"{lab.here}/given", data)
    lab.claudefs("export", "add", export, "--clients", lab.address(100), "--sec", "krb5,krb5i,krb5p", "--keys", lab.keys)
    with realm(lab) as keytab:
        said = raises(Failure, Mount, lab, kind, 1, "sec=sys", export)
        check(re.search("denied|not permitted", str(said)), f"{said}")
        for flavor in ("krb5", "krb5i", "krb5p"):
            mount = Mount(lab, kind, 1, f"sec={flavor}", export)
            user, stranger = mount.guest, mount.process()
            user("os.setgroups([]), os.setgid(1), os.setuid(1)")
            user.shell(f"dd if=given of={flavor} bs=1M")
            check(read(f"{lab.here}/{flavor}") == data and os.stat(f"{lab.here}/{flavor}").st_uid == 1, flavor)
            stranger("os.setuid(1001)")
            check(stranger("open('given').close()", errors=(errno.EACCES,)) == -errno.EACCES, "a user without a ticket")
        user("(fd := os.open('krb5p', os.O_RDWR))")
        locks = kind != "3"  # Linux sends no ticket to NLM
        check(not locks or lock(user, 1), "a lock")
        lab.kill_gateway(1)
        lab.start_gateway(1, "--keytab", keytab)
        user("os.write(fd, b'again'), os.fsync(fd)")
        check(read(f"{lab.here}/krb5p")[:5] == b"again" and is_locked(f"{lab.here}/krb5p", 1) == locks, "after the restart")


# ---- the documentation

@lab_check("4.2")
def example(lab, kind):
    """The mount of docs/nfs.md has no options, and gets the newest version. Only the export's name is another."""
    command, = pages.commands_of("docs/nfs.md", "test/lab/nfs_checks.py")
    guest = lab.process()
    guest.shell(f"echo {lab.address(1)} server1 >>/etc/hosts; {command.replace(':/data', ':/all')}")
    try:
        mounted = guest.shell(f"echo written >/mnt/{lab.name}/file; grep ' /mnt ' /proc/mounts")
    finally:
        guest.shell("umount /mnt")
    check(KINDS[kind] in mounted, f"the mount is {mounted}")
    check(read(f"{lab.here}/file") == b"written\n", "the cluster has the file")


# ---- the kernel's server

@lab_check("3", "4.2")
def knfsd(lab, kind):
    """The kernel's server exports a FUSE mount. Its handles outlive the kernel's memory of their inodes."""
    key = read(os.path.join(STATE, "claudefs", "keys", os.listdir(f"{STATE}/claudefs/keys")[0])).decode()
    data, guest = noise(MIB), lab.process()
    write(f"{lab.here}/given", data)
    try:
        guest.shell(f"""mkdir -p /run/fuse /run/nfs/knfsd; (umask 77; printf %s '{key}' >/run/key); modprobe -a fuse nfsd
            CLAUDEFS_KEY=/run/key {CLAUDEFS} mount {lab.cluster} /run/fuse --log /run/fuse.log
            mount -t nfsd nfsd /proc/fs/nfsd; mkdir -p /run/recovery; echo 10 >/proc/fs/nfsd/nfsv4gracetime
            echo 10 >/proc/sys/fs/nfs/nlm_grace_period
            exportfs -o rw,no_root_squash,no_subtree_check,fsid=0 127.0.0.1:/run/fuse
            rpc.mountd -F >/run/mountd.log 2>&1 &
            rpc.nfsd 2
            mount -t nfs -o {KINDS[kind]} 127.0.0.1:{'/run/fuse' * (kind == '3')}/{lab.name} /run/nfs/knfsd
            cd /run/nfs/knfsd; mkdir -p a/b; cp given a/b/copy; ln -s b a/link; mv a c; cd c/link; exec 3<copy
            exportfs -f; echo 3 >/proc/sys/vm/drop_caches; cmp - /run/fuse/{lab.name}/given <&3; [ "$(ls)" = copy ]""")
        check(read(f"{lab.here}/c/link/copy") == data, "the copy")
    finally:
        lab.process().shell("""set +e; umount -f /run/nfs/knfsd; rpc.nfsd 0; exportfs -ua; exportfs -f
            umount -l /proc/fs/nfsd /run/fuse; true""")
