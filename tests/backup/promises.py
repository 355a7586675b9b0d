"""Judges a restored broker's history by its logs and by the clients' own reports.

A record is promised if its producer got an acknowledgement after the restore or, in a transaction, a
successful commit. It must be stored once, reach each group, be copied once by each copier, and decode as it
was written. An error that a client reported excuses nothing, with one exception: a record may fail to decode
if its serializer cached the id of a schema that the backup lacks.
"""

import re
from collections import Counter, defaultdict
from dataclasses import dataclass
from typing import NamedTuple

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.schema_registry.error import SchemaRegistryError

from barnabas.protocol.record_batch import iter_batches, parse_records
from tests.backup.applications import ORDERS, PARTITIONS
from tests.backup.payments import CONTEXT, PAYMENTS, payment_of, text_of

COMMIT_MARKER_KEY = b"\0\0\0\1"


class Stored(NamedTuple):
    partition: int
    offset: int
    value: bytes


class Violation(NamedTuple):
    """`who` is a client or a group."""

    kind: str
    who: str
    detail: str


def committed_records(wire):
    """Return key -> its copies in the logs, without those of aborted and open transactions."""
    copies = defaultdict(list)
    for topic, count in PARTITIONS.items():
        for partition in range(count):
            for record in _committed_in(wire, topic, partition):
                copies[bytes(record.key).decode()].append(
                    Stored(partition, record.offset, bytes(record.value))
                )
    return dict(copies)


def copies_in(wire, target):
    """Count the committed records of a copier's target topic by value, which is the original's key."""
    return Counter(
        bytes(record.value).decode()
        for partition in range(PARTITIONS[ORDERS])
        for record in _committed_in(wire, target, partition)
    )


def _committed_in(wire, topic, partition):
    undecided, offset, end_offset = defaultdict(list), 0, wire.end_offset(topic, partition)
    while offset < end_offset:
        fetched = wire.fetch(topic, offset, partition=partition)
        assert fetched.records, fetched
        data = bytes(fetched.records)
        for position, header in iter_batches(data, allow_partial_tail=True):
            records, offset = parse_records(data, position, header), header.next_offset
            if header.is_control:
                decided = undecided.pop(header.producer_id, [])
                if records[0].key == COMMIT_MARKER_KEY:
                    yield from decided
            elif header.is_transactional:
                undecided[header.producer_id] += records
            else:
                yield from records


def client_of(key):
    return key.partition(":")[0]


@dataclass(frozen=True, slots=True, kw_only=True)
class Promises:
    """The promises since `restored_at`. Times are monotonic."""

    ledger: object
    backed_up_at: float
    restored_at: float

    def promised(self):
        return {
            key: sent for key, sent in self.ledger.sent.items() if sent.is_promised_since(self.restored_at)
        }

    def undelivered(self, groups, stored):
        """Return group -> the promised keys that are stored, but have not reached it.

        Args:
            groups: group -> its topic.
        """
        keys = defaultdict(list)
        for key, sent in self.promised().items():
            if key in stored:
                keys[sent.topic].append(key)
        missing = {}
        for group, topic in groups.items():
            read, undecodable = self.ledger.read[group], self.ledger.undecodable[group]
            if lacking := [key for key in keys[topic] if key not in read and key not in undecodable]:
                missing[group] = lacking
        return missing

    def violations(self, groups, stored, registry_url):
        yield from self._storage(stored)
        yield from self._transactions(stored)
        for group, keys in self.undelivered(groups, stored).items():
            for key in keys:
                copy = stored[key][0]
                yield Violation("skipped", group, f"{key} at {copy.partition}@{copy.offset}")
        yield from self._values_read()
        yield from self._values_stored(stored, registry_url)

    def miscopied(self, copier, copies, stored):
        """Yield the violations of a copier whose target topic has `copies`."""
        for key, sent in self.promised().items():
            if sent.topic == ORDERS and key in stored and copies[key] != 1:
                detail = f"{key} at {sent.partition}@{sent.offset} has {copies[key]} copies"
                yield Violation("duplicated" if copies[key] else "skipped", copier, detail)

    def _storage(self, stored):
        for key, sent in self.promised().items():
            places = [(copy.partition, copy.offset) for copy in stored.get(key, ())]
            detail = f"{key}, acknowledged at {sent.partition}@{sent.offset}, is at {places}"
            if not places:
                yield Violation("dropped", client_of(key), detail)
            elif len(places) > 1:
                yield Violation("duplicated", client_of(key), detail)
            elif sent.offset >= 0 and places != [(sent.partition, sent.offset)]:
                yield Violation("misplaced", client_of(key), detail)

    def _transactions(self, stored):
        """Also those of earlier histories, which a later commit must not complete."""
        for transaction in self.ledger.transactions:
            visible = [key for key in transaction.keys if key in stored]
            if visible and transaction.requested != "commit":
                yield Violation("committed unasked", client_of(visible[0]), f"{visible}")
            elif visible and visible != transaction.keys:
                yield Violation("torn", client_of(visible[0]), f"{visible} of {transaction.keys}")

    def _values_read(self):
        for key, sent in self.promised().items():
            for group, read in self.ledger.read.items():
                for value in read.get(key, set()) - {self._written(key)}:
                    yield Violation("misread", group, f"{key}: {self._written(key)} as {value}")
            for group, errors in self.ledger.undecodable.items():
                if key in errors and not self._may_have_lost_schema(sent):
                    yield Violation("undecodable", group, f"{key}: {errors[key]}")

    def _values_stored(self, stored, registry_url):
        """Decode as a new consumer would, without cached schemas."""
        deserializer = AvroDeserializer(SchemaRegistryClient({"url": registry_url}))
        for key, sent in self.promised().items():
            for copy in stored.get(key, ()):
                try:
                    is_avro = sent.topic == PAYMENTS
                    value = text_of(deserializer(copy.value, CONTEXT)) if is_avro else copy.value.decode()
                except SchemaRegistryError as error:
                    if not self._may_have_lost_schema(sent):
                        yield Violation("undecodable", "a new consumer", f"{key}: {error}")
                    continue
                if value != self._written(key):
                    yield Violation("misread", "a new consumer", f"{key}: {self._written(key)} as {value}")

    def _written(self, key):
        return text_of(payment_of(key)) if self.ledger.sent[key].topic == PAYMENTS else key

    def _may_have_lost_schema(self, sent):
        return self.backed_up_at < sent.application_added_at and sent.client_started_at < self.restored_at


def summary_of(violations):
    """Return a line for each kind of violation and client or group, with its first example."""
    details = defaultdict(list)
    for violation in violations:
        details[violation.kind, violation.who].append(violation.detail)
    return "\n".join(f"{kind}: {who}: {len(all_)} like {all_[0]}" for (kind, who), all_ in details.items())


def error_table(ledger, since):
    """Return a line for each error that an application saw, with numbers replaced by N."""
    counts = Counter(
        (application.name, kind, re.sub(r"\d+", "N", message.replace(application.name, "CLIENT")))
        for at, application, kind, message in ledger.errors
        if at >= since
    )
    return "\n".join(f"{count:4} {' | '.join(row)}" for row, count in sorted(counts.items()))
