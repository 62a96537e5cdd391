# SPDX-License-Identifier: MIT
"""The sites of the soak, and what happens to them. Each fault is mended before the next one begins.

One server and one mount of each site are never ended, so that their memory has a long life to show a trend in.
"""
import collections
import contextlib
import ctypes
import os
import random
import re
import signal
import threading

import watch
import web
from cluster import NEW, OLD, Failure, check, say, start_ticks, version, wait_for
from load import PATIENCE_S
from s3_server import Store
from two_sites import Site


def patiently(work):
    """Commands give up on a crowded machine."""
    try:
        return web.eventually(work, 60, step=1)
    except Failure as failure:
        say(f"still waiting: {failure}")
    return web.eventually(work, PATIENCE_S, step=5)


def adopt_servers():
    """Daemons that start from now on become children of this process. So it learns how they end."""
    pr_set_child_subreaper = 36
    check(ctypes.CDLL(None).prctl(pr_set_child_subreaper, 1, 0, 0, 0) == 0, "this process cannot adopt others")


def check_ended_well(pid, who):
    """It is not reaped, since its CPU time would then count twice."""
    end = os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
    check(end.si_status == 0, f"{who} has ended with {'exit code' if end.si_code == os.CLD_EXITED else 'signal'} {end.si_status}")


class LastingSite(Site):
    """It stays on disk, and has two mounts. running: name -> (pid, address of its metrics), of all that must live."""

    def __init__(self, name, top, piece, **options):
        self.running, self.mounts, self.mounted = {}, [], contextlib.ExitStack()
        self.changing = threading.Lock()  # of running
        os.makedirs(os.path.join(top, name), exist_ok=True)
        with version(OLD if piece == 1 or name == "b" else NEW):
            super().__init__(name, base=os.path.join(top, name), size="1G", reactors=1, mount=False,
                             memory=watch.BUDGET_BYTES, **options)
        self.store = patiently(self.start_store)
        self.spared = piece % self.count + 1
        self.heal()
        for node in self.nodes():
            self.enter_node(node)
        for number, level in enumerate((NEW, OLD), 1):
            with version(level):
                self.mounts.append(patiently(lambda: self.mounted.enter_context(self.second_mount("hard", name=f"mount{number}"))))
            self.enter_mount(number)
        self.mnt = self.mounts[0]

    def claudefs(self, *argv, **options):
        return super().claudefs(*argv, **{**options, "timeout": PATIENCE_S})

    def up(self, *options):
        made = os.path.join(self.dir, "cluster.json")
        return patiently(lambda: Site.up(self, *(["--no-mount"] if os.path.exists(made) else options)))

    def start_store(self):
        """A bucket keeps its endpoint."""
        port = re.search(r"http://127.0.0.1:(\d+)", self.claudefs("bucket", "ls"))
        try:
            store = Store(self.base, port=int(port[1]) if port else 0)
        except OSError as error:
            raise Failure(f"the port of the bucket: {error}") from error
        if not port:
            patiently(lambda: self.claudefs("bucket", "add", "deep", *store.options(), "--bucket", store.bucket))
        return store

    def heal(self):
        """The servers. The line and the bucket may take longer, and conflicts stay."""
        def look():
            status = self.status()
            check(all(code.startswith(("site-", "bucket-", "tier-", "backup-")) for code in status["codes"]),
                  f"site {self.name} does not heal: {status['reasons']}")
        patiently(look)

    def enter_node(self, node):
        page = patiently(lambda: web.pages(self)[node])
        self.running[f"node{node}"] = (self.pid(node), page + "metrics")

    def enter_mount(self, number):
        mount = self.mounts[number - 1]
        daemon, keeper = patiently(lambda: web.mount_pids(mount))
        self.running[f"mount{number}"] = (daemon, patiently(lambda: web.mount_url(mount)))
        self.running[f"keeper{number}"] = (keeper, None)

    def leave(self, name):
        with self.changing:
            pid = self.running.pop(name)[0]
        check(start_ticks(pid) is not None, f"{name} of site {self.name} has died by itself")
        return pid

    def check_alive(self):
        """A keeper would hide the death of a mount's process."""
        with self.changing:
            for name, (pid, _) in self.running.copy().items():
                check(start_ticks(pid) is not None, f"{name} of site {self.name} has died by itself")

    @contextlib.contextmanager
    def without(self, node, name, level):
        pid = self.leave(f"node{node}")
        self.stop(node, name, PATIENCE_S)
        if name == "TERM":
            check_ended_well(pid, f"node{node} of site {self.name}")
        yield
        with version(level):
            patiently(lambda: self.start(node))
        self.enter_node(node)
        self.heal()

    def victim(self, dice):
        return dice.choice([node for node in self.nodes() if node != self.spared])

    def level_of(self, node):
        return patiently(self.upgrade_status)["nodes"][node - 1]["level"]

    def close(self):
        keepers = [self.leave(f"keeper{number}") for number in (1, 2)]
        self.running.clear()
        self.mounted.close()
        wait_for(lambda: not any(map(start_ticks, keepers)), PATIENCE_S, "the mounts to end", 0.2)
        patiently(self.down)

    def destroy(self):
        """At the end of the process. Its files stay."""
        for name, (pid, _) in self.running.items():
            if name.startswith("keeper"):
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(pid, signal.SIGKILL)
        self.mounted.close()
        self.mnt = os.path.join(self.dir, "mnt")
        self.halt()


