"""Tiered storage in a standalone broker, seen through its clients and tools."""

import json
import random
import shutil
import subprocess
from dataclasses import replace

import confluent_kafka
import pytest
from click.testing import CliRunner

from barnabas.base.errors import ErrorCode
from barnabas.base.uuids import uuid_text
from barnabas.cli.root import root
from barnabas.operations.web.metrics.tiered import tiered_families
from barnabas.protocol import messages as m
from harness.batches import TIMESTAMP_MS, build_batch
from harness.broker import BarnabasBroker
from harness.threaded_broker import ThreadedBroker
from harness.tiered import (
    EARLIEST,
    EARLIEST_LOCAL,
    LATEST_TIERED,
    MAX_TIMESTAMP,
    PENDING_UPLOAD,
    PROMPT,
    TIERED,
    TieredWire,
    statistics,
    tiered_broker,
)
from harness.waiting import wait_until
from harness.wire import fetch_request
from tests.support.globbing import files
from tests.tiered.page_proxy import PAGES, proxy_of

BATCHES = [
    build_batch([bytes([n]) * 1500] * 2, timestamp=TIMESTAMP_MS + 10 * n, step_ms=5) for n in range(10)
]
"""Three to a segment: the closed ones start at offsets 0, 6 and 12, the active one at 18."""
STORED = [batch[16:] for batch in BATCHES]


def connect(broker):
    return TieredWire(broker.port, timeout_s=60)


def wait_for_offset(wire, topic, kind, offset, partition=0):
    wait_until(lambda: wire.lookup(topic, kind, partition).offset == offset, f"offset {kind} is {offset}")


def fill(wire, topic, partitions=1, batches=BATCHES, **configs):
    topic_id = wire.make_topic(topic, partitions, **TIERED | configs)
    for partition in range(partitions):
        wait_until(lambda p=partition: not wire.lookup(topic, EARLIEST, p).error_code, "the partition")
        for batch in batches:
            assert wire.produce(topic, batch, partition).error_code == 0
    for partition in range(partitions):
        wait_for_offset(wire, topic, EARLIEST_LOCAL, 18, partition)
    return uuid_text(topic_id)


def remote_segments(broker, topic_id):
    (cluster,) = (broker.directory / "store").glob("*/")
    return sorted(int(path.name[:20]) for path in (cluster / topic_id / "0/segments").iterdir())


def fetch_error(wire, topic, offset):
    return wait_until(lambda: wire.fetch(topic, offset).error_code, "a failed fetch")


def cli(*arguments):
    return CliRunner().invoke(root, list(map(str, arguments)), catch_exceptions=False)


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with tiered_broker(
        tmp_path_factory.mktemp("tiered"), None, {"transaction.state.log.num.partitions": "1"}
    ) as made:
        yield made
    assert "Traceback" not in made.log_path.read_text()


@pytest.fixture
def wire(broker):
    with connect(broker) as made:
        yield made


@pytest.mark.extended
def test_fetches_and_lookups_equal_those_of_a_local_topic(wire):
    shuffled = random.Random(1).sample(BATCHES, 10)
    fill(wire, "both", batches=shuffled)
    wire.make_topic("twin")
    for batch in shuffled:
        wire.append("twin", batch)
    for start in (0, 3):
        for topic in ("both", "twin"):
            wire.delete_records(topic, start)
        for offset in range(start, 20):
            for limit in (1, 4000, 1 << 20):
                assert list(wire.scan("both", offset, max_bytes=limit)) == list(wire.scan("twin", offset))
        for timestamp in (-1, EARLIEST, MAX_TIMESTAMP, 0, *range(TIMESTAMP_MS, TIMESTAMP_MS + 105, 7)):
            assert wire.lookup("both", timestamp) == wire.lookup("twin", timestamp)
    assert wire.lookup("both", MAX_TIMESTAMP).offset < 18
    found = [wire.lookup("both", kind) for kind in (EARLIEST_LOCAL, LATEST_TIERED, PENDING_UPLOAD)]
    assert [(one.offset, one.leader_epoch) for one in found] == [(18, 0), (17, 0), (18, 0)]
    assert wire.fetch("both", 2).error_code == ErrorCode.OFFSET_OUT_OF_RANGE


