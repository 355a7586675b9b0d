"""The result of a coordinator operation: records to append, a response and callbacks.

An operation reads the shard's state and returns records; it never writes. The runtime appends and replays
them, and sends the response once they are committed. Only replay changes persistent state, so a live
coordinator and a loading one share one code path, and records that do not reach the log change nothing.

State that need not survive a restart, such as pending joins and session timers, is changed in place.

Operations do not respond themselves, because a commit would be acknowledged before it is in the log.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass
from typing import Protocol

from barnabas.base.errors import ApiError
from barnabas.coordinator.runtime.commit_waits import CommitWaits
from barnabas.protocol.structures import Message

type Reply[Response] = Callable[[Response], None]
"""The callback for a deferred response; called at most once."""


@dataclass(slots=True)  # one per committed offset, and a frozen one takes three times as long to create
class CoordinatorRecord:
    """One record of an internal topic: the key's message, and the value's or None for a tombstone.

    The key starts with its api key as an int16; a value starts with `value_version`.
    """

    key: Message
    value: Message | None
    value_version: int = 0


@dataclass(slots=True, kw_only=True)  # one per request; not frozen for the same reason
class Outcome[Response]:
    """The records to append and the response to send.

    Attributes:
        records: appended as one batch, all or none, then replayed in order.
        response: sent when the records are committed; None if the operation deferred its Reply or needs no
            response.
        replayed: called once, immediately after replay, for in-memory state such as timers that must not lag
            behind the records: the commit can take long, and other operations see the state meanwhile. Not
            called if nothing was appended. Requires `is_atomic`.
        appended: called once, before the response is sent, to complete other pending requests. Gets None if
            the records are committed and replayed, or the error if the append failed or timed out.
        producer: (producer id, producer epoch) of a transaction the records belong to.
        is_atomic: False lets records that do not fit one batch go into several, each appended or not on its
            own: for cleanup that can be retried.
        is_required: it completes work already started, so the coordinator's memory limit does not refuse it.
        skips_sync: it has no records and its response shows nothing that a crash could take back, so it does
            not wait for the sync of earlier appends. It does wait for followers that lag.
    """

    records: Sequence[CoordinatorRecord] = ()
    response: Response | None = None
    replayed: Callable[[], None] | None = None
    appended: Callable[[ApiError | None], None] | None = None
    producer: tuple[int, int] | None = None
    is_atomic: bool = True
    is_required: bool = False
    skips_sync: bool = False


class Timers(Protocol):
    """The timers of one shard, cancelled when it is unloaded.

    A timer runs its operation like a request. If the append fails, the operation is retried after a delay.

    Attributes:
        commit_waits: those of the shard's appends, which extend the timeouts of group members.
    """

    commit_waits: CommitWaits

    def schedule(self, key: Hashable, delay_ms: int, operation: Callable[[int], Outcome[None]]) -> None:
        """Run `operation(now_ms)` after `delay_ms`, replacing any timer with this key."""

    def cancel(self, key: Hashable) -> None:
        """Cancel the timer with this key, if any."""

    def is_scheduled(self, key: Hashable) -> bool:
        """Whether a timer with this key is pending."""

    def deadline_ms(self, key: Hashable) -> int | None:
        """Return the monotonic time at which the timer with this key fires, if it is pending."""
