"""The commands against a running broker, as a user runs them."""

import json
import subprocess
import sys
import uuid
from pathlib import Path

import pytest
from click.testing import CliRunner

from barnabas.cli.root import root
from harness.broker import BarnabasBroker
from harness.certificates import Certificates
from tests.interop.command_line import Run

pytestmark = pytest.mark.interop


@pytest.fixture
def topic(run: Run) -> str:
    name = f"commands-{uuid.uuid4().hex[:8]}"
    run("topics", "create", name, "--partitions", "3")
    return name


def test_topics_creates_lists_describes_and_deletes_a_topic(run: Run, topic: str) -> None:
    assert topic in run("topics", "list").stdout.decode().split()
    again = run("topics", "create", topic, code=1)
    assert again.stderr.decode().startswith(f"barnabas: topic {topic}: TOPIC_ALREADY_EXISTS")
    run("topics", "create", topic, "--if-not-exists")
    assert b"exists already" in run("topics", "create", topic, "--if-not-exists", "--validate-only").stdout
    described = json.loads(run("topics", "describe", topic, "-o", "json").stdout)[0]
    assert [partition["end_offset"] for partition in described["partitions"]] == [0, 0, 0]
    run("topics", "delete", topic)
    assert run("topics", "describe", topic, code=1).stderr.decode() == (
        f"barnabas: topic {topic}: UNKNOWN_TOPIC_OR_PARTITION "
        "(there is no such topic or partition; see `barnabas topics list`)\n"
    )
    run("topics", "delete", topic, "--if-exists")


def test_partitions_are_added(run: Run, topic: str) -> None:
    checked = run("topics", "alter", topic, "--partitions", "5", "--validate-only").stdout.decode()
    assert checked == f"{topic} could be given 5 partitions\n"
    assert run("topics", "alter", topic, "-p", "5").stdout.decode() == f"{topic} has 5 partitions\n"
    described = json.loads(run("topics", "describe", topic, "-o", "json").stdout)[0]
    assert [partition["partition"] for partition in described["partitions"]] == [0, 1, 2, 3, 4]
    assert b"INVALID_PARTITIONS" in run("topics", "alter", topic, "-p", "5", code=1).stderr
    assert b"UNKNOWN_TOPIC_OR_PARTITION" in run("topics", "alter", "nobody", "-p", "5", code=1).stderr


def _configs(run: Run, *arguments: str) -> dict[str, dict[str, object]]:
    (told,) = json.loads(run("configs", "describe", *arguments, "-o", "json").stdout)
    return {config["name"]: config for config in told["configs"]}


def test_topic_configs_are_set_appended_subtracted_deleted_and_described(run: Run, topic: str) -> None:
    assert _configs(run, "topics", topic) == {}
    run(
        "configs",
        "alter",
        "topics",
        topic,
        "--set",
        "retention.ms=5000",
        "--append",
        "cleanup.policy=compact",
    )
    found = _configs(run, "topics", topic)
    assert {name: (config["value"], config["source"]) for name, config in found.items()} == {
        "cleanup.policy": ("delete,compact", "topic"),
        "retention.ms": ("5000", "topic"),
    }
    described = json.loads(run("topics", "describe", topic, "-o", "json").stdout)[0]
    assert described["configs"] == {"cleanup.policy": "delete,compact", "retention.ms": "5000"}
    run(
        "configs", "alter", "topics", topic, "--delete", "retention.ms", "--subtract", "cleanup.policy=delete"
    )
    assert {name: config["value"] for name, config in _configs(run, "topics", topic).items()} == {
        "cleanup.policy": "compact"
    }
    every = _configs(run, "topics", topic, "--all")
    assert every["retention.ms"]["source"] == "default"
    one = _configs(run, "topics", topic, "-k", "segment.bytes", "--documentation")
    assert list(one) == ["segment.bytes"]
    assert (one["segment.bytes"]["type"], one["segment.bytes"]["value"]) == ("int", "1073741824")
    assert one["segment.bytes"]["documentation"]


