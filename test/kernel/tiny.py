# SPDX-License-Identifier: MIT
"""A FUSE file system with one file, which gives the kernel every chance to be coherent.

Names and attributes are valid for no time, unless a scene says so. Each answer has the truth of its moment. A change "by another mount" has the
kernel forget all that it has of the file. So whatever old or wrong thing a program gets, it gets without asking.

The test is the daemon: requests are served only while it waits for a call. Calls run in threads of their own.
"""
import collections
import concurrent.futures
import ctypes
import errno
import os
import select
import stat
import struct
import tempfile
import threading
import time

ROOT, FILE = 1, 2
OPCODES = {1: "LOOKUP", 2: "FORGET", 3: "GETATTR", 4: "SETATTR", 9: "MKDIR", 10: "UNLINK", 11: "RMDIR", 12: "RENAME", 14: "OPEN",
           15: "READ", 16: "WRITE", 18: "RELEASE", 22: "GETXATTR", 25: "FLUSH", 26: "INIT", 32: "SETLK", 35: "CREATE", 42: "BATCH_FORGET", 43: "FALLOCATE", 45: "RENAME2",
           47: "COPY_FILE_RANGE", 50: "SYNCFS"}
ASYNC_READ, BIG_WRITES, AUTO_INVAL_DATA, POSIX_ACL, HANDLE_KILLPRIV_V2 = 1 << 0, 1 << 5, 1 << 12, 1 << 20, 1 << 28
POSIX_LOCKS, INIT_EXT, OVER_IO_URING = 1 << 1, 1 << 30, 1 << 41
DIRECT_IO, KEEP_CACHE = 1, 2
INVAL_INODE, INVAL_ENTRY, STORE = 2, 3, 4
MNT_DETACH = 2
PATIENCE_S = 30

libc = ctypes.CDLL(None, use_errno=True)
Request = collections.namedtuple("Request", "name unique node body")


