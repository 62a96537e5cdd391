# SPDX-License-Identifier: MIT
"""Network namespaces that play machines, each with one or two links."""
import contextlib
import os
import subprocess
import sys

from cluster import SKIPPED, run

PREFIX = f"cfs{os.getpid()}"


def ip(*argv):
    run("ip", *argv)


def address(machine, link=0):
    """Machines count from 0."""
    return f"10.{77 + link}.0.{machine + 1}"


@contextlib.contextmanager
def network(machines, links=1, address=address):
    """A bridge for each link, and a namespace for each machine: 10.77.0.1 and so on, 10.78.0.1 by the
    second link, or as address says. Gives the names of the machines' namespaces."""
    if subprocess.run(["ip", "netns", "add", f"{PREFIX}-0"], capture_output=True,
                      check=False).returncode != 0:
        print("no network namespaces here: skipped")
        sys.exit(SKIPPED)
    names = [f"{PREFIX}-{number}" for number in range(machines + 1)]  # the first has the bridges
    try:
        for name in names[1:]:
            ip("netns", "add", name)
            ip("-n", name, "link", "set", "lo", "up")
        for link in range(links):
            ip("-n", names[0], "link", "add", "name", f"hub{link}", "type", "bridge")
            ip("-n", names[0], "link", "set", f"hub{link}", "up")
            for machine, name in enumerate(names[1:]):
                port = f"v{link}-{machine}"
                ip("-n", names[0], "link", "add", port, "type", "veth", "peer", f"eth{link}", "netns", name)
                ip("-n", names[0], "link", "set", port, "master", f"hub{link}", "up")
                ip("-n", name, "addr", "add", f"{address(machine, link)}/24", "dev", f"eth{link}")
                ip("-n", name, "link", "set", f"eth{link}", "up")
        for machine, name in enumerate(names[1:]):
            ip("-n", name, "route", "add", "default", "via", address(machine))
        yield names[1:]
    finally:
        for name in names:
            subprocess.run(["ip", "netns", "del", name], capture_output=True, check=False)


def inside(name, *argv, **options):
    """A command on that machine. Unlike ip netns exec, it mounts where all see it."""
    return run("nsenter", f"--net=/run/netns/{name}", *argv, **options)


def drop(machine, link, on):
    """The switch drops all that the machine sends or gets there, or does so no more. Nobody is told."""
    ip("-n", f"{PREFIX}-0", "link", "set", f"v{link}-{machine}",
       *(["nomaster"] if on else ["master", f"hub{link}"]))


def unplug(machine, link, on):
    """The machine's interface goes down, or up again."""
    ip("-n", f"{PREFIX}-{machine + 1}", "link", "set", f"eth{link}", "down" if on else "up")


def slow_down(machine, mbit):
    """The machine's first link carries so many Mbit/s each way, and has a queue of 100 ms."""
    for name, device in (f"{PREFIX}-{machine + 1}", "eth0"), (f"{PREFIX}-0", f"v0-{machine}"):
        if subprocess.run(["tc", "-n", name, "qdisc", "replace", "dev", device, "root", "tbf", "rate", f"{mbit}mbit",
                           "burst", "32k", "latency", "100ms"], capture_output=True, check=False).returncode != 0:
            print("no token bucket filter in this kernel: skipped")
            sys.exit(SKIPPED)
