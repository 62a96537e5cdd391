# SPDX-License-Identifier: MIT
"""The programs of the soak, and the record of what they were told is done.

The record is a local tree. A program makes each change on a mount, and then in the record. It changes only its own
names, one after the other, so it knows at any time what each mount of its site must show. Half of these names lie in
directories that all programs of both sites work in. What is below UNRECORDED is changed by several programs.
"""
import collections
import contextlib
import errno
import hashlib
import itertools
import os
import random
import shutil
import stat
import time

import trees
import web
from cluster import check, raises, read
from two_sites import fill

VOLUMES = ("hot", "packed", "cold")
UNRECORDED = "together"
UNSENT = "own"  # a volume in which each site has its own files
USERS = (4001, 4002)
NAMES = 40  # of a program in a volume
FILE_BYTES_MAX = 6 << 20
SNAPSHOTS = 3  # of a program
PATIENCE_S = 900  # for anything: a crowded machine is no failure


def facts(path):
    """What a mount and the record agree on. None: it is not there."""
    try:
        status = os.lstat(path)
    except FileNotFoundError:
        return None
    found = f"{stat.filemode(status.st_mode)} {status.st_uid}:{status.st_gid}"
    if stat.S_ISLNK(status.st_mode):
        return f"{found} -> {os.readlink(path)}"
    if stat.S_ISREG(status.st_mode):
        found += f" {status.st_nlink} names, {status.st_size} bytes {hashlib.sha1(read(path)).hexdigest()}"
    return f"{found} {sorted(trees.attributes_of(path).items())}"


def describe(top, owner=""):
    """The facts of all that is in a volume, or of one program's part."""
    parts = os.listdir(top) if not owner else \
        [owner, *(f"shared/{name}" for name in os.listdir(f"{top}/shared") if name.startswith(owner + "-"))]
    paths = [os.path.normpath(f"{part}/{below}") for part in parts
             for below in (trees.entries_of(f"{top}/{part}") if os.path.isdir(f"{top}/{part}") else ".")]
    return {path: facts(f"{top}/{path}") for path in paths}


def agree(seen, recorded, where):
    wrong = [f"{path}: {seen.get(path)}; recorded: {recorded.get(path)}" for path in sorted({*seen, *recorded})
             if seen.get(path) != recorded.get(path)]
    check(not wrong, "\n".join([f"{where} differs from the record in {len(wrong)} places:", *wrong[:10]]))


def make_folders(top, programs):
    for path in (UNRECORDED, *(f"{volume}/{folder}" for volume in VOLUMES for folder in ("shared", *programs))):
        os.makedirs(f"{top}/{path}")
        os.chmod(f"{top}/{path}", 0o777)


@contextlib.contextmanager
def user(uid):
    os.setegid(uid)
    os.seteuid(uid)
    try:
        yield
    finally:
        os.seteuid(0)
        os.setegid(0)


def put(path, data, at=None, flags=os.O_TRUNC, sync=False, meanwhile=None):
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | flags, 0o666), "wb", buffering=0) as file:
        check((file.write(data) if at is None else os.pwrite(file.fileno(), data, at)) == len(data), "a short write")
        if meanwhile:
            meanwhile()
        if sync:
            os.fsync(file.fileno())


def log_line(program, number):
    return f"{program} {number}\n".encode()


