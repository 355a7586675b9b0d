"""Power loss under a log: whatever happens to unsynced data, the recovered log is a prefix.

Each seed appends, flushes, rolls, truncates, deletes records, checkpoints and closes at random on a
MemoryDisk that loses power at a random operation, even in the middle of recovering from the last crash. After
each restart the log must hold a prefix of what was appended that includes everything flushed, its indexes
must agree with its batches, and appending must still work.
"""

from dataclasses import dataclass, field
from functools import partial

import pytest

from barnabas.base.timeline import Timeline
from barnabas.protocol.record_batch import iter_batches
from barnabas.storage.flush import durable_logs
from barnabas.storage.log import Log
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_manager import LogManager
from barnabas.storage.topic_partition import TopicPartition
from tests.crash.power import FailingMachine, PowerLossError
from tests.support.efforts import seeds
from tests.support.index_entries import wrong_entries
from tests.support.seeded_entropy import SeededEntropy
from tests.support.storage_setup import TOPIC_ID, batch

ROUNDS = 6
CONFIGS = [
    LogConfig(segment_bytes=2000, index_interval_bytes=200, retention_ms=-1, preallocate=preallocate)
    for preallocate in (False, True)
]
TOPIC = "t"


@dataclass
class Model:
    """The batches that a recovered log must and may hold.

    Attributes:
        batches: every appended batch as stored, by base offset, in order; cut by truncations.
        flushed_end: nothing below may be lost.
        start: the highest offset that records were deleted up to. Until a checkpoint is written, a crash may
            move the log start back below it, without the leader epochs of those records.
    """

    batches: dict[int, bytes] = field(default_factory=dict)
    flushed_end: int = 0
    start: int = 0

    @property
    def end(self) -> int:
        return max((next(iter_batches(b))[1].next_offset for b in self.batches.values()), default=0)

    def truncate(self, end: int) -> None:
        self.batches = {base: b for base, b in self.batches.items() if base < end}
        self.flushed_end = min(self.flushed_end, end)


