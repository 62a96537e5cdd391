#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""`import claudefs` beside a mount: files, NumPy, forked workers, and fsspec.

The checks run in Debian's Python, which has Debian's NumPy and fsspec. This file is their program, too.
"""
import errno
import gc
import multiprocessing
import os
import pickle
import sys

import cluster
from cluster import BUILD, ROOT, check, raises, run

PYTHON = "/usr/bin/python3"


def files(fs, mnt):
    with fs.open("/notes", "w", encoding="utf-8") as file:
        file.write("één\n")
    with open(mnt + "/notes", "a", encoding="utf-8") as file:
        file.write("two\n")
    with fs.open("/notes", "a+", encoding="utf-8") as file:
        file.write("three\n")
        file.seek(0)
        check(file.readlines() == ["één\n", "two\n", "three\n"], "both sides have appended")
    fs.chmod("/notes", 0o604)
    ours, kernels = fs.stat("/notes"), os.stat(mnt + "/notes")
    for field in ("st_ino", "st_size", "st_mode", "st_uid", "st_nlink", "st_mtime_ns", "st_ctime_ns"):
        check(getattr(ours, field) == getattr(kernels, field), f"{field}: {ours} and {kernels}")
    fs.symlink("notes", b"/\xff")
    check(sorted(fs.listdir()) == sorted(os.listdir(mnt)) and fs.readlink("/\udcff") == "notes", "a name of any bytes")
    check(raises(FileNotFoundError, fs.open, "/absent").filename == "/absent", "the error names the file")
    raises(FileExistsError, fs.open, "/notes", "x")
    raises(IsADirectoryError, fs.open, "/")
    raises(ValueError, fs.open, "/notes", "rw")
    raises(ValueError, fs.unlink, "/notes\0x")
    raises(OSError, fs.copyfile, "/notes", b"/\xff")
    with fs.open("/notes", "r+b", 0) as file:
        raises(OverflowError, file.pwrite, b"x", 1 << 64)
        raises(TypeError, file.pread_into, b"constant", 0)
        check(file.truncate(2) == 2 and file.read() == "é".encode(), "what is left")
    raises(ValueError, file.seek, 0)
    fs.open("/notes", "wb").write(b"brief")
    check(fs.open("/notes", "rb").read() == b"brief", "a file without a variable lives until its call has ended")


def arrays(fs, mnt):
    import numpy
    import tracemalloc
    wrote = numpy.arange(1500 * 1024, dtype=numpy.float32).reshape(1500, 1024)
    got = numpy.zeros_like(wrote)
    with fs.open("/array", "w+b", 0) as file:
        tracemalloc.start()
        check(file.write(wrote) == file.pread_into(got, 0) == wrote.nbytes, "the whole array")
        check(tracemalloc.get_traced_memory()[1] < wrote.nbytes / 20, "Python makes no copy")
        tracemalloc.stop()
        raises(TypeError, file.pread_into, got[:, ::2], 0)
        direct = numpy.zeros_like(wrote)
        check(file.pread_into(direct, 4096, direct=True) == wrote.nbytes - 4096, "a direct read ends with the file")
        check((direct[:-1] == wrote[1:]).all() and not direct[-1].any(), "its numbers")
        raises(OSError, lambda: file.pread_into(direct, -5, direct=True))
    check((got == wrote).all() and (numpy.fromfile(mnt + "/array", numpy.float32) == wrote.ravel()).all(), "its numbers")
    with fs.open("/saved.npy", "wb") as file:
        numpy.save(file, wrote[0])
    with fs.open("/saved.npy", "rb") as file:
        check((numpy.load(file) == wrote[0]).all(), "save and load need no descriptor of the kernel")
    check(file.closed and file.raw.closed, "the block closes the file")


def workers(fs, mnt):
    """As PyTorch's DataLoader: forked workers use the connection of their parent."""
    def work(number):
        with fs.open(f"/worker-{number}", "w") as file:
            file.write(str(fs.stat("/array").st_size))
    processes = [multiprocessing.get_context("fork").Process(target=work, args=(number,)) for number in range(3)]
    for process in processes:
        process.start()
    for number, process in enumerate(processes):
        process.join()
        with open(f"{mnt}/worker-{number}") as file:
            check(process.exitcode == 0 and file.read() == "6144000", f"worker {number}")


