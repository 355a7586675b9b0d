"""Online group upgrade and downgrade, and classic members in consumer groups."""

from typing import Any

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.coordinator.classic.group import ClassicGroupState
from barnabas.coordinator.consumer.group import ConsumerGroup
from barnabas.coordinator.model.consumer_protocol import read_assignment
from barnabas.protocol import messages
from tests.support.consumer_members import GROUP
from tests.support.group_host import HostConnection
from tests.support.migrating_member import REBALANCE_MS, SESSION_MS, Classic


@pytest.fixture
def members() -> Classic:
    return Classic(group_initial_rebalance_delay_ms=0)


# Classic to consumer


def test_an_upgrade_keeps_the_classic_members_assignments(
    members: Classic,
) -> None:
    old = members.form_classic()
    members.written()
    joined = members.join("new")
    assert joined.error_code == 0
    assert members.given(joined) == {}
    assert members.written()[0] == "-GroupMetadata"
    group = members.group
    assert list(group.members) == [old, "new"]
    assert group.members[old].uses_classic_protocol
    assert members.assigned(old) == {"t": [0, 1, 2, 3, 4, 5]}
    assert group.members[old].member_epoch == 1


def test_a_classic_member_revokes_partitions_by_rejoining(members: Classic) -> None:
    old = members.form_classic()
    members.join("new")
    assert members.classic_beat(old, 1) == ErrorCode.REBALANCE_IN_PROGRESS
    first = members.join_classic(old, owned={"t": [0, 1, 2, 3, 4, 5]})
    assert (first.error_code, first.generation_id, first.protocol_name) == (0, 1, "cooperative-sticky")
    assert first.leader == ""
    assert members.sync_partitions(old, 1) == [0, 1, 2]
    assert members.beat("new", 2, owned={}).assignment is None
    # It must rejoin once more, and that join acknowledges the revocation.
    assert members.classic_beat(old, 1) == ErrorCode.REBALANCE_IN_PROGRESS
    second = members.join_classic(old, owned={"t": [0, 1, 2]})
    assert second.generation_id == 2
    assert members.sync_partitions(old, 2) == [0, 1, 2]
    assert members.classic_beat(old, 2) == 0
    assert members.given(members.beat("new", 2, owned={})) == {"t": [3, 4, 5]}


def test_an_upgrade_fails_a_pending_join_with_rebalance_in_progress(members: Classic) -> None:
    old = members.form_classic()
    waiting = HostConnection("waiting")
    members.host.send(waiting, Classic.join_request(old, session_timeout_ms=SESSION_MS), 9)
    other = members.join_classic()
    members.host.send(waiting, Classic.join_request(other.member_id), 9)
    waiting.answers.clear()
    members.join("new")
    assert isinstance(members.host.shard.groups[GROUP], ConsumerGroup)
    errors = [answer.error_code for _, answer in waiting.answers]
    assert errors == [ErrorCode.REBALANCE_IN_PROGRESS]


@pytest.mark.parametrize("policy", ["disabled", "downgrade"])
def test_the_migration_policy_can_forbid_an_upgrade(policy: str) -> None:
    members = Classic(group_initial_rebalance_delay_ms=0, group_consumer_migration_policy=policy)
    members.form_classic()
    assert members.join("new").error_code == ErrorCode.GROUP_ID_NOT_FOUND
    assert members.classic_group.state is ClassicGroupState.STABLE


def test_non_consumer_and_oversized_groups_are_not_upgraded(members: Classic) -> None:
    members.form_classic(protocol_type="connect", metadata=b"whatever")
    refused = members.join("new")
    assert refused.error_code == ErrorCode.GROUP_ID_NOT_FOUND
    assert "its members are not consumers" in (refused.error_message or "")
    small = Classic(group_initial_rebalance_delay_ms=0, group_consumer_max_size=0)
    small.form_classic()
    assert small.join("new").error_code == ErrorCode.GROUP_ID_NOT_FOUND


def test_a_subscription_that_cannot_be_read_keeps_the_group_classic(members: Classic) -> None:
    members.form_classic(metadata=b"\0\3\xff\xff")
    refused = members.join("new")
    assert refused.error_code == ErrorCode.GROUP_ID_NOT_FOUND
    assert "cannot be decoded" in (refused.error_message or "")
    assert members.classic_group.members


