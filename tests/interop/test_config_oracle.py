"""Every topic, group and client metrics config, set to ordinary and odd values here and on Apache Kafka."""

import pytest

from barnabas.config.definitions import BROKER, CLIENT_METRICS, GROUP, TOPIC
from barnabas.metadata.image import ConfigResourceType
from barnabas.protocol import messages as m
from harness.broker import BarnabasBroker
from harness.kafka import ApacheKafka
from harness.waiting import wait_until
from harness.wire import Wire
from tests.support.sync_default import without_default_syncs

pytestmark = [pytest.mark.java, pytest.mark.timeout(900)]

SET, APPEND, SUBTRACT = 0, 2, 3
STATIC = {
    "group.share.record.lock.duration.ms": "20000",
    "group.consumer.session.timeout.ms": " 50000",
    "group.consumer.assignment.interval.ms": "7",
    "group.streams.num.standby.replicas": "1",
    "log.retention.hours": "5",
    "log.roll.hours": "3",
    "log.initial.task.delay.ms": "600000",
}
DYNAMIC = {
    "": {
        "group.consumer.assignment.interval.ms": "8",
        "group.share.assignment.interval.ms": "9",
        "log.retention.ms": "77",
    },
    "1": {"group.share.assignment.interval.ms": "10", "log.cleanup.policy": "compact"},
}
VALUES = [
    "",
    " ",
    "x",
    "-1",
    "0",
    "+5",
    "05000",
    "50000",
    "1.5",
    "1e3",
    "2147483648",
    " TRUE ",
    "__x",
    "a, b",
    "a,a",
    "a,",
]
QUEUE = "errors.deadletterqueue.topic.name"
SPECIAL = {
    QUEUE: ["dlq.jobs", " dlq.a "],
    "share.auto.offset.reset": [
        "EARLIEST",
        "none",
        "by_duration",
        "by_duration:",
        "by_duration:-PT1H",
        "by_duration:p1d",
        "by_duration:P1M",
    ],
    "share.isolation.level": ["READ_COMMITTED", "read_committed"],
    "cleanup.policy": ["compact, delete", "compact,compact"],
    "flush.messages": ["1"],  # a user's value must not pass for the built-in one
    "match": [
        *(f"client_id={one}" for one in ("", "a=", "a=b", "=a", "a{", "[")),
        *(f"client_id={one}" for one in (r"\p{L}+", "(?<n>a)", "(?P<n>a)", r"\h")),
        " client_id = a ",
        "other=a",
    ],
}
DIFFERENT = {
    # Kafka reports the default, not the file's value, once log.retention.ms is set dynamically.
    ("BROKER", "log.retention.hours"),
    # Kafka starts from the default, and so turns a topic that inherits `compact` into one that deletes.
    ("TOPIC", "cleanup.policy", APPEND, "delete"),
    ("TOPIC", "cleanup.policy", SUBTRACT, "a"),
    # Kafka accepts a dead letter queue that it never writes to. Each of these lacks the prefix.
    *(("GROUP", QUEUE, SET, value) for value in VALUES if value.strip() and not value.startswith("__")),
}
TABLES = {
    ConfigResourceType.GROUP: GROUP,
    ConfigResourceType.CLIENT_METRICS: CLIENT_METRICS,
    ConfigResourceType.TOPIC: TOPIC,
}


class OurWire(Wire):
    def ask(self, *arguments, **options):
        return without_default_syncs(super().ask(*arguments, **options))


def alter(wire, kind, resource, operation, values):
    make = m.IncrementalAlterConfigsRequestAlterableConfig
    configs = [make(name=name, config_operation=operation, value=value) for name, value in values.items()]
    entry = m.IncrementalAlterConfigsRequestAlterConfigsResource(
        resource_type=kind, resource_name=resource, configs=configs
    )
    return wire.ask(m.IncrementalAlterConfigsRequest(resources=[entry]), 1).responses[0].error_code


def describe(wire, kind, resource, names=None):
    entry = m.DescribeConfigsRequestDescribeConfigsResource(
        resource_type=kind, resource_name=resource, configuration_keys=names
    )
    found = wire.ask(m.DescribeConfigsRequest(resources=[entry], include_synonyms=True), 4).results[0]
    return {
        one.name: (
            one.value,
            one.config_source,
            one.config_type,
            [(s.name, s.value, s.source) for s in one.synonyms],
        )
        for one in found.configs
    }


def outcomes(broker, connect):
    """Return each change's error code and the config's description after it, and all inherited values."""
    found = {}
    with connect(broker.port, 60) as wire:

        def settle():  # Kafka responds before a change is visible
            marker = str(100 + len(found))
            alter(wire, ConfigResourceType.CLIENT_METRICS, "marker", SET, {"interval.ms": marker})
            wait_until(
                lambda: (
                    describe(wire, ConfigResourceType.CLIENT_METRICS, "marker")["interval.ms"][0] == marker
                ),
                "the change",
            )

        for resource, values in DYNAMIC.items():
            assert alter(wire, ConfigResourceType.BROKER, resource, SET, values) == 0
        topic = m.CreateTopicsRequestCreatableTopic(name="r", num_partitions=1, replication_factor=1)
        for one in wire.ask(m.CreateTopicsRequest(topics=[topic], timeout_ms=60_000), 7).topics[0].configs:
            found["created", one.name] = one.value, one.config_source
        settle()
        for kind in TABLES:
            found |= {(kind.name, name): one for name, one in describe(wire, kind, "r").items()}
        inherited = [
            name for name in BROKER.names() if name.startswith(("group.", "log.retention", "log.roll"))
        ]
        found |= {
            ("BROKER", name): one
            for name, one in describe(wire, ConfigResourceType.BROKER, "1", inherited).items()
        }
        for kind, table in TABLES.items():
            for name in [*table.names(), "unknown"]:
                changes = [(SET, value) for value in VALUES + SPECIAL.get(name, [])]
                for operation, value in [*changes, (APPEND, "delete"), (APPEND, ""), (SUBTRACT, "a")]:
                    key = kind.name, name, operation, value
                    found[key] = alter(wire, kind, "r", operation, {name: value})
                    if not found[key]:
                        settle()
                        found[key] = describe(wire, kind, "r", [name])
                        alter(wire, kind, "r", 1, {name: None})
    return found


def test_error_codes_values_sources_and_synonyms_match_kafka(tmp_path):
    with ApacheKafka(tmp_path / "kafka", overrides=STATIC) as kafka:
        theirs = outcomes(kafka, Wire)
    with BarnabasBroker(tmp_path / "ours", overrides=STATIC) as broker:
        ours = outcomes(broker, OurWire)
    different = {key: f"{ours.get(key)} != {one}" for key, one in theirs.items() if ours.get(key) != one}
    assert different.keys() == DIFFERENT, "\n".join(map(str, different.items()))
    assert ours.keys() == theirs.keys()
