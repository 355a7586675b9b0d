"""Bounds a coordinator's memory (coordinator.max.state.bytes) by an estimate from its live records.

A key counts with its latest value or, with `keeps_largest`, with the largest that it has had until its
tombstone: a group can then repeat a rebalance however full the coordinator is. Loading is never refused.
"""

import logging
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.runtime.outcome import CoordinatorRecord
from barnabas.coordinator.runtime.shard import NO_PRODUCER_ID
from barnabas.net.log_throttle import LogThrottle
from barnabas.protocol.structures import Struct
from barnabas.system.disk import Buffer

_log = logging.getLogger(__name__)

_RECORD_BYTES: Final = 400
_ENTRY_BYTES: Final = 120
_GROUP_BYTES: Final = 2400
_MEMBER_BYTES: Final = 1200
_STREAMS_ENTRY_BYTES: Final = 240
_WEIGHTS: Final[dict[str, tuple[int, int]]] = {
    "ConsumerGroupMetadataKey": (_GROUP_BYTES, _ENTRY_BYTES),
    "ConsumerGroupMemberMetadataKey": (_MEMBER_BYTES, _ENTRY_BYTES),
    "ShareGroupMetadataKey": (_GROUP_BYTES, _ENTRY_BYTES),
    "ShareGroupMemberMetadataKey": (_MEMBER_BYTES, _ENTRY_BYTES),
    "StreamsGroupMetadataKey": (_GROUP_BYTES, _ENTRY_BYTES),
    "StreamsGroupMemberMetadataKey": (_MEMBER_BYTES, _STREAMS_ENTRY_BYTES),
    "StreamsGroupTopologyKey": (_MEMBER_BYTES, _STREAMS_ENTRY_BYTES),
    "StreamsGroupTargetAssignmentMemberKey": (_RECORD_BYTES, _STREAMS_ENTRY_BYTES),
    "StreamsGroupCurrentMemberAssignmentKey": (_RECORD_BYTES, _STREAMS_ENTRY_BYTES),
}
"""The bytes charged for a record and for each entry, for the types that take more memory than their content.

A group also has indexes, a member has timers, and a task is stored in several sets.
"""

_FLAT_BYTES_MAX: Final = 64
"""Shorter values, such as most offsets, are not searched for arrays."""

_GROWTH_FACTOR_MAX: Final = 512
"""No record counts for more than this many times its encoded size."""

Encoded = tuple[Buffer, Buffer | None]


class StateLimit:
    """One coordinator's memory limit: `bytes_max` for new groups or ids, 25% more for existing ones."""

    def __init__(self, name: str, bytes_max: int, throttle: LogThrottle) -> None:
        self.name = name
        self.bytes_max = bytes_max
        self.used_bytes = 0
        self._throttle = throttle

    def refusal(self, *, is_new: bool, growth_bytes: int = 0) -> ApiError | None:
        """Return POLICY_VIOLATION if the memory limit is reached, else None.

        The limit is 25% higher unless the request creates a group or id (`is_new`). No request may grow the
        state beyond that.
        """
        is_full = is_new and self.used_bytes >= self.bytes_max
        if not is_full and self.used_bytes + growth_bytes < self.bytes_max * 5 // 4:
            return None
        why = f"The memory for {self.name} is used up; raise coordinator.max.state.bytes."
        self._throttle.warning(_log, "Refusing a request: %s", why)
        return ApiError(ErrorCode.POLICY_VIOLATION, why)


