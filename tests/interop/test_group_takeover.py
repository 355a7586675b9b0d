"""A directory with groups moves to Apache Kafka and back, keeping its groups and offsets.

kafka-consumer-groups describes all groups on each side; what it prints has to be equal, line by line.
"""

from pathlib import Path

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from harness.broker import BarnabasBroker
from harness.kafka import running
from harness.kafka_tools import KafkaTools, dump_log
from harness.waiting import poll
from tests.interop.groups.offsets import DEADLINE_S, TOPICS, Broker, commit, consume

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.java, pytest.mark.timeout(300)]

PARTITIONS = 3
RECORDS = 20


def make_topics(broker: Broker) -> None:
    admin = AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0})
    for made in admin.create_topics([NewTopic(name, PARTITIONS, 1) for name in TOPICS]).values():
        made.result(30)
    producer = Producer({"bootstrap.servers": broker.bootstrap, "enable.idempotence": True, "log_level": 0})
    for name in TOPICS:
        for number in range(RECORDS * PARTITIONS):
            producer.produce(name, value=b"%d" % number, partition=number % PARTITIONS)
    assert producer.flush(DEADLINE_S) == 0


def make_groups(broker: Broker, prefix: str) -> None:
    commit(broker, f"{prefix}-simple", {"first": [1, 2, 3], "second": [4, 5, 6]})
    consume(broker, f"{prefix}-classic", 2 * RECORDS * PARTITIONS)
    consume(broker, f"{prefix}-static", 30, group_instance_id="seat")
    consume(broker, f"{prefix}-consumer", 2 * RECORDS * PARTITIONS, group_protocol="consumer")
    commit(broker, f"{prefix}-deleted", {"first": [1]})
    admin = AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0})
    admin.delete_consumer_groups([f"{prefix}-deleted"])[f"{prefix}-deleted"].result(30)
    for offset in range(1, 15):
        commit(broker, f"{prefix}-moved", {"second": [offset, 15 - offset]})


def described(tools: KafkaTools, broker: Broker) -> list[str]:
    found: list[str] = []
    for what in (("--describe", "--all-groups", "--offsets"), ("--list", "--state"), ("--list", "--type")):
        said = ask(tools, broker, *what)
        found += [" ".join(line.split()) for line in said.splitlines() if line.strip()]
    return sorted(found)


def ask(tools: KafkaTools, broker: Broker, *what: str) -> str:
    server = ("--bootstrap-server", broker.bootstrap)
    # Apache Kafka serves clients before it has loaded its groups, and the tool still exits with 0.
    return poll(
        lambda: tools.run(".consumer.group.ConsumerGroupCommand", *server, *what),
        lambda said: said.status == 0 and "Error:" not in said.out,
        "the tool succeeds",
        DEADLINE_S,
    ).out


def check_described(tools: KafkaTools, broker: Broker, expected: list[str]) -> None:
    """Check the tool's output for a newly started broker, retrying: Kafka lists only loaded groups."""
    poll(lambda: described(tools, broker), lambda said: said == expected, f"{expected}", DEADLINE_S)


def names(said: list[str]) -> set[str]:
    return {line.split()[0] for line in said} - {"GROUP", "Consumer"}


def judge(data: Path) -> None:
    segments = sorted(data.glob("__consumer_offsets-*/*.log"))
    assert segments
    dump_log(*segments, extra=("--offsets-decoder",))


def test_groups_survive_a_move_to_apache_kafka_and_back(tmp_path: Path, tools: KafkaTools) -> None:
    data = tmp_path / "data"
    ours = BarnabasBroker(tmp_path / "ours", data_dir=data, overrides={"node.id": "1"})
    ours.start()
    make_topics(ours)
    make_groups(ours, "ours")
    before = described(tools, ours)
    assert {"ours-simple", "ours-classic", "ours-consumer", "ours-moved"} <= names(before)
    assert "ours-deleted" not in names(before)
    ours.stop()
    judge(data)
    # Its partition count has to be the one that the offsets topic was made with.
    overrides = {"offsets.topic.num.partitions": "50"}
    with running(tmp_path / "kafka", data_dir=data, overrides=overrides) as theirs:
        check_described(tools, theirs, before)
        consume(theirs, "ours-classic-2", 10)
        make_groups(theirs, "theirs")
        between = described(tools, theirs)
        assert {"theirs-simple", "theirs-classic", "theirs-consumer", "ours-simple"} <= names(between)
    ours.start()
    try:
        check_described(tools, ours, between)
        make_groups(ours, "again")
        after = described(tools, ours)
        ours.kill()
        ours.start()
        check_described(tools, ours, after)
        ours.stop()
    finally:
        ours.kill()
    judge(data)


def test_groups_survive_a_move_from_apache_kafka_to_barnabas(tmp_path: Path, tools: KafkaTools) -> None:
    data = tmp_path / "data"
    with running(tmp_path / "kafka", data_dir=data) as theirs:
        make_topics(theirs)
        make_groups(theirs, "theirs")
        before = described(tools, theirs)
    with BarnabasBroker(tmp_path / "ours", data_dir=data, overrides={"node.id": "1"}) as ours:
        check_described(tools, ours, before)
        make_groups(ours, "ours")
        consume(ours, "theirs-classic-2", 10)
    judge(data)
