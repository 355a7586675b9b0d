"""Committed offsets: commit, fetch, deletion, transactions and expiration."""

from collections.abc import Iterable
from typing import Any

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.base.uuids import NULL_UUID
from barnabas.coordinator.model.config import GroupConfig
from barnabas.coordinator.model.group import GroupType
from barnabas.coordinator.offsets.cleanup import (
    EXPIRE_MORE,
    TOMBSTONES_MAX,
    drop_offsets_of_deleted_topics,
    expire_offsets,
    schedule_drop,
)
from barnabas.coordinator.offsets.commits import commit_offsets, commit_transactional_offsets, delete_offsets
from barnabas.coordinator.offsets.committed import CommittedOffset, PendingOffsets
from barnabas.coordinator.offsets.fetches import ResponseBudget, fetch_offsets
from barnabas.coordinator.runtime.appender import TransactionEnd
from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Outcome
from barnabas.protocol import messages
from tests.support.coordinator_setup import Groups, Replies

G = "group"
T = "topic"
T_ID = bytes(range(16))
OTHER_ID = bytes(range(1, 17))
DAY_MS = 24 * 60 * 60 * 1000
CHECK_MS = 600_000


def commit_request(offsets: dict[int, int], topic: str = T, topic_id: bytes = T_ID, **more: Any) -> Any:
    metadata = more.pop("metadata", "")
    partitions = [
        messages.OffsetCommitRequestOffsetCommitRequestPartition(
            partition_index=number, committed_offset=offset, committed_metadata=metadata
        )
        for number, offset in offsets.items()
    ]
    asked = messages.OffsetCommitRequestOffsetCommitRequestTopic(
        name=topic, topic_id=topic_id, partitions=partitions
    )
    return messages.OffsetCommitRequest(group_id=more.pop("group_id", G), topics=[asked], **more)


def commit(groups: Groups, offsets: dict[int, int], version: int = 9, **more: Any) -> Replies:
    request = commit_request(offsets, **more)
    return groups.write(
        request.group_id, lambda shard, now_ms: commit_offsets(shard.offsets, request, version, now_ms)
    )


def txn_commit(
    groups: Groups, offset: int, *, producer_id: int = 7, version: int = 5, **more: Any
) -> Replies:
    partition = messages.TxnOffsetCommitRequestTxnOffsetCommitRequestPartition(
        partition_index=0, committed_offset=offset, committed_metadata=""
    )
    topic = messages.TxnOffsetCommitRequestTxnOffsetCommitRequestTopic(name=T, partitions=[partition])
    topic.topic_id = more.pop("topic_id", NULL_UUID)
    request = messages.TxnOffsetCommitRequest(
        transactional_id="x", group_id=G, producer_id=producer_id, producer_epoch=0, topics=[topic], **more
    )
    return groups.write(
        G, lambda shard, now_ms: commit_transactional_offsets(shard.offsets, request, version, now_ms)
    )


def end(groups: Groups, producer_id: int = 7, *, committed: bool = True) -> None:
    runtime = groups.coordinator.runtime
    told: list[Any] = []
    ending = TransactionEnd(
        producer_id=producer_id, producer_epoch=0, coordinator_epoch=0, committed=committed
    )
    groups.coordinator.end_transaction(runtime.partition_of(G), ending, told.append)
    assert told == [None]


def fetched(
    groups: Groups,
    partitions: Iterable[int] | None = None,
    *,
    topic_id: bytes = NULL_UUID,
    stable: bool = False,
    group_id: str = G,
) -> dict[int, int | str]:
    """Partition -> offset, or the error's name."""
    topics = None
    if partitions is not None:
        topics = [
            messages.OffsetFetchRequestOffsetFetchRequestTopics(
                name=T, topic_id=topic_id, partition_indexes=list(partitions)
            )
        ]
    request = messages.OffsetFetchRequestOffsetFetchRequestGroup(group_id=group_id, topics=topics)
    answer = groups.read(
        group_id,
        lambda shard, now_ms: fetch_offsets(
            shard.offsets, request, require_stable=stable, room=ResponseBudget()
        ),
    ).reply
    return {
        one.partition_index: ErrorCode(one.error_code).name if one.error_code else one.committed_offset
        for topic in answer.topics
        for one in topic.partitions
    }


