"""The brokers of a test cluster: registration, heartbeats, fencing and controlled shutdown (KIP-631).

Sessions are kept in memory. After a restart, every unfenced broker gets a full session timeout to send a
heartbeat.
"""

from __future__ import annotations

import logging
from collections.abc import Collection
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from barnabas.base.clock import Clock
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.controller.directory_changes import directory_of
from barnabas.controller.partition_changes import PartitionRules, all_partitions, without
from barnabas.controller.placement import is_active
from barnabas.metadata.features import KRAFT_VERSION
from barnabas.metadata.image import NO_LEADER, BrokerRegistration
from barnabas.metadata.records import VersionedRecord
from barnabas.metadata.snapshot_records import CORDONED_SINCE, DIRECTORIES_SINCE, register_broker_record
from barnabas.protocol import messages

if TYPE_CHECKING:
    from barnabas.controller.controller import Controller

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class _Session:
    """A broker's heartbeat session. `shutdown_offset` is where its controlled shutdown was committed."""

    contact_ms: int
    registration_offset: int
    metadata_offset: int = -1
    shutdown_offset: int | None = None


def departure_records(
    rules: PartitionRules, broker_id: int, *, lost_data: bool = False, log_dirs: Collection[bytes] = ()
) -> list[VersionedRecord]:
    """Return the records that take a broker out of its ISRs and move its leaderships.

    With `lost_data` it also leaves the ELRs. `log_dirs` limits this to the replicas in those directories.
    """
    rules = replace(rules, leaving=broker_id, lost_data=lost_data)
    return [
        record
        for topic, partition in all_partitions(rules.image)
        if broker_id in (*partition.isr, *partition.eligible_leader_replicas)
        and (not log_dirs or directory_of(partition, broker_id) in log_dirs)
        for record in rules.plan(topic, replace(partition, isr=without(partition.isr, [broker_id])))
    ]


def _change(broker: BrokerRegistration, version: int, **fields: Any) -> VersionedRecord:
    change = messages.BrokerRegistrationChangeRecord(
        broker_id=broker.broker_id, broker_epoch=broker.broker_epoch, **fields
    )
    return VersionedRecord(change, version)


