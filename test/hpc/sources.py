# SPDX-License-Identifier: MIT
"""Source packages of the distribution, unpacked below the build folder, and what is compiled from them.

Nothing is installed, and the machine's lists of packages stay as they are: apt gets lists of its own for sources.
"""
import glob
import os
import shutil
import tempfile

from cluster import BUILD, check, run

TOP = os.path.join(BUILD, "hpc")
LONG = 1800


class Lacking(Exception):
    """Something that the part needs is not on this machine: it is skipped."""


def installed(*packages):
    if not shutil.which("dpkg-query"):
        raise Lacking("this part takes its programs from the packages of Debian or Ubuntu")
    for package in packages:
        if "ok installed" not in run("dpkg-query", "-W", "-f", "${Status}", package, ok=None):
            raise Lacking(f"apt-get install {' '.join(packages)} (or: ./dev deps hpc)")


def apt_env():
    """An environment in which apt-get has the sources of the distribution's own repositories."""
    home = os.path.join(TOP, "apt")
    env = {**os.environ, "APT_CONFIG": home + "/apt.conf"}
    if not (os.path.exists(home + "/updated") and os.path.exists(env["APT_CONFIG"])):
        for name in ("lists/partial", "cache", "none"):
            os.makedirs(f"{home}/{name}", exist_ok=True)
        rows = run("apt-get", "indextargets", "--format", "$(ORIGIN) $(REPO_URI) $(RELEASE) $(COMPONENT)")
        lines = {"deb-src " + row.split(" ", 1)[1] for row in rows.splitlines() if row.split()[0] in ("Debian", "Ubuntu")}
        check(lines, "apt knows no repository of the distribution: apt-get update")
        with open(home + "/sources.list", "w") as file:
            file.write("\n".join(sorted(lines)) + "\n")
        with open(env["APT_CONFIG"], "w") as file:
            for name, value in (("Etc::SourceList", "sources.list"), ("Etc::SourceParts", "none"), ("State::Lists", "lists"), ("Cache", "cache")):
                print(f'Dir::{name} "{home}/{value}";', file=file)
        run("apt-get", "update", env=env, timeout=LONG)
        open(home + "/updated", "w").close()
    return env


def source(package, *members):
    """The folder with the upstream source of an installed package; of members only, if there are any."""
    name, version = run("dpkg-query", "-W", "-f", "${source:Package} ${source:Version}", package).split()
    folder = os.path.join(TOP, f"{name}-{version.replace(':', '_')}")
    if not os.path.isdir(folder):
        print(f"      fetching the source of {name} {version}", flush=True)
        os.makedirs(TOP, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=TOP) as work:
            run("apt-get", "source", "--download-only", f"{name}={version}", cwd=work, env=apt_env(), timeout=LONG)
            archive, = (one for one in glob.glob(work + "/*.orig.tar.*") if not one.endswith(".asc"))
            os.mkdir(work + "/tree")
            run("tar", "-xf", archive, "-C", work + "/tree", "--strip-components=1", "--wildcards",
                *(f"*/{member}/*" for member in members), timeout=LONG)
            os.rename(work + "/tree", folder)
    return folder


def compiled(target, *words, cwd):
    """Compile somebody else's MPI test, once, and as cheaply as can be."""
    path = os.path.join(cwd, target)
    if not os.path.exists(path):
        run("nice", "mpicc.mpich", "-O0", "-w", "-o", path, *words, cwd=cwd, timeout=LONG)
    return path
