# SPDX-License-Identifier: MIT
"""A stranger, and a user who may only mount, send well-formed requests of every type that claim, name
or address what they must not. All are refused and counted, and nothing has changed. Nor does he who asks
for what he may, without a pause, keep others waiting. The audit log has the refusals, and what
administrators have done."""
import contextlib
import errno
import hashlib
import itertools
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
META = struct.Struct("<HHHHQQIIQQQQQQQIIIIIIIHHHHIQQ16sII")  # struct wire_meta_req
DATA = struct.Struct("<HHHHQQQQQQIIIIIIQQQQQIIQQQ16s16s")  # struct wire_obj_req
LOCK_LASTS, OPEN, READS, WRITES = 2, 16, 32768, 65536  # enum wire_meta_flags
CAP_AT = 296  # in struct wire_meta_rep
ROOT_INO = 1
STORM_S, CALM_S = 3, 0.5
GROUPS, EPOCHS = range(1, 400), range(1, 12)
CHANGES = ("OBJ_WRITE", "OBJ_PUNCH", "OBJ_ALLOCATE", "OBJ_COPY")
# What a key for mounting may send. Every other type of the tables must be refused, a new one too.
OF_STRANGERS = {"HELLO", "NODE_ADD", "SITE_JOIN"}
OF_CLUSTER = set("PING RELAY FABRIC FABRIC_NOTE MAP_GET NODE_SUSPECT STATUS SITE_STATE OBJ_SYNC ANNOUNCE".split())
OF_INODE = """LOOKUP GETATTR SETATTR PROTECT RESTORE LIMITS PROJECT HOLDERS CREATE TMPFILE MKNOD MKDIR SYMLINK
    READLINK LINK UNLINK RMDIR RENAME OPEN READDIR GETXATTR SETXATTR LISTXATTR REMOVEXATTR INLINE_READ
    INLINE_WRITE GROW SYNC TRUNCATE LOCK GETLOCK LOCK_CHASE DELEGATE CHANGED USAGE""".split()
OF_GROUP = "WALK GETATTRS TRASH RELEASE STATFS FEED_SUM DELEGATIONS".split()  # they leave out what is foreign
OF_OBJECT = ("OBJ_READ", "OBJ_MAP", "OBJ_WHERE", *CHANGES)
OF_MOUNTS = {*OF_STRANGERS, *OF_CLUSTER, *OF_INODE, *OF_GROUP, *OF_OBJECT, "BATCH", "CELL_READ", "PINNER"}
BLANK = struct.pack("<HHHH", 512, 0, 0, 0) + bytes(504)  # a body that fits every type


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

    refused = 0  # requests of all callers that got an error, or no answer

    def __init__(self, address, key, node=0, secret=77, session=None, first=b""):
        self.address, self.conn = address, connect(address, key)
        self.conn.settimeout(10)
        self.conn.sendall(first)
        self.session, self.slot_seq = session or session_of(secret), 0
        self.body, self.cap = b"", bytes(16)
        self.reply = self.ask(TYPES["HELLO"], struct.pack("<HHHH16sIIQQQQQ", 72, 0, 0, 0, bytes(16), node,
                                                          cluster.NEW, 5, self.session, 0, 0, secret))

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
            Caller.refused += head[12] < 0
            return head[12]
        except (ConnectionError, ssl.SSLError):
            Caller.refused += 1
            return None

    def meta_body(self, ino, name=b"", name2=b"", **fields):
        self.slot_seq += 1
        row = [META.size, 0, 0, 0, self.session, self.slot_seq, 0, fields.get("flags", 0), ino,
               fields.get("ino2", 0), fields.get("offset", 0), fields.get("size", 0), 0, 0, 0, 0,
               fields.get("mode", 0o755), 0, 0, 0, 0, 0, len(name), len(name2), 0, 0,
               len(fields.get("value", b"")), 0, 0, bytes(16), 0, fields.get("volume", 0)]
        return META.pack(*row) + name + name2 + fields.get("value", b"")

    def meta(self, kind, at, *args, **fields):
        return self.ask(TYPES[kind], self.meta_body(*args, **fields), *at)

    def open(self, at, ino, access=READS | WRITES):
        """The capability that this gives."""
        check(self.meta("OPEN", at, ino, flags=OPEN | access) == 0, "the file can be opened")
        return self.body[CAP_AT:CAP_AT + 16]

    def data(self, kind, at, ino, index, offset, count, volume=0, from_offset=0):
        self.slot_seq += 1
        file = [ino, 0, 0, volume, 0]
        row = [DATA.size, 0, 0, 0, self.session, 1, self.slot_seq, *file, index, offset, count, 0, 0, 0, *file,
               from_offset, 0, 0, self.cap, self.cap]
        return self.ask(TYPES[kind], DATA.pack(*row), *at)


