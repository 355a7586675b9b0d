"""Barnabas responds in every scenario as Apache Kafka 4.4 did when it was recorded. Needs no JVM."""

from dataclasses import replace
from fnmatch import fnmatchcase
from functools import cache

import pytest

from barnabas.protocol.api_keys import ApiKey
from tests.scenarios.admin.suite import responses
from tests.scenarios.share.suite import SHARE
from tests.scenarios.suites import ADMIN, CORE_APIS, FETCH, GROUPS, SCENARIOS, SUITES, TRANSACTIONS

ADMINISTRATION = (
    *(ApiKey.METADATA, ApiKey.CREATE_TOPICS, ApiKey.DELETE_TOPICS, ApiKey.DELETE_RECORDS),
    *(ApiKey.CREATE_PARTITIONS, ApiKey.DESCRIBE_CONFIGS, ApiKey.ALTER_CONFIGS),
    *(ApiKey.INCREMENTAL_ALTER_CONFIGS, ApiKey.LIST_CONFIG_RESOURCES, ApiKey.DESCRIBE_LOG_DIRS),
    *(ApiKey.ALTER_REPLICA_LOG_DIRS, ApiKey.ELECT_LEADERS, ApiKey.ALTER_PARTITION_REASSIGNMENTS),
    *(ApiKey.LIST_PARTITION_REASSIGNMENTS, ApiKey.DESCRIBE_QUORUM, ApiKey.UPDATE_FEATURES),
    *(ApiKey.DESCRIBE_CLUSTER, ApiKey.DESCRIBE_PRODUCERS, ApiKey.UNREGISTER_BROKER),
    *(ApiKey.DESCRIBE_TOPIC_PARTITIONS, ApiKey.LIST_GROUPS, ApiKey.DESCRIBE_ACLS),
)

every_suite = pytest.mark.parametrize("suite", SUITES, ids=lambda suite: suite.name)


@pytest.fixture(scope="module")
def played(request, tmp_path_factory):
    """Play a suite once, limited to the scenarios that the selected tests need."""
    selected = [
        item.callspec.params
        for item in request.session.items
        if item.path == request.path and "played" in item.fixturenames
    ]

    @cache
    def play(suite):
        names = {params.get("name") for params in selected if params["suite"] is suite}
        return suite.run(tmp_path_factory.mktemp(suite.name), () if None in names else names)

    return play


@pytest.mark.quick(cases=80)
@pytest.mark.parametrize(("suite", "name"), SCENARIOS.values(), ids=list(SCENARIOS))
def test_responses_match_the_recording(suite, name, played):
    suite.assert_same(name, suite.recording[name], played(suite)[name].result(), suite.allowed)


def test_the_share_scenarios_match_the_recording_with_syncs(tmp_path):
    # One at a time: a first fetch without a wait finds no records while another group's sync delays its load.
    suite = replace(SHARE, overrides={**SHARE.overrides, "log.flush.interval.messages": "1"}, concurrent=())
    played = suite.run(tmp_path)
    assert "at_random_2" in played
    for name, ours in played.items():
        suite.assert_same(name, SHARE.recording[name], ours.result(), suite.allowed)


@pytest.mark.extended
@every_suite
def test_every_allowed_difference_from_kafka_occurs_in_some_scenario(suite, played):
    unequal = [
        pair
        for name, ours in played(suite).items()
        for pair in suite.pairs(name, suite.recording[name], ours.result())
        if pair.theirs != pair.ours
    ]
    for rule in suite.allowed:
        pairs = (pair for pair in unequal if fnmatchcase(pair.api, rule.api))
        assert any(suite.unexplained(pairs, [other for other in suite.allowed if other is not rule])), rule


@pytest.mark.slow
@pytest.mark.timeout(900)
@every_suite
def test_strict_mode_differs_from_kafka_only_where_its_own_rules_allow(suite, tmp_path):
    played = suite.strict.run(tmp_path).items()
    pairs = (
        pair for name, ours in played for pair in suite.pairs(name, suite.recording[name], ours.result())
    )
    assert list(suite.unexplained(pairs, suite.strict.allowed)) == []


@every_suite
def test_the_recording_has_exactly_the_suites_scenarios(suite):
    assert sorted(suite.recording) == sorted(suite.scenarios)


def test_the_recordings_have_a_minimum_number_of_scenarios_exchanges_and_admin_apis():
    for suite, scenarios_min in ((FETCH, 290), (GROUPS, 150)):
        assert len({name.rsplit(", step ", 1)[0] for name in suite.scenarios}) >= scenarios_min
        assert sum(len(result["exchanges"]) for result in suite.recording.values()) >= 3000
    assert sum(map(len, CORE_APIS.recording.values())) >= 3500
    assert len(TRANSACTIONS.recording) >= 60
    admin = responses(ADMIN.recording["script"]).values()
    assert len(admin) >= 800
    assert sum("error_code=0" not in repr(response) for response in admin) >= 300
    assert {response.api_key for response in admin} >= set(ADMINISTRATION)
