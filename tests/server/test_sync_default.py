"""Which brokers sync before they acknowledge, whose value wins, and how a broker reports it."""

import logging
import os
from pathlib import Path

import pytest

from barnabas.cli.serve import UsageError, settings_of
from barnabas.cli.serve_options import parse_serve_options
from barnabas.config.definitions import ConfigSource
from barnabas.metadata.image import ConfigResourceType
from barnabas.protocol import messages as m
from barnabas.system import disk, features, file_calls, volume
from barnabas.testing import KafkaBroker, KafkaCluster
from barnabas.testing.in_broker import node_program
from harness.cluster import topic_request
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire
from tests.cluster import requests
from tests.support.sync_default import without_default_syncs

KEY = "log.flush.interval.messages"
NEVER = 2**63 - 1
TOPIC, BROKER = ConfigResourceType.TOPIC, ConfigResourceType.BROKER
STATIC, DEFAULT = ConfigSource.STATIC_BROKER_CONFIG, ConfigSource.DEFAULT_CONFIG
BUILT_IN = "default of this broker"
SYNCS = f"records are synced to disk before they are acknowledged ({KEY}=1, {BUILT_IN})"
IMAGE = {"BARNABAS_IMAGE": "1"}
BITNAMI = "KAFKA_CFG_LOG_FLUSH_INTERVAL_MESSAGES"
IN_CLUSTER = "--override process.roles=broker --override controller.quorum.bootstrap.servers=127.0.0.1:1"


@pytest.fixture(autouse=True)
def in_memory(monkeypatch):
    """The paths that count as tmpfs. A test's temporary directory does not, wherever it is."""
    paths = set()
    monkeypatch.setattr(disk, "is_in_memory", paths.__contains__)
    return paths


def settings_for(arguments, tmp_path):
    options = parse_serve_options(arguments.split())
    return settings_of(options, str(tmp_path) if options.ephemeral else None)


@pytest.mark.parametrize(
    ("arguments", "variables", "value", "source"),
    [
        ("", {}, 1, BUILT_IN),
        ("--data-dir d --strict --testing", {}, 1, BUILT_IN),
        (IN_CLUSTER, {}, 1, BUILT_IN),
        ("", IMAGE, 1, BUILT_IN),
        ("", {"KAFKA_LOG_FLUSH_INTERVAL_MS": "1000"}, 1, BUILT_IN),
        ("", IMAGE | {"KAFKA_LOG_FLUSH_INTERVAL_MESSAGES": "7"}, 7, "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES"),
        ("", IMAGE | {BITNAMI: "7"}, 7, BITNAMI),
        ("--no-sync", {}, NEVER, "--no-sync"),
        ("--no-sync", {"KAFKA_LOG_FLUSH_INTERVAL_MESSAGES": "1"}, NEVER, "--no-sync"),
        ("--ephemeral", {}, NEVER, "default"),
        ("--ephemeral", IMAGE, NEVER, "default"),
        (f"--ephemeral --override {KEY}=1", {}, 1, "--override"),
        ("--ephemeral --override log.dirs=kept", {}, 1, BUILT_IN),
    ],
)
def test_a_broker_syncs_unless_it_is_temporary_or_the_user_chose_otherwise(
    arguments, variables, value, source, tmp_path, monkeypatch
):
    for name, text in variables.items():
        monkeypatch.setenv(name, text)
    settings = settings_for(arguments, tmp_path)
    assert (settings.integer(KEY), settings.source(KEY).text) == (value, source)


def test_no_sync_overrides_a_file_with_a_warning_and_excludes_an_override(tmp_path, caplog):
    (file := tmp_path / "server.properties").write_text(f"{KEY}=1\n")
    assert settings_for(f"--no-sync --config {file}", tmp_path).integer(KEY) == NEVER
    assert caplog.messages == [f"--no-sync overrides {KEY} from {file}"]
    with pytest.raises(UsageError, match="exclude each other"):
        settings_for(f"--no-sync --override {KEY}=1", tmp_path)


