"""Test parameters for the three efforts: a normal run, `--slow` and `--exhaustive`.

A test that only needs a number for each takes the `effort` fixture instead.
"""

import pytest


def seeds(normal: int, slow: int, exhaustive: int) -> list:
    """Return seeds from 0. The arguments say how many each effort runs."""
    return [
        *range(normal),
        *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(normal, slow)),
        *(pytest.param(seed, marks=pytest.mark.exhaustive) for seed in range(slow, exhaustive)),
    ]


def amounts(normal: int, slow: int, exhaustive: int, *marks: pytest.MarkDecorator) -> list:
    """Return an amount for each effort. `marks` apply to the larger two."""
    return [
        normal,
        pytest.param(slow, marks=[pytest.mark.slow, *marks]),
        pytest.param(exhaustive, marks=[pytest.mark.exhaustive, *marks]),
    ]
