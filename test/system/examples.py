# SPDX-License-Identifier: MIT
"""The examples of the documentation work, word for word. tools/pages.py says which blocks these are.

usage: examples.py [STORY...]

A story follows some pages as a reader would, on machines that have the names and addresses of the pages. Each command
has to succeed; one that says "try again" is repeated. Between the commands, the story does what the prose asks for,
and checks what the prose promises. Only TOKEN, ADDR and ID are replaced, by what an earlier command has printed.
The stories `reference_*` run the example of each command's --help, as docs/reference/commands.md has it.
A command within a sentence counts as run if any story has typed it. A word in capitals stands for any word there.
"""
import json
import os
import re
import shlex
import sys
import time

import cluster
import network
import pages
from cluster import ROOT, check, note, say
from containers import USER, Failed, Machine
from pages import REFERENCE
from s3_server import ACCESS_KEY, SECRET_KEY

HOSTS = (1, 2, 3, 4, 9, 20, 100)  # the last numbers of the addresses
# These may warn. They wait less than a second for servers, so on a busy machine they are asked again.
LOOKS = re.compile(r"claudefs (status|site status|doctor)$")
PATIENCE = 120


class Reader:
    """Types the examples of one page, in their order."""

    def __init__(self, world, page, home):
        self.world, self.page, self.home = world, page, home
        self.left = world.left[page]

    def to(self, words, typed=None):
        """Goes on up to the next command with these words, and runs it, too. Returns what that one prints."""
        self.before(words)
        return self.step(typed)

    def before(self, words):
        check(any(words in command for _, command in self.left), f"{self.page} has no further example with '{words}'")
        while words not in self.left[0][1]:
            self.step()

    def rest(self):
        said = None
        while self.left:
            said = self.step()
        return said

    def step(self, typed=None):
        name, command = self.left.pop(0)
        machine = self.world.machines["client" if name == USER else name] if name else self.home
        command = re.sub(r"\b(TOKEN|ADDR|ID)\b", lambda word: self.world.printed[word[0]], command)
        say(f"{self.page}: {name or machine.name}: {command}")
        if LOOKS.match(command):
            return eventually(machine, f"{command} || test $? = 1")
        said = eventually(machine, command, [os.EX_TEMPFAIL], user=USER if name == USER else "root", typed=typed)
        print(said)
        if token := re.search(r"\b(cfs(?:ite)?1\.[^@\s]+)@?(\S*)", said):
            self.world.printed.update(TOKEN=token[1], ADDR=token[2])
        return said


class World:
    def __init__(self, networks):
        self.networks, self.machines, self.printed, self.on_host = dict(zip(HOSTS, networks)), {}, {}, {}
        self.left = {page: [step for block in pages.unmarked(page) for step in self.steps(block)] for page in pages.pages()}
        self.reference = re.findall(r"^example: (.*)", pages.read(REFERENCE), re.M)

    def example(self, words):
        """The first example of the reference that begins so, and has not been taken."""
        found = next((line for line in self.reference if re.match(rf"(claudefs )?{words}( |$)", line)), None)
        check(found, f"{REFERENCE} has no further example of '{words}'")
        self.reference.remove(found)
        say(f"{REFERENCE}: {found}")
        return found

    def tries(self, machine, *examples):
        """Runs these examples of the reference. Returns what the last one prints."""
        return [eventually(machine, self.example(words), [os.EX_TEMPFAIL]) for words in examples][-1]

    @staticmethod
    def steps(block):
        return [(None, "/usr/bin/python3 -c " + shlex.quote(block.text))] if block.language == "python" else pages.commands(block)

    def boot(self, name, host):
        """A new machine at 10.0.0.HOST, in the place of the one that was there."""
        self.power_off(host)
        self.on_host[host] = self.machines[name] = Machine(name, self.networks[host])
        return self.machines[name]

    def power_off(self, *hosts):
        for host in hosts:
            if host in self.on_host:
                self.on_host.pop(host).power_off()

    def read(self, page, home="server1"):
        return Reader(self, page, self.machines[home])


def eventually(machine, command, again=range(256), **options):
    """Repeats a command until it succeeds, for as long as it has one of these exit codes."""
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            return machine(command, **options)
        except Failed as failed:
            if failed.code not in again or time.monotonic() > deadline:
                raise
        time.sleep(0.1)


