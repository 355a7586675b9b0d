"""Every served API, sent by users who each have one permission or lack one.

ACLs cover the prefix `ok-`. Requests name resources inside and outside of it, both existing and not.
`python -m tests.security.permission_matrix` records Apache Kafka's responses.
"""

import json
import tempfile
from collections import defaultdict
from contextlib import ExitStack, contextmanager
from pathlib import Path

from barnabas.base.errors import ErrorCode
from barnabas.base.uuids import NULL_UUID
from barnabas.handlers.routes import ROUTES
from barnabas.protocol import messages as m
from barnabas.protocol import schema
from barnabas.protocol.structures import Struct
from harness import kafka
from harness.batches import build_batch
from harness.large_requests import batch_of
from harness.ports import free_ports
from harness.security import (
    AUTHORIZER,
    acl_request,
    add_acls,
    log_in,
    quota_request,
    sasl_listener,
    user_request,
)
from harness.streams import subtopology, topology
from harness.waiting import wait_until
from harness.wire import Wire

RECORDING = Path(__file__).with_suffix(".json")
OPERATIONS = {
    "topic": "read write create delete alter describe describe_configs alter_configs",
    "group": "read delete describe describe_configs alter_configs",
    "transactional_id": "write describe",
    "cluster": "create delete alter describe cluster_action describe_configs alter_configs idempotent_write",
}
PATTERNS = {kind: kind if kind == "cluster" else f"{kind} ok-*" for kind in OPERATIONS}
EVERYTHING = [f"allow all {pattern}" for pattern in PATTERNS.values()]
USERS = {
    "nothing": [],
    "everything": EVERYTHING,
    "wildcard": ["allow all topic *", "allow all group *", "deny all topic no-*"],
    "literal": ["allow write topic ok-a", "allow read group ok-a"],
    "overruled": ["allow write topic ok-a", "deny write topic ok*"],
    "here": ["allow all topic ok-* 127.0.0.1", "deny all topic * 192.0.2.1", "allow all group * 192.0.2.1"],
    "subnet": ["allow all topic ok-* 127.0.0.0/8", "allow all group * 192.0.2.0/24"],
}
for kind, operations in OPERATIONS.items():
    for operation in operations.split():
        USERS[f"{kind}-{operation}"] = [f"allow {operation} {PATTERNS[kind]}"]
        USERS[f"no-{kind}-{operation}"] = [*EVERYTHING, f"deny {operation} {PATTERNS[kind]}"]
SETTINGS = (
    AUTHORIZER
    | sasl_listener("SASL_PLAINTEXT", *USERS)
    | {
        "offsets.topic.num.partitions": "1",
        "transaction.state.log.num.partitions": "1",
        "share.coordinator.state.topic.num.partitions": "1",
        "group.consumer.session.timeout.ms": "900000",
        "group.consumer.max.session.timeout.ms": "900000",
        "group.streams.session.timeout.ms": "900000",
        "group.streams.max.session.timeout.ms": "900000",
    }
)

