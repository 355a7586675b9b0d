"""The share coordinator's shard: whom it refuses, and how it divides state into records."""

from unittest.mock import Mock

import pytest

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.share.state import StateConfig, StateShard
from barnabas.coordinator.share.state_batches import as_entries
from barnabas.protocol import messages as m

TOPIC_ID = b"t" * 16
KEY = "g", TOPIC_ID, 0
ACKNOWLEDGED = 1, 2
"""A delivery count and state."""


class Shard(StateShard):
    """Has the state of KEY, and replays the records of an outcome as the runtime would."""

    def __init__(self, updates_per_snapshot=500, bytes_max=2**20):
        config = StateConfig(
            updates_per_snapshot=updates_per_snapshot, cold_snapshot_interval_ms=1, prune_interval_ms=1
        )
        image = Mock(topics_by_id={TOPIC_ID: Mock(partitions={0, 1})})
        self.log, self.timers = [], Mock()
        super().__init__(config, image, self.timers, Mock(), bytes_max=lambda: bytes_max)
        self.apply(self.initialize(KEY, Mock(state_epoch=0, start_offset=0), 0))

    def apply(self, outcome):
        for record in outcome.records:
            self.replay(record, len(self.log), -1)
            self.log.append(record)
        return outcome

    def acknowledge(self, *offsets, key=KEY, leader_epoch=0):
        batches = [(offset, offset, ACKNOWLEDGED) for offset in offsets]
        request = m.WriteShareGroupStateRequestPartitionData(
            leader_epoch=leader_epoch,
            start_offset=0,
            state_batches=as_entries(batches, m.WriteShareGroupStateRequestStateBatch),
        )
        return self.apply(self.write(key, request, 0))


@pytest.mark.parametrize(
    ("key", "code"), [(KEY, ErrorCode.FENCED_LEADER_EPOCH), (("g", TOPIC_ID, 1), ErrorCode.INVALID_REQUEST)]
)
def test_an_earlier_leader_and_a_partition_without_state_get_different_errors(key, code):
    shard = Shard()
    shard.apply(shard.read(KEY, Mock(leader_epoch=5), 0))
    with pytest.raises(ApiError) as refused:
        shard.acknowledge(3, key=key, leader_epoch=4)
    assert refused.value.code is code


def test_a_write_that_needs_several_records_loses_no_acknowledgement():
    shard, offsets = Shard(bytes_max=300), range(1, 23, 2)
    assert len(shard.acknowledge(*offsets).records) > 2
    assert shard.states[KEY].batches == [(offset, offset, ACKNOWLEDGED) for offset in offsets]


def test_a_snapshot_follows_the_configured_number_of_updates():
    shard = Shard(updates_per_snapshot=2)
    for offset in range(1, 13, 2):
        shard.acknowledge(offset)
    is_snapshot = [isinstance(record.value, m.ShareSnapshotValue) for record in shard.log]
    assert is_snapshot == [True, False, False, True, False, False, True]


def test_the_snapshots_that_shorten_a_long_log_need_not_fit_in_one_batch():
    """Each of them alone may be as large as `max.message.bytes`."""
    shard = Shard()
    shard.apply(shard.initialize(("g", TOPIC_ID, 1), Mock(state_epoch=0, start_offset=0), 0))
    shard.timers.is_scheduled.return_value = False
    for _ in range(2000):
        shard.acknowledge(1)
    shard.loaded(0)

    def run_timer(name):
        return {call.args[0]: call.args[2] for call in shard.timers.schedule.call_args_list}[name](0)

    run_timer("measure")
    outcome = run_timer("shorten")
    assert (len(outcome.records), outcome.is_atomic) == (2, False)