def codes(answers: Replies) -> list[int]:
    return [one.error_code for topic in answers.reply.topics for one in topic.partitions]


# Committing


def test_committed_offsets_can_be_fetched_and_survive_a_restart() -> None:
    groups = Groups()
    assert codes(commit(groups, {0: 5, 1: 6})) == [0, 0]
    commit(groups, {1: 7})
    assert fetched(groups) == {0: 5, 1: 7}
    groups.restart()
    assert fetched(groups) == {0: 5, 1: 7}


def test_a_commit_without_membership_creates_an_empty_classic_group() -> None:
    groups = Groups()
    commit(groups, {0: 5})
    group = groups.shard(G).groups[G]
    assert (group.type.name, group.state_name, group.protocol_type) == ("CLASSIC", "Empty", "")


@pytest.mark.parametrize(("version", "error"), [(8, "ILLEGAL_GENERATION"), (9, "GROUP_ID_NOT_FOUND")])
def test_a_member_cannot_commit_to_a_missing_group(version: int, error: str) -> None:
    groups = Groups()
    answers = commit(groups, {0: 5}, version, generation_id_or_member_epoch=1, member_id="m")
    assert answers.error == error
    assert G not in groups.shard(G).groups


def test_a_member_that_is_unknown_may_not_commit() -> None:
    groups = Groups()
    commit(groups, {0: 5})
    assert commit(groups, {0: 6}, generation_id_or_member_epoch=1, member_id="m").error == "UNKNOWN_MEMBER_ID"
    assert fetched(groups) == {0: 5}


def test_commit_metadata_above_the_limit_gets_offset_metadata_too_large() -> None:
    groups = Groups(GroupConfig(offset_metadata_max_bytes=4))
    assert codes(commit(groups, {0: 1}, metadata="12345")) == [ErrorCode.OFFSET_METADATA_TOO_LARGE]
    assert fetched(groups) == {}
    assert codes(commit(groups, {0: 1}, metadata="1234")) == [0]


def test_commit_metadata_above_the_limit_fails_only_its_own_partition() -> None:
    groups = Groups(GroupConfig(offset_metadata_max_bytes=4))
    request = commit_request({0: 5, 1: 6, 2: 7}, metadata="1234")
    request.topics[0].partitions[1].committed_metadata = "12345"
    replies = groups.write(G, lambda shard, now_ms: commit_offsets(shard.offsets, request, 9, now_ms))
    assert codes(replies) == [0, ErrorCode.OFFSET_METADATA_TOO_LARGE, 0]
    assert fetched(groups) == {0: 5, 2: 7}


def test_the_limit_of_metadata_counts_utf_16_units() -> None:
    groups = Groups(GroupConfig(offset_metadata_max_bytes=4))
    assert codes(commit(groups, {0: 1}, metadata="\N{PILE OF POO}" * 2)) == [0]
    assert codes(commit(groups, {0: 1}, metadata="\N{PILE OF POO}" * 3)) == [
        ErrorCode.OFFSET_METADATA_TOO_LARGE
    ]


def test_null_commit_metadata_is_stored_as_an_empty_string() -> None:
    groups = Groups()
    commit(groups, {0: 1}, metadata=None)
    assert groups.shard(G).offsets.committed.get(G, T, 0).metadata == ""  # type: ignore[union-attr]


def test_an_offset_commit_record_has_the_offset_metadata_timestamp_and_topic_id() -> None:
    groups = Groups()
    commit(groups, {0: 1})
    outcome = commit_offsets(groups.shard(G).offsets, commit_request({3: 7}, metadata="m"), 9, 1234)
    key = messages.OffsetCommitKey(group=G, topic=T, partition=3)
    value = messages.OffsetCommitValue(offset=7, metadata="m", commit_timestamp=1234, topic_id=T_ID)
    assert outcome.records == [CoordinatorRecord(key, value, 4)]


