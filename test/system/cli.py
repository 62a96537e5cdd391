# SPDX-License-Identifier: MIT
"""claudefs ls, stat, cat, cp, mv, rm, mkdir on a cluster that is not mounted."""
import fcntl
import os
import re
import signal
import subprocess

import cluster
import trees
from cluster import CLAUDEFS, Cluster, Failure, check


def fails(demo, *argv):
    """Run a command that has to fail with a report; its exit code."""
    done = subprocess.run([CLAUDEFS, *argv, "--dir", demo.dir], capture_output=True, text=True,
                          check=False)
    if done.returncode == 0 or "claudefs: " not in done.stderr:
        raise Failure(f"claudefs {' '.join(argv)} should fail with a report:\n{done.stderr}")
    return done.returncode


def groups_help():
    overview = cluster.run(CLAUDEFS, "--help")
    names = re.findall(r"^  (\S+) (\S+)  ", overview, re.M)
    check(("volume", "create") in names, "the overview has groups of commands")
    for group in {group for group, _ in names if f"\n  {group}  " not in overview}:  # quota is a command, too
        for words in ((group, "--help"), (group, "-h"), ("help", group)):
            text = cluster.run(CLAUDEFS, *words)
            listed = re.findall(r"^  (\S+) (\S+)  ", text, re.M)
            check(listed == [name for name in names if name[0] == group], f"{words}: {text}")
    check(cluster.run(CLAUDEFS, "help", "job", "ls") == cluster.run(CLAUDEFS, "job", "ls", "--help"), "help job ls")
    for words in (("volume",), ("volume", "frobnicate"), ("frobnicate", "--help"), ("help", "frobnicate")):
        cluster.run(CLAUDEFS, *words, ok=(64,))


def folder(demo, name, *files):
    """A local directory with these files. Each holds the directory's name."""
    top = os.path.join(demo.scratch, name)
    os.mkdir(top)
    for file in files:
        os.makedirs(os.path.dirname(f"{top}/{file}"), exist_ok=True)
        cluster.put(f"{top}/{file}", name.encode())
    return top


def cp_set_id(demo):
    """A copy is the caller's. It has set-id bits only for ids that the source has, too."""
    top = folder(demo, "ids", "own", "user", "group")
    for name, uid, gid in (("own", 0, 0), ("user", 1000, 1000), ("group", 0, 1000)):
        os.chown(f"{top}/{name}", uid, gid)
        os.chmod(f"{top}/{name}", 0o6755)
    demo.claudefs("cp", "-r", top, "cfs:/copied")
    demo.claudefs("import", top, "cfs:/imported")  # with owners
    for source in ("copied", "imported"):
        back = os.path.join(demo.scratch, source)
        demo.claudefs("cp", "-r", f"cfs:/{source}", back)
        modes = [oct(os.stat(f"{back}/{name}").st_mode & 0o7777) for name in ("own", "user", "group")]
        check(modes == ["0o6755", "0o755", "0o4755"], f"modes of what was {source}: {modes}")
    demo.claudefs("rm", "-r", "cfs:/copied", "cfs:/imported")


def cp_meanwhile(demo, leased, change, source, target):
    """cp -r. A lease stops it when it opens that local file, until change() is done."""
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGIO])
    with open(leased, "rb") as file:
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        command = subprocess.Popen([CLAUDEFS, "cp", "-r", source, target, "--dir", demo.dir])
        check(signal.sigtimedwait([signal.SIGIO], 30), f"cp opens {leased}")
        change()
    command.wait(60)


def cp_swapped_source(demo):
    """A directory becomes a link to a secret one while cp is in it."""
    secret, top = folder(demo, "secret", "a", "b"), folder(demo, "tree", "dir/a", "dir/b")

    def swap_here():
        os.rename(f"{top}/dir", f"{top}/away")
        os.symlink(secret, f"{top}/dir")
    cp_meanwhile(demo, f"{top}/dir/a", swap_here, top, "cfs:/tree")
    check(demo.claudefs("cat", "cfs:/tree/dir/b") == "tree", "cp stays in the local directory that it has opened")

    links, into = folder(demo, "links"), folder(demo, "into", "tree/dir/a")
    os.symlink("/secret", f"{links}/dir")
    demo.claudefs("cp", "-r", secret, links, "cfs:/")

    def swap_there():
        demo.claudefs("mv", "cfs:/tree/dir", "cfs:/tree/away")
        demo.claudefs("mv", "cfs:/links/dir", "cfs:/tree")
    cp_meanwhile(demo, f"{into}/tree/dir/a", swap_there, "cfs:/tree", into)
    check(cluster.read(f"{into}/tree/dir/b") == b"tree", "cp stays in the cluster's directory that it has opened")
    demo.claudefs("rm", "-r", "cfs:/tree", "cfs:/secret", "cfs:/links")


