"""Seeded random scenarios for streams groups, on both brokers at once; see `at_random.py`.

Apache Kafka's assignor breaks ties by the order of hash tables and heaps. Ours agrees on ties if there
are two processes of two members each, with ids whose hash order is their sorted order.
"""

from __future__ import annotations

import random
import re
from collections.abc import Sequence
from typing import Any

from barnabas.protocol import messages as m
from harness.streams import ROLES, VERSION, StreamsMember, subtopology, task_ids, task_set, topology
from tests.scenarios.groups.at_random import TOPICS, ComparedBroker, Difference

PROCESSES = {"a": "B", "b": "B", "c": "C", "d": "C", "e": "C"}
INSTANCES = {"d": "i1", "e": "i1"}
INTERNAL = {f"internal-{count}-{letter}": count for count in (1, 3, 6) for letter in "ab"}
"""These exist, so that no broker is ahead of the other in creating topics."""

_COMPARED_DETAILS = (1, 2)
"""The statuses for missing source topics and wrong partition counts, which Kafka Streams throws."""


class StreamsConversation:
    def __init__(self, brokers: Sequence[ComparedBroker], seed: int) -> None:
        self._brokers = brokers
        self._draw = random.Random(seed)
        self.group = f"streams-{seed}"
        self._topology = self._draw_topology()
        self._members = {
            name: StreamsMember(self.group, name, self._topology, INSTANCES.get(name), process_id=process)
            for name, process in PROCESSES.items()
        }
        self._difference: Difference | None = None

    def _draw_topology(self) -> Any:
        draw, sizes = self._draw, {"one": 1, "three": 3, "six": 6}
        first, second = draw.sample(TOPICS, 2)
        count = sizes[first] if draw.randrange(10) else 3
        words, counts = f"internal-{count}-a", f"internal-{count}-b"
        parts = [
            subtopology("0", [first], writes=[words]),
            subtopology("1", reads={words: draw.choice((0, 0, count))}, changelogs=[counts]),
        ]
        match draw.randrange(12):
            case 0:
                parts.append(subtopology("2", ["absent", second]))
            case 1:
                parts[0] = subtopology("0", [first, second], writes=[words], copartitioned=True)
            case 2 | 3:
                reads = {f"internal-{sizes[second]}-a": draw.choice((0, 0, 3))}
                parts = [subtopology("0", [first], writes=[*reads])]
                parts.append(subtopology("1", [second], reads=reads, copartitioned=True))
            case 4:
                parts = [subtopology("0", ["one", "six"], changelogs=["internal-6-a"])]
            case 5 | 6 | 7:
                parts.append(subtopology("2", [second], changelogs=[second]))
        return topology(*parts, epoch=1)

    def run(self, turns: int) -> Difference | None:
        """Run this many steps; return the first difference."""
        acts = [self._beat] * 10 + [self._misbehave, self._change, self._leave, self._describe, self._commit]
        for _ in range(turns):
            self._draw.choice(acts)(self._members[self._draw.choice(sorted(PROCESSES))])
            if self._difference is not None:
                break
        return self._difference

    def _ask(self, request: Any, version: int) -> Any:
        answers: list[Any] = [broker.client.exchange(version, request) for broker in self._brokers]
        for answer in answers:
            for one in getattr(answer, "groups", [answer]):
                if getattr(one, "error_message", None):
                    one.error_message = None
            for status in getattr(answer, "status", None) or ():
                if status.status_code not in _COMPARED_DETAILS:
                    status.status_detail = ""
                # Which of several wrong topics is named first depends on hash order.
                status.status_detail = re.sub(r"^(Existing topic) \S+", r"\1", status.status_detail)
        if getattr(request, "active_tasks", None) is not None and answers[0].active_tasks is None:
            # A documented difference: we repeat an assignment that differs from the reported tasks.
            reported, repeated = (
                [task_set(getattr(one, role) or ()) for role in ROLES] for one in (request, answers[1])
            )
            if reported != repeated:
                answers[1].active_tasks = answers[1].standby_tasks = answers[1].warmup_tasks = None
        theirs, ours = (broker.plain(answer) for broker, answer in zip(self._brokers, answers, strict=True))
        if theirs != ours and self._difference is None:
            self._difference = Difference(f"v{version} {self._brokers[0].plain(request)}", theirs, ours)
        return answers[1]

    def _beat(self, member: StreamsMember) -> None:
        member.adopt(self._ask(member.request(), self._draw.choice((0, VERSION))))

    def _misbehave(self, member: StreamsMember) -> None:
        choices: list[dict[str, Any]] = [
            {"member_epoch": member.epoch + 1},
            {"member_epoch": max(1, member.epoch - 1)},
            {"member_epoch": 0},
            {"member_epoch": 0, "topology": topology(*self._topology.subtopologies, epoch=0)},
            {"member_epoch": -3},
            dict.fromkeys(("active_tasks", "standby_tasks", "warmup_tasks")),
            {"active_tasks": task_ids([("0", 0)]), "standby_tasks": task_ids([("1", 7)]), "warmup_tasks": []},
            {"active_tasks": task_ids([("0", 0)]), "standby_tasks": [], "warmup_tasks": []},
        ]
        member.beat(self._ask, **self._draw.choice(choices))

    def _change(self, member: StreamsMember) -> None:
        draw = self._draw
        offsets = [
            m.StreamsGroupHeartbeatRequestTaskOffset(
                subtopology_id="0", partition=n, offset=draw.randrange(9)
            )
            for n in draw.sample(range(6), 2)
        ]
        choices: list[dict[str, Any]] = [
            {"rack_id": draw.choice(("r1", "r2"))},
            {"rebalance_timeout_ms": draw.choice((60_000, 70_000))},
            {"client_tags": [m.StreamsGroupHeartbeatRequestKeyValue(key="zone", value=draw.choice("xy"))]},
            {"task_offsets": offsets},
            {"task_end_offsets": offsets},
            {"shutdown_application": draw.randrange(3) == 0},
        ]
        if self.has_endpoints:
            endpoint = m.StreamsGroupHeartbeatRequestEndpoint(host=member.member_id, port=draw.randrange(2))
            choices += [{"user_endpoint": endpoint}] * 4
        member.beat(self._ask, **draw.choice(choices))

    @property
    def has_endpoints(self) -> bool:
        """Apache Kafka fails a heartbeat that needs endpoints while topics are missing or unusable."""
        return any(member.active for member in self._members.values())

    def _leave(self, member: StreamsMember) -> None:
        member.beat(self._ask, member_epoch=self._draw.choice((-1, -2, -2)) if member.instance_id else -1)

    def _describe(self, _: StreamsMember) -> None:
        # Kafka shows the partitions of internal topics only after some later write to the same shard.
        one = m.OffsetCommitRequestOffsetCommitRequestPartition()
        topic = m.OffsetCommitRequestOffsetCommitRequestTopic(name="one", partitions=[one])
        self._ask(m.OffsetCommitRequest(group_id="bystander", topics=[topic]), 9)
        request = m.StreamsGroupDescribeRequest(
            group_ids=[self.group], include_authorized_operations=True, include_topology_description=True
        )
        self._ask(request, VERSION)

    def _commit(self, member: StreamsMember) -> None:
        draw = self._draw
        part = draw.choice(self._topology.subtopologies)
        name = draw.choice([*part.source_topics, *(one.name for one in part.repartition_source_topics)])
        one = m.OffsetCommitRequestOffsetCommitRequestPartition(partition_index=draw.randrange(3))
        request = m.OffsetCommitRequest(
            group_id=self.group,
            member_id=member.member_id,
            generation_id_or_member_epoch=member.epoch + draw.choice((0, -1, -1, -2, 1)),
            topics=[m.OffsetCommitRequestOffsetCommitRequestTopic(name=name, partitions=[one])],
        )
        self._ask(request, 9)
