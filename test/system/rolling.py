# SPDX-License-Identifier: MIT
"""All servers restart, one after the other, under fio and a build: no error, and no stall of a second."""
import json
import os
import threading

import cluster
from cluster import Cluster, check, note, run, start_ticks, wait_for
from failover import Writer

STALL_MAX = 1.0
PARTS = 6


class Repeated(threading.Thread):
    """Does the same work again and again."""

    def __init__(self, work):
        super().__init__(daemon=True)
        self.work, self.stop, self.error, self.count = work, False, None, 0
        self.start()

    def run(self):
        try:
            while not self.stop:
                self.work()
                self.count += 1
        except Exception as error:  # shown by finish()
            self.error = error

    def finish(self):
        self.stop = True
        self.join(60)
        check(not self.is_alive() and self.error is None, f"it hangs, or has failed: {self.error}")


def builder(top):
    """A program whose result depends on each of its parts."""
    os.mkdir(top)
    files = {f"part{n}.c": f"int part{n}(void) {{ return {n}; }}\n" for n in range(PARTS)}
    files["main.c"] = "".join(f"int part{n}(void);\n" for n in range(PARTS)) + \
        f"int main(void) {{ return {' + '.join(f'part{n}()' for n in range(PARTS))}; }}\n"
    files["build.ninja"] = "rule cc\n  command = cc -c $in -o $out\nrule link\n  command = cc $in -o $out\n" + \
        "".join(f"build {name}.o: cc {name}\n" for name in files) + \
        f"build sum: link {' '.join(f'{name}.o' for name in files)}\n"
    for name, text in files.items():
        with open(f"{top}/{name}", "w") as file:
            file.write(text)

    def build():
        run("ninja", "-t", "clean", cwd=top)
        run("ninja", "-j1", cwd=top)
        run(f"{top}/sum", ok=(sum(range(PARTS)),))
    return build


def fio(demo, stalls):
    """Direct writes and fsyncs all over a file of several objects, which are read back and verified."""
    def once():
        text = run("fio", "--name=rolling", f"--filename={demo.mnt}/fio", "--size=32M", "--io_size=4M", "--bs=16k",
                   "--rw=randwrite", "--direct=1", "--fsync=16", "--verify=crc32c", "--verify_backlog=32",
                   "--verify_state_save=0", "--randrepeat=0", "--rate_iops=400", "--output-format=json")
        job = json.loads(text[text.index("{"):])["jobs"][0]
        stalls.extend((job[kind]["lat_ns"]["max"] / 1e9, f"fio's {kind}") for kind in ("read", "write", "sync"))
    return once


def restart(demo, node, loads):
    pid = demo.pid(node)
    demo.kill(node, "TERM")
    wait_for(lambda: start_ticks(pid) is None, 30, "the server to end")
    counts = [load.count for load in loads]
    wait_for(lambda: all(load.error or load.count > count for load, count in zip(loads, counts)), 60,
             "the programs to go on without it")
    demo.start(node)
    demo.wait_ok(60)


def test():
    demo = Cluster(copies=3, reactors=2, size="2G")
    stalls = []
    writer = Writer(f"{demo.mnt}/writer")
    writer.start()
    loads = [writer, Repeated(fio(demo, stalls)), Repeated(builder(f"{demo.mnt}/build"))]
    wait_for(lambda: all(load.error or load.count for load in loads), 60, "the programs to run")
    leader = demo.leader()
    for node in [leader] + [node for node in demo.nodes() if node != leader]:
        restart(demo, node, loads)
    for load in loads:
        load.finish()
    seconds, what = max([*stalls, (writer.longest, writer.longest_what)])
    note(f"longest stall {seconds:.2f} s ({what}); {loads[1].count} runs of fio, {loads[2].count} builds")
    check(seconds < STALL_MAX, f"{what} stalled for {seconds:.2f} s")
    downs = [line for node in demo.nodes() for line in demo.log(node).splitlines() if " node-down " in line]
    check(len(downs) >= demo.count and all("handed over" in line for line in downs), f"each hands over: {downs}")


cluster.main(test)
