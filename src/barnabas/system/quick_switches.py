"""Shortens the GIL's switch interval while any broker of the process needs that, and then restores it."""

import sys
import threading

_SWITCH_INTERVAL_S = 0.0001
"""How long a thread waits for the GIL after each system call while another computes (by default 5 ms).

It applies while the loop shares the GIL with a computation, and while a request waits for a worker's syncs.
"""


class _QuickSwitches:
    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._users: set[object] = set()
        self._usual_s = 0.0

    def begin(self, user: object) -> None:
        with self._lock:
            if not self._users:
                self._usual_s = sys.getswitchinterval()
                sys.setswitchinterval(_SWITCH_INTERVAL_S)
            self._users.add(user)

    def end(self, user: object) -> None:
        with self._lock:
            if self._users == {user}:
                sys.setswitchinterval(self._usual_s)
            self._users.discard(user)


QUICK_SWITCHES = _QuickSwitches()
