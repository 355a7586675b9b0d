"""Fetch session responses (KIP-227, F34-F37), with topic names and with topic ids."""

import logging

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.fetch.response import NATIVE_VERSIONS
from barnabas.fetch.session_cache import FetchSessionCache, closes_session
from barnabas.protocol import frames
from barnabas.protocol.api_keys import ApiKey
from tests.unit.handlers.fetch_logs import Reader

EPOCH_MAX = 2**31 - 1


@pytest.fixture(params=[7, 11, 12, 13, 18])
def reader(request, services):
    made = Reader(services, request.param)
    made.make("a")
    made.make("b")
    return made


def opened(reader, *topics, **fields):
    response = reader.fetch(0, 0, *topics, **fields)
    assert response.error_code == 0
    assert response.session_id > 0
    return response.session_id


def live(reader):
    return {info.id: info for info in reader.services.fetch_sessions.sessions(0)}


# F34: full requests ---------------------------------------------------------------------------------


def test_f34_a_full_fetch_opens_a_session_from_its_partitions(reader):
    response = reader.fetch(0, 0, reader.topic("a", 0, 1))
    assert reader.summary(response) == [("a", 0, 0, 0, 0), ("a", 1, 0, 0, 0)]
    info = live(reader)[response.session_id]
    assert (info.epoch, info.size, info.privileged, info.client_id) == (1, 2, False, "test")
    assert info.client_host == "127.0.0.1"


def test_f34_the_session_is_created_at_response_time(reader):
    reader.logs.parks = True
    assert reader.fetch(0, 0, reader.topic("a", 0)) is None
    assert live(reader) == {}
    reader.logs.answer_parked()
    (session_id,) = live(reader)
    assert reader.peer.decode("Fetch", reader.version).session_id == session_id


def test_f34_epoch_minus_1_opens_no_session(reader):
    for _ in range(2):
        response = reader.fetch(0, -1, reader.topic("a", 0))
        assert (response.session_id, reader.summary(response)) == (0, [("a", 0, 0, 0, 0)])
    assert live(reader) == {}


@pytest.mark.parametrize("epoch", [-1, 0])
def test_f34_a_full_fetch_ends_the_session_it_names(reader, epoch):
    session_id = opened(reader, reader.topic("a", 0))
    response = reader.fetch(session_id, epoch, reader.topic("b", 0))
    assert response.error_code == 0
    assert reader.summary(response) == [("b", 0, 0, 0, 0)]
    assert session_id not in live(reader)
    assert response.session_id != session_id
    assert (response.session_id == 0) == (epoch == -1)
    assert reader.fetch(session_id, 1).error_code == ErrorCode.FETCH_SESSION_ID_NOT_FOUND


def test_f34_a_fetch_that_closes_its_session_and_names_no_partitions_gets_an_empty_response(reader):
    session_id = opened(reader, reader.topic("a", 0))
    response = reader.fetch(session_id, -1)
    assert (response.error_code, response.session_id, response.responses) == (0, 0, [])
    assert live(reader) == {}


def test_f34_a_full_fetch_with_an_unknown_session_id_opens_a_new_session(reader):
    for stranger in (5, -1, -(2**31), EPOCH_MAX):
        assert reader.fetch(stranger, 0, reader.topic("a", 0)).session_id > 0


def test_f34_versions_without_sessions_have_none(services):
    reader = Reader(services, 6)
    reader.make("a")
    response = reader.fetch(0, 0, reader.topic("a", 0))
    assert reader.summary(response) == [("a", 0, 0, 0, 0)]
    assert live(reader) == {}


def test_f38_a_full_session_cache_gives_full_responses_with_session_id_0(reader):
    reader.services.fetch_sessions = FetchSessionCache(slots=0, entropy=None)
    for _ in range(3):
        response = reader.fetch(0, 0, reader.topic("a", 0, 1))
        assert response.session_id == 0
        assert len(reader.summary(response)) == 2


# F35, F36: requests that continue a session ---------------------------------------------------------


