# SPDX-License-Identifier: MIT
"""A demo cluster for one test, and what tests ask of it.

Every test is a program: `cluster.main(test)` runs it, always takes its clusters down again (also
after a failure or SIGTERM), and keeps the nodes' logs of a failure. Lines printed with note() are
shown by the runner even when the test passes.
"""
import atexit
import contextlib
import ctypes
import errno
import fcntl
import json
import os
import re
import random
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import time
import traceback

ROOT = os.path.abspath(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", ".."))
BUILD = os.path.abspath(os.environ.get("CLAUDEFS_BUILD", os.path.join(ROOT, "build")))
CLAUDEFS = os.path.join(BUILD, "src", "cmd", "claudefs")
CLAUDEFSD = os.path.join(BUILD, "src", "cmd", "claudefsd")
SKIPPED = 77
OLD, NEW = 2, 3  # format levels
sys.path.append(os.path.join(ROOT, "tools"))  # for pages.py

# The keys of the clusters that this process makes. It may start others that import this, and kill them:
# they use its folder.
STATE = os.environ.get("CLAUDEFS_TEST_STATE")
OWNS_STATE = not STATE
if OWNS_STATE:
    STATE = tempfile.mkdtemp(prefix="claudefs-keys-", dir=os.environ.get("TMPDIR", "/tmp"))
    atexit.register(shutil.rmtree, STATE, ignore_errors=True)
os.environ["XDG_STATE_HOME"] = os.environ["CLAUDEFS_TEST_STATE"] = STATE


def leave_state():
    """Before an exec, which runs no handlers of exit. The next program makes a folder of its own."""
    if OWNS_STATE:
        shutil.rmtree(os.environ.pop("CLAUDEFS_TEST_STATE"))


def amount(usual, full):
    """The size of a load. It is the second one under `test/system/run --full`."""
    return full if "CLAUDEFS_TEST_FULL" in os.environ else usual


class Failure(Exception):
    """The test's own finding; shown without a traceback."""


def check(condition, text):
    if not condition:
        raise Failure(text)


def raises(kind, call, *arguments, **options):
    try:
        call(*arguments, **options)
    except kind as error:
        return error
    raise Failure(f"{call.__name__}{arguments} raises no {kind.__name__}")


def outcome(call, *args):
    """What the call returns ("ok" for None), or the name of its errno."""
    try:
        result = call(*args)
    except OSError as error:
        return errno.errorcode[error.errno]
    return "ok" if result is None else result


def error_of(work):
    """The errno of work(), or 0."""
    try:
        work()
    except OSError as error:
        return error.errno
    return 0


def refused(call, *args):
    """The name of its errno, or "done"."""
    number = error_of(lambda: call(*args))
    return "done" if number == 0 else errno.errorcode[number]


def note(text):
    print("# " + text, flush=True)


def say(text):
    print(f"{time.strftime('%H:%M:%S')} {text}", flush=True)


def run(*argv, ok=(0,), timeout=120, cwd=None, env=None, stdin=subprocess.DEVNULL, enter=None):
    """Run a command; its standard output. Failure if its exit code is not in ok. enter: its process calls that first."""
    done = subprocess.run([str(arg) for arg in argv], stdin=stdin, capture_output=True, text=True,
                          errors="replace", timeout=timeout, cwd=cwd, env=env, preexec_fn=enter)
    if ok is not None and done.returncode not in ok:
        raise Failure(f"{' '.join(map(str, argv))}: exit code {done.returncode}\n"
                      f"{done.stdout[-2000:]}{done.stderr[-4000:]}")
    return done.stdout


def complaint(code, *argv, **options):
    """Run a command that has to fail with this exit code; its standard error."""
    done = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120, **options)
    check(done.returncode == code, f"not exit code {code}: {done}")
    return done.stderr


def read(path):
    with open(path, "rb") as file:
        return file.read()


def put(path, data):
    with open(path, "wb") as file:
        file.write(data)


def read_text(path):
    with open(path) as file:
        return file.read()


def start_ticks(pid):
    """Start time of a living process. None if it is gone, or a zombie whose threads have all ended."""
    try:
        with open(f"/proc/{pid}/stat") as stat:
            fields = stat.read().rsplit(")", 1)[1].split()
    except (FileNotFoundError, ProcessLookupError):
        return None
    state, threads, started = fields[0], int(fields[17]), int(fields[19])
    return None if state == "X" or (state == "Z" and threads <= 1) else started


