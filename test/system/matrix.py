# SPDX-License-Identifier: MIT
"""System calls x targets x users: the mount answers as ext4 does, and leaves the same behind.

usage: matrix.py [--write]     --write renews the table in docs/posix.md

Each case has a directory with the same entries. The call is made by one of four users. Its outcome
is what it returns, or its errno, and all that changed in the directory. Then a file is given room
and holes (room.py), and has as many blocks as there.
"""
import collections
import contextlib
import errno
import os
import shutil
import socket
import stat
import subprocess
import sys

import calls
import cluster
import room
from cluster import Cluster, check, note, run

USERS = {"root": (0, 0), "owner": (1001, 2001), "group": (1002, 2001), "other": (1003, 2003)}
DOCS = os.path.join(cluster.ROOT, "docs", "posix.md")
MARK = "## Differences\n"  # what follows is written by --write


# ---- targets ---------------------------------------------------------------------------------


def put(path, mode=0o640, content=b"bytes"):
    with open(path, "wb") as file:
        file.write(content)
    own(path, mode)


def own(path, mode=None):
    os.lchown(path, *USERS["owner"])
    if mode is not None:
        os.chmod(path, mode)


def file_of(mode):
    def make(path):
        put(path, mode)
        os.setxattr(path, "user.own", b"mine")
        os.setxattr(path, "trusted.own", b"theirs")
    return make


def of_another_group(path):
    put(path)
    os.chown(path, -1, 2002)
    os.chmod(path, 0o2666)


def program_that_can(path):
    put(path, 0o777)
    os.setxattr(path, "security.capability", calls.CAN_READ_ALL)


def directory_of(mode, full=False):
    def make(path):
        os.mkdir(path)
        if full:
            put(os.path.join(path, "entry"))
        own(path, mode)
    return make


def link_to(target):
    def make(path):
        os.symlink(target, path)
        own(path)
    return make


def make_socket(path):
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(path)
    own(path, 0o640)


def make_fifo(path):
    os.mkfifo(path)
    own(path, 0o640)


def in_directory(mode, name, uid=1001):
    """The target is a file in a directory of its own."""
    def make(path):
        top = os.path.join(os.path.dirname(path), name)
        os.mkdir(top)
        for entry in ("t", "sibling"):
            put(os.path.join(top, entry))
        os.chown(top, uid, 2001)
        os.chmod(top, mode)
    return make


def fixed(flag):
    """What make() makes, with a flag of chattr(1): on the target, or on what is named so beside it."""
    def fix(make, name="t"):
        def make_fixed(path):
            make(path)
            calls.set_flag(os.path.join(os.path.dirname(path), name), flag)
        return make_fixed
    return fix


IMMUTABLE, APPEND_ONLY = fixed(calls.IMMUTABLE), fixed(calls.APPEND_ONLY)

# what it is: how it is made, and by which name it is called
TARGETS = {
    "nothing": (lambda path: None, "t"),
    "file": (file_of(0o640), "t"),
    "private file": (file_of(0o600), "t"),
    "set-id program": (file_of(0o6777), "t"),
    "set-id file": (file_of(0o6666), "t"),
    "set-id file of another group": (of_another_group, "t"),
    "program with a capability": (program_that_can, "t"),
    "file without rights": (file_of(0), "t"),
    "empty directory": (directory_of(0o750), "t"),
    "full directory": (directory_of(0o755, True), "t"),
    "set-gid directory": (directory_of(0o2777), "t"),
    "link to a file": (link_to("sibling"), "t"),
    "link to a directory": (link_to("full"), "t"),
    "link to nothing": (link_to("nowhere"), "t"),
    "link to itself": (link_to("t"), "t"),
    "fifo": (make_fifo, "t"),
    "socket": (make_socket, "t"),
    "name below a file": (file_of(0o644), "t/below"),
    "name in a missing directory": (lambda path: None, "t/below"),
    "file with a slash": (file_of(0o644), "t/"),
    "nothing with a slash": (lambda path: None, "t/"),
    "directory with a dot": (directory_of(0o755), "t/."),
    "directory by its child": (directory_of(0o755, True), "t/.."),
    "empty name": (lambda path: None, ""),
    "name of 255 bytes": (lambda path: None, "n" * 255),
    "name of 256 bytes": (lambda path: None, "n" * 256),
    "file in a closed directory": (in_directory(0o700, "closed"), "closed/t"),
    "file in a read-only directory": (in_directory(0o555, "fixed"), "fixed/t"),
    "file in a sticky directory": (in_directory(0o1777, "sticky", 0), "sticky/t"),
    "immutable file": (IMMUTABLE(file_of(0o666)), "t"),
    "append-only file": (APPEND_ONLY(file_of(0o666)), "t"),
    "immutable directory": (IMMUTABLE(directory_of(0o777)), "t"),
    "append-only directory": (APPEND_ONLY(directory_of(0o777)), "t"),
    "file in an immutable directory": (IMMUTABLE(in_directory(0o777, "in"), "in"), "in/t"),
    "file in an append-only directory": (APPEND_ONLY(in_directory(0o777, "in"), "in"), "in/t"),
    "nothing in an immutable directory": (IMMUTABLE(in_directory(0o777, "in"), "in"), "in/new"),
    "nothing in an append-only directory": (APPEND_ONLY(in_directory(0o777, "in"), "in"), "in/new"),
}


