"""The fetch session cache: ids, slots and eviction (KIP-227, F38).

The slots are split into eight shards, each with its own id range and its own eviction decisions. Apache Kafka
shards to reduce lock contention; doing the same here grants and refuses the same sessions.

A session outlives its connection. Each shard keeps its sessions in LRU order and the evictable ones in two
sorted lists, so neither a fetch nor an eviction scans the cache.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from barnabas.base.entropy import Entropy
from barnabas.base.errors import ErrorCode
from barnabas.base.limits import KEPT_NAME_CHARS_MAX, SESSION_PARTITIONS_MAX
from barnabas.fetch.partitions import PartitionKey
from barnabas.fetch.session import FINAL_EPOCH, CachedPartition, FetchSession, next_session_epoch

if TYPE_CHECKING:
    from barnabas.protocol import messages

INVALID_SESSION_ID: Final = 0
"""Means "no session" in requests and responses."""

SESSION_SHARDS: Final = 8
EVICTION_MS: Final = 120_000
"""Any new session can evict one unused for longer. Only a follower's can evict one younger than this."""

_ID_RANGE: Final = (2**31 - 1) // SESSION_SHARDS

_Rank = tuple[bool, int, int]
"""(privileged, size, id): the lowest is evicted first."""


def closes_session(request: messages.FetchRequest) -> bool:
    """Whether a request closes its session without opening one; that also ends a parked fetch (F33)."""
    return request.session_id != INVALID_SESSION_ID and request.session_epoch == FINAL_EPOCH


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchSessionInfo:
    """A session as diagnostics show it.

    Attributes:
        epoch: expected in the next request.
        privileged: a follower's, which consumers evict only once it is idle.
        size: the number of partitions.
        client_id, client_host: of the client that opened it, which may have disconnected.
    """

    id: int
    epoch: int
    privileged: bool
    size: int
    age_ms: int
    idle_ms: int
    client_id: str
    client_host: str


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchSessionStatistics:
    """Metrics, with their names in Apache Kafka's `kafka.server:type=FetchSessionCache`.

    Attributes:
        session_count: NumIncrementalFetchSessions.
        partition_count: NumIncrementalFetchPartitionsCached.
        evictions: its rate is IncrementalFetchSessionEvictionsPerSec.
        refused: full fetches that asked for a session and found no slot.
    """

    slots: int
    session_count: int
    partition_count: int
    evictions: int
    created: int
    refused: int


