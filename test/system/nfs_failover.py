# SPDX-License-Identifier: MIT
"""Gateways die: their clients go on elsewhere or after a restart, with their opens and locks. And pNFS, whose
layouts come back when a node dies."""
import concurrent.futures
import os
import select
import socket
import subprocess
import threading
import time

import cluster
from cluster import check, wait_for
from nfs_lab import ANNA, BERT, MIB, Lab, LocalLocks, contents, meanwhile, put_file, same, stopped
from nfs_rpc import PATIENCE_S, Connection, of_universal, unpack, user
from nfs_wire3 import FILE_SYNC, NFS3, NLM, UNSTABLE, Client3, LockHost, expect, next_of, patiently
from nfs_wire4 import (ALL, ANONYMOUS, FF_DEVICE, FF_LAYOUT, FLEX_FILES, NO_DELEGATION, READ, WRITE, Client4, Owner,
                       create, op)

SESSION_S = 10  # the cluster keeps the session of a dead gateway so long
CLAIM_PREVIOUS = (1, 0)
OBJECT, OBJECTS = 4 * MIB, 60  # so many that each node has one
PNFS_MDS = 0x20000
TELLERS_MAX = 64  # machines that a gateway tells of its restart at a time


class Holder:
    """A client of NFS 4 with an open file, of which it has locked ten bytes."""

    def __init__(self, gateway, minor, folder, offset):
        self.client, self.offset, self.owner = gateway.v4(minor), offset, Owner()
        self.file = self.client.open(self.client.find("data/" + folder), "file")
        expect(self.client.lock(self.file, self.owner, offset, 10))

    def thief(self, gateway):
        """Another user, who wants its name."""
        return Client4(gateway.connect(), self.client.minor, self.client.name, auth=user(BERT))

    def move(self, gateway):
        """It learns that its state is lost, and reclaims it."""
        client, old = self.client, self.file
        client.connection = gateway.connect()
        if client.minor == 0:
            expect(client.at(old.fh, op.READ(old.stateid, 0, 1)), "STALE_STATEID")
            expect(client.run(op.RENEW(client.clientid)), "STALE_CLIENTID")
        else:
            expect(client.run(), "BADSESSION")
            expect(patiently(lambda: client.create_session(client.identity.sequence + 1)), "STALE_CLIENTID")
        expect(self.thief(gateway).apply()(), "CLID_INUSE")
        client.register(complete=False)
        if client.minor > 0:
            expect(self.thief(gateway).exchange_id(), "CLID_INUSE")
        self.file, self.owner = client.open(old.fh, CLAIM_PREVIOUS, owner=Owner(old.owner.name)), Owner(self.owner.name)
        expect(client.lock(self.file, self.owner, self.offset, 10, reclaim=True))

    def complete(self):
        if self.client.minor > 0:
            expect(self.client.run(op.RECLAIM_COMPLETE(False)))

    def finish(self, local):
        self.client.write(self.file, self.offset, b"still mine")
        check(not local.is_free(self.offset, 10), "a reclaimed lock does not hold")
        self.client.unlock(self.file, self.owner, self.offset, 10)
        check(local.is_free(self.offset, 10), "a reclaimed lock stays after LOCKU")
        self.client.close(self.file)


def restarting(lab):
    """Grace ends when the last known client is back, and long before its time."""
    gateway = lab.gateway(4, "--node", 99)
    with LocalLocks(lab.folder("restarting") + "/file") as local:
        holders = [Holder(gateway, minor, "restarting", 10 * minor) for minor in (1, 2)]
        gateway.v4(1).leave()
        third, fh = gateway.v3(), holders[0].file.fh
        before = expect(third.write(fh, 100, b"safe", FILE_SYNC)).verifier, expect(third.write(fh, 200, b"unsafe",
                                                                                               UNSTABLE)).verifier
        gateway.end()
        gateway.start()
        gateway.await_event("nfs-grace-begins")
        third = gateway.v3()
        check(expect(third.COMMIT(fh, 0, 0)).verifier not in before, "the verifier stays after a restart")
        same(third.read(fh, 100, 4), b"safe", "a write with FILE_SYNC")
        stranger = Client4(gateway.connect(), 1).register(complete=False)
        expect(stranger.try_open(fh, CLAIM_PREVIOUS), "NO_GRACE")
        for holder in holders:
            check("nfs-grace-ends" not in gateway.log(), "grace ends before all are back")
            holder.move(gateway)
            holder.complete()
        gateway.await_event("nfs-grace-ends")
        expect(holders[0].client.try_open(fh, CLAIM_PREVIOUS), "NO_GRACE")
        for holder in holders:
            holder.finish(local)


