"""Makes a form act once, however often a double click or a reload submits it.

Each rendered form has a random `submission` field. A request with the same session, URL and fields waits for
the first one, and gets its outcome. That includes a failure, because a request can fail after it has written.

Back loads a page again, and the browser then restores what was typed. No fact would stop the produce form
from acting again, so its id is in its address, as the parameter `form`, and stays the same.
"""

import threading
from collections.abc import Callable
from concurrent.futures import Future
from hashlib import sha256
from typing import NamedTuple

from barnabas.operations.web.console.visit import Visit

_KEPT_MAX = 1000
_ERROR_CHARS_MAX = 4000
_SUBJECT_LOCKS = 256
"""Far more than the threads that serve pages, so unrelated forms rarely share a lock."""


class Outcome(NamedTuple):
    """The URL to go to after status 303, or else an error message and the field that it points to.

    Attributes:
        is_late_repeat: the form had been applied before this request arrived, unlike in a double click.
    """

    status: int
    text: str
    field: str = ""
    is_late_repeat: bool = False


class Submissions:
    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._outcomes: dict[bytes, Future[Outcome]] = {}
        self._subject_locks = [threading.Lock() for _ in range(_SUBJECT_LOCKS)]

    def once(self, visit: Visit, act: Callable[[], Outcome]) -> Outcome:
        """Call `act` unless this form was submitted before. A request without the field always acts."""
        if not visit.form.get("submission"):
            return self._alone(visit, act)
        key = sha256(ascii((visit.token, visit.link(), sorted(visit.form.items()))).encode()).digest()
        own = Future[Outcome]()
        with self._lock:
            first = self._outcomes.setdefault(key, own)
            if len(self._outcomes) > _KEPT_MAX:
                del self._outcomes[next(iter(self._outcomes))]
        if first.done():
            return first.result()._replace(is_late_repeat=True)
        if first is own:
            outcome = Outcome(500, "An internal error occurred. The broker's log has the details.")
            try:
                outcome = self._alone(visit, act)
            finally:
                if outcome.status != 303:
                    outcome = outcome._replace(text=outcome.text[:_ERROR_CHARS_MAX])
                own.set_result(outcome)
        return first.result()

    def _alone(self, visit: Visit, act: Callable[[], Outcome]) -> Outcome:
        """Let the forms about one group or topic act in turn, or two tabs could both pass their checks."""
        subject = visit.path, visit.text("group" if visit.path == "/reset" else "topic")
        with self._subject_locks[hash(subject) % _SUBJECT_LOCKS]:
            return act()
