"""Brokers with tiered storage, and a client that can query both tiers."""

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from barnabas.base.errors import ErrorCode
from barnabas.net import local_client
from barnabas.protocol import messages as m
from barnabas.protocol.record_batch import iter_batches
from harness.broker import BarnabasBroker
from harness.s3 import S3
from harness.wire import Wire

EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, PENDING_UPLOAD = -2, -3, -4, -5, -6

PROMPT = {
    "log.initial.task.delay.ms": "0",
    "log.flush.scheduler.interval.ms": "20",
    "log.retention.ms": "-1",
    "log.segment.delete.delay.ms": "0",
    "remote.log.manager.task.interval.ms": "50",
    "remote.log.manager.task.retry.backoff.max.ms": "50",
}
TIERED = {"remote_storage_enable": "true", "internal_segment_bytes": "10000", "local_retention_bytes": "1"}
"""Topic configs that keep only the active segment local."""


def tiered_broker(
    directory: Path, s3: S3 | None = None, overrides: dict[str, str] | None = None, *arguments: str
) -> BarnabasBroker:
    """Return an unstarted broker that tiers to `s3` (prefix `directory.name`), else to `directory/store`."""
    if s3 is None:
        (directory / "store").mkdir(parents=True, exist_ok=True)
        store = {
            "remote.log.storage.system.enable": "true",
            "remote.log.storage.url": (directory / "store").as_uri(),
        }
    else:
        store = s3.overrides(directory.name)
    return BarnabasBroker(
        directory, overrides=PROMPT | store | (overrides or {}), program=s3 and s3.program(*arguments)
    )


def statistics(broker: BarnabasBroker) -> dict[str, Any]:
    return local_client.ask(local_client.socket_path(str(broker.data_dir)), "statistics", timeout_s=60)[
        "tiered"
    ]


class TieredWire(Wire):
    def lookup(self, topic: str, timestamp: int, partition: int = 0, timeout_ms: int = 0) -> Any:
        one = m.ListOffsetsRequestListOffsetsPartition(partition_index=partition, timestamp=timestamp)
        topics = [m.ListOffsetsRequestListOffsetsTopic(name=topic, partitions=[one])]
        return (
            self.ask(m.ListOffsetsRequest(replica_id=-1, topics=topics, timeout_ms=timeout_ms), 11)
            .topics[0]
            .partitions[0]
        )

    def alter(self, topic: str, **configs: str) -> Any:
        changes = [
            m.IncrementalAlterConfigsRequestAlterableConfig(name=name.replace("_", "."), value=value)
            for name, value in configs.items()
        ]
        resource = m.IncrementalAlterConfigsRequestAlterConfigsResource(
            resource_type=2, resource_name=topic, configs=changes
        )
        return self.ask(m.IncrementalAlterConfigsRequest(resources=[resource]), 1).responses[0]

    def delete_records(self, topic: str, offset: int) -> None:
        one = m.DeleteRecordsRequestDeleteRecordsPartition(partition_index=0, offset=offset)
        topics = [m.DeleteRecordsRequestDeleteRecordsTopic(name=topic, partitions=[one])]
        assert (
            self.ask(m.DeleteRecordsRequest(topics=topics, timeout_ms=30_000), 2)
            .topics[0]
            .partitions[0]
            .error_code
            == 0
        )

    def scan(self, topic: str, offset: int = 0, end: int | None = None, **options: int) -> Iterator[bytes]:
        """Yield the batches from `offset` to `end`, each from its magic byte on; retry storage errors."""
        end, deadline = end or self.end_offset(topic), time.monotonic() + 60
        while offset < end:
            fetched = self.fetch(topic, offset, **options)
            assert fetched.error_code in (0, ErrorCode.KAFKA_STORAGE_ERROR), fetched
            assert time.monotonic() < deadline, f"stuck at offset {offset}"
            for position, header in iter_batches(fetched.records or b"", allow_partial_tail=True):
                assert header.base_offset <= offset <= header.last_offset
                offset, deadline = header.next_offset, time.monotonic() + 60
                yield bytes(fetched.records[position + 16 : position + header.size_bytes])
