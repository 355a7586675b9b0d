"""A round syncs each of its files once, and a failure in it is never a success."""

import errno
import os
import threading
from contextlib import ExitStack

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.protocol import messages
from barnabas.system.running_syncs import running_syncs
from harness.batches import build_batch
from harness.cluster import eventually
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire, produce_request
from tests.support.sync_hooks import before_sync, failing_once

__all__ = ["before_sync"]

SYNCS = "log.flush.interval.messages=1"
SEGMENT = f"t-0/{0:020}.log"
MARKER = ".kafka_cleanshutdown"


def in_steady_state(wire, partitions=1):
    """Create topic t. A partition's first round also syncs its directory."""
    wire.make_topic("t", partitions)
    assert produce_to_all(wire, partitions) == [0] * partitions


def request_for_all(partitions):
    request = produce_request("t", build_batch([b"v"]))
    (first,) = request.topic_data[0].partition_data
    request.topic_data[0].partition_data = [
        type(first)(index=index, records=first.records) for index in range(partitions)
    ]
    return request


def produce_to_all(wire, partitions):
    return [
        one.error_code for one in wire.ask(request_for_all(partitions), 9).responses[0].partition_responses
    ]


def test_a_steady_round_syncs_each_file_once_before_the_response(tmp_path, before_sync):
    with ThreadedBroker(tmp_path, SYNCS) as broker, Wire(broker.port) as wire:
        in_steady_state(wire, 20)
        synced = []
        before_sync.append(lambda status: synced.append((status.st_ino, status.st_size)))
        assert produce_to_all(wire, 20) == [0] * 20
        segments = [(path.stat().st_ino, path.stat().st_size) for path in tmp_path.glob("t-*/*.log")]
        assert sorted(one for one in synced if one in segments) == sorted(segments)
    assert broker.clean


@pytest.mark.parametrize("name", ["EIO", "ENOMEM", "ENOENT", "EINVAL", "ENOSPC"])
def test_a_sync_that_fails_once_is_neither_repeated_nor_acknowledged(tmp_path, before_sync, name):
    with ThreadedBroker(tmp_path, SYNCS) as broker, Wire(broker.port) as wire:
        in_steady_state(wire, 3)
        before_sync.append(failing_once(tmp_path / SEGMENT, getattr(errno, name)))
        assert produce_to_all(wire, 3) == [ErrorCode.KAFKA_STORAGE_ERROR] * 3
    assert (broker.clean, (tmp_path / MARKER).exists()) == (False, False)


def test_a_failure_is_reported_while_another_sync_of_the_round_hangs(tmp_path, before_sync):
    may_end, hung = threading.Event(), tmp_path / SEGMENT.replace("t-0", "t-1")
    with ThreadedBroker(tmp_path, SYNCS) as broker, Wire(broker.port) as wire:
        in_steady_state(wire, 2)
        before_sync.append(failing_once(tmp_path / SEGMENT, errno.EIO))
        before_sync.append(lambda status: os.path.samestat(status, hung.stat()) and may_end.wait(30))
        try:
            assert produce_to_all(wire, 2) == [ErrorCode.KAFKA_STORAGE_ERROR] * 2
            eventually(lambda: [sync.path for sync in running_syncs()] == [str(hung)], "the hung sync")
        finally:
            may_end.set()
    assert not broker.clean


def test_a_shutdown_during_a_sync_that_then_fails_is_not_clean(tmp_path, before_sync):
    broker = ThreadedBroker(tmp_path, SYNCS)

    def wait_for_the_shutdown():
        broker.broker.stop()
        eventually(lambda: broker.broker._logs.registry.group_commit._is_stopping, "the shutdown")
        threading.Event().wait(0.2)  # time for a second sync to overtake this one

    with Wire(broker.port) as wire:
        in_steady_state(wire)
        before_sync.append(failing_once(tmp_path / SEGMENT, errno.EIO, wait_for_the_shutdown))
        assert produce_to_all(wire, 1) == [ErrorCode.KAFKA_STORAGE_ERROR]
    assert (broker.wait(), (tmp_path / MARKER).exists()) == (False, False)


def test_a_round_does_not_overtake_a_background_flush_that_then_fails(tmp_path, before_sync):
    has_begun, may_fail = threading.Event(), threading.Event()
    with ThreadedBroker(tmp_path, "log.flush.interval.messages=2") as broker, Wire(broker.port) as wire:
        wire.make_topic("t")
        assert wire.produce_values("t", [b"1", b"2"]) == wire.produce_values("t", [b"3"]) == 0
        registry = broker.broker._logs.registry
        before_sync.append(
            failing_once(tmp_path / SEGMENT, errno.EIO, lambda: has_begun.set() or may_fail.wait(30))
        )
        work = registry.get("t", 0).begin_flush()
        background = threading.Thread(target=work.try_run)
        background.start()
        assert has_begun.wait(30)
        wire.send(request_for_all(1), 9)
        eventually(lambda: registry.group_commit.statistics().rounds == 2, "the round")
        assert not wire.is_readable(0.1)
        may_fail.set()
        assert wire.receive().responses[0].partition_responses[0].error_code == ErrorCode.KAFKA_STORAGE_ERROR
        background.join()
        work.release()


def test_a_sync_in_a_directory_that_was_replaced_is_not_acknowledged(tmp_path):
    with ThreadedBroker(tmp_path / "data", SYNCS) as broker, Wire(broker.port) as wire:
        in_steady_state(wire)
        (tmp_path / "data").rename(tmp_path / "moved")
        (tmp_path / "data").mkdir()
        assert produce_to_all(wire, 1) == [ErrorCode.KAFKA_STORAGE_ERROR]


def test_a_large_round_leaves_connections_their_share_of_the_descriptors(tmp_path, before_sync):
    resource = pytest.importorskip("resource")
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    has_begun, may_end = threading.Event(), threading.Event()
    with ThreadedBroker(tmp_path, SYNCS) as broker, Wire(broker.port) as wire, ExitStack() as stack:
        in_use = len(os.listdir("/proc/self/fd"))
        in_steady_state(wire, 100)
        lowered = (in_use + 350 + 48) * 8 // 7, hard  # leaves 350 for connections
        resource.setrlimit(resource.RLIMIT_NOFILE, lowered)
        stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, (soft, hard))
        stack.callback(may_end.set)
        before_sync.append(lambda _: has_begun.set() or may_end.wait(30))
        wire.send(request_for_all(100), 9)
        assert has_begun.wait(30)
        for _ in range(140):  # both ends are in this process
            other = stack.enter_context(Wire(broker.port))
            other.send(messages.ApiVersionsRequest(), 0)
            assert other.is_readable(5)


def test_one_slow_sync_does_not_keep_the_other_threads_of_its_round(tmp_path, before_sync):
    has_begun, may_end, slow = threading.Event(), threading.Event(), tmp_path / SEGMENT
    with ThreadedBroker(tmp_path, SYNCS) as broker, Wire(broker.port) as wire, Wire(broker.port) as other:
        in_steady_state(wire, 8)
        other.make_topic("other", 3)
        request = request_for_all(3)
        request.topic_data[0].name = "other"
        other.ask(request, 9)
        before_sync.append(
            lambda status: os.path.samestat(status, slow.stat()) and (has_begun.set() or may_end.wait(30))
        )
        try:
            wire.send(request_for_all(8), 9)
            assert has_begun.wait(30)
            other.send(request, 9)
            assert other.is_readable(10)
            assert not wire.is_readable(0)
        finally:
            may_end.set()
        assert [one.error_code for one in wire.receive().responses[0].partition_responses] == [0] * 8
