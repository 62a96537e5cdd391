# SPDX-License-Identifier: MIT
"""Who may do what through an NFS gateway: users, squashing, addresses, ports, forged handles, Kerberos and TLS."""
import atexit
import fcntl
import itertools
import os
import pwd
import re
import socket
import ssl
import struct
import subprocess
import sys

import gssapi

import cluster
from cluster import Failure, check, raises, run, wait_for
from nfs_lab import ANNA, BERT, MIB, NOBODY, TEAM, Lab, contents, put_file, same
from nfs_rpc import (AUTH_SYS, PATIENCE_S, RPCSEC_GSS, Auth, Closed, Connection, Gss, Refused, call_head, open_reply,
                     pack,
                     user)
from nfs_wire3 import (DIR, FILE_SYNC, GUARDED, MAY_DELETE, MAY_EXECUTE, MAY_EXTEND, MAY_LOOKUP, MAY_MODIFY, MAY_READ,
                       MOUNT, NFS3, SERVER_TIME, Client3, LockHost, expect, sattr)
from nfs_wire4 import ANONYMOUS, FLEX_FILES, NFS4, READ, WRITE, Client4, Owner, create, op

REALM, SERVICE, PASSWORD = "NFS.TEST", "nfs/gateway.test", "sesame"
KRB5_OID = bytes.fromhex("2a864886f712010202")
KRB5_FLAVOR = 390003  # krb5i and krb5p follow (RFC 2623)
TRUSTED = "127.0.0.7"  # only this client may use the exports `private` and `whole`
OUTSIDER = "192.0.2.1"  # no export is for it
SET_ADDRESS = 0x8916  # SIOCSIFADDR
ALL_RIGHTS = 0x3f


def outcome(call, *values):
    """A status of NFS, or why RPC refuses."""
    try:
        return call(*values).status
    except Refused as refused:
        return refused.why


def is_refused(connection, fh, auth=user(0)):
    """By both versions."""
    third = outcome(Client3(connection, auth).GETATTR, fh)
    fourth = outcome(Client4(connection, 0, auth=auth).at, fh, op.GETATTR(["size"]))
    check((third == "OK") == (fourth == "OK"), f"NFS 3 says {third}, and NFS 4 says {fourth}")
    return third != "OK"


def listed(client):
    return {entry.name
            for entry in expect(client.at(client.find(""), op.READDIR(0, bytes(8), 8192, 8192, []))).READDIR.entries}


