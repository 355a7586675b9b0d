"""Every rule has tests and mutations, every mutation still fits, and the reference is up to date."""

import ast
import re
from pathlib import Path

import pytest

from harness.rules import Rule, load_rules, proofs_of_rules
from tools.generate.fetch_rules import PAGE, page

ROOT = Path(__file__).resolve().parents[2]
RULES = load_rules()
NAMES = [
    *(f"F{number}" for number in range(1, 49)),
    *(f"P{number}" for number in range(1, 6)), "E1", "E2", "E3",
    *re.findall(r"(?m)^\| (R\d+) \|", (ROOT / "docs/internals/replication.md").read_text()),
    *(f"{area}{number + 1}" for area, count in (("T", 6), ("S", 6), ("A", 4)) for number in range(count)),
    *(f"{area}{number + 1}" for area, count in (("D", 18), ("L", 4)) for number in range(count)),
    "N1", "N2", "N3", "G1",
]  # fmt: skip


def test_every_rule_has_a_definition() -> None:
    assert sorted(rule.name for rule in RULES) == sorted(NAMES)


def test_no_test_names_an_unknown_rule() -> None:
    assert sorted(set(proofs_of_rules()) - set(NAMES)) == []


@pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule.name)
def test_every_rule_lists_existing_tests_and_mutations_that_match_the_source(rule: Rule) -> None:
    assert rule.tests
    assert rule.breaks
    for test in rule.tests:
        path, _, name = test.partition("[")[0].partition("::")
        assert f"def {name.rpartition('::')[2]}" in (ROOT / path).read_text(), test
    for broken in rule.breaks:
        text = (ROOT / broken.file).read_text()
        assert broken.applied_to(text) != text


@pytest.mark.extended
def test_every_mutated_file_parses() -> None:
    """A mutation that does not parse would fail any test. C is compiled when the mutation is run."""
    for rule in RULES:
        for broken in rule.breaks:
            if broken.file.endswith(".py"):
                ast.parse(broken.applied_to((ROOT / broken.file).read_text()), f"{rule.name}: {broken.what}")


def test_each_documented_destructive_operation_and_total_limit_has_a_rule() -> None:
    totals = (
        (ROOT / "docs/reference/limits.md").read_text().partition("## Totals")[2].partition("### Eviction")[0]
    )
    operations = (ROOT / "docs/reference/recovery.md").read_text().partition("## What may destroy data")[2]
    tables = operations + totals
    rows = re.findall(r"(?m)^\| (.+?) \|.*\n(?!\|-)", tables)
    assert sorted(rows) == sorted(row for rule in RULES for row in rule.rows)


def test_no_rule_lists_a_test_twice() -> None:
    for rule in RULES:
        assert len(set(rule.tests)) == len(rule.tests), f"two tests of {rule.name} have one name"


def test_the_fetch_rules_page_is_up_to_date() -> None:
    assert PAGE.read_text() == page(), "run python -m tools.generate.fetch_rules"
