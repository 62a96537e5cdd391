# SPDX-License-Identifier: MIT
"""A long line for tests: TCP through a process that delays, limits and cuts it.

Each way is one wire for all connections. A piece occupies the wire for its length by the rate, and arrives a
delay later. A sender is not read while the wire is booked for longer than QUEUE_S, so it feels the limit.
"""
import atexit
import contextlib
import json
import queue
import socket
import subprocess
import sys
import threading
import time

QUEUE_S = 0.02
PIECE_BYTES = 128 << 10
PIECES_MAX = 512  # on their way, in one connection


class Relay:
    """addresses: one of the relay for each of targets ("HOST:PORT"). rate: bytes a second each way; 0: any."""

    def __init__(self, targets, delay=0.05, rate=0):
        self.process = subprocess.Popen([sys.executable, __file__, str(delay), *targets], stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE, text=True)
        atexit.register(self.stop)
        self.addresses = json.loads(self.process.stdout.readline())
        self.limit(rate)

    def order(self, **what):
        print(json.dumps(what), file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def limit(self, rate):
        self.order(rate=rate)

    def cut(self, silently=True):
        """Silently: nothing arrives, and nobody is told. Else all connections end, and new ones at once."""
        self.order(state="silent" if silently else "broken")

    def mend(self):
        self.order(state="whole")

    def carried(self):
        """Bytes so far: (to the targets, from them)"""
        return tuple(self.order())

    def stop(self):
        self.process.kill()
        self.process.wait()


# ---- the relay's own process


class Wire:
    def __init__(self):
        self.lock, self.free_at, self.bytes = threading.Lock(), 0.0, 0

    def book(self, count, rate):
        """When the last of so many bytes has left."""
        with self.lock:
            self.bytes += count
            self.free_at = max(self.free_at, time.monotonic()) + (count / rate if rate else 0)
            return self.free_at


def sleep_until(moment):
    time.sleep(max(0.0, moment - time.monotonic()))


def hang_up(*ends):
    for end in ends:
        with contextlib.suppress(OSError):
            end.shutdown(socket.SHUT_RDWR)


def spawn(work, *arguments):
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    return thread


class Line:
    def __init__(self, delay):
        self.delay, self.rate, self.broken = delay, 0, False
        self.wires, self.ends, self.passes = (Wire(), Wire()), set(), threading.Event()
        self.passes.set()

    def take(self, source, wire, pieces):
        with contextlib.suppress(OSError):
            while self.passes.wait() and (piece := source.recv(PIECE_BYTES)):
                left_at = wire.book(len(piece), self.rate)
                pieces.put((left_at + self.delay, piece))
                sleep_until(left_at - QUEUE_S)
        pieces.put((time.monotonic() + self.delay, b""))

    def give(self, source, sink, pieces):
        piece = True
        while piece:
            due, piece = pieces.get()
            sleep_until(due)
            self.passes.wait()
            try:
                if piece:
                    sink.sendall(piece)
                else:
                    sink.shutdown(socket.SHUT_WR)
            except OSError:
                hang_up(source, sink)

    def carry(self, near, target):
        with near, contextlib.suppress(OSError), socket.create_connection(target) as far:
            self.ends.update((near, far))
            threads = []
            for source, sink, wire in () if self.broken else zip((near, far), (far, near), self.wires):
                sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                pieces = queue.Queue(PIECES_MAX)
                threads += [spawn(self.take, source, wire, pieces), spawn(self.give, source, sink, pieces)]
            for thread in threads:
                thread.join()
            self.ends.difference_update((near, far))

    def listen(self, listener, target):
        host, port = target.rsplit(":", 1)
        while True:
            spawn(self.carry, listener.accept()[0], (host.strip("[]"), int(port)))

    def obey(self, rate=None, state=None):
        self.rate = self.rate if rate is None else rate
        if state:
            self.broken = state == "broken"
            (self.passes.clear if state == "silent" else self.passes.set)()
        if self.broken:
            hang_up(*self.ends.copy())


def serve(delay, *targets):
    """Until standard input ends."""
    line, addresses = Line(float(delay)), []
    for target in targets:
        listener = socket.create_server(("127.0.0.1", 0))
        addresses.append(f"127.0.0.1:{listener.getsockname()[1]}")
        spawn(line.listen, listener, target)
    print(json.dumps(addresses), flush=True)
    for order in sys.stdin:
        line.obey(**json.loads(order))
        print(json.dumps([wire.bytes for wire in line.wires]), flush=True)


if __name__ == "__main__":
    serve(*sys.argv[1:])
