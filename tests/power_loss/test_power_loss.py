"""Power loss under a whole broker: guaranteed data survives, and all surviving data is correct.

Each seed runs producers of all kinds, consumers, groups, transactions and an administrator against the broker
as the server wires it, on a disk that keeps, drops, tears and reorders unsynced writes. The power fails
between any two disk operations, including those of startup and shutdown; in a quarter of the crashes only the
process dies. After each, `check.py` compares the broker's state with what clients were guaranteed.
"""

from unittest import mock

import pytest

from harness.sim.disk import MemoryFile
from tests.fast_path.paths import taking_the_fast_path
from tests.power_loss.alarms import alarms_of
from tests.power_loss.broken_rules import RULES, broken
from tests.power_loss.replay import run_many, run_seed
from tests.support.efforts import fresh_seeds, seeds

SEEDS_UNTIL_NOTICED = 1000
SEEDS = 25, SEEDS_UNTIL_NOTICED, 2000

QUICKLY_NOTICED = (
    "appended_names_are_not_synced",
    "appends_are_answered_before_their_sync",
    "cleaned_segments_are_not_synced",
    "metadata_are_answered_before_their_sync",
    "producer_ids_are_not_reserved",
    "replaced_files_are_not_synced",
)
"""Mutations that one of the first seeds detects; the others take up to a minute."""


@pytest.mark.quick(cases=3)
@pytest.mark.parametrize("seed", range(SEEDS[0]))
def test_after_power_loss_the_broker_has_everything_it_guaranteed(seed: int) -> None:
    run_seed(seed)


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("seed", seeds(10, 100, 1000))
def test_a_power_loss_that_lost_nothing_raises_no_alarm(seed: int) -> None:
    assert alarms_of(seed) == []


@pytest.mark.extended
@pytest.mark.parametrize("seed", [22, 53])
def test_startup_checkpoints_no_recovery_point_past_an_unwritten_leader_epoch(seed: int) -> None:
    assert alarms_of(seed) == []


@pytest.mark.quick(cases=4)
@pytest.mark.parametrize("seed", seeds(25, 400, 2000))
def test_after_failed_syncs_and_power_loss_the_broker_has_everything_it_guaranteed(seed: int) -> None:
    run_seed(seed, kind="failed-syncs")


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("seed", seeds(5, 200, 2000))
def test_after_power_loss_during_compactions_each_key_has_its_newest_record(seed: int) -> None:
    run_seed(seed, kind="compacting")


def test_a_recovery_that_relies_on_the_page_cache_is_detected() -> None:
    with mock.patch.object(MemoryFile, "write_again"), pytest.raises(AssertionError, match="replay:"):
        run_until_noticed(kind="failed-syncs")


@pytest.mark.parametrize(
    "rule",
    [
        pytest.param(
            name, marks=() if name in QUICKLY_NOTICED else (pytest.mark.slow, pytest.mark.timeout(600))
        )
        for name in RULES
    ],
)
def test_a_durability_mutation_is_detected(rule: str) -> None:
    with broken(RULES[rule]), pytest.raises(AssertionError, match="replay:"):
        run_until_noticed(kind="compacting" if rule == "cleaned_segments_are_not_synced" else "usual")


@pytest.mark.extended
def test_the_simulation_exercises_the_fast_path() -> None:
    with taking_the_fast_path() as apis:
        apis.add("OffsetCommit")
        for seed in range(5):
            run_seed(seed)


def run_until_noticed(**options) -> None:
    for seed in range(SEEDS_UNTIL_NOTICED):
        run_seed(seed, **options)


@pytest.mark.slow
@pytest.mark.timeout(3600)
def test_the_broker_keeps_everything_it_guaranteed_over_many_seeds(effort: int) -> None:
    failed = run_many([*range(SEEDS[0], SEEDS[effort]), *fresh_seeds(SEEDS[1])], jobs=2)
    assert not failed, "\n".join(f"{seed}: {said}" for seed, said in sorted(failed.items()))
