"""Consumer group state: offset validation, derived indexes and record replay."""

import pytest

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.consumer import records
from barnabas.coordinator.consumer.epoch_group import ConsumerGroupState
from barnabas.coordinator.consumer.group import ConsumerGroup
from barnabas.coordinator.consumer.member import (
    ClassicMetadata,
    ClassicProtocol,
    ConsumerGroupMember,
    MemberState,
)
from barnabas.coordinator.consumer.regex import ResolvedRegex
from barnabas.coordinator.consumer.replay import replay
from barnabas.coordinator.model.group import Group
from barnabas.coordinator.runtime.outcome import CoordinatorRecord
from barnabas.protocol import messages

T = b"t" * 16
CONSUMER = ConsumerGroupMember(
    member_id="a",
    member_epoch=5,
    previous_member_epoch=4,
    subscribed_topic_names=frozenset({"t"}),
    assigned={T: {0: 3, 1: 5}},
    pending_revocation={T: {2: 2}},
    state=MemberState.UNREVOKED_PARTITIONS,
)
CLASSIC = ConsumerGroupMember(
    member_id="b", member_epoch=5, classic=ClassicMetadata(session_timeout_ms=6000, protocols=())
)


@pytest.fixture
def group() -> ConsumerGroup:
    made = ConsumerGroup("g")
    made.update_member(CONSUMER)
    made.update_member(CLASSIC)
    return made


def commit(
    group: ConsumerGroup, member_id: str, epoch: int, partition: int = 0, version: int = 9, **more: bool
) -> ErrorCode:
    """Return the error code for committing one partition."""
    instance_id = None
    try:
        check = group.check_offset_commit(
            member_id,
            instance_id,
            epoch,
            is_transactional=more.get("is_transactional", False),
            api_version=version,
        )
        if check is not None:
            check("t", T, partition)
    except ApiError as error:
        return error.code
    return ErrorCode.NONE


@pytest.mark.parametrize(
    ("member_id", "epoch", "partition", "expected"),
    [
        ("a", 5, 9, ErrorCode.NONE),
        ("a", 6, 0, ErrorCode.STALE_MEMBER_EPOCH),
        ("a", 3, 0, ErrorCode.NONE),
        ("a", 3, 1, ErrorCode.STALE_MEMBER_EPOCH),
        ("a", 4, 2, ErrorCode.NONE),
        ("a", 4, 9, ErrorCode.STALE_MEMBER_EPOCH),
        ("nobody", 5, 0, ErrorCode.UNKNOWN_MEMBER_ID),
        ("", -1, 0, ErrorCode.UNKNOWN_MEMBER_ID),
        ("b", 6, 0, ErrorCode.ILLEGAL_GENERATION),
        ("b", 4, 0, ErrorCode.ILLEGAL_GENERATION),
        ("b", 5, 0, ErrorCode.NONE),
    ],
)
def test_a_commit_needs_the_member_epoch_or_an_older_one_at_which_the_partition_was_already_owned(
    group: ConsumerGroup, member_id: str, epoch: int, partition: int, expected: ErrorCode
) -> None:
    assert commit(group, member_id, epoch, partition) == expected


def test_commits_without_member_need_an_empty_group_or_a_transaction(group: ConsumerGroup) -> None:
    assert commit(ConsumerGroup("g"), "", -1) == ErrorCode.NONE
    assert commit(ConsumerGroup("g"), "", 0) == ErrorCode.UNKNOWN_MEMBER_ID
    assert commit(group, "", -1, is_transactional=True) == ErrorCode.NONE


def test_consumer_protocol_members_need_offset_commit_v9(group: ConsumerGroup) -> None:
    assert commit(group, "a", 5, version=8) == ErrorCode.UNSUPPORTED_VERSION
    assert commit(group, "b", 5, version=8) == ErrorCode.NONE
    assert commit(group, "a", 5, version=3, is_transactional=True) == ErrorCode.NONE


