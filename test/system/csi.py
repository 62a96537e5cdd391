#!/usr/bin/python3
# SPDX-License-Identifier: MIT
"""The CSI plugin: this test is kubelet and the sidecars, over real sockets and with a real cluster.

The plugins get the arguments that the manifests give them. The test's own mount namespace is the
node, and the node plugin has a mount namespace and a cgroup of its own, as in a pod. All of that
cgroup is killed while a program writes. Commands of the controller fail just after they have had
their effect, and the calls are repeated.

csi.py --systemd: the node is this machine, and mounts are units of its systemd.
"""
import atexit
import base64
import concurrent.futures
import contextlib
import errno
import glob
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time

os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"
sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "csi"))
import cluster  # noqa: E402
import grpc  # noqa: E402
import pages  # noqa: E402
import protocol  # noqa: E402
import yaml  # noqa: E402
from cluster import CLAUDEFS, ROOT, SKIPPED, Cluster, as_user, check, error_of, read_text, run, say, start_ticks, wait_for  # noqa: E402
from web import mount_pids  # noqa: E402

PLUGIN = os.path.join(ROOT, "csi", "claudefs-csi")
SYSTEMD = "--systemd" in sys.argv
MIB = 1 << 20
CALLS = {method: (f"/csi.v1.{service}/{method}", *classes)
         for service, methods in protocol.load().items() for method, classes in methods.items()}
# The controller's claudefs. While FAULTS exists, each kind of change fails once, after its effect.
# While FAULTS.gate exists, a quota waits. While FAULTS.KIND exists, that kind fails, and adds a line to it.
FAULTY = """#!/bin/sh
kind=$1-${{2##*/*}}
if [ $kind = quota-set ] && [ -p {faults}.gate ]; then read -r _ <{faults}.gate; fi
if [ -f "{faults}.$kind" ]; then echo >>"{faults}.$kind"; exit 74; fi
{claudefs} "$@" || exit
case $kind in ls-* | cat-* | stat-* | *-ls) exit ;; esac
if mkdir {faults}/$kind 2>/dev/null; then echo "claudefs: planted" >&2; exit 75; fi
"""


def capability(mode="MULTI_NODE_MULTI_WRITER", **mount):
    return {"mount": mount, "access_mode": {"mode": mode}}


def manifests():
    found = []
    for path in glob.glob(os.path.join(ROOT, "dist", "kubernetes", "*.yaml")):
        with open(path) as file:
            found += yaml.safe_load_all(file)
    return found


def containers(items):
    specs = (item.get("spec", {}) for item in items)
    return [one for spec in specs for one in spec.get("template", {}).get("spec", spec).get("containers", [])]


def write(path, text):
    with open(path, "w") as file:
        file.write(text)


