"""ACLs where state could leak or go stale: sessions, parked fetches, chunks, subscriptions and restarts."""

import json

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.protocol import messages as m
from harness.batches import build_batch
from harness.security import acl_request, add_acls
from harness.share import ShareRequests, acquired, reset_request
from harness.waiting import wait_until
from harness.wire import fetch_request, produce_request
from tests.security.secured import Secured

DENIED = ErrorCode.TOPIC_AUTHORIZATION_FAILED


def received(response):
    return {
        topic.topic: (one.error_code, bool(one.records))
        for topic in response.responses
        for one in topic.partitions
    }


def test_f9_acl_changes_apply_to_an_open_fetch_session(secured):
    add_acls(secured.admin, "alice allow read topic a")
    wire = secured.connect("alice")
    topics = fetch_request("a", 1).topics + fetch_request("b", 0).topics
    opened = wire.ask(m.FetchRequest(session_epoch=0, topics=topics), 12)
    assert received(opened) == {"a": (0, False), "b": (DENIED, False)}

    def resume(wire, epoch):
        return received(wire.ask(m.FetchRequest(session_id=opened.session_id, session_epoch=epoch), 12))

    assert resume(wire, 1) == {"b": (DENIED, False)}
    add_acls(secured.admin, "alice deny read topic a", "alice allow read topic b")
    secured.admin.produce_values("a", [b"second"])
    assert resume(wire, 2) == {"a": (DENIED, False), "b": (0, True)}
    assert resume(secured.connect("bob"), 3) == {"a": (DENIED, False), "b": (DENIED, False)}


@pytest.mark.parametrize("in_session", [False, True])
def test_f9_a_parked_fetch_gets_nothing_that_was_revoked_meanwhile(secured, in_session):
    add_acls(secured.admin, "* allow read topic a")
    wires = [secured.connect(user) for user in ("alice", "bob", "alice", "bob")]
    for wire in wires:
        request = fetch_request("a", 1)
        if in_session:
            request.session_id = wire.ask(
                m.FetchRequest(session_epoch=0, topics=request.topics), 12
            ).session_id
            request.session_epoch = 1
        request.max_wait_ms = 100_000
        wire.send(request, 12)
    wait_until(lambda: secured.in_flight() == len(wires), "parked fetches")
    add_acls(secured.admin, "bob deny read topic a")
    secured.admin.produce_values("a", [b"second"])
    assert [received(wire.receive())["a"] for wire in wires] == [(0, True), (DENIED, False)] * 2


@pytest.mark.parametrize(("revoked", "errors"), [("topic jobs", [DENIED]), ("group g", [])])
def test_a_waiting_share_fetch_acquires_nothing_that_was_revoked_meanwhile(tmp_path, revoked, errors):
    with Secured(tmp_path, {"share.coordinator.state.topic.num.partitions": "1"}) as secured:
        topic_id = secured.admin.make_topic("jobs")
        secured.admin.ask(m.FindCoordinatorRequest(coordinator_keys=["g"]), 4)
        secured.admin.ask(reset_request("g", {"jobs": {0: 0}}), 0)
        add_acls(secured.admin, "* allow read topic jobs", "* allow read group g")
        bob, member = secured.connect("bob"), ShareRequests("g", "bob", topic_id)
        bob.ask(member.fetch(), 2)
        bob.send(member.fetch(max_wait_ms=100_000), 2)
        wait_until(secured.in_flight, "the parked fetch")
        add_acls(secured.admin, f"bob deny read {revoked}")
        secured.admin.produce_values("jobs", [b"secret"])
        entries = [one for topic in bob.receive().responses for one in topic.partitions]
        assert [(one.error_code, one.records) for one in entries] == [(code, b"") for code in errors]
        other = ShareRequests("g", "alice", topic_id).fetch(max_wait_ms=30_000)
        assert acquired(secured.connect("alice").ask(other, 2)) == [(0, 0, 1)]


def test_a_waiting_join_gets_no_group_data_after_its_permission_is_revoked(tmp_path):
    with Secured(tmp_path, {"group.initial.rebalance.delay.ms": "100000"}) as secured:
        secured.admin.ask(m.FindCoordinatorRequest(coordinator_keys=["g"]), 4)
        wait_until(
            lambda: secured.admin.ask(m.OffsetFetchRequest(group_id="g"), 7).error_code == 0, "a shard"
        )
        add_acls(secured.admin, "bob allow read group g")
        bob = secured.connect("bob")
        request = m.JoinGroupRequest(group_id="g", protocol_type="t", session_timeout_ms=600_000)
        request.rebalance_timeout_ms = 100_000
        request.protocols = [m.JoinGroupRequestJoinGroupRequestProtocol(name="p", metadata=b"")]
        bob.send(request, 3)
        describe = m.DescribeGroupsRequest(groups=["g"])
        wait_until(lambda: secured.admin.ask(describe, 0).groups[0].members, "the waiting join")
        add_acls(secured.admin, "bob deny read group g")
        secured.skip(200_000)
        response = bob.receive()
        assert (response.error_code, response.members) == (ErrorCode.GROUP_AUTHORIZATION_FAILED, [])


def test_a_parked_fetch_is_completed_when_its_sasl_session_expires(tmp_path):
    with Secured(tmp_path, {"connections.max.reauth.ms": "60000"}) as secured:
        secured.admin.make_topic("a")
        wire, request = secured.connect("admin"), fetch_request("a", 0)
        request.max_wait_ms = 10**9
        wire.send(request, 12)
        wait_until(secured.in_flight, "the parked fetch")
        secured.skip(60_000)
        assert received(wire.receive()) == {"a": (0, False)}


