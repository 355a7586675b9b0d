"""What the console's pages contain, over HTTP."""

import html
import itertools
import json
import random
import re
from contextlib import ExitStack
from types import SimpleNamespace

import pytest
from confluent_kafka import Producer
from hypothesis import given, settings
from hypothesis import strategies as st

from barnabas.client import consumer
from barnabas.client.cluster import Cluster
from barnabas.client.groups import commit_offsets
from barnabas.client.purge import purge
from barnabas.client.share_groups import reset_share_offsets
from barnabas.operations.registry.state import State
from barnabas.operations.web.console import record_search, records, schemas
from barnabas.operations.web.console.app import FORM_BYTES_MAX, PAGES
from barnabas.operations.web.console.formats import payload
from barnabas.operations.web.console.visit import Console, Visit, url
from barnabas.protocol import messages as m
from barnabas.testing import KafkaCluster
from harness import share, streams, tiered
from harness.console import Visitor, console_broker
from harness.waiting import wait_until
from harness.wire import Wire, fetch_request


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    """Record N of topic `t` has the value vN, the key k(N % 7) and the time N seconds.

    Its header `trace` is a=(N % 4), and every tenth record has the null header `tenth`.
    """
    directory = tmp_path_factory.mktemp("pages")
    overrides = tiered.PROMPT | {
        "request.log.file": str(directory / "requests"),  # it wraps the callback of a parked fetch
        "group.streams.initial.rebalance.delay.ms": "0",
        "group.streams.assignment.interval.ms": "0",
        "remote.log.storage.system.enable": "true",
        "remote.log.storage.url": tmp_path_factory.mktemp("store").as_uri(),
    }
    with console_broker(directory, overrides) as running:
        with Wire(running.port, 60) as wire, Cluster([(running.host, running.port)]) as cluster:
            wire.make_topic("t", 3)
            wire.make_topic("scratch")
            commit_offsets(cluster, "g", {("scratch", 0): 0})
        producer = Producer(
            {"bootstrap.servers": running.bootstrap, "compression.type": "zstd", "enable.idempotence": True}
        )
        for n in range(1, 301):
            headers = [("trace", f"a={n % 4}")] + ([] if n % 10 else [("tenth", None)])
            producer.produce("t", f"v{n}", f"k{n % 7}", partition=n % 3, timestamp=n * 1000, headers=headers)
        assert producer.flush(60) == 0
        yield running


@pytest.fixture
def get(broker):
    return Visitor(broker.url)


def pages(get, path):
    """Yield the record numbers of each page."""
    while path:
        status, text = get(path)
        assert status == 200, text
        yield [int(number) for number in re.findall(r"<pre>v(\d+)</pre>", text)]
        path = html.unescape("".join(re.findall(r'rel="next" href="(.*?)"', text)))


@pytest.mark.extended
@pytest.mark.parametrize(
    ("query", "numbers"),
    [
        ("", range(300, 0, -1)),
        ("position=earliest", range(1, 301)),
        ("key=k0", range(294, 0, -7)),
        ("position=earliest&key=k1", range(1, 301, 7)),
        ("position=offset&at=90&partition=1", range(271, 301, 3)),
        ("position=offset&at=5000", []),
        ("position=time&at=1970-01-01T05:04%2B05:00", range(240, 301)),
        ("position=time&at=1969-12-31+23:59:59.999", range(1, 301)),
        ("position=time&at=299500", [300]),
        ("position=latest&at=90&partition=1", range(271, 301, 3)),
        ("position=earliest&at=1970-01-01+00:04", range(240, 301)),
        ("at=10m", []),
        ("at=P99999D", range(1, 301)),
        ("before=PT10M", range(300, 0, -1)),
        ("before=1970-01-01+00:01", range(59, 0, -1)),
        ("at=10&before=40&partition=1", range(31, 121, 3)),
        ("at=40&before=10", []),
        ("header=tenth", range(300, 0, -10)),
        ("header=trace%3Da%3D1", range(297, 0, -4)),
        ("header=trace%3Da", []),
        ("header=tenth%3D", []),
        ("header=tenth&key=0&value=v2", [280, 210]),
    ],
)
def test_paging_shows_each_record_once_and_in_order(get, query, numbers):
    assert [one for page in pages(get, f"/records?topic=t&{query}") for one in page] == list(numbers)


