"""The causes that concern members: `rebalancing`, `no_members`, `unassigned` and `unknown_topic`."""

from collections import Counter
from collections.abc import Iterator, Sequence, Set
from dataclasses import replace
from itertools import pairwise
from typing import Final

from barnabas.base.quantities import counted
from barnabas.client.groups import TopicPartition
from barnabas.operations.diagnosis import thresholds as limits
from barnabas.operations.diagnosis.case import Case, about, at, client_of, name_of
from barnabas.operations.diagnosis.evidence import Change, PartitionEvidence, Refusal
from barnabas.operations.diagnosis.findings import Cause, Finding, Severity, duration, some
from barnabas.operations.diagnosis.rules import network_rules
from barnabas.operations.diagnosis.rules.judgement import Judgement
from barnabas.operations.diagnosis.rules.pace import pace_of, runs

_CHANGES_SHOWN: Final = 6

_NEW_GROUP: Final = "A new group has no offsets, so it repeats or skips records unless you set them first."
_POLL_ADVICE: Final = (
    "If processing takes longer than max.poll.interval.ms, raise that or poll fewer records."
)


def _what(change: Change) -> str:
    text = "was removed" if change.kind == "removed" else change.kind
    if change.reason:
        text = (
            change.reason.removeprefix("it ")
            if change.kind == "rejoined"
            else f"{text} because {change.reason}"
        )
    has_reason = change.client_reason and change.kind != "joined"  # Java gives the same for each first join
    return f"{text}, giving the reason {change.client_reason!r}" if has_reason else text


def _last_changes(case: Case, count: int = _CHANGES_SHOWN) -> list[str]:
    return [
        f"{case.ago(change.at_ms)}: {name_of(change)} at {change.host.lstrip('/')} {_what(change)}."
        for change in case.evidence.changes[-count:]
    ]


def _disturbances(changes: Sequence[Change]) -> list[Change]:
    """Return the first departure of each cycle of leaving and joining, and rejoins that nothing prompted."""
    found = []
    previous: Change | None = None
    for change in changes:
        if change.kind == "rejoined":
            # A cooperative rebalance has a second round.
            if (
                previous is None
                or previous.kind == "rejoined"
                or change.at_ms - previous.at_ms > limits.RECENT_MS
            ):
                found.append(change)
        elif change.kind != "joined" and (previous is None or previous.kind in ("joined", "rejoined")):
            found.append(change)
        previous = change
    return found


def _continues(case: Case, cycles: Sequence[Change], count_min: int) -> bool:
    """Return whether there are enough cycles, over enough time, and the next one is not overdue."""
    if len(cycles) < count_min:
        return False
    if len(cycles) < limits.MANY_CYCLES and case.since(cycles[0].at_ms) < case.grace_ms:
        return False
    period_ms = (cycles[-1].at_ms - cycles[0].at_ms) / (len(cycles) - 1)
    return case.since(cycles[-1].at_ms) <= max(
        limits.OVERDUE_FACTOR * period_ms, period_ms + limits.SAMPLE_MS
    )


def _resumes_later(partition: PartitionEvidence) -> bool:
    """Return whether the newest connection began after the next record, as with offsets kept elsewhere."""
    newest = max(partition.readers, key=lambda reader: reader.first_ms, default=None)
    return newest is not None and newest.first_offset > partition.next_offset


def _churn(case: Case) -> list[Change]:
    """Return the cycles of members that come and go. A rolling restart makes progress, or soon ends."""
    changes = case.evidence.changes
    cycles = _disturbances(changes)
    is_moving = any(map(case.is_moving, case.partitions))
    # Without a commit, a quiet partition may only have records from before the group began.
    counted = [
        partition
        for partition in case.partitions
        if partition.committed is not None or not (case.has_commits or _resumes_later(partition))
    ]
    stuck_ms = max(map(case.stuck_ms, counted), default=-1)
    if case.lasted(stuck_ms):
        while_stuck = [change for change in cycles if case.since(change.at_ms) <= stuck_ms]
        if _continues(case, while_stuck, 2):
            return while_stuck
        has_join = any(change.kind == "joined" for change in changes)
        if (
            not case.evidence.sees_coordinator
            and has_join
            and not is_moving
            and case.settled_ms <= limits.RECENT_MS
        ):
            return while_stuck
    timeouts = [
        change
        for change in cycles
        if change.is_timeout and case.since(change.at_ms) <= limits.POLL_INTERVAL_MS
    ]
    if _continues(case, timeouts, max(limits.REPEATS_MIN, len(case.members) + 2)):
        return timeouts
    last_minute = [change for change in cycles if case.since(change.at_ms) <= limits.EPISODE_MS]
    # Members that are restarting are missing from the count.
    if is_moving:
        count_min = limits.RESTARTS_PER_WORKING_MEMBER * max(limits.REPEATS_MIN, len(case.members))
    else:
        count_min = limits.RESTARTS_PER_MEMBER * max(2, len(case.members))
    return last_minute if _continues(case, last_minute, count_min) else []