def cycle(folder, mnt):
    """Python finalizes the objects of a cycle in the order of their birth: here the session, the writer, the file."""
    import claudefs

    class Writer:
        def __del__(self):
            self.file.write(b"last words")

    gc.collect()
    gc.disable()  # a collection could change that order
    threads, fs = len(os.listdir("/proc/self/task")), claudefs.connect(folder)
    writer = Writer()
    writer.me, writer.file = writer, fs.open("/cycle", "wb", 0)
    del fs, writer
    gc.collect()
    gc.enable()
    check(cluster.read(mnt + "/cycle") == b"last words", "the session has outlived its file")
    cluster.wait_for(lambda: len(os.listdir("/proc/self/task")) <= threads, 60, "the session to end after its file")


def spec(address, mnt):
    import claudefs.spec  # noqa: F401
    import fsspec
    url = f"claudefs://{address}/tree"
    with fsspec.open(url + "/a/b.csv.gz", "wt", compression="infer") as file:
        file.write("x,y\n")
    check(run("zcat", mnt + "/tree/a/b.csv.gz") == "x,y\n", "the mount has the file")
    fs, path = fsspec.core.url_to_fs(url)
    fs = pickle.loads(pickle.dumps(fs))
    fs.pipe_file(path + "/digits", b"0123456789")
    check([fs.cat_file(url + "/digits", *ends) for ends in ((2, 4), (-3, None), (20, 30))] == [b"23", b"789", b""], "ranges")
    fs.copy("/tree/digits", "/tree/a/copy")
    fs.mv("/tree/a", "/tree/c")
    check(fs.find(path) == ["/tree/c/b.csv.gz", "/tree/c/copy", "/tree/digits"], f"find: {fs.find(path)}")
    check(fs.glob("/tree/*/c*") == ["/tree/c/copy"] and fs.cat("/tree/c/copy") == b"0123456789", "glob, and the copy")
    fs.pipe({"/moves/1": b"1", "/moves/2": b"2", "/moves/3": b"3"})
    fs.mv(["/moves/2", "/moves/1"], ["/moves/x", "/moves/y"])
    fs.mv("/moves/[xy]", "/moves/new")
    fs.mv("/moves/3", "/moves/new")
    moved = fs.cat(fs.find("/moves"))
    check(moved == {"/moves/new/x": b"2", "/moves/new/y": b"1", "/moves/new/3": b"3"}, f"lists, patterns, into: {moved}")
    store = fs.get_mapper(path + "/zarr")
    store["0/1"] = b"chunk"
    check(dict(store) == {"0/1": b"chunk"} and "0/2" not in store, "a mapper, as Zarr uses it")
    fs.pipe_file("/tree/c/stays", b"")
    os.symlink("../c", mnt + "/tree/zarr/link")
    raises(IsADirectoryError, fs.rm, "/tree/zarr")
    fs.rm("/tree/zarr", recursive=True)
    check(fs.ls(path, detail=False) == ["/tree/c", "/tree/digits"] and fs.exists("/tree/c/stays"), "rm follows no link")


def inside(folder, address, mnt):
    import claudefs
    with claudefs.connect(folder) as fs:
        for step in (files, arrays, workers):
            step(fs, mnt)
    raises(ValueError, fs.stat, "/")
    error = raises(OSError, claudefs.connect, address, key="/dev/null")
    check(error.errno == errno.ENOKEY and "no key" in error.strerror, f"a stranger hears: {error}")
    error = raises(OSError, claudefs.connect, address, key="/absent.key")
    check("/absent.key" in error.strerror, f"who names the wrong file hears: {error}")
    cycle(folder, mnt)
    spec(address, mnt)


def test():
    if len(sys.argv) > 1:
        return inside(*sys.argv[1:])
    if not os.path.exists(PYTHON) or run(PYTHON, "-c", "import fsspec, numpy; print(1)", ok=None) != "1\n":
        print("no python3-fsspec and python3-numpy here (./dev deps): skipped")
        sys.exit(cluster.SKIPPED)
    demo = cluster.Cluster(nodes=1, copies=1)
    env = {**os.environ, "PYTHONPATH": ROOT + "/python", "LD_LIBRARY_PATH": BUILD + "/src/lib"}
    run(PYTHON, "-B", os.path.abspath(__file__), demo.dir, demo.status()["nodes"][0]["addr"], demo.mnt, env=env)


cluster.main(test)
