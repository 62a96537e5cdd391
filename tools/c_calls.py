# SPDX-License-Identifier: MIT
"""Who calls whom, and where function pointers go, read from clang's LLVM IR (see check-yield).

The IR has macros expanded, types decided and initializers spelled out, so nothing is guessed.
It is made without optimization and with names kept: an access to a field is a getelementptr whose
result has the field's name, and a for loop has the blocks for.cond and for.inc.

The IR says little about global variables. It has no getelementptr for a field at offset 0.
An initializer with padding has a type without a name. Layout finds these fields by their offsets.

A place that can hold a function pointer is a tuple:
    ("field", struct, index, name or None)   name as in the IR: may have digits behind it
    ("param", function, index)
    ("global", unit, name)
    ("unknown", unit, name)                  a part of that variable whose field was not found
A function is the tuple ("function", unit, name); unit is "" unless it is static.
"""
import functools
import os
import re
import shutil
import subprocess

CLANG = "clang-22"
DEFINE = re.compile(r"^define .*?@([\w.]+)\((.*)\) .*\{$")
GLOBAL = re.compile(r"^@([\w.]+) = .*?\b(?:constant|global) (.*)$")
LABEL = re.compile(r"^([\w.]+):")
GOTO = re.compile(r"label %([\w.]+)")
ASSIGN = re.compile(r"^  %([\w.]+) = (\w+) (.*)$")
CALL = re.compile(r"\bcall .*? ([@%][\w.]+)\((.*)\)")
MOVES = re.compile(r"^  (?:%[\w.]+ = (?:load|getelementptr|phi ptr|select i1 \S+ ptr)|"
                   r"store|ret ptr) ")
ELEMENT = re.compile(r"getelementptr (?:inbounds |nuw |nusw )*(?:\((.*)\)|(.*))")
NEXT = re.compile(r"= getelementptr [a-z ]*%struct\.list, .*, i32 0, i32 0$")
THREAD_LOCAL = re.compile(r"^  (%[\w.]+) = call .*@llvm\.threadlocal\.address.* (@[\w.]+)\)")
REGISTER = re.compile(r"%[\w.]+")
ARRAY = re.compile(r"[\[<](\d+) x (.*)[\]>]$")
POINTER = re.compile(r"(?:atomic |volatile )*(?:ptr |i64 (?:noundef )?ptrtoint )")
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


