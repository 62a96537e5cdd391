#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Linux cuts a large append, or one with many buffers, into parts. Another mount gets the file between two calls, and only then
(front/fuse/append.c)."""
import contextlib
import ctypes
import mmap
import os
import platform
import resource
import select
import signal
import struct
import threading
import time

import cluster
from appending import buffer_of, open_log, stalled
from cluster import Cluster, check, note, put, read, run, wait_for
from forks import await_sleep, end, start, state, stopped

AIO_CALLS = {"x86_64": (206, 209, 208), "aarch64": (0, 2, 4)}[platform.machine()]  # io_setup, io_submit, io_getevents
IOCB_CMD_PWRITEV = 8
IN_CLOSE_NOWRITE, IN_OPEN = 0x10, 0x20
libc = ctypes.CDLL(None)


def submit(fd, buffers):
    """writev by io_submit. /proc shows no buffers of it, and Linux does not count it."""
    call, context, event = libc.syscall, ctypes.c_ulong(), ctypes.create_string_buffer(32)
    vector = ctypes.create_string_buffer(b"".join(struct.pack("2Q", ctypes.addressof(ctypes.c_char.from_buffer(one)), len(one))
                                                  for one in buffers))
    block = ctypes.create_string_buffer(struct.pack("2QHhI4Q2I", 0, 0, IOCB_CMD_PWRITEV, 0, fd, ctypes.addressof(vector), len(buffers), 0, 0, 0, 0))
    one = ctypes.c_long(1)
    check(call(AIO_CALLS[0], 1, ctypes.byref(context)) == 0, "io_setup")
    check(call(AIO_CALLS[1], context, one, ctypes.byref(ctypes.c_void_p(ctypes.addressof(block)))) == 1, "io_submit")
    check(call(AIO_CALLS[2], context, one, one, event, None) == 1, "io_getevents")
    return struct.unpack("4q", event)[2]


def by_flag(fd, buffers):
    """With RWF_APPEND, by a descriptor that was not opened to append."""
    plain = os.open(f"/proc/self/fd/{fd}", os.O_WRONLY)
    os.close(fd)
    return os.pwritev(plain, buffers, 0, os.RWF_APPEND)


def append_records(path, letter, buffers, size, count):
    fd, record = open_log(path), [buffer_of(letter, size) for _ in range(buffers)]
    return all(os.writev(fd, record) == buffers * size for _ in range(count))


def records(paths):
    """Two mounts append records without a pause."""
    for buffers, size, count in (300, 80, 40), (1024, 80, 20), (1024, 1, 200), (1, 2 << 20, 12):
        put(paths[0], b"")
        for pid in [start(lambda path=path, letter=letter: append_records(path, letter, buffers, size, count))
                    for path, letter in zip(paths, (b"a", b"b"))]:
            end(pid, "an appender")
        text, record = read(paths[0]), buffers * size
        whole = [text[at:at + record] for at in range(0, len(text), record)]
        check(sorted(whole) == [b"a" * record] * count + [b"b" * record] * count, f"records of {buffers} times {size} bytes are whole")


def flagged_records(tops):
    """J7. Linux gives RWF_APPEND the end that it knows. The opens of a second program make the mount tell the true one meanwhile."""
    def append(top, letter):
        return all(by_flag(open_log(f"{top}/flagged"), [letter * 16] * 600) == size for _ in range(count))
    size, count, letters = 600 * 16, 120, (b"a", b"b", b"c")
    put(f"{tops[0]}/flagged", b"")
    fds = [open_log(f"{top}/flagged") for top in tops]
    for fd in fds:  # the first call that a mount meets may be torn
        os.write(fd, bytes(size))
    for pid in [start(lambda top=top, letter=letter: append(top, letter)) for top, letter in zip(tops + tops, letters)]:
        end(pid, "an appender")
    text = read(f"{tops[0]}/flagged")[2 * size:]
    check(len(text) == 3 * count * size, f"{3 * count * size - len(text)} bytes of appends with RWF_APPEND are lost")
    check(sorted(text[at:at + size] for at in range(0, len(text), size)) == sorted([letter * size for letter in letters] * count),
          "records with RWF_APPEND are whole")
    for fd in fds:
        os.close(fd)


def append_until(path, size, stop, by_new_threads):
    """As dd does behind a pipe, or a loop of such dd. True: it was told to stop in time."""
    fd, block, until = open_log(path), buffer_of(b"a", size), time.monotonic() + 5
    while not select.select([stop], [], [], size / 1e8)[0]:
        if time.monotonic() > until:
            return False
        writer = threading.Thread(target=os.write, args=(fd, block))
        if by_new_threads:
            writer.start()
            writer.join()
        else:
            writer.run()
    return True


def busy_appender(paths):
    """Each of his parts may be cut, and the next one comes at once."""
    for size, by_new_threads in (1 << 20, False), (1 << 20, True), (1000, False):
        put(paths[0], b"")
        stop, stops = os.pipe()
        pid = start(lambda: append_until(paths[0], size, stop, by_new_threads))
        wait_for(lambda: os.stat(paths[0]).st_size > 2 * size, 20, "the first appends")
        os.stat(paths[1])
        os.write(stops, b"!")
        end(pid, f"a stat while another mount appends {size} bytes again and again, {by_new_threads=},")
        os.close(stop)
        os.close(stops)


def replace_daemon(old, pid, blow):
    """H30 in client/held.c"""
    os.kill(pid, blow)
    wait_for(lambda: not cluster.start_ticks(old), 20, "the end of the daemon", step=0.001)


def killed_mount(demo, other, slow):
    """All processes of a mount are killed while a visit waits for an append. The visiting thread cannot end before that call."""
    slow_path, slow_pid = slow

    def append_slowly():
        source = os.open(slow_path, os.O_RDONLY)
        os.posix_fadvise(source, 0, 0, os.POSIX_FADV_DONTNEED)
        record = [buffer_of(b"a", 2 << 20), mmap.mmap(source, 1, access=mmap.ACCESS_COPY)]
        fd = open_log(f"{top}/doomed")
        os.kill(os.getpid(), signal.SIGSTOP)
        cluster.outcome(os.writev, fd, record)

    def visit_waits():
        return any(state(thread) == "D" for thread in os.listdir(f"/proc/{notifier}/task"))

    with demo.second_mount(name="doomed") as top:
        put(f"{top}/doomed", b"")
        daemon = daemon_of(demo, "doomed")
        notifier, appender = cluster.child(daemon), start(append_slowly)
        os.waitpid(appender, os.WUNTRACED)
        with stopped(slow_pid):
            os.kill(appender, signal.SIGCONT)
            wait_for(lambda: os.stat(f"{top}/doomed").st_size > 0, 20, "the first part", step=0.001)
            asker = start(lambda: os.stat(f"{other}/doomed"))
            wait_for(lambda: visit_waits() or state(asker) == "Z", 20, "the visit", step=0.001)
            for pid in demo.keeper_pid("doomed"), daemon, notifier:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
        wait_for(lambda: state(appender) == "Z", 10, "the end of an append on a dead mount")
        end(appender, "the append")
        end(asker, "the other mount's stat")


def idle_appender(paths):
    """His last part was as large as a request. Others need not wait for a next one. No watch sees the visit that tells so."""
    put(paths[0], b"")
    watcher = libc.inotify_init()
    check(libc.inotify_add_watch(watcher, os.path.dirname(paths[0]).encode(), IN_OPEN | IN_CLOSE_NOWRITE) > 0, "a watch")
    fd, block, times = open_log(paths[0]), buffer_of(b"a", 1 << 20), []
    os.read(watcher, 4096)  # this open
    for count in range(1, 10):
        os.write(fd, block)
        os.fsync(fd)
        began = time.monotonic()
        check(os.stat(paths[1]).st_size == count << 20, "the size")
        times.append(time.monotonic() - began)
    check(not select.select([watcher], [], [], 0)[0], "inotify tells of an open that no program has made")
    os.close(watcher)
    os.close(fd)
    note(f"a stat after a large append: {min(times) * 1000:.1f} ms")
    check(max(times) < 4, "a stat does not wait for a part that never comes")


def many_descriptors(paths):
    """The writer is a server. It takes seconds to read all that /proc tells of his descriptors (P2 in visitor.c)."""
    def write_and_ask():
        resource.setrlimit(resource.RLIMIT_NOFILE, (4096, 4096))
        poll = select.epoll()
        for _ in range(2000):
            poll.register(os.eventfd(0))
        for _ in range(2000):
            os.dup(poll.fileno())
        os.write(open_log(paths[0]), bytes(1000))
        began = time.monotonic()
        os.stat(paths[1])
        return time.monotonic() - began < 1.5
    end(start(write_and_ask), "a stat after an append by a program with many descriptors")


def daemon_of(demo, name):
    return cluster.child(demo.keeper_pid(name))


def open_shared_log(path):
    """As a shell's >> does. Linux has the directory locked while it looks the name up."""
    return os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT)


