"""ConsumerGroupHeartbeat: joining, reconciling, leaving, timeouts and the records written."""

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.coordinator.consumer.epoch_group import ConsumerGroupState
from barnabas.coordinator.consumer.member import MemberState
from barnabas.protocol import messages
from tests.support.consumer_members import GROUP, HEARTBEAT_MS, REBALANCE_MS, Members
from tests.support.group_host import HostConnection

SESSION_MS = 45_000


@pytest.fixture
def members() -> Members:
    return Members()


def test_the_first_member_gets_all_partitions_immediately(members: Members) -> None:
    response = members.join("a")
    assert (response.error_code, response.member_epoch) == (0, 2)
    assert members.given(response) == {"t": [0, 1, 2, 3, 4, 5]}
    assert response.heartbeat_interval_ms == HEARTBEAT_MS
    assert members.written() == [
        "ConsumerGroupMemberMetadata",
        "ConsumerGroupMetadata",
        "ConsumerGroupTargetAssignmentMember",
        "ConsumerGroupTargetAssignmentMetadata",
        "ConsumerGroupCurrentMemberAssignment",
    ]
    assert members.group.state is ConsumerGroupState.STABLE


def test_an_unchanged_heartbeat_writes_no_records(members: Members) -> None:
    members.join("a")
    members.written()
    response = members.beat("a", 2, owned={"t": range(6)})
    assert response.assignment is None
    assert not members.written()


def test_a_heartbeat_with_all_fields_gets_the_assignment_even_if_it_is_unchanged(members: Members) -> None:
    members.join("a")
    members.written()
    response = members.beat(
        "a", 2, {"t": range(6)}, subscribed_topic_names=["t"], rebalance_timeout_ms=REBALANCE_MS
    )
    assert members.given(response) == {"t": [0, 1, 2, 3, 4, 5]}
    assert not members.written()


def test_a_partition_moves_only_after_its_owner_acknowledges_the_revocation(members: Members) -> None:
    members.join("a")
    joined = members.join("b")
    assert (joined.member_epoch, members.given(joined)) == (3, {})
    assert members.group.members["b"].state is MemberState.UNRELEASED_PARTITIONS
    told = members.beat("a", 2, owned={"t": range(6)})
    assert (told.member_epoch, members.given(told)) == (2, {"t": [0, 1, 2]})
    # The owner still reports the partitions, so the other member gets none yet.
    assert members.beat("b", 3, owned={}).assignment is None
    assert members.beat("a", 2, owned={"t": range(6)}).assignment is None
    assert members.beat("a", 2, owned={"t": [0, 1, 2]}).member_epoch == 3
    assert members.given(members.beat("b", 3, owned={})) == {"t": [3, 4, 5]}
    assert members.group.state is ConsumerGroupState.STABLE


def test_a_heartbeat_without_owned_partitions_acknowledges_no_revocation(members: Members) -> None:
    members.join("a")
    members.join("b")
    members.beat("a", 2, owned={"t": range(6)})
    assert members.beat("a", 2).member_epoch == 2
    assert members.group.members["a"].state is MemberState.UNREVOKED_PARTITIONS


def test_a_leaving_member_is_removed_and_its_partitions_are_reassigned(members: Members) -> None:
    members.join("a")
    members.join("b")
    members.settle("a", "b")
    members.written()
    left = members.beat("b", -1)
    assert (left.error_code, left.member_epoch, left.member_id) == (0, -1, "b")
    assert members.written() == [
        "-ConsumerGroupCurrentMemberAssignment",
        "-ConsumerGroupTargetAssignmentMember",
        "-ConsumerGroupMemberMetadata",
        "ConsumerGroupMetadata",
    ]
    assert members.settle("a") == {"a": {"t": [0, 1, 2, 3, 4, 5]}}
    assert members.beat("b", 3).error_code == ErrorCode.UNKNOWN_MEMBER_ID


