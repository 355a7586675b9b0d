"""Retention by size across both tiers, and the checksums of a segment's objects."""

import pytest

from barnabas.protocol.checksum import crc32c
from barnabas.storage.leader_epochs import EpochEntry
from barnabas.storage.log_config import LogConfig
from barnabas.storage.retention import RetentionRules
from barnabas.tiered.history import History
from barnabas.tiered.layout import Manifest, RemoteSegment
from barnabas.tiered.objects import PartitionObjects
from barnabas.tiered.store import CorruptObjectError, DirectoryStore

SEGMENTS = tuple(
    RemoteSegment(
        base_offset=at, end_offset=at + 10, sequence=1, nonce=0, leader_epoch=0, modified_ms=0, size=100
    )
    for at in (0, 10, 20)
)


@pytest.mark.parametrize(
    ("retention_bytes", "uncopied_bytes", "start"),
    [(-1, 0, 0), (201, 0, 0), (200, 0, 10), (200, 99, 10), (200, 100, 20), (0, 0, 30)],
)
def test_a_remote_segment_expires_if_the_rest_of_both_tiers_still_reaches_retention_bytes(
    retention_bytes, uncopied_bytes, start
):
    history = History(Manifest(segments=SEGMENTS), [EpochEntry(0, 0)], 40)
    config = LogConfig(retention_ms=-1, retention_bytes=retention_bytes)
    assert (
        history.retained_from(0, uncopied_bytes, config, RetentionRules(now_ms=0, trusts_future=False))
        == start
    )


@pytest.mark.parametrize(
    ("is_durable", "now_ms", "start"), [(True, 1100, 0), (True, 1101, 30), (False, 1100, 30), (True, 899, 30)]
)
def test_on_a_durable_broker_a_remote_segment_stays_after_its_last_write(is_durable, now_ms, start):
    backfilled = tuple(segment._replace(max_timestamp=5, modified_ms=1000) for segment in SEGMENTS)
    history = History(Manifest(segments=backfilled), [EpochEntry(0, 0)], 40)
    config = LogConfig(retention_ms=100, retention_counts_writes=is_durable)
    assert history.retained_from(0, 0, config, RetentionRules(now_ms=now_ms)) == start


def test_an_object_with_another_checksum_is_corrupt(tmp_path):
    objects = PartitionObjects(DirectoryStore(tmp_path), "p/")
    objects.put(SEGMENTS[0], "chunk", b"written")
    assert objects.get(SEGMENTS[0], "chunk", crc32c(b"written", 0)) == b"written"
    with pytest.raises(CorruptObjectError, match="checksum mismatch"):
        objects.get(SEGMENTS[0], "chunk", crc32c(b"expected", 0))


def test_a_sweep_deletes_only_segments_that_the_manifest_does_not_list(tmp_path):
    objects = PartitionObjects(DirectoryStore(tmp_path), "p/")
    for segment in SEGMENTS:
        objects.put(segment, "chunk", b"written")
    assert objects.sweep(Manifest(sequence=1, segments=SEGMENTS[1:])) == 1
    assert sorted(path.parent.name for path in tmp_path.rglob("chunk")) == [one.name for one in SEGMENTS[1:]]
