"""Values that would delete every record, admit no client or stop compaction."""

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.cli import serve
from barnabas.cli.serve_options import ServeOptions
from barnabas.config.settings import SettingsError, load_settings
from barnabas.metadata.image import ConfigResourceType
from barnabas.metadata.records import VersionedRecord
from barnabas.protocol import messages as m
from barnabas.server.broker import Broker
from barnabas.testing import KafkaBroker
from harness.certificates import Certificates
from harness.security import jaas, log_in, sasl_listener
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire
from tests.support.edge_values import alter_broker, assert_kept, compact, join_groups, produce_and_fetch

PER_IP, OVERRIDES = "max.connections.per.ip", "max.connections.per.ip.overrides"
LIMITS = [
    "max.connections",
    PER_IP,
    "max.connection.creation.rate",
    "listener.name.plaintext.max.connections",
    "listener.name.plaintext.max.connection.creation.rate",
]
BOTH_SCOPES = pytest.mark.parametrize("resource", ["", "1"], ids=["cluster", "broker"])
REFUSED = f"{ErrorCode.INVALID_REQUEST:d}: "


def store(directory, resource, values):
    """Store broker configs without validation, as an older release or another controller may have."""
    broker = Broker(load_settings(overrides=[f"log.dirs={directory}", "listeners=PLAINTEXT://127.0.0.1:0"]))
    broker.start()
    try:
        of_broker = {"resource_type": ConfigResourceType.BROKER, "resource_name": resource}
        records = [m.ConfigRecord(name=name, value=value, **of_broker) for name, value in values.items()]
        broker.services.controller.commit(list(map(VersionedRecord, records)))
    finally:
        broker.stop()
        broker.run()


@pytest.mark.parametrize(
    "setting",
    [
        "log.retention.hours=0",
        "log.retention.minutes=0",
        "log.retention.ms=0",
        "log.cleaner.dedupe.buffer.size=0",
        "log.cleaner.threads=2147483647",
        "connections.max.idle.ms=0",
        "group.share.session.timeout.ms=1000",
        "group.streams.heartbeat.interval.ms=45000",
        "group.share.assignment.interval.ms=300001",
        "max.connections=0",
        "max.connections.per.ip=0",
        "max.connection.creation.rate=0",
        "offsets.topic.num.partitions=10001",
        "transaction.state.log.num.partitions=10001",
        "share.coordinator.state.topic.num.partitions=10001",
        "share.coordinator.state.topic.compression.codec=-1",
    ],
)
def test_a_harmful_value_in_the_file_stops_startup(setting, tmp_path):
    (tmp_path / "server.properties").write_text(setting)
    options = ServeOptions(config=str(tmp_path / "server.properties"), data_dir=str(tmp_path / "data"))
    with pytest.raises(serve.UsageError, match=f"^{setting.partition('=')[0]}"):
        serve.settings_of(options, None)


@pytest.mark.parametrize(
    "settings",
    [
        "log.retention.hours=0 log.retention.ms=1000",
        "log.retention.ms=-2",
        f"{PER_IP}=0 {OVERRIDES}=127.0.0.1:5",
        "listener.name.plaintext.max.connections=0",
        "connections.max.idle.ms=-1",
        "group.share.assignment.interval.ms=20000",
    ],
)
def test_a_static_value_that_only_looks_harmful_is_accepted_without_a_warning(settings, caplog):
    load_settings(overrides=settings.split())
    assert caplog.messages == []


@pytest.mark.parametrize(
    "settings", ["log.roll.ms=0", "log.cleaner.enable=false log.cleaner.dedupe.buffer.size=0"]
)
def test_a_static_value_that_kafka_refuses_but_that_works_here_gets_a_warning(settings, caplog):
    load_settings(overrides=settings.split())
    assert "check the configuration" in caplog.text