class Faults:
    """pause(seconds) waits while the load goes on."""

    def __init__(self, sites, relay, pause):
        self.sites, self.relay, self.pause = sites, relay, pause
        self.dice = random.Random()
        self.counts = collections.Counter()

    def outage(self):
        """Most are short. After 30 s, the cluster makes anew what a server had."""
        self.pause(self.dice.choice((0, 1, 3, 8, 20, 45)))

    def upgrade(self, site):
        """One server after the other. Site b is never finalized, so each piece can begin with its old version."""
        old = [node for node in site.nodes() if site.level_of(node) == OLD]
        for node in sorted(old, key=lambda node: node != site.spared):
            with site.without(node, self.dice.choice(("TERM", "KILL")), NEW):
                pass
            patiently(lambda: check(site.level_of(node) == NEW, "the map shows the new version"))
            self.counts["servers upgraded"] += 1
            self.pause(5)
        if old and site.name == "a":
            patiently(lambda: site.claudefs("upgrade", "finalize"))
            check(patiently(site.upgrade_status)["level"] == NEW, "the upgrade is final")
            self.counts["upgrades finalized"] += 1

    def end_server(self, site, name):
        node = site.victim(self.dice)
        with site.without(node, name, self.dice.choice((OLD, NEW)) if site.name == "b" else NEW):
            self.outage()

    def server_killed(self, site):
        self.end_server(site, "KILL")

    def server_restarted(self, site):
        self.end_server(site, "TERM")

    def server_frozen(self, site):
        node = site.victim(self.dice)
        site.kill(node, "STOP")
        self.outage()
        site.kill(node, "CONT")
        site.heal()

    def mount_killed(self, site):
        pid = site.leave("mount2")
        os.kill(pid, signal.SIGKILL)
        wait_for(lambda: start_ticks(pid) is None, PATIENCE_S, "the mount's process to end")
        site.enter_mount(2)

    def line_cut(self, _site):
        self.relay.cut(silently=self.dice.random() < 0.5)
        self.outage()
        self.relay.mend()

    def bucket_away(self, site):
        site.store.kill()
        self.outage()
        site.store.start()

    def bucket_faulty(self, site):
        site.store.faults(rates=dict.fromkeys(("throttle", "error", "reset", "lost", "short", "slow"), 0.05))
        self.pause(20)
        site.store.faults()

    KINDS = (server_killed, server_restarted, server_frozen, mount_killed, line_cut, bucket_away, bucket_faulty)

    def each(self):
        """Without end. Each round has all kinds."""
        while True:
            yield from self.dice.sample(self.KINDS, len(self.KINDS))

    def inflict(self, fault):
        site, what = self.dice.choice(self.sites), fault.__name__.replace("_", " ")
        say(f"site {site.name}: {what}")
        fault(self, site)
        self.counts[what] += 1
