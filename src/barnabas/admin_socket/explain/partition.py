"""Explains step by step how one partition of a fetch would be served, for `barnabas explain fetch`.

`FetchReader.read`, the code that serves clients, notes its own steps in a `ReadTrace`. This file
and `log.py` only put them into words, so a change to the read needs none here.

An explanation does not affect follower state, parked fetches or counters, and releases its slices
immediately. It does fill caches: data at a remote offset is downloaded, and bytes from the disk are verified.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from barnabas.admin_socket.explain.log import LogStep, log_steps
from barnabas.base.errors import ErrorCode
from barnabas.base.uuids import NULL_UUID
from barnabas.fetch.attempt import ReadAttempt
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
from barnabas.replica.read_trace import ReadTrace
from barnabas.storage.hung_syncs import hang_notice
from barnabas.storage.verified_reader import CorruptRangeError

if TYPE_CHECKING:
    from barnabas.fetch.reader import FetchReader
    from barnabas.replica.hosted_partitions import HostedPartitions
    from barnabas.replica.offset_snapshot import OffsetSnapshot
    from barnabas.replica.partition import Partition
    from barnabas.storage.log import Log
    from barnabas.storage.offset_metadata import LogOffsetMetadata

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
    attempt: ReadAttempt | None = None,
) -> FetchExplanation:
    """Explain how the partition `requests[focus]` of a fetch would be served.

    Args:
        requests: all partitions of the fetch, in order. Earlier ones use up part of the byte limit.
        is_cut_off: the broker is cut off from the controller. No follower is blamed then.
        attempt: lets the read raise ColdReadError. Without it, the read waits for the disk.
    """
    trace = ReadTrace(requests[focus])
    results, records_bytes, notable = reader.read(
        params, requests, attempt=attempt, is_first=False, counted=False, trace=trace
    )
    try:
        result, records = results[focus], results[focus].records
        steps = [_lookup(partitions, trace, result), *_read_steps(trace, params, result, is_cut_off)]
        if not records_bytes:
            reader.wait_for_downloads(params, results)
        reason = reason_to_respond_now(params, len(requests), records_bytes, notable)
        if reason is not None:
            decision = _respond_now_step(params, records_bytes, reason)
        else:
            reason, decision = _recheck(reader, partitions, params, requests, results, records_bytes)
    finally:
        release_records(results)
    return FetchExplanation(
        steps=[
            ExplainStep(name=name, rule=rule, text=text, facts=facts)
            for name, rule, text, facts in (*steps, decision)
        ],
        result=result,
        slice_place=None if records is None else (records.path, records.position, records.length),
        records_bytes=records_bytes,
        reason=reason,
        error_code=result.error_code,
    )


def _read_steps(
    trace: ReadTrace, params: FetchParams, result: FetchPartitionResult, is_cut_off: bool
) -> Iterator[LogStep]:
    """Yield the steps after the lookup, as far as the read got."""
    partition, request, code = trace.partition, trace.request, result.error_code
    if partition is None or trace.access_error is None:
        return
    yield _leadership(partition, params, request, trace.access_error)
    if trace.access_error:
        return
    if result.preferred_read_replica != NO_PREFERRED_REPLICA:
        text = f"replica {result.preferred_read_replica} is nearer to the consumer: it is redirected there"
        yield "preferred_replica", "F10", text, {}
        return
    if trace.is_unknown_follower:
        text = f"node {params.replica_id} is not a replica of this partition: {_error(code)}"
        yield "follower", "F1", text, {"replica_id": params.replica_id, "error_code": int(code)}
        return
    if params.is_from_follower and not code and trace.diverging is None:
        yield _follower(params, request)
    if trace.offsets is not None and trace.bound is not None:
        yield _offsets(partition, trace.offsets, is_cut_off=is_cut_off)
        yield _bound(trace.bound, params)
        if request.last_fetched_epoch != NO_LEADER_EPOCH:
            yield _divergence(request, trace.diverging, code)
        if trace.is_in_range is not None:
            yield _range(request.fetch_offset, trace.offsets, trace.bound.message_offset, trace.is_in_range)
    if trace.log.is_remote:
        yield _remote(partition.log, request.fetch_offset, code)
    elif code and trace.diverging is None and trace.is_in_range is not False:
        text = f"the log cannot be read: {_error(code)}" + (f": {trace.failure}" if trace.failure else "")
        yield from _check(trace, result)
        yield "failed_read", "F43", text, {"error_code": int(code)}
    elif trace.log.lookups and trace.is_throttled:
        yield (
            "cut",
            "F26",
            "the leader's replication throttle allows this follower nothing now",
            {"length": 0},
        )
    elif trace.log.lookups and trace.bound is not None:
        limit = _limit_text(trace, params)
        yield from log_steps(partition.log, trace.log, request.fetch_offset, trace.bound, result, limit=limit)
        yield from _check(trace, result)


def _check(trace: ReadTrace, result: FetchPartitionResult) -> Iterator[LogStep]:
    records, failure = result.records, trace.failure
    corruption = failure.corruption if isinstance(failure, CorruptRangeError) else trace.log.corruption
    if corruption is not None:
        text = f"CRCs, offsets and epochs are sound up to byte {corruption.position}"
        text += f"; corrupt from there: {corruption.what}"
        yield "check", "F48", text, {"verified_to": corruption.position, "corruption": corruption.what}
    elif records is not None:
        text = "the slice was appended or verified within the last minute"
        if records.guard is not None:
            text = "fetch.verify.crc is set or the log is damaged, so this fetch has verified the slice"
        yield "check", "F48", text, {"verified_to": records.position + records.length, "corruption": None}


def _error(code: ErrorCode) -> str:
    return f"{code.name} ({int(code)})"


def _remote(log: Log, offset: int, code: ErrorCode) -> LogStep:
    facts = log.remote.describe(offset) if log.remote else {}
    start = log.local_log_start_offset
    if log.remote is None:
        outcome = "only a running broker with tiered storage can read it"
    elif code is not _NONE:
        outcome = _error(code) + (f": {facts['error']}" if facts["error"] else "")
    elif facts["cached"]:
        outcome = f"{facts['object']} is in the disk cache"
    else:
        outcome = f"{facts['object'] or 'the manifest'} must be downloaded first"
        if facts["error"]:
            outcome += f"; the store last failed with: {facts['error']}"
    text = f"offset {offset} is below the local log start {start}, in tiered storage: {outcome}"
    return "remote", "F18", text, {"local_start_offset": start, **facts}


def _limit_text(trace: ReadTrace, params: FetchParams) -> str:
    """Name the limit that the log was given."""
    max_bytes = trace.log.cut.max_bytes if trace.log.cut else 0
    if max_bytes == trace.request.max_bytes:
        return f"partition.max.bytes {max_bytes}"
    if max_bytes == params.max_bytes:
        return f"max.bytes {max_bytes}"
    if max_bytes == trace.left_bytes:
        return f"{max_bytes} bytes left of max.bytes"
    return f"the broker's limit of {max_bytes} bytes"


def _lookup(partitions: HostedPartitions, trace: ReadTrace, result: FetchPartitionResult) -> LogStep:
    request, partition = trace.request, trace.partition
    name = f"{request.topic}-{request.partition}"
    facts: dict[str, object] = {"topic": request.topic, "partition": request.partition}
    if partition is not None:
        facts |= {"log": partition.log.path, "state": partition.state.name}
        with_id = "by its topic id " if request.topic_id != NULL_UUID else ""
        text = f"{name} is found {with_id}in {partition.log.path}, {partition.state.name.lower()}"
    elif (request.topic, request.partition) in partitions.by_name:
        text = f"{name} is hosted with a different topic id: {_error(result.error_code)}"
    else:
        text = f"{name} is not hosted on this broker: {_error(result.error_code)}"
    return "lookup", "F10", text, facts


def _leadership(
    partition: Partition, params: FetchParams, request: FetchPartition, error: ErrorCode
) -> LogStep:
    ours, theirs, failed = partition.leader_epoch, request.current_leader_epoch, f": {_error(error)}"
    facts: dict[str, object] = {
        "leader": partition.leader_id,
        "leader_epoch": ours,
        "current_leader_epoch": theirs,
        "only_leader": params.fetch_only_leader,
        "error_code": int(error),
    }
    if error is ErrorCode.NOT_LEADER_OR_FOLLOWER:
        text = f"this fetch must go to the leader, which is {partition.leader_id}{failed}"
        return "leadership", "F12", text, facts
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
    return "leader_epoch", "F11", text, facts


def _follower(params: FetchParams, request: FetchPartition) -> LogStep:
    text = (
        f"node {params.replica_id} has replicated up to offset {request.fetch_offset}: a real fetch records "
        "that, which may advance the high watermark and complete waiting requests"
    )
    return "follower", "F29", text, {"replica_id": params.replica_id, "log_end_offset": request.fetch_offset}


def _offsets(partition: Partition, offsets: OffsetSnapshot, *, is_cut_off: bool) -> LogStep:
    start, end = offsets.log_start_offset, offsets.log_end_offset.message_offset
    high_watermark, stable = offsets.high_watermark.message_offset, offsets.last_stable_offset.message_offset
    why, replication = _lagging_replicas(partition) if high_watermark < end else ("", {})
    if why and is_cut_off:
        why, replication = "; another broker may lead this partition by now", {}
    if high_watermark < end and partition.log.durability.held is not None:
        directory = partition.log.directory
        notice = hang_notice(directory) or f"one is due or running in log directory {directory.path}"
        why += f"; the newest records wait for a sync, and {notice}"
        replication = replication | {"awaits_sync_of": directory.path}
    text = (
        f"captured before the read: log start {start}, last stable {stable}, "
        f"high watermark {high_watermark}, log end {end}{why}"
    )
    facts = {"log_start_offset": start, "last_stable_offset": stable, "high_watermark": high_watermark}
    return "offsets", "F13", text, {**facts, "log_end_offset": end, **replication}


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


def _bound(bound: LogOffsetMetadata, params: FetchParams) -> LogStep:
    name, why = _BOUND_NAMES[params.isolation]
    if params.isolation is FetchIsolation.LOG_END and params.replica_id < CONSUMER_REPLICA_ID:
        why = "a replica that moves between log directories reads the whole log"
    offset, segment, position = bound
    text = f"reads stop at the {name}, {offset} (segment {segment}, byte {position}): {why}"
    facts = {"isolation": params.isolation.value, "bound": offset, "segment_base_offset": segment}
    return "bound", "F5", text, {**facts, "position": position}


def _divergence(request: FetchPartition, diverging: tuple[int, int] | None, code: ErrorCode) -> LogStep:
    subject = f"last fetched epoch {request.last_fetched_epoch} at offset {request.fetch_offset}"
    if diverging is None:
        text = f"{subject} matches this log's leader epochs"
    elif code is not _NONE:
        text = f"{subject}: the point of divergence is unknown: {code.name}"
    else:
        text = (
            f"{subject} diverges from this log: must truncate to offset {diverging[1]} "
            f"of epoch {diverging[0]}; no records"
        )
    return "history", "F16", text, {"last_fetched_epoch": request.last_fetched_epoch, "diverging": diverging}


def _range(offset: int, offsets: OffsetSnapshot, bound: int, is_in_range: bool) -> LogStep:
    start, end = offsets.log_start_offset, offsets.log_end_offset.message_offset
    if not is_in_range:
        where, text = "outside", f"is outside of {start}..{end}: OFFSET_OUT_OF_RANGE (1), all offsets are -1"
    elif offset == bound:
        where, text = "at bound", "is at the bound: there is nothing to read yet"
    elif offset > bound:
        where = "beyond bound"
        text = f"is past the bound {bound} but not past the log end offset {end}: empty, no error"
    else:
        where, text = "readable", f"is in {start}..{end} and before the bound {bound}"
    return "range", "F14", f"offset {offset} {text}", {"offset": offset, "where": where}


# The decision


def _bytes_text(params: FetchParams, records_bytes: int) -> str:
    return f"{records_bytes} of min.bytes {params.min_bytes}"


def _decision_facts(params: FetchParams, records_bytes: int) -> dict[str, object]:
    return {
        "records_bytes": records_bytes,
        "min_bytes": params.min_bytes,
        "max_wait_ms": params.max_wait_ms,
    }


def _respond_now_step(params: FetchParams, records_bytes: int, reason: FetchReason) -> LogStep:
    text = f"respond now: {_REASON_TEXTS[reason]} ({_bytes_text(params, records_bytes)})"
    facts = _decision_facts(params, records_bytes) | {"answer": "now", "reason": reason.value}
    return "decision", "F15", text, facts


def _recheck(  # noqa: PLR0917
    reader: FetchReader,
    partitions: HostedPartitions,
    params: FetchParams,
    requests: Sequence[FetchPartition],
    results: Sequence[FetchPartitionResult],
    records_bytes: int,
) -> tuple[FetchReason | None, LogStep]:
    """Run the last check before parking (F25); return (why the fetch completes or None, its step)."""
    watched = [partitions.by_name[request.topic, request.partition] for request in requests]
    positions = [result.offset_metadata for result in results]
    reason = reason_to_respond(params, requests, watched, positions, reader.is_throttled)
    facts = _decision_facts(params, records_bytes)
    have = _bytes_text(params, records_bytes)
    if reason is not None:
        facts |= {"answer": "now", "reason": reason.value}
        text = f"completes without waiting: case {reason.value} ({have})"
        return reason, ("decision", "F27", text, facts)
    keys = [f"{request.topic}-{request.partition}" for request in requests]
    facts |= {"answer": "park", "watch_keys": keys}
    shown = ", ".join(keys[:3]) + (f" and {len(keys) - 3} more" if len(keys) > 3 else "")
    text = (
        f"parked for up to {params.max_wait_ms} ms, watching {shown}: {have}, no error; it "
        "reads again when more bytes are readable, on an error or at the timeout"
    )
    return None, ("decision", "F24", text, facts)