def test_invalid_or_validate_only_config_changes_have_no_effect(run: Run, topic: str) -> None:
    wrong = run("configs", "alter", "topics", topic, "--set", "retention.ms=1", "--set", "x=y", code=1)
    assert b"INVALID_CONFIG" in wrong.stderr
    run("configs", "alter", "topics", topic, "--set", "retention.ms=1", "--validate-only")
    assert _configs(run, "topics", topic) == {}
    assert b"UNKNOWN_TOPIC_OR_PARTITION" in run("configs", "describe", "topics", "nobody", code=1).stderr
    assert b"there is no broker 77" in run("configs", "describe", "brokers", "77", code=1).stderr


def test_broker_configs_are_altered_and_described_with_their_sources(run: Run) -> None:
    run("configs", "alter", "brokers", "--default", "--set", "log.cleaner.backoff.ms=15001")
    run("configs", "alter", "brokers", "1", "--set", "log.cleaner.backoff.ms=15002")
    every = _configs(run, "brokers", "1", "--all")
    changed = every["log.cleaner.backoff.ms"]
    assert (changed["value"], changed["source"], changed["read_only"]) == ("15002", "broker", False)
    synonyms = changed["synonyms"]
    assert isinstance(synonyms, list)
    assert [synonym["source"] for synonym in synonyms] == ["broker", "all brokers", "default"]
    assert (every["node.id"]["source"], every["node.id"]["read_only"]) == ("static", True)
    run("configs", "alter", "brokers", "1", "--delete", "log.cleaner.backoff.ms")
    assert _configs(run, "brokers", "1")["log.cleaner.backoff.ms"]["source"] == "all brokers"
    run("configs", "alter", "brokers", "--default", "--delete", "log.cleaner.backoff.ms")
    assert "log.cleaner.backoff.ms" not in _configs(run, "brokers", "--default")


def test_a_group_config_is_set_and_configs_list_shows_the_topic_broker_and_group(
    run: Run, topic: str
) -> None:
    group = f"group-{topic}"
    run("configs", "alter", "groups", group, "--set", "consumer.session.timeout.ms=50000")
    assert _configs(run, "groups", group)["consumer.session.timeout.ms"]["source"] == "group"
    listed = json.loads(run("configs", "list", "-o", "json").stdout)
    for kind, name in (("topics", topic), ("brokers", "1"), ("groups", group)):
        assert {"type": kind, "name": name} in listed
    run("configs", "alter", "groups", group, "--delete", "consumer.session.timeout.ms")


@pytest.mark.repeats(cases=1)
@pytest.mark.quick(matching="zstd")
@pytest.mark.parametrize("codec", ["none", "gzip", "snappy", "lz4", "zstd"])
def test_produced_lines_are_consumed_in_order_for_each_key(run: Run, topic: str, codec: str) -> None:
    lines = [b"key%d:line %d \xff" % (number % 7, number) for number in range(5000)]
    run("produce", topic, "-k", ":", "-z", codec, stdin=b"\n".join(lines))
    out = run(
        "consume", topic, "--from-beginning", "--exit-at-end", "-f", r"{key}:{value}\n"
    ).stdout.splitlines()
    assert sorted(out) == sorted(lines)
    for key in {line.split(b":")[0] for line in lines}:
        assert [line for line in out if line.startswith(key)] == [
            line for line in lines if line.startswith(key)
        ]


