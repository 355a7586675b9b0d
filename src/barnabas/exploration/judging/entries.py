"""Summaries of one test run for the checks: by topic, by consumer group, of the service and of the fault."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, auto

from barnabas.exploration.judging.rows import has_records
from barnabas.exploration.observing.history import History, Record
from barnabas.exploration.planning.fault import Fault
from barnabas.testing.events import OLD_TIMESTAMPS, Event
from barnabas.testing.kinds import AddAborted, OddInput, Restart


class Nature(Enum):
    """What the application notices of a fault.

    With RETRIED it notices nothing, because the Kafka client retries the request. With the other values it
    sees a delay, an error, or unusual input such as a tombstone.
    """

    RETRIED = auto()
    DELAY = auto()
    ERROR = auto()
    INPUT = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class Disturbance:
    """A summary of a run's injected fault, for the checks that look for loss, duplicates and so on.

    Attributes:
        label: the fault's name, such as "poison". If the service mishandles the input that the fault added,
            the bug is reported under this name.
        unusual: the phrase that a report uses for the unusual input that the fault causes, such as "a
            tombstone". Empty if the fault causes no unusual input.
    """

    nature: Nature
    topic: str
    label: str
    unusual: str
    aborts_input: bool
    restarts_broker: bool

    @classmethod
    def of(cls, fault: Fault, label: str) -> Disturbance:
        spec, nature = fault.spec, Nature.ERROR
        if spec.is_retried:
            nature = Nature.RETRIED
        elif spec.changes_input:
            nature = Nature.INPUT
        elif spec.only_delays:
            nature = Nature.DELAY
        return cls(
            nature=nature,
            topic=fault.topic,
            label=label,
            unusual=spec.unusual if issubclass(spec, OddInput) else "",
            aborts_input=spec is AddAborted,
            restarts_broker=spec is Restart,
        )


class TopicEntry:
    """What was written to one topic and read from it in one run.

    Args:
        is_table: the user gave the topic the role `table_topic`, so only the last record of each key matters.
            `records` and `count` then cover only those last records.

    Attributes:
        count: how many records clients produced, not counting aborted ones.
        batches: the batches that clients produced, without aborted ones.
        updates: like `records`, but if `is_table` is set, it also has the earlier records of each key.
        stored: all stored batches, including aborted ones and the retries of idempotent producers.
        is_itemised: True if the run recorded each of the topic's records with its offset. Otherwise it may
            have recorded only how many there were.
        is_joined_first: True if a consumer group was assigned the topic while the topic was empty. Such a
            group gets every record, even with auto.offset.reset=latest. So the run cannot show whether the
            group uses that setting.
    """

    def __init__(self, history: History, name: str, *, is_table: bool = False) -> None:
        self.is_known = name in history.names
        self.count = history.end.visible[name]
        self.records: Sequence[Record] = history.records.get(name, [])
        self.updates = self.records
        if is_table and self.updates:
            latest = {record.key: record for record in self.updates}
            self.records, self.count = list(latest.values()), len(latest)
        self.batches = [batch for batch in history.end.batches if batch.topic == name]
        self.seeded = history.on_topic(name, "seeded")
        self.stored = history.on_topic(name, "stored")
        self.has_old_timestamps = any(batch.detail == OLD_TIMESTAMPS for batch in self.stored)
        self.refusals = history.on_topic(name, "refused")
        self.inserted = history.on_topic(name, "inserted")
        self.assignments = history.on_topic(name, "assigned")
        self.deliveries = history.on_topic(name, "delivered")
        self.redeliveries = [sent for sent in self.deliveries if sent in history.redeliveries]
        self.seeks = history.on_topic(name, "sought")
        self.readers = history.groups_by_topic.get(name, set())
        self.is_itemised = has_records(history, name)
        self.is_joined_first = history.joins_first(name)


class GroupEntry:
    """What one consumer group did in a run.

    Attributes:
        commits: the offset commits that took effect.
        accepted_commits: all offset commits that the broker accepted, even in transactions that later
            aborted.
        moves: an event for each time that a member joined or left.
        lag: after the test's body, exploration waits for the service to catch up. If it gave up while this
            group still had lag, this is the event that says so. Otherwise None.
    """

    def __init__(self, history: History, name: str) -> None:
        def own(events: Sequence[Event]) -> list[Event]:
            return [event for event in events if event.group == name]

        self.commits = own(history.end.commits)
        self.accepted_commits = own(history.of("committed"))
        self.is_committer = name in history.committers
        self.moves = own(history.of("joined", "left"))
        self.has_left = bool(self.moves) and self.moves[-1].kind == "left"
        self.lag = next(iter(own(history.of("stalled", "still working"))), None)


class ServiceEntry:
    """What happened to the service under test in one run: its starts, exits, calls and failures.

    Attributes:
        calls: the service's database and HTTP calls, except background calls such as health checks. The calls
            show that the service was active. They do not show what it stored.
        failures: each Kafka send, database call or HTTP call that the service saw fail.
        end_ms: the latest time at which the service may have been running.
        is_awaited: True if the service kept running after the test's body, and exploration waited for it to
            consume its input.
        unsettled: the event that says that exploration gave up this wait while the service still had lag.
            None if exploration did not give up.
        lifted: the event that marks the end of a fault that kept rejecting the service's writes, or None.
        backlog: the event that marks the start of the extra input that a fault wrote after the test's body,
            or None.
        failed_replica: an event that says why a fault could not run a second instance of the service.
        lacks_server: a proxy between the service and a database or HTTP server could not reach that server.
    """

    def __init__(self, history: History) -> None:
        self.starts, self.exits = history.of("started"), history.of("exited")
        self.calls = [call for call in history.of("called", "call unanswered") if call.sequence]
        self.failed_calls, self.lost_responses = history.of("call failed"), history.of("call unanswered")
        self.refusals, self.refused_commits = history.of("refused"), history.of("commit refused")
        self.failures = history.of("refused", "call failed", "call unanswered")
        self.transaction_steps = [event for event in history.events if event.transaction]
        self.test_end = history.first("test ended")
        self.end_ms = max((event.time_ms for event in history.of("ended")), default=0)
        self.is_awaited = bool(history.of("settled", "stalled", "still working"))
        last_readings = [reading for reading in history.of("reading") if reading.moment == "after"]
        if last_readings and not self.is_awaited:
            self.end_ms = last_readings[0].time_ms
        self.unsettled = history.first("stalled", "still working")
        self.is_settled = self.is_awaited and not self.unsettled
        self.lifted, self.backlog = history.first("lifted"), history.first("backlog")
        self.failed_replica = history.first("no replica")
        self.makes_calls = bool(history.of("called"))
        self.lacks_server = bool(history.of("unreachable"))
