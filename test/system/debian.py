# SPDX-License-Identifier: MIT
"""A Debian is installed into the mount by mmdebstrap, and used there: set-id programs, devices,
packages, users."""
import os
import shutil
import subprocess
import sys
import time

import cluster
from cluster import CLAUDEFS, Cluster, check, note, run

BOOTSTRAP = os.path.join(cluster.ROOT, "test", "fresh", "bootstrap")
INSIDE = r"""
set -e
dpkg --verify                # prints each file that is not as its package has it
apt-get check >/dev/null
test -c /dev/null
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
    if os.getuid() != 0 or not shutil.which("mmdebstrap"):
        skip("needs root and mmdebstrap")
    demo = Cluster()
    addresses = ",".join(node["addr"] for node in demo.status()["nodes"])
    mnt = os.path.join(demo.base, "debian")
    os.mkdir(mnt)
    run(CLAUDEFS, "mount", addresses, mnt, "-o", "dev,suid", "--log", os.path.join(demo.dir, "other.log"))
    try:
        install(mnt)
        use(mnt)
    except BaseException:
        run("umount", "--lazy", mnt)  # mmdebstrap may still be in there
        raise
    run("umount", mnt)
    demo.wait_ok(10)


def install(mnt):
    begin = time.monotonic()
    made = subprocess.run([BOOTSTRAP, "bookworm", mnt], capture_output=True, text=True, check=False)
    if made.returncode == cluster.SKIPPED:
        skip("no package mirror (FRESH_MIRROR names another)")
    check(made.returncode == 0, f"mmdebstrap: {made.stdout}{made.stderr}")
    note(f"mmdebstrap took {time.monotonic() - begin:.0f} s")


def use(mnt):
    """In namespaces of its own, which end with it."""
    output = run("unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc=" + mnt + "/proc",
                 "chroot", mnt, "env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root",
                 "sh", "-c", INSIDE, timeout=60)
    lines = output.splitlines()
    check(len(lines) == 2 and lines[0].startswith("somebody P ") and lines[1] == "perl",
          f"the Debian in the mount says {output!r}")


cluster.main(test)
