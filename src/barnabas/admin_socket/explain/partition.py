"""Explains step by step how one partition of a fetch would be served, for `barnabas explain fetch`.

The result comes from `FetchReader.read`, the code that serves clients. The steps then retrace it by calling
the same pure functions, and `ExplainError` is raised if they disagree with it. An observer in the read path
was rejected because it would slow down every fetch.

An explanation does not affect follower state, parked fetches or counters, and releases its slices
immediately. It does fill caches: data at a remote offset is downloaded.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from barnabas.admin_socket.explain.log import LogRead, explain_log_read
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.uuids import NULL_UUID
from barnabas.fetch.delayed_fetch import reason_to_respond, reason_to_respond_now
from barnabas.replica.fetch import (
    CONSUMER_REPLICA_ID,
    NO_LEADER_EPOCH,
    NO_PREFERRED_REPLICA,
    FetchIsolation,
    FetchParams,
    FetchPartition,
    FetchPartitionResult,
    FetchReason,
    release_records,
)

if TYPE_CHECKING:
    from barnabas.fetch.reader import FetchReader
    from barnabas.replica.hosted_partitions import HostedPartitions
    from barnabas.replica.partition import Partition
    from barnabas.storage.log import Log

_NONE: Final = ErrorCode.NONE

_BOUND_NAMES: Final = {
    FetchIsolation.LOG_END: ("log end offset", "followers read the whole log"),
    FetchIsolation.HIGH_WATERMARK: ("high watermark", "consumers read what every in-sync replica has"),
    FetchIsolation.TXN_COMMITTED: ("last stable offset", "read_committed stops before open transactions"),
}

_REASON_TEXTS: Final = {
    FetchReason.NO_WAIT: "max.wait is 0",
    FetchReason.NOTHING_REQUESTED: "no partition is requested",
    FetchReason.ENOUGH_BYTES: "min.bytes is reached",
    FetchReason.ERROR: "a partition has an error",
    FetchReason.DIVERGING_EPOCH: "the fetcher's log diverges from this one",
    FetchReason.PREFERRED_REPLICA: "the response names a preferred read replica",
}


class _RemainingLimit(NamedTuple):
    """The part of a fetch's max_bytes that earlier partitions left, and whether all were empty (F6, F7)."""

    left_bytes: int
    is_first: bool


