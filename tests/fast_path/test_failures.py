"""Writes that fail or are short, allocations that fail, and memory that must not grow."""

import gc
import os
import resource
import subprocess
import sys

import pytest

from barnabas import native
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages as m
from barnabas.protocol.compression import Codec
from barnabas.protocol.record_batch import iter_batches
from barnabas.replica.fetch import FetchIsolation, FetchParams
from barnabas.storage.repair.write_back import write_back
from barnabas.system.worker import run_inline
from barnabas.timing.steps import StepRunner
from harness import toolchain
from tests.fast_path.stage import Client, Coordinator, running, sizes, surviving_a_failure
from tests.fast_path.steady import FAILED, FETCH, PRODUCE, Steady, commit_request, latest_offsets_request
from tests.support.efforts import amounts


def in_process_of_its_own(function, *arguments):
    """Run a function in a new process: limits and counts are per process, and pytest has other threads."""
    program = f"from {__name__} import *; {function.__name__}(*{arguments!r})"
    done = subprocess.run(
        [sys.executable, "-c", program],
        cwd=toolchain.TESTS.parent,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr


@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="needs /dev/full")
@pytest.mark.parametrize("failing", range(3))
def test_a_failed_write_rolls_back_the_whole_request_and_takes_the_directory_offline(tmp_path, failing):
    with surviving_a_failure(tmp_path / "data") as broker, open("/dev/full", "wb") as full:
        steady = Steady(broker, partitions=3)
        before = sizes(broker)
        os.dup2(full.fileno(), broker.partition("t", failing).log.segments.active.leased.file.fileno())
        assert steady.produce() == [FAILED] * 3
        assert broker.paths("Produce")["storage"] == 1
        assert not broker.logs.directories[0].online
        assert sizes(broker) == before


def first_batch_request(steady, epoch):
    request = steady.produce_request(
        producer_id=5, producer_epoch=epoch, base_sequence=0, is_transactional=True
    )
    request.transactional_id = "id"
    return request


@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="needs /dev/full")
def test_a_failed_write_of_a_first_batch_opens_no_transaction(tmp_path):
    coordinator = Coordinator()
    coordinator.is_prompt = lambda: True
    with (
        surviving_a_failure(tmp_path / "data") as broker,
        open("/dev/full", "wb") as full,
        coordinator.installed(),
    ):
        steady = Steady(broker, partitions=2)
        steady.produce(producer_id=5, producer_epoch=0, base_sequence=0)
        before, log = sizes(broker), steady.partition.log
        os.dup2(full.fileno(), broker.partition("t", 1).log.segments.active.leased.file.fileno())
        response = steady.client.ask(first_batch_request(steady, 1), PRODUCE)
        assert [one.error_code for one in response.responses[0].partition_responses] == [FAILED[0]] * 2
        assert broker.paths("Produce")["storage"] == 1
        assert (sizes(broker), log.first_unstable_offset) == (before, None)


def short_write(directory):
    with surviving_a_failure(directory) as broker:
        steady = Steady(broker)
        steady.produce(value=bytes(100_000))  # now it is the largest file
        before = sizes(broker)
        resource.setrlimit(resource.RLIMIT_FSIZE, (before[0] + 30, resource.RLIM_INFINITY))
        assert steady.produce() == [FAILED]
        resource.setrlimit(resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY,) * 2)
        assert broker.paths("Produce")["storage"] == 1
        assert sizes(broker) == before


@pytest.mark.extended
def test_a_short_write_is_not_acknowledged_and_leaves_no_part_of_a_batch(tmp_path):
    in_process_of_its_own(short_write, str(tmp_path / "data"))


def test_a_fast_path_produce_reopens_a_closed_or_suspended_segment_file(tmp_path):
    with running(tmp_path) as broker:
        steady = Steady(broker, partitions=2)
        broker.partition("t", 0).log.segments.active.continue_in(steady.partition.log.path)
        broker.partition("t", 1).log.segments.active.leased.file._entry.descriptor = None
        assert steady.produce() == [(0, 1), (0, 1)]
        assert broker.paths("Produce")[""] == 1
        assert len(list(iter_batches(steady.fetch().records))) == 2


@pytest.mark.parametrize(("at", "byte"), [(8, 0x80), (11, 0), (16, 1), (23, 0x80)])
def test_the_fast_path_declines_a_fetched_batch_that_is_followed_by_a_corrupt_one(at, byte):
    """The successor has a negative or too small length, another magic, or a negative offset delta."""
    with running() as broker:
        steady = Steady(broker)
        partition, grants = steady.partition, broker.replicas.grants
        broker.assign(partition, 2, (1, 2), (1, 2))
        assert [steady.replicate(), steady.replicate()] == [False, True]
        first, second = (
            bytearray(steady.batch(base_offset=offset, partition_leader_epoch=partition.leader_epoch))
            for offset in (3, 4)
        )
        partial = second[:-1]
        second[at] = byte
        assert grants.append_fetched(partition, first + second) == 0
        assert grants.append_fetched(partition, first + partial) == len(first)


