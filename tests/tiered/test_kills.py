"""Records survive kill -9 after every step of upload and deletion, and outages. With --exhaustive, 5 GB."""

import hashlib
import random
from contextlib import suppress
from pathlib import Path

import pytest

from barnabas.base.uuids import uuid_text
from barnabas.protocol import messages as m
from harness.batches import build_batch
from harness.tiered import EARLIEST, EARLIEST_LOCAL, TIERED, TieredWire, statistics, tiered_broker
from harness.waiting import wait_until
from harness.wire import ClosedError

pytestmark = pytest.mark.extended

UPLOAD_STEPS = (
    r"put .*\.log",
    r"put .*index\.json",
    r"put .*producers\.snapshot",
    r"index\.json\n(.*\n)*put .*manifests",
    r"index\.json\n(.*\n)*delete .*manifests",
    r"rename .*/t-0/.*\.log",
    r"rename .*/t-0/.*\.timeindex",
)
DELETION_STEPS = (r"put .*manifests", r"put .*manifests(.*\n)*delete .*segments")


@pytest.mark.timeout(1800)
@pytest.mark.parametrize(
    ("value_bytes", "per_segment", "cycles"),
    [
        (2000, 3, 1),
        pytest.param(500_000, 50, 1, marks=pytest.mark.slow),
        pytest.param(500_000, 50, 9, marks=pytest.mark.exhaustive),
    ],
)
def test_tiered_records_survive_outages_and_kills_during_uploads_and_deletions(
    tmp_path, s3, proxy, value_bytes, per_segment, cycles
):
    trigger = tmp_path / "trigger"
    segment_bytes = (value_bytes + 100) * per_segment
    budget, cache_bytes = 8 * value_bytes * per_segment, 2 * segment_bytes
    script = str(Path(__file__).with_name("dying_broker.py"))
    broker = tiered_broker(
        tmp_path, proxy.s3, {"remote.log.cache.bytes": str(cache_bytes)}, script, str(trigger)
    )

    def batch(offset):
        return build_batch([random.Random(offset).randbytes(value_bytes)])

    def call(method, *arguments):
        with TieredWire(broker.port, 60) as wire:
            return getattr(wire, method)("t", *arguments)

    def produce(end):
        with TieredWire(broker.port, 60) as wire:
            for offset in range(wire.end_offset("t"), end):
                wire.append("t", batch(offset))
                acknowledged[0] = offset + 1

    def kill_after(step, action, *arguments):
        trigger.with_suffix(".new").write_text(step)
        trigger.with_suffix(".new").rename(trigger)
        with suppress(OSError, ClosedError):
            action(*arguments)
        wait_until(lambda: not broker.running, f"the step {step}")
        broker.kill()
        assert sum(path.stat().st_size for path in broker.data_dir.glob("t-0/*.log")) + cache_bytes <= budget
        trigger.unlink()
        broker.start()

    def check(start):
        with TieredWire(broker.port, 60) as wire:
            read, written = hashlib.sha256(), hashlib.sha256()
            for offset, content in zip(range(start, end), wire.scan("t", start), strict=True):
                read.update(content)
                written.update(batch(offset)[16:])
        assert read.digest() == written.digest()
        assert statistics(broker)["cache_bytes"] <= cache_bytes
        wait_until(
            lambda: len(s3.names(f"{tmp_path.name}/{prefix}segments/")) == (end - start) // per_segment,
            "cleanup",
        )

    with broker:
        with TieredWire(broker.port, 60) as wire:
            topic_id = wire.make_topic("t", **TIERED | {"internal_segment_bytes": str(segment_bytes)})
            cluster = wire.ask(m.MetadataRequest(topics=[]), 12).cluster_id
        prefix, start, end, acknowledged = f"{cluster}/{uuid_text(topic_id)}/0/", 0, 1, [0]
        for step in (*UPLOAD_STEPS, None) * cycles:
            end += 3 * per_segment
            if step is None:
                proxy.is_down = True
                produce(end)
                wait_until(lambda: statistics(broker)["partitions"][0]["error"], "the outage to be noticed")
                proxy.is_down = False
            else:
                kill_after(step, produce, end)
                assert call("end_offset") >= acknowledged[0]
                produce(end)
            wait_until(lambda end=end: call("lookup", EARLIEST_LOCAL).offset == end - 1, "the uploads")
        check(0)
        for step in DELETION_STEPS:
            start += 8 * cycles * per_segment
            kill_after(step, call, "delete_records", start)
            wait_until(lambda start=start: call("lookup", EARLIEST).offset == start, "the new log start")
            check(start)
        kill_after(r"delete [^/]*/[^/]*/\n", call, "delete_topic")
        wait_until(
            lambda: (broker.data_dir / "tiered-topics-checkpoint").read_text() == "0\n0\n", "the deletion"
        )
        assert not s3.names(f"{tmp_path.name}/{cluster}/")
    assert "Traceback" not in broker.log_path.read_text()


def test_a_kill_during_delete_records_past_the_last_upload_leaves_no_gap(tmp_path, proxy):
    trigger, script = tmp_path / "trigger", str(Path(__file__).with_name("dying_broker.py"))
    batch = build_batch([bytes(2000)])
    with tiered_broker(tmp_path, proxy.s3, {}, script, str(trigger)) as broker:
        with TieredWire(broker.port, 60) as wire:
            wire.make_topic("t", **TIERED | {"internal_segment_bytes": "2100"})
            for _ in range(3):
                wire.append("t", batch)
            wait_until(lambda: wire.lookup("t", EARLIEST_LOCAL).offset == 2, "the uploads")
            proxy.is_down = True
            wait_until(lambda: statistics(broker)["partitions"][0]["error"], "the outage to be noticed")
            for _ in range(4):
                wire.append("t", batch)
            trigger.with_suffix(".new").write_text(r"rename .*/t-0/.*3\.log")
            trigger.with_suffix(".new").rename(trigger)
            with pytest.raises((OSError, ClosedError)):
                wire.delete_records("t", 5)
        broker.kill()
        trigger.unlink()
        proxy.is_down = False
        broker.start()
        with TieredWire(broker.port, 60) as wire:
            assert wire.lookup("t", EARLIEST).offset == 5
            assert list(wire.scan("t", 5)) == [batch[16:]] * 2
