# SPDX-License-Identifier: MIT
"""Where the sources declare functions and function pointers, and whether with a mark (see
check-yield). The layout is clang-format's: a function's declaration starts in column 0, with its
type and name in one line. Attributes may stand before it."""
import functools
import os
import re

NOT_CODE = re.compile(r'//[^\n]*|/\*.*?\*/|"(?:\\.|[^"\\\n])*"|\'(?:\\.|[^\'\\\n])*\'', re.S)
DIRECTIVE = re.compile(r"^[ \t]*#(?:[^\n]*\\\n)*[^\n]*", re.M)
ATTRIBUTE = re.compile(r"(?:\[\[.*?\]\]|\b(?:alignas|__attribute__)"
                       r"\((?:[^()]|\((?:[^()]|\([^()]*\))*\))*\)) *", re.S)
DECLARATION = re.compile(r"^\f*((?:[A-Za-z_]\w*[ *\f]+)+)(\w+)(?=\()", re.M)
TYPEDEF = re.compile(r"^\f*typedef ([^;{}]*?\(\*(\w+)\)\([^;]*);", re.M)
STRUCT = re.compile(r"\b(?:struct|union) \f*(\w+)\s*\{")


def blank(text):
    """The text with all but code as spaces; every character keeps its place.

    Attributes become form feeds. So a declaration behind one differs from an indented line.
    """
    def filler(char):
        return lambda match: re.sub(r"[^\n]", char, match.group())
    return ATTRIBUTE.sub(filler("\f"), DIRECTIVE.sub(filler(" "), NOT_CODE.sub(filler(" "), text)))


def closing(text, start):
    """Where the bracket that opens at start closes."""
    depth = 0
    for at in range(start, len(text)):
        depth += (text[at] in "({") - (text[at] in ")}")
        if depth == 0:
            return at
    return len(text)


@functools.cache
def places_in(text):
    """The fields or parameters that may hold a function pointer. The search is slow, and a struct is asked for often."""
    return list(re.finditer(r"[^;{},]*\(\*(?:const )?(\w+)(?:\[[^\]]*\])?\)\(|"
                            r"\b(\w+) \f*(?:const )?\*?(\w+)\b(?=\s*[;,\[)]|$)", text))


class Declaration:
    """Of a function, or of a place that holds a function pointer."""

    def __init__(self, path, at, text, mark):
        self.path = path
        self.at = at  # where it starts in the file
        self.text = text
        self.static = "static" in text.split("(")[0].split()
        self.name = (re.findall(r"\(\*(?:const )?(\w+)", text) or [None])[0]  # of a pointer
        self.marked = mark in text.split("(")[0].split()


class Sources:
    def __init__(self, root, paths, mark):
        self.mark = mark
        self.code = {}
        self.functions = {}  # name -> declarations
        self.typedefs = {}   # name of a function pointer type -> declaration
        self.structs = {}    # name -> [(path, start, end)]
        for path in paths:
            with open(os.path.join(root, path), encoding="utf-8") as file:
                code = self.code[path] = blank(file.read())
            for match in DECLARATION.finditer(code):
                end = closing(code, match.end()) + 1
                if not match.group(1).startswith(("typedef ", "return ", "else ")):
                    self.functions.setdefault(match.group(2), []).append(
                        Declaration(path, match.start(1), code[match.start(1):end], mark))
            for match in TYPEDEF.finditer(code):
                self.typedefs[match.group(2)] = \
                    Declaration(path, match.start(), match.group(1), mark)
            for match in STRUCT.finditer(code):
                self.structs.setdefault(match.group(1), []).append(
                    (path, match.end(), closing(code, match.end() - 1)))

    def line(self, declaration):
        return self.code[declaration.path].count("\n", 0, declaration.at) + 1

    def function(self, function):
        """Declarations of a c_calls.Function, its definition last."""
        _, unit, name = function.key
        found = self.functions.get(name, [])
        if not unit:
            return [one for one in found if not one.static and
                    (one.path.endswith(".h") or one.path == function.unit)]
        return [one for one in found if one.static and one.path == unit] or \
            [one for one in found if one.static and one.path.endswith(".h")]

    def definition(self, function):
        """The last declaration in its .c file."""
        declarations = self.function(function)
        return ([one for one in declarations if one.path == function.unit] or declarations)[-1]

    def pointer(self, path, start, text, name):
        """The declaration, within text, of a function pointer called name; None if it is none."""
        for match in places_in(text):
            if match.group(1) == name:
                return Declaration(path, start + match.start(), match.group().strip(), self.mark)
            if match.group(3) == name and match.group(2) in self.typedefs:
                return self.typedefs[match.group(2)]
        return None

    def field(self, unit, struct, name):
        """name: as in the IR, where digits may follow."""
        places = self.structs.get(struct, [])
        places = [place for place in places if place[0] == unit] or \
            [place for place in places if place[0].endswith(".h")]
        for path, start, end in places:
            text = self.code[path][start:end]
            while name:
                found = self.pointer(path, start, text, name)
                if found or not name[-1].isdigit():
                    break
                name = name[:-1]
            if found:
                return found
        return None

    def param(self, function, name):
        for declaration in self.function(function):
            start = declaration.text.index("(") + 1
            found = self.pointer(declaration.path, declaration.at + start,
                                 declaration.text[start:-1], name)
            if found:
                return found
        return None
