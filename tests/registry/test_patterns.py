"""The patterns of JSON Schemas check records in bounded time, and keep Java's meaning."""

import json
import random

import pytest

from barnabas.base import regex
from barnabas.config.java_regex import compile_java
from barnabas.operations.registry import backtracking
from barnabas.operations.registry.errors import DataError
from barnabas.operations.registry.formats import json_matching
from barnabas.operations.registry.limits import Budget
from tests.registry.memory import parse
from tests.support.efforts import amounts

WORDS = "^([A-Za-z0-9]+ ?)*$"
SENTENCE = "Please leave the parcel with the neighbours at number twelve if nobody is at home!"
RECENT = {"$schema": "https://json-schema.org/draft/2020-12/schema"}


def check(schema, value):
    return json.loads(parse("JSON", schema).encode(json.dumps(value))) == value


@pytest.mark.parametrize(
    ("schema", "value", "problem"),
    [
        ({"pattern": WORDS}, SENTENCE, "does not match"),
        ({"pattern": r"^([\p{L}\d]+\s?)*$"}, SENTENCE, "does not match"),
        ({"propertyNames": {"pattern": WORDS}}, {SENTENCE: 1}, "does not match"),
        ({"patternProperties": {WORDS: {}}, "additionalProperties": False}, {SENTENCE: 1}, "not allowed"),
        (
            RECENT | {"patternProperties": {WORDS: {}}, "unevaluatedProperties": False},
            {SENTENCE: 1},
            "not allowed",
        ),
    ],
)
def test_a_pattern_that_backtracks_gets_its_true_verdict(schema, value, problem):
    with pytest.raises(DataError, match=problem):
        check(schema, value)


@pytest.mark.parametrize("pattern", [f"(?=.){WORDS}", r"^((\w+) ?)*\2$"])
def test_a_pattern_that_needs_backtracking_is_stopped_and_still_checks_the_next_record(pattern, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(json_matching, "PATTERN_S_MAX", 0.1)
        with pytest.raises(DataError, match=r"takes more than 0\.1 s"):
            check({"not": {"pattern": pattern}}, SENTENCE)
    assert check({"pattern": pattern}, "tea tea")


def test_many_slow_matches_share_one_limit(monkeypatch):
    monkeypatch.setattr(json_matching, "PATTERN_S_MAX", 0.2)
    with pytest.raises(DataError, match="takes more than"):
        check({"items": {"not": {"pattern": f"(?=.){WORDS}"}}}, ["a" * 18 + "!"] * 10_000)


def test_large_valid_records_pass_with_and_without_lookahead():
    assert check({"pattern": "^(?:[A-Za-z0-9+/]{4})*$"}, "QUJD" * 500_000)
    assert check({"pattern": r"^(?!\s*$).+"}, "text " * 400_000)
    passwords = {"items": {"pattern": r"^(?=.*[A-Z])(?=.*\d).{8,}$"}}
    assert check(passwords, [f"Secret-{number:04}" for number in range(2000)])
    with pytest.raises(DataError, match="does not match"):
        check(passwords, ["secret-0001"])


def test_a_matching_process_that_died_while_idle_is_replaced():
    assert check({"pattern": "(?=a)"}, "a")
    for child in backtracking._IDLE:
        child.kill()
    assert check({"pattern": "(?=a)"}, "a")


@pytest.mark.parametrize("engine", [regex._rust_matcher, regex._re2_matcher])
@pytest.mark.parametrize("rounds", amounts(1000, 20_000, 50_000))
def test_the_linear_engines_agree_with_the_translation_for_re(engine, rounds):
    pieces = [
        *"ab1é _-&:,^$.|*+?(){}[]\\\n",
        "[",
        "]",
        "[^",
        "(?:",
        "(?<n>",
        "(?=",
        "(?i)",
        "{2}",
        "{1,}",
        "{01}",
    ]
    pieces += ["\\" + one for one in (*"dDsSwWbBtnv.-][^$0", "x41", "u00e9", "p{L}", "P{Lu}", "p{Alpha}")]
    pieces += ["a-c", "[a-c]", "[:alpha:]", "[\\w-.]", "[+--]", "[^\\S\\n]", "&&"]
    chance, verdicts = random.Random(rounds), set()
    for _ in range(rounds):
        pattern = chance.choice(["%s", "^[%s]$"]) % "".join(chance.choices(pieces, k=chance.randrange(7)))
        try:
            search, matches = compile_java(pattern).search, engine(json_matching._to_re2(pattern))
        except ValueError:
            continue
        for _ in range(20):
            text = "".join(chance.choices("aabcA1é😀 _-&:,.[]^}\n\r\v\x85", k=chance.randrange(5)))
            if json_matching._suits_re2(text):
                assert bool(matches(text)) == bool(search(text)), (pattern, text)
                verdicts.add(bool(search(text)))
    assert verdicts == {True, False}


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_a_text_that_ends_its_line_gets_its_true_verdict_too(line_end):
    with pytest.raises(DataError, match="does not match"):
        check({"pattern": WORDS}, SENTENCE + line_end)
    assert check({"pattern": WORDS}, SENTENCE[:-1] + line_end)
    assert check({"pattern": r"\S+@\S+"}, "a" * 200_000 + " ann@example.com" + line_end)


def test_final_line_ends_keep_the_meaning_that_they_have_for_re(monkeypatch):
    monkeypatch.setattr(backtracking, "search", lambda pattern, text, _: (bool(pattern.search(text)), 0))
    pieces = [*"a$$^|.*?()", r"\n", r"\r", r"\s", r"\b", r"\$", "[^a]"]
    chance = random.Random(1)
    for _ in range(1000):
        pattern = "".join(chance.choices(pieces, k=chance.randrange(5))) + chance.choice(["", "$"])
        matching = json_matching.Matching(Budget("matching", 100), 0)
        for _ in range(20):
            text = "".join(chance.choices("aa$\n\n\r\r\x85\u2028", k=chance.randrange(5)))
            if (is_found := matching.finds(pattern, text)) is not None:
                assert is_found == bool(compile_java(pattern).search(text)), (pattern, text)