def test_the_memory_charged_for_offsets_is_the_same_after_a_restart() -> None:
    groups = Groups()
    for producer_id, metadata in enumerate(["", "", "a", "b", "c" * 100, "d" * 100]):
        commit(groups, {0: 1, 1: 1}, topic_id=NULL_UUID, metadata=metadata)
        txn_commit(groups, 2, producer_id=producer_id)
        live = groups.coordinator.runtime.state_limit.used_bytes
        groups.restart()
        groups.shard(G)
        assert groups.coordinator.runtime.state_limit.used_bytes == live > 0


def test_a_committed_offset_keeps_its_topic_id_across_a_restart() -> None:
    groups = Groups()
    commit(groups, {0: 1})
    groups.restart()
    assert groups.shard(G).offsets.committed.get(G, T, 0).topic_id == T_ID  # type: ignore[union-attr]


# Reading


def test_a_partition_without_a_commit_has_offset_minus_one() -> None:
    groups = Groups()
    assert fetched(groups, [0, 9]) == {0: -1, 9: -1}
    assert fetched(groups) == {}
    commit(groups, {0: 1})
    assert fetched(groups, [0, 9]) == {0: 1, 9: -1}


def test_an_offset_with_another_topic_id_is_hidden() -> None:
    groups = Groups()
    commit(groups, {0: 1})
    assert fetched(groups, [0], topic_id=OTHER_ID) == {0: -1}
    assert fetched(groups, [0], topic_id=T_ID) == {0: 1}
    commit(groups, {0: 2}, topic_id=NULL_UUID)
    assert fetched(groups, [0], topic_id=OTHER_ID) == {0: 2}, "nobody knows of which topic"


def test_offset_fetches_fail_once_their_shared_response_size_limit_is_exceeded() -> None:
    groups = Groups()
    commit(groups, {0: 1, 1: 1})
    everything = messages.OffsetFetchRequestOffsetFetchRequestGroup(group_id=G, topics=None)
    room = ResponseBudget(500)

    def ask() -> Replies:
        return groups.read(
            G, lambda shard, _: fetch_offsets(shard.offsets, everything, require_stable=False, room=room)
        )

    assert len(ask().reply.topics[0].partitions) == 2
    assert len(ask().reply.topics[0].partitions) == 2
    assert ask().error == "INVALID_REQUEST"


def test_a_repeated_partitions_metadata_counts_each_time_towards_the_response_size_limit() -> None:
    groups = Groups()
    commit(groups, {0: 1}, metadata="m" * 1000)
    topic = messages.OffsetFetchRequestOffsetFetchRequestTopics(name=T, partition_indexes=[0] * 6)
    request = messages.OffsetFetchRequestOffsetFetchRequestGroup(group_id=G, topics=[topic])
    asked = groups.read(
        G,
        lambda shard, _: fetch_offsets(
            shard.offsets, request, require_stable=False, room=ResponseBudget(6_000)
        ),
    )
    assert asked.error == "INVALID_REQUEST"


# Deleting


def delete(groups: Groups, *numbers: int) -> Replies:
    partitions = [
        messages.OffsetDeleteRequestOffsetDeleteRequestPartition(partition_index=number) for number in numbers
    ]
    topic = messages.OffsetDeleteRequestOffsetDeleteRequestTopic(name=T, partitions=partitions)
    request = messages.OffsetDeleteRequest(group_id=G, topics=[topic])
    return groups.write(G, lambda shard, now_ms: delete_offsets(shard.offsets, request))


def test_deleted_offsets_stay_deleted_after_a_restart() -> None:
    groups = Groups()
    commit(groups, {0: 1, 1: 2})
    assert codes(delete(groups, 0, 5)) == [0, 0]
    assert fetched(groups) == {1: 2}
    groups.restart()
    assert fetched(groups) == {1: 2}


