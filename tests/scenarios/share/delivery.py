"""Sessions, acquisition and acknowledgement."""

import random
import time

from barnabas.protocol import messages as m
from barnabas.protocol.record_batch import iter_batches
from harness.batches import build_batch
from harness.share import ACCEPT, GAP, REJECT, RELEASE, RENEW, acquired
from harness.waiting import wait_until
from harness.wire import produce_request
from tests.scenarios.share.client import LONG_MS
from tests.support.recording_client import UNKNOWN_ID

ONLY_ACKS = {"max_wait_ms": 0, "min_bytes": 0, "max_bytes": 0, "max_records": 0, "batch_size": 0}


def acknowledgement_types(client, version=2):
    a, b = client.queue(3, 3, 4)
    a.version = b.version = version
    a.fetch()
    client.stored()
    b.fetch()
    a.ack((0, 1, ACCEPT))
    client.stored()
    a.ack((3, 7, RELEASE, RELEASE, REJECT, GAP, ACCEPT))
    client.stored()
    client.offsets()
    b.fetch()
    a.fetch((2, 2, ACCEPT), (8, 9, RELEASE))
    b.fetch((3, 4, REJECT))
    client.stored()
    a.ack((8, 9, ACCEPT))
    client.stored()
    client.offsets()


def version_1(client):
    acknowledgement_types(client, 1)
    client.produce(1)
    client.members[0].fetch()
    client.members[0].ack((10, 10, RENEW))


def invalid_acknowledgements(client):
    a, b = client.queue(5, 5, 5)
    a.fetch(max_records=5)
    b.fetch(max_records=5)
    for acks in (
        [(5, 9, ACCEPT)], [(5, 6, ACCEPT)], [(0, 9, ACCEPT)], [(0, 1, ACCEPT), (5, 5, ACCEPT)],
        [(10, 12, ACCEPT)], [(0, 12, ACCEPT)], [(3, 2, ACCEPT)], [(2, 3, ACCEPT), (0, 1, ACCEPT)],
        [(0, 1, ACCEPT), (1, 2, ACCEPT)], [(0, 1)], [(0, 2, ACCEPT, ACCEPT)], [(0, 0, 5)], [(0, 0, -1)],
        [(0, 0, RENEW)], [(-5, -3, ACCEPT)], [(-1, -1, ACCEPT)], [(0, 2**63 - 1, ACCEPT)],
    ):  # fmt: skip
        a.ack(*acks)
    a.fetch((5, 9, ACCEPT), **ONLY_ACKS)
    a.fetch((3, 2, ACCEPT), **ONLY_ACKS)
    client.stored()
    for ack in ((2, 2, ACCEPT), (2, 2, ACCEPT), (0, 0, ACCEPT), (0, 0, RELEASE), (0, 1, ACCEPT)):
        a.ack(ack)
    b.ack((5, 9, RELEASE))
    b.ack((5, 9, ACCEPT))
    b.ack((5, 6, ACCEPT))
    a.ack((3, 4, ACCEPT))
    a.fetch()
    a.ack((0, 14, ACCEPT))
    a.ack((0, 14, ACCEPT))
    a.ack((15, 15, ACCEPT))
    a.ack((0, 0, ACCEPT), partitions=[7])
    client.stored()


def sessions(client):
    a, b = client.queue(2, partitions=2)
    for epoch in (1, -1, -2):
        a.fetch(epoch=epoch)
        a.ack(epoch=epoch)
    a.ack(epoch=0)
    a.fetch((0, 0, ACCEPT))
    for fields in (
        {"group_id": None},
        {"group_id": ""},
        {"member_id": None},
        {"member_id": ""},
        {"member_id": "m" * 37},
    ):
        b.fetch(epoch=0, partitions=[], **fields)
        b.ack(epoch=1, **fields)
    a.fetch(partitions=[0, 1])
    a.fetch((0, 1, ACCEPT), epoch=5)
    a.ack((0, 1, ACCEPT), epoch=5)
    a.fetch(partitions=[])
    a.fetch(partitions=[])
    a.fetch(partitions=[1])
    a.ack()
    client.produce(1, partition=1)
    a.fetch(partitions=[])
    client.produce(1, partition=1)
    forgotten = [m.ShareFetchRequestForgottenTopic(topic_id=client.topic_id, partitions=[1])]
    client.keep("forgotten", a.wire.ask(a.requests.fetch(partitions=[], forgotten_topics_data=forgotten), 2))
    b.fetch(epoch=0, partitions=[1])
    a.ack((0, 0, ACCEPT), partitions=[1])
    a.fetch(epoch=0)
    a.fetch((0, 0, ACCEPT), epoch=-1)
    a.fetch(epoch=2)
    b.fetch()
    b.ack(epoch=-1)
    client.stored()
    a.fetch(epoch=0, partitions=[0, 1])


