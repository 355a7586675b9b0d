"""Replicas that share a store, on simulated disks, with their requests interleaved by a seed."""

import random
from copy import deepcopy
from dataclasses import replace
from functools import partial
from itertools import count

import pytest

from barnabas.base.errors import ApiError
from barnabas.base.timeline import Timeline
from barnabas.protocol.record_batch import iter_batches
from barnabas.replica.partition import Partition
from barnabas.storage.log_config import LogConfig
from barnabas.storage.producer_state.states import AppendOrigin
from barnabas.storage.retention import RetentionRules, delete_expired
from barnabas.system.page_cache import PageCache
from barnabas.tiered import chunks
from barnabas.tiered.cache import DownloadCache
from barnabas.tiered.context import TieredContext
from barnabas.tiered.layout import topic_prefix
from barnabas.tiered.objects import PartitionObjects, check_store
from barnabas.tiered.remote_log import RemoteLog
from barnabas.tiered.store import MissingObjectError, ObjectExistsError, StoreError
from barnabas.tiered.task import PartitionTask
from barnabas.tiered.topics import TieredTopics
from barnabas.timing.steps import StepRunner
from barnabas.timing.token_bucket import Bucket
from harness.sim.clock import ManualClock
from harness.sim.disk import MemoryDisk
from tests.support.efforts import seeds
from tests.support.seeded_entropy import SeededEntropy
from tests.support.storage_setup import LogHarness, batch, marker


class FlakyStore:
    """A fake object store that also runs all nodes' jobs in random order.

    A failed request may still take effect, even much later.
    """

    def __init__(self, cache_dir):
        self.cache_dir = cache_dir
        self.random = random.Random(0)
        self.clock = ManualClock()
        self.objects, self.jobs, self.late, self.nodes = {}, [], [], []
        self.failure_rate = 0

    def run(self, count=10_000):
        while self.jobs and (count := count - 1) >= 0:
            self.jobs.pop(self.random.randrange(len(self.jobs)))()

    def call_later(self, delay_ms, callback):
        self.jobs.append(lambda: (self.clock.advance_ms(delay_ms), callback()))

    def _request(self, effect):
        if self.failure_rate:
            self.run(self.random.choice((0, 0, 0, 5)))
        if self.random.random() < self.failure_rate:
            self.random.choice((self.jobs, self.late, [])).append(effect)
            raise StoreError("timeout")
        return effect()

    def get(self, key):
        if (content := self._request(lambda: self.objects.get(key))) is None:
            raise MissingObjectError(key)
        return content

    def put(self, key, content, *, exclusive=False):
        content = bytearray(content)
        if self._request(lambda: self.objects.setdefault(key, content)) is not content:
            assert exclusive, "objects are immutable"
            raise ObjectExistsError(key)

    def children(self, prefix):
        return self._request(
            lambda: sorted(
                {"".join(k[len(prefix) :].partition("/")[:2]) for k in self.objects if k.startswith(prefix)}
            )
        )

    def sizes(self, prefix):
        return self._request(
            lambda: {
                key[len(prefix) :]: len(one) for key, one in self.objects.items() if key.startswith(prefix)
            }
        )

    def delete(self, key):
        for name in [name for name in self.objects if name.startswith(key)]:
            self._request(partial(self.objects.pop, name, None))


