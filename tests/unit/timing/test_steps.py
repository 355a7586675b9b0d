"""The step runner, and state that changes while its worker thread is busy."""

import pytest

from barnabas.base.limits import STEP_US
from barnabas.controller.topic_changes import TopicCreation
from barnabas.protocol import messages
from barnabas.timing.steps import StepRunner, in_thread, map_in_steps, wait_for
from tests.support.broker_node import Node
from tests.support.consumer_members import Members


class Worker:
    def __init__(self):
        self.queued = []

    def __call__(self, work, done):
        self.queued.append((work, done))

    def finish(self):
        work, done = self.queued.pop()
        work()
        done(None)


def test_long_tasks_share_one_slice_per_loop_iteration():
    ran, calls = [], []
    runner = StepRunner(lambda: len(ran) * STEP_US // 2, calls.append)

    def task(name):
        for _ in range(5):
            ran.append(name)
            yield

    runner.run(task("a"))
    runner.run(task("b"))
    while calls:
        assert len(calls) == 1
        calls.pop()()
    assert "".join(ran) == "aabbaabbab"


def test_tasks_whose_wait_has_ended_get_every_other_slice_and_share_it():
    ran, calls, resumes = [], [], []
    runner = StepRunner(lambda: sum(map(str.isupper, ran)) * STEP_US, calls.append)

    def long_task(name):
        for _ in range(3):
            ran.append(name)
            yield

    def short_task(name):
        for _ in range(2):
            yield from wait_for(resumes.append)
            ran.append(name)

    for task in (long_task("A"), long_task("B"), long_task("C"), short_task("x"), short_task("y")):
        runner.run(task)
    while calls:
        while resumes:
            resumes.pop(0)(None)
        calls.pop()()
    assert "".join(ran) == "ABCxyAxyBCABC"


def test_results_and_exceptions_of_awaited_work_are_passed_into_the_task():
    results = []

    def task():
        for failing in (in_thread(lambda: 1 / 0), wait_for(lambda _: 1 / 0)):
            with pytest.raises(ZeroDivisionError):
                yield from failing
        for _ in range(5000):  # deeper than the stack, if each resumed from within its callback
            results.append((yield from wait_for(lambda done: done(1))))

    StepRunner().run(task())
    assert sum(results) == 5000


def test_work_runs_on_the_loop_when_no_thread_can_be_started():
    results = []
    StepRunner(run_blocking=lambda _, done: done(OSError())).run(in_thread(lambda: results.append(1)))
    assert results == [1]


def test_topic_changes_made_while_a_snapshot_is_encoded_are_correct_after_a_restart():
    node, worker = Node(), Worker()
    controller = node.start()
    controller.create_topics([TopicCreation(name="old")])
    StepRunner(run_blocking=worker).run(controller.log.write_large_snapshot(controller.image))
    StepRunner().run(controller.delete_topics_in_steps(["old"], []))
    controller.create_topics([TopicCreation(name="new", num_partitions=300)])
    worker.finish()
    controller.abandon()
    topics = node.start().image.topics
    assert {name: list(topic.partitions) for name, topic in topics.items()} == {"new": list(range(300))}


def test_a_quota_change_leaves_the_values_that_a_snapshot_is_encoding_as_they_were():
    security, copies = Node().start().image.security, []
    entity = [messages.ClientQuotaRecordEntityData(entity_type="user", entity_name="ann")]
    for key, remove in ("a", False), ("b", False), ("a", True), ("c", True), ("b", True):
        security.replay(messages.ClientQuotaRecord(entity=entity, key=key, value=1, remove=remove), set())
        copies.append([*security.quotas.values()])
    assert copies == [[{"a": 1}], [{"a": 1, "b": 1}], [{"b": 1}], [{"b": 1}], []]


@pytest.mark.parametrize("table", ["acls", "scram_credentials", "delegation_tokens", "quotas"])
def test_a_snapshot_with_many_security_records_is_left_to_a_worker(table, monkeypatch):
    controller, worker = Node().start(), Worker()
    getattr(controller.image.security, table).update({number: {} for number in range(2000)})
    monkeypatch.setattr(controller, "_steps", StepRunner(run_blocking=worker))
    monkeypatch.setattr(type(controller.log), "snapshot_due", lambda _: True)
    controller.tick()
    assert len(worker.queued) == 1


def test_an_assignment_from_a_worker_is_discarded_if_the_members_changed_meanwhile(monkeypatch):
    monkeypatch.setattr("barnabas.coordinator.consumer.assigning.INLINE_ASSIGNMENT_SIZE_MAX", 0)
    members, worker = Members(), Worker()
    members.host.shard.offsets.context.steps.run_blocking = worker
    epoch = members.join("a").member_epoch
    members.join("b")
    worker.finish()
    members.beat("a", epoch)
    assert members.assigned("a") == {}
    worker.finish()
    assert members.settle("a", "b") == {"a": {"t": [0, 1, 2]}, "b": {"t": [3, 4, 5]}}


def test_a_map_yields_between_runs_of_items():
    seen = []
    steps = map_in_steps(seen.append, range(5), 2)
    assert [len(seen) for _ in steps] == [2, 4]
    assert seen == [0, 1, 2, 3, 4]