NAMES = ("ok-a", "ok-absent", "no-a", "no-absent")
EXISTING = ("ok-a", "no-a")
CONFIGS = [
    {"resource_type": kind, "resource_name": name, "configs": []}
    for kind, name in [
        (2, "ok-a"),
        (2, "no-a"),
        (2, "no-absent"),
        (4, "1"),
        (16, "ok-a"),
        (32, "ok-a"),
        (32, "no-a"),
    ]
]
LOGGERS = {"resource_type": 8, "resource_name": "1", "configs": []}
DEFAULTS = {
    "names": NAMES,
    "group_id": "ok-a",
    "transactional_id": "ok-absent",
    "validate_only": True,
    "timeout_ms": 30_000,
    "replica_id": -1,
    "producer_id": 999,
}
PRODUCE = {"acks": 1, "records": build_batch([b"v"]), "transactional_id": None}
FETCH = {"partition_max_bytes": 1, "forgotten_topics_data": []}
MEMBER = {
    "group_id": "ok-absent",
    "member_id": "m",
    "member_epoch": 5,
    "names": ["ok-a"],
    "topic_partitions": None,
}
SHARE = {
    "names": EXISTING,
    "group_id": "ok-shared",
    "member_id": "member000000000000000A",
    "partition_index": 9,
    "acknowledgement_batches": [],
}
JOIN_STREAMS = {
    "member_id": "m",
    "rebalance_timeout_ms": 900_000,
    "topology": topology(subtopology("0", ["ok-a"])),
}
JOIN_STREAMS |= {name: [] for name in ("active_tasks", "standby_tasks", "warmup_tasks", "task_offsets")}
JOIN_STREAMS |= {"task_end_offsets": [], "client_tags": [], "group_id": "ok-streams"}
FILTER = {"resource_type_filter": 2, "resource_name_filter": "unused", "operation": 1, "permission_type": 1}
CASES = {
    "Produce": [PRODUCE, {"acks": 1, "records": batch_of(b"", 1, attributes=16), "names": ["ok-absent"]}],
    "Fetch": [FETCH, FETCH | {"replica_id": 7, "current_leader_epoch": 9}],
    "ListOffsets": [{"timestamp": -2}],
    "Metadata": [
        {"allow_auto_topic_creation": False, "topic_id": NULL_UUID, "versions": (4, 10, 13)},
        {"name": None, "versions": (13,)},
        {"topics": None, "versions": (1, 13)},
        {"names": ["ok-!", "no-!"], "topic_id": NULL_UUID, "versions": (0, 13)},
    ],
    "OffsetFetch": [{}, {"topics": None, "versions": (2, 9, 10)}],
    "FindCoordinator": [{"key": "ok-a"}, {"key": "ok-a", "key_type": 1, "versions": (1, 6)}],
    "JoinGroup": [{"session_timeout_ms": 1}],
    "SyncGroup": [{"protocol_type": "consumer", "protocol_name": "range"}],
    "ApiVersions": [{"client_software_name": "a", "client_software_version": "1"}],
    "SaslHandshake": [{"mechanism": "PLAIN"}],
    "ListGroups": [{"states_filter": [], "types_filter": []}],
    "CreateTopics": [{"num_partitions": 1, "replication_factor": 1, "assignments": [], "configs": []}],
    "DeleteTopics": [
        {"names": ["ok-doomed", "ok-absent", "no-doomed", "no-absent"], "topic_id": NULL_UUID},
        {"names": ["ok-doomed", "ok-absent", "no-doomed"], "name": None, "versions": (6,)},
    ],
    "InitProducerId": [{"producer_id": -1}, {"producer_id": -1, "transactional_id": None}],
    "AddPartitionsToTxn": [
        {"v3_and_below_transactional_id": "ok-absent", "names": names} for names in (NAMES, ["ok-a"])
    ],
    "WriteTxnMarkers": [{"names": ["ok-absent"]}],
    "DescribeAcls": [FILTER],
    "DeleteAcls": [FILTER],
    "CreateAcls": [{"creations": acl_request("other allow read topic other").creations}],
    "DescribeConfigs": [{"resources": [*CONFIGS, LOGGERS]}],
    "AlterConfigs": [{"resources": CONFIGS}],
    "IncrementalAlterConfigs": [{"resources": [*CONFIGS, LOGGERS]}],
    "AlterReplicaLogDirs": [{"path": "/absent", "names": EXISTING}],
    "DescribeLogDirs": [{"names": EXISTING}],
    "CreatePartitions": [{"count": 3, "assignments": None}],
    "DeleteGroups": [{"names": ["ok-absent", "no-a"]}],
    "AlterPartitionReassignments": [{"replicas": None}],
    "OffsetDelete": [{"partition_index": 1}, {"group_id": "ok-absent", "names": ["no-a"]}],
    "DescribeClientQuotas": [{"components": []}],
    "AlterClientQuotas": [{"entries": quota_request({"user": "other"}, request_percentage=1).entries}],
    "AlterUserScramCredentials": [{"upsertions": [], "mechanism": 1}],
    "DescribeQuorum": [{"names": ["__cluster_metadata"]}],
    "UpdateFeatures": [{"feature": "absent", "max_version_level": 1}],
    "UnregisterBroker": [{"broker_id": 7}],
    "UnregisterController": [{"controller_id": 7}, {"controller_id": 1}],
    "AddRaftVoter": [{"cluster_id": "other"}, {"cluster_id": None}],
    "RemoveRaftVoter": [
        {"cluster_id": None},
        {"cluster_id": None, "voter_id": 7, "voter_directory_id": b"7" * 16},
    ],
    "CreateDelegationToken": [
        {"renewers": []},
        {"owner_principal_type": "User", "owner_principal_name": "nothing"},
    ],
    "ListTransactions": [{"state_filters": [], "producer_id_filters": []}],
    "ConsumerGroupHeartbeat": [MEMBER],
    "ConsumerGroupDescribe": [{"names": ["ok-members", "ok-absent", "no-a"]}],
    "ShareGroupHeartbeat": [MEMBER],
    "StreamsGroupHeartbeat": [
        JOIN_STREAMS,
        JOIN_STREAMS | {"topology": topology(subtopology("0", ["ok-a"], changelogs=["no-absent"]))},
    ],
    "StreamsGroupDescribe": [{"names": ["ok-streams", "ok-absent", "no-a"]}],
    "ShareFetch": [SHARE | {"forgotten_topics_data": [], "max_records": 1, "batch_size": 1}],
    "ShareAcknowledge": [SHARE | {"share_session_epoch": 1, "member_id": "absent0000000000000000"}],
    "DescribeShareGroupOffsets": [{}, {"topics": None}],
    # Only absent topics: Kafka reveals the id of a denied one, which test_acls.py checks that we do not.
    "AlterShareGroupOffsets": [{"group_id": "ok-shared", "names": ["ok-absent", "no-absent"]}],
    "DeleteShareGroupOffsets": [{"group_id": "ok-shared", "names": NAMES[1:]}],
    "ListConfigResources": [{"resource_types": [16]}],
    "DescribeTopicPartitions": [{}, {"topics": []}],
}
"""API -> the fields of each of its requests that differ from DEFAULTS. Other APIs get one request."""
TOPIC_FIELDS = {"name", "topic", "topic_name", "topic_id"}