@pytest.mark.parametrize(
    ("member_id", "epoch", "expected"),
    [
        (None, -1, ErrorCode.NONE),
        ("a", 5, ErrorCode.NONE),
        ("a", 4, ErrorCode.STALE_MEMBER_EPOCH),
        ("b", 4, ErrorCode.ILLEGAL_GENERATION),
        ("nobody", 5, ErrorCode.UNKNOWN_MEMBER_ID),
        (None, 5, ErrorCode.UNKNOWN_MEMBER_ID),
    ],
)
def test_a_members_offset_fetch_needs_its_current_epoch(
    group: ConsumerGroup, member_id: str | None, epoch: int, expected: ErrorCode
) -> None:
    if expected is ErrorCode.NONE:
        group.check_offset_fetch(member_id, epoch)
        return
    with pytest.raises(ApiError) as refused:
        group.check_offset_fetch(member_id, epoch)
    assert refused.value.code is expected


def test_only_an_empty_group_may_be_deleted(group: ConsumerGroup) -> None:
    with pytest.raises(ApiError) as refused:
        group.check_delete()
    assert refused.value.code is ErrorCode.NON_EMPTY_GROUP
    ConsumerGroup("g").check_delete()


def test_a_group_counts_as_subscribed_to_topics_matched_by_name_or_regex(group: ConsumerGroup) -> None:
    group.set_regex("u.*", ResolvedRegex(topics=frozenset({"u1", "t"})))
    assert group.is_subscribed_to("t")
    assert group.is_subscribed_to("u1")
    assert not group.is_subscribed_to("u2")
    group.set_regex("u.*", None)
    assert not group.is_subscribed_to("u1")
    assert sorted(group.subscriptions.topics) == ["t"]


def test_the_group_state_is_derived_from_its_epochs_and_members(group: ConsumerGroup) -> None:
    assert ConsumerGroup("g").state is ConsumerGroupState.EMPTY
    group.set_group_epoch(6, 0)
    assert group.state is ConsumerGroupState.ASSIGNING
    group.set_assignment_epoch(6, 0)
    assert group.state is ConsumerGroupState.RECONCILING
    for member_id in ("a", "b"):
        group.update_member(ConsumerGroupMember(member_id=member_id, member_epoch=6))
    assert group.state is ConsumerGroupState.STABLE
    group.remove_member("a")
    group.remove_member("b")
    assert (group.state, group.is_empty) == (ConsumerGroupState.EMPTY, True)


def test_assigning_a_partition_that_another_member_holds_at_the_same_epoch_raises(
    group: ConsumerGroup,
) -> None:
    with pytest.raises(ValueError, match="still held at epoch 5"):
        group.update_member(ConsumerGroupMember(member_id="c", member_epoch=5, assigned={T: {0: 5}}))


def test_removing_all_members_clears_subscriptions_and_partition_owners(group: ConsumerGroup) -> None:
    for member_id in ("a", "b"):
        group.remove_member(member_id)
    assert not list(group.subscriptions.topics)
    assert group.partition_epoch(T, 0) == -1
    assert group.classic_member_count == 0


@pytest.mark.parametrize("names", [("",), ("range", "range"), ("", "range", "")])
def test_duplicate_protocol_names_count_once_per_classic_member(
    group: ConsumerGroup, names: tuple[str, ...]
) -> None:
    protocols = tuple(ClassicProtocol(name=name, metadata=b"") for name in names)
    odd = ConsumerGroupMember(
        member_id="c", member_epoch=5, classic=ClassicMetadata(session_timeout_ms=6000, protocols=protocols)
    )
    group.update_member(odd)
    assert group.classic_member_count == 2
    assert [group.classic_protocols.get(name) for name in names] == [1] * len(names)
    group.remove_member("c")
    assert group.classic_member_count == 1


def replay_all(groups: dict[str, Group], made: list[CoordinatorRecord]) -> None:
    for record in made:
        replay(groups, record.key, record.value)


def test_replaying_a_groups_tombstones_deletes_it(group: ConsumerGroup) -> None:
    groups: dict[str, Group] = {"g": group}
    group.set_target("a", {T: frozenset({0})})
    group.set_regex("u.*", ResolvedRegex(topics=frozenset({"u"})))
    replay_all(groups, group.tombstones())
    assert not groups


