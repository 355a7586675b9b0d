"""A standalone broker on real files, whose partition `orders-0` has 200 records in segments of 30."""

import json
import shutil
from contextlib import contextmanager

from click.testing import CliRunner

from barnabas.cli.root import root
from barnabas.protocol import messages as m
from barnabas.protocol.record_batch import iter_batches
from harness.batches import build_batch
from harness.threaded_broker import ThreadedBroker
from harness.waiting import poll
from harness.wire import Wire
from tests.cluster import requests
from tests.damage.world import consumed

TOPIC = "orders"
SMALL = (
    "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
    "log.cleaner.dedupe.buffer.size=2097152",
)  # fmt: skip
PROMPT = ("log.initial.task.delay.ms=0", "log.retention.check.interval.ms=20", "log.cleaner.backoff.ms=20")


def batch(offset, key=None, **fields):
    """Return a batch of one record. All have the same size."""
    return build_batch([b"value %03d" % offset], key=key or b"%03d" % offset, **fields)


BATCH_BYTES = len(batch(0))


@contextmanager
def serving(data, *overrides):
    with ThreadedBroker(data, *SMALL, *overrides) as broker, Wire(broker.port) as wire:
        yield broker, wire


def create(wire, **configs):
    own = {"internal_segment_bytes": str(30 * BATCH_BYTES), "retention_ms": "-1"}
    return wire.make_topic(TOPIC, **own | configs)


def append(wire, offsets, **fields):
    for offset in offsets:
        wire.append(TOPIC, batch(offset, **fields))


def ask_until_done(wire, request, version):
    return poll(
        lambda: requests.result(wire.ask(request, version)),
        lambda found: not found.error_code,
        "a coordinator",
    )


def transaction(wire, topic_id, offsets, *, commit):
    """Write one record for each offset, and a marker after them."""
    wire.ask(requests.find_coordinator("t", 1), 4)
    found = ask_until_done(
        wire, m.InitProducerIdRequest(transactional_id="t", transaction_timeout_ms=60_000), 4
    )
    producer = {"producer_id": found.producer_id, "producer_epoch": found.producer_epoch}
    for sequence, offset in enumerate(offsets):
        records = batch(offset, base_sequence=sequence, is_transactional=True, **producer)
        ask_until_done(wire, requests.produce(topic_id, 0, records, transactional_id="t"), 13)
    ask_until_done(wire, m.EndTxnRequest(transactional_id="t", committed=commit, **producer), 5)
    poll(lambda: wire.end_offset(TOPIC), lambda end: end == offsets[-1] + 2, "the marker")


def read(broker, wire):
    """Return the offsets that a read_committed consumer gets, or None if the partition is offline."""
    known = broker.broker.services.logs.registry.get(TOPIC, 0)
    if known is None:
        return None
    offsets, offset = [], known.log_start_offset
    while (
        result := requests.result(wire.ask(requests.fetch(known.topic_id, 0, offset, isolation_level=1), 17))
    ).records:
        records, offset = consumed(result)
        assert all(value == b"value %03d" % at for at, _, value in records)
        offsets += [at for at, _, _ in records]
    return offsets


def served(data, *overrides):
    with serving(data, *overrides) as (broker, wire):
        return read(broker, wire)


def run(*arguments):
    """Run a command in this process; return its exit code and output."""
    result = CliRunner().invoke(root, list(map(str, arguments)))
    assert result.exception is None or isinstance(result.exception, SystemExit), result.exception
    return result.exit_code, result.output


def doctor(data, *options):
    return run("doctor", data, "-j", "1", *options)


def findings(data):
    lines = map(json.loads, doctor(data, "--output", "json")[1].splitlines())
    return [one for one in lines if one["kind"] == "finding"]


def segment(data, base_offset):
    return data / f"{TOPIC}-0" / f"{base_offset:020d}.log"


def move_segments(source, target, *base_offsets):
    """Move segments with their other files between two folders."""
    target.mkdir(exist_ok=True)
    for base_offset in base_offsets:
        for path in source.glob(f"{base_offset:020d}.*"):
            shutil.move(path, target / path.name)


def zero(data, offset, length=None):
    """Overwrite the batch at an offset with zeros, or `length` bytes from its start."""
    path = max(one for one in (data / f"{TOPIC}-0").glob("*.log") if int(one.stem) <= offset)
    position, header = next(one for one in iter_batches(path.read_bytes()) if one[1].base_offset == offset)
    with path.open("r+b") as file:
        file.seek(position)
        file.write(bytes(length or header.size_bytes))


def contents(*folders):
    return {path: path.read_bytes() for folder in folders for path in folder.rglob("*") if path.is_file()}
