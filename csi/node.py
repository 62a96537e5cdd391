# SPDX-License-Identifier: MIT
"""The Node service. Staging mounts a volume once on a node. Publishing binds that mount into a pod.

The plugin keeps nothing in memory. The next plugin goes by the host's mount table, and by a folder
for each volume in the host's /run, which a boot empties together with the mounts:

    key           sees only this volume. Each new process of the mount reads it
    stage         the staging path, and the options of the mount
    target-HASH   a target path, and how it was published

Invariants.
N1. The source of a mount names its volume. The plugin unmounts nothing else.
N2. "stage" is written before the mount starts, and the folder goes after the mount has ended.
N3. A target's note is written after the bind mount is complete. One without a note may be writable
    by mistake, and no pod has it yet, so it is made again.
N4. A call succeeds only if the mount table shows what it promises.
"""
import contextlib
import glob
import hashlib
import json
import os
import shutil

from claims import WAIT_S, Claims
from protocol import ID, Code, Refusal, access_mode, mount_options, require, require_fit

STATE = "/run/claudefs-csi"
EXCLUSIVE_MODES = ("SINGLE_NODE_WRITER", "SINGLE_NODE_READER_ONLY", "SINGLE_NODE_SINGLE_WRITER")


def only_reads(capability):
    return access_mode(capability).endswith("READER_ONLY")


def group_of(capability):
    """The pod's fsGroup, or ""."""
    group = capability.mount.volume_mount_group
    if group and not (group.isascii() and group.isdigit()):
        raise Refusal(Code.INVALID_ARGUMENT, f"the group of a mount is a number, not {group!r}")
    return group


