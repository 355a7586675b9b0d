"""Groups under failures, over many seeds: no double ownership, no lost commit, no stuck group.

A failing seed is in the test's id, and the end of its trace is printed with the failure.
"""

import pytest

from tests.simulation.group_simulation import KINDS, GroupSimulation
from tests.support.efforts import fresh_seeds

SEEDS = 25, 150, 1000
"""A normal run spreads its seeds over the kinds. The others run theirs for each kind."""

_KINDS = list(KINDS)


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize(("seed", "kind"), [(seed, _KINDS[seed % len(_KINDS)]) for seed in range(SEEDS[0])])
def test_group_invariants_hold_under_failures(kind: str, seed: int) -> None:
    GroupSimulation(kind, seed).run()


@pytest.mark.slow
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("kind", KINDS)
def test_group_invariants_hold_over_many_seeds(kind: str, effort: int) -> None:
    for seed in [*range(SEEDS[effort]), *fresh_seeds(SEEDS[1])]:
        try:
            GroupSimulation(kind, seed).run()
        except AssertionError as error:
            error.add_note(f"seed {seed}, {kind}")
            raise


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("kind", KINDS)
def test_the_same_seed_gives_the_same_run(kind: str) -> None:
    first, second = GroupSimulation(kind, 7), GroupSimulation(kind, 7)
    first.run()
    second.run()
    assert first.world.story == second.world.story
    assert first.world.host.log == second.world.host.log
