"""Dead letter queues of share groups. With --slow, the tests that take `either` also run on Apache Kafka."""

import json
import random
import tracemalloc
from contextlib import closing
from types import SimpleNamespace

import pytest
from click.testing import CliRunner
from confluent_kafka import AcknowledgeType, ShareConsumer
from crc32c import crc32c

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.cli.root import root
from barnabas.fetch.share.dead_letter_batch import Letter, build_letters
from barnabas.fetch.share.dead_letters import DeadLetterQueues
from barnabas.net.local_client import ask, socket_path
from barnabas.operations.web.metrics.shares import share_families
from barnabas.protocol import messages as m
from barnabas.protocol.compression import Codec
from barnabas.protocol.record_batch import HEADER_BYTES, iter_batches, parse_records
from barnabas.protocol.record_batch_builder import BatchBuilder
from barnabas.storage.log import Log
from harness.broker import BarnabasBroker
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually
from harness.kafka import ApacheKafka
from harness.security import AUTHORIZER, add_acls
from harness.share import (
    ACCEPT,
    GAP,
    REJECT,
    RELEASE,
    ShareRequests,
    acquired,
    configure_request,
    dead_letter_request,
    offsets_request,
    reset_request,
    state_request,
)
from harness.threaded_broker import ThreadedBroker
from harness.tiered import EARLIEST_LOCAL, TIERED, TieredWire, tiered_broker
from harness.waiting import wait_until
from tests.redrive.letters import redrive, run
from tests.scenarios.share.suite import prepare
from tests.security.secured import Secured
from tests.support.recording_client import RecordingClient

SMALL = {"offsets.topic.num.partitions": "1", "share.coordinator.state.topic.num.partitions": "1"}
CREATING = SMALL | {"errors.deadletterqueue.auto.create.topics.enable": "true"}
ENABLED = {"errors_deadletterqueue_group_enable": "true"}
REJECTED, EXHAUSTED = "Offset rejected by client.", "Offset delivery count exceeded the threshold."


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with BarnabasBroker(tmp_path_factory.mktemp("letters"), overrides=CREATING) as running:
        yield running
    assert "Traceback" not in running.log_path.read_text()


@pytest.fixture(scope="module")
def strict(tmp_path_factory):
    overrides = CREATING | {"compatibility.strict": "true"}
    with BarnabasBroker(tmp_path_factory.mktemp("strict"), overrides=overrides) as running:
        with closing(RecordingClient(running.port)) as asker:
            prepare(asker)
        yield running


@pytest.fixture(scope="module", params=["barnabas", pytest.param("kafka", marks=pytest.mark.slow)])
def either(request, tmp_path_factory):
    if request.param == "barnabas":
        yield request.getfixturevalue("broker")
        return
    with ApacheKafka(tmp_path_factory.mktemp("kafka"), overrides=CREATING) as running:
        with closing(RecordingClient(running.port)) as asker:
            prepare(asker)
        yield running


def connect(broker):
    return TieredWire(broker.port, timeout_s=60)


def batch(values, codec=Codec.NONE):
    builder = BatchBuilder(codec=codec)
    for value in values:
        builder.append(timestamp=-1, key=b"key", value=value, headers=[("own", b"header")])
    return builder.build()


def jobs(wire, name, values, queue=None, *, copies=True, codec=Codec.NONE, **configs):
    """Create a topic and a group of the same name, whose queue is dlq.NAME; return a member."""
    topic_id = wire.make_topic(name, **configs)
    wait_until(lambda: wire.produce(name, batch(values, codec)).error_code == 0, "a leader")
    return join(wire, name, topic_id, queue or f"dlq.{name}", copies=copies)


def join(wire, name, topic_id, queue, *, copies=True):
    assert wire.ask(dead_letter_request(name, queue, copies=copies), 1).responses[0].error_code == 0
    wire.ask(m.FindCoordinatorRequest(coordinator_keys=[name]), 4)
    assert wire.ask(reset_request(name, {name: {0: 0}}), 0).responses[0].partitions[0].error_code == 0
    return ShareRequests(name, "A" * 22, topic_id)


def take(wire, member):
    return wait_until(lambda: acquired(wire.ask(member.fetch(max_wait_ms=500), 2)), "records")


def settle(wire, member, *acks):
    assert wire.ask(member.acknowledge(*acks), 2).responses[0].partitions[0].error_code == 0


def letters(wire, topic, count):
    def read():
        data = wire.fetch(topic, 0).records or b""
        found = [one for at, head in iter_batches(data) for one in parse_records(data, at, head)]
        return len(found) >= count and found

    return wait_until(read, f"{count} dead letters")


