# SPDX-License-Identifier: MIT
"""claudefs export: what it makes, what it says, and what it refuses. claudefs doctor nfs, beside servers that play a gateway."""
import contextlib
import json
import os
import shutil
import socket
import struct
import subprocess
import threading

import cluster
from cluster import CLAUDEFS, Cluster, check, run, wait_for

USAGE, CANTCREAT = 64, 73
PORTMAP, NFS, MOUNT, NLM, NSM = 100000, 100003, 100005, 100021, 100024


def tool(demo, *argv, code=0, key=None):
    """What it prints. code None: it fails."""
    done = subprocess.run([CLAUDEFS, *argv, "--dir", demo.dir], capture_output=True, text=True, timeout=60,
                          env={**os.environ, **({"CLAUDEFS_KEY": key} if key else {})}, check=False)
    text = done.stdout + done.stderr
    check(done.returncode != 0 if code is None else done.returncode == code, f"{argv}: {done.returncode}: {text}")
    return text


def line_of(text, name):
    return next((" ".join(line.split()) for line in text.splitlines() if line.startswith(name + " ")), None)


def modes(folder):
    return {name: os.stat(os.path.join(folder, name)).st_mode & 0o777 for name in [".", *os.listdir(folder)]}


def mistakes(demo, folder):
    for words, says in ((["a/b", "--clients", "any"], "cannot have this name"),
                        (["nfs-gateways", "--clients", "any"], "cannot have this name"),
                        (["x" * 32, "--clients", "any"], "cannot have this name"),
                        (["a"], "needs --clients"),
                        (["a", "--clients", "10.0.0.0/33"], "--clients cannot be"),
                        (["a", "--clients", "10.0.0.0/"], "--clients cannot be"),
                        (["a", "--clients", "10.0.0.1,"], "--clients cannot be"),
                        (["a", "--clients", "host.example"], "no host names"),
                        (["a", "--clients", "::1,::2,::3,::4,::5"], "up to 4"),
                        (["a", "--clients", "any", "--sec", "sys,krb"], "--sec cannot be"),
                        (["a", "--clients", "any", "--volume", "/absent"], "volume ls")):
        text = tool(demo, "export", "add", *words, "--keys", folder, code=USAGE)
        check(says in text, text)
    check(not os.path.exists(folder) and "no exports" in tool(demo, "export", "ls"), "nothing was made")


def first_export(demo, folder):
    add = ["export", "add", "home", "--volume", "/home", "--clients", "10.1.2.3/16,fd00::/8,::1", "--keys", folder]
    demo.claudefs("volume", "create", "/home")
    demo.claudefs("mkdir", "cfs:/.gateways")
    check("only root can enter" in tool(demo, *add, code=CANTCREAT), "what others can enter is not taken")
    demo.claudefs("rm", "-r", "cfs:/.gateways")
    text = tool(demo, *add)
    check(f"claudefs-nfs --keys {folder}" in text and "mount -t nfs GATEWAY:/home" in text, text)
    check(modes(folder) == {".": 0o700, "cluster": 0o600, "gateway.key": 0o600, "home.export": 0o600}, modes(folder))
    with open(f"{folder}/cluster") as file:
        check(file.read() == demo.status()["nodes"][0]["addr"] + "\n", "the folder says where the cluster is")
    listed = line_of(tool(demo, "export", "ls"), "home")
    check(listed == "home /home 10.1.0.0/16,fd00::/8,::1 ok sec=sys squash=root:65534:65534", listed)
    check("nfs=10.1.0.0/16" in line_of(tool(demo, "key", "ls"), "home"), "key ls shows that it is an export")
    check(" gateway " in line_of(tool(demo, "key", "ls"), "home"), "and its role")
    check("export remove home" in tool(demo, *add, code=CANTCREAT), "a name is given once")
    check("home" not in tool(demo, "ls", "cfs:/", key=f"{folder}/gateway.key"), "gateways see their volume only")
    text = tool(demo, "export", "add", "more", "--clients", "any", "--keys", folder, code=None,
                key=f"{folder}/home.export")
    check("not an admin's" in text and "more.export" not in modes(folder), f"an export makes no other: {text}")
    tool(demo, "export", "remove", "home", "--keys", folder, code=None, key=f"{folder}/gateway.key")
    check("home.export" in modes(folder), "nor does a gateway remove one")


