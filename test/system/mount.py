# SPDX-License-Identifier: MIT
"""mount -t claudefs, /etc/fstab and umount, mounts of ordinary users, dead mounts, and --show.

Runs in a mount namespace of its own, where it may put mount.claudefs into /sbin.
"""
import contextlib
import os
import re
import signal
import subprocess
import sys
import time

import cluster
from cluster import CLAUDEFS, SKIPPED, Cluster, Failure, check, run, wait_for
from own_mounts import NOBODY, forged_mount, home_of_nobody, install_helper, mounts


def options(addresses, mnt):
    usual = "defaults,auto,nofail,_netdev,async,relatime,nodiratime,lazytime,x-systemd.automount"
    run("mount", "-t", "claudefs", addresses, mnt, "-o", usual)
    source, flags = mounts(mnt)[0]
    check(source == addresses, f"the source is shown as given, not as {source}")
    check({"rw", "nosuid", "nodev", "nodiratime"} <= flags, f"options are {flags}")
    check("noexec" not in flags, "exec is the default")
    program = os.path.join(mnt, "program")
    with open(program, "w") as file:
        file.write("#!/bin/sh\n")
    os.chmod(program, 0o755)
    run(program)
    run("mount", "-o", "remount,ro,noexec", mnt)
    try:
        os.unlink(program)
        raise Failure("a mount that is read-only now takes changes")
    except OSError:
        pass
    check(subprocess.run(["sh", "-c", program], capture_output=True, check=False).returncode == 126,
          "noexec")
    run("umount", mnt)
    run("mount", "-t", "claudefs", "claudefs:" + addresses, mnt, "-o", "user,exec,dev,suid,sync")
    flags = mounts(mnt)[0][1]
    check("sync" in flags and not flags & {"noexec", "nosuid", "nodev"}, f"options are {flags}")
    run("umount", mnt)
    wrong = subprocess.run(["mount", "-t", "claudefs", addresses, mnt, "-o", "frobnicate"],
                           capture_output=True, text=True, check=False)
    check(wrong.returncode == 1 and "'frobnicate'" in wrong.stderr, "an unknown option is named")
    for option, why in (("nodelegate=0", "takes no value"), ("cache_dir=cache", "begins with /")):
        wrong = subprocess.run([CLAUDEFS, "mount", addresses, mnt, "-o", option], capture_output=True, text=True, check=False)
        check(wrong.returncode == 64 and why in wrong.stderr, f"{option}: {wrong}")
    check(not mounts(mnt), "nothing is mounted after an error")


def fstab(addresses, mnt, scratch):
    table = os.path.join(scratch, "fstab")
    with open(table, "w") as file:
        file.write(f"{addresses} {mnt} claudefs noatime,_netdev 0 0\n")
    run("mount", "-T", table, "-a")
    run("mount", "-T", table, "-a")
    check(len(mounts(mnt)) == 1, "mount -a mounts once")
    check("noatime" in mounts(mnt)[0][1], "noatime shows")
    run("umount", mnt)


def dead(addresses, mnt, scratch):
    """A mount whose processes were killed does not stay below the next one."""
    pid_file = os.path.join(scratch, "pid")
    run(CLAUDEFS, "mount", addresses, mnt, "--pid-file", pid_file)
    again = subprocess.run([CLAUDEFS, "mount", addresses, mnt], capture_output=True, text=True,
                           check=False)
    check(again.returncode == 69 and "already" in again.stderr, "not two on top of each other")
    with open(pid_file) as file:
        pid = cluster.child(file.read().split()[0])
    Cluster.end(pid_file, signal.SIGKILL, os.killpg)
    wait_for(lambda: cluster.start_ticks(pid) is None, 5, "the mount's process to end")
    run(CLAUDEFS, "mount", addresses, mnt)
    check(len(mounts(mnt)) == 1, "the dead mount is gone")
    os.listdir(mnt)
    run("umount", mnt)


def show(addresses, mnt, scratch):
    """claudefs mount --show: what is in force, from anywhere in the mount; never a hang."""
    def ask(path, code=0, cwd=None):
        begin = time.monotonic()
        done = subprocess.run([CLAUDEFS, "mount", "--show", path], capture_output=True, text=True,
                              check=False, cwd=cwd)
        check(done.returncode == code, f"--show {path}: exit code {done.returncode}\n{done.stderr}")
        check(time.monotonic() - begin < 10, "--show takes its time")
        return done.stdout or done.stderr

    pid_file = os.path.join(scratch, "pid")
    run(CLAUDEFS, "mount", addresses, mnt, "--pid-file", pid_file,
        "-o", "coherence=lazy:7s,io_timeout=3s")
    with open(pid_file) as file:
        pid = int(file.read().split()[0])
    deep = os.path.join(mnt, "a", "b")
    os.makedirs(deep)
    link = os.path.join(scratch, "link")
    os.symlink(mnt, link)
    with open(os.path.join(deep, "file"), "w"):
        text = ask(deep)
        lines = dict(line.split(None, 1) for line in text.replace("mounted at", "at").splitlines()
                     if len(line.split(None, 1)) == 2)
        check(lines["at"] == mnt and lines["given"] == addresses, text)
        check(lines["servers"].startswith(addresses), f"the given servers are up, so they come first: {text}")
        check("7 s" in lines["coherence"] and lines["io_timeout"].startswith("3 s"), text)
        daemon, keeper = map(int, lines["process"].split(", kept by "))
        check(keeper == pid and "files 1" in " ".join(text.split()), text)
    for path, cwd in ((mnt, None), (link, None), (os.path.join(link, "a"), None), (".", deep),
                      ("..", deep), ("b", os.path.dirname(deep))):
        check(f"mounted at  {mnt}\n" in ask(path, cwd=cwd), f"--show {path} in {cwd}")
    check("not on ClaudeFS" in ask(scratch, 66), "a path that is elsewhere")
    check("not on ClaudeFS" in ask("../../..", 66, cwd=deep), "the way out of the mount")
    check("No such file" in ask(os.path.join(scratch, "none"), 66), "a path that is nowhere")
    os.kill(daemon, signal.SIGSTOP)
    check("does not answer" in ask(deep, 69), "a process that is stopped")
    os.kill(daemon, signal.SIGCONT)
    check(f"mounted at  {mnt}\n" in ask(deep), "it goes on")
    for process in (pid, daemon):
        with contextlib.suppress(ProcessLookupError):  # the daemon ends with its keeper
            os.kill(process, signal.SIGKILL)
        wait_for(lambda: cluster.start_ticks(process) is None, 5, "the mount's process to end")
    check("has ended" in ask(deep, 69), "a process that has ended")
    run("umount", "-l", mnt)
    run(CLAUDEFS, "mount", addresses, mnt, "-o", "hard")
    text = ask(mnt)
    check("hard" in text and "strong" in text, text)
    run("umount", mnt)


