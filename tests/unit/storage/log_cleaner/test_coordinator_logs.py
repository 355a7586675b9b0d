"""The cleaner keeps the coordinators' logs in proportion to their live state, at a bounded cost."""

import pytest

from harness.batches import build_batch
from tests.support.cleaner_setup import BACKOFF_MS, CleanerHarness

OFFSETS, TRANSACTIONS = "__consumer_offsets", "__transaction_state"
VALUE = bytes(20_000)
DAY_MS = 86_400_000


class Aged(CleanerHarness):
    """One log with the default segment size, written before the cleaner starts."""

    def __init__(self, keys, topic=OFFSETS, **config):
        super().__init__()
        self.subject = self.log(topic, segment_bytes=100 << 20, **config)
        self.write(keys)
        self.start()
        self.work()

    def write(self, keys, value=VALUE):
        for key in keys:
            batch = build_batch([value], key=b"%d" % key, timestamp=self.clock.wall_ms())
            self.subject.append([batch], leader_epoch=0)

    def scan(self, after_ms=0):
        self.clock.advance_ms(after_ms)
        self.sleep(BACKOFF_MS)
        self.work()

    @property
    def values(self):
        return self.subject.size // len(VALUE)


@pytest.mark.parametrize(("topic", "values"), [(OFFSETS, 2), (TRANSACTIONS, 2), ("users", 40)])
def test_only_a_coordinators_active_segment_is_compacted_without_a_write(topic, values):
    assert Aged([0, 1] * 20, topic).values == values


def test_a_small_log_is_left_alone():
    aged = Aged([0] * 10)
    aged.scan(DAY_MS)
    assert (len(aged.subject.segments), aged.tasks) == (1, [])


def test_large_state_bounds_both_the_log_and_the_cleaners_work():
    aged = Aged(range(40))
    for _ in range(20):
        aged.write(range(10))
        aged.scan()
        assert 40 <= aged.values <= 80
    assert sum(task.size_bytes for task in aged.tasks) <= 2 * 240 * len(VALUE)


def test_a_busy_log_is_rolled_once_per_backoff():
    aged = Aged([0] * 20)
    aged.write([0] * 20)
    aged.start()
    assert len(aged.tasks) == 1
    aged.scan()
    assert aged.values == 1


def test_a_batch_may_be_larger_than_the_size_that_rolls():
    aged = Aged([0] * 20)
    aged.write([0], VALUE * 50)
    aged.scan()
    assert aged.values == 50


def test_deleted_state_and_then_its_tombstones_go_without_further_writes():
    long_keys = [10**3000 + number for number in range(100)]
    aged = Aged(long_keys)
    aged.write(long_keys, None)
    aged.scan(DAY_MS)
    assert 300_000 < aged.subject.size < 320_000
    aged.scan(DAY_MS)
    assert aged.subject.size < 100
    assert len(aged.tasks) == 3


def test_the_minimum_compaction_lag_is_kept():
    aged = Aged([0] * 20, min_compaction_lag_ms=3_600_000)
    assert aged.values == 20
    aged.scan(3_600_000)
    assert aged.values == 1


def test_a_raised_dirty_ratio_is_kept():
    aged = Aged(range(15), min_cleanable_dirty_ratio=0.75)
    aged.write([0] * 20)
    aged.scan(DAY_MS)
    assert aged.values == 35
    aged.write([0] * 40)
    aged.scan()
    assert aged.values == 15
