"""Loads of logs with an uncompacted start and a compacted rest, for every kind of group.

While tombstones are kept, the load must equal that of the full log. Once they are removed, deleted state can
return. It must then neither displace any live state nor conflict with it.
"""

from collections import Counter

import pytest

from barnabas.coordinator.consumer import records as consumer_records
from barnabas.coordinator.model.group import GroupType
from barnabas.coordinator.runtime.outcome import CoordinatorRecord
from barnabas.coordinator.share import records as share_records
from tests.simulation.group_history import GROUP, TOPICS, Entry, GroupHistory, compacted
from tests.support.efforts import seeds

PHASES = 6
LOGS_PER_HISTORY = 25


def stored_state(shard):
    """Return what records have set, as a flat mapping. Anything that is at its default is left out."""
    state = {
        ("offset", topic, partition): offset.committed_offset
        for _, topic, partition, offset in shard.offsets.committed
    }
    for topic, partition in shard.offsets.pending.partitions(GROUP):
        for offset in shard.offsets.pending.get(GROUP, topic, partition):
            state["pending", offset.record_offset] = offset.committed_offset
    if group := shard.groups.get(GROUP):
        state |= group_state(group)
    return state


def group_state(group):
    if group.type is GroupType.CLASSIC:
        if not group.protocol_type:
            return {}  # only offsets imply such a group, and compaction may have removed the last one
        members = {
            member_id: (member.group_instance_id, member.assignment)
            for member_id, member in group.members.items()
        }
        return {"classic": (group.generation_id, group.leader_id, members)}
    state = {"type": group.type}
    state |= {("member", member_id): member for member_id, member in group.members.items()}
    state |= {("target", member_id): target for member_id, target in group.targets.items()}
    if group.type is GroupType.SHARE:
        epoch, assigned_at_ms = group.epoch, group.assigned_ms
        state |= {("initialized", topic_id): numbers for topic_id, numbers in group.initialized.items()}
    else:
        epoch, assigned_at_ms = group.group_epoch, group.assigned_at_ms
        state |= {("static", instance_id): name for instance_id, name in group.static_members.items()}
    if (epoch, group.metadata_hash) != (1, 0):
        state["epoch"] = epoch, group.metadata_hash
    if (group.assignment_epoch, assigned_at_ms) != (1, 0):
        state["assignment epoch"] = group.assignment_epoch, assigned_at_ms
    if group.type is GroupType.CONSUMER:
        state |= {("regex", regex): resolved for regex, resolved in group.resolved_regexes.items()}
    if group.type is GroupType.STREAMS:
        state["topology"] = group.topology.epoch, group.topology.subtopologies
    return state


def check_consistent(history, shard):
    group = shard.groups.get(GROUP)
    if group is None or group.type is GroupType.CLASSIC:
        return  # one record holds a whole classic group
    assert group.targets.keys() <= group.members.keys()
    if group.type is GroupType.SHARE:
        assert group.assignment_epoch <= group.epoch
        return
    assert group.assignment_epoch <= group.group_epoch
    static = [(one.instance_id, one.member_id) for one in group.members.values() if one.instance_id]
    assert sorted(group.static_members.items()) == sorted(static)
    if group.type is GroupType.CONSUMER:
        check_consumer_group(history, group)
    else:
        check_streams_group(group)


def partitions_of(*assignments):
    return [(topic_id, number) for one in assignments for topic_id in one for number in one[topic_id]]


def counts_of(index):
    return Counter({name: index.get(name) for name in index})


def check_consumer_group(history, group):
    members = group.members.values()
    for name, count in TOPICS.items():
        for partition in ((history.host.topic_id(name), number) for number in range(count)):
            epochs = [
                member.member_epoch
                for member in members
                if partition in partitions_of(member.assigned, member.pending_revocation)
            ]
            assert (epochs or [-1]) == [group.partition_epoch(*partition)], f"the owners of {partition}"
    targeted = partitions_of(*group.targets.values())
    assert len(targeted) == len(set(targeted)), "a partition is in two targets"
    names = Counter(name for member in members for name in member.subscribed_topic_names)
    regexes = Counter(member.subscribed_topic_regex for member in members if member.subscribed_topic_regex)
    matched = Counter(name for resolved in group.resolved_regexes.values() for name in resolved.topics)
    classic = [member.classic for member in members if member.classic]
    assert counts_of(group.subscriptions.by_name) == names
    assert counts_of(group.subscriptions.regexes) == regexes
    assert counts_of(group.subscriptions.by_regex) == matched
    assert counts_of(group.classic_protocols) == Counter(p.name for one in classic for p in one.protocols)
    assert group.classic_member_count == len(classic)


