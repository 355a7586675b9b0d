"""Sources, synonyms and error codes that tests/interop/test_config_oracle.py compares with Apache Kafka."""

import pytest

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.config.definitions import (
    BrokerConfigs,
    describe_broker,
    describe_client_metrics,
    describe_group,
    describe_topic,
)
from barnabas.controller.config_changes import validate_client_metrics

INTERVAL = "group.share.assignment.interval.ms"
BROKERS = BrokerConfigs(broker={}, cluster={INTERVAL: "9"}, static={INTERVAL: "7", "log.roll.hours": "3"})


def shown(entries, name):
    (entry,) = [one for one in entries if one.name == name]
    return entry.value, entry.source, [(one.value, one.source) for one in entry.synonyms]


def test_a_group_config_lists_every_source_of_the_broker_config_that_it_inherits():
    name, inherited = INTERVAL.removeprefix("group."), [("9", 3), ("7", 4), ("1000", 5)]
    assert shown(describe_group({}, BROKERS), name) == ("9", 3, inherited)
    assert shown(describe_group({name: "+05"}, BROKERS), name) == ("5", 8, [("5", 8), *inherited])
    assert shown(describe_group({}, BROKERS), "share.auto.offset.reset") == ("latest", 5, [("latest", 5)])


def test_client_metrics_values_are_normalized():
    assert shown(describe_client_metrics({"metrics": "a, b,a"}), "metrics") == ("a,b", 7, [("a,b", 7)])


def test_a_value_in_hours_is_not_reported_as_milliseconds():
    assert shown(describe_broker(BROKERS), "log.roll.ms") == (None, 5, [])
    assert shown(describe_topic({}, BROKERS), "segment.ms") == ("10800000", 5, [])
    assert shown(describe_topic({}, BROKERS, is_new=True), "segment.ms")[:2] == ("10800000", 4)


@pytest.mark.parametrize(
    "values",
    [
        {"interval.ms": "x"},
        {"metrics": "a,"},
        *({"match": f"client_id={one}"} for one in ("", "a=b", "(?P<n>a)")),
    ],
)
def test_a_malformed_client_metrics_value_is_invalid_config(values):
    validate_client_metrics({"match": r"client_id=(?<n>\p{L})"})
    with pytest.raises(ApiError) as raised:
        validate_client_metrics(values)
    assert raised.value.code is ErrorCode.INVALID_CONFIG
