"""The rules about a consumer's position: it skips records, never returns, or leaves a wrong commit."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from barnabas.testing.events import Event
from barnabas.testing.exploration.comparison import Comparison, Verdict
from barnabas.testing.exploration.history import NO_GROUP, History

_AT_ONCE_MS: Final = 500
_SOON_MS: Final = 2_000
_SILENT_MS: Final = 8_000
"""Longer than any client's default wait before it joins again."""

_OF_A_FAILED_TEST: Final = ("missing", "failure", "redelivery")


def skipped(case: Comparison) -> Iterator[Verdict]:
    """A consumer moves past records that it was never sent, but was sent without the fault."""
    run, base = case.run, case.base
    for topic in base.sources:
        if topic not in run.records or topic not in base.records or not case.is_unread(base.readers[topic]):
            continue
        commits = [one for one in run.end.commits if one.topic == topic]
        # Without a commit, a restart would begin there too. A test may have its own reader at the end.
        has_seeker = any(one.topic == topic for one in base.of("sought"))
        seeks = [] if has_seeker else [one for one in case.after_hit("sought") if one.topic == topic]
        marks: dict[tuple[str, int], Event] = {}
        for one in (*sorted(seeks, key=lambda one: one.offset), *commits):
            marks[one.place] = one
        unsent = [
            record
            for record, other in zip(run.records[topic], base.records[topic], strict=False)
            if record.event.place in marks and record.offset < marks[record.event.place].offset
            if not run.deliveries(record) and base.deliveries(other)
        ]
        if unsent:
            mark = marks[unsent[0].event.place]
            moved = f"{case.group(min(base.readers[topic]))} went on from {case.place(mark)} at {mark.offset}"
            sentence = (
                f"{case.committed(mark) if mark.group else moved}, but was never sent {len(unsent)} earlier "
                f"record(s), of which the first is {case.named(unsent[0])}."
            )
            decisive = unsent[0].event, *seeks[:1], mark
            broader = _OF_A_FAILED_TEST * case.has_failed
            yield case.verdict("skipped", topic, sentence, *decisive, record=unsent[0], broader=broader)


def never_returns(case: Comparison) -> Iterator[Verdict]:
    """A consumer gives up at the fault, with input unread. One that stops at a failed commit is correct."""
    if not case.after_hit("commit refused", "refused"):
        yield from _gone(case)


def quits(case: Comparison) -> Iterator[Verdict]:
    """A consumer gives up at an error, with input unread, and nothing fails."""
    if not case.has_failed:
        yield from _gone(case)


def _is_abandoned(case: Comparison, group: str) -> bool:
    """Whether a group has work left. Its client may have fetched records that the application never saw."""
    inputs = case.base.inputs([group])
    if not any(one.topic in inputs for one in case.after_hit("delivered")):
        return case.is_unread([group])
    outputs = (one for one in case.missing if group in case.base.outputs.get(one, ()))
    return case.has_failed and not case.is_finished([group]) and any(map(case.has_fixed_ratio, outputs))


def _gone(case: Comparison) -> Iterator[Verdict]:
    """The end of a test also makes a consumer leave, so the fault must be what it follows."""
    if not (hit := case.hit) or not case.base.of("joined"):
        return
    end_ms = max((one.time_ms for one in case.run.of("ended")), default=0)
    for group in (one for one in case.services if one != NO_GROUP and hit.group in ("", one)):
        has_joined = any(one.group == group for one in case.after_hit("joined"))
        if left := case.departure(group):
            is_clear = not has_joined or end_ms - left.time_ms > _SOON_MS
            is_gone = left.time_ms - hit.time_ms <= (_SOON_MS if is_clear else _AT_ONCE_MS)
        else:
            is_gone = not has_joined and hit.group == group and end_ms - hit.time_ms > _SILENT_MS
        if is_gone and _is_abandoned(case, group):
            sentence = (
                f"{case.group(group)} {'left' if left else 'fell silent'} at the fault and never came back, "
                f"so the rest of {', '.join(map(case.name, case.base.inputs([group])))} is not processed."
            )
            broader = _OF_A_FAILED_TEST * case.has_failed
            decisive = case.last_commit([group]), left
            yield case.verdict("never_returns", group, sentence, *decisive, broader=broader)


def uncommitted(case: Comparison) -> Iterator[Verdict]:
    """A group commits after its last output and leaves, but has never committed one of its partitions."""
    run, base, topic = case.run, case.base, case.fault.topic
    for group in sorted(base.readers.get(topic, set()).intersection(base.committers)):
        outputs = [name for name, groups in base.outputs.items() if group in groups]
        commit, left = case.last_commit([group]), run.last_move(group)
        if not (commit and left and left.kind == "left") or base.end.has_open_input([group]):
            continue
        is_busy = any(one.topic in outputs and one.number > commit.number for one in run.of("stored"))
        if is_busy or case.missing or case.is_unread([group]) or run.of("commit refused"):
            continue
        if case.has_failed and not outputs:  # nothing shows that its work was done
            continue
        done = {one.place for one in run.end.commits if one.group == group}
        for sent in (one for one in run.of("delivered") if one.topic == topic and one.place not in done):
            sentence = (
                f"{case.group(group)} did all its work and left, but never committed {case.place(sent)}, "
                "so a restart processes that again."
            )
            broader = ("partitions",) * case.has_failed
            yield case.verdict("uncommitted", group, sentence, sent, commit, left, broader=broader)
            break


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


def last_offset(case: Comparison) -> Iterator[Verdict]:
    for group in case.base.committers:
        if _one_short(case.base, case.base, group) and (commit := _one_short(case.run, case.base, group)):
            sentence = (
                f"{case.group(group)} left with offset {commit.offset} of {case.place(commit)} committed, "
                "which is its last record, so a restart processes that again."
            )
            yield case.verdict("last_offset", group, sentence, commit, case.run.last_move(group))
