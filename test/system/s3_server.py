# SPDX-License-Identifier: MIT
"""A small S3 server for tests. It checks signatures and injects faults.

    store = Store(folder)         # a process; store.options() are the options of a command
    store.faults(next=["throttle", "reset"]); store.kill(); store.start()

The server shares no code with the client. It decodes each request and builds the canonical form
anew. Objects are files, so they survive a kill. It also plays the instance metadata service.

Faults (each call of Store.faults replaces all):
    next=[NAME...]        one for each of the next requests
    rates={NAME: 0.1}     by chance; 1 means always
    only="TEXT"           both apply only if the request line contains TEXT
    region="eu-x"         other regions are refused; moved_to=URL: all requests are redirected
    clock_s=3600          the server's clock is ahead; public=True: no signature is needed
    role=2                the generation of the role's credentials; page=3: keys in a page of a list
NAME is a key of REFUSALS, or:
    ok; reset (before the effect); lost (after it); hold (until the faults change); slow (0.2 s);
    short (half of the body); flip (one wrong bit); whole (the range is ignored); drop (PUT stores nothing)
"""
import atexit
import calendar
import contextlib
import hashlib
import hmac
import http.server
import json
import os
import random
import re
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
from urllib.parse import quote, quote_plus, unquote_to_bytes

BUCKET, ACCESS_KEY, SECRET_KEY = "lab", "TESTACCESSKEY", "test/secret+key"
REFUSALS = {"throttle": (503, "SlowDown"), "error": (500, "InternalError"), "full": (403, "QuotaExceeded"),
            "denied": (403, "AccessDenied"), "missing": (404, "NoSuchKey"), "proxy": (404, "")}


class Objects:
    """A folder with one file for each object: a line with key and ETag, then the bytes. Keys are bytes or text."""

    def __init__(self, folder):
        self.folder = folder
        os.makedirs(folder, exist_ok=True)

    def path(self, key):
        return os.path.join(self.folder, hashlib.sha256(os.fsencode(key)).hexdigest())

    def put(self, key, data):
        etag = hashlib.sha1(data).hexdigest()
        with tempfile.NamedTemporaryFile(dir=self.folder, prefix=".", delete=False) as file:
            file.write(f"{os.fsencode(key).hex()} {etag}\n".encode())
            file.write(data)
        os.rename(file.name, self.path(key))
        return etag

    def get(self, key):
        with open(self.path(key), "rb") as file:
            file.readline()
            return file.read()

    def delete(self, key):
        with contextlib.suppress(FileNotFoundError):
            os.unlink(self.path(key))

    @staticmethod
    def head(file):
        """(key, ETag, size, time); the file then stands at its first byte."""
        key, etag = file.readline().decode().split()
        status = os.fstat(file.fileno())
        return bytes.fromhex(key), etag, status.st_size - file.tell(), status.st_mtime

    def list(self):
        heads = []
        for name in (name for name in os.listdir(self.folder) if name[0] != "."):
            with contextlib.suppress(FileNotFoundError), open(os.path.join(self.folder, name), "rb") as file:
                heads.append(self.head(file))
        return sorted(heads)


class Refusal(Exception):
    """(status, code[, more XML])"""