def test_one_fetch_serves_several_remote_partitions_and_only_its_first_batch_may_exceed_max_bytes(wire):
    fill(wire, "wide", 3)

    def sizes(max_bytes):
        request = fetch_request("wide", 0, max_bytes=max_bytes)
        request.topics[0].partitions = [fetch_request("wide", 0, n).topics[0].partitions[0] for n in range(3)]
        return [len(one.records or b"") for one in wire.ask(request, 12).responses[0].partitions]

    wait_until(lambda: sizes(1 << 20) == [3 * len(BATCHES[0])] * 3, "all partitions in one response")
    assert sizes(1) == [len(BATCHES[0]), 0, 0]


def test_read_committed_skips_aborted_transactions_in_both_tiers(broker, wire):
    wire.make_topic("txn", **TIERED)
    servers = {"bootstrap.servers": broker.bootstrap}
    producer = confluent_kafka.Producer(servers | {"transactional.id": "t", "batch.num.messages": 1})
    producer.init_transactions(60)
    producer.list_topics("txn", 60)
    for number in range(4):  # each spans segments, and the last abort marker stays local
        first = wire.end_offset("txn")
        producer.begin_transaction()
        for _ in range(8):
            producer.produce("txn", bytes([number]) * 3000)
        assert producer.flush(60) == 0
        assert wire.lookup("txn", LATEST_TIERED).offset <= first
        (producer.abort_transaction if number % 2 else producer.commit_transaction)(60)
    wait_until(lambda: wire.lookup("txn", EARLIEST_LOCAL).offset > 30, "the upload")
    wire.produce_values("txn", [b"\xff"])
    consumer = confluent_kafka.Consumer(servers | {"group.id": "g", "enable.auto.commit": False})
    consumer.assign([confluent_kafka.TopicPartition("txn", 0, 0)])
    values = [message.value()[0] for message in consumer.consume(17, 60)]
    consumer.close()
    assert values == [0] * 8 + [2] * 8 + [255]


@pytest.mark.parametrize(
    ("topic", "change", "start", "left"),
    [
        ("size", {"retention_bytes": "12000"}, 12, [12]),
        ("time", {"retention_ms": "1000"}, 20, []),
        ("disable", {"remote_storage_enable": "false", "remote_log_delete_on_disable": "true"}, 18, []),
        ("records", None, 7, [6, 12]),
    ],
)
def test_retention_disabling_and_record_or_topic_deletion_remove_remote_segments(
    broker, wire, topic, change, start, left
):
    topic_id = fill(wire, topic)
    assert remote_segments(broker, topic_id) == [0, 6, 12]
    if change is None:
        wire.delete_records(topic, start)
    else:
        assert wire.alter(topic, **change).error_code == 0
    wait_for_offset(wire, topic, EARLIEST, start)
    wait_until(lambda: remote_segments(broker, topic_id) == left, "the deletion")
    assert list(wire.scan(topic, start)) == STORED[start // 2 :]
    if topic == "time":  # as in Apache Kafka, the last uploaded offset outlasts its segment
        assert wire.lookup(topic, LATEST_TIERED).offset in (17, 19)
    wire.delete_topic(topic)
    wait_until(lambda: not files(broker.directory, f"store/*/{topic_id}"), "the topic's deletion")


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"remote_storage_enable": "false"}, "would orphan the topic's remote data"),
        ({"cleanup_policy": "compact,delete"}, "cleanup.policy must be delete"),
        ({"retention_bytes": "0"}, "cannot exceed retention.bytes, which is 0"),
        (
            {"retention_ms": "5", "local_retention_ms": "-1"},
            "cannot be unlimited while retention.ms is 5",
        ),
        ({"remote_copy_lag_bytes": "2"}, "cannot exceed local.retention.bytes, which is in effect 1"),
        ({"remote_log_copy_disable": "true"}, "must equal retention."),
    ],
)
def test_topic_config_changes_that_conflict_with_tiering_are_refused(wire, change, message):
    topic = "invalid-" + next(iter(change))
    wire.make_topic(topic, **TIERED)
    response = wire.alter(topic, **change)
    assert (response.error_code, message in response.error_message) == (ErrorCode.INVALID_CONFIG, True)
    wire.delete_topic(topic)


