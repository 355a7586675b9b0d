"""Groups whose metadata hash may lag. The thresholds are lowered, so that a few topics count as very many."""

import random
import threading

import pytest

from barnabas.coordinator.consumer import topics
from barnabas.coordinator.consumer.topics import GroupTopics
from barnabas.coordinator.runtime import pacing
from barnabas.coordinator.runtime.pacing import Pacer
from barnabas.coordinator.share import records
from barnabas.coordinator.share.group import ShareGroup, ShareMember, Subscription
from barnabas.protocol import messages as m
from barnabas.system.worker import CALCULATING
from barnabas.timing.steps import StepRunner, in_thread_alone
from harness.share import ShareRequests, offsets_request, reset_request
from tests.fast_path.stage import Client, running
from tests.support.consumer_members import Members

NAMES = ["t1", "t2", "t3", "t4"]


@pytest.fixture
def meanwhile(monkeypatch):
    """A list of calls. One is made after each calculation on a worker thread, before its result is used."""
    monkeypatch.setattr(topics, "PROMPT_TOPICS_MAX", 0)
    monkeypatch.setattr(pacing, "RUN_SIZE", 1)
    monkeypatch.setattr(pacing, "THREAD_SIZE", 3)
    calls = []

    def interrupted(work):
        result = yield from in_thread_alone(work)
        if calls:
            calls.pop()()
        return result

    def on_a_thread(self, names):
        assert CALCULATING.locked() or not len(names), "hashed on the event loop"
        return metadata_hash(self, names)

    metadata_hash = GroupTopics.metadata_hash
    monkeypatch.setattr(pacing, "in_thread_alone", interrupted)
    monkeypatch.setattr(GroupTopics, "metadata_hash", on_a_thread)
    return calls


def current_hash(image, names):
    with CALCULATING:
        return GroupTopics(image).metadata_hash(names)


@pytest.mark.parametrize("seed", range(40))
def test_consumers_get_all_their_partitions_once_the_topics_stop_changing(meanwhile, seed):
    draw = random.Random(seed)
    members = Members(dict.fromkeys(NAMES, 2))
    host, wanted = members.host, {}

    def change():
        name = draw.choice(NAMES)
        if name not in host.image.topics:
            host.make_topic(name, 1, draw.randbytes(16))
        elif draw.random() < 0.3:
            host.delete_topic(name)
        else:
            host.grow_topic(name, len(host.image.topics[name].partitions) + 1)

    for _ in range(draw.randrange(2, 30)):
        meanwhile[:] = [change] * draw.randrange(4)
        one = draw.choice("abc") if wanted else "a"
        if one not in wanted:
            wanted[one] = NAMES if one == "c" else draw.sample(NAMES, 2)
            fields = {"subscribed_topic_names": [], "subscribed_topic_regex": "t.*"} if one == "c" else {}
            response = members.join(one, *wanted[one], **fields)
        elif one != "a" and draw.random() < 0.2:
            response = members.beat(one, -1)
            del wanted[one]
        else:
            response = members.beat(one, members.group.members[one].member_epoch, members.assigned(one))
        assert response.error_code == 0
        host.advance_ms(0)
    meanwhile.clear()
    for _ in range(2):  # a regex is matched again at most every 10 seconds
        host.advance_ms(11_000)
        members.settle(*wanted)
    host.advance_ms(0)
    assigned = members.settle(*wanted)
    names = set().union(*wanted.values()) & host.image.topics.keys()
    assert sorted((name, n) for own in assigned.values() for name in own for n in own[name]) == sorted(
        (name, n) for name in names for n in host.image.topics[name].partitions
    )
    assert all(own.keys() <= set(wanted[one]) for one, own in assigned.items())
    assert all(
        one.assigned.keys() <= host.image.topics_by_id.keys() for one in members.group.members.values()
    )
    assert members.group.metadata_hash == current_hash(host.image, names)
    assert members.group.checked_at_epoch == members.group.group_epoch


def test_a_topic_that_is_deleted_before_any_hash_had_it_is_revoked(meanwhile):
    members = Members({"t1": 1, "t2": 1})
    members.join("a", "t1")
    members.settle("a")
    assert members.given(members.join("b", "t2")) == {"t2": [0]}
    members.host.delete_topic("t2")
    members.settle("a", "b")
    assert members.group.members["b"].assigned == {}


@pytest.fixture
def broker():
    settings = [f"{name}.topic.num.partitions=1" for name in ("offsets", "share.coordinator.state")]
    with running(settings=[*settings, "group.share.assignment.interval.ms=0"]) as broker:
        for name in NAMES:
            broker.make_topic(name, 2)
        broker.client = Client(broker, "c")
        broker.client.ask(m.FindCoordinatorRequest(key="g"), 3)
        yield broker


def share_group(broker):
    (shard,) = broker.services.groups.active_shards()
    return shard.groups["g"]


def share_beat(broker, member_id, names=None):
    epoch = 0 if names else share_group(broker).members[member_id].epoch
    assert broker.client.ask(ShareRequests("g", member_id).heartbeat(epoch, names), 1).error_code == 0


