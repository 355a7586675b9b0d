"""The remote format. Every later release must read the version 1 objects in this file."""

import json
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from barnabas.base.errors import ApiError
from barnabas.config.tiered_checks import store_problem
from barnabas.protocol.checksum import crc32c
from barnabas.tiered.chunks import cut_chunk
from barnabas.tiered.layout import Chunk, Manifest, RemoteSegment, SegmentIndex, topic_prefix
from barnabas.tiered.store import CorruptObjectError
from harness.sim.disk import MemoryDisk
from tests.support.storage_setup import batch

SEGMENT = RemoteSegment(
    base_offset=10, end_offset=20, sequence=4, nonce=255, leader_epoch=1, modified_ms=900, size=500,
    max_timestamp=800, index_size=90, index_crc32c=7, snapshot_crc32c=8,
)  # fmt: skip
CHUNK = Chunk(base_offset=10, end_offset=20, size=500, crc32c=9, max_timestamp=800)
VERSION_1 = {
    Manifest(5, 2, 12, ((1, 12),), (SEGMENT,), "t"): (
        b'{"sequence":5,"leader_epoch":2,"log_start_offset":12,"epochs":[[1,12]],'
        b'"segments":[[10,20,4,255,1,900,500,800,90,7,8]],"topic":"t"}\n'
    ),
    SegmentIndex((CHUNK,), ((3, 11, 25, 26),)): b'{"chunks":[[10,20,500,9,800]],"aborted":[[3,11,25,26]]}\n',
}


def sealed(line, version=1):
    return b'{"version":%d,"crc32c":%d}\n%b' % (version, crc32c(line, 0), line)


def test_topic_prefixes_segments_and_chunks_have_their_expected_object_names():
    assert topic_prefix("a/b", bytes(range(16))) == "a_b/AAECAwQFBgcICQoLDA0ODw/"
    assert (SEGMENT.name, CHUNK.name) == (
        "00000000000000000010-4-00000000000000ff",
        "00000000000000000010.log",
    )


@pytest.mark.parametrize(("value", "line"), VERSION_1.items(), ids=["manifest", "index"])
def test_version_1_objects_round_trip_and_corruption_or_a_newer_version_is_refused(value, line):
    content = sealed(line)
    assert (value.encode(), value.decode(content, "key")) == (content, value)
    for at in range(len(content)):
        for changed in (content[:at], content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :]):
            with pytest.raises(CorruptObjectError, match=r"^key "):
                value.decode(changed, "key")
    with pytest.raises(CorruptObjectError, match="format version 2"):
        value.decode(sealed(line, 2), "key")


@pytest.mark.extended
@given(st.recursive(st.none() | st.integers() | st.floats() | st.text(max_size=2), st.lists, max_leaves=12))
def test_an_object_with_an_arbitrary_field_value_round_trips_or_is_refused_as_corrupt(field):
    for value, line in VERSION_1.items():
        for name in (body := json.loads(line)):
            with suppress(CorruptObjectError):
                decoded = value.decode(sealed(json.dumps(body | {name: field}).encode()), "key")
                assert value.decode(decoded.encode(), "key") == decoded


def test_cutting_a_chunk_refuses_a_batch_with_any_corrupt_byte_outside_the_leader_epoch():
    content, file = batch(), MemoryDisk().open("/log", create=True)
    for at in {*range(len(content))} - {12, 13, 14, 15}:  # nothing protects the leader epoch
        for mask in (1, 0x80, 0xFF):
            file.write_at(0, [content[:at], bytes([content[at] ^ mask]), content[at + 1 :]])
            with pytest.raises(ApiError):
                cut_chunk(file, 0, len(content), range(1))


@pytest.mark.parametrize(
    ("url", "endpoint", "region", "problem"),
    [
        ("file:///a b", None, None, None),
        ("s3://b/p", "http://[::1]:9000", "eu-west-1", None),
        ("file://relative", None, None, "is malformed"),
        ("", None, None, "needs remote.log.storage.url"),
        ("/a", None, None, "is malformed"),
        ("s3://", None, None, "is malformed"),
        ("s3://key:secret@b", None, None, "no credentials"),
        ("s3://b", "127.0.0.1:9000", None, "must be an http"),
        ("s3://b", "http://a b", None, "must be an http"),
        ("s3://b", "http://127.0.0.1:99999", None, "must be an http"),
        ("gs://b", None, "eu", "only to s3"),
    ],
)
def test_store_url_endpoint_and_region_are_accepted_or_refused_with_a_reason(url, endpoint, region, problem):
    found = store_problem(url, endpoint, region)
    assert found is None if problem is None else problem in found
