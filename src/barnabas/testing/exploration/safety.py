"""Says whether a run without a finding is shown to be safe, or why it is not judged."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from barnabas.testing.exploration.comparison import Comparison, comparisons
from barnabas.testing.exploration.fault import Fault
from barnabas.testing.exploration.history import History
from barnabas.testing.exploration.links import keyed_output
from barnabas.testing.kinds import REQUESTS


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


def _why_unrecoverable(case: Comparison, topic: str) -> str:
    """Return why the history does not show that a restart would write the rest of a topic, if it does not."""
    run, base, name = case.run, case.base, case.name(topic)
    short = f"{name} has {run.end.visible[topic]} of {base.end.visible[topic]} records"
    if (groups := base.committed_outputs.get(topic)) is None:
        return f"{short}, and no commit shows whether the rest would be sent again"
    if case.is_finished(groups):
        return f"{short} with all input committed, which an aggregate or a loss can cause"
    link, count = case.link(topic), case.committed_count(groups)
    if link.is_complete:
        is_covered = not any(link.shortfalls())
    else:
        is_one_to_one = base.end.visible[topic] == base.input_count(groups)
        is_covered = not count or (is_one_to_one and count <= run.end.visible[topic])
    if not is_covered:
        return f"{short}, and the history does not show which committed input they are for"
    if not case.last_commit(groups) and any(map(base.joins_first, base.inputs(groups))):
        return f"{short}, and without a commit, a restart may begin at the end"
    return ""


def _may_be_diverted_to(case: Comparison, topic: str) -> bool:
    """Whether the surplus of a topic may be diverted records, not duplicates or those of a timer."""
    if not case.base.end.visible[topic]:
        return True

    def count(history: History) -> int:
        known = [one for name in case.base.sources for one in history.records.get(name, ())]
        known += (one for each in history.refusals.values() for one in each)
        keys, values = {one.key for one in known} - {""}, {one.value for one in known}
        return sum(one.key in keys or one.value in values for one in history.records.get(topic, ()))

    return not case.redelivery and count(case.run) > count(case.base)


def _clear_keys(case: Comparison, topic: str) -> Clearance:
    name = case.name(topic)
    if not any(records[1:] for records in keyed_output(case.run, case.base, topic).values()):
        return Clearance(False, f"no key is known to be in {name} twice")
    if all(one.key for one in case.run.records[topic]):
        return Clearance(True, "each key stays in one partition")
    return Clearance(
        False, f"{name} has records without a key, which may be together by chance", is_chance=True
    )


def _clear(case: Comparison) -> Clearance:
    fault, base, topic = case.fault, case.base, case.fault.topic
    if case.has_failed and (group := case.waiting_group):
        return Clearance(False, f"group {case.name(group)} waited for a lost member's session timeout", True)
    if "split_key" in fault.spec.checks and not base.is_input(topic):
        return _clear_keys(case, topic)
    if fault.input and not case.link(topic).shows_order:
        return Clearance(False, "the values differ at each attempt, so their order is unknown")
    is_unread = case.is_unread(case.services)
    if not (case.has_failed or case.missing or is_unread):
        for name in base.committed_outputs:
            if short := next((one for one in case.link(name).shortfalls() if not one.arrival), None):
                what = f"the record of {case.name(name)} for {case.named(short.record)}"
                return Clearance(False, f"the count is complete, but the history does not show {what}")
        if fault.spec.redelivers and not case.redelivery:
            return Clearance(False, "no record was delivered again")
        return Clearance(True, "the test passed, and no output is missing")
    if case.has_failed and fault.spec.changes_input:
        return Clearance(False, "the application dealt with the input, and the test's own check failed")
    extra = {one: count for one, count in case.surplus.items() if _may_be_diverted_to(case, one)}
    if case.missing and sum(extra.values()) >= sum(case.missing.values()) and not is_unread:
        return Clearance(True, f"what is missing went to {', '.join(map(case.name, extra))}")
    if reason := next(filter(None, (_why_unrecoverable(case, one) for one in case.missing)), ""):
        return Clearance(False, reason)
    if case.missing:
        has_left = all(case.departure(group) for one in case.missing for group in base.outputs[one])
        return Clearance(True, "the input of the missing output is not committed", has_left)
    if is_unread:
        return Clearance(False, "some input was not read, and no output shows what became of the rest")
    return Clearance(False, "the test failed, but no output is missing")


def clear(
    fault: Fault, runs: Sequence[History], baselines: Sequence[History], *, has_failed: bool
) -> Clearance:
    """Judge a run that `fault` hit, and for which `verdicts.judge` has no finding."""
    each = comparisons(fault, runs, baselines, has_failed=has_failed)
    if not (each and all(each)):
        if fault.kind == REQUESTS and not has_failed:
            return Clearance(True, "the test passed")
        return Clearance(False, "its history is incomplete, or has no counterpart without the fault")
    # Of several brokers that may be the same test's, any one that fits shows that nothing is missing.
    results = [max(map(_clear, cases), key=lambda one: one.is_safe) for cases in each]
    return min(results, key=lambda one: (one.is_safe, one.has_stopped))