class Tiny:
    def __init__(self, content, checks_rights=True):
        self.content, self.owner, self.changes = bytearray(content), 0, 1
        self.kind, self.mode = stat.S_IFREG, 0o666
        self.open_flags = KEEP_CACHE
        self.init_flags = 0  # further ones
        self.name_s = self.attr_s = 0  # for how long names and attributes are valid
        self.directories = {}  # name: node, in every directory; all other names lead to the file
        self.errors = {}  # name of a request: its errno
        self.seen = []  # all requests
        self.holds = lambda request: False  # such a request stays without an answer
        self.held = []
        self.top = tempfile.mkdtemp(prefix="claudefs-tiny-")
        self.path = f"{self.top}/file"
        self.device = os.open("/dev/fuse", os.O_RDWR | os.O_NONBLOCK)
        options = f"fd={self.device},rootmode=40000,user_id=0,group_id=0,allow_other" + ",default_permissions" * checks_rights
        if libc.mount(b"tiny", self.top.encode(), b"fuse", ctypes.c_ulong(0), options.encode()) != 0:
            raise OSError(ctypes.get_errno(), "mount")

    def close(self):
        os.close(self.device)  # all calls end
        libc.umount2(self.top.encode(), MNT_DETACH)
        os.rmdir(self.top)

    # ---- the daemon

    def attributes(self, node):
        mode, size = (stat.S_IFDIR | 0o777, 0) if node != FILE else (self.kind | self.mode, len(self.content))
        return struct.pack("6Q10I", node, size, 0, 0, self.changes, self.changes, 0, 0, 0, mode, 1, self.owner, 0, 0, 4096, 0)

    def answer_to(self, request):
        """Its bytes, or an errno."""
        if request.name in self.errors:
            return self.errors[request.name]
        if request.name == "INIT":
            flags = ASYNC_READ | BIG_WRITES | AUTO_INVAL_DATA | HANDLE_KILLPRIV_V2 | self.init_flags
            low, high = flags & 0xffffffff | (INIT_EXT if flags >> 32 else 0), flags >> 32
            return struct.pack("4I2H2I2HI", 7, 34, 0, low, 16, 12, 1 << 16, 1, 0, 0, high).ljust(64, b"\0")  # no reading ahead
        if request.name == "LOOKUP":
            node = self.directories.get(request.body.rstrip(b"\0").decode(), FILE)
            return struct.pack("4Q2I", node, 0, self.name_s, self.attr_s, 0, 0) + self.attributes(node)
        if request.name in ("GETATTR", "SETATTR"):
            return struct.pack("2Q", self.attr_s, 0) + self.attributes(request.node)
        if request.name == "OPEN":
            return struct.pack("Q2I", 1, self.open_flags, 0)
        if request.name == "READ":
            _, offset, size = struct.unpack_from("2QI", request.body)
            return bytes(self.content[offset:offset + size])
        if request.name == "WRITE":
            _, offset, size, _, _, flags = struct.unpack_from("2Q2IQI", request.body)
            self.put(len(self.content) if flags & os.O_APPEND else offset, request.body[40:])
            return struct.pack("2I", size, 0)
        return {"FLUSH": b"", "RELEASE": b"", "FALLOCATE": b"", "RMDIR": b"", "SETLK": b"", "GETXATTR": errno.ENODATA}.get(request.name, errno.ENOSYS)

    def answer(self, request):
        answer = self.answer_to(request)
        error, body = (-answer, b"") if isinstance(answer, int) else (0, answer)
        os.write(self.device, struct.pack("IiQ", 16 + len(body), error, request.unique) + body)

    def serve_until(self, is_so):
        end = time.monotonic() + PATIENCE_S
        while not is_so():
            if time.monotonic() > end:
                raise TimeoutError("the kernel does not get there")
            if not select.select([self.device], [], [], 0.001)[0]:
                continue
            message = os.read(self.device, 1 << 18)
            _, opcode, unique, node = struct.unpack_from("2I2Q", message)
            request = Request(OPCODES.get(opcode, opcode), unique, node, message[40:])
            if request.name in ("FORGET", "BATCH_FORGET"):
                continue
            self.seen.append(request)
            if self.holds(request):
                self.held.append(request)
            else:
                self.answer(request)

    def count(self, name):
        """Of the requests so far."""
        return sum(request.name == name for request in self.seen)

    def start_notice(self, code, body):
        return self.start(os.write, self.device, struct.pack("IiQ", 16 + len(body), code, 0) + body)

    def notify(self, code, body):
        self.end(self.start_notice(code, body))

    def put(self, offset, data):
        self.content = self.content.ljust(offset, b"\0")
        self.content[offset:offset + len(data)] = data

    def forget(self, offset=0, size=0):
        """The kernel forgets the attributes, and these pages; size 0: all from there on."""
        self.notify(INVAL_INODE, struct.pack("Qqq", FILE, offset, size))

    def other_writes(self, offset, data):
        self.put(offset, data)
        self.changes += 1
        self.forget()

    # ---- programs

    @staticmethod
    def start(work, *arguments):
        """A future. Its `thread` is the number of the thread that does the work."""
        future = concurrent.futures.Future()

        def run():
            try:
                future.set_result(work(*arguments))
            except OSError as error:
                future.set_exception(error)
        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        future.thread = thread.native_id
        return future

    def end(self, future):
        self.serve_until(future.done)
        return future.result()

    def call(self, work, *arguments):
        return self.end(self.start(work, *arguments))

    def open(self, flags=os.O_RDWR):
        return self.call(os.open, self.path, flags)

    def watch(self, work, *arguments):
        """What the call gives, or its errno, and the requests that it has made."""
        before = len(self.seen)
        try:
            result = self.call(work, *arguments)
        except OSError as error:
            result = errno.errorcode[error.errno]
        return result, self.seen[before:]
