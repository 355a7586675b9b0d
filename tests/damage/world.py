"""A simulated broker or cluster with every kind of file, and what its clients can observe."""

from contextlib import ExitStack, contextmanager
from copy import deepcopy
from itertools import product
from types import SimpleNamespace
from unittest import mock
from unittest.mock import patch

from barnabas.protocol import messages as m
from barnabas.protocol.record_batch import crc_matches, iter_batches, parse_header, parse_records
from harness.batches import build_batch
from harness.cluster import topic_request
from harness.sim.disk import MemoryDisk
from tests.cluster import requests
from tests.cluster.simulator import ClusterSimulator, StandaloneSimulator

ROOT = "/data"
TOPICS = {
    "orders": {"flush_messages": "1", "internal_segment_bytes": "600", "index_interval_bytes": "100"},
    "table": {"cleanup_policy": "compact", "internal_segment_bytes": "400", "min_cleanable_dirty_ratio": "0"},
}
SETTINGS = {
    "log.cleaner.enable": "true",
    "log.cleaner.backoff.ms": 300,
    "log.cleaner.dedupe.buffer.size": 1 << 20,
    "log.initial.task.delay.ms": 0,
    "log.flush.offset.checkpoint.interval.ms": 10**9,
    "offsets.commit.timeout.ms": 5000,
}


class UnavailableError(Exception):
    """A client gets an error that retrying does not cure."""


def consumed(result):
    """Return (offset, key, value) of a response's records that are not aborted, and the next offset."""
    found, offset, aborting, records = [], 0, set(), result.records or b""
    aborted = {(one.producer_id, one.first_offset) for one in result.aborted_transactions or ()}
    for at, header in iter_batches(records, allow_partial_tail=True):
        assert crc_matches(records, at, header), "a corrupt batch was served"
        begun = {one for one in aborted if one[1] <= header.last_offset}
        aborting, aborted = aborting | {producer for producer, _ in begun}, aborted - begun
        if header.is_control:
            aborting.discard(header.producer_id)
        elif header.producer_id not in aborting:
            found += [
                (one.offset, bytes(one.key or b""), bytes(one.value))
                for one in parse_records(records, at, header)
            ]
        offset = header.next_offset
    return found, offset


def files_of(disk, path=ROOT):
    """Return the content of every file, by path."""
    found = {}
    for name in disk.list_dir(path):
        if disk.is_dir(inner := f"{path}/{name}"):
            found |= files_of(disk, inner)
        else:
            found[inner] = disk.open_readonly(inner).read_at(0, disk.size(inner))
    return found


def disk_with(files, clock):
    disk = MemoryDisk(clock)
    for path, content in files.items():
        disk.make_dirs(path.rpartition("/")[0])
        disk.open(path, create=True).write_at(0, [content])
    disk.keep_all()
    return disk


@contextmanager
def resumed(kind, saved, files):
    """Yield a world in which no node runs, with each node's files and the clients of an earlier one."""
    world = kind()
    vars(world).update(deepcopy(saved))
    world.clock.advance_ms(world.now_ms)
    world.random.seed(world.now_ms)  # or ids would be drawn again
    world.disks = {node_id: disk_with(own, world.clock) for node_id, own in files.items()}
    with ExitStack() as stack:
        with mock.patch.object(world, "start"):
            stack.enter_context(world)
        yield world