def role_credentials(faults):
    number = faults.get("role", 1)
    return {"AccessKeyId": f"ROLE{number}", "SecretAccessKey": f"role/{number}", "Token": f"to/ken+{number}=" * 150}


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    faults, fault = {}, "ok"

    def log_message(self, *_args):
        pass

    def now(self):
        return time.time() + self.faults.get("clock_s", 0)

    def date_time_string(self, timestamp=None):
        return super().date_time_string(self.now())

    def check_signature(self, path, query, body):
        given = re.fullmatch(r"AWS4-HMAC-SHA256 Credential=([^/]+)/(\S+), ?SignedHeaders=(\S+), ?Signature=(\w+)",
                             self.headers.get("authorization", ""))
        if not given:
            raise Refusal(403, "AccessDenied")
        access_key, scope, names, signature = given.groups()
        role = role_credentials(self.faults)
        secret = {(ACCESS_KEY, None): SECRET_KEY, (role["AccessKeyId"], role["Token"]): role["SecretAccessKey"]}.get(
            (access_key, self.headers["x-amz-security-token"]))
        if not secret:
            raise Refusal(400, "ExpiredToken") if access_key.startswith("ROLE") else Refusal(403, "InvalidAccessKeyId")
        stamp, region = self.headers["x-amz-date"], self.faults.get("region", "us-east-1")
        if scope != f"{stamp[:8]}/{region}/s3/aws4_request":
            raise Refusal(400, "AuthorizationHeaderMalformed", f"<Region>{region}</Region>")
        if abs(calendar.timegm(time.strptime(stamp, "%Y%m%dT%H%M%SZ")) - self.now()) > 900:
            raise Refusal(403, "RequestTimeTooSkewed")
        signed = sorted({"host", *names.split(";"), *(n.lower() for n in self.headers if n.lower().startswith("x-amz"))})
        canonical = "\n".join([
            self.command, quote(path), "&".join(f"{name}={quote(query[name], '')}" for name in sorted(query)),
            *(f"{name}:{self.headers[name].strip()}" for name in signed), "", ";".join(signed),
            self.headers["x-amz-content-sha256"]])
        key = ("AWS4" + secret).encode()
        for part in scope.split("/"):
            key = hmac.digest(key, part.encode(), "sha256")
        text = f"AWS4-HMAC-SHA256\n{stamp}\n{scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}"
        if hmac.digest(key, text.encode(), "sha256").hex() != signature:
            raise Refusal(403, "SignatureDoesNotMatch")
        if self.headers["x-amz-content-sha256"] != hashlib.sha256(body).hexdigest():
            raise Refusal(400, "XAmzContentSHA256Mismatch")

    def metadata(self):
        if self.command == "PUT" and self.headers["x-aws-ec2-metadata-token-ttl-seconds"]:
            return 200, {}, b"session"
        if self.headers["x-aws-ec2-metadata-token"] != "session":
            return 401, {}, b""
        name = self.path.removeprefix("/latest/meta-data/iam/security-credentials/")
        return 200, {}, {"": "tester\n", "tester": json.dumps(role_credentials(self.faults), indent=2)}[name].encode()

    def list(self, query):
        after = bytes.fromhex(query.get("continuation-token", b"").decode().removeprefix("/+="))
        prefix, found = query["prefix"], set()
        for head in self.server.objects.list():
            end = head[0].find(query["delimiter"], len(prefix)) + 1
            found.add((head[0][:end], None, 0, 0) if end else head)
        heads = sorted(head for head in found if head[0].startswith(prefix) and head[0] > after)
        page = heads[:self.faults.get("page", int(query["max-keys"]))]
        xml = f"<EncodingType>url</EncodingType><IsTruncated>{str(page != heads).lower()}</IsTruncated>"
        if page != heads:
            xml += f"<NextContinuationToken>/+={page[-1][0].hex()}</NextContinuationToken>"
        for key, etag, size, changed in page:
            if not etag:
                xml += f"<CommonPrefixes><Prefix>{quote_plus(key, '/')}</Prefix></CommonPrefixes>"
                continue
            xml += (f"<Contents><Key>{quote_plus(key, '/')}</Key><ETag>&quot;{etag}&quot;</ETag><Size>{size}</Size>"
                    f"<LastModified>{time.strftime('%FT%T.000Z', time.gmtime(changed))}</LastModified></Contents>")
        return 200, {}, f"<ListBucketResult>{xml}</ListBucketResult>".encode()

    def get(self, key):
        try:
            file = open(self.server.objects.path(key), "rb")
        except FileNotFoundError:
            raise Refusal(404, "NoSuchKey") from None
        with file:
            _, etag, size, _ = Objects.head(file)
            if self.headers["if-match"] not in (None, f'"{etag}"'):
                raise Refusal(412, "PreconditionFailed")
            if not self.headers["range"] or self.fault == "whole":
                return 200, {}, file.read()
            first, last = map(int, self.headers["range"].removeprefix("bytes=").split("-"))
            if first >= size:
                raise Refusal(416, "InvalidRange")
            last = min(last, size - 1)
            file.seek(first, os.SEEK_CUR)
            return 206, {"Content-Range": f"bytes {first}-{last}/{size}"}, self.damaged(file.read(last + 1 - first))

    def damaged(self, data):
        return data[:-1] + bytes([data[-1] ^ 1]) if data and self.fault == "flip" else data

    def answer(self, body):
        """(status, headers, body)"""
        if self.fault in REFUSALS:
            raise Refusal(*REFUSALS[self.fault])
        if self.path.startswith("/latest/"):
            return self.metadata()
        if "moved_to" in self.faults:
            return 307, {"Location": self.faults["moved_to"] + self.path}, b""
        path, _, pairs = self.requestline.split()[1].partition("?")
        path = unquote_to_bytes(path)
        query = {name: unquote_to_bytes(value) for name, value in re.findall(r"([^&=]+)=([^&]*)", pairs)}
        if self.headers["authorization"] or not self.faults.get("public"):
            self.check_signature(path, query, body)
        in_host = re.match(r"(.*)\.localhost", self.headers["host"])
        bucket, _, key = (in_host[1].encode() + path if in_host else path[1:]).partition(b"/")
        if bucket != BUCKET.encode():
            raise Refusal(404, "NoSuchBucket")
        if self.command == "GET":
            return self.get(key) if key else self.list(query)
        if self.command == "PUT":
            etag = "0" if self.fault == "drop" else self.server.objects.put(key, self.damaged(body))
            return 200, {"ETag": f'"{etag}"'}, b""
        self.server.objects.delete(key)
        return 204, {}, b""

    def choose_fault(self):
        with self.server.changed:
            self.server.requests.append(f"{self.command} {self.path}")
            faults = self.faults = self.server.faults
            if faults.get("only", "") not in self.requestline:
                self.fault = "ok"
            elif faults.get("next"):
                self.fault = faults["next"].pop(0)
            else:
                self.fault = next((name for name, rate in faults.get("rates", {}).items() if random.random() < rate), "ok")
            if self.fault == "hold":
                self.server.changed.wait_for(lambda: self.server.faults is not faults)
        if self.fault == "slow":
            time.sleep(0.2)

    def serve(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        self.choose_fault()
        self.close_connection |= self.fault in ("reset", "lost", "short")
        if self.fault == "reset":
            return
        try:
            status, headers, body = self.answer(body)
        except Refusal as refusal:
            status, code, *more = refusal.args
            headers, body = {}, f"<Error><Code>{code}</Code>{''.join(more)}</Error>".encode()
        if self.fault == "lost":
            return
        self.send_response(status)
        for name, value in {**headers, "Content-Length": len(body)}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body[:len(body) // 2] if self.fault == "short" else body)

    do_GET = do_PUT = do_DELETE = serve


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, folder, port, cert=None, host="127.0.0.1"):
        super().__init__((host, int(port)), Handler)
        self.objects, self.faults, self.requests, self.changed = Objects(folder), {}, [], threading.Condition()
        if cert:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(cert)
            self.socket = context.wrap_socket(self.socket, server_side=True)

    def handle_error(self, request, client_address):
        if not isinstance(sys.exc_info()[1], OSError):  # clients may go away
            super().handle_error(request, client_address)

    def obey(self):
        """Serve until standard input ends. Each line there is new faults, or null."""
        threading.Thread(target=self.serve_forever, daemon=True).start()
        for faults in map(json.loads, sys.stdin):
            with self.changed:
                if faults is not None:
                    self.faults, self.requests = faults, []
                    self.changed.notify_all()
                print(json.dumps(self.requests), flush=True)


class Store(Objects):
    """The server as a process, and its objects. cert: a file with key and certificate, for https."""
    bucket = BUCKET

    def __init__(self, folder, cert=None, port=0):
        super().__init__(os.path.join(folder, "objects"))
        self.cert, self.process = cert, None
        self.holder = socket.socket()  # keeps the port while the server is dead
        self.holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.holder.bind(("127.0.0.1", port))
        self.port = self.holder.getsockname()[1]
        self.endpoint = f"{'https' if cert else 'http'}://127.0.0.1:{self.port}"
        self.credentials = os.path.join(folder, "credentials")
        with open(self.credentials, "w") as file:
            file.write(f"[default]\naws_access_key_id = {ACCESS_KEY}\naws_secret_access_key = {SECRET_KEY}\n")
        atexit.register(self.kill)
        self.start()

    def options(self):
        return ["--endpoint", self.endpoint, "--credentials", self.credentials]

    def start(self):
        """Without faults. Returns when it listens."""
        self.process = subprocess.Popen([sys.executable, __file__, self.folder, str(self.port), self.cert or ""],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.faults()

    def kill(self):
        self.process.kill()
        self.process.wait()

    def tell(self, faults):
        print(json.dumps(faults), file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def faults(self, **faults):
        self.tell(faults)

    def requests(self):
        """["GET /lab/key", ...] since the faults were set."""
        return self.tell(None)


if __name__ == "__main__":
    Server(*sys.argv[1:]).obey()