def test_a_denied_produce_without_acks_closes_the_connection(secured):
    wire = secured.connect("alice")
    wire.send(produce_request("a", build_batch([b"v"]), acks=0), 9, expect_response=False)
    assert wire.hung_up()
    assert secured.admin.end_offset("a") == 1


def test_every_topic_of_a_large_create_topics_request_is_authorized(secured):
    add_acls(secured.admin, "alice allow create topic t1*")
    names = [f"t{number}" for number in range(100)]
    topics = [
        m.CreateTopicsRequestCreatableTopic(name=name, num_partitions=1, replication_factor=1)
        for name in names
    ]
    results = secured.connect("alice").ask(m.CreateTopicsRequest(topics=topics), 7).topics
    allowed = {name for name in names if name.startswith("t1")}
    assert {one.name: one.error_code for one in results} == dict.fromkeys(names, DENIED) | dict.fromkeys(
        allowed, 0
    )
    assert secured.running.topic_ids().keys() == allowed | {"a", "b"}


def test_a_regular_expression_matches_only_topics_that_the_member_may_describe(secured):
    add_acls(secured.admin, "alice allow read group g", "alice allow read topic a")
    wire = secured.connect("alice")
    wire.ask(m.FindCoordinatorRequest(key="g"), 1)
    request = m.ConsumerGroupHeartbeatRequest(
        group_id="g",
        member_id="m",
        rebalance_timeout_ms=60_000,
        subscribed_topic_regex=".*",
        topic_partitions=[],
    )
    assigned = wait_until(
        lambda: getattr(wire.ask(request, 1).assignment, "topic_partitions", None), "an assignment"
    )
    assert [one.topic_id for one in assigned] == [secured.running.topic_ids()["a"]]


def test_allow_everyone_if_no_acl_found_applies_only_to_topics_without_acls_also_after_a_restart(tmp_path):
    settings = {"allow.everyone.if.no.acl.found": "true"}
    with Secured(tmp_path, settings) as broker:
        for topic in "open", "taken":
            broker.admin.make_topic(topic)
        add_acls(broker.admin, "bob allow describe topic ta*")
    with Secured(tmp_path, settings) as broker:
        wire = broker.connect("alice")
        assert [wire.produce_values(topic, [b"v"]) for topic in ("open", "taken")] == [0, DENIED]
        broker.cli("acls remove --user bob")
        assert wire.produce_values("taken", [b"v"]) == 0


@pytest.mark.parametrize("field", ["resource_type", "resource_pattern_type", "operation", "permission_type"])
def test_creating_an_acl_with_the_filter_value_any_is_an_invalid_request(logins, field):
    request = acl_request("bob allow read topic a")
    setattr(request.creations[0], field, 1)
    assert logins.admin.ask(request, 3).results[0].error_code == ErrorCode.INVALID_REQUEST


def test_denials_show_in_the_logs_and_in_explain(secured, request_log):
    add_acls(secured.admin, "bob allow read topic a")
    assert secured.connect("alice").fetch("a", 0).error_code == DENIED
    entry = '"denied":[{"operation":"READ","resourceType":"TOPIC","resourceName":"a"}]'
    wait_until(lambda: entry in request_log.text, "the request log")
    assert (
        "User:alice is Denied operation = READ from host = 127.0.0.1 on resource = Topic:LITERAL:a"
        in request_log.text
    )
    for options, code in (
        ("--user alice", DENIED),
        ("--user bob", 0),
        ("--user bob --replica-id 2", DENIED),
        ("", 0),
    ):
        assert (
            json.loads(secured.cli(f"explain fetch a 0 0 -o json {options}"))["answer"]["error_code"] == code
        )
    assert secured.metrics() == {
        ("barnabas_authorization_denials_total",): 1,
        ("barnabas_delegation_tokens",): 0,
    }


def test_altering_share_offsets_does_not_reveal_a_denied_topic(secured):
    add_acls(secured.admin, "alice allow read group g")
    wire = secured.connect("alice")
    wire.ask(m.FindCoordinatorRequest(key="g"), 1)
    topic = m.AlterShareGroupOffsetsRequestAlterShareGroupOffsetsRequestTopic(
        topic_name="a", partitions=[m.AlterShareGroupOffsetsRequestAlterShareGroupOffsetsRequestPartition()]
    )
    (result,) = wait_until(
        lambda: wire.ask(m.AlterShareGroupOffsetsRequest(group_id="g", topics=[topic]), 0).responses,
        "the coordinator",
    )
    assert (result.topic_id, result.partitions[0].error_code) == (bytes(16), DENIED)


def test_a_large_fetch_is_authorized_correctly_when_the_acl_cache_overflows(secured, monkeypatch):
    monkeypatch.setattr("barnabas.security.authorizer._CACHED_MAX", 100)
    add_acls(secured.admin, "alice allow read topic a")
    expected = dict.fromkeys([*map(str, range(3000)), "b"], (DENIED, False)) | {"a": (0, True)}
    request = m.FetchRequest(topics=[fetch_request(name, 0).topics[0] for name in expected])
    assert received(secured.connect("alice").ask(request, 12)) == expected


@pytest.mark.parametrize("host", ["::ffff:127.0.0.0/104", "::ffff:7f00:1/128", "::ffff:127.0.0.0/8"])
def test_an_ipv4_mapped_range_is_refused(secured, host):
    [result] = secured.admin.ask(acl_request(f"alice deny read topic a {host}"), 3).results
    assert result.error_code == ErrorCode.INVALID_REQUEST
