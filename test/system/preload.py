#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""claudefs run: programs get the same as from the kernel, beside other mounts, users and deaths.

usage: preload.py [CASE...]
"""
import fcntl
import mmap
import os
import random
import re
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import time

import cluster
from cluster import BUILD, CLAUDEFS, ROOT, check, run, say, wait_for

CHECK = os.path.join(BUILD, "test", "preload", "preload_check")
EAGER = {**os.environ, "CLAUDEFS_PRELOAD_EAGER": "1"}
ATTACH, WAIT, WATCH, MAGIC = 0xc038cf01, 0x4010cf02, 0xc1c0cf03, 0x3165726168536643  # format/share.h


def served(*argv, env=EAGER, **options):
    """The program's output, and what its processes have counted together."""
    done = subprocess.run([CLAUDEFS, "run", "--stats", *argv], capture_output=True, env=env, timeout=200, **options)
    said, counts = done.stderr.decode(errors="replace"), {}
    check(done.returncode == 0, f"{argv}: exit code {done.returncode}\n{said[-3000:]}")
    for name, number in re.findall(r"(\w+_(?:shared|ring|kernel))=(\d+)", said):
        counts[name] = counts.get(name, 0) + int(number)
    return done.stdout, counts


def folder(demo, name):
    os.mkdir(f"{demo.mnt}/{name}")
    return f"{demo.mnt}/{name}"


def matrix(demo):
    _, counts = served(CHECK, "matrix", folder(demo, "matrix"), demo.scratch)
    check(counts["reads_shared"] and counts["reads_ring"] and counts["writes_ring"], f"all ways were used: {counts}")


def changes(demo):
    with demo.second_mount() as other:
        for name, by in (("here", demo.mnt), ("there", other)):
            _, counts = served(CHECK, "changes", folder(demo, name), f"{by}/{name}")
            check(counts["reads_shared"] and counts["stats_shared"], f"{name}: memory was used: {counts}")
            served(CHECK, "race", f"{demo.mnt}/{name}", f"{by}/{name}")


SCRIPT = r"""set -e
export GIT_AUTHOR_DATE='2020-01-01T00:00Z' GIT_COMMITTER_DATE='2020-01-01T00:00Z'
tar -C "$1/src" -c base/defs.h base/hash.h base/list.h | tar -x
seq 30000 >numbers; sort -r numbers | dd bs=700 of=sorted status=none; tac sorted | cksum; tail -n 3 sorted
{ read first; head -n 2; read fourth; echo "$first $fourth"; wc -l; } <sorted
git init -q . && git add base sorted && git -c user.name=a -c user.email=a@b commit -qm one && git rev-parse HEAD
echo 'int main(void) { return 0; }' >a.c && cc -c a.c && cksum <a.o
sqlite3 db 'create table t(a); insert into t select value from generate_series(1, 20000); update t set a = a * 2;
  pragma cache_size=2; select sum(a) from t; pragma integrity_check'
python3 -c 'import os; f = open("sorted", "r+b", 0); f.read(10); f.write(b"xy"); print(f.read(9), f.tell(), os.stat("sorted").st_size)'
cp sorted copy; echo more >>copy; rsync -I --inplace --no-whole-file copy sorted; cmp copy sorted
[ ! -x "$2/fortran" ] || "$2/fortran"
[ ! -x "$2/mpi" ] || mpirun -n 2 "$2/mpi"
cksum $(ls numbers sorted records ranks 2>/dev/null)
"""
FORTRAN = """integer :: i, k, s = 0
open(1, file='records', access='direct', recl=4)
write(1, rec=3000) 0
do i = 3000, 1, -7; write(1, rec=i) i * i; end do
do i = 3000, 1, -14; read(1, rec=i) k; s = ieor(s, k); end do
print *, s
end
"""
MPI = """#include <mpi.h>
#include <stdio.h>
int main(void) { int rank, sum = 0, word; MPI_File f; MPI_Init(0, 0); MPI_Comm_rank(MPI_COMM_WORLD, &rank);
  MPI_File_open(MPI_COMM_WORLD, "ranks", MPI_MODE_CREATE | MPI_MODE_RDWR, MPI_INFO_NULL, &f);
  for (int i = rank; i < 200; i += 2) MPI_File_write_at(f, 100 * i, &i, 1, MPI_INT, MPI_STATUS_IGNORE);
  MPI_Barrier(MPI_COMM_WORLD);
  for (int i = 0; i < 200; i++) MPI_File_read_at(f, 100 * i, &word, 1, MPI_INT, MPI_STATUS_IGNORE), sum += word;
  if (rank == 0) printf("%d\\n", sum);
  MPI_File_close(&f); return MPI_Finalize(); }
"""


