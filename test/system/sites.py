# SPDX-License-Identifier: MIT
"""Two sites as people use them: demo clusters with mounts, joined through a relay with 50 ms each way.

The simulator tests the rules of merging. This tests the commands, the real line, and what programs see.
"""
import concurrent.futures
import errno
import fcntl
import os
import re
import subprocess
import tarfile
import tempfile
import time

import cluster
import two_sites
import web
from cluster import CLAUDEFS, as_user, check, error_of, note, run, say, wait_for
from two_sites import Site, at_once, compare, fill

FILES = 150  # each way
LANES = 8
ODD = "odd\x1b[2J\n$(name)"
UNEQUAL = ("own", "mapped")


def settle(*sites):
    two_sites.settle(*sites, step=0.25)  # a look costs a tenth of a second of CPU


def codes(site):
    return [problem["code"] for problem in site.json("site", "status")["problems"]]


def wait_down(site, what):
    begin = time.monotonic()
    site.wait_status(lambda status: "site-down" in status["codes"], 60, what)
    wait_for(lambda: "site-down" in codes(site), begin + 60 - time.monotonic(), what, 0.1)


def conflicts(site):
    return {(found["kind"], found["path"]): found for found in site.json("conflict", "ls")["conflicts"]}


def test_settings(a):
    check(a.status()["site"] is None and "no other site" in a.claudefs("site", "status"), "one cluster has no site")
    for verb in ("pause", "resume", "failover", "forget"):
        a.refuses("no other site", "site", verb)
    for option, value in (("--rate", "1"), ("--schedule", "25:00-06:00"), ("--schedule", "1:00-2:00"),
                          ("--idmap", "1:2:5,3:9:1"), ("--on-conflict", "mail")):
        a.refuses(f"{option} cannot be", "site", "set", option, value)
    a.refuses("root is always sent", "volume", "set", "/", "--send", "off")
    a.refuses("no such value", "volume", "create", "/never", "--send", "sideways")
    check(not os.path.exists(a.path("never")), "a wrong option makes no volume")
    a.claudefs("site", "set", "--rate", "10M", "--schedule", "22:00-06:30")
    settings = a.json("site", "status")["settings"]
    check((settings["rate_bytes_per_s"], settings["schedule"]) == (10 << 20, "22:00-06:30"), f"{settings}")
    for hook, warns in (("/no/such", True), ("/etc/passwd", True), ("/etc", True), ("/bin/true", False)):
        check(("cannot run" in a.claudefs("site", "set", "--on-conflict", hook)) == warns, f"the warning for {hook}")
    check("user 5000 of the other site is root" in a.claudefs("site", "set", "--idmap", "0:5000:1"), "root moves")
    a.claudefs("site", "set", "--rate", "none", "--schedule", "always", "--on-conflict", "none", "--idmap", "none")
    a.refuses("on no mount", "info", "/etc/passwd")
    check("send=in" in run(CLAUDEFS, "explain", "EROFS"), "explain names one-way volumes")
    path = os.path.join(a.scratch, "bundle.tar")
    a.claudefs("support", "bundle", path)
    with tarfile.open(path) as archive:
        mounts = [archive.extractfile(name).read() for name in archive.getnames() if re.search(r"mount\d+/set", name)]
    check(len(mounts) == 1 and a.mnt.encode() in mounts[0], f"a bundle has its own cluster's mounts only: {mounts}")


def test_join(a, b, stranger):
    """Returns the relay."""
    fill(a.path("before"), 30, 1)
    b.claudefs("site", "set", "--idmap", "u:1000:5000:10,g:100:600:1")
    token, relay = a.invite()
    there = "@" + ",".join(relay.addresses)
    check("an invitation is open" in a.claudefs("site", "status"), "status tells of an invitation")
    stranger.refuses("is it running?", "site", "join", token + "@127.0.0.1:9")
    prefix, its_cluster, secret, authority, after = token.split(".")
    stranger.refuses("not TOKEN@ADDR", "site", "join", token)
    stranger.refuses("token is wrong", "site", "join", f"{prefix}.{its_cluster}.{secret[::-1]}.{authority}.{after}{there}")
    stranger.refuses("not the cluster of the token", "site", "join",
                     f"{prefix}.{its_cluster}.{secret}.{authority[::-1]}.{after}{there}")
    a.refuses("made the token itself", "site", "join", token + there)
    b.write("file", b"")
    b.refuses("has files", "site", "join", token + there)
    os.unlink(b.path("file"))
    with tempfile.TemporaryFile("w+") as pasted:
        print(token + there, file=pasted, flush=True)
        pasted.seek(0)
        b.claudefs("site", "join", "-", stdin=pasted)
    stranger.refuses("another site has joined", "site", "join", token + there)
    a.refuses("has one already", "site", "invite")
    a.refuses("name them on the other one", "site", "set", "--addresses", "127.0.0.1:1")
    check(a.json("site", "status")["invitation_s"] is None, "an invitation that was used is not open")
    settle(a, b)
    compare(a, b)
    for site in (a, b):
        web.eventually(lambda: check("site      line up" in site.claudefs("status", ok=(0, 1)), "status has a line"))
        web.eventually(lambda: check(site.status()["site"]["lag_bytes"] == 0, "status says that nothing waits"))
    return relay


