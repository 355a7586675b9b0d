"""Finds the next record that a group has to process in each partition. Its age is the lag as time.

Markers and aborted records are skipped, because no consumer has to commit past them.
"""

import time
from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from itertools import islice
from typing import Any, Final

from barnabas.client import admin
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import AbortedTransactions, ConsumedRecord, fetched_batches, fetched_records
from barnabas.client.errors import ClientError
from barnabas.client.groups import TopicPartition
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.record_batch import TimestampType
from barnabas.security.resources import Operation

KEPT_BYTES: Final = 256
"""Keys and values are cut to this length."""

_PARTITIONS_PER_FETCH: Final = 50
_PARTITION_BYTES: Final = 32 * 1024

Waiting = dict[TopicPartition, ConsumedRecord | None]


def waiting_records(
    cluster: Cluster, offsets: Mapping[TopicPartition, int], budget_s: float = 2.0
) -> Waiting:
    """Return the first record at or after each offset, without headers; None if there is none.

    A partition is left out if the user may not read it, if it fails, or if the time is used up.
    """
    search = _Search(cluster, time.monotonic() + budget_s)
    by_leader: dict[int, dict[TopicPartition, int]] = defaultdict(dict)
    with suppress(ClientError):
        topics = {topic for topic, _ in offsets}
        readable = admin.permitted_topics(cluster, topics, Operation.READ) if topics else set()
        for (topic, number), offset in offsets.items():
            if topic in readable and number < len(partitions := cluster.topic(topic).partitions):
                by_leader[partitions[number].leader][topic, number] = offset
    for leader, led in by_leader.items():
        with suppress(ClientError):
            in_open_transactions = search.read(leader, led, read_committed=True)
            search.read(leader, in_open_transactions, read_committed=False)
    return search.found


def lag_times_ms(
    cluster: Cluster, offsets: Mapping[TopicPartition, int | None], lags: Mapping[TopicPartition, int | None]
) -> dict[TopicPartition, int]:
    """Return the age of each partition's next record by its timestamp, or 0 without one. Omit unknowns."""
    behind = {key: offset for key, offset in offsets.items() if offset is not None and lags.get(key)}
    ages = {key: 0 for key, lag in lags.items() if lag == 0}
    for key, record in waiting_records(cluster, behind).items():
        if record is None:
            ages[key] = 0
        elif record.timestamp_ms >= 0:
            ages[key] = max(0, int(time.time() * 1000) - record.timestamp_ms)
    return ages


class _Search:
    def __init__(self, cluster: Cluster, deadline_s: float) -> None:
        self._cluster = cluster
        self._deadline_s = deadline_s
        self.found: Waiting = {}

    def read(
        self, leader: int, left: dict[TopicPartition, int], *, read_committed: bool
    ) -> dict[TopicPartition, int]:
        """Search one leader's partitions; return the offsets at which an open transaction stopped that."""
        stopped = {}
        while left and time.monotonic() < self._deadline_s:
            asked = {key: left.pop(key) for key in list(islice(left, _PARTITIONS_PER_FETCH))}
            results = self._fetch(leader, asked, read_committed)
            has_records = any(result.records for result in results.values())
            for key, result in results.items():
                try:
                    offset = self._scan(key, asked[key], result)
                except ClientError:  # a corrupt batch, or a missing codec
                    continue
                if key in self.found:
                    continue
                if offset >= result.high_watermark:
                    self.found[key] = None
                elif read_committed and offset >= result.last_stable_offset:
                    stopped[key] = offset
                elif has_records:  # only a response's first batch may exceed the limit
                    left[key] = offset
        return stopped

    def _fetch(
        self, leader: int, offsets: Mapping[TopicPartition, int], read_committed: bool
    ) -> dict[TopicPartition, Any]:
        topics: dict[str, m.FetchRequestFetchTopic] = {}
        for (name, number), offset in offsets.items():
            if name not in topics:
                topics[name] = m.FetchRequestFetchTopic(
                    topic=name, topic_id=self._cluster.topic(name).topic_id
                )
            topics[name].partitions.append(
                m.FetchRequestFetchPartition(
                    partition=number, fetch_offset=offset, partition_max_bytes=_PARTITION_BYTES
                )
            )
        # With these limits, the broker keeps the fetch out of its history.
        request = m.FetchRequest(
            max_wait_ms=0, min_bytes=0, isolation_level=int(read_committed), topics=list(topics.values())
        )
        names = {topic.topic_id: name for name, topic in topics.items()}
        return {
            (topic.topic or names[bytes(topic.topic_id)], result.partition_index): result
            for topic in self._cluster.request_broker(leader, ApiKey.FETCH, request).responses
            for result in topic.partitions
            if not result.error_code
        }

    def _scan(self, key: TopicPartition, offset: int, result: Any) -> int:
        """Keep the first record of a response, if it has one; return how far it was read."""
        name, records = f"{key[0]}-{key[1]}", memoryview(result.records or b"")
        aborted = AbortedTransactions(
            [(entry.first_offset, entry.producer_id) for entry in result.aborted_transactions or ()]
        )
        for position, batch in fetched_batches(records, name, check_crc=True):
            if batch.is_control:
                aborted.marker(batch)
            elif not aborted.hides(batch):
                is_append_time = batch.timestamp_type is TimestampType.LOG_APPEND_TIME
                for record in fetched_records(records, name, position, batch):
                    if record.offset >= offset:
                        self.found[key] = ConsumedRecord(
                            *key,
                            record.offset,
                            record.timestamp,
                            is_append_time,
                            _cut(record.key),
                            _cut(record.value),
                            (),
                        )
                        return record.offset
            offset = max(offset, batch.next_offset)
        return offset


def _cut(data: bytes | None) -> bytes | None:
    return None if data is None else bytes(data[:KEPT_BYTES])