# ---- one case --------------------------------------------------------------------------------


@contextlib.contextmanager
def user(name):
    uid, gid = USERS[name]
    os.setgroups([])
    os.setegid(gid)
    os.seteuid(uid)
    try:
        yield
    finally:
        os.seteuid(0)
        os.setegid(0)


def describe(path, found):
    text = f"{found.st_mode:o} {found.st_nlink} {found.st_uid}:{found.st_gid}"
    if stat.S_ISREG(found.st_mode):
        file = os.open(path, os.O_RDONLY)  # Python's open() would ask the mount whether it is a terminal
        text += f" {found.st_size} {os.read(file, 20000).rstrip(bytes(1))}"
        os.close(file)
    if stat.S_ISLNK(found.st_mode):
        text += f" -> {os.readlink(path)}"
    if stat.S_ISCHR(found.st_mode):
        text += f" device {found.st_rdev}"
    return f"{text} {sorted(os.listxattr(path, follow_symlinks=False))}"


def tree(below=""):
    """All entries of the working directory, and what is known of them."""
    known = {}
    for name in os.listdir(below or "."):
        path = below + name
        found = os.lstat(path)
        known[path] = describe(path, found)
        if stat.S_ISDIR(found.st_mode):
            known.update(tree(path + "/"))
    return known


BYSTANDERS = {
    "sibling": lambda path: put(path, 0o666, b"sibling"),
    "empty": directory_of(0o777),
    "full": directory_of(0o777, True),
}


def make(top, target):
    """What the directory lacks."""
    os.chmod(top, 0o777)
    for name, make_bystander in BYSTANDERS.items():
        if not os.path.lexists(os.path.join(top, name)):
            make_bystander(os.path.join(top, name))
    TARGETS[target][0](os.path.join(top, "t"))


def is_fixed(target):
    return "immutable" in target or "append-only" in target


def clear(top, target, keep=()):
    for name in set(os.listdir(top)).difference(keep):
        path = os.path.join(top, name)
        if is_fixed(target):
            calls.set_flag(path, 0)
            for at, _, files in os.walk(path):
                for entry in [".", *files]:
                    calls.set_flag(os.path.join(at, entry), 0)
        if stat.S_ISDIR(os.lstat(path).st_mode):
            shutil.rmtree(path)
        else:
            os.unlink(path)


def renew(top, target, changes):
    """A bystander stays if it has not changed, and if the target is no way to it."""
    changed = {path.split("/")[0] for path in changes}
    is_way = target.startswith("link to") or target == "directory by its child"
    clear(top, target, () if is_way else BYSTANDERS.keys() - changed)
    make(top, target)


def outcome(call, name, who):
    with user(who):
        try:
            result = call(name)
        except OSError as error:
            return errno.errorcode[error.errno]
        except (ValueError, OverflowError) as error:
            return type(error).__name__
    return "ok" if result in (None, 0) else f"ok: {result}"


