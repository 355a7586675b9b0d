"""Apache Kafka's brokers under the embedded controller."""

from contextlib import ExitStack

import pytest
from confluent_kafka import ElectionType, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from barnabas.protocol import messages as m
from harness.broker import BarnabasBroker
from harness.kafka import ApacheKafka
from harness.waiting import wait_until
from harness.wire import Wire

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.java, pytest.mark.timeout(400)]

CLUSTER_ID = "oraclekafkaoracle0000w"
SETTINGS = {
    "process.roles": "controller",
    "node.id": "100",
    "broker.session.timeout.ms": "4000",
    "metadata.log.max.record.bytes.between.snapshots": "700",  # the second broker must load a snapshot
}


class EmbeddedController(BarnabasBroker):
    def command(self):
        return [*super().command(), "--testing"]


def kafka_broker(path, node_id, controller):
    broker = ApacheKafka(path / str(node_id), node_id=node_id)
    broker._overrides = {
        "process.roles": "broker",
        "listeners": f"PLAINTEXT://{broker.bootstrap}",
        "controller.quorum.bootstrap.servers": controller.bootstrap,
        "broker.heartbeat.interval.ms": "200",
    }
    broker.data_dir.mkdir()
    (broker.data_dir / "meta.properties").write_text(
        f"version=1\nnode.id={node_id}\ncluster.id={CLUSTER_ID}\n"
    )
    return broker


def test_kafka_brokers_fail_over_elect_reassign_and_shut_down_under_our_controller(tmp_path, monkeypatch):
    monkeypatch.setenv("CLUSTER_ID", CLUSTER_ID)
    with ExitStack() as stack:
        controller = stack.enter_context(EmbeddedController(tmp_path / "controller", overrides=SETTINGS))
        first, second = (stack.enter_context(kafka_broker(tmp_path, node, controller)) for node in (1, 2))
        wire = stack.enter_context(Wire(second.port))
        config = {"bootstrap.servers": second.bootstrap}
        admin, producer = AdminClient(config), Producer(config | {"enable.idempotence": True})

        def produce_with(leader, isr):
            def state():
                topics = wire.ask(m.MetadataRequest(topics=None), 12).topics
                return [(one.leader_id, set(one.isr_nodes)) for topic in topics for one in topic.partitions]

            wait_until(lambda: state() == [(leader, isr)], f"leader {leader} with {isr}")
            producer.produce("t", b"value")
            assert producer.flush(60) == 0

        def reassign(*replicas):
            partition = m.AlterPartitionReassignmentsRequestReassignablePartition(replicas=list(replicas))
            topic = m.AlterPartitionReassignmentsRequestReassignableTopic(name="t", partitions=[partition])
            wire.ask(m.AlterPartitionReassignmentsRequest(topics=[topic]), 1)

        admin.create_topics([NewTopic("t", 1, 2)])["t"].result()
        produce_with(1, {1, 2})
        first.kill()
        produce_with(2, {2})
        controller.kill()
        controller.start()
        first.start()
        produce_with(2, {1, 2})
        admin.elect_leaders(ElectionType.PREFERRED).result()
        produce_with(1, {1, 2})
        reassign(2)
        produce_with(2, {2})
        reassign(1)
        produce_with(1, {1})
        reassign(1, 2)
        produce_with(1, {1, 2})
        first.stop()
        produce_with(2, {2})
        assert wire.end_offset("t") == 8
        assert "exit controlled shutdown" in first.log_path.read_text()
        assert list(second.data_dir.glob("__cluster_metadata-0/*.checkpoint"))
        assert "ERROR" not in controller.log_path.read_text()
