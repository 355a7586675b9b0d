"""Interrupts a block in the main thread with a signal, once a condition holds."""

import signal
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from typing import Final

_POLL_S: Final = 0.1
_SPAWNING: Final = frozenset(("subprocess.Popen", "os.fork", "os.posix_spawn", "os.system"))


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