def notifying(lab):
    """A host with locks of NLM hears of a restart, and reclaims them."""
    gateway = lab.gateway(5, "--node", 99)
    with LocalLocks(lab.folder("notifying") + "/file") as local:
        host, other = (LockHost(f"127.0.0.5{number}").connect(gateway.address) for number in (1, 2))
        fh = gateway.v3().find(gateway.v3().mount("/data/notifying"), "file")
        expect(host.lock(fh, 0, 10), "GRANTED")
        states = []
        for _ in range(2):
            gateway.end()
            gateway.start()
            while (state := next_of(host.notices, "SM_NOTIFY").state) in states:
                pass  # a notice may come twice
            states.append(state)
            check(not local.is_free(0, 10), "the mount gets the lock before its owner is back")
            expect(other.connect(gateway.address).lock(fh, 0, 10), "DENIED", "GRACE")
            expect(other.lock(fh, 0, 10, reclaim=True), "DENIED", "GRACE", "NOLOCKS")
            expect(host.connect(gateway.address).lock(fh, 0, 10, reclaim=True), "GRANTED")
        check(states[0] < states[1] and all(state % 2 for state in states), f"the states of NSM: {states}")
        check(not local.is_free(0, 10), "a reclaimed lock does not hold")
        expect(host.unlock(fh, 0, 10), "GRANTED")
        check(local.is_free(0, 10), "a reclaimed lock stays after UNLOCK")


def notifying_twice(lab):
    """A gateway dies before a machine has reclaimed its lock there. The next one tells that machine, too."""
    gateway = lab.gateway(8, "--node", 99)
    third = gateway.v3()
    fh = third.create(third.mount("/data"), "notifying twice")
    slow, other = (LockHost(f"127.0.0.5{number}").connect(gateway.address) for number in (3, 4))
    expect(slow.lock(fh, 0, 10), "GRANTED")
    gateway.end()
    gateway.start()
    state = next_of(slow.notices, "the first notice").state
    expect(other.connect(gateway.address).lock(fh, 10, 10), "GRANTED")  # the roster now has this gateway's address
    gateway.end()
    gateway.start()
    while next_of(slow.notices, "the second notice").state == state:
        pass  # a notice may come twice
    expect(slow.connect(gateway.address).lock(fh, 0, 10, reclaim=True), "GRANTED")
    gateway.end()


def notifying_all(lab):
    """Machines that do not answer keep no other one from hearing of a restart."""
    gateway = lab.gateway(7, "--node", 99)
    third = gateway.v3()
    fh = third.create(third.mount("/data"), "notifying all")
    hosts = [f"127.0.1.{number}" for number in range(1, TELLERS_MAX + 9)]
    locks = [gateway.connect(source=host).begin(NLM, "LOCK", b"", False, True, (host, fh, b"", 1, index, 1), False, 1)
             for index, host in enumerate(hosts)]
    for lock in locks:
        expect(lock(), "GRANTED")
    gateway.end()
    portmappers = [socket.create_server((host, 111)) for host in hosts]  # they answer nothing
    gateway.start()
    wait_for(lambda: len(select.select(portmappers, [], [], 0)[0]) == len(hosts), PATIENCE_S, "a call to each machine")
    gateway.end()

# ---- layouts