def place_of(callers, ask):
    """Which server answers a request that is right, and for which group and epoch?"""
    for epoch, group, caller in itertools.product(EPOCHS, GROUPS, callers):  # early epochs are likely
        if ask(caller, [group, epoch]) == 0:
            return caller, [group, epoch]
    raise cluster.Failure("no server answers a request that is right")


def refusals_logged(demo):
    return sum(act.get("untold", 1) for act in demo.audit() if act["result"] != "done")


def refusals_counted(demo):
    return demo.status()["damage"]["wire_refused"]


@contextlib.contextmanager
def counted(demo, what):
    """Servers count each request of a Caller that fails in here, once, and nothing else."""
    before, Caller.refused = refusals_counted(demo), 0
    yield
    count = refusals_counted(demo) - before
    check(count == Caller.refused, f"{what}: {Caller.refused} refused, {count} counted")


def relay(role=0):
    return message(struct.pack("<HHHHIIQ", 24, 0, 0, 0, 1, role, 0), kind=TYPES["RELAY"])


def strangers(address, key):
    """Who has no key, and who may only mount, and what they may not ask for at all."""
    check(Caller(address, key, node=1).reply is None, "who may mount cannot say that he is node 1")
    check(Caller(address, "", node=1).reply is None, "nor can a stranger")
    for who in (key, ""):
        check(Caller(address, who, session=session_of(78)).reply is None, "a session is not his without its secret")
    check(Caller(address, "", first=relay()).reply is None, "nothing is passed on for a stranger")
    check(Caller(address, key, node=2, first=relay(role=3)).reply is None, "RELAY makes nobody a node")
    check(OF_MOUNTS <= set(TYPES), f"types that are gone: {OF_MOUNTS - set(TYPES)}")
    for who, allowed in ((key, OF_MOUNTS), ("", OF_STRANGERS)):
        caller = Caller(address, who)
        for name in sorted(set(TYPES) - allowed):
            status = caller.ask(TYPES[name], BLANK)
            check(status == -errno.EPERM, f"{name} with {who or 'no key'}: {status}")
        check(caller.ask(60000, BLANK) < 0, "a type that is in no table")


def of_the_cluster(demo, addresses, key):
    """What any key may ask of the cluster does no harm, whatever its fields say: such as that a node is dead."""
    def state():
        status = demo.status()
        return demo.pids(), status["health"], status["map_version"], demo.claudefs("key", "ls")

    def ask(address, name, body):
        """What may begin or change a connection gets a new one. So does what finds the old one closed."""
        if name in (*OF_STRANGERS, "RELAY", "FABRIC", "FABRIC_NOTE"):
            return Caller(address, key, secret=84).ask(TYPES[name], body)
        status = kept[address].ask(TYPES[name], body) if address in kept else None
        if status is None:
            kept[address] = Caller(address, key, secret=85)
            status = kept[address].ask(TYPES[name], body)
        return status

    before, kept = state(), {}
    for address, name, word in itertools.product(addresses, sorted(OF_CLUSTER | OF_STRANGERS),
                                                 (0, 1, 2, 3, 1 << 31, (1 << 32) - 1)):
        if name == "MAP_GET" and word > 3:
            continue  # it rightly waits for a newer map
        status = ask(address, name, BLANK[:8] + struct.pack("<I", word) * 126)
        if name in (*OF_STRANGERS, "RELAY", "FABRIC", "FABRIC_NOTE", "OBJ_SYNC"):
            check(status is None or status < 0, f"{name} full of {word}: {status}")
    forged = '"}\n{"act":"key_add'
    check(Caller(addresses[0], key, secret=84).ask(TYPES["ANNOUNCE"], BLANK + forged.encode() * 999) == 0, "ANNOUNCE")
    last = [line for line in demo.audit() if line["act"] == "announce"][-1]
    check(last["name"] == "hostile" and last["about"].startswith(forged), f"it forges no line: {last}")
    check(state() == before, f"the cluster was {before}, and is {state()}")


