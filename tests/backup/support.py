"""Takes backups, and reads what they hold."""

import subprocess
import sys

from barnabas.operations.backup.taking import back_up
from barnabas.operations.offline.doctor.examination import examine
from barnabas.protocol.record_batch import iter_batches
from harness.batches import build_batch
from harness.waiting import wait_until

COMMAND = [sys.executable, "-m", "barnabas"]
SMALL_SEGMENTS = {"internal_segment_bytes": "2000", "file_delete_delay_ms": "0"}
BATCHES = [build_batch([bytes([number]) * 700]) for number in range(9)]


def run(*arguments):
    return subprocess.run([*COMMAND, *map(str, arguments)], capture_output=True, text=True, check=False)


def take(roots, path, *, separate=False, at="copying", then=lambda: None):
    """Back up in this process, and call `then` as the stage `at` begins."""
    calls = {at: then}

    def on_progress(stage, *_):
        if stage in calls:
            calls.pop(stage)()

    return back_up(list(map(str, roots)), str(path), separate=separate, wait_s=None, on_progress=on_progress)


def findings(*roots):
    found = examine(list(map(str, roots)), jobs=1, live=False, must_lock=False, on_progress=lambda *_: None)
    found.release()
    return [f"{one.file}: {one.cause}" for one in found.all_findings() if one.severity.value != "note"]


def links_in(*roots):
    return [path for root in roots for path in root.iterdir() if path.name.startswith("__barnabas_backup")]


def wait_until_released(*roots):
    wait_until(lambda: not links_in(*roots), "the links' deletion")


def fill(wire, topic, partitions=1, **configs):
    wire.make_topic(topic, partitions, **SMALL_SEGMENTS | configs)
    for partition in range(partitions):
        assert {wire.produce(topic, batch, partition).error_code for batch in BATCHES} == {0}


def assert_filled(wire, topic, partition=0, start=0):
    wait_until(lambda: not wire.fetch(topic, start, partition=partition).error_code, "the partition")
    assert wire.end_offset(topic, partition) == len(BATCHES)
    for offset in range(start, len(BATCHES)):
        records = bytes(wire.fetch(topic, offset, partition=partition).records)
        assert records[16 : next(iter_batches(records))[1].size_bytes] == BATCHES[offset][16:]
