"""A simulated machine that loses power, running a broker without sockets.

The broker is the real `server.Broker`, with its handlers, coordinators, periodic tasks and clean shutdown;
only the event loop and the worker threads are replaced by ones that the simulation steps. Frames enter at the
dispatcher and leave at a connection, as bytes. Worker jobs run at a seeded later moment, and the event loop
may run between any two of their disk operations, as it does while a real thread waits for a sync.

The power fails before the n-th operation that changes the disk. PowerLossError is not an Exception, so that
no handler can catch it and continue.
"""

from __future__ import annotations

import itertools
import random
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from types import SimpleNamespace
from typing import Any

from barnabas.config.settings import Settings
from barnabas.protocol import frames, messages
from barnabas.server import broker as broker_module
from barnabas.server import component_configs, log_cleaning, worker_threads
from barnabas.server.broker import Broker
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_manager import LogManager
from barnabas.system.region import FileSlice
from harness.sim.clock import ManualClock
from harness.sim.disk import MemoryDisk
from tests.support.connections import SocketlessConnection
from tests.support.seeded_entropy import SeededEntropy

ROOT = "/data/log"
NEVER = 1 << 60

_CHANGES_NOTHING = frozenset(("read", "stall", "refuse", "bring_in"))
_TURNS_MAX = 10_000


class PowerLossError(BaseException):
    """The machine lost power: all running code stops."""


class SimulatedLoop:
    """A fake reactor with callbacks, timers and end-of-iteration hooks, but no connections."""

    def __init__(self, *, timers: Any, clock: Any, limits: Any = None, on_slice_error: Any = None) -> None:
        self._timers = timers
        self._clock = clock
        self._calls: deque[Callable[[], object]] = deque()
        self._at_turn_end: list[Callable[[], object]] = []
        self._stopping_hooks: list[Callable[[], object]] = []
        self.cold_reads: Any = None
        self.listeners: tuple[Any, ...] = ()
        self.is_stopping = self.must_stop = False
        self.is_holding = False
        self.while_holding: Callable[[], object] = lambda: None

    def hold_connections(self, is_holding: bool) -> None:
        self.is_holding = is_holding

    def listen(self, config: Any, handler: Any) -> Any:
        return SimpleNamespace(port=9092, traffic=SimpleNamespace(tls=None), handler=handler)

    def limit_connections(self, limits: Any) -> None:
        """Do nothing: the simulated loop has no connections."""

    def limit_listener(self, listener: Any, max_connections: int, creation_rate: int = 0) -> None:
        """Do nothing."""

    def call_soon(self, callback: Callable[[], object]) -> None:
        self._calls.append(callback)

    call_soon_threadsafe = call_soon

    def call_later(self, delay_ms: int, callback: Callable[[], None]) -> Any:
        return self._timers.add(self._clock.monotonic_ms() + delay_ms, callback)

    def call_at_turn_end(self, callback: Callable[[], object]) -> None:
        self._at_turn_end.append(callback)

    call_promptly = call_at_turn_end

    def defer(self, callback: Callable[[], object]) -> bool:
        """Treat all requests before the next iteration as having arrived together."""
        self._calls.append(callback)
        return True

    def stop(self, _deadline_ms: int) -> None:
        self.must_stop = True

    def add_stopping_hook(self, callback: Callable[[], object]) -> None:
        self._stopping_hooks.append(callback)

    def close(self) -> None:
        """Do nothing."""

    @property
    def is_idle(self) -> bool:
        """Whether an iteration would do nothing until time advances."""
        return not self._calls and not self._at_turn_end

    def connections(self):
        return []

    def run_turn(self) -> None:
        """Run what is due. An exception in a call fails the simulation, where a reactor would log it."""
        if self.is_holding:
            self.while_holding()
        for _ in range(len(self._calls)):
            self._calls.popleft()()
        deadline_ms = self._timers.next_deadline_ms()
        now_ms = self._clock.monotonic_ms()
        if deadline_ms is not None and deadline_ms <= now_ms:
            self._timers.advance(now_ms, 256)
        calls, self._at_turn_end = self._at_turn_end, []
        for call in calls:
            call()

    def begin_stopping(self) -> None:
        self.is_stopping = True
        for hook in self._stopping_hooks:
            hook()


