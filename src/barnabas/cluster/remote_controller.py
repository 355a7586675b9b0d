"""A `MetadataSource` for a broker under a remote controller quorum.

No call waits for the quorum. Topic creation and producer id allocation report a retriable error instead.
"""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import Any

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.client.errors import error_name
from barnabas.cluster.directory_assignments import DirectoryAssignments
from barnabas.cluster.envelope import body_of, envelope_of
from barnabas.cluster.membership import Membership
from barnabas.cluster.metadata_observer import MetadataObserver
from barnabas.cluster.orphaned_tokens import OrphanedTokens
from barnabas.cluster.quorum import Quorum
from barnabas.config.definitions import BrokerConfigs
from barnabas.config.settings import Settings
from barnabas.controller.config_changes import (
    ConfigContext,
    ResourceAlteration,
    ResourceResult,
    plan_resources,
)
from barnabas.controller.controller import Subscriber
from barnabas.controller.topic_changes import Requester, TopicCreation, TopicCreationResult
from barnabas.metadata.image import ConfigResourceType, MetadataDelta
from barnabas.metadata.topic_names import validate_topic_name
from barnabas.protocol import frames
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey

_log = logging.getLogger(__name__)

_CLIENT_ID_CHARS_MAX = 8000
"""Fits a header even if each character was replaced while decoding."""
_CREATE_TOPICS_VERSION = 7
"""Every KRaft controller has it."""


