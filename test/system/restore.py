# SPDX-License-Identifier: MIT
"""snapshot restore: a volume, a directory and a file become what they were, and what was undone comes back."""
import contextlib
import hashlib
import os
import shutil
import signal
import stat
import struct
import subprocess
from random import Random

from cluster import CLAUDEFS, Cluster, check, complaint, main, note, outcome, put, run, wait_for

ROUNDS, CHANGES = 4, 60
ACL = "system.posix_acl_access"


def acl(user):
    """u::rw-,u:USER:r--,g::r--,m::r--,o::---"""
    rows = ((1, 6, 2 ** 32 - 1), (2, 4, user), (4, 4, 2 ** 32 - 1), (16, 4, 2 ** 32 - 1), (32, 0, 2 ** 32 - 1))
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHI", *row) for row in rows)


def content(path, mode):
    if stat.S_ISLNK(mode):
        return os.readlink(path)
    if not stat.S_ISREG(mode):
        return None
    with open(path, "rb") as file:
        return hashlib.sha256(file.read()).hexdigest()


def tree(top):
    """{path: all that a restore has to bring back}; names of one inode say so."""
    found, first = {}, {}
    paths = [top] + [os.path.join(at, name) for at, dirs, files in os.walk(top) for name in dirs + files]
    for path in sorted(paths):
        is_ = os.lstat(path)
        name = os.path.relpath(path, top)
        xattrs = {key: os.getxattr(path, key, follow_symlinks=False)
                  for key in os.listxattr(path, follow_symlinks=False)}
        found[name] = (is_.st_mode, is_.st_uid, is_.st_gid, is_.st_size, is_.st_mtime_ns, is_.st_rdev, is_.st_nlink,
                       sorted(xattrs.items()), content(path, is_.st_mode), first.setdefault(is_.st_ino, name))
    return found


def fill(top):
    random = Random(1)
    for at in range(30):
        os.makedirs(f"{top}/d{at % 6}/e{at % 5}", exist_ok=True)
        put(f"{top}/d{at % 6}/e{at % 5}/f{at}", random.randbytes(random.choice((0, 10, 5000, 300000))))
    put(f"{top}/large", random.randbytes(9 << 20))
    with open(f"{top}/sparse", "wb") as file:
        file.truncate(14 << 20)  # objects have 4 MiB: two are missing before the data, and one behind
        os.pwrite(file.fileno(), b"in the middle", 10 << 20)
    os.link(f"{top}/large", f"{top}/d1/linked")
    os.symlink("large", f"{top}/d2/symlink")
    os.mkfifo(f"{top}/fifo")
    os.mknod(f"{top}/null", stat.S_IFCHR | 0o666, os.makedev(1, 3))
    os.setxattr(f"{top}/d0", "user.one", b"1")
    os.setxattr(f"{top}/large", "user.two", b"2" * 3000)
    os.setxattr(f"{top}/d0/e0/f0", ACL, acl(77))
    os.chmod(f"{top}/d3", 0o2750)
    os.chown(f"{top}/d1/e1/f1", 1000, 1001)
    os.chmod(f"{top}/d1/e1/f1", 0o4711)


def inside(path, other):
    return other == path or other.startswith(path + "/")


def change(top, random):
    """One change anywhere, or none if it does not fit."""
    paths = [os.path.join(at, name) for at, dirs, files in os.walk(top) for name in dirs + files]
    if len(paths) < 5:
        return
    path, other, what = random.choice(paths), random.choice(paths), random.randrange(14)
    mode = os.lstat(path).st_mode
    is_dir, is_file = stat.S_ISDIR(mode), stat.S_ISREG(mode)
    new = f"{path if is_dir else os.path.dirname(path)}/n{random.randrange(10 ** 6)}"
    if what == 0:
        shutil.rmtree(path) if is_dir else os.unlink(path)
    elif what == 1:
        put(new, random.randbytes(random.choice((3, 9000, 2 << 20))))
    elif what == 2:
        os.makedirs(f"{new}/deep/er")
    elif what in (3, 4, 5) and not inside(path, new):
        os.rename(path, new)
    elif what == 6 and not is_dir:
        os.link(path, new, follow_symlinks=False)
    elif what == 7 and not inside(path, other) and not inside(other, path):  # another kind of thing has its name
        os.rename(other, new)
        os.rename(path, other)
    elif what == 8 and is_file:
        with open(path, "r+b") as file:
            os.pwrite(file.fileno(), b"changed", random.randrange(1 + os.path.getsize(path)))
    elif what == 9 and is_file:
        os.truncate(path, random.randrange(100000))
    elif what == 10 and not stat.S_ISLNK(mode):
        os.chmod(path, random.choice((0o600, 0o711, 0o644)) | 0o100 * is_dir)
    elif what == 11:
        os.lchown(path, random.randrange(3), random.randrange(3))
    elif what == 12 and (is_file or is_dir):
        os.setxattr(path, "user.new", b"x")
    elif what == 13 and not is_dir:
        os.unlink(path)
        os.mkdir(path)