def test_offset_delete_on_a_missing_group_gets_group_id_not_found() -> None:
    assert delete(Groups(), 0).error == "GROUP_ID_NOT_FOUND"


def test_offset_delete_also_drops_pending_transactional_offsets() -> None:
    groups = Groups()
    txn_commit(groups, 5)
    delete(groups, 0)
    end(groups)
    assert fetched(groups) == {}


# Transactions


def test_transactional_offsets_take_effect_on_commit() -> None:
    groups = Groups()
    commit(groups, {0: 1})
    txn_commit(groups, 5)
    assert fetched(groups) == {0: 1}
    assert fetched(groups, stable=True) == {0: "UNSTABLE_OFFSET_COMMIT"}
    assert fetched(groups, [0, 1], stable=True) == {0: "UNSTABLE_OFFSET_COMMIT", 1: -1}
    end(groups)
    assert fetched(groups, stable=True) == {0: 5}
    groups.restart()
    assert fetched(groups, stable=True) == {0: 5}


def test_an_aborted_transactions_offsets_are_dropped() -> None:
    groups = Groups()
    commit(groups, {0: 1})
    txn_commit(groups, 5)
    end(groups, committed=False)
    assert fetched(groups, stable=True) == {0: 1}


def test_pending_offsets_stay_unstable_after_a_restart() -> None:
    groups = Groups()
    txn_commit(groups, 5)
    groups.restart()
    assert fetched(groups, [0], stable=True) == {0: "UNSTABLE_OFFSET_COMMIT"}
    assert fetched(groups, [0]) == {0: -1}


def test_a_later_plain_commit_wins_over_an_earlier_transactional_one() -> None:
    groups = Groups()
    txn_commit(groups, 5)
    commit(groups, {0: 9})
    end(groups)
    assert fetched(groups) == {0: 9}


def test_a_partition_is_unstable_until_all_its_transactions_end() -> None:
    groups = Groups()
    txn_commit(groups, 5, producer_id=1)
    txn_commit(groups, 6, producer_id=2)
    end(groups, 1)
    assert fetched(groups, [0], stable=True) == {0: "UNSTABLE_OFFSET_COMMIT"}
    end(groups, 2)
    assert fetched(groups, stable=True) == {0: 6}


@pytest.mark.parametrize(("version", "error"), [(5, "ILLEGAL_GENERATION"), (6, "GROUP_ID_NOT_FOUND")])
def test_a_members_transactional_commit_to_a_missing_group_is_rejected(version: int, error: str) -> None:
    answers = txn_commit(Groups(), 1, version=version, generation_id_or_member_epoch=3, member_id="m")
    assert answers.error == error


def test_dropping_or_taking_pending_offsets_removes_their_group_entry() -> None:
    pending = PendingOffsets()
    offset = CommittedOffset(messages.OffsetCommitValue(offset=1, metadata="", commit_timestamp=1), 0)
    for producer_id in (1, 2):
        pending.add(producer_id, G, T, 0, offset)
    pending.drop(G, T, 0)
    assert not pending.has_group(G)
    assert list(pending.take(1)) == []
    pending.add(1, G, T, 0, offset)
    assert [one[:3] for one in pending.take(1)] == [(G, T, 0)]
    assert not pending.has_group(G)
    assert list(pending.take(99)) == []


# Expiry


def pass_days(groups: Groups, days: float) -> None:
    """Advance the clock in steps, so that the expiration checks run."""
    left_ms = int(days * DAY_MS)
    while left_ms > 0:
        groups.broker.pass_ms(min(left_ms, CHECK_MS * 100))
        left_ms -= CHECK_MS * 100


def test_a_simple_groups_offsets_expire_by_commit_time_and_then_the_group_is_deleted() -> None:
    groups = Groups()
    commit(groups, {0: 1})
    pass_days(groups, 5)
    commit(groups, {1: 2})
    pass_days(groups, 1.9)
    assert fetched(groups) == {0: 1, 1: 2}
    pass_days(groups, 1)
    assert fetched(groups) == {1: 2}
    assert G in groups.shard(G).groups
    pass_days(groups, 5)
    assert fetched(groups) == {}
    assert G not in groups.shard(G).groups
    groups.restart()
    assert G not in groups.shard(G).groups
    assert fetched(groups) == {}


