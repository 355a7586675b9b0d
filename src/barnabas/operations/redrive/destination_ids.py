"""Remembers the topic id of each destination of a redrive, and notices when it changes."""

from collections.abc import Collection
from typing import Final

from barnabas.base.errors import ErrorCode
from barnabas.base.uuids import NULL_UUID, uuid_text
from barnabas.client.cluster import Cluster, TopicInfo
from barnabas.client.errors import BrokerError, ClientError

NOT_AVAILABLE: Final = (
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ErrorCode.INVALID_TOPIC_EXCEPTION,
)
_ID_CHARS: Final = 8
"""48 random bits distinguish a topic from its successor. Whole ids would fill the offset metadata."""


def short_id(topic: TopicInfo) -> str:
    """Return the start of a topic's id, or "" if the brokers have no topic ids."""
    return "" if topic.topic_id == NULL_UUID else uuid_text(topic.topic_id)[:_ID_CHARS]


class DestinationIds:
    """The id that each destination had when it was first looked up. Methods raise ClientError."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._ids: dict[str, str | None] = {}

    def look_up(self, name: str) -> str | None:
        """Return a topic's `short_id`, or None if it is missing or hidden from the user."""
        if name not in self._ids:
            try:
                self._ids[name] = short_id(self._cluster.topics([name])[0])
            except BrokerError as error:
                if error.code not in NOT_AVAILABLE:
                    raise
                self._ids[name] = None
        return self._ids[name]

    def check_unchanged(self, names: Collection[str]) -> None:
        """Raise if one of the topics was deleted or recreated since `look_up`."""
        if not names:
            return
        for topic in self._cluster.topics(list(names)):
            if short_id(topic) != self._ids[topic.name]:
                raise ClientError(f"{topic.name} was recreated during the redrive")
