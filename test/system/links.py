# SPDX-License-Identifier: MIT
"""Machines with two links: one is cut while programs write and read. No call takes a second.
Then MPTCP is set up, and a new mount keeps its connections when a link is cut."""
import contextlib
import ipaddress
import os
import signal
import tempfile
import threading
import time

import cluster
import network
from cluster import CLAUDEFS, check, note, run, server_pid, wait_for

SERVERS, MOUNT, PORT = 3, 3, 7400  # the machine behind the servers has the mount
STALL_MAX, CUT = 1.0, 2.0
MPTCP_STALL_MAX = 1.5  # Linux decides that (ADR-0021). Without a second path, a call would wait for all of CUT.
BACK_MAX = 4.0  # until connections are on the first link again (net/reach.c)
MPTCP_ENABLED = "/proc/sys/net/mptcp/enabled"  # each network namespace has its own
RTO_MIN = "/proc/sys/net/ipv4/tcp_rto_min_us"  # since Linux 6.11
LINK_UP = 1.5  # the kernel may take a second to use an interface again
WARM, PAUSE = 0.1, 0.05  # of the load


class Load:
    """Writes, flushes and reads files, each in a thread, and keeps the longest call.
    A thread pauses after each file, except in hurry()."""

    def __init__(self, folder):
        self.folder, self.over, self.errors = folder, False, []
        self.longest, self.calls = 0.0, 0
        self.hurried = threading.Event()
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
                self.hurried.wait(PAUSE)
        except (OSError, cluster.Failure) as error:
            self.errors.append(f"{path}: {error}")

    @contextlib.contextmanager
    def hurry(self):
        """So that a cut meets requests and answers on their way."""
        self.hurried.set()
        time.sleep(WARM)
        try:
            yield
        finally:
            self.hurried.clear()

    def stall(self):
        """The longest call since the last time."""
        longest, self.longest = self.longest, 0.0
        return longest

    def stop(self):
        self.over = True
        for thread in self.threads:
            thread.join()
        check(not self.errors, "\n".join(self.errors))


def await_first_link(names):
    end = time.monotonic() + BACK_MAX
    while time.monotonic() < end and any(on_second_link(names, machine) for machine in range(SERVERS)):
        time.sleep(0.2)


def on_second_link(names, machine):
    """The machine's TCP connections there."""
    return network.inside(names[machine], "ss", "-tHn", "state", "established", "src", network.address(machine, 1)).splitlines()


def cut_links(names, load):
    """Each link of each machine, the one silently, the other one not."""
    worst = 0.0
    for machine in range(SERVERS + 1):
        for link, cut in (0, network.drop), (1, network.unplug):
            load.stall()
            with load.hurry():
                cut(machine, link, True)
                time.sleep(STALL_MAX)
            time.sleep(CUT - STALL_MAX)
            cut(machine, link, False)
            time.sleep(LINK_UP)
            if link == 0:
                await_first_link(names)
            stall = load.stall()
            who = "the mount" if machine == MOUNT else f"server {machine + 1}"
            note(f"{cut.__name__} link {link + 1} of {who}: the longest call took {stall * 1000:.0f} ms")
            worst = max(worst, stall)
    return worst


def connections(name):
    """Of MPTCP, to servers: their two ends."""
    return {tuple(line.split()[2:4]) for line in network.inside(name, "ss", "-MHn", "state", "established").splitlines()}


def await_second_paths(names, load):
    try:
        wait_for(lambda: 0 < len(connections(names[MOUNT])) <= len(on_second_link(names, MOUNT)) and load.calls > 200,
                 30, "second paths")
    except cluster.Failure as failure:
        state = network.inside(names[MOUNT], "sh", "-c", "ss -tMn; ip neighbour")
        raise cluster.Failure(f"{failure}, with {load.calls} calls:\n{state}") from None