def test_json_lines_copy_every_record_field_between_topics(run: Run, topic: str) -> None:
    records = [
        {"key": None, "value": None, "headers": [], "timestamp_ms": 1_700_000_000_000},
        {
            "key": "k",
            "value": {"base64": "AP8="},
            "headers": [["a", "1"], ["a", None]],
            "timestamp_ms": 1_600_000_000_000,
        },
        {
            "key": "",
            "value": "",
            "headers": [["Grüße", {"base64": "/w=="}]],
            "timestamp_ms": 1_700_000_000_001,
        },
    ]
    stdin = b"".join(json.dumps(record).encode() + b"\n" for record in records)
    run("produce", topic, "--input", "json", "-p", "1", stdin=stdin)
    first = run("consume", topic, "-p", "1", "--offset", "earliest", "--exit-at-end", "-o", "json").stdout
    run("produce", topic, "--input", "json", "-p", "2", stdin=first)
    second = run("consume", topic, "-p", "2", "--from-beginning", "--exit-at-end", "-o", "json").stdout
    for output in (first, second):
        found = [json.loads(line) for line in output.splitlines()]
        assert [{name: record[name] for name in records[0]} for record in found] == records


def test_consume_starts_at_an_offset_or_time_and_stops_at_a_count_or_the_end(run: Run, topic: str) -> None:
    stdin = b"".join(
        b'{"value": "%d", "timestamp_ms": %d}\n' % (number, 1000 + number) for number in range(20)
    )
    run("produce", topic, "--input", "json", "-p", "0", stdin=stdin)

    def values(*options: str) -> list[int]:
        return list(map(int, run("consume", topic, "-p", "0", "--exit-at-end", *options).stdout.split()))

    assert values("--offset", "17") == [17, 18, 19]
    assert values("--offset", "-2") == [18, 19]
    assert values("--from-time", "1015") == [15, 16, 17, 18, 19]
    assert values("--from-beginning", "-n", "2") == [0, 1]
    assert values() == []
    assert (
        b"holds offsets 0 to 20, not 99" in run("consume", topic, "-p", "0", "--offset", "99", code=1).stderr
    )


@pytest.mark.parametrize("acks", ["0", "1", "all"])
def test_produce_stores_its_lines_with_each_acks_setting(run: Run, topic: str, acks: str) -> None:
    run("produce", topic, "--acks", acks, "-p", "0", stdin=b"a\nb\n")
    out = run("consume", topic, "-p", "0", "--from-beginning", "-n", "2", "--idle-exit", "20").stdout
    assert out == b"a\nb\n"


def test_a_bad_line_is_reported_and_earlier_lines_are_kept(run: Run, topic: str) -> None:
    failed = run("produce", topic, "-k", "=", "-p", "0", stdin=b"a=1\nb=2\nno key\n", code=1)
    assert b"barnabas: line 3: no key separator '='" in failed.stderr
    assert run("consume", topic, "--from-beginning", "--exit-at-end").stdout == b"1\n2\n"


def test_produce_and_consume_continue_across_a_broker_restart(tmp_path: Path) -> None:
    with BarnabasBroker(tmp_path) as broker:
        at = ("--bootstrap-server", broker.bootstrap)
        command = [sys.executable, "-m", "barnabas"]
        subprocess.run([*command, "topics", "create", "t", *at], check=True, timeout=60)
        consumer = subprocess.Popen(
            [*command, "consume", "t", "--from-beginning", "-n", "4", *at], stdout=subprocess.PIPE
        )
        producer = subprocess.Popen([*command, "produce", "t", *at], stdin=subprocess.PIPE)
        assert producer.stdin is not None
        assert consumer.stdout is not None
        producer.stdin.write(b"1\n2\n")
        producer.stdin.flush()
        assert [consumer.stdout.readline(), consumer.stdout.readline()] == [b"1\n", b"2\n"]
        broker.restart()
        producer.communicate(b"3\n4\n", timeout=60)
        assert consumer.communicate(timeout=60)[0] == b"3\n4\n"
        assert (producer.returncode, consumer.returncode) == (0, 0)


