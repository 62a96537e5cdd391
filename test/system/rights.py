# SPDX-License-Identifier: MIT
"""Two mounts, two users: who may open a file, judged by what is true now."""
import concurrent.futures
import ctypes
import errno
import itertools
import mmap
import multiprocessing
import os
import select
import shutil
import signal
import stat
import struct
import subprocess
import sys
import tempfile
import threading
import time

import cluster
import forks
from calls import CAN_READ_ALL
from cluster import CLAUDEFS, Cluster, as_user, check, note, read_text, run, wait_for

STRANGER, MEMBER, TEAM = 61001, 61002, 61003
ROUNDS = 60
LEASE_S = 1.3  # then no server knows of it any more
LIBC = ctypes.CDLL(None)
PR_SET_DUMPABLE, PR_SET_KEEPCAPS, CLONE_NEWUSER, CAPABILITIES_3 = 4, 8, 0x10000000, 0x20080522
CAP_CHOWN, CAP_DAC_OVERRIDE, CAP_FOWNER, CAP_FSETID = 1 << 0, 1 << 1, 1 << 3, 1 << 4


def put(path, text, mode=0o644):
    with open(path, "w") as file:
        file.write(text)
    os.chmod(path, mode)


def tries(calls):
    """Run them all; how often which error came, and how often none."""
    counts = {}
    for call in calls:
        try:
            call()
            key = "ok"
        except OSError as error:
            key = error.strerror
        counts[key] = counts.get(key, 0) + 1
    return counts


def create_races(a, b):
    """The owner makes a private file, the stranger opens the name with O_CREAT at that moment."""
    os.mkdir(f"{a}/races")
    os.chmod(f"{a}/races", 0o1777)
    time.sleep(1.1)  # the other mount's kernel has to see the mode

    def attack():
        foreign = 0
        for i in range(ROUNDS):
            try:
                fd = os.open(f"{b}/races/{i}", os.O_RDWR | os.O_CREAT, 0o666)
            except PermissionError:
                continue
            foreign += os.fstat(fd).st_uid != STRANGER
            os.close(fd)
        return {"foreign": foreign}

    stranger = as_user(STRANGER, [], attack)
    for i in range(ROUNDS):
        try:
            os.close(os.open(f"{a}/races/{i}", os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600))
        except FileExistsError:
            pass
    check(stranger() == {"foreign": 0}, "CREATE opens no foreign private file")


