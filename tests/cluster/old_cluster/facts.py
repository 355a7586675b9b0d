"""Everything that clients can learn about a cluster and that a change of brokers must not alter.

A fact is one entry of a flat dict, whose key is a tuple that begins with the kind of fact. Every broker is
asked for what every broker knows, and every replica for its records, so one Barnabas broker among Apache
Kafka's is enough to show a difference.
"""

import hashlib

from barnabas.base.errors import ErrorCode as E
from barnabas.protocol import messages as m
from harness.cluster import BARNABAS
from tests.cluster import requests
from tests.cluster.old_cluster.clients import ask_as, can_log_in
from tests.support.sync_default import without_default_syncs

TOPIC_RESOURCE, BROKER_RESOURCE = 2, 4
DEFAULT_SOURCE = 5
ANY = 1
EARLIEST, LATEST = -2, -1
COMPACTED = ("profiles", "accounts")


def latest_by_key(records):
    """Return what no cleaner may change in a compacted partition."""
    return sorted({record[1]: record for record in records}.values())


def gather(cluster, clients, logins):
    """Return the facts. `logins` has the credentials to try, by name."""
    facts = {}
    for isolation in ("read_committed", "read_uncommitted"):
        for key, records in clients.read(isolation).items():
            facts["records", *key, isolation] = latest_by_key(records) if key[0] in COMPACTED else records
    for node in cluster.live:
        topics = node.ask(m.MetadataRequest(topics=None)).topics
        for topic in topics:
            replicas = sorted((one.partition_index, one.replica_nodes) for one in topic.partitions)
            facts["topic", topic.name, node.node_id] = bytes(topic.topic_id), topic.is_internal, replicas
            facts.update(_partitions(node, topic))
        facts.update(_configs(node, [topic.name for topic in topics]))
        facts.update(_groups(node))
        facts.update(_transactions(node))
        facts.update(_access_rules(node))
        facts.update(_logins(node, logins))
    return facts


def _partitions(node, topic):
    for partition in topic.partitions:
        key = topic.name, partition.partition_index
        if partition.leader_id == node.node_id:
            yield ("producers", *key), _producers(node, *key)
            yield ("last stable offset", *key), _offset(node, *key, LATEST, isolation_level=1)
            yield ("end offset", *key), _offset(node, *key, LATEST)
            yield ("start offset", *key), _offset(node, *key, EARLIEST)
        if node.node_id in partition.replica_nodes and not (topic.is_internal or topic.name in COMPACTED):
            yield ("replica", *key, node.node_id), _replica(node, topic.topic_id, partition.partition_index)


def _offset(node, topic, partition, timestamp, isolation_level=0):
    wanted = m.ListOffsetsRequestListOffsetsPartition(partition_index=partition, timestamp=timestamp)
    topics = [m.ListOffsetsRequestListOffsetsTopic(name=topic, partitions=[wanted])]
    request = m.ListOffsetsRequest(replica_id=-1, isolation_level=isolation_level, topics=topics)
    found = requests.result(node.ask(request))
    return found.error_code, found.offset


def _producers(node, topic, partition):
    topics = [m.DescribeProducersRequestTopicRequest(name=topic, partition_indexes=[partition])]
    found = requests.result(node.ask(m.DescribeProducersRequest(topics=topics)))
    return found.error_code, sorted(
        (one.producer_id, one.producer_epoch, one.last_sequence, one.current_txn_start_offset)
        for one in found.active_producers
    )


def _replica(node, topic_id, partition):
    """Return what a replica serves from its log start offset, even if it is a follower."""

    def fetch(offset):
        return requests.result(node.ask(requests.fetch(topic_id, partition, offset, isolation_level=1)))

    offset = 0
    while (found := fetch(offset)).error_code == E.OFFSET_OUT_OF_RANGE and offset < 100:
        offset += 1
    aborted = sorted((one.producer_id, one.first_offset) for one in found.aborted_transactions or ())
    digest = hashlib.sha256(found.records or b"").hexdigest()
    return found.error_code, offset, found.high_watermark, found.last_stable_offset, aborted, digest


