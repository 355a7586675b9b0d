"""Authorizes a large request's topics in advance and in steps, so that later checks hit the cache.

This is for the APIs that are neither divided into chunks nor handled in steps.
"""

from functools import partial
from operator import attrgetter
from typing import Any, Final

from barnabas.handlers.request import RequestContext
from barnabas.protocol.api_keys import ApiKey
from barnabas.security.authorizer import Authorizer
from barnabas.security.resources import Operation, Resource
from barnabas.timing.steps import Steps, map_in_steps

_TOPICS: Final[dict[int, tuple[Operation, str, str]]] = {
    ApiKey.FETCH: (Operation.READ, "topics", "topic"),
    ApiKey.OFFSET_DELETE: (Operation.READ, "topics", "name"),
    ApiKey.ADD_PARTITIONS_TO_TXN: (Operation.WRITE, "v3_and_below_topics", "name"),
    ApiKey.CONSUMER_GROUP_HEARTBEAT: (Operation.DESCRIBE, "subscribed_topic_names", ""),
    ApiKey.SHARE_GROUP_HEARTBEAT: (Operation.DESCRIBE, "subscribed_topic_names", ""),
}
"""API -> the operation, the array, and the field with the name unless the entries are names."""


def decide_ahead(authorizer: Authorizer, context: RequestContext, request: Any) -> Steps[None]:
    """Fill the ACL cache for a large request's topics, yielding in between. Nothing is rejected here."""
    if context.spec.key not in _TOPICS:
        return
    operation, array, field = _TOPICS[context.spec.key]
    names = getattr(request, array) or []
    if field:
        names = yield from map_in_steps(attrgetter(field), names)
    known = authorizer.access(context.principal, context.connection.peer_host).decisions
    is_new = yield from map_in_steps(
        lambda name: (operation, Resource.TOPIC, name) not in known, list(set(names))
    )
    authorizer.reserve(sum(is_new))
    yield from map_in_steps(partial(context.allows, operation, Resource.TOPIC, quiet=True), names)