def offsets(records):
    return [int(dict(one.headers)["__dlq.errors.offset"]) for one in records]


def lag(wire, group):
    return wire.ask(offsets_request(group), 1).groups[0].topics[0].partitions[0].lag


def explain(broker, name, *options):
    line = ["explain", "share", name, name, "0", "-b", broker.bootstrap, *options]
    return CliRunner().invoke(root, line, catch_exceptions=False).output


def metrics(broker, group):
    families = share_families(ask(socket_path(str(broker.data_dir)), "statistics", {})["shares"])
    return {
        one.name.rpartition("letter")[2]: one.value
        for family in families
        for one in family.samples
        if one.labels == {"group": group}
    }


@pytest.mark.parametrize("copies", [False, True])
def test_rejected_and_exhausted_records_arrive_with_kafkas_headers(either, copies):
    name = f"headers-{copies}"
    with connect(either) as wire:
        wire.make_topic(f"dlq.{name}", **ENABLED)
        wire.ask(configure_request(name, delivery_count_limit=2), 1)
        member = jobs(wire, name, [b"0", b"1", b"2", b"3"], copies=copies, codec=Codec.GZIP)
        take(wire, member)
        settle(wire, member, (0, 3, ACCEPT, REJECT, RELEASE, GAP))
        letters(wire, f"dlq.{name}", 1)
        assert take(wire, member) == [(2, 2, 2)]
        settle(wire, member, (2, 2, RELEASE))
        wait_until(lambda: lag(wire, name) == 0, "no lag")
        found = letters(wire, f"dlq.{name}", 2)
    fields = "topic", "partition", "offset", "group", "delivery.count", "message"
    for record, (offset, count, reason) in zip(found, [(1, 1, REJECTED), (2, 2, EXHAUSTED)], strict=True):
        values = name, 0, offset, name, count, reason
        assert record.headers == [
            (f"__dlq.errors.{field}", str(value).encode())
            for field, value in zip(fields, values, strict=True)
        ]
        assert (record.key, record.value) == ((b"key", b"%d" % offset) if copies else (None, None))
        assert record.timestamp > 0


def test_a_redrive_takes_values_and_headers_from_the_origin(either):
    kafka = SimpleNamespace(bootstrap_servers=either.bootstrap)
    with connect(either) as wire:
        for name, copies in (("redriven-bare", False), ("redriven-copy", True)):
            wire.make_topic(f"dlq.{name}", **ENABLED)
            member = jobs(wire, name, [b"0", b"1", b"2"], copies=copies)
            take(wire, member)
            settle(wire, member, (0, 2, REJECT))
            letters(wire, f"dlq.{name}", 3)
            assert run(kafka, f"topics purge {name} --before-offset 1 --confirm {name}").exit_code == 0
            report = redrive(kafka, f"dlq.{name}", code=int(not copies))
            shown = run(kafka, f"consume {name} --offset 3 --exit-at-end -f", "{key} {value} {headers}\n")
            stamps = "barnabas.redrive.letter=dlq.{0}:0:{1},barnabas.redrive.record={0}:0:{1}"
            lines = [f"key {n} own=header,{stamps.format(name, n)}" for n in range(3)]
            if copies:
                assert report["lost_headers"] == 1
                assert shown.stdout.splitlines() == [lines[0].replace("own=header,", ""), *lines[1:]]
            else:
                assert report["failed"] == {"it has no value, and its origin has no committed record": 1}
                assert shown.stdout.splitlines() == lines[1:]
            assert redrive(kafka, f"dlq.{name} --dry-run", code=int(not copies))["sent"] == {}


def test_a_missing_queue_is_created(either):
    with connect(either) as wire:
        member = jobs(wire, "created", [b"v"])
        take(wire, member)
        settle(wire, member, (0, 0, REJECT))
        assert offsets(letters(wire, "dlq.created", 1)) == [0]
        resource = m.DescribeConfigsRequestDescribeConfigsResource(
            resource_type=2, resource_name="dlq.created", configuration_keys=None
        )
        configs = wire.ask(m.DescribeConfigsRequest(resources=[resource]), 4).results[0].configs
    assert {one.name: one.value for one in configs if one.config_source == 1} == {
        "errors.deadletterqueue.group.enable": "true",
        "message.timestamp.type": "CreateTime",
    }


