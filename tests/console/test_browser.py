"""The console in headless Chromium, with real clients. BARNABAS_SCREENSHOTS names a folder for pictures."""

import json
import re
import shutil
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from kafka import KafkaConsumer
from playwright.sync_api import expect

from barnabas.client.admin import create_partitions
from barnabas.client.cluster import Cluster
from barnabas.client.groups import commit_offsets, committed_offsets
from barnabas.client.share_consumer import Acknowledge, ShareConsumer
from barnabas.client.share_groups import reset_share_offsets
from barnabas.operations.web.console.visit import url
from barnabas.testing import KafkaBroker
from harness import security
from harness.console import Visitor, console_broker
from harness.waiting import wait_until
from harness.wire import Wire
from tests.console.browsing import MARKUP, TIMEOUT_S, audit, card, client, column, follow, submit
from tests.console.download_server import failing, serving
from tests.redrive.letters import spring_headers, spring_report, write

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    # A client's background requests must not complete its parked fetch.
    settings = {"message.max.bytes": "20000000", "connections.parked.fetch": "mute"}
    with console_broker(tmp_path_factory.mktemp("console"), settings) as running:
        yield running
    assert "Traceback" not in running.log_tail()


def test_the_console_shows_a_failed_disk_a_killed_broker_and_its_recovery(page, tmp_path):
    with console_broker(tmp_path, {"log.dirs": f"{tmp_path}/a,{tmp_path}/<b injected>"}) as own:
        page.goto(f"{own.url}/fetches")
        expect(card(page, "Parked fetches")).to_contain_text("No fetch is waiting")
        audit(page, "empty")
        with Wire(own.port, TIMEOUT_S) as wire:
            wire.make_topic("orders", 4)
            assert [wire.produce_values("orders", [b"x"], number) for number in range(4)] == [0] * 4
        follow(page, "link", "Overview")
        shutil.move(tmp_path / "<b injected>", tmp_path / "unmounted")
        expect(page.locator("main")).to_contain_text("<b injected> on broker 1 has failed")
        expect(page.locator("main")).to_contain_text("no leader for 2 partitions")
        audit(page, "failed-disk")
        assert "unavailable: 2" in Visitor(own.url)("/records?topic=orders")[1]
        page.goto(f"{own.url}/topic?topic=orders")
        expect(page.get_by_text("offline")).to_have_count(2)
        own.kill()
        expect(page.get_by_role("alert")).to_contain_text("The broker is not responding")
        audit(page, "gone")
        shutil.move(tmp_path / "unmounted", tmp_path / "<b injected>")
        own.start(TIMEOUT_S)
        expect(column(page, "Partitions", 7)).to_have_text(["1"] * 4)
        expect(page.locator("#connection")).to_be_hidden()


def test_the_console_creates_a_topic_produces_and_tails_records_with_markup_and_of_10_mb(page, broker):
    page.goto("/new-topic")
    submit(page, "Create topic", topic=MARKUP, configs=f"{MARKUP}=1")
    expect(page.get_by_role("alert")).to_contain_text(MARKUP)
    expect(page.get_by_label("Configs")).to_have_value(f"{MARKUP}=1")
    audit(page, "new-topic")
    submit(page, "Create topic", topic="notes", configs="retention.ms=987654321")
    follow(page, "link", "Configs")
    expect(column(page, "Configs", 2).locator("code").first).to_have_text("987654321")
    audit(page, "configs")
    follow(page, "link", "Produce")
    submit(page, "Produce record", key=MARKUP, value=f"{MARKUP}\n2", headers=f"{MARKUP}={MARKUP}")
    audit(page, "produce")
    with closing(client(Consumer, broker, group_id="notes", enable_auto_commit=False)) as consumer:
        consumer.assign([TopicPartition("notes", 0, 0)])
        found, data = consumer.poll(TIMEOUT_S), MARKUP.encode()
        assert (found.key(), found.value(), found.headers()) == (data, data + b"\n2", [(MARKUP, data)])
    follow(page, "link", "partition 0 at offset 0")
    expect(page.locator("pre")).to_have_text([MARKUP, f"{MARKUP}\n2", MARKUP, MARKUP])
    audit(page, "record")

    follow(page, "link", "Records")
    page.get_by_label("Key contains").fill("half typed")
    producer, large = client(Producer, broker, message_max_bytes=20_000_000), b"0123456789" * 1_000_000
    producer.produce("notes", large)
    assert producer.flush(TIMEOUT_S) == 0
    expect(column(page, "Records", 5).first).to_contain_text("of 10.0 MB")
    expect(page.get_by_label("Key contains")).to_have_value("half typed")
    assert len(page.content()) < 20_000
    audit(page, "records")
    follow(page, "link", "1")
    with page.expect_download() as download:
        page.get_by_role("link", name="Download 10.0 MB").click()
    assert Path(download.value.path()).read_bytes() == large
    follow(page, "link", "Records")
    submit(page, "Show", key=MARKUP, format="hex")
    expect(column(page, "Records", 4)).to_have_text([data.hex(" ")])


