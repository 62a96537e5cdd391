# SPDX-License-Identifier: MIT
"""A volume in which nothing changes before a date: not by root, not by who had a file open."""
import errno
import os
import subprocess
import threading
import time

from cluster import CLAUDEFS, Cluster, as_user, check, main, note, put, read, refused, run, wait_for

STAYS = 25  # seconds; all that has to fail is tried within them
RECORD = b"r" * 100


def write(fd, data):
    os.pwrite(fd, data, 0)
    os.fsync(fd)


def fill(top):
    os.makedirs(f"{top}/dir/empty")
    for name, size in (("small", 10), ("large", 9 << 20), ("dir/inner", 5000), ("log", 0)):
        put(f"{top}/{name}", os.urandom(size))
    os.link(f"{top}/small", f"{top}/linked")
    os.symlink("small", f"{top}/symlink")
    os.setxattr(f"{top}/small", "user.kept", b"yes")
    put(f"{top}/removed", b"in the trash")
    os.unlink(f"{top}/removed")
    for name in ("", "dir", "dir/empty", "small", "large", "dir/inner", "log"):
        os.chmod(f"{top}/{name}", 0o777)


def changes(top):
    """{what: outcome} of everything that may not be done."""
    small, large, inner = f"{top}/small", f"{top}/large", f"{top}/dir/inner"
    return {
        "open": refused(os.open, small, os.O_WRONLY),
        "append": refused(os.open, large, os.O_WRONLY | os.O_APPEND),
        "cut": refused(os.truncate, large, 5),
        "cut nothing": refused(os.truncate, small, 10),
        "create": refused(os.open, f"{top}/new", os.O_CREAT | os.O_WRONLY),
        "nameless": refused(os.open, top, os.O_TMPFILE | os.O_WRONLY),
        "mkdir": refused(os.mkdir, f"{top}/dir/new"),
        "symlink": refused(os.symlink, "x", f"{top}/new"),
        "fifo": refused(os.mkfifo, f"{top}/new"),
        "link": refused(os.link, small, f"{top}/dir/new"),
        "unlink": refused(os.unlink, inner),
        "unlink one of two": refused(os.unlink, f"{top}/linked"),
        "rmdir": refused(os.rmdir, f"{top}/dir/empty"),
        "rename": refused(os.rename, small, f"{top}/dir/small"),
        "replace": refused(os.rename, small, inner),
        "chmod": refused(os.chmod, small, 0o777),
        "chmod dir": refused(os.chmod, top, 0o700),
        "times": refused(os.utime, inner, (1, 2)),
        "times now": refused(os.utime, inner),
        "set attribute": refused(os.setxattr, small, "user.new", b"x"),
        "remove attribute": refused(os.removexattr, small, "user.kept"),
    }


def keep_writing(path, told):
    """Append records until that is refused; told: how many were written, as the program knows."""
    with open(path, "ab", buffering=0) as file:
        while True:
            try:
                file.write(RECORD)
            except OSError as error:
                told["error"] = errno.errorcode[error.errno]
                return
            told["count"] += 1


def all_refused(demo, top, there, fds):
    """All that may not happen before the date."""
    for mount in (top, there):
        found = changes(mount)
        check(set(found.values()) == {"EPERM"}, f"root on {mount}: {found}")
        found = as_user(1000, [1000], lambda mount=mount: changes(mount))()
        allowed = {"chmod", "chmod dir", "times"}  # not the owner: refused for that already
        check(all(result == "EPERM" for what, result in found.items() if what not in allowed),
              f"a user on {mount}: {found}")
    for fd in fds:
        check(refused(write, fd, b"changed") == "EPERM", "who had it open cannot write")
        check(refused(os.ftruncate, fd, 3) == "EPERM", "nor cut it")
        check(refused(os.posix_fallocate, fd, 0, 1 << 20) == "EPERM", "nor ask for room")
    check(refused(os.rename, top, f"{demo.mnt}/other") == "EPERM", "the volume keeps its name")
    demo.claudefs("volume", "rm", "/records", ok=(77,))
    demo.claudefs("volume", "create", "/records/dir/empty", ok=(77,))
    demo.claudefs("snapshot", "rm", "/records", "before", ok=(77,))
    demo.claudefs("trash", "restore", "/records/removed", ok=(77,))
    demo.claudefs("volume", "set", "/records", "trash=1s")
    demo.claudefs("volume", "set", "/records", "retain=1s", ok=(77,))
    demo.claudefs("volume", "set", "/records", "retain=off", ok=(64,))
    demo.claudefs("volume", "set", "/records", "retain=20000d", ok=(64,))


