"""Finds out what a listing leaves out, so that no command takes what it cannot see for healthy.

Brokers silently omit the topics, groups and transactional ids that a user may not describe, and those whose
coordinator is down. Only standard requests reveal them. DescribeLogDirs names every topic of a broker. And a
request by name is denied rather than filtered, so one name for each ACL pattern, and one that matches none,
show whether any name at all could be hidden.
"""

from collections.abc import Callable, Collection, Iterator
from functools import cached_property, wraps
from typing import Any, Final

from barnabas.base.errors import ErrorCode
from barnabas.client.cluster import Cluster
from barnabas.client.errors import BrokerError, ClientError, ConnectionLostError
from barnabas.client.log_dirs import describe_log_dirs
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.security.acls import WILDCARD, AclFilter, Pattern
from barnabas.security.resources import Operation, Resource

_UNUSED_NAME: Final = "barnabas-visibility-check"
_NAMES_SHOWN_MAX: Final = 5
_NAMES_PER_REQUEST: Final = 10_000
_NEEDS_DESCRIBE: Final = "ACLs may hide {}; checking that needs Describe on the cluster"


def _gaps[**Arguments](find: Callable[Arguments, Iterator[str]]) -> Callable[Arguments, list[str]]:
    """Collect a check's results. A check that fails is itself a gap."""

    @wraps(find)
    def collect(*arguments: Arguments.args, **options: Arguments.kwargs) -> list[str]:
        try:
            return list(find(*arguments, **options))
        except ClientError as error:
            return [f"the result may be incomplete: {error}"]

    return collect


class Visibility:
    """Each public method returns one sentence for each gap in a listing, and none if it is complete."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    @_gaps
    def brokers(self) -> Iterator[str]:
        """The brokers that Metadata leaves out."""
        for broker in self._fenced:
            yield f"broker {broker} is fenced and was not asked"

    @_gaps
    def topics(self, *, with_names: bool = True) -> Iterator[str]:
        """The topics that ACLs hide."""
        if not self._may_describe_cluster:
            yield _NEEDS_DESCRIBE.format("topics")
        elif self._sample_names is not None:
            stored, is_complete = self._stored_topics()
            if hidden := sorted(self._denied_topics(stored - {one.name for one in self._cluster.topics()})):
                names = ", ".join(hidden[:_NAMES_SHOWN_MAX]) + ", ..." * (len(hidden) > _NAMES_SHOWN_MAX)
                count = "1 topic" if len(hidden) == 1 else f"{len(hidden):,} topics"
                yield f"ACLs hide {count} from this user" + f": {names}" * with_names
            elif not is_complete and self._denied_topics(self._sample_names[Resource.TOPIC]):
                yield "ACLs may hide topics whose replicas are all unavailable"

    @_gaps
    def groups(self) -> Iterator[str]:
        """The groups that ListGroups leaves out."""
        if not self._may_describe_cluster:
            yield _NEEDS_DESCRIBE.format("groups")
        yield from self._coordinators("__consumer_offsets", "groups")

    @_gaps
    def transactions(self) -> Iterator[str]:
        """The transactional ids that ListTransactions leaves out."""
        if not self._may_describe_cluster:
            yield _NEEDS_DESCRIBE.format("transactional ids")
        elif self._sample_names is not None:
            for names in _in_requests(self._sample_names[Resource.TRANSACTIONAL_ID]):
                request = m.DescribeTransactionsRequest(transactional_ids=names)
                states = self._cluster.request_any(ApiKey.DESCRIBE_TRANSACTIONS, request).transaction_states
                if any(one.error_code == ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED for one in states):
                    yield "ACLs may hide transactional ids, since this user may not describe them all"
                    break
        yield from self._coordinators("__transaction_state", "transactional ids")

    def _coordinators(self, name: str, what: str) -> Iterator[str]:
        (topic,) = self._metadata([name])
        if count := sum(one.leader_id < 0 for one in topic.partitions):
            yield f"{what} may be missing: {count} of the partitions of {name} have no leader"
        elif topic.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED and self._fenced:
            yield f"{what} may be missing: broker {self._fenced[0]} is fenced, and ACLs hide {name}"

    @cached_property
    def _described(self) -> Any:
        request = m.DescribeClusterRequest(
            include_cluster_authorized_operations=True, include_fenced_brokers=True
        )
        response = self._cluster.request_any(ApiKey.DESCRIBE_CLUSTER, request)
        if response.error_code:
            raise BrokerError(response.error_code, "describing the cluster")
        return response

    @property
    def _fenced(self) -> list[int]:
        return sorted(one.broker_id for one in self._described.brokers if one.is_fenced)

    @property
    def _may_describe_cluster(self) -> bool:
        return bool(self._described.cluster_authorized_operations & 1 << Operation.DESCRIBE)

    @cached_property
    def _sample_names(self) -> dict[int, set[str]] | None:
        """By resource type, a name for each set of ACLs that can apply together; None without ACL checks."""
        request = m.DescribeAclsRequest(**AclFilter()._asdict())
        response = self._cluster.request_any(ApiKey.DESCRIBE_ACLS, request)
        if response.error_code == ErrorCode.SECURITY_DISABLED:
            return None
        if response.error_code:
            raise BrokerError(response.error_code, "ACLs")
        names: dict[int, set[str]] = {kind: {_UNUSED_NAME} for kind in Resource}
        for one in response.resources:
            if one.resource_type in names and one.resource_name != WILDCARD:
                suffix = _UNUSED_NAME if one.pattern_type == Pattern.PREFIXED else ""
                names[one.resource_type].add(one.resource_name + suffix)
        return names

    def _stored_topics(self) -> tuple[set[str], bool]:
        """Return the topics in the brokers' log directories, and whether every directory responded."""
        names: set[str] = set()
        is_complete = not self._fenced
        for broker in self._cluster.broker_ids():
            try:
                directories = describe_log_dirs(self._cluster, [broker])
            except ConnectionLostError:
                is_complete = False
                continue
            names.update(replica.topic for one in directories for replica in one.replicas)
            is_complete &= not any(one.error for one in directories)
        return names, is_complete

    def _denied_topics(self, names: Collection[str]) -> list[str]:
        found = self._metadata(names)
        return [one.name for one in found if one.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED]

    def _metadata(self, names: Collection[str]) -> Iterator[Any]:
        for some in _in_requests(names):
            topics = [m.MetadataRequestMetadataRequestTopic(name=name) for name in some]
            request = m.MetadataRequest(topics=topics, allow_auto_topic_creation=False)
            yield from self._cluster.request_any(ApiKey.METADATA, request).topics


def _in_requests(names: Collection[str]) -> Iterator[list[str]]:
    ordered = sorted(names)
    return (ordered[at : at + _NAMES_PER_REQUEST] for at in range(0, len(ordered), _NAMES_PER_REQUEST))
