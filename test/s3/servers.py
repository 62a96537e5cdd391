# SPDX-License-Identifier: MIT
"""Real S3 servers from the distribution's packages, on loopback, with all their files in one folder.

The packages are unpacked below the build folder, never installed. An installation would enable some 35 services.
"""
import getpass
import os
import re
import shutil
import socket
import subprocess
import sysconfig
import tempfile
import uuid

from cluster import BUILD, check, run, wait_for
from s3_client import PLAIN


def free_ports(count):
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [one.getsockname()[1] for one in sockets]
    for one in sockets:
        one.close()
    return ports


def unpack(packages, root):
    """Unpack the packages, and what they need and this machine lacks. Once."""
    if os.path.isdir(root):
        return
    check(shutil.which("apt-get"), "the servers come from the packages of Debian or Ubuntu")
    print(f"      fetching {' '.join(packages)} (if apt cannot find them: apt-get update)", flush=True)
    plan = run("apt-get", "install", "--simulate", "--no-install-recommends", *packages)
    with tempfile.TemporaryDirectory(dir=BUILD) as folder:
        run("apt-get", "download", *{*packages, *re.findall(r"^Inst (\S+)", plan, re.M)}, cwd=folder, timeout=1800)
        for name in os.listdir(folder):
            run("dpkg-deb", "--extract", name, "root", cwd=folder)
        os.rename(f"{folder}/root", root)


class Server:
    """A subclass has packages, access_key and start(), which sets port."""
    port = None

    def __init__(self, folder):
        self.folder, self.processes, self.secret_key = folder, [], uuid.uuid4().hex
        self.root = os.path.join(BUILD, "packages-" + self.packages[0])
        arch = sysconfig.get_config_var("MULTIARCH")
        self.lib = f"{self.root}/usr/lib/{arch}"
        self.env = PLAIN | {"PATH": f"{self.root}/usr/bin:/usr/bin:/bin",
                            "LD_LIBRARY_PATH": f"{self.lib}:{self.lib}/ceph:{self.root}/usr/lib:{self.root}/lib/{arch}",
                            "PYTHONPATH": f"{folder}:{self.root}/usr/lib/python3/dist-packages"}

    def run(self, *argv):
        run(*argv, env=self.env)

    def write(self, name, text):
        with open(f"{self.folder}/{name}", "w") as file:
            file.writelines(line.strip() + "\n" for line in text.splitlines())
        return file.name

    def spawn(self, *argv, port=None):
        """Start a daemon in the foreground, and wait until it listens."""
        with open(f"{self.folder}/{argv[0]}.log", "w") as log:
            self.processes.append(subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=self.env))

        def listens():
            for process in self.processes:
                if process.poll() is not None:
                    check(False, f"{process.args[0]} has ended:\n" + run("tail", f"{self.folder}/{process.args[0]}.log"))
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0
        if port:
            wait_for(listens, 180, f"{argv[0]} to listen", step=0.2)

    def stop(self):
        for process in self.processes:
            process.kill()
            process.wait()


class Radosgw(Server):
    """One monitor, one OSD on a file, no manager."""
    packages = ["radosgw", "ceph-mon", "ceph-osd", "ceph-base", "ceph-common", "librados2"]
    access_key = "tester"

    def start(self):
        folder, fsid, osd_id = self.folder, uuid.uuid4(), uuid.uuid4()
        mon_port, self.port = free_ports(2)
        mon = f"[v2:127.0.0.1:{mon_port}]"
        conf = "--conf=" + self.write("ceph.conf", f"""[global]
            fsid = {fsid}
            mon host = {mon}
            auth cluster required = none
            auth service required = none
            auth client required = none
            ms mon client mode = crc
            plugin dir = {self.lib}/ceph
            erasure code dir = {self.lib}/ceph/erasure-code
            osd class dir = {self.lib}/rados-classes
            run dir = {folder}
            crash dir = {folder}
            admin socket =
            log file = {folder}/$name.log
            mon cluster log file = {folder}/cluster.log
            mon data = {folder}/mon
            mon data avail crit = 0
            osd data = {folder}/osd
            osd pool default size = 1
            osd pool default pg num = 4
            osd crush chooseleaf type = 0
            osd class update on start = false
            osd crush update on start = false
            bluestore block size = {8 << 30}
            rgw data = {folder}
            rgw dns name = localhost
            rgw thread pool size = 32
            rgw frontends = beast endpoint=127.0.0.1:{self.port}
            [osd]
            public addr = 127.0.0.1
            cluster addr = 127.0.0.1""")
        self.run("monmaptool", "--create", "--addv", "a", mon, "--fsid", fsid, f"{folder}/monmap")
        self.run("ceph-mon", conf, "-i", "a", "--mkfs", "--monmap", f"{folder}/monmap")
        self.spawn("ceph-mon", conf, "-i", "a", "-f", port=mon_port)
        self.run("ceph", conf, "osd", "new", osd_id)
        self.run("ceph", conf, "osd", "crush", "add", "osd.0", 1, "root=default")
        os.mkdir(f"{folder}/osd")
        self.run("ceph-osd", conf, "-i", 0, "--mkfs", "--osd-uuid", osd_id)
        self.spawn("ceph-osd", conf, "-i", "0", "-f")
        self.spawn("radosgw", conf, "-f", port=self.port)
        self.run("radosgw-admin", conf, "user", "create", "--uid=tester", "--display-name=tester",
                 "--access-key", self.access_key, "--secret", self.secret_key)


class Swift(Server):
    """One replica, with s3api and tempauth."""
    packages = ["swift", "swift-proxy", "swift-account", "swift-container", "swift-object", "memcached"]
    access_key = "test:tester"

    def daemon(self, kind, port, pipeline="", more=""):
        self.spawn(f"swift-{kind}-server", self.write(f"{kind}.conf", f"""[DEFAULT]
            bind_ip = 127.0.0.1
            bind_port = {port}
            workers = 0
            user = {getpass.getuser()}
            swift_dir = {self.folder}
            devices = {self.folder}
            mount_check = false
            log_level = WARNING
            [pipeline:main]
            pipeline = {pipeline} {kind}-server
            [app:{kind}-server]
            use = egg:swift#{kind}
            {more}"""), "--verbose", port=port)

    def start(self):
        self.port, cache_port, *ports = free_ports(5)
        # Without this, Swift insists on /etc/swift/swift.conf.
        self.write("sitecustomize.py", "import swift.common.utils\nswift.common.utils.HASH_PATH_SUFFIX = b'test'")
        self.spawn("memcached", "-l", "127.0.0.1", "-p", str(cache_port), "-u", getpass.getuser(), port=cache_port)
        os.mkdir(f"{self.folder}/disk")
        for kind, port in zip(("account", "container", "object"), ports):
            for order in (("create", 4, 1, 1), ("add", f"r1z1-127.0.0.1:{port}/disk", 1), ("rebalance",)):
                self.run("swift-ring-builder", f"{self.folder}/{kind}.builder", *order)
            self.daemon(kind, port)
        self.daemon("proxy", self.port, "cache s3api tempauth", f"""account_autocreate = true
            [filter:cache]
            use = egg:swift#memcache
            memcache_servers = 127.0.0.1:{cache_port}
            [filter:s3api]
            use = egg:swift#s3api
            storage_domain = localhost
            [filter:tempauth]
            use = egg:swift#tempauth
            user_test_tester = {self.secret_key} .admin""")
