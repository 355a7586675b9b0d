"""Test parameters for the three efforts: a normal run, `--slow` and `--exhaustive`.

A test that only needs a number for each takes the `effort` fixture instead.
"""

from contextvars import ContextVar

import pytest

EFFORT = ContextVar("effort", default=2)
"""The effort of this run: 0 normally, 1 with --slow, 2 with --exhaustive. conftest.py sets it."""

FIRST_FRESH_SEED = ContextVar[int | None]("first fresh seed", default=None)
"""The value of --fresh-seeds. conftest.py sets it."""


def fresh_seeds(fixed: int) -> range:
    """Return this run's seeds beyond the fixed ones: one for every ten that --slow has, rounded up."""
    first = FIRST_FRESH_SEED.get()
    return range(0) if first is None else range(first, first + (fixed + 9) // 10)


def seeds(normal: int, slow: int, exhaustive: int) -> list:
    """Return seeds from 0, and the fresh ones. The arguments say how many from 0 each effort runs.

    The normal seeds are the slice that CI runs, so give a test as many as a few CPU seconds allow.

    A higher effort than this run's gets only its first seed. Each worker would otherwise collect thousands of
    cases, only to leave them out.
    """
    slow_seeds = range(normal, slow)[: None if EFFORT.get() >= 1 else 1]
    exhaustive_seeds = range(slow, exhaustive)[: None if EFFORT.get() >= 2 else 1]
    return [
        *range(normal),
        *(pytest.param(seed, marks=pytest.mark.slow) for seed in slow_seeds),
        *(pytest.param(seed, marks=pytest.mark.exhaustive) for seed in exhaustive_seeds),
        *(pytest.param(seed, marks=pytest.mark.slow) for seed in fresh_seeds(slow)),
    ]


def amounts(normal: int, slow: int, exhaustive: int, *marks: pytest.MarkDecorator) -> list:
    """Return an amount for each effort. `marks` apply to the larger two."""
    return [
        normal,
        pytest.param(slow, marks=[pytest.mark.slow, *marks]),
        pytest.param(exhaustive, marks=[pytest.mark.exhaustive, *marks]),
    ]
