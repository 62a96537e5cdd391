# SPDX-License-Identifier: MIT
"""A client of NFS 4.0, 4.1 and 4.2 (RFC 7530, 8881, 7862, 8276, 8435), on nfs_rpc.py.

op.READ(stateid, 0, 10) is an operation. Client4.run sends some as a compound, and reply.READ is the result of the last
READ in it. Attributes are dictionaries, and bitmaps are lists of names.
"""
import dataclasses
import itertools
import os
import queue
import types

from cluster import check
from nfs_rpc import (AUTH_SYS, ROOT, Listener, Program, Reader, Type, counted, define, enum, pack, put, record, union,
                     universal, unpack)
from nfs_wire3 import BLK, CHR, ERRNOS, FILE_SYNC, LNK, NULL, UNCHECKED, expect, patiently

ALL = (1 << 64) - 1
READ, WRITE, BOTH = 1, 2, 3  # of shares, of locks, of layouts
NO_DELEGATION = 0x400
ANONYMOUS, BYPASS, CURRENT = (0, bytes(12)), (0xffffffff, b"\xff" * 12), (1, bytes(12))
NO_CREATE, CLAIM_FH = (0,), (4,)
FLEX_FILES = 4
CALLBACK_PROGRAM = 0x40000123

STATUSES = {**ERRNOS, 10001: "BADHANDLE", **counted("""
    BAD_COOKIE NOTSUPP TOOSMALL SERVERFAULT BADTYPE DELAY SAME DENIED EXPIRED LOCKED GRACE FHEXPIRED SHARE_DENIED
    WRONGSEC CLID_INUSE RESOURCE MOVED NOFILEHANDLE MINOR_VERS_MISMATCH STALE_CLIENTID STALE_STATEID OLD_STATEID
    BAD_STATEID BAD_SEQID NOT_SAME LOCK_RANGE SYMLINK RESTOREFH LEASE_MOVED ATTRNOTSUPP NO_GRACE RECLAIM_BAD
    RECLAIM_CONFLICT BADXDR LOCKS_HELD OPENMODE BADOWNER BADCHAR BADNAME BAD_RANGE LOCK_NOTSUPP OP_ILLEGAL DEADLOCK
    FILE_OPEN ADMIN_REVOKED CB_PATH_DOWN BADIOMODE BADLAYOUT BAD_SESSION_DIGEST BADSESSION BADSLOT COMPLETE_ALREADY
    CONN_NOT_BOUND_TO_SESSION DELEG_ALREADY_WANTED BACK_CHAN_BUSY LAYOUTTRYLATER LAYOUTUNAVAILABLE NOMATCHING_LAYOUT
    RECALLCONFLICT UNKNOWN_LAYOUTTYPE SEQ_MISORDERED SEQUENCE_POS REQ_TOO_BIG REP_TOO_BIG REP_TOO_BIG_TO_CACHE
    RETRY_UNCACHED_REP UNSAFE_COMPOUND TOO_MANY_OPS OP_NOT_IN_SESSION HASH_ALG_UNSUPP""", 10003), **counted("""
    CLIENTID_BUSY PNFS_IO_HOLE SEQ_FALSE_RETRY BAD_HIGH_SLOT DEADSESSION ENCR_ALG_UNSUPP PNFS_NO_LAYOUT NOT_ONLY_OP
    WRONG_CRED WRONG_TYPE DIRDELEG_UNAVAIL REJECT_DELEG RETURNCONFLICT DELEG_REVOKED PARTNER_NOTSUPP PARTNER_NO_AUTH
    UNION_NOTSUPP OFFLOAD_DENIED WRONG_LFS BADLABEL OFFLOAD_NO_REQS NOXATTR XATTR2BIG""", 10074)}

# ---- attributes

