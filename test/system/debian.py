# SPDX-License-Identifier: MIT
"""A Debian is installed into the mount by debootstrap, and used there: set-id programs, devices,
packages, users."""
import os
import shutil
import subprocess
import sys
import time

import cluster
from cluster import CLAUDEFS, Cluster, check, note, run

INSIDE = r"""
set -e
dpkg --verify                # prints each file that is not as its package has it
apt-get check >/dev/null
echo x >/dev/null
useradd -m somebody
echo 'somebody:word' | chpasswd
su somebody -c 'touch ~/mine && passwd -S' # passwd reads what only root may read
perl -e 'print -s "/bin/sh" ? "perl\n" : "";'
"""


def skip(why):
    print(f"skipped: {why}")
    sys.exit(cluster.SKIPPED)


def test():
    if os.getuid() != 0 or not shutil.which("debootstrap"):
        skip("needs root and debootstrap")
    demo = Cluster()
    addresses = ",".join(node["addr"] for node in demo.status()["nodes"])
    mnt = os.path.join(demo.base, "debian")
    os.mkdir(mnt)
    run(CLAUDEFS, "mount", addresses, mnt, "-o", "dev,suid", "--log", os.path.join(demo.dir, "other.log"))
    try:
        install(demo, mnt)
        use(mnt)
    except BaseException:
        run("umount", "--lazy", mnt)  # debootstrap may still be in there
        raise
    run("umount", mnt)
    demo.wait_ok(10)


def install(demo, mnt):
    mirror = os.environ.get("FRESH_MIRROR")
    log = os.path.join(demo.scratch, "log")
    begin = time.monotonic()
    with open(log, "w", encoding="utf-8") as output:
        made = subprocess.run(["debootstrap", "--variant=minbase", "bookworm", mnt] +
                              ([mirror] if mirror else []),
                              stdin=subprocess.DEVNULL, stdout=output, stderr=output, check=False)
    with open(log, encoding="utf-8") as output:
        lines = output.read().strip().splitlines()
    if any("Failed getting release file" in line for line in lines):
        skip("no package mirror (FRESH_MIRROR names another)")
    check(made.returncode == 0, "debootstrap: " + "\n".join(lines[-5:]))
    note(f"debootstrap took {time.monotonic() - begin:.0f} s")


def use(mnt):
    """In namespaces of its own, which end with it."""
    output = run("unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc=" + mnt + "/proc",
                 "chroot", mnt, "env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root",
                 "sh", "-c", INSIDE, timeout=60)
    lines = output.splitlines()
    check(len(lines) == 2 and lines[0].startswith("somebody P ") and lines[1] == "perl",
          f"the Debian in the mount says {output!r}")


cluster.main(test)