def users3(lab):
    path, root = lab.folder("users3"), lab.gateways[1].v3()
    top, anna, bert, member = root.mount("/data/users3"), root.by(user(ANNA)), root.by(user(BERT)), root.by(user(BERT,
                                                                                                                 groups=[TEAM]))
    os.chmod(path, 0o1777)
    home = expect(anna.MKDIR(top, "home", sattr(0o700))).fh
    file, inside = anna.create(top, "file", 0o640), anna.create(home, "inside")
    os.chown(path + "/file", -1, TEAM)
    expect(anna.write(file, 0, b"hers"))
    same([os.stat(path + name)[4:6] for name in ("/home", "/home/inside")], [(ANNA, ANNA)] * 2,
         "the owner of what Anna makes")
    same([expect(who.ACCESS(file, MAY_READ | MAY_MODIFY | MAY_EXTEND | MAY_EXECUTE)).access
          for who in (anna, member, bert, root)],
         [MAY_READ | MAY_MODIFY | MAY_EXTEND, MAY_READ, 0, MAY_READ | MAY_MODIFY | MAY_EXTEND], "ACCESS to a file")
    same([expect(who.ACCESS(home, 0x1f)).access for who in (anna, bert)],
         [MAY_READ | MAY_LOOKUP | MAY_MODIFY | MAY_EXTEND | MAY_DELETE, 0], "ACCESS to a directory")
    same(member.read(file), b"hers", "a member of the group reads")
    for reply in (bert.READ(file, 0, 4), member.write(file, 0, b"x"), member.SETATTR(file, sattr(size=0), None),
                  member.SETATTR(file, sattr(atime=SERVER_TIME, mtime=SERVER_TIME), None), bert.LOOKUP(home, "inside"),
                  bert.LOOKUP(home, ".."), bert.READDIR(home, 0, bytes(8), 999),
                  bert.READDIRPLUS(home, 0, bytes(8), 999, 999),
                  bert.CREATE(home, "x", (GUARDED, sattr())), bert.REMOVE(home, "inside"),
                  bert.LINK(inside, home, "x")):
        expect(reply, "ACCES")
    for reply in (bert.SETATTR(file, sattr(0o777), None), anna.SETATTR(file, sattr(uid=BERT), None),
                  anna.SETATTR(file, sattr(gid=0), None), bert.REMOVE(top, "file"),
                  bert.RENAME(top, "file", top, "his"),
                  bert.CREATE(top, "file", (0, sattr(size=0)))):
        expect(reply, "PERM", "ACCES")
    same(contents(path + "/file"), b"hers", "what is left")
    bert.CREATE(top, "gift", (GUARDED, sattr(0o4755, 0, 0)))
    check(not os.path.exists(path + "/gift") or os.stat(path + "/gift").st_uid == BERT, "Bert makes a file of root")
    os.chmod(path + "/home", 0o704)
    page = expect(bert.READDIRPLUS(home, 0, bytes(8), 999, 999), "OK", "ACCES")
    check(page.status != "OK" or not any(entry.fh for entry in page.entries if entry.name == "inside"),
          "a listing gives handles to somebody who may not search")

    sealed = anna.create(top, "sealed", 0o400)  # RFC 1813, 4.4: her program has it open
    expect(anna.write(sealed, 0, b"x"))
    put_file(path + "/program", b"code", 0o711)
    same(bert.read(root.find(top, "program")), b"code", "who may run a program reads it")
    put_file(path + "/setuid", b"code", 0o6777, ANNA)
    expect(bert.write(root.find(top, "setuid"), 0, b"evil"))
    same(os.stat(path + "/setuid").st_mode & 0o7777, 0o777, "the mode after another user's write")
    os.chmod(path + "/file", 0o600)
    expect(member.READ(file, 0, 4), "ACCES")
    host = LockHost("127.0.0.50").connect(lab.gateways[1].address)
    check(host.lock(file, 0, 1, auth=user(BERT)).status != "GRANTED", "Bert locks a file that he cannot open")
    expect(host.lock(file, 0, 1, auth=user(ANNA)), "GRANTED")
    check(outcome(root.by(Auth()).READ, file, 0, 4) != "OK", "AUTH_NONE reads Anna's file")


def users4(lab):
    path, client = lab.folder("users4"), lab.gateways[1].v4(2)
    top, anna, bert = client.find("data/users4"), {"auth": user(ANNA)}, {"auth": user(BERT)}
    file = client.open(top, "file", how=create({"mode": 0o400}), **anna)
    expect(client.at(file.fh, op.WRITE(file.stateid, 0, FILE_SYNC, b"hers"), **anna))
    same(os.stat(path + "/file")[4:6], (ANNA, ANNA), "the owner")
    expect(client.try_open(top, "file", WRITE, **anna), "ACCES")
    expect(client.try_open(top, "file", READ, **bert), "ACCES")
    expect(client.try_open(file.fh, (4,), READ, **bert), "ACCES")
    for access in (READ, WRITE):
        expect(client.try_open(top, "file", access, how=create({"size": 0}), **bert), "ACCES", "INVAL")
    for operation in (op.READ(ANONYMOUS, 0, 4), op.WRITE(ANONYMOUS, 0, FILE_SYNC, b"x"), op.GETXATTR("a"),
                      op.SETATTR(ANONYMOUS, {"size": 0}), op.DEALLOCATE(ANONYMOUS, 0, 4), op.SEEK(ANONYMOUS, 0, True)):
        expect(client.at(file.fh, operation, **bert), "ACCES")
    his = client.open(top, "his", how=create(), **bert)
    for steal in (op.COPY(ANONYMOUS, his.stateid, 0, 0, 0, True, True, []), op.CLONE(ANONYMOUS, his.stateid, 0, 0, 0)):
        expect(client.at(file.fh, op.SAVEFH(), op.PUTFH(his.fh), steal, **bert), "ACCES")
    expect(client.at(file.fh, op.SETATTR(ANONYMOUS, {"mode": 0o777}), **bert), "PERM")
    same(expect(client.at(file.fh, op.ACCESS(ALL_RIGHTS), **bert)).ACCESS.access, 0, "Bert's rights")
    stranger = lab.gateways[1].v4(0, source="127.0.0.2", **bert)
    expect(stranger.at(file.fh, op.READ(file.stateid, 0, 4)), "ACCES", "BAD_STATEID")
    same(contents(path + "/file"), b"hers", "what is left")
    os.mkdir(path + "/home", 0o704)
    put_file(path + "/home/inside")
    page = client.at(client.find("data/users4/home"), op.READDIR(0, bytes(8), 999, 999, ["filehandle", "rdattr_error"]),
                     **bert)
    check(page.status == "ACCES" or not any("filehandle" in entry.attrs for entry in page.READDIR.entries),
          "a listing gives handles to somebody who may not search")


