"""Request handlers without sockets: their services and a peer that sends requests."""

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any, NoReturn

from barnabas.base.entropy import SystemEntropy
from barnabas.base.timeline import Timeline
from barnabas.coordinator.transactions.producer_ids import ProducerIds
from barnabas.fetch.session_cache import FetchSessionCache
from barnabas.handlers.dispatch import Dispatcher
from barnabas.handlers.routes import ROUTES
from barnabas.handlers.services import BrokerServices, HandlerSettings
from barnabas.metadata.image import Endpoint, MetadataDelta, MetadataImage
from barnabas.metadata.records import VersionedRecord
from barnabas.protocol import frames, messages
from harness.sim.clock import ManualClock
from tests.support.connections import SocketlessConnection

TOPIC_ID = bytes(range(16))


class FakeConnection(SocketlessConnection):
    def __init__(self) -> None:
        self.id = "127.0.0.1:9092-127.0.0.1:50000-1"
        self.peer_host = "127.0.0.1"
        self.sent: list[list[Any]] = []
        self.completed_without_response = 0
        self.closed: str | None = None

    def respond(self, parts: list[Any], when_sent: Callable[[], None]) -> None:
        self.sent.append(parts)
        when_sent()

    def complete_without_response(self) -> None:
        self.completed_without_response += 1

    def close(self, reason: str) -> None:
        self.closed = reason


class Peer:
    """The client side: sends a request through dispatch and decodes the response."""

    def __init__(self, services: BrokerServices, **options: Any) -> None:
        self.services = services
        self.dispatcher = Dispatcher(**options)
        self.dispatcher.services = services
        self.connection = FakeConnection()

    def frame(self, request: messages.Message, version: int, correlation_id: int = 7) -> memoryview:
        name = type(request).__name__.removesuffix("Request")
        key = next(key for key, spec in messages.BY_KEY.items() if spec.name == name)
        header = frames.encode_request_header(key, version, correlation_id, "test")
        return memoryview(bytearray(header + request.encode(version)))

    def send(self, request: messages.Message, version: int) -> Any:
        """Return the decoded response, None when there was none."""
        before = len(self.connection.sent)
        self.dispatcher.request_received(self.connection, self.frame(request, version))
        if len(self.connection.sent) == before:
            return None
        return self.decode(type(request).__name__.removesuffix("Request"), version)

    def decode(self, name: str, version: int) -> Any:
        raw = memoryview(
            b"".join(
                part if isinstance(part, (bytes, bytearray, memoryview)) else part.read()
                for part in self.connection.sent[-1]
            )
        )
        spec = next(spec for spec in messages.BY_KEY.values() if spec.name == name)
        correlation_id, offset = frames.decode_response_header(raw, spec.key, version)
        assert correlation_id == 7
        response, end = spec.response.decode_from(raw, version, offset)
        assert end == len(raw), "bytes behind the response"
        return response


def replay(image: MetadataImage, *records: messages.Message) -> None:
    delta = MetadataDelta()
    for record in records:
        image.replay(VersionedRecord(record), delta)


def not_set_up() -> NoReturn:
    raise AssertionError("this test's broker lacks that coordinator")


def services_with(replicas: Any, fetches: Any) -> BrokerServices:
    """Return the services of a broker that leads one topic of two partitions, `events`."""
    image = MetadataImage()
    replay(
        image,
        messages.TopicRecord(name="events", topic_id=TOPIC_ID),
        *(
            messages.PartitionRecord(
                partition_id=number,
                topic_id=TOPIC_ID,
                replicas=[1],
                isr=[1],
                leader=1,
                leader_epoch=3,
                partition_epoch=4,
                directories=[bytes(15) + b"\x09"],
            )
            for number in range(2)
        ),
    )
    clock = ManualClock()
    return BrokerServices(
        cluster_id="cluster",
        node_id=1,
        rack=None,
        clock=clock,
        timeline=Timeline(clock),
        image=image,
        controller=SimpleNamespace(metadata_offset=5, kraft_version=1),
        replicas=replicas,
        fetches=fetches,
        logs=SimpleNamespace(directories=[]),
        producer_ids=ProducerIds(lambda: range(1000, 2000)),
        fetch_sessions=FetchSessionCache(slots=1000, entropy=SystemEntropy()),
        make_groups=not_set_up,
        make_transactions=not_set_up,
        make_shares=not_set_up,
        settings=HandlerSettings(),
        advertised_apis={key: route.advertised for key, route in ROUTES.items()},
        advertised={"PLAINTEXT": Endpoint(name="PLAINTEXT", host="broker.example", port=9092)},
    )
