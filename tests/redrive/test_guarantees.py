"""The commands commit nothing that was aborted, tear no transaction, split no key and send nothing twice."""

import json
import time
import zlib

import confluent_kafka
import pytest

from barnabas.cli.consume import Start
from barnabas.client.partitioner import partition_of
from barnabas.operations.redrive import corrections
from barnabas.operations.redrive.dead_letters import REPLACES_HEADER
from barnabas.operations.redrive.progress import Filter, route_of, route_parts
from barnabas.operations.redrive.run import Redrive
from harness.console import Visitor
from harness.waiting import wait_until
from tests.redrive.letters import client, contents, redrive, run, text_headers, values, write

DAY_MS = 86_400_000
KEYS = [f"customer-{number}".encode() for number in range(30)]


def transactional(kafka, name):
    producer = confluent_kafka.Producer(kafka.confluent_config | {"transactional.id": name})
    producer.init_transactions(30)
    return producer


def begin(producer, *records):
    producer.begin_transaction()
    for topic, value in records:
        producer.produce(topic, value, partition=0)
    assert producer.flush(30) == 0


def end_offset(kafka, topic):
    return json.loads(run(kafka, f"topics describe {topic} -o json").stdout)[0]["partitions"][0]["end_offset"]


@pytest.fixture(scope="module")
def payments(kafka):
    """Offsets: 0 is aborted, 2 is committed, 4 is open, and 5 is in no transaction."""
    kafka.create_topic("payments")
    producer = transactional(kafka, "payments")
    for value, end in (b"aborted", producer.abort_transaction), (b"paid", producer.commit_transaction):
        begin(producer, ("payments", value))
        end(30)
    begin(producer, ("payments", b"pending"))
    kafka.produce("payments", "plain")
    return producer


# Transactions


def test_a_copy_has_only_committed_records_and_names_the_open_transaction(kafka, topic, payments):
    done = run(kafka, "consume payments --from-beginning --exit-at-end -o json")
    assert "an open transaction holds back offsets 4 to 5 of payments-0" in done.stderr
    assert run(kafka, f"produce {(copy := topic())} --input json", text=done.stdout).exit_code == 0
    assert values(kafka, copy) == [b"paid"]
    waited = run(kafka, "consume payments --from-beginning --idle-exit 0.1")
    assert (waited.stdout, waited.stderr.count("holds back")) == ("paid\n", 1)


