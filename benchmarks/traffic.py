"""Application traffic: JSON values of varying size with a key and two headers, and requests that carry it."""

import json
import random
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.compression import Codec
from barnabas.protocol.record_batch_builder import BatchBuilder

VERSIONS = {
    ApiKey.PRODUCE: 13,
    ApiKey.FETCH: 17,
    ApiKey.LIST_OFFSETS: 7,
    ApiKey.OFFSET_COMMIT: 9,
    ApiKey.OFFSET_FETCH: 7,
    ApiKey.FIND_COORDINATOR: 3,
    ApiKey.JOIN_GROUP: 9,
    ApiKey.SYNC_GROUP: 4,
    ApiKey.DESCRIBE_GROUPS: 5,
    ApiKey.LIST_GROUPS: 4,
    ApiKey.INIT_PRODUCER_ID: 5,
    ApiKey.END_TXN: 5,
    ApiKey.TXN_OFFSET_COMMIT: 5,
    ApiKey.INCREMENTAL_ALTER_CONFIGS: 1,
    ApiKey.CONSUMER_GROUP_HEARTBEAT: 1,
}
WORDS = ("order", "paid", "shipped", "cart", "item", "user", "view", "click", "refund", "price", "basket")


class BenchmarkError(Exception):
    """A measurement is invalid or cannot be made."""


def records(count: int, seed: int = 0) -> Iterator[tuple[bytes, bytes, bytes]]:
    """Yield key, value and trace id; the same seed gives the same records."""
    rng = random.Random(seed)
    for _ in range(count):
        text = " ".join(rng.choices(WORDS, k=rng.randint(1, 28)))
        value = json.dumps({"id": rng.randrange(10**12), "amount": rng.random(), "text": text})
        yield b"user-%d" % rng.randrange(10**6), value.encode(), rng.randbytes(8).hex().encode()


def an_hour_ago_ms() -> int:
    """Return a timestamp that retention keeps, and that leaves room for later ones."""
    return time.time_ns() // 1_000_000 - 3_600_000


def batch(count: int, seed: int = 0, **options: Any) -> bytes:
    """Return a record batch; the options are those of BatchBuilder."""
    builder = BatchBuilder(**options)
    now_ms = time.time_ns() // 1_000_000
    for index, (key, value, trace) in enumerate(records(count, seed)):
        headers = [("trace", trace), ("type", b"order")]
        builder.append(timestamp=now_ms + index // 50, key=key, value=value, headers=headers)
    return bytes(builder.build())


@dataclass(frozen=True)
class Produce:
    """A Produce request with one batch of `records` records for each partition."""

    partitions: int
    records: int
    connections: int = 16
    codec: Codec = Codec.NONE

    def request(self, topic_id: bytes, **producer: Any) -> m.ProduceRequest:
        data = [
            m.ProduceRequestPartitionProduceData(
                index=index, records=batch(self.records, index, codec=self.codec, **producer)
            )
            for index in range(self.partitions)
        ]
        topic = m.ProduceRequestTopicProduceData(topic_id=topic_id, partition_data=data)
        return m.ProduceRequest(acks=-1, timeout_ms=30_000, topic_data=[topic])


@dataclass(frozen=True)
class Fetch:
    """A Fetch request for partitions that each hold `batches` batches of `records` records."""

    partitions: int
    records: int = 10
    connections: int = 16
    batches: int = 1
    offset: int = 0

    def contents(self, topic_id: bytes) -> list[m.ProduceRequest]:
        """Return the requests that fill the topic."""
        return [Produce(self.partitions, self.records).request(topic_id)] * self.batches

    def request(self, topic_id: bytes, max_wait_ms: int = 0) -> m.FetchRequest:
        partitions = [
            m.FetchRequestFetchPartition(
                partition=index, fetch_offset=self.offset, partition_max_bytes=1 << 20
            )
            for index in range(self.partitions)
        ]
        topic = m.FetchRequestFetchTopic(topic_id=topic_id, partitions=partitions)
        return m.FetchRequest(max_wait_ms=max_wait_ms, min_bytes=1, max_bytes=50 << 20, topics=[topic])


CATCH_UP = Fetch(12, 430, connections=4, batches=2)
HEADLINE: dict[str, Produce | Fetch] = {
    "Produce, batches of 500": Produce(1, 500, connections=4),
    "Produce, batches of 500, zstd": Produce(1, 500, connections=4, codec=Codec.ZSTD),
    "Produce, 12 partitions of 10 records per request": Produce(12, 10),
    "Produce, one record per request": Produce(1, 1),
    "Fetch, one small batch from each of 12 partitions": Fetch(12),
    "Fetch, catching up: 12 partitions of 170 KB": CATCH_UP,
    "Empty fetch": Fetch(1, offset=10),
}


def error_codes(response: Any) -> set[int]:
    """Return the error codes at all levels of a response."""
    codes = {getattr(response, "error_code", 0)}
    for field in ("responses", "topics", "partitions", "partition_responses", "groups"):
        for child in getattr(response, field, None) or ():
            codes |= error_codes(child)
    return codes - {0}


def checked(response: Any) -> Any:
    """Return a response, or raise BenchmarkError if it contains an error."""
    if codes := error_codes(response):
        raise BenchmarkError(f"{type(response).__name__} has error codes {sorted(codes)}")
    return response