def same(found, wanted, what):
    different = [(name, found.get(name), wanted.get(name)) for name in sorted(found.keys() | wanted.keys())
                 if found.get(name) != wanted.get(name)]
    check(not different, f"{what}: {len(different)} differ: {different[:3]}")


def undo_name(text):
    return text.split("snapshot restore ")[1].split()[1]


def whole(demo, top):
    """The volume, after many changes; back; and undone again."""
    wanted = tree(f"{top}/.snapshots/one")
    with open(f"{top}/large", "rb") as file:  # it is the same inode all the time
        for seed in range(ROUNDS):
            random = Random(seed)
            for _ in range(CHANGES):
                change(top, random)
            before = tree(top)
            text = demo.claudefs("snapshot", "restore", "/home", "one")
            same(tree(top), wanted, f"round {seed}")
            left = demo.claudefs("snapshot", "diff", "/home", "one")
            check(left == "", f"round {seed}: after a restore, nothing has changed, but: {left[:300]}")
            again = demo.claudefs("snapshot", "restore", "/home", "one")
            check("nothing to do" in again, f"the second time: {again}")
            if seed % 2 == 0:
                demo.claudefs("snapshot", "restore", "/home", undo_name(text))
                same(tree(top), before, f"round {seed}, undone")
            demo.claudefs("snapshot", "rm", "/home", undo_name(text))


def parts(demo, top):
    """A directory, one that is gone, and files. All else stays."""
    demo.claudefs("snapshot", "restore", "/home", "one")
    wanted = tree(top)
    put(f"{top}/d2/e2/new", b"made since")
    put(f"{top}/d4/new", b"stays")
    put(f"{top}/fifo2", b"stays, too")
    os.rename(f"{top}/d2/e1", f"{top}/d4/moved out")
    kept = tree(f"{top}/d4")
    shown = demo.claudefs("snapshot", "restore", "/home/d2", "one", "--dry-run")
    check("+ d2/e2/new" in shown and "d4/new" not in shown, f"what it would do: {shown}")
    check(os.path.exists(f"{top}/d2/e2/new"), "and it did not do it")
    demo.claudefs("snapshot", "restore", "/home/d2", "one")
    same(tree(f"{top}/d2"), tree(f"{top}/.snapshots/one/d2"), "a directory")
    same(tree(f"{top}/d4"), kept, "what is beside it")
    shutil.rmtree(f"{top}/d2")
    text = demo.claudefs("snapshot", "restore", "/home/d2", "one")
    same(tree(f"{top}/d2"), tree(f"{top}/.snapshots/one/d2"), "a directory that was removed")
    demo.claudefs("snapshot", "restore", "/home/d4/new", "one", ok=(66,))
    undone = demo.claudefs("snapshot", "restore", "/home/d2", undo_name(text))
    check(not os.path.exists(f"{top}/d2") and os.path.exists(f"{top}/d4/new"), "undone, it is gone again")
    check("nothing to do" in demo.claudefs("snapshot", "restore", "/home/d2", undo_name(text)), "and stays so")
    demo.claudefs("snapshot", "restore", "/home/d2", undo_name(undone))
    same(tree(f"{top}/d2"), tree(f"{top}/.snapshots/one/d2"), "that is undone, too")
    for path in ("large", "d0/e0/f0", "null", "d2/symlink"):
        os.unlink(f"{top}/{path}")
        os.mkdir(f"{top}/{path}")
        demo.claudefs("snapshot", "restore", f"/home/{path}", "one")
        found, then = tree(f"{top}/{path}")["."], wanted[path]
        check(found[:6] + found[7:9] == then[:6] + then[7:9], f"one file: {path}")
    demo.claudefs("snapshot", "restore", "/home", "one")
    same(tree(top), wanted, "and then all of it")


