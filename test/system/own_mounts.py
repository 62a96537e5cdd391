# SPDX-License-Identifier: MIT
"""What a test may change after cluster.own_mount_table(): /sbin, /etc and /dev/fuse. And a parameter of FUSE."""
import contextlib
import errno
import fcntl
import os
import socket
import struct
import subprocess
import threading

import cluster
from cluster import CLAUDEFS, run

NOBODY = ["setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups"]
URING = "/sys/module/fuse/parameters/enable_uring"


def mounts(path):
    """[(source, set of options)] of what is mounted there."""
    with open("/proc/mounts") as table:
        rows = [line.split() for line in table]
    return [(row[0], set(row[3].split(","))) for row in rows if row[1] == path]


def detach_all():
    for place in run("findmnt", "-ln", "-t", "fuse.claudefs", "-o", "TARGET", ok=None).splitlines():
        run("umount", "--no-canonicalize", "--no-mtab", "--lazy", place, ok=None)


def install_helper(demo):
    sbin = os.path.join(demo.scratch, "sbin")
    os.mkdir(sbin)
    for name in ("mount.claudefs", "mount.fuse.claudefs"):
        os.symlink(CLAUDEFS, os.path.join(sbin, name))
    run("mount", "--bind", sbin, os.path.realpath("/sbin"))


def own_etc(scratch):
    """A copy lies over /etc, with an empty fstab and no keys. This machine's systemd is hidden."""
    etc = os.path.join(scratch, "etc")
    run("cp", "-a", "/etc", etc, ok=(0, 1))  # files of other tests come and go there
    run("rm", "-rf", etc + "/claudefs", etc + "/fstab")
    run("touch", etc + "/fstab")
    run("mount", "--bind", etc, "/etc")
    if os.path.isdir("/run/systemd"):
        run("mount", "-t", "tmpfs", "none", "/run/systemd")


def home_of_nobody(demo):
    """Lets an ordinary user mount. A directory of his, or None if he cannot."""
    device = os.path.join(demo.scratch, "fuse")
    os.mknod(device, 0o20666, os.stat("/dev/fuse").st_rdev)
    os.chmod(device, 0o666)
    run("mount", "--bind", device, "/dev/fuse")
    os.chmod(demo.base, 0o755)
    home = os.path.join(demo.scratch, "home")
    os.mkdir(home)
    os.chown(home, 65534, 65534)
    can = subprocess.run([*NOBODY, "sh", "-c", f"test -x {CLAUDEFS} && exec 3<>/dev/fuse"],
                         capture_output=True, check=False)
    if can.returncode != 0:
        cluster.note("users cannot run claudefs or open /dev/fuse here: not tried")
        return None
    return home


def home_of_user(demo):
    """Root may enter his mounts. None: he cannot mount."""
    if not os.path.exists("/etc/fuse.conf"):
        return None
    with open(f"{demo.scratch}/fuse.conf", "w") as settings:
        settings.write("user_allow_other\n")
    run("mount", "--bind", settings.name, "/etc/fuse.conf")
    return home_of_nobody(demo)


@contextlib.contextmanager
def uring_offered():
    """True if the kernel offers it to new mounts, until the block ends."""
    try:
        knob = os.open(URING, os.O_RDWR)
    except OSError:
        yield False
        return
    fcntl.flock(knob, fcntl.LOCK_EX)  # against other tests
    before = os.pread(knob, 1, 0)
    try:
        os.pwrite(knob, b"Y", 0)
        yield True
    finally:
        os.pwrite(knob, before, 0)
        os.close(knob)


def answer_with(device, text):
    """A FUSE daemon that has one answer for all extended attributes; an error if that is empty."""
    init, getxattr = 26, 22
    with contextlib.suppress(OSError), open(device, "r+b", buffering=0) as kernel:
        while request := kernel.read(1 << 17):
            kind, unique = struct.unpack_from("<IQ", request, 4)
            body = {init: struct.pack("<II56x", 7, 31), getxattr: text.encode()}.get(kind)
            head = struct.pack("<IiQ", 16 + len(body or b""), 0 if body else -errno.EINVAL, unique)
            kernel.write(head + (body or b""))


@contextlib.contextmanager
def forged_mount(place, text, subtype="claudefs"):
    """Nobody mounts a daemon of his own on a directory of his. It describes itself with this text."""
    ours, his = socket.socketpair()
    with ours, his:
        subprocess.run([*NOBODY, "fusermount3", "-o", f"subtype={subtype}", place], check=True,
                       pass_fds=[his.fileno()], env={**os.environ, "_FUSE_COMMFD": str(his.fileno())})
        device = socket.recv_fds(ours, 1, 1)[1][0]
    threading.Thread(target=answer_with, args=(device, text), daemon=True).start()
    try:
        yield
    finally:
        run("umount", "--no-canonicalize", "--no-mtab", "--lazy", place)
