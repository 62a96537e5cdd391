#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""libclaudefs beside a mount: the cases of test/library with both engines, the examples, and what it exports.

usage: library.py [CASE...]
"""
import glob
import os
import re
import subprocess
import sys
import time

import cluster
from cluster import BUILD, ROOT, check, run, say

LIB = os.path.join(BUILD, "src", "lib")
CHECK = os.path.join(BUILD, "test", "library", "library_check")
CASES = ["arguments", "paths", "files", "attributes", "listing", "ring", "threads", "growth", "large", "mapped", "locks",
         "users", "guest", "fork", "exit", "lanes", "extremes", "privileges", "search", "symlinks", "first", "ends"]
EPOLL_CASES = ["files", "ring", "guest", "fork"]
ROOT_CASES = ["users", "privileges", "search", "symlinks"]


def text_of(*path):
    with open(os.path.join(ROOT, *path), encoding="utf-8") as file:
        return file.read()


def exports():
    """The header, the library, its package and its man pages name the same functions."""
    declared = set(re.findall(r"^\w[\w *]*?\b(cfs_\w+)\(", text_of("include", "claudefs.h"), re.M))
    symbols = {line.split()[-1] for line in run("nm", "-D", "--defined-only", LIB + "/libclaudefs.so.0").splitlines()}
    exported = {name.replace("@@", "@") for name in symbols if not re.fullmatch(r"CLAUDEFS_[\d.]+", name)}
    check({name.split("@CLAUDEFS_")[0] for name in exported} == declared, f"exported, or only declared: {exported}")
    packaged = set(re.findall(r"^ (cfs_\S+)", text_of("dist", "debian", "libclaudefs0.symbols"), re.M))
    check(packaged == exported, f"libclaudefs0.symbols differs: {packaged ^ exported}")
    pages = "".join(text_of(page) for page in glob.glob(os.path.join(ROOT, "docs", "man3", "*.3")))
    for place, text in (("NAME", "".join(re.findall(r"\.SH NAME\n(.*)", pages))),
                        ("SYNOPSIS", "".join(re.findall(r"\.nf\n(.*?)\.fi", pages, re.S))),
                        ("meson.build", text_of("docs", "man3", "meson.build"))):
        missing = declared - set(re.findall(r"cfs_\w+", text))
        check(not missing, f"not in {place} of docs/man3: {missing}")
    used = run("nm", "-D", "--undefined-only", LIB + "/libclaudefs.so.0")
    # sigaction only puts back what libfabric has changed: test/library/fabric.c checks that.
    banned = re.findall(r"\b(?:_?exit|signal|fork|printf|puts|setenv|umask|chdir)@", used)
    check(not banned, f"the library calls {banned}")


def examples(demo):
    lines = b"".join(b"%d\n" % number for number in range(1200000))
    with open(os.path.join(demo.mnt, "lines"), "wb") as file:
        file.write(lines)
    with open(demo.scratch + "/large.c", "w") as file:  # the C library takes that out of the stack of each thread
        file.write("__thread char large[20 << 20];\n")
    for name, *more in (("hello", demo.scratch + "/large.c"), ("lines",)):
        run("cc", "-std=c99", "-D_POSIX_C_SOURCE=200809L", "-pedantic", "-Wall", "-Wextra", "-Werror", "-I", ROOT + "/include",
            f"{ROOT}/examples/{name}.c", *more, "-o", f"{demo.scratch}/{name}", "-L", LIB, "-lclaudefs", f"-Wl,-rpath,{LIB}")
    said = run(demo.scratch + "/hello", demo.dir)
    check(said == "hello, cluster\nworld has 15 bytes\n", f"hello says {said!r}")
    check(text_of(demo.mnt, "hello", "world") == "hello, cluster\n", "the mount has the file of hello")
    os.symlink(demo.dir, os.path.join(cluster.STATE, "claudefs", "demo"))  # no cluster is named
    check(run(demo.scratch + "/lines", "/lines") == "1200000\n", "lines counts the lines")


def case(demo, addresses, name, engine=None):
    """The case may ask for the death of servers."""
    begin = time.monotonic()
    env = {**os.environ, "CLAUDEFS_ENGINE": engine} if engine else None
    with subprocess.Popen([CHECK, addresses, demo.mnt, demo.scratch, name], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, env=env) as program:
        try:
            said = ""
            for line in program.stdout:
                if line not in ("kill one\n", "kill all\n"):
                    said += line
                    continue
                demo.kill_all([1] if line == "kill one\n" else [2, 3])
                print(file=program.stdin, flush=True)
            check(program.wait() == 0 and not said, f"{name} ({engine}): exit code {program.returncode}\n{said}")
        finally:
            program.kill()
    say(f"{name} {engine or ''}: {time.monotonic() - begin:.1f} s")


def test():
    named = sys.argv[1:]
    demo = cluster.Cluster()
    addresses = ",".join(node["addr"] for node in demo.status()["nodes"])
    for name in named or CASES:
        if name not in ROOT_CASES or os.geteuid() == 0:
            case(demo, addresses, name)
    if named:
        return
    for name in EPOLL_CASES:
        case(demo, addresses, name, "epoll")
    exports()
    examples(demo)
    case(demo, addresses, "failure")


cluster.main(test)