def unknown_partitions(client):
    a, b = client.queue(1)
    a.fetch(partitions=[0, 5, -1])
    a.fetch(partitions=[])
    a.fetch((0, 0, ACCEPT), partitions=[5])
    b.requests.topic_id = UNKNOWN_ID
    b.fetch()
    b.fetch((0, 0, ACCEPT))
    b.ack((0, 0, ACCEPT))
    c = client.member("c")
    c.requests.group = "never initialized"
    c.fetch()
    c.ack((0, 0, ACCEPT))


def deleted_topic(client):
    a, _ = client.queue(2)
    a.fetch()
    client.recorder.wire.delete_topic(client.name)
    client.settle(2)
    a.ack((0, 0, ACCEPT))
    a.fetch(partitions=[])
    client.offsets()
    client.stored()


def disconnect(client):
    a, b = client.queue(3)
    a.fetch()
    b.park()
    a.wire.close()
    b.woken()
    client.member("a").fetch(epoch=1)


def waiting(client):
    a, b = client.queue()
    a.park()
    client.produce(2)
    a.woken()
    b.park()
    a.ack((0, 1, RELEASE))
    b.woken()
    a.park(min_bytes=200)
    client.produce(1)
    assert not a.wire.is_readable(0.1)
    client.produce(20)
    a.woken()
    client.produce(1)
    a.fetch(min_bytes=10_000, max_wait_ms=100)


def lock_expiry(client):
    a, b = client.queue(3, record_lock_duration_ms=1000, delivery_count_limit=2)
    a.fetch()
    b.fetch(max_wait_ms=LONG_MS)
    b.fetch(max_wait_ms=1500)
    b.ack((0, 2, ACCEPT))
    client.stored()
    client.produce(1)
    a.fetch()
    b.fetch(max_wait_ms=LONG_MS)


def renew(client):
    a, b = client.queue(4)
    a.fetch()
    b.fetch()
    a.ack((0, 3, RENEW), is_renew_ack=True)
    b.ack((0, 3, RENEW), is_renew_ack=True)
    a.ack((0, 1, ACCEPT, RENEW), is_renew_ack=True)
    client.produce(1)
    a.fetch((1, 3, RENEW), is_renew_ack=True, **ONLY_ACKS)
    client.stored()
    client.configure(renew_acknowledge_enable="false")
    a.ack((1, 3, RENEW), is_renew_ack=True)
    a.ack((1, 2, ACCEPT, RENEW), is_renew_ack=True)
    for field in ONLY_ACKS:
        a.fetch((3, 3, ACCEPT), is_renew_ack=True, **ONLY_ACKS | {field: 1})


def delivery_limit(client, limit=5):
    a, _ = client.queue(8, delivery_count_limit=limit)
    held = a.fetch()
    client.produce(2)
    while held:
        a.ack(*[(first, last, RELEASE) for first, last, _ in held])
        held = a.fetch()
    client.stored()


def delivery_limit_2(client):
    delivery_limit(client, 2)


def delivery_limit_3(client):
    delivery_limit(client, 3)


def record_limits(client):
    a, b = client.queue(*[4] * 14)
    a.fetch(max_records=1)
    a.fetch(max_records=5)
    a.fetch(max_records=16, batch_size=5)
    a.fetch(max_records=0)
    a.fetch(max_records=-1)
    a.fetch(max_bytes=1)
    a.fetch(max_bytes=300)
    b.fetch(max_records=1, share_acquire_mode=1)
    b.fetch(max_records=5, batch_size=1, share_acquire_mode=1)
    a.fetch(max_records=1)
    a.ack((0, 27, RELEASE))
    b.fetch(max_records=2, share_acquire_mode=1)
    b.fetch(max_records=3)
    b.fetch(max_records=1)
    b.fetch(max_bytes=1)
    b.fetch(max_bytes=0)
    b.fetch(batch_size=1)
    b.fetch(share_acquire_mode=2)


def window(client):
    a, b = client.queue(*[30] * 9, partition_max_record_locks=100)
    a.fetch()
    b.fetch()
    a.ack((10, 119, ACCEPT))
    b.fetch()
    a.ack((5, 9, RELEASE))
    b.fetch()
    b.ack((5, 9, ACCEPT))
    b.park(share_acquire_mode=1)
    a.ack((0, 4, ACCEPT))
    b.woken()
    a.fetch()
    client.offsets()


def from_latest(client):
    a, _ = client.queue(3, auto_offset_reset="latest")
    client.offsets()
    a.fetch(max_wait_ms=1000)
    client.stored()
    client.produce(2)
    a.fetch()
    a.ack((3, 3, ACCEPT))
    client.offsets()


def by_duration(client):
    a, _ = client.queue(3, auto_offset_reset="by_duration:PT1H")
    client.produce(2, timestamp=int(time.time() - 5400) * 1000, step_ms=5_000_000)
    a.fetch(max_wait_ms=LONG_MS)