def with_failing_allocation(number, function, *arguments):
    """Call a function with its `number`th allocation failing; return its result, or None on MemoryError."""
    import _testcapi

    try:
        _testcapi.set_nomemory(number, number + 1)
        try:
            return function(*arguments)
        finally:
            _testcapi.remove_mem_hooks()
    except MemoryError:
        return None


def failing_allocations():
    """Fail each allocation in turn. A log is then offline, or its state and its file agree."""
    outcomes = set()
    for number in range(1000):
        with surviving_a_failure(no_sync=True) as broker:  # the extension then moves the high watermark too
            steady, grants = Steady(broker), broker.replicas.grants
            producer = {"producer_id": 1000, "producer_epoch": 0, "value": bytes(500)}
            steady.produce(base_sequence=0, **producer)
            steady.fetch()
            log, now_ms = steady.partition.log, broker.services.clock.wall_ms()
            frame = bytes(steady.produce_request(base_sequence=1, **producer).encode(PRODUCE))
            plain = bytes(steady.produce_request().encode(PRODUCE))
            context = object.__new__(RequestContext)
            context.api_version, context.correlation_id = PRODUCE, 1
            requests = tuple((context, one, 0, None) for one in (plain, frame))
            served = with_failing_allocation(number, native.extension.produce, grants, requests, now_ms)
            outcomes.add((served is not None, log.directory.online))
            if log.directory.online:
                end, segment = 2 if served is None else 4, log.segments.active
                assert (log.log_end_offset, segment.next_offset(), steady.partition.high_watermark) == (
                    end,
                ) * 3
                assert sizes(broker) == [segment.size]
                assert log.producers.producers[1000].last_offset == end - 1
                failing_fetch(number, steady)
        if served is not None:
            break
    assert outcomes == {(False, True), (False, False), (True, True)}


def failing_allocations_of_a_first_batch():
    outcomes = set()
    for number in range(1000):
        with surviving_a_failure() as broker:
            steady = Steady(broker)
            steady.produce(producer_id=5, producer_epoch=0, base_sequence=0)
            log, now_ms = steady.partition.log, broker.services.clock.wall_ms()
            context = object.__new__(RequestContext)
            context.api_version, context.correlation_id = PRODUCE, 1
            frame = bytes(first_batch_request(steady, 1).encode(PRODUCE))
            produce, arguments = (
                native.extension.produce,
                (broker.replicas.grants, ((context, frame, 0, None),), now_ms),
            )
            with_failing_allocation(number, produce, *arguments)
            (first,) = produce(*arguments)
            served = with_failing_allocation(number, produce, *arguments, first.heads)
            outcomes.add((served is not None, log.directory.online))
            if log.directory.online:
                expected = (2, None) if served is None else (3, 2)
                state = log.producers.producers.get(5)
                assert (log.log_end_offset, state and state.txn_first_offset) == expected
                assert (log.first_unstable_offset is None) == (served is None)
                assert sizes(broker) == [log.segments.active.size]
        if served is not None:
            break
    assert outcomes == {(False, True), (False, False), (True, True)}


def failing_allocations_of_a_synced_and_postponed_batch():
    outcomes = set()
    for number in range(1000):
        with surviving_a_failure() as broker:
            steady, grants = Steady(broker), broker.replicas.grants
            broker.configure("t", "flush.messages", "1")
            steady.produce()
            grants.postponed_bytes_min, log = (0,) * 5, steady.partition.log
            context = object.__new__(RequestContext)
            context.api_version, context.correlation_id = PRODUCE, 1
            frame = memoryview(bytes(steady.produce_request(codec=Codec.GZIP).encode(PRODUCE)))
            produce, now_ms = native.extension.produce, broker.services.clock.wall_ms()
            first = ((context, frame, 0, None, True),)
            with_failing_allocation(number, produce, grants, first, now_ms)
            (postponed,) = produce(grants, first, now_ms)
            summaries = broker._dispatcher.fast_path.produces.decompression._summaries(
                frame, postponed.batches
            )
            second = ((context, frame, 0, None, summaries),)
            served = with_failing_allocation(number, produce, grants, second, now_ms)
            outcomes.add((served is not None, log.directory.online))
            assert steady.partition.high_watermark == 2
            if log.directory.online:
                assert (log.log_end_offset, bool(log.durability.held)) == (
                    (3, True) if served else (2, False)
                )
                assert sizes(broker) == [log.segments.active.size]
        if served is not None:
            break
    assert outcomes == {(False, True), (False, False), (True, True)}