def meeting(daemons, calls):
    """The calls begin while the daemons are stopped. Returns how long they take after that."""
    pids = []
    with contextlib.ExitStack() as stack:
        for daemon in daemons:
            stack.enter_context(stopped(daemon))
        for call in calls:
            pids.append(start(call))
            await_sleep(pids[-1])
    began = time.monotonic()
    for pid in pids:
        end(pid, "a call")
    return time.monotonic() - began


def replaced_log(tops, daemon):
    """J4. The rename has the log's lock, and waits for the other mount's directory. That mount has locked it, and looks the log up."""
    def seconds(count):
        os.mkdir(f"{tops[0]}/replaced{count}")
        ours, theirs = (f"{top}/replaced{count}" for top in tops)
        fd = open_shared_log(f"{ours}/log")
        os.link(f"{ours}/log", f"{ours}/link")
        put(f"{ours}/new", b"")
        for name in "log", "new", "new":
            os.stat(f"{theirs}/{name}")
        os.write(fd, bytes(1000))
        os.stat(f"{ours}/log")
        took = meeting([daemon], [lambda: os.rename(f"{ours}/new", f"{ours}/log"), lambda: os.unlink(f"{theirs}/link")])
        os.close(fd)
        return took
    check(any(seconds(count) < 0.8 for count in range(5)), "a rename and another mount's lookup wait until a lease has ended")


