"""Finds the dead letters that a user has replaced, by resending an edited copy to the same topic.

A correction's mark names its letter by its place and by a hash of its content. The place alone would name
another letter once the topic was copied or recreated, and the hash alone would also name the equal letters of
other records. Either of those would then never be sent. A letter's twins are replaced with it.
"""

import hashlib
import json
import re
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.selection import Selection, read_offsets
from barnabas.operations.redrive.dead_letters import (
    NO_OWN_HEADERS,
    REPLACES_HEADER,
    Letter,
    OwnHeaders,
    parse_letter,
)
from barnabas.operations.redrive.twins import digest, identity

_PAUSE_OFFSETS: Final = 20_000
_MARK: Final = re.compile(rb"([A-Za-z0-9._-]+):(\d{1,10}):(\d{1,19}):([0-9a-f]+)")


class _Mark(NamedTuple):
    topic: str
    partition: int
    offset: int
    content: str


def _mark_in(record: ConsumedRecord) -> _Mark | None:
    found = _MARK.fullmatch(dict(record.headers).get(REPLACES_HEADER) or b"")
    return _Mark(found[1].decode(), int(found[2]), int(found[3]), found[4].decode()) if found else None


def _own_mark(record: ConsumedRecord) -> _Mark | None:
    """A letter inherits the headers of its record, so a mark of another topic does not make it a version."""
    mark = _mark_in(record)
    return mark if mark and mark.topic == record.topic else None


def _mark_for(record: ConsumedRecord) -> _Mark:
    parts = [record.key, record.value]
    for name, content in record.headers:
        parts += name.encode("utf-8", "surrogateescape"), content
    sizes = json.dumps([record.timestamp_ms, *(None if part is None else len(part) for part in parts)])
    hashed = hashlib.sha256(b"".join([sizes.encode(), *filter(None, parts)])).hexdigest()[:32]
    return _Mark(record.topic, record.partition, record.offset, hashed)


def first_version(record: ConsumedRecord) -> bytes:
    """Return the value of REPLACES_HEADER for a correction of this letter, which may itself be one."""
    return ":".join(map(str, _own_mark(record) or _mark_for(record))).encode()


def first_position(record: ConsumedRecord) -> tuple[str, int, int]:
    """Return where a letter was first written. A correction has its letter's turn, and not its own."""
    return (_own_mark(record) or record)[:3]


class Corrections:
    """The corrections in one dead letter topic. Of several corrections of a letter, the last one counts."""

    def __init__(self, own: OwnHeaders = NO_OWN_HEADERS) -> None:
        self._own = own
        self._corrected_ms: dict[bytes, int] = {}  # by identity
        self._failed_values: dict[_Mark, bytes] = {}
        self._contents: set[bytes] = set()
        self._last: dict[_Mark, tuple[int, int, int]] = {}
        self._moved: set[str] = set()  # the hashes of corrected letters that are not where their marks say

    def scan(self, cluster: Cluster, topic: str) -> Iterator[None]:
        """Read the whole topic, and yield now and then if it is long. Raises ClientError."""
        wanted, spans = REPLACES_HEADER.encode(), Selection().spans(cluster, topic, read_committed=True)
        for partition, span in spans.items():
            for start in span[::_PAUSE_OFFSETS]:  # most batches are skipped, so records cannot be counted
                if start > span.start:
                    yield
                part = range(start, min(start + _PAUSE_OFFSETS, span.stop))
                for record in read_offsets(
                    cluster, topic, partition, part, read_committed=True, containing=wanted
                ):
                    if mark := _mark_in(record):
                        self._last[mark] = max(_order(record), self._last.get(mark, _order(record)))
        self._find_moved(cluster, topic, spans)

    def _find_moved(self, cluster: Cluster, topic: str, spans: Mapping[int, range]) -> None:
        places: dict[int, dict[int, set[str]]] = {}
        for mark in self._last:
            span = spans.get(mark.partition, range(0))
            if mark.topic != topic or mark.offset >= span.stop:
                self._moved.add(mark.content)
            elif mark.offset in span:
                places.setdefault(mark.partition, {}).setdefault(mark.offset, set()).add(mark.content)
        for partition, contents in places.items():
            for record in read_offsets(cluster, topic, partition, sorted(contents), read_committed=True):
                mark = _mark_for(record)
                self._moved |= contents[record.offset] - {mark.content}
                if mark in self._last:
                    self._note_corrected(mark, record)

    def _note_corrected(self, mark: _Mark, record: ConsumedRecord) -> None:
        letter = parse_letter(record, self._own)
        if found := identity(record, letter):
            self._corrected_ms[found] = record.timestamp_ms
        else:
            self._contents.add(digest(letter.topic, letter.key, letter.value))
        if not letter.lacks_value:
            self._failed_values[mark] = digest(letter.value)

    def failed_value(self, record: ConsumedRecord) -> bytes | None:
        """Return the `digest` of the value that a correction replaces, if that is known."""
        mark = _own_mark(record) if self._failed_values else None
        return self._failed_values.get(mark) if mark else None

    def corrected_twin_ms(self, record: ConsumedRecord, letter: Letter) -> int | None:
        """Return the timestamp of a letter's corrected twin, if the topic still has one."""
        if not self._corrected_ms or _own_mark(record):
            return None
        return self._corrected_ms.get(identity(record, letter))

    def resembles_corrected(self, letter: Letter) -> bool:
        """Whether a letter has the key and value of a corrected one that does not say which record failed."""
        if not self._contents or letter.edited:
            return False
        return digest(letter.topic, letter.key, letter.value) in self._contents

    def is_replaced(self, record: ConsumedRecord) -> bool:
        if not self._last:
            return False
        if mark := _own_mark(record):
            return self._last.get(mark, _order(record)) > _order(record)
        mark = _mark_for(record)
        return mark in self._last or mark.content in self._moved


def _order(record: ConsumedRecord) -> tuple[int, int, int]:
    return record.timestamp_ms, record.partition, record.offset
