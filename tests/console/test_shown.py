"""The console does what it showed, in a real browser: hints, forms, previews, Skip and own dead letters."""

import itertools
import struct
import uuid
from contextlib import closing

import pytest
from confluent_kafka import Producer
from playwright.sync_api import expect

from barnabas.client import configs, groups
from barnabas.client.share_consumer import Acknowledge, ShareConsumer
from barnabas.client.share_groups import reset_share_offsets
from barnabas.operations.web.console.visit import url
from barnabas.testing import KafkaBroker
from harness.waiting import wait_until
from tests.console.browsing import TIMEOUT_S, audit, card, column, follow, submit
from tests.redrive.letters import client, redrive, values, write

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]
UUID, NOON_MS = uuid.UUID("f47ac10b-58cc-4372-a567-0e02b2c3d479"), 1_767_268_800_000
_NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def broker():
    with KafkaBroker(console=True, schema_registry=True) as kafka:
        kafka.url = kafka.console_url.replace("localhost", "127.0.0.1")
        kafka.schemas.register("any-value", '"int"')
        yield kafka
        assert "Traceback" not in kafka.log


@pytest.fixture
def cluster(broker):
    with client(broker) as connected:
        yield connected


@pytest.fixture
def topic(broker):
    """A function that creates a topic with these numbers of records in its partitions."""

    def create(*counts):
        broker.create_topic(name := f"t{next(_NUMBERS)}", len(counts) or 1)
        for partition, count in enumerate(counts):
            write(broker, name, [(None, b"v", [])] * count, partition)
        return name

    return create


def test_each_hint_leads_to_a_format_that_decodes_the_pages_keys(page, broker, topic):
    cases = [
        ("long", [(struct.pack(">q", first + step), str(first + step)) for step in (0, 1)])
        for first in (7, 20_000_000, NOON_MS, 4_600_000_000_000_000_000)
    ]
    windowed = UUID.bytes + struct.pack(">q", NOON_MS), f"{UUID}@2026-01-01T12:00:00.000Z"
    hints = page.get_by_role("link", name="choose the key format")
    for key_format, keys in [*cases, ("time-window:uuid-bytes", [windowed])]:
        write(broker, name := topic(), [(key, b"v", []) for key, _ in keys])
        page.goto(url("/records", topic=name, position="earliest"))
        expect(hints).to_have_text([f"choose the key format {key_format}"])
        follow(page, "link", f"choose the key format {key_format}")
        expect(column(page, "Records", 4)).to_have_text([text for _, text in keys])
        expect(hints).to_have_count(0)
    time = struct.pack(">q", NOON_MS)
    write(broker, name := topic(), [(key, time, []) for key in (bytes(4), b"ann", b"bob")])
    page.goto(url("/records", topic=name, position="earliest"))
    expect(page.get_by_role("link", name="choose the value format long")).to_be_visible()
    expect(hints).to_have_count(0)


@pytest.mark.parametrize("has_script", [True, False])
def test_produce_back_and_produce_stores_the_record_once(browser, broker, topic, has_script):
    name = topic()
    with browser.new_context(base_url=broker.url, java_script_enabled=has_script) as context:
        page = context.new_page()
        page.goto(url("/produce" if has_script else "/topic", topic=name))
        if not has_script:
            follow(page, "link", "Produce")
        for count in (1, 2):  # the second copy is typed on purpose
            page.locator("[name=value]").fill("paid")
            follow(page, "button", "Produce record")
            page.go_back()
            expect(page.locator("[name=value]")).to_have_value("paid")
            follow(page, "button", "Produce record")
            expect(page.locator("#repeated")).to_contain_text("nothing was written again")
            assert values(broker, name) == [b"paid"] * count


def test_durations_and_sizes_are_shown_and_typed_as_people_write_them(page, cluster):
    page.goto("/new-topic")
    submit(page, "Create topic", topic="kept", configs="retention.ms=2 weeks\nsegment.bytes=512 MiB")
    follow(page, "link", "Configs")
    expect(column(page, "Configs", 2)).to_contain_text(["14 days 1209600000", "512 MiB 536870912"])
    follow(page, "link", "Change retention.ms")
    expect(page.get_by_label("Value")).to_have_value("14 days")
    submit(page, "Set value", value="6 months")
    expect(page.get_by_role("alert")).to_contain_text("is not a duration such as")
    submit(page, "Set value", value="7 days")
    follow(page, "link", "Change retention.bytes")
    expect(page.get_by_role("heading", level=2)).to_contain_text("(unlimited)")
    submit(page, "Set value", value="1.5 GB")
    stored = configs.topic_values(cluster, "kept")
    assert (stored["retention.ms"], stored["retention.bytes"]) == ("604800000", "1500000000")
    page.goto("/explain?topic=kept")
    submit(page, "Explain", min_bytes="2 kB", max_wait_ms="3 seconds")
    expect(page.locator("#content")).to_contain_text("would wait up to 3 s")
    expect(page.locator("#content")).to_contain_text("asks for 2.0 kB")


def consume_shared(broker, name, count, outcome):
    """Fetch `count` records as a new member, and acknowledge them with what `outcome()` returns."""
    offsets = []

    def process(records):
        offsets.extend(record.offset for record in records)
        return outcome()

    with client(broker) as cluster, closing(ShareConsumer(cluster, name, name)) as member:
        wait_until(
            lambda: member.poll(process, count - len(offsets)) or len(offsets) == count, "records", TIMEOUT_S
        )


