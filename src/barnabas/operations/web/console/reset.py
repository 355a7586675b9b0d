"""The preview of an offset reset, and its application."""

import re
from collections.abc import Iterator, Mapping, Sequence

from barnabas.client import groups
from barnabas.client.admin import EARLIEST, offsets_at
from barnabas.client.cluster import Cluster, PartitionInfo
from barnabas.client.errors import ConnectionLostError
from barnabas.client.groups import GroupInfo, TopicPartition
from barnabas.client.offset_reset import current_offsets, reset_offsets
from barnabas.operations.diagnosis.overview import topics_read_by
from barnabas.operations.diagnosis.sessions import session_notice
from barnabas.operations.web.console.groups import known_partitions
from barnabas.operations.web.console.offsets import Offsets, seek
from barnabas.operations.web.console.previews import Fact, show, topic_fact
from barnabas.operations.web.console.visit import InputError, Row, Visit, integer, url

Committed = Mapping[TopicPartition, int | None]


def _group(visit: Visit) -> tuple[GroupInfo, Committed]:
    info = groups.describe_group(visit.cluster, visit.text("group"))
    return info, current_offsets(visit.cluster, info.group_id, is_share=info.kind == "share")


def _refusal(cluster: Cluster, info: GroupInfo) -> str:
    if not info.is_active:
        return ""
    return f"The group has members. Stop them before resetting its offsets. {session_notice(cluster, info)}"


def _chosen_partitions(visit: Visit, old: Committed) -> list[PartitionInfo]:
    """Return what the parameters `topic` and `partitions` select of the group's topics."""
    cluster, typed = visit.cluster, re.findall(r"[^,\s]+", visit.text("partitions"))
    if name := visit.text("topic").strip():
        names = {name}
    else:
        names = {one.topic for one in known_partitions(cluster, set(old))}
        names |= topics_read_by(cluster, visit.text("group"))
    if typed and len(names) > 1:
        raise InputError("The group reads several topics. Enter the topic of these partitions.")
    if not typed:
        return [one for name in names for one in cluster.topic(name).partitions]
    numbers = {integer(text, "A partition") for text in typed}
    return [cluster.leader_of(name, number) for name in names for number in numbers]


def preview(visit: Visit) -> Row:
    cluster, (info, old) = visit.cluster, _group(visit)
    refusal = _refusal(cluster, info)
    if not visit.text("position") and not visit.text("at"):
        return {"refusal": refusal, "changes": None}
    partitions = _chosen_partitions(visit, old)
    position = visit.choice("position", "earliest", "latest", "offset", "time")
    spans = seek(cluster, partitions, position, visit.text("at"))
    if len(spans) < len(partitions):
        raise ConnectionLostError("Some partitions are unavailable, so their new offsets are unknown.")
    new = {key: span.start for key, span in spans.items()}
    starts = offsets_at(cluster, partitions, EARLIEST)
    moves = {key: _move(old.get(key), new[key], starts.get(key, 0)) for key in new}
    if visit.text("skip") and any(move is not None and move <= 0 for move in moves.values()):
        raise InputError("The group is already past that record, so there is nothing to skip.")
    rows = [
        {
            "topic": key[0],
            "partition": key[1],
            "old": old.get(key),
            "new": new[key],
            "move": moves[key],
            "lag": len(span),
        }
        for key, span in spans.items()
    ]
    show(visit, _facts(cluster, info, old, new, lost=[]))
    return {
        "refusal": refusal,
        "changes": visit.table("changes", rows, "topic"),
        "skipped": sum(move for move in moves.values() if move and move > 0),
        "repeated": -sum(move for move in moves.values() if move and move < 0),
        "uncommitted": sum(move is None for move in moves.values()),
        "plan": " ".join(f"{name}:{number}:{offset}" for (name, number), offset in new.items()),
    }


def _move(old: int | None, new: int, log_start: int) -> int | None:
    """Return how many offsets that the log still holds are skipped, or read again if it is negative."""
    return None if old is None else new - max(old, log_start)


def _planned(visit: Visit) -> Offsets:
    entries = [entry.split(":") for entry in visit.form.get("plan", "").split()]
    if {len(entry) for entry in entries} != {3}:
        raise InputError("Preview the reset first.")
    return {
        (name, integer(number, "A partition")): integer(offset, "An offset", bits=64)
        for name, number, offset in entries
    }


def _facts(
    cluster: Cluster, info: GroupInfo, old: Committed, new: Offsets, lost: Sequence[TopicPartition]
) -> Iterator[Fact]:
    for name in sorted({name for name, _ in new}):
        yield topic_fact(cluster.topic(name))
    yield Fact("The group's offsets have changed", (info.kind, [(key, old.get(key)) for key in sorted(new)]))
    yield Fact("A new offset was deleted from its log, or became unavailable,", lost)


def facts(visit: Visit) -> Iterator[Fact]:
    """Only the previewed partitions count, and a log may have grown."""
    cluster, new, (info, old) = visit.cluster, _planned(visit), _group(visit)
    if refusal := _refusal(cluster, info):
        raise InputError(refusal)
    partitions = known_partitions(cluster, set(new))
    starts, ends = offsets_at(cluster, partitions, EARLIEST), offsets_at(cluster, partitions)
    lost = [key for key, at in new.items() if key not in starts or not starts[key] <= at <= ends.get(key, -1)]
    return _facts(cluster, info, old, new, lost)


def apply(visit: Visit) -> str:
    info, new = groups.describe_group(visit.cluster, visit.text("group")), _planned(visit)
    reset_offsets(visit.cluster, info.group_id, new, is_share=info.kind == "share")
    return url("/group", group=info.group_id, reset=len(new))
