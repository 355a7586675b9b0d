"""Runs all checks on a test run, and classifies it: it shows a bug, differs, is safe, or cannot be judged.

The checks rely on the recorded events, and not on whether the test passed. The test's result matters for
behaviour that is not always wrong, such as duplicate output. That is a bug only if the test fails.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Final, NamedTuple

from barnabas.exploration.judging.differences import differences_of, uncompared
from barnabas.exploration.judging.ledger import Ledger
from barnabas.exploration.judging.properties import NO_LOSS, ORDER, PROGRESS, PROPERTIES
from barnabas.exploration.judging.properties.copies import ONLY_PROGRESS
from barnabas.exploration.judging.properties.loss import NOT_COMMITTED, blind_spot
from barnabas.exploration.judging.properties.progress import UNSETTLED
from barnabas.exploration.judging.properties.result import (
    NO_EFFECT,
    Basis,
    Difference,
    Holds,
    How,
    Result,
    Unknown,
    Verdict,
    Violated,
    violation,
)
from barnabas.exploration.judging.roles import GivenRoles, roles_of
from barnabas.exploration.observing.history import NO_GROUP, History
from barnabas.exploration.planning.fault import NO_FAULT, PROGRESS_KINDS, Fault
from barnabas.exploration.planning.moments import BY_CHANCE
from barnabas.exploration.planning.placement import PLACEMENTS

Causes = Collection[tuple[str, str]]
"""The bugs confirmed so far, as (cause, topic or other subject) pairs, such as ("lost", "invoices")."""

EARLY: Final = ("early_commit", "commit_ahead")
OF_AN_EARLY_COMMIT: Final = (*EARLY, "lost")
"""The bug labels under which an offset commit that comes too early can be reported.

Timing decides whether a run shows only the early commit, or also a lost record.
"""

_EXPLANATIONS: Final = (
    "expired_producer",
    "replayed",
    "duplicates",
    "early_commit",
    "lost",
    "missing",
    "redelivery",
    "failure",
)
"""The labels of the bugs that can be given as the reason why a test failed, the most specific first."""


class Clearance(NamedTuple):
    """The result of a run that showed no bug: it is safe, its output differs, or it could not be judged.

    Attributes:
        has_stopped: True if the run could not be judged for one of two reasons. Either the application
            stopped and nothing restarted it, or its consumer group was still waiting for the session of a
            lost member to time out.
        is_chance: the result depended on chance, so another run of the same fault may expose a bug.
        differences: how the output differs from that of a run without a fault, once the service is idle.
        is_partial: `differences` may be incomplete, because part of the run could not be judged.
        is_harmless: True if the run could not be judged, but the fault missed the service or is known to have
            done no harm.
        uncompared: the tables and topics whose content could not be compared. It is set only for a run that
            is safe in all other respects.
        is_missed: True if the run could not be judged because the fault missed the moment that it aims at.
    """

    is_safe: bool
    reason: str
    has_stopped: bool = False
    is_chance: bool = False
    differences: tuple[Difference, ...] = ()
    is_partial: bool = False
    is_harmless: bool = False
    uncompared: tuple[str, ...] = ()
    is_missed: bool = False

    @property
    def is_judged(self) -> bool:
        return self.is_safe or (bool(self.differences) and not self.is_partial)

    def __str__(self) -> str:
        if self.differences:
            return f"differs: {'; '.join(difference.text for difference in self.differences)}"
        if self.uncompared:
            return f"partly safe: it could not compare {', '.join(self.uncompared)}"
        if self.is_missed:
            return f"not exercised: {self.reason}"
        return f"{'safe' if self.is_safe else 'not judged'}: {self.reason}"


@dataclass(frozen=True, slots=True)
class Assessment:
    """The judgement of one test run with a fault.

    `verdicts` are the bugs that the run showed. If there are none, `clearance` says whether the run is safe,
    has different output, or could not be judged.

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
    checked = PLACEMENTS[run.fault.method].checks
    unchecked = Unknown("this fault does not test it", applies=False)
    return {
        name: check(run, run.base) if name in checked else unchecked for name, check in PROPERTIES.items()
    }


def _excuse(run: Ledger) -> str:
    """Return why a test's failure does not show a bug in the service, or "" if it may.

    For example, the test may have timed out because of a delay that the fault caused.
    """
    spec = run.fault.spec
    if spec.is_retried and run.waiting_group and not run.surplus:
        return f"group {run.name(run.waiting_group)} waited for a lost member's session timeout"
    if spec.only_delays or run.test_gave_up:
        return "the test failed after a delay that the fault caused"
    if run.fault.kind in PROGRESS_KINDS:
        return "only progress is judged"
    if run.hit and run.hit.group in run.roles.test_groups:
        return "the fault hit the test's own consumer"
    if spec.is_retried or spec.changes_input:
        return ""
    return "" if run.is_finished(run.committers) else "the test failed before all input was committed"