def write_and_leave(fd, data):
    """The writer's thread is gone afterwards, so no visit goes by its descriptor."""
    writer = threading.Thread(target=os.write, args=(fd, data))
    writer.start()
    writer.join()


def crossed_logs(tops, daemons):
    """J5. Each of two mounts without handles appends to a file in the root, and opens the other one's."""
    fds = [open_shared_log(f"{top}/crossed{place}") for place, top in enumerate(tops)]
    for fd, top in zip(fds, tops):
        write_and_leave(fd, bytes(1000))
        os.stat(top)
    took = meeting(daemons, [lambda: open_shared_log(f"{tops[0]}/crossed1"), lambda: open_shared_log(f"{tops[1]}/crossed0")])
    check(took < 4, f"two opens wait for each other for {took:.1f} s")
    for fd in fds:
        os.close(fd)


@contextlib.contextmanager
def mount_without_handles(demo, name):
    place = f"{demo.base}/{name}"
    os.mkdir(place)
    run("setpriv", "--bounding-set", "-dac_read_search", cluster.CLAUDEFS, "mount", demo.status()["nodes"][0]["addr"], place,
        "--pid-file", f"{place}.pid", env=demo.env, enter=cluster.forbid_own_place)
    try:
        yield place
    finally:
        run("umount", "-l", place)


@contextlib.contextmanager
def detached_mount(demo):
    """Visits get to it only by a writer's descriptor."""
    with demo.second_mount(name="detached", enter=cluster.forbid_own_place) as place:
        fd = os.open(place, os.O_RDONLY)
    try:
        yield f"/proc/self/fd/{fd}"
    finally:
        os.close(fd)