def child(pid):
    """The only child of a process."""
    with open(f"/proc/{pid}/task/{pid}/children") as children:
        pids = children.read().split()
    check(len(pids) == 1, f"process {pid} has {len(pids)} children")
    return int(pids[0])


@contextlib.contextmanager
def local():
    """An ext4 that has large extended attributes, too."""
    base = tempfile.mkdtemp(prefix="claudefs-ext4-")
    image, top = os.path.join(base, "image"), os.path.join(base, "mnt")
    os.mkdir(top)
    try:
        with open(image, "wb") as file:
            file.truncate(1 << 28)
        run("mkfs.ext4", "-q", "-F", "-b", 4096, "-O", "ea_inode", image)
        if subprocess.run(["mount", "-o", "loop", image, top], check=False).returncode != 0:
            print("no ext4 here: skipped")
            sys.exit(SKIPPED)
        yield top
    finally:
        subprocess.run(["umount", top], check=False)
        shutil.rmtree(base)


def forbid_calls(first, last, error):
    """This thread and what it starts get the error from these system calls. False: that takes root."""
    load_number, jump_if_at_least, jump_if_above, answer = 0x20, 0x35, 0x25, 0x06
    refuse, allow = 0x50000 | error, 0x7FFF0000
    steps = [(load_number, 0, 0, 0), (jump_if_at_least, 0, 2, first), (jump_if_above, 1, 0, last),
             (answer, 0, 0, refuse), (answer, 0, 0, allow)]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    program = struct.pack("HP", len(steps), ctypes.addressof(code))
    set_seccomp, mode_filter = 22, 2
    return ctypes.CDLL(None).prctl(set_seccomp, ctypes.c_ulong(mode_filter), program) == 0


def forbid_statmount():
    """A mount then cannot ask for the numbers of idmapped mounts, as before Linux 6.15."""
    statmount, listmount = 457, 458
    check(forbid_calls(statmount, listmount, errno.ENOSYS), "a seccomp filter")


def forbid_own_place():
    """A mount then has to make its visits by the places of users (front/fuse/place.c)."""
    open_tree, fsopen = 428, 430
    check(forbid_calls(open_tree, fsopen, errno.ENOSYS), "a seccomp filter")


def own_mount_table():
    """From now on, this process and its children see no mounts of other tests, and these see none of ours."""
    clone_newns, mnt_detach = 0x20000, 2
    libc = ctypes.CDLL(None)
    if libc.unshare(clone_newns) != 0:
        print("no mount namespaces here: skipped")
        sys.exit(SKIPPED)
    run("mount", "--make-rprivate", "/")
    with open("/proc/self/mounts", "rb") as table:
        rows = [line.split() for line in table]
    # The way to what lies in a ClaudeFS may hang. It goes with that mount.
    inside = tuple(place + b"/" for _, place, kind, *_ in rows if kind == b"fuse.claudefs")
    for _, place, kind, *_ in reversed(rows):
        if (kind in (b"fuse.claudefs", b"nsfs") or b"/claudefs-" in place) and not place.startswith(inside):
            libc.umount2(place.decode("unicode_escape").encode("latin-1"), mnt_detach)


def own_network():
    """From now on, no other test takes a port here or adds a link. Only root gets that; others get False."""
    clone_newnet, set_flags, up = 0x40000000, 0x8914, 1
    if ctypes.CDLL(None).unshare(clone_newnet) != 0:
        return False
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, set_flags, struct.pack("16sH22x", b"lo", up))
    return True


def own_host():
    """An address of the loopback network that no other test has."""
    return f"127.{random.randrange(1, 255)}.{random.randrange(256)}.{random.randrange(1, 255)}"


@contextlib.contextmanager
def version(level):
    """Of the processes that are started meanwhile."""
    os.environ["CFS_PLAY"] = "previous" if level == OLD else ""
    try:
        yield
    finally:
        del os.environ["CFS_PLAY"]


def can_mount():
    return os.path.exists("/dev/fuse") and os.access("/dev/fuse", os.R_OK | os.W_OK)


