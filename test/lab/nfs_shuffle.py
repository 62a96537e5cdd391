# SPDX-License-Identifier: MIT
"""usage: nfs_shuffle.py SEED STEPS FILE MODEL

Changes FILE at random, and compares it with a model in memory, which is written to MODEL at the end.
The places lie where a file leaves its metadata, and where its first object ends.
"""
import mmap
import os
import random
import sys

PAGE, OBJECT = 4096, 4 << 20
seed, steps, path, model_path = sys.argv[1:]
dice, model = random.Random(int(seed)), bytearray()
fd = os.open(path, os.O_RDWR | os.O_CREAT)


def put(offset, data):
    model.extend(bytes(max(0, offset - len(model))))
    model[offset:offset + len(data)] = data
    return data


def write(offset, count):
    os.pwrite(fd, put(offset, dice.randbytes(count)), offset)


def write_direct(offset, count):
    direct = os.open(path, os.O_WRONLY | os.O_DIRECT)
    os.pwrite(direct, put(offset, dice.randbytes(count)), offset)
    os.close(direct)


def write_mapped(offset, count):
    if offset + count <= len(model):
        with mmap.mmap(fd, 0) as mapping:
            mapping[offset:offset + count] = put(offset, dice.randbytes(count))


def append(_, count):
    appender = os.open(path, os.O_WRONLY | os.O_APPEND)
    os.write(appender, put(len(model), dice.randbytes(count)))
    os.close(appender)


def truncate(offset, _):
    os.ftruncate(fd, offset)
    put(offset, b"")
    del model[offset:]


def read(offset, count):
    assert os.pread(fd, count, offset) == model[offset:offset + count], "other bytes"


def read_direct(offset, count):
    direct = os.open(path, os.O_RDONLY | os.O_DIRECT)
    assert os.pread(direct, count, offset) == model[offset:offset + count], "other bytes"
    os.close(direct)


def forget(offset, count):
    os.fsync(fd)
    os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
    read(offset, count)


def reopen(*_):
    global fd
    os.close(fd)
    fd = os.open(path, os.O_RDWR)


for step in range(int(steps)):
    verb = dice.choice((write, write, write_direct, write_mapped, append, truncate, read, read_direct, forget, reopen))
    place = dice.choice((0, OBJECT - 2 * PAGE)) + dice.randrange(3 * PAGE), dice.randrange(1, 3 * PAGE)
    print(f"seed {seed}, step {step}: {verb.__name__}{place} at size {len(model)}", flush=True)
    verb(*place)
    assert dice.random() < 0.7 or os.fstat(fd).st_size == len(model), f"size {os.fstat(fd).st_size}, not {len(model)}"
os.close(fd)
with open(model_path, "wb") as file:
    file.write(model)
