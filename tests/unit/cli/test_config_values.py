"""Durations and sizes in configs, as people type and read them."""

import random

import pytest

from barnabas.base.config_values import config_text, config_words, editable_config_text


@pytest.mark.parametrize(
    ("name", "typed", "stored"),
    [
        *(("retention.ms", text, "604800000") for text in ("7 days", "7d", "1 Week", "604,800,000", "P7D")),
        *(("retention.ms", text, "5400000") for text in ("1 hour and 30 Minutes", "1.5 h", "1 hr, 30 min")),
        ("retention.ms", "forever", "-1"),
        ("segment.ms", "forever", "forever"),
        ("segment.bytes", "1 GiB", "1073741824"),
        ("retention.bytes", "1.5gb", "1500000000"),
        ("max.message.bytes", "100 bytes", "100"),
        ("cleanup.policy", "7 days", "7 days"),
    ],
)
def test_a_typed_amount_becomes_the_configs_number(name, typed, stored):
    assert config_text(name, typed) == stored


@pytest.mark.parametrize(
    ("name", "typed"),
    [
        *(("retention.ms", text) for text in ("6 months", "6M", "1 GB", "1,5 days")),
        *(("retention.bytes", text) for text in ("1G", "7 days", "1,5 GB")),
    ],
)
def test_an_unknown_or_ambiguous_unit_is_refused(name, typed):
    with pytest.raises(ValueError, match=r"duration|size"):
        config_text(name, typed)


@pytest.mark.parametrize(
    ("name", "value", "words"),
    [
        ("retention.ms", "604800000", "7 days"),
        ("retention.ms", "129600001", "1 day 12 hours 1 millisecond"),
        ("retention.bytes", "-1", "unlimited"),
        ("flush.ms", str(2**63 - 1), "unlimited"),
        ("local.retention.ms", "-2", "same as retention.ms"),
        ("segment.bytes", "1073741824", "1 GiB"),
        ("max.message.bytes", "1048588", "about 1.0 MB"),
        ("min.insync.replicas", "1", ""),
        ("retention.ms", None, ""),
    ],
)
def test_a_number_is_shown_in_words(name, value, words):
    assert config_words(name, value) == words


@pytest.mark.parametrize("name", ["retention.ms", "retention.bytes"])
def test_a_field_that_is_left_alone_keeps_its_value(name):
    rng = random.Random(1)
    for _ in range(2000):
        number = rng.randrange(-2, 12_000) * rng.choice([1, 100, 512, 1000, 60_000, 1 << 19, 10**8, 1 << 30])
        assert config_text(name, editable_config_text(name, str(number))) == str(number)
