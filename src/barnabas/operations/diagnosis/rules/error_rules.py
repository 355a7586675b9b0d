"""The causes that errors and deletions show: `refused` and `expired`."""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

from barnabas.base.quantities import counted
from barnabas.operations.diagnosis import thresholds as limits
from barnabas.operations.diagnosis.case import Case, about, at, client_of
from barnabas.operations.diagnosis.evidence import PartitionEvidence, Refusal
from barnabas.operations.diagnosis.findings import Cause, Finding, Severity, duration, some
from barnabas.operations.diagnosis.rules.judgement import Doubt, Judgement

_COMMITS: Final = ("OffsetCommit", "TxnOffsetCommit", "ShareAcknowledge")
_ACL_ADVICE: Final = "Give its user Read on the group and the topic, with `barnabas acls add --consumer`."

_FINAL_ERRORS: Final = {
    "TOPIC_AUTHORIZATION_FAILED": _ACL_ADVICE,
    "GROUP_AUTHORIZATION_FAILED": _ACL_ADVICE,
    "TRANSACTIONAL_ID_AUTHORIZATION_FAILED": "Give its user Write on the transactional id.",
    "INCONSISTENT_GROUP_PROTOCOL": "Give all members a common partition.assignment.strategy, or separate "
    "group ids.",
    "INVALID_SESSION_TIMEOUT": "Set session.timeout.ms between group.min.session.timeout.ms and "
    "group.max.session.timeout.ms.",
    "GROUP_MAX_SIZE_REACHED": "Run fewer members, or raise the broker's limit on the size of a group.",
    "UNSUPPORTED_ASSIGNOR": "Set group.remote.assignor to one of group.consumer.assignors.",
    "OFFSET_METADATA_TOO_LARGE": "Commit less metadata, or raise offset.metadata.max.bytes.",
    "OFFSET_OUT_OF_RANGE": "Set auto.offset.reset, or choose an offset with `barnabas groups reset-offsets`. "
    "The group never gets the records before that offset, and repeats those after it that it has read.",
    "CORRUPT_MESSAGE": "Check the partition with `barnabas doctor`.",
}
"""Errors after which a client may give up, so that one is enough, each with the next step."""

_ADVICE: Final = _FINAL_ERRORS | {
    "COORDINATOR_NOT_AVAILABLE": "Run `barnabas cluster health`, since too few replicas may be in sync.",
    "THROTTLED": "Compare the client's quota in `barnabas quotas list` with what the topic receives.",
    "UNSTABLE_OFFSET_COMMIT": "An open transaction holds its offsets. Find it with `barnabas transactions "
    "list`.",
    "UNKNOWN_MEMBER_ID": "It is no member: it exceeded a timeout, or it assigns partitions itself while "
    "others subscribe.",
    "FENCED_INSTANCE_ID": "Give each consumer its own group.instance.id.",
    "UNRELEASED_INSTANCE_ID": "Give each consumer its own group.instance.id.",
}


def lasting_errors(case: Case) -> Iterator[Judgement]:
    alike = defaultdict(list)
    for refusal in case.evidence.refusals:
        is_missing_topic = refusal.api == "Metadata" and refusal.error not in _FINAL_ERRORS
        if refusal.is_of_group is not False and not is_missing_topic:
            alike[client_of(refusal), refusal.api, refusal.error, refusal.topic].append(refusal)
    for refusals in alike.values():
        last = max(refusals, key=lambda refusal: refusal.last_ms)
        streak = [refusal for refusal in refusals if last.last_ms - refusal.last_ms <= limits.EPISODE_MS]
        count, first_ms = (
            sum(refusal.count for refusal in streak),
            min(refusal.first_ms for refusal in streak),
        )
        is_repeated = count >= 2 and case.since(last.last_ms) <= limits.RECENT_MS
        if last.error in _FINAL_ERRORS:
            is_current = last.is_open or case.since(last.last_ms) <= limits.OVERDUE_FACTOR * limits.EPISODE_MS
        else:
            is_current = is_repeated or last.last_ms >= case.evidence.now_ms
        member = next((member for member in case.members if client_of(member) == client_of(last)), None)
        affected = [
            partition for partition in case.partitions if is_current and _holds_back(case, last, partition)
        ]
        if not is_current or not (
            affected or _keeps_out(case, last, is_member=bool(member), is_repeated=is_repeated)
        ):
            continue
        if last.error not in _FINAL_ERRORS and case.since(first_ms) < case.grace_ms:
            continue
        judgement, result = Judgement(), f"get {last.error}"
        if last.error == "THROTTLED":
            result = "are throttled"
            judgement.throttled.update(partition.key for partition in affected)
        topic = f" for {last.topic}" if last.topic else ""
        evidence = [
            f"That happened {counted(count, 'time')} in {duration(case.since(first_ms))}, last "
            f"{case.ago(last.last_ms)}."
        ]
        is_shared = False
        if not last.is_of_group and (not affected or case.namesakes(affected[0].topic, last)):
            is_shared = bool(affected) or (not member and client_of(last) in case.evidence.shared_clients)
            evidence.append(
                "These requests name no group, so they may be from another client with the same id and host."
            )
        fields: dict[str, Any] = {"topic": last.topic or None, "client_id": last.client_id}
        if affected:
            evidence.append(case.progress(affected[0]))
            fields |= at(affected[0]) | about(case.owners.get(affected[0].key))
        finding = Finding(
            cause=Cause.REFUSED,
            summary=f"{case.name} is held back: the {last.api} requests of client {last.client_id}{topic} "
            f"{result}.",
            evidence=evidence,
            next_step=_ADVICE.get(
                last.error, "Look for this error in the logs of the client and the broker."
            ),
            **fields,
        )
        if is_shared and not case.is_immediate:
            summary = f"The {last.api} requests of a client named {last.client_id}{topic} {result}."
            finding = replace(finding, severity=Severity.NOTE, summary=summary)
        else:
            judgement.explained.update(partition.key for partition in affected)
        judgement.findings.append(finding)
        yield judgement


