# SPDX-License-Identifier: MIT
"""Who calls whom, and where function pointers go, read from clang's LLVM IR (see check-yield).

The IR has macros expanded, types decided and initializers spelled out, so nothing is guessed.
It is made without optimization and with names kept: an access to a field is a getelementptr whose
result has the field's name, and a for loop has the blocks for.cond and for.inc.

A place that can hold a function pointer is a tuple:
    ("field", struct, index, name or None)   name as in the IR: may have digits behind it
    ("param", function, index)
    ("global", unit, name)
A function is the tuple ("function", unit, name); unit is "" unless it is static.
"""
import os
import re
import shutil
import subprocess

DEFINE = re.compile(r"^define .*?@([\w.]+)\((.*)\) .*\{$")
GLOBAL = re.compile(r"^@([\w.]+) = .*?\b(?:constant|global) (.*)$")
LABEL = re.compile(r"^([\w.]+):")
GOTO = re.compile(r"label %([\w.]+)")
ASSIGN = re.compile(r"^  %([\w.]+) = (\w+) (.*)$")
CALL = re.compile(r"\bcall .*? ([@%][\w.]+)\((.*)\)")
MOVES = re.compile(r"^  (?:%[\w.]+ = (?:load|getelementptr|bitcast|phi|select)|store|ret) .*\*")
FIELD = re.compile(r"^(?:inbounds )?\(?%((?:struct|union)\.[\w.]+), .*?[ ]([%@][\w.]+), "
                   r"i(?:32|64) [^,]+, i32 (\d+)")
OPERAND = re.compile(r"[%@][\w.]+$")
NAMED = re.compile(r"@[\w.]+")
OPEN, CLOSE = "([{<", ")]}>"


def split(text):
    """The parts between commas that are in no bracket."""
    parts, depth, start = [], 0, 0
    for at, char in enumerate(text):
        if char in OPEN:
            depth += 1
        elif char in CLOSE:
            depth -= 1
        elif char == "," and depth == 0:
            parts.append(text[start:at].strip())
            start = at + 1
    parts.append(text[start:].strip())
    return parts


def plain(struct):
    """The name in the source: 'struct.run.12' is a second 'struct run' of this unit."""
    return re.sub(r"\.\d+$", "", struct).split(".", 1)[1]


class Function:
    def __init__(self, key, unit, params):
        self.key = key
        self.unit = unit
        self.params = params  # names, by position in the IR
        self.calls = []       # (block, the functions and places that may be called), in order
        self.flows = []       # (place, function or place whose value it gets)
        self.blocks = {}      # label -> labels that can follow
        self.code = {}        # label -> (line, what it may call or None) of what moves pointers
        self.steps = set()    # the for.inc blocks of walks over a list or hash table

    def reach(self, block, barrier):
        """The blocks that can follow a block without going through barrier."""
        found, todo = set(), [block]
        while todo:
            for after in self.blocks[todo.pop()]:
                if after not in found and after != barrier:
                    found.add(after)
                    todo.append(after)
        return found

    def between(self, begin, end, wanted):
        """What wanted() finds among the calls after a call of begin and before one of end."""
        calls = {}
        for block, places in self.calls:
            calls.setdefault(block, []).append(places)
        todo = [(block, index + 1) for block, ones in calls.items()
                for index, places in enumerate(ones) if ("function", "", begin) in places]
        seen = set()
        while todo:
            block, index = todo.pop()
            for places in calls.get(block, ())[index:]:
                if ("function", "", end) in places:
                    break
                if wanted(places):
                    yield wanted(places)
            else:
                todo += [(after, 0) for after in self.blocks[block] - seen]
                seen |= self.blocks[block]


