"""A proxy in front of the store responds in its place. Only the store's own response proves anything."""

import http.client
import threading
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.protocol.checksum import crc32c
from barnabas.tiered.layout import BATCHES_NAME, Manifest, RemoteSegment
from barnabas.tiered.objects import PartitionObjects
from barnabas.tiered.store import CloudStore, CorruptObjectError, MissingObjectError, StoreError
from harness.s3 import S3
from harness.tiered import tiered_broker
from harness.waiting import wait_until
from tests.tiered.test_broker import STORED, connect, fetch_error, fill

pytestmark = pytest.mark.extended

HTML = b"<html><head><title>Maintenance</title></head><body><p>Back soon</p></body></html>"
PAGES = {
    "404": (404, HTML),
    "empty 404": (404, b""),
    "HTML": (200, HTML),
    "JSON": (200, b'{"message": "maintenance"}'),
    "empty": (200, b""),
}
SEGMENT = RemoteSegment(0, 10, 1, 7, 0, 0)


@contextmanager
def proxy_of(server, page_for):
    """Yield the server behind a proxy, which responds itself where `page_for(method, path)` has a page."""

    class Handler(BaseHTTPRequestHandler):
        def respond(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            if page := page_for(self.command, self.path):
                (status, content), headers = (
                    page,
                    {"ETag": '"5f3-264"', "Content-Length": len(page[1])}.items(),
                )
            else:
                with closing(http.client.HTTPConnection("127.0.0.1", server.port)) as connection:
                    connection.request(self.command, self.path, body, self.headers)
                    response = connection.getresponse()
                    status, content, headers = response.status, response.read(), response.getheaders()
            self.send_response_only(status)
            for name, value in headers:
                if name != "Transfer-Encoding":
                    self.send_header(name, value)
            self.end_headers()
            self.wfile.write(content)

        do_GET = do_PUT = do_POST = do_DELETE = respond  # noqa: N815

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield S3(proxy.server_port)
        finally:
            proxy.shutdown()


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


def test_no_record_is_lost_to_a_page_and_its_fetch_is_retriable(s3, tmp_path):
    swallowed, page = [], []

    def page_for(method, path):
        if method == "PUT" and path.endswith(".log") and not swallowed:
            swallowed.append(path)
            return PAGES["HTML"]
        return page and page[0]

    with (
        proxy_of(s3, page_for) as proxied,
        tiered_broker(tmp_path, proxied) as broker,
        connect(broker) as wire,
    ):
        fill(wire, "t")
        page.append(PAGES["404"])
        assert fetch_error(wire, "t", 0) == ErrorCode.KAFKA_STORAGE_ERROR
        page.clear()
        assert swallowed
        wait_until(lambda: wire.fetch("t", 0).records, "the first records")
        assert list(wire.scan("t")) == STORED
