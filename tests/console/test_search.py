"""What the command and the console display for a record finds it, and a time means what was meant."""

import html
import http.client
import json
import os
import random
import re
import struct
import subprocess
import sys
import time
import uuid
from datetime import UTC, datetime

import pytest
from confluent_kafka import Producer

from barnabas.client import consumer
from barnabas.client.cluster import Cluster
from barnabas.client.groups import commit_offsets
from barnabas.operations.registry import serde
from barnabas.operations.web.console.download import DOWNLOADS_MAX
from barnabas.operations.web.console.visit import url
from harness.console import Visitor, console_broker
from harness.waiting import wait_until
from harness.wire import Wire
from tests.console.searching import consume, page, run, written

NOON_MS = 1_767_268_800_000  # 2026-01-01T12:00Z
WORDS = (
    "Müller",
    "a/b",
    "😀",
    'say "hi"',
    "C:\\temp\\new",
    "x\ty",
    "1\n2",
    "\xa0",
    "\u202e",
    "\0",
    "p, q",
    "\r",
)
CHARACTER = re.compile(r"\\(?:x\w\w|u\w{4}|U\w{8}|.)|.", re.DOTALL)


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with console_broker(tmp_path_factory.mktemp("search")) as running:
        yield running
    assert "Traceback" not in running.log_tail()


def offsets_in(text):
    return [int(one) for one in re.findall(r'href="/record\?[^"]*offset=(\d+)', text)]


def any_field(rng):
    document = {rng.choice(WORDS): [rng.choice(WORDS), rng.randrange(999)], "id": {"n": rng.random()}}
    return rng.choice(
        [
            json.dumps(document).encode(),
            json.dumps(document, ensure_ascii=False, separators=(",", ":")).encode(),
            json.dumps(document, indent=4).replace("/", "\\/").encode(),
            json.dumps({"payload": json.dumps(document)}).encode(),
            " ".join(rng.sample(WORDS, 3)).encode(),
            b"\\".join(rng.choice(WORDS).encode() + rng.randbytes(2) for _ in range(2)),
            rng.randbytes(rng.randrange(1, 40)),
            struct.pack(">q", rng.randrange(999)),
        ]
    )


def any_records(rng, count):
    for _ in range(count):
        headers = [("h", any_field(rng)), ("kafka_dlt-original-offset", struct.pack(">q", rng.randrange(99)))]
        yield {"key": any_field(rng), "value": any_field(rng), "headers": headers}


def piece_of(rng, text, unit=CHARACTER):
    units = unit.findall(text)
    first = rng.randrange(len(units))
    return "".join(units[first : rng.randint(first + 1, len(units))])


@pytest.mark.extended
@pytest.mark.repeats(cases=1)
@pytest.mark.parametrize("seed", range(4))
def test_a_piece_of_what_the_command_displays_finds_its_record(broker, seed):
    rng = random.Random(seed)
    records = list(any_records(rng, 12))
    topic = written(broker, records)
    for offset, line in enumerate(consume(broker, topic, "-o", "json").stdout.split("\n")[:-1]):
        shown = {name: json.dumps(one, ensure_ascii=False) for name, one in json.loads(line).items()}
        plain = {name: records[offset][name].decode(errors="surrogateescape") for name in ("key", "value")}
        is_text = shown["value"].startswith('"')
        for search in (
            ["--key", plain["key"], "--contains", piece_of(rng, plain["value"])],
            ["--key", shown["key"].removeprefix('"').removesuffix('"')],
            ["--contains", piece_of(rng, shown["value"][1:-1]) if is_text else shown["value"]],
        ):
            assert str(offset) in consume(broker, topic, "-f", "{offset} ", *search).stdout.split(), search


