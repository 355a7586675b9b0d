"""An operator's day in a real browser: forms apply what they showed, and pages say what is true."""

import itertools
import json
import re
import uuid
from contextlib import ExitStack, closing
from pathlib import Path
from types import SimpleNamespace

import pytest
from confluent_kafka import Consumer, Producer
from playwright.sync_api import expect

from barnabas.client import admin, configs, groups, purge
from barnabas.client.partitioner import partition_of
from barnabas.client.selection import Selection, read_offsets
from barnabas.operations.web.console.visit import url
from harness import security
from harness.console import console_broker
from harness.ports import reserved_port
from harness.waiting import wait_until
from harness.wire import Wire, fetch_request
from tests.console.browsing import MARKUP, TIMEOUT_S, audit, card, client, column, follow, submit
from tests.redrive import letters
from tests.redrive.letters import run, text_headers, write

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]
PHONE = {"width": 375, "height": 700}
UUID = uuid.UUID("f47ac10b-58cc-4372-a567-0e02b2c3d479")
_NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    """The console needs a login, and the test's own clients use an unrestricted listener."""
    settings = security.AUTHORIZER | security.sasl_listener("SASL_PLAINTEXT", "ann")
    settings["schema.registry.listener"] = "127.0.0.1:0"
    with ExitStack() as cleanup:
        port = cleanup.enter_context(reserved_port())
        settings["listeners"] = f"PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:{port}"
        running = cleanup.enter_context(console_broker(tmp_path_factory.mktemp("operating"), settings))
        running.sasl_address = f"127.0.0.1:{port}"
        running.bootstrap_servers = running.bootstrap
        yield running
    assert "Traceback" not in running.log_tail()


@pytest.fixture
def page(page):
    log_in(page, "admin")
    return page


@pytest.fixture
def cluster(broker):
    with letters.client(broker) as connected:
        yield connected


@pytest.fixture
def topic(broker, cluster):
    """A function that creates a topic, or replaces the one with this name, with records in each partition."""

    def create(partitions=1, records=0, name=None, config=None):
        if name:
            admin.delete_topic(cluster, name)
        name = name or f"orders{next(_NUMBERS)}"
        admin.create_topic(cluster, name, partitions=partitions, configs=config)
        for partition in range(partitions if records else 0):
            write(broker, name, [(None, b"v%d" % number, []) for number in range(records)], partition)
        return name

    return create


def log_in(page, user, mechanism="PLAIN"):
    page.goto("/login?next=/new-topic")
    submit(page, "Log in", user=user, password=security.PASSWORD, mechanism=mechanism)


def stored(cluster, name):
    cluster.forget_topic(name)
    return [
        record
        for partition, span in Selection().spans(cluster, name).items()
        for record in read_offsets(cluster, name, partition, span, read_committed=False)
    ]


def values(cluster, name):
    return [record.value for record in stored(cluster, name)]


def expect_new_preview(page, change):
    expect(page.locator("#outdated")).to_contain_text(change)


def redrive(page, label):
    follow(page, "button", label)
    expect(card(page, "Progress")).to_contain_text("finished")


@pytest.mark.parametrize("change", ["offsets have changed", "was recreated", "deleted from its log"])
def test_a_reset_whose_preview_is_out_of_date_gives_a_new_one(page, cluster, topic, change):
    name = topic(records=50)
    groups.commit_offsets(cluster, name, {(name, 0): 20})
    page.goto(url("/reset", group=name, position="offset", at=21))
    if change == "offsets have changed":
        groups.commit_offsets(cluster, name, {(name, 0): 50})
    elif change == "was recreated":
        topic(records=50, name=name)
        groups.commit_offsets(cluster, name, {(name, 0): 20})
    else:
        purge.purge(cluster, name, cluster.topic(name).topic_id, name, {0: 30})
    before = groups.committed_offsets(cluster, name)
    submit(page, "Apply these offsets")
    assert groups.committed_offsets(cluster, name) == before
    expect_new_preview(page, change)
    new = 30 if "deleted" in change else 21
    expect(column(page, "Preview", 4)).to_have_text([str(new)])
    submit(page, "Apply these offsets")
    assert groups.committed_offsets(cluster, name) == {(name, 0): new}