def test_an_emptied_group_assigns_to_its_next_member_without_waiting_for_the_assignment_interval() -> None:
    members = Members(group_consumer_assignment_interval_ms=1000)
    members.join("a")
    members.beat("a", -1)
    assert members.group.state is ConsumerGroupState.EMPTY
    assert (members.group.assignment_epoch, members.group.assigned_at_ms) == (3, 0)
    assert members.given(members.join("b")) == {"t": [0, 1, 2, 3, 4, 5]}


def test_the_target_assignment_is_computed_at_most_once_per_assignment_interval() -> None:
    members = Members(group_consumer_assignment_interval_ms=1000)
    members.join("a")
    joined = members.join("b")
    # The old targets still apply: the new member gets their epoch and no partitions.
    assert (joined.member_epoch, members.given(joined)) == (2, {})
    assert members.group.state is ConsumerGroupState.ASSIGNING
    members.host.advance_ms(999)
    members.beat("b", 2, owned={})
    assert members.group.assignment_epoch == 2
    members.host.advance_ms(1)
    members.beat("b", 2, owned={})
    assert members.group.assignment_epoch == members.group.group_epoch == 3


def test_only_members_that_stop_heartbeating_expire(members: Members) -> None:
    members.join("a")
    members.join("b")
    members.settle("a", "b")
    for _ in range(12):
        members.host.advance_ms(HEARTBEAT_MS)
        members.beat("a", members.group.members["a"].member_epoch)
    assert list(members.group.members) == ["a"]


def test_a_member_that_does_not_revoke_in_time_is_fenced(members: Members) -> None:
    members.join("a", rebalance_timeout_ms=10_000)
    members.join("b")
    members.beat("a", 2, owned={"t": range(6)})
    for _ in range(3):
        members.host.advance_ms(3_000)
        members.beat("a", 2, owned={"t": range(6)})
    assert "a" in members.group.members
    members.host.advance_ms(1_000)
    assert "a" not in members.group.members
    assert members.given(members.beat("b", 3, owned={})) == {"t": [0, 1, 2, 3, 4, 5]}


def test_a_member_that_revoked_in_time_is_not_fenced(members: Members) -> None:
    members.join("a", rebalance_timeout_ms=10_000)
    members.join("b")
    members.beat("a", 2, owned={"t": range(6)})
    members.beat("a", 2, owned={"t": [0, 1, 2]})
    members.host.advance_ms(11_000)
    assert "a" in members.group.members


def test_the_previous_member_epoch_is_accepted_after_a_lost_response(members: Members) -> None:
    members.join("a")
    members.join("b")
    members.settle("a", "b")
    members.beat("b", -1)
    members.beat("a", 3, owned={"t": [0, 1, 2]})  # the response is lost: the client stays at epoch 3
    assert members.group.members["a"].member_epoch == 4
    assert members.beat("a", 3, owned={"t": [0, 1, 2]}).member_epoch == 4
    fenced = members.beat("a", 2, owned={"t": [0, 1, 2]})
    assert fenced.error_code == ErrorCode.FENCED_MEMBER_EPOCH
    assert members.beat("a", 3, owned=None).error_code == ErrorCode.FENCED_MEMBER_EPOCH
    assert members.beat("a", 5, owned={}).error_code == ErrorCode.FENCED_MEMBER_EPOCH


def test_unsubscribing_revokes_the_topic_before_a_new_target_is_computed() -> None:
    members = Members({"t": 2, "u": 2}, group_consumer_assignment_interval_ms=60_000)
    members.join("a", "t", "u")
    told = members.beat("a", 2, {"t": [0, 1], "u": [0, 1]}, subscribed_topic_names=["t"])
    assert members.given(told) == {"t": [0, 1]}
    assert members.group.assignment_epoch == 2
    assert members.group.members["a"].state is MemberState.UNREVOKED_PARTITIONS
    assert members.beat("a", 2, owned={"t": [0, 1]}).error_code == 0
    assert members.group.members["a"].pending_revocation == {}


