"""Released functions of `coordinator`, expressed with today's. Only the alias table leads here."""

from barnabas.base.uuids import NULL_UUID
from barnabas.protocol.compression import Codec
from barnabas.replica.partition import Partition
from barnabas.replica.produce import AppendPartition


def append_request(partition: Partition, batch: bytes, codec: Codec = Codec.NONE) -> AppendPartition:  # noqa: ARG001
    return AppendPartition(partition.topic, NULL_UUID, partition.partition, batch)


class ClassicGroup:
    is_simple = property(lambda self: not self.protocol_type and self.is_empty and not self.pending_join)


class GroupOffsets:
    deleted_topics = property(lambda self: {name: ids[-1] for name, ids in self.deleted_topic_ids.items()})