class RemoteController:
    """A broker's proxy for remote controllers: follows their metadata and sends them its own requests.

    Args:
        fail: stops the broker, given the reason.

    Attributes:
        deleted_topic_ids: deletions seen before startup completed, whose logs may still be on disk.
    """

    def __init__(self, quorum: Quorum, settings: Settings, fail: Callable[[str], None]) -> None:
        self.quorum = quorum
        self.observer = MetadataObserver(quorum, settings, publish=self._publish, fail=fail)
        self.image = self.observer.image
        self.membership = Membership(quorum, self.observer, settings, fail)
        self.cordon = self.membership.cordon
        self.directories_offline = self.membership.directories_offline
        self.assignments = DirectoryAssignments(
            quorum, self.image, settings.node_id, lambda: self.broker_epoch
        )
        self.assign_directories = self.assignments.report
        self.check_listeners: Callable[[BrokerConfigs], None] | None = None
        self.deleted_topic_ids: set[bytes] = set()
        self._settings = settings
        self._static = settings.static_values
        self._subscribers: list[Subscriber] = [self.membership.metadata_changed]
        secret_key = settings.text("delegation.token.secret.key") or ""
        self.orphaned_tokens = OrphanedTokens(quorum, self.image.security, secret_key)
        self._creating: set[str] = set()
        self._last_refusal: str | None = None
        self._spare_ids: range | None = None

    @property
    def broker_epoch(self) -> int:
        return self.membership.broker_epoch

    @property
    def metadata_offset(self) -> int:
        return self.observer.end_offset - 1

    @property
    def kraft_version(self) -> int:
        return self.observer.kraft_version

    def broker_configs(self) -> BrokerConfigs:
        kind = ConfigResourceType.BROKER
        own = self.image.config(kind, str(self._settings.node_id))
        return BrokerConfigs(
            broker=own,
            cluster=self.image.config(kind, ""),
            static=self._static,
            provided=self._settings.provided,
        )

    def subscribe(self, subscriber: Subscriber) -> None:
        self._subscribers.append(subscriber)

    def _publish(self, delta: MetadataDelta) -> None:
        if not self.observer.is_caught_up or self.membership.is_fenced:
            self.deleted_topic_ids |= delta.topic_ids_deleted
        for subscriber in self._subscribers:
            subscriber(delta, self.image)
        self.orphaned_tokens.expire()

    def stop(self) -> None:
        self.quorum.close()

    # Topics that are created on first use

    def default_partitions(self) -> int:
        return self._settings.integer("num.partitions")

    def create_topics(self, creations: Sequence[TopicCreation]) -> list[TopicCreationResult]:
        """Request topics from the controller without waiting, and return a provisional result for each.

        Valid ones get UNKNOWN_TOPIC_OR_PARTITION, so that clients retry.
        """
        results, topics = [], defaultdict(list)
        for creation in creations:
            code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            try:
                validate_topic_name(creation.name)
            except ApiError as error:
                code = error.code
            else:
                if creation.name not in self._creating:
                    self._creating.add(creation.name)
                    topics[creation.requester].append(self._creatable(creation))
            results.append(TopicCreationResult(name=creation.name, error=code))
        for requester, wanted in topics.items():
            self._request_topics(m.CreateTopicsRequest(topics=wanted), requester)
        return results

    def _request_topics(self, request: m.CreateTopicsRequest, requester: Requester | None) -> None:
        def received(response: Any) -> None:
            self._creating.difference_update(topic.name for topic in request.topics)
            if requester is not None and response is not None:
                if response.error_code:
                    self._warn(f"the controller refuses to create topics: {error_name(response.error_code)}")
                    return
                response = m.CreateTopicsResponse.decode(body_of(response, key, version), version)
            for topic in response.topics if response else ():
                if topic.error_code not in (0, ErrorCode.TOPIC_ALREADY_EXISTS):
                    self._warn(f"{topic.name} cannot be created: {topic.error_message}")

        key, version = ApiKey.CREATE_TOPICS, _CREATE_TOPICS_VERSION
        if requester is None:
            self.quorum.send("requests", request, received)
        else:
            header = frames.encode_request_header(
                key, version, 0, (requester.client_id or "")[:_CLIENT_ID_CHARS_MAX]
            )
            self.quorum.send("requests", envelope_of(requester, header + request.encode(version)), received)

    def _warn(self, refusal: str) -> None:
        if refusal != self._last_refusal:
            self._last_refusal = refusal
            _log.warning("%s", refusal)

    def _creatable(self, creation: TopicCreation) -> m.CreateTopicsRequestCreatableTopic:
        def chosen(given: int, key: str) -> int:
            return self._settings.integer(key) if given == -1 and self._settings.is_set(key) else given

        return m.CreateTopicsRequestCreatableTopic(
            name=creation.name,
            num_partitions=chosen(creation.num_partitions, "num.partitions"),
            replication_factor=chosen(creation.replication_factor, "default.replication.factor"),
            configs=[
                m.CreateTopicsRequestCreatableTopicConfig(name=k, value=v)
                for k, v in creation.configs.items()
            ],
        )

    # Configs are only validated here. `handlers/forwarding.py` forwards the valid ones.

    def alter_configs(self, resources: Sequence[ResourceAlteration], **_: bool) -> list[ResourceResult]:
        return plan_resources(resources, self._config_context(), replace_all=True)[1]

    def incremental_alter_configs(
        self, resources: Sequence[ResourceAlteration], **_: bool
    ) -> list[ResourceResult]:
        return plan_resources(resources, self._config_context(), replace_all=False)[1]

    def _config_context(self) -> ConfigContext:
        return ConfigContext(
            image=self.image,
            node_id=self._settings.node_id,
            brokers=self.broker_configs(),
            check_listeners=self.check_listeners,
        )

    # Producer ids

    def allocate_producer_ids(self) -> range:
        """Return the prefetched block of producer ids and request the next one.

        Raises:
            ApiError: COORDINATOR_LOAD_IN_PROGRESS if the block has not arrived yet.
        """
        block, self._spare_ids = self._spare_ids, None
        if block is None:
            raise ApiError(
                ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, "waiting for producer ids from the controller"
            )
        self.request_producer_ids()
        return block

    def request_producer_ids(self) -> None:
        """Prefetch a block of producer ids from the controller; call once after registration."""

        def received(response: Any) -> None:
            if response is None or response.error_code:
                self.quorum.retry(self.request_producer_ids)
            else:
                first = response.producer_id_start
                self._spare_ids = range(first, first + response.producer_id_len)

        request = m.AllocateProducerIdsRequest(
            broker_id=self._settings.node_id, broker_epoch=self.broker_epoch
        )
        self.quorum.send("requests", request, received)
