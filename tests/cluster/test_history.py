"""The history checker excuses only what Apache Kafka would have done too."""

import logging
from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from confluent_kafka import Producer

from barnabas import testing
from barnabas.protocol.control_records import ControlType, build_end_txn_batch
from harness.batches import build_batch
from harness.cluster import BARNABAS, KAFKA
from tests.cluster.history import (
    CHECKED,
    TOPIC,
    Deliveries,
    History,
    Refusal,
    Sent,
    ViolationError,
    equally_compacted,
)
from tests.cluster.librdkafka_logs import RefusalLog

PRODUCER = 7
RESENT = [(PRODUCER, 0, 0, [0, 1]), (PRODUCER, 0, 2, [2, 3]), (PRODUCER, 1, 0, [2, 3, 4])]
"""Batches as (producer id, epoch, base sequence, numbers): the second is sent again in the next epoch."""
OTHER = [(PRODUCER, 0, 0, [100, 101])]
GAP = Refusal(1, PRODUCER, 0, 3)


def log_of(batches):
    log, offset = b"", 0
    for producer_id, epoch, sequence, numbers in batches:
        values = [b"plain:%d" % number for number in numbers]
        batch = build_batch(values, producer_id=producer_id, producer_epoch=epoch, base_sequence=sequence)
        log += offset.to_bytes(8, "big") + batch[8:]
        offset += len(numbers)
    return log


def check(batches, refusals, partition=0, forgotten=()):
    logs = {name: [b""] for name in CHECKED}
    logs |= {CHECKED[partition]: [log_of(batches)], CHECKED[1]: [log_of(OTHER)]}
    history = History(refusals=set(refusals), forgotten=set(forgotten))
    history.check(logs, lambda _: True)
    return history


@pytest.mark.parametrize("refusal", [GAP, Refusal(0, PRODUCER, 0, 5)])
def test_the_checker_allows_duplicates_resent_after_a_sequence_gap_in_any_partition(refusal):
    assert check(RESENT, [refusal]).excused == {(0, 4, b"plain:2"), (0, 5, b"plain:3")}


@pytest.mark.parametrize(
    "refusals",
    [
        pytest.param([], id="no refusal"),
        pytest.param([Refusal(0, PRODUCER, 0, 2)], id="retry of a stored batch"),
        pytest.param([Refusal(0, PRODUCER, 0, 4)], id="the next sequence"),
        pytest.param([GAP, Refusal(0, PRODUCER, 0, 2)], id="a gap and a retry"),
        pytest.param([GAP._replace(epoch=1)], id="gap in a later epoch"),
        pytest.param([GAP._replace(producer_id=8)], id="gap of another producer"),
        pytest.param([GAP._replace(partition=2)], id="producer unknown to the partition"),
    ],
)
@pytest.mark.parametrize("partition", [0, 3], ids=["local", "tiered"])
def test_the_checker_reports_duplicates_that_no_sequence_gap_explains(refusals, partition):
    with pytest.raises(ViolationError, match="duplicated"):
        check(RESENT, [one._replace(partition=one.partition or partition) for one in refusals], partition)


@pytest.mark.parametrize(
    ("last", "violation"),
    [
        pytest.param((PRODUCER, 0, 4, [2, 3]), "duplicated", id="same epoch"),
        pytest.param((PRODUCER, 2, 0, [2, 3]), "duplicated", id="a second bump without a gap"),
        pytest.param((8, 1, 0, [2, 3]), "duplicated", id="another producer"),
        pytest.param((PRODUCER, 1, 0, [3, 5, 4]), "reordered", id="reordered"),
    ],
)
def test_the_checker_reports_reordering_and_unrelated_duplicates_despite_a_sequence_gap(last, violation):
    with pytest.raises(ViolationError, match=violation):
        check([*RESENT[:2], last], [Refusal(1, PRODUCER, 0, 9)])


@pytest.mark.parametrize("sequence", [1, 2, 4], ids=["inside a batch", "the last batch", "not stored"])
def test_the_checker_allows_a_refused_retry_only_of_a_stored_batch_that_is_not_the_last(sequence):
    check(RESENT[:2], [], forgotten=[Refusal(0, PRODUCER, 0, 0)])
    with pytest.raises(ViolationError, match="refused without cause"):
        check(RESENT[:2], [], forgotten=[Refusal(0, PRODUCER, 0, sequence)])