def described(wire, kind, name):
    """Return the value in force and its source, then those of each synonym."""
    resource = m.DescribeConfigsRequestDescribeConfigsResource(
        resource_type=kind, resource_name=name, configuration_keys=["flush.messages", KEY]
    )
    response = wire.ask(m.DescribeConfigsRequest(resources=[resource], include_synonyms=True), 4)
    (config,) = response.results[0].configs
    synonyms = [(int(one.value), one.source) for one in config.synonyms]
    return (int(config.value), config.config_source), synonyms


def alter(wire, kind, name, key, value):
    request = requests.set_config(kind, name, key, value)
    if value is None:
        request.resources[0].configs[0].config_operation = 1
    assert wire.ask(request, 1).responses[0].error_code == 0


def wire_to(kafka):
    return Wire(int(kafka.bootstrap_servers.rpartition(":")[2]))


def notices(caplog):
    return [(one.levelname, one.getMessage()) for one in caplog.records if one.name.endswith("sync_notice")]


def test_the_default_is_described_and_covers_internal_topics_but_is_not_stored(tmp_path):
    with ThreadedBroker(tmp_path, "offsets.topic.num.partitions=1") as running, Wire(running.port) as wire:
        for name in ("orders", "_schemas"):
            wire.make_topic(name)
        for key_type, key in ((0, "group"), (1, "transaction"), (2, f"group:{'A' * 21}Q:0")):
            wire.ask(m.FindCoordinatorRequest(key_type=key_type, coordinator_keys=[key]), 6)
        topics = running.topic_ids()
        assert {"__consumer_offsets", "__transaction_state", "__share_group_state"} < topics.keys()
        for kind, name in [(BROKER, "1"), *((TOPIC, topic) for topic in topics)]:
            assert described(wire, kind, name) == ((1, STATIC), [(1, STATIC), (NEVER, DEFAULT)])
    assert [path for path in tmp_path.rglob("*") if path.is_file() and b"flush." in path.read_bytes()] == []


def test_dynamic_values_win_and_deleting_them_returns_to_the_default(tmp_path, caplog):
    caplog.set_level(logging.INFO)
    with ThreadedBroker(tmp_path) as running, Wire(running.port) as wire:
        wire.make_topic("t")
        layers = [
            (BROKER, "", KEY, NEVER, ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG),
            (BROKER, "1", KEY, 5, ConfigSource.DYNAMIC_BROKER_CONFIG),
            (TOPIC, "t", "flush.messages", 9, ConfigSource.TOPIC_CONFIG),
        ]
        for kind, name, key, value, source in layers:
            alter(wire, kind, name, key, str(value))
            assert described(wire, TOPIC, "t")[0] == (value, source)
        for kind, name, key, _, _ in layers:
            alter(wire, kind, name, key, None)
        assert described(wire, TOPIC, "t")[0] == (1, STATIC)
    first, unsynced, every_five, last = (text for _, text in notices(caplog))
    assert first == last == SYNCS
    assert unsynced.startswith("records are acknowledged without a sync")
    assert every_five.startswith("records are synced to disk every 5 records")
    assert [one.getMessage() for one in caplog.records if one.levelno >= logging.WARNING] == []


def test_a_broker_says_which_records_are_only_in_memory(tmp_path, in_memory, caplog):
    caplog.set_level(logging.INFO)
    in_memory.add(str(tmp_path / "a"))
    line = f"records in {tmp_path / 'a'} are only in memory (tmpfs or ramfs), so a reboot loses them"
    with ThreadedBroker(tmp_path / "a") as running, Wire(running.port) as wire:
        alter(wire, BROKER, "", KEY, "5")
        alter(wire, BROKER, "", KEY, None)
    assert notices(caplog) == [("INFO", line)] * 3
    ThreadedBroker(f"{tmp_path / 'a'},{tmp_path / 'b'}").stop()
    assert notices(caplog)[-1] == ("INFO", f"{line}; in the other log directories, {SYNCS}")


@pytest.mark.skipif(not features.IS_LINUX, reason="only Linux names the type of a file system")
def test_tmpfs_is_recognized(tmp_path):
    mounts = dict(line.split()[1:3] for line in Path("/proc/mounts").read_text().splitlines())
    assert volume.is_in_memory("/dev/shm") == (mounts.get("/dev/shm") == "tmpfs")
    assert not volume.is_in_memory("/proc")
    assert not volume.is_in_memory(str(tmp_path / "missing"))


