"""A streams heartbeat that takes several runs has the effect of one that arrives at the time of its last."""

import gc
import random
from functools import partial

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.coordinator.consumer import assigning
from barnabas.coordinator.runtime import pacing
from barnabas.coordinator.runtime.pacing import Pacer
from barnabas.protocol import messages as m
from harness.streams import VERSION, StreamsMember, subtopology, topology
from tests.support.group_host import HostConnection
from tests.unit.coordinator.test_streams_groups import Application, offsets

GRAPH = topology(subtopology("0", ["in"], changelogs=["log"]), subtopology("1", ["grows", "wide"]))
ENDPOINT = m.StreamsGroupHeartbeatRequestEndpoint(host="first", port=1)


class Pair:
    """An application whose runs the test orders, and one that gets each request whole when it has ended."""

    def __init__(self, monkeypatch, run_size):
        self.paced, self.whole = (Application(num_standby_replicas=1) for _ in range(2))
        self.set_run_size = partial(monkeypatch.setattr, pacing, "RUN_SIZE")
        self.run_size, self.runs, self.requests, self.abandoned = run_size, [], {}, 0
        self._write, self.paced.host.write = self.paced.host.write, lambda *call: self.runs.append(call)
        self.on_both("make_topic", "grows", 1)
        self.on_both("make_topic", "wide", 9)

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
        self.set_run_size(self.run_size)
        self._write(*self.runs.pop(index))
        self.set_run_size(10**9)
        ended = [member for member, (_, connection) in self.requests.items() if connection.answers]
        for member in ended:
            request, connection = self.requests.pop(member)
            response = connection.answers.pop()[1]
            assert response == self.whole.ask(request, VERSION)
            member.adopt(response)
        self.abandoned += not ended
        if written and not ended:
            assert {record.key.api_key for record in written[:-1]} == {21}
            assert written[-1].key.api_key == 20
            if copies_targets:
                self.whole.host._append(written, None, lambda _: None)

    def check(self):
        assert self.paced.host.log == self.whole.host.log
        assert self.paced.host.timers._current.keys() == self.whole.host.timers._current.keys()


def random_fields(draw, member):
    endpoint = m.StreamsGroupHeartbeatRequestEndpoint(host=member.member_id, port=draw.randrange(2))
    leave = -2 if member.instance_id else -1
    choices = [{"user_endpoint": endpoint}, {"task_offsets": offsets(draw.randrange(4))}, {"member_epoch": 0}]
    choices += [{"member_epoch": leave}, {"shutdown_application": True}, {"member_epoch": member.epoch + 1}]
    return draw.choice(choices) if member.epoch and draw.random() < 0.3 else {}


@pytest.mark.parametrize("is_concurrent", [False, True], ids=["in turn", "concurrent"])
@pytest.mark.parametrize("seed", range(12))
def test_responses_and_records_are_those_of_undivided_heartbeats(monkeypatch, seed, is_concurrent):
    draw = random.Random(seed)
    pair = Pair(monkeypatch, run_size=draw.choice((1, 5, 12)))
    members = [
        StreamsMember(
            "app", name, GRAPH, "static" if name in "de" else None, process_id=process, user_endpoint=ENDPOINT
        )
        for name, process in zip("abcde", "AABCC", strict=True)
    ]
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