class Membership:
    """Tracks broker sessions and commits the resulting fencing and leader changes."""

    def __init__(self, controller: Controller, clock: Clock, session_timeout_ms: int) -> None:
        self._controller = controller
        self._image = controller.image
        self._clock = clock
        self._timeout_ms = session_timeout_ms
        self._sessions = {
            broker.broker_id: _Session(clock.monotonic_ms(), broker.broker_epoch)
            for broker in self._image.brokers.values()
            if not broker.fenced
        }

    def registered(self, broker_id: int, broker_epoch: int) -> BrokerRegistration:
        """Return the registration of a broker with this epoch, or raise STALE_BROKER_EPOCH."""
        broker = self._image.brokers.get(broker_id)
        if broker is None or broker.broker_epoch != broker_epoch:
            raise ApiError(ErrorCode.STALE_BROKER_EPOCH)
        return broker

    def register(self, broker: BrokerRegistration) -> int:
        """Register a broker and return its epoch.

        Args:
            broker: its `broker_epoch` is the previous epoch if it shut down cleanly, else -1.
        Raises:
            ApiError: DUPLICATE_BROKER_REGISTRATION, INVALID_REGISTRATION, UNSUPPORTED_VERSION.
        """
        self.expire_sessions()
        controller, before = self._controller, self._image.brokers.get(broker.broker_id)
        self._check(broker)
        records = []
        if before is not None and before.incarnation_id == broker.incarnation_id:
            broker = replace(
                before,
                endpoints=broker.endpoints,
                features=broker.features,
                rack=broker.rack,
                log_dirs=before.log_dirs or broker.log_dirs,
            )
        elif before is not None and broker.broker_id in self._sessions:
            raise ApiError(ErrorCode.DUPLICATE_BROKER_REGISTRATION)
        else:
            crashed = before is None or before.broker_epoch != broker.broker_epoch
            records = departure_records(controller.partition_rules(), broker.broker_id, lost_data=crashed)
            broker = replace(broker, broker_epoch=controller.log.end_offset + len(records))
        controller.commit([*records, register_broker_record(broker, self._image.metadata_version)])
        self._sessions[broker.broker_id] = _Session(self._clock.monotonic_ms(), controller.metadata_offset)
        _log.info("registered broker %d with epoch %d", broker.broker_id, broker.broker_epoch)
        return broker.broker_epoch

    def _check(self, broker: BrokerRegistration) -> None:
        log = self._controller.log
        for name, level in {**self._image.features, KRAFT_VERSION: log.quorum.kraft_version}.items():
            low, high = broker.features.get(name, (0, 0))
            if not low <= level <= high:
                raise ApiError(ErrorCode.UNSUPPORTED_VERSION)
        others = (one for one in self._image.brokers.values() if one.broker_id != broker.broker_id)
        own = set(broker.log_dirs).difference(*(one.log_dirs for one in others))
        lacks_directories = not own and self._image.metadata_version >= DIRECTORIES_SINCE
        has_bad_id = broker.broker_id < 0 or broker.broker_id == log.node_id
        if lacks_directories or len(own) != len(broker.log_dirs) or has_bad_id:
            raise ApiError(ErrorCode.INVALID_REGISTRATION)

    def heartbeat(self, request: messages.BrokerHeartbeatRequest) -> messages.BrokerHeartbeatResponse:
        """Renew a broker's session; fence, unfence or shut down the broker as requested."""
        broker = self.registered(request.broker_id, request.broker_epoch)
        session = self._sessions.setdefault(broker.broker_id, _Session(0, broker.broker_epoch))
        session.contact_ms = self._clock.monotonic_ms()
        session.metadata_offset = request.current_metadata_offset
        is_caught_up = session.metadata_offset >= session.registration_offset
        self._update_directories(broker, request)
        should_shut_down = False
        if request.want_shut_down or broker.in_controlled_shutdown:
            should_shut_down = broker.fenced or self._hand_over(broker, session)
            if should_shut_down:
                self.end_session(broker.broker_id)
        elif request.want_fence:
            self._fence(broker)
        elif broker.fenced and is_caught_up:
            rules = replace(self._controller.partition_rules(), joining=broker.broker_id)
            self._controller.commit([_change(broker, 0, fenced=-1), *leaderless_elections(rules)])
            _log.info("unfenced broker %d", broker.broker_id)
        return messages.BrokerHeartbeatResponse(
            is_caught_up=is_caught_up,
            is_fenced=self._image.brokers[broker.broker_id].fenced,
            should_shut_down=should_shut_down,
        )

    def _hand_over(self, broker: BrokerRegistration, session: _Session) -> bool:
        """Move a broker's leaderships away; return whether all active brokers have replayed that change."""
        if not broker.in_controlled_shutdown:
            if all(one.leader != broker.broker_id for _, one in all_partitions(self._image)):
                return True
            records = departure_records(self._controller.partition_rules(), broker.broker_id)
            self._controller.commit([_change(broker, 1, in_controlled_shutdown=1), *records])
        if session.shutdown_offset is None:
            session.shutdown_offset = self._controller.metadata_offset
        return all(
            other.metadata_offset >= session.shutdown_offset
            for broker_id, other in self._sessions.items()
            if is_active(self._image.brokers.get(broker_id))
        )

    def _update_directories(
        self, broker: BrokerRegistration, request: messages.BrokerHeartbeatRequest
    ) -> None:
        records = []
        if failed := set(broker.log_dirs).intersection(map(bytes, request.offline_log_dirs)):
            records = departure_records(self._controller.partition_rules(), broker.broker_id, log_dirs=failed)
            if left := [one for one in broker.log_dirs if one not in failed]:
                records.append(_change(broker, 2, log_dirs=left))
        if request.cordoned_log_dirs is not None and self._image.metadata_version >= CORDONED_SINCE:
            cordoned = tuple(map(bytes, request.cordoned_log_dirs))
            if cordoned != broker.cordoned_log_dirs:
                records.append(_change(broker, 3, cordoned_log_dirs=list(cordoned)))
        self._controller.commit(records)

    def _fence(self, broker: BrokerRegistration) -> None:
        if not broker.fenced:
            records = departure_records(self._controller.partition_rules(), broker.broker_id)
            self._controller.commit([*records, _change(broker, 0, fenced=1)])
            _log.info("fenced broker %d", broker.broker_id)

    def end_session(self, broker_id: int) -> None:
        """Fence a broker and let its next incarnation register at once."""
        if broker_id in self._image.brokers:
            self._fence(self._image.brokers[broker_id])
        self._sessions.pop(broker_id, None)

    def expire_sessions(self) -> None:
        """Fence the brokers whose sessions have timed out, oldest heartbeat first."""
        now_ms = self._clock.monotonic_ms()
        for broker_id, session in sorted(self._sessions.items(), key=lambda item: item[1].contact_ms):
            if now_ms - session.contact_ms >= self._timeout_ms:
                self.end_session(broker_id)


def leaderless_elections(rules: PartitionRules) -> list[VersionedRecord]:
    """Return the records that elect leaders for leaderless partitions, where possible."""
    return [
        record
        for topic, partition in all_partitions(rules.image)
        if partition.leader == NO_LEADER
        for record in rules.plan(topic, partition)
    ]
