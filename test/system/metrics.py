# SPDX-License-Identifier: MIT
"""/metrics of servers and mounts and claudefs stats and top count what was done; peers and taken ports do no harm."""
import concurrent.futures
import contextlib
import json
import os
import re
import signal
import socket
import subprocess
import tempfile
import urllib.parse

import cluster
from cluster import CLAUDEFS, CLAUDEFSD, Cluster, check, run, wait_for
from web import Metrics, eventually, get, mount_url, pages

MIB = 1 << 20
DIRS = 25


def server(page):
    def look():
        metrics = Metrics(page + "metrics")
        check(metrics.values("reactor_up") == [1, 1], "both reactors of a server are in its answer")
        return metrics
    return eventually(look)


def stats(demo, reactors, *options):
    def look():
        shown = demo.claudefs("stats", *options)
        check(re.search(rf"reactor_up +{reactors}\n", shown), shown)
        return shown
    return eventually(look)


def counts_work(demo):
    for number in range(DIRS):
        os.mkdir(os.path.join(demo.mnt, f"secret{number}"))
    with open(os.path.join(demo.mnt, "secret"), "wb") as file:
        file.write(os.urandom(8 * MIB))
        os.fsync(file.fileno())
    with contextlib.suppress(OSError):
        os.rename(os.path.join(demo.mnt, "secret0"), os.path.join(demo.mnt, "secret1", "below"))
        os.rmdir(os.path.join(demo.mnt, "secret1"))  # it is not empty
    demo.claudefs("cp", "cfs:/secret", os.path.join(demo.scratch, "copy"))

    every = [server(page) for page in pages(demo).values()]
    for one in every:
        check(one.sum("groups", reactor="1") > 0, "the second reactor has groups")
    for name, op, least in (("request_duration_seconds_count", "mkdir", DIRS),
                            ("request_received_bytes_total", "obj_write", 8 * MIB),
                            ("request_sent_bytes_total", "obj_read", 8 * MIB)):
        total = sum(one.sum(name, op=op) for one in every)
        check(least <= total < 3 * least, f"{name} of {op} is {total}")  # requests may be repeated

    mount = Metrics(mount_url(demo.mnt))
    buckets = mount.values("mount_duration_seconds_bucket", op="mkdir", mount=demo.mnt)
    check(buckets == sorted(buckets) and buckets[-1] == DIRS, f"the mount's mkdirs: {buckets}")
    check(mount.sum("mount_duration_seconds_sum", op="mkdir") > 0, "they took time")
    check(mount.sum("mount_written_bytes_total") == 8 * MIB, "the mount's bytes")
    check(mount.values("mount_errors_total", op="mkdir") == [0], "no mkdir failed")
    check(mount.values("mount_errors_total", op="rmdir") == [1], "the rmdir failed")
    check(sum(one.sum("request_errors_total", op="rmdir") for one in every) >= 1, "a server has refused it")

    served = {name for one in every + [mount] for name, _, _ in one.samples} | {"backup_age_seconds"}  # no bucket
    served |= {"cluster_conflicts", "cluster_site_down", "cluster_site_stuck", "cluster_site_lag_seconds"}  # sites.py
    for contributed in ("prometheus-rules.yml", "grafana-board.json"):
        with open(os.path.join(cluster.ROOT, "contrib", contributed)) as file:
            absent = set(re.findall(r"claudefs_(\w+)", file.read())) - served
        check(not absent, f"{contributed} names what nobody serves: {absent}")

    shown = run(CLAUDEFS, "stats", os.path.join(demo.mnt, "secret1"))
    check(re.search(rf"^mkdir +{DIRS} +0 ", shown, re.M) and re.search(r"mount_written_bytes +8.0 MiB", shown), shown)
    check(int(re.search(r"^mkdir +(\d+)", stats(demo, 6), re.M)[1]) >= DIRS, "stats adds up all servers")
    check("mkdir" not in stats(demo, 2, "--for", "100ms", "--node", 2), "--for leaves out what was before")
    demo.claudefs("stats", "--node", 9, ok=(69,))
    run(CLAUDEFS, "stats", demo.scratch, ok=(66,))