ATTRIBUTES = {bit: field.split(":") for bit, field in {**counted("""
    supported_attrs:bitmap type:u32 fh_expire_type:u32 change:u64 size:u64 link_support:bool symlink_support:bool
    named_attr:bool fsid:fsid unique_handles:bool lease_time:u32 rdattr_error:status4 acl:ace[] aclsupport:u32
    archive:bool cansettime:bool case_insensitive:bool case_preserving:bool chown_restricted:bool filehandle:opaque
    fileid:u64 files_avail:u64 files_free:u64 files_total:u64 fs_locations:locations hidden:bool homogeneous:bool
    maxfilesize:u64 maxlink:u32 maxname:u32 maxread:u64 maxwrite:u64 mimetype:text mode:u32 no_trunc:bool numlinks:u32
    owner:text owner_group:text quota_avail_hard:u64 quota_avail_soft:u64 quota_used:u64 rawdev:device space_avail:u64
    space_free:u64 space_total:u64 space_used:u64 system:bool time_access:time4 time_access_set:set_time4
    time_backup:time4 time_create:time4 time_delta:time4 time_metadata:time4 time_modify:time4
    time_modify_set:set_time4 mounted_on_fileid:u64"""),
    62: "fs_layout_types:u32[]", **counted("layout_types:u32[] layout_blksize:u32 layout_alignment:u32", 64),
    **counted("""suppattr_exclcreat:bitmap fs_charset_cap:u32 clone_blksize:u32 space_freed:u64 change_attr_type:u32
    sec_label:label mode_umask:mode_umask xattr_support:bool""", 75)}.items()}
BITS = {name: bit for bit, (name, _) in ATTRIBUTES.items()}


def put_bitmap(names):
    mask = sum(1 << BITS[name] for name in set(names))
    return put("u32[]", [mask >> shift & 0xffffffff for shift in range(0, mask.bit_length(), 32)])


def get_bitmap(reader):
    bits = [32 * index + bit for index, word in enumerate(reader.get("u32[]")) for bit in range(32) if word >> bit & 1]
    check(set(bits) <= set(ATTRIBUTES), f"attributes that these tests do not know: {set(bits) - set(ATTRIBUTES)}")
    return [ATTRIBUTES[bit][0] for bit in bits]


def put_fattr(values):
    return put_bitmap(values) + put("opaque", b"".join(
        put(ATTRIBUTES[BITS[name]][1], values[name]) for name in sorted(values, key=BITS.get)))


def get_fattr(reader):
    names = reader.get("bitmap")
    return unpack(" ".join(":".join(ATTRIBUTES[BITS[name]]) for name in names), reader.get("opaque"))._asdict()


define(status4=enum(STATUSES), bitmap=Type(put_bitmap, get_bitmap), fattr=Type(put_fattr, get_fattr),
       time4="seconds:i64 nanoseconds:u32", set_time4=union("how:u32", {1: "time4"}), fsid="major:u64 minor:u64",
       ace="type:u32 flags:u32 mask:u32 who:text", label="format:u32 policy:u32 data:opaque",
       mode_umask="mode:u32 umask:u32", location="servers:text[] path:text[]", locations="root:text[] location[]",
       stateid="seqid:u32 other:b12", owner="clientid:u64 name:opaque", change="atomic:bool before:u64 after:u64",
       createtype=union("type:u32", {LNK: "text", BLK: "device", CHR: "device"}),
       createhow=union("how:u32", {2: "b8", 3: "b8 fattr"}, "fattr"), openhow=union("create:u32", {1: "createhow"}),
       claim=union("claim:u32", {0: "text", 1: "u32", 2: "stateid text", 3: "text", 5: "stateid"}),
       why_none=union("why:u32", {1: "bool", 2: "bool"}),
       delegation=union("type:u32", {1: "stateid recall:bool ace", 3: "why_none"}),
       locker=union("new:bool", {True: "open_seqid:u32 stateid seqid:u32 owner", False: "stateid seqid:u32"}),
       entry4="cookie:u64 name:text attrs:fattr",
       secinfo=union("flavor:u32", {6: "oid:opaque qop:u32 service:u32"}),
       implementation="domain:text name:text time4",
       channel="padding:u32 request:u32 response:u32 cached:u32 operations:u32 slots:u32 rdma:u32[]",
       callback_auth="flavor:u32 stamp:u32 machine:text uid:u32 gid:u32 gids:u32[]",
       layout="offset:u64 length:u64 iomode:u32 type:u32 body:opaque",
       layoutreturn=union("what:u32", {1: "offset:u64 length:u64 stateid body:opaque"}),
       layoutrecall=union("what:u32", {1: "fh:opaque offset:u64 length:u64 stateid", 2: "fsid"}),
       device_error="device:b16 status4 operation:u32", io_info="operations:u64 bytes:u64",
       data_server="device:b16 efficiency:u32 stateid fhs:opaque[] user:text group:text",
       netaddr="netid:text address:text", ff_version="version:u32 minor:u32 rsize:u32 wsize:u32 tight:bool",
       content=union("hole:bool", {False: "offset:u64 data:opaque", True: "offset:u64 length:u64"}),
       referring_call="sequence:u32 slot:u32", referring="session:b16 referring_call[]")
