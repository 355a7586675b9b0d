"""Bounds the memory of classic members, which exist before any record of theirs is written.

Each join adds to an overestimate, and nothing subtracts from it. When the estimate reaches the limit, the
groups are measured again. Removing a member therefore needs no bookkeeping.
"""

from collections.abc import Callable, Iterable
from typing import Final

from barnabas.base.clock import Clock
from barnabas.coordinator.classic.group import ClassicGroup, GroupProtocols
from barnabas.coordinator.runtime.state_size import StateLimit

_MEMBER_BYTES: Final = 2000
_NAME_BYTES: Final = 150
_PARSED_FACTOR: Final = 20
"""A subscription to short topic names grows by this much when it is parsed."""
_MEASURE_INTERVAL_MS: Final = 1000


class MemberMemory:
    """Limits the total memory of classic group members in all shards. `groups()` yields every group."""

    def __init__(self, limit: StateLimit, groups: Callable[[], Iterable[object]], clock: Clock) -> None:
        self._limit = limit
        self._groups = groups
        self._clock = clock
        self._measure_from_ms = 0

    def admit(self, names: Iterable[str | None], protocols: GroupProtocols, is_new: bool) -> None:
        """Raise POLICY_VIOLATION if the memory limit is reached; otherwise add a joining member's size."""
        limit, now_ms = self._limit, self._clock.monotonic_ms()
        if limit.used_bytes >= limit.bytes_max and now_ms >= self._measure_from_ms:
            limit.used_bytes = sum(_measure(one) for one in self._groups() if isinstance(one, ClassicGroup))
            if limit.used_bytes > limit.bytes_max * 7 // 8:
                self._measure_from_ms = now_ms + _MEASURE_INTERVAL_MS
        if error := limit.refusal(is_new=is_new):
            raise error
        limit.used_bytes += _size(names, protocols) + _PARSED_FACTOR * sum(len(one[1]) for one in protocols)


def _size(names: Iterable[str | None], protocols: GroupProtocols) -> int:
    size = _MEMBER_BYTES + sum([len(name or "") for name in names])
    return size + sum([_NAME_BYTES + len(name) + len(metadata) for name, metadata in protocols])


def _measure(group: ClassicGroup) -> int:
    size = _NAME_BYTES * len(group.subscribed or ())
    for member_id in group.pending_join:
        size += _MEMBER_BYTES + len(group.group_id) + len(member_id)
    for one in group.members.values():
        names = group.group_id, one.member_id, one.group_instance_id, one.client_id, one.protocol_type
        size += _size(names, one.protocols)
    return size