def test_a_reset_opens_empty_changes_only_the_chosen_partitions_and_is_confirmed(
    page, broker, cluster, topic
):
    name = topic(3, 9)
    groups.commit_offsets(cluster, name, {(name, 0): 5, (name, 1): 5})
    page.goto(url("/reset", group=name))
    expect(page.locator("#apply")).to_have_count(0)
    audit(page, "reset-empty")
    submit(page, "Preview", position="latest")
    expect(column(page, "Preview", 6)).to_have_text(["skips 4", "skips 4", "first offset"])
    submit(page, "Preview", partitions="0, 2", position="earliest")
    expect(column(page, "Preview", 6)).to_have_text(["repeats 5", "first offset"])
    write(broker, name, [(None, b"ordinary traffic", [])])
    groups.commit_offsets(cluster, name, {(name, 1): 6})
    submit(page, "Apply these offsets")
    expect(page.get_by_role("status")).to_have_text("The group's offsets were reset in 2 partitions.")
    assert groups.committed_offsets(cluster, name) == {(name, 0): 0, (name, 1): 6, (name, 2): 0}


def test_a_reset_of_two_topics_changes_neither_if_one_may_not_be_read(page, broker, cluster, topic, tmp_path):
    readable, other = topic(records=5), topic(records=5)
    groups.commit_offsets(cluster, "two", before := {(readable, 0): 3, (other, 0): 3})
    with Wire(broker.port, TIMEOUT_S) as wire:
        rules = ("read group two", f"read topic {readable}", f"describe topic {other}")
        security.add_acls(wire, *(f"ann allow {rule}" for rule in rules))
    log_in(page, "ann")
    page.goto("/reset?group=two&position=earliest")
    submit(page, "Apply these offsets")
    assert groups.committed_offsets(cluster, "two") == before
    expect(page.get_by_role("alert")).to_contain_text(f"topic {other}")

    login = security.write_properties(tmp_path / "ann.properties", security.client_properties("ann"))
    line = "groups reset-offsets two --all-topics --to-earliest --execute --command-config"
    done = run(SimpleNamespace(bootstrap_servers=broker.sasl_address), line, login)
    assert (done.exit_code, "no offset was changed" in done.stderr) == (1, True)
    assert groups.committed_offsets(cluster, "two") == before


@pytest.mark.parametrize(
    ("settings", "length"),
    [
        ({"session_timeout_ms": 77_000}, "77 seconds"),
        ({"group_protocol": "consumer"}, "45 seconds (consumer."),
    ],
)
def test_a_refused_reset_says_how_long_a_killed_member_stays(page, broker, topic, settings, length):
    name = topic()
    with closing(client(Consumer, broker, group_id=name, **settings)) as member:
        member.subscribe([name])
        wait_until(lambda: member.poll(0.05) or member.assignment(), "an assignment", TIMEOUT_S)
        page.goto(url("/reset", group=name, topic=name, position="earliest"))
        expect(page.locator("main")).to_contain_text(f"its session ends, after {length}")
        expect(page.locator("#apply")).to_have_count(0)
        assert (
            length in run(broker, f"groups reset-offsets {name} --topic {name} --to-latest --execute").stderr
        )


@pytest.mark.parametrize(
    ("path", "button", "fields"),
    [
        ("/configs-change?name=retention.ms&", "Set value", {"value": "1h"}),
        ("/topic-add-partitions?", "Add partitions", {"partitions": "4"}),
        ("/resend?", "Send record", {"value": "edited"}),
        ("/produce?", "Produce record", {"value": MARKUP}),
    ],
)
def test_a_form_spares_a_recreated_topic_and_keeps_what_was_typed(page, cluster, topic, path, button, fields):
    def state():
        retention = configs.topic_values(cluster, name)["retention.ms"]
        return values(cluster, name), len(cluster.topic(name).partitions), retention

    name = topic(records=1, config={"retention.ms": "-1"})
    page.goto(f"{path}topic={name}")
    topic(records=1, name=name, config={"retention.ms": "-1"})
    submit(page, button, **fields)
    assert state() == ([b"v0"], 1, "-1")
    expect_new_preview(page, f"Topic {name} was recreated")
    for field, text in fields.items():
        expect(page.locator(f"[name={field}]")).to_have_value(text)
    submit(page, button)
    assert state() != ([b"v0"], 1, "-1")


