"""Writes the results of explorations as one HTML page, with the console's templates and style.

A section is rendered where its test ran, because only text travels between pytest's processes.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

from barnabas.testing.exploration.fault import Fault
from barnabas.testing.exploration.findings import CAUSES, Findings, excerpt, options
from barnabas.testing.exploration.timeline import Row, timelines

if TYPE_CHECKING:
    from jinja2 import Environment


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """One cause. `timelines` has the run with the fault and the one without, unless it has no history."""

    cause: str
    sentence: str
    fault: str
    others: str
    fix: str
    replay: str
    details: str
    timelines: Sequence[Sequence[Row]]


@dataclass(frozen=True, slots=True)
class Section:
    """The result of one test or command."""

    name: str
    summary: Sequence[str]
    findings: Sequence[Finding] = ()

    def html(self) -> str:
        return _environment().get_template("exploration_test.html").render(test=self)


def totals(findings: Findings) -> str:
    return (
        f"{findings.tried} fault(s) injected; {len(findings.broken)} broke it, "
        f"for {len(findings.by_cause())} cause(s); {len(findings.safe)} safe, "
        f"{len(findings.unjudged)} not judged, in {findings.runs} rerun(s)"
    )


def found(findings: Findings, replay: Callable[[Fault], str]) -> list[Finding]:
    """Return each cause as the page shows it."""
    result = []
    for fault, *others in findings.by_cause():
        verdict, outcome = findings.verdicts[fault], findings.broken[fault]
        finding = Finding(
            cause=verdict.cause,
            sentence=verdict.sentence or str(outcome.failure),
            fault=fault.option,
            others=options(others),
            fix=verdict.advice or CAUSES[verdict.cause],
            replay=replay(fault),
            details="" if outcome.failure is None else excerpt(outcome.details or outcome.failure),
            timelines=timelines(verdict),
        )
        result.append(finding)
    return result


def prepare(file: str) -> Path:
    """Empty a report's file, so that no earlier result passes for this one, or raise ValueError.

    Call it before the exploration, which may take minutes.
    """
    path = Path(file).absolute()
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        write(path, [])
    except OSError as error:
        raise ValueError(f"cannot write the report {file}: {error.strerror}") from None
    return path


def write(path: Path, sections: Sequence[str]) -> None:
    """Write the page, given the `html` of each section."""
    environment = _environment()
    assert environment.loader
    style = environment.loader.get_source(environment, "console.css")[0]
    text = environment.get_template("exploration.html").render(
        sections=sections, style=style, visit={"credentials": None}, error=None
    )
    path.write_text(text, "utf-8", "backslashreplace")


@cache
def _environment() -> Environment:
    from jinja2 import ChoiceLoader, Environment, PackageLoader, StrictUndefined  # noqa: PLC0415

    return Environment(
        loader=ChoiceLoader([PackageLoader("barnabas.web.console", one) for one in ("templates", "static")]),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )
