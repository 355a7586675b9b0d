"""Polls for conditions that depend on another process, thread or disk."""

import time
from collections.abc import Callable

TIMEOUT_S = 60
"""Long enough that a loaded machine does not fail a test."""


def poll[Found](
    get: Callable[[], Found],
    accept: Callable[[Found], object],
    what: str | Callable[[], object],
    timeout_s: float = TIMEOUT_S,
    *,
    retry_on: type[Exception] | tuple[()] = (),
    pause_s: float = 0.02,
) -> Found:
    """Call `get` until `accept` holds for its result, and return that result.

    Args:
        what: describes the wait in a failure; a function is called only then.
        retry_on: an exception from `get` that means "not yet".
    Raises:
        AssertionError: on timeout, with the last result or exception.
    """
    deadline = time.monotonic() + timeout_s
    while True:
        try:
            found = get()
        except retry_on as error:
            last: object = error
        else:
            if accept(found):
                return found
            last = found
        if time.monotonic() >= deadline:
            described = what if isinstance(what, str) else what()
            raise AssertionError(f"{described}: not within {timeout_s} s; last result: {last!r}")
        time.sleep(pause_s)


def wait_until[Found](
    holds: Callable[[], Found], what: str | Callable[[], object], timeout_s: float = TIMEOUT_S
) -> Found:
    """Poll until `holds` returns a true value, and return it."""
    return poll(holds, bool, what, timeout_s)


def retry[Found](call: Callable[[], Found], error: type[Exception], timeout_s: float = TIMEOUT_S) -> Found:
    """Return the result of the first call that does not raise `error`."""
    return poll(call, lambda _: True, f"a call without {error.__name__}", timeout_s, retry_on=error)
