"""The sources of settings, their precedence, and the errors that prevent startup."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from barnabas.config.definitions import BROKER
from barnabas.config.environment import variable_to_key
from barnabas.config.listeners import SecurityProtocol
from barnabas.config.settings import SettingsError, load_settings

TLS = "listeners=SSL://localhost:1\n"
PROVIDERS = """config.providers=env, file, dir, vault
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.env.param.allowlist.pattern=MY_.*
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.file.param.allowed.paths=/secrets
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
config.providers.vault.class=com.example.Vault
"""
FILES = {"/secrets/a": "k=hunter2", "/etc/kafka/secrets/creds": "hunter2\n"}


def _load(text="", **given):
    return load_settings(files=["server.properties"], read_text=lambda path: FILES.get(path, text), **given)


def test_common_settings_have_kafkas_defaults():
    settings = load_settings()
    assert settings.integer("num.partitions") == 1
    assert settings.integer("fetch.max.bytes") == 57671680
    assert settings.integer("socket.request.max.bytes") == 104857600
    assert settings.boolean("auto.create.topics.enable") is True
    assert settings.node_id == 1


def test_overrides_win_over_the_environment_and_the_environment_over_the_file():
    text = "num.partitions=2\nnum.io.threads=2\nbackground.threads=2\n"
    environ = {"KAFKA_NUM_IO_THREADS": "3", "KAFKA_BACKGROUND_THREADS": "3"}
    settings = _load(text, environ=environ, overrides=["background.threads=4"])
    assert settings.integer("num.partitions") == 2
    assert settings.integer("num.io.threads") == 3
    assert settings.integer("background.threads") == 4


def test_every_value_reports_its_source():
    settings = _load("num.partitions=2", environ={"KAFKA_LOG_DIRS": "/a,/b"}, overrides=["node.id=5"])
    sources = {entry.name: (entry.value, entry.source) for entry in settings.entries()}
    assert sources["num.partitions"] == ("2", "server.properties")
    assert sources["log.dirs"] == ("/a,/b", "KAFKA_LOG_DIRS")
    assert sources["node.id"] == ("5", "--override")
    assert sources["fetch.max.bytes"] == ("57671680", "default")


def test_secrets_are_not_printed():
    settings = _load("ssl.keystore.password=hunter2")
    assert {e.name: e.value for e in settings.entries()}["ssl.keystore.password"] is None


@pytest.mark.parametrize(
    ("variable", "key"),
    [
        ("KAFKA_LOG_DIRS", "log.dirs"),
        ("KAFKA_LISTENER_NAME_A___B_SSL_KEYSTORE", "listener.name.a-b.ssl.keystore"),
        ("KAFKA_A__B_C", "a_b.c"),
    ],
)
def test_variables_name_keys_as_in_kafkas_image(variable, key):
    assert variable_to_key(variable) == key


def test_kafka_heap_opts_and_kafka_home_are_not_treated_as_settings(caplog):
    settings = _load(environ={"KAFKA_HEAP_OPTS": "-Xmx1G", "KAFKA_HOME": "/opt", "HOME": "/root"})
    assert (settings.statuses(), caplog.messages) == ({}, [])


@pytest.mark.parametrize(
    "name",
    ["BROKERS", "BROKER", "BROKER_URL", "BROKER_LIST", "SASL_MECHANISM", "SASL_PASSWORD",
     "SESSION_TIMEOUT_MS",
     "NUM_PARTITION", "MAX_MESSAGE_BYTES", "CONFLUENT_LICENSE", "SSL_KEYSTORE_FILENAME", "CFG_PORT"],
)  # fmt: skip
def test_a_kafka_variable_that_is_no_broker_config_is_ignored_with_one_warning(caplog, name):
    assert _load(environ={f"KAFKA_{name}": "hunter2"}).statuses() == {}
    (line,) = caplog.messages
    assert line.startswith(f"KAFKA_{name} is ignored")
    assert "hunter2" not in line


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("num.partition=3", "num.partition (not a broker config; is it num.partitions?)"),
        ("broker.id=0\nzookeeper.connect=z:1\nzookeeper.connection.timeout.ms=9", "(ZooKeeper is not used)"),
        ("num.io.threads=4\nnum.network.threads=2", "num.io.threads, num.network.threads (tunes"),
        ("log.cleaner.dedupe.buffer.size=1048576", "at least 1MB per cleaner thread"),
        ("offsets.topic.segment.bytes=100000", "using 1048576"),
        ("cordoned.log.dirs=/nowhere", "Missing entries : /nowhere"),
        ("group.streams.assignors=com.example.Mine", "only sticky is built in"),
        ("group.streams.topology.description.plugin.class=a.B", "Java classes cannot be loaded"),
        ("group.streams.session.timeout.ms=9000", "must be greater than or equal to group.streams.min"),
        ("retention.ms=5", "set log.retention.ms"),
        ("remote.log.storage.manager.class.name=a.B", "not plugins"),
        ("super.users=User:a", "authorizer.class.name is not set"),
        ("ssl.client.auth=required", "clients are not authenticated"),
        (TLS + "listener.name.controller.ssl.client.auth=required", "not opened"),
        (TLS + "listener.name.ssl.plain.sasl.jaas.config=x", "no listener uses SASL"),
        ("listener.name.plaintext.num.partitions=2", "cannot be set per listener"),
        ("node.id=2\nbroker.id=3", "broker.id=3 is ignored"),
        ("broker.rack=${env:RACK}", "taken literally"),
    ],
)
def test_ineffective_or_questionable_settings_log_one_warning(caplog, text, words):
    _load(text)
    (line,) = caplog.messages
    assert words in line


@pytest.mark.parametrize(
    ("text", "variables", "name", "value"),
    [
        ("broker.id=7", "", "node.id", 7),
        ("broker.id=-1", "", "node.id", 1),
        ("log.dirs=/a", "KAFKA_LOG_DIRS=", "log.dirs", ("/a",)),
        ("", "KAFKA_CFG_NODE_ID=0", "node.id", 0),
        ("", "KAFKA_CFG_NODE_ID=0 KAFKA_MAX_MESSAGE_BYTES=9", "message.max.bytes", 9),
        ("", "KAFKA_CFG_BROKER_ID=2 KAFKA_BROKER_ID=3", "node.id", 3),
        (TLS, "KAFKA_SSL_KEYSTORE_FILENAME=a.p12", "ssl.keystore.location", "/etc/kafka/secrets/a.p12"),
        (TLS, "KAFKA_SSL_KEY_CREDENTIALS=creds", "ssl.key.password", "hunter2"),
        (TLS, r"KAFKA_SSL_KEYSTORE_KEY=a\nb", "ssl.keystore.key", "a\nb"),
        ("", "KAFKA_CFG_LISTENERS=SSL://:1", "ssl.client.auth", "required"),
        ("", "KAFKA_CFG_LISTENERS=SSL://:1 KAFKA_TLS_CLIENT_AUTH=none", "ssl.client.auth", "none"),
        (PROVIDERS + "broker.rack=a${env:MY_A}", r"MY_A=\1${env:MY_A}", "broker.rack", r"a\1${env:MY_A}"),
        (PROVIDERS + "node.id=${env:MY_A}", "MY_A=4", "node.id", 4),
        (PROVIDERS + "broker.rack=${file:/secrets/a:k}", "", "broker.rack", "hunter2"),
        (PROVIDERS + "broker.rack=${dir:/etc/kafka/secrets:creds}", "", "broker.rack", "hunter2"),
        (
            "group.consumer.assignors=org.apache.kafka.coordinator.group.assignor.RangeAssignor",
            "",
            "group.consumer.assignors",
            ("range",),
        ),
    ],
)
def test_values_are_derived_from_aliases_docker_variables_and_config_providers(
    caplog, text, variables, name, value
):
    settings = _load(text, environ=dict(pair.split("=") for pair in variables.split()))
    assert settings.value(name) == value
    assert "hunter2" not in f"{list(settings.entries())}{caplog.text}"


@pytest.mark.parametrize(
    ("listeners", "advertised", "listen", "bound"),
    [
        ("", "IN://localhost:2,OUT://h:3", None, "IN://localhost:2,OUT://0.0.0.0:3"),
        ("", "SSL://h:3", "a:1", "SSL://a:1"),
        ("SSL://:3,CONTROLLER://:4", "", "a:1", "SSL://a:1"),
        ("IN://:2,OUT://:3", "IN://h:2,OUT://h:3", "a:1", "IN://a:1"),
        ("IN://:2,OUT://:3", "IN://h:2,OUT://h:2", None, "IN://:2,OUT://:3"),
        ("IN://::1:2,OUT://[fe80::1%lo]:3", "", None, "IN://[::1]:2,OUT://[fe80::1%lo]:3"),
    ],
)
def test_bound_listeners_are_derived_from_listeners_advertised_listeners_and_the_listen_option(
    listeners, advertised, listen, bound
):
    environ = {"KAFKA_LISTENERS": listeners, "KAFKA_ADVERTISED_LISTENERS": advertised}
    settings = _load(
        "listener.security.protocol.map=IN:PLAINTEXT,OUT:PLAINTEXT", environ=environ, listen=listen
    )
    assert ",".join(map(str, settings.listeners)) == bound


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
def test_a_properties_file_loads_in_common_encodings_and_line_endings(tmp_path, caplog, encoding, newline):
    (tmp_path / "f").write_text("# ü\nbroker.rack : Zü\\\n  rich\\:1 \n", encoding, newline=newline)
    assert load_settings(files=[str(tmp_path / "f")]).text("broker.rack") == "Zürich:1"
    assert caplog.messages == []


_KEYS = ["listeners", "advertised.listeners", "listener.security.protocol.map", "broker.id", "log.dirs"]
_PIECES = ["SSL://", "${env:", "${file:", "${dir:", "/secrets/a", "\\u0000", "\\ud800", *"}:,[]\\1-²a \n"]


@pytest.mark.extended
@given(
    st.sampled_from(["", "listener.name.ssl."]),
    st.sampled_from(_KEYS) | st.sampled_from(BROKER.names()) | st.text(),
    st.lists(st.sampled_from(_PIECES)).map("".join),
    st.sampled_from([None, "h:1"]),
)
def test_any_input_loads_or_is_a_settings_error(prefix, name, value, listen):
    try:
        outcome = _load(f"{PROVIDERS}{TLS}{prefix}{name}={value}", listen=listen).listeners
    except SettingsError as error:
        outcome = str(error)
    assert outcome


@pytest.mark.parametrize(
    ("given", "words"),
    [
        ({"text": "log.retention.hour=-1"}, ["server.properties", "is it log.retention.hours?"]),
        ({"text": "listener=SSL://:1\nlog_dirs=/x"}, ["is it listeners?", "is it log.dirs?"]),
        ({"text": "authorizer.class=x"}, ["is it authorizer.class.name?"]),
        ({"text": "export KAFKA_LISTENERS=SSL://:1"}, ["shell"]),
        ({"text": "a\0=\0"}, ["UTF-8"]),
        ({"text": "ssl.keystore.key=-----BEGIN KEY-----\nhunter2\n-----END KEY-----"}, ["backslash"]),
        ({"overrides": ["ssl.key.password:hunter2=="]}, ["KEY=VALUE"]),
        ({"text": "max.connections.per.ip.overrides=x"}, ["HOST:COUNT"]),
        ({"text": "create.topic.policy.class.name=x.Y"}, ["create.topic.policy", "not be enforced"]),
        ({"text": TLS + "listener.name.ssl.principal.builder.class=x.Y"}, ["not be enforced"]),
        ({"text": TLS + "ssl.client.authentication=required"}, ["ssl.client.authentication"]),
        ({"text": TLS + "listeners.name.ssl.ssl.client.auth=required"}, ["not a broker config"]),
        ({"text": TLS + "listener.name.ssl.ssl.client.auht=required"}, ["auht"]),
        ({"text": TLS + "listener.name.ssl.client.auth=required"}, ["not a broker config"]),
        ({"text": TLS + "listener.name.ssl.ssl.client.auth=true"}, ["one of: required"]),
        ({"text": TLS + "listener.name.SSL.ssl.client.auth=required"}, ["none of the listeners: ssl"]),
        ({"text": TLS + "listener.name.ssl.x.ssl.client.auth=required"}, ["none of the listeners"]),
        ({"text": "listener.name.plaintext.ssl.client.auth=required"}, ["does not use TLS"]),
        ({"text": "listeners=PLAINTEXT://:1,SSL://:2", "listen": "h:3"}, ["--listen", "SSL is not plain"]),
        ({"text": "advertised.listeners=SSL://h:2", "listen": "h:3"}, ["listeners does not"]),
        ({"text": PROVIDERS + "log.dirs=${env:MY_DIR}"}, ["log.dirs", "MY_DIR is not set"]),
        ({"text": PROVIDERS + "log.dirs=${env:X}", "environ": {"X": "/x"}}, ["allowlist.pattern"]),
        ({"text": PROVIDERS + "log.dirs=${file:/secrets/../a:k}"}, ["allowed.paths"]),
        ({"text": PROVIDERS + "log.dirs=${file:/secrets/a:other}"}, ["does not set other"]),
        ({"text": PROVIDERS + "log.dirs=${vault:a:b}"}, ["config.providers.vault.class"]),
        ({"text": PROVIDERS + "num.partitions=${file:/secrets/a:k}"}, ["not valid for num.partitions"]),
        ({"overrides": ["log.dir.s=/x"]}, ["--override", "'log.dir.s'", "log.dirs"]),
        ({"overrides": ["num.partitions=many"]}, ["--override", "many", "num.partitions"]),
        ({"text": "num.partitions=0"}, ["server.properties", "num.partitions"]),
        ({"overrides": ["num.partitions"]}, ["num.partitions", "KEY=VALUE"]),
        ({"text": "process.roles=broker"}, ["process.roles"]),
        ({"text": "socket.send.buffer.bytes=0"}, ["socket.send.buffer.bytes must be at least 1, or -1"]),
        ({"text": "socket.receive.buffer.bytes=-2"}, ["server.properties", "socket.receive.buffer.bytes"]),
        ({"text": "authorizer.class.name=x.Y"}, ["authorizer.class.name", "not supported"]),
        ({"text": "remote.log.storage.system.enable=true"}, ["needs remote.log.storage.url"]),
        ({"text": "controller.quorum.voters=1@a:1,2@b:2"}, ["controller.quorum.voters", "2@b:2"]),
        ({"text": "group.consumer.assignors=com.example.Mine"}, ["neither uniform nor range"]),
        ({"text": "offsets.topic.compression.codec=5"}, ["offsets.topic.compression.codec", "0 to 4"]),
        (
            {"text": "group.consumer.min.session.timeout.ms=70000"},
            ["group.consumer.max.session.timeout.ms must be greater than or equal to"],
        ),
        (
            {"text": "group.consumer.session.timeout.ms=1000"},
            ["group.consumer.session.timeout.ms must be greater than or equal to group.consumer.min."],
        ),
        (
            {"text": "group.consumer.assignment.interval.ms=20000"},
            ["group.consumer.max.assignment.interval.ms must be greater than or equal to"],
        ),
        (
            {"text": "group.consumer.min.session.timeout.ms=1000\ngroup.consumer.session.timeout.ms=5000"},
            ["group.consumer.heartbeat.interval.ms must be less than group.consumer.session.timeout.ms"],
        ),
    ],
)
def test_invalid_settings_prevent_startup(given, words):
    given = dict(given)
    with pytest.raises(SettingsError) as raised:
        _load(given.pop("text", ""), **given)
    assert "hunter2" not in str(raised.value)
    for word in words:
        assert word in str(raised.value)


def test_a_missing_file_is_a_settings_error():
    with pytest.raises(SettingsError, match=r"cannot read /nowhere/server\.properties: No such file"):
        load_settings(files=["/nowhere/server.properties"])


def test_a_kafka_combined_mode_file_loads():
    settings = _load(
        """process.roles=broker,controller
