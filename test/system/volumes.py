# SPDX-License-Identifier: MIT
"""Volumes: directories with a border that no name crosses."""
import json
import os
import re
import struct
import subprocess
import time

import wire
from calls import handle_of, open_handle
from cluster import CLAUDEFS, Cluster, check, complaint, main, note, put, read, refused, run, wait_for

VOLUME_ADD = 29  # format/rpc_table.h


def listed(demo):
    """{path: row} of the volumes"""
    rows = json.loads(demo.claudefs("volume", "ls", "--json"))["volumes"]
    lines = demo.claudefs("volume", "ls").strip().split("\n")[1:]
    check([line.split()[-1] for line in lines] == [row["path"] for row in rows], "both forms show the same")
    return {row["path"]: row for row in rows}


def half_made(demo, path, snapshot=0):
    """As if volume create, or the clone of that snapshot of the root, had died after its first step."""
    body = struct.pack("<H6xIIQ16xI44x", 88, 0, 0, os.stat(demo.mnt + path).st_ino, snapshot)
    with wire.connect(demo.status()["nodes"][demo.leader() - 1]["addr"], demo.key()) as conn:
        conn.sendall(wire.message(wire.hello(bytes(16), level=2), version=2))
        conn.recv(4096)
        conn.sendall(wire.message(body, version=2, kind=VOLUME_ADD))
        status = wire.HEADER.unpack_from(conn.recv(4096))[-2]
        check(status == 0, f"VOLUME_ADD: {status}")
    said = complaint(os.EX_DATAERR, CLAUDEFS, "volume", "set", path, "trash=1d", "--dir", demo.dir)
    check("half made" in said, f"a setting would protect nothing: {said}")


def on_mounts(demo, mnt):
    """Paths as programs see them, whatever part of the cluster is mounted there. Nobody says which cluster."""
    def ask(*words, cwd=None):
        return run(CLAUDEFS, *words, cwd=cwd)

    os.makedirs(f"{mnt}{mnt}/both")  # the cluster has this very path, too
    ask("volume", "create", f"{mnt}/both")
    check("/both" in listed(demo), "the mount counts")
    check(f"{mnt}/both/.snapshots/one" in ask("snapshot", "create", f"{mnt}/both", "one"), "answers name it likewise")
    check(" one" in ask("snapshot", "ls", ".", cwd=f"{mnt}/both"), "from within")
    check("/both" in ask("volume", "ls", cwd=mnt), "commands without a path ask the cluster that is mounted here")
    os.symlink(f"{mnt}/both", f"{demo.scratch}/link")
    check(" one" in ask("snapshot", "ls", f"{demo.scratch}/link"), "by a link")
    with demo.second_mount("root=/both") as part:
        check(" one" in ask("snapshot", "ls", part), "on a mount of a part")
        ask("volume", "set", part, "trash=1h")
        put(f"{part}/gone", b"x")
        os.unlink(f"{part}/gone")
        check(f"{part}/gone" in ask("trash", "ls", part), "what is not there any more")
        ask("trash", "restore", f"{part}/gone", f"{part}/back")
        check(os.listdir(part) == ["back"], "and a second path")
        os.unlink(f"{part}/back")
    ask("volume", "set", f"{mnt}/both", "trash=off")
    ask("snapshot", "rm", f"{mnt}/both", "one")
    demo.claudefs("snapshot", "create", f"cfs:{mnt}/both", "one", ok=(64,))  # no volume there
    wait_for(lambda: "removed" in run(CLAUDEFS, "volume", "rm", f"{mnt}/both", ok=None), 20, "its end", 0.2)


def volumes(demo):
    """{path: id}"""
    return {path: row["volume"] for path, row in listed(demo).items()}


def refusal(demo, *settings):
    """What the command says instead of changing /home."""
    done = subprocess.run([CLAUDEFS, "volume", "set", "/home", *settings, "--dir", demo.dir],
                          capture_output=True, text=True, check=False)
    check(done.returncode != 0, f"{settings} is taken")
    return done.stderr