def squashing(lab):
    path, root = lab.folder("squashing"), lab.gateways[1].v3()
    put_file(path + "/roots", b"secret", 0o660)
    for export, uid, stored in (("squashed", 0, (NOBODY, NOBODY)), ("squashed", ANNA, (ANNA, ANNA)),
                                ("guests", BERT, (77, 78)), ("mapped", 5, (3005, 3005))):
        client = root.by(user(uid))
        top, name = root.mount(f"/{export}/squashing"), f"{export}{uid}"
        file = client.create(top, name, 0o400)
        expect(client.write(file, 0, b"the owner may"))
        same(os.stat(f"{path}/{name}")[4:6], stored, f"the owner of {name}")
        same(client.attr(file).uid, 5 if export == "mapped" else stored[0], "the owner that the client sees")
        secret = client.find(top, "roots")
        expect(client.by(user(uid, 0, [0])).READ(secret, 0, 6), "ACCES")
        same(expect(client.ACCESS(secret, ALL_RIGHTS)).access, 0, "ACCESS to a file of root")
        expect(client.SETATTR(file, sattr(uid=1), None), "OK" if export == "guests" else "PERM")  # there, 1 is 77
        same(os.stat(f"{path}/{name}").st_uid, stored[0], "the owner after chown")
    fourth = lab.gateways[1].v4(1)
    top = fourth.find("squashed/squashing")
    expect(fourth.try_open(top, "roots", READ), "ACCES")
    same(fourth.attrs(fourth.open(top, "new", how=create()).fh, "owner"), {"owner": str(NOBODY)}, "root in NFS 4")


def set_id(lab):
    """Only who is root in the cluster keeps the set-id bits of a file that he changes."""
    path, root = lab.folder("set_id") + "/file", lab.gateways[1].v3()
    for export, owner, status, left in (("data", 3005, "OK", 0o6777), ("squashed", NOBODY, "OK", 0o777),
                                        ("shifted", 3005, "PERM", 0o6777), ("shifted", 3000, "OK", 0o777),
                                        ("mapped", 3000, "OK", 0o777)):
        for change in (lambda fh: root.write(fh, 0, b"evil"), lambda fh: root.SETATTR(fh, sattr(size=1), None)):
            put_file(path, b"code", 0o6777, owner)
            expect(change(root.find(root.mount(f"/{export}/set_id"), "file")), status)
            same((os.stat(path).st_mode & 0o7777, contents(path) == b"code"), (left, status != "OK"),
                 f"the file after a change by root of {export}")


def read_only(lab):
    path, client = lab.folder("read_only"), lab.gateways[1].v3()
    put_file(path + "/file", b"text", 0o666)
    top = client.mount("/frozen/read_only")
    file = client.find(top, "file")
    same((client.read(file), expect(client.ACCESS(file, 0x2d)).access), (b"text", MAY_READ), "what is allowed")
    for reply in (client.write(file, 0, b"x"), client.SETATTR(file, sattr(0o600), None), client.REMOVE(top, "file"),
                  client.CREATE(top, "x", (GUARDED, sattr())), client.MKDIR(top, "x", sattr()),
                  client.LINK(file, top, "x"),
                  client.RENAME(top, "file", top, "x"), client.SYMLINK(top, "x", sattr(), "y")):
        expect(reply, "ROFS")
    expect(client.RENAME(client.mount("/data/read_only"), "file", top, "x"), "XDEV", "ROFS")
    fourth = lab.gateways[1].v4(2)
    same(fourth.read(fourth.open(top, "file", READ)), b"text", "NFS 4 takes a handle of NFS 3")
    expect(fourth.try_open(top, "file", WRITE), "ROFS")
    expect(fourth.at(top, op.CREATE((DIR,), "x", {})), "ROFS")
    expect(fourth.at(file, op.SETXATTR(0, "a", b"")), "ROFS")
    writer = fourth.open(fourth.find("data/read_only"), "file")
    expect(fourth.at(file, op.WRITE(writer.stateid, 0, FILE_SYNC, b"x")), "ROFS", "BAD_STATEID")
    same((os.listdir(path), contents(path + "/file")), (["file"], b"text"), "what is left")


