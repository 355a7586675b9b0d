"""The faults that reach an application or change its input, request by request and with real consumers."""

import json
import sys
from contextlib import closing

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from barnabas.base.errors import ErrorCode as E
from barnabas.exploration.observing.history import History
from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.running.trial import Trial
from barnabas.testing import KafkaBroker, KafkaCluster
from barnabas.testing.events import Event
from barnabas.testing.recording import Recorder
from barnabas.testing.rules import FaultRule
from harness.batches import build_batch
from harness.waiting import wait_until
from harness.wire import ClosedError, Wire, produce_request
from tests.support.user_commands import run

BATCH = build_batch([b"x"])
PROTOCOLS = {"classic": {"heartbeat.interval.ms": 100}, "consumer": {"group.protocol": "consumer"}}


def consumer_of(kafka, protocol, events):
    config = {"group.id": "g", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer(kafka.confluent_config | config | {"fetch.wait.max.ms": 20} | PROTOCOLS[protocol])
    consumer.subscribe(["a"], on_assign=lambda *_: events.append("assigned"))
    return closing(consumer)


def poll_until(consumer, events, is_done):
    def step():
        if (record := consumer.poll(0.05)) and not record.error():
            events.append(record.offset())
        return is_done()

    wait_until(step, "the consumer's events")


def test_held_output_is_stored_afterwards_and_in_order(broker):
    rule = broker.faults.hold_output(600, topic="a")
    with Wire(broker.brokers[0].port) as held, Wire(broker.brokers[0].port) as other:
        held.send(produce_request("a", BATCH), 9)
        assert (other.produce("b", BATCH).error_code, held.is_readable(0.2)) == (0, False)
        assert (broker.records("a"), rule.hits) == ([], 1)
        broker.faults.advance_clock(600)
        assert held.receive().responses[0].partition_responses[0].base_offset == 0
        assert (held.produce("a", BATCH).base_offset, rule.hits) == (1, 1)


def test_a_hold_ends_with_its_rule(broker):
    with Wire(broker.brokers[0].port) as held, broker.faults.hold_output(600) as rule:
        held.send(produce_request("a", BATCH), 9)
        wait_until(lambda: rule.hits, "the hold")
        rule.remove()
        assert held.receive().responses[0].partition_responses[0].error_code == 0


def test_held_output_without_acks_outlasts_its_producer(broker):
    broker.faults.hold_output(0.2)
    with Wire(broker.brokers[0].port) as wire:
        wire.send(produce_request("a", BATCH, acks=0), 9, expect_response=False)
    assert len(broker.wait_for_records("a")) == 1


def test_requests_behind_a_held_one_do_not_overtake_it(broker):
    broker.faults.hold_output(0.2, after=1, times=1)
    with Wire(broker.brokers[0].port) as wire:
        for value in b"wxyz":
            wire.send(produce_request("a", build_batch([bytes([value])]), acks=0), 9, expect_response=False)
    assert [one.value for one in broker.wait_for_records("a", 4)] == [b"w", b"x", b"y", b"z"]


@pytest.mark.slow
def test_a_held_request_is_not_acknowledged_when_its_broker_stops(broker):
    rule = Trial("", broker, Fault.parse("hold_output:600"))._rule  # it outlasts a restart
    with Wire(broker.brokers[0].port) as held:
        held.send(produce_request("a", BATCH), 9)
        wait_until(lambda: rule.hits, "the hold")
        broker.restart()
        assert (held.receive_or_none(), broker.records("a")) == (None, [])


@pytest.mark.parametrize("error", [None, "UNKNOWN_SERVER_ERROR"])
def test_a_refusal_reaches_the_delivery_report(broker, error):
    broker.faults.refuse_output(error, topic="a", times=1)
    producer, errors = Producer(broker.confluent_config), []
    for topic in "baa":
        producer.produce(topic, "x", on_delivery=lambda error, _: errors.append(error and error.code()))
        producer.flush()
    assert errors == [None, E[error or "INVALID_RECORD"], None]


def test_a_record_is_delivered_alone_until_its_output_is_refused(broker):
    for key in "xyy":
        broker.produce("a", "order", key=key)
    rule, events, errors = broker.faults.refuse_alone("b", "a", 2), [], []
    producer = Producer(broker.confluent_config)
    with consumer_of(broker, "classic", events) as consumer:
        poll_until(consumer, events, lambda: 1 in events)
        assert consumer.poll(0.2) is None
        for key in "xyy":
            producer.produce("b", "invoice", key, on_delivery=lambda error, _: errors.append(bool(error)))
            producer.flush()
        poll_until(consumer, events, lambda: 2 in events)
    assert (events, errors, rule.hits) == (["assigned", 0, 1, 2], [False, True, False], 1)


def test_a_late_response_is_for_records_that_are_stored(broker):
    broker.faults.late_response(600, topic="b|a")
    with Wire(broker.brokers[0].port) as wire:
        wire.send(produce_request("a", BATCH), 9)
        assert (len(broker.wait_for_records("a")), wire.is_readable(0.2)) == (1, False)


def test_a_history_has_keys_and_hashes_but_no_values(broker, tmp_path):
    broker.produce("a", "before")
    trial = Trial("", broker, None, path := tmp_path / "history")
    for key in "ann", b"\xff", None:
        broker.produce("a", "secret", key=key)
    trial.finish()
    records = History.parse(path.read_text()).records.get("a", [])
    assert [(one.key[:1], one.offset) for one in records] == [("a", 1), ("#", 2), ("", 3)]
    assert len({one.value for one in records}) == 1
    assert "secret" not in path.read_text()


def test_the_records_of_a_lost_fetch_response_are_not_recorded_as_delivered(broker, tmp_path):
    broker.produce("a", "order")
    trial = Trial("", broker, Fault.parse("drop_response:Fetch"), path := tmp_path / "history")
    # librdkafka may fetch the record a third time, when it validates its position after the disconnect.
    with Wire(broker.brokers[0].port) as lost, pytest.raises(ClosedError):
        lost.fetch("a", 0)
    with Wire(broker.brokers[0].port) as retry:
        assert retry.fetch("a", 0).records
    assert (trial.finish(), len(History.parse(path.read_text()).of("delivered"))) == (True, 1)


def test_a_star_is_a_random_part_and_no_other_text(broker):
    name = "words-910acbc3-7139-4f61-a9df-7700b8080080"
    broker.faults.add_tombstones("words-*")
    for topic, values in {name: [None, b"x"], f"{name}-upper": [b"x"], "words-dead": [b"x"]}.items():
        broker.produce(topic, "x")
        assert [one.value for one in broker.records(topic)] == values


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"action": "rebalance"}, [True, False, False]),
        ({"action": "drop_request", "api": "OffsetCommit"}, [True, False, False]),
        ({"action": "take_partitions", "times": 9}, [True, True, False]),
    ],
)
def test_a_star_in_a_group_is_a_pattern_only_for_the_faults_of_exploration(fields, expected):
    rule = FaultRule(group="g-*", **fields)
    assert [rule.fires("", (), [group]) for group in ("g-*", "g-12ab34cd", "g-other")] == expected


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_member_whose_partitions_are_taken_reads_its_records_again(broker, protocol):
    broker.produce("a", "x", "y")
    rule, events = broker.faults.take_partitions(group="g"), []
    with consumer_of(broker, protocol, events) as consumer:
        poll_until(consumer, events, lambda: 1 in events)
        with pytest.raises(KafkaException, match=r"ILLEGAL_GENERATION|UNKNOWN_MEMBER_ID"):
            consumer.commit(asynchronous=False)
        assert broker.committed_offsets("g") == {}
        poll_until(consumer, events, lambda: events.count(1) == 2)
        consumer.commit(asynchronous=False)
    assert (events, rule.hits) == (["assigned", 0, 1] * 2, 1)
    assert broker.committed_offsets("g") == {"a": {0: 2}}


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_group_is_rebalanced_in_the_middle_of_one_batch(broker, protocol):
    broker.produce("a", "x", "y", "z")
    rule, events = broker.faults.rebalance_mid_batch("a", 2), []
    with consumer_of(broker, protocol, events) as consumer:
        poll_until(consumer, events, lambda: 2 in events)
    before = events[1 : events.index("assigned", 1)]  # the revocation may overtake what it has fetched
    assert (before, events[-4:], rule.hits) == ([0, 1][: len(before)], ["assigned", 0, 1, 2], 1)


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("writer", ["helper", "client"])
@pytest.mark.parametrize(
    ("method", "committed", "everything"),
    [
        ("add_gaps", {3: b"x", 7: b"y"}, [b"x", b"y"]),
        ("add_aborted", {2: b"x", 5: b"y"}, [b"x", b"x", b"y", b"y", b"y"]),
        ("add_tombstones", {0: None, 1: b"x", 2: None, 3: b"y"}, None),
        ("add_poison", {0: b"\xff\xfe\x00 poison", 1: b"x", 2: b"\xff\xfe\x00 poison", 3: b"y"}, None),
    ],
)
def test_odd_input_goes_before_a_batch_and_into_its_middle(broker, writer, method, committed, everything):
    rule = getattr(broker.faults, method)("a", times=1)
    if writer == "helper":
        broker.produce("a", "x", "y", key="k")
        broker.produce("a", "z", key="k")
    else:
        settings = {"enable.idempotence": True, "compression.type": "gzip", "linger.ms": 60_000}
        producer = Producer(broker.confluent_config | settings)
        producer.list_topics("a")
        for values in "xy", "z":
            for value in values:
                producer.produce("a", value, "k")
            assert producer.flush(60) == 0
    *records, last = broker.records("a")
    assert ({one.offset: one.value for one in records}, last.value, rule.hits) == (committed, b"z", 1)
    uncommitted = broker.records("a", read_committed=False)[:-1]
    assert [(one.key, one.value) for one in uncommitted] == [
        (b"k", one) for one in everything or committed.values()
    ]


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("writer", ["helper", "client"])
@pytest.mark.parametrize(("method", "last", "end"), [("add_gaps", 7, 11), ("add_aborted", 5, 8)])
def test_a_topic_with_gaps_or_aborted_records_ends_with_a_marker(broker, writer, method, last, end):
    getattr(broker.faults, method)("a")
    if writer == "helper":
        broker.produce("a", "x", "y")
    else:
        producer = Producer(broker.confluent_config | {"linger.ms": 60_000})
        producer.list_topics("a")
        for value in "xy":
            producer.produce("a", value)
        assert producer.flush(60) == 0
    with closing(Consumer(broker.confluent_config | {"group.id": "g"})) as consumer:
        assert consumer.get_watermark_offsets(TopicPartition("a", 0), 60) == (0, end)
    assert broker.records("a")[-1].offset == last


