"""Checks that a service gets through unusual input that its test never sends, such as a tombstone."""

from __future__ import annotations

from typing import Final

from barnabas.exploration.judging.ledger import Ledger
from barnabas.exploration.judging.properties.result import Basis, Verdict, violation
from barnabas.exploration.observing.history import NO_GROUP

_SOON_MS: Final = 2_000
_SILENT_MS: Final = 8_000
_REREADS_MIN: Final = 5
_LOOPS_MIN: Final = 10
"""The threshold for deciding that the service writes a bad record back to its input topic endlessly.

The service is in such a loop only if the topic gets more than this many extra records for each record that
the fault injected. A few extra records are normal, because a service may write a failed record back to retry
it.
"""


def stop(run: Ledger, base: Ledger) -> Verdict | None:
    """Report a service that is stuck at unusual input, such as a tombstone or an undecodable value.

    This uses only the recorded events, so it does not matter whether the test failed.
    """
    if run.disturbance.topic not in run.roles.readers:
        return None
    return _growth(run, base) or _at_record(run, base) or _unread_partition(run, base)


def _growth(run: Ledger, base: Ledger) -> Verdict | None:
    topic, end = run.disturbance.topic, run.service.unsettled
    inserted = run.topic(topic).inserted
    for group in run.committers if inserted and end else ():
        for name in {commit.topic for commit in run.group(group).commits}:
            entry = run.topic(name)
            extra = entry.count - base.topic(name).count
            if (
                end
                and extra > _LOOPS_MIN * len(inserted)
                and end.time_ms - entry.batches[-1].time_ms < _SILENT_MS
            ):
                return violation(
                    run,
                    run.disturbance.label,
                    topic,
                    inserted[0],
                    *entry.batches[-2:],
                    end,
                    harm=f"{run.name(name)} grows by itself when {run.name(topic)} has "
                    f"{run.disturbance.unusual}.",
                    sentence=f"{run.group_text(group)} wrote {extra} records back to it, and had "
                    "not stopped.",
                    advice="Limit the attempts, and send a record that always fails to a dead letter topic.",
                )
    return None


def _at_record(run: Ledger, base: Ledger) -> Verdict | None:
    """Report a group that received an injected record, such as a tombstone, and never got past it."""
    topic = run.disturbance.topic
    entry = run.topic(topic)
    if not entry.inserted or run.has_all_effects:
        return None
    odd = entry.inserted[0]
    sent = [one for one in entry.deliveries if one.place == odd.place and one.offset <= odd.offset < one.end]
    for group in sorted(run.roles.readers[topic]) if sent else ():
        own = run.group(group)
        if any(commit.place == odd.place and commit.offset > odd.offset for commit in own.commits):
            continue
        left = run.departure(group)
        if run.service.unsettled and sent[1:] and run.service.exits[1:]:  # a crash loop
            has_stopped = True
        elif group not in run.committers:  # only its fetches show where it is
            has_stopped = run.service.unsettled is not None and len(sent) >= _REREADS_MIN
        elif run.service.is_awaited:
            has_stopped = bool(own.lag and own.lag.kind == "stalled" and not base.group(group).lag)
        else:
            has_output = any(batch.number > sent[0].number for one in run.outputs for batch in one.effects)
            has_died = left is not None and left.time_ms - sent[0].time_ms < _SOON_MS
            is_silent = run.service.end_ms - sent[0].time_ms > _SILENT_MS
            has_stopped = run.has_failed and not has_output and (has_died or is_silent)
        if has_stopped:
            exits = f", and the service exited {len(run.service.exits)} time(s)" if run.service.exits else ""
            return violation(
                run,
                run.disturbance.label,
                topic,
                odd,
                *sent[:2],
                *run.service.exits[:1],
                own.lag or left,
                harm=f"The service stops when {run.name(topic)} has {run.disturbance.unusual}.",
                sentence=f"{run.group_text(group)} never got past {run.partition_text(odd)} at "
                f"{odd.offset}{exits}.",
            )
    return None


def _unread_partition(run: Ledger, base: Ledger) -> Verdict | None:
    topic = run.disturbance.topic
    entry, usual = run.topic(topic), base.topic(topic)
    # A member that joined before the run learns of new partitions only after metadata.max.age.ms.
    if not (run.is_unread(run.roles.readers[topic]) and (entry.assignments or NO_GROUP in usual.readers)):
        return None
    known = {event.partition for event in (*entry.deliveries, *usual.seeded, *usual.stored)}
    for batch in (*entry.seeded, *entry.batches):
        if batch.partition not in known and run.service.end_ms - batch.time_ms > _SILENT_MS:
            return violation(
                run,
                run.disturbance.label,
                topic,
                batch,
                *entry.deliveries[:1],
                run.service.unsettled,
                harm=f"The service never reads {run.partition_text(batch)}.",
                sentence=f"Its records waited {(run.service.end_ms - batch.time_ms) // 1000} s, "
                "and were never sent.",
                advice="Subscribe with a group, or assign every partition that the topic's metadata lists.",
            )
    return None


def failed_test(run: Ledger, base: Ledger) -> Verdict | None:
    """Report a test's failure as a bug of the service, if the fault added unusual input such as a tombstone.

    Return None if the service processed its input correctly, and another consumer may have made the test
    fail. Another consumer is suspected in two cases: the service wrote more records than without the fault,
    or another group also reads the topic with the unusual input.
    """
    topic = run.disturbance.topic
    readers, entry = run.roles.readers.get(topic), run.topic(topic)
    if not readers or (topic not in run.roles.inputs and not entry.inserted):
        return None
    workers = {group for account in run.accounts for group in account.groups} & readers
    has_coped = run.is_finished(workers) and not run.missing and not run.outcome.differences
    if has_coped and (run.surplus or workers != base.topic(topic).readers):
        return None
    groups = workers or readers
    harm, evidence = "The result is wrong", "failed the test"
    if groups.issubset(run.committers) and not run.is_finished(groups):
        harm, evidence = "The service stops", "stopped or got stuck"
    return violation(
        run,
        run.disturbance.label,
        topic,
        *entry.inserted[:1],
        *entry.deliveries[:1],
        run.last_commit(groups),
        run.departure(min(groups)),
        harm=f"{harm} when {run.name(topic)} has {run.disturbance.unusual}.",
        sentence=f"{run.group_text(min(groups))} {evidence}.",
        basis=Basis.FAILED_TEST,
    )