@pytest.mark.parametrize(
    ("kind", "timed_out", "process", "forgotten"),
    [
        (KAFKA, 5, "new", Refusal(1, PRODUCER, 0, 5)),
        (BARNABAS, 5, "new", None),
        (KAFKA, 6, "new", None),
        (KAFKA, 5, "old", None),
    ],
)
def test_a_fatal_error_is_excused_only_after_a_timeout_and_a_restart_of_kafka(
    kind, timed_out, process, forgotten
):
    node = SimpleNamespace(kind=kind, process="old")
    log = RefusalLog(set(), {3: node})
    for message in (
        f"{TOPIC} [1]: MessageSet with 1 message(s) (MsgId 6, BaseSeq {timed_out}) encountered error: "
        "Broker: Request timed out",
        f"ProduceRequest for {TOPIC} [1] with 1 message(s) failed due to sequence desynchronization with "
        "broker 3 (PID{Id:7,Epoch:0}, base seq 5, ",
    ):
        log.handle(logging.makeLogRecord({"msg": message}))
        node.process = process
    assert log.forgotten == forgotten


@pytest.mark.extended
def test_refused_sequences_are_parsed_from_librdkafkas_debug_log():
    refusals = set()
    config = {
        "enable.idempotence": True,
        "batch.num.messages": 1,
        "debug": "eos",
        "logger": RefusalLog(refusals),
    }
    with testing.KafkaBroker(topics=[TOPIC]) as broker:
        producer = Producer(broker.confluent_config | config)
        producer.produce(TOPIC, b"first")
        assert producer.flush(60) == 0
        broker.faults.error("Produce", "NotEnoughReplicas", times=1)
        with broker.pause():
            for _ in range(3):
                producer.produce(TOPIC, b"pipelined")
            producer.flush(0.5)
        assert producer.flush(60) == 0
        producer.poll(0)
    assert {(one.partition, one.epoch, one.base_sequence) for one in refusals} == {(0, 0, 2), (0, 0, 3)}


def keyed(text):
    """Build a log from words: key and value, with `@id` or `@id.epoch` in a transaction. `-` is a gap."""
    log = b""
    for offset, word in enumerate(text.split()):
        content, _, producer = word.partition("@")
        producer_id, _, epoch = producer.partition(".")
        fields = {"producer_id": int(producer_id), "producer_epoch": int(epoch or 0)} if producer else {}
        if content in ControlType.__members__:
            batch = build_end_txn_batch(
                control_type=ControlType[content], coordinator_epoch=0, timestamp=0, **fields
            )
        else:
            fields |= {"is_transactional": True, "base_sequence": 0} if producer else {}
            batch = build_batch([content[1:].encode()], key=content[:1].encode(), **fields)
        log += b"" if word == "-" else offset.to_bytes(8, "big") + batch[8:]
    return log


@pytest.mark.parametrize(
    ("one", "other", "is_equal"),
    [
        ("a0 b1 a2", "- b1 a2", True),
        ("a0 b1 a2", "a0 b1 a2", True),
        ("a0 b1 a2", "a0 - a2", False),
        ("a0 b1 a2", "a9 b1 a2", False),
        ("a0 b1 a2", "a0 b1", False),
        ("a0@1 COMMIT@1 a2@1 COMMIT@1", "- COMMIT@1 a2@1 COMMIT@1", True),
        ("a0@1 COMMIT@1 a2@1 COMMIT@1", "a0@1 - a2@1 COMMIT@1", False),
        ("a0@1 COMMIT@1 a2@1 COMMIT@1", "- - a2@1 COMMIT@1", False),
        ("a0@1 COMMIT@1", "a0@1 COMMIT@2", False),
        ("a0@1 COMMIT@1", "a0@1 COMMIT@1.1", False),
        ("a0@1 COMMIT@1", "a0@1 ABORT@1", False),
        ("a0@1 COMMIT@1", "a0@2 COMMIT@1", False),
        ("a0@1 COMMIT@1", "a0 COMMIT@1", False),
        ("a0 a1@1 ABORT@1", "a0 - ABORT@1", True),
        ("a0 a1@1 ABORT@1", "- a1@1 ABORT@1", False),
        ("a0 a1@1", "- a1@1", False),
        ("a0@1 a1 COMMIT@1", "- a1 COMMIT@1", True),
        ("a0@1 a1 COMMIT@1", "a0@1 - COMMIT@1", False),
    ],
)
def test_the_checker_lets_replicas_differ_only_in_records_that_compaction_may_remove(one, other, is_equal):
    assert (len(set(equally_compacted([keyed(one), keyed(other)]))) == 1) is is_equal