def test_the_topic_page_shows_readers_alters_the_topic_and_finds_a_record(page, broker):
    with Wire(broker.port, TIMEOUT_S) as wire, Cluster([(broker.host, broker.port)]) as cluster:
        wire.make_topic("orders", 2)
        commit_offsets(cluster, "billing", {("orders", 0): 1, ("orders", 1): 6})
    producer = client(Producer, broker)
    for number in range(12):
        headers = [("source", "web"), ("trace-id", f"4bf92f{number:02}")]
        if number == 10:
            headers = [(MARKUP, MARKUP), ("retry", None), ("note", "x" * 500), ("region", "eu"), *headers]
        value = json.dumps({"order": number, "item": "tea"})
        producer.produce("orders", value, f"user-{number % 5}", partition=number % 2, headers=headers)
    assert producer.flush(TIMEOUT_S) == 0
    with closing(client(Consumer, broker, group_id="shipping", enable_auto_commit=False)) as member:
        member.subscribe(["orders"])
        wait_until(lambda: member.poll(0.05) or member.assignment(), "an assignment", TIMEOUT_S)
        page.goto("/topic?topic=orders&groups_sort=group_id")
        expect(column(page, "Reading groups", 1)).to_have_text(["billing", "shipping"])
        expect(column(page, "Reading groups", 2)).to_have_text([re.compile("stuck|unknown|healthy")] * 2)
        expect(column(page, "Reading groups", 6)).to_have_text(["5", "–"])
        expect(card(page, "Offsets held").locator(".figure")).to_have_text("12")
        audit(page, "topic")

    follow(page, "link", "Add partitions…")
    audit(page, "add-partitions")
    submit(page, "Add partitions", partitions="3")
    expect(column(page, "Partitions", 1)).to_have_text(["0", "1", "2"])

    follow(page, "link", "Configs")
    follow(page, "link", "Change retention.ms")
    expect(page.get_by_label("Value")).to_have_value(re.compile(r"-?\d+"))
    audit(page, "change-config")
    submit(page, "Set value", value=MARKUP)
    expect(page.get_by_role("alert")).to_contain_text("INVALID_CONFIG")
    expect(page.get_by_label("Value")).to_have_value(MARKUP)
    submit(page, "Set value", value="987654321")
    expect(column(page, "Configs", 2).locator("code").first).to_have_text("987654321")
    audit(page, "changed-config")
    follow(page, "link", "Change retention.ms")
    submit(page, "Use the default")
    expect(card(page, "Configs")).not_to_contain_text("987654321")

    follow(page, "link", "Records")
    submit(page, "Show", at="4", partition="0")
    expect(column(page, "Records", 2)).to_have_text(["4", "5"])
    expect(column(page, "Records", 6)).to_contain_text(["trace-id=4bf92f08", "and 2 more"])
    audit(page, "record-headers")
    submit(page, "Show", at="10m", partition="", header="trace-id=4bf92f10")
    expect(column(page, "Records", 6)).to_contain_text(["trace-id=4bf92f10"])
    expect(page.locator("#searched")).to_have_text("Read 12 records, of which 1 matched.")


