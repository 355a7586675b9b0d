"""The layout of a topology over its topics, and the sticky assignor."""

import random
from collections import Counter
from types import SimpleNamespace

import pytest

from barnabas.coordinator.streams.layout import Status, lay_out
from barnabas.coordinator.streams.member import NO_TASKS
from barnabas.coordinator.streams.sticky import TaskMemberSpec, assign_sticky
from barnabas.coordinator.streams.topology import Topology
from harness.streams import subtopology, topology

SOURCES = {"two": 2, "five": 5, "wide": 13_000}


def layout_of(*parts, **existing):
    topics = {name: SimpleNamespace(partitions=range(count)) for name, count in (SOURCES | existing).items()}
    return lay_out(Topology.of(topology(*parts)), topics, 0)


def test_internal_topics_inherit_their_partitions_through_a_chain_in_any_order():
    parts = [subtopology(str(n), reads={f"r{n}": 0}, writes=[f"r{n - 1}"]) for n in range(1, 3000)]
    first = subtopology("3000", ["two", "five"], writes=["r2999"])
    layout = layout_of(subtopology("0", reads={"r0": 0}, changelogs=["log"]), *parts, first)
    assert set(layout.task_counts.values()) == {topic.partitions for topic in layout.missing} == {5}
    assert layout.problem == (
        Status.MISSING_INTERNAL_TOPICS,
        "Internal topics are missing: log, r0, r1 and 2998 additional topics",
    )


@pytest.mark.parametrize(
    ("sources", "reads", "partitions"),
    [(["two"], {"a": 0}, 2), ([], {"a": 0, "b": 0}, 5), ([], {"a": 0, "b": 3}, 3)],
)
def test_copartitioned_repartition_topics_follow_a_source_a_fixed_topic_or_the_widest(
    sources, reads, partitions
):
    writers = subtopology("0", ["five"], writes=["a"]), subtopology("1", ["two"], writes=["b"])
    layout = layout_of(
        *writers, subtopology("2", sources, reads=reads, changelogs=["log"], copartitioned=True)
    )
    assert layout.partitions == dict.fromkeys([*reads, "log"], partitions)


@pytest.mark.parametrize(
    "parts",
    [
        [subtopology("0", ["two", "five"], copartitioned=True)],
        [subtopology("0", ["two"], reads={"a": 3}, copartitioned=True)],
        [subtopology("0", reads={"a": 3, "b": 4}, copartitioned=True)],
        [subtopology("0", ["two"], changelogs=["five"])],
        [subtopology("0", ["wide"]), subtopology("1", ["wide"])],
        [subtopology("0", ["wide", *["two"] * 7])],
        [subtopology("0", reads={"a": 2**31 - 1})],
    ],
)
def test_unusable_partition_counts_are_reported_and_create_nothing(parts):
    layout = layout_of(*parts)
    assert (layout.problem[0], layout.missing) == (Status.INCORRECTLY_PARTITIONED_TOPICS, ())


@pytest.mark.quick(cases=8)
@pytest.mark.parametrize("seed", range(40))
def test_sticky_assignments_are_complete_separate_balanced_and_stable(seed):
    draw = random.Random(seed)
    counts = {str(number): draw.randint(1, 12) for number in range(draw.randint(1, 4))}
    tasks = {(name, number) for name, count in counts.items() for number in range(count)}
    stateful, replicas = {name for name in counts if draw.randrange(3)}, draw.randrange(3)
    processes, targets = {}, {}

    def assign():
        specs = {
            name: TaskMemberSpec(one, targets.get(name, NO_TASKS), {}) for name, one in processes.items()
        }
        return assign_sticky(specs, counts, stateful, replicas)

    for number in range(12):
        if len(processes) > 1 and draw.randrange(3) == 0:
            del processes[draw.choice(sorted(processes))]
        else:
            processes[f"m{number}"] = f"p{draw.randrange(5)}"
        before, targets = targets, assign()
        assert Counter(task for one in targets.values() for task in one.active) == Counter(tasks)
        copies = min(replicas, len(set(processes.values())) - 1)
        standbys = Counter(task for one in targets.values() for task in one.standby)
        assert standbys == Counter({task: copies for task in tasks if task[0] in stateful})
        held = [(processes[name], task) for name, one in targets.items() for role in one for task in role]
        assert len(held) == len(set(held))
        assert max(len(one.active) for one in targets.values()) == -(-len(tasks) // len(processes))
        for name in before.keys() & targets.keys():
            kept = before[name].active & targets[name].active
            assert len(kept) >= min(len(before[name].active), len(tasks) // len(processes))


@pytest.mark.parametrize(("tasks", "replicas", "members"), [(6, 1, 3), (4, 2, 4), (6, 2, 6), (12, 1, 4)])
def test_standbys_stay_where_they_are_and_a_new_member_gets_its_share(tasks, replicas, members):
    def assign(count, before):
        specs = {f"m{n}": TaskMemberSpec(f"p{n}", before.get(f"m{n}", NO_TASKS), {}) for n in range(count)}
        return assign_sticky(specs, {"0": tasks}, {"0"}, replicas)

    targets = assign(members, assign(members - 1, {}))
    loads = [len(one.active) + len(one.standby) for one in targets.values()]
    assert max(loads) - min(loads) <= 1
    assert assign(members, targets) == targets
