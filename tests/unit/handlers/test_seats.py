"""Only two long requests of an API run at once, and no way of ending one leaves its seat taken."""

from collections import deque
from contextlib import suppress

import pytest

from barnabas.base.limits import STEP_US
from barnabas.handlers.abortable import Abortable
from barnabas.handlers.seats import Seats
from barnabas.timing.steps import StepRunner, in_thread, wait_for


class Memory:
    held_bytes = 0

    def hold(self, size_bytes):
        self.held_bytes += size_bytes

    def add_task(self, task):
        self.task = task

    def end_task(self, task):
        pass


class Api:
    def __init__(self):
        self.now_us, self.calls, self.jobs, self.log = 0, deque(), deque(), []
        self.seats = Seats(lambda: self.now_us)
        self.runner = StepRunner(lambda: self.now_us, self.calls.append, lambda *job: self.jobs.append(job))

    def start(self, steps, memory=None):
        memory = memory or Memory()
        self.runner.run(Abortable(steps, memory, self.seats))
        return memory

    def working(self, name, slices=3):
        for _ in range(slices):
            self.now_us += STEP_US
            self.log.append(name)
            yield None

    def settle(self):
        while self.calls:
            self.calls.popleft()()
        return "".join(self.log)


def test_further_requests_wait_after_their_first_step_which_counts_as_memory_and_short_ones_never_wait():
    api = Api()
    memories = [api.start(api.working(name)) for name in "abcd"]
    api.start(api.log.append("!") for _ in range(1))
    assert api.settle() == "abcd!ababcdcd"
    assert [one.held_bytes > 0 for one in memories] == [False, False, True, True]


def test_only_two_requests_have_work_for_the_threads():
    api = Api()
    for _ in range(5):
        api.start(in_thread(int))
    for left in (2, 2, 2, 2, 1):
        assert len(api.jobs) == left
        work, done = api.jobs.popleft()
        done(work())
        api.settle()
    assert not api.jobs


@pytest.mark.parametrize("end", ["waits", "is evicted", "fails"])
def test_a_request_gives_up_its_seat_when_it(end):
    def first():
        yield from api.working("a", 2)
        if end == "fails":
            raise KeyError
        yield from wait_for(lambda _: None) if end == "waits" else in_thread(int)

    api = Api()
    api.start(in_thread(int))  # keeps the other seat
    seated, evicted, _ = api.start(first()), api.start(api.working("b")), api.start(api.working("c"))
    evicted.task.abort()
    with suppress(KeyError):
        api.settle()
    if end == "is evicted":
        assert api.settle() == "abca"
        seated.task.abort()
    assert api.settle() == "abcacc"


def test_a_request_keeps_its_seat_while_it_waits_for_its_own_chunk():
    def outer():
        def inner(resume):
            yield from api.working("i", 2)
            resume(None)

        yield from api.working("o", 1)
        yield from wait_for(lambda resume: api.start(inner(resume), memory))
        yield from api.working("o", 2)

    api, memory = Api(), Memory()
    api.start(in_thread(int))
    api.start(outer(), memory)
    api.start(api.working("x"))
    assert api.settle() == "oxiiooxx"
