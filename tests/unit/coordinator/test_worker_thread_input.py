"""ADR 1: nothing that a worker thread can reach is also part of a coordinator's changing state."""

import gc
from enum import Enum
from types import BuiltinFunctionType, FunctionType, ModuleType

import pytest

from barnabas.coordinator.consumer import assigning
from barnabas.handlers import request as request_module
from barnabas.protocol import messages as m
from barnabas.timing.steps import in_thread
from harness.share import ShareRequests
from harness.streams import StreamsMember, describe, subtopology, topology
from tests.fast_path.stage import Client, running
from tests.support.streams_application import offsets

_CODE = (type, ModuleType, BuiltinFunctionType, Enum)
_IMMUTABLE = (str, bytes, int, float, type(None), tuple, frozenset, FunctionType)


def mutable_objects(*roots):
    """Return, by id, what can be reached from the roots and can change. Code and its globals are left out."""
    seen, left = {}, list(roots)
    while left:
        one = left.pop()
        if id(one) not in seen and not isinstance(one, _CODE):
            seen[id(one)] = one
            is_function = isinstance(one, FunctionType)
            left += [one.__closure__, one.__defaults__] if is_function else gc.get_referents(one)
    return {
        key: one
        for key, one in seen.items()
        if not isinstance(one, _IMMUTABLE)
        and not getattr(getattr(one, "__dataclass_params__", None), "frozen", False)
    }


@pytest.fixture
def broker(monkeypatch):
    """Gives every assignment and divisible response to a worker thread, and notes what each job shares."""
    monkeypatch.setattr(assigning, "INLINE_ASSIGNMENT_SIZE_MAX", -1)
    monkeypatch.setattr(request_module, "INLINE_ENTRIES_MAX", -1)
    settings = [f"{name}.topic.num.partitions=1" for name in ("offsets", "share.coordinator.state")]
    settings += [f"group.{kind}.assignment.interval.ms=0" for kind in ("consumer", "share", "streams")]
    with running(settings=[*settings, "group.streams.initial.rebalance.delay.ms=0"]) as broker:
        steps, broker.jobs, broker.shared = broker._steps, [], []
        run_blocking = steps.run_blocking

        def checked(work, done):
            state = [broker.services.image]
            for shard in broker.services.groups.active_shards():
                state += shard.groups, shard.offsets.committed
            handed, live = mutable_objects(work), mutable_objects(*state)
            broker.jobs.append(work)
            broker.shared += [one for key, one in handed.items() if key in live]
            run_blocking(work, done)

        steps.run_blocking = checked
        for name in "in", "log":
            broker.make_topic(name, 4)
        broker.client = Client(broker, "c")
        broker.client.ask(m.FindCoordinatorRequest(key="g"), 3)
        yield broker


def consumers(ask):
    joining = {"rebalance_timeout_ms": 1000, "subscribed_topic_names": ["in"], "topic_partitions": []}
    epochs = {}
    for name in "aaabbab":
        fields = {"member_epoch": epochs[name]} if name in epochs else joining
        epochs[name] = ask(
            m.ConsumerGroupHeartbeatRequest(group_id="g", member_id=name, **fields), 1
        ).member_epoch
    (group,) = ask(m.ConsumerGroupDescribeRequest(group_ids=["g"]), 1).groups
    return [one.target_assignment.topic_partitions for one in group.members]


def share_consumers(ask):
    epochs = {}
    for name in "aaaabbab":
        request = ShareRequests("g", name).heartbeat(epochs.get(name, 0), None if name in epochs else ["in"])
        epochs[name] = ask(request, 1).member_epoch
    (group,) = ask(m.ShareGroupDescribeRequest(group_ids=["g"]), 1).groups
    return [one.assignment.topic_partitions for one in group.members]


def stream_threads(ask):
    graph = topology(subtopology("0", ["in"], changelogs=["log"]))
    members = {name: StreamsMember("g", name, graph) for name in "ab"}
    for name in "aaabbab":
        members[name].beat(ask, **({"task_offsets": offsets(0)} if members[name].epoch else {}))
    return [one.target_assignment.active_tasks for one in describe(ask, "g").members]


@pytest.mark.parametrize("run_group", [consumers, share_consumers, stream_threads])
def test_no_worker_thread_is_handed_coordinator_state_or_the_metadata_image(broker, run_group):
    assignments = run_group(broker.client.ask)
    assert len(assignments) == 2
    assert all(assignments)
    assert len(broker.client.ask(m.ListGroupsRequest(), 5).groups) == 1
    assert len(broker.jobs) >= 4  # two assignments and two responses
    assert broker.shared == []


def test_the_check_notices_a_job_that_closes_over_a_part_of_a_group(broker):
    consumers(broker.client.ask)
    (shard,) = broker.services.groups.active_shards()
    target = shard.groups["g"].targets["a"]
    broker._steps.run(in_thread(lambda: len(target)))
    assert broker.shared == [target]