def multipath(names, mount, mnt):
    if not os.path.exists(MPTCP_ENABLED):
        note("this kernel has no MPTCP")
        return
    check(not connections(names[MOUNT]), "MPTCP is not used where it is not set up")
    for machine, name in enumerate(names):
        network.inside(name, "ip", "mptcp", "limits", "set", "subflows", "2", "add_addr_accepted", "2")
        network.inside(name, "sh", "-c", "echo 1 >/proc/sys/net/mptcp/stale_loss_cnt")  # as ADR-0021 says
        if os.path.exists(RTO_MIN):
            network.inside(name, "sh", "-c", f"echo 50000 >{RTO_MIN}")
        for link in range(2):  # and these, too
            own = ipaddress.ip_interface(f"{network.address(machine, link)}/24")
            network.inside(name, "ip", "route", "change", str(own.network), "dev", f"eth{link}", "src", str(own.ip),
                           "rto_min", "50ms")
        if machine != MOUNT:
            network.inside(name, "ip", "mptcp", "endpoint", "add", network.address(machine, 1), "signal")
    run(CLAUDEFS, "umount", mnt)
    mount()
    load = Load(mnt)
    try:
        await_second_paths(names, load)
        before = connections(names[MOUNT])
        load.stall()
        with load.hurry():
            network.drop(MOUNT, 0, True)
            time.sleep(CUT)
        stall, kept = load.stall(), before & connections(names[MOUNT])
    finally:
        network.drop(MOUNT, 0, False)
        load.stop()
    note(f"with MPTCP the longest call took {stall * 1000:.0f} ms; {len(kept)} of {len(before)} connections went on")
    check(stall < MPTCP_STALL_MAX and kept, "MPTCP goes on by the second link")


def test():
    base = tempfile.mkdtemp(prefix="claudefs-test-")
    folders = [os.path.join(base, f"machine{number}") for number in range(SERVERS)]
    mnt = os.path.join(base, "mnt")
    pid_file = os.path.join(folders[0], "mount.pid")
    os.mkdir(mnt)
    with network.network(SERVERS + 1, links=2) as names:
        def on(machine, *argv, **options):
            return network.inside(names[machine], CLAUDEFS, *argv, **options)

        def listen(machine):
            return ",".join(f"{network.address(machine, link)}:{PORT}" for link in range(2))

        def mount():
            on(MOUNT, "mount", listen(0), mnt, "--pid-file", pid_file)
        for name in names if os.path.exists(MPTCP_ENABLED) else []:  # some kernels begin with 0
            network.inside(name, "sh", "-c", f"echo 1 >{MPTCP_ENABLED}")
        try:
            on(0, "init", "--dir", folders[0], "--size", "4G", "--listen", listen(0))
            for machine in range(1, SERVERS):
                invitation = on(0, "node", "add", "--dir", folders[0])
                token = next(word for word in invitation.split() if word.startswith("cfs1."))
                on(machine, "join", token, "--dir", folders[machine], "--size", "4G", "--listen",
                   listen(machine))
            mount()
            check(os.path.ismount(mnt), "a mount")

            def status(machine=0):
                return on(machine, "status", "--cluster", listen(0), ok=None)
            wait_for(lambda: "OK" in status().splitlines()[0] and "3 copies" in status(), 60,
                     "three copies of everything")
            shown = status()
            for machine in range(SERVERS):
                for link in range(2):
                    check(f"{network.address(machine, link)}:{PORT}" in shown, "all addresses in status")
            pids = [server_pid(folder) for folder in folders]
            load = Load(mnt)
            time.sleep(3)
            try:
                worst = cut_links(names, load)
            finally:
                load.stop()
            worst = max(worst, load.stall())
            note(f"{load.calls} calls, the longest {worst * 1000:.0f} ms")
            check(worst < STALL_MAX, f"a call took {worst:.2f} s")
            multipath(names, mount, mnt)
            network.drop(0, 0, True)
            shown = status(1)
            check("OK" in shown.splitlines()[0], f"by one link, all is well:\n{shown}")
            check(pids == [server_pid(folder) for folder in folders], "no server started anew")
        finally:
            run("umount", "-l", mnt, ok=None)
            cluster.Cluster.end(pid_file, signal.SIGQUIT)  # its keeper would stay for unsent writes
            cluster.remove_servers(base, folders, mnt)


cluster.main(test)
