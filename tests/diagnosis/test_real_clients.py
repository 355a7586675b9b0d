"""`explain group` with its default settings, after real clients have been in each situation for a minute."""

import pytest

from harness import broker as barnabas_broker
from tests.diagnosis.stage import CLIENTS, SETTINGS, Stage, check, check_all

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.timeout(900)]


@pytest.mark.parametrize(("client", "protocol"), CLIENTS)
def test_each_cause_is_found_and_healthy_groups_have_none(tmp_path, client, protocol):
    with (
        barnabas_broker.running(tmp_path, SETTINGS) as broker,
        Stage(broker.bootstrap, tmp_path, client, protocol) as stage,
    ):
        check_all(stage)
    assert "Traceback" not in broker.log_path.read_text()


@pytest.mark.parametrize(
    ("protocol", "names"),
    [
        ("streams", "blocked abandoned spare misspelt idle busy marker"),
        ("share", "blocked abandoned late misspelt idle busy marker"),
    ],
)
def test_streams_and_share_groups(tmp_path, protocol, names):
    with (
        barnabas_broker.running(tmp_path, SETTINGS) as broker,
        Stage(broker.bootstrap, tmp_path, "java", protocol) as stage,
    ):
        check(stage, names.split())