@pytest.mark.extended
@pytest.mark.parametrize(("queue", "configs"), [("dlq.plain", {}), ("no-prefix", ENABLED), ("dlq. ", None)])
def test_a_queue_that_fails_the_checks_gets_nothing_and_the_records_are_archived(
    either, strict, queue, configs
):
    name, either = f"for-{queue.strip()}", strict if isinstance(either, BarnabasBroker) else either
    with connect(either) as wire:
        if configs is not None:
            wire.make_topic(queue, **configs)
        member = jobs(wire, name, [b"a", b"b"], queue + "!" * (configs is None))
        take(wire, member)
        settle(wire, member, (0, 1, REJECT))
        wait_until(lambda: lag(wire, name) == 0, "no lag")
        assert configs is None or wire.end_offset(queue) == 0
    if isinstance(either, BarnabasBroker):
        assert metrics(either, name)["s_dropped_total"] == 2
        assert f"share group {name!r}" in either.log_path.read_text()


@pytest.mark.parametrize("queue", ["no-prefix", "dlq.no space", "dlq." + "x" * 250, "DLQ.jobs"])
def test_a_name_that_the_broker_would_not_write_to_is_refused(broker, queue):
    with connect(broker) as wire:
        (response,) = wire.ask(dead_letter_request("misnamed", queue), 1).responses
    assert response.error_code == ErrorCode.INVALID_CONFIG
    assert "errors.deadletterqueue.topic.name" in response.error_message


@pytest.fixture
def attempts(monkeypatch):
    """A list that grows with each attempt to archive records, which are repeated without a long backoff."""
    made, advance = [], DeadLetterQueues._advance
    monkeypatch.setattr(DeadLetterQueues, "_advance", lambda *given: made.append(1) or advance(*given))
    monkeypatch.setattr("barnabas.fetch.share.dead_letters._BACKOFF_MS_MAX", 50)
    return made


def test_records_wait_for_a_queue_that_is_missing_disabled_or_lacks_the_prefix(tmp_path, caplog, attempts):
    def counts():
        found = ask(secured.running.broker.local_socket_path, "statistics")["shares"]["dead_letters"]["late"]
        return [found.get(name, 0) for name in ("written", "waiting", "dropped")]

    def waits_for(reason, skipped_ms):
        wait_until(lambda: reason in secured.cli("explain share late late 0"), "the refusal")
        secured.skip(skipped_ms)
        before = len(attempts)
        wait_until(lambda: len(attempts) > before + 1 or counts()[1] == 0, "two more attempts")
        assert counts()[1] == 1

    def enable(value):
        secured.cli(f"configs alter topics dlq.late --set errors.deadletterqueue.group.enable={value}")

    settings = SMALL | {"group.share.record.lock.duration.ms": "600000"}
    settings |= {"group.share.max.record.lock.duration.ms": "600000"}
    with Secured(tmp_path, settings) as secured, connect(secured.running) as wire:
        member = jobs(wire, "late", [b"v"] * 5)
        take(wire, member)
        settle(wire, member, (0, 0, REJECT))
        waits_for("dlq.late does not exist; create it with errors.deadletterqueue.group.enable=true", 90_000)
        wire.make_topic("dlq.late")  # as a consumer of the queue would
        waits_for("dlq.late lacks", 90_000)
        enable("true")
        wait_until(lambda: counts() == [1, 0, 0], "the archiving")
        enable("false")
        settle(wire, member, (1, 1, REJECT))
        waits_for("dlq.late lacks", 90_000)
        enable("true")
        wait_until(lambda: counts() == [2, 0, 0], "the archiving")
        secured.cli("configs alter brokers --default --set errors.deadletterqueue.topic.name.prefix=other.")
        secured.cli("configs alter groups late --set share.delivery.count.limit=4")
        settle(wire, member, (2, 2, REJECT))
        waits_for("must begin with 'other.'", 90_000)
        secured.cli("configs alter brokers --default --delete errors.deadletterqueue.topic.name.prefix")
        assert offsets(letters(wire, "dlq.late", 3)) == [0, 1, 2]
        enable("false")
        settle(wire, member, (3, 3, REJECT))
        waits_for("dlq.late lacks", 0)
        secured.cli("configs alter groups late --delete errors.deadletterqueue.topic.name")
        wait_until(lambda: lag(wire, "late") == 1, "the archiving without a queue")
    assert "archived without a dead letter" in caplog.text