def addresses(lab):
    gateway = lab.gateways[1]
    trusted, stranger = gateway.v3(source=TRUSTED), gateway.v3()
    private, public = trusted.mount("/private"), stranger.mount("/data")
    expect(stranger.try_mount("/private"), "ACCES", "NOENT")
    check(is_refused(stranger.connection, private) and not is_refused(trusted.connection, private), "a stolen handle")
    check("private" in listed(gateway.v4(1, source=TRUSTED)) - listed(gateway.v4(1)),
          "the root lists what a client may use")
    expect(gateway.v4(1).run(op.PUTROOTFH(), op.LOOKUP("private")), "NOENT", "ACCES")
    file = trusted.create(private, "file", 0o666)
    check(LockHost("127.0.0.51").connect(gateway.address).lock(file, 0, 1).status != "GRANTED", "a stranger locks")

    high = gateway.v3(port=0)
    check(outcome(high.try_mount, "/data") != "OK", "a user's own program mounts")
    check(is_refused(high.connection, public), "a user's own program claims to be root")
    check(not is_refused(high.connection, high.mount("/guests")), "an export for any port")


def kept_replies(lab):
    """A user's own program does not get the reply that was kept for its machine."""
    gateway = lab.gateways[1]
    top, xid = gateway.v3().mount("/data"), gateway.connect().new_xid()

    def make(**options):
        return gateway.connect(**options).call(NFS3, "MKDIR", top, "kept_replies", sattr(), xid=xid)
    same(expect(make()), make(), "a repetition from another port")
    expect(make(port=0), "ACCES")


def logging(lab):
    """Both logs tell of each refusal. A flood of one machine hides no other one, and that of many is counted."""
    def audited(pattern):
        return sum(int(act["about"].rpartition("count=")[2]) for act in lab.demo.audit()
                   if re.match("nfs-refused client=" + pattern, act.get("about", "")))

    gateway = lab.gateways[2]
    top = gateway.v3().mount("/data")
    forged = top[:-1] + bytes([top[-1] ^ 1])
    cases = (("127.0.1.1", 500, forged, user(0), "the file handle is forged"),
             ("127.0.1.2", 1, top, Auth(AUTH_SYS, b""), "its credentials are not valid"))
    for source, count, fh, auth, why in cases:
        client = gateway.v3(source=source).by(auth)
        check(all(outcome(client.GETATTR, fh) != "OK" for _ in range(count)), why)
    for source, count, _, _, why in cases:
        wait_for(lambda: audited(f"{source} .*{why}") == count and why in gateway.log(), PATIENCE_S, why)
    for machine in range(1, 101):
        expect(gateway.v3(source=f"127.0.2.{machine}").GETATTR(forged), "STALE")
    wait_for(lambda: audited(r"(127\.0\.2\.|several)") == 100, 3 * PATIENCE_S, "the refusals of many machines")


