"""The fix for each cause, with the call to make in the client library that the service uses."""

from __future__ import annotations

from typing import Final, NamedTuple

from barnabas.exploration.judging.properties.result import Basis, Verdict
from barnabas.exploration.observing.history import History, Record

CAUSES: Final = {
    "early_commit": "Commit an offset only after the output of its records is acknowledged.",
    "commit_ahead": "With several workers, commit only up to the first record that is not done.",
    "lost": "Check the result of each send, also of a dead letter. If a record is not stored, do not commit.",
    "dropped_on_retry": "Note a record as done only after its work has succeeded.",
    "reordered": "Give the records of one key to one worker, and finish each before the next.",
    "skipped": "Set auto.offset.reset=earliest, or commit the starting position before reading.",
    "never_returns": "A rebalance or an error ends a session, not the service. Join again in a loop.",
    "stuck": "After an error, reconnect and go on, or exit so that the service is restarted. Finish each "
    "poll within max.poll.interval.ms, and send a record that always fails to a dead letter topic.",
    "uncommitted": "Commit the offset of each partition in a batch, not only that of its last record.",
    "split_key": "Send each record with its key, and choose the partition by a hash of the key.",
    "resent": "A timeout does not mean that a send failed. Wait for the client's result, and leave retries "
    "to an idempotent producer.",
    "bypassed_transaction": "Send the offsets to the transaction, and turn off the consumer's own commits.",
    "visible_twice": "When partitions are revoked or a transaction aborts, drop the batch and rewind.",
    "last_offset": "Commit the offset of the next record: the last one plus 1.",
    "duplicates": "Turn on enable.idempotence against retries. Against redelivery, make the effect "
    "idempotent or use transactions. If duplicates are allowed, let the test allow them.",
    "replayed": "Commit finished work before a shutdown or a rebalance, and go on from exactly there. Or "
    "make the write idempotent.",
    "multiplied": "Handle each record once: empty a buffer after its write, and share the partitions through "
    "one group.",
    "redelivery": "Make each effect idempotent, and commit no input whose result is only in memory.",
    "expired_producer": "Give records current timestamps. These are over a day old, so the broker forgets "
    "their producer at a restart (producer.id.expiration.ms), and cannot recognise its retry.",
    "missing": "Use acks=all, keep the client's retries, and check the result of each send.",
    "failure": "Retry the operation, or restart the client, when it reports a retriable error.",
    "gaps": "Do not expect offsets to start at 0 or to be consecutive.",
    "aborted": "Set isolation.level=read_committed, and do not expect consecutive offsets.",
    "read_uncommitted": "Set isolation.level=read_committed.",
    "tombstones": "Handle a null value before decoding it.",
    "poison": "Catch the decoding error, and skip the record or send it to a dead letter topic.",
    "partitions": "Identify a record by its partition and offset, and expect order only within a partition.",
}
"""Each cause with its usual fix."""


class _Library(NamedTuple):
    """How a client library waits for a send, commits by hand, and begins at the first record."""

    name: str
    wait: str
    commit: str
    earliest: str = ""


_LIBRARIES: Final = {
    "confluent-kafka-python": _Library(
        "confluent-kafka",
        "call `producer.flush()`, and check the error that `on_delivery` got",
        "set `enable.auto.commit` to false, and call `consumer.commit(message)` last",
    ),
    "confluent-kafka-go": _Library(
        "confluent-kafka-go",
        "read the delivery channel of `Produce`, and check `TopicPartition.Error`",
        "set `enable.auto.commit` to false, and call `CommitMessage` last",
    ),
    "kafka-python": _Library(
        "kafka-python",
        "call `producer.send(...).get()`",
        "set `enable_auto_commit=False`, and call `consumer.commit()` last",
        'pass `auto_offset_reset="earliest"`',
    ),
    "apache-kafka-java": _Library(
        "the Java client or Spring",
        "call `send(...).get()`",
        "finish the work before `commitSync()`, or before the listener returns",
    ),
    "kgo": _Library(
        "franz-go",
        "check `ProduceSync(...).FirstErr()`",
        "pass `kgo.DisableAutoCommit()`, and call `CommitRecords` last",
        "pass `kgo.ConsumeResetOffset(kgo.NewOffset().AtStart())`",
    ),
    "sarama": _Library(
        "sarama",
        "check the error of `SyncProducer.SendMessage`",
        "call `session.MarkMessage` last",
        "set `Consumer.Offsets.Initial` to `sarama.OffsetOldest`",
    ),
    "kafkajs": _Library(
        "KafkaJS",
        "`await producer.send(...)`, and do not swallow its error",
        "finish the work before `eachMessage` returns",
        "subscribe with `fromBeginning: true`",
    ),
    "aiokafka": _Library(
        "aiokafka",
        "`await producer.send_and_wait(...)`",
        "set `enable_auto_commit=False`, and `await consumer.commit()` last",
        'pass `auto_offset_reset="earliest"`',
    ),
}
"""By the name that a client gives in ApiVersions (KIP-511), or else the first word of its default id."""

