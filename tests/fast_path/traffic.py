"""Seeded requests and changes, to be played once with the fast path and once without.

Most requests are those of clients in steady state. The script looks at the broker to choose them, so the two
runs send the same requests for as long as the two brokers are in the same state.
"""

import random
import re
from collections import Counter
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from functools import partial
from unittest import mock

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.uuids import NULL_UUID
from barnabas.config.definitions import TOPIC
from barnabas.config.value_types import ConfigError
from barnabas.protocol import messages as m
from barnabas.protocol.checksum import crc32c
from barnabas.protocol.compression import Codec
from barnabas.protocol.control_records import ControlType, build_end_txn_batch
from barnabas.protocol.record_batch_builder import BatchBuilder
from barnabas.replica.fast_settings import WITHOUT_EFFECT
from barnabas.replica.produce import AppendPartition
from barnabas.storage.indexes import index_pages
from barnabas.storage.producer_state.states import AppendOrigin
from barnabas.system.region import LeasedFile
from barnabas.system.worker import run_inline
from harness.wire import decode_response
from tests.fast_path.reference import without_extension
from tests.fast_path.stage import Client, Coordinator, JobOrder, Racks, running
from tests.fast_path.steady import latest_offsets_request
from tests.fuzz.native_cases import corrupted, unpadded

TOPICS = {"a": 3, "b": 1}
TRANSACTIONAL = (9, 10)
"""Producer ids."""
REFUSALS = (ErrorCode.PRODUCER_FENCED, ErrorCode.CONCURRENT_TRANSACTIONS, ErrorCode.TRANSACTION_ABORTABLE)
AUTHORIZER = (
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
    "super.users=User:admin",
)
_SAMPLES = ("3", "20", "96", "150", "400", "500", "2000000", "0.1", "true", "false", "*")
"""Sizes, times and counts near those of the traffic, and a value of each other type."""


def _other_values(definition):
    """Return the samples and the words of its validator that a topic setting accepts, without its default."""
    values = []
    for text in (*_SAMPLES, *re.findall(r"[A-Za-z]\w+", definition.validator)):
        with suppress(ConfigError):
            if definition.parse(text) != definition.default:
                values.append(text)
    assert values, f"no sample fits {definition.name}"
    return values


CONFIGS = {name: _other_values(TOPIC.definition(name)) for name in TOPIC.names()}
"""Every topic setting, so that a new one is compared without a change here."""


@dataclass
class Reader:
    """A consumer or a follower, with the offsets that it has reached and its session."""

    client: Client
    version: int
    replica_id: int
    isolation_level: int
    uses_session: bool
    offsets: dict = field(default_factory=dict)
    named: dict = field(default_factory=dict)
    session: tuple = (0, 0)
    is_awaiting: bool = False
    rack_id: str = ""


