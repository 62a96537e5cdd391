# SPDX-License-Identifier: MIT
"""The S3 client with real sockets and libcurl, against the server of the test tree."""
import os
import tempfile
import time

import cluster
from cluster import check, run
from s3_client import Client, conforms
from s3_server import ACCESS_KEY, BUCKET, SECRET_KEY, Store


def faults(store, client):
    data = os.urandom(2 << 20)
    store.faults(next=["reset", "lost", "error"])
    client.expect(client.put("f", data), 0, "500 InternalError")
    check(store.get("f") == data and len(store.requests()) == 4, "a PUT is repeated")
    store.faults(next=["short", "whole", "throttle"])
    client.expect(client.get("f", 7, 1 << 20), data[7:7 + (1 << 20)], "503 SlowDown")
    for fault, error in (("full", "ENOSPC"), ("denied", "EACCES"), ("proxy", "ENXIO")):
        store.faults(next=[fault])
        client.expect(client.put("f", b""), error, "PUT lab/f")
    store.kill()
    client.expect(client.get("k", timeout=0.2), "EHOSTDOWN")
    store.start()
    client.expect(client.get("k"), b"value")


def learns(store, other, client):
    store.faults(region="eu-x", clock_s=-7200)
    for count in (3, 4):
        client.expect(client.get("k"), b"value")
        check(len(store.requests()) == count, f"region and clock are learned once: {store.requests()}")
    other.put("k", b"moved")
    store.faults(moved_to=other.endpoint)
    client.expect(client.get("k"), b"moved")
    other.kill()
    store.faults()
    client.expect(client.get("k"), b"value")


def rests(store, client):
    store.faults(rates={"hold": 1})
    client.expect(client.get("k", timeout=0.3), "EHOSTDOWN", "timed out")
    check(client.cpu_seconds < 0.15, f"a wait of 0.3 s took {client.cpu_seconds} s of CPU")

    def is_idle():
        before = cluster.cpu_ns(client.process.pid)
        time.sleep(0.3)
        return cluster.cpu_ns(client.process.pid) == before
    cluster.wait_for(is_idle, 20, "the client to use no CPU")
    client.order("cancel", "", timeout=0.1)
    client.expect(client.get("k"), "ERR_CANCELED")
    check(client.seconds < 25, "a canceled request does not wait for the store")
    store.faults()


def once(wanted, *options, says="", bucket=BUCKET, **env):
    with Client(bucket, *options, **env) as client:
        client.expect(client.get("k"), wanted, says)


def identities(store):
    keys = {"AWS_ENDPOINT_URL": store.endpoint, "AWS_ACCESS_KEY_ID": ACCESS_KEY}
    once(b"value", **keys, AWS_SECRET_ACCESS_KEY=SECRET_KEY)
    once("EACCES", **keys, AWS_SECRET_ACCESS_KEY="wrong", says="SignatureDoesNotMatch")
    once("ENXIO", *store.options(), bucket="other", says="NoSuchBucket")
    with Client(BUCKET, "--endpoint", store.endpoint, AWS_EC2_METADATA_SERVICE_ENDPOINT=store.endpoint) as client:
        for role, count in ((1, 4), (1, 1), (2, 5)):
            store.faults(role=role)
            client.expect(client.get("k"), b"value")
            check(len(store.requests()) == count, f"the role is fetched when it is needed: {store.requests()}")
    store.faults(public=True)
    once(b"value", "--endpoint", store.endpoint, "--credentials", "none")
    once(b"value", "--endpoint", f"http://localhost:{store.port}", "--style", "host",
         AWS_SHARED_CREDENTIALS_FILE=store.credentials)
    check(store.requests() == ["GET /lab/k", "GET /k"], f"both styles: {store.requests()}")


def https(folder):
    cert = os.path.join(folder, "cert.pem")
    with open(cert, "w") as file:
        file.write(run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                       "-subj", "/CN=lab", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", "-"))
    store = Store(folder, cert)
    once("EKEYREJECTED", *store.options(), says="certificate")
    once("EKEYREJECTED", "--endpoint", f"https://localhost:{store.port}", "--credentials", "none", SSL_CERT_FILE=cert)
    with Client(BUCKET, *store.options(), "--bandwidth", "16M", SSL_CERT_FILE=cert) as client:
        data, begin = os.urandom(4 << 20), time.monotonic()
        client.expect(client.put("tls", data), 0)
        client.expect(client.get("tls", size=len(data)), data)
        client.expect(client.order("delete", "tls"), 0)
        check(time.monotonic() - begin >= 0.5, "the bandwidth is limited")


def test():
    with tempfile.TemporaryDirectory(prefix="claudefs-s3-") as folder:
        store = Store(folder)
        store.put("k", b"value")
        with Client(BUCKET, *store.options()) as client:
            conforms(client)
            faults(store, client)
            learns(store, Store(os.path.join(folder, "other")), client)
            rests(store, client)
        identities(store)
        https(folder)


cluster.main(test)