def test_poison_for_a_value_with_a_schema_id_has_an_unknown_id(broker):
    broker.faults.add_poison("a")
    broker.produce("a", b"\0\0\0\0\1data")
    assert broker.records("a")[0].value == b"\0\x7f\xff\xff\xffdata"


def test_a_corrupt_batch_is_still_refused(broker):
    broker.faults.add_tombstones("a")
    with Wire(broker.brokers[0].port) as wire:
        assert wire.produce("a", build_batch([b"x", b"y"])[:-2] + b"zz").error_code == E.CORRUPT_MESSAGE
    assert broker.records("a") == []


def test_a_producer_that_may_not_write_stores_nothing():
    users = {"reader": {"password": "secret", "acls": [{"topic": "a", "operations": ["read"]}]}}
    with KafkaBroker(topics=["a"], users=users) as kafka:
        rule, producer = kafka.faults.add_tombstones("a"), Producer(kafka.login("reader").confluent_config)
        producer.produce("a", "x")
        assert (producer.flush(60), rule.hits, kafka.records("a")) == (0, 1, [])


@pytest.mark.parametrize("brokers", [1, pytest.param(2, marks=pytest.mark.slow)])
def test_a_topic_gets_more_partitions_however_it_is_created(brokers):
    with (KafkaBroker if brokers == 1 else lambda **given: KafkaCluster(2, **given))(
        topics=["t-000001"]
    ) as kafka:
        kafka.faults.add_partitions("t-*")
        kafka.create_topic("t-000002", 2)
        for topic, count in {"t-000001": 3, "t-000002": 4, "t-000003": 3, "other": 1}.items():
            kafka.produce(topic, *"abcdef")
            assert len({one.partition for one in kafka.records(topic)}) == count