def _with_one_cause(verdicts: Sequence[Verdict], established: Causes) -> list[Verdict]:
    """Merge the violations that have the same cause and concern the same topic or database.

    An offset commit that comes too early can show both as an early commit and as a lost record. These are
    merged too, so that the bug is reported once.
    """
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
        basis = verdict.basis if first.basis is Basis.HABIT else first.basis
        found[cause, verdict.subject] = replace(
            first, cause=cause, merged=(*first.merged, verdict), basis=basis
        )
    if any(verdict.cause == "skipped" for verdict in verdicts):  # the skipped records remain as lag
        return [verdict for verdict in found.values() if verdict.cause != "stuck"]
    return list(found.values())


def _findings(run: Ledger, violations: Sequence[Verdict], established: Causes) -> list[Verdict]:
    spec, is_confirmed = run.fault.spec, run.has_failed and not _excuse(run)
    found = []
    for verdict in _with_one_cause(
        [one for one in violations if one.basis is not Basis.FAILED_TEST], established
    ):
        # A habit is reported once, and by a fault whose replay shows it every time.
        is_habit = verdict.basis is Basis.HABIT
        if verdict.cause in EARLY:
            is_shown = not (is_habit or spec.is_retried) or any(one.cause == "lost" for one in verdict.merged)
        else:
            is_new = run.fault.may_stop_application and (verdict.cause, verdict.subject) not in established
            is_shown = is_new or not is_habit
        if is_shown:
            found.append(verdict)
    if not is_confirmed:
        return found
    causes = (run.fault.kind,) if spec.changes_input else _EXPLANATIONS
    explanations = [
        one for cause in causes for one in violations if one.basis is Basis.FAILED_TEST and one.cause == cause
    ]
    if not found:
        return _with_one_cause(explanations[:1], established)
    if run.fault.may_stop_application:
        return found
    merged = (*found[0].merged, *explanations[:1])
    return [
        replace(
            found[0], basis=Basis.FAILED_TEST, link=found[0].link if found[0].table else None, merged=merged
        )
    ]


def _why_not_safe(run: Ledger) -> str:
    """Return why a run does not prove the service correct, although it shows no bug and no changed output.

    For example, the run may have ended before the service had finished its work. Return "" if there is no
    such reason.
    """
    if run.base.service.is_awaited and not run.service.is_awaited:
        return "the run ended before the service had finished its work"
    if run.service.backlog:
        return ""
    if run.service.unsettled:
        return UNSETTLED
    if run.fault.kind in PROGRESS_KINDS:
        return ""
    if (run.test_gave_up or run.waiting_group) and run.service.is_settled and run.has_all_effects:
        return ""
    if run.fault.spec.changes_input and not run.has_all_effects:
        return "output is missing with this input, and no commit shows that the service had finished"
    if run.has_failed and not _is_spread(run):
        return (
            _excuse(run) or "the test failed, but the records, rows and requests that Barnabas read are right"
        )
    return ""


def _why_incomplete(run: Ledger) -> str:
    """Return why a run could have missed a bug that its fault is meant to expose, or "".

    For example, a second instance of the service did not start, or a lost write would not have been visible.
    """
    if replica := run.service.failed_replica:
        return (
            f"a second instance of the service {replica.detail}. Let each instance choose its own port and "
            "files, as with port 0"
        )
    return blind_spot(run)


def _as_uncertain(run: Ledger, verdict: Verdict) -> Difference | None:
    """Return an `uncertain` difference to report instead of a violation, or None if the violation stands.

    Barnabas sometimes has to guess whether a client is the service's or the test's. A violation that depends
    on such a guess is not reported as a bug.
    """
    end, name = run.history.end, run.name(verdict.subject)
    if (
        verdict.cause in ("lost", "resent")
        and verdict.subject in run.roles.unsure
        and verdict.basis is not Basis.FAILED_TEST
    ):
        text = f"{verdict.harm} That holds if the producer of {name} is the service"
        return Difference(How.UNCERTAIN, text, verdict.subject, roles=(f"output={name}", f"input={name}"))
    if not verdict.table or verdict.cause not in OF_AN_EARLY_COMMIT:
        return None
    for group, topic in run.roles.guessed.items():
        is_done = end.received[topic] >= end.visible[topic] and not end.has_open_input([group])
        if verdict.cause in EARLY or not is_done:
            reader = run.name(group) or run.base.topic(topic).deliveries[0].client
            text = f"{verdict.harm} That holds if {reader}, which reads {run.name(topic)}, is the test's"
            return Difference(
                How.UNCERTAIN,
                text,
                verdict.subject,
                verdict.table,
                roles=(f"service={reader}", f"test={reader}"),
            )
    return None