class Node:
    def __init__(self, world, segment_bytes=400):
        self.world, self.is_running = world, False
        world.nodes.append(self)
        config = LogConfig(
            remote_storage_enable=True, segment_bytes=segment_bytes, local_retention_bytes=1, retention_ms=-1
        )
        self.storage = LogHarness(config=config)
        self.storage.disk.sync_dir("/")
        self.log = self.storage.open()
        self.partition = Partition("t", bytes(16), 0, local_id=1, log=self.log)
        self.steps = StepRunner(
            call_soon=world.jobs.append,
            run_blocking=lambda work, done: world.jobs.append(lambda: done(work())),
        )
        shared = {"clock": world.clock, "call_later": world.call_later}
        cache = partial(
            DownloadCache, **shared, steps=self.steps, quota=Bucket(), capacity=1000,
            entries_max=10, running_max=3, queued_max=100, on_loaded=lambda _: None,
        )  # fmt: skip
        self.context = TieredContext(
            clock=Timeline(world.clock), call_later=world.call_later,
            entropy=SeededEntropy(world.random), tasks=self.steps, copies=self.steps,
            copy_quota=Bucket(), chunks=cache(on_evicted=chunks.CachedChunk.close),
            write_epochs_of=lambda log: log.leader_epochs.persist_in_steps(log.directory.disk, lambda: True),
            lookups=cache(), checkpoint_log_starts=lambda _, then: then(),
            store_chunk=lambda content, _: chunks.CachedChunk(
                content, world.cache_dir, PageCache(), world.clock
            ),
        )  # fmt: skip
        objects = PartitionObjects(world, "p/")
        self.task = PartitionTask(
            self.context, self.partition, objects, is_online=lambda: True, wake=lambda: None
        )
        self.log.remote = RemoteLog(self.task)

    def become(self, epoch, *, leader=True):
        self.partition.leader_id, self.partition.leader_epoch = int(leader), epoch
        return self

    def append(self, *batches):
        for one in batches:
            self.log.append([one], leader_epoch=self.partition.leader_epoch, origin=AppendOrigin.REPLICATION)
        self.log.flush()
        self.partition._high_watermark = self.log.log_end_offset_metadata
        self.log.high_watermark_advanced(self.log.log_end_offset)

    def start(self):
        def rounds():
            self.is_running = True
            while (yield from self.task.run(may_write=True)):
                pass
            self.is_running = False
            assert isinstance(self.task.error, StoreError | ApiError | None), self.task.error

        if not self.is_running:
            self.steps.run(rounds())

    def settle(self):
        self.start()
        self.world.run()

    def fetch(self, offset):
        records = self.log.read(offset, self.log.log_end_offset_metadata, 1, min_one_message=True).records
        if records is None:
            return None
        content = records.read()
        records.release()
        return content

    def read(self):
        offset, found = self.log.log_start_offset, []
        while offset < self.log.log_end_offset:
            if content := self.fetch(offset):
                offset = next(iter_batches(content))[1].next_offset
                found.append(content[16:])
            self.world.run()
        return found


def numbered(*bounds):
    return [batch(timestamp=number) for number in range(*bounds)]


def stored(batches):
    return [one[16:] for one in batches]


@pytest.fixture
def world(tmp_path, monkeypatch):
    monkeypatch.setattr(chunks, "CHUNK_BYTES", 200)
    made = FlakyStore(tmp_path)
    yield made
    for node in made.nodes:
        node.context.chunks.close()


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("seed", seeds(25, 100, 500))
def test_no_record_is_lost_with_deposed_leaders_uploading_and_store_requests_failing(world, seed):
    rng = world.random
    rng.seed(seed)
    nodes = [Node(world, size) for size in (250, 400, 600)]
    world.failure_rate, history, start = 0.03, [], 0

    def catch_up(node):
        for written_in, one in history[node.log.log_end_offset :]:
            node.become(written_in, leader=False).append(one)
        return node

    for epoch in range(8):
        leader = catch_up(rng.choice(nodes)).become(epoch)  # earlier leaders still believe that they lead
        for _ in range(rng.randrange(25)):
            history.append((epoch, batch(timestamp=len(history))))
            leader.append(history[-1][1])
            rng.choice(nodes).start()
            world.run(rng.randrange(80))
            if world.late and rng.random() < 0.1:
                world.late.pop(0)()
        if rng.random() < 0.3:
            start = rng.randint(start, len(history))
            leader.log.advance_log_start(start)
    world.failure_rate = 0
    world.jobs += world.late
    world.run()
    for node in nodes:
        catch_up(node).become(8, leader=node is nodes[0]).log.advance_log_start(start)
        node.settle()
        assert node.task.error is None
        assert node.read() == stored(one for _, one in history[start:])
    assert len(nodes[0].log.segments) == 1
    assert world.children("p/segments/") == [f"{segment.name}/" for segment in nodes[0].task.history.segments]