def test_topics_describe_explain_and_metrics_report_the_local_and_remote_tiers(broker, wire):
    fill(wire, "tools")
    describe = ("topics", "describe", "tools", "--bootstrap-server", broker.bootstrap)
    (row,) = json.loads(cli(*describe, "--output", "json").stdout)[0]["partitions"]
    assert (row["start_offset"], row["local_start_offset"], row["last_tiered_offset"]) == (0, 18, 17)
    assert "17" in cli(*describe).stdout.split()

    def explain(*source):
        return cli("explain", "fetch", "tools", 0, 7, "-ojson", *source or ("-b", broker.bootstrap)).output

    assert "only a running broker" in explain("--data-dir", broker.data_dir)
    assert "must be downloaded first" in explain()
    wait_until(lambda: "00000000000000000006.log is in the disk cache" in explain(), "the download")
    samples = [sample for family in tiered_families(statistics(broker)) for sample in family.samples]
    values = {sample.name: sample.value for sample in samples if sample.labels.get("topic") == "tools"}
    assert values["kafka_server_brokertopicmetrics_remotelogsizebytes"] == 9 * len(BATCHES[0])
    assert values["kafka_server_brokertopicmetrics_remotecopylagbytes"] == 0
    assert values["barnabas_log_local_start_offset"] == 18


@pytest.mark.extended
def test_explain_topics_describe_and_consume_report_an_unavailable_remote_store(tmp_path):
    with tiered_broker(tmp_path) as broker:
        with connect(broker) as wire:
            fill(wire, "t")
        (tmp_path / "store").rename(tmp_path / "unmounted")
        error = f"the directory {tmp_path / 'store'} does not exist"
        wait_until(lambda: statistics(broker)["partitions"][0]["error"] == error, "the outage to be noticed")
        assert (
            f"last failed with: {error}"
            in cli("explain", "fetch", "t", 0, 7, "-ojson", "-b", broker.bootstrap).output
        )
        broker.kill()
        broker.start()
        wait_until(
            lambda: any(one["error"] for one in statistics(broker)["partitions"]), "the outage to be noticed"
        )
        options = ("-b", broker.bootstrap, "--timeout=2")
        assert "last tiered offset is unknown" in cli("topics", "describe", "t", *options).stderr
        consumed = cli("consume", "t", "--from-beginning", "--idle-exit=0", *options)
        assert (consumed.exit_code, "KAFKA_STORAGE_ERROR" in consumed.stderr) == (1, True)


@pytest.mark.extended
def test_corrupt_and_missing_objects_are_errors_until_they_are_restored(tmp_path):
    with tiered_broker(tmp_path) as broker, connect(broker) as wire:
        fill(wire, "t")
        segments = sorted(tmp_path.glob("store/*/*/0/segments/*"))
        paths = [*segments[0].glob("*.log"), *segments[1].glob("*.log"), segments[2] / "index.json"]
        originals = [path.read_bytes() for path in paths]
        paths[0].write_bytes(originals[0][:-1] + b"!")
        paths[1].unlink()
        paths[2].write_bytes(b"")
        assert [fetch_error(wire, "t", offset) for offset in (0, 6, 12)] == [ErrorCode.CORRUPT_MESSAGE] * 3
        assert wire.lookup("t", 0).error_code == ErrorCode.CORRUPT_MESSAGE
        assert "is corrupt" in broker.log_tail() or "is missing" in broker.log_tail()
        doctor = (
            "doctor",
            broker.data_dir,
            "-j1",
            "--remote-url",
            (tmp_path / "store").as_uri(),
            "--output",
            "json",
        )
        findings = [
            f
            for f in map(json.loads, cli(*doctor, "--live").stdout.splitlines())
            if f.get("what") == "remote-object"
        ]
        assert [(f["loss"]["first_offset"], f["loss"]["last_offset"]) for f in findings] == [
            (0, 5),
            (6, 11),
            (12, 17),
        ]
        for path, content in zip(paths, originals, strict=True):
            path.write_bytes(content)
        wait_until(lambda: all(wire.fetch("t", offset).records for offset in (0, 6, 12)), "reads to recover")
        assert list(wire.scan("t")) == STORED
    assert cli(*doctor).exit_code == 0


