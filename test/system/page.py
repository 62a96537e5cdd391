# SPDX-License-Identifier: MIT
"""The page in a browser: the plots move, a node dies, and the page says so and what to do.

With an argument, it is the folder for the screenshots of docs/monitoring.md (./dev screenshots).
"""
import contextlib
import os
import random
import subprocess
import sys
import threading

import browser
import cluster
from cluster import Cluster, check, wait_for
from web import pages

PHONE, DESK = 360, 1100
PATIENCE = 60


@contextlib.contextmanager
def load(demo):
    """Some writes, reads and names, until the block ends."""
    over = threading.Event()

    def work():
        data, number = os.urandom(1 << 20), 0
        while not over.wait(0.1):
            number += 1
            path = os.path.join(demo.mnt, f"file{number % 40}")
            with open(path, "wb") as file:
                file.write(data[:random.randrange(1 << 16, 1 << 20)])
                file.flush()
                os.fsync(file.fileno())
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            if number % 3:
                with open(path, "rb") as file:
                    file.read()

    thread = threading.Thread(target=work)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()


def heights(tab, plot, line):
    """Of the points of a line."""
    path = tab.value(f"document.querySelector('#{plot} path.{line}')?.getAttribute('d')") or ""
    return [float(point.split()[1].removesuffix("h0")) for point in path.replace("M", "L").split("L")[1:]]


def until(tab, selector, words):
    wait_for(lambda: words in tab.text(selector), PATIENCE, f"'{words}' in {selector}", step=0.2)


def keep(tab, name, height=None):
    if len(sys.argv) > 1:
        with open(os.path.join(sys.argv[1], name), "wb") as file:
            subprocess.run(["pngquant", "--nofs", "--strip", "128", "-"], input=tab.screenshot(height), stdout=file,
                           check=True)


def healthy(demo, tab):
    until(tab, "#health", "Healthy")
    for plot, line in (("throughput", "write"), ("throughput", "read"), ("requests", "metadata"), ("latency", "write")):
        wait_for(lambda: len(set(heights(tab, plot, line))) > 1, PATIENCE, f"{line} to move in {plot}", step=0.2)
    until(tab, "#tiles", "3 of 3 up")
    until(tab, "#clients", "1 mount")
    until(tab, "#volumes", "trash for 24 h")
    for node in demo.status()["nodes"]:
        check(node["addr"] in tab.text("#nodes"), "the devices are listed")
    if len(sys.argv) > 1:
        wait_for(lambda: len(heights(tab, "throughput", "write")) >= 29, PATIENCE, "the plots to fill", step=0.2)
    until(tab, "#health", "Healthy")
    keep(tab, "page.png")


def with_a_dead_node(demo, tab):
    demo.kill(3)
    until(tab, "#health", "node3 is down")
    until(tab, "#tiles", "Degraded")
    until(tab, "#health", "claudefs demo start N")
    until(tab, "#nodes .node", "node3 down")  # the first of the list
    wait_for(lambda: all(reason in tab.text("#health") for reason in demo.status()["reasons"]), PATIENCE,
             "the page to give the reasons of claudefs status")

    def brightness(what):
        return tab.value(f"Number(getComputedStyle(document.body).{what}.match(/\\d+/))")

    check(brightness("backgroundColor") > 200 > 60 > brightness("color"), "dark on light")
    tab.look(PHONE, dark=True)
    check(brightness("backgroundColor") < 60 < 200 < brightness("color"), "light on dark")
    check(tab.value("document.documentElement.scrollWidth") <= PHONE, "it fits a phone")
    keep(tab, "page-phone.png", height=880)


def with_a_job(demo, tab):
    """A slow scrub stays long enough to be seen."""
    with demo.by_hand(3, "--scrub-every", 1, "--scrub-rate", "1M"):
        until(tab, "#jobs", "Scrubbing")
        until(tab, "#jobs", " %")
        until(tab, "#health", "Healthy")


def test():
    browser.program()
    cluster.own_network()  # a browser drops its requests when a link is added
    demo = Cluster(copies=3)
    demo.claudefs("volume", "create", "cfs:/home")
    demo.claudefs("volume", "set", "cfs:/home", "trash=24h")
    page = pages(demo)[1]
    with browser.Browser(demo.scratch) as tab:
        tab.open(page)
        tab.look(DESK)
        with load(demo):
            healthy(demo, tab)
            with_a_dead_node(demo, tab)
        with_a_job(demo, tab)
        check(not tab.errors, f"the console has errors: {tab.errors}")
        check(tab.requests and all(url.startswith(page) for url in tab.requests), "nothing comes from elsewhere")
        demo.kill(1)
        until(tab, "#health", "node1, which serves this page, does not answer")


cluster.main(test)