@pytest.mark.parametrize("end", [20, 60], ids=["name taken", "name deleted again"])
def test_a_deposed_leader_with_a_shorter_retention_deletes_nothing(world, end):
    old, new = Node(world).become(0), Node(world).become(0, leader=False)
    for node in (old, new):
        node.append(*numbered(20))
        node.settle()

    def take_over_first(*arguments, **options):
        del world.put
        new.become(1).append(*numbered(20, end))
        new.settle()
        world.put(*arguments, **options)

    world.put = take_over_first
    old.log.config = replace(old.log.config, retention_ms=0)
    old.settle()
    assert isinstance(old.task.error, ObjectExistsError)
    old.settle()
    assert "epoch 1 has taken over" in str(old.task.error)
    new.settle()
    assert (old.log.log_start_offset, new.read()) == (0, stored(numbered(end)))


def test_after_an_unclean_election_the_lost_history_is_kept_but_not_served(world):
    old, new = Node(world).become(0), Node(world).become(0, leader=False)
    old.append(*numbered(30))
    old.settle()
    new.append(*numbered(12))
    new.settle()
    new.become(1).append(*numbered(100, 130))
    new.settle()
    assert (new.log.local_log_start_offset, new.read()) == (40, stored(numbered(12) + numbered(100, 130)))
    old.become(2).settle()
    assert old.read() == stored(numbered(30))


def test_an_empty_leader_does_not_apply_the_old_log_start_to_new_records(world):
    old, new = Node(world).become(0), Node(world).become(1)
    old.append(*numbered(30))
    old.log.advance_log_start(12)
    old.settle()
    new.append(*numbered(100, 130))
    new.settle()
    assert new.read() == stored(numbered(100, 130))


def test_a_new_follower_takes_epochs_and_producers_from_the_store(world):
    leader, follower, results = Node(world).become(0), Node(world).become(2, leader=False), []
    leader.append(*numbered(7))
    leader.become(1).append(
        batch(timestamp=7, producer_id=9, producer_epoch=0, base_sequence=0, is_transactional=True),
        *numbered(4),
    )
    leader.settle()
    assert leader.task.copied_end == 5, "the last stable offset is 7"
    leader.log.config = replace(leader.log.config, segment_ms=2**62)
    leader.append(marker(9, commit=False))
    for epoch in (1, 2):
        leader.become(epoch).settle()
        follower.log.remote.restore(results.append)
        world.run()
    assert results == [False, True]
    assert follower.read() == leader.read()[:10]
    follower.append(*numbered(2))
    follower.log.truncation.truncate_to(10)
    follower.storage.disk.crash(world.random)
    for log in (follower.log, follower.storage.open()):
        assert (log.log_start_offset, log.local_log_start_offset, log.log_end_offset) == (0, 10, 10)
        assert log.leader_epochs.entries == [(0, 0), (1, 7)]
        assert log.first_unstable_offset.message_offset == 7
    log.truncation.truncate_to(8)
    assert (log.log_start_offset, log.log_end_offset) == (0, 0)


def test_a_follower_restored_from_the_store_detects_duplicates_of_a_producers_last_five_batches(world):
    leader, follower = Node(world).become(0), Node(world).become(0, leader=False)
    batches = [batch(producer_id=9, producer_epoch=0, base_sequence=number) for number in range(11)]
    leader.append(*batches)
    leader.settle()
    follower.log.remote.restore(lambda _: None)
    world.run()
    retried = [follower.log.append([one], leader_epoch=1) for one in batches[5:10]]
    assert [(one.duplicate, one.first_offset) for one in retried] == [(True, n) for n in range(5, 10)]