def test_a_long_search_goes_on_by_itself_can_be_stopped_and_fits_a_phone(page, broker, slow):
    # Records with a format are all decoded, and the partitions share the time of the first step. So this
    # search takes several steps on any machine.
    batches = 75 if slow else 15
    with Wire(broker.port, TIMEOUT_S) as wire:
        wire.make_topic("counts", 11)
        for values in ([(777).to_bytes(8)], *[[bytes(8)] * 20_000] * batches, [(1777).to_bytes(8)]):
            assert wire.produce_values("counts", values) == 0
        assert {wire.produce_values("counts", [bytes(8)], number) for number in range(1, 11)} == {0}
    held = []
    page.route("**/records?*cursor=*", lambda step: held.append(step))  # noqa: PLW0108
    page.goto("/records?topic=counts&value_format=long&value=777")
    expect(page.locator("#searched")).to_contain_text("of which 1 matched")
    audit(page, "search-running")
    page.get_by_role("button", name="Stop").click()
    expect(page.get_by_text("The search is not finished")).to_be_visible()
    audit(page, "search-stopped")
    assert len(held) == 1
    page.unroute_all(behavior="ignoreErrors")
    page.get_by_role("link", name="Continue the search").click()
    total = "1,500,012" if slow else "300,012"
    expect(page.locator("#searched")).to_have_text(f"Read {total} records, of which 2 matched.")
    expect(column(page, "Records", 5)).to_have_text(["1777", "777"])
    audit(page, "search-done")
    page.set_viewport_size({"width": 375, "height": 700})
    for number in (4, 5):
        box = column(page, "Records", number).first.bounding_box()
        assert 0 <= box["x"] < box["x"] + box["width"] <= 375
    audit(page, "search-phone")


def test_windowed_keys_are_found_by_following_the_hints_and_a_phone_shows_the_first_record(page, broker):
    producer = client(Producer, broker)
    for name, minute, count in (("ann", 0, 10), ("anna", 0, 32), ("ann", 1, 7)):
        start_ms = 1_767_268_800_000 + minute * 60_000
        producer.produce("per-minute", count.to_bytes(8), name.encode() + start_ms.to_bytes(8), partition=0)
    producer.flush()
    page.goto("/records?topic=per-minute")
    labels = page.locator("label:has(select)").evaluate_all("all => all.map(one => one.firstChild.data)")
    assert labels == ["Key format", "Value format", "Position", "View as"]
    audit(page, "windows-raw")
    page.set_viewport_size({"width": 375, "height": 700})
    audit(page, "windows-raw-phone")
    expect(column(page, "Records", 1).first).to_be_in_viewport(ratio=1)
    follow(page, "link", "choose the key format time-window")
    follow(page, "link", "choose the value format long")
    submit(page, "Show", whole_key="ann")
    expect(column(page, "Records", 4)).to_have_text([f"ann@2026-01-01T12:0{one}:00.000Z" for one in (1, 0)])
    expect(column(page, "Records", 5)).to_have_text(["7", "10"])
    expect(page.get_by_label("Key format")).to_be_visible()
    expect(page.get_by_label("Header")).to_be_hidden()
    audit(page, "windows-phone")
    page.get_by_label("More fields").check()
    expect(page.get_by_label("Header")).to_be_visible()
    audit(page, "windows-phone-fields")
    page.set_viewport_size({"width": 1280, "height": 720})
    audit(page, "windows")
    follow(page, "link", "2")
    expect(card(page, "Key")).to_contain_text("ann@2026-01-01T12:01:00.000Z")
    audit(page, "window")
    page.set_viewport_size({"width": 375, "height": 700})
    audit(page, "window-phone")


def test_the_browser_reports_a_download_that_breaks_off_as_failed(page):
    with serving(failing) as port:
        page.set_content(f'<a href="http://127.0.0.1:{port}/">Download</a>')
        with page.expect_download() as download:
            page.get_by_role("link").click()
        assert download.value.failure() is not None