class Matrix:
    """Prepares a broker through its plaintext port and sends requests through its SASL port."""

    def __init__(self, stack, admin_port, sasl_port):
        self.admin = stack.enter_context(Wire(admin_port))
        self.wires = {user: log_in(stack.enter_context(Wire(sasl_port)), user) for user in USERS}
        add_acls(self.admin, *(f"{user} {rule}" for user, rules in USERS.items() for rule in rules))
        self.ids = {name: self.admin.make_topic(name, 2) for name in EXISTING}
        self.insist("Produce", 9, **PRODUCE)
        for key_type in 0, 1:
            self.insist("FindCoordinator", 4, key_type=key_type)
        for name in EXISTING:
            self.insist("OffsetCommit", 8, group_id=name)
            producer = self.insist(
                "InitProducerId", 4, transactional_id=name, producer_id=-1, transaction_timeout_ms=900_000
            )
            self.insist(
                "AddPartitionsToTxn",
                3,
                v3_and_below_transactional_id=name,
                v3_and_below_producer_id=producer.producer_id,
            )
        self.insist("AlterShareGroupOffsets", 0, group_id="ok-shared")
        self.insist("StreamsGroupHeartbeat", 0, **JOIN_STREAMS)
        member = MEMBER | {
            "group_id": "ok-members",
            "member_epoch": 0,
            "topic_partitions": [],
            "rebalance_timeout_ms": 900_000,
        }
        wait_until(
            lambda: self.insist("ConsumerGroupHeartbeat", 1, **member).assignment.topic_partitions,
            "an assignment",
        )

    def insist(self, api, version, **values):
        request = self.request(api, version, {"names": EXISTING} | values)

        def attempt():
            response = self.admin.ask(request, version)
            return "!" not in summary(response) and response

        return wait_until(attempt, api)

    def request(self, api, version, values):
        return self._build(schema.load(f"{api}Request").root, version, DEFAULTS | values)

    def _build(self, struct, version, values):
        made = getattr(m, struct.class_name)()
        for field in struct.fields:
            name = field.attribute
            if version not in field.versions:
                continue
            if name in values:
                value = values[name]
            elif field.is_array:
                value = self._entries(field, values)
            elif name == "replica_state":
                value = self._build(field.struct, version, values)
            elif name.endswith("authorized_operations"):
                value = True
            else:
                continue
            if field.is_array and value:
                value = [
                    self._build(field.struct, version, values | one) if isinstance(one, dict) else one
                    for one in value
                ]
            setattr(made, name, value)
        return made

    def _entries(self, field, values):
        if field.struct is None:
            return values["names"] if field.type == "string" else [0]
        fields = {one.attribute for one in field.struct.fields}
        if "group_id" in fields:
            return [{"group_id": name} for name in EXISTING]
        if not fields & TOPIC_FIELDS:
            return [{}]
        return [
            dict.fromkeys(TOPIC_FIELDS, name)
            | {"topic_id": self.ids.get(name, name.encode().ljust(16))}
            | values
            for name in values["names"]
        ]

    def _recreate_doomed(self):
        values = CASES["CreateTopics"][0] | {"names": ["ok-doomed", "no-doomed"], "validate_only": False}
        created = self.admin.ask(self.request("CreateTopics", 7, values), 7).topics
        self.ids |= {one.name: one.topic_id for one in created if not one.error_code}

    def outcomes(self, route):
        """Send an API's requests as every user; return case -> response summary -> the users who got it."""
        api, found = route.spec.name, {}
        for number, values in enumerate(CASES.get(api, [{}])):
            for version in values.get("versions", sorted({route.versions[0], route.versions[-1]})):
                users, request = defaultdict(list), self.request(api, version, values)
                for user, wire in self.wires.items():
                    if api == "DeleteTopics":
                        self._recreate_doomed()
                        request = self.request(api, version, values)
                    users[summary(wire.ask(request, version))].append(user)
                most = max(users.values(), key=len)
                found[f"case {number} v{version}"] = {
                    text: "others" if who is most else " ".join(who) for text, who in users.items()
                }
        if api == "DeleteTopics":
            self.admin.ask(self.request(api, 3, CASES[api][0]), 3)
        return found


