# SPDX-License-Identifier: MIT
"""Headless Chromium, driven by its DevTools protocol over two pipes."""
import base64
import contextlib
import fcntl
import json
import os
import select
import shutil
import signal
import subprocess
import sys

from cluster import SKIPPED, check

ANSWER_SECONDS = 60
FLAGS = ["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
         "--disable-component-update", "--disable-sync", "--disable-extensions", "--no-proxy-server",
         "--disable-dev-shm-usage", "--hide-scrollbars", "--disable-lcd-text", "--remote-debugging-pipe"]


def program():
    path = shutil.which(os.environ.get("CHROMIUM", "chromium"))
    if not path:
        print("no chromium here: skipped")
        sys.exit(SKIPPED)
    return path


class Browser:
    """One tab. errors: what its console has complained of. requests: the addresses that it has asked for."""

    def __init__(self, folder):
        its_in, self.to = os.pipe()
        self.back, its_out = os.pipe()

        def place_pipes():
            for place, pipe in enumerate([fcntl.fcntl(end, fcntl.F_DUPFD, 10) for end in (its_in, its_out)], 3):
                os.dup2(pipe, place)

        argv = [program(), *FLAGS, f"--user-data-dir={folder}/profile", *(["--no-sandbox"] if os.geteuid() == 0 else [])]
        with open(os.path.join(folder, "chromium.log"), "wb") as log:
            self.process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log, close_fds=False,
                                            preexec_fn=place_pipes, start_new_session=True,
                                            env={**os.environ, "HOME": folder, "TMPDIR": folder})
        os.close(its_in)
        os.close(its_out)
        self.received, self.number, self.session = b"", 0, None
        self.errors, self.requests = [], []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def receive(self):
        while b"\0" not in self.received:
            check(select.select([self.back], [], [], ANSWER_SECONDS)[0], "chromium does not answer")
            more = os.read(self.back, 1 << 20)
            check(more, "chromium has ended")
            self.received += more
        message, self.received = self.received.split(b"\0", 1)
        return json.loads(message)

    def call(self, method, **params):
        self.number += 1
        session = {"sessionId": self.session} if self.session else {}
        os.write(self.to, json.dumps({"id": self.number, "method": method, "params": params, **session}).encode() + b"\0")
        while (message := self.receive()).get("id") != self.number:
            if message.get("method") in ("Runtime.exceptionThrown", "Runtime.consoleAPICalled", "Log.entryAdded"):
                self.errors.append(message["params"])
            elif message.get("method") == "Network.requestWillBeSent":
                self.requests.append(message["params"]["request"]["url"])
        check("error" not in message, f"{method}: {message.get('error')}")
        return message["result"]

    def open(self, url):
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        self.session = self.call("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        for domain in ("Runtime", "Log", "Network"):
            self.call(domain + ".enable")
        self.call("Page.navigate", url=url)

    def value(self, expression):
        return self.call("Runtime.evaluate", expression=expression, returnByValue=True)["result"].get("value")

    def text(self, selector):
        return self.value(f"document.querySelector({json.dumps(selector)})?.innerText") or ""

    def look(self, width, dark=False):
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=600, deviceScaleFactor=1, mobile=False)
        self.call("Emulation.setEmulatedMedia",
                  features=[{"name": "prefers-color-scheme", "value": "dark" if dark else "light"}])
        self.value("dispatchEvent(new Event('resize'))")

    def screenshot(self, height=None):
        """The page from its top, as PNG."""
        width, whole = self.value("[innerWidth, document.documentElement.scrollHeight]")
        clip = {"x": 0, "y": 0, "width": width, "height": height or whole, "scale": 1}
        return base64.b64decode(self.call("Page.captureScreenshot", clip=clip, captureBeyondViewport=True)["data"])