def test_startup_reports_the_stored_value_and_the_topics_that_differ(tmp_path, caplog):
    with ThreadedBroker(tmp_path) as running, Wire(running.port) as wire:
        wire.make_topic("ledger", flush_messages="1")
        alter(wire, BROKER, "", KEY, str(NEVER))
    caplog.set_level(logging.INFO)
    caplog.clear()
    ThreadedBroker(tmp_path).stop()
    expected = (
        f"records are acknowledged without a sync, so a power failure can lose them ({KEY}={NEVER}, "
        "dynamic, for all brokers); flush.messages differs for the topic ledger"
    )
    assert notices(caplog) == [("INFO", expected)]


@pytest.mark.parametrize("interval", ["log.flush.interval.ms", "log.flush.scheduler.interval.ms"])
def test_startup_says_that_a_flush_interval_alone_does_not_stop_the_syncs(interval, tmp_path, caplog):
    caplog.set_level(logging.INFO)
    with ThreadedBroker(tmp_path, f"{interval}=1000", f"{KEY}=100") as running, Wire(running.port) as wire:
        wire.make_topic("timed", flush_ms="1000")
        wire.make_topic("both", flush_ms="1000", flush_messages="100")
    assert [text for _, text in notices(caplog) if "flush.ms" in text] == []
    ThreadedBroker(tmp_path, f"{interval}=1000").stop()
    assert [(level, text.partition(";")[0]) for level, text in notices(caplog) if "flush.ms" in text] == [
        (level, f"flush.ms is set for {scope}, but every record is still synced before it is acknowledged")
        for level, scope in (("WARNING", "this broker"), ("INFO", "the topic timed"))
    ]


@pytest.mark.parametrize("start", [KafkaBroker, KafkaCluster])
def test_a_test_broker_keeps_kafkas_default(start):
    with start(topics=["t"]) as kafka, wire_to(kafka) as wire:
        assert described(wire, TOPIC, "t") == ((NEVER, DEFAULT), [(NEVER, DEFAULT)])


def test_a_test_broker_syncs_no_file_and_no_directory(tmp_path, monkeypatch):
    synced = []
    for name in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, name, synced.append, raising=False)
    for module, name in ((file_calls, "_sync_once"), (disk, "sync_volume")):
        monkeypatch.setattr(module, name, getattr(module, name))  # restored after the test
    node_program.skip_syncs()
    with ThreadedBroker(tmp_path) as running, Wire(running.port) as wire:
        wire.make_topic("t")
        wire.produce_values("t", [b"v"])
    assert running.clean
    assert synced == []


@pytest.mark.parametrize(("own", "expected"), [({}, ("1", STATIC)), ({"flush_messages": "9"}, ("9", 1))])
def test_create_topics_reports_the_brokers_value_although_the_controller_has_kafkas_default(own, expected):
    with KafkaCluster(brokers=1, broker_config={1: {KEY: 1}}) as kafka, wire_to(kafka) as wire:
        (topic,) = wire.ask(topic_request("t", [(1,)], **own), 7).topics
    (config,) = (one for one in topic.configs if one.name == "flush.messages")
    assert (config.value, config.config_source) == expected


@pytest.mark.parametrize("own", [None, 1, 9])
def test_comparisons_with_kafka_leave_out_the_built_in_value_and_never_a_topics_own(
    tmp_path: Path, own: int | None
) -> None:
    class ComparingWire(Wire):
        def ask(self, request: m.Message, version: int) -> m.Message:
            return without_default_syncs(super().ask(request, version))

    configs = {"flush_messages": str(own)} if own else {}
    expected = (own, ConfigSource.TOPIC_CONFIG) if own else (NEVER, DEFAULT)
    with ThreadedBroker(tmp_path) as running, ComparingWire(running.port) as wire:
        (topic,) = wire.ask(topic_request("t", [(1,)], **configs), 7).topics
        (created,) = (one for one in topic.configs if one.name == "flush.messages")
        assert (int(created.value), created.config_source) == expected
        assert described(wire, TOPIC, "t") == (expected, [expected, (NEVER, DEFAULT)] if own else [expected])
