# SPDX-License-Identifier: MIT
"""Snapshots, as programs see them: they stay as they are, and databases in them are whole."""
import fcntl
import filecmp
import os
import shutil
import signal
import sqlite3
import subprocess
import threading
from contextlib import closing
from random import Random

from cluster import CLAUDEFS, Cluster, check, child, main, note, put, refused, run, wait_for

SOURCE = os.path.join(os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__)))), "src")


def copy_sources(top):
    """Some hundred real files. Returns their number."""
    for layer in ("base", "data", "env", "meta"):
        shutil.copytree(f"{SOURCE}/{layer}", f"{top}/{layer}")
    return sum(len(files) for _, _, files in os.walk(top))


def digest(top):
    """Everything that an archive keeps, times included."""
    pack = subprocess.Popen(["tar", "-c", "--sort=name", "--format=pax", "--pax-option=delete=atime,delete=ctime",
                             "-C", top, "."], stdout=subprocess.PIPE)
    text = run("sha256sum", stdin=pack.stdout)
    check(pack.wait() == 0, f"tar reads {top}")
    return text


def tree(demo, mnt):
    home, shots = f"{mnt}/home", f"{mnt}/home/.snapshots"
    copy_sources(f"{home}/src")
    put(f"{home}/large", os.urandom(9 << 20))
    before = digest(home)
    demo.claudefs("snapshot", "create", "/home", "one")
    check(".snapshots" not in os.listdir(home), "the list is not in listings, so that rm -r and cp -r leave it alone")
    check(os.listdir(shots) == ["one"], "a snapshot is in the list")
    check(digest(f"{shots}/one") == before, "a snapshot is what the volume was")
    shutil.rmtree(f"{home}/src")
    with open(f"{home}/large", "r+b") as file:
        file.seek(1 << 20)
        file.write(b"new" * 100000)
        file.truncate(5 << 20)
    check(digest(f"{shots}/one") == before, "whatever happens to the volume")
    with demo.second_mount() as other:
        check(digest(f"{other}/home/.snapshots/one") == before, "on another mount, too")
    with demo.second_mount("root=/home/.snapshots/one", name="past") as past:
        check(digest(past) == before, "a snapshot can be the root of a mount")
        check(refused(put, f"{past}/new", b"") == "EROFS", "in which nothing is made")
        os.kill(child(demo.keeper_pid("past")), signal.SIGKILL)
        check(refused(os.stat, f"{past}/absent") == "ENOENT", "the next daemon knows that root")
        check(digest(past) == before, "and all below it")
    with demo.second_mount("root=/home/.snapshots", name="list") as every:
        check(os.listdir(every) == ["one"] and os.statvfs(every).f_blocks > 0, "so can the list, and df works there")


def refusals(demo, mnt):
    shot, home = f"{mnt}/home/.snapshots/one", f"{mnt}/home"
    check(refused(put, f"{shot}/new", b"") == "EROFS", "nothing is made in a snapshot")
    check(refused(os.unlink, f"{shot}/large") == "EROFS", "nor removed")
    check(refused(os.chmod, f"{shot}/large", 0o600) == "EROFS", "nor changed")
    check(refused(os.truncate, f"{shot}/large", 0) == "EROFS", "nor shortened")
    check(refused(os.rename, f"{shot}/large", f"{home}/x") in ("EROFS", "EXDEV"), "nor moved out")
    check(refused(os.link, f"{shot}/large", f"{home}/x") in ("EROFS", "EXDEV"), "nor linked")
    check(refused(os.mkdir, f"{home}/.snapshots") == "EEXIST", "the list's name is taken")
    check(refused(os.rmdir, f"{home}/.snapshots") == "EPERM", "for good")
    check(refused(os.rename, f"{home}/large", f"{home}/.snapshots") != "done", "from whatever side")
    check(not os.path.samefile(f"{shot}/large", f"{home}/large"), "cp does not take the two for one file")
    demo.claudefs("snapshot", "create", "/home", "one", ok=(73,))
    demo.claudefs("snapshot", "create", "/home/src", "one", ok=(64, 66))  # no volume begins there
    demo.claudefs("snapshot", "rm", "/home", "two", ok=(66,))
    demo.claudefs("warmup", "/home/.snapshots/one/large", ok=(64,))  # it would warm up nothing
    demo.claudefs("warmup", "/home/absent", "/home/.snapshots/one/large", ok=(66,))  # the first failure counts
    demo.claudefs("quota", "set", "/home/.snapshots/one", "files=1", ok=(64,))  # it would limit the present files


