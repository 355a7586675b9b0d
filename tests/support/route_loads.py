"""For each API, the state that makes it expensive and its most expensive request.

A case returns the frame for one connection, after building the state that it needs. At scale 1, most
requests have as many entries as their route allows, or name every partition of the largest topic that one
request can create. Tokens are at their limit, and groups at the sizes that docs/reference/limits.md promises
short waits for. Other state has thousands of entries.
"""

from functools import cached_property

from barnabas.base import limits
from barnabas.base.errors import ErrorCode as E
from barnabas.handlers.routes import ROUTES
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey as K
from barnabas.protocol.compression import Codec
from barnabas.protocol.record_batch_builder import BatchBuilder
from barnabas.protocol.records import encode_record
from harness.large_requests import array_paths, batch_of, filled
from harness.share import ACCEPT, ShareRequests, acquired, reset_request
from harness.streams import StreamsMember, round_is_quiet, subtopology, topology
from harness.waiting import wait_until
from harness.wire import frame_of

OWNERS = ("alice", "bob", "carol", "dave")
"""Users who may use all topics, groups and transactional ids, and the cluster."""

NUMBER = "#####"
"""In a request, it stands for the number of the connection."""

PARTITIONS, GROUP_TOPICS, STREAMS_TASKS = 20_000, 1000, 10_000
"""Up to these sizes, no client may wait more than 250 ms."""

WIDE = "wide"
_BY_NAME = {
    K.PRODUCE: 12,
    K.FETCH: 12,
    K.OFFSET_COMMIT: 9,
    K.OFFSET_FETCH: 9,
    K.DELETE_TOPICS: 5,
    K.TXN_OFFSET_COMMIT: 5,
}
_ANY_ACL = {"resource_type_filter": 1, "pattern_type_filter": 1, "operation": 1, "permission_type": 1}
_ANY_ACL |= dict.fromkeys(("resource_name_filter", "principal_filter", "host_filter"))
_PLAUSIBLE = {"replica_id": -1, "member_id": "", "timeout_ms": 60_000, "resource_type": 2}


def version_of(key):
    """Return the newest version that names topics."""
    return _BY_NAME.get(key, ROUTES[key].versions[-1])


def build(key, *counts, text="name{}".format, **values):
    """Return a request with `counts[n]` entries at level n of its first array of that depth."""
    paths = [one for one in array_paths(key, version_of(key)) if len(one) == len(counts)] or [()]
    return filled(key, version_of(key), paths[0], list(counts), text, _PLAUSIBLE | values)


def _wide(_):
    return WIDE


