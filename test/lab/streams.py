# SPDX-License-Identifier: MIT
"""Three servers pack files as 2+1 on NVMe drives, and the drives keep four kinds of data apart.

usage: streams.py NAMESPACE NAMESPACE NAMESPACE     such as 1n1; each has zones or placement handles

The files must read equal: packed, without each server in turn, and after all were killed. Then the test looks at the
drives, and asks the servers nothing. It tells the kind of each block by its content: journal, tree, hot data, or a cell
of a pack. A drive with zones reports what is written in each. For a drive with placement handles, the kernel's trace
has the handle of each write, and the drive's own counters must agree with that trace.
"""
import collections
import ctypes
import fcntl
import json
import mmap
import os
import re
import struct
import subprocess
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "system"))
from cluster import CLAUDEFS, CLAUDEFSD, check, main, note, run, wait_for  # noqa: E402

BLOCK = 4096
MIB = 1 << 20
KINDS = ("journal", "tree", "hot", "pack")
MARK = b"a block of a file, as it was written"
SECONDS = 300  # without KVM, on a busy machine
TRACE = "/sys/kernel/tracing"
UNIT_BLOCKS = 16 * MIB // BLOCK  # of a reclaim unit, as vm-run makes them

# ---- what a block is


def file_content(blocks):
    """Half of each block is zeroes. A pack is compressed, so it has next to none."""
    return b"".join((MARK + os.urandom(BLOCK // 2)).ljust(BLOCK, b"\0") for _ in range(blocks))


def kind_of(block):
    """(kind or None, blocks) of what begins with this block. See src/format/disk_store.h."""
    if block.startswith(b"SSeg"):
        return "journal", 1
    if block.startswith(b"JEtr"):
        return "journal", -(-struct.unpack_from("<I", block, 44)[0] // BLOCK)
    if block.startswith(b"Tree"):
        return "tree", 8
    if block.startswith(MARK):
        return "hot", 1
    return "pack" if block.count(0) < BLOCK // 16 else None, 1


def kinds_in(drive, first, count):
    """(number, kind) of those blocks of a run that have a kind."""
    number = first
    while number < first + count:
        kind, blocks = kind_of(drive.read(number))
        if kind:
            yield from ((at, kind) for at in range(number, min(number + blocks, first + count)))
        number += blocks


# ---- what a drive says


class Drive:
    def __init__(self, name):
        self.name, self.path = name, f"/dev/ng{name}"
        self.zoned = self.queue("zoned") != "none"
        self.lba_bytes = int(self.queue("logical_block_size"))
        self.chunk_at, self.chunk = None, b""
        self.room_before = None

    def queue(self, what):
        with open(f"/sys/block/nvme{self.name}/queue/{what}") as file:
            return file.read().strip()

    def ask(self, opcode, size, *words):
        """One command of NVMe that reads (NVME_IOCTL_IO_CMD). words: from its tenth on."""
        data = mmap.mmap(-1, size)  # whole pages: QEMU refuses a short answer into scattered pieces
        address = ctypes.addressof(ctypes.c_char.from_buffer(data))
        command = struct.pack("<B3xI16xQ4xI6I8x", opcode, 1, address, size, *(words + (0,) * 6)[:6])
        with open(self.path, "rb") as file:
            status = fcntl.ioctl(file, 0xC0484E43, bytearray(command))
        check(status == 0, f"{self.path}: command {opcode:#x} ends with {status:#x}")
        return data[:]

    def read(self, number):
        """One block, by the drive's own addresses."""
        at, within = divmod(number * BLOCK, MIB // 4)
        if at != self.chunk_at:
            lbas = MIB // 4 // self.lba_bytes
            self.chunk_at, self.chunk = at, self.ask(0x02, MIB // 4, at * lbas, 0, lbas - 1)
        return self.chunk[within:within + BLOCK]

    def zones(self):
        """(first block, blocks written) of each zone, by Zone Management Receive."""
        report = self.ask(0x7A, 4 * BLOCK, 0, 0, BLOCK - 1)
        for index in range(struct.unpack_from("<Q", report)[0]):
            state, capacity, start, pointer = struct.unpack_from("<xB6xQQQ", report, 64 * (index + 1))
            written = capacity if state >> 4 == 0xE else pointer - start  # a full zone has no write pointer
            yield start * self.lba_bytes // BLOCK, written * self.lba_bytes // BLOCK

    def room_of_handles(self):
        """Blocks that each placement handle can still write to its reclaim unit, by I/O Management Receive."""
        report = self.ask(0x12, BLOCK, 1, BLOCK // 4 - 1)
        count = struct.unpack_from("<H", report, 14)[0]
        return dict(struct.unpack_from("<H6xQ", report, 16 + 32 * index) for index in range(count))

    def trace_writes(self):
        self.room_before = self.room_of_handles()
        for name, text in (("trace", ""), ("buffer_size_kb", "8192"),
                           ("events/nvme/nvme_setup_cmd/filter",
                            f"ctrl_id == {self.name.split('n')[0]} && qid != 0 && opcode == 1"),
                           ("events/nvme/nvme_setup_cmd/enable", "1")):
            with open(f"{TRACE}/{name}", "w") as file:
                file.write(text)

    def handles_of_blocks(self):
        """By which handle each block was written last."""
        with open(f"{TRACE}/events/nvme/nvme_setup_cmd/enable", "w") as file:
            file.write("0")
        with open(f"{TRACE}/trace") as file:
            writes = re.findall(r"nvme_cmd_write slba=(\d+), len=(\d+), ctrl=\w+, dsmgmt=(\d+)", file.read())
        handles, written = {}, collections.Counter()
        for first, more, word in (map(int, write) for write in writes):
            handles.update(dict.fromkeys(range(first, first + more + 1), word >> 16))
            written[word >> 16] += more + 1
        for handle, room in self.room_of_handles().items():
            check((self.room_before[handle] - room - written[handle]) % UNIT_BLOCKS == 0,
                  f"{self.path}: {written[handle]} blocks were sent to handle {handle}, but its room went from "
                  f"{self.room_before[handle]} to {room}")
        return handles

    def places(self):
        """For each zone or handle, how many blocks of each kind it has."""
        found = collections.defaultdict(collections.Counter)
        if self.zoned:
            for index, (first, count) in enumerate(self.zones()):
                for _, kind in kinds_in(self, first, count):
                    found[f"zone {index}"][kind] += 1
            return found
        handles, end = self.handles_of_blocks(), 0
        for first in sorted(handles):
            if first < end:
                continue
            end = first
            while end in handles:
                end += 1
            for number, kind in kinds_in(self, first, end - first):
                found[f"handle {handles[number]}"][kind] += 1
        return found


def check_apart(drive, least):
    """least: bytes of each kind that the drive must have."""
    places = drive.places()
    total = sum(places.values(), collections.Counter())
    for kind in KINDS:
        where = [place for place, kinds in places.items() if kind in kinds]
        note(f"{drive.path}: {total[kind] * BLOCK / MIB:5.1f} MiB of {kind:<7} in {', '.join(where)}")
        check(total[kind] * BLOCK >= least[kind], f"{drive.path} has too little of {kind}: {dict(total)}")
    for place, kinds in places.items():
        check(len(kinds) == 1, f"{drive.path}: {place} has blocks of several kinds: {dict(kinds)}")


# ---- the cluster


class Servers:
    def __init__(self, drives, base):
        self.drives, self.base, self.processes = drives, base, {}
        self.addresses = ",".join(f"127.0.0.1:{7100 + index}" for index in range(len(drives)))
        run(CLAUDEFS, "key", "authority", f"{base}/authority")
        for index, drive in enumerate(drives):
            run(CLAUDEFS, "device", "format", "--force", drive.path, "--authority", f"{base}/authority",
                "--node", index + 1, "--nodes", self.addresses, "--reactors", 1, timeout=SECONDS)

    def ask(self, *argv, **options):
        return run(CLAUDEFS, *argv, "--cluster", self.addresses, timeout=SECONDS, **options)

    def status(self):
        return json.loads(self.ask("status", "--json", ok=None))

    def start(self, *drives):
        for drive in drives:
            with open(f"{self.base}/{drive.name}.log", "a") as log:
                self.processes[drive] = subprocess.Popen([CLAUDEFSD, "--disk", drive.path], stderr=log)
        wait_for(lambda: self.status()["health"] == "ok", SECONDS, "all servers to be well", 1)

    def stop(self, how, *drives):
        for drive in drives:
            how(self.processes[drive])
        return [self.processes.pop(drive).wait(SECONDS) for drive in drives]

    def compare(self, ours, what):
        with tempfile.TemporaryDirectory() as copy:
            self.ask("cp", "-r", "cfs:/hot", "cfs:/rest/files", copy)
            for name in ("hot", "files"):
                run("diff", "-r", ours, f"{copy}/{name}")
        note(f"{what}: all reads equal")


def pack(servers, ours):
    """The same files twice: in /hot they stay copies. Returns their bytes, and those of their cells."""
    sizes = [64] * 8 + [1500]  # blocks
    os.mkdir(ours)
    for number, blocks in enumerate(sizes):
        with open(f"{ours}/{number}", "wb") as file:
            file.write(file_content(blocks))
    servers.ask("volume", "create", "/rest")
    servers.ask("volume", "set", "/rest", "redundancy=2+1", "pack_after=1s", "compress=zstd")
    servers.ask("cp", "-r", ours, "cfs:/rest/files")
    servers.ask("cp", "-r", ours, "cfs:/hot")
    packed = {}

    def is_packed():
        packed.update(servers.status()["packed"])
        return packed["packed_bytes"] >= sum(sizes) * BLOCK
    wait_for(is_packed, SECONDS, "the files to be packed", 1)
    return sum(sizes) * BLOCK, packed["disk_bytes"]


def test():
    drives = [Drive(name) for name in sys.argv[1:]]
    kill, terminate = subprocess.Popen.kill, subprocess.Popen.terminate
    with tempfile.TemporaryDirectory() as base:
        servers, ours = Servers(drives, base), f"{base}/ours"
        for drive in drives:
            if not drive.zoned:
                drive.trace_writes()  # not of the format: it writes one block of journal with the superblocks
        try:
            servers.start(*drives)
            file_bytes, cell_bytes = pack(servers, ours)
            servers.compare(ours, "packed")
            for drive in drives:
                servers.stop(kill, drive)
                servers.compare(ours, f"without {drive.path}")
                servers.start(drive)
            servers.stop(kill, *drives)
            servers.start(*drives)
            servers.compare(ours, "after all were killed")
            check(servers.stop(terminate, *drives) == [0] * len(drives), "the servers end in order")
        finally:
            servers.stop(kill, *servers.processes)
            print(run("sh", "-c", f"grep -i error {base}/*.log | tail -n 8"), end="")
    for drive in drives:
        run(CLAUDEFS, "device", "check", drive.path, timeout=SECONDS)
        check_apart(drive, {"journal": BLOCK, "tree": BLOCK, "hot": file_bytes,
                            "pack": 0.8 * cell_bytes / len(drives)})  # the last block of a cell is part zeroes


main(test)
