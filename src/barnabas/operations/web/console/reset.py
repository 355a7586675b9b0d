"""The preview of an offset reset, and its application."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import reduce

from barnabas.client import groups, share_groups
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
from barnabas.operations.web.console.reset_effect import Count, Effect, effect_of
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


def _finished(
    cluster: Cluster, info: GroupInfo, partitions: Sequence[PartitionInfo]
) -> dict[TopicPartition, Count]:
    """Return how many offsets a share group has finished from its start offset on, in each partition.

    Its lag counts up to the partition's end at some moment between the two requests for that end.
    """
    if info.kind != "share":
        return {}
    before = offsets_at(cluster, partitions)
    shares = share_groups.share_offsets(cluster, info.group_id)
    found = {}
    for key, end in offsets_at(cluster, partitions).items():
        start, lag = shares.get(key, (None, None))
        if start is not None:
            least = 0 if lag is None else before.get(key, 0) - start - lag
            found[key] = Count(max(0, least), max(0, end - start - (lag or 0)))
    return found


def _total(counts: Iterable[Count]) -> Count:
    return reduce(Count.plus, counts, Count())


def _check_skip(old: Committed, new: Offsets, starts: Offsets, unstable: Sequence[str]) -> None:
    if any(
        (offset := old.get(key)) is not None and max(offset, starts.get(key, 0)) >= new[key] for key in new
    ):
        raise InputError("The group is already past that record, so there is nothing to skip.")
    if unstable:
        raise InputError(
            f"That record is not skipped while a transaction in {unstable[0]} is open, because the group "
            "could lose a part of it. Wait until the transaction commits or aborts."
        )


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
    stable, finished = offsets_at(cluster, partitions, committed=True), _finished(cluster, info, partitions)
    unstable = [
        f"{key[0]}-{key[1]}" for key in new if new[key] > max(stable.get(key, new[key]), old.get(key) or 0)
    ]
    if visit.text("skip"):
        _check_skip(old, new, starts, unstable)
    effects = {
        key: effect_of(offset, new[key], range(starts.get(key, 0), span.stop), finished.get(key, Count()))
        for key, span in spans.items()
        if (offset := old.get(key)) is not None
    }
    rows = [
        {
            "topic": key[0],
            "partition": key[1],
            "old": old.get(key),
            "new": new[key],
            "effect": effects.get(key),
            "move": effects[key].skipped.most - effects[key].repeated.most if key in effects else None,
            "lag": len(span),
        }
        for key, span in spans.items()
    ]
    show(visit, _facts(cluster, info, old, new, lost=[], has_read_on=False))
    return {
        "refusal": refusal,
        "changes": visit.table("changes", rows, "topic"),
        "effect": reduce(Effect.plus, effects.values(), Effect()),
        "uncommitted": len(new) - len(effects),
        "unstable": unstable,
        "finished": _total(finished.values()).most,
        "plan": " ".join(f"{name}:{number}:{offset}" for (name, number), offset in new.items()),
    }


def _planned(visit: Visit) -> Offsets:
    entries = [entry.split(":") for entry in visit.form.get("plan", "").split()]
    if {len(entry) for entry in entries} != {3}:
        raise InputError("Preview the reset first.")
    return {
        (name, integer(number, "A partition")): integer(offset, "An offset", bits=64)
        for name, number, offset in entries
    }


def _facts(
    cluster: Cluster,
    info: GroupInfo,
    old: Committed,
    new: Offsets,
    lost: Sequence[TopicPartition],
    *,
    has_read_on: bool,
) -> Iterator[Fact]:
    for name in sorted({name for name, _ in new}):
        yield topic_fact(cluster.topic(name))
    yield Fact("The group's offsets have changed", (info.kind, [(key, old.get(key)) for key in sorted(new)]))
    yield Fact("The group has finished more records", has_read_on)
    yield Fact("A new offset was deleted from its log, or became unavailable,", lost)


def facts(visit: Visit) -> Iterator[Fact]:
    """Only the previewed partitions count, and a log may have grown."""
    cluster, new, (info, old) = visit.cluster, _planned(visit), _group(visit)
    if refusal := _refusal(cluster, info):
        raise InputError(refusal)
    partitions = known_partitions(cluster, set(new))
    starts, ends = offsets_at(cluster, partitions, EARLIEST), offsets_at(cluster, partitions)
    lost = [key for key, at in new.items() if key not in starts or not starts[key] <= at <= ends.get(key, -1)]
    has_read_on = _total(_finished(cluster, info, partitions).values()).least > visit.number(
        "finished", bits=64
    )
    return _facts(cluster, info, old, new, lost, has_read_on=has_read_on)


def apply(visit: Visit) -> str:
    info, new = groups.describe_group(visit.cluster, visit.text("group")), _planned(visit)
    reset_offsets(visit.cluster, info.group_id, new, is_share=info.kind == "share")
    return url("/group", group=info.group_id, reset=len(new))