def test_a_temporary_broker_starts_with_a_retention_of_zero_and_warns(tmp_path, caplog):
    setting, warning = "log.retention.hours=0", "must be unlimited (-1) or"
    serve.settings_of(ServeOptions(ephemeral=True, overrides=(setting,)), str(tmp_path))
    assert warning in caplog.text
    with KafkaBroker(config={"log.retention.hours": 0}) as broker:
        assert warning in broker.log
    with pytest.raises(SettingsError):
        load_settings(overrides=[setting])


@BOTH_SCOPES
@pytest.mark.parametrize("name", LIMITS)
def test_a_dynamic_connection_limit_of_zero_is_refused(name, resource, tmp_path):
    with ThreadedBroker(tmp_path) as broker, Wire(broker.port) as wire:
        assert alter_broker(wire, "1", {name: "100"}) is None  # it must not hide a default of 0
        assert str(alter_broker(wire, resource, {name: "0"})).startswith(REFUSED)
        assert broker.topic_ids() == {}


def test_a_limit_of_zero_per_address_needs_overrides_for_as_long_as_it_is_set(tmp_path):
    with ThreadedBroker(tmp_path) as broker, Wire(broker.port) as wire:
        assert alter_broker(wire, "1", {PER_IP: "0", OVERRIDES: "127.0.0.1:5"}) is None
        assert broker.topic_ids() == {}
        assert "can be set to zero only if" in str(alter_broker(wire, "1", {OVERRIDES: None}))
        assert alter_broker(wire, "1", {PER_IP: None, OVERRIDES: None}) is None


@BOTH_SCOPES
@pytest.mark.parametrize(
    ("name", "value"), [*((name, "0") for name in LIMITS), (OVERRIDES, "127.0.0.1:-1")], ids=str
)
def test_a_stored_limit_that_admits_nobody_is_ignored_with_a_warning(name, value, resource, tmp_path, caplog):
    store(tmp_path, resource, {name: value})
    warning = f"ignoring the dynamic config {name}:"
    assert warning in caplog.text
    caplog.clear()
    with ThreadedBroker(tmp_path, "max.connections=100") as broker, Wire(broker.port, 5) as wire:
        (logged,) = [text for text in caplog.messages if "max.connection" in text]
        assert logged.startswith(warning)
        produce_and_fetch(wire, "topic")
        assert alter_broker(wire, resource, {"log.retention.ms": "100000"}) is None
        assert alter_broker(wire, resource, {name: None}) is None


def test_a_listener_can_be_closed_dynamically_unless_it_is_the_last(tmp_path):
    settings = (
        "listeners=PLAINTEXT://127.0.0.1:0,OUTSIDE://127.0.0.1:0",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT",
    )
    for _ in range(2):
        with ThreadedBroker(tmp_path, *settings) as broker, Wire(broker.port) as wire:
            assert alter_broker(wire, "", {"listener.name.outside.max.connections": "0"}) is None
            assert alter_broker(wire, "", {"listener.name.plaintext.max.connections": "0"})


def test_a_stored_retention_of_zero_deletes_nothing(tmp_path, caplog):
    store(tmp_path, "", {"log.retention.ms": "0"})
    with ThreadedBroker(tmp_path) as broker, Wire(broker.port) as wire:
        produce_and_fetch(wire, "topic")
        (log,) = broker.broker._logs.registry.logs.values()
        assert log.config.retention_ms == 7 * 24 * 3_600_000
        assert_kept(wire, "topic")
    assert "ignoring the dynamic config log.retention.ms" in caplog.text


@pytest.mark.quick(cases=2)
@BOTH_SCOPES
@pytest.mark.parametrize(
    ("stored", "kept"),
    [
        ({"log.retention.ms": "365d"}, {"retention_ms": -1}),
        ({"log.retention.bytes": "1GB"}, {"retention_bytes": -1}),
        ({"log.cleanup.policy": "compacted"}, {"delete": False, "compact": False}),
        ({"log.retention.ms": "5000", "log.segment.bytes": "1GB"}, {"retention_ms": 5000}),
    ],
)
def test_a_malformed_stored_default_keeps_records(stored, kept, resource, tmp_path, caplog):
    store(tmp_path, resource, stored)
    with ThreadedBroker(tmp_path, "log.retention.bytes=100000") as broker, Wire(broker.port) as wire:
        produce_and_fetch(wire, "topic")
        (log,) = broker.broker._logs.registry.logs.values()
        assert {name: getattr(log.config, name) for name in kept} == kept
    assert ("keeping all records" in caplog.text) == (len(stored) == 1)


