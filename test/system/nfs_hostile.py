# SPDX-License-Identifier: MIT
"""Peers that lie, flood or do not read cost an NFS gateway bounded memory, and keep nobody else out."""
import contextlib
import os
import random
import resource
import select
import socket

import cluster
from cluster import check, memory_bytes, note, raises, wait_for
from nfs_lab import MIB, Lab, put_file, same
from nfs_rpc import (AUTH_SYS, LAST_FRAGMENT, PATIENCE_S, ROOT, Auth, Closed, Refused, call_head, frame, pack,
                     put, read_record, user)
from nfs_wire3 import (CHR, FILE_SYNC, GUARDED, LNK, MOUNT, NFS3, NLM, NSM, PORTMAP, RPCBIND, UNSTABLE, expect, sattr)
from nfs_wire4 import (ALL, ANONYMOUS, BACK, BOTH, CALLBACK_AUTH, FLEX_FILES, FORE, NFS4, READ, WRITE, Client4, create,
                       op)

# 96 MiB of records, and 256 calls with their data and their replies. Each flood offers or asks for 1 GiB and more.
MEMORY_MAX = 640 * MIB
STRANGER = "127.0.0.66"
ODD_WORDS = (0, 1, 2, 3, 7, 64, 255, 256, 4097, 1 << 20, 0x7fffffff, 0x80000000, 0xfffffffc, 0xffffffff)


def message_of(program, name, *values, xid=1):
    procedure, takes, _ = program.procedures[name]
    return ROOT.seal(call_head(xid, program, procedure), pack(takes, *values))[0]


def serves_others(lab):
    gateway = lab.gateways[1]
    client = gateway.v3()
    top = client.mount("/data")
    expect(client.write(client.create(top, os.urandom(8).hex()), 0, bytes(MIB)))
    same(len(client.read(client.find(top, "large"))), MIB, "a read of somebody else")
    gateway.v4(1).leave()
    used = memory_bytes(gateway.process.pid)
    check(used < MEMORY_MAX, f"the gateway has had {used // MIB} MiB")


def pour(connections, data):
    """Send the data on each, until all is sent or nothing more is taken."""
    left = {connection.socket: memoryview(data) for connection in connections}
    for stream in left:
        stream.setblocking(False)
    while left:
        waiter = select.poll()
        for stream in left:
            waiter.register(stream, select.POLLOUT)
        ready = {fd for fd, _ in waiter.poll(200)}
        if not ready:
            return
        for stream in [stream for stream in left if stream.fileno() in ready]:
            try:
                left[stream] = left[stream][stream.send(left[stream]):]
            except ConnectionError:
                left[stream] = b""
            if not left[stream]:
                del left[stream]


@contextlib.contextmanager
def crowd(lab, count, port=None):
    connections = [lab.gateways[1].connect(source=STRANGER, port=port) for _ in range(count)]
    for connection in connections:  # the kernel's memory is not the point
        connection.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 16)
    try:
        yield connections
    finally:
        for connection in connections:
            connection.close()


