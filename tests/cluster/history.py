"""The results that clients received during a run with faults, checked against the replicas' final logs.

A record's value is `writer:number`. Each writer counts up, so values are unique and show their order.
"""

import time
from collections import defaultdict
from dataclasses import dataclass, field
from itertools import islice, pairwise
from typing import NamedTuple

from barnabas.protocol.control_records import ControlType, parse_control_type
from barnabas.protocol.record_batch import iter_batches, parse_records

TOPIC, TIERED_TOPIC, APPEND_TIME_TOPIC = "checked", "tiered", "append-time"
PARTITIONS = 3
ASSIGNMENT = ((1, 2, 3), (2, 3, 1), (3, 1, 2))
CHECKED = [
    (topic, number) for topic in (TOPIC, TIERED_TOPIC, APPEND_TIME_TOPIC) for number in range(PARTITIONS)
]
"""A record's `partition` is a position in this list. A run may leave out all but the first topic."""
BATCHES_KAFKA_REMEMBERS = 5


class ViolationError(AssertionError):
    """The cluster broke a guarantee."""


@dataclass
class Transaction:
    """One transaction of a client. `committed` is None while a commit was requested but not confirmed."""

    values: list = field(default_factory=list)
    group: str | None = None
    committed: bool | None = False


class Refusal(NamedTuple):
    """An OUT_OF_ORDER_SEQUENCE_NUMBER that a librdkafka producer received."""

    partition: int
    producer_id: int
    epoch: int
    base_sequence: int


class Sent(NamedTuple):
    """A batch as it left a producer."""

    partition: int
    producer_id: int
    epoch: int
    base_sequence: int
    values: tuple


class Deliveries:
    """Collects the records reported as failed although no outage lasted their whole delivery timeout.

    Attributes:
        failures: (partition, value).
    """

    def __init__(self, now_s=time.monotonic):
        self.failures = set()
        self._now_s = now_s
        self._last_success_s = defaultdict(now_s)
        self._outages = defaultdict(list)

    def succeeded(self, partition):
        now_s, before_s = self._now_s(), self._last_success_s[partition]
        self._last_success_s[partition] = now_s
        if now_s - before_s > 1:
            self._outages[partition].append((before_s, now_s))

    def failed(self, partition, value, timeout_s):
        now_s = self._now_s()
        outages = [*self._outages[partition], (self._last_success_s[partition], now_s)]
        if not any(end_s - start_s >= timeout_s > now_s - end_s for start_s, end_s in outages):
            self.failures.add((partition, value))


