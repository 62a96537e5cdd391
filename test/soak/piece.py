# SPDX-License-Identifier: MIT
"""The course of a piece: the sites start, the programs work under faults, all is checked, and the sites stop."""
import collections
import concurrent.futures
import fcntl
import glob
import json
import multiprocessing
import os
import pathlib
import signal
import threading
import time

import cluster
import load
import watch
from cluster import check, run, say
from faults import Faults, LastingSite, adopt_servers, patiently
from load import PATIENCE_S, UNRECORDED, UNSENT, VOLUMES
from relay import Relay
from two_sites import compare, settle

TOTALS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "totals")
COUNTED_S_MIN = 900
SAMPLE_S = 15
CALM_S = 15  # between two faults
DISK_BYTES_MAX = 10 * 10**9
PROGRAMS = ("a1", "a2", "b1", "b2")
SETTINGS = {"hot": ["pack_after=never"],
            "packed": ["redundancy=2+1", "pack_after=10s", "compress=auto", "dedup=on"],
            "cold": ["tier=deep", "upload=after:10s", "evict=after:10s"]}


def add_to_totals(counts):
    with open(TOTALS, "r+", encoding="ascii") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        totals = counts + collections.Counter({name: int(count) for name, count in (line.rsplit(None, 1) for line in file)})
        file.seek(0)
        file.writelines(f"{name:<40}{count:>14}\n" for name, count in sorted(totals.items()))
        file.truncate()
    return totals