def outcome(*argv):
    done = subprocess.run([CLAUDEFS, *argv], capture_output=True, text=True, timeout=60, check=False)
    return done.returncode, done.stdout + done.stderr


def forgery(demo, mnt):
    """A user's own mount says that his directory is /home. Root's commands do not believe it."""
    demo.claudefs("volume", "create", "/home")
    his = f"{mnt}/home/eve"
    os.mkdir(his)
    os.chown(his, 65534, 65534)
    lie = run(CLAUDEFS, "mount", "--show", mnt)
    lie = re.sub(r"(?m)^inode .*", f"inode {os.stat(f'{mnt}/home').st_ino}", lie)

    def refused(*argv):
        code, text = outcome(*argv)
        check(code == 77 and "another user" in text and "cfs:/PATH" in text, f"{argv}: {code}, {text}")

    with forged_mount(his, lie):
        refused("snapshot", "create", his, "forged")
        refused("snapshot", "clone", f"{mnt}/home", "none", his)
    with forged_mount(his, ""):  # an error must not make it a path of the cluster
        refused("snapshot", "create", his, "forged")
    os.chdir(his)
    with forged_mount(his, lie, "other"):  # "." must not become the cluster's root
        refused("snapshot", "create", ".", "forged", "--dir", demo.dir)
    os.chdir("/")
    with demo.second_mount("root=/home/eve", name="covered") as covered, forged_mount(covered, lie, "other"):
        refused("snapshot", "create", covered, "forged")
    check(os.listdir(f"{mnt}/home/.snapshots") == [], "nothing was done to /home")


def escapes(demo, home):
    """What a user has chosen does not reach root's terminal as it is."""
    place = f"{home}/\x1b[2J"
    run(*NOBODY, "mkdir", place)
    with forged_mount(place, "one \x1b[2J\ntwo\n"):
        check(outcome("mount", "--show", place) == (0, "one \\x1b[2J\ntwo\n"), "mount --show has escapes")
        text = outcome("uninstall", "--dry-run")[1]
        check("/\\x1b[2J" in text and "\x1b" not in text, f"uninstall: {text!r}")


def user(demo):
    """An ordinary user's cluster: mounted by fusermount3, whose options have commas between them, as
    addresses do; and the user may write in it."""
    home = home_of_nobody(demo)
    if not home:
        return
    tool = [*NOBODY, "env", f"XDG_STATE_HOME={home}", CLAUDEFS]  # with keys of his own
    address = demo.status()["nodes"][0]["addr"]
    for command in (["status"], ["ls", "cfs:/"], ["node", "add"]):
        said = subprocess.run([*tool, *command, "--cluster", address], capture_output=True,
                              text=True, check=False)
        check(said.returncode != 0 and "key" in said.stdout + said.stderr,
              f"{command} of somebody else's cluster: {said.stdout}{said.stderr}")
    place = os.path.join(home, "demo")
    mnt = os.path.join(place, "mnt")
    try:
        run(*tool, "demo", "up", "--dir", place, "--size", "1G")
        source, flags = mounts(mnt)[0]
        check(source.startswith("claudefs:") and source.count(",") == 2, f"the source is {source}")
        check("user_id=65534" in flags, f"options are {flags}")
        run(*NOBODY, "touch", os.path.join(mnt, "file"))
    finally:
        run(*tool, "demo", "down", "--dir", place, "--wipe")
    check(not os.path.exists(place), "nothing is left")
    with demo.second_mount() as ours:
        said = subprocess.run([*tool, "umount", ours], capture_output=True, text=True, check=False)
        check(said.returncode == 77 and "only root" in said.stderr, f"his umount of root's mount: {said.stderr}")
        forgery(demo, ours)
        escapes(demo, home)


def test():
    if not cluster.can_mount():
        print("no /dev/fuse here: skipped")
        sys.exit(SKIPPED)
    demo = Cluster(mount=False, size="1G")
    install_helper(demo)
    addresses = ",".join(node["addr"] for node in demo.status()["nodes"])
    mnt = os.path.join(demo.scratch, "mnt")
    os.mkdir(mnt)
    try:
        options(addresses, mnt)
        fstab(addresses, mnt, demo.scratch)
        dead(addresses, mnt, demo.scratch)
        show(addresses, mnt, demo.scratch)
        user(demo)
    finally:
        while mounts(mnt):  # after a failure: its process would outlive the test
            run("umount", "-l", mnt)


cluster.own_mount_table()
cluster.main(test)