@dataclass
class History:
    """What the clients observed. Records are (partition, offset, value).

    Attributes:
        read, read_committed: what consumers received in each isolation level.
        groups: those whose one offset commit was acknowledged or read back.
        refusals: those that made a producer bump its epoch.
        forgotten: retries of timed-out batches that a restarted Apache Kafka broker refused.
        stopped_writers: the producers that such a refusal stopped, which fail all their pending records.
        sent: in order, every batch of the producers that put new records under sequences that they have used.
        reported_offsets: index in `sent` -> the base offset in its response, or -1 for a refused sequence.
        as_retries: after `check`, the sent records that Apache Kafka acknowledges without appending them.
        mistaken: those of them that were acknowledged and are not stored.
        excused: after `check`, the duplicates that Apache Kafka would have stored too.
        syncs_appends: the topic had `flush.messages=1`.
    """

    syncs_appends: bool = False
    acknowledged: set = field(default_factory=set)
    read: set = field(default_factory=set)
    read_committed: set = field(default_factory=set)
    transactions: list = field(default_factory=list)
    groups: set = field(default_factory=set)
    refusals: set = field(default_factory=set)
    forgotten: set = field(default_factory=set)
    sent: list = field(default_factory=list)
    reported_offsets: dict = field(default_factory=dict)
    as_retries: set = field(default_factory=set)
    mistaken: set = field(default_factory=set)
    excused: set = field(default_factory=set)
    deliveries: Deliveries = field(default_factory=Deliveries)
    stopped_writers: set = field(default_factory=set)

    def check(self, replicas, has_offset):
        """Return the committed records, or raise ViolationError if the logs contradict this history.

        Args:
            replicas: (topic, partition) -> the log of each replica, for internal topics too.
            has_offset: whether a group has a committed offset now.
        """
        _none("replicas differ", [name for name, logs in replicas.items() if len(set(logs)) > 1])
        batch_of, committed = {}, set()
        for partition, name in enumerate(CHECKED):
            if name[0] == TOPIC or name in replicas:
                _scan(partition, replicas[name][0], batch_of, committed)
        stored = set(batch_of)
        # librdkafka reports no offset for a batch that the acknowledgement of a later one implies.
        lost = self.acknowledged - stored - {(p, None, value) for p, _, value in stored}
        self.as_retries = set(self._taken_for_retries(batch_of))
        self.mistaken = lost & self.as_retries
        _none("acknowledged but lost", lost - self.mistaken)
        _none("read but never replicated", self.read - stored)
        _none("read but not committed", self.read_committed - committed)
        failed = {
            one for one in self.deliveries.failures if one[1].split(b":")[0] not in self.stopped_writers
        }
        _none("stored but reported as failed", failed & {(p, value) for p, _, value in committed})
        self.excused = self._check_duplicates(batch_of)
        self._check_forgotten(batch_of)
        numbers = defaultdict(list)
        for partition, _, value in sorted(committed - self.excused):
            writer, number = value.split(b":")
            numbers[partition, writer].append(int(number))
        _none("reordered", [key for key, found in numbers.items() if found != sorted(found)])
        _none("offset commit lost", [group for group in sorted(self.groups) if not has_offset(group)])
        visible = {value for _, _, value in committed}
        for one in self.transactions:
            outcomes = {value in visible for value in one.values} | {
                one.committed,
                one.group and has_offset(one.group),
            }
            _none("transaction is not atomic or has the wrong outcome", [one] * ({True, False} <= outcomes))
        return committed

    def _taken_for_retries(self, batch_of):
        """Yield the sent records, at the offsets that Kafka reports, whose batch it takes for a retry.

        Kafka compares the epoch and the first and last sequence with those of the producer's last five
        batches, and not the records. A batch counts as stored from its first send that can have stored it,
        which excludes one that was refused, or appended at another offset by a deposed leader.
        """
        sends, values = defaultdict(list), defaultdict(list)
        for number, one in enumerate(self.sent):
            sends[one].append(number)
        for (partition, _, value), batch in sorted(batch_of.items()):
            header = batch.producer_id, batch.producer_epoch, batch.base_sequence
            values[partition, *header, batch.base_offset].append(value)
        stored = defaultdict(list)
        for (*header, offset), found in values.items():
            one = Sent(*header, (*found,))
            if storing := [n for n in sends[one] if self.reported_offsets.get(n, offset) == offset]:
                stored[one.partition, one.producer_id].append((storing[0], offset, one))
        for number, one in enumerate(self.sent):
            own = stored[one.partition, one.producer_id]
            earlier = (found for found in reversed(own) if found[0] < number)
            recent = list(islice(earlier, BATCHES_KAFKA_REMEMBERS))
            for _, offset, twin in recent:
                is_current = twin.epoch == recent[0][2].epoch
                if is_current and (twin[:4], len(twin.values)) == (one[:4], len(one.values)):
                    yield from ((one.partition, at, value) for at, value in enumerate(one.values, offset))

    def _check_forgotten(self, batch_of):
        """Check that each forgotten retry is a stored batch, but not the last: Kafka remembers that one."""
        stored = defaultdict(set)
        for record, batch in batch_of.items():
            stored[record[0], batch.producer_id, batch.producer_epoch].add(batch.base_sequence)
        _none(
            "a retry was refused without cause",
            (one for one in self.forgotten if one[3] not in sorted(stored[one[:3]])[:-1]),
        )

    def _check_duplicates(self, batch_of):
        """Return the duplicates that librdkafka resent in a new epoch; raise ViolationError for any other.

        After a refused sequence it bumps its epoch and resends all unconfirmed batches of all partitions,
        which no broker can deduplicate. Kafka refuses a batch that leaves a gap, but recognises the retry
        of a stored one, so only a bump that gaps alone have caused is an excuse.
        """
        next_sequence, copies = defaultdict(dict), defaultdict(list)
        for record, batch in sorted(batch_of.items()):
            next_sequence[record[0], batch.producer_id][batch.producer_epoch] = (
                batch.base_sequence + batch.next_offset - batch.base_offset
            )
            copies[record[2]].append(record)
        were_gaps = defaultdict(set)
        for one in self.refusals:
            by_epoch = next_sequence[one.partition, one.producer_id]
            is_known = any(epoch <= one.epoch for epoch in by_epoch)  # otherwise Kafka takes any sequence
            were_gaps[one.producer_id, one.epoch].add(
                is_known and one.base_sequence > by_epoch.get(one.epoch, 0)
            )

        def is_excused(earlier, later):
            first, second = batch_of[earlier], batch_of[later]
            bumped = range(first.producer_epoch, second.producer_epoch)
            return (
                (earlier[0], first.producer_id) == (later[0], second.producer_id)
                and bool(bumped)
                and all(were_gaps[first.producer_id, epoch] == {True} for epoch in bumped)
            )

        pairs = [pair for found in copies.values() for pair in pairwise(found)]
        _none("duplicated", [pair for pair in pairs if not is_excused(*pair)])
        return {later for _, later in pairs}


