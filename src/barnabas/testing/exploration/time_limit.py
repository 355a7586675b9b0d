"""A time limit for a test that runs in this process, because a fault can leave it waiting forever.

A signal handler fails the test. Python runs no handler while C code blocks, and a test can swallow the
failure, so a watchdog thread then ends the process. If C code holds the GIL, faulthandler ends it.
"""

from __future__ import annotations

import faulthandler
import os
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import cache
from typing import Final, NoReturn

from barnabas.system.signals import alarm

_GRACE_S: Final = 30.0
_WATCHDOG_LEAD_S: Final = 5.0
_POLL_S: Final = 0.1
_SPAWNING: Final = frozenset(("subprocess.Popen", "os.fork", "os.posix_spawn", "os.system"))


@contextmanager
def time_limit(seconds: float, fail: Callable[[], NoReturn], last_words: str) -> Iterator[None]:
    """Call `fail` in the main thread after `seconds`. If that does not end the block, exit with status 1.

    Args:
        last_words: written to standard error, after the stacks of all threads, before such an exit.
    """
    grace_s = min(seconds, _GRACE_S)
    with ExitStack() as cleanup:
        terminal = os.dup(2)  # pytest redirects the original while a test runs
        cleanup.callback(os.close, terminal)

        def give_up() -> None:
            try:
                os.write(terminal, b"\n")
                faulthandler.dump_traceback(terminal)
                os.write(terminal, f"\n{last_words}\n".encode(errors="backslashreplace"))
            finally:
                os._exit(1)

        watchdog = threading.Timer(seconds + grace_s, give_up)
        watchdog.daemon = True
        watchdog.start()
        cleanup.callback(watchdog.join)
        cleanup.callback(watchdog.cancel)
        faulthandler.dump_traceback_later(seconds + grace_s + _WATCHDOG_LEAD_S, file=terminal, exit=True)
        cleanup.callback(faulthandler.cancel_dump_traceback_later)
        if threading.current_thread() is threading.main_thread():
            cleanup.enter_context(alarm(seconds, grace_s / 2, fail))  # again, in case its cleanup hangs too
        yield


@cache
def _spawn_counter() -> Callable[[], int]:
    """Return a function that counts the processes that this one starts from now on."""
    count = 0

    def note(event: str, _arguments: object) -> None:
        nonlocal count
        if event in _SPAWNING:
            count += 1

    sys.addaudithook(note)
    return lambda: count


@contextmanager
def interrupted_when(is_over: Callable[[], bool], interrupt: Callable[[], None]) -> Iterator[None]:
    """Call `interrupt` in the main thread once `is_over`, which another thread polls. Not on Windows.

    A block is left alone while a thread of its own lives, or once it has started a process, because the
    interruption could skip the lines that stop them.
    """
    number = getattr(signal, "SIGUSR2", None)
    is_main = threading.current_thread() is threading.main_thread()
    if not (number and is_main and signal.getsignal(number) == signal.SIG_DFL):
        yield
        return
    has_ended, main = threading.Event(), threading.get_ident()
    threads, spawned = set(threading.enumerate()), _spawn_counter()()

    def watch() -> None:
        while not has_ended.wait(_POLL_S):
            is_alone = {*threads, thread}.issuperset(threading.enumerate()) and spawned == _spawn_counter()()
            if is_alone and is_over():
                signal.pthread_kill(main, number)
                return

    signal.signal(number, lambda *_: None if has_ended.is_set() else interrupt())
    (thread := threading.Thread(target=watch, daemon=True)).start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()
        signal.signal(number, signal.SIG_DFL)