def top_finds_the_busy(demo):
    folder = os.path.join(demo.mnt, "shared")
    os.mkdir(folder)
    os.chmod(folder, 0o777)
    place, uid = os.open(folder, os.O_RDONLY), 4321 if os.geteuid() == 0 else os.geteuid()
    script = "while :; do mkdir d; rmdir d; dd if=/dev/zero of=f bs=256k count=1 conv=fsync status=none; done"
    worker = subprocess.Popen(["sh", "-c", script], user=uid, preexec_fn=lambda: os.fchdir(place),
                              start_new_session=True)
    os.close(place)

    def look():
        shown = demo.claudefs("top", "--every", "500ms")
        mounts, users, operations = re.split(r"^(?:USER|OPERATION) .*\n", shown, flags=re.M)
        check(re.search(r"demo/mnt +[\d.]+ +0 B +[\d.]+ [KM]iB", mounts), f"the mount writes: {shown}")
        check(re.search(rf"^{uid} +[1-9]", users, re.M) and "obj_write" in operations, shown)
        check("prepare" not in shown and all(len(line) <= 80 for line in shown.splitlines()), shown)

    try:
        eventually(look)
    finally:
        os.killpg(worker.pid, signal.SIGKILL)
        worker.wait()
    key = os.path.join(demo.scratch, "mount.key")
    demo.claudefs("key", "add", "user", key)
    eventually(lambda: demo.claudefs("top", ok=(77,), env={**os.environ, "CLAUDEFS_KEY": key}))


def tells_no_names(demo):
    os.mkdir(os.path.join(demo.mnt, "secret-volume"))
    demo.claudefs("volume", "create", "cfs:/secret-volume")
    page = pages(demo)[1]

    def look():
        text = get(page + "status.json")[1]
        status = json.loads(text)
        names = [client["name"] for client in status["clients"]]
        check(len(status["volumes"]) == 2 and set(names) - {"claudefs"}, "the page lists volumes and the mount")
        return text

    text = eventually(look) + get(page + "metrics")[1]
    check("secret" not in text and demo.base not in text, "a path is told")
    for path in ("", "status.json", "metrics"):
        check(get(page + path, host="rebound.example.org")[0] == 403, "a foreign name is refused")
    check(get(mount_url(demo.mnt), host="127.0.0.1.example.org")[0] == 403, "by a mount, too")
    check(get(page, host="localhost:1234")[0] == 200, "the near end of a tunnel is served")
    with contextlib.suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.2", port_of(page))):
        check(False, "it listens at more than 127.0.0.1")


def odd_mount(demo):
    """Any user can choose the path of a mount. It must not steer a terminal, and other tenants must not learn it."""
    key = os.path.join(demo.scratch, "tenant.key")
    demo.claudefs("key", "add", "tenant", key, "--volume", "/secret-volume")
    top = tempfile.mkdtemp(prefix="cfs", dir="/tmp")  # short
    place = top + os.fsdecode(b"/\x1b[2J\xff\nprocess 1\n")
    os.mkdir(place)
    run(CLAUDEFS, "mount", demo.status()["nodes"][0]["addr"], place)

    def names(**options):
        return [client["name"] for client in json.loads(demo.claudefs("status", "--json", ok=None, **options))["clients"]]

    def tenant_sees_hosts():
        seen = names(env={**os.environ, "CLAUDEFS_KEY": key})
        check(set(seen) - {"claudefs"} == {socket.gethostname()[:63]}, f"a key for mounting learns of {seen}")

    try:
        wanted = f"{socket.gethostname()}:{top}/?[2J??process 1?"[:63]
        eventually(lambda: check(wanted in names(), f"the status has no mount {wanted}"))
        shown = run(CLAUDEFS, "mount", "--show", place)
        check(len(re.findall(r"^process ", shown, re.M)) == 1 and "\x1b" not in shown, f"a forged line: {shown}")
        eventually(tenant_sees_hosts)
    finally:
        run(CLAUDEFS, "umount", "--force", place)
        os.rmdir(place)
        os.rmdir(top)


def port_of(url):
    return urllib.parse.urlsplit(url).port


