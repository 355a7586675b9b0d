"""Streams groups on a real broker: internal topics, permissions, and the tools that show groups."""

import gc
import json
import re
import tracemalloc
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from barnabas.base.errors import ErrorCode
from barnabas.cli.root import root
from barnabas.client import groups
from barnabas.client.address import parse_bootstrap
from barnabas.client.cluster import Cluster
from barnabas.coordinator.streams.topology import InternalTopic
from barnabas.handlers.api import streams_topics
from barnabas.net import local_client
from barnabas.operations.web.metrics.groups import group_families
from barnabas.protocol import messages as m
from barnabas.testing import KafkaBroker, KafkaCluster
from barnabas.timing.steps import StepRunner, wait_for
from harness.security import add_acls, quota_request
from harness.sim.clock import ManualClock
from harness.streams import RETRIABLE, StreamsMember, describe, round_is_quiet, subtopology, topology
from harness.waiting import poll, wait_until
from tests.security.secured import Secured

PROMPT = {"group.streams.initial.rebalance.delay.ms": "0", "group.streams.assignment.interval.ms": "0"}
LOADING = (
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_COORDINATOR,
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
)


def word_count():
    return topology(
        subtopology("0", ["lines"], writes=["app-words"]),
        subtopology("1", reads={"app-words": 0}, changelogs=["app-counts"]),
    )


@pytest.fixture
def broker(tmp_path):
    with Secured(tmp_path, PROMPT | {"auto.create.topics.enable": "false"}) as running:
        running.admin.make_topic("lines", 2)
        find = m.FindCoordinatorRequest(key="app")
        wait_until(lambda: not running.admin.ask(find, 3).error_code, "a coordinator")
        yield running


def status(member, ask):
    response = member.beat(ask)
    assert response.error_code in (0, *RETRIABLE), response
    return " ".join(one.status_detail for one in response.status or ())


def test_internal_topics_are_created_with_the_permissions_and_quota_of_the_client(broker):
    alice, member = broker.connect("alice"), StreamsMember("app", "a", word_count())
    add_acls(broker.admin, "alice allow read group app", "alice allow describe topic lines")
    assert member.beat(alice.ask).error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
    add_acls(broker.admin, "alice allow describe topic app-*")
    wait_until(lambda: "lacks the Create permission for app-words" in status(member, alice.ask), "a refusal")
    add_acls(broker.admin, "alice allow create topic app-*", "bob allow describe group app")
    assert describe(broker.connect("bob").ask, "app").error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
    broker.admin.ask(quota_request({"user": "alice"}, controller_mutation_rate=0.1), 1)
    assert "app-counts (The client is over its controller_mutation_rate" in status(member, alice.ask)
    broker.admin.ask(quota_request({"user": "alice"}, controller_mutation_rate=None), 1)
    assert "Creation failed" in status(member, alice.ask)
    broker.skip(10_000)
    wait_until(lambda: round_is_quiet(alice.ask, [member]), "an assignment")
    assert len(member.active) == 4
    assert "compact" in broker.cli("configs describe topics app-counts")


def test_failed_creations_are_remembered_within_a_limit(broker, monkeypatch):
    monkeypatch.setattr(streams_topics, "TOPIC_ATTEMPTS_MAX", 5)
    graph = topology(subtopology("0", ["lines"], changelogs=[f"log-{number}" for number in range(9)]))
    for topic in graph.subtopologies[0].state_changelog_topics:
        topic.replication_factor = 2
    member = StreamsMember("app", "a", graph)
    assert "Creation failed" in wait_until(lambda: status(member, broker.admin.ask), "a status")
    assert len(broker.running.broker._dispatcher.services.groups.streams_topic_attempts) == 5