class Cluster:
    """A demo cluster in a directory of its own. base: that directory; a cluster that is in it starts again."""
    env = None  # of its commands, if that is not ours

    def __init__(self, nodes=3, copies=2, size="4G", mount=True, reactors=None,
                 encrypt=False, memory=None, base=None):
        if mount and not can_mount():
            print("no /dev/fuse here: skipped")
            sys.exit(SKIPPED)
        self.base = base or tempfile.mkdtemp(prefix="claudefs-test-", dir=os.environ.get("TMPDIR", "/tmp"))
        self.dir = os.path.join(self.base, "demo")
        self.mnt = os.path.join(self.dir, "mnt")
        self.scratch = os.path.join(self.base, "scratch")
        self.count = nodes
        os.makedirs(self.scratch, exist_ok=True)
        atexit.register(self.destroy)
        self.up_seconds = None
        self.up("--nodes", nodes, "--copies", copies, "--size", size,
                *([] if mount else ["--no-mount"]),
                *(["--reactors", reactors] if reactors else []), *(["--encrypt"] if encrypt else []),
                *(["--memory", memory] if memory else []))

    # ---- verbs

    def claudefs(self, *argv, **options):
        return run(CLAUDEFS, *argv, "--dir", self.dir, **{"env": self.env, **options})

    def up(self, *options):
        begin = time.monotonic()
        text = self.claudefs("demo", "up", *options, timeout=60)
        self.up_seconds = time.monotonic() - begin
        say(f"demo up in {self.up_seconds:.2f} s")
        return text

    def kill(self, node, name="KILL"):
        say(f"node{node}: SIG{name}")
        self.claudefs("demo", "kill", node, "--signal", name)

    def kill_all(self, nodes=None):
        """All, or these, at once and not one after the other."""
        pids = [self.pid(node) for node in nodes or self.nodes()]
        for pid in pids:
            os.kill(pid, signal.SIGKILL)
        for pid in pids:
            wait_for(lambda: start_ticks(pid) is None, 5, f"process {pid} to end")

    def stop(self, node, name, seconds=30):
        """By a signal that ends it. Returns when it has ended."""
        pid = self.pid(node)
        self.kill(node, name)
        wait_for(lambda: start_ticks(pid) is None, seconds, "the server to end")

    def start(self, node):
        say(f"node{node}: start")
        self.claudefs("demo", "start", node, timeout=60)

    @contextlib.contextmanager
    def by_hand(self, node, *options, program=CLAUDEFSD):
        """A node that is not running runs with these options, until the block ends."""
        with open(os.path.join(self.dir, f"node{node}", "log"), "ab") as log:
            server = subprocess.Popen([program, "--disk", self.disk(node), *map(str, options)], stderr=log)
        try:
            yield
        finally:
            server.kill()
            server.wait()

    def down(self, *options):
        return self.claudefs("demo", "down", *options, timeout=60)

    @contextlib.contextmanager
    def second_mount(self, options="rw", key=None, name="other", enter=None):
        """The directory of another mount of the same cluster. key: a file, instead of the administrator's. enter: as for run."""
        addresses = ",".join(node["addr"] for node in self.status()["nodes"])
        mnt = os.path.join(self.base, name)
        os.makedirs(mnt, exist_ok=True)
        run(CLAUDEFS, "mount", addresses, mnt, "-o", options, "--log", os.path.join(self.dir, name + ".log"),
            "--pid-file", os.path.join(self.base, name + ".pid"),
            env={**os.environ, "CLAUDEFS_KEY": key} if key else self.env, enter=enter)
        try:
            yield mnt
        finally:
            subprocess.run(["umount", "-l", mnt], stderr=subprocess.DEVNULL, check=False)

    @contextlib.contextmanager
    def confined_mount(self, options, name, before=lambda: None):
        """A second mount with a pid namespace of its own, which keeps our /proc. Gives its directory, and a function
        after which the calling process goes on as its own child in that namespace. before: the mount's process calls that first."""
        def enter():
            space = os.open(f"/proc/{holder.pid}/ns/pid_for_children", os.O_RDONLY)
            check(ctypes.CDLL(None).setns(space, 0) == 0, "setns")
            go_on_as_child()
        with subprocess.Popen(["unshare", "--pid", "--fork", "cat"], stdin=subprocess.PIPE) as holder:
            wait_for(lambda: read_text(f"/proc/{holder.pid}/task/{holder.pid}/children"), 10, "a namespace")
            with self.second_mount(options, name=name, enter=lambda: (before(), enter())) as mnt:
                os.unlink(f"{self.base}/{name}.pid")  # that number is another process's here
                yield mnt, enter

    # ---- state

    def nodes(self):
        return range(1, self.count + 1)

    def audit(self):
        """The lines of the audit log."""
        with open(os.path.join(self.dir, "audit")) as file:
            return [json.loads(line) for line in file if line.endswith("\n")]

    def status(self):
        text = self.claudefs("status", "--json", ok=(0, 1, 2), timeout=20)
        return json.loads(text)

    def upgrade_status(self):
        return json.loads(self.claudefs("upgrade", "status", "--json"))

    def wait_status(self, condition, seconds, what):
        wait_status(self.status, condition, seconds, what)

    def wait_ok(self, seconds):
        """Wait until health is ok; returns how long it took."""
        begin = asked = time.monotonic()
        while True:
            status = self.status()
            if status["health"] == "ok":
                return time.monotonic() - begin
            check(time.monotonic() - begin < seconds,
                  f"health is {status['health']} after {seconds} s: {status['reasons']}")
            asked = pause(0.1, begin, asked)

    def leader(self):
        name = self.status()["leader"]
        check(name, "there is no map leader")
        return int(name.removeprefix("node"))

    def pid(self, node):
        """Of a living node process that is ours."""
        with open(os.path.join(self.dir, f"node{node}", "pid")) as file:
            pid, ticks = map(int, file.read().split())
        check(start_ticks(pid) == ticks, f"node{node} is not running")
        return pid

    def keeper_pid(self, name=None):
        """name: that of a second mount."""
        with open(f"{self.base}/{name}.pid" if name else f"{self.dir}/mount.pid") as file:
            return int(file.read().split()[0])

    def mount_pid(self):
        """Of the process that serves the mount now."""
        return child(self.keeper_pid())

    def pids(self, mount=True):
        return [self.pid(node) for node in self.nodes()] + ([self.mount_pid()] if mount else [])

    def disk(self, node):
        return os.path.join(self.dir, f"node{node}", "disk")

    def key(self):
        """The file with its owner's key."""
        with open(os.path.join(self.dir, "cluster.json")) as file:
            return os.path.join(STATE, "claudefs", "keys", json.load(file)["cluster"] + ".key")

    def log(self, node):
        with open(os.path.join(self.dir, f"node{node}", "log"), errors="replace") as file:
            return file.read()

    # ---- end

    def keep_logs(self):
        target = os.environ.get("CLAUDEFS_TEST_LOGS")
        if not target or not os.path.isdir(self.dir):
            return
        sources = [(f"node{n}.log", os.path.join(self.dir, f"node{n}", "log")) for n in self.nodes()]
        sources += [(name, os.path.join(self.dir, name)) for name in ("mount.log", "other.log")]
        for name, source in sources:
            if os.path.exists(source):
                shutil.copyfile(source, os.path.join(target, name))

    def halt(self):
        """End all its processes, whatever state they are in."""
        for node in self.nodes():
            self.end(os.path.join(self.dir, f"node{node}", "pid"), signal.SIGKILL)
        self.end(os.path.join(self.dir, "mount.pid"), signal.SIGKILL, os.killpg)  # it would wait for the servers
        if os.path.exists(os.path.join(self.dir, "cluster.json")):
            try:
                run(CLAUDEFS, "demo", "down", "--dir", self.dir, ok=None, timeout=30)
            except subprocess.TimeoutExpired:
                pass
        subprocess.run(["umount", "-l", self.mnt], stderr=subprocess.DEVNULL, check=False)

    def destroy(self):
        if not os.path.isdir(self.base):
            return
        self.keep_logs()
        self.halt()
        for name in os.listdir(self.base):  # keepers of further mounts would stay for the servers
            if name.endswith(".pid"):
                self.end(os.path.join(self.base, name), signal.SIGKILL, os.killpg)
        if not os.path.ismount(self.mnt):
            shutil.rmtree(self.base, ignore_errors=True)

    @staticmethod
    def end(pid_file, signo, kill=os.kill):
        """For a mount, os.killpg ends its keeper together with the daemon."""
        try:
            with open(pid_file) as file:
                pid, ticks = map(int, file.read().split())
            if start_ticks(pid) == ticks:
                kill(pid, signo)
        except (OSError, ValueError):
            pass


