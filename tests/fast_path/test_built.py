"""The extension appends coordinators' batches and commit markers exactly as Python does."""

import random
from unittest import mock

import pytest

from barnabas.coordinator.runtime.appender import TransactionEnd
from barnabas.protocol.compression import Codec
from barnabas.protocol.record_batch_builder import build_batch
from barnabas.replica.grants import Grants
from barnabas.replica.produce import BuiltBatch
from tests.fast_path.reference import without_extension
from tests.fast_path.stage import running
from tests.fast_path.steady import Steady

SETTINGS = [
    ("flush.messages", "1"),
    ("flush.messages", "3"),
    ("flush.messages", None),
    ("message.timestamp.type", "LogAppendTime"),
    ("message.timestamp.type", None),
    ("max.message.bytes", "70"),
    ("max.message.bytes", None),
    ("max.message.bytes", None),
    ("min.insync.replicas", "2"),
    ("min.insync.replicas", None),
]


def built_batch(chance, now_ms):
    producer = chance.randrange(3), chance.choice((0, 1, 1, 1, 1))
    if chance.random() < 0.3:
        return TransactionEnd(
            producer_id=producer[0],
            producer_epoch=producer[1],
            coordinator_epoch=chance.choice((0, 1, 1, 1, 1)),
            committed=chance.random() < 0.7,
        ).batch(now_ms)
    pairs = [(b"key", bytes(chance.randrange(400)))] * chance.randrange(1, 4)
    codec = Codec.GZIP if chance.random() < 0.05 else Codec.NONE
    return BuiltBatch(build_batch(pairs, now_ms, codec, chance.choice((None, producer))))


def play(seed, directory):
    chance, seen = random.Random(seed), []
    with running(directory, segment_bytes=20_000, no_sync=True) as broker:  # SETTINGS turn syncs on and off
        steady = Steady(broker)
        partition = steady.partition
        for _ in range(1000):
            broker.machine.clock.advance_ms(chance.randrange(3))
            if (kind := chance.random()) < 0.02:
                broker.configure("t", *chance.choice(SETTINGS))
            elif kind < 0.04:
                leader, replicas = chance.choice(((1, [1]), (1, [1]), (1, [1, 2]), (2, [1, 2])))
                broker.assign(partition, leader, replicas, chance.choice((replicas, [leader])))
            elif kind < 0.2:
                seen.append(steady.produce())
            else:
                built = built_batch(chance, broker.services.clock.wall_ms())
                result = broker.replicas.appends.append_built(partition, built)
                seen.append((result.error_code, result.base_offset, result.last_offset))
            if chance.random() < 0.7:
                broker.settle()
            log, traffic = partition.log, partition.traffic
            seen.append((partition.high_watermark, log.first_unstable_offset, log.log_end_offset_metadata))
            seen.append([getattr(traffic, name) for name in traffic.__slots__])
        broker.settle()
        partition.log.producers.take_snapshot()
        return seen, broker.files()


@pytest.mark.repeats(cases=1)
@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("seed", range(6))
def test_results_state_and_files_are_the_same_on_both_paths(seed, tmp_path):
    original, taken = Grants.append_built, []

    def counted(*arguments):
        taken.append(original(*arguments))
        return taken[-1]

    reference = without_extension(play, seed, tmp_path / "python" if seed % 2 else None)
    with mock.patch.object(Grants, "append_built", counted):
        fast = play(seed, tmp_path / "fast" if seed % 2 else None)
    assert fast == reference.result()
    assert sum(taken) > 50
