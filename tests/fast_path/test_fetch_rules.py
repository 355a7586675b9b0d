"""The fetch rules that need a real disk, a session or a whole broker, on both paths."""

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.fetch import service
from barnabas.protocol import messages as m
from barnabas.storage.producer_state.states import AppendOrigin
from harness.batches import build_batch
from harness.wire import decode_response, produce_request
from tests.fast_path.stage import Client, running
from tests.support.storage_setup import marker

TIMESTAMP_MS = 1_700_000_000_000
BATCH = build_batch([b"v" * 100], timestamp=TIMESTAMP_MS)
SIZE = len(BATCH)
PER_SEGMENT, BATCHES = 150, 200


class Stage:
    """Topic `t` with BATCHES in two segments of partition 0, and one in each of two more partitions."""

    def __init__(self, broker):
        self.broker, self.client = broker, Client(broker, "reader")
        self.topic_id = broker.make_topic("t", 3)
        assert broker.configure("t", "internal.segment.bytes", str(PER_SEGMENT * SIZE)) == 0
        for partition in [0] * BATCHES + [1, 2]:
            self.append(partition)

    def append(self, partition):
        response = self.broker.admin.ask(produce_request("t", BATCH, partition), 9)
        assert response.responses[0].partition_responses[0].error_code == 0

    def request(self, *offsets, partition_max_bytes=1 << 20, **fields):
        """`offsets` are those of partitions 0, 1 and 2; None leaves one out."""
        partitions = [
            m.FetchRequestFetchPartition(
                partition=number, fetch_offset=offset, partition_max_bytes=partition_max_bytes
            )
            for number, offset in enumerate(offsets)
            if offset is not None
        ]
        topic = m.FetchRequestFetchTopic(topic="t", topic_id=self.topic_id, partitions=partitions)
        usual = {"min_bytes": 1, "max_bytes": 1 << 20, "topics": [topic] if partitions else []}
        return m.FetchRequest(**usual | fields)

    def fetch(self, *offsets, version=17, **fields):
        """Return the partitions of a response, which the fast path must have served if it is on."""
        fast_path = self.broker._dispatcher.fast_path
        before = fast_path and self.broker.paths("Fetch").get("", 0)
        self.response = self.client.ask(self.request(*offsets, **fields), version)
        if fast_path:
            assert self.broker.paths("Fetch").get("", 0) == before + 1, self.broker.paths("Fetch")
        return [one for topic in self.response.responses for one in topic.partitions]

    def open_session(self, *offsets):
        return self.client.ask(self.request(*offsets, session_epoch=0), 17).session_id

    def stored(self, offset, count):
        """Return the bytes of these batches of partition 0."""
        files = self.broker.files()
        return b"".join(files[name] for name in sorted(files) if name[:4] + name[-4:] == "t-0/.log")[
            offset * SIZE : (offset + count) * SIZE
        ]


@pytest.fixture(params=["python", "extension"])
def stage(request, tmp_path):
    settings = [f"fetch.max.bytes={(PER_SEGMENT + 10) * SIZE}"]
    with running(tmp_path, is_fast=request.param == "extension", settings=settings) as broker:
        yield Stage(broker)


def test_f2_f8_every_version_has_its_fields_and_one_entry_for_a_topic(stage):
    stage.broker.partition("t").delete_records(3)
    for version in range(4, 19):
        first, second = stage.fetch(BATCHES - 1, 1, version=version)
        assert len(stage.response.responses) == 1
        assert (first.high_watermark, first.last_stable_offset, len(first.records)) == (
            BATCHES,
            BATCHES,
            SIZE,
        )
        assert first.log_start_offset == (3 if version >= 5 else -1)
        assert (second.partition_index, second.preferred_read_replica, bytes(second.records)) == (1, -1, b"")


def test_f4_the_broker_caps_max_bytes_and_min_bytes(stage):
    for _ in range(20):
        stage.append(1)
    first, second = stage.fetch(0, 0, min_bytes=1 << 20, max_wait_ms=60_000)
    assert (len(first.records), len(second.records)) == (PER_SEGMENT * SIZE, 10 * SIZE)


def test_f9_a_deleted_topics_id_is_not_served_from_its_successor(stage):
    session_id = stage.open_session(None, 0)
    stage.broker.delete_topic("t")
    stage.broker.make_topic("t", 3)
    for _ in range(3):
        stage.append(1)
    response = stage.client.ask(stage.request(session_id=session_id, session_epoch=1), 17)
    assert response.responses[0].partitions[0].error_code == ErrorCode.INCONSISTENT_TOPIC_ID