def test_f36_the_epoch_counts_requests_and_wraps(reader):
    session_id = opened(reader, reader.topic("a", 0))
    for epoch in (1, 2, 3):
        response = reader.fetch(session_id, epoch)
        assert (response.error_code, response.session_id, response.responses) == (0, session_id, [])
    session, _ = reader.services.fetch_sessions.resume(session_id, 4, uses_topic_ids=reader.with_ids)
    session.epoch = EPOCH_MAX
    assert reader.fetch(session_id, EPOCH_MAX).session_id == session_id
    assert reader.fetch(session_id, 1).session_id == session_id


def test_f36_the_epoch_advances_on_the_request_not_the_response(reader):
    session_id = opened(reader, reader.topic("a", 0))
    reader.logs.parks = True
    reader.fetch(session_id, 1)
    assert live(reader)[session_id].epoch == 2


@pytest.mark.parametrize("epoch", [1, 7, -2, EPOCH_MAX, -(2**31)])
def test_f35_an_unknown_session_id_gets_fetch_session_id_not_found(reader, epoch):
    asked = len(reader.logs.asked)
    for session_id in (0, 99, -99):
        response = reader.fetch(session_id, epoch, reader.topic("a", 0))
        assert (response.error_code, response.session_id, response.responses) == (70, 0, [])
    assert len(reader.logs.asked) == asked


@pytest.mark.parametrize("epoch", [2, 9, -2, EPOCH_MAX])
def test_f35_a_wrong_session_epoch_is_rejected_and_leaves_the_session_unchanged(reader, epoch):
    session_id = opened(reader, reader.topic("a", 0))
    response = reader.fetch(session_id, epoch, reader.topic("b", 0), forget=[("a", 0)])
    assert (response.error_code, response.session_id, response.responses) == (71, 0, [])
    assert (live(reader)[session_id].epoch, live(reader)[session_id].size) == (1, 1)


def test_f35_switching_between_topic_names_and_ids_in_a_session_is_rejected(reader):
    session_id = opened(reader, reader.topic("a", 0))
    reader.version = 12 if reader.with_ids else 13
    response = reader.fetch(session_id, 1, reader.topic("b", 0))
    assert (response.error_code, response.session_id, response.responses) == (106, 0, [])
    assert live(reader)[session_id].epoch == 1


def test_f35_an_incremental_request_adds_or_updates_partitions(reader):
    session_id = opened(reader, reader.topic("a", 0))
    response = reader.fetch(session_id, 1, reader.topic("b", 1))
    assert reader.summary(response) == [("b", 1, 0, 0, 0)]
    reader.append("a", 0, 10)
    response = reader.fetch(session_id, 2, reader.topic("a", (0, 7, 2)))
    assert reader.summary(response) == [("a", 0, 0, 10, 2)]
    # The session keeps the updated offset and limit.
    assert reader.summary(reader.fetch(session_id, 3)) == [("a", 0, 0, 10, 2)]
    assert reader.logs.asked[-1] == [("b", 1), ("a", 0)]


def test_f35_a_partition_both_added_and_forgotten_by_one_request_is_forgotten(reader):
    session_id = opened(reader, reader.topic("a", 0))
    response = reader.fetch(session_id, 1, reader.topic("b", 0, 1), forget=[("a", 0), ("b", 1), ("b", 7)])
    assert reader.summary(response) == [("b", 0, 0, 0, 0)]
    assert live(reader)[session_id].size == 1


def test_f35_forgotten_partitions_are_not_read_again(reader):
    session_id = opened(reader, reader.topic("a", 0, 1), reader.topic("b", 0))
    reader.fetch(session_id, 1)
    reader.fetch(session_id, 2, forget=[("a", 1)])
    assert reader.logs.asked[-1] == [("a", 0), ("b", 0)]
    reader.append("a", 1)
    assert reader.summary(reader.fetch(session_id, 3)) == []


def test_f35_an_emptied_session_is_gone(reader):
    session_id = opened(reader, reader.topic("a", 0, 1))
    response = reader.fetch(session_id, 1, forget=[("a", 0), ("a", 1)])
    assert (response.error_code, response.session_id, response.responses) == (0, 0, [])
    assert live(reader) == {}


def test_f35_a_request_that_empties_its_session_is_served_as_sessionless(reader):
    session_id = opened(reader, reader.topic("a", 0))
    response = reader.fetch(session_id, 1, reader.topic("a", 0, 1), forget=[("a", 0), ("a", 1)])
    assert (response.session_id, len(reader.summary(response))) == (0, 2)
    assert live(reader) == {}


