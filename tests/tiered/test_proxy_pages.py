"""A proxy in front of the store responds in its place. Only the store's own response proves anything."""

import pytest

from barnabas.protocol.checksum import crc32c
from barnabas.tiered.layout import BATCHES_NAME, Manifest, RemoteSegment
from barnabas.tiered.objects import PartitionObjects
from barnabas.tiered.store import CloudStore, CorruptObjectError, MissingObjectError, StoreError
from tests.tiered.page_proxy import HTML, PAGES, proxy_of

pytestmark = pytest.mark.extended

SEGMENT = RemoteSegment(0, 10, 1, 7, 0, 0)


@pytest.fixture
def stored(s3, tmp_path):
    objects = PartitionObjects(s3.store(tmp_path.name), "p/")
    for name in "chunk", BATCHES_NAME:
        objects.put(SEGMENT, name, b"records")
    objects.commit(Manifest(1, segments=(SEGMENT,)))
    return objects


def assert_retriable(call):
    with pytest.raises(StoreError) as raised:
        call()
    assert not isinstance(raised.value, CorruptObjectError)


@pytest.mark.parametrize("page", PAGES)
def test_a_page_is_neither_corruption_nor_an_empty_store_nor_a_deletion(s3, stored, tmp_path, page):
    with proxy_of(s3, lambda *_: PAGES[page]) as proxied:
        store = proxied.store(tmp_path.name)
        objects = PartitionObjects(store, "p/")
        assert_retriable(lambda: objects.get(SEGMENT, "chunk", crc32c(b"records", 0)))
        assert_retriable(lambda: objects.recent_batches(SEGMENT))
        assert_retriable(objects.latest)
        assert_retriable(lambda: objects.latest(Manifest(1)))
        assert_retriable(lambda: store.delete("p/"))
        assert_retriable(lambda: store.delete(objects.key(SEGMENT, "chunk")))


@pytest.mark.parametrize("page", PAGES)
def test_a_page_is_no_corruption_while_other_requests_reach_the_store(s3, stored, tmp_path, page):
    with proxy_of(s3, lambda _, path: "?" not in path and PAGES[page]) as proxied:
        objects = PartitionObjects(proxied.store(tmp_path.name), "p/")
        assert_retriable(lambda: objects.get(SEGMENT, "chunk", crc32c(b"records", 0)))
        assert_retriable(objects.latest)


def test_the_store_still_proves_corruption_and_absence_through_a_proxy(s3, stored, tmp_path):
    stored.put(SEGMENT, "chunk", HTML)
    with proxy_of(s3, lambda *_: None) as proxied:
        objects = PartitionObjects(proxied.store(tmp_path.name), "p/")
        with pytest.raises(CorruptObjectError, match="checksum mismatch"):
            objects.get(SEGMENT, "chunk", crc32c(b"records", 0))
        with pytest.raises(MissingObjectError):
            objects.get(SEGMENT, "absent", 0)
        assert objects.recent_batches(SEGMENT) == b"records"
        assert objects.recent_batches(SEGMENT._replace(nonce=8)) == b""
        assert PartitionObjects(proxied.store(tmp_path.name), "new/").latest() == Manifest()


@pytest.mark.parametrize(("scheme", "code"), [("gs", "NoSuchKey"), ("az", "BlobNotFound")])
def test_the_other_stores_prove_absence_with_their_error_codes(scheme, code):
    body = f"<?xml version='1.0'?><Error><Code>{code}</Code><Message>None</Message></Error>".encode()
    with proxy_of(None, lambda _, path: (404, body if path.endswith("absent") else HTML)) as proxied:
        endpoint = proxied.options["endpoint"]
        where = {"base_url": endpoint} if scheme == "gs" else {"endpoint": endpoint, "account_name": "a"}
        store = CloudStore(f"{scheme}://tiered", where | {"skip_signature": True})
        with pytest.raises(MissingObjectError):
            store.get("absent")
        assert_retriable(lambda: store.get("other"))


@pytest.mark.parametrize("response", [(404, b""), (403, b"<Error><Code>AccessDenied</Code></Error>")])
def test_a_listing_proves_that_a_segment_has_no_batches_file(s3, stored, tmp_path, response):
    other = SEGMENT._replace(nonce=8)
    stored.put(other, "chunk", b"records")
    with proxy_of(s3, lambda _, path: path.endswith(BATCHES_NAME) and response) as proxied:
        objects = PartitionObjects(proxied.store(tmp_path.name), "p/")
        assert objects.recent_batches(other) == b""
        assert_retriable(lambda: objects.recent_batches(SEGMENT))


def test_a_page_does_not_pass_for_a_commit_that_another_leader_has_made(s3, stored, tmp_path):
    with proxy_of(s3, lambda method, _: method == "PUT" and PAGES["HTML"]) as proxied:
        objects = PartitionObjects(proxied.store(tmp_path.name), "p/")
        assert_retriable(lambda: objects.commit(Manifest(1, segments=(SEGMENT._replace(nonce=8),))))