def in_the_way(demo, top):
    """What chattr has fixed goes back, too. A volume that was made since is never removed."""
    wanted = tree(f"{top}/.snapshots/one")
    os.makedirs(f"{top}/new/deep")
    for path in ("new/deep/stays", "d1/new"):
        put(f"{top}/{path}", b"x")
        run("chattr", "+i", f"{top}/{path}")
    run("chattr", "+a", f"{top}/d1")
    demo.claudefs("snapshot", "restore", "/home", "one")
    same(tree(top), wanted, "after chattr")
    shutil.rmtree(f"{top}/d1/e1")
    run("chattr", "+i", f"{top}/d1")
    demo.claudefs("snapshot", "restore", "/home/d1/e1", "one")
    flags = run("lsattr", "-d", f"{top}/d1").split()[0]
    run("chattr", "-i", f"{top}/d1")
    check("i" in flags and os.path.exists(f"{top}/d1/e1/f1"), f"the directory around a part stays fixed: {flags}")
    os.mkdir(f"{top}/projects")
    os.mkdir(f"{top}/projects/film")
    demo.claudefs("snapshot", "create", "/home", "between")
    demo.claudefs("volume", "create", "/home/projects/film")
    check("+ projects/film/" in demo.claudefs("snapshot", "diff", "/home", "one"), "diff has a volume that is newer")
    demo.claudefs("snapshot", "rm", "/home", "between")
    put(f"{top}/projects/film/scene", b"x")
    os.unlink(f"{top}/large")
    demo.claudefs("snapshot", "restore", "/home", "one", ok=(74,))
    check(os.listdir(f"{top}/projects/film") == ["scene"] and not os.path.exists(f"{top}/large"), "nothing is restored")
    os.unlink(f"{top}/projects/film/scene")
    demo.claudefs("volume", "rm", "/home/projects/film")
    demo.claudefs("snapshot", "restore", "/home", "one")
    same(tree(top), wanted, "once the volume is gone")


def became_volume(demo, top):
    """A volume begins in a directory that had a file in the snapshot."""
    demo.claudefs("volume", "create", "/outer")
    os.makedirs(f"{top}/above/dir")
    put(f"{top}/above/dir/file", b"kept")
    demo.claudefs("snapshot", "create", "/outer", "one")
    os.makedirs(f"{top}/newer/brief")
    demo.claudefs("snapshot", "create", "/outer", "two")  # so servers note that it changes
    demo.claudefs("volume", "create", "/outer/newer/brief")
    os.chmod(f"{top}/newer/brief", 0o700)
    demo.claudefs("volume", "rm", "/outer/newer/brief")
    os.rename(f"{top}/above/dir/file", f"{top}/newer/file")
    demo.claudefs("volume", "create", "/outer/above/dir")
    text = demo.claudefs("snapshot", "diff", "/outer", "one")
    check(sorted(text.splitlines()) == ["+ newer/", "R above/dir/file -> newer/file"], f"the difference: {text}")
    for path in ("/outer", "/outer/above"):
        demo.claudefs("snapshot", "restore", path, "one", ok=(74,))
    check(os.path.exists(f"{top}/newer/file"), "what cannot go back into its directory stays")
    os.rename(f"{top}/above/dir", f"{top}/moved")
    check("has moved" in demo.claudefs("snapshot", "restore", "/outer", "one"), "a restore says where a volume was")
    same(tree(f"{top}/above"), tree(f"{top}/.snapshots/one/above"), "once the volume has moved away")