def status_has(machine, words):
    eventually(machine, f"(claudefs status || true) | grep '{words}'")


def healthy(machine, nodes):
    eventually(machine, f"claudefs status >/tmp/status; grep '3 copies' /tmp/status; grep '{nodes} of {nodes} up' /tmp/status")


def stop(machine, pid=None):
    """That process, or the server."""
    pid = pid or machine("cat /var/lib/claudefs/pid").split()[0]
    machine(f"kill {pid}")
    eventually(machine, f"test ! -e /proc/{pid}")


def was_typed(command):
    """A server's option may stand among others."""
    words = [r"\S+(?: /\S+)+" if word.endswith("...") else re.sub(r"\b(?!EIO)[A-Z]{2,}\b", r"(?!--)\\S+", re.escape(word))
             for word in command.split()]
    pattern = words[0] + ("(?: [^;|&]*)? " if words[0] == "claudefsd" else " ") + " ".join(words[1:]) + r"(?![^\s;])"
    return any(re.search(pattern, typed) for typed in Machine.history if "|| true" not in typed)


def shows(said, *words):
    check(all(word in said for word in words), f"{words} are not all in:\n{said}")


def refused(machine, command, why, **options):
    shows(machine(command, ok=range(1, 100), **options), why)


# ---- one machine


def demo(world):
    laptop = world.boot("laptop", 9)
    laptop(f"cd {ROOT}")
    readme = world.read("README.md", "laptop")
    readme.to("demo kill")
    status_has(laptop, "2 of 3 up")
    readme.to("demo start")

    shows(laptop(pages.in_text("docs/fast.md", "man -l docs/man3/libclaudefs.3")), "cfs_open")
    fast = world.read("docs/fast.md", "laptop")
    shows(fast.to("build/hello"), "hello, cluster")
    shows(fast.to("import claudefs"), "hello, cluster")
    shows(fast.rest(), "shared")

    laptop(f"cd {ROOT}")
    nfs = world.read("docs/nfs.md", "laptop")
    nfs.to("claudefs-nfs")
    eventually(laptop, "nfs-ls nfs://127.0.0.1/all")
    nfs.rest()
    laptop("cmp README.md ~/.claudefs/demo/mnt/README.md")

    readme.to("./dev down")
    laptop("test ! -e ~/.claudefs/demo")
    first, second, _ = (world.boot(f"server{host}", host) for host in (1, 2, 3))
    begin = time.monotonic()
    readme.rest()
    first("mountpoint /mnt/cfs")
    status_has(second, "3 of 3 up")
    seconds = time.monotonic() - begin
    check(seconds < 120, f"the quick start takes {seconds:.0f} s")
    cluster.note(f"init, join, join, mount of README.md: {seconds:.1f} s")
    refused(laptop, "claudefs ls --cluster 10.0.0.1:7400 cfs:/", "no key")
    # A machine has its own /dev, so no real disk can be found.
    laptop("echo data | dd of=/dev/nvme1n1 conv=notrunc")
    laptop("mount -t tmpfs none /sys/block; for disk in /sys/block/nvme{1,2}n1; do "
           "mkdir -p $disk/device; echo 0 | tee $disk/ro $disk/removable; done")
    shows(laptop("claudefs init"), "disk     /dev/nvme2n1")


# ---- a cluster in its life


def setup(world):
    first, *_ = (world.boot(f"server{host}", host) for host in (1, 2, 3))
    page = world.read("docs/setup.md")
    shows(page.to("key ls"), "laptop")
    page.to("key revoke")
    healthy(first, 3)


def mount(world):
    first, client = world.machines["server1"], world.boot("client", 9)
    page = world.read("docs/mount.md")
    page.to("key add client")
    client.write("/etc/claudefs/keys/client.key", first("cat client.key") + "\n")
    shows(page.to("--show"), "coherence   strong", "options     rw")
    page.to("--fstab")
    check(client("cat /etc/fstab") in pages.read("docs/mount.md").splitlines(), "the page has the line of fstab")
    client("umount /mnt/cfs && mount -a && echo seen >/mnt/cfs/file")

    page.to("key add anna")
    client(f"install -d -o 1000 /home/{USER}/.claudefs")
    client.write(f"/home/{USER}/.claudefs/keys/anna.key", first("cat anna.key") + "\n", owner=1000)
    page.to("claudefs mount")
    shows(client("cat cfs/file", user=USER), "seen")
    refused(client, "touch cfs/new", "Permission denied", user=USER)
    page.rest()
    client("test -d /var/cache/claudefs && grep seen /mnt/cached/file && umount /mnt/cached")