def survives_peers(demo):
    page, pid = pages(demo)[1], demo.pid(1)
    address = ("127.0.0.1", port_of(page))

    def sockets():
        return len(os.listdir(f"/proc/{pid}/fd"))

    before = sockets()
    with contextlib.ExitStack() as stack:
        for number in range(200):
            peer = stack.enter_context(socket.create_connection(address))
            peer.sendall([b"", b"GET / HT", b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n"][number % 3])
        check(get(page)[0] == 200, "silent peers keep nobody out")
        check(sockets() < before + 64, "the server keeps few of them")
    with contextlib.ExitStack() as stack:
        get(page + "metrics")  # the next answer is made after a pause
        honest = stack.enter_context(socket.create_connection(address, timeout=30))
        honest.sendall(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n")
        for _ in range(64):
            stack.enter_context(socket.create_connection(address))
        check(honest.makefile("rb").read().endswith(b"# EOF\n"), "silent peers end no request that waits for its answer")
    for junk in (os.urandom(100000), b"GET /" + b"a" * 100000, b"\r\n\r\n", b"GET /../../etc/passwd HTTP/1.0\r\n\r\n"):
        with socket.create_connection(address, timeout=30) as peer, contextlib.suppress(ConnectionError):
            peer.sendall(junk)
            check(peer.recv(100)[:10] in (b"HTTP/1.1 4", b""), "junk is refused")
    check(get(page + "nothing")[0] == 404 and get(page, method="DELETE")[0] == 501, "other requests")

    def asked():
        return server(page).sum("request_duration_seconds_count", op="status", reactor="0")

    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        answers = [future.result() for future in [pool.submit(asked) for _ in range(16)]]
    check(len(set(answers)) < 16, "requests at the same time share an answer")
    check(asked() > max(answers), "a later request gets a newer one")
    check(demo.pid(1) == pid, "the server lives")


def shows_a_death(demo):
    def said():
        metrics = Metrics(url)
        return (metrics.sum("cluster_health"), metrics.sum("cluster_nodes", state="away"))

    before = pages(demo)
    url = before[1] + "metrics"
    wait_for(lambda: said() == (0, 0), 30, "health")
    demo.kill(3)
    wait_for(lambda: said() == (1, 1), 30, "the metrics to say that a node is away")
    wait_for(lambda: Metrics(url).sum("cluster_groups", protection="degraded") > 0, 30, "degraded groups")
    with socket.create_server(("127.0.0.1", port_of(before[3]))):  # a stranger has its port now
        demo.start(3)
        check(server(pages(demo)[3]).values("reactor_up", node="node3"), "node3 has another port")
    demo.wait_ok(30)


def mount_takes_its_port(demo):
    """A named port that is taken is tried again. The next daemon has it, too."""
    with socket.create_server(("127.0.0.1", 0)) as stranger:
        port = stranger.getsockname()[1]
        with demo.second_mount(f"metrics={port}") as mnt:
            check("secret" in os.listdir(mnt) and mount_url(mnt) == "are not served", "it works without the port")
            stranger.close()
            wait_for(lambda: mount_url(mnt) == f"http://127.0.0.1:{port}/metrics", 30, "the mount to take its port")
            os.kill(int(re.search(r"^process +(\d+)", run(CLAUDEFS, "mount", "--show", mnt), re.M)[1]), signal.SIGKILL)
            os.listdir(mnt)
            check(Metrics(f"http://127.0.0.1:{port}/metrics").values("mount_calls_total", mount=mnt), "the next daemon")


def open_port_has_metrics_alone(demo):
    demo.kill_all([2])
    run(CLAUDEFSD, "--disk", demo.disk(2), "--page", "0.0.0.0:1", ok=(64,))
    with socket.create_server(("", 0)) as free:
        port = free.getsockname()[1]
    with demo.by_hand(2, "--page", "off", "--metrics", f"0.0.0.0:{port}"):
        demo.wait_ok(30)
        url = f"http://127.0.0.2:{port}/"
        check(get(url + "metrics", host="server.example.org")[0] == 200, "anybody gets metrics")
        check(get(url)[0] == get(url + "status.json")[0] == 404, "nobody gets the page")
        check(pages(demo)[2] is None, "the page is off")


def init_names_the_page(folder):
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    try:
        said = run(CLAUDEFS, "init", "--dir", folder, "--size", "1G", "--listen", address)
        check("<title>ClaudeFS" in get(re.search(r"^  page +(\S+)", said, re.M)[1])[1], "init names its page")
    finally:
        cluster.kill_servers([folder])


def test():
    cluster.own_network()
    demo = Cluster(copies=3, reactors=2)
    check(re.search(r"^  page +(\S+)$", demo.up(), re.M)[1] in pages(demo).values(), "demo up names a page")
    init_names_the_page(demo.scratch)
    counts_work(demo)
    top_finds_the_busy(demo)
    tells_no_names(demo)
    odd_mount(demo)
    survives_peers(demo)
    shows_a_death(demo)
    mount_takes_its_port(demo)
    open_port_has_metrics_alone(demo)


cluster.main(test)
