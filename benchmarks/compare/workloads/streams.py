"""Rebalances of a streams group (KIP-1071)."""

import time
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

from barnabas.protocol import messages as m
from benchmarks.compare.brokers import Broker
from benchmarks.compare.comparison import Measure, Workload
from benchmarks.compare.results import Figures
from benchmarks.compare.topics import set_config, temporary_topic, wait_for_success
from benchmarks.compare.workloads.coordinators import IDLE_RUNS, repeat
from benchmarks.operations import new_group
from benchmarks.traffic import BenchmarkError
from harness.streams import StreamsMember, round_is_quiet, subtopology, topology

MEMBERS, THREADS, TASKS = 50, 2, 500
_ROUNDS_MAX = 100


@contextmanager
def rebalances(broker: Broker, *, replaced: int, has_endpoints: bool = False) -> Iterator[Measure]:
    with temporary_topic(broker, TASKS) as topic:
        group, round_trips_s = new_group(topic), list[float]()
        for name, value in (
            ("assignment.interval.ms", 0),
            ("initial.rebalance.delay.ms", 0),
            ("num.standby.replicas", 1),
        ):
            set_config(topic, f"streams.{name}", str(value), group)
        wait_for_success(topic.wire, m.OffsetFetchRequest(group_id=group, topics=None))
        graph = topology(subtopology("0", [topic.name], changelogs=[topic.name]))

        def ask(request: m.Message, version: int) -> Any:
            topic.wire.send(request, version)
            began = time.monotonic()
            topic.wire.is_readable(60)
            round_trips_s.append(time.monotonic() - began)
            return topic.wire.receive()

        def new_member(number: int) -> StreamsMember:
            host = f"instance-{number // THREADS}"
            endpoint = m.StreamsGroupHeartbeatRequestEndpoint(host=host, port=80) if has_endpoints else None
            return StreamsMember(group, uuid.uuid4().hex, graph, process_id=host, user_endpoint=endpoint)

        def settle() -> None:
            if not any(round_is_quiet(ask, members) for _ in range(_ROUNDS_MAX)):
                raise BenchmarkError("the group does not settle")
            if {sum(len(one.active) for one in members), sum(len(one.standby) for one in members)} != {TASKS}:
                raise BenchmarkError("a task is not assigned")

        def step() -> int:
            for _ in range(replaced):
                members.pop().beat(ask, member_epoch=-1)
            if members:
                settle()
            members.extend(map(new_member, range(len(members), MEMBERS)))
            settle()
            return 1

        def measure(seconds: float) -> Figures:
            round_trips_s.clear()
            return {**repeat(broker, step, seconds), "longest_ms": 1000 * max(round_trips_s)}

        members = [new_member(number) for number in range(MEMBERS)]
        settle()
        yield measure
        for member in members:  # or they would expire during the next case
            member.beat(ask, member_epoch=-1)


WORKLOAD = Workload(
    title="Streams groups",
    method=f"{MEMBERS} members, {THREADS} per process, share {TASKS} stateful tasks, each with one standby. A"
    " Python client sends their heartbeats in turn until the group has settled, without an assignment"
    " interval or initial delay. The broker is otherwise idle, so it never pauses for longer than the slowest"
    " heartbeat takes.",
    metrics={"unit_cpu_ms": "CPU ms", "longest_ms": "Longest heartbeat, ms"},
    cases={
        "Restart one member": partial(rebalances, replaced=1),
        "Restart one member, all with endpoints": partial(rebalances, replaced=1, has_endpoints=True),
        "Restart all members": partial(rebalances, replaced=MEMBERS),
    },
    repeated_cases=("Restart one member, all with endpoints",),
    warm_up_s=35,
    idle_runs=IDLE_RUNS,
)