def test_f35_a_parked_fetch_overtaken_by_a_newer_request_gets_an_error(reader):
    session_id = opened(reader, reader.topic("a", 0))
    reader.logs.parks = True
    reader.fetch(session_id, 1)
    reader.fetch(session_id, 2, reader.topic("a", (0, 1)))
    reader.append("a", 0, 4)
    reader.logs.answer_parked()
    response = reader.peer.decode("Fetch", reader.version)
    assert (response.error_code, response.session_id, response.responses) == (71, session_id, [])
    assert [s.released for s in reader.logs.slices] == [True]
    reader.logs.answer_parked()
    response = reader.peer.decode("Fetch", reader.version)
    assert reader.summary(response) == [("a", 0, 0, 4, 3)]
    assert not reader.logs.slices[-1].released


def test_f35_a_parked_fetch_whose_session_was_emptied_gets_an_error(reader):
    session_id = opened(reader, reader.topic("a", 0))
    reader.logs.parks = True
    reader.fetch(session_id, 1)
    # The parked one would read from the new offset, which its client never asked for.
    reader.fetch(session_id, 2, reader.topic("a", (0, 9)), forget=[("a", 0)])
    reader.logs.answer_parked()
    response = reader.peer.decode("Fetch", reader.version)
    assert (response.error_code, response.session_id, response.responses) == (71, session_id, [])


def test_f35_a_parked_fetch_completes_after_its_session_is_closed(reader):
    session_id = opened(reader, reader.topic("a", 0))
    reader.logs.parks = True
    reader.fetch(session_id, 1)
    reader.logs.parks = False
    reader.fetch(session_id, -1)
    reader.append("a", 0)
    reader.logs.answer_parked()
    response = reader.peer.decode("Fetch", reader.version)
    assert (response.error_code, response.session_id) == (0, session_id)
    assert reader.summary(response) == [("a", 0, 0, 1, 1)]


def test_f33_only_a_fetch_with_a_session_id_and_epoch_minus_1_counts_as_closing_its_session(reader):
    def request_waiting(session_id, epoch):
        frame = reader.peer.frame(reader.request(session_id, epoch), reader.version)
        header = frames.decode_request_header(frame)
        assert header.api_key == ApiKey.FETCH
        return closes_session(reader.request(session_id, epoch))

    assert request_waiting(5, -1)
    assert not any(request_waiting(*pair) for pair in ((0, -1), (5, 0), (5, 1), (0, 0)))


# F37: incremental responses ----------------------------------------------------------------------


def test_f37_records_are_returned_until_the_fetch_offset_advances(reader):
    session_id = opened(reader, reader.topic("a", 0, 1))
    reader.append("a", 1, 3)
    for epoch in (1, 2):
        assert reader.summary(reader.fetch(session_id, epoch)) == [("a", 1, 0, 3, 3)]
    response = reader.fetch(session_id, 3, reader.topic("a", (1, 3)))
    assert reader.summary(response) == []


def test_f37_a_changed_high_watermark_is_returned_once(reader):
    session_id = opened(reader, reader.topic("a", (0, 0)))
    reader.append("a", 0, 5)
    response = reader.fetch(session_id, 1, reader.topic("a", (0, 5)))
    assert reader.summary(response) == [("a", 0, 0, 5, 0)]
    assert reader.summary(reader.fetch(session_id, 2)) == []


def test_f37_a_changed_log_start_offset_is_returned_once(reader):
    reader.append("a", 0, 5)
    session_id = opened(reader, reader.topic("a", (0, 5)))
    reader.logs.logs["a", 0].log_start_offset = 4
    response = reader.fetch(session_id, 1)
    assert reader.summary(response) == [("a", 0, 0, 5, 0)]
    assert response.responses[0].partitions[0].log_start_offset == 4
    assert reader.summary(reader.fetch(session_id, 2)) == []


