"""Which topics are internal, and the authorized operations that responses report.

Without an authorizer, these are the operations that Apache Kafka reports.
"""

from typing import Final

from barnabas.handlers.request import RequestContext
from barnabas.replica.produce import INTERNAL_TOPICS
from barnabas.security.resources import Operation, Resource

OPERATIONS_NOT_ASKED: Final = -(2**31)
"""The value of an authorized-operations field that was not requested."""


def _bits(*operations: int) -> int:
    return sum(1 << operation for operation in operations)


TOPIC_OPERATIONS: Final = _bits(3, 4, 5, 6, 7, 8, 10, 11)
"""READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS (KIP-430)."""

CLUSTER_OPERATIONS: Final = _bits(5, 7, 8, 9, 10, 11, 12)
"""CREATE, ALTER, DESCRIBE, CLUSTER_ACTION, DESCRIBE_CONFIGS, ALTER_CONFIGS, IDEMPOTENT_WRITE (KIP-430)."""


def is_internal(topic: str) -> bool:
    return topic in INTERNAL_TOPICS


def cluster_operations(context: RequestContext) -> int:
    """Return a bit field of the client's authorized cluster operations; 0 without Describe on the cluster."""
    may_describe = context.allows(Operation.DESCRIBE, Resource.CLUSTER, quiet=True)
    return context.authorized_operations(CLUSTER_OPERATIONS, Resource.CLUSTER) if may_describe else 0


def topic_operations(context: RequestContext, topic: str) -> int:
    return context.authorized_operations(TOPIC_OPERATIONS, Resource.TOPIC, topic)
