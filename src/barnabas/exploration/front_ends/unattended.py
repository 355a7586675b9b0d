"""Runs the user's command, as given to `barnabas run`, without a terminal and with a time limit."""

import os
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext, suppress
from typing import Final

from barnabas.system.processes import OWN_GROUP, killed_with_descendants, resolved
from barnabas.system.signals import TERMINATION

_OUTPUT_BYTES_MAX: Final = 1024 * 1024
_POLL_S: Final = 0.1


@contextmanager
def handling_stop_signals(handler: Callable[[int, object], None]) -> Iterator[None]:
    stops = (signal.SIGINT, *TERMINATION)
    previous = {one: signal.signal(one, handler) for one in stops if signal.getsignal(one) != signal.SIG_IGN}
    try:
        yield
    finally:
        for number, action in previous.items():
            signal.signal(number, action)


@contextmanager
def exiting_at_stop_signals() -> Iterator[None]:
    """In the main thread, turn a stop signal into SystemExit, so that cleanup runs."""

    def leave(number: int, _frame: object) -> None:
        raise SystemExit(128 + number)

    is_main = threading.current_thread() is threading.main_thread()
    with handling_stop_signals(leave) if is_main else nullcontext():
        yield


def shell_code(code: int) -> int:
    return code if code >= 0 else 128 - code


def run_unattended(
    arguments: Sequence[str],
    variables: Mapping[str, str],
    timeout_s: float,
    why_end: Callable[[], str | None] = lambda: None,
) -> tuple[str | None, str]:
    """Run a command with no standard input. Return why it failed (None if it passed) and its last output.

    The command's process group is killed if `timeout_s` passes, if `why_end` returns a reason, or if this
    process gets a stop signal.
    """
    with tempfile.TemporaryFile() as output, exiting_at_stop_signals():
        try:
            child = subprocess.Popen(
                resolved(arguments),
                env=os.environ | variables,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                **OWN_GROUP,
            )
        except OSError as error:
            return f"cannot run {arguments[0]}: {error.strerror}", ""
        deadline_s, failure = time.monotonic() + timeout_s, None
        with killed_with_descendants(child):
            while not failure:
                with suppress(subprocess.TimeoutExpired):
                    code = shell_code(child.wait(min(_POLL_S, timeout_s)))
                    failure = f"exit code {code}" if code else None
                    break
                is_late = time.monotonic() > deadline_s
                failure = f"it did not finish within {timeout_s:.0f} s" if is_late else why_end()
        output.seek(max(0, output.seek(0, os.SEEK_END) - _OUTPUT_BYTES_MAX))
        return failure, output.read().decode(errors="replace")