def test_from_time_passes_over_earlier_records_that_a_transaction_holds_back(kafka, payments):
    start = Start(offset=None, time_ms=time.time_ns() // 1_000_000 + DAY_MS)
    with client(kafka) as cluster:
        assert start.positions(cluster, "payments", [0], read_committed=True) == {0: 6}


def test_a_topic_without_an_open_transaction_gets_no_warning(kafka, topic):
    kafka.produce(name := topic(), "v")
    for stop in ("--exit-at-end", "--idle-exit 0.1"):
        assert run(kafka, f"consume {name} --from-beginning -q {stop}").output == "v\n"


@pytest.mark.parametrize("stop", ["--exit-at-end", "--idle-exit 0"])
def test_uncommitted_records_are_marked_on_request(kafka, topic, payments, stop):
    line = f"consume payments --from-beginning --isolation read_uncommitted -q {stop}"
    shown = run(kafka, f"{line} -o json").stdout
    marks = {one["value"]: one.get("transaction") for one in map(json.loads, shown.splitlines())}
    assert marks == {"aborted": "aborted", "paid": None, "pending": "open", "plain": None}
    assert "payments-0 offset 0 is from an aborted transaction" in run(kafka, line).stderr
    assert run(kafka, line, "-f", "{transaction},").output == "aborted,,open,,"
    refused = run(kafka, f"produce {(copy := topic())} --input json", text=shown)
    assert (refused.exit_code, "would commit it" in refused.stderr, values(kafka, copy)) == (1, True, [])


def test_resend_commits_an_aborted_or_open_record_only_on_request(kafka, topic, payments):
    line = f"resend payments 0 {{}} --to {(copy := topic())}"
    for offset, state in (0, "aborted"), (4, "open"):
        done = run(kafka, line.format(offset))
        assert (done.exit_code, f"from an {state} transaction" in done.stderr) == (1, True)
    for options in ("2", "5", "0 --isolation read_uncommitted"):
        assert run(kafka, line.format(options)).exit_code == 0
    assert values(kafka, copy) == [b"paid", b"plain", b"aborted"]


def test_a_live_transaction_is_aborted_as_a_whole_or_not_at_all(kafka, topic):
    debits, credits, producer = topic(), topic(), transactional(kafka, "the transfer")
    assert (
        "has no open transaction"
        in run(kafka, "transactions abort --transactional-id", "the transfer").stderr
    )
    begin(producer, (debits, b"debit"), (credits, b"credit"))
    torn = run(kafka, f"transactions abort {debits} 0 --start-offset 0")
    advice = "`barnabas transactions abort --transactional-id 'the transfer'`"
    assert (torn.exit_code, advice in torn.stderr, end_offset(kafka, debits)) == (1, True, 1)

    done = run(kafka, "transactions abort --transactional-id", "the transfer")
    assert done.stdout == "aborted the transaction of the transfer in 2 partitions, and fenced its producer\n"
    with pytest.raises(confluent_kafka.KafkaException, match=r"(?i)fenced"):
        producer.commit_transaction(30)
    assert [(end_offset(kafka, one), values(kafka, one)) for one in (debits, credits)] == [(2, [])] * 2


@pytest.mark.parametrize("options", ["", "t 0", "t 0 --start-offset 1 --transactional-id a"])
def test_abort_takes_exactly_one_of_its_forms(kafka, options):
    assert run(kafka, f"transactions abort {options}").exit_code == 2


# Partitioners


def fill(kafka, topic, place):
    for partition in range(3):
        write(kafka, topic, [(key, b"old", []) for key in KEYS if place(key) == partition], partition)


def letters_without_partition(kafka, dlq, origin):
    write(kafka, dlq, [(key, b"new", [("__connect.errors.topic", origin.encode())]) for key in KEYS])


def places(kafka, topic):
    return {(record.key, record.partition) for record in kafka.records(topic)}


@pytest.mark.parametrize("partitioner", ["librdkafka", "java", "sarama"])
def test_letters_without_a_partition_follow_the_keys_of_their_destination(kafka, topic, partitioner):
    origin, dlq = topic(3), topic()
    fill(kafka, origin, lambda key: partition_of(key, 3, partitioner))
    before = places(kafka, origin)
    letters_without_partition(kafka, dlq, origin)
    assert redrive(kafka, dlq)["sent"] == {origin: 30}
    assert run(kafka, f"resend {origin} 0 0 --key customer-7").exit_code == 0
    assert places(kafka, origin) == before


def test_the_hashes_are_those_of_the_clients():
    assert partition_of(b"a", 2**32, "librdkafka") == zlib.crc32(b"a")
    assert partition_of(b"a", 2**31, "sarama") == 2**32 - 0xE40C292C  # FNV-1a's published value, negative
    assert partition_of(b"foobar", 1000, "sarama") == (2**32 - 0xBF9CF968) % 1000


@pytest.mark.parametrize(("is_keyed", "why"), [(True, "none fits"), (False, "too few keys")])
def test_a_redrive_asks_for_a_partitioner_that_it_cannot_tell(kafka, topic, is_keyed, why):
    origin, dlq = topic(3), topic()
    if is_keyed:
        fill(kafka, origin, lambda key: len(key) % 3)
    else:
        kafka.produce(origin, "old")
    letters_without_partition(kafka, dlq, origin)
    for options in ("--dry-run", "--yes"):
        done = run(kafka, f"redrive {dlq} {options}")
        assert (done.exit_code, why in done.stderr, "--partitioner" in done.stderr) == (1, True, True)
    assert b"new" not in values(kafka, origin)
    assert redrive(kafka, f"{dlq} --partitioner librdkafka")["sent"] == {origin: 30}


def test_nothing_is_asked_for_an_empty_topic_or_for_letters_that_name_their_partition(kafka, topic):
    empty, custom, dlq = topic(3), topic(3), topic()
    fill(kafka, custom, lambda key: len(key) % 3)
    letters_without_partition(kafka, dlq, empty)
    write(kafka, dlq, [(b"k", b"v", text_headers(custom, 2, 99))])
    assert redrive(kafka, dlq)["sent"] == {empty: 30, custom: 1}
    assert places(kafka, empty) == {(key, partition_of(key, 3)) for key in KEYS}


# Progress that is gone


def old_letter(kafka, dlq, origin, age_ms):
    now_ms = time.time_ns() // 1_000_000
    kafka.produce(dlq, "v", headers=text_headers(origin, offset=99), timestamp_ms=now_ms - age_ms)


def test_a_redrive_whose_progress_is_gone_stops_at_the_copies_of_its_letters(kafka, topic):
    origin, dlq = topic(), topic()
    old_letter(kafka, dlq, origin, 0)
    redrive(kafka, dlq)
    assert run(kafka, f"groups delete barnabas-redrive-{dlq}").exit_code == 0
    done = run(kafka, f"redrive {dlq} --yes")
    assert (done.exit_code, "already has a copy" in done.stderr) == (1, True)
    assert "--maybe-sent" in done.stderr
    assert (values(kafka, origin), "repeat the command" in done.stderr) == ([b"v"], False)
    assert redrive(kafka, f"{dlq} --again")["sent"] == {origin: 1}
    assert redrive(kafka, dlq)["sent"] == {}


@pytest.mark.parametrize("first", ["redrive {} --from-offset 1 --yes", "resend {} 0 1 --to-origin"])
@pytest.mark.parametrize("age_days", [0, 20])
def test_new_progress_does_not_hide_the_lost_one_and_the_advice_repeats_nothing_else(
    kafka, topic, first, age_days
):
    origin, dlq = topic(), topic(retention_ms=-1)
    old_letter(kafka, dlq, origin, age_days * DAY_MS)
    redrive(kafka, dlq)
    assert run(kafka, f"groups delete barnabas-redrive-{dlq}").exit_code == 0
    if age_days:
        assert run(kafka, f"topics purge {origin} --confirm {origin}").exit_code == 0
    kafka.produce(dlq, "new", headers=text_headers(origin, offset=98))
    assert run(kafka, first.format(dlq)).exit_code == 0
    done = run(kafka, f"redrive {dlq} --yes")
    assert (done.exit_code, "--maybe-sent" in done.stderr) == (1, True)
    assert [redrive(kafka, f"{dlq} --maybe-sent")["sent"] for _ in range(2)] == [{origin: 1}, {}]
    assert values(kafka, origin).count(b"new") == 1
    kafka.produce(dlq, "late", headers=text_headers(origin, offset=97), timestamp_ms=1)
    assert redrive(kafka, dlq)["sent"] == {origin: 1}


def test_an_old_copy_is_found_behind_newer_records(kafka, topic):
    origin, dlq = topic(retention_ms=-1), topic(retention_ms=-1)
    old_letter(kafka, dlq, origin, 20 * DAY_MS)
    copied_ms = time.time_ns() // 1_000_000 - 19 * DAY_MS
    kafka.produce(origin, "v", headers=[("barnabas.redrive.letter", f"{dlq}:0:0")], timestamp_ms=copied_ms)
    write(kafka, origin, [(None, b"later", [])] * 300)
    assert "already has a copy" in run(kafka, f"redrive {dlq} --yes").stderr


@pytest.mark.parametrize(
    ("age_days", "is_purged", "stops"), [(20, True, True), (20, False, False), (6, True, False)]
)
def test_old_letters_stop_a_first_redrive_only_if_their_copies_may_be_deleted(
    kafka, topic, age_days, is_purged, stops
):
    origin, dlq = topic(), topic(retention_ms=-1)
    kafka.produce(origin, "other")
    if is_purged:
        assert run(kafka, f"topics purge {origin} --confirm {origin}").exit_code == 0
    old_letter(kafka, dlq, origin, age_days * DAY_MS)
    done = run(kafka, f"redrive {dlq} --yes")
    assert (done.exit_code, "may have expired" in done.stderr) == (stops, stops)
    assert (b"v" in values(kafka, origin)) != stops


# Corrections


def test_the_last_correction_replaces_its_letter_whichever_version_was_edited(kafka, topic):
    origin, dlq = topic(), topic(2)
    write(
        kafka,
        dlq,
        [(b"k", value, text_headers(origin, offset=at)) for at, value in enumerate([b"bad", b"ok"])],
    )
    for offset, value in (0, "first"), (2, "second"), (0, "third"):
        assert run(kafka, f"resend {dlq} 0 {offset} --value {value}").exit_code == 0
    assert "replaces this letter" in run(kafka, f"resend {dlq} 0 0 --to-origin").stderr
    assert redrive(kafka, f"{dlq} -p 0 --before-offset 1 --dry-run")["replaced"] == 1
    assert redrive(kafka, f"{dlq} --purge")["replaced"] == 3
    assert contents(kafka.records(origin)) == [(0, b"k", b"ok", []), (0, b"k", b"third", [])]
    assert values(kafka, dlq) == []


def test_a_correction_does_not_replace_the_twin_of_its_letter(kafka, topic):
    origin, dlq, now_ms = topic(), topic(), time.time_ns() // 1_000_000
    for _ in range(2):
        kafka.produce(dlq, "tick", headers=[("source", origin)], timestamp_ms=now_ms)
    assert run(kafka, f"resend {dlq} 0 0 --value tock").exit_code == 0
    redrive(kafka, f"{dlq} {OWN} --before-offset 1 --purge")
    redrive(kafka, f"{dlq} {OWN}")
    assert values(kafka, origin) == [b"tick", b"tock"]


def test_letters_that_inherit_a_mark_from_their_record_do_not_replace_each_other(kafka, topic):
    origin, replies, dlq = topic(), topic(), topic()
    kafka.produce(origin, "old", headers=[("reply-to", replies)])
    assert run(kafka, f"resend {origin} 0 0 --value new").exit_code == 0
    inherited = kafka.records(origin)[-1].headers
    write(kafka, dlq, [(None, part, [*inherited, ("source", origin.encode())]) for part in (b"a", b"b")])
    assert redrive(kafka, f"{dlq} {OWN}")["sent"] == {origin: 2}


@pytest.mark.parametrize("keeps_name", [True, False])
def test_a_correction_replaces_its_letter_in_a_copy_with_other_offsets(kafka, topic, keeps_name):
    origin, dlq = topic(3), topic()
    write(kafka, dlq, [own_letter(origin, value) for value in (b"gone", b"bad", b"ok")])
    assert run(kafka, f"resend {dlq} 0 1 --value good").exit_code == 0
    lines = run(kafka, f"consume {dlq} --offset 1 --exit-at-end -o json").stdout
    assert run(kafka, f"topics delete {dlq}").exit_code == 0
    kafka.create_topic(copy := dlq if keeps_name else f"{dlq}-copy")
    assert run(kafka, f"produce {copy} --input json", text=lines).exit_code == 0
    redrive(kafka, f"{copy} {OWN}")
    assert values(kafka, origin) == [b"ok", b"good"]


@pytest.mark.parametrize("name", ["{}-failed", "{}.DLQ"])
def test_a_correction_replaces_a_letter_without_headers(kafka, topic, name):
    kafka.create_topic(dlq := name.format(origin := topic()))
    kafka.produce(dlq, "bad")
    assert run(kafka, f"resend {dlq} 0 0 --value good").exit_code == 0
    redrive(kafka, f"{dlq} --to {origin}")
    assert contents(kafka.records(origin)) == [(0, None, b"good", [])]


def test_a_long_search_for_corrections_can_be_stopped(kafka, topic, monkeypatch):
    origin, dlq = topic(), topic()
    write(kafka, dlq, [(None, b"v", text_headers(origin, offset=99))] * 3)
    monkeypatch.setattr(corrections, "_PAUSE_OFFSETS", 2)
    with client(kafka) as cluster:
        assert next(Redrive(cluster, dlq, {0: range(1)}).run(is_preview=True)) == []


def test_the_console_does_not_call_a_replaced_letter_sent(kafka, topic):
    origin, dlq, get = topic(), topic(), Visitor(kafka.console_url)
    write(kafka, dlq, [(None, b"bad", text_headers(origin, offset=99))])
    assert run(kafka, f"resend {dlq} 0 0 --value good").exit_code == 0
    redrive(kafka, dlq)
    letter, correction = (get(f"/record?topic={dlq}&partition=0&offset={at}")[1] for at in (0, 1))
    assert ("Replaced by a correction" in letter, f"Sent to {origin}" in letter) == (True, False)
    assert f"Sent to {origin}" in correction


def test_an_edited_record_that_is_no_dead_letter_gets_no_header(kafka, topic):
    kafka.produce(name := topic(), "old", headers=[("source", "web")])
    assert run(kafka, f"resend {name} 0 0 --value new").exit_code == 0
    assert [record.headers for record in kafka.records(name)] == [(("source", b"web"),)] * 2


# A service's own headers

OWN = "--topic-header source --partition-header source-partition"


def own_letter(origin, value, partition=b"2", error=b"timeout"):
    return b"k", value, [("source", origin.encode()), ("source-partition", partition), ("error", error)]


def test_own_headers_name_the_origin_and_select_letters(kafka, topic):
    origin, dlq = topic(3), topic()
    letters = [own_letter(origin, b"a"), own_letter(origin, b"b", error=b"invalid")]
    write(kafka, dlq, [*letters, own_letter(origin, b"c", (1).to_bytes(4))])
    assert "name their topic header" in run(kafka, f"redrive {dlq} --dry-run").stdout
    assert redrive(kafka, f"{dlq} {OWN} --header error=timeout --purge")["unselected"] == 1
    sent = [(1, b"k", b"c", [("error", b"timeout")]), (2, b"k", b"a", [("error", b"timeout")])]
    assert (contents(kafka.records(origin)), values(kafka, dlq)) == (sent, [b"b", b"c"])
    assert json.loads(run(kafka, f"topics purge {dlq} --dry-run -o json").stdout)["unsent_letters"] == 1
    report = redrive(kafka, f"{dlq} {OWN} --header error")
    assert (report["sent"], report["sent_before"]) == ({origin: 1}, 1)


def test_a_redrive_without_the_option_does_not_count_own_letters_as_sent(kafka, topic):
    origin, dlq = topic(3), topic()
    write(kafka, dlq, [own_letter(origin, b"own"), (b"k", b"connect", text_headers(origin, offset=99))])
    assert redrive(kafka, f"{dlq} --origin {origin}")["sent"] == {origin: 1}
    assert redrive(kafka, f"{dlq} {OWN}")["sent"] == {origin: 1}
    assert sorted(values(kafka, origin)) == [b"connect", b"own"]


def test_an_own_letter_is_corrected_in_place_or_sent_to_its_origin(kafka, topic):
    origin, dlq = topic(3), topic()
    write(kafka, dlq, [own_letter(origin, b"bad"), own_letter(origin, b"worse")])
    assert run(kafka, f"resend {dlq} 0 0 --value good").exit_code == 0
    assert REPLACES_HEADER in dict(kafka.records(dlq)[-1].headers)
    assert run(kafka, f"resend {dlq} 0 1 --value better --to-origin {OWN}").exit_code == 0
    redrive(kafka, f"{dlq} {OWN}")
    assert contents(kafka.records(origin)) == [
        (2, b"k", value, [("error", b"timeout")]) for value in (b"better", b"good")
    ]


def test_a_corrected_key_goes_to_its_own_partition_when_the_correction_is_resent(kafka, topic):
    origin, dlq = topic(3), topic()
    key = next(key for key in KEYS if partition_of(key, 3) != 2)
    write(kafka, dlq, [own_letter(origin, b"v")])
    assert run(kafka, f"resend {dlq} 0 0 --key {key.decode()}").exit_code == 0
    assert run(kafka, f"resend {dlq} 0 1 --to-origin {OWN}").exit_code == 0
    assert places(kafka, origin) == {(key, partition_of(key, 3))}


@pytest.mark.parametrize(
    "chosen",
    [Filter(), Filter("E"), Filter("", "a#>\n"), Filter("E", "", (("h", None), ("", b""), ("i", b"\xff")))],
)
def test_a_route_keeps_its_filter(chosen):
    assert route_parts(route_of("a", "b", chosen)) == ("a", "b", chosen)


# Files, pipes and internal topics


def json_lines(*partitions):
    return "".join(json.dumps({"partition": one, "value": "v"}) + "\n" for one in partitions)


def test_no_line_of_a_file_is_sent_unless_all_are_valid(kafka, topic, tmp_path):
    (file := tmp_path / "in.jsonl").write_text(json_lines(0, 0, 1, 0))
    done = run(kafka, f"produce {(name := topic())} {file} --input json")
    assert "line 3: there is no partition 1" in done.stderr
    assert (done.exit_code, "Nothing was sent" in done.stderr, values(kafka, name)) == (1, True, [])
    assert run(kafka, f"produce {name} {file} --input json --repartition").exit_code == 0
    assert values(kafka, name) == [b"v"] * 4


def test_a_file_with_a_record_that_is_too_large_is_not_sent_unless_it_is_compressed(kafka, topic, tmp_path):
    (file := tmp_path / "in.txt").write_text(f"small\n{'x' * 5000}\n")
    done = run(kafka, f"produce {(name := topic(max_message_bytes=2000))} {file}")
    assert (done.exit_code, "max.message.bytes" in done.stderr, values(kafka, name)) == (1, True, [])
    assert run(kafka, f"produce {name} {file} --codec gzip").exit_code == 0
    assert len(values(kafka, name)) == 2


def test_a_file_is_not_sent_to_a_compacted_topic_if_a_record_lacks_its_key(kafka, topic, tmp_path):
    (file := tmp_path / "in.jsonl").write_text('{"key": "k", "partition": 0, "value": 1}\n' + json_lines(1))
    done = run(kafka, f"produce {(name := topic(2, cleanup_policy='compact'))} {file} --input json")
    assert (done.exit_code, "line 2: the record has no key" in done.stderr) == (1, True)
    assert values(kafka, name) == []


def test_the_error_for_a_pipe_says_which_lines_were_sent(kafka, topic):
    done = run(kafka, f"produce {(name := topic())} --input json", text=json_lines(0, 0, 1, 0))
    assert "Lines 1 to 2 were sent, so continue with line 3" in done.stderr
    assert (done.exit_code, values(kafka, name)) == (1, [b"v"] * 2)


def test_deleting_an_internal_topic_needs_its_name_again(kafka, topic):
    kafka.create_topic("__state")
    line = f"topics delete {(plain := topic())} __state"
    for options in ("", f"--confirm {plain}"):
        done = run(kafka, f"{line} {options}")
        assert (done.exit_code, "Add --confirm __state" in done.stderr) == (2, True)
    assert "wrong schema" in run(kafka, "topics delete _schemas").stderr
    assert run(kafka, f"{line} --confirm __state").stdout == f"deleted {plain}\ndeleted __state\n"


def test_users_create_says_what_the_user_has_now(kafka):
    def create(options=""):
        return run(kafka, f"users create ann {options}", text="secret\n").stdout

    assert create().endswith("The user now has SCRAM-SHA-256 and SCRAM-SHA-512.\n")
    assert "now has SCRAM-SHA-512, and no longer SCRAM-SHA-256." in create("--mechanism SCRAM-SHA-512")
    assert create("--mechanism SCRAM-SHA-512").endswith("The user now has SCRAM-SHA-512.\n")
    wait_until(lambda: "SCRAM-SHA-256" not in run(kafka, "users list").stdout, "the deletion")
