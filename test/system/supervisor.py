# SPDX-License-Identifier: MIT
"""claudefsd under a service manager, which this test plays: readiness, the watchdog while one
reactor hangs, and the capability that it gives back. test/package/run has the real systemd."""
import contextlib
import ctypes
import glob
import os
import socket
import ssl
import subprocess

import cluster
from cluster import CLAUDEFSD, Cluster, check, note, run, wait_for

PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT, WAIT_ALL = 17, 0x4206, 0x4207, 0x40000000
AS_SERVICE = ["setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups",
              "--inh-caps", "+dac_override", "--ambient-caps", "+dac_override"]


def heard(manager, seconds):
    manager.settimeout(seconds)
    try:
        return manager.recv(4096).decode()
    except TimeoutError:
        return None


def threads(pid):
    """[(name, id, permitted capabilities)], without the workers of io_uring, which run only in the kernel."""
    found = []
    for path in glob.glob(f"/proc/{pid}/task/*/status"):
        rows = dict(line.split(":\t", 1) for line in run("cat", path, ok=None).splitlines() if ":\t" in line)
        if rows and not rows["Name"].startswith("iou-"):
            found.append((rows["Name"], int(rows["Pid"]), int(rows["CapPrm"], 16)))
    return found


@contextlib.contextmanager
def started(manager, argv, env):
    while heard(manager, 0.001):
        pass
    server = subprocess.Popen(argv, env=env)
    try:
        check(heard(manager, 60) == "READY=1", "it says that it is ready")
        yield server
    finally:
        server.kill()
        server.wait()


def hang(manager, thread):
    """A debugger can stop one thread alone."""
    ptrace = ctypes.CDLL(None).ptrace
    if ptrace(PTRACE_SEIZE, thread, None, None) != 0:
        note("no ptrace here: a reactor that hangs was not tried")
        return
    ptrace(PTRACE_INTERRUPT, thread, None, None)
    os.waitpid(thread, WAIT_ALL)
    try:
        wait_for(lambda: heard(manager, 3) is None, 30, "the watchdog to go hungry")
    finally:
        if ptrace(PTRACE_DETACH, thread, None, None) != 0:  # a fence has ended the server
            os.waitpid(thread, WAIT_ALL)


def end_beside_strangers(server, address):
    """Many handshakes wait for their thread when the process exits."""
    hello = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), hello, server_hostname="x").do_handshake()
    hello, (host, port) = hello.read(), address.rsplit(":", 1)
    with contextlib.ExitStack() as stack:
        for conn in [stack.enter_context(socket.create_connection((host, port))) for _ in range(400)]:
            with contextlib.suppress(OSError):  # it may refuse so many
                conn.sendall(hello)
        server.terminate()
        check(server.wait(60) == 0, f"it ends with {server.returncode}")


def test():
    demo = Cluster(nodes=1, copies=1, size="2G", mount=False, reactors=2)
    address = demo.status()["nodes"][0]["addr"]
    demo.down()
    name = f"claudefs-test-{os.getpid()}"
    manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    manager.bind("\0" + name)
    env = {**os.environ, "NOTIFY_SOCKET": "@" + name, "WATCHDOG_USEC": "3000000"}
    run(CLAUDEFSD, "--disk", demo.scratch + "/none", env=env, ok=(66,))
    check(heard(manager, 60).startswith(f"STATUS={demo.scratch}/none"), "why it does not start")

    lent = os.geteuid() == 0 and subprocess.run([*AS_SERVICE, CLAUDEFSD, "--help"], capture_output=True,
                                                check=False).returncode == 0
    argv = [*(AS_SERVICE if lent else []), CLAUDEFSD, "--disk", demo.disk(1)]
    with started(manager, argv, env) as server:
        running = threads(server.pid)
        check(not lent or not any(caps for _, _, caps in running), f"capabilities: {running}")
        check([heard(manager, 60) for _ in range(2)] == ["WATCHDOG=1"] * 2, "it feeds the watchdog")
        server.terminate()
        while (said := heard(manager, 60)) == "WATCHDOG=1":
            pass
        check(said == "STOPPING=1" and server.wait(60) == 0, f"at its end it says {said}")
    for _ in range(5):
        with started(manager, argv, env) as server:
            end_beside_strangers(server, address)
    with started(manager, argv, env) as server:
        hang(manager, next(thread for name, thread, _ in threads(server.pid) if name == "reactor 1"))


cluster.main(test)
