# SPDX-License-Identifier: MIT
"""ClaudeFS for fsspec: claudefs:///PATH, or claudefs://HOST:PORT/PATH."""
import contextlib
import datetime
import glob
import io
import posixpath
import re
import stat as kinds

import fsspec

from . import connect

_URL = re.compile(r"claudefs://(?P<cluster>[^/]*:\d+(?=/|$))?(?P<path>.*)", re.S)


class ClaudeFileSystem(fsspec.AbstractFileSystem):
    """The arguments are those of claudefs.connect. With auto_mkdir, the directories of a new file are made, too.

    That is the default, since Zarr 3 expects it of every store that is not local.
    """

    protocol = "claudefs"
    root_marker = "/"

    def __init__(self, cluster=None, *, key=None, root=None, connect_timeout=10, io_timeout=60, times=True, stale=False,
                 stale_seconds=1, auto_mkdir=True, **options):
        super().__init__(**options)
        self.auto_mkdir = auto_mkdir
        self.connection = connect(cluster, key=key, root=root, connect_timeout=connect_timeout, io_timeout=io_timeout,
                                  times=times, stale=stale, stale_seconds=stale_seconds)

    @classmethod
    def _strip_protocol(cls, path):
        if isinstance(path, list):
            return [cls._strip_protocol(one) for one in path]
        path = fsspec.utils.stringify_path(path)
        url = _URL.fullmatch(path)
        return "/" + (url["path"] if url else path).strip("/")

    @staticmethod
    def _get_kwargs_from_urls(path):
        url = _URL.fullmatch(path)
        return {"cluster": url["cluster"]} if url and url["cluster"] else {}

    def _describe(self, path, stat):
        """A symbolic link is described by its target, if it has one."""
        is_link = kinds.S_ISLNK(stat.st_mode)
        if is_link:
            with contextlib.suppress(OSError):
                stat = self.connection.stat(path)
        kind = "directory" if kinds.S_ISDIR(stat.st_mode) else "file" if kinds.S_ISREG(stat.st_mode) else "other"
        return {"name": path, "size": stat.st_size, "type": kind, "islink": is_link, "mode": stat.st_mode,
                "uid": stat.st_uid, "gid": stat.st_gid, "ino": stat.st_ino, "mtime": stat.st_mtime_ns / 1e9,
                "created": stat.st_birthtime_ns / 1e9}

    def info(self, path, **_):
        path = self._strip_protocol(path)
        return self._describe(path, self.connection.stat(path, follow_symlinks=False))

    def ls(self, path, detail=True, **_):
        path = self._strip_protocol(path)
        try:
            rows = [self._describe(posixpath.join(path, name), stat) for name, stat in self.connection.scandir(path)]
        except NotADirectoryError:
            rows = [self.info(path)]
        return rows if detail else sorted(row["name"] for row in rows)

    def created(self, path):
        return datetime.datetime.fromtimestamp(self.info(path)["created"], datetime.timezone.utc)

    def modified(self, path):
        return datetime.datetime.fromtimestamp(self.info(path)["mtime"], datetime.timezone.utc)

    def mkdir(self, path, create_parents=True, **_):
        path = self._strip_protocol(path)
        try:
            self.connection.mkdir(path)
        except FileNotFoundError:
            if not create_parents or path == "/":
                raise
            self.makedirs(self._parent(path), exist_ok=True)
            self.connection.mkdir(path)

    def makedirs(self, path, exist_ok=False):
        try:
            self.mkdir(path)
        except FileExistsError:
            if not exist_ok or not self.isdir(path):
                raise

    def rmdir(self, path):
        self.connection.rmdir(self._strip_protocol(path))

    def rm_file(self, path):
        self.connection.unlink(self._strip_protocol(path))

    def _remove(self, path, is_dir):
        if not is_dir:
            self.connection.unlink(path)
            return
        for name, stat in list(self.connection.scandir(path)):
            self._remove(posixpath.join(path, name), kinds.S_ISDIR(stat.st_mode))
        self.connection.rmdir(path)

    def rm(self, path, recursive=False, maxdepth=None):
        """It does not follow symbolic links, as fsspec's own walk would."""
        if maxdepth is not None:
            raise ValueError("claudefs removes whole trees only: leave maxdepth out")
        for one in self.expand_path(path):
            self._remove(one, recursive and kinds.S_ISDIR(self.connection.stat(one, follow_symlinks=False).st_mode))

    def _new_name(self, path):
        path = self._strip_protocol(path)
        if self.auto_mkdir:
            self.makedirs(self._parent(path), exist_ok=True)
        return path

    def mv(self, path1, path2, **_):
        """One atomic rename for each source. Lists, patterns and a target that is a directory count as for copy."""
        if isinstance(path2, list):
            if not isinstance(path1, list) or len(path1) != len(path2):
                raise ValueError("a list of targets needs as many sources")
            pairs = zip(self._strip_protocol(path1), path2)
        else:
            many = isinstance(path1, list) or (glob.has_magic(self._strip_protocol(path1)) and not self.exists(path1))
            into = many or fsspec.utils.stringify_path(path2).endswith("/") or self.isdir(path2)
            target = self._strip_protocol(path2)
            pairs = [(one, posixpath.join(target, posixpath.basename(one)) if into else target)
                     for one in (self.expand_path(path1) if many else [self._strip_protocol(path1)])]
        for source, target in pairs:
            self.connection.rename(source, self._new_name(target))

    def cp_file(self, path1, path2, **_):
        if self.isdir(path1):
            self.makedirs(path2, exist_ok=True)
        else:
            self.connection.copyfile(self._strip_protocol(path1), self._new_name(path2))

    def cat_file(self, path, start=None, end=None, **_):
        with self.connection.open(self._strip_protocol(path), "rb", 0) as file:
            start, end, _step = slice(start, end).indices(file.stat().st_size)
            if start:
                file.seek(start)
            return io.BufferedReader(file, 1).read(max(end - start, 0))  # it reads into the bytes that it returns

    def _open(self, path, mode="rb", block_size=None, autocommit=True, **_):
        if not autocommit:
            raise io.UnsupportedOperation("claudefs has no transactions: write another name, and then mv")
        reads = mode.startswith("r")
        file = self.connection.open(path if reads else self._new_name(path), mode, block_size or -1)
        if reads:
            file.size = file.raw.stat().st_size  # fsspec's callers look at it
        return file


fsspec.register_implementation(ClaudeFileSystem.protocol, ClaudeFileSystem, clobber=True)
