"""The moment that each fault aims at, and whether a run's history shows that the fault met it.

A fault can hit a request and still miss its moment. For example, a rebalance shows nothing about unfinished
records if it comes after their commit. Such a run is *not exercised*, and is never reported as safe.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final

from barnabas.exploration.judging.ledger import Ledger
from barnabas.testing.events import HEARTBEATS, Event, Kind

ONE_RECORD: Final = "the test sends only one record"
BY_CHANCE: Final = ", which its producer chooses anew in each run"


@dataclass(frozen=True, slots=True)
class Moment:
    """The state of the service that a fault must meet for its run to count.

    Attributes:
        description: what the history must show, for docs/reference/exploration.md.
        why_missed: returns why a run does not show the moment, or "" if it does.
        has_substitute: whether a miss is made up for by a conclusive run of another fault of the same kind.
    """

    description: str
    why_missed: Callable[[Ledger], str]
    has_substitute: bool = True


def _with_input_size(run: Ledger, reason: str) -> str:
    return f"{reason}, and {ONE_RECORD}" if run.base.input_count(run.roles.groups) == 1 else reason


def _lacks(kind: Kind, reason: str, run: Ledger) -> str:
    return "" if run.after_hit(kind) else reason


def _why_no_exit(run: Ledger) -> str:
    return _lacks("exited", "the service did not exit at the signal", run)


def _why_no_exit_at(kind: Kind, run: Ledger) -> str:
    return _lacks(kind, "the signal met no call", run) or _why_no_exit(run)


def _resumes_at_own_offset(run: Ledger) -> bool:
    """Whether the service seems to keep its consumer position outside Kafka's committed offsets.

    The sign is that it rejoined its group after the fault, and did not go back to a record that it had
    received but not committed.
    """
    joins = [join.number for join in run.after_hit("joined") if join.group in run.roles.groups]
    if not (joins and run.service.is_settled):
        return False
    fetches = [fetch for fetch in run.after_hit("sought", "delivered") if fetch.number > joins[0]]
    has_lookup = any(one.api == "ListOffsets" and one.number > joins[0] for one in run.after_hit("request"))
    for row in (row for row in run.inputs if row.deliveries and row.deliveries[0].number < joins[0]):
        fetch = next((one for one in fetches if one.place == row.record.event.place), None)
        if not fetch:  # an idle fetch leaves no event, unless it is the first of a new process
            if not (row.commit or run.service.exits or has_lookup):
                return True
        elif fetch.offset > row.record.offset and not (row.commit and row.commit.number < fetch.number):
            # With auto.offset.reset=latest, it would go back if it had a committed offset.
            return not (run.history.began_at_end(row.record) if fetch.kind == "sought" else has_lookup)
    return False


def _why_no_replay(run: Ledger) -> str:
    if not run.redelivery:
        if _resumes_at_own_offset(run):
            return ""
        return _with_input_size(run, "no record was delivered again after the fault")
    if run.fault.spec.signal and run.hit and run.hit.api in HEARTBEATS:
        # A call may be only a login or the start of a transaction, so it does not show finished work.
        stored = [batch for batch in run.history.of("stored") if batch.topic in run.roles.outputs]
        if not stored or stored[0].number > run.hit.number:
            return "the service was killed before it tried to commit, and perhaps before its first effect"
    return ""


def _has_uncommitted_input(run: Ledger, hit: Event) -> bool:
    """Whether the group that `hit` names, or else any of the service's, held uncommitted records then."""
    groups = [hit.group] if hit.group else run.roles.groups
    return any(
        progress.has_open_input(groups) for index, _, progress in run.history.replay() if index == hit.number
    )


def _why_no_rebalance(run: Ledger, hit: Event | None) -> str:
    if not hit:
        return "the group sent no heartbeat, so no rebalance reached it"
    if not any(join.group == hit.group and join.number > hit.number for join in run.history.of("joined")):
        return _with_input_size(run, "the run ended before the consumer had rejoined its group")
    return ""


def _why_not_mid_batch(run: Ledger) -> str:
    is_before_first_record = run.fault.arguments == ("0",)
    if run.hit and not (is_before_first_record or _has_uncommitted_input(run, run.hit)):
        return "the consumer held no uncommitted record when the rebalance reached it"
    if run.hit and not is_before_first_record:
        entry, end = run.topic(run.fault.topic), run.hit.number
        groups = {member.group for member in entry.assignments if member.number < end}
        if sum(sent.number < end for sent in entry.deliveries) < len(groups):  # a fetch names no group
            return "several groups read the topic, and the rebalanced one may have held no record"
    return _why_no_rebalance(run, run.hit)


def _why_no_rebalance_while_held(run: Ledger) -> str:
    held = run.history.first("call held")
    if not held:
        return "no call was delayed"
    answered = (call for call in run.history.of("called") if call.target == held.target and call.sequence)
    end = next((call.number for call in answered if call.number > held.number), len(run.history.events))
    hits = (hit for hit in run.history.of("fault") if hit.api in HEARTBEATS)
    if not any(held.number < hit.number < end for hit in hits):
        return "the consumer sent no heartbeat while its call was delayed, so no rebalance reached it then"
    return ""


