"""Keeps a standalone broker from reporting partitions that it has yet to open.

Logs of new partitions are opened from a queue, a few per event loop iteration. A request that creates
partitions opens its own ahead of that queue before it responds. Other requests do not wait: they report a
queued partition without a leader. In a cluster the metadata is reported as it is, as Apache Kafka does,
because a broker cannot know which logs the others have opened. There a Produce opens its partitions instead.
"""

from collections.abc import Collection, Iterable

from barnabas.handlers.request import NodeContext, RequestContext
from barnabas.handlers.services import BrokerServices
from barnabas.protocol.structures import Message
from barnabas.timing.steps import Steps


def unopened(services: BrokerServices, topic_id: bytes) -> Collection[int]:
    """Return a topic's partitions whose logs are not open yet; responses report them without a leader.

    Empty in a cluster and under `compatibility.strict`.
    """
    if services.peers is not None or services.settings.compatibility_strict:
        return ()
    return services.replicas.partitions.waiting(topic_id)


def is_opened_by_produce(context: RequestContext, topic: str, partition: int) -> bool:
    """Return whether a Produce opens this partition ahead of the queue.

    A cluster has already reported its leader, and a producer with acks=0, the default of kafka-go's Writer,
    would never learn of NOT_LEADER_OR_FOLLOWER. `compatibility.strict` keeps that error.
    """
    if context.services.peers is None or context.services.settings.compatibility_strict:
        return False
    return context.services.replicas.partitions.is_pending_leader(topic, partition)


def open_created(context: NodeContext, names: Iterable[str], until_ms: int) -> Steps[None]:
    """Open the logs of these topics' new partitions; stop early at the monotonic time `until_ms`."""
    services = context.services
    if not isinstance(services, BrokerServices):
        return
    for name in names:
        topic = services.image.topics.get(name)
        if topic is not None and unopened(services, topic.topic_id):
            yield from services.replicas.partitions.open_waiting(topic.topic_id, until_ms)


def respond_when_open(
    context: NodeContext, names: Iterable[str], timeout_ms: int, response: Message
) -> Steps[None]:
    """Send `response` once the topics' new logs are open, or after half the client's timeout."""
    yield from open_created(context, names, context.received_us // 1000 + timeout_ms // 2)
    context.respond(response)