@pytest.mark.extended
def test_records_wait_for_a_queue_that_the_broker_cannot_create(tmp_path, attempts):
    def counts():
        return ask(secured.running.broker.local_socket_path, "statistics")["shares"]["dead_letters"]["wide"]

    with Secured(tmp_path, CREATING) as secured, connect(secured.running) as wire:
        wire.make_topic("dlq_wide")  # its name collides with the queue's
        member = jobs(wire, "wide", [b"v"])
        take(wire, member)
        settle(wire, member, (0, 0, REJECT))
        wait_until(lambda: "does not exist" in secured.cli("explain share wide wide 0"), "the refusal")
        secured.skip(90_000)
        before = len(attempts)
        wait_until(lambda: len(attempts) > before + 1 or not counts().get("waiting"), "two more attempts")
        assert counts().get("waiting") == 1
        wire.delete_topic("dlq_wide")
        assert offsets(letters(wire, "dlq.wide", 1)) == [0]


@pytest.mark.extended
def test_copying_a_record_decodes_no_headers_and_keeps_no_neighbours():
    builder = BatchBuilder(codec=Codec.GZIP)
    builder.append(timestamp=0, key=b"k", value=b"v", headers=[("", None)] * 50_000)
    for _ in range(20_000):
        builder.append(timestamp=0, key=None, value=b"last")
    source, wanted = builder.build(), [Letter(offset, 1, True) for offset in (0, 20_000)]
    tracemalloc.start()
    try:
        built, _ = build_letters(("t", 0, "g"), wanted, source, bytes_max=1000, now_ms=0)
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    found = parse_records(built, *next(iter_batches(built)))
    assert [(one.key, one.value) for one in found] == [(b"k", b"v"), (None, b"last")]
    assert peak_bytes < 3_000_000


def test_damaged_records_cost_only_their_copies():
    rng, wanted = random.Random(1), [Letter(offset, 1, True) for offset in (0, 2, 3)]
    for _ in range(1000):
        source = bytearray(batch([b"a", b"b", None, b"d" * 100]))
        for _ in range(rng.randint(1, 3)):
            source[rng.randrange(HEADER_BYTES, len(source))] = rng.choice((0, 1, 127, 255))
        source[17:21] = crc32c(source[21:]).to_bytes(4)
        assert build_letters(("t", 0, "g"), wanted, bytes(source), bytes_max=9999, now_ms=0)[1] == 3


@pytest.mark.slow
def test_a_queue_whose_leader_has_a_lower_limit_or_denies_the_write_gets_every_copy_that_fits(tmp_path):
    overrides = SMALL | AUTHORIZER | {"super.users": "", "allow.everyone.if.no.acl.found": "true"}
    cluster = Cluster(tmp_path, (BARNABAS, BARNABAS), overrides=overrides)
    one, two = cluster.brokers.values()
    one.properties["message.max.bytes"], two.properties["message.max.bytes"] = "50000", "15000"
    values = [b"0", *[b"x" * 14_000] * 3, b"y" * 20_000, b"x" * 14_000]
    with cluster, connect(one) as wire, connect(two) as queue:
        for internal in ("__consumer_offsets", "__share_group_state"):
            cluster.create_topic(internal, [(1,)])
        topic_id = cluster.create_topic("denied", [(1,)], max_message_bytes="1000000")
        cluster.create_topic("dlq.denied", [(2,)], **ENABLED)
        add_acls(queue, "ANONYMOUS allow read topic dlq.denied")
        eventually(lambda: queue.produce("dlq.denied", b"").error_code == 29, "the ACL")
        eventually(lambda: wire.produce("denied", batch(values)).error_code == 0, "a leader")
        member = join(wire, "denied", topic_id, "dlq.denied")
        take(wire, member)
        settle(wire, member, (0, 5, REJECT))
        wait_until(lambda: "TOPIC_AUTHORIZATION_FAILED" in explain(one, "denied"), "the error")
        add_acls(queue, "ANONYMOUS allow write topic dlq.denied")
        found = letters(queue, "dlq.denied", 6)
    assert [len(record.value or b"") for record in found] == [1, 14_000, 14_000, 14_000, 0, 14_000]


def test_batches_fit_the_queue_and_a_record_that_cannot_loses_only_its_copy(either):
    values = [b"a" * 1200, b"b" * 1200, b"c" * 5000, b"d"]
    with connect(either) as wire:
        wire.make_topic("dlq.sizes", max_message_bytes="2000", **ENABLED)
        member = jobs(wire, "sizes", values[:1])
        for value in values[1:]:
            wire.append("sizes", batch([value], Codec.GZIP))
        assert take(wire, member) == [(0, 3, 1)]
        settle(wire, member, (0, 3, REJECT))
        assert [one.value for one in letters(wire, "dlq.sizes", 4)] == [*values[:2], None, b"d"]


