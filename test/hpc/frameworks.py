# SPDX-License-Identifier: MIT
"""NumPy, pandas, PyTorch and Zarr on claudefs:// paths. What one side writes, the other side reads by a mount.

Each step runs in a Python of its own, with this file as its program: Debian's, or the one that CLAUDEFS_PYTHON names.
"""
import os
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "system"))
from cluster import BUILD, CLAUDEFS, ROOT, check, memory_bytes, raises, run  # noqa: E402
import pages  # noqa: E402

MIB = 1 << 20


def arrays(url, mnt):
    """A buffer between the network and the array would show in the peak of the process's memory."""
    import fsspec
    import numpy
    fs, path = fsspec.core.url_to_fs(url)
    wrote = numpy.arange(32 * MIB, dtype=numpy.int64)
    wrote.tofile(mnt + "/array")
    got = numpy.ones_like(wrote)

    def growth(read):
        got[:] = 1
        with open("/proc/self/clear_refs", "w") as file:
            file.write("5")  # the peak begins anew
        before = memory_bytes(os.getpid(), "VmRSS")
        read()
        grown = memory_bytes(os.getpid()) - before
        check(numpy.array_equal(got, wrote), "the numbers")
        return grown // MIB

    with fs.connection.open(path + "/array", "rb", 0) as raw, fsspec.open(url + "/array") as file:
        direct, by_url = growth(lambda: raw.pread_into(got, 0)), growth(lambda: file.readinto(got))
    copied = growth(lambda: numpy.copyto(got, numpy.frombuffer(fs.cat_file(path + "/array"), numpy.int64)))
    # A process takes some 33 MiB once, whatever the array's size. 22 of them are shared memory.
    check(max(direct, by_url) < 64, f"a read into an array of 256 MiB took {direct} and {by_url} MiB")
    check(224 < copied < 288, f"cat_file makes its bytes once, and this test sees that: {copied} MiB")
    with fsspec.open(url + "/small.npy", "wb") as file:
        numpy.save(file, wrote[:1000])
    with fsspec.open(url + "/small.npy") as file:
        check(numpy.array_equal(numpy.load(file), numpy.load(mnt + "/small.npy")), "save and load")
    return f"256 MiB into an array: the process grows by {direct} MiB, by fsspec {by_url}; by way of bytes {copied}"


def table():
    import pandas
    return pandas.DataFrame({"number": range(50000), "part": [n % 3 for n in range(50000)],
                             "text": [f"één {n}" for n in range(50000)]})


def csv(url, mnt):
    import pandas
    frame = table()
    for name in ("new/table.csv", "table.csv.gz", "table.csv.zip"):
        frame.to_csv(f"{url}/{name}", index=False)
        check(pandas.read_csv(f"{mnt}/{name}").equals(frame), f"{name}, by the mount")
        check(pandas.read_csv(f"{url}/{name}", storage_options={"stale": True}).equals(frame), name)
    frame.to_csv(url + "/new/table.csv", index=False, header=False, mode="a")
    check(sum(map(len, pandas.read_csv(url + "/new/table.csv", chunksize=30000))) == 100000, "appended, in chunks")
    frame.to_pickle(url + "/table.pickle")
    frame.to_json(url + "/table.json")
    check(pandas.read_pickle(url + "/table.pickle").equals(frame), "pickle")
    check(pandas.read_json(url + "/table.json").equals(frame), "json")
    raises(FileNotFoundError, pandas.read_csv, url + "/absent.csv")
    return "pandas " + pandas.__version__


def parquet(url, mnt):
    import pandas
    import pyarrow
    frame = table()
    frame.to_parquet(url + "/table.parquet", row_group_size=5000)
    check(pandas.read_parquet(mnt + "/table.parquet").equals(frame), "by the mount")
    check(pandas.read_parquet(url + "/table.parquet", columns=["text"]).equals(frame[["text"]]), "one column")
    frame.to_parquet(url + "/parts", partition_cols=["part"])
    check(sorted(os.listdir(mnt + "/parts")) == ["part=0", "part=1", "part=2"], "a folder for each part")
    found = pandas.read_parquet(url + "/parts", filters=[("part", "=", 1)])
    check(sorted(found["number"]) == list(range(1, 50000, 3)), "a data set, with a filter")
    return f"pandas {pandas.__version__}, pyarrow {pyarrow.__version__}"


class Samples:
    """A data set. Its file system comes to the workers by fork, or by pickle."""

    def __init__(self, fs, path):
        self.fs, self.names = fs, sorted(fs.glob(path + "/samples/*"))

    def __len__(self):
        return len(self.names)

    def __getitem__(self, index):
        import torch
        sample = torch.empty(2048)
        with self.fs.open(self.names[index]) as file:
            check(file.readinto(sample.numpy()) == 8192, "a whole sample")
        return sample, os.getpid()


