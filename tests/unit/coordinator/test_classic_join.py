"""JoinGroup: member ids, limits, waiting and errors."""

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.coordinator.classic.group import ClassicGroupState
from barnabas.coordinator.model.config import GroupConfig
from tests.support.classic_groups_setup import GROUP, ClassicDriver


@pytest.fixture
def driver() -> ClassicDriver:
    made = ClassicDriver()
    made.load()
    return made


def test_a_new_member_gets_member_id_required_with_an_id(driver: ClassicDriver) -> None:
    answer = driver.join(client_id="app")
    assert answer.error is ErrorCode.MEMBER_ID_REQUIRED
    assert answer.response.member_id.startswith("app-")
    assert len(answer.response.member_id) == len("app-") + 36
    assert driver.group.state is ClassicGroupState.EMPTY


def test_version_4_is_the_first_with_member_id_required(driver: ClassicDriver) -> None:
    assert driver.join(version=4).error is ErrorCode.MEMBER_ID_REQUIRED


def test_before_version_4_a_new_member_joins_without_member_id_required(driver: ClassicDriver) -> None:
    answer = driver.join(version=3)
    assert answer.is_waiting
    driver.advance(0)
    assert answer.error is ErrorCode.NONE


def test_the_first_member_leads_generation_1_and_gets_the_member_list(driver: ClassicDriver) -> None:
    member_id, answer = driver.join_new(protocols=[("range", b"meta")])
    driver.advance(0)
    response = answer.response
    assert response.error_code == 0
    assert (response.generation_id, response.leader, response.member_id) == (1, member_id, member_id)
    assert (response.protocol_type, response.protocol_name) == ("consumer", "range")
    assert [(member.member_id, member.metadata) for member in response.members] == [(member_id, b"meta")]


def test_only_the_leader_gets_the_member_list(driver: ClassicDriver) -> None:
    names = driver.stable(1)
    late, late_answer = driver.join_new()
    leader_answer = driver.join(names[0])
    assert {member.member_id for member in leader_answer.response.members} == {names[0], late}
    assert late_answer.response.members == []
    assert late_answer.response.leader == names[0]


def test_a_new_group_is_persisted_by_its_first_join(driver: ClassicDriver) -> None:
    driver.join()
    (record,) = driver.records
    assert record is not None
    assert (record.generation, record.protocol_type, record.members) == (0, "", [])
    assert (record.protocol, record.leader) == (None, None)
    assert record.current_state_timestamp == driver.clock.wall_ms()


@pytest.mark.parametrize("version", [3, 9])
def test_a_new_group_is_rolled_back_when_its_append_fails(driver: ClassicDriver, version: int) -> None:
    driver.refuses = ErrorCode.COORDINATOR_NOT_AVAILABLE
    answer = driver.join(version=version)
    assert answer.error is ErrorCode.COORDINATOR_NOT_AVAILABLE
    assert GROUP not in driver.groups
    assert len(driver.timers) == 0
    driver.refuses = None
    assert driver.join().error is ErrorCode.MEMBER_ID_REQUIRED


def test_joining_a_missing_group_with_a_member_id_gets_unknown_member_id(driver: ClassicDriver) -> None:
    answer = driver.join("somebody")
    assert answer.error is ErrorCode.UNKNOWN_MEMBER_ID
    assert answer.response.member_id == "somebody"
    assert GROUP not in driver.groups


def test_a_member_id_that_was_never_issued_is_unknown(driver: ClassicDriver) -> None:
    driver.stable(1)
    answer = driver.join("somebody")
    assert answer.error is ErrorCode.UNKNOWN_MEMBER_ID
    assert answer.response.protocol_name is None


def test_an_empty_group_id_is_invalid(driver: ClassicDriver) -> None:
    assert driver.join(group_id="").error is ErrorCode.INVALID_GROUP_ID


@pytest.mark.parametrize("session_ms", [5_999, 1_800_001])
def test_session_timeouts_outside_the_configured_range_are_rejected(
    driver: ClassicDriver, session_ms: int
) -> None:
    assert driver.join(session_ms=session_ms).error is ErrorCode.INVALID_SESSION_TIMEOUT
    assert GROUP not in driver.groups


@pytest.mark.parametrize("session_ms", [6_000, 1_800_000])
def test_the_minimum_and_maximum_session_timeouts_are_accepted(
    driver: ClassicDriver, session_ms: int
) -> None:
    assert driver.join(session_ms=session_ms).error is ErrorCode.MEMBER_ID_REQUIRED


def test_a_first_member_needs_a_protocol_type_and_a_protocol(driver: ClassicDriver) -> None:
    assert driver.join(protocols=[]).error is ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    assert driver.join(protocol_type="").error is ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    assert GROUP not in driver.groups


def test_a_member_without_a_common_protocol_is_rejected(driver: ClassicDriver) -> None:
    driver.stable(2)
    assert driver.join(protocols=[("sticky", b"")]).error is ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    assert driver.join(protocol_type="connect").error is ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    assert driver.join(protocols=[("sticky", b""), ("range", b"")]).error is ErrorCode.MEMBER_ID_REQUIRED


def test_a_pending_member_id_expires_after_the_session_timeout(driver: ClassicDriver) -> None:
    member_id = driver.join(session_ms=10_000).response.member_id
    driver.advance(9_999)
    assert member_id in driver.group.pending_join
    driver.advance(1)
    assert not driver.group.pending_join
    assert driver.join(member_id).error is ErrorCode.UNKNOWN_MEMBER_ID


