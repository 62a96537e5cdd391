# SPDX-License-Identifier: MIT
"""How volumes and snapshots of Kubernetes come and go in a cluster.

Problem. A volume takes several commands to make, and the controller may die after any of them.
And Kubernetes deletes in any order, while ClaudeFS keeps a volume for its snapshots, and a snapshot
for its clones.

    ROOT/volumes/ID     the volume, with a quota
    ROOT/keys/ID.key    the key that sees only that volume. Nodes may read this folder, and nothing else
    ROOT/records/ID     records.py
    ROOT/trial          an empty volume, on which parameters are tried

    new --make_volume--> made --finish_volume--> ready --delete--> deleted --sweep--> (no record)
    new --take_snapshot------------------------> ready

Invariants.
C1. A record is written before its volume or snapshot is made, and is removed after it.
C2. Each step can be repeated. A call that Kubernetes repeats goes on from the record's state.
C3. A record stays for as long as another one names it as its parent. A deleted volume has no valid
    key, and no call sees it.
C4. Only a ready record gets a child, and only under its claim. So a sweep may trust an old listing.
C5. A cluster has a limited number of volumes in its life, and Kubernetes repeats a failed
    call for ever. So a call that keeps failing uses up none: parameters are tried first, and a
    volume that was made is kept for the next attempt. An attempt at a snapshot removes what the
    one before has left.

A clone of a volume begins with a snapshot that is born deleted. By C3 it goes with the clone.
"""
import logging
import os
import tempfile
import time

from claims import WAIT_S, Claims
from protocol import Code, Refusal
from records import Record, Records, new_id

BUSY_PAUSES_S = (0.1, 0.2, 0.4, 0.8, 1.6, 3.2)


def key_name(volume):
    return "csi-" + volume.id.rpartition(".")[2]


def settings(parameters):
    """The words for `claudefs volume set`."""
    return [f"{name}={value}" for name, value in sorted(parameters.items()) if name != "files"]


def files_limit(parameters):
    return f"files={parameters.get('files', 'none')}"