def nobody_hides(demo, address, key):
    """Floods of refusals do not push that of another key out of the log: here, of a revoked one."""
    revoked = os.path.join(demo.scratch, "revoked.key")
    demo.claudefs("key", "add", "revoked", revoked)
    demo.claudefs("key", "revoke", "revoked")
    cluster.wait_for(lambda: Caller(address, revoked).reply != 0, 10, "the key to be revoked")
    with counted(demo, "floods"):
        for caller in (Caller(address, ""), Caller(address, key)):
            for _ in range(300):
                caller.ask(TYPES["RAFT"], b"\x08" + bytes(7))
        for _ in range(5):
            check(Caller(address, revoked, first=relay()).reply is None, "RELAY by a revoked key")
    lines = [act["result"] for act in demo.audit() if (act["name"], act["act"]) == ("revoked", "relay")]
    check(lines == ["EKEYREJECTED"] * 5, f"refusals beside floods: {lines}")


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
    with counted(demo, "objects of another volume"):
        answers = {kind: outside.data(kind, at, ino, 0, 0, 4096, volume) for kind in OF_OBJECT}
        answers["CELL_READ"] = outside.ask(TYPES["CELL_READ"], BLANK)
    check(set(answers.values()) == {-errno.EACCES}, f"a capability under a key for another volume: {answers}")
    for name, limits, wanted in (("weaker", ["--squash", "all"], -errno.EACCES), ("successor", [], 0)):
        key = os.path.join(demo.scratch, f"{name}.key")
        demo.claudefs("key", "add", name, key, "--volume", "/inside", *limits)
        second = Caller(inside.address, key, secret=83)
        second.cap = cap
        cluster.wait_for(lambda: second.data("OBJ_READ", at, ino, 0, 0, 4096, volume) == wanted, 30,
                         f"the answer {wanted} to a capability under the key {name}")


def foreign_verbs(demo, outside, at, ino):
    """Every verb that a mount may send, about the directory /inside/a of another volume."""
    path = os.path.join(demo.mnt, "inside", "a")
    before = os.stat(path).st_ctime_ns
    step = struct.pack("<II48x", TYPES["RMDIR"], 1) + outside.meta_body(ino, b"b") + bytes(7)
    with counted(demo, "inodes of another volume"):
        answers = {kind: outside.meta(kind, at, ino, b"b", b"c" * (kind == "RENAME"), ino2=ino, mode=0, volume=2)
                   for kind in OF_INODE}
        answers["BATCH"] = outside.meta("BATCH", at, ino, mode=0, value=step)
        check(set(answers.values()) == {-errno.EACCES}, f"verbs in another volume: {answers}")
    for kind in OF_GROUP:
        status = outside.meta(kind, at, ino, mode=0, volume=2)
        check(status is not None and struct.pack("<Q", ino) not in outside.body, f"{kind} in another volume")
    check(os.listdir(path) == ["b"] and os.stat(path).st_ctime_ns == before, "the other volume is as it was")
    check(("outside", "open", f"inode {ino} b") in {(act["name"], act["act"], act["about"]) for act in demo.audit()},
          "the audit log says who wanted to open what")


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
    foreign_verbs(demo, outside, at, below)
    another_key(demo, addresses, keys)
    for value in (b"", b"a", b"//", b"../", b"a/" * 33):
        check(inside.meta("WALK", at, below, ino2=top, value=value) == -errno.EINVAL, f"WALK of {value}")