def test_the_fetches_page_shows_what_a_parked_fetch_waits_for(page, broker):
    with Wire(broker.port, TIMEOUT_S) as wire:
        wire.make_topic("payments", internal_segment_bytes="1024", segment_ms=str(10**15))
        for _ in range(5):
            assert wire.produce_values("payments", [bytes(200)]) == 0
    producer = client(Producer, broker, transactional_id=MARKUP, transaction_timeout_ms=600_000)
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    producer.produce("payments", bytes(100))
    assert producer.flush(TIMEOUT_S) == 0
    page.goto("/transactions")
    expect(column(page, "Open transactions", 2)).to_have_text([MARKUP])
    audit(page, "transactions")
    waits = {"fetch_min_bytes": 400, "fetch_wait_max_ms": 290_000, "socket_timeout_ms": 300_000}
    with closing(client(Consumer, broker, group_id="ledger", client_id=MARKUP, **waits)) as consumer:
        consumer.assign([TopicPartition("payments", 0, 5)])
        page.goto("/fetches?topic=payments")
        expect(column(page, "Parked fetches", 3)).to_have_text(["an open transaction"])
        expect(column(page, "Parked fetches", 1)).to_contain_text([MARKUP])
        follow(page, "link", "payments-0 at 5")
        marks = ["Log start 0", "Last stable offset 5", "High watermark 6", "Log end 6", "Fetch offset 5"]
        expect(card(page, "Local log").locator(".mark")).to_have_text(marks)
        stable = card(page, "Local log").locator(".last line").get_attribute("x1")
        assert float(stable.rstrip("%")) == pytest.approx(100 * 5 * 270 / (5 * 270 + 170))
        submit(page, "Explain", offset="3")
        expect(card(page, "The segment being read")).to_contain_text("slice of 540 B")
        audit(page, "explain")
        producer.commit_transaction(TIMEOUT_S)
        page.goto("/fetches?topic=payments")
        expect(column(page, "Parked fetches", 4)).to_have_text(["248 B of 400 B"])  # with the marker
        with Wire(broker.port, TIMEOUT_S) as wire:
            assert wire.produce_values("payments", [bytes(100)]) == 0
        expect(card(page, "Last completed wait by client")).to_contain_text(f"{MARKUP}Enough bytes arrived")
        with closing(
            KafkaConsumer("payments", bootstrap_servers=broker.bootstrap, client_id=MARKUP)
        ) as other:
            sessions = card(page, "Fetch sessions")
            wait_until(lambda: other.poll(100) or MARKUP in sessions.inner_text(), "a session", TIMEOUT_S)
            audit(page, "fetches")


@pytest.mark.parametrize(
    "kind", ["classic", *(pytest.param(one, marks=pytest.mark.slow) for one in ("consumer", "share"))]
)
def test_the_group_pages_show_lag_and_members_and_apply_a_previewed_offset_reset(page, broker, kind):
    group = MARKUP + kind
    cluster = Cluster([(broker.host, broker.port)], client_id=MARKUP, timeout_s=TIMEOUT_S)
    with Wire(broker.port, TIMEOUT_S) as wire, cluster:
        wire.make_topic(kind, 2)
        if kind == "share":
            reset_share_offsets(cluster, group, {(kind, 0): 0, (kind, 1): 0})
            member = ShareConsumer(cluster, group, kind)
            member.poll(lambda _: Acknowledge.RELEASE)
        else:
            member = client(Consumer, broker, group_id=group, client_id=MARKUP, group_protocol=kind)
            member.commit(offsets=[TopicPartition(kind, number, 0) for number in (0, 1)], asynchronous=False)
            member.subscribe([kind])
            wait_until(lambda: member.poll(0.05) or member.assignment(), "an assignment", TIMEOUT_S)
        with closing(member):
            assert [wire.produce_values(kind, [b"x"] * (9 + number), number) for number in (0, 1)] == [0, 0]
            status, text = Visitor(broker.url)(url("/reset", group=group), {"plan": f"{kind}:0:1"})
            assert (status, "The group has members" in text) == (400, True)
            page.goto(url("/group", group=group))
            expect(column(page, "Members", 1)).to_have_text([MARKUP])
            expect(column(page, "Lag by partition", 6)).to_have_text(["10", "9"])
            expect(card(page, "Total lag").get_by_role("img", name="peaking at 19")).to_be_visible()
            audit(page, "group")
        follow(page, "link", "Lag")
        expect(column(page, "Lag by partition", 6)).to_have_text(["9", "10"])
        wait_until(
            lambda: "No members" in Visitor(broker.url)(url("/group", group=group))[1],
            "an empty group",
            TIMEOUT_S,
        )
        follow(page, "link", "Reset offsets…")
        submit(page, "Preview", position="earliest")
        page.get_by_label("Position").select_option("latest")
        expect(page.get_by_role("button", name="Apply")).to_be_disabled()
        submit(page, "Preview")
        expect(column(page, "Preview", 3)).to_have_text(["0", "0"])
        expect(column(page, "Preview", 4)).to_have_text(["9", "10"])
        audit(page, "reset")
        assert wire.produce_values(kind, [b"after the preview"]) == 0
        submit(page, "Apply these offsets")
        expect(column(page, "Lag by partition", 4)).to_have_text(["9", "10"])
        page.goto(url("/groups", find=group, groups_sort="-lag"))
        status, varying = re.compile("stuck|unknown|healthy"), re.compile(".*")
        cells = [group, status, varying, kind, "Empty", "1", "1", varying, "0"]
        expect(card(page, "Group list").locator("td")).to_have_text(cells)
        audit(page, "groups")


