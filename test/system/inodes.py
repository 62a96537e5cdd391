# SPDX-License-Identifier: MIT
"""What an inode says of itself, on the mount that changes it and on another one.

usage: inodes.py [SECONDS]
"""
import concurrent.futures
import contextlib
import ctypes
import errno
import fcntl
import mmap
import os
import random
import shutil
import stat
import struct
import sys
import tempfile
import time

import cluster
from calls import handle_of, open_handle
from cluster import CLAUDEFS, Cluster, Failure, check, note, run, wait_for

DAY_NS = 86400 * 10 ** 9


def put(path, content=b"bytes"):
    with open(path, "wb") as file:
        file.write(content)


def get(path, flags=0):
    fd = os.open(path, os.O_RDONLY | flags)
    try:
        return os.read(fd, 1 << 22)
    finally:
        os.close(fd)


@contextlib.contextmanager
def mounted(demo, *options):
    """A mount of its own."""
    addresses = ",".join(node["addr"] for node in demo.status()["nodes"])
    mnt = tempfile.mkdtemp(dir=demo.scratch)
    run(CLAUDEFS, "mount", addresses, mnt, *options)
    try:
        yield mnt
    finally:
        run("umount", "-l", mnt)


def fails(code, call, *args, **options):
    try:
        call(*args, **options)
    except OSError as error:
        check(error.errno == code, f"{call.__name__}{args}: {error}")
        return
    raise Failure(f"{call.__name__}{args} succeeded, expected {errno.errorcode[code]}")


# ---- times of access


def was_read(path):
    """Has it been read since its last change?"""
    shown = os.stat(path, follow_symlinks=False)
    return shown.st_atime_ns > max(shown.st_mtime_ns, shown.st_ctime_ns)


def accesses(one, two):
    """relatime: a read is seen if it is the first one since the last change, or for a day."""
    for size in (5, 100000):
        here, there = os.path.join(one, f"read{size}"), os.path.join(two, f"read{size}")
        put(here, bytes(size))
        check(not was_read(here), f"{size} bytes: nobody has read them")
        get(here, os.O_NOATIME)
        check(not was_read(here), f"{size} bytes: O_NOATIME")
        get(here)
        check(was_read(here), f"{size} bytes: the mount that has read them knows it")
        check(was_read(there), f"{size} bytes: so does the other one")
        seen = os.stat(here).st_atime_ns
        get(there)
        get(here)
        check(os.stat(there).st_atime_ns == os.stat(here).st_atime_ns == seen,
              f"{size} bytes: a second read changes nothing")
        old = time.time_ns() - 2 * DAY_NS
        get(there)
        os.utime(here, ns=(old, old - DAY_NS))
        check(os.stat(there).st_atime_ns == old, "a program sets the time")
        time.sleep(1.5)
        check(os.stat(here).st_atime_ns == old, "a read before that does not count")
        get(there)
        check(was_read(there), "a read after that does")
        check(was_read(here), "the mount that has set the time sees that read")


def other_reads(one):
    """A copy reads its source. O_NOATIME holds for directories, and F_SETFL sets and clears it."""
    def read_with(before, after):
        def read(path):
            fd = os.open(path, os.O_RDONLY | before)
            fcntl.fcntl(fd, fcntl.F_SETFL, after)
            os.read(fd, 1)
            os.close(fd)
        return read

    def copy(path):
        with open(path, "rb") as source, open(f"{path}.copy", "wb") as target:
            os.copy_file_range(source.fileno(), target.fileno(), 1 << 16)
    for name, read, counts in (("set", read_with(0, os.O_NOATIME), False), ("cleared", read_with(os.O_NOATIME, 0), True),
                               ("copied", copy, True)):
        put(f"{one}/{name}", bytes(1 << 16))
        read(f"{one}/{name}")
        check(was_read(f"{one}/{name}") == counts, f"{name}: the time of access")
    os.makedirs(f"{one}/unseen/name")
    fd = os.open(f"{one}/unseen", os.O_RDONLY | os.O_NOATIME)
    check(os.listdir(fd) == ["name"] and not was_read(f"{one}/unseen"), "a listing with O_NOATIME")
    os.close(fd)


