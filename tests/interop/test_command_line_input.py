"""Keys, durations and illegal topic names, as a user types them."""

import json
import time

import pytest
from click.testing import CliRunner

from barnabas.cli.root import root
from barnabas.testing import KafkaBroker

pytestmark = [pytest.mark.interop, pytest.mark.extended]
WHY = "'a,b' contains one or more characters other than ASCII alphanumerics"


@pytest.fixture(scope="module")
def invoke():
    with KafkaBroker(topics=["t"]) as kafka:
        kafka.produce("t", "v")
        runner = CliRunner(env={"BARNABAS_BOOTSTRAP_SERVER": kafka.bootstrap_servers})
        yield lambda line, text="": runner.invoke(root, line.split(), input=text)


def stored(invoke, topic, start="--from-beginning"):
    return invoke(f"consume {topic} {start} --exit-at-end -f {{key}}={{value}};").stdout_bytes


@pytest.mark.parametrize(
    ("form", "text", "expected"),
    [
        ("lines", "a\nb\n", b"k\xff=a;k\xff=b;"),
        ("whole", "a\nb", b"k\xff=a\nb;"),
        ("json", '{"value": "a"}\n{"key": null, "value": "b"}\n', b"k\xff=a;k\xff=b;"),
    ],
)
def test_produce_gives_every_record_the_key(invoke, form, text, expected):
    assert invoke(rf"produce {form} --key k\xff --input {form}", text).exit_code == 0
    assert stored(invoke, form, r"--from-beginning --key k\xff") == expected


def test_produce_replaces_no_key_of_the_input(invoke):
    done = invoke("produce own --key ann --input json", '{"value": "a"}\n{"key": "bob", "value": "b"}\n')
    assert (done.exit_code, "line 2: the record has a key of its own" in done.stderr) == (1, True)
    assert stored(invoke, "own") == b"ann=a;"


def test_durations_select_records_by_their_age(invoke):
    now_ms = int(time.time() * 1000)
    lines = [json.dumps({"value": f"{age}h", "timestamp_ms": now_ms - age * 3_600_000}) for age in (5, 3, 1)]
    assert invoke("produce aged --input json --linger 1s --timeout 1m", "\n".join(lines)).exit_code == 0
    assert stored(invoke, "aged", "--from-time 4h --before-time PT2H") == b"=3h;"
    for option, offset in (("--by-duration 2h", 2), ("--to-datetime 4h", 1), ("--by-duration 99999d", 0)):
        done = invoke(f"groups reset-offsets g --topic aged {option} -o json")
        assert f'"new_offset": {offset}' in done.stdout


@pytest.mark.parametrize(
    ("line", "code"),
    [
        ("consume a,b", 1),
        ("produce a,b", 1),
        ("topics create a,b", 1),
        ("topics describe a,b", 1),
        ("topics delete a,b", 1),
        ("topics alter a,b -p 3", 1),
        ("topics purge a,b --dry-run", 1),
        ("configs describe topics a,b", 1),
        ("groups reset-offsets g --topic a,b --to-earliest", 1),
        ("groups delete-offsets g --topic a,b", 1),
        ("redrive a,b --dry-run", 1),
        ("redrive t --to a,b --dry-run", 1),
        ("redrive t --origin a,b --dry-run", 0),
        ("resend t 0 0 --to a,b", 1),
        ("transactions find-hanging --topic a,b", 1),
        ("wait --topic a,b --timeout inf", 1),
        ("cluster describe --topic a,b", 1),
        ("log-dirs move a,b-0 --to /none", 1),
        ("explain fetch a,b 0 0", 0),
        ("explain share g a,b 0", 2),
        ("faults add-gaps a,b", 0),
        ("faults delay Fetch 1s --topic a,b", 0),
        ("acls list --topic a,b", 1),
    ],
)
def test_every_command_says_what_is_wrong_with_a_topic_name(invoke, line, code):
    done = invoke(line)
    assert (done.exit_code, done.stderr.count(WHY)) == (code, 1), done.output


@pytest.mark.parametrize(
    "line", ["redrive t --origin ? --dry-run", "redrive t --dry-run", "acls list --topic *"]
)
def test_a_text_with_a_special_meaning_is_not_called_invalid(invoke, line):
    assert "name is invalid" not in invoke(line).output


def test_deleting_an_illegal_name_if_it_exists_still_succeeds(invoke):
    assert invoke("topics delete a,b --if-exists").exit_code == 0
