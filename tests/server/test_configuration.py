"""Settings in a whole broker: what it reads, and which directories and identity it ends up with."""

import ast
from contextlib import contextmanager
from pathlib import Path

import pytest
from click.testing import CliRunner

import barnabas
from barnabas.admin_socket.local_group_history import max_delays
from barnabas.cli import serve
from barnabas.cli.root import root
from barnabas.cli.serve_options import ServeOptions
from barnabas.config.definitions import BROKER, GROUP, TOPIC, BrokerConfigs
from barnabas.config.settings import Settings
from barnabas.config.share_group import _DEAD_LETTER_FIELDS, ShareGroupConfig
from barnabas.config.status import APPLIED
from barnabas.config.streams_group import StreamsGroupConfig
from barnabas.config.topic_table import TOPIC_SYNONYMS
from barnabas.controller.config_changes import ConfigAlteration, ResourceAlteration
from barnabas.controller.topic_changes import TopicCreation
from barnabas.metadata.image import ConfigResourceType
from barnabas.metadata.records import VersionedRecord
from barnabas.metadata.topic_configs import topic_log_config
from barnabas.protocol import messages
from barnabas.server.broker import Broker, StartError
from barnabas.server.groups import _GROUP_FIELDS, GroupConfigs
from harness.certificates import Certificates
from harness.security import AUTHORIZER, IdentityProvider

CLUSTER_ID = "YmFybmFiYXMtZXhhbXBsZQ"
ENV_PROVIDER = (
    "config.providers=env",
    "config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider",
)
USED_WHILE_LOADING = {
    "broker.id", "config.providers", "controller.quorum.voters", "listener.security.protocol.map",
    "process.roles", "group.streams.assignors",
}  # fmt: skip
"""Each has a case in tests/unit/config/test_settings.py."""

WITH_KERBEROS = {
    "java.security.krb5.conf", "sasl.kerberos.principal.to.local.rules", "sasl.kerberos.service.name",
}  # fmt: skip
"""Only a GSSAPI listener reads these, which needs an extra. tests/kerberos sets each of them."""


@pytest.fixture(autouse=True)
def _in_tmp_path(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)


def settings_of(*overrides, data_dir=None):
    overrides = ("listeners=PLAINTEXT://127.0.0.1:0", *overrides)
    return serve.settings_of(ServeOptions(data_dir=data_dir, overrides=overrides), None)


@contextmanager
def started(settings):
    broker = Broker(settings)
    broker.start()
    try:
        yield broker, broker._dispatcher.services
    finally:
        broker.stop()
        broker.run()


def identity(*overrides, **options):
    with started(settings_of(*overrides, **options)) as (_, services):
        return services.node_id, services.cluster_id


def alter(services, kind, resource, values):
    changes = [ConfigAlteration(name=name, value=value) for name, value in values.items()]
    change = ResourceAlteration(resource_type=kind, resource_name=resource, alterations=changes)
    assert services.controller.incremental_alter_configs([change])[0].error == 0


def applied(table, flag=""):
    return {
        key.name
        for key in map(table.definition, table.names())
        if key.status == APPLIED and flag in key.flags
    }


