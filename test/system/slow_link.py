# SPDX-License-Identifier: MIT
"""A mount behind a link of 20 Mbit/s writes and reads twice as much as that carries in io_timeout.
No call fails, a mount beside the server sees what was written, and nothing crosses the link twice.
Then the link has 3 Mbit/s, and a recall waits behind one read for longer than a lease."""
import concurrent.futures
import mmap
import os
import signal
import tempfile
import time

import cluster
import network
from cluster import CLAUDEFS, check, note, put, read, run, wait_for

SERVER, FAR = 0, 1
MBIT, LEAST_MBIT, TIMEOUT = 20, 3, 5
READERS, MIB = 12, 1 << 20
DATA = os.urandom(2 * READERS * MIB)


class Meter:
    """What has crossed the link since it was made."""

    def __init__(self, name):
        self.name, self.begin = name, time.monotonic()
        self.before = self.count()

    def count(self):
        row = next(line for line in network.inside(self.name, "cat", "/proc/net/dev").splitlines() if "eth0:" in line)
        numbers = row.partition(":")[2].split()
        return int(numbers[0]) + int(numbers[8])

    def judge(self, what):
        seconds, share = time.monotonic() - self.begin, (self.count() - self.before) / len(DATA)
        note(f"{what}: {len(DATA) * 8 / seconds / 1e6:.1f} Mbit/s; the link has carried {share:.2f} times the bytes")
        check(seconds > TIMEOUT, "the link is slow")
        check(1 < share < 1.3, "each byte has crossed the link once")


def read_part(path, number):
    size = len(DATA) // READERS
    with open(path, "rb", buffering=0) as file:
        return os.pread(file.fileno(), size, number * size)


def use(name, near, far):
    meter = Meter(name)
    with open(f"{far}/up", "wb", buffering=0) as file:
        for at in range(0, len(DATA), MIB // 8):
            file.write(DATA[at:at + MIB // 8])
        check(read(f"{near}/up") == DATA, "the other mount sees all that was written")
        os.fsync(file.fileno())
    meter.judge("one writer")
    put(f"{near}/down", DATA)
    meter = Meter(name)
    with concurrent.futures.ThreadPoolExecutor(READERS) as pool:
        parts = pool.map(read_part, [f"{far}/down"] * READERS, range(READERS))
        check(b"".join(parts) == DATA, "what was read")
    meter.judge(f"{READERS} readers")


def recall_behind_read(name, near, far):
    line = DATA[:8192]
    network.slow_down(FAR, LEAST_MBIT)
    with (open(os.open(f"{far}/down", os.O_RDONLY | os.O_DIRECT), "rb", buffering=0) as big,
          open(f"{far}/note", "wb", buffering=0) as file, concurrent.futures.ThreadPoolExecutor(1) as pool):
        file.write(line)
        os.fsync(file.fileno())
        meter = Meter(name)
        reader = pool.submit(big.readinto, mmap.mmap(-1, MIB))
        wait_for(lambda: meter.count() > meter.before + MIB // 32, TIMEOUT, "the read fills the link")
        file.write(line)
        check(read(f"{near}/note") == 2 * line, "the other mount sees what was written beside the read")
        check(reader.result() == MIB, "what was read")


def test():
    with network.network(2) as names:
        network.slow_down(FAR, MBIT)
        base = tempfile.mkdtemp(prefix="claudefs-test-")
        folder, near, far = (os.path.join(base, name) for name in ("server", "near", "far"))
        server = f"{network.address(SERVER)}:7400"
        os.mkdir(near)
        os.mkdir(far)
        try:
            network.inside(names[SERVER], CLAUDEFS, "init", "--dir", folder, "--size", "4G", "--listen", server)
            network.inside(names[SERVER], CLAUDEFS, "mount", server, near)
            network.inside(names[FAR], CLAUDEFS, "mount", server, far, "-o", f"io_timeout={TIMEOUT}s", "--pid-file", f"{folder}/far.pid")
            use(names[FAR], near, far)
            recall_behind_read(names[FAR], near, far)
        finally:
            run("umount", "-l", far, ok=None)
            cluster.Cluster.end(f"{folder}/far.pid", signal.SIGQUIT)  # after a failure, its keeper would stay
            os.rmdir(far)
            cluster.remove_servers(base, [folder], near)


cluster.main(test)
