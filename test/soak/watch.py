# SPDX-License-Identifier: MIT
"""Samples of the soak's processes: their memory, their descriptors, and their counters.

A leak raises the floor, and load raises only the peaks. So a life is cut into four equal parts, and each part is
judged by its lower quartile. The first part does not count. A figure has a trend if it has gained more than its allowance
from the second part to the fourth, and a quarter of that at least in each of the two steps. One step alone is no leak: a server
that gets its first work for the other site makes a client and buffers, and keeps them. All such steps together have a bound.
A server that has started anew may take two of them late, for it has two clients. So its heap may rise to that of the site's oldest server.
Two settled servers differ by 1 to 2 MiB. So one that began ten minutes later may lie above the oldest by the allowance. watch_test.py has the cases.

The caches of a server fill for hours, and would hide a leak. So memory is judged without them, and they have a bound.
So it is with its connections to the bucket.
"""
import collections
import contextlib
import http.client
import os
import statistics
import time

import web
from cluster import Failure, check, cpu_ns, memory_bytes

MIB = 1 << 20
LIFE_S_MIN = 600  # a shorter life shows no trend
SAMPLES_MIN = 16
BUDGET_BYTES = 64 * MIB  # of a server: the least, so that its caches have to drop things
RESIDENT_BYTES_MAX = 256 * MIB
CACHE_BYTES_MAX = 96 * MIB
HEAP_BYTES_MAX = 48 * MIB  # of a floor
ALLOWANCES = {"heap": 4 * MIB, "resident": 48 * MIB, "descriptors": 3}  # the C library keeps what a peak took
SERVER_DESCRIPTORS = 20  # instead: its peers come and go
BUCKET_CONNECTIONS_MAX = 64 + 2 * 8 + 16 + 2  # of a server with one reactor: TIER_GETS_MAX, TIER_WORKERS and their probes, PROBES_MAX, the backup
# What shows that a feature was at work: (metric, labels). A gauge counts with its highest value.
COUNTERS = {
    "leases recalled": ("mount_recalls_total", {}),
    "batches of delegated directories": ("request_duration_seconds_count", {"op": "batch"}),
    "requests repeated": ("mount_repeats_total", {}),
    "changes merged from the other site": ("site_merged_total", {}),
    "parts of packs written": ("request_duration_seconds_count", {"op": "cell_put"}),
    "bytes packed": ("packed_bytes", {}),
    "bytes only in the bucket": ("tier_evicted_bytes", {}),
}