def repeated_rebalances(case: Case) -> Finding | None:
    cycles = _churn(case)
    if not cycles:
        return None
    ((client, count),) = Counter(map(client_of, reversed(cycles))).most_common(1)
    last = next(change for change in reversed(cycles) if client_of(change) == client)
    evidence = _last_changes(case)
    next_step = f"Look in that consumer's log for why it stops. {_POLL_ADVICE}"
    joined_ms = case.joined_ms(last)
    if last.is_session_expiry:
        next_step = (
            "It sends no heartbeats: check whether it crashes, or blocks for longer than its session timeout."
        )
    elif last.kind == "rejoined":
        next_step = (
            "Check whether it keeps changing its subscription, restarts, or shares its group.instance.id."
        )
    elif last.kind == "left" and not last.client_reason and joined_ms and last.rebalance_timeout_ms > 0:
        stayed_ms = last.at_ms - joined_ms
        text = f"It gave no reason, and left after {duration(stayed_ms)}."
        limit = f"its max.poll.interval.ms of {last.rebalance_timeout_ms}"
        if stayed_ms >= last.rebalance_timeout_ms:
            evidence.insert(0, f"{text} Either it exceeded {limit}, or it was closed.")
        else:
            evidence.insert(0, f"{text} That is within {limit}, so it was closed or unsubscribed.")
            next_step = "Look in that consumer's log for why it is restarted."
    return Finding(
        cause=Cause.REBALANCING,
        summary=f"{case.name} keeps rebalancing. Member {name_of(last)} caused {counted(count, 'rebalance')} "
        f"in {duration(case.since(cycles[0].at_ms))}, and the last time it {_what(last)}.",
        evidence=evidence,
        next_step=next_step,
        **about(last),
    )


def unfinished_rebalance(case: Case) -> Finding | None:
    evidence = case.evidence
    if evidence.group is None or not case.is_rebalancing:
        return None
    waited_ms = case.settled_ms if evidence.state_since_ms is None else case.since(evidence.state_since_ms)
    is_stuck = any(map(case.is_stuck, case.partitions))
    if evidence.sees_coordinator and evidence.state_since_ms is None:
        # New partitions also start a rebalance, at a time that the history does not have.
        # A member that had been awaited for longer than its timeout would have been removed.
        timeout_ms = max((change.rebalance_timeout_ms for change in evidence.changes), default=0)
        is_awaited_since_change = bool(evidence.awaited) and waited_ms <= timeout_ms
        is_long = case.lasted(waited_ms) and (is_stuck or is_awaited_since_change)
    elif evidence.sees_coordinator:
        is_long = case.lasted(waited_ms)
    else:
        is_long = case.lasted(waited_ms) or (is_stuck and waited_ms >= case.watched_ms)
    if not is_long:
        return None
    awaited = [member for member in case.members if member.member_id in evidence.awaited]
    action = {"PreparingRebalance": "join again", "CompletingRebalance": "send the assignment"}
    summary = f"{case.name} is in a rebalance that has not finished"
    summary += "." if evidence.state_since_ms is None else f" for at least {duration(waited_ms)}."
    if awaited:
        names = some([name_of(member) for member in awaited])
        summary += (
            f" It waits for member {names} to {action.get(evidence.group.state, 'give up partitions')}."
        )
    return Finding(
        cause=Cause.REBALANCING,
        summary=summary,
        evidence=[f"Its state is {evidence.group.state}.", *_last_changes(case)],
        next_step="A member takes part only when it polls. Restart the one that is blocked, or wait until "
        "its max.poll.interval.ms removes it.",
        **about(awaited[0] if awaited else None),
    )


