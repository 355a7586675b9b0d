"""A heartbeat that takes several runs has the effect of one that arrives at the time of its last."""

import gc
import random
from dataclasses import replace
from unittest import mock

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.base.sorting import sorted_in_parts
from barnabas.coordinator.consumer import assigning
from barnabas.coordinator.consumer.topics import GroupTopics
from barnabas.coordinator.runtime import pacing
from barnabas.coordinator.runtime.pacing import Pacer
from barnabas.handlers.abortable import EvictedError
from barnabas.protocol import messages as m
from barnabas.timing.steps import StepRunner
from harness.streams import VERSION, StreamsMember, subtopology, topology
from tests.support.consumer_members import Members
from tests.support.group_host import HostConnection
from tests.support.streams_application import Application, offsets

GRAPH = topology(subtopology("0", ["in"], changelogs=["log"]), subtopology("1", ["grows", "wide"]))
ENDPOINT = m.StreamsGroupHeartbeatRequestEndpoint(host="first", port=1)


def in_order(response):
    """A consumer's topics come in the order of a set."""
    if assignment := getattr(response, "assignment", None):
        assignment.topic_partitions.sort(key=lambda one: bytes(one.topic_id))
    return response


class Pair:
    """An application whose runs the test orders, and one that gets each request whole when it has ended."""

    def __init__(self, monkeypatch, run_size, thread_size=10**9):
        self.paced, self.whole = (Application(num_standby_replicas=1) for _ in range(2))
        for host in self.paced.host, self.whole.host:
            host.config = replace(host.config, group_consumer_assignment_interval_ms=0)
        self._monkeypatch, self.sizes = monkeypatch, (run_size, thread_size)
        self.runs, self.requests, self.abandoned = [], {}, 0
        self._write, self.paced.host.write = self.paced.host.write, lambda *call: self.runs.append(call)
        self.on_both("make_topic", "grows", 1)
        self.on_both("make_topic", "wide", 9)

    def set_sizes(self, run_size, thread_size):
        self._monkeypatch.setattr(pacing, "RUN_SIZE", run_size)
        self._monkeypatch.setattr(pacing, "THREAD_SIZE", thread_size)

    def on_both(self, method, *arguments):
        for app in self.paced, self.whole:
            getattr(app.host, method)(*arguments)

    def send(self, member, **fields):
        request, connection = member.request(**fields), HostConnection("c")
        self.requests[member] = request, connection
        self.paced.host.send(connection, request, VERSION)

    def run(self, index, *, copies_targets=True):
        written = []
        self.paced.host.appended = written.extend
        self.set_sizes(*self.sizes)
        self._write(*self.runs.pop(index))
        self.set_sizes(10**9, 10**9)
        ended = [member for member, (_, connection) in self.requests.items() if connection.answers]
        for member in ended:
            request, connection = self.requests.pop(member)
            response = connection.answers.pop()[1]
            assert in_order(response) == in_order(self.whole.ask(request, VERSION))
            member.adopt(response)
        self.abandoned += not ended
        if written and not ended:
            *targets, epoch = (type(record.key).__name__ for record in written)
            assert all(name.endswith("TargetAssignmentMemberKey") for name in targets)
            assert epoch.endswith("TargetAssignmentMetadataKey")
            if copies_targets:
                self.whole.host._append(written, None, lambda _: None)

    def check(self):
        assert self.paced.host.log == self.whole.host.log
        assert self.paced.host.timers._current.keys() == self.whole.host.timers._current.keys()


class Consumer:
    def __init__(self, member_id, instance_id):
        self.member_id, self.instance_id = member_id, instance_id
        self.epoch, self.owned = 0, []

    def request(self, **fields):
        values = {"member_epoch": self.epoch, "topic_partitions": self.owned}
        if not fields.get("member_epoch", self.epoch):
            values |= {
                "subscribed_topic_names": ["in", "grows"],
                "rebalance_timeout_ms": 20_000,
                "topic_partitions": [],
            }
        return m.ConsumerGroupHeartbeatRequest(
            group_id="app", member_id=self.member_id, instance_id=self.instance_id, **values | fields
        )

    def adopt(self, response):
        self.epoch = 0 if response.error_code else max(0, response.member_epoch)
        if response.assignment is not None:
            self.owned = [
                m.ConsumerGroupHeartbeatRequestTopicPartitions(
                    topic_id=one.topic_id, partitions=one.partitions
                )
                for one in response.assignment.topic_partitions
            ]


