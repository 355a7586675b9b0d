"""A simulated partition with 30 records in three segments, and ways to corrupt and read its replicas."""

from contextlib import contextmanager

from barnabas.base.errors import ErrorCode as E
from barnabas.protocol import messages as m
from barnabas.protocol.record_batch import crc_matches, iter_batches, parse_records
from barnabas.storage.quarantine import quarantined_in
from barnabas.storage.repair.replacement import segments_in
from harness.batches import build_batch
from tests.cluster import requests
from tests.cluster.stage import TOPIC, Stage, values_of

VALUES = [b"value %02d" % number for number in range(30)]
PATH = f"/data/{TOPIC}-0"
CLEANER = {
    "log_cleaner_enable": "true",
    "log_cleaner_backoff_ms": 300,
    "log_cleaner_dedupe_buffer_size": 1 << 20,
}


@contextmanager
def filled(replicas=(1, 2, 3), **settings):
    with Stage(**settings) as stage:
        stage.create([replicas], internal_segment_bytes="800", index_interval_bytes="100")
        assert {stage.produce(value) for value in VALUES} == {E.NONE}
        stage.run_for(1500)
        yield stage


@contextmanager
def compacted(replicas=(1, 2, 3), **settings):
    """Every third record has a key of its own, and the others share one."""
    with Stage(**CLEANER, **settings) as stage:
        stage.create(
            [replicas], internal_segment_bytes="800", cleanup_policy="compact", min_cleanable_dirty_ratio="0"
        )
        for number, value in enumerate(VALUES):
            put(stage, b"k--" if number % 3 else b"k%02d" % number, value)
        stage.run_until(lambda: all(len(stage.values(one)) < 20 for one in replicas), every_ms=200)
        stage.run_for(1500)
        yield stage


def put(stage, key, value):
    batch = build_batch([value], key=key, timestamp=stage.clock.wall_ms())
    assert stage.result(stage.state.leader, requests.produce(stage.topic_id, 0, batch)).error_code == E.NONE


def transaction(stage, value, *, commit):
    """Write one record and its marker."""

    def call(topic, request):
        return stage.result(stage.image.partition(topic, 0).leader, request)

    found = call(
        "__transaction_state", m.InitProducerIdRequest(transactional_id="x", transaction_timeout_ms=60_000)
    )
    producer = {"producer_id": found.producer_id, "producer_epoch": found.producer_epoch}
    batch = build_batch(
        [value], timestamp=stage.clock.wall_ms(), base_sequence=0, is_transactional=True, **producer
    )
    assert not call(TOPIC, requests.produce(stage.topic_id, 0, batch, transactional_id="x")).error_code
    assert not call(
        "__transaction_state", m.EndTxnRequest(transactional_id="x", committed=commit, **producer)
    ).error_code
    stage.run_for(100)


def locate(stage, node_id, offset, topic=TOPIC):
    """Return the file, position and size of the batch with this offset; the broker may be stopped."""
    disk, folder = stage.disks[node_id], f"/data/{topic}-0"
    names = [name for name in disk.list_dir(folder) if name.endswith(".log") and int(name[:20]) <= offset]
    file = disk.open(f"{folder}/{names[-1]}")
    for position, header in iter_batches(file.read_at(0, file.size())):
        if header.base_offset == offset:
            return file, position, header.size_bytes
    raise AssertionError(f"no batch {offset}")


def corrupt(stage, node_id, offset, topic=TOPIC, at=65, content=b"\xff\xfe"):
    file, position, _ = locate(stage, node_id, offset, topic)
    file.write_at(position + at, [content[: file.size() - position - at]])
    file.sync()


def flip(stage, node_id, offset, at=70, bit=1):
    file, position, _ = locate(stage, node_id, offset)
    corrupt(stage, node_id, offset, at=at, content=bytes([file.read_at(position + at, 1)[0] ^ bit]))


def remove_segment(stage, node_id, base_offset, suffix=""):
    for name in stage.disks[node_id].list_dir(PATH):
        if name.startswith(f"{base_offset:020d}{suffix}"):
            stage.disks[node_id].unlink(f"{PATH}/{name}")


def scrub(stage, *node_ids):
    for node_id in node_ids:
        stage.services(node_id).logs.scrub.begin()
        stage.services(node_id).logs.scrub.step(1 << 30)
    stage.run_for(1)


def kept(stage, node_id):
    disk = stage.disks[node_id]
    return [disk.open(path).read_at(0, 1 << 20) for path in quarantined_in(disk, PATH)]


def stored(stage, node_id):
    """Return the values in a replica's segments, also if its log is not open."""
    disk = stage.disks[node_id]
    return [
        value for path in segments_in(disk, PATH) for value in values_of(disk.open(path).read_at(0, 1 << 20))
    ]


def damaged(stage, node_id):
    return stage.services(node_id).logs.registry.damaged.reasons()


def wait_until_healed(stage, values=VALUES):
    def is_healed():
        registries = [stage.services(node_id).logs.registry for node_id in stage.brokers]
        return stage.is_in_sync() and not any(one.damaged.conditions for one in registries)

    stage.run_until(is_healed, every_ms=50)
    stage.run_for(500)
    for node_id in stage.state.replicas:
        assert stage.values(node_id) == values
    assert stage.services(1).replicas.offline_replicas(stage.state) == []
    assert stage.state.leader in stage.state.replicas


def consume(stage):
    values = []
    while (result := stage.fetch(stage.state.leader, len(values))).records:
        values += values_of(result.records)
    return values, result.error_code


def readable(stage, end):
    """Return (offset, value) of all that a read_committed consumer gets, if it seeks past each error."""
    found, offset = set(), 0
    while offset < end and stage.state.leader in stage.brokers:
        request = requests.fetch(stage.topic_id, 0, offset, isolation_level=1)
        request.topics[0].partitions[0].partition_max_bytes = 1
        result, offset = stage.result(stage.state.leader, request), offset + 1
        records = bytes(result.records or b"")
        for at, header in iter_batches(
            records[:0] if records[16:17] != b"\2" else records, allow_partial_tail=True
        ):
            is_aborted = any(
                one.first_offset <= header.base_offset for one in result.aborted_transactions or ()
            )
            if (
                crc_matches(records, at, header)
                and not header.is_control
                and not (is_aborted and header.is_transactional)
            ):
                found |= {(one.offset, bytes(one.value)) for one in parse_records(records, at, header)}
    return found
