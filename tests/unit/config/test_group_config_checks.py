"""Validation of group configs against the broker's limits."""

import pytest

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.config.definitions import BrokerConfigs
from barnabas.config.group_checks import group_limits, validate_group_configs

WIDE = {"group.consumer.min.session.timeout.ms": "1000", "group.consumer.max.heartbeat.interval.ms": "60000"}


def brokers(static: dict[str, str] | None = None) -> BrokerConfigs:
    return BrokerConfigs(broker={}, cluster={}, static=static or {})


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"nope": "1"}, "Unknown group config name: nope"),
        ({"consumer.session.timeout.ms": "x"}, "x"),
        (
            {"consumer.assignment.interval.ms": "15001"},
            "consumer.assignment.interval.ms must be in the range 0 to 15000 inclusive.",
        ),
        (
            {"consumer.session.timeout.ms": "5000"},
            "consumer.session.timeout.ms must be greater than consumer.heartbeat.interval.ms",
        ),
        (
            {"consumer.heartbeat.interval.ms": "45000"},
            "consumer.session.timeout.ms must be greater than consumer.heartbeat.interval.ms",
        ),
        ({"errors.deadletterqueue.topic.name": "__x"}, "cannot name a topic that begins with '__'"),
    ],
)
def test_invalid_group_configs_are_rejected(values: dict[str, str], message: str) -> None:
    with pytest.raises(ApiError) as refused:
        validate_group_configs(values, brokers(WIDE), {})
    assert refused.value.code is ErrorCode.INVALID_CONFIG
    assert message in (refused.value.message or "")


def test_group_configs_within_the_brokers_limits_are_accepted() -> None:
    values = {"consumer.session.timeout.ms": "6000", "consumer.assignor.offload.enable": "false"}
    validate_group_configs(values, brokers(WIDE), {})
    assert group_limits("consumer.session.timeout.ms", brokers(WIDE)) == (1000, 60000)
    assert group_limits("streams.num.standby.replicas", brokers()) == (None, 2)


@pytest.mark.parametrize(
    "stored", [{"streams.assignor.name": "x"}, {"streams.rack.aware.assignment.tags": "a,a"}]
)
def test_a_stored_streams_config_that_cannot_be_set_does_not_block_other_changes(stored) -> None:
    with pytest.raises(ApiError):
        validate_group_configs(stored, brokers(), dict.fromkeys(stored, "y"))
    validate_group_configs(stored | {"streams.num.standby.replicas": "1"}, brokers(), stored)