def test_only_so_many_creations_wait_for_a_silent_controller(monkeypatch):
    waiting, statuses = [], []
    monkeypatch.setattr(streams_topics, "TOPIC_CREATIONS_RUNNING_MAX", 2)
    monkeypatch.setattr(streams_topics, "_create_at_controller", lambda *_: wait_for(waiting.append))
    coordinator = SimpleNamespace(streams_topic_attempts={}, streams_creations_running=0)
    context = SimpleNamespace(
        allows=lambda *_, **__: True,
        served=SimpleNamespace(steps=StepRunner()),
        services=SimpleNamespace(groups=coordinator, clock=ManualClock(), peers=object()),
    )

    def heartbeat(name):
        topics = [InternalTopic(name, 1, 0, ())]
        statuses.append((yield from streams_topics.create_internal_topics(context, topics, 10_000)))

    for name in "abc":
        StepRunner().run(heartbeat(name))
    assert (len(waiting), [bool(one) for one in statuses]) == (2, [False, False, True])
    waiting[0]([])
    StepRunner().run(heartbeat("c"))
    assert (len(waiting), statuses[-1]) == (3, "")


def test_a_large_assignment_is_computed_on_a_thread_although_offsets_keep_changing(broker):
    broker.admin.make_topic("wide", 20)
    member = StreamsMember("app", "a", topology(*(subtopology(str(n), ["wide"]) for n in range(300))))
    assert "being computed" in wait_until(lambda: status(member, broker.admin.ask), "a status")
    offset = m.StreamsGroupHeartbeatRequestTaskOffset(subtopology_id="0")

    def has_tasks():
        offset.offset += 1
        return member.beat(broker.admin.ask, task_offsets=[offset]).active_tasks

    wait_until(has_tasks, "an assignment")
    assert len(member.active) == 6000


def test_the_commands_and_metrics_show_a_streams_group(broker, tmp_path):
    ask = broker.admin.ask
    broker.cli("configs alter groups app --set streams.num.standby.replicas=1")
    assert "must be sticky" in broker.cli("configs alter groups app --set streams.assignor.name=x", status=1)
    endpoint = m.StreamsGroupHeartbeatRequestEndpoint(host="a.example", port=80)
    members = [StreamsMember("app", name, word_count(), user_endpoint=endpoint) for name in "ab"]
    wait_until(lambda: round_is_quiet(ask, members), "an assignment")
    StreamsMember("waiting", "c", topology(subtopology("0", ["absent"]))).beat(ask)

    assert re.search(r"app +streams +streams +Stable", broker.cli("groups list --type streams"))
    assert "missing topics: absent" in broker.cli("groups describe waiting")
    assert re.search(
        r"Active tasks +Standby tasks\na .* a +0_\d 1_\d +1_\d\n", broker.cli("groups describe app --members")
    )
    (found,) = json.loads(broker.cli("groups describe app -o json"))
    owners = sorted((one["topic"], one["member_id"]) for one in found["partitions"])
    assert owners == [(topic, name) for topic in ("app-words", "lines") for name in "ab"]
    assert found["members"][0]["endpoint"] == "a.example:80"
    reset = "groups reset-offsets app --topic lines --to-earliest --execute"
    assert "has members" in broker.cli(reset, status=1)

    statistics = local_client.ask(broker.running.broker.local_socket_path, "statistics")
    samples = {
        (one.name.removeprefix("kafka_server_group_coordinator_metrics_"), *one.labels.values()): one.value
        for family in group_families(statistics["groups"])
        for one in family.samples
    }
    assert samples["streams_group_count", "Stable"] == samples["streams_group_count", "NotReady"] == 1
    assert samples["group_count", "streams"] == 2
    assert samples["streams_group_rebalance_count",] == members[0].epoch

    for member in members:
        member.beat(ask, member_epoch=-1)
    broker.cli(reset)
    broker.cli("groups delete app")
    broker.running.stop()
    (segment,) = (tmp_path / "data").rglob("__consumer_offsets-0/*.log")
    dumped = CliRunner().invoke(root, ["dump-log", "--print-data", str(segment)])
    for kind in (
        "Metadata",
        "MemberMetadata",
        "TargetAssignmentMember",
        "CurrentMemberAssignment",
        "Topology",
    ):
        assert f"StreamsGroup{kind}" in dumped.output
    doctor = CliRunner().invoke(root, ["doctor", str(tmp_path / "data")])
    assert (dumped.exit_code, doctor.exit_code) == (0, 0), doctor.output


