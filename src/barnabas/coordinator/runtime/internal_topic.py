"""A coordinator's internal topic, created on first use.

Creating the topics at startup would leave a broker that coordinates nothing with a hundred empty logs.
"""

from __future__ import annotations

import logging

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.controller.source import MetadataSource
from barnabas.controller.topic_changes import TopicCreation
from barnabas.metadata.image_types import TopicImage

_log = logging.getLogger(__name__)


class InternalTopic:
    __slots__ = ("_controller", "_creation", "_logged_failure")

    def __init__(self, creation: TopicCreation, controller: MetadataSource) -> None:
        self._creation = creation
        self._controller = controller
        self._logged_failure: str | None = None

    @property
    def image(self) -> TopicImage | None:
        return self._controller.image.topics.get(self._creation.name)

    def ensure(self) -> None:
        """Create the topic if it does not exist.

        Raises:
            ApiError: COORDINATOR_NOT_AVAILABLE, with the reason why it cannot be created.
        """
        if self.image is not None:
            return
        try:
            result = self._controller.create_topics([self._creation])[0]
        except ApiError as error:
            raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, error.message) from None
        if result.error is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, f"{result.name} is being created")
        if result.error not in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS):
            if result.message != self._logged_failure:
                # Clients keep retrying, so log each failure only once.
                self._logged_failure = result.message
                name = self._creation.name
                _log.error(
                    "%s cannot be created: %s %s; check its replication factor and the live brokers",
                    name,
                    result.error.name,
                    result.message,
                )
            raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, result.message)

    def leader_of(self, number: int) -> int:
        """Return a partition's leader, the coordinator for its keys, or raise COORDINATOR_NOT_AVAILABLE."""
        partition = self._controller.image.partition(self._creation.name, number)
        if partition is None or partition.leader < 0:
            raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        return partition.leader
