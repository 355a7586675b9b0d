"""A streams group's topology: the topics that each subtopology reads and writes, and their validation."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import TOPOLOGY_ENTRIES_MAX
from barnabas.metadata.topic_names import validate_topic_name
from barnabas.replica.produce import INTERNAL_TOPICS


class InternalTopic(NamedTuple):
    """A repartition or changelog topic. 0 leaves the partitions or the replication factor to the broker."""

    name: str
    partitions: int
    replication_factor: int
    configs: tuple[tuple[str, str], ...]

    def message(self, topic_info: Callable[..., Any], pair: Callable[..., Any]) -> Any:
        return topic_info(
            name=self.name,
            partitions=self.partitions,
            replication_factor=self.replication_factor,
            topic_configs=[pair(key=key, value=value) for key, value in self.configs],
        )


class CopartitionGroup(NamedTuple):
    """Topics that need the same number of partitions, as indexes into their subtopology's lists."""

    sources: tuple[int, ...]
    regexes: tuple[int, ...]
    repartition_sources: tuple[int, ...]


class Subtopology(NamedTuple):
    subtopology_id: str
    sources: tuple[str, ...]
    repartition_sources: tuple[InternalTopic, ...]
    repartition_sinks: tuple[str, ...]
    changelogs: tuple[InternalTopic, ...]
    copartition_groups: tuple[CopartitionGroup, ...]

    @property
    def inputs(self) -> list[str]:
        return [*self.sources, *(topic.name for topic in self.repartition_sources)]


@dataclass(frozen=True, slots=True)
class Topology:
    """Subtopologies by id.

    Attributes:
        readers: input topic -> the id of the subtopology that reads it.
        required_topics: inputs and changelogs, whose metadata the group watches.
    """

    epoch: int
    subtopologies: dict[str, Subtopology]
    readers: dict[str, str] = field(compare=False)
    required_topics: frozenset[str] = field(compare=False)

    @classmethod
    def of(cls, message: Any) -> Topology:
        """Read the topology of a heartbeat or of a record (type 23)."""
        parts = {
            part.subtopology_id: Subtopology(
                part.subtopology_id,
                tuple(part.source_topics),
                _internal_topics(part.repartition_source_topics),
                tuple(part.repartition_sink_topics),
                _internal_topics(part.state_changelog_topics),
                tuple(
                    CopartitionGroup(
                        tuple(one.source_topics),
                        tuple(one.source_topic_regex),
                        tuple(one.repartition_source_topics),
                    )
                    for one in part.copartition_groups
                ),
            )
            for part in message.subtopologies
        }
        readers = {topic: name for name, part in parts.items() for topic in part.inputs}
        changelogs = (topic.name for part in parts.values() for topic in part.changelogs)
        return cls(message.epoch, parts, readers, frozenset((*readers, *changelogs)))


def _internal_topics(topics: Iterable[Any]) -> tuple[InternalTopic, ...]:
    return tuple(
        InternalTopic(
            topic.name,
            topic.partitions,
            topic.replication_factor,
            tuple((config.key, config.value) for config in topic.topic_configs),
        )
        for topic in topics
    )


def topic_names(message: Any) -> list[str]:
    """Return the distinct topics in the topology of a heartbeat or of a describe response."""
    names: list[str] = []
    for part in message.subtopologies:
        names += (*part.source_topics, *part.repartition_sink_topics)
        names += [topic.name for topic in (*part.repartition_source_topics, *part.state_changelog_topics)]
    return list(dict.fromkeys(names))


def invalid_topology(message: str) -> ApiError:
    return ApiError(ErrorCode.STREAMS_INVALID_TOPOLOGY, message)


def check_topic_name(name: str) -> None:
    """Raise STREAMS_INVALID_TOPOLOGY for a topic that no topology may name."""
    if name in INTERNAL_TOPICS:
        raise invalid_topology(f"A topology cannot use the broker's own topic {name}.")
    try:
        validate_topic_name(name)
    except ApiError as error:
        raise invalid_topology(str(error.message)[:1000]) from None


def check_topology(message: Any) -> None:
    """Raise STREAMS_INVALID_TOPOLOGY if a heartbeat's topology is malformed, whatever topics exist."""
    if sum(map(entry_count, message.subtopologies)) > TOPOLOGY_ENTRIES_MAX:
        raise invalid_topology(f"The topology has more than {TOPOLOGY_ENTRIES_MAX} entries.")
    if message.epoch < 0:
        raise invalid_topology("The topology epoch is negative.")
    if len({part.subtopology_id for part in message.subtopologies}) < len(message.subtopologies):
        raise invalid_topology("Two subtopologies have the same id.")
    for part in message.subtopologies:
        for topic in part.state_changelog_topics:
            if topic.partitions:
                raise invalid_topology(f"Changelog topic {topic.name} cannot set its number of partitions.")
        for topic in part.repartition_source_topics:
            if topic.partitions < 0:
                raise invalid_topology(f"Repartition topic {topic.name} has a negative number of partitions.")
        for one in part.copartition_groups:
            for indexes, topics in (
                (one.source_topics, part.source_topics),
                (one.repartition_source_topics, part.repartition_source_topics),
            ):
                if not all(0 <= index < len(topics) for index in indexes):
                    raise invalid_topology("A copartition group refers to a topic that is not listed.")


def entry_count(part: Any) -> int:
    count = 1 + len(part.source_topics) + len(part.repartition_sink_topics)
    for topic in (*part.repartition_source_topics, *part.state_changelog_topics):
        count += 1 + len(topic.topic_configs)
    for one in part.copartition_groups:
        count += 1 + len(one.source_topics) + len(one.source_topic_regex) + len(one.repartition_source_topics)
    return count