def test_a_config_that_another_user_has_changed_is_shown_before_it_is_overwritten(page, broker, topic):
    name = topic()
    page.goto(url("/configs-change", topic=name, name="retention.ms"))
    with page.context.new_page() as other:
        other.goto(page.url)
        submit(other, "Set value", value="123456789")
    submit(page, "Set value", value="1h")
    expect_new_preview(page, "The config retention.ms has changed")
    expect(page.get_by_role("heading", level=2)).to_contain_text("now 123456789")
    audit(page, "config-outdated")


def test_a_second_copy_of_a_record_needs_a_confirmation(page, cluster, topic):
    name = topic(records=1)
    page.goto(url("/resend", topic=name))
    submit(page, "Send record", value="edited")
    expect(page.locator("main form")).to_have_count(0)
    audit(page, "resend-done")
    page.go_back()
    expect(page.locator("main")).to_contain_text("has already resent this record")
    audit(page, "resend-again")
    page.get_by_label("Send another copy").evaluate("box => box.required = false")
    submit(page, "Send record")
    expect_new_preview(page, "Send another copy")
    assert values(cluster, name) == [b"v0", b"edited"]
    page.goto(url("/resend", topic=name))
    page.get_by_label("Send another copy").check()
    submit(page, "Send record", value="again")
    page.go_back()
    expect(page.get_by_label("Send another copy")).not_to_be_checked()
    assert values(cluster, name) == [b"v0", b"edited", b"again"]


@pytest.mark.parametrize("home", ["origin", ""])
def test_a_letter_that_another_tab_has_redriven_is_not_sent_again(page, broker, cluster, topic, home):
    origin, dlq = topic(), topic()
    write(broker, dlq, [(None, b"letter", text_headers(origin))])
    page.goto(url("/resend", topic=dlq, home=home))
    with page.context.new_page() as other:
        other.goto(url("/redrive", topic=dlq))
        redrive(other, "Send 1 letter")
    submit(page, "Send record", value="edited", to=origin)
    assert values(cluster, origin) == [b"letter"]
    expect_new_preview(page, "The record was sent")
    expect(page.locator("[name=value]")).to_have_value("edited")
    expect(page.get_by_label("Send another copy")).not_to_be_checked()


def test_a_correction_replaces_its_letter_and_outdates_an_open_preview(page, broker, cluster, topic):
    origin, dlq = topic(), topic()
    write(broker, dlq, [(None, b"broken", text_headers(origin))])
    page.goto(url("/redrive", topic=dlq))
    with page.context.new_page() as other:
        other.goto(url("/record", topic=dlq))
        follow(other, "link", "Edit and resend")
        submit(other, "Send record", value="good")
    submit(page, "Send 1 letter")
    expect_new_preview(page, "The letters to be sent have changed")
    expect(column(page, "Letters left out", 5)).to_contain_text(["replaced"])
    expect(card(page, "Letters left out").locator("h2")).to_contain_text("1 of 1")
    audit(page, "redrive-replaced")
    write(broker, dlq, [(None, b"newer than the preview", text_headers(origin, offset=1))])
    redrive(page, "Send 1 letter")
    assert values(cluster, origin) == [b"good"]


def test_a_redrive_spares_a_recreated_destination(page, broker, cluster, topic):
    origin, dlq = topic(), topic()
    write(broker, dlq, [(None, b"letter", text_headers(origin))])
    page.goto(url("/redrive", topic=dlq))
    topic(name=origin)
    submit(page, "Send 1 letter")
    expect_new_preview(page, f"Topic {origin} was recreated")
    assert values(cluster, origin) == []


