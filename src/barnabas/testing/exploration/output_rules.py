"""The rules about output: stored after its commit, nowhere, twice, out of order, or in the wrong partition.

They judge by record where `links` can follow the keys, and by count elsewhere.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from itertools import chain, islice

from barnabas.testing.exploration.comparison import Comparison, Verdict
from barnabas.testing.exploration.history import History, Record
from barnabas.testing.exploration.links import Shortfall, keyed_output


def _has_changelog(base: History) -> bool:
    """A changelog may hold the output that is still to come."""
    return any("changelog" in name for name in base.outputs)


def _about_acks(case: Comparison, topic: str) -> str:
    is_unheard = any(one.topic == topic and one.producer == "acks=0" for one in case.base.of("stored"))
    return (
        "It sends with acks=0, so it learns of no failure. Use acks=all, and check each result." * is_unheard
    )


def _early_by_count(case: Comparison, topic: str) -> Iterator[Verdict]:
    """Output arrives when all delivered input is committed."""
    groups, expected = case.base.outputs[topic], case.base.end.visible[topic]
    for _, event, progress in () if _has_changelog(case.base) else case.run.replay():
        if event.kind not in ("stored", "refused") or event.topic != topic or progress.has_open_input(groups):
            continue
        stored = progress.written[topic] - (event.count if event.kind == "stored" else 0)
        if stored < expected and (commit := case.last_commit(groups, event)):
            name = case.name(topic)
            what = (
                f"only {stored} of {expected} records of {name} were"
                if stored
                else f"no record of {name} was"
            )
            sentence = f"{case.committed(commit)} while {what} stored."
            yield case.verdict("early_commit", topic, sentence, commit, event, link=case.sources_of(topic))
            return


def _commits_early(case: Comparison, topic: str) -> bool:
    """Whether the groups commit before their output without a fault too, as an outbox does."""
    alone = Comparison(case.fault, case.base, case.base, False)
    return any(_early_by_count(alone, topic)) or any(alone.link(topic).shortfalls())


def _stopped_ahead(case: Comparison, topic: str) -> Iterator[Verdict]:
    """It stopped with more input committed than output stored, and commits early without a fault too.

    Without that, the committed records might be ones that a correct filter drops.
    """
    groups, stored = case.base.outputs[topic], case.run.end.visible[topic]
    is_one_to_one = case.base.end.visible[topic] == case.base.input_count(groups)
    commit = case.last_commit(groups)
    if commit and is_one_to_one and case.committed_count(groups) > stored and _commits_early(case, topic):
        sentence = (
            f"{case.committed(commit)} and stopped, with {stored} record(s) of {case.name(topic)} stored."
        )
        yield case.verdict("early_commit", topic, sentence, commit, link=case.sources_of(topic))


def _lost_by_count(case: Comparison, topic: str) -> Iterator[Verdict]:
    """Output was refused and stays missing, although its input is committed and was not read again."""
    groups, refusal = case.base.outputs[topic], None
    inputs = case.base.inputs(groups)
    for event in case.run.events:
        if event.kind == "refused" and event.topic == topic:
            refusal = refusal or event
        elif event.topic in inputs and event in case.run.redeliveries:
            refusal = None
    commit = case.last_commit(groups)
    if refusal and topic in case.missing and commit and case.is_finished(groups):
        what = f"{case.missing[topic]} of {case.base.end.visible[topic]} records of {case.name(topic)}"
        sentence = f"{case.committed(commit)}, but {what} are stored nowhere."
        yield case.verdict("lost", topic, sentence, refusal, commit, link=case.sources_of(topic))


def _shortfalls(case: Comparison, topic: str) -> Iterator[Shortfall]:
    """Output that was never sent may be that of a filter by time, unless every record has some."""
    link = case.link(topic)
    has_no_filter = all(one.ratio for one in link.flows)
    for short in sorted(link.shortfalls(), key=lambda one: (one.commit.number, one.record.offset)):
        is_refused = short.refusal and not short.arrival
        if short.is_certain and (is_refused or not _has_changelog(case.base)):
            yield from [short] if short.refusal or short.arrival or has_no_filter else []


def _about(case: Comparison, topic: str, short: Shortfall, cause: str, words: str, *broader: str) -> Verdict:
    what = f"the record of {case.name(topic)} for {case.named(short.record)}"
    outputs = (one.event for one in (short.refusal, short.arrival) if one)
    return case.verdict(
        cause,
        topic,
        case.committed(short.commit) + words.replace("%s", what),
        *(short.deliveries[0], short.deliveries[-1], short.commit, *outputs),
        link=case.sources_of(topic),
        record=short.record,
        broader=broader,
    )


def _by_record(case: Comparison, topic: str) -> Iterator[Verdict]:
    for short in _shortfalls(case, topic):
        if short.refusal and not short.arrival and not any(_early_by_count(case, topic)):
            if short.deliveries[-1].number < short.refusal.event.number:
                yield _about(case, topic, short, "lost", ", but %s is stored nowhere.")
            else:
                words = ", but %s was refused, and not written when its input came again."
                yield _about(case, topic, short, "dropped_on_retry", words, "lost", "redelivery")
        elif later := case.link(topic).overtaker(short):
            words = ", for a later record that was done, while %s was not stored."
            found = _about(case, topic, short, "commit_ahead", words, "early_commit")
            events = sorted(
                {*found.events, case.run.recorded[later.event.number]}, key=lambda one: one.number
            )
            yield replace(found, events=events)
        else:
            yield _about(case, topic, short, "early_commit", " while %s was not stored.")


def commits(case: Comparison) -> Iterator[Verdict]:
    """Input is committed, and its output to the fault's topic is not stored."""
    topic = case.fault.topic
    if topic in case.base.committed_outputs and not case.is_diverted(topic):
        rules = _by_record, _early_by_count, _lost_by_count, _stopped_ahead
        for found in islice(chain.from_iterable(rule(case, topic) for rule in rules), 1):
            yield replace(found, advice=_about_acks(case, topic))


