# SPDX-License-Identifier: MIT
"""NFS 3 through a gateway: libnfs' tools, and each procedure with its errors, compared with what a FUSE mount shows."""
import os
import socket
import stat
import struct
import subprocess

import cluster
from cluster import check, raises, run, wait_for
from nfs_lab import ANNA, GATEWAY, MIB, Lab, contents, put_file, same
from nfs_rpc import (AUTH_SYS, PATIENCE_S, ROOT, Connection, Refused, call_head, frame, of_universal, open_reply, pack,
                     unpack, user)
from nfs_wire3 import (CHR, DATA_SYNC, DIR, EXCLUSIVE, FIFO, FILE_SYNC, GUARDED, LNK, MOUNT, NFS3, NLM, NSM, PORTMAP,
                       REG, RPCBIND, SERVER_TIME, SOCK, UNCHECKED, UNSTABLE, expect, sattr)
from nfs_wire4 import ANONYMOUS, NFS4, op
from web import Metrics

TYPES = {stat.S_IFREG: REG, stat.S_IFDIR: DIR, stat.S_IFCHR: CHR, stat.S_IFLNK: LNK, stat.S_IFSOCK: SOCK,
         stat.S_IFIFO: FIFO}
TCP, UDP = 6, 17


def begin(lab, name):
    """A client, and a new directory by its handle and by its path."""
    path, client = lab.folder(name), lab.gateways[1].v3()
    return client, client.mount("/data/" + name), path


def agree(attr, path):
    local = os.lstat(path)
    times = [divmod(ns, 10**9) for ns in (local.st_mtime_ns, local.st_ctime_ns)]
    same((attr.type, attr.mode, attr.nlink, attr.uid, attr.gid, attr.size, attr.fileid, attr.rdev, attr.mtime,
          attr.ctime),
         (TYPES[stat.S_IFMT(local.st_mode)], stat.S_IMODE(local.st_mode), local.st_nlink, local.st_uid, local.st_gid,
          local.st_size, local.st_ino, (os.major(local.st_rdev), os.minor(local.st_rdev)), *times), path)


def tools(lab, version):
    path, data = lab.folder(f"tools{version}"), os.urandom(5 * MIB + 17)
    source, copy = (os.path.join(lab.demo.scratch, f"{name}{version}") for name in ("source", "copy"))

    def url(name):
        return f"nfs://{lab.gateways[1].host}/data/tools{version}{name}?version={version}"
    written = data if version == 3 else data[:3000]  # by NFS 4, libnfs 4.0.0 cannot encode more (its pull request 319)
    put_file(source, written)
    run("nfs-cp", source, url("/large"))
    check(contents(path + "/large") == written, "the mount reads what nfs-cp wrote")
    put_file(path + "/large", data)
    run("nfs-cp", url("/large"), copy)
    check(contents(copy) == data, "nfs-cp reads it back")
    put_file(path + "/small", b"a line\n", 0o640, ANNA)
    same(run("nfs-cat", url("/small")), "a line\n", "nfs-cat")
    rows = {line.split()[-1]: line.split()[:-1] for line in run("nfs-ls", url("")).splitlines()}
    same(rows["small"], ["-rw-r-----", "1", str(ANNA), str(ANNA), "7"], "nfs-ls")
    same(rows["large"][-1], str(len(data)), "the size in nfs-ls")
    check(subprocess.run(["nfs-cat", url("/absent")], capture_output=True, check=False).returncode != 0, "no such file")


