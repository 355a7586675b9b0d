"""The raw Kafka client of tests, tools and benchmarks: no retries, prefetching or sessions."""

import select
import socket
import ssl
import struct
from collections import deque
from collections.abc import Iterable
from typing import Any, Self

from barnabas.protocol import messages as m
from barnabas.protocol.frames import decode_response_header, encode_request_header
from harness.batches import build_batch

TIMEOUT_S = 30
LENGTH_BYTES = 4
CLIENT_ID = "wire"


def frame_of(request: m.Message, version: int, correlation_id: int = 1, client_id: str = CLIENT_ID) -> bytes:
    """Return a request's frame, including its length prefix."""
    key = request.api_key
    assert key is not None
    body = encode_request_header(key, version, correlation_id, client_id) + request.encode(version)
    return len(body).to_bytes(LENGTH_BYTES, "big") + body


def decode_response(frame: bytes, key: int, version: int) -> Any:
    """Decode a response frame without its length prefix, and assert that no bytes remain."""
    _, body = decode_response_header(memoryview(frame), key, version)
    response, end = m.BY_KEY[key].response.decode_from(frame, version, body)
    assert end == len(frame), f"{len(frame) - end} bytes after the response"
    return response


class ClosedError(AssertionError):
    """The broker closed the connection instead of responding."""


class Wire:
    """One blocking connection.

    Attributes:
        sent, received: the last request and response frame, without their length.
    """

    def __init__(
        self,
        port: int,
        timeout_s: float = TIMEOUT_S,
        *,
        client_id: str = CLIENT_ID,
        tls: ssl.SSLContext | None = None,
        host: str = "127.0.0.1",
    ) -> None:
        sock = socket.create_connection((host, port), timeout=timeout_s)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.sock = tls.wrap_socket(sock, server_hostname="127.0.0.1") if tls else sock
        self.client_id = client_id
        self.sent = self.received = b""
        self._correlation_id = 0
        self._in_flight: deque[tuple[int, int, int]] = deque()

    def ask(self, request: m.Message, version: int) -> Any:
        self.send(request, version)
        return self.receive()

    def send(self, request: m.Message, version: int, *, expect_response: bool = True) -> int:
        """Send a request and return its correlation id."""
        self._correlation_id += 1
        frame = frame_of(request, version, self._correlation_id, self.client_id)
        self.sock.sendall(frame)
        self.sent = frame[LENGTH_BYTES:]
        if expect_response:
            self._in_flight.append((self._correlation_id, request.api_key, version))
        return self._correlation_id

    def receive(self) -> Any:
        """Return the response to the oldest request in flight."""
        correlation_id, key, version = self._in_flight.popleft()
        self.received = self.receive_frame()
        assert int.from_bytes(self.received[:4], "big") == correlation_id
        return decode_response(self.received, key, version)

    def receive_or_none(self) -> Any:
        """Like `receive`, but return None if the broker closed the connection."""
        try:
            return self.receive()
        except ClosedError, ConnectionResetError:
            return None

    def is_readable(self, within_s: float) -> bool:
        """Whether a response, or the end of the connection, arrives within `within_s`."""
        readable = select.poll()
        readable.register(self.sock, select.POLLIN)
        return bool(readable.poll(within_s * 1000))

    def receive_frame(self) -> bytes:
        """Return the next response without its length prefix, or raise ClosedError."""
        return self._receive(int.from_bytes(self._receive(LENGTH_BYTES), "big"))

    def _receive(self, length: int) -> bytes:
        data = bytearray()
        while len(data) < length:
            more = self.sock.recv(min(length - len(data), 1 << 20))
            if not more:
                raise ClosedError("the broker closed the connection")
            data += more
        return bytes(data)

    def hung_up(self) -> bool:
        """Return whether the broker closes the connection before the timeout. Discards any responses."""
        try:
            while self.sock.recv(65536):
                pass
        except ConnectionError:
            return True
        except TimeoutError:
            return False
        return True

    def make_topic(self, name: str, partitions: int = 1, **configs: str) -> bytes:
        """Create a topic and return its id. Write dots in `configs` as _."""
        topic = m.CreateTopicsRequestCreatableTopic(
            name=name,
            num_partitions=partitions,
            replication_factor=1,
            configs=[
                m.CreateTopicsRequestCreatableTopicConfig(name=key.replace("_", "."), value=value)
                for key, value in configs.items()
            ],
        )
        made = self.ask(m.CreateTopicsRequest(topics=[topic], timeout_ms=10_000), 7)
        assert made.topics[0].error_code == 0, made
        return bytes(made.topics[0].topic_id)

    def delete_topic(self, name: str) -> None:
        deleted = self.ask(m.DeleteTopicsRequest(topic_names=[name], timeout_ms=10_000), 3)
        assert deleted.responses[0].error_code == 0, deleted

    def produce_values(self, topic: str, values: Iterable[bytes], partition: int = 0) -> int:
        """Produce one batch and return the error code."""
        return self.produce(topic, build_batch(values), partition).error_code

    def append(self, topic: str, records: bytes) -> None:
        """Produce to partition 0 and assert success."""
        produced = self.produce(topic, records)
        assert produced.error_code == 0, produced

    def produce(self, topic: str, records: bytes, partition: int = 0) -> Any:
        """Produce with acks=-1 and return the partition's response."""
        return self.ask(produce_request(topic, records, partition), 9).responses[0].partition_responses[0]

    def fetch(self, topic: str, offset: int, *, partition: int = 0, max_bytes: int = 1 << 20) -> Any:
        """Fetch with a short wait and return the partition's response."""
        response = self.ask(fetch_request(topic, offset, partition, max_bytes), 12)
        return response.responses[0].partitions[0]

    def end_offset(self, topic: str, partition: int = 0) -> int:
        """Return the high watermark."""
        one = m.ListOffsetsRequestListOffsetsPartition(partition_index=partition, timestamp=-1)
        requested = m.ListOffsetsRequestListOffsetsTopic(name=topic, partitions=[one])
        response = self.ask(m.ListOffsetsRequest(replica_id=-1, topics=[requested]), 7)
        found = response.topics[0].partitions[0]
        assert found.error_code == 0, found
        return int(found.offset)

    def reset(self) -> None:
        """Close with a reset. After an ordinary close, the broker cannot tell that nobody reads."""
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.sock.close()

    def close(self) -> None:
        self.sock.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def produce_request(topic: str, records: bytes, partition: int = 0, acks: int = -1) -> m.ProduceRequest:
    data = m.ProduceRequestPartitionProduceData(index=partition, records=records)
    asked = m.ProduceRequestTopicProduceData(name=topic, partition_data=[data])
    return m.ProduceRequest(acks=acks, timeout_ms=10_000, topic_data=[asked])


def fetch_request(topic: str, offset: int, partition: int = 0, max_bytes: int = 1 << 20) -> m.FetchRequest:
    part = m.FetchRequestFetchPartition(
        partition=partition, fetch_offset=offset, partition_max_bytes=max_bytes
    )
    asked = m.FetchRequestFetchTopic(topic=topic, partitions=[part])
    return m.FetchRequest(max_wait_ms=500, min_bytes=1, max_bytes=max_bytes, topics=[asked])
