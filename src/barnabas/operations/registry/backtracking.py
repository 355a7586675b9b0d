"""Runs a search of Python's `re` in a child process, with a time limit.

`re` holds the GIL while it backtracks, so nothing in its own process can serve a request or stop it. The
child has faulthandler's watchdog, which needs no GIL, end it. So it also ends if its parent is killed.
"""

import faulthandler
import json
import os
import re
import sys
import time
from contextlib import suppress
from typing import Final

from barnabas.system.child_process import ChildProcess
from barnabas.system.processes import after_fork

_IDLE_MAX: Final = 2
_IDLE: Final[list[ChildProcess]] = []
"""Starting a child takes as long as hundreds of searches."""

after_fork(_IDLE.clear)


def search(pattern: re.Pattern[str], text: str, timeout_s: float) -> tuple[bool, float]:
    """Return whether the pattern is found, and the CPU seconds that the search took.

    Raises:
        TimeoutError: it took `timeout_s`.
        OSError: no child can be started, or it died.
    """
    request = json.dumps([pattern.pattern, pattern.flags, text, timeout_s]).encode()
    while True:
        try:
            child, is_new = _IDLE.pop(), False
        except IndexError:
            child, is_new = ChildProcess(__name__), True
        began_s, response = time.monotonic(), None
        try:
            response = next(child.ask(request), None)
        finally:
            if response is None or len(_IDLE) >= _IDLE_MAX:
                child.close()
            else:
                _IDLE.append(child)
        if response is not None:
            is_found, spent_s = json.loads(response)
            return is_found, spent_s
        if time.monotonic() - began_s >= timeout_s:
            raise TimeoutError
        if is_new:
            raise OSError("the process that matches it has exited")


def _serve() -> None:
    with open(os.devnull, "w") as null, suppress(BrokenPipeError, ValueError):  # the parent has gone
        for line in sys.stdin.buffer:
            source, flags, text, timeout_s = json.loads(line)
            pattern = re.compile(source, flags)
            faulthandler.dump_traceback_later(timeout_s, exit=True, file=null)
            began_s = time.thread_time()
            response = [bool(pattern.search(text)), time.thread_time() - began_s]
            faulthandler.cancel_dump_traceback_later()
            os.write(sys.stdout.fileno(), json.dumps(response).encode() + b"\n")


if __name__ == "__main__":
    _serve()