def summary(struct):
    """Return the errors and operations in a response, and which names, ids and data it reveals."""
    words = []
    for name in struct.__slots__:
        value = getattr(struct, name)
        if name.endswith("error_code") and value:
            words.append(f"!{ErrorCode(value).name}")
        elif name.endswith("authorized_operations") and value >= 0:
            words.append(f"operations={value:b}")
        elif isinstance(value, str) and value.startswith(("ok-", "no-")) and " " not in value:
            words.append(value)
        elif name in ("configs", "records", "topic_id") and value and value != NULL_UUID:
            words.append(name)
        elif isinstance(value, list):
            entries = (
                one
                for one in value
                if isinstance(one, Struct) and not (getattr(one, "name", "") or "").startswith("__")
            )
            words += sorted(f"({text})" for text in map(summary, entries) if text)
    return " ".join(words)


def administration(admin):
    """Return the errors of valid and invalid changes to users, ACLs and quotas."""
    requests = {}
    for field, values in {"name": [""], "mechanism": [0, 2], "iterations": [4095, 16384, 16385]}.items():
        for value in values:
            request = requests[f"user {field}={value}"] = user_request("other", "SCRAM-SHA-256")
            setattr(request.upsertions[0], field, value)
    requests["user twice"] = m.AlterUserScramCredentialsRequest(
        upsertions=user_request("other", "SCRAM-SHA-256").upsertions * 2
    )
    for field, values in {
        "resource_type": [4, 7],
        "resource_name": [""],
        "principal": ["a", "Group:a"],
        "host": ["", "name", "::1", "10.0.0.1/8", "10.0.0.0/33", "10.0.0.0/255.0.0.0", "fd00::/8"],
        "operation": [15],
    }.items():
        for value in values:
            request = requests[f"acl {field}={value}"] = acl_request("other allow read topic other")
            setattr(request.creations[0], field, value)
    for entity in (
        {},
        {"user": ""},
        {"user": "x", "client-id": None},
        {"ip": "192.0.2.1"},
        {"ip": None, "user": "x"},
        {"x": "x"},
    ):
        for key in "producer_byte_rate", "connection_creation_rate":
            requests[f"quota {entity} {key}"] = quota_request(entity, **{key: 5})
    for key in "consumer_byte_rate", "request_percentage", "x":
        for value in 0, 1.5, 1e30, float("inf"), float("nan"), None:
            requests[f"quota {key}={value}"] = quota_request({"user": "x"}, **{key: value})
    for kind, match_type, name in (
        ("user", 0, None),
        ("user", 1, "x"),
        ("user", 3, None),
        ("x", 2, None),
        ("", 2, None),
    ):
        component = m.DescribeClientQuotasRequestComponentData(
            entity_type=kind, match_type=match_type, match=name
        )
        requests[f"quota filter {kind} {match_type} {name}"] = m.DescribeClientQuotasRequest(
            components=[component]
        )
    return {
        name: summary(admin.ask(request, ROUTES[request.api_key].versions[-1]))
        for name, request in requests.items()
    }


@contextmanager
def secured_kafka(directory, settings, **options):
    """Yield Apache Kafka's plaintext and SASL ports."""
    broker, (port,) = kafka.ApacheKafka(directory, **options), free_ports(1)
    advertised = f"PLAINTEXT://{broker.bootstrap},SASL_PLAINTEXT://127.0.0.1:{port}"
    broker._overrides = settings | {
        "listeners": f"{advertised},CONTROLLER://127.0.0.1:{broker.controller_port}",
        "advertised.listeners": advertised,
        "listener.security.protocol.map": (
            "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT"
        ),
        "log.retention.ms": "-1",
    }
    with broker:
        yield broker.port, port


def record(directory):
    with secured_kafka(directory, SETTINGS) as ports:
        return run(*ports)


def run(*ports):
    """Return the outcomes of all APIs. They are sent in key order, since some leave state behind."""
    with ExitStack() as stack:
        matrix = Matrix(stack, *ports)
        found = {route.spec.name: matrix.outcomes(route) for _, route in sorted(ROUTES.items())}
        return found | {"administration": administration(matrix.admin)}


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        RECORDING.write_text(json.dumps(record(Path(scratch)), indent=1) + "\n")
