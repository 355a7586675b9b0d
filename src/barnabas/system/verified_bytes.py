"""The bytes of a file of batches that may be served: those appended or verified in the last minute (F48).

Any program can load a page from the disk without the broker noticing, so trust in the page cache expires. A
miss ends it at once. Bytes that nobody has recorded here are never trusted.
"""

from bisect import bisect_left, bisect_right
from operator import attrgetter
from typing import Final, NamedTuple

from barnabas.base.clock import Clock

VERIFIED_FOR_MS: Final = 60_000

_SHARED_EXPIRY_MS: Final = VERIFIED_FOR_MS // 2
"""Adjacent bytes that were verified within this time share one span, which expires with the oldest."""

SPANS_MAX: Final = 256
"""Each reader of a file has about two. Beyond this, the span that expires first is forgotten."""

NO_END: Final = 2**63 - 1


class Span(NamedTuple):
    """Consecutive sound batches from position `start` up to `end`.

    Attributes:
        first_offset, next_offset: no other batch of the file has an offset in this range.
    """

    start: int
    end: int
    first_offset: int
    next_offset: int
    until_ms: int = 0


_NO_APPENDS: Final = Span(NO_END, NO_END, NO_END, NO_END)
_START, _END, _FIRST_OFFSET = attrgetter("start"), attrgetter("end"), attrgetter("first_offset")


class VerifiedBytes:
    """The trusted spans of one file. Only the event loop adds any; any thread may ask, or forget them.

    Attributes:
        appended: the newest appends, as a span without an end, so that an append need not update it.
        renew_ms: from this time on, an append must call `begin_appends`.
        generation: rises with `forget`. A check that began in an earlier one proves nothing.
        flaw_at: the position at which the last check found corruption, or -1. Read-ahead stops there.
    """

    __slots__ = ("_spans", "appended", "clock", "flaw_at", "generation", "renew_ms")

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self._spans: tuple[int, tuple[Span, ...]] = (0, ())  # their generation, and the spans in order
        self.appended = _NO_APPENDS
        self.generation = self.renew_ms = 0
        self.flaw_at = -1

    def covers(self, position: int, length: int) -> bool:
        appended = self.appended
        if position >= appended.start and self.clock.monotonic_ms() < appended.until_ms:
            return True
        span = self.at_position(position)
        return span is not None and position + length <= span.end

    def at_position(self, position: int) -> Span | None:
        """Return the longest trusted span that holds a position, or else the nearest one before it."""
        return self._joined(position, _START)

    def at_offset(self, offset: int) -> Span | None:
        """Return the longest trusted span that holds an offset, or else the nearest one before it."""
        return self._joined(offset, _FIRST_OFFSET)

    def after(self, position: int) -> Span | None:
        """Return the first trusted span that begins after a position."""
        now_ms = self.clock.monotonic_ms()
        spans = (*self._current(self.generation), self.appended)
        later = spans[bisect_right(spans, position, key=_START) :]
        return next((span for span in later if span.until_ms > now_ms), None)

    def _joined(self, value: int, key: attrgetter[int]) -> Span | None:
        now_ms, appended = self.clock.monotonic_ms(), self.appended
        if appended.until_ms <= now_ms:
            appended = _NO_APPENDS
        if value >= key(appended):
            return appended
        spans = self._current(self.generation)
        first = last = bisect_right(spans, value, key=key) - 1
        if first < 0 or spans[first].until_ms <= now_ms:
            return None
        while first and spans[first - 1].end == spans[first].start and spans[first - 1].until_ms > now_ms:
            first -= 1
        for following in spans[last + 1 :]:
            if following.start != spans[last].end or following.until_ms <= now_ms:
                break
            last += 1
        head, tail = spans[first], appended if spans[last].end >= appended.start else spans[last]
        return head if head is tail else Span(head.start, tail.end, head.first_offset, tail.next_offset)

    def _current(self, generation: int) -> tuple[Span, ...]:
        their_generation, spans = self._spans
        return spans if their_generation == generation else ()

    def begin_appends(self, position: int, offset: int) -> None:
        """Trust what is appended from the file's end on. `offset` follows its last batch."""
        generation, before, now_ms = self.generation, self.appended, self.clock.monotonic_ms()
        if before.start < position and before.until_ms > now_ms:
            self.add(before._replace(end=position, next_offset=offset), generation)
        self.renew_ms = now_ms + _SHARED_EXPIRY_MS
        self.appended = Span(position, NO_END, offset, NO_END, now_ms + VERIFIED_FOR_MS)

    def add(self, new: Span, generation: int) -> None:
        """Trust a span until its `until_ms`, unless `forget` was called since `generation`."""
        if generation != self.generation:
            return
        now_ms = self.clock.monotonic_ms()
        spans = [span for span in self._current(generation) if span.until_ms > now_ms]
        first, stop = bisect_left(spans, new.start, key=_END), bisect_right(spans, new.end, key=_START)
        before, after, joined = [], [], new
        for old in spans[first:stop]:  # those that overlap or touch it
            until_ms = min(joined.until_ms, old.until_ms)
            is_shared = until_ms >= now_ms + _SHARED_EXPIRY_MS
            if old.start < new.start and is_shared:
                joined = joined._replace(start=old.start, first_offset=old.first_offset, until_ms=until_ms)
            elif old.start < new.start:
                before.append(old._replace(end=new.start, next_offset=new.first_offset))
            if old.end > new.end and is_shared:
                joined = joined._replace(end=old.end, next_offset=old.next_offset, until_ms=until_ms)
            elif old.end > new.end:
                after.append(old._replace(start=new.end, first_offset=new.next_offset))
        spans[first:stop] = [*before, joined, *after]
        while len(spans) > SPANS_MAX:
            spans.remove(min((span for span in spans if span is not joined), key=attrgetter("until_ms")))
        self._spans = generation, tuple(spans)

    def forget(self) -> None:
        """Trust nothing any more: a read has missed the page cache, or the file has changed."""
        self.generation += 1
        self.appended, self.renew_ms, self.flaw_at = _NO_APPENDS, 0, -1
