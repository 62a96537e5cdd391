# SPDX-License-Identifier: MIT
"""XDR (RFC 4506) and ONC RPC (RFC 5531, 2203, 9289) for the tests of the NFS gateway.

All of it is written from the RFCs and shares nothing with the gateway: a mistake has to be made twice to pass.

A layout is a text such as "size:u64 names:opaque[] fh?". A field without a name is called as its type. Behind a type,
[] makes an array, ? an option, and * a list in which a boolean precedes each item. A structure is a tuple. So is a
union: it begins with its discriminant. The reader is strict: it refuses bytes that are left over, and dirty padding.
"""
import collections
import contextlib
import errno
import functools
import itertools
import os
import socket
import ssl
import struct
import threading

from cluster import Failure, check

PATIENCE_S = 40
LAST_FRAGMENT = 1 << 31
CALL, REPLY = 0, 1
AUTH_NONE, AUTH_SYS, RPCSEC_GSS, AUTH_TLS = 0, 1, 6, 7

# ---- XDR

Type = collections.namedtuple("Type", "put get")  # put(value) gives bytes, get(reader) a value
TYPES = {}


class Reader:
    def __init__(self, data):
        self.data, self.at = data, 0

    def take(self, count):
        end = self.at + count
        padded = end + -count % 4
        check(padded <= len(self.data), f"a message of {len(self.data)} bytes lacks {count} bytes at {self.at}")
        check(not any(self.data[end:padded]), f"the padding at {end} is not zero")
        taken, self.at = bytes(self.data[self.at:end]), padded
        return taken

    def get(self, name):
        return type_of(name).get(self)

    def rest(self):
        return self.take(len(self.data) - self.at)

    def end(self):
        check(self.at == len(self.data), f"a message of {len(self.data)} bytes has its end at {self.at}")


def number(code):
    form = struct.Struct(">" + code)
    return Type(form.pack, lambda reader: form.unpack(reader.take(form.size))[0])


def fixed(size):
    return Type(struct.Struct(f"{size}s").pack, lambda reader: reader.take(size))


def put_opaque(value):
    data = value.encode() if isinstance(value, str) else value
    return struct.pack(">I", len(data)) + data + bytes(-len(data) % 4)


def enum(names):
    """Its values are names. names: by number."""
    numbers = {name: value for value, name in names.items()}

    def get(reader):
        value = reader.get("u32")
        check(value in names, f"{value} is no value of the enum of {list(names.values())[:3]}")
        return names[value]
    return Type(lambda name: struct.pack(">I", numbers[name]), get)


def counted(text, first=0):
    return dict(enumerate(text.split(), first))


def get_list(reader, item):
    items = []
    while reader.get("bool"):
        items.append(reader.get(item))
    return items


@functools.cache
def type_of(name):
    if name.endswith("[]"):
        return Type(lambda items: put("u32", len(items)) + b"".join(put(name[:-2], item) for item in items),
                    lambda reader: [reader.get(name[:-2]) for _ in range(reader.get("u32"))])
    if name.endswith("?"):
        return Type(lambda item: put("bool", False) if item is None else put("bool", True) + put(name[:-1], item),
                    lambda reader: reader.get(name[:-1]) if reader.get("bool") else None)
    if name.endswith("*"):
        return Type(None, lambda reader: get_list(reader, name[:-1]))
    return TYPES[name]


def put(name, value):
    return type_of(name).put(value)


@functools.cache
def record(layout):
    fields = [(field.split(":")[0].rstrip("[]?*"), field.split(":")[-1]) for field in layout.split()]
    row = collections.namedtuple("Row", [name for name, _ in fields])
    return Type(lambda values: b"".join(put(kind, value) for (_, kind), value in zip(fields, values, strict=True)),
                lambda reader: row(*(reader.get(kind) for _, kind in fields)))


def union(head, arms, default=""):
    """head: the discriminant's field. arms: the layout behind it, by its value."""
    def arm(value):
        return record(f"{head} {arms.get(value, default)}")

    def get(reader):
        begin = reader.at
        value = reader.get(head.split(":")[-1])
        reader.at = begin
        return arm(value).get(reader)
    return Type(lambda values: arm(values[0]).put(values), get)