def _holds_back(case: Case, refusal: Refusal, partition: PartitionEvidence) -> bool:
    if not refusal.covers(*partition.key):
        return False
    owner = case.owners.get(partition.key)
    if owner is None and not (refusal.is_of_group or case.namesakes(partition.topic, refusal) == 0):
        return False
    if owner and not case.evidence.is_share and client_of(owner) != client_of(refusal):
        return False
    if refusal.error == "THROTTLED":
        return case.stuck_ms(partition) >= 0 and case.waiting_ms(partition) >= case.grace_ms
    if refusal.api in _COMMITS:
        return case.is_stuck(partition) and (partition.last_commit_ms or 0) < refusal.last_ms
    # A later fetch, on that connection or on one that replaced it, shows that the error has passed.
    has_passed = any(
        client_of(reader) == client_of(refusal)
        and (reader.connection == refusal.connection or not refusal.is_open or refusal.api != "Fetch")
        and reader.last_ms > refusal.last_ms + limits.SAME_MOMENT_MS
        for reader in partition.readers
    )
    if refusal.error == "OFFSET_OUT_OF_RANGE":
        is_beyond_end = (partition.committed or 0) > partition.end
        return is_beyond_end and not has_passed and case.lasted(case.since(refusal.first_ms))
    return case.is_stuck(partition) and not has_passed


def _keeps_out(case: Case, refusal: Refusal, *, is_member: bool, is_repeated: bool) -> bool:
    """Return whether an error stops a client even though no partition is known to wait for it."""
    if refusal.error in ("THROTTLED", "OFFSET_OUT_OF_RANGE"):
        return False
    is_final = refusal.error in _FINAL_ERRORS
    if refusal.is_of_group is None:
        if refusal.api == "Metadata":
            return not case.owners and case.asked_together(refusal)
        is_alone = (
            is_member and refusal.topic in case.evidence.topics and not case.namesakes(refusal.topic, refusal)
        )
        return is_final and is_repeated and is_alone and not any(map(case.is_moving, case.partitions))
    if refusal.api in _COMMITS:
        last_commit_ms = max((partition.last_commit_ms or 0 for partition in case.partitions), default=0)
        return is_repeated and last_commit_ms < refusal.first_ms and (is_final or not is_member)
    if refusal.api in ("FindCoordinator", "OffsetFetch", "Metadata") and case.owners and not is_member:
        return False  # such as a tool without permission
    if any(
        client_of(change) == client_of(refusal) and change.at_ms > refusal.last_ms
        for change in case.evidence.changes
    ):
        return False
    return (is_final and (is_repeated or not is_member)) or not case.members


def refused_commits(case: Case) -> Iterator[Finding]:
    for reason in case.evidence.outage:
        yield Finding(
            cause=Cause.REFUSED,
            summary=f"{case.name} cannot commit offsets, because the cluster refuses them.",
            evidence=[reason.text],
            next_step=reason.next_step,
        )


def leaderless(case: Case) -> Iterator[Finding]:
    if keys := case.evidence.leaderless:
        yield Finding(
            cause=Cause.REFUSED,
            summary=f"{case.name} cannot fetch {some([f'{topic}-{number}' for topic, number in keys])}: "
            "there is no leader.",
            next_step="Find the replicas with `barnabas topics describe`, and start their brokers.",
            topic=keys[0][0],
            partition=keys[0][1],
        )


def expired_records(case: Case) -> Judgement:
    judgement = Judgement()
    out_of_range = [
        refusal
        for refusal in case.evidence.refusals
        if refusal.error == "OFFSET_OUT_OF_RANGE" and case.since(refusal.last_ms) <= limits.REMEMBERED_MS
    ]
    for partition in case.partitions:
        owner = case.owners.get(partition.key)
        offset, evidence = partition.start, []
        if partition.committed is not None and case.lasted(case.idle_ms(partition)):
            offset = partition.committed
        for refusal in out_of_range:
            asked = dict(refusal.offsets).get(partition.partition, -1)
            before = [committed for at_ms, committed in partition.commits if at_ms < refusal.first_ms]
            if before and before[-1] >= partition.start:
                continue  # it sought back to records that it had committed
            if owner and refusal.topic == partition.topic and 0 <= asked <= offset:
                connections = {
                    reader.connection for reader in case.readers(partition, owner) if reader.is_open
                }
                if connections == {refusal.connection}:
                    offset = asked
                    evidence = [
                        f"Its fetch from offset {asked} got OFFSET_OUT_OF_RANGE {case.ago(refusal.last_ms)}."
                    ]
        if partition.start - offset == 1:
            text = "One offset was deleted before it was committed, which may have been a transaction marker"
            judgement.doubts.append(Doubt(text, partition.name))
        elif offset < partition.start:
            finding = Finding(
                cause=Cause.EXPIRED,
                summary=f"Records of {partition.name} from offset {offset} on were deleted before "
                f"{case.name} committed them. The log now starts at {partition.start}.",
                evidence=[*evidence, case.progress(partition)],
                next_step="Raise the topic's retention, or keep the group running. With "
                "auto.offset.reset=latest, a consumer also skips the records that are left.",
                **at(partition, offset),
                **about(owner),
            )
            judgement.findings.append(finding)
    return judgement