def test_f17_an_aborted_transaction_is_listed_only_for_read_committed(stage):
    partition = stage.broker.partition("t", 1)
    aborted = build_batch([b"v"], producer_id=7, producer_epoch=0, base_sequence=0, is_transactional=True)
    for batch in aborted, marker(7, commit=False):
        partition.log.append([batch], leader_epoch=partition.leader_epoch, origin=AppendOrigin.COORDINATOR)
    partition.maybe_advance_high_watermark()
    (committed,) = stage.fetch(None, 0, isolation_level=1)
    assert [(one.producer_id, one.first_offset) for one in committed.aborted_transactions] == [(7, 1)]
    assert stage.fetch(None, 0)[0].aborted_transactions is None


@pytest.mark.quick(cases=1)
def test_f18_f19_f45_each_offset_gets_the_stored_bytes_from_its_batch_on(stage):
    for offset in range(BATCHES):
        (found,) = stage.fetch(offset, partition_max_bytes=SIZE)
        assert bytes(found.records) == stage.stored(offset, 1), offset


def test_f20_f23_a_fetch_stops_at_the_end_of_its_segment(stage):
    assert bytes(stage.fetch(PER_SEGMENT - 2)[0].records) == stage.stored(PER_SEGMENT - 2, 2)


def test_f27_f30_a_parked_fetch_ends_at_an_append_or_a_lost_leadership(stage):
    def park(offset):
        count = len(stage.client.responses)
        stage.client.send(stage.request(None, offset, max_wait_ms=60_000), 10)
        stage.broker.settle()
        assert len(stage.client.responses) == count

    def result():
        stage.broker.settle()
        assert not stage.client.requests_in_flight
        return decode_response(stage.client.responses[-1], 1, 10).responses[0].partitions[0]

    park(1)
    stage.append(1)
    assert len(result().records) == SIZE
    park(2)
    stage.broker.assign(stage.broker.partition("t", 1), 2, [1, 2], [1, 2])
    assert result().error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_f37_a_session_returns_what_has_changed_and_rotates_its_partitions(stage):
    session_id, epochs = stage.open_session(BATCHES, 1, 1), iter(range(1, 10))

    def fetch(*offsets, **fields):
        found = stage.fetch(*offsets, session_id=session_id, session_epoch=next(epochs), **fields)
        return {one.partition_index: len(one.records) for one in found}

    assert fetch() == {}
    stage.broker.partition("t").delete_records(1)
    assert fetch() == {0: 0}
    assert fetch() == {}
    stage.append(1)
    stage.append(2)
    assert fetch(max_bytes=SIZE) == {1: SIZE, 2: 0}
    assert fetch(max_bytes=SIZE) == {2: SIZE}


def test_f37_a_topic_may_be_deleted_while_a_large_response_settles(stage, monkeypatch):
    monkeypatch.setattr(service, "INLINE_FETCH_PARTITIONS_MAX", 1)
    session = stage.broker.services.fetch_sessions.get(stage.open_session(BATCHES, 1, 1))
    settling = []
    monkeypatch.setattr(service.FetchService, "settle", lambda _, *arguments: settling.append(arguments))
    stage.broker._dispatcher.fast_path = stage.broker.services.extension = None
    stage.fetch(session_id=session.id, session_epoch=1)
    steps = stage.broker.services.fetches._settle_in_steps(*settling[0])
    next(steps)
    stage.broker.delete_topic("t")
    assert len(list(steps)) == 2
    assert len(session.reading.changed()) == 3


def test_f39_a_fetch_beyond_its_quota_gets_no_records(stage):
    entity = m.AlterClientQuotasRequestEntityData(entity_type="client-id", entity_name="reader")
    rate = m.AlterClientQuotasRequestOpData(key="consumer_byte_rate", value=10 * SIZE)
    entry = m.AlterClientQuotasRequestEntryData(entity=[entity], ops=[rate])
    assert stage.broker.admin.ask(m.AlterClientQuotasRequest(entries=[entry]), 1).entries[0].error_code == 0
    assert len(stage.fetch(None, 0)[0].records) == SIZE
    throttled = stage.client.ask(stage.request(0), 17)
    assert throttled.throttle_time_ms > 0
    assert not throttled.responses


@pytest.mark.parametrize("stage", ["extension"], indirect=True)
def test_f41_the_extension_copies_only_small_slices(stage):
    counters = stage.client.traffic.output
    assert len(stage.fetch(BATCHES - 1)[0].records) == counters.staged_bytes == SIZE
    assert len(stage.fetch(BATCHES - 20)[0].records) > stage.client.traffic.zero_copy_min_bytes
    assert counters.staged_bytes == SIZE