FF_LAYOUT = "stripe:u64 mirrors:data_server[][] flags:u32 stats_hint:u32"
FF_DEVICE = "addresses:netaddr[] versions:ff_version[]"

# ---- operations

DENIED = {"DENIED": "offset:u64 length:u64 type:u32 owner"}
RANGE = "stateid offset:u64 length:u64"
TWO_RANGES = "source:stateid target:stateid source_offset:u64 target_offset:u64 length:u64"
OPERATIONS = {  # name: number, arguments, results if OK, results by other statuses
    "ACCESS": (3, "u32", "supported:u32 access:u32"),
    "CLOSE": (4, "u32 stateid", "stateid"),
    "COMMIT": (5, "u64 u32", "verifier:b8"),
    "CREATE": (6, "createtype text fattr", "change set:bitmap"),
    "DELEGPURGE": (7, "u64", ""),
    "DELEGRETURN": (8, "stateid", ""),
    "GETATTR": (9, "bitmap", "attrs:fattr"),
    "GETFH": (10, "", "fh:opaque"),
    "LINK": (11, "text", "change"),
    "LOCK": (12, "type:u32 reclaim:bool offset:u64 length:u64 locker", "stateid", DENIED),
    "LOCKT": (13, "type:u32 offset:u64 length:u64 owner", "", DENIED),
    "LOCKU": (14, "type:u32 seqid:u32 " + RANGE, "stateid"),
    "LOOKUP": (15, "text", ""),
    "LOOKUPP": (16, "", ""),
    "NVERIFY": (17, "fattr", ""),
    "OPEN": (18, "seqid:u32 access:u32 deny:u32 owner openhow claim", "stateid change flags:u32 set:bitmap delegation"),
    "OPENATTR": (19, "bool", ""),
    "OPEN_CONFIRM": (20, "stateid u32", "stateid"),
    "OPEN_DOWNGRADE": (21, "stateid seqid:u32 access:u32 deny:u32", "stateid"),
    "PUTFH": (22, "opaque", ""),
    "PUTPUBFH": (23, "", ""),
    "PUTROOTFH": (24, "", ""),
    "READ": (25, "stateid u64 u32", "eof:bool data:opaque"),
    "READDIR": (26, "u64 b8 names:u32 most:u32 bitmap", "verifier:b8 entries:entry4* eof:bool"),
    "READLINK": (27, "", "target:text"),
    "REMOVE": (28, "text", "change"),
    "RENAME": (29, "old:text new:text", "source:change target:change"),
    "RENEW": (30, "u64", ""),
    "RESTOREFH": (31, "", ""),
    "SAVEFH": (32, "", ""),
    "SECINFO": (33, "text", "flavors:secinfo[]"),
    "SETATTR": (34, "stateid fattr", "set:bitmap", dict.fromkeys(STATUSES.values(), "set:bitmap")),
    "SETCLIENTID": (35, "b8 opaque program:u32 netaddr ident:u32", "clientid:u64 confirm:b8",
                    {"CLID_INUSE": "netaddr"}),
    "SETCLIENTID_CONFIRM": (36, "u64 b8", ""),
    "VERIFY": (37, "fattr", ""),
    "WRITE": (38, "stateid u64 u32 opaque", "length:u32 committed:u32 verifier:b8"),
    "RELEASE_LOCKOWNER": (39, "owner", ""),
    "BACKCHANNEL_CTL": (40, "u32 callback_auth[]", ""),
    "BIND_CONN_TO_SESSION": (41, "b16 u32 bool", "session:b16 direction:u32 rdma:bool"),
    "EXCHANGE_ID": (42, "b8 opaque flags:u32 protect:u32 implementation[]",
                    "clientid:u64 sequence:u32 flags:u32 protect:u32 minor:u64 major:opaque scope:opaque implementation[]"),
    "CREATE_SESSION": (43, "u64 sequence:u32 flags:u32 fore:channel back:channel program:u32 callback_auth[]",
                       "session:b16 sequence:u32 flags:u32 fore:channel back:channel"),
    "DESTROY_SESSION": (44, "b16", ""),
    "FREE_STATEID": (45, "stateid", ""),
    "GETDEVICEINFO": (47, "b16 type:u32 most:u32 notify:u32[]", "type:u32 body:opaque notify:u32[]",
                      {"TOOSMALL": "least:u32"}),
    "LAYOUTCOMMIT": (49, "offset:u64 length:u64 reclaim:bool stateid last:u64? time4? type:u32 opaque", "size:u64?"),
    "LAYOUTGET": (50, "signal:bool type:u32 iomode:u32 offset:u64 length:u64 least:u64 stateid most:u32",
                  "return_on_close:bool stateid layouts:layout[]", {"LAYOUTTRYLATER": "bool"}),
    "LAYOUTRETURN": (51, "reclaim:bool type:u32 iomode:u32 layoutreturn", "stateid?"),
    "SECINFO_NO_NAME": (52, "u32", "flavors:secinfo[]"),
    "SEQUENCE": (53, "b16 sequence:u32 slot:u32 highest:u32 cache:bool",
                 "session:b16 sequence:u32 slot:u32 highest:u32 target:u32 flags:u32"),
    "TEST_STATEID": (55, "stateid[]", "statuses:status4[]"),
    "DESTROY_CLIENTID": (57, "u64", ""),
    "RECLAIM_COMPLETE": (58, "bool", ""),
    "ALLOCATE": (59, RANGE, ""),
    "COPY": (60, TWO_RANGES + " consecutive:bool synchronous:bool servers:u32[]",
             "callback:stateid[] length:u64 committed:u32 verifier:b8 consecutive:bool synchronous:bool"),
    "DEALLOCATE": (62, RANGE, ""),
    "LAYOUTERROR": (64, "offset:u64 length:u64 stateid device_error[]", ""),
    "LAYOUTSTATS": (65, "offset:u64 length:u64 stateid read:io_info write:io_info b16 type:u32 opaque", ""),
    "OFFLOAD_STATUS": (67, "stateid", "length:u64 status4[]"),
    "READ_PLUS": (68, "stateid u64 u32", "eof:bool content[]"),
    "SEEK": (69, "stateid u64 hole:bool", "eof:bool offset:u64"),
    "CLONE": (71, TWO_RANGES, ""),
    "GETXATTR": (72, "text", "value:opaque"),
    "SETXATTR": (73, "u32 text opaque", "change"),
    "LISTXATTRS": (74, "u64 u32", "cookie:u64 names:text[] eof:bool"),
    "REMOVEXATTR": (75, "text", "change"),
    "ILLEGAL": (10044, "", ""),
}
NAMES = {row[0]: name for name, row in OPERATIONS.items()}
RESULTS = {name: union("status:status4", {"OK": row[2], **(row[3] if row[3:] else {})}) for name,
           row in OPERATIONS.items()}