class SimulatedThreads:
    """A fake worker thread or pool that runs its jobs when the simulation steps it.

    Args:
        deliver: queues a callback on the loop.
        is_ordered: whether jobs run in order, as on one thread, or in random order.
    """

    def __init__(
        self, machine: SimulatedMachine, deliver: Callable[[Callable[[], None]], None], is_ordered: bool
    ) -> None:
        self._machine = machine
        self._deliver = deliver
        self._is_ordered = is_ordered
        self._queue: list[tuple[Callable[[], None], Callable[[OSError | None], None]]] = []
        machine.threads.append(self)

    def __len__(self) -> int:
        return len(self._queue)

    def run(self, work: Callable[[], None], done: Callable[[OSError | None], None]) -> None:
        self._queue.append((work, done))

    def step(self) -> None:
        machine = self._machine
        number = 0 if self._is_ordered else machine.random.randrange(len(self._queue))
        work, done = self._queue.pop(number)
        error: OSError | None = None
        machine.is_off_loop = True
        try:
            work()
        except OSError as raised:
            error = raised
        finally:
            machine.is_off_loop = False
        self._deliver(partial(done, error))

    def close(self, *, wait: bool = True, drain: bool = False) -> None:
        """Stop the workers: a single thread drains its queue, a pool finishes only jobs that had begun."""
        while self._queue:
            if drain or self._is_ordered or self._machine.random.randrange(2):
                self.step()
            else:
                self._queue.clear()


class SimulatedConnection(SocketlessConnection):
    """A client connection that passes each response to its request's callback.

    Attributes:
        closed: why the broker closed it.
    """

    def __init__(self, name: str) -> None:
        self.id = name
        self.closed: str | None = None
        self._asked: tuple[int, int] = (-1, -1)
        self._answered: Callable[[Any], None] = lambda _: None

    def ask(
        self,
        dispatcher: Any,
        request: Any,
        version: int,
        correlation_id: int,
        answered: Callable[[Any], None],
    ) -> None:
        """Send a request; `answered` gets the response, None for acks=0, at once or later."""
        assert not self.requests_in_flight
        key = request.api_key
        self._asked, self._answered = (key, version), answered
        header = frames.encode_request_header(key, version, correlation_id, self.id)
        self.requests_in_flight = 1
        dispatcher.request_received(self, memoryview(bytearray(header + request.encode(version))))

    def respond(self, parts: list[Any], when_sent: Callable[[], None]) -> None:
        raw = b""
        for part in parts:
            if isinstance(part, FileSlice):
                raw += part.read()
                part.release()
            else:
                raw += bytes(part)
        self.requests_in_flight = 0
        key, version = self._asked
        _, body = frames.decode_response_header(memoryview(raw), key, version)
        self._answered(messages.BY_KEY[key].response.decode(raw, version, body))
        when_sent()

    def complete_without_response(self) -> None:
        self.requests_in_flight = 0
        self._answered(None)

    def close(self, reason: str) -> None:
        """Record the reason; a pending request gets None as its response."""
        self.closed = reason
        if self.requests_in_flight:
            self.requests_in_flight = 0
            self._answered(None)


@contextmanager
def simulated_parts(machine: SimulatedMachine) -> Iterator[None]:
    threads = partial(SimulatedThreads, machine)

    def pool(deliver: Any, name: str = "", **_: Any) -> SimulatedThreads:
        return threads(deliver, is_ordered=name == "barnabas-worker")

    replaced = (
        (broker_module, "Reactor", SimulatedLoop),
        (worker_threads, "WorkerPool", pool),
        (log_cleaning, "WorkerPool", pool),
    )
    kept = [getattr(module, name) for module, name, _ in replaced]
    try:
        for module, name, part in replaced:
            setattr(module, name, part)
        yield
    finally:
        for (module, name, _), part in zip(replaced, kept, strict=True):
            setattr(module, name, part)


