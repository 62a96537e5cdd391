# SPDX-License-Identifier: MIT
"""A demo cluster with exports and NFS gateways, in a network of its own, so all have the ports of a real machine.

Gateway N listens at 127.0.0.(10 + N). A test is a list of parts that share the cluster. All parts run, even after one
has failed. To run only some of them, name them: python3 test/system/nfs_v3.py listing
"""
import atexit
import concurrent.futures
import contextlib
import errno
import fcntl
import os
import shutil
import signal
import struct
import subprocess
import sys
import time
import traceback

from cluster import BUILD, SKIPPED, Cluster, Failure, check, own_network, say, wait_for
from nfs_rpc import PATIENCE_S, ROOT, Connection, in_background
from nfs_wire3 import Client3
from nfs_wire4 import Client4

GATEWAY = os.path.join(BUILD, "src", "cmd", "claudefs-nfs")
MIB = 1 << 20
ANNA, BERT, TEAM, NOBODY = 1001, 1002, 1500, 65534


def same(seen, wanted, what):
    check(seen == wanted, f"{what}: {str(seen)[:300]}, not {str(wanted)[:300]}")


def put_file(path, data=b"", mode=0o644, uid=0):
    with open(path, "wb") as file:
        file.write(data)
        os.fchown(file.fileno(), uid, uid)
        os.fchmod(file.fileno(), mode)


def contents(path):
    with open(path, "rb") as file:
        return file.read()


def meanwhile(work, *arguments):
    """A future of what another thread does. The end of the test does not wait for it."""
    future = concurrent.futures.Future()

    def run():
        try:
            future.set_result(work(*arguments))
        except Exception as error:
            future.set_exception(error)
    in_background(run)
    return future


@contextlib.contextmanager
def stopped(*pids):
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


class LocalLocks:
    """An owner of locks in a file of the FUSE mount."""

    def __init__(self, path):
        self.fd = os.open(path, os.O_RDWR | os.O_CREAT, 0o666)

    def lock(self, offset, length, kind=fcntl.F_WRLCK, wait=False):
        """Did he get it?"""
        try:
            fcntl.fcntl(self.fd, fcntl.F_OFD_SETLKW if wait else fcntl.F_OFD_SETLK,
                        struct.pack("hhxxxxqqixxxx", kind, 0, offset, length, 0))
        except OSError as error:
            if error.errno != errno.EAGAIN:
                raise
            return False
        return True

    def unlock(self, offset=0, length=0):
        self.lock(offset, length, fcntl.F_UNLCK)

    def is_free(self, offset, length):
        got = self.lock(offset, length)
        if got:
            self.unlock(offset, length)
        return got

    def __enter__(self):
        return self

    def __exit__(self, *_):
        os.close(self.fd)


class Gateway:
    def __init__(self, lab, number, options, host):
        self.host = host or f"127.0.0.{10 + number}"
        self.address, self.process, self.log_begins = (self.host, 2049), None, 0
        self.log_path = os.path.join(lab.demo.base, f"gateway{number}.log")
        self.argv = [GATEWAY, "--dir", lab.demo.dir, "--keys", lab.keys, "--listen", f"{self.host}:2049",
                     *map(str, options)]

    def start(self):
        with open(self.log_path, "ab") as log:
            self.log_begins = log.tell()
            self.process = subprocess.Popen(self.argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.await_event("nfs-ready")
        return self

    def log(self):
        """Since its last start."""
        return contents(self.log_path)[self.log_begins:].decode(errors="replace")

    def await_event(self, event):
        wait_for(lambda: event in self.log() or self.check_alive(), PATIENCE_S, f"{event} at {self.host}")

    def check_alive(self):
        if self.process and self.process.poll() is not None:
            raise Failure(f"the gateway at {self.host} ended with {self.process.returncode}:\n{self.log()[-2000:]}")

    def end(self, signo=signal.SIGKILL):
        """Its exit code."""
        process, self.process = self.process, None
        process.send_signal(signo)
        return process.wait(PATIENCE_S)

    def connect(self, **options):
        return Connection(self.address, **options)

    def v3(self, auth=ROOT, **options):
        return Client3(self.connect(**options), auth)

    def v4(self, minor, name=None, callbacks=False, auth=ROOT, **options):
        return Client4(self.connect(**options), minor, name, callbacks, auth).register()


class Lab:
    def __init__(self, **options):
        before = os.readlink("/proc/self/ns/net")
        own_network()
        if os.readlink("/proc/self/ns/net") == before:
            print("no network namespaces here: skipped")
            sys.exit(SKIPPED)
        os.umask(0)
        self.demo, self.gateways, self.failed = Cluster(**{"size": "1G", **options}), {}, []
        self.keys = os.path.join(self.demo.scratch, "nfs")
        atexit.register(self.destroy)

    def export(self, name, *options, volume=None, clients="127.0.0.0/8"):
        """Of a new volume with that name, or of the volume that is named."""
        if not volume:
            self.demo.claudefs("volume", "create", "/" + name)
            os.chmod(self.path(name), 0o777)
        self.demo.claudefs("export", "add", name, "--volume", volume or "/" + name, "--clients", clients,
                           "--keys", self.keys, *options)

    def gateway(self, number, *options, host=None):
        self.gateways[number] = Gateway(self, number, options, host)
        return self.gateways[number].start()

    def path(self, *names):
        return os.path.join(self.demo.mnt, *names)

    def folder(self, name):
        """A new directory in the export `data`."""
        os.mkdir(self.path("data", name), 0o777)
        return self.path("data", name)

    def run_parts(self, *parts):
        """A part is a function of the lab, or a tuple of a function and its further arguments."""
        for part, *arguments in (part if isinstance(part, tuple) else (part,) for part in parts):
            if sys.argv[1:] and part.__name__ not in sys.argv:
                continue
            name, begin = " ".join(map(str, (part.__name__, *arguments))), time.monotonic()
            try:
                part(self, *arguments)
            except Exception as error:
                if str(error) == "took too long":
                    raise
                traceback.print_exc(limit=4)
                self.failed.append(f"{name}: {error}")
            say(f"{name}: {time.monotonic() - begin:.1f} s")
            for gateway in self.gateways.values():
                gateway.check_alive()

    def run(self, *parts):
        """The whole test."""
        self.run_parts(*parts)
        check(not self.failed, "\n".join(self.failed))
        for gateway in self.gateways.values():
            if gateway.process:
                same(gateway.end(signal.SIGTERM), 0, "the exit code of a gateway after SIGTERM")

    def destroy(self):
        for gateway in self.gateways.values():
            if gateway.process:
                gateway.end()
            with contextlib.suppress(KeyError, FileNotFoundError):
                shutil.copy(gateway.log_path, os.environ["CLAUDEFS_TEST_LOGS"])
