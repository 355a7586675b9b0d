"""Reads the rules in tests/rules, one TOML file each, and finds their tests by name.

A test covers the rules that its name starts with: `test_f22_f42_...` covers F22 and F42. A rule's
file can add whole test files or single tests under `tests`. Replication rules have no `says`, since
docs/internals/replication.md states them. `rows` names the rows of recovery.md or limits.md in
docs/reference that a rule covers, by their first cell.
"""

import re
import tomllib
from dataclasses import dataclass
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
RULES = ROOT / "tests" / "rules"

_CLASS_OR_TEST = re.compile(r"^class (\w+)|^( *)def (test_(?:[fper]\d+b?_)+\w*)\(", re.MULTILINE)


@dataclass(frozen=True, slots=True, kw_only=True)
class Break:
    """A mutation that violates a rule.

    Attributes:
        what: what the mutated code does.
        file: relative to the project root.
        find: must occur once in the file.
    """

    what: str
    file: str
    find: str
    replace: str

    def applied_to(self, text: str) -> str:
        """Return the mutated text. Raise ValueError if the mutation no longer applies."""
        count = text.count(self.find)
        if count != 1:
            raise ValueError(f"{self.file}: found {count} times instead of once:\n{self.find}")
        return text.replace(self.find, self.replace)


@dataclass(frozen=True, slots=True, kw_only=True)
class Rule:
    """A rule's statement, mutations and tests (pytest node ids)."""

    name: str
    says: str
    breaks: tuple[Break, ...]
    tests: tuple[str, ...]
    rows: tuple[str, ...]


def order(name: str) -> tuple[str, int, str]:
    """Return a rule id's sort key: F2 before F2b before F10."""
    match = re.fullmatch(r"([A-Z])(\d+)(b?)", name)
    assert match is not None, f"{name} is no rule's name"
    return match[1], int(match[2]), match[3]


def load_rules() -> list[Rule]:
    rules = []
    for path in sorted(RULES.glob("*.toml"), key=lambda path: order(path.stem)):
        table = tomllib.loads(path.read_text())
        rules.append(
            Rule(
                name=path.stem,
                says=table.get("says", ""),
                breaks=tuple(Break(**entry) for entry in table.get("break", [])),
                tests=(*proofs_of_rules().get(path.stem, ()), *table.get("tests", ())),
                rows=tuple(table.get("rows", ())),
            )
        )
    return rules


@cache
def proofs_of_rules() -> dict[str, list[str]]:
    """Return rule id -> the pytest node ids of the tests named after that rule."""
    found: dict[str, list[str]] = {}
    for path in sorted((ROOT / "tests").rglob("test_*.py")):
        owner = ""
        for match in _CLASS_OR_TEST.finditer(path.read_text()):
            if match[1]:
                owner = f"{match[1]}::"
                continue
            node = f"{path.relative_to(ROOT).as_posix()}::{owner if match[2] else ''}{match[3]}"
            tags = re.match(r"test_((?:[fper]\d+b?_)+)", match[3])
            assert tags is not None
            for tag in tags[1].rstrip("_").split("_"):
                found.setdefault(tag[0].upper() + tag[1:], []).append(node)
    return found
