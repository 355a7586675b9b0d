"""SASL and TLS between nodes, forwarded requests, and replication throttles."""

import itertools
import re
from types import SimpleNamespace

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.cluster.channel import Channel, Connector
from barnabas.protocol import frames
from barnabas.protocol import messages as m
from barnabas.security.sasl.client import Credentials
from harness.certificates import Certificates
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually, topic_request
from harness.security import AUTHORIZER, acl_request, add_acls, log_in, sasl_listener, set_quota, user_request
from harness.waiting import poll
from harness.wire import Wire
from tests.cluster import requests

pytestmark = pytest.mark.timeout(600)
DENIED = {ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.CLUSTER_AUTHORIZATION_FAILED}
WITH_KAFKA = [pytest.mark.slow, pytest.mark.java]


@pytest.mark.extended
@pytest.mark.parametrize("controller", [BARNABAS, pytest.param(KAFKA, marks=WITH_KAFKA)])
def test_a_topic_is_auto_created_with_the_rights_of_the_client_that_asks_for_it(tmp_path, controller):
    settings = AUTHORIZER | sasl_listener("CLIENTS", "alice") | {"allow.everyone.if.no.acl.found": "false"}
    settings["listener.security.protocol.map"] = (
        "PLAINTEXT:PLAINTEXT,CLIENTS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"
    )
    cluster = Cluster(tmp_path, [BARNABAS], [controller], overrides=settings)
    broker, port = cluster.brokers[1], cluster.reserve_port()
    broker.properties["listeners"] += f",CLIENTS://127.0.0.1:{port}"
    with cluster:
        with Wire(broker.port) as admin:
            add_acls(admin, "ANONYMOUS allow cluster_action cluster", "alice allow create topic hers*")
            add_acls(admin, "alice allow describe topic *")
        broker.stop()
        cluster.controllers[0].stop()
        for node in cluster.controllers[0], broker:
            node.properties["super.users"] = "User:admin"
            node.start()
        with Wire(port) as alice:
            log_in(alice, "alice")

            def error_of(name):
                topics = [m.MetadataRequestMetadataRequestTopic(name=name)]
                return alice.ask(m.MetadataRequest(topics=topics), 12).topics[0].error_code

            eventually(lambda: error_of("hers") == 0, "the topic", 30)
            assert error_of("his") == ErrorCode.TOPIC_AUTHORIZATION_FAILED


@pytest.mark.extended
@pytest.mark.parametrize("controller", [BARNABAS, pytest.param(KAFKA, marks=WITH_KAFKA)])
def test_a_broker_lets_no_forbidden_change_through_to_a_controller_without_an_authorizer(
    tmp_path, controller
):
    cluster = Cluster(tmp_path, [BARNABAS], [controller])
    broker, port = cluster.brokers[1], cluster.reserve_port()
    broker.properties |= AUTHORIZER | sasl_listener("CLIENTS", "alice")
    broker.properties |= {
        "listeners": f"{broker.properties['listeners']},CLIENTS://127.0.0.1:{port}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CLIENTS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "allow.everyone.if.no.acl.found": "false",
        "super.users": "User:ANONYMOUS",
    }
    with cluster, Wire(port) as alice:
        cluster.create_topic("orders", [(1,)])
        log_in(alice, "alice")
        for request, version in (
            (m.DeleteTopicsRequest(topic_names=["orders"], timeout_ms=1000), 5),
            (topic_request("hers", [(1,)]), 7),
            (user_request("admin", "SCRAM-SHA-512"), 0),
            (acl_request("alice allow all topic *"), 3),
            (requests.reassign("orders", 0, [1]), 0),
            (m.UnregisterBrokerRequest(broker_id=1), 0),
        ):
            codes = re.findall(r"error_code=(?:<\w+\.\w+: )?(\d+)", repr(alice.ask(request, version)))
            assert {int(code) for code in codes} & DENIED, request
        assert len(cluster.partitions()) == 1