def test_a_compacted_queue_gets_the_letters_after_one_without_a_key(either):
    builder = BatchBuilder()
    for key, value in (b"k0", b"job-0"), (None, b"no key"), (b"k2", b"job-2"), (b"k3", b"job-3"):
        builder.append(timestamp=-1, key=key, value=value)
    with connect(either) as wire:
        wire.make_topic("dlq.keys", cleanup_policy="compact", **ENABLED)
        topic_id = wire.make_topic("keys")
        wait_until(lambda: wire.produce("keys", builder.build()).error_code == 0, "a leader")
        member = join(wire, "keys", topic_id, "dlq.keys")
        take(wire, member)
        for offset in range(4):  # Kafka gives up the whole batch that has the letter without a key
            settle(wire, member, (offset, offset, REJECT))
            wait_until(lambda left=3 - offset: lag(wire, "keys") == left, "the archiving", 30)
        found = {one.key: one.value for one in letters(wire, "dlq.keys", 3)}
    ours = {b"keys:keys:0:1": b"no key"} if isinstance(either, BarnabasBroker) else {}
    assert found == {b"k0": b"job-0", b"k2": b"job-2", b"k3": b"job-3"} | ours


@pytest.mark.parametrize("copies", [False, True])
def test_a_letter_without_its_copy_is_no_tombstone_in_a_compacted_queue_and_replaces_no_other(broker, copies):
    name = f"large-{copies}"
    with connect(broker) as wire:
        wire.make_topic(f"dlq.{name}", cleanup_policy="compact", max_message_bytes="2000", **ENABLED)
        member = jobs(wire, name, [b"a", b"b" * 5000, b"c"], copies=copies)
        take(wire, member)
        settle(wire, member, (0, 2, REJECT))
        found = letters(wire, f"dlq.{name}", 3)
    bare = [(f"{name}:{name}:0:{offset}".encode(), b"") for offset in range(3)]
    assert offsets(found) == [0, 1, 2]
    assert [(one.key, one.value) for one in found] == (
        [(b"key", b"a"), bare[1], (b"key", b"c")] if copies else bare
    )


@pytest.mark.extended
def test_letters_that_the_queue_accepts_in_no_form_wait_and_then_arrive_with_their_copies(broker):
    with connect(broker) as wire:
        wire.make_topic("dlq.narrow", max_message_bytes="100", **ENABLED)
        member = jobs(wire, "narrow", [b"v"] * 50)
        take(wire, member)
        settle(wire, member, (0, 49, REJECT))
        wait_until(lambda: "dlq.narrow refuses the letter" in broker.log_path.read_text(), "the report", 30)
        assert lag(wire, "narrow") == 50
        wire.alter("dlq.narrow", max_message_bytes="100000")
        found = letters(wire, "dlq.narrow", 50)
    assert (offsets(found), {one.value for one in found}) == (list(range(50)), {b"v"})


@pytest.mark.extended
def test_a_strict_broker_logs_counts_and_gives_up_letters_that_the_queue_accepts_in_no_form(strict):
    broker = strict
    with connect(broker) as wire:
        wire.make_topic("dlq.never", cleanup_policy="compact", **ENABLED)
        member = jobs(wire, "never", [b"v"] * 50, copies=False)
        take(wire, member)
        settle(wire, member, (0, 49, REJECT))
        wait_until(lambda: lag(wire, "never") == 0, "no lag", 30)
    found = metrics(broker, "never")
    assert (found["s_dropped_total"], found["queuerecordcount_total"]) == (50, 0)
    assert found["queuefailedproducerequests_total"] >= 50
    assert "dlq.never refuses the letter" in broker.log_path.read_text()