def test_f37_an_error_is_returned_every_time_and_recovery_once(reader):
    session_id = opened(reader, reader.topic("a", 0))
    log = reader.logs.logs["a", 0]
    log.error = ErrorCode.KAFKA_STORAGE_ERROR
    for epoch in (1, 2):
        assert reader.summary(reader.fetch(session_id, epoch)) == [("a", 0, 56, -1, 0)]
    log.error = ErrorCode.NONE
    assert reader.summary(reader.fetch(session_id, 3)) == [("a", 0, 0, 0, 0)]
    assert reader.summary(reader.fetch(session_id, 4)) == []


def test_f37_recovery_from_an_error_is_returned_even_with_unchanged_offsets(reader):
    reader.append("a", 0, 5)
    session_id = opened(reader, reader.topic("a", (0, 5)))
    assert reader.summary(reader.fetch(session_id, 1, reader.topic("a", (0, 99)))) == [("a", 0, 1, -1, 0)]
    assert reader.summary(reader.fetch(session_id, 2, reader.topic("a", (0, 5)))) == [("a", 0, 0, 5, 0)]
    assert reader.summary(reader.fetch(session_id, 3)) == []


def test_f37_recovery_from_an_error_in_the_full_fetch_is_returned(reader):
    reader.logs.logs["a", 0].error = ErrorCode.NOT_LEADER_OR_FOLLOWER
    session_id = opened(reader, reader.topic("a", 0))
    reader.logs.logs["a", 0].error = ErrorCode.NONE
    assert reader.summary(reader.fetch(session_id, 1)) == [("a", 0, 0, 0, 0)]


@pytest.mark.parametrize(
    ("field", "version"), [("preferred", 11), ("preferred", 13), ("diverging", 12), ("diverging", 18)]
)
def test_f37_a_preferred_replica_or_diverging_epoch_is_always_returned(services, field, version):
    reader = Reader(services, version)
    reader.make("a")
    session_id = opened(reader, reader.topic("a", 0))
    setattr(reader.logs.logs["a", 0], field, {"preferred": 4, "diverging": (1, 2)}[field])
    for epoch in (1, 2):
        assert reader.summary(reader.fetch(session_id, epoch)) == [("a", 0, 0, 0, 0)]
    setattr(reader.logs.logs["a", 0], field, {"preferred": -1, "diverging": None}[field])
    assert reader.summary(reader.fetch(session_id, 3)) == []


def test_f21_f37_partitions_that_returned_records_move_to_the_end(reader):
    session_id = opened(reader, reader.topic("a", 0, 1), reader.topic("b", 0))
    asked = reader.logs.asked
    assert asked[-1] == [("a", 0), ("a", 1), ("b", 0)]
    reader.append("a", 0)
    reader.fetch(session_id, 1)
    reader.fetch(session_id, 2, reader.topic("a", (0, 1)))
    assert asked[-1] == [("a", 1), ("b", 0), ("a", 0)]
    reader.append("a", 1)
    reader.append("a", 0)
    reader.fetch(session_id, 3)
    reader.make("c")  # forces the partition list to be rebuilt
    reader.fetch(session_id, 4)
    assert asked[-1] == [("b", 0), ("a", 1), ("a", 0)]


def test_f21_f37_no_partition_starves_under_the_shared_limit(reader):
    for number in (0, 1):
        for name in ("a", "b"):
            reader.append(name, number, 1000)
    session_id = opened(reader, reader.topic("a", 0, 1), reader.topic("b", 0, 1), max_bytes=100)
    seen = []
    for epoch in range(1, 9):
        told = reader.summary(reader.fetch(session_id, epoch, max_bytes=100))
        seen += [(name, number) for name, number, _, _, count in told if count]
    turns = [("a", 0), ("a", 1), ("b", 0), ("b", 1)]
    # A full fetch does not rotate the partitions, so the first is served twice.
    assert seen == turns * 2


def test_f37_a_topic_created_after_the_session_is_an_error_until_it_exists_and_is_then_returned(reader):
    unknown = b"later----------\x01"
    reader.announce("later", unknown)
    session_id = opened(reader, reader.topic("later", 0))
    error = ErrorCode.UNKNOWN_TOPIC_ID if reader.with_ids else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    for epoch in (1, 2):
        assert reader.summary(reader.fetch(session_id, epoch)) == [("later", 0, error, -1, 0)]
    reader.all_ids.clear()
    assert reader.make("later") == unknown
    assert reader.summary(reader.fetch(session_id, 3)) == [("later", 0, 0, 0, 0)]
    assert reader.summary(reader.fetch(session_id, 4)) == []


