"""The object store operations that tiered storage relies on, on a directory and on S3."""

import socket
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from dataclasses import replace

import pytest

from barnabas.system.sockets import reset_on_close
from barnabas.tiered.layout import Manifest
from barnabas.tiered.objects import PartitionObjects, check_store
from barnabas.tiered.store import CloudStore, MissingObjectError, ObjectExistsError, StoreError, open_store


@pytest.fixture(params=["file", pytest.param("s3", marks=pytest.mark.extended)])
def store(request, tmp_path):
    if request.param == "s3":
        return request.getfixturevalue("s3").store(tmp_path.name)
    (tmp_path / "ä b").mkdir()
    return open_store((tmp_path / "ä b").as_uri())


def test_a_store_puts_gets_lists_and_deletes_keys_and_prefixes(store):
    check_store(store)
    for key in ("a/1/x", "a/1/y", "a/10/x", "a/z"):
        store.put(key, key.encode())
    assert store.children("a/") == ["1/", "10/", "z"]
    for key in ("a/1/", "a/z") * 2:
        store.delete(key)
    assert (store.children("a/"), store.children("b/"), store.get("a/10/x")) == (["10/"], [], b"a/10/x")
    with pytest.raises(MissingObjectError, match="a/1/x is missing"):
        store.get("a/1/x")


def test_one_of_several_exclusive_writers_wins(store):
    def write(content):
        try:
            store.put("a/key", content, exclusive=True)
        except ObjectExistsError:
            return b""
        return content

    with ThreadPoolExecutor(4) as pool:
        assert b"".join(pool.map(write, [b"a", b"b", b"c", b"d"])) == store.get("a/key")


@pytest.mark.extended
@pytest.mark.parametrize(
    ("statuses", "outcome"),
    [
        ([None, 200], nullcontext()),
        ([None, None, 412], pytest.raises(ObjectExistsError)),
        ([None] * 4, pytest.raises(StoreError, match="reset")),
    ],
    ids=["written", "refused", "always reset"],
)
def test_an_exclusive_write_is_repeated_after_a_connection_reset(s3, statuses, outcome):
    def serve():
        for status in statuses:
            with listener.accept()[0] as client, client.makefile("rb") as request:
                assert b"if-none-match: *\r\n" in list(iter(request.readline, b"\r\n"))
                if status is None:
                    reset_on_close(client)
                else:
                    client.sendall(b'HTTP/1.1 %d X\r\nETag: "1"\r\nContent-Length: 0\r\n\r\n' % status)

    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(1) as pool:
        listener.settimeout(30)
        served = pool.submit(serve)
        with outcome:
            replace(s3, port=listener.getsockname()[1]).store("p").put("key", b"", exclusive=True)
        served.result()


def test_a_key_prefix_named_like_a_manifest_is_ignored(store):
    objects = PartitionObjects(store, "p/")
    objects.commit(Manifest(1))
    store.put(f"p/manifests/{2:020d}.json/part", b"")
    assert objects.latest() == Manifest(1)


@pytest.mark.slow
def test_listing_and_deletion_cover_every_page(store):
    names = [f"{number:04d}/" for number in range(2100)]
    for name in names:
        store.put(f"a/{name}x", b"")
    assert store.children("a/") == names
    store.delete("a/")
    assert store.children("a/") == []


@pytest.mark.extended
def test_an_unusable_store_is_not_mistaken_for_an_empty_one(s3, tmp_path):
    for store, message in (
        (replace(s3, bucket="absent").store("p"), "bucket of s3://absent/p does not exist"),
        (replace(s3, secret_key="wrong").store("p"), "refused the credentials"),
        (CloudStore("s3://tiered", s3.options | {"access_key_id": "a\nb"}), "stray characters"),
        (open_store((tmp_path / "absent").as_uri()), "absent does not exist"),
    ):
        for call in (store.get, store.children, store.delete):
            with pytest.raises(StoreError, match=message):
                call("a/")


@pytest.mark.extended
def test_a_failed_connection_names_its_cause(s3):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        for endpoint, cause in (
            (f"http://127.0.0.1:{closed.getsockname()[1]}", "Connection refused"),
            (s3.options["endpoint"].replace("http:", "https:"), "TLS: InvalidMessage"),
        ):
            with pytest.raises(StoreError, match=cause):
                CloudStore("s3://tiered", s3.options | {"endpoint": endpoint}).get("a")


@pytest.mark.extended
def test_without_obstore_the_error_names_the_tiered_extra(s3, monkeypatch):
    monkeypatch.setitem(sys.modules, "obstore", None)
    with pytest.raises(StoreError, match=r"the tiered extra: .*obstore"):
        s3.store("p")
