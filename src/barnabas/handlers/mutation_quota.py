"""`controller_mutation_rate`: partitions created or deleted per second (KIP-599)."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.guards import Amend, Guard, each
from barnabas.handlers.request import NodeContext
from barnabas.protocol.api_keys import ApiKey
from barnabas.quotas.entities import MUTATION
from barnabas.timing.token_bucket import Bucket


def _bucket(context: NodeContext) -> Bucket | None:
    assert context.services.quotas is not None
    return context.services.quotas.of(context.principal, context.client_id).get(MUTATION)


def affordable(
    context: NodeContext, names: list[str], partitions: Mapping[str, int] | None = None
) -> list[str]:
    """Return the prefix of `names` that the mutation quota lets the client auto-create, and charge for it.

    Without `partitions`, each topic has the default number.
    """
    bucket, now_ms = _bucket(context), context.services.clock.monotonic_ms()
    if bucket is not None:
        for position in range(len(names)):
            if bucket.wait_ms(now_ms):
                return names[:position]
            default = context.services.controller.default_partitions()
            bucket.take(partitions[names[position]] if partitions else default, now_ms)
    return names


def _report(context: NodeContext, _: Any) -> Amend | None:
    bucket, clock = _bucket(context), context.services.clock
    if bucket is None:
        return None
    return lambda response: setattr(response, "throttle_time_ms", bucket.wait_ms(clock.monotonic_ms()))


@dataclass(frozen=True, slots=True)
class _Charge:
    """Charges a request's topics to the mutation quota in advance, and refunds those that fail.

    Attributes:
        strict_from: from this version on, topics are rejected while the client is over its quota.
        cost: returns an entry's topic and the number of partitions that it creates or deletes.
    """

    requested: str
    returned: str
    strict_from: int
    cost: Callable[[NodeContext, Any], tuple[str, int]]

    def __call__(self, context: NodeContext, request: Any) -> Amend | None:
        bucket, now_ms = _bucket(context), context.services.clock.monotonic_ms
        if bucket is None or getattr(request, "validate_only", False):
            return None
        charged: dict[str, int] = {}

        def verdict(_: NodeContext, entry: Any) -> ApiError | None:
            name, partitions = self.cost(context, entry)
            if partitions <= 0 or name in charged:
                return None
            if context.api_version >= self.strict_from and bucket.wait_ms(now_ms()):
                return ApiError(
                    ErrorCode.THROTTLING_QUOTA_EXCEEDED, "The client is over its controller_mutation_rate."
                )
            charged[name] = partitions
            bucket.take(partitions, now_ms())
            return None

        add_rejected = each(self.requested, self.returned, verdict)(context, request)

        def amend(response: Any) -> None:
            failed = {result.name for result in getattr(response, self.returned) if result.error_code}
            bucket.take(-sum(charged.get(name, 0) for name in failed), now_ms())
            if add_rejected is not None:
                add_rejected(response)

        return amend


def _created(context: NodeContext, topic: Any) -> tuple[str, int]:
    if topic.name in context.services.image.topics:
        return topic.name, 0
    count = len(topic.assignments) or topic.num_partitions
    return topic.name, context.services.controller.default_partitions() if count == -1 else count


def _added(context: NodeContext, topic: Any) -> tuple[str, int]:
    known = context.services.image.topics.get(topic.name)
    return topic.name, 0 if known is None else topic.count - len(known.partitions)


def _deleted(context: NodeContext, topic: Any) -> tuple[str, int]:
    image = context.services.image
    name = topic if isinstance(topic, str) else topic.name
    known = image.topics_by_id.get(topic.topic_id) if name is None else image.topics.get(name)
    return ("", 0) if known is None else (known.name, len(known.partitions))


MUTATION_GUARDS: Final[Mapping[int, tuple[Guard, ...]]] = {
    ApiKey.CREATE_TOPICS: (_report, _Charge("topics", "topics", 6, _created)),
    ApiKey.CREATE_PARTITIONS: (_report, _Charge("topics", "results", 3, _added)),
    ApiKey.DELETE_TOPICS: (
        _report,
        _Charge("topic_names", "responses", 5, _deleted),
        _Charge("topics", "responses", 5, _deleted),
    ),
}