class Script:
    def __init__(self, broker, seed, is_fast, corruption_rate):
        self.broker, self.is_fast, self.corruption_rate = broker, is_fast, corruption_rate
        self.rng = rng = random.Random(seed)
        self.ids = {name: broker.make_topic(name, count) for name, count in TOPICS.items()}
        self.producers = [Client(broker, f"producer-{number}") for number in range(4)]
        self.readers = []
        for number, replica_id in enumerate((-1, -1, -1, -1, 2, 3)):
            version = rng.randint(11 if number % 2 else 4, 18) if replica_id < 0 else rng.randint(12, 18)
            client = Client(broker, f"reader-{number}")
            self.readers.append(
                Reader(client, version, replica_id, rng.randrange(2), number % 2 or number > 3)
            )
        self.exporter = Client(broker, "exporter")
        self.undo, self.limit_weight = [], 0.2
        self.racks, self.redirects = None, 0
        self.replicated = Counter()
        self.epochs = Counter()
        self.coordinator = Coordinator()
        self.coordinator.is_prompt = lambda: self.prompt
        self.coordinator.choose_code = lambda: self.refusal
        self.prompt, self.refusal = True, ErrorCode.NONE

    def rarely(self, usual, *unusual, rate=0.01):
        return self.rng.choice(unusual) if self.rng.random() < rate else usual

    def partitions(self):
        return [
            self.broker.partition(name, number) for name, count in TOPICS.items() for number in range(count)
        ]

    def maybe_corrupted(self, frame):
        return corrupted(frame, self.rng) if self.rng.random() < self.corruption_rate else unpadded(frame)

    # Appending

    def batch(self, partition, producer_ids=(-1, 7, 8), **options):
        rng = self.rng
        producer_id = rng.choice(producer_ids)
        options.setdefault(
            "is_transactional", self.rarely(producer_id in TRANSACTIONAL, producer_id >= 0, False)
        )
        if producer_id >= 0 and "producer_id" not in options:
            known = partition.log.producers.producers.get(producer_id)
            first = rng.choice((0, 2**31 - 20))
            epoch, sequence = (max(known.epoch, 0), known.last_sequence + 1) if known else (0, first)
            options["producer_id"] = producer_id
            if producer_id in TRANSACTIONAL and self.epochs[producer_id] > epoch:
                epoch, sequence = self.epochs[producer_id], 0
            options["producer_epoch"] = epoch + self.rarely(0, 1, -1)
            options["base_sequence"] = self.rarely(sequence, 0, sequence - 1, sequence + 1, rate=0.03) % 2**31
        codec = partition.validation_rules().codec or Codec.NONE
        builder = BatchBuilder(codec=self.rarely(codec, *Codec, rate=0.3), **options)
        now_ms = self.broker.services.clock.wall_ms()
        for _ in range(rng.choice((1, 1, 2, 6))):
            timestamp = self.rarely(now_ms + rng.randint(-22, 22), -1, 0, now_ms + 10**7, rate=0.003)
            builder.append(
                timestamp=timestamp,
                key=self.rarely(b"k", None, rate=0.1),
                value=rng.randbytes(rng.randrange(200)),
            )
        batch = bytearray(builder.build())
        if (pick := int.from_bytes(batch[17:21]) % 40) < 4:  # a wrong max timestamp; sarama 1.43 sends -1
            batch[35:43] = (-1, -1, now_ms - 30, now_ms + 10**7)[pick].to_bytes(8, "big", signed=True)
            batch[17:21] = crc32c(batch[21:], 0).to_bytes(4, "big")
        if rng.random() < self.corruption_rate:
            batch[rng.randrange(min(len(batch), 72))] ^= 1 << rng.randrange(8)
            batch[17:21] = self.rarely(crc32c(batch[21:], 0).to_bytes(4, "big"), batch[17:21], rate=0.2)
        return bytes(batch)

    def produce(self):
        """Send up to four Produce requests together; they may repeat each other's sequence numbers."""
        chosen = self.rng.sample(self.producers, self.rng.choice((1, 1, 2, 4)))
        requests = {one: self._produce_request() for one in chosen if not one.requests_in_flight}
        with self.broker.receiving_together():
            for client, request in requests.items():
                client.send(request, self.rng.randint(3, 13), self.maybe_corrupted)

    def _produce_request(self):
        rng, topics = self.rng, {}
        led = [
            one for one in self.partitions() if self.rarely(one.is_leader, True, rate=0.1)
        ] or self.partitions()
        in_transaction = rng.random() < 0.4 and rng.choice(TRANSACTIONAL)
        chosen = rng.sample(led, min(len(led), rng.choice((1, 1, 2, 3))))
        for partition in self.rarely(chosen, chosen * 2):
            producer_ids = (
                self.rarely([in_transaction], TRANSACTIONAL, [-1]) if in_transaction else (-1, 7, 8)
            )
            records = self.batch(partition, producer_ids)
            data = m.ProduceRequestPartitionProduceData(
                index=self.rarely(partition.partition, -1, 9),
                records=self.rarely(records, None, records * 2, records + b"x"),
            )
            topics.setdefault(partition.topic, []).append(data)
        return m.ProduceRequest(
            transactional_id=self.rarely("a" if in_transaction else None, None, "a", "é", rate=0.05),
            acks=self.rarely(rng.choice((-1, -1, 1, 0)), 2),
            timeout_ms=rng.choice((50, 400)),
            topic_data=[
                m.ProduceRequestTopicProduceData(name=name, topic_id=self.ids[name], partition_data=data)
                for name, data in topics.items()
            ],
        )

    def replicate(self):
        """Append to a follower what its leader might send."""
        partition = next((one for one in self.partitions() if not one.is_leader), None)
        if partition is None:
            return
        records, offset = b"", partition.log.log_end_offset
        for _ in range(self.rng.randint(1, 3)):
            epoch = self.rarely(partition.log.leader_epochs.latest_epoch, partition.leader_epoch, rate=0.1)
            epoch += self.rarely(0, 1, -1)
            offset = max(0, offset + self.rarely(0, -1, 5, 2**31, rate=0.03))
            producer_ids = (-1, 7, 8, *TRANSACTIONAL)
            batch = self.batch(partition, producer_ids, base_offset=offset, partition_leader_epoch=epoch)
            records += batch
            offset += batch[26] + 1
        records = self.maybe_corrupted(records[: self.rarely(None, -5, -70, rate=0.2)])
        try:
            size = self.is_fast and self.broker.replicas.grants.append_fetched(partition, records)
            self.replicated[bool(size)] += 1
            size = size or partition.append_as_follower(records)
        except ApiError as error:
            size = error.code
        self.producers[0].responses.append(size)
        partition.follow_watermarks(partition.log.log_end_offset - self.rng.choice((0, 0, 2)), 0)
        self.broker.replicas.bounds_moved(partition)

    def admit(self):
        """Let the coordinator respond to a waiting request, and decide how it treats the next ones."""
        self.prompt = self.rng.random() < 0.5
        self.refusal = self.rarely(ErrorCode.NONE, *REFUSALS, rate=0.1)
        if self.coordinator.waiting:
            self.coordinator.respond(self.rng.randrange(len(self.coordinator.waiting)))

    def _admit_all(self):
        """Make the coordinator respond to all waiting requests.

        This precedes changes of ACLs, topics, configs and time: a path may read them before or after a wait.
        """
        self.broker.settle()
        while self.coordinator.waiting:
            self.coordinator.respond()
            self.broker.settle()

    def end_transaction(self):
        """Write markers, which have a new epoch for newer clients. A partition may miss its marker."""
        producer_id = self.rng.choice(TRANSACTIONAL)
        self.epochs[producer_id] += self.rng.randrange(2)
        marker = build_end_txn_batch(
            control_type=self.rng.choice((ControlType.ABORT, ControlType.COMMIT)),
            coordinator_epoch=0,
            timestamp=self.broker.services.clock.wall_ms(),
            producer_id=producer_id,
            producer_epoch=self.epochs[producer_id],
        )
        for partition in self.partitions():
            if self.rng.random() < 0.9:
                self._append(partition, marker)

    def _append(self, partition, batch):
        one = AppendPartition(partition.topic, NULL_UUID, partition.partition, batch)
        self.broker.replicas.append(
            acks=1, timeout_ms=0, partitions=[one], respond=lambda _: None, origin=AppendOrigin.COORDINATOR
        )

    # Reading

    def fetch(self):
        rng, reader = self.rng, self.rng.choice(self.readers)
        if reader.client.requests_in_flight:
            return
        if reader.is_awaiting:
            self._take_response(reader)
        session_id, epoch = reader.session if reader.uses_session and reader.version >= 7 else (0, -1)
        wanted = [one for one in self.partitions() if self.rarely(self._serves(one, reader), True, False)]
        if not wanted and rng.random() < 0.9:
            return
        named = {(one.topic, one.partition): self._fetched(reader, one) for one in wanted}
        before, reader.named = reader.named if epoch > 0 else {}, named
        request = m.FetchRequest(
            max_wait_ms=rng.choice((0, 100, 500)),
            min_bytes=self.rarely(1, 0, 700, 5000, rate=0.3),
            max_bytes=self.rarely(1 << 20, -1, 0, 100, 900, rate=0.2),
            isolation_level=self.rarely(reader.isolation_level, 0, 1, 2),
            session_id=session_id,
            rack_id=reader.rack_id if reader.version >= 11 else "",
            session_epoch=self.rarely(epoch, -1, 0, epoch + 1),
            topics=[
                m.FetchRequestFetchTopic(topic=name, topic_id=self.ids[name], partitions=changed)
                for name in self.rarely(list(TOPICS), ["a", "b", "a"])
                if (
                    changed := [
                        one for key, one in named.items() if key[0] == name and before.get(key) != one
                    ]
                )
            ],
            forgotten_topics_data=[
                m.FetchRequestForgottenTopic(topic=name, topic_id=self.ids[name], partitions=[number])
                for name, number in before
                if (name, number) not in named
            ],
        )
        if reader.version < 15:
            request.replica_id = reader.replica_id
        elif reader.replica_id >= 0:
            epoch = self.rarely(5, 4, -1)
            request.replica_state = m.FetchRequestReplicaState(
                replica_id=reader.replica_id, replica_epoch=epoch
            )
        reader.is_awaiting = True
        reader.client.send(request, reader.version, self.maybe_corrupted)

    @staticmethod
    def _serves(partition, reader):
        if reader.replica_id >= 0:
            return reader.replica_id in partition.replica_set.followers
        return partition.is_leader or reader.version >= 11

    def _fetched(self, reader, partition):
        log, key = partition.log, (partition.topic, partition.partition)
        offset = min(max(reader.offsets.get(key, 0), log.log_start_offset), log.log_end_offset)
        offset = self.rarely(
            offset, self.rng.randint(log.log_start_offset - 1, log.log_end_offset + 1), rate=0.04
        )
        one = m.FetchRequestFetchPartition(
            partition=partition.partition,
            fetch_offset=offset,
            partition_max_bytes=self.rarely(1 << 20, -1, 0, 100, 600, rate=0.05),
        )
        if reader.version >= 9:
            one.current_leader_epoch = self.rarely(partition.leader_epoch, -1, -2, 0, 99)
        if reader.replica_id >= 0:
            one.log_start_offset = log.log_start_offset
            one.last_fetched_epoch = self.rarely(log.leader_epochs.epoch_for(offset - 1), 0, 99)
        return one

    def _take_response(self, reader):
        """Update the reader's fetch session and offsets from its last response."""
        reader.is_awaiting = False
        try:
            response = decode_response(reader.client.responses[-1], 1, reader.version)
        except Exception:  # the request was corrupted
            response = m.FetchResponse(error_code=1)
        is_kept = response.session_id and not response.error_code
        epoch = reader.session[1] if response.session_id == reader.session[0] else 0
        reader.session = (response.session_id, epoch + 1) if is_kept else (0, 0)
        names = {topic_id: name for name, topic_id in self.ids.items()}
        for topic in response.responses:
            for one in topic.partitions:
                self.redirects += one.preferred_read_replica >= 0
                records, at = one.records or b"", 0
                while at + 61 <= len(records):
                    first, size, delta = (
                        int.from_bytes(records[at + a : at + b], "big")
                        for a, b in ((0, 8), (8, 12), (23, 27))
                    )
                    reader.offsets[topic.topic or names.get(topic.topic_id), one.partition_index] = (
                        first + delta + 1
                    )
                    at += 12 + size

    # Changes. Those that keep requests off the fast path are undone a little later.

    def reconfigure(self):
        self._admit_all()
        weights = [1 if name.replace(".", "_") in WITHOUT_EFFECT else 6 for name in CONFIGS]
        topic, (name,) = self.rng.choice(list(TOPICS)), self.rng.choices(list(CONFIGS), weights)
        if self.broker.configure(topic, name, self.rng.choice(CONFIGS[name])) == 0:  # some need another one
            self.undo.append(lambda: self.broker.configure(topic, name, None))

    def configure_all(self, name, value):
        self._admit_all()
        for topic in TOPICS:
            self.broker.configure(topic, name, value)

    def reassign(self):
        partition = self.rng.choice(self.partitions())
        three = (1, 2, 3)
        leader, replicas, isr = self.rng.choice(
            (
                (1, (1,), (1,)),
                (1, three, three),
                (1, three, (1, 2)),
                (1, three, (1,)),
                *[(2, three, three)] * 3,
            )
        )
        is_new_epoch = leader != partition.leader_id or self.rng.random() < 0.5
        self.broker.assign(partition, leader, replicas, isr, is_new_epoch)
        if leader == 2 or len(isr) < len(replicas):
            self.undo.append(lambda: self.broker.assign(partition, 1, three, three))

    def change_rack(self):
        """Move a broker or a reader, perhaps to no rack or to one without a broker."""
        rack = self.rng.choice(("", "rack-1", "rack-2", "rack-2", "rack-3", "elsewhere"))
        if self.rng.random() < 0.3:
            self.broker.settle()
            self.racks.brokers[self.rng.randint(1, 3)].rack = rack
        else:
            self.rng.choice(self.readers).rack_id = rack

    def deny(self):
        self._admit_all()
        acl = {
            "resource_type": self.rng.choice((2, 2, 5)),  # a topic or a transactional id
            "principal": "User:app",
            "host": "*",
            "operation": self.rng.choice((3, 4)),
            "permission_type": 2,
        }
        creation = m.CreateAclsRequestAclCreation(
            resource_name=self.rng.choice("ab"), resource_pattern_type=3, **acl
        )
        self.broker.admin.ask(m.CreateAclsRequest(creations=[creation]), 3)
        everything = m.DeleteAclsRequestDeleteAclsFilter(
            resource_type_filter=1, resource_name_filter=None, pattern_type_filter=1, principal_filter=None,
            host_filter=None, operation=1, permission_type=1,
        )  # fmt: skip
        self.undo.append(lambda: self.broker.admin.ask(m.DeleteAclsRequest(filters=[everything]), 3))

    def limit(self):
        alter = partial(self.broker.set_quota, "user", "app")
        key = self.rng.choice(("producer_byte_rate", "consumer_byte_rate"))
        alter(key, self.rng.choice((300.0, 3000.0)))
        self.undo.append(lambda: alter(key, 0.0))

    def cut(self):
        partition = self.rng.choice(self.partitions())
        offset = self.rng.randint(partition.log.log_start_offset, partition.log.log_end_offset)
        if not partition.is_leader:
            self.rng.choice((partition.truncate_to, partition.truncate_to, partition.restart_step))(offset)
            partition.log.sync_cut()
        elif offset <= partition.high_watermark:
            partition.log.advance_log_start(offset)
        self.broker.replicas.bounds_moved(partition)

    def roll(self):
        self.rng.choice(self.partitions()).log.roll()

    def evict(self):
        for segment in self.rng.choice(self.partitions()).log.segments:
            segment.continue_in(segment.directory)  # closes the file
            if segment.sealed:
                segment.drop_indexes()

    def recreate(self):
        name = self.rng.choice(list(TOPICS))
        self.restore(len(self.undo))
        self._admit_all()
        self.broker.delete_topic(name)
        self.ids[name] = self.broker.make_topic(name, TOPICS[name])

    def restore(self, count=1):
        for undo in self.undo[:count]:
            self._admit_all()
            undo()
        del self.undo[:count]

    def list_latest_offsets(self):
        """Request all latest offsets, each time in another version, isolation level and leader epoch."""
        number = len(self.exporter.responses)
        version, first = number % 11 + 1, self.partitions()[0]
        epoch = (-1, first.leader_epoch, first.leader_epoch + 1)[number % 3] if version > 3 else -1
        level = number % 2 if version > 1 else 0
        request = latest_offsets_request(TOPICS, range(3), epoch, replica_id=-1, isolation_level=level)
        self.exporter.send(request, version)

    def wait(self):
        self._admit_all()
        self.broker.machine.clock.advance_ms(self.rng.choice((1, 10, 120)))

    def step(self):
        """Run a random action; return its name, each client's last response and the broker's state."""
        weights = {
            self.produce: 30, self.fetch: 45, self.replicate: 15, self.wait: 8, self.restore: 3.5,
            self.admit: 8, self.end_transaction: 5, self.reconfigure: 1.4, self.reassign: 1.2, self.deny: 0.2,
            self.limit: self.limit_weight, self.cut: 0.8, self.roll: 0.2, self.evict: 0.3,
            self.recreate: 0.1, self.change_rack: 4 if self.racks else 0,
        }  # fmt: skip
        (action,) = self.rng.choices(list(weights), list(weights.values()))
        action()
        if (draw := self.rng.random()) < 0.7:
            self.broker.settle()
        if draw < 0.15:
            self.list_latest_offsets()
        clients = [self.exporter, *self.producers, *(reader.client for reader in self.readers)]
        responses = [(len(client.responses), client.responses[-1:]) for client in clients]
        return (
            action.__name__,
            responses,
            [state_of(one) for one in self.partitions()],
            dict(self.broker.replicas.fetch_reasons),
            [arguments for arguments, _ in self.coordinator.waiting],
        )


