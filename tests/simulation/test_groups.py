"""Groups under failures, over many seeds: no double ownership, no lost commit, no stuck group.

A failing seed is in the test's id, and the end of its trace is printed with the failure.
"""

import pytest

from tests.simulation.group_simulation import KINDS, GroupSimulation

SEEDS = 65
SLOW_SEEDS = 1000

_KINDS = list(KINDS)


@pytest.mark.parametrize(("seed", "kind"), [(seed, _KINDS[seed % len(_KINDS)]) for seed in range(SEEDS)])
def test_group_invariants_hold_under_failures(kind: str, seed: int) -> None:
    GroupSimulation(kind, seed).run()


@pytest.mark.slow
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("kind", KINDS)
def test_group_invariants_hold_over_a_thousand_seeds(kind: str) -> None:
    for seed in range(SLOW_SEEDS):
        try:
            GroupSimulation(kind, seed).run()
        except AssertionError as error:
            error.add_note(f"seed {seed}, {kind}")
            raise


@pytest.mark.parametrize("kind", KINDS)
def test_the_same_seed_gives_the_same_run(kind: str) -> None:
    first, second = GroupSimulation(kind, 7), GroupSimulation(kind, 7)
    first.run()
    second.run()
    assert first.world.story == second.world.story
    assert first.world.host.log == second.world.host.log