@pytest.mark.repeats(cases=3)
@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("form", ["text", "json", "hex"])
def test_a_piece_of_what_the_console_displays_finds_its_record(broker, form, seed):
    rng = random.Random(seed)
    topic = written(broker, any_records(rng, 12))
    unit = re.compile(r"\w\w\s?") if form == "hex" else CHARACTER
    rows = page(broker, topic=topic, format=form, position="earliest").split("<tr>")[2:]
    assert len(rows) == 12
    for offset, row in enumerate(rows):
        key, value = (html.unescape(one) for one in re.findall("<pre>(.*?)</pre>", row, re.DOTALL))
        headers = [html.unescape(one) for one in re.findall("<code><b>(.*?)</code>", row, re.DOTALL)]
        searches = [{"key": piece_of(rng, key, unit), "value": piece_of(rng, value, unit)}, {"value": value}]
        for search in searches + [{"header": one.replace("</b>", "", 1)} for one in headers]:
            pasted = {name: text.replace("\n", " ") for name, text in search.items()}
            assert offset in offsets_in(page(broker, topic=topic, format=form, **pasted)), search


def test_repeated_options_find_any_key_and_all_texts(broker):
    values = {"ann": "tea and cake", "bob": "tea", "cy": "cake and tea"}
    topic = written(broker, [{"key": key, "value": value} for key, value in values.items()])
    assert consume(broker, topic, "-f", "{key} ", "--key", "ann", "--key", "bob").stdout == "ann bob "
    assert (
        consume(broker, topic, "-f", "{key} ", "--contains", "cake", "--contains", "tea").stdout == "ann cy "
    )
    done = consume(broker, topic, "-n", "1", "-n", "2")
    assert "--max-messages takes one value, so only the last one counts" in done.stderr
    done = run(broker, "topics", "purge", topic, "--dry-run", "--before-offset", "1", "--before-offset=2")
    assert "--before-offset takes one value" in done.stderr


def test_a_window_has_all_its_records_although_a_clock_was_ahead(broker):
    minutes = (15, -9, 1, 2, 20, 3)
    topic = written(broker, [{"value": "v", "timestamp": NOON_MS + one * 60_000} for one in minutes])
    start, end = "2026-01-01T12:00Z", "2026-01-01T12:05Z"
    window = ["consume", topic, "--from-time", start, "--before-time", end, "-f", "{offset} "]
    assert [run(broker, *window, *more).stdout for more in ([], ["--contains", "v"])] == ["2 3 5 "] * 2
    assert offsets_in(page(broker, topic=topic, at=start, before=end)) == [2, 3, 5]
    assert offsets_in(page(broker, topic=topic, before=end, value="v")) == [5, 3, 2, 1]
    listed = page(broker, topic=topic, before=end)
    link = html.unescape(re.search(r'href="([^"]*)">list the oldest first', listed)[1])
    assert offsets_in(Visitor(broker.url)(link)[1]) == [1, 2, 3, 5]
    assert "stops at offset 0" in run(broker, *window, "--group", topic).stderr


FORMS = {
    "1767268800000": "meant",
    "2026-01-01T12:00Z": "meant",
    "2026-01-01 12:00": "meant",
    "2026-01-01 12:00:00.000 UTC": "meant",
    "2026-01-01T13:00+01:00": "meant",
    "20260101T120000Z": "meant",
    "1767268800": "1767268800000 or 2026-01-01T12:00:00Z",
    "1767268800000000": "1767268800000 or 2026-01-01T12:00:00Z",
    "1767268800000000000": "1767268800000 or 2026-01-01T12:00:00Z",
    "20260101120000": "2026-01-01T12:00:00Z",
    "202601011200": "2026-01-01T12:00:00Z",
    "20260101": "2026-01-01T00:00:00Z",
    "17672688000000": "write a date",
    "-3600": "write 3600s",
    "176726880000": "write a date",
    "1767268800.5": "refused",
    "1799010112300.0": "refused",
    "01/01/2026": "refused",
    "-1h": "refused",
    "noon": "refused",
}