def certify(machine, name):
    """Makes the files key, cert and both."""
    machine(f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name} "
            f"-addext subjectAltName=DNS:{name} -keyout key -out cert; cat key cert >both")


def start_store(world):
    """https://s3.example.com, with the bucket cfs. Returns what makes a machine its client."""
    store = world.boot("s3", 100)
    certify(store, "s3.example.com")
    store(f"""PYTHONPATH={ROOT}/test/system python3 -c 'import s3_server as s3; s3.BUCKET = "cfs"
server = s3.Server("objects", 443, "both", ""); server.objects.put(b"2025/old", b"imported")
open("ready", "w"); server.serve_forever()' &""")
    eventually(store, "test -e ready")
    cert = store("cat cert")

    def introduce(machine):
        machine(f"echo 10.0.0.100 s3.example.com >>/etc/hosts; echo '{cert}' >/etc/ssl/certs/ca-certificates.crt")
        machine.write("/root/s3.ini", f"[default]\naws_access_key_id = {ACCESS_KEY}\naws_secret_access_key = {SECRET_KEY}\n")
    return introduce


def volumes(world):
    first = world.machines["server1"]
    home = "/mnt/cfs/home"
    page = world.read("docs/volumes.md")
    shows(page.to("volume ls"), "/home")
    first(f"mkdir -p {home}/anna/thesis {home}/film 2026 /mnt/lustre/projects; "
          f"echo draft | tee {home}/anna/thesis/one {home}/film/one 2026/one /mnt/lustre/projects/one")
    page.to("tier=cold")
    shows(first("claudefs volume ls"), "1 copy", "2+1", "tier=cold")
    first("claudefs volume set /scratch redundancy=inherit")  # a later page loses a disk
    first("head -c 8M /dev/urandom >/mnt/cfs/data/run7")

    page.to("snapshot create")
    first(f"echo spoilt | tee {home}/anna/thesis/one {home}/film/one")
    shows(page.to("snapshot diff"), "thesis/one", "film/one")
    page.to("snapshot restore")
    first(f"grep draft {home}/anna/thesis/one && grep spoilt {home}/film/one")
    page.to("snapshot clone")
    first(f"grep draft {home}/film/one && grep draft /mnt/cfs/home-test/film/one")

    shows(page.to("trash ls"), "thesis")
    page.to("trash restore")
    first(f"grep draft {home}/anna/thesis/one")
    page.to("retain=")
    refused(first, "rm /mnt/cfs/records/2026/one", "cannot remove")
    page.to("--project 7")
    eventually(first, f"df -h {home}/film | grep 2.0G")
    page.rest()
    first("grep draft /mnt/cfs/projects/one && grep imported /mnt/cfs/archive/old")


def tunnel(first, client):
    """The shell that ssh opens waits for input, while the client asks for the page."""
    command, = pages.commands_of("docs/monitoring.md", "test/system/examples.py")
    client("mkdir -m 700 ~/.ssh; ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519; echo 10.0.0.1 server1 >>/etc/hosts")
    client.write("/root/.ssh/config", "StrictHostKeyChecking accept-new\n")
    first.write("/root/.ssh/authorized_keys", client("cat ~/.ssh/id_ed25519.pub") + "\n")
    first("dropbearkey -t ed25519 -f /run/host.key && dropbear -s -r /run/host.key")
    client("curl -s http://server1:17400/", ok=(7,))  # refused
    client(f"sleep infinity | {command} >/tmp/ssh.log 2>&1 &")
    shows(eventually(client, "cat /tmp/ssh.log; curl -fsS http://localhost:17400/"), "<title>", "ClaudeFS")


def serve_metrics(world):
    """Each server starts again as docs/operation.md says, with one more option."""
    start = re.search(r"`(claudefsd --disk /var/lib/claudefs/device [^`]*)`", pages.read("docs/operation.md"))[1]
    for host in (1, 2, 3):
        server = world.on_host[host]
        stop(server)
        server(f"{start} --metrics 10.0.0.{host}:17600 {'--page 17444' if host == 3 else ''} 2>>/var/lib/claudefs/log &")
        eventually(server, f"curl -fsS -o /dev/null http://10.0.0.{host}:17600/metrics")
        healthy(server, 3)
    shows(eventually(server, "curl -fsS http://127.0.0.1:17444/"), "<title>")


