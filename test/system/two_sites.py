# SPDX-License-Identifier: MIT
"""Demo clusters as sites, for test/system/sites.py and bench/sites.py."""
import concurrent.futures
import json
import os
import random
import re
import stat
import subprocess
import time
import unittest.mock

import trees
from cluster import CLAUDEFS, STATE, Cluster, check
from relay import Relay


class Site(Cluster):
    """Its administrator has no key of another site."""

    def __init__(self, name, **options):
        self.name = name
        super().__init__(**options)

    @property
    def env(self):
        return {**os.environ, "XDG_STATE_HOME": os.path.join(STATE, self.name)}

    def keep_logs(self):
        logs = os.environ.get("CLAUDEFS_TEST_LOGS")
        if logs:
            os.makedirs(os.path.join(logs, self.name), exist_ok=True)
            with unittest.mock.patch.dict(os.environ, CLAUDEFS_TEST_LOGS=os.path.join(logs, self.name)):
                super().keep_logs()

    def json(self, *argv):
        return json.loads(self.claudefs(*argv, "--json", ok=(0, 1)))

    def refuses(self, words, *argv, **env):
        done = subprocess.run([CLAUDEFS, *argv, "--dir", self.dir], env={**self.env, **env}, capture_output=True,
                              text=True, timeout=60, check=False)
        check(done.returncode >= 64 and words in done.stderr,
              f"{argv[:3]} is refused with '{words}': {done.returncode} {done.stdout}{done.stderr}")

    def path(self, name):
        return os.path.join(self.mnt, name)

    def write(self, name, data):
        with open(self.path(name), "wb") as file:
            file.write(data)

    def read(self, name):
        """None: it is not there."""
        try:
            with open(self.path(name), "rb") as file:
                return file.read()
        except FileNotFoundError:
            return None

    def invite(self, **line):
        """(token, a relay to this site)"""
        token, addresses = re.search(r"claudefs site join (\S+)@(\S+)", self.claudefs("site", "invite")).groups()
        return token, Relay(addresses.split(","), **line)

    def join(self, token, relay):
        self.claudefs("site", "join", f"{token}@{','.join(relay.addresses)}")


def at_once(*works):
    with concurrent.futures.ThreadPoolExecutor(len(works)) as pool:
        return [done.result() for done in [pool.submit(work) for work in works]]


def settle(*sites, seconds=60, step=0.05):
    """Until one site after the other says that nothing waits either way."""
    deadline = time.monotonic() + seconds
    for site in sites:
        while (status := site.json("site", "status"))["lag_bytes"] != 0:
            check(time.monotonic() < deadline, f"site {site.name} lags after {seconds} s: {json.dumps(status)}")
            time.sleep(step)


def fill(top, count, seed, halfway=None):
    """A tree of so many files, of all sizes and ways to make them. halfway() is called on the way."""
    dice = random.Random(seed)
    for i in range(count):
        if halfway and i == count // 2:
            halfway()
        path = f"{top}/d{i // 500}/e{i // 25}/f{i}"
        os.makedirs(os.path.dirname(path), exist_ok=True)
        first = path + ".tmp" if i % 10 == 3 else path
        with open(first, "wb") as file:
            file.write(dice.randbytes(dice.randrange(400 << 10 if i % 50 == 7 else 8 << 10)))
            if first != path:
                file.flush()
                os.fsync(file.fileno())
        if first != path:
            os.rename(first, path)
        if i % 10 == 4:
            os.setxattr(path, "user.note", dice.randbytes(40))
        if i % 10 == 5:
            os.chown(path, 2000 + i % 7, 3000 + i % 3)
            os.chmod(path, 0o640)
        if i % 20 == 6:
            os.link(path, path + ".hard")
            os.symlink(f"f{i}", path + ".soft")
        if i % 20 == 8:
            os.utime(path, ns=(i, 10**18 + i))


def facts(path, status):
    """What must be equal of an inode, beside its bytes."""
    found = {field: getattr(status, "st_" + field) for field in ("ino", "mode", "uid", "gid", "rdev", "mtime_ns")}
    if not stat.S_ISDIR(status.st_mode):
        found.update(size=status.st_size, nlink=status.st_nlink)
    if stat.S_ISLNK(status.st_mode):
        found.update(target=os.readlink(path))
    return {**found, "xattrs": trees.attributes_of(path)}


def compare(one, two, but=()):
    """Both sites have the same tree, except at the paths in `but` and below them. Returns the number of entries."""
    def look(site):
        return {path: facts(site.path(path), status) for path, status in trees.entries_of(site.mnt).items()
                if not any(f"{path}/".startswith(f"{top}/") for top in but)}

    left, right = at_once(lambda: look(one), lambda: look(two))
    differences = [f"{path!r}: only on {(one if path in left else two).name}" for path in sorted(set(left) ^ set(right))]
    for path in sorted(set(left) & set(right)):
        differences += [f"{path!r}: {name} is {value} and {right[path].get(name)}"
                        for name, value in left[path].items() if value != right[path].get(name)]
        if stat.S_ISREG(left[path]["mode"] & right[path]["mode"]) and not stat.S_ISLNK(left[path]["mode"]) and \
                not trees.same_bytes(one.path(path), two.path(path)):
            differences.append(f"{path!r}: the bytes differ")
    check(not differences, "\n".join([f"sites {one.name} and {two.name} have {len(differences)} differences:",
                                      *differences[:15]]))
    return len(left)
