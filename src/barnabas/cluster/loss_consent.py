"""Decides whether a follower may discard committed records (R21), and keeps that decision in the metadata.

An unclean election shows only in the metadata log, which the next snapshot replaces. So the new leader stores
the operator's consent to the data loss as a config, until the partition's ISR is full again (ADR 16).
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from dataclasses import replace
from itertools import islice
from typing import Any, Final

from barnabas.base.limits import CONFIG_CHANGES_MAX
from barnabas.client.errors import error_name
from barnabas.cluster.remote_controller import RemoteController
from barnabas.cluster.unclean_elections import has_full_isr
from barnabas.controller.config_changes import ConfigOperation
from barnabas.metadata import recovery_configs
from barnabas.metadata.features import ACCEPTS_DATA_LOSS, STORES_CONSENT
from barnabas.metadata.image import ConfigResourceType, PartitionImage
from barnabas.metadata.recovery_configs import ACCEPTED_LOSS, AcceptedLoss, PartitionId, config_name
from barnabas.protocol import messages as m
from barnabas.replica.hosted_partitions import HostedPartitions
from barnabas.replica.partition import Partition
from barnabas.storage.log_config import LogConfig

_log = logging.getLogger(__name__)

_UNCLEAN_ELECTIONS: Final = "unclean.leader.election.enable"
_PAUSE_MS: Final = 500
"""Backoff after each controller request, for the metadata to arrive and to limit retries."""


def unclean_config_request(topics: list[str]) -> m.DescribeConfigsRequest:
    resources = [
        m.DescribeConfigsRequestDescribeConfigsResource(
            resource_type=ConfigResourceType.TOPIC,
            resource_name=topic,
            configuration_keys=[_UNCLEAN_ELECTIONS],
        )
        for topic in topics
    ]
    return m.DescribeConfigsRequest(resources=resources)


def unclean_topics(response: Any) -> set[str]:
    """Return the topics that allow unclean elections, from the response to `unclean_config_request`."""
    return {
        result.resource_name
        for result in (response.results if response else ())
        if any((one.name, one.value) == (_UNCLEAN_ELECTIONS, "true") for one in result.configs)
    }


class LossConsent:
    """Tracks and stores the data loss that operators have accepted for one broker's partitions."""

    def __init__(self, controller: RemoteController, partitions: HostedPartitions, node_id: int) -> None:
        self._image = controller.image
        self._quorum = controller.quorum
        self._elections = controller.observer.unclean_elections
        self._partitions = partitions
        self._node_id = node_id
        self._to_query: dict[Partition, None] = {}
        self._is_storing = self._is_querying = False
        self._refusal: str | None = None

    # What a follower may discard

    def accepts_any_loss(self, partition: Partition) -> bool:
        """Return whether unclean elections are on, or this broker or the leader has --accept-data-loss."""
        return self._accepts_any_loss(partition.log.config, partition.leader_id)

    def _accepts_any_loss(self, config: LogConfig, leader_id: int) -> bool:
        return config.unclean_leader_election_enable or any(
            self._has_feature(one, ACCEPTS_DATA_LOSS) for one in (leader_id, self._node_id)
        )

    def accepted_loss(self, partition: Partition) -> AcceptedLoss | None:
        """Return the accepted data loss that lets this follower truncate committed records.

        Without one, return None and ask the controller whether the topic allows unclean elections.
        """
        key = partition.topic_id, partition.partition
        covering = self._covering(key, partition.log.leader_epochs.epoch_for(partition.high_watermark - 1))
        if not covering:
            self._to_query[partition] = None
            if not self._is_querying:
                self._query_controller()
        return max(covering, key=lambda one: (one.leader_epoch, one.end_offset), default=None)

    def _covering(self, key: PartitionId, last_epoch: int) -> list[AcceptedLoss]:
        known = recovery_configs.accepted_loss(self._image, key), self._elections.latest.get(key)
        return [
            one for one in known if one and self._node_id in one.replicas and last_epoch < one.leader_epoch
        ]

    def _query_controller(self) -> None:
        """Ask the controller which topics allow unclean elections; only it knows its static config."""
        queried = {one: _all_replicas(one) for one in self._to_query}
        self._to_query, self._is_querying = {}, bool(queried)

        def received(response: Any) -> None:
            allowed = unclean_topics(response)
            for partition, loss in queried.items():
                if partition.topic in allowed:
                    self._elections.accept((partition.topic_id, partition.partition), loss)
            self._quorum.connector.call_later(_PAUSE_MS, self._query_controller)

        if topics := sorted({one.topic for one in queried}):
            self._quorum.send("consent", unclean_config_request(topics), received)

    # What is stored

    def partition_changed(self, partition: Partition) -> None:
        """Record an accepted loss if this broker has --accept-data-loss and leads as the only ISR member.

        Followers that return after the option is removed may then still truncate.
        """
        replica_set = partition.replica_set
        is_alone = partition.is_leader and len(replica_set.isr) == 1 < len(replica_set.replicas)
        if is_alone and self._has_feature(self._node_id, ACCEPTS_DATA_LOSS):
            self._elections.accept((partition.topic_id, partition.partition), _all_replicas(partition))

    def store(self) -> None:
        """Ask the controller to store accepted data losses as configs, and to delete obsolete ones.

        For each partition only one broker does this; see `_is_responsible`.
        """
        if self._is_storing:
            return
        configs = [
            m.IncrementalAlterConfigsRequestAlterableConfig(
                name=name,
                config_operation=ConfigOperation.DELETE if value is None else ConfigOperation.SET,
                value=value,
            )
            for name, value in islice(self._changes(), CONFIG_CHANGES_MAX)
        ]
        if configs:
            self._is_storing = True
            resource = m.IncrementalAlterConfigsRequestAlterConfigsResource(
                resource_type=ConfigResourceType.BROKER, resource_name="", configs=configs
            )
            self._quorum.send("consent", m.IncrementalAlterConfigsRequest(resources=[resource]), self._stored)

    def _stored(self, response: Any) -> None:
        if response and (result := response.responses[0]).error_code:
            refusal = result.error_message or error_name(result.error_code)
            if refusal != self._refusal:
                self._refusal = refusal
                _log.warning(
                    "cannot store the consent to an unclean election: %s; "
                    "check that the controller lets this broker alter the cluster's configs",
                    refusal,
                )

        def again() -> None:
            self._is_storing = False
            self.store()

        self._quorum.connector.call_later(_PAUSE_MS, again)

    def _changes(self) -> Iterator[tuple[str, str | None]]:
        for key, loss in list(self._elections.latest.items()):
            state = self._image.partition_by_id(*key)
            stored = recovery_configs.accepted_loss(self._image, key)
            if state is None or has_full_isr(state):
                del self._elections.latest[key]
            elif (stored is None or stored.leader_epoch < loss.leader_epoch) and self._is_responsible(state):
                yield config_name(ACCEPTED_LOSS, key), str(self._with_end_offset(key, loss))
        for name, key in recovery_configs.stored_decisions(self._image):
            state = self._image.partition_by_id(*key)
            is_spent = state is None or has_full_isr(state)
            if name != config_name(ACCEPTED_LOSS, key):
                is_spent |= recovery_configs.chosen_replica(self._image, key) is None
            if is_spent and self._is_responsible(state):
                yield name, None

    def _with_end_offset(self, key: PartitionId, loss: AcceptedLoss) -> AcceptedLoss:
        partition = self._partitions.by_name.get((self._image.topics_by_id[key[0]].name, key[1]))
        if partition is None or not partition.is_leader:
            return loss
        log = partition.log
        _, end_offset = log.leader_epochs.end_offset_for(loss.leader_epoch - 1, log.log_end_offset)
        return replace(loss, end_offset=max(0, end_offset))

    def _is_responsible(self, state: PartitionImage | None) -> bool:
        """Return whether this broker is the one to store a partition's accepted data loss.

        Of the brokers with STORES_CONSENT, that is the leader, or else the unfenced one with the lowest id.
        """
        if state is not None and self._has_feature(state.leader, STORES_CONSENT):
            return state.leader == self._node_id
        brokers = self._image.brokers.values()
        able = (one.broker_id for one in brokers if not one.fenced and STORES_CONSENT in one.features)
        return min(able, default=None) == self._node_id

    def _has_feature(self, broker_id: int, feature: str) -> bool:
        broker = self._image.brokers.get(broker_id)
        return broker is not None and feature in broker.features


def _all_replicas(partition: Partition) -> AcceptedLoss:
    return AcceptedLoss(leader_epoch=partition.leader_epoch, replicas=partition.replica_set.replicas)
