"""Calls from other threads wake the loop, whatever the moment."""

from collections import deque
from collections.abc import Callable

from barnabas.base.clock import SystemClock
from barnabas.net.reactor import Reactor
from barnabas.timing.timer_wheel import TimerWheel

Call = Callable[[], object]


class OvertakenCalls(deque[Call]):
    """Runs a loop iteration, which takes the call, before the calling thread has woken the loop."""

    reactor: Reactor
    is_overtaking = True

    def append(self, call: Call) -> None:
        super().append(call)
        if self.is_overtaking:
            self.reactor.run_turn()


def test_a_threadsafe_call_that_runs_before_its_wakeup_does_not_lose_the_next_calls_wakeup() -> None:
    reactor = Reactor(timers=TimerWheel(SystemClock().monotonic_ms()))
    calls = reactor._calls_from_threads = OvertakenCalls()
    calls.reactor = reactor
    seen: list[str] = []
    try:
        reactor.call_soon_threadsafe(lambda: seen.append("overtaken"))
        assert seen == ["overtaken"]
        calls.is_overtaking = False
        reactor.run_turn()  # consumes the late wakeup
        reactor.call_soon_threadsafe(lambda: seen.append("next"))
        assert reactor._poller.poll(0, 1), "the loop would sleep through this call"
        reactor.run_turn()
        assert seen == ["overtaken", "next"]
        assert not reactor._poller.poll(0, 1), "the loop would spin"
    finally:
        reactor.close()
