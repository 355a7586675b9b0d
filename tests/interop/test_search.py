"""`consume` with a filter finds exactly the records that a plain scan finds, on Barnabas and Apache Kafka."""

import json
import os
import random
import re
import subprocess
import sys
import time
import uuid
from contextlib import suppress

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer

from barnabas.cli.root import root
from barnabas.client import consumer
from harness.wire import Wire

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
KEYS = (None, b"", b"7", b"77", b"ann", b"anna", b"\xff\x00\x80", b"k" * 64)
VALUES = (None, b"", b"ann", b"a book for anna", b"\x00\xfe7", b"trace" * 40)
HEADERS = (("trace", b"7"), ("trace", b"77"), ("trace", None), ("tr", b""), ("é", b"\xff"))
FIRST_MS = 1_700_000_000_000


def consume(bootstrap, *arguments, code=0):
    done = CliRunner().invoke(root, ["consume", *arguments, "-b", bootstrap], catch_exceptions=False)
    assert done.exit_code == code, done.output
    return done


def new_topic(broker, partitions=1):
    with Wire(broker.port) as wire:
        wire.make_topic(name := f"search-{uuid.uuid4().hex[:8]}", partitions)
    return name


def fill(broker, codec, rng):
    """Write small batches to two partitions. Return the topic, and each record with whether it is aborted."""
    topic, written = new_topic(broker, 2), []
    config = {"bootstrap.servers": broker.bootstrap, "compression.type": codec, "transactional.id": topic}
    producer = Producer(config)
    producer.init_transactions()
    for _ in range(6):
        is_aborted = rng.random() < 0.4
        producer.begin_transaction()
        for _ in range(5):
            for _ in range(rng.randrange(1, 5)):
                key, value, headers = (
                    rng.choice(KEYS),
                    rng.choice(VALUES),
                    rng.sample(HEADERS, rng.randrange(3)),
                )
                time_ms = FIRST_MS + len(written)
                # The padding makes compression pay, without which librdkafka sends the batch plain.
                padded = [*headers, ("pad", b"-" * 200)]
                producer.produce(topic, value, key, rng.randrange(2), timestamp=time_ms, headers=padded)
                written.append((time_ms, key, value, headers, is_aborted))
            producer.flush()
        producer.abort_transaction() if is_aborted else producer.commit_transaction()
    producer.begin_transaction()  # it waits for the last markers
    producer.produce(topic, b"open", b"open", 0, timestamp=FIRST_MS + len(written))
    producer.flush()
    return topic, [*written, (FIRST_MS + len(written), b"open", b"open", [], True)]


def escaped(data):
    return "".join(f"\\x{byte:02x}" for byte in data)


def random_search(rng, written):
    """Return the options of a search, and the records that a plain scan reads and finds for them."""
    options, read = ["--from-beginning", "--exit-at-end"], written
    if rng.random() < 0.5:
        read = [record for record in read if not record[4]]
    else:
        options += ["--isolation", "read_uncommitted"]
    found = read
    if rng.random() < 0.3:
        # The markers of the transactions are years later than their records, and must not end the search.
        end_ms = FIRST_MS + rng.randrange(len(written))
        options += ["--before-time", str(end_ms)]
        found = [record for record in read if record[0] < end_ms]
    for condition in rng.sample(["key", "contains", "header", "header"], rng.choice((1, 1, 2))):
        if condition == "key":
            key = rng.choice(KEYS[1:])
            options += ["--key", escaped(key)]
            found = [record for record in found if record[1] == key]
        elif condition == "contains":
            text = rng.choice((b"", b"ann", b"anna", b"7", b"\x00\xfe", b"trace", b"absent"))
            options += ["--contains", escaped(text)]
            found = [record for record in found if record[2] is not None and text in record[2]]
        elif (header := rng.choice(HEADERS))[1] is None:
            options += ["--header", header[0]]
            found = [record for record in found if header[0] in dict(record[3])]
        else:
            options += ["--header", f"{header[0]}={escaped(header[1])}"]
            found = [record for record in found if header in record[3]]
    return options, read, found


def check_searches(broker, codec):
    rng = random.Random(codec)
    topic, written = fill(broker, codec, rng)
    matches = 0
    for _ in range(30):
        options, read, found = random_search(rng, written)
        done = consume(broker.bootstrap, topic, "-f", "{timestamp_ms}\\n", *options)
        assert sorted(map(int, done.stdout.split())) == [record[0] for record in found], options
        summary = "\n".join(line for line in done.stderr.splitlines() if " transaction" not in line)
        assert re.match(rf"read {len(read)} records? and matched {len(found)}, in", summary), options
        matches += len(found)
    assert matches > 100


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("codec", CODECS)
def test_each_filter_finds_what_a_plain_scan_finds(barnabas, codec):
    check_searches(barnabas, codec)


@pytest.mark.java
@pytest.mark.parametrize("codec", ["none", "zstd"])
def test_each_filter_finds_the_same_on_apache_kafka(kafka, codec):
    check_searches(kafka, codec)


@pytest.fixture(scope="module")
def orders(barnabas):
    """A topic with 20 batches of two records, whose keys are 0 to 9 in turn."""
    topic, producer = new_topic(barnabas), Producer({"bootstrap.servers": barnabas.bootstrap})
    for number in range(40):
        producer.produce(topic, f"order {number}", str(number % 10), timestamp=FIRST_MS + number)
        if number % 2:
            producer.flush()
    return topic