def test_created_expanded_and_deleted_topics_update_the_assignment() -> None:
    members = Members({"t": 2})
    members.join("a", "t", "u")
    assert members.assigned("a") == {"t": [0, 1]}
    members.host.make_topic("u", 1)
    assert members.settle("a")["a"] == {"t": [0, 1], "u": [0]}
    members.host.grow_topic("t", 3)
    assert members.settle("a")["a"] == {"t": [0, 1, 2], "u": [0]}
    members.host.delete_topic("u")
    assert members.settle("a")["a"] == {"t": [0, 1, 2]}
    epoch = members.group.group_epoch
    members.host.make_topic("nobody-asked", 1)
    members.settle("a")
    assert members.group.group_epoch == epoch


def test_a_recreated_topic_is_assigned_under_its_new_id() -> None:
    members = Members({"t": 2})
    members.join("a")
    members.host.delete_topic("t")
    members.host.make_topic("t", 2, topic_id=b"another topic id")
    members.settle("a")
    assert list(members.group.members["a"].assigned) == [b"another topic id"]


def test_a_group_at_group_consumer_max_size_rejects_new_members_but_accepts_rejoins() -> None:
    members = Members(group_consumer_max_size=1)
    members.join("a")
    assert members.join("b").error_code == ErrorCode.GROUP_MAX_SIZE_REACHED
    assert members.join("a").error_code == 0


def test_a_version_0_heartbeat_without_a_member_id_gets_a_generated_one(members: Members) -> None:
    response = members.join("", version=0)
    assert response.error_code == 0
    assert list(members.group.members) == [response.member_id]


def test_a_member_that_joins_again_keeps_its_partitions(members: Members) -> None:
    members.join("a")
    epoch = members.group.group_epoch
    again = members.join("a")
    assert members.given(again) == {"t": [0, 1, 2, 3, 4, 5]}
    assert members.group.group_epoch == epoch


def test_the_assignor_preferred_by_most_members_is_used(members: Members) -> None:
    members.join("a", server_assignor="range")
    assert members.group.subscriptions.assignors.most_frequent(["uniform", "range"]) == "range"
    epoch = members.group.group_epoch
    members.join("b", server_assignor="uniform")
    members.join("c", server_assignor="uniform")
    assert members.group.group_epoch == epoch + 2
    described = members.ask(messages.ConsumerGroupDescribeRequest(group_ids=[GROUP]), 1).groups[0]
    assert described.assignor_name == "uniform"


# Static members


def test_a_returning_static_member_keeps_its_partitions_without_a_rebalance(members: Members) -> None:
    members.join("a", instance_id="i")
    members.join("b")
    had = members.settle("a", "b")["a"]
    epoch = members.group.group_epoch
    away = members.beat("a", -2, instance_id="i")
    assert (away.error_code, away.member_epoch) == (0, -2)
    back = members.join("a2", instance_id="i")
    assert members.given(back) == had
    assert members.group.group_epoch == epoch == back.member_epoch
    assert sorted(members.group.members) == ["a2", "b"]


def test_a_static_member_can_rejoin_with_the_same_member_id(members: Members) -> None:
    members.join("a", instance_id="i")
    members.beat("a", -2, instance_id="i")
    assert members.join("a", instance_id="i").error_code == 0
    for _ in range(11):
        members.host.advance_ms(HEARTBEAT_MS)
        assert members.beat("a", 2, instance_id="i").error_code == 0
    members.host.advance_ms(SESSION_MS)
    assert not members.group.members


def test_another_member_id_cannot_join_or_heartbeat_with_an_instance_id_in_use(members: Members) -> None:
    members.join("a", instance_id="i")
    assert members.join("b", instance_id="i").error_code == ErrorCode.UNRELEASED_INSTANCE_ID
    assert members.beat("b", 2, instance_id="i").error_code == ErrorCode.FENCED_INSTANCE_ID
    assert members.beat("b", 2, instance_id="j").error_code == ErrorCode.UNKNOWN_MEMBER_ID


def test_a_static_member_that_stays_away_is_gone_after_its_session(members: Members) -> None:
    members.join("a", instance_id="i")
    members.beat("a", -2, instance_id="i")
    members.host.advance_ms(SESSION_MS)
    assert not members.group.members