def test_letters_wait_a_minute_for_a_readable_record_and_for_ever_for_their_queue(tmp_path, monkeypatch):
    def counts():
        found = ask(secured.running.broker.local_socket_path, "statistics")["shares"]["dead_letters"]["slow"]
        return [found.get(name, 0) for name in ("written", "waiting", "dropped")]

    def fail(offset, method, code):
        def failing(*_):
            attempts.append(code)
            raise ApiError(code)
            yield

        attempts = []
        monkeypatch.undo()
        monkeypatch.setattr(DeadLetterQueues, method, failing)
        settle(wire, member, (offset, offset, REJECT))
        wait_until(lambda: len(attempts) > 1, "a retry")
        assert counts()[1] == 1
        secured.skip(60_000)
        return attempts

    settings = CREATING | {"group.share.record.lock.duration.ms": "600000"}
    settings |= {"group.share.max.record.lock.duration.ms": "600000"}
    with Secured(tmp_path, settings) as secured, connect(secured.running) as wire:
        member = jobs(wire, "slow", [b"v"] * 4)
        take(wire, member)
        fail(0, "_read", ErrorCode.REQUEST_TIMED_OUT)
        wait_until(lambda: counts() == [1, 0, 0], "a letter without its copy", 30)
        codes = ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.NOT_ENOUGH_REPLICAS
        for offset, code in enumerate(codes, 1):
            attempts = fail(offset, "_produce", code)
            attempts.clear()
            wait_until(lambda attempts=attempts: len(attempts) > 1, "retries after a minute")
            monkeypatch.undo()
            wait_until(lambda written=offset + 1: counts() == [written, 0, 0], "the archiving")
        assert [one.value for one in letters(wire, "dlq.slow", 3)] == [None, b"v", b"v"]


@pytest.mark.extended
def test_an_unavailable_queue_blocks_nothing_and_gets_its_records_after_a_kill_without_members(tmp_path):
    with BarnabasBroker(tmp_path, overrides=SMALL) as broker:
        with connect(broker) as wire:
            wire.make_topic("dlq.stuck")  # not enabled yet
            wire.ask(configure_request("stuck", partition_max_record_locks=100), 1)
            member = jobs(wire, "stuck", [b"v"] * 100, copies=False)
            for first in (0, 100, 200):
                assert take(wire, member) == [(first, first + 99, 1)]
                settle(wire, member, (first, first + 1, REJECT), (first + 2, first + 99, ACCEPT))
                wire.append("stuck", batch([b"v"] * 100 * (first < 200) or [b"last"]))
            assert lag(wire, "stuck") == 7
            wait_until(lambda: "repeated: INVALID_CONFIG" in explain(broker, "stuck"), "the error")
            assert "dead letter queue dlq.stuck (archiving): 6" in explain(broker, "stuck")
            ranges = json.loads(explain(broker, "stuck", "-o", "json"))["ranges"]
            assert [(one["first_offset"], one["state"]) for one in ranges] == [
                (first, "archiving") for first in (0, 100, 200)
            ]
            found = metrics(broker, "stuck")
            assert (found["s_waiting"], found["queuerecordcount_total"]) == (6, 0)
            wire.delete_records("stuck", 150)
        broker.kill()
        broker.start()
        with connect(broker) as wire:
            wait_until(lambda: "(archiving): 6" in explain(broker, "stuck"), "the loaded state")
            wire.ask(dead_letter_request("stuck", "dlq.stuck", copies=True), 1)
            wire.alter("dlq.stuck", **ENABLED)
            found = letters(wire, "dlq.stuck", 6)
            assert offsets(found) == [0, 1, 100, 101, 200, 201]
            assert [one.value for one in found] == [None] * 4 + [b"v"] * 2
            wait_until(lambda: "no record is held" in explain(broker, "stuck"), "the unloading")
            assert lag(wire, "stuck") == 1
            assert take(wire, ShareRequests("stuck", "next", member.topic_id)) == [(300, 300, 1)]
    assert "Traceback" not in broker.log_path.read_text()


def test_a_reset_takes_effect_while_records_wait(broker):
    with connect(broker) as wire:
        wire.make_topic("dlq.reset")  # not enabled
        member = jobs(wire, "reset", [b"a", b"b"], copies=False)
        take(wire, member)
        settle(wire, member, (0, 1, REJECT, ACCEPT))
        wire.ask(member.acknowledge(epoch=-1), 2)
        assert "(archiving): 1" in explain(broker, "reset")
        assert take(wire, join(wire, "reset", member.topic_id, "")) == [(0, 1, 1)]


def test_a_letter_that_is_written_after_a_reset_does_not_undo_it(broker):
    with connect(broker) as wire:
        wire.make_topic("dlq.late")  # not enabled yet
        member = jobs(wire, "late", [b"a", b"b"])
        take(wire, member)
        settle(wire, member, (0, 1, REJECT, ACCEPT))
        wire.ask(member.acknowledge(epoch=-1), 2)
        member = join(wire, "late", member.topic_id, "dlq.late")
        wire.alter("dlq.late", **ENABLED)
        wait_until(lambda: not metrics(broker, "late").get("s_waiting"), "the end of the wait")
        assert lag(wire, "late") == 2
        assert take(wire, member) == [(0, 1, 1)]


