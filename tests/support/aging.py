"""A broker on a thread whose time a test advances and whose wall clock it sets, with raw clients for it."""

from barnabas.protocol import messages as m
from barnabas.testing.in_broker.injection import ShiftedClock
from harness.batches import build_batch
from harness.threaded_broker import ThreadedBroker
from harness.waiting import poll, wait_until
from harness.wire import Wire, fetch_request

MINUTE_MS, HOUR_MS, DAY_MS = 60_000, 3_600_000, 86_400_000
YEAR_MS = 365 * DAY_MS


class SettableClock(ShiftedClock):
    stepped_ms = 0

    def wall_ms(self):
        return super().wall_ms() + self.stepped_ms


class AgingBroker(ThreadedBroker):
    def __init__(self, log_dirs, *overrides, clock=None, is_temporary=False):
        self.clock = clock or SettableClock(0)
        few = [
            f"{name}.num.partitions=2"
            for name in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
        ]
        super().__init__(log_dirs, *few, *overrides, clock=self.clock, is_temporary=is_temporary)

    def advance(self, duration_ms, times=1):
        """Let time pass, and return when the timers that are due have fired."""
        for _ in range(times):
            self.clock.shift_ms += duration_ms
            for _ in range(2):
                self.ask(m.ApiVersionsRequest(), 0)

    def check_everything(self):
        """Let each kind of expiry run. Retention visits the newest topic last."""
        name = f"full-{self.clock.wall_ms()}"
        self.create(name, retention_bytes="0")
        self.produce(name, b"v")
        self.advance(11 * MINUTE_MS)
        wait_until(lambda: self.start_offset(name) == 1, "retention by size")

    def create(self, name, **configs):
        with Wire(self.port) as wire:
            return wire.make_topic(name, **configs)

    def produce(self, topic, *values, ahead_ms=0, **fields):
        with Wire(self.port) as wire:
            return wire.produce(
                topic, build_batch(values, timestamp=self.clock.wall_ms() + ahead_ms, **fields)
            )

    def start_offset(self, topic):
        earliest = m.ListOffsetsRequestListOffsetsPartition(timestamp=-2)
        topics = [m.ListOffsetsRequestListOffsetsTopic(name=topic, partitions=[earliest])]
        return self.ask(m.ListOffsetsRequest(replica_id=-1, topics=topics), 7).topics[0].partitions[0].offset

    def until_served(self, request, version, part=lambda response: response):
        """Return the part of a response that has its error code, once there is no error."""
        return poll(
            lambda: part(self.ask(request, version)), lambda found: not found.error_code, str(request)
        )

    def commit(self, group, topic, offset, metadata="", **member):
        self.until_served(m.FindCoordinatorRequest(key=group), 3)
        partition = m.OffsetCommitRequestOffsetCommitRequestPartition(
            committed_offset=offset, committed_metadata=metadata
        )
        topics = [m.OffsetCommitRequestOffsetCommitRequestTopic(name=topic, partitions=[partition])]
        request = m.OffsetCommitRequest(group_id=group, topics=topics, **member)
        self.until_served(request, 9, lambda response: response.topics[0].partitions[0])

    def committed(self, group):
        response = self.until_served(m.OffsetFetchRequest(group_id=group, topics=None), 7)
        return {topic.name: topic.partitions[0].committed_offset for topic in response.topics}

    def init_producer(self, transactional_id):
        """Return the fields of the new producer's first batch."""
        self.until_served(m.FindCoordinatorRequest(key=transactional_id, key_type=1), 3)
        response = self.until_served(
            m.InitProducerIdRequest(transactional_id=transactional_id, transaction_timeout_ms=MINUTE_MS), 4
        )
        return {
            "producer_id": response.producer_id,
            "producer_epoch": response.producer_epoch,
            "base_sequence": 0,
        }

    def add_to_transaction(self, transactional_id, topic, producer):
        request = m.AddPartitionsToTxnRequest(
            v3_and_below_transactional_id=transactional_id,
            v3_and_below_producer_id=producer["producer_id"],
            v3_and_below_producer_epoch=producer["producer_epoch"],
            v3_and_below_topics=[
                m.AddPartitionsToTxnRequestAddPartitionsToTxnTopic(name=topic, partitions=[0])
            ],
        )
        (result,) = self.ask(request, 3).results_by_topic_v3_and_below
        assert not result.results_by_partition[0].partition_error_code

    def transaction_state(self, transactional_id):
        states = self.until_served(m.ListTransactionsRequest(), 0).transaction_states
        return next(one.transaction_state for one in states if one.transactional_id == transactional_id)

    def transactional_ids(self):
        response = self.until_served(m.ListTransactionsRequest(), 0)
        return {state.transactional_id for state in response.transaction_states}


class Member:
    """The only member of a consumer group, which reads one partition."""

    def __init__(self, broker, group, topic):
        self._broker, self._group, self._topic, self._epoch = broker, group, topic, 0
        self.wire = Wire(broker.port, client_id=group)
        poll(
            lambda: self.wire.ask(m.FindCoordinatorRequest(key=group), 3),
            lambda found: not found.error_code,
            "a coordinator",
        )
        joining = {"subscribed_topic_names": [topic], "rebalance_timeout_ms": 300_000, "topic_partitions": []}
        poll(lambda: self.heartbeat(**joining), lambda response: not response.error_code, "the join")

    def heartbeat(self, **fields):
        request = m.ConsumerGroupHeartbeatRequest(
            group_id=self._group, member_id="member", member_epoch=self._epoch, **fields
        )
        response = self.wire.ask(request, 1)
        self._epoch = response.member_epoch
        return response

    def fetch(self, offset):
        request = fetch_request(self._topic, offset)
        request.max_wait_ms = 1
        return self.wire.ask(request, 12).responses[0].partitions[0]

    def commit(self, offset, metadata=""):
        self._broker.commit(
            self._group,
            self._topic,
            offset,
            metadata,
            member_id="member",
            generation_id_or_member_epoch=self._epoch,
        )
