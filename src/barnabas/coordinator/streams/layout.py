"""Fits a topology to the existing topics: the number of tasks, and the partitions of internal topics.

A subtopology has as many tasks as its widest input has partitions. Repartition topics inherit that number
from their writer, unless it is fixed or copartitioning dictates another. Changelogs have one partition per
task. The numbers must equal Apache Kafka's, or a failover to it would find the topics wrongly partitioned.
"""

# Status details worded as Apache Kafka's are compared with its responses in tests/interop.

from __future__ import annotations

import heapq
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from enum import IntEnum

from barnabas.base.limits import STREAMS_INPUTS_MAX, STREAMS_TASKS_MAX
from barnabas.coordinator.streams.topology import InternalTopic, Subtopology, Topology, invalid_topology
from barnabas.metadata.image_types import TopicImage

_TOPICS_SHOWN = 3


class Status(IntEnum):
    """The status codes of a heartbeat response."""

    STALE_TOPOLOGY = 0
    MISSING_SOURCE_TOPICS = 1
    INCORRECTLY_PARTITIONED_TOPICS = 2
    MISSING_INTERNAL_TOPICS = 3
    SHUTDOWN_APPLICATION = 4
    ASSIGNMENT_DELAYED = 5
    MISSING_CLIENT_TAGS = 6


@dataclass(frozen=True, slots=True, kw_only=True)
class Layout:
    """A topology's sizes for one state of the topics.

    Attributes:
        metadata_hash: of that state.
        problem: why no tasks can be assigned; None if the group is ready.
        task_counts: by subtopology id.
        partitions: of each internal topic.
        missing: the internal topics to create.
    """

    metadata_hash: int
    problem: tuple[Status, str] | None = None
    task_counts: Mapping[str, int] = field(default_factory=dict)
    partitions: Mapping[str, int] = field(default_factory=dict)
    missing: tuple[InternalTopic, ...] = ()


class _PartitionCountError(Exception):
    """Topics have numbers of partitions that the topology cannot use."""


def lay_out(topology: Topology, topics: Mapping[str, TopicImage], metadata_hash: int) -> Layout:
    """Return the topology's layout over the existing topics.

    Raises:
        ApiError: STREAMS_INVALID_TOPOLOGY, if no topics could ever fit it.
    """
    # Kafka Streams numbers its subtopologies, and the order can decide a repartition topic's partitions.
    parts = [topology.subtopologies[name] for name in sorted(topology.subtopologies, key=_numerically)]
    existing = {name: len(topics[name].partitions) for name in topology.required_topics if name in topics}
    if absent := {name for part in parts for name in part.sources if name not in existing}:
        problem = Status.MISSING_SOURCE_TOPICS, f"Source topics {_some(absent)} are missing."
        return Layout(metadata_hash=metadata_hash, problem=problem)
    try:
        task_counts, internal = _sizes(parts, existing)
    except _PartitionCountError as error:
        problem = Status.INCORRECTLY_PARTITIONED_TOPICS, str(error)
        return Layout(metadata_hash=metadata_hash, problem=problem)
    missing = {name: topic for name, topic in internal.items() if name not in existing}
    problem = Status.MISSING_INTERNAL_TOPICS, f"Internal topics are missing: {_some(missing)}"
    return Layout(
        metadata_hash=metadata_hash,
        problem=problem if missing else None,
        task_counts=task_counts,
        partitions={name: topic.partitions for name, topic in internal.items()},
        missing=tuple(missing.values()),
    )