@pytest.mark.extended
@pytest.mark.parametrize("other", [BARNABAS, pytest.param(KAFKA, marks=WITH_KAFKA)])
def test_a_sasl_ssl_cluster_replicates_and_applies_acls_and_quotas_to_forwarded_requests(tmp_path, other):
    certificates = Certificates(tmp_path)
    settings = AUTHORIZER | certificates.broker_overrides() | sasl_listener("INTERNAL", "alice")
    settings |= {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,INTERNAL:SASL_SSL,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name": "INTERNAL",
        "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-512",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "listener.name.internal.scram-sha-512.connections.max.reauth.ms": "1500",
    }
    if other == KAFKA:  # the embedded controller has only a plaintext listener
        settings["listener.security.protocol.map"] = (
            "PLAINTEXT:PLAINTEXT,INTERNAL:SASL_SSL,CONTROLLER:SASL_SSL"
        )
        settings |= sasl_listener("CONTROLLER") | {
            "sasl.mechanism.controller.protocol": "PLAIN",
            "ssl.keystore.location": str(certificates.client_pkcs8),
            "ssl.endpoint.identification.algorithm": "",
        }
    cluster, ports, tls = (
        Cluster(tmp_path, [BARNABAS, other], [other], overrides=settings),
        {},
        certificates.client_context(),
    )
    tls.check_hostname = False
    for node in cluster.brokers.values():
        ports[node.node_id] = cluster.reserve_port()
        node.properties["listeners"] += f",INTERNAL://127.0.0.1:{ports[node.node_id]}"
    with cluster, Wire(cluster.brokers[1].port) as admin, Wire(ports[1], tls=tls) as alice:
        log_in(alice, "alice")
        assert admin.ask(user_request("admin", "SCRAM-SHA-512"), 0).results[0].error_code == 0
        cluster.create_topic("t", [[1, 2], [2, 1]])

        def create(*names):
            topics = [
                m.CreateTopicsRequestCreatableTopic(name=name, num_partitions=2, replication_factor=1)
                for name in names
            ]
            return sorted(one.error_code for one in alice.ask(m.CreateTopicsRequest(topics=topics), 7).topics)

        denied = ErrorCode.TOPIC_AUTHORIZATION_FAILED
        assert create("hers") == [denied] == [alice.produce_values("t", [b"v"])]
        assert (
            alice.ask(acl_request("alice allow all cluster"), 3).results[0].error_code
            == ErrorCode.CLUSTER_AUTHORIZATION_FAILED
        )
        add_acls(admin, "alice allow all topic hers* 127.0.0.1", "alice allow write topic t")
        assert create("hers", "his") == [0, denied]
        resources = [
            m.AlterConfigsRequestAlterConfigsResource(resource_type=2, resource_name=name)
            for name in ("hers", "t")
        ]
        assert [
            one.error_code for one in alice.ask(m.AlterConfigsRequest(resources=resources), 2).responses
        ] == [0, denied]
        for partition in 0, 1, 0, 1:

            def produce(partition=partition):
                with Wire(ports[cluster.leader("t", partition).node_id], tls=tls) as wire:
                    return log_in(wire, "alice").produce_values("t", [b"v"], partition) == 0

            eventually(produce, "an acknowledgement")
            eventually(
                lambda p=partition: len({node.log_bytes("t", p) for node in cluster.live}) == 1, "replication"
            )
            assert not admin.is_readable(0.5)  # meanwhile the brokers' sessions run out
        set_quota(admin, {"user": "alice"}, controller_mutation_rate=0.01)
        attempts = (create(f"hers{number}a", f"hers{number}b") for number in itertools.count())
        codes = next(attempts)
        if other == KAFKA and codes == [0, 0]:  # its controller applies a quota only after it has responded
            codes = poll(attempts.__next__, [0, 0].__ne__, "the quota")
        assert codes == [0, ErrorCode.THROTTLING_QUOTA_EXCEEDED]
        alice.send(m.MetadataRequest(), 1)
        assert not alice.is_readable(0.2)


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    patient = {"replica.lag.time.max.ms": "100000", "broker.session.timeout.ms": "100000"}
    with Cluster(
        tmp_path_factory.mktemp("pair"),
        [BARNABAS] * 2,
        overrides=patient | {"replica.fetch.max.bytes": "10000"},
    ) as cluster:
        yield cluster