@pytest.mark.extended
def test_remote_records_survive_startups_without_tiering_or_with_an_empty_store_and_a_doctor_repair(tmp_path):
    with tiered_broker(tmp_path) as broker, connect(broker) as wire:
        fill(wire, "t")
    with (
        pytest.raises(AssertionError, match=r"set remote\.log\.storage\.system\.enable"),
        BarnabasBroker(tmp_path),
    ):
        pass
    (tmp_path / "store").rename(tmp_path / "real")
    with tiered_broker(tmp_path) as broker, connect(broker) as wire:
        assert fetch_error(wire, "t", 0) == ErrorCode.CORRUPT_MESSAGE
        assert "check remote.log.storage.url" in broker.log_tail()
    shutil.rmtree(tmp_path / "store")
    (tmp_path / "real").rename(tmp_path / "store")
    (broker.data_dir / "t-0/leader-epoch-checkpoint").write_text("corrupt")
    assert cli("doctor", broker.data_dir, "-j1", "--repair", "lossless").exit_code == 0
    with tiered_broker(tmp_path, None, {"fetch.verify.crc": "true"}) as broker, connect(broker) as wire:
        assert list(wire.scan("t")) == STORED
        assert wire.lookup("t", EARLIEST).leader_epoch == 0


@pytest.mark.extended
@pytest.mark.parametrize(
    ("wrong", "message"),
    [
        ({"secret_key": "wrong-secret"}, "refused the credentials (SignatureDoesNotMatch)"),
        ({"bucket": "absent"}, "does not exist (NoSuchBucket)"),
    ],
)
def test_wrong_credentials_or_a_missing_bucket_are_reported_without_the_secret(tmp_path, s3, wrong, message):
    with tiered_broker(tmp_path, replace(s3, **wrong)) as broker:
        wait_until(lambda: message in broker.log_tail(), message)
        assert message in statistics(broker)["error"]
    assert "secret" not in broker.log_tail()


@pytest.mark.extended
def test_during_a_store_outage_local_traffic_continues_and_local_segments_are_kept(tmp_path, s3, proxy):
    with tiered_broker(tmp_path, proxy.s3) as broker:
        with connect(broker) as wire:
            kept = fill(wire, "t")
            fill(wire, "deleted")
            proxy.is_down = True
            wire.delete_topic("deleted")
            for batch in BATCHES:
                wire.append("t", batch)
        broker.kill()
        broker.start()
        with connect(broker) as wire:
            assert fetch_error(wire, "t", 0) == ErrorCode.KAFKA_STORAGE_ERROR
            assert list(wire.scan("t", 20)) == STORED
            assert wire.lookup("t", EARLIEST_LOCAL).offset == 18
            proxy.is_down = False
            wait_for_offset(wire, "t", EARLIEST_LOCAL, 36)
            assert list(wire.scan("t")) == STORED * 2
            cluster = wire.ask(m.MetadataRequest(topics=[]), 12).cluster_id
        wait_until(lambda: s3.names(f"{tmp_path.name}/{cluster}/") == {kept}, "the topic's deletion")
    options = [
        f"--remote-{key.rpartition('.')[2]}={value}"
        for key, value in s3.overrides(tmp_path.name).items()
        if value != "true"
    ]
    report = subprocess.check_output(
        [*s3.program(), "doctor", broker.data_dir, "-j1", *options, "--output=json"]
    )
    assert b"checked 6 remote segments" in report