def refused_names(caller, at):
    """In the root directory, where each of these could do harm."""
    for name in (b"", b".", b"..", b"a/b", b"/etc", b"../x", b"nul\0", b"x" * 300):
        answers = [caller.meta(kind, at, ROOT_INO, name)
                   for kind in ("CREATE", "MKDIR", "MKNOD", "SYMLINK", "UNLINK", "RMDIR")]
        answers.append(caller.meta("RENAME", at, ROOT_INO, b"kept", name, ino2=ROOT_INO))
        check(all(status is not None and status < 0 for status in answers), f"{name}: {answers}")


def refused_ranges(caller, at, ino):
    places = ((1 << 31, 0, 4096), ((1 << 32) - 1, 4096, 4096), (0, (1 << 32) - 4096, 8192))
    ranges = ((0, 1 << 22, 4096), (0, 4096, (1 << 32) - 4096))
    for kind in ("OBJ_READ", *CHANGES):
        answers = [caller.data(kind, at, ino, *where) for where in places + ranges]
        check(all(status is not None and status < 0 for status in answers), f"{kind}: {answers}")


def refused_sizes(home, home_at, caller, at, ino):
    for far in (1 << 63, (1 << 64) - 1):
        answers = [home.meta("TRUNCATE", home_at, ino, size=far, flags=WRITES),
                   home.meta("GROW", home_at, ino, size=far),
                   home.meta("INLINE_WRITE", home_at, ino, offset=far, value=b"x"),
                   caller.data("OBJ_COPY", at, ino, 0, 0, 4096, from_offset=far)]
        check(answers == [-errno.EFBIG] * 3 + [-errno.EINVAL], f"ranges at {far}: {answers}")


def honest_mistakes(demo):
    """What programs get wrong through a mount is no refusal."""
    kept = os.path.join(demo.mnt, "kept")
    with counted(demo, "mistakes of programs"):
        cluster.raises(OSError, os.truncate, kept, (1 << 63) - 1)
        cluster.raises(OSError, os.mkdir, kept + "x" * 300)
        cluster.raises(OSError, os.rename, kept, kept + "x" * 300)
        cluster.raises(OSError, os.getxattr, kept, "user.none")
    check(refusals_logged(demo) == 0, f"refusals of honest clients: {demo.audit()}")


def storm(address, key, at):
    """Thousands of requests at a time, which are right, until this process is killed."""
    caller = Caller(address, key, secret=79)
    body = META.pack(META.size, 0, 0, 0, caller.session, 0, 0, 0, ROOT_INO, *[0] * 20, bytes(16), 0, 0)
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
    for what, (cap, refused) in caps.items():
        caller.cap = cap
        answers = {kind: caller.data(kind, at, ino, 0, 0, 4096) for kind in refused}
        check(set(answers.values()) == {-errno.EACCES}, f"{what}: {answers}")
    caller.cap = caps["for reading"][0]
    answers = {kind: caller.data(kind, at, ino, 0, 0, 4096, volume=1) for kind in OF_OBJECT}
    check(set(answers.values()) == {-errno.EACCES}, f"of another volume: {answers}")