def with_silence(case: Case, finding: Finding) -> Finding:
    """Correct the advice for a member that sends no heartbeats, which is more often dead than blocked."""
    if finding.member not in case.evidence.silent:
        return finding
    at_ms, timeout_ms = case.evidence.silent[finding.member]
    return replace(
        finding,
        evidence=[*finding.evidence, f"That member's last heartbeat was {case.ago(at_ms)}."],
        next_step="It sends no heartbeats, so check whether it was killed, frozen or cut off. It keeps its "
        f"partitions until its session.timeout.ms of {timeout_ms} ends, in "
        f"{duration(timeout_ms - case.since(at_ms))}. A lower timeout, or closing the consumer at shutdown, "
        "shortens that wait.",
    )


def _usual_absence_ms(case: Case) -> int | None:
    """Return for how long the group usually goes without a consumer, or None if nothing shows that."""
    periods = runs(case)
    if not periods:
        pace = pace_of(case, case.partitions) if case.has_other_committer else None
        return pace.gap_ms if pace else None
    if not case.evidence.sees_coordinator:
        return None
    absences = [began_ms - ended_ms for (_, ended_ms), (began_ms, _) in pairwise(periods)]
    run_ms = periods[-1][1] - periods[-1][0]
    if run_ms >= max([limits.SERVICE_MS, *absences]):
        return min(absences[-2:]) if len(absences) > 1 else 0  # one absence may have been an outage
    return max(absences, default=0 if case.evidence.changes[-1].is_timeout else None)


def absent_members(case: Case, skipped: Set[TopicPartition]) -> Judgement:
    """Judge a group without members. It began after the records of the partitions `skipped`."""
    group, judgement = case.evidence.group, Judgement()
    if group is None or case.members:
        return judgement
    judgement.finished.update(
        partition.key
        for partition in case.partitions
        if partition.committed is None and case.has_commits and not _is_new(case, partition)
    )
    usual_ms = _usual_absence_ms(case)
    absent_ms = min([case.settled_ms, *map(case.idle_ms, case.partitions)])
    if not case.evidence.changes:  # then the usual time is a gap between commits, in which records wait
        absent_ms = min(absent_ms, max(map(case.stuck_ms, case.partitions), default=0))
    is_usual = usual_ms is not None and absent_ms < limits.OVERDUE_FACTOR * usual_ms
    is_overdue = case.is_immediate or (usual_ms is not None and not is_usual)
    judgement.on_time.update(
        partition.key
        for partition in case.partitions
        if case.is_moving(partition)
        or (is_usual and (case.evidence.changes or not case.lasted(case.stuck_ms(partition) - absent_ms)))
    )
    stuck = [partition for partition in case.partitions if case.is_stuck(partition)]
    finished = judgement.finished | skipped
    stuck = [partition for partition in stuck if partition.key not in finished]
    # Consumers that assign partitions themselves commit without being members.
    is_committing = any(map(case.is_moving, case.partitions))
    if is_committing:
        stuck = [partition for partition in stuck if partition.committed is not None]
    if not stuck or (case.evidence.sees_coordinator and case.settled_ms < case.settle_ms):
        return judgement
    oldest = max(stuck, key=case.waiting_ms)
    waited = f"{oldest.name} offset {oldest.next_offset} has waited for {duration(case.waiting_ms(oldest))}."
    evidence = [waited, case.progress(oldest), *_last_changes(case, 2)]
    next_step = (
        "Start a consumer with this group.id. Deleting the group loses its offsets, so a consumer that "
        "returns would repeat or skip records."
    )
    if usual_ms is None:
        evidence.append("A scheduled job between two runs looks the same, until it has been seen to return.")
    elif usual_ms and (is_overdue or oldest.key in judgement.on_time):
        evidence.append(f"It has returned before, after up to {duration(usual_ms)}.")
        if not is_overdue:
            next_step = "Wait for its next run."
    also_fits = []
    last = case.evidence.changes[-1] if case.evidence.changes else None
    if not group.protocol_type or is_committing:
        evidence.append("A consumer that assigns partitions itself is no member, so one may be running.")
        also_fits = [Cause.STALLED]
    elif last and (silent := network_rules.silent_reader(case, oldest, last)):
        evidence.append(network_rules.silence(silent))
        next_step = network_rules.check_host(silent)
        also_fits = [Cause.NETWORK]
    elif last and _is_still_connected(case, oldest, last):
        evidence.append(
            f"A client named {name_of(last)} was sent records and is still connected, so it may be blocked."
        )
        next_step = f"Check whether that consumer is blocked at this record. {_POLL_ADVICE}"
        also_fits = [Cause.STALLED]
        stayed_ms = last.at_ms - (case.joined_ms(last) or 0)
        if usual_ms is None and 0 < last.rebalance_timeout_ms <= stayed_ms:
            is_overdue = True  # librdkafka gives no reason when it exceeds max.poll.interval.ms
    elif not case.evidence.sees_coordinator:
        evidence.append("A consumer that keeps restarting may have been missed.")
        also_fits = [Cause.REBALANCING]
    finding = Finding(
        cause=Cause.NO_MEMBERS,
        severity=Severity.PROBLEM if is_overdue else Severity.NOTE,
        summary=f"{case.name} has no members, and a lag of {sum(partition.lag for partition in stuck):,}.",
        evidence=evidence,
        next_step=next_step,
        also_fits=also_fits,
        **at(oldest),
    )
    judgement.findings.append(finding)
    return judgement