def records(lab):
    gateway = lab.gateways[1]
    for what, data in (("2 GiB", put("u32", 0xffffffff) + bytes(100)), ("HTTP", b"GET / HTTP/1.1\r\n\r\n"),
                       ("fragments without end", frame(bytes(MIB // 2), False) * 16)):
        connection = gateway.connect()
        with contextlib.suppress(ConnectionError):
            connection.socket.sendall(data)
        with contextlib.suppress(Closed):
            check(not read_record(connection.socket), f"{what} is answered")
    null = message_of(NFS3, "NULL")
    for udp in (False, True):
        for data in [null[:size] for size in range(0, len(null), 3)] + [pack("xid:u32 reply:u32", 1, 1) + bytes(16)]:
            connection = gateway.connect(port=0, udp=udp)
            connection.send(data)
            connection.close()
    for auth in (Auth(99), Auth(AUTH_SYS, b"abc"), Auth(AUTH_SYS, bytes(404)), user(0, 0, range(64)),
                 Auth(6, bytes(20))):
        raises(Refused, gateway.connect().call, NFS3, "GETATTR", b"", auth=auth)
    with crowd(lab, 1) as connections:
        pour(connections, frame(b"", False) * 250000)
        serves_others(lab)


def lengths(lab):
    """Counts that promise more than the message has, and compounds that ask for more than a reply holds."""
    client = lab.gateways[1].v4(0)
    fh, huge = client.find("data/large"), put("u32", 0x3fffffff)
    for arguments in (huge, pack("opaque u32", b"", 0) + huge, *(
            pack("opaque minor:u32 operation[]", b"", 0, [op.PUTFH(fh), tail]) for tail in (
                put("u32", 9) + huge, put("u32", 15) + huge, put("u32", 22) + huge,
                op.WRITE(ANONYMOUS, 0, 0, b"")[:-4] + huge, op.SETATTR(ANONYMOUS, {"acl": []})[:-4] + huge))):
        try:
            _, body = client.connection.exchange(NFS4, 1, arguments, ROOT, client.connection.new_xid())
            check(body[:4] != bytes(4), f"{arguments.hex()} succeeds")
        except Refused as refused:
            same(refused.why, "GARBAGE_ARGS", arguments.hex())
    expect(client.at(fh, *[op.READ(ANONYMOUS, 0, MIB)] * 12), "RESOURCE")
    with contextlib.suppress(Refused):
        expect(client.at(fh, *[op.GETFH()] * 200000), "RESOURCE")
    check(expect(client.at(client.find("data"), op.READDIR(0, bytes(8), 0xffffffff, 0xffffffff, ["size"]))).READDIR.eof,
          "READDIR of 4 GiB")
    third = lab.gateways[1].v3()
    with contextlib.suppress(Refused):
        reply = third.WRITE(third.create(third.mount("/data"), "short"), 0, MIB, FILE_SYNC, b"four")
        check(reply.status != "OK" or reply.length <= 4, "WRITE takes bytes from behind its message")
    greedy = Client4(lab.gateways[1].connect(), 1).register(fore=(0, *[0xffffffff] * 5, []))
    check(greedy.fore.slots * greedy.fore.cached < 64 * MIB and greedy.fore.request < 4 * MIB,
          f"a session gets {greedy.fore}")
    serves_others(lab)


def samples(lab, client):
    """Right calls of all programs. client has a session, whose SEQUENCE is put before those that are bytes in a list."""
    top, old = client.find("data/mutants"), lab.gateways[1].v4(0)
    file, old_file = client.open(top, "file", how=create()), old.open(top, "file")
    fh, stateid, lock = file.fh, file.stateid, ("host", file.fh, b"owner", 1, 0, 10)
    attrs = {"mode": 0o666, "owner": "0", "time_modify_set": (1, (1, 1)),
             "acl": [(0, 0, 7, "EVERYONE@"), (1, 0x40, 2, "5")]}
    plain = [(NFS3, "SETATTR", fh, sattr(0o666, 0, 0, 9000, (2, (1, 1))), None), (NFS3, "LOOKUP", top, "file"),
             (NFS3, "READ", fh, 0, 100), (NFS3, "WRITE", fh, 0, 4, UNSTABLE, b"data"), (NFS3, "COMMIT", fh, 0, 4),
             (NFS3, "CREATE", top, "new", (GUARDED, sattr(0o600))), (NFS3, "SYMLINK", top, "link", sattr(), "target"),
             (NFS3, "MKNOD", top, "node", (CHR, sattr(), (1, 3))), (NFS3, "RENAME", top, "new", top, "newer"),
             (NFS3, "READDIRPLUS", top, 0, bytes(8), 512, 1024), (NFS3, "READDIR", top, 0, bytes(8), 512),
             (MOUNT, "MNT", "/data/mutants"), (PORTMAP, "GETPORT", (100003, 3, 6, 0)),
             (RPCBIND, "GETADDR", 100003, 3, "tcp", "", ""),
             (NLM, "LOCK", b"c", False, True, lock, False, 1), (NLM, "TEST", b"c", True, lock),
             (NLM, "UNLOCK", b"c", lock),
             (NSM, "NOTIFY", "host", 3)]
    plain += [(NFS4, "COMPOUND", b"", minor, operations) for minor, *operations in (
        (0, op.SETCLIENTID(bytes(8), b"mutant", 1, ("tcp", "127.0.0.1.0.9"), 1)),
        (0, op.PUTFH(top), op.OPEN(0, BOTH, 0, (old.clientid, b"mutant"), create(attrs), (0, "other"))),
        (0, op.PUTFH(fh),
         op.LOCK(READ, False, 50, 1, (True, old_file.owner.seqid, old_file.stateid, 0, (old.clientid, b"mutant")))),
        (1, op.EXCHANGE_ID(bytes(8), b"mutant 1", 0, 0, [("domain", "name", (0, 0))])),
        (1, op.CREATE_SESSION(client.clientid, 2, 0, FORE, BACK, 1, CALLBACK_AUTH)))]
    in_session = [[op.PUTFH(top), operation] for operation in (
        op.CREATE((LNK, "target"), "link4", attrs), op.READDIR(0, bytes(8), 512, 1024, ["size", "acl", "filehandle"]),
        op.OPEN(0, BOTH, 0, (0, b"mutant"), (1, (3, bytes(8), {"mode": 0o600})), (0, "once")), op.SECINFO("file"))]
    in_session += [[op.PUTFH(fh), op.SAVEFH(), operation] for operation in (
        op.SETATTR(stateid, attrs), op.VERIFY({"size": 1, "owner": "0"}), op.GETATTR(["acl", "size", "sec_label"]),
        op.READ(stateid, 0, 100), op.WRITE(stateid, 0, UNSTABLE, b"data"), op.SEEK(stateid, 0, True),
        op.LOCK(WRITE, False, 99, 1, (True, 0, stateid, 0, (0, b"mutant"))), op.LOCKT(READ, 0, ALL, (0, b"x")),
        op.DEALLOCATE(stateid, 0, 1), op.COPY(stateid, stateid, 0, 100, 10, True, True, []),
        op.CLONE(stateid, stateid, 0, 8192, 4096),
        op.SETXATTR(0, "name", b"value"), op.LISTXATTRS(0, 100), op.TEST_STATEID([stateid]),
        op.LAYOUTGET(False, FLEX_FILES, WRITE, 0, MIB, 1, stateid, 4096),
        op.GETDEVICEINFO(bytes(16), FLEX_FILES, 99, [1]),
        op.LAYOUTCOMMIT(0, 1, False, stateid, 0, (1, 1), FLEX_FILES, b""),
        op.LAYOUTRETURN(False, FLEX_FILES, 3, (1, 0, ALL, stateid, b"")))]
    return plain, in_session


def mutants(lab):
    """Each word of each sample becomes an odd one, and each sample ends early. Every such call gets an answer."""
    lab.folder("mutants")
    seed = int(os.environ.get("SEED", "1"))
    draw, client, count = random.Random(seed), lab.gateways[1].v4(2), 0
    plain, in_session = samples(lab, client)

    def changed(data):
        for at in range(0, len(data), 4):
            for word in draw.sample(ODD_WORDS, 2):
                yield data[:at] + put("u32", word) + data[at + 4:]
        yield from (data[:at] for at in draw.sample(range(0, len(data), 4), 3))
    for program, name, *values in plain:
        procedure, takes, _ = program.procedures[name]
        for arguments in changed(pack(takes, *values)):
            count += 1
            with contextlib.suppress(Refused):
                client.connection.exchange(program, procedure, arguments, ROOT, client.connection.new_xid())
    for *before, operation in in_session:
        # The time of a DEALLOCATE or a COPY grows with its range, as on a mount. So the file gets small again.
        expect(client.at(client.find("data/mutants/file"), op.SETATTR(ANONYMOUS, {"size": 9000})))
        for arguments in changed(operation[4:] + bytes(8)):
            count += 1
            with contextlib.suppress(Refused):
                check(client.once(*before, operation[:4] + arguments).status != "SEQ_MISORDERED", "the slot is lost")
    note(f"{count} changed calls, with SEED={seed}")
    serves_others(lab)


def not_reading(lab):
    fh = lab.gateways[1].v4(0).find("data/large")
    with crowd(lab, 48) as connections:
        pour(connections, b"".join(frame(message_of(NFS3, "READ", fh, 0, MIB, xid=xid)) for xid in range(1, 201)))
        serves_others(lab)


def not_finishing(lab):
    """Records that lack their end, from ports that no export admits."""
    with crowd(lab, 1000, port=0) as connections:
        pour(connections, put("u32", LAST_FRAGMENT | MIB) + bytes(MIB - 1))
        serves_others(lab)
        waiter = select.poll()
        for connection in connections:
            waiter.register(connection.socket, select.POLLIN)
        check(len(waiter.poll(0)) < 800, "others have to wait until the strangers were thrown out")


def hoarding(lab):
    """One machine makes clients and sessions without end. An older client keeps its state."""
    honest = lab.gateways[1].v4(1)
    file = honest.open(honest.find("data"), "large", READ)
    connection = lab.gateways[1].connect(source=STRANGER, port=0)
    for batch in range(60):
        calls = [connection.begin(NFS4, "COMPOUND", b"", 1,
                                  [op.EXCHANGE_ID(bytes(8), b"%01000d" % (100 * batch + index), 0, 0, [])])
                 for index in range(100)]
        for call in calls:
            call()
    hoarder = lab.gateways[1].v4(1, source=STRANGER)
    made = [hoarder.create_session(hoarder.identity.sequence + 1 + index, (0, *[0xffffffff] * 5, []))
            for index in range(200)]
    check(made[-1].status != "OK" or hoarder.run().status == "BADSESSION", "a client keeps sessions without end")
    same(len(honest.read(file)), MIB, "a read of the older client")
    serves_others(lab)


def test():
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    lab = Lab()
    lab.export("data", "--squash", "none")
    put_file(lab.path("data", "large"), os.urandom(MIB))
    gateway = lab.gateway(1)

    def descriptors():
        return len(os.listdir(f"/proc/{gateway.process.pid}/fd"))
    lab.run_parts(records, lengths, mutants, hoarding, not_reading, not_finishing)
    wait_for(lambda: descriptors() < 100, PATIENCE_S, "the gateway to close what its peers have closed")
    note(f"the gateway has had {memory_bytes(gateway.process.pid) // MIB} MiB at most")
    lab.run()


cluster.main(test)
