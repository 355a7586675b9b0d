"""Wires tiered storage into a broker and schedules its tasks. Imported only when it is enabled."""

import logging
from collections.abc import Callable
from dataclasses import asdict, dataclass
from functools import partial
from typing import Any

from barnabas.base.entropy import Entropy
from barnabas.base.retries import next_backoff
from barnabas.config.definitions import ConfigError
from barnabas.config.settings import Settings
from barnabas.handlers.services import BrokerServices
from barnabas.metadata.image import MetadataDelta
from barnabas.metadata.takeover import tiered_topics
from barnabas.net.reactor import Reactor
from barnabas.replica.partition import Partition
from barnabas.replica.partition_state import PartitionState
from barnabas.replica.produce import INTERNAL_TOPICS
from barnabas.storage.log_config import INT64_MAX
from barnabas.system.disk import Disk
from barnabas.system.page_cache import PageCache
from barnabas.system.worker import WorkerPool
from barnabas.tiered.cache import DownloadCache, Entry
from barnabas.tiered.chunks import CachedChunk
from barnabas.tiered.context import TieredContext
from barnabas.tiered.layout import topic_prefix
from barnabas.tiered.objects import PartitionObjects
from barnabas.tiered.purges import Purges
from barnabas.tiered.remote_log import RemoteLog
from barnabas.tiered.store import ObjectStore, StoreError, open_store
from barnabas.tiered.task import PartitionTask
from barnabas.tiered.topics import TieredTopics
from barnabas.timing.steps import StepRunner, Steps
from barnabas.timing.token_bucket import Bucket

_log = logging.getLogger(__name__)

_TICK_MS = 500
_CACHE_FILES_MAX = 256
_LOOKUP_CACHE_BYTES = 4 * 1024 * 1024
_ERROR_LOG_INTERVAL_MS = 5000


@dataclass(slots=True)
class _Schedule:
    due_ms: int = 0
    backoff_ms: int = 0
    is_running: bool = False


def open_configured_store(settings: Settings, disk: Disk) -> ObjectStore:
    """Return the store without contacting it. Raises ConfigError if it or the cache cannot be used."""
    cache_dir = settings.text("remote.log.cache.dir")
    if cache_dir and not disk.is_dir(cache_dir):
        raise ConfigError(f"remote.log.cache.dir: {cache_dir} is not a directory")
    try:
        return open_store(
            *(settings.text(f"remote.log.storage.{key}") or "" for key in ("url", "endpoint", "region"))
        )
    except StoreError as error:
        raise ConfigError(f"remote.log.storage.url: {error}") from None