def test_a_broker_reads_exactly_the_config_keys_that_are_marked_as_applied(tmp_path, monkeypatch):
    tls = map("=".join, Certificates(tmp_path).broker_overrides().items())
    tiered = "remote.log.storage.system.enable=true", f"remote.log.storage.url=file://{tmp_path}"
    secured = AUTHORIZER | IdentityProvider(tmp_path).settings | {"sasl.enabled.mechanisms": "OAUTHBEARER"}
    settings = settings_of(
        "listeners=SSL://127.0.0.1:0,SASL_SSL://127.0.0.1:0",
        "log.dir=data",
        *map("=".join, secured.items()),
        *tls,
        *tiered,
    )

    def record(owner, method):
        names, original = set(), getattr(owner, method)
        monkeypatch.setattr(owner, method, lambda *given: names.add(given[-1]) or original(*given))
        return names

    static, layered = record(Settings, "value"), record(BrokerConfigs, "value")
    per_listener = record(Settings, "for_listener")
    with started(settings) as (broker, services):
        services.controller.create_topics([TopicCreation(name="t")])
        services.controller.commit([VersionedRecord(messages.ClientQuotaRecord(key="request_percentage"))])
        alter(
            services,
            ConfigResourceType.GROUP,
            "g",
            {
                n: GROUP.definition(n).default_text or {"streams.assignor.name": "sticky"}.get(n, "")
                for n in applied(GROUP)
            },
        )
        GroupConfigs(lambda: settings, services.image).of("g")
        max_delays(services)
        serve.start_metrics(settings, broker)
        _ = (
            services.groups,
            services.shares,
            services.transactions,
            services.logs.registry.future_logs,
            broker._cleaning._make(),
        )

    # CreateTopics reads the default of every topic config in order to report it.
    defaults = {name: topic for topic, synonyms in TOPIC_SYNONYMS.items() for name, _ in synonyms}
    inherited = {name for name, topic in defaults.items() if topic in applied(TOPIC)}
    static = {name for name in static if not name.startswith("add.partitions")}  # only used in a cluster
    assert (
        static | (layered - defaults.keys()) | inherited | USED_WHILE_LOADING
        == applied(BROKER) - WITH_KERBEROS
    )
    assert per_listener == applied(BROKER, "listener") - WITH_KERBEROS


@pytest.mark.extended
def test_topic_and_group_configs_are_marked_as_applied_exactly_if_the_source_reads_their_field():
    used = {
        node.attr
        for package in ("storage", "replica", "coordinator", "fetch", "tiered")
        for path in (Path(barnabas.__file__).parent / package).rglob("*.py")
        for node in ast.walk(ast.parse(path.read_bytes()))
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Load)
    }
    config = topic_log_config(
        {"internal.segment.bytes": "77"}, BrokerConfigs(broker={}, cluster={}, static={})
    )
    assert config.segment_bytes == 77
    fields = {name.replace("_", ".") for name in config.__dataclass_fields__ if name in used}
    fields.remove("retention.counts.writes")  # it follows from where retention.ms is set
    by_name = {
        "internal.segment.bytes",
        "remote.log.delete.on.disable",
        "errors.deadletterqueue.group.enable",
    }
    assert fields | by_name == applied(TOPIC)
    shared = {f"share.{field.replace('_', '.')}": field for field in ShareGroupConfig.__slots__}
    del shared["share.max.size"], shared["share.is.strict"]  # broker keys only
    shared |= {f"streams.{field.replace('_', '.')}": field for field in StreamsGroupConfig.__slots__}
    del shared["streams.max.size"], shared["streams.keeps.descriptions"]  # broker keys only
    del shared["share.dead.letter.topic"], shared["share.dead.letter.copies"]
    assert {
        name for name, field in (_GROUP_FIELDS | shared | _DEAD_LETTER_FIELDS).items() if field in used
    } == applied(GROUP)


def test_dynamic_configs_without_effect_are_logged_when_set_and_at_startup(caplog):
    with started(settings_of(data_dir="d")) as (_, services):
        services.controller.create_topics(
            [TopicCreation(name=n, configs={"unclean.leader.election.enable": "true"}) for n in "ab"]
        )
        alter(services, ConfigResourceType.GROUP, "g", {"streams.num.warmup.replicas": "1"})
        alter(services, ConfigResourceType.BROKER, "1", {"num.io.threads": "9", "log.retention.ms": "5"})
    identity(data_dir="d")
    named = [line.split()[7] for line in caplog.messages if "have no effect" in line]
    assert sorted(named) == sorted(
        ["unclean.leader.election.enable", "streams.num.warmup.replicas", "num.io.threads"] * 2
    )


