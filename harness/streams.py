"""Streams group members without Kafka Streams: topologies, and a member that adopts what it is told."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from barnabas.base.errors import ErrorCode
from barnabas.protocol import messages as m

VERSION = 1
ROLES = ("active_tasks", "standby_tasks", "warmup_tasks")
RETRIABLE = (
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_COORDINATOR,
)

Task = tuple[str, int]
Ask = Callable[[m.Message, int], Any]


def subtopology(
    name: str,
    sources: Sequence[str] = (),
    *,
    reads: Mapping[str, int] | None = None,
    writes: Sequence[str] = (),
    changelogs: Sequence[str] = (),
    copartitioned: bool = False,
) -> m.StreamsGroupHeartbeatRequestSubtopology:
    """`reads` maps repartition topics to their partitions, or to 0. `copartitioned` covers all inputs."""
    info, reads = m.StreamsGroupHeartbeatRequestTopicInfo, reads or {}
    compact = [m.StreamsGroupHeartbeatRequestKeyValue(key="cleanup.policy", value="compact")]
    group = m.StreamsGroupHeartbeatRequestCopartitionGroup(
        source_topics=list(range(len(sources))), repartition_source_topics=list(range(len(reads)))
    )
    return m.StreamsGroupHeartbeatRequestSubtopology(
        subtopology_id=name,
        source_topics=list(sources),
        repartition_source_topics=[info(name=topic, partitions=count) for topic, count in reads.items()],
        repartition_sink_topics=list(writes),
        state_changelog_topics=[info(name=topic, topic_configs=compact) for topic in changelogs],
        copartition_groups=[group] if copartitioned else [],
    )


def topology(
    *parts: m.StreamsGroupHeartbeatRequestSubtopology, epoch: int = 0
) -> m.StreamsGroupHeartbeatRequestTopology:
    return m.StreamsGroupHeartbeatRequestTopology(epoch=epoch, subtopologies=list(parts))


def task_ids(tasks: Iterable[Task]) -> list[m.StreamsGroupHeartbeatRequestTaskIds]:
    grouped: dict[str, list[int]] = {}
    for name, number in sorted(tasks):
        grouped.setdefault(name, []).append(number)
    return [
        m.StreamsGroupHeartbeatRequestTaskIds(subtopology_id=name, partitions=numbers)
        for name, numbers in grouped.items()
    ]


def task_set(entries: Iterable[Any]) -> set[Task]:
    return {(entry.subtopology_id, number) for entry in entries for number in entry.partitions}


class StreamsMember:
    """One stream thread. Like the real client, it reports its tasks only after they changed.

    Args:
        joining: further fields of its first heartbeat, such as `process_id`.
    """

    def __init__(
        self, group_id: str, member_id: str, graph: Any, instance_id: str | None = None, **joining: Any
    ) -> None:
        self.group_id, self.member_id, self.instance_id = group_id, member_id, instance_id
        self.joining = {"topology": graph, "process_id": member_id, "rebalance_timeout_ms": 60_000} | joining
        self.epoch = self.endpoints_epoch = 0
        self.active: set[Task] = set()
        self.standby: set[Task] = set()
        self.must_report = True

    def request(self, **fields: Any) -> m.StreamsGroupHeartbeatRequest:
        """Return its next heartbeat, with `fields` overriding."""
        values: dict[str, Any] = {
            "group_id": self.group_id,
            "member_id": self.member_id,
            "member_epoch": self.epoch,
            "instance_id": self.instance_id,
            "endpoint_information_epoch": self.endpoints_epoch,
        }
        if fields.get("member_epoch", self.epoch) == 0:
            values |= self.joining | {role: [] for role in ROLES}
        elif self.must_report:
            values |= zip(ROLES, (task_ids(self.active), task_ids(self.standby), []), strict=True)
        return m.StreamsGroupHeartbeatRequest(**(values | fields))

    def adopt(self, response: Any) -> None:
        """Take over a successful response's epochs and tasks; after a leave or a fencing, start afresh."""
        lost = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH)
        self.must_report = bool(response.error_code) or response.active_tasks is not None
        if response.error_code in lost or response.member_epoch < 0:
            self.epoch, self.active, self.standby = 0, set(), set()
        elif not response.error_code:
            self.epoch, self.endpoints_epoch = response.member_epoch, response.endpoint_information_epoch
            if response.active_tasks is not None:
                self.active, self.standby = task_set(response.active_tasks), task_set(response.standby_tasks)

    def beat(self, ask: Ask, **fields: Any) -> Any:
        response = ask(self.request(**fields), VERSION)
        self.adopt(response)
        return response


def round_is_quiet(ask: Ask, members: Sequence[StreamsMember]) -> bool:
    """Let each member heartbeat once; return whether all are at one epoch and none was told anything."""
    responses = [member.beat(ask) for member in members]
    for response in responses:
        assert response.error_code in (0, *RETRIABLE), response
    return len({member.epoch for member in members}) == 1 and not any(
        one.error_code or one.status or one.active_tasks is not None for one in responses
    )


def describe(ask: Ask, group_id: str, **fields: Any) -> Any:
    return ask(m.StreamsGroupDescribeRequest(group_ids=[group_id], **fields), VERSION).groups[0]
