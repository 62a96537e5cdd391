# SPDX-License-Identifier: MIT
"""A server with a fast and a dense device: packed files go to the dense one, and stay when it goes."""
import json
import os
import signal
import subprocess
import tempfile

from cluster import CLAUDEFS, CLAUDEFSD, check, kill_servers, main, note, own_host, run, server_pid, start_ticks, wait_for

MIB = 1 << 20
FILES = 24


class Server:
    """One machine; its cluster has no other."""

    def __init__(self, base):
        self.folder, self.mnt = os.path.join(base, "server"), os.path.join(base, "mnt")
        os.mkdir(self.mnt)
        self.address = f"{own_host()}:7400"  # a further device takes the next port
        run(CLAUDEFS, "init", "--dir", self.folder, "--size", "2G", "--listen", self.address)

    def ask(self, *argv, **options):
        return run(CLAUDEFS, *argv, "--cluster", self.address, **options)

    def status(self):
        return json.loads(self.ask("status", "--json", ok=None))

    def device(self, name):
        """The target of that class."""
        return next((target for target in self.status()["nodes"][0]["targets"] if target["class"] == name), None)

    def packed(self):
        return self.status()["packed"]

    def remount(self):
        """A new mount has nothing in its caches."""
        subprocess.run(["umount", self.mnt], capture_output=True, check=False)
        run(CLAUDEFS, "mount", self.address, self.mnt)


def write(server):
    files = {}
    for number in range(FILES):
        files[f"text{number}"] = os.urandom(MIB // 2).hex()
        with open(f"{server.mnt}/text{number}", "w") as file:
            file.write(files[f"text{number}"])
            file.flush()
            os.fsync(file.fileno())
    return files


def compare(server, files, what):
    server.remount()
    for name, content in files.items():
        with open(f"{server.mnt}/{name}") as file:
            check(file.read() == content, f"{what}: {name} is another")


def pack(server):
    """All goes to the dense device, and leaves the fast one."""
    server.remount()
    files = write(server)
    full = server.device("fast")["used_bytes"]
    server.ask("volume", "set", "/", "pack_after=1s", "compress=zstd")
    wait_for(lambda: server.packed()["packed_bytes"] >= FILES * MIB, 60, "the files to be packed", 0.2)
    cells = server.packed()["disk_bytes"]
    wait_for(lambda: server.device("fast")["used_bytes"] < full - FILES * MIB * 3 // 4, 30, "the blocks to go", 0.2)
    fast, dense = server.device("fast"), server.device("dense")
    note(f"{FILES} MiB: {fast['used_bytes'] / MIB:.0f} MiB used on the fast device, "
         f"{dense['used_bytes'] / MIB:.0f} MiB on the dense one")
    check(dense["used_bytes"] >= cells, f"packs of {cells} bytes are there: {dense}")
    check(dense["groups"] == 0 and fast["groups"] > 0, "groups are on the fast device")
    room = os.statvfs(server.mnt)
    check(room.f_blocks * room.f_frsize < 2.1 * 1024 * MIB, "df tells the room of fast devices")
    return files


def dies(server, files):
    """What it had comes back with it."""
    folder = os.path.join(server.folder, "device2")
    os.kill(server_pid(folder), signal.SIGKILL)
    wait_for(lambda: any("its disk at" in reason for reason in server.status()["reasons"]), 20, "status to say so")
    check("(dense)" not in server.ask("node", "list"), "one line for a server")
    process = subprocess.Popen([CLAUDEFSD, "--disk", os.path.join(folder, "disk")], stderr=subprocess.DEVNULL)
    wait_for(lambda: server.device("dense")["state"] == "up", 20, "the device to come back", 0.1)
    compare(server, files, "after its death")
    return process


def leaves(server, files, process):
    address = server.device("dense")["addr"]
    server.ask("node", "drain", server.address, ok=(64,))  # that is the first one: the server itself
    server.ask("node", "drain", address, "--wait")
    server.ask("node", "remove", address)
    check(process.wait(20) == 0, "it ends when it is removed")
    check(server.device("dense") is None, "it is gone")
    compare(server, files, "without the dense device")


def test():
    base = tempfile.mkdtemp(prefix="claudefs-test-")
    server, process = None, None
    try:
        server = Server(base)
        run(CLAUDEFS, "device", "add", "--dir", os.path.join(base, "none"), ok=(69,))
        said = run(CLAUDEFS, "device", "add", "--dir", server.folder, "--size", "2G", "--class", "dense")
        check("one more disk" in said, said)
        run(CLAUDEFS, "device", "add", "--dir", server.folder, "--size", "2G", "--class", "slow", ok=(64,))
        files = pack(server)
        process = dies(server, files)
        leaves(server, files, process)
    finally:
        if server:
            subprocess.run(["umount", "-l", server.mnt], capture_output=True, check=False)
            if process and start_ticks(process.pid):
                process.kill()
            kill_servers([server.folder, os.path.join(server.folder, "device2")])
        run("rm", "-rf", base)


main(test)
