# SPDX-License-Identifier: MIT
"""Two NFS gateways and a FUSE mount on one file: contents, delegations, locks, trunking, and silent clients."""
import concurrent.futures
import contextlib
import fcntl
import itertools
import os
import shutil
import subprocess
import time

import cluster
from cluster import Failure, check, wait_for
from nfs_lab import MIB, Lab, LocalLocks, contents, meanwhile, put_file, same, stopped
from nfs_rpc import PATIENCE_S, user
from nfs_wire3 import DIR, FILE_SYNC, NFS3, NLM, NSM, UNSTABLE, LockHost, expect, next_of, sattr
from nfs_wire4 import ALL, ANONYMOUS, BOTH, NFS4, NO_DELEGATION, READ, WRITE, Client4, Owner, create, op

SHORT_LEASE_S = 4  # of gateway 3
RECALL_S = 0.9  # a little less than the cluster waits for a delegation
REVOKED_RECALLABLE = 0x40
OLD_RANGES_MAX = 250  # of an owner in a file, at format level 2
LINK_CALLS_MAX = 48  # of one connection at a time


def coherence(lab):
    """What one has closed, all others read."""
    path, third, fourth = lab.folder("coherence") + "/file", lab.gateways[1].v3(), lab.gateways[2].v4(2)
    top = third.mount("/data/coherence")
    fh = third.create(top, "file")

    def write3(data):
        expect(third.SETATTR(fh, sattr(size=0), None))
        expect(third.write(fh, 0, data, UNSTABLE))
        expect(third.COMMIT(fh, 0, 0))

    def write4(data):
        file = fourth.open(top, "file", WRITE, how=create({"size": 0}))
        fourth.write(file, 0, data, UNSTABLE)
        expect(fourth.at(fh, op.COMMIT(0, 0)))
        fourth.close(file)

    def read4():
        file = fourth.open(top, "file", READ)
        data = fourth.read(file)
        fourth.close(file)
        return data
    for size, write in zip(itertools.cycle((10, MIB, 5000, 5000)),
                           [write3, write4, lambda data: put_file(path, data)] * 4):
        data = os.urandom(size)
        write(data)
        same((third.attr(fh).size, fourth.attrs(fh, "size")["size"]), (size, size), "the size at both gateways")
        same([third.read(fh) == data, read4() == data, contents(path) == data], [True] * 3,
             f"who reads {size} new bytes")
    expect(third.LOOKUP(top, "new"), "NOENT")
    expect(fourth.at(top, op.SAVEFH(), op.RENAME("file", "new")))
    same(third.find(top, "new"), fh, "a name that the other gateway made")
    expect(third.LOOKUP(top, "file"), "NOENT")


def running(lab):
    """Nobody writes to a program that runs on a mount. It runs as soon as its writer has committed, or closed."""
    path, third, fourth = lab.folder("running") + "/cat", lab.gateways[1].v3(), lab.gateways[2].v4(2)
    top, program = third.mount("/data/running"), contents(shutil.which("cat"))
    fh = third.create(top, "cat")
    os.chmod(path, 0o755)
    expect(third.write(fh, 0, program, UNSTABLE))
    expect(third.COMMIT(fh, 0, 0))
    with subprocess.Popen([path], stdin=subprocess.PIPE):
        expect(third.write(fh, 0, program[:4]), "IO")  # so Linux's server says ETXTBSY
        expect(third.SETATTR(fh, sattr(size=0), None), "IO")
        check(third.read(fh) == program, "the program, for a reader")
    file = fourth.open(top, "cat", WRITE)
    same(cluster.outcome(lambda: subprocess.run([path, os.devnull], check=True)), "ETXTBSY", "a program that is open")
    fourth.close(file)
    subprocess.run([path, os.devnull], check=True)