def test_second_user(a):
    key = os.path.join(a.scratch, "user.key")
    a.claudefs("key", "add", "user", key, "--squash", "root")
    for argv in (("pause",), ("failover", "--force"), ("status", "--unsent"), ("set", "--on-conflict", "/bin/true")):
        a.refuses("not an admin's", "site", *argv, CLAUDEFS_KEY=key)
    return key


def test_volumes(a, b):
    a.claudefs("volume", "create", "/one-way", "--send", "out")
    a.claudefs("volume", "create", "/own", "--send", "off")
    b.claudefs("volume", "create", "/no-locks")
    b.claudefs("volume", "set", "/no-locks", "--locks", "refuse")
    a.write("one-way/file", b"from a")
    a.write("own/file", b"stays on a")
    b.write("no-locks/file", b"")
    a.write("mapped", b"")
    os.chown(a.path("mapped"), 1003, 100)
    settle(a, b)
    for site, way in ((a, "out"), (b, "in")):
        found = {v["path"]: (v["send"], v["locks"]) for v in site.json("volume", "ls")["volumes"]}
        check(found == {"/": ("both", "local"), "/one-way": (way, "local"), "/own": ("off", "local"),
                        "/no-locks": ("both", "refuse")}, f"the volumes of {site.name}: {found}")
        for name, error in (("no-locks/file", errno.ENOLCK), ("one-way/file", 0)):
            with open(site.path(name), "rb") as file:
                for lock in (fcntl.flock, fcntl.lockf):
                    check(error_of(lambda: lock(file, fcntl.LOCK_SH)) == error, f"a lock of {name} on {site.name}")
    check("send=in locks=local" in b.claudefs("volume", "ls"), "volume ls shows the way")
    check(b.read("one-way/file") == b"from a", "a one-way volume arrives")
    for change in (lambda: b.write("one-way/file", b"x"), lambda: b.write("one-way/new", b"x"),
                   lambda: os.unlink(b.path("one-way/file")), lambda: os.chmod(b.path("one-way/file"), 0)):
        check(error_of(change) == errno.EROFS, "only the sender changes a one-way volume")
    a.write("no-locks/image", bytes(1 << 16))
    settle(a, b)
    image = open(b.path("no-locks/image"), "r+b", buffering=0)
    try:
        os.pwrite(image.fileno(), bytes(9), 5000)
        a.claudefs("volume", "set", "/no-locks", "send=out")
        wait_for(lambda: error_of(lambda: os.chmod(b.path("no-locks/file"), 0o644)) == errno.EROFS, 30, "b to receive only")
        wait_for(lambda: all(error_of(lambda: os.pwrite(image.fileno(), bytes(9), 5000)) == errno.EROFS
                             for _ in range(10)), 10, "an open file to become read-only")
        check(error_of(lambda: os.pwrite(image.fileno(), b"late", 5000)) == errno.EROFS, "it stays read-only")
    finally:
        error_of(image.close)  # it may tell of a write that came before the mount knew
    check(b.read("no-locks/image") == bytes(1 << 16), "a write that is refused changes nothing")
    a.claudefs("volume", "set", "/no-locks", "send=both")
    wait_for(lambda: error_of(lambda: os.chmod(b.path("no-locks/image"), 0o644)) == 0, 30, "b to write again")
    check(os.listdir(b.path("own")) == [], "a volume that is off arrives empty")
    b.write("own/file", b"stays on b")
    owner = os.stat(b.path("mapped"))
    check((owner.st_uid, owner.st_gid) == (5003, 600), f"owners are translated: {owner}")
    os.chown(b.path("mapped"), 5009, 7)
    settle(b)
    owner = os.stat(a.path("mapped"))
    check((owner.st_uid, owner.st_gid) == (1009, 7), f"owners are translated back: {owner}")
    check(a.read("own/file") == b"stays on a", "each site has its own files in a volume that is off")


