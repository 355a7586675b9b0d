"""Recognizes a committed position that belongs to the history which a restore has discarded.

A consumer that assigns its own partitions is no member, so nothing fences it. It can commit before it has
noticed the truncation. Java checks a committed offset against its leader epoch when it resumes, but
librdkafka does not, and would skip the new records below that offset.

The handlers refuse such a commit. Storing another offset would mislead a client whose position was right.
"""

from barnabas.controller.history import history_of, is_recent
from barnabas.handlers.services import Services
from barnabas.protocol import messages


def lost_positions(
    services: Services, request: messages.OffsetCommitRequest | messages.TxnOffsetCommitRequest
) -> set[tuple[str, int]]:
    """Return the (topic, partition) of each offset that is out of range for an epoch before the restore.

    The request's topics must have their names.
    """
    history = history_of(services.image)
    if request.generation_id_or_member_epoch >= 0 or not history:
        return set()
    lost = set()
    was_just_restored = is_recent(services.image, services.timeline.expiry_ms())
    is_transactional = isinstance(request, messages.TxnOffsetCommitRequest)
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
            if not was_just_restored:
                # librdkafka repeats a refused position for as long as its partition gets no record.
                end_offset = log.log_end_offset
            elif is_transactional and commit.committed_leader_epoch == 0:
                # sarama always sends 0. The restore expired all transactional ids, so this application has
                # started or aborted since, and either takes it back to its committed offsets.
                end_offset = log.log_end_offset
            else:
                _, end_offset = log.leader_epochs.end_offset_for(history - 1, log.log_end_offset)
            if 0 <= end_offset < commit.committed_offset:
                lost.add(key)
    return lost