def test_login_theme_switch_and_logout_work_on_a_narrow_screen(page, tmp_path):
    settings = {"listeners": "SASL_PLAINTEXT://127.0.0.1:0"} | security.sasl_listener("SASL_PLAINTEXT")
    with console_broker(tmp_path, settings) as own:
        with security.log_in(Wire(own.port, TIMEOUT_S), "admin") as wire:
            wire.make_topic("orders")
        page.set_viewport_size({"width": 375, "height": 700})
        page.goto(f"{own.url}/topics")
        submit(page, "Log in", user=MARKUP, password="wrong")
        expect(page.get_by_role("alert")).to_contain_text("Authentication failed")
        audit(page, "login")
        for key in ("Tab", "Enter", "Tab", "ControlOrMeta+a", *"admin", "Tab", *security.PASSWORD, "Enter"):
            page.keyboard.press(key)
        expect(column(page, "Topic list", 1)).to_have_text(["orders"])
        audit(page, "narrow")
        page.get_by_role("button", name="Switch theme").press("Enter")
        follow(page, "button", "Log out admin")
        page.goto(f"{own.url}/topics")
        expect(page).to_have_url(re.compile("/login"))
        expect(page.locator("html")).to_have_css("color-scheme", "dark")


@pytest.mark.slow
def test_pages_stay_small_for_a_topic_with_10_000_partitions(page, tmp_path):
    with console_broker(tmp_path) as own, Wire(own.port, 300) as wire:
        wire.make_topic("wide", 5000)  # one request may not create 10,000
        with Cluster([(own.host, own.port)], timeout_s=300) as cluster:
            create_partitions(cluster, "wide", 10_000)
            commit_offsets(cluster, "g", {("wide", number): 0 for number in range(10_000)})
        for number in range(9850, 10_000):
            wait_until(lambda n=number: wire.produce_values("wide", [b"x"], n) == 0, "a leader", 300)
        for path, text in {
            "/": "Partitions: 10,001",
            "/records?topic=wide": "too many: 50",
            "/transactions": "No transaction",
            "/group?group=g": "10,000150",
            "/reset?group=g&position=earliest": "of 10,000",
            "/topic?topic=wide&partitions_skip=9975": "9,976–10,000 of 10,000",
        }.items():
            page.goto(own.url + path)
            expect(page.locator("main")).to_contain_text(text)
            assert len(page.content()) < 200_000
        submit(page, "Go", partitions_skip="4321")
        expect(column(page, "Partitions", 1).first).to_have_text("4321")
        audit(page, "wide")
        own.kill()