def start_prometheus(machine):
    """It looks more often than once a minute. Its first look takes five seconds all the same."""
    machine.write("/root/prometheus.yml", pages.file_of("docs/monitoring.md", "test/system/examples.py") +
                  "global: {scrape_interval: 3s, evaluation_interval: 3s}\n")
    machine(f"cp {ROOT}/contrib/prometheus-rules.yml . && promtool check config prometheus.yml")
    machine("prometheus --config.file=prometheus.yml --storage.tsdb.path=samples >prometheus.log 2>&1 &")


def prometheus_has(machine, query):
    eventually(machine, f"promtool query instant http://127.0.0.1:9090 {shlex.quote(query)} | grep '=>'")


def prometheus(machine):
    prometheus_has(machine, "sum(up) == count(up) == 4")
    prometheus_has(machine, "count(count by (node) (claudefs_reactor_up)) == 3")
    prometheus_has(machine, "claudefs_cluster_health")
    prometheus_has(machine, 'claudefs_mount_open_files{mount="/mnt/cfs"}')
    said = eventually(machine, """curl -fsS http://127.0.0.1:9090/api/v1/rules | grep -v '"health":"unknown"'""")
    states = [rule["health"] for group in json.loads(said)["data"]["groups"] for rule in group["rules"]]
    check(states == ["ok"] * pages.read("contrib/prometheus-rules.yml").count("- alert:"), f"not all rules work: {said}")


def looking(world):
    first = world.machines["server1"]
    healthy(first, 3)
    page = world.read("docs/trouble.md")
    check(page.to("explain") in pages.read("docs/trouble.md"), "the page has what explain prints")
    shows(page.to("claudefs info"), "8.0 MiB", "4.0 MiB")
    page.rest()
    world.read("docs/monitoring.md").rest()
    shows(first("curl -s http://10.0.0.9:17601/metrics"), "claudefs_mount_open_files")
    first(f"export LD_LIBRARY_PATH={cluster.BUILD}/src/lib PYTHONPATH={ROOT}/python")
    world.read("python/README.md").rest()
    check(first("stat -c %s /mnt/cfs/images") == str(4 << 20), "the mount has the array")
    tunnel(first, world.machines["client"])
    prometheus(world.machines["client"])


def operation(world, introduce):
    first, second, fourth = world.machines["server1"], world.machines["server2"], world.boot("server4", 4)
    introduce(fourth)
    page = world.read("docs/operation.md")
    page.to("device add")
    eventually(first, "claudefs volume ls | grep 'settled.*/scratch'")
    healthy(first, 4)
    second("read -r pid rest </var/lib/claudefs/pid; kill -9 $pid; rm /dev/nvme1n1")
    status_has(first, "device replace")
    page.to("device replace")
    healthy(first, 4)
    page.to("node remove")
    eventually(first, "(claudefs doctor || true) | grep 'not in the cluster'")
    first(re.search(r"claudefs uninstall .*", first("claudefs doctor || true"))[0] + " --yes")
    first("test ! -e /var/lib/claudefs/device2")
    page.to("claudefs uninstall", typed="server4")
    fourth("test ! -e /var/lib/claudefs/device")
    healthy(first, 3)

    page.to("tier backup")
    key = first("cat cold.key")
    world.power_off(1, 2, 3, 4, 9)
    new = world.boot("new1", 1)
    introduce(new)
    new.write("/root/cold.key", key + "\n")
    shows(page.to("claudefs restore"), "/data/run7")  # it was not a week old
    shows(new("cat /var/lib/claudefs/audit"), '"act":"announce","about":"restore')
    page.rest()
    shows(new("claudefs cat cfs:/home/anna/thesis/one"), "draft")


def life(world):
    setup(world)
    serve_metrics(world)
    mount(world)
    start_prometheus(world.machines["client"])
    introduce = start_store(world)
    for host in (1, 2, 3):
        introduce(world.on_host[host])
    volumes(world)
    looking(world)
    operation(world, introduce)

    first = world.boot("server1", 1)
    world.read("docs/setup.md").rest()
    status_has(first, "encrypted")
    status_has(first, "10.1.0.1:7400")


# ---- two sites


