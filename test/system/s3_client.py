# SPDX-License-Identifier: MIT
"""Our S3 client as a Python object (test/s3/driver.c), and what it must do with every store."""
import mmap
import os
import subprocess
import tempfile

from cluster import BUILD, check

BLOB = 64 << 20
# Neither a proxy, nor authorities, nor an account of the machine where this runs.
PLAIN = {name: value for name, value in os.environ.items() if "proxy" not in name.lower()
         and not name.startswith("AWS_") and name not in ("CURL_CA_BUNDLE", "SSL_CERT_FILE")} | {"HOME": "/nonexistent"}
KEYS = ["k=v", "a b", "x+y", "at@z", "a//b", "a/../b", "ü€", "100%", "%41", "q?x&y#z", "~._-", "'\"<>*", "k" * 900]


class Client:
    """A verb returns its result or the name of its error. It sets seconds, cpu_seconds and last_error."""

    def __init__(self, bucket, *options, **env):
        self.file = tempfile.NamedTemporaryFile(prefix="claudefs-body-")
        self.file.truncate(BLOB)
        self.body = mmap.mmap(self.file.fileno(), BLOB)
        self.process = subprocess.Popen([os.path.join(BUILD, "test", "s3", "s3_driver"), bucket, self.file.name, *options],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=PLAIN | env)
        self.seconds = self.cpu_seconds = self.last_error = None

    def __enter__(self):
        return self

    def __exit__(self, failure, *_rest):
        self.process.stdin.close()
        self.file.close()
        check(failure or self.process.wait() == 0, "the client did not end well")

    def order(self, verb, key, offset=0, size=0, timeout=60):
        os.write(self.process.stdin.fileno(), f"{verb} {int(timeout * 1000)} {offset} {size} {key}".encode())
        result, seconds, cpu_seconds, self.last_error = self.process.stdout.readline().decode().split(" ", 3)
        self.seconds, self.cpu_seconds = float(seconds), float(cpu_seconds)
        return int(result) if result.isdigit() else result

    def put(self, key, data, **more):
        self.body[:len(data)] = data
        return self.order("put", key, size=len(data), **more)

    def get(self, key, offset=0, size=4096, **more):
        self.body[:size] = bytes(size)
        result = self.order("get", key, offset, size, **more)
        return self.body[:result] if isinstance(result, int) else result

    def expect(self, got, wanted, says=""):
        check(got == wanted and says in self.last_error,
              f"{str(got[:40] if isinstance(got, bytes) else got)} is wrong; last error: {self.last_error}")


def conforms(client):
    for key in KEYS:
        client.expect(client.put(key, key.encode()), 0)
    for key in KEYS:
        client.expect(client.get(key), key.encode())
        client.expect(client.order("delete", key), 0)
        client.expect(client.get(key), "ENOENT")
        client.expect(client.order("delete", key), 0)
    for data in (b"", b"1", os.urandom(BLOB)):
        client.expect(client.put("blob", data), 0)
        client.expect(client.order("probe", "blob"), len(data))
        for offset, size in ((0, len(data) or 1), (12345, 70000), (BLOB - 5, 100), (len(data), 1)):
            client.expect(client.get("blob", offset, size), data[offset:offset + size])
    client.expect(client.order("delete", "blob"), 0)
    check(not client.last_error.strip(), f"a request was repeated: {client.last_error}")
