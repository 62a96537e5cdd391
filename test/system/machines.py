# SPDX-License-Identifier: MIT
"""Three network namespaces play three machines: init, join, join, mount. Then a machine dies."""
import contextlib
import functools
import json
import os
import shlex
import signal
import subprocess
import sys
import tempfile
import time

import cluster
from cluster import CLAUDEFS, ROOT, check, complaint, note, run, server_pid, wait_for
from network import inside, network

MACHINES = 3


@contextlib.contextmanager
def name_server(name, address):
    """In this machine, cfs.lab has an SRV record for that server."""
    folder = f"/etc/netns/{name}"  # ip netns exec puts what is there over /etc
    os.makedirs(folder)
    with open(f"{folder}/resolv.conf", "w") as file:
        file.write("nameserver 127.0.0.1\n")
    server = subprocess.Popen(["ip", "netns", "exec", name, sys.executable, ROOT + "/test/system/name_server.py", address],
                              stdout=subprocess.PIPE, text=True)
    try:
        check(server.stdout.readline() == "ready\n", "a name server")
        yield
    finally:
        server.kill()
        server.wait()
        run("rm", "-r", folder)
        with contextlib.suppress(OSError):
            os.rmdir(os.path.dirname(folder))  # if it was not there before


def token_in(text):
    return next(word for word in text.split() if word.startswith("cfs1."))


def restart(name, folder, said):
    """By the line that join has printed."""
    argv = shlex.split(next(line for line in said.splitlines() if "claudefsd --disk" in line))
    check(argv[argv.index("--audit") + 1] == f"{folder}/audit", f"the audit file goes on: {argv}")
    with subprocess.Popen(["ip", "netns", "exec", name, *argv], cwd="/") as server:
        try:
            wait_for(lambda: cluster.read_text(f"{folder}/pid").startswith(f"{server.pid} "), 20, "a new pid file")
        finally:
            server.kill()


def installed_anew(name, folder, token, is_whole, own, other):
    """Only the data disk is left. join must not just advise to erase it. The steps are those of docs/trouble.md."""
    for entry in set(os.listdir(folder)) - {"disk"}:
        os.unlink(f"{folder}/{entry}")
    said = complaint(65, "ip", "netns", "exec", name, CLAUDEFS, "join", token, f"{folder}/disk", "--dir", folder)
    check(f"claudefsd --disk {folder}/disk" in said, said)
    with subprocess.Popen(["ip", "netns", "exec", name, cluster.CLAUDEFSD, "--disk", f"{folder}/disk"],
                          env={"XDG_STATE_HOME": folder}) as server:
        try:
            wait_for(is_whole, 60, "the server to be back")
        finally:
            server.terminate()
    wait_for(lambda: " down " in inside(name, CLAUDEFS, "node", "list", "--cluster", other), 30, "it to be down")
    inside(name, CLAUDEFS, "device", "replace", own, f"{folder}/disk", "--force", "--dir", folder, "--cluster", other)
    wait_for(is_whole, 60, "the disk to be filled again")