@pytest.mark.parametrize(
    "stored", ["log.segment.bytes=100000", "num.partitions=3", "log.retention.ms=soon", "max.connections=-1"]
)
def test_a_stored_invalid_value_blocks_no_other_change(stored, tmp_path):
    name, value = stored.split("=")
    store(tmp_path, "", {name: value})
    with ThreadedBroker(tmp_path) as broker, Wire(broker.port) as wire:
        assert alter_broker(wire, "", {"message.max.bytes": "5000"}) is None
        assert str(alter_broker(wire, "", {name: f"{value}0"})).startswith(REFUSED)
        assert alter_broker(wire, "", {name: None}) is None


def test_an_ignored_default_does_not_block_deleting_this_brokers_value(tmp_path):
    store(tmp_path, "", {"max.connections": "0"})
    with ThreadedBroker(tmp_path) as broker, Wire(broker.port, 5) as wire:
        assert alter_broker(wire, "1", {"max.connections": "100"}) is None
        assert alter_broker(wire, "1", {"max.connections": None}) is None
        assert broker.topic_ids() == {}


def test_a_stored_key_store_that_is_missing_blocks_only_changes_of_tls(tmp_path):
    missing = {"listener.name.ssl.ssl.keystore.location": str(tmp_path / "missing")}
    store(tmp_path / "data", "1", missing)
    tls = [f"{key}={value}" for key, value in Certificates(tmp_path).broker_overrides().items()]
    listeners = "listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0"
    with ThreadedBroker(tmp_path / "data", *tls, listeners) as broker, Wire(broker.port) as wire:
        assert alter_broker(wire, "1", {"message.max.bytes": "5000"}) is None
        assert str(alter_broker(wire, "1", missing)).startswith(REFUSED)


@pytest.mark.extended
@pytest.mark.parametrize(
    "setting",
    [
        "io.max.bytes.per.second=-1",
        "io.max.bytes.per.second=0",
        "io.buffer.load.factor=1.5",
        "io.buffer.load.factor=0",
    ],
)
def test_compaction_runs_with_a_rate_or_load_factor_out_of_range(setting, tmp_path):
    with (
        ThreadedBroker(tmp_path, "log.cleaner.backoff.ms=10", f"log.cleaner.{setting}") as broker,
        Wire(broker.port) as wire,
    ):
        compact(wire, "topic")


def test_groups_work_with_a_segment_size_that_only_kafka_3_allowed(tmp_path):
    small = "offsets.topic.segment.bytes=100000", "offsets.topic.num.partitions=1"
    with ThreadedBroker(tmp_path, *small) as broker, Wire(broker.port) as wire:
        join_groups(wire, "topic")


def test_the_warning_about_two_jaas_configs_names_the_one_that_does_not_log_in(tmp_path, caplog):
    name = "listener.name.sasl_plaintext.plain.sasl.jaas.config"
    store(tmp_path, "1", {name: jaas("PLAIN", user_dynamic="secret")})
    caplog.clear()
    static = [f"{key}={value}" for key, value in sasl_listener("SASL_PLAINTEXT", "alice").items()]
    with (
        ThreadedBroker(tmp_path, "listeners=SASL_PLAINTEXT://127.0.0.1:0", *static) as broker,
        Wire(broker.port) as wire,
    ):
        log_in(wire, "alice")
    (warning,) = [text for text in caplog.messages if name in text]
    assert warning.startswith("these dynamic broker configs have no effect")
    assert "only the static value is used" in warning