def readers(lab):
    """Who only reads a program does not keep it from running, even if the gateway has opened it for writing before."""
    path, third, fourth = lab.folder("readers"), lab.gateways[1].v3(), lab.gateways[2].v4(2)
    top, program, outcomes = third.mount("/data/readers"), contents(shutil.which("cat")), {}

    def run(name):
        outcomes[name] = cluster.outcome(lambda: subprocess.call([f"{path}/{name}", os.devnull]))

    file = fourth.open(top, "downgraded", BOTH, how=create({"mode": 0o755}))
    fourth.write(file, 0, program)
    downgrade = op.OPEN_DOWNGRADE(file.stateid, file.owner.next(), READ, 0)
    file.stateid = expect(fourth.at(file.fh, downgrade)).OPEN_DOWNGRADE.stateid
    run("downgraded")
    check(fourth.read(file) == program, "the program, after the downgrade")
    file = fourth.open(top, "downgraded", BOTH, owner=file.owner)
    same(cluster.outcome(lambda: subprocess.call([path + "/downgraded"])), "ETXTBSY", "a program that is written again")
    fourth.close(file)

    file = fourth.open(top, "made", READ, how=create({"mode": 0o755}))
    put_file(path + "/made", program, 0o755)
    run("made")
    fourth.close(file)

    fh, host = third.create(top, "locked", 0o755), LockHost("127.0.0.68").connect(lab.gateways[1].address)
    expect(third.write(fh, 0, program))
    expect(host.lock(fh, 0, 1, exclusive=False), "GRANTED")
    run("locked")
    expect(host.lock(fh, 0, 1), "GRANTED")
    same(cluster.outcome(lambda: subprocess.call([path + "/locked", os.devnull])), "ETXTBSY", "a program with an exclusive lock")
    expect(host.unlock(fh, 0, 0), "GRANTED")

    os.link(path + "/locked", path + "/shared")
    expect(host.lock(fh, 0, 2), "GRANTED")
    expect(host.lock(fh, 0, 1, exclusive=False), "GRANTED")
    same(cluster.outcome(lambda: subprocess.call([path + "/shared", os.devnull])), "ETXTBSY", "a program with both kinds of locks")
    expect(host.lock(fh, 1, 1, exclusive=False), "GRANTED")
    run("shared")
    expect(host.lock(fh, 0, 1), "GRANTED")
    same(cluster.outcome(lambda: subprocess.call([path + "/shared", os.devnull])), "ETXTBSY", "a program that is locked again")
    expect(host.unlock(fh, 0, 0), "GRANTED")
    same(outcomes, dict.fromkeys(outcomes, 0), "programs that have readers")


def delegated(client, top, name):
    """An open file with a delegation. A gateway may try the way back first."""
    files = []

    def got():
        files.append(client.open(top, name, READ))
        return files[-1].delegation or client.close(files[-1])
    wait_for(got, PATIENCE_S, f"a delegation of {name}")
    return files[-1]


def within_patience(attempt):
    """The cluster waits only so long for a delegation. So a failure counts only if this machine was fast enough.
    attempt gets a suffix for its names."""
    deadline = time.monotonic() + PATIENCE_S
    for number in itertools.count():
        begun = time.monotonic()
        try:
            return attempt(f" #{number}")
        except Failure:
            if time.monotonic() < begun + RECALL_S or time.monotonic() > deadline:
                raise


def recall_by(holder, top, path, name, change):
    put_file(f"{path}/{name}", b"old")
    file = delegated(holder, top, name)
    holder.close(file)
    changing = meanwhile(change, name)
    while (told := next_of(holder.calls, f"the recall by {name}"))[1].fh != file.fh:
        pass  # of an earlier attempt
    same((told[0], told[1].stateid), ("RECALL", file.delegation), f"the recall by {name}")
    same(expect(holder.at(file.fh, op.READ(file.delegation, 0, 3))).READ.data, b"old", f"a read before {name}")
    check(not concurrent.futures.wait([changing], 0.03).done, f"{name} does not wait for the delegation")
    place, claim = (file.fh, (5, file.delegation)) if holder.minor else (top, (2, file.delegation, name))
    claimed = holder.open(place, claim, READ)
    expect(holder.at(file.fh, op.DELEGRETURN(file.delegation)))
    changing.result(PATIENCE_S)
    same(holder.read(claimed), b"new" if name.startswith("write") else b"old", f"a read after {name}")
    expect(holder.at(file.fh, op.READ(file.delegation, 0, 3)), "BAD_STATEID")
    holder.close(claimed)