class Inventory:
    """Callers hold the claim of each record that they pass in."""

    def __init__(self, claudefs, root):
        self.claudefs = claudefs
        self.root = root
        self.records = Records(claudefs, f"cfs:{root}/records")
        self.claims = Claims()
        self.prepared = False

    def path(self, volume_id):
        return f"cfs:{self.root}/volumes/{volume_id}"

    def key_path(self, volume):
        return f"cfs:{self.root}/keys/{volume.id}.key"

    def ready(self, kind, id):
        """The record, or NOT_FOUND."""
        record = self.records.get(kind, id)
        if not record or record.state != "ready":
            raise Refusal(Code.NOT_FOUND, f"there is no {kind} {id} in {self.root}")
        return record

    def named(self, kind, name):
        """The record that Kubernetes has made or begun under this name, or None."""
        return next((record for record in self.records.all()
                     if (record.kind, record.name) == (kind, name) and record.state != "deleted"), None)

    def _advance(self, record, state):
        record.state = state
        self.records.put(record)

    def _volumes(self):
        """What the cluster says of its volumes, by their paths."""
        return {f"cfs:{row['path']}": row for row in self.claudefs.json("volume", "ls")["volumes"]}

    def _snapshots(self, volume_id):
        """When each snapshot of the volume was taken, by its name."""
        rows = self.claudefs.json("snapshot", "ls", self.path(volume_id))["snapshots"]
        return {row["name"]: row["taken_s"] for row in rows}

    def _when_free(self, pauses_s, *words):
        """A removal. For a moment, a server may still know a clone or snapshot that has just gone, and says EBUSY."""
        for pause_s in pauses_s:
            if self.claudefs(*words, ok=(0, os.EX_NOINPUT, os.EX_IOERR), limit_s=None).code != os.EX_IOERR:
                return
            time.sleep(pause_s)
        self.claudefs(*words, ok=(0, os.EX_NOINPUT), limit_s=None)  # a volume takes as long as its files do

    def _prepare(self):
        with self.claims.hold("the folders", WAIT_S):
            if self.prepared:
                return
            self.claudefs("mkdir", "-p", f"cfs:{self.root}/volumes", self.records.folder)
            for path in {f"cfs:{self.root}/keys", f"cfs:{self.root}/trial"} - self._volumes().keys():
                self.claudefs("volume", "create", path)
            self.prepared = True

    # ---- volumes

    def _apply(self, path, size_bytes, parameters):
        if settings(parameters):
            self.claudefs("volume", "set", path, *settings(parameters))
        self.claudefs("quota", "set", path, f"bytes={size_bytes}", files_limit(parameters))

    def _try(self, volume):
        """C5. One copy is not tried: after a loss of such data, only new volumes can have it.

        The trial keeps no redundancy, or `claudefs status` might warn of it when no such claim is left.
        """
        path, tried = f"cfs:{self.root}/trial", dict(volume.parameters)
        if tried.get("redundancy") == "mirror:1":
            del tried["redundancy"]
        try:
            self._apply(path, volume.size_bytes, tried)
        finally:
            if "redundancy" in tried:
                self.claudefs("volume", "set", path, "redundancy=inherit")

    def begin_volume(self, volume):
        """Write the record of a new volume. The caller also holds the claim of its source."""
        self._prepare()
        if volume.parameters:
            self._try(volume)
        self.records.put(volume)

    def _origin(self, volume):
        """The snapshot that a clone begins with. That of a volume's clone is taken here."""
        origin = self.records.get("snapshot", volume.parent)
        if volume.source == volume.parent:
            return origin  # C3
        with self.claims.hold(volume.source, WAIT_S):
            if not origin:
                source = self.ready("volume", volume.source)
                origin = Record(volume.parent, "snapshot", "", "deleted", source.size_bytes, parent=source.id)
                self.records.put(origin)
            self._take(origin)
        return origin

    def make_volume(self, volume):
        self._remove_volume(volume)  # what a killed attempt has left may be half a clone
        if volume.parent:
            origin = self._origin(volume)
            self.claudefs("snapshot", "clone", self.path(origin.parent), origin.id, self.path(volume.id))
        else:
            self.claudefs("volume", "create", self.path(volume.id))
        self._advance(volume, "made")

    def finish_volume(self, volume):
        self._apply(self.path(volume.id), volume.size_bytes, volume.parameters)
        if self.claudefs("stat", self.key_path(volume), ok=(0, os.EX_NOINPUT)).code != 0:
            self._revoke(volume)  # a killed attempt may have made a key that nobody has
            with tempfile.TemporaryDirectory() as folder:
                self.claudefs("key", "add", key_name(volume), f"{folder}/key",
                              "--volume", self.path(volume.id).removeprefix("cfs:"))
                self.claudefs("cp", f"{folder}/key", self.key_path(volume) + ".new")
            self.claudefs("mv", self.key_path(volume) + ".new", self.key_path(volume))
        self._advance(volume, "ready")

    def resize(self, volume, size_bytes):
        self.claudefs("quota", "set", self.path(volume.id), f"bytes={size_bytes}")
        volume.size_bytes = size_bytes
        self.records.put(volume)

    def _revoke(self, volume):
        self.claudefs("key", "revoke", key_name(volume), ok=(0, os.EX_USAGE))  # there may be none

    def _check_deletable(self, volume):
        """FAILED_PRECONDITION if an administrator of the cluster has put something in the way."""
        path, volumes = self.path(volume.id), self._volumes()
        if path not in volumes:
            return
        if volumes[path]["retained_until_s"]:
            raise Refusal(Code.FAILED_PRECONDITION, f"{path} is retained: claudefs volume ls says until when")
        for inner in volumes:
            if inner.startswith(path + "/"):
                raise Refusal(Code.FAILED_PRECONDITION, f"{inner} is a volume in it: remove that one first")
        ours = {record.id for record in self.records.all()}  # before the snapshots are listed, by C1
        foreign = sorted(self._snapshots(volume.id).keys() - ours)
        if foreign:
            raise Refusal(Code.FAILED_PRECONDITION, f"{path} has snapshots that Kubernetes has not taken, "
                          f"such as {foreign[0]}: remove them with claudefs snapshot rm")

    def _remove_volume(self, volume, pauses_s=BUSY_PAUSES_S):
        path = self.path(volume.id)
        if self.claudefs("stat", path, ok=(0, os.EX_NOINPUT)).code != 0:
            return
        if path in self._volumes():
            self._when_free(pauses_s, "volume", "rm", "--recursive", path)
        self.claudefs("rm", "--recursive", path, ok=(0, os.EX_NOINPUT))  # a killed command leaves a bare directory

    # ---- snapshots

    def _take(self, snapshot):
        if snapshot.id not in self._snapshots(snapshot.parent):
            self.claudefs("snapshot", "create", self.path(snapshot.parent), snapshot.id)

    def begin_snapshot(self, name, volume):
        for failed in self.records.all():  # C5. It was never ready, so it has no child (C4)
            if (failed.kind, failed.name, failed.state, failed.taken_s) == ("snapshot", name, "deleted", 0):
                self._try_remove(failed)
        snapshot = Record(new_id(name), "snapshot", name, "new", volume.size_bytes, parent=volume.id)
        self.records.put(snapshot)
        return snapshot

    def take_snapshot(self, snapshot):
        try:
            self._take(snapshot)
        except Refusal:
            self.delete(snapshot)  # Kubernetes may give up, and the record would keep the volume for ever
            raise
        snapshot.taken_s = self._snapshots(snapshot.parent)[snapshot.id]
        self._advance(snapshot, "ready")

    # ---- the end of both

    def delete(self, record):
        """No call sees it any more, and no mount of it goes on. A sweep gives its room back."""
        if record.state == "deleted":
            return
        if record.kind == "volume":
            self._check_deletable(record)
            self._revoke(record)  # C3
            self.claudefs("rm", self.key_path(record), self.key_path(record) + ".new", ok=(0, os.EX_NOINPUT))
            for child in self.records.all():  # Kubernetes has no id of it, and would never delete it
                if (child.kind, child.parent, child.state) == ("snapshot", record.id, "new"):
                    self.records.set_deleted(child)
        self.records.set_deleted(record)

    def _remove(self, record, pauses_s):
        if record.kind == "volume":
            self._remove_volume(record, pauses_s)
        else:
            self._when_free(pauses_s, "snapshot", "rm", self.path(record.parent), record.id)
        self.records.remove(record)

    def _try_remove(self, record, pauses_s=()):
        """The caller does not hold its claim. A failure is logged, and waits for the next sweep."""
        try:
            with self.claims.hold(record.id):
                self._remove(record, pauses_s)
        except Refusal as refusal:
            logging.warning("sweep of=%s why=\"%s\"", record.id, refusal)

    def sweep(self, own_id):
        """Remove all that is deleted and has no child. The caller holds no claim.

        A failure with own_id is the caller's. Other failures are logged, and wait for the next sweep.
        """
        tried = set()
        while True:
            records = self.records.all()
            kept = tried | {record.parent for record in records}  # C3
            due = [record for record in records if record.state == "deleted" and record.id not in kept]
            if not due:
                return
            pauses_s = BUSY_PAUSES_S if tried else ()  # only in a later round has a child just gone
            for record in due:
                tried.add(record.id)
                if record.id == own_id:
                    with self.claims.hold(record.id, WAIT_S):
                        self._remove(record, BUSY_PAUSES_S)
                else:
                    self._try_remove(record, pauses_s)

    def free_bytes(self, copies=None):
        """What programs can still write, with so many copies, or with those of the cluster."""
        status = self.claudefs.json("status", ok=(0, 1))
        fast = [target for node in status["nodes"] for target in node["targets"] if target["class"] == "fast"]
        return sum(target["free_bytes"] for target in fast) // (copies or status["copies"])