@pytest.mark.extended
def test_a_hanging_store_does_not_block_local_reads_and_a_slow_one_makes_progress(tmp_path, proxy):
    overrides = {"remote.fetch.max.wait.ms": "10", "remote.log.cache.bytes": "1"}
    with tiered_broker(tmp_path, proxy.s3, overrides) as broker, connect(broker) as wire:
        fill(wire, "t", 2)
        proxy.flowing.clear()
        request = fetch_request("t", 0)
        request.max_wait_ms = 600_000
        assert not wire.ask(request, 12).responses[0].partitions[0].records
        request.topics[0].partitions += fetch_request("t", 18, 1).topics[0].partitions
        remote, local = wire.ask(request, 12).responses[0].partitions
        assert (remote.error_code, len(remote.records), local.records[16:]) == (0, 0, STORED[9])
        assert wire.lookup("t", 0, timeout_ms=20).error_code == ErrorCode.REQUEST_TIMED_OUT
        proxy.latency_s = 0.05
        proxy.flowing.set()
        assert list(wire.scan("t")) == STORED
        assert statistics(broker)["cache_bytes"] == 3 * len(BATCHES[0])
        proxy.flowing.clear()  # shutdown must not wait for this read
        assert not wire.fetch("t", 0).records


def test_a_move_to_another_log_directory_keeps_the_remote_tier(tmp_path):
    directories = [tmp_path / "a", tmp_path / "b"]
    settings = PROMPT | {
        "remote.log.storage.system.enable": "true",
        "remote.log.storage.url": tmp_path.as_uri(),
    }
    arguments = (",".join(map(str, directories)), *map("=".join, settings.items()))
    with ThreadedBroker(*arguments) as broker, connect(broker) as wire:
        fill(wire, "t")
        wire.delete_records("t", 4)
        (target,) = (path for path in directories if not (path / "t-0").exists())
        topics = [m.AlterReplicaLogDirsRequestAlterReplicaLogDirTopic(name="t", partitions=[0])]
        move = m.AlterReplicaLogDirsRequestAlterReplicaLogDir(path=str(target), topics=topics)
        wire.ask(m.AlterReplicaLogDirsRequest(dirs=[move]), 2)
        wait_until((target / "t-0").exists, "the move")
        for batch in BATCHES:
            wire.append("t", batch)
        wait_for_offset(wire, "t", EARLIEST_LOCAL, 36)
    with ThreadedBroker(*arguments) as broker, connect(broker) as wire:
        assert wire.lookup("t", EARLIEST).offset == 4
        assert list(wire.scan("t", 4)) == STORED[2:] + STORED


def test_a_config_that_goes_missing_in_a_running_broker_keeps_the_remote_records_readable(tmp_path):
    settings = PROMPT | {
        "remote.log.storage.system.enable": "true",
        "remote.log.storage.url": tmp_path.as_uri(),
    }
    with ThreadedBroker(tmp_path / "data", *map("=".join, settings.items())) as node, connect(node) as wire:
        fill(wire, "t")
        # AlterConfigs refuses this change, but a snapshot of restored metadata can bring it.
        log = node.broker._logs.registry.get("t", 0)
        log.config = replace(log.config, remote_storage_enable=False)
        for name in ("u", "v"):  # they show that several rounds have run
            fill(wire, name)
        assert wire.lookup("t", EARLIEST).offset == 0
        assert list(wire.scan("t")) == STORED


@pytest.mark.extended
def test_no_record_is_lost_to_a_proxys_page_and_its_fetch_is_retriable(s3, tmp_path):
    swallowed, page = [], []

    def page_for(method, path):
        if method == "PUT" and path.endswith(".log") and not swallowed:
            swallowed.append(path)
            return PAGES["HTML"]
        return page and page[0]

    with (
        proxy_of(s3, page_for) as proxied,
        tiered_broker(tmp_path, proxied) as broker,
        connect(broker) as wire,
    ):
        fill(wire, "t")
        page.append(PAGES["404"])
        assert fetch_error(wire, "t", 0) == ErrorCode.KAFKA_STORAGE_ERROR
        page.clear()
        assert swallowed
        wait_until(lambda: wire.fetch("t", 0).records, "the first records")
        assert list(wire.scan("t")) == STORED