def give_back(demo, mnt):
    home = f"{mnt}/home"
    run("cp", "-a", f"{home}/.snapshots/one/src", f"{home}/.snapshots/one/large", home)
    check(digest(f"{home}/src") == digest(f"{home}/.snapshots/one/src"), "cp -a brings all back")
    check(filecmp.cmp(f"{home}/large", f"{home}/.snapshots/one/large", shallow=False), "and the bytes")
    shown = demo.claudefs("snapshot", "ls", "/home")
    check(shown.split("\n")[1].endswith("  one") and "20" in shown, f"ls shows when: {shown}")
    demo.claudefs("snapshot", "rm", "/home", "one")
    check(os.listdir(f"{home}/.snapshots") == [], "a snapshot that was removed is not in the list")
    check(not os.path.exists(f"{home}/.snapshots/one"), "nor found")


def walk(top):
    """Every path: its inode, and what it is."""
    found = {}
    for at, dirs, files in os.walk(top):
        for name in dirs + files:
            path = os.path.join(at, name)
            stat = os.lstat(path)
            is_dir = os.path.isdir(path) and not os.path.islink(path)
            text = (stat.st_mode, stat.st_uid) if is_dir else (stat.st_mode, stat.st_size, stat.st_mtime_ns)
            found[os.path.relpath(path, top) + "/" * is_dir] = text
    return found


def compare(then, now):
    """What the command has to say if nothing was moved."""
    lines = {f"- {path}" for path in then if path not in now} | {f"+ {path}" for path in now if path not in then}
    return lines | {f"M {path}" for path in then if path in now and then[path] != now[path]}


def change(top, random):
    """Some changes anywhere in a tree."""
    paths = [path for path in walk(top) if path != "base/"]  # that one is moved later
    for _ in range(random.randrange(1, 30)):
        path = os.path.join(top, random.choice(paths))
        what = random.randrange(6)
        if not os.path.lexists(path):
            continue
        if what == 0:
            shutil.rmtree(path) if path.endswith("/") else os.unlink(path)
        elif what == 1:
            os.chmod(path, random.choice((0o700, 0o755, 0o750)))
        elif path.endswith("/"):
            new = f"{path}{random.randrange(10 ** 9)}"
            put(new, b"new") if what < 4 else os.makedirs(f"{new}/a/b")
        elif not os.path.islink(path):
            put(path, random.randbytes(random.randrange(9000)))


def differences(demo, mnt):
    home, shots, random = f"{mnt}/home", f"{mnt}/home/.snapshots", Random(7)
    demo.claudefs("snapshot", "create", "/home", "d0")
    for i in range(1, 8):
        change(f"{home}/src", random)
        demo.claudefs("snapshot", "create", "/home", f"d{i}")
    trees = [walk(f"{shots}/d{i}") for i in range(8)]
    for first, last in ((0, 1), (0, 7), (3, 5), (6, 7), (2, 2)):
        said = set(demo.claudefs("snapshot", "diff", "/home", f"d{first}", f"d{last}").split("\n")) - {""}
        wanted = compare(trees[first], trees[last])
        check(said == wanted, f"diff d{first} d{last}: {sorted(said ^ wanted)[:9]}")
    now = set(demo.claudefs("snapshot", "diff", "/home", "d0").split("\n")) - {""}
    check(now == wanted | compare(trees[0], trees[7]), "diff up to now")
    os.rename(f"{home}/src/base", f"{home}/moved")
    check(demo.claudefs("snapshot", "diff", "/home", "d7").split() == ["R", "src/base/", "->", "moved/"], "a moved directory")
    os.rename(f"{home}/moved", f"{home}/src/base")
    check(demo.claudefs("snapshot", "diff", "/home", "d7") == "", "which is back")
    demo.claudefs("snapshot", "diff", "/home", "d7", "d0", ok=(64,))
    for i in range(8):
        demo.claudefs("snapshot", "rm", "/home", f"d{i}")


def cpu_ticks(pid):
    with open(f"/proc/{pid}/stat") as file:
        return sum(map(int, file.read().rsplit(")", 1)[1].split()[11:13]))


