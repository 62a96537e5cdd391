# SPDX-License-Identifier: MIT
"""A client of NFS 3 and MOUNT 3 (RFC 1813), portmap (RFC 1833), NLM 4 and NSM 1 (XNFS), on nfs_rpc.py."""
import queue
import time

from cluster import Failure, check
from nfs_rpc import (PATIENCE_S, ROOT, Connection, Listener, Program, counted, define, enum, pack, union, universal,
                     unpack)

ERRNOS = {0: "OK", 1: "PERM", 2: "NOENT", 5: "IO", 6: "NXIO", 13: "ACCES", 17: "EXIST", 18: "XDEV", 20: "NOTDIR",
          21: "ISDIR", 22: "INVAL", 27: "FBIG", 28: "NOSPC", 30: "ROFS", 31: "MLINK", 63: "NAMETOOLONG",
          66: "NOTEMPTY", 69: "DQUOT", 70: "STALE"}
REG, DIR, BLK, CHR, LNK, SOCK, FIFO = range(1, 8)
UNSTABLE, DATA_SYNC, FILE_SYNC = range(3)
UNCHECKED, GUARDED, EXCLUSIVE = range(3)
MAY_READ, MAY_LOOKUP, MAY_MODIFY, MAY_EXTEND, MAY_DELETE, MAY_EXECUTE = (1 << bit for bit in range(6))
KEEP, SERVER_TIME = (0,), (1,)

define(status3=enum({**ERRNOS, 19: "NODEV", 71: "REMOTE", **counted(
           "BADHANDLE NOT_SYNC BAD_COOKIE NOTSUPP TOOSMALL SERVERFAULT BADTYPE JUKEBOX", 10001)}),
       time3="seconds:u32 nanoseconds:u32", device="major:u32 minor:u32",
       fattr3="type:u32 mode:u32 nlink:u32 uid:u32 gid:u32 size:u64 used:u64 rdev:device fsid:u64 fileid:u64 "
              "atime:time3 mtime:time3 ctime:time3",
       wcc_attr="size:u64 mtime:time3 ctime:time3", wcc="before:wcc_attr? after:fattr3?",
       set_time3=union("how:u32", {2: "time3"}),
       sattr3="mode:u32? uid:u32? gid:u32? size:u64? atime:set_time3 mtime:set_time3",
       createhow3=union("how:u32", {EXCLUSIVE: "b8"}, "sattr3"),
       mknoddata3=union("type:u32", {BLK: "sattr3 device", CHR: "sattr3 device", SOCK: "sattr3", FIFO: "sattr3"}),
       entry3="fileid:u64 name:text cookie:u64", entryplus3="fileid:u64 name:text cookie:u64 attr:fattr3? fh:opaque?",
       mounted="host:text path:text", exported="path:text groups:text*",
       mapping="program:u32 version:u32 protocol:u32 port:u32",
       nlm_status=enum(counted("GRANTED DENIED NOLOCKS BLOCKED GRACE DEADLOCK ROFS STALE_FH FBIG FAILED")),
       nlm_lock="caller:text fh:opaque owner:opaque svid:u32 offset:u64 length:u64",
       nlm_test=union("status:nlm_status", {"DENIED": "exclusive:bool svid:u32 owner:opaque offset:u64 length:u64"}))


def result(always, more=""):
    return union("status:status3", {"OK": f"{always} {more}"}, always)


def sattr(mode=None, uid=None, gid=None, size=None, atime=KEEP, mtime=KEEP):
    return (mode, uid, gid, size, atime, mtime)