def test_markup_in_schemas_and_decoded_values_stays_text(page):
    old = {"type": "record", "name": "R", "doc": MARKUP, "fields": [{"name": "text", "type": "string"}]}
    added = {"name": "more", "type": "string", "default": MARKUP}
    quoted = json.dumps(MARKUP, ensure_ascii=False)
    with KafkaBroker(schema_registry=True, console=True) as kafka:
        kafka.schemas.register(MARKUP, json.dumps(old, ensure_ascii=False))
        newer = json.dumps(old | {"fields": [*old["fields"], added]}, ensure_ascii=False)
        kafka.schemas.register(MARKUP, newer)
        kafka.schemas.produce("decoded", {"text": MARKUP}, {"text": "other", "more": ""}, subject=MARKUP)
        kafka.produce("decoded", b"\0\0\0\0\2" + MARKUP.encode())
        page.goto(f"{kafka.console_url}records?topic=decoded")
        expect(page.locator("td.value").first).to_contain_text("Not decoded: it does not fit schema 2")
        audit(page, "decoded-records")
        page.get_by_label("Value contains").fill('"text":"\\"')
        page.get_by_role("button", name="Show").click()
        expect(page.locator("td.value pre")).to_have_text([f'{{"text":{quoted},"more":{quoted}}}'])
        page.get_by_role("link", name="Schema 2").click()
        expect(page.get_by_role("heading", level=1)).to_have_text(MARKUP)
        expect(page.get_by_label("Schema", exact=True)).to_contain_text(f'"doc": {quoted}')
        expect(page.locator("ins", has_text="default")).to_contain_text(quoted)
        assert page.locator("del").count() == 0
        audit(page, "subject")
        page.get_by_role("link", name="Schemas").click()
        expect(page.get_by_role("link", name=MARKUP)).to_be_visible()
        audit(page, "schemas")


@pytest.mark.slow
def test_the_console_shows_why_a_letter_failed_and_sends_it_home_edited(page):
    with KafkaBroker(console=True, topics={"orders": 3, "orders-dlt": 1}) as kafka:
        kafka.produce("orders", '{"id":1,"coupon":"A"}', '{"id":2}', key="k", partition=2, timestamp_ms=5)
        for offset, group in ((0, "billing"), (0, MARKUP), (1, "billing")):
            headers = spring_report("orders", 2, offset, 5, group, f"java.io.Failure{offset}: {MARKUP}")
            write(kafka, "orders-dlt", [(b"k", b'{"id":%d}' % (offset + 1), headers)])
        page.goto(f"{kafka.console_url}redrive?topic=orders-dlt")
        expect(page.locator("#apply")).to_have_text("Send 2 letters")
        audit(page, "redrive-records")
        follow(page, "link", "java.io.Failure0")
        expect(page.locator("#apply")).to_have_text("Send 1 letter")
        follow(page, "link", "1")
        expect(card(page, "Dead letter")).to_contain_text(f"java.io.Failure0: {MARKUP}")
        expect(card(page, "Dead letter")).to_contain_text("Not sent")
        audit(page, "letter")
        follow(page, "link", "Edit and send to origin")
        expect(page.locator("[name=value]")).to_have_value('{\n  "id": 1,\n  "coupon": "A"\n}')
        audit(page, "letter-edit")
        submit(page, "Send record", value='{"id": 1, "coupon": "B"}')
        expect(page.get_by_role("status")).to_contain_text("orders, partition 2 at offset 2")
        audit(page, "letter-sent")
        page.goto(f"{kafka.console_url}record?topic=orders-dlt&offset=1")
        expect(card(page, "Dead letter")).to_contain_text("Sent to orders")
        page.set_viewport_size({"width": 390, "height": 800})
        audit(page, "letter-narrow")
        follow(page, "link", "orders-2 at 0")
        expect(card(page, "Value")).to_contain_text('"coupon":"A"')
        assert kafka.records("orders")[2].value == b'{"id":1,"coupon":"B"}'


