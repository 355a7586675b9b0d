"""Judges a run with a fault by comparing its history with that of a run without one.

An application may stop, but must not lose. A false alarm is worse than a miss, so each rule gives no verdict
where a correct application could have left the same history.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import chain, islice
from typing import Final

from barnabas.testing.exploration.fault import INPUT_KINDS, Fault
from barnabas.testing.exploration.history import NO_GROUP, Event, History

OLD_TIMESTAMPS: Final = "old timestamps"
"""The detail of a stored batch whose producer's state may expire at any time."""

_WITH_CHANGELOG: Final = "changelog"


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """One thing that is wrong with a run.

    Attributes:
        cause: a key of `findings.CAUSES`.
        subject: the topic, group or API. Findings with the same cause and subject are reported as one.
        sentence: what happened, in the application's terms; empty if the history says nothing.
        events: the history up to that moment.
        link: the input and the output topic that it takes to be cause and effect, if any.
        is_from_test: it rests on the failure of the test, and the history only explains that.
    """

    cause: str
    subject: str
    sentence: str = ""
    events: Sequence[Event] = ()
    link: tuple[str, str] | None = None
    is_from_test: bool = False


def _group(name: str) -> str:
    return "A consumer" if name == NO_GROUP else f"Group {name}"


def _committed(commit: Event) -> str:
    return f"{_group(commit.group)} committed {commit.topic}-{commit.partition} up to {commit.offset}"


def _last_commit(commits: Sequence[Event], groups: Collection[str]) -> Event | None:
    return next((one for one in reversed(commits) if one.group in groups), None)


def _is_finished(run: History, base: History, groups: Collection[str]) -> bool:
    """Whether the groups were sent as much input as without the fault, and committed all of it."""
    return (
        bool(groups)
        and all(group in run.committers for group in groups)
        and not run.end.has_open_input(groups)
        and all(run.end.received[topic] >= base.end.received[topic] for topic in base.inputs(groups))
    )


def _is_diverted(run: History, base: History, topic: str) -> bool:
    """Whether another topic got more records than without the fault, as a dead letter or retry topic does."""
    return any(count > base.end.visible[name] for name, count in run.end.visible.items() if name != topic)


def _has_fixed_ratio(base: History, topic: str) -> bool:
    """Whether each input seems to give the same output. An aggregate's count depends on timing."""
    inputs = base.input_count(base.outputs[topic])
    return _WITH_CHANGELOG not in topic and inputs > 0 and base.end.visible[topic] % inputs == 0


def _early_commit(run: History, base: History, topic: str) -> Iterator[Verdict]:
    """Output arrives when all delivered input is committed. A changelog may hold what is still to come."""
    groups = base.outputs[topic]
    if any(_WITH_CHANGELOG in name for name in base.outputs):
        return
    for index, event, progress in run.replay():
        if event.kind not in ("stored", "refused") or event.topic != topic or progress.has_open_input(groups):
            continue
        stored = progress.written[topic] - (event.count if event.kind == "stored" else 0)
        if stored < base.end.visible[topic] and (commit := _last_commit(progress.commits, groups)):
            some = f"only {stored} of {base.end.visible[topic]} records of {topic} were"
            what = some if stored else f"no record of {topic} was"
            yield Verdict(
                cause="early_commit",
                subject=topic,
                sentence=f"{_committed(commit)} while {what} stored.",
                events=run.events[: index + 1],
                link=(commit.topic, topic),
            )
            return


def _stopped_ahead(run: History, base: History, topic: str) -> Iterator[Verdict]:
    """It stopped with more input committed than output stored, and commits early without a fault too.

    Without that, the committed records might be ones that a correct filter drops.
    """
    groups, starts, offsets = base.outputs[topic], dict[tuple[str, int], int](), {}
    for event in run.of("delivered"):
        starts.setdefault(event.place, event.offset)
    for commit in run.end.commits:
        if commit.group in groups and commit.place in starts:
            offsets[commit.place] = commit.offset - starts[commit.place]
    is_one_to_one = base.end.visible[topic] == base.input_count(groups)
    if is_one_to_one and sum(offsets.values()) > run.end.visible[topic]:
        for early in _early_commit(base, base, topic):
            last = _last_commit(run.end.commits, groups)
            assert last is not None
            sentence = (
                f"{_committed(last)} and stopped, with {run.end.visible[topic]} record(s) of {topic} stored."
            )
            yield replace(early, sentence=sentence, events=run.events)


