"""The embedded controller, which writes the metadata log and image of a standalone broker or test cluster.

A request is planned as records, which are appended, synced and replayed into the image. Subscribers are then
notified, and only then is the response sent. A plan that fails writes nothing. Startup uses the same replay,
so a running broker and a restarted one have the same image.

Batching several requests into one sync was rejected: administration is rare, and most requests are a single
append.
"""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from barnabas.base.entropy import Entropy
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.timeline import Timeline
from barnabas.base.uuids import random_uuid
from barnabas.config.definitions import BrokerConfigs
from barnabas.controller.config_changes import (
    ConfigContext,
    ResourceAlteration,
    ResourceResult,
    plan_resources,
)
from barnabas.controller.directory_changes import assignment_records
from barnabas.controller.node_records import (
    NodeIdentity,
    cordon_record,
    election_records,
    first_records,
    offline_records,
    registration_records,
    shutdown_records,
)
from barnabas.controller.partition_limit import ALWAYS_CREATED, PartitionLimit
from barnabas.controller.placement import Placement, candidate
from barnabas.controller.topic_changes import (
    METADATA_TOPIC,
    PARTITIONS_PER_REQUEST_MAX,
    RECORDS_PER_REQUEST_MAX,
    NamedResult,
    NewTopicConfigs,
    PartitionsCreation,
    TopicCreation,
    TopicCreationResult,
    TopicDeletionResult,
    plan_deletions,
    plan_partitions,
    plan_topic,
    refuse_all,
)
from barnabas.metadata.features import bootstrap_feature_records
from barnabas.metadata.image import (
    DIRECTORY_UNASSIGNED,
    BrokerRegistration,
    ConfigResourceType,
    MetadataDelta,
    MetadataImage,
    TopicImage,
)
from barnabas.metadata.metadata_log import MetadataLog
from barnabas.metadata.records import VersionedRecord
from barnabas.metadata.security_records import has_expired
from barnabas.metadata.topic_names import collision_form, require_other_letters
from barnabas.protocol import messages
from barnabas.timing.steps import StepRunner, Steps

if TYPE_CHECKING:  # imported with their first request
    from barnabas.controller.elections import ElectionResult
    from barnabas.controller.feature_changes import FeatureUpdate
    from barnabas.controller.partition_changes import PartitionRules
    from barnabas.controller.reassignments import Reassignment, ReassignmentResult

_REMOVALS_PER_BATCH: Final = 5000

PRODUCER_ID_BLOCK: Final = 1000
PRODUCER_ID_MAX: Final = 2**63 - 1

__all__ = ["Controller", "NodeIdentity", "Subscriber", "TopicCreation", "TopicCreationResult"]

Subscriber = Callable[[MetadataDelta, MetadataImage], None]


