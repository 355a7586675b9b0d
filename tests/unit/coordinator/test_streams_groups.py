"""Streams groups on one shard, behind the real handlers."""

from dataclasses import replace

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.coordinator.streams import groups as streams_groups
from barnabas.coordinator.streams.layout import Status
from barnabas.protocol import messages as m
from harness.streams import round_is_quiet, subtopology, task_ids, topology
from tests.support.streams_application import TABLE, Application, offsets

ALL = {("0", number) for number in range(4)}


def statuses(response):
    return [Status(one.status_code) for one in response.status]


def test_a_task_moves_only_after_its_owner_has_closed_it():
    app = Application()
    a, b = app.join("a"), app.join("b")
    assert (a.active, b.active, b.epoch) == (ALL, set(), 3)
    a.beat(app.ask)
    assert (len(a.active), a.epoch, app.described().group_state) == (2, 2, "Reconciling")
    assert b.beat(app.ask).active_tasks is None
    app.settle(a, b)
    assert (b.active, a.epoch, app.described().group_state) == (ALL - a.active, 3, "Stable")


def test_tasks_in_a_lost_response_are_sent_again():
    app = Application()
    a, b = app.join("a"), app.join("b")
    for member in a, b:  # one is to close tasks, the other to open them
        assert app.ask(member.request(), 1).active_tasks is not None
        member.must_report = True
        member.beat(app.ask)
        assert len(member.active) == 2
        assert member.beat(app.ask).active_tasks is None


def test_a_standby_becomes_active_without_being_closed_and_an_active_task_a_standby():
    app = Application(num_standby_replicas=1)
    a, b = app.join("a"), app.join("b")
    a.beat(app.ask)
    assert a.active | a.standby == ALL
    app.settle(a, b)
    assert (a.standby, b.standby) == (b.active, a.active)
    a.beat(app.ask, member_epoch=-1)
    b.beat(app.ask)
    assert (b.active, b.standby) == (ALL, set())


def test_the_initial_delay_and_the_assignment_interval_hold_assignments_back():
    app = Application(initial_rebalance_delay_ms=3000, assignment_interval_ms=1000)
    a, b = app.join("a"), app.join("b")
    assert statuses(b.first) == [Status.ASSIGNMENT_DELAYED]
    app.host.advance_ms(3000)
    assert app.described().assignment_epoch == 3
    app.settle(a, b)
    assert (len(a.active), len(b.active)) == (2, 2)
    c = app.join("c")
    assert statuses(c.first) == [Status.ASSIGNMENT_DELAYED]
    app.host.advance_ms(1000)
    app.settle(a, b, c)
    assert c.active


def test_members_are_removed_when_their_session_or_rebalance_timeout_passes():
    app = Application()
    a, b = app.join("a", rebalance_timeout_ms=1000), app.join("b")
    a.beat(app.ask)
    app.host.restart(compacted=True)
    app.host.advance_ms(1000)
    assert a.beat(app.ask).error_code == ErrorCode.UNKNOWN_MEMBER_ID
    app.settle(b)
    assert b.active == ALL
    app.host.advance_ms(45_000)
    assert app.described().group_state == "Empty"


def test_the_group_follows_its_topics():
    app = Application()
    a = app.join("a")
    app.host.grow_topic("in", 6)
    assert statuses(a.beat(app.ask)) == [Status.INCORRECTLY_PARTITIONED_TOPICS]
    assert (a.active, app.described().group_state) == (set(), "NotReady")
    for name in ("NotReady", "not_ready"):
        assert (
            len(app.ask(m.ListGroupsRequest(states_filter=[name], types_filter=["streams"]), 5).groups) == 1
        )
    app.host.grow_topic("log", 6)
    app.settle(a)
    assert len(a.active) == 6
    app.host.delete_topic("in")
    assert statuses(a.beat(app.ask)) == [Status.MISSING_SOURCE_TOPICS]


def test_a_static_member_returns_to_its_tasks_without_a_rebalance():
    app = Application()
    a, b = app.join("a", instance_id="i", process_id="p"), app.join("b")
    app.settle(a, b)
    tasks = a.active
    assert app.join("x", instance_id="i").first.error_code == ErrorCode.UNRELEASED_INSTANCE_ID
    a.beat(app.ask, member_epoch=-2)
    again = app.join("c", instance_id="i", process_id="p")
    assert (again.active, again.epoch) == (tasks, b.epoch)
    assert a.beat(app.ask, member_epoch=3).error_code == ErrorCode.FENCED_INSTANCE_ID


