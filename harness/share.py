"""Raw share group requests, for tests and benchmarks."""

from collections.abc import Iterable, Sequence
from typing import Any

from barnabas.base.uuids import NULL_UUID
from barnabas.protocol import messages as m

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
_GROUP_RESOURCE = 32


class ShareRequests:
    """Builds one share group member's requests for one topic, and tracks its share session epoch.

    An acknowledgement is (first offset, last offset, *types) and applies to each of `partitions`.
    """

    def __init__(self, group: str, member: str, topic_id: bytes = NULL_UUID) -> None:
        self.group, self.member, self.topic_id = group, member, topic_id
        self.epoch = 0

    def heartbeat(self, epoch: int, topics: list[str] | None = None, **fields: Any) -> m.Message:
        fields = {"group_id": self.group, "member_id": self.member} | fields
        return m.ShareGroupHeartbeatRequest(member_epoch=epoch, subscribed_topic_names=topics, **fields)

    def fetch(self, *acks: Sequence[int], partitions: Iterable[int] = (0,), **fields: Any) -> m.Message:
        batches = _batches(m.ShareFetchRequestAcknowledgementBatch, acks)
        entries = [
            m.ShareFetchRequestFetchPartition(partition_index=number, acknowledgement_batches=batches)
            for number in partitions
        ]
        topic = m.ShareFetchRequestFetchTopic(topic_id=self.topic_id, partitions=entries)
        limits = {"min_bytes": 1, "max_bytes": 1 << 20, "max_records": 500, "batch_size": 500}
        return m.ShareFetchRequest(topics=[topic] if entries else [], **self._session(limits | fields))

    def acknowledge(self, *acks: Sequence[int], partitions: Iterable[int] = (0,), **fields: Any) -> m.Message:
        batches = _batches(m.ShareAcknowledgeRequestAcknowledgementBatch, acks)
        entries = [
            m.ShareAcknowledgeRequestAcknowledgePartition(partition_index=n, acknowledgement_batches=batches)
            for n in partitions
        ]
        topic = m.ShareAcknowledgeRequestAcknowledgeTopic(topic_id=self.topic_id, partitions=entries)
        return m.ShareAcknowledgeRequest(topics=[topic] if acks else [], **self._session(fields))

    def _session(self, fields: dict[str, Any]) -> dict[str, Any]:
        epoch = fields.pop("epoch", self.epoch)
        self.epoch = epoch + 1
        return {"group_id": self.group, "member_id": self.member, "share_session_epoch": epoch} | fields


def _batches(make: Any, acks: Iterable[Sequence[int]]) -> list[Any]:
    return [make(first_offset=ack[0], last_offset=ack[1], acknowledge_types=list(ack[2:])) for ack in acks]


def acquired(response: m.ShareFetchResponse) -> list[tuple[int, int, int]]:
    """Return (first offset, last offset, delivery count) for each acquired range of a ShareFetch response."""
    return [
        (one.first_offset, one.last_offset, one.delivery_count)
        for topic in response.responses
        for partition in topic.partitions
        for one in partition.acquired_records
    ]


def configure_request(group: str, **configs: object) -> m.Message:
    """Return a request that sets a group's `share.*` configs, named without prefix and with _ for dots."""
    return _configure(group, "share", configs)


def dead_letter_request(group: str, topic: str, *, copies: bool = False) -> m.Message:
    """Return a request that sets a group's dead letter queue."""
    return _configure(group, "errors.deadletterqueue", {"topic_name": topic, "copy_record_enable": copies})


def _configure(group: str, prefix: str, configs: dict[str, object]) -> m.Message:
    entries = [
        m.IncrementalAlterConfigsRequestAlterableConfig(
            name=f"{prefix}.{name.replace('_', '.')}", value=str(value)
        )
        for name, value in configs.items()
    ]
    resource = m.IncrementalAlterConfigsRequestAlterConfigsResource(
        resource_type=_GROUP_RESOURCE, resource_name=group, configs=entries
    )
    return m.IncrementalAlterConfigsRequest(resources=[resource])


def offsets_request(group: str, topics: dict[str, list[int]] | None = None) -> m.Message:
    """Return a request for a share group's start offsets and lag, by default of all topics."""
    entry = m.DescribeShareGroupOffsetsRequestDescribeShareGroupOffsetsRequestGroup(
        group_id=group, topics=None
    )
    if topics is not None:
        make = m.DescribeShareGroupOffsetsRequestDescribeShareGroupOffsetsRequestTopic
        entry.topics = [make(topic_name=name, partitions=numbers) for name, numbers in topics.items()]
    return m.DescribeShareGroupOffsetsRequest(groups=[entry])


def reset_request(group: str, topics: dict[str, dict[int, int]]) -> m.Message:
    """Return a request that sets a share group's start offsets."""
    make = m.AlterShareGroupOffsetsRequestAlterShareGroupOffsetsRequestPartition
    entries = [
        m.AlterShareGroupOffsetsRequestAlterShareGroupOffsetsRequestTopic(
            topic_name=name,
            partitions=[make(partition_index=n, start_offset=at) for n, at in offsets.items()],
        )
        for name, offsets in topics.items()
    ]
    return m.AlterShareGroupOffsetsRequest(group_id=group, topics=entries)


def state_request(api: str, group: str, topic_id: bytes, *batches: Sequence[int], **fields: Any) -> Any:
    """Return a request to the share coordinator: Initialize, Read, Write, Delete or Summary.

    Args:
        batches: (first offset, last offset, delivery state, delivery count), for Write.
    """
    verb, suffix = ("Read", "Summary") if api == "Summary" else (api, "")
    name = f"{verb}ShareGroupState{suffix}Request"
    if batches:
        names = ("first_offset", "last_offset", "delivery_state", "delivery_count")
        make: Any = m.WriteShareGroupStateRequestStateBatch
        fields["state_batches"] = [make(**dict(zip(names, batch, strict=True))) for batch in batches]
    partitions = [getattr(m, f"{name}PartitionData")(**fields)]
    topic = getattr(m, f"{name}{verb}State{suffix}Data")(topic_id=topic_id, partitions=partitions)
    return getattr(m, name)(group_id=group, topics=[topic])