def state_of(partition):
    log, traffic = partition.log, partition.traffic
    return (
        log.log_end_offset_metadata,
        log.producers.map_end_offset,
        log.first_unstable_offset,
        log.durability.held,
        log.recovery_point,
        {key: (one.epoch, one.lowest_sequence) for key, one in log.producers._verifications.items()},
        {key: (one.producer_id, one.first_offset) for key, one in log.producers._open.items()},
        partition.high_watermark,
        partition.fetches,
        [getattr(traffic, name) for name in traffic.__slots__],
        [(one.snapshot(), one.recent) for one in log.producers.producers.values()],
        [[getattr(one, name) for name in one.__slots__] for one in partition.replica_set.followers.values()],
    )


def segment_paths(partitions, suffix=".log"):
    return [segment.path(suffix) for one in partitions for segment in one.log.segments if segment.size]


def load_into_page_cache(partitions):
    """Undo evictions, which no seed controls: a cold read in one run changes its timing and counters."""
    for suffix in (".log", ".index", ".timeindex", ".txnindex"):
        for path in segment_paths(partitions, suffix):
            with suppress(FileNotFoundError), open(path, "rb", buffering=0) as file:
                file.read()


@contextmanager
def _recording_leased_files():
    """Yield a list that gets every opened file, so that those of closed and deleted segments count too."""
    opened, create = [], LeasedFile.__init__

    def record(leased, *arguments):
        create(leased, *arguments)
        opened.append(leased)

    with mock.patch.object(LeasedFile, "__init__", record):
        yield opened


