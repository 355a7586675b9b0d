"""Reads the records of one partition that match the console's form, in steps of limited time."""

import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace

from barnabas.client.consumer import ConsumedRecord, Consumer, part_of
from barnabas.client.key_formats import Guess
from barnabas.client.record_filter import RecordFilter
from barnabas.operations.redrive.dead_letters import BINARY_NUMBERS
from barnabas.operations.web.console.schemas import RecordDecoder
from barnabas.operations.web.console.visit import PAGE_ROWS, Row, Visit
from barnabas.protocol.record_batch import BatchHeader
from barnabas.protocol.records import first_key_and_value

_FETCH_BYTES_MIN, _FETCH_BYTES_MAX = 128 << 10, 2 << 20
_GUESSED_RECORD_BYTES = 100
_FIRST_WINDOW = 4
_WINDOW_GROWTH_MAX = 8
_SAMPLES_MAX = 10
"""Batches of each partition. It limits what a topic without keys costs."""


def wanted_headers(visit: Visit) -> list[tuple[str, bytes | None]]:
    """Return the header that the parameter `header` selects, with None for any value."""
    name, equals, value = visit.text("header").partition("=")
    return [(name, value.encode() if equals else None)] if name or equals else []


def reads_committed(visit: Visit) -> bool:
    return not visit.text("uncommitted")


def wanted_records(visit: Visit) -> RecordFilter:
    """Return the filter for the parameters `whole_key`, `key`, `value` and `header`."""
    return RecordFilter(
        key=visit.text("whole_key").encode() or None,
        key_contains=visit.text("key").encode() or None,
        value_contains=visit.text("value").encode() or None,
        headers=wanted_headers(visit),
        number_headers=BINARY_NUMBERS,
        is_hex=visit.text("format") == "hex",
    )


class _OutOfTimeError(Exception):
    """The page's time for reading is used up."""


class Scan:
    """Searches one partition.

    Args:
        deadline_s: when it gives up, even without having advanced.

    Attributes:
        undecoded_count: the keys and values that were searched as stored, because decoding them failed.
        is_cut_short: the step's time ended before it had a page of matches.
        encodings: each "key" or "value" that seems to need decoding, with its likely encoding.
    """

    def __init__(
        self, visit: Visit, partition: int, wanted: RecordFilter, decoder: RecordDecoder, deadline_s: float
    ) -> None:
        self._visit = visit
        self._partition = partition
        self._decoder = decoder
        self._deadline_s = deadline_s
        self._wanted = replace(
            wanted,
            decode=self._decode,
            decoded_parts=("key", "value"),
            may_decode_in=decoder.may_decode_in,
            key_format=decoder.key_format.number,
            key_window=decoder.key_format.window,
        )
        self._position = 0
        self.read_count = self.match_count = self.undecoded_count = 0
        self.is_cut_short = False
        self.encodings: set[tuple[str, Guess]] = set()
        self._unsampled = {"key", "value"}
        self._samples_left = _SAMPLES_MAX

    def _sample(self, records: bytes | bytearray) -> None:
        """Guess the encodings from the first key and the first value, which a whole batch may lack."""
        self._samples_left -= 1
        for part, data in zip(("key", "value"), first_key_and_value(records), strict=True):
            if data and part in self._unsampled:
                self._unsampled.remove(part)
                self.encodings.update((part, guess) for guess in self._decoder.missed_encodings(part, data))

    def _decode(self, record: ConsumedRecord, name: str) -> bytes | None:
        """Return the decoded "key" or "value", or None."""
        data = getattr(record, name)
        if not self._decoder.takes(name, data):
            return None
        part = self._decoder.part({"data": data, "size": len(data)}, name) or {}
        self.undecoded_count += "problem" in part
        return part["data"] if "stored_size" in part else None

    def _check_time(self) -> None:
        if time.monotonic() > self._deadline_s:
            raise _OutOfTimeError

    def read(self, offsets: range) -> Iterator[ConsumedRecord | None]:
        """Yield each match. Yield None after any other record and each fetch, so the caller can stop."""

        def skips(_partition: int, batch: BatchHeader, records: bytes | bytearray) -> bool:
            if batch.records_count and self._unsampled and self._samples_left:
                self._sample(records)
            searched = part_of(batch, offsets)
            if searched is None or not self._wanted.rules_out(batch, records):
                return False
            self.read_count += searched.records_count
            if batch.next_offset >= offsets.stop:
                consumer.unassign(self._partition)
            return True

        consumer = Consumer(
            self._visit.cluster,
            self._visit.text("topic"),
            {self._partition: offsets.start},
            read_committed=reads_committed(self._visit),
            partition_bytes=min(
                max(len(offsets) * _GUESSED_RECORD_BYTES, _FETCH_BYTES_MIN), _FETCH_BYTES_MAX
            ),
            skips=skips,
        )
        self._position = offsets.start
        while self._position < offsets.stop:
            self._check_time()
            for one in consumer.poll():
                if one.offset >= offsets.stop:
                    consumer.unassign(self._partition)
                    break
                is_match = self._wanted.matches(one)
                self._check_time()  # after matching, because a decoder that is out of time decodes nothing
                self._position = one.offset + 1
                self.read_count += 1
                self.match_count += is_match
                yield one if is_match else None
            self._position = min(consumer.positions.get(self._partition, offsets.stop), offsets.stop)
            yield None

    def first(
        self, offsets: range, step_s: float, as_row: Callable[[ConsumedRecord], Row]
    ) -> tuple[list[Row], range]:
        """Return up to a page of the first matches, and the offsets that were not searched."""
        rows, until_s = [], time.monotonic() + step_s
        with suppress(_OutOfTimeError):
            for one in self.read(offsets):
                if one is not None:
                    rows.append(as_row(one))
                elif time.monotonic() > until_s and self._position > offsets.start:
                    break
                if len(rows) == PAGE_ROWS:
                    break
        rest = range(self._position, offsets.stop)
        self.is_cut_short = bool(rest) and len(rows) < PAGE_ROWS
        return rows, rest

    def last(
        self, offsets: range, step_s: float, as_row: Callable[[ConsumedRecord], Row]
    ) -> tuple[list[Row], range]:
        """Return the last matches, newest first, and the offsets that were not searched.

        A log can only be read forwards, so this reads windows, which grow as far as the time allows. They
        also grow for as long as a larger one costs little more, as on a slow link or with large batches.
        """
        rows: list[Row] = []
        window, until_s, first_s = _FIRST_WINDOW, time.monotonic() + step_s, 0.0
        while offsets and len(rows) < PAGE_ROWS:
            began_s, counts = time.monotonic(), (self.read_count, self.match_count, self.undecoded_count)
            matches = (as_row(one) for one in self.read(offsets[-window:]) if one is not None)
            try:
                rows += reversed(deque(matches, PAGE_ROWS + 1))
            except _OutOfTimeError:  # the next page reads this window again
                self.read_count, self.match_count, self.undecoded_count = counts
                break
            offsets, now_s = offsets[:-window], time.monotonic()
            is_browsing = 0 < self.read_count == self.match_count  # its page fills soon
            took_s = max(now_s - began_s, 1e-6)
            first_s = first_s or took_s
            is_cheap = took_s < 2 * first_s
            if now_s > until_s and not (is_browsing or is_cheap):
                break
            growth = _WINDOW_GROWTH_MAX if is_cheap else (until_s - now_s) / took_s
            window = PAGE_ROWS if is_browsing else int(window * min(max(growth, 1), _WINDOW_GROWTH_MAX))
        self.is_cut_short = bool(offsets) and len(rows) < PAGE_ROWS
        return rows, offsets
