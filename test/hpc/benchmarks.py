# SPDX-License-Identifier: MIT
"""The engine for fio, the backend for ior and mdtest, and the recipe for IO500.

The library writes, and a mount verifies, and the other way round. So an engine that does nothing cannot pass.
"""
import json
import os
import re
import shlex
import shutil
import subprocess

from cluster import BUILD, ROOT, check, run
from parallel import MPI_ENV, launcher, mpi
from sources import LONG, TOP, Lacking, apt_env, installed, source
import pages  # cluster has put its folder on the path

LIB, MIB = BUILD + "/src/lib", 1 << 20
IO500_SECONDS = int(os.environ.get("CLAUDEFS_IO500_SECONDS", 1))


def typed(demo, script, changes, **options):
    """What an example prints. changes: what this machine has for a word of the page, beside the cluster's address."""
    changes = {"10.0.0.1:7400": demo.status()["nodes"][0]["addr"], **changes}
    script = re.sub("|".join(map(re.escape, changes)), lambda word: changes[word[0]], script)
    return run("sh", "-ec", script, timeout=LONG, **options)


def fio_example(demo):
    """In a folder that has what the reader has."""
    installed("dpkg-dev")
    commands = pages.commands_of("contrib/fio/README.md", "test/hpc/benchmarks.py")
    os.symlink(ROOT + "/contrib", demo.scratch + "/contrib")
    env = {**apt_env(), "PKG_CONFIG_PATH": BUILD + "/meson-uninstalled", "CPATH": ROOT + "/include",
           "LIBRARY_PATH": LIB, "LD_LIBRARY_PATH": LIB}
    said = typed(demo, "\n".join(commands), {}, cwd=demo.scratch, env=env)
    check(re.search(r"READ: .* io=1024MiB", said), said)
    check(os.path.getsize(demo.mnt + "/test.0.0") == 1024 * MIB, "the mount has fio's file")
    os.unlink(demo.mnt + "/test.0.0")


def fio(site):
    installed("fio")
    demo, engine = site.demo, TOP + "/claudefs-fio.so"
    run("nice", ROOT + "/contrib/fio/build", source("fio"), engine, "-Werror", "-I", ROOT + "/include", "-L", LIB,
        "-lclaudefs", f"-Wl,-rpath,{LIB}", timeout=LONG)
    os.mkdir(demo.mnt + "/fio")
    ours = [f"--ioengine=external:{engine}", f"--cfs_cluster={demo.dir}", "--cfs_root=/fio"]
    kernels = ["--ioengine=psync", f"--directory={demo.mnt}/fio"]

    def job(way, name, options):
        said = run("fio", "--output-format=json", f"--name={name}", *way, "--verify_state_save=0", "--group_reporting",
                   *options.split(), cwd=demo.scratch, timeout=600)
        return json.loads(said[said.index("{"):])["jobs"][0]

    def refused(way, options, why):
        done = subprocess.run(["fio", "--name=refused", *way, *options.split()], capture_output=True, text=True,
                              cwd=demo.scratch, timeout=600, check=False)
        check(done.returncode == 1 and why in done.stdout + done.stderr, f"{options}: {done}")

    def crosswise(name, options):
        options += " --size=8m --rw=randwrite --verify=crc32c"
        for number, (writer, reader) in enumerate(((ours, kernels), (kernels, ours))):
            wrote = job(writer, f"{name}{number}", options + " --do_verify=0")["write"]
            read = job(reader, f"{name}{number}", options + " --verify_only")["read"]
            check(wrote["io_bytes"] == read["io_bytes"] >= 8 * MIB, f"wrote {wrote['io_bytes']}, read {read['io_bytes']}")
        with open(f"{demo.mnt}/fio/{name}1.0.0", "r+b") as file:
            file.seek(MIB + 1000)
            file.write(b"damage")
        refused(ours, f"{options} --verify_only --verify_state_save=0 --filename={name}1.0.0 --numjobs=1", "verify")

    def reads():
        figures = []
        for depth in (1, 16):
            done = job(ours, "reads", f"--filename=shared --size=16m --numjobs=2 --rw=randread --iodepth={depth}")
            check(done["read"]["io_bytes"] == 32 * MIB and done["read"]["clat_ns"]["mean"] > 5000, "bytes and latency")
            check(depth == 1 or done["iodepth_level"]["16"] > 50, f"the ring is full: {done['iodepth_level']}")
            figures.append(f"{done['read']['iops']:.0f}/s at depth {depth}")
        check(os.stat(demo.mnt + "/fio/shared").st_blocks * 512 >= 16 * MIB, "the file was filled")
        check(job(ours, "whole", "--filename=shared --bs=8m --rw=read")["read"]["io_bytes"] == 16 * MIB, "its own size")
        job(ours, "trim", "--filename=shared --bs=1m --rw=trim --iodepth=4")
        with open(demo.mnt + "/fio/shared", "rb") as file:
            check(not any(file.read()), "a trim leaves zeroes")
        job(ours, "gone", "--filename=shared --bs=1m --rw=read --unlink=1")
        check(not os.path.exists(demo.mnt + "/fio/shared"), "unlink=1")
        return "two jobs, random 4 KiB: " + ", ".join(figures)

    def refusals():
        refused(ours, "--size=1m --cfs_key=/dev/null", "key")
        refused(ours, "--size=1m --cfs_root=/absent", "cannot begin at /absent")
        refused(ours, "--size=16m --bs=8m --iodepth=2", "4 MiB at most")
        refused(ours, "--size=1m --rw=write --filename=absent/file", "cannot open absent/file")
        refused(ours, "--filename=absent", "cannot find the size of absent")

    yield "sync", lambda: crosswise("sync", "--bs=16k --fsync=100")
    yield "ring", lambda: crosswise("ring", "--bs=16k --iodepth=16 --iodepth_batch=4 --numjobs=2 --fdatasync=100")
    yield "threads", lambda: crosswise("threads", "--bs=256k --iodepth=4 --numjobs=2 --thread --end_fsync=1")
    yield "relaxed", lambda: job(ours, "relaxed", "--size=4m --rw=randrw --verify=crc32c --iodepth=8 --cfs_no_times=1 "
                                                  "--cfs_stale_ms=500 --create_serialize=0") and None
    yield "reads", reads
    yield "refusals", refusals
    yield "example", lambda: fio_example(demo)