def _lost(run: History, base: History, topic: str) -> Iterator[Verdict]:
    """Output was refused and stays missing, although its input is committed and was not read again."""
    groups, is_refused = base.outputs[topic], False
    inputs = base.inputs(groups)
    for event in run.events:
        if event.kind == "refused" and event.topic == topic:
            is_refused = True
        elif event.kind == "delivered" and event.topic in inputs:
            is_refused &= event not in run.redeliveries
    expected, commit = base.end.visible[topic], _last_commit(run.end.commits, groups)
    missing = expected - run.end.visible[topic]
    if is_refused and missing > 0 and commit and _is_finished(run, base, groups):
        yield Verdict(
            cause="lost",
            subject=topic,
            sentence=f"{_committed(commit)}, but {missing} of {expected} records of {topic} "
            "are stored nowhere.",
            events=run.events,
            link=(commit.topic, topic),
        )


def _is_transactional(history: History, topic: str) -> bool:
    stored = [one for one in history.of("stored") if one.topic == topic]
    return bool(stored) and all(one.transaction for one in stored)


def _broken_transactions(run: History, base: History) -> Iterator[Verdict]:
    for topic, groups in base.outputs.items():
        commit = _last_commit(run.end.commits, groups)
        if not (commit and _is_transactional(base, topic) and groups.issubset(base.committers)):
            continue
        commits = [one for history in (base, run) for one in history.of("committed") if one.group in groups]
        expected, visible = base.end.visible[topic], run.end.visible[topic]
        if not any(one.transaction for one in commits):
            cause, what = "bypassed_transaction", f" outside the transaction that wrote {topic}"
        elif visible > expected > 0 and _has_fixed_ratio(base, topic):
            cause = "visible_twice"
            what = f", and its transactions made {visible} records of {topic} visible instead of {expected}"
        else:
            continue
        yield Verdict(
            cause=cause,
            subject=topic,
            sentence=f"{_committed(commit)}{what}.",
            events=run.events,
            link=(commit.topic, topic),
        )


def _one_short(history: History, base: History, group: str) -> Event | None:
    """Return a group's last commit if it left with each partition's last record done but not committed.

    An application that merely stopped before its last commit made the one before it earlier, or made its
    first commit beyond its first record.
    """
    outputs = [topic for topic, groups in base.outputs.items() if group in groups]
    offsets: dict[tuple[str, int], list[int]] = {}
    last, is_after_output = None, False
    for _, event, progress in history.replay():
        if event.kind == "committed" and event.group == group and event.place in progress.ends:
            last = event
            if event.offset not in offsets.setdefault(event.place, []):
                offsets[event.place].append(event.offset)
                is_after_output = all(progress.written[one] >= base.end.visible[one] for one in outputs)
    end, count = history.end, base.input_count([group])
    if group in end.live or any(each[-1] != end.ends[place] - 1 for place, each in offsets.items()):
        return None
    is_one_to_one = any(base.end.visible[topic] == count for topic in outputs)
    is_each_record = not outputs and sum(map(len, offsets.values())) == count > 2 * len(offsets)
    return last if (is_one_to_one and is_after_output) or is_each_record else None


def _last_offset(run: History, base: History) -> Iterator[Verdict]:
    for group in base.committers:
        if _one_short(base, base, group) and (commit := _one_short(run, base, group)):
            yield Verdict(
                cause="last_offset",
                subject=group,
                sentence=f"{_group(group)} left with offset {commit.offset} of {commit.topic}-"
                f"{commit.partition} committed, which is its last record, so a restart processes that again.",
                events=run.events,
            )