def test_an_invalid_rule_fails_at_once(broker):
    for call, message in [
        (lambda faults: faults.hold_output(-1), "seconds must be"),
        (lambda faults: faults.hold_output(group="g"), "takes no group"),
        (lambda faults: faults.rebalance_mid_batch("a", -1), "records must be"),
        (lambda faults: faults.refuse_alone("a", ""), "needs an input"),
        (lambda faults: faults.add_gaps(""), "needs a topic"),
        (lambda faults: faults.add_partitions("a", 0), "count must be"),
        (lambda faults: faults.disk_full(count=1), "takes no count"),
    ]:
        with pytest.raises(ValueError, match=message):
            call(broker.faults)


@pytest.mark.extended
def test_the_command_line_adds_the_rules(broker):
    directory = ["--data-dir", str(broker.brokers[0].data_dir)]
    for command in "hold-output --topic a", "rebalance-mid-batch a --records 3", "add-gaps b --times 1":
        assert run(sys.executable, "-m", "barnabas", "faults", *command.split(), *directory).returncode == 0
    for text in (
        "hold_output seconds=2 topic=a:",
        "rebalance_mid_batch topic=a count=3:",
        "add_gaps topic=b times=1:",
    ):
        assert text in broker.report()


@pytest.mark.extended
def test_the_command_line_adds_partitions_now_and_later(broker):
    command = [sys.executable, "-m", "barnabas", "faults", "add-partitions", "-b", broker.bootstrap_servers]
    done = [run(*command, *given.split()) for given in ("a", "later --count 1", "b --count 0")]
    assert [one.returncode for one in done] == [0, 0, 1], done
    for topic, count in {"a": 3, "later": 2, "b": 1}.items():
        broker.produce(topic, *"abcdef")
        assert len({one.partition for one in broker.records(topic)}) == count


@pytest.mark.extended
def test_the_history_and_a_filtered_fault_continue_through_a_kill(broker, tmp_path):
    trial, codes = Trial("", broker, Fault.parse("refuse_output,topic=a,after=1"), tmp_path / "history"), []
    for topic in "baaa":
        with Wire(broker.brokers[0].port) as wire:
            codes.append(wire.produce(topic, BATCH).error_code)
        broker.kill()
        broker.restart()
    assert (codes, trial.finish()) == ([0, 0, E.INVALID_RECORD, 0], True)
    broker.produce("b", "after the end")
    history = History.parse((tmp_path / "history").read_text())
    assert (history.end.visible, len(history.of("refused")), history.of("seeded")) == (
        {"a": 2, "b": 1},
        1,
        [],
    )


@pytest.mark.extended
def test_a_history_with_long_names_ends_at_its_size_limit(tmp_path):
    with closing(Recorder(str(path := tmp_path / "history"), 0)) as recorder:
        for _ in range(2000):
            recorder.write(Event(kind="request", client="c" * 32_000))
    last = json.loads(path.read_bytes().splitlines()[-1])
    assert (path.stat().st_size // 2**20, last["kind"]) == (32, "truncated")