def found(name):
    """The distribution has no package of these programs, so they are the user's."""
    installed("mpich")
    path = shutil.which(name)
    if not path:
        raise Lacking(f"there is no {name} in PATH (see contrib/ior/README.md)")
    return path


def ior(site):
    demo, program, mdtest = site.demo, found("ior"), found("mdtest")
    ours = ["-a", "CLAUDEFS", f"--claudefs.cluster={demo.dir}", f"--claudefs.prefix={demo.mnt}"]
    kernels = ["-a", "POSIX"]

    def crosswise(name, options):
        for number, (writer, reader) in enumerate(((ours, kernels), (kernels, ours))):
            common = [*options.split(), "-G", 27, "-k", "-o", f"{demo.mnt}/{name}{number}"]
            mpi(site.mounts, 2, program, *writer, *common, "-w", "-e")
            said = mpi(site.mounts, 2, program, *reader, *common, "-r", "-R", "-C")
            check(re.search(r"^read +[\d.]+", said, re.M) and "WARNING" not in said, said)

    def names(*more):
        top = f"{demo.mnt}/mdtest{len(more)}"
        common = ["-n", 100, "-z", 1, "-b", 3, "-w", 3901, "-e", 3901, "-G", 27, "-N", 1, "-d", top]
        mpi(site.mounts, 2, mdtest, *ours, *more, *common, "-C", "-Y")
        sizes = [os.path.getsize(f"{folder}/{name}") for folder, _, files in os.walk(top) for name in files]
        check(sizes == [3901] * 200, f"the mount has {len(sizes)} files")
        said = mpi(site.mounts, 2, mdtest, *ours, *more, *common, "-T", "-E", "-X", "-r", "-Y")
        check("WARNING" not in said and not any(files for _, _, files in os.walk(top)), said)
        return re.search(r"File stat +([\d]+)", said)[1] + " stats/s"

    def example():
        command, = pages.commands_of("contrib/ior/README.md", "test/hpc/benchmarks.py")
        os.mkdir(demo.mnt + "/scratch")
        said = typed(demo, command, {"mpiexec": shlex.join(launcher())}, cwd=demo.scratch, env=MPI_ENV)
        rates = dict(re.findall(r"^(write|read) +([\d.]+)", said, re.M))
        check(len(rates) == 2 and re.search(r"aggregate filesize *: 8 GiB", said) and "WARNING" not in said, said)
        return f"MiB/s: {rates}"

    yield "easy", lambda: crosswise("easy", "-F -t 1m -b 16m")
    yield "hard", lambda: crosswise("hard", "-t 47008 -b 47008 -s 100")
    yield "mdtest", names
    yield "mdtest-relaxed", lambda: names("--claudefs.stale-ms=1000", "--claudefs.no-times")
    yield "example", example


def io500(site):
    """The examples of its page, with two ranks and short phases.

    Each rank has a mount of its own, as on two machines. So nobody reads from the cache that he has filled."""
    demo = site.demo
    found("io500")
    by_mount, by_library = pages.commands_of("contrib/io500/README.md", "test/hpc/benchmarks.py")
    own_mount = ["unshare", "--mount", "sh", "-ec",
                 f'[ $PMI_RANK = 0 ] || mount --bind {site.mounts[1]} {demo.mnt}; exec "$0" "$@"']
    changes = {"contrib/io500/run": f"{ROOT}/contrib/io500/run --seconds {IO500_SECONDS}", "/mnt/cfs": demo.mnt,
               "mpiexec -n 64": shlex.join([*launcher(), "-n", "2", *own_mount])}

    def recipe(command):
        said = typed(demo, command, changes, cwd=demo.scratch, env=MPI_ENV)
        phases = dict(re.findall(r"^\[RESULT\] +(\S+) +([\d.]+)", said, re.M))
        check(len(phases) >= 12 and all(map(float, phases.values())) and "[SCORE ]" in said, said)
        check(not re.search(r"^ERROR(?! INVALID)", said, re.M), said)  # the run is too short to be valid
        return "\n".join([f"load {os.getloadavg()[0]:.1f}", *re.findall(r"^\[.*", said, re.M)])

    yield "mount", lambda: recipe(by_mount)
    yield "library", lambda: recipe(by_library)