class Volume:
    """What a node has of one volume."""

    def __init__(self, host, id):
        if not ID.fullmatch(id):
            raise Refusal(Code.NOT_FOUND, f"no volume can have the id {id!r}")
        self.host = host
        self.id = id
        self.name = f"claudefs-csi-{id}"  # of its unit, and the source of its mounts
        self.folder = f"{STATE}/{id}"

    def is_at(self, path):
        mount = self.host.mount_at(path)
        return mount is not None and mount.source == self.name

    def write(self, name, text):
        for folder in (STATE, self.folder):
            os.makedirs(self.host.file(folder), 0o700, exist_ok=True)
        new = self.host.file(f"{self.folder}/new")
        with open(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as file:
            file.write(text)
        os.rename(new, self.host.file(f"{self.folder}/{name}"))

    def note(self, name):
        with contextlib.suppress(FileNotFoundError), open(self.host.file(f"{self.folder}/{name}")) as file:
            return json.load(file)
        return None

    def forget(self, name):
        with contextlib.suppress(FileNotFoundError):
            os.unlink(self.host.file(f"{self.folder}/{name}"))

    def targets(self):
        """The notes of all targets that are mounted."""
        notes = (self.note(os.path.basename(path)) for path in glob.glob(self.host.file(f"{self.folder}/target-*")))
        return [note for note in notes if self.is_at(note["path"])]

    def unmount(self, path):
        while self.is_at(path):  # N4; each round removes one mount, or fails
            self.host.unmount(path)

    def clear(self, staging):
        """Leave nothing of the volume on the node."""
        self.unmount(staging)
        self.host.stop_mount(self.name, self.folder)
        with contextlib.suppress(FileNotFoundError):
            shutil.rmtree(self.host.file(self.folder))

    def require_free(self, path):
        mount = self.host.mount_at(path)
        if mount and mount.source != self.name:
            raise Refusal(Code.ALREADY_EXISTS, f"{mount.source} is mounted at {path}, and not this volume")

    def require_at(self, path):
        if not self.is_at(path) or not self.host.space(path):
            raise Refusal(Code.INTERNAL, f"no living mount is at {path}, though its command has succeeded")


def target_note(path):
    return "target-" + hashlib.sha256(os.fsencode(path)).hexdigest()[:32]


class Node:
    def __init__(self, claudefs, host, name):
        self.claudefs = claudefs  # its key sees only the folder of keys
        self.host = host
        self.name = name
        self.claims = Claims()

    @contextlib.contextmanager
    def _volume(self, request):
        """Pods that start together ask for the same volume, so a call waits for its turn."""
        with self.claims.hold(request.volume_id, WAIT_S):
            yield Volume(self.host, request.volume_id)

    def NodeGetCapabilities(self, _request):
        return {"capabilities": [{"rpc": {"type": name}} for name in (
            "STAGE_UNSTAGE_VOLUME", "GET_VOLUME_STATS", "VOLUME_CONDITION", "SINGLE_NODE_MULTI_WRITER",
            "VOLUME_MOUNT_GROUP")]}

    def NodeGetInfo(self, _request):
        return {"node_id": self.name}

    # ---- staging

    def _fetch_key(self, volume):
        done = self.claudefs("cat", f"cfs:/{volume.id}.key", ok=(0, os.EX_NOINPUT))
        if done.code != 0:
            raise Refusal(Code.NOT_FOUND, f"the cluster has no key for {volume.id}: the volume was deleted, "
                          "or this node's key is not for the folder of keys")
        return done.output

    def _mount(self, volume, stage):
        """Afterwards a living mount is at the staging path. A dead one is replaced."""
        if volume.is_at(stage["path"]) and self.host.space(stage["path"]):
            return
        key = self._fetch_key(volume)
        volume.unmount(stage["path"])
        self.host.stop_mount(volume.name, volume.folder)
        volume.write("key", key)
        volume.write("stage", json.dumps(stage))  # N2
        # One directory serves one mount, and all volumes of a class have the same options.
        own = [f"{option.rstrip('/')}-{volume.id}" if option.startswith("cache_dir=") else option
               for option in stage["options"]]
        options = ",".join([*own, f"key={volume.folder}/key"])
        self.host.start_mount(volume.name, volume.folder,
                              ["--source", volume.name, "-o", options, self.claudefs.addresses], stage["path"])
        volume.require_at(stage["path"])

    def NodeStageVolume(self, request):
        require(request, "volume_id", "staging_target_path", "volume_capability")
        capability = request.volume_capability
        require_fit([capability], Code.FAILED_PRECONDITION)
        stage = {"path": self.host.resolve(request.staging_target_path),
                 "options": mount_options(capability) + (["ro"] if only_reads(capability) else [])}
        with self._volume(request) as volume:
            before = volume.note("stage")
            if before and before != stage and volume.is_at(before["path"]):
                raise Refusal(Code.ALREADY_EXISTS if before["path"] == stage["path"] else Code.FAILED_PRECONDITION,
                              f"{volume.id} is staged at {before['path']} with the options {before['options']}")
            volume.require_free(stage["path"])
            try:
                self._mount(volume, stage)
            except Refusal:
                if not before:  # kubelet does not unstage after a refusal, and the key would stay
                    volume.clear(stage["path"])
                raise

    def NodeUnstageVolume(self, request):
        require(request, "volume_id", "staging_target_path")
        path = self.host.resolve(request.staging_target_path)
        with self._volume(request) as volume:
            stage = volume.note("stage")
            if stage and stage["path"] != path:
                return
            for target in volume.targets():
                raise Refusal(Code.FAILED_PRECONDITION, f"{volume.id} is still published at {target['path']}")
            volume.clear(path)

    # ---- publishing

    def _grant(self, path, group):
        """Give the top directory to the group. What is made below inherits the group, so there is no walk."""
        has, mode = self.host.run("stat", "-c", "%g %a", path).output.split()
        if has == group and int(mode, 8) & 0o2070 == 0o2070:
            return  # a volume that has been retained since would refuse
        self.host.run("chgrp", group, path)
        self.host.run("chmod", "g+rwxs", path)

    def _check_target(self, volume, target):
        """True if the volume is published just so already."""
        volume.require_free(target["path"])
        published = False
        for other in volume.targets():
            if other["path"] == target["path"] and other != target:
                raise Refusal(Code.ALREADY_EXISTS, f"{volume.id} is published there in another way: {other}")
            if other["path"] != target["path"] and (other["exclusive"] or target["exclusive"]):
                raise Refusal(Code.FAILED_PRECONDITION, f"{volume.id} is published at {other['path']}, "
                              "and its access mode allows one pod")
            published |= other == target
        return published

    def NodePublishVolume(self, request):
        require(request, "volume_id", "target_path", "volume_capability")
        capability = request.volume_capability
        require_fit([capability], Code.FAILED_PRECONDITION)
        if not request.staging_target_path:
            raise Refusal(Code.FAILED_PRECONDITION, "the request lacks staging_target_path: stage the volume first")
        staging, path = self.host.resolve(request.staging_target_path), self.host.resolve(request.target_path)
        target = {"path": path, "read_only": request.readonly or only_reads(capability),
                  "exclusive": access_mode(capability) in EXCLUSIVE_MODES, "group": group_of(capability)}
        with self._volume(request) as volume:
            stage = volume.note("stage")
            if not stage or stage["path"] != staging:
                self._fetch_key(volume)  # NOT_FOUND comes first
                raise Refusal(Code.FAILED_PRECONDITION, f"{volume.id} is not staged at {staging}")
            if self._check_target(volume, target) and self.host.space(path):
                return
            volume.require_free(staging)
            self._mount(volume, stage)  # kubelet does not stage again while an old pod has the dead mount
            if target["group"] and not target["read_only"] and "rw" in self.host.mount_at(staging).options:
                self._grant(staging, target["group"])
            volume.forget(target_note(path))
            volume.unmount(path)  # N3
            with contextlib.suppress(FileExistsError):
                os.mkdir(self.host.file(path), 0)  # nobody is to write below the mount
            self.host.bind(staging, path, target["read_only"])
            volume.require_at(path)
            volume.write(target_note(path), json.dumps(target))

    def NodeUnpublishVolume(self, request):
        require(request, "volume_id", "target_path")
        path = self.host.resolve(request.target_path)
        with self._volume(request) as volume:
            volume.unmount(path)
            volume.forget(target_note(path))
            if not self.host.mount_at(path) and os.path.lexists(self.host.file(path)):  # N1
                self.host.run("rmdir", path)  # the plugin's own namespace may have a copy of the mount

    # ---- figures

    def NodeGetVolumeStats(self, request):
        require(request, "volume_id", "volume_path")
        volume = Volume(self.host, request.volume_id)
        path = os.path.isabs(request.volume_path) and self.host.resolve(request.volume_path)
        if not volume.is_at(path):
            raise Refusal(Code.NOT_FOUND, f"{volume.id} is not mounted at {request.volume_path}")
        why = "the process of the mount has ended: delete the pod, and its successor gets a new mount"
        try:
            space = self.host.space(path)
        except Refusal as refusal:
            space, why = None, str(refusal)
        if not space:
            return {"volume_condition": {"abnormal": True, "message": why}}
        return {"volume_condition": {"abnormal": False, "message": "the mount answers"},
                "usage": [{"unit": "BYTES", "total": space.blocks * space.block_bytes,
                           "used": (space.blocks - space.blocks_free) * space.block_bytes,
                           "available": space.blocks_available * space.block_bytes},
                          {"unit": "INODES", "total": space.inodes, "used": space.inodes - space.inodes_free,
                           "available": space.inodes_free}]}
