# SPDX-License-Identifier: MIT
"""Devices go away under their servers, and `claudefs device replace` brings new ones.

First the only device of the map's leader is pulled, while a program writes. Then a further device of another server
goes while nobody uses it. The status must say what to do, and doing that must make all data whole. At last a device
goes that has the only copy of some files.
"""
import contextlib
import errno
import json
import os
import shlex
import signal
import subprocess
import sys
import tempfile

import cluster
from cluster import CLAUDEFS, check, kill_servers, note, read, run, say, server_pid, start_ticks, wait_for, wait_status
from failover import Writer

GIB = 1 << 30
SECONDS = 60


@contextlib.contextmanager
def loop_device(image):
    with open(image, "wb") as file:
        file.truncate(2 * GIB)
    path = run("losetup", "--find", "--show", image, ok=None).strip()
    if not path:
        print("no loop devices here: skipped")
        sys.exit(cluster.SKIPPED)
    try:
        yield path
    finally:
        run("losetup", "--detach", path)


def pull(device, image):
    """The kernel does the same to a device that is unplugged: it has no bytes from now on."""
    os.truncate(image, 0)
    run("losetup", "--set-capacity", device)


class Servers:
    """Three, at an address of the loopback network that no other test has."""

    def __init__(self, base):
        host = cluster.own_host()
        self.base, self.mnt = base, f"{base}/mnt"
        self.folders = [f"{base}/server{number}" for number in (1, 2, 3)]
        self.dense = f"{self.folders[2]}/device2"
        self.addresses = [f"{host}:{port}" for port in (7400, 7500, 7600)]
        self.all = ",".join(self.addresses)
        self.files = {}

    def start(self, device):
        run(CLAUDEFS, "init", device, "--dir", self.folders[0], "--listen", self.addresses[0])
        for folder, address in zip(self.folders[1:], self.addresses[1:]):
            token = next(word for word in self.ask("node", "add").split() if word.startswith("cfs1."))
            run(CLAUDEFS, "join", token, "--dir", folder, "--size", "2G", "--listen", address)
        run(CLAUDEFS, "device", "add", "--dir", self.folders[2], "--size", "2G", "--class", "dense")
        os.mkdir(self.mnt)
        run(CLAUDEFS, "mount", self.all, self.mnt)
        self.wait_whole("three copies")

    def ask(self, *argv, **options):
        return run(CLAUDEFS, *argv, "--cluster", self.all, **options)

    def status(self, *options):
        return json.loads(self.ask("status", "--json", *options, ok=None))

    def wait_whole(self, what):
        def is_whole(status):
            return (status["health"] == "ok" and status["copies"] == 3 and status["packed"]["uncounted_groups"] == 0
                    and [node["voter"] for node in status["nodes"]] == [True] * 3)
        wait_status(self.status, is_whole, SECONDS, what)
        say(what)

    def write(self):
        """Some files stay copies, and some are packed."""
        self.ask("volume", "create", "/rest")
        self.ask("volume", "set", "/rest", "redundancy=2+1", "pack_after=1s")
        for name in [f"{folder}file{number}" for folder in ("", "rest/") for number in range(8)]:
            self.files[name] = os.urandom(300 << 10)
            with open(f"{self.mnt}/{name}", "wb") as file:
                file.write(self.files[name])
        wait_status(self.status, lambda status: status["packed"]["packed_bytes"] >= 8 * 300 << 10, SECONDS, "packs")

    def compare(self, what):
        """By a new mount, which has nothing in its caches."""
        run("umount", self.mnt)
        run(CLAUDEFS, "mount", self.all, self.mnt)
        for name, content in self.files.items():
            with open(f"{self.mnt}/{name}", "rb") as file:
                check(file.read() == content, f"{what}: {name} is another")

    def wait_lost(self, folder, index):
        """The process of a device ends by itself. Returns its node, as the status on its machine has it."""
        pid = server_pid(folder)
        wait_for(lambda: start_ticks(pid) is None, SECONDS, "the process of the device to end")
        with open(f"{folder}/log") as log:
            check("claudefs device replace" in log.read(), "its log has the fix")
        wait_for(lambda: "fix" in self.status()["nodes"][index], SECONDS, "status to have the fix", 0.1)
        return self.status("--dir", self.folders[index])["nodes"][index]

    def stop(self):
        subprocess.run(["umount", "-l", self.mnt], capture_output=True, check=False)
        kill_servers([*self.folders, self.dense, *(f"{self.folders[0]}/device{number}" for number in (2, 3))])
        for folder in [*self.folders, self.dense] if "CLAUDEFS_TEST_LOGS" in os.environ else []:
            run("cp", f"{folder}/log", f"{os.environ['CLAUDEFS_TEST_LOGS']}/{os.path.basename(folder)}.log", ok=None)


def replace(*argv, ok=(0,)):
    return run(CLAUDEFS, "device", "replace", *argv, ok=ok)


