"""`barnabas produce` loads a file whole or not at all, and says what it stored after a refusal."""

import itertools
import json
import random
import re
import time

import pytest
from click.testing import CliRunner

from barnabas.cli.root import root
from barnabas.client import configs
from barnabas.testing import KafkaBroker

_NUMBERS = itertools.count()
NOISE = random.Random(1).randbytes(30_000).hex()
LIMIT = {"max.message.bytes": "20000"}
AHEAD = {"message.timestamp.after.max.ms": "3600000"}


@pytest.fixture(scope="module")
def kafka():
    with KafkaBroker() as broker:
        yield broker


@pytest.fixture
def load(kafka, tmp_path):
    def invoke(line, config, *options, count=600):
        topic = f"t{next(_NUMBERS)}"
        kafka.create_topic(topic, partitions=3, config=config)
        lines = [
            {"key": str(number), "value": NOISE[number : number + 200]} for number in range(1, count + 1)
        ]
        lines[count // 2] |= line
        (file := tmp_path / "records.jsonl").write_text("".join(f"{json.dumps(one)}\n" for one in lines))
        arguments = ["produce", topic, str(file), "--input", "json", "-b", kafka.bootstrap_servers, *options]
        done = CliRunner().invoke(root, arguments, catch_exceptions=False)
        return done, sorted(int(record.key) for record in kafka.records(topic))

    return invoke


@pytest.mark.parametrize(
    ("line", "config", "options", "cause"),
    [
        ({"timestamp_ms": time.time_ns() // 1000}, AHEAD, [], "microseconds"),
        ({"timestamp_ms": 1_767_225_600}, {}, [], "looks like seconds"),
        ({"timestamp_ms": 5}, {"message.timestamp.before.max.ms": "86400000"}, [], "before.max.ms"),
        ({"headers": {"trace": NOISE}}, LIMIT, [], "max.message.bytes"),
        ({"value": NOISE[:15_000]}, LIMIT, ["-H", f"trace={NOISE[:6000]}"], "max.message.bytes"),
        ({"value": NOISE}, LIMIT, ["--codec", "zstd"], "compressed with zstd"),
        ({"value": "a" * 30_000}, LIMIT | {"compression.type": "uncompressed"}, ["-z", "gzip"], "max.mes"),
        ({"value": "a" * 30_000}, {"max.decompressed.message.bytes": "20000"}, ["-z", "gzip"], "decompr"),
        ({"key": None}, {"cleanup.policy": "compact"}, [], "no key"),
    ],
)  # fmt: skip
def test_a_line_that_the_topic_would_refuse_is_named_and_nothing_is_stored(
    load, line, config, options, cause
):
    done, stored = load(line, config, *options)
    assert (done.exit_code, stored) == (1, [])
    assert re.search(f"line 301: .*{cause}.*Nothing was sent", done.stderr)


@pytest.mark.parametrize(
    ("line", "config", "options"),
    [
        ({"timestamp_ms": 1_767_225_600, "timestamp_type": "CreateTime"}, {}, []),
        ({"timestamp_ms": 1000}, {}, []),
        ({"timestamp_ms": -1}, {"message.timestamp.before.max.ms": "1000000"}, []),
        ({"timestamp_ms": 10**15}, AHEAD | {"message.timestamp.type": "LogAppendTime"}, []),
        ({"value": "a" * 300_000}, LIMIT, ["--codec", "lz4"]),
        *(({}, LIMIT, ["--codec", codec]) for codec in ("none", "snappy")),
    ],
)  # fmt: skip
def test_a_file_that_the_topic_accepts_is_stored(load, line, config, options):
    done, stored = load(line, config, *options)
    assert (done.exit_code, stored) == (0, list(range(1, 601)))


def test_the_size_limit_is_the_brokers_to_the_byte(load, monkeypatch):
    sizes = range(19_923, 19_929)
    checked = [load({"value": "a" * size}, LIMIT, count=1)[0].exit_code for size in sizes]
    monkeypatch.setattr(configs, "topic_values", lambda *_: {})
    assert checked == [load({"value": "a" * size}, LIMIT, count=1)[0].exit_code for size in sizes]
    assert set(checked) == {0, 1}


@pytest.mark.parametrize("options", [[], ["--no-idempotent"], ["--acks", "1", "-p", "0"]])
@pytest.mark.parametrize("line", [{"value": NOISE}, {"timestamp_ms": 10**15}])
def test_if_the_broker_refuses_a_line_the_stored_ones_are_listed(load, monkeypatch, line, options):
    monkeypatch.setattr(configs, "topic_values", lambda *_: {})  # as for a user who may not describe them
    config = LIMIT | AHEAD
    done, stored = load(line, config, "--batch-bytes", "3000", *options)
    assert (done.exit_code, "the broker refused line 301\n" in done.stderr) == (1, True)
    runs = re.search("lines that were stored: (.*)", done.stderr)[1].split(", ")
    listed = [range(int(run.split("-")[0]), int(run.split("-")[-1]) + 1) for run in runs]
    assert (list(itertools.chain(*listed)), "may have been" in done.stderr) == (stored, False)
