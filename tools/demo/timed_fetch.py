"""Fetches of one partition, timed by the client."""

import ssl
import time
from dataclasses import dataclass

from barnabas.base.uuids import NULL_UUID
from barnabas.protocol import messages
from barnabas.protocol.record_batch import iter_batches
from harness.wire import Wire

FETCH_VERSION = 17


@dataclass(frozen=True, slots=True, kw_only=True)
class TimedResponse:
    """The response to a Fetch of at most one partition.

    Attributes:
        took_ms: from sending the request until the response is decoded.
        partitions: the number in the response; an incremental fetch omits unchanged ones.
    """

    client_id: str
    correlation_id: int
    took_ms: float
    error_code: int
    session_id: int
    partitions: int
    partition_error: int
    high_watermark: int
    records: memoryview

    @property
    def record_count(self) -> int:
        """The records in complete batches."""
        batches = iter_batches(self.records, allow_partial_tail=True)
        return sum(header.records_count for _, header in batches)


class FetchClient(Wire):
    def __init__(self, port: int, client_id: str, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(port, 60, client_id=client_id, tls=tls)
        self._fetch_sent = (0, 0.0)

    def timed_fetch(self, request: messages.FetchRequest) -> TimedResponse:
        self.send_fetch(request)
        return self.receive_fetch()

    def send_fetch(self, request: messages.FetchRequest) -> None:
        since_s = time.perf_counter()
        self._fetch_sent = (self.send(request, FETCH_VERSION), since_s)

    def receive_fetch(self) -> TimedResponse:
        correlation_id, since_s = self._fetch_sent
        response = self.receive()
        took_ms = (time.perf_counter() - since_s) * 1000
        found = [partition for topic in response.responses for partition in topic.partitions]
        assert len(found) <= 1, "one partition was asked for"
        return TimedResponse(
            client_id=self.client_id,
            correlation_id=correlation_id,
            took_ms=took_ms,
            error_code=response.error_code,
            session_id=response.session_id,
            partitions=len(found),
            partition_error=found[0].error_code if found else 0,
            high_watermark=found[0].high_watermark if found else -1,
            records=memoryview(found[0].records if found else b""),
        )

    def create_topic(self, name: str) -> bytes:
        """Create a topic, fetch until it has a leader (which also warms up the broker), and return its id."""
        topic_id = self.make_topic(name)
        deadline = time.monotonic() + 30
        while self.timed_fetch(fetch_request(topic_id, max_wait_ms=1)).partition_error:
            assert time.monotonic() < deadline, f"{name} has no leader"
            time.sleep(0.01)
        return topic_id


def fetch_request(
    topic_id: bytes = NULL_UUID,
    *,
    offset: int = 0,
    min_bytes: int = 1,
    max_wait_ms: int = 500,
    max_bytes: int = 50 << 20,
    partition_max_bytes: int = 1 << 20,
    session: tuple[int, int] = (0, -1),
) -> messages.FetchRequest:
    """Return a consumer's Fetch for partition 0, or for no partition without a topic id.

    Args:
        session: id and epoch; (0, -1) means no session (KIP-227).
    """
    partition = messages.FetchRequestFetchPartition(
        partition=0, fetch_offset=offset, partition_max_bytes=partition_max_bytes
    )
    topics = [messages.FetchRequestFetchTopic(topic_id=topic_id, partitions=[partition])]
    return messages.FetchRequest(
        max_wait_ms=max_wait_ms,
        min_bytes=min_bytes,
        max_bytes=max_bytes,
        session_id=session[0],
        session_epoch=session[1],
        topics=topics if topic_id != NULL_UUID else [],
    )
