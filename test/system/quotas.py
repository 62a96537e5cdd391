# SPDX-License-Identifier: MIT
"""Quotas, as people meet them: dd, cp and df in a full home directory, as an ordinary user, on two mounts."""
import errno
import os
import subprocess

from cluster import Cluster, as_user, check, main, note, refused, run, wait_for

USER = 1234
MIB = 1 << 20


def program(*argv):
    """How it ends for the user, and what it says."""
    def work():
        done = subprocess.run(argv, capture_output=True, text=True, check=False)
        return [done.returncode, done.stderr]
    return as_user(USER, [USER], work)()


def rows(text):
    """{who: [used, limit, files]} of claudefs quota"""
    found = {}
    for line in text.splitlines()[1:]:
        who, rest = line[:20].strip(), line[20:].split()
        found[who] = rest
    return found


def df(path):
    """Size and free bytes as df shows them."""
    line = subprocess.run(["df", "-B1", "--output=size,avail", path], capture_output=True, text=True, check=True)
    return [int(word) for word in line.stdout.splitlines()[1].split()]


def below(path):
    """Files, directories and bytes, as a directory knows them."""
    return [int(os.getxattr(path, f"claudefs.{name}")) for name in ("files", "dirs", "bytes")]


def full_home(demo, home, other):
    """The write itself says that there is no room, on both mounts, and small things still work."""
    demo.claudefs("quota", "set", "/home", "--user", "all", "bytes=64M", "files=50")
    status, said = program("dd", "if=/dev/zero", f"of={home}/large", "bs=1M", "count=200")
    check(status != 0 and "Disk quota exceeded" in said, f"dd is told in time: {said}")
    check("closing" not in said and "fsync" not in said, f"by write, not later: {said}")
    size = os.stat(f"{home}/large").st_size
    check(60 * MIB <= size <= 64 * MIB, f"it has what there was room for: {size}")
    status, said = program("cp", f"{home}/large", f"{other}/copy")
    check(status != 0 and "quota" in said, f"the other mount knows it: {said}")
    os.truncate(f"{home}/copy", 0)
    as_user(USER, [USER], lambda: [os.chmod(f"{other}/large", 0o600)])()
    as_user(USER, [USER], lambda: [os.truncate(f"{other}/large", 32 * MIB)])()
    status, said = program("dd", "if=/dev/zero", f"of={other}/copy", "bs=1M", "count=20")
    check(status == 0, f"what was cut is free at once: {said}")
    os.unlink(f"{home}/copy")
    os.unlink(f"{home}/large")


def again(demo, home):
    """What was removed makes room at once, also in a volume with a trash."""
    for trash in ("off", "24h"):
        demo.claudefs("volume", "set", "/home", f"trash={trash}")
        for _ in range(3):
            status, said = program("dd", "if=/dev/zero", f"of={home}/new", "bs=1M", "count=50")
            check(status == 0, f"there is room again, with trash={trash}: {said}")
            os.unlink(f"{home}/new")
    demo.claudefs("volume", "set", "/home", "trash=off")


def many_files(home):
    def work():
        made = 0
        while made < 100:
            try:
                os.close(os.open(f"{home}/f{made}", os.O_CREAT | os.O_WRONLY, 0o644))
            except OSError as error:
                return [made, errno.errorcode[error.errno]]
            made += 1
        return [made, "done"]
    made, how = as_user(USER, [USER], work)()
    check(how == "EDQUOT" and 40 <= made <= 50, f"{made} files, and {how}")
    owned = f"{home}/root"
    os.close(os.open(owned, os.O_CREAT | os.O_WRONLY, 0o644))
    os.chown(owned, USER, USER)  # root may
    os.unlink(owned)
    for i in range(made):
        os.unlink(f"{home}/f{i}")


def projects(demo, mnt):
    """A directory with a limit of its own, whoever writes there; df shows it."""
    os.makedirs(f"{mnt}/home/shared/sub")
    with open(f"{mnt}/home/shared/sub/old", "wb") as file:
        file.write(b"x" * 100000)
    demo.claudefs("quota", "project", "/home/shared", "7")
    demo.claudefs("quota", "set", "/home", "--project", "7", "bytes=10M")
    check(df(f"{mnt}/home/shared")[0] == 10 * MIB, f"df shows the project's limit: {df(f'{mnt}/home/shared')}")
    with open(f"{mnt}/home/shared/sub/new", "wb", buffering=0) as file:
        wrote = 0
        how = "done"
        while how == "done" and wrote < 20:
            how = refused(file.write, b"y" * MIB)
            wrote += how == "done"
    check(how == "EDQUOT" and wrote == 9, f"root, too, has {wrote} MiB there, and {how}")
    os.mkdir(f"{mnt}/home/elsewhere")
    with open(f"{mnt}/home/elsewhere/file", "wb") as file:
        file.write(b"z")
    check(refused(os.rename, f"{mnt}/home/elsewhere/file", f"{mnt}/home/shared/file") == "EXDEV",
          "nothing is moved into a project")
    run("mv", f"{mnt}/home/elsewhere/file", f"{mnt}/home/shared/file")
    wait_for(lambda: below(f"{mnt}/home/shared") == [3, 1, 9 * MIB + 102400 + 512], 20, "what is below the project")
    shown = subprocess.run(["lsattr", "-pd", f"{mnt}/home/shared"], capture_output=True, text=True, check=True)
    check(shown.stdout.split()[0] == "7", f"lsattr knows the project: {shown.stdout}")
    run("chattr", "-p", "8", f"{mnt}/home/elsewhere")
    check("7" not in run("lsattr", "-pd", f"{mnt}/home/elsewhere").split()[0], "chattr sets one")