def make_conflicts(a, b):
    """The changes of a lose. Returns the directory in which the hook notes its calls."""
    calls, hook = os.path.join(a.scratch, "calls"), os.path.join(a.scratch, "hook")
    os.mkdir(calls)
    with open(hook, "w", encoding="ascii") as file:
        file.write(f'#!/bin/sh\n{{ printf "%s|" "$CLAUDEFS_PATH"; cat; }} >{hook}.new\n'
                   f'mv {hook}.new "{calls}/$CLAUDEFS_CONFLICT"\n')
    os.chmod(hook, 0o755)
    a.claudefs("site", "set", "--on-conflict", hook)
    os.mkdir(a.path("home"))
    os.mkdir(a.path("one-way/.conflicts"))  # anybody's
    os.chown(a.path("one-way/.conflicts"), 1234, 1234)
    for name in ("home/text", "attrs", "moves"):
        a.write(name, b"old")
    settle(a)
    a.claudefs("site", "pause")
    wait_for(lambda: codes(b) == ["site-paused"], 30, "the other site to hear of the pause", 0.2)
    b.refuses("resume there", "site", "resume")
    for site, mode in ((a, 0o600), (b, 0o664)):
        site.write("home/text", b"by " + site.name.encode())
        site.write("no-locks/" + ODD, site.name.encode())
        os.rename(site.path("moves"), site.path("home/moved-" + site.name))
        os.chmod(site.path("attrs"), mode)
        os.setxattr(site.path("attrs"), "user." + site.name, b"1")
        os.utime(site.path("attrs"), ns=(mode, mode))
    status = a.json("site", "status")
    waiting = {volume["path"] for volume in status["volumes"] if volume["out"]["lag_bytes"]}
    check(waiting == {"/", "/no-locks"} and status["lag_bytes"] > 0 and status["out"]["lag_s"] > 0, f"{status}")
    a.claudefs("site", "resume")
    settle(a, b)
    return calls


def test_conflicts(a, b, user_key):
    calls = make_conflicts(a, b)
    found = conflicts(a)
    check(set(found) == {("write", "/home/text"), ("create", "/no-locks/" + ODD), ("rights", "/attrs"),
                         ("xattrs", "/attrs"), ("times", "/attrs"), ("rename", "/home/moved-a")},
          f"the conflicts: {list(found)}")
    check(conflicts(b) == found, "both sites have the same reports")
    text, odd = found["write", "/home/text"], found["create", "/no-locks/" + ODD]
    check(a.read("home/text") == b"by b" and b.read(text["kept_path"][1:]) == b"by a", "the loser is kept")
    shown = a.claudefs("conflict", "ls") + a.claudefs("conflict", "show", odd["id"])
    check("odd\\x1b[2J\\x0a$(name)" in shown and "\x1b" not in shown, f"control characters are escaped: {shown!r}")
    check(a.json("conflict", "show", text["id"])["loser"]["bytes"] == 4, "show describes the loser")
    check([site.json("conflict", "show", text["id"])["won"] for site in (a, b)] == ["there", "here"], "and who won")
    check("now at  /home/moved-b" in b.claudefs("conflict", "show", found["rename", "/home/moved-a"]["id"]),
          "and where a file is that both have moved")
    web.eventually(lambda: check("site-conflicts" in a.status()["codes"], "status warns of conflicts"))

    wait_for(lambda: set(os.listdir(calls)) == {its["id"] for its in found.values()}, 30, "a call for each conflict")
    with open(os.path.join(calls, odd["id"]), encoding="ascii") as file:
        check(file.read().startswith(f"{odd['path']}|conflict: {odd['id']}\nkind: create\n"), "the hook is told all")
    pages = web.pages(a).values()

    def count():
        metrics = [web.Metrics(page + "metrics") for page in pages]
        check(max(its.sum("cluster_conflicts") for its in metrics) == len(found) ==
              sum(its.sum("site_conflicts_total") for its in metrics), "the metrics count the conflicts")
        check(sum(its.sum("site_line_bytes_total", way="in") for its in metrics) > 0, "and the bytes")
        for name in ("cluster_site_down", "cluster_site_stuck", "cluster_site_lag_seconds", "cluster_site_lag_bytes"):
            check({value for its in metrics for value in its.values(name)} == {0}, f"{name} is 0")
        page = web.get(next(iter(pages)) + "status.json")[1]
        check(f'"conflicts":{len(found)}' in page and "home" not in page and "hook" not in page,
              "the page has their number, and no path")
    web.eventually(count)

    a.refuses("squash", "conflict", "ls", CLAUDEFS_KEY=user_key)
    top = os.open(a.mnt, os.O_RDONLY)
    check(as_user(1234, [], lambda: {"error": error_of(lambda: os.open(".conflicts", os.O_RDONLY, dir_fd=top))})() ==
          {"error": errno.EACCES}, "another user does not see losers")
    os.close(top)
    report = text["kept_path"][1:].removesuffix("/home/text") + ".txt"
    os.utime(b.path(report), (1000, 1000))  # the restore makes it young again
    test_restore(a, b, found)

    forged = os.path.dirname(report) + "/000000000001.txt"
    a.write(forged, a.read(report))
    a.refuses("no such conflict", "conflict", "show", "000000000001")
    os.unlink(a.path(forged))
    a.refuses("which conflicts", "conflict", "drop")
    check(a.json("conflict", "drop", "--older-than", "1h")["dropped"] == [], "new conflicts are not old")
    os.utime(a.path(odd["kept_path"][1:].removesuffix("/" + ODD) + ".txt"), (1000, 1000))
    check(a.json("conflict", "drop", "--older-than", "1h")["dropped"] == [odd["id"]], "an old one is")

    a.claudefs("site", "pause")
    check(a.json("conflict", "drop", text["id"])["dropped"] == [text["id"]], "one is dropped")
    b.claudefs("conflict", "restore", text["id"])
    a.claudefs("site", "resume")
    settle(a, b)
    check(("write", "/home/text") in conflicts(a) and a.read(text["kept_path"][1:]) == b"by a",
          "a restore outlives a drop on the other site, with its report")

    a.claudefs("volume", "set", "/", "--send", "out")
    settle(a)
    for verb in ("drop", "restore"):
        b.refuses("run this on the other site", "conflict", verb, text["id"])
    a.claudefs("volume", "set", "/", "--send", "both")
    left = conflicts(a)
    check(len(a.json("conflict", "drop", "--all")["dropped"]) >= len(left) >= len(found) - 1, "all are dropped")
    settle(a)
    check(os.listdir(b.path(".conflicts")) == [], "they are gone on the other site, too")
    wait_for(lambda: codes(b) == [], 30, "the warning to end", 0.2)