def test_a_silent_classic_member_expires_after_an_upgrade(
    members: Classic,
) -> None:
    old = members.form_classic()
    members.join("new")
    members.host.advance_ms(SESSION_MS - 1)
    assert old in members.group.members
    members.host.advance_ms(1)
    assert list(members.group.members) == ["new"]


def test_timers_from_before_a_downgrade_do_not_fire_after_the_next_upgrade(members: Classic) -> None:
    old = members.form_classic()
    members.join("new")
    assert members.classic_beat(old, 1) == ErrorCode.REBALANCE_IN_PROGRESS
    members.beat("new", -1)
    generation = members.join_classic(old).generation_id
    members.host.advance_ms(REBALANCE_MS // 2)
    members.classic_beat(old, generation)
    members.join("newer")
    members.host.advance_ms(REBALANCE_MS // 2 + 1)
    assert old in members.group.members


def test_an_upgrade_survives_a_restart(members: Classic) -> None:
    old = members.form_classic()
    members.join("new")
    before = members.group
    members.host.restart(compacted=True)
    assert members.group.members == before.members
    assert members.classic_beat(old, 1) == ErrorCode.REBALANCE_IN_PROGRESS


# Consumer to classic


def test_a_group_downgrades_and_rebalances_when_its_last_consumer_protocol_member_leaves(
    members: Classic,
) -> None:
    old = members.form_classic()
    members.join("new")
    members.written()
    members.beat("new", -1)
    assert members.written()[-1] == "GroupMetadata"
    group = members.classic_group
    assert group.state is ClassicGroupState.PREPARING_REBALANCE
    assert (list(group.members), group.generation_id) == ([old], 2)
    assert members.classic_beat(old, 2) == ErrorCode.REBALANCE_IN_PROGRESS
    again = members.join_classic(old, owned={"t": [0, 1, 2, 3, 4, 5]})
    assert (again.error_code, again.generation_id, again.leader) == (0, 3, old)


def test_a_group_downgrades_when_its_last_consumer_protocol_member_expires(members: Classic) -> None:
    old = members.form_classic()
    members.join("new")
    for _ in range(5):
        members.host.advance_ms(9_000)
        members.classic_beat(old, 1)
        members.join_classic(old, owned={})
        members.classic_beat(old, 2)
    assert list(members.classic_group.members) == [old]


def test_member_sessions_expire_after_a_downgrade(members: Classic) -> None:
    members.form_classic()
    members.join("new")
    members.beat("new", -1)
    members.host.advance_ms(SESSION_MS + REBALANCE_MS)
    assert members.classic_group.is_empty


def test_the_migration_policy_can_forbid_a_downgrade() -> None:
    members = Classic(group_initial_rebalance_delay_ms=0, group_consumer_migration_policy="upgrade")
    old = members.form_classic()
    members.join("new")
    members.beat("new", -1)
    assert list(members.group.members) == [old]


def test_a_downgrade_that_cannot_be_written_leaves_a_consumer_group(members: Classic) -> None:
    members.form_classic()
    members.join("new")
    members.host.append_error = ErrorCode.NOT_ENOUGH_REPLICAS
    assert members.beat("new", -1).error_code == ErrorCode.NOT_ENOUGH_REPLICAS
    assert "new" in members.group.members


def test_the_last_consumer_rejoining_as_a_static_classic_member_downgrades_the_group(
    members: Classic,
) -> None:
    old = members.form_classic()
    members.join("new", instance_id="i")
    members.join_classic(old, owned={"t": [0, 1, 2, 3, 4, 5]})
    members.join_classic(old, owned={"t": [0, 1, 2]})
    members.beat("new", 2, owned={}, instance_id="i")
    members.beat("new", -2, instance_id="i")
    back = members.join_classic(group_instance_id="i")
    assert back.error_code == 0
    group = members.classic_group
    assert sorted(group.members) == sorted([old, back.member_id])
    assert group.state is ClassicGroupState.STABLE
    given = read_assignment(group.members[back.member_id].assignment)
    assert [topic.partitions for topic in given.assigned_partitions] == [[3, 4, 5]]


# Classic members in a consumer group


def test_a_classic_join_to_a_consumer_group_does_not_wait_for_other_members(members: Classic) -> None:
    members.join("new")
    asked = members.join_classic()
    assert asked.error_code == ErrorCode.MEMBER_ID_REQUIRED
    joined = members.join_classic(asked.member_id)
    assert (joined.error_code, joined.generation_id, joined.protocol_type) == (0, 3, "consumer")
    assert members.sync_partitions(joined.member_id, 3) == []
    members.settle("new")
    # Its partitions are free now, so the heartbeat makes it rejoin.
    assert members.classic_beat(joined.member_id, 3) == ErrorCode.REBALANCE_IN_PROGRESS
    members.join_classic(joined.member_id, owned={})
    assert members.sync_partitions(joined.member_id, 3) == [3, 4, 5]


def test_a_classic_join_to_a_consumer_group_before_v4_skips_member_id_required(members: Classic) -> None:
    members.join("new")
    assert members.join_classic(version=3).error_code == 0


def test_with_migration_disabled_a_classic_member_cannot_join_a_consumer_group() -> None:
    members = Classic(group_consumer_migration_policy="disabled")
    members.join("new")
    assert members.join_classic("x").error_code == ErrorCode.INCONSISTENT_GROUP_PROTOCOL


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"protocol_type": "connect"}, ErrorCode.INCONSISTENT_GROUP_PROTOCOL),
        ({"metadata": b"\0\3\xff\xff"}, ErrorCode.INCONSISTENT_GROUP_PROTOCOL),
        ({"metadata": b""}, ErrorCode.INCONSISTENT_GROUP_PROTOCOL),
        ({"group_instance_id": "unknown"}, ErrorCode.UNKNOWN_MEMBER_ID),
        ({"session_timeout_ms": 1}, ErrorCode.INVALID_SESSION_TIMEOUT),
    ],
)
def test_invalid_classic_joins_to_a_consumer_group_are_rejected(
    members: Classic, fields: dict[str, Any], expected: ErrorCode
) -> None:
    members.join("new")
    if fields.get("metadata") == b"":
        fields = {"metadata": b"\0"}
    assert members.join_classic("x", **fields).error_code == expected
    assert list(members.group.members) == ["new"]


