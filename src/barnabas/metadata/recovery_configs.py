"""An operator's decisions about lost records, kept in the metadata as default broker configs (ADR 16).

Apache Kafka's controller stores broker configs that it does not know, so these survive restarts and snapshots
and reach every broker. A key names one partition by its topic id.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from barnabas.base.uuids import uuid_from_text, uuid_text
from barnabas.config.policy import RECOVERY_PREFIX
from barnabas.metadata.image import ConfigResourceType, MetadataImage

ACCEPTED_LOSS: Final = "accepted.loss"
"""The value is an `AcceptedLoss`."""
CHOSEN_REPLICA: Final = "chosen.replica"
"""The value is a broker id. The other replicas go offline, so that only this one can be elected."""

_KEY: Final = re.compile(rf"{re.escape(RECOVERY_PREFIX)}[a-z.]+\.([\w-]{{22}})\.(\d{{1,10}})", re.ASCII)
_LOSS: Final = re.compile(r"epoch=(\d{1,9}) offset=(\d{1,18}) replicas=(\d{1,10}(?:,\d{1,10})*)", re.ASCII)

PartitionId = tuple[bytes, int]
"""A topic id and a partition number."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AcceptedLoss:
    """An operator's permission for followers to discard committed records that one leader's log lacked.

    Attributes:
        leader_epoch: that leader's epoch. Only records of earlier epochs may be discarded.
        end_offset: where its log ended, or 0 if unknown. The permission lapses if the leader has less.
        replicas: the brokers that may discard records.
    """

    leader_epoch: int
    end_offset: int = 0
    replicas: tuple[int, ...]

    @classmethod
    def parse(cls, text: str) -> AcceptedLoss | None:
        """Parse a config value; return None if it is malformed, so that it allows no loss."""
        if (found := _LOSS.fullmatch(text)) is None:
            return None
        replicas = tuple(map(int, found[3].split(",")))
        return cls(leader_epoch=int(found[1]), end_offset=int(found[2]), replicas=replicas)

    def __str__(self) -> str:
        return (
            f"epoch={self.leader_epoch} offset={self.end_offset} replicas={','.join(map(str, self.replicas))}"
        )


def config_name(decision: str, partition: PartitionId) -> str:
    """Return the config key that stores a partition's ACCEPTED_LOSS or CHOSEN_REPLICA decision."""
    return f"{RECOVERY_PREFIX}{decision}.{uuid_text(partition[0])}.{partition[1]}"


def partition_of(name: str) -> PartitionId | None:
    """Return the (topic id, partition) in a recovery decision's config key; None for any other config."""
    found = _KEY.fullmatch(name)
    return (uuid_from_text(found[1]), int(found[2])) if found else None


def stored_decisions(image: MetadataImage) -> Iterator[tuple[str, PartitionId]]:
    """Yield (config key, partition) of each stored ACCEPTED_LOSS or CHOSEN_REPLICA decision."""
    for name in image.config(ConfigResourceType.BROKER, ""):
        if partition := partition_of(name):
            yield name, partition


def accepted_loss(image: MetadataImage, partition: PartitionId) -> AcceptedLoss | None:
    """Return the data loss that an operator accepted for a partition, as stored; None without one."""
    return AcceptedLoss.parse(_value(image, ACCEPTED_LOSS, partition))


def chosen_replica(image: MetadataImage, partition: PartitionId) -> int | None:
    """Return the broker that an operator chose to lead a partition, if it is unfenced and not yet leader."""
    state = image.partition_by_id(*partition)
    if state is None:
        return None
    value = _value(image, CHOSEN_REPLICA, partition)
    chosen = next((image.brokers.get(one) for one in state.replicas if str(one) == value), None)
    if chosen is None or chosen.fenced or chosen.broker_id == state.leader:
        return None
    return chosen.broker_id


def _value(image: MetadataImage, decision: str, partition: PartitionId) -> str:
    return image.config(ConfigResourceType.BROKER, "").get(config_name(decision, partition), "")