def test_restore(a, b, found):
    text, odd = found["write", "/home/text"], found["create", "/no-locks/" + ODD]
    os.rename(b.path("home"), b.path("elsewhere"))
    os.symlink("elsewhere", b.path("home"))
    b.refuses("cannot restore", "conflict", "restore", text["id"])
    check(b.read("elsewhere/text") == b"by b", "restore follows no symbolic link")
    os.unlink(b.path("home"))
    os.rename(b.path("elsewhere"), b.path("home"))
    b.write("home/text", b"today")
    check("changed after the conflict" in b.claudefs("conflict", "restore", text["id"]), "restore warns of newer work")
    b.refuses("cannot restore", "conflict", "restore", odd["id"], "--to", "/no-locks/file")
    b.claudefs("conflict", "restore", odd["id"], "--to", b.path("no-locks/other"))
    shown = b.claudefs("conflict", "show", odd["id"])
    check("it was restored" in shown and "swap" not in shown, f"there is nothing left to swap: {shown}")

    def attributes(site):
        status = os.stat(site.path("attrs"))
        return status.st_mode & 0o7777, os.listxattr(site.path("attrs")), status.st_mtime_ns

    for kind, after in (("rights", (0o600, ["user.b"], 0o664)), ("xattrs", (0o600, ["user.a"], 0o664)),
                        ("times", (0o600, ["user.a"], 0o600)), ("rights", (0o664, ["user.a"], 0o600))):
        b.claudefs("conflict", "restore", found[kind, "/attrs"]["id"])
        check(attributes(b) == after, f"after a restore of {kind}: {attributes(b)}")
    settle(b)
    check(attributes(a) == attributes(b), "restored attributes travel")
    check((a.read("home/text"), a.read(text["kept_path"][1:])) == (b"by a", b"today"), "restore keeps the winner")
    check((a.read("no-locks/other"), a.read("no-locks/" + ODD)) == (b"a", b"b"), "--to leaves the winner alone")


def test_cut(a, b, relay):
    at_once(lambda: fill(a.path("from-a"), FILES, 2, lambda: relay.cut(silently=False)),
            lambda: fill(b.path("from-b"), FILES, 3))
    for site in (a, b):
        wait_down(site, f"{site.name} to miss the line")
        status = site.json("site", "status")
        check(status["lag_bytes"] != 0 and not status["in"]["known"], f"a cut line never has a lag of 0: {status}")
    relay.mend()
    settle(a, b)
    check(conflicts(a) == {}, "different files do not conflict")
    note(f"{compare(a, b, UNEQUAL)} entries are equal after a cut")