def programs(lab):
    gateway = lab.gateways[1]
    for udp in (False, True):
        ports, connection = Connection((gateway.host, 111), udp=udp), gateway.connect(udp=udp)
        for program in (NFS3, NFS4, MOUNT, NLM, NSM):
            served = not udp or program.number != NFS3.number
            same(ports.call(PORTMAP, "GETPORT", (*program[:2], UDP if udp else TCP, 0)).port, 2049 * served,
                 program[:2])
            if served:
                connection.call(program, "NULL")
        same(ports.call(PORTMAP, "GETPORT", (100099, 1, TCP, 0)).port, 0, "the port of an unknown program")
        for version in (3, 4):
            found = ports.call(RPCBIND._replace(version=version), "GETADDR", MOUNT.number, 3, "udp" if udp else "tcp",
                               "", "")
            same(of_universal(found.address), gateway.address, "GETADDR")
    ports = Connection((gateway.host, 111))
    check((NFS3.number, 3, TCP, 2049) in ports.call(PORTMAP, "DUMP").mapping, "DUMP lists NFS 3")
    same(ports.call(PORTMAP, "SET", (NFS3.number, 3, TCP, 666)).done, False, "a stranger redirects NFS")

    connection = gateway.connect()
    same(raises(Refused, connection.call, NFS3._replace(number=100099), "NULL").why, "PROG_UNAVAIL",
         "a strange program")
    refused = raises(Refused, connection.call, NFS3._replace(version=2), "NULL")
    same((refused.why, refused.versions), ("PROG_MISMATCH", (3, 4)), "NFS 2")
    same(raises(Refused, connection.exchange, NFS3, 22, b"", ROOT, 1).why, "PROC_UNAVAIL", "procedure 22")
    same(raises(Refused, connection.exchange, NFS3, 1, b"", ROOT, 2).why, "GARBAGE_ARGS", "GETATTR of nothing")
    connection.send(ROOT.seal(call_head(3, NFS3, 0, rpc_version=3), b"")[0])
    refused = raises(Refused, open_reply, connection.receive(3))
    same((refused.why, refused.versions), ("RPC_MISMATCH", (2, 2)), "RPC 3")