def cp_planted_target(demo):
    """Links wait where the copy is to go. cp follows only one that the caller names."""
    victim, planted = folder(demo, "victim", "file"), folder(demo, "planted")
    gift = folder(demo, "gift", "file", "dir/file")
    os.mkdir(f"{planted}/gift")
    os.symlink(f"{victim}/file", f"{planted}/gift/file")
    os.symlink("../../victim", f"{planted}/gift/dir")
    demo.claudefs("cp", "-r", victim, planted, gift, "cfs:/")
    for target in (planted, "cfs:/planted"):
        demo.claudefs("cp", "-r", "cfs:/gift", target, ok=None)
    found = cluster.read_text(f"{victim}/file"), demo.claudefs("cat", "cfs:/victim/file")
    check(found == ("victim", "victim"), f"nothing is written through a link: {found}")
    fails(demo, "cp", "cfs:/gift/file", f"{planted}/gift")
    demo.claudefs("cp", "cfs:/gift/file", f"{planted}/gift/file")
    check(cluster.read(f"{victim}/file") == b"gift", "a link that is named is followed")
    check(demo.claudefs("cp", "cfs:/gift/file", "/dev/stdout") == "gift", "cp into a pipe")
    demo.claudefs("cp", "-r", f"{gift}/.", "cfs:/victim")
    check(demo.claudefs("cat", "cfs:/victim/dir/file") == "gift", "DIR/. means what is in it")
    demo.claudefs("rm", "-r", "cfs:/victim", "cfs:/planted", "cfs:/gift")