def recalls(lab, minor):
    """Nobody changes a file before its delegation is back."""
    path, holder = lab.folder(f"recalls{minor}"), lab.gateways[1].v4(minor, callbacks=True)
    top = holder.find(f"data/recalls{minor}")

    def overwrite(name):
        with open(f"{path}/{name}", "r+b") as file:
            file.write(b"new")
    changes = [("write", overwrite), ("chmod", lambda name: os.chmod(f"{path}/{name}", 0o600)),
               ("rename", lambda name: os.rename(f"{path}/{name}", f"{path}/{name} moved")),
               ("unlink", lambda name: os.unlink(f"{path}/{name}"))]
    for number in (1, 2):
        third, fourth = lab.gateways[number].v3(source="127.0.0.2"), lab.gateways[number].v4(1, source="127.0.0.2")
        changes += [
            (f"write {number}", lambda name, by=third: expect(by.write(by.find(top, name), 0, b"new"))),
            (f"write after open {number}", lambda name, by=fourth: by.write(by.open(top, name, WRITE), 0, b"new")),
            (f"chmod {number}", lambda name, by=third: expect(by.SETATTR(by.find(top, name), sattr(0o600), None))),
            (f"rename {number}", lambda name,
             by=fourth: expect(by.at(top, op.SAVEFH(), op.RENAME(name, name + " moved")))),
            (f"unlink {number}", lambda name, by=third: expect(by.REMOVE(top, name)))]
    for name, change in changes:
        within_patience(lambda suffix: recall_by(holder, top, path, name + suffix, change))


def idle(lab):
    """A delegation is all that a gateway has. The gateway still recalls it before it removes the file."""
    path, gateway = lab.folder("idle"), lab.gateway(6)
    holder, third = gateway.v4(1, callbacks=True), gateway.v3(source="127.0.0.2")
    top = holder.find("data/idle")
    put_file(path + "/file", b"old")
    file = delegated(holder, top, "file")
    holder.close(file)
    removing = meanwhile(third.REMOVE, top, "file")
    next_of(holder.calls, "the recall")
    same(os.listdir(path), ["file"], "the names before the delegation is back")
    expect(holder.at(file.fh, op.DELEGRETURN(file.delegation)))
    expect(removing.result(PATIENCE_S))


def granting(lab):
    path, gateway = lab.folder("granting"), lab.gateways[1]
    one, two, far = gateway.v4(1, callbacks=True), gateway.v4(0, callbacks=True), lab.gateways[2].v4(2, callbacks=True)
    top = one.find("data/granting")
    for name in ("file", "busy", "unwanted"):
        put_file(f"{path}/{name}", b"text")
    files = {client: delegated(client, top, "file") for client in (one, two, far)}
    same((contents(path + "/file"), gateway.v3().read(files[one].fh)), (b"text", b"text"), "others read")
    check(all(client.calls.empty() for client in files), "a reader causes a recall")
    for minor in (0, 1):
        same(gateway.v4(minor).open(top, "file", READ).delegation, None, "a delegation without a way back")
    same(one.open(top, "unwanted", READ | NO_DELEGATION).delegation, None, "a delegation that is not wanted")
    same(two.open(top, "busy").delegation, None, "a delegation for a writer")
    same(one.open(top, "busy", READ).delegation, None, "a delegation beside a writer")
    expect(one.at(files[one].fh, op.WRITE(files[one].delegation, 0, UNSTABLE, b"x")), "OPENMODE", "BAD_STATEID")
    expect(one.at(files[one].fh, op.DELEGRETURN(files[one].stateid)), "BAD_STATEID")
    late, changing = time.monotonic() + RECALL_S, meanwhile(os.chmod, path + "/file", 0o600)
    for client, file in files.items():
        same(next_of(client.calls, "one of three recalls")[1].stateid, file.delegation, "the recall")
        check(not changing.done() or time.monotonic() > late, "chmod waits for all delegations")
        expect(client.at(file.fh, op.DELEGRETURN(file.delegation)))
    changing.result(PATIENCE_S)


