"""Runs a test with each planned fault, and confirms each new bug with a second run before reporting it.

Three shortcuts save time:

- Faults in different Kafka APIs are injected in the same run. They get separate runs only if the shared run
  shows a problem.
- Once a bug is confirmed, the other faults that are meant to expose that bug are skipped.
- When the clients go idle, the events so far are judged. If they show a result that an earlier run showed
  when it ran to its end, the test is stopped early.
"""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Callable, Generator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass, field, replace
from typing import Final

from barnabas.exploration.judging.properties import PROPERTIES
from barnabas.exploration.judging.properties.result import Basis, Difference, How, Verdict
from barnabas.exploration.judging.roles import GivenRoles
from barnabas.exploration.judging.verdicts import (
    EARLY,
    OF_AN_EARLY_COMMIT,
    Assessment,
    Causes,
    Clearance,
    assess,
)
from barnabas.exploration.observing.history import History
from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.planning.placement import PLACEMENTS
from barnabas.exploration.planning.plan import Scope
from barnabas.exploration.reporting.findings import (
    ENDED_EARLY,
    Findings,
    Outcome,
    apply_acceptances,
    covering,
    excerpt,
    explain,
    headline,
    parts_of,
)
from barnabas.exploration.running.expectation import with_repeats, with_starved
from barnabas.testing.kinds import REQUESTS, RestartWaiting

IsCertain = Callable[[Sequence[History]], bool]
"""A callback that says whether a test run that has gone idle may be ended early.

It gets the events recorded so far, and returns True if they already decide the run's result.
"""

_SHARED_FAILURES_MAX: Final = 2
"""How many false alarms make the search stop injecting several faults in one run.

A false alarm is a combined run that showed a problem which none of its faults caused when run alone.
"""

_OF_A_REPEAT: Final = (
    "duplicates",
    "replayed",
    "multiplied",
    "resent",
    "visible_twice",
    "expired_producer",
    "bypassed_transaction",
)

_CHANCES_MAX: Final = 3

_STAYED_AWAY_MS: Final = 5_000

_REQUEST_RUNS_MIN: Final = 5
"""The lowest cap that `_within` puts on the number of runs with request faults, such as a dropped response.

Request faults are numerous, so their runs are capped. This many runs are enough for the first request of
every API to get every request fault that is planned for it. Faults in different APIs share a run.
"""


class _NotRepeatableError(Exception):
    """The test failed in a rerun without a fault, so it cannot be explored. The argument is its output."""


def assess_outcome(
    fault: Fault,
    outcome: Outcome,
    baselines: Sequence[History],
    roles: GivenRoles = (),
    established: Causes = (),
) -> Assessment:
    has_failed = outcome.failure is not None
    found = assess(
        fault, outcome.histories, baselines, has_failed=has_failed, roles=roles, established=established
    )
    if fault.is_injected and not outcome.is_hit:
        missed = Clearance(False, "the fault met no request", is_harmless=not has_failed, is_missed=True)
        return replace(found, clearance=missed)
    return found


def for_replay(fault: Fault, outcome: Outcome) -> Fault:
    """Return the fault to print in the command that reproduces a bug.

    A bug may leave the test passing. The replay can then show the bug only by comparing its output with that
    of a run without the fault. By default, a replay makes no such comparison for a fault that clients retry.
    So in that case, the fault is returned with `is_compared` set.
    """
    return replace(fault, is_compared=True) if fault.spec.is_retried and outcome.failure is None else fault


def _count(histories: Sequence[History], topic: str) -> int:
    return sum(one.end.visible[topic] for one in histories)


def _identities(verdicts: Sequence[Verdict]) -> set[object]:
    """Return a set with an identifier for each violation, to tell whether two runs showed the same bug.

    The identifier is normally the bug's label, such as `resent`. There are two exceptions:

    - The labels `early_commit`, `commit_ahead` and `lost` have the same identifier. A commit that comes too
      early can get any of the three, depending on timing.
    - Some other violations count as bugs only because the test failed. These all have one identifier,
      whatever their labels.
    """
    return {
        OF_AN_EARLY_COMMIT
        if verdict.cause in OF_AN_EARLY_COMMIT
        else verdict.basis is Basis.FAILED_TEST or verdict.cause
        for verdict in verdicts
    }


