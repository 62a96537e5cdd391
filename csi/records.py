# SPDX-License-Identifier: MIT
"""What the controller has promised: one line of JSON for each volume and snapshot, in the cluster.

A record is replaced by a rename, so it is never half written. One lock makes each listing a state
of one moment. That is enough because only one controller runs.

A full cluster takes no new file, and it is a deletion that makes room. So a record becomes
"deleted" by a rename alone: its name gets an ending, which overrides the state in it.
"""
import dataclasses
import hashlib
import json
import os
import re
import secrets
import tempfile
import threading

from protocol import ID

BATCH = 500  # paths on one command line
DELETED = "_deleted"  # no id has this ending


@dataclasses.dataclass
class Record:
    id: str
    kind: str  # "volume" or "snapshot"
    name: str  # as Kubernetes gave it
    state: str  # see inventory.py
    size_bytes: int
    parent: str = ""  # of a snapshot: its volume. Of a clone: the snapshot that it began with
    source: str = ""  # of a clone: the snapshot or volume that Kubernetes named
    parameters: dict = dataclasses.field(default_factory=dict)
    taken_s: int = 0


def new_id(name):
    """The name, if it is plain, and a random part. So a late call never hits a later volume of that name."""
    plain = name if re.fullmatch(r"[a-z0-9][a-z0-9-]{0,63}", name) else hashlib.sha256(name.encode()).hexdigest()[:32]
    return f"{plain}.{secrets.token_hex(6)}"


class Records:
    def __init__(self, claudefs, folder):
        self.claudefs = claudefs
        self.folder = folder
        self.lock = threading.Lock()

    def _read(self, names, **options):
        text = self.claudefs("cat", *(f"{self.folder}/{name}" for name in names), **options).output
        records = [Record(**json.loads(line)) for line in text.splitlines()]
        for record in records:
            if record.id + DELETED in names:
                record.state = "deleted"
        return records

    def all(self):
        """In the order of their ids."""
        with self.lock:
            names = self.claudefs("ls", self.folder, ok=(0, os.EX_NOINPUT)).output.splitlines()
            names = [name for name in names if ID.fullmatch(name.removesuffix(DELETED))]
            records = [record for at in range(0, len(names), BATCH) for record in self._read(names[at:at + BATCH])]
            return sorted(records, key=lambda record: record.id)

    def get(self, kind, id):
        """None if there is none. The id may be any text."""
        if not ID.fullmatch(id):
            return None
        with self.lock:
            found = self._read([id], ok=(0, os.EX_NOINPUT)) or self._read([id + DELETED], ok=(0, os.EX_NOINPUT))
            return next((record for record in found if record.kind == kind), None)

    def put(self, record):
        with self.lock, tempfile.NamedTemporaryFile("w") as file:
            print(json.dumps(dataclasses.asdict(record)), file=file, flush=True)
            self.claudefs("cp", file.name, f"{self.folder}/.new")
            self.claudefs("mv", f"{self.folder}/.new", f"{self.folder}/{record.id}")

    def set_deleted(self, record):
        with self.lock:
            self.claudefs("mv", f"{self.folder}/{record.id}", f"{self.folder}/{record.id}{DELETED}")
        record.state = "deleted"

    def remove(self, record):
        with self.lock:
            for name in (record.id + DELETED, record.id):  # the second, if it was born deleted
                if self.claudefs("rm", f"{self.folder}/{name}", ok=(0, os.EX_NOINPUT)).code == 0:
                    return