def walked(top):
    """The same as below(), as du finds it."""
    files = dirs = blocks = 0
    for path, names, others in os.walk(top):
        dirs += len(names)
        files += len(others)
        blocks += sum(os.lstat(os.path.join(path, name)).st_blocks for name in others)
    return [files, dirs, blocks * 512]


def counts(demo, mnt):
    """Each directory knows what is below it, also after trees have moved."""
    os.makedirs(f"{mnt}/plain/a/b/c")
    for i in range(30):
        with open(f"{mnt}/plain/a/b/{i}", "wb") as file:
            file.write(b"x" * i * 1000)
    os.mkdir(f"{mnt}/plain/other")
    os.rename(f"{mnt}/plain/a/b", f"{mnt}/plain/other/b")
    run("rm", *(f"{mnt}/plain/other/b/{i}" for i in range(10)))
    for path in (f"{mnt}/plain/other/b", f"{mnt}/plain/other", f"{mnt}/plain/a", f"{mnt}/plain", f"{mnt}/home", mnt):
        wait_for(lambda top=path: below(top) == walked(top), 60, f"the sums of {path}")
    check(refused(os.getxattr, f"{mnt}/plain", "claudefs.other") == "ENODATA", "nothing else is there")
    check(refused(os.getxattr, f"{mnt}/plain/other/b/20", "claudefs.files") == "ENODATA", "files have none")
    demo.claudefs("quota", "set", "/home", "bytes=100M")
    check(df(f"{mnt}/home")[0] == 100 * MIB, "df shows the volume's limit")
    check(df(mnt)[0] > 1000 * MIB, "and not elsewhere")


def commands(demo):
    listed = rows(demo.claudefs("quota", "ls", "/home"))
    check(listed["volume"][2:4] == ["100", "MiB"], f"quota ls: {listed}")
    check("other users" in listed and "project 7" in listed, f"quota ls shows all: {listed}")
    check(listed[f"user {USER}"][2:4] == ["64.0", "MiB"], f"who has no limit of his own has that of all: {listed}")
    check(listed["user root"][2] == "-", f"but not root: {listed}")
    own = rows(demo.claudefs("quota", "/home/shared"))
    check(own["user root"][2] == "-", f"quota says the same: {own}")
    check("volume" in own and "project 7" in own and "user root" in own, f"quota: {own}")
    for words in (("bytes=x",), ("size=1G",), ("bytes=-1",), ("--user", "nobody-has-this-name", "bytes=1G"),
                  ("--user", "root", "bytes=1G")):
        demo.claudefs("quota", "set", "/home", *words, ok=(64,))
    demo.claudefs("quota", "set", "/home", "--user", str(USER), "bytes=1G")
    check(f"user {USER}" in rows(demo.claudefs("quota", "ls", "/home")), "a user has a limit of his own")
    demo.claudefs("quota", "set", "/home", "--user", str(USER), "default")
    own = rows(demo.claudefs("quota", "/home", "--user", str(USER)))
    check(own[f"user {USER}"][2:4] == ["64.0", "MiB"], f"and then that of all: {own}")


def projects_and_volumes(demo, mnt):
    """A project comes to a tree that has a snapshot, and a volume in it."""
    demo.claudefs("volume", "create", "/film")
    for name in ("a", "b", "gone"):
        os.mkdir(f"{mnt}/film/{name}")
    demo.claudefs("snapshot", "create", "/film", "early")
    os.rmdir(f"{mnt}/film/gone")
    demo.claudefs("quota", "project", "/film", "9")
    demo.claudefs("snapshot", "restore", "/film", "early")
    check(run("lsattr", "-pd", f"{mnt}/film/gone").split()[0] == "9", "what is restored is of the project")
    demo.claudefs("volume", "create", "/film/a/inner")
    run("chattr", "-p", "0", f"{mnt}/film/a/inner")
    check(refused(os.rename, f"{mnt}/film/a/inner", f"{mnt}/film/b/inner") == "done", "a volume moves in a project")


def test():
    demo = Cluster()
    mnt = demo.mnt
    os.chmod(demo.base, 0o755)
    demo.claudefs("volume", "create", "/home")
    os.mkdir(f"{mnt}/plain")
    os.mkdir(f"{mnt}/home/user")
    os.chown(f"{mnt}/home/user", USER, USER)
    with demo.second_mount() as other:
        full_home(demo, f"{mnt}/home/user", f"{other}/home/user")
    again(demo, f"{mnt}/home/user")
    many_files(f"{mnt}/home/user")
    projects(demo, mnt)
    counts(demo, mnt)
    commands(demo)
    projects_and_volumes(demo, mnt)
    demo.down()
    note(demo.claudefs("fsck", "--dir", demo.dir).strip().splitlines()[-2])


main(test)