def pytorch(url, mnt):
    import fsspec
    import torch
    os.mkdir(mnt + "/samples")
    for number in range(64):
        torch.full((2048,), float(number)).numpy().tofile(f"{mnt}/samples/{number:02}")
    samples = Samples(*fsspec.core.url_to_fs(url))
    for start, epochs in (("fork", 2), ("spawn", 1)):
        loader = torch.utils.data.DataLoader(samples, batch_size=8, shuffle=True, num_workers=2,
                                             multiprocessing_context=start, timeout=300)
        for _ in range(epochs):
            batches, pids = map(torch.cat, zip(*loader))
            check(sorted(batches.mean(1).tolist()) == list(range(64)), f"{start}: each sample once")
            check(len(set(pids.tolist()) - {os.getpid()}) == 2, f"{start}: two workers have read them")
    state = torch.nn.Linear(1500, 1000).state_dict()
    for name, options in (("zip.pt", {}), ("old.pt", {"_use_new_zipfile_serialization": False})):
        with fsspec.open(f"{url}/{name}", "wb") as file:
            torch.save(state, file, **options)
        with fsspec.open(f"{url}/{name}") as file:
            for loaded in (torch.load(file), torch.load(f"{mnt}/{name}")):
                check(all(torch.equal(loaded[key], state[key]) for key in state), name)
    return "torch " + torch.__version__


def chunks(url, mnt):
    import numpy
    import zarr
    wanted = numpy.arange(600 * 500).reshape(600, 500)
    group = zarr.open_group(url + "/store", mode="w")
    make = getattr(group, "create_array", None) or group.create_dataset  # Zarr 3, or 2
    array = make("deep/array", shape=(700, 500), chunks=(100, 128), dtype="i8", fill_value=-1)
    array[:600] = wanted
    array.attrs["unit"] = "m"
    theirs = zarr.open_group(mnt + "/store", mode="r+")["deep/array"]
    check((theirs[:600] == wanted).all() and (theirs[600:] == -1).all() and theirs.attrs["unit"] == "m", "by the mount")
    theirs[50:150, 100:200] = wanted[50:150, 100:200] = 7
    zarr.consolidate_metadata(url + "/store")
    check((zarr.open_consolidated(url + "/store", mode="r")["deep/array"][:600] == wanted).all(), "the mount's change")
    check(list(group["deep"].array_keys()) == ["array"], "the listing")
    del group["deep"]
    check(not os.path.exists(mnt + "/store/deep"), "a group is removed")
    check(list(zarr.open_group(url + "/store", mode="w")) == [], "a store is overwritten")
    return "zarr " + zarr.__version__


STEPS = {"numpy": (arrays, "numpy"), "csv": (csv, "pandas"), "parquet": (parquet, "pandas pyarrow"),
         "torch": (pytorch, "torch"), "zarr": (chunks, "zarr")}


def pip(demo, address):
    """The example of python/README.md, in a copy of that folder. pip gets no index, and takes the distribution's setuptools."""
    from sources import installed
    installed("python3-pip", "python3-setuptools", "python3-wheel")
    target = demo.scratch + "/site-packages"
    env = {"PATH": "/usr/bin:/bin", "PIP_TARGET": target, "PIP_NO_INDEX": "1", "PIP_NO_BUILD_ISOLATION": "0",  # 0 turns it off
           "PYTHONPATH": target, "LD_LIBRARY_PATH": BUILD + "/src/lib", "XDG_STATE_HOME": os.environ["XDG_STATE_HOME"]}
    run("cp", "-r", ROOT + "/python", demo.scratch)
    run("sh", "-ec", pages.in_text("python/README.md", "pip install ./python"), cwd=demo.scratch, env=env, timeout=600)
    run("python3", "-c", f"import claudefs; claudefs.connect('{address}').open('/by-pip', 'w').close()", cwd="/", env=env)
    check(os.path.exists(demo.mnt + "/by-pip"), "the installed module makes a file")


def ranks(demo):
    """The example of docs/fast.md: each rank has the library."""
    from parallel import MPI_ENV, launcher
    from sources import installed
    installed("mpich", "libmpich-dev")
    words = {"mpiexec": [*launcher(), "-n", "2"], "claudefs": [CLAUDEFS], "PROGRAM": ["grep", "-m1", "libclaudefs-preload", "/proc/self/maps"]}
    command = pages.in_text("docs/fast.md", "mpiexec claudefs run PROGRAM")
    said = run(*(part for word in command.split() for part in words.get(word, [word])), cwd=demo.mnt, env=MPI_ENV)
    check(said.count("libclaudefs-preload") == 2, said)


def python(site):
    from sources import Lacking
    program = os.environ.get("CLAUDEFS_PYTHON", "/usr/bin/python3")
    env = {**os.environ, "PYTHONPATH": ROOT + "/python", "LD_LIBRARY_PATH": BUILD + "/src/lib", "OMP_NUM_THREADS": "1"}
    address = site.demo.status()["nodes"][0]["addr"]

    def step(name):
        for module in ["fsspec", *STEPS[name][1].split()]:
            if run(program, "-c", f"import importlib.util as u; print(bool(u.find_spec('{module}')))") != "True\n":
                raise Lacking(f"{program} has no {module} (see test/hpc/README.md)")
        os.mkdir(f"{site.demo.mnt}/{name}")
        return run(program, "-B", os.path.abspath(__file__), name, f"claudefs://{address}/{name}",
                   f"{site.demo.mnt}/{name}", env=env, timeout=900).strip()

    for name in STEPS:
        yield name, lambda: step(name)
    yield "pip", lambda: pip(site.demo, address)
    yield "ranks", lambda: ranks(site.demo)


if __name__ == "__main__":
    import claudefs.spec  # noqa: F401
    print(STEPS[sys.argv[1]][0](*sys.argv[2:]))