def forging(lab):
    """No handle leads out of its export, whatever is mixed into it."""
    client, trusted = lab.gateways[1].v3(), lab.gateways[1].v3(source=TRUSTED)
    put_file(lab.path("private", "secret"), b"secret", 0o666)
    put_file(lab.path("secret"), b"secret", 0o666)
    top, whole = client.mount("/data"), trusted.mount("/whole")
    own = client.create(top, "forging")
    targets = [whole, trusted.find(trusted.mount("/private"), "secret"),
               *(trusted.find(whole, path) for path in ("secret", "private", "private/secret"))]
    hidden = {os.stat(lab.path(name)).st_ino for name in ("", "secret", "private", "private/secret", ".gateways")}
    forged = set()
    for mine in (top, own):
        for theirs in targets:
            for cut in range(1, len(mine)):
                forged |= {mine[:cut] + theirs[cut:], theirs[:cut] + mine[cut:]}
        for order in ("little", "big"):
            forged |= {mine.replace(client.attr(mine).fileid.to_bytes(8, order), ino.to_bytes(8, order))
                       for ino in hidden}
        forged |= {mine[:at] + bytes([mine[at] ^ bit]) + mine[at + 1:] for at in range(len(mine))
                   for bit in (1, 2, 0x80)}
    inside = {os.stat(os.path.join(folder, name), follow_symlinks=False).st_ino
              for folder, _, files in os.walk(lab.path("data")) for name in [".", *files]}
    for fh in forged:
        try:
            reply = client.GETATTR(fh)
        except Refused:  # it names an export that wants another flavor
            continue
        check(reply.status != "OK" or reply.attr.fileid in inside - hidden,
              f"the handle {fh.hex()} leads out of the export: {reply}")
    os.mkdir(lab.path("data", "closed"), 0o700)
    put_file(lab.path("data", "closed", "letter"), b"secret")
    guessed = own.replace(*(os.stat(lab.path("data", path)).st_ino.to_bytes(8, sys.byteorder)
                            for path in ("forging", "closed/letter")))
    expect(client.by(user(BERT)).READ(guessed, 0, 6), "STALE")

    above = client.LOOKUP(top, "..")
    check(above.status != "OK" or above.fh == top, "the parent of an export")
    os.symlink("/private", lab.path("data", "way out"))
    for path in ("/", "/.gateways", "/nfs-gateways", "/gateway", "/data/..", "/data/../private", "/data/../.gateways",
                 "/data/way out/secret"):
        reply = client.try_mount(path)
        check(reply.status != "OK" or reply.fh == top, f"{path} can be mounted")
    check(not any("gateway" in name for name in listed(lab.gateways[1].v4(1))), "the gateways' key is an export")
    found = trusted.LOOKUP(whole, ".gateways")
    if found.status == "OK":
        expect(trusted.READDIR(found.fh, 0, bytes(8), 999), "ACCES")
        expect(trusted.CREATE(found.fh, "x", (GUARDED, sattr())), "ACCES")


def squatting(lab):
    """A user's own program has a client's name first, at another gateway. It gets nothing of that client."""
    put_file(lab.folder("squatting") + "/file", mode=0o666)
    squatter = lab.gateways[2].v4(0, port=0)
    client, owner = lab.gateways[1].v4(0, squatter.name), Owner()
    expect(client.lock(client.open(client.find("guests/squatting"), "file"), owner, 0, 1))
    his = squatter.open(squatter.find("guests/squatting"), "file", deny=WRITE)  # a denial is noted in the roster
    expect(squatter.lock(his, Owner(owner.name), 0, 1), "DENIED")
    expect(Client4(squatter.connection, 0, client.name).apply()(), "CLID_INUSE")


def refusing(lab):
    """One user's refused write does not make all clients write again."""
    lab.demo.claudefs("quota", "set", "/data", "--user", "1077", "bytes=1M")
    client = lab.gateways[1].v3(user(1077))
    fh = client.create(client.mount("/data"), "refusing")
    offsets = itertools.count(0, MIB)
    wait_for(lambda: client.write(fh, next(offsets), bytes(MIB)).status == "DQUOT", PATIENCE_S, "the quota")
    before = expect(client.COMMIT(fh, 0, 0)).verifier
    expect(client.write(fh, 1 << 30, bytes(MIB)), "DQUOT")
    same(expect(client.COMMIT(fh, 0, 0)).verifier, before, "the verifier after a refused write")


def removing(lab):
    """A gateway notices new exports, and those that are gone, also if it still has their keys."""
    client, fourth = lab.gateways[1].v3(), lab.gateways[1].v4(1)
    for name, keeps_key in (("brief", False), ("revoked", True)):
        lab.export(name, "--squash", "none", volume="/data")
        wait_for(lambda: client.try_mount("/" + name).status == "OK", PATIENCE_S, "the new export")
        top = client.mount("/" + name)
        file = fourth.open(top, name, how=create())
        fourth.write(file, 0, b"text")
        lab.demo.claudefs("export", "remove", name, "--keys", lab.demo.scratch if keeps_key else lab.keys)
        wait_for(lambda: client.GETATTR(top).status != "OK", PATIENCE_S, "the end of the export")
        for reply in (client.READ(file.fh, 0, 4), fourth.at(file.fh, op.READ(file.stateid, 0, 4))):
            expect(reply, "STALE", "ACCES")
        expect(client.try_mount("/" + name), "NOENT", "ACCES")
        check(name not in listed(fourth), "the root lists a removed export")
    expect(client.GETATTR(client.mount("/data")))

# ---- Kerberos


