"""A group's configuration: the broker's defaults with the group's overrides."""

import pytest

from barnabas.config.settings import load_settings
from barnabas.metadata.image import MetadataDelta, MetadataImage
from barnabas.metadata.records import VersionedRecord
from barnabas.protocol import messages
from barnabas.server.groups import _GROUP_FIELDS, GroupConfigs

GROUP = 32


def set_config(image: MetadataImage, configs: GroupConfigs, name: str, value: str | None) -> None:
    delta = MetadataDelta()
    record = messages.ConfigRecord(resource_type=GROUP, resource_name="g", name=name, value=value)
    image.replay(VersionedRecord(record), delta)
    configs.metadata_changed(delta, image)


def test_an_override_applies_immediately_and_only_to_its_group() -> None:
    image = MetadataImage()
    configs = GroupConfigs(load_settings, image)
    set_config(image, configs, "consumer.session.timeout.ms", "50000")
    set_config(image, configs, "consumer.heartbeat.interval.ms", "7000")
    set_config(image, configs, "consumer.assignment.interval.ms", "3000")
    mine = configs.of("g")
    assert mine.consumer_session_timeout_ms == 50000
    assert mine.consumer_heartbeat_interval_ms == 7000
    assert mine.group_consumer_assignment_interval_ms == 3000
    assert configs.of("other").consumer_session_timeout_ms == 45000
    set_config(image, configs, "consumer.session.timeout.ms", None)
    assert configs.of("g").consumer_session_timeout_ms == 45000
    assert configs.of("g").consumer_heartbeat_interval_ms == 7000


def test_existing_overrides_are_clamped_to_the_brokers_limits() -> None:
    image = MetadataImage()
    configs = GroupConfigs(
        lambda: load_settings(overrides=["group.consumer.max.session.timeout.ms=47000"]), image
    )
    set_config(image, configs, "consumer.session.timeout.ms", "50000")
    set_config(image, configs, "consumer.heartbeat.interval.ms", "1000")
    assert configs.of("g").consumer_session_timeout_ms == 47000
    assert configs.of("g").consumer_heartbeat_interval_ms == 5000


def test_a_consumer_config_needs_no_limits_and_no_number(monkeypatch) -> None:
    monkeypatch.setitem(_GROUP_FIELDS, "consumer.assignor.offload.enable", "group_consumer_migration_policy")
    image = MetadataImage()
    configs = GroupConfigs(load_settings, image)
    set_config(image, configs, "consumer.assignor.offload.enable", "false")
    assert configs.of("g").group_consumer_migration_policy is False


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("share.delivery.count.limit", "25", 10),
        ("share.record.lock.duration.ms", "1000", 15000),
        ("share.auto.offset.reset", "earliest", "earliest"),
        ("streams.num.standby.replicas", "9", 2),
        ("streams.task.offset.interval.ms", "1", 15000),
        ("streams.initial.rebalance.delay.ms", "999999", 999999),
    ],
)
def test_each_kind_of_group_is_clamped_to_the_limits_that_it_has(name, text, expected) -> None:
    image = MetadataImage()
    configs = GroupConfigs(load_settings, image)
    set_config(image, configs, name, text)
    kind, _, key = name.partition(".")
    assert getattr(getattr(configs.of("g"), kind), key.replace(".", "_")) == expected


def test_startup_checks_the_default_of_each_group_config_that_has_a_limit(caplog) -> None:
    load_settings(overrides=["group.streams.num.standby.replicas=9"])
    assert "group.streams.max.standby.replicas must be greater than or equal to" in caplog.text