def test_a_rebalance_waits_for_pending_member_ids_until_they_expire(driver: ClassicDriver) -> None:
    (leader,) = driver.stable(1)
    driver.join()
    _, joined = driver.join_new()
    driver.join(leader)
    assert joined.is_waiting
    driver.advance(10_000)
    assert joined.error is ErrorCode.NONE


def test_the_initial_rebalance_delay_is_extended_when_a_member_joins(driver: ClassicDriver) -> None:
    driver.configure(group_initial_rebalance_delay_ms=3_000)
    _, first = driver.join_new()
    driver.advance(2_000)
    _, second = driver.join_new()
    driver.advance(999)
    assert first.is_waiting
    driver.advance(1)
    assert first.is_waiting, "somebody came, so it waits once more"
    driver.advance(3_000)
    assert first.response.generation_id == second.response.generation_id == 1


def test_the_first_rebalance_waits_no_longer_than_the_rebalance_timeout(driver: ClassicDriver) -> None:
    driver.configure(group_initial_rebalance_delay_ms=3_000)
    _, first = driver.join_new(rebalance_ms=7_000)
    for _ in range(6):
        driver.advance(1_000)
        driver.join_new(rebalance_ms=7_000)
    assert first.is_waiting
    driver.advance(999)
    assert first.is_waiting
    driver.advance(1)
    assert first.error is ErrorCode.NONE
    assert len(driver.group.members) == 7


def test_a_lone_member_waits_for_one_initial_rebalance_delay(driver: ClassicDriver) -> None:
    driver.configure(group_initial_rebalance_delay_ms=3_000)
    _, first = driver.join_new()
    driver.advance(2_999)
    assert first.is_waiting
    driver.advance(1)
    assert first.error is ErrorCode.NONE


def test_an_unchanged_follower_rejoins_without_a_rebalance(driver: ClassicDriver) -> None:
    leader, follower = driver.stable(2)
    again = driver.join(follower)
    assert again.error is ErrorCode.NONE
    assert again.response.generation_id == 1
    assert driver.group.state is ClassicGroupState.STABLE
    assert leader in driver.group.members


def test_a_rejoin_of_the_leader_starts_a_rebalance(driver: ClassicDriver) -> None:
    leader, _ = driver.stable(2)
    assert driver.join(leader).is_waiting
    assert driver.group.state is ClassicGroupState.PREPARING_REBALANCE


def test_rejoining_with_changed_metadata_starts_a_rebalance(driver: ClassicDriver) -> None:
    _, follower = driver.stable(2)
    assert driver.join(follower, protocols=[("range", b"new")]).is_waiting
    assert driver.group.state is ClassicGroupState.PREPARING_REBALANCE


def test_an_unchanged_rejoin_in_completing_rebalance_repeats_the_response(driver: ClassicDriver) -> None:
    (leader,) = driver.stable(1)
    follower, _ = driver.join_new()
    driver.join(leader)
    assert driver.group.state is ClassicGroupState.COMPLETING_REBALANCE
    assert driver.join(follower).response.members == []
    assert len(driver.join(leader).response.members) == 2
    assert driver.group.state is ClassicGroupState.COMPLETING_REBALANCE
    assert driver.join(follower, protocols=[("range", b"new")]).is_waiting
    assert driver.group.state is ClassicGroupState.PREPARING_REBALANCE


def test_a_second_join_of_a_member_supersedes_its_pending_one(driver: ClassicDriver) -> None:
    leader, other = driver.stable(2)
    first = driver.join(leader)
    second = driver.join(leader)
    assert first.error is ErrorCode.REBALANCE_IN_PROGRESS
    assert driver.group.awaiting_join == 1
    driver.join(other)
    assert second.error is ErrorCode.NONE


def test_version_0_uses_the_session_timeout_as_rebalance_timeout(driver: ClassicDriver) -> None:
    driver.join(version=0, rebalance_ms=-1, session_ms=12_000)
    assert driver.group.rebalance_timeout_ms == 12_000


def test_a_group_at_group_max_size_rejects_new_members_but_accepts_rejoins(driver: ClassicDriver) -> None:
    names = driver.stable(2)
    driver.configure(group_max_size=2)
    assert driver.join().error is ErrorCode.GROUP_MAX_SIZE_REACHED
    assert driver.join(names[1]).error is ErrorCode.NONE


def test_after_group_max_size_is_lowered_the_last_member_to_rejoin_is_removed(driver: ClassicDriver) -> None:
    names = driver.stable(2)
    driver.configure(group_max_size=1)
    assert driver.join(names[0]).is_waiting
    refused = driver.join(names[1])
    assert refused.error is ErrorCode.GROUP_MAX_SIZE_REACHED
    assert names[1] not in driver.group.members


def test_a_group_above_group_max_size_shrinks_after_loading() -> None:
    driver = ClassicDriver(GroupConfig(group_initial_rebalance_delay_ms=0))
    driver.load()
    names = driver.stable(3)
    driver.configure(group_max_size=2)
    driver.restart()
    assert driver.group.state is ClassicGroupState.PREPARING_REBALANCE
    answers = [driver.join(name) for name in names]
    assert answers[2].error is ErrorCode.GROUP_MAX_SIZE_REACHED
    driver.advance(60_000)
    assert [answer.error for answer in answers[:2]] == [ErrorCode.NONE, ErrorCode.NONE]
    assert set(driver.group.members) == set(names[:2])
