"""The default regex engine accepts and matches what RE2 does."""

import itertools
import random
import sys

from barnabas.base.regex import _re2_matcher, _rust_matcher, full_matcher

PIECES = [
    *"aab1-_.^$|*+?()()[][]{},:&~ é\\",
    *[
        r"\d",
        r"\W",
        r"\s",
        r"\b",
        r"\B",
        r"\A",
        r"\z",
        r"\.",
        r"\-",
        r"\<",
        r"\]",
        r"\1",
        r"\141",
        r"\x61",
        r"\x{62}",
        r"\pL",
        r"\p{^Lu}",
        r"\n",
        r"\e",
        r"\Qa.\E",
        r"\Q*",
        r"[^",
        r"[a-z]",
        r"&&",
        r"--",
    ],
    *[
        r"[[:alpha:]]",
        r"[:^digit:]",
        r"(?i)a",
        r"(?s:",
        r"(?:",
        r"(?P<n>",
        r"(?=",
        r"(?x)",
        r"{2}",
        r"{1,}",
        r"{0,2}",
        r"{2,1}",
        r"{,2}",
        r"{01}",
        r"{1001}",
    ],
]
NAMES = ["".join(name) for size in range(3) for name in itertools.product("abA1-_.[]{&é \n", repeat=size)]


def outcome(engine, pattern):
    try:
        matches = engine(pattern)
    except ValueError:
        return None
    return [name for name in NAMES if matches(name)]


def test_the_rust_and_re2_engines_accept_and_match_the_same_random_patterns():
    rng = random.Random(1)
    for _ in range(1500):
        pattern = rng.choice(["%s", "%s", "[%s]", "(%s)*"]) % "".join(
            rng.choices(PIECES, k=rng.randint(1, 5))
        )
        assert outcome(_rust_matcher, pattern) == outcome(_re2_matcher, pattern), pattern


def test_without_re2_nested_repeats_finish_and_oversized_or_malformed_patterns_are_refused(monkeypatch):
    monkeypatch.setitem(sys.modules, "re2", None)
    assert full_matcher(r"\Qorders.\E\w{1,200}")("orders.eu")
    assert not full_matcher("(a+)+b")("a" * 249)
    for pattern in [
        "(a{100}){100}",
        "([ab]?){1000}" * 50,
        r"\pL" * 100,
        "a)(b",
        "[" * 30_000,
        "[" + r"\141-" * 6000,
        "(" * 30_000,
    ]:
        assert outcome(full_matcher, pattern) is None
