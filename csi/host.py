# SPDX-License-Identifier: MIT
"""The machine that a node plugin runs on, seen from the plugin's container.

Problem. A FUSE mount ends with its process. Kubernetes kills all processes of the plugin's container
at each upgrade, eviction or lack of memory. Every pod would then get ENOTCONN until it is made anew.

Way. The plugin shares the host's process ids, and runs each command in the namespaces of the host's
first process. There it starts the host's own claudefs, as a unit of systemd. Without systemd, it
starts claudefs in the background, in the host's top cgroup.

Invariants.
H1. No process of a mount is a descendant of the plugin, is in its cgroup, or uses a file of its image.
H2. The plugin touches a mount only through commands with a time limit. A mount that hangs blocks no thread.
"""
import collections
import contextlib
import os
import re
import signal
import time

import command
from protocol import Code, Refusal

START_S = 30
STOP_S = 30
ASK_S = 10
POLL_S = 0.02
UNIT_PROPERTIES = (
    "After=network-online.target",  # at shutdown the mount ends before the network,
    "Before=kubelet.service",  # and after kubelet
    "KillMode=mixed",  # SIGTERM is for the keeper, which passes it on
    "OOMPolicy=continue",  # the keeper replaces a daemon that was killed
    "OOMScoreAdjust=-999",  # as kubelet: pods go first
)
LEAVE_CGROUPS = """set -e
top=/sys/fs/cgroup
if [ -e $top/cgroup.procs ]; then echo $$ >$top/cgroup.procs
else for procs in $top/*/cgroup.procs; do echo $$ >"$procs"; done
fi
exec "$@"
"""
Mount = collections.namedtuple("Mount", "source options")
Space = collections.namedtuple("Space", "block_bytes blocks blocks_free blocks_available inodes inodes_free")


def unescape(field):
    return re.sub(r"\\([0-7]{3})", lambda digits: chr(int(digits[1], 8)), field)


def start_ticks(pid):
    """When a living process began, as /proc says it; else None."""
    try:
        with open(f"/proc/{pid}/stat") as file:
            fields = file.read().rpartition(")")[2].split()
    except (FileNotFoundError, ProcessLookupError):
        return None
    return None if fields[0] in "ZX" else fields[19]


def wait_for(condition, limit_s, what):
    deadline = time.monotonic() + limit_s
    while not condition():
        if time.monotonic() > deadline:
            raise Refusal(Code.DEADLINE_EXCEEDED, f"waited {limit_s} s for {what}")
        time.sleep(POLL_S)


class Host:
    """All paths are the host's."""

    def __init__(self, pid):
        self.pid = pid
        self.has_systemd = os.path.isdir(self.file("/run/systemd/system"))

    def file(self, path):
        """The name by which the plugin can open a path of the host. The path has no absolute links."""
        return f"/proc/{self.pid}/root{path}"

    def run(self, *argv, **options):
        return command.run(["nsenter", f"--target={self.pid}", "--mount", "--net", "--uts", "--ipc", "--cgroup",
                            "--", *argv], **options)

    def program(self):
        """The path of the host's claudefs, or FAILED_PRECONDITION."""
        path = self.run("sh", "-c", "command -v claudefs", ok=None).output.strip()
        if not path:
            raise Refusal(Code.FAILED_PRECONDITION, "this node has no claudefs, and mounts run outside the plugin: "
                          "install the package claudefs-client on the node")
        return path

    def resolve(self, path):
        """As the mount table would name it. The last part is not looked at, since it may be a dead mount."""
        if not os.path.isabs(path) or "\0" in path:
            raise Refusal(Code.INVALID_ARGUMENT, f"{path!r} is no absolute path")
        folder, name = os.path.split(os.path.normpath(path))
        return os.path.join(self.run("realpath", "-m", folder, limit_s=ASK_S).output.removesuffix("\n"), name)

    def mount_at(self, path):
        """The topmost Mount there, or None."""
        found = None
        with open(f"/proc/{self.pid}/mountinfo", errors="surrogateescape", newline="\n") as table:
            for line in table:
                fields = line.split(" ")
                if unescape(fields[4]) == path:
                    found = Mount(unescape(fields[fields.index("-", 6) + 2]), fields[5].split(","))
        return found

    def space(self, path):
        """The Space of a mount, or None if its process has ended. DEADLINE_EXCEEDED if it hangs."""
        done = self.run("stat", "-f", "-c", "%S %b %f %a %c %d", path, ok=None, limit_s=ASK_S)
        if done.code == 0:
            return Space(*map(int, done.output.split()))
        if re.search("not connected|connection abort", done.errors):
            return None
        raise Refusal(Code.INTERNAL, command.one_line(done.errors))

    def bind(self, origin, target, read_only):
        # A bind mount that is made read-only loses nosuid, nodev and the like, unless they are repeated.
        options = ["ro", *self.mount_at(origin).options[1:]] if read_only else []
        self.run("mount", "--internal-only", "--no-canonicalize", "-o", ",".join(["bind", *options]), origin, target)

    def unmount(self, path):
        self.run("umount", "--internal-only", "--no-canonicalize", path)

    # ---- processes of mounts

    def start_mount(self, name, folder, words, path):
        """Run `claudefs mount WORDS PATH`, and wait for the mount. folder takes what systemd would keep."""
        argv = [self.program(), "mount", *words, path]
        if self.has_systemd:
            self._start_unit(f"{name}.service", argv, path)
        else:
            self.run("sh", "-c", LEAVE_CGROUPS, "sh", *argv, "--log", f"{folder}/log", "--pid-file", f"{folder}/pid")

    def _start_unit(self, unit, argv, path):
        def mounted():
            if self.mount_at(path):
                return True
            shown = self.run("systemctl", "show", "--property=ActiveState,ExecMainStatus,InvocationID", unit).output
            state = dict(line.split("=", 1) for line in shown.splitlines())
            if state["ActiveState"] not in ("failed", "inactive"):
                return False
            self.run("journalctl", "--sync", ok=None)
            log = self.run("journalctl", "--output=cat", "--lines=8", f"_SYSTEMD_INVOCATION_ID={state['InvocationID']}",
                           ok=None).output
            raise Refusal(command.CODES.get(int(state["ExecMainStatus"]), Code.INTERNAL),
                          f"{unit} has ended: {command.one_line(log) or 'journalctl on the node says why'}")

        self.run("systemd-run", "--quiet", f"--unit={unit}", "--description=ClaudeFS volume of Kubernetes",
                 *(f"--property={line}" for line in UNIT_PROPERTIES), "--",
                 *(word.replace("$", "$$") for word in argv), "--foreground")
        wait_for(mounted, START_S, f"the mount of {unit}")

    def stop_mount(self, name, folder):
        """Wait until the process has sent what it keeps back, and has ended. There may be none."""
        if self.has_systemd:
            self.run("systemctl", "stop", f"{name}.service", ok=(0, 5))  # 5: no such unit
            self.run("systemctl", "reset-failed", f"{name}.service", ok=None)
            return
        with contextlib.suppress(FileNotFoundError, ProcessLookupError), open(self.file(f"{folder}/pid")) as file:
            pid, ticks = file.read().split()
            if start_ticks(pid) == ticks:
                os.kill(int(pid), signal.SIGTERM)
                wait_for(lambda: start_ticks(pid) != ticks, STOP_S, f"process {pid} of the mount to end")
