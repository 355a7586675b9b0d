"""The options of an exploration, checked in the same way for every front end."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, NamedTuple

from barnabas.exploration.judging.roles import parse_roles
from barnabas.exploration.planning.plan import Scope, parse_kinds
from barnabas.exploration.reporting.findings import check_acceptance
from barnabas.testing import arguments


class Spelling(NamedTuple):
    """How the user of a front end writes an option, with `{}` for its name, and what precedes a role."""

    option: str
    role_option: str


PYTEST: Final = Spelling("--kafka-explore-{}", "--kafka-explore-role ")
COMMAND: Final = Spelling("--explore-{}", "--explore-role ")
JUNIT: Final = Spelling("-Dbarnabas.explore.{}", "-Dbarnabas.explore.roles=")


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """What the user has asked for.

    Attributes:
        budget: the most faults to try on one test.
        timeout_s: a rerun may take this long plus twice the time of the first run.
        accepted: known findings, which do not fail a test.
    """

    spelling: Spelling
    scope: Scope = field(default_factory=Scope)
    budget: int = 50
    timeout_s: float = 60
    accepted: Sequence[str] = ()
    jobs: int = 1
    report_path: Path | None = None


def _texts(name: str, value: object) -> list[str]:
    return [arguments.text(f"each of {name}", text) for text in arguments.items(name, value)]


def parse_options(spelling: Spelling, **given: Any) -> Options:
    """Check options by the names of `explore.start`, or raise ValueError or TypeError."""
    timeout_s = arguments.seconds("timeout", given["timeout"])
    if not 0 < timeout_s <= 86_400:
        raise ValueError("timeout must be positive and within a day")
    report = given["report"]
    return Options(
        spelling=spelling,
        scope=Scope(
            kinds=parse_kinds(arguments.text("kinds", given["kinds"])),
            topics=_texts("topics", given["topics"]),
            clients=_texts("clients", given["clients"]),
            roles=parse_roles(_texts("roles", given["roles"])),
        ),
        budget=arguments.integer("budget", given["budget"], 1),
        timeout_s=timeout_s,
        accepted=[check_acceptance(text) for text in _texts("accept", given["accept"])],
        jobs=given.get("jobs", 1),
        report_path=None if report is None else Path(arguments.text("report", report)).absolute(),
    )
