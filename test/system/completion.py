# SPDX-License-Identifier: MIT
"""Completion: the programs offer all that --help lists, and the tab key works in each shell that is
installed. The shells run at a terminal, with the files of dist/completion under their installed names."""
import os
import pty
import re
import select
import shutil
import signal
import tempfile

import cluster
from cluster import CLAUDEFS, CLAUDEFSD, ROOT, check, note, run

# What is typed before the tab key, and the words of the line after it.
CASES = [
    ("claudefs unins", "uninstall"),
    ("claudefs snapshot cl", "snapshot clone"),
    ("claudefs node drain 2 --wa", "node drain 2 --wait"),
    ("claudefs mount host:7400 --fs", "mount host:7400 --fstab"),
    ("claudefs mount -o ro host:7400 on", "mount -o ro host:7400 only.file"),
    ("claudefs init --size on", "init --size on"),
    ("claudefsd --disk on", "--disk only.file"),
    ("claudefsd --scrub-r", "--scrub-rate"),
]
BASH_COMPLETION = "/usr/share/bash-completion/bash_completion"
# Runs instead of the program when the line is entered.
WRAPPER = '#!/bin/sh\n[ "$1" != --complete ] || exec {} "$@"\necho "<<$*>>"\n'


def offers(*words, program=CLAUDEFS):
    return [line.split("\t")[0] for line in run(program, "--complete", *words).splitlines()]


def tables():
    names = re.findall(r"^  (\S+(?: \S+)?)  ", run(CLAUDEFS, "--help"), re.MULTILINE)
    check(offers("") == list(dict.fromkeys(name.split()[0] for name in names)), "all first words, once")
    for program, words in [(CLAUDEFS, name.split()) for name in names] + [(CLAUDEFSD, []), (CLAUDEFS + "-nfs", [])]:
        check(len(words) < 2 or words[1] in offers(words[0], ""), f"{words} is offered")
        options = re.findall(r"^  (?:-., |    )(--[\w-]+)", run(program, *words, "--help"), re.MULTILINE)
        check(offers(*words, "-", program=program) == options + ["--help"], f"the options of {words}")
    check(offers("quota", "") == ["ls", "set", "project", ":files"], "a command, and the first word of others")
    check(offers("join", "") == [] and offers("join", "--dir", "x", "TOKEN", "") == [":files"], "by place")
    check(offers("umount", "x", "") == offers("cat", "") == offers("no", "such", "") == [], "nothing fits")


def read_until(terminal, pattern):
    text = ""
    while not (found := re.search(pattern, text)):
        check(select.select([terminal], [], [], 60)[0], f"waited for {pattern} after {text!r}")
        more = os.read(terminal, 4096).decode(errors="replace")
        if "\x1b[0c" in more:  # fish asks what the terminal is
            os.write(terminal, b"\x1b[?62c")
        text += more
    return found


def try_shell(home, argv):
    pid, terminal = pty.fork()
    if pid == 0:
        os.chdir(home + "/work")
        os.execvpe(argv[0], argv, {"HOME": home, "PATH": f"{home}/bin:{os.environ['PATH']}", "TERM": "xterm"})
    try:
        read_until(terminal, "ready>")
        for typed, wanted in CASES:
            os.write(terminal, f"{typed}\t\r".encode())
            got = read_until(terminal, r"(?s)<<(.*?)>>.*ready>").group(1)
            check(got == wanted, f"{argv[0]} makes {got!r} of {typed!r}")
    finally:
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)
        os.close(terminal)


def make_home(home):
    def put(path, text):
        os.makedirs(os.path.dirname(f"{home}/{path}"), exist_ok=True)
        with open(f"{home}/{path}", "w") as file:
            file.write(text)

    def script(shell):
        return run("cat", f"{ROOT}/dist/completion/claudefs.{shell}")

    for program in (CLAUDEFS, CLAUDEFSD):
        name = os.path.basename(program)
        put(f"bin/{name}", WRAPPER.format(program))
        os.chmod(f"{home}/bin/{name}", 0o755)
        put(f".local/share/bash-completion/completions/{name}", script("bash"))
        put(f".config/fish/completions/{name}.fish", script("fish"))
    put("zsh/_claudefs", script("zsh"))
    put(".bashrc", f". {BASH_COMPLETION}\nPS1='ready> '\n")
    put(".zshrc", "fpath=(~/zsh $fpath)\nautoload compinit\ncompinit -u -D\nPS1='ready> '\n")
    put(".config/fish/config.fish",
        "set fish_autosuggestion_enabled 0\nfunction fish_prompt; echo -n 'ready> '; end\n")
    put(".local/share/fish/generated_completions/none", "")  # or fish reads all man pages
    put("work/only.file", "")


def test():
    tables()
    with tempfile.TemporaryDirectory(prefix="claudefs-test-") as home:
        make_home(home)
        for shell, there in (("bash", os.path.exists(BASH_COMPLETION)), ("zsh", shutil.which("zsh")),
                             ("fish", shutil.which("fish"))):
            if there:
                try_shell(home, [shell, "-i"])
            else:
                note(f"{shell} or its completion is not installed: not tried")


cluster.main(test)
