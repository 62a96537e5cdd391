# SPDX-License-Identifier: MIT
"""`claudefs trace`: it shows what two mounts and a second user do below a directory, or to one file, and nothing
else. It takes an administrator's key, and a tracer that is killed frees its place."""
import json
import os
import subprocess
import tempfile

import cluster
from cluster import CLAUDEFS, Cluster, check, run, wait_for

USER = 4321


class Tracer:
    def __init__(self, demo, *words):
        self.output = tempfile.NamedTemporaryFile(dir=demo.scratch)
        self.process = subprocess.Popen([CLAUDEFS, "trace", *words], stdin=subprocess.DEVNULL, stdout=self.output)

    def __enter__(self):
        try:
            wait_for(self.lines, 60, "the trace to begin")
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def lines(self):
        with open(self.output.name, encoding="utf-8") as file:
            return file.read().split("\n")[:-1]

    def all(self, **wanted):
        return [event for event in map(json.loads, self.lines()) if wanted.items() <= event.items()]

    def sees(self, **wanted):
        try:
            wait_for(lambda: self.all(**wanted), 60, str(wanted))
        except cluster.Failure:
            print("\n".join(self.lines()))
            raise
        return self.all(**wanted)[0]


def write(path, size):
    with open(path, "wb") as file:
        file.write(b"x" * size)
        file.flush()
        os.fsync(file.fileno())


def tree(demo, one, two):
    os.makedirs(f"{one}/top/deep")
    os.makedirs(f"{one}/beside/comes")
    os.chmod(f"{one}/top", 0o777)
    early = [os.open(f"{two}/{path}", os.O_CREAT | os.O_WRONLY) for path in ("top/deep/old", "beside/comes/log")]
    with Tracer(demo, "--json", f"{one}/top") as tracer, Tracer(demo, f"{one}/top") as text:
        write(f"{two}/beside/secret", 65536)
        for file in early:  # no event has named these
            os.pwrite(file, b"x" * 8192, 5 << 20)
            os.fsync(file)
        written = tracer.sees(operation="obj_write", path=f"{one}/top/deep/old", offset=5 << 20, bytes=8192, uid=None)
        check(written["result"] == "ok" and written["duration_ns"] > 0, str(written))

        uid = USER if os.geteuid() == 0 else os.geteuid()
        place = os.open(f"{one}/top", os.O_RDONLY)
        subprocess.run(["mkdir", "new\033[2J"], user=uid, preexec_fn=lambda: os.fchdir(place), check=True)
        os.close(place)
        made = tracer.sees(operation="mkdir", path=f"{one}/top/new\033[2J", uid=uid)
        check(made["session"] != written["session"], "the mounts are told apart")
        check(made["mount"].endswith("demo/mnt") and written["mount"] != made["mount"], f"{made} {written}")

        run("rmdir", f"{two}/top/deep", ok=(1,))
        tracer.sees(operation="rmdir", path=f"{one}/top/deep", result="ENOTEMPTY")
        os.rename(f"{one}/beside/comes", f"{one}/top/came")
        tracer.sees(operation="rename", path=None, other_path=f"{one}/top/came")
        os.ftruncate(early[1], 77)
        tracer.sees(operation="truncate", path=f"{one}/top/came/log", size=77)
        check(not any("secret" in line or "beside" in line for line in tracer.lines()), "nothing else is shown")
        check(not tracer.all(operation="obj_write", path=f"{one}/top/came/log"), "it was outside then")

        wait_for(lambda: any("(size 77)" in line for line in text.lines()), 60, "the text to get that far")
        check(any(f" {uid} mkdir " in line and line.endswith("/top/new?[2J") for line in text.lines()), text.lines())
    for file in early:
        os.close(file)


def one_file(demo, one, two):
    write(f"{one}/file", 1)
    with Tracer(demo, "--json", "--dir", demo.dir, "cfs:/file") as tracer:
        write(f"{two}/sibling", 65536)
        write(f"{two}/file", 65536)
        os.setxattr(f"{two}/file", "user.colour", b"green")
        os.unlink(f"{one}/file")
        tracer.sees(operation="obj_write", bytes=65536)
        tracer.sees(operation="setxattr", name="user.colour")
        tracer.sees(operation="unlink")
        check({event["path"] for event in tracer.all(kind="request")} == {"/file"}, tracer.lines())


def who_may(demo):
    def trace(path="cfs:/", **options):
        return demo.claudefs("trace", "--for", "100ms", path, **options)

    key = os.path.join(demo.scratch, "mount.key")
    demo.claudefs("key", "add", "user", key)
    check(not trace(ok=(77,), env={**os.environ, "CLAUDEFS_KEY": key}), "a mount's key sees nothing")
    trace("cfs:/absent", ok=(66,))
    words = (demo, "--json", "--dir", demo.dir, "cfs:/")
    with Tracer(*words) as first, Tracer(*words), Tracer(*words):
        with Tracer(*words):
            trace(ok=(75,))
        wait_for(lambda: trace(ok=(0, 75)), 60, "the place of the killed one")
        check("trace" in run("grep", "-rh", "trace", demo.dir, "--include=log", "--include=audit"), "it is audited")
        demo.kill(2)
        wait_for(lambda: any("node 2" in gap["why"] for gap in first.all(kind="gap")), 60, "it to tell of the gap")
        demo.claudefs("mkdir", "cfs:/later")
        first.sees(operation="mkdir", path="/later", result="ok")


def test():
    demo = Cluster(size="1G", reactors=1)
    with demo.second_mount() as two:
        tree(demo, demo.mnt, two)
        one_file(demo, demo.mnt, two)
    who_may(demo)


cluster.main(test)