@pytest.mark.parametrize("seed", range(20))
def test_share_members_get_all_their_partitions_once_the_topics_stop_changing(meanwhile, broker, seed):
    draw, image, wanted = random.Random(seed), broker.services.image, {}

    def change():
        name = draw.choice(NAMES)
        (broker.delete_topic if name in image.topics else broker.make_topic)(name)

    for _ in range(draw.randrange(2, 20)):
        meanwhile[:] = [change] * draw.randrange(4)
        one = draw.choice("abc") if wanted else "a"
        if one not in wanted or draw.random() < 0.2:
            wanted[one] = draw.sample(NAMES, 2)
            share_beat(broker, one, wanted[one])
        elif one != "a" and draw.random() < 0.2:
            assert broker.client.ask(ShareRequests("g", one).heartbeat(-1), 1).error_code == 0
            del wanted[one]
        else:
            share_beat(broker, one)
    meanwhile.clear()
    for one in list(wanted) * 4:
        share_beat(broker, one)
    group, names = share_group(broker), set().union(*wanted.values())
    assert {
        (image.topics_by_id[topic_id].name, number)
        for member in group.members.values()
        for topic_id, numbers in member.assigned.items()
        for number in numbers
    } == {(name, n) for name in names & image.topics.keys() for n in image.topics[name].partitions}
    assert set(group.subscribed) == names
    assert (group.metadata_hash, group.is_settled) == (current_hash(image, names), True)


def test_a_join_keeps_the_start_offsets_that_were_set_in_steps(meanwhile, broker):
    broker.client.ask(reset_request("g", {"t1": {0: 7, 1: 9}}), 0)
    share_beat(broker, "a", ["t1", "t2"])
    (group,) = broker.client.ask(offsets_request("g"), 0).groups
    found = {topic.topic_name: [one.start_offset for one in topic.partitions] for topic in group.topics}
    assert found == {"t1": [7, 9], "t2": [-1, -1]}


def test_a_join_to_topics_that_have_share_state_writes_none(meanwhile, broker, monkeypatch):
    share_beat(broker, "a", ["t1"])
    share_beat(broker, "a")
    made = []
    monkeypatch.setattr(records, "state_record", lambda *arguments: made.append(arguments))
    share_beat(broker, "b", ["t1"])
    assert made == []


def test_share_state_gets_the_epoch_that_its_group_had_at_the_write(broker, monkeypatch):
    """In a cluster, the group can reach a later epoch, not yet committed, before that write is committed."""
    write, epochs = type(broker.services.groups).write, []

    def committing_late(self, group_id, operation, reply, failed):
        def committed(result):
            if isinstance(result, ShareGroup):
                epochs.append(result.epoch)
                share_group(broker).epoch += 1
                epochs.append(result.epoch)
            reply(result)

        write(self, group_id, operation, committed, failed)

    monkeypatch.setattr(type(broker.services.groups), "write", committing_late)
    share_beat(broker, "a", ["t1"])
    assert epochs[:2] == [2, 2]


def test_a_share_group_that_is_built_with_members_knows_their_topics():
    member = ShareMember(subscription=Subscription(topics=frozenset({"t"})))
    assert ShareGroup("g", members={"a": member}).is_subscribed_to("t")


def test_share_state_that_was_too_large_is_tried_again_after_a_pause(broker, monkeypatch):
    made, state_record = [], records.state_record

    def too_large(group, image):
        made.append(state_record(group, image))
        made[-1].value.initializing_topics *= 100_000
        return made[-1]

    with monkeypatch.context() as patch:
        patch.setattr(records, "state_record", too_large)
        for _ in range(3):
            share_beat(broker, "a", ["t1"])
    assert (len(made), share_group(broker).initialized) == (1, {})
    broker.machine.clock.advance_ms(10_001)
    broker.settle()
    share_beat(broker, "a")
    assert len(share_group(broker).initialized) == 1


def test_an_outdated_long_calculation_returns_to_a_worker_thread_a_limited_number_of_times():
    pacer, places, outcome = Pacer(), [], None

    def calculate():
        places.append("thread" if CALCULATING.locked() else "loop")

    for inputs in range(100):
        outcome = pacer.run(pacer.once, "long", pacing.THREAD_SIZE + 1, inputs, calculate)
        if outcome is None:
            break
        StepRunner().run(pacer.catch_up())
    assert places == ["thread"] * (1 + pacing.REPEATS_MAX) + ["loop"]
    assert pacer.size == pacing.THREAD_SIZE + 1


def test_two_long_calculations_do_not_overlap():
    jobs, events, entered = [], [], threading.Event()

    def first():
        second.start()
        events.append(entered.wait(0.1))

    runner = StepRunner(run_blocking=lambda work, _: jobs.append(work))
    for work in first, entered.set:
        runner.run(in_thread_alone(work))
    second = threading.Thread(target=jobs[1])
    jobs[0]()
    second.join()
    assert (events, entered.is_set()) == ([False], True)


def test_all_coordinators_share_the_hash_of_a_topic(monkeypatch):
    host = Members({"t": 1}).host
    before = GroupTopics(host.image).metadata_hash(["t"])
    monkeypatch.delattr(topics, "topic_hash")
    assert GroupTopics(host.image).metadata_hash(["t"]) == before


def test_a_heartbeat_that_has_used_up_its_repeats_leaves_the_assignment_to_the_next(meanwhile, monkeypatch):
    members = Members(dict.fromkeys(NAMES, 1))
    with monkeypatch.context() as patch:
        patch.setattr(pacing, "REPEATS_MAX", 0)
        assert members.join("a", *NAMES).error_code == 0
        assert members.group.assignment_epoch < members.group.group_epoch
    assert members.settle("a")["a"].keys() == set(NAMES)


def test_a_share_heartbeat_that_has_used_up_its_repeats_does_so_too(meanwhile, broker, monkeypatch):
    requests = ShareRequests("g", "a")
    with monkeypatch.context() as patch:
        patch.setattr(pacing, "REPEATS_MAX", 0)
        joined = broker.client.ask(requests.heartbeat(0, NAMES), 1)
        for _ in range(3):
            assert broker.client.ask(requests.heartbeat(joined.member_epoch), 1).assignment is None
    assert len(broker.client.ask(requests.heartbeat(joined.member_epoch), 1).assignment.topic_partitions) == 4