class Tiering:
    """Runs a broker's tiered storage. Startup does not contact the store, so local traffic never waits.

    Args:
        directory: where the list of tiered topics is kept.

    Raises:
        ConfigError: the store or the cache directory cannot be used as configured.
    """

    def __init__(
        self,
        services: BrokerServices,
        current_settings: Callable[[], Settings],
        *,
        reactor: Reactor,
        entropy: Entropy,
        disk: Disk,
        directory: str,
    ) -> None:
        self._services = services
        self._current_settings = current_settings
        self._reactor = reactor
        self._clock = services.timeline
        self._pools: list[WorkerPool] = []
        self._tasks: dict[Partition, tuple[PartitionTask, _Schedule]] = {}
        self._topics_schedule = _Schedule()
        self._enabled: set[bytes] = set()
        self._scan_is_due = False
        self._log_errors_from_ms = 0
        settings = current_settings()
        self._store = open_configured_store(settings, disk)
        self._topics = TieredTopics(disk, directory, self._store, services.cluster_id)
        self._topics.note_deleted(
            self._topics.recorded.intersection(services.replicas.partitions.deleted_topic_ids)
        )
        for topic_id in sorted(
            self._topics.recorded - self._topics.deleted - set(services.image.topics_by_id)
        ):
            _log.warning(
                "keeping the objects under %s: their topic is unknown, but its deletion was not seen; "
                "delete them yourself if the topic is gone for good",
                topic_prefix(services.cluster_id, topic_id),
            )
        self._interval_ms = settings.integer("remote.log.manager.task.interval.ms")
        self._backoff_ms = settings.integer("remote.log.manager.task.retry.backoff.ms")
        self._backoff_max_ms = settings.integer("remote.log.manager.task.retry.backoff.max.ms")
        self._closer = self._runner("closer")
        self._context = self._make_context(settings, entropy)
        self._configure()
        self._purges = Purges(
            disk, directory, self._runner("purges", 1).run_blocking, may_have_purged=self._may_have_purged()
        )
        self._purges.keep_only(services.image.topics_by_id)
        services.replicas.record_purge = self._record_purge
        self._tick()

    def _may_have_purged(self) -> bool:
        registry, tiered = self._services.logs.registry, self._enabled | self._topics.recorded
        if tiered and any(registry.checkpoints.unopened_starts.values()):
            return True
        return any(log.log_start_offset > 0 and log.topic_id in tiered for log in registry.logs.values())

    def _make_context(self, settings: Settings, entropy: Entropy) -> TieredContext:
        cache_dir, page_cache = settings.text("remote.log.cache.dir"), PageCache()
        readers = settings.integer("remote.log.reader.threads")
        cache = partial(
            DownloadCache,
            clock=self._clock,
            steps=self._runner("reader", readers),
            call_later=self._reactor.call_later,
            quota=Bucket(),
            running_max=readers,
            queued_max=settings.integer("remote.log.reader.max.pending.tasks"),
            on_loaded=self._downloaded,
        )
        return TieredContext(
            clock=self._clock,
            entropy=entropy,
            call_later=self._reactor.call_later,
            tasks=self._runner("task", settings.integer("remote.log.manager.expiration.thread.pool.size")),
            copies=self._runner("copier", settings.integer("remote.log.manager.copier.thread.pool.size")),
            copy_quota=Bucket(),
            chunks=cache(
                capacity=settings.integer("remote.log.cache.bytes"),
                entries_max=_CACHE_FILES_MAX,
                on_evicted=self._free,
            ),
            lookups=cache(capacity=_LOOKUP_CACHE_BYTES, entries_max=4096),
            store_chunk=lambda content, log_dir: CachedChunk(
                content, cache_dir or log_dir, page_cache, self._services.clock
            ),
            checkpoint_log_starts=self._services.logs.registry.checkpoints.when_log_starts_are_written,
            write_epochs_of=self._services.logs.registry.checkpoints.write_epochs_of,
            lower_recovery_point=self._services.logs.registry.lower_recovery_point,
            checkpoint_recovery_points=self._services.logs.checkpoint_recovery_points,
            trusts_future_timestamps=self._services.logs.registry.config.trusts_future_timestamps,
        )

    def _runner(self, name: str, threads: int | None = None) -> StepRunner:
        pool = WorkerPool(
            self._reactor.call_soon_threadsafe, threads_max=threads, name=f"barnabas-remote-{name}"
        )
        self._pools.append(pool)
        return StepRunner(self._clock.monotonic_us, self._reactor.call_at_turn_end, pool.run)

    def _free(self, chunk: CachedChunk) -> None:
        if self._pools and chunk.leased.holders == 1:  # freeing its pages would pause the event loop
            self._closer.run_blocking(chunk.close, lambda _: None)
        else:
            chunk.close()

    def _configure(self) -> None:
        settings, context, image = self._current_settings(), self._context, self._services.image
        self._services.fetches.reader.remote_wait_ms = settings.integer("remote.fetch.max.wait.ms")
        context.lookup_timeout_ms = settings.integer("remote.list.offsets.request.timeout.ms")
        for quota, kind in ((context.copy_quota, "copy"), (context.chunks.quota, "fetch")):
            rate = settings.integer(f"remote.log.manager.{kind}.max.bytes.per.second")
            quota.set_rate(None if rate == INT64_MAX else rate, self._clock.monotonic_ms())
        names = image.topics.keys() & tiered_topics(image)
        for name in names & INTERNAL_TOPICS:  # coordinators load from local segments only
            _log.warning("remote.storage.enable has no effect on the internal topic %s", name)
            for log in self._services.logs.registry.logs.values():
                if log.topic == name and log.directory.online:
                    log.advance_log_start(log.local_log_start_offset)
        enabled = {image.topics[name].topic_id for name in names - INTERNAL_TOPICS}
        if enabled - self._enabled:
            # From now on, the first segment no longer shows where these logs start.
            self._services.logs.registry.checkpoints.write_log_starts()
        self._enabled = enabled

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Update tiered storage after topic, leadership or config changes; call after the replica manager."""
        if delta.topic_ids_deleted:
            self._topics.note_deleted(delta.topic_ids_deleted & (self._enabled | self._topics.recorded))
            self._purges.keep_only(self._services.image.topics_by_id)
        if delta.configs_changed or delta.topics_deleted:
            self._configure()
        if delta.configs_changed or delta.topics_deleted or delta.partitions_changed:
            self._scan_soon()

    def _record_purge(self, partitions: list[Partition], then: Callable[[], None]) -> None:
        """Store a purge locally before it is acknowledged, so that it need not wait for the store."""
        tiered = [
            one
            for one in partitions
            if one.topic_id in self._enabled or one.topic_id in self._topics.recorded
        ]
        if tiered:
            self._purges.write([(one.topic_id, one.log) for one in tiered], then)
        else:
            then()

    def close(self) -> None:
        """Stop without waiting for store requests, which may hang. Abandoning them is as safe as a crash."""
        while self._pools:
            self._pools.pop().close()
        self._context.chunks.close()

    # Scheduling

    def _tick(self) -> None:
        self._reactor.call_later(min(self._interval_ms, _TICK_MS), self._tick)
        self._context.tasks.run(self._scan())

    def _scan_soon(self) -> None:
        if not self._scan_is_due:
            self._scan_is_due = True
            self._reactor.call_at_turn_end(partial(self._context.tasks.run, self._scan()))

    def _scan(self) -> Steps[None]:
        self._scan_is_due = False
        now_ms, topics, known = self._clock.monotonic_ms(), self._topics, self._services.image.topics_by_id
        hosted = self._services.replicas.partitions.by_name
        for topic in filter(None, map(known.get, self._enabled | topics.recorded)):
            for number in list(topic.partitions):
                yield None
                partition = hosted.get((topic.name, number))
                if (
                    partition
                    and partition.topic_id == topic.topic_id
                    and partition.state is PartitionState.ONLINE
                ):
                    self._ensure_task(partition, now_ms)
        self._purges.write_changes()
        for partition in [p for p in self._tasks if p.state is not PartitionState.ONLINE]:
            if not self._tasks[partition][1].is_running:
                del self._tasks[partition]
        in_use = {partition.topic_id for partition in self._tasks}
        added = in_use - topics.recorded
        deleted = topics.deleted - in_use
        schedule = self._topics_schedule
        if (
            (added or deleted or not topics.store_is_checked)
            and not schedule.is_running
            and schedule.due_ms <= now_ms
        ):
            self._context.tasks.run(self._update_topics(added, deleted))

    def _ensure_task(self, partition: Partition, now_ms: int) -> None:
        if partition not in self._tasks:
            prefix = f"{topic_prefix(self._services.cluster_id, partition.topic_id)}{partition.partition}/"
            task = PartitionTask(
                self._context,
                partition,
                PartitionObjects(self._store, prefix),
                is_online=lambda: partition.state is PartitionState.ONLINE,
                wake=partial(self._services.replicas.bounds_moved, partition),
            )
            self._tasks[partition] = task, _Schedule()
        (task, schedule), log = self._tasks[partition], partition.log
        self._purges.exchange(partition.topic_id, log)
        hold = self._context.clock.hold_on(log.topic, log.partition)
        deletes = log.config.remote_log_delete_on_disable and not log.config.remote_storage_enable
        if hold is not None:
            hold.note(log.topic, log.partition, "remote.log.delete.on.disable", is_at_risk=deletes)
        if log.config.remote_storage_enable:
            log.remote = log.remote or RemoteLog(task)
        elif not deletes or hold is not None:
            return  # a config that is merely missing deletes nothing
        elif log.remote is not None:
            log.remote = None
            log.advance_log_start(log.local_log_start_offset)
            task.wake()
        if not schedule.is_running and (schedule.due_ms <= now_ms or task.is_outdated or task.has_new_purge):
            self._context.tasks.run(self._run(partition, task, schedule))

    def _run(self, partition: Partition, task: PartitionTask, schedule: _Schedule) -> Steps[None]:
        schedule.is_running = True
        may_write = self._topics.store_is_checked and partition.topic_id in self._topics.recorded
        while task.is_online() and (yield from task.run(may_write=may_write)):
            yield None
        interval_ms = self._interval_ms if task.log.config.remote_storage_enable else INT64_MAX
        self._reschedule(schedule, interval_ms, failed=task.error is not None or not may_write)

    def _update_topics(self, added: set[bytes], deleted: set[bytes]) -> Steps[None]:
        self._topics_schedule.is_running = True
        yield from self._topics.update(added, deleted)
        self._reschedule(self._topics_schedule, 0, failed=self._topics.error is not None)
        self._scan_soon()

    def _reschedule(self, schedule: _Schedule, interval_ms: int, *, failed: bool) -> None:
        longer_ms = next_backoff(schedule.backoff_ms, self._backoff_ms, self._backoff_max_ms)
        schedule.backoff_ms = longer_ms if failed else 0
        schedule.due_ms = self._clock.monotonic_ms() + (longer_ms if failed else interval_ms)
        schedule.is_running = False

    # Monitoring

    def _downloaded(self, entry: Entry) -> None:
        counters, now_ms = self._context.counters, self._clock.monotonic_ms()
        counters.downloads += 1
        if entry.error is None:
            counters.downloaded_bytes += entry.size
            return
        counters.download_errors += 1
        if now_ms >= self._log_errors_from_ms:
            self._log_errors_from_ms = now_ms + _ERROR_LOG_INTERVAL_MS
            _log.error(
                "a read from tiered storage failed: %s; check the store at remote.log.storage.url",
                entry.error,
            )

    def statistics(self) -> dict[str, Any]:
        """Return counters, cache statistics and a row per tiered partition."""
        chunks = self._context.chunks
        return asdict(self._context.counters) | {
            "cache_bytes": chunks.size,
            "queued_downloads": len(chunks.queued),
            "error": self._topics.error,
            "partitions": [
                task.statistics() for task, _ in self._tasks.values() if task.log.remote and task.is_online()
            ],
        }