def sites(world):
    here, there = world.boot("here", 1), world.boot("there", 20)
    for machine, host in ((here, 1), (there, 20)):
        machine(f"claudefs init /dev/nvme1n1 && claudefs mount 10.0.0.{host}:7400 /mnt/cfs --fstab")
    here("echo first >/mnt/cfs/thesis")
    page = world.read("docs/sites.md", "here")
    page.to("site status")
    eventually(there, "grep first /mnt/cfs/thesis")

    here.write("/root/tell-us", pages.file_of("docs/sites.md", "test/system/examples.py"))
    here.write("/root/mail", '#!/bin/sh\n{ printf "[%s]" "$@"; cat; } >/tmp/told\n')  # it stands for the real one
    here("install tell-us /usr/local/bin && install mail /usr/bin")
    page.to("--on-conflict")
    here("claudefs site pause")
    eventually(there, "(claudefs site status || true) | grep -i paused")
    here("echo earlier >/mnt/cfs/thesis && sync /mnt/cfs/thesis")
    there("echo later >/mnt/cfs/thesis && sync /mnt/cfs/thesis")
    here("claudefs site resume")
    eventually(here, "grep thesis /tmp/told")
    world.printed["ID"] = re.search(r"\b[0-9a-f]{12}\b", page.to("conflict ls"))[0]
    shows(here("cat /tmp/told"), f"[-s][ClaudeFS: conflict {world.printed['ID']}][admin@example.org]")
    page.to("conflict restore")
    check(any('"about":"conflict restore' in machine("cat /var/lib/claudefs/audit || true")
              for machine in world.on_host.values()), "an audit log has the restore")
    eventually(there, "grep earlier /mnt/cfs/thesis")
    page.to("conflict drop")

    world.power_off(1)
    there("echo unsent >/mnt/cfs/news && sync /mnt/cfs/news")
    page.rest()
    there("grep unsent /root/rescued/news")


# ---- the reference


def reference_demo(world):
    laptop = world.boot("laptop", 1)
    world.tries(laptop, "demo up", "demo kill")
    status_has(laptop, "2 of 3 up")
    laptop("claudefs demo kill 2")
    world.tries(laptop, "demo start")
    status_has(laptop, "3 of 3 up")
    world.tries(laptop, "node drain", "node remove", "demo add")
    laptop("for node in 5 6 7; do claudefs demo add; done; claudefs volume create /home")
    status_has(laptop, "6 of 6 up")
    world.tries(laptop, "volume set", "copies raise")
    shows(laptop("claudefs volume ls"), "4+2")
    status_has(laptop, "5 copies")
    laptop("claudefs volume set / redundancy=mirror:3; claudefs volume set / pack_after=never")
    laptop("claudefs volume ls | grep -E '3 copies +itself +- .* /$'")
    laptop("claudefs demo kill 4")
    eventually(laptop, "claudefs node remove 4", [os.EX_TEMPFAIL])
    status_has(laptop, "5 of 5 up")
    world.tries(laptop, "demo down", "uninstall", "device list", "key authority")
    laptop("install -m 600 /dev/null /dev/ng0n1 && truncate -s 4G /dev/ng0n1")
    shows(world.tries(laptop, "device format", "device info"), "store of node 1")
    laptop(f"umount /usr/local/*bin/claudefs*; rm /usr/local/*bin/claudefs*; cd {ROOT}")
    laptop(pages.in_text("docs/setup.md", "./dev build && sudo meson install -C build").replace("sudo ", ""))
    shows(laptop("cd; claudefs device info /dev/ng0n1"), "store of node 1")
    for name in ("claudefs", "libclaudefs"):
        shows(laptop(pages.in_text("README.md", f"man {name}")), "SEE ALSO")


def reference_files(world, server):
    server("echo text >/mnt/cfs/file; mount -t tmpfs none /usr/include; echo '/**/' >/usr/include/few.h")
    shows(world.tries(server, "stat", "cat"), "text")
    shows(world.tries(server, "cp", "ls"), "include")
    world.tries(server, "rm", "mkdir", "mv")
    server("test -d /mnt/cfs/b/b/c -a ! -e /mnt/cfs/include")
    server("mkdir -p /mnt/lustre/projects; echo imported >/mnt/lustre/projects/one")
    server.write("/root/train.py", "print(open('/mnt/cfs/projects/one').read())")
    world.tries(server, "import")
    shows(server(f"PATH={cluster.BUILD}/src/cmd:$PATH {world.example('run')}"), "imported")