class World(ClusterSimulator):
    """Three brokers and a controller, and the clients' view of them."""

    replicas = (1, 2, 3)

    def __init__(self):
        super().__init__(**SETTINGS)
        self.topic_ids, self.times, self.producer_ids = {}, [], set()
        self.idempotent = self.last_batch = None
        self.sequence = self.written = 0
        self.acknowledged = {name: {} for name in TOPICS}

    def saved(self):
        """Return what `resumed` needs apart from the files."""
        names = "topic_ids", "times", "producer_ids", "last_batch", "now_ms", "acknowledged"
        return {name: getattr(self, name) for name in names}

    def leader(self, topic):
        return self.image.partition(topic, 0).leader

    def call(self, topic, request):
        """Send a request to a topic's leader until it succeeds, and return the innermost result."""
        for _ in range(40):
            leader = self.leader(topic)
            response = self.ask(leader, request) if leader in self.brokers else None
            if response is not None and not (result := requests.result(response)).error_code:
                return result
            self.run_for(100)
        raise UnavailableError(f"{topic}: {response}")

    # Writing

    def create(self):
        for name, configs in TOPICS.items():
            created = self.ask(1, topic_request(name, [self.replicas], **configs))
            self.topic_ids[name] = created.topics[0].topic_id
        for key_type in (0, 1):
            self.ask(1, requests.find_coordinator("x", key_type))
        self.run_for(500)
        self.idempotent = self.new_producer()

    def new_producer(self, transactional_id=None):
        request = m.InitProducerIdRequest(transactional_id=transactional_id, transaction_timeout_ms=60_000)
        result = self.call("__transaction_state" if transactional_id else "orders", request)
        self.producer_ids.add(result.producer_id)
        return {"producer_id": result.producer_id, "producer_epoch": result.producer_epoch}

    def produce(self, topic, batch, **fields):
        request = requests.produce(self.topic_ids[topic], 0, batch, timeout_ms=5000, **fields)
        offset = self.call(topic, request).base_offset
        self.acknowledged[topic][offset] = bytes(parse_records(batch, 0, parse_header(batch))[0].value)
        return offset

    def batch(self, text, **fields):
        self.written += 1
        self.times.append(self.clock.wall_ms())
        return build_batch([f"{text} {self.written}".encode()], timestamp=self.times[-1], **fields)

    def write(self):
        """Fill a few segments of each topic, commit offsets and change a config."""
        for number in range(12):
            self.last_batch = self.batch("order", base_sequence=self.sequence, **self.idempotent)
            self.sequence += 1
            self.produce("orders", self.last_batch)
            self.produce("table", self.batch("row", key=b"hot" if number % 3 else b"%d" % self.written))
            if number % 3 == 2:
                producer, commit = self.new_producer("txn"), number == 5
                text = "committed" if commit else "aborted"
                batch = self.batch(text, base_sequence=0, is_transactional=True, **producer)
                self.produce("orders", batch, transactional_id="txn")
                end = m.EndTxnRequest(transactional_id="txn", committed=commit, **producer)
                self.call("__transaction_state", end)
                self.call(
                    "__consumer_offsets", requests.commit(self.topic_ids["orders"], "group", self.written)
                )
        self.call("orders", requests.set_config(2, "orders", "retention.ms", str(10**10 + self.written)))
        self.run_for(2500)

    def delete_records(self, offset):
        self.call("orders", requests.delete_records("orders", offset))

    # Reading

    def offset(self, topic, timestamp):
        partitions = [m.ListOffsetsRequestListOffsetsPartition(timestamp=timestamp)]
        topics = [m.ListOffsetsRequestListOffsetsTopic(name=topic, partitions=partitions)]
        return self.call(topic, m.ListOffsetsRequest(replica_id=-1, topics=topics)).offset

    def records(self, topic):
        """Return (offset, key, value) of what a read_committed consumer gets that checks no CRC."""
        found, offset = [], self.offset(topic, -2)
        while True:
            result = self.call(topic, requests.fetch(self.topic_ids[topic], 0, offset, isolation_level=1))
            if not result.records:
                return found
            records, offset = consumed(result)
            found += records

    def check_served(self):
        """Check that each record that a replica serves, at either isolation level, is the acknowledged one.

        A consumer starts at every offset, because the aborted transactions in a response depend on that.
        """
        for node_id, topic, level in product(self.brokers, TOPICS, (0, 1)):
            acknowledged, reached = self.acknowledged[topic], 0
            for start in range(max(acknowledged, default=0) + 5):
                if start < reached and (not level or topic != "orders"):
                    continue
                request = requests.fetch(self.topic_ids[topic], 0, start, isolation_level=level)
                records, reached = consumed(requests.result(self.ask(node_id, request)))
                for offset, _, value in records:
                    where = f"broker {node_id} serves {value} at {topic} {offset}, isolation level {level}"
                    assert value == acknowledged.get(offset), where
                    assert not (level and value.startswith(b"aborted")), where

    def check_derived(self):
        """Check that all replicas have the same aborted transactions and producers, from the log start on."""

        def derived(node_id):
            log = self.partition(node_id, "orders").log
            start, states = log.log_start_offset, (one.snapshot() for one in log.producers.producers.values())
            entries = (one for segment in log.segments for one in segment.transaction_index.entries)
            return (
                [one for one in entries if one.first_offset >= start],
                sorted(one for one in states if one.last_offset >= start),
            )

        first, *others = map(derived, self.replicas)
        assert others == [first] * len(others)

    def observe(self):
        """Return all that clients can see, by the topic that holds it. Raises UnavailableError."""
        resource = m.DescribeConfigsRequestDescribeConfigsResource(
            resource_type=2, resource_name="orders", configuration_keys=["retention.ms"]
        )
        (described,) = self.ask(min(self.brokers), m.DescribeConfigsRequest(resources=[resource])).results
        if any(self.image.partition(name, 0) is None for name in (*TOPICS, "__consumer_offsets")):
            return {"__cluster_metadata": None}
        committed = self.call("__consumer_offsets", requests.offsets_of("group")).topics
        return {
            "orders": {
                "records": self.records("orders"),
                "end": self.offset("orders", -1),
                "by time": [self.offset("orders", time) for time in self.times],
            },
            "table": {
                "records": sorted(
                    {key: (at, key, value) for at, key, value in self.records("table")}.values()
                ),
                "end": self.offset("table", -1),
            },
            "__consumer_offsets": [one.partitions[0].committed_offset for one in committed],
            "__cluster_metadata": described.configs[0].value,
        }

    def check_producers(self, *, is_complete):
        """Check that no producer id is issued again and, unless records are lost, that a retry is known."""
        known, end = set(self.producer_ids), self.offset("orders", -1)
        assert self.new_producer()["producer_id"] not in known
        if is_complete:
            assert self.produce("orders", self.last_batch) < end == self.offset("orders", -1)


class Standalone(StandaloneSimulator, World):
    replicas = (1,)


def lose_unsynced_writes(world):
    """Restart after a power failure that keeps nothing but what was synced."""
    disk = world.disks[1]
    crash = disk.crash
    never_kept = SimpleNamespace(randrange=lambda stop: int(stop == 4))  # see `_crash_file`
    with patch.object(disk, "crash", lambda *_, **__: crash(never_kept)):
        world.kill(1, power=True)
    world.start(1)
