"""Schedules the resolution of regex subscriptions and applies the results to the group.

A heartbeat never waits for resolution. It schedules one and continues with the known topics. Zero-delay
timers then match topic names in steps, and the result is appended separately: a record per regex, and a new
group epoch if the topics changed. Members see it at their next heartbeat.

All regexes of a group are resolved together, at most once in ten seconds: when one is new, when topics were
created, and every `group.consumer.regex.refresh.interval.ms`.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection
from enum import Enum
from typing import Final

from barnabas.base.errors import ApiError
from barnabas.base.retries import is_passing
from barnabas.coordinator.consumer import records
from barnabas.coordinator.consumer.core import ConsumerGroupCore
from barnabas.coordinator.consumer.group import ConsumerGroup
from barnabas.coordinator.consumer.regex import (
    RESOLVE_INTERVAL_MIN_MS,
    RegexResolution,
    ResolvedRegex,
    check_regex,
)
from barnabas.coordinator.consumer.update import ConsumerGroupUpdate
from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Outcome
from barnabas.timing.steps import Steps

_log = logging.getLogger(__name__)

_TIMER: Final = "consumer regex"
_MATCHING_MS_MAX: Final = 600_000

_UNRESOLVED: Final = ResolvedRegex()


class RegexChange(Enum):
    NONE = "none"
    UPDATED = "updated"
    """Changed to a regex that is not resolved yet."""
    UPDATED_AND_RESOLVED = "updated and resolved"
    """Changed to an already resolved regex, or removed."""


def note_regex(
    core: ConsumerGroupCore,
    update: ConsumerGroupUpdate,
    now_ms: int,
    may_describe: Callable[[str], bool] | None,
) -> RegexChange:
    """Validate a member's regex and return how it changed; schedule matching it to topics when due.

    Raises:
        ApiError: INVALID_REGULAR_EXPRESSION.
    """
    group = update.group
    old, new = update.before.subscribed_topic_regex, update.member.subscribed_topic_regex
    change = RegexChange.NONE
    is_new = False
    if old != new:
        change = RegexChange.UPDATED
        members = group.subscriptions.regexes
        if old and members.get(old) == 1:
            update.records.append(records.regex_tombstone(group.group_id, old))
        if new and members.get(new) == 0:
            check_regex(new)
            is_new = True
        elif new in group.resolved_regexes or (old and not new):
            change = RegexChange.UPDATED_AND_RESOLVED
    if is_new or len(group.subscriptions.regexes):
        after = group.subscriptions.regexes.copy()
        if old != new:
            for regex, step in ((old, -1), (new, 1)):
                if regex:
                    after.add(regex, step)
        if len(after) and _is_due(core, group, is_new or len(after) != len(group.resolved_regexes), now_ms):
            _start_resolution(core, group.group_id, list(after), now_ms, may_describe)
    return change


def _is_due(core: ConsumerGroupCore, group: ConsumerGroup, is_new: bool, now_ms: int) -> bool:
    if core.context.timers.is_scheduled((_TIMER, group.group_id)):
        return False
    last = next(iter(group.resolved_regexes.values()), None)
    if last is None:
        return True
    since_ms = now_ms - last.resolved_at_ms
    if 0 <= since_ms <= RESOLVE_INTERVAL_MIN_MS:
        return False
    interval_ms = core.config(group.group_id).group_consumer_regex_refresh_interval_ms
    return is_new or group.resolved_topics_created != core.topics_created or not 0 <= since_ms <= interval_ms


def _start_resolution(
    core: ConsumerGroupCore,
    group_id: str,
    regexes: Collection[str],
    now_ms: int,
    may_describe: Callable[[str], bool] | None,
) -> None:
    topics_created = core.topics_created
    version = core.context.metadata_offset()

    def start(_: int) -> Outcome[None]:
        _hold_back(core, group_id, _MATCHING_MS_MAX)
        core.context.steps.run(match())
        return Outcome()

    def match() -> Steps[None]:
        resolution = RegexResolution(regexes, list(core.context.image.topics), may_describe)
        yield from resolution.steps
        resolved = {
            regex: ResolvedRegex(topics=frozenset(topics), version=version, resolved_at_ms=now_ms)
            for regex, topics in resolution.found.items()
        }
        core.context.timers.schedule(
            (_TIMER, group_id), 0, lambda _: _resolution_outcome(core, group_id, resolved, topics_created)
        )

    core.context.timers.schedule((_TIMER, group_id), 0, start)


def _hold_back(core: ConsumerGroupCore, group_id: str, delay_ms: int) -> None:
    """Keep heartbeats from starting a resolution for this long."""
    core.context.timers.schedule((_TIMER, group_id), delay_ms, lambda _: Outcome())


def _resolution_outcome(
    core: ConsumerGroupCore, group_id: str, resolved: dict[str, ResolvedRegex], topics_created: int
) -> Outcome[None]:
    """Return the outcome that stores the regexes' topics and bumps the group epoch if they changed.

    The group may have changed or been deleted since matching began.
    """
    group = core.groups.get(group_id)
    if not isinstance(group, ConsumerGroup):
        return Outcome()
    made: list[CoordinatorRecord] = []
    after = group.subscriptions.copy()
    bump = False
    for regex, result in resolved.items():
        if regex not in group.subscriptions.regexes:
            continue
        before = group.resolved_regexes.get(regex, _UNRESOLVED)
        if before.topics != result.topics:
            bump = True
            after.count_regex_topics(before.topics, result.topics)
        made.append(
            records.regex_record(group_id, regex, result.topics, result.version, result.resolved_at_ms)
        )
    metadata_hash = core.topics.metadata_hash(after.topics)
    epoch = group.group_epoch
    if bump or metadata_hash != group.metadata_hash:
        epoch += 1
        made.append(records.group_epoch_record(group_id, epoch, metadata_hash))
        _log.debug(
            "group %r: epoch %d, the topics that match its regular expressions changed", group_id, epoch
        )

    def appended(error: ApiError | None) -> None:
        current = core.groups.get(group_id)
        if error is None and isinstance(current, ConsumerGroup):
            current.resolved_topics_created = topics_created
        elif error is not None and not is_passing(error.code):
            # The same records would fail again, so a later heartbeat matches the regexes afresh.
            _hold_back(core, group_id, RESOLVE_INTERVAL_MIN_MS)

    return Outcome(records=made, appended=appended)