@pytest.fixture(scope="module")
def timed(broker):
    """A topic with a record one minute before noon, and two after it."""
    topic = written(broker, [{"value": "v", "timestamp": NOON_MS + one} for one in (-60_000, 0, 60_000)])
    with Cluster([(broker.host, broker.port)]) as cluster:
        commit_offsets(cluster, "g", {(topic, 0): 3})
    run(broker, "topics", "create", "home")
    return topic


@pytest.mark.quick(matching="1767268800")
@pytest.mark.parametrize("form", FORMS)
def test_each_option_gets_the_intended_moment_a_warning_or_a_refusal(broker, timed, form):
    reading = {
        ("consume", timed, "--exit-at-end", "-f", "{offset} ", "--from-time"): "^1 2 $",
        ("consume", timed, "-f", "{offset} ", "--before-time"): "^0 $",
    }
    changing = {
        ("groups", "reset-offsets", "g", "--all-topics", "--to-datetime"): r" 3 +1\b",
        ("topics", "purge", timed, "--dry-run", "-o", "json", "--before-time"): '"last_offset": 0',
        ("redrive", timed, "--dry-run", "--to", "home", "--from-time"): r"\b2 +home",
        ("redrive", timed, "--dry-run", "--to", "home", "--before-time"): r"\b1 +home",
    }
    for command, meant in (reading | changing).items():
        done = run(broker, *command, form, code=None)
        if FORMS[form] == "meant":
            assert re.search(meant, done.stdout), (command, done.output)
        else:
            assert done.exit_code == (0 if command in reading and FORMS[form] != "refused" else 2), command
            assert FORMS[form].replace("refused", "is not a time") in done.stderr, command


@pytest.mark.quick(matching="1767268800")
@pytest.mark.parametrize("form", FORMS)
def test_each_field_gets_the_intended_moment_a_warning_or_a_refusal(broker, timed, form):
    get, outcome = Visitor(broker.url), FORMS[form]
    for field, meant in (("at", [1, 2]), ("before", [0])):
        status, text = get(url("/records", topic=timed, position="time", **{field: form}))
        assert status == (400 if outcome == "refused" else 200)
        assert offsets_in(text) == meant if outcome == "meant" else outcome in text or status == 400
    status, text = get(url("/reset", group="g", position="time", at=form))
    assert f"{timed}:0:1" in text if outcome == "meant" else status == 400
    for path, field in (("/purge", "before"), ("/redrive", "before"), ("/redrive", "from")):
        status, text = get(url(path, topic=timed, to="home", **{field: form}))
        span = "0:0:1" if field == "before" else "0:1:3"
        assert f'name="plan" value="{span}"' in text if outcome == "meant" else status == 400, (path, field)