def policy(demo):
    """What the servers cannot keep is refused, and told when they cannot keep it any more."""
    check("M+1 copies" in refusal(demo, "redundancy=4+5"), "it says why M is 4 at most")
    text = refusal(demo, "redundancy=2+4")
    check("needs 9 servers" in text and "copies raise 5" in text and "redundancy=mirror:3" in text, text)
    text = refusal(demo, "redundancy=4+2")
    check("needs 6 servers, and there are 3" in text and "redundancy=mirror:3" in text, text)
    refusal(demo, "compress=lz4", "redundancy=x")
    check(listed(demo)["/home"]["compress"] == "off", "nothing is set if one setting is bad")
    text = demo.claudefs("volume", "set", "/home", "compress=auto")
    check("lz4 and later by zstd" in text and listed(demo)["/home"]["compress"] == "auto", text)
    text = demo.claudefs("volume", "set", "/home", "compress=lz4")
    check("compressed by lz4, when they have not changed for 1d" in text and "by default, with 3" in text, text)
    text = demo.claudefs("volume", "set", "/home", "pack_after=never")
    check("not compressed, because of pack_after=never" in text, text)
    text = demo.claudefs("volume", "set", "/home", "redundancy=2+1", "pack_after=10m", "compress=zstd", "dedup=on")
    check("no place to rebuild" in text and "not packed" not in text, text)
    rows = listed(demo)
    for path in ("/home", "/home/alice"):
        row = [rows[path][name] for name in ("redundancy", "copies", "pack_after_s", "compress", "dedup")]
        check(row == ["2+1", 2, 600, "zstd", True], f"{path}: {row}")
    chosen = {path: row["redundancy_from"] for path, row in rows.items()}
    check(chosen == {"/": "default", "/home": "itself", "/home/alice": "volume 1"}, f"{chosen}")
    check(rows["/"]["pack_after_s"] is None, "what is around it is not packed")
    demo.kill(3)
    told = "volume 1: 2+1 needs 3 servers, 2 are there"
    demo.wait_status(lambda status: any(told in reason for reason in status["reasons"]), 10, "status to tell")
    demo.claudefs("volume", "set", "/home", "redundancy=mirror:3")  # it may come back
    demo.start(3)
    demo.wait_ok(30)
    demo.claudefs("volume", "set", "/home", "redundancy=inherit", "pack_after=inherit", "compress=inherit",
                  "dedup=inherit")
    row = listed(demo)["/home"]
    check([row["redundancy"], row["pack_after_s"], row["dedup"]] == ["2 copies", None, False], f"as around it: {row}")


