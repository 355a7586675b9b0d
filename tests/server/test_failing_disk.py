"""F43 end to end: when one directory's disk fails, its partitions return errors and the others keep working.

The disk is real, except that a test can make reads or writes under one directory fail.
"""

import errno
import os
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from barnabas.protocol import messages
from barnabas.server.broker import Broker
from barnabas.system.disk import OsDisk, OsFile
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire

STORAGE_ERROR = 56
FETCH_VERSION = 12
TOPIC = "t"
LONG_MS = 60_000
"""The fetches' max wait; a passing test never waits that long."""
DEADLINE_S = 30

BIG_BYTES = 300_000
"""A record this large is sent with sendfile; small ones are copied."""


class FailingFile(OsFile):
    __slots__ = ("_disk",)

    def __init__(self, of: OsFile, disk: FailingDisk) -> None:
        super().__init__(of.path, of.fileno(), of._page_cache)
        self._disk = disk

    def read_into(self, position: int, buffer: memoryview) -> int:
        self._disk.check("read", self.path)
        return super().read_into(position, buffer)

    def try_read_into(self, position: int, buffer: memoryview) -> int | None:
        self._disk.check("read", self.path)
        return super().try_read_into(position, buffer)

    def is_cached(self, position: int, length: int) -> bool:
        self._disk.check("read", self.path)
        return super().is_cached(position, length)

    def read_at(self, position: int, length: int) -> bytes:
        self._disk.check("read", self.path)
        return super().read_at(position, length)

    def write_at(self, position: int, parts: Any) -> int:
        self._disk.check("write", self.path)
        return super().write_at(position, parts)

    def sync(self) -> None:
        self._disk.check("sync", self.path)
        super().sync()


class FailingDisk(OsDisk):
    """The real disk, except that the operation in `refused` fails with EIO."""

    __slots__ = ("refused",)

    def __init__(self) -> None:
        super().__init__()
        self.refused: tuple[str, str] | None = None  # operation, directory

    def check(self, what: str, path: str) -> None:
        if self.refused is not None and what == self.refused[0] and path.startswith(self.refused[1]):
            raise OSError(errno.EIO, os.strerror(errno.EIO), path)

    def open(self, path: str, *, create: bool = False, exclusive: bool = False) -> OsFile:
        return FailingFile(super().open(path, create=create, exclusive=exclusive), self)

    def open_readonly(self, path: str) -> OsFile:
        return FailingFile(super().open_readonly(path), self)


class TwoDirectoryBroker:
    """A broker over two directories, with a partition in each that holds two records."""

    def __init__(self, broker: Broker, disk: FailingDisk, folder: Path) -> None:
        self.disk = disk
        self.port = broker.addresses[0].port
        self.failing_dir = str(folder / "b")
        with_client = Wire(self.port)
        with_client.make_topic(TOPIC, 2)
        (self.failing,) = (n for n in range(2) if (folder / "b" / f"{TOPIC}-{n}").is_dir())
        self.fine = 1 - self.failing
        for number in range(2):
            for value in (b"v", bytes(BIG_BYTES)):
                assert with_client.produce_values(TOPIC, [value], partition=number) == 0
        with_client.close()

    def refuse(self, what: str) -> None:
        self.disk.refused = (what, f"{self.failing_dir}/{TOPIC}-{self.failing}/")


@pytest.fixture
def scene(tmp_path: Path) -> Iterator[TwoDirectoryBroker]:
    disk = FailingDisk()
    with ThreadedBroker(f"{tmp_path / 'a'},{tmp_path / 'b'}", disk=disk) as running:
        yield TwoDirectoryBroker(running.broker, disk, tmp_path)


def fetch_of(number: int, offset: int, max_bytes: int = 1 << 20) -> messages.FetchRequest:
    partition = messages.FetchRequestFetchPartition(
        partition=number, fetch_offset=offset, partition_max_bytes=max_bytes
    )
    return messages.FetchRequest(
        max_wait_ms=LONG_MS,
        min_bytes=1,
        max_bytes=1 << 20,
        topics=[messages.FetchRequestFetchTopic(topic=TOPIC, partitions=[partition])],
    )


def answer_of(peer: Wire) -> Any:
    (topic,) = peer.receive().responses
    (partition,) = topic.partitions
    return partition


def parked_at_end(port: int, number: int) -> Wire:
    peer = Wire(port)
    peer.send(fetch_of(number, 2), FETCH_VERSION)
    return peer


def check_other_directory_serves(scene: TwoDirectoryBroker, waiting: Wire) -> None:
    """Check that the other directory still serves its parked consumer and new fetches."""
    producer = Wire(scene.port)
    assert producer.produce_values(TOPIC, [b"after"], partition=scene.fine) == 0
    found = answer_of(waiting)
    assert (found.error_code, found.high_watermark) == (0, 3)
    producer.send(fetch_of(scene.fine, 0), FETCH_VERSION)
    assert len(answer_of(producer).records) > BIG_BYTES
    producer.close()


@pytest.mark.parametrize("max_bytes", [100, 1 << 20], ids=["copied", "sendfile"])
def test_f43_a_read_failure_completes_parked_fetches_with_kafka_storage_error(
    scene: TwoDirectoryBroker, max_bytes: int
) -> None:
    parked, other = parked_at_end(scene.port, scene.failing), parked_at_end(scene.port, scene.fine)
    scene.refuse("read")
    began = time.monotonic()
    reader = Wire(scene.port)
    reader.send(fetch_of(scene.failing, 0, max_bytes), FETCH_VERSION)
    assert answer_of(parked).error_code == STORAGE_ERROR
    assert time.monotonic() - began < LONG_MS / 1000 / 2
    assert len(reader.sock.makefile("rb").read()) < max_bytes, "what cannot be read cannot be sent"
    check_other_directory_serves(scene, other)
    late = Wire(scene.port)
    late.send(fetch_of(scene.failing, 0), FETCH_VERSION)
    assert answer_of(late).error_code == STORAGE_ERROR
    for peer in (parked, other, reader, late):
        peer.close()


def test_f43_a_write_failure_returns_kafka_storage_error_to_producers_and_consumers(
    scene: TwoDirectoryBroker,
) -> None:
    parked, other = parked_at_end(scene.port, scene.failing), parked_at_end(scene.port, scene.fine)
    scene.refuse("write")
    producer = Wire(scene.port)
    assert producer.produce_values(TOPIC, [b"lost"], partition=scene.failing) == STORAGE_ERROR
    assert answer_of(parked).error_code == STORAGE_ERROR
    check_other_directory_serves(scene, other)
    for peer in (parked, other, producer):
        peer.close()