class Plugin:
    def __init__(self, world, role, more=(), path="", wrapper=()):
        self.endpoint = f"unix://{world.base}/{role}.sock"
        self.log = os.path.join(os.environ.get("CLAUDEFS_TEST_LOGS", world.base), f"{role}.log")
        words = next(one["args"] for one in containers(manifests()) if one.get("args", [""])[0] == role)
        for old, new in (("unix:///csi/csi.sock", self.endpoint), ("$(CLUSTER)", world.addresses),
                         ("/secret/key", f"{world.base}/{role}.key"), ("$(NODE)", "worker1")):
            words = [word.replace(old, new) for word in words]
        self.argv = [*wrapper, PLUGIN, *words, *more]
        self.env = {"PATH": f"{path or os.path.dirname(CLAUDEFS)}:/usr/sbin:/usr/bin:/sbin:/bin"}
        write(self.log, "")
        self.start()
        atexit.register(self.kill)

    def start(self):
        with open(self.log, "a") as log:
            self.process = subprocess.Popen(self.argv, env=self.env, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.channel = grpc.insecure_channel(self.endpoint, [("grpc.initial_reconnect_backoff_ms", 100),
                                                             ("grpc.max_reconnect_backoff_ms", 100)])

    def kill(self):
        self.channel.close()
        self.process.kill()
        self.process.wait()

    def attempt(self, method, **fields):
        """(name of the status code, the reply or the text of the error)"""
        path, request, reply = CALLS[method]
        call = self.channel.unary_unary(path, request.SerializeToString, reply.FromString)
        try:
            return "OK", call(request(**fields), timeout=120, wait_for_ready=True)
        except grpc.RpcError as error:
            return error.code().name, error.details()

    def __call__(self, method, code="OK", saying="", **fields):
        got, reply = self.attempt(method, **fields)
        check(got == code and saying in str(reply), f"{method} {fields}: {got} {reply}; expected {code} {saying}")
        return reply

    def twice(self, method, **fields):
        reply = self(method, **fields)
        check(self(method, **fields) == reply, f"{method} has another answer when it is repeated")
        return reply


class World:
    """A cluster that is set up as docs/kubernetes.md says, a node, and both plugins."""

    def __init__(self):
        cgroup = self.make_node()
        self.cluster = Cluster(nodes=1, copies=1, size="2G", reactors=1)
        self.base, self.claudefs = self.cluster.base, self.cluster.claudefs
        self.top = f"{self.cluster.mnt}/kubernetes"
        self.addresses = self.cluster.status()["nodes"][0]["addr"]
        os.chmod(self.base, 0o755)
        atexit.register(self.unmount_all)
        for line in pages.commands_of("docs/kubernetes.md", "test/system/csi.py"):
            self.claudefs(*line.split()[1:], cwd=self.base)
        self.faults = f"{self.base}/faults"
        os.mkdir(f"{self.base}/bin")
        write(f"{self.base}/bin/claudefs", FAULTY.format(faults=self.faults, claudefs=CLAUDEFS))
        os.chmod(f"{self.base}/bin/claudefs", 0o755)
        os.mkdir(f"{self.base}/kube let")
        os.symlink(f"{self.base}/kube let", f"{self.base}/kubelet")
        self.controller = Plugin(self, "controller", path=f"{self.base}/bin")
        self.pod = f"{cgroup}/pod"
        self.node = Plugin(self, "node", [] if SYSTEMD else [f"--host-pid={os.getpid()}"],
                           wrapper=["sh", "-c", f'echo $$ >{self.pod}/cgroup.procs && exec unshare --mount "$@"', "sh"])

    @staticmethod
    def make_node():
        """A cgroup of our own. Without systemd, it is the node's top one, and the node has its own /run."""
        tops = run("findmnt", "-n", "-t", "cgroup2", "-o", "TARGET", ok=None).split()
        own = re.search(r"^0::(.*)", read_text("/proc/self/cgroup"), re.M)
        if os.geteuid() != 0 or not tops or not own or not os.access(tops[0] + own[1], os.W_OK):
            print("needs root and cgroup2: skipped")
            sys.exit(SKIPPED)
        cgroup = f"{tops[0]}{own[1]}/claudefs-csi-{os.getpid()}"
        os.makedirs(f"{cgroup}/pod")
        atexit.register(World.end_cgroup, cgroup, os.open(os.path.dirname(cgroup), os.O_PATH))
        if SYSTEMD:
            return cgroup
        cluster.own_mount_table()
        run("mount", "-t", "tmpfs", "none", "/run")
        run("mount", "--bind", cgroup, "/sys/fs/cgroup")
        return "/sys/fs/cgroup"

    @staticmethod
    def kill_cgroup(cgroup):
        def is_empty():
            pids = read_text(f"{cgroup}/cgroup.procs").split()
            for pid in pids:
                error_of(lambda pid=pid: os.kill(int(pid), signal.SIGKILL))
            return not pids
        wait_for(is_empty, 60, f"the processes of {cgroup} to end")

    @staticmethod
    def end_cgroup(cgroup, parent_fd):
        if not SYSTEMD:
            run("umount", "-l", "/sys/fs/cgroup", ok=None)
        cgroup = f"/proc/self/fd/{parent_fd}/{os.path.basename(cgroup)}"
        for path in (f"{cgroup}/pod", cgroup):
            World.kill_cgroup(path)
            wait_for(lambda path=path: error_of(lambda: os.rmdir(path)) == 0, 60, f"{path} to go")

    def mounts(self):
        table = json.loads(run("findmnt", "--json", "--list", "-o", "TARGET"))["filesystems"]
        return [row["target"] for row in table if row["target"].startswith(f"{self.base}/kube let/")]

    def unmount_all(self):
        for path in self.mounts():
            run("umount", "-l", path, ok=None)

    def volumes(self):
        rows = json.loads(self.claudefs("volume", "ls", "--json"))["volumes"]
        return {os.path.basename(row["path"]): row for row in rows if "/volumes/" in row["path"]}

    def create(self, name, mib=8, **fields):
        return {"name": name, "capacity_range": {"required_bytes": mib * MIB},
                "volume_capabilities": [capability()], **fields}

    def stage(self, volume, **fields):
        path = f"{self.base}/kubelet/stage-{volume[:8]}"
        with contextlib.suppress(FileExistsError):  # exist_ok would look at it, and it may be a dead mount
            os.makedirs(path)
        return {"volume_id": volume, "staging_target_path": path, "volume_capability": capability(), **fields}

    def publish(self, volume, pod, **fields):
        return {**self.stage(volume), "target_path": f"{self.base}/kubelet/{pod}", **fields}

    def start_pod(self, volume, pod, **fields):
        self.node("NodeStageVolume", **self.stage(volume))
        self.node.twice("NodePublishVolume", **self.publish(volume, pod, **fields))
        return f"{self.base}/kubelet/{pod}"

    def end_pods(self, volume, *pods):
        for pod in pods:
            self.node.twice("NodeUnpublishVolume", volume_id=volume, target_path=f"{self.base}/kubelet/{pod}")
            check(not os.path.lexists(f"{self.base}/kubelet/{pod}"), "unpublishing removes the target")
        self.node.twice("NodeUnstageVolume", volume_id=volume,
                        staging_target_path=f"{self.base}/kubelet/stage-{volume[:8]}")
        check(not os.path.exists(f"/run/claudefs-csi/{volume}"), "unstaging removes the key from the node")


def identity(w):
    info = w.controller("GetPluginInfo")
    check(f"version: '{info.vendor_version}'" in read_text(f"{ROOT}/meson.build"), "the version is the project's")
    for item in manifests():
        named = item["metadata"]["name"] if item["kind"] == "CSIDriver" else item.get("provisioner", item.get("driver"))
        check(named in (None, info.name), f"a {item['kind']} names the driver {named}")
    check(not [one for one in containers(manifests()) if re.search("[/.:]", one["image"])], "images are placeholders")
    check(w.node("Probe").ready.value and w.node("NodeGetInfo").node_id == "worker1", "the node is ready")
    w.node("CreateVolume", "UNIMPLEMENTED")
    check(os.stat(f"{w.base}/controller.sock").st_mode & 0o077 == 0, "only root opens the socket")
    run(PLUGIN, "node", "--cluster=a:1", "--key=k", "--endpoint=tcp://0.0.0.0:1", ok=(64,))


def bad_requests(w):
    create, fine = (lambda *what, **fields: w.controller("CreateVolume", *what, **{**fine, **fields})), w.create("bad")
    for method in ("CreateVolume", "DeleteVolume", "CreateSnapshot", "DeleteSnapshot", "ControllerExpandVolume",
                   "ValidateVolumeCapabilities"):
        w.controller(method, "INVALID_ARGUMENT", "lacks")
    for method in ("StageVolume", "UnstageVolume", "PublishVolume", "UnpublishVolume", "GetVolumeStats"):
        w.node("Node" + method, "INVALID_ARGUMENT", "lacks")
    create("INVALID_ARGUMENT", "block", volume_capabilities=[{"block": {}, "access_mode": {"mode": 1}}])
    create("INVALID_ARGUMENT", "ext4", volume_capabilities=[capability(fs_type="ext4")])
    create("INVALID_ARGUMENT", "retain", parameters={"retain": "30d"})
    create("INVALID_ARGUMENT", "gzip", parameters={"compress": "gzip"})
    create("UNAVAILABLE", "servers", parameters={"redundancy": "8+2"})
    create("OUT_OF_RANGE", capacity_range={"required_bytes": 2 * MIB, "limit_bytes": MIB})
    create("NOT_FOUND", volume_content_source={"snapshot": {"snapshot_id": "none"}})
    create("NOT_FOUND", volume_content_source={"volume": {"volume_id": "../keys"}})
    check(not w.volumes() and not os.listdir(f"{w.top}/records"), "refused calls make nothing")
    w.controller("CreateSnapshot", "NOT_FOUND", name="s", source_volume_id="none")
    w.controller("ControllerExpandVolume", "NOT_FOUND", volume_id="none", capacity_range={"required_bytes": MIB})
    w.controller("ListVolumes", "ABORTED", starting_token="7")
    w.controller("DeleteVolume", volume_id="../keys")
    w.node("NodeStageVolume", "NOT_FOUND", **w.stage("none"))
    w.node("NodeStageVolume", "NOT_FOUND", **{**w.stage("none"), "volume_id": "../none"})


def provisioning(w):
    parameters = {"compress": "zstd", "files": "1k", "trash": "1h", "csi.storage.k8s.io/pvc/name": "notes"}
    request = w.create("pvc-1", parameters=parameters)
    w.one = w.controller.twice("CreateVolume", **request).volume.volume_id
    check(w.volumes()[w.one]["compress"] == "zstd", "parameters are settings of the volume")
    w.controller("CreateVolume", "ALREADY_EXISTS", **w.create("pvc-1", 9, parameters=parameters))
    w.controller("CreateVolume", "ALREADY_EXISTS", **w.create("pvc-1"))

    request = w.create("../Ünï cöde\n", capacity_range={"required_bytes": 5000})
    os.mkfifo(w.faults + ".gate")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        first = pool.submit(w.controller, "CreateVolume", **request)
        with open(w.faults + ".gate", "w"):  # opens when the first call has come to its quota
            os.unlink(w.faults + ".gate")
            w.controller("CreateVolume", "ABORTED", **request)
        w.other = first.result().volume.volume_id
    check(first.result().volume.capacity_bytes == 8192, "sizes are whole blocks")

    page = w.controller("ListVolumes", max_entries=1)
    rest = w.controller("ListVolumes", max_entries=1, starting_token=page.next_token)
    check({entry.volume.volume_id for entry in [*page.entries, *rest.entries]} == {w.one, w.other} and
          not rest.next_token, f"two pages: {page} {rest}")
    free = w.controller("GetCapacity").available_capacity
    check(500 * MIB < free < 2048 * MIB, f"{free} bytes of 2 GiB are free")
    check(w.controller("GetCapacity", parameters={"redundancy": "4+2"}).available_capacity < free / 2, "three copies")
    for fs_type, confirmed in (("claudefs", True), ("xfs", False)):
        reply = w.controller("ValidateVolumeCapabilities", volume_id=w.one,
                             volume_capabilities=[capability(fs_type=fs_type)])
        check(reply.HasField("confirmed") == confirmed, f"{fs_type}: {reply}")


def pods(w):
    node = w.node
    node("NodePublishVolume", "FAILED_PRECONDITION", "not staged", **w.publish(w.one, "a"))
    for flag, code in (("key=/etc/other", "FAILED_PRECONDITION"), ("nonsense", "INVALID_ARGUMENT")):
        node("NodeStageVolume", code, flag[:3], **w.stage(w.one, volume_capability=capability(mount_flags=[flag])))
    check(not os.path.exists(f"/run/claudefs-csi/{w.one}"), "a refused mount leaves no key on the node")
    a = w.start_pod(w.one, "a", volume_capability=capability(volume_mount_group="2000"))
    b = w.start_pod(w.one, "b", readonly=True)
    check(len(w.mounts()) == 3, f"repeated calls add no mounts: {w.mounts()}")
    node("NodeStageVolume", "ALREADY_EXISTS", **w.stage(w.one, volume_capability=capability(mount_flags=["noexec"])))
    node("NodePublishVolume", "ALREADY_EXISTS", **w.publish(w.one, "b"))
    node("NodePublishVolume", "FAILED_PRECONDITION", "one pod",
         **w.publish(w.one, "c", volume_capability=capability("SINGLE_NODE_SINGLE_WRITER")))
    node("NodeUnstageVolume", "FAILED_PRECONDITION", volume_id=w.one,
         staging_target_path=w.stage(w.one)["staging_target_path"])
    node("NodeUnpublishVolume", volume_id=w.other, target_path=a)  # is not that volume's to unmount

    for uid, groups, expected in ((1000, [2000], 0), (1001, [], errno.EACCES)):
        got = as_user(uid, groups, lambda: {"errno": error_of(lambda: write(f"{a}/of{os.getuid()}", "mine"))})()
        check(got["errno"] == expected, f"user {uid} in the groups {groups}: {got}")
    check(read_text(f"{b}/of1000") == "mine" and os.stat(f"{b}/of1000").st_gid == 2000, "files belong to fsGroup")
    check(error_of(lambda: write(f"{b}/new", "")) == errno.EROFS, "a read-only pod changes nothing")
    check(os.statvfs(b).f_flag & os.ST_NOSUID, "a read-only mount is still nosuid")


def keys(w):
    def with_key(key, *words, **options):
        return run(CLAUDEFS, *words, "--cluster", w.addresses, env={"CLAUDEFS_KEY": key}, **options)
    key = f"/run/claudefs-csi/{w.one}/key"
    check(f"key={key}" in run(CLAUDEFS, "mount", "--show", f"{w.base}/kubelet/a"), "the mount has the volume's key")
    check(with_key(key, "ls", "cfs:/", "cfs:/..").split() == ["/:", "of1000", "/..:", "of1000"], "it sees no more")
    check(as_user(1000, [], lambda: {"errno": error_of(lambda: read_text(key))})()["errno"] == errno.EACCES, "only root's")
    check(sorted(with_key(f"{w.base}/node.key", "ls", "cfs:/").split()) == sorted([w.one + ".key", w.other + ".key"]),
          "the node's key sees only keys")


def quota(w):
    a = f"{w.base}/kubelet/a"
    check(error_of(lambda: write(f"{a}/large", "x" * 9 * MIB)) == errno.EDQUOT, "9 MiB do not fit into 8")
    grown = w.controller.twice("ControllerExpandVolume", volume_id=w.one, capacity_range={"required_bytes": 32 * MIB})
    check(grown.capacity_bytes == 32 * MIB and not grown.node_expansion_required, f"expanded: {grown}")
    w.controller("ControllerExpandVolume", "OUT_OF_RANGE", volume_id=w.one, capacity_range={"limit_bytes": MIB})
    wait_for(lambda: error_of(lambda: write(f"{a}/large", "x" * 9 * MIB)) == 0, 60, "the mount to have the new limit")

    def figures_are_right():
        stats = w.node("NodeGetVolumeStats", volume_id=w.one, volume_path=a)
        size, files = stats.usage
        return (size.total, files.total) == (32 * MIB, 1000) and size.used >= 9 * MIB and files.used >= 2 and \
            not stats.volume_condition.abnormal
    wait_for(figures_are_right, 60, "the figures of the quota", step=0.2)
    w.node("NodeGetVolumeStats", "NOT_FOUND", volume_id=w.other, volume_path=a)


def plugin_dies(w):
    a = f"{w.base}/kubelet/a"
    before, count, stop = mount_pids(a), [0], threading.Event()

    def writer():
        with open(f"{a}/lines", "w") as file:
            while not stop.is_set():
                print(count[0], file=file, flush=True)
                os.fsync(file.fileno())
                count[0] += 1

    def goes_on():
        goal = count[0] + 20
        wait_for(lambda: count[0] > goal or writing.done(), 120, "the writer")

    with concurrent.futures.ThreadPoolExecutor() as pool:
        writing = pool.submit(writer)
        try:
            goes_on()
            check(str(w.node.process.pid) in read_text(f"{w.pod}/cgroup.procs").split(), "the plugin is in the pod")
            w.kill_cgroup(w.pod)
            w.node.kill()
            goes_on()
            w.node.start()
            w.start_pod(w.one, "b", readonly=True)
            check(mount_pids(a) == before and len(w.mounts()) == 3, "the next plugin leaves the mounts alone")
            os.kill(before[0], signal.SIGKILL)  # its successor reads the key again
            goes_on()
            if SYSTEMD:  # as docs/kubernetes.md says for an upgrade
                daemon = mount_pids(a)[0]
                run("systemctl", "kill", "--kill-whom=main", "-s", "USR2", "claudefs-csi-*")
                wait_for(lambda: start_ticks(daemon) is None, 60, "the next daemon")
                goes_on()
        finally:
            stop.set()
        writing.result()
    check(read_text(f"{w.top}/volumes/{w.one}/lines").split() == list(map(str, range(count[0]))), "no line is lost")


def mount_dies(w):
    a = f"{w.base}/kubelet/a"
    daemon, keeper = mount_pids(a)
    os.kill(keeper, signal.SIGKILL)
    wait_for(lambda: start_ticks(daemon) is None, 60, "the mount to end")
    wait_for(lambda: w.node("NodeGetVolumeStats", volume_id=w.one, volume_path=a).volume_condition.abnormal, 60,
             "kubelet to hear of the dead mount")
    w.node("NodePublishVolume", **w.publish(w.one, "c"))
    check(read_text(f"{w.base}/kubelet/c/of1000") == "mine", "a new pod gets a living mount")
    pids = mount_pids(f"{w.base}/kubelet/c")
    write(f"{w.base}/kubelet/c/last", "not synced")
    w.end_pods(w.one, "a", "b", "c")
    check(not w.mounts() and not any(map(start_ticks, pids)), "no mount and no process is left")
    check(read_text(f"{w.top}/volumes/{w.one}/last") == "not synced", "the last write has arrived")


def despite_faults(w, method, kinds, **fields):
    """Repeat the call as a sidecar does. Each of these kinds of commands fails once."""
    os.mkdir(w.faults)
    for _ in range(20):
        code, reply = w.controller.attempt(method, **fields)
        if code == "OK":
            break
        check(code == "UNAVAILABLE" and "planted" in reply, f"{method}: {code} {reply}")
    check(code == "OK" and set(kinds.split()) <= set(os.listdir(w.faults)), f"{method}: {os.listdir(w.faults)} failed")
    run("rm", "-r", w.faults)
    return reply


def snapshots(w):
    request = {"name": "snapshot-1", "source_volume_id": w.one}
    snapshot = despite_faults(w, "CreateSnapshot", "snapshot-create mv-", **request).snapshot
    check(w.controller("CreateSnapshot", **request).snapshot == snapshot, "the same name is the same snapshot")
    check(snapshot.ready_to_use and snapshot.size_bytes == 32 * MIB and
          abs(snapshot.creation_time.seconds - time.time()) < 300, f"the snapshot: {snapshot}")
    w.snapshot = snapshot.snapshot_id
    w.controller("CreateSnapshot", "ALREADY_EXISTS", name="snapshot-1", source_volume_id=w.other)
    write(f"{w.top}/volumes/{w.one}/last", "later")

    source = {"volume": {"volume_id": w.one}}
    w.controller("CreateVolume", "OUT_OF_RANGE",
                 **w.create("twin", volume_content_source=source, capacity_range={"limit_bytes": MIB}))
    twin = despite_faults(w, "CreateVolume", "snapshot-create snapshot-clone quota-set key-add key-revoke mv-",
                          **w.create("twin", 32, volume_content_source=source)).volume
    w.twin = twin.volume_id
    check(twin.content_source.volume.volume_id == w.one and len(w.volumes()) == 3, f"one clone: {twin}")
    check(len(re.findall(r"^csi-.* ok ", w.claudefs("key", "ls"), re.M)) == 3, "each volume has one valid key")
    for fields, count in (({}, 1), ({"source_volume_id": w.other}, 0), ({"snapshot_id": "none"}, 0)):
        check(len(w.controller("ListSnapshots", **fields).entries) == count, f"{count} snapshots for {fields}")


def lasting_faults(w):
    w.controller("DeleteVolume", volume_id="none")  # sweeps what earlier faults have left
    before = len(os.listdir(f"{w.top}/records"))
    write(f"{w.faults}.snapshot-create", "")
    for _ in range(3):
        w.controller("CreateSnapshot", "INTERNAL", name="never", source_volume_id=w.other)
    os.unlink(f"{w.faults}.snapshot-create")
    check(len(os.listdir(f"{w.top}/records")) <= before + 1, "a call that keeps failing leaves one record at most")
    write(f"{w.faults}.snapshot-rm", "")
    w.controller("DeleteVolume", volume_id="none")
    tries = len(read_text(f"{w.faults}.snapshot-rm"))
    os.unlink(f"{w.faults}.snapshot-rm")
    check(tries == 1, f"a deletion does not wait for what others have left: {tries} tries")


def static_volume(w):
    """As docs/kubernetes.md says."""
    w.claudefs("volume", "create", "/archive")
    write(f"{w.cluster.mnt}/archive/old", "kept")
    w.claudefs("key", "add", "archive", f"{w.top}/keys/archive.key", "--volume", "/archive")
    reader = capability("MULTI_NODE_READER_ONLY")
    w.node("NodeStageVolume", **w.stage("archive", volume_capability=reader))
    w.node("NodePublishVolume", **w.publish("archive", "e", volume_capability=reader))
    check(error_of(lambda: write(f"{w.base}/kubelet/e/new", "")) == errno.EROFS, "the access mode only reads")
    w.controller("DeleteVolume", volume_id="archive")
    check(read_text(f"{w.base}/kubelet/e/old") == "kept", "the controller leaves a static volume alone")
    w.end_pods("archive", "e")


def deleting(w):
    """In the worst order: each thing goes before those that were made from it."""
    w.claudefs("snapshot", "create", f"/kubernetes/volumes/{w.one}", "by-hand")
    w.controller("DeleteVolume", "FAILED_PRECONDITION", "by-hand", volume_id=w.one)
    run(CLAUDEFS, "volume", "rm", "-r", f"{w.top}/volumes/{w.one}", ok=(74,))
    check(read_text(f"{w.top}/volumes/{w.one}/last") == "later", "a volume that cannot go keeps its files")
    w.claudefs("snapshot", "rm", f"/kubernetes/volumes/{w.one}", "by-hand")
    w.controller.twice("DeleteVolume", volume_id=w.one)
    w.node("NodeStageVolume", "NOT_FOUND", **w.stage(w.one))

    w.controller.channel.close()
    w.controller.process.terminate()
    check(w.controller.process.wait(60) == 0, "SIGTERM ends the plugin in order")
    w.controller.start()
    source = {"snapshot": {"snapshot_id": w.snapshot}}
    again = w.controller("CreateVolume", **w.create("pvc-1", 32, volume_content_source=source)).volume.volume_id
    check(again != w.one, "a name that is used again is another volume")
    w.controller.twice("DeleteSnapshot", snapshot_id=w.snapshot)
    check(not w.controller("ListSnapshots").entries, "a deleted snapshot is not listed")
    for volume, text in ((again, "not synced"), (w.twin, "later")):
        path = w.start_pod(volume, "d")
        check(read_text(f"{path}/last") == text, f"{volume} has what its source had")
        os.makedirs(f"{path}/deep/er")
        for name in ("new\nline", "deep/er/fixed", "fixed"):
            write(f"{path}/{name}", "")
        run("chattr", "+i", f"{path}/fixed", f"{path}/deep/er/fixed")
        w.end_pods(volume, "d")

    write(f"{w.faults}.cp-", "")  # a full cluster takes no new record
    w.controller("DeleteVolume", volume_id=again)
    os.unlink(f"{w.faults}.cp-")
    w.controller("DeleteVolume", volume_id=w.other)
    despite_faults(w, "DeleteVolume", "key-revoke volume-rm snapshot-rm rm- mv-", volume_id=w.twin)
    w.controller("DeleteVolume", volume_id=w.twin)  # a fault with a parent waits for the next sweep
    left = [name for folder in ("volumes", "keys", "records") for name in os.listdir(f"{w.top}/{folder}")]
    check(not left and not w.volumes(), f"left in the cluster: {left}")
    check(not re.search(r"^csi-.* ok ", w.claudefs("key", "ls"), re.M), "all keys of volumes are revoked")


def overlay(w):
    """kubectl renders the kustomization.yaml of the page. Nothing is here to which it could be applied."""
    if not shutil.which("kubectl"):
        cluster.note("there is no kubectl: the manifests were not rendered")
        return
    text = pages.file_of("docs/kubernetes.md", "test/system/csi.py")
    if re.search(r'"v1\.20\.', run("kubectl", "version", "--client", "--output=json")):
        text = text.replace("resources:", "bases:")  # the older word, for the kubectl of Debian 12
    write(f"{w.base}/kustomization.yaml", text.replace("PATH/TO", os.path.relpath(ROOT, os.path.realpath(w.base))))
    items = list(yaml.safe_load_all(run("kubectl", "kustomize", w.base)))
    images = [one["image"] for one in containers(items)]
    check(all(re.fullmatch(r"(REGISTRY|SIDECARS)/.+:.+", image) for image in images), f"an image has no registry: {images}")
    named = {(item["kind"], item["metadata"]["name"]): item for item in items if item["metadata"].get("namespace") == "claudefs"}
    for kind, role in (("Deployment", "controller"), ("DaemonSet", "node")):
        pod = named[kind, f"claudefs-{role}"]["spec"]["template"]["spec"]
        secret, = (named["Secret", one["secret"]["secretName"]] for one in pod["volumes"] if "secret" in one)
        check(base64.b64decode(secret["data"]["key"]) == cluster.read(f"{w.base}/{role}.key"), f"the {role} gets its key")
        source, = (one["valueFrom"]["configMapKeyRef"] for one in pod["containers"][0]["env"] if one["name"] == "CLUSTER")
        check("10.0.0.1:7400" in named["ConfigMap", source["name"]]["data"][source["key"]], f"the {role} gets the addresses")


def test():
    world = World()
    for step in (identity, bad_requests, provisioning, pods, keys, quota, plugin_dies, mount_dies, snapshots,
                 lasting_faults, deleting, static_volume, overlay):
        say(step.__name__)
        step(world)


cluster.main(test)