def more_copies(demo, mnt, data):
    """The number of copies changes while two mounts use the files."""
    for text in ("redundancy=mirror:6", "redundancy=mirror:0", "copies=3", "colour=red"):
        demo.claudefs("volume", "set", "/home", text, ok=(64,))
    demo.claudefs("volume", "set", "/home/file", "redundancy=mirror:3", ok=(64,))  # no volume begins there
    with demo.second_mount() as other, open(f"{mnt}/home/grows", "wb", buffering=0) as grows:
        demo.claudefs("volume", "set", "/home", "redundancy=mirror:3")
        while any(row["moving"] for row in json.loads(demo.claudefs("volume", "ls", "--json"))["volumes"]):
            for _ in range(5):  # the command costs much more than these
                grows.write(data[:100000])
                size = os.stat(f"{other}/home/grows").st_size
                check(size == grows.tell(), f"the other mount sees {size} of {grows.tell()} bytes")
                check(read(f"{other}/home/file") == data, "a file that moves has its bytes")
                time.sleep(0.1)
        copies = [row["copies"] for row in listed(demo).values()]
        check(copies == [2, 3, 3], f"a volume has as many copies as the one around it: {copies}")
        check(read(f"{other}/home/file") == data, "a file that has moved has its bytes")
        check(read(f"{other}/home/grows") == data[:100000] * (grows.tell() // 100000),
              "and one that grew meanwhile")
    os.unlink(f"{mnt}/home/grows")


def borders(demo, mnt, data):
    """Nothing is linked or moved out of a volume, and programs get along with that."""
    inside, outside = f"{mnt}/home/file", f"{mnt}/file"
    put(inside, data)
    check(refused(os.rename, inside, outside) == "EXDEV", "a move out of a volume is refused")
    check(refused(os.link, inside, outside) == "EXDEV", "and a link")
    os.mkdir(f"{mnt}/dir")
    check(refused(os.rename, f"{mnt}/dir", f"{mnt}/home/dir") == "EXDEV", "and a move into it")
    nameless = os.open(f"{mnt}/home", os.O_TMPFILE | os.O_RDWR)
    check(refused(os.link, f"/proc/self/fd/{nameless}", f"{mnt}/named") == "EXDEV",
          "and a name outside for a file that was made without one")
    os.close(nameless)
    subprocess.run(["mv", inside, outside], check=True)
    check(read(outside) == data and not os.path.exists(inside), "mv copies")
    subprocess.run(["mv", outside, inside], check=True)
    check(refused(os.rmdir, f"{mnt}/home/alice") == "EBUSY", "rmdir takes no volume away")
    check(refused(os.rename, f"{mnt}/home/alice", f"{mnt}/alice") == "EXDEV", "its place is fixed")
    os.mkdir(f"{mnt}/home/empty")
    check(refused(os.rename, f"{mnt}/home/empty", f"{mnt}/home/alice") == "EBUSY",
          "another directory does not take its place")
    os.rename(f"{mnt}/home/alice", f"{mnt}/home/anna")
    check(volumes(demo) == {"/": 0, "/home": 1, "/home/anna": 2}, "it may get another name")
    os.rename(f"{mnt}/home/anna", f"{mnt}/home/alice")


def by_key(demo, mnt):
    """A key for one volume opens that, and nothing else."""
    key = os.path.join(demo.scratch, "alice.key")
    demo.claudefs("key", "add", "alice", key, "--volume", "/home/alice")
    demo.claudefs("key", "add", "bob", key + "2", "--volume", "/dir", ok=(64,))  # it is no volume
    check("volume=2" in demo.claudefs("key", "ls"), "key ls says so")
    put(f"{mnt}/home/alice/hers", b"x")
    put(f"{mnt}/home/others", b"y")
    with demo.second_mount(key=key) as alone:
        check(sorted(os.listdir(alone)) == ["hers", "large"], f"she sees {os.listdir(alone)}")
        put(f"{alone}/new", b"z")
        for path in ("home/others", "home", "dir"):
            why = refused(open_handle, handle_of(f"{mnt}/{path}"), alone)
            check(why in ("ESTALE", "EACCES"), f"a file handle leads to /{path}: {why}")
    check(read(f"{mnt}/home/alice/new") == b"z", "what she made is there")
    os.unlink(f"{mnt}/home/alice/new")
    os.unlink(f"{mnt}/home/alice/hers")


def with_all_files(demo, mnt):
    key = os.path.join(demo.scratch, "plain.key")
    demo.claudefs("key", "add", "plain", key)
    os.mkdir(f"{mnt}/old")
    for path in ("/old", "/new"):
        demo.claudefs("volume", "create", path, ok=(77,), env={**os.environ, "CLAUDEFS_KEY": key})
    check({"old", "new"} & set(os.listdir(mnt)) == {"old"}, "after a refusal it is as it was")
    for path in ("/outer", "/outer/inner"):
        demo.claudefs("volume", "create", path)
    put(f"{mnt}/outer/inner/file", b"x")
    demo.claudefs("volume", "rm", "-r", "/outer/inner", ok=(77,), env={**os.environ, "CLAUDEFS_KEY": key})
    shown = [line.split()[-1] for line in demo.claudefs("volume", "ls", "/outer").splitlines()[1:]]
    check(shown == ["/outer", "/outer/inner"], f"volume ls PATH shows {shown}")
    check("the root of" in complaint(64, CLAUDEFS, "volume", "rm", "/", "--dir", demo.dir), "the root stays")
    for name in "az":
        put(f"{mnt}/outer/{name}", b"x")
    text = complaint(74, CLAUDEFS, "volume", "rm", "-r", "/outer", "--dir", demo.dir)
    check(sorted(os.listdir(f"{mnt}/outer")) == ["a", "inner", "z"], "a refused volume rm -r deletes nothing")
    check("volume /outer/inner lies in it" in text, text)
    check("a volume begins there" in complaint(64, CLAUDEFS, "rm", "-r", "cfs:/outer/inner", "--dir", demo.dir), "rm -r of one")
    os.mkdir(f"{mnt}/plain")
    demo.claudefs("volume", "create", "/plain/inner")
    done = subprocess.run([CLAUDEFS, "rm", "-r", "cfs:/plain", "--dir", demo.dir], capture_output=True, text=True, check=False)
    check("cannot remove /plain/inner\n" in done.stderr, f"rm -r names what stops it: {done.stderr}")
    demo.claudefs("volume", "rm", "/plain/inner")
    os.rmdir(f"{mnt}/plain")
    for twice in ((f"{mnt}/outer/inner/file", "cfs:/outer/inner"), ("cfs:/outer/inner/file", f"{mnt}/outer/inner")):
        check("onto itself" in complaint(64, CLAUDEFS, "cp", *twice, "--dir", demo.dir), "cp knows a file on its mount")
    check(read(f"{mnt}/outer/inner/file") == b"x", "only an admin empties a volume, and only the one that he names")
    at = os.open(f"{mnt}/outer/inner", os.O_RDONLY)
    for _ in range(2100):  # deeper than any path
        os.mkdir("d", dir_fd=at)
        above, at = at, os.open("d", os.O_RDONLY, dir_fd=at)
        os.close(above)
    os.close(at)
    for path in ("/outer/inner", "/outer"):
        demo.claudefs("volume", "rm", "-r", path)
    check(not os.path.exists(f"{mnt}/outer"), "volume rm -r removes the files, too")


def test():
    demo = Cluster(size="1G")
    mnt = demo.mnt
    data = os.urandom(5 << 20) + b"end"
    demo.claudefs("volume", "create", "/home")
    demo.claudefs("volume", "create", "cfs:/home/alice")
    check(volumes(demo) == {"/": 0, "/home": 1, "/home/alice": 2}, "volume ls shows both")
    demo.claudefs("volume", "create", "/home", ok=(73,))  # it is one
    put(f"{mnt}/full", b"x")
    demo.claudefs("volume", "create", "/full", ok=None)
    check(read(f"{mnt}/full") == b"x", "a file does not become a volume")
    borders(demo, mnt, data)

    with demo.second_mount() as other:
        put(f"{other}/home/alice/large", data)
        check(read(f"{mnt}/home/alice/large") == data, "two mounts see the same")
        os.truncate(f"{mnt}/home/alice/large", 1 << 20)
        check(read(f"{other}/home/alice/large") == data[:1 << 20], "after a truncation, too")

    with demo.second_mount("root=/home") as home:
        check(sorted(os.listdir(home)) == sorted(os.listdir(f"{mnt}/home")), "a volume alone is mounted")
        check(os.stat(f"{home}/..").st_ino == os.stat(os.path.dirname(home)).st_ino, "it has no parent")
        put(f"{home}/new", data)
        os.rename(f"{home}/new", f"{home}/alice too")
        check(read(f"{mnt}/home/alice too") == data, "others see what is done there")
        os.unlink(f"{mnt}/home/alice too")
        check(not os.path.exists(f"{home}/alice too"), "and the other way")
        os.mkdir(f"{home}/dir")
        os.rename(f"{home}/dir", f"{home}/empty/dir")
        os.rename(f"{home}/empty/dir", f"{home}/dir")
        os.rmdir(f"{mnt}/home/dir")
        check(refused(os.rmdir, f"{home}/dir") == "ENOENT", "names in the root are forgotten, too")

    on_mounts(demo, mnt)
    by_key(demo, mnt)
    policy(demo)
    more_copies(demo, mnt, data)

    # A directory that is there and empty becomes one; a full one does not.
    os.makedirs(f"{mnt}/later/below")
    text = demo.claudefs("volume", "create", "/later", ok=None)
    check(not re.search("is volume", text), "a full directory stays what it is")
    os.rmdir(f"{mnt}/later/below")
    half_made(demo, "/later")
    demo.claudefs("volume", "create", "/later")
    put(f"{mnt}/later/file", data)
    demo.claudefs("volume", "rm", "/later", ok=None)
    check(read(f"{mnt}/later/file") == data, "a volume with files is not removed")
    os.unlink(f"{mnt}/later/file")
    demo.claudefs("volume", "rm", "/later")
    check(not os.path.exists(f"{mnt}/later"), "an empty one is")
    demo.claudefs("mkdir", "cfs:/half")
    half_made(demo, "/half", snapshot=1)
    said = complaint(os.EX_CANTCREAT, CLAUDEFS, "volume", "create", "/half", "--dir", demo.dir)
    check("claudefs volume rm" in said, f"a half-made clone is in the way: {said}")
    demo.claudefs("volume", "rm", "/half")
    with_all_files(demo, mnt)

    demo.down()
    text = demo.claudefs("fsck")
    note(text.strip().split("\n")[-1])
    demo.up()
    check(read(f"{mnt}/home/file") == data, "the files are there after a restart")
    check(volumes(demo) == {"/": 0, "/home": 1, "/home/alice": 2}, "and the volumes")


main(test)