def closed_files(a, b):
    """A file is closed to others, then it gets a secret. Several threads hammer at it."""
    def hammer(path):
        found = []

        def one():
            for _ in range(10):
                try:
                    found.append("secret" in read_text(path))
                except PermissionError:
                    pass
        threads = [threading.Thread(target=one) for _ in range(4)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        return {"secrets": sum(found)}

    for i in range(10):
        put(f"{a}/closed{i}", "open")
        os.stat(f"{b}/closed{i}")  # this kernel believes the mode for a second
        os.chmod(f"{a}/closed{i}", 0o600)
        put(f"{a}/closed{i}", "secret", 0o600)
        result = as_user(STRANGER, [], lambda path=f"{b}/closed{i}": hammer(path))()
        check(result == {"secrets": 0}, f"what was closed stays closed: {result}")


def may_read(path):
    os.setegid(STRANGER)
    os.seteuid(STRANGER)
    try:
        return os.access(path, os.R_OK, effective_ids=True)
    finally:
        os.seteuid(0)
        os.setegid(0)


def busy_inodes(a, b):
    """The kernel drops an answer if the inode has changed since it asked, and then goes by the rights that it had."""
    put(f"{a}/grown", "short", 0o600)
    put(f"{b}/grown", "somewhat longer", 0o666)
    check(may_read(f"{a}/grown"), "a file that has grown elsewhere has its new mode here")
    put(f"{a}/written", "")
    os.mkdir(f"{a}/filled")
    fills = ["while True: os.mknod(p + '/x'); os.unlink(p + '/x')", "while True: os.stat(p)"]
    for name, works in (("written", ["fd = os.open(p, os.O_WRONLY)\nwhile True: os.pwrite(fd, b'x', 0)"]), ("filled", fills), (".", fills)):
        programs = [subprocess.Popen([sys.executable, "-c", f"import os, sys\np = sys.argv[1]\nprint(flush=True)\n{work}", f"{a}/{name}"],
                                     stdout=subprocess.PIPE) for work in works]
        try:
            for busy in programs:
                busy.stdout.readline()
            wrong = slow = 0
            for mode in (0o711, 0o755) * ROUNDS:
                os.chmod(f"{b}/{name}", mode)
                began = time.monotonic()
                wrong += may_read(f"{a}/{name}") != (mode == 0o755)
                slow += time.monotonic() - began > 0.9  # a visit is given up after a second
            check(all(busy.poll() is None for busy in programs), "the other programs are still at work")
        finally:
            for busy in programs:
                busy.kill()
                busy.communicate()
        check(wrong == 0, f"{name}: {wrong} of {2 * ROUNDS} checks went by the old mode")
        check(slow < ROUNDS / 10, f"{name}: {slow} of {2 * ROUNDS} checks took a second")


def changed_twice(a, b, count=50):
    """The recall of a second chmod must not cost the kernel the answer that brings the first one."""
    names = [f"twice{number}" for number in range(2 * count)]
    for number, name in enumerate(names):
        os.mknod(f"{a}/{name}", 0o600 | (stat.S_IFIFO if number % 2 else stat.S_IFREG))
    go, asks = os.pipe(), os.pipe()
    core = {min(os.sched_getaffinity(0))}

    def work():
        LIBC.prctl(PR_SET_DUMPABLE, 1, 0, 0, 0)
        fds = [os.open(f"{b}/{name}", os.O_PATH) for name in names]
        os.write(asks[1], b"x")
        os.sched_setaffinity(0, core)
        os.nice(10)  # so it takes its answers late
        wrong = [0, 0]
        for number, fd in enumerate(fds):
            os.read(go[0], 1)
            os.write(asks[1], b"x")
            wrong[number % 2] += not os.access(f"/proc/self/fd/{fd}", os.R_OK)
        return {"files": wrong[0], "FIFOs": wrong[1]}
    result = as_user(STRANGER, [], work)
    os.read(asks[0], 1)
    time.sleep(LEASE_S)  # a recall would end the leases of the next seconds
    for name in names:
        os.chmod(f"{a}/{name}", 0o644)
    with subprocess.Popen([sys.executable, "-c", "while True: pass"]) as busy:
        try:
            os.sched_setaffinity(busy.pid, core)
            for name in names:
                os.write(go[1], b"x")
                os.read(asks[0], 1)
                os.chmod(f"{a}/{name}", 0o664)
        finally:
            busy.kill()
    wrong = result()
    for fd in *go, *asks:
        os.close(fd)
    check(not any(wrong.values()), f"of {count} checks, so many went by the mode before both: {wrong}")


def team(a, b):
    """Members by a supplementary group, which the kernel knows and the servers do not."""
    os.mkdir(f"{a}/team")
    os.chown(f"{a}/team", 0, TEAM)
    os.chmod(f"{a}/team", 0o2770)
    files = [f"/team/{i}" for i in range(ROUNDS)]
    for file in files:
        put(a + file, "for the team", 0o660)

    def work():
        calls = [lambda path=mount + file: read_text(path) for mount in (a, b) for file in files]
        calls += [lambda path=b + file: os.close(os.open(path, os.O_RDWR | os.O_CREAT))
                  for file in files]
        calls.append(lambda: os.truncate(b + files[0], 3))
        return tries(calls)

    counts = as_user(MEMBER, [TEAM], work)()
    check(list(counts) == ["ok"], f"members open all: {counts}")
    check("ok" not in as_user(STRANGER, [], work)(), "others open nothing")


def acl(*entries):
    """As the kernel takes it: tag, permissions, id."""
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHI", *entry) for entry in entries)


def lists(a, b):
    """An access control list counts on the other mount as soon as it is set, and until it goes."""
    os.mkdir(f"{a}/lists")
    path, there = f"{a}/lists/file", f"{b}/lists/file"
    name, owner, rest = "system.posix_acl_access", (1, 6, 0), (32, 0, 0)
    stranger_reads = acl(owner, (2, 4, STRANGER), (4, 0, 0), (16, 4, 0), rest)
    for _ in range(ROUNDS // 3):
        put(path, "text", 0o600)
        check(as_user(STRANGER, [], lambda: tries([lambda: read_text(there)]))() ==
              {"Permission denied": 1}, "without a list")
        os.setxattr(path, name, stranger_reads)
        for place in (there, path):
            check(as_user(STRANGER, [], lambda: tries([lambda: read_text(place)]))() == {"ok": 1},
                  f"{place} with a list")
        os.setxattr(path, name, acl(owner, (4, 0, 0), rest))
        check(as_user(STRANGER, [], lambda: tries([lambda: read_text(there)]))() ==
              {"Permission denied": 1}, "after the list")
        os.unlink(path)
    os.setxattr(f"{a}/lists", "system.posix_acl_default", stranger_reads)
    put(path, "text", 0o640)
    check(as_user(STRANGER, [], lambda: tries([lambda: read_text(there)]))() == {"ok": 1}, "a default list")


def moved_lists(demo, other):
    """A kernel keeps a list, or that there is none, beyond its lease. It must not go by that when it finds the inode by a new name."""
    def let_in(path, uid):
        os.setxattr(path, name, acl((1, 7, 0), (2, 7, uid), (4, 0, 0), (16, 7, 0), (32, 0, 0)))
    name = "system.posix_acl_access"
    cases = {f"{way}-{make.__name__}-{change}": (way, make, change) for way in ("lookup", "listing", "kill")
             for make in (os.mkdir, os.mknod) for change in ("added", "changed", "removed")}
    for case, (_, make, change) in cases.items():
        path = f"{other}/{case}/old"
        os.mkdir(f"{other}/{case}")
        make(path)
        if change == "added":
            os.chown(path, 0, STRANGER)
            os.chmod(path, 0o770)
        else:
            let_in(path, STRANGER)
    held = [os.open(f"{demo.mnt}/{case}/old", os.O_PATH) for case in cases]
    check(all(may_read(f"{demo.mnt}/{case}/old") for case in cases), "before the change")
    time.sleep(LEASE_S)
    for case, (_, _, change) in cases.items():
        path = f"{other}/{case}/old"
        if change == "removed":
            os.removexattr(path, name)
        else:
            let_in(path, MEMBER)
        os.rename(path, f"{other}/{case}/new")
    wrong = []
    for case, (way, _, _) in cases.items():
        if way == "listing":
            os.listdir(f"{demo.mnt}/{case}")
        if case == "kill-mkdir-added":  # the first of its way
            os.kill(demo.mount_pid(), signal.SIGKILL)
        if may_read(f"{demo.mnt}/{case}/new"):
            wrong.append(case)
    for fd in held:
        os.close(fd)
    check(not wrong, f"these went by the old list: {wrong}")


def open_lists(demo, other):
    """getxattr by a descriptor asks for no attributes. It must not give a list whose lease has ended."""
    def list_of(fd):
        try:
            return os.getxattr(fd, name)
        except OSError as error:
            return error.strerror
    name, held = "system.posix_acl_access", {}
    old, new = (acl((1, 7, 0), (2, 7, uid), (4, 0, 0), (16, 7, 0), (32, 0, 0)) for uid in (STRANGER, MEMBER))
    for kills in (False, True):
        for make in (os.mkdir, os.mknod):
            for had in ("none", "asked-before", "asked-after"):
                case = f"open-{make.__name__}-{had}-{kills}"
                make(f"{other}/{case}")
                if had != "none":
                    os.setxattr(f"{other}/{case}", name, old)
                if had == "asked-before":
                    os.getxattr(f"{demo.mnt}/{case}", name)
                held[case] = os.open(f"{demo.mnt}/{case}", os.O_RDONLY)
                if had != "asked-before":
                    list_of(held[case])
        if kills:
            os.kill(demo.mount_pid(), signal.SIGKILL)
        time.sleep(LEASE_S)  # the end of a lease is no event
        for case in held:
            os.setxattr(f"{other}/{case}", name, new)
        wrong = [case for case, fd in held.items() if list_of(fd) != os.getxattr(f"{other}/{case}", name)]
        check(not wrong, f"these gave the old list: {wrong}")
        while held:
            os.close(held.popitem()[1])


def recalled_list(a, b):
    """The second question comes after a recall, and gets no lease."""
    name = "system.posix_acl_access"
    lists = [acl((1, 7, 0), (2, 7, uid), (4, 0, 0), (16, 7, 0), (32, 0, 0)) for uid in range(100, 106)]
    put(f"{b}/recalled", "")
    os.setxattr(f"{b}/recalled", name, lists[0])
    time.sleep(2 * LEASE_S)  # an inode that has just changed gets no lease
    fd = os.open(f"{a}/recalled", os.O_RDONLY)
    for number, new in enumerate(lists):
        if number > 0:
            os.setxattr(f"{b}/recalled", name, new)
        check(os.getxattr(fd, name)[12:20] == new[12:20], f"list {number} is missing")
    os.close(fd)


def owners(a, b):
    """Whom the other mount has made the owner may at once do what owners may, also by a name that
    this mount's kernel knows."""
    names = [f"{make.__name__}{i}" for make in (os.mkdir, os.mknod) for i in range(5)]
    os.mkdir(f"{a}/owners")
    os.chmod(f"{a}/owners", 0o755)
    for name in names:
        getattr(os, name[:-1])(f"{a}/owners/{name}")
        os.stat(f"{a}/owners/{name}")
    time.sleep(1.1)  # then names are leased
    for name in names:
        os.stat(f"{a}/owners/{name}")
    for name in names:
        os.chown(f"{b}/owners/{name}", STRANGER, STRANGER)
    calls = [lambda path=f"{a}/owners/{name}": os.chmod(path, 0o700) for name in names]
    counts = as_user(STRANGER, [], lambda: tries(calls))()
    check(counts == {"ok": len(names)}, f"new owners may call chmod: {counts}")


def error_of(call):
    try:
        call()
    except OSError as error:
        return errno.errorcode[error.errno]
    return "ok"


def become(uid, groups=(), capabilities=0):
    check(LIBC.prctl(PR_SET_KEEPCAPS, 1, 0, 0, 0) == 0, "prctl")
    os.setgroups(groups)
    os.setgid(uid)
    os.setuid(uid)
    sets = struct.pack("6I", capabilities, capabilities, 0, 0, 0, 0)
    check(LIBC.capset(struct.pack("Ii", CAPABILITIES_3, 0), sets) == 0, "capset")


def become_root_within():
    """Anybody may have all capabilities in a user namespace of his own. It has only his numbers."""
    become(STRANGER)
    check(LIBC.prctl(PR_SET_DUMPABLE, 1, 0, 0, 0) == 0 and LIBC.unshare(CLONE_NEWUSER) == 0, "unshare")
    for name, text in ("setgroups", "deny"), ("uid_map", f"0 {STRANGER} 1"), ("gid_map", f"0 {STRANGER} 1"):
        with open(f"/proc/self/{name}", "w") as file:
            file.write(text)


def outcome(enter, call):
    """The errno of a call in a process of its own, which enter() has made somebody's."""
    def work():
        enter()
        return {"said": error_of(call)}
    return as_user(0, [], work)()["said"]


def former_owners(a, b):
    """A kernel goes by the owner that it heard of last. Who has lost a file by the other mount must not go on by a descriptor."""
    calls = {"chmod": lambda fd: os.chmod(f"/proc/self/fd/{fd}", 0o4777), "fchmod": lambda fd: os.fchmod(fd, 0o4777),
             "fchown": lambda fd: os.fchown(fd, -1, os.getgid()), "futimens": lambda fd: os.utime(fd, (1, 1)),
             "set list": lambda fd: os.setxattr(fd, "system.posix_acl_access", acl((1, 7, 0), (4, 7, 0), (16, 7, 0), (32, 7, 0))),
             "remove list": lambda fd: os.removexattr(fd, "system.posix_acl_access")}
    users = {"user": lambda: become(STRANGER)}
    if subprocess.run(["unshare", "--user", "true"], user=STRANGER, check=False).returncode == 0:
        users["root within"] = become_root_within

    def given_away(name, make, uid, gid, mode=0o755, group=STRANGER):
        make(f"{a}/{name}")
        os.chown(f"{a}/{name}", STRANGER, group)
        os.chmod(f"{a}/{name}", mode)
        fd = os.open(f"{a}/{name}", os.O_RDONLY)
        os.chown(f"{b}/{name}", uid, gid)
        return fd
    wrong = []
    for who, enter in users.items():
        for make in (os.mknod, os.mkdir):
            for what, call in calls.items():
                name = f"former {who} {make.__name__} {what}"
                fd = given_away(name, make, 0, 0)
                before = os.stat(f"{b}/{name}")
                if outcome(enter, lambda: call(fd)) != "EPERM" or os.stat(f"{b}/{name}") != before:
                    wrong.append(name)
                os.close(fd)
    last_group = 4 * 10 ** 9 + 399
    users["crowded"] = lambda: become(STRANGER, range(last_group - 399, last_group + 1))
    for who, enter in users.items():
        for what, make, call in (("file", os.mknod, lambda fd: os.fchmod(fd, 0o2755)), ("directory", os.mkdir, lambda fd: os.fchmod(fd, 0o2755)),
                                 ("list", os.mknod, calls["set list"])):
            fd = given_away(f"former group {who} {what}", make, -1, TEAM, 0o2745)
            if outcome(enter, lambda: call(fd)) != "ok" or os.fstat(fd).st_mode & stat.S_ISGID:
                wrong.append(f"former group {who} {what}")
            os.close(fd)
    fd = given_away("taken back", os.mknod, -1, 0, group=TEAM)
    if outcome(users["user"], lambda: os.fchown(fd, -1, TEAM)) != "EPERM":
        wrong.append("a group that he is not in")
    os.close(fd)
    others = [("touch", "user", "EACCES", os.utime),
              ("setcap", "root within", "EPERM", lambda fd: os.setxattr(fd, "security.capability", CAN_READ_ALL))]
    if read_text("/proc/sys/fs/protected_hardlinks").strip() == "1":
        others.append(("link", "user", "EPERM", lambda fd: os.link(f"/proc/self/fd/{fd}", f"link{os.getpid()}", src_dir_fd=own, dst_dir_fd=own)))
    own = given_away("own", os.mkdir, -1, -1)
    for what, who, error, call in others:
        fd = given_away(f"former {what}", os.mknod, 0, 0, 0o4755)
        if who in users and outcome(users[who], lambda: call(fd)) != error:
            wrong.append(what)
        os.close(fd)
    for what, _, error, call in (other for other in others if other[1] == "user"):
        for group, mode, wanted in (0, 0o660, error), (0, 0o606, "ok"), (last_group, 0o660, "ok"), (last_group, 0o646, error):
            name = f"crowded {what} {group} {mode:o}"
            fd = given_away(name, os.mknod, 0, group, 0o4755)
            os.chmod(f"{b}/{name}", mode)
            if outcome(users["crowded"], lambda: call(fd)) != wanted:
                wrong.append(name)
            os.close(fd)
    os.close(own)
    check(not wrong, f"these went by the former owner: {wrong}")


def await_standstill(pids):
    """None of these programs has run between two looks."""
    def stand():
        looks.append([line for pid in pids for line in read_text(f"/proc/{pid}/status").splitlines() if "ctxt_switches" in line])
        return looks[-2] == looks[-1]
    looks = [None]
    wait_for(stand, 30, "programs to wait for the mount", step=0.1)


def die_unanswered(demo, keeper, go, pids, then):
    """Let programs make their calls. Their daemon stops before it hears the answers, and is killed after then().
    The first mount has leases, so servers hold the changes back while it stands still. False: a call has ended sooner."""
    daemon = cluster.child(keeper)
    try:
        with forks.stopped(demo.mount_pid()):
            os.write(go, bytes(len(pids)))
            await_standstill(pids)
            os.kill(daemon, signal.SIGSTOP)
            wait_for(lambda: forks.state(daemon) == "T", 30, "the daemon to stop", step=0.001)
        return all(forks.state(pid) in "DS" for pid in pids) and then()
    finally:
        os.kill(daemon, signal.SIGKILL)


def judged_once(demo, options):
    """Servers make a change, another mount takes the caller's right away, and the daemon dies. The next daemon must
    neither refuse the call nor make the change again (N5 in front/fuse/owner.c)."""
    def begin(name, enter, call):
        def work():
            os.chdir(f"{dying}/{os.path.basename(top)}/{name}")
            os.stat("file")
            enter()
            os.write(said[1], b".")
            os.read(go[0], 1)
            os.write(said[1], f"{name}: {error_of(call)}\n".encode())
        pid = forks.start(work)
        os.read(said[0], 1)
        return pid

    def states():
        found = {name: os.stat(f"{top}/{name}/file") for name in scenes}
        return {name: (status.st_mode, status.st_uid, status.st_gid, status.st_nlink, status.st_ctime_ns) for name, status in found.items()}

    def take_away():
        try:
            wait_for(lambda: all(state != known[name] for name, state in states().items()), 2, "the changes")
        except cluster.Failure:
            return False
        for name in scenes:
            os.chown(f"{top}/{name}/file", 0, 0)
            os.chmod(f"{top}/{name}/file", 0o4755)
        known.update(states())
        return True
    user = lambda: become(STRANGER)
    scenes = {  # who calls, the file's group and mode, the call
        "link": (user, STRANGER, 0o644, lambda: os.link("file", "link")),
        "chown": (lambda: become(STRANGER, [], CAP_CHOWN), STRANGER, 0o4755, lambda: os.chown("file", MEMBER, -1)),
        "chgrp": (user, TEAM, 0o644, lambda: os.chown("file", -1, TEAM)),  # an outsider may name the group that it has
        "touch": (user, STRANGER, 0o644, lambda: os.utime("file"))}
    if subprocess.run(["unshare", "--user", "true"], user=STRANGER, check=False).returncode == 0:
        scenes["setcap"] = (become_root_within, STRANGER, 0o755, lambda: os.setxattr("file", "security.capability", CAN_READ_ALL))
    go, said = os.pipe(), os.pipe()
    with demo.second_mount(options, name="dying") as dying:
        for _ in range(3):  # on a busy machine, the daemon may stop too early or too late
            top = tempfile.mkdtemp(prefix="judged-", dir=demo.mnt)
            for name, (_, group, mode, _) in scenes.items():
                os.mkdir(f"{top}/{name}")
                os.chown(f"{top}/{name}", STRANGER, STRANGER)
                os.mknod(f"{top}/{name}/file")
                os.chown(f"{top}/{name}/file", STRANGER, group)
                os.chmod(f"{top}/{name}/file", mode)
            pids = [begin(name, enter, call) for name, (enter, _, _, call) in scenes.items()]
            known = states()
            was_unanswered = die_unanswered(demo, demo.keeper_pid("dying"), go[1], pids, take_away)
            for pid in pids:
                forks.end(pid, "a caller")
            wrong = [line for line in os.read(said[0], 4096).decode().splitlines() if not line.endswith(": ok")]
            check(not wrong, f"{options}: the next daemon has refused {wrong}")
            if was_unanswered:
                break
    for fd in (*go, *said):
        os.close(fd)
    check(was_unanswered, f"{options}: the daemon died between the changes and their answers")
    check(states() == known, f"{options}: the next daemon has made a change again: {known} became {states()}")


def beside(work, rounds):
    """How many of root's rounds went wrong, while a user did his work again and again."""
    def again():
        become(STRANGER)
        while True:
            error_of(work)
    user = multiprocessing.Process(target=again)
    user.start()
    try:
        wrong = sum(not rounds() for _ in range(2 * ROUNDS))
        check(user.is_alive(), "the user is still at work")
        return wrong
    finally:
        user.kill()
        user.join()


def sticky(a, b):
    """A kernel judges a sticky directory by the file that it has found. Another mount puts one of root there."""
    def user():
        error_of(lambda: os.mknod(f"{a}/sticky/own"))
        error_of(lambda: os.rename(f"{a}/sticky/own", f"{a}/sticky/name"))
        os.unlink(f"{a}/sticky/name")

    def root():
        os.mknod(f"{b}/sticky/new")
        os.rename(f"{b}/sticky/new", f"{b}/sticky/name")
        return error_of(lambda: os.rename(f"{b}/sticky/name", f"{b}/sticky/back")) == "ok" and os.stat(f"{b}/sticky/back").st_uid == 0
    os.mkdir(f"{a}/sticky")
    os.chmod(f"{a}/sticky", 0o1777)
    wrong = beside(user, root)
    check(wrong == 0, f"a user has removed {wrong} files of root from a sticky directory")
    for name, uid in ("one", 7), ("two", 8), ("three", 8):
        os.mknod(f"{a}/sticky/{name}")
        os.chown(f"{a}/sticky/{name}", uid, uid)
    check(outcome(lambda: become(STRANGER, [], CAP_FOWNER),
                  lambda: (os.rename(f"{a}/sticky/one", f"{a}/sticky/two"), os.unlink(f"{a}/sticky/three"))) == "ok", "CAP_FOWNER")


def trashed(demo):
    """The trash names who has removed a file, though he has needed a capability."""
    demo.claudefs("volume", "create", "/trashed")
    demo.claudefs("volume", "set", "/trashed", "trash=1h")
    os.chmod(f"{demo.mnt}/trashed", 0o1777)
    put(f"{demo.mnt}/trashed/file", "x")
    os.chown(f"{demo.mnt}/trashed/file", MEMBER, MEMBER)
    said = outcome(lambda: become(STRANGER, [], CAP_FOWNER), lambda: os.unlink(f"{demo.mnt}/trashed/file"))
    listed = demo.claudefs("trash", "ls", "/trashed")
    check(said == "ok" and str(STRANGER) in listed.split(), f"{said}: {listed}")


def disarming(a, b):
    """Who takes set-id bits away does not undo a chmod. Capabilities go, though his kernel has not seen them."""
    def root():
        for mode in (0o4777, 0o600):
            os.chmod(f"{b}/disarmed", mode)
        os.listdir(b)  # the user's request may be on its way
        return os.stat(f"{b}/disarmed").st_mode & 0o7777 == 0o600
    put(f"{a}/disarmed", "x")
    fd = os.open(f"{a}/disarmed", os.O_RDWR)
    wrong = beside(lambda: os.ftruncate(fd, 1), root)
    check(wrong == 0, f"a truncation has undone {wrong} calls of chmod")
    for name, call in ("ftruncate", lambda: os.ftruncate(fd, 0)), ("fallocate", lambda: os.posix_fallocate(fd, 0, 9)):
        os.pwrite(fd, b"xx", 0)
        os.setxattr(f"{b}/disarmed", "security.capability", CAN_READ_ALL)
        call()
        check(os.listxattr(f"{b}/disarmed") == [], f"{name} has left the capability")
    fds = [os.open(f"{top}/disarmed", os.O_RDWR) for top in (a, b)]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        for _ in range(4 * ROUNDS):  # both kernels may remove it
            os.setxattr(f"{a}/disarmed", "security.capability", CAN_READ_ALL)
            os.fstat(fds[1])
            check(list(pool.map(lambda one: error_of(lambda: os.pwrite(one, b"x", 0)), fds)) == ["ok"] * 2, "two writers at once")
    for one in fds:
        os.close(one)
    check(error_of(lambda: os.removexattr(fd, "security.capability")) == "ENODATA", "it is gone")
    os.chmod(f"{a}/disarmed", 0o4755)
    os.setxattr(f"{a}/disarmed", "security.capability", CAN_READ_ALL)
    os.pwrite(fd, b"x", 0)
    check(os.fstat(fd).st_mode & 0o7777 == 0o4755, "root's write takes only the capability")
    os.close(fd)


def narrow(a):
    """A 32-bit program's chown of nobody takes set-id bits away, too."""
    def fchown32():
        code = mmap.mmap(-1, mmap.PAGESIZE, prot=mmap.PROT_READ | mmap.PROT_WRITE | mmap.PROT_EXEC)
        code.write(bytes.fromhex("53 89fb b8cf000000 b9ffffffff baffffffff cd80 5b c3"))  # call 207 by int 0x80
        call = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_int)(ctypes.addressof(ctypes.c_char.from_buffer(code)))
        os._exit(call(os.open(f"{a}/narrow", os.O_RDONLY)) != 0)
    if os.uname().machine != "x86_64":
        return
    put(f"{a}/narrow", "x", 0o4755)
    caller = multiprocessing.Process(target=fchown32)
    caller.start()
    caller.join()
    check(caller.exitcode == -signal.SIGSEGV or  # the kernel runs no such programs
          (caller.exitcode == 0 and os.stat(f"{a}/narrow").st_mode & 0o7777 == 0o755), "fchown32 has left the set-user-id bit")


def entitled(a, b):
    """Servers know neither capabilities nor further groups. Who has them gets his way."""
    def mode():
        return os.stat(path).st_mode & 0o7777
    os.mkdir(f"{a}/entitled")
    os.chown(f"{a}/entitled", 0, TEAM)
    os.chmod(f"{a}/entitled", 0o2777)
    path = f"{a}/entitled/file"
    member = lambda: become(MEMBER, [*range(1, 50), TEAM])
    check(outcome(member, lambda: (os.umask(0), os.mknod(path, 0o2775))) == "ok" and mode() == 0o2775,
          f"a member makes a program of the team: {mode():o}")
    check(outcome(member, lambda: os.chmod(path, 0o2777)) == "ok" and mode() == 0o2777, f"and changes its mode: {mode():o}")
    check(outcome(lambda: become(STRANGER, [], CAP_FOWNER | CAP_FSETID), lambda: os.chmod(path, 0o6777)) == "ok" and mode() == 0o6777,
          f"CAP_FOWNER and CAP_FSETID: {mode():o}")
    check(outcome(lambda: become(STRANGER, [], CAP_FSETID), lambda: os.posix_fallocate(os.open(path, os.O_WRONLY), 0, 9)) == "ok" and
          mode() == 0o6777, f"fallocate with CAP_FSETID: {mode():o}")
    os.chmod(path, 0o644)
    check(outcome(lambda: become(STRANGER, [], CAP_CHOWN), lambda: os.chown(path, 7, 7)) == "ok" and os.stat(path).st_uid == 7, "CAP_CHOWN")
    os.chmod(path, 0o4755)
    os.stat(f"{b}/entitled/file")  # no delegation answers then
    check(outcome(lambda: become(STRANGER, [], CAP_CHOWN | CAP_FOWNER), lambda: os.chown(path, 8, 8)) == "ok" and mode() == 0o755,
          "CAP_CHOWN, for a set-id program")
    os.chmod(path, 0o4755)
    check(outcome(lambda: become(STRANGER, [], CAP_CHOWN), lambda: os.chown(path, -1, 9)) == "EPERM" and mode() == 0o4755,
          "CAP_CHOWN alone changes no mode")
    os.chmod(path, 0o2644)
    check(outcome(lambda: become(STRANGER, [], CAP_CHOWN | CAP_FOWNER | CAP_FSETID), lambda: os.chown(path, 9, -1)) == "ok" and
          mode() == 0o2644, f"chown with CAP_FSETID: {mode():o}")


def overlaid(demo):
    """An overlay has a whiteout of root in a sticky directory. A user makes that name again."""
    if "overlay" not in read_text("/proc/filesystems"):
        return
    lower, merged = (tempfile.mkdtemp(dir=demo.base) for _ in range(2))
    os.mkdir(f"{lower}/tmp")
    os.chmod(f"{lower}/tmp", 0o1777)
    put(f"{lower}/tmp/name", "")
    for name in ("upper", "work"):
        os.mkdir(f"{demo.mnt}/{name}", 0o755)
    run("mount", "-t", "overlay", "overlay", "-o", f"lowerdir={lower},upperdir={demo.mnt}/upper,workdir={demo.mnt}/work", merged)
    try:
        os.unlink(f"{merged}/tmp/name")
        said = outcome(lambda: become(STRANGER), lambda: os.mkdir(f"{merged}/tmp/name"))
        check(said == "ok", f"over a whiteout: {said}")
    finally:
        run("umount", merged)


def shared_writes(a, b):
    """Two mounts share the write lease. A write that also asks a server must not wait for the recall that waits for it."""
    def write(path, flags):
        become(STRANGER)
        fd = os.open(path, os.O_WRONLY | flags)
        for _ in range(ROUNDS):
            os.pwrite(fd, b"y", 0)
    for name, mode, flags, arms in (("set-gid", 0o2666, 0, False), ("armed", 0o666, 0, True), ("sync", 0o666, os.O_SYNC, False)):
        put(f"{a}/{name}", "x" * 10000)
        os.chown(f"{a}/{name}", 0, STRANGER)
        os.chmod(f"{a}/{name}", mode)
        writers = [multiprocessing.Process(target=write, args=(f"{top}/{name}", flags)) for top in (a, b)]
        fd = os.open(f"{a}/{name}", os.O_WRONLY)
        os.pwrite(fd, b"x", 0)
        for writer in writers:
            writer.start()
        end = time.monotonic() + 20
        for writer in writers:
            while not select.select([writer.sentinel], [], [], 0.002)[0] and time.monotonic() < end:
                os.chmod(f"{a}/{name}", 0o4666) if arms else os.stat(f"{a}/{name}")
        check(time.monotonic() < end, f"{name}: the writes stand still")
        for writer in writers:
            writer.join()
            check(writer.exitcode == 0, f"{name}: a writer has failed")
        os.close(fd)


def replaced(a, b):
    """A name that is always there can always be opened."""
    put(f"{a}/config", "0" * 3000)
    stop = threading.Event()

    def replace():
        while not stop.is_set():
            put(f"{a}/config.new", "1" * 3000)
            os.rename(f"{a}/config.new", f"{a}/config")
    writer = threading.Thread(target=replace)
    writer.start()
    opens = [lambda: read_text(f"{b}/config")]
    opens += [lambda mode=mode: os.close(os.open(f"{b}/config", mode | os.O_TRUNC)) for mode in (os.O_WRONLY, os.O_RDONLY)]
    end = time.monotonic() + 4
    counts = {}
    while time.monotonic() < end:
        for key, count in tries(opens * 17).items():
            counts[key] = counts.get(key, 0) + count
    stop.set()
    writer.join()
    note(f"opened while it was replaced: {counts}")
    check(list(counts) == ["ok"], "a name that is always there can be opened")


def disturbed(a, b):
    """Users open a file whose mode changes all the time, or that is replaced (front/fuse/again.c)."""
    def make(path):
        put(path, "for the team", 0o660)
        os.chown(path, 0, TEAM)

    def replace():
        make(f"{a}/disturbed.new")
        os.rename(f"{a}/disturbed.new", f"{a}/disturbed")

    def chmod(*modes):
        cycle = itertools.cycle(modes)
        return lambda: os.chmod(f"{a}/disturbed", next(cycle))

    def opens(flags):
        return lambda: os.close(os.open(f"{b}/disturbed", flags))

    def work(enter, call):
        enter()
        end = time.monotonic() + 0.5
        return tries(itertools.takewhile(lambda _: time.monotonic() < end, itertools.repeat(call)))
    member = lambda: become(MEMBER, [TEAM])
    of_many = lambda: become(MEMBER, [*range(100, 140), TEAM])
    capable = lambda: become(STRANGER, capabilities=CAP_DAC_OVERRIDE)
    runs = lambda: os.execv(f"{b}/disturbed", ["disturbed"])
    scenes = [("a member beside chmod", member, opens(os.O_RDONLY), chmod(0o640, 0o660), {"ok"}),
              ("a member beside rename", member, opens(os.O_RDONLY), replace, {"ok"}),
              ("a right to run", member, runs, chmod(0o660, 0o770), {"Exec format error", "Permission denied"}),
              ("a member of 41 groups", of_many, opens(os.O_RDONLY), chmod(0o640, 0o660), {"ok"}),
              ("a capability", capable, opens(os.O_RDWR), chmod(0o640, 0o660), {"ok"}),
              ("O_TRUNC", capable, opens(os.O_RDONLY | os.O_TRUNC), chmod(0o640, 0o660), {"ok"}),
              ("truncate", capable, lambda: os.truncate(f"{b}/disturbed", 1), chmod(0o640, 0o660), {"ok"}),
              ("rights that come and go", member, opens(os.O_RDONLY), chmod(0o600, 0o660), {"ok", "Permission denied"})]
    make(f"{a}/disturbed")
    wrong = []
    for name, enter, call, disturb, right in scenes:
        result = as_user(0, [], lambda: work(enter, call))
        with concurrent.futures.ThreadPoolExecutor() as pool:
            counts = pool.submit(result)
            while not counts.done():
                disturb()
        if not counts.result() or not set(counts.result()) <= right:
            wrong.append(f"{name}: {counts.result()}")
    check(not wrong, "; ".join(wrong))


def mask_for_group(a, b):
    """The mode from before the removal of an ACL gives the group its mask. Linux may mix the two, but a server does not."""
    masked = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", tag, rights, -1) for tag, rights in ((1, 6), (4, 0), (0x10, 6), (0x20, 0)))
    plain = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", tag, rights, -1) for tag, rights in ((1, 6), (4, 0), (0x20, 0)))
    put(f"{a}/masked", "secret", 0o600)
    os.chown(f"{a}/masked", 0, TEAM)

    def member():
        become(MEMBER, [TEAM])

    def root_without_capabilities():
        """As in a container that has dropped them. It has numbers for the file's owner and group."""
        maps = f"cd /proc/{os.getpid()}; read _; printf '0 {MEMBER} 1\\n1 0 1' >uid_map && printf '0 {MEMBER} 1\\n1 {TEAM} 1' >gid_map"
        mapper = subprocess.Popen(["sh", "-c", maps], stdin=subprocess.PIPE)
        member()
        check(LIBC.unshare(CLONE_NEWUSER) == 0, "unshare")
        mapper.communicate(b"\n")
        check(mapper.returncode == 0 and LIBC.capset(struct.pack("Ii", CAPABILITIES_3, 0), bytes(24)) == 0, "no capabilities")

    def work(enter):
        enter()
        end = time.monotonic() + 1.5
        opens = itertools.repeat(lambda: os.close(os.open(f"{b}/masked", os.O_RDWR)))
        return tries(itertools.takewhile(lambda _: time.monotonic() < end, opens))
    has_namespaces = subprocess.run(["unshare", "--user", "true"], user=MEMBER, check=False).returncode == 0
    for enter in [member] + [root_without_capabilities] * has_namespaces:
        result, lists = as_user(0, [], lambda: work(enter)), itertools.cycle((masked, plain))
        with concurrent.futures.ThreadPoolExecutor() as pool:
            counts = pool.submit(result)
            while not counts.done():
                os.setxattr(f"{a}/masked", "system.posix_acl_access", next(lists))
        check(list(counts.result()) == ["Permission denied"], f"{enter.__name__}, who never has a right: {counts.result()}")


def replaced_slowly(demo, other):
    """The same while servers stand still in turn. The kernel's second try then takes more than a second."""
    def replace(path):
        while not stop.is_set():
            put(f"{path}.new", "1")
            os.rename(f"{path}.new", path)

    def use(path):
        while not stop.is_set():
            said.update(tries([lambda: read_text(path), lambda: os.truncate(path, 1)]))
    stop, said, threads = threading.Event(), set(), []
    for number in range(4):
        os.mkdir(f"{other}/slow{number}")
        put(f"{other}/slow{number}/config", "0")
        threads += [threading.Thread(target=work, args=(f"{top}/slow{number}/config",))
                    for work, top in ((replace, other), (use, demo.mnt), (use, demo.mnt))]
    for thread in threads:
        thread.start()
    for pid in demo.pids(mount=False):
        time.sleep(0.5)
        os.kill(pid, signal.SIGSTOP)
        time.sleep(1.2)
        os.kill(pid, signal.SIGCONT)
    stop.set()
    for thread in threads:
        thread.join()
    check(said == {"ok"}, f"a name that is always there gave {said}")


def without_kernel(demo, a):
    """The tool asks the servers itself: who has no key sees nothing, others what is for them."""
    put(f"{a}/private", "secret", 0o600)
    put(f"{a}/public", "news")

    def cat(name, key):
        return subprocess.run([CLAUDEFS, "cat", "--cluster", address(demo), f"cfs:/{name}"],
                              env={**os.environ, "CLAUDEFS_KEY": key} if key else None,
                              capture_output=True, check=False).stdout.decode()
    own = os.path.join(a, "key")
    shutil.copy(demo.key(), own)
    os.chown(own, STRANGER, STRANGER)
    os.chmod(own, 0o600)
    for key, public in (None, ""), (own, "news"):
        seen = as_user(STRANGER, [], lambda key=key: {name: cat(name, key)
                                                      for name in ("private", "public")})()
        check(seen == {"private": "", "public": public}, f"claudefs cat judges: {seen}")

    def copy():  # it fails at its end: he may not set the mode
        subprocess.run([CLAUDEFS, "cp", "--cluster", address(demo), "cfs:/public", "cfs:/program"],
                       env={**os.environ, "CLAUDEFS_KEY": own}, capture_output=True, check=False)
        return {}
    put(f"{a}/program", "x", 0o6777)
    as_user(STRANGER, [], copy)()
    seen = read_text(f"{a}/program"), os.stat(f"{a}/program").st_mode & 0o7777
    check(seen == ("news", 0o777), f"claudefs cp takes set-id bits away: {seen}")


def privilege(a):
    """A write by somebody without privilege takes set-id bits away, and that is seen at once."""
    put(f"{a}/tool", "x", 0o6777)
    os.stat(f"{a}/tool")

    def write():
        with open(f"{a}/tool", "a") as file:
            file.write("y")
        return {}
    as_user(STRANGER, [], write)()
    check(os.stat(f"{a}/tool").st_mode & 0o7777 == 0o777, "set-id bits are gone after a write")


def times(a, b):
    """The last change of a file's time wins, not the last message about one."""
    put(f"{a}/times", "x" * 100000)
    fd = os.open(f"{a}/times", os.O_RDWR)
    os.pwrite(fd, b"y", 0)
    os.utime(f"{b}/times", (1000, 1000))
    time.sleep(1.5)
    mtime = os.stat(f"{b}/times").st_mtime
    os.close(fd)
    check(mtime == 1000, f"a time that was set stays: {mtime}")


def address(demo):
    return demo.status()["nodes"][0]["addr"]


def confined(demo, other):
    """The mount has a pid namespace of its own, and our /proc. That shows others by the numbers of its programs."""
    def as_namesake():
        enter()
        with open("/proc/sys/kernel/ns_last_pid", "w") as file:
            file.write(str(root_pid - 1))
        cluster.go_on_as_child()
        check(os.getpid() == root_pid, "he has the number of root's process")
        become(STRANGER)

    def refuses(name, caller, error, call):
        put(f"{top}/{name}", "", 0o600)
        os.chown(f"{top}/{name}", STRANGER, STRANGER)
        fd = os.open(f"{top}/{name}", os.O_RDONLY)
        os.chown(f"{other}/{name}", 0, 0)
        said = outcome(caller, lambda: call(fd))
        os.close(fd)
        check(said == error, f"{name}: a former owner gets {said}")
    root_pid = os.getpid()
    with demo.confined_mount("rw", "confined") as (top, enter):
        refuses("namesake", as_namesake, "EPERM", lambda fd: os.fchmod(fd, 0o4777))
        refuses("unseen", lambda: become(STRANGER), "EACCES", os.utime)


def test():
    if os.getuid() != 0:
        print("needs root to be other users: skipped")
        raise SystemExit(cluster.SKIPPED)
    demo = Cluster()
    for directory in (demo.base, demo.dir):
        os.chmod(directory, 0o755)
    other = tempfile.mkdtemp(dir=demo.base)
    os.chmod(other, 0o755)
    run(CLAUDEFS, "mount", address(demo), other)
    try:
        create_races(demo.mnt, other)
        closed_files(demo.mnt, other)
        busy_inodes(demo.mnt, other)
        changed_twice(demo.mnt, other)
        team(demo.mnt, other)
        lists(demo.mnt, other)
        moved_lists(demo, other)
        open_lists(demo, other)
        recalled_list(demo.mnt, other)
        owners(demo.mnt, other)
        former_owners(demo.mnt, other)
        confined(demo, other)
        sticky(demo.mnt, other)
        trashed(demo)
        disarming(demo.mnt, other)
        narrow(demo.mnt)
        entitled(demo.mnt, other)
        overlaid(demo)
        judged_once(demo, "nodelegate")
        if cluster.kernel_is_from(6, 12):
            with demo.second_mount("idmap", name="untold", enter=cluster.forbid_statmount) as untold:
                os.mkdir(f"{untold}/untold", 0o755)
                former_owners(f"{untold}/untold", f"{other}/untold")
                sticky(f"{untold}/untold", f"{other}/untold")
        if cluster.kernel_is_from(6, 15):
            with demo.second_mount("idmap", name="idmap") as unnamed:  # its kernel does not say who calls
                os.mkdir(f"{unnamed}/idmap", 0o755)
                former_owners(f"{unnamed}/idmap", f"{other}/idmap")
                sticky(f"{unnamed}/idmap", f"{other}/idmap")
                entitled(f"{unnamed}/idmap", f"{other}/idmap")
                disturbed(f"{other}/idmap", f"{unnamed}/idmap")
            judged_once(demo, "idmap,nodelegate")
        shared_writes(demo.mnt, other)
        replaced(demo.mnt, other)
        disturbed(demo.mnt, other)
        mask_for_group(demo.mnt, other)
        without_kernel(demo, demo.mnt)
        privilege(demo.mnt)
        times(demo.mnt, other)
        replaced_slowly(demo, other)
    finally:
        run("umount", "-l", other)
        wait_for(lambda: not os.path.ismount(other), 5, "the second mount to end")


cluster.main(test)