def layout_get(client, file, iomode, offset=0, length=ALL, stateid=None, most=1 << 16, kind=FLEX_FILES):
    return client.at(file.fh, op.LAYOUTGET(False, kind, iomode, offset, length, 1, stateid or file.stateid, most))


def data_server(client, layout):
    """Its address, the file's handle there, and the credential."""
    stripe, mirrors, _, _ = unpack(FF_LAYOUT, layout.body)
    same((layout.type, stripe, [len(mirror) for mirror in mirrors]), (FLEX_FILES, 0, [1]), "one mirror with one server")
    server = mirrors[0][0]
    device = unpack(FF_DEVICE,
                    expect(client.run(op.GETDEVICEINFO(server.device, FLEX_FILES, 4096, []))).GETDEVICEINFO.body)
    same(([version[:2] for version in device.versions], device.addresses[0].netid), ([(3, 0)], "tcp"),
         "how it is spoken to")
    return of_universal(device.addresses[0].address), server.fhs[0], user(int(server.user), int(server.group))


def large_file(lab, client, name):
    put_file(lab.path("data", name), b"x" * MIB, 0o600, ANNA)
    os.truncate(lab.path("data", name), OBJECTS * OBJECT)
    return client.open(client.find("data"), name, READ | WRITE | NO_DELEGATION)


