"""A token bucket that can go into debt.

Kafka measures most rates over sliding samples, which lets traffic through in bursts one window apart. A
bucket allows the same average and the same burst after idling, but paces a busy client evenly.
"""

from math import ceil
from typing import Final

_WAIT_MS_MAX: Final = 2**31 - 1


class Bucket:
    """Credit that grows by `rate` per second, up to `window_s` seconds' worth. Times are monotonic.

    Attributes:
        reservations: how many consumers have paid for a fetch that they have not received yet.
    """

    __slots__ = ("_credit", "_updated_ms", "_window_s", "rate", "reservations")

    def __init__(self, rate: float, *, window_s: float, initial_s: float, now_ms: int) -> None:
        self.rate = rate
        self.reservations = 0
        self._window_s = window_s
        self._credit = rate * initial_s
        self._updated_ms = now_ms

    def credit(self, now_ms: int) -> float:
        """Return what can be taken now; negative for a debt."""
        earned = self.rate * (now_ms - self._updated_ms) / 1000
        return min(self._credit + earned, self.rate * self._window_s)

    def take(self, amount: float, now_ms: int) -> None:
        """Spend an amount, whether or not there is enough credit."""
        self._credit, self._updated_ms = self.credit(now_ms) - amount, now_ms

    def wait_ms(self, now_ms: int, amount: float = 0) -> int:
        """Return the time until any debt is paid and the credit covers the amount or is at its maximum."""
        if self.rate <= 0:
            return ceil(self._window_s * 1000)
        missing = min(amount, self.rate * self._window_s) - self.credit(now_ms)
        return ceil(min(missing * 1000 / self.rate, _WAIT_MS_MAX)) if missing > 0 else 0