def programs(demo):
    for compiler, name, source, text in (("gfortran", "fortran", "a.f90", FORTRAN), ("mpicc", "mpi", "a.c", MPI)):
        if not shutil.which(compiler):
            say(f"no {compiler}: its program is left out")
            continue
        with open(f"{demo.scratch}/{source}", "w") as file:
            file.write(text)
        run(compiler, source, "-o", name, cwd=demo.scratch)
    env = {**EAGER, "OMPI_ALLOW_RUN_AS_ROOT": "1", "OMPI_ALLOW_RUN_AS_ROOT_CONFIRM": "1",
           "OMPI_MCA_rmaps_base_oversubscribe": "1"}
    argv = ["bash", "-c", SCRIPT, "script", ROOT, demo.scratch]
    plain = run(*argv, cwd=folder(demo, "plain"), env=env)
    said, counts = served(*argv, cwd=folder(demo, "fast"), env=env)
    check(said.decode() == plain and "ok" in plain, f"the same output:\n{plain}\n{said.decode()}")
    check(counts["reads_shared"] and counts["writes_ring"], f"they were served: {counts}")


def command(demo):
    """Without the switch for tests: only what is frequent is served."""
    path = folder(demo, "command") + "/file"
    with open(path, "wb") as file:
        file.write(bytes(100000))
    loop = "import os,sys; f=os.open(sys.argv[1],0); [(os.pread(f,99,0), os.stat(sys.argv[1])) for _ in range(int(sys.argv[2]))]"
    _, few = served(sys.executable, "-c", loop, path, "100", env=None)
    _, many = served(sys.executable, "-c", loop, path, "20000", env=None)
    check(few["reads_shared"] + few["reads_ring"] + few["stats_shared"] == 0, f"a short process: {few}")
    check(many["reads_shared"] > 10000 and many["stats_shared"] > 1000, f"a busy one: {many}")
    check(run(CLAUDEFS, "run", "echo", "--stats", "--help") == "--stats --help\n", "the options are the program's")
    run(CLAUDEFS, "run", "sh", "-c", "exit 7", ok=(7,))
    run(CLAUDEFS, "run", "no-such-program", ok=(127,))


def loader(_):
    served(CHECK, "loader")


def reused(demo):
    _, counts = served(CHECK, "socket", folder(demo, "reused") + "/file")
    check(counts["reads_shared"] + counts["reads_ring"], f"the descriptor was served: {counts}")


def rotated(demo):
    served(CHECK, "rotate", folder(demo, "rotated"), demo.scratch)


def filters(demo):
    """A filter of seccomp outlasts an exec. One that was there before `claudefs run` is a container's."""
    path = folder(demo, "filters") + "/file"
    cluster.put(path, b"text")
    argv = ["dd", f"if={path}", "status=none"]
    for more in ([], ["env", "-u", "CLAUDEFS_PRELOAD_FILTERS"]):
        check(served(*more, CHECK, "confine", *argv)[0] == b"text", "a confined program lives")
    done = subprocess.run([CHECK, "contain", CLAUDEFS, "run", "--stats", *argv], capture_output=True, env=EAGER, timeout=60)
    check(done.stdout == b"text" and re.search(rb"reads_(shared|ring)=[1-9]", done.stderr), f"a container is served: {done}")


def rings(demo):
    with open(f"/proc/{demo.mount_pid()}/maps") as file:
        return len(re.findall("claudefs-(?:ring|window)", file.read()))