def test_streams_groups_can_be_disabled(tmp_path):
    with Secured(tmp_path, {"group.coordinator.rebalance.protocols": "classic,consumer"}) as broker:
        joined = StreamsMember("app", "a", word_count()).beat(broker.admin.ask)
        assert (
            joined.error_code == describe(broker.admin.ask, "app").error_code == ErrorCode.UNSUPPORTED_VERSION
        )


@pytest.mark.extended
@pytest.mark.parametrize("kind", [KafkaBroker, pytest.param(KafkaCluster, marks=pytest.mark.slow)])
def test_the_test_kit_waits_for_reports_and_resets_a_streams_group(kind):
    with kind() as kafka, Cluster(parse_bootstrap(kafka.bootstrap_servers)) as client:

        def ask(request, _version):
            coordinator = groups.ask_coordinator(client, request.group_id, lambda broker: broker)
            return client.request_broker(coordinator, request.api_key, request)

        member = StreamsMember("app", "a", word_count())
        wait_until(lambda: "Source topics lines" in status(member, ask), "a status")
        assert (
            "'app': NotReady, 1 member(s)\n    missing topics: app-counts, app-words, lines" in kafka.report()
        )
        kafka.produce("lines", "one")
        wait_until(lambda: round_is_quiet(ask, [member]), "an assignment")
        kafka.produce("app-words", "one")
        for topic in "app-words", "lines":
            with pytest.raises(TimeoutError, match=f"offset 0 of {topic}-0"):
                kafka.wait_until_consumed("app", timeout=0.01)
            groups.commit_offsets(client, "app", {(topic, 0): 1}, member_id="a", generation=member.epoch)
        kafka.wait_until_consumed("app")

        graph = topology(subtopology("0", ["lines"], changelogs=["impossible"]))
        graph.subtopologies[0].state_changelog_topics[0].replication_factor = 9
        other = StreamsMember("other", "b", graph)
        wait_until(lambda: "Creation failed: impossible (" in status(other, ask), "a failure")

        kafka.faults.rebalance(group="app")
        assert member.beat(ask).error_code == ErrorCode.FENCED_MEMBER_EPOCH
        kafka.reset()
        assert groups.list_groups(client) == []


def test_internal_topics_are_created_although_one_of_them_never_can_be(broker):
    graph = topology(
        subtopology("0", ["lines"], writes=["app-huge", "app-small"]),
        subtopology("1", reads={"app-huge": 10_001}),
        subtopology("2", reads={"app-small": 1}),
    )
    member = StreamsMember("app", "a", graph)
    wait_until(lambda: "Creation failed: app-huge" in status(member, broker.admin.ask), "the refusal")
    assert "app-small" in broker.running.topic_ids()


@pytest.mark.extended
@pytest.mark.parametrize(("subtopologies", "partitions"), [(1, 1), (60, 100)])
def test_streams_groups_take_at_most_a_quarter_more_memory_than_the_coordinators_limit(
    tmp_path, subtopologies, partitions
):
    def start(name, count):
        member = StreamsMember(name, "a", topology(*(subtopology(str(n), ["in"]) for n in range(count))))
        response = member.beat(secured.admin.ask)
        while not (response.error_code or member.active):
            response = member.beat(secured.admin.ask)
        return response.error_code

    limit_bytes = 1024 * 1024
    with Secured(tmp_path, PROMPT | {"coordinator.max.state.bytes": str(limit_bytes)}) as secured:
        secured.admin.make_topic("in", partitions)
        secured.admin.ask(m.FindCoordinatorRequest(key="app"), 3)
        assert poll(lambda: start("imports", 1), lambda code: code not in LOADING, "a coordinator") == 0
        tracemalloc.start()
        try:
            codes = (start(f"app{number}", subtopologies) for number in range(10_000))
            assert next(filter(None, codes)) == ErrorCode.POLICY_VIOLATION
            gc.collect()
            used_bytes = tracemalloc.get_traced_memory()[0]
        finally:
            tracemalloc.stop()
    assert used_bytes < 1.25 * limit_bytes