@pytest.mark.extended
def test_a_search_parses_only_the_batches_that_can_match(broker, get, monkeypatch):
    with Wire(broker.port, 60) as wire:
        wire.make_topic("long")
        assert wire.produce_values("long", [b""] * 20_000) == 0
    assert get.submit("/produce?topic=long", {"key": "6b 65 79", "value": "76 31", "format": "hex"})[0] == 303
    assert [one for page in pages(get, "/records?topic=long&position=earliest&key=key") for one in page] == [
        1
    ]
    parsed, parse = [], consumer.parse_records
    monkeypatch.setattr(consumer, "parse_records", lambda *batch: parsed.append(1) or parse(*batch))
    monkeypatch.setattr(records, "STEP_S", 10)
    monkeypatch.setattr(schemas, "_state", lambda _: State())
    for position in ("earliest", "latest"):
        page = page_of(broker, monkeypatch, {"topic": "long", "position": position, "key": "key"})
        assert (page["read_count"], page["match_count"], page["cursor"]) == (20_001, 1, "")
    assert len(parsed) == 2


@pytest.fixture(scope="module")
def replayed(broker):
    """A topic whose record N has the time N seconds, in transactions of three with markers of today."""
    with Wire(broker.port, 60) as wire:
        wire.make_topic("replayed")
    producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "replayed"})
    producer.init_transactions()
    for first in (1, 4, 7):
        producer.begin_transaction()
        for n in range(first, first + 3):
            producer.produce("replayed", f"v{n}", timestamp=n * 1000)
        producer.commit_transaction()
    return "replayed"


@pytest.mark.extended
@pytest.mark.parametrize(
    ("query", "numbers"),
    [
        ("before=1970-01-01+00:00:08", range(7, 0, -1)),
        ("before=1970-01-01+00:00:08&position=earliest", range(1, 8)),
        ("before=1970-01-01+00:00:08&at=5", range(5, 8)),
        ("before=10m", range(9, 0, -1)),
    ],
)
def test_a_transaction_marker_does_not_end_the_records_before_a_time(get, replayed, query, numbers):
    assert list(pages(get, f"/records?topic={replayed}&{query}")) == [list(numbers)]


def page_of(broker, monkeypatch, query):
    target = SimpleNamespace(host=broker.host, port=broker.port, protobuf_messages={})
    with Cluster([(broker.host, broker.port)]) as cluster:
        monkeypatch.setattr("barnabas.operations.web.console.visit.UserCluster", lambda *_: cluster)
        return records.records(Visit(Console(target, "", None), "/records", query, ""))