def deaths(demo):
    def put(mount, word):
        with open(mount + "/followed", "r+b", 0) as file:
            file.write(struct.pack("q", word))

    def sees(word):
        print(file=reader.stdin, flush=True)
        check(reader.stdout.readline().split() == [str(word)] * 3, f"the reader has {word}")

    with open(demo.mnt + "/followed", "wb") as file:
        file.write(bytes(10000))
    with subprocess.Popen([CLAUDEFS, "run", CHECK, "follow", demo.mnt + "/followed"], env=EAGER, text=True,
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as reader, demo.second_mount() as other:
        try:
            sees(0)
            os.kill(demo.mount_pid(), signal.SIGKILL)  # its lease has most of a second left
            put(demo.mnt, 1)
            sees(1)
            check(rings(demo) >= 2, "the next daemon serves the reader")
            daemon = demo.mount_pid()
            os.kill(daemon, signal.SIGSTOP)
            try:
                put(other, 2)
            finally:
                os.kill(daemon, signal.SIGCONT)
            sees(2)
            wait_for(lambda: open(f"/proc/{reader.pid}/stat").read().split()[2] == "S", 10, "the reader to sleep")
            before = cluster.cpu_ns(reader.pid), cluster.cpu_ns(daemon)
            time.sleep(0.5)  # what is measured
            check(cluster.cpu_ns(reader.pid) - before[0] < 1e6 and cluster.cpu_ns(daemon) - before[1] < 1e8, "nobody polls")
        finally:
            reader.kill()
    wait_for(lambda: rings(demo) == 0, 20, "the memory of a dead program to go")


def attach(fd, listener=None):
    """The ring's number, and the descriptors of board, ring and window. listener: the user who has the socket."""
    name, own = int.from_bytes(os.urandom(8), "little"), os.geteuid()
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as door:
        door.bind(f"\0claudefs-share-{name:016x}")
        os.seteuid(listener or own)
        door.listen()
        os.seteuid(own)
        answer = fcntl.ioctl(fd, ATTACH, struct.pack("QQII4Q", MAGIC, name, 1, 0, 0, 0, 0, 0))
        with door.accept()[0] as daemon:
            return struct.unpack("QQII4Q", answer)[6], socket.recv_fds(daemon, 8, 3)[1]


def refuses(work):
    try:
        work()
    except OSError:
        return True
    return False


DROPS = """import os
os.pread(os.open("readable", os.O_RDONLY), 5, 0)
for uid in (0, 4321):
    uid and os.setuid(uid)
    print("claudefs-ring" in open("/proc/self/maps").read())
"""


def hostile(demo):
    def post(fd, number, ring, op, offset, count, fill=(0, 0)):
        ring[64:96] = struct.pack("IIQIIQ", 0, op, offset, count, *fill)
        ring[64:68] = struct.pack("I", 2)
        refuses(lambda: fcntl.ioctl(fd, WAIT, struct.pack("QQ", number, 0)))
        return struct.unpack("i", ring[96:100])[0]

    def stranger():
        reader, writer = os.open("readable", os.O_RDONLY), os.open("writable", os.O_WRONLY)
        (number, fds), (its_number, its_fds) = attach(reader), attach(writer)
        ring, its_ring = mmap.mmap(fds[1], 0), mmap.mmap(its_fds[1], 0)
        neither = os.open("both", 3)  # also a read-only mount allows that
        return {"access mode 3 has no ring": refuses(lambda: attach(neither)),
                "root's ring is not his": refuses(lambda: attach(inherited)),
                "a writer has no window": len(its_fds) == 2,
                "a reader reads": post(reader, number, ring, 1, 0, 5, (4096, 0)) == 5 and ring[4096:4101] == b"sssss",
                "a reader writes nothing": post(reader, number, ring, 2, 0, 5) < 0,
                "a writer reads nothing": post(writer, its_number, its_ring, 1, 0, 5) < 0,
                "nonsense": all(post(reader, number, ring, 1, *row) < 0 for row in (
                    (2**64 - 1, 5), (0, 2**32 - 1), (0, 5, (2**31, 0)), (0, 5, (4096, 8192)), (0, 5, (100, 0)))),
                "only the ring is written": all(refuses(lambda: mmap.mmap(fd, 0)) and refuses(
                    lambda: os.open(f"/proc/self/fd/{fd}", os.O_RDWR)) for fd in (fds[0], fds[2])),
                "the ring stays": refuses(lambda: os.ftruncate(fds[1], 0))}

    if os.geteuid() != 0:
        return
    os.chdir(folder(demo, "hostile"))
    for name, mode in (("readable", 0o644), ("writable", 0o622), ("both", 0o666)):
        with open(name, "wb") as file:
            file.write(b"s" * 10000)
        os.chmod(name, mode)
    with open("readable", "rb") as file:
        inherited = file.fileno()
        check(refuses(lambda: attach(inherited, listener=4321)), "root's memory does not go to a socket of another user")
        for fd in attach(inherited)[1]:
            os.close(fd)
        found = cluster.as_user(4321, [], stranger)()
    check(all(found.values()), f"{found}")
    said, _ = served(sys.executable, "-c", DROPS)
    check(said.split() == [b"True", b"False"], f"a process that becomes another user gives its rings up: {said}")
    os.chdir(tempfile.gettempdir())


def hidden(demo):
    """A watch tells a stranger nothing that stat(2) refuses."""
    def is_told(path):
        return not refuses(lambda: fcntl.ioctl(top, WATCH, struct.pack("Q440s", MAGIC, path.encode())))

    if os.geteuid() != 0:
        return
    base = folder(demo, "hidden")
    demo.claudefs("volume", "create", "/hidden/private")
    for name in ("public", "private/file"):
        os.mkdir(f"{base}/{name}")
    os.symlink("private", base + "/link")
    demo.claudefs("snapshot", "create", "/hidden/private", "open")
    os.chmod(base + "/private", 0o700)
    top = os.open(base, os.O_RDONLY)
    wait_for(lambda: is_told("private/file"), 20, "root to be told")
    paths = ("private/file", "private/./file", "link/file", "public/../private/file", "private/.snapshots",
             "private/.snapshots/open/file")

    def stranger():
        wait_for(lambda: is_told("public"), 20, "the stranger to be told")
        return {path: is_told(path) for path in paths}

    told = cluster.as_user(4321, [], stranger)()
    os.close(top)
    check(not any(told.values()), f"{told}")


def garbage(demo):
    """Slots change while the daemon reads them. The file is open for reading only."""
    path, daemon, dice = folder(demo, "garbage") + "/file", demo.mount_pid(), random.Random(1)
    content = dice.randbytes(300000)
    with open(path, "wb") as file:
        file.write(content)
    with open(path, "rb") as file:
        number, fds = attach(file.fileno())
        with mmap.mmap(fds[1], 0) as ring:
            for turn in range(5000):
                at = 64 + 64 * dice.randrange(8)
                sizes = [dice.choice((0, 1, 4096, 65536, 1 << 20, dice.getrandbits(dice.randrange(1, 33)))) for _ in range(4)]
                ring[at:at + 32] = struct.pack("IIQIIQ", dice.choice((2, 2, 2, 3, 5, 99)), dice.randrange(4), *sizes)
                if turn % 4 == 0:
                    refuses(lambda: fcntl.ioctl(file, WAIT, struct.pack("QQ", number, dice.randrange(9))))
        for fd in fds:
            os.close(fd)
    said, _ = served("dd", f"if={path}", "bs=3000", "status=none")
    check(said == content and demo.mount_pid() == daemon, "the file and the daemon are the same")


def test():
    demo = cluster.Cluster()
    for case in (command, loader, reused, rotated, filters, matrix, changes, programs, hostile, hidden, garbage, deaths):
        if case.__name__ in sys.argv[1:] or not sys.argv[1:]:
            begin = time.monotonic()
            case(demo)
            say(f"{case.__name__}: {time.monotonic() - begin:.1f} s")


cluster.main(test)