def test_a_redrive_without_its_progress_points_to_the_field_that_goes_on(page, broker, cluster, topic):
    origin, dlq = topic(), topic()
    write(broker, dlq, [(None, b"letter", text_headers(origin))])
    letters.redrive(broker, f"{dlq} --group elsewhere")
    page.goto(url("/redrive", topic=dlq))
    expect(page.get_by_role("alert")).to_contain_text("check “Also those maybe sent”")
    assert "--maybe-sent" not in page.content()
    page.locator("[aria-invalid=true]").check()
    submit(page, "Preview")
    redrive(page, "Send 1 letter")
    assert values(cluster, origin) == [b"letter"] * 2


def test_letters_are_redriven_and_resent_by_the_users_own_headers(page, broker, cluster, topic):
    origin, dlq = topic(3), topic()
    own = [("from", origin.encode()), ("part", b"2")]
    write(broker, dlq, [(b"k", why, [*own, ("why", why)]) for why in (b"timeout", b"invalid")])
    page.goto(url("/redrive", topic=dlq))
    submit(page, "Preview", topic_header="from", partition_header="part", header="why=timeout")
    page.set_viewport_size(PHONE)
    audit(page, "redrive-own-phone")
    redrive(page, "Send 1 letter")
    page.go_back()
    submit(page, "Preview", header="why=invalid")
    follow(page, "link", "1")
    follow(page, "link", "Edit and send to origin")
    expect(page.get_by_label("Header with the topic")).to_have_value("from")
    audit(page, "resend-own-phone")
    submit(page, "Send record", value="valid")
    assert [(one.partition, one.value) for one in stored(cluster, origin)] == [(2, b"timeout"), (2, b"valid")]
    follow(page, "link", "Back to the original record")
    expect(card(page, "Dead letter")).to_contain_text(f"Sent to {origin}")


def test_the_partitioner_follows_the_destinations_keys_or_its_field_asks_for_one(
    page, broker, cluster, topic
):
    def expect_question():
        expect(page.get_by_role("alert").last).to_contain_text("Choose it under “Partition keys like”")
        expect(page.get_by_label("Partition keys like")).to_have_attribute("aria-invalid", "true")
        assert "--partitioner" not in page.content()

    keys, fitting, mixed, dlq = [b"key-%d" % number for number in range(20)], topic(3), topic(3), topic()
    for key in keys:
        write(broker, fitting, [(key, b"old", [])], partition_of(key, 3, "librdkafka"))
    write(broker, mixed, [(key, b"old", []) for key in keys])
    write(broker, dlq, [(key, b"new", []) for key in (None, *keys)])
    page.goto(url("/redrive", topic=dlq, to=fitting))
    redrive(page, "Send 21 letters")
    assert len({(one.key, one.partition) for one in stored(cluster, fitting) if one.key}) == len(keys)

    page.goto(url("/resend", topic=dlq, offset=1))
    submit(page, "Send record", to=mixed)
    expect_question()
    page.goto(url("/redrive", topic=dlq, to=mixed))
    expect_question()
    submit(page, "Preview", before="1")
    # As after a preview that ran out of time, the job reaches letters that were not previewed.
    page.locator("[name=plan]").evaluate("field => field.value = '0:0:21'")
    submit(page, "Send 1 letter")
    expect_question()
    audit(page, "redrive-choice")
    submit(page, "Preview", before="", partitioner="sarama")
    redrive(page, "Send 21 letters")
    sent = [one for one in stored(cluster, mixed) if one.key and one.value == b"new"]
    assert {one.key: one.partition for one in sent} == {key: partition_of(key, 3, "sarama") for key in keys}