@pytest.mark.extended
def test_late_records_are_left_out_if_the_first_of_them_is_not_found_in_time(broker, replayed, monkeypatch):
    monkeypatch.setattr(records, "_END_SEARCH_S", -1)
    page = page_of(broker, monkeypatch, {"topic": replayed, "before": "1970-01-01 00:00:08"})
    assert [row["timestamp_ms"] // 1000 for row in page["records"]] == list(range(7, 0, -1))


@pytest.mark.extended
def test_a_record_that_the_time_ran_out_on_is_searched_again(broker, monkeypatch):
    clock = SimpleNamespace(now_s=0, monotonic=lambda: clock.now_s)

    def part(_decoder, part, _name):
        if part["data"] == b"v6":  # at offset 1
            clock.now_s += 100
        return part

    for module in (records, record_search):
        monkeypatch.setattr(module, "time", clock)
    monkeypatch.setattr(records.RecordDecoder, "part", part)
    query = {
        "topic": "t",
        "partition": "0",
        "position": "earliest",
        "value": "decoded",
        "value_format": "int",
    }
    assert page_of(broker, monkeypatch, query)["cursor"] == "0:1"


def words(text):
    return " ".join(html.unescape(re.sub("<.*?>", " ", text)).split())


@pytest.mark.extended
@pytest.mark.parametrize("position", ["earliest", "latest"])
def test_a_search_that_is_cut_short_says_so_although_it_has_matches(broker, monkeypatch, position, slow):
    topic = f"cut-{position}"
    with Wire(broker.port, 60) as wire:
        wire.make_topic(topic)
        for values in ([b"v1"], *[[b""] * 100] * 40, [b"v2"]):
            assert wire.produce_values(topic, values) == 0
    monkeypatch.setattr(records, "STEP_S", 0.5)
    ticks = itertools.count(0, 0.1 if slow else 0.01)
    monkeypatch.setattr(record_search, "time", SimpleNamespace(monotonic=ticks.__next__))
    monkeypatch.setattr(records, "TIMEOUT_S", 10**9)
    monkeypatch.setattr(schemas, "_state", lambda _: State())
    query, shown = {"topic": topic, "position": position, "value": "v"}, []
    while query.get("cursor") != "":
        page = page_of(broker, monkeypatch, query)
        assert page["is_cut_short"] == bool(page["cursor"])
        shown.append([row["value"]["data"] for row in page["records"]])
        query |= {name: str(page[name]) for name in ("cursor", "read_count", "match_count")}
    assert [shown[0], shown[-1]] == ([[b"v1"], [b"v2"]] if position == "earliest" else [[b"v2"], [b"v1"]])
    assert (page["read_count"], page["match_count"]) == (4_002, 2)


@pytest.mark.extended
def test_a_search_from_the_end_advances_although_each_fetch_takes_a_whole_step(broker, monkeypatch):
    with Wire(broker.port, 60) as wire:
        wire.make_topic("far")
        assert wire.produce_values("far", [b"v", *[b""] * 2000]) == 0
    clock, read = SimpleNamespace(now_s=0), record_search.Scan.read

    def slow_read(*arguments):
        clock.now_s += 2 * records.STEP_S
        return read(*arguments)

    monkeypatch.setattr(record_search, "time", SimpleNamespace(monotonic=lambda: clock.now_s))
    monkeypatch.setattr(record_search.Scan, "read", slow_read)
    monkeypatch.setattr(records, "TIMEOUT_S", 10**9)
    monkeypatch.setattr(schemas, "_state", lambda _: State())
    page = page_of(broker, monkeypatch, {"topic": "far", "value": "v"})
    assert (page["read_count"], page["match_count"]) == (2001, 1)


@pytest.mark.extended
@pytest.mark.parametrize("position", ["earliest", "latest"])
@pytest.mark.parametrize("step_s", [1, 1000])
def test_a_search_that_runs_out_of_time_keeps_its_matches_and_loses_none(
    broker, monkeypatch, position, step_s
):
    # Each look at the clock takes a quarter of a second, so a page has time for about 60 records.
    clock = SimpleNamespace(monotonic=itertools.count(0, 0.25).__next__)
    for module in (records, record_search):
        monkeypatch.setattr(module, "time", clock)
    monkeypatch.setattr(records, "STEP_S", step_s)
    monkeypatch.setattr(schemas, "_state", lambda _: State())
    target = SimpleNamespace(host=broker.host, port=broker.port, protobuf_messages={})
    query, shown, cut = {"topic": "t", "position": position, "key": "k0"}, [], []
    while query.get("cursor") != "":
        with Cluster([(broker.host, broker.port)]) as cluster:
            monkeypatch.setattr(
                "barnabas.operations.web.console.visit.UserCluster", lambda *_, own=cluster: own
            )
            page = records.records(Visit(Console(target, "", None), "/records", query, ""))
        shown += [row["timestamp_ms"] // 1000 for row in page["records"]]
        cut.append(page["is_cut_short"])
        query["cursor"] = page["cursor"]
    assert sorted(shown) == list(range(7, 301, 7))
    assert (cut[0], cut[-1]) == (True, False)


@pytest.mark.extended
def test_the_next_page_keeps_the_time_that_a_duration_meant(get):
    text = get("/records?topic=t&before=10m")[1]
    assert re.search(r'rel="next" href="[^"]*before=\d{4}-\d\d-\d\d', text)


@pytest.mark.extended
def test_the_topic_page_counts_offsets_and_lists_only_its_own_groups(broker, get):
    with Wire(broker.port, 60) as wire, Cluster([(broker.host, broker.port)]) as cluster:
        wire.make_topic("read", 30)
        assert [wire.produce_values("read", [b"x"] * 10, number) for number in (0, 29)] == [0, 0]
        commit_offsets(cluster, "both", {("read", 0): 3, ("read", 29): 9, ("t", 0): 0})
        commit_offsets(cluster, "other", {("t", 0): 0})
        reset_share_offsets(cluster, "sharing", {("read", 0): 6})
        purge(cluster, "read", cluster.topic("read").topic_id, "read", {0: 2})
    text = words(get("/topic?topic=read")[1])
    assert "Offsets held 18 " in text
    assert re.search(r" both (stuck|unknown|healthy|behind) [\w ]*?classic Empty 8 ", text)
    assert re.search(r" sharing [\w ]*?share Empty 4 ", text)
    assert " other " not in text


@pytest.mark.extended
def test_parked_fetches_are_paged_and_filtered(broker, get):
    def clients(query):
        return re.findall("<bdi>(.*?)</bdi>", get(f"/fetches?{query}")[1])

    names = [f"c{number:02}" for number in range(30)]
    with ExitStack() as stack:
        for name in names:  # each waits in a session whose only partition is idle
            wire, request = (
                stack.enter_context(Wire(broker.port, 60, client_id=name)),
                fetch_request("t", 100),
            )
            request.session_epoch = request.max_wait_ms = 0
            request.session_id = wire.ask(request, 12).session_id
            request.topics, request.session_epoch = [], 1
            wire.ask(request, 12)
            request.session_epoch, request.min_bytes, request.max_wait_ms = 2, 1, 600_000
            wire.send(request, 12)
        wait_until(lambda: "30 waiting" in get("/fetches")[1], "parked fetches", 60)
        assert get("/fetches")[1].count("t-0 at 100") == 25
        assert sorted(clients("") + clients("parked_skip=25")) == names
        assert clients("client=c2&topic=t") == names[20:]
        assert clients("topic=scratch") == []


def test_the_page_of_a_streams_group_shows_its_tasks_or_its_missing_topics(broker, get):
    with Wire(broker.port) as wire:
        member = streams.StreamsMember("app", "thread", streams.topology(streams.subtopology("0", ["words"])))
        wire.ask(m.FindCoordinatorRequest(key="app"), 3)
        wait_until(lambda: member.beat(wire.ask).status, "a status")
        assert "these topics are missing: words" in get("/group?group=app")[1]
        wire.make_topic("words", 2)
        wait_until(lambda: streams.round_is_quiet(wire.ask, [member]), "an assignment")
        assert "0_0 0_1" in get("/group?group=app")[1]
        member.beat(wire.ask, member_epoch=-1)
        wire.ask(m.DeleteGroupsRequest(groups_names=["app"]), 2)


def test_the_fetches_page_shows_that_a_share_fetch_waits_for_acknowledgements(broker, get):
    with Wire(broker.port, 60, client_id="worker") as wire, Cluster([(broker.host, broker.port)]) as cluster:
        member = share.ShareRequests("queue", "member", wire.make_topic("jobs"))
        reset_share_offsets(cluster, "queue", {("jobs", 0): 0})
        wire.ask(
            share.configure_request("queue", partition_max_record_locks=100, record_lock_duration_ms=60_000),
            1,
        )
        assert [wire.produce_values("jobs", [b"x"] * 100) for _ in range(2)] == [0, 0]
        assert wait_until(lambda: share.acquired(wire.ask(member.fetch(), 1)), "records") == [(0, 99, 1)]
        wire.send(member.fetch(max_wait_ms=600_000), 1)
        wait_until(lambda: "acknowledgements" in get("/fetches?client=worker&topic=jobs")[1], "the fetch")


def test_remote_records_are_browsed_and_explained(broker, get):
    with tiered.TieredWire(broker.port, 60) as wire:
        wire.make_topic("cold", **tiered.TIERED)
        for number in range(3):
            assert wire.produce_values("cold", [b"v%d" % number, bytes(6000)]) == 0
        wait_until(lambda: wire.lookup("cold", tiered.EARLIEST_LOCAL).offset >= 4, "uploads", 90)
    assert list(pages(get, "/records?topic=cold")) == [[2, 1, 0]]
    assert "are not on this disk" in get("/explain?topic=cold")[1]


@pytest.mark.slow
def test_the_console_shows_a_killed_broker_as_fenced_and_still_lists_all_records():
    with KafkaCluster(console=True, security="SSL") as kafka:
        get = Visitor(kafka.console_url)
        kafka.create_topic("t", 3)
        for number in range(3):
            assert get.submit("/produce?topic=t", {"value": f"v{number}", "partition": number})[0] == 303
        wait_until(lambda: "follower 2" in get("/fetches")[1], "a follower's fetch", 60)
        kafka.brokers[2].kill()
        for text in ("Broker 3 is fenced", "out of sync for 3 partitions"):
            wait_until(lambda text=text: text in get("/")[1], text, 60)
        wait_until(lambda: get("/records?topic=t")[1].count("<pre>v") == 3, "all records", 60)


@pytest.mark.parametrize(
    ("path", "form", "status", "message"),
    [
        ("/topic?topic=missing", None, 404, "missing"),
        ("/group?group=missing", None, 404, "missing"),
        ("/records?topic=t&partition=3", None, 400, "there is no 3"),
        ("/reset?group=g&at=5", None, 400, "Choose Offset or Time"),
        ("/records?topic=t&at=-5", None, 400, "The offset must"),
        ("/records?topic=t&before=noon", None, 400, "such as 10m"),
        ("/configs-change?topic=t&name=bogus", {"operation": "delete"}, 400, "has no config"),
        ("/configs-change?topic=t&name=retention.ms", {"value": "soon"}, 400, "INVALID_CONFIG"),
        (
            "/configs-change?topic=__consumer_offsets&name=cleanup.policy",
            {"value": "delete"},
            400,
            "internal",
        ),
        ("/topic-add-partitions?topic=__consumer_offsets", {"partitions": 9}, 400, "internal"),
        ("/topic-add-partitions?topic=t", {"partitions": 3}, 400, "INVALID_PARTITIONS"),
        ("/topic-add-partitions?topic=t", {}, 400, "whole number"),
        ("/topic?topic=a,b", None, 400, "characters other than"),
        ("/records?topic=t&position=time&at=noon", None, 400, "The time must"),
        ("/record?topic=t&offset=100", None, 400, "no record at offset 100"),
        ("/produce?topic=t", {"value": "x", "format": "hex"}, 400, "hex digits"),
        ("/produce?topic=t", {"value": "x", "tombstone": 1}, 400, "has no value"),
        ("/produce?topic=t", b"value=%ff", 400, "UTF-8"),
        ("/produce?topic=t", {"value": "x" * FORM_BYTES_MAX}, 400, "larger than"),
        ("/new-topic", {"topic": "t"}, 400, "already exists"),
    ],
)
def test_bad_input_gets_an_error_status_and_message(get, path, form, status, message):
    found, text = get.submit(path, form) if isinstance(form, dict) else get(path, form)
    assert found == status
    assert message in re.search('id="error".*', text)[0]


@pytest.mark.extended
@pytest.mark.timeout(600)
def test_random_parameters_cause_no_server_error_and_inject_no_markup(broker, get, slow):
    values = ["", "0", "-1", "2", "²", "9" * 19, "9" * 5000, "\0", '"><b injected>', "0:1,:", "t:9:0", "a=b"]
    values += ["time", "offset", "hex", "-lag", "info", "0001-01-01T00:00+23:00", "x" * 33_000]
    names = (
        "topic group partition offset position at key format cursor download min_bytes replica_id self path"
    )
    names += (
        " partitions replicas configs headers plan parked_skip partitions_sort groups_sort at_offset find"
    )
    names += " to to_partition from before origin again confirm value value_format key_format value_message"
    names += (
        " read_count key_encoding home exception prefer superseded partitioner unmarked header name operation"
    )
    names += " shown covered skip reset among later uncommitted topic_header partition_header"
    generator = random.Random(1)
    for _ in range(4000 if slow else 300):
        path = generator.choice(sorted(PAGES))
        fields = dict(zip(generator.sample(names.split(), 4), generator.sample(values, 4), strict=True))
        fields = {"topic": "scratch", "group": "g"} | fields
        if PAGES[path].submit and generator.random() < 0.7:
            status, text = get.submit(url(path, topic=fields["topic"], group=fields["group"]), fields)
        else:
            status, text = get(url(path, **fields))
        assert status < 500, (
            path,
            {name: value[:30] for name, value in fields.items()},
            broker.log_tail()[-900:],
        )
        if "<b injected" in text:  # only a download, which is an attachment, has the records as they are
            assert "download" in fields or "download" in path, path
            assert all("offset" in json.loads(line) for line in text.splitlines())


@pytest.mark.parametrize(
    ("data", "form", "text"),
    [
        (b"\xff\x00a\n" + "\u202eé".encode(), "text", "\\xff\\x00a\n\\u202eé"),
        (b'{"a":1.10,"a":1e999}', "json", '{\n  "a": 1.10,\n  "a": 1e999\n}'),
        (b"{not json", "json", "{not json"),
        (b"C:\\temp", "text", "C:\\temp"),
        (b"C:\\temp\xa0" + "\xa0".encode(), "text", "C:\\\\temp\\xa0\\u00a0"),
        (b"[" * 5000, "json", "[" * 5000),
    ],
)
def test_payloads_escape_unprintable_bytes_keep_json_values_verbatim_and_show_invalid_json_as_is(
    data, form, text
):
    assert payload(data, form) == text


_TEXT = st.text('a "\\{}[],:')


@pytest.mark.extended
@settings(max_examples=50)
@given(
    st.recursive(
        st.none() | st.integers() | _TEXT,
        lambda inner: st.lists(inner) | st.dictionaries(_TEXT, inner),
        max_leaves=8,
    )
)
def test_json_is_indented_like_the_standard_library(value):
    assert payload(json.dumps(value).encode(), "json") == json.dumps(value, indent=2)