def _failure(fault: Fault, run: History, base: History) -> Verdict:
    """Explain a failed test by the topic whose count differs, or else by what the application was sent."""

    def verdict(cause: str, subject: str, sentence: str) -> Verdict:
        link = None
        if fault.topic in base.outputs and fault.method == "refuse_output":
            link = base.inputs(base.outputs[fault.topic])[0], fault.topic
        return Verdict(
            cause=cause, subject=subject, sentence=sentence, events=run.events, link=link, is_from_test=True
        )

    if fault.kind in INPUT_KINDS:
        groups = base.readers.get(fault.topic, {NO_GROUP})
        is_stuck = groups.issubset(base.committers) and not _is_finished(run, base, groups)
        what = "stopped or got stuck" if is_stuck else "failed the test"
        sentence = f"{_group(min(groups))} {what} when {fault.topic} had {INPUT_KINDS[fault.kind]}."
        return verdict(fault.kind, fault.topic, sentence)
    for topic, expected in base.end.visible.items():
        if (count := run.end.visible[topic]) > expected:
            sentence = f"Records of {topic} were stored twice: it has {count} instead of {expected}."
            is_old = any(one.detail == OLD_TIMESTAMPS and one.topic == topic for one in run.of("stored"))
            cause = "expired_producer" if is_old and fault.method == "restart" else "duplicates"
            return verdict(cause, topic, sentence)
    again = next((one for one in run.events if one in run.redeliveries and one.topic in run.sources), None)
    if again and fault.kind != "requests":
        group = min(run.readers[again.topic])
        sentence = (
            f"{_group(group)} was sent {again.topic}-{again.partition} again from offset {again.offset}"
        )
        return verdict("redelivery", again.topic, f"{sentence}, committed all of it, and the test failed.")
    for topic, expected in base.end.visible.items():
        if (count := run.end.visible[topic]) < expected:
            return verdict("missing", topic, f"Only {count} of {expected} records of {topic} were stored.")
    hit = run.of("fault")[0]
    sentence = f"The test failed after a fault in the {hit.detail} request of client {hit.client!r}."
    return verdict("failure", hit.detail, sentence)


def _aborted_input(run: History, base: History, topic: str, *, has_failed: bool) -> Iterator[Verdict]:
    groups = base.readers.get(topic, set())
    if not any(one.topic == topic and one.detail == "read_uncommitted" for one in run.of("delivered")):
        return
    for output, writers in base.outputs.items():
        expected, count = base.end.visible[output], run.end.visible[output]
        if count > expected and writers <= groups and (has_failed or _has_fixed_ratio(base, output)):
            yield Verdict(
                cause="read_uncommitted",
                subject=topic,
                sentence=f"{_group(min(writers))} processed aborted records of {topic}: "
                f"{output} has {count} records instead of {expected}.",
                events=run.events,
            )
            return


def _compare(fault: Fault, run: History, base: History, *, has_failed: bool) -> list[Verdict]:
    if fault.kind == "requests":
        return [_failure(fault, run, base)] if has_failed else []
    if fault.kind in INPUT_KINDS:
        found = list(
            _aborted_input(run, base, fault.topic, has_failed=has_failed) if fault.kind == "aborted" else ()
        )
        return found or ([_failure(fault, run, base)] if has_failed else [])
    found, groups = [], set(base.committers)
    if fault.kind in ("hold_output", "refuse_output"):
        if fault.topic not in base.outputs or _is_diverted(run, base, fault.topic):
            return []
        rules = (_early_commit, _lost, _stopped_ahead)
        found += islice(chain.from_iterable(rule(run, base, fault.topic) for rule in rules), 1)
        groups |= base.outputs[fault.topic]
    else:
        groups |= {one.group for one in run.of("fault")}
    found += [*_broken_transactions(run, base), *_last_offset(run, base)]
    # A hold only makes the application slow, which a test with a short wait does not survive.
    if not found and has_failed and fault.kind != "hold_output" and _is_finished(run, base, groups):
        found.append(_failure(fault, run, base))
    return found


def _counterparts(run: History, baselines: Sequence[History]) -> list[History]:
    """Return the histories without a fault that may be of the same test. A command can start many brokers."""
    found = [one for one in baselines if one.fixture == run.fixture and one.events]
    for is_same in (
        lambda one: one.readers == run.readers,
        lambda one: one.end.received == run.end.received,
    ):
        found = list(filter(is_same, found)) or found
    return [] if any(one.of("truncated") for one in (run, *found)) else found


def judge(
    fault: Fault, runs: Sequence[History], baselines: Sequence[History], *, has_failed: bool
) -> list[Verdict]:
    """Return what is wrong with a run that `fault` hit, given its histories and those of a run without it.

    After a fault that clients absorb, or unusual input, any failure of the test is a finding. After the
    others, it is one only if every application that the fault hit committed all its input.
    """
    results = []
    for run in (one for one in runs if one.of("fault")):
        each = [_compare(fault, run, base, has_failed=has_failed) for base in _counterparts(run, baselines)]
        agreed = [{one.cause for one in verdicts} for verdicts in each]
        results.append(
            [one for one in each[0] if all(one.cause in causes for causes in agreed)] if each else []
        )
    found = [verdict for verdicts in results for verdict in verdicts]
    if not fault.may_stop_application:
        unexplained = Verdict(cause="failure", subject=fault.option, is_from_test=True)
        return found or ([unexplained] if has_failed else [])
    return [one for one in found if all(results) or not one.is_from_test]