def test_two_clicks_on_a_slow_form_write_one_record_with_the_topics_schema(page):
    with KafkaBroker(console=True, schema_registry=True, topics=["t"]) as kafka:
        kafka.schemas.register("t-value", '"int"')
        for path in ("produce", "resend"):
            page.goto(f"{kafka.console_url}{path}?topic=t")
            page.locator("[name=value]").fill("7")
            audit(page, f"{path}-schema")
            with kafka.faults.delay("Produce", 1, topic="t"):
                page.locator("button.primary").evaluate(
                    "b => { b.click(); setTimeout(() => b.click(), 300) }"
                )
                expect(page.get_by_role("status")).to_contain_text("Written")
        page.goto(f"{kafka.console_url}produce?topic=t")
        page.locator("[name=value]").fill("7")
        page.locator("button.primary").dblclick(delay=150)
        expect(page.get_by_role("status")).to_contain_text("at offset 2")
        assert [record.value for record in kafka.records("t")] == [b"\0\0\0\0\1\x0e"] * 3


@pytest.mark.slow
def test_the_console_resends_redrives_purges_and_deletes(page, tmp_path):
    (tmp_path / "order.proto").write_text('syntax = "proto3"; package shop; message Order { string id = 1; }')
    config = {"console.protobuf.paths": str(tmp_path)}
    with KafkaBroker(console=True, topics={"orders": 2, "orders-dlt": 1}, config=config) as kafka:
        own = [(MARKUP, MARKUP.encode()), ("bytes", b"\xff\r\n"), ("bytes", None)]
        write(kafka, "orders", [(f"\n{MARKUP}".encode(), b"\n\1a", own)], 1)
        page.goto(f"{kafka.console_url}records?topic=orders")
        page.get_by_label("Value message").select_option("shop.Order")
        follow(page, "button", "Show")
        expect(column(page, "Records", 5)).to_contain_text('{"id":"a"}')
        audit(page, "protobuf")
        follow(page, "link", "0")
        audit(page, "protobuf-record")
        follow(page, "link", "Edit and resend")
        submit(page, "Send record", value='{"name": 1}')
        expect(page.get_by_role("alert")).to_contain_text('no field named "name"')
        submit(page, "Send record", value='{"id": "b"}')
        expect(page.get_by_role("status")).to_contain_text("partition 1 at offset 1")
        audit(page, "resend")
        first, second = kafka.records("orders")
        assert (second.key, second.value, second.headers) == (first.key, b"\n\1b", first.headers)

        error = ("kafka_dlt-exception-message", MARKUP.encode())
        letters = [(None, b"v", [error, *spring_headers("orders", 0, number)]) for number in range(20_000)]
        write(kafka, "orders-dlt", [(None, b"v", spring_headers("gone")), (None, b"v", []), *letters])
        page.goto(f"{kafka.console_url}redrive?topic=orders-dlt")
        expect(card(page, "Cannot be sent")).to_contain_text("topic gone does not exist")
        audit(page, "redrive")
        page.get_by_label("Partition", exact=True).fill("0")
        expect(page.locator("#apply")).to_be_disabled()
        follow(page, "button", "Preview")
        with kafka.faults.delay("Produce", 5, topic="orders"):
            with page.expect_navigation():
                page.locator("#apply").click()
            expect(card(page, "Progress")).to_contain_text(re.compile("running.*998 sent", re.DOTALL))
            audit(page, "redrive-running")
            follow(page, "button", "Stop")
            expect(card(page, "Progress")).to_contain_text("stopped")
        follow(page, "link", "Preview the rest")
        expect(page.locator("main")).to_contain_text("an earlier redrive sent them")
        with page.expect_navigation():
            page.locator("#apply").click()
        expect(card(page, "Progress")).to_contain_text("finished")
        audit(page, "redrive-finished")
        assert len(kafka.records("orders")) == 20_002

        follow(page, "link", "Purge")
        submit(page, "Preview", partition="0", before="1")
        page.go_back()
        expect(page.locator("main")).to_contain_text("20,002 offsets, in all partitions, before the end")
        expect(page.locator("[name=before]")).to_have_value("")
        expect(page.locator("[name=partition]")).to_have_value("")
        submit(page, "Preview", before="100")
        page.set_viewport_size({"width": 390, "height": 800})
        audit(page, "purge")
        page.set_viewport_size({"width": 1280, "height": 720})
        submit(page, "Purge records", confirm="orders-dlt")
        expect(column(page, "Partitions", 5)).to_have_text(["100"])
        follow(page, "link", "Delete")
        page.get_by_label("Type the topic's name").fill("orders")
        page.get_by_role("button", name="Delete topic").click()
        expect(page.locator("[name=confirm]:invalid")).to_be_focused()
        audit(page, "delete")
        submit(page, "Delete topic", confirm="orders-dlt")
        expect(column(page, "Topic list", 1)).to_have_text(["orders"])


