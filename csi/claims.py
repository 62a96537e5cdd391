# SPDX-License-Identifier: MIT
"""Claims: one call at a time changes a volume or a snapshot."""
import contextlib
import threading

from protocol import Code, Refusal

WAIT_S = 10


class Claims:
    def __init__(self):
        self.changed = threading.Condition()
        self.held = set()

    @contextlib.contextmanager
    def hold(self, name, wait_s=0):
        """ABORTED if another call still has the name after wait_s. The caller then tries again."""
        with self.changed:
            if not self.changed.wait_for(lambda: name not in self.held, wait_s):
                raise Refusal(Code.ABORTED, f"another call for {name} is under way")
            self.held.add(name)
        try:
            yield
        finally:
            with self.changed:
                self.held.remove(name)
                self.changed.notify_all()