def test_f37_a_missing_partition_is_an_error_until_it_is_created_and_is_then_returned(reader):
    session_id = opened(reader, reader.topic("a", 0, 2))
    told = [("a", 2, 3, -1, 0)]
    assert reader.summary(reader.fetch(session_id, 1)) == told
    reader.make("c")  # changes the metadata, but not this partition
    assert reader.summary(reader.fetch(session_id, 2)) == told
    reader.add_partition("a", 2)
    assert reader.summary(reader.fetch(session_id, 3)) == [("a", 2, 0, 0, 0)]
    assert reader.summary(reader.fetch(session_id, 4)) == []
    reader.append("a", 2, 3)
    assert reader.summary(reader.fetch(session_id, 5)) == [("a", 2, 0, 3, 3)]


def test_f37_a_recreated_topic_is_served_by_name_but_by_id_only_once_the_session_has_the_new_id(reader):
    session_id = opened(reader, reader.topic("a", 0))
    reader.delete("a")
    for epoch in (1, 2):
        assert reader.summary(reader.fetch(session_id, epoch))[0][1:] == (0, 3, -1, 0)
    first = reader.logs.ids["a"]
    second = reader.make("a")
    # By name, this is the same topic. By id, the session's cached name now maps to another id.
    expected = (0, ErrorCode.INCONSISTENT_TOPIC_ID, -1, 0) if reader.with_ids else (0, 0, 0, 0)
    assert reader.summary(reader.fetch(session_id, 3))[0][1:] == expected
    if reader.with_ids:
        reader.logs.ids["a"] = first
        request = reader.request(session_id, 4, forget=[("a", 0)])
        reader.logs.ids["a"] = second
        request.topics = [reader.topic("a", 0)]
        response = reader.peer.send(request, reader.version)
        assert reader.summary(response) == [("a", 0, 0, 0, 0)]


def test_f8_f37_unknown_partitions_come_last_and_stay_in_the_session(reader):
    session_id = opened(reader, reader.topic("a", 9, 0), reader.topic("b", 0))
    reader.append("a", 0)
    reader.append("b", 0)
    told = reader.summary(reader.fetch(session_id, 1))
    assert told == [("a", 0, 0, 1, 1), ("b", 0, 0, 1, 1), ("a", 9, 3, -1, 0)]
    assert live(reader)[session_id].size == 3


def test_f37_a_follower_has_a_privileged_session(services):
    reader = Reader(services, 14)
    reader.make("a")
    session_id = opened(reader, reader.topic("a", 0), replica_id=5)
    assert live(reader)[session_id].privileged
    session_id = opened(reader, reader.topic("a", 0), replica_id=-2)
    assert not live(reader)[session_id].privileged


def test_f37_an_unchanged_session_reuses_its_partition_list_for_each_request(reader):
    session_id = opened(reader, reader.topic("a", 0, 1))
    reader.logs.parks = True
    for epoch in (1, 2, 3):
        reader.fetch(session_id, epoch)
    lists = [partitions for _, partitions, _ in reader.logs.parked]
    assert lists[0] is lists[1] is lists[2]


@pytest.mark.parametrize("version", sorted(NATIVE_VERSIONS))
@pytest.mark.parametrize("appended", [0, 1])
def test_native_and_generated_encoders_give_the_same_incremental_response(
    services, monkeypatch, version, appended
):
    reader = Reader(services, version)
    reader.make("a")
    session_id = opened(reader, reader.topic("a", 0))
    reader.append("a", 0, appended)
    reader.fetch(session_id, 1)
    monkeypatch.setattr("barnabas.fetch.response.NATIVE_VERSIONS", ())
    reader.fetch(session_id, 2)
    short, message = reader.peer.connection.sent[-2:]
    assert b"".join(short) == b"".join(message)


def test_f35_session_errors_are_not_logged(reader, caplog):
    session_id = opened(reader, reader.topic("a", 0))
    with caplog.at_level(logging.INFO):
        assert reader.fetch(99, 1).error_code == 70
        assert reader.fetch(session_id, 9).error_code == 71
    assert caplog.records == []