class Program:
    """snapshots: [volume, name, what it has of this program], from the piece before."""

    def __init__(self, name, site, record, snapshots, diary):
        self.name, self.site, self.record, self.snapshots, self.diary = name, site, record, snapshots, diary
        self.dice = random.Random()
        self.mount, self.other = site.mounts
        self.counts = collections.Counter()

    # ---- choices

    def path(self, volume=None):
        """Some names are used all the time, and some rest for long."""
        number = int(NAMES * self.dice.random() ** 3)
        return f"{volume or self.dice.choice(VOLUMES)}/{'shared/' * (number % 2)}{self.name}{'/-'[number % 2]}f{number}"

    def data(self):
        size = self.dice.randrange(self.dice.choices((8 << 10, 300 << 10, 5 << 20), (60, 34, 6))[0])
        kind = self.dice.randrange(4)
        if kind == 0:  # other files begin with the same bytes
            return random.Random(0).randbytes(size)
        return self.dice.randbytes(size // 2).hex().encode() if kind == 1 else self.dice.randbytes(size)

    def size(self, path):
        return os.path.getsize(f"{self.record}/{path}")

    def change(self, work):
        """work(top), by one of the users."""
        with user(self.dice.choice(USERS)):
            work(self.mount)
            work(self.record)

    def look(self, path, mount):
        agree({path: facts(f"{mount}/{path}")}, {path: facts(f"{self.record}/{path}")}, mount)
        self.counts["files checked"] += 1

    # ---- steps; each gets a file that is there

    def rewrite(self, path):
        data = self.data()
        self.change(lambda top: put(f"{top}/{path}", data))
        self.counts["bytes written"] += len(data)

    def replace(self, path):
        data = self.data()

        def work(top):
            put(f"{top}/{path}.new", data, sync=top != self.record)
            os.rename(f"{top}/{path}.new", f"{top}/{path}")
        self.change(work)
        self.counts["bytes written"] += len(data)

    def overwrite(self, path):
        """The other mount looks while the file is open."""
        data = self.data()[:200 << 10]
        at = self.dice.randrange(min(self.size(path) + 9000, FILE_BYTES_MAX))
        put(f"{self.record}/{path}", data, at, 0)
        with user(self.dice.choice(USERS)):
            put(f"{self.mount}/{path}", data, at, 0, meanwhile=lambda: self.look(path, self.other))
        self.counts["bytes written"] += len(data)

    def append(self, path):
        data = self.data()[:20000 if self.size(path) < FILE_BYTES_MAX else 0]
        self.change(lambda top: put(f"{top}/{path}", data, flags=os.O_APPEND))
        self.counts["bytes written"] += len(data)

    def truncate(self, path):
        size = self.dice.randrange(min(self.size(path) + 9000, FILE_BYTES_MAX))
        self.change(lambda top: os.truncate(f"{top}/{path}", size))

    def remove(self, path):
        self.change(lambda top: os.unlink(f"{top}/{path}"))

    def rename(self, path):
        target = self.path(path.split("/")[0])
        self.change(lambda top: os.rename(f"{top}/{path}", f"{top}/{target}"))
        self.look(target, self.other)

    def link(self, path):
        target = self.path(path.split("/")[0])
        if not os.path.exists(f"{self.record}/{target}"):
            self.change(lambda top: os.link(f"{top}/{path}", f"{top}/{target}"))

    def label(self, path):
        name, value = f"user.{self.dice.randrange(3)}", self.dice.randbytes(20)
        self.change(lambda top: os.setxattr(f"{top}/{path}", name, value))

    def hide(self, path):
        """The owner closes the file on one mount. The other user is refused on the other one at once."""
        owner = os.stat(f"{self.record}/{path}").st_uid
        with user(owner):
            os.chmod(f"{self.mount}/{path}", 0o600)
        with user(sum(USERS) - owner):
            check(raises(OSError, read, f"{self.other}/{path}").errno == errno.EACCES, f"{path} is refused")
        with user(owner):
            os.chmod(f"{self.other}/{path}", 0o666)
        self.counts["refusals of the other user"] += 1

    def read_any(self, _path):
        """Also the files that rest."""
        volume = self.dice.choice(VOLUMES)
        names = [name for name in os.listdir(f"{self.record}/{volume}/{self.name}") if name != "tree"]
        agree(dict.fromkeys(set(os.listdir(f"{self.mount}/{volume}/{self.name}")) - {"tree"}, "listed"),
              dict.fromkeys(names, "listed"), f"{self.mount}/{volume}/{self.name}")
        if names:
            self.look(f"{volume}/{self.name}/{self.dice.choice(names)}", self.mount)

    def tree(self, path):
        """New directories with small files: a mount makes them by itself."""
        folder, seed = self.dice.choice((f"{path.split('/')[0]}/{self.name}/tree", f"{UNSENT}/{self.name}")), self.dice.getrandbits(32)
        for top in (self.mount, self.record):
            if os.path.exists(f"{self.record}/{folder}"):
                shutil.rmtree(f"{top}/{folder}")
            fill(f"{top}/{folder}", 40, seed)
        agree(describe(f"{self.other}/{folder}"), describe(f"{self.record}/{folder}"), f"{self.other}/{folder}")

    def log(self, _path):
        """Both programs of a site append to one file."""
        with user(self.dice.choice(USERS)):
            put(f"{self.mount}/{UNRECORDED}/log-{self.site.name}", log_line(self.name, self.counts["log"]), flags=os.O_APPEND)

    def dispute(self, _path):
        """Both sites write one file. That is a conflict if the other site has not heard of the last write."""
        put(f"{self.mount}/{UNRECORDED}/disputed", self.dice.randbytes(5000), 0, 0)

    def snapshot(self, path):
        """One is checked and removed, and a new one is taken."""
        if len(self.snapshots) == SNAPSHOTS:
            old = self.snapshots.pop(min(self.dice.randrange(SNAPSHOTS + 3), SNAPSHOTS - 1))
            self.check_snapshot(*old)
            self.remove_snapshot(*old[:2])
        volume, name = path.split("/")[0], f"{self.name}-{self.dice.getrandbits(32):x}"
        said = self.site.claudefs("snapshot", "create", "/" + volume, name, ok=None)
        if said.startswith(name) and "did not answer" not in said:
            self.snapshots.append([volume, name, describe(f"{self.record}/{volume}", self.name)])
        else:  # a server or a mount is away, and the command has said so
            self.remove_snapshot(volume, name)
            self.counts["snapshots not taken"] += 1

    def check_snapshot(self, volume, name, recorded):
        top = f"{self.other}/{volume}/.snapshots/{name}"
        agree(describe(top, self.name), recorded, top)
        self.counts["snapshots checked"] += 1

    def remove_snapshot(self, volume, name):
        def work():
            if name in self.site.claudefs("snapshot", "ls", "/" + volume):
                self.site.claudefs("snapshot", "rm", "/" + volume, name)
        web.eventually(work, PATIENCE_S)

    STEPS = {rewrite: 12, replace: 8, overwrite: 14, append: 8, truncate: 4, remove: 4, rename: 5, link: 4, label: 3,
             hide: 4, read_any: 20, tree: 1, log: 10, dispute: 1, snapshot: 1}

    def step(self):
        if self.dice.random() < 0.2:
            self.mount, self.other = self.other, self.mount
        path = self.path()
        work = self.dice.choices(list(self.STEPS), self.STEPS.values())[0]
        if not os.path.exists(f"{self.record}/{path}"):
            work = Program.rewrite
        print(f"{time.time():.3f} {work.__name__} {path} {os.path.basename(self.mount)}", file=self.diary, flush=True)
        work(self, path)
        self.look(path, self.dice.choice(self.site.mounts))
        self.counts.update((work.__name__, "steps"))

    def run(self, pace, stop, alive):
        """Until the event stop. alive gets the time of each step."""
        os.umask(0)
        while not stop.wait(max(0, alive.value + 1 / pace - time.monotonic())):
            alive.value = time.monotonic()
            self.step()
        for snapshot in self.snapshots:
            self.check_snapshot(*snapshot)


def check_log(path, counts):
    """counts: of the lines that each program has appended."""
    lines = read(path).splitlines(keepends=True)
    check(len(lines) == sum(counts.values()), f"{path} has {len(lines)} lines; appended: {counts}")
    for name, count in counts.items():
        its = (line for line in lines if line.startswith(name.encode()))
        for number, line in itertools.zip_longest(range(count), its):
            check(line == log_line(name, number), f"{path}: line {number} of {name} is {line}")