def test_a_temporary_leave_resets_assignment_epochs_to_0(members: Members) -> None:
    members.join("a", instance_id="i")
    members.beat("a", -2, instance_id="i")
    assert set(members.group.members["a"].assigned[members.host.topic_id("t")].values()) == {0}


# After a restart


@pytest.mark.parametrize("compacted", [False, True])
def test_a_consumer_groups_members_targets_and_epochs_survive_a_restart(
    members: Members, compacted: bool
) -> None:
    members.host.make_topic("u", 4)
    members.join("a", "t", "u", instance_id="i", rack_id="r", server_assignor="range")
    members.join("b")
    members.beat("a", 2, owned={"t": range(6), "u": range(4)})
    before = members.group
    members.host.restart(compacted=compacted)
    after = members.group
    assert after is not before
    for name in ("members", "targets", "group_epoch", "assignment_epoch", "metadata_hash", "static_members"):
        assert getattr(after, name) == getattr(before, name), name
    assert after.state is before.state
    assert after.partition_epoch(members.host.topic_id("t"), 5) == before.partition_epoch(
        members.host.topic_id("t"), 5
    )
    members.settle("a", "b")


def test_consumer_group_members_get_a_full_session_after_a_restart(members: Members) -> None:
    members.join("a")
    members.host.advance_ms(SESSION_MS - 1)
    members.host.restart()
    members.host.advance_ms(SESSION_MS - 1)
    assert "a" in members.group.members
    members.host.advance_ms(1)
    assert not members.group.members


def test_the_revocation_timeout_applies_after_a_restart(members: Members) -> None:
    members.join("a", rebalance_timeout_ms=10_000)
    members.join("b")
    members.beat("a", 2, owned={"t": range(6)})
    members.host.restart()
    members.host.advance_ms(10_000)
    assert list(members.group.members) == ["b"]


# Appends that fail


def test_a_failed_append_leaves_the_group_unchanged(members: Members) -> None:
    members.join("a")
    before = dict(members.group.members)
    members.host.append_error = ErrorCode.NOT_ENOUGH_REPLICAS
    assert members.join("b").error_code == ErrorCode.NOT_ENOUGH_REPLICAS
    assert members.group.members == before
    members.host.append_error = None
    assert members.join("b").member_epoch == 3


def test_a_session_expiry_is_retried_after_a_failed_append(members: Members) -> None:
    members.join("a")
    members.host.append_error = ErrorCode.NOT_ENOUGH_REPLICAS
    members.host.advance_ms(SESSION_MS + 100)
    assert "a" in members.group.members
    members.host.append_error = None
    members.host.advance_ms(1_000)
    assert not members.group.members


def test_topic_metadata_is_rechecked_after_a_failed_epoch_bump(members: Members) -> None:
    members.join("a")
    members.host.grow_topic("t", 7)
    members.host.append_error = ErrorCode.NOT_ENOUGH_REPLICAS
    assert members.beat("a", 2).error_code == ErrorCode.NOT_ENOUGH_REPLICAS
    members.host.append_error = None
    assert members.settle("a")["a"] == {"t": [0, 1, 2, 3, 4, 5, 6]}


# Other cases


def test_statistics_count_groups_members_and_new_epochs(members: Members) -> None:
    members.join("a")
    members.join("b")
    counted = members.host.shard.consumers.statistics()
    assert counted.groups[ConsumerGroupState.RECONCILING] == 1
    assert (counted.members, counted.rebalances) == (2, 2)


def test_a_consumer_group_replaces_an_empty_classic_group(members: Members) -> None:
    members.host.shard.classic.make_empty(GROUP)
    assert members.join("a").error_code == 0
    assert members.written()[0] == "-GroupMetadata"
    assert members.group.members


def test_with_group_version_0_heartbeat_and_describe_get_unsupported_version(members: Members) -> None:
    members.host.image.features["group.version"] = 0
    assert members.join("a").error_code == ErrorCode.UNSUPPORTED_VERSION
    described = members.ask(messages.ConsumerGroupDescribeRequest(group_ids=[GROUP]), 1).groups[0]
    assert described.error_code == ErrorCode.UNSUPPORTED_VERSION