@pytest.mark.parametrize(
    ("successes_s", "value", "is_violation"),
    [
        pytest.param([0, 100, 200], b"plain:1", True, id="two short outages"),
        pytest.param([0, 130, 200, 251], b"plain:1", True, id="a long outage that ended long before"),
        pytest.param([0, 100, 230], b"plain:1", False, id="a long outage"),
        pytest.param([0, 100], b"plain:1", False, id="a long outage that goes on"),
        pytest.param([0, 100, 200], b"plain:9", False, id="not stored"),
    ],
)
def test_only_a_long_outage_excuses_a_stored_record_that_was_reported_as_failed(
    successes_s, value, is_violation
):
    clock = SimpleNamespace(now_s=0)
    history = History(deliveries=Deliveries(lambda: clock.now_s))
    for clock.now_s in successes_s:
        history.deliveries.succeeded(0)
    clock.now_s = 251
    history.deliveries.failed(0, value, timeout_s=120)
    logs = {name: [b""] for name in CHECKED} | {CHECKED[0]: [log_of(RESENT[:1])]}
    with pytest.raises(ViolationError, match="reported as failed") if is_violation else nullcontext():
        history.check(logs, None)


SEVEN = [(PRODUCER, 0, 2 * n, [2 * n, 2 * n + 1]) for n in range(7)]


def sent(batches):
    return [Sent(0, *header, tuple(b"plain:%d" % n for n in numbers)) for *header, numbers in batches]


@pytest.mark.parametrize(
    ("stored", "new", "offset", "is_excused"),
    [
        pytest.param(SEVEN, (0, 4, [90, 91]), 4, True, id="like one of the last five"),
        pytest.param(SEVEN, (0, 2, [90, 91]), 2, False, id="like the sixth"),
        pytest.param(SEVEN, (0, 4, [90]), 4, False, id="shorter"),
        pytest.param(SEVEN, (1, 4, [90, 91]), 4, False, id="another epoch"),
        pytest.param(SEVEN, (0, 4, [90, 91]), 6, False, id="another offset"),
        pytest.param(SEVEN, (0, 4, [90, 91]), None, False, id="no offset"),
        pytest.param([*SEVEN[:3], (PRODUCER, 1, 0, [6])], (0, 4, [90, 91]), 4, False, id="a fenced epoch"),
    ],
)
def test_a_lost_record_is_excused_only_if_kafka_takes_its_batch_for_a_retry(stored, new, offset, is_excused):
    record = 0, offset, b"plain:90"
    history = History(acknowledged={record}, sent=sent([*stored, (PRODUCER, *new)]))
    logs = {name: [b""] for name in CHECKED} | {CHECKED[0]: [log_of(stored)]}
    with nullcontext() if is_excused else pytest.raises(ViolationError, match="acknowledged but lost"):
        history.check(logs, None)
    assert history.mistaken == ({record} if is_excused else set())


@pytest.mark.parametrize("reported", [-1, 99], ids=["refused", "appended elsewhere"])
@pytest.mark.parametrize(
    ("sequence", "is_excused"), [(2, True), (12, False)], ids=["fifth", "not yet stored"]
)
def test_a_send_that_did_not_store_its_batch_is_none_of_the_last_five(reported, sequence, is_excused):
    record, batches = (0, sequence, b"plain:90"), [*SEVEN, (PRODUCER, 0, sequence, [90, 91]), SEVEN[-1]]
    history = History(acknowledged={record}, sent=sent(batches), reported_offsets={6: reported})
    logs = {name: [b""] for name in CHECKED} | {CHECKED[0]: [log_of(SEVEN)]}
    with nullcontext() if is_excused else pytest.raises(ViolationError, match="acknowledged but lost"):
        history.check(logs, None)
    assert history.mistaken == ({record} if is_excused else set())