def reference_volume(world, server):
    home = "/mnt/cfs/home"
    shows(world.tries(server, "volume create", "volume ls"), "/home")
    server(f"claudefs volume set /home trash=1d; mkdir {home}/anna {home}/shared; echo draft | tee {home}/anna/thesis{{,.pdf}}")
    shows(world.tries(server, "quota set", "quota project", "quota /home", "quota ls"), "10.0 GiB")
    world.tries(server, "info", "snapshot create")
    eventually(server, pages.in_text("docs/volumes.md", f"getfattr -n claudefs.bytes {home}/anna") + " | grep -w 1024")  # two tiny files
    server(f"{world.example('trace')} >/tmp/trace 2>&1 &")
    eventually(server, f"touch {home}/anna/thesis.pdf; grep thesis.pdf /tmp/trace")
    server(f"rm {home}/anna/thesis")
    shows(world.tries(server, "snapshot diff"), "anna/thesis")
    shows(world.tries(server, "trash ls"), "thesis")
    server("claudefs trash restore /home/anna/thesis /home/anna/thesis.old")
    server(f"cd {home}/anna; grep draft thesis.old; mv thesis.old thesis; rm thesis; cd")
    world.tries(server, "trash restore")
    server(f"grep draft {home}/anna/thesis; echo spoilt >{home}/anna/thesis")
    shows(world.tries(server, "snapshot restore", "snapshot clone", "snapshot ls"), "monday")
    server(f"grep draft {home}/anna/thesis; grep draft {home}-test/anna/thesis; claudefs volume rm -r /home-test")
    shows(world.tries(server, "snapshot rm", "snapshot schedule", "export add", "export ls"), "10.0.0.0/24")
    server("claudefs snapshot create /mnt/cfs/home monday; claudefs snapshot rm /home monday")
    certify(server, "server1")
    pid = server("claudefs-nfs --tls-cert cert --tls-key key 2>/tmp/nfs.log & echo $!")
    for words in ("doctor nfs", "doctor"):
        eventually(server, f"{world.example(words)} || test $? = 1")
    eventually(server, "nfs-ls nfs://10.0.0.1/home | grep anna")
    stop(server, pid)
    server(f"{world.example('claudefs-nfs')} 2>/tmp/nfs.log &")
    eventually(server, "nfs-ls nfs://10.0.0.1/home | grep anna")
    world.tries(server, "export remove")


def reference_operator(world, server):
    check(json.loads(eventually(server, f"{world.example('status')} || test $? = 1"))["nodes"], "status has no nodes")
    shows(world.tries(server, "job pause", "job ls"), "paused")
    shows(world.tries(server, "job resume", "job cancel", "job rate", "key add", "key ls"), "lab")
    world.tries(server, "key revoke", "explain", "support bundle", "upgrade status", "upgrade finalize")
    shows(server("claudefs explain EIO"), "EIO")
    shows(world.tries(server, "unsent"), "no mount of this machine has writes to send")
    refused(server, world.example("group skip"), "has not halted")  # halted.py has one that has


def reference_sites(world, server):
    there = world.boot("there", 20)
    there("claudefs init /dev/nvme1n1 && claudefs mount 10.0.0.20:7400 /mnt/cfs --fstab")
    token = re.search(r"cfsite1\.\S+", world.tries(server, "site invite"))[0]
    there(re.sub(r"cfsite1\.\S+", token, world.example("site join")))
    thesis = "/mnt/cfs/home/anna/thesis"
    eventually(there, f"grep draft {thesis}")
    world.tries(server, "site pause")
    eventually(there, f"({world.example('site status')} || true) | grep -i paused")
    server(f"echo earlier >{thesis} && sync {thesis}")
    there(f"echo later >{thesis} && sync {thesis}")
    world.tries(server, "site resume")
    eventually(server, f"grep later {thesis}")
    number = re.compile(r"\b[0-9a-f]{12}\b")
    conflict = number.search(world.tries(server, "conflict ls"))[0]
    for words in ("conflict show", "conflict restore"):
        server(number.sub(conflict, world.example(words)))
    server(f"grep earlier {thesis}.other")
    world.tries(server, "conflict drop", "site set")
    world.power_off(20)
    world.tries(server, "site failover", "site forget")