def keeping(lab):
    """A client that keeps a recalled delegation loses it. One that answers no callback loses all in about that time."""
    path, client = lab.folder("keeping"), lab.gateways[3].v4(1, callbacks=True)
    put_file(path + "/file", b"old")
    names = [f"deaf{index}" for index in range(16)]  # a callback waits 5 s, so these take twice PATIENCE_S in turn
    for name in names:
        put_file(f"{path}/{name}")
        expect(client.run())
    deaf, top = lab.gateways[3].v4(1, callbacks=True), client.find("data/keeping")
    deaf.connection.serve, kept = lambda _call: None, []
    for name in names:
        kept.append(delegated(deaf, top, name).delegation)
        expect(client.run())
    for name in names:
        meanwhile(os.chmod, f"{path}/{name}", 0o600)
    revoking = meanwhile(
        wait_for, lambda: set(expect(deaf.run(op.TEST_STATEID(kept))).TEST_STATEID.statuses) == {"DELEG_REVOKED"},
        PATIENCE_S, "the end of the delegations of a deaf client", 0.1)
    file = delegated(client, top, "file")
    changing = meanwhile(put_file, path + "/file", b"new")
    wait_for(lambda: expect(client.run()).SEQUENCE.flags & REVOKED_RECALLABLE, PATIENCE_S, "the flag of revoked state")
    wait_for(lambda: expect(client.run()) and changing.done(), PATIENCE_S, "the write")
    changing.result()
    same(expect(client.run(op.TEST_STATEID([file.delegation, file.stateid]))).TEST_STATEID.statuses,
         ["DELEG_REVOKED", "OK"], "its state")
    expect(client.run(op.FREE_STATEID(file.delegation)))
    same((expect(client.run()).SEQUENCE.flags & REVOKED_RECALLABLE, client.read(file)), (0, b"new"),
         "after FREE_STATEID")
    revoking.result()


def locks(lab):
    """Each kind of holder keeps each other kind out."""
    with LocalLocks(lab.folder("locks") + "/file") as local:
        fh = lab.gateways[1].v3().find(lab.gateways[1].v3().mount("/data/locks"), "file")
        holders = {"FUSE": (lambda offset, shared: local.lock(offset, 10, fcntl.F_RDLCK if shared else fcntl.F_WRLCK),
                            local.unlock)}
        for number in (1, 2):
            host = LockHost(f"127.0.0.5{number}").connect(lab.gateways[number].address, udp=number == 2)
            client = lab.gateways[number].v4(number - 1)
            file, owner = client.open(client.find("data/locks"), "file"), Owner()
            holders[f"NLM at {number}"] = (
                lambda offset, shared, host=host: expect(
                    host.lock(fh, offset, 10, exclusive=not shared), "GRANTED", "DENIED").status == "GRANTED",
                lambda host=host: expect(host.unlock(fh, 0, 0), "GRANTED"))
            holders[f"NFS 4 at {number}"] = (
                lambda offset, shared, its=(client, file, owner): expect(
                    its[0].lock(*its[1:], offset, 10, READ if shared else WRITE), "OK", "DENIED").status == "OK",
                lambda its=(client, file, owner): its[0].unlock(*its[1:], 0, ALL))
        for (first, (lock, unlock)), (second, (lock_too, unlock_too)) in itertools.permutations(holders.items(), 2):
            got = [lock(100, False), lock(200, True), lock_too(109, True), lock_too(110, False), lock_too(205, False),
                   lock_too(205, True)]
            same(got, [True, True, False, True, False, True], f"{first}, then {second}")
            unlock()
            check(lock_too(100, False), f"{second} after {first} has unlocked")
            unlock_too()
        local.lock(5, 7)
        same(expect(client.test_lock(fh, 0, ALL), "DENIED").LOCKT[1:4], (5, 7, WRITE), "LOCKT of the mount's lock")
        found = expect(host.test(fh, 0, 0), "DENIED")
        same((found.exclusive, found.offset, found.length), (True, 5, 7), "NLM's TEST of the mount's lock")


def losing(lab):
    """An owner locks while the file is open for reading only. He loses the lock. Then he must not write."""
    put_file(lab.folder("losing") + "/file", b"old")
    client, owner = lab.gateways[1].v4(0), Owner()
    top = client.find("data/losing")
    file = client.open(top, "file", READ)
    expect(client.lock(file, owner, 0, 10, READ))
    file = client.open(top, "file", owner=file.owner)
    expect(client.lock(file, owner, 0, 10))
    twin = lab.gateways[2].v4(0, client.name)  # its owner takes the range away
    expect(twin.lock(twin.open(top, "file"), Owner(owner.name), 0, 10))
    expect(client.lock(file, owner, 20, 1), "IO")
    expect(client.at(file.fh, op.WRITE(owner.stateid, 0, FILE_SYNC, b"new")), "IO")