class ExplainError(AssertionError):
    """The steps do not match the actual read, which is a bug in the explanation."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExplainStep:
    """One step of a fetch explanation.

    Attributes:
        name: machine-readable, such as `segment`.
        rule: the id of the fetch rule that applies, such as `F18`.
        text: one line: what happens, and why.
        facts: the values in `text`, JSON-serializable.
    """

    name: str
    rule: str
    text: str
    facts: dict[str, object] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchExplanation:
    """How one partition of a fetch would be served.

    Attributes:
        result: its slice is already released; see `slice_place`.
        slice_place: (file, position, length) of the records, or None if there are none.
        records_bytes: the total over all partitions of the fetch.
        reason: why the response is sent immediately; None if the fetch would wait.
    """

    steps: list[ExplainStep]
    result: FetchPartitionResult
    slice_place: tuple[str, int, int] | None
    records_bytes: int
    reason: FetchReason | None
    error_code: ErrorCode


def explain_fetch(
    reader: FetchReader,
    partitions: HostedPartitions,
    params: FetchParams,
    requests: Sequence[FetchPartition],
    focus: int,
    *,
    is_cut_off: bool = False,
) -> FetchExplanation:
    """Explain how the partition `requests[focus]` of a fetch would be served.

    Args:
        requests: all partitions of the fetch, in order. Earlier ones use up part of the byte limit.
        is_cut_off: the broker is cut off from the controller. No follower is blamed then.
    Raises:
        ExplainError: a bug in this module.
    """
    results, records_bytes, notable = reader.read(params, requests, is_first=False, counted=False)
    try:
        request, result = requests[focus], results[focus]
        before = [other.records for other in results[:focus]]
        spent = sum(len(records) for records in before if records is not None)
        share = _RemainingLimit(max(0, params.max_bytes - spent), spent == 0)
        steps = _partition_steps(partitions, params, request, result, share, is_cut_off=is_cut_off)
        records = result.records
        byte_range = None if records is None else (records.path, records.position, records.length)
        if not records_bytes:
            reader.wait_for_downloads(params, results)
        reason = reason_to_respond_now(params, len(requests), records_bytes, notable)
        decision: list[ExplainStep]
        if reason is not None:
            decision = [_respond_now_step(params, records_bytes, reason)]
        else:
            reason, step = _recheck(partitions, params, requests, results, records_bytes)
            decision = [step]
        steps += decision
    finally:
        release_records(results)
    return FetchExplanation(
        steps=steps,
        result=result,
        slice_place=byte_range,
        records_bytes=records_bytes,
        reason=reason,
        error_code=result.error_code,
    )


def _partition_steps(
    partitions: HostedPartitions,
    params: FetchParams,
    request: FetchPartition,
    result: FetchPartitionResult,
    share: _RemainingLimit,
    *,
    is_cut_off: bool,
) -> list[ExplainStep]:
    partition = partitions.by_name.get((request.topic, request.partition))
    steps = [_lookup(partition, request, result)]
    if partition is None or request.topic_id not in (partition.topic_id, NULL_UUID):
        return steps
    error = partition.access_error(request.current_leader_epoch, params.fetch_only_leader)
    steps += _leadership(partition, params, request, error)
    if error is not _NONE:
        return _check_agreement(steps, result.error_code is error, "access error")
    if params.is_from_follower and result.error_code is not _NONE and not _is_known(partition, params):
        steps.append(_unknown_follower(params, result))
        return steps
    if result.preferred_read_replica != NO_PREFERRED_REPLICA:
        text = f"replica {result.preferred_read_replica} is nearer to the consumer: it is redirected there"
        steps.append(ExplainStep(name="preferred_replica", rule="F10", text=text))
        return steps
    if params.is_from_follower and result.error_code is _NONE and result.diverging_epoch is None:
        steps.append(_follower(params, request))
    steps += [_offsets(partition, is_cut_off=is_cut_off), _bound(partition, params)]
    if request.last_fetched_epoch != NO_LEADER_EPOCH:
        diverges, step = _divergence(partition, request, result)
        steps.append(step)
        if diverges:
            return steps
    in_range = partition.log.log_start_offset <= request.fetch_offset <= partition.log.log_end_offset
    steps.append(_range(partition, params, request))
    if not in_range:
        return _check_agreement(
            steps, result.error_code is ErrorCode.OFFSET_OUT_OF_RANGE, "offset out of range"
        )
    bound = partition.bound(params.isolation)
    if request.fetch_offset >= bound.message_offset:
        return _check_agreement(
            steps, result.records is None and result.error_code is _NONE, "nothing to read"
        )
    if request.fetch_offset < partition.log.local_log_start_offset:
        return [*steps, _remote(partition.log, request.fetch_offset, result)]
    left = share.left_bytes
    read = LogRead(
        offset=request.fetch_offset,
        bound=bound,
        max_bytes=min(request.max_bytes, left),
        min_one_message=share.is_first,
        limit_words=_limit_text(request, left, params),
        include_aborted=params.isolation is FetchIsolation.TXN_COMMITTED,
    )
    if result.error_code is not _NONE:
        steps.append(_failed_read(partition.log, read, result))
        return steps
    log_steps, agrees = explain_log_read(partition.log, read, result)
    steps += [
        ExplainStep(name=name, rule=rule, text=text, facts=facts) for name, rule, text, facts in log_steps
    ]
    return _check_agreement(steps, agrees, "slice")


def _remote(log: Log, offset: int, result: FetchPartitionResult) -> ExplainStep:
    facts = log.remote.describe(offset) if log.remote else {}
    start, code = log.local_log_start_offset, result.error_code
    if log.remote is None:
        outcome = "only a running broker with tiered storage can read it"
    elif code is not _NONE:
        outcome = f"{code.name} ({int(code)})" + (f": {facts['error']}" if facts["error"] else "")
    elif facts["cached"]:
        outcome = f"{facts['object']} is in the disk cache"
    else:
        outcome = f"{facts['object'] or 'the manifest'} must be downloaded first"
        if facts["error"]:
            outcome += f"; the store last failed with: {facts['error']}"
    text = f"offset {offset} is below the local log start {start}, in tiered storage: {outcome}"
    return ExplainStep(name="remote", rule="F18", text=text, facts={"local_start_offset": start, **facts})


def _failed_read(log: Log, read: LogRead, result: FetchPartitionResult) -> ExplainStep:
    """Repeat a failed log read to learn its cause, and return an ExplainStep that reports it."""
    code = result.error_code
    why = f"{code.name} ({int(code)})"
    try:
        explain_log_read(log, read, result)
    except (ApiError, OSError) as error:
        why = f"{why}: {error}"
    return ExplainStep(
        name="failed_read", rule="F43", text=f"the log cannot be read: {why}", facts={"error_code": int(code)}
    )


def _check_agreement(steps: list[ExplainStep], agrees: bool, what: str) -> list[ExplainStep]:
    if not agrees:
        subject = "\n".join(step.text for step in steps)
        raise ExplainError(f"the explanation does not match the actual read ({what}):\n{subject}")
    return steps


def _limit_text(request: FetchPartition, left: int, params: FetchParams) -> str:
    if request.max_bytes <= left:
        return f"partition.max.bytes {request.max_bytes}"
    return f"max.bytes {params.max_bytes}" if left == params.max_bytes else f"{left} bytes left of max.bytes"


def _is_known(partition: Partition, params: FetchParams) -> bool:
    return params.replica_id in partition.replica_set.followers


# Steps


def _lookup(
    partition: Partition | None, request: FetchPartition, result: FetchPartitionResult
) -> ExplainStep:
    name = f"{request.topic}-{request.partition}"
    facts: dict[str, object] = {"topic": request.topic, "partition": request.partition}
    if partition is None:
        text = f"{name} is not hosted on this broker: {result.error_code.name} ({int(result.error_code)})"
    elif request.topic_id not in (partition.topic_id, NULL_UUID):
        text = (
            f"{name} is hosted with a different topic id: {result.error_code.name} ({int(result.error_code)})"
        )
    else:
        facts |= {"log": partition.log.path, "state": partition.state.name}
        with_id = "by its topic id " if request.topic_id != NULL_UUID else ""
        text = f"{name} is found {with_id}in {partition.log.path}, {partition.state.name.lower()}"
    return ExplainStep(name="lookup", rule="F10", text=text, facts=facts)


def _leadership(
    partition: Partition, params: FetchParams, request: FetchPartition, error: ErrorCode
) -> list[ExplainStep]:
    ours, theirs = partition.leader_epoch, request.current_leader_epoch
    facts: dict[str, object] = {
        "leader": partition.leader_id,
        "leader_epoch": ours,
        "current_leader_epoch": theirs,
        "only_leader": params.fetch_only_leader,
        "error_code": int(error),
    }
    failed = f": {error.name} ({int(error)})"
    if error is ErrorCode.NOT_LEADER_OR_FOLLOWER:
        return [
            ExplainStep(
                name="leadership",
                rule="F12",
                text=f"this fetch must go to the leader, which is {partition.leader_id}{failed}",
                facts=facts,
            )
        ]
    if error is ErrorCode.KAFKA_STORAGE_ERROR:
        text = f"the log directory has failed{failed}"
    elif theirs == NO_LEADER_EPOCH:
        text = f"the request has no leader epoch, so the current one ({ours}) is not checked"
    elif error is _NONE:
        text = f"leader epoch {theirs} is the current one"
    elif error is ErrorCode.FENCED_LEADER_EPOCH:
        text = f"leader epoch {theirs} is older than the current one, {ours}{failed}"
    elif error is ErrorCode.UNKNOWN_LEADER_EPOCH:
        text = f"leader epoch {theirs} is newer than the current one, {ours}{failed}"
    else:
        text = f"the partition is {partition.state.name.lower()}{failed}"
    return [ExplainStep(name="leader_epoch", rule="F11", text=text, facts=facts)]


def _unknown_follower(params: FetchParams, result: FetchPartitionResult) -> ExplainStep:
    code = result.error_code
    return ExplainStep(
        name="follower",
        rule="F1",
        text=f"node {params.replica_id} is not a replica of this partition: {code.name} ({int(code)})",
        facts={"replica_id": params.replica_id, "error_code": int(code)},
    )


def _follower(params: FetchParams, request: FetchPartition) -> ExplainStep:
    return ExplainStep(
        name="follower",
        rule="F29",
        text=(
            f"node {params.replica_id} has replicated up to offset {request.fetch_offset}: a real "
            "fetch records that, which may advance the high watermark and complete waiting "
            "requests"
        ),
        facts={"replica_id": params.replica_id, "log_end_offset": request.fetch_offset},
    )


def _offsets(partition: Partition, *, is_cut_off: bool) -> ExplainStep:
    snapshot = partition.offset_snapshot()
    start, end = snapshot.log_start_offset, snapshot.log_end_offset.message_offset
    high_watermark = snapshot.high_watermark.message_offset
    stable = snapshot.last_stable_offset.message_offset
    why, replication = _lagging_replicas(partition) if high_watermark < end else ("", {})
    if why and is_cut_off:
        why, replication = "; another broker may lead this partition by now", {}
    return ExplainStep(
        name="offsets",
        rule="F13",
        text=(
            f"captured before the read: log start {start}, last stable {stable}, "
            f"high watermark {high_watermark}, log end {end}{why}"
        ),
        facts={
            "log_start_offset": start,
            "last_stable_offset": stable,
            "high_watermark": high_watermark,
            "log_end_offset": end,
            **replication,
        },
    )


def _lagging_replicas(partition: Partition) -> tuple[str, dict[str, object]]:
    """Return why the high watermark is below the log end offset, as text and as JSON facts."""
    replica_set, end = partition.replica_set, partition.log.log_end_offset
    if not partition.is_leader:
        return f"; this follower learns the high watermark from leader {partition.leader_id}", {}
    if partition.is_under_min_isr:
        missing = [one for one in replica_set.replicas if one not in replica_set.isr]
        return (
            "; the high watermark cannot advance because the ISR is below min.insync.replicas "
            f"{partition.min_insync_replicas} (out of sync: {', '.join(map(str, missing))})"
        ), {"held_back_by": missing}
    slowest = {
        number: "has not fetched yet" if one.log_end_offset < 0 else f"is at offset {one.log_end_offset}"
        for number, one in replica_set.followers.items()
        if one.log_end_offset <= partition.high_watermark and replica_set.awaits(one, end)
    }
    names = " and ".join(f"follower {number}, which {state}" for number, state in slowest.items())
    return (
        (f"; the high watermark is held back by {names}", {"held_back_by": list(slowest)})
        if slowest
        else ("", {})
    )


def _bound(partition: Partition, params: FetchParams) -> ExplainStep:
    bound = partition.bound(params.isolation)
    name, why = _BOUND_NAMES[params.isolation]
    if params.isolation is FetchIsolation.LOG_END and params.replica_id < CONSUMER_REPLICA_ID:
        why = "a replica that moves between log directories reads the whole log"
    return ExplainStep(
        name="bound",
        rule="F5",
        text=(
            f"reads stop at the {name}, {bound.message_offset} (segment "
            f"{bound.segment_base_offset}, byte {bound.position_in_segment}): {why}"
        ),
        facts={
            "isolation": params.isolation.value,
            "bound": bound.message_offset,
            "segment_base_offset": bound.segment_base_offset,
            "position": bound.position_in_segment,
        },
    )


def _divergence(
    partition: Partition, request: FetchPartition, result: FetchPartitionResult
) -> tuple[bool, ExplainStep]:
    """Return (whether the fetcher's log diverges from this one, the ExplainStep that says so)."""
    diverging = partition.diverging_epoch(request.last_fetched_epoch, request.fetch_offset)
    subject = f"last fetched epoch {request.last_fetched_epoch} at offset {request.fetch_offset}"
    facts: dict[str, object] = {"last_fetched_epoch": request.last_fetched_epoch, "diverging": diverging}
    if diverging is None:
        text = f"{subject} matches this log's leader epochs"
    elif result.error_code is not _NONE:
        text = f"{subject}: the point of divergence is unknown: {result.error_code.name}"
    else:
        text = (
            f"{subject} diverges from this log: must truncate to offset {diverging[1]} "
            f"of epoch {diverging[0]}; no records"
        )
    return diverging is not None, ExplainStep(name="history", rule="F16", text=text, facts=facts)


def _range(partition: Partition, params: FetchParams, request: FetchPartition) -> ExplainStep:
    log, offset = partition.log, request.fetch_offset
    bound = partition.bound(params.isolation).message_offset
    start, end = log.log_start_offset, log.log_end_offset
    if not start <= offset <= end:
        text = f"offset {offset} is outside of {start}..{end}: OFFSET_OUT_OF_RANGE (1), all offsets are -1"
        where = "outside"
    elif offset == bound:
        text, where = (
            f"offset {offset} is at the bound: there is nothing to read yet",
            "at bound",
        )
    elif offset > bound:
        text = (
            f"offset {offset} is past the bound {bound} but not past the log end offset {end}: "
            "empty, no error"
        )
        where = "beyond bound"
    else:
        text, where = f"offset {offset} is in {start}..{end} and before the bound {bound}", "readable"
    return ExplainStep(name="range", rule="F14", text=text, facts={"offset": offset, "where": where})


# The decision


def _bytes_text(params: FetchParams, records_bytes: int) -> str:
    return f"{records_bytes} of min.bytes {params.min_bytes}"


def _decision_facts(params: FetchParams, records_bytes: int) -> dict[str, object]:
    return {
        "records_bytes": records_bytes,
        "min_bytes": params.min_bytes,
        "max_wait_ms": params.max_wait_ms,
    }


def _respond_now_step(params: FetchParams, records_bytes: int, reason: FetchReason) -> ExplainStep:
    return ExplainStep(
        name="decision",
        rule="F15",
        text=f"respond now: {_REASON_TEXTS[reason]} ({_bytes_text(params, records_bytes)})",
        facts={**_decision_facts(params, records_bytes), "answer": "now", "reason": reason.value},
    )


def _recheck(
    partitions: HostedPartitions,
    params: FetchParams,
    requests: Sequence[FetchPartition],
    results: Sequence[FetchPartitionResult],
    records_bytes: int,
) -> tuple[FetchReason | None, ExplainStep]:
    """Run the last check before parking (F25); return (why the fetch completes or None, its ExplainStep)."""
    watched = [partitions.by_name[request.topic, request.partition] for request in requests]
    positions = [result.offset_metadata for result in results]
    reason = reason_to_respond(params, requests, watched, positions, None)
    facts = _decision_facts(params, records_bytes)
    have = _bytes_text(params, records_bytes)
    if reason is not None:
        facts |= {"answer": "now", "reason": reason.value}
        text = f"completes without waiting: case {reason.value} ({have})"
        return reason, ExplainStep(name="decision", rule="F27", text=text, facts=facts)
    keys = [f"{request.topic}-{request.partition}" for request in requests]
    facts |= {"answer": "park", "watch_keys": keys}
    shown = ", ".join(keys[:3]) + (f" and {len(keys) - 3} more" if len(keys) > 3 else "")
    text = (
        f"parked for up to {params.max_wait_ms} ms, watching {shown}: {have}, no error; it "
        "reads again when more bytes are readable, on an error or at the timeout"
    )
    return None, ExplainStep(name="decision", rule="F24", text=text, facts=facts)