NULL = {"NULL": (0, "", "")}
NAME, ATTR = "dir:opaque name:text", "attr:fattr3?"
MADE = union("status:status3", {"OK": f"fh:opaque? {ATTR} wcc"}, "wcc")
NFS3 = Program(100003, 3, {
    **NULL,
    "GETATTR": (1, "opaque", result("", "attr:fattr3")),
    "SETATTR": (2, "opaque sattr3 guard:time3?", result("wcc")),
    "LOOKUP": (3, NAME, union("status:status3", {"OK": f"fh:opaque {ATTR} dir:fattr3?"}, "dir:fattr3?")),
    "ACCESS": (4, "opaque u32", result(ATTR, "access:u32")),
    "READLINK": (5, "opaque", result(ATTR, "target:text")),
    "READ": (6, "opaque u64 u32", result(ATTR, "length:u32 eof:bool data:opaque")),
    "WRITE": (7, "opaque u64 length:u32 stable:u32 data:opaque", result("wcc", "length:u32 committed:u32 verifier:b8")),
    "CREATE": (8, NAME + " createhow3", MADE),
    "MKDIR": (9, NAME + " sattr3", MADE),
    "SYMLINK": (10, NAME + " sattr3 text", MADE),
    "MKNOD": (11, NAME + " mknoddata3", MADE),
    "REMOVE": (12, NAME, result("wcc")),
    "RMDIR": (13, NAME, result("wcc")),
    "RENAME": (14, NAME + " to_dir:opaque to_name:text", result("source:wcc target:wcc")),
    "LINK": (15, "opaque " + NAME, result(ATTR + " wcc")),
    "READDIR": (16, "opaque u64 b8 u32", result(ATTR, "verifier:b8 entries:entry3* eof:bool")),
    "READDIRPLUS": (17, "opaque u64 b8 u32 most:u32", result(ATTR, "verifier:b8 entries:entryplus3* eof:bool")),
    "FSSTAT": (18, "opaque", result(ATTR, "tbytes:u64 fbytes:u64 abytes:u64 tfiles:u64 ffiles:u64 afiles:u64 u32")),
    "FSINFO": (19, "opaque", result(ATTR, "rtmax:u32 rtpref:u32 rtmult:u32 wtmax:u32 wtpref:u32 wtmult:u32 dtpref:u32 "
                                          "maxfilesize:u64 delta:time3 properties:u32")),
    "PATHCONF": (20, "opaque", result(ATTR, "linkmax:u32 name_max:u32 no_trunc:bool chown_restricted:bool "
                                            "case_insensitive:bool case_preserving:bool")),
    "COMMIT": (21, "opaque u64 u32", result("wcc", "verifier:b8")),
})
MOUNT = Program(100005, 3, {
    **NULL, "MNT": (1, "text", result("", "fh:opaque flavors:u32[]")), "DUMP": (2, "", "mounted*"),
    "UMNT": (3, "text", ""), "UMNTALL": (4, "", ""), "EXPORT": (5, "", "exported*")})
PORTMAP = Program(100000, 2, {
    **NULL, "SET": (1, "mapping", "done:bool"), "GETPORT": (3, "mapping", "port:u32"), "DUMP": (4, "", "mapping*")})
RPCBIND = Program(100000, 4, {
    **NULL, "GETADDR": (3, "program:u32 version:u32 netid:text address:text owner:text", "address:text")})

NLM_RESULT, NLM_TEST = "cookie:opaque status:nlm_status", "cookie:opaque exclusive:bool lock:nlm_lock"
NLM_CALLS = {
    "TEST": (1, NLM_TEST, "cookie:opaque test:nlm_test"),
    "LOCK": (2, "cookie:opaque block:bool exclusive:bool nlm_lock reclaim:bool state:u32", NLM_RESULT),
    "CANCEL": (3, "cookie:opaque block:bool exclusive:bool nlm_lock", NLM_RESULT),
    "UNLOCK": (4, "cookie:opaque nlm_lock", NLM_RESULT),
    "GRANTED": (5, NLM_TEST, NLM_RESULT)}
NLM = Program(100021, 4, {
    **NULL, **NLM_CALLS,
    **{name + "_MSG": (number + 5, takes, "") for name, (number, takes, _) in NLM_CALLS.items()},
    **{name + "_RES": (number + 10, gives, "") for name, (number, _, gives) in NLM_CALLS.items()},
    "FREE_ALL": (23, "name:text state:u32", "")})
NSM = Program(100024, 1,
              {**NULL, "STAT": (1, "text", "failed:u32 state:u32"), "NOTIFY": (6, "name:text state:u32", "")})


def expect(reply, *statuses):
    """The reply, if it has one of these statuses (default: OK)."""
    statuses = statuses or ("OK",)
    check(reply.status in statuses, f"{reply.status}, not {' or '.join(statuses)}: {str(reply)[:600]}")
    return reply