def restoring_follower(world):
    """Return a follower with two old batches that has begun to restore the offsets below 10."""
    leader, follower = Node(world).become(0), Node(world).become(0, leader=False)
    leader.append(*(batch(producer_id=9, producer_epoch=0, base_sequence=number) for number in range(11)))
    leader.settle()
    follower.append(*numbered(2))
    follower.log.remote.restore(lambda _: None)
    return follower


def test_a_restore_syncs_only_on_worker_threads(world):
    follower, threads, synced = restoring_follower(world), [], []

    def run_blocking(work, done):
        threads.append(work)
        work()
        threads.pop()
        world.jobs.append(partial(done, None))

    follower.steps.run_blocking = run_blocking
    follower.storage.disk.on_operation = lambda what, _: "sync" in what and synced.append(bool(threads))
    world.run()
    assert follower.log.log_end_offset == 10
    assert set(synced) == {True}


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("seed", range(5))
def test_power_loss_during_a_restore_leaves_the_new_log_start_only_with_its_epochs_and_producers(world, seed):
    follower, copies, ends = restoring_follower(world), [], set()
    disk = follower.storage.disk
    disk.on_operation = lambda *_: copies.append(deepcopy(disk))
    world.run()
    disk.on_operation = None
    for number, copy in enumerate([*copies, *(deepcopy(disk) for _ in range(20))]):
        copy.on_operation = None
        copy.crash(random.Random(f"{seed} {number}"))
        restarted = LogHarness(copy, config=follower.log.config)
        log = restarted.open()
        assert not [name for name in restarted.names() if name.endswith(".tmp")]
        ends.add(log.log_end_offset)
        if log.log_end_offset == 10:
            assert log.leader_epochs.entries == [(0, 0)]
            retry = batch(producer_id=9, producer_epoch=0, base_sequence=5)
            assert log.append([retry], leader_epoch=1).duplicate
        else:
            assert 10 not in log.producers.snapshot_offsets
    assert ends == {0, 2, 10}


def test_startup_keeps_temporary_files_that_no_restore_writes(world):
    storage = Node(world).storage
    path = storage.open().path
    others = {"notes.tmp", "10.snapshot.tmp", f"{10:020}.log.tmp", f"{10:020}.snapshot.tmp.bak"}
    for name in *others, f"{10:020}.snapshot.tmp":
        storage.disk.open(f"{path}/{name}", create=True).close()
    storage.open()
    assert {name for name in storage.names() if ".tmp" in name} == others


def test_a_new_leader_epoch_cancels_a_restore_at_any_step(world):
    for steps in count(1):
        world.objects.clear()
        follower = restoring_follower(world)
        world.run(steps)
        if follower.log.log_end_offset == 10:
            break
        assert follower.partition.high_watermark <= follower.log.log_end_offset
        follower.become(1, leader=False).append(*numbered(1))
        end = follower.log.log_end_offset
        world.run()
        assert (follower.log.log_end_offset, follower.task.error) == (end, None)
        assert not [name for name in follower.storage.names() if ".snapshot" in name or ".batches" in name]
        follower.storage.disk.crash(world.random)
        assert follower.storage.open().leader_epochs.entries[-1] == (1, end - 1)


def test_a_corrupt_local_segment_is_neither_copied_nor_deleted(world):
    node = Node(world).become(0)
    node.append(*numbered(20))
    node.log.segments.floor(5).leased.file.write_at(310, [b"!"])
    node.settle()
    assert "corrupt batch" in str(node.task.error)
    assert (node.task.copied_end, node.log.local_log_start_offset) == (5, 5)


def test_an_unsynced_segment_is_not_uploaded(world):
    node = Node(world).become(0)
    node.append(*numbered(7))
    for one in numbered(7, 20):
        node.log.append([one], leader_epoch=0)
    node.partition._high_watermark = node.log.log_end_offset_metadata
    node.settle()
    assert (node.log.recovery_point, node.task.copied_end) == (7, 5)


