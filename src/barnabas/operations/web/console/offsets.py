"""Offsets and sizes of many partitions. Unavailable ones are left out, so pages work during an outage."""

import re
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress

from barnabas.base.config_values import ungrouped
from barnabas.base.time_text import doubt_about, is_plausible_ms, parse_time_ms
from barnabas.client.admin import EARLIEST, offsets_at
from barnabas.client.cluster import Cluster, PartitionInfo
from barnabas.client.errors import ConnectionLostError
from barnabas.client.groups import TopicPartition
from barnabas.client.log_dirs import LogDirInfo, describe_log_dirs
from barnabas.client.selection import Selection
from barnabas.operations.web.console.visit import InputError, Visit, integer

Offsets = dict[TopicPartition, int]


def seek(
    cluster: Cluster, partitions: Sequence[PartitionInfo], to: str, at: str, *, committed: bool = False
) -> dict[TopicPartition, range]:
    """Return each partition's offset range up to its end, from earliest, latest, or offset or time `at`."""
    if at and to not in ("offset", "time"):
        raise InputError("Choose Offset or Time as the position, or clear the field beside it.")
    starts, ends = (
        offsets_at(cluster, partitions, EARLIEST),
        offsets_at(cluster, partitions, committed=committed),
    )
    if to == "offset":
        wanted = dict.fromkeys(ends, offset_of(at))
    elif to == "time":
        wanted = offsets_at(cluster, partitions, timestamp_ms(at))
    else:
        wanted = starts if to == "earliest" else ends
    return {
        key: range(ends[key] if wanted[key] < 0 else min(max(wanted[key], starts[key]), ends[key]), ends[key])
        for key in sorted(starts.keys() & ends.keys() & wanted.keys())
    }


def offset_of(text: str) -> int:
    return integer(text, "The offset", bits=64)


def bound_kind(text: str, position: str = "") -> str:
    """Return whether a field that takes either holds an "offset" or a "time".

    A number is what the `position` says. Without one, it is an offset unless it is a time of this century.
    """
    if not re.fullmatch(r"-?\d+", number := ungrouped(text)):
        return "time"
    if position in ("offset", "time"):
        return position
    return "time" if len(number) < 20 and is_plausible_ms(int(number)) else "offset"


def selection(visit: Visit) -> Selection:
    """Return what the parameters `partition`, `from` and `before` select."""
    bounds = {}
    for name in ("from", "before"):
        if bound_kind(text := visit.text(name).strip()) == "offset":
            bounds[f"{name}_offset"] = integer(text, "An offset", bits=64)
        elif text:
            bounds[f"{name}_time_ms"] = timestamp_ms(text)
    return Selection(partitions=[visit.number("partition")] if visit.text("partition") else [], **bounds)


def plan_text(spans: Mapping[int, range]) -> str:
    """Return the form field with which a preview passes its offsets to `planned`."""
    return " ".join(f"{partition}:{one.start}:{one.stop}" for partition, one in spans.items() if one)


def planned(visit: Visit) -> dict[int, range]:
    entries = [entry.split(":") for entry in visit.form.get("plan", "").split()]
    if {len(entry) for entry in entries} != {3}:
        raise InputError("Open the preview first.")
    numbers = ([integer(one, "The preview", bits=64) for one in entry] for entry in entries)
    return {partition: range(start, stop) for partition, start, stop in numbers}


def timestamp_ms(text: str, warn: Callable[[str], None] | None = None) -> int:
    """Parse a time field, or raise InputError. Without `warn`, a doubtful number is refused."""
    if doubt := doubt_about(text := ungrouped(text)):
        if warn is None:
            raise InputError(f"{doubt}.")
        warn(f"{doubt}.")
    with suppress(ValueError):
        if (found := parse_time_ms(text, time.time_ns() // 1_000_000)) >= 0:
            return found
    raise InputError(
        "The time must look like 2026-01-31 14:30 (UTC), be a duration before now such as 10m or PT10M, "
        "or be milliseconds since 1970."
    )


def log_dirs(visit: Visit, brokers: Collection[int] | None = None) -> list[LogDirInfo]:
    """Return the log directories of those that respond; none without Describe on the cluster."""
    found: list[LogDirInfo] = []
    for broker in visit.cluster.broker_ids() if visit.may_inspect else ():
        if brokers is None or broker in brokers:
            with suppress(ConnectionLostError):
                found += describe_log_dirs(visit.cluster, [broker])
    return found