def patiently(call, *passing):
    """What call() returns once its status does not ask for a repetition."""
    deadline = time.monotonic() + PATIENCE_S
    while True:
        reply = call()
        if reply.status not in ("JUKEBOX", "DELAY", *passing) or time.monotonic() > deadline:
            return reply
        time.sleep(0.02)


def next_of(calls, what):
    try:
        return calls.get(timeout=PATIENCE_S)
    except queue.Empty:
        raise Failure(f"waited {PATIENCE_S} s for {what}") from None


class Client3:
    """client.READ(fh, 0, 10) is a call. It is repeated while the answer is JUKEBOX."""

    def __init__(self, connection, auth=ROOT):
        self.connection, self.auth = connection, auth

    def __getattr__(self, name):
        return lambda *values, **options: patiently(
            lambda: self.connection.call(NFS3, name, *values, auth=self.auth, **options))

    def by(self, auth):
        return Client3(self.connection, auth)

    def try_mount(self, path):
        return self.connection.call(MOUNT, "MNT", path, auth=self.auth)

    def mount(self, path):
        return expect(self.try_mount(path)).fh

    def find(self, fh, path):
        for name in path.split("/"):
            fh = expect(self.LOOKUP(fh, name)).fh
        return fh

    def create(self, folder, name, mode=0o644):
        return expect(self.CREATE(folder, name, (GUARDED, sattr(mode)))).fh

    def write(self, fh, offset, data, stable=FILE_SYNC):
        return self.WRITE(fh, offset, len(data), stable, data)

    def read(self, fh, offset=0, count=1 << 20):
        return expect(self.READ(fh, offset, count)).data

    def attr(self, fh):
        return expect(self.GETATTR(fh)).attr


class LockHost:
    """A machine with lockd, statd and a portmapper, at an address of its own. calls: what gateways told it."""

    def __init__(self, host):
        self.host, self.name, self.state = host, "host-" + host, 1
        self.calls, self.notices, self.connection = queue.Queue(), queue.Queue(), None
        self.listener = Listener(host, 0, self.serve)
        Listener(host, 111, self.serve_ports)

    def connect(self, address, udp=False):
        self.connection = Connection(address, self.host, udp=udp)
        return self

    def serve_ports(self, call):
        if call.procedure != 3:
            return b""
        if call.version == 2:
            return pack("u32", self.listener.address[1])
        return pack("text", universal(self.listener.address))

    def serve(self, call):
        program = {NLM.number: NLM, NSM.number: NSM}[call.program]
        check(call.version == program.version, f"a call of another version: {call}")
        name, takes = next((name, takes) for name, (number, takes, _) in program.procedures.items()
                           if number == call.procedure)
        arguments = unpack(takes, call.arguments)
        if name == "NOTIFY":
            self.notices.put(arguments)
        elif name != "NULL":
            self.calls.put((name, arguments))
        return pack(NLM_RESULT, arguments.cookie, "GRANTED") if name == "GRANTED" else b""

    def range(self, fh, offset, length, svid=1):
        return (self.name, fh, b"%d@%s" % (svid, self.name.encode()), svid, offset, length)

    def call(self, name, *values, auth=ROOT):
        cookie = b"%d" % self.connection.new_xid()
        reply = self.connection.call(NLM, name, cookie, *values, auth=auth)
        check(reply.cookie == cookie, f"{name} is answered with another cookie")
        return reply

    def lock(self, fh, offset, length, svid=1, exclusive=True, block=False, reclaim=False, auth=ROOT):
        return self.call("LOCK", block, exclusive, self.range(fh, offset, length, svid), reclaim, self.state, auth=auth)

    def unlock(self, fh, offset, length, svid=1):
        return self.call("UNLOCK", self.range(fh, offset, length, svid))

    def test(self, fh, offset, length, svid=1, exclusive=True):
        return self.call("TEST", exclusive, self.range(fh, offset, length, svid)).test

    def granted(self):
        """The lock that a gateway grants next."""
        name, arguments = next_of(self.calls, "GRANTED")
        check(name in ("GRANTED", "GRANTED_MSG"), f"{name}, not GRANTED")
        if name == "GRANTED_MSG":
            self.connection.begin(NLM, "GRANTED_RES", arguments.cookie, "GRANTED")
        return arguments.lock
