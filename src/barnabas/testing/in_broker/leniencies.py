"""Notes where a test's clients got a more lenient response than Apache Kafka gives, for the failure report.

Such a case is called a leniency. It is detected in two steps. When a request arrives, this module checks
whether Apache Kafka would refuse or delay it. If so, the leniency is recorded when this broker responds
without an error.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from barnabas.base.errors import DecodeError
from barnabas.config.definitions import BROKER, ConfigSource, topic_value
from barnabas.metadata.image import ConfigResourceType
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.record_batch import parse_header
from barnabas.replica.produce import OFFSETS_TOPIC, TRANSACTION_TOPIC
from barnabas.testing.traffic import errors_in, keep, topic_of

if TYPE_CHECKING:
    from barnabas.config.settings import Settings
    from barnabas.net.contracts import ClientConnection
    from barnabas.testing.in_broker.fault_context import FaultContext
    from barnabas.testing.in_broker.injection import Incoming

_INITIAL_DELAY: Final = "group.initial.rebalance.delay.ms"
_PARKED_FETCH: Final = "connections.parked.fetch"
_MIN_SESSION: Final = "group.min.session.timeout.ms"
_FUTURE_MAX: Final = "log.message.timestamp.after.max.ms"
_ADMIN_APIS: Final = (
    ApiKey.CREATE_TOPICS,
    ApiKey.DELETE_TOPICS,
    ApiKey.CREATE_PARTITIONS,
    ApiKey.ELECT_LEADERS,
    ApiKey.ALTER_PARTITION_REASSIGNMENTS,
)
_PENDING_MAX: Final = 64
"""The most requests per connection that are remembered until their response can be checked.

A limit is needed because a dropped request, or one with acks=0, never gets a response.
"""


class _Possible(NamedTuple):
    """A possible leniency: Apache Kafka might refuse or delay a request that this broker has just received.

    It goes into the failure report only if this broker's response then has no error.

    Attributes:
        topic: the topic concerned. If it is set, errors of other topics in the response are ignored.
        applies: a further condition. It is called with the response, and the leniency is reported only if it
            returns True.
    """

    text: str
    topic: str = ""
    applies: Callable[[Any], bool] = lambda _: True


class Leniencies:
    """Detects the responses of one test broker that are more lenient than Apache Kafka's.

    In strict mode it detects nothing.

    Attributes:
        test_defaults: the keys of the settings that still have a test broker's relaxed default, such as
            `group.min.session.timeout.ms`. A setting that the user has set is not included, and so is never
            reported as lenient.
        waking: the connection whose waiting Fetch the broker is completing early right now, or None. Unlike
            Apache Kafka, this broker does that when another request arrives on the same connection.
    """

    def __init__(self, settings: Settings) -> None:
        self._is_lenient = not settings.is_strict
        self._given = settings.statuses().keys()
        self.test_defaults: Collection[str] = ()
        self.waking: ClientConnection | None = None
        self._pending: dict[ClientConnection, dict[int, list[_Possible]]] = {}

    def note_request(self, incoming: Incoming, request: Any) -> None:
        if not self._is_lenient:
            return
        pending = self._pending.setdefault(incoming.connection, {})
        pending.pop(incoming.header.correlation_id, None)
        if request is not None and (possible := list(self._possible(incoming, request))):
            keep(pending, incoming.header.correlation_id, possible, _PENDING_MAX)

    def note_close(self, connection: ClientConnection) -> None:
        self._pending.pop(connection, None)

    def met_by(self, context: FaultContext, response: Any) -> Iterator[str]:
        """Yield a sentence for each way in which a response is more lenient than Apache Kafka's would be."""
        client = f"{context.spec.name} from {context.client_id!r}"
        is_woken = context.spec.key == ApiKey.FETCH and context.connection is self.waking
        if is_woken and _PARKED_FETCH not in self._given:
            yield f"{client} ended early for the next request. Kafka makes that request wait for the fetch."
        if possible := self._pending.get(context.connection, {}).pop(context.correlation_id, None):
            failed = {topic for _, topic in errors_in(response, context.services.image)}
            for leniency in possible:
                has_failed = bool(failed & {leniency.topic, ""} if leniency.topic else failed)
                if not has_failed and leniency.applies(response):
                    yield f"{client} {leniency.text}"

    def _possible(self, incoming: Incoming, request: Any) -> Iterator[_Possible]:
        if incoming.key == ApiKey.METADATA:
            yield from _created_topics(incoming, request)
        elif incoming.key == ApiKey.FIND_COORDINATOR:
            topic = {0: OFFSETS_TOPIC, 1: TRANSACTION_TOPIC}.get(request.key_type)
            if topic and topic not in incoming.services.image.topics:
                yield _Possible(
                    f"created {topic} and succeeded. Kafka first returns COORDINATOR_NOT_AVAILABLE."
                )
        elif incoming.key in _ADMIN_APIS and request.timeout_ms <= 0:
            entries = request.topic_partitions if incoming.key == ApiKey.ELECT_LEADERS else request.topics
            if entries != [] or getattr(request, "topic_names", None):
                yield _Possible(
                    f"succeeded with a timeout of {request.timeout_ms} ms. Kafka returns REQUEST_TIMED_OUT."
                )
        elif incoming.key == ApiKey.JOIN_GROUP:
            yield from self._quick_joins(request)
        elif incoming.key == ApiKey.PRODUCE and _FUTURE_MAX in self.test_defaults:
            yield from _future_timestamps(incoming, request)

    def _quick_joins(self, request: Any) -> Iterator[_Possible]:
        if _INITIAL_DELAY not in self._given:
            yield _Possible(
                f"formed the new group {request.group_id!r} at once. "
                f"Kafka waits {_kafka_default(_INITIAL_DELAY)} ms for more members.",
                applies=lambda response: response.generation_id == 1,
            )
        if _MIN_SESSION in self.test_defaults and request.session_timeout_ms < _kafka_default(_MIN_SESSION):
            yield _Possible(
                f"succeeded with a session timeout of {request.session_timeout_ms} ms. "
                f"Kafka returns INVALID_SESSION_TIMEOUT below {_kafka_default(_MIN_SESSION)} ms."
            )