def _is_still_connected(case: Case, partition: PartitionEvidence, member: Change) -> bool:
    is_alone = not case.namesakes(partition.topic, member)
    return any(
        reader.is_open and reader.has_records and (is_alone or reader.is_of_group)
        for reader in case.readers(partition, member)
    )


def _is_new(case: Case, partition: PartitionEvidence) -> bool:
    """Return whether the next record arrived after the last member left, so that it was not skipped."""
    return bool(case.evidence.changes) and case.waiting_ms(partition) <= case.settled_ms


def unassigned(case: Case) -> Iterator[Finding]:
    evidence, group = case.evidence, case.evidence.group
    if group is None or group.state != "Stable" or not case.lasted(case.settled_ms):
        return
    if group.protocol_type not in ("consumer", "share", "streams"):
        return
    subscriptions = {member.topics: member for member in case.members if member.topics}
    differences = [
        f"{name_of(member)} subscribes to {some(topics)}." for topics, member in subscriptions.items()
    ]
    if len(differences) == 1:
        differences = []
    is_opaque = any(member.partitions is None for member in case.members)
    for partition in case.partitions:
        # A new partition is assigned at the next metadata refresh, which matters only once it has records.
        if partition.key not in case.owners and not is_opaque and (differences or case.is_stuck(partition)):
            yield Finding(
                cause=Cause.UNASSIGNED,
                summary=f"{case.name} subscribes to {partition.topic}, but {partition.name} is assigned to "
                "no member.",
                evidence=[case.progress(partition), *differences[:5]],
                next_step=f"Give each different subscription its own group.id. {_NEW_GROUP}"
                if differences
                else "If the partition is new, wait for metadata.max.age.ms or restart a member. Otherwise "
                "check the assignor.",
                **at(partition),
            )
    for member in case.members:
        if member.partitions != () or member.standby_tasks or member.active_tasks:
            continue
        if member.topics and evidence.missing_topics.keys() >= set(member.topics):
            continue
        if differences:
            next_step = f"Give each different subscription its own group.id, or add partitions. {_NEW_GROUP}"
        elif case.owners:
            next_step = (
                "Unless it is a spare or a standby, add partitions, or give it its own group.id to get "
                "all records."
            )
        else:
            next_step = "Check that its subscription matches a topic that its ACLs allow."
        counts = (
            f"The group has {counted(len(case.members), 'member')} for "
            f"{counted(len(case.partitions), 'partition')}."
        )
        yield Finding(
            cause=Cause.UNASSIGNED,
            severity=Severity.NOTE,
            summary=f"Member {name_of(member)} of {case.name} has no partition, so it gets no records.",
            evidence=[counts, *differences[:5]],
            next_step=next_step,
            **about(member),
        )


