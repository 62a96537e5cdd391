# SPDX-License-Identifier: MIT
"""Programs that the plugin runs, and how their failures become status codes."""
import collections
import json
import os
import subprocess

from protocol import Code, Refusal

LIMIT_S = 100  # above the 60 s after which claudefs gives up by itself
CODES = {  # claudefs exits as sysexits(3) says
    os.EX_USAGE: Code.INVALID_ARGUMENT,
    os.EX_UNAVAILABLE: Code.UNAVAILABLE,
    os.EX_TEMPFAIL: Code.UNAVAILABLE,
    os.EX_NOPERM: Code.PERMISSION_DENIED,
    os.EX_CANTCREAT: Code.RESOURCE_EXHAUSTED,  # names are never used twice, so room is what lacks
}
Done = collections.namedtuple("Done", "code output errors")


def one_line(text):
    """The lines of an error of claudefs (what, where, why, fix), for an event of Kubernetes."""
    return "; ".join(" ".join(line.split()) for line in text.splitlines() if line.strip())


def run(argv, ok=(0,), env=None, limit_s=LIMIT_S):
    """Done. Refusal if the exit code is not in ok (None: any will do), or DEADLINE_EXCEEDED."""
    program = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                               text=True, errors="replace",
                               env={"PATH": os.environ.get("PATH", os.defpath), "LC_ALL": "C", **(env or {})})
    try:
        output, errors = program.communicate(timeout=limit_s)
    except subprocess.TimeoutExpired:
        program.kill()  # and no wait: the kernel keeps a process that waits for a stopped mount
        raise Refusal(Code.DEADLINE_EXCEEDED, f"no answer in {limit_s} s from: {' '.join(argv)}") from None
    if ok is not None and program.returncode not in ok:
        raise Refusal(CODES.get(program.returncode, Code.INTERNAL),
                      one_line(errors) or f"exit code {program.returncode} of: {' '.join(argv)}")
    return Done(program.returncode, output, errors)


class Claudefs:
    """The command claudefs, for one cluster and with one key."""

    def __init__(self, addresses, key_path):
        self.addresses = addresses
        self.key_path = key_path

    def __call__(self, *words, **options):
        return run(["claudefs", *words, "--cluster", self.addresses], env={"CLAUDEFS_KEY": self.key_path}, **options)

    def json(self, *words, **options):
        return json.loads(self(*words, "--json", **options).output)