def _kafka_default(name: str) -> int:
    default = BROKER.definition(name).default
    assert isinstance(default, int)
    return default


def _created_topics(incoming: Incoming, request: Any) -> Iterator[_Possible]:
    services = incoming.services
    may_create = request.allow_auto_topic_creation and services.settings.auto_create_topics_enable
    if not may_create or services.peers is not None:  # a cluster responds as Kafka does
        return
    for name in {topic.name for topic in request.topics or ()}:
        if name and name not in services.image.topics:
            yield _Possible(
                f"created the missing topic {name!r} and returned it at once. "
                "Kafka first returns UNKNOWN_TOPIC_OR_PARTITION.",
                name,
                partial(_lists_topic, name),
            )


def _lists_topic(name: str, response: Any) -> bool:
    return any(topic.name == name for topic in response.topics)


def _future_timestamps(incoming: Incoming, request: Any) -> Iterator[_Possible]:
    services = incoming.services
    latest_ms = services.clock.wall_ms() + _kafka_default(_FUTURE_MAX)
    for topic in request.topic_data:
        newest_ms = 0
        for data in topic.partition_data:
            with suppress(DecodeError):
                newest_ms = max(newest_ms, parse_header(data.records or b"").max_timestamp)
        if newest_ms <= latest_ms:
            continue
        name, brokers = topic_of(topic, services.image), services.controller.broker_configs()
        overrides = services.image.config(ConfigResourceType.TOPIC, name)
        limit_source = topic_value("message.timestamp.after.max.ms", overrides, brokers)[1]
        timestamp_type = topic_value("message.timestamp.type", overrides, brokers)[0]
        if limit_source is ConfigSource.STATIC_BROKER_CONFIG and timestamp_type == "CreateTime":
            yield _Possible(
                f"wrote a timestamp to {name!r} that is over an hour ahead. Kafka returns INVALID_TIMESTAMP.",
                name,
            )
