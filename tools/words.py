# SPDX-License-Identifier: MIT
"""One word for one thing, in what users read (docs/words.md). tools/check-docs uses this."""
import glob
import os
import re

from pages import ROOT, read

INSTEAD = {"node": "server", "device": "disk", "replica": "copy"}
FOR_DEVELOPERS = ("bench", "internals", "planted-bugs", "roadmap", "scale", "words")

# A word by itself. Within an option, a path, a code or a key it is a name.
WORD = r"(?<![\w/.$-])(?P<word>[Nn]ode|[Dd]evice|[Rr]eplica)s?(?![\w/=%-]|\.\w)"
ALLOWED = (
    r"```(?s:.*?)```|`[^`]*`",
    r"node +(?:list|add|drain|remove)\b|device +(?:list|info|format|add|replace|check|dump)\b",
    r"node +(?:'?%|\d|ids?\b|numbers?\b)",
    r"(?:tree|NUMA|Kubernetes) +nodes?",
    r"(?:block|character|FUSE|RDMA) +devices?|device +(?:files?|numbers?|descriptors|path=)|Device +Memory|mknod device",
)
FIND = re.compile("|".join((*ALLOWED, WORD)))
C_TOKEN = re.compile(r"""/\*.*?\*/|'(?:\\.|[^'\\])+'|((?:"(?:\\.|[^"\\\n])*"[\s\\]*)+)""", re.S)


def texts():
    """(file, offset, text, whether it is about Kubernetes) for all that users read."""
    for path in ["README.md", *sorted(glob.glob("docs/*.md", root_dir=ROOT))]:
        if os.path.basename(path).removesuffix(".md") not in FOR_DEVELOPERS:
            for part in re.finditer(r"(.*)\n(?:(?!## ).*\n)*", read(path)):
                yield path, part.start(), part[0], "kubernetes" in (path + part[1]).lower()
    for path in sorted(glob.glob("src/**/*.[ch]", root_dir=ROOT, recursive=True)):
        if not re.search(r"_test|_fixture|plant|/sim/", path):
            for token in C_TOKEN.finditer(read(path)):
                if token[1] and re.search(r"\S \S", token[1]):  # a single word is a name
                    yield path, token.start(), re.sub(r'\\n|["\\\n]', lambda found: " " * len(found[0]), token[1]), False


def banned():
    """(file, offset, the word as it stands there, the right one)"""
    for path, offset, text, of_kubernetes in texts():
        for found in FIND.finditer(text):
            word = (found["word"] or "").lower()
            if word and not (of_kubernetes and word == "node"):
                yield path, offset + found.start(), found[0], INSTEAD[word]


def faults():
    for path, offset, word, instead in banned():
        line = read(path).count("\n", 0, offset) + 1
        yield f"{path}:{line}: users read '{instead}', not '{word}' (docs/words.md)"
