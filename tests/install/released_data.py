"""A data directory written by the first release (commit d6a6e17): how it was made and what it must hold.

    python -m tests.install.released_data PATH_OF_THAT_RELEASES_BARNABAS_COMMAND

The archive has two copies of it: `killed`, after kill -9, and `clean`, after a restart and a clean shutdown.
"""

import json
import sys
import tarfile
import tempfile
import time
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

from harness.broker import BarnabasBroker
from harness.waiting import wait_until
from tests.interop.command_line import runner

ARCHIVE = Path(__file__).with_suffix(".tar.xz")
STATES = ("killed", "clean")
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")  # one partition of `orders` each
ORDERS = [(number, b"k%d" % number, b"\xfftea " * number) for number in range(20)]
PRICES = [(27, b"0", b"27"), (28, b"1", b"28"), (29, b"2", b"29"), (30, b"last", b"30")]
CONFIGS = {
    ("topics", "orders"): {"retention.ms": "-1", "max.message.bytes": "123456"},
    ("topics", "payments"): {"retention.ms": "-1"},
    ("topics", "prices"): {"cleanup.policy": "compact", "segment.ms": "1000"},
    ("brokers", "1"): {"message.max.bytes": "2000000"},
    ("groups", "consumer"): {"consumer.session.timeout.ms": "50000"},
}
OFFSETS = {"classic": 7, "consumer": 11, "transactional": 13}  # of each group in orders-0
SETTINGS = {
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
    "offsets.retention.minutes": str(2**31 - 1),
    "group.initial.rebalance.delay.ms": "0",
    "log.cleaner.backoff.ms": "100",
}


def consumer(broker, group, settings=None):
    fixed = {"enable.auto.commit": False, "auto.offset.reset": "earliest", "check.crcs": True}
    return Consumer({"bootstrap.servers": broker.bootstrap, "group.id": group, **fixed, **(settings or {})})


def read(broker, topic, partition=0, isolation="read_committed"):
    settings = {"enable.partition.eof": True, "isolation.level": isolation, "fetch.wait.max.ms": 10}
    with consumer(broker, "reader", settings) as reader:
        reader.assign([TopicPartition(topic, partition, 0)])
        found = []
        while not (message := reader.poll(30)).error():
            found.append((message.offset(), message.key(), message.value()))
    assert message.error().code() == KafkaError._PARTITION_EOF
    return found


def begin_payment(broker, value):
    producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "till"})
    producer.list_topics("payments", 30)
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce("payments", value)
    assert producer.flush(30) == 0
    return producer


def fill(broker):
    run = runner(broker.bootstrap)
    for topic, partitions in {"orders": len(CODECS), "payments": 1, "prices": 1, "deleted": 1}.items():
        run("topics", "create", topic, "-p", str(partitions))
    run("topics", "delete", "deleted")
    for resource, configs in CONFIGS.items():
        run("configs", "alter", *resource, *(f"--set={key}={value}" for key, value in configs.items()))
    lines = b"".join(b"%s:%s\n" % order[1:] for order in ORDERS)
    for partition, codec in enumerate(CODECS):
        run("produce", "orders", "-k:", f"-p{partition}", "-z", codec, stdin=lines)
    run("produce", "prices", "-k:", stdin=b"".join(b"%d:%d\n" % (number % 3, number) for number in range(30)))
    time.sleep(2)  # past segment.ms, so that the next record rolls the segment
    run("produce", "prices", "-k:", stdin=b"last:30")
    wait_until(lambda: read(broker, "prices") == PRICES, "compaction", 300)
    offsets = {group: [TopicPartition("orders", 0, offset)] for group, offset in OFFSETS.items()}
    for protocol in ("classic", "consumer"):
        with consumer(broker, protocol, {"group.protocol": protocol}) as member:
            member.subscribe(["orders"])
            member.poll(30)
            member.commit(offsets=offsets[protocol], asynchronous=False)
    begin_payment(broker, b"aborted").abort_transaction(30)
    producer = begin_payment(broker, b"committed")
    with consumer(broker, "transactional") as member:
        producer.send_offsets_to_transaction(offsets["transactional"], member.consumer_group_metadata(), 30)
    producer.commit_transaction(30)
    begin_payment(broker, b"open")


def extract(path, directory):
    with tarfile.open(path) as archive:
        archive.extractall(directory)


def check(directory, state, program=None):
    extract(ARCHIVE, directory)
    with BarnabasBroker(directory, data_dir=directory / state, overrides=SETTINGS, program=program) as broker:
        assert_whole(broker)


def assert_whole(broker):
    """Assert that everything that `fill` wrote is there."""
    run = runner(broker.bootstrap)
    assert run("topics", "list", "--exclude-internal").stdout == b"orders\npayments\nprices\n"
    for resource, configs in CONFIGS.items():
        (found,) = json.loads(run("configs", "describe", *resource, "-o", "json").stdout)
        assert {entry["name"]: entry["value"] for entry in found["configs"]}.items() >= configs.items()
    for partition in range(len(CODECS)):
        assert read(broker, "orders", partition) == ORDERS
    assert read(broker, "prices") == PRICES
    for group, offset in OFFSETS.items():
        with consumer(broker, group) as member:
            assert member.committed([TopicPartition("orders", 0)], 30)[0].offset == offset
    # This aborts the open transaction only if the coordinator still knows of it.
    begin_payment(broker, b"new").commit_transaction(30)
    everything = [value for _, _, value in read(broker, "payments", isolation="read_uncommitted")]
    assert everything == [b"aborted", b"committed", b"open", b"new"]
    assert read(broker, "payments") == [(2, None, b"committed"), (6, None, b"new")]


if __name__ == "__main__":
    with (
        tempfile.TemporaryDirectory() as scratch,
        tarfile.open(ARCHIVE, "w:xz") as target,
        BarnabasBroker(Path(scratch), overrides=SETTINGS, program=[sys.argv[1]]) as released,
    ):
        fill(released)
        released.kill()
        target.add(released.data_dir, "killed")
        released.start()
        released.stop()
        target.add(released.data_dir, "clean")
