# SPDX-License-Identifier: MIT
"""Machines on which a test may type anything as root: each has its own files, devices, processes and network.

Its files are those of this machine, and what it changes stays in memory. It has no real disk, so `claudefs init`
and `claudefs uninstall` cannot reach one. ClaudeFS is installed, and there is no systemd.
"""
import os
import pty
import subprocess
import tempfile

from cluster import BUILD, ROOT, Failure, check, child

USER = "anna"
ENV = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "PYTHONDONTWRITEBYTECODE": "1",
       **{name: os.environ[name] for name in ("CLAUDEFS_ENGINE",) if name in os.environ}}
BOOT = r"""
hostname $NAME
mount -t tmpfs none $BASE
new=$BASE/new
overlay() {
    layer=$(mktemp -d -p $BASE) && mkdir -p $layer/upper $layer/work "$2"
    mount -t overlay -o "lowerdir=$1,upperdir=$layer/upper,workdir=$layer/work" none "$2"
}
overlay / $new
for top in dev root run mnt tmp home etc/claudefs var/lib/claudefs var/log/claudefs; do
    mkdir -p $new/$top && mount -t tmpfs -o mode=755 none $new/$top
done
overlay "$ROOT" "$new$ROOT"
mount -t proc none $new/proc
mount -t sysfs -o ro none $new/sys
for name in null zero urandom fuse; do
    cp -a /dev/$name $new/dev/ && chmod 666 $new/dev/$name
done
for name in bin/claudefs sbin/claudefsd sbin/claudefs-nfs; do # where an installation puts them
    rm -f $new/usr/local/$name && : >$new/usr/local/$name
    mount --bind "$BUILD/src/cmd/${name#*/}" $new/usr/local/$name
done
cd $new
pivot_root . mnt
umount -l /mnt
cd /
chmod 1777 /tmp && mkdir -m 1777 /dev/shm && ln -s /proc/self/fd /dev/fd
truncate -s 4G /dev/nvme1n1 /dev/nvme2n1 /dev/sdb # so a server has one reactor and one port
chmod 600 /dev/nvme1n1 /dev/nvme2n1 /dev/sdb
ln -sf /usr/local/bin/claudefs /sbin/mount.claudefs
rm -f /etc/fstab /etc/hosts && : >/etc/fstab && echo 127.0.0.1 localhost $NAME >/etc/hosts
sed -i '/:1000:/d' /etc/passwd /etc/group
echo $USER:x:1000:1000::/home/$USER:/bin/sh >>/etc/passwd && echo $USER:x:1000: >>/etc/group
install -d -o 1000 -g 1000 /home/$USER
echo up
read -r line
"""
# A shell remembers its directory and its variables from one command to the next.
# set -e alone would overlook that the first half of "a && b" has failed.
SHELL = """. ~/.session 2>/dev/null || cd; set -e -o pipefail
%s
code=$?; ((code == 0)) || exit $code
{ export -p; echo "cd '$PWD'"; } >~/.session"""


class Failed(Failure):
    def __init__(self, text, code):
        super().__init__(text)
        self.code = code


class Machine:
    history = []  # the commands that have succeeded, on all machines

    def __init__(self, name, network):
        self.name, self.base = name, tempfile.mkdtemp(prefix="claudefs-machine-")
        self.outer = subprocess.Popen(["nsenter", f"--net=/run/netns/{network}", "unshare", "--mount", "--uts", "--pid",
                                       "--kill-child", "bash", "-ec", BOOT], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                      env={**ENV, "NAME": name, "BASE": self.base, "ROOT": ROOT, "BUILD": BUILD, "USER": USER})
        is_up = self.outer.stdout.readline() == b"up\n"
        os.rmdir(self.base)
        check(is_up, f"the machine {name} does not start")
        self.init = child(self.outer.pid)

    def power_off(self):
        """All its processes end with the first one."""
        self.outer.stdin.close()
        self.outer.wait()

    def path(self, path):
        return f"/proc/{self.init}/root{path}"

    def write(self, path, text, owner=0):
        """With mode 0600, as a key needs it."""
        self(f"install -d -m 700 -o {owner} $(dirname {path}) && install -m 600 -o {owner} /dev/null {path}")
        with open(self.path(path), "w") as file:
            file.write(text)

    def __call__(self, command, ok=(0,), user="root", typed=None):
        """What it prints. typed: it has a terminal, and reads that line from it."""
        become = [] if user == "root" else ["--setuid=1000", "--setgid=1000"]
        keyboard, terminal = pty.openpty()
        with open(keyboard, "wb", 0) as keys, open(terminal, "rb") as tty, tempfile.TemporaryFile() as output:
            keys.write(f"{typed}\n".encode())
            code = subprocess.run(["nsenter", f"--target={self.init}", "--mount", "--uts", "--pid", "--net", *become,
                                   "bash", "-c", SHELL % command], env={**ENV, "HOME": f"/home/{user}" if become else "/root"},
                                  stdin=tty if typed else subprocess.DEVNULL, stdout=output, stderr=output, timeout=180,
                                  check=False).returncode  # no pipe: a program in the background would keep it open
            output.seek(0)
            said = output.read().decode(errors="replace").strip()
        if code not in ok:
            raise Failed(f"{self.name}: {command}: exit code {code}\n{said[-3000:]}", code)
        if code == 0:
            self.history.append(command)
        return said