def test_a_stuck_group_is_explained_on_the_overview_and_its_page_and_links_to_the_record(page, tmp_path):
    with console_broker(tmp_path, {}) as own:
        producer = Producer({"bootstrap.servers": own.bootstrap})
        for number in range(50):
            producer.produce("orders", MARKUP if number == 20 else "fine", f"order-{number}")
        producer.flush()
        config = {
            "bootstrap.servers": own.bootstrap,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
        }
        with (
            Consumer(config | {"group.id": "billing", "client.id": "billing-1"}) as blocked,
            Consumer(config | {"group.id": MARKUP}) as misspelt,
        ):
            misspelt.subscribe(["ordres"])
            blocked.subscribe(["orders"])
            for record in blocked.consume(20, TIMEOUT_S):  # its history of commits
                blocked.commit(record, asynchronous=False)
                page.wait_for_timeout(300)
            page.goto(own.url)
            expect(page.get_by_text("billing has been stuck at orders-0 offset 20")).to_be_visible()
            expect(page.get_by_text("No problems found")).to_have_count(0)
            audit(page, "overview-stuck")
            page.get_by_text("Did you mean orders?").get_by_role("link").click()
            expect(page.get_by_text("Correct the topic's name")).to_be_visible()
            audit(page, "group-misspelt")
            page.go_back()
            with Consumer(config | {"group.id": "audit"}) as done:
                done.commit(offsets=[TopicPartition("orders", 0, 50)], asynchronous=False)
            page.goto(f"{own.url}/groups")
            expect(column(page, "Group list", 1)).to_have_text(["billing", "audit"])
            expect(column(page, "Group list", 2)).to_have_text(["stuck", "healthy"])
            expect(column(page, "Group list", 3)).to_have_text(["stalled", ""])
            expect(column(page, "Group list", 8).first).to_have_text(re.compile(r"[\d.]+ (s|min)"))
            audit(page, "groups-ranked")
            page.go_back()
            page.get_by_role("link", name="Explain billing").click()
            expect(page.locator(".verdict.bad")).to_contain_text("Status: stuck")
            expect(page.get_by_text("Member billing-1 is alive and was sent that record")).to_be_visible()
            expect(column(page, "Lag by partition", 7)).to_have_text(re.compile(r"[\d.]+ (s|min)"))
            audit(page, "group-stuck")
            page.get_by_role("link", name="Show record 20 of orders-0").click()
            expect(page.get_by_text("order-20", exact=True)).to_be_visible()
            page.go_back()
            skip = page.get_by_role("link", name="Skip this record…").get_attribute("href")
            expect(page.get_by_role("link", name="Skip 20 of orders-0")).to_have_attribute("href", skip)
            follow(page, "link", "Skip this record…")
            expect(column(page, "Preview", 6)).to_have_text(["skips 1"])
            audit(page, "skip")
        with page.context.new_page() as stopped:
            stopped.goto(f"{own.url}/group?group=billing")
            expect(card(stopped, "Members")).to_contain_text("No members")
            for name in ("Skip this record…", "Skip 20 of orders-0"):
                expect(stopped.get_by_role("link", name=name)).to_have_attribute("href", skip)
            audit(stopped, "group-stopped")
        with Cluster([(own.host, own.port)]) as cluster:
            create_partitions(cluster, "orders", 2)
            commit_offsets(cluster, "billing", {("orders", 1): 0})
            follow(page, "link", "Check again")
            submit(page, "Apply these offsets")
            assert committed_offsets(cluster, "billing") == {("orders", 0): 21, ("orders", 1): 0}
        page.goto(own.url + skip)
        expect(page.get_by_role("alert")).to_contain_text("already past that record")
        page.goto(f"{own.url}/group?group=billing")
        expect(page.locator("main")).not_to_contain_text("was stuck at")
