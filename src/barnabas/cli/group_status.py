"""The status of groups in the commands that list them, and the exit code of `--check`."""

import math
from collections.abc import Iterable, Sequence
from typing import Any, Final

import click

from barnabas.cli.exit_codes import EXIT_GROUP_PROBLEM, EXIT_GROUP_UNKNOWN
from barnabas.client.cluster import Cluster
from barnabas.operations.diagnosis.collect import Collector
from barnabas.operations.diagnosis.findings import Status
from barnabas.operations.diagnosis.live import LiveSource
from barnabas.operations.diagnosis.overview import NO_CAUSE, PROBLEMS, Verdict, collect_all, verdict_of
from barnabas.operations.diagnosis.thresholds import WATCH_MS
from barnabas.operations.diagnosis.verdict import diagnose

_BUDGET_S: Final = 3.0

check_option = click.option(
    "--check",
    is_flag=True,
    help=f"Exit with {EXIT_GROUP_PROBLEM} if a group is stuck or behind, or else with {EXIT_GROUP_UNKNOWN} "
    "if the status of one is unknown.",
)


def verdicts(cluster: Cluster, names: Sequence[str], *, is_thorough: bool) -> dict[str, Verdict]:
    """Return the verdicts that a few seconds give. `is_thorough` checks all groups, and may watch them."""
    if not names:
        return {}
    found = collect_all(
        Collector(LiveSource(cluster)),
        names,
        watch_ms=WATCH_MS if is_thorough else 0,
        budget_s=math.inf if is_thorough else _BUDGET_S,
    )
    return {name: verdict_of(evidence, diagnose(evidence)) for name, evidence in found.items()}


def status_text(verdict: Verdict | None) -> str:
    if verdict is None:
        return "not checked"
    return str(verdict.status) if verdict.cause == NO_CAUSE else f"{verdict.status} ({verdict.cause})"


def status_json(verdict: Verdict | None) -> dict[str, Any]:
    return {"status": verdict and verdict.status, "cause": verdict and verdict.cause}


def exit_by(statuses: Iterable[Status | None]) -> None:
    """End the command unless all groups are healthy. None stands for a group that could not be checked."""
    found = set(statuses)
    if not found.isdisjoint(PROBLEMS):
        raise click.exceptions.Exit(EXIT_GROUP_PROBLEM)
    if found - {Status.HEALTHY}:
        raise click.exceptions.Exit(EXIT_GROUP_UNKNOWN)
