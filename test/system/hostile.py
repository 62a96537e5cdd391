# SPDX-License-Identifier: MIT
"""A stranger, and a user who may only mount, send well-formed requests of every type that claim, name
or address what they must not. All are refused, and nothing has changed. Nor does he who asks for what
he may, without a pause, keep others waiting."""
import contextlib
import errno
import hashlib
import itertools
import json
import os
import re
import signal
import ssl
import struct
import time

import cluster
from cluster import Cluster, check, note
from wire import HEADER, connect, message

SOURCE = os.path.join(cluster.ROOT, "src", "format")
META = struct.Struct("<HHHHQQIIQQQQQQQIIIIIIIHHHHIQQ16s")  # struct wire_meta_req
DATA = struct.Struct("<HHHHQQQQQQIIIIIIQQQQQIIQQQ16s16s")  # struct wire_obj_req
OPEN, READS, WRITES = 16, 32768, 65536  # enum wire_meta_flags
CAP_AT = 296  # in struct wire_meta_rep
ROOT_INO = 1
STORM_S, CALM_S = 3, 0.5
GROUPS, EPOCHS = range(1, 400), range(1, 12)
FROM_NODES = {"RAFT", "NODE_BEAT", "GROUP_CHANGE", "MOUNT_FENCE", "PREPARE", "RECONCILE", "CATCH_UP",
              "INSTALL", "GROUP_FLUSH", "OBJ_FETCH", "RECALL", "LOCK_CALL", "TXN_LOCK", "TXN_PREPARE",
              "TXN_FINISH", "TXN_STATUS", "OBJ_TRUNCATE", "CELL_PUT", "CELL_GET", "CELL_DROP",
              "CELLS", "CELL_LOOK", "JOB", "BACKUP_PART", "WALK_STEP", "ANCESTOR"}
CHANGES = ("OBJ_WRITE", "OBJ_PUNCH", "OBJ_ALLOCATE", "OBJ_COPY")
FROM_ADMINS = {"NODE_CHANGE", "NODE_INVITE", "GROUP_SKIP", "KEY_ADD", "KEY_REVOKE", "VOLUME_ADD", "VOLUME_REMOVE",
               "VOLUME", "COPIES_RAISE", "BUCKET_ADD", "BUCKET_KEY", "TIER_CHECK", "TIER_WARM", "BACKUP_NOW",
               "JOB_ORDER", "SITE_SET", "FINALIZE"}


def types():
    """Name and number of each request."""
    text = "".join(open(os.path.join(SOURCE, name)).read() for name in ("rpc_table.h", "verb_table.h"))
    found = re.findall(r"^(?:X|META_VERB)\((\w+), \w+, (\d+),", text, re.MULTILINE)
    return {name: int(number) for name, number in found}


TYPES = types()


def session_of(secret):
    """As rpc_session_of."""
    return struct.unpack_from("<Q", hashlib.sha256(struct.pack("<Q", secret) * 4096).digest())[0] | 1


class Caller:
    """A connection that speaks the protocol, without a client that means well."""

    def __init__(self, address, key, node=0, secret=77, session=None):
        self.address, self.conn = address, connect(address, key)
        self.conn.settimeout(10)
        self.session, self.slot_seq = session or session_of(secret), 0
        self.body, self.cap = b"", bytes(16)
        self.reply = self.ask(TYPES["HELLO"], struct.pack("<HHHH16sIIQQQQQ", 72, 0, 0, 0, bytes(16), node,
                                                          1, 5, self.session, 0, 0, secret))

    def take(self, count):
        data = b""
        while len(data) < count:
            part = self.conn.recv(count - len(data))
            if not part:
                raise ConnectionResetError
            data += part
        return data

    def ask(self, kind, body, group=0, epoch=0):
        """The status of the answer; None if the connection was closed instead."""
        try:
            self.conn.sendall(message(body, kind=kind, group=group, epoch=epoch))
            head = HEADER.unpack(self.take(HEADER.size))
            self.body = self.take(head[4])
            self.take(head[5])
            return head[12]
        except (ConnectionError, ssl.SSLError):
            return None

    def meta(self, kind, at, ino, name=b"", name2=b"", **fields):
        self.slot_seq += 1
        row = [META.size, 0, 0, 0, self.session, self.slot_seq, 0, fields.get("flags", 0), ino,
               fields.get("ino2", 0), fields.get("offset", 0), fields.get("size", 0), 0, 0, 0, 0, 0o755, 0,
               0, 0, 0, 0, len(name), len(name2), 0, 0, len(fields.get("value", b"")), 0, 0, bytes(16)]
        return self.ask(TYPES[kind], META.pack(*row) + name + name2 + fields.get("value", b""), *at)

    def open(self, at, ino, access=READS | WRITES):
        """The capability that this gives."""
        check(self.meta("OPEN", at, ino, flags=OPEN | access) == 0, "the file can be opened")
        return self.body[CAP_AT:CAP_AT + 16]

    def data(self, kind, at, ino, index, offset, count, volume=0):
        self.slot_seq += 1
        file = [ino, 0, 0, volume, 0]
        row = [DATA.size, 0, 0, 0, self.session, 1, self.slot_seq, *file, index, offset, count, 0, 0, 0, *file,
               0, 0, 0, self.cap, self.cap]
        return self.ask(TYPES[kind], DATA.pack(*row), *at)


def place_of(callers, ask):
    """Which server answers a request that is right, and for which group and epoch?"""
    for epoch, group, caller in itertools.product(EPOCHS, GROUPS, callers):  # early epochs are likely
        if ask(caller, [group, epoch]) == 0:
            return caller, [group, epoch]
    raise cluster.Failure("no server answers a request that is right")


def strangers(address, key):
    """Who has no key, and who may only mount, and what they may not ask for at all."""
    check(Caller(address, key, node=1).reply is None, "who may mount cannot say that he is node 1")
    check(Caller(address, "", node=1).reply is None, "nor can a stranger")
    for who in (key, ""):
        check(Caller(address, who, session=session_of(78)).reply is None, "a session is not his without its secret")
    refused = 0
    for name, number in TYPES.items():
        for who, allowed in ((key, set(TYPES) - FROM_NODES - FROM_ADMINS), ("", {"HELLO", "NODE_ADD", "SITE_JOIN"})):
            if name in allowed:
                continue
            status = Caller(address, who).ask(number, struct.pack("<HHHH", 512, 0, 0, 0) + bytes(504))
            check(status == -errno.EPERM, f"{name} with {who or 'no key'}: {status}")
            refused += 1
    return refused


def only_reads(demo, addresses, ino):
    """A key that only reads changes nothing on any server, wherever the file is."""
    key = os.path.join(demo.scratch, "reader.key")
    demo.claudefs("key", "add", "reader", key, "--read-only")
    answers = []
    for address in addresses:
        caller = Caller(address, key)
        answers += [caller.data(kind, (1, 1), ino, 0, 0, 4096) for kind in CHANGES]
        answers += [caller.meta(kind, (1, 1), ROOT_INO, b"kept") for kind in ("UNLINK", "SETATTR", "GROW")]
    check(set(answers) == {-errno.EROFS}, f"changes by a key that only reads: {answers}")
    return len(answers)


def another_key(demo, addresses, keys):
    """A session that goes on with a key for another volume has nothing of what it had opened."""
    path = os.path.join(demo.mnt, "inside", "file")
    with open(path, "wb") as file:
        file.write(bytes(100000))
        os.fsync(file.fileno())
    ino, volume = os.stat(path).st_ino, 2
    callers = [Caller(address, keys["inside"], secret=83) for address in addresses]
    home, at = place_of(callers, lambda caller, at: caller.meta("GETATTR", at, ino))
    cap = home.open(at, ino)
    for caller in callers:
        caller.cap = cap
    inside, at = place_of(callers, lambda caller, at: caller.data("OBJ_READ", at, ino, 0, 0, 4096, volume))
    outside = Caller(inside.address, keys["outside"], secret=83)
    outside.cap = cap
    status = outside.data("OBJ_READ", at, ino, 0, 0, 4096, volume)
    check(status == -errno.EACCES, f"a capability under a key for another volume: {status}")
    for name, limits, wanted in (("weaker", ["--squash", "all"], -errno.EACCES), ("successor", [], 0)):
        key = os.path.join(demo.scratch, f"{name}.key")
        demo.claudefs("key", "add", name, key, "--volume", "/inside", *limits)
        second = Caller(inside.address, key, secret=83)
        second.cap = cap
        cluster.wait_for(lambda: second.data("OBJ_READ", at, ino, 0, 0, 4096, volume) == wanted, 30,
                         f"the answer {wanted} to a capability under the key {name}")


def many_names(demo, addresses):
    """A key for one volume learns nothing of another one by the verbs that take any inode."""
    keys = {"outside": os.path.join(demo.scratch, "outside.key"), "inside": os.path.join(demo.scratch, "inside.key")}
    for name, key in keys.items():
        demo.claudefs("volume", "create", "/" + name)
        demo.claudefs("key", "add", name, key, "--volume", "/" + name)
    os.makedirs(os.path.join(demo.mnt, "inside", "a", "b"))
    top, below = (os.stat(os.path.join(demo.mnt, "inside", name)).st_ino for name in (".", "a"))
    number = struct.pack("<Q", below)
    callers = [Caller(address, keys["inside"], secret=81) for address in addresses]
    inside, at = place_of(callers, lambda caller, at: caller.meta("GETATTR", at, below))
    outside = Caller(inside.address, keys["outside"], secret=82)
    cluster.wait_for(lambda: outside.meta("GETATTR", at, below) == -errno.EACCES, 30, "the key to be known")
    for caller, sees in ((inside, True), (outside, False)):
        check(caller.meta("GETATTRS", at, below, value=number) == 0 and (number in caller.body) == sees, "GETATTRS")
        caller.meta("WALK", at, below, ino2=top, value=b"a/b/")
        check((number in caller.body) == sees, "WALK")
    another_key(demo, addresses, keys)
    for value in (b"", b"a", b"//", b"../", b"a/" * 33):
        check(inside.meta("WALK", at, below, ino2=top, value=value) == -errno.EINVAL, f"WALK of {value}")


def refused_names(caller, at):
    """In the root directory, where each of these could do harm."""
    asked = 0
    for name in (b"", b".", b"..", b"a/b", b"/etc", b"../x", b"nul\0", b"x" * 300):
        answers = [caller.meta(kind, at, ROOT_INO, name)
                   for kind in ("CREATE", "MKDIR", "MKNOD", "SYMLINK", "UNLINK", "RMDIR")]
        answers.append(caller.meta("RENAME", at, ROOT_INO, b"kept", name, ino2=ROOT_INO))
        check(all(status is not None and status < 0 for status in answers), f"{name}: {answers}")
        asked += len(answers)
    return asked


def refused_ranges(caller, at, ino):
    asked = 0
    places = ((1 << 31, 0, 4096), ((1 << 32) - 1, 4096, 4096), (0, (1 << 32) - 4096, 8192))
    ranges = ((0, 1 << 22, 4096), (0, 4096, (1 << 32) - 4096))  # a truncation has none
    for kind in ("OBJ_READ", *CHANGES):
        answers = [caller.data(kind, at, ino, *where)
                   for where in places + (() if kind == "OBJ_TRUNCATE" else ranges)]
        check(all(status is not None and status < 0 for status in answers), f"{kind}: {answers}")
        asked += len(answers)
    return asked


def storm(address, key, at):
    """Thousands of requests at a time, which are right, until this process is killed."""
    caller = Caller(address, key, secret=79)
    body = META.pack(META.size, 0, 0, 0, caller.session, 0, 0, 0, ROOT_INO, *[0] * 20, bytes(16))
    one = message(body, kind=TYPES["GETATTR"], group=at[0], epoch=at[1])
    caller.conn.sendall(one)
    head = HEADER.unpack(caller.take(HEADER.size))
    reply_bytes = HEADER.size + head[4] + head[5]
    caller.take(reply_bytes - HEADER.size)
    caller.conn.sendall(one * 1000)
    while True:
        caller.conn.sendall(one * 500)
        caller.take(500 * reply_bytes)


