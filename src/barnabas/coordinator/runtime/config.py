"""The settings of one kind of coordinator."""

from __future__ import annotations

from dataclasses import dataclass

from barnabas.base.limits import COORDINATOR_STATE_BYTES_MAX
from barnabas.protocol.compression import Codec


@dataclass(frozen=True, slots=True, kw_only=True)
class RuntimeConfig:
    """The settings of a coordinator runtime.

    Attributes:
        partition_count: used until the topic exists.
        commit_timeout_ms: how long an append may wait for in-sync replicas (`offsets.commit.timeout.ms`).
        codec: the compression of appended batches.
        load_slice_ms: how long a load may block one event loop iteration.
        state_bytes_max: this coordinator's part of `coordinator.max.state.bytes`.
        uncounted_types: record types that do not count towards it, because no tombstone deletes them.
        keeps_largest: count each key at the largest size that its value has had, not the latest.
    """

    topic: str
    partition_count: int = 50
    commit_timeout_ms: int = 5000
    codec: Codec = Codec.NONE
    load_slice_ms: int = 5
    state_bytes_max: int = COORDINATOR_STATE_BYTES_MAX
    uncounted_types: tuple[int | None, ...] = ()
    keeps_largest: bool = False
