# SPDX-License-Identifier: MIT
"""The part of ./dev lab nfs inside the virtual machine.

Each connection is a process of its own, which can hold files and locks. It gets one line of Python
after the other, and answers each with its value or its error.
"""
import fcntl
import json
import os
import signal
import socket
import subprocess
import sys


def shell(script):
    done = subprocess.run(["bash", "-euo", "pipefail", "-c", script], stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, errors="replace", check=False)
    if done.returncode != 0:
        raise RuntimeError(f"exit code {done.returncode}: {done.stdout[-1500:]}")
    return done.stdout


def text_of(path):
    with open(path) as file:
        return file.read()


def serve(connection):
    os.setsid()
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    names = {"fcntl": fcntl, "os": os, "shell": shell, "text_of": text_of}
    for line in connection.makefile():
        try:
            answer = {"value": eval(json.loads(line), names)}
        except Exception as error:  # the host judges it
            answer = {"error": repr(error), "errno": getattr(error, "errno", None)}
        connection.sendall(json.dumps(answer, default=bytes.decode).encode() + b"\n")


signal.signal(signal.SIGCHLD, signal.SIG_IGN)
with socket.create_server(("", int(sys.argv[1]))) as server:
    while True:
        accepted, _ = server.accept()
        if os.fork() == 0:
            try:
                serve(accepted)
            finally:
                os._exit(0)
        accepted.close()