def layouts(lab):
    client = lab.gateways[1].v4(2, callbacks=True, auth=user(ANNA))
    check(client.identity.flags & PNFS_MDS, "the gateway is no metadata server")
    file = large_file(lab, client, "layouts")
    same(client.attrs(file.fh, "fs_layout_types"), {"fs_layout_types": [FLEX_FILES]}, "the types")
    given = expect(layout_get(client, file, WRITE, 0, OBJECTS * OBJECT)).LAYOUTGET
    same([layout[:3] for layout in given.layouts], [(index * OBJECT, OBJECT, WRITE) for index in range(OBJECTS)],
         "the segments")
    servers = [data_server(client, layout) for layout in given.layouts]
    same({address for address, _, _ in servers}, {lab.gateways[number].address for number in (1, 2, 3)},
         "the data servers")
    connections = {address: Connection(address) for address, _, _ in servers}
    for index, (address, fh, auth) in enumerate(servers):
        expect(Client3(connections[address], auth).write(fh, index * OBJECT + 7, b"object %02d" % index, UNSTABLE))
    for address, (_, fh, auth) in {server[0]: server for server in servers}.items():
        expect(Client3(connections[address], auth).COMMIT(fh, 0, 0))
    for address, connection in connections.items():
        same([Client3(connection, auth).read(fh, index * OBJECT + 7, 9) for index in range(OBJECTS)],
             [b"object %02d" % index for index in range(OBJECTS)], f"all offsets at {address}")

    end = OBJECTS * OBJECT
    more = expect(layout_get(client, file, WRITE, end + 5, 10, given.stateid)).LAYOUTGET
    same((more.stateid, more.layouts[0][:2]), ((given.stateid.seqid + 1, given.stateid.other), (end, OBJECT)),
         "a layout behind the end")
    address, fh, auth = data_server(client, more.layouts[0])
    expect(Client3(connections[address], auth).write(fh, end + 5, b"tail"))
    committed = expect(client.at(file.fh, op.LAYOUTCOMMIT(end, OBJECT, False, more.stateid, end + 8, None, FLEX_FILES,
                                                          b""), op.GETATTR(["size"])))
    same((committed.GETATTR.attrs["size"], os.stat(lab.path("data", "layouts")).st_size), (end + 9,) * 2, "the size")
    with open(lab.path("data", "layouts"), "rb") as local:
        same(os.pread(local.fileno(), 9, 5 * OBJECT + 7), b"object 05", "the mount reads it")

    device = unpack(FF_LAYOUT, more.layouts[0].body).mirrors[0][0].device
    least = expect(client.run(op.GETDEVICEINFO(device, FLEX_FILES, 8, [])), "TOOSMALL").GETDEVICEINFO.least
    expect(client.run(op.GETDEVICEINFO(device, FLEX_FILES, least, [])))
    expect(client.run(op.GETDEVICEINFO(b"\xee" * 16, FLEX_FILES, 4096, [])), "NOENT")
    expect(client.at(file.fh, op.LAYOUTSTATS(0, ALL, more.stateid, (1, 1), (1, 1), device, FLEX_FILES, b"")), "OK",
           "NOTSUPP")
    expect(client.at(file.fh, op.LAYOUTERROR(0, ALL, more.stateid, [(device, "NXIO", 25)])), "OK", "NOTSUPP")
    returned = client.at(file.fh, op.LAYOUTRETURN(False, FLEX_FILES, 3, (1, 0, ALL, more.stateid, bytes(8))))
    same(expect(returned).LAYOUTRETURN.stateid, None, "the stateid after the last layout")
    expect(layout_get(client, file, READ, stateid=more.stateid), "BAD_STATEID")

    expect(layout_get(client, file, READ, kind=1), "UNKNOWN_LAYOUTTYPE", "LAYOUTUNAVAILABLE")
    expect(layout_get(client, file, 3), "BADIOMODE")
    expect(layout_get(client, file, READ, length=0), "INVAL")
    expect(layout_get(client, file, READ, stateid=ANONYMOUS), "BAD_STATEID")
    expect(layout_get(client, file, READ, most=16), "TOOSMALL")
    few = expect(layout_get(client, file, READ, OBJECT + 1, most=500))
    check(few.LAYOUTGET.layouts[0].offset == OBJECT and few.size < 600, f"as many segments as fit: {few}")
    top = client.find("data")
    reader = client.open(top, "layouts", READ | NO_DELEGATION)
    client.close(file)
    expect(layout_get(client, reader, WRITE), "OPENMODE", "BADIOMODE")
    for name, data in (("empty", b""), ("small", bytes(4096))):
        put_file(lab.path("data", name), data, 0o600, ANNA)
        expect(layout_get(client, client.open(top, name, READ | NO_DELEGATION), READ), "LAYOUTUNAVAILABLE")
    small = client.open(top, "small", READ | WRITE | NO_DELEGATION)
    expect(layout_get(client, small, WRITE), "LAYOUTUNAVAILABLE")
    expect(layout_get(client, small, WRITE, OBJECT))
    new = client.open(top, "new", READ | WRITE | NO_DELEGATION, how=create())
    client.write(new, 0, bytes(1 << 16), UNSTABLE)  # the gateway keeps it back, so the servers still have a small file
    expect(layout_get(client, new, WRITE))
    expect(client.run(op.LAYOUTRETURN(False, FLEX_FILES, 3, (3,))))


def losing_a_node(lab):
    client = lab.gateways[1].v4(1, callbacks=True)
    file = large_file(lab, client, "recalled")
    given = expect(layout_get(client, file, WRITE, 0, OBJECTS * OBJECT)).LAYOUTGET
    lost = lab.gateways[3].address
    check(lost in {data_server(client, layout)[0] for layout in given.layouts}, "node 3 has no object")
    lab.demo.kill(3)
    kind, told = next_of(client.calls, "the recall of layouts")
    same((kind, told.type), ("LAYOUTRECALL", FLEX_FILES), "the callback")
    if told.recall.what == 1:
        same((told.recall.fh, told.recall.stateid), (file.fh, (given.stateid.seqid + 1, given.stateid.other)),
             "what is recalled")
        expect(client.at(file.fh, op.LAYOUTRETURN(False, FLEX_FILES, 3, (1, 0, ALL, told.recall.stateid, bytes(8)))))
    else:
        expect(client.at(file.fh, op.LAYOUTRETURN(False, FLEX_FILES, 3, (told.recall.what,))))
    stale = lab.gateways[3].v3()
    same(stale.read(file.fh, 0, 3), b"xxx", "the data server of the dead node forwards")

    def avoids_it():
        reply = expect(layout_get(client, file, WRITE, 0, OBJECTS * OBJECT), "OK", "LAYOUTTRYLATER", "RECALLCONFLICT")
        if reply.status != "OK":
            return False
        expect(client.run(op.LAYOUTRETURN(False, FLEX_FILES, 3, (3,))))
        return lost not in {data_server(client, layout)[0] for layout in reply.LAYOUTGET.layouts}
    wait_for(avoids_it, PATIENCE_S, "layouts without node 3", 0.1)