def other_machine(demo, folder, other):
    text = tool(demo, "export", "add", "all", "--clients", "any", "--squash", "none", "--sec", "krb5p,krb5", "--tls",
                "--read-only", "--keys", other)
    check("lacks a good gateway.key" in text and "each other gateway" in text and "sec=krb5p,xprtsec=tls" in text, text)
    check(sorted(os.listdir(other)) == ["all.export", "cluster"], os.listdir(other))
    listed = line_of(tool(demo, "export", "ls"), "all")
    check(listed == "all / any ok sec=krb5,krb5p tls squash=none read-only", listed)
    shutil.copy(f"{other}/all.export", folder)


@contextlib.contextmanager
def rpc_server(programs, ports=None):
    """Its port. It answers NULL for these programs, and GETPORT by ports. programs None: it speaks HTTP."""
    def serve():
        with contextlib.suppress(OSError):
            while True:
                with listener.accept()[0] as peer:
                    data = peer.recv(struct.unpack(">I", peer.recv(4, socket.MSG_WAITALL))[0] & 0xffff, socket.MSG_WAITALL)
                    call = struct.unpack(f">{len(data) // 4}I", data)
                    words = [call[0], 1, 0, 0, 0, int(call[3] not in (programs or []))]
                    words += [ports.get(call[10], 0)] if call[5] == 3 else []
                    peer.sendall(struct.pack(f">{len(words) + 1}I", 1 << 31 | 4 * len(words), *words) if programs else
                                 b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield listener.getsockname()[1]
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            thread.join()


def doctor(folder, port, portmap, problems):
    """Without an administrator's key. problems: {check: a part of its findings}; all others are ok."""
    found = json.loads(run(CLAUDEFS, "doctor", "nfs", "--json", "--keys", folder, "--listen", f"0.0.0.0:{port}", "--portmap",
                           portmap, "--keytab", f"{folder}/keytab", ok=(1, 2) if problems else (0,),
                           env={**os.environ, "CLAUDEFS_KEY": "/absent"}))["findings"]
    bad = [each for each in found if each["level"] != "ok"]
    check({each["check"] for each in bad} == set(problems) and all(each["fix"] for each in bad), f"{problems}: {found}")
    for name, part in problems.items():
        check(any(each["check"] == name and part in each["text"] for each in bad), f"{name}: {part}: {found}")


def write_keytab(path, *services):
    def counted(text):
        return struct.pack(">H", len(text)) + text.encode()
    entries = [b"\0\2" + counted("EXAMPLE.ORG") + counted(name) + counted("gateway") + bytes(30) for name in services]
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
        file.write(b"\5\2" + struct.pack(">i", -8) + bytes(8) + b"".join(struct.pack(">i", len(e)) + e for e in entries))


def doctor_of_files(folder, other, port):
    doctor(folder, port, "off", {"keytab": "wants Kerberos"})
    write_keytab(f"{folder}/keytab", "host")
    doctor(folder, port, "off", {"keytab": "no key of a principal"})
    write_keytab(f"{folder}/keytab", "host", "nfs")
    doctor(folder, port, "off", {})
    doctor(folder + "-absent", port, "off", {"nfs-keys": "No such"})
    doctor(other, port, "off", {"nfs-keys": "gateway.key"})
    os.rename(f"{folder}/home.export", f"{folder}/old.export")
    doctor(folder, port, "off", {"exports": "home.export is missing"})
    doctor(folder, port, "off", {"exports": "old.export is of no export"})
    os.rename(f"{folder}/old.export", f"{folder}/home.export")
    os.chmod(f"{folder}/home.export", 0o640)
    doctor(folder, port, "off", {"nfs-keys": "others can read", "exports": "home is not served"})
    os.chmod(f"{folder}/home.export", 0o600)


def doctor_of_ports(folder, port):
    ours = {NFS: port, MOUNT: port, NLM: port, NSM: port}
    for ports, problems in ((ours, {}), ({**ours, NLM: 4045}, {"portmap": "lockd"}), ({}, {"portmap": "not know MOUNT"})):
        with rpc_server([PORTMAP], ports) as portmap:
            doctor(folder, port, portmap, problems)
    with rpc_server([NFS]) as nfsd, rpc_server(None) as web, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        nobody = closed.getsockname()[1]
        doctor(folder, nfsd, nobody, {"nfs-port": f"(process {os.getpid()}) has port {nfsd}, and is no gateway"})
        doctor(folder, web, web, {"nfs-port": "is no gateway", "portmap": "does not answer as a portmapper"})
        doctor(folder, nobody, nobody, {"nfs-port": "no gateway runs"})
        doctor(folder, port, nobody, {"portmap": "nobody has port"})


def without_listed_servers(demo, folder, port):
    """A gateway that has run starts again, though the servers in its folder have gone."""
    listed, log = cluster.read(f"{folder}/cluster"), f"{demo.base}/gateway.log"
    for line in listed, b"127.0.0.1:1\n", b"no:address\n":
        cluster.put(f"{folder}/cluster", line)
        with socket.create_server(("127.0.0.1", 0)) as free:
            listen = f"127.0.0.1:{free.getsockname()[1]}"
        with open(log, "wb") as file, subprocess.Popen([CLAUDEFS + "-nfs", "--keys", folder, "--listen", listen, "--portmap", "off"],
                                                       stderr=file) as gateway:
            try:
                wait_for(lambda: "nfs-ready" in cluster.read_text(log), 20, f"a gateway with {line}")
            finally:
                gateway.kill()
        check("not served" not in cluster.read_text(log), cluster.read_text(log))
    doctor(folder, port, "off", {})
    cluster.put(f"{folder}/cluster", listed)


def of_a_service(demo, folder, port):
    """The folder belongs to the gateway's user."""
    os.chown(folder, 61001, 61001)
    doctor(folder, port, "off", {"nfs-keys": "another owner"})
    run("chown", "-R", "61001", folder)
    tool(demo, "export", "add", "later", "--clients", "any", "--keys", folder)
    doctor(folder, port, "off", {})


def removal(demo, folder, other):
    for name in ("nfs-gateways", "absent", "../nfs/home"):
        check("no export has" in tool(demo, "export", "remove", name, "--keys", folder, code=USAGE), name)
    tool(demo, "export", "remove", "all", "--keys", other)
    check(os.listdir(other) == ["cluster"] and not line_of(tool(demo, "export", "ls"), "all"), "it is gone")
    check("does not count" in tool(demo, "ls", "cfs:/", key=f"{folder}/all.export", code=None), "a copy opens nothing")
    tool(demo, "export", "remove", "all", "--keys", folder)
    check("all.export" not in modes(folder), "the same command removes the copy")
    demo.claudefs("key", "revoke", "nfs-gateways")
    doctor(folder, 1, "off", {"nfs-keys": "does not count", "nfs-port": "no gateway"})
    tool(demo, "export", "add", "all", "--clients", "any", "--keys", folder)
    tool(demo, "ls", "cfs:/", key=f"{folder}/gateway.key")


def test():
    demo = Cluster(nodes=1, copies=1, mount=False)
    folder, other = (os.path.join(demo.base, name) for name in ("nfs", "other"))
    mistakes(demo, folder)
    first_export(demo, folder)
    other_machine(demo, folder, other)
    with rpc_server([NFS, NLM]) as port:
        doctor_of_files(folder, other, port)
        doctor_of_ports(folder, port)
        without_listed_servers(demo, folder, port)
        if os.getuid() == 0:
            of_a_service(demo, folder, port)
    removal(demo, folder, other)


cluster.main(test)
