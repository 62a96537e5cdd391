# SPDX-License-Identifier: MIT
"""The Controller service: checks each request as the specification demands. inventory.py acts."""
import contextlib
import re

from claims import WAIT_S
from protocol import ID, Code, Refusal, require, require_fit, why_unfit
from records import Record, new_id

BLOCK_BYTES = 4096  # quotas count whole blocks
DEFAULT_BYTES = 1 << 30
SIZE_MAX_BYTES = (1 << 63) - BLOCK_BYTES
# "files" is a limit of `claudefs quota set`. The others are settings of `claudefs volume set`.
PARAMETERS = ("compress", "dedup", "evict", "files", "pack_after", "redundancy", "tier", "trash", "upload")
TOKEN = "after:"  # and the last id of the page before, so that changes between pages skip nothing


def parameters_of(request, known=PARAMETERS):
    """Without those that the sidecars add. INVALID_ARGUMENT for an unknown one."""
    given = {name: value for name, value in request.parameters.items() if not name.startswith("csi.storage.k8s.io/")}
    for name in sorted(given.keys() - set(known)):
        raise Refusal(Code.INVALID_ARGUMENT, f"the class has an unknown parameter, {name}. "
                      f"Known are: {', '.join(known) or 'none'}")
    return given


def size_for(wanted, source_bytes=0):
    """The size of a volume for a CapacityRange, in whole blocks. A clone is at least as large as its source."""
    if wanted.required_bytes < 0 or wanted.limit_bytes < 0:
        raise Refusal(Code.INVALID_ARGUMENT, "a size is negative")
    most = (wanted.limit_bytes or SIZE_MAX_BYTES) // BLOCK_BYTES * BLOCK_BYTES
    least = -(-max(wanted.required_bytes, source_bytes) // BLOCK_BYTES) * BLOCK_BYTES
    if max(least, BLOCK_BYTES) > most:
        raise Refusal(Code.OUT_OF_RANGE, f"the volume needs {max(least, BLOCK_BYTES)} bytes, and may have {most}")
    return least or min(DEFAULT_BYTES, most)


def fits(size_bytes, wanted):
    return wanted.required_bytes <= size_bytes <= (wanted.limit_bytes or size_bytes)


def source_of(request):
    """(kind, id) of what a new volume begins with, or (None, "")."""
    source = request.volume_content_source
    kind = source.WhichOneof("type")
    id = source.snapshot.snapshot_id or source.volume.volume_id
    if request.HasField("volume_content_source") and not id:
        raise Refusal(Code.INVALID_ARGUMENT, "the content source names neither a snapshot nor a volume")
    return kind, id


def volume_entry(record):
    volume = {"volume_id": record.id, "capacity_bytes": record.size_bytes}
    if record.source:
        kind = "snapshot" if record.source == record.parent else "volume"
        volume["content_source"] = {kind: {f"{kind}_id": record.source}}
    return {"volume": volume}


def snapshot_entry(record):
    return {"snapshot": {"snapshot_id": record.id, "source_volume_id": record.parent, "ready_to_use": True,
                         "size_bytes": record.size_bytes, "creation_time": {"seconds": record.taken_s}}}


def page(request, records, entry):
    token = request.starting_token
    if request.max_entries < 0:
        raise Refusal(Code.INVALID_ARGUMENT, "max_entries is negative")
    if token and not (token.startswith(TOKEN) and ID.fullmatch(token.removeprefix(TOKEN))):
        raise Refusal(Code.ABORTED, "the starting token is none of this plugin's: begin the list again")
    rest = [record for record in records if record.state == "ready" and record.id > token.removeprefix(TOKEN)]
    shown = rest[:request.max_entries or None]
    return {"entries": [entry(record) for record in shown],
            "next_token": TOKEN + shown[-1].id if len(shown) < len(rest) else ""}


class Controller:
    def __init__(self, inventory):
        self.inventory = inventory
        self.hold = inventory.claims.hold

    def ControllerGetCapabilities(self, _request):
        return {"capabilities": [{"rpc": {"type": name}} for name in (
            "CREATE_DELETE_VOLUME", "LIST_VOLUMES", "GET_CAPACITY", "CREATE_DELETE_SNAPSHOT", "LIST_SNAPSHOTS",
            "CLONE_VOLUME", "EXPAND_VOLUME", "SINGLE_NODE_MULTI_WRITER")]}

    def _begin_volume(self, request, parameters):
        kind, source = source_of(request)
        with self.hold(source, WAIT_S) if source else contextlib.nullcontext():
            source_bytes = self.inventory.ready(kind, source).size_bytes if source else 0
            volume = Record(new_id(request.name), "volume", request.name, "new",
                            size_for(request.capacity_range, source_bytes), source=source, parameters=parameters,
                            parent=new_id("clone") if kind == "volume" else source)
            self.inventory.begin_volume(volume)
        return volume

    def CreateVolume(self, request):
        require(request, "name", "volume_capabilities")
        require_fit(request.volume_capabilities, Code.INVALID_ARGUMENT)
        if request.mutable_parameters:
            raise Refusal(Code.INVALID_ARGUMENT, "the plugin knows no VolumeAttributesClass: use the StorageClass")
        parameters = parameters_of(request)
        with self.hold(f"the volume named {request.name}"):
            volume = self.inventory.named("volume", request.name) or self._begin_volume(request, parameters)
            if not fits(volume.size_bytes, request.capacity_range) or \
                    (volume.parameters, volume.source) != (parameters, source_of(request)[1]):
                raise Refusal(Code.ALREADY_EXISTS, f"{volume.id} has that name, and another size, source or class")
            with self.hold(volume.id, WAIT_S):
                if volume.state == "new":
                    self.inventory.make_volume(volume)
                if volume.state == "made":
                    self.inventory.finish_volume(volume)
        return volume_entry(volume)

    def _delete(self, kind, id):
        with self.hold(id):
            record = self.inventory.records.get(kind, id)
            if record:
                self.inventory.delete(record)
        self.inventory.sweep(id)  # also without a record: a killed call may have left the parents

    def DeleteVolume(self, request):
        require(request, "volume_id")
        self._delete("volume", request.volume_id)

    def ControllerExpandVolume(self, request):
        require(request, "volume_id", "capacity_range")
        if request.HasField("volume_capability"):
            require_fit([request.volume_capability], Code.INVALID_ARGUMENT)
        with self.hold(request.volume_id):
            volume = self.inventory.ready("volume", request.volume_id)
            size_bytes = size_for(request.capacity_range, volume.size_bytes)
            if size_bytes > volume.size_bytes:
                self.inventory.resize(volume, size_bytes)
        return {"capacity_bytes": size_bytes, "node_expansion_required": False}

    def ValidateVolumeCapabilities(self, request):
        require(request, "volume_id", "volume_capabilities")
        volume = self.inventory.ready("volume", request.volume_id)
        why = why_unfit(request.volume_capabilities)
        if not why and request.parameters and parameters_of(request) != volume.parameters:
            why = "the volume was made with other parameters"
        if why:
            return {"message": why}
        return {"confirmed": {"volume_capabilities": request.volume_capabilities,
                              "parameters": dict(request.parameters)}}

    def ListVolumes(self, request):
        return page(request, [record for record in self.inventory.records.all() if record.kind == "volume"],
                    volume_entry)

    def GetCapacity(self, request):
        # The provisioner asks with a capability whose access mode is unknown, so only the type counts.
        if any(capability.HasField("block") for capability in request.volume_capabilities):
            return {"available_capacity": 0}
        # Files have M+1 copies until they are packed as K+M.
        given = re.fullmatch(r"mirror:([1-9])|\d+\+([1-9])", parameters_of(request).get("redundancy", ""))
        copies = given and (int(given[1]) if given[1] else int(given[2]) + 1)
        return {"available_capacity": self.inventory.free_bytes(copies)}

    def CreateSnapshot(self, request):
        require(request, "name", "source_volume_id")
        parameters_of(request, known=())
        with self.hold(f"the snapshot named {request.name}"), self.hold(request.source_volume_id, WAIT_S):
            snapshot = self.inventory.named("snapshot", request.name) or \
                self.inventory.begin_snapshot(request.name, self.inventory.ready("volume", request.source_volume_id))
            if snapshot.parent != request.source_volume_id:
                raise Refusal(Code.ALREADY_EXISTS, f"{snapshot.id} has that name, and is of {snapshot.parent}")
            if snapshot.state == "new":
                self.inventory.take_snapshot(snapshot)
        return snapshot_entry(snapshot)

    def DeleteSnapshot(self, request):
        require(request, "snapshot_id")
        self._delete("snapshot", request.snapshot_id)

    def ListSnapshots(self, request):
        return page(request, [record for record in self.inventory.records.all() if record.kind == "snapshot"
                              and request.snapshot_id in ("", record.id)
                              and request.source_volume_id in ("", record.parent)], snapshot_entry)