class Body:
    """One function's instructions; afterwards, what its registers may hold."""

    def __init__(self, unit, function):
        self.unit = unit
        self.function = function
        self.defined = {}  # register -> (operation, rest of the line)
        self.stores = {}   # register of a local variable -> operands stored there
        self.calls = []    # (block, callee, arguments)
        self.lines = []    # (block, line, index in calls or None)
        self.kept = []     # (operand, pointer) of stores to anything else
        self.block = "entry"
        function.blocks["entry"] = set()

    def line(self, line):
        label = LABEL.match(line)
        if label:
            self.block = label.group(1)
            self.function.blocks[self.block] = set()
            return
        if "label %" in line:
            self.function.blocks[self.block].update(GOTO.findall(line))
        call = CALL.search(line) if "call " in line else None
        if call or MOVES.match(line):
            self.lines.append((self.block, line, len(self.calls) if call else None))
        assign = ASSIGN.match(line)
        if assign:
            self.defined[assign.group(1)] = assign.group(2, 3)
        if call:
            self.calls.append((self.block, call.group(1), call.group(2)))
            if call.group(1) in ("@htable_walk", "@htable_next"):
                self.step()
        elif line.startswith("  store "):
            value, pointer = split(line[8:])[:2]
            self.kept.append((value, pointer))
        elif "getelementptr inbounds %struct.list, " in line and line.endswith("i32 0, i32 0"):
            self.step()

    def step(self):
        if self.block.startswith("for.inc"):
            self.function.steps.add(self.block)

    def place(self, pointer):
        """The place that a pointer points at: a tuple, a local's register, or None."""
        if "getelementptr" in pointer:
            return self.element(pointer.split("getelementptr ", 1)[1])
        operand = OPERAND.search(pointer)
        if not operand:
            return None
        name = operand.group()[1:]
        if operand.group()[0] == "@":
            return ("global", self.unit.name, name)
        operation, rest = self.defined.get(name, ("", ""))
        if operation == "alloca":
            return name
        if operation == "getelementptr":
            return self.element(rest, name)
        if operation == "bitcast":
            return self.place(rest.split(" to ")[0])
        return None

    def element(self, text, name=None):
        field = FIELD.match(text)
        if field:
            return ("field", plain(field.group(1)), int(field.group(3)), name)
        text = text[text.index("(") + 1:] if text.startswith("inbounds (") else text
        parts = split(text)  # an element of an array: as the array
        return self.place(parts[1]) if len(parts) > 1 else None

    def values(self, operand, seen=()):
        """What an operand may be: functions and the places it was loaded from."""
        named = NAMED.search(operand)
        if named and "getelementptr" not in operand:
            return {self.unit.function(named.group()[1:])}
        register = OPERAND.search(operand)
        if not register or register.group() in seen:
            return set()
        name = register.group()[1:]
        seen = seen + (register.group(),)
        if name in self.function.params and name not in self.defined:
            return {("param", self.function.key, self.function.params.index(name))}
        operation, rest = self.defined.get(name, ("", ""))
        if operation == "load":
            place = self.place(split(rest)[1])
            if isinstance(place, str):
                return self.union(self.stores.get(place, ()), seen)
            return {place} if place else set()
        if operation == "bitcast":
            return self.values(rest.split(" to ")[0], seen)
        if operation == "phi":
            return self.union(re.findall(r"\[ ([^,]+),", rest), seen)
        if operation == "select":
            return self.union(split(rest)[1:], seen)
        return set()

    def union(self, operands, seen):
        return set().union(*(self.values(operand, seen) for operand in operands))

    def finish(self):
        flows = []
        for value, pointer in self.kept:
            place = self.place(pointer)
            if isinstance(place, str):
                self.stores.setdefault(place, []).append(value)
            elif place:
                flows.append((place, value))
        for place, value in flows:
            self.function.flows += [(place, source) for source in self.values(value)]
        for block, callee, arguments in self.calls:
            targets = self.values(callee)
            self.function.calls.append((block, targets))
            for index, argument in enumerate(split(arguments)):
                if ")*" not in argument and not argument.startswith("ptr"):
                    continue
                for source in self.values(argument):
                    self.function.flows += [(("param", target, index), source)
                                            for target in targets if target[0] == "function"]
        for block, line, call in self.lines:
            places = None if call is None else self.function.calls[call][1]
            self.function.code.setdefault(block, []).append((line, places))