def many_ranges(lab):
    """An owner at the limit hears an error, not that he should wait. Only an old gateway's limit is near enough."""
    lab.folder("ranges")
    with cluster.version(cluster.OLD):
        old = lab.gateway(9)
    for gateway, status in ((lab.gateways[1], "OK"), (old, "SERVERFAULT")):
        client, owner = gateway.v4(1), Owner()
        file = client.open(client.find("data/ranges"), status, how=create())
        for index in range(OLD_RANGES_MAX):
            expect(client.lock(file, owner, 2 * index, 1))
        expect(client.lock(file, owner, 2 * OLD_RANGES_MAX, 1), status)
        client.close(file)


def waiting(lab):
    """NLM: locks that wait, calls that are answered by calls, and hosts that reboot."""
    with LocalLocks(lab.folder("waiting") + "/file") as local:
        third = lab.gateways[1].v3()
        fh = third.find(third.mount("/data/waiting"), "file")
        host, other = (LockHost(f"127.0.0.6{number}").connect(lab.gateways[1].address) for number in (1, 2))
        local.lock(0, 20)
        for _ in range(2):  # a client asks again now and then
            expect(host.lock(fh, 0, 10, block=True), "BLOCKED")
        expect(other.lock(fh, 10, 10, block=True), "BLOCKED")
        expect(other.call("CANCEL", True, True, other.range(fh, 10, 10)), "GRANTED")
        local.unlock()
        same(host.granted()[1:], host.range(fh, 0, 10)[1:], "the lock that is granted")
        same((local.is_free(0, 10), local.is_free(10, 10), other.calls.empty()), (False, True, True), "after the wait")
        expect(host.lock(fh, 0, 10), "GRANTED")
        expect(host.lock(fh, 0, 10, svid=2), "DENIED")
        expect(host.test(fh, 0, 10), "GRANTED")
        expect(other.unlock(fh, 0, 0), "GRANTED")
        waiter = meanwhile(local.lock, 0, 10, fcntl.F_WRLCK, True)
        expect(other.test(fh, 0, 10), "DENIED")
        expect(host.unlock(fh, 0, 10), "GRANTED")
        check(waiter.result(PATIENCE_S), "the mount gets the lock")
        local.unlock()
        expect(host.lock(b"no handle", 0, 1), "STALE_FH", "FAILED")

        for name, values, status in (("LOCK", (False, True, host.range(fh, 0, 0), False, 1), "GRANTED"),
                                     ("TEST", (True, host.range(fh, 1 << 40, 1, svid=2)), "DENIED"),
                                     ("UNLOCK", (host.range(fh, 10, 0),), "GRANTED")):
            host.connection.begin(NLM, name + "_MSG", name.encode(), *values)
            kind, told = next_of(host.calls, name + "_RES")
            same((kind, told.cookie, told.test.status if name == "TEST" else told.status),
                 (name + "_RES", name.encode(), status), name)

        expect(other.lock(fh, 10, 10), "GRANTED")
        lab.gateways[1].connect(source="127.0.0.66").call(NSM, "NOTIFY", host.name, 3)
        lab.gateways[1].connect(source=host.host, port=0).call(NLM, "FREE_ALL", host.name, 3, auth=user(1000))
        check(not local.is_free(0, 10), "a stranger frees the locks of a host")
        lab.gateways[1].connect(source=host.host, udp=True).call(NSM, "NOTIFY", host.name, 3)
        wait_for(lambda: local.is_free(0, 10), PATIENCE_S, "the end of the locks of a host that has rebooted")
        check(not local.is_free(10, 10), "another host's lock is gone, too")
        other.connection.call(NLM, "FREE_ALL", other.name, 3)
        wait_for(lambda: local.is_free(0, 0), PATIENCE_S, "FREE_ALL")