def changes(one, two):
    """A time that is set stands against earlier stores into a mapping. chown of nobody is a change."""
    put(f"{one}/stored", bytes(10000))
    with open(f"{one}/stored", "r+b") as file, mmap.mmap(file.fileno(), 0) as pages:
        pages[0] = 1
        os.utime(file.fileno(), (1000, 1000))
    check([(get(f"{top}/stored")[0], os.stat(f"{top}/stored").st_mtime) for top in (one, two)] == [(1, 1000)] * 2,
          "futimens after a store")
    before = os.stat(f"{one}/stored").st_ctime_ns
    os.chown(f"{one}/stored", -1, -1)
    check(os.stat(f"{two}/stored").st_ctime_ns > before, "chown of nobody")


def from_pages(one):
    """The kernel has all pages of a large file, and its attributes. It sends no READ."""
    path = os.path.join(one, "paged")
    put(path, bytes(2000000))
    time.sleep(2.5)  # no directory is delegated, and leases are given
    for _ in range(3):
        get(path, os.O_NOATIME)
    check(not was_read(path), "nobody has read it")
    get(path)
    check(was_read(path), "a read from the kernel's pages")


def listings(one, two):
    """Directories and symbolic links are read, too."""
    here, there = os.path.join(one, "directory"), os.path.join(two, "directory")
    os.mkdir(here)
    os.symlink("target", os.path.join(here, "link"))
    check(not was_read(here) and not was_read(f"{here}/link"), "nobody has read them")
    check(os.listdir(here) == ["link"] and os.readlink(f"{here}/link") == "target", "they are there")
    check(was_read(here) and was_read(f"{here}/link"), "the mount that has read them knows it")
    check(was_read(there) and was_read(f"{there}/link"), "so does the other one")


def follow(mounts, name, until):
    """Each call goes through any mount. Only this thread changes or reads the inode. Returns the number of checks."""
    def path():
        return f"{random.choice(mounts)}/crowd/{name}"

    def fill(where):
        put(f"{where}/new")
        os.unlink(f"{where}/new")

    def write(where):
        put(where, bytes(random.choice([5, 50000])))

    def relink(where):
        os.symlink("x", f"{where}.new".replace("/crowd/", "/"))
        os.rename(f"{where}.new".replace("/crowd/", "/"), where)

    def own(where):
        os.chown(where, 0, 0)

    make, read, *changes = {"f": (put, get, write, own), "d": (os.mkdir, os.listdir, fill, own),
                            "l": (relink, os.readlink, relink, relink)}[name[0]]  # a kernel keeps a link's target over a chown
    make(path())
    steps, first = [], None  # the time of the first read since the last change; 0: nobody has seen it yet
    while time.monotonic() < until:
        call, where = random.choice([read, read, None, *changes]), path()
        steps.append((call and call.__name__, where))
        if call:
            call(where)
            first = (first or 0) if call is read else None
        time.sleep(random.choice([0] * 6 + [0.005, 0.03]) if random.random() > 0.002 else 2.5)
        where = path()
        shown = os.stat(where, follow_symlinks=False)
        is_read = shown.st_atime_ns > max(shown.st_mtime_ns, shown.st_ctime_ns)
        check(is_read == (first is not None) and first in (None, 0, shown.st_atime_ns),
              f"{where} has {shown.st_atime_ns} after {steps[-5:]}; its last change was at {shown.st_ctime_ns}, its first read at {first}")
        first = shown.st_atime_ns if is_read else None
    return len(steps)


def crowd(one, two):
    """Times are exact while another program lists the directory, and looks at all inodes now and then."""
    os.mkdir(f"{one}/crowd")
    until = time.monotonic() + (float(sys.argv[1]) if sys.argv[1:] else 3)
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        threads = [pool.submit(follow, (one, two), kind + number, until) for kind in "fdl" for number in "12"]
        while time.monotonic() < until:
            for entry in os.scandir(f"{random.choice((one, two))}/crowd"):
                entry.stat(follow_symlinks=False)
            time.sleep(random.choice([0, 0.01, 0.5]))
        note(f"{sum(thread.result() for thread in threads)} times of access")