def _stopper(fault: Fault) -> str:
    """Return a name for the error that a fault shows the application. Similar faults get the same name.

    - For a fault that clients retry, it is the Kafka API, such as `Produce`.
    - For a fault that is declared as a variant of another (`variant_of`), it is the other fault's name. For
      example, `poison_progress` gives `add_poison`.
    - For any other fault, it is the fault's own name.

    If the application stops for good after a fault, the search remembers this name. A later run whose fault
    gives the same name then need not wait for the application to recover.
    """
    api = fault.arguments[:1] if fault.kind == REQUESTS else ()
    return (*api, *fault.spec.variant_of, fault.method)[0]


def _runs(faults: Sequence[Fault]) -> list[list[Fault]]:
    """Split the faults into lists, each of which is injected in a single run of the test.

    Faults in the requests of different APIs can share a run, such as one in Produce and one in Fetch. Every
    other fault runs alone. That includes a rebalance, whose redelivery could hide a lost record.
    """
    runs: dict[object, list[Fault]] = {}
    counts = Counter[tuple[str, str]]()
    for position, fault in enumerate(faults):
        if fault.counts_all_requests and fault.arguments:
            counts[api := (fault.fixture, fault.arguments[0])] += 1
            runs.setdefault((fault.fixture, counts[api]), []).append(fault)
        else:
            runs[position] = [fault]
    return list(runs.values())


