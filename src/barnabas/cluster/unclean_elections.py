"""Finds the unclean elections that an operator has requested or allowed, in the records of the metadata log.

When no replica is known to be complete, the controller falls back to the last leader by itself. That election
writes the same record, but does not count here because nobody has agreed to a loss.
"""

from collections.abc import Iterator, Sequence
from typing import Any

from barnabas.controller.partition_changes import RECOVERING
from barnabas.metadata.batches import LogRecord
from barnabas.metadata.image import (
    NO_LEADER,
    ConfigResourceType,
    MetadataImage,
    PartitionImage,
    merge_partition,
)
from barnabas.metadata.recovery_configs import AcceptedLoss, PartitionId, partition_of


class UncleanElections:
    """Remembers the data loss that each partition's last unclean election accepted.

    An entry is dropped once it is saved as a cluster-wide broker config, or the ISR is full.
    """

    def __init__(self) -> None:
        self.latest: dict[PartitionId, AcceptedLoss] = {}
        self._registration_changes: set[tuple[int, int]] = set()

    def accept(self, partition: PartitionId, loss: AcceptedLoss) -> None:
        """Put an accepted data loss in `latest`, unless the partition has one of a later leader epoch."""
        known = self.latest.get(partition)
        if known is None or known.leader_epoch <= loss.leader_epoch:
            self.latest[partition] = loss

    def prepare(self, entries: Sequence[LogRecord]) -> None:
        """Note the broker registrations and unregistrations in fetched records, before they are replayed.

        Such a record can come after the election that it caused.
        """
        self._registration_changes = set(_registrations(entries))

    def note(self, entry: LogRecord, image: MetadataImage) -> None:
        """Before a record is applied, add or drop its partition's entry in `latest`.

        An approved unclean election adds one. A full ISR, or the config that stores the entry, drops it.
        """
        assert entry.record is not None
        if entry.record.type_name == "PartitionChangeRecord":
            self._note_change(entry.record.message, entry.timestamp, image)
        elif entry.record.type_name == "ConfigRecord":
            self._note_config(entry.record.message)

    def _note_config(self, config: Any) -> None:
        if (config.resource_type, config.resource_name) != (ConfigResourceType.BROKER, ""):
            return
        key, stored = partition_of(config.name), AcceptedLoss.parse(config.value or "")
        if key in self.latest and stored and stored.leader_epoch >= self.latest[key].leader_epoch:
            del self.latest[key]

    def _note_change(self, change: Any, timestamp: int, image: MetadataImage) -> None:
        key = bytes(change.topic_id), change.partition_id
        before = image.partition_by_id(*key)
        if before is None:
            return
        eligible = before.eligible_leader_replicas
        is_outsider = change.leader >= 0 and change.leader not in (*before.isr, *eligible)
        if not is_outsider and key not in self.latest:
            return
        after = merge_partition(before, change)
        # A reassignment can also elect a replica outside the ISR, in the record that adds it.
        if not is_outsider or after.leader_recovery_state != RECOVERING:
            if has_full_isr(after):
                self.latest.pop(key, None)
            return
        if change.leader in before.last_known_elr and all(
            (timestamp, one) in self._registration_changes for one in eligible
        ):
            return
        covered = after.replicas
        if before.leader == NO_LEADER:
            # The election takes the first live replica, which another live one may be ahead of.
            covered = tuple(one for one in covered if one not in image.brokers or image.brokers[one].fenced)
        if covered:
            self.latest[key] = AcceptedLoss(leader_epoch=after.leader_epoch, replicas=covered)


def has_full_isr(partition: PartitionImage) -> bool:
    """Return whether all replicas are in the ISR, so that none has committed records to discard."""
    return set(partition.replicas) <= set(partition.isr)


def _registrations(entries: Sequence[LogRecord]) -> Iterator[tuple[int, int]]:
    """Yield (timestamp, broker id) of each (un)registration, which can remove a broker from the ELR."""
    for entry in entries:
        if entry.record and entry.record.type_name in ("RegisterBrokerRecord", "UnregisterBrokerRecord"):
            yield entry.timestamp, entry.record.message.broker_id
