"""The server-side assignors of consumer groups, by name (KIP-848).

An assignor does not see epochs or current ownership. Apache Kafka 4.4's `uniform` and `range` are
implemented. Neither is rack-aware, so MemberSpec has no rack.

Custom assignors in `group.consumer.assignors` are not supported, because they are Java classes.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from barnabas.coordinator.assignors.assignments import MemberSpec, Partitions
from barnabas.coordinator.assignors.range import assign_range
from barnabas.coordinator.assignors.uniform import assign_uniform

Assignor = Callable[[Mapping[str, MemberSpec], bool, Mapping[bytes, int]], dict[str, Partitions]]
"""(members by id, whether all subscribe to the same topics, partitions by topic id) -> target by member."""

ASSIGNORS: Final[Mapping[str, Assignor]] = {"uniform": assign_uniform, "range": assign_range}