def _within(runs: list[list[Fault]], budget: int) -> list[list[Fault]]:
    """Choose at most `budget` of the planned runs, keeping their order.

    Faults in Kafka requests, such as a dropped response, are numerous. They must not displace other kinds of
    fault, such as a crash. So if other kinds are planned, the runs with request faults are capped.

    The cap is a quarter of the budget that the other kinds leave, but at least `_REQUEST_RUNS_MIN`. For
    example, with a budget of 50 and 18 runs of other kinds, the cap is (50 - 18) / 4 = 8.
    """
    of_requests = [position for position, run in enumerate(runs) if run[0].kind == REQUESTS]
    others = len(runs) - len(of_requests)
    excess = set(of_requests[max(_REQUEST_RUNS_MIN, (budget - others) // 4) :] if others else ())
    return [run for position, run in enumerate(runs) if position not in excess][:budget]


@dataclass(frozen=True, slots=True)
class _Result:
    """The result of running the test with one fault.

    Attributes:
        clearance: apart from any bugs, whether the run was safe, had different output, or could not be
            judged. None if the fault was skipped.
        verdicts: the confirmed bugs that the fault exposed.
    """

    fault: Fault
    outcome: Outcome = field(default_factory=lambda: Outcome(False))
    clearance: Clearance | None = None
    verdicts: Sequence[Verdict] = ()
    is_unconfirmed: bool = False


@dataclass(slots=True, kw_only=True)
class _Search:
    """The state of one search for faults that break a test.

    `examine` may run on several threads. Only `record` changes the results, in the order of the plan.

    Attributes:
        starved: the outcomes of runs in which the broker delivered no input to the service. They show what
            the service writes regardless of input. Each key is the names of the withheld topics, joined by
            `|`.
        seen: the (cause, subject) of each violation seen so far, such as ("lost", "invoices"). Runs that were
            ended early do not count.
        confirmed: the (cause, subject) of each violation that a second run confirmed.
        stays_stopped: the results of `_stopper` for the faults after which the application stopped for good
            and the test failed.
        unshared: the Kafka APIs whose faults must now get a run of their own. An API is added when one of its
            faults changes the result of a run.
        has_passed_again: True once any rerun has passed, which shows that the test can be repeated.
    """

    run_test: Callable[[Fault | None, IsCertain | None], Outcome]
    replay: Callable[[Fault], str]
    accepted: Sequence[str]
    baselines: Sequence[History]
    scope: Scope
    is_one_test: bool
    is_strict: bool
    findings: Findings
    starved: dict[str, Outcome] = field(default_factory=dict)
    seen: set[tuple[str, str]] = field(default_factory=set)
    confirmed: set[tuple[str, str]] = field(default_factory=set)
    stays_stopped: set[str] = field(default_factory=set)
    unshared: set[str] = field(default_factory=set)
    shared_failures: int = 0
    has_passed_again: bool = False
    lock: threading.Lock = field(default_factory=threading.Lock)

    def run(self, fault: Fault | None, *, may_end: bool = False) -> Outcome:
        with self.lock:
            self.findings.runs += 1
        if fault and not fault.is_injected:
            return replace(self.run_test(None, None), is_hit=True)
        if not (fault and may_end and (self.seen or self.stays_stopped)):
            return self.run_test(fault, None)
        judged: list[History] = []

        def is_certain(histories: Sequence[History]) -> bool:
            if result := self._is_certain(fault, histories):
                judged[:] = histories
            return result

        outcome = self.run_test(fault, is_certain)
        # What the clients do when they are stopped is no effect of the fault.
        return replace(outcome, histories=judged) if judged and outcome.failure is not None else outcome

    def _assess(
        self, fault: Fault, outcome: Outcome, baselines: Sequence[History] | None = None
    ) -> Assessment:
        baselines = self.baselines if baselines is None else baselines
        return assess_outcome(fault, outcome, baselines, self.scope.roles, frozenset(self.confirmed))

    def _sample(self, fault: Fault) -> tuple[Outcome, Assessment]:
        """Run the test with a fault, and return the run's outcome and its assessment.

        A run can be inconclusive by chance. For example, records without a key may all happen to land in one
        partition. If the assessment says so and found no bug, the test is run again, up to `_CHANCES_MAX`
        runs in all.
        """
        for _ in range(_CHANCES_MAX):
            outcome = self.run(fault, may_end=True)
            found = self._assess(fault, outcome)
            if found.verdicts or not found.clearance.is_chance:
                break
        return outcome, found

    def _is_certain(self, fault: Fault, histories: Sequence[History]) -> bool:
        if len(histories) < len(self.baselines):
            return False  # the command has more tests to run
        attempts = (one.of("held", "stored", "refused", "call held", "called") for one in histories)
        if any(each and each[-1].kind in ("held", "call held") for each in attempts):
            return False  # it is quiet only because it waits
        found = self._assess(fault, Outcome(True, ENDED_EARLY, histories=histories))
        if verdicts := found.verdicts:
            # The exploration passes despite an accepted finding, so the rest of that run must be judged.
            return all(
                (one.cause, one.subject) in self.seen
                and not (one.basis is Basis.FAILED_TEST or covering(self.accepted, fault, one))
                for one in verdicts
            )
        # A rebalance that waits for another member's heartbeat looks like a stall at first.
        is_settled = fault.kind != REQUESTS or all(map(_has_waited, histories))
        is_known = is_settled and _stopper(fault) in self.stays_stopped
        return is_known and found.clearance.has_stopped

    def examine(self, faults: list[Fault]) -> list[_Result]:
        sharing = [one for one in faults if self.unshared.isdisjoint(one.arguments[:1])]
        cleared = self._share(sharing) if sharing[1:] and self.shared_failures < _SHARED_FAILURES_MAX else {}
        results = [self._judged((cleared or {}).get(fault) or self._attempt(fault)) for fault in faults]
        if cleared is None:
            failed = [
                one.fault
                for one in results
                if one.outcome.is_hit and not self._assess(one.fault, one.outcome).is_undisturbed
            ]
            self.shared_failures += set(sharing).isdisjoint(failed)
            self.unshared |= {one.arguments[0] for one in failed}
        return results

    def _judged(self, result: _Result) -> _Result:
        """With `--explore-strict`, rerun a fault whose run was inconclusive, and return the new result.

        Otherwise return `result`. A fault that hits every matching request is not run again, because its run
        would end the same way.
        """
        clearance = result.clearance
        is_inconclusive = clearance and not (result.verdicts or clearance.is_safe or clearance.differences)
        if is_inconclusive and self.is_strict and not result.fault.is_lasting:
            return self._attempt(result.fault)
        return result

    def _share(self, faults: list[Fault]) -> dict[Fault, _Result] | None:
        """Inject several faults in one run of the test, and return a result for each that was triggered.

        Return None if the run differed in any way from a fault-free run. The faults must then be run
        separately, because one may have hidden the effect of another. For example, a redelivery can repair a
        loss, and a delay can make a test miss duplicates.
        """
        together = replace(faults[0], others=tuple(faults[1:]))
        outcome = self.run(together)
        found = self._assess(together, outcome)
        if not found.is_undisturbed:
            return None
        hits = {
            hit.api
            for history in outcome.histories
            for hit in history.of("fault")
            if not any(self.scope.spares(hit, base) for base in self.baselines)
        }
        shared = found.clearance
        if shared.is_safe and len(hits) > 1:
            shared = shared._replace(
                reason=f"{shared.reason}, in one run with {len(hits) - 1} other fault(s)"
            )
        return {one: _Result(one, outcome, shared) for one in faults if one.arguments[0] in hits}

    def _attempt(self, fault: Fault) -> _Result:
        if self._would_repeat(fault):
            return _Result(fault)
        first, found = self._sample(fault)
        # A row without the key of any input may be a heartbeat's, or the test's own.
        if links := [one.link for one in found.verdicts if one.link and one.table and not one.record]:
            self._starve(fault, links[0][0])
            found = self._assess(fault, first)
        verdicts, clearance = found.verdicts, found.clearance
        self.has_passed_again |= first.failure is None
        if not first.is_hit and (fallback := PLACEMENTS[fault.method].fallback):
            return self._attempt(replace(fault, method=fallback))
        if self._hit_seeding(fault, first):
            seeding = Clearance(False, "it hit the test's own seeding", is_harmless=True)
            return _Result(fault, Outcome(False), seeding)
        if not verdicts:
            if not (self.has_passed_again or fault.may_stop_application or clearance.has_stopped):
                self._control()
            if clearance.has_stopped and first.failure is not None and all(map(_has_waited, first.histories)):
                self.stays_stopped |= {_stopper(fault)}
            return _Result(fault, first, clearance)
        if all(self._is_established(fault, one) for one in verdicts) and first.is_hit:
            return _Result(fault, first, clearance, verdicts)
        self.seen |= {(one.cause, one.subject) for one in verdicts}
        if not (confirmed := self._confirm(fault, first, verdicts)):
            self.seen &= self.confirmed
            why = "a second run did not repeat this" if first.is_hit else "the fault met no request"
            doubt = Clearance(False, f"{why}: {headline(verdicts[0], first)}")
            return _Result(fault, first, clearance if clearance.differences else doubt, is_unconfirmed=True)
        if not (caused := [one for one in confirmed if self._is_caused(fault, one)]):
            self.seen &= self.confirmed
            doubt = Clearance(False, "that topic is written without the input too")
            return _Result(fault, first, clearance if clearance.differences else doubt)
        self.confirmed |= {(one.cause, one.subject) for one in caused}
        return _Result(fault, first, clearance, caused)

    def _would_repeat(self, fault: Fault) -> bool:
        """Whether a fault can be skipped, because a bug that it is designed to expose is already reported.

        The bug must have been exposed by a fault of the same kind, at the same topic, group or server.
        """
        for other, verdict in list(self.findings.verdicts.items()):
            is_same_site = (other.group or other.topic, other.target) == (
                fault.group or fault.topic,
                fault.target,
            )
            is_alike = (other.kind, other.fixture) == (fault.kind, fault.fixture) and is_same_site
            if is_alike and verdict.cause in PLACEMENTS[fault.method].aims_at:
                return True
        return False

    def _is_established(self, fault: Fault, verdict: Verdict) -> bool:
        """Whether a violation needs no second run to confirm it.

        That is so if the same bug was already confirmed, and is either reported or in the `accept` list.
        """
        key = verdict.cause, verdict.subject
        is_reported = any(key == (one.cause, one.subject) for one in list(self.findings.verdicts.values()))
        return key in self.confirmed and (is_reported or bool(covering(self.accepted, fault, verdict)))

    def _hit_seeding(self, fault: Fault, outcome: Outcome) -> bool:
        """Whether a fault hit only requests of the test's own clients, and none of the service's.

        Faults are planned to hit the service, but a fault picks its request by position, such as the third
        Produce request, and the order of requests varies between runs.
        """
        hits = [hit for history in outcome.histories for hit in history.of("fault")]
        return (
            fault.kind == REQUESTS
            and bool(hits)
            and all(any(self.scope.spares(hit, base) for base in self.baselines) for hit in hits)
        )

    def _control(self) -> Outcome:
        if (control := self.run(None)).failure is not None:
            raise _NotRepeatableError(control.details)
        self.has_passed_again = True
        return control

    def _confirm(self, fault: Fault, first: Outcome, verdicts: Sequence[Verdict]) -> list[Verdict]:
        """Run the test with the fault a second time, and return the violations in `verdicts` that recur.

        If any do, the test is also run once more without the fault, and the second run is judged again with
        that new run as its baseline. A violation that then disappears is dropped.
        """
        last, found = self._sample(fault) if first.is_hit else (first, self._assess(fault, first))
        if not (again := _identities(verdicts) & _identities(found.verdicts)):
            return []
        control = self._control()
        again &= _identities(
            self._assess(fault, last, with_repeats(control.histories, self.baselines)).verdicts
        )
        return [one for one in verdicts if last.is_hit and _identities([one]) <= again]

    def _is_caused(self, fault: Fault, verdict: Verdict) -> bool:
        """Whether the output topic that a violation is about really depends on the service's input.

        Something else, such as another test, may write to that topic. If in doubt, the test is run with the
        input withheld, to see whether the topic then gets fewer records.
        """
        if not verdict.link or verdict.table:
            return True
        sources, sink = verdict.link
        expected = _count(self.baselines, sink)
        received = sum(one.end.received[source] for one in self.baselines for source in sources.split("|"))
        if self.is_one_test and expected == received:
            return True
        return _count(self._starve(fault, sources), sink) < expected

    def _starve(self, fault: Fault, sources: str) -> Sequence[History]:
        if sources not in self.starved:
            error = ("Fetch", "NOT_LEADER_OR_FOLLOWER")
            run = self.run(Fault(fault.fixture, None, "error", error, 0, sources, is_lasting=True))
            self.baselines = [with_starved(base, run.histories) for base in self.baselines]
            self.starved[sources] = run
        return self.starved[sources].histories

    def record(self, result: _Result) -> str:
        """Add the result of one fault to `findings`, and return the text to print for it."""
        findings, fault, outcome = self.findings, result.fault, result.outcome
        findings.tried += outcome.is_hit and fault.is_injected
        hits = (hit for history in outcome.histories for hit in history.of("fault"))
        findings.topics.update(topic for hit in hits if hit.api == "Produce" for topic in hit.topic.split())
        if exits := _own_exits(fault, outcome):
            findings.exits[fault] = exits
        differences = result.clearance.differences if result.clearance else ()
        findings.differences += [
            (fault, found)
            for found in differences
            if not any(_explains(one, found) for one in result.verdicts)
        ]
        if result.verdicts:
            return self._report(fault, outcome, result.verdicts)
        if result.clearance is None:
            findings.repeats.append(fault)
            return "left out: its cause is established"
        if result.clearance.is_safe:
            findings.safe.append(fault)
            if result.clearance.uncompared:
                findings.partly_safe[fault] = result.clearance.uncompared
            else:
                findings.held.update(name for name in PROPERTIES if name in result.clearance.reason)
        elif differences:
            findings.differing.append(fault)
            if result.clearance.is_partial:
                findings.partial[fault] = result.clearance.reason
        else:
            findings.unjudged[fault] = result.clearance.reason
            findings.harmless += [fault] if result.clearance.is_harmless else []
            findings.missed += [fault] if result.clearance.is_missed else []
            findings.unconfirmed += [fault] if result.is_unconfirmed else []
            findings.unreached += [] if outcome.is_hit or result.is_unconfirmed else [fault]
        return f"{result.clearance}{outcome.ending}"

    def _report(self, fault: Fault, outcome: Outcome, verdicts: Sequence[Verdict]) -> str:
        findings, new = self.findings, []
        for verdict in verdicts:
            uses, rest = apply_acceptances(self.accepted, fault, verdict)
            findings.used.update(text for text, _ in uses)
            findings.covered += uses
            if rest:
                new.append(rest)
        if not new:
            findings.known.append(fault)
            return f"broke it, which is accepted: {headline(verdicts[0], outcome)}"
        reported = {(one.cause, one.subject) for one in findings.verdicts.values()}
        unreported = [one for one in new if (one.cause, one.subject) not in reported]
        findings.broken[fault], findings.verdicts[fault] = outcome, (unreported or new)[0]
        if not unreported:
            return f"BROKE IT for the same cause: {findings.headline(fault)}"
        replay = self.replay(for_replay(fault, outcome))
        return f"BROKE IT\n{explain(unreported[0], outcome)}\n  Replay: {replay}"


def _own_exits(fault: Fault, outcome: Outcome) -> list[str]:
    """Describe each exit of the service that no signal from Barnabas caused."""
    exits = [event.detail for history in outcome.histories for event in history.of("exited")]
    return [] if fault.spec.signal or fault.spec is RestartWaiting else exits


def _explains(verdict: Verdict, difference: Difference) -> bool:
    """Whether a difference in a run's output is a consequence of the bug found in the same run.

    A user who accepts that bug then need not accept the difference as well.
    """
    place = difference.subject, difference.table
    there = {part.cause for part in parts_of(verdict) if (part.subject, part.table) == place}
    is_repeat = difference.how in (How.REPEATED, How.REPLAYED)
    if verdict.cause in (*OF_AN_EARLY_COMMIT, "dropped_on_retry", "missing"):
        return bool(there.difference(EARLY)) and not is_repeat
    if verdict.cause == "duplicates" and difference.how is How.REPLAYED:
        return False
    if verdict.cause in _OF_A_REPEAT:
        return bool(there) and not (difference.how is How.MISSING or difference.is_lacking)
    return verdict.cause not in ("last_offset", "uncommitted", "reordered", "split_key")


def _has_waited(history: History) -> bool:
    """Whether a run went on long enough to conclude that a silent consumer has stopped for good.

    It did if more than `_STAYED_AWAY_MS` passed after the last fault, group join or delivery of records.
    """
    moves = history.of("fault", "joined", "delivered")
    return not moves or history.events[-1].time_ms - moves[-1].time_ms > _STAYED_AWAY_MS


def _results(state: _Search, runs: list[list[Fault]], jobs: int) -> Generator[list[_Result]]:
    if jobs == 1:  # a test in this process needs the main thread
        yield from map(state.examine, runs)
        return
    pool = ThreadPoolExecutor(jobs)
    try:
        yield from pool.map(state.examine, runs)
    finally:
        pool.shutdown(wait=False, cancel_futures=True)


def search(
    faults: Sequence[Fault],
    budget: int,
    *,
    run: Callable[[Fault | None], Outcome],
    name: Callable[[Fault], str],
    replay: Callable[[Fault], str],
    show: Callable[[str], None],
    accepted: Sequence[str] = (),
    baselines: Sequence[History] = (),
    scope: Scope | None = None,
    is_one_test: bool = False,
    run_until: Callable[[Fault | None, IsCertain], Outcome] | None = None,
    jobs: int = 1,
    is_strict: bool = False,
) -> Findings:
    """Rerun a test with each fault, in at most `budget` planned runs, and return which faults break it.

    A fault breaks the test if two runs with it show the same violation, and a run without it then passes.

    Args:
        name, replay: functions that return a fault's display name, and the command that replays it.
        show: prints each result.
        accepted: the entries of the user's `accept` list, which name the bugs to tolerate.
        baselines: the events that each broker or cluster recorded in a run without a fault.
        is_one_test: no other test writes to the brokers.
        run_until: like `run`, but also takes a function to call while the run is idle. If that function
            returns True, the test may be ended early as a failure.
        jobs: how many runs may be in progress at once, on other threads. If `search` raises, the caller must
            stop the runs that are still in progress.
        is_strict: if a fault's run could not be judged, run that fault once more.
    """
    # Only a history shows which of several faults hit.
    runs = _within(_runs(faults) if baselines else [[fault] for fault in faults], budget)
    chosen = [fault for run in runs for fault in run]
    state = _Search(
        run_test=lambda fault, until: run_until(fault, until) if run_until and until else run(fault),
        replay=replay,
        accepted=accepted,
        baselines=baselines,
        scope=scope or Scope(),
        is_one_test=is_one_test,
        is_strict=is_strict,
        findings=Findings(left=len(faults) - len(chosen)),
    )
    try:
        with closing(_results(state, runs, jobs)) as results:
            for number, result in enumerate((one for each in results for one in each), 1):
                show(f"[{number}/{len(chosen)}] {name(result.fault)}: {state.record(result)}")
    except _NotRepeatableError as error:
        state.findings.is_repeatable = False
        state.findings.stop_reason = f"the test fails without a fault too\n{excerpt(str(error))}"
        show(state.findings.stop_reason)
    state.findings.baselines = state.baselines
    return state.findings
