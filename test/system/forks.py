# SPDX-License-Identifier: MIT
"""Processes that a test forks to make one call, and processes that it stops."""
import contextlib
import os
import signal
import traceback

from cluster import check, wait_for


def start(work):
    """The process that does the work."""
    pid = os.fork()
    if pid == 0:
        try:
            os._exit(0 if work() is not False else 2)
        finally:
            os._exit(1)
    return pid


def end(pid, what):
    check(os.waitpid(pid, 0)[1] == 0, f"{what} has failed")


@contextlib.contextmanager
def meanwhile(scene, *arguments):
    """A scene that mostly waits runs in a process of its own, beside the block."""
    def work():
        try:
            scene(*arguments)
        except Exception:
            traceback.print_exc()
            raise
    pid = start(work)
    try:
        yield
    except BaseException:
        os.kill(pid, signal.SIGKILL)
        raise
    end(pid, scene.__name__)


def state(pid):
    with open(f"/proc/{pid}/stat") as stat:
        return stat.read().rsplit(")", 1)[1].split()[0]


def await_sleep(pid):
    wait_for(lambda: state(pid) in "DSZ", 30, "a program to wait for the mount", step=0.001)


@contextlib.contextmanager
def stopped(pid):
    os.kill(pid, signal.SIGSTOP)
    try:
        wait_for(lambda: state(pid) == "T", 30, "a process to stop", step=0.001)
        yield
    finally:
        os.kill(pid, signal.SIGCONT)
