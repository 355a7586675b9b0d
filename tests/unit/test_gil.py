"""Work that a request repeats for each entry keeps the GIL, or a busy worker thread delays every entry."""

import sys
import threading
import time

import pytest

from barnabas.security.delegation import token_hmac
from barnabas.security.sasl.scram import SCRAM_BY_NUMBER

WORK = {
    "a SCRAM credential": lambda: SCRAM_BY_NUMBER[1].record("user", bytes(32), bytes(16), 4096),
    "a token's secret": lambda: token_hmac("secret", "id"),
}


@pytest.mark.parametrize("name", WORK)
def test_no_other_thread_gets_to_run(name):
    turns, is_done, interval_s = [], threading.Event(), sys.getswitchinterval()

    def take_turns():
        while not is_done.is_set():
            turns.append(time.sleep(0))

    WORK[name]()  # imports
    sys.setswitchinterval(60)
    other = threading.Thread(target=take_turns)
    other.start()
    try:
        before = len(turns)
        for _ in range(5000):
            WORK[name]()
        assert len(turns) - before < 10, "a finalizer may release it, but not every entry"
    finally:
        is_done.set()
        sys.setswitchinterval(interval_s)
        other.join()