def _sizes(
    parts: list[Subtopology], existing: Mapping[str, int]
) -> tuple[dict[str, int], dict[str, InternalTopic]]:
    """Return the task count by subtopology id, and the internal topics with their partitions, by name."""
    fixed = {one.name: one.partitions for part in parts for one in part.repartition_sources if one.partitions}
    decided = _inherited_counts(parts, existing, fixed)
    _copartition(parts, existing, fixed, decided)
    counts = decided | dict(existing)
    task_counts: dict[str, int] = {}
    internal: dict[str, InternalTopic] = {}
    for part in parts:
        if not part.inputs:
            raise invalid_topology(f"Subtopology {part.subtopology_id[:100]} reads no topic.")
        tasks = task_counts[part.subtopology_id] = max(counts[name] for name in part.inputs)
        internal |= {one.name: one._replace(partitions=decided[one.name]) for one in part.repartition_sources}
        internal |= {one.name: one._replace(partitions=tasks) for one in part.changelogs}
    for name, topic in internal.items():
        if existing.get(name, topic.partitions) != topic.partitions:
            raise _PartitionCountError(
                f"Existing topic {name} has different number of partitions: "
                f"expected {topic.partitions}, found {existing[name]}"
            )
    if (total := sum(task_counts.values())) > STREAMS_TASKS_MAX:
        raise _PartitionCountError(f"The topology has {total} tasks; the limit is {STREAMS_TASKS_MAX}.")
    total = sum(task_counts[part.subtopology_id] * len(part.inputs) for part in parts)
    if total > STREAMS_INPUTS_MAX:
        raise _PartitionCountError(f"The tasks have {total} inputs; the limit is {STREAMS_INPUTS_MAX}.")
    return task_counts, internal


def _inherited_counts(
    parts: list[Subtopology], existing: Mapping[str, int], fixed: Mapping[str, int]
) -> dict[str, int]:
    """Return the partitions of each repartition topic before copartitioning.

    The subtopologies are visited in rounds. Once one knows the size of any input, it passes the largest that
    it knows on to its sinks. The queue of (round, position) skips the visits that would find nothing.
    """
    counts = dict(fixed)
    readers: dict[str, list[int]] = {}
    for position, part in enumerate(parts):
        for topic in part.repartition_sources:
            readers.setdefault(topic.name, []).append(position)
    queue = [(0, position) for position in range(len(parts))]
    done = set()
    while queue:
        round_number, position = heapq.heappop(queue)
        if position in done:
            continue
        part = parts[position]
        known = [existing[name] for name in part.sources]
        known += [counts[topic.name] for topic in part.repartition_sources if topic.name in counts]
        if not known:
            continue
        done.add(position)
        widest = max(known)
        for sink in part.repartition_sinks:
            if sink not in counts:
                counts[sink] = widest
                for reader in readers.get(sink, ()):
                    heapq.heappush(queue, (round_number + (reader <= position), reader))
    for name in (*readers, *(sink for part in parts for sink in part.repartition_sinks)):
        if name not in counts:
            raise invalid_topology(
                f"The number of partitions of repartition topic {name} cannot be derived: "
                "no subtopology writes it, or its writers form a loop."
            )
    return counts


def _copartition(
    parts: list[Subtopology], existing: Mapping[str, int], fixed: Mapping[str, int], decided: dict[str, int]
) -> None:
    """Give the repartition topics of each copartition group a common number of partitions in `decided`."""
    repartitioned = {topic.name for part in parts for topic in part.repartition_sources}
    # As in Apache Kafka, a group without a source topic follows every fixed topic, not only its own.
    fixed_counts = {existing.get(name, count) for name, count in fixed.items()}
    for part in parts:
        for group in part.copartition_groups:
            names = [part.sources[index] for index in group.sources]
            names += [part.repartition_sources[index].name for index in group.repartition_sources]
            own = {name: existing.get(name) or decided[name] for name in names if name in repartitioned}
            sources = {name: existing[name] for name in names if name not in own}
            if not names:
                continue
            wanted = set(sources.values()) or fixed_counts or {max(own.values())}
            if len(wanted) > 1:
                listed = ", ".join(
                    f"{name}={count}" for name, count in sorted((sources or own).items())[:100]
                )
                raise _PartitionCountError(
                    f"Following topics do not have the same number of partitions: [{{{listed}}}]"
                )
            (common,) = wanted
            for name, count in own.items():
                if name in fixed and count != common:
                    raise _PartitionCountError(
                        f"Number of partitions [{count}] of repartition topic [{name}] "
                        f"doesn't match number of partitions [{common}] of the source topic."
                    )
                decided[name] = fixed.get(name, common)


def _numerically(name: str) -> tuple[int, str]:
    return len(name), name


def _some(names: Collection[str]) -> str:
    more = len(names) - _TOPICS_SHOWN
    return ", ".join(sorted(names)[:_TOPICS_SHOWN]) + (f" and {more} additional topics" if more > 0 else "")
