"""The *ledger* of a test run: what each input record caused in each output topic or server.

Such a destination is a *sink*, and what a record causes there is an *effect*. The *baseline* is a run without
a fault. The ledger only states facts, and the checks in `properties` judge them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import cache, cached_property, partial
from typing import Final

from barnabas.exploration.judging import letters
from barnabas.exploration.judging.entries import Disturbance, GroupEntry, ServiceEntry, TopicEntry
from barnabas.exploration.judging.linking import link
from barnabas.exploration.judging.outcome_entry import OutcomeEntry
from barnabas.exploration.judging.roles import Roles
from barnabas.exploration.judging.rows import Row, has_records, rows_of
from barnabas.exploration.observing.history import NO_GROUP, History, Record
from barnabas.exploration.planning.fault import PROGRESS_KINDS, Fault
from barnabas.testing.events import Event, Kind

_JOIN_MS: Final = 2_000
"""How long a JoinGroup must go without a response before the client counts as blocked by the broker.

If the client leaves its group sooner, the wait for the response is assumed not to be why it left.
"""

_SESSION_MS_MIN: Final = 6_000
"""A group join that takes longer than this is assumed to have waited for a member's session timeout.

A shorter one may only have waited for another member's next heartbeat.
"""
_WAITING_MS: Final = 4_000


@dataclass(frozen=True, kw_only=True)
class Account:
    """What the service wrote in one run to one destination (`sink`): an output topic or a server.

    A server is a database or an HTTP server.

    Attributes:
        groups: the consumer groups whose input causes these writes.
        has_commits: all those groups commit offsets, so commits can be compared with the writes.
        rows: one `Row` for each input record. If `has_commits` is False, one for each record that the
            producer tried to send instead.
        effects: the stored batches, or the calls to which the server responded.
        failures: the refused batches, or the failed calls.
        holds: the batches or calls that a fault delayed.
    """

    sink: str
    is_calls: bool
    groups: frozenset[str]
    has_commits: bool
    rows: Sequence[Row]
    effects: Sequence[Event]
    failures: Sequence[Event]
    holds: Sequence[Event]

    @cached_property
    def count(self) -> int:
        return len(self.effects) if self.is_calls else sum(batch.count for batch in self.effects)

    @cached_property
    def consumed(self) -> list[tuple[Row, Event]]:
        """The input records that were delivered and committed, each with its commit, in commit order."""
        pairs = [(row, row.commit) for row in self.rows if row.commit and row.is_consumed]
        return sorted(pairs, key=lambda pair: (pair[1].number, pair[0].record.offset))

    @property
    def consumed_count(self) -> int:
        return sum(row.count for row, _ in self.consumed)


class Ledger:
    """What one run of a test read, committed and wrote on one broker or cluster.

    Args:
        base: the ledger of the baseline, which is a run without a fault. None if this is the baseline.

    Attributes:
        hit: the event for the first request, database call or HTTP call that the fault affected.
        topic, group: functions that summarise what happened to a topic or group, given its name.
        history, fault: the run's raw events and its injected fault, for planning faults and writing reports.
            The checks in the `properties` package must not read these two attributes.
    """

    def __init__(
        self, history: History, roles: Roles, fault: Fault, base: Ledger | None, *, has_failed: bool = False
    ) -> None:
        self.history, self.roles, self.fault, self.has_failed = history, roles, fault, has_failed
        self.base: Ledger = base or self
        self.hit = history.first("fault") if fault.is_injected else None
        self.disturbance = Disturbance.of(fault, PROGRESS_KINDS.get(fault.kind, fault.kind))
        self.topic = cache(lambda name: TopicEntry(history, name, is_table=roles.is_table(name)))
        self.group = cache(partial(GroupEntry, history))
        self.service = ServiceEntry(history)
        self.outcome = OutcomeEntry(history, self.base.history, roles)

    def _rows(self, groups: Collection[str], but: str = "") -> list[Row]:
        rows = []
        for topic in self.roles.topics_of(groups):
            if topic != but:
                rows += rows_of(self.history, topic, self.roles.readers[topic].intersection(groups))
        return sorted(rows, key=lambda row: row.record.event.number)

    @cached_property
    def rows(self) -> dict[str, list[Row]]:
        """The input records of each of the service's groups, with their deliveries and commits."""
        return {group: self._rows([group]) for group in self.roles.groups}

    @cached_property
    def committers(self) -> list[str]:
        """The service's consumer groups that commit offsets in the run without a fault."""
        return [group for group in self.roles.groups if self.base.group(group).is_committer]

    @cached_property
    def inputs(self) -> list[Row]:
        """The input records that the service did not write itself, each with the commit that covers it."""
        rows = self._rows(self.committers or self.roles.groups)
        return [row for row in rows if not self.roles.outputs.get(row.record.event.topic)]

    @cached_property
    def input_keys(self) -> set[str]:
        return {row.record.key for row in self.inputs} - {""}

    @cached_property
    def outputs(self) -> list[Account]:
        """What the service wrote to each output topic, with one `Account` per topic.

        The topics are in the same order in every run of a test, so that two runs' lists can be paired.
        """
        return [self._topic_account(topic) for topic in self.roles.outputs]

    @cached_property
    def accounts(self) -> list[Account]:
        """The service's writes: one `Account` for each output topic, and then one for each server it called.

        A server is a database or an HTTP server. Its calls are used to choose where to inject faults.
        """
        return [*self.outputs, *map(self._call_account, self.roles.targets)]

    def beside_base(self) -> list[tuple[Account, Account]]:
        return list(zip(self.outputs, self.base.outputs, strict=True))

    def _has_commits(self, groups: frozenset[str]) -> bool:
        return bool(groups) and groups.issubset(self.base.history.committers)

    def _topic_account(self, topic: str) -> Account:
        history, groups = self.history, self.roles.outputs[topic]
        attempts = [*history.records.get(topic, ()), *history.refusals.get(topic, ())]
        attempts.sort(key=lambda record: record.event.number)
        if self._has_commits(groups):
            rows = self._rows(groups, but=topic)
            if self._can_link(topic):
                link(rows, attempts, self.base._rows(groups, but=topic), self.base.history.records[topic])
        else:
            rows = _sent_rows(attempts)
        return Account(
            sink=topic,
            is_calls=False,
            groups=groups,
            has_commits=self._has_commits(groups),
            rows=rows,
            effects=[batch for batch in history.end.batches if batch.topic == topic],
            failures=history.on_topic(topic, "refused"),
            holds=history.on_topic(topic, "held"),
        )

    def _can_link(self, output: str) -> bool:
        """Whether the records of the topic `output` can be matched by key to the input that caused them.

        For that, every key in the topic, and in the intermediate topics that feed it, must be the key of an
        input record.
        """
        base, sources = self.base.history, self.roles.topics_of(self.roles.outputs[output])
        keys = set[str]()
        for topic in sources:
            if topic in self.roles.inputs:
                if not (has_records(self.history, topic) and has_records(base, topic)):
                    return False
                keys.update(record.key for record in base.records[topic] if record.key)
        for topic in (output, *(source for source in sources if source not in self.roles.inputs)):
            if topic not in base.records or any(record.key not in keys for record in base.records[topic]):
                return False
        return output in self.history.records or not self.history.end.visible[output]

    def _work_calls(self, target: str, *kinds: Kind) -> list[Event]:
        return [call for call in self.history.of(*kinds) if call.target == target and call.sequence]

    def _call_account(self, target: str) -> Account:
        groups, answered = self.roles.targets[target], self._work_calls(target, "called", "call unanswered")
        return Account(
            sink=target,
            is_calls=True,
            groups=groups,
            has_commits=self._has_commits(groups),
            rows=self._rows(groups),
            effects=answered,
            failures=self._work_calls(target, "call failed"),
            holds=self._work_calls(target, "call held"),
        )

    def input_count(self, groups: Collection[str]) -> int:
        return sum(self.history.end.received[topic] for topic in self.roles.topics_of(groups))

    def is_unread(self, groups: Collection[str]) -> bool:
        """Whether the groups received fewer records than in the run without a fault."""
        received, expected = self.history.end.received, self.base.history.end.received
        return any(received[topic] < expected[topic] for topic in self.roles.topics_of(groups))

    def is_finished(self, groups: Collection[str], before: Event | None = None) -> bool:
        """Whether consumer groups have finished their input.

        They must have received as many records as in the run without a fault, and committed all of them. If
        `before` is given, the commits must precede that event.
        """
        rows = [row for group in groups for row in self.rows.get(group, ()) if row.deliveries]
        end = before.number if before else len(self.history.events)
        return (
            bool(rows)
            and all(row.commit and row.commit.number < end for row in rows)
            and not self.is_unread(groups)
        )

    def has_fixed_ratio(self, account: Account) -> bool:
        """Whether each input record seems to cause the same number of records in an output topic.

        That is assumed if, without a fault, the output count is a multiple of the input count. It does not
        normally hold for a service that aggregates.
        """
        inputs = self.base.input_count(account.groups)
        is_stream = not (account.is_calls or self.roles.is_table(account.sink))
        return is_stream and inputs > 0 and self.base.topic(account.sink).count % inputs == 0

    def changed_records(self, topic: str) -> list[Record]:
        usual = {record.value for record in self.base.topic(topic).records}
        return [record for record in self.topic(topic).records if record.value not in usual]

    def _counts(self) -> Counter[str]:
        topics = (topic for topic in self.history.end.visible if topic not in self.roles.internal)
        return Counter({topic: self.topic(topic).count for topic in topics})

    @cached_property
    def surplus(self) -> dict[str, int]:
        """For each topic that has more records than in the run without a fault, how many more."""
        return dict(self._counts() - self.base._counts())

    @cached_property
    def missing(self) -> dict[str, int]:
        return dict(self.base._counts() - self._counts())

    @cached_property
    def dead_letters(self) -> dict[str, list[str]]:
        return letters.dead_letters(self)

    @cached_property
    def detours(self) -> set[str]:
        return letters.detours(self)

    def may_be_diverted(self, account: Account) -> bool:
        """Whether missing output may have gone elsewhere, such as to a retry topic or an error table."""
        if self.detours - {account.sink}:
            return True
        if self.redelivery or not account.failures:
            return False
        if any(found.changed or (found.new and found.norm.is_written) for found in self.outcome.differences):
            return True
        is_unseen = self.outcome.unreadable or not self.history.readings.sources
        return bool(is_unseen) and any(
            call.number > account.failures[0].number for call in self.service.calls
        )

    @cached_property
    def has_all_effects(self) -> bool:
        """Whether the service has output that Barnabas can observe, and none of that output is missing.

        Output is Kafka records, table rows or HTTP requests.
        """
        if self.missing or self.outcome.doubt or any(found.lacking for found in self.outcome.differences):
            return False
        return bool(self.outputs or self.outcome.written)

    @cached_property
    def has_difference(self) -> bool:
        """Whether this run's result differs from that of the run without a fault.

        It does if the service received fewer input records, if a topic has more or fewer records, or if table
        rows or HTTP requests differ.
        """
        return bool(
            self.surplus or self.missing or self.outcome.differences or self.is_unread(self.roles.groups)
        )

    @cached_property
    def redelivery(self) -> Event | None:
        """The first fetch response after the fault that delivered input records for a second time.

        None if there is none, or if the run without a fault has at least as many redelivered records.
        """
        inputs = {*self.roles.inputs, *self.roles.unsure}
        own = [sent for sent in self.base.history.redeliveries if sent.topic in inputs]
        again = [sent for sent in self.history.redeliveries if sent.topic in inputs]
        if sum(sent.count for sent in again) <= sum(sent.count for sent in own):
            return None
        later = [sent for sent in again if not self.hit or sent.number > self.hit.number]
        return min(later, key=lambda sent: sent.number, default=None)

    def is_replay(self, keys: Collection[str] = (), topic: str = "") -> bool:
        """Whether the service wrote duplicate output because it processed finished input a second time.

        An input record is finished if its offset was committed before the fault hit, or before the service
        exited. Duplicates from a retry of unfinished input do not count.

        Faults that add or change input records are a special case. Under such a fault, all duplicates count,
        unless the broker refused an offset commit after the fault hit.

        Args:
            keys: the record keys of the duplicates. If each is also the key of an input record, only the
                input records with those keys are considered.
            topic: the output topic that has the duplicates, or "" if they are table rows or HTTP requests.
        """
        if (self.service.backlog or self.fault.spec.changes_input) and not self.after_hit("commit refused"):
            return True
        is_linked = bool(keys) and self.input_keys.issuperset(keys)
        rows = [row for row in self.inputs if row.record.key in keys or not is_linked]
        repeats = [(row.commit, row.deliveries[-1]) for row in rows if row.deliveries and self.redelivery]
        last_commits = {row.record.key: row.commit for row in rows if is_linked}
        usual, now = self.base.topic(topic).records, self.topic(topic).records
        due, end = Counter(record.key for record in usual), self.base.last_commit(self.committers)
        commits_last = usual and end and usual[-1].event.number < end.number  # an outbox does not
        for key, _, _, batch in now if commits_last else ():
            if (commit := last_commits.get(key)) and batch.number < commit.number:
                due[key] -= 1
            elif due[key] <= 0:  # all its output came before the commit
                repeats.append((commit, batch))
        return any(
            commit and self.effective_at(commit) < trouble.number < again.number
            for trouble in ([self.hit, *self.after_hit("fault", "exited")] if self.hit else ())
            if not now or trouble.number < now[-1].event.number
            for commit, again in repeats
        )

    def after_hit(self, *kinds: Kind) -> list[Event]:
        return [event for event in self.history.of(*kinds) if not self.hit or event.number > self.hit.number]

    def effective_at(self, commit: Event) -> int:
        """Return the position in the run's history at which an offset commit took effect.

        That is the commit's own event number or, for a transactional commit, that of the transaction's end.
        """
        return self.history.end.effective_at.get(commit.number, commit.number)

    def last_commit(self, groups: Collection[str]) -> Event | None:
        topics = self.roles.topics_of(groups)
        commits = reversed(self.history.end.commits)
        return next((commit for commit in commits if commit.group in groups and commit.topic in topics), None)

    def departure(self, group: str) -> Event | None:
        """Return the event at which a member left a group after the fault hit.

        Return None if no member left after the fault, or if a member joined after the last one left.
        """
        last = self.history.last_move(group)
        return last if last and last.kind == "left" and self.hit and last.number > self.hit.number else None

    @cached_property
    def waiting_group(self) -> str | None:
        """A consumer group whose rebalance was blocked until the test ended or almost ended, or None.

        This happens when a client comes back with a new member id. The broker then delays its JoinGroup until
        the old member's session times out, which can take longer than the test waits.
        """
        joins = {event.group: event for event in self.after_hit("request") if event.api == "JoinGroup"}
        end_ms = (self.service.test_end or self.history.events[-1]).time_ms if joins else 0
        for group, join in joins.items():
            later = [event for event in self.history.events[join.number + 1 :] if event.group in (group, "")]
            sync = next((event for event in later if event.api == "SyncGroup"), None)
            if sync:
                if sync.time_ms - join.time_ms > _SESSION_MS_MIN and end_ms - sync.time_ms < _SESSION_MS_MIN:
                    return group
                continue
            stop = next(
                (one for one in later if one.kind in ("left", "ended") or one.api == "JoinGroup"), None
            )
            if stop and stop.time_ms - join.time_ms > _JOIN_MS:
                return group
        return None

    @cached_property
    def test_gave_up(self) -> bool:
        """Whether the test failed and ended while the service was still working, as after a short timeout."""
        end, finish = self.service.test_end, self.last_commit(self.roles.groups)
        if not (end and self.has_failed):
            return False
        # A test that waits for a number of effects ends at a repeated one, before the service is done.
        for account, expected in self.beside_base():
            seen = sum(batch.count for batch in account.effects if batch.number < end.number)
            if seen >= expected.count and account.count > expected.count:
                return False
        calls = sum(call.number < end.number for call in self.service.calls)
        for found in self.outcome.differences:
            if found.norm.is_requests and (found.repeated or found.new) and calls >= found.norm.written_count:
                return False
        work = [call for call in self.service.calls if not finish or call.number < finish.number]
        work += (batch for account in self.outputs for batch in account.effects)
        if self.service.is_settled:
            work += (sent for topic in self.roles.readers for sent in self.topic(topic).deliveries)
        return any(event.number > end.number for event in work)

    @property
    def test_has_looked(self) -> bool:
        """Whether the test read Kafka after the fault. A consumer that was open before must wait a while."""
        hit, end = self.hit or self.history.events[0], self.service.test_end or self.history.events[-1]
        reads = [one for one in self.history.events[: end.number] if one.is_read]
        has_waited = end.time_ms - hit.time_ms > _WAITING_MS
        return any(one.number > hit.number or (one.api == "Fetch" and has_waited) for one in reads)

    def name(self, general: str) -> str:
        """Return the real name of a topic or group, given its run-independent name such as `orders-*`."""
        return self.history.names.get(general) or self.base.history.names.get(general, general)

    def group_text(self, group: str) -> str:
        return "A consumer" if group == NO_GROUP else f"Group {self.name(group)}"

    def partition_text(self, event: Event) -> str:
        return f"{self.name(event.topic)}-{event.partition}"

    def commit_text(self, commit: Event) -> str:
        return (
            f"{self.group_text(commit.group)} committed {self.partition_text(commit)} up to {commit.offset}"
        )

    def record_text(self, record: Record) -> str:
        where = f"{self.partition_text(record.event)} at {record.offset}"
        return f"key {record.key} ({where})" if record.key else where

    def effect_text(self, account: Account, row: Row | None) -> str:
        """Return the words with which a report refers to the output of the input record `row`.

        An example is "the record of invoices for key 7 (...)". Without `row`, it is "a record of invoices".
        """
        what = f"call to {account.sink}" if account.is_calls else f"record of {self.name(account.sink)}"
        return f"the {what} for {self.record_text(row.record)}" if row else f"a {what}"


def _sent_rows(attempts: Sequence[Record]) -> list[Row]:
    """Return one `Row` for each record that a producer tried to send, given its stored and refused attempts.

    After the broker refuses a record, the next attempt with the same key and value counts as its retry, and
    goes into the same `Row`.
    """
    rows: list[Row] = []
    pending: dict[tuple[str, str], Row] = {}
    for record in attempts:
        row = pending.pop((record.key, record.value), None)
        if row is None:
            rows.append(row := Row(record, due=1))
        if record.event.kind == "refused":
            row.failures.append(record)
            pending[record.key, record.value] = row
        else:
            row.effects.append(record)
    return rows
