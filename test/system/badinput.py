# SPDX-License-Identifier: MIT
"""Garbage at the ports and wrong disks are refused with a clear error; nothing crashes."""
import os
import socket
import struct
import subprocess
import random

import cluster
from cluster import CLAUDEFSD, Cluster, check, note, run
from wire import connect, hello, message

def talk(address, data, expect_close, key):
    """Send data, and return what the node says until it closes the connection."""
    with connect(address, key) as conn:
        conn.settimeout(3)
        try:
            conn.sendall(data)
            if not expect_close:
                conn.shutdown(socket.SHUT_WR)
            return conn.recv(4096)
        except (ConnectionResetError, BrokenPipeError):
            return b""
        except socket.timeout:
            check(not expect_close, "the node neither answered nor closed the connection")
            return b""


def bad_messages():
    rng = random.Random(7)
    good = hello(bytes(16))
    yield "random bytes", rng.randbytes(10000), True
    yield "64 random bytes", rng.randbytes(64), True
    yield "wrong magic", message(good, magic=0x12345678), True
    yield "wrong version", message(good, version=999), True
    yield "wrong checksum", message(good, crc=1), True
    yield "body of 4 GiB", message(good, body_bytes=0xFFFFFFFF), True
    yield "payload of 4 GiB", message(good, payload_bytes=0xFFFFFFFF), True
    yield "unknown type", message(good, kind=999), True
    yield "truncated header", message(good)[:40], False
    yield "truncated body", message(good)[:80], False
    yield "nothing", b"", False
    yield "empty body", message(b""), True
    yield "body shorter than it says", message(hello(bytes(16), fixed_bytes=4096)), True
    yield "a client two levels behind", message(hello(bytes(16), level=1)), True
    yield "another cluster", message(hello(b"\x77" * 16)), True
    for kind in (2, 10, 11, 12, 14, 20, 21, 40, 43, 52, 63, 80, 82, 100, 101, 104):
        yield f"type {kind} before HELLO", message(rng.randbytes(128), kind=kind), False
    for kind in (2, 10, 11, 12, 13, 14, 15, 20, 21, 22, 23, 24, 25, *range(40, 65), 80, 81, 82, 83,
                 100, 101, 102, 103, 104):
        body = struct.pack("<HHHH", 128, 0, 0, 0) + rng.randbytes(rng.choice((0, 8, 120, 400)))
        yield f"HELLO, then garbage of type {kind}", message(good) + message(body, kind=kind), False


def try_ports(demo):
    addresses = [node["addr"] for node in demo.status()["nodes"]]
    pids = demo.pids()
    count = 0
    key = demo.key()
    for what, data, expect_close in bad_messages():
        for address in addresses:
            try:
                talk(address, data, expect_close, key)
                check(not talk(address, data, False, None).startswith(b"CFS1"), "a stranger heard us")
            except cluster.Failure as failure:
                raise cluster.Failure(f"{what}: {failure}") from failure
            count += 2
    check(demo.pids() == pids, "a node has died")
    status = demo.status()
    check(status["health"] == "ok", f"health is {status['health']}: {status['reasons']}")
    check(status["damage"]["wire_refused"] > 0, "refused messages are counted in status")
    note(f"{count} bad messages sent, {status['damage']['wire_refused']} counted as refused")
    with open(os.path.join(demo.mnt, "works"), "w") as file:
        file.write("still")


def refused(demo, *argv):
    done = subprocess.run([CLAUDEFSD, *argv], capture_output=True, text=True, timeout=20,
                          check=False)
    check(done.returncode > 0, f"claudefsd {' '.join(argv)}: exit code {done.returncode}")
    return done.stderr


def try_disks(demo):
    zeroes = os.path.join(demo.scratch, "zeroes")
    with open(zeroes, "wb") as file:
        file.truncate(1 << 30)
    check("no ClaudeFS store" in refused(demo, "--disk", zeroes), "a disk of zeroes: said so")
    noise = os.path.join(demo.scratch, "noise")
    with open(noise, "wb") as file:
        file.write(os.urandom(64 << 20))
        file.truncate(1 << 30)
    refused(demo, "--disk", noise)
    refused(demo, "--disk", "/no/such/disk")
    refused(demo, "--disk", "/dev/null")
    text = refused(demo, "--disk", demo.disk(1))
    check("busy" in text or "EBUSY" in text or "another process" in text.lower(),
          f"a disk in use: said so\n{text}")

    other = Cluster(nodes=1, copies=1, size="1G", mount=False)
    other.down()
    demo.kill(2)
    own = demo.disk(2) + ".own"
    os.rename(demo.disk(2), own)
    run("cp", "--sparse=always", other.disk(1), demo.disk(2))
    started = subprocess.run([cluster.CLAUDEFS, "demo", "start", "2", "--dir", demo.dir],
                             capture_output=True, text=True, timeout=60, check=False)
    check(started.returncode != 0 and "another cluster" in started.stderr,
          f"the disk of another cluster is refused:\n{started.stderr}")
    run("cp", "--sparse=always", demo.disk(1), demo.disk(2))  # a copy of node1's disk is not node2
    started = subprocess.run([cluster.CLAUDEFS, "demo", "start", "2", "--dir", demo.dir],
                             capture_output=True, text=True, timeout=60, check=False)
    check(started.returncode != 0, "the disk of another node is refused")
    os.rename(own, demo.disk(2))
    demo.start(2)
    demo.wait_ok(30)


def few_descriptors():
    """Strangers hold more connections than the server may have descriptors. It still answers at once."""
    demo = Cluster(nodes=1, copies=1, size="1G", mount=False)
    address = demo.status()["nodes"][0]["addr"]
    demo.stop(1, "TERM")
    run("prlimit", "--nofile=256:256", cluster.CLAUDEFS, "demo", "start", "1", "--dir", demo.dir)
    strangers = [connect(address, "") for _ in range(300)]
    connect(address, demo.key()).close()
    for stranger in strangers:
        stranger.close()


def test():
    demo = Cluster(size="1G")
    try_ports(demo)
    try_disks(demo)
    few_descriptors()


cluster.main(test)