def test_two_members_of_two_equal_topics_each_get_one_whole_topic() -> None:
    members = Members({"t": 2, "u": 2})
    members.join("a", "t", "u")
    members.join("b", "t", "u")
    assert members.settle("a", "b") == {"a": {"t": [0, 1]}, "b": {"u": [0, 1]}}


def test_targets_that_stay_as_they_are_are_not_written_again() -> None:
    members = Members({"t": 2, "u": 2})
    members.join("a", "t")
    members.written()
    members.join("b", "u")
    assert members.written().count("ConsumerGroupTargetAssignmentMember") == 1


def test_revoking_within_the_same_epoch_cancels_the_rebalance_timeout() -> None:
    members = Members({"t": 2, "u": 2}, group_consumer_assignment_interval_ms=60_000)
    members.join("a", "t", "u", rebalance_timeout_ms=10_000)
    members.beat("a", 2, {"t": [0, 1], "u": [0, 1]}, subscribed_topic_names=["t"])
    members.beat("a", 2, owned={"t": [0, 1]})
    assert members.group.members["a"].member_epoch == 2
    members.host.advance_ms(11_000)
    assert "a" in members.group.members


def test_a_static_members_temporary_leave_cancels_its_revocation_timeout(members: Members) -> None:
    members.join("a", instance_id="i", rebalance_timeout_ms=10_000)
    members.join("b")
    members.beat("a", 2, owned={"t": range(6)}, instance_id="i")
    members.beat("a", -2, instance_id="i")
    members.host.advance_ms(11_000)
    assert "a" in members.group.members


def test_a_member_that_rejoins_before_its_leave_is_committed_still_expires(members: Members) -> None:
    members.join("a")
    members.host.commit_delay_ms = lambda: 1_000
    leaving = HostConnection("leaving")
    for epoch in (-1, 0):
        request = messages.ConsumerGroupHeartbeatRequest(
            group_id=GROUP,
            member_id="a",
            member_epoch=epoch,
            rebalance_timeout_ms=REBALANCE_MS,
            subscribed_topic_names=["t"],
            topic_partitions=[],
        )
        members.host.send(leaving, request, 1)
    members.host.advance_ms(2_000)
    assert [answer.error_code for _, answer in leaving.answers] == [0, 0]
    members.host.advance_ms(SESSION_MS)
    assert not members.group.members


def test_a_pre_4_1_partition_metadata_record_is_deleted_at_the_next_epoch(members: Members) -> None:
    members.join("a")
    key = messages.ConsumerGroupPartitionMetadataKey(group_id=GROUP)
    members.host.shard.consumers.replay(key, messages.ConsumerGroupPartitionMetadataValue())
    members.written()
    members.join("b")
    assert "-ConsumerGroupPartitionMetadata" in members.written()
    members.join("c")
    assert "-ConsumerGroupPartitionMetadata" not in members.written()


def test_describe_includes_partitions_pending_revocation_in_the_assignment(members: Members) -> None:
    members.join("a")
    members.join("b")
    members.beat("a", 2, owned={"t": range(6)})
    described = members.ask(messages.ConsumerGroupDescribeRequest(group_ids=[GROUP]), 1).groups[0]
    a, b = described.members
    assert a.assignment.topic_partitions[0].partitions == [0, 1, 2, 3, 4, 5]
    assert a.target_assignment.topic_partitions[0].partitions == [0, 1, 2]
    assert (b.assignment.topic_partitions, b.target_assignment.topic_partitions[0].partitions) == (
        [],
        [3, 4, 5],
    )


def test_a_changed_client_id_is_stored_without_an_epoch_bump(members: Members) -> None:
    members.join("a")
    members.written()
    request = messages.ConsumerGroupHeartbeatRequest(group_id=GROUP, member_id="a", member_epoch=2)
    members.ask(request, 1, client_id="renamed")
    assert members.written() == ["ConsumerGroupMemberMetadata"]
    assert members.group.members["a"].client_id == "renamed"
