"""Writes the results of explorations as one HTML page, with the web console's templates and style.

Each test's section is rendered to HTML in the process that ran the test, because only text is passed between
pytest's processes.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Final

from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.reporting.advice import assumption, fix, guidance
from barnabas.exploration.reporting.fault_texts import action_of
from barnabas.exploration.reporting.findings import Findings, excerpt, options
from barnabas.exploration.reporting.summary import Summary, totals
from barnabas.exploration.reporting.tally import table_rows
from barnabas.exploration.reporting.timeline import Row, timelines
from barnabas.exploration.running.search import for_replay

if TYPE_CHECKING:
    from jinja2 import Environment

_WITH_FINDINGS: Final = '<article class="with-findings">'


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """One bug, as the HTML report shows it.

    `timelines` shows the runs with and without the fault, if their events were recorded.
    """

    cause: str
    sentence: str
    fault: str
    others: str
    fix: str
    replay: str
    details: str
    timelines: Sequence[Sequence[Row]]
    harm: str = ""
    assumption: str = ""
    guidance: Sequence[tuple[str, str]] = ()


@dataclass(frozen=True, slots=True)
class Section:
    """The result of one test or command."""

    name: str
    summary: Sequence[str]
    findings: Sequence[Finding] = ()
    table: Sequence[Sequence[str]] = ()
    runs: Sequence[str] = ()

    def html(self) -> str:
        return _environment().get_template("exploration_test.html").render(test=self).strip()


def found(findings: Findings, replay: Callable[[Fault], str]) -> list[Finding]:
    """Return an entry of the HTML report for each distinct bug."""
    result = []
    for fault, *others in findings.by_cause():
        verdict, outcome = findings.verdicts[fault], findings.broken[fault]
        finding = Finding(
            cause=verdict.cause,
            sentence=verdict.sentence or str(outcome.failure),
            fault=fault.option,
            others=options(others),
            harm=verdict.harm,
            assumption=assumption(verdict),
            fix=fix(verdict),
            guidance=[("Fault", action_of(fault)), *guidance(verdict)],
            replay=replay(for_replay(fault, outcome)),
            details="" if outcome.failure is None else excerpt(outcome.details or outcome.failure),
            timelines=timelines(verdict),
        )
        result.append(finding)
    return result


def section_of(name: str, summary: Summary, replay: Callable[[Fault], str]) -> Section:
    lines = [totals(summary.findings), *summary.notes(summary.accepted), *summary.gaps()]
    lines += [*summary.results(replay), *filter(None, [summary.findings.stop_reason])]
    lines += filter(None, [summary.mode])
    if summary.why_it_fails:
        lines.insert(0, f"The exploration fails because {summary.why_it_fails}.")
    return Section(
        name, lines, found(summary.findings, replay), table_rows([summary.tally]), summary.run_lines
    )


def prepare(file: str) -> Path:
    """Empty the report file, so that an old report cannot be mistaken for this one, or raise ValueError.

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
    """Write the HTML report, given the `html` of each test's section. Tests that exposed bugs come first."""
    sections = sorted(sections, key=lambda html: not html.startswith(_WITH_FINDINGS))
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
        loader=ChoiceLoader(
            [PackageLoader("barnabas.operations.web.console", one) for one in ("templates", "static")]
        ),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )
