"""Checks a run for every property, and combines the results: findings, safe, or not judged.

The ledger decides. The test's result only confirms what a correct service might do too.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Final, NamedTuple

from barnabas.testing.exploration.fault import NO_FAULT, Fault
from barnabas.testing.exploration.history import History
from barnabas.testing.exploration.ledger import Ledger
from barnabas.testing.exploration.placement import PLACEMENTS
from barnabas.testing.exploration.properties import NO_LOSS, ONCE, ORDER, PROGRESS, PROPERTIES
from barnabas.testing.exploration.properties.loss import NOT_COMMITTED
from barnabas.testing.exploration.properties.result import (
    NO_EFFECT,
    Holds,
    Result,
    Unknown,
    Verdict,
    Violated,
)
from barnabas.testing.exploration.roles import GivenRoles, roles_of

Causes = Collection[tuple[str, str]]
"""The cause and subject of each finding that an exploration has established."""

EARLY: Final = ("early_commit", "commit_ahead")
OF_AN_EARLY_COMMIT: Final = (*EARLY, "lost")
"""Which of these a service that commits early shows in a run depends on a race."""

_EXPLANATIONS: Final = (
    "expired_producer",
    "duplicates",
    "early_commit",
    "lost",
    "missing",
    "redelivery",
    "failure",
)
"""The causes that can explain a failed test, the most specific first."""


class Clearance(NamedTuple):
    """The end of a run without a finding.

    Attributes:
        has_stopped: the application stopped and a restart would go on, or it waits for the broker.
        is_chance: the application chose at random, so another run may give a finding.
    """

    is_safe: bool
    reason: str
    has_stopped: bool = False
    is_chance: bool = False

    def __str__(self) -> str:
        return f"{'safe' if self.is_safe else 'not judged'}: {self.reason}"


@dataclass(frozen=True, slots=True)
class Assessment:
    """The findings of a run, and its clearance in case it has none.

    Attributes:
        is_undisturbed: the test passed, with the same deliveries and output as without the fault.
    """

    verdicts: Sequence[Verdict]
    clearance: Clearance
    is_undisturbed: bool = False


@lru_cache(maxsize=16)
def base_ledger(history: History, given: GivenRoles = ()) -> Ledger:
    return Ledger(history, roles_of(history, given), NO_FAULT, None)


def check_all(run: Ledger) -> dict[str, Result]:
    if run.history.of("backlog"):  # nothing says what the copies must give
        unknown: dict[str, Result] = dict.fromkeys(PROPERTIES, Unknown("only progress is judged"))
        return unknown | {PROGRESS: PROPERTIES[PROGRESS](run, run.base)}
    return {name: check(run, run.base) for name, check in PROPERTIES.items()}


def _excuse(run: Ledger) -> str:
    """Return why the test's failure says nothing about the service, if it does not."""
    spec = run.fault.spec
    if spec.is_retried and run.waiting_group and not run.surplus:
        return f"group {run.name(run.waiting_group)} waited for a lost member's session timeout"
    if spec.only_delays or run.test_gave_up:
        return "the test failed after a delay that the fault caused"
    if run.hit and run.hit.group in run.roles.test_groups:
        return "the fault hit the test's own consumer"
    if spec.is_retried or spec.changes_input:
        return ""
    committers = [group for group in run.roles.groups if group in run.base.history.committers]
    return "" if run.is_finished(committers) else "the test failed before all input was committed"


def _with_one_cause(verdicts: Sequence[Verdict], established: Causes) -> list[Verdict]:
    """Give the label of an early commit to whatever follows from it at the same sink."""
    labels = {verdict.subject: verdict.cause for verdict in verdicts if verdict.cause in EARLY}
    labels |= {subject: cause for cause, subject in established if cause in EARLY}
    found: dict[tuple[str, str], Verdict] = {}
    for verdict in sorted(verdicts, key=lambda verdict: verdict.cause not in EARLY):
        cause = (
            labels.get(verdict.subject, verdict.cause)
            if verdict.cause in OF_AN_EARLY_COMMIT
            else verdict.cause
        )
        first = found.get((cause, verdict.subject), verdict)
        broader = tuple(dict.fromkeys([*first.broader, verdict.cause, *verdict.broader]))
        is_habit = first.is_habit and verdict.is_habit
        found[cause, verdict.subject] = replace(first, cause=cause, broader=broader, is_habit=is_habit)
    if any(verdict.cause == "skipped" for verdict in verdicts):  # the skipped records remain as lag
        return [verdict for verdict in found.values() if verdict.cause != "stuck"]
    return list(found.values())


def _findings(run: Ledger, violations: Sequence[Verdict], established: Causes) -> list[Verdict]:
    spec, is_confirmed = run.fault.spec, run.has_failed and not _excuse(run)
    found = []
    for verdict in _with_one_cause([one for one in violations if not one.is_from_test], established):
        # A habit is reported once, and by a fault whose replay shows it every time.
        if verdict.cause in EARLY:
            is_shown = not (verdict.is_habit or spec.is_retried) or "lost" in verdict.broader
        else:
            is_new = run.fault.may_stop_application and (verdict.cause, verdict.subject) not in established
            is_shown = is_new or not verdict.is_habit
        if is_shown:
            found.append(verdict)
    if not is_confirmed:
        return found
    causes = (run.fault.kind,) if spec.changes_input else _EXPLANATIONS
    explanations = [one for cause in causes for one in violations if one.is_from_test and one.cause == cause]
    if not found:
        return _with_one_cause(explanations[:1], established)
    if run.fault.may_stop_application:
        return found
    broader = (*found[0].broader, *(explanation.cause for explanation in explanations[:1]))
    return [replace(found[0], is_from_test=True, link=None, broader=broader)]


def _why_replay_shows_nothing(run: Ledger) -> str:
    if not run.redelivery:
        return "no record was delivered again"
    if run.fault.spec.signal and run.hit and run.hit.detail.endswith("Heartbeat"):
        # A call may be only a login or the start of a transaction, so it does not show finished work.
        stored = [batch for batch in run.history.of("stored") if batch.topic in run.roles.outputs]
        if not stored or stored[0].number > run.hit.number:
            return "the service was killed before it tried to commit, and perhaps before its first effect"
    if end := run.history.first("test ended"):
        for account, expected in run.beside_base():
            repeated = [effect for effect in account.effects if effect.number > run.redelivery.number]
            if account.count > expected.count and repeated and repeated[0].number > end.number:
                return "an effect was repeated only after the test had ended, so the test could not check it"
    return ""


def _clearance(run: Ledger, results: Mapping[str, Result], established: Causes) -> Clearance:
    """A run is safe if the properties that its fault tests hold, and nothing is violated."""
    excuse = _excuse(run) if run.has_failed else ""
    if run.has_failed and run.fault.spec.is_retried and run.waiting_group and excuse:
        return Clearance(False, excuse, has_stopped=True)
    settled: dict[str, Holds | Unknown] = {}
    known = ""
    for name, result in results.items():
        settled[name] = result.otherwise if isinstance(result, Violated) else result
        certain = (
            [one for one in result.verdicts if not one.is_from_test] if isinstance(result, Violated) else []
        )
        for verdict in _with_one_cause(certain, established):
            if (verdict.cause, verdict.subject) not in established:
                return Clearance(
                    False, f"it shows {verdict.cause}, but this fault is not the one to confirm that"
                )
            settled[name], known = (
                Unknown(verdict.harm, applies=False),
                f"; but it shows the known {verdict.cause} too",
            )
    placement = PLACEMENTS[run.fault.method]
    is_spread = run.fault.spec.changes_input and run.fault.topic in run.roles.outputs
    for name in (ORDER,) if is_spread else placement.tests:
        if isinstance(doubt := settled[name], Unknown) and doubt.applies:
            return Clearance(False, doubt.reason, is_chance=doubt.is_chance)
    note = loss.note if isinstance(loss := settled[NO_LOSS], Holds) else ""
    if run.has_failed and not is_spread:
        if run.fault.spec.changes_input:
            return Clearance(False, "the application dealt with the input, and the test's own check failed")
        is_only_late = run.test_gave_up and run.history.of("settled") and isinstance(settled[ONCE], Holds)
        if not (note or is_only_late):
            return Clearance(False, excuse or "the test failed, but the ledger shows nothing wrong")
    if placement.redelivers and not note and (reason := _why_replay_shows_nothing(run)):
        return Clearance(False, reason)
    held = [name for name, result in settled.items() if isinstance(result, Holds)]
    reason = ", ".join(f"{name} ({note})" if name == NO_LOSS and note else name for name in held)
    workers = {group for now, due in run.beside_base() if now.count < due.count for group in now.groups}
    is_restarted = run.roles.has_listener or bool(run.history.of("declared"))
    has_stopped = note == NOT_COMMITTED and all(map(run.departure, workers)) and not is_restarted
    return Clearance(True, reason + known, has_stopped)