class SimulatedBroker(Broker):
    """The real broker with tiny segments, on a loop and threads that the simulation steps."""

    loop: SimulatedLoop

    def __init__(self, settings: Settings, machine: SimulatedMachine) -> None:
        self._machine = machine
        self._shrunk: dict[int, tuple[LogConfig, LogConfig]] = {}
        machine.threads.clear()
        super().__init__(settings, clock=machine.clock, disk=machine.disk, entropy=machine.entropy)
        self.loop = self._reactor  # type: ignore[assignment]
        # Startup runs the loop itself after a restore, and then waits for time and for the workers.
        self.loop.while_holding = lambda: machine.step_threads() or machine.clock.advance_ms(10)

    def _log_config(self, topic: str) -> LogConfig:
        config = super()._log_config(topic)
        known = self._shrunk.get(id(config))
        if known is None:
            small = replace(
                config,
                segment_bytes=min(config.segment_bytes, self._machine.segment_bytes),
                index_interval_bytes=self._machine.index_interval_bytes,
            )
            known = self._shrunk[id(config)] = (config, small)
        return known[1]

    def _join(self, *args: Any, **options: Any) -> Any:
        make = component_configs.metadata_log_config
        shrunk = {
            "segment_bytes": self._machine.metadata_segment_bytes,
            "max_record_bytes_between_snapshots": self._machine.metadata_snapshot_bytes,
            "max_retention_bytes": self._machine.metadata_snapshot_bytes * 3,
            "clean_stop_snapshot_bytes": self._machine.metadata_snapshot_bytes,
        }
        try:
            component_configs.metadata_log_config = lambda settings: replace(make(settings), **shrunk)
            return super()._join(*args, **options)
        finally:
            component_configs.metadata_log_config = make

    @property
    def logs(self) -> LogManager:
        return self._logs

    @property
    def replicas(self) -> Any:
        return self._replicas

    @property
    def controller(self) -> Any:
        return self._controller

    @property
    def dispatcher(self) -> Any:
        return self._dispatcher

    def settle(self) -> None:
        """Run the loop and the workers until they are idle, without advancing time."""
        for _ in range(_TURNS_MAX):
            if self._machine.step_threads():
                continue
            # Timers may be due even when nothing else is.
            self.loop.run_turn()
            if self.loop.is_idle and not any(self._machine.threads):
                return
        raise AssertionError("the broker never comes to rest")

    def stop_cleanly(self) -> bool:
        """Shut down as on SIGTERM, completing requests in flight; return whether everything was flushed."""
        self.loop.begin_stopping()
        self.settle()
        return self._shut_down()

    def stop_at_once(self) -> bool:
        """Shut down before the loop's first iteration."""
        self.loop.begin_stopping()
        return self._shut_down()


class SimulatedMachine:
    """The disk, clock and entropy of one machine, and the operation at which it loses power.

    Attributes:
        operations: how many operations have changed the disk.
        crash_at: the number of the operation before which the power fails.
        preempt: called between operations of worker threads; it may run the event loop.
        on_gone: called before a segment's file is renamed or unlinked.
        is_off_loop: a worker thread's job is running.
    """

    def __init__(self, source: random.Random) -> None:
        self.random = source
        self.clock = ManualClock()
        self.disk = MemoryDisk(self.clock)
        self.disk.on_operation = self._operation
        self.entropy = SeededEntropy(random.Random(source.getrandbits(32)))
        self.segment_bytes = source.choice((600, 900, 2000))
        self.index_interval_bytes = source.choice((0, 150, 400))
        self.metadata_segment_bytes = source.choice((1500, 5000))
        self.metadata_snapshot_bytes = source.choice((1000, 4000))
        self.operations = 0
        self.crash_at = NEVER
        self.preempt: Callable[[], None] | None = None
        self.on_gone: Callable[[str], None] | None = None
        self.threads: list[SimulatedThreads] = []
        self.is_off_loop = False
        self.broker: SimulatedBroker | None = None
        self.correlation_ids = itertools.count(1)

    def _operation(self, what: str, path: str) -> None:
        if what in _CHANGES_NOTHING:
            return
        self.operations += 1
        if self.operations >= self.crash_at:
            raise PowerLossError(f"power is gone before {what} {path}")
        if self.on_gone is not None and what in ("rename", "unlink") and path.endswith(".log"):
            self.on_gone(path)
        if (
            self.preempt is not None
            and self.is_off_loop
            # A checkpoint is written under a lock, which the loop may ask for.
            and path.startswith(ROOT + "/")
            and "/" in path[len(ROOT) + 1 :]
        ):
            self.is_off_loop = False
            try:
                self.preempt()
            finally:
                self.is_off_loop = True

    def step_threads(self) -> bool:
        """Run one job of a random worker; return False if none has any."""
        busy = [threads for threads in self.threads if threads]
        if busy:
            self.random.choice(busy).step()
        return bool(busy)

    def lose_power(self, *, keep_all: bool) -> None:
        """Stop the broker and drop unsynced data at random; with `keep_all`, only the process dies."""
        self.crash_at = NEVER
        self.kill(keep_all=keep_all)

    def kill(self, *, keep_all: bool = True) -> None:
        """Like `lose_power`, but a scheduled power loss stays scheduled."""
        self.broker = None
        self.disk.crash(self.random, keep_all=keep_all)
