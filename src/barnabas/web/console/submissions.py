"""Makes a form act once, however often a double click or a reload submits it.

Each rendered form has a random `submission` field. A request with the same session, URL and fields waits for
the first one, and gets its outcome. That includes a failure, because a request can fail after it has written.
"""

import threading
from collections.abc import Callable
from concurrent.futures import Future
from hashlib import sha256
from typing import NamedTuple

from barnabas.web.console.visit import Visit

_KEPT_MAX = 1000
_ERROR_CHARS_MAX = 4000


class Outcome(NamedTuple):
    """The URL to go to after status 303, or else an error message."""

    status: int
    text: str


class Submissions:
    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._outcomes: dict[bytes, Future[Outcome]] = {}

    def once(self, visit: Visit, act: Callable[[], Outcome]) -> Outcome:
        """Call `act` unless this form was submitted before. A request without the field always acts."""
        if not visit.form.get("submission"):
            return act()
        key = sha256(ascii((visit.token, visit.link(), sorted(visit.form.items()))).encode()).digest()
        own = Future[Outcome]()
        with self._lock:
            first = self._outcomes.setdefault(key, own)
            if len(self._outcomes) > _KEPT_MAX:
                del self._outcomes[next(iter(self._outcomes))]
        if first is own:
            status, text = 500, "An internal error occurred. The broker's log has the details."
            try:
                status, text = act()
            finally:
                own.set_result(Outcome(status, text if status == 303 else text[:_ERROR_CHARS_MAX]))
        return first.result()
