# SPDX-License-Identifier: MIT
"""usage: name_server.py HOST:PORT

A DNS in few lines (RFC 1035), at 127.0.0.1. Each name has an SRV record for that server, and its address.
"""
import socket
import struct
import sys

A, SRV = 1, 33

host, port = sys.argv[1].split(":")
rows = {SRV: struct.pack(">HHH", 0, 0, int(port)) + b"\x02s1\x03cfs\x03lab\x00", A: socket.inet_aton(host)}
sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
sock.bind(("127.0.0.1", 53))
print("ready", flush=True)
while True:
    asked, peer = sock.recvfrom(512)
    end = asked.index(0, 12) + 5
    kind, = struct.unpack(">H", asked[end - 4:end - 2])
    answer = asked[:2] + struct.pack(">HHHHH", 0x8580, 1, kind in rows, 0, 0) + asked[12:end]
    if kind in rows:
        answer += struct.pack(">HHHIH", 0xc00c, kind, 1, 60, len(rows[kind])) + rows[kind]
    sock.sendto(answer, peer)