def _assess_ledger(run: Ledger, established: Causes) -> Assessment:
    results = check_all(run)
    violations = [
        one for result in results.values() if isinstance(result, Violated) for one in result.verdicts
    ]
    verdicts, clearance = _findings(run, violations, established), _clearance(run, results, established)
    has_differences = run.redelivery or run.surplus or run.missing or run.is_unread(run.roles.groups)
    if not run.accounts and not clearance.is_safe and not clearance.has_stopped:
        clearance = Clearance(False, NO_EFFECT)
    return Assessment(verdicts, clearance, not (run.has_failed or verdicts or has_differences))


def counterparts(
    fault: Fault, runs: Sequence[History], baselines: Sequence[History]
) -> list[tuple[History, list[History]]]:
    """Pair each history that a fault hit with those that may be of the same test without it.

    A command can start many brokers. A history that is incomplete has no counterpart.
    """
    pairs = []
    for run in runs:
        if not (run.of("fault") or (not fault.is_injected and run.general_name(fault.topic) in run.names)):
            continue
        found = [base for base in baselines if base.fixture == run.fixture]
        found = [base for base in found if len(base.events) > len(base.of("ended", "test ended"))]
        found = [base for base in found if base.groups_by_topic == run.groups_by_topic] or found
        found = [base for base in found if base.end.received == run.end.received] or found
        is_whole = not any(history.of("truncated") for history in (run, *found))
        pairs.append((run, found if is_whole else []))
    return pairs


def _agreed(candidates: Sequence[Assessment]) -> Assessment:
    """Of several brokers that may be the same test's, any one that fits shows that nothing is wrong."""
    causes = set.intersection(*({verdict.cause for verdict in one.verdicts} for one in candidates))
    return Assessment(
        [verdict for verdict in candidates[0].verdicts if verdict.cause in causes],
        max((one.clearance for one in candidates), key=lambda clearance: clearance.is_safe),
        all(one.is_undisturbed for one in candidates),
    )


def assess(
    fault: Fault,
    runs: Sequence[History],
    baselines: Sequence[History],
    *,
    has_failed: bool,
    roles: GivenRoles = (),
    established: Causes = (),
) -> Assessment:
    """Judge a run that `fault` hit, given its histories and those of a run without it."""
    incomplete = Assessment(
        [], Clearance(False, "its history is incomplete, or has no counterpart without the fault")
    )
    brokers, is_excused = [], False
    for history, bases in counterparts(fault, runs, baselines):
        candidates = []
        for base in (base_ledger(one, roles) for one in bases):
            general = replace(fault, topic=history.general_name(fault.topic))
            run = Ledger(history, base.roles, general, base, has_failed=has_failed)
            candidates.append(_assess_ledger(run, established))
        brokers.append(_agreed(candidates) if candidates else incomplete)
        is_excused |= bool(candidates) and not any(one.verdicts for one in candidates)
    brokers = brokers or [incomplete]
    verdicts = [verdict for broker in brokers for verdict in broker.verdicts]
    if fault.may_stop_application:
        if not all(broker.verdicts for broker in brokers):  # another test may be the one that failed
            verdicts = [verdict for verdict in verdicts if not verdict.is_from_test]
    elif has_failed and not (verdicts or is_excused):
        verdicts = [Verdict(cause="failure", subject=fault.option, is_from_test=True)]
    clearance = min((broker.clearance for broker in brokers), key=lambda one: (one.is_safe, one.has_stopped))
    return Assessment(verdicts, clearance, all(broker.is_undisturbed for broker in brokers))