def mptcp_handshakes():
    """That callers in this network namespace have completed. None: the kernel has no MPTCP, or it is off."""
    try:
        with open("/proc/sys/net/mptcp/enabled", encoding="ascii") as file:
            if file.read().strip() != "1":
                return None
    except FileNotFoundError:
        return None
    with open("/proc/net/netstat", encoding="ascii") as file:
        names, values = (line.split() for line in file if line.startswith("MPTcpExt:"))
    count = dict(zip(names, values)).get("MPCapableSYNACKRX")
    return count and int(count)


def check_without_majority(site):
    """Both commands end, and say what they do not know."""
    def ask(*argv):
        return subprocess.run([CLAUDEFS, *argv, "--dir", site.dir], env=site.env, capture_output=True, text=True,
                              timeout=50, check=False)

    both = at_once(lambda: ask("site", "status"), lambda: ask("status"))
    for done, words in zip(both, ("did not say in time", "a majority is needed")):
        check(words in done.stdout and "client-timeout" not in done.stderr, f"{done}")


def feed_readers(site):
    return {act["role"] for act in site.audit() if act["act"] in ("feed_list", "feed_get")}


def test_failover(a, b, c):
    check("nothing to resume" in b.claudefs("site", "resume"), "resume says what it has not done")
    shown = a.claudefs("stats")
    check("site_turn" in shown and "_wait " not in shown, f"requests that wait on purpose are not slow ones: {shown}")
    b.refuses("still answers", "site", "failover")
    b.claudefs("site", "failover", "--force")
    wait_for(lambda: codes(a) == ["site-alone"], 30, "the other site to hear of the failover", 0.1)
    a.refuses("has failed over", "site", "resume")
    b.write("one-way/meanwhile", b"by b")
    check(codes(b) == ["site-alone"], "status warns after a failover")
    b.claudefs("site", "resume")
    settle(b)
    check(a.read("one-way/meanwhile") == b"by b", "there is a way back")
    check(error_of(lambda: b.write("one-way/new", b"")) == errno.EROFS, "and the volume is one-way again")

    a.kill_all([2, 3])
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        asked = pool.submit(check_without_majority, a)
        test_new_site(b, c)
        asked.result()


def test_new_site(b, c):
    b.refuses("still counts", "site", "forget")
    wait_down(b, "b to miss the lost site")
    b.claudefs("site", "failover")
    b.claudefs("site", "set", "--idmap", "none")
    b.write("one-way/file", b"after the failover")
    invited, before = b.claudefs("site", "invite"), mptcp_handshakes()
    check("send=out" in invited and "  /one-way\n" in invited, f"invite names what was received: {invited}")
    c.claudefs("site", "join", re.search(r"claudefs site join (\S+)", invited).group(1))  # no relay: that speaks TCP
    at_once(lambda: fill(b.path("later-b"), FILES // 3, 4), lambda: fill(c.path("later-c"), FILES // 3, 5))
    settle(b, c)
    note(f"{compare(b, c, ['own'])} entries are equal on a third site")
    check(conflicts(c) == {}, "filling a site makes no conflict")
    check(before is None or mptcp_handshakes() >= before + LANES, "the line uses MPTCP")
    b.write("one-way/file", b"the survivor goes on")
    check(error_of(lambda: c.write("one-way/new", b"")) == errno.EROFS, "the new site receives what the survivor did")
    b.claudefs("site", "forget", "--force")
    check(b.status()["site"] is None, "a site can be forgotten")
    wait_for(lambda: "site-refused" in codes(c), 60, "the forgotten site to be shut out", 0.1)
    c.write("home/text", b"only here")
    os.unlink(c.path("attrs"))
    unsent = sorted(c.claudefs("site", "status", "--unsent").splitlines())
    check(unsent == ["changed  /home/text", "removed  /attrs"], f"it can tell what it has not sent: {unsent}")
    roles = feed_readers(b) | feed_readers(c)
    check(roles == {"admin"}, f"the audit log has an administrator's reads of the feed, and no server's: {roles}")


def test():
    a, b, c = Site("a", reactors=1), Site("b", nodes=1, copies=1), Site("c", nodes=1, copies=1, reactors=1)

    def step(work, *arguments):
        begin = time.monotonic()
        result = work(*arguments)
        say(f"{work.__name__}: {time.monotonic() - begin:.1f} s")
        return result

    step(test_settings, a)
    relay = step(test_join, a, b, c)
    user_key = step(test_second_user, a)
    step(test_volumes, a, b)
    step(test_conflicts, a, b, user_key)
    step(test_cut, a, b, relay)
    step(test_failover, a, b, c)


cluster.main(test)