op = types.SimpleNamespace(**{name: lambda *values, row=row: put("u32", row[0]) + pack(row[1], *values)
                              for name, row in OPERATIONS.items()})
CALLBACKS = {
    4: ("RECALL", "stateid truncate:bool fh:opaque"),
    5: ("LAYOUTRECALL", "type:u32 iomode:u32 changed:bool recall:layoutrecall"),
    11: ("SEQUENCE", "session:b16 sequence:u32 slot:u32 highest:u32 cache:bool referring[]"),
    13: ("NOTIFY_LOCK", "fh:opaque owner"),
}


def get_compound(reader):
    reply = types.SimpleNamespace(status=reader.get("status4"), tag=reader.get("opaque"), names=[],
                                  size=len(reader.data))
    last = "OK"
    for _ in range(reader.get("u32")):
        check(last == "OK", f"a compound goes on after {last}: {reply}")
        name = NAMES[reader.get("u32")]
        result = RESULTS[name].get(reader)
        reply.names.append(name)
        setattr(reply, name, result)
        last = result.status
    check(not reply.names or last == reply.status, f"a compound has another status than its last result: {reply}")
    return reply


define(operation=Type(bytes, None))
NFS4 = Program(100003, 4, {**NULL, "COMPOUND": (1, "tag:opaque minor:u32 operation[]", Type(None, get_compound))})
CALLBACK_AUTH = [(AUTH_SYS, 0, "client", 0, 0, [])]
FORE, BACK = (0, (1 << 20) + 4096, (1 << 20) + 4096, 4096, 16, 8, []), (0, 4096, 4096, 0, 2, 1, [])
WITH_BACK_CHANNEL = 2


