"""A topic in steady state, with a producer and a consumer whose requests take the fast path."""

from barnabas.base.errors import ErrorCode
from barnabas.protocol import messages as m
from barnabas.protocol.control_records import ControlType, build_end_txn_batch
from barnabas.protocol.record_batch_builder import BatchBuilder
from barnabas.storage.producer_state.states import AppendOrigin
from harness.wire import decode_response
from tests.fast_path.stage import Client

PRODUCE, FETCH = 13, 17
FAILED = (ErrorCode.KAFKA_STORAGE_ERROR, -1)


def commit_request(offset, partition=0):
    one = m.OffsetCommitRequestOffsetCommitRequestPartition(
        partition_index=partition, committed_offset=offset, committed_metadata="ab"
    )
    return m.OffsetCommitRequest(
        group_id="g", topics=[m.OffsetCommitRequestOffsetCommitRequestTopic(name="t", partitions=[one])]
    )


def latest_offsets_request(names, indexes, epoch=-1, **fields):
    partitions = [
        m.ListOffsetsRequestListOffsetsPartition(
            partition_index=index, timestamp=-1, current_leader_epoch=epoch
        )
        for index in indexes
    ]
    topics = [m.ListOffsetsRequestListOffsetsTopic(name=name, partitions=partitions) for name in names]
    return m.ListOffsetsRequest(topics=topics, **fields)


class Steady:
    def __init__(self, broker, partitions=1):
        self.broker, self.numbers = broker, range(partitions)
        self.topic_id = broker.make_topic("t", partitions)
        self.client = Client(broker, "app")
        self.produce()

    @property
    def partition(self):
        return self.broker.partition("t")

    def batch(self, value=b"value", **options):
        builder = BatchBuilder(**options)
        builder.append(timestamp=self.broker.services.clock.wall_ms(), key=None, value=value)
        return builder.build()

    def produce_request(self, acks=1, **batch):
        data = [
            m.ProduceRequestPartitionProduceData(index=one, records=self.batch(**batch))
            for one in self.numbers
        ]
        topic = m.ProduceRequestTopicProduceData(topic_id=self.topic_id, partition_data=data)
        return m.ProduceRequest(acks=acks, timeout_ms=100, topic_data=[topic])

    def produce(self, acks=1, **batch):
        """Return the error code and base offset of each partition."""
        response = self._ask(self.produce_request(acks, **batch), PRODUCE)
        return [(one.error_code, one.base_offset) for one in response.responses[0].partition_responses]

    def end_transaction(self, number=0, **producer):
        now_ms = self.broker.services.clock.wall_ms()
        marker = build_end_txn_batch(
            control_type=ControlType.ABORT, coordinator_epoch=0, timestamp=now_ms, **producer
        )
        partition = self.broker.partition("t", number)
        partition.append_as_leader(marker, acks=1, now_ms=now_ms, origin=AppendOrigin.COORDINATOR)

    def fetch_request(self, offset=0, *, epoch=-1, follower=-1, **fields):
        partitions = [
            m.FetchRequestFetchPartition(
                partition=one, fetch_offset=offset, current_leader_epoch=epoch, partition_max_bytes=1 << 20
            )
            for one in self.numbers
        ]
        return m.FetchRequest(
            topics=[m.FetchRequestFetchTopic(topic_id=self.topic_id, partitions=partitions)],
            replica_state=m.FetchRequestReplicaState(replica_id=follower),
            **fields,
        )

    def fetch(self, offset=0, **fields):
        """Fetch from all partitions, and return the first one's response."""
        return self._ask(self.fetch_request(offset, **fields), FETCH).responses[0].partitions[0]

    def replicate(self, **batch):
        """Append a batch as a follower, and return whether the fast path took it rather than Python."""
        partition = self.partition
        records = self.batch(
            base_offset=partition.log.log_end_offset, partition_leader_epoch=partition.leader_epoch, **batch
        )
        is_taken = self.broker.replicas.grants.append_fetched(partition, records) > 0
        if not is_taken:
            partition.append_as_follower(records)
        return is_taken

    def _ask(self, request, version):
        self.client.send(request, version)
        self.broker.settle()
        if self.client.requests_in_flight:
            self.broker.machine.clock.advance_ms(1000)
            self.broker.settle()
        return decode_response(self.client.responses[-1], request.api_key, version)
