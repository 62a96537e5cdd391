# SPDX-License-Identifier: MIT
"""NFS 4.0, 4.1 and 4.2 through a gateway: each operation with its errors, compared with what a FUSE mount shows."""
import errno
import os
import stat
import struct
import time

import cluster
from cluster import check, raises, wait_for
from nfs_lab import ANNA, BERT, MIB, TEAM, Lab, contents, put_file, same
from nfs_rpc import AUTH_SYS, PATIENCE_S, put, user
from nfs_wire3 import CHR, DIR, EXCLUSIVE, FIFO, FILE_SYNC, GUARDED, LNK, REG, SOCK, UNSTABLE, expect
from nfs_wire4 import (ALL, ANONYMOUS, BITS, BOTH, BYPASS, CALLBACK_AUTH, CALLBACK_PROGRAM, CLAIM_FH, CURRENT, FORE,
                       NFS4, NO_CREATE, READ, WRITE, Client4, Owner, create, op)

STAT = ("mode", "numlinks", "owner", "owner_group", "size", "fileid", "time_modify", "time_metadata")
REQUIRED = ("supported_attrs type fh_expire_type change size link_support symlink_support named_attr fsid "
            "unique_handles lease_time rdattr_error filehandle").split()
ALLOW, DENY, INHERITED_ONLY, GROUP = 0, 1, 1 | 2 | 8, 0x40
READ_DATA, WRITE_DATA, EXECUTE = 1, 2 | 4, 0x20


def begin(lab, name, minor):
    """A client, and a new directory by its handle and by its path."""
    path, client = lab.folder(f"{name}{minor}"), lab.gateways[1].v4(minor)
    return client, client.find(f"data/{name}{minor}"), path


def agree(attrs, path):
    local = os.lstat(path)
    same([attrs[name] for name in STAT],
         [stat.S_IMODE(local.st_mode), local.st_nlink, str(local.st_uid), str(local.st_gid), local.st_size,
          local.st_ino,
          divmod(local.st_mtime_ns, 10**9), divmod(local.st_ctime_ns, 10**9)], path)


def child(client, fh, name):
    return expect(client.at(fh, op.LOOKUP(name), op.GETFH())).GETFH.fh


def compounds(lab, minor):
    client, top, _ = begin(lab, "compounds", minor)
    same(expect(client.bare()).names, [], "a compound of nothing")
    reply = expect(client.connection.call(NFS4, "COMPOUND", b"", 3, [op.PUTROOTFH()]), "MINOR_VERS_MISMATCH")
    same(reply.names, [], "the results of 4.3")
    for code in (0, 2, 76, 10044, {0: 53, 1: 69, 2: 9999}[minor]):
        same(expect(client.at(top, put("u32", code) + bytes(64), op.GETFH()), "OP_ILLEGAL").names[-1], "ILLEGAL", code)
    for operation in (op.GETFH(), op.GETATTR(["size"]), op.LOOKUP("x"), op.LOOKUPP(), op.SAVEFH(), op.ACCESS(1),
                      op.READLINK(), op.READ(ANONYMOUS, 0, 1), op.REMOVE("x"), op.SETATTR(ANONYMOUS, {"mode": 0}),
                      op.COMMIT(0, 0), op.READDIR(0, bytes(8), 999, 999, [])):
        expect(client.run(operation), "NOFILEHANDLE")
    expect(client.run(op.RESTOREFH()), "RESTOREFH", "NOFILEHANDLE")
    expect(client.at(top, op.RENAME("a", "b")), "NOFILEHANDLE")
    expect(client.at(b"abc", op.GETFH()), "BADHANDLE")
    expect(client.at(top, op.OPENATTR(False)), "NOTSUPP")
    same(expect(client.at(top, op.SAVEFH(), op.PUTROOTFH(), op.RESTOREFH(), op.GETFH())).GETFH.fh, top, "RESTOREFH")
    if minor > 0:
        for operation in (op.RENEW(client.clientid), op.OPEN_CONFIRM(ANONYMOUS, 0), op.SETCLIENTID_CONFIRM(1, bytes(8)),
                          op.RELEASE_LOCKOWNER((client.clientid, b"x"))):
            expect(client.at(top, operation), "NOTSUPP")


def root(lab, minor):
    client = lab.gateways[1].v4(minor)
    top, data = client.find(""), client.find("data")
    same(expect(client.run(op.PUTPUBFH(), op.GETFH())).GETFH.fh, top, "the public handle")
    page = expect(client.at(top, op.READDIR(0, bytes(8), 4096, 4096, ["type", "fsid", "filehandle"]))).READDIR
    same(sorted(entry.name for entry in page.entries), ["data", "kept", "labelled"], "the exports")
    fsids = {entry.attrs["fsid"] for entry in page.entries} | {client.attrs(top, "fsid")["fsid"]}
    check(page.eof and len(fsids) == 4, f"each export is a file system: {fsids}")
    same(expect(client.at(data, op.LOOKUPP(), op.GETFH())).GETFH.fh, top, "the parent of an export")
    expect(client.at(top, op.LOOKUPP()), "NOENT")
    expect(client.at(top, op.LOOKUP("absent")), "NOENT")
    expect(client.at(top, op.CREATE((DIR,), "x", {})), "ROFS")
    expect(client.at(top, op.REMOVE("data")), "ROFS")
    expect(client.at(top, op.SETATTR(ANONYMOUS, {"mode": 0o777})), "ROFS")
    expect(client.try_open(top, "x", how=create()), "ROFS")
    same(expect(client.at(top, op.ACCESS(0x1f))).ACCESS.access, 3, "the rights in the root")
    same(expect(client.at(top, op.SECINFO("data"))).SECINFO.flavors, [(AUTH_SYS,)], "SECINFO")
    expect(client.at(data, op.SECINFO("absent")), "NOENT")
    if minor > 0:
        reply = expect(client.at(data, op.SECINFO_NO_NAME(0), op.GETFH()), "NOFILEHANDLE")
        same(reply.SECINFO_NO_NAME.flavors, [(AUTH_SYS,)], "SECINFO_NO_NAME")
    for fh in (top, data):
        readable = set(client.attrs(fh, "supported_attrs")["supported_attrs"]) - {"time_access_set", "time_modify_set",
                                                                                  "mode_umask"}
        check(set(REQUIRED) <= readable, f"required attributes are missing: {set(REQUIRED) - readable}")
        check(max(map(BITS.get, readable)) <= (55, 76, 82)[minor], f"attributes of a later version: {readable}")
        same(set(client.attrs(fh, *readable)), readable, "all that is supported comes")


