"""The ACL checks of every API. With an authorizer, an API that is missing here is refused."""

from collections.abc import Mapping
from typing import Final

from barnabas.handlers.authorization import groups, topics, transactions
from barnabas.handlers.authorization.checks import (
    Need,
    cluster,
    group,
    listing,
    topic,
    transactional_id,
    unless,
)
from barnabas.handlers.guards import Guard, each
from barnabas.protocol.api_keys import ApiKey
from barnabas.security.resources import Operation as Op

_OPEN: Final = ()
_IN_HANDLER: Final = ()
"""The handler checks the ACLs itself: it caches, pages, keeps a session, or reads a topology or a token."""


def _topics(need: Need, returned: str = "topics") -> Guard:
    return each("topics", returned, need.verdict)


def _all(rule: Guard, *keys: ApiKey) -> dict[int, tuple[Guard, ...]]:
    return dict.fromkeys(keys, (rule,))


_DESCRIBE_MEMBERS: Final = (
    each("group_ids", "groups", group(Op.DESCRIBE).verdict),
    groups.assigned_topics,
    groups.operations,
)

RULES: Final[Mapping[int, tuple[Guard, ...]]] = {
    ApiKey.API_VERSIONS: _OPEN,
    ApiKey.SASL_HANDSHAKE: _OPEN,
    ApiKey.SASL_AUTHENTICATE: _OPEN,
    ApiKey.DESCRIBE_CLUSTER: _OPEN,
    # Topics
    ApiKey.PRODUCE: (transactions.transactional_records, *_IN_HANDLER),
    ApiKey.FETCH: _IN_HANDLER,
    ApiKey.METADATA: _IN_HANDLER,
    ApiKey.DESCRIBE_TOPIC_PARTITIONS: _IN_HANDLER,
    ApiKey.LIST_OFFSETS: (_topics(topic(Op.DESCRIBE)),),
    ApiKey.OFFSET_FOR_LEADER_EPOCH: (
        unless(cluster(Op.CLUSTER_ACTION), _topics(topic(Op.DESCRIBE, "topic"))),
    ),
    ApiKey.DESCRIBE_PRODUCERS: (_topics(topic(Op.READ)),),
    ApiKey.DELETE_RECORDS: (_topics(topic(Op.DELETE)),),
    ApiKey.CREATE_TOPICS: (unless(cluster(Op.CREATE), _topics(topic(Op.CREATE))), topics.created_configs),
    ApiKey.CREATE_PARTITIONS: (_topics(topic(Op.ALTER), "results"),),
    ApiKey.DELETE_TOPICS: (
        unless(cluster(Op.DELETE), each("topic_names", "responses", topics.deletion)),
        unless(cluster(Op.DELETE), each("topics", "responses", topics.deletion)),
    ),
    ApiKey.DESCRIBE_CONFIGS: (topics.configs(Op.DESCRIBE_CONFIGS, "results"),),
    **_all(
        topics.configs(Op.ALTER_CONFIGS, "responses"), ApiKey.ALTER_CONFIGS, ApiKey.INCREMENTAL_ALTER_CONFIGS
    ),
    # Groups
    ApiKey.FIND_COORDINATOR: (groups.coordinator,),
    **_all(group(Op.READ), ApiKey.JOIN_GROUP, ApiKey.SYNC_GROUP, ApiKey.HEARTBEAT, ApiKey.LEAVE_GROUP),
    ApiKey.OFFSET_COMMIT: (group(Op.READ), _topics(topic(Op.READ))),
    ApiKey.OFFSET_FETCH: (groups.fetched_offsets,),
    ApiKey.OFFSET_DELETE: (group(Op.DELETE), groups.deleted_offsets),
    ApiKey.LIST_GROUPS: (unless(cluster(Op.DESCRIBE), listing("groups", group(Op.DESCRIBE))),),
    ApiKey.DESCRIBE_GROUPS: (each("groups", "groups", group(Op.DESCRIBE).verdict), groups.operations),
    ApiKey.DELETE_GROUPS: (each("groups_names", "results", group(Op.DELETE).verdict),),
    ApiKey.CONSUMER_GROUP_HEARTBEAT: (group(Op.READ), groups.subscription),
    ApiKey.CONSUMER_GROUP_DESCRIBE: _DESCRIBE_MEMBERS,
    ApiKey.STREAMS_GROUP_HEARTBEAT: (group(Op.READ), *_IN_HANDLER),
    ApiKey.STREAMS_GROUP_DESCRIBE: (
        each("group_ids", "groups", group(Op.DESCRIBE).verdict),
        groups.operations,
        *_IN_HANDLER,
    ),
    ApiKey.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE: (group(Op.READ),),
    ApiKey.SHARE_GROUP_HEARTBEAT: (group(Op.READ), groups.subscription),
    ApiKey.SHARE_GROUP_DESCRIBE: _DESCRIBE_MEMBERS,
    ApiKey.SHARE_FETCH: (group(Op.READ), *_IN_HANDLER),
    ApiKey.SHARE_ACKNOWLEDGE: (group(Op.READ), *_IN_HANDLER),
    ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS: (groups.described_share_offsets,),
    ApiKey.ALTER_SHARE_GROUP_OFFSETS: (group(Op.READ), groups.altered_share_offsets),
    ApiKey.DELETE_SHARE_GROUP_OFFSETS: (group(Op.DELETE), groups.deleted_share_offsets),
    # Transactions
    ApiKey.INIT_PRODUCER_ID: (transactions.producer_id,),
    ApiKey.ADD_PARTITIONS_TO_TXN: (transactions.added_partitions,),
    ApiKey.ADD_OFFSETS_TO_TXN: (transactional_id(Op.WRITE), group(Op.READ)),
    ApiKey.TXN_OFFSET_COMMIT: (transactional_id(Op.WRITE), group(Op.READ), _topics(topic(Op.READ))),
    ApiKey.END_TXN: (transactional_id(Op.WRITE),),
    ApiKey.WRITE_TXN_MARKERS: (unless(cluster(Op.ALTER), cluster(Op.CLUSTER_ACTION)),),
    ApiKey.LIST_TRANSACTIONS: (listing("transaction_states", transactional_id(Op.DESCRIBE)),),
    ApiKey.DESCRIBE_TRANSACTIONS: (
        each("transactional_ids", "transaction_states", transactional_id(Op.DESCRIBE).verdict),
        transactions.described_topics,
    ),
    # Delegation tokens, whose checks depend on the token's owner
    ApiKey.CREATE_DELEGATION_TOKEN: _IN_HANDLER,
    ApiKey.RENEW_DELEGATION_TOKEN: _IN_HANDLER,
    ApiKey.EXPIRE_DELEGATION_TOKEN: _IN_HANDLER,
    ApiKey.DESCRIBE_DELEGATION_TOKEN: _IN_HANDLER,
    # The cluster
    **_all(
        cluster(Op.DESCRIBE),
        ApiKey.DESCRIBE_ACLS,
        ApiKey.DESCRIBE_LOG_DIRS,
        ApiKey.DESCRIBE_QUORUM,
        ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS,
        ApiKey.LIST_PARTITION_REASSIGNMENTS,
    ),
    **_all(
        cluster(Op.ALTER),
        ApiKey.CREATE_ACLS,
        ApiKey.DELETE_ACLS,
        ApiKey.ALTER_REPLICA_LOG_DIRS,
        ApiKey.ALTER_PARTITION_REASSIGNMENTS,
        ApiKey.ALTER_USER_SCRAM_CREDENTIALS,
        ApiKey.ELECT_LEADERS,
        ApiKey.UNREGISTER_BROKER,
        ApiKey.UNREGISTER_CONTROLLER,
        ApiKey.ADD_RAFT_VOTER,
        ApiKey.REMOVE_RAFT_VOTER,
        ApiKey.UPDATE_FEATURES,
    ),
    **_all(cluster(Op.DESCRIBE_CONFIGS), ApiKey.DESCRIBE_CLIENT_QUOTAS, ApiKey.LIST_CONFIG_RESOURCES),
    ApiKey.ALTER_CLIENT_QUOTAS: (cluster(Op.ALTER_CONFIGS),),
    **_all(
        cluster(Op.CLUSTER_ACTION),
        ApiKey.ALLOCATE_PRODUCER_IDS,
        ApiKey.ALTER_PARTITION,
        ApiKey.ASSIGN_REPLICAS_TO_DIRS,
        ApiKey.BROKER_HEARTBEAT,
        ApiKey.BROKER_REGISTRATION,
        ApiKey.ENVELOPE,
        ApiKey.FETCH_SNAPSHOT,
        ApiKey.INITIALIZE_SHARE_GROUP_STATE,
        ApiKey.READ_SHARE_GROUP_STATE,
        ApiKey.READ_SHARE_GROUP_STATE_SUMMARY,
        ApiKey.WRITE_SHARE_GROUP_STATE,
        ApiKey.DELETE_SHARE_GROUP_STATE,
    ),
}

CONTROLLER_RULES: Final[Mapping[int, tuple[Guard, ...]]] = {
    **RULES,
    ApiKey.FETCH: (cluster(Op.CLUSTER_ACTION),),
    ApiKey.DESCRIBE_CLUSTER: (cluster(Op.ALTER),),
    ApiKey.INCREMENTAL_ALTER_CONFIGS: (topics.configs(Op.ALTER_CONFIGS, "responses", Op.CLUSTER_ACTION),),
}
"""The checks of the embedded controller. As in Apache Kafka, three APIs differ from a broker's."""