def consumer(name, instance_id, _process):
    return Consumer(name, instance_id)


def stream_thread(name, instance_id, process):
    return StreamsMember("app", name, GRAPH, instance_id, process_id=process, user_endpoint=ENDPOINT)


def random_fields(draw, member):
    if isinstance(member, Consumer):
        choices = [{"subscribed_topic_names": draw.sample(["in", "grows", "wide", "absent"], 2)}] * 2
        choices.append({"server_assignor": draw.choice(("uniform", "range"))})
    else:
        endpoint = m.StreamsGroupHeartbeatRequestEndpoint(host=member.member_id, port=draw.randrange(2))
        choices = [{"user_endpoint": endpoint}, {"task_offsets": offsets(draw.randrange(4))}]
        choices.append({"shutdown_application": True})
    choices += [{"member_epoch": epoch} for epoch in (0, -2 if member.instance_id else -1, member.epoch + 1)]
    return draw.choice(choices) if member.epoch and draw.random() < 0.3 else {}


@pytest.mark.parametrize("is_concurrent", [False, True], ids=["in turn", "concurrent"])
@pytest.mark.parametrize("make", [consumer, stream_thread])
@pytest.mark.parametrize("seed", range(8))
def test_responses_and_records_are_those_of_undivided_heartbeats(monkeypatch, seed, make, is_concurrent):
    draw = random.Random(seed)
    pair = Pair(monkeypatch, run_size=draw.choice((1, 5, 12)), thread_size=draw.choice((3, 10**9)))
    members = list(map(make, "abcde", (None, None, None, "static", "static"), "AABCC"))
    for turn in range(400):
        member = draw.choice(members)
        if member not in pair.requests:
            pair.send(member, **random_fields(draw, member))
        if is_concurrent:
            for _ in range(draw.randrange(len(pair.runs) + 1)):
                pair.run(draw.randrange(len(pair.runs)))
        while pair.runs and not is_concurrent:
            pair.run(0, copies_targets=False)
        pair.check()
        if turn % 25 == 0:
            pair.on_both("grow_topic", "grows", 2 + turn // 25)
        elif draw.random() < 0.03:
            pair.on_both("advance_ms", 30_000)
        elif draw.random() < 0.01:
            pair.on_both("restart")
    assert pair.abandoned > 50


def test_a_heartbeat_ends_although_its_inputs_change_after_each_run(monkeypatch):
    pair = Pair(monkeypatch, run_size=1)
    member = StreamsMember("app", "a", GRAPH)
    pair.send(member)
    for partitions in range(10, 30):
        pair.on_both("grow_topic", "grows", partitions)
        pair.run(0)
        if not pair.runs:
            break
    assert len(member.active) == 4 + partitions
    assert not pair.runs


def test_a_large_assignment_is_computed_once_even_if_its_append_fails(monkeypatch):
    monkeypatch.setattr(assigning, "INLINE_ASSIGNMENT_SIZE_MAX", 0)
    monkeypatch.setattr(pacing, "RUN_SIZE", 1)
    works, in_thread = [], assigning.in_thread_alone
    monkeypatch.setattr(assigning, "in_thread_alone", lambda work: works.append(work) or in_thread(work))
    app = Application()
    app.host.append_error = ErrorCode.COORDINATOR_NOT_AVAILABLE
    member = app.join("a")
    assert member.first.error_code == app.host.append_error
    app.host.append_error = None
    app.settle(member)
    assert (len(member.active), len(works)) == (4, 1)
    assert not app.host.shard.streams.context.assignor_runs


def hold_threads(host):
    """Make the shard's own work on threads wait for `end_threads`."""
    held = []
    context = host.shard.streams.context
    object.__setattr__(context, "steps", StepRunner(run_blocking=lambda *job: held.append(job)))
    return held


def end_threads(held):
    while held:
        work, done = held.pop(0)
        work()
        done(None)


@pytest.mark.parametrize("make", [consumer, stream_thread])
def test_an_assignment_that_becomes_ready_between_runs_is_not_added_to_the_batch_of_a_join(monkeypatch, make):
    monkeypatch.setattr(assigning, "INLINE_ASSIGNMENT_SIZE_MAX", 0)
    pair = Pair(monkeypatch, run_size=1)
    held, member = hold_threads(pair.paced.host), make("a", None, "A")
    hold_threads(pair.whole.host)
    pair.send(member)
    while pair.runs:
        pair.run(0)
        end_threads(held)
    pair.check()
    (run,) = pair.paced.host.shard.streams.context.assignor_runs.values()
    assert run.targets


@pytest.mark.parametrize("meanwhile", ["nothing", "growth", "deletion", "leave"])
def test_the_topics_of_a_regex_are_stored_as_they_are_when_its_thread_has_ended(monkeypatch, meanwhile):
    def records(*, is_threaded):
        monkeypatch.setattr(pacing, "THREAD_SIZE", 1 if is_threaded else 10**9)
        members = Members({"t1": 1, "t2": 2})
        members.join("b", "t1")
        held = hold_threads(members.host)
        members.join("a", subscribed_topic_names=[], subscribed_topic_regex="t.*")
        change = {
            "nothing": lambda: None,
            "growth": lambda: members.host.grow_topic("t2", 5),
            "deletion": lambda: members.host.delete_topic("t2"),
            "leave": lambda: members.beat("a", -1),
        }[meanwhile]
        if is_threaded:
            members.host.advance_ms(0)
            ((work, done),) = held
            work()
            change()
            done(None)
        else:
            change()
        members.host.advance_ms(0)
        hashes = [one.value.metadata_hash for one in members.records if one.key.api_key == 3]
        return hashes[-1], members.group.resolved_regexes.keys()

    assert records(is_threaded=True) == records(is_threaded=False)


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


def test_a_new_regex_is_matched_at_once_although_timers_fire_between_the_runs_of_its_join(monkeypatch):
    members = Members({"t1": 1, "u1": 1})
    members.join("a", subscribed_topic_names=[], subscribed_topic_regex="t.*")
    host, runs = members.host, []
    host.advance_ms(0)
    host.advance_ms(11_000)
    monkeypatch.setattr(pacing, "RUN_SIZE", 1)
    write, host.write = host.write, lambda *call: runs.append(call)
    request = Consumer("b", None).request(subscribed_topic_names=[], subscribed_topic_regex="u.*")
    request.group_id = members.group.group_id
    host.send(HostConnection("b"), request, 1)
    while runs:
        write(*runs.pop(0))
        host.advance_ms(0)
    assert members.group.resolved_regexes.keys() == {"t.*", "u.*"}


def test_a_hash_taken_while_partitions_are_being_added_is_not_kept():
    """A worker thread can run while the event loop is in the middle of a metadata batch."""
    host = Members({"t": 1}).host
    topics = GroupTopics(host.image)
    before, seen, replay = topics.metadata_hash(["t"]), [], type(host.image).replay

    def replay_and_hash(*arguments):
        replay(*arguments)
        seen.append(topics.metadata_hash(["t"]))

    with mock.patch.object(type(host.image), "replay", replay_and_hash):
        host.grow_topic("t", 3)
    assert topics.metadata_hash(["t"]) == GroupTopics(host.image).metadata_hash(["t"])
    assert len({before, *seen}) == 3


def test_very_many_names_are_sorted_in_parts_with_the_same_result():
    names = {str(number) for number in range(60_001)}
    assert sorted_in_parts(names) == sorted(names)
    assert sorted_in_parts(names, len) == sorted(names, key=len)


def test_an_eviction_ends_a_request_that_waits_for_its_calculation():
    pacer = Pacer()
    assert pacer.run(pacer.once, "long", pacing.THREAD_SIZE + 1, None, tuple).response is pacer
    steps = pacer.catch_up()
    next(steps)
    with pytest.raises(EvictedError):
        steps.throw(EvictedError())


def test_the_results_are_freed_without_a_garbage_collection(monkeypatch):
    monkeypatch.setattr(pacing, "RUN_SIZE", 1)
    app = Application()
    gc.collect()
    gc.disable()
    try:
        assert app.join("a").active
        assert not [one for one in gc.get_objects() if type(one) is Pacer]
    finally:
        gc.enable()
