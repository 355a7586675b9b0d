"""Sends requests on many connections at once, and measures what that costs a broker and another client.

Linux only. The other client's wait is the processor time that the broker uses during one of its round trips,
which other processes on the machine hardly change. One thread does everything, so that no lock delays that
client.
"""

import functools
import re
import select
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from barnabas.protocol.compression import Codec
from barnabas.protocol.records import encode_record
from harness.large_requests import batch_of
from harness.wire import Wire, produce_request

PROBE_TOPIC = "probe"

_PAUSE_S = 0.002
_IDLE_ROUNDS = 5
_REFERENCE_S = 0.03
"""About the least that `_workload` took on a virtual machine with two cores."""


class Flood(NamedTuple):
    """The other client's longest wait, the broker's processor time, and the growth of its peak memory.

    Attributes:
        turns: the other client's requests that were served before the flood's last response.
    """

    wait_s: float
    cpu_s: float
    growth_bytes: int
    turns: int


def cpu_s(pid: int) -> float:
    return time.clock_gettime(~pid << 3 | 2)  # clock_getcpuclockid(3)


def _workload() -> float:
    began_s = time.thread_time()
    sorted({(str(number), number) for number in range(40_000)})
    return time.thread_time() - began_s


@functools.cache
def slowness() -> float:
    """Return how many times more processor time this machine needs than the reference; at least 1."""
    return max(1.0, sorted(_workload() for _ in range(5))[2] / _REFERENCE_S)


def _peak_bytes(pid: int) -> int:
    return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) * 1024


def flood(pid: int, other: Wire, sends: Sequence[tuple[Wire, bytes]], timeout_s: float) -> Flood:
    """Send a frame on each connection, while `other` produces to PROBE_TOPIC. No response is read.

    It ends when each connection has a response or is closed, and the broker is idle.
    """
    probe = produce_request(PROBE_TOPIC, batch_of(encode_record(0, 0, None, None), 1, Codec.GZIP))
    Path(f"/proc/{pid}/clear_refs").write_text("5")  # the peak starts over
    peak_bytes, began_s, deadline_s = _peak_bytes(pid), cpu_s(pid), time.monotonic() + timeout_s
    unanswered = select.poll()
    for wire, frame in sends:
        unanswered.register(wire.sock, select.POLLIN)
        with suppress(ConnectionError):  # evicted
            wire.sock.sendall(memoryview(frame)[:-1])
    for wire, frame in sends:  # so that all are complete in the same event loop iteration or two
        with suppress(ConnectionError):
            wire.sock.sendall(frame[-1:])
    wait_s, idle_rounds, turns, left = 0.0, 0, 0, len(sends)
    while idle_rounds < _IDLE_ROUNDS:
        assert time.monotonic() < deadline_s, f"{left} requests have no response, or the broker is not idle"
        before_s = cpu_s(pid)
        assert other.ask(probe, 9).responses[0].partition_responses[0].error_code == 0
        after_s = cpu_s(pid)
        wait_s = max(wait_s, after_s - before_s)
        for fd, _ in unanswered.poll(0):
            unanswered.unregister(fd)
            left -= 1
        if left:
            turns += 1
        time.sleep(_PAUSE_S)
        is_busy = left or cpu_s(pid) - before_s > _PAUSE_S * slowness()
        idle_rounds = 0 if is_busy else idle_rounds + 1
    return Flood(wait_s, cpu_s(pid) - began_s, _peak_bytes(pid) - peak_bytes, turns)
