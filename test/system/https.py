# SPDX-License-Identifier: MIT
"""A cluster is found by the https address of a list of its servers, and errors there are named."""
import http.server
import os
import ssl
import subprocess
import threading
import time

import cluster
from cluster import CLAUDEFS, Cluster, check, complaint, note, run

FETCH_S = 10  # SEEDS_PAGE_SECONDS of session/seeds.h


def web_server(cert, pages):
    """On loopback, until this process ends. A page that is a number is silent for as many seconds."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            page = pages.get(self.path)
            if isinstance(page, int):
                time.sleep(page)
            self.send_response(200 if isinstance(page, str) else 404)
            self.end_headers()
            self.wfile.write(page.encode() if isinstance(page, str) else b"127.0.0.1:1")

        def log_message(self, *_args):
            pass

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    server.handle_error = lambda *_args: None  # clients go away
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(cert)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"https://127.0.0.1:{server.server_port}"


# Neither a proxy nor authorities that are set where this runs.
PLAIN = {name: value for name, value in os.environ.items()
         if "proxy" not in name.lower() and name not in ("CURL_CA_BUNDLE", "SSL_CERT_FILE")}


def ask(address, **trust):
    done = subprocess.run([CLAUDEFS, "ls", "cfs:/", "--cluster", address], capture_output=True, text=True,
                          env={**PLAIN, **trust}, timeout=60, check=False)
    return done.returncode, done.stdout + done.stderr


def join_by_list(demo, web, pages, env):
    """The list has only a member of the map group that does not lead."""
    pages["/follower"] = next(node["addr"] for node in demo.status()["nodes"] if not node["leader"])
    said = run(CLAUDEFS, "node", "add", "--cluster", web + "/follower", env=env)
    token = next(word for word in said.split() if word.startswith("cfs1."))
    check(token.endswith(f"@{web}/follower"), "the token has the name")
    folder = os.path.join(demo.scratch, "joined")
    place = ["--dir", folder, "--size", "1G"]
    check("404" in complaint(64, CLAUDEFS, "join", token + "-not", *place, env=env), "only the name counts")
    try:
        run(CLAUDEFS, "join", token, *place, env=env)
    finally:
        cluster.kill_servers([folder])


def test():
    demo = Cluster(size="1G", mount=cluster.can_mount())
    demo.claudefs("mkdir", "cfs:/found")
    cert = os.path.join(demo.scratch, "web.pem")
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
        "-subj", "/CN=lab", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", cert, "-out", cert + ".crt")
    with open(cert + ".crt") as crt, open(cert, "a") as both:
        both.write(crt.read())
    first, *others = [node["addr"] for node in demo.status()["nodes"]]
    pages = {
        "/list": f"# the lab\n\n{first} # the first one\r\n{', '.join(others)}\n", "/none": "# nobody\n",
        "/long": "#" * (64 << 10), "/wrong": f"{first}\n<html>\n", "/late": 2 * FETCH_S, "/@lab": first}
    web = web_server(cert, pages)
    trust = {"SSL_CERT_FILE": cert + ".crt"}
    code, text = ask(web + "/list", **trust)
    check((code, text) == (0, "found\n"), text)
    code, text = ask(f"127.0.0.1:1,{web}/list", CURL_CA_BUNDLE=cert + ".crt")
    check(code == 0, f"it stands among others: {text}")
    for page, trusted, says in (("/list", {}, "certificate"), ("/gone", trust, "answers 404"),
                                ("/long", trust, "64 KiB"), ("/wrong", trust, '"<html>", which is not HOST:PORT'),
                                ("/none", trust, "lists no server")):
        code, text = ask(web + page, **trusted)
        check(code == 64 and says in text and "fix" in text, f"{page}: {says} is not said: {text}")
    code, text = ask(web.replace("https", "http") + "/list", **trust)
    check(code == 64 and "from https only" in text, text)
    begin = time.monotonic()
    code, text = ask(web + "/late", **trust)
    seconds = time.monotonic() - begin
    check(code == 64 and seconds < 2 * FETCH_S, f"{text} after {seconds:.0f} s")
    note(f"a silent web server is given up after {seconds:.0f} s")
    join_by_list(demo, web, pages, {**PLAIN, **trust})
    if not cluster.can_mount():
        return
    mnt = os.path.join(demo.scratch, "mnt")
    os.mkdir(mnt)
    try:
        secret = web.replace("//", "//anna:sesame@") + "/list"
        for argv in ([secret], [f"{first},{secret}"], [first, "--source", secret], [secret, "--foreground"]):
            done = subprocess.run([CLAUDEFS, "mount", argv[0], mnt, *argv[1:]], capture_output=True, text=True,
                                  env={**PLAIN, **trust}, timeout=30, check=False)
            check(done.returncode == 64 and "password" in done.stderr and "sesame" not in done.stderr,
                  f"all users would see the password: {done}")
        run(CLAUDEFS, "mount", web + "/@lab", mnt, env={**PLAIN, **trust})
        check(os.listdir(mnt) == ["found"], "a mount by the same address")
    finally:
        subprocess.run(["umount", "-l", mnt], capture_output=True, check=False)


cluster.main(test)