def test_a_follower_keeps_copied_segments_above_its_high_watermark(world):
    leader, follower = Node(world).become(0), Node(world).become(0, leader=False)
    for node in (leader, follower):
        node.append(*numbered(20))
    follower.partition._high_watermark = follower.log.offset_metadata(7)
    for node in (leader, follower):
        node.settle()
    assert (leader.log.local_log_start_offset, follower.log.local_log_start_offset) == (15, 5)


def test_a_leader_that_is_deposed_during_an_upload_does_not_commit_it(world):
    node = Node(world).become(0)
    node.append(*numbered(20))

    def put(key, *arguments, **options):
        if "/segments/" in key:
            node.become(1, leader=False)
        FlakyStore.put(world, key, *arguments, **options)

    world.put = put
    node.settle()
    assert node.task.objects.latest().segments == ()


def test_remote_log_copy_disable_stops_uploads_and_keeps_all_records_readable(world):
    node = Node(world).become(0)
    node.append(*numbered(12))
    node.settle()
    node.log.config = replace(node.log.config, remote_log_copy_disable=True)
    node.append(*numbered(12, 30))
    node.settle()
    assert (node.task.copied_end, node.read()) == (10, stored(numbered(30)))


def test_local_retention_ms_rolls_uploads_and_deletes_an_idle_active_segment(world):
    node = Node(world).become(0)
    node.log.config = replace(node.log.config, local_retention_bytes=-2, local_retention_ms=1000)
    node.append(*[batch()] * 7)
    for elapsed_ms, copied, local_start in ((1000, 5, 0), (1, 7, 7)):
        world.clock.advance_ms(elapsed_ms)
        node.settle()
        node.log.flush()
        node.settle()
        assert (node.task.copied_end, node.log.local_log_start_offset) == (copied, local_start)


@pytest.mark.parametrize(
    ("lag_ms", "lag_bytes", "copied"),
    [(0, -1, 10), (1000, -1, 10), (1001, -1, 0), (-1, -1, 0), (-1, 0, 10), (1001, 7 * len(batch()), 5)],
)
def test_an_upload_starts_once_either_the_time_lag_or_the_byte_lag_is_reached(
    world, lag_ms, lag_bytes, copied
):
    node = Node(world).become(0)
    node.log.config = replace(
        node.log.config, local_retention_bytes=-2, remote_copy_lag_ms=lag_ms, remote_copy_lag_bytes=lag_bytes
    )
    node.append(*[batch()] * 12)
    world.clock.advance_ms(1000)
    node.settle()
    assert node.task.copied_end == copied


@pytest.mark.parametrize(("retention_bytes", "start"), [(1, 10), (0, 12)])
@pytest.mark.parametrize("committed", [False, True])
def test_a_crash_after_uncopied_segments_expire_leaves_no_gap(world, retention_bytes, start, committed):
    node = Node(world).become(0)
    node.log.config = replace(node.log.config, remote_log_copy_disable=True, retention_bytes=retention_bytes)
    node.append(*numbered(12))
    node.settle()
    delete_expired(node.log, 12, RetentionRules(now_ms=0))
    if committed:
        node.settle()
    node.log.log_start_offset = 0  # as recovery finds it in the last checkpoint
    node.become(1).settle()
    assert node.read() == stored(numbered(start if committed else 0, 12))


def test_offsets_after_the_last_remote_snapshot_stay_local_for_new_followers(world):
    node = Node(world).become(0)
    node.append(*[batch()] * 12)
    node.log.producers.drop_snapshot(10)
    node.settle()
    assert (node.task.copied_end, node.log.local_log_start_offset) == (10, 5)
    node.append(*[batch()] * 5)
    node.settle()
    assert node.log.local_log_start_offset == 15


def test_a_log_with_compaction_gaps_is_uploaded_and_read_back_whole(world):
    node = Node(world).become(0)
    for number, one in enumerate(numbered(12)):
        node.log.append_as_follower((10 * number).to_bytes(8) + one[8:12] + bytes(4) + one[16:])
    node.append()
    node.settle()
    assert node.log.local_log_start_offset > 90
    assert node.read() == stored(numbered(12))