@pytest.mark.slow
def test_records_are_copied_from_remote_storage(tmp_path):
    with tiered_broker(tmp_path, overrides=CREATING) as broker, connect(broker) as wire:
        member = jobs(wire, "tiered", [b"first"], **TIERED)
        assert take(wire, member) == [(0, 0, 1)]
        for _ in range(10):
            wire.append("tiered", batch([b"x" * 3000]))
        wait_until(lambda: wire.lookup("tiered", EARLIEST_LOCAL).offset > 0, "local deletion")
        settle(wire, member, (0, 0, REJECT))
        assert letters(wire, "dlq.tiered", 1)[0].value == b"first"


@pytest.mark.slow
@pytest.mark.parametrize("third", [BARNABAS, KAFKA])
def test_a_new_leader_writes_to_a_queue_on_another_broker_that_was_down(tmp_path, third):
    overrides = SMALL | {
        "offsets.topic.replication.factor": "3",
        "share.coordinator.state.topic.replication.factor": "3",
        "share.coordinator.state.topic.min.isr": "1",
    }
    with Cluster(tmp_path, (BARNABAS, BARNABAS, third), overrides=overrides) as cluster:
        one, two, three = cluster.brokers.values()
        for internal in ("__consumer_offsets", "__share_group_state"):
            cluster.create_topic(internal, [(1, 2)])
        topic_id = cluster.create_topic("moved", [(2, 1)])
        cluster.create_topic("dlq.moved", [(3,)], **ENABLED)
        with connect(one) as coordinator, connect(two) as wire:
            eventually(lambda: wire.produce("moved", batch([b"a", b"b"])).error_code == 0, "a leader")
            member = join(coordinator, "moved", topic_id, "dlq.moved")
            take(wire, member)
            settle(wire, member, (0, 0, REJECT))
            with connect(three) as queue:
                letters(queue, "dlq.moved", 1)
            eventually(lambda: lag(coordinator, "moved") == 1, "the first record's archiving")
            three.stop()
            settle(wire, member, (1, 1, REJECT))
            two.kill()
            eventually(lambda: cluster.partitions("moved", one)[0].leader_id == 1, "the failover")
            two.start()
            cluster.wait_in_sync("moved")
            one.ask(m.ElectLeadersRequest(topic_partitions=None))
            eventually(lambda: cluster.partitions("moved", two)[0].leader_id == 2, "the preferred leader")
            three.start()
            with connect(three) as queue:
                assert [record.value for record in letters(queue, "dlq.moved", 2)] == [b"a", b"b"]
            eventually(lambda: lag(coordinator, "moved") == 0, "no lag")


def test_many_partitions_take_turns_and_map_onto_the_queues_partitions(broker):
    with connect(broker) as wire:
        wire.make_topic("dlq.many", 2, **ENABLED)
        member = ShareRequests("many", "worker", wire.make_topic("many", 20))
        wire.ask(dead_letter_request("many", "dlq.many", copies=True), 1)
        wire.ask(m.FindCoordinatorRequest(coordinator_keys=["many"]), 4)
        wire.ask(reset_request("many", {"many": dict.fromkeys(range(20), 0)}), 0)
        for number in range(20):
            wire.produce("many", batch([b"%d" % number]), number)
        held = []
        while len(held) < 20:
            held += acquired(wire.ask(member.fetch(partitions=range(20), max_wait_ms=500), 2))
        wire.ask(member.acknowledge((0, 0, REJECT), partitions=range(20)), 2)
        assert sorted(int(one.value) for one in letters(wire, "dlq.many", 10)) == list(range(0, 20, 2))
        wait_until(lambda: wire.end_offset("dlq.many", 1) == 10, "the other partition")


@pytest.mark.slow
def test_every_confirmed_rejection_arrives_although_the_broker_is_killed_right_after_it(tmp_path):
    rng, rejected = random.Random(1), set()
    with BarnabasBroker(tmp_path, overrides=CREATING) as broker:
        with connect(broker) as wire:
            member = jobs(wire, "killed", [b"v"] * 3000)
        for _ in range(15):
            with connect(broker) as wire:
                member.epoch = 0
                for _ in range(rng.randint(1, 5)):
                    found = acquired(
                        wire.ask(member.fetch(max_wait_ms=30_000, max_records=30, share_acquire_mode=1), 2)
                    )
                    acks = [
                        (offset, offset, rng.choice((ACCEPT, REJECT)))
                        for first, last, _ in found
                        for offset in range(first, last + 1)
                    ]
                    settle(wire, member, *acks)
                    rejected.update(offset for offset, _, kind in acks if kind == REJECT)
                broker.kill()
            broker.start()
        assert len(rejected) > 200
        with connect(broker) as wire:
            wait_until(lambda: set(offsets(letters(wire, "dlq.killed", 1))) == rejected, "all dead letters")