class Piece:
    def __init__(self, asked):
        self.asked, self.top = asked, pathlib.Path(asked.dir)
        self.record = str(self.top / "record")
        kept = self.top / "state.json"
        self.state = json.loads(kept.read_text()) if kept.exists() else {"piece": 0, "snapshots": dict.fromkeys(PROGRAMS, [])}
        self.state["piece"] += 1
        self.counts = collections.Counter()
        self.ending, self.stop = False, multiprocessing.Event()
        self.sites, self.programs, self.relay, self.watch, self.watcher = [], {}, None, None, None

    # ---- start

    def start_sites(self):
        for log in (*self.top.glob("[ab]/demo/*.log"), *self.top.glob("[ab]/demo/node*/log"), *self.top.glob("[ab]/demo/audit")):
            log.rename(f"{log}.before")
        number = self.state["piece"]
        a, b = self.sites = [LastingSite("a", self.top, number, nodes=4, copies=2),
                             LastingSite("b", self.top, number, nodes=3, copies=3, encrypt=True)]
        if number == 1:
            self.join(a, b)
        else:
            self.relay = Relay([node["addr"] for node in a.status()["nodes"]])
            patiently(lambda: b.claudefs("site", "set", "--addresses", ",".join(self.relay.addresses)))
        for site in self.sites:
            load.put(site.path(f"{UNRECORDED}/log-{site.name}"), b"")
            os.chmod(site.path(f"{UNRECORDED}/log-{site.name}"), 0o666)

    def join(self, a, b):
        for volume in VOLUMES:
            a.claudefs("volume", "create", "/" + volume)
        a.claudefs("volume", "create", "/" + UNSENT, "--send", "off")
        for top in (a.mnt, self.record):
            load.make_folders(top, PROGRAMS)
        os.mkdir(f"{self.record}/{UNSENT}")
        a.write(f"{UNRECORDED}/disputed", b"")
        token, self.relay = a.invite()
        b.join(token, self.relay)
        self.settle()
        for site in self.sites:
            for volume, settings in SETTINGS.items():
                patiently(lambda: site.claudefs("volume", "set", "/" + volume, *settings))

    def start_program(self, name):
        def work():
            signal.signal(signal.SIGINT, signal.SIG_IGN)
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
            with open(self.top / f"{name}.steps", "w", encoding="ascii") as diary:
                program = load.Program(name, self.sites["ab".index(name[0])], self.record, self.state["snapshots"][name], diary)
                program.run(self.asked.pace, self.stop, alive)
            (self.top / f"{name}.json").write_text(json.dumps([program.counts, program.snapshots]))

        alive = multiprocessing.RawValue("d", time.monotonic())
        process = multiprocessing.get_context("fork").Process(target=work, name=name, daemon=True)
        process.start()
        self.programs[name] = (process, alive)

    # ---- load

    def sample(self, done):
        while True:
            for site in self.sites:
                for name, (pid, url) in site.running.copy().items():
                    self.watch.sample(site.name, name, pid, url, site.store.port)
            used = sum(os.stat(path).st_blocks * 512 for path in glob.glob(f"{self.top}/[ab]/demo/node*/*")) + \
                int(run("du", "-scB1", self.record, *(site.store.folder for site in self.sites), ok=None, timeout=None).split()[-2])
            check(used < DISK_BYTES_MAX, f"{self.top} takes {used >> 20} MiB")
            if done.wait(SAMPLE_S):
                return

    def check_all_alive(self):
        for site in self.sites:
            site.check_alive()
        for name, (process, alive) in self.programs.items():
            check(not process.exitcode, f"program {name} has failed")
            check(process.exitcode == 0 or time.monotonic() - alive.value < PATIENCE_S, f"program {name} hangs")
        if self.watcher.done():
            self.watcher.result()

    def pause(self, seconds):
        end = time.monotonic() + seconds
        while time.monotonic() < end and not self.ending:
            time.sleep(0.5)
            self.check_all_alive()

    def end_early(self, signo, _frame):
        self.ending = True
        signal.signal(signo, signal.default_int_handler)

    def disturb(self):
        end = time.monotonic() + self.asked.minutes * 60
        faults = Faults(self.sites, self.relay, self.pause)
        self.pause(CALM_S)
        for site in self.sites:
            faults.upgrade(site)
        for done, fault in enumerate(faults.each()):
            owed = done < len(Faults.KINDS) and self.asked.minutes * 60 >= COUNTED_S_MIN
            if self.ending or (time.monotonic() > end and not owed):
                break
            faults.inflict(fault)
            self.pause(CALM_S)
        self.counts += faults.counts
        self.stop.set()
        for process, _ in self.programs.values():
            while process.is_alive():
                process.join(1)
                self.check_all_alive()
        self.check_all_alive()

    def work(self):
        """Returns its seconds."""
        begin, done = time.monotonic(), threading.Event()
        for name in PROGRAMS:
            self.start_program(name)
        for signo in (signal.SIGINT, signal.SIGTERM):
            signal.signal(signo, self.end_early)
        with open(self.top / "samples", "a", encoding="ascii") as samples, concurrent.futures.ThreadPoolExecutor(1) as pool:
            self.watch = watch.Watch(samples)
            self.watcher = pool.submit(self.sample, done)
            try:
                self.disturb()
            finally:
                done.set()
        self.watcher.result()
        return time.monotonic() - begin

    # ---- checks

    def settle(self):
        patiently(lambda: settle(*self.sites, seconds=0))

    def check_trees(self):
        lines = {}
        for name in PROGRAMS:
            counts, self.state["snapshots"][name] = json.loads((self.top / f"{name}.json").read_text())
            self.counts.update({what: count for what, count in counts.items() if " " in what or what == "steps"})
            lines[name] = counts.get("log", 0)
        self.settle()
        a, b = self.sites
        paths = [conflict["path"] for conflict in patiently(lambda: a.json("conflict", "ls"))["conflicts"]]
        check(set(paths) <= {f"/{UNRECORDED}/disputed"}, f"conflicts in files that one site writes: {set(paths)}")
        self.counts["conflicts"] += len(paths)
        say(f"{compare(a, b, [UNSENT])} entries are equal on both sites")
        for volume in VOLUMES:
            recorded = load.describe(f"{self.record}/{volume}")
            for mount in (*a.mounts, *b.mounts):
                load.agree(load.describe(f"{mount}/{volume}"), recorded, f"{mount}/{volume}")
        for site in self.sites:
            recorded = {path: facts for path, facts in load.describe(f"{self.record}/{UNSENT}").items() if path[0] == site.name}
            load.agree(load.describe(site.path(UNSENT)), recorded, site.path(UNSENT))
            load.check_log(site.path(f"{UNRECORDED}/log-{site.name}"), {name: lines[name] for name in lines if name[0] == site.name})
        patiently(lambda: a.claudefs("conflict", "drop", "--all"))
        self.settle()

    @staticmethod
    def check_health(site):
        def look():
            status = site.status()
            check(status["health"] == "ok", f"site {site.name}: {status['reasons']}")
            return status
        status = patiently(look)
        check(not any(status["damage"].values()), f"site {site.name} has found damage: {status['damage']}")
        check(": 0 missing" in patiently(lambda: site.claudefs("tier", "check")), "all blobs are there")
        say(f"site {site.name}: {cluster.used_in(status) >> 20} MiB on disks, "
            f"{sum(head[2] for head in site.store.list()) >> 20} MiB in the bucket")

    @staticmethod
    def check_disks(site):
        site.check_alive()
        site.close()
        report = json.loads(site.claudefs("fsck", "--data", "--json", ok=(0, 1, 2)))
        check(report["problems"] == 0 and report["inodes"] > 0, f"fsck of site {site.name}: {report}")
        say(f"site {site.name}: fsck --data is clean: {report['inodes']} inodes, "
            f"notes { {finding['name']: finding['count'] for finding in report['findings']} }")

    def idle_features(self):
        idle = [what for what in ("snapshots checked", "refusals of the other user", "servers upgraded",
                                  *(fault.__name__.replace("_", " ") for fault in Faults.KINDS)) if not self.counts[what]]
        for site in self.sites:
            counters = self.watch.counters(site.name)
            print(f"  {site.name}: {dict(counters)}")
            idle += [f"{what} on site {site.name}" for what in watch.COUNTERS if not counters[what]]
            self.counts.update({what: count for what, count in counters.items() if not what.startswith("bytes")})
        return idle

    def run(self):
        cluster.own_mount_table()
        adopt_servers()
        (self.top / "unfinished").touch()
        say(f"piece {self.state['piece']} in {self.top}")
        self.start_sites()
        seconds = self.work()
        self.check_trees()
        for work in (self.check_health, self.check_disks):
            for site in self.sites:
                work(site)
        judged = self.watch.judge()
        (self.top / "state.json").write_text(json.dumps(self.state))
        (self.top / "unfinished").unlink()
        idle = self.idle_features()
        print(f"  {dict(self.counts)}")
        say(f"{seconds / 60:.1f} minutes, with {(self.watch.cpu_seconds() + sum(os.times()[:4])) / seconds:.2f} of a core")
        if seconds < COUNTED_S_MIN:
            say(f"passed, but it was too short to count{''.join('; no ' + what for what in idle)}")
            return
        check(not idle, f"there were no {', no '.join(idle)}")
        if {(site.name, kind) for site in self.sites for kind in ("node", "mount")} - {(site, name[:-1]) for site, name in judged}:
            say("passed, but it does not count: the machine was so crowded that no server had a long life")
            return
        totals = add_to_totals(self.counts + collections.Counter(pieces=1, seconds=int(seconds)))
        say(f"passed; test/soak/totals has {totals['seconds'] / 3600:.2f} hours in {totals['pieces']} pieces")