def test_client_specified_retention_counts_from_the_commit() -> None:
    groups = Groups()
    commit(groups, {0: 1}, 2, retention_time_ms=DAY_MS)
    commit(groups, {1: 1})
    groups.restart()
    pass_days(groups, 0.9)
    assert fetched(groups) == {0: 1, 1: 1}
    pass_days(groups, 0.8)
    assert fetched(groups) == {1: 1}


def test_the_maximum_retention_time_does_not_overflow() -> None:
    groups = Groups()
    commit(groups, {0: 1}, 2, retention_time_ms=2**63 - 1)
    groups.restart()
    pass_days(groups, 1000)
    assert fetched(groups) == {0: 1}


def test_an_offset_with_an_open_transaction_does_not_expire() -> None:
    groups = Groups()
    commit(groups, {0: 1})
    txn_commit(groups, 5)
    pass_days(groups, 8)
    assert fetched(groups) == {0: 1}


def test_a_group_whose_only_offset_is_in_an_open_transaction_does_not_expire() -> None:
    groups = Groups()
    txn_commit(groups, 5)
    pass_days(groups, 1)
    assert G in groups.shard(G).groups
    end(groups)
    groups.restart()
    assert fetched(groups, stable=True) == {0: 5}


def test_offset_expiration_resumes_after_a_restart() -> None:
    groups = Groups()
    commit(groups, {0: 1})
    groups.restart()
    groups.shard(G)
    pass_days(groups, 8)
    assert fetched(groups) == {}


def test_offsets_of_subscribed_topics_do_not_expire() -> None:
    groups = Groups()
    commit(groups, {0: 1})
    shard = groups.shard(G)

    class Reading:
        type = GroupType.CONSUMER
        group_id = G
        is_empty = False

        def is_subscribed_to(self, topic: str) -> bool:
            return topic == T

        def offsets_expire_since_ms(self, commit_ms: int) -> int:
            return commit_ms

    reading: Any = Reading()
    shard.groups[G] = reading
    value = messages.OffsetCommitValue(offset=1, metadata="", commit_timestamp=1)
    shard.offsets.committed.put(G, "other", 0, CommittedOffset(value, 0))
    pass_days(groups, 8)
    assert list(shard.offsets.committed.by_group[G]) == [T]


def test_expired_offsets_are_deleted_in_chunks() -> None:
    groups = Groups()
    for start in range(0, 5_000, 500):
        commit(groups, dict.fromkeys(range(start, start + 500), 1))
    offsets = groups.shard(G).offsets
    later_ms = groups.broker.clock.wall_ms() + 8 * DAY_MS
    for count, is_last in ((TOMBSTONES_MAX, False), (TOMBSTONES_MAX, False), (1_001, True)):
        assert G in offsets.groups
        offsets.context.timers.cancel(EXPIRE_MORE)
        records = expire_offsets(offsets, later_ms).records
        assert len(records) == count
        assert offsets.context.timers.is_scheduled(EXPIRE_MORE) is not is_last
        groups.write(G, lambda shard, _, records=records: Outcome(records=records, is_atomic=False))
    assert G not in offsets.groups


def test_remaining_expired_offsets_are_deleted_without_waiting_for_the_next_check() -> None:
    groups = Groups()
    for start in range(0, 5_000, 500):
        commit(groups, dict.fromkeys(range(start, start + 500), 1))
    offsets = groups.shard(G).offsets
    groups.broker.pass_ms(8 * DAY_MS)  # in one step, so that only one periodic check runs
    assert offsets.expirations < 5_000
    for _ in range(2):
        groups.broker.pass_ms(100)
    assert offsets.expirations == 5_000
    assert G not in offsets.groups


