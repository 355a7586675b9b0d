"""The input and output types of assignors."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

Partitions = Mapping[bytes, frozenset[int]]
"""Partition numbers by topic id. Immutable, and no topic has an empty set."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberSpec:
    """A member as an assignor sees it.

    Attributes:
        topic_ids: the existing topics that it subscribes to.
        target: its current target assignment, which a sticky assignor tries to preserve.
        instance_id: of a static member (KIP-345).
    """

    topic_ids: frozenset[bytes]
    target: Partitions
    instance_id: str | None = None
