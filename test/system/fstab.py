# SPDX-License-Identifier: MIT
"""claudefs mount --fstab, each usual option of a line of fstab, and such lines for ordinary users."""
import os
import shutil
import signal
import subprocess
import sys

import cluster
from cluster import CLAUDEFS, SKIPPED, Cluster, check, run, wait_for
from own_mounts import NOBODY, detach_all, home_of_nobody, install_helper, mounts, own_etc

OTHERS = "# a comment\n\nUUID=1\t/none  ext4 noauto 0 1"  # with no end of line
# options; what the kernel then shows; what it does not. None: mount -a leaves the line alone.
MATRIX = [
    ("defaults", "rw nosuid nodev", "noexec"),
    ("_netdev,nofail,auto", "rw", ""),
    ("noauto", None, None),
    ("ro", "ro", "rw"),
    ("ro,rw", "rw", "ro"),
    ("noatime,nodiratime", "noatime nodiratime", "relatime"),
    ("noexec,sync", "noexec sync", ""),
    ("user", "noexec nosuid nodev", ""),
    ("users,exec", "nosuid nodev", "noexec"),
    ("owner,group", "nosuid nodev", "noexec"),
    ("x-systemd.automount,x-systemd.idle-timeout=1min,x-systemd.mount-timeout=30", "rw", ""),
    ("x-systemd.requires=network-online.target,x-gvfs-show,comment=ours", "rw", ""),
    ("X-mount.mkdir,lazytime,strictatime,async", "rw", "sync"),
    ("io_timeout=5s,coherence=cto,no_allow_other", "rw", "allow_other"),
]


def table(text=None):
    if text is not None:
        with open("/etc/fstab", "w") as file:
            file.write(text)
    with open("/etc/fstab") as file:
        return file.read()


def add(demo, addresses):
    mnt = os.path.join(demo.scratch, "made", "with blank")
    shown = mnt.replace(" ", "\\040")
    env = {**os.environ, "CLAUDEFS_KEY": demo.key()}

    def add_line(*more, source=addresses, place=mnt, env=env, code=0):
        return run(CLAUDEFS, "mount", source, place, "--fstab", *more, env=env, ok=(code,))

    table(OTHERS)
    os.chmod("/etc/fstab", 0o640)
    os.chown("/etc/fstab", 0, 4)
    add_line(env=None, code=69)  # a boot would not find the key
    add_line("-o", "frobnicate", code=64)
    add_line(source="https://me:secret@localhost/list", code=64)
    add_line("--log", demo.scratch + "/log,suid", code=64)
    add_line("-o", 'comment="', code=64)
    check(table() == OTHERS and not mounts(shown), "a mount that fails gets no line")
    add_line()
    line = f"{addresses} {shown} claudefs _netdev,nofail,key={demo.key()} 0 0\n"
    check(table() == OTHERS + "\n" + line, table())
    check(os.stat("/etc/fstab").st_mode & 0o777 == 0o640, "the file keeps its mode")
    check(os.stat("/etc/fstab").st_gid == 4, "and its group")
    inode = os.stat("/etc/fstab").st_ino
    check("already" in add_line() and os.stat("/etc/fstab").st_ino == inode, "once more changes nothing")
    run("mount", "-a")
    check(len(mounts(shown)) == 1, "mount -a knows the mount")
    run("umount", mnt)
    check("one address" in add_line(source=addresses.split(",")[0]), "a line that needs one server gets a warning")
    run("umount", mnt)
    check("WARNING" not in add_line(), "and no other line")

    before = table()
    for room, code in ((20, 73), (0, -signal.SIGXFSZ)):  # a full disk, and a crash
        run("prlimit", f"--fsize={room}", "--core=0", CLAUDEFS, "mount", addresses, mnt, "--fstab", "-o", "ro",
            env=env, ok=(code,))
        check(table() == before, "a write that ends in the middle leaves the file as it was")

    last = f"tmpfs {demo.scratch}/ tmpfs noauto 0 0\n"
    table(table() + last)
    add_line("-o", "ro,private")
    check(table() == OTHERS + "\n" + line.replace(" 0 0", ",ro,private,no_allow_other 0 0") + last, table())
    check(not os.path.exists("/etc/fstab.part"), "what the crash has left is gone")
    add_line(place=demo.scratch, code=73)
    check(table().endswith(last) and not mounts(demo.scratch), "another's line stays")
    run("umount", mnt)
    run("env", "-i", shutil.which("mount"), "-a")  # as at boot
    check(mounts(shown)[0][1] & {"ro", "allow_other"} == {"ro"}, "the line mounts by itself")
    run("umount", mnt)

    table("")
    places = [os.path.join(demo.scratch, f"many{i}") for i in range(4)]
    adders = [subprocess.Popen([CLAUDEFS, "mount", addresses, place, "--fstab"], env=env) for place in places]
    check([adder.wait() for adder in adders] == [0] * 4, "four at once")
    check(sorted(row.split()[1] for row in table().splitlines()) == places, table())
    run("umount", *places)


