"""Decides which Produce requests may overlap with an idempotent producer's (see `net/pipeline.py`).

If another broker could lead a partition next, a connection stores one unacknowledged idempotent batch there
at most. Producers rely on the sequence gap that its successors then leave, as in Apache Kafka (ADR 15). So
the batch reserves its partition until the response. Requests for other partitions go on only for librdkafka,
which sends a new leader nothing before the old one's batches have returned.

The next request is checked before it starts, so the rule is the same for the fast path and the Python path.
"""

from collections.abc import Container, Sequence
from typing import TYPE_CHECKING

from barnabas.base.errors import DecodeError
from barnabas.base.limits import INLINE_ENTRIES_MAX
from barnabas.net.client_information import is_librdkafka
from barnabas.protocol import messages

if TYPE_CHECKING:
    from barnabas.handlers.request import RequestContext
    from barnabas.metadata.image import MetadataImage
    from barnabas.protocol.frames import RequestHeader
    from barnabas.replica.partition import Partition
    from barnabas.replica.produce import AppendPartition


def pipeline_produce(context: RequestContext, idempotent: Sequence[AppendPartition | Partition]) -> None:
    """Let the next Produce start while this one waits, given its batches that have a producer id."""
    image = context.services.image
    reserved = [
        (one.topic, one.partition)
        for one in idempotent
        if (known := image.partition(one.topic, one.partition)) and len(known.replicas) > 1
    ]
    software = context.connection.context
    if reserved and context.is_whole and not (software and is_librdkafka(software.name)):
        return
    context.allow_pipelining(is_idempotent=bool(idempotent), reserved=reserved)


def may_append_to(
    partitions: Container[tuple[str, int]], frame: memoryview, header: RequestHeader, image: MetadataImage
) -> bool:
    """Return whether a Produce request names one of these partitions.

    Also True if it is malformed or too large to decode on the event loop, so that it is served in its turn.
    """
    try:
        request, _ = messages.ProduceRequest.decode_from(
            frame, header.api_version, header.body_offset, objects_max=INLINE_ENTRIES_MAX
        )
    except DecodeError:
        return True
    for topic in request.topic_data:
        by_id = image.topics_by_id.get(topic.topic_id)
        name = by_id.name if by_id else topic.name
        if any((name, one.index) in partitions for one in topic.partition_data):
            return True
    return False
