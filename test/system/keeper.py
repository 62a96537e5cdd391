# SPDX-License-Identifier: MIT
"""The daemon behind a mount is killed each second, and programs notice nothing but a pause.

Each worker knows what every answer has to be: nothing may fail, get lost or happen twice. Then the
daemon is replaced as for an upgrade, and the keeper is killed.
"""
import contextlib
import ctypes
import errno
import mmap
import multiprocessing
import os
import random
import resource
import shutil
import signal
import struct
import subprocess
import threading
import time

import cluster
from cluster import CLAUDEFS, Cluster, check, cpu_ns, note, run, start_ticks, wait_for
from forks import meanwhile

SECONDS = 15
MIB = 1 << 20


def names(place, over):
    """Each name is made once, exclusively, and goes once."""
    number = 0
    while not over.is_set():
        name = os.path.join(place, str(number))
        os.close(os.open(name, os.O_CREAT | os.O_EXCL | os.O_WRONLY))
        os.mkdir(name + ".dir")
        os.symlink("nowhere", name + ".link")
        os.rename(name, name + ".dir/moved")
        os.link(name + ".dir/moved", name + ".hard")
        check(os.stat(name + ".hard").st_nlink == 2, "two names")
        os.unlink(name + ".dir/moved")
        os.rmdir(name + ".dir")
        os.unlink(name + ".link")
        number += 1
    wanted = {f"{done}.hard" for done in range(number)}
    check(set(os.listdir(place)) == wanted, "the names that were left")
    return number


def appends(path, writer, over):
    """Lines of several writers, some of them longer than a small file."""
    file = os.open(path, os.O_CREAT | os.O_APPEND | os.O_WRONLY)
    number = 0
    while not over.is_set():
        line = f"{writer} {number} ".encode().ljust(100 if number % 10 else 9000, b"x") + b"\n"
        check(os.write(file, line) == len(line), "a whole line")
        number += 1
    os.close(file)
    return number


def check_appends(path, counts):
    seen = [0] * len(counts)
    with open(path, "rb") as file:
        for line in file:
            writer, number, rest = line.split(b" ", 2)
            writer = int(writer)
            check(int(number) == seen[writer], f"writer {writer}: line {seen[writer]} is {number}")
            check(rest.strip(b"x") == b"\n", f"writer {writer}: line {number} is damaged")
            seen[writer] += 1
    check(seen == counts, f"lines are {seen}, acknowledged were {counts}")


def data(path, seed, over):
    """Writes of all sizes to an open file that has no name any more."""
    dice = random.Random(seed)
    file = os.open(path, os.O_CREAT | os.O_EXCL | os.O_RDWR)
    if seed % 2:
        os.unlink(path)
    model = bytearray()
    number = 0
    while not over.is_set():
        offset = dice.randrange(6 * MIB) if number else 0
        size = dice.choice((1, 100, 4096, 5000, 70000, MIB))
        chunk = dice.randbytes(size)
        what = dice.randrange(10)
        if what == 0:
            os.ftruncate(file, offset)
            model = model[:offset].ljust(offset, b"\0")
        elif what < 5:
            check(os.pwrite(file, chunk, offset) == size, "a whole write")
            model = model.ljust(offset + size, b"\0")
            model[offset:offset + size] = chunk
        elif what == 5:
            os.fsync(file)
        else:
            check(os.pread(file, size, offset) == model[offset:offset + size], "what was written")
        check(os.fstat(file).st_size == len(model), "the size")
        number += 1
    check(os.pread(file, len(model) + 1, 0) == model, "the whole file in the end")
    os.close(file)
    return number


def mapping(path, over):
    """A file that is mapped, and read from new mappings."""
    file = os.open(path, os.O_CREAT | os.O_RDWR)
    os.ftruncate(file, 64 * 4096)
    shared = mmap.mmap(file, 64 * 4096)
    number = 0
    while not over.is_set():
        at = number % 64 * 4096
        shared[at:at + 8] = number.to_bytes(8, "little")
        shared.flush(at, 4096)
        os.posix_fadvise(file, 0, 0, os.POSIX_FADV_DONTNEED)
        with mmap.mmap(file, 64 * 4096, mmap.MAP_SHARED, mmap.PROT_READ) as again:
            check(again[at:at + 8] == number.to_bytes(8, "little"), "a page that was written")
        number += 1
    return number


