"""The Python path is the specification: the fast path gives the same responses, state and files."""

import pytest

from tests.fast_path.traffic import compare

QUICK = range(6)
SEEDS = [pytest.param(seed, marks=() if seed in QUICK else pytest.mark.slow) for seed in range(200)]


@pytest.mark.parametrize("seed", SEEDS)
def test_the_fast_path_and_the_python_path_give_the_same_results_for_random_requests(seed, tmp_path):
    paths = compare(seed, 1500, tmp_path if seed % 4 < 2 else None)
    assert paths["Produce"][""] > 10
    assert paths["Fetch"][""] > 50
