"""Tests that share a broker must share a worker, with any versions of pytest and xdist."""

import os

import pytest


@pytest.mark.xdist_group("grouping")
@pytest.mark.parametrize("number", range(12))
def test_tests_of_one_xdist_group_run_on_one_worker(
    number: int, request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> None:
    if "PYTEST_XDIST_WORKER" not in os.environ or not request.config.getoption("loadgroup"):
        pytest.skip("there is one process, or tests are not spread by their groups")
    shared = tmp_path_factory.getbasetemp().parent
    mine = shared / f"grouping-{os.environ['PYTEST_XDIST_WORKER']}"
    mine.touch()
    assert list(shared.glob("grouping-*")) == [mine]