def floors(values):
    return [statistics.quantiles(values[len(values) * part // 4:len(values) * (part + 1) // 4])[0] for part in (1, 2, 3)]


def has_trend(values, allowance):
    second, third, fourth = floors(values)
    return min(third - second, fourth - third) > allowance / 4 and fourth - second > allowance


def descriptors(pid, port):
    """How many are no connections to the port, and how many are."""
    links = []
    for fd in os.listdir(f"/proc/{pid}/fd"):
        with contextlib.suppress(FileNotFoundError):
            links.append(os.readlink(f"/proc/{pid}/fd/{fd}"))
    with open(f"/proc/{pid}/net/tcp") as table:
        sockets = {f"socket:[{row[9]}]" for row in map(str.split, table) if row[2].endswith(f":{port:04X}")}
    connections = sum(link in sockets for link in links)
    return len(links) - connections, connections


class Life:
    """Of one process."""

    def __init__(self):
        self.begin = self.end = time.monotonic()
        self.figures = {name: [] for name in ALLOWANCES}
        self.counters = collections.Counter()


class Watch:
    """file: gets each sample as a line."""

    def __init__(self, file):
        self.file, self.lives = file, collections.defaultdict(Life)
        self.uptimes, self.restarts, self.cpu_ns = (collections.Counter() for _ in range(3))  # by process

    def sample(self, site, name, pid, url, bucket_port):
        """url: of its metrics, or None. A process that ends or does not answer meanwhile is left out."""
        try:
            metrics = url and web.Metrics(url)
            check(not url or metrics.values("memory_bytes"), "its reactor has answered")
            figures = {"resident": memory_bytes(pid, "RssAnon") + memory_bytes(pid, "RssShmem")}
            figures["descriptors"], to_bucket = descriptors(pid, bucket_port)
            used_ns = cpu_ns(pid)
        except (OSError, Failure, http.client.HTTPException):
            return
        if metrics and metrics.values("uptime_seconds"):  # a server that the map has given up starts anew in its process
            self.restarts[pid] += metrics.sum("uptime_seconds") < self.uptimes[pid]
            self.uptimes[pid] = metrics.sum("uptime_seconds")
        life = self.lives[site, name, pid, self.restarts[pid]]
        life.end, self.cpu_ns[pid] = time.monotonic(), used_ns
        check(figures["resident"] < RESIDENT_BYTES_MAX, f"{name} of site {site} has {figures['resident'] // MIB} MiB")
        check(to_bucket <= BUCKET_CONNECTIONS_MAX, f"{name} of site {site} has {to_bucket} connections to the bucket")
        cached = int(metrics.sum("memory_cache_bytes")) if metrics else 0
        check(cached < CACHE_BYTES_MAX, f"{name} of site {site} has {cached // MIB} MiB in caches")
        figures["resident"] -= cached
        if metrics:
            figures["heap"] = int(metrics.sum("memory_bytes") + metrics.sum("registered_bytes")) - cached
            figures["heap"] += int(metrics.sum("memory_cache_bytes", kind="kept"))  # that cache is not in the heap
            life.counters |= collections.Counter({what: int(metrics.sum(metric, **labels))
                                                  for what, (metric, labels) in COUNTERS.items()})
        for figure, value in figures.items():
            life.figures[figure].append(value)
        print(int(time.time()), site, name, pid, *(figures.get(figure, "-") for figure in ALLOWANCES), cached, to_bucket,
              file=self.file, flush=True)

    def counters(self, site):
        return sum((life.counters for key, life in self.lives.items() if key[0] == site), collections.Counter())

    def cpu_seconds(self):
        return sum(self.cpu_ns.values()) / 1e9

    def young_heap_max(self, site, life):
        """Up to where a server's heap is still at its start; 0 for the site's oldest one."""
        oldest = max((other for key, other in self.lives.items() if key[0] == site and key[1].startswith("node")),
                     key=lambda other: other.end - other.begin)
        if oldest is life or len(oldest.figures["heap"]) < SAMPLES_MIN:
            return 0
        margin = ALLOWANCES["heap"] if life.begin - oldest.begin >= LIFE_S_MIN else 0
        return min(max(floors(oldest.figures["heap"])) + margin, HEAP_BYTES_MAX)

    def judge(self):
        """Prints the floors of all long lives, and returns their (site, name)."""
        judged, trends = set(), []
        for (site, name, pid, _), life in sorted(self.lives.items()):
            series = {figure: values for figure, values in life.figures.items() if len(values) >= SAMPLES_MIN}
            if life.end - life.begin < LIFE_S_MIN or not series:
                continue
            judged.add((site, name))
            shown = {figure: figure + "".join(f" {floor / (1 if figure == 'descriptors' else MIB):.1f}" for floor in floors(values))
                     for figure, values in series.items()}
            print(f"  {site} {name:<8} {(life.end - life.begin) / 60:3.0f} minutes: {', '.join(shown.values())}")
            allowances = {**ALLOWANCES, "descriptors": SERVER_DESCRIPTORS} if name.startswith("node") else ALLOWANCES
            if name.startswith("node") and "heap" in series and max(floors(series["heap"])) <= self.young_heap_max(site, life):
                del series["heap"]
            trends += [f"{name} of site {site} (process {pid}) grows: {shown[figure]}"
                       for figure, values in series.items()
                       if has_trend(values, allowances[figure]) or (figure == "heap" and max(floors(values)) > HEAP_BYTES_MAX)]
        check(not trends, "\n".join(trends))
        return judged
