"""The extension's lookup reads headers a window at a time, and finds each batch wherever that window ends."""

import pytest

from barnabas.protocol.lost_offsets import empty_batch
from barnabas.protocol.record_batch import HEADER_BYTES
from tests.fast_path.stage import running
from tests.fast_path.steady import Steady
from tests.support.compaction_setup import end_marker, key_batch

WINDOW_BYTES = 4096
"""As in native/lookup.c."""


@pytest.mark.extended
def test_a_fetch_finds_empty_control_and_oversized_batches_across_the_end_of_a_window(tmp_path):
    with running(tmp_path, settings=[f"log.index.interval.bytes={1 << 20}"]) as broker:
        steady, stored = Steady(broker), {}
        log = steady.partition.log
        for inside in range(3 * HEADER_BYTES):
            log.roll()
            start = log.log_end_offset
            batches = [
                empty_batch(start, start, 0, padding=WINDOW_BYTES - HEADER_BYTES - inside),
                empty_batch(start + 1, start + 1, 0),
                end_marker(start + 2, 7, commit=True),
                key_batch(start + 3, ("key", "v" * WINDOW_BYTES)),
                empty_batch(start + 4, start + 4, 0),
            ]
            log.append_as_follower(b"".join(batches))
            stored |= {start + number: b"".join(batches[number:]) for number in range(len(batches))}
        log.roll()
        for segment in list(log.segments)[:-1]:
            segment.drop_indexes()  # and the positions of recent batches, which would spare the lookup
        for _ in range(3):
            steady.produce()
        for _ in range(2):
            fast_before = broker.paths("Fetch").get("", 0)
            for offset, content in stored.items():
                assert steady.fetch(offset).records == content, offset
        assert broker.paths("Fetch")[""] - fast_before == len(stored)
