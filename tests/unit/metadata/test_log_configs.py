"""LogConfigs: topics with equal overrides share one cached value, which is never stale."""

import pytest

from barnabas.config.definitions import BrokerConfigs
from barnabas.metadata.topic_configs import LOG_CONFIGS_MAX, LogConfigs, topic_log_config


@pytest.fixture
def brokers() -> BrokerConfigs:
    return BrokerConfigs(broker={}, cluster={}, static={})


def test_topics_with_equal_overrides_share_one_log_config_object(brokers: BrokerConfigs) -> None:
    configs = LogConfigs(lambda: brokers)
    assert configs.of({}) is configs.of({})
    one = configs.of({"retention.ms": "5", "flush.ms": "7"})
    assert one is configs.of({"flush.ms": "7", "retention.ms": "5"})
    assert one == topic_log_config({"retention.ms": "5", "flush.ms": "7"}, brokers, counts_writes=True)


@pytest.mark.parametrize("layer", ["broker", "cluster"])
def test_mutating_the_broker_configs_invalidates_the_cached_log_config(
    brokers: BrokerConfigs, layer: str
) -> None:
    configs = LogConfigs(lambda: brokers)
    assert configs.of({}).retention_ms == 604_800_000
    values = getattr(brokers, layer)
    values["log.retention.ms"] = "1000"
    assert configs.of({}).retention_ms == 1000
    assert configs.of({"retention.ms": "5"}).retention_ms == 5
    del values["log.retention.ms"]
    assert configs.of({}).retention_ms == 604_800_000


def test_mutating_the_topic_overrides_invalidates_the_cached_log_config(brokers: BrokerConfigs) -> None:
    configs = LogConfigs(lambda: brokers)
    overrides = {"retention.ms": "5"}
    assert configs.of(overrides).retention_ms == 5
    overrides["retention.ms"] = "6"
    assert configs.of(overrides).retention_ms == 6


def test_the_cache_is_bounded(brokers: BrokerConfigs) -> None:
    configs = LogConfigs(lambda: brokers)
    made = {id(configs.of({"retention.ms": str(n)})): n for n in range(LOG_CONFIGS_MAX + 10)}
    assert len(made) > LOG_CONFIGS_MAX / 2
    assert len(configs._known) <= LOG_CONFIGS_MAX