def test_only_batches_that_can_match_are_parsed(barnabas, orders, monkeypatch):
    parsed, parse = [], consumer.parse_records
    monkeypatch.setattr(consumer, "parse_records", lambda *batch: parsed.append(1) or parse(*batch))
    done = consume(barnabas.bootstrap, orders, "--from-beginning", "--exit-at-end", "--key", "3")
    assert (done.stdout, len(parsed)) == ("order 3\norder 13\norder 23\norder 33\n", 4)


@pytest.mark.parametrize("end", ["--exit-at-end", "--follow"])
def test_a_search_that_n_cuts_short_says_how_to_go_on(barnabas, orders, end):
    first = consume(barnabas.bootstrap, orders, "--from-beginning", "--key", "3", "-n", "2", end)
    assert first.stdout == "order 3\norder 13\n"
    start = re.search(r"-n ended the search.* start again with (-p 0 --offset 14)\.", first.stderr)[1]
    rest = consume(barnabas.bootstrap, orders, *start.split(), "--key", "3", "--exit-at-end")
    assert (rest.stdout, "ended the search" in rest.stderr) == ("order 23\norder 33\n", False)


def test_a_limit_that_is_met_at_the_end_is_not_reported(barnabas, orders):
    done = consume(barnabas.bootstrap, orders, "--from-beginning", "--contains", "order 39", "-n", "1")
    assert (done.stdout, "ended the search" in done.stderr) == ("order 39\n", False)


def test_a_search_can_begin_and_end_inside_a_batch(barnabas, orders):
    times = "--from-time", str(FIRST_MS + 3), "--before-time", str(FIRST_MS + 23)
    done = consume(barnabas.bootstrap, orders, *times, "--key", "3")
    assert (done.stdout, done.stderr[:29]) == ("order 3\norder 13\n", "read 37 records and matched 2")


def test_before_time_alone_starts_at_the_beginning_and_stops_at_the_end(barnabas, orders):
    assert len(consume(barnabas.bootstrap, orders, "--before-time", "2999-01-01").stdout.split("\n")) == 41


def test_the_timestamp_that_means_latest_is_refused_as_a_time_limit():
    done = consume("localhost:1", "t", "--before-time", "-1", code=2)
    assert "use --from-beginning --exit-at-end" in done.stderr


@pytest.mark.parametrize("group", ["--group", "--share-group"])
@pytest.mark.parametrize("option", ["--key", "--header", "--contains"])
def test_a_filter_is_refused_in_a_group(group, option):
    assert "would commit the records" in consume("localhost:1", "t", group, "g", option, "", code=2).stderr


def test_reading_from_the_end_to_the_end_hints_at_from_beginning(barnabas, orders):
    done = consume(barnabas.bootstrap, orders, "--exit-at-end")
    assert (done.stdout, "add --from-beginning" in done.stderr) == ("", True)
    assert "add --from" not in consume(barnabas.bootstrap, orders, "--exit-at-end", "--offset", "-1").stderr


@pytest.mark.parametrize(
    ("template", "output", "advice"),
    [("%k %s\\n", "%k %s\n", ["{key} {value}\\n"]), ("{key}%s", "9%s", []), ("100%", "100%", [])],
)
def test_a_template_for_kcat_is_written_as_it_stands_with_a_warning(
    barnabas, orders, template, output, advice
):
    done = consume(barnabas.bootstrap, orders, "--offset", "-1", "-n", "1", "-f", template)
    assert (done.stdout, re.findall("try -f '(.*)'", done.stderr)) == (output, advice)


@pytest.mark.extended
def test_a_terminal_shows_the_progress_of_a_search_that_finds_nothing(barnabas):
    topic, producer = new_topic(barnabas), Producer({"bootstrap.servers": barnabas.bootstrap})
    terminal, of_command = os.openpty()
    command = [sys.executable, "-m", "barnabas", "consume", topic, "--from-beginning", "--key", "ann", "-n1"]
    command += ["--idle-exit", "30"]  # so that it ends if this test fails
    with subprocess.Popen(
        [*command, "-o", "json", "-b", barnabas.bootstrap], stdout=subprocess.PIPE, stderr=of_command
    ) as search:
        os.close(of_command)
        os.set_blocking(terminal, False)
        shown = b""
        while not re.search(rb"\r\x1b\[Kread [\d,]+ records? and matched 0", shown):
            assert search.poll() is None, shown
            producer.produce(topic, "a book", "bob")
            producer.flush()
            with suppress(BlockingIOError):
                shown += os.read(terminal, 4096)
        producer.produce(topic, "a lamp", "ann")
        producer.flush()
        assert json.loads(search.stdout.read())["value"] == "a lamp"
    os.close(terminal)


@pytest.mark.extended
def test_a_piped_match_does_not_run_into_the_progress_line(barnabas):
    topic, producer = new_topic(barnabas), Producer({"bootstrap.servers": barnabas.bootstrap})
    terminal, of_command = os.openpty()
    os.set_blocking(terminal, False)
    search = f"{sys.executable} -m barnabas consume {topic} --from-beginning --key ann -n30 --idle-exit 30"
    with subprocess.Popen(
        f"{search} -b {barnabas.bootstrap} | cat", shell=True, stdout=of_command, stderr=of_command
    ) as piped:
        shown = b""
        while piped.poll() is None:
            producer.produce(topic, "a lamp", "ann" if b"matched 0" in shown else "bob")
            producer.flush()
            time.sleep(0.02)
            with suppress(BlockingIOError):
                shown += os.read(terminal, 4096)
    os.close(of_command)
    os.close(terminal)
    assert b"a lamp" in shown
    assert not re.search(rb" sa lamp", shown)