class Unit:
    """One compiled source file."""

    def __init__(self, name, text):
        self.name = name
        self.functions = []
        self.flows = []  # of initializers
        lines = text.split("\n")
        self.static = {match.group(1) for match in
                       re.finditer(r"^define internal .*?@([\w.]+)\(", text, re.M)}
        self.known = set(re.findall(r"^(?:define|declare) .*?@([\w.]+)\(", text, re.M))
        body = None
        for line in lines:
            if body:
                if line == "}":
                    body.finish()
                    body = None
                elif line:
                    body.line(line)
            elif line.startswith("define "):
                head = DEFINE.match(line)
                params = [part.split("%")[-1] for part in split(head.group(2))]
                function = Function(self.function(head.group(1)), name, params)
                self.functions.append(function)
                body = Body(self, function)
            elif line.startswith("@") and " @" in line:
                match = GLOBAL.match(line)
                if match:
                    Initializer(self, match.group(1), match.group(2))

    def function(self, name):
        """Names of data come here too; nobody calls or marks those."""
        if name not in self.known:
            return ("global", self.name, name)
        return ("function", self.name if name in self.static else "", name)


class Initializer:
    """The value of a variable, walked beside its type: 'TYPE VALUE', nested."""

    WORD = re.compile(r"[%@]?[\w.+-]+|c\"[^\"]*\"")

    def __init__(self, unit, name, text):
        self.unit = unit
        self.text = text
        self.at = 0
        self.value(self.type(), ("global", unit.name, name))

    def skip(self, open_char):
        """Past a bracket and all in it."""
        assert self.text[self.at] in open_char
        depth = 0
        while True:
            char = self.text[self.at]
            depth += (char in OPEN) - (char in CLOSE)
            self.at += 1
            if depth == 0:
                return

    def blank(self):
        while self.text[self.at:self.at + 1] == " ":
            self.at += 1

    def type(self):
        """Its text."""
        self.blank()
        start = self.at
        if self.text[self.at] in OPEN:
            self.skip(OPEN)
        else:
            self.at = self.WORD.match(self.text, self.at).end()
        while True:
            if self.text.startswith("*", self.at):
                self.at += 1
            elif self.text.startswith(" (", self.at):  # a function's parameters
                self.at += 1
                self.skip("(")
            else:
                return self.text[start:self.at]

    def value(self, kind, place):
        self.blank()
        char = self.text[self.at]
        if char in "{[<":
            self.at += 2 if self.text.startswith("<{", self.at) else 1
            index = 0
            while True:
                self.blank()
                if self.text[self.at] in "}]>":
                    self.at += 2 if self.text.startswith("}>", self.at) else 1
                    return
                if self.text[self.at] == ",":
                    self.at += 1
                    index += 1
                    continue
                inner = place
                if kind.startswith("%"):
                    inner = ("field", plain(kind[1:]), index, None)
                self.value(self.type(), inner)
        word = self.WORD.match(self.text, self.at)
        self.at = word.end()
        if word.group()[0] == "@":
            self.unit.flows.append((place, self.unit.function(word.group()[1:])))
        elif word.group() in ("bitcast", "getelementptr", "inttoptr", "ptrtoint"):
            self.at = self.text.index("(", self.at)
            start = self.at
            self.skip("(")
            named = NAMED.search(self.text, start, self.at)
            if named:
                self.unit.flows.append((place, self.unit.function(named.group()[1:])))


def compile_unit(root, source, options, folder):
    """Compile a source in folder; returns its Unit."""
    output = os.path.join(folder, source.replace("/", "_") + ".ll")
    command = ["clang", *options, "-w", "-O0", "-fno-discard-value-names", "-S", "-emit-llvm",
               "-o", output, os.path.join(root, source)]
    if shutil.which("ccache"):
        command.insert(0, "ccache")
    subprocess.run(command, check=True)
    with open(output, encoding="utf-8") as file:
        return Unit(source, file.read())