def ahead(case: Comparison) -> Iterator[Verdict]:
    """A record is committed before its output is stored, without any fault."""
    if case.fault.topic in case.base.committed_outputs:
        yield from islice(_by_record(case, case.fault.topic), 1)


def dropped(case: Comparison) -> Iterator[Verdict]:
    """After a fault elsewhere, a committed record has no output at all."""
    for topic in case.base.committed_outputs:
        short = next((one for one in _shortfalls(case, topic) if not one.arrival), None)
        # Duplicates of other records can make up for it in the count.
        may_lack = topic in case.missing or topic in case.surplus or case.redelivery
        if short and may_lack and not case.is_diverted(topic) and not _commits_early(case, topic):
            found = _about(case, topic, short, "lost", ", but %s is stored nowhere.", "missing", "redelivery")
            advice = (
                "" if short.refusal else "Commit no offset of a record whose work was dropped or cancelled."
            )
            yield replace(found, advice=_about_acks(case, topic) or advice)


def unnoticed(case: Comparison) -> Iterator[Verdict]:
    """A producer without commits loses a refused record, and nothing makes the test fail."""
    topic, base = case.fault.topic, case.base
    refusal = next((one for one in case.after_hit("refused") if one.topic == topic), None)
    if case.has_failed or not refusal or topic not in case.missing or case.is_diverted(topic):
        return
    # If it stops, it reads its input from Kafka again.
    has_gone_on = topic not in base.outputs or any(one.topic == topic for one in case.after_hit("stored"))
    is_sent_again = any(set(refusal.records).intersection(one.records) for one in case.after_hit("stored"))
    if has_gone_on and not is_sent_again and topic not in base.committed_outputs:
        key = f" with key {refusal.records[0][0]}" if refusal.records and refusal.records[0][0] else ""
        sentence = (
            f"A record of {case.name(topic)}{key} was refused and is stored nowhere, and nothing failed."
        )
        advice = "Check the result of each send, and report an error to whoever supplied the record."
        yield case.verdict("lost", topic, sentence, refusal, advice=_about_acks(case, topic) or advice)