def with_a_committed_offset(broker):
    broker.make_topic("t")
    broker.admin.ask(m.FindCoordinatorRequest(key="g"), 3)
    broker.admin.ask(commit_request(1000), 9)
    return broker.services.groups.runtime.idle_shard("g")


def failing_allocations_of_a_commit():
    outcomes, extension = set(), native.extension
    settings = ["metadata.log.dir=/metadata", "offsets.topic.num.partitions=1"]
    for number in range(1000):
        with running(settings=settings) as broker:
            hosted, grants = with_a_committed_offset(broker), broker.replicas.grants
            log, now_ms = hosted.partition.log, broker.services.clock.wall_ms()
            context, frame = object.__new__(RequestContext), bytes(commit_request(2000).encode(9))
            context.api_version, context.correlation_id = 9, 1
            committer = extension.decode_committer(frame, 0, 9)
            assert with_failing_allocation(number, extension.decode_committer, frame, 0, 9) in (
                None,
                committer,
            )
            topics = hosted.shard.offsets.committed.by_group["g"]
            arguments = grants, context, frame, committer[-1], "g", topics, None, now_ms
            _, _, (stored,), encoded, _, _ = whole = extension.encode_commit(*arguments)
            assert with_failing_allocation(number, extension.encode_commit, *arguments) in (None, whole)
            with_failing_allocation(number, extension.replay_commit, [stored], encoded, now_ms, 500)
            assert (stored.committed_offset, stored.record_offset) in ((1000, 0), (2000, 500))
            served = with_failing_allocation(
                number, extension.append_records, grants.issue(hosted.partition), encoded, now_ms
            )
            outcomes.add((served, log.directory.online))
            if log.directory.online:
                assert (log.log_end_offset, log.size) == (
                    2 if served else 1,
                    log.segments.active.leased.file.size(),
                )
        if served:
            break
    assert outcomes == {(None, True), (None, False), (True, True)}


def failing_fetch(number, steady):
    fast, context = steady.broker._dispatcher.fast_path._fetches, steady.client
    frame = bytes(steady.fetch_request(max_bytes=1 << 20).encode(FETCH))
    with_failing_allocation(number, fast.native.decode_fetch, fast.grants, frame, 0, FETCH, 2**20)
    requests = fast.native.decode_fetch(fast.grants, frame, 0, FETCH, 2**20).requests
    params = FetchParams(0, 1, 1 << 20, FetchIsolation.TXN_COMMITTED)
    arguments = fast.grants, params, requests, False, None, None, FETCH, 1, 0, context.traffic
    if result := with_failing_allocation(number, fast.native.fetch, *arguments):
        result.parts[1].release()
    assert not steady.partition.log.segments.active.may_be_leased


@pytest.mark.extended
@pytest.mark.parametrize(
    "run",
    [
        failing_allocations,
        failing_allocations_of_a_commit,
        failing_allocations_of_a_first_batch,
        failing_allocations_of_a_synced_and_postponed_batch,
    ],
)
def test_a_failed_allocation_leaves_the_log_consistent_or_offline(run):
    pytest.importorskip("_testcapi")
    in_process_of_its_own(run)


