"""The rows and problems that file readers yield."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """One item in a file, such as a batch, a record or an index entry. `values` are JSON-serializable."""

    kind: str
    values: dict[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class Problem:
    """Corruption or, if `damage` is False, a note. `position` is in bytes; None for the whole file."""

    text: str
    position: int | None = None
    damage: bool = True


Finding = Row | Problem
Findings = Iterator[Finding]


@dataclass(slots=True, kw_only=True)
class Tally:
    files: int = 0
    batches: int = 0
    records: int = 0
    problems: list[tuple[str, Problem]] = field(default_factory=list)

    def add(self, path: str, finding: Finding) -> None:
        if isinstance(finding, Problem):
            self.problems.append((path, finding))
            return
        self.batches += finding.kind == "batch"
        self.records += finding.kind == "record"

    @property
    def damaged(self) -> bool:
        """Whether any problem is corruption rather than a note."""
        return any(problem.damage for _, problem in self.problems)