def test_an_older_epoch_commits_only_tasks_that_the_member_has_had_since():
    app = Application()
    a, b = app.join("a"), app.join("b")
    app.settle(a, b)
    (_, kept), (_, moved) = min(a.active), min(b.active)
    assert [app.commit("a", 2, kept), app.commit("b", 3, moved)] == [0, 0]
    stale = app.commit("a", 2, moved), app.commit("b", 2, moved), app.commit("a", 2, kept, "log")
    assert {*stale, app.commit("a", 4, kept)} == {ErrorCode.STALE_MEMBER_EPOCH}
    assert app.commit("", -1, kept) == ErrorCode.UNKNOWN_MEMBER_ID
    assert app.commit("a", 3, kept, version=8) == ErrorCode.UNSUPPORTED_VERSION


def test_a_shutdown_request_reaches_every_member_until_the_group_is_empty():
    app = Application()
    a, b = app.join("a"), app.join("b")
    a.beat(app.ask, member_epoch=-1, shutdown_application=True)
    assert statuses(b.beat(app.ask)) == [Status.SHUTDOWN_APPLICATION]
    b.beat(app.ask, member_epoch=-1)
    b.beat(app.ask, member_epoch=-1, shutdown_application=True)
    assert statuses(app.join("c").first) == []


def test_members_learn_the_partitions_behind_each_endpoint_when_they_change():
    app = Application(num_standby_replicas=1)
    app.host.make_topic("narrow", 1)
    graph = topology(subtopology("0", ["in", "narrow"], changelogs=["log"]))
    a, b = (
        app.join(name, graph, user_endpoint=m.StreamsGroupHeartbeatRequestEndpoint(host=name, port=80))
        for name in "ab"
    )
    app.settle(a, b)
    assert a.beat(app.ask).partitions_by_user_endpoint is None
    listed = a.beat(app.ask, endpoint_information_epoch=-1).partitions_by_user_endpoint
    found = {
        one.user_endpoint.host: [
            {t.topic: t.partitions for t in some} for some in (one.active_partitions, one.standby_partitions)
        ]
        for one in listed
    }
    first, second = {"in": [0, 1], "narrow": [0]}, {"in": [2, 3]}
    assert found == {"a": [first, second], "b": [second, first]}


def test_changed_group_configs_apply_with_the_next_heartbeat():
    app = Application()
    a, b = app.join("a"), app.join("b")
    app.settle(a, b)
    config = app.host.config
    streams = replace(config.streams, num_standby_replicas=1, rack_aware_assignment_tags=("zone",))
    app.host.configs["app"] = replace(config, streams=replace(streams, max_size=2))
    assert statuses(a.beat(app.ask)) == [Status.MISSING_CLIENT_TAGS]
    assert a.standby == b.active
    assert app.join("c").first.error_code == ErrorCode.GROUP_MAX_SIZE_REACHED


def test_the_topology_cannot_change_and_an_older_one_is_reported():
    app = Application()
    app.join("a", topology(*TABLE.subtopologies, epoch=1))
    assert statuses(app.join("b").first) == [Status.STALE_TOPOLOGY]
    for other in topology(subtopology("0", ["in"]), epoch=1), topology(*TABLE.subtopologies, epoch=2):
        assert app.join("c", other).first.error_code == ErrorCode.INVALID_REQUEST


def changed(part, **fields):
    for name, value in fields.items():
        setattr(part, name, value)
    return topology(part)


@pytest.mark.parametrize(
    "graph",
    [
        topology(subtopology("0", ["__consumer_offsets"])),
        topology(subtopology("0", ["in"], changelogs=["a b"])),
        topology(subtopology("0")),
        topology(subtopology("0", ["in"] * 10_000)),
        topology(subtopology("0", ["in"]), subtopology("0", ["log"])),
        topology(subtopology("0", ["in"]), epoch=-1),
        topology(subtopology("0", reads={"unwritten": 0})),
        topology(subtopology("0", reads={"loop": 0}, writes=["loop"])),
        topology(subtopology("0", reads={"negative": -1})),
        changed(subtopology("0", ["in", "log"], copartitioned=True), source_topics=["in"]),
        changed(
            subtopology("0", ["in"]),
            state_changelog_topics=[m.StreamsGroupHeartbeatRequestTopicInfo(name="log", partitions=4)],
        ),
    ],
)
def test_an_invalid_topology_is_refused_and_leaves_nothing(graph):
    app = Application()
    assert app.join("a", graph).first.error_code == ErrorCode.STREAMS_INVALID_TOPOLOGY
    assert (app.host.log, app.host.shard.groups) == ([], {})


@pytest.mark.parametrize(
    "fields",
    [
        {"member_id": " "},
        {"member_epoch": -2},
        {"member_epoch": 0, "topology": None},
        {"member_epoch": 0, "active_tasks": task_ids(ALL)},
        {"member_epoch": 0, "topology": changed(subtopology("0"), source_topic_regex=["in.*"])},
        {"topology": TABLE},
        {"warmup_tasks": None},
        {"active_tasks": task_ids([("0", 4)])},
        {"standby_tasks": task_ids([("1", 0)])},
        {"task_offsets": offsets(1, 1)},
    ],
)
def test_an_invalid_heartbeat_is_refused(fields):
    app = Application()
    assert app.join("a").beat(app.ask, **fields).error_code == ErrorCode.INVALID_REQUEST


