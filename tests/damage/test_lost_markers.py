"""`drop-batches` writes a commit marker only on proof, also after two losses."""

import pytest

from barnabas.protocol import messages as m
from harness.waiting import poll
from tests.backup.support import take
from tests.cluster import requests
from tests.damage.files_on_disk import (
    TOPIC,
    append,
    ask_until_done,
    batch,
    create,
    doctor,
    findings,
    move_segments,
    read,
    served,
    serving,
    transaction,
    zero,
)


@pytest.mark.parametrize(("end", "zeroed"), [(50, None), (130, 100)], ids=["the last", "and a later batch"])
def test_an_aborted_transaction_stays_hidden_if_the_segment_with_its_marker_is_gone(tmp_path, end, zeroed):
    data = tmp_path / "data"
    with serving(data) as (_, wire):
        topic_id = create(wire)
        append(wire, range(20))
        transaction(wire, topic_id, range(20, 40), commit=False)
        append(wire, range(41, end))
    move_segments(data / "orders-0", tmp_path / "gone", 30)
    if zeroed:
        zero(data, zeroed)
    assert doctor(data, "--repair", "drop-batches")[0] == 0
    assert [offset for offset in served(data) if offset < 40] == list(range(20))


@pytest.mark.parametrize("is_first_committed", [True, False])
def test_two_lost_markers_of_one_producer_keep_their_outcomes(tmp_path, is_first_committed):
    data = tmp_path / "data"
    with serving(data) as (broker, wire):
        topic_id = create(wire)
        transaction(wire, topic_id, range(5), commit=is_first_committed)
        transaction(wire, topic_id, range(6, 12), commit=False)
        append(wire, range(13, 70))
        before = read(broker, wire)
    zero(data, 12)
    zero(data, 5)
    assert doctor(data, "--repair", "drop-batches")[0] == 0
    assert served(data) == before


@pytest.mark.extended
def test_a_record_from_a_copy_stays_aborted_although_its_marker_is_dropped(tmp_path):
    data = tmp_path / "data"
    with serving(data) as (broker, wire):
        topic_id = create(wire)
        append(wire, range(5))
        wire.ask(requests.find_coordinator("t", 1), 4)
        found = ask_until_done(
            wire, m.InitProducerIdRequest(transactional_id="t", transaction_timeout_ms=60_000), 4
        )
        producer = {"producer_id": found.producer_id, "producer_epoch": found.producer_epoch}
        records = batch(5, base_sequence=0, is_transactional=True, **producer)
        ask_until_done(wire, requests.produce(topic_id, 0, records, transactional_id="t"), 13)
        append(wire, range(6, 10))
        take([data], tmp_path / "backup")
        ask_until_done(wire, m.EndTxnRequest(transactional_id="t", committed=False, **producer), 5)
        poll(lambda: wire.end_offset(TOPIC), lambda end: end == 11, "the marker")
        transaction(wire, topic_id, range(11, 14), commit=True)
        append(wire, range(15, 70))
        before = read(broker, wire)
    zero(data, 10)
    zero(data, 5)
    assert doctor(data, "--repair", "drop-batches", "--copy-from", tmp_path / "backup" / "orders-0")[0] == 0
    assert served(data) == before


def test_a_lost_abort_marker_is_not_replaced_by_the_producers_next_commit(tmp_path):
    data = tmp_path / "data"
    with serving(data) as (_, wire):
        topic_id = create(wire)
        append(wire, range(20))
        transaction(wire, topic_id, range(20, 40), commit=False)
        append(wire, range(41, 70))
        transaction(wire, topic_id, range(70, 75), commit=True)
    move_segments(data / "orders-0", tmp_path / "gone", 40)
    assert [one["loss"]["hidden_records"] for one in findings(data) if one["what"] == "offset-gap"] == [20]
    assert doctor(data, "--repair", "drop-batches")[0] == 0
    assert served(data) == [*range(20), *range(70, 75)]


@pytest.mark.parametrize(
    ("is_committed", "zeroed", "expected"),
    [(False, [3], [4, 5]), (False, [4, 3], [5]), (False, [5, 4, 3], []), (True, [2], [0, 1, 4, 5])],
    ids=["the marker", "and a later record", "and all later records", "the last record of a commit"],
)
def test_the_epoch_shows_whether_a_marker_is_lost_after_a_crash(tmp_path, is_committed, zeroed, expected):
    data = tmp_path / "data"
    with serving(data) as (_, wire):
        topic_id = create(wire)
        transaction(wire, topic_id, range(3), commit=is_committed)
        transaction(wire, topic_id, range(4, 6), commit=True)
    for path in (data / ".kafka_cleanshutdown", *data.glob("orders-0/*.txnindex")):
        path.unlink()
    for offset in zeroed:
        zero(data, offset)
    assert doctor(data, "--repair", "drop-batches")[0] == 0
    assert served(data) == expected
