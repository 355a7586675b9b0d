"""The released rate limiters and `Worker`, expressed with `Bucket` and `WorkerPool`."""

from collections.abc import Callable
from math import inf

from barnabas.base.clock import Clock
from barnabas.net.listener_config import UNLIMITED
from barnabas.storage.log_moves.future_logs import STEP_BYTES_MIN
from barnabas.system.worker import WorkerPool
from barnabas.timing import token_bucket

WINDOW_MS = 300
SLEEP_MS_MAX = 1000


class Bucket(token_bucket.Bucket):
    """Provides the released configuration members of rate limiters on `Bucket`."""

    @property
    def bytes_per_second(self) -> int | None:
        return None if self.rate == inf else int(self.rate)

    @bytes_per_second.setter
    def bytes_per_second(self, rate: int | None) -> None:
        self.rate = inf if rate is None else rate

    def limit(self, per_s: int, window_ms: int) -> None:
        self.rate, self.window_s = inf if per_s == UNLIMITED else per_s, window_ms / 1000


class CreationRate(Bucket):
    def __init__(self, per_s: int = UNLIMITED, window_ms: int = 10_000) -> None:
        super().__init__()
        self.limit(per_s, window_ms)

    def wait_ms(self, now_ms: int, amount: float = 1) -> int:
        return super().wait_ms(now_ms, amount) if self.rate else UNLIMITED

    def took(self, now_ms: int) -> None:
        self.take(1, now_ms)


class MoveQuota(Bucket):
    def __init__(self, clock: Clock) -> None:
        super().__init__()
        self._now_ms = clock.monotonic_ms

    def spend(self, count: int) -> None:
        self.take(count, self._now_ms())

    def delay_ms(self) -> int:
        return min(self.wait_ms(self._now_ms()), token_bucket.RECHECK_MS)

    def step_bytes(self, bytes_max: int) -> int:
        return int(min(bytes_max, max(STEP_BYTES_MIN, self.rate / 4)))


class Throttle:
    slept_ms = 0

    def __init__(
        self,
        bytes_per_second_max: float,
        clock: Clock,
        sleep_ms: Callable[[int], None],
        check: Callable[[], None],
    ) -> None:
        self._now_ms, self._sleep_ms, self._check = clock.monotonic_ms, sleep_ms, check
        self._bucket = Bucket(bytes_per_second_max, window_s=WINDOW_MS / 1000, now_ms=self._now_ms())

    def count(self, size_bytes: int) -> None:
        self._bucket.take(size_bytes, self._now_ms())
        for left_ms in range(self._bucket.wait_ms(self._now_ms()), 0, -SLEEP_MS_MAX):
            self._sleep_ms(min(left_ms, SLEEP_MS_MAX))
            self.slept_ms += min(left_ms, SLEEP_MS_MAX)
            self._check()


class Worker(WorkerPool):
    def __init__(self, deliver: Callable[[Callable[[], None]], None]) -> None:
        super().__init__(deliver, threads_max=1, name="barnabas-worker")