def beside_stuck_mount(base):
    """A look at a device does not wait for a mount that hangs. It still tells where the device is mounted."""
    os.mkdir(f"{base}/stuck")
    os.mkdir(f"{base}/used")
    with loop_device(f"{base}/ext4") as device:
        run("mkfs.ext4", "-q", "-O", "^has_journal", device, "8M")
        script = f"""exec 9<>/dev/fuse; mount -i -t fuse -o fd=9,rootmode=40000,user_id=0,group_id=0 nobody {base}/stuck
                     mount {device} {base}/used; timeout -s KILL 30 {CLAUDEFS} init {device} --dir {base}/never --listen {cluster.own_host()}:7300"""
        said = cluster.complaint(65, "unshare", "--mount", "sh", "-ec", script)
    check(f"mounted at {base}/used" in said, said)


def first_device(servers, device, image):
    folder, new = servers.folders[0], f"{servers.base}/new1"
    options = ("--dir", folder, "--size", "2G", "--cluster", servers.all)
    before = [(node["name"], node["addr"]) for node in servers.status()["nodes"]]
    replace(device, new, *options, ok=(75,))  # it is up
    replace(device, new, *options[:4], ok=(75,))
    run(CLAUDEFS, "node", "list", "--dir", folder)  # it notes the other servers
    replace(device, new, *options[:4], ok=(75,))
    replace("/dev/null", new, *options, ok=(64,))
    writer = Writer(f"{servers.mnt}/writer", files=8)
    writer.start()
    pull(device, image)
    node = servers.wait_lost(folder, 0)
    count = writer.count
    wait_for(lambda: writer.error or writer.count > count + 100, SECONDS, "the writer to go on")
    writer.finish()
    note(f"a device is pulled: the longest call takes {writer.longest:.1f} s")
    check(device in node["note"], f"status names the device: {node['note']}")
    os.unlink(f"{folder}/peers")
    replace(device, new, *options[:4], ok=(64,))  # nothing here knows where the others are
    check(not os.path.exists(new), "what is refused writes nothing")

    run(CLAUDEFS, *[new if word == "NEW" else word for word in shlex.split(node["fix"])[1:]], "--size", "2G")
    servers.wait_whole("the first device to be whole again")
    after = [(node["name"], node["addr"]) for node in servers.status()["nodes"]]
    check(after == before, f"the nodes were {before}, and are {after}")
    check(len(servers.ask("node", "list").splitlines()) == 4, "three nodes are listed")


def further_device(servers):
    folder, old = servers.folders[2], f"{servers.dense}/disk"
    pid = server_pid(folder)
    os.unlink(old)
    node = servers.wait_lost(servers.dense, 2)
    check([target["state"] for target in node["targets"]] == ["up", "down"] and start_ticks(pid),
          f"one target is lost, not the node: {node}")
    check("3 of 3 voters up" in servers.ask("status", ok=(1,)), "its first device still votes")
    check(" down " in servers.ask("node", "list"), "the list agrees with the status")
    new, address = f"{servers.base}/new2", node["targets"][1]["addr"]
    replace(address, new, "--dir", servers.folders[1], "--cluster", servers.all, "--size", "2G", ok=(64,))  # another's
    replace(old, f"{folder}/disk", "--dir", folder, "--force", ok=(65,))  # in use
    replace(old, "/dev/claudefs-typo", "--dir", folder, "--size", "2G", ok=(65,))
    replace(old, new, "--dir", folder, "--size", "2G")
    replace(address, new, "--dir", folder, "--force", ok=(75,))  # twice: it runs, up or not yet
    servers.wait_whole("the further device to be whole again")
    targets = servers.status()["nodes"][2]["targets"]
    check([(target["class"], target["addr"]) for target in targets] ==
          [(target["class"], target["addr"]) for target in node["targets"]], f"the same class and address: {targets}")


def hanging_device(servers):
    """The map has it down, but its process is there, and could write again."""
    folder, pid = servers.folders[2], server_pid(servers.dense)
    address = servers.status()["nodes"][2]["targets"][1]["addr"]
    os.kill(pid, signal.SIGSTOP)
    try:
        wait_for(lambda: "fix" in servers.status()["nodes"][2], SECONDS, "status to have the fix", 0.1)
        done = subprocess.run([CLAUDEFS, "device", "replace", address, f"{servers.base}/new5", "--dir", folder, "--size", "2G"],
                              capture_output=True, text=True, check=False)
    finally:
        os.kill(pid, signal.SIGCONT)
    check(done.returncode == 75 and f"process {pid}" in done.stderr and "stop it first" in done.stderr,
          f"a device that hangs: {done.returncode} {done.stderr}")
    servers.wait_whole("the device that hung to be back")