class LogWorkload(FailingMachine):
    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.model = Model()
        # Half of the machines preallocate: unwritten space must not be mistaken for batches.
        self.config = CONFIGS[seed // 2 % 2]
        self.sequence = 0
        self.epoch = 0

    def start(self) -> LogManager:
        manager = LogManager(
            disk=self.disk, clock=Timeline(self.clock), entropy=SeededEntropy(self.random),
            directories=["/a"], config_for=lambda _: self.config,
        )  # fmt: skip
        manager.start()
        if not manager.directories[0].online:
            raise PowerLossError(5, "power lost while starting")
        return manager

    def work(self, manager: LogManager) -> None:
        """Run random operations until the power fails, or shut down cleanly."""
        log = manager.registry.get_or_create(TOPIC, 0, TOPIC_ID, self.config)
        self.check(log)
        self.epoch += 1
        for _ in range(self.random.randrange(1, 60)):
            self.step(manager, log)
        if self.random.randrange(3) == 0 and manager.shutdown():
            self.model.flushed_end = self.model.end

    def step(self, manager: LogManager, log: Log) -> None:
        action = self.random.randrange(24)
        self.clock.advance_ms(self.random.randrange(40_000))
        if action < 16:
            self.append(log)
        elif action < 18:
            log.flush()
            self.model.flushed_end = log.log_end_offset
        elif action == 18:
            log.roll()
        elif action == 19 and self.random.randrange(3) == 0 and log.log_end_offset > log.log_start_offset:
            target = self.random.randrange(log.log_start_offset, log.log_end_offset + 1)
            # A crash may or may not keep the truncation, which removes whole batches.
            across = max((base for base in self.model.batches if base <= target), default=0)
            self.model.flushed_end = min(self.model.flushed_end, across)
            log.truncation.truncate_to(target)
            self.model.truncate(log.log_end_offset)
        elif action == 20 and self.random.randrange(3) == 0:
            target = self.random.randrange(log.log_start_offset, log.log_end_offset + 1)
            self.model.start = max(self.model.start, target)
            log.delete_records(target, log.log_end_offset)
        elif action == 21:
            manager.registry.checkpoints.write_recovery_points()
        elif action == 22:
            manager.registry.checkpoints.write_log_starts()
        else:
            manager.handle_timer(self.clock.monotonic_ms())
        if not log.directory.online:
            raise PowerLossError(5, "power lost")

    def append(self, log: Log) -> None:
        count = self.random.randrange(1, 4)
        known = log.producers.producers.get(5)
        sequence = known.last_sequence + 1 if known is not None else self.sequence
        made = batch(
            count, timestamp=self.clock.wall_ms(), value_bytes=self.random.randrange(120),
            producer_id=5, producer_epoch=0, base_sequence=sequence,
        )  # fmt: skip
        base = log.log_end_offset
        stored = base.to_bytes(8, "big") + made[8:12] + self.epoch.to_bytes(4, "big") + made[16:]
        self.model.batches[base] = stored
        log.append([made], leader_epoch=self.epoch)
        self.sequence = sequence + count

    def check(self, log: Log) -> None:
        """Compare a newly opened log with the model, and drop lost batches from the model."""
        model = self.model
        assert log.log_end_offset >= model.flushed_end, "flushed records are lost"
        assert log.recovery_point <= log.log_end_offset
        found = b""
        for segment in log.segments:
            content = segment.leased.file.read_at(0, segment.size + self.config.segment_bytes)
            if self.config.preallocate and not segment.size and len(content) == self.config.segment_bytes:
                assert segment is log.segments.active, "a sealed segment is longer than its batches"
                assert not any(content)
                content = b""
            assert len(content) == segment.size, "bytes are left behind the last batch"
            found += content
            assert not list(wrong_entries(segment, content))
        expected = [model.batches[base] for base in sorted(model.batches)]
        first = next(iter_batches(found))[1].base_offset if found else log.log_end_offset
        position = 0
        for stored in [b for b in expected if int.from_bytes(b[:8], "big") >= first]:
            if position == len(found):
                break
            assert found[position : position + len(stored)] == stored, f"not a prefix at byte {position}"
            position += len(stored)
        assert position == len(found), "batches that nobody appended"
        assert first <= max(log.log_start_offset, 0) or not found
        model.truncate(log.log_end_offset)
        heads = [header for _, header in iter_batches(found)]
        if heads and 5 in log.producers.producers:
            assert log.producers.producers[5].last_offset == heads[-1].last_offset
            assert log.producers.producers[5].last_sequence == heads[-1].last_sequence
        elif heads:
            assert log.log_start_offset >= log.log_end_offset, "the producer is forgotten"
        for header in heads:
            epoch = log.leader_epochs.epoch_for(header.base_offset)
            assert header.base_offset < max(log.log_start_offset, model.start) or (
                epoch == header.partition_leader_epoch
            )


def run(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    machine = LogWorkload(seed)
    # Half of the machines sync the whole volume at shutdown, as brokers with many logs do.
    monkeypatch.setattr(durable_logs, "TOGETHER_FROM", 1 + seed % 2)
    for _ in range(ROUNDS):
        machine.run_until_crash(lambda: machine.work(machine.start()), 300)
    manager = machine.start()
    log = manager.registry.get(TOPIC, 0)
    if log is not None:
        machine.check(log)
        machine.append(log)
    assert manager.shutdown()
    again = machine.start()
    assert log is None or again.registry.logs[TopicPartition(TOPIC, 0)].log_end_offset == log.log_end_offset


@pytest.mark.quick(cases=2)
@pytest.mark.parametrize("seed", seeds(150, 500, 2000))
def test_after_power_loss_the_log_is_a_prefix_of_the_appends_and_has_every_flushed_one(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    run(seed, monkeypatch)


@pytest.mark.extended
@pytest.mark.parametrize("new_start", [50, 200])
def test_power_loss_while_a_log_restarts_at_a_new_offset_never_mixes_old_and_new_batches(
    new_start: int,
) -> None:
    def restart_and_append(log: Log) -> None:
        log.truncation.restart_step(new_start)
        for _ in range(3):
            log.append([batch()], leader_epoch=3)

    outcomes = set()
    for seed in range(200):
        machine = LogWorkload(seed)
        manager = machine.start()
        log = manager.registry.get_or_create(TOPIC, 0, TOPIC_ID, machine.config)
        log.truncation.restart_step(100)
        log.sync_cut()
        for _ in range(3):
            log.append([batch()], leader_epoch=7)
        log.flush()
        manager.registry.checkpoints.write_recovery_points()
        machine.run_until_crash(partial(restart_and_append, log), 40)
        log = machine.start().registry.logs[TopicPartition(TOPIC, 0)]
        stored = b"".join(one.leased.file.read_at(0, one.size) for one in log.segments)
        found = [(head.base_offset, head.partition_leader_epoch) for _, head in iter_batches(stored)]
        assert found in ([(100 + n, 7) for n in range(3)], [(new_start + n, 3) for n in range(len(found))])
        assert all(log.leader_epochs.epoch_for(offset) == epoch for offset, epoch in found), seed
        outcomes.add(found[0][1] if found else None)
    assert outcomes == {7, 3, None}