def test_small_numbers_and_offsets_keep_their_meaning(broker, timed):
    done = run(broker, "groups", "reset-offsets", "g", "--all-topics", "--to-datetime", "5000")
    assert re.search(r" 3 +0\b", done.stdout)
    assert offsets_in(page(broker, topic=timed, at="1", before="2,000")) == [1, 2]
    assert offsets_in(page(broker, topic=timed, at=NOON_MS, before=2)) == [1]
    assert "If that is a time" in page(broker, topic=timed, at=NOON_MS // 1000)
    now = datetime.fromtimestamp(time.time(), UTC).strftime("%Y%m%d%H%M%S")
    run(broker, "topics", "purge", timed, "--before-time", now, "--confirm", timed, code=2)
    assert consume(broker, timed).stdout == "v\n" * 3


def test_the_last_records_are_counted_without_markers_and_aborted_records(broker):
    topic = written(broker, [{"value": "0"}])
    producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": topic})
    producer.init_transactions()
    for value in "1234":
        producer.begin_transaction()
        producer.produce(topic, value)
        producer.flush()
        producer.commit_transaction() if value in "12" else producer.abort_transaction()
    wait_until(lambda: '<td class="n">9</td>' in page(broker, "/topic", topic=topic), "the last marker")
    for isolation, held in (("read_uncommitted", "01234"), ("read_committed", "012")):
        for count in (1, 2, 4, 9):
            options = "--offset", str(-count), "--isolation", isolation, "--exit-at-end", "-f", "{value}"
            assert run(broker, "consume", topic, *options).stdout == held[-count:]


def test_a_search_without_a_match_names_the_option_that_decodes_the_records(broker):
    topic = written(broker, [{"key": struct.pack(">q", 199), "value": b"\0\0\0\0\7\x8e\3"}])
    assert "add --schema-registry" in consume(broker, topic, "--contains", "199").stderr
    assert "add --key-format long" in consume(broker, topic, "--key", "199").stderr
    assert "add --" not in consume(broker, topic, "--header", "h").stderr
    assert "takes 4 bytes, but a key has 8" in consume(broker, topic, "--key-format=int", "--key=199").stderr
    assert "--key does not fit" in consume(broker, topic, "--key-format=long", "--key=abc").stderr
    assert "The values start with a schema id" in page(broker, topic=topic, value="199")
    assert "choose the key format long" in page(broker, topic=topic, key="199")
    assert "look like numbers" not in page(broker, topic=topic, key="7", key_format="long")


@pytest.mark.parametrize("prefix", [b"\xef\xbb\xbf", b"\0\0\0\0\n"])
def test_json_after_a_prefix_is_found_with_other_spacing(broker, prefix):
    topic = written(broker, [{"value": prefix + b'{"status":"PAID"}'}])
    assert consume(broker, topic, "--contains", '"status": "PAID"', "-f", "{offset}").stdout == "0"


def test_a_uuid_in_upper_case_keeps_its_bytes_in_a_copy(broker):
    key = str(uuid.UUID(int=2**128 - 1)).upper()
    topic, copy = written(broker, [{"key": key, "value": "v"}]), written(broker, [])
    lines = consume(broker, topic, "-o", "json", "--key-format", "uuid").stdout
    run(broker, "produce", copy, "--input", "json", given=lines)
    assert consume(broker, copy, "-f", "{key}").stdout == key


@pytest.mark.extended
def test_each_page_of_a_search_says_that_partitions_were_left_out(broker):
    run(broker, "topics", "create", "wide", "--partitions", "102")
    producer = Producer({"bootstrap.servers": broker.bootstrap})
    for partition in [0] * 150 + list(range(102)):
        producer.produce("wide", "v", partition=partition)
    producer.flush()
    text, pages = page(broker, topic="wide", value="v"), 1
    while link := re.search(r'rel="next" href="([^"]*)"', text):
        text, pages = Visitor(broker.url)(html.unescape(link[1]))[1], pages + 1
        assert "because there are too many: 2." in text
    assert pages > 2


def test_numbers_are_produced_shown_searched_and_copied(broker):
    topic, copy = written(broker, []), written(broker, [])
    formats = "--key-format", "int", "--value-format", "double"
    run(broker, "produce", topic, "-k", ",", *formats, given="199,1.5\n7,NaN\n")
    assert (
        "line 1: the key does not fit"
        in run(broker, "produce", topic, "-k,", *formats, given="a,1", code=1).stderr
    )
    form = {"key": "-3", "key_encoding": "int", "value": "no number"}
    assert Visitor(broker.url).submit(url("/produce", topic=topic), form)[0] == 303
    assert consume(broker, topic, "-n1", "-f", "{key}{value}").stdout_bytes == struct.pack(">id", 199, 1.5)
    done = consume(broker, topic, "-f", "{key}={value} ", *formats)
    assert (done.stdout, "takes 8 bytes, not 9" in done.stderr) == ("199=1.5 7=NaN -3=no number ", True)
    for search in (["--key", "199"], ["--contains", ".5"]):
        assert consume(broker, topic, *formats, *search).stdout == "1.5\n"
    shown = page(broker, topic=topic, key_format="int", value_format="double", key="19")
    assert re.findall("<pre>(.*?)</pre>", shown) == ["199", "1.5"]
    run(
        broker,
        "produce",
        copy,
        "--input",
        "json",
        given=consume(broker, topic, "-o", "json", *formats).stdout,
    )
    assert len({consume(broker, one, "-f", "{key}{value}").stdout_bytes for one in (topic, copy)}) == 1


def test_a_key_that_fits_its_format_is_compared_only_as_a_number(broker):
    keys = (struct.pack(">i", 1234), b"1234", b"abcd", struct.pack(">i", 11234), b"abc")
    topic = written(broker, [{"key": key, "value": "v"} for key in keys])
    expected = {"1234": [0], "825373492": [1], "abcd": [], "abc": [4], r"\0\0\x04\xd2": [0]}
    for typed, offsets in expected.items():
        done = consume(broker, topic, "--key-format", "int", "--key", typed, "-f", "{offset} ")
        assert list(map(int, done.stdout.split())) == offsets, typed
        assert offsets_in(page(broker, topic=topic, key_format="int", whole_key=typed)) == offsets, typed
    assert offsets_in(page(broker, topic=topic, whole_key="abc")) == [4]
    assert "does not fit the key format" in page(broker, topic=topic, key_format="int", whole_key="abcd")


def test_a_search_for_a_small_number_decodes_only_the_batch_with_that_key(broker, monkeypatch):
    seven = struct.pack(">q", 7)
    topic = written(broker, [{"key": struct.pack(">q", key), "value": seven} for key in range(10)])
    decoded, decode = [], consumer.fetched_records
    monkeypatch.setattr(consumer, "fetched_records", lambda *batch: decoded.append(batch) or decode(*batch))
    assert consume(broker, topic, "--key-format", "long", "--key", "7", "-f", "{offset}").stdout == "7"
    assert len(decoded) == 1


def test_with_a_registry_a_search_for_a_text_key_decodes_only_the_batch_with_that_key(broker, monkeypatch):
    topic = written(broker, [{"key": f"user-{key}".encode(), "value": b"\0\0\0\0\1"} for key in range(10)])
    decoded, decode = [], consumer.fetched_records
    monkeypatch.setattr(consumer, "fetched_records", lambda *batch: decoded.append(batch) or decode(*batch))
    monkeypatch.setattr(serde.Decoder, "decode", lambda *_: "1")
    options = "--schema-registry", broker.url, "--key", "user-7", "-f", "{offset}"
    assert consume(broker, topic, *options).stdout == "7"
    assert len(decoded) == 1


def test_the_console_skips_the_batches_without_a_whole_key(broker):
    # The console counts each key that it decodes in vain, and a skipped batch has none.
    keys = (struct.pack(">q", 7), b"\0\0\0\0\0\0\0\7!")
    topic = written(broker, [{"key": key, "value": struct.pack(">q", 7)} for key in keys])
    assert "could not be decoded" in page(broker, topic=topic, key_format="long", key="7")
    text = page(broker, topic=topic, key_format="long", whole_key="7")
    assert ("Read 2 records, of which 1 matched" in text, "could not be decoded" in text) == (True, False)


def test_browsing_binary_numbers_names_their_format(broker):
    topic = written(broker, [{"key": struct.pack(">i", 1), "value": struct.pack(">q", 10)}] * 2)
    done = consume(broker, topic)
    assert (done.stderr.count("add --value-format long"), "--key-format" in done.stderr) == (1, False)
    assert "add --key-format int" in consume(broker, topic, "-o", "json").stderr
    for options in (["-q"], ["--value-format", "long"]):
        assert "add --" not in consume(broker, topic, *options).stderr
    for path in ("/records", "/record"):
        text = page(broker, path, topic=topic, key_format="int")
        assert re.findall(r"choose the (\w+) format (\w+)", text) == [("value", "long")]


def test_different_bytes_never_look_the_same_in_the_console(broker):
    numbers = [struct.pack(">q", number) for number in (9, 10, 32, 0x0901, 0x0A01, 0x2001)]
    values = [*numbers, b"ann", b"ann ", b"ann\n", b"\nann", b" ", b"\n", b"\0", rb"\x00"]
    text = page(broker, topic=written(broker, [{"value": value} for value in values]))
    cells = re.findall('<td class="value">(.*?)</td>', text, re.DOTALL)
    assert len({" ".join(re.sub("<.*?>", " ", cell).split()) for cell in cells}) == len(values)


def test_white_space_around_a_text_is_named_and_its_backslashes_stay_single(broker):
    line = rb'{"path": "C:\\temp", "said": "\"hi\""}'
    notes = {
        line: [],
        line + b"\n": [r"ends with \n"],
        line + b"\r\n": [r"ends with \r \n"],
        line + b"\n\n": [r"ends with \n×2"],
        b"\t" + line + b" ": [r"starts with \t, ends with \x20"],
    }
    topic = written(broker, [{"value": value, "headers": [("h", value)]} for value in notes])
    rows = page(broker, topic=topic, format="text", position="earliest").split("<tr>")[2:]
    for row, note in zip(rows, notes.values(), strict=True):
        assert html.unescape(re.search("<pre>(.*?)</pre>", row, re.DOTALL)[1]).strip() == line.decode()
        assert re.findall("<small.*?>(.*?)</small>", row) == note * 2
    assert len(offsets_in(page(broker, topic=topic, value=line.decode()))) == len(notes)


def test_a_composite_key_is_only_guessed_to_have_a_window(broker):
    topic = written(broker, [{"key": struct.pack(">qq", 7, 9), "value": "v"}])
    hint = "might be a window of Kafka Streams; if so, add --key-format time-window:long"
    assert hint in consume(broker, topic, "--key", "7").stderr
    assert "might be a window of Kafka Streams. If so," in page(broker, topic=topic)


@pytest.mark.extended
@pytest.mark.skipif(not hasattr(os, "openpty"), reason="needs a terminal")
def test_a_terminal_gets_binary_data_with_escapes(broker):
    topic = written(
        broker, [{"value": value} for value in (struct.pack(">h", 10), struct.pack(">h", 32), "é\\")]
    )
    screen, terminal = os.openpty()
    command = [
        sys.executable,
        "-m",
        "barnabas",
        "consume",
        topic,
        "-b",
        broker.bootstrap,
        "-q",
        "-f",
        "{value}|",
    ]
    with open(screen, "rb", buffering=0) as shown, open(terminal, "wb") as output:
        subprocess.run([*command, "--from-beginning", "--exit-at-end"], stdout=output, check=True)
        assert shown.read(100).decode() == "\\x00\\n|\\x00\\x20|é\\|"


def test_a_window_is_produced_in_the_console_and_a_key_without_one_is_shown_as_stored(broker):
    topic = written(broker, [{"key": "ann", "value": "v"}])
    form = {"key": "ann@2026-01-01T12:00Z", "key_encoding": "time-window", "value": "v"}
    assert Visitor(broker.url).submit(url("/produce", topic=topic), form)[0] == 303
    assert Visitor(broker.url).submit(url("/produce", topic=topic), form | {"key": "ann"})[0] == 400
    done = consume(broker, topic, "--key-format", "time-window", "--key", "ann", "-f", "{key} ")
    assert (done.stdout, "at least 8 bytes" in done.stderr) == ("ann ann@2026-01-01T12:00:00.000Z ", True)
    assert "at least 8 bytes" in page(broker, topic=topic, key_format="time-window", whole_key="ann")
    line = '{"key": "a", "value": "v", "key_format": "time-window", "key_window": {"start_ms": "x"}}'
    assert "needs start_ms" in run(broker, "produce", topic, "--input", "json", given=line, code=1).stderr


@pytest.mark.extended
def test_a_window_goes_around_a_protobuf_key(broker, tmp_path):
    (tmp_path / "k.proto").write_text('syntax = "proto3"; message User { string name = 1; }')
    keys = [b"\n\3" + name + struct.pack(">q", NOON_MS) for name in (b"ann", b"bob")]
    topic, copy = written(broker, [{"key": key, "value": "v"} for key in keys]), written(broker, [])
    proto = "--proto", str(tmp_path), "--key-message", "User"
    search = *proto, "--key-format", "time-window", "--key", '{"name": "ann"}'
    shown = consume(broker, topic, *search, "-f", "{key}").stdout
    assert shown.replace(" ", "") == '{"name":"ann"}@2026-01-01T12:00:00.000Z'
    lines = consume(broker, topic, *search, "-o", "json").stdout
    run(broker, "produce", copy, "--input", "json", *proto, given=lines)
    assert consume(broker, copy, "-f", "{key}").stdout_bytes == keys[0]


def test_a_download_has_all_matches_as_produce_reads_them(broker):
    records = [one | {"key": b"k%d" % (at % 2)} for at, one in enumerate(any_records(random.Random(1), 80))]
    topic, copy = written(broker, records, in_one_batch=True), written(broker, [])
    link = re.search(r'href="([^"]*)">Download all matches', page(broker, topic=topic, key="k1"))[1]
    lines = Visitor(broker.url)(html.unescape(link))[1]
    assert lines == consume(broker, topic, "--key", "k1", "-o", "json").stdout
    run(broker, "produce", copy, "--input", "json", given=lines)
    template = "-f", "{timestamp_ms}{key}{value}{headers}"
    assert len({consume(broker, one, "--key", "k1", *template).stdout_bytes for one in (topic, copy)}) == 1
    assert lines.count("\n") == 40


@pytest.mark.extended
def test_downloads_are_limited_end_with_their_clients_and_never_look_complete_after_a_failure(broker):
    with Wire(broker.port) as wire:
        wire.make_topic("large")
        for _ in range(60):
            assert wire.produce_values("large", [b"x" * 500_000]) == 0

    def download():
        connection = http.client.HTTPConnection("127.0.0.1", broker.console_port, timeout=60)
        connection.request("GET", "/records?topic=large&download=1")
        return connection, connection.getresponse()

    stalled = [download() for _ in range(DOWNLOADS_MAX + 1)]
    assert [response.status for _, response in stalled] == [200] * DOWNLOADS_MAX + [503]
    assert "large" in page(broker, "/topics")
    for connection, response in stalled[1:]:
        response.close()
        connection.close()
    wait_until(lambda: Visitor(broker.url)("/records?topic=large&download=1&at=59")[0] == 200, "a free place")
    run(broker, "topics", "purge", "large", "--confirm", "large")
    with pytest.raises(http.client.IncompleteRead):
        stalled[0][1].read()
    stalled[0][0].close()
    logged = r"the download of 'large.jsonl' failed after \d+ bytes: large-0: offset \d+ is out of range"
    wait_until(lambda: re.search(logged, broker.log_tail()), "the failure in the log")
    assert "ASGI callable" not in broker.log_tail()


def test_a_config_takes_a_duration_and_an_internal_topic_offers_no_change(broker, timed):
    run(broker, "topics", "create", "kept", "--config", "retention.ms=7d")
    run(broker, "configs", "alter", "topics", "kept", "--set", "segment.ms=12h")
    assert Visitor(broker.url).submit("/configs-change?topic=kept&name=flush.ms", {"value": "90s"})[0] == 303
    assert re.findall(r"<code>(\d+)</code>", page(broker, "/configs", topic="kept"))[:3] == [
        "90000",
        "604800000",
        "43200000",
    ]
    changes = r'href="/(produce|redrive|purge|delete|resend|configs-change|topic-add-partitions)\b'
    for path in ("/topic", "/configs", "/record"):
        assert re.search(changes, page(broker, path, topic=timed))
        assert not re.search(changes, page(broker, path, topic="__consumer_offsets"))
