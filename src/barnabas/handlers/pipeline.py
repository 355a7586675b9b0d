"""Decides whether an idempotent producer's Produce requests may overlap (see `net/pipeline.py`).

They may not if another broker could lead next: its producers rely on the sequence gap that Apache Kafka
leaves after the one request that is stored but not acknowledged (ADR 15).
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from barnabas.handlers.request import RequestContext
    from barnabas.replica.partition import Partition
    from barnabas.replica.produce import AppendPartition


def pipeline_if_safe(context: RequestContext, idempotent: Sequence[AppendPartition | Partition]) -> None:
    """Let the next Produce start while this one waits, unless its batches with a producer id forbid that."""
    if not idempotent or not context.is_whole or have_no_other_replicas(context, idempotent):
        context.allow_pipelining(is_idempotent=bool(idempotent))


def have_no_other_replicas(context: RequestContext, batches: Sequence[AppendPartition | Partition]) -> bool:
    """Return whether each of the batches' partitions has only one replica."""
    image = context.services.image
    return all(
        len(known.replicas) == 1 for one in batches if (known := image.partition(one.topic, one.partition))
    )