def test_uncommitted_records_appear_only_on_request_and_are_not_resent_unasked(page, broker, cluster, topic):
    def download():
        with page.expect_download() as saved:
            page.get_by_role("link", name="Download all records").click()
        lines = map(json.loads, Path(saved.value.path()).read_text().splitlines())
        return [(line["value"], line.get("transaction")) for line in lines]

    name = topic(records=1)
    producer = client(Producer, broker, transactional_id=name)
    producer.init_transactions(TIMEOUT_S)
    for value in ("refund", "pending"):
        producer.begin_transaction()
        producer.produce(name, value)
        assert producer.flush(TIMEOUT_S) == 0
        if value == "refund":
            producer.abort_transaction(TIMEOUT_S)
    page.goto(url("/records", topic=name))
    expect(column(page, "Records", 5)).to_have_text(["v0"])
    expect(page.locator("#held-back")).to_contain_text(f"holds back offset 3 of {name}-0")
    assert download() == [("v0", None)]
    audit(page, "held-back")
    follow(page, "link", "Also show aborted and open records")
    expect(column(page, "Records", 2)).to_have_text(["3 open transaction", "1 aborted transaction", "0"])
    assert download() == [("v0", None), ("refund", "aborted"), ("pending", "open")]
    page.set_viewport_size(PHONE)
    audit(page, "uncommitted-phone")
    producer.abort_transaction(TIMEOUT_S)
    follow(page, "link", "1")
    expect(page.locator("#uncommitted")).to_contain_text("from an aborted transaction")
    follow(page, "link", "Edit and resend")
    page.get_by_label("Commit a copy of it").evaluate("box => box.required = false")
    submit(page, "Send record")
    expect_new_preview(page, "a copy of it would be committed")
    assert values(cluster, name).count(b"refund") == 1
    page.get_by_label("Commit a copy of it").check()
    submit(page, "Send record")
    assert values(cluster, name).count(b"refund") == 2


def test_the_resend_form_keeps_the_formats_and_reads_headers_as_typed(page, broker, cluster, topic):
    name, untouched = topic(), [("binary", b"\xff\n"), ("none", None), ("old", b"5%25")]
    write(broker, name, [(None, b"no key", []), ((7).to_bytes(8), (8).to_bytes(8), untouched)])
    page.goto(url("/record", topic=name, offset=1, key_format="long", value_format="long"))
    follow(page, "link", "Edit and resend")
    expect(page.locator("[name=key]")).to_have_value("7")
    lines = page.locator("[name=headers]").input_value()
    submit(page, "Send record", value="9", headers=f"{lines}\nforgot the sign")
    expect(page.get_by_role("alert")).to_have_text("Write headers as name=value, one per line.")
    submit(page, "Send record", headers=f"{lines}\nurl=a%20b")
    copy = stored(cluster, name)[2]
    assert (copy.key, copy.value) == ((7).to_bytes(8), (9).to_bytes(8))
    assert list(copy.headers) == [*untouched, ("url", b"a%20b")]
    follow(page, "link", f"{name}, partition 0 at offset 2")
    expect(card(page, "Value").locator("pre")).to_have_text("9")


@pytest.mark.parametrize(
    ("key", "typed", "key_format"),
    [
        ((4711).to_bytes(8), "4711", "long"),
        ((1834567890123456789).to_bytes(8), "1834567890123456789", "long"),
        (UUID.bytes, str(UUID), "uuid-bytes"),
    ],
)
def test_the_key_format_is_suggested_although_the_first_record_has_no_key(
    page, broker, topic, key, typed, key_format
):
    name = topic(records=1)
    write(broker, name, [(None, b"no key", []), (key, b"wanted", [])])
    page.goto(url("/records", topic=name, whole_key=typed))
    follow(page, "link", f"choose the key format {key_format}")
    expect(column(page, "Records", 5)).to_have_text(["wanted"])


def test_the_produce_form_gives_its_reasons_and_internal_topics_are_refused(page, broker, cluster, topic):
    name = topic(config={"cleanup.policy": "compact"})
    page.goto(url("/produce", topic=name))
    submit(page, "Produce record", value="no key")
    expect(page.get_by_role("alert")).to_contain_text("a compacted topic needs a key")
    assert "a compacted topic needs one" in run(broker, f"produce {name}", text="no key\n").stderr
    groups.commit_offsets(cluster, "any", {(name, 0): 0})
    admin.create_topic(cluster, "__own")
    for path, internal in itertools.product(("/produce", "/delete"), ("__own", "__consumer_offsets")):
        page.goto(link := url(path, topic=internal))
        expect(page.get_by_role("alert")).to_have_text(f"{internal} is an internal topic")
        expect(page.locator("main form")).to_have_count(0)
        posted = page.request.post(
            link, form={"value": "x", "confirm": internal}, headers={"Origin": broker.url}
        )
        assert "is an internal topic" in posted.text()
    assert values(cluster, "__own") == []


