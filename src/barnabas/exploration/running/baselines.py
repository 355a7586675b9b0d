"""Runs a test without a fault as often as needed to get the baselines that other runs are compared with."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from barnabas.exploration.judging.roles import TEST_TABLE, GivenRoles, roles_of
from barnabas.exploration.observing.history import History
from barnabas.exploration.reporting.findings import Outcome, excerpt
from barnabas.exploration.running.cleanup import emptied_tables
from barnabas.exploration.running.expectation import Expectation, why_unread, with_repeats

_TRIES: Final = 3
_GLANCE_S: Final = 3
_SEARCH_S: Final = 20
"""How many seconds, in total, table snapshots may delay a test that seems to empty its tables.

Such a test deletes the service's rows before it ends. So the snapshots must be taken while the test runs,
which slows it down. All other tests get the shorter limit `_GLANCE_S`.
"""


class NoBaselineError(Exception):
    """The runs without a fault gave nothing to compare with. The message is for the user."""


def _problem(histories: Sequence[History]) -> str:
    return next(filter(None, map(why_unread, histories)), "")


def _has_unchanged_store(history: History) -> bool:
    readings = history.readings
    changed = {observer for observer, table in readings.after if readings.written((observer, table))}
    return any(name not in changed for name, source in readings.sources.items() if source != "requests")


def _usable(
    run: Callable[[Expectation], Outcome], expectation: Expectation, tries: int = _TRIES
) -> Sequence[History]:
    for _ in range(tries):
        outcome = run(expectation)
        if outcome.failure is not None:
            problem = f"the test fails when it runs again\n{excerpt(outcome.details or outcome.failure)}"
        elif not (problem := _problem(outcome.histories)):
            return outcome.histories
    raise NoBaselineError(f"{_TRIES} runs without a fault gave no outcome: {problem}")


def baselines_of(
    first: Sequence[History],
    run: Callable[[Expectation], Outcome],
    given: GivenRoles,
    *,
    is_strict: bool = False,
) -> tuple[list[History], Expectation]:
    """Return the fault-free runs to compare later runs with, and what those later runs should wait for.

    `first` holds the events of the test's first run. The test is run again without a fault to learn which
    values, such as timestamps, vary between runs. That is skipped if no tables or HTTP requests are observed,
    unless `is_strict` is set.

    Raises NoBaselineError if the reruns keep failing, or their output cannot be read.
    """
    test_tables = [pattern for role, pattern in given if role == TEST_TABLE]
    if _problem(first) or test_tables:  # the first run has recorded those too
        first = _usable(run, replace(Expectation.of(first), test_tables=test_tables), _TRIES - 1)
    expectation = replace(Expectation.of(first), test_tables=test_tables)
    roles = [roles_of(history, given) for history in first]
    if any(each.outputs for each in roles) and not any(each.readers for each in roles):
        sent = min(history.end.written.total() for history in first if history.end.written)
        expectation = replace(expectation, has_input=False, sent=sent)
        if any(history.of("called") for history in first):  # that run took them all for background
            first = _usable(run, expectation)
    if not (is_strict or any(history.readings.sources for history in first)):
        return list(first), expectation
    delay_s = _SEARCH_S if any(map(_has_unchanged_store, first)) else _GLANCE_S
    second = _usable(run, replace(expectation, early_readings_s=delay_s))
    if emptied := [table for history in second for table in emptied_tables(history, given)]:
        careful = replace(expectation, early_readings_s=_SEARCH_S, emptied=emptied)
        with suppress(NoBaselineError):  # those tables then show no change, which the summary says
            first, second, expectation = _usable(run, careful), _usable(run, careful), careful
    baselines = with_repeats(first, second)
    return baselines, replace(expectation, outcomes=Expectation.of(baselines).outcomes)