def as_type(layout):
    return record(layout) if isinstance(layout, str) else layout


def define(**layouts):
    TYPES.update({name: as_type(layout) for name, layout in layouts.items()})


def pack(layout, *values):
    return as_type(layout).put(values)


def unpack(layout, data):
    reader = Reader(data)
    value = as_type(layout).get(reader)
    reader.end()
    return value


define(u32=number("I"), u64=number("Q"), i64=number("q"), bool=enum({0: False, 1: True}),
       b8=fixed(8), b12=fixed(12), b16=fixed(16),
       opaque=Type(put_opaque, lambda reader: reader.take(reader.get("u32"))),
       text=Type(put_opaque, lambda reader: reader.get("opaque").decode(errors="surrogateescape")),
       auth="flavor:u32 body:opaque",
       accepted=enum(counted("SUCCESS PROG_UNAVAIL PROG_MISMATCH PROC_UNAVAIL GARBAGE_ARGS SYSTEM_ERR")),
       auth_error=enum({**counted("BADCRED REJECTEDCRED BADVERF REJECTEDVERF TOOWEAK INVALIDRESP FAILED", 1),
                        13: "GSS_CREDPROBLEM", 14: "GSS_CTXPROBLEM"}))
NO_AUTH = (AUTH_NONE, b"")

# ---- who calls


class Auth:
    """A credential that is the same in each call."""

    def __init__(self, flavor=AUTH_NONE, body=b""):
        self.credential = (flavor, body)

    def seal(self, head, arguments):
        """The call, and a function that makes the results of a reply's verifier and body."""
        return head + pack("cred:auth verf:auth", self.credential, NO_AUTH) + arguments, lambda _verifier, body: body


def user(uid, gid=None, groups=()):
    return Auth(AUTH_SYS, pack("stamp:u32 machine:text uid:u32 gid:u32 gids:u32[]",
                               0, "client", uid, uid if gid is None else gid, groups))


ROOT = user(0)


class Gss:
    """A context of RPCSEC_GSS. context: one of python3-gssapi that has taken no step yet."""
    NONE, INTEGRITY, PRIVACY = 1, 2, 3
    DATA, INIT, CONTINUE, DESTROY = range(4)

    def __init__(self, connection, program, context, service):
        self.context, self.service, self.handle, self.sequence, self.step = context, service, b"", 0, self.INIT
        token = context.step()
        while True:
            verifier, body = connection.exchange(
                program, 0, put("opaque", token), Auth(RPCSEC_GSS, self.credential()), connection.new_xid())
            answer = unpack("handle:opaque major:u32 minor:u32 window:u32 token:opaque", body)
            check(answer.major in (0, 1), f"the gateway accepts no Kerberos context: {answer}")
            self.handle, self.step = answer.handle, self.CONTINUE
            token = context.step(answer.token) if answer.token else None
            if answer.major == 0:
                break
        context.verify_signature(put("u32", answer.window), verifier.body)
        self.window, self.step = answer.window, self.DATA

    def credential(self):
        return pack("version:u32 step:u32 sequence:u32 service:u32 handle:opaque",
                    1, self.step, self.sequence, self.service, self.handle)

    def seal(self, head, arguments):
        self.sequence += 1
        sequence, service, context = put("u32", self.sequence), self.service, self.context
        head += put("auth", (RPCSEC_GSS, self.credential()))
        if service == self.INTEGRITY:
            arguments = put("opaque", sequence + arguments) + put("opaque", context.get_signature(sequence + arguments))
        elif service == self.PRIVACY:
            arguments = put("opaque", context.wrap(sequence + arguments, True).message)

        def results(verifier, body):
            check(verifier.flavor == RPCSEC_GSS, f"a reply has a verifier of flavor {verifier.flavor}")
            context.verify_signature(sequence, verifier.body)
            if service == self.NONE or (self.step == self.DESTROY and not body):
                return body
            if service == self.INTEGRITY:
                body, signature = unpack("body:opaque signature:opaque", body)
                context.verify_signature(body, signature)
            else:
                body, encrypted, _ = context.unwrap(unpack("opaque", body).opaque)
                check(encrypted, "a reply under krb5p is not encrypted")
            check(body[:4] == sequence, "a reply has another sequence number than its call")
            return body[4:]
        return head + put("auth", (RPCSEC_GSS, context.get_signature(head))) + arguments, results