@mock.patch.object(index_pages, "PAGE_ENTRIES", 2)
def play(
    seed,
    steps,
    directory,
    *,
    is_fast,
    corruption_rate=0.03,
    cold_steps=(),
    is_durable=False,
    quotas_from=0,
    setting=None,
    has_racks=False,
    quotas=(),
):
    """Return every step's result with the files at the end, and how many requests took which path.

    Args:
        directory: None for the simulated disk.
        cold_steps: the steps before which the simulated disk evicts all segments from its page cache.
        is_durable: all topics have flush.messages, and most compressed batches take the worker threads' path.
        quotas_from: the first step that may set a quota for the user of all clients.
        has_racks: the broker selects replicas by rack, and racks change.
        quotas: (client id, key, rate) of quotas that stay.
        setting: a name and a value that all topics get after a quarter of the steps.
    """
    settings = AUTHORIZER if seed % 2 else ()
    settings += (f"log.flush.interval.messages={(1, 1, 1, 4, 30)[seed % 5]}",) * is_durable
    settings += (f"transaction.partition.verification.enable={seed % 5 != 4}",)
    segment_bytes = (4000, 20_000, 1 << 20)[seed % 3]
    racks = Racks() if has_racks else None
    with (
        _recording_leased_files() as opened,
        racks.installed() if racks else nullcontext(),
        running(
            directory,
            seed=seed,
            is_fast=is_fast,
            segment_bytes=segment_bytes,
            settings=settings,
            no_sync=not is_durable,
        ) as broker,
    ):
        script = Script(broker, seed, is_fast, corruption_rate)
        script.racks = racks
        for client_id, key, rate in quotas:
            broker.set_quota("client-id", client_id, key, rate)
        postponed = broker.postpone(run_inline, bytes_min=150) if is_durable and is_fast else ()
        trace = []
        with script.coordinator.installed():
            for number in range(steps):
                if directory is not None:
                    load_into_page_cache(script.partitions())
                if number in cold_steps:
                    for path in segment_paths(script.partitions()):
                        broker.machine.disk.evict(path)
                if setting is not None and number == steps // 4:
                    script.configure_all(*setting)
                script.limit_weight = 0.2 * (number >= quotas_from)
                broker.machine.random = JobOrder(is_newest_first=number % 2)
                trace.append(script.step())
            broker.settle()  # a read or a check on a worker thread holds its slice until it ends
        paths = is_fast and broker._dispatcher.fast_path.statistics() | {"replicated": script.replicated}
        paths = paths and paths | {"postponed": len(postponed), "redirects": script.redirects}
        if paths and quotas:
            paths["throttled"] = broker._dispatcher.metering.throttled
        assert all(leased.holders <= 1 for leased in opened), "a slice was not released"
    assert not any(leased.holders for leased in opened), "a slice of a closed segment was not released"
    return [*trace, *broker.files().items()], paths


def compare(seed, steps, directory=None, **options):
    """Assert that both paths give the same results, and return the fast run's request counts by path."""
    python = directory and directory / "python"
    reference = without_extension(play, seed, steps, python, is_fast=False, **options)
    try:
        found, paths = play(seed, steps, directory and directory / "fast", is_fast=True, **options)
    finally:
        expected, _ = reference.result()
    for number, (one, other) in enumerate(zip(found, expected, strict=True)):
        assert one == other, f"seed {seed}, step {number}: {one[0]}"
    return paths
