# SPDX-License-Identifier: MIT
"""For tests of what servers and mounts serve by HTTP: requests, and a strict reader of /metrics."""
import http.client
import re
import time
import urllib.parse

from cluster import CLAUDEFS, Failure, check, run

LABEL = r'(\w+)="((?:[^"\\\n]|\\["\\n])*)"'
SUFFIXES = {"gauge": [""], "counter": ["_total"], "histogram": ["_bucket", "_count", "_sum"]}


def eventually(look, seconds=30, step=0.1):
    """What look() returns once it does not fail. On a busy machine, a node may miss a round of STATUS."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            return look()
        except Failure:
            if time.monotonic() > deadline:
                raise
            time.sleep(step)


def get(url, host=None, method="GET"):
    """(status, text)"""
    parts = urllib.parse.urlsplit(url)
    connection = http.client.HTTPConnection(parts.netloc, timeout=30)
    try:
        connection.request(method, parts.path, headers={"Host": host} if host else {})
        answer = connection.getresponse()
        return answer.status, answer.read().decode()
    finally:
        connection.close()


def pages(demo):
    """The address of each node's page, by node."""
    def look():
        nodes = demo.status()["nodes"]
        check(all(node["state"] == "up" for node in nodes), "all nodes are up")
        return {node["id"]: node["targets"][0]["page"] for node in nodes}
    return eventually(look)


def mount_url(path):
    return re.search(r"^metrics +(.*)$", run(CLAUDEFS, "mount", "--show", path), re.M).group(1)


def mount_pids(path):
    """(the process that serves a mount, its keeper)"""
    return tuple(map(int, re.search(r"^process +(\d+), kept by (\d+)", run(CLAUDEFS, "mount", "--show", path), re.M).groups()))


class Metrics:
    """One answer of /metrics, checked by the rules of OpenMetrics."""

    def __init__(self, url):
        status, self.text = get(url)
        check(status == 200 and self.text.endswith("# EOF\n"), f"{url}: {status} {self.text[-200:]}")
        self.samples = []  # (name, labels, value)
        families, names, seen = set(), [], set()
        for line in self.text.splitlines():
            if line.startswith("# TYPE "):
                family, kind = line.split()[2:]
                check(family not in families, f"{family} comes twice")
                families.add(family)
                names = [family + suffix for suffix in SUFFIXES[kind]]
            elif not line.startswith("#"):
                match = re.fullmatch(rf"(\w+)\{{({LABEL}(?:,{LABEL})*)\}} ([\d.]+)", line)
                check(match and match[1] in names, f"a line that does not belong there: {line}")
                check(match.group(1, 2) not in seen, f"a sample comes twice: {line}")
                seen.add(match.group(1, 2))
                self.samples.append((match[1].removeprefix("claudefs_"), dict(re.findall(LABEL, match[2])),
                                     float(line.rsplit(" ", 1)[1])))

    def values(self, name, **wanted):
        return [value for its, labels, value in self.samples if its == name and wanted.items() <= labels.items()]

    def sum(self, name, **wanted):
        return sum(self.values(name, **wanted))