def pause(step, begin, asked):
    """Sleep between two looks, and return the time. A command takes a tenth of a second of CPU,
    so a long wait asks less often: the pause grows to an eighth of the wait, and to 1.5 s at most."""
    now = time.monotonic()
    time.sleep(max(step, min((now - begin) / 8, 10 * (now - asked), 1.5)))
    return time.monotonic()


def wait_for(condition, seconds, what, step=0.02):
    begin = asked = time.monotonic()
    while not condition():
        check(time.monotonic() < begin + seconds, f"waited {seconds} s for {what}")
        asked = pause(step, begin, asked)


def used_in(status):
    return sum(node["used_bytes"] for node in status["nodes"])


def shows_no_packs(status):
    """A new primary reports no packs until it has counted them."""
    return status["health"] == "ok" and status["packed"]["packs"] == status["packed"]["uncounted_groups"] == 0


def page_denies(status, condition):
    """Does the page of a node that is up in this status say that the condition does not hold yet?"""
    import http.client  # here: it loads OpenSSL, and most tests never come here
    pages = [node["targets"][0].get("page") for node in status["nodes"] if node["state"] == "up"]
    if not pages or not pages[0]:
        return False
    try:
        with contextlib.closing(http.client.HTTPConnection(pages[0].split("/")[2], timeout=2)) as connection:
            connection.request("GET", "/status.json")
            return not condition(json.load(connection.getresponse()))
    except (OSError, ValueError, LookupError, http.client.HTTPException):
        return False