def others_are_served(demo, address, key, at):
    """One who sends as much as he can does not keep others waiting."""
    top, times = os.path.join(demo.mnt, "calm"), []
    os.mkdir(top)
    child = os.fork()
    if child == 0:
        with contextlib.suppress(BaseException):
            storm(address, key, at)
        os._exit(1)
    try:
        end = time.monotonic() + STORM_S
        while time.monotonic() < end:
            begin = time.monotonic()
            os.mkdir(os.path.join(top, "new"))
            check(os.listdir(top) == ["new"], "a new directory")
            os.rmdir(os.path.join(top, "new"))
            times.append(time.monotonic() - begin)
        check(os.waitpid(child, os.WNOHANG) == (0, 0), "the storm goes on")
    finally:
        with contextlib.suppress(ChildProcessError):
            os.kill(child, signal.SIGKILL)
            os.waitpid(child, 0)
    os.rmdir(top)
    times.sort()
    middle = times[len(times) // 2]
    check(middle < CALM_S, f"beside a storm of requests, mkdir, ls and rmdir take {middle:.2f} s")
    note(f"beside a storm of requests: {middle * 1000:.1f} ms for mkdir, ls and rmdir")


def refused_bytes(caller, at, ino, caps):
    """Only who has opened the file gets to its bytes, and only to those, as he has opened it."""
    asked = 0
    kinds = ("OBJ_READ", "OBJ_MAP", "OBJ_WHERE", *CHANGES)
    for what, (cap, refused) in caps.items():
        caller.cap = cap
        answers = {kind: caller.data(kind, at, ino, 0, 0, 4096) for kind in refused}
        check(set(answers.values()) == {-errno.EACCES}, f"{what}: {answers}")
        asked += len(answers)
    caller.cap = caps["for reading"][0]
    answers = {kind: caller.data(kind, at, ino, 0, 0, 4096, volume=1) for kind in kinds}
    check(set(answers.values()) == {-errno.EACCES}, f"of another volume: {answers}")
    return asked + len(answers)


def check_audit(demo):
    with open(os.path.join(demo.dir, "audit")) as file:
        acts = [json.loads(line) for line in file]
    seen = {(act["role"], act["name"], act["result"]) for act in acts}
    check({("mount", "hostile", "EPERM"), ("mount", "hostile", "EACCES"), ("stranger", "", "EPERM")} <= seen, f"the audit log: {seen}")


def test():
    demo = Cluster(size="1G")
    key, data = os.path.join(demo.scratch, "mount.key"), os.urandom(100000)
    demo.claudefs("key", "add", "hostile", key)
    inos = []
    for name in ("kept", "other"):
        with open(os.path.join(demo.mnt, name), "wb") as file:
            file.write(data)
            os.fsync(file.fileno())
            inos.append(os.fstat(file.fileno()).st_ino)
    ino, other_ino = inos
    pids, addresses = demo.pids(), [node["addr"] for node in demo.status()["nodes"]]
    asked = sum(strangers(address, key) for address in addresses)
    callers = [Caller(address, key) for address in addresses]
    asked += only_reads(demo, addresses, ino)
    names, at = place_of(callers, lambda caller, at: caller.meta("GETATTR", at, ROOT_INO))
    homes = [Caller(address, key) for address in addresses]
    home, home_at = place_of(homes, lambda caller, at: caller.meta("GETATTR", at, ino))
    for caller in callers:
        caller.cap = home.open(home_at, ino)
    bytes_, data_at = place_of(callers, lambda caller, at: caller.data("OBJ_READ", at, ino, 0, 0, 4096))
    other, other_at = place_of(homes, lambda caller, at: caller.meta("GETATTR", at, other_ino))
    everything = ("OBJ_READ", "OBJ_MAP", "OBJ_WHERE", *CHANGES)
    asked += refused_bytes(bytes_, data_at, ino, {
        "without a capability": (bytes(16), everything),
        "with that of another file": (other.open(other_at, other_ino), everything),
        "with that of another session": (Caller(home.address, key, secret=78).open(home_at, ino), everything),
        "for writing": (home.open(home_at, ino, WRITES), ("OBJ_READ", "OBJ_MAP", "OBJ_WHERE", "OBJ_COPY")),
        "for reading": (home.open(home_at, ino, READS), CHANGES)})
    bytes_.cap = home.open(home_at, ino)
    asked += refused_names(names, at) + refused_ranges(bytes_, data_at, ino)
    foreign = [names.data(kind, at, ino, 0, 0, 4096) for kind in CHANGES]
    check(all(status < 0 for status in foreign), f"changes of data in a group that has none: {foreign}")
    names.session += 1
    forged = names.meta("MKDIR", at, ROOT_INO, b"forged")
    check(forged == -errno.EPERM, f"a request in the name of another session: {forged}")
    check(sorted(os.listdir(demo.mnt)) == ["kept", "other"], "nothing was made or removed")
    for name in ("kept", "other"):
        with open(os.path.join(demo.mnt, name), "rb") as file:
            check(file.read() == data, "the files are as they were")
    others_are_served(demo, addresses[callers.index(names)], key, at)
    status = demo.status()
    check(demo.pids() == pids and status["health"] == "ok", f"the servers are well: {status['reasons']}")
    check_audit(demo)
    many_names(demo, addresses)
    note(f"{asked} requests refused")


cluster.main(test)