def _why_no_deploy(run: Ledger) -> str:
    if run.hit and not _has_uncommitted_input(run, run.hit):
        return "the service held no uncommitted record when it got the signal"
    return _why_no_exit(run)


def _why_request_is_unharmed(run: Ledger) -> str:
    if run.fault.method == "rebalance":
        return _why_no_rebalance(run, run.hit)
    return "" if run.hit else "the fault met no request"


def _why_no_backlog(run: Ledger) -> str:
    backlog = run.service.backlog
    if backlog and any(sent.number > backlog.number for sent in run.topic(backlog.topic).deliveries):
        return ""
    return "the service was sent none of the added records"


def _why_no_second_member(run: Ledger) -> str:
    has_members = any(run.base.group(group).moves for group in run.roles.groups)
    if has_members and not any(join.group in run.roles.groups for join in run.after_hit("joined")):
        return "the second instance did not join the group while records arrived"
    return _why_no_backlog(run)


def _why_unusual_input_is_unread(run: Ledger) -> str:
    entry = run.topic(run.fault.topic)
    if any(
        sent.place == odd.place and odd.offset < sent.end
        for odd in entry.inserted
        for sent in entry.deliveries
    ):
        return ""
    return f"no consumer read as far as the unusual input in {run.name(run.fault.topic)}"


def _why_no_marker_last(run: Ledger) -> str:
    entry = run.topic(run.fault.topic)
    # An insertion's own offset can be delivered, because it may be an aborted record.
    is_last = any(
        all(sent.end <= odd.offset + 1 for sent in entry.deliveries if sent.place == odd.place)
        for odd in {odd.place: odd for odd in entry.inserted}.values()
    )
    if is_last or any(batch.transaction for batch in entry.stored[-1:]):  # that ends with its own marker
        return _why_unusual_input_is_unread(run)
    return f"no partition of {run.name(run.fault.topic)} ended with a transaction marker"


def _why_no_new_partition(run: Ledger) -> str:
    topic = run.fault.topic
    now, usual = (
        {batch.partition for batch in each.history.on_topic(topic, "seeded", "stored")}
        for each in (run, run.base)
    )
    keys, usual_keys = ({record.key for record in each.topic(topic).updates} for each in (run, run.base))
    chance = BY_CHANCE if "" in keys or keys != usual_keys else ""
    return f"no record of {run.name(topic)} went to a new partition{chance}" if now <= usual else ""


ANY: Final = Moment("", lambda _: "")
OUTPUT_HELD: Final = Moment(
    "An output record waits to be stored.", partial(_lacks, "held", "no record was delayed")
)
OUTPUT_REFUSED: Final = Moment(
    "An output record is refused.", partial(_lacks, "refused", "no record was refused")
)
RESPONSE_LATE: Final = Moment(
    "A record is stored while its producer waits.", partial(_lacks, "stored", "no response could be late")
)
REPLAY: Final = Moment(
    "The service gets a record again, or resumes at an offset that it stored itself.", _why_no_replay
)
MID_BATCH: Final = Moment(
    "The rebalance reaches a consumer that holds records which it has not committed, and the consumer "
    "rejoins. In the run before the first record, the consumer only has to rejoin.",
    _why_not_mid_batch,
    has_substitute=False,
)
CALL_FAILED: Final = Moment("A call fails.", partial(_lacks, "call failed", "no call failed"))
CALL_HELD: Final = Moment("A call waits.", partial(_lacks, "call held", "no call was delayed"))
CALL_UNANSWERED: Final = Moment(
    "A call is handled, and gets no response.",
    partial(_lacks, "call unanswered", "no call lost its response"),
)
REBALANCE_WHILE_HELD: Final = Moment(
    "The rebalance reaches the consumer before its delayed call returns.", _why_no_rebalance_while_held
)
EXIT: Final = Moment("The service exits.", _why_no_exit)
EXIT_AFTER_CALL: Final = Moment(
    "The service exits without the response to a call.", partial(_why_no_exit_at, "call unanswered")
)
EXIT_DURING_CALL: Final = Moment(
    "The service gets the signal while a call waits, and exits.", partial(_why_no_exit_at, "call held")
)
EXIT_MID_BATCH: Final = Moment(
    "The service gets the signal while it holds records which it has not committed, and exits.",
    _why_no_deploy,
)
BACKLOG_READ: Final = Moment("The service fetches added records.", _why_no_backlog)
SECOND_MEMBER: Final = Moment(
    "The group rebalances, and the service fetches added records.", _why_no_second_member
)
REQUEST_HIT: Final = Moment(
    "The fault hits a request. After a rebalance, the consumer rejoins.", _why_request_is_unharmed
)
UNUSUAL_INPUT_READ: Final = Moment("A consumer fetches such a record.", _why_unusual_input_is_unread)
MARKER_LAST: Final = Moment(
    "A consumer fetches past a transaction marker, and a partition ends with one.", _why_no_marker_last
)
NEW_PARTITION: Final = Moment("A record goes to a new partition.", _why_no_new_partition)