def _configs(node, topics):
    """Yield each topic's configs, and the broker's that are set. A broker's defaults are its release's."""
    wanted = [(TOPIC_RESOURCE, topic) for topic in topics]
    wanted += [(BROKER_RESOURCE, ""), (BROKER_RESOURCE, str(node.node_id))]
    resources = [
        m.DescribeConfigsRequestDescribeConfigsResource(
            resource_type=kind, resource_name=name, configuration_keys=None
        )
        for kind, name in wanted
    ]
    response = node.ask(m.DescribeConfigsRequest(resources=resources))
    if node.kind == BARNABAS:
        response = without_default_syncs(response)
    for result in response.results:
        assert result.error_code == 0, result
        for config in result.configs:
            is_default = config.config_source == DEFAULT_SOURCE
            if result.resource_type == TOPIC_RESOURCE:
                kind = "topic default" if is_default else "topic config"
            elif is_default:
                continue
            else:
                kind = "broker config"
            yield (
                (kind, config.name, result.resource_name, node.node_id),
                (config.value, config.config_source),
            )


def _groups(node):
    listed = node.ask(m.ListGroupsRequest())
    yield ("groups listed", node.node_id), listed.error_code
    for group in listed.groups:
        yield ("group", group.group_id), (group.protocol_type, group.group_state)
        (described,) = node.ask(m.DescribeGroupsRequest(groups=[group.group_id])).groups
        for one in described.members:
            fact = described.protocol_data, one.client_id, one.client_host, bytes(one.member_assignment)
            yield ("group member", group.group_id, one.member_id), fact
        found = requests.result(node.ask(requests.offsets_of(group.group_id)))
        for topic in found.topics:
            for one in topic.partitions:
                fact = one.error_code, one.committed_offset, one.committed_leader_epoch, one.metadata
                yield ("group offset", group.group_id, _topic_name(node, topic), one.partition_index), fact


def _topic_name(node, topic):
    """Return the name of a topic in a response, which has only its id in newer versions."""
    if topic.name:
        return topic.name
    known = node.ask(m.MetadataRequest(topics=None)).topics
    return next(one.name for one in known if one.topic_id == topic.topic_id)


def _transactions(node):
    listed = node.ask(m.ListTransactionsRequest())
    yield ("transactions listed", node.node_id), listed.error_code
    ids = [one.transactional_id for one in listed.transaction_states]
    for one in node.ask(m.DescribeTransactionsRequest(transactional_ids=ids)).transaction_states:
        partitions = sorted((topic.topic, sorted(topic.partitions)) for topic in one.topics)
        producer = one.producer_id, one.producer_epoch
        times_ms = one.transaction_timeout_ms, one.transaction_start_time_ms
        yield ("transaction", one.transactional_id), (one.transaction_state, producer, times_ms, partitions)


def _access_rules(node):
    every_acl = m.DescribeAclsRequest(
        resource_type_filter=ANY, resource_name_filter=None, pattern_type_filter=ANY, principal_filter=None,
        host_filter=None, operation=ANY, permission_type=ANY,
    )  # fmt: skip
    for resource in node.ask(every_acl).resources:
        pattern = resource.resource_type, resource.resource_name, resource.pattern_type
        for acl in resource.acls:
            yield ("acl", *pattern, acl.principal, acl.host, acl.operation, node.node_id), acl.permission_type
    for entry in node.ask(m.DescribeClientQuotasRequest()).entries:
        entity = tuple(sorted((one.entity_type, one.entity_name) for one in entry.entity))
        for one in entry.values:
            yield ("quota", entity, one.key, node.node_id), one.value
    for user in node.ask(m.DescribeUserScramCredentialsRequest(users=None)).results:
        for one in user.credential_infos:
            yield ("user", user.user, one.mechanism, node.node_id), one.iterations


def _logins(node, logins):
    for name, credentials in logins.items():
        yield ("login", name, node.node_id), (is_accepted := can_log_in(node, credentials))
        if not is_accepted:
            continue
        request = m.MetadataRequest(topics=None, include_topic_authorized_operations=True)
        topics = ask_as(node, credentials, request).topics
        yield ("rights", name, node.node_id), {one.name: one.topic_authorized_operations for one in topics}
        described = ask_as(node, credentials, m.DescribeDelegationTokenRequest(owners=None))
        tokens = {
            one.token_id: (
                one.principal_name, bytes(one.hmac), one.issue_timestamp, one.expiry_timestamp,
                one.max_timestamp, [renewer.principal_name for renewer in one.renewers],
            )
            for one in described.tokens
        }  # fmt: skip
        yield ("tokens", name, node.node_id), (described.error_code, tokens)