def stopped(demo, top):
    """Ctrl-C leaves no directory behind, and the restore can be repeated."""
    wanted, shots = tree(f"{top}/.snapshots/one"), set(os.listdir(f"{top}/.snapshots"))
    for at in range(800):
        put(f"{top}/new{at}", b"")
    command = subprocess.Popen([CLAUDEFS, "snapshot", "restore", f"{top}", "one"], stderr=subprocess.DEVNULL)
    wait_for(lambda: any(name.startswith(".restore-") for name in os.listdir(top)), 30, "the first names to move")
    check(".restore-" in demo.claudefs("snapshot", "ls", "/home"), "snapshot ls says what that directory is")
    command.send_signal(signal.SIGINT)
    command.wait(60)
    check(not any(name.startswith((".restore-", "new")) for name in os.listdir(top)), "names are in order")
    demo.claudefs("snapshot", "restore", "/home", "one")
    same(tree(top), wanted, "repeated")
    for name in set(os.listdir(f"{top}/.snapshots")) - shots:
        demo.claudefs("snapshot", "rm", "/home", name)


def clone(demo, mnt):
    """Of a clone, most inodes are not there before somebody looks."""
    demo.claudefs("snapshot", "clone", "/home", "one", "/clone")
    demo.claudefs("snapshot", "create", "/clone", "first")
    shutil.rmtree(f"{mnt}/clone/d1")
    put(f"{mnt}/clone/d0/new", b"new")
    demo.claudefs("snapshot", "restore", "/clone", "first")
    same(tree(f"{mnt}/clone"), tree(f"{mnt}/home/.snapshots/one"), "a clone")


def limits(demo, mnt):
    """Into a directory that has a project by now, and where two files swap their lengths below a limit."""
    top, lengths = f"{mnt}/limits", {"long": 4 << 20, "short": 1 << 19}
    demo.claudefs("volume", "create", "/limits")
    os.mkdir(f"{top}/film")
    put(f"{top}/film/scene", b"x")
    for name, length in lengths.items():
        put(f"{top}/{name}", os.urandom(length))
    demo.claudefs("snapshot", "create", "/limits", "one")
    os.rename(f"{top}/film/scene", f"{top}/scene")
    os.truncate(f"{top}/long", 1 << 19)
    put(f"{top}/short", os.urandom(4 << 20))
    demo.claudefs("quota", "project", "/limits/film", "7")
    demo.claudefs("quota", "set", "/limits", "bytes=6M")
    demo.claudefs("snapshot", "restore", "/limits", "one")
    check(os.listdir(f"{top}/film") == ["scene"] and not os.path.exists(f"{top}/scene"), "the scene is back")
    check({name: os.path.getsize(f"{top}/{name}") for name in lengths} == lengths, "the lengths are back")


def planted(demo, mnt):
    """A user has taken the names of a file and a directory that are gone, and keeps both open."""
    top, victim, user = f"{mnt}/shared", 1000, 1001
    demo.claudefs("volume", "create", "/shared")
    os.mkdir(f"{top}/dir", 0o700)
    for name in ("file", "dir/inner", "edited", "begun"):
        put(f"{top}/{name}", b"secret")
        os.chmod(f"{top}/{name}", 0o600)
    for name in ("file", "dir", "edited", "begun"):
        os.chown(f"{top}/{name}", victim, victim)
    demo.claudefs("snapshot", "create", "/shared", "one")
    shutil.rmtree(f"{top}/dir")
    os.mkdir(f"{top}/dir", 0o700)
    os.chown(f"{top}/dir", user, user)
    for name, owner, mode in (("file", user, 0o600), ("edited", victim, 0o600), ("begun", 0, 0o700)):
        os.unlink(f"{top}/{name}")
        put(f"{top}/{name}", b"")
        os.chown(f"{top}/{name}", owner, owner)
        os.chmod(f"{top}/{name}", mode)
    fds = {name: os.open(f"{top}/{name}", os.O_RDONLY) for name in ("file", "dir", "edited", "begun")}
    demo.claudefs("snapshot", "restore", "/shared", "one")
    same(tree(top), tree(f"{top}/.snapshots/one"), "names that a user had taken")
    seen = {name: outcome(os.listdir, fd) if name == "dir" else os.pread(fd, 9, 0) for name, fd in fds.items()}
    for fd in fds.values():
        os.close(fd)
    check(seen["file"] == b"" and seen["dir"] != ["inner"], f"his descriptors show nothing: {seen}")
    check(seen["edited"] == seen["begun"] == b"secret", f"what an editor or a restore has made stays: {seen}")