def lost_files(folder, files):
    """Each is whole, or gives EIO. None reads as zeroes."""
    lost = set()
    for name, content in files.items():
        try:
            check(read(f"{folder}/{name}") == content, f"{folder}/{name} is another")
        except OSError as error:
            check(error.errno == errno.EIO, f"{folder}/{name}: {error}")
            lost.add(name)
    return lost


def one_copy(servers):
    folder, top = servers.folders[1], f"{servers.mnt}/scratch"
    files = {f"file{number}": os.urandom(20000) for number in range(60)}

    def fill(volume):
        servers.ask("volume", "create", volume)
        servers.ask("volume", "set", volume, "redundancy=mirror:1")
        for name, content in files.items():
            with open(f"{servers.mnt}{volume}/{name}", "wb") as file:
                file.write(content)
                file.flush()
                os.fsync(file.fileno())

    fill("/scratch")
    servers.ask("snapshot", "create", "/scratch", "before")
    kill_servers([folder])
    wait_for(lambda: "fix" in servers.status()["nodes"][1], SECONDS, "status to have the fix", 0.1)
    text = cluster.complaint(os.EX_TEMPFAIL, CLAUDEFS, "node", "remove", servers.addresses[1], "--cluster", servers.all)
    check("device replace" in text, f"the refusal names the next step: {text}")
    folder = servers.folders[1] = f"{servers.base}/anew"  # as on a new machine
    argv = (servers.addresses[1], f"{servers.base}/new4", "--dir", folder, "--size", "2G", "--cluster", servers.all)
    done = subprocess.run([CLAUDEFS, "device", "replace", *argv], capture_output=True, text=True, check=False)
    check(done.returncode != 0 and "--accept-loss" in done.stderr, f"the loss must be accepted: {done.stderr}")
    replace(*argv, "--accept-loss")
    wait_status(servers.status, lambda status: status["codes"] == ["volume-damaged"], SECONDS, "all else to be whole")
    check("has lost data" in servers.ask("volume", "ls"), "volume ls says which one")
    servers.compare("after the loss")
    lost = lost_files(top, files)
    check(0 < len(lost) < len(files) and lost_files(f"{top}/.snapshots/before", files) == lost, f"lost: {lost}")
    servers.ask("volume", "set", "/rest", "redundancy=mirror:1", ok=(65,))  # it is older than the loss
    fill("/later")
    servers.ask("snapshot", "rm", "/scratch", "before")
    servers.ask("volume", "rm", "-r", "/scratch")
    servers.compare("without the damaged volume")
    check(not lost_files(f"{servers.mnt}/later", files), "a new volume has all groups")
    servers.ask("volume", "rm", "-r", "/later")
    servers.wait_whole("the warning to end")


def other_directory(servers):
    """A first device is replaced in a new directory. The old one still has a further device, which is in use."""
    folder = servers.folders[2]
    kill_servers([folder])
    servers.folders.append(f"{servers.base}/moved")
    wait_for(lambda: "fix" in servers.status()["nodes"][2], SECONDS, "the device to be down", 0.1)
    replace(servers.addresses[2], f"{servers.base}/new6", "--dir", servers.folders[-1], "--size", "2G", "--cluster", servers.all)
    servers.wait_whole("the device in the new directory to be whole")

    def names_further():
        done = subprocess.run([CLAUDEFS, "uninstall", "--dir", folder, "--dry-run", "--cluster", servers.all],
                              capture_output=True, text=True, check=False)
        check(done.returncode != 0, f"it would erase a device that is in use: {done.stdout}")
        return "may still need" in done.stderr
    wait_for(names_further, SECONDS, "the map to forget the old device", 0.2)


def gap(servers):
    """A device is added while another one is dead. Then the dead one leaves, and the later one is still known."""
    folder = servers.folders[0]
    dead, later = (f"{folder}/device{number}" for number in (2, 3))
    run(CLAUDEFS, "device", "add", "--dir", folder, "--size", "1G", "--class", "dense")
    kill_servers([dead])
    run(CLAUDEFS, "device", "add", "--dir", folder, "--size", "1G", "--class", "dense")
    run(CLAUDEFS, "uninstall", "--dir", dead, "--yes", "--force")
    check(not os.path.exists(dead), "the dead one has left a gap")
    replace(f"{later}/disk", f"{servers.base}/new3", "--dir", folder, ok=(75,))  # it is found, and it runs


def test():
    with tempfile.TemporaryDirectory(prefix="claudefs-test-") as base, loop_device(f"{base}/image") as device:
        servers = Servers(base)
        try:
            beside_stuck_mount(base)
            servers.start(device)
            servers.write()
            first_device(servers, device, f"{base}/image")
            further_device(servers)
            hanging_device(servers)
            one_copy(servers)
            other_directory(servers)
            kill_servers(servers.folders[1:2])  # now all that is left of the packs is on new devices
            servers.compare("from the new devices")
            gap(servers)
        finally:
            servers.stop()


cluster.main(test)
