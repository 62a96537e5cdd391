# SPDX-License-Identifier: MIT
"""The parallel tests of ROMIO and HDF5. Their ranks take turns between two mounts, as if on two machines.

The tests name their files relative to the working directory, and each rank gets that on its own mount.
"""
import os
import re
import signal
import subprocess
import tempfile

from cluster import ROOT, check, run
from sources import TOP, compiled, installed, source

PATIENCE = 4 * 3600  # t_cache_image, on a crowded machine
# On one machine, ranks need no network.
MPI_ENV = {**os.environ, "UCX_TLS": "self,sm", "UCX_LOG_LEVEL": "error", "HDF5_PARAPREFIX": "."}


def yielding():
    """The library that keeps waiting ranks from spinning."""
    os.makedirs(TOP, exist_ok=True)
    return compiled("yield.so", "-D_GNU_SOURCE", "-shared", "-fPIC", os.path.join(ROOT, "test", "hpc", "yield.c"), cwd=TOP)


def launcher():
    """mpiexec, for this machine alone."""
    return ["mpiexec.mpich", "-launcher", "fork", "-hosts", "127.0.0.1", "-iface", "lo", "-genv", "LD_PRELOAD", yielding()]


def mpi(mounts, ranks, *argv, folder=None, fails=False):
    """What the ranks print. They have exited with 0, unless fails. They work in that folder of the mounts, or in a new one."""
    name = folder or os.path.basename(tempfile.mkdtemp(dir=mounts[0]))
    words = [word for rank in range(ranks)
             for word in (":", "-n", "1", "-wdir", f"{mounts[rank % len(mounts)]}/{name}", *map(str, argv))]
    with subprocess.Popen(["nice", *launcher(), *words[1:]],
                          stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          errors="replace", env=MPI_ENV) as job:
        try:
            said = job.communicate(timeout=PATIENCE)[0]
        finally:
            job.send_signal(signal.SIGTERM)  # it ends its ranks
    check(fails or job.returncode == 0, f"exit code {job.returncode}\n{said[-3000:]}")
    return said


# The C programs of ROMIO's own runtests: ranks, and what comes before the name of the file.
ROMIO = {name: (ranks, options) for ranks, options, names in (
    (4, ["-fname"], "simple async async-multiple atomicity coll_test excl file_info noncontig_coll2 misc shared_fp "
                    "ordered_fp split_coll psimple"),
    (2, ["-fname"], "i_noncontig noncontig noncontig_coll"),
    (1, ["-fname"], "error status"),
    (4, ["-h", "-f"], "aggregation1"),
    (4, [], "aggregation2 hindexed darray_read"),
    (2, [], "types_with_zeros")) for name in names.split()}


def romio(site):
    installed("mpich", "libmpich-dev")
    folder = source("mpich", "src/mpi/romio/test") + "/src/mpi/romio/test"
    with open(folder + "/misc.c.in") as template, open(folder + "/misc.c", "w") as file:
        file.write(template.read().replace("@LL@", "%lld"))

    def step(name, ranks, options):
        said = mpi(site.mounts, ranks, compiled(name, name + ".c", cwd=folder), *options, "file")
        check("No Errors" in said and not re.search(r"Found \d+ error", said), said[-3000:])

    for name, (ranks, options) in ROMIO.items():
        yield name, lambda: step(name, ranks, options)


TESTPHDF5 = ("testphdf5 t_dset t_file t_file_image t_mdset t_ph5basic t_coll_chunk t_span_tree t_chunk_alloc "
             "t_filter_read t_prop t_coll_md_read")
# Programs of testpar/Makefile.am, and what each prints when it has passed.
HDF5 = {"t_mpi": "MPI tests finished with no errors", "testphdf5": "PHDF5 tests finished with no errors",
        "t_pread": "PASSED",
        "t_pshutdown": "PASSED", "t_prestart": "PASSED", "t_init_term": "PASSED",
        "t_filters_parallel": "All Parallel Filters tests passed",
        "t_bigio": "Read Testing Dataset4", "t_pflush1": "PASSED", "t_pflush2": "PASSED",
        "t_cache": "metadata cache tests finished with no failures",
        "t_cache_image": "metadata cache image tests finished with no failures",
        "t_shapesame": "Shape Same tests finished with no errors"}
HDF5_RANKS = {"t_pread": 3, "t_cache": 3}  # the least that they take; others have 2


def hdf5(site):
    installed("mpich", "libhdf5-mpich-dev")
    folder = source("libhdf5-mpich-dev", "src", "test", "testpar")
    with open(folder + "/test/H5srcdir_str.h", "w") as file:
        file.write('static const char *config_srcdir = ".";\n')
    flags = ["-D_GNU_SOURCE", "-DNDEBUG", *run("pkg-config", "--cflags", "hdf5-mpich").split(), "-Isrc", "-Itest"]
    # The tests call functions that only the static library shows.
    archive = run("pkg-config", "--libs-only-L", "hdf5-mpich").split()[0][2:] + "/libhdf5.a"
    with open(os.path.dirname(archive) + "/libhdf5.settings") as settings:
        libraries = re.search(r"Extra libraries:(.*)", settings.read())[1].split()

    def program(name):
        helpers = ["h5test", "testframe", *(["cache_common", "genall5"] if name == "t_cache_image" else [])]
        objects = [compiled(helper + ".o", "-c", *flags, f"test/{helper}.c", cwd=folder) for helper in helpers]
        files = [f"testpar/{one}.c" for one in (TESTPHDF5.split() if name == "testphdf5" else [name])]
        return compiled(name, *flags, *files, *objects, archive, *libraries, cwd=folder)

    def step(name):
        if name == "t_cache_image":  # it starts itself from its working directory
            os.symlink(program(name), f"{site.mounts[0]}/hdf5/{name}")
        said = mpi(site.mounts, HDF5_RANKS.get(name, 2), program(name), folder="hdf5",
                   fails=name == "t_pflush1")  # it plays a crash
        check(HDF5[name] in said and not re.search("FAILED|ERROR|Need at least", said), said[-3000:])

    os.makedirs(site.mounts[0] + "/hdf5", exist_ok=True)  # t_prestart and t_pflush2 read what the step before has left
    for name in HDF5:
        yield name, lambda: step(name)
