# SPDX-License-Identifier: MIT
"""What a mount has read ahead is never old, through the real kernel.

A second mount changes files between the pages of a listing, and between lookups that were read ahead.
And a writer's kernel gets its answers from what the mount knows.
"""
import ctypes
import os
import struct

import cluster
from cluster import Cluster, check, note
from web import Metrics, mount_url

FILES, DIRS = 900, 30


def pages(path):
    """Lists of names, as few at a time as an old kernel takes."""
    libc, room = ctypes.CDLL(None), ctypes.create_string_buffer(1024)
    folder = os.open(path, os.O_RDONLY)
    while (count := libc.getdents64(folder, room, len(room))) > 0:
        names, at = [], 0
        while at < count:
            names.append(room.raw[at + 19:].split(b"\0", 1)[0].decode())
            at += struct.unpack_from("H", room, at + 16)[0]
        yield names
    os.close(folder)
    check(count == 0, "the listing has ended")


def extend_like_a_database(demo, mnt):
    """Each lseek has Linux ask for the file's capability before the next write. That costs no request, and is never old."""
    pages = 2000
    fd = os.open(f"{mnt}/table", os.O_RDWR | os.O_CREAT)
    before = Metrics(mount_url(mnt)).sum("mount_calls_total")
    for _ in range(pages):
        os.pwrite(fd, b"x" * 8192, os.lseek(fd, 0, os.SEEK_END))
    requests = Metrics(mount_url(mnt)).sum("mount_calls_total") - before
    check(requests < pages / 4, f"{requests:.0f} requests for {pages} pages")
    for place in (mnt, demo.mnt) if os.geteuid() == 0 else ():
        capability = struct.pack("<5I", 0x02000000, 1, 0, 0, 0)
        os.setxattr(f"{place}/table", "security.capability", capability)
        check(os.getxattr(fd, "security.capability") == capability, f"a capability from {place}")
        os.pwrite(fd, b"x", os.lseek(fd, 0, os.SEEK_END))
        check(os.listxattr(fd) == [], "a write takes it away")
    os.close(fd)


def test():
    demo = Cluster()
    names = [f"f{number}" for number in range(FILES)] + [f"d{number}" for number in range(DIRS)]
    for top in ("listed", "unlisted"):
        os.mkdir(os.path.join(demo.mnt, top))
        for name in names:
            (os.mknod if name[0] == "f" else os.mkdir)(os.path.join(demo.mnt, top, name), 0o700)
    with demo.second_mount() as mnt:
        def change_and_look(top, name):
            os.chmod(os.path.join(demo.mnt, top, name), 0o750)
            check(os.stat(os.path.join(mnt, top, name)).st_mode & 0o777 == 0o750, f"the mode of {top}/{name}")

        order = os.listdir(os.path.join(demo.mnt, "listed"))
        seen, changed = [], []
        for page in pages(os.path.join(mnt, "listed")):
            seen += [name for name in page if name[0] != "."]
            if len(seen) + 40 < len(order):  # it waits in the mount, in the rest of a page
                changed.append(order[len(seen) + 40])
                change_and_look("listed", changed[-1])
            if changed and len(seen) > 40:
                for name in changed[-3:]:
                    check(os.stat(os.path.join(mnt, "listed", name)).st_mode & 0o777 == 0o750,
                          f"a later page has brought the old mode of {name}")
        check(sorted(seen) == sorted(names), "the listing has each name once")
        before = Metrics(mount_url(mnt)).sum("mount_calls_total")
        for number, name in enumerate(names):
            if number % 50 == 49:
                change_and_look("unlisted", name)
            else:
                check(os.stat(os.path.join(mnt, "unlisted", name)).st_mode & 0o777 == 0o700, f"the mode of {name}")
        note(f"{Metrics(mount_url(mnt)).sum('mount_calls_total') - before:.0f} requests for {len(names)} names")
        extend_like_a_database(demo, mnt)


cluster.main(test)