def reference_bucket(world, server):
    introduce = start_store(world)
    introduce(server)
    shows(world.tries(server, "bucket add", "bucket ls"), "cold")
    server("claudefs bucket add --backup 7m cold --endpoint https://s3.example.com --bucket cfs --credentials s3.ini")
    shows(server("claudefs bucket ls"), "7m")
    server("claudefs volume create /data; claudefs volume set /data tier=cold; echo small >/mnt/cfs/data/run7")
    server(f"umask 077; {world.example('bucket key')} >cold.key")
    world.tries(server, "warmup", "tier backup", "tier check", "umount")
    key = server("cat cold.key")
    new = world.boot("new", 1)
    introduce(new)
    new.write("/root/cold.key", key + "\n")
    new("mount -t tmpfs -o size=8G,mode=755 none /var/lib/claudefs; mount -t tmpfs none /sys/block")
    world.tries(new, "restore", "bucket claim")
    shows(new("claudefs cat cfs:/data/run7"), "small")


def replace_daemon(server):
    """The machine has its own processes, so pkill finds no others."""
    newest = "pgrep -nf 'claudefs mount --[f]oreground'"
    before = server(newest)
    server(pages.in_text(REFERENCE, "pkill -USR2 -f 'claudefs mount --[f]oreground'"))
    eventually(server, f"test ! -e /proc/{before} && {newest}")
    server("touch /mnt/cfs/served && rm /mnt/cfs/served")


def reference_server(world):
    server = world.boot("server1", 1)
    server("mkdir /mnt/cfs")
    world.tries(server, "init", "mount")
    replace_daemon(server)
    server("claudefs volume create /home")
    world.tries(server, "volume rm")
    watchers = {"stats": world.example("stats"), "top": world.example("top"), "mount": "claudefs stats /mnt/cfs --for 10s"}
    for name, command in watchers.items():
        server(f"until {command} >/tmp/{name} 2>&1 && touch /tmp/{name}.ok; do test $? = {os.EX_TEMPFAIL} || break; done &")
    for part in (reference_files, reference_volume, reference_operator, reference_sites):
        part(world, server)
    eventually(server, "cat /tmp/{stats,top,mount}{,.ok}")
    reference_bucket(world, server)


def reference_disks(world):
    first, second = world.boot("server1", 1), world.boot("server2", 2)
    first("claudefs init /dev/nvme1n1")
    token = re.search(r"cfs1\.\S+", world.tries(first, "node add"))[0]
    second(world.example("join").replace("cfs1.TOKEN", token))
    shows(world.tries(first, "node list"), "10.0.0.2:7400")
    whole = "claudefs status >/tmp/status; grep '2 copies' /tmp/status"
    eventually(first, whole)
    stop(second)
    second("rm /dev/nvme1n1")
    status_has(first, "device replace")
    world.tries(second, "device replace")
    eventually(first, whole)
    for machine in (second, first):
        stop(machine)
    cluster.run("cp", "--sparse=always", second.path("/dev/nvme2n1"), first.path("/dev/nvme0n1"))
    world.tries(first, "device check", "device dump", "fsck")
    first("claudefs fsck --data /dev/nvme0n1 /dev/nvme1n1")
    option = pages.in_text("docs/trouble.md", "claudefsd --accept-map-loss").split()[1]
    first(f"{world.example('claudefsd')} {option} 2>/tmp/log &")  # test/sim has the damage for which it is meant
    status_has(first, "1 of 2 up")
    first("grep 'map-loss-accepted.*was_unsure=0' /tmp/log")
    shows(world.tries(first, "device add"), "/dev/sdb")


# ---- short stories


def serve_names(machine):
    """Each name has an SRV record for 10.0.0.1:7400, and https://example.com/cfs.txt lists that server."""
    certify(machine, "example.com")
    machine("cp cert /etc/ssl/certs/ca-certificates.crt; printf '# servers\\n10.0.0.1:7400\\n' >cfs.txt")
    machine("openssl s_server -WWW -accept 443 -cert both >web.log &")
    machine("rm -f /etc/resolv.conf; echo nameserver 127.0.0.1 >/etc/resolv.conf; echo 127.0.0.1 example.com >>/etc/hosts")
    machine(f"/usr/bin/python3 {ROOT}/test/system/name_server.py 10.0.0.1:7400 >names.log &")
    eventually(machine, "grep ready names.log && grep ACCEPT web.log")


