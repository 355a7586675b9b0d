"""Cleaned logs, byte for byte as Apache Kafka 4.4's log cleaner left them."""

import pytest

from barnabas.storage.compaction import verdicts
from tests.golden.compaction_comparison import GOLDEN_SEEDS, Case, assert_same, clean_here, load


@pytest.fixture(scope="module")
def cases() -> dict[int, Case]:
    return {case.seed: case for case in load()}


@pytest.mark.quick(cases=7)
@pytest.mark.parametrize("seed", GOLDEN_SEEDS)
def test_a_log_is_cleaned_as_apache_kafka_did(cases: dict[int, Case], seed: int) -> None:
    assert_same(clean_here(cases[seed]), cases[seed])


@pytest.mark.quick(cases=6)
@pytest.mark.parametrize("verdicts_max", [0, 40, 1 << 20])
@pytest.mark.parametrize("seed", GOLDEN_SEEDS[:8])
def test_a_log_is_cleaned_as_kafka_did_also_with_small_memory_limits(
    cases: dict[int, Case],
    seed: int,
    verdicts_max: int,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Otherwise small logs would never reach the limit on verdicts."""
    monkeypatch.setattr(verdicts, "VERDICTS_BYTES_MAX", verdicts_max)
    assert_same(clean_here(cases[seed]), cases[seed])


def test_the_cases_include_compression_partial_cleanings_aborts_and_keyless_records(
    cases: dict[int, Case],
) -> None:
    assert any(case.is_compressed for case in cases.values())
    assert any(len(cleaning.files or ()) > 4 for case in cases.values() for cleaning in case.cleanings)
    assert any(case.cleanings[0].cleaned_to < case.first_uncleanable_offset for case in cases.values())
    assert any(case.high_watermark == case.first_uncleanable_offset for case in cases.values())
    assert any(
        name.endswith(".txnindex") for case in cases.values() for name in case.cleanings[0].files or ()
    )
    assert any(case.cleanings[0].counts[4] for case in cases.values())
