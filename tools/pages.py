# SPDX-License-Identifier: MIT
"""The pages of the documentation, and the examples in them.

Each fenced block is an example, unless its language is `text`: output, or a picture. test/system/examples.py runs it,
unless the line above it says this:

    <!-- run by: PATH -->       that test takes it from the page, by commands_of() or file_of()

It also runs the lines `example: ...` of docs/reference/commands.md, and the commands within sentences that have an operand (in_sentences).

A line of an `sh` block is one command, unless it ends in a backslash. It may begin with a prompt that names its machine: `server2# `, `anna$ `.
"""
import collections
import os
import re

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
FENCE = re.compile(r"^(?:<!-- run by: (.+) -->\n)? *```(\w*)\n((?:.*\n)*?) *```$", re.M)
PROMPT = re.compile(r"(?:(\w+)[#$] +)?(.*)")

REFERENCE = "docs/reference/commands.md"
RECORDS = ("docs/adr/", "docs/roadmap.md", "docs/limits.md")  # their sentences tell of the past, or of what fails

# Each test that takes something from the pages, and the command that runs this part of it (./dev examples).
RUNNERS = {
    "system": ("./dev test system examples halted csi probes",
               ("test/system/examples.py", "test/system/halted.py", "test/system/csi.py", "test/system/probes.py")),
    "package": ("./dev package", ("test/package/run", "test/package/rpms", "test/package/images")),
    "hpc": ("./dev hpc fio:example ior:example io500 python:pip,ranks", ("test/hpc/benchmarks.py", "test/hpc/frameworks.py")),
    "kubernetes": ("./dev kubernetes", ("test/kubernetes/run",)),
    "nfs": ("./dev lab nfs example", ("test/lab/nfs_checks.py",)),
    "sched_ext": ("./dev lab sched_ext", ("test/lab/sched_ext",)),
    "soak": ("test/soak/example", ("test/soak/example",)),
}

Block = collections.namedtuple("Block", "page line test language text")


def read(path):
    with open(os.path.join(ROOT, path), encoding="utf-8") as file:
        return file.read()


def pages():
    for base, folders, names in os.walk(ROOT):
        folders[:] = sorted(name for name in folders if not name.startswith((".", "build")))
        yield from (os.path.relpath(os.path.join(base, name), ROOT) for name in sorted(names) if name.endswith(".md"))


def blocks(page):
    text = read(page)
    return [Block(page, text.count("\n", 0, found.start(3)), *found.groups()) for found in FENCE.finditer(text)]


def unmarked(page):
    return [block for block in blocks(page) if not block.test and block.language != "text"]


def commands(block):
    """[(machine or None, command)], without comments."""
    lines = (PROMPT.fullmatch(line.strip()).groups() for line in re.sub(r"\\\n *", "", block.text).splitlines())
    return [(machine, re.sub(r" +# .*", "", command)) for machine, command in lines if command]


def in_sentences(page):
    """The commands of ClaudeFS within the text that have an operand. One that has only options is a mere name."""
    known = {word for name in re.findall(r"^## (.*)", read(REFERENCE), re.M) for word in name.split()}
    found = [] if page.startswith(RECORDS) else re.findall(r"`([^`]+)`", FENCE.sub("", read(page)))
    return [" ".join(words) for words in map(str.split, found) if words and words[0] in ("claudefs", "claudefsd", "claudefs-nfs")
            and any(word not in known and not re.match(r"--?\w", word) for word in words)]


def in_text(page, words):
    """These words, if the page still has them."""
    assert words in read(page), f"{page} does not say: {words}"
    return words


def is_file(block):
    """The reader saves it, and does not type it."""
    return block.language != "sh" or block.text.startswith("#!")


def left_to(page, test):
    return [block for block in blocks(page) if block.test == test]


def commands_of(page, test):
    """Of the blocks that the page leaves to that test."""
    found = [command for block in left_to(page, test) if not is_file(block) for _, command in commands(block)]
    assert found, f"{page} leaves no example to {test}"
    return found


def file_of(page, test):
    """The text of the one file that the page leaves to that test."""
    found = [block.text for block in left_to(page, test) if is_file(block)]
    assert len(found) == 1, f"{page} leaves {len(found)} files to {test}"
    return found[0]
