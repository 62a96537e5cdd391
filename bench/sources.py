# SPDX-License-Identifier: MIT
"""What the rows of programs in bench.py work on: a tree of small files, its repository, and packages of npm.

All is made from a fixed seed. The sizes are those of source code: half of the files are below 2.5 KiB, a third is above
4 KiB, one in a hundred above 40 KiB.
"""
import io
import json
import os
import random
import subprocess
import tarfile

PACKAGES, FILES_OF_A_PACKAGE, FILES_OF_A_FOLDER = 150, 30, 12
GIT = ["git", "-c", "user.name=bench", "-c", "user.email=bench@example.org", "-c", "gc.auto=0"]


def text(chance):
    size = min(int(chance.lognormvariate(7.8, 1.2)), 256 << 10)
    return chance.randbytes(size // 2 + 1).hex().encode()[:size]


def make_tree(top, files):
    chance = random.Random(1)
    folders = [top]
    os.mkdir(top)
    for number in range(files):
        if number % FILES_OF_A_FOLDER == 0:
            folders.append(os.path.join(chance.choice(folders), f"d{len(folders)}"))
            os.mkdir(folders[-1])
        with open(os.path.join(folders[-1], f"file{number}.c"), "wb") as file:
            file.write(text(chance))


def make_repository(path, tree):
    subprocess.run([*GIT, "init", "-q", "--bare", "-b", "main", path], check=True)
    for command in (["--work-tree", tree, "add", "."], ["--work-tree", tree, "commit", "-q", "-m", "all"],
                    ["repack", "-a", "-d", "-q"]):
        subprocess.run([*GIT, "--git-dir", path, *command], check=True, cwd=tree)


def make_packages(folder):
    """Returns the package.json of a project that needs them all."""
    chance = random.Random(2)
    os.mkdir(folder)
    needs = {}
    for number in range(PACKAGES):
        name = f"package{number}"
        files = {f"lib/part{i % 3}/file{i}.js": text(chance) for i in range(FILES_OF_A_PACKAGE - 1)}
        files["package.json"] = json.dumps({"name": name, "version": "1.0.0"}).encode()
        needs[name] = f"file:{folder}/{name}.tgz"
        with tarfile.open(f"{folder}/{name}.tgz", "w:gz", compresslevel=1) as archive:
            for path, data in files.items():
                member = tarfile.TarInfo(f"package/{path}")
                member.size = len(data)
                archive.addfile(member, io.BytesIO(data))
    return json.dumps({"name": "project", "version": "1.0.0", "dependencies": needs})
