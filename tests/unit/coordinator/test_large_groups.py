"""Groups whose topics keep changing, or whose records are too large for one batch."""

import random

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.coordinator.consumer import assigning, topics, update
from barnabas.coordinator.consumer.topics import GroupTopics
from barnabas.coordinator.share import records
from barnabas.coordinator.share.group import ShareGroup
from barnabas.coordinator.streams import heartbeat as streams_heartbeat
from barnabas.protocol import messages as m
from harness.share import ShareRequests, offsets_request, reset_request
from tests.fast_path.stage import Client, running
from tests.support.consumer_members import Members
from tests.support.streams_application import Application

NAMES = ["t1", "t2", "t3", "t4"]


@pytest.mark.quick(cases=8)
@pytest.mark.parametrize("seed", range(40))
def test_consumers_get_all_their_partitions_once_the_topics_stop_changing(monkeypatch, seed):
    if seed % 2:  # all targets then need a batch of their own
        monkeypatch.setattr(update, "SHARED_BATCH_TARGETS_SIZE_MAX", 0)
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
        for _ in range(draw.randrange(3)):
            change()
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
    assert members.group.metadata_hash == GroupTopics(host.image).metadata_hash(names)
    assert members.group.checked_at_epoch is not None


def test_a_topic_that_is_deleted_just_after_its_assignment_is_revoked():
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


@pytest.mark.repeats(cases=6)
@pytest.mark.quick(cases=2)
@pytest.mark.parametrize("seed", range(20))
def test_share_members_get_all_their_partitions_once_the_topics_stop_changing(broker, seed):
    draw, image, wanted = random.Random(seed), broker.services.image, {}

    def change():
        name = draw.choice(NAMES)
        (broker.delete_topic if name in image.topics else broker.make_topic)(name)

    for _ in range(draw.randrange(2, 20)):
        for _ in range(draw.randrange(3)):
            change()
        one = draw.choice("abc") if wanted else "a"
        if one not in wanted or draw.random() < 0.2:
            wanted[one] = draw.sample(NAMES, 2)
            share_beat(broker, one, wanted[one])
        elif one != "a" and draw.random() < 0.2:
            assert broker.client.ask(ShareRequests("g", one).heartbeat(-1), 1).error_code == 0
            del wanted[one]
        else:
            share_beat(broker, one)
    for one in list(wanted) * 4:
        share_beat(broker, one)
    group, names = share_group(broker), set().union(*wanted.values())
    assert {
        (image.topics_by_id[topic_id].name, number)
        for member in group.members.values()
        for topic_id, numbers in member.assigned.items()
        for number in numbers
    } == {(name, n) for name in names & image.topics.keys() for n in image.topics[name].partitions}
    assert group.topics() == names
    assert (group.metadata_hash, group.is_settled) == (GroupTopics(image).metadata_hash(names), True)


def test_a_join_keeps_the_start_offsets_of_a_reset(broker):
    broker.client.ask(reset_request("g", {"t1": {0: 7, 1: 9}}), 0)
    share_beat(broker, "a", ["t1", "t2"])
    (group,) = broker.client.ask(offsets_request("g"), 0).groups
    found = {topic.topic_name: [one.start_offset for one in topic.partitions] for topic in group.topics}
    assert found == {"t1": [7, 9], "t2": [-1, -1]}


def test_a_join_to_topics_that_have_share_state_writes_none(broker, monkeypatch):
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


def test_all_coordinators_share_the_hash_of_a_topic(monkeypatch):
    host = Members({"t": 1}).host
    before = GroupTopics(host.image).metadata_hash(["t"])
    monkeypatch.delattr(topics, "topic_hash")
    assert GroupTopics(host.image).metadata_hash(["t"]) == before


def test_a_large_assignment_is_computed_once_even_if_its_append_fails(monkeypatch):
    monkeypatch.setattr(assigning, "INLINE_ASSIGNMENT_SIZE_MAX", 0)
    works, in_thread = [], assigning.in_thread
    monkeypatch.setattr(assigning, "in_thread", lambda work: works.append(work) or in_thread(work))
    app = Application()
    app.host.append_error = ErrorCode.COORDINATOR_NOT_AVAILABLE
    member = app.join("a")
    assert member.first.error_code == app.host.append_error
    app.host.append_error = None
    app.settle(member)
    assert (len(member.active), len(works)) == (4, 1)
    assert not app.host.shard.streams.context.assignor_runs


def test_a_regex_whose_topics_were_refused_is_matched_afresh_after_a_pause():
    members = Members({"t1": 1, "t2": 2})
    epoch = members.join("a", subscribed_topic_names=[], subscribed_topic_regex="t.*").member_epoch
    members.host.append_error = ErrorCode.UNKNOWN_SERVER_ERROR
    members.host.advance_ms(0)
    members.host.append_error = None
    members.host.delete_topic("t2")
    for wait_ms, resolved in (9000, []), (1000, [{"t1"}]):
        members.host.advance_ms(wait_ms)
        members.beat("a", epoch)
        members.host.advance_ms(0)
        assert [one.topics for one in members.group.resolved_regexes.values()] == resolved


def test_large_targets_and_the_assignment_of_a_consumer_are_written_in_separate_batches():
    """With about 23,000 topics, each fits the default max.message.bytes, and both together do not."""
    names = [f"{number}" for number in range(2600)]
    members = Members(dict.fromkeys(names, 1), group_consumer_assignment_interval_ms=1000)
    batches = []
    members.join("a", "0")
    epoch = members.beat("a", 2, subscribed_topic_names=names).member_epoch
    members.host.advance_ms(1000)
    members.host.appended = lambda made: batches.append({type(one.key).__name__[13:-3] for one in made})
    assert members.beat("a", epoch).assignment is None
    assert len(members.beat("a", epoch).assignment.topic_partitions) == len(names)
    assert batches == [{"TargetAssignmentMember", "TargetAssignmentMetadata"}, {"CurrentMemberAssignment"}]


def test_stream_threads_settle_although_their_targets_need_a_batch_of_their_own(monkeypatch):
    monkeypatch.setattr(streams_heartbeat, "SHARED_BATCH_TARGETS_SIZE_MAX", 0)
    app, members, batches = Application(assignment_interval_ms=1000), [], []
    app.host.appended = lambda made: batches.append({type(one.key).__name__[12:-3] for one in made})
    for name in "abc":
        members.append(app.join(name))
        members[0].beat(app.ask)
    app.host.advance_ms(1000)
    for _ in range(2):
        app.settle(*members)
        app.host.advance_ms(1000)
    assert sorted(len(one.active) for one in members) == [1, 1, 2]
    with_targets = [one for one in batches if "TargetAssignmentMember" in one and "MemberMetadata" not in one]
    assert with_targets
    assert not any("CurrentMemberAssignment" in one for one in with_targets)


def test_the_heartbeat_of_a_settled_share_member_writes_nothing(broker):
    share_beat(broker, "a", ["t1"])
    for _ in range(3):
        share_beat(broker, "a")
    assert share_group(broker).members["a"].assigned
    log = broker.services.replicas.partitions.by_name["__consumer_offsets", 0].log
    before = log.log_end_offset
    share_beat(broker, "a")
    assert log.log_end_offset == before
