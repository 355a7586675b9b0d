"""A time limit for a test that runs in this process, because a fault can leave the test waiting forever.

Three mechanisms act one after another:

- At the limit, a signal handler fails the test. This may not work: Python runs no handler while C code
  blocks, and a test can catch the failure.
- If the test goes on, a watchdog thread ends the process. This does not work while C code holds the GIL.
- If the process is still running, faulthandler ends it.
"""

from __future__ import annotations

import faulthandler
import os
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Final, NoReturn

from barnabas.system.signals import alarm

_GRACE_S: Final = 30.0
_WATCHDOG_LEAD_S: Final = 5.0


@contextmanager
def time_limit(seconds: float, fail: Callable[[], NoReturn], last_words: str) -> Iterator[None]:
    """Limit a `with` block to `seconds`, and call `fail` in the main thread when that time is up.

    If the block still does not end, the process exits with status 1.

    Args:
        last_words: a message for standard error. It is written before such an exit, after the stack traces of
            all threads.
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