def check_streams_group(group):
    held = [
        (task, role, member.process_id)
        for member in group.members.values()
        for role in range(3)
        for task in member.assigned[role] | member.pending_revocation[role]
    ]
    active = [task for task, role, _ in held if role == 0]
    assert len(active) == len(set(active)), "an active task has two owners"
    assert sorted(held) == sorted((task, *one) for task, holders in group.holders.items() for one in holders)


def loads(seed, *, keeps_tombstones):
    """Yield the stored state after the load of a full log, and after that of the same log once compacted."""
    history = GroupHistory(seed)
    history.write(PHASES)
    choose = history.random.choice
    for _ in range(LOGS_PER_HISTORY):
        size = choose(history.boundaries)
        end = max(choose([offset for offset in history.stable_offsets if offset <= size]) for _ in range(4))
        start = choose([offset for offset in history.boundaries if offset <= end])
        horizon = 0 if keeps_tombstones else choose([end, choose(history.boundaries)])
        log = history.log[:size]
        if history.random.random() < 0.3:  # the start was compacted before, as in a log of any age
            older_end = choose([offset for offset in history.stable_offsets if offset <= start])
            mixed = (
                compacted(log[:older_end], 0, older_end, 0) + compacted(log, start, end, horizon)[older_end:]
            )
        else:
            mixed = compacted(log, start, end, horizon)
        shard = history.load(mixed)
        check_consistent(history, shard)
        yield stored_state(history.load(log)), stored_state(shard)


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("seed", seeds(20, 300, 3000))
def test_with_its_tombstones_a_compacted_log_loads_as_the_full_log(seed):
    for full, loaded in loads(seed, keeps_tombstones=True):
        assert loaded == full


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("seed", seeds(20, 300, 3000))
def test_without_its_tombstones_a_compacted_log_loads_all_live_state(seed):
    for full, loaded in loads(seed, keeps_tombstones=False):
        assert {name: loaded.get(name) for name in full} == full


@pytest.mark.parametrize(
    ("epoch_record", "target_epoch_record"),
    [
        (consumer_records.group_epoch_record, consumer_records.target_epoch_record),
        (share_records.epoch_record, share_records.target_epoch_record),
    ],
    ids=["consumer", "share"],
)
@pytest.mark.parametrize(("keeps_tombstone", "new_epoch"), [(True, 2), (True, 60), (False, 2)])
def test_a_new_group_does_not_inherit_the_assignment_epoch_of_a_deleted_one(
    epoch_record, target_epoch_record, keeps_tombstone, new_epoch
):
    assigned = target_epoch_record(GROUP, 50, 1000)
    tombstones = [CoordinatorRecord(assigned.key, None)] if keeps_tombstone else []
    records = epoch_record(GROUP, 50, 0), assigned, *tombstones, epoch_record(GROUP, new_epoch, 0)
    shard = GroupHistory(0).load([Entry(offset, b"", record) for offset, record in enumerate(records)])
    assert shard.groups[GROUP].assignment_epoch == 1


@pytest.mark.extended
def test_the_histories_have_a_value_and_a_tombstone_of_every_record_type():
    seen = set()
    for seed in range(20):
        history = GroupHistory(seed)
        history.write(PHASES)
        seen |= {(entry.record.key.api_key, entry.is_tombstone) for entry in history.log if entry.record}
    types = 1, 2, 3, 5, 6, 7, 8, *range(10, 18), *range(19, 24)
    assert seen >= {(record_type, is_tombstone) for record_type in types for is_tombstone in (False, True)}
