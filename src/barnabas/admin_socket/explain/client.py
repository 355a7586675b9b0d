"""The explanation steps that depend on the client: ACLs, quotas and its link."""

from barnabas.admin_socket.explain.partition import ExplainStep
from barnabas.admin_socket.explain.query import FetchQuery
from barnabas.fetch.link_limits import ClientLimit
from barnabas.fetch.permissions import NOTHING, Permitted
from barnabas.security.authorizer import Authorizer
from barnabas.security.resources import CLUSTER_NAME, Operation, Resource
from barnabas.timing.token_bucket import Bucket


def authorization(authorizer: Authorizer, query: FetchQuery) -> tuple[Permitted | None, ExplainStep]:
    """Return (the topics that the client may read or None for all, the ExplainStep about ACLs)."""
    if not query.user:
        return None, ExplainStep(name="acl", rule="F9", text="not checked; give --user", facts={})
    access = authorizer.access(query.principal, query.client_host)
    permitted: Permitted | None = access.readable
    allowed, needed = access.readable[query.topic], f"Read on topic {query.topic}"
    if query.replica_id >= 0:
        allowed = access.allows(Operation.CLUSTER_ACTION, Resource.CLUSTER, CLUSTER_NAME)
        permitted, needed = None if allowed else NOTHING, "ClusterAction"
    text = f"{access.principal} from {access.host} is {'allowed' if allowed else 'denied'} {needed}"
    return permitted, ExplainStep(
        name="acl", rule="F9", text=text, facts={"principal": access.principal, "allowed": allowed}
    )


def slow_link(limit: ClientLimit) -> ExplainStep:
    """Return the step about the limit with which a client's new connection begins."""
    lost = limit.abandoned
    return ExplainStep(
        name="link",
        rule="F47",
        text=f"this client gave up after {lost.age_ms / 1000:.0f} s with {lost.delivered_bytes} of "
        f"{lost.size_bytes} bytes: at most {limit.limit_bytes} bytes, until they arrive faster",
        facts={
            "limit_bytes": limit.limit_bytes,
            "delivered_bytes": lost.delivered_bytes,
            "response_bytes": lost.size_bytes,
            "after_ms": lost.age_ms,
        },
    )


def throttling(bucket: Bucket, now_ms: int, size_bytes: int) -> ExplainStep:
    """Return an ExplainStep that says whether the read would be throttled. The quota is not charged."""
    wait_ms, credit = size_bytes and bucket.wait_ms(now_ms, size_bytes), int(bucket.credit(now_ms))
    result = f"throttled for {wait_ms} ms, and the response has no topics" if wait_ms else "not throttled"
    return ExplainStep(
        name="quota",
        rule="F39",
        text=f"consumer_byte_rate {bucket.rate:.0f}, {credit} bytes of credit for {size_bytes}: {result}",
        facts={"rate": bucket.rate, "credit_bytes": credit, "throttle_time_ms": wait_ms},
    )