def test_quotas_pace_uploads_and_downloads(world):
    node = Node(world).become(0)
    node.append(*numbered(51))
    for quota, action in ((node.context.copy_quota, node.settle), (node.context.chunks.quota, node.read)):
        began_ms = world.clock.monotonic_ms()
        quota.set_rate(len(batch()), began_ms)
        action()
        indexes = sum(segment.index_size for segment in node.task.history.segments) * (action == node.read)
        assert 48_000 <= world.clock.monotonic_ms() - began_ms <= 51_000 + 1000 * indexes / len(batch())


def test_more_readers_than_cache_space_all_make_progress(world):
    node = Node(world).become(0)
    node.append(*numbered(201))
    node.settle()
    offsets = list(range(0, 200, 10))
    for _ in range(20_000):
        offsets = [offset + bool(node.fetch(offset)) for offset in offsets if offset % 10 < 9]
        world.run(3)
        assert node.context.chunks.size <= 1000
    assert not offsets


def test_a_missing_manifest_is_an_error_and_no_remote_segment_is_deleted(world):
    old, new = Node(world).become(0), Node(world).become(1)
    old.append(*numbered(20))
    old.settle()
    world.delete("p/manifests/")
    before = dict(world.objects)
    for node in (old, new):
        node.settle()
        assert "missing" in str(node.task.error)
    assert world.objects == before


def test_a_store_without_conditional_writes_is_refused(world):
    world.put = lambda *_, **__: None
    with pytest.raises(StoreError, match="ignores conditional writes"):
        check_store(world)


@pytest.mark.parametrize("delete_on_disable", [False, True])
def test_a_running_task_deletes_all_segments_only_with_delete_on_disable(world, delete_on_disable):
    def segment_objects():
        return {key for key in world.objects if "/segments/" in key}

    node = Node(world).become(0)
    node.append(*numbered(12))
    node.settle()
    uploaded = segment_objects()
    assert uploaded
    node.log.config = replace(
        node.log.config, remote_storage_enable=False, remote_log_delete_on_disable=delete_on_disable
    )
    node.settle()
    assert segment_objects() == (set() if delete_on_disable else uploaded)


def test_a_store_that_refuses_deletions_still_gets_every_segment_and_is_swept_later(world, monkeypatch):
    def refuse(_):
        raise StoreError("access denied")

    node = Node(world).become(0)
    node.append(*numbered(20))
    node.settle()
    node.log.advance_log_start(10)
    with monkeypatch.context() as patch:
        patch.setattr(world, "delete", refuse)
        node.append(*numbered(20, 200))
        node.settle()
        assert "access denied" in str(node.task.error)
        assert node.task.copied_end == node.log.segments.active.base_offset
    node.settle()
    assert node.task.error is None
    assert len(world.children("p/segments/")) == len(node.task.history.segments)
    assert node.read() == stored(numbered(10, 200))


def test_a_segment_that_is_too_corrupt_to_upload_is_reported_as_damage(world):
    node = Node(world).become(0)
    corrupt = bytearray(batch())
    corrupt[-1] ^= 1
    node.append(bytes(corrupt), *numbered(20))
    node.settle()
    assert "cannot be uploaded" in node.log.corruption


@pytest.mark.extended
def test_a_deleted_topic_whose_objects_cannot_be_deleted_holds_back_no_other(world, monkeypatch):
    def delete(prefix):
        if prefix == topic_prefix("c", locked):
            raise StoreError("access denied")

    locked, other = b"a" * 16, b"b" * 16
    monkeypatch.setattr(world, "delete", delete)
    topics = TieredTopics(MemoryDisk(world.clock), "", world, "c")
    topics.note_deleted({locked, other})
    for _ in range(2):
        StepRunner().run(topics.update(set(), topics.deleted))
    assert topics.deleted == {locked}
