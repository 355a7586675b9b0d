"""Passes frames between two TAP devices after a delay, and loses some. Many kernels lack netem.

python -m harness.delay_line FD FD DELAY_S LOSS
"""

import os
import select
import sys
import time
from collections import deque
from contextlib import suppress
from random import Random

_FRAME_BYTES_MAX = 70_000


def relay(first: int, second: int, delay_s: float, loss: float) -> None:
    """Run until standard input ends."""
    other, chance = {first: second, second: first}, Random(0)
    delayed: deque[tuple[float, int, bytes]] = deque()
    readable = select.poll()
    for fd in (0, *other):
        readable.register(fd, select.POLLIN)
    while True:
        for fd, _ in readable.poll(max(0, delayed[0][0] - time.monotonic()) * 1000 if delayed else None):
            if fd == 0:
                return
            frame = os.read(fd, _FRAME_BYTES_MAX)
            if chance.random() >= loss:
                delayed.append((time.monotonic() + delay_s, other[fd], frame))
        while delayed and delayed[0][0] <= time.monotonic():
            with suppress(OSError):  # the device is down
                os.write(*delayed.popleft()[1:])


if __name__ == "__main__":
    relay(int(sys.argv[1]), int(sys.argv[2]), float(sys.argv[3]), float(sys.argv[4]))