def wait_status(ask, condition, seconds, what):
    """Until condition(ask()) holds; ask runs `claudefs status`. That shakes hands with every node, and a node's page
    has its connections already. So the page says when to ask again. It only gives a hint: it names no paths."""
    begin = asked = time.monotonic()
    while not condition(status := ask()):
        check(time.monotonic() < begin + seconds, f"waited {seconds} s for {what}: {status['reasons']}")
        until = min(time.monotonic() + 5, begin + seconds)
        if not page_denies(status, condition):
            asked = pause(0.2, begin, asked)
            continue
        time.sleep(0.2)
        while time.monotonic() < until and page_denies(status, condition):
            time.sleep(0.3)
        asked = time.monotonic()


def server_pid(folder):
    """Of the server that keeps its things in folder (`claudefs init --dir`, `join --dir`)."""
    with open(os.path.join(folder, "pid")) as file:
        return int(file.read().split()[0])


def kill_servers(folders):
    for folder in folders:
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            pid = server_pid(folder)
            os.kill(pid, signal.SIGKILL)
            wait_for(lambda pid=pid: start_ticks(pid) is None, 5, "a server to end")


def remove_servers(base, folders, mnt):
    """With their mount. base has these, and must have nothing else."""
    subprocess.run(["umount", "-l", mnt], capture_output=True, check=False)
    kill_servers(folders)
    run("rm", "-rf", *folders, mnt)
    os.rmdir(base)


def kernel_is_from(*version):
    """Is Linux that version, or a later one?"""
    return tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) >= version


def go_on_as_child():
    """The calling process only waits for its child, and ends with it."""
    if child := os.fork():
        os._exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))


def as_user(uid, groups, work):
    """What work() returns (a dictionary of counts), run by another user in a process of its own."""
    reader, writer = os.pipe()
    pid = os.fork()
    if pid == 0:
        try:
            os.setgroups(groups)
            os.setgid(uid)
            os.setuid(uid)
            os.write(writer, repr(work()).encode())
        finally:
            os._exit(0)
    os.close(writer)

    def result():
        with open(reader, "rb") as file:
            text = file.read()
        os.waitpid(pid, 0)
        check(text, "the other user's process came to its end")
        return eval(text, {})  # our own repr()
    return result


def cpu_ns(pid):
    """CPU time of a process so far, also of its threads that have ended."""
    clock = ctypes.c_int()
    error = ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock))
    if error:
        raise OSError(error, os.strerror(error), f"process {pid}")
    return time.clock_gettime_ns(clock.value)


def reads(pid):
    """System calls of a process that read: for a mount, about one for each request of the kernel."""
    with open(f"/proc/{pid}/io") as file:
        for line in file:
            if line.startswith("syscr:"):
                return int(line.split()[1])
    raise Failure(f"no syscr of process {pid}")


def memory_bytes(pid, field="VmHWM"):
    with open(f"/proc/{pid}/status") as file:
        for line in file:
            if line.startswith(field + ":"):
                return int(line.split()[1]) * 1024
    raise Failure(f"no {field} of process {pid}")


def descriptors(pid):
    return len(os.listdir(f"/proc/{pid}/fd"))


def main(test):
    """Run test() as a program."""
    def terminate(_signo, _frame):
        raise Failure("took too long")

    signal.signal(signal.SIGTERM, terminate)
    try:
        test()
    except Failure as failure:
        traceback.print_exc(limit=8)
        print(f"FAILED: {failure}", flush=True)
        sys.exit(1)
    except subprocess.TimeoutExpired as timeout:
        traceback.print_exc(limit=8)
        print(f"FAILED: {timeout}", flush=True)
        sys.exit(1)