def test_a_page_with_selected_text_looks_paused_and_shows_its_age(page):
    dot = "getComputedStyle(document.getElementById('pause'), '::before').backgroundColor"
    page.goto("/transactions")
    live = page.evaluate(dot)
    page.get_by_role("heading", level=1).select_text()
    expect(page.locator("#age")).to_have_text(re.compile(r"Paused while text is selected.* [1-9]\d* s old"))
    assert page.evaluate(dot) != live
    audit(page, "paused")
    page.evaluate("getSelection().removeAllRanges()")
    expect(page.locator("#age")).to_be_hidden()
    assert page.evaluate(dot) == live


def test_each_figure_says_what_it_counts(page, topic):
    name = topic(2, 30)
    page.goto(url("/records", topic=name, value="v", position="earliest"))
    for _ in range(2):
        expect(page.locator("#searched")).to_contain_text("records for this page, of which")
        follow(page, "link", "Newer records")
    expect(page.locator("#searched")).to_have_text("Read 10 records for this page, of which 10 matched.")
    page.goto("/")
    expect(card(page, "Records in, broker 1")).to_contain_text("including offset commits")
    audit(page, "overview-figures")


def test_a_phone_shows_the_lag_the_wait_and_the_change_links(page, broker, cluster, topic):
    name = topic(2, 3)
    groups.commit_offsets(cluster, f"{name}-billing", {(name, 0): 1})
    page.set_viewport_size(PHONE)
    with Wire(broker.port, TIMEOUT_S) as wire:
        parked = fetch_request(name, 3)
        second = fetch_request(name, 3).topics[0].partitions[0]
        second.partition = 1
        parked.topics[0].partitions.append(second)
        parked.min_bytes, parked.max_wait_ms = 1, 600_000
        wire.send(parked, 12)
        for link, title, number in (
            (f"/groups?find={name}-billing", "Group list", 7),
            (f"/group?group={name}-billing", "Lag by partition", 6),
            (f"/topic?topic={name}", "Reading groups", 6),
            (f"/configs?topic={name}", "Configs", 4),
            (f"/reset?group={name}-billing&position=latest", "Preview", 4),
            (f"/fetches?topic={name}", "Parked fetches", 3),
        ):
            page.goto(link)
            box = column(page, title, number).first.bounding_box()
            assert 0 <= box["x"] < box["x"] + box["width"] <= PHONE["width"], link
            if title in ("Configs", "Parked fetches", "Preview"):
                audit(page, f"phone-{title}")
        follow(page, "link", f"{name}-0 at 3")
    expect(page.locator("main")).to_contain_text("a fetch of only this partition")
    expect(page.locator("main")).to_contain_text("The client's fetch has 2 partitions")


def test_an_empty_registry_gives_its_address(page):
    page.goto("/schemas")
    address = card(page, "Register a schema").locator("code").first.inner_text()
    assert address.startswith("http://127.0.0.1:")
    assert page.request.get(f"{address}/subjects").status in (200, 401)
    expect(page.locator("main")).not_to_contain_text("Start the broker")
    page.set_viewport_size(PHONE)
    audit(page, "empty-registry")


@pytest.mark.parametrize("path", ["/transactions", "/schemas"])
def test_a_session_whose_password_has_changed_ends_at_the_login_form(page, broker, path):
    with Wire(broker.port, TIMEOUT_S) as wire:
        wire.ask(security.user_request("admin", "SCRAM-SHA-256"), 0)
        log_in(page, "admin", "SCRAM-SHA-256")
        page.goto(path)
        wire.ask(security.user_request("admin", "SCRAM-SHA-256", "another"), 0)
    if path == "/schemas":  # a live page notices by itself
        page.reload()
    expect(page.get_by_role("status")).to_contain_text("Your session has ended")
    submit(page, "Log in", user="admin", password="another", mechanism="SCRAM-SHA-256")
    expect(page).to_have_url(broker.url + path)
