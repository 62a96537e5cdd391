# SPDX-License-Identifier: MIT
"""The files of a ClaudeFS cluster, without a mount. Begin with connect(). libclaudefs(3) has the rules."""
import collections
import ctypes
import errno
import io
import os
import stat as kinds

from . import _abi

__all__ = ["Connection", "RawFile", "Stat", "connect"]

Stat = collections.namedtuple("Stat", "st_ino st_size st_blocks st_mode st_nlink st_uid st_gid "
                                      "st_atime_ns st_mtime_ns st_ctime_ns st_birthtime_ns")
_BUFFER_BYTES = 1 << 20  # each read asks a server
_OPEN_FLAGS = {"r": 0, "w": os.O_CREAT | os.O_TRUNC, "x": os.O_CREAT | os.O_EXCL, "a": os.O_CREAT | os.O_APPEND}


def _text(path):
    """C would end a text at a zero byte, and mean another file."""
    encoded = os.fsencode(path)
    if b"\0" in encoded:
        raise ValueError("embedded null byte")
    return encoded


def _offset(number):
    """ctypes would cut it to 64 bits without a word."""
    if not -1 << 63 <= number < 1 << 63:
        raise OverflowError(f"{number} is too large for an offset")
    return int(number)


def _stat_of(raw):
    times = (time.s * 10**9 + time.ns for time in (raw.atime, raw.mtime, raw.ctime, raw.btime))
    return Stat(raw.ino, raw.size, raw.blocks, raw.mode, raw.nlink, raw.uid, raw.gid, *times)


def _memory(buffer, to_change):
    """The address and size of a buffer. Only one that is read-only and not bytes is copied."""
    view = memoryview(buffer)
    if view.readonly and not to_change:
        return buffer if isinstance(buffer, bytes) else view.tobytes(), view.nbytes
    return (ctypes.c_char * view.nbytes).from_buffer(view), view.nbytes


def _checked(result, about):
    if result < 0:
        raise OSError(-result, os.strerror(-result), about)
    return result


class _Session:
    """A struct cfs. Each call and each file holds a reference, so it ends only after the last of them.

    In a cycle, Python finalizes objects in any order. So a session with descriptors stays until they are closed.
    """

    def __init__(self, pointer):
        self._pointer, self._disconnect = pointer, _abi.lib.cfs_disconnect
        self._fds, self._dropped = set(), False

    def __del__(self):
        self._dropped = True
        self._end_if_unused()

    def _end_if_unused(self):
        if self._dropped and not self._fds:
            pointer, self._pointer = self._pointer, None
            self._disconnect(pointer)

    def open(self, name, about, *arguments):
        fd = self.call(name, about, *arguments)
        self._fds.add(fd)
        return fd

    def close(self, about, fd):
        try:
            self.call("close", about, fd)
        finally:
            self._fds.discard(fd)
            self._end_if_unused()

    def call(self, name, about, *arguments):
        return _checked(getattr(_abi.lib, "cfs_" + name)(self._pointer, *arguments), about)

    def read_registered(self, about, fd, memory, size, offset):
        """As pread, by a ring that has registered the memory."""
        lib, ring, completion, done = _abi.lib, ctypes.c_void_p(), _abi.Completion(), 0
        self.call("ring_new", about, 1, 0, ring)
        try:
            number = _checked(lib.cfs_ring_register(ring, memory, size, 0), about)
            while done < size:
                request = _abi.Request(op=_abi.OP_READ, fd=fd, data=ctypes.addressof(memory) + done, buffer=number,
                                       bytes=min(size - done, _abi.IO_MAX), offset=_offset(offset + done))
                _checked(lib.cfs_ring_submit(ring, request, 1), about)
                while _checked(lib.cfs_ring_reap(ring, completion, 1, 1, -1), about) == 0:
                    continue
                done += _checked(completion.result, about)
                if completion.result < request.bytes:
                    break
            return done
        finally:
            lib.cfs_ring_free(ring)  # it waits for a read that is under way