def equally_compacted(logs):
    """Return the replicas of a compacted topic without what compaction may have dropped from one of them.

    That is an aborted record, or one that a committed record supersedes. Markers and tombstones go only after
    `delete.retention.ms`, which no run lasts.
    """
    replicas = list(map(_compactable, logs))
    everywhere = set.intersection(*(set(records) for records, _ in replicas))
    return [
        tuple(one for one in records.items() if one[0] in everywhere or one[0] not in removable)
        for records, removable in replicas
    ]


def _compactable(log):
    """Return all that is stored of each record by offset, and the offsets that compaction may remove."""
    records, undecided, committed, removable = {}, defaultdict(list), [], set()
    for position, header in iter_batches(log):
        producer = header.producer_id, header.producer_epoch, header.is_transactional, header.is_control
        for record in parse_records(log, position, header):
            sequence = header.base_sequence + record.offset - header.base_offset
            content = record.timestamp, record.key, record.value, tuple(record.headers)
            records[record.offset] = header.partition_leader_epoch, producer, sequence, content
            if not header.is_control:
                pending = undecided[header.producer_id] if header.is_transactional else committed
                pending.append((record.offset, record.key))
            elif parse_control_type(record.key) is ControlType.COMMIT:
                committed += undecided.pop(header.producer_id, ())
            else:
                removable.update(offset for offset, _ in undecided.pop(header.producer_id, ()))
    latest = {key: offset for offset, key in sorted(committed)}
    return records, removable | {offset for offset, key in committed if latest[key] != offset}


def _scan(partition, log, batch_of, committed):
    undecided = defaultdict(set)
    for position, header in iter_batches(log):
        records = list(parse_records(log, position, header))
        if header.is_control:
            ended = undecided.pop(header.producer_id, ())
            committed.update(ended if parse_control_type(records[0].key) is ControlType.COMMIT else ())
            continue
        found = {(partition, record.offset, bytes(record.value)) for record in records}
        batch_of |= dict.fromkeys(found, header)
        (undecided[header.producer_id] if header.is_transactional else committed).update(found)
    _none("hanging transaction", undecided.items())


def _none(what, found):
    if found := list(found):
        raise ViolationError(f"{what}: {found[:5]} ({len(found)} in all)")