def test_only_an_empty_group_changes_its_protocol_and_it_keeps_its_offsets():
    app = Application()
    protocols = [m.JoinGroupRequestJoinGroupRequestProtocol(name="stream", metadata=b"")]
    join = m.JoinGroupRequest(
        group_id="app",
        session_timeout_ms=10_000,
        rebalance_timeout_ms=10_000,
        protocol_type="consumer",
        protocols=protocols,
    )
    a = app.join("a")
    assert app.commit("a", a.epoch, 0) == 0
    assert app.ask(join, 3).error_code == ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    a.beat(app.ask, member_epoch=-1)
    classic = app.ask(join, 3)
    assert classic.error_code == 0
    assert a.beat(app.ask).error_code == ErrorCode.GROUP_ID_NOT_FOUND
    app.ask(m.LeaveGroupRequest(group_id="app", member_id=classic.member_id), 2)
    other = app.join("b", topology(subtopology("1", ["in"])))
    for compacted in False, True:
        app.host.restart(compacted=compacted)
        assert round_is_quiet(app.ask, [other])
        assert app.host.shard.offsets.committed.get("app", "in", 0).committed_offset == 7


def test_deleting_a_group_leaves_only_tombstones():
    app = Application()
    a = app.join("a")
    delete = m.DeleteGroupsRequest(groups_names=["app"])
    assert app.ask(delete, 2).results[0].error_code == ErrorCode.NON_EMPTY_GROUP
    a.beat(app.ask, member_epoch=-1)
    assert app.ask(delete, 2).results[0].error_code == 0
    app.host.restart(compacted=True)
    assert ({one.value for one in app.host.log}, app.host.shard.groups) == ({None}, {})


def test_reported_offsets_attract_their_tasks_and_are_kept_within_a_limit(monkeypatch):
    monkeypatch.setattr(streams_groups, "STREAMS_REPORTS_BYTES_MAX", 3 * 160)
    app = Application(initial_rebalance_delay_ms=1000)
    a = app.join("a")
    b = app.join("b", task_offsets=offsets(0, 1) + offsets(0, name="unknown"))
    a.beat(app.ask, task_offsets=offsets(2, 3))
    assert [len(one.task_offsets) for one in app.described().members] == [0, 2]
    app.host.advance_ms(1000)
    app.settle(a, b)
    assert b.active == {("0", 0), ("0", 1)}
    b.beat(app.ask, member_epoch=-1)
    a.beat(app.ask, task_offsets=offsets(2, 3))
    app.host.append_error = ErrorCode.NOT_COORDINATOR
    app.join("c", task_offsets=offsets(0))
    assert sum(app.host.shard.context.streams_report_bytes.values()) == 2 * 160


def test_a_topology_description_is_asked_for_once_and_again_by_a_new_coordinator():
    app = Application()
    app.host.config_of = lambda _: app.host.config
    node = m.StreamsGroupTopologyDescriptionUpdateRequestTopologyDescriptionNode(name="source", node_type=1)
    part = m.StreamsGroupTopologyDescriptionUpdateRequestTopologyDescriptionSubtopology(nodes=[node])
    description = m.StreamsGroupTopologyDescriptionUpdateRequestTopologyDescription(subtopologies=[part])
    update = m.StreamsGroupTopologyDescriptionUpdateRequest(
        group_id="app", member_id="a", topology_description=description
    )
    a = app.join("a")
    assert not a.first.topology_description_required
    assert app.ask(update, 0).error_code == ErrorCode.UNSUPPORTED_VERSION
    app.host.config = replace(
        app.host.config, streams=replace(app.host.config.streams, keeps_descriptions=True)
    )
    assert [a.beat(app.ask).topology_description_required for _ in range(2)] == [True, False]
    assert app.described(include_topology_description=True).topology_description_status == 1
    assert app.ask(update, 0).error_code == 0
    found = app.described(include_topology_description=True)
    assert (found.topology_description_status, found.topology_description.subtopologies[0].nodes[0].name) == (
        3,
        "source",
    )
    app.host.restart()
    assert a.beat(app.ask).topology_description_required


def test_loading_leaves_no_reference_to_the_shard_in_the_brokers_count_of_reports():
    app = Application()
    app.join("a").beat(app.ask, member_epoch=-1)
    app.ask(m.DeleteGroupsRequest(groups_names=["app"]), 2)
    app.host.restart()
    assert app.host.shard.context.streams_report_bytes == {}
