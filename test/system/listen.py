# SPDX-License-Identifier: MIT
"""Somebody listens on the network. He learns nothing, or file data alone if the cluster was made so."""
import contextlib
import os
import signal
import socket
import struct
import subprocess
import sys
import tempfile

import cluster
from cluster import CLAUDEFS, SKIPPED, check, run, start_ticks, wait_for

ALL = socket.htons(3)  # ETH_P_ALL
SO_RCVBUFFORCE, SOL_PACKET, PACKET_STATISTICS = 33, 263, 6
ROOM = 256 << 20  # for packets that wait


class Listener:
    """Keeps all packets that go over the loopback device."""

    def __init__(self):
        self.socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, ALL)
        self.socket.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, ROOM)
        self.socket.bind(("lo", 0))

    def end(self, *words):
        """Which of the words were in them."""
        heard = set()
        with self.socket:
            with contextlib.suppress(BlockingIOError):
                while True:
                    packet = self.socket.recv(1 << 20)
                    heard.update(word for word in words if word in packet)
            seen, lost = struct.unpack("II", self.socket.getsockopt(SOL_PACKET, PACKET_STATISTICS, 8))
        check(seen > 0 and lost == 0, f"the listener has lost {lost} of {seen} packets")
        return heard


def heard_in(mnt):
    """What a listener hears of a file that is written there."""
    data, name = f"data-{os.getpid()}".encode(), f"name-{os.getpid()}".encode()
    listener = Listener()
    with open(os.path.join(mnt.encode(), name), "wb") as file:
        file.write(data * 200000)
        file.flush()
        os.fsync(file.fileno())  # close does not wait for the data
    check(name in os.listdir(mnt.encode()), "the file")
    return {word.split(b"-")[0] for word in listener.end(data, name)}


def heard_of(base, *options):
    """The same in a new cluster of one server."""
    folder, mnt = os.path.join(base, "server"), os.path.join(base, "mnt")
    os.mkdir(mnt)
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    try:
        run(CLAUDEFS, "init", "--dir", folder, "--size", "2G", "--listen", address, *options)
        run(CLAUDEFS, "mount", address, mnt)
        return heard_in(mnt)
    finally:
        subprocess.run(["umount", "-l", mnt], capture_output=True, check=False)
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            with open(os.path.join(folder, "pid")) as file:
                pid = int(file.read().split()[0])
            os.kill(pid, signal.SIGKILL)
            wait_for(lambda: start_ticks(pid) is None, 5, "the server to end")
        run("rm", "-rf", folder, mnt)


def test():
    if not cluster.own_network():  # other tests would drown ours
        print("only root can listen, in a network namespace of his own: skipped")
        sys.exit(SKIPPED)
    base = tempfile.mkdtemp(prefix="claudefs-test-")
    try:
        check(heard_of(base) == set(), "something was readable")
        heard = heard_of(base, "--readable-data")
        check(heard == {b"data"}, f"data alone is readable, and not {heard}")
    finally:
        os.rmdir(base)
    check(heard_in(cluster.Cluster(nodes=3, copies=2).mnt) == set(), "something was readable between servers")


cluster.main(test)
