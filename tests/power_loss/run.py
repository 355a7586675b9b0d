"""The simulation: one machine, one broker, its clients, and crashes.

A seed decides the configuration, every client's actions, the interleaving of worker jobs and event loop
iterations, when the power fails and what the disk keeps.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable
from typing import Any

from barnabas.config.settings import Settings, load_settings
from barnabas.storage.checkpoints.directory_checkpoints import CLEAN_SHUTDOWN_FILE
from tests.power_loss.check import Checker
from tests.power_loss.clients import (
    Action,
    Client,
    Committer,
    Consumer,
    IdempotentProducer,
    PlainProducer,
    TransactionalProducer,
)
from tests.power_loss.history import PartitionHistory, expect
from tests.power_loss.machine import (
    NEVER,
    ROOT,
    PowerLossError,
    SimulatedBroker,
    SimulatedConnection,
    SimulatedMachine,
    simulated_parts,
)
from tests.power_loss.topics import Administrator, TopicHistory

STEPS_MAX = 70
CRASHES = 4
STOP_AGAIN_EVERY = 12
"""One in this many startups is shut down at once; more would sync data that other checks need unsynced."""

OFFSETS_TOPIC = "plain"


class PowerLossRun:
    """The machine, clients and checker of one seed.

    Attributes:
        internal_durable: the broker keeps its default of flush.messages=1, so internal topics are durable.
        topics: includes deleted ones.
        story: the trace that a failure prints.
    """

    offsets_topic = OFFSETS_TOPIC
    fixed_settings = ()
    keyed_configs = ()
    interrupts_swaps = False

    def __init__(
        self, seed: int, *, steps_max: int = STEPS_MAX, crashes: int = CRASHES, durable: bool = False
    ) -> None:
        self.seed = seed
        self.random = random.Random(seed)
        self._stops = random.Random(f"stops {seed}")  # separate, so other seeds are unaffected
        self.machine = SimulatedMachine(self.random)
        self.internal_durable = self.random.randrange(2) == 0 or durable
        self.settings = self._make_settings()
        self.topics: list[TopicHistory] = []
        self.producer_ids: set[int] = set()
        self.story: list[str] = []
        self._steps_max = steps_max
        self._crashes = crashes
        self._answers: deque[Callable[[], None]] = deque()
        self._under_way: dict[Client, Action] = {}
        self._is_dead = self._has_started = False
        self._administrator = Administrator(self, "admin")
        self.transactional = [TransactionalProducer(self, f"t{n}") for n in range(2)]
        self.committers = [Committer(self, f"g{n}") for n in range(2)]
        self.clients: list[Client] = [
            self._administrator,
            PlainProducer(self, "p0"),
            PlainProducer(self, "p1"),
            IdempotentProducer(self, "i0"),
            IdempotentProducer(self, "i1"),
            IdempotentProducer(self, "i2"),
            Consumer(self, "c0"),
            Consumer(self, "c1"),
            *self.transactional,
            *self.committers,
        ]
        self.checker = Checker(self)

    def _make_settings(self) -> Settings:
        draw = self.random.choice
        overrides = {
            "listeners": "PLAINTEXT://localhost:9092",
            "log.dirs": ROOT,
            "cold.read.threads": "0",
            "auto.create.topics.enable": "false",
            "offsets.topic.num.partitions": draw(("1", "2")),
            "transaction.state.log.num.partitions": draw(("1", "2")),
            "log.flush.offset.checkpoint.interval.ms": draw(("300", "3000", "60000")),
            "log.flush.start.offset.checkpoint.interval.ms": draw(("300", "3000", "60000")),
            "replica.high.watermark.checkpoint.interval.ms": draw(("300", "5000")),
            "log.retention.check.interval.ms": draw(("500", "5000")),
            "log.segment.delete.delay.ms": draw(("0", "1000")),
            "log.cleaner.enable": draw(("true", "false")),
            "log.cleaner.backoff.ms": draw(("300", "5000")),
            "log.cleaner.dedupe.buffer.size": "1048576",
        }
        if not self.internal_durable:
            overrides["log.flush.interval.messages"] = str(2**63 - 1)
        return load_settings(
            overrides=[*(f"{key}={value}" for key, value in overrides.items()), *self.fixed_settings]
        )

    # Used by the clients -----------------------------------------------------------------------------

    def any_partition(self, *, compacted: bool = True) -> PartitionHistory | None:
        there = [
            history
            for topic in self.topics
            if topic.state == "there" and (compacted or not topic.is_compacted)
            for history in topic.histories
        ]
        return self.random.choice(there) if there else None

    def producer_id_given(self, producer_id: int) -> None:
        expect(producer_id not in self.producer_ids, f"producer id {producer_id} was given twice")
        self.producer_ids.add(producer_id)

    def trace(self, what: str) -> None:
        self.story.append(f"{self.machine.clock.monotonic_ms():7d} {self.machine.operations:5d} {what}")

    # Running -----------------------------------------------------------------------------------------

    @property
    def broker(self) -> SimulatedBroker:
        assert self.machine.broker is not None
        return self.machine.broker

    def run(self) -> None:
        """Run through all crashes, shut down cleanly, restart, and run the final checks."""
        with simulated_parts(self.machine):
            self._run()

    def _run(self) -> None:
        for number in range(self._crashes + 1):
            is_last = number == self._crashes
            stopped = False
            self.machine.crash_at = NEVER if is_last else self._crash_point(is_first=number == 0)
            try:
                self._start()
                self._create_first_topics()
                for _ in range(self.random.randrange(self._steps_max // 2, self._steps_max)):
                    self._step()
                if is_last or not self.random.randrange(4):
                    self._stop()
                    stopped = True
            except PowerLossError as loss:
                self.trace(str(loss))
            self._crash(stopped=stopped)
        self._start()
        self.checker.check_at_the_end()

    def _crash_point(self, *, is_first: bool) -> int:
        """Choose the operation before which the power fails; some crashes hit startup itself."""
        span = self.random.choice((60, 400, 1500) if not is_first else (300, 1500))
        return self.machine.operations + 1 + self.random.randrange(span)

    def _start(self) -> None:
        self.trace("start")
        self.checker.before_start()
        broker = SimulatedBroker(self.settings, self.machine)
        self.machine.broker = broker
        self.machine.preempt = None
        broker.start()
        self._has_started = True
        found = self.checker.check_recovered()
        if not self.random.randrange(4):
            self._start_again(found)
        elif not self._stops.randrange(STOP_AGAIN_EVERY):
            self._stop_again()
        self.broker.settle()
        self.machine.preempt = self._preempted
        self.checker.check_settled()

    def _start_again(self, found: dict[str, Any]) -> None:
        """Kill the broker immediately and restart it: recovery must give the same result."""
        self.trace("killed and started again")
        self.machine.kill()
        self.checker.before_start()
        broker = self.machine.broker = SimulatedBroker(self.settings, self.machine)
        broker.start()
        again = self.checker.check_recovered()
        differing = [name for name in {*found, *again} if found.get(name) != again.get(name)]
        first = next(iter(differing), "")
        expect(
            not differing, f"recovered again, {differing} differ: {found.get(first)}, then {again.get(first)}"
        )

    def _stop_again(self) -> None:
        """Shut down immediately and restart: the next startup must finish this one's work."""
        self.trace("stopped at once and started again")
        self._has_started = False
        expect(self.broker.stop_at_once(), "the stop was not clean")
        self.checker.before_start()
        broker = self.machine.broker = SimulatedBroker(self.settings, self.machine)
        broker.start()
        self._has_started = True
        self.checker.check_recovered()

    def _stop(self) -> None:
        self.trace("stop")
        self.machine.preempt = None
        expect(self.broker.stop_cleanly(), "the stop was not clean")
        self._break_connections()
        self.trace("stopped")

    def _crash(self, *, stopped: bool) -> None:
        self._break_connections()
        keep_all = self._keeps_all(stopped=stopped)
        self.trace(f"crash{' of the process only' if keep_all else ''}{' after the stop' if stopped else ''}")
        self.checker.record_written(all_kept=keep_all or stopped)
        disk, marker = self.machine.disk, f"{ROOT}/{CLEAN_SHUTDOWN_FILE}"
        is_unmarked = self._has_started and not disk.exists(marker)
        self._has_started = False
        self.machine.lose_power(keep_all=keep_all)
        expect(not (is_unmarked and disk.exists(marker)), "the clean shutdown marker has come back")

    def _keeps_all(self, *, stopped: bool) -> bool:
        """Decide whether only the process dies."""
        return not stopped and not self.random.randrange(4)

    def is_expected(self, _logged: str) -> bool:
        """Whether the broker may log this error. With a working disk it may log none."""
        return False

    def _create_first_topics(self) -> None:
        admin = self._administrator
        self._act(admin, admin.find_coordinators())
        self.broker.settle()
        self._deliver()
        flush = self.random.choice(("1", None))
        for name, partitions, configs in (
            (OFFSETS_TOPIC, 2, {}),
            ("safe", 2, {"flush.messages": "1"}),
            ("keyed", 1, {"cleanup.policy": "compact", "flush.messages": flush, **dict(self.keyed_configs)}),
        ):
            if not any(topic.name == name and topic.state != "gone" for topic in self.topics):
                self._act(admin, admin.create_first(name, partitions, configs))
                self.broker.settle()
                self._deliver()

    def _step(self) -> None:
        choice = self.random.randrange(12)
        if choice < 7:
            self._act_somebody()
        elif choice < 9:
            self.machine.step_threads()
        elif choice < 11:
            self.machine.clock.advance_ms(self.random.choice((0, 5, 50, 300, 300, 2000, 9000)))
        self.broker.loop.run_turn()
        if self.random.randrange(3):
            self._deliver()

    def _preempted(self) -> None:
        """Let the event loop run while a worker waits for the disk."""
        if self.random.randrange(4):
            return
        self.machine.preempt = None
        try:
            for _ in range(self.random.randrange(1, 4)):
                self._act_somebody()
                self.broker.loop.run_turn()
                self._deliver()
        finally:
            self.machine.preempt = self._preempted

    def _act_somebody(self) -> None:
        idle = [client for client in self.clients if not client.is_busy]
        if idle:
            client = self.random.choice(idle)
            self._act(client, client.action())

    def _act(self, client: Client, action: Action) -> None:
        client.is_busy = True
        self._resume(client, action, None)

    def _resume(self, client: Client, action: Action, answer: Any) -> None:
        self._under_way[client] = action
        try:
            asked = action.send(answer)
        except StopIteration:
            client.is_busy = False
            del self._under_way[client]
            return
        if self._is_dead:
            self._resume(client, action, None)
            return
        if client.connection.closed is not None:
            client.connection = SimulatedConnection(client.name)
        connection = client.connection

        def answered(response: Any) -> None:
            # A response counts as given when it is sent, even if the power fails before the client receives
            # it.
            self._answers.append(lambda: self._resume(client, action, response))

        self.trace(f"{client.name} asks {type(asked.request).__name__}")
        connection.ask(
            self.broker.dispatcher, asked.request, asked.version, next(self.machine.correlation_ids), answered
        )

    def _deliver(self) -> None:
        """Deliver responses to the clients, which then send their next requests."""
        for _ in range(len(self._answers)):
            self._answers.popleft()()

    def _break_connections(self) -> None:
        """Deliver responses sent before the power loss, and drop the requests that follow them."""
        self._is_dead = True
        self._deliver()
        for client, action in list(self._under_way.items()):
            self._resume(client, action, None)
        self._is_dead = False
        for client in self.clients:
            client.reconnected()