def mounting(lab):
    client, top, path = begin(lab, "mounting")
    put_file(path + "/file")
    reply = expect(client.try_mount("/data"))
    same(reply.flavors, [AUTH_SYS], "the flavors")
    check(len(reply.fh) <= 64, "a handle of NFS 3 has 64 bytes at most")
    agree(client.attr(reply.fh), lab.path("data"))
    same(client.find(reply.fh, "mounting"), top, "MNT and LOOKUP give one handle")
    same(client.mount("/data//mounting/"), top, "slashes do not count")
    same(lab.gateways[1].v3(udp=True).mount("/data"), reply.fh, "MNT by UDP")
    expect(client.try_mount("/data/absent"), "NOENT")
    expect(client.try_mount("/data/mounting/file/x"), "NOTDIR")
    expect(client.try_mount("/absent"), "NOENT", "ACCES")
    call = client.connection.call
    same([export.path for export in call(MOUNT, "EXPORT").exported], ["/data"], "EXPORT")
    same(raises(Refused, lab.gateways[1].connect(udp=True).call, MOUNT, "EXPORT").why, "PROC_UNAVAIL", "EXPORT by UDP")
    call(MOUNT, "DUMP")
    call(MOUNT, "UMNT", "/data")
    call(MOUNT, "UMNTALL")

    room, local = expect(client.FSSTAT(top)), os.statvfs(path)
    same(room.tbytes // local.f_frsize, local.f_blocks, "the size of the file system")
    check(0 < room.abytes <= room.fbytes <= room.tbytes and room.afiles <= room.ffiles <= room.tfiles, f"{room}")
    info = expect(client.FSINFO(top))
    check(min(info.rtmax, info.wtmax) >= MIB and info.properties == 0x1b and info.maxfilesize >= 1 << 40, f"{info}")
    same(expect(client.PATHCONF(top))[3:], (local.f_namemax, True, True, False, True), "PATHCONF")


def creating(lab):
    client, top, path = begin(lab, "creating")
    made = expect(client.CREATE(top, "file", (GUARDED, sattr(0o640))))
    agree(made.attr, path + "/file")
    same(made.attr.mode, 0o640, "the mode")
    agree(client.attr(top), path)
    check(made.wcc.after in (None, client.attr(top)), "the directory's attributes after CREATE")
    expect(client.CREATE(top, "file", (GUARDED, sattr(0o600))), "EXIST")
    put_file(path + "/file", b"text", 0o640)
    again = expect(client.CREATE(top, "file", (UNCHECKED, sattr(0o600))))
    same((again.fh, again.attr.size), (made.fh, 4), "UNCHECKED of a file that exists")
    same(expect(client.CREATE(top, "file", (UNCHECKED, sattr(size=0)))).attr.size, 0, "UNCHECKED with a size")
    once = expect(client.CREATE(top, "once", (EXCLUSIVE, b"\xff2345678"))).fh
    same(expect(lab.gateways[2].v3().CREATE(top, "once", (EXCLUSIVE, b"\xff2345678"))).fh, once, "EXCLUSIVE, repeated")
    expect(client.CREATE(top, "once", (EXCLUSIVE, b"87654321")), "EXIST")

    agree(expect(client.MKDIR(top, "dir", sattr(0o750))).attr, path + "/dir")
    expect(client.MKDIR(top, "dir", sattr()), "EXIST")
    expect(client.CREATE(top, "dir", (UNCHECKED, sattr())), "EXIST", "ISDIR")
    link = expect(client.SYMLINK(top, "link", sattr(0o777), "../a target"))
    agree(link.attr, path + "/link")
    same((expect(client.READLINK(link.fh)).target, os.readlink(path + "/link")), ("../a target",) * 2, "the target")
    expect(client.READLINK(made.fh), "INVAL")
    for name, what in (("fifo", (FIFO, sattr(0o600))), ("socket", (SOCK, sattr(0o600))),
                       ("null", (CHR, sattr(0o666), (1, 3)))):
        attr = expect(client.MKNOD(top, name, what)).attr
        same((attr.type, attr.rdev), (what[0], what[2] if what[2:] else (0, 0)), name)
        agree(attr, f"{path}/{name}")
    expect(client.MKNOD(top, "regular", (REG,)), "BADTYPE")
    expect(client.by(user(ANNA)).MKNOD(top, "disk", (CHR, sattr(0o666), (1, 1))), "PERM", "ACCES")

    for name in ("x" * 255, b"\xff\xfe not UTF-8"):
        client.create(top, name)
        check(os.fsencode(name) in os.listdir(path.encode()), f"the mount lists {name}")
    expect(client.CREATE(top, "x" * 256, (GUARDED, sattr())), "NAMETOOLONG")
    expect(client.CREATE(made.fh, "below", (GUARDED, sattr())), "NOTDIR")
    before = sorted(os.listdir(path))
    for name in ("", ".", "..", "dir/x", "a\0b"):
        expect(client.CREATE(top, name, (GUARDED, sattr())), "ACCES", "INVAL", "EXIST")
        expect(client.MKDIR(top, name, sattr()), "ACCES", "INVAL", "EXIST")
    same((sorted(os.listdir(path)), os.listdir(path + "/dir")), (before, []), "bad names make nothing")


def naming(lab):
    client, top, path = begin(lab, "naming")
    os.makedirs(path + "/dir/inner")
    put_file(path + "/file", b"one")
    put_file(path + "/other", b"two")
    found = expect(client.LOOKUP(top, "file"))
    agree(found.attr, path + "/file")
    file, folder, other = found.fh, client.find(top, "dir"), client.find(top, "other")
    same((client.find(folder, "."), client.find(folder, "..")), (folder, top), "the dots")
    expect(client.LOOKUP(top, "absent"), "NOENT")
    expect(client.LOOKUP(file, "x"), "NOTDIR")
    expect(client.LOOKUP(top, "x" * 256), "NAMETOOLONG")

    expect(client.LINK(file, folder, "second"))
    same(client.attr(file).nlink, 2, "links")
    agree(client.attr(file), path + "/dir/second")
    expect(client.LINK(file, top, "other"), "EXIST")
    expect(client.LINK(folder, top, "loop"), "PERM", "ISDIR", "INVAL")
    expect(client.RENAME(folder, "second", top, "other"))
    same((contents(path + "/other"), os.listdir(path + "/dir")), (b"one", ["inner"]), "after RENAME")
    expect(client.GETATTR(other), "STALE")
    expect(client.RENAME(top, "absent", top, "x"), "NOENT")
    expect(client.RENAME(top, "file", top, "dir"), "ISDIR", "EXIST")
    expect(client.RENAME(top, "dir", top, "file"), "NOTDIR", "EXIST")
    expect(client.RENAME(top, "dir", client.find(folder, "inner"), "x"), "INVAL")
    os.rename(path + "/dir/inner", path + "/moved")
    same(client.find(top, "moved/.."), top, "the parent of a directory that the mount moved")
    expect(client.RENAME(top, "moved", folder, "inner"))

    expect(client.RMDIR(top, "dir"), "NOTEMPTY")
    expect(client.RMDIR(top, "file"), "NOTDIR")
    expect(client.RMDIR(folder, "."), "INVAL")
    expect(client.REMOVE(top, "dir"), "ISDIR", "PERM")
    expect(client.REMOVE(top, "absent"), "NOENT")
    expect(client.REMOVE(top, "file"))
    same(client.read(file), b"one", "a handle lives as long as a name")
    expect(client.REMOVE(top, "other"))
    expect(client.RMDIR(folder, "inner"))
    expect(client.RMDIR(top, "dir"))
    same(os.listdir(path), [], "what is left")
    expect(client.GETATTR(file), "STALE")
    wait_for(lambda: client.READ(file, 0, 1).status == "STALE", PATIENCE_S, "the mount to let go of it")
    expect(client.write(file, 0, b"x"), "STALE")
    expect(client.CREATE(folder, "x", (GUARDED, sattr())), "STALE", "NOENT")
    for fh in (b"", b"abc", bytes(len(top)), top + b"more"):
        expect(client.GETATTR(fh), "BADHANDLE", "STALE")


def setting(lab):
    client, top, path = begin(lab, "setting")
    put_file(path + "/file", b"0123456789")
    file = client.find(top, "file")
    after = expect(client.SETATTR(file, sattr(0o4711, ANNA, 7, 4, (2, (5, 6)), (2, (0xfffffff0, 8))), None)).wcc.after
    same((after.uid, after.gid, after.size, after.atime, after.mtime), (ANNA, 7, 4, (5, 6), (0xfffffff0, 8)), "SETATTR")
    agree(after, path + "/file")
    expect(client.SETATTR(file, sattr(0o600), (1, 2)), "NOT_SYNC")
    same(client.attr(file).mode, after.mode, "the mode after a guard that failed")
    after = expect(client.SETATTR(file, sattr(0o600, size=8, mtime=SERVER_TIME), after.ctime)).wcc.after
    check(abs(after.mtime.seconds - after.ctime.seconds) <= 1, f"the server's time: {after}")
    same(contents(path + "/file"), b"0123\0\0\0\0", "cut and grown")
    expect(client.SETATTR(top, sattr(size=0), None), "ISDIR", "INVAL")
    expect(client.SETATTR(file, sattr(size=(1 << 64) - 1), None), "FBIG", "INVAL")
    expect(client.SETATTR(file, sattr(), None))


def data(lab):
    client, top, path = begin(lab, "data")
    file, blob = client.create(top, "file"), os.urandom(MIB)
    same(expect(client.READ(file, 0, 10))[2:], (0, True, b""), "READ of an empty file")
    verifiers = set()
    for offset, stable in ((0, FILE_SYNC), (4 * MIB - 77, DATA_SYNC), (9 * MIB + 1, UNSTABLE)):
        written = expect(client.write(file, offset, blob, stable))
        check(written.length == MIB and written.committed >= stable, f"{written}")
        same(written.wcc.after.size, offset + MIB, "the size after WRITE")
        verifiers.add(written.verifier)
        check(client.read(file, offset) == blob, f"READ at {offset}")
    same({expect(client.COMMIT(file, 0, 0)).verifier}, verifiers, "one verifier")
    check(contents(path + "/file") == blob.ljust(4 * MIB - 77, b"\0") + blob.ljust(5 * MIB + 78, b"\0") + blob,
          "the mount")
    agree(client.attr(file), path + "/file")
    end = 10 * MIB + 1
    for offset, count, wanted in ((end - 5, 4, (4, False, blob[-5:-1])), (end - 5, 5, (5, True, blob[-5:])),
                                  (end - 5, 99, (5, True, blob[-5:])), (end + 7, 9, (0, True, b"")),
                                  (2 * MIB, 3, (3, False, bytes(3))), (0, 0, (0, False, b""))):
        same(expect(client.READ(file, offset, count))[2:], wanted, f"READ of {count} at {offset}")
    check(0 < len(client.read(file, 0, 0xffffffff)) <= expect(client.FSINFO(top)).rtmax, "READ of 4 GiB is cut")
    same(expect(client.write(file, 20 * MIB, b"")).length, 0, "WRITE of nothing")
    same(client.attr(file).size, end, "the size after WRITE of nothing")
    expect(client.write(file, (1 << 64) - 2, b"wraps"), "FBIG", "INVAL")
    expect(client.READ(top, 0, 1), "ISDIR", "INVAL")
    expect(client.write(top, 0, b"x"), "ISDIR", "INVAL")
    expect(client.READ(expect(client.SYMLINK(top, "link", sattr(), "file")).fh, 0, 1), "INVAL")

    pieces = client.create(top, "pieces")
    calls = [client.connection.begin(NFS3, "WRITE", pieces, index << 14, 1 << 14, UNSTABLE,
                                     blob[index << 14:][:1 << 14])
             for index in reversed(range(64))]
    for call in calls:
        expect(call())
    expect(client.COMMIT(pieces, 0, 0))
    check(contents(path + "/pieces") == blob, "64 writes at once")

    message = ROOT.seal(call_head(9, NFS3, 6), pack("opaque u64 u32", file, 0, 5))[0]
    client.connection.socket.sendall(frame(message[:3], False) + frame(message[3:50], False) + frame(message[50:]))
    same(unpack(NFS3.procedures["READ"][2], open_reply(client.connection.receive(9))[1]).data, blob[:5],
         "three fragments")


def listing(lab):
    client, top, path = begin(lab, "listing")
    names = {f"{index:03}" + "x" * (index % 50) for index in range(300)}
    for name in names:
        put_file(f"{path}/{name}", name.encode())

    def entries(procedure, *sizes, between=None):
        cookie, verifier, pages = 0, bytes(8), 0
        while True:
            asked = lab.gateways[1 + pages % 2].v3()  # a cookie is good at every gateway
            page = expect(getattr(asked, procedure)(top, cookie, verifier, *sizes))
            check(page.entries or page.eof, "a page is empty")
            size = 104 + sum(24 + -(-len(entry.name) // 4) * 4 + (96 + len(entry.fh) if sizes[1:] else 0)
                             for entry in page.entries)
            check(size <= sizes[-1], f"a page of {size} bytes where {sizes[-1]} were allowed")
            yield from (entry for entry in page.entries if entry.name not in (".", ".."))
            if page.eof:
                return
            cookie, verifier, pages = page.entries[-1].cookie, page.verifier, pages + 1
            if between:
                between(page.entries[-1].name)
    plain = list(entries("READDIR", 1024))
    same(sorted((entry.name, entry.fileid) for entry in plain),
         sorted((one.name, one.inode()) for one in os.scandir(path)), "READDIR")
    rich = list(entries("READDIRPLUS", 4096, 8192))
    same(sorted(entry.name for entry in rich), sorted(names), "READDIRPLUS")
    for entry in rich[::20]:
        agree(entry.attr, f"{path}/{entry.name}")
        same(client.read(entry.fh), entry.name.encode(), "a handle of READDIRPLUS")
    shrinking = entries("READDIR", 1024, between=lambda name: os.unlink(f"{path}/{name}"))
    same(sorted(entry.name for entry in shrinking), sorted(names), "a listing whose cookies name removed files")
    expect(client.READDIR(top, 0, bytes(8), 16), "TOOSMALL")
    expect(client.READDIR(rich[-1].fh, 0, bytes(8), 1024), "NOTDIR")


def retransmitting(lab):
    """A call that comes again has its first answer, also on a new connection from the same port."""
    client, top, path = begin(lab, "retransmitting")
    calls = [("CREATE", top, "a", (GUARDED, sattr(0o644))), ("MKDIR", top, "d", sattr(0o755)),
             ("SYMLINK", top, "s", sattr(), "a"), ("RENAME", top, "a", top, "b"), ("REMOVE", top, "b"),
             ("RMDIR", top, "d")]
    for name, *values in calls:
        xid, port = client.connection.new_xid(), client.connection.socket.getsockname()[1]
        first = expect(getattr(client, name)(*values, xid=xid))
        same(getattr(client, name)(*values, xid=xid), first, f"{name} again")
        client.connection.close()
        client = lab.gateways[1].v3(port=port)
        same(getattr(client, name)(*values, xid=xid), first, f"{name} after a reconnect")
        expect(getattr(client, name)(*values), "EXIST", "NOENT")
    expect(lab.gateways[1].v3(source="127.0.0.2").RMDIR(top, "d", xid=xid), "NOENT")
    expect(client.RMDIR(top, "e", xid=xid), "NOENT")
    same(os.listdir(path), ["s"], "what is left")

    message = frame(ROOT.seal(call_head(7, NFS3, 12), pack("opaque text", top, "s"))[0])
    client.connection.socket.sendall(message * 2)  # the second comes while the first is at work
    same(struct.unpack_from(">I", open_reply(client.connection.receive(7))[1]), (0,), "REMOVE, twice at once")


def counts(lab):
    samples = Metrics(f"http://{lab.gateways[1].host}:9100/metrics").samples
    return {(name, *labels.values()): value for name, labels, value in samples if name.startswith("nfs_")}


def writing_once(lab, version):
    """A write comes again while it is at work. If both were served, the slower one could undo the client's next write."""
    client, top, _ = begin(lab, f"once{version}")
    fh, blob = client.create(top, "file"), bytes(777)
    program, name, *values = (NFS3, "WRITE", fh, 0, len(blob), FILE_SYNC, blob) if version == 3 else (
        NFS4, "COMPOUND", b"", 0, [op.PUTFH(fh), op.WRITE(ANONYMOUS, 0, FILE_SYNC, blob)])
    procedure, takes, gives = program.procedures[name]
    before = counts(lab)
    client.connection.socket.sendall(frame(ROOT.seal(call_head(7, program, procedure), pack(takes, *values))[0]) * 2)
    for _ in range(2):
        expect(unpack(gives, open_reply(client.connection.receive(7))[1]))
    same([value - before[key] for key, value in counts(lab).items() if "writ" in key[0]], [len(blob)], "bytes written")


def metrics(lab):
    client, top, _ = begin(lab, "metrics")
    file = client.create(top, "a-secret-name")
    before = counts(lab)
    for _ in range(17):
        expect(client.write(file, 0, bytes(1000)))
    after = counts(lab)
    grown = {key: value - before.get(key, 0) for key, value in after.items() if value != before.get(key, 0)}
    check({17, 17000} <= set(grown.values()), f"17 writes of 1000 bytes count as {grown}")
    check("secret" not in str(after), "the metrics tell a name")


def starting(lab):
    """A gateway that cannot serve says why, and ends."""
    argv = lab.gateways[1].argv
    for words, text in ((argv, "2049"), (argv[:3] + ["--keys", lab.demo.scratch + "/absent"], "export add"),
                        ([GATEWAY, "--lease", "soon"], "soon"), ([GATEWAY, "--listen", "nowhere:x"], "nowhere")):
        done = subprocess.run(words, capture_output=True, text=True, timeout=60, check=False)
        check(done.returncode > 0 and text in done.stderr, f"{words[1:]}: exit code {done.returncode}, {done.stderr}")


def registering(lab):
    """If the machine has an rpcbind, the gateway calls it from a port that only root has."""
    with socket.create_server(("127.0.0.13", 111)), socket.create_server(("127.0.0.1", 111)) as rpcbind:
        rpcbind.settimeout(PATIENCE_S)
        with subprocess.Popen([*lab.gateways[2].argv[:-1], "127.0.0.13:2049"], stderr=subprocess.DEVNULL) as gateway:
            try:
                _, (_, port) = rpcbind.accept()
            finally:
                gateway.kill()
    check(port < 1024, f"it comes from port {port}")


def test():
    lab = Lab()
    lab.export("data", "--squash", "none")
    lab.gateway(1, "--metrics", "127.0.0.11:9100")
    lab.gateway(2)
    lab.run(programs, mounting, creating, naming, setting, data, listing, retransmitting, (tools, 3), (tools, 4),
            (writing_once, 3), (writing_once, 4), metrics, starting, registering)


cluster.main(test)