_SPRING_GIVES_UP: Final = (
    "Spring's default error handler gives up after ten attempts. Declare a `DefaultErrorHandler` with "
    "`new FixedBackOff(1000, FixedBackOff.UNLIMITED_ATTEMPTS)`, or with a `DeadLetterPublishingRecoverer`."
)
_REQUEST_ONCE: Final = (
    "Make the request idempotent, as with an Idempotency-Key header that comes from the record."
)
_WRITE_ONCE: Final = (
    "Make the write idempotent: use an upsert, or store the record's id under a unique key in the "
    "same transaction."
)
_KEEP_UNTIL_STORED: Final = (
    "Note a record as done only after its work succeeded, and resume that work after an error or a restart. "
    "If the service reported the error to the test, let the test retry."
)


def _began_at_end(history: History, skipped: Record) -> bool:
    """Whether a consumer without a committed offset looked one up, and then fetched from the end."""
    end, looked_up = 0, set[int]()
    for event in history.events:
        if event.kind == "request" and event.api == "ListOffsets":
            looked_up.add(end)
        elif event.place != skipped.event.place:
            continue
        elif event.kind in ("seeded", "stored"):
            end = max(end, event.offset) + event.count
        elif event.kind == "committed":
            return False
        elif event.kind == "sought" and event.offset > skipped.offset:
            return event.offset in looked_up
    return False


def _general_fix(verdict: Verdict, history: History) -> str:
    if verdict.cause == "duplicates" and verdict.table:
        return _REQUEST_ONCE if history.readings.sources.get(verdict.subject) == "requests" else _WRITE_ONCE
    if verdict.cause == "skipped" and verdict.record and not _began_at_end(history, verdict.record):
        return "Go on from exactly the committed offset, and seek past no record that is not done."
    if verdict.cause == "lost" and verdict.basis is Basis.FAILED_TEST:
        return _KEEP_UNTIL_STORED
    return CAUSES[verdict.cause]


def _library(verdict: Verdict, history: History) -> _Library | None:
    clients = {event.client for event in verdict.events if event.kind not in ("fault", "seeded")}
    names = {event.library for event in history.of("software") if event.client in clients}
    if not any(names):
        names = {client.partition("-")[0] for client in clients if client}
    return _LIBRARIES.get(names.pop()) if len(names) == 1 else None


def fix(verdict: Verdict) -> str:
    """Return what the user should change."""
    cause = verdict.cause
    if not verdict.histories:
        return verdict.advice or CAUSES[cause]
    history = verdict.histories[0]
    text = verdict.advice or _general_fix(verdict, history)
    batches = history.on_topic(verdict.subject, "stored", "refused")
    if cause in ("early_commit", "lost", "missing") and any(batch.producer == "acks=0" for batch in batches):
        return "It sends with acks=0, so it learns of no failure. Use acks=all, and check each result."
    if not (library := _library(verdict, history)):
        return text
    is_spring = library is _LIBRARIES["apache-kafka-java"] and history.of("declared")
    if cause in ("lost", "dropped_on_retry") and is_spring and len(history.redeliveries) >= 9:
        return _SPRING_GIVES_UP
    steps = []
    if not verdict.table and (cause == "early_commit" or (cause == "lost" and history.of("refused"))):
        steps.append(library.wait)
    if cause == "early_commit":
        steps.append(library.commit)
    if cause == "skipped" and library.earliest and text == CAUSES[cause]:
        steps.append(library.earliest)
    return f"{text} With {library.name}, {'; '.join(steps)}." if steps else text


def assumption(verdict: Verdict) -> str:
    """Return what a finding takes for granted, if a correct design can differ in that."""
    if not (verdict.link and verdict.cause in ("early_commit", "lost")):
        return ""
    names = verdict.histories[0].names if verdict.histories else {}
    sources = " or ".join(names.get(topic, topic) for topic in verdict.link[0].split("|"))
    return f"This assumes that only {sources} can bring that effect back: it is not kept, as in an outbox."
