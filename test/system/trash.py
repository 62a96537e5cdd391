# SPDX-License-Identifier: MIT
"""The trash, as people use it: rm -r by mistake, and back."""
import filecmp
import os
import shutil
import subprocess

from cluster import CLAUDEFS, Cluster, as_user, check, main, note, put, read, run, wait_for

SOURCE = os.path.join(os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__)))), "src", "base")


def listed(demo, path):
    """Paths in the trash."""
    return [line.split(None, 4)[4] for line in demo.claudefs("trash", "ls", path).splitlines()[1:]]


def files(demo, home):
    """Versions of one file, and what is in the way."""
    for text in (b"first", b"second"):
        put(f"{home}/new", text)
        os.rename(f"{home}/new", f"{home}/thesis")
    os.unlink(f"{home}/thesis")
    check(listed(demo, "/home") == ["/home/thesis"] * 2, "a replaced file is in the trash, and a removed one")
    demo.claudefs("trash", "restore", "/home/thesis")
    check(read(f"{home}/thesis") == b"second", "the newest comes back first")
    demo.claudefs("trash", "restore", "/home/thesis", ok=(73,))  # there is one now
    check(read(f"{home}/thesis") == b"second", "and is not replaced by an older one")
    demo.claudefs("trash", "restore", "/home/thesis", "/home/older")
    check(read(f"{home}/older") == b"first", "which comes back under another name")
    demo.claudefs("trash", "restore", "/home/thesis", ok=(66,))
    check(listed(demo, "/home") == [], "then the trash is empty")


def tree(demo, home):
    """rm -r, while a program has a file open."""
    shutil.copytree(SOURCE, f"{home}/project/src")
    large = os.urandom(9 << 20)
    put(f"{home}/project/large", large)
    with open(f"{home}/project/large", "rb") as file:
        run("rm", "-r", f"{home}/project")
        check(file.read() == large, "a program reads on")
    check("/home/project/src/list.h" in listed(demo, "/home/project/src"), "what was below it has its path")
    demo.claudefs("trash", "restore", "/home/project")
    compared = filecmp.dircmp(SOURCE, f"{home}/project/src")
    check(not compared.left_only and not compared.right_only and not compared.diff_files, "the tree is back")
    check(read(f"{home}/project/large") == large, "with all bytes")
    run("sh", "-c", f"rm -r {home}/project/*")
    demo.claudefs("trash", "restore", "/home/project")
    check(sorted(os.listdir(f"{home}/project")) == ["large", "src"], "rm * is undone, too")
    run("sh", "-c", f"rm -r {home}/project/src/*")  # as a restore leaves it that is killed after its first level
    text = demo.claudefs("trash", "restore", "/home/project")
    check(sorted(os.listdir(f"{home}/project/src")) == sorted(os.listdir(SOURCE)), f"a level down: {text}")
    os.symlink("project", f"{home}/latest")
    os.unlink(f"{home}/project/src/list.h")
    text = demo.claudefs("trash", "restore", "/home/latest/src")
    check(os.path.exists(f"{home}/project/src/list.h"), f"by a path with a symbolic link: {text}")


def deep(demo, home):
    """A tree is too deep for `trash ls` to name all of it."""
    bottom = f"{home}/deep" + "/a" * 400
    os.makedirs(bottom)
    put(f"{bottom}/file", b"1")
    run("rm", "-r", f"{home}/deep")
    text = demo.claudefs("trash", "restore", "/home/deep")
    check(os.path.exists(f"{bottom}/file"), f"all levels are back: {text}")


def names(demo, home):
    """All names of a file come back: those that went with it, and one whose file lives on elsewhere."""
    top = f"{home}/names"
    os.makedirs(f"{top}/sub")
    put(f"{top}/one", b"1")
    put(f"{top}/two", b"2")
    os.link(f"{top}/one", f"{top}/sub/one too")
    os.link(f"{top}/two", f"{home}/two outside")
    shutil.rmtree(top)
    demo.claudefs("trash", "restore", "/home/names")
    check(os.path.samefile(f"{top}/one", f"{top}/sub/one too"), "two names of one file")
    check(os.path.samefile(f"{top}/two", f"{home}/two outside"), "a file that has another name elsewhere")
    check(os.stat(f"{top}/one").st_nlink == 2 and read(f"{top}/one") == b"1", "and it is whole")
    os.unlink(f"{top}/two")
    demo.claudefs("trash", "restore", "/home/names/two")
    check(os.path.samefile(f"{top}/two", f"{home}/two outside"), "one such name alone")
    shutil.rmtree(top)
    os.unlink(f"{home}/two outside")


def escapes(demo, home):
    """A name forges no line, and does not steer the terminal."""
    name, safe = "a\n\x1b[2J", "a\\x0a\\x1b[2J"
    os.mkdir(f"{home}/odd")
    os.symlink(name, f"{home}/odd/{name}")
    check(demo.claudefs("ls", "cfs:/home/odd") == name + "\n", "a script gets the name as it is")
    for words, count in ((["ls"], 1), (["ls", "-l"], 2)):
        ours, its = os.openpty()
        with open(ours, "rb", buffering=0) as screen, open(its, "wb") as terminal:
            subprocess.run([CLAUDEFS, *words, "cfs:/home/odd", "--dir", demo.dir], stdout=terminal, check=True)
            shown = screen.readline().decode()
        check(shown.count(safe) == count, f"{words} at a terminal: {shown!r}")
    os.unlink(f"{home}/odd/{name}")
    text = demo.claudefs("trash", "ls", "/home/odd")
    check(text.endswith(f"/home/odd/{safe}\n"), f"trash ls: {text!r}")


def policy(demo, home):
    check("  24h" in demo.claudefs("volume", "ls") or "  1d" in demo.claudefs("volume", "ls"), "volume ls shows it")
    demo.claudefs("volume", "set", "/home", "trash=0s", ok=(64,))
    os.unlink(f"{home}/older")
    demo.claudefs("volume", "set", "/home", "trash=1s")
    wait_for(lambda: not listed(demo, "/home"), 60, "the end of the second")
    demo.claudefs("volume", "set", "/home", "trash=off")
    os.unlink(f"{home}/thesis")
    check(listed(demo, "/home") == [], "without a trash, removed files are deleted")


def test():
    demo = Cluster()
    home = f"{demo.mnt}/home"
    demo.claudefs("volume", "create", "/home")
    demo.claudefs("volume", "set", "/home", "trash=24h")
    files(demo, home)
    tree(demo, home)
    deep(demo, home)
    names(demo, home)
    escapes(demo, home)
    policy(demo, home)
    demo.down()
    note(demo.claudefs("fsck", "--dir", demo.dir).strip().splitlines()[-2])


main(test)
