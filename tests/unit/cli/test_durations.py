"""Every option for a time or a duration takes the same forms."""

import re
import time

import click
import pytest

from barnabas.base.time_text import parse_duration_ms, parse_time_ms
from barnabas.cli.explain.group import explain_group
from barnabas.cli.options import Duration, Moment
from barnabas.cli.root import root

ABOUT_TIME = re.compile(r"\b(TIME|SECONDS|MINUTES|MS|DURATION|DELAY|seconds)\b|-(ms|time|timeout|duration)\b")
TEN_MINUTES = {"SECONDS": 600, "MINUTES": 10, "MS": 600_000, "DURATION": 600_000, "DELAY": 600_000}


def contexts(command):
    yield (context := click.Context(command))
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            yield from contexts(command.get_command(context, name))


@pytest.mark.extended
def test_every_option_takes_both_forms_and_a_bare_number_keeps_its_unit(monkeypatch):
    monkeypatch.setattr(time, "time_ns", lambda: 1_000_000 * 1_000_000)
    expected = TEN_MINUTES | {"TIME": 400_000}
    seen = set()
    for context in contexts(root):
        for one in context.command.params:
            if isinstance(one.type, Duration | Moment) or ABOUT_TIME.search(f"{one.opts[0]} {one.metavar}"):
                unit = one.metavar or one.name.upper()
                texts = ["10m", "PT10M"] + ([] if unit in ("DURATION", "DELAY") else [str(expected[unit])])
                assert {one.process_value(context, text) for text in texts} == {expected[unit]}, one.opts
                seen.add(one.opts[0])
    assert seen >= {"--from-time", "--by-duration", "--timeout", "--linger", "--max-delay", "seconds"}


def test_the_pytest_option_takes_the_same_forms(pytestconfig):
    def parsed(text):
        return pytestconfig._parser.parse_known_args(["--kafka-explore-timeout", text]).kafka_explore_timeout

    assert [parsed(text) for text in ("600", "10m", "PT10M")] == [600] * 3
    with pytest.raises(pytest.UsageError, match="is not a duration"):
        parsed("soon")


def test_the_range_of_a_number_limits_every_form():
    kind = Duration("s", click.IntRange(1, 60))
    assert [kind.convert(text, None, None) for text in ("60", "1m", "1500ms")] == [60, 60, 1.5]
    for text in ("61", "61s", "999ms", "nan", "soon"):
        with pytest.raises(click.BadParameter):
            kind.convert(text, None, None)


def test_a_timeout_can_be_infinite():
    assert Duration("s", click.FloatRange(0.1)).convert("inf", None, None) == float("inf")


@pytest.mark.parametrize(
    "text", ["", "m", "10", "-10m", "10x", "1m1h", "1m1m", "1h30", "P1M", "9" * 30 + "d"]
)
def test_other_forms_are_no_duration(text):
    with pytest.raises(ValueError, match="duration"):
        parse_duration_ms(text)


@pytest.mark.parametrize("text", ["6M", "6 M", "1d6M"])
def test_a_capital_m_is_refused_because_it_could_mean_months(text):
    for kind in (Moment(), Duration()):
        with pytest.raises(click.BadParameter, match="ambiguous"):
            kind.convert(text, None, None)


def test_other_capitals_and_the_released_delay_in_capitals_are_taken():
    assert [parse_duration_ms(text) for text in ("1H", "6MS", "PT6M")] == [3_600_000, 6, 360_000]
    assert explain_group.make_context("group", ["--max-delay", "6M"]).params["max_delay_ms"] == 360_000


@pytest.mark.parametrize("text", ["1969-12-31T23:59:59.999Z", "1001ms"])
def test_a_time_before_1970_is_no_special_timestamp(text):
    assert parse_time_ms(text, 1000) == 0