class World:
    """The state of one broker, built on first use.

    Args:
        connect: returns a connection of the given user.
        scale: the fraction of the full sizes.
        wide: the partitions of the topic WIDE.
        crowd: the number of topics in `crowd`.
    """

    def __init__(self, connect, scale, wide=9999, crowd=0):
        self.connect, self.scale, self._crowd = connect, scale, crowd
        self.wire = connect(OWNERS[0])
        self.partitions = self.scaled(wide)
        for key_type, key in (0, "g"), (1, "t"), (2, f"g:{'A' * 22}:0"):
            self.wire.ask(m.FindCoordinatorRequest(key_type=key_type, coordinator_keys=[key]), 6)
        self.topic_id = self.wire.make_topic(WIDE, self.partitions)
        wait_until(lambda: not self.wire.produce_values(WIDE, [b"v"], self.partitions - 1), "the logs", 300)
        self._frames = {}

    def scaled(self, count):
        return max(1, int(count * self.scale))

    def most(self, key):
        """Return the entries of a request's innermost array, leaving room for the outer ones."""
        return self.scaled(ROUTES[key].bound.entries_max - 30)

    def ask(self, request, wire=None):
        return (wire or self.wire).ask(request, version_of(request.api_key))

    def ask_all(self, requests, wire=None):
        for request in requests:
            self.ask(request, wire)

    def frame(self, make, number):
        """Return the frame of the request that `make` builds once, with NUMBER filled in."""
        if make not in self._frames:
            request = make(self)
            self._frames = {make: frame_of(request, version_of(request.api_key))}
        return self._frames[make].replace(NUMBER.encode(), b"%05d" % number)

    def every_partition(self, key, *outer, **values):
        """Return a request for each partition of the wide topic, as often as the route allows."""
        values = {"topic_id": self.topic_id} | values
        repeats = max(1, self.most(key) // (self.partitions + 1))
        return build(key, *outer, repeats, self.partitions, text=_wide, **values)

    @cached_property
    def topics(self):
        count = self.scaled(5000)
        self.ask(
            build(K.CREATE_TOPICS, count, text="{:t>200}".format, num_partitions=1, replication_factor=1)
        )
        return [f"{number:t>200}" for number in range(count)]

    @cached_property
    def crowd(self):
        """Topics of one partition."""
        names = [f"{number:c>40}" for number in range(self.scaled(self._crowd))]
        for start in range(0, len(names), 9000):
            some = names[start : start + 9000]
            request = build(
                K.CREATE_TOPICS, len(some), text=some.__getitem__, num_partitions=1, replication_factor=1
            )
            assert {one.error_code for one in self.ask(request).topics} == {0}
        return names

    def commit(self, group_id, partitions):
        self.ask(
            build(K.OFFSET_COMMIT, 1, partitions, text=_wide, group_id=group_id, committed_metadata="m" * 50)
        )

    @cached_property
    def offsets(self):
        self.commit("offsets", self.partitions)
        return "offsets"

    @cached_property
    def groups(self):
        for number in range(self.scaled(50_000)):
            self.commit(f"{number:g>200}", 1)

    def join(self, group_id):
        request = self.joining(group_id)
        joined = self.ask(request)
        assert joined.error_code == 0, joined.error_code
        names = ("member_id", "generation_id", "protocol_type", "protocol_name")
        return {"group_id": group_id} | {name: getattr(joined, name) for name in names}

    def joining(self, group_id):
        timeouts = {"session_timeout_ms": 1_800_000, "rebalance_timeout_ms": 1_800_000}
        metadata = bytes(self.scaled(900_000))
        return build(K.JOIN_GROUP, 1, group_id=group_id, group_instance_id="i", metadata=metadata, **timeouts)

    @cached_property
    def classic_group(self):
        member = self.join("classic")
        assert self.ask(build(K.SYNC_GROUP, 1, **member)).error_code == 0
        return member

    def consuming(self, group_id, member_id="a"):
        return m.ConsumerGroupHeartbeatRequest(
            group_id=group_id,
            member_id=member_id,
            rebalance_timeout_ms=1_800_000,
            subscribed_topic_names=[WIDE, *self.topics[: self.scaled(GROUP_TOPICS - 1)]],
            topic_partitions=[],
        )

    @cached_property
    def consumer_group(self):
        self.ask_all(self.consuming("consumers", str(number)) for number in range(20))
        return "consumers"

    def share_state(self, group_id, topic=WIDE):
        reset = self.ask(reset_request(group_id, {topic: dict.fromkeys(range(self.partitions), 0)}))
        assert {one.error_code for one in reset.responses[0].partitions} == {0}
        return group_id

    @cached_property
    def share_group(self):
        self.share_state("shares")
        self.ask_all(ShareRequests("shares", str(n)).heartbeat(0, [WIDE]) for n in range(self.scaled(50)))
        return "shares"

    @cached_property
    def queue(self):
        """The id of a topic that is as wide, and has one record in each partition."""
        topic_id = self.wire.make_topic("queue", self.partitions)
        wait_until(
            lambda: not self.wire.produce_values("queue", [b"v"], self.partitions - 1), "the logs", 300
        )
        records = batch_of(encode_record(0, 0, None, b"v"), 1)
        self.ask(build(K.PRODUCE, 1, self.partitions - 1, text=lambda _: "queue", acks=1, records=records))
        return topic_id

    @cached_property
    def topology(self):
        """As many tasks as promised, in as many subtopologies as fit."""
        self.wire.make_topic("input", 5)
        return topology(*(subtopology(str(n), ["input"]) for n in range(self.scaled(STREAMS_TASKS // 5))))

    def streams_member(self, group_id):
        member = StreamsMember(group_id, "a", self.topology)
        wait_until(lambda: round_is_quiet(self.wire.ask, [member]) and member.active, "the tasks", 120)
        return member

    @cached_property
    def streams_group(self):
        return self.streams_member("streams").group_id

    def producer(self, name):
        made = self.ask(m.InitProducerIdRequest(transactional_id=name, transaction_timeout_ms=900_000))
        return {
            "transactional_id": name,
            "producer_id": made.producer_id,
            "producer_epoch": made.producer_epoch,
        }

    def transaction(self, name):
        producer = self.producer(name)
        self.ask(build(K.ADD_PARTITIONS_TO_TXN, 1, 1, self.partitions, text=_wide, **producer))
        return producer

    @cached_property
    def open_transaction(self):
        return self.transaction("open")

    @cached_property
    def transactional_ids(self):
        for number in range(self.scaled(20_000)):
            self.producer(f"{number:x>200}")

    @cached_property
    def producers(self):
        for number in range(self.scaled(10_000)):
            batch = BatchBuilder(producer_id=10**9 + number, producer_epoch=0, base_sequence=0)
            batch.append(timestamp=-1, key=None, value=None)
            self.wire.append(WIDE, batch.build())

    def token_request(self):
        renewer = m.CreateDelegationTokenRequestCreatableRenewers
        names = (f"{number:r>75}" for number in range(limits.TOKEN_RENEWERS_MAX))
        return m.CreateDelegationTokenRequest(
            renewers=[renewer(principal_type="User", principal_name=name) for name in names]
        )

    @cached_property
    def tokens(self):
        """The HMAC of the first user's last token. There is room for one more on each connection."""
        request = self.token_request()
        for owner in reversed(OWNERS):
            with self.connect(owner) as wire:
                for _ in range(self.scaled(limits.TOKENS_PER_OWNER_MAX - 250)):
                    made = self.ask(request, wire)
        return bytes(made.hmac)

    def acl_request(self):
        acl = {"resource_pattern_type": 3, "host": "*", "operation": 3, "permission_type": 3}
        return build(K.CREATE_ACLS, self.most(K.CREATE_ACLS), principal="User:nobody", **acl)

    @cached_property
    def acls(self):
        self.ask(self.acl_request())

    def quota_request(self, prefix):
        request = build(K.ALTER_CLIENT_QUOTAS, self.most(K.ALTER_CLIENT_QUOTAS) // 3)
        for number, entry in enumerate(request.entries):
            entry.entity = [
                m.AlterClientQuotasRequestEntityData(entity_type="user", entity_name=f"{prefix}-{number}")
            ]
            entry.ops = [m.AlterClientQuotasRequestOpData(key="producer_byte_rate", value=1e9)]
        return request

    @cached_property
    def quotas(self):
        self.ask_all(map(self.quota_request, range(30)))

    def user_request(self, prefix):
        make = m.AlterUserScramCredentialsRequestScramCredentialUpsertion
        secret = {"mechanism": 1, "iterations": 4096, "salt": b"salt", "salted_password": bytes(32)}
        count = self.most(K.ALTER_USER_SCRAM_CREDENTIALS)
        return m.AlterUserScramCredentialsRequest(
            upsertions=[make(name=f"{prefix}-{n}", **secret) for n in range(count)]
        )

    @cached_property
    def users(self):
        self.ask_all(map(self.user_request, range(10)))


class Case:
    """The load on one API.

    Args:
        make: world -> the request, or with `is_prepared`, (world, a name for its own state) -> the request.
        needs: the attributes of the world to build first.
        code: an error code that the response must have somewhere, which shows that the request did its work.
    """

    def __init__(self, make, *needs, code=E.NONE, is_prepared=False):
        self._make, self._is_prepared = make, is_prepared
        self.needs, self.code = needs, code

    def frame(self, world, number):
        if not self._is_prepared:
            return world.frame(self._make, number)
        request = self._make(world, f"own-{id(self):x}-{number}")
        return frame_of(request, version_of(request.api_key))


def prepared(make, *needs, **options):
    return Case(make, *needs, is_prepared=True, **options)


def at_limit(key, *needs, outer=(), code=E.NONE, **values):
    """The array at the depth of `outer` has as many entries as the route allows."""
    return Case(lambda w: build(key, *outer, w.most(key), **values), *needs, code=code)


def every_partition(key, *needs, outer=(), code=E.NONE, **values):
    return Case(lambda w: w.every_partition(key, *outer, **values), *needs, code=code)


def fixed(key, *needs, code=E.NONE, **values):
    """The request has no array that matters."""
    return Case(lambda _: build(key, **values), *needs, code=code)


def repeated(key, state, count=20, **values):
    """The request names the same large group several times."""
    return Case(lambda w: build(key, count, text=lambda _: getattr(w, state), **values), state)


def share_state(key, **values):
    def make(w):
        group_id = w.share_group if key != K.DELETE_SHARE_GROUP_STATE else "none"
        return w.every_partition(key, group_id=group_id, **values)

    return Case(make, "share_group")


def _produce(w):
    records = batch_of(encode_record(0, 0, None, bytes(2000)), 1, Codec.GZIP)
    return build(K.PRODUCE, 1, w.partitions, text=_wide, acks=1, records=records)


def _add_partitions(w, name):
    return build(K.ADD_PARTITIONS_TO_TXN, 1, 1, w.partitions, text=_wide, **w.producer(name))


def _commit_in_transaction(w, name):
    values = {"group_id": name, "generation_id_or_member_epoch": -1, "committed_metadata": ""}
    return build(K.TXN_OFFSET_COMMIT, 1, w.partitions, text=_wide, **values, **w.producer(name))


def _delete_topics(w, name):
    w.wire.make_topic(name, w.scaled(2000))
    return build(K.DELETE_TOPICS, w.most(K.DELETE_TOPICS), text=lambda n: f"gone{n}" if n else name)


def _delete_groups(w, name):
    w.commit(name, w.partitions)
    return build(K.DELETE_GROUPS, w.most(K.DELETE_GROUPS), text=lambda n: f"gone{n}" if n else name)


def _delete_offsets(w, name):
    w.commit(name, w.partitions)
    return w.every_partition(K.OFFSET_DELETE, group_id=name)


def _alter_configs(key):
    def make(w):
        named = {"resource_name": lambda n: w.topics[n], "name": "retention.ms", "value": f"1{NUMBER}0000"}
        return build(key, len(w.topics), 1, **named)

    return Case(make, "topics")


def _share_fetch(w):
    return ShareRequests(w.share_group, NUMBER, w.topic_id).fetch(partitions=range(w.partitions))


def _share_acknowledge(w, name):
    member = ShareRequests(name, "a", w.queue)
    w.share_state(name, "queue")
    partitions, held = range(w.most(K.SHARE_ACKNOWLEDGE) // 3), []

    def holds_all():
        held.extend(acquired(w.ask(member.fetch(partitions=partitions, max_records=len(partitions)))))
        return len(held) == len(partitions)

    wait_until(holds_all, "a record of each partition", 120)
    return member.acknowledge((0, 0, ACCEPT), partitions=partitions)


def _describe_topology(w):
    name = "StreamsGroupTopologyDescriptionUpdateRequestTopologyDescription"
    count = w.most(K.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE)
    part = getattr(m, f"{name}Subtopology")(
        nodes=[getattr(m, f"{name}Node")(name=str(n), node_type=1) for n in range(count)]
    )
    return m.StreamsGroupTopologyDescriptionUpdateRequest(
        group_id=w.streams_group, member_id="a", topology_description=getattr(m, name)(subtopologies=[part])
    )


CASES = {
    K.PRODUCE: Case(_produce),
    K.FETCH: Case(
        lambda w: build(K.FETCH, 1, w.partitions, text=_wide, partition_max_bytes=1 << 20, session_epoch=-1)
    ),
    K.LIST_OFFSETS: Case(lambda w: build(K.LIST_OFFSETS, 1, w.partitions, text=_wide, timestamp=0)),
    K.METADATA: fixed(K.METADATA, "topics", topics=None, include_topic_authorized_operations=True),
    K.OFFSET_COMMIT: every_partition(K.OFFSET_COMMIT, group_id="commits", committed_metadata=""),
    K.OFFSET_FETCH: Case(
        lambda w: build(K.OFFSET_FETCH, 20, group_id=w.offsets, topics=None, member_id=None), "offsets"
    ),
    K.FIND_COORDINATOR: at_limit(K.FIND_COORDINATOR),
    K.JOIN_GROUP: Case(lambda w: w.joining(f"join-{NUMBER}")),
    K.HEARTBEAT: Case(lambda w: build(K.HEARTBEAT, **w.classic_group), "classic_group"),
    K.LEAVE_GROUP: at_limit(K.LEAVE_GROUP, "classic_group", group_id="classic", code=E.UNKNOWN_MEMBER_ID),
    K.SYNC_GROUP: prepared(lambda w, name: build(K.SYNC_GROUP, w.most(K.SYNC_GROUP), **w.join(name))),
    K.DESCRIBE_GROUPS: Case(
        lambda _: build(K.DESCRIBE_GROUPS, 20, text=lambda _: "classic"), "classic_group"
    ),
    K.LIST_GROUPS: fixed(K.LIST_GROUPS, "groups"),
    K.SASL_HANDSHAKE: fixed(K.SASL_HANDSHAKE, mechanism="m" * 32_000, code=E.ILLEGAL_SASL_STATE),
    K.API_VERSIONS: fixed(K.API_VERSIONS, client_software_name="n" * 32_000, client_software_version="1"),
    K.CREATE_TOPICS: Case(
        lambda w: build(
            K.CREATE_TOPICS,
            w.scaled(1000),
            text=f"new-{NUMBER}-{{}}".format,
            num_partitions=1,
            replication_factor=1,
        )
    ),
    K.DELETE_TOPICS: prepared(_delete_topics),
    K.DELETE_RECORDS: every_partition(K.DELETE_RECORDS, offset=0),
    K.INIT_PRODUCER_ID: prepared(
        lambda w, name: m.InitProducerIdRequest(
            transactional_id=w.transaction(name)["transactional_id"], transaction_timeout_ms=1000
        ),
        code=E.CONCURRENT_TRANSACTIONS,
    ),
    K.OFFSET_FOR_LEADER_EPOCH: every_partition(K.OFFSET_FOR_LEADER_EPOCH),
    K.ADD_PARTITIONS_TO_TXN: prepared(_add_partitions),
    K.ADD_OFFSETS_TO_TXN: prepared(lambda w, name: build(K.ADD_OFFSETS_TO_TXN, **w.transaction(name))),
    K.END_TXN: prepared(lambda w, name: build(K.END_TXN, committed=True, **w.transaction(name))),
    K.WRITE_TXN_MARKERS: Case(
        lambda w: build(K.WRITE_TXN_MARKERS, 1, 2, w.partitions, text=_wide, producer_id=10**12)
    ),
    K.TXN_OFFSET_COMMIT: prepared(_commit_in_transaction),
    K.DESCRIBE_ACLS: fixed(K.DESCRIBE_ACLS, "acls", **_ANY_ACL),
    K.CREATE_ACLS: Case(World.acl_request, "acls"),
    K.DELETE_ACLS: Case(
        lambda w: build(K.DELETE_ACLS, w.scaled(10), **(_ANY_ACL | {"principal_filter": "User:x{}".format})),
        "acls",
    ),
    K.DESCRIBE_CONFIGS: Case(
        lambda w: build(
            K.DESCRIBE_CONFIGS,
            len(w.topics),
            text=w.topics.__getitem__,
            configuration_keys=None,
            include_synonyms=True,
            include_documentation=True,
        ),
        "topics",
    ),
    K.ALTER_CONFIGS: _alter_configs(K.ALTER_CONFIGS),
    K.ALTER_REPLICA_LOG_DIRS: every_partition(K.ALTER_REPLICA_LOG_DIRS, outer=(1,), code=E.LOG_DIR_NOT_FOUND),
    K.DESCRIBE_LOG_DIRS: fixed(K.DESCRIBE_LOG_DIRS, "topics", topics=None),
    K.SASL_AUTHENTICATE: Case(
        lambda w: m.SaslAuthenticateRequest(auth_bytes=bytes(w.scaled(10**6))), code=E.ILLEGAL_SASL_STATE
    ),
    K.CREATE_PARTITIONS: Case(
        lambda w: build(
            K.CREATE_PARTITIONS,
            len(w.topics),
            text=w.topics.__getitem__,
            count=2,
            assignments=None,
            validate_only=True,
        ),
        "topics",
    ),
    K.CREATE_DELEGATION_TOKEN: Case(World.token_request, "tokens"),
    K.RENEW_DELEGATION_TOKEN: Case(
        lambda w: build(K.RENEW_DELEGATION_TOKEN, hmac=w.tokens, renew_period_ms=-1), "tokens"
    ),
    K.EXPIRE_DELEGATION_TOKEN: fixed(
        K.EXPIRE_DELEGATION_TOKEN, "tokens", hmac=bytes(64), code=E.DELEGATION_TOKEN_NOT_FOUND
    ),
    K.DESCRIBE_DELEGATION_TOKEN: fixed(K.DESCRIBE_DELEGATION_TOKEN, "tokens", owners=None),
    K.DELETE_GROUPS: prepared(_delete_groups),
    K.ELECT_LEADERS: every_partition(K.ELECT_LEADERS, code=E.ELECTION_NOT_NEEDED),
    K.INCREMENTAL_ALTER_CONFIGS: _alter_configs(K.INCREMENTAL_ALTER_CONFIGS),
    K.ALTER_PARTITION_REASSIGNMENTS: Case(
        lambda w: build(K.ALTER_PARTITION_REASSIGNMENTS, 10, w.partitions, text=_wide, replicas=[1])
    ),
    K.LIST_PARTITION_REASSIGNMENTS: every_partition(K.LIST_PARTITION_REASSIGNMENTS),
    K.OFFSET_DELETE: prepared(_delete_offsets),
    K.DESCRIBE_CLIENT_QUOTAS: fixed(K.DESCRIBE_CLIENT_QUOTAS, "quotas"),
    K.ALTER_CLIENT_QUOTAS: Case(lambda w: w.quota_request(NUMBER), "quotas"),
    K.DESCRIBE_USER_SCRAM_CREDENTIALS: fixed(K.DESCRIBE_USER_SCRAM_CREDENTIALS, "users", users=None),
    K.ALTER_USER_SCRAM_CREDENTIALS: Case(lambda w: w.user_request("again"), "users"),
    K.DESCRIBE_QUORUM: Case(lambda _: build(K.DESCRIBE_QUORUM, 1, 1, topic_name="__cluster_metadata")),
    K.UPDATE_FEATURES: at_limit(
        K.UPDATE_FEATURES, code=E.INVALID_UPDATE_VERSION, max_version_level=1, upgrade_type=1
    ),
    K.DESCRIBE_CLUSTER: fixed(K.DESCRIBE_CLUSTER, include_cluster_authorized_operations=True),
    K.DESCRIBE_PRODUCERS: Case(lambda _: build(K.DESCRIBE_PRODUCERS, 20, 1, text=_wide), "producers"),
    K.UNREGISTER_BROKER: fixed(K.UNREGISTER_BROKER, broker_id=99, code=E.BROKER_ID_NOT_REGISTERED),
    K.DESCRIBE_TRANSACTIONS: at_limit(
        K.DESCRIBE_TRANSACTIONS, "open_transaction", text=lambda n: f"none{n}" if n else "open"
    ),
    K.LIST_TRANSACTIONS: fixed(
        K.LIST_TRANSACTIONS, "transactional_ids", transactional_id_pattern="(x*)*[0-9]+"
    ),
    K.CONSUMER_GROUP_HEARTBEAT: Case(lambda w: w.consuming(f"consumers-{NUMBER}"), "topics"),
    K.CONSUMER_GROUP_DESCRIBE: repeated(K.CONSUMER_GROUP_DESCRIBE, "consumer_group", 3),
    K.LIST_CONFIG_RESOURCES: fixed(K.LIST_CONFIG_RESOURCES, "topics"),
    K.DESCRIBE_TOPIC_PARTITIONS: fixed(
        K.DESCRIBE_TOPIC_PARTITIONS, "topics", response_partition_limit=2**31 - 1
    ),
    K.SHARE_GROUP_HEARTBEAT: Case(lambda _: ShareRequests(f"shares-{NUMBER}", "a").heartbeat(0, [WIDE])),
    K.SHARE_GROUP_DESCRIBE: repeated(K.SHARE_GROUP_DESCRIBE, "share_group"),
    K.SHARE_FETCH: Case(_share_fetch, "share_group"),
    K.SHARE_ACKNOWLEDGE: prepared(_share_acknowledge, "queue"),
    K.ADD_RAFT_VOTER: at_limit(K.ADD_RAFT_VOTER, cluster_id="other", code=E.INCONSISTENT_CLUSTER_ID),
    K.REMOVE_RAFT_VOTER: fixed(K.REMOVE_RAFT_VOTER, cluster_id="other", code=E.INCONSISTENT_CLUSTER_ID),
    K.INITIALIZE_SHARE_GROUP_STATE: every_partition(K.INITIALIZE_SHARE_GROUP_STATE, group_id="initialized"),
    K.READ_SHARE_GROUP_STATE: share_state(K.READ_SHARE_GROUP_STATE),
    K.WRITE_SHARE_GROUP_STATE: share_state(K.WRITE_SHARE_GROUP_STATE, state_epoch=10**6),
    K.DELETE_SHARE_GROUP_STATE: share_state(K.DELETE_SHARE_GROUP_STATE),
    K.READ_SHARE_GROUP_STATE_SUMMARY: share_state(K.READ_SHARE_GROUP_STATE_SUMMARY),
    K.STREAMS_GROUP_HEARTBEAT: Case(
        lambda w: StreamsMember(f"app-{NUMBER}", "a", w.topology).request(), "topology"
    ),
    K.STREAMS_GROUP_DESCRIBE: repeated(K.STREAMS_GROUP_DESCRIBE, "streams_group", 3),
    K.DESCRIBE_SHARE_GROUP_OFFSETS: Case(
        lambda w: build(K.DESCRIBE_SHARE_GROUP_OFFSETS, 3, group_id=w.share_group, topics=None), "share_group"
    ),
    K.ALTER_SHARE_GROUP_OFFSETS: Case(
        lambda w: reset_request(f"reset-{NUMBER}", {WIDE: dict.fromkeys(range(w.partitions), 0)})
    ),
    K.DELETE_SHARE_GROUP_OFFSETS: prepared(
        lambda w, name: build(K.DELETE_SHARE_GROUP_OFFSETS, 1, text=_wide, group_id=w.share_state(name))
    ),
    K.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE: Case(_describe_topology, "streams_group"),
    K.UNREGISTER_CONTROLLER: fixed(
        K.UNREGISTER_CONTROLLER, controller_id=99, code=E.CONTROLLER_ID_NOT_REGISTERED
    ),
}


def of_crowd(key, *inner, outer=(), **values):
    """The request names as many topics as the route allows, with `inner` entries in each."""

    def make(w):
        count = min(w.most(key) // (1 + len(inner)), len(w.crowd))
        return build(key, *outer, count, *inner, text=w.crowd.__getitem__, **values)

    return Case(make)


def _set_broker_default(_):
    named = {"resource_type": 4, "resource_name": "", "name": "log.retention.ms", "value": f"1{NUMBER}0000"}
    return build(K.INCREMENTAL_ALTER_CONFIGS, 1, 1, **named)


CROWDED_CASES = {
    K.METADATA: fixed(K.METADATA, topics=None, include_topic_authorized_operations=True),
    K.FETCH: of_crowd(K.FETCH, 1, partition_max_bytes=1 << 20, session_epoch=-1),
    K.LIST_OFFSETS: of_crowd(K.LIST_OFFSETS, 1, timestamp=0),
    K.OFFSET_COMMIT: of_crowd(K.OFFSET_COMMIT, 1, group_id="crowd", committed_metadata=""),
    K.OFFSET_FETCH: Case(lambda _: build(K.OFFSET_FETCH, 1, group_id="crowd", topics=None, member_id=None)),
    K.DELETE_RECORDS: of_crowd(K.DELETE_RECORDS, 1, offset=0),
    K.OFFSET_FOR_LEADER_EPOCH: of_crowd(K.OFFSET_FOR_LEADER_EPOCH, 1),
    K.DESCRIBE_LOG_DIRS: fixed(K.DESCRIBE_LOG_DIRS, topics=None),
    K.ELECT_LEADERS: fixed(K.ELECT_LEADERS, topic_partitions=None),
    K.INCREMENTAL_ALTER_CONFIGS: Case(_set_broker_default),
    K.LIST_PARTITION_REASSIGNMENTS: fixed(K.LIST_PARTITION_REASSIGNMENTS, topics=None),
    K.DESCRIBE_PRODUCERS: of_crowd(K.DESCRIBE_PRODUCERS, 1),
    K.LIST_CONFIG_RESOURCES: fixed(K.LIST_CONFIG_RESOURCES),
    K.DESCRIBE_TOPIC_PARTITIONS: fixed(K.DESCRIBE_TOPIC_PARTITIONS, response_partition_limit=2**31 - 1),
}
"""The requests whose cost grows with all topics, for a world that has its `crowd`."""