def leaks(directory, rounds, is_durable=False):
    """Assert that a second series of mixed requests adds almost no memory or references."""
    coordinator = Coordinator()
    settings = [f"log.flush.interval.messages={1_000_000 if is_durable else 2**63 - 1}"]
    with running(directory, segment_bytes=100_000, settings=settings) as broker, coordinator.installed():
        postponed = broker.postpone(run_inline) if is_durable else []
        steady, waiting, reader = Steady(broker), Client(broker, "waiting"), Client(broker, "reader")
        log, clients = steady.partition.log, (steady.client, waiting, reader)
        session_id = reader.ask(steady.fetch_request(session_epoch=0), FETCH).session_id
        watched = (
            None,
            True,
            False,
            steady.partition,
            log,
            log.topic,
            steady.topic_id,
            broker.replicas.grants,
        )
        counts = []
        for number in range(2 * rounds):
            end = log.log_end_offset
            waiting.send(steady.fetch_request(end, max_wait_ms=500, min_bytes=1, isolation_level=1), FETCH)
            idempotent = steady.produce_request(producer_id=7, producer_epoch=0, base_sequence=number)
            with broker.receiving_together():
                steady.client.send(idempotent, PRODUCE)
                reader.send(steady.produce_request(codec=Codec.LZ4), PRODUCE)
            steady.client.send(steady.produce_request(acks=0, value=bytes(2000)), PRODUCE)
            steady.client.send(steady.produce_request(base_offset=1), PRODUCE)
            reader.send(steady.fetch_request(end, session_id=session_id, session_epoch=number + 1), FETCH)
            steady.client.send(steady.fetch_request(end + 1), FETCH)
            steady.client.send(steady.fetch_request(end + 100), FETCH)
            steady.client.send(latest_offsets_request(["t"], [0, 1000], replica_id=-1), 7)
            broker.settle()
            steady.client.send(first_batch_request(steady, epoch := number % 30_000), PRODUCE)
            coordinator.respond()
            broker.settle()
            steady.end_transaction(producer_id=5, producer_epoch=epoch)
            if epoch == 29_999:
                del log.producers.producers[5]  # before the epochs run out
            for collected in (postponed, *(client.responses for client in clients)):
                collected.clear()
            if number % 500 == 499:
                log.roll()
                log.advance_log_start(log.log_end_offset)
                broker.machine.clock.advance_ms(120_000)
                broker.settle()
            if number % rounds == rounds - 1:
                gc.collect()
                sys._clear_type_cache()  # it slowly fills with up to 4,096 method names
                counts.append([sys.getallocatedblocks(), *map(sys.getrefcount, watched)])
        assert broker.paths("Produce")[""] > 7 * rounds
        assert broker.paths("Fetch")[""] > 5 * rounds
        assert max(after - before for before, after in zip(*counts, strict=True)) < 300, counts


@pytest.mark.extended
@pytest.mark.parametrize("requests", amounts(18_000, 180_000, 1_000_000, pytest.mark.timeout(1800)))
def test_requests_leak_no_memory_or_references(tmp_path, requests):
    in_process_of_its_own(leaks, str(tmp_path), requests // 18)


@pytest.mark.extended
def test_synced_and_postponed_requests_leak_no_memory_or_references(tmp_path):
    in_process_of_its_own(leaks, str(tmp_path), 500, True)


def leaks_of_commits(directory):
    with running(directory, settings=["offsets.topic.num.partitions=1"]) as broker:
        stored, counts = with_a_committed_offset(broker).shard.offsets.committed.get("g", "t", 0), []
        for _ in range(2):
            for offset in range(600):
                broker.admin.ask(commit_request(offset), 9)
                broker.admin.ask(commit_request(offset, partition=5), 9)
                broker.admin.send(commit_request(offset), 9, lambda frame: frame[:20])
            broker.admin.responses.clear()
            gc.collect()
            sys._clear_type_cache()
            counts.append(
                [sys.getallocatedblocks(), *map(sys.getrefcount, (None, "", "g", stored, stored.topic_id))]
            )
        assert broker.paths("OffsetCommit")[""] == 1200
        assert max(abs(after - before) for before, after in zip(*counts, strict=True)) < 300, counts


@pytest.mark.extended
def test_commits_leak_no_memory_or_references(tmp_path):
    in_process_of_its_own(leaks_of_commits, str(tmp_path))


def test_a_fetch_skips_no_records_when_an_index_entry_points_past_its_offset(tmp_path):
    with running(tmp_path) as broker:
        steady = Steady(broker)
        for _ in range(6):
            steady.produce(value=bytes(5000))
        segment = steady.partition.log.segments.active
        (offset, _), (_, later) = segment.offset_index.entry(0), segment.offset_index.entry(2)
        steady.partition.log.roll()
        segment.drop_indexes()
        with open(segment.path(".index"), "r+b") as index:
            index.seek(4)
            index.write(later.to_bytes(4))
        assert bytes(steady.fetch(offset).records[:8]) == offset.to_bytes(8)


@pytest.mark.skipif(sys.platform == "win32", reason="an open file cannot be removed")
def test_no_append_goes_into_a_file_that_is_known_to_be_removed(tmp_path):
    with surviving_a_failure(tmp_path / "data") as broker:
        steady = Steady(broker, partitions=1)
        log = broker.partition("t", 0).log
        path = log.segments.active.path(".log")
        broker.logs.registry.damaged.on_damage = lambda _: None
        os.unlink(path)
        log.report_if_removed(log.segments.active)
        assert [steady.produce() for _ in range(3)] == [[FAILED]] * 3
        StepRunner().run(write_back(log))
        assert [steady.produce() for _ in range(3)] == [[(0, 1)], [(0, 2)], [(0, 3)]]
        assert os.path.getsize(path) == log.size
