"""Among many partitions, rewriting the checkpoints takes a while. No kill gives a new topic old offsets."""

import random
import threading
from contextlib import suppress
from functools import partial

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.storage.checkpoints import checkpoint_file
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import OsDisk
from harness.broker import BarnabasBroker
from harness.waiting import wait_until
from harness.wire import ClosedError, Wire
from tests.cluster.requests import delete_records

FILES = (checkpoint_file.RECOVERY_POINT_FILE, checkpoint_file.HIGH_WATERMARK_FILE)
OFTEN = {
    "log.flush.offset.checkpoint.interval.ms": "200",
    "replica.high.watermark.checkpoint.interval.ms": "200",
}


def fill(broker, wire, end):
    """Give `t` offsets in every checkpoint."""
    assert wire.produce_values("t", [b"old"] * (50 - end)) == 0
    (deleted,) = wire.ask(delete_records("t", 40), 1).topics
    assert deleted.partitions[0].low_watermark == 40
    paths, key = [str(broker.data_dir / one) for one in FILES], TopicPartition("t", 0)
    read = partial(checkpoint_file.read_offsets, OsDisk())
    wait_until(lambda: all(read(path).get(key) == 50 for path in paths), "offsets")


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_a_topic_that_is_recreated_during_a_kill_has_exactly_its_new_records(tmp_path):
    draw = random.Random(1)
    with BarnabasBroker(tmp_path, overrides=OFTEN) as broker:
        with Wire(broker.port) as wire:
            wire.make_topic("many", 5001)
            wire.make_topic("t", flush_messages="1")
        for _ in range(20):
            with Wire(broker.port) as wire:
                fill(broker, wire, wire.end_offset("t"))
                wire.delete_topic("t")
                killer = threading.Timer(draw.random() ** 2 / 4, broker.kill)
                killer.start()
                acknowledged = 0
                with suppress(ClosedError, ConnectionError):
                    wire.make_topic("t", flush_messages="1")
                    assert wire.produce_values("t", [b"new"]) == 0
                    acknowledged = 1
                killer.join()
            broker.start(120)
            with Wire(broker.port) as wire:
                found = wire.fetch("t", 0)
                if not acknowledged and found.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                    wire.make_topic("t", flush_messages="1")
                    found = wire.fetch("t", 0)
                assert (found.error_code, found.log_start_offset) == (0, 0)
                assert acknowledged <= found.high_watermark <= 1
                assert bytes(found.records or b"").count(b"new") == found.high_watermark
        broker.kill()