@pytest.mark.slow
@pytest.mark.interop
def test_a_record_that_librdkafka_keeps_releasing_and_one_whose_locks_expire_arrive(tmp_path):
    overrides = CREATING | {"group.share.min.record.lock.duration.ms": "1000"}
    with BarnabasBroker(tmp_path, overrides=overrides) as broker, connect(broker) as wire:
        wire.ask(configure_request("held", delivery_count_limit=2, record_lock_duration_ms=1000), 1)
        holder = jobs(wire, "held", [b"slow"])
        assert [take(wire, holder), take(wire, holder)] == [[(0, 0, 1)], [(0, 0, 2)]]
        jobs(wire, "python", [b"ACCEPT", b"REJECT", b"RELEASE"])
        settings = {"bootstrap.servers": broker.bootstrap, "group.id": "python", "fetch.wait.max.ms": 50}
        with ShareConsumer(settings | {"share.acknowledgement.mode": "explicit"}) as consumer:
            consumer.subscribe(["python"])

            def work():
                for message in consumer.poll(0.1):
                    consumer.acknowledge(message, AcknowledgeType[message.value().decode()])
                return lag(wire, "python") == 0

            wait_until(work, "the last delivery")
        found = letters(wire, "dlq.python", 2) + letters(wire, "dlq.held", 1)
    assert [(one.value, one.headers[-2][1], one.headers[-1][1].decode()) for one in found] == [
        (b"REJECT", b"1", REJECTED),
        (b"RELEASE", b"5", EXHAUSTED),
        (b"slow", b"2", EXHAUSTED),
    ]


@pytest.mark.slow
@pytest.mark.java
def test_waiting_records_arrive_after_moving_the_directory_to_apache_kafka_and_back(tmp_path):
    options = {"data_dir": tmp_path / "data", "overrides": SMALL | {"log.retention.ms": "-1"}}
    with BarnabasBroker(tmp_path / "ours", **options) as ours, connect(ours) as wire:
        wire.make_topic("dlq.moving")  # not enabled yet
        member = jobs(wire, "moving", [b"0", b"1", b"2"], copies=False)
        take(wire, member)
        settle(wire, member, (0, 2, ACCEPT, REJECT, ACCEPT))
        wire.append("moving", batch([b"3"]))
    with ApacheKafka(tmp_path / "kafka", **options) as theirs, connect(theirs) as wire:
        wire.alter("dlq.moving", **ENABLED)
        wire.ask(dead_letter_request("moving", "dlq.moving", copies=True), 1)
        member.epoch = 0
        assert take(wire, member) == [(3, 3, 1)]
        assert offsets(letters(wire, "dlq.moving", 1)) == [1]
        wait_until(lambda: lag(wire, "moving") == 1, "the archiving")
        # Kafka keeps a record archiving for too short a time, so its coordinator is given that state.
        stored = wire.ask(state_request("Summary", "moving", member.topic_id), 1).results[0].partitions[0]
        epochs = {"state_epoch": stored.state_epoch, "leader_epoch": stored.leader_epoch}
        write = state_request("Write", "moving", member.topic_id, (3, 3, 3, 5), start_offset=3, **epochs)
        assert wire.ask(write, 1).results[0].partitions[0].error_code == 0
    with BarnabasBroker(tmp_path / "back", **options) as ours, connect(ours) as wire:
        last = letters(wire, "dlq.moving", 2)[1]
        assert (last.value, last.headers[-1][1].decode()) == (b"3", EXHAUSTED)


def test_a_queues_first_letter_does_not_sync_its_topic_id_on_the_event_loop(tmp_path, monkeypatch):
    on_loop, write = [], Log._write_topic_id
    monkeypatch.setattr(Log, "_write_topic_id", lambda log: (on_loop.append(log.topic), write(log)))
    settings = [f"{name}={value}" for name, value in CREATING.items()]
    with ThreadedBroker(tmp_path, *settings) as broker, connect(broker) as wire:
        member = jobs(wire, "first", [b"job"])
        take(wire, member)
        settle(wire, member, (0, 0, REJECT))
        assert offsets(letters(wire, "dlq.first", 1)) == [0]
        assert "dlq.first" not in on_loop