def reasons(demo, top):
    """What is refused says why."""
    for words in (("volume", "rm", "/records"), ("snapshot", "rm", "/records", "before"), ("rm", "cfs:/records/small"),
                  ("mkdir", "cfs:/records/new"), ("mv", "cfs:/records/small", "cfs:/new"),
                  ("trash", "restore", f"{top}/removed"), ("quota", "project", f"{top}/dir", "7")):
        done = subprocess.run([CLAUDEFS, *words, "--dir", demo.dir], capture_output=True, text=True, check=False)
        check(done.returncode == 77 and "the volume is retained" in done.stderr, f"{words}: {done.stderr}")


def stat(path):
    found = os.lstat(path)
    return found.st_atime_ns, found.st_mtime_ns, found.st_ctime_ns, found.st_mode, found.st_size


def test():
    demo = Cluster()
    os.chmod(demo.base, 0o755)
    demo.claudefs("volume", "create", "/records")
    demo.claudefs("volume", "set", "/records", "trash=24h")
    top = f"{demo.mnt}/records"
    fill(top)
    demo.claudefs("snapshot", "create", "/records", "before")
    with demo.second_mount() as other:
        there = f"{other}/records"
        fds = [os.open(f"{mount}/large", os.O_RDWR) for mount in (top, there)]
        for place, fd in enumerate(fds):
            os.pwrite(fd, b"just before", 1000 + 100 * place)  # not synced
        told = {"count": 0}
        writer = threading.Thread(target=keep_writing, args=(f"{there}/log", told), daemon=True)
        writer.start()
        wait_for(lambda: told["count"] > 100, 20, "the writer")
        end = int(time.time()) + STAYS
        demo.claudefs("volume", "set", "/records", f"retain={STAYS}s")
        writer.join(20)
        check(told.get("error") == "EPERM", f"the writer was refused: {told}")
        large = read(f"{top}/large")
        check(large[1000:1011] == large[1100:1111] == b"just before", "what was written before is there")
        paths = [f"{top}/{name}" for name in ("small", "large", "log", "dir", "dir/inner", ".")]
        seen = [stat(path) for path in paths]
        all_refused(demo, top, there, fds)
        reasons(demo, top)
        check(time.time() < end, "the test was too slow to say anything")
        for mount in (top, there):
            check(read(f"{mount}/large") == large, "its bytes are the same on both mounts")
            check(read(f"{mount}/log") == RECORD * told["count"], "each record that was acknowledged, and no other")
            check(os.getxattr(f"{mount}/linked", "user.kept") == b"yes", "attributes, too")
        check([stat(path) for path in paths] == seen, "no time has moved, not even that of access")
        check("/records/removed" in demo.claudefs("trash", "ls", "/records"), "the trash keeps what it has")
        wait_for(lambda: refused(os.utime, f"{top}/small") == "done", 60, "the date")
        check(time.time() >= end, "it does not come too early")
        wait_for(lambda: "EPERM" not in changes(there).values(), 10, "all changes to work again")
        check(refused(write, fds[1], b"changed") == "done", "also for who has had it open all the time")
        check(read(f"{top}/large")[:7] == b"changed", "and others see it")
        wait_for(lambda: "removed" not in demo.claudefs("trash", "ls", "/records"), 60, "the trash to be emptied")
        for fd in fds:
            os.close(fd)
        note(f"{told['count']} records were written until the date was set, and all of them are there")
    demo.claudefs("snapshot", "rm", "/records", "before")
    demo.down()
    note(demo.claudefs("fsck", "--dir", demo.dir).strip().splitlines()[-2])


main(test)
