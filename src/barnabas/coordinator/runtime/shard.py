"""The state machine interface that every coordinator implements for the runtime."""

from __future__ import annotations

from typing import Protocol

from barnabas.coordinator.runtime.outcome import CoordinatorRecord

NO_PRODUCER_ID = -1


class Shard(Protocol):
    """The groups, transactional ids or share state stored in one partition of an internal topic."""

    def replay(self, record: CoordinatorRecord, offset: int, producer_id: int) -> None:
        """Apply one record, identically after an append and during loading.

        Args:
            producer_id: of the open transaction that it belongs to, or -1.
        """

    def replay_transaction_end(self, producer_id: int, *, committed: bool) -> None:
        """Apply a producer's commit or abort marker."""

    def loaded(self, now_ms: int) -> None:
        """Start timers and resume unfinished work. Called after loading, before the first request."""

    def unloaded(self) -> None:
        """Called on loss of leadership or at shutdown; fail any deferred requests with NOT_COORDINATOR.

        Timers are cancelled already.
        """
