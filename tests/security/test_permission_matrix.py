"""With and without each permission, every API responds as Apache Kafka did."""

import json

import pytest

from barnabas.handlers.authorization.rules import RULES
from barnabas.handlers.controller.dispatch import CONTROLLER_ROUTES
from barnabas.handlers.routes import ROUTES
from tests.security.permission_matrix import RECORDING, SETTINGS, record, run
from tests.security.secured import Secured

pytestmark = pytest.mark.timeout(900)
RECORDED = json.loads(RECORDING.read_text())


@pytest.fixture(scope="module")
def matrix(tmp_path_factory):
    with Secured(tmp_path_factory.mktemp("matrix"), SETTINGS) as broker:
        return run(broker.running.port, broker.port)


def test_every_route_declares_its_authorization():
    assert [
        route.spec.name for key, route in {**ROUTES, **CONTROLLER_ROUTES}.items() if key not in RULES
    ] == []


@pytest.mark.parametrize("route", ROUTES.values(), ids=lambda route: route.spec.name)
def test_errors_and_hidden_resources_match_kafka(matrix, route):
    assert matrix[route.spec.name] == RECORDED[route.spec.name]


def test_invalid_users_acls_and_quotas_fail_as_in_kafka(matrix):
    assert matrix["administration"] == RECORDED["administration"]


@pytest.mark.slow
@pytest.mark.java
def test_the_recorded_responses_match_a_live_apache_kafka(tmp_path):
    assert record(tmp_path) == RECORDED