def test_tombstones_for_an_unknown_group_are_skipped() -> None:
    groups: dict[str, Group] = {}
    replay_all(groups, ConsumerGroup("g").tombstones())
    replay_all(groups, records.member_tombstones("g", "a"))
    replay_all(groups, [records.regex_tombstone("g", "u.*")])
    assert not groups


def test_the_tombstone_of_a_member_or_group_also_removes_what_it_still_has(group: ConsumerGroup) -> None:
    groups: dict[str, Group] = {"g": group}
    replay_all(groups, [records.member_tombstone("g", "a")])
    assert (list(group.members), group.partition_epoch(T, 0)) == (["b"], -1)
    replay_all(groups, [records.group_epoch_tombstone("g")])
    assert not groups


def test_a_member_is_read_back_as_it_was_written(group: ConsumerGroup) -> None:
    groups: dict[str, Group] = {}
    replay_all(
        groups, [records.member_record("g", CONSUMER), records.current_assignment_record("g", CONSUMER)]
    )
    read = groups["g"]
    assert isinstance(read, ConsumerGroup)
    assert read.members == {"a": CONSUMER}


def test_a_record_without_assignment_epochs_uses_the_member_epoch() -> None:
    value = messages.ConsumerGroupCurrentMemberAssignmentValue(
        member_epoch=7,
        previous_member_epoch=6,
        state=99,
        assigned_partitions=[
            messages.ConsumerGroupCurrentMemberAssignmentValueTopicPartitions(
                topic_id=T, partitions=[0, 1], assignment_epochs=None
            )
        ],
    )
    member = ConsumerGroupMember(member_id="a").with_current_assignment(value)
    assert member.assigned == {T: {0: 7, 1: 7}}
    assert member.state is MemberState.UNKNOWN


def test_a_group_tracks_its_partition_metadata_record_until_the_tombstone_is_replayed() -> None:
    groups: dict[str, Group] = {}
    key = messages.ConsumerGroupPartitionMetadataKey(group_id="g")
    replay(groups, key, messages.ConsumerGroupPartitionMetadataValue())
    group = groups["g"]
    assert isinstance(group, ConsumerGroup)
    assert group.has_partition_metadata_record
    replay_all(groups, [records.partition_metadata_tombstone("g")])
    assert not group.has_partition_metadata_record


@pytest.mark.parametrize(
    ("names", "regexes", "resolved", "expected"),
    [
        ([{"t"}, {"t"}], ["", ""], {}, True),
        ([{"t"}, {"t", "u"}], ["", ""], {}, False),
        ([set(), set()], ["r", "r"], {"r": {"t"}}, True),
        ([set(), set()], ["r", "s"], {"r": {"t"}, "s": {"t"}}, False),
        ([{"t"}, set()], ["r", "r"], {"r": {"u"}}, False),
        ([set(), set()], ["r", ""], {"r": {"t"}}, False),
    ],
)
def test_subscriptions_are_homogeneous_with_equal_names_or_one_regex(
    names: list[set[str]], regexes: list[str], resolved: dict[str, set[str]], expected: bool
) -> None:
    group = ConsumerGroup("g")
    for number, (topics, regex) in enumerate(zip(names, regexes, strict=True)):
        group.update_member(
            ConsumerGroupMember(
                member_id=str(number),
                subscribed_topic_names=frozenset(topics),
                subscribed_topic_regex=regex,
            )
        )
    for regex, matched in resolved.items():
        group.set_regex(regex, ResolvedRegex(topics=frozenset(matched)))
    assert group.is_homogeneous is expected


def test_removing_a_member_keeps_partitions_that_another_now_owns(group: ConsumerGroup) -> None:
    group.update_member(ConsumerGroupMember(member_id="c", member_epoch=6, assigned={T: {0: 6}}))
    group.remove_member("a")
    assert group.partition_epoch(T, 0) == 6
    assert group.partition_epoch(T, 1) == -1


def test_an_instance_id_stays_with_its_new_member_when_the_old_one_is_removed() -> None:
    group = ConsumerGroup("g")
    for member_id in ("old", "new"):
        group.update_member(ConsumerGroupMember(member_id=member_id, instance_id="i"))
    group.remove_member("old")
    assert group.static_members == {"i": "new"}