def acts_are_told(demo):
    """Each command leaves a line that says what was done, and to which thing."""
    name, empty = 'a"b\\c', os.path.join(demo.scratch, "empty")
    os.mkdir(empty)
    for command, act, about in (
            ("volume create /v", "volume", r"volume 3, inode \d+: create"),
            (f"snapshot create /v {name}", "snapshot", "volume 3, .*: create " + re.escape(name)),
            (f"snapshot restore /v {name}", "announce", "snapshot restore /v " + re.escape(name)),
            (f"import {empty} /v", "announce", "import .* /v"),
            ("volume set /v compress=zstd", "volume_set", "volume 3: compress=zstd"),
            (f"snapshot rm /v {name}", "snapshot", "volume 3, .*: remove " + re.escape(name)),
            ("snapshot schedule /v off", "schedule", "volume 3, .*: set hourly=0 daily=0 .*"),
            ("quota set /v --user 7 bytes=1M", "limit", "volume 3, .*: user 7 bytes=1048576 files=none"),
            ("quota set /v --user 7 default", "limit", "volume 3, .*: user 7 default"),
            ("quota project /v 9", "project", r"volume 3, inode \d+: project 9"),
            ("volume rm /v", "volume_remove", "volume 3"),
            ("key revoke reader", "key_revoke", r"key \w+, reader: mount, read-only")):
        if act == "project" and os.geteuid() != 0:
            continue
        before = len(demo.audit())
        demo.claudefs(*command.split())
        lines = demo.audit()[before:]
        check(any((line["act"], line["result"]) == (act, "said" if act == "announce" else "done")
                  and re.fullmatch(about, line["about"]) for line in lines), f"{command}: {lines}")


def check_audit(demo, count):
    """Each refusal has a line or is in a count, and no later line is needed to bring that out."""
    cluster.wait_for(lambda: refusals_logged(demo) == count, 10, f"{count} refusals in the audit log")
    seen = {(act["role"], act["name"], act["result"]) for act in demo.audit()}
    check({("mount", "hostile", "EPERM"), ("mount", "outside", "EACCES"), ("stranger", "", "EPERM")} <= seen,
          f"the audit log: {seen}")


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
    honest_mistakes(demo)
    at_first = refusals_counted(demo)
    with counted(demo, "identities and types"):
        for address in addresses:
            strangers(address, key)
    callers = [Caller(address, key) for address in addresses]
    only_reads(demo, addresses, ino)
    names, at = place_of(callers, lambda caller, at: caller.meta("GETATTR", at, ROOT_INO))
    homes = [Caller(address, key) for address in addresses]
    home, home_at = place_of(homes, lambda caller, at: caller.meta("GETATTR", at, ino))
    for caller in callers:
        caller.cap = home.open(home_at, ino)
    bytes_, data_at = place_of(callers, lambda caller, at: caller.data("OBJ_READ", at, ino, 0, 0, 4096))
    other, other_at = place_of(homes, lambda caller, at: caller.meta("GETATTR", at, other_ino))
    with counted(demo, "capabilities, names, ranges and groups"):
        refused_bytes(bytes_, data_at, ino, {
            "without a capability": (bytes(16), OF_OBJECT),
            "with that of another file": (other.open(other_at, other_ino), OF_OBJECT),
            "with that of another session": (Caller(home.address, key, secret=78).open(home_at, ino), OF_OBJECT),
            "for writing": (home.open(home_at, ino, WRITES), ("OBJ_READ", "OBJ_WHERE", "OBJ_COPY")),  # he may seek holes
            "for reading": (home.open(home_at, ino, READS), CHANGES)})
        bytes_.cap = home.open(home_at, ino)
        refused_names(names, at)
        refused_ranges(bytes_, data_at, ino)
        refused_sizes(home, home_at, bytes_, data_at, ino)
        foreign = [names.data(kind, at, ino, 0, 0, 4096) for kind in CHANGES]
        check(all(status < 0 for status in foreign), f"changes of data in a group that has none: {foreign}")
        check(bytes_.meta("MKDIR", data_at, ROOT_INO, b"new") == -errno.EINVAL, "a name in a group of data")
        check(names.meta("LOCK", at, ROOT_INO, flags=LOCK_LASTS, mode=2) == -errno.EPERM, "a mount plays a gateway")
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
    many_names(demo, addresses)
    nobody_hides(demo, addresses[0], key)
    count = refusals_counted(demo) - at_first
    check_audit(demo, count)
    of_the_cluster(demo, addresses, key)
    acts_are_told(demo)
    note(f"{count} requests refused")


cluster.main(test)
