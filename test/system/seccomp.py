# SPDX-License-Identifier: MIT
"""A seccomp filter forbids io_uring, as in a container. Clients work by epoll, and servers say why they cannot.

A filter belongs to one thread and the processes that it starts. So this test confines its main thread, and starts
servers from another one.
"""
import concurrent.futures
import contextlib
import errno
import mmap
import os
import random
import signal
import subprocess
import sys

import cluster
from cluster import CLAUDEFS, CLAUDEFSD, Cluster, check, child, read, run, start_ticks, wait_for
from s3_client import PLAIN

IO_URING_SETUP, IO_URING_REGISTER = 425, 427  # with io_uring_enter between them, on all machines
MIB = 1 << 20


def forbid_io_uring():
    """As Docker's profile does: EPERM."""
    if not cluster.forbid_calls(IO_URING_SETUP, IO_URING_REGISTER, errno.EPERM):
        print("only root can have both a filter and fusermount3: skipped")
        sys.exit(cluster.SKIPPED)


def shown(mnt, name):
    """A line of claudefs mount --show."""
    lines = run(CLAUDEFS, "mount", "--show", mnt).splitlines()
    return next(line.removeprefix(name).strip() for line in lines if line.startswith(name + " "))


def daemon_of(mnt):
    return int(shown(mnt, "process").split(",")[0])


def check_engine(mnt):
    check(shown(mnt, "engine").startswith("epoll: io_uring is forbidden"), shown(mnt, "engine"))


def write(path, data):
    with open(path, "wb") as file:
        file.write(data)
        file.flush()
        os.fsync(file.fileno())


def recalls(one, other, name):
    """Each mount sees at once what the other one has done to names, and to pages that it has mapped."""
    for writer, reader in ((one, other), (other, one)):
        here, there = os.path.join(writer, name), os.path.join(reader, name)
        check(not os.path.exists(there), "a name that was never made, or is gone")
        write(here, bytes(MIB))
        with open(there, "rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as pages, \
                open(here, "r+b", buffering=0) as changed:
            for number in range(1, 6):
                check(pages[MIB // 2] == number - 1, "the page before the write")
                os.pwrite(changed.fileno(), bytes([number]), MIB // 2)
                check(os.pread(file.fileno(), 1, MIB // 2)[0] == number, "a read after the other mount's write")
        os.rename(here, here + ".moved")
        check(not os.path.exists(there) and os.path.getsize(there + ".moved") == MIB, "the other mount's rename")
        os.unlink(there + ".moved")


def daemon_dies(one, other):
    with open(os.path.join(one, "open"), "wb", buffering=0) as file:
        file.write(b"before ")
        daemon = daemon_of(one)
        notifier = child(daemon)
        os.kill(daemon, signal.SIGKILL)
        wait_for(lambda: start_ticks(daemon) is None and start_ticks(notifier) is None, 30, "daemon and notifier to end")
        file.write(b"after")
    check(read(os.path.join(other, "open")) == b"before after", "an open file outlives its daemon")
    check_engine(one)
    recalls(one, other, "after-daemon")


def server_dies(demo, outside, one, other):
    data = random.randbytes(12 * MIB)
    with open(os.path.join(one, "large"), "wb", buffering=0) as file:
        file.write(data[:6 * MIB])
        demo.kill(2)
        file.write(data[6 * MIB:])
        os.fsync(file.fileno())
    check(read(os.path.join(other, "large")) == data, "what was written while a server died")
    wait_for(lambda: demo.status()["health"] != "ok", 30, "status to tell of the dead server")
    outside.submit(demo.start, 2).result()
    demo.wait_ok(60)
    recalls(one, other, "after-server")


def commands(demo, mnt):
    source, data = os.path.join(demo.scratch, "source"), random.randbytes(5 * MIB)
    os.makedirs(os.path.join(source, "below"))
    write(os.path.join(source, "below", "file"), data)
    demo.claudefs("import", source, "cfs:/imported")
    check(read(os.path.join(mnt, "imported", "below", "file")) == data, "what was imported")
    demo.claudefs("cp", "cfs:/imported/below/file", os.path.join(demo.scratch, "back"))
    check(read(os.path.join(demo.scratch, "back")) == data, "what cp has fetched")


def https_seeds(demo, addresses):
    write(os.path.join(demo.scratch, "list"), addresses.encode())
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=lab",
        "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", "web.key", "-out", "web.crt", cwd=demo.scratch)
    with subprocess.Popen(["openssl", "s_server", "-WWW", "-accept", "127.0.0.1:0", "-key", "web.key", "-cert", "web.crt"],
                          cwd=demo.scratch, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) as web:
        try:
            place = next(line.split()[1] for line in web.stdout if line.startswith("ACCEPT"))
            listed = run(CLAUDEFS, "ls", "cfs:/imported", "--cluster", f"https://{place}/list",
                         env=PLAIN | {"SSL_CERT_FILE": os.path.join(demo.scratch, "web.crt")})
        finally:
            web.kill()
    check(listed == "below\n", f"a cluster that was found by https: {listed}")


def servers_refuse(demo):
    place = os.path.join(demo.scratch, "server")
    for argv in ((CLAUDEFSD, "--disk", demo.disk(1)), (CLAUDEFS, "init", "--dir", place, "--size", "1G"),
                 (CLAUDEFS, "demo", "up", "--dir", place)):
        done = subprocess.run(argv, capture_output=True, text=True, timeout=60, check=False)
        check(done.returncode == os.EX_OSERR and "a server needs io_uring" in done.stderr and "seccomp" in done.stderr,
              f"{argv}: exit code {done.returncode}\n{done.stderr}")
        check(not os.path.exists(place), f"{argv} has left something")


@contextlib.contextmanager
def mounted(demo, addresses):
    os.makedirs(demo.mnt, exist_ok=True)
    run(CLAUDEFS, "mount", addresses, demo.mnt, "--log", os.path.join(demo.dir, "mount.log"))
    try:
        yield demo.mnt
    finally:
        subprocess.run(["umount", "-l", demo.mnt], stderr=subprocess.DEVNULL, check=False)


def test():
    if not cluster.can_mount():
        print("no /dev/fuse here: skipped")
        sys.exit(cluster.SKIPPED)
    for variables in (os.environ, PLAIN):
        variables.pop("CLAUDEFS_ENGINE", None)  # the filter alone decides
    demo = Cluster(size="1G", mount=False)
    addresses = ",".join(node["addr"] for node in demo.status()["nodes"])
    with mounted(demo, addresses) as free:
        check(shown(free, "engine") == "io_uring", "without a filter: " + shown(free, "engine"))
    with concurrent.futures.ThreadPoolExecutor(1) as outside:
        outside.submit(int).result()  # its thread exists from now on
        forbid_io_uring()
        with mounted(demo, addresses) as one, demo.second_mount() as other:
            check_engine(one)
            check_engine(other)
            recalls(one, other, "first")
            commands(demo, one)
            https_seeds(demo, addresses)
            daemon_dies(one, other)
            server_dies(demo, outside, one, other)
            daemons = [daemon_of(one), daemon_of(other)]
        wait_for(lambda: not any(map(start_ticks, daemons)), 30, "the daemons to end with their mounts")
        servers_refuse(demo)


cluster.main(test)
