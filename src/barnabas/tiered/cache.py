"""A bounded cache that worker threads fill. A download belongs to the cache, so it outlasts any request.

Space is reserved when a download starts. An entry is protected from eviction until its reader has finished
with it, for a few seconds at most. With more readers than space, downloads therefore queue instead of
evicting each other's results unread.
"""

from collections.abc import Callable, Hashable
from dataclasses import dataclass, field
from typing import Any, Final

from barnabas.base.clock import Clock
from barnabas.timing.steps import StepRunner, Steps, in_thread, wait_for
from barnabas.timing.token_bucket import Bucket

CallLater = Callable[[int, Callable[[], None]], object]

_PROTECTED_MS: Final = 5000
_RECHECK_MS: Final = 50
_FAILURE_DELAY_MS: Final = 250
"""Clients repeat a failed fetch at once, so a store that fails fast would be flooded."""


@dataclass(slots=True, eq=False)
class Entry:
    """One download. It has a value or an error once it is done."""

    key: Hashable
    size: int
    load: Callable[[], Any]
    is_read_ahead: bool = False
    is_done: bool = False
    value: Any = None
    error: Exception | None = None
    protected_until_ms: int = 0
    waiters: set[Callable[[], None]] = field(default_factory=set)


@dataclass(kw_only=True, eq=False)
class DownloadCache:
    """Runs downloads from the object store on worker threads, and caches the results. Event loop only.

    Attributes:
        capacity: limits the total size of the entries. An entry above it is admitted if it is alone.
        running_max, queued_max: the most downloads in progress and waiting.
    """

    clock: Clock
    steps: StepRunner
    call_later: CallLater
    quota: Bucket
    capacity: int
    entries_max: int
    running_max: int
    queued_max: int
    on_loaded: Callable[[Entry], None]
    on_evicted: Callable[[Any], None] = lambda _: None

    def __post_init__(self) -> None:
        self.entries: dict[Hashable, Entry] = {}  # least recently used first
        self.queued: dict[Hashable, Entry] = {}
        self.size = 0
        self._running = 0
        self._recheck_is_due = False

    def get(
        self, key: Hashable, size: int, load: Callable[[], Any], wake: Callable[[], None]
    ) -> Entry | None:
        """Return a finished download; otherwise return None, and call `wake` when it ends.

        A missing download is queued. If the queue is full it is not, and `wake` is never called.
        """
        entry = self.entries.pop(key, None)
        if entry is not None:
            self.entries[key] = entry
            if entry.is_done:
                return entry
            entry.waiters.add(wake)
        elif key in self.queued:
            self.queued[key].waiters.add(wake)
        elif len(self.queued) < self.queued_max:
            self.queued[key] = Entry(key, size, load, waiters={wake})
            self._start_queued()
        return None

    def read_ahead(self, key: Hashable, size: int, load: Callable[[], Any]) -> Entry | None:
        """Prefetch an entry if there is spare capacity. Return it, finished or not; None if not started."""
        if key not in self.entries and not self.queued and self._running < max(1, self.running_max - 1):
            now_ms = self.clock.monotonic_ms()
            in_use = sum(
                e.size for e in self.entries.values() if not e.is_done or e.protected_until_ms > now_ms
            )
            if in_use + size <= self.capacity // 2 and self._make_room(size):
                self._start(Entry(key, size, load, is_read_ahead=True))
        return self.entries.get(key)

    def finish(self, entry: Entry) -> None:
        """Mark an entry as read, so that it may be evicted. A failed entry is evicted shortly after."""
        entry.protected_until_ms = 0
        if entry.error is not None:
            self.call_later(1, lambda: self._evict(entry))
        elif self.queued:
            self._start_queued()

    def close(self) -> None:
        for entry in list(self.entries.values()):
            self._evict(entry)

    def _start_queued(self) -> None:
        while self.queued and self._running < self.running_max:
            entry = next(iter(self.queued.values()))
            if not self._make_room(entry.size):
                if not self._recheck_is_due:
                    self._recheck_is_due = True
                    self.call_later(_RECHECK_MS, self._recheck)
                return
            self._start(self.queued.pop(entry.key))

    def _recheck(self) -> None:
        self._recheck_is_due = False
        self._start_queued()

    def _make_room(self, size: int) -> bool:
        """Return whether quota and space allow a download now, evicting as needed."""
        now_ms = self.clock.monotonic_ms()
        if self.quota.wait_ms(now_ms):
            return False
        while self.entries and (self.size + size > self.capacity or len(self.entries) >= self.entries_max):
            unused = next(
                (e for e in self.entries.values() if e.is_done and e.protected_until_ms <= now_ms), None
            )
            if unused is None:
                return False
            self._evict(unused)
        return True

    def _evict(self, entry: Entry) -> None:
        if self.entries.get(entry.key) is entry:
            del self.entries[entry.key]
            self.size -= entry.size
            if entry.value is not None:
                self.on_evicted(entry.value)

    def _start(self, entry: Entry) -> None:
        self.entries[entry.key] = entry
        self.size += entry.size
        self._running += 1
        self.quota.take(entry.size, self.clock.monotonic_ms())
        self.steps.run(self._download(entry))

    def _download(self, entry: Entry) -> Steps[None]:
        try:
            entry.value = yield from in_thread(entry.load)
        except Exception as error:
            yield from sleep(self.call_later, _FAILURE_DELAY_MS)
            entry.error = error
            self.call_later(_PROTECTED_MS if entry.waiters else 1, lambda: self._evict(entry))
        self._running -= 1
        entry.is_done = True
        entry.protected_until_ms = self.clock.monotonic_ms() + _PROTECTED_MS
        self.on_loaded(entry)
        while entry.waiters:
            entry.waiters.pop()()
        self._start_queued()


def sleep(call_later: CallLater, delay_ms: int) -> Steps[None]:
    yield from wait_for(lambda resume: call_later(delay_ms, lambda: resume(None)))