class StateSize:
    """One shard's estimated memory, charged to a StateLimit. Records of `uncounted` types are ignored."""

    def __init__(self, limit: StateLimit, uncounted: Collection[int | None], keeps_largest: bool) -> None:
        self._limit = limit
        self._uncounted = uncounted
        self._keeps_largest = keeps_largest
        self._key_counts: Counter[int] = Counter()  # by `_owner`
        self._by_key: dict[int, int] = {}  # by hash, because keys can be long
        self._by_producer: dict[int, dict[int, tuple[int, int]]] = {}  # open transactions: (owner, size)
        self._writers: dict[int, set[int]] = {}  # key -> producers with a pending write to it

    def refusal(
        self,
        records: Iterable[CoordinatorRecord],
        encoded: Iterable[Encoded],
        is_transactional: bool,
        encoded_bytes: int = 0,
    ) -> ApiError | None:
        """Return POLICY_VIOLATION at the memory limit if the records add state or are transactional.

        Args:
            encoded_bytes: the size of `encoded`. Far below the limit, no closer estimate is made.
        """
        if self._limit.used_bytes + _GROWTH_FACTOR_MAX * encoded_bytes < self._limit.bytes_max:
            return None
        growth, is_new = 0, True
        for record, (key, value) in zip(records, encoded, strict=True):
            before = self._by_key.get(hash(bytes(key)), 0)
            is_new = is_new and _owner(record) not in self._key_counts
            growth += -before if value is None else max(0, _size(record, key, value) - before)
        if growth <= 0 and not is_transactional:
            return None
        return self._limit.refusal(is_new=is_new, growth_bytes=growth)

    def add_all(
        self,
        records: Sequence[CoordinatorRecord],
        encoded: Iterable[tuple[bytes, bytes | None]],
        producer_id: int,
    ) -> None:
        """Add a batch's records to the memory usage, skipping those that replace a value of the same size."""
        sizes = self._by_key if producer_id == NO_PRODUCER_ID else {}
        for index, (key, value) in enumerate(encoded):
            if (
                value is None
                or (value_bytes := len(value)) > _FLAT_BYTES_MAX
                or sizes.get(hash(key)) != _RECORD_BYTES + len(key) + value_bytes
            ):
                self.add(records[index], key, value, producer_id)

    def add(self, record: CoordinatorRecord, key: Buffer, value: Buffer | None, producer_id: int) -> None:
        """Update the memory usage for one replayed record; a tombstone frees the usage of its key."""
        name = hash(bytes(key))
        if value is None:
            owner = _owner(record)
            self._drop(name, owner)
            if _is_group_level(record):
                self._drop(hash((owner,)), owner)
            for writer in self._writers.pop(name, ()):
                self._limit.used_bytes -= self._by_producer[writer].pop(name)[1]
        elif record.key.api_key not in self._uncounted:
            size = _size(record, key, value)
            if producer_id == NO_PRODUCER_ID:
                if size != self._by_key.get(name):
                    self._keep(name, _owner(record), size)
            else:
                pending = self._by_producer.setdefault(producer_id, {})
                self._limit.used_bytes += size - pending.get(name, (0, 0))[1]
                pending[name] = _owner(record), size
                self._writers.setdefault(name, set()).add(producer_id)

    def _drop(self, name: int, owner: int) -> None:
        if before := self._by_key.pop(name, 0):
            self._limit.used_bytes -= before
            self._key_counts[owner] -= 1
            if not self._key_counts[owner]:
                del self._key_counts[owner]

    def _keep(self, name: int, owner: int, size: int) -> None:
        before = self._by_key.get(name, 0)
        if not before:
            self._key_counts[owner] += 1
        if size > before or not self._keeps_largest:
            self._by_key[name] = size
            self._limit.used_bytes += size - before

    def end_transaction(self, producer_id: int, *, committed: bool) -> None:
        """Count a transaction's pending records as permanent if it committed; release them if it aborted."""
        for name, (owner, size) in self._by_producer.pop(producer_id, {}).items():
            self._limit.used_bytes -= size
            self._writers[name].remove(producer_id)
            if not self._writers[name]:
                del self._writers[name]
            if committed:
                self._keep(name, owner, size)
            elif owner not in self._key_counts:
                self._keep(
                    hash((owner,)), owner, size
                )  # it has created a group, which stays until it expires

    def close(self) -> None:
        for producer_id in list(self._by_producer):
            self.end_transaction(producer_id, committed=False)
        self._limit.used_bytes -= sum(self._by_key.values())
        self._by_key.clear()


def _owner(record: CoordinatorRecord) -> int:
    """Return the hash of the group id or transactional id, which is the first field of every key."""
    key: Any = record.key
    return hash(getattr(key, key.__slots__[0]))


def _is_group_level(record: CoordinatorRecord) -> bool:
    key: Any = record.key
    return all(name == "unknown_tags" for name in key.__slots__[1:])


def _size(record: CoordinatorRecord, key: Buffer, value: Buffer) -> int:
    entries = count_entries(record.value) if len(value) > _FLAT_BYTES_MAX else 0
    record_bytes, entry_bytes = _WEIGHTS.get(type(record.key).__name__, (_RECORD_BYTES, _ENTRY_BYTES))
    return record_bytes + len(key) + len(value) + entry_bytes * entries


def count_entries(struct: Any) -> int:
    count = 0
    for name in struct.__slots__:
        field = getattr(struct, name, None)
        if not field:
            continue
        if isinstance(field, (list, tuple)):
            count += len(field) + (sum(map(count_entries, field)) if isinstance(field[0], Struct) else 0)
        elif isinstance(field, Struct):
            count += count_entries(field)
    return count