def answers(base):
    """{(call, target, user): (outcome, changes)}"""
    found = {}
    top = os.path.join(base, "case")
    for target, (_, name) in TARGETS.items():
        os.mkdir(top)
        make(top, target)
        os.chdir(top)
        before = tree()
        for what, call in calls.CALLS.items():
            for who in USERS:
                result = outcome(call, "./" + name if name else "", who)
                os.chdir(top)
                after = tree()
                changes = {key: (before.get(key), after.get(key)) for key in before | after
                           if before.get(key) != after.get(key)}
                found[what, target, who] = (result, changes)
                if changes:
                    renew(top, target, changes)
        os.chdir("/")
        clear(top, target)
        os.rmdir(top)
    return found


# ---- the table -------------------------------------------------------------------------------


def table(found):
    """For each call, how many of its cases succeed, and the errors of the others, the usual first."""
    lines = ["| call | succeeds | errors |", "|---|---:|---|"]
    for what in calls.CALLS:
        words = collections.Counter(found[what, target, who][0].split(":")[0]
                                    for target in TARGETS for who in USERS)
        good = words.pop("ok", 0)
        errors = ", ".join(word for word, _ in words.most_common())
        share = 100 * good // (good + words.total())
        name = what.replace("|", "\\|")
        lines.append(f"| {name} | {share} % | {errors} |")
    return "\n".join(lines) + "\n"


# ---- the test --------------------------------------------------------------------------------


# Where the mount may differ: how the call begins, words of the target, the users, and why; and what
# the mount may answer, if not anything.
KNOWN = [
    ("chown nobody, no group", "set-id", ("group", "other"),
     "Who may not call it gets no EPERM: `fuse_setattr` does not say what the call was."),
    ("truncate 2^63-1", "program with a capability", tuple(USERS),
     "The capability is gone: `fuse_do_setattr` takes it away before the size is refused."),
    ("lseek SEEK_HOLE", "directory", tuple(USERS),
     "The end is another number: `ext4_dir_llseek` counts in hashes."),
    ("access W_OK", "immutable", tuple(USERS),
     "It is allowed: `fuse_permission` does not know of the flag.", "ok"),
    ("rmdir or unlink or rename", "immutable or append-only", tuple(USERS),
     "Another errno than EPERM if it is a directory, or is none: `may_delete` looks at that first.",
     "ENOTDIR or EISDIR"),
]


def is_known(key, answer):
    call, target, who = key
    for calls_, targets, users, _, *answers_ in KNOWN:
        if (any(map(call.startswith, calls_.split(" or "))) and who in users and
                any(word in target for word in targets.split(" or ")) and
                (not answers_ or answer[0] in answers_[0].split(" or "))):
            return True
    return False


def differences(ours, theirs):
    for key, answer in ours.items():
        if answer != theirs[key] and not is_known(key, answer):
            yield f"{' | '.join(key)}: {answer}, but ext4 {theirs[key]}"


def write_docs(found):
    with open(DOCS) as file:
        text = file.read()
    known = "".join(f"- {call}, {target}: {why}\n" for call, target, _, why, *_ in KNOWN)
    with open(DOCS, "w") as file:
        file.write(text.split(MARK)[0] + MARK + "\n" + known + "\n## Calls\n\n" + table(found))


def test():
    os.umask(0)
    with cluster.local() as top:
        theirs = answers(top)
        their_room = room.states(top)
    demo = Cluster(mount=False)
    addresses = ",".join(node["addr"] for node in demo.status()["nodes"])
    mnt = os.path.join(demo.base, "other")
    os.mkdir(mnt)
    run(cluster.CLAUDEFS, "mount", addresses, mnt, "-o", "dev,suid", "--log",
        os.path.join(demo.dir, "other.log"))
    try:
        ours = answers(mnt)
        our_room = room.states(mnt)
    finally:
        subprocess.run(["umount", "-l", mnt], check=False)
    wrong = list(differences(ours, theirs)) + list(room.differences(our_room, their_room))
    note(f"{len(ours)} answers compared")
    for line in wrong:
        print(line)
    check(not wrong, f"{len(wrong)} answers are not those of ext4")
    if "--write" in sys.argv:
        write_docs(ours)


cluster.main(test)