@pytest.mark.extended
@pytest.mark.parametrize(("side", "node_id"), [("leader", 1), ("follower", 2)])
def test_r16_only_listed_replicas_outside_the_isr_are_throttled(pair, side, node_id):
    leader, follower = pair.brokers.values()

    def set_rate(rate):
        config = m.IncrementalAlterConfigsRequestAlterableConfig(
            name=f"{side}.replication.throttled.rate", value=rate
        )
        resource = m.IncrementalAlterConfigsRequestAlterConfigsResource(
            resource_type=4, resource_name=str(node_id), configs=[config]
        )
        assert (
            pair.brokers[node_id]
            .ask(m.IncrementalAlterConfigsRequest(resources=[resource]))
            .responses[0]
            .error_code
            == 0
        )

    def is_copied(topic, partition):
        return leader.log_bytes(topic, partition) == follower.log_bytes(topic, partition)

    key, in_sync = f"{side}_replication_throttled_replicas", f"{side}-in-sync"
    pair.create_topic(side, [[1], [1]], **{key: f"0:{node_id},1:9"})
    pair.create_topic(in_sync, [[1, 2]], **{key: "*"})
    set_rate("10")
    with Wire(leader.port) as wire:
        for topic, partition in [(side, 0), (side, 1), (in_sync, 0)] * 10:
            assert wire.produce_values(topic, [bytes(9000)], partition) == 0
    assert is_copied(in_sync, 0)
    moves = [
        m.AlterPartitionReassignmentsRequestReassignablePartition(partition_index=n, replicas=[1, 2])
        for n in (0, 1)
    ]
    leader.ask(
        m.AlterPartitionReassignmentsRequest(
            topics=[m.AlterPartitionReassignmentsRequestReassignableTopic(name=side, partitions=moves)]
        )
    )
    eventually(lambda: len(pair.partitions(side)[1].isr_nodes) == 2, "the unlisted replica")
    assert len(follower.log_bytes(side, 0)) < 30_000
    set_rate("80000")
    pair.wait_in_sync(side)
    assert is_copied(side, 0)


def test_a_channel_reconnects_before_its_sasl_session_expires_without_failing_requests():
    sent, timers, links, responses = [], {}, [], []

    def dial(_address, on_frame, _on_lost):
        links.append(on_frame)
        return SimpleNamespace(send=sent.append, close=lambda: None)

    def call_later(delay_ms, call):
        timers[delay_ms] = call
        return SimpleNamespace(cancel=lambda: None)

    def reply(response):
        key, version, correlation_id, *_ = frames.decode_request_header(memoryview(sent.pop())[4:])
        assert (key, sent) == (response.api_key, [])
        links[-1](
            memoryview(frames.response_header_packer(key, version)(correlation_id) + response.encode(version))
        )

    def accept_login():
        reply(
            m.ApiVersionsResponse(
                api_keys=[m.ApiVersionsResponseApiVersion(api_key=key, max_version=1) for key in (3, 17, 36)]
            )
        )
        reply(m.SaslHandshakeResponse())
        reply(m.SaslAuthenticateResponse(session_lifetime_ms=1000))

    login = Credentials("OAUTHBEARER").login
    channel = Channel(
        Connector(listener="A", dial=dial, call_later=call_later, setup_timeout_ms=1, authenticate=login),
        "id",
    )
    channel.send(("node", 1), m.MetadataRequest(), responses.append, 1)
    accept_login()
    timers[800]()
    channel.send(("node", 1), m.MetadataRequest(), responses.append, 1)
    reply(m.MetadataResponse(controller_id=1))
    accept_login()
    reply(m.MetadataResponse(controller_id=2))
    assert ([one.controller_id for one in responses], len(links)) == ([1, 2], 2)
