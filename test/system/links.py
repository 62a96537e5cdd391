# SPDX-License-Identifier: MIT
"""Machines with two links: one is cut while programs write and read. No call takes a second.
Then MPTCP is set up, and a new mount keeps its connections when a link is cut."""
import ipaddress
import os
import tempfile
import threading
import time

import cluster
import network
from cluster import CLAUDEFS, check, note, run, server_pid, wait_for

SERVERS, MOUNT, PORT = 3, 3, 7400  # the machine behind the servers has the mount
STALL_MAX, CUT, PAUSE = 1.0, 2.0, 4.0


class Load:
    """Writes, flushes and reads files, each in a thread, and keeps the longest call."""

    def __init__(self, folder):
        self.folder, self.over, self.errors = folder, False, []
        self.longest, self.calls = 0.0, 0
        self.threads = [threading.Thread(target=self.work, args=(number,)) for number in range(4)]
        for thread in self.threads:
            thread.start()

    def timed(self, call, *argv):
        begin = time.monotonic()
        result = call(*argv)
        self.longest = max(self.longest, time.monotonic() - begin)
        self.calls += 1
        return result

    def work(self, number):
        path = os.path.join(self.folder, f"load{number}")
        count = 0
        try:
            while not self.over:
                count += 1
                data = bytes([count % 251]) * 65536
                file = self.timed(os.open, f"{path}.{count % 16}", os.O_RDWR | os.O_CREAT)
                self.timed(os.pwrite, file, data, 0)
                if number % 2:
                    self.timed(os.fsync, file)
                check(self.timed(os.pread, file, len(data), 0) == data, "what was written")
                self.timed(os.close, file)
        except (OSError, cluster.Failure) as error:
            self.errors.append(f"{path}: {error}")

    def stall(self):
        """The longest call since the last time."""
        longest, self.longest = self.longest, 0.0
        return longest

    def stop(self):
        self.over = True
        for thread in self.threads:
            thread.join()
        check(not self.errors, "\n".join(self.errors))


def cut_links(load):
    """Each link of each machine, the one silently, the other one not."""
    worst = 0.0
    for machine in range(SERVERS + 1):
        for link, cut in (0, network.drop), (1, network.unplug):
            load.stall()
            cut(machine, link, True)
            time.sleep(CUT)
            cut(machine, link, False)
            time.sleep(PAUSE)
            stall = load.stall()
            who = "the mount" if machine == MOUNT else f"server {machine + 1}"
            note(f"{cut.__name__} link {link + 1} of {who}: the longest call took {stall * 1000:.0f} ms")
            worst = max(worst, stall)
    return worst


def connections(name):
    """Of MPTCP, to servers: their two ends."""
    return {tuple(line.split()[2:4]) for line in network.inside(name, "ss", "-MHn", "state", "established").splitlines()}


def multipath(names, mount, mnt):
    if not os.path.exists("/proc/sys/net/mptcp/enabled"):
        note("this kernel has no MPTCP")
        return
    check(not connections(names[MOUNT]), "MPTCP is not used where it is not set up")
    for machine, name in enumerate(names):
        network.inside(name, "ip", "mptcp", "limits", "set", "subflows", "2", "add_addr_accepted", "2")
        network.inside(name, "sh", "-c", "echo 1 >/proc/sys/net/mptcp/stale_loss_cnt")  # as ADR-0021 says
        for link in range(2):  # and this, too
            own = ipaddress.ip_interface(f"{network.address(machine, link)}/24")
            network.inside(name, "ip", "route", "change", str(own.network), "dev", f"eth{link}", "src", str(own.ip),
                           "rto_min", "50ms")
        if machine != MOUNT:
            network.inside(name, "ip", "mptcp", "endpoint", "add", network.address(machine, 1), "signal")
    run(CLAUDEFS, "umount", mnt)
    mount()
    load = Load(mnt)
    try:
        def second_paths():
            return network.inside(names[MOUNT], "ss", "-tHn", "state", "established", "src", network.address(MOUNT, 1)).splitlines()
        wait_for(lambda: 0 < len(connections(names[MOUNT])) <= len(second_paths()) and load.calls > 200, 30, "second paths")
        before = connections(names[MOUNT])
        load.stall()
        network.drop(MOUNT, 0, True)
        time.sleep(CUT)
        stall, kept = load.stall(), before & connections(names[MOUNT])
    finally:
        network.drop(MOUNT, 0, False)
        load.stop()
    note(f"with MPTCP the longest call took {stall * 1000:.0f} ms; {len(kept)} of {len(before)} connections went on")
    check(stall < STALL_MAX and kept, "MPTCP goes on by the second link")


def test():
    base = tempfile.mkdtemp(prefix="claudefs-test-")
    folders = [os.path.join(base, f"machine{number}") for number in range(SERVERS)]
    mnt = os.path.join(base, "mnt")
    os.mkdir(mnt)
    with network.network(SERVERS + 1, links=2) as names:
        def on(machine, *argv, **options):
            return network.inside(names[machine], CLAUDEFS, *argv, **options)

        def listen(machine):
            return ",".join(f"{network.address(machine, link)}:{PORT}" for link in range(2))
        try:
            on(0, "init", "--dir", folders[0], "--size", "4G", "--listen", listen(0))
            for machine in range(1, SERVERS):
                invitation = on(0, "node", "add", "--dir", folders[0])
                token = next(word for word in invitation.split() if word.startswith("cfs1."))
                on(machine, "join", token, "--dir", folders[machine], "--size", "4G", "--listen",
                   listen(machine))
            on(MOUNT, "mount", listen(0), mnt)
            check(os.path.ismount(mnt), "a mount")

            def status(machine=0):
                return on(machine, "status", "--cluster", listen(0), ok=None)
            wait_for(lambda: "OK" in status().splitlines()[0] and "3 copies" in status(), 60,
                     "three copies of everything")
            for machine in range(SERVERS):
                for link in range(2):
                    check(f"{network.address(machine, link)}:{PORT}" in status(), "all addresses in status")
            pids = [server_pid(folder) for folder in folders]
            load = Load(mnt)
            time.sleep(3)
            try:
                worst = cut_links(load)
            finally:
                load.stop()
            note(f"{load.calls} calls, the longest {worst * 1000:.0f} ms")
            check(worst < STALL_MAX, f"a call took {worst:.2f} s")
            multipath(names, lambda: on(MOUNT, "mount", listen(0), mnt), mnt)
            network.drop(0, 0, True)
            check("OK" in status(1).splitlines()[0], f"by one link, all is well:\n{status(1)}")
            check(pids == [server_pid(folder) for folder in folders], "no server started anew")
        finally:
            cluster.remove_servers(base, folders, mnt)


cluster.main(test)