def attributes(lab, minor):
    client, top, path = begin(lab, "attributes", minor)
    put_file(path + "/file", b"0123456789", 0o640, ANNA)
    file = child(client, top, "file")
    agree(client.attrs(file, *STAT), path + "/file")
    same(client.attrs(file, "type", "filehandle", "lease_time", "maxname", "fh_expire_type", "mimetype"),
         {"type": REG, "fh_expire_type": 0, "lease_time": 60, "filehandle": file, "maxname": 255}, "fixed attributes")
    local = os.statvfs(path)
    same(client.attrs(file, "space_total")["space_total"] // local.f_frsize, local.f_blocks, "space_total")
    expect(client.at(file, op.GETATTR(["time_modify_set"])), "INVAL")

    wanted = {"size": 4, "mode": 0o604, "owner": str(BERT), "owner_group": "7", "time_access_set": (1, (-5, 6)),
              "time_modify_set": (1, (1 << 33, 8))}
    same(expect(client.at(file, op.SETATTR(ANONYMOUS, wanted))).SETATTR.set, list(wanted), "what SETATTR has set")
    agree(client.attrs(file, *STAT), path + "/file")
    local = os.stat(path + "/file")
    same((local.st_size, local.st_mode & 0o7777, local.st_uid, local.st_gid, local.st_atime_ns, local.st_mtime_ns),
         (4, 0o604, BERT, 7, -5 * 10**9 + 6, (10**9 << 33) + 8), "the mount after SETATTR")
    for attrs, status in (({"type": DIR}, "INVAL"), ({"mimetype": "text/plain"}, "ATTRNOTSUPP"),
                          ({"size": ALL}, "FBIG"),
                          ({"owner": "no such@user"}, "BADOWNER"), ({"owner": "4294967296"}, "BADOWNER"),
                          ({"time_modify_set": (1, (0, 10**9))}, "INVAL")):
        same(expect(client.at(file, op.SETATTR(ANONYMOUS, attrs)), status).SETATTR.set, [], f"SETATTR of {attrs}")
    expect(client.at(top, op.SETATTR(ANONYMOUS, {"size": 0})), "ISDIR", "INVAL")

    expect(client.at(file, op.VERIFY({"size": 4, "type": REG}), op.NVERIFY({"size": 5, "type": REG})))
    expect(client.at(file, op.VERIFY({"size": 5})), "NOT_SAME")
    expect(client.at(file, op.NVERIFY({"size": 4})), "SAME")
    expect(client.at(file, op.VERIFY({"mimetype": ""})), "ATTRNOTSUPP")
    expect(client.at(file, op.VERIFY({"rdattr_error": "OK"})), "INVAL")

    changes = [client.attrs(file, "change")["change"]]
    for change in (lambda: os.chmod(path + "/file", 0o600), lambda: put_file(path + "/file", b"abcd"),
                   lambda: os.link(path + "/file", path + "/second"),
                   *[lambda: expect(client.at(file, op.WRITE(ANONYMOUS, 0, UNSTABLE, b"x")))] * 3):
        change()
        changes.append(client.attrs(file, "change")["change"])
    same(len(set(changes)), len(changes), f"values of the attribute change, in {changes}")


def names(lab, minor):
    client, top, path = begin(lab, "names", minor)
    fhs = {}
    for name, what in (("dir", (DIR,)), ("link", (LNK, "a target")), ("fifo", (FIFO,)), ("socket", (SOCK,)),
                       ("null", (CHR, (1, 3)))):
        reply = expect(client.at(top, op.CREATE(what, name, {"mode": 0o750}), op.GETFH(),
                                 op.GETATTR(STAT + ("type", "rawdev"))))
        agree(reply.GETATTR.attrs, f"{path}/{name}")
        same(reply.GETATTR.attrs["type"], what[0], name)
        change, fhs[name] = reply.CREATE.change, reply.GETFH.fh
        check(not change.atomic or change.before != change.after, f"the directory has changed: {change}")
    same((reply.GETATTR.attrs["rawdev"], os.stat(path + "/null").st_rdev), ((1, 3), os.makedev(1, 3)), "the device")
    same(expect(client.at(fhs["link"], op.READLINK())).READLINK.target, "a target", "READLINK")
    expect(client.at(top, op.READLINK()), "INVAL", "WRONG_TYPE", "ISDIR")
    expect(client.at(top, op.CREATE((REG,), "file", {})), "BADTYPE")
    expect(client.at(top, op.CREATE((DIR,), "dir", {})), "EXIST")
    for name, statuses in (("", ["INVAL"]), (".", ["BADNAME"]), ("..", ["BADNAME"]), ("dir/x", ["BADNAME", "BADCHAR"]),
                           ("a\0b", ["BADNAME", "BADCHAR"]), ("x" * 256, ["NAMETOOLONG"])):
        for operation in (op.CREATE((DIR,), name, {}), op.LOOKUP(name), op.REMOVE(name), op.RENAME("fifo", name)):
            expect(client.at(top, op.SAVEFH(), operation), *statuses)
    expect(client.at(top, op.LOOKUP("absent")), "NOENT")
    expect(client.at(fhs["fifo"], op.LOOKUP("x")), "NOTDIR")
    expect(client.at(fhs["link"], op.LOOKUP("x")), "SYMLINK")
    expect(client.at(fhs["fifo"], op.LOOKUPP()), "NOTDIR")
    same(expect(client.at(fhs["dir"], op.LOOKUPP(), op.GETFH())).GETFH.fh, top, "LOOKUPP")

    def between(source, target, operation):
        return client.at(source, op.SAVEFH(), op.PUTFH(target), operation)
    put_file(path + "/file", b"text")
    file = child(client, top, "file")
    expect(between(file, fhs["dir"], op.LINK("second")))
    expect(between(file, top, op.LINK("fifo")), "EXIST")
    expect(between(fhs["dir"], top, op.LINK("loop")), "ISDIR")
    expect(between(top, fhs["dir"], op.RENAME("fifo", "moved")))
    expect(between(top, top, op.RENAME("absent", "x")), "NOENT")
    expect(between(top, top, op.RENAME("file", "dir")), "EXIST", "ISDIR")
    expect(between(top, client.find("labelled"), op.RENAME("file", "x")), "XDEV")
    expect(between(file, client.find("labelled"), op.LINK("x")), "XDEV")
    same((sorted(os.listdir(path + "/dir")), contents(path + "/dir/second")), (["moved", "second"], b"text"),
         "the mount")
    expect(client.at(top, op.REMOVE("dir")), "NOTEMPTY")
    expect(client.at(top, op.REMOVE("absent")), "NOENT")
    expect(client.at(fhs["dir"], op.REMOVE("moved"), op.REMOVE("second"), op.PUTFH(top), op.REMOVE("dir"),
                     op.REMOVE("file")))
    same(sorted(os.listdir(path)), ["link", "null", "socket"], "what is left")
    wait_for(lambda: client.at(file, op.GETATTR(["size"])).status == "STALE", PATIENCE_S, "the mount to let go of it")


def listing(lab, minor):
    client, top, path = begin(lab, "listing", minor)
    wanted = sorted(f"{index:03}" + "x" * (index % 50) for index in range(200))
    for name in wanted:
        put_file(f"{path}/{name}", name.encode())
    for attrs, most in (((), 512), (STAT + ("filehandle", "rdattr_error"), 8192)):
        entries, verifier, eof = [], bytes(8), False
        while not eof:
            reply = expect(client.at(top,
                                     op.READDIR(entries[-1].cookie if entries else 0, verifier, most, most, attrs)))
            _, verifier, more, eof = reply.READDIR
            check((more or eof) and reply.size <= most + 32 + 44 * (minor > 0), f"a page of {reply.size} bytes")
            entries += more
        same(sorted(entry.name for entry in entries), wanted, "READDIR")
        check(min(entry.cookie for entry in entries) > 2, "the cookies 0 to 2 are reserved")
    for entry in entries[::20]:
        agree(entry.attrs, f"{path}/{entry.name}")
        same(entry.attrs["filehandle"], child(client, top, entry.name), "a handle of READDIR")
    expect(client.at(top, op.READDIR(0, bytes(8), 20, 20, STAT)), "TOOSMALL")
    expect(client.at(top, op.READDIR(1, bytes(8), 999, 999, [])), "BAD_COOKIE")
    expect(client.at(entries[0].attrs["filehandle"], op.READDIR(0, bytes(8), 999, 999, [])), "NOTDIR")


def opening(lab, minor):
    client, top, path = begin(lab, "opening", minor)
    os.mkdir(path + "/dir")
    os.symlink("file", path + "/link")
    os.mkfifo(path + "/fifo")
    for name, statuses in (("file", ["NOENT"]), ("dir", ["ISDIR"]), ("link", ["SYMLINK"]),
                           ("fifo", ["WRONG_TYPE"] if minor else ["SYMLINK", "INVAL"])):
        expect(client.try_open(top, name), *statuses)
    expect(client.try_open(top, "file", 0, how=create()), "INVAL")
    file = client.open(top, "file", how=create({"mode": 0o640}, GUARDED))
    agree(client.attrs(file.fh, *STAT), path + "/file")
    same(os.stat(path + "/file").st_mode & 0o7777, 0o640, "the mode")
    expect(client.try_open(top, "file", how=create(how=GUARDED)), "EXIST")
    client.write(file, 0, b"text")
    client.close(client.open(top, "file", how=create({"mode": 0o600})))
    same((contents(path + "/file"), os.stat(path + "/file").st_mode & 0o7777), (b"text", 0o640),
         "UNCHECKED keeps a file")
    client.close(client.open(top, "file", how=create({"size": 0})))
    same(contents(path + "/file"), b"", "UNCHECKED with the size 0")

    def exclusive(verifier):
        return (1, (3, verifier, {"mode": 0o604}) if minor else (EXCLUSIVE, verifier))
    once = client.open(top, "once", how=exclusive(b"\xff2345678"))
    same(client.open(top, "once", how=exclusive(b"\xff2345678")).fh, once.fh, "EXCLUSIVE, repeated")
    expect(client.try_open(top, "once", how=exclusive(b"87654321")), "EXIST")
    if minor > 0:
        same(os.stat(path + "/once").st_mode & 0o7777, 0o604, "the mode of EXCLUSIVE4_1")
        client.close(client.open(once.fh, CLAIM_FH))
        expect(client.at(top, op.OPEN(0, BOTH, 0, (0, b"current"), NO_CREATE, (0, "file")),
                         op.WRITE(CURRENT, 0, FILE_SYNC, b"now"), op.CLOSE(0, CURRENT)))
        same(contents(path + "/file"), b"now", "the current stateid")

    reader = client.open(top, "file", READ)
    expect(client.at(file.fh, op.WRITE(reader.stateid, 0, FILE_SYNC, b"x")), "OPENMODE")
    expect(client.at(file.fh, op.SETATTR(reader.stateid, {"size": 0})), "OPENMODE")
    both = client.open(top, "file", WRITE, owner=reader.owner)
    same(both.stateid, (reader.stateid.seqid + 1, reader.stateid.other), "the stateid of a second OPEN")
    client.write(both, 0, b"new")
    expect(client.at(file.fh, op.READ(reader.stateid, 0, 1)), "OLD_STATEID")
    expect(client.at(file.fh, op.READ((99, reader.stateid.other), 0, 1)), "BAD_STATEID")
    expect(client.at(once.fh, op.READ(both.stateid, 0, 1)), "BAD_STATEID")
    expect(client.at(file.fh, op.READ((1, b"no such one!"), 0, 1)), "BAD_STATEID", "STALE_STATEID")
    both.stateid = expect(client.at(file.fh,
                                    op.OPEN_DOWNGRADE(both.stateid, both.owner.next(), READ, 0))).OPEN_DOWNGRADE.stateid
    expect(client.at(file.fh, op.WRITE(both.stateid, 0, FILE_SYNC, b"x")), "OPENMODE")
    expect(client.at(file.fh, op.OPEN_DOWNGRADE(both.stateid, both.owner.next(), BOTH, 0)), "INVAL")
    client.close(both)
    expect(client.at(file.fh, op.READ(both.stateid, 0, 1)), "BAD_STATEID", "OLD_STATEID")

    os.unlink(path + "/file")
    client.write(file, 3, b" and gone")
    same(client.read(file), b"new and gone", "an open file without a name")
    client.close(file)


def shares(lab, minor):
    client, top, _ = begin(lab, "shares", minor)
    other = lab.gateways[1].v4(2 - minor)
    file = client.open(top, "file", BOTH, WRITE, create())
    expect(other.try_open(top, "file", WRITE), "SHARE_DENIED")
    expect(other.try_open(top, "file", READ, READ), "SHARE_DENIED")
    expect(other.at(file.fh, op.WRITE(ANONYMOUS, 0, FILE_SYNC, b"x")), "LOCKED")
    client.write(file, 0, b"mine")
    expect(other.try_open(top, "file", WRITE, how=create({"size": 0})), "SHARE_DENIED")
    same(other.read(other.open(top, "file", READ)), b"mine", "what a refused OPEN has left")
    client.close(file)
    other.write(other.open(top, "file", WRITE), 0, b"ours")


def data(lab, minor):
    client, top, path = begin(lab, "data", minor)
    file, blob = client.open(top, "file", how=create()), os.urandom(MIB)
    check(min(client.attrs(top, "maxread", "maxwrite").values()) >= MIB, "a call carries 1 MiB")
    verifiers = {client.write(file, offset, blob, stable).verifier for offset,
                 stable in ((0, FILE_SYNC), (4 * MIB - 7, UNSTABLE))}
    check(client.read(file, 4 * MIB - 7) == blob, "READ before COMMIT")
    same({expect(client.at(file.fh, op.COMMIT(0, 0))).COMMIT.verifier}, verifiers, "one verifier")
    check(contents(path + "/file") == blob.ljust(4 * MIB - 7, b"\0") + blob, "the mount reads it")
    end = 5 * MIB - 7
    for stateid in (file.stateid, ANONYMOUS, BYPASS):
        for offset, count, wanted in ((end - 5, 4, (False, blob[-5:-1])), (end - 5, 5, (True, blob[-5:])),
                                      (end + 1, 5, (True, b"")), (ALL - 1, 5, (True, b"")),
                                      (MIB, 3, (False, bytes(3)))):
            same(expect(client.at(file.fh, op.READ(stateid, offset, count))).READ[1:], wanted, f"READ at {offset}")
    reply = expect(client.at(file.fh, op.READ(ANONYMOUS, 1, 3), op.WRITE(ANONYMOUS, 0, FILE_SYNC, b"odd"),
                             op.READ(ANONYMOUS, 0, 5), op.GETATTR(["size"])))
    same((reply.READ.data, reply.GETATTR.attrs), (b"odd" + blob[3:5], {"size": end}),
         "data in the middle of a compound")
    expect(client.at(file.fh, op.WRITE(file.stateid, ALL - 1, FILE_SYNC, b"wraps")), "FBIG", "INVAL")
    for operation in (op.READ(ANONYMOUS, 0, 1), op.WRITE(ANONYMOUS, 0, FILE_SYNC, b"x"), op.COMMIT(0, 0)):
        expect(client.at(top, operation), "ISDIR")


def locking(lab, minor):
    client, top, _ = begin(lab, "locking", minor)
    file, one, two = client.open(top, "file", how=create()), Owner(), Owner()
    expect(client.lock(file, one, 10, 20))
    same(expect(client.lock(file, two, 29, 5, READ), "DENIED").LOCK[1:4], (10, 20, WRITE), "the lock in the way")
    same(expect(client.test_lock(file.fh, 0, ALL), "DENIED").LOCKT[1:4], (10, 20, WRITE), "LOCKT")
    expect(client.test_lock(file.fh, 0, ALL, name=one.name))
    expect(client.lock(file, two, 30, ALL, READ))
    expect(client.lock(file, one, 40, 1, READ))
    same(expect(client.test_lock(file.fh, 1 << 50, 1), "DENIED").LOCKT[1:4], (30, ALL, READ), "a lock to the end")
    client.unlock(file, one, 15, 5)
    expect(client.lock(file, two, 15, 5))
    expect(client.lock(file, two, 14, 2), "DENIED")
    expect(client.lock(file, one, 0, 0), "INVAL")
    expect(client.lock(file, one, ALL - 1, 5), "INVAL")
    expect(client.test_lock(top, 0, 1), "ISDIR")
    expect(client.at(file.fh, op.WRITE(one.stateid, 10, FILE_SYNC, b"under a lock")))
    expect(client.lock(client.open(top, "file", READ), Owner(), 0, 1), "OPENMODE")

    def release():
        return client.run(op.FREE_STATEID(one.stateid) if minor else op.RELEASE_LOCKOWNER((client.clientid, one.name)))
    expect(release(), "LOCKS_HELD")
    client.unlock(file, one, 0, ALL)
    expect(release())
    expect(client.at(file.fh, op.READ(one.stateid, 0, 1)), "BAD_STATEID")
    if expect(client.at(file.fh, op.CLOSE(file.owner.next(), file.stateid)), "OK", "LOCKS_HELD").status != "OK":
        client.unlock(file, two, 0, ALL)
        client.close(file)
    expect(client.test_lock(file.fh, 0, ALL))


def owners(lab):
    """4.0 orders the calls of an owner, and answers the last one again."""
    client, top, path = begin(lab, "owners", 0)
    expect(client.run(op.RENEW(client.clientid)))
    expect(client.run(op.RENEW(client.clientid ^ 1 << 62)), "STALE_CLIENTID")
    expect(client.run(op.SETCLIENTID_CONFIRM(client.clientid, b"is wrong")), "STALE_CLIENTID")
    expect(client.at(top, op.OPEN(0, READ, 0, (12345, b"x"), create(), (0, "x"))), "STALE_CLIENTID")
    owner = client.open(top, "first", how=create()).owner

    def twice(fh, *operations):
        first = client.at(fh, *operations)
        same(client.at(fh, *operations), first, "a call that comes again")
        return first
    reply = expect(twice(top, op.OPEN(owner.next(), BOTH, 0, (client.clientid, owner.name), create(how=GUARDED),
                                      (0, "file")), op.GETFH()))
    fh, stateid = reply.GETFH.fh, reply.OPEN.stateid
    expect(twice(top, op.OPEN(owner.next(), READ, 0, (client.clientid, owner.name), NO_CREATE, (0, "absent"))), "NOENT")
    expect(client.at(fh, op.CLOSE(owner.seqid + 5, stateid)), "BAD_SEQID")
    held = expect(twice(fh, op.LOCK(WRITE, False, 0, 9,
                                    (True, owner.next(), stateid, 0, (client.clientid, b"locker"))))).LOCK.stateid
    expect(client.at(fh, op.LOCKU(WRITE, 7, held, 0, 9)), "BAD_SEQID")
    expect(twice(fh, op.LOCKU(WRITE, 1, held, 0, 9)))
    expect(twice(fh, op.CLOSE(owner.next(), stateid)))
    same(sorted(os.listdir(path)), ["file", "first"], "what was made")


def rebooting(lab, minor):
    """A client that comes with a new verifier loses its state. Another user cannot do that to it."""
    client, top, _ = begin(lab, "rebooting", minor)
    file, other = client.open(top, "file", how=create()), lab.gateways[1].v4(minor)
    expect(client.lock(file, Owner(), 0, 1))
    thief = Client4(lab.gateways[1].connect(source="127.0.0.2"), minor, client.name, auth=user(BERT))
    expect(thief.exchange_id()
           if minor else thief.run(op.SETCLIENTID(thief.verifier, thief.name, 1, ("tcp", "0.0.0.0.0.0"), 1)),
           "CLID_INUSE")
    expect(other.test_lock(file.fh, 0, 1), "DENIED")
    again = lab.gateways[1].v4(minor, client.name)
    check(again.clientid != client.clientid, "a client that has rebooted gets a new id")
    expect(other.test_lock(file.fh, 0, 1))
    expect(client.at(file.fh, op.READ(file.stateid, 0, 1)), "BADSESSION", "EXPIRED", "BAD_STATEID", "STALE_STATEID")


def lurking(lab, minor):
    """Another user asks for a name while it has no state, and confirms it when it has."""
    client, top, _ = begin(lab, "lurking", minor)
    confirm = Client4(lab.gateways[1].connect(port=0), minor, client.name, auth=user(BERT)).apply()
    file = client.open(top, "file", how=create())
    expect(client.lock(file, Owner(), 0, 1))
    expect(confirm(), "CLID_INUSE")
    expect(lab.gateways[1].v4(minor).test_lock(file.fh, 0, 1), "DENIED")
    client.close(file)
    expect(confirm())


def sessions(lab):
    client = Client4(lab.gateways[1].connect(), 1).register(complete=False)
    top = client.find("data")
    expect(client.try_open(top, "early", how=create()), "GRACE")
    expect(client.run(op.RECLAIM_COMPLETE(False)))
    expect(client.run(op.RECLAIM_COMPLETE(False)), "COMPLETE_ALREADY")
    check(all(given <= asked for given, asked in zip(client.fore[:6], FORE)), f"more than was asked: {client.fore}")
    again = expect(client.exchange_id()).EXCHANGE_ID
    same((again.clientid, again.flags >> 31, client.identity.flags >> 31), (client.clientid, 1, 0), "EXCHANGE_ID again")
    expect(client.exchange_id(0x8000), "INVAL")
    sequence = client.identity.sequence
    same(expect(client.create_session(sequence)).CREATE_SESSION.session, client.session, "CREATE_SESSION again")
    expect(client.create_session(sequence + 2), "SEQ_MISORDERED")
    second = expect(client.create_session(sequence + 1)).CREATE_SESSION.session
    check(second != client.session, "a second session has another id")

    expect(client.bare(op.PUTROOTFH()), "OP_NOT_IN_SESSION")
    expect(client.bare(op.EXCHANGE_ID(bytes(8), b"x", 0, 0, []), op.PUTROOTFH()), "NOT_ONLY_OP")
    expect(client.run(op.SEQUENCE(second, 1, 0, 0, False)), "SEQUENCE_POS")
    expect(client.bare(op.SEQUENCE(b"no such session!", 1, 0, 0, False)), "BADSESSION")
    expect(client.bare(op.SEQUENCE(second, 1, client.fore.slots, client.fore.slots, False)), "BADSLOT")
    expect(client.bare(op.SEQUENCE(second, 2, 0, 0, False)), "SEQ_MISORDERED")
    expect(client.run(*[op.PUTROOTFH()] * client.fore.operations), "TOO_MANY_OPS")
    bound = expect(client.bare(op.BIND_CONN_TO_SESSION(second, 1, False), connection=lab.gateways[1].connect()))
    same(bound.BIND_CONN_TO_SESSION[1:], (second, 1, False), "BIND_CONN_TO_SESSION")
    expect(client.run(op.BACKCHANNEL_CTL(CALLBACK_PROGRAM, CALLBACK_AUTH)))

    file, other = client.open(top, "sessions", how=create()), lab.gateways[1].v4(1)
    same(expect(client.run(op.TEST_STATEID([file.stateid, (9, file.stateid.other),
                                            (1, b"no such one!")]))).TEST_STATEID.statuses,
         ["OK", "BAD_STATEID", "BAD_STATEID"], "TEST_STATEID")
    expect(client.at(file.fh, op.READ((0, file.stateid.other), 0, 1)))
    expect(other.at(file.fh, op.CLOSE(0, file.stateid)), "BAD_STATEID")
    expect(client.run(op.FREE_STATEID(file.stateid)), "LOCKS_HELD")
    expect(client.bare(op.DESTROY_CLIENTID(client.clientid)), "CLIENTID_BUSY")
    client.close(file)
    expect(other.run(op.DESTROY_SESSION(other.session)))
    expect(other.run(), "BADSESSION")
    expect(client.bare(op.DESTROY_SESSION(second)))
    client.leave()
    client.connection = lab.gateways[1].connect()
    expect(client.create_session(sequence + 2), "STALE_CLIENTID")


def slots(lab):
    """What is sent again in a slot is not done again."""
    client, top, path = begin(lab, "slots", 1)

    def in_slot(sequence, cache, *operations, **options):
        return client.bare(op.SEQUENCE(client.session, sequence, 1, 1, cache), op.PUTFH(top), *operations, **options)
    first = expect(in_slot(1, True, op.CREATE((DIR,), "dir", {}), op.GETFH()))
    os.rmdir(path + "/dir")
    same(in_slot(1, True, op.CREATE((DIR,), "dir", {}), op.GETFH(), connection=lab.gateways[1].connect()), first,
         "a replay")
    expect(in_slot(1, True, op.CREATE((DIR,), "dir", {}), op.GETFH(), auth=user(BERT)), "SEQ_FALSE_RETRY")
    expect(in_slot(2, False, op.CREATE((DIR,), "uncached", {})))
    os.rmdir(path + "/uncached")
    expect(in_slot(2, False, op.CREATE((DIR,), "uncached", {})), "OK", "RETRY_UNCACHED_REP")
    expect(in_slot(1, True, op.CREATE((DIR,), "dir", {})), "SEQ_MISORDERED")
    same(os.listdir(path), [], "what replays have made")
    put_file(path + "/file", bytes(MIB))
    expect(in_slot(3, True, op.LOOKUP("file"), op.READ(ANONYMOUS, 0, MIB)), "REP_TOO_BIG_TO_CACHE")

    calls = [client.connection.begin(NFS4, "COMPOUND", b"", 1, [
        op.SEQUENCE(client.session, 1, slot, client.fore.slots - 1, True), op.PUTFH(top),
        op.CREATE((DIR,), str(slot), {})])
        for slot in range(2, client.fore.slots) for _ in range(2)]
    for call in calls:
        expect(call(), "OK", "DELAY")
    same(len(os.listdir(path)), 1 + client.fore.slots - 2, "names after each slot was used twice at once")

    small = Client4(lab.gateways[1].connect(), 1).register(fore=(0, 8192, 8192, 1024, 8, 1, []))
    file = child(small, top, "file")
    expect(small.at(file, op.WRITE(ANONYMOUS, 0, FILE_SYNC, bytes(9000))), "REQ_TOO_BIG")
    check(expect(small.at(file, op.READ(ANONYMOUS, 0, 9000)), "OK", "REP_TOO_BIG").size <= 8192, "a reply is too large")


def posix_acl(path, name="access"):
    """(tag, permissions, id), with the id of named entries only."""
    rows = struct.iter_unpack("<HHI", os.getxattr(path, "system.posix_acl_" + name)[4:])
    return [(tag, rights, who if tag in (2, 8) else None) for tag, rights, who in rows]


def directories(client, top, attrs, asked):
    """That attribute of many new ones. They go to other groups than their parent, and their attributes with them."""
    deadline = time.monotonic() + PATIENCE_S
    for index in range(32):
        made = client.at(top, op.CREATE((DIR,), f"dir{index}", attrs), op.GETATTR([asked]), auth=user(ANNA))
        check(time.monotonic() < deadline, f"{index} directories take {PATIENCE_S} s")
        yield expect(made).GETATTR.attrs


def acls(lab, minor):
    client, top, path = begin(lab, "acls", minor)
    put_file(path + "/file", b"text", 0o640, ANNA)
    file = child(client, top, "file")

    def allowed(fh):
        return {ace.who: ace.mask & (READ_DATA | WRITE_DATA | EXECUTE) for ace in client.attrs(fh, "acl")["acl"]
                if ace.type == ALLOW and not ace.flags & 8}

    def reads(auth):
        return expect(client.at(file, op.READ(ANONYMOUS, 0, 1), auth=auth), "OK", "ACCES").status == "OK"
    same({"EVERYONE@": 0, **allowed(file)}, {"OWNER@": 7, "GROUP@": 1, "EVERYONE@": 0}, "the ACL of a mode")
    acl = [(ALLOW, 0, READ_DATA | WRITE_DATA, "OWNER@"), (ALLOW, 0, READ_DATA, str(BERT)), (ALLOW, GROUP, 7, str(TEAM))]
    expect(client.at(file, op.SETATTR(ANONYMOUS, {"acl": acl}), auth=user(BERT)), "PERM", "ACCES")
    check(not reads(user(BERT)), "Bert reads before he may")
    expect(client.at(file, op.SETATTR(ANONYMOUS, {"acl": acl}), auth=user(ANNA)))
    stored = [(1, 6, None), (2, 4, BERT), (4, 0, None), (8, 6, TEAM), (16, 6, None), (32, 0, None)]
    same(posix_acl(path + "/file"), stored, "the ACL at the mount")
    same([reads(auth) for auth in (user(BERT), user(1003), user(1003, groups=[TEAM]))], [True, False, True],
         "who reads")
    expect(client.at(file, op.SETATTR(ANONYMOUS, client.attrs(file, "acl"))))
    same(posix_acl(path + "/file"), stored, "an ACL that was read and written")
    os.chmod(path + "/file", 0o640)
    same(allowed(file)[str(TEAM)], READ_DATA, "the mask bounds an entry")

    expect(client.at(file, op.SETATTR(ANONYMOUS,
                                      {"acl": [(DENY, 0, READ_DATA, str(BERT)), (ALLOW, 0, READ_DATA, "EVERYONE@")]})))
    same([reads(user(BERT)), reads(user(1003))], [False, True], "who reads after a DENY")
    expect(client.at(file, op.SETATTR(ANONYMOUS, {"acl": [(DENY, GROUP, 7, str(TEAM)), (ALLOW, 0, 1, "EVERYONE@")]})))
    check(os.stat(path + "/file").st_mode & 0o070, "the mask is empty, so Linux skips the ACL")
    expect(client.at(file, op.SETATTR(ANONYMOUS, {"acl": [(2, 0x10, READ_DATA, "EVERYONE@")]})), "ATTRNOTSUPP")
    expect(client.at(file, op.SETATTR(ANONYMOUS, {"acl": [(ALLOW, 0, READ_DATA, "no such@user")]})), "BADOWNER")
    expect(client.at(file, op.SETATTR(ANONYMOUS, {"acl": [(ALLOW, 0, 7, "OWNER@")]})))
    same(os.stat(path + "/file").st_mode & 0o777, 0o600, "the mode of a plain ACL")

    inherited = [(ALLOW, INHERITED_ONLY, 7 | EXECUTE, "OWNER@"), (ALLOW, INHERITED_ONLY, READ_DATA, str(BERT))]
    expect(client.at(top, op.SETATTR(ANONYMOUS, {"acl": client.attrs(top, "acl")["acl"] + inherited})))
    check((2, 4, BERT) in posix_acl(path, "default"), "the default ACL at the mount")
    attrs = {"mode_umask": (0o666, 0o077)} if minor == 2 else {"mode": 0o666}
    same(allowed(client.open(top, "heir", how=create(attrs)).fh)[str(BERT)], READ_DATA, "what a new file inherits")
    for made in directories(client, top, attrs, "acl"):
        check(str(BERT) in {ace.who for ace in made["acl"]}, f"what a new directory inherits: {made}")
    if minor == 2:
        plain = client.open(client.find("data"), "umask", how=create(attrs))
        same(client.attrs(plain.fh, "mode"), {"mode": 0o600}, "the umask counts where no ACL is inherited")


def acl_corners(lab):
    """What a list of POSIX cannot say is refused or withheld."""
    client, top, path = begin(lab, "acl_corners", 1)
    for_files, for_dirs, for_both, delete_child, everything = 1, 2, 3, 0x40, 7 | EXECUTE
    plain = client.attrs(top, "acl")["acl"]

    def set_acl(aces, status="OK"):
        expect(client.at(top, op.SETATTR(ANONYMOUS, {"acl": aces + plain})), status)

    def mode_of_new(name):
        client.open(top, name, how=create({"mode": 0o666}))
        return os.stat(f"{path}/{name}").st_mode & 0o777
    for flags in (for_files, for_dirs, 8):
        set_acl([(ALLOW, flags, READ_DATA, str(BERT))], "ATTRNOTSUPP")
    set_acl([(ALLOW, for_both, READ_DATA, str(BERT))])
    same(mode_of_new("own"), 0o640, "one inherited entry leaves the owner his file")
    set_acl([(DENY, for_both | GROUP, READ_DATA, str(TEAM)), (ALLOW, for_both, READ_DATA | EXECUTE, "EVERYONE@")])
    check(mode_of_new("masked") & 0o070, "the inherited mask is empty, so Linux skips the ACL")
    set_acl([(DENY, 0, delete_child, str(BERT)), (ALLOW, 0, everything, str(BERT))])
    expect(client.at(top, op.REMOVE("own"), auth=user(BERT)), "ACCES")

    before, crowd = posix_acl(path), [str(2000 + index) for index in range(600)]
    set_acl([(ALLOW, for_both, READ_DATA, who) for who in crowd[:400]], "NOSPC")
    same(posix_acl(path), before, "a list that is refused")
    expect(client.at(top, op.CREATE((DIR,), "refused", {"mode": 0o777, "acl": [(DENY, 0, 7, who) for who in crowd]})), "NOSPC")
    same(os.stat(path + "/refused").st_mode & 0o077, 0, "a new directory without its list")
    set_acl([(DENY, for_both, WRITE_DATA, who) for who in crowd[:270]] + [(ALLOW, for_both, everything, "EVERYONE@")])
    expect(client.at(top, op.SETATTR(ANONYMOUS, client.attrs(top, "acl"))))

    lab.export("squashed")
    put_file(lab.path("squashed", "file"), b"text", 0o600, ANNA)
    wait_for(lambda: client.run(op.PUTROOTFH(), op.LOOKUP("squashed")).status == "OK", PATIENCE_S, "the export")
    file = child(client, client.find("squashed"), "file")
    expect(client.at(file, op.SETATTR(ANONYMOUS, {"acl": [(ALLOW, 0, 7, "0")]}), auth=user(ANNA)))
    expect(client.at(file, op.READ(ANONYMOUS, 0, 1), auth=user(65534)), "ACCES")


def xattrs(lab):
    client, top, path = begin(lab, "xattrs", 2)
    path += "/file"
    put_file(path, uid=ANNA)
    file, either, only_new, only_old, large = child(client, top, "file"), 0, 1, 2, os.urandom(60000)
    same(client.attrs(file, "xattr_support"), {"xattr_support": True}, "support")
    expect(client.at(file, op.GETXATTR("a")), "NOXATTR")
    expect(client.at(file, op.SETXATTR(only_old, "a", b"")), "NOXATTR")
    expect(client.at(file, op.SETXATTR(only_new, "a", b"one"), op.SETXATTR(either, "large", large)))
    expect(client.at(file, op.SETXATTR(only_new, "a", b"two")), "EXIST")
    same((os.getxattr(path, "user.a"), os.getxattr(path, "user.large")), (b"one", large), "the mount")
    same(expect(client.at(file, op.GETXATTR("large"))).GETXATTR.value, large, "a large value")
    expect(client.at(file, op.SETXATTR(either, "huge", bytes(70000))), "XATTR2BIG")
    expect(client.at(file, op.SETXATTR(either, "x" * 300, b"")), "NAMETOOLONG")
    expect(client.at(file, op.SETXATTR(either, "a", b"his"), auth=user(BERT)), "ACCES")
    same(expect(client.at(file, op.ACCESS(0x1c0), auth=user(BERT))).ACCESS[1:], (0x1c0, 0x140), "ACCESS to xattrs")
    expect(client.at(file, op.REMOVEXATTR("large")))
    expect(client.at(file, op.REMOVEXATTR("large")), "NOXATTR")
    os.setxattr(path, "trusted.hidden", b"x")
    for index in range(20):
        os.setxattr(path, f"user.name{index:02}", b"")
    listed, cookie, eof = [], 0, False
    while not eof:
        _, cookie, more, eof = expect(client.at(file, op.LISTXATTRS(cookie, 64))).LISTXATTRS
        check(0 < len(more) <= 4 or eof, f"a page of 64 bytes has {more}")
        listed += more
    same(sorted(listed), ["a"] + [f"name{index:02}" for index in range(20)], "LISTXATTRS")
    expect(client.at(file, op.GETXATTR("trusted.hidden")), "NOXATTR")
    expect(client.at(file, op.LISTXATTRS(0, 8)), "TOOSMALL")


def labels(lab):
    client, plain, _ = begin(lab, "labels", 2)
    top, first, second = client.find("labelled"), (0, 0, b"system_u:object_r:etc_t:s0"), (0, 0,
                                                                                          b"user_u:object_r:tmp_t:s0")
    same(["sec_label" in client.attrs(fh, "supported_attrs")["supported_attrs"] for fh in (top, plain)], [True, False],
         "support")
    expect(client.at(plain, op.SETATTR(ANONYMOUS, {"sec_label": first})), "ATTRNOTSUPP")
    file = client.open(top, "file", how=create({"mode": 0o644, "sec_label": first})).fh
    same(client.attrs(file, "sec_label"), {"sec_label": first}, "the label of a new file")
    expect(client.at(file, op.SETATTR(ANONYMOUS, {"sec_label": second}), auth=user(BERT)), "PERM", "ACCES")
    expect(client.at(file, op.SETATTR(ANONYMOUS, {"sec_label": second})))
    same(os.getxattr(lab.path("labelled", "file"), "security.selinux").rstrip(b"\0"), second[2],
         "the label at the mount")
    hers = client.open(top, "hers", how=create({"mode": 0o644, "sec_label": first}), auth=user(ANNA)).fh
    same(client.attrs(hers, "sec_label"), {"sec_label": first}, "the label of a user's new file")
    expect(client.at(hers, op.SETATTR(ANONYMOUS, {"sec_label": second}), auth=user(ANNA)))
    same(client.attrs(hers, "sec_label"), {"sec_label": second}, "a label that its owner has changed")
    for attrs in directories(client, top, {"sec_label": first}, "sec_label"):
        same(attrs, {"sec_label": first}, "the label of a user's new directory")


def copying(lab):
    client, top, path = begin(lab, "copying", 2)
    blob = os.urandom(9 * MIB + 5)
    put_file(path + "/source", blob)
    source = client.open(top, "source", READ)

    def between(target, operation, *values):
        return client.at(source.fh, op.SAVEFH(), op.PUTFH(target.fh),
                         operation(source.stateid, target.stateid, *values))

    def copy(target, start, to, count):
        done, total = 0, count or len(blob) - start
        while done < total:
            result = expect(between(target, op.COPY, start + done, to + done, count and count - done, True, True,
                                    [])).COPY
            check(result.length > 0 and not result.callback and result.synchronous, f"{result}")
            done += result.length
        expect(client.at(target.fh, op.COMMIT(0, 0)))
    whole, part, clone = (client.open(top, name, how=create()) for name in ("whole", "part", "clone"))
    copy(whole, 0, 0, 0)
    copy(part, 3, 7, MIB)
    expect(between(clone, op.CLONE, 0, 0, 0))
    check(contents(path + "/whole") == blob == contents(path + "/clone"), "COPY and CLONE of a whole file")
    check(contents(path + "/part") == bytes(7) + blob[3:3 + MIB], "COPY of a range")
    block = client.attrs(top, "clone_blksize")["clone_blksize"]
    expect(between(part, op.CLONE, block, 0, block))
    check(contents(path + "/part")[:block] == blob[block:2 * block], "CLONE of a range")
    client.write(clone, 0, b"changed")
    check(contents(path + "/source") == blob, "a clone is independent")
    expect(between(part, op.COPY, len(blob) + 1, 0, 1, True, True, []), "INVAL")
    expect(between(part, op.CLONE, 0, 0, 64 * MIB), "INVAL")
    expect(between(client.open(top, "part", READ), op.COPY, 0, 0, 1, True, True, []), "OPENMODE")
    expect(between(client.open(client.find("labelled"), "far", how=create()), op.CLONE, 0, 0, 0), "XDEV")
    expect(client.at(part.fh, op.OFFLOAD_STATUS(part.stateid)), "NOTSUPP", "BAD_STATEID")


def holes(lab):
    client, top, path = begin(lab, "holes", 2)
    file = client.open(top, "file", how=create())
    for offset in (0, 16 * MIB):
        client.write(file, offset, b"x" * MIB)
    with open(path + "/file", "rb") as local:
        for offset, hole in ((0, False), (0, True), (8 * MIB, False), (8 * MIB, True), (16 * MIB, True)):
            found = expect(client.at(file.fh, op.SEEK(file.stateid, offset, hole))).SEEK
            wanted = os.lseek(local.fileno(), offset, os.SEEK_HOLE if hole else os.SEEK_DATA)
            same(found[1:], (wanted == 17 * MIB, wanted), f"SEEK from {offset}")
        same(raises(OSError, os.lseek, local.fileno(), 18 * MIB, os.SEEK_DATA).errno, errno.ENXIO, "behind the end")
    expect(client.at(file.fh, op.SEEK(file.stateid, 18 * MIB, False)), "NXIO")
    expect(client.at(file.fh, op.ALLOCATE(file.stateid, 0, 20 * MIB), op.DEALLOCATE(file.stateid, 5, 10),
                     op.DEALLOCATE(file.stateid, 16 * MIB, 99 * MIB)))
    check(contents(path + "/file") == (b"x" * 5 + bytes(10) + b"x" * (MIB - 15)).ljust(20 * MIB, b"\0"),
          "ALLOCATE and DEALLOCATE")
    reader = client.open(top, "file", READ)
    for operation in (op.ALLOCATE, op.DEALLOCATE):
        expect(client.at(file.fh, operation(reader.stateid, 0, 1)), "OPENMODE")
        expect(client.at(file.fh, operation(file.stateid, ALL - 1, 5)), "INVAL", "FBIG")
    reply = expect(client.at(file.fh, op.READ_PLUS(file.stateid, 0, 5)), "OK", "NOTSUPP")
    check(reply.status != "OK" or reply.READ_PLUS.content == [(False, 0, b"xxxxx")], f"{reply}")


def past(lab):
    """Linux keeps handles and listings for as long as the server does not contradict them."""
    client, path = lab.gateways[1].v4(2), lab.path("kept")
    put_file(f"{path}/file", b"old")
    file = client.open(client.find("kept"), "file")
    os.unlink(f"{path}/file")
    again = client.open(file.fh, CLAIM_FH)  # who has it open may open it again
    client.close(again)
    client.close(file)
    expect(client.try_open(file.fh, CLAIM_FH), "STALE")  # though the trash has it
    shots = client.find("kept/.snapshots")
    before = client.attrs(shots, "change")
    lab.demo.claudefs("snapshot", "create", "/kept", "new")
    check(client.attrs(shots, "change") != before, "the list of snapshots has changed")


def test():
    lab = Lab()
    lab.export("data", "--squash", "none")
    lab.export("labelled", "--labels")
    lab.export("kept", "--squash", "none")
    lab.demo.claudefs("volume", "set", "/kept", "trash=24h")
    lab.gateway(1)
    lab.run(*((part, minor) for part in (compounds, root) for minor in (0, 1, 2)),
            *((part, minor) for part in (attributes, names, listing, opening, shares, data, locking, rebooting, lurking,
                                        acls)
              for minor in (0, 2)),
            owners, sessions, slots, xattrs, labels, copying, holes, acl_corners, past)


cluster.main(test)
