# SPDX-License-Identifier: MIT
"""Who still uses what was lent only until the next suspension (see check-yield).

A pointer is followed from a lender's result through variables, through what is read from it or
computed of it, into functions that get it, and out of functions that return it. It is lost where it
is stored in a struct. What the keeper gets stays valid.
"""
import re

import c_calls

LENT, LATE = 1, 2  # what a register or variable may hold: it is still valid, or no more
REGISTER = re.compile(r"%((?!struct\.|union\.)[\w.]+)")
EDGE = re.compile(r"\[ ([^,]+), %([\w.]+) \]")


def last(text):
    """The register that an operand names, or ""."""
    return (REGISTER.findall(text) or [""])[-1]


class Lent:
    def __init__(self, functions, suspends, lenders, keeper):
        self.functions = functions  # key -> functions
        self.suspends = suspends    # what a call may reach -> the one of it that suspends, or None
        self.keeper = ("function", "", keeper)
        self.lenders = set()        # they, and functions that return what they got from them
        self.known = {}             # (function, lent parameters) -> may it return one of them?
        self.found = {}             # (function, variable) -> the call that suspends before its use
        callers = {}
        for key, ones in functions.items():
            for _, places in ones[0].calls:
                for place in places:
                    callers.setdefault(place, {})[key] = True
        todo = [("function", "", name) for name in lenders]
        while todo:
            place = todo.pop()
            if place not in self.lenders:
                self.lenders.add(place)
                todo += [key for key in callers.get(place, ())
                         if Walk(self, functions[key][0], ()).run()]

    def look(self, key, params):
        """Follow the parameters at these positions. Does the function return one of them?"""
        if key in self.functions and (key, params) not in self.known:
            self.known[key, params] = 0  # until the answer is there: it may call itself
            self.known[key, params] = Walk(self, self.functions[key][0], params).run()
        return self.known.get((key, params), 0)


class Walk:
    """Through one function, until nothing new comes to any block."""

    def __init__(self, lent, function, params):
        self.lent = lent
        self.function = function
        self.begin = {function.params[index]: LENT for index in params
                      if index < len(function.params)}
        self.origin = {}  # register -> the variable that it was read from
        self.late = None  # what suspended
        self.returned = 0

    def run(self):
        states, todo = {"entry": self.begin}, ["entry"]
        while todo:
            block = todo.pop()
            state = dict(states[block])
            for line, places in self.function.code.get(block, ()):
                self.step(state, line, places)
            for after in sorted(self.function.blocks[block]):
                merged = dict(states.get(after, ()))
                for name, holds in self.enter(state, block, after).items():
                    merged[name] = merged.get(name, 0) | holds
                if merged != states.get(after):
                    states[after] = merged
                    todo.append(after)
        return self.returned

    def enter(self, state, block, after):
        """The state with those values that the next block chooses by where it is entered from."""
        chosen = {}
        for line, _ in self.function.code.get(after, ()):
            if " = phi " in line:
                for value, before in EDGE.findall(line):
                    if before == block:
                        chosen[c_calls.ASSIGN.match(line).group(1)] = state.get(last(value), 0)
        return {**state, **chosen}

    def use(self, state, operand):
        """Is it lent?"""
        name = last(operand)
        holds = state.get(name, 0)
        if holds & LATE:
            variable = self.origin.get(name, name).split(".")[0]
            self.lent.found.setdefault((self.function.key, variable), self.late)
        return holds & LENT

    def step(self, state, line, places):
        assign = c_calls.ASSIGN.match(line)
        operation, rest = assign.group(2, 3) if assign else ("", "")
        result = 0
        if places is not None:
            result = self.call(state, line, places)
        elif operation == "load":
            kind, pointer = c_calls.split(rest)[:2]
            self.origin[assign.group(1)] = last(pointer)
            lent = self.use(state, pointer)
            result = lent if kind.endswith("ptr") else 0
        elif operation == "getelementptr":
            result = state.get((REGISTER.findall(rest) or [""])[0], 0)
        elif operation == "select":
            for name in REGISTER.findall(rest):
                result |= state.get(name, 0)
        elif operation == "phi":
            return  # enter
        elif line.startswith("  store "):
            value, pointer = c_calls.split(line[8:])[:2]
            state[last(pointer)] = state.get(last(value), 0)
        elif line.startswith("  ret "):
            self.returned |= self.use(state, line)
        if assign:
            state[assign.group(1)] = result

    def call(self, state, line, places):
        """Is the result lent?"""
        arguments = c_calls.split(c_calls.CALL.search(line).group(2))
        lent = frozenset(index for index, argument in enumerate(arguments)
                         if self.use(state, argument))
        if self.lent.keeper in places:
            state[self.origin.get(last(arguments[0]))] = 0
            return 0
        result = LENT if self.lent.lenders.intersection(places) else 0
        for place in places if lent else ():
            result |= self.lent.look(place, lent)
        target = self.lent.suspends(places)
        if target:
            self.late = target
            for name, holds in state.items():
                state[name] = LATE if holds else 0
        return result