def cancelling(lab):
    """NLM: a grant that reaches nobody, and a user who speaks for his machine."""
    with LocalLocks(lab.folder("cancelling") + "/file") as local:
        third = lab.gateways[1].v3()
        fh = third.find(third.mount("/data/cancelling"), "file")
        host = LockHost("127.0.0.63").connect(lab.gateways[1].address)
        local.lock(0, 10)
        expect(host.lock(fh, 0, 10, block=True), "BLOCKED")
        lab.gateways[1].connect(source=host.host, port=0).call(NLM, "FREE_ALL", host.name, 3, auth=user(1000))
        local.unlock()
        same(host.granted()[1:], host.range(fh, 0, 10)[1:], "the lock that is granted after a user's notice")

        hidden, wanted = lab.gateways[1].connect(source="127.0.0.64"), host.range(fh, 10, 10)  # it has no portmapper
        local.lock(10, 10)
        expect(hidden.call(NLM, "LOCK", b"1", True, True, wanted, False, 1), "BLOCKED")
        local.unlock()
        wait_for(lambda: host.test(fh, 10, 10).status == "DENIED", PATIENCE_S, "the lock of the hidden machine")
        expect(hidden.call(NLM, "CANCEL", b"2", True, True, wanted), "GRANTED")
        wait_for(lambda: local.is_free(10, 10), PATIENCE_S, "the end of a lock whose wait is cancelled")


def rebooting(lab):
    """NLM: a machine locks again while the locks of its earlier boot are ended. Linux gives owners the same numbers."""
    owners = 30
    with LocalLocks(lab.folder("rebooting") + "/file") as local:
        third = lab.gateways[1].v3()
        fh = third.find(third.mount("/data/rebooting"), "file")
        host = LockHost("127.0.0.65").connect(lab.gateways[1].address)
        for svid in range(owners):
            expect(host.lock(fh, svid, 1, svid), "GRANTED")
        with stopped(lab.gateways[1].process.pid):
            calls = {svid: host.connection.begin(NLM, "LOCK", b"", False, True, host.range(fh, owners + svid, 1, svid),
                                                 False, host.state + 2) for svid in (0, owners - 2, owners - 1)}
        for call in calls.values():
            expect(call(), "GRANTED")
        same([svid for svid in calls if local.is_free(owners + svid, 1)], [], "the owners who have lost a new lock")
        check(local.is_free(0, owners), "a lock of the earlier boot stays")


def trunking(lab):
    """One session has connections to two gateways."""
    path, client = lab.folder("trunking"), lab.gateways[1].v4(1)
    top, near, far = client.find("data/trunking"), client.connection, lab.gateways[2].connect()
    there = expect(client.exchange_id(connection=far)).EXCHANGE_ID
    same((there.clientid, there.flags >> 31, there.major, there.minor, there.scope),
         (client.clientid, 1, client.identity.major, client.identity.minor, client.identity.scope),
         "the other gateway's EXCHANGE_ID")
    expect(client.bare(op.BIND_CONN_TO_SESSION(client.session, 1, False), connection=far))
    file, owner, blob = client.open(top, "file", how=create()), Owner(), os.urandom(MIB)
    verifiers = set()
    for index, client.connection in enumerate((far, near, far)):
        verifiers.add(client.write(file, index * MIB, blob, UNSTABLE).verifier)
        expect(client.lock(file, owner, index, 1))
    check(client.read(file, MIB) == blob, "1 MiB by way of the other gateway")
    same({expect(client.at(file.fh, op.COMMIT(0, 0))).COMMIT.verifier}, verifiers, "one verifier")
    check(contents(path + "/file") == blob * 3, "the mount reads it")
    operations = op.SEQUENCE(client.session, 1, 1, 1, True), op.PUTFH(top), op.CREATE((DIR,), "once", {})
    same(client.bare(*operations, connection=far), expect(client.bare(*operations, connection=near)),
         "a replay at the other gateway")
    os.chmod(path + "/file", 0o600)
    expect(client.at(file.fh, op.READ(ANONYMOUS, 0, 1), auth=user(1000)), "ACCES")
    expect(client.at(file.fh, op.READ(ANONYMOUS, 0, 1), connection=lab.gateways[2].connect(port=0)), "ACCES", "PERM",
           "WRONGSEC")
    client.unlock(file, owner, 0, ALL)
    client.close(file)
    expect(client.run(op.FREE_STATEID(owner.stateid)), "OK", "BAD_STATEID")
    client.leave()
    expect(client.run(connection=near), "BADSESSION")


