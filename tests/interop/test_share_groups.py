"""The Java and confluent-kafka share consumers, Kafka's tools, and a directory exchange with Kafka."""

import re
import time

import pytest
from confluent_kafka import AcknowledgeType, Producer, ShareConsumer

from barnabas.client import groups, share_groups
from barnabas.client.cluster import Cluster
from harness import cluster as clusters
from harness import kafka
from harness.batches import current_batch
from harness.broker import BarnabasBroker
from harness.kafka_tools import run_tool
from harness.share import ACCEPT, REJECT, RELEASE, ShareRequests, acquired, configure_request
from harness.waiting import wait_until
from harness.wire import Wire
from tests.interop.command_line import runner

pytestmark = pytest.mark.interop

SMALL = {
    "offsets.topic.num.partitions": "2",
    "share.coordinator.state.topic.num.partitions": "7",
    "transaction.state.log.num.partitions": "1",
}
VALUES = ["ACCEPT", "RELEASE", "REJECT"]
DELIVERIES = ["ACCEPT:1", "REJECT:1", *(f"RELEASE:{count}" for count in range(1, 6))]


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with BarnabasBroker(tmp_path_factory.mktemp("share"), overrides=SMALL) as running:
        yield running


def fill(broker, name, values):
    """Commit the values among aborted transactions, for a read_committed group of the same name."""
    with Wire(broker.port) as wire:
        wire.make_topic(name)
        wire.ask(configure_request(name, auto_offset_reset="earliest", isolation_level="read_committed"), 1)
    producer = Producer(
        {"bootstrap.servers": broker.bootstrap, "transactional.id": name, "compression.type": "lz4"}
    )
    producer.init_transactions(60)
    producer.list_topics(name, 60)
    for written in (["aborted"], values[:1], ["aborted"], values[1:]):
        producer.begin_transaction()
        for value in written:
            producer.produce(name, value)
        producer.flush(60)
        (producer.abort_transaction if written == ["aborted"] else producer.commit_transaction)(60)


def admin(broker, call, *arguments):
    with Cluster([("127.0.0.1", broker.port)], timeout_s=90) as cluster:
        return call(cluster, *arguments)


@pytest.mark.quick
def test_librdkafka_accepts_releases_and_rejects_records(broker):
    fill(broker, "python", VALUES)
    settings = {"bootstrap.servers": broker.bootstrap, "group.id": "python", "fetch.wait.max.ms": 50}
    seen, deadline = [], time.monotonic() + 60
    with ShareConsumer(settings | {"share.acknowledgement.mode": "explicit"}) as consumer:
        consumer.subscribe(["python"])
        while len(seen) < len(DELIVERIES) and time.monotonic() < deadline:
            for message in consumer.poll(0.1):
                seen.append(f"{message.value().decode()}:{message.delivery_count()}")
                consumer.acknowledge(message, AcknowledgeType[message.value().decode()])
            assert not any(consumer.commit_sync().values())
    assert sorted(seen) == DELIVERIES
    assert admin(broker, share_groups.share_offsets, "python")["python", 0].lag == 0


@pytest.mark.parametrize("mode", ["batch_optimized", "record_limit"])
def test_java_accepts_releases_rejects_and_renews_records(broker, tools, mode):
    fill(broker, mode, [*VALUES, "RENEW"])
    done = tools.run("ShareWorker", broker.bootstrap, mode, "9", mode)
    assert (done.status, sorted(done.out.split())) == (0, [*DELIVERIES, "RENEW:1", "RENEW:1"]), done.err


def test_a_share_group_consumes_when_its_coordinators_are_not_on_the_partition_leader(tmp_path):
    with clusters.Cluster(
        tmp_path, [clusters.BARNABAS] * 2, overrides={"broker.session.timeout.ms": "120000"}
    ) as cluster:
        for name in ("__consumer_offsets", "__share_group_state"):
            cluster.create_topic(name, [(2,)])
        cluster.create_topic("jobs", [(1,)])
        run, leader = runner(cluster.bootstrap), cluster.brokers[1]
        run("produce", "jobs", stdin=b"a\nb\nc\n")
        admin(leader, share_groups.reset_share_offsets, "g", {("jobs", 0): 0})
        assert run("consume", "jobs", "--share-group", "g", "-n2").stdout == b"a\nb\n"
        assert admin(leader, share_groups.share_offsets, "g")["jobs", 0].lag == 1


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_a_share_consumer_gets_each_new_record_once_across_broker_failovers(tmp_path):
    with clusters.Cluster(tmp_path) as cluster:
        cluster.create_topic("jobs")
        admin(cluster.live[0], share_groups.reset_share_offsets, "g", {("jobs", 0): 0})
        with ShareConsumer({"bootstrap.servers": cluster.bootstrap, "group.id": "g"}) as consumer:
            consumer.subscribe(["jobs"])
            for offset, node in enumerate([*cluster.live, cluster.live[0]]):
                node.stop() if offset == 1 else node.kill()
                cluster.wait_in_sync()
                runner(cluster.live[0].bootstrap)("produce", "jobs", stdin=b"job")
                assert wait_until(lambda: [one.offset() for one in consumer.poll(1)], "a job", 120) == [
                    offset
                ]
                assert list(consumer.commit_sync().values()) == [None]
                node.start()
                cluster.wait_in_sync()