class Layout:
    """The types of one unit: which field is at an offset.

    A type is the IR's text for it, or the number of a node of the debug information ("!7").
    """

    FLOATS = {"half": 16, "float": 32, "double": 64, "x86_fp80": 128, "fp128": 128}

    def __init__(self, text, debug):
        self.bodies = dict(re.findall(r"^(%[\w.]+) = type (.*)$", text, re.M))
        self.debug = functools.cache(debug)  # It compiles again. Few units need that.
        self.measure = functools.cache(self.measure)

    def measure(self, kind):
        """(size, alignment, [(offset, size, type) of a struct's members]) of a type of the IR."""
        kind = self.bodies.get(kind, kind)
        array = ARRAY.match(kind)
        if array:
            size, alignment, _ = self.measure(array.group(2))
            size *= int(array.group(1))
            return size, size if kind[0] == "<" else alignment, []
        if kind[0] not in "<{":
            bits = 64 if kind in ("ptr", "opaque") else self.FLOATS.get(kind) or int(kind[1:])
            size = 1 << ((bits - 1) // 8).bit_length()
            return size, size, []
        end, widest, members = 0, 1, []
        for member in filter(None, split(kind[2:-2] if kind[0] == "<" else kind[1:-1])):
            size, alignment, _ = self.measure(member)
            alignment = 1 if kind[0] == "<" else alignment
            end += -end % alignment
            members.append((end, size, member))
            end, widest = end + size, max(widest, alignment)
        return end + -end % widest, widest, members

    def field(self, kind, offset, place):
        """The innermost field at an offset in a place of this type.

        The answer is the place itself if it holds no struct. It is None if the type does not tell:
        a union does not, nor does a struct without a name.
        """
        if kind.startswith("!"):
            return self.described_field(kind, offset, place)
        array = ARRAY.match(kind)
        if array:
            element = array.group(2)
            return self.field(element, offset % (self.measure(element)[0] or 1), place)
        if kind.startswith("%struct."):
            for index, (start, size, member) in enumerate(self.measure(kind)[2]):
                if start <= offset < start + size:
                    return self.field(member, offset - start, ("field", plain(kind), index, None))
        return None if kind[0] in "%<{" else place

    @functools.cached_property
    def nodes(self):
        return dict(re.findall(r"^(!\d+) = (.*)$", self.debug(), re.M))

    def node(self, number):
        return dict(re.findall(r'(\w+): "?([!\w]+)', self.nodes[number]))

    def declared(self, variable):
        """The type that the source gives to a global variable, or None."""
        found = re.search(rf"^@{re.escape(variable)} = .* !dbg (!\d+)", self.debug(), re.M)
        return found and self.node(self.node(found.group(1))["var"])["type"]

    def bare(self, kind):
        """The node behind typedefs, qualifiers and arrays."""
        node = self.node(kind)
        if "baseType" in node and node["tag"] != "DW_TAG_pointer_type":
            return self.bare(node["baseType"])
        return node

    def described_field(self, kind, offset, place):
        node = self.bare(kind)
        if node.get("tag") != "DW_TAG_structure_type":
            return None if node.get("tag") == "DW_TAG_union_type" else place
        bit = 8 * offset % int(node["size"])
        for member in map(self.node, re.findall(r"!\d+", self.nodes[node["elements"]])):
            start = int(member.get("offset", 0))
            if start <= bit < start + int(member.get("size", 0)):
                # The IR counts fields in another way, so this place has a name and no index.
                inner = ("field", node.get("name", "anon"), None, member.get("name"))
                return self.described_field(member["baseType"], (bit - start) // 8, inner)
        return None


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
        self.aliases = {}  # register -> the thread-local variable whose address it holds
        self.block = "entry"
        function.blocks["entry"] = set()

    def line(self, line):
        label = LABEL.match(line)
        if label:
            self.block = label.group(1)
            self.function.blocks[self.block] = set()
            return
        local = THREAD_LOCAL.match(line) if "@llvm.threadlocal" in line else None
        if local:
            self.aliases[local.group(1)] = local.group(2)
            return
        if self.aliases:
            line = REGISTER.sub(lambda name: self.aliases.get(name.group(), name.group()), line)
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
            elif call.group(1).startswith("@llvm.memcpy") and "@__const." in line:
                self.copy(*split(call.group(2))[:2])
        elif line.startswith("  store ") and POINTER.match(line, 8):
            value, pointer = split(line[8:])[:2]
            self.kept.append((value, pointer))
        elif "%struct.list, " in line and NEXT.search(line):
            self.step()

    def step(self):
        if self.block.startswith("for.inc"):
            self.function.steps.add(self.block)

    def copy(self, local, constant):
        """A local variable gets its first value from a constant. The constant has its type."""
        operation, rest = self.defined.get(local.split("%")[-1], ("", ""))
        if operation == "alloca":
            self.unit.copied[constant.split("@")[-1]] = split(rest)[0]

    def place(self, pointer):
        """The place that a pointer points at: a tuple, a local's register, or None."""
        if "getelementptr" in pointer:
            return self.element(pointer)
        operand = OPERAND.search(pointer)
        if not operand:
            return None
        name = operand.group()[1:]
        if operand.group()[0] == "@":
            return self.unit.variable(name, 0)
        operation, rest = self.defined.get(name, ("", ""))
        if operation == "alloca":
            return name
        if operation == "getelementptr":
            return self.element("getelementptr " + rest, name)
        return None

    def element(self, text, name=None):
        """The place of a getelementptr. A constant one leaves out its last steps to offset 0."""
        constant, computed = ELEMENT.search(text).groups()
        kind, base, *indices = split(constant or computed)
        layout = self.unit.layout
        if kind.startswith("%") and len(indices) > 1:
            index = int(indices[1].split()[1])
            place = ("field", plain(kind), index, name)
            if constant:
                return layout.field(layout.measure(kind)[2][index][2], 0, place) or place
            return place
        if constant and kind == "i8" and base.startswith("ptr @"):
            return self.unit.variable(base[5:], int(indices[0].split()[1]))
        # An element of an array counts as the array.
        return constant and layout.field(kind, 0, None) or self.place(base)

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
                if not POINTER.match(argument):
                    continue
                for source in self.values(argument):
                    self.function.flows += [(("param", target, index), source)
                                            for target in targets if target[0] == "function"]
        for block, line, call in self.lines:
            places = None if call is None else self.function.calls[call][1]
            self.function.code.setdefault(block, []).append((line, places))


class Unit:
    """One compiled source file."""

    def __init__(self, name, text, debug):
        """debug() returns the same IR with debug information."""
        self.name = name
        self.layout = Layout(text, debug)
        self.kinds = {}   # global variable -> its type in the IR
        self.copied = {}  # constant -> the type of the local variable that it initializes
        self.functions = []
        self.flows = []  # of initializers
        lines = text.split("\n")
        self.static = {match.group(1) for match in
                       re.finditer(r"^define internal .*?@([\w.]+)\(", text, re.M)}
        self.known = set(re.findall(r"^(?:define|declare) .*?@([\w.]+)\(", text, re.M))
        body, initializers = None, []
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
            elif line.startswith("@") and not line.startswith(("@.str", "@llvm.")):
                match = GLOBAL.match(line)
                if match:
                    initializer = Initializer(self, *match.groups())
                    self.kinds[match.group(1)] = initializer.kind
                    if "ptr @" in line:
                        initializers.append(initializer)
        for initializer in initializers:  # They need self.copied, which the functions fill.
            initializer.read()
        del self.layout  # The unit goes to another process, which has no use for it.

    def variable(self, name, offset):
        """The place at an offset in a global variable."""
        whole = ("global", self.name, name)
        kind = self.copied.get(name) or self.kinds.get(name, "ptr")
        if "{" in kind:
            kind = self.layout.declared(name)
        return kind and self.layout.field(kind, offset, whole) or ("unknown", self.name, name)

    def function(self, name):
        """Names of data come here too; nobody calls or marks those."""
        if name not in self.known:
            return ("global", self.name, name)
        return ("function", self.name if name in self.static else "", name)


class Initializer:
    """The value of a variable, walked beside its type: 'TYPE VALUE', nested."""

    WORD = re.compile(r"c\"[^\"]*\"|[%@]?[\w.+-]+")

    def __init__(self, unit, name, text):
        self.unit = unit
        self.name = name
        self.text = text
        self.at = 0
        self.kind = self.type()

    def read(self):
        self.value(self.kind, ("global", self.unit.name, self.name), 0)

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
        return self.text[start:self.at]

    def value(self, kind, place, offset):
        """place is None within a struct without a name. Then the offset has to tell."""
        self.blank()
        if self.text[self.at] in "{[<":
            self.members(kind, place, offset)
            return
        start = self.at
        self.at = self.WORD.match(self.text, start).end()
        if self.text[start:self.at] in ("getelementptr", "inttoptr", "ptrtoint", "splat"):
            self.at = self.text.index("(", self.at)
            self.skip("(")
        named = NAMED.search(self.text, start, self.at) if self.text[start] != "c" else None
        if named and named.group()[1:] in self.unit.known:
            self.unit.flows.append((place or self.unit.variable(self.name, offset),
                                    self.unit.function(named.group()[1:])))

    def members(self, kind, place, offset):
        width = 2 if self.text.startswith("<{", self.at) else 1
        self.at += width
        members = self.unit.layout.measure(kind)[2]
        index = 0
        while True:
            self.blank()
            if self.text[self.at] in "}]>":
                self.at += width
                return
            if self.text[self.at] == ",":
                self.at += 1
                index += 1
                continue
            inner = self.type()
            if members:
                field = ("field", plain(kind), index, None) if kind.startswith("%") else None
                self.value(inner, field, offset + members[index][0])
            else:
                self.value(inner, place, offset + index * self.unit.layout.measure(inner)[0])


def compile_unit(root, source, options, folder):
    """Compile a source in folder; returns its Unit."""
    def translate(*more):
        output = os.path.join(folder, source.replace("/", "_") + ".ll")
        command = [CLANG, *options, *more, "-w", "-O0", "-fno-discard-value-names", "-S",
                   "-emit-llvm", "-o", output, os.path.join(root, source)]
        if shutil.which("ccache"):
            command.insert(0, "ccache")
        subprocess.run(command, check=True)
        with open(output, encoding="utf-8") as file:
            return file.read()
    return Unit(source, translate(), lambda: translate("-g"))