def odd_place(demo, addresses):
    """The path has all that ends a field or a line."""
    place = os.path.join(demo.scratch, "a b\tc\\040#\nnone / tmpfs")
    table("")
    run(CLAUDEFS, "mount", addresses, place, "--fstab", "-o", f"key={demo.key()}")
    check([len(row.split()) for row in table().splitlines()] == [6], table())
    run("umount", place)
    run("mount", "-a")
    device = os.stat(place).st_dev
    check(os.path.ismount(place), "the line mounts there")
    ahead = f"/sys/class/bdi/{os.major(device)}:{os.minor(device)}/read_ahead_kb"
    if os.access(ahead, os.W_OK):
        wait_for(lambda: int(run("cat", ahead)) > 128, 30, "it to read ahead as other mounts do")
    run("mount", "-t", "tmpfs", "none", place)
    run(CLAUDEFS, "umount", place, ok=(69,))
    check(os.stat(place).st_dev != device, "what lies over it is not ours to unmount")
    run("umount", place)
    run("umount", place)
    run("/sbin/mount.claudefs", addresses, place, "-N", "/proc/1/ns/mnt", ok=(1,))


def matrix(addresses, mnt):
    for options, shown, absent in MATRIX:
        table(f"{addresses} {mnt} claudefs {options} 0 0\n")
        run("mount", "-a")
        check(len(mounts(mnt)) == (shown is not None), f"mount -a with {options}: {mounts(mnt)}")
        if shown is None:
            run("mount", mnt)
        else:
            flags = mounts(mnt)[0][1]
            check(set(shown.split()) <= flags and not set(absent.split()) & flags, f"{options}: {flags}")
        os.listdir(mnt)
        run("umount", mnt)
    table(f"{addresses} {mnt} claudefs _netdev 0 0\n")
    run("mount", "-a", "-O", "no_netdev")
    check(not mounts(mnt), "_netdev waits for the network")


def user(demo, addresses):
    home = home_of_nobody(demo)
    if not home:
        return
    mnt, key = os.path.join(home, "mnt"), os.path.join(home, "key")
    run(*NOBODY, "mkdir", mnt)
    demo.claudefs("key", "add", "nobody", key)
    os.chown(key, 65534, 65534)
    for option in ("user", "users"):
        table(f"{addresses} {mnt} claudefs noauto,{option},key={key} 0 0\n")
        os.chmod("/etc/fstab", 0o644)
        run(*NOBODY, "mount", mnt)
        check({"user_id=65534", "nosuid", "nodev", "noexec"} <= mounts(mnt)[0][1], f"{option}: {mounts(mnt)}")
        run(*NOBODY, "ls", mnt)
        run(*NOBODY, "umount", mnt)
        check(not mounts(mnt), "he can unmount it")
    before = table(f"{addresses} {mnt} claudefs noauto,user,key={demo.key()} 0 0\n")
    run(*NOBODY, "mount", mnt, ok=(32,))
    run(*NOBODY, CLAUDEFS, "mount", addresses, mnt, "--fstab", "-o", f"key={key}", ok=(77,))
    check(not mounts(mnt) and table() == before, "he gets neither root's key nor root's file")


def test():
    if not cluster.can_mount():
        print("no /dev/fuse here: skipped")
        sys.exit(SKIPPED)
    demo = Cluster(mount=False, size="1G")
    addresses = ",".join(node["addr"] for node in demo.status()["nodes"])
    mnt = os.path.join(demo.scratch, "mnt")
    os.mkdir(mnt)
    own_etc(demo.scratch)
    install_helper(demo)
    try:
        add(demo, addresses)
        odd_place(demo, addresses)
        matrix(addresses, mnt)
        user(demo, addresses)
    finally:
        detach_all()  # after a failure: their processes would outlive the test


cluster.own_mount_table()
cluster.main(test)