def test_classic_heartbeats_and_syncs_to_a_consumer_group_check_member_id_and_generation(
    members: Classic,
) -> None:
    old = members.form_classic()
    members.join("new")
    assert members.classic_beat("nobody", 1) == ErrorCode.UNKNOWN_MEMBER_ID
    assert members.classic_beat(old, 7) == ErrorCode.ILLEGAL_GENERATION
    assert members.classic_beat("new", 2) == ErrorCode.UNKNOWN_MEMBER_ID
    assert members.sync("new", 2).error_code == ErrorCode.UNKNOWN_MEMBER_ID
    assert members.sync(old, 7).error_code == ErrorCode.ILLEGAL_GENERATION
    assert members.sync(old, 1).error_code == ErrorCode.REBALANCE_IN_PROGRESS
    assert members.classic_beat(old, 1, group_instance_id="i") == ErrorCode.UNKNOWN_MEMBER_ID


def test_a_classic_member_expires_after_its_own_session_timeout(members: Classic) -> None:
    old = members.form_classic()
    members.join("new")
    members.join_classic(old, owned={})
    members.sync(old, members.group.members[old].member_epoch)
    members.host.advance_ms(SESSION_MS - 1)
    assert old in members.group.members
    members.host.advance_ms(1)
    assert list(members.group.members) == ["new"]


def test_a_classic_member_that_does_not_sync_is_fenced(members: Classic) -> None:
    old = members.form_classic()
    members.join("new")
    epoch = members.join_classic(old, owned={}).generation_id
    members.host.advance_ms(REBALANCE_MS - 1)
    members.classic_beat(old, epoch)
    members.host.advance_ms(1)
    assert list(members.group.members) == ["new"]


