"""Judges a run with a fault by comparing its history with that of a run without one.

An application may stop, but must not lose. A false alarm is worse than a miss, so each rule gives no verdict
where a correct application could have left the same history. A kind of fault names its rules in `checks`.
If none of them applies, a failed test may still be a finding, which the history then explains.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from barnabas.testing.events import OLD_TIMESTAMPS, Event
from barnabas.testing.exploration import consumer_rules, output_rules
from barnabas.testing.exploration.comparison import Comparison, Verdict, comparisons
from barnabas.testing.exploration.fault import Fault
from barnabas.testing.exploration.history import NO_GROUP, History
from barnabas.testing.kinds import REQUESTS, OddInput

_RULES: Final[Mapping[str, Callable[[Comparison], Iterator[Verdict]]]] = {
    rule.__name__: rule
    for rule in (
        output_rules.aborted, output_rules.ahead, output_rules.commits, output_rules.dropped,
        output_rules.reordered, output_rules.resent, output_rules.split_key, output_rules.transactions,
        output_rules.unnoticed, consumer_rules.last_offset, consumer_rules.never_returns,
        consumer_rules.quits, consumer_rules.skipped, consumer_rules.uncommitted,
    )
}  # fmt: skip


def _odd_input(case: Comparison, unusual: str) -> Iterator[Verdict]:
    """Blame the consumer of unusual input, unless it dealt with that and another consumer saw it."""
    topic, run, base = case.fault.topic, case.run, case.base
    if topic not in base.sources or ("split_key" in case.fault.spec.checks and not base.is_input(topic)):
        return
    writers = base.readers[topic] & set().union(*base.outputs.values())
    groups = writers or base.readers[topic]
    has_coped = case.is_finished(writers) and not case.missing
    if has_coped and (case.surplus or writers != base.readers[topic]):
        return
    is_stuck = groups.issubset(base.committers) and not case.is_finished(groups)
    what = "stopped or got stuck" if is_stuck else "failed the test"
    sentence = f"{case.group(min(groups, default=NO_GROUP))} {what} when {case.name(topic)} had {unusual}."
    deliveries = [one for one in run.of("delivered") if one.topic == topic]
    advice = ""
    if "aborted" in case.fault.spec.checks and all(one.detail == "read_committed" for one in deliveries):
        advice = "It asks for read_committed. Expect gaps, and check that its client drops aborted records."
    decisive = *run.of("inserted")[:1], *deliveries[:1], case.last_commit(groups), case.departure(min(groups))
    yield case.verdict(case.fault.kind, topic, sentence, *decisive, advice=advice)


def _duplicates(case: Comparison, topic: str) -> Verdict:
    stored = [one for one in case.run.end.batches if one.topic == topic]
    counts = f"it has {case.run.end.visible[topic]} instead of {case.base.end.visible[topic]}"
    sentence = f"Records of {case.name(topic)} were stored twice: {counts}."
    seen, pair = dict[tuple[str, str], Event](), stored[-1:]
    for batch in stored:
        if first := next((seen[one] for one in batch.records if one in seen), None):
            pair = [first, batch]
            break
        seen.update(dict.fromkeys(batch.records, batch))
    if case.fault.method == "restart" and any(one.detail == OLD_TIMESTAMPS for one in stored):
        return case.verdict("expired_producer", topic, sentence, *pair)
    if case.redelivery:
        advice = "Its input came again, so make the effect idempotent or use transactions."
    elif any(one.producer == "idempotent" for one in stored):
        advice = (
            "The producer is idempotent, so the application sent them again. Leave retries to the client."
        )
    else:
        advice = "Turn on enable.idempotence."
    advice += " If duplicates are allowed, let the test allow them."
    return case.verdict("duplicates", topic, sentence, case.redelivery, *pair, advice=advice)


def _missing(case: Comparison, topic: str) -> Verdict:
    run, groups = case.run, case.base.outputs.get(topic, set())
    counts = f"{run.end.visible[topic]} of {case.base.end.visible[topic]}"
    refusal = next((one for one in run.of("refused")[::-1] if one.topic == topic), None)
    if refusal and refusal.producer == "acks=0":
        advice = "Use acks=all, and check the result of each send."
    elif groups and not case.is_finished(groups):
        advice = "The consumer stopped or got stuck. Retry, or restart the client, after a retriable error."
    elif refusal and case.redelivery:
        advice = (
            "Its input came again and gave no output. Note a record as done only after its work succeeded."
        )
    elif refusal:
        advice = "Check the result of each send, and keep the client's retries."
    else:
        advice = "The rest was never sent. Retry, or restart the client, after a retriable error."
    decisive = refusal, case.redelivery, case.last_commit(groups), *map(case.departure, groups)
    sentence = f"Only {counts} records of {case.name(topic)} were stored."
    broader = ("redelivery",) if case.redelivery else ()
    return case.verdict("missing", topic, sentence, *decisive, advice=advice, broader=broader)


def _failed_test(case: Comparison) -> Iterator[Verdict]:
    """Explain a failed test by the topic whose count differs, or else by what the application was sent."""
    run, base, again, hit = case.run, case.base, case.redelivery, case.run.of("fault")[0]
    is_retried = case.fault.kind == REQUESTS
    offsets = [
        {one.place: one.offset for one in each.end.commits if one.group not in base.verifiers}
        for each in (run, base)
    ]
    is_same = bool(base.end.visible or offsets[1]) and not (case.surplus or case.missing)
    is_same &= offsets[0] == offsets[1] and not case.is_unread(case.services)
    same = " Output and commits equal those without the fault, so only the test's assertion failed." * is_same
    if topic := next((one for one in base.end.visible if one in case.surplus), None):
        yield _duplicates(case, topic)
    elif topic := next(
        (one for one in case.missing if is_retried or not again or case.has_fixed_ratio(one)), None
    ):
        yield _missing(case, topic)
    elif again and not is_retried:
        groups = run.readers[again.topic]
        sentence = f"{case.group(min(groups))} was sent {case.place(again)} again from offset {again.offset}"
        sentence += f", committed all of it, and the test failed.{same}"
        yield case.verdict("redelivery", again.topic, sentence, again, case.last_commit(groups))
    elif is_retried or not base.redeliveries:  # otherwise the test stages failures of its own
        sentence = (
            f"The test failed after a fault in the {hit.detail} request of client {hit.client!r}.{same}"
        )
        advice = (
            "" if is_retried and not is_same else "Read the test's failure: Kafka's data does not explain it."
        )
        yield case.verdict(
            "failure", hit.detail, sentence, *case.after_hit("refused", "left")[:2], advice=advice
        )


def _compare(case: Comparison) -> list[Verdict]:
    fault, base, spec = case.fault, case.base, case.fault.spec
    found = [verdict for name in spec.checks for verdict in _RULES[name](case)]
    if not case.has_failed or spec.failure_counts == "never" or case.waiting_group:
        return found
    if spec.failure_counts == "always":
        others = _odd_input(case, spec.unusual) if issubclass(spec, OddInput) else _failed_test(case)
        if fault.kind == REQUESTS or not found:
            return [replace(one, is_from_test=True, link=None) for one in found[:1] or others]
        return found
    is_of_output = "commits" in spec.checks
    if found or (
        is_of_output and (fault.topic not in base.committed_outputs or case.is_diverted(fault.topic))
    ):
        return found
    groups = base.outputs[fault.topic] if is_of_output else {one.group for one in case.run.of("fault")}
    if not case.is_finished(groups.union(base.committers)):
        return []
    link = case.sources_of(fault.topic) if is_of_output else None
    return [replace(one, is_from_test=True, link=link) for one in _failed_test(case)]


def judge(
    fault: Fault, runs: Sequence[History], baselines: Sequence[History], *, has_failed: bool
) -> list[Verdict]:
    """Return what is wrong with a run that `fault` hit, given its histories and those of a run without it.

    After a fault that clients absorb, or unusual input, a failure of the test is a finding. After the
    others, it is one only if every application that the fault hit committed all its input.
    """
    results, is_excused = [], False
    for cases in comparisons(fault, runs, baselines, has_failed=has_failed):
        each = list(map(_compare, cases))
        agreed = [{one.cause for one in verdicts} for verdicts in each]
        results.append(
            [one for one in each[0] if all(one.cause in causes for causes in agreed)] if each else []
        )
        is_excused |= bool(each) and not any(each)
    found = [verdict for verdicts in results for verdict in verdicts]
    if fault.may_stop_application:
        return [one for one in found if all(results) or not one.is_from_test]
    unexplained = Verdict(cause="failure", subject=fault.option, is_from_test=True)
    return found or ([unexplained] if has_failed and not is_excused else [])
