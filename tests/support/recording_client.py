"""Send requests with our own codecs and record the responses in a form that compares across brokers.

A response becomes plain data (dicts, lists, numbers, text). Values that differ between any two brokers (topic
ids, the port, the cluster id, session ids) are replaced by names, so that a wrong value still shows;
timestamps are only distinguished from -1. A closed connection and a missing response are recorded too.
"""

from collections.abc import Callable
from typing import Any

from barnabas.protocol import messages as m
from harness.waiting import wait_until
from harness.wire import Wire
from tests.oracle.compare import to_plain

CLIENT_ID = "side-by-side"
UNKNOWN_ID = bytes(4) + bytes(range(1, 13))
"""Sorts before any random id, so that responses sorted by id have a stable order."""
LEADER_TIMEOUT_S = 30
CLOSED = "closed the connection"

Plain = Any

_APIS_WITH_OWN_ERROR_MESSAGES = frozenset(("Produce", "FindCoordinator"))
"""APIs whose error messages differ from Kafka's: only their presence is compared."""

_SET_OR_UNSET_FIELDS = frozenset(("log_append_time_ms", "session_id", "finalized_features_epoch"))
"""Fields that are compared only as set or unset."""


class RecordingClient:
    """A client that records the responses of one broker.

    Attributes:
        answers: (scenario, response) in request order.
        topic_ids: by name, as the broker returned them.
        sent, received: the frames of the last exchange; None if the broker closed the connection.
    """

    def __init__(self, port: int) -> None:
        self.port = port
        self.answers: list[tuple[str, Plain]] = []
        self.topic_ids: dict[str, bytes] = {}
        self.names: dict[bytes, str] = {UNKNOWN_ID: "the unknown id"}
        self.sent = b""
        self.received: bytes | None = None
        self._wire: Wire | None = None

    def ask(self, situation: str, version: int, request: m.Message) -> m.Message | None:
        """Send a request, record its response as `<api> v<version> <situation>` and return it (or None)."""
        api = type(request).__name__.removesuffix("Request")
        answer = self.exchange(version, request)
        self.keep(f"{api} v{version} {situation}", answer)
        return answer

    def keep(self, situation: str, answer: m.Message | None) -> None:
        """Record a response that was obtained with `exchange` and possibly sorted since."""
        if answer is not None:
            _put_in_order(answer)
        plain = CLOSED if answer is None else to_plain(answer, self._plain)
        if situation.partition(" ")[0] in _APIS_WITH_OWN_ERROR_MESSAGES:
            plain = _mask_error_messages(plain)
        self.answers.append((situation, plain))

    def send_one_way(self, situation: str, version: int, request: m.Message) -> None:
        """Send a request that expects no response, then record whether the connection still works."""
        api = type(request).__name__.removesuffix("Request")
        self.wire.send(request, version, expect_response=False)
        after = self.exchange(0, m.ApiVersionsRequest())
        self.answers.append((f"{api} v{version} {situation}", CLOSED if after is None else "no answer"))

    def exchange(self, version: int, request: m.Message) -> m.Message | None:
        """Send a request without recording the response; None if the broker closed the connection."""
        wire = self.wire
        wire.send(request, version)
        response = wire.receive_or_none()
        self.sent, self.received = wire.sent, None if response is None else wire.received
        if response is None:
            self.close()
        return response

    @property
    def wire(self) -> Wire:
        """The connection; a new one after the broker closed the last."""
        self._wire = self._wire or Wire(self.port, client_id=CLIENT_ID)
        return self._wire

    def close(self) -> None:
        if self._wire is not None:
            self._wire.close()
            self._wire = None

    # Topics --------------------------------------------------------------------------------------

    def make_topic(self, name: str, partitions: int = 1, **configs: str) -> bytes:
        """Create a topic, wait until the broker leads it, return its id; configs with _ for dots."""
        self.learn_topic(name, self.wire.make_topic(name, partitions, **configs))
        self.wait_for_leaders(name, partitions)
        return self.topic_ids[name]

    def learn_topic(self, name: str, topic_id: bytes) -> None:
        """Show this topic id as the topic's name in responses recorded from now on."""
        self.topic_ids[name] = topic_id
        self.names[topic_id] = f"id of {name}"

    def wait_for_leaders(self, name: str, partitions: int) -> None:
        """Wait until all partitions are usable: Apache Kafka creates them after it has responded."""
        asked = [
            m.ListOffsetsRequestListOffsetsPartition(partition_index=p, timestamp=-1)
            for p in range(partitions)
        ]
        request = m.ListOffsetsRequest(
            replica_id=-1, topics=[m.ListOffsetsRequestListOffsetsTopic(name=name, partitions=asked)]
        )
        self.until(
            lambda: (
                [p.error_code for t in self.wire.ask(request, 7).topics for p in t.partitions]
                == [0] * partitions
            )
        )

    def wait_for_coordinator(self, key_type: int) -> None:
        """Wait until FindCoordinator succeeds for a key type: 0 for groups, 1 for transactions."""
        request = m.FindCoordinatorRequest(key_type=key_type, coordinator_keys=["anybody"])
        self.until(lambda: self.wire.ask(request, 4).coordinators[0].error_code == 0)

    def wait_until_gone(self, name: str) -> None:
        asked = [m.MetadataRequestMetadataRequestTopic(name=name)]
        request = m.MetadataRequest(topics=asked, allow_auto_topic_creation=False)
        self.until(lambda: self.wire.ask(request, 9).topics[0].error_code == 3)

    def until(self, holds: Callable[[], bool]) -> None:
        wait_until(holds, "the broker does not get there", LEADER_TIMEOUT_S)

    # Plain data ----------------------------------------------------------------------------------

    def _plain(self, value: Any, field: str) -> Plain:
        if field == "unknown_tags":
            return str(value)
        if isinstance(value, bytes):
            if field == "topic_id" and any(value):
                return self.names.get(value, "an id")
            return value.hex()
        if field in _SET_OR_UNSET_FIELDS:
            return value if value <= 0 else "set"
        if field == "port" and value == self.port:
            return "this port"
        if field == "cluster_id" and value is not None:
            return "a cluster id"
        return value


