"""Decides whether an idempotent producer's Produce requests may overlap (see `net/pipeline.py`).

Batches that are appended but not acknowledged must be recognized when they are retried (ADR 15). So requests
do not overlap if a broker that may forget them could lead next.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from barnabas.metadata.features import DURABLE_BATCHES, OLD_DUPLICATES

if TYPE_CHECKING:
    from barnabas.handlers.request import RequestContext
    from barnabas.replica.partition import Partition
    from barnabas.replica.produce import AppendPartition


def retries_survive_failover(
    context: "RequestContext", batches: "Sequence[AppendPartition | Partition]"
) -> bool:
    """Return whether all other replicas of the batches' partitions would detect retries as duplicates.

    Their brokers must advertise the features that keep old batches' sequences across restarts.
    """
    image = context.services.image
    forgetful = {
        broker.broker_id
        for broker in image.brokers.values()
        if not (DURABLE_BATCHES in broker.features and OLD_DUPLICATES in broker.features)
        and broker.broker_id != context.services.node_id
    }
    return not forgetful or all(
        forgetful.isdisjoint(known.replicas)
        for one in batches
        if (known := image.partition(one.topic, one.partition))
    )
