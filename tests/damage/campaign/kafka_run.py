"""Runs a real Apache Kafka on the data directory of a stopped standalone broker.

Kafka has the real time, years after the simulated one. So its retention must not run, and every record is
past `min.compaction.lag.ms`.
"""

from functools import partial

from harness.kafka import running
from harness.waiting import wait_until
from harness.wire import Wire
from tests.damage.campaign.segments import records_in
from tests.damage.campaign.site import DAY_MS, TOPIC

_SETTINGS = {
    "log.initial.task.delay.ms": str(DAY_MS),  # which postpones the first check of retention
    "log.cleaner.backoff.ms": "50",
    "log.cleaner.delete.retention.ms": "0",
    "log.segment.delete.delay.ms": "0",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
}
_CLEANINGS_MAX = 10


def run_kafka(site, clients, chance):
    """Write a little. In a compacted topic, go on until the cleaner has removed the deleted keys."""
    with (
        running(site.folder / "kafka", data_dir=site.data(1), overrides=_SETTINGS) as kafka,
        Wire(kafka.port) as wire,
    ):
        wait_until(lambda: not wire.fetch(TOPIC, site.active_segment(1)).error_code, "Kafka leads")
        for _ in range(chance.choice([0, 3, 12])):
            clients.produce(send=partial(wire.produce, TOPIC))
        if "compacted" in clients.features:
            _compact(site, clients, wire)
    site.story.append(f"Apache Kafka has run, and left the segments {site.segments(1)}")


def _compact(site, clients, wire):
    """The cleaner needs a new closed segment for each pass, and two passes to remove a tombstone."""
    deleted_keys = set(clients.tombstones())
    assert deleted_keys, "the history has deleted no key"
    for _ in range(_CLEANINGS_MAX):
        active = site.active_segment(1)
        while site.active_segment(1) == active:
            clients.put(b"filler", send=partial(wire.produce, TOPIC))
        wait_until(partial(_is_cleaned_past, site, active), "Kafka compacts the log")
        if not deleted_keys & {record.key for record in _records_while_running(site)}:
            return
    raise AssertionError("Kafka's cleaner has not removed the deleted keys")


def _records_while_running(site):
    while True:
        try:
            return records_in(site.log(1))
        except FileNotFoundError:  # the cleaner has replaced a segment meanwhile
            continue


def _is_cleaned_past(site, offset):
    for line in (site.data(1) / "cleaner-offset-checkpoint").read_text().splitlines():
        if line.startswith(f"{TOPIC} 0 "):
            return int(line.split()[2]) > offset
    return False