def moving(lab):
    """Clients of a dead gateway come late to another one. All the time, a mount and another client try their locks.
    To fill that time, the parts above run meanwhile."""
    doomed, heir, enough = lab.gateway(6, "--node", 99), lab.gateways[2], threading.Event()
    path = lab.folder("moving") + "/file"
    with LocalLocks(path) as local:
        holders = [Holder(doomed, minor, "moving", 10 * minor) for minor in (0, 1)]
        for holder in holders:
            expect(holder.thief(heir).apply()(), "CLID_INUSE")
        rival = heir.v4(1)
        rivals_file = rival.open(rival.find("data/moving"), "file")

        def steal():
            while not enough.wait(0.05):
                for holder in holders:
                    check(not local.lock(holder.offset, 10),
                          "the mount gets the lock of a client whose gateway is dead")
                    expect(rival.lock(rivals_file, Owner(), holder.offset, 10), "DENIED", "GRACE")
        thief = meanwhile(steal)
        doomed.end()
        late = time.monotonic() + SESSION_S + 2
        lab.run_parts(layouts, restarting, notifying, notifying_twice, notifying_all)
        concurrent.futures.wait([thief], late - time.monotonic())
        liar = Client4(heir.connect(source="127.0.0.2"), 1).register(complete=False)
        expect(liar.try_open(rivals_file.fh, CLAIM_PREVIOUS), "NO_GRACE")
        for holder in holders:
            holder.move(heir)
        expect(holder.client.lock(holder.file, Owner(), 0, 10, reclaim=True), "RECLAIM_BAD", "RECLAIM_CONFLICT",
               "NO_GRACE")
        holder.complete()
        enough.set()
        thief.result(PATIENCE_S)
        for holder in holders:
            holder.finish(local)
    same(contents(path), b"still mine" * 2, "what they wrote")


def losing_an_address(lab):
    """Writes wait at two gateways, and one of these loses its address. That one ends, so its write never happens."""
    address = "192.0.2.1"
    subprocess.run(["ip", "address", "add", address + "/32", "dev", "lo"], check=True)
    put_file(lab.folder("lost") + "/file", b"newnew")
    doomed, other = lab.gateway(9, "--node", 98, host=address), lab.gateways[1]
    clients = [gateway.v3(source="127.0.0.1") for gateway in (doomed, other)]
    fh = clients[0].find(clients[0].mount("/data/lost"), "file")
    with stopped(*lab.demo.pids(mount=False)):
        writes = [client.connection.begin(NFS3, "WRITE", fh, 3 * index, 3, FILE_SYNC, b"old")
                  for index, client in enumerate(clients)]
        clients[0].connection.call(NFS3, "NULL")  # so the write has arrived
        subprocess.run(["ip", "address", "delete", address + "/32", "dev", "lo"], check=True)
        same(doomed.process.wait(PATIENCE_S), os.EX_TEMPFAIL, "the exit code of a gateway without its address")
    doomed.end()
    check(f"{address}:2049" in doomed.log().split("has lost an address")[1], "the gateway does not name the address")
    expect(writes[1]())
    same(contents(lab.path("data", "lost", "file")), b"newold", "the file")


def test():
    lab = Lab()
    lab.export("data", "--squash", "none")
    for node in lab.demo.nodes():
        lab.gateway(node, "--node", node)
    lab.run(moving, losing_an_address, losing_a_node)


cluster.main(test)