class FetchSessionCache:
    """A broker's fetch sessions; opens, resumes and evicts them.

    Args:
        slots: `max.incremental.fetch.session.cache.slots`, rounded down to a multiple of 8, as in Kafka.
    """

    __slots__ = ("_created", "_next_shard", "_refused", "_shards")

    def __init__(self, *, slots: int, entropy: Entropy) -> None:
        self._shards = [_Shard(number, slots // SESSION_SHARDS, entropy) for number in range(SESSION_SHARDS)]
        self._next_shard = 0
        self._created = 0
        self._refused = 0

    def open(
        self,
        partitions: dict[PartitionKey, CachedPartition],
        *,
        uses_topic_ids: bool,
        privileged: bool,
        now_ms: int,
        client_id: str,
        client_host: str,
    ) -> FetchSession | None:
        """Create a session, or return None if there is no slot (F34, F38). See `FetchSession`."""
        shard = self._shards[self._next_shard]
        self._next_shard = (self._next_shard + 1) % SESSION_SHARDS
        is_full = not self.make_partition_room(len(partitions), privileged, now_ms)
        if is_full or not shard.make_room(privileged, len(partitions), now_ms):
            self._refused += 1
            return None
        session = FetchSession(
            shard.unused_id(),
            partitions,
            uses_topic_ids=uses_topic_ids,
            privileged=privileged,
            now_ms=now_ms,
            client_id=client_id[:KEPT_NAME_CHARS_MAX],
            client_host=client_host,
        )
        shard.add(session)
        self._created += 1
        return session

    def make_partition_room(self, count: int, privileged: bool, now_ms: int) -> bool:
        """Evict sessions unused for over EVICTION_MS to fit `count` more partitions; True if they fit."""
        excess = sum([shard.partition_count for shard in self._shards]) + count - SESSION_PARTITIONS_MAX
        excess -= SESSION_PARTITIONS_MAX // 4 if privileged else 0  # extra room for followers
        for shard in self._shards:
            while excess > 0 and (size := shard.evict_unused(now_ms)) is not None:
                excess -= size
        return excess <= 0

    def get(self, session_id: int) -> FetchSession | None:
        return self._shard(session_id).sessions.get(session_id)

    def resume(
        self, session_id: int, epoch: int, *, uses_topic_ids: bool
    ) -> tuple[FetchSession | None, ErrorCode]:
        """Return the session that an incremental request continues, or the error (F35)."""
        session = self._shard(session_id).sessions.get(session_id)
        if session is None:
            return None, ErrorCode.FETCH_SESSION_ID_NOT_FOUND
        if session.epoch != epoch:
            return None, ErrorCode.INVALID_FETCH_SESSION_EPOCH
        if session.uses_topic_ids is not uses_topic_ids:
            return None, ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR
        return session, ErrorCode.NONE

    def advance(self, session: FetchSession, now_ms: int) -> bool:
        """Advance a session's epoch (F36) and return True; if it has no partitions, close it instead."""
        shard = self._shard(session.id)
        session.epoch = next_session_epoch(session.epoch)
        if not session.partitions:
            shard.remove(session)
            return False
        shard.touch(session, now_ms)
        return True

    def close(self, session_id: int) -> bool:
        shard = self._shard(session_id)
        session = shard.sessions.get(session_id)
        if session is None:
            return False
        shard.remove(session)
        return True

    def statistics(self) -> FetchSessionStatistics:
        return FetchSessionStatistics(
            slots=sum(shard.slots for shard in self._shards),
            session_count=sum(len(shard.sessions) for shard in self._shards),
            partition_count=sum(shard.partition_count for shard in self._shards),
            evictions=sum(shard.evictions for shard in self._shards),
            created=self._created,
            refused=self._refused,
        )

    def sessions(self, now_ms: int) -> Iterator[FetchSessionInfo]:
        for shard in self._shards:
            for session in shard.sessions.values():
                yield FetchSessionInfo(
                    id=session.id,
                    epoch=session.epoch,
                    privileged=session.privileged,
                    size=len(session.partitions),
                    age_ms=now_ms - session.created_ms,
                    idle_ms=now_ms - session.last_used_ms,
                    client_id=session.client_id,
                    client_host=session.client_host,
                )

    def _shard(self, session_id: int) -> _Shard:
        # An id outside all ranges goes to the nearest shard, which does not find it.
        return self._shards[min(max(session_id // _ID_RANGE, 0), SESSION_SHARDS - 1)]


class _Shard:
    """An eighth of the fetch session cache, with its own slots and range of session ids.

    Attributes:
        sessions: by id, least recently used first.
        partition_count: of all sessions, each as of its last use.
    """

    __slots__ = (
        "_entropy",
        "_evictable_by_all",
        "_evictable_by_privileged",
        "_first_id",
        "_id_limit",
        "evictions",
        "partition_count",
        "sessions",
        "slots",
    )

    def __init__(self, number: int, slots: int, entropy: Entropy) -> None:
        self.slots = slots
        self.sessions: dict[int, FetchSession] = {}
        self.partition_count = 0
        self.evictions = 0
        self._entropy = entropy
        self._first_id = max(1, number * _ID_RANGE)
        self._id_limit = (number + 1) * _ID_RANGE
        self._evictable_by_all: list[_Rank] = []
        self._evictable_by_privileged: list[_Rank] = []

    def unused_id(self) -> int:
        while True:
            found = self._first_id + self._entropy.random_below(self._id_limit - self._first_id)
            if found not in self.sessions:
                return found

    def add(self, session: FetchSession) -> None:
        self.sessions[session.id] = session
        self._rank(session)

    def touch(self, session: FetchSession, now_ms: int) -> None:
        """Mark a session as just used, and update its eviction rank if its size or age requires it."""
        sessions = self.sessions
        session.last_used_ms = now_ms
        sessions[session.id] = sessions.pop(session.id)
        if session.counted_size != len(session.partitions) or (
            not session.evictable_by_all and now_ms - session.created_ms > EVICTION_MS
        ):
            self._unrank(session)
            self._rank(session)

    def remove(self, session: FetchSession) -> None:
        del self.sessions[session.id]
        session.reading.close()
        self._unrank(session)

    def make_room(self, privileged: bool, size: int, now_ms: int) -> bool:
        """Return whether a new session gets a slot, evicting an idle or lower-ranked one if necessary."""
        if len(self.sessions) < self.slots or self.evict_unused(now_ms) is not None:
            return True
        evictable = self._evictable_by_privileged if privileged else self._evictable_by_all
        if not evictable or (privileged, size, INVALID_SESSION_ID) < evictable[0]:
            return False
        self._evict(self.sessions[evictable[0][2]])
        return True

    def evict_unused(self, now_ms: int) -> int | None:
        """Evict the LRU session if idle for over EVICTION_MS, and return its partition count; else None."""
        longest_unused = next(iter(self.sessions.values()), None)
        if longest_unused is not None and now_ms - longest_unused.last_used_ms > EVICTION_MS:
            self._evict(longest_unused)
            return longest_unused.counted_size
        return None

    def _evict(self, session: FetchSession) -> None:
        self.remove(session)
        self.evictions += 1

    def _rank(self, session: FetchSession) -> None:
        """Add a session to the lists of eviction candidates.

        As in Apache Kafka, its age is measured at its last use, not now.
        """
        session.counted_size = len(session.partitions)
        self.partition_count += session.counted_size
        rank = (session.privileged, session.counted_size, session.id)
        session.evictable_by_all = session.last_used_ms - session.created_ms > EVICTION_MS
        if session.evictable_by_all:
            insort(self._evictable_by_all, rank)
        if session.evictable_by_all or not session.privileged:
            insort(self._evictable_by_privileged, rank)

    def _unrank(self, session: FetchSession) -> None:
        self.partition_count -= session.counted_size
        rank = (session.privileged, session.counted_size, session.id)
        if session.evictable_by_all:
            _remove(self._evictable_by_all, rank)
        if session.evictable_by_all or not session.privileged:
            _remove(self._evictable_by_privileged, rank)


def _remove(ranks: list[_Rank], rank: _Rank) -> None:
    del ranks[bisect_left(ranks, rank)]