class RawFile(io.RawIOBase):
    """An open file without a buffer. Connection.open makes it."""

    _session = None

    def __init__(self, session, path, mode, flags=0):
        self.name, self.mode = path, mode + "b"
        self._reads, self._writes = mode[0] == "r" or "+" in mode, mode != "r"
        access = os.O_RDWR if "+" in mode else os.O_RDONLY if self._reads else os.O_WRONLY
        self._fd = session.open("open", path, _text(path), access | _OPEN_FLAGS[mode[0]] | flags, 0o666)
        self._session = session
        if mode == "r" and kinds.S_ISDIR(self.stat().st_mode):
            self.close()
            raise OSError(errno.EISDIR, os.strerror(errno.EISDIR), path)
        if mode[0] == "a":
            self.seek(0, os.SEEK_END)

    def _call(self, name, *arguments):
        session = self._session
        if session is None:
            raise ValueError("I/O operation on closed file")
        return session.call(name, self.name, self._fd, *arguments)

    def readable(self):
        return self._reads

    def writable(self):
        return self._writes

    def seekable(self):
        return True

    def readinto(self, buffer):
        return self._call("read", *_memory(buffer, True))

    def readall(self):
        parts = [self.read(max(self.stat().st_size - self.tell(), 1))]
        while parts[-1]:
            parts.append(self.read(io.DEFAULT_BUFFER_SIZE))
        return b"".join(parts[:-1])

    def write(self, buffer):
        return self._call("write", *_memory(buffer, False))

    def pread_into(self, buffer, offset, *, direct=False):
        """Fill a writable, contiguous buffer such as a NumPy array. Returns the number of bytes.

        direct: servers on a fabric write into the buffer themselves. It must not be a mapping of a file on ClaudeFS.
        """
        memory, size = _memory(buffer, True)
        session = self._session
        if direct and size > 0 and session is not None:
            return session.read_registered(self.name, self._fd, memory, size, _offset(offset))
        return self._call("pread", memory, size, _offset(offset))

    def pwrite(self, buffer, offset):
        return self._call("pwrite", *_memory(buffer, False), _offset(offset))

    def seek(self, offset, whence=os.SEEK_SET):
        return self._call("lseek", _offset(offset), whence)

    def truncate(self, size=None):
        size = self.tell() if size is None else size
        self._call("ftruncate", _offset(size))
        return size

    def fsync(self):
        self._call("fsync")

    def stat(self):
        raw = _abi.Stat()
        self._call("fstat", raw)
        return _stat_of(raw)

    def close(self):
        session, self._session = self._session, None
        super().close()
        if session is not None:
            session.close(self.name, self._fd)


class _Buffered(io.BufferedIOBase):
    """A buffered file. NumPy before 1.25 takes a BufferedReader or BufferedWriter for a file of the kernel."""

    def __init__(self, file):
        self._file, self.raw, self.name, self.mode = file, file.raw, file.name, file.mode
        for name in ("read read1 readinto readinto1 readline peek write seek tell truncate flush close readable "
                     "writable seekable").split():
            if hasattr(file, name):
                setattr(self, name, getattr(file, name))

    @property
    def closed(self):
        return self._file.closed

    def __del__(self):
        """Our methods are the inner file's, and outlive us in open(...).read(). It closes by itself."""


