"""A broker killed while deleting a topic of many partitions resumes the deletion at startup."""

from __future__ import annotations

from barnabas.protocol import messages as m
from tests.power_loss.machine import ROOT, simulated_parts
from tests.support.slices import slow_runner
from tests.support.storage_setup import batch
from tests.unit.server.simulated_node import SimulatedNode

PARTITIONS = 50


def delete_slowly(broker) -> None:
    partitions = broker.replicas.partitions
    partitions._steps = slow_runner(partitions._steps.call_soon, 10)


def test_startup_finishes_a_deletion_that_a_kill_interrupted() -> None:
    life = SimulatedNode({"log.segment.delete.delay.ms": "0"})
    with simulated_parts(life.machine):
        broker = life.start()
        topic_id = life.create(broker, "t", PARTITIONS)
        for number in (0, PARTITIONS - 1):  # the others have no record, hence no topic id
            life.produce(broker, topic_id, number, batch())
        delete_slowly(broker)
        request = m.DeleteTopicsRequest(topics=[m.DeleteTopicsRequestDeleteTopicState(name="t")])
        answer = life.ask(broker, request, 6, until_settled=False)
        assert answer.responses[0].error_code == 0
        life.machine.kill()
        names = life.machine.disk.list_dir(ROOT)
        assert f"t-{PARTITIONS - 1}" in names
        broker = life.start()
        life.machine.clock.advance_ms(60_000)
        broker.settle()
        left = [name for name in life.machine.disk.list_dir(ROOT) if name.startswith("t-")]
        assert left == []


def test_a_leftover_log_whose_deletion_record_was_snapshotted_away_becomes_a_stray() -> None:
    """As in Apache Kafka, a log that is not in the image is renamed and never deleted automatically."""
    life = SimulatedNode({"log.segment.delete.delay.ms": "0"})
    life.machine.metadata_snapshot_bytes = 1
    with simulated_parts(life.machine):
        broker = life.start()
        topic_id = life.create(broker, "t", PARTITIONS)
        last = PARTITIONS - 1  # not yet deleted when the broker is killed
        life.produce(broker, topic_id, last, batch())
        delete_slowly(broker)
        request = m.DeleteTopicsRequest(topics=[m.DeleteTopicsRequestDeleteTopicState(name="t")])
        assert life.ask(broker, request, 6, until_settled=False).responses[0].error_code == 0
        broker.services.controller.log.write_snapshot(broker.services.image)
        life.machine.kill()
        assert f"t-{last}" in life.machine.disk.list_dir(ROOT)
        for _ in range(2):
            broker = life.start()
            life.machine.clock.advance_ms(3_600_000)
            broker.settle()
            (left,) = [name for name in life.machine.disk.list_dir(ROOT) if name.startswith("t-")]
            assert left.startswith(f"t-{last}.")
            assert left.endswith("-stray")
            assert life.machine.disk.size(f"{ROOT}/{left}/{0:020}.log") == len(batch())
            life.machine.kill()
