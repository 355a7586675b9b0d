"""A log of several small segments, and ways to damage its files."""

from barnabas.storage.log import Log
from barnabas.storage.log_config import LogConfig
from tests.support.storage_setup import FIRST_TIMESTAMP, LogHarness, batch

SIZE = len(batch())
CONFIG = LogConfig(segment_bytes=4 * SIZE, index_interval_bytes=0, retention_ms=-1)


def filled(batches: int = 10, config: LogConfig = CONFIG) -> tuple[LogHarness, Log]:
    harness = LogHarness(config=config)
    log = harness.open()
    for number in range(batches):
        log.append([batch(timestamp=FIRST_TIMESTAMP + number)], leader_epoch=number // 4)
    return harness, log


def name(offset: int, suffix: str = "log") -> str:
    return f"{offset:020d}.{suffix}"


def damage(harness: LogHarness, file_name: str, position: int, content: bytes) -> None:
    harness.disk.open(f"{harness.path}/{file_name}").write_at(position, [content])