def places(path, me, over):
    """Write own bytes of a file, and read those that others write there. Returns the longest time."""
    file, size = os.open(path, os.O_RDWR), 1000
    number, longest = 0, 0
    while not over.is_set():
        number, begin = number + 1, time.monotonic()
        os.pwrite(file, number.to_bytes(8, "little") * (size // 8), me * size)
        check(os.pread(file, 8, me * size) == number.to_bytes(8, "little"), "what was written")
        other = os.pread(file, size, random.randrange(4) * size)
        check(len(other) == size, "what another one writes")
        longest = max(longest, time.monotonic() - begin)
    os.close(file)
    return longest


def become_entitled(place):
    """User 3, with CAP_CHOWN and CAP_FOWNER, in a new sticky directory."""
    libc, header = ctypes.CDLL(None), struct.pack("Ii", 0x20080522, 0)
    keep_caps, chown_and_fowner = 8, 1 << 0 | 1 << 3
    os.mkdir(place)
    os.chmod(place, 0o1777)
    os.chdir(place)
    libc.prctl(keep_caps, 1, 0, 0, 0)
    os.setuid(3)
    check(libc.capset(header, struct.pack("6I", chown_and_fowner, chown_and_fowner, 0, 0, 0, 0)) == 0, "capset")


def entitled(place, _number, over):
    """Each rename is refused once, and then made by a capability (N5 in front/fuse/owner.c)."""
    become_entitled(place)
    number = 0
    while not over.is_set():
        number += 1
        os.mknod("new")
        os.chown("new", 1 + number % 2, -1)
        os.rename("new", "old")
    return number


def entitled_owner(place, _number, over):
    """The same for a new ACL, and for a chown after which the caller needs no capability."""
    become_entitled(place)
    os.mknod("file")
    number = 0
    while not over.is_set():
        number += 1
        entries = (1, 6, 0), (2, 4, 100 + number), (4, 4, 0), (16, 4, 0), (32, 0, 0)
        os.chown("file", 1, -1)
        os.setxattr("file", "system.posix_acl_access", struct.pack("I", 2) + b"".join(struct.pack("HHI", *e) for e in entries))
        os.chown("file", 3, -1)
    return number


def worker(results, name, function, arguments):
    try:
        results.put((name, function(*arguments), None))
    except Exception as error:  # pylint: disable=broad-except
        results.put((name, 0, f"{type(error).__name__}: {error}"))


def kill_often(demo, results):
    """Returns the number of daemons that were killed."""
    kills = 0
    end = time.monotonic() + SECONDS
    while time.monotonic() < end and results.empty():  # a worker that ends by itself has failed
        time.sleep(random.uniform(0.7, 1.3))
        pid = demo.mount_pid()
        os.kill(pid, signal.SIGKILL)
        wait_for(lambda pid=pid: start_ticks(pid) is None, 5, "the daemon to end")
        kills += 1
    return kills


def load(demo, top):
    over, results = multiprocessing.Event(), multiprocessing.Queue()
    place = os.path.join(top, "names")
    log = os.path.join(top, "log")
    os.mkdir(place)
    jobs = {f"append {i}": (appends, (log, i, over)) for i in range(3)}
    jobs |= {f"data {i}": (data, (os.path.join(top, f"data{i}"), i, over)) for i in range(3)}
    jobs["names"] = (names, (place, over))
    jobs["mapping"] = (mapping, (os.path.join(top, "mapped"), over))
    workers = [multiprocessing.Process(target=worker, args=(results, name, *job), daemon=True)
               for name, job in jobs.items()]
    for process in workers:
        process.start()
    kills = kill_often(demo, results)
    os.kill(demo.keeper_pid(), signal.SIGUSR2)
    time.sleep(0.5)
    over.set()
    done = {}
    for _ in workers:
        name, count, error = results.get(timeout=60)
        check(error is None, f"{name}: {error}")
        done[name] = count
    for process in workers:
        process.join()
    check_appends(log, [done[f"append {i}"] for i in range(3)])
    note(f"{kills} daemons killed; rounds: " + ", ".join(f"{k} {v}" for k, v in done.items()))


def kill_while(keepers, function, paths, pause, seconds=12):
    """Run function(path, number, over) for each path while daemons die, each `pause` seconds at most.
    Returns the results."""
    over, results = multiprocessing.Event(), multiprocessing.Queue()
    for number, path in enumerate(paths):
        arguments = (results, number, function, (path, number, over))
        multiprocessing.Process(target=worker, args=arguments, daemon=True).start()
    end = time.monotonic() + seconds
    while time.monotonic() < end and results.empty():
        time.sleep(random.uniform(pause / 2, pause))
        with contextlib.suppress(cluster.Failure):  # the next one is yet to come
            os.kill(cluster.child(random.choice(keepers)), signal.SIGKILL)
    over.set()
    done = [0] * len(paths)
    for _ in paths:
        number, done[number], error = results.get(timeout=30)
        check(error is None, f"{function.__name__} {number}: {error}")
    return done


def two_mounts(demo):
    """Programs on both use one file while their daemons die."""
    mnt, pid_file = os.path.join(demo.scratch, "two"), os.path.join(demo.scratch, "two.pid")
    addresses = ",".join(node["addr"] for node in demo.status()["nodes"])
    os.mkdir(mnt)
    run(CLAUDEFS, "mount", addresses, mnt, "--pid-file", pid_file)
    with open(pid_file) as file:
        keepers = [demo.keeper_pid(), int(file.read().split()[0])]
    shared = [os.path.join(place, "shared") for place in (demo.mnt, mnt, demo.mnt, mnt)]
    try:
        counts = kill_while(keepers, appends, shared, 1)
        check_appends(shared[0], counts)
        check_appends(shared[1], counts)
        note(f"two mounts appended {sum(counts)} lines")
        longest = max(kill_while(keepers, places, shared, 4))
        note(f"a read and a write beside others took {longest:.1f} s at most")
        check(longest < 8, "no recall waits until the server gives up")
        grown_meanwhile(demo.mnt, mnt, keepers[1])
        mapped_directly(demo.mnt, mnt, keepers[1])
        without_notifier(demo.mnt, mnt, keepers[1])
    finally:
        run("umount", "-f", "-l", mnt)


def grown_meanwhile(one, two, keeper):
    """A file that is open since before its daemon died is as long as another mount has made it."""
    with open(f"{one}/grown", "wb") as file:
        file.write(b"x" * 30000)
    files = [os.open(f"{top}/grown", os.O_RDWR) for top in (one, two)]
    os.kill(cluster.child(keeper), signal.SIGKILL)
    os.listdir(two)  # the next one serves
    os.ftruncate(files[0], 700000)
    os.posix_fallocate(files[0], 0, 100)
    check(os.pread(files[1], 1000, 450000) == bytes(1000), "a hole of 1000 bytes")
    for file in files:
        os.close(file)


def mapped_directly(one, two, keeper):
    """A descriptor for appends goes around the pages. Its mapping has some all the same."""
    with open(f"{one}/direct", "wb", buffering=0) as writer:
        writer.write(b"x" * 30000)
        with open(f"{two}/direct", "a+b") as file, mmap.mmap(file.fileno(), 4096, prot=mmap.PROT_READ) as mapped:
            check(mapped[:3] == b"xxx", "the first bytes")
            os.kill(cluster.child(keeper), signal.SIGKILL)
            os.listdir(two)  # the next one serves
            os.pwrite(writer.fileno(), b"new", 0)
            check(mapped[:3] == b"new", "a mapping that is older than the daemon shows another mount's write")


def without_notifier(one, two, keeper):
    """The process that has the kernel drop pages is killed. No old page stays."""
    with open(f"{one}/notified", "wb", buffering=0) as writer:
        writer.write(b"x" * 30000)
        with open(f"{two}/notified", "rb") as file, mmap.mmap(file.fileno(), 4096, prot=mmap.PROT_READ) as mapped:
            check(mapped[:3] == b"xxx", "the first bytes")
            daemon = cluster.child(keeper)
            os.kill(cluster.child(daemon), signal.SIGKILL)
            os.pwrite(writer.fileno(), b"new", 0)
            os.listdir(two)  # the next one serves
            check(mapped[:3] == b"new", "a mapping shows another mount's write after the notifier's death")


def without_keeper(demo, name):
    """Who ends the keeper ends the mount. Nothing is lost, and a new one at the same place works."""
    mnt, pid_file = os.path.join(demo.scratch, name), os.path.join(demo.scratch, name + ".pid")
    mount = [CLAUDEFS, "mount", ",".join(node["addr"] for node in demo.status()["nodes"]), mnt]
    os.mkdir(mnt)
    run(*mount, "--pid-file", pid_file)
    try:
        with open(pid_file) as file:
            keeper = int(file.read().split()[0])
        daemon = cluster.child(keeper)
        notifier = cluster.child(daemon)  # it holds the device, too
        file = os.open(os.path.join(mnt, name), os.O_CREAT | os.O_WRONLY)
        for number in range(1000):
            os.write(file, b"%7d\n" % number)
        os.kill(keeper, signal.SIGKILL)
        wait_for(lambda: start_ticks(daemon) is None, 5, "the daemon to end")
        wait_for(lambda: start_ticks(notifier) is None, 5, "its notifier to end")
        for call in (lambda: os.listdir(mnt), lambda: os.close(file)):
            try:
                call()
                check(False, "the place is no mount any more")
            except OSError as error:
                check(error.errno == errno.ENOTCONN, f"a dead mount, not {error}")
        run(*mount)
        for top in (demo.mnt, mnt):
            with open(os.path.join(top, name), "rb") as file:
                check(file.read() == b"".join(b"%7d\n" % n for n in range(1000)), "all is there")
    finally:
        run("umount", "-l", mnt)


def install(program, target):
    """As a package does it: the old file lives on without a name."""
    shutil.copy2(program, target + ".new")
    os.rename(target + ".new", target)


def program_of(pid):
    return os.readlink(f"/proc/{pid}/exe")


def replaced(keeper):
    """Ask for another daemon, and return its number when it serves."""
    before = cluster.child(keeper)
    os.kill(keeper, signal.SIGUSR2)
    wait_for(lambda: start_ticks(before) is None, 5, "the daemon to make way")
    return before


def upgrade(demo):
    """The next daemon runs the program that is installed then, if that can go on."""
    mnt, target = os.path.join(demo.scratch, "mnt"), os.path.join(demo.scratch, "claudefs")
    pid_file = os.path.join(demo.scratch, "pid")
    addresses = ",".join(node["addr"] for node in demo.status()["nodes"])
    os.mkdir(mnt)
    install(CLAUDEFS, target)
    os.mkdir(cache := os.path.join(demo.scratch, "upgrade-cache"), 0o700)
    run(target, "mount", addresses, mnt, "--pid-file", pid_file, "-o", "cache_dir=" + cache)
    with open(pid_file) as file:
        keeper = int(file.read().split()[0])
    with open(os.path.join(mnt, "open"), "w+") as file:
        install(CLAUDEFS, target)
        check(program_of(cluster.child(keeper)).endswith("(deleted)"), "the old one still runs")
        replaced(keeper)
        file.write("still open")
        file.flush()
        check(program_of(cluster.child(keeper)) == target, "the new program runs")
        check(cluster.child(keeper) != keeper, "below the same keeper")
        for _ in range(2):  # it serves for more than a short life, and crashes
            daemon, begin = cluster.child(keeper), time.monotonic()
            check(program_of(daemon) == target, "one crash is no reason to go back")
            while time.monotonic() < begin + 0.6:
                os.fsync(file.fileno())
            resource.prlimit(daemon, resource.RLIMIT_CORE, (0, 0))
            os.kill(daemon, signal.SIGABRT)
            wait_for(lambda: start_ticks(daemon) is None, 20, "the daemon to end")
            os.fsync(file.fileno())
        check(program_of(cluster.child(keeper)) == program_of(keeper), "the version of the keeper goes on after two crashes")
        replaced(keeper)
        file.write("!")
        file.truncate(len("still open"))  # the new version serves
        os.kill(daemon := cluster.child(keeper), signal.SIGSTOP)
        try:
            wait_for(lambda: start_ticks(daemon) is None, 20, "the keeper to end a new version that stands still", step=0.2)
        except cluster.Failure:
            os.kill(daemon, signal.SIGCONT)  # else close would hang
            raise
        os.fsync(file.fileno())
        check(program_of(cluster.child(keeper)) == program_of(keeper), "the version of the keeper goes on after a hang")
        # It cannot read the memory, lacks a library, crashes at once or later, hangs, or fails when it has opened the cache.
        crash = "ulimit -c 0; kill -SEGV $$"
        for failure in ("exit 78", "exit 127", crash, f"sleep 0.6; {crash}", "kill -STOP $$",
                        f'fds=$4; shift 6; CLAUDEFS_KEY=/none exec {CLAUDEFS} mount --foreground --keeper $fds "$@"'):
            with open(target + ".new", "w") as script:
                script.write(f"#!/bin/sh\n{failure}\n")
            os.chmod(target + ".new", 0o755)
            os.rename(target + ".new", target)
            replaced(keeper)
            os.fsync(file.fileno())
            file.seek(0)
            check(file.read() == "still open" and program_of(cluster.child(keeper)) == program_of(keeper),
                  f"the version of the keeper goes on after: {failure}")
            check(run("cat", f"/proc/{cluster.child(keeper)}/comm").strip() == "claudefs", "under its name, for ps and pkill")
    os.kill(keeper, signal.SIGTERM)
    wait_for(lambda: start_ticks(keeper) is None, 5, "the keeper to end after SIGTERM")
    check(not os.path.ismount(mnt), "SIGTERM unmounts")


def without_key_file(demo):
    """The next daemon takes a new key from the same file. Without one, it goes on with the key that was in use."""
    key = f"{demo.scratch}/mount.key"
    demo.claudefs("key", "add", "first", key)
    with demo.second_mount("io_timeout=20", key, "keyless") as mnt:
        keeper = demo.keeper_pid("keyless")
        with open(f"{mnt}/keyless", "wb", buffering=0) as file:
            first = cluster.read(key)
            os.unlink(key)
            file.write(b"not sent")
            os.kill(cluster.child(keeper), signal.SIGKILL)
            os.fsync(file.fileno())
        demo.claudefs("key", "add", "second", key)
        replaced(keeper)
        os.mkdir(f"{mnt}/by-second")
        demo.claudefs("key", "revoke", "first")
        cluster.put(key, b"damaged")
        replaced(keeper)
        os.rmdir(f"{mnt}/by-second")
        cluster.put(key, first)  # by mistake: it was revoked
        replaced(keeper)
        wait_for(lambda: "no server has accepted" in run(CLAUDEFS, "mount", "--show", mnt, ok=None), 20, "--show to say so")
        if os.geteuid() == 0:
            os.chown(key, 4321, 4321)  # a stranger's file does not count
        else:
            os.unlink(key)
        replaced(keeper)
        os.mkdir(f"{mnt}/by-second-again")
        check(demo.claudefs("cat", "cfs:/keyless") == "not sent", "what was written before the kill")


def with_hidden_key_file(demo):
    """As with a mount on /home. A daemon that looked for the file would wait for itself."""
    os.mkdir(f"{demo.base}/home")
    os.symlink(demo.key(), f"{demo.base}/home/key")
    os.symlink(f"{demo.base}/home", f"{demo.scratch}/way")
    said = cluster.complaint(69, CLAUDEFS, "mount", "127.0.0.1:1", f"{demo.base}/home", "-o", f"cache_dir={demo.scratch}/way")
    check("would be hidden" in said, f"a cache there is refused: {said}")
    with demo.second_mount(key=f"{demo.scratch}/way/key", name="home") as mnt:
        keeper = demo.keeper_pid("home")
        os.kill(cluster.child(keeper), signal.SIGKILL)
        if subprocess.call(["timeout", "-s", "KILL", "20", "mkdir", f"{mnt}/by-hidden"]) != 0:
            for pid in (keeper, cluster.child(keeper)):
                os.kill(pid, signal.SIGKILL)
            check(False, "the next daemon does not serve")
    os.unlink(f"{demo.base}/home/key")


def moved_away(demo):
    """The path of a mount leads nowhere, and then to another file system. The next daemon goes on. SIGTERM unmounts only its own."""
    old, new = f"{demo.base}/old", f"{demo.base}/new"
    os.makedirs(f"{old}/place")
    run(CLAUDEFS, "mount", demo.status()["nodes"][0]["addr"], f"{old}/place", "--pid-file", f"{demo.base}/moved.pid")
    keeper = demo.keeper_pid("moved")
    os.rename(old, new)
    try:
        with open(f"{new}/place/moved", "wb", buffering=0) as file:
            file.write(b"not sent")
            os.kill(cluster.child(keeper), signal.SIGKILL)
            os.fsync(file.fileno())
        check(demo.claudefs("cat", "cfs:/moved") == "not sent", "what was written before the kill")
        with demo.second_mount(name="place") as other:
            os.symlink(demo.base, old)
            os.kill(keeper, signal.SIGTERM)
            wait_for(lambda: start_ticks(keeper) is None, 10, "the keeper to end after SIGTERM")
            check(os.path.ismount(other), "what its old path leads to stays")
        check(f"{new}/place " not in cluster.read_text("/proc/mounts"), "SIGTERM unmounts it at its new place")
    finally:
        run("umount", "-l", f"{new}/place", ok=None)


def gives_up_elsewhere(demo):
    """A mount has moved, and another one has taken its place. Its keeper gives up, and unmounts only its own."""
    with demo.second_mount("io_timeout=2", name="taken") as old:
        keeper, new = demo.keeper_pid("taken"), f"{demo.base}/left"
        os.mkdir(new)
        run("mount", "--bind", old, new)
        try:
            run("umount", old)
            with demo.second_mount(name="taken"):
                starve(keeper)
                os.kill(keeper, signal.SIGTERM)
                wait_for(lambda: start_ticks(keeper) is None, 20, "the keeper to give up after SIGTERM")
                check(not os.path.ismount(new), "the dead mount is gone")
                check("hopeless" in os.listdir(old), "the other mount stays")
        finally:
            run("umount", "-l", new, ok=None)


def planted(demo):
    """The program of root's mount is removed, and a user puts his own there."""
    mnt, target = f"{demo.base}/planted", f"{demo.base}/claudefs"
    os.mkdir(mnt)
    install(CLAUDEFS, target)
    run(target, "mount", demo.status()["nodes"][0]["addr"], mnt, "--pid-file", f"{demo.base}/planted.pid")
    try:
        install(CLAUDEFS, target)
        os.chown(target, 4321, 4321)
        replaced(keeper := demo.keeper_pid("planted"))
        os.listdir(mnt)
        check(program_of(cluster.child(keeper)) != target, "root runs no program of a user")
    finally:
        run("umount", "-l", mnt)


def paths_into_itself(demo):
    """The program lies below its mount, and the environment names files there. Who looked for them would wait for himself."""
    mnt = f"{demo.base}/shared"
    os.mkdir(mnt)
    install(CLAUDEFS, f"{mnt}/claudefs")
    env = {"LD_LIBRARY_PATH": f"/none:{mnt}/lib", "OPENSSL_CONF": f"{mnt}/ssl", "TZ": f":{mnt}/zone"}
    run(f"{mnt}/claudefs", "mount", demo.status()["nodes"][0]["addr"], mnt, "--pid-file", f"{demo.base}/shared.pid", env={**os.environ, **env})
    keeper = demo.keeper_pid("shared")
    try:
        os.kill(cluster.child(keeper), signal.SIGKILL)
        making = subprocess.Popen(["mkdir", f"{mnt}/by-shared"])
        wait_for(lambda: making.poll() == 0, 20, "the next daemon to serve")
        check(b"LD_LIBRARY_PATH=/none\0" in cluster.read(f"/proc/{cluster.child(keeper)}/environ"), "other directories stay")
    finally:
        run("umount", "-f", "-l", mnt)


@contextlib.contextmanager
def unsent(demo, name, options):
    """A mount whose daemon is stopped just after a write, with bytes that it keeps back. Gives its keeper. They must arrive after the block."""
    data = os.urandom(100000)
    with demo.second_mount(options, name=name) as mnt, open(f"{mnt}/{name}", "wb", buffering=0) as file:
        keeper = demo.keeper_pid(name)
        file.write(data)
        os.fsync(file.fileno())
        file.write(data)  # the lease is fresh now
        file.write(data)
        os.kill(cluster.child(keeper), signal.SIGSTOP)
        yield keeper
        os.fsync(file.fileno())
        check(cluster.read(f"{mnt}/{name}") == 3 * data, f"{name}: nothing is lost")


def starve(keeper):
    """Its daemon dies, and the next ones lack memory. Returns the limits as they were."""
    limits = resource.prlimit(keeper, resource.RLIMIT_AS)
    resource.prlimit(keeper, resource.RLIMIT_AS, (64 * MIB, limits[1]))
    os.kill(cluster.child(keeper), signal.SIGKILL)
    return limits


def starved(demo):
    """Daemons cannot start for a while."""
    with unsent(demo, "starved", "rw") as keeper:
        limits = starve(keeper)
        wait_for(lambda: cluster.read_text(f"{demo.dir}/starved.log").count("it is tried again") >= 3, 10, "three vain starts")
        resource.prlimit(keeper, resource.RLIMIT_AS, limits)


def log_refused(demo):
    """The keeper cannot write that its daemon has died."""
    with unsent(demo, "mute", "rw") as keeper:
        size = os.path.getsize(f"{demo.dir}/mute.log")
        resource.prlimit(keeper, resource.RLIMIT_FSIZE, (size, resource.getrlimit(resource.RLIMIT_FSIZE)[1]))
        os.kill(cluster.child(keeper), signal.SIGKILL)


def cache_changed(demo):
    """Somebody opens the cache_dir to others, or removes it."""
    for name, change in (("opened", lambda path: os.chmod(path, 0o777)), ("removed", shutil.rmtree)):
        with unsent(demo, name, f"cache_dir={demo.scratch}/{name}") as keeper:
            change(f"{demo.scratch}/{name}")
            os.kill(cluster.child(keeper), signal.SIGKILL)


@contextlib.contextmanager
def foreground(demo, name, options, **how):
    """A mount whose keeper is our child. how: as for Popen."""
    os.mkdir(mnt := f"{demo.base}/{name}")
    with subprocess.Popen([CLAUDEFS, "mount", "--foreground", demo.status()["nodes"][0]["addr"], mnt, "-o", options], **how) as keeper:
        try:
            wait_for(lambda: os.path.ismount(mnt), 10, f"the mount {name}", step=0.0002)
            yield mnt, keeper.pid
        finally:
            run("umount", "-f", "-l", mnt, ok=None)
            keeper.kill()


def goes_on(mnt, keeper):
    os.kill(cluster.child(keeper), signal.SIGKILL)
    making = subprocess.Popen(["mkdir", f"{mnt}/by-{os.path.basename(mnt)}"])
    wait_for(lambda: making.poll() == 0, 20, f"the next daemon to serve {mnt}")


def killed_at_once(demo):
    """The first daemon dies after its first answer."""
    for number in range(10):
        with foreground(demo, f"young{number}", "rw", stderr=subprocess.DEVNULL) as mount:
            goes_on(*mount)


def odd_parents(demo):
    """Who starts a mount may ignore SIGCHLD, close its standard descriptors, or not read its log."""
    with foreground(demo, "ignoring", "rw", stderr=subprocess.DEVNULL, preexec_fn=lambda: signal.signal(signal.SIGCHLD, signal.SIG_IGN)) as mount:
        goes_on(*mount)
    with foreground(demo, "closed", f"cache_dir={demo.scratch}/closed", preexec_fn=lambda: (os.close(0), os.close(2))) as mount:
        goes_on(*mount)
        with open(f"{demo.scratch}/closed/kept", "rb") as kept:
            check(b" path=" not in kept.read(4096), "the log does not go into the cache_dir")
    log, theirs = os.pipe()
    with foreground(demo, "unread", "rw", stderr=theirs) as mount:
        filler = os.open(f"/proc/self/fd/{theirs}", os.O_WRONLY | os.O_NONBLOCK)
        with contextlib.suppress(BlockingIOError):
            while os.write(filler, b"x"):
                pass
        goes_on(*mount)
        os.read(log, MIB)
        os.kill(cluster.child(mount[1]), signal.SIGKILL)
        check(b"log-dropped" in os.read(log, MIB), "the log says that it lacks lines")
    for fd in (log, theirs, filler):
        os.close(fd)


def gives_up_below(demo):
    """Another ClaudeFS lies on a mount whose keeper gives up."""
    with demo.second_mount(name="below") as below, demo.second_mount(name="above") as above:
        keeper = demo.keeper_pid("below")
        run("mount", "--bind", above, below)
        try:
            starve(keeper)
            os.kill(keeper, signal.SIGTERM)
            wait_for(lambda: start_ticks(keeper) is None, 20, "the keeper to give up after SIGTERM")
            check("hopeless" in os.listdir(above), "the other mount goes on")
        finally:
            run("umount", "-l", below, ok=None)


def number_taken(demo):
    """SIGTERM comes for a mount that has ended, and the next mount has got its device number."""
    with demo.second_mount(name="again") as mnt:
        keeper, number = demo.keeper_pid("again"), os.stat(mnt).st_dev
        os.kill(keeper, signal.SIGSTOP)
        os.kill(cluster.child(keeper), signal.SIGKILL)
        run("umount", "--no-canonicalize", mnt)
        with demo.second_mount(name="again"):
            os.kill(keeper, signal.SIGTERM)
            os.kill(keeper, signal.SIGCONT)
            wait_for(lambda: start_ticks(keeper) is None, 10, "the old keeper to end")
            check(os.path.ismount(mnt), "the new mount stays")
            note(f"the next mount had {'the same' if os.stat(mnt).st_dev == number else 'another'} device number")


def killed_while_it_ends(demo):
    with demo.second_mount(name="ending") as mnt:
        keeper, top = demo.keeper_pid("ending"), os.open(mnt, os.O_PATH)
        try:
            os.kill(keeper, signal.SIGTERM)
            wait_for(lambda: f"{mnt} " not in cluster.read_text("/proc/mounts"), 5, "the unmount")
            os.kill(cluster.child(keeper), signal.SIGKILL)
            wait_for(lambda: start_ticks(keeper) is None, 10, "the next daemon to end the mount")
        finally:
            os.close(top)


def covered(demo):
    with demo.second_mount(name="covered") as mnt:
        keeper = demo.keeper_pid("covered")
        run("mount", "-t", "tmpfs", "cover", mnt)
        try:
            cluster.put(f"{mnt}/precious", b"")
            os.kill(keeper, signal.SIGTERM)
            wait_for(lambda: start_ticks(keeper) is None, 10, "the keeper to end after SIGTERM")
            check(os.path.exists(f"{mnt}/precious"), "what lies on top of the mount stays")
        finally:
            run("umount", "-l", mnt, ok=None)


def without_proc(demo):
    said = cluster.complaint(69, "unshare", "--mount", "sh", "-c", 'mount -t tmpfs none /proc && exec "$@"', "-",
                             CLAUDEFS, "mount", "127.0.0.1:1", demo.scratch)
    check("/proc" in said, f"a mount says that it needs /proc: {said}")


def without_first_server(demo):
    """The only server that a mount was given is down. Its next daemons, and commands in it, find the others."""
    mnt = os.path.join(demo.scratch, "single")
    os.mkdir(mnt)
    name = "localhost:" + demo.status()["nodes"][0]["addr"].split(":")[-1]
    run(CLAUDEFS, "mount", name, mnt, "-o", "io_timeout=20", "--pid-file", f"{demo.base}/single.pid",
        cwd=os.path.dirname(demo.key()), env={**os.environ, "CLAUDEFS_KEY": os.path.basename(demo.key())})
    try:
        demo.claudefs("demo", "kill", 1)
        replaced(keeper := demo.keeper_pid("single"))
        os.mkdir(f"{mnt}/after-upgrade")
        os.kill(cluster.child(keeper), signal.SIGKILL)
        os.mkdir(f"{mnt}/after-kill")
        check("after-kill" in run(CLAUDEFS, "info", f"{mnt}/after-kill"), "a command finds the cluster by the mount")
        run(CLAUDEFS, "export", "add", "all", "--clients", "any", "--keys", f"{demo.scratch}/nfs", cwd=mnt)
        check(cluster.read_text(f"{demo.scratch}/nfs/cluster").strip() == name, "a gateway gets the name that the mount was given")
    finally:
        run("umount", "-l", mnt)


def hopeless(mnt, keeper):
    """Daemons that die at once, again and again: programs get errors in the end. Their files outlast that."""
    def fails():
        try:
            os.fsync(file)
            return False
        except OSError as error:
            check(error.errno == errno.EIO, f"the error is {error}")
            return True

    def kill():
        while not over.wait(0.01):
            with contextlib.suppress(cluster.Failure, FileNotFoundError, ProcessLookupError):  # the next one is yet to come
                os.kill(cluster.child(keeper), signal.SIGKILL)
    file, over = os.open(os.path.join(mnt, "hopeless"), os.O_RDONLY), threading.Event()
    (killer := threading.Thread(target=kill, daemon=True)).start()
    wait_for(fails, 30, "a call to fail")
    over.set()
    killer.join()
    wait_for(lambda: not fails(), 20, "a daemon to serve")
    check(os.read(file, MIB) == b"x" * 30000, "the open file goes on")
    os.close(file)


def sleeps(keeper, mnt):
    used = cpu_ns(keeper)
    os.listdir(mnt)
    time.sleep(1)
    return cpu_ns(keeper) == used


def test():
    demo = Cluster(size="4G")
    keeper = demo.keeper_pid()
    cluster.put(os.path.join(demo.mnt, "hopeless"), b"x" * 30000)
    top = os.path.join(demo.mnt, "load")  # the hopeless mount has no lease there
    os.mkdir(top)
    with demo.second_mount("io_timeout=2") as other, meanwhile(hopeless, other, demo.keeper_pid("other")):
        load(demo, top)
    two_mounts(demo)
    with demo.second_mount("nodelegate", name="plain") as plain:
        counts = kill_while([demo.keeper_pid("plain")], entitled, [f"{plain}/sticky{i}" for i in range(8)], 1, seconds=4)
        note(f"{sum(counts)} renames by a capability")
        counts = kill_while([demo.keeper_pid("plain")], entitled_owner, [f"{plain}/owned{i}" for i in range(8)], 1, seconds=3)
        note(f"{sum(counts)} ACLs and new owners by a capability")

    before = replaced(keeper)
    begin = time.monotonic()
    os.listdir(demo.mnt)
    note(f"the next daemon answers after {time.monotonic() - begin:.3f} s")
    check(demo.keeper_pid() == keeper and demo.mount_pid() != before, "another daemon serves")
    check(any(sleeps(keeper, demo.mnt) for _ in range(2)), "the keeper sleeps")  # it looks once whether its daemon serves

    daemon = demo.mount_pid()
    run("umount", demo.mnt)
    wait_for(lambda: start_ticks(daemon) is None and start_ticks(keeper) is None, 5,
             "the processes of the mount to end")

    demo.up()
    without_keeper(demo, "alone")
    run("umount", demo.mnt)
    upgrade(demo)
    without_key_file(demo)
    with_hidden_key_file(demo)
    moved_away(demo)
    paths_into_itself(demo)
    killed_while_it_ends(demo)
    starved(demo)
    log_refused(demo)
    cache_changed(demo)
    odd_parents(demo)
    killed_at_once(demo)
    if os.geteuid() == 0:
        gives_up_elsewhere(demo)
        planted(demo)
        covered(demo)
        number_taken(demo)
        gives_up_below(demo)
        without_proc(demo)
    without_first_server(demo)


cluster.main(test)
