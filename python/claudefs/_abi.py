# SPDX-License-Identifier: MIT
"""The part of claudefs.h that this package uses."""
import ctypes
from ctypes import POINTER, Structure, c_char, c_char_p, c_int, c_int64, c_size_t, c_uint32, c_uint64, c_void_p

try:
    lib = ctypes.CDLL("libclaudefs.so.0")
except OSError as error:
    raise ImportError(f"{error}: install the package libclaudefs0, or put build/src/lib of a source tree in LD_LIBRARY_PATH") from None

NOTIMES, STALE = 0x4, 0x8
O_NOTIMES, O_STALE = 1 << 32, 1 << 33
IO_MAX, OP_READ = 4 << 20, 1


class Options(Structure):
    _fields_ = [("size", c_uint32), ("flags", c_uint32), ("key", c_char_p), ("root", c_char_p), ("name", c_char_p),
                ("connect_timeout_ms", c_uint32), ("io_timeout_ms", c_uint32), ("uid", c_uint32), ("gid", c_uint32),
                ("groups", c_void_p), ("group_count", c_size_t), ("log", c_void_p), ("log_context", c_void_p),
                ("stale_ms", c_uint32), ("reserved", c_uint32)]


class Time(Structure):
    _fields_ = [("s", c_int64), ("ns", c_int64)]


class Stat(Structure):
    _fields_ = [("ino", c_uint64), ("size", c_uint64), ("blocks", c_uint64), ("rdev", c_uint64), ("mode", c_uint32),
                ("nlink", c_uint32), ("uid", c_uint32), ("gid", c_uint32), ("atime", Time), ("mtime", Time),
                ("ctime", Time), ("btime", Time), ("reserved", c_uint64 * 6)]


class Dirent(Structure):
    _fields_ = [("stat", Stat), ("next", c_int64), ("name", c_char * 256)]


class Request(Structure):
    _fields_ = [("op", c_uint32), ("fd", c_int), ("tag", c_uint64), ("data", c_void_p), ("bytes", c_uint64),
                ("offset", c_int64), ("path", c_char_p), ("flags", c_uint64), ("mode", c_uint32), ("buffer", c_uint32),
                ("reserved", c_uint64 * 2)]


class Completion(Structure):
    _fields_ = [("tag", c_uint64), ("result", c_int64), ("reserved", c_uint64 * 2)]


lib.cfs_connect.argtypes = [c_char_p, POINTER(Options), POINTER(c_void_p)]
lib.cfs_connect_error.restype = c_char_p

# The result, and the arguments behind the connection or the ring.
for _name, (_result, *_arguments) in {
    "disconnect": (c_int,),
    "open": (c_int, c_char_p, c_uint64, c_uint32),
    "opendir": (c_int, c_char_p),
    "close": (c_int, c_int),
    "read": (c_int64, c_int, c_void_p, c_size_t),
    "write": (c_int64, c_int, c_void_p, c_size_t),
    "pread": (c_int64, c_int, c_void_p, c_size_t, c_int64),
    "pwrite": (c_int64, c_int, c_void_p, c_size_t, c_int64),
    "lseek": (c_int64, c_int, c_int64, c_int),
    "fsync": (c_int, c_int),
    "ftruncate": (c_int, c_int, c_int64),
    "copy_range": (c_int64, c_int, c_int64, c_int, c_int64, c_size_t),
    "stat": (c_int, c_char_p, POINTER(Stat)),
    "lstat": (c_int, c_char_p, POINTER(Stat)),
    "fstat": (c_int, c_int, POINTER(Stat)),
    "chmod": (c_int, c_char_p, c_uint32),
    "readdir": (c_int, c_int, POINTER(Dirent), c_int),
    "mkdir": (c_int, c_char_p, c_uint32),
    "rmdir": (c_int, c_char_p),
    "unlink": (c_int, c_char_p),
    "rename": (c_int, c_char_p, c_char_p, c_uint32),
    "symlink": (c_int, c_char_p, c_char_p),
    "readlink": (c_int, c_char_p, c_char_p, c_size_t),
    "ring_new": (c_int, c_uint32, c_uint32, POINTER(c_void_p)),
    "ring_free": (c_int,),
    "ring_register": (c_int, c_void_p, c_size_t, c_uint32),
    "ring_submit": (c_int, POINTER(Request), c_int),
    "ring_reap": (c_int, POINTER(Completion), c_int, c_int, c_int),
}.items():
    _function = getattr(lib, "cfs_" + _name)
    _function.restype, _function.argtypes = _result, [c_void_p, *_arguments]
