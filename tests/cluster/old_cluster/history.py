"""What the operators and applications of a cluster did while it ran on ZooKeeper.

Brokers 1 and 2 hold everything that can move under a 3.9 controller. Broker 3 holds the topics whose old
messages stay until Apache Kafka 4 runs.
"""

import json
from base64 import b64encode

from barnabas.base.errors import ErrorCode as E
from barnabas.protocol import messages as m
from barnabas.security.sasl.client import Credentials
from harness.cluster import eventually, topic_request
from harness.kafka_tools import shared_tools
from harness.security import PASSWORD, acl_request
from tests.cluster import requests
from tests.cluster.old_cluster.clients import ask_as, can_log_in
from tests.cluster.old_cluster.facts import BROKER_RESOURCE, TOPIC_RESOURCE

FORMAT = "message.format.version"
REMOVED_CONFIGS = {
    FORMAT: "1.1",
    "message.timestamp.difference.max.ms": "86400000",
    "message.downconversion.enable": "false",
}
"""The topic configs that Apache Kafka 4.0 removed."""


def tool(name, node, *arguments):
    done = shared_tools().run(name, "--bootstrap-server", node.bootstrap, *arguments)
    assert done.status == 0, f"{name} {arguments}:\n{done.out}{done.err}"
    return done.out


def create_topic(cluster, name, replicas, configs=None):
    """Create a topic. With ZooKeeper, only the broker that is the controller accepts the request."""
    request = topic_request(name, replicas, **(configs or {}))
    codes = (requests.result(node.ask(request)).error_code for node in cluster.live)
    assert next(code for code in codes if code != E.NOT_CONTROLLER) == 0
    eventually(lambda: all(cluster.partitions(name, node) for node in cluster.live), f"topic {name}")


def set_config(node, kind, resource, name, value):
    changed = requests.result(node.ask(requests.set_config(kind, resource, name, value)))
    assert changed.error_code == 0, changed


def topic_configs(node, topic):
    resource = m.DescribeConfigsRequestDescribeConfigsResource(
        resource_type=TOPIC_RESOURCE, resource_name=topic, configuration_keys=None
    )
    (result,) = node.ask(m.DescribeConfigsRequest(resources=[resource])).results
    return {config.name: config.value for config in result.configs}


def set_format(cluster, topic, version):
    set_config(cluster.live[0], TOPIC_RESOURCE, topic, FORMAT, version)
    eventually(
        lambda: all(topic_configs(node, topic)[FORMAT].startswith(version) for node in cluster.live),
        f"message format {version}",
    )


def add_acls(node, *rules):
    assert {one.error_code for one in node.ask(acl_request(*rules)).results} == {0}


def create_token(node, owner):
    eventually(lambda: can_log_in(node, owner), f"the login of {owner.user}")
    token = ask_as(node, owner, m.CreateDelegationTokenRequest(max_lifetime_ms=-1))
    assert token.error_code == 0, token
    hmac = b64encode(token.hmac).decode()
    return Credentials("SCRAM-SHA-256", token.token_id, hmac, is_delegation_token=True)


def reassign_with_throttle(cluster, node, topic, replicas):
    """Move partition 0 with kafka-reassign-partitions, which sets and then deletes the topic's throttles."""
    path = cluster.directory / "reassignment.json"
    plan = {"version": 1, "partitions": [{"topic": topic, "partition": 0, "replicas": replicas}]}
    path.write_text(json.dumps(plan))
    command = ".reassign.ReassignPartitionsCommand", node, "--reassignment-json-file", str(path)
    throttled = "follower.replication.throttled.replicas"
    tool(*command, "--execute", "--throttle", "1000000")
    eventually(lambda: topic_configs(node, topic)[throttled], "the throttle")
    eventually(lambda: "Clearing topic-level throttles" in tool(*command, "--verify"), "the reassignment")
    eventually(lambda: not topic_configs(node, topic)[throttled], "the end of the throttle")
    eventually(lambda: cluster.partitions(topic, node)[0].replica_nodes == replicas, "the new replicas")


def on_protocol_1_1(cluster, clients):
    create_topic(cluster, "orders", [[1, 2], [2, 1]], {"retention.ms": "31536000000"})
    create_topic(cluster, "payments", [[2, 1], [1, 2]])
    create_topic(cluster, "profiles", [[1, 2]], {"cleanup.policy": "compact", "segment.ms": "1000"})
    create_topic(cluster, "pinned", [[1]], REMOVED_CONFIGS)
    create_topic(cluster, "clicks", [[1, 2], [2, 1]], {FORMAT: "0.10.2"})
    clients.work("1.1")
    clients.write("clicks", 0, "format 1")
    clients.write("clicks", 0, "format 1", codec="gzip")


def on_protocol_2_4(cluster, clients):
    """Return the credentials that work from now on, by name."""
    node = cluster.nodes[1]
    scram = f"SCRAM-SHA-256=[password={PASSWORD}],SCRAM-SHA-512=[iterations=8192,password={PASSWORD}]"
    for entity, configs in (
        ("users --entity-name alice", f"{scram},producer_byte_rate=5000000"),
        ("users --entity-name bob@example.com", scram),
        ("users --entity-default", "consumer_byte_rate=9000000"),
        ("users --entity-name alice --entity-type clients --entity-name batch", "request_percentage=150"),
    ):
        cluster.configure_in_zookeeper("--entity-type", *entity.split(), "--add-config", configs)
    add_acls(node, "alice allow write topic orders", "alice allow read group billing")
    add_acls(node, "bob@example.com allow all topic p*", "bob@example.com deny write topic payments")
    set_config(node, BROKER_RESOURCE, "", "log.retention.ms", "63072000000")
    set_config(node, BROKER_RESOURCE, "1", "message.max.bytes", "2000000")
    reassign_with_throttle(cluster, node, "pinned", [2])
    _write_old_formats(cluster, clients)
    clients.work("2.4")
    alice = Credentials("SCRAM-SHA-256", "alice", PASSWORD)
    return {
        "alice": alice,
        "bob": Credentials("SCRAM-SHA-512", "bob@example.com", PASSWORD),
        "token of 2.4": create_token(node, alice),
    }


def _write_old_formats(cluster, clients):
    create_topic(cluster, "accounts", [[3]], {FORMAT: "0.10.2", "cleanup.policy": "compact"})
    create_topic(cluster, "old-first", [[3]], {FORMAT: "0.9.0"})
    create_topic(cluster, "old-between", [[3], [3]])
    clients.write("accounts", 0, "format 1", count=8)
    clients.write("accounts", 0, "format 1", codec="gzip", count=6)
    clients.write("old-first", 0, "format 0")
    clients.write("old-between", 0, "format 2")
    set_format(cluster, "old-between", "0.10.2")
    clients.write("old-between", 0, "format 1")
    for topic in ("clicks", "accounts", "old-first", "old-between"):
        set_format(cluster, topic, "2.4")
        clients.write(topic, 0, "format 2", count=3)
    clients.write("clicks", 1, "format 2")
    clients.write("old-between", 1, "format 2")
