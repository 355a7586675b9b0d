"""A batch with the sequences of a stored one is refused only if its keys or values provably differ (P4)."""

from typing import Any

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.protocol.compression import Codec
from barnabas.protocol.record_batch import HEADER, parse_header, restamped_header
from barnabas.protocol.record_batch_builder import BatchBuilder
from barnabas.replica.produce import AppendOutcome, AppendPartition
from barnabas.storage.producer_state.same_records import has_other_records
from harness.batches import TIMESTAMP_MS
from tests.support.cold_broker import BATCHES, PER_SEGMENT, ColdBroker
from tests.support.replica_setup import TOPIC, TOPIC_ID, Broker

Pairs = list[tuple[bytes | None, bytes | None]]
ORIGINAL: Pairs = [(b"a", b"1000 EUR"), (None, b""), (b"c", None)]
OTHERS: dict[str, Pairs] = {
    "first value": [(b"a", b"9000 EUR"), *ORIGINAL[1:]],
    "last key": [*ORIGINAL[:2], (b"d", None)],
    "empty key": [ORIGINAL[0], (b"", b""), ORIGINAL[2]],
    "null value": [ORIGINAL[0], (None, None), ORIGINAL[2]],
    "order": ORIGINAL[::-1],
}
REFUSED = ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER


def batch(pairs: Pairs, sequence: int = 0, *, later_ms: int = 0, headers: Any = (), **fields: Any) -> bytes:
    builder = BatchBuilder(**{"producer_id": 7, "producer_epoch": 0, "base_sequence": sequence} | fields)
    for number, (key, value) in enumerate(pairs):
        builder.append(timestamp=TIMESTAMP_MS + later_ms * number, key=key, value=value, headers=headers)
    return bytes(builder.build())


def send(broker: Broker, *batches: bytes) -> list[AppendOutcome]:
    outcomes: list[AppendOutcome] = []
    partitions = [AppendPartition(TOPIC, TOPIC_ID, 0, records) for records in batches]
    broker.manager.append(acks=-1, timeout_ms=1000, partitions=partitions, respond=outcomes.append)
    return outcomes


def result(outcomes: list[AppendOutcome]) -> tuple[int, int]:
    (outcome,) = outcomes
    return outcome.results[-1].error_code, outcome.results[-1].base_offset


@pytest.mark.parametrize("codec", [Codec.NONE, Codec.GZIP])
@pytest.mark.parametrize("change", OTHERS)
def test_p4_new_records_under_stored_sequences_are_refused_and_the_producer_goes_on(
    change: str, codec: Codec
) -> None:
    broker = Broker()
    for sequence in range(0, 15, 3):
        send(broker, batch(ORIGINAL, sequence, codec=codec))
    for sequence in 0, 12:
        assert result(send(broker, batch(OTHERS[change], sequence, codec=codec))) == (REFUSED, -1)
        assert result(send(broker, batch(ORIGINAL, sequence, codec=codec))) == (0, sequence)
    assert result(send(broker, batch(OTHERS[change], 15))) == (0, 15)
    assert result(send(broker, batch(OTHERS[change], producer_epoch=1))) == (0, 18)
    assert broker.partition().log.segments.active.leased.holders == 1


def test_p4_a_batch_is_compared_with_an_earlier_one_of_its_own_request() -> None:
    assert result(send(Broker(), batch(ORIGINAL), batch(OTHERS["order"]))) == (REFUSED, -1)


@pytest.mark.parametrize(
    "encoding", [{}, {"codec": Codec.ZSTD}, {"later_ms": 500}, {"headers": [("attempt", b"2")]}], ids=str
)
def test_p4_a_retry_that_was_encoded_again_is_a_retry(encoding: dict[str, Any]) -> None:
    broker = Broker()
    send(broker, batch(ORIGINAL))
    assert result(send(broker, batch(ORIGINAL, **encoding))) == (0, 0)
    assert broker.partition().log.log_end_offset == 3


@pytest.mark.parametrize("kept", [(), (0,), (2,), (0, 2)], ids=str)
def test_p4_only_the_records_that_compaction_has_kept_can_prove_a_difference(kept: tuple[int, ...]) -> None:
    whole = batch(ORIGINAL)
    ends = [len(batch(ORIGINAL[:count])) if count else HEADER.size for count in range(4)]
    section = b"".join(whole[ends[index] : ends[index + 1]] for index in kept)
    header = parse_header(whole)
    header = header._replace(records_count=len(kept), batch_length=HEADER.size - 12 + len(section))
    stored = HEADER.pack(*restamped_header(header, section, header.timestamp_type, TIMESTAMP_MS)) + section
    assert not has_other_records(whole, stored)
    assert has_other_records(batch(OTHERS["first value"]), stored) == (0 in kept)
    assert has_other_records(batch(OTHERS["last key"]), stored) == (2 in kept)


def test_p4_another_producers_batch_in_the_place_of_the_original_proves_nothing() -> None:
    assert not has_other_records(batch(ORIGINAL), batch(OTHERS["order"], producer_id=8))


@pytest.mark.parametrize("fault", ["corrupt", "cut", "unreadable", "deleted"])
def test_p4_a_retry_whose_original_cannot_be_read_is_a_retry(
    fault: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object) -> bytes:
        raise OSError("unreadable")

    broker = Broker()
    send(broker, batch(ORIGINAL), batch(ORIGINAL, 3))
    file = broker.partition().log.segments.active.leased.file
    if fault == "corrupt":
        file.write_at(batch(ORIGINAL).index(b"1000"), [b"9"])
    elif fault == "cut":
        file.truncate(70)
    elif fault == "unreadable":
        monkeypatch.setattr(type(file), "read_at", fail, raising=False)  # a Windows file only forwards it
    else:
        broker.partition().delete_records(3)
    assert result(send(broker, batch(ORIGINAL))) == (0, 0)


def test_p4_an_original_that_is_not_in_the_page_cache_is_read_by_worker_threads() -> None:
    broker = ColdBroker()
    send(broker, batch(ORIGINAL))
    for _ in range(2 * PER_SEGMENT):
        broker.append()
    broker.evict()
    compare: list[Any] = []
    broker.manager.steps.run_blocking = lambda *job: compare.append(job)
    for pairs, expected in (OTHERS["order"], (REFUSED, -1)), (ORIGINAL, (0, BATCHES)):
        broker.operations.clear()
        outcomes = send(broker, batch(pairs))
        broker.run_workers()
        assert (outcomes, broker.stalls) == ([], [])
        work, done = compare.pop()
        work()
        done(None)
        assert result(outcomes) == expected