def test():
    groups_help()
    demo = Cluster(mount=False)
    check(demo.claudefs("ls", "cfs:/") == "", "a new file system is empty")
    demo.claudefs("mkdir", "-p", "cfs:/a/b/c")
    demo.claudefs("mkdir", "-p", "cfs:/a/b/c")
    check(fails(demo, "mkdir", "cfs:/a") == 73, "mkdir of what exists")
    check(fails(demo, "mkdir", "cfs:/no/such") == 66, "mkdir without parents")
    check(demo.claudefs("ls", "cfs:/a") == "b\n", "ls shows the directory")
    for words in ((CLAUDEFS, "ls", "cfs:/a", "--dir", demo.dir), (CLAUDEFS, "--version"), (CLAUDEFS, "help", "node"),
                  (cluster.CLAUDEFSD, "--help"), (f"{CLAUDEFS}-nfs", "--help")):
        text = cluster.complaint(os.EX_IOERR, "sh", "-c", '"$@" >/dev/full', "-", *words)
        check("cannot write the output" in text and "No space" in text, text)
    cluster.wait_for(lambda: not demo.status()["clients"], 30, "status to forget the commands that have ended")

    local = os.path.join(demo.scratch, "local")
    os.mkdir(local)
    for name, size in (("small", 100), ("large", (9 << 20) + 17), ("empty", 0)):
        with open(os.path.join(local, name), "wb") as file:
            file.write(os.urandom(size))
    os.symlink("small", os.path.join(local, "link"))
    os.mkdir(os.path.join(local, "dir"))
    os.chmod(os.path.join(local, "small"), 0o640)
    demo.claudefs("cp", "-r", local, "cfs:/a/b/c")
    demo.claudefs("cp", "-r", "cfs:/a/b/c/local", "cfs:/again")
    back = os.path.join(demo.scratch, "back")
    demo.claudefs("cp", "-r", "cfs:/again", back)
    trees.compare(local, back, link_times=False)  # claudefs cp does not set those

    with open(os.path.join(local, "large"), "rb") as file:
        content = file.read()
    cat = subprocess.run([CLAUDEFS, "cat", "cfs:/again/large", "--dir", demo.dir],
                         capture_output=True, check=True)
    check(cat.stdout == content, "cat gives the bytes")
    check("-rw-r-----" in demo.claudefs("ls", "-l", "cfs:/again/small"), "ls -l shows the mode")
    check(f"size    {(9 << 20) + 17}" in demo.claudefs("stat", "cfs:/again/large"), "stat: size")

    demo.claudefs("cp", os.path.join(local, "small"), "cfs:/again/large")  # shrinks it
    check("size    100" in demo.claudefs("stat", "cfs:/again/large"), "cp replaces content")
    for source, target in (("cfs:/again/small", "cfs:/again/"), ("cfs:/again", "cfs:/"), ("cfs:/a", "cfs:/a/b")):
        fails(demo, "cp", "-r", source, target)
    check("size    100" in demo.claudefs("stat", "cfs:/again/small"), "a copy onto itself empties nothing")
    check(demo.claudefs("ls", "cfs:/a/b/a/b") == "c\n", "a directory is copied into itself once")
    demo.claudefs("rm", "-r", "cfs:/a/b/a")
    for verb in ("cp", "mv"):
        for target in ("cfs:/again/small/", "cfs:/again/absent/"):
            fails(demo, verb, "cfs:/again/empty", target)
    check(fails(demo, "mv", "cfs:/again/small", "cfs:/a/b/c/local/small", "cfs:/a") == 64, "mv of two equal names")
    for nothing in ("", ".", "../"):
        check(fails(demo, "import", "--delete", local, nothing) == 64, f"'{nothing}' is not the cluster's root")
    demo.claudefs("mv", "cfs:/again/large", "cfs:/a/renamed")
    demo.claudefs("mv", "cfs:/a/renamed", "cfs:/again/dir")
    check(demo.claudefs("ls", "cfs:/again/dir") == "renamed\n", "mv into a directory")
    check(fails(demo, "cat", "cfs:/again/large") == 66, "cat of what is gone")
    check(fails(demo, "rm", "cfs:/again") == 64, "rm of a directory wants -r")
    demo.claudefs("rm", "-r", "cfs:/again", "cfs:/a")
    check(demo.claudefs("ls", "cfs:/") == "", "rm -r removed all")
    if os.geteuid() == 0:
        cp_set_id(demo)
    cp_swapped_source(demo)
    cp_planted_target(demo)
    check(fails(demo, "ls", "/local/path") == 64, "a local path is refused")
    check(subprocess.run([CLAUDEFS, "frobnicate"], capture_output=True, check=False).returncode
          == 64, "an unknown command is a usage error")
    token = next(word for word in demo.claudefs("node", "add").split() if word.startswith("cfs1."))
    disk = os.path.join(demo.scratch, "disk")
    cluster.run(cluster.CLAUDEFSD, "--disk", disk, "--join", token, ok=(65,))
    check(not os.path.exists(disk), "a refused join leaves no file behind")
    added = subprocess.run([CLAUDEFS, "demo", "add", "--dir", demo.dir], capture_output=True,
                           text=True, check=True)
    check(added.stderr == "", f"demo add has nothing to complain of: {added.stderr}")
    kill = subprocess.run([CLAUDEFS, "demo", "kill"], capture_output=True, text=True, check=False)
    check("missing: N" in kill.stderr, "the missing argument is named")
    many = subprocess.run([CLAUDEFS, "demo", "up", "--nodes", "99"], capture_output=True, text=True,
                          check=False)
    check(many.returncode == 64 and "from 1 to 16" in many.stderr, "the range is named")
    away = subprocess.run([CLAUDEFS, "ls", "cfs:/", "--cluster", "127.0.0.1:1"],
                          capture_output=True, text=True, check=False)
    check(away.returncode == 69 and "fix" in away.stderr, "no cluster there: said so")
    for words in (("ls", "cfs:/"), ("node", "list")):
        barred = subprocess.run([CLAUDEFS, *words, "--dir", demo.dir], capture_output=True, text=True, check=False,
                                env={**os.environ, "XDG_STATE_HOME": demo.scratch})
        check(barred.returncode == 69 and "you have no key" in barred.stderr and "CLAUDEFS_KEY" in barred.stderr,
              f"without a key: {barred.stderr}")


cluster.main(test)