def _is_spread(run: Ledger) -> bool:
    return run.fault.spec.changes_input and run.fault.topic in run.roles.outputs


def _has_stopped(run: Ledger) -> bool:
    """Whether output is missing because the service's consumers have stopped for good.

    That is so if every group that owes output has lost its consumer, and Barnabas does not manage the
    service, so that nothing restarts it.
    """
    workers = {group for now, due in run.beside_base() if now.count < due.count for group in now.groups}
    return all(map(run.departure, workers)) and not (run.roles.has_listener or run.history.of("declared"))


def _doubt(run: Ledger, results: Mapping[str, Holds | Unknown]) -> Clearance | None:
    """Return a "not judged" result if a run found no bug, but gives too little evidence to rule one out.

    Return None if the evidence is enough.
    """
    placement, reason = PLACEMENTS[run.fault.method], _why_not_safe(run)
    is_equal = isinstance(results[NO_LOSS], Holds) and not reason
    for name in (ORDER,) if _is_spread(run) else placement.tests:
        if isinstance(doubt := results[name], Unknown) and doubt.applies:
            is_open = doubt.reason == NOT_COMMITTED
            # While all its output is refused, a correct service can only leave its input uncommitted.
            is_harmless = (is_open and run.fault.is_lasting) or (is_equal and name != PROGRESS)
            has_stopped = is_open and _has_stopped(run)
            return Clearance(False, doubt.reason, has_stopped, doubt.is_chance, is_harmless=is_harmless)
    if reason:
        return Clearance(False, reason)
    moment = placement.moment
    if missed := moment.why_missed(run):
        is_harmless, is_chance = is_equal and moment.has_substitute, missed.endswith(BY_CHANCE)
        return Clearance(False, missed, is_chance=is_chance, is_harmless=is_harmless, is_missed=True)
    return None


def _clearance(
    run: Ledger, results: Mapping[str, Result], established: Causes, uncertain: Sequence[Difference]
) -> Clearance:
    """Classify a run that showed no bug: it is safe, its output differs, or it cannot be judged.

    A run is safe if two things hold. The service finished with the same output as without a fault. And if the
    service had a bug, the run would have shown it.
    """
    is_waiting = run.fault.spec.is_retried and run.waiting_group and not run.service.is_settled
    if run.has_failed and is_waiting and (excuse := _excuse(run)):
        return Clearance(False, excuse, has_stopped=True)
    loss, incomplete = results[NO_LOSS], _why_incomplete(run)
    if isinstance(loss, Violated):
        loss = loss.otherwise
    note = loss.note if isinstance(loss, Holds) else ""
    if differences := (*uncertain, *differences_of(run, note)):
        return Clearance(
            False, incomplete or differences[0].text, differences=differences, is_partial=bool(incomplete)
        )
    if incomplete:
        return Clearance(False, incomplete)
    settled: dict[str, Holds | Unknown] = {}
    remark = ""
    for name, result in results.items():
        settled[name] = result.otherwise if isinstance(result, Violated) else result
        verdicts = result.verdicts if isinstance(result, Violated) else ()
        certain = [verdict for verdict in verdicts if verdict.basis is not Basis.FAILED_TEST]
        for verdict in _with_one_cause(certain, established):
            if (verdict.cause, verdict.subject) not in established:
                return Clearance(
                    False, f"the run shows {verdict.cause}, which only another fault can confirm"
                )
            settled[name] = Unknown(verdict.harm, applies=False)
            remark = f"; but it shows the known {verdict.cause} too"
    if doubt := _doubt(run, settled):
        return doubt
    if isinstance(loss, Unknown) and loss.reason == ONLY_PROGRESS:
        remark = f"; {ONLY_PROGRESS}"
    held = [name for name, result in settled.items() if isinstance(result, Holds)]
    text = ", ".join(f"{name} ({note})" if name == NO_LOSS and note else name for name in held)
    left_out = tuple(f"the {what} {run.name(name)}" for what, name in uncompared(run))
    return Clearance(True, text + remark, uncompared=left_out)


