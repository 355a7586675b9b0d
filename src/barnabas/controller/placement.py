"""Which brokers get the replicas of new partitions."""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import count, zip_longest
from typing import NamedTuple

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.metadata.image import DIRECTORY_UNASSIGNED, BrokerRegistration


class Candidate(NamedTuple):
    """A broker's log directory, availability and rack, for replica placement."""

    directory: bytes
    is_cordoned: bool
    is_active: bool = True
    rack: str | None = None


def is_active(broker: BrokerRegistration | None) -> bool:
    """Return whether a broker may lead partitions and join an ISR."""
    return broker is not None and not broker.fenced and not broker.in_controlled_shutdown


def candidate(broker: BrokerRegistration) -> Candidate:
    return Candidate(
        directory=broker.log_dirs[0] if len(broker.log_dirs) == 1 else DIRECTORY_UNASSIGNED,
        is_cordoned=bool(broker.log_dirs) and set(broker.log_dirs) <= set(broker.cordoned_log_dirs or ()),
        is_active=is_active(broker),
        rack=broker.rack,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Placement:
    """Assigns replicas to the brokers in `cluster`, or to this node alone if that is None.

    Args:
        directory: the id of this node's log directory, or DIRECTORY_UNASSIGNED when there are several.
        is_cordoned: none of this node's log directories may get new replicas (KIP-1066).
        rotation: a counter that picks each partition's first replica. Unlike Kafka's, it is repeatable.
    """

    node_id: int
    directory: bytes = DIRECTORY_UNASSIGNED
    is_cordoned: bool = False
    cluster: Mapping[int, Candidate] | None = None
    rotation: Iterator[int] = field(default_factory=count, compare=False)

    @property
    def brokers(self) -> Mapping[int, Candidate]:
        if self.cluster is not None:
            return self.cluster
        return {self.node_id: Candidate(self.directory, self.is_cordoned)}

    def place(self, partitions: int, factor: int) -> list[tuple[int, ...]]:
        """Return each new partition's replicas, spanning as many racks as possible, with fenced brokers last.

        Raises:
            ApiError: INVALID_REPLICATION_FACTOR.
        """
        usable = {node: one for node, one in sorted(self.brokers.items()) if not one.is_cordoned}
        racks: dict[str | None, list[int]] = {}
        for node, one in usable.items():
            if one.is_active:
                racks.setdefault(one.rack, []).append(node)
        if not racks:
            why = "No broker can take replicas: each is fenced or has only cordoned log directories."
            raise ApiError(ErrorCode.INVALID_REPLICATION_FACTOR, why)
        if factor > len(usable):
            raise ApiError(
                ErrorCode.INVALID_REPLICATION_FACTOR,
                f"The target replication factor of {factor} cannot be reached because only {len(usable)} "
                "broker(s) are registered or some brokers have all their log directories cordoned.",
            )
        if len(usable) == 1:
            return [tuple(usable)] * partitions
        fenced = [node for node, one in usable.items() if not one.is_active]
        assignments = []
        for _ in range(partitions):
            step = next(self.rotation)
            columns = [_rotated(rack, step // len(racks)) for rack in _rotated(list(racks.values()), step)]
            striped = [node for row in zip_longest(*columns) for node in row if node is not None]
            assignments.append((*striped, *_rotated(fenced, step))[:factor])
        return assignments


def _rotated[T](items: Sequence[T], steps: int) -> list[T]:
    return [items[(steps + index) % len(items)] for index in range(len(items))]
