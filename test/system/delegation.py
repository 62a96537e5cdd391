# SPDX-License-Identifier: MIT
"""A mount answers by itself in the directories that it works in. It sends few requests for a tree of small files, a
second mount sees all at once, and nothing is lost when its process is killed or the mount ends."""
import os
import random
import signal
import subprocess
import threading
import time

import cluster
from cluster import Cluster, as_user, check, run, start_ticks, wait_for
from web import Metrics, eventually, pages

FILES, OTHER_USER = 1200, 4321


def make_tree(top):
    chance = random.Random(1)
    for number in range(FILES):
        folder = f"{top}/d{number // 400}/e{number // 100}"
        os.makedirs(folder, exist_ok=True)
        with open(f"{folder}/f{number}", "wb") as file:
            file.write(chance.randbytes(chance.choice((0, 100, 3000, 5000, 30000))))
        if number % 50 == 0:
            os.symlink(f"f{number}", f"{folder}/l{number}")


def equal(source, copy):
    run("diff", "-r", "--no-dereference", source, copy, timeout=120)


def creates(demo):
    """How many files the servers have been asked to make, one by one."""
    def of(page):
        metrics = Metrics(page + "metrics")
        check(set(metrics.values("reactor_up")) == {1}, "all reactors are in the answer")
        return metrics.sum("request_duration_seconds_count", op="create")
    return eventually(lambda: sum(map(of, pages(demo).values())))


def few_requests(demo, other, source):
    run("cp", "-r", source, f"{demo.mnt}/first", timeout=120)
    equal(source, f"{other}/first")
    asked = creates(demo)
    check(asked < FILES / 2, f"{asked} requests for {FILES} files")
    run("cp", "-r", f"{source}/d0/e0", f"{other}/second", timeout=120)
    check(creates(demo) - asked >= 100, "with nodelegate, a server makes each file")
    print(f"{asked:.0f} of {FILES} files took a request of their own")


def beside_a_reader(demo, other):
    """Each name is there for the other mount as soon as the call has returned, and gone likewise."""
    for round_ in range(8):
        mine, theirs = f"{demo.mnt}/round{round_}", f"{other}/round{round_}"
        os.mkdir(mine)
        for number in range(30):
            with open(f"{mine}/{number}", "w") as file:
                file.write("x" * number)
        with open(f"{mine}/open", "w+") as still_open:
            os.rename(f"{mine}/29", f"{mine}/28")
            os.chmod(f"{mine}/28", 0o600)
            check((os.stat(f"{theirs}/28").st_size, len(os.listdir(theirs))) == (29, 30), "the other mount sees all")
            os.chmod(f"{theirs}/28", 0o640)
            check(os.stat(f"{mine}/28").st_mode & 0o777 == 0o640, "and the first one sees its change")
            os.unlink(f"{theirs}/open")
            os.pwrite(still_open.fileno(), b"y" * 9000, 0)
            check(os.pread(still_open.fileno(), 10000, 0) == b"y" * 9000, "an open file outlives its name")


def another_user(demo):
    def work():
        refused = 0
        for call in (lambda: open(f"{folder}/0"), lambda: os.unlink(f"{folder}/0"), lambda: open(f"{folder}/new", "w")):
            try:
                call()
            except PermissionError:
                refused += 1
        return {"refused": refused}

    folder = f"{demo.mnt}/closed"
    os.chmod(demo.base, 0o755)
    os.mkdir(folder, 0o755)
    for number in reversed(range(30)):
        os.close(os.open(f"{folder}/{number}", os.O_CREAT | os.O_WRONLY, 0o600))
    check(as_user(OTHER_USER, [], work)() == {"refused": 3}, "rights hold in a delegated directory")


def killed(demo, other, source):
    done = threading.Event()
    kills = []

    def kill():
        while not done.wait(1.6 if kills else 0.05):  # a new process takes no directory in its first second
            pid = demo.mount_pid()
            os.kill(pid, signal.SIGKILL)
            wait_for(lambda: start_ticks(pid) is None, 30, "the mount's process to end")
            kills.append(pid)

    killer = threading.Thread(target=kill)
    killer.start()
    try:
        copies = 0
        while len(kills) < 3 and killer.is_alive():
            run("cp", "-r", source, f"{demo.mnt}/killed", timeout=120)
            copies += 1
            if len(kills) < 3:
                run("rm", "-r", f"{demo.mnt}/killed", timeout=120)
    finally:
        done.set()
        killer.join()
    check(len(kills) >= 3, "processes were killed")
    if not os.path.exists(f"{demo.mnt}/killed"):
        run("cp", "-r", source, f"{demo.mnt}/killed", timeout=120)
    equal(source, f"{other}/killed")
    check("client-step" not in open(f"{demo.dir}/mount.log").read(), "no step was refused")
    print(f"{len(kills)} processes killed in {copies} copies")


def kernel_outlives(demo, other):
    """The kernel keeps names and attributes when its process dies. Others change them at once."""
    here, there = f"{demo.mnt}/kept", f"{other}/kept"
    os.mkdir(here)
    for i in range(200):
        os.mknod(f"{here}/{i}", 0o600)
        os.stat(f"{here}/{i}")
    pid = demo.mount_pid()
    os.kill(pid, signal.SIGKILL)
    began = time.monotonic()
    os.chmod(f"{there}/199", 0o400)
    os.unlink(f"{there}/198")
    print(f"another mount made two changes within {time.monotonic() - began:.2f} s after a kill")
    check(os.stat(f"{here}/199").st_mode & 0o777 == 0o400, "the kernel has the new mode")
    check(not os.path.exists(f"{here}/198"), "the kernel has forgotten the name")
    wait_for(lambda: start_ticks(pid) is None, 30, "the mount's process to end")


def test():
    demo = Cluster(size="4G")
    source = f"{demo.scratch}/source"
    make_tree(source)
    with demo.second_mount("nodelegate") as other:
        few_requests(demo, other, source)
        beside_a_reader(demo, other)
        if os.geteuid() == 0:
            another_user(demo)
        kernel_outlives(demo, other)
        killed(demo, other, source)
    with demo.second_mount() as other:
        subprocess.run(["cp", "-r", f"{source}/d1", f"{other}/last"], check=True)
    equal(f"{source}/d1", f"{demo.mnt}/last")


cluster.main(test)
