"""Finds the values that keys of a compacted topic have got since their records failed.

In the record's own partition, offsets give the order. Timestamps give it in other partitions, where a key
moves when partitions are added, and wherever the record's offset cannot be trusted.
"""

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from barnabas.client import admin
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.selection import Selection, read_offsets
from barnabas.operations.redrive.decision import digest

_KEYS_MAX: Final = 500_000
"""Origins with more keys are scanned again for each chunk."""

_UNDECIDED: Final = b""
"""The digest of a value that depends on an open transaction, which equals no other."""


class Version(NamedTuple):
    """Where and when a key had the value that failed. `is_found`: the record is still at that offset."""

    topic: str
    key: bytes | None
    partition: int | None
    offset: int | None
    timestamp_ms: int | None
    is_found: bool


class _Newest(NamedTuple):
    partition: int
    offset: int
    timestamp_ms: int
    value: bytes

    def may_follow(self, version: Version) -> bool:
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
            known[record.partition] = _Newest(record.partition, record.offset, record.timestamp_ms, value)
            self._newest[key] = tuple(known.values())

    def after(self, version: Version) -> set[bytes]:
        """Return the digests of the key's current values that may be newer. Call `scan` first."""
        known = self._newest.get(digest(version.topic, version.key), ())
        return {newest.value for newest in known if newest.may_follow(version)}