def quiet(demo, one):
    """Mounts with noatime or ro change nothing by reading."""
    path = os.path.join(one, "quiet")
    put(path)
    for option in ("noatime", "ro"):
        with mounted(demo, "-o", option) as mnt:
            get(os.path.join(mnt, "quiet"))
            check(not was_read(os.path.join(mnt, "quiet")), f"a read with {option}")
        check(not was_read(path), f"a read with {option}, seen by another mount")


# ---- counts


def inodes_used(mnt):
    usage = os.statvfs(mnt)
    check(usage.f_favail == usage.f_ffree < usage.f_files, f"df -i: {usage}")
    return usage.f_files - usage.f_ffree


def counts(one, two):
    """df -i: files of all kinds count, in all groups, on both mounts, until they are gone."""
    top = os.path.join(one, "counted")
    before = max(inodes_used(one) for _ in range(5))  # a group that is slow counts as empty at first
    os.mkdir(top)
    for number in range(40):
        os.mkdir(f"{top}/{number}")
        put(f"{top}/{number}/small")
        put(f"{top}/{number}/large", bytes(5000))
        os.link(f"{top}/{number}/small", f"{top}/{number}/link")
        os.symlink("small", f"{top}/{number}/symlink")
    for mnt in (one, two):
        wait_for(lambda mnt=mnt: inodes_used(mnt) == before + 161, 30, "df -i to show 161 more")
    shutil.rmtree(top)
    for mnt in (one, two):
        wait_for(lambda mnt=mnt: inodes_used(mnt) == before, 30, "df -i to show what was before")


# ---- removed directories