def _losses(run: Ledger, differences: Sequence[Difference], verdicts: Sequence[Verdict]) -> Iterator[Verdict]:
    """Yield a "lost" violation for each piece of output that is missing in a run whose test failed.

    Nothing is yielded if another violation explains the failure, or if the output may have gone to a dead
    letter topic or an error table, or if the service may have told the test of the failure.
    """
    causes = {part.cause for verdict in verdicts for part in (verdict, *verdict.merged)}
    if not run.has_failed or run.service.backlog or not causes <= {*EARLY, "duplicates", "replayed"}:
        return
    topic, roles = run.fault.topic, run.roles
    if _is_spread(run) and [*roles.test_readers.get(topic, ())] == [NO_GROUP] and topic not in roles.readers:
        differences = [one for one in differences if one.subject == topic]  # the test may read one partition
    for found in differences:
        may_be_set_aside = run.service.failures and run.detours - {found.subject}
        if found.how is How.MISSING and not (may_be_set_aside or found.may_be_reported):
            events = *run.service.failures[:1], *run.service.exits[:1], run.redelivery
            words = {"harm": f"{found.text}.", "sentence": "The service had settled, and the test failed."}
            lost = violation(run, "lost", found.subject, *events, table=found.table, **words)
            if not _as_uncertain(run, lost := replace(lost, basis=Basis.FAILED_TEST)):
                yield lost


def _assess_ledger(run: Ledger, established: Causes) -> Assessment:
    results = check_all(run)
    violations = [
        one for result in results.values() if isinstance(result, Violated) for one in result.verdicts
    ]
    verdicts, uncertain = [], []
    for verdict in _findings(run, violations, established):
        if difference := _as_uncertain(run, verdict):
            uncertain.append(difference)
        else:
            verdicts.append(verdict)
    clearance = _clearance(run, results, established, uncertain)
    if losses := list(_losses(run, clearance.differences, verdicts)):
        verdicts = _with_one_cause([*verdicts, *losses], established)
    has_differences = run.redelivery or run.has_difference or clearance.differences
    if not (
        run.accounts or run.base.history.readings.sources or clearance.has_stopped or clearance.differences
    ):
        clearance = Clearance(False, NO_EFFECT)
    return Assessment(verdicts, clearance, not (run.has_failed or verdicts or has_differences))


def counterparts(
    fault: Fault, runs: Sequence[History], baselines: Sequence[History]
) -> list[tuple[History, list[History]]]:
    """Find the fault-free histories to compare a run with. A history is one broker's or cluster's events.

    Return a pair for each history in `runs` that the fault hit. The pair is that history, and a list of the
    histories in `baselines` that may come from the same test. The list can have several entries. A test
    command can start many brokers, and it is not always clear which broker served which test.

    The list is left empty if any history of the pair was truncated, whether it is from `runs` or from
    `baselines`.
    """
    pairs = []
    for run in runs:
        if not (run.of("fault") or (not fault.is_injected and run.general_name(fault.topic) in run.names)):
            continue
        found = [base for base in baselines if base.fixture == run.fixture]
        found = [base for base in found if base.of("request", "stored", "delivered")]
        written = {batch.topic for batch in run.of("stored", "refused")}
        found = [base for base in found if not written.isdisjoint(base.end.written)] or found
        found = [base for base in found if base.groups_by_topic == run.groups_by_topic] or found
        found = [base for base in found if base.end.received == run.end.received] or found
        is_whole = not any(history.of("truncated") for history in (run, *found))
        pairs.append((run, found if is_whole else []))
    return pairs


def _agreed(candidates: Sequence[Assessment]) -> Assessment:
    """Combine several assessments of one run, keeping only the violations that all of them found.

    When it is unclear which fault-free run belongs to the same test, the run is assessed against each.
    """
    causes = set.intersection(*({verdict.cause for verdict in one.verdicts} for one in candidates))
    return Assessment(
        [verdict for verdict in candidates[0].verdicts if verdict.cause in causes],
        max(
            (one.clearance for one in candidates),
            key=lambda clearance: (clearance.is_safe, clearance.is_judged),
        ),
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
    """Judge a run that `fault` hit, by comparing its recorded events with those of a run without a fault."""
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
            verdicts = [verdict for verdict in verdicts if verdict.basis is not Basis.FAILED_TEST]
    elif has_failed and not (verdicts or is_excused):
        verdicts = [Verdict(cause="failure", subject=fault.option, basis=Basis.FAILED_TEST)]
    clearances = [broker.clearance for broker in brokers]
    clearance = min(
        clearances, key=lambda one: (one.is_judged, one.is_safe, one.has_stopped, not one.uncompared)
    )
    if not all(one.is_judged or one.is_harmless for one in clearances):
        clearance = clearance._replace(is_harmless=False)
    if differences := tuple(difference for one in clearances for difference in one.differences):
        clearance = clearance._replace(differences=differences, is_partial=not clearance.is_judged)
    return Assessment(verdicts, clearance, all(broker.is_undisturbed for broker in brokers))