def expiring(lab):
    """The locks of a silent client end with its lease. Those of a client that renews it stay."""
    with LocalLocks(lab.folder("expiring") + "/file") as local:
        clients = [lab.gateways[3].v4(minor) for minor in (0, 1, 0, 1)]
        top, files = clients[0].find("data/expiring"), []
        same(clients[0].attrs(top, "lease_time"), {"lease_time": SHORT_LEASE_S}, "--lease")
        for index, client in enumerate(clients):
            files.append(client.open(top, "file"))
            expect(client.lock(files[-1], Owner(), index, 1))

        def silent_ones_are_gone():
            expect(clients[0].run(op.RENEW(clients[0].clientid)))
            expect(clients[1].run())
            return local.is_free(2, 2)
        wait_for(silent_ones_are_gone, PATIENCE_S, "the end of two leases", 0.1)
        same([local.is_free(0, 1), local.is_free(1, 1)], [False, False], "the locks of those who renew")
        expect(clients[2].run(op.RENEW(clients[2].clientid)), "EXPIRED", "STALE_CLIENTID")
        expect(clients[2].at(files[2].fh, op.WRITE(files[2].stateid, 0, UNSTABLE, b"late")), "EXPIRED", "BAD_STATEID",
               "STALE_STATEID")
        expect(clients[3].at(files[3].fh, op.WRITE(files[3].stateid, 0, UNSTABLE, b"late")), "BADSESSION", "EXPIRED")
        again = Client4(lab.gateways[2].connect(), 1, clients[3].name).register(complete=False)
        expect(again.try_open(files[3].fh, (1, 0)), "NO_GRACE")


def renaming(lab):
    """A name is free for another principal when its client has expired, or when its dead gateway's grace has ended."""
    doomed, heir = lab.gateway(4), lab.gateways[3]
    silent, orphan = heir.v4(0), doomed.v4(1)
    doomed.end()

    def confirm(client, gateway):
        with contextlib.closing(gateway.connect()) as connection:
            return Client4(connection, client.minor, client.name, auth=user(1000)).apply()()

    def grace_is_over():
        Client4(silent.connection, 0, silent.name).apply()  # this one is never confirmed
        return confirm(orphan, heir).status == "OK"
    expect(confirm(silent, lab.gateways[1]), "CLID_INUSE")
    expect(confirm(orphan, heir), "CLID_INUSE")
    wait_for(grace_is_over, PATIENCE_S, "the end of grace", 0.2)
    wait_for(lambda: confirm(silent, lab.gateways[1]).status == "OK", PATIENCE_S, "the end of a lease", 0.2)


def outage(lab):
    """Writes wait for the cluster and fill a connection. A renewal waits behind them. Its client does not expire.
    The client has also repeated a write by then. That repetition does not undo a later write."""
    put_file(lab.folder("outage") + "/file")
    gateway = lab.gateway(5, "--lease", "2s")
    silent = gateway.v4(0, source="127.0.0.2")
    fh = silent.open(silent.find("data/outage"), "file").fh
    client = gateway.v4(0)
    with stopped(*lab.demo.pids(mount=False)):
        writes = [client.connection.begin(NFS3, "WRITE", fh, 3 * index, 3, FILE_SYNC, b"old", xid=1 << 31 | index)
                  for index in range(LINK_CALLS_MAX)]
        renewal = client.connection.begin(NFS4, "COMPOUND", b"", 0, [op.RENEW(client.clientid)])
        # The silent one's lease now ends after that of the other client, unless this machine is very slow.
        is_long = silent.run(op.RENEW(silent.clientid)).status == "OK"
        gateway.await_event("nfs-expired")
    expect(renewal())
    for write in writes:
        expect(write())
    third = gateway.v3()
    expect(third.write(fh, 0, b"new"))
    if is_long:
        expect(third.WRITE(fh, 0, 3, FILE_SYNC, b"old", xid=1 << 31))
    same(third.read(fh, 0, 6), b"newold", "the file after a late repetition")


def test():
    lab = Lab()
    lab.export("data", "--squash", "none")
    lab.gateway(1)
    lab.gateway(2)
    lab.gateway(3, "--lease", f"{SHORT_LEASE_S}s")
    lab.run(coherence, running, readers, (recalls, 0), (recalls, 1), granting, locks, many_ranges, waiting, cancelling,
            rebooting, losing, idle, trunking, keeping, expiring, renaming, outage)


cluster.main(test)
