# SPDX-License-Identifier: MIT
"""claudefs export: what it makes, what it says, and what it refuses. No gateway runs."""
import os
import shutil
import subprocess

import cluster
from cluster import CLAUDEFS, Cluster, check

USAGE, CANTCREAT = 64, 73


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


def removal(demo, folder, other):
    for name in ("nfs-gateways", "absent", "../nfs/home"):
        check("no export has" in tool(demo, "export", "remove", name, "--keys", folder, code=USAGE), name)
    tool(demo, "export", "remove", "all", "--keys", other)
    check(os.listdir(other) == ["cluster"] and not line_of(tool(demo, "export", "ls"), "all"), "it is gone")
    check("does not count" in tool(demo, "ls", "cfs:/", key=f"{folder}/all.export", code=None), "a copy opens nothing")
    tool(demo, "export", "remove", "all", "--keys", folder)
    check("all.export" not in modes(folder), "the same command removes the copy")
    demo.claudefs("key", "revoke", "nfs-gateways")
    tool(demo, "export", "add", "all", "--clients", "any", "--keys", folder)
    tool(demo, "ls", "cfs:/", key=f"{folder}/gateway.key")


def test():
    demo = Cluster(nodes=1, copies=1, mount=False)
    folder, other = (os.path.join(demo.base, name) for name in ("nfs", "other"))
    mistakes(demo, folder)
    first_export(demo, folder)
    other_machine(demo, folder, other)
    removal(demo, folder, other)


cluster.main(test)
