"""A held log keeps the files of its moment, whatever happens before they are linked."""

import errno
import os
import random
from pathlib import Path

import pytest

from barnabas.base.clock import SystemClock
from barnabas.base.entropy import SystemEntropy
from barnabas.base.timeline import Timeline
from barnabas.storage.backup_links import HeldLog, Links
from barnabas.storage.backup_marks import LAST_BACKUP_FILE, last_backup_s
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_manager import LogManager
from barnabas.system.disk import OsDisk
from tests.backup.support import BATCHES

CONFIG = LogConfig(segment_bytes=2000, file_delete_delay_ms=0)


@pytest.fixture
def registry(tmp_path):
    logs = LogManager(
        disk=OsDisk(), clock=Timeline(SystemClock()), entropy=SystemEntropy(), directories=[str(tmp_path)],
        config_for=lambda _: CONFIG,
    )  # fmt: skip
    logs.start()
    log = logs.registry.get_or_create("t", 0, b"t" * 16, CONFIG)
    for batch in BATCHES:
        log.append([batch], leader_epoch=0)
    yield logs.registry
    logs.release()


@pytest.mark.parametrize("seed", range(8))
def test_appends_and_deletions_between_the_steps_change_nothing(registry, tmp_path, seed):
    rng, log, links = random.Random(seed), registry.get("t", 0), Links(OsDisk(), os.link, "0" * 32)
    active_indexes = log.segments.active.index_paths()
    before = {one.name: one.read_bytes() for one in tmp_path.glob("t-0/0*") if str(one) not in active_indexes}
    held = HeldLog(log, links)
    for _ in held.link_in_steps():
        if registry.get("t", 0) is not None:
            log.append([BATCHES[0]], leader_epoch=1)
            log.advance_log_start(rng.randrange(log.log_end_offset))
        if rng.random() < 0.3:
            registry.delete("t", 0)
        registry.deletions.run(2**62)
    moment = held.to_json()
    sizes = {f"{base:020d}.log": size for base, size in moment["segments"]}
    assert {name: Path(held.files[name]).read_bytes()[: sizes.get(name)] for name in before} == before
    assert (moment["start"], moment["end"], moment["epochs"]) == (0, 9, ((0, 0),))
    assert links.error is log.before_deletion is None


def test_a_file_system_without_hard_links_fails_the_backup_and_not_the_log(registry):
    def refuse(*_):
        raise OSError(errno.EPERM, "no links")

    log, links = registry.get("t", 0), Links(OsDisk(), refuse, "0" * 32)
    HeldLog(log, links)
    log.advance_log_start(8)
    assert (links.error.errno, log.directory.online, len(log.segments)) == (errno.EPERM, True, 1)


@pytest.mark.parametrize(
    ("content", "time_s"), [(b"17\n", 17), (b"17\r\n", 17), (b"", 0), (b"\xff\0", 0), (b"-1", 0)]
)
def test_an_unreadable_time_counts_as_no_backup(registry, tmp_path, content, time_s):
    (tmp_path / LAST_BACKUP_FILE).write_bytes(content)
    assert last_backup_s(registry.directories[0]) == time_s