def test_a_classic_member_that_does_not_rejoin_is_fenced(members: Classic) -> None:
    old = members.form_classic()
    members.join("new")
    for _ in range(2):
        assert members.classic_beat(old, 1) == ErrorCode.REBALANCE_IN_PROGRESS
        members.host.advance_ms(REBALANCE_MS // 2)
    assert list(members.group.members) == ["new"]


def test_a_classic_member_that_rejoins_and_syncs_in_time_is_not_fenced(members: Classic) -> None:
    old = members.form_classic()
    members.join("new")
    assert members.classic_beat(old, 1) == ErrorCode.REBALANCE_IN_PROGRESS
    members.join_classic(old, owned={"t": [0, 1, 2, 3, 4, 5]})
    members.join_classic(old, owned={"t": [0, 1, 2]})
    members.sync(old, 2)
    for _ in range(3):
        members.host.advance_ms(9_000)
        assert members.classic_beat(old, 2) == 0


def test_leave_group_removes_members_of_either_protocol(members: Classic) -> None:
    members.join("a", instance_id="i")
    members.join("b")
    members.join("c")
    assert members.leave_classic("", "i") == 0
    assert members.leave_classic("b") == 0
    assert members.leave_classic("b") == ErrorCode.UNKNOWN_MEMBER_ID
    assert members.leave_classic("", "j") == ErrorCode.UNKNOWN_MEMBER_ID
    assert list(members.group.members) == ["c"]


def test_describe_reports_each_members_protocol(members: Classic) -> None:
    old = members.form_classic()
    members.join("new")
    described = members.ask(messages.ConsumerGroupDescribeRequest(group_ids=[GROUP]), 1).groups[0]
    assert {member.member_id: member.member_type for member in described.members} == {old: 0, "new": 1}


def test_a_classic_group_replaces_an_empty_consumer_group(members: Classic) -> None:
    members.join("new")
    members.beat("new", -1)
    assert not members.group.members
    members.written()
    old = members.form_classic()
    assert list(members.classic_group.members) == [old]
    assert "-ConsumerGroupMetadata" in members.written()


def test_a_classic_group_that_never_had_a_generation_can_become_a_consumer_group() -> None:
    members = Classic(group_initial_rebalance_delay_ms=3000)
    waiting = HostConnection("waiting")
    member_id = members.join_classic().member_id
    members.host.send(waiting, Classic.join_request(member_id), 9)
    assert not waiting.answers
    joined = members.join("new")
    assert joined.error_code == 0
    assert [answer.error_code for _, answer in waiting.answers] == [ErrorCode.REBALANCE_IN_PROGRESS]
    again = members.join_classic(member_id)
    assert again.error_code == 0
    members.settle("new")
    members.join_classic(member_id)
    assert len(members.sync_partitions(member_id, members.group.members[member_id].member_epoch)) == 3


def test_a_classic_members_rejoin_timeout_starts_when_its_heartbeat_gets_rebalance_in_progress(
    members: Classic,
) -> None:
    old = members.form_classic()
    members.join("new")
    epoch = members.join_classic(old, owned={"t": [0, 1, 2, 3, 4, 5]}).generation_id
    members.sync(old, epoch)
    members.host.advance_ms(REBALANCE_MS - 5_000)
    assert members.classic_beat(old, epoch) == ErrorCode.REBALANCE_IN_PROGRESS
    members.host.advance_ms(6_000)
    assert old in members.group.members


def test_user_data_in_an_assignment_prevents_an_upgrade(members: Classic) -> None:
    member_id = members.form_classic()
    given = messages.ConsumerProtocolAssignment(user_data=b"mine")
    members.classic_group.members[member_id].assignment = b"\0\3" + given.encode(3)
    refused = members.join("new")
    assert refused.error_code == ErrorCode.GROUP_ID_NOT_FOUND
    assert "keeps user data" in (refused.error_message or "")


def test_a_group_larger_than_group_max_size_does_not_become_classic() -> None:
    members = Classic(group_initial_rebalance_delay_ms=0, group_max_size=1)
    members.join("new")
    for name in ("x", "y"):
        assert members.join_classic(name).error_code == 0
    members.beat("new", -1)
    assert sorted(members.group.members) == ["x", "y"]


def test_a_classic_members_rack_is_taken_from_its_subscription(members: Classic) -> None:
    members.join("new")
    message = messages.ConsumerProtocolSubscription(topics=["t"], rack_id="r")
    members.join_classic("x", metadata=b"\0\3" + message.encode(3))
    assert members.group.members["x"].rack_id == "r"


def test_after_a_restart_a_classic_member_expires_at_its_own_session_timeout(members: Classic) -> None:
    members.join("new")
    members.join_classic("x")
    members.sync("x", members.group.members["x"].member_epoch)
    members.host.restart()
    members.host.advance_ms(SESSION_MS)
    assert list(members.group.members) == ["new"]
