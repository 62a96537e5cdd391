#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Two mounts make one call each at the same moment, on the same names. Both results, and the tree that both mounts show
afterwards, must be those of a local file system that gets the two calls in some order. Programs lock and share work so.

usage: races.py [SECONDS [SEED]]
"""
import collections
import concurrent.futures
import os
import random
import shutil
import signal
import stat
import sys
import threading
import time

import cluster
from calls import AT_FDCWD, EXCHANGE, NOREPLACE, raw
from cluster import Cluster, check, note, outcome

FOLDERS, REMOVED = 60, 5
TREE_FOLDERS, TREE_FILES = 20, 50
NAMES = ["file", "file2", "link", "dir", "dir2", "new", "sub/file", "sub/dir", "sub/new"]
APART_S = 0.002  # at most, between the two calls
SLOW_S = 0.5
AT_SYMLINK_FOLLOW = 0x400


def plant(top):
    """Each inode has a mode of its own."""
    os.makedirs(f"{top}/sub")
    os.symlink("nowhere", f"{top}/link")
    for number, name in enumerate(name for name in NAMES if "file" in name or "dir" in name):
        if "dir" in name:
            os.mkdir(f"{top}/{name}", 0o700 + number)
        else:
            with open(os.open(f"{top}/{name}", os.O_WRONLY | os.O_CREAT, 0o600 + number), "wb") as file:
                file.write(b"x" * (1 + number))


def show(path):
    found = os.lstat(path)
    return (oct(found.st_mode),) + (() if stat.S_ISDIR(found.st_mode) else (found.st_size, found.st_nlink))


def tree(top):
    return sorted((os.path.relpath(f"{path}/{name}", top), *show(f"{path}/{name}"))
                  for path, dirs, files in os.walk(top) for name in dirs + files)


def opens(flags):
    return lambda path: os.close(os.open(path, flags | os.O_NOFOLLOW, 0o640))


def renames(flags):
    return lambda old, new: raw("renameat2", AT_FDCWD, old, AT_FDCWD, new, flags)


ONE_NAME = {
    "unlink": os.unlink, "rmdir": os.rmdir, "mkdir": lambda path: os.mkdir(path, 0o750), "mkfifo": os.mkfifo,
    "symlink": lambda path: os.symlink("elsewhere", path), "kind": lambda path: stat.S_IFMT(os.lstat(path).st_mode),
    "create": opens(os.O_WRONLY | os.O_CREAT | os.O_EXCL), "open or create": opens(os.O_RDWR | os.O_CREAT),
}
TWO_NAMES = {
    "rename": renames(0), "noreplace": renames(NOREPLACE), "exchange": renames(EXCHANGE),
    "link": lambda old, new: os.link(old, new, follow_symlinks=False),
}


def draw(names):
    if random.random() < 0.45:
        return random.choice(list(ONE_NAME)), random.choice(names)
    return random.choice(["rename"] + list(TWO_NAMES)), *random.sample(names, 2)


def act(top, call):
    return outcome({**ONE_NAME, **TWO_NAMES}[call[0]], *(f"{top}/{name}" for name in call[1:])) or "ok"


def link_around(top, calls, who):
    """Linux finds the file of a link before it locks anything. So the other call may come in between."""
    held = os.open(f"{top}/{calls[who][1]}", os.O_PATH | os.O_NOFOLLOW)
    results = {1 - who: act(top, calls[1 - who])}
    results[who] = outcome(raw, "linkat", AT_FDCWD, f"/proc/self/fd/{held}", AT_FDCWD, f"{top}/{calls[who][2]}",
                           AT_SYMLINK_FOLLOW) or "ok"
    os.close(held)
    return results


def in_turns(top, calls):
    """What a local file system gives for each order."""
    outcomes = []
    links = [who for who, call in enumerate(calls) if call[0] == "link" and "new" not in call[1]]
    for order in [(0, 1), (1, 0)] + links:
        plant(top)
        results = link_around(top, calls, order) if order in links else {who: act(top, calls[who]) for who in order}
        outcomes.append(([results[0], results[1]], tree(top)))
        shutil.rmtree(top)
    return outcomes


def late_refusals(calls, outcomes):
    """docs/limits.md: if both move a directory to the same name, a loser with NOREPLACE may hear that this name exists."""
    if calls[0][1:] != calls[1][1:] or "dir" not in calls[0][1]:
        return []
    return [([result.replace("ENOENT", "EEXIST") for result in results], after) for results, after in outcomes
            if set(results) == {"ENOENT", "ok"} and calls[results.index("ENOENT")][0] == "noreplace"]


def at_once(pool, tops, calls):
    """Returns the results, and the seconds that they took."""
    def run(top, call, pause_s):
        together.wait()
        time.sleep(pause_s)
        return act(top, call)

    together = threading.Barrier(2, timeout=60)
    plant(random.choice(tops))
    for top in tops:  # what its kernel knows
        for name in random.sample(NAMES, random.choice([0, 3, len(NAMES)])):
            act(top, ("kind", name))
    pauses = random.sample([0, random.random() ** 2 * APART_S], 2)
    begin = time.monotonic()
    return list(pool.map(run, tops, calls, pauses)), time.monotonic() - begin


def both_remove(pool, tops):
    """Both mounts remove the same files in the same order. Second tries must not meet (front/fuse/moved.c)."""
    def remove(top):
        done = []
        for folder in range(FOLDERS):
            fd = os.open(f"{top}/{folder}", os.O_RDONLY)
            os.listdir(fd)  # as rm -r does: the names are leased then
            start.wait()
            for name in map(str, range(REMOVED)):
                begin = time.monotonic()
                done.append((outcome(lambda: os.unlink(name, dir_fd=fd)), time.monotonic() - begin))
            os.close(fd)
        return done
    for folder in range(FOLDERS):
        os.makedirs(f"{tops[0]}/{folder}")
        for name in range(REMOVED):
            os.mknod(f"{tops[0]}/{folder}/{name}")
    time.sleep(2.5)  # directories that have just changed get no leases
    start = threading.Barrier(2)
    pairs = list(zip(*pool.map(remove, tops)))
    check(all({one[0], other[0]} == {"ok", "ENOENT"} for one, other in pairs), "each file is removed once")
    slow = sum(max(one[1], other[1]) > SLOW_S for one, other in pairs)
    note(f"{len(pairs)} files were removed by both, {slow} of them took more than {SLOW_S} s")
    check(slow <= 3, "removals wait for each other")  # a busy machine may cause a few


def all_remove(demo, tops):
    """Four mounts remove one tree, as the ranks of a job do. They may stand still at first, but not in each directory (front/fuse/valid.c)."""
    def remove(top):
        slow = 0
        for folder in range(TREE_FOLDERS):
            for name in os.listdir(f"{top}/tree/{folder}"):
                begin = time.monotonic()
                check(outcome(lambda: os.unlink(f"{top}/tree/{folder}/{name}")) in ("ok", "ENOENT"), "a removal")
                slow += time.monotonic() - begin > SLOW_S
        return slow
    for folder in range(TREE_FOLDERS):
        os.makedirs(f"{tops[0]}/tree/{folder}")
        for name in range(TREE_FILES):
            os.mknod(f"{tops[0]}/tree/{folder}/{name}")
    time.sleep(2.5)  # as above
    with demo.second_mount(name="third") as third, demo.second_mount(name="fourth") as fourth, \
            concurrent.futures.ThreadPoolExecutor(4) as pool:
        slow = max(pool.map(remove, [*tops, third, fourth]))
    note(f"four mounts have emptied {TREE_FOLDERS} directories, and one had {slow} calls of more than {SLOW_S} s")
    check(not any(os.listdir(f"{tops[0]}/tree/{folder}") for folder in range(TREE_FOLDERS)), "all files are gone")
    check(slow <= TREE_FOLDERS // 4, "removals wait for each other in many directories")


def slow_notifier(demo, other):
    """A thread has looked at a file, another mount renames that, and the thread names it in a rename. The notifier is late, as on a
    busy machine. That is no sign that one rename has found both names (front/fuse/moved.c)."""
    notifier = cluster.child(cluster.child(demo.keeper_pid("other")))
    for source, wanted in ("new/below", "ENOTDIR"), ("new", "ok"):
        os.mkdir(f"{demo.mnt}/{wanted}")
        os.mknod(f"{demo.mnt}/{wanted}/old")
        fd = os.open(f"{other}/{wanted}", os.O_RDONLY)
        os.stat("old", dir_fd=fd)
        os.rename(f"{demo.mnt}/{wanted}/old", f"{demo.mnt}/{wanted}/new")
        os.kill(notifier, signal.SIGSTOP)
        (delay := threading.Timer(0.2, os.kill, (notifier, signal.SIGCONT))).start()
        said = outcome(lambda: os.rename(source, "last", src_dir_fd=fd, dst_dir_fd=fd))
        delay.join()
        os.close(fd)
        check(said == wanted, f"the rename of {source} says {said}")


def moved_again(demo, other):
    """As above, again and again, with no late notifier. Each other rename fails in the kernel, so the mount never hears of it."""
    os.makedirs(f"{demo.mnt}/again/dir")
    os.mknod(f"{demo.mnt}/again/0")
    fd = os.open(f"{other}/again", os.O_RDONLY)
    for i in range(200):
        os.stat(str(i), dir_fd=fd)
        os.rename(f"{demo.mnt}/again/{i}", f"{demo.mnt}/again/{i + 1}")
        source = f"{i + 1}/below" if i % 2 else str(i + 1)
        said = outcome(lambda: os.rename(source, "dir", src_dir_fd=fd, dst_dir_fd=fd))
        check(said == ("ENOTDIR" if i % 2 else "EISDIR"), f"the rename of {source} says {said}")
    os.close(fd)


def test():
    seed = int(sys.argv[2]) if sys.argv[2:] else random.getrandbits(32)
    random.seed(seed)
    demo, counts, wrong = Cluster(), collections.Counter(), []
    with demo.second_mount() as other, concurrent.futures.ThreadPoolExecutor(2) as pool:
        both_remove(pool, [f"{mnt}/removed" for mnt in (demo.mnt, other)])
        slow_notifier(demo, other)
        moved_again(demo, other)
        all_remove(demo, [demo.mnt, other])
        end = time.monotonic() + (float(sys.argv[1]) if sys.argv[1:] else 10)
        while time.monotonic() < end:
            names = random.sample(NAMES, random.choice([2, 3]))
            calls = [draw(names)] * 2 if random.random() < 0.25 else [draw(names), draw(names)]
            outcomes = in_turns(f"{demo.base}/local", calls)
            if outcomes[0] == outcomes[1]:
                continue
            tops = [f"{mnt}/{counts['races']}" for mnt in (demo.mnt, other)]
            results, seconds = at_once(pool, tops, calls)
            trees = [tree(top) for top in tops]
            counts.update(races=1, slow=seconds > SLOW_S)
            if trees[0] != trees[1] or (results, trees[0]) not in outcomes + late_refusals(calls, outcomes):
                wrong.append(f"{calls}: {results}, locally {[local[0] for local in outcomes]}; "
                             f"tree as in order {[order for order in (0, 1) if outcomes[order][1] == trees[0]]}, "
                             f"on one mount only: {set(trees[0]) ^ set(trees[1])}")
    check(counts["races"] > 0, "no race was run")
    check(not wrong, f"seed {seed}: {len(wrong)} of {counts['races']} races:\n" + "\n".join(wrong))
    note(f"{counts['races']} races, {counts['slow']} of them took more than {SLOW_S} s")


cluster.main(test)