def encrypt_later(first, fourth):
    def token():
        return re.search(r"cfs1\.\S+", eventually(first, "claudefs node add", [os.EX_TEMPFAIL]))[0]
    fourth(f"claudefs join {token()} /dev/nvme1n1")
    for command in ("node drain 4 --wait", "node remove 4"):
        eventually(first, "claudefs " + command, [os.EX_TEMPFAIL])
    eventually(fourth, "! pgrep -x claudefsd")
    fourth(f"{pages.in_text('docs/setup.md', 'claudefs join --encrypt --force')} {token()} /dev/nvme1n1")
    fourth("ls /etc/claudefs/keys/*.disks")
    status_has(first, "4 of 4 up")


def names(world):
    first, second, third = (world.boot(f"server{host}", host) for host in (1, 2, 3))
    serve_names(second)
    first("claudefs init --readable-data /dev/nvme1n1")
    said = second("claudefs doctor /dev/nvme1n1 --cluster 10.0.0.1:7400 || test $? = 2")
    shows(said, "fit for a new server: 1", "all can be reached", "you have no key")
    token = re.search(r"cfs1\.[^@\s]+", first("claudefs node add"))[0]
    second(f"claudefs join {token}@cfs.example.com /dev/nvme1n1")
    token = re.search(r"cfs1\.\S+", eventually(first, "claudefs node add --cluster 10.0.0.2:7400", [os.EX_TEMPFAIL]))[0]
    third(f"echo {token} | claudefs join - /dev/nvme1n1")
    status_has(first, "3 of 3 up")
    encrypt_later(first, world.boot("server4", 4))
    second("mkdir /mnt/cfs")
    first("echo found >file; claudefs cp file cfs:/")
    for address in ("cfs.example.com", "https://example.com/cfs.txt"):
        second(f"claudefs mount {address} /mnt/cfs && grep found /mnt/cfs/file && umount /mnt/cfs")


def two_demos(world):
    laptop = world.boot("laptop", 9)
    laptop("claudefs demo up --dir a; claudefs demo up --dir b; echo sent >a/mnt/file")
    token = re.search(r"cfsite1\.\S+", laptop("claudefs site invite --dir a"))[0]
    laptop(f"echo {token} | claudefs site join - --dir b")
    eventually(laptop, "grep sent b/mnt/file")
    laptop(f"claudefs site set --addresses {token.split('@')[1].split(',')[0]} --dir b; echo back >b/mnt/file")
    eventually(laptop, "grep back a/mnt/file")
    laptop(f"claudefs volume create /one --dir b; claudefs volume set /one {pages.in_text('docs/sites.md', '--send in')} --dir b")
    eventually(laptop, "(touch b/mnt/one/$RANDOM 2>&1 || true) | grep Read-only")


def rehearsal(world):
    world.boot("laptop", 9)
    page = world.read("docs/upgrade.md", "laptop")
    shows(page.to("upgrade status"), "format level 2.", "new version on node3")
    shows(page.to("upgrade finalize"), "level 3 now")
    page.rest()


STORIES = {story.__name__: story
           for story in (demo, life, sites, rehearsal, reference_demo, reference_server, reference_disks, names, two_demos)}


def test():
    if not cluster.can_mount() or cluster.BUILD != os.path.join(ROOT, "build"):
        print("it needs /dev/fuse, and the programs in build/: skipped")
        sys.exit(cluster.SKIPPED)
    with network.network(len(HOSTS), 2, lambda machine, link=0: f"10.{link}.0.{HOSTS[machine]}") as networks:
        world = World(networks)
        count = sum(map(len, world.left.values())) + len(world.reference)
        for name in sys.argv[1:] or STORIES:
            begin = time.monotonic()
            try:
                STORIES[name](world)
            finally:
                world.power_off(*HOSTS)
            say(f"{name}: {time.monotonic() - begin:.1f} s")
    if not sys.argv[1:]:
        left = [f"{page}: {steps[0][1]}" for page, steps in world.left.items() if steps]
        left += [f"{REFERENCE}: {line}" for line in world.reference]
        sentences = [(page, command) for page in pages.pages() for command in pages.in_sentences(page)]
        left += [f"{page}: {command}" for page, command in sentences if not was_typed(command)]
        check(not left, "no story runs these examples, and they have no mark (tools/pages.py):\n" + "\n".join(left))
        note(f"{count} commands, and {len(sentences)} within sentences")


cluster.main(test)
