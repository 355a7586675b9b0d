"""The allowed differences in Fetch responses between Barnabas and Apache Kafka 4.4, each with its reason."""

from functools import partial

from tests.oracle.compare import Allowed

_MayDiffer = partial(Allowed, api="Fetch", same_presence=False)

ALLOWED: tuple[Allowed, ...] = (
    _MayDiffer(
        reason="A negative limit is a limit of 0; Apache Kafka answers a fault of the server.",
        scenario="v* *negative *limit*",
        path="responses*",
    ),
    _MayDiffer(
        reason="An isolation level nobody defines is an invalid request, not a fault of the server.",
        scenario="v* *isolation*",
        path="*error_code",
        theirs=-1,
    ),
    _MayDiffer(
        reason="Ids that no broker draws are not found; they are a fault of Apache Kafka's server.",
        scenario="v* session: unknown ids",
    ),
)