def test_a_share_groups_lag_and_reset_count_the_records_that_it_has_finished(page, broker, cluster, topic):
    def accept_the_others():
        consume_shared(broker, name, 19, lambda: Acknowledge.ACCEPT)
        return Acknowledge.RELEASE

    name = topic(20)
    reset_share_offsets(cluster, name, {(name, 0): 0})
    page.goto(url("/reset", group=name, position="earliest"))
    consume_shared(broker, name, 1, accept_the_others)
    submit(page, "Apply these offsets")
    expect(page.locator("#outdated")).to_contain_text("has finished more records")
    expect(page.locator("#effect")).to_contain_text("skips 0 unread offsets, and reads 19 again")
    submit(page, "Preview", position="latest")
    expect(column(page, "Preview", 6)).to_have_text(["skips 1"])
    submit(page, "Preview", position="offset", at="5")
    expect(column(page, "Preview", 6)).to_have_text(["skips 0 to 1, repeats 14 to 15"])
    page.goto(url("/group", group=name))
    expect(page.locator(".verdict")).to_contain_text("a lag of 1,")
    expect(card(page, "Total lag").locator(".figure")).to_have_text("1")
    consume_shared(broker, name, 1, lambda: Acknowledge.ACCEPT)
    page.goto(url("/reset", group=name, position="earliest"))
    expect(page.locator("#effect")).to_contain_text("reads 20 again")
    submit(page, "Apply these offsets")
    consume_shared(broker, name, 20, lambda: Acknowledge.ACCEPT)


def test_skip_is_not_offered_for_a_record_of_an_open_transaction(page, broker, cluster, topic):
    name = topic(1, 1)
    groups.commit_offsets(cluster, name, {(name, 0): 1, (name, 1): 0})
    producer = Producer(broker.confluent_config | {"transactional.id": name})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    for partition in (0, 0, 1):
        producer.produce(name, "part", partition=partition)
    assert producer.flush(TIMEOUT_S) == 0
    skips = page.locator("#content").get_by_role("link", name="Skip")
    page.goto(url("/group", group=name))
    expect(skips).to_have_count(1)
    expect(skips).to_have_accessible_name(f"Skip 0 of {name}-1")  # it is before the transaction
    page.goto(url("/reset", group=name, topic=name, partitions=0, position="offset", at=2, skip=1))
    expect(page.get_by_role("alert")).to_contain_text("is not skipped while a transaction")
    submit(page, "Preview")
    expect(page.locator("#unstable")).to_contain_text(f"open transaction in {name}-0")
    producer.commit_transaction(TIMEOUT_S)
    page.goto(url("/group", group=name))
    expect(skips).to_have_count(2)


def test_a_refresh_leaves_the_focus_on_its_partitions_skip(page, broker, cluster, topic):
    name = topic(2, 1)
    groups.commit_offsets(cluster, name, {(name, 0): 0, (name, 1): 0})
    page.goto(url("/group", group=name))
    skip = page.get_by_role("link", name=f"Skip 0 of {name}-0")
    skip.focus()
    write(broker, name, [(None, b"v", [])] * 5, 1)
    expect(column(page, "Lag by partition", 2)).to_have_text(["1", "0"])
    expect(skip).to_be_focused()
    write(broker, name, [(None, b"v", [])], 1)
    groups.commit_offsets(cluster, name, {(name, 0): 2})
    expect(skip).to_have_count(0)
    expect(card(page, "Lag by partition")).to_be_focused()


def open_letter(page, dlq, offset):
    page.goto(url("/records", topic=dlq))
    follow(page, "link", str(offset))


def test_an_own_letter_that_is_corrected_from_records_arrives_once(page, broker, topic):
    origin, dlq = topic(0, 0, 0), topic()
    headers = [("source-topic", origin.encode()), ("source-partition", b"2")]
    write(broker, dlq, [(b"k", value, headers) for value in (b"broken", b"bad", b"worse")])
    page.goto(url("/purge", topic=dlq))
    expect(page.locator("main")).to_contain_text("dead letters that were not sent to their origin: 3")
    page.goto(url("/redrive", topic=dlq, topic_header="source-topic", partition_header="partition"))
    expect(page.get_by_label("Header with the partition")).to_have_attribute("aria-invalid", "true")

    open_letter(page, dlq, 0)
    expect(page.get_by_role("link", name="read it as a dead letter")).to_be_visible()
    follow(page, "link", "Edit and resend")
    submit(page, "Send record", value="first", to=origin)
    follow(page, "link", "Back to the original record")
    expect(card(page, "Dead letter")).to_contain_text(f"Sent to {origin}")
    audit(page, "own-letter")

    open_letter(page, dlq, 1)
    follow(page, "link", "Edit and resend")
    submit(page, "Send record", value="second")
    open_letter(page, dlq, 3)
    follow(page, "link", "Edit and send to origin")
    submit(page, "Send record")
    for offset, status in ((1, "Replaced by a correction"), (3, f"Sent to {origin}")):
        page.goto(url("/resend", topic=dlq, offset=offset))
        expect(page.locator("main")).to_contain_text(status)
        expect(page.get_by_label("Send another copy")).not_to_be_checked()

    redrive(broker, f"{dlq} --topic-header source-topic --partition-header source-partition")
    assert [(one.partition, one.value) for one in broker.records(origin)] == [
        (2, value) for value in (b"first", b"second", b"worse")
    ]