def removed(one, two):
    """A directory that is open lives on, whoever removes it, as on a local file system."""
    for number, (opener, remover) in enumerate(((one, one), (one, two), (two, one))):
        name = f"removed{number}"
        os.mkdir(os.path.join(opener, name), 0o750)
        check(os.path.isdir(os.path.join(remover, name)), "it is there")
        fd = os.open(os.path.join(opener, name), os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.rmdir(os.path.join(remover, name))
            fails(errno.ENOENT, os.stat, os.path.join(opener, name))
            shown = os.fstat(fd)
            check((shown.st_nlink, stat.S_IMODE(shown.st_mode)) == (0, 0o750), f"fstat: {shown}")
            os.fchmod(fd, 0o700)
            check(stat.S_IMODE(os.fstat(fd).st_mode) == 0o700, "fchmod")
            check(ctypes.CDLL(None).getdents64(fd, ctypes.create_string_buffer(256), ctypes.c_size_t(256)) < 0, "it has no dots")
            check(os.listdir(fd) == [], "it is empty")
            fails(errno.ENOENT, os.open, "name", os.O_RDONLY, dir_fd=fd)
            fails(errno.ENOENT, os.open, "name", os.O_WRONLY | os.O_CREAT, dir_fd=fd)
            fails(errno.ENOENT, os.mkdir, "name", dir_fd=fd)
        finally:
            os.close(fd)


def nameless(one, two):
    """truncate(2) reaches an open file without a name by /proc. An old name does not lead there."""
    for remover in (one, two):
        put(f"{one}/nameless", bytes(100))
        with open(f"{one}/nameless", "rb") as file:
            os.unlink(f"{remover}/nameless")
            fails(errno.ENOENT, os.truncate, f"{one}/nameless", 1)
            os.truncate(f"/proc/self/fd/{file.fileno()}", 7)
            check(os.fstat(file.fileno()).st_size == 7, "it is cut")


def holes(one):
    """Who may only write finds holes, too."""
    fd = os.open(f"{one}/holes", os.O_WRONLY | os.O_CREAT)
    os.pwrite(fd, b"x", 1 << 24)
    check([os.lseek(fd, 0, whence) for whence in (os.SEEK_HOLE, os.SEEK_DATA)] == [0, 1 << 24], "lseek by a writer")
    os.close(fd)


def dots(one):
    """A listing has the numbers of the directory and of its parent."""
    os.makedirs(f"{one}/dots/inner")
    for path in (f"{one}/dots", f"{one}/dots/inner"):
        fd, entries = os.open(path, os.O_RDONLY), ctypes.create_string_buffer(4096)
        check(ctypes.CDLL(None).getdents64(fd, entries, ctypes.c_size_t(len(entries))) > 0, "getdents64")
        os.close(fd)
        numbers = [struct.unpack_from("Q", entries, at)[0] for at in (0, 24)]
        check(numbers == [os.stat(f"{path}/{name}").st_ino for name in (".", "..")], f"{path}: {numbers}")


# ---- handles


def handles(demo, one):
    """Handles of files and directories are good in another mount, and until what they name is gone."""
    top = os.path.join(one, "handles")
    os.makedirs(f"{top}/deep/below")
    for name in ("file", "gone"):
        put(f"{top}/deep/below/{name}", name.encode())
    os.mkdir(f"{top}/deep/gone")
    with mounted(demo) as mnt:
        taken = {name: handle_of(os.path.join(mnt, "handles", name))
                 for name in ("deep/below/file", "deep/below/gone", "deep/below", "deep/gone", "")}
    os.unlink(f"{top}/deep/below/gone")
    os.rmdir(f"{top}/deep/gone")
    with mounted(demo) as mnt:
        fd = open_handle(taken["deep/below/file"], mnt, os.O_RDWR)
        check(os.read(fd, 9) == b"file" and os.write(fd, b"!") == 1, "a file by its handle")
        os.close(fd)
        for name in ("deep/below", ""):
            fd = open_handle(taken[name], mnt)
            check(os.listdir(fd) == os.listdir(os.path.join(top, name)), "a directory")
            path = os.readlink(f"/proc/self/fd/{fd}")
            check(path == os.path.join(mnt, "handles", name).rstrip("/"), f"its path is {path}")
            os.close(fd)
        for name in ("deep/below/gone", "deep/gone"):
            fails(errno.ESTALE, open_handle, taken[name], mnt)
    check(get(f"{top}/deep/below/file") == b"file!", "what was written by a handle")


# ---- numbers


def numbers(demo, one):
    """inode32: all numbers have 32 bits, and stat, readdir and the next mount say the same."""
    top = os.path.join(one, "numbers")
    os.mkdir(top)
    for number in range(50):
        os.mkdir(f"{top}/d{number}")
        put(f"{top}/f{number}")
    check(any(os.stat(f"{top}/d{number}").st_ino >> 32 for number in range(50)), "there are long ones")
    seen = []
    for _ in range(2):
        with mounted(demo, "-o", "inode32") as mnt:
            with os.scandir(os.path.join(mnt, "numbers")) as entries:
                seen.append({entry.name: entry.inode() for entry in entries})
            for name, number in seen[-1].items():
                shown = os.stat(os.path.join(mnt, "numbers", name)).st_ino
                check(0 < shown == number < 2 ** 32, f"{name}: readdir {number}, stat {shown}")
            handle = handle_of(os.path.join(mnt, "numbers", "d7"))
    check(seen[0] == seen[1] and len(seen[0]) == 100, "they are the same in the next mount")
    with mounted(demo, "-o", "inode32") as mnt:
        fd = open_handle(handle, mnt)
        check(os.readlink(f"/proc/self/fd/{fd}").endswith("/numbers/d7"), "handles work, too")
        os.close(fd)


# ----


def test():
    demo = Cluster(size="1G")
    with demo.second_mount() as other:
        accesses(demo.mnt, other)
        other_reads(demo.mnt)
        changes(demo.mnt, other)
        from_pages(demo.mnt)
        listings(demo.mnt, other)
        crowd(demo.mnt, other)
        quiet(demo, demo.mnt)
        counts(demo.mnt, other)
        removed(demo.mnt, other)
        nameless(demo.mnt, other)
        holes(demo.mnt)
        dots(demo.mnt)
        handles(demo, demo.mnt)
        numbers(demo, demo.mnt)


cluster.main(test)