# ---- messages


Program = collections.namedtuple("Program", "number version procedures")  # procedures: name: (number, layout, layout)
Call = collections.namedtuple("Call", "xid program version procedure credential arguments")


class Refused(Failure):
    """RPC itself says no. why: the name of the RFC, without AUTH_. versions: the lowest and the highest."""

    def __init__(self, why, versions=None):
        super().__init__(f"the call is refused: {why} {versions or ''}")
        self.why, self.versions = why, versions


class Closed(Failure):
    """The peer has ended the connection."""


def call_head(xid, program, procedure, rpc_version=2):
    return struct.pack(">6I", xid, CALL, rpc_version, program.number, program.version, procedure)


def frame(message, last=True):
    return put("u32", len(message) | (LAST_FRAGMENT if last else 0)) + message


def open_reply(message):
    """(verifier, body). Raises Refused."""
    reader = Reader(message[8:])
    if reader.get("u32") != 0:
        if reader.get("u32") == 0:
            raise Refused("RPC_MISMATCH", tuple(unpack("low:u32 high:u32", reader.rest())))
        raise Refused(unpack("auth_error", reader.rest()).auth_error)
    verifier, status = reader.get("auth"), reader.get("accepted")
    if status == "PROG_MISMATCH":
        raise Refused(status, tuple(unpack("low:u32 high:u32", reader.rest())))
    if status != "SUCCESS":
        raise Refused(status)
    return verifier, reader.rest()


def answer(message, serve):
    """The reply to a call. serve(Call) gives its results, or None for no reply."""
    reader = Reader(message)
    head = record("xid:u32 kind:u32 rpc:u32 program:u32 version:u32 procedure:u32 cred:auth verf:auth").get(reader)
    check((head.kind, head.rpc) == (CALL, 2), f"this is no call: {head}")
    results = serve(Call(head.xid, head.program, head.version, head.procedure, head.cred, reader.rest()))
    if results is None:
        return None
    return pack("xid:u32 kind:u32 denied:u32 auth accepted", head.xid, REPLY, 0, NO_AUTH, "SUCCESS") + results


def read_exactly(stream, count):
    data = bytearray()
    while len(data) < count:
        try:
            piece = stream.recv(count - len(data))
        except (ConnectionError, ssl.SSLError) as error:
            raise Closed(f"the connection broke: {error}") from None
        if not piece:
            raise Closed("the peer closed the connection")
        data += piece
    return data


def read_record(stream):
    message, mark = b"", 0
    while not mark & LAST_FRAGMENT:
        (mark,) = struct.unpack(">I", read_exactly(stream, 4))
        message += read_exactly(stream, mark & ~LAST_FRAGMENT)
    return message


def in_background(work, *arguments):
    threading.Thread(target=work, args=arguments, daemon=True).start()

# ---- connections


