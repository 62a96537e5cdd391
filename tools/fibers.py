# SPDX-License-Identifier: MIT
"""The part of tools/fibers that runs in gdb. Fibers with the same stack are printed once."""
import collections

import gdb

SAVED_FRAME_AT = 48  # from the saved stack pointer (env/fiber_switch.S)
DEPTH_MAX = 64


def word(address):
    return int.from_bytes(gdb.selected_inferior().read_memory(address, 8), "little")


def functions(address):
    """Those that a call returns to, the innermost inlined one first."""
    block = gdb.block_for_pc(address - 1)
    while block:
        if block.function:
            yield block.function.name
        block = block.superblock


def stack(fiber):
    names = list(functions(int(fiber["context"]["resume_address"])))
    frame = word(int(fiber["context"]["stack_pointer"]) + SAVED_FRAME_AT)
    while int(fiber["mapping"]) < frame < int(fiber.address) and len(names) < DEPTH_MAX:
        names += functions(word(frame + 8))
        frame = word(frame)
    return " < ".join(names)


def fibers(reactor):
    kind = gdb.lookup_type("struct fiber")
    link = reactor["fibers"]["next"]
    while link != reactor["fibers"].address:
        yield gdb.Value(int(link) - kind["all_link"].bitpos // 8).cast(kind.pointer()).dereference()
        link = link["next"]


for thread in gdb.selected_inferior().threads():
    thread.switch()
    reactor = gdb.parse_and_eval("'reactor.c'::current")
    if reactor and not thread.name.startswith("iou-"):  # the kernel's workers share their owner's variables
        waiting = [fiber for fiber in fibers(reactor) if fiber.address != reactor["running"]]
        for (name, names), count in collections.Counter((fiber["name"].string(), stack(fiber)) for fiber in waiting).items():
            print(f"{thread.name}: {count} {name}: {names}")