def test_transaction_verification_can_be_disabled_dynamically_and_stays_so_after_a_restart():
    with started(settings_of(data_dir="d")) as (_, services):
        alter(services, ConfigResourceType.BROKER, "", {"transaction.partition.verification.enable": "false"})
        assert not services.settings.transaction_partition_verification_enable
    with started(settings_of(data_dir="d")) as (_, services):
        assert not services.settings.transaction_partition_verification_enable


@pytest.mark.parametrize("variable", ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"])
def test_a_new_directory_takes_the_configured_node_and_cluster_ids_and_an_old_one_keeps_its_own(
    monkeypatch, caplog, variable
):
    stored = identity(data_dir="old")
    monkeypatch.setenv(variable, CLUSTER_ID)
    assert identity("broker.id=7", data_dir="new") == (7, CLUSTER_ID)
    assert "ignored" not in caplog.text
    assert identity("broker.id=7", data_dir="old") == stored
    assert "broker.id=7 is ignored" in caplog.text
    assert f"{CLUSTER_ID} is ignored" in caplog.text
    with pytest.raises(StartError, match=r"belongs to node\.id 7"):
        identity("broker.id=8", data_dir="new")


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("name", ["a,b", " a b ", "${env:HOME}", "a\\tb", "~", "a=b#ü"])
def test_special_characters_in_the_data_dir_option_are_taken_literally(tmp_path, name):
    assert identity(*ENV_PROVIDER, data_dir=name) == identity(data_dir=name)
    assert [path.parent.name for path in tmp_path.rglob("meta.properties")] == [name]
    with started(settings_of(data_dir=name)) as (_, services):
        services.controller.create_topics([TopicCreation(name="t")])
    explained = CliRunner().invoke(root, ["explain", "fetch", "t", "0", "0", "--data-dir", name])
    assert explained.exit_code == 0, explained.output


def test_a_path_with_a_comma_or_placeholder_resolves_to_the_directories_that_already_hold_data():
    assert identity("log.dirs=a,b") == identity(data_dir="a,b")
    assert identity("log.dirs=${env:D}") == identity("log.dirs=${env:D}", *ENV_PROVIDER)


def test_stored_acls_without_an_authorizer_are_logged_as_not_enforced(caplog):
    settings = settings_of(data_dir="d")
    with started(settings) as (_, services):
        services.controller.commit([VersionedRecord(messages.AccessControlEntryRecord(id=bytes(range(16))))])
    with started(settings_of("authorizer.class.name=", data_dir="d")):
        assert "the stored ACLs are not enforced" in caplog.text


def test_startup_warns_of_each_static_setting_that_a_stored_config_hides(caplog, tmp_path):
    tls = [f"{key}={value}" for key, value in Certificates(tmp_path).broker_overrides().items()]
    tls.append("listeners=SSL://127.0.0.1:0")
    secret = "listener.name.ssl.ssl.key.password"
    with started(settings_of(*tls, data_dir="d")) as (_, services):
        stored = {"log.retention.ms": "5", "log.roll.ms": "3600000", "message.max.bytes": "2000"}
        alter(services, ConfigResourceType.BROKER, "", stored | {"log.retention.bytes": "7"})
        alter(services, ConfigResourceType.BROKER, "1", {"message.max.bytes": "1000", secret: "stored-word"})
    hidden = "min.insync.replicas=3", "log.retention.hours=1", "ssl.key.password=static-word"
    with started(settings_of(*tls, *hidden, "log.roll.hours=1", "message.max.bytes=1000", data_dir="d")):
        warned = {text.split()[2]: text for text in caplog.messages if text.startswith("the static ")}
    assert warned.keys() == {"min.insync.replicas", "log.retention.hours", "ssl.key.password"}
    assert "min.insync.replicas=1, which is stored for all brokers" in warned["min.insync.replicas"]
    assert f"{secret}, which is stored for this broker" in warned["ssl.key.password"]
    assert "-word" not in caplog.text