class Connection:
    """port: the own one; by default one below 1024, as root's clients have it. 0: any above."""
    xids = itertools.count(int.from_bytes(os.urandom(3), "big"))
    low_ports = itertools.cycle(range(1023, 200, -1))

    def __init__(self, address, source="127.0.0.1", port=None, udp=False):
        self.address, self.udp, self.replies, self.serve = address, udp, {}, None
        self.arrived, self.sending, self.failure = threading.Condition(), threading.Lock(), None
        for _ in range(1000):
            self.socket = socket.socket(type=socket.SOCK_DGRAM if udp else socket.SOCK_STREAM)
            self.socket.settimeout(PATIENCE_S)
            if not udp:  # a reset leaves no port in TIME_WAIT
                self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            try:
                self.socket.bind((source, next(self.low_ports) if port is None else port))
                self.socket.connect(address)
                return
            except OSError as error:
                self.socket.close()
                if error.errno != errno.EADDRINUSE:
                    raise
        raise Failure(f"no free port at {source}")

    def close(self):
        if self.serve:  # ends the thread
            with contextlib.suppress(OSError):
                self.socket.shutdown(socket.SHUT_RD)
        self.socket.close()

    def new_xid(self):
        return next(self.xids)

    def send(self, message):
        with self.sending:
            self.socket.sendall(message if self.udp else frame(message))

    def read_one(self):
        message = self.socket.recv(1 << 16) if self.udp else read_record(self.socket)
        xid, kind = struct.unpack_from(">II", message)
        if kind == REPLY:
            with self.arrived:
                self.replies[xid] = message
                self.arrived.notify_all()
            return
        check(self.serve, "the gateway calls on a connection that is no back channel")
        reply = answer(message, self.serve)
        if reply:
            self.send(reply)

    def take_calls(self, serve):
        """From now on a thread reads, and lets serve(Call) answer the calls of the peer."""
        def read_all():
            try:
                while True:
                    self.read_one()
            except (Failure, OSError) as failure:
                with self.arrived:
                    self.failure = failure
                    self.arrived.notify_all()
        self.serve = serve
        self.socket.settimeout(None)
        in_background(read_all)

    def receive(self, xid):
        if not self.serve:
            while xid not in self.replies:
                try:
                    self.read_one()
                except TimeoutError:
                    raise Failure(f"no reply of {self.address} within {self.socket.gettimeout()} s") from None
        with self.arrived:
            self.arrived.wait_for(lambda: xid in self.replies or self.failure, PATIENCE_S)
            if xid not in self.replies:
                raise self.failure or Failure(f"no reply of {self.address} within {PATIENCE_S} s")
            return self.replies.pop(xid)

    def exchange(self, program, procedure, arguments, auth, xid):
        message, results = auth.seal(call_head(xid, program, procedure), arguments)
        self.send(message)
        verifier, body = open_reply(self.receive(xid))
        return verifier, results(verifier, body)

    def begin(self, program, name, *values, auth=ROOT, xid=None):
        """Send a call. The function that this returns waits for its results."""
        procedure, takes, gives = program.procedures[name]
        xid = xid or self.new_xid()
        message, results = auth.seal(call_head(xid, program, procedure), pack(takes, *values))
        self.send(message)
        return lambda: unpack(gives, results(*open_reply(self.receive(xid))))

    def call(self, program, name, *values, **options):
        return self.begin(program, name, *values, **options)()

    def offers_tls(self, program):
        try:
            verifier, _ = self.exchange(program, 0, b"", Auth(AUTH_TLS), self.new_xid())
        except Refused:
            return False
        return verifier == (AUTH_NONE, b"STARTTLS")

    def start_tls(self, program, authority, newest=ssl.TLSVersion.TLSv1_3):
        check(self.offers_tls(program), "the gateway offers no TLS")
        context = ssl.create_default_context(cafile=authority)
        context.maximum_version = newest
        context.set_alpn_protocols(["sunrpc"])
        self.socket = context.wrap_socket(self.socket, server_hostname=self.address[0])
        return self


class Listener:
    """Takes calls by TCP and UDP, and lets serve(Call) answer them."""

    def __init__(self, host, port, serve):
        self.serve = serve
        self.tcp = socket.create_server((host, port))
        self.address = self.tcp.getsockname()
        self.udp = socket.socket(type=socket.SOCK_DGRAM)
        self.udp.bind(self.address)
        in_background(self.accept_all)
        in_background(self.serve_datagrams)

    def accept_all(self):
        while True:
            in_background(self.serve_stream, self.tcp.accept()[0])

    def serve_stream(self, stream):
        with stream, contextlib.suppress(Closed, ConnectionError):
            while True:
                reply = answer(read_record(stream), self.serve)
                if reply:
                    stream.sendall(frame(reply))

    def serve_datagrams(self):
        while True:
            message, peer = self.udp.recvfrom(1 << 16)
            reply = answer(message, self.serve)
            if reply:
                self.udp.sendto(reply, peer)


def universal(address):
    """RFC 5665"""
    return f"{address[0]}.{address[1] >> 8}.{address[1] & 255}"


def of_universal(text):
    host, high, low = text.rsplit(".", 2)
    return host, int(high) << 8 | int(low)