def writable_part(demo, other, slow):
    """The mount has no place of its own. The root is read-only, and a bind mount of a directory is not. /proc does not show the writer."""
    part = f"{demo.base}/part"
    with demo.confined_mount("rw", "guarded", cluster.forbid_own_place) as (top, _):
        os.mkdir(part)
        os.mkdir(f"{top}/part")
        run("mount", "--bind", f"{top}/part", part)
        try:
            run("mount", "-o", "remount,bind,ro", top)
            stalled([f"{part}/log", f"{other}/part/log"], slow, os.writev, 1, 2 << 20)
        finally:
            run("umount", "-l", part)


def idle_part(demo, other, slow):
    """P4 in visitor.c. The root is read-only. A container ends while a visit waits for an append in another one."""
    with demo.second_mount(name="host", enter=cluster.forbid_own_place) as top, contextlib.ExitStack() as stack:
        idle, used = parts = [f"{demo.base}/{name}" for name in ("idle", "used")]
        os.mkdir(f"{top}/shared")
        for part in parts:
            os.mkdir(part)
            run("mount", "--bind", f"{top}/shared", part)
            stack.callback(run, "umount", "-l", part, ok=None)
        run("mount", "-o", "remount,bind,ro", top)
        stalled([f"{used}/log", f"{other}/shared/log"], slow, os.writev, 1, 2 << 20, after=lambda: run("umount", idle))


def locked_root(top, other, slow):
    """A mount without handles. A link has the lock of its root, and waits for the append."""
    links = []

    def link():
        links.append(start(lambda: os.link(f"{top}/linked", f"{top}/linked2")))
        wait_for(lambda: state(links[0]) == "D", 20, "the link's wait", step=0.001)
    stalled([f"{top}/linked", f"{other}/linked"], slow, os.writev, 1, 2 << 20, before=link)
    end(links[0], "the link")


def test():
    demo = Cluster(nodes=1, copies=1)
    with demo.second_mount() as other, demo.second_mount(name="slow") as slow_top, contextlib.ExitStack() as stack:
        put(f"{demo.mnt}/source", b"a")
        slow = f"{slow_top}/source", daemon_of(demo, "slow")
        replaced_log([demo.mnt, other], daemon_of(demo, "other"))
        flagged_records([demo.mnt, other])
        names = ["plain", "plain2"] if os.geteuid() == 0 else []
        plain = [stack.enter_context(mount_without_handles(demo, name)) for name in names]
        if plain:
            crossed_logs(plain, [daemon_of(demo, name) for name in names])
        detached = stack.enter_context(detached_mount(demo))
        for top in [demo.mnt, detached] + plain[:1]:
            paths = [f"{top}/log", f"{other}/log"]
            records(paths)
            busy_appender(paths)
            idle_appender(paths)
            many_descriptors(paths)
            stalled(paths, slow, os.writev, 1, 2 << 20)
            stalled(paths, slow, submit, 600, 1)
        for replace in (lambda: replace_daemon(demo.mount_pid(), demo.mount_pid(), signal.SIGKILL),
                        lambda: replace_daemon(demo.mount_pid(), demo.keeper_pid(), signal.SIGUSR2)):
            for when in "before", "after":
                stalled([f"{demo.mnt}/log", f"{other}/log"], slow, os.writev, 1, 2 << 20, **{when: replace})
            stalled([f"{demo.mnt}/log", f"{other}/log"], slow, by_flag, 1, 2 << 20, before=replace)
        daemon = daemon_of(demo, "detached")
        stalled([f"{detached}/log", f"{other}/log"], slow, os.writev, 1, 2 << 20, before=lambda: replace_daemon(daemon, daemon, signal.SIGKILL))
        killed_mount(demo, other, slow)
        if plain:
            locked_root(plain[0], other, slow)
            writable_part(demo, other, slow)
            idle_part(demo, other, slow)


cluster.main(test)