@pytest.mark.slow
def test_kafkas_tools_consume_describe_reset_and_delete_a_share_group(broker, tools):
    def share_tool(line):
        done = tools.run(
            ".consumer.group.ShareGroupCommand", "--bootstrap-server", broker.bootstrap, *line.split()
        )
        assert done.status == 0, done
        return done.out

    def console(count):
        line = f"--bootstrap-server {broker.bootstrap} --topic tools --group tools --max-messages {count}"
        return run_tool("org.apache.kafka.tools.consumer.ConsoleShareConsumer", *line.split()).stdout.split()

    fill(broker, "tools", VALUES)
    assert console(3) == VALUES
    assert re.search(r"tools +Empty", share_tool("--list --state"))
    assert re.search(r"Empty +0", share_tool("--describe --group tools --state"))
    share_tool("--reset-offsets --group tools --topic tools --to-earliest --execute")
    assert re.search(r"tools +tools +0 +0 +9", share_tool("--describe --group tools"))
    assert console(1) == VALUES[:1]
    assert "Successful" in share_tool("--delete-offsets --group tools --topic tools")
    assert "successful" in share_tool("--delete --group tools")
    assert "tools" not in share_tool("--list")


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_share_group_state_survives_moving_the_directory_to_apache_kafka_and_back(tmp_path):
    snapshots = {"share.coordinator.snapshot.update.records.per.snapshot": "2"}
    options = {"data_dir": tmp_path / "data", "overrides": SMALL | snapshots}

    def work(broker, expected, *acks):
        assert [one.member_id for one in admin(broker, groups.describe_group, "g").members] == ["worker"]
        with Wire(broker.port, 90) as wire:
            assert wire.ask(member.heartbeat(epoch), 1).member_epoch == epoch
            assert (
                wait_until(lambda: acquired(wire.ask(member.fetch(epoch=0, max_wait_ms=500), 2)), "records")
                == expected
            )
            for ack in acks:
                assert wire.ask(member.acknowledge(ack), 2).responses[0].partitions[0].error_code == 0
        return admin(broker, share_groups.share_offsets, "g")["jobs", 0].lag

    with BarnabasBroker(tmp_path / "ours", **options) as ours, Wire(ours.port) as wire:
        member = ShareRequests("g", "worker", wire.make_topic("jobs"))
        wire.append("jobs", current_batch(10, 1))
        for group in ("g", "deleted by us", "deleted by Kafka"):
            admin(ours, share_groups.reset_share_offsets, group, {("jobs", 0): 0})
        admin(ours, groups.delete_group, "deleted by us")
        epoch = wire.ask(member.heartbeat(0, ["jobs"]), 1).member_epoch
        assert work(ours, [(0, 9, 1)], (0, 1, ACCEPT), (2, 4, RELEASE), (5, 5, REJECT), (6, 9, RELEASE)) == 7
    with kafka.running(tmp_path / "kafka", **options) as theirs:
        assert (
            work(
                theirs,
                [(2, 4, 2), (6, 9, 2)],
                (2, 2, ACCEPT),
                (3, 4, RELEASE),
                (6, 8, ACCEPT),
                (9, 9, RELEASE),
            )
            == 3
        )
        admin(theirs, groups.delete_group, "deleted by Kafka")
        admin(theirs, share_groups.reset_share_offsets, "new", {("jobs", 0): 6})
        assert (
            runner(theirs.bootstrap)("consume", "jobs", "--share-group", "new", "-n2", "-f{offset}").stdout
            == b"67"
        )
    with ours:
        assert work(ours, [(3, 4, 3), (9, 9, 3)], (3, 4, ACCEPT), (9, 9, ACCEPT)) == 0
        assert [group.group_id for group in admin(ours, groups.list_groups)] == ["g", "new"]
        assert (
            runner(ours.bootstrap)("consume", "jobs", "--share-group", "new", "-n2", "-f{offset}").stdout
            == b"89"
        )