def create(attrs=None, how=UNCHECKED):
    return (1, (how, {"mode": 0o644} if attrs is None else attrs))


class Owner:
    """Of opens or of locks. Only 4.0 looks at its sequence numbers."""
    serial = itertools.count()

    def __init__(self, name=None):
        self.name, self.seqid, self.stateid = name or b"owner %d" % next(self.serial), 0, None

    def next(self):
        self.seqid += 1
        return self.seqid - 1


@dataclasses.dataclass
class File:
    fh: bytes
    stateid: tuple
    owner: Owner
    delegation: tuple  # its stateid, or None


class Client4:
    """callbacks: it has a back channel, or listens. calls: what came there."""
    serial = itertools.count()

    def __init__(self, connection, minor, name=None, callbacks=False, auth=ROOT):
        self.connection, self.minor, self.callbacks, self.auth = connection, minor, callbacks, auth
        self.name, self.verifier = name or b"client %d" % next(self.serial), os.urandom(8)
        self.calls, self.clientid, self.session, self.identity, self.fore = queue.Queue(), None, None, None, None
        self.sequence = self.callback_sequence = 0

    # ---- compounds

    def bare(self, *operations, auth=None, connection=None, xid=None):
        reply = (connection or self.connection).call(NFS4, "COMPOUND", b"tag", self.minor, operations,
                                                     auth=auth or self.auth, xid=xid)
        check(reply.tag == b"tag" or not reply.names, f"the tag comes back as {reply.tag}")
        return reply

    def once(self, *operations, **options):
        """In slot 0, if there are sessions."""
        if self.minor == 0:
            return self.bare(*operations, **options)
        reply = self.bare(op.SEQUENCE(self.session, self.sequence + 1, 0, 0, False), *operations, **options)
        self.sequence += reply.names[:1] == ["SEQUENCE"] and (len(reply.names) > 1 or reply.status == "OK")
        return reply

    def run(self, *operations, **options):
        return patiently(lambda: self.once(*operations, **options))

    def at(self, fh, *operations, **options):
        return self.run(op.PUTFH(fh), *operations, **options)

    # ---- its identity

    def register(self, complete=True, fore=FORE):
        """complete: it has nothing to reclaim."""
        if self.minor == 0:
            host = self.connection.socket.getsockname()[0]
            address = Listener(host, 0, self.serve).address if self.callbacks else ("0.0.0.0", 0)
            told = expect(self.run(op.SETCLIENTID(self.verifier, self.name, CALLBACK_PROGRAM,
                                                  ("tcp", universal(address)), 7))).SETCLIENTID
            self.clientid = told.clientid
            expect(self.run(op.SETCLIENTID_CONFIRM(told.clientid, told.confirm)))
            return self
        if self.callbacks and not self.connection.serve:
            self.connection.take_calls(self.serve)
        self.identity = expect(self.exchange_id()).EXCHANGE_ID
        self.clientid, self.sequence, self.callback_sequence = self.identity.clientid, 0, 0
        made = expect(patiently(lambda: self.create_session(self.identity.sequence, fore))).CREATE_SESSION
        self.session, self.fore = made.session, made.fore
        if complete:
            expect(self.run(op.RECLAIM_COMPLETE(False)))
        return self

    def apply(self):
        """The first step of register. The function that this returns takes the second one, and gives its reply."""
        if self.minor == 0:
            told = expect(self.run(op.SETCLIENTID(self.verifier, self.name, 1, ("tcp", "0.0.0.0.0.0"), 1))).SETCLIENTID
            return lambda: self.run(op.SETCLIENTID_CONFIRM(told.clientid, told.confirm))
        told = expect(self.exchange_id()).EXCHANGE_ID
        self.clientid = told.clientid
        return lambda: patiently(lambda: self.create_session(told.sequence))

    def exchange_id(self, flags=0, **options):
        return patiently(lambda: self.bare(op.EXCHANGE_ID(self.verifier, self.name, flags, 0, []), **options))

    def create_session(self, sequence, fore=FORE, **options):
        return self.bare(op.CREATE_SESSION(self.clientid, sequence, WITH_BACK_CHANNEL if self.callbacks else 0,
                                           fore, BACK, CALLBACK_PROGRAM, CALLBACK_AUTH), **options)

    def leave(self):
        expect(self.bare(op.DESTROY_SESSION(self.session)))
        expect(patiently(lambda: self.bare(op.DESTROY_CLIENTID(self.clientid))))
        self.connection.close()

    def serve(self, call):
        check((call.program, call.version) == (CALLBACK_PROGRAM, 1), f"a callback of another program: {call}")
        if call.procedure == 0:
            return b""
        reader, results = Reader(call.arguments), []
        head = record("tag:opaque minor:u32 ident:u32 length:u32").get(reader)
        check(head.minor == self.minor and (self.minor > 0 or head.ident == 7),
              f"a callback for another client: {head}")
        for index in range(head.length):
            code = reader.get("u32")
            name, layout = CALLBACKS[code]
            arguments = record(layout).get(reader)
            check((name == "SEQUENCE") == (self.minor > 0 and index == 0), f"CB_{name} in place {index}")
            results.append(pack("u32 status4", code, "OK"))
            if name == "SEQUENCE":
                self.callback_sequence += 1
                check(arguments[:3] == (self.session, self.callback_sequence, 0), f"out of order: {arguments}")
                results[-1] += pack("b16 sequence:u32 slot:u32 highest:u32 target:u32", *arguments[:3], 0, 0)
            elif name != "NOTIFY_LOCK":
                self.calls.put((name, arguments))
        reader.end()
        return pack("status4 opaque operation[]", "OK", head.tag, results)

    # ---- files

    def find(self, path, **options):
        steps = [op.LOOKUP(name) for name in path.split("/") if name]
        return expect(self.run(op.PUTROOTFH(), *steps, op.GETFH(), **options)).GETFH.fh

    def attrs(self, fh, *names, **options):
        return expect(self.at(fh, op.GETATTR(names), **options)).GETATTR.attrs

    def try_open(self, fh, claim, access=BOTH, deny=0, how=NO_CREATE, owner=None, **options):
        """claim: a name in the directory fh, or a claim4."""
        owner, claim = owner or Owner(), (0, claim) if isinstance(claim, str) else claim
        return patiently(lambda: self.once(
            op.PUTFH(fh), op.OPEN(owner.next(), access, deny, (self.clientid, owner.name), how, claim), op.GETFH(),
            **options))

    def open(self, fh, claim, access=BOTH, deny=0, how=NO_CREATE, owner=None, **options):
        owner = owner or Owner()
        reply = expect(self.try_open(fh, claim, access, deny, how, owner, **options))
        given = reply.OPEN.delegation
        file = File(reply.GETFH.fh, reply.OPEN.stateid, owner, given.stateid if given.type == READ else None)
        if reply.OPEN.flags & 2:
            check(self.minor == 0, "only 4.0 has OPEN_CONFIRM")
            file.stateid = expect(self.at(file.fh, op.OPEN_CONFIRM(file.stateid, owner.next()))).OPEN_CONFIRM.stateid
        return file

    def close(self, file):
        expect(self.at(file.fh, op.CLOSE(file.owner.next(), file.stateid)))

    def write(self, file, offset, data, stable=FILE_SYNC):
        written = expect(self.at(file.fh, op.WRITE(file.stateid, offset, stable, data))).WRITE
        check(written.length == len(data) and written.committed >= stable, f"a write is short or too weak: {written}")
        return written

    def read(self, file, offset=0, count=1 << 20):
        return expect(self.at(file.fh, op.READ(file.stateid, offset, count))).READ.data

    def lock(self, file, owner, offset, length, kind=WRITE, reclaim=False):
        """owner: of locks in this file alone."""
        def attempt():
            locker = (False, owner.stateid, owner.next()) if owner.stateid else \
                (True, file.owner.next(), file.stateid, owner.next(), (self.clientid, owner.name))
            return self.once(op.PUTFH(file.fh), op.LOCK(kind, reclaim, offset, length, locker))
        reply = patiently(attempt)
        if reply.status == "OK":
            owner.stateid = reply.LOCK.stateid
        return reply

    def unlock(self, file, owner, offset, length):
        owner.stateid = expect(self.at(file.fh,
                                       op.LOCKU(WRITE, owner.next(), owner.stateid, offset, length))).LOCKU.stateid

    def test_lock(self, fh, offset, length, kind=WRITE, name=b"asker"):
        return self.at(fh, op.LOCKT(kind, offset, length, (self.clientid, name)))
