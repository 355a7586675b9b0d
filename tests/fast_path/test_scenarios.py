"""Runs the recorded scenarios without the C extension; tests/golden runs them with it."""

import pytest

from tests.scenarios.suites import CORE_APIS, FETCH, SUITES


@pytest.mark.extended
@pytest.mark.parametrize(
    "suite",
    [
        pytest.param(suite, id=suite.name, marks=() if suite in (CORE_APIS, FETCH) else pytest.mark.slow)
        for suite in SUITES
    ],
)
@pytest.mark.timeout(900)
def test_responses_without_the_c_extension_match_the_recording(suite, tmp_path, monkeypatch):
    monkeypatch.setenv("BARNABAS_PURE", "1")
    for name, played in suite.run(tmp_path).items():
        suite.assert_same(name, suite.recording[name], played.result(), suite.allowed)