def unknown_topics(case: Case) -> Iterator[Finding]:
    for topic, near_name in case.evidence.missing_topics.items():
        member = next((member for member in case.members if topic in member.topics), None)
        fields, severity = about(member), Severity.PROBLEM
        if member or (case.members and case.evidence.group and topic in case.evidence.group.missing_topics):
            if case.settled_ms < case.settle_ms and case.evidence.changes:
                continue  # a new application may be about to create it
            summary, evidence = f"{case.name} subscribes to {topic}, which does not exist.", []
        elif asker := _asker(case, topic):
            fields = {"client_id": asker.client_id}
            summary = (
                f"Client {asker.client_id} asked for the group {case.name} and for the topic {topic}, "
                "which does not exist."
            )
            evidence = [
                "librdkafka leaves such a topic out of its subscription, and does not join if none is left."
            ]
            if not asker.is_of_group:
                if client_of(asker) in case.evidence.shared_clients and not case.is_immediate:
                    severity = Severity.NOTE
                evidence.append(
                    "The requests came on two connections, so they may be from two clients with the "
                    "same id and host."
                )
        elif (
            not case.members
            and topic in case.evidence.topics
            and case.evidence.changes
            and case.settled_ms <= limits.REMEMBERED_MS
        ):
            summary = f"{case.name} has no members. They last subscribed to {topic}, which does not exist."
            evidence = [
                *_last_changes(case, 2),
                "Some clients, such as Kafka Streams, stop if a topic is missing.",
            ]
        else:
            continue
        yield Finding(
            cause=Cause.UNKNOWN_TOPIC,
            severity=severity,
            summary=f"{summary} Did you mean {near_name}?" if near_name else summary,
            evidence=evidence,
            next_step="Correct the topic's name, or create it with `barnabas topics create`.",
            topic=topic,
            **fields,
        )


def _asker(case: Case, topic: str) -> Refusal | None:
    """Return the Metadata requests for a missing topic that a client of the group may have sent."""
    unknown = [
        refusal
        for refusal in case.evidence.refusals
        if refusal.api == "Metadata"
        and (refusal.is_open or (not case.members and case.since(refusal.last_ms) <= limits.EPISODE_MS))
    ]
    # A group that works is not blamed for what a client with the same id asks for.
    may_be_uncertain = not case.members and not any(refusal.is_of_group for refusal in unknown)
    for refusal in sorted(unknown, key=lambda refusal: not refusal.is_of_group):
        if refusal.topic != topic or case.since(refusal.last_ms) > limits.REMEMBERED_MS:
            continue
        if refusal.is_of_group:
            return refusal
        if case.evidence.group and client_of(refusal) in case.evidence.shared_clients:
            continue
        if may_be_uncertain and refusal.is_of_group is None and case.asked_together(refusal):
            return refusal
    return None


def never_joined(case: Case) -> Iterator[Finding]:
    """Report a client that has asked for the coordinator of a group, and has not reached it."""
    lookups = [
        lookup
        for lookup in case.evidence.lookups
        if lookup.is_open or case.since(lookup.last_ms) <= limits.REMEMBERED_MS
    ]
    if case.evidence.group is not None or not lookups:
        return
    last = max(lookups, key=lambda lookup: lookup.last_ms)
    lookups = [lookup for lookup in lookups if client_of(lookup) == client_of(last)]
    count, first_ms = sum(lookup.count for lookup in lookups), min(lookup.first_ms for lookup in lookups)
    episode = [lookup for lookup in lookups if case.since(lookup.last_ms) <= limits.EPISODE_MS]
    keeps_asking = (
        sum(lookup.count for lookup in episode) >= limits.LOOKUPS_MIN
        and case.since(last.last_ms) <= limits.RECENT_MS
        and any(case.lasted(case.since(lookup.first_ms)) for lookup in episode)
    )
    if case.lasted(case.since(first_ms)):
        addresses = [address for listed in case.evidence.advertised.values() for address in listed]
        yield Finding(
            cause=Cause.NOT_FETCHING,
            severity=Severity.PROBLEM if keeps_asking else Severity.NOTE,
            summary=f"Client {last.client_id} at {last.host.lstrip('/')} has asked {counted(count, 'time')} "
            f"for the coordinator of {case.name}, last {case.ago(last.last_ms)}, but has never joined.",
            evidence=[
                f"Clients are told to connect to {some(addresses)}.",
                "A monitoring tool looks the same.",
            ],
            next_step="Check that the client can reach that address, and correct advertised.listeners if "
            "not.",
            client_id=last.client_id,
        )
