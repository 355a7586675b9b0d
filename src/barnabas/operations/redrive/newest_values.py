"""Finds the values that keys of a compacted topic have got since their records failed.

In the record's own partition, offsets give the order. Timestamps give it in other partitions, where a key
moves when partitions are added, and wherever the record's offset cannot be trusted.

A copy that a redrive wrote has the time of that redrive. Where a letter's offset says nothing, a copy is
therefore ordered by the record and the letter that it was sent from.
"""

import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from barnabas.client import admin
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.selection import Selection, read_offsets
from barnabas.operations.redrive.decision import LETTER_HEADER, RECORD_HEADER
from barnabas.operations.redrive.twins import digest

_KEYS_MAX: Final = 500_000
"""Origins with more keys are scanned again for each chunk."""

_UNDECIDED: Final = b""
"""The digest of a value that depends on an open transaction, which equals no other."""


_STAMP: Final = re.compile(rb"([A-Za-z0-9._-]+):(\d{1,10}):(\d{1,19})")

Position = tuple[str, int, int]
"""A topic, partition and offset."""


class Lineage(NamedTuple):
    """The record that failed and its letter, as far as they are known."""

    record: Position | None = None
    letter: Position | None = None

    def follows(self, other: Lineage) -> bool | None:
        """Whether this value is newer than `other`; None if no partition has both."""
        for own, others in zip(self, other, strict=True):
            if own and others and own[:2] == others[:2]:
                return own[2] > others[2]
        return None


def _lineage_of(copy: ConsumedRecord) -> Lineage | None:
    headers = dict(copy.headers)
    if LETTER_HEADER not in headers:
        return None
    stamps = (_STAMP.fullmatch(headers.get(name) or b"") for name in (RECORD_HEADER, LETTER_HEADER))
    return Lineage(*((one[1].decode(), int(one[2]), int(one[3])) if one else None for one in stamps))


class Version(NamedTuple):
    """Where and when a key had the value that failed.

    Attributes:
        topic: the destination. The partition and offset are None unless the record was there.
        is_found: the record is still at that offset.
        lineage: given if the destination is not the letter's origin.
    """

    topic: str
    key: bytes | None
    partition: int | None
    offset: int | None
    timestamp_ms: int | None
    is_found: bool
    lineage: Lineage | None = None


class _Newest(NamedTuple):
    partition: int
    offset: int
    timestamp_ms: int
    value: bytes
    lineage: Lineage | None

    def may_follow(self, version: Version) -> bool:
        follows = self.lineage.follows(version.lineage) if self.lineage and version.lineage else None
        if follows is not None:
            return follows
        if self.partition == version.partition and version.offset is not None:
            if self.offset > version.offset:
                return True
            if version.is_found:
                return False
        return version.timestamp_ms is None or self.timestamp_ms >= version.timestamp_ms


class NewestValues:
    """Remembers each key's last record in each partition, so that no offset is read twice."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._newest: dict[bytes, tuple[_Newest, ...]] = {}
        self._scanned: dict[tuple[str, int], range] = {}

    def scan(self, topic: str, versions: Sequence[Version]) -> Iterator[None]:
        """Read whatever may follow `versions`, and yield after each record. Raises ClientError."""
        if len(self._newest) >= _KEYS_MAX:
            self._newest, self._scanned = {}, {}
        cluster, wanted = self._cluster, {digest(topic, version.key) for version in versions}
        cluster.forget_topic(topic)
        stable = Selection().spans(cluster, topic, read_committed=True)
        ends = admin.list_offsets(cluster, topic, stable, admin.LATEST)
        since_ms = max(0, min(version.timestamp_ms or 0 for version in versions))
        by_time = admin.list_offsets(cluster, topic, stable, since_ms)
        for partition, held in stable.items():
            own = [version for version in versions if version.partition == partition]
            starts = [ends[partition], *(version.offset or 0 for version in own)]
            if by_time[partition] >= 0 and sum(version.is_found for version in own) < len(versions):
                starts.append(by_time[partition])
            span = range(max(min(starts), held.start), ends[partition])
            for record in self._unread(topic, partition, span, held):
                if (key := digest(topic, record.key)) in wanted or len(self._newest) < _KEYS_MAX:
                    self._note(key, record, is_stable=record.offset < held.stop)
                yield

    def _unread(self, topic: str, partition: int, span: range, stable: range) -> Iterator[ConsumedRecord]:
        done = self._scanned.get((topic, partition), range(span.start, span.start))
        for start, stop in ((span.start, done.start), (max(done.stop, stable.start), span.stop)):
            before, after = range(start, min(stop, stable.stop)), range(max(start, stable.stop), stop)
            yield from read_offsets(self._cluster, topic, partition, before, read_committed=True)
            yield from read_offsets(self._cluster, topic, partition, after, read_committed=False)
        self._scanned[topic, partition] = range(min(span.start, done.start), span.stop)

    def _note(self, key: bytes, record: ConsumedRecord, *, is_stable: bool) -> None:
        known = {newest.partition: newest for newest in self._newest.get(key, ())}
        previous, value = known.get(record.partition), digest(record.value)
        if previous is None or previous.offset < record.offset:
            if not is_stable and (previous is None or previous.value != value):
                value = _UNDECIDED
            known[record.partition] = _Newest(
                record.partition, record.offset, record.timestamp_ms, value, _lineage_of(record)
            )
            self._newest[key] = tuple(known.values())

    def after(self, version: Version) -> set[bytes]:
        """Return the digests of the key's current values that may be newer. Call `scan` first."""
        known = self._newest.get(digest(version.topic, version.key), ())
        return {newest.value for newest in known if newest.may_follow(version)}
