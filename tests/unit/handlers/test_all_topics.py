"""Requests for all topics, which take steps only on a large broker."""

from types import SimpleNamespace

import pytest

from barnabas.handlers.api import api_43_elect_leaders, api_74_list_config_resources
from barnabas.protocol import messages as m
from tests.fast_path.stage import running

ELECT_ALL = m.ElectLeadersRequest(topic_partitions=None)


@pytest.fixture
def broker():
    with running() as broker:
        for name in "ab":
            broker.make_topic(name, 2)
        yield broker


@pytest.mark.parametrize(
    ("module", "message"),
    [(api_43_elect_leaders, ELECT_ALL), (api_74_list_config_resources, m.ListConfigResourcesRequest())],
)
def test_a_handler_returns_a_small_response_and_sends_the_same_in_steps(broker, monkeypatch, module, message):
    returned = module.handle(SimpleNamespace(services=broker.services, api_version=1), message)
    monkeypatch.setattr(module, "INLINE_ENTRIES_MAX", 0)
    assert broker.admin.ask(message, 1) == returned


def test_a_partition_that_needs_no_election_by_the_last_step_is_not_reported(broker, monkeypatch):
    """As if one partition had got its leader back, and another topic had been deleted."""
    monkeypatch.setattr(api_43_elect_leaders, "INLINE_ENTRIES_MAX", 0)
    monkeypatch.setattr(api_43_elect_leaders, "needing_election", lambda *_: [("a", 0), ("deleted", 0)])
    response = broker.admin.ask(ELECT_ALL, 1)
    found = {topic.topic: topic.partition_result for topic in response.replica_election_results}
    assert (response.error_code, found) == (0, {"a": [], "b": []})