def diff_overtaken(demo, mnt):
    """A snapshot is removed while a diff compares a file that differs only in its last byte."""
    file = f"{mnt}/home/huge"
    for last in (b"1", b"2"):
        with open(file, "wb") as out:
            os.pwrite(out.fileno(), last, 1 << 36)
        os.utime(file, (1, 1))
        demo.claudefs("snapshot", "create", "/home", f"huge{last.decode()}")
    with subprocess.Popen([CLAUDEFS, "snapshot", "diff", f"{mnt}/home", "huge1", "huge2"], text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as diff:
        try:
            wait_for(lambda: cpu_ticks(diff.pid) >= 10, 30, "the diff to read the file")
            demo.claudefs("snapshot", "rm", "/home", "huge1")
            said = diff.communicate(timeout=60)[0]
        finally:
            diff.kill()
    check(diff.returncode != 0 and "cannot compare" in said, f"the diff fails: {diff.returncode} {said}")
    demo.claudefs("snapshot", "rm", "/home", "huge2")
    os.unlink(file)


def schedule(demo, mnt):
    shots = f"{mnt}/home/.snapshots"
    check(demo.claudefs("snapshot", "schedule", "/home").strip() == "/home: off", "no schedule at first")
    demo.claudefs("snapshot", "schedule", "/home", "hourly=x", ok=(64,))
    demo.claudefs("snapshot", "schedule", "/home", "hourly=2,monthly=1")
    wait_for(lambda: len(os.listdir(shots)) >= 2, 30, "snapshots that nobody took")
    kinds = sorted(name.split("-")[0] for name in os.listdir(shots))
    check(set(kinds) == {"hourly", "monthly"}, f"one of each kind: {kinds}")
    check(demo.claudefs("snapshot", "schedule", "/home", "off").strip() == "/home: off", "off")


def sqlite(demo, mnt):
    """Two programs write to a database on two mounts while snapshots are taken."""
    path, stop, written, errors = f"{mnt}/home/rows.db", threading.Event(), [0, 0], []

    def write(top, me):
        with closing(sqlite3.connect(f"{top}/home/rows.db", timeout=60, isolation_level=None)) as base:
            while not stop.is_set():
                try:
                    base.execute("insert into rows values (?, ?)", (me, written[me] + 1))
                    written[me] += 1
                except sqlite3.Error as error:
                    errors.append(error)
                    return

    with closing(sqlite3.connect(path)) as base:
        base.execute("create table rows (who int, number int)")
        base.commit()
    with demo.second_mount() as other:
        threads = [threading.Thread(target=write, args=(top, me)) for me, top in enumerate((mnt, other))]
        for thread in threads:
            thread.start()
        for i in range(6):
            sure = list(written)
            wait_for(lambda: errors or sum(written) > sum(sure) + 9, 60, "rows")
            sure = list(written)
            demo.claudefs("snapshot", "create", "/home", f"db{i}")
            most = [count + 1 for count in written]
            copy = f"{demo.scratch}/db{i}"
            os.mkdir(copy)
            for name in os.listdir(f"{mnt}/home/.snapshots/db{i}"):
                if name.startswith("rows.db"):  # with the journal of what was under way
                    shutil.copy(f"{mnt}/home/.snapshots/db{i}/{name}", copy)
            with closing(sqlite3.connect(f"{copy}/rows.db")) as base:
                check(base.execute("pragma integrity_check").fetchone() == ("ok",), "the database is whole")
                for me in (0, 1):
                    rows = [row[0] for row in base.execute("select number from rows where who = ? order by number", (me,))]
                    check(rows == list(range(1, len(rows) + 1)) and sure[me] <= len(rows) <= most[me],
                          f"snapshot {i} has {len(rows)} rows of {me}: {sure[me]} were there before, {most[me]} after")
        stop.set()
        for thread in threads:
            thread.join()
    check(not errors, f"no program fails: {errors}")
    note(f"sqlite: {sum(written)} rows on two mounts, 6 snapshots")


def new_process(demo, mnt):
    """A backup goes on while the mount's process is replaced, twice. O_PATH is like a working directory."""
    data = os.urandom(3 << 20)
    os.mkdir(f"{mnt}/home/saved")
    for name in ("first", "second", "third"):
        put(f"{mnt}/home/saved/{name}", data)
    put(f"{mnt}/home/saved/small", b"small")
    demo.claudefs("snapshot", "create", "/home", "backup")
    shutil.rmtree(f"{mnt}/home/saved")
    top = f"{mnt}/home/.snapshots/backup/saved"
    place, listed = os.open(top, os.O_PATH), os.open(top, os.O_RDONLY)
    for name in ("first", "second"):
        with open(f"{top}/{name}", "rb", buffering=0) as file, open(f"{top}/small", "rb") as small:
            begin = file.read(100)
            os.kill(demo.mount_pid(), signal.SIGKILL)
            check(begin + file.read() == data and small.read() == b"small", "open files of a snapshot live on")
    check(os.stat("third", dir_fd=place).st_size == len(data), "so does a working directory")
    check(len(os.listdir(listed)) == 4, "and an open one")
    os.close(place)
    os.close(listed)
    demo.claudefs("snapshot", "rm", "/home", "backup")


def forgotten(demo, mnt):
    """The kernel lets go of a removed snapshot, though nobody asks for it again. It keeps the others."""
    demo.claudefs("volume", "create", "/hourly")
    places = {}

    def take(name):
        demo.claudefs("snapshot", "create", "/hourly", name)
        places[name] = os.open(f"{mnt}/hourly/.snapshots/{name}", os.O_PATH)

    def dropped():
        return [name for name, fd in places.items() if os.readlink(f"/proc/self/fd/{fd}").endswith(" (deleted)")]
    take("stays")
    take("goes")
    demo.claudefs("snapshot", "rm", "/hourly", "goes")
    take("next")
    wait_for(lambda: dropped() == ["goes"], 10, "that the kernel drops the removed snapshot, and no other")
    for fd in places.values():
        os.close(fd)


def removal(demo, mnt):
    """A volume with snapshots is not removed."""
    demo.claudefs("volume", "create", "/other")
    demo.claudefs("snapshot", "create", "/other", "one")
    shown = demo.claudefs("volume", "rm", "/other", ok=(69, 73, 74, 75, 77))
    check(os.listdir(f"{mnt}/other/.snapshots") == ["one"], f"it is as it was: {shown}")
    demo.claudefs("snapshot", "rm", "/other", "one")
    wait_for(lambda: demo.claudefs("volume", "rm", "/other", ok=(0, 69, 73, 74, 75, 77)).endswith("removed\n"), 20, "its end", 0.2)


def borders(demo, mnt):
    """The directory of another volume is an empty one in a snapshot, and stays as it was."""
    demo.claudefs("volume", "create", "/inner")
    os.chmod(f"{mnt}/inner", 0o711)
    demo.claudefs("snapshot", "create", "/", "top")
    os.chmod(f"{mnt}/inner", 0o700)
    put(f"{mnt}/inner/file", b"x")
    check(demo.claudefs("snapshot", "diff", "/", "top") == "", "what is in another volume is no change of this one")
    shown = f"{mnt}/.snapshots/top/inner"
    check(os.stat(shown).st_mode & 0o777 == 0o711 and os.listdir(shown) == [], "a volume's directory is as it was")
    os.unlink(f"{mnt}/inner/file")
    demo.claudefs("volume", "rm", "/inner")
    check(os.listdir(shown) == [], "also when the volume is no more")
    demo.claudefs("snapshot", "rm", "/", "top")


def closed(demo, mnt):
    """Whom the server does not let into a volume, it does not let into its snapshots."""
    key, home = f"{demo.scratch}/guest.key", f"{mnt}/home"
    put(f"{home}/for-all", b"text")
    demo.claudefs("snapshot", "create", "/home", "open")
    demo.claudefs("key", "add", "guest", key, "--squash", "root")
    with open(f"{home}/.snapshots/open/for-all", "rb") as file:
        fcntl.flock(file, fcntl.LOCK_SH)  # as databases do that only read
    with demo.second_mount(key=key) as guest:
        with open(f"{guest}/home/.snapshots/open/for-all", "rb") as file:
            check(file.read() == b"text", "a guest reads what he may")
    os.chmod(home, 0o700)
    with demo.second_mount(key=key) as guest:
        check(refused(os.listdir, f"{guest}/home") == "EACCES", "the volume is closed to a guest")
        check(refused(os.listdir, f"{guest}/home/.snapshots") == "EACCES", "so is the list of its snapshots")
        check(refused(os.stat, f"{guest}/home/.snapshots/open") == "EACCES", "and each of them")
    os.chmod(home, 0o755)
    demo.claudefs("snapshot", "rm", "/home", "open")


def test():
    demo = Cluster()
    demo.claudefs("volume", "create", "/home")
    tree(demo, demo.mnt)
    refusals(demo, demo.mnt)
    give_back(demo, demo.mnt)
    differences(demo, demo.mnt)
    diff_overtaken(demo, demo.mnt)
    schedule(demo, demo.mnt)
    new_process(demo, demo.mnt)
    forgotten(demo, demo.mnt)
    removal(demo, demo.mnt)
    borders(demo, demo.mnt)
    closed(demo, demo.mnt)
    sqlite(demo, demo.mnt)


if __name__ == "__main__":
    main(test)