def _mask_error_messages(value: Plain, field: str = "") -> Plain:
    if isinstance(value, dict):
        return {name: _mask_error_messages(item, name) for name, item in value.items()}
    if isinstance(value, list):
        return [_mask_error_messages(item, field) for item in value]
    return "words" if field.endswith("error_message") and value else value


def _put_in_order(answer: m.Message) -> None:
    """Sort what Apache Kafka returns in hash table order, and drop topics without partitions."""
    match answer:
        case m.MetadataResponse() | m.CreateTopicsResponse():
            answer.topics.sort(key=lambda topic: (topic.name or "", bytes(topic.topic_id)))
        case m.DeleteTopicsResponse():
            answer.responses.sort(key=lambda one: (one.name or "", one.error_code, bytes(one.topic_id)))
        case m.ListOffsetsResponse() | m.DeleteRecordsResponse():
            for topic in answer.topics:
                topic.partitions.sort(key=lambda one: one.partition_index)
            answer.topics = [topic for topic in answer.topics if topic.partitions]
        case m.ProduceResponse():
            merged: dict[tuple[str, bytes], m.ProduceResponseTopicProduceResponse] = {}
            for response in answer.responses:
                known = merged.setdefault((response.name, bytes(response.topic_id)), response)
                if known is not response:
                    known.partition_responses += response.partition_responses
            answer.responses = sorted(merged.values(), key=lambda one: (one.name, bytes(one.topic_id)))
            for response in answer.responses:
                response.partition_responses.sort(key=lambda one: one.index)
            answer.responses = [response for response in answer.responses if response.partition_responses]
        case m.ApiVersionsResponse():
            answer.supported_features.sort(key=lambda feature: feature.name)
            answer.finalized_features.sort(key=lambda feature: feature.name)
        case _:
            pass
