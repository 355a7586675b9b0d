"""The released function that lowered the commits which are now refused. Only the alias table leads here."""

from barnabas.controller.history import ORIGIN_S, history_of
from barnabas.handlers.services import Services
from barnabas.metadata.image import MetadataImage
from barnabas.protocol import messages


def is_recent(image: MetadataImage, now_ms: int) -> bool:
    history = history_of(image)
    return history > 0 and now_ms // 1000 < ORIGIN_S + history + 3600


def lower_lost_positions(
    services: Services, request: messages.OffsetCommitRequest | messages.TxnOffsetCommitRequest
) -> None:
    """Lower each offset to the end of its leader epoch, if that is older than a recent restore.

    The request's topics must have their names.
    """
    if request.generation_id_or_member_epoch >= 0 or not is_recent(services.image, services.clock.wall_ms()):
        return
    history = history_of(services.image)
    for topic in request.topics:
        for commit in topic.partitions:
            partition = services.replicas.partitions.by_name.get((topic.name, commit.partition_index))
            if partition is None or not 0 <= commit.committed_leader_epoch < history:
                continue
            log = partition.log
            _, end_offset = log.leader_epochs.end_offset_for(
                commit.committed_leader_epoch, log.log_end_offset
            )
            if end_offset >= 0:
                commit.committed_offset = min(commit.committed_offset, end_offset)