class Connection:
    """A session with a cluster. Its methods do what those of the module os do. Any thread may call them."""

    def __init__(self, session):
        self._session = session

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        """The session ends when its last file has been closed."""
        self._session = None

    def _live(self):
        session = self._session
        if session is None:
            raise ValueError("the connection is closed")
        return session

    def _call(self, name, path, *arguments):
        return self._live().call(name, path, _text(path), *arguments)

    def open(self, path, mode="r", buffering=-1, encoding=None, errors=None, newline=None, *, times=True,
             stale=False):
        """As the built-in open. With buffering=0 it returns a RawFile.

        times=False is CFS_O_NOTIMES of cfs_open(3), and stale=True is CFS_O_STALE.
        """
        kind = mode.replace("b", "", 1) if "b" in mode else mode.replace("t", "", 1)
        if kind.removesuffix("+") not in _OPEN_FLAGS or (buffering == 0 and "b" not in mode):
            raise ValueError(f"invalid mode: {mode!r} with buffering={buffering}")
        raw = RawFile(self._live(), path, kind, (0 if times else _abi.O_NOTIMES) | (_abi.O_STALE if stale else 0))
        if buffering == 0:
            return raw
        buffered = io.BufferedRandom if "+" in kind else io.BufferedReader if kind == "r" else io.BufferedWriter
        file = buffered(raw, buffering if buffering > 1 else _BUFFER_BYTES)
        return _Buffered(file) if "b" in mode else io.TextIOWrapper(file, encoding, errors, newline, buffering == 1)

    def stat(self, path, follow_symlinks=True):
        raw = _abi.Stat()
        self._call("stat" if follow_symlinks else "lstat", path, raw)
        return _stat_of(raw)

    def scandir(self, path="/"):
        """Yields (name, Stat) for each entry. Symbolic links are not followed."""
        session, entries = self._live(), (_abi.Dirent * 256)()
        fd = session.open("opendir", path, _text(path))
        try:
            while count := session.call("readdir", path, fd, entries, len(entries)):
                yield from ((os.fsdecode(entry.name), _stat_of(entry.stat)) for entry in entries[:count])
        finally:
            session.close(path, fd)

    def listdir(self, path="/"):
        return [name for name, _ in self.scandir(path)]

    def mkdir(self, path, mode=0o777):
        self._call("mkdir", path, mode)

    def rmdir(self, path):
        self._call("rmdir", path)

    def unlink(self, path):
        self._call("unlink", path)

    def rename(self, source, target):
        self._call("rename", source, _text(target), 0)

    def chmod(self, path, mode):
        self._call("chmod", path, mode)

    def symlink(self, target, path):
        self._live().call("symlink", path, _text(target), _text(path))

    def readlink(self, path):
        target = ctypes.create_string_buffer(4096)
        self._call("readlink", path, target, len(target))
        return os.fsdecode(target.value)

    def copyfile(self, source, target):
        """The servers copy the bytes, and share blocks where they can."""
        with self.open(source, "rb", 0) as old:
            with self.open(target, "ab", 0) as found:
                if found.stat().st_ino == old.stat().st_ino:
                    raise OSError(errno.EINVAL, "source and target are the same file", target)
            with self.open(target, "wb", 0) as new:
                at = 0
                while copied := old._call("copy_range", at, new._fd, at, 1 << 40):
                    at += copied


def connect(cluster=None, *, key=None, root=None, connect_timeout=10, io_timeout=60, times=True, stale=False,
            stale_seconds=1):
    """Returns a Connection.

    cluster: "HOST:PORT,...", the directory of a demo or a server, or None for what this user has. key: the file of a
    key. root: the directory of the cluster at which paths begin. The timeouts are seconds.
    times=False: most overwrites change no times. stale=True: what is read may miss what others have done in the last
    stale_seconds. That bound also counts for open(stale=True). See cfs_connect(3).
    """
    def text(value):
        return None if value is None else _text(value)

    def ms(seconds):
        return int(max(1, min(seconds * 1000, 2**32 - 1)))

    options = _abi.Options(size=ctypes.sizeof(_abi.Options), key=text(key), root=text(root),
                           connect_timeout_ms=ms(connect_timeout), io_timeout_ms=ms(io_timeout),
                           flags=(0 if times else _abi.NOTIMES) | (_abi.STALE if stale else 0),
                           stale_ms=ms(stale_seconds))
    pointer = ctypes.c_void_p()
    result = _abi.lib.cfs_connect(text(cluster), options, pointer)
    if result < 0:
        raise OSError(-result, _abi.lib.cfs_connect_error().decode(errors="replace"))
    return Connection(_Session(pointer))
