"""A transactional producer that calls the request handlers directly."""

from typing import Any

from barnabas.handlers.services import BrokerServices
from barnabas.protocol import messages as m
from tests.support.handler_setup import Peer
from tests.support.replica_setup import batch

T = "alpha"
ID = "t"
GROUP = "g"


class Producer:
    """A transactional producer that sends whatever the test specifies, valid or not."""

    def __init__(self, peer: Peer, transactional_id: str = ID) -> None:
        self.peer = peer
        self.transactional_id = transactional_id
        self.id, self.epoch, self.sequences = -1, -1, {}

    def begin(self) -> None:
        """Send InitProducerId and keep the producer id and epoch."""
        answer = self.peer.send(
            m.InitProducerIdRequest(transactional_id=self.transactional_id, transaction_timeout_ms=60_000), 5
        )
        assert answer.error_code == 0, answer
        self.id, self.epoch, self.sequences = answer.producer_id, answer.producer_epoch, {}

    def batch(self, sequence: int = 0, **options: Any) -> bytes:
        return batch(
            **{
                "producer_id": self.id,
                "producer_epoch": self.epoch,
                "base_sequence": sequence,
                "is_transactional": True,
                **options,
            }
        )

    def produce(self, version: int, *partitions: int, sequence: int = 0, acks: int = -1) -> list[int]:
        """Produce one record to each partition and return the error codes."""
        answer = self.send(version, [(number, self.batch(sequence)) for number in partitions], acks=acks)
        return [one.error_code for one in answer.responses[0].partition_responses]

    def send(self, version: int, batches: list[tuple[int, bytes]], topic: str = T, acks: int = -1) -> Any:
        data = [m.ProduceRequestPartitionProduceData(index=n, records=r) for n, r in batches]
        asked = m.ProduceRequestTopicProduceData(name=topic, partition_data=data)
        request = m.ProduceRequest(
            transactional_id=self.transactional_id, acks=acks, timeout_ms=1000, topic_data=[asked]
        )
        return self.peer.send(request, version)

    def add(self, *partitions: int) -> list[int]:
        """Send AddPartitionsToTxn as clients before KIP-890 do."""
        answer = self.peer.send(
            m.AddPartitionsToTxnRequest(
                v3_and_below_transactional_id=self.transactional_id,
                v3_and_below_producer_id=self.id,
                v3_and_below_producer_epoch=self.epoch,
                v3_and_below_topics=[
                    m.AddPartitionsToTxnRequestAddPartitionsToTxnTopic(name=T, partitions=list(partitions))
                ],
            ),
            3,
        )
        results = answer.results_by_topic_v3_and_below[0].results_by_partition
        return [one.partition_error_code for one in results]

    def end(self, *, commit: bool, version: int = 5) -> int:
        """Send EndTxn and return its error code; from version 5, adopt the new producer id and epoch."""
        answer = self.peer.send(
            m.EndTxnRequest(
                transactional_id=self.transactional_id,
                producer_id=self.id,
                producer_epoch=self.epoch,
                committed=commit,
            ),
            version,
        )
        if version >= 5 and answer.error_code == 0:
            self.id, self.epoch = answer.producer_id, answer.producer_epoch
        return int(answer.error_code)

    def commit_offset(
        self, version: int, offset: int, *, topic: str = T, topic_id: bytes = bytes(16), **options: Any
    ) -> Any:
        """Send a TxnOffsetCommit; return the response's only topic."""
        partitions = [
            m.TxnOffsetCommitRequestTxnOffsetCommitRequestPartition(
                partition_index=number, committed_offset=offset, committed_metadata=""
            )
            for number in options.pop("partitions", [0])
        ]
        request = m.TxnOffsetCommitRequest(
            transactional_id=self.transactional_id,
            group_id=options.pop("group_id", GROUP),
            producer_id=self.id,
            producer_epoch=self.epoch,
            topics=[
                m.TxnOffsetCommitRequestTxnOffsetCommitRequestTopic(
                    name=topic, topic_id=topic_id, partitions=partitions
                )
            ],
            **options,
        )
        return self.peer.send(request, version).topics[0]


def end_offset(services: BrokerServices, partition: int = 0) -> int:
    return services.replicas.partitions.get(T, partition).log.log_end_offset


def stable_offset(services: BrokerServices, partition: int = 0) -> int:
    return services.replicas.partitions.get(T, partition).last_stable_offset_metadata().message_offset
