"""Recognizes a committed position that belongs to the history which a restore has discarded.

A consumer that assigns its own partitions is no member, so nothing fences it. It can commit before it has
noticed the truncation. Java checks a committed offset against its leader epoch when it resumes, but
librdkafka does not, and would skip the new records below that offset.

The handlers refuse such a commit. Storing another offset would mislead a client whose position was right.
"""

from typing import Final

from barnabas.controller.history import history_of, was_just_restored
from barnabas.handlers.request import RequestContext
from barnabas.net.client_information import UNKNOWN
from barnabas.protocol import messages

_WITH_EPOCH_0: Final = "sarama", UNKNOWN
"""The software that sends leader epoch 0 for an unknown one. kafka-go reports no name."""


def lost_positions(
    context: RequestContext, request: messages.OffsetCommitRequest | messages.TxnOffsetCommitRequest
) -> set[tuple[str, int]]:
    """Return the (topic, partition) of each offset that is out of range for an epoch before the restore.

    The request's topics must have their names.
    """
    services, software = context.services, context.connection.context
    history = history_of(services.image)
    if request.generation_id_or_member_epoch >= 0 or not history:
        return set()
    lost = set()
    is_recent = was_just_restored(services.image, services.timeline)
    knows_epochs = software is not None and software.name not in _WITH_EPOCH_0
    for topic in request.topics:
        for commit in topic.partitions:
            key = topic.name, commit.partition_index
            partition = services.replicas.partitions.by_name.get(key)
            if (
                partition is None
                or not partition.is_leader
                or not 0 <= commit.committed_leader_epoch < history
            ):
                continue
            log = partition.log
            # The log end always counts: librdkafka repeats a refused position until it gets a record.
            end_offset = log.log_end_offset
            if is_recent and (commit.committed_leader_epoch > 0 or knows_epochs):
                _, end_offset = log.leader_epochs.end_offset_for(history - 1, log.log_end_offset)
            if 0 <= end_offset < commit.committed_offset:
                lost.add(key)
    return lost
