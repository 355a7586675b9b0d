"""The advice printed with each bug: what a correct service does, and a fix if the cause is known.

Wrong advice is worse than none. Missing or repeated output can have many different causes, so no fix is
suggested if that is the only evidence.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from barnabas.exploration.judging.properties.result import Basis, Verdict
from barnabas.exploration.observing.history import History

_SAME_RESULT: Final = "Work that is repeated after a failure leaves the same result as work done once."
_GOES_ON: Final = "The service goes on with its input once the fault is over, or exits to be restarted."

CAUSES: Final = {
    "early_commit": "A record is committed only once its work is safe from a crash.",
    "commit_ahead": "A commit covers only records whose work is done.",
    "lost": "The work for each record is done in the end, or the record goes to a dead letter topic.",
    "dropped_on_retry": "A record whose work failed is processed when it is delivered again.",
    "reordered": "The output for one key has the order of its input.",
    "skipped": "The service goes on from the first record that it has not processed.",
    "never_returns": _GOES_ON,
    "stuck": _GOES_ON,
    "uncommitted": "The service commits each partition whose records it has processed.",
    "split_key": "All records with one key go to one partition.",
    "resent": "A record whose acknowledgement is late is stored once.",
    "bypassed_transaction": "The offsets of the input are committed in the transaction of its output.",
    "visible_twice": "With transactions, each output is visible once.",
    "last_offset": "After a restart, the service starts at the first record that it has not processed.",
    "duplicates": _SAME_RESULT,
    "replayed": "Input that was finished and committed does not take effect again.",
    "multiplied": "While nothing fails, each record takes effect once.",
    "redelivery": _SAME_RESULT,
    "expired_producer": "An idempotent producer's retry is stored once.",
    "missing": "All output arrives, because a client can retry this fault.",
    "failure": "The test passes, because a client can retry this fault.",
    "gaps": "The result is the same if offsets are not consecutive, as after compaction or transactions.",
    "aborted": "The result is the same if the input also has records of an aborted transaction.",
    "read_uncommitted": "The records of an aborted transaction have no effect.",
    "tombstones": "The service gets past a record with a null value, and processes the others.",
    "poison": "The service gets past a record that it cannot decode, and processes the others.",
    "partitions": "The result is the same if the topic has more partitions.",
}
"""The label of each kind of bug, with what a correct service does instead."""

_FIXES: Final = {
    "uncommitted": "Commit the offset of each partition in a batch, not only that of its last record.",
    "split_key": "Send each record with its key, and choose the partition by a hash of the key.",
    "resent": "A timeout does not mean that a send failed. Wait for the client's result, and leave retries "
    "to an idempotent producer.",
    "bypassed_transaction": "Send the offsets to the transaction, and turn off the consumer's own commits.",
    "last_offset": "Commit the offset of the next record: the last one plus 1.",
    "expired_producer": "Give records current timestamps. These are over a day old, so the broker forgets "
    "their producer at a restart (producer.id.expiration.ms), and cannot recognise its retry. Retention "
    "would also delete those records early.",
    "read_uncommitted": "Set isolation.level=read_committed.",
}
"""The suggested fix for each kind of bug whose evidence shows the mistake directly."""

_AT_THE_RECORD: Final = {
    "tombstones": "Handle a null value before decoding it.",
    "poison": "Catch the decoding error, and skip the record or send it to a dead letter topic.",
}
"""The suggested fixes for a service that got stuck at an injected tombstone or undecodable record."""

_EARLY_FIXES: Final = {
    "early_commit": "Commit an offset only after the output of its records is acknowledged.",
    "commit_ahead": "With several workers, commit only up to the first record that is not done.",
}
COMMIT_LAST: Final = "Commit an offset only after the calls for its records have succeeded."

_MAY_BE_A_DESIGN: Final = (
    "Check whether the service could still send that output after a crash at this commit, as from an outbox "
    "table. If it could, accept this finding."
)
_NO_FIX: Final = (
    "The evidence does not show the cause. Replay this run, and follow the records through your code."
)


class _Library(NamedTuple):
    """Advice for one client library: how to await a send, commit manually, and read from the start."""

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
"""The client libraries, by the name that they send in ApiVersions (KIP-511), or else by the first word of
their default client id.
"""

_SPRING_GIVES_UP: Final = (
    "Spring's default error handler gives up after ten attempts. Declare a `DefaultErrorHandler` with "
    "`new FixedBackOff(1000, FixedBackOff.UNLIMITED_ATTEMPTS)`, or with a `DeadLetterPublishingRecoverer`."
)
_CHECK_SENDS: Final = (
    "Check the result of each send, also of a dead letter. If a record is not stored, do not commit."
)
_START_AT_BEGINNING: Final = "Set auto.offset.reset=earliest, or commit the starting position before reading."
_WRITE_ONCE: Final = (
    "Make the write idempotent. For example, store the record's id under a unique key in the same "
    "transaction, and skip a record whose id is there."
)


def _has_store(history: History) -> bool:
    """Whether the service uses a database or another store outside Kafka.

    If so, a record that is missing from the output topic may be waiting there, as in an outbox table.
    """
    has_rows = any(source != "requests" for source in history.readings.sources.values())
    return has_rows or any(call.sequence for call in history.of("called"))


def _of_duplicates(verdict: Verdict, history: History) -> str:
    if verdict.table:
        is_rows = history.readings.sources.get(verdict.subject) != "requests"
        return _WRITE_ONCE if is_rows and verdict.basis is Basis.FAULT else ""
    stored = [event for event in verdict.events if event.kind == "stored"]
    if len(stored) < 2:  # no two records are equal
        return ""
    if any(event.kind == "delivered" for event in verdict.events):
        return "The input came again. Use transactions, or let the readers and the test allow duplicates."
    is_retry = any(event.kind == "fault" and event.api == "Produce" for event in verdict.events)
    is_idempotent = any(batch.producer == "idempotent" for batch in stored)
    return "Turn on enable.idempotence." if is_retry and not is_idempotent else ""


def _proven_fix(verdict: Verdict, history: History) -> str:
    cause = verdict.cause
    if cause in _EARLY_FIXES:
        if verdict.table:
            return COMMIT_LAST
        return "" if _has_store(history) else _EARLY_FIXES[cause]
    if cause == "lost" and not _has_store(history):
        steps = [event.kind for event in verdict.events if event.kind in ("refused", "committed")]
        return _CHECK_SENDS if steps == ["refused", "committed"] else ""
    if cause == "skipped" and verdict.record and history.began_at_end(verdict.record):
        return _START_AT_BEGINNING
    if cause == "duplicates":
        return _of_duplicates(verdict, history)
    if cause in _AT_THE_RECORD and verdict.basis is Basis.FAULT:
        return _AT_THE_RECORD[cause]
    return _FIXES.get(cause, "")


def _library(verdict: Verdict, history: History) -> _Library | None:
    clients = {event.client for event in verdict.events if event.kind not in ("fault", "seeded")}
    names = {event.library for event in history.of("software") if event.client in clients}
    if not any(names):
        names = {client.partition("-")[0] for client in clients if client}
    return _LIBRARIES.get(names.pop()) if len(names) == 1 else None


def fix(verdict: Verdict) -> str:
    """Return what the user should change to fix a bug, or "" if the evidence does not show the cause."""
    if verdict.advice or not verdict.histories:
        return verdict.advice
    cause, history = verdict.cause, verdict.histories[0]
    batches = history.on_topic(verdict.subject, "stored", "refused")
    if cause in ("early_commit", "lost", "missing") and any(batch.producer == "acks=0" for batch in batches):
        return "It sends with acks=0, so it learns of no failure. Use acks=all, and check each result."
    text, library = _proven_fix(verdict, history), _library(verdict, history)
    is_spring = library is _LIBRARIES["apache-kafka-java"] and history.of("declared")
    if cause in ("lost", "dropped_on_retry") and is_spring and len(history.redeliveries) >= 9:
        return _SPRING_GIVES_UP
    if not (text and library):
        return text
    steps = []
    if cause in ("early_commit", "lost") and not verdict.table:
        steps.append(library.wait)
    if cause == "early_commit":
        steps.append(library.commit)
    if cause == "skipped" and library.earliest:
        steps.append(library.earliest)
    return f"{text} With {library.name}, {'; '.join(steps)}." if steps else text


def guidance(verdict: Verdict) -> list[tuple[str, str]]:
    """Return the (heading, text) pairs to print for a bug: "Expected", and then "Fix" or "Next"."""
    expected = "Expected", CAUSES[verdict.cause]
    if text := fix(verdict):
        return [expected, ("Fix", text)]
    return [expected, ("Next", _MAY_BE_A_DESIGN if verdict.cause in _EARLY_FIXES else _NO_FIX)]


def assumption(verdict: Verdict) -> str:
    """Return a caveat for a reported loss, if a correct design such as an outbox could look the same."""
    if not (verdict.link and verdict.cause in ("early_commit", "lost")):
        return ""
    if verdict.cause == "lost" and verdict.table:
        return ""
    return (
        "This is no loss if your service saves the work elsewhere before it commits, and finishes it later."
    )
