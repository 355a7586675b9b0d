"""Checks a group's event history for partitions with two owners and records that nobody received.

A pure function of the events in time order. A member owns a partition from `assigned` until `revoked` or
`lost`, until it closes, or, if it was killed or suspended, until the earliest moment at which the broker may
have expired it: one session after its last heartbeat. What a suspended member does between then and its next
assignment is ignored, except a commit that the broker accepts; one commit may have been in flight when it was
suspended.

Ownership is tracked in one pass instead of as intervals, since an interval's end depends on later events.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from tests.interop.groups.member import Event


@dataclass(slots=True, kw_only=True)
class Judgement:
    """The result of checking a group's history.

    Args:
        faults: a description of each violation.
        values: each record's value -> how many times it was delivered.
        committed: partition -> the last offset reported by a commit.
    """

    faults: list[str] = field(default_factory=list)
    values: dict[str, int] = field(default_factory=lambda: defaultdict(int))
    committed: dict[int, int] = field(default_factory=dict)


class _MemberState:
    def __init__(self) -> None:
        self.owned: set[int] = set()
        self.fresh: set[int] = set()
        self.expires_at: float | None = None
        self.is_suspended = False
        self.next_offsets: dict[int, int] = {}
        self.in_flight: dict[int, int] = {}

    def expire(self, now: float) -> None:
        if self.expires_at is not None and now >= self.expires_at:
            self.owned.clear()
            self.fresh.clear()

    def doubt(self, expires_at: float) -> None:
        """Mark the member as possibly dead; it may already have committed the records that it received."""
        self.expires_at = expires_at
        self.is_suspended = True
        self.in_flight = dict(self.next_offsets)

    @property
    def doubtful(self) -> bool:
        return self.expires_at is not None


def judge(events: Iterable[Event], *, session_s: float, heartbeat_s: float, max_poll_s: float) -> Judgement:
    """Return the violations, deliveries and commits in a group's history. All members share the timeouts."""
    found = Judgement()
    seats: dict[str, _MemberState] = defaultdict(_MemberState)
    delivered: dict[int, int] = {}
    ordered = sorted(events, key=lambda one: one.at)
    for index, event in enumerate(ordered):
        for seat in seats.values():
            seat.expire(event.at)
        seat = seats[event.member]
        match event.event:
            case "assigned" if seat.doubtful and not seat.owned and _precedes_loss(ordered, index):
                pass  # of a rebalance before its suspension: it has not yet noticed that its session expired
            case "assigned":
                _assign(found, seats, event)
            case "revoked" | "lost":
                seat.owned -= set(event.partitions)
                seat.fresh -= set(event.partitions)
            case "closing":
                seat.owned.clear()
            case "killed" | "stopped":
                # Its last heartbeat may be two intervals old, when it was just about to send one.
                seat.doubt(event.at + session_s - 2 * heartbeat_s)
            case "paused":
                seat.doubt(event.at + max_poll_s - 2 * heartbeat_s)
            case "continued" | "resumed":
                seat.is_suspended = False
            case "record":
                _deliver(found, seat, delivered, event)
            case "committed":
                _commit(found, seat, event)
            case "failed":
                found.faults.append(f"{event.member} failed: {event.message}")
    return found


def _precedes_loss(events: Sequence[Event], index: int) -> bool:
    """Return whether an assignment is empty, and its member's next change is to lose some partitions."""
    changes = ("assigned", "revoked", "lost")
    assigned = events[index]
    later = (one for one in events[index + 1 :] if one.member == assigned.member and one.event in changes)
    following = next(later, assigned)
    return not assigned.partitions and following.event == "lost" and bool(following.partitions)


def _assign(found: Judgement, seats: dict[str, _MemberState], event: Event) -> None:
    for name, other in seats.items():
        both = other.owned & set(event.partitions)
        if name != event.member and both:
            found.faults.append(f"{sorted(both)} are {name}'s and {event.member}'s at {event.at:.3f}")
    seat = seats[event.member]
    seat.owned |= set(event.partitions)
    seat.fresh |= set(event.partitions)
    # A cooperative member may still report the empty assignment of a rebalance before its suspension.
    if event.partitions or not seat.is_suspended:
        seat.expires_at = None


def _deliver(found: Judgement, seat: _MemberState, delivered: dict[int, int], event: Event) -> None:
    found.values[event.value] += 1
    partition, offset = event.partition, event.offset
    expected = seat.next_offsets.get(partition, 0)
    seat.next_offsets[partition] = offset + 1
    if partition not in seat.owned:
        if not seat.doubtful:
            found.faults.append(f"{event.member} got {partition}@{offset} without owning {partition}")
        return
    known = delivered.get(partition, -1)
    committed = found.committed.get(partition, 0)
    if partition in seat.fresh:
        # A new owner begins at the last commit, or after records whose commit was never reported.
        seat.fresh.discard(partition)
        if not committed <= offset <= known + 1:
            found.faults.append(
                f"{event.member} began {partition} at {offset}: "
                f"committed was {committed}, delivered up to {known}"
            )
    elif offset != expected and not seat.doubtful:
        found.faults.append(f"{event.member} got {partition}@{offset} after {expected - 1}")
    delivered[partition] = max(known, offset)


def _commit(found: Judgement, seat: _MemberState, event: Event) -> None:
    for partition, offset in event.offsets.items():
        if seat.doubtful and partition not in seat.owned and seat.in_flight.get(partition) == offset:
            continue  # the response to a commit sent before it was suspended
        if partition not in seat.owned:
            found.faults.append(
                f"{event.member} could commit {partition}@{offset}, which is not its, at {event.at:.3f}"
            )
        elif offset < found.committed.get(partition, 0):
            found.faults.append(f"{event.member} committed {partition}@{offset}, back")
        found.committed[partition] = max(offset, found.committed.get(partition, 0))


def owners(events: Sequence[Event]) -> dict[str, set[int]]:
    """Return the partitions that each active member reports as its own."""
    owned: dict[str, set[int]] = {}
    for event in sorted(events, key=lambda one: one.at):
        match event.event:
            case "assigned":
                owned.setdefault(event.member, set()).update(event.partitions)
            case "revoked" | "lost":
                owned.setdefault(event.member, set()).difference_update(event.partitions)
            case "killed" | "stopped" | "paused" | "closing":
                owned.pop(event.member, None)
    return owned