def by_duration_without_match(client):
    a, _ = client.queue(3, auto_offset_reset="by_duration:P1DT1M")
    a.fetch(max_wait_ms=5000)
    client.produce(2, timestamp=int(time.time()) * 1000)
    a.fetch(max_wait_ms=LONG_MS)


def log_start_moves(client):
    a, b = client.queue(5, 5, 5, 5)
    a.fetch(max_records=10)
    a.ack((0, 2, RELEASE))
    client.delete_records(12)
    client.keep(
        "acquired", wait_until(lambda: acquired(b.wire.ask(b.requests.fetch(max_records=1), 2)), "records")
    )
    a.ack((3, 9, RELEASE))
    b.ack((12, 14, ACCEPT))
    client.stored()
    client.offsets()


def compacted(client):
    client.topic(cleanup_policy="compact", segment_ms="1000", min_cleanable_dirty_ratio="0")
    a, b = client.queue()
    client.produce(2, key=b"x")
    a.fetch()
    a.ack((0, 1, RELEASE))
    for key in b"yxxz":
        client.produce(2, key=bytes([key]))
    client.produce(1, key=b"roll", timestamp=int(time.time()) * 1000)
    wait_until(
        lambda: next(iter_batches(client.recorder.wire.fetch(client.name, 0).records))[1].base_offset,
        "compaction",
    )
    b.fetch(max_records=1)
    b.fetch(max_records=1)
    b.fetch((2, 3, GAP, ACCEPT), (6, 7, GAP, ACCEPT))
    client.stored()


def _transactions(client, isolation):
    client.topic(segment_ms=str(2**62))
    a, _ = client.queue(1, isolation_level=isolation)

    def succeed(request, version, result=lambda response: response):
        return wait_until(
            lambda: not result(got := client.ask_unrecorded(request, version)).error_code and got, "success"
        )

    producer = succeed(
        m.InitProducerIdRequest(transactional_id=client.name, transaction_timeout_ms=60_000), 5
    )
    for committed in (False, True, False, None):
        ids = {"producer_id": producer.producer_id, "producer_epoch": producer.producer_epoch}
        request = produce_request(
            client.name, build_batch([b"v"] * 2, base_sequence=0, is_transactional=True, **ids)
        )
        request.transactional_id = client.name
        succeed(request, 12, lambda response: response.responses[0].partition_responses[0])
        client.produce(1)
        if committed is not None:
            producer = succeed(m.EndTxnRequest(transactional_id=client.name, committed=committed, **ids), 5)
    a.ack(*[(first, last, ACCEPT) for first, last, _ in a.fetch()])
    client.stored()
    client.offsets()


def read_committed(client):
    _transactions(client, "read_committed")


def read_uncommitted(client):
    _transactions(client, "read_uncommitted")


def stored_state(client):
    a, _ = client.queue(*[4] * 6)
    batches = (4, 5, 2, 1), (6, 7, 0, 1), (12, 13, 4, 1), (16, 17, 0, 2)
    client.state("Write", *batches, start_offset=2, state_epoch=1, delivery_complete_count=4)
    a.fetch(max_records=1)
    a.fetch()
    a.ack((2, 3, ACCEPT))
    client.stored()


def fenced_write(client):
    a, _ = client.queue(4)
    a.fetch()
    client.state("Initialize", state_epoch=50, start_offset=2)
    a.ack((0, 3, ACCEPT))
    a.fetch(max_wait_ms=LONG_MS)
    client.state("Read", leader_epoch=9)
    a.ack((2, 3, ACCEPT))
    a.fetch(max_wait_ms=5000)


def at_random(client, seed):
    rng = random.Random(seed)
    members = client.queue(partition_max_record_locks=100, delivery_count_limit=rng.choice((2, 4, 5)))
    client.member("keeps the state loaded").fetch()
    held = {member: [] for member in members}
    for _ in range(80):
        member, action = rng.choice(members), rng.random()
        if action < 0.15:
            client.produce(*rng.choices((1, 3, 8, 20), k=3))
        elif action < 0.55 or not held[member]:
            mode, most, size = rng.randrange(2), rng.choice((1, 5, 30)), rng.choice((4, 500))
            held[member] += member.fetch(share_acquire_mode=mode, max_records=most, batch_size=size)
        elif action < 0.96:
            first, last, count = held[member].pop(rng.randrange(len(held[member])))
            end = rng.choice((last, last, rng.randint(first, last)))
            held[member] += [(end + 1, last, count)] * (end < last)
            types = rng.choices((ACCEPT, RELEASE, RELEASE, REJECT), k=rng.choice((1, 1, end - first + 1)))
            member.ack((first, end, *types))
        else:
            member.ack(epoch=-1)
            held[member] = []
    client.stored()
