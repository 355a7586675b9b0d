"""The signals that stop a process, and a timer's signal. Windows has only Ctrl-C and Ctrl-Break."""

import signal
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Final

if sys.platform == "win32":
    HANG_UP: Final[int | None] = None
    TERMINATION: Final = (signal.SIGTERM, signal.SIGBREAK)
else:
    HANG_UP: Final[int | None] = signal.SIGHUP
    TERMINATION: Final = (signal.SIGTERM, signal.SIGHUP)
"""The signals besides Ctrl-C that ask a process to end."""


def restore_ignored_signals() -> None:
    """Before exec, reset the signals that Python ignores, or the new program would ignore them too."""
    if sys.platform != "win32":
        for number in (signal.SIGPIPE, signal.SIGXFSZ):
            signal.signal(number, signal.SIG_DFL)


@contextmanager
def alarm(seconds: float, again_s: float, handler: Callable[[], object]) -> Iterator[None]:
    """In the main thread: interrupt the block with `handler` after `seconds`, and then every `again_s`."""
    number = signal.SIGABRT if sys.platform == "win32" else signal.SIGALRM
    with ExitStack() as cleanup:
        cleanup.callback(signal.signal, number, signal.signal(number, lambda *_: handler()) or signal.SIG_DFL)
        if sys.platform == "win32":
            from _thread import interrupt_main  # noqa: PLC0415 - unlike a real signal, it ends no system call

            def ring() -> None:
                delay_s = seconds
                while not is_over.wait(delay_s):
                    interrupt_main(number)
                    delay_s = again_s

            is_over = threading.Event()
            (timer := threading.Thread(target=ring, daemon=True)).start()
            cleanup.callback(timer.join)
            cleanup.callback(is_over.set)
        else:
            signal.setitimer(signal.ITIMER_REAL, seconds, again_s)
            cleanup.callback(signal.setitimer, signal.ITIMER_REAL, 0)
        yield