def start_kdc(folder):
    """Its keytab for gateways. The users are `daemon`, whom every Debian has, and `stranger`."""
    settings, keytab = os.path.join(folder, "krb5.conf"), os.path.join(folder, "keytab")
    put_file(settings, f"""
        [libdefaults]
        default_realm = {REALM}
        dns_lookup_kdc = false
        dns_canonicalize_hostname = false
        [realms]
        {REALM} = {{
            kdc = 127.0.0.1
            database_name = {folder}/principals
            key_stash_file = {folder}/stash
        }}
        [logging]
        default = STDERR
        """.replace("\n        ", "\n").encode())
    os.environ.update(KRB5_CONFIG=settings, KRB5_KDC_PROFILE=settings, KRB5RCACHEDIR=folder, KRB5CCNAME="MEMORY:",
                      PATH=os.environ["PATH"] + ":/usr/sbin")
    run("kdb5_util", "create", "-s", "-P", PASSWORD)
    for query in (f"addprinc -randkey {SERVICE}", f"ktadd -k {keytab} {SERVICE}", f"addprinc -pw {PASSWORD} daemon",
                  f"addprinc -pw {PASSWORD} stranger"):
        run("kadmin.local", "-q", query)
    kdc = subprocess.Popen(["krb5kdc", "-n"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    atexit.register(lambda: (kdc.kill(), kdc.wait()))
    wait_for(lambda: b":0058 " in contents("/proc/net/udp"), PATIENCE_S, "the KDC at port 88")
    return keytab


def log_in(connection, program, name, service):
    def principal(text):
        return gssapi.Name(f"{text}@{REALM}", gssapi.NameType.kerberos_principal)
    ticket = gssapi.raw.acquire_cred_with_password(principal(name), PASSWORD.encode(), usage="initiate").creds
    flags = gssapi.RequirementFlag
    return Gss(connection, program, gssapi.SecurityContext(
        name=principal(SERVICE), creds=ticket, mech=gssapi.MechType.kerberos, usage="initiate",
        flags=[flags.mutual_authentication, flags.integrity, flags.confidentiality]), service)


def kerberos(lab, service):
    path, blob, connection = lab.folder(f"kerberos{service}"), os.urandom(MIB), lab.gateways[1].connect(port=0)
    daemon = pwd.getpwnam("daemon")
    mounted = expect(lab.gateways[1].v3().try_mount("/kerberos"))
    same(sorted(mounted.flavors), [KRB5_FLAVOR, KRB5_FLAVOR + 1, KRB5_FLAVOR + 2], "the flavors of MNT")
    client = Client3(connection, log_in(connection, NFS3, "daemon", service))
    top = client.find(mounted.fh, f"kerberos{service}")
    file = client.create(top, "file", 0o600)
    expect(client.write(file, 0, blob[:-1]))
    check(client.read(file) == blob[:-1] == contents(path + "/file"), "1 MiB there and back")
    same(os.stat(path + "/file")[4:6], (daemon.pw_uid, daemon.pw_gid), "the owner")
    stranger = client.by(log_in(connection, NFS3, "stranger", service))
    expect(stranger.READ(file, 0, 1), "ACCES")
    same(stranger.attr(stranger.create(top, "his")).uid, NOBODY, "a principal without an account")

    fourth = Client4(connection, 2, auth=log_in(connection, NFS4, "daemon", service)).register()
    opened = fourth.open(top, "file")
    check(fourth.read(opened) == blob[:-1], "the same by NFS 4.2")
    expect(fourth.at(file, op.LAYOUTGET(False, FLEX_FILES, READ, 0, MIB, 1, opened.stateid, 4096)), "LAYOUTUNAVAILABLE")
    strict = fourth.run(op.PUTROOTFH(), op.LOOKUP("sealed"), op.GETFH())
    expect(strict, "OK" if service == Gss.PRIVACY else "WRONGSEC")


def flavors(lab):
    client, fourth = lab.gateways[1].v3(), lab.gateways[1].v4(1)
    top = client.mount("/kerberos")
    same(outcome(client.READDIR, top, 0, bytes(8), 999) in ("TOOWEAK", "ACCES"), True,
         "AUTH_SYS where Kerberos is wanted")
    expect(fourth.run(op.PUTROOTFH(), op.LOOKUP("kerberos")), "WRONGSEC")
    expect(fourth.at(top, op.GETATTR(["size"])), "WRONGSEC")
    wanted = [(RPCSEC_GSS, KRB5_OID, 0, service) for service in (1, 2, 3)]
    same(sorted(expect(fourth.run(op.PUTROOTFH(), op.SECINFO("kerberos"))).SECINFO.flavors), wanted, "SECINFO")
    same(sorted(expect(fourth.at(top, op.SECINFO_NO_NAME(0))).SECINFO_NO_NAME.flavors), wanted, "SECINFO_NO_NAME")
    same(expect(fourth.run(op.PUTROOTFH(), op.SECINFO("data"))).SECINFO.flavors, [(AUTH_SYS,)],
         "SECINFO without Kerberos")


def tampering(lab):
    path, connection = lab.folder("tampering"), lab.gateways[1].connect()
    gss = log_in(connection, NFS3, "daemon", Gss.INTEGRITY)
    client = Client3(connection, gss)
    top = client.find(lab.gateways[1].v3().mount("/kerberos"), "tampering")

    def removal(xid):
        return gss.seal(call_head(xid, NFS3, 12), pack("opaque text", top, "victim"))[0]

    def why(xid, message):
        connection.send(message)
        return raises(Refused, open_reply, connection.receive(xid)).why
    for name in ("victim", "vandal"):
        put_file(f"{path}/{name}")
    same(why(1, removal(1).replace(b"victim", b"vandal")), "GARBAGE_ARGS", "changed arguments")
    same(why(3, pack("u32", 3) + removal(2)[4:]), "GSS_CREDPROBLEM", "a changed head")
    late, recorded = removal(4), removal(5)
    for xid, message in ((5, recorded), (4, late)):  # out of order, within the window
        put_file(path + "/victim")
        connection.send(message)
        open_reply(connection.receive(xid))
        same(os.listdir(path), ["vandal"], "after REMOVE")
    put_file(path + "/victim")
    other = lab.gateways[1].connect()
    other.send(recorded)
    other.call(NFS3, "NULL")
    expect(client.LOOKUP(top, "victim"))
    check(5 not in other.replies, "a replayed call is answered")

    gss.step = Gss.DESTROY
    connection.call(NFS3, "NULL", auth=gss)
    gss.step = Gss.DATA
    same(outcome(client.GETATTR, top), "GSS_CREDPROBLEM", "a destroyed context")
    gss.step, gss.handle = Gss.INIT, b""
    try:
        _, body = connection.exchange(NFS3, 0, pack("opaque", b"no token"), Auth(RPCSEC_GSS, gss.credential()), 6)
        check(body[:4] == bytes(4) and body[4:8] != bytes(4), f"a context from nonsense: {body}")
    except Refused as refused:
        check(refused.why in ("REJECTEDCRED", "BADCRED", "GSS_CREDPROBLEM"), refused.why)


def tls(lab):
    gateway, authority, blob = lab.gateways[1], os.path.join(lab.demo.scratch, "tls.crt"), os.urandom(MIB)
    path, connection = lab.folder("tls"), gateway.connect().start_tls(NFS3, authority)
    same((connection.socket.version(), connection.socket.selected_alpn_protocol()), ("TLSv1.3", "sunrpc"),
         "what was agreed")
    client = Client3(connection)
    top = client.mount("/tls/tls")
    file = client.create(top, "file")
    expect(client.write(file, 0, blob))
    reads = [connection.begin(NFS3, "READ", file, 0, MIB) for _ in range(8)]
    check(all(read().data == blob for read in reads) and contents(path + "/file") == blob, "1 MiB there and back")
    fourth = Client4(gateway.connect().start_tls(NFS4, authority), 2).register()
    check(fourth.read(fourth.open(top, "file")) == blob, "the same by NFS 4.2")
    check(is_refused(gateway.connect(), file), "an export for TLS serves without it")
    expect(fourth.at(file, op.GETATTR(["size"]), connection=gateway.connect()), "WRONGSEC", "ACCES")
    check(not connection.offers_tls(NFS3), "TLS inside TLS")
    check(not gateway.connect(udp=True).offers_tls(MOUNT), "TLS by UDP")
    check(not Connection(lab.gateways[2].address).offers_tls(NFS3), "TLS without a certificate")
    raises((ssl.SSLError, ConnectionError), gateway.connect().start_tls, NFS3, authority, ssl.TLSVersion.TLSv1_2)

    injected = gateway.connect()  # somebody in the middle adds a call behind the probe
    probe = Auth(7).seal(call_head(1, NFS3, 0), b"")[0]
    removal = user(0).seal(call_head(2, NFS3, 12), pack("opaque text", top, "file"))[0]
    injected.socket.sendall(b"".join(pack("u32", 1 << 31 | len(message)) + message for message in (probe, removal)))
    try:
        injected.receive(1)
        injected.socket = ssl.create_default_context(cafile=authority).wrap_socket(injected.socket,
                                                                                   server_hostname=gateway.host)
        injected.call(NFS3, "NULL")
    except (Closed, OSError):
        pass
    if client.LOOKUP(top, "file").status != "OK":
        raise Failure("a call that came in the clear counts as one under TLS")


def kept_results(lab):
    """The results in a slot go only to a caller who could have asked for them."""
    gateway, authority = lab.gateways[1], os.path.join(lab.demo.scratch, "tls.crt")
    client = Client4(gateway.connect(source=TRUSTED).start_tls(NFS4, authority), 1).register()
    for export in ("data", "private"):
        put_file(lab.path(export, "kept_results"), b"secret")

    def secure(**options):
        return gateway.connect(**options).start_tls(NFS4, authority)

    def repeated(exports, connection):
        reads = [step for export in exports
                 for step in (op.PUTFH(client.find(export + "/kept_results")), op.READ(ANONYMOUS, 0, 6))]
        expect(client.run(*reads))
        return client.bare(op.SEQUENCE(client.session, client.sequence, 0, 0, False), connection=connection)
    for exports, connection in ((["tls"], gateway.connect(source=TRUSTED)), (["data"], secure(source=TRUSTED, port=0)),
                                (["private"], secure()), (["private", "data"], secure()),
                                (["data", "private"], secure())):
        expect(repeated(exports, connection), "SEQ_FALSE_RETRY")
    for exports, connection in ((["tls"], secure()), (["private", "data"], secure(source=TRUSTED))):
        same(expect(repeated(exports, connection)).READ.data, b"secret", "a repetition on another connection")


def outsiders(lab):
    """A machine without an export cannot use a session. Its own machine can, and so hears that its export is gone."""
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, SET_ADDRESS,
                    struct.pack("16sH2x4s16x", b"lo:1", socket.AF_INET, socket.inet_aton(OUTSIDER)))
    gateway = lab.gateways[1]
    expect(gateway.v4(1).run(connection=gateway.connect(source=OUTSIDER)), "ACCES")
    lab.export("outside", volume="/data", clients=OUTSIDER)
    wait_for(lambda: gateway.v3(source=OUTSIDER).try_mount("/outside").status == "OK", PATIENCE_S, "the new export")
    client = gateway.v4(1, source=OUTSIDER)
    top = client.find("outside")
    lab.demo.claudefs("export", "remove", "outside", "--keys", lab.keys)
    wait_for(lambda: client.at(top).status == "STALE", PATIENCE_S, "the end of the export")


def test():
    lab = Lab()
    lab.export("data", "--squash", "none")
    lab.export("private", "--squash", "none", clients=TRUSTED)
    lab.export("whole", volume="/", clients=TRUSTED + "/32,10.0.0.0/8")
    for name, *options in (("squashed",), ("guests", "--squash", "all:77:78", "--any-port"),
                           ("mapped", "--idmap", "0:3000:100"),
                           ("shifted", "--idmap", "0:3000:100", "--squash", "none"),
                           ("frozen", "--read-only", "--squash", "none"), ("kerberos", "--sec", "krb5,krb5i,krb5p"),
                           ("sealed", "--sec", "krb5p"), ("tls", "--tls")):
        lab.export(name, *options, volume="/data")
    key, certificate = (os.path.join(lab.demo.scratch, name) for name in ("tls.key", "tls.crt"))
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj",
        "/CN=gateway",
        "-addext", "subjectAltName=IP:127.0.0.11", "-keyout", key, "-out", certificate)
    lab.gateway(1, "--keytab", start_kdc(lab.demo.scratch), "--tls-cert", certificate, "--tls-key", key)
    lab.gateway(2)
    lab.run(users3, users4, squashing, set_id, read_only, addresses, kept_replies, forging, squatting, refusing,
            (kerberos, Gss.NONE), (kerberos, Gss.INTEGRITY), (kerberos, Gss.PRIVACY), flavors, tampering, tls,
            kept_results, logging, outsiders, removing)


cluster.main(test)
