"""A log that another broker wrote, with batches in every framing that Apache Kafka reads."""

import struct
import zlib

import pytest
from click.testing import CliRunner

from barnabas.base.errors import ErrorCode
from barnabas.base.limits import DECOMPRESSED_BATCH_BYTES_MAX
from barnabas.cli.root import root
from barnabas.protocol import messages as m
from barnabas.protocol.compression import Codec
from barnabas.protocol.record_batch import iter_batches, parse_records
from barnabas.protocol.records import encode_record
from harness.batches import TIMESTAMP_MS, build_batch
from harness.threaded_broker import ThreadedBroker
from harness.waiting import wait_until
from harness.wire import Wire
from tests.support.framings import READABLE, VALUES, batch_around

EMPTIED = batch_around(Codec.LZ4, b"", count=0)


def store(directory, batches, **configs):
    """Create topic t with one partition per batch, and write each batch directly into its segment."""
    with ThreadedBroker(directory) as broker, Wire(broker.port) as wire:
        wire.make_topic("t", len(batches), retention_ms="-1", **configs)
    for number, batch in enumerate(batches):
        (directory / f"t-{number}" / f"{0:020}.log").write_bytes(batch)
    (directory / ".kafka_cleanshutdown").unlink()
    ThreadedBroker(directory).stop()  # builds the indexes


def run(*arguments):
    return CliRunner().invoke(root, list(map(str, arguments)), catch_exceptions=False)


def consume(broker, options=("--from-beginning", "--exit-at-end")):
    return run("consume", "t", "--bootstrap-server", f"localhost:{broker.port}", *options)


def offset_at(wire, partition, timestamp):
    one = m.ListOffsetsRequestListOffsetsPartition(partition_index=partition, timestamp=timestamp)
    topics = [m.ListOffsetsRequestListOffsetsTopic(name="t", partitions=[one])]
    found = wire.ask(m.ListOffsetsRequest(replica_id=-1, topics=topics), 7).topics[0].partitions[0]
    return found.error_code, found.offset


def assert_not_called_corrupt(directory):
    for command in ("doctor", directory), ("dump-log", "--deep-iteration", *directory.glob("t-*/*.log")):
        done = run(*command)
        assert done.exit_code == 0, done.output


def test_every_readable_compression_framing_passes_doctor_and_can_be_searched_and_consumed(tmp_path):
    store(tmp_path, [*(one.batch() for one in READABLE), EMPTIED])
    assert_not_called_corrupt(tmp_path)
    with ThreadedBroker(tmp_path) as broker, Wire(broker.port) as wire:
        for number, framing in enumerate(READABLE):
            assert offset_at(wire, number, TIMESTAMP_MS + 1) == (0, 1), framing.name
        assert offset_at(wire, len(READABLE), TIMESTAMP_MS + 1) == (0, -1)
        assert sorted(consume(broker).stdout_bytes.splitlines()) == sorted(VALUES * len(READABLE))


def test_every_readable_compression_framing_is_compacted(tmp_path):
    end = len(VALUES) * len(READABLE)
    log = b"".join(one.batch(len(VALUES) * number) for number, one in enumerate(READABLE))
    store(tmp_path, [log], cleanup_policy="compact", segment_ms="1000", min_cleanable_dirty_ratio="0")
    with ThreadedBroker(tmp_path, "log.cleaner.backoff.ms=20") as broker, Wire(broker.port) as wire:
        for seconds in 10, 20:  # each rolls the segment
            wire.append("t", build_batch([b"newer"], key=b"key0", timestamp=TIMESTAMP_MS + seconds * 1000))

        def offsets():
            records = wire.fetch("t", 0).records
            return [r.offset for batch in iter_batches(records) for r in parse_records(records, *batch)]

        wait_until(lambda: offsets()[:3] == [end - 2, end - 1, end], "the log is compacted")


@pytest.mark.extended
def test_a_batch_above_the_decompression_limit_passes_doctor_but_fails_a_timestamp_lookup(tmp_path):
    value = bytes(DECOMPRESSED_BATCH_BYTES_MAX // len(VALUES) + 1)
    deflater = zlib.compressobj(1, wbits=31)
    pieces = [deflater.compress(encode_record(i, i, None, value)) for i in range(len(VALUES))]
    store(tmp_path, [batch_around(Codec.GZIP, b"".join(pieces) + deflater.flush())])
    assert_not_called_corrupt(tmp_path)
    with ThreadedBroker(tmp_path) as broker, Wire(broker.port) as wire:
        assert offset_at(wire, 0, TIMESTAMP_MS + 1)[0] == ErrorCode.INVALID_RECORD


def test_doctor_fails_on_an_old_message_format_and_leaves_the_segment_unchanged(tmp_path):
    store(tmp_path, [b""])
    body = struct.pack(">bbqii", 1, 0, TIMESTAMP_MS, -1, 100) + bytes(100)
    message = struct.pack(">qiI", 0, 4 + len(body), zlib.crc32(body)) + body
    segment = tmp_path / "t-0" / f"{0:020}.log"
    segment.write_bytes(message)
    for options in (), ("--repair", "truncate"):
        done = run("doctor", tmp_path, *options)
        assert done.exit_code
        assert "the records have message format 1" in done.output
    assert segment.read_bytes() == message


def test_consume_names_a_batch_that_it_cannot_read(tmp_path):
    store(tmp_path, [batch_around(Codec.GZIP, b"these bytes are not gzip")])
    with ThreadedBroker(tmp_path) as broker:
        server = f"localhost:{broker.port}"
        run("configs", "alter", "groups", "s", "--set", "share.auto.offset.reset=earliest", "-b", server)
        for done in consume(broker), consume(broker, ("--share-group", "s", "--idle-exit", "30")):
            assert done.exit_code == 1
            assert "barnabas: t-0: cannot read the batch at offsets 0 to 2: no gzip header" in done.stderr