node.id=3
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL
log.dirs=/tmp/one,/tmp/two,/tmp/one
"""
    )
    assert [str(listener) for listener in settings.listeners] == ["PLAINTEXT://:9092"]
    assert [str(listener) for listener in settings.advertised_listeners] == ["PLAINTEXT://localhost:9092"]
    assert str(settings.controller_listener) == "CONTROLLER://:9093"
    assert settings.log_dirs == ["/tmp/one", "/tmp/two"]
    assert settings.listeners[0].security_protocol is SecurityProtocol.PLAINTEXT


def test_client_auth_without_its_prefix_is_refused():
    with pytest.raises(SettingsError, match=r"client\.auth"):
        _load(TLS + "client.auth=required")


@pytest.mark.parametrize("key", ["listeners", "advertised.listeners", "listener.security.protocol.map"])
def test_listener_errors_hide_a_value_from_a_config_provider(key):
    with pytest.raises(SettingsError, match=key) as raised:
        _load(PROVIDERS + key + "=${env:MY_X}", environ={"MY_X": "hunter2"})
    assert "hunter2" not in str(raised.value)


def test_an_offsets_topic_replication_factor_above_one_is_warned_about(caplog):
    _load("offsets.topic.replication.factor=3")
    assert "offsets.topic.replication.factor is above 1" in caplog.text