def private(demo, mnt):
    """A file gets the mode 0600 while it is restored. That may be all that has to change."""
    file = f"{mnt}/shared/file"
    demo.claudefs("snapshot", "create", "/shared", "two")
    os.chmod(file, 0o644)
    text = demo.claudefs("snapshot", "restore", "/shared/file", "two")
    check(stat.S_IMODE(os.stat(file).st_mode) == 0o600 and "1 changed" in text, f"the change is told: {text}")


def refusals(demo, top):
    before = tree(top)
    demo.claudefs("snapshot", "restore", "/home", "none", ok=(66,))
    demo.claudefs("snapshot", "restore", "/home/none", "one", ok=(66,))
    demo.claudefs("snapshot", "restore", "/home/none/below", "one", ok=(66,))
    key = f"{demo.scratch}/lab.key"
    demo.claudefs("key", "add", "lab", key)
    demo.claudefs("snapshot", "restore", "/home", "one", ok=(77,), env={**os.environ, "CLAUDEFS_KEY": key})
    os.unlink(f"{top}/large")
    demo.claudefs("volume", "set", "/home", "retain=600s")
    demo.claudefs("snapshot", "restore", "/home/large", "one", ok=(77,))
    before = {name: row for name, row in before.items() if name not in (".", "large", "d1/linked")}
    found = tree(top)
    same({name: found.get(name) for name in before}, before, "nothing has happened")
    check("large" not in found, "in a volume that is retained, a file does not come back")


def full():
    """What comes back shares the blocks that the snapshot keeps. So a full cluster is taken back, too."""
    demo = Cluster(nodes=2, size="1G")
    file, filler = f"{demo.mnt}/home/file", f"{demo.mnt}/filler"
    demo.claudefs("volume", "create", "/home")
    noise = os.urandom(1 << 20)

    def write(mode, first):
        with open(file, mode) as out:
            out.writelines(struct.pack("<Q", first + number) + noise[8:] for number in range(150))

    write("wb", 0)
    demo.claudefs("snapshot", "create", "/home", "one")
    noise = os.urandom(1 << 20)
    write("r+b", 150)
    with contextlib.suppress(OSError), open(filler, "wb", buffering=0) as out:
        while True:
            out.write(noise)
    demo.claudefs("snapshot", "restore", "/home", "one")
    run("cmp", file, f"{demo.mnt}/home/.snapshots/one/file")
    demo.down()


def running(demo):
    """A program that runs gets its mode back, but no other bytes."""
    path = f"{demo.mnt}/programs/cat"
    demo.claudefs("volume", "create", "/programs")
    shutil.copy(shutil.which("cat"), path)
    for snapshot in "short", "long":
        demo.claudefs("snapshot", "create", "/programs", snapshot)
        with open(path, "ab") as file:
            file.write(b"more")
    os.truncate(path, os.path.getsize(path) - 4)
    os.chmod(path, 0o700)
    with subprocess.Popen([path], stdin=subprocess.PIPE):
        demo.claudefs("snapshot", "restore", "/programs", "long")
        before = tree(path)
        for what in "/programs", "/programs/cat":
            said = complaint(74, CLAUDEFS, "snapshot", "restore", what, "short", "--dir", demo.dir, env=demo.env)
            check("busy" in said and tree(path) == before, f"{what}, with a program that runs: {said}")
    demo.claudefs("snapshot", "restore", "/programs", "short")
    run("cmp", path, shutil.which("cat"))


def test():
    full()
    demo = Cluster()
    top = f"{demo.mnt}/home"
    demo.claudefs("volume", "create", "/home")
    fill(top)
    demo.claudefs("snapshot", "create", "/home", "one")
    whole(demo, top)
    parts(demo, top)
    in_the_way(demo, top)
    became_volume(demo, f"{demo.mnt}/outer")
    stopped(demo, top)
    clone(demo, demo.mnt)
    limits(demo, demo.mnt)
    planted(demo, demo.mnt)
    private(demo, demo.mnt)
    running(demo)
    refusals(demo, top)
    demo.down()
    note(demo.claudefs("fsck", "--dir", demo.dir).strip().splitlines()[-2])


main(test)
