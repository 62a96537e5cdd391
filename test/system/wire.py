# SPDX-License-Identifier: MIT
"""The protocol in a few lines, for tests that mean no good (format/wire_header.h)."""
import socket
import ssl
import struct

MAGIC = 0x31534643
HEADER = struct.Struct("<IHHIIIIQQIIQiI")  # format/wire_header.h

CRC_TABLE = []
for byte in range(256):
    for _ in range(8):
        byte = (byte >> 1) ^ (0x82F63B78 if byte & 1 else 0)
    CRC_TABLE.append(byte)


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc = (crc >> 8) ^ CRC_TABLE[(crc ^ byte) & 0xFF]
    return crc ^ 0xFFFFFFFF


def message(body=b"", magic=MAGIC, version=1, kind=1, body_bytes=None, payload_bytes=0, crc=None, group=0,
            epoch=0):
    """A message with whatever is wrong about it."""
    fields = [magic, version, kind, 0, len(body) if body_bytes is None else body_bytes,
              payload_bytes, 0, 1, 0, group, epoch, 0, 0, 0]
    fields[6] = crc32c(HEADER.pack(*fields) + body) if crc is None else crc
    return HEADER.pack(*fields) + body


def hello(cluster_id, level=2, fixed_bytes=48):
    return struct.pack("<HHHH16sIIQQ", fixed_bytes, 0, 0, 0, cluster_id, 0, level, 0, 0)


def connect(address, key):
    """key: a file, for TLS; "": TLS without one; None: a stranger who has never heard of it."""
    host, port = address.split(":")
    conn = socket.create_connection((host, int(port)), timeout=5)
    if key is None:
        return conn
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if key:
        context.load_cert_chain(key)
    return context.wrap_socket(conn)