# Deleted topics


def test_offsets_of_a_deleted_topic_are_deleted_in_chunks() -> None:
    groups = Groups()
    groups.create_topic(T, T_ID, 1)
    for start in range(0, 5_000, 500):
        commit(groups, dict.fromkeys(range(start, start + 500), 1))
    txn_commit(groups, 5)
    offsets = groups.shard(G).offsets
    groups.replay(messages.RemoveTopicRecord(topic_id=T_ID))
    left = [5_000]
    while left[-1]:
        groups.broker.pass_ms(1)
        left.append(sum(len(topics.get(T, ())) for topics in offsets.committed.by_group.values()))
        assert left[-2] - left[-1] <= TOMBSTONES_MAX
        assert len(left) < 1_000
    groups.broker.pass_ms(100)
    assert not offsets.pending.has_group(G)
    assert offsets.deleted_topic_ids == {}


def test_a_later_chunk_of_a_deleted_topics_offsets_keeps_a_pending_one_of_its_successor() -> None:
    groups = Groups()
    groups.create_topic(T, T_ID, 1)
    for start in reversed(range(0, 3_000, 500)):
        commit(groups, dict.fromkeys(range(start, start + 500), 1))
    groups.replay(messages.RemoveTopicRecord(topic_id=T_ID))
    groups.broker.pass_ms(1)
    groups.create_topic(T, OTHER_ID, 1)
    txn_commit(groups, 5, topic_id=OTHER_ID)
    groups.broker.pass_ms(100)
    end(groups)
    groups.broker.pass_ms(2_000)
    assert fetched(groups) == {0: 5}
    assert groups.shard(G).offsets.deleted_topic_ids == {}


def test_tombstones_of_deleted_topics_do_not_depend_on_the_hash_seed() -> None:
    groups = Groups()
    topic_ids = {f"t{number}": bytes([number + 1]) * 16 for number in range(10)}
    for name, topic_id in topic_ids.items():
        commit(groups, {0: 1}, topic=name, topic_id=topic_id)
    offsets = groups.shard(G).offsets
    schedule_drop(offsets, topic_ids)
    assert [record.key.topic for record in drop_offsets_of_deleted_topics(offsets).records] == list(topic_ids)


def test_deleting_a_topic_deletes_its_offsets() -> None:
    groups = Groups()
    groups.create_topic(T, T_ID, 2)
    commit(groups, {0: 1})
    commit(groups, {0: 2}, topic="kept", topic_id=OTHER_ID)
    txn_commit(groups, 5)
    groups.replay(messages.RemoveTopicRecord(topic_id=T_ID))
    groups.broker.pass_ms(1)
    assert list(groups.shard(G).offsets.committed.by_group[G]) == ["kept"]
    assert not groups.shard(G).offsets.pending.has_group(G)
    assert groups.shard(G).offsets.deleted_topic_ids == {}
    groups.restart()
    assert list(groups.shard(G).offsets.committed.by_group[G]) == ["kept"]


def test_deleting_a_topic_keeps_offsets_with_the_same_name_and_another_topic_id() -> None:
    groups = Groups()
    groups.create_topic(T, T_ID, 2)
    commit(groups, {0: 1}, topic_id=OTHER_ID)
    groups.replay(messages.RemoveTopicRecord(topic_id=T_ID))
    groups.broker.pass_ms(1)
    assert fetched(groups) == {0: 1}


def test_a_groups_tombstones_delete_its_committed_and_pending_offsets() -> None:
    groups = Groups()
    commit(groups, {0: 1, 1: 2})
    txn_commit(groups, 5)
    offsets = groups.shard(G).offsets
    records = offsets.tombstones(G)
    keys: list[Any] = [record.key for record in records]
    assert sorted((key.topic, key.partition) for key in keys) == [(T, 0), (T, 1)]
    groups.write(G, lambda shard, now_ms: Outcome(records=records))
    assert G not in offsets.committed.by_group
    assert not offsets.pending.has_group(G)