@pytest.mark.quick
@pytest.mark.parametrize(
    ("options", "stdin", "stored", "code", "message"),
    [
        ("-k :", b"\xef\xbb\xbfann:tea\r\nann:milk\r\n \r\n\n", b"ann=tea;ann=milk;", 0, ""),
        ("-k :", b"a:1\n\nb\n", b"a=1;", 1, "line 3: no key separator"),
        ("", b"a\n\n", b"=a;=;", 0, ""),
        ("", "é\r\n".encode("utf-16"), "=é;".encode(), 0, "from UTF-16"),
        ("", b"th\xe9\r\n", b"=th\xe9;", 0, ""),
        ("", "a\n".encode("utf-32"), b"", 1, "line 1: UTF-32 is not supported; save the input as UTF-8"),
        ("--input whole", "a".encode("utf-32"), b"=" + "a".encode("utf-32") + b";", 0, ""),
        ("--input json", b'\xef\xbb\xbf{"value":"a"}\n' * 2, b"=a;=a;", 0, ""),
        ("--input json", b'{"value":"a"}\n{"value":"\xe9"}', b"=a;", 1, "line 2: invalid UTF-8"),
        (r"--delimiter \n", b"\xef\xbb\xbfa\r\n", b"=\xef\xbb\xbfa\r;", 0, ""),
        ("--input whole -k :", b"\xff\xfea\0\r\n", b"=\xff\xfea\0\r\n;", 0, "--key-separator has no effect"),
        ("--input json", b'{"value":"tea","partition":0.0}\r\n\r\n', b"=tea;", 0, ""),
        ("--input json", b'{"key":7,"value":{"cups":2.50}}', b'7={"cups":2.50};', 0, ""),
        ("--input json", b'{"value":"1","unit":"C"}\n' * 2, b"=1;=1;", 0, "unit; use --input lines"),
        ("--input json", b'{"value":"a","headers":5}', b"", 1, 'line 1: "headers" must be'),
        ("--input json", b'{\n"value":"a"\n}', b"", 1, "jq -c"),
        ("--input json", b'{"value":"a","partition":2}', b"", 1, "--repartition"),
        ("--input json --repartition", b'{"value":"a","partition":2}', b"=a;", 0, ""),
    ],
)
def test_produce_stores_or_refuses_boms_crlf_utf_16_and_odd_json_input(
    barnabas, options, stdin, stored, code, message
):
    where = [uuid.uuid4().hex, "-q", "-b", f"PLAINTEXT://{barnabas.bootstrap}"]
    produced = CliRunner().invoke(root, ["produce", *where, *options.split()], input=stdin)
    assert (produced.exit_code, produced.stderr.count("\n")) == (code, bool(message))
    assert message in produced.stderr
    consume = ["consume", *where, "--from-beginning", "--exit-at-end", "-f", "{key}={value};"]
    assert CliRunner().invoke(root, consume).stdout_bytes == stored


def test_a_connection_failure_is_reported_before_the_timeout(tmp_path: Path) -> None:
    def first_line(bootstrap: str) -> bytes:
        line = [sys.executable, "-m", "barnabas", "topics", "list", "-b", bootstrap, "--timeout", "300"]
        with subprocess.Popen(line, stderr=subprocess.PIPE) as command:
            try:
                return command.stderr.readline()
            finally:
                command.kill()

    tls = Certificates(tmp_path).broker_overrides()
    tls["listener.security.protocol.map"] = "PLAINTEXT:SSL,CONTROLLER:PLAINTEXT"
    with BarnabasBroker(tmp_path, overrides=tls) as broker:
        assert b"a TLS listener" in first_line(broker.bootstrap)
    assert b"Connection refused" in first_line(broker.bootstrap)


@pytest.mark.parametrize("line", ["topics create \udcff", "topics create t -p 99999999999 --timeout inf"])
def test_an_argument_that_the_protocol_cannot_encode_fails_with_a_one_line_error(run: Run, line: str) -> None:
    (message,) = run(*line.split(), code=1).stderr.splitlines()
    assert message.startswith(b"barnabas: invalid argument: ")


def test_produce_reports_which_lines_were_sent_before_one_that_is_too_large(run: Run, topic: str) -> None:
    done = run("produce", topic, "-p", "0", stdin=b"a\n" + b"x" * 2_000_000, code=1)
    assert b"too large for the topic's max.message.bytes" in done.stderr
    assert b"Line 1 was sent, so continue with line 2" in done.stderr