class Controller:
    """Plans, commits and replays every metadata change.

    Args:
        ignores_case: the logs are on a volume that ignores case, so two names may not differ only in that.

    Attributes:
        image: the current metadata, readable at any time on the event loop.
        broker_epoch: of this node's registration; -1 before start().
        before_new_partitions: called with each (topic, number) before it is committed. It may raise ApiError.
    """

    def __init__(
        self,
        *,
        log: MetadataLog,
        node: NodeIdentity,
        clock: Timeline,
        entropy: Entropy,
        steps: StepRunner | None = None,
        ignores_case: bool = False,
    ) -> None:
        self._steps = steps or StepRunner()
        self._is_snapshotting = False
        self.image = MetadataImage()
        self.broker_epoch = -1
        self._log = log
        self._node = node
        self._clock = clock
        self._entropy = entropy
        self._subscribers: list[Subscriber] = []
        self._loaded: MetadataDelta | None = None
        self._collisions: dict[str, str] = {}
        self._ignores_case = ignores_case
        self.check_listeners: Callable[[BrokerConfigs], None] | None = None
        self.before_new_partitions: Callable[[Sequence[tuple[str, int]]], None] = lambda _: None
        directory = node.log_dirs[0] if len(node.log_dirs) == 1 else DIRECTORY_UNASSIGNED
        self._placement = Placement(node_id=node.node_id, directory=directory)

    @property
    def metadata_offset(self) -> int:
        """The offset of the last record in the image. ApiVersions reports it as the features epoch."""
        return self._log.end_offset - 1

    @property
    def kraft_version(self) -> int:
        return self._log.quorum.kraft_version

    @property
    def log(self) -> MetadataLog:
        return self._log

    def broker_configs(self) -> BrokerConfigs:
        """Return this broker's static and dynamic configs."""
        kind = ConfigResourceType.BROKER
        return BrokerConfigs(
            broker=self.image.config(kind, str(self._node.node_id)),
            cluster=self.image.config(kind, ""),
            static=self._node.static_configs,
            provided=self._node.provided_configs,
        )

    def partition_rules(self) -> PartitionRules:
        """Return the rules for leader, ISR and ELR changes under the current metadata."""
        from barnabas.controller.partition_changes import PartitionRules  # noqa: PLC0415

        return PartitionRules(self.image, self.broker_configs())

    def _current_placement(self) -> Placement:
        if self._node.is_broker:
            return self._placement
        return Placement(
            node_id=self._node.node_id,
            cluster={node_id: candidate(broker) for node_id, broker in self.image.brokers.items()},
            rotation=itertools.count(sum(len(topic.partitions) for topic in self.image.topics.values())),
        )

    def subscribe(self, subscriber: Subscriber) -> None:
        """Call `subscriber(delta, image)` after each change; it must not raise."""
        self._subscribers.append(subscriber)

    # Startup and shutdown ------------------------------------------------------------------------

    def load(self, bootstrap: Sequence[VersionedRecord] = ()) -> None:
        """Replay the metadata log into the image and check that this node can run on it. Writes nothing.

        Args:
            bootstrap: the initial records for an empty log that has no bootstrap snapshot.
        Raises:
            MetadataError: the log cannot be used. The message is one line that says what to do.
            ApiError: KAFKA_STORAGE_ERROR.
        """
        self._loaded = self._log.load(self.image, bootstrap, is_standalone=self._node.is_broker)

    def start(self, *, logs_are_clean: bool = True, follows_own_run: bool = False) -> MetadataDelta:
        """Load the log if needed, become leader and register this node. Return all metadata as one delta.

        Subscribers are not called: the caller applies the returned delta itself.

        Args:
            logs_are_clean: every log directory has its clean shutdown marker. `doctor` removes that before it
                truncates a log, so that the offsets are used again only in a new leader epoch.
            follows_own_run: no other program has used the log directories since Barnabas last did.

        Raises:
            MetadataError: the log cannot be used; nothing was written.
            ApiError: KAFKA_STORAGE_ERROR.
        """
        if self._loaded is None:
            self.load()
        delta, self._loaded = self._loaded, None
        assert delta is not None
        was_clean = logs_are_clean and self._was_stopped_cleanly()
        self._log.open()
        self._log.become_leader()
        if self.image.in_transaction:
            abort = messages.AbortTransactionRecord(reason="the controller was restarted")
            self._write([VersionedRecord(abort)], delta)
        if not self.image.features:
            features = self._log.bootstrap_records or bootstrap_feature_records()
            self._write(first_records(features, self._node), delta)
        for name in self.image.topics:
            self._collisions[collision_form(name)] = name
        self._register(delta, was_clean, follows_own_run)
        self._log.flush()  # one fsync is enough: none of these records was exposed yet
        return delta

    def _was_stopped_cleanly(self) -> bool:
        before = self.image.brokers.get(self._node.node_id)
        return before is not None and before.fenced

    def _register(self, delta: MetadataDelta, was_clean: bool, follows_own_run: bool) -> None:
        records, self.broker_epoch = registration_records(
            self._node,
            metadata_version=self.image.metadata_version,
            next_offset=self._log.end_offset,
            entropy=self._entropy,
            follows_own_run=follows_own_run,
        )
        records += election_records(
            self.image, self._node.node_id, was_clean=was_clean, log_dirs=self._node.log_dirs
        )
        self._write(records, delta)

    def stop(self) -> None:
        """Record a clean shutdown and close the log. Call it after all partition logs are flushed.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR. The clean shutdown marker must not be written then.
        """
        if self.broker_epoch >= 0:
            records = shutdown_records(self._node, self.broker_epoch)
            self._commit(records, MetadataDelta())
        self._log.close(self.image)

    def abandon(self) -> None:
        """Close the log after an error, without recording a clean shutdown."""
        self._log.close()

    # Committing ----------------------------------------------------------------------------------

    def commit(self, records: Sequence[VersionedRecord]) -> MetadataDelta:
        """Append records durably, replay them and notify the subscribers. Return the delta.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR. If the append failed, nothing was replayed.
        """
        delta = MetadataDelta()
        if records:
            self._commit(records, delta)
            for subscriber in self._subscribers:
                subscriber(delta, self.image)
            self._snapshot_if_due()
        return delta

    def _commit(self, records: Sequence[VersionedRecord], delta: MetadataDelta) -> None:
        self._log.append(records)
        self._replay(records, delta)

    def _write(self, records: Sequence[VersionedRecord], delta: MetadataDelta) -> None:
        self._log.write(records)
        self._replay(records, delta)

    def _replay(self, records: Sequence[VersionedRecord], delta: MetadataDelta) -> None:
        for record in records:
            self.image.replay(record, delta)

    def tick(self) -> None:
        """Write a snapshot and delete old segments when they are due. Call it every few seconds."""
        self._snapshot_if_due()
        self._log.run_deletions()

    def _snapshot_if_due(self) -> None:
        if self._log.snapshot_due() and not self.image.in_transaction and not self._is_snapshotting:
            self._steps.run(self._snapshot())

    def _snapshot(self) -> Steps[None]:
        self._is_snapshotting = True
        try:
            with suppress(ApiError):  # its directory has reported the failure
                yield from self._log.write_large_snapshot(self.image)
        finally:
            self._is_snapshotting = False

    # Topics --------------------------------------------------------------------------------------

    def create_topics(
        self, creations: Sequence[TopicCreation], *, validate_only: bool = False
    ) -> list[TopicCreationResult]:
        """Create topics independently of each other; results are in the order of `creations`.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR. Which topics exist is unknown until the next startup.
        """
        try:
            self.check_creations(len(c.assignments) or c.num_partitions for c in creations)
        except ApiError as error:
            return refuse_all(creations, error.message or "")
        placement = self._current_placement()
        effective = NewTopicConfigs(self.broker_configs())
        limit = PartitionLimit(self.image, effective.brokers)
        records: list[VersionedRecord] = []
        results: list[TopicCreationResult] = []
        added: list[tuple[str, int]] = []
        folded = (
            {name.lower(): name for name in (METADATA_TOPIC, *self.image.topics)}
            if self._ignores_case
            else {}
        )
        for creation in creations:
            try:
                planned, result = plan_topic(
                    creation,
                    image=self.image,
                    effective=effective,
                    placement=placement,
                    topic_id=self._fresh_topic_id(),
                    collisions=self._collisions,
                )
                require_other_letters(creation.name, folded)
                limit.add(result.num_partitions, is_exempt=creation.name in ALWAYS_CREATED)
            except ApiError as error:
                result = TopicCreationResult(name=creation.name, error=error.code, message=error.message)
            else:
                records += planned
                added += [(creation.name, number) for number in range(result.num_partitions)]
                if self._ignores_case:
                    folded[creation.name.lower()] = creation.name
            results.append(result)
        if len(records) > RECORDS_PER_REQUEST_MAX:
            return refuse_all(creations, "Unable to perform excessively large batch operation.")
        if not validate_only:
            self.before_new_partitions(added)
            delta = self.commit(records)
            for topic in delta.topics_created.values():
                self._collisions[collision_form(topic.name)] = topic.name
        return results

    def default_partitions(self) -> int:
        value = self.broker_configs().value("num.partitions")[0]
        assert isinstance(value, int)
        return value

    def check_creations(self, partition_counts: Iterable[int]) -> None:
        """Raise POLICY_VIOLATION if a request creates too many partitions. A count of -1 is the default."""
        default = self.default_partitions()
        if (
            sum(default if count == -1 else max(count, 1) for count in partition_counts)
            > PARTITIONS_PER_REQUEST_MAX
        ):
            raise ApiError(ErrorCode.POLICY_VIOLATION, "Excessively large number of partitions per request.")

    def check_growths(self, counts: Iterable[tuple[str, int]]) -> None:
        """Raise POLICY_VIOLATION if the partitions to add exceed the limit per request."""
        topics = self.image.topics
        added = sum(max(count - len(topics[name].partitions), 0) for name, count in counts if name in topics)
        if added > PARTITIONS_PER_REQUEST_MAX:
            why = "Excessively large number of additional partitions per request."
            raise ApiError(ErrorCode.POLICY_VIOLATION, why)

    def _fresh_topic_id(self) -> bytes:
        while True:
            topic_id = random_uuid(self._entropy)
            if topic_id not in self.image.topics_by_id:
                return topic_id

    def delete_topics_in_steps(
        self, names: Sequence[str], ids: Sequence[bytes]
    ) -> Steps[list[TopicDeletionResult]]:
        """Delete topics, with a commit for every few thousand partitions. Raises KAFKA_STORAGE_ERROR.

        The results for `names` are followed by those for `ids`. A topic in both lists is not deleted, and
        gets one INVALID_REQUEST.
        """
        doomed, results = plan_deletions(self.image, names, ids)
        topics: list[TopicImage] = []
        for topic in doomed.values():
            topics.append(topic)
            if sum(len(one.partitions) for one in topics) >= PARTITIONS_PER_REQUEST_MAX // 2:
                self._remove_topics(topics)
                topics = []
                yield None
        self._remove_topics(topics)
        return results

    def _remove_topics(self, topics: list[TopicImage]) -> None:
        topics = [topic for topic in topics if topic.topic_id in self.image.topics_by_id]
        self.commit(
            [VersionedRecord(messages.RemoveTopicRecord(topic_id=topic.topic_id)) for topic in topics]
        )
        for topic in topics:
            if self._collisions.get(collision_form(topic.name)) == topic.name:
                del self._collisions[collision_form(topic.name)]

    def create_partitions(
        self, growths: Sequence[PartitionsCreation], *, validate_only: bool = False
    ) -> list[NamedResult]:
        """Add partitions to each topic independently; results are in the order of `growths`.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR.
        """
        try:
            self.check_growths((growth.name, growth.count) for growth in growths)
        except ApiError as error:
            return [NamedResult(name=one.name, error=error.code, message=error.message) for one in growths]
        records: list[VersionedRecord] = []
        results = []
        added: list[tuple[str, int]] = []
        placement = self._current_placement()
        limit = PartitionLimit(self.image, self.broker_configs())
        for growth in growths:
            try:
                planned = plan_partitions(growth, image=self.image, placement=placement)
                limit.add(len(planned))
            except ApiError as error:
                results.append(NamedResult(name=growth.name, error=error.code, message=error.message))
            else:
                records += planned
                added += [(growth.name, record.message.partition_id) for record in planned]
                results.append(NamedResult(name=growth.name))
        if not validate_only:
            self.before_new_partitions(added)
            self.commit(records)
        return results

    def assign_directories(self, placed: Mapping[tuple[bytes, int], bytes]) -> None:
        """Record the log directory of this node's replicas (KIP-858).

        Args:
            placed: (topic id, partition) -> directory id. Unchanged assignments are skipped.
        """
        self.commit(assignment_records(self.image, self._node.node_id, placed))

    # Configs and features ------------------------------------------------------------------------

    def incremental_alter_configs(
        self, resources: Sequence[ResourceAlteration], *, validate_only: bool = False
    ) -> list[ResourceResult]:
        """Set, delete, append and subtract configs; each resource succeeds or fails alone (KIP-339).

        Raises:
            ApiError: KAFKA_STORAGE_ERROR.
        """
        return self._alter(resources, replace_all=False, validate_only=validate_only)

    def alter_configs(
        self, resources: Sequence[ResourceAlteration], *, validate_only: bool = False
    ) -> list[ResourceResult]:
        """Replace all configs of each resource by those given; raises as incremental_alter_configs()."""
        return self._alter(resources, replace_all=True, validate_only=validate_only)

    def _alter(
        self, resources: Sequence[ResourceAlteration], *, replace_all: bool, validate_only: bool
    ) -> list[ResourceResult]:
        context = ConfigContext(
            image=self.image,
            node_id=self._node.node_id,
            brokers=self.broker_configs(),
            check_listeners=self.check_listeners,
            is_broker=self._node.is_broker,
        )
        records, results = plan_resources(resources, context, replace_all=replace_all)
        if not validate_only:
            self.commit(records)
        return results

    def update_features(self, updates: Sequence[FeatureUpdate], *, validate_only: bool = False) -> None:
        """Set the cluster's finalized feature levels, all or none.

        Raises:
            ApiError: INVALID_UPDATE_VERSION, KAFKA_STORAGE_ERROR.
        """
        from barnabas.controller.feature_changes import plan_features  # noqa: PLC0415

        records = plan_features(
            updates,
            image=self.image,
            node_id=self._node.node_id,
            kraft_version=self._log.quorum.kraft_version,
        )
        if not validate_only:
            self.commit(records)

    # Other operations ----------------------------------------------------------------------------

    def random_id(self) -> bytes:
        return random_uuid(self._entropy)

    def remove_expired_tokens(self) -> None:
        """Remove the delegation tokens that can no longer be used or renewed."""
        now_ms = self._clock.expiry_ms()
        removals = [
            VersionedRecord(messages.RemoveDelegationTokenRecord(token_id=token_id))
            for token_id, token in self.image.security.delegation_tokens.items()
            if has_expired(token, now_ms) or token_id in self.image.security.orphaned_tokens
        ]
        for start in range(0, len(removals), _REMOVALS_PER_BATCH):
            self.commit(removals[start : start + _REMOVALS_PER_BATCH])

    def allocate_producer_ids(self, broker: BrokerRegistration | None = None) -> range:
        """Reserve a block of producer ids for a broker, by default this node; durable when this returns.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR; UNKNOWN_SERVER_ERROR when all ids are used up.
        """
        first = max(self.image.next_producer_id, 0)
        if first > PRODUCER_ID_MAX - PRODUCER_ID_BLOCK:
            raise ApiError(ErrorCode.UNKNOWN_SERVER_ERROR, "all producer ids are used up")
        broker = broker or self.image.brokers[self._node.node_id]
        after = first + PRODUCER_ID_BLOCK
        self.commit(
            [
                VersionedRecord(
                    messages.ProducerIdsRecord(
                        broker_id=broker.broker_id, broker_epoch=broker.broker_epoch, next_producer_id=after
                    )
                )
            ]
        )
        return range(first, after)

    def elect_leaders(
        self, election_type: int, partitions: Sequence[tuple[str, int]] | None
    ) -> list[ElectionResult]:
        """Commit preferred or unclean leader elections; return each partition's result."""
        from barnabas.controller.elections import plan_elections  # noqa: PLC0415

        records, results = plan_elections(self.partition_rules(), election_type, partitions)
        self.commit(records)
        return results

    def reassign_partitions(
        self, wanted: Sequence[Reassignment], *, may_change_factor: bool
    ) -> list[ReassignmentResult]:
        """Start or cancel reassignments independently; return results in order (KIP-455, KIP-860).

        Raises:
            ApiError: KAFKA_STORAGE_ERROR.
        """
        from barnabas.controller.reassignments import plan_reassignments  # noqa: PLC0415

        records, results = plan_reassignments(
            wanted,
            image=self.image,
            placement=self._current_placement(),
            defaults=self.broker_configs(),
            may_change_factor=may_change_factor,
        )
        self.commit(records)
        return results

    def cordon(self, log_dirs: Sequence[bytes]) -> None:
        """Record the ids of the log directories that get no new replicas (KIP-1066).

        If all are cordoned, topic creation fails.
        """
        cordoned = tuple(one for one in self._node.log_dirs if one in log_dirs)
        self._placement = replace(self._placement, is_cordoned=len(cordoned) == len(self._node.log_dirs))
        registered = self.image.brokers[self._node.node_id].cordoned_log_dirs
        if registered is not None and registered != cordoned:
            self.commit([cordon_record(self._node, self.broker_epoch, cordoned)])

    def directories_offline(self, log_dirs: Sequence[bytes]) -> None:
        """Record that log directories of this node have failed: their partitions have no leader (KIP-858).

        Args:
            log_dirs: the failed directories' ids. At least one other directory must remain.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR.
        """
        left = [one for one in self._node.log_dirs if one not in log_dirs]
        directory = left[0] if len(left) == 1 else DIRECTORY_UNASSIGNED
        self._placement = replace(self._placement, directory=directory)
        self.commit(offline_records(self.image, self._node, self.broker_epoch, log_dirs))

    def unregister_broker(self, broker_id: int) -> None:
        """Remove a broker's registration, and the broker from every ISR and ELR.

        Raises:
            ApiError: BROKER_ID_NOT_REGISTERED; INVALID_REQUEST for this node itself.
        """
        from barnabas.controller.membership import departure_records  # noqa: PLC0415

        broker = self.image.brokers.get(broker_id)
        if broker is None:
            raise ApiError(
                ErrorCode.BROKER_ID_NOT_REGISTERED, f"Broker ID {broker_id} is not currently registered"
            )
        if broker_id == self._node.node_id:
            raise ApiError(ErrorCode.INVALID_REQUEST, "the only broker cannot be unregistered while it runs")
        gone = messages.UnregisterBrokerRecord(broker_id=broker_id, broker_epoch=broker.broker_epoch)
        records = departure_records(self.partition_rules(), broker_id, lost_data=True)
        self.commit([*records, VersionedRecord(gone)])