def resent(case: Comparison) -> Iterator[Verdict]:
    """The records whose response was late are stored again, although no input was delivered again."""
    topic = case.fault.topic
    stored = [one for one in case.run.end.batches if one.topic == topic]
    late = next((one for one in stored if case.hit and one.number > case.hit.number), None)
    # A service with input in Kafka repeats output after any crash, so its test decides whether it may.
    is_allowed = topic in case.base.committed_outputs and not case.has_failed
    if not late or topic not in case.surplus or case.redelivery or is_allowed:
        return
    # A producer on a timer writes more in a longer run, so only a record that is otherwise unique counts.
    before, now = (each.records.get(topic, []) for each in (case.base, case.run))
    is_distinct = len({(one.key, one.value) for one in before}) == len(before) > 0
    known_keys, keys = (Counter(one.key for one in each) for each in (before, now))
    records = Counter((one.key, one.value) for one in now)
    for key, value in late.records:
        is_key_repeated = keys[key] > known_keys[key] > 0 and (
            case.has_failed or known_keys[key] == 1 < len(before)
        )
        if (is_distinct and records[key, value] > 1) or is_key_repeated:
            again = (one for one in stored if one.number > late.number and key in dict(one.records))
            what = f"The record of {case.name(topic)}" + (f" with key {key}" if key else "")
            sentence = f"{what} was stored, and sent again when its response was late."
            yield case.verdict("resent", topic, sentence, late, next(again, None), broader=("duplicates",))
            return


def reordered(case: Comparison) -> Iterator[Verdict]:
    for topic in (one for one in case.base.committed_outputs if not case.is_diverted(one)):
        for source, late, early in islice(case.link(topic).disorders(), 1):
            what = f"The record of {case.name(topic)} for {case.named(source)}"
            sentence = f"{what} was stored after that for a later record with the same key."
            refusals = (one.event for one in case.run.refusals.get(topic, ()) if one.value == late.value)
            decisive = *case.run.deliveries(source)[:1], next(refusals, None), early.event, late.event
            yield case.verdict("reordered", topic, sentence, *decisive, record=source, broader=("failure",))


def split_key(case: Comparison) -> Iterator[Verdict]:
    topic = case.fault.topic
    if any(map(_partitions_of, keyed_output(case.base, case.base, topic).values())):
        return  # it is spread on purpose, or the test chooses the partitions
    for key, records in () if case.base.is_input(topic) else keyed_output(case.run, case.base, topic).items():
        if numbers := _partitions_of(records):
            sentence = f"The records of {case.name(topic)} for key {key} are in partitions {numbers}."
            firsts = {one.event.partition: one.event for one in records[::-1]}
            yield case.verdict("split_key", topic, sentence, *firsts.values())
            return


def _partitions_of(records: list[Record]) -> str:
    """Name the partitions of some records, if there are several."""
    numbers = sorted({one.event.partition for one in records})
    return " and ".join(map(str, numbers)) if numbers[1:] else ""


def transactions(case: Comparison) -> Iterator[Verdict]:
    run, base = case.run, case.base
    for topic, groups in base.committed_outputs.items():
        commit, name = case.last_commit(groups), case.name(topic)
        if not (commit and all(one.transaction for one in base.of("stored") if one.topic == topic)):
            continue
        offsets = [one for history in (base, run) for one in history.of("committed") if one.group in groups]
        expected, visible = base.end.visible[topic], run.end.visible[topic]
        if not any(one.transaction for one in offsets):
            cause, what = "bypassed_transaction", f" outside the transaction that wrote {name}"
        elif visible > expected > 0 and case.has_fixed_ratio(topic):
            cause = "visible_twice"
            what = f", and its transactions made {visible} records of {name} visible instead of {expected}"
        else:
            continue
        decisive = case.redelivery, *run.of("transaction")[-1:], commit
        yield case.verdict(
            cause, topic, f"{case.committed(commit)}{what}.", *decisive, link=case.sources_of(topic)
        )


def aborted(case: Comparison) -> Iterator[Verdict]:
    topic, base = case.fault.topic, case.base
    deliveries = [one for one in case.run.of("delivered") if one.topic == topic]
    has_asked = all(one.detail == "read_committed" for one in deliveries)
    for output, writers in base.outputs.items():
        if output not in case.surplus or not writers <= base.readers.get(topic, set()):
            continue
        is_fixed = case.has_fixed_ratio(output)
        if is_fixed and not case.redelivery if has_asked else is_fixed or case.has_failed:
            sentence = (
                f"{case.group(min(writers))} processed aborted records of {case.name(topic)}: "
                f"{case.name(output)} has {case.run.end.visible[output]} records "
                f"instead of {base.end.visible[output]}."
            )
            advice = (
                "It asks for read_committed, but its client does not drop aborted records. Use one that does."
            )
            decisive = *case.run.of("inserted")[:1], *deliveries[:1]
            yield case.verdict(
                "read_uncommitted",
                topic,
                sentence,
                *decisive,
                advice=advice * has_asked,
                broader=("aborted",) * has_asked,
            )
            return
