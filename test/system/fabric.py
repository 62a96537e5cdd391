#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""The library over libfabric: bytes are right, and the server's counters prove the way that they took.

usage: fabric.py [SERVER CLIENT IP]     with two network namespaces: verbs, for ./dev lab fabric
"""
import contextlib
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

import cluster
from cluster import BUILD, CLAUDEFS, check, cpu_ns, note, run, server_pid, wait_for

PROGRAM = os.path.join(BUILD, "test", "library", "library_fabric")
FILE_BYTES = 3 << 20
PLANTED_BYTES = 4096


class Server:
    def __init__(self, folder, address, before):
        self.folder, self.address, self.before = folder, address, before

    def claudefs(self, *argv, **options):
        return run(*self.before, CLAUDEFS, *argv, "--dir", self.folder, **options)

    def fabric(self):
        return json.loads(self.claudefs("status", "--json", ok=(0, 1, 2)))["fabric"]


@contextlib.contextmanager
def server(ip, *options, before=()):
    base = tempfile.mkdtemp(prefix="claudefs-test-")
    one = Server(os.path.join(base, "server"), None, before)
    with socket.create_server(("127.0.0.1", 0)) as free:  # a killed server keeps its port for a moment
        port = free.getsockname()[1]
    try:
        one.claudefs("init", "--size", "1G", "--listen", f"{ip}:{port}", *options)
        one.address = json.loads(one.claudefs("status", "--json", ok=(0, 1, 2)))["nodes"][0]["addr"]
        yield one
    finally:
        cluster.kill_servers([one.folder])
        shutil.rmtree(base)


@contextlib.contextmanager
def client(one, provider, work, decision, before=(), **variables):
    """The program has done its work, and lives until the block ends."""
    env = {**os.environ, "CLAUDEFS_FABRIC": provider, "CLAUDEFS_FABRIC_POLL_US": "50000", **variables}
    with subprocess.Popen([*before, PROGRAM, one.address, work], env=env, text=True, stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as program:
        try:
            said = ""
            while not said.endswith("done\n"):
                line = program.stdout.readline()
                check(line, f"{provider} {work}: {said}")
                said += line
            check(decision in said, f"{provider}: no '{decision}' in: {said}")
            if "skipped" in said:
                note("no GPU here: skipped")
            yield program
        finally:
            program.kill()


def copies(one, provider, by_rma, work="copy", wish=None, **options):
    before = one.fabric()
    with client(one, wish or provider, work, f"provider={provider}", **options) as program:
        after = one.fabric()
        grown = {name: after[name] - before[name] for name in ("messages", "rma_read_bytes", "rma_written_bytes")}
        check(after[provider] == (2 if work == "lanes" else 1) and grown["messages"] > 0, f"{provider} has carried nothing: {after}")
        moved = (grown["rma_read_bytes"], grown["rma_written_bytes"])
        check(moved[0] >= FILE_BYTES and moved[1] >= 2 * FILE_BYTES if by_rma else moved == (0, 0), f"RMA: {grown}")
        wait_for(lambda: is_idle(program.pid, server_pid(one.folder)), 30, "an end of the polling")
        program.stdin.close()
        check(program.wait() == 0, program.stdout.read())
    wait_for(lambda: one.fabric()[provider] == 0, 30, "the end of the link")
    note(f"{provider}: {grown}")


def is_idle(*pids):
    """Who polls uses the processor, or waits for it."""
    def busy_ns():
        total = sum(map(cpu_ns, pids))
        for pid in pids:
            for task in os.listdir(f"/proc/{pid}/task"):
                with contextlib.suppress(FileNotFoundError, ProcessLookupError), open(f"/proc/{pid}/task/{task}/schedstat") as file:
                    total += int(file.read().split()[1])
        return total
    before = busy_ns()
    time.sleep(0.1)
    return busy_ns() - before < 30e6


def shared_memory(pid):
    with open(f"/proc/{pid}/maps") as maps:
        return [line for line in maps if "claudefs-fabric-" in line]


def ends(one):
    """A kill in the middle of the traffic, and a revoked key."""
    pid = server_pid(one.folder)
    with client(one, "shm", "busy", "provider=shm") as program:
        mapped = shared_memory(pid)
        check(len(mapped) == 2 and all("(deleted)" in line for line in mapped), f"files in /dev/shm: {mapped}")
        program.send_signal(signal.SIGKILL)
    wait_for(lambda: not shared_memory(pid), 30, "the server to forget a killed client")
    key = os.path.join(one.folder, "guest.key")
    one.claudefs("key", "add", "guest", key)
    with client(one, "shm", "busy", "provider=shm", CLAUDEFS_KEY=key) as program:
        one.claudefs("key", "revoke", "guest")
        wait_for(lambda: not shared_memory(pid), 30, "the end of a revoked key's link")


def falls_back(one):
    with client(one, "tcp", "copy", "off at the server"):  # its bytes could crash the server
        pass
    wait_for(lambda: one.fabric()["fallbacks"] == 0, 30, "the end of that connection")
    if os.path.isdir("/sys/class/infiniband") and os.listdir("/sys/class/infiniband"):
        return
    with client(one, "verbs", "copy", "fabric-fallback"):
        text = one.claudefs("status", ok=(0, 1, 2))
        check("1 fell back to TCP: no RDMA device" in text, text)


def plant(pid, done):
    """The client's file, made as soon as the server's own has its version. None: the client was faster."""
    with contextlib.suppress(FileExistsError, FileNotFoundError):
        while not done:
            found = re.search(r"(/dev/shm/claudefs-fabric-\w+-)s$", "".join(shared_memory(pid)), re.MULTILINE)
            if not found:
                continue
            with open(found[1] + "s", "rb") as servers:
                version = servers.read(1)
            if any(version):
                planted = open(found[1] + "c", "xb", buffering=0)
                os.fchmod(planted.fileno(), 0o666)
                planted.write(version.ljust(PLANTED_BYTES, b"\0"))
                return planted if os.path.exists(found[1] + "s") else os.unlink(planted.name)
    return None


def planted_file(one):
    """libfabric takes over a file that is there already. Its owner could write into the client's queues."""
    for _ in range(10):
        done = []
        with ThreadPoolExecutor() as pool:
            planting = pool.submit(plant, server_pid(one.folder), done)
            try:
                with client(one, "shm", "copy", ""):
                    pass
            finally:
                done.append(True)
        if planting.result():
            with planting.result() as planted:
                check(os.fstat(planted.fileno()).st_size == PLANTED_BYTES, "a client uses a file that all can write")
            return
    raise cluster.Failure("the client has always been faster")


def test():
    os.environ["CLAUDEFS_FABRIC_POLL_US"] = "50000"  # also a busy machine gets frames then
    if len(sys.argv) == 4:
        inside = [("ip", "netns", "exec", name) for name in sys.argv[1:3]]
        with server(sys.argv[3], "--readable-data", before=inside[0]) as one:
            copies(one, "verbs", True, "lanes", before=inside[1])
        return
    with server("127.0.0.1") as one:
        copies(one, "shm", True, "gpu", wish="auto")
        copies(one, "shm", True, "lanes")
        ends(one)
        falls_back(one)
        planted_file(one)
    os.environ["CLAUDEFS_FABRIC"] = "tcp"
    with server("127.0.0.1") as one:
        copies(one, "tcp", False)  # file data is to be encrypted
    with server("127.0.0.1", "--readable-data") as one:
        copies(one, "tcp", True)


cluster.main(test)