def status_of_slow_servers(name, folder, pids):
    """The server in folder is dead. The others go on only when the command has said that it waits."""
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    with subprocess.Popen(["ip", "netns", "exec", name, CLAUDEFS, "status", "--dir", folder],
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as command:
        try:
            waits = any("slow to answer" in line for line in command.stderr)
        finally:
            for pid in pids:
                os.kill(pid, signal.SIGCONT)
        said = command.communicate(timeout=120)[0]
    check(waits and "node3" in said, f"slow servers are taken for dead ones: {said}")


def beside_dead_server(here, folder):
    """Commands on its machine ask other servers, but only those of its cluster."""
    wait_for(lambda: here("status", "--dir", folder, ok=(1, 2)).split("\n")[0].count("WARN"), 30, "all groups to fail over")
    check("node2 is " in here("status", "--dir", folder, ok=(1,)), "others tell what is wrong")
    check("node3" in here("node", "list", "--dir", folder), "orders reach them, too")
    check("node2 at" in here("doctor", "--dir", folder, ok=(1, 2)), "doctor has the map")
    own, store = cluster.read_text(f"{folder}/store-id").split()
    cluster.put(f"{folder}/store-id", f"{store} {store}\n".encode())  # as if the others were of another cluster now
    said = here("status", "--dir", folder, ok=(2,))
    check("status --cluster HOST:PORT" in said and "node1" not in said, f"another cluster is taken for ours: {said}")
    cluster.put(f"{folder}/store-id", f"{own} {store}\n".encode())
    cluster.put(f"{folder}/peers", b"damaged:note\n")
    told = json.loads(here("status", "--json", "--dir", folder, ok=(2,)))
    check([node["leader"] for node in told["nodes"]] == [False], f"a dead server leads: {told}")


def test():
    base = tempfile.mkdtemp(prefix="claudefs-test-")
    folders = [os.path.join(base, f"machine{number}") for number in range(MACHINES)]
    mnt = os.path.join(base, "mnt")
    with network(MACHINES) as names:
        def on(machine, *argv, **options):
            return run("ip", "netns", "exec", names[machine], CLAUDEFS, *argv, **options)

        def status():
            return json.loads(on(0, "status", "--json", "--dir", folders[0], ok=(0, 1)))
        try:
            begin = time.monotonic()
            said = on(0, "init", "--dir", folders[0], "--size", "2G", "--rack", "left",
                      env={**os.environ, "CLAUDEFS_KEY": "other.key"})
            with open(f"{folders[0]}/audit") as audit:
                check('"act":"announce","about":"init"' in audit.readline(), "the audit log begins with init")
            address = next(line.split()[1] for line in said.splitlines() if "address" in line)
            check(address.startswith("10.77.0.1:"), said)
            on(0, "status", "--dir", folders[0], ok=(0, 1))  # all groups serve, so it could be stopped now
            for text in said, on(0, "status", "--dir", folders[0], ok=(0, 1)):
                check("WARNING" in text and "one copy only" in text, text)
            check("one copy only" in status()["warnings"][0], "programs are warned, too")
            advice = said.split("mount it:")[1].splitlines()[0]
            inside(names[0], "sh", "-c", advice.replace("claudefs", CLAUDEFS).replace("/mnt/cfs", mnt))
            check(os.path.ismount(mnt), "a mount")
            with open(os.path.join(mnt, "first"), "w") as file:
                file.write("of one server")
            token = token_in(on(0, *shlex.split(said.split("add a server:  claudefs")[1].split("prints")[0])))
            on(1, "join", token, "--dir", folders[1], "--size", "2G", "--rack", "r" * 99, ok=(64,))
            joined = on(1, "join", token, "--dir", folders[1], "--size", "2G", "--rack", "right")
            second = next(line.split()[1] for line in joined.splitlines() if "address" in line)
            wait_for(lambda: "one server has the map" in status()["warnings"][0], 20, "a warning for two servers")
            with name_server(names[2], second):  # which is not in the map group
                check(address in on(2, "node", "list", "--cluster", "cfs.lab"), "found by its name")
                named = token_in(on(2, "node", "add", "--cluster", "cfs.lab"))
                check(named.endswith("@cfs.lab"), "the token has the name")
                on(2, "join", named, "--dir", folders[2], "--size", "2G")
            check("TOKEN@NAME" in complaint(64, CLAUDEFS, "join", "cfs.lab"), "a name alone gets advice")
            note(f"init, join, join, mount: {time.monotonic() - begin:.1f} s")
            on(0, "init", "--dir", folders[0], "--size", "2G", ok=(69,))  # it serves already
            again, used = os.path.join(base, "again"), os.path.join(base, "used")
            with open(used, "wb") as file:
                file.seek((1 << 30) - 1)
                file.write(b"x")
            on(0, "init", used, "--dir", again, ok=(65,))  # somebody's data, though without a signature
            on(0, "join", token, "--dir", again, "--size", "2G", ok=(77,))  # it was for one server
            check(os.listdir(again) == [], "a refused join leaves no file")
            check("is a directory" in complaint(65, CLAUDEFS, "init", base, "--dir", again), "it is no disk")
            check(address in on(1, "node", "list", "--cluster", "10.77.0.1"), "the usual port is tried")
            run("rm", "-r", again, used)

            def whole():
                text = on(0, "status", "--cluster", address, ok=None)
                return "OK" in text.splitlines()[0] and "3 copies" in text
            wait_for(whole, 60, "three copies of everything")
            note(f"three copies of everything after {time.monotonic() - begin:.1f} s")
            check(status()["warnings"] == [], "the warning has ended")
            check([node.get("rack") for node in status()["nodes"]] == ["left", "right", None], "the racks")
            os.kill(server_pid(folders[1]), signal.SIGKILL)
            with open(os.path.join(mnt, "second"), "w") as file:
                file.write("of two")
            with open(os.path.join(mnt, "first")) as file:
                check(file.read() == "of one server", "what was written first")
            check(second in cluster.read_text(f"{folders[0]}/peers"), "the first machine has learnt of later ones")
            run("ip", "netns", "exec", names[1], sys.executable, "-Bc", f"import claudefs; claudefs.connect('{folders[1]}')",
                env={**os.environ, "PYTHONPATH": ROOT + "/python", "LD_LIBRARY_PATH": cluster.BUILD + "/src/lib"})
            status_of_slow_servers(names[1], folders[1], [server_pid(folders[0]), server_pid(folders[2])])
            beside_dead_server(functools.partial(on, 1), folders[1])
            restart(names[1], folders[1], joined)
            installed_anew(names[1], folders[1], token, whole, second, address)
        finally:
            cluster.remove_servers(base, folders, mnt)


cluster.main(test)
