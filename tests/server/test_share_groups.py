"""Share groups together with restarts, storage, security, metrics and the commands."""

import json
import os
import re
import time
from contextlib import closing

import pytest
from click.testing import CliRunner

from barnabas.base.errors import ErrorCode
from barnabas.cli.root import root
from barnabas.net.local_client import ask, socket_path
from barnabas.operations.web.metrics.shares import share_families
from barnabas.protocol import messages as m
from barnabas.protocol.record_batch import crc_matches, iter_batches
from harness import security
from harness.batches import current_batch
from harness.broker import NO_SYNC, BarnabasBroker
from harness.kafka import ApacheKafka
from harness.share import (
    ACCEPT,
    RELEASE,
    ShareRequests,
    acquired,
    configure_request,
    offsets_request,
    reset_request,
)
from harness.tiered import EARLIEST, EARLIEST_LOCAL, TIERED, TieredWire, tiered_broker
from harness.waiting import wait_until
from tests.scenarios.share.suite import prepare
from tests.support.recording_client import UNKNOWN_ID, RecordingClient

STATE = "__share_group_state"
SMALL = {"offsets.topic.num.partitions": "1", "share.coordinator.state.topic.num.partitions": "1"}


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    directory = tmp_path_factory.mktemp("share")
    with BarnabasBroker(
        directory, overrides=SMALL | {"request.log.file": str(directory / "requests")}
    ) as running:
        yield running
    assert "Traceback" not in running.log_path.read_text()


@pytest.fixture(scope="module", params=["barnabas", pytest.param("kafka", marks=pytest.mark.slow)])
def either(request, tmp_path_factory):
    if request.param == "barnabas":
        yield request.getfixturevalue("broker")
        return
    with ApacheKafka(tmp_path_factory.mktemp("kafka"), overrides=SMALL) as running:
        with closing(RecordingClient(running.port)) as asker:
            prepare(asker)
        yield running


def connect(broker):
    return TieredWire(broker.port, timeout_s=60)


def queue(wire, name, batches=1, **configs):
    """Create a topic with batches of ten records, and a group of the same name at offset 0."""
    topic_id = wire.make_topic(name, **configs)
    for _ in range(batches):
        wire.append(name, current_batch(10, 300))
    wire.ask(m.FindCoordinatorRequest(coordinator_keys=[name]), 4)
    assert wire.ask(reset_request(name, {name: {0: 0}}), 0).responses[0].partitions[0].error_code == 0
    return ShareRequests(name, "worker", topic_id)


def take(wire, member, **fields):
    return acquired(wire.ask(member.fetch(max_wait_ms=30_000, **fields), 2))


def partition(wire, request):
    return wire.ask(request, 2).responses[0].partitions[0]


def drain(wire, member, total):
    offsets, acks = [], []
    while len(offsets) < total:
        found = partition(wire, member.fetch(*acks, max_wait_ms=30_000, max_records=20))
        assert (found.error_code, found.acknowledge_error_code) == (0, 0)
        acks = [(one.first_offset, one.last_offset, ACCEPT) for one in found.acquired_records]
        for position, head in iter_batches(found.records):
            assert crc_matches(found.records, position, head)
            offsets += range(head.base_offset, head.next_offset)
    assert offsets == list(range(total))


def evict(broker, topic):
    for path in broker.data_dir.glob(f"{topic}-*/*.log") if hasattr(os, "posix_fadvise") else ():
        with path.open("rb") as file:
            os.fsync(file)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def cli(broker, line, code=0):
    result = CliRunner().invoke(root, [*line.split(), "-b", broker.bootstrap], catch_exceptions=False)
    assert result.exit_code == code, result.output
    return result.stderr if code else result.stdout


@pytest.mark.extended
def test_share_state_and_members_survive_pruning_of_the_state_topic_and_a_kill(tmp_path):
    quick = dict.fromkeys(
        (
            "share.coordinator.state.topic.prune.interval.ms",
            "share.coordinator.cold.partition.snapshot.interval.ms",
        ),
        "50",
    )
    with BarnabasBroker(tmp_path, overrides=SMALL | quick) as broker:
        with connect(broker) as wire:
            idle, busy, gone = (queue(wire, name) for name in ("idle", "busy", "gone"))
            epoch = wire.ask(busy.heartbeat(0, ["busy"]), 1).member_epoch
            take(wire, busy)
            for ack in ((0, 1, ACCEPT), (4, 5, RELEASE), (8, 9, ACCEPT)):
                assert partition(wire, busy.acknowledge(ack)).error_code == 0
            wire.delete_topic(gone.group)
            wait_until(
                lambda: -wire.lookup(STATE, EARLIEST).offset + wire.end_offset(STATE) == 2, "two snapshots"
            )
            wire.ask(reset_request("late", {"idle": {0: -1}}), 0)
            late = ShareRequests("late", "worker", idle.topic_id)
            wire.ask(late.fetch(), 2)
            wait_until(
                lambda: wire.ask(offsets_request("late"), 1).groups[0].topics[0].partitions[0].lag == 0,
                "latest",
            )
            wire.append("idle", current_batch(1, 1))
            broker.kill()
        broker.port = 0
        broker.start()
        with connect(broker) as wire:
            assert take(wire, busy, epoch=0) == [(2, 3, 1), (4, 5, 2), (6, 7, 1)]
            assert take(wire, idle) == [(0, 10, 1)]
            assert take(wire, late, epoch=0) == [(10, 10, 1)]
            wait_until(lambda: wire.ask(busy.heartbeat(epoch), 1).member_epoch == epoch, "the same member")


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("chosen", range(3))
def test_resetting_one_partition_of_a_new_share_group_to_0_makes_the_others_start_at_0(either, chosen):
    name = f"partial-{chosen}"
    with connect(either) as wire:
        member = ShareRequests(name, "worker", wire.make_topic(name, 3))
        for number in range(3):
            wait_until(lambda n=number: not wire.produce(name, current_batch(5, 9), n).error_code, "a leader")
        wire.ask(m.FindCoordinatorRequest(coordinator_keys=[name]), 4)
        assert wire.ask(reset_request(name, {name: {chosen: 0}}), 0).error_code == 0

        def is_assigned():
            assignment = wire.ask(member.heartbeat(0, [name]), 1).assignment
            return assignment and sum(len(one.partitions) for one in assignment.topic_partitions) == 3

        wait_until(is_assigned, "three partitions")
        (topic,) = wire.ask(offsets_request(name), 1).groups[0].topics
        assert [one.start_offset for one in topic.partitions] == [0, 0, 0]
        jobs = []
        while len(jobs) < 3:
            jobs += take(wire, member, partitions=range(3))
        assert jobs == [(0, 4, 1)] * 3


def assert_error_waits(wire, member, code, **fields):
    """Assert that, after its first occurrence, the error is returned only when the fetch's wait is over."""

    def errors():
        response = wire.ask(member.fetch(max_wait_ms=100, **fields), 2)
        return [one.error_code for one in response.responses[0].partitions if one.error_code]

    wait_until(lambda: errors() == [code], "the error")
    began = time.monotonic()
    assert [errors(), errors()] == [[code]] * 2
    assert time.monotonic() - began >= 0.19


def test_a_by_duration_group_on_an_empty_topic_gets_a_delayed_error_until_records_arrive(either):
    with connect(either) as wire:
        member = ShareRequests("recent", "worker", wire.make_topic("recent"))
        wire.ask(configure_request("recent", auto_offset_reset="by_duration:PT1H"), 1)
        wire.ask(m.FindCoordinatorRequest(coordinator_keys=["recent"]), 4)
        wire.ask(reset_request("recent", {"recent": {0: -1}}), 0)
        assert_error_waits(wire, member, ErrorCode.OFFSET_NOT_AVAILABLE)
        wire.append("recent", current_batch(2, 9))
        assert take(wire, member) == [(0, 1, 1)]


def test_persistent_errors_are_delayed_but_do_not_delay_records_or_acknowledgements(broker):
    with connect(broker) as wire:
        unknown = ShareRequests("g", "a", UNKNOWN_ID)
        assert partition(wire, unknown.fetch(max_wait_ms=100_000)).error_code == ErrorCode.UNKNOWN_TOPIC_ID
        assert_error_waits(wire, unknown, ErrorCode.UNKNOWN_TOPIC_ID)
        with_ack = unknown.fetch((0, 0, ACCEPT), max_wait_ms=100_000)
        assert partition(wire, with_ack).acknowledge_error_code == ErrorCode.UNKNOWN_TOPIC_ID

        member = ShareRequests("half", "worker", wire.make_topic("half", 2))
        assert_error_waits(wire, member, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, partitions=[2])
        wire.ask(m.FindCoordinatorRequest(coordinator_keys=["half"]), 4)
        wire.ask(reset_request("half", {"half": {0: 0}}), 0)  # partition 1 has no state
        member.epoch = 0
        assert_error_waits(wire, member, ErrorCode.UNKNOWN_SERVER_ERROR, partitions=[0, 1])
        wire.send(member.fetch(max_wait_ms=100_000), 2)
        with connect(broker) as producer:
            producer.append("half", current_batch(2, 9))
        assert acquired(wire.receive()) == [(0, 1, 1)]


def test_an_acknowledgement_that_cannot_be_stored_changes_nothing(broker):
    with connect(broker) as wire:
        member = queue(wire, "unstored")
        take(wire, member)
        cli(broker, f"configs alter topics {STATE} --set max.message.bytes=1")
        failed = partition(wire, member.acknowledge((0, 9, ACCEPT)))
        cli(broker, f"configs alter topics {STATE} --set max.message.bytes=1000000")
        assert failed.error_code == ErrorCode.UNKNOWN_SERVER_ERROR
        assert partition(wire, member.acknowledge((0, 9, RELEASE))).error_code == 0
        assert take(wire, member) == [(0, 9, 2)]


@pytest.mark.extended
@pytest.mark.parametrize("overrides", [NO_SYNC, {"fetch.verify.crc": "true"}])
def test_a_share_consumer_receives_all_records_of_segments_outside_the_page_cache(tmp_path, overrides):
    with BarnabasBroker(tmp_path, overrides=SMALL | overrides) as broker, connect(broker) as wire:
        member = queue(wire, "cold", 30)
        evict(broker, "cold")
        drain(wire, member, 300)


@pytest.mark.extended
@pytest.mark.parametrize("overrides", [{}, {"fetch.verify.crc": "true"}])
def test_one_response_has_the_records_of_many_partitions_outside_the_page_cache(tmp_path, overrides):
    with BarnabasBroker(tmp_path, overrides=SMALL | overrides) as broker, connect(broker) as wire:
        member, numbers = ShareRequests("cold", "worker", wire.make_topic("cold", 20)), range(20)
        wire.ask(m.FindCoordinatorRequest(coordinator_keys=["cold"]), 4)
        wire.ask(reset_request("cold", {"cold": dict.fromkeys(numbers, 0)}), 0)
        assert not acquired(wire.ask(member.fetch(partitions=numbers, max_wait_ms=1000), 2))  # loads them
        for number in numbers:
            assert not wire.produce("cold", current_batch(10, 300), number).error_code
        evict(broker, "cold")
        assert take(wire, member, partitions=numbers) == [(0, 9, 1)] * 20


@pytest.mark.extended
def test_f48_a_share_consumer_gets_an_error_for_bytes_that_changed_between_two_runs(tmp_path):
    with BarnabasBroker(tmp_path, overrides=SMALL) as broker:
        with connect(broker) as wire:
            member = queue(wire, "flipped", 30)
        broker.stop()
        path = min(broker.data_dir.glob("flipped-0/*.log"))
        content = bytearray(path.read_bytes())
        content[80:84] = b"????"  # in the first batch's records, and too much for a repair
        path.write_bytes(content)
        broker.start()
        with connect(broker) as wire:

            def first_result():
                member.epoch = 0  # a new session
                found = partition(wire, member.fetch())
                assert not found.acquired_records
                return found.error_code == ErrorCode.CORRUPT_MESSAGE

            wait_until(first_result, "the error")


def test_a_share_session_keeps_at_most_1000_unknown_partitions_and_a_huge_offset_query_is_refused(broker):
    with connect(broker) as wire:
        member = queue(wire, "bounded")
        requests = member.fetch(partitions=range(1, 5001)), member.fetch(partitions=[])
        assert [len(wire.ask(one, 2).responses[0].partitions) for one in requests] == [5000, 1000]
        refused = wire.ask(offsets_request("g" * 30_000, {"bounded": list(range(1000))}), 1)
        assert refused.groups[0].error_code == ErrorCode.INVALID_REQUEST


@pytest.mark.extended
def test_a_share_consumer_receives_records_from_remote_storage(tmp_path):
    with tiered_broker(tmp_path, overrides=SMALL) as broker, connect(broker) as wire:
        member = queue(wire, "tiered", 10, **TIERED)
        wait_until(lambda: wire.lookup("tiered", EARLIEST_LOCAL).offset >= 60, "local deletion")
        drain(wire, member, 100)


@pytest.mark.extended
def test_quotas_throttle_share_fetches_and_new_acls_apply_to_an_open_share_session(tmp_path):
    overrides = (
        SMALL | security.AUTHORIZER | {"super.users": "User:admin", "allow.everyone.if.no.acl.found": "true"}
    )
    with BarnabasBroker(tmp_path, overrides=overrides) as broker, connect(broker) as wire:
        member = queue(wire, "secret", 2)
        take(wire, member, max_records=1)
        with TieredWire(broker.port, client_id="slow") as slow:
            security.set_quota(wire, {"client-id": "slow"}, consumer_byte_rate=10)
            response = slow.ask(queue(wire, "limited").fetch(max_wait_ms=30_000), 2)
            assert acquired(response) == [(0, 9, 1)]
            assert response.throttle_time_ms > 0
        security.add_acls(wire, "ANONYMOUS deny read topic secret")
        denied = partition(wire, member.fetch(partitions=[]))
        assert (denied.error_code, denied.acquired_records) == (ErrorCode.TOPIC_AUTHORIZATION_FAILED, [])
        assert partition(wire, member.acknowledge((0, 9, ACCEPT))).error_code == denied.error_code
        assert partition(wire, member.fetch((0, 9, ACCEPT))).acknowledge_error_code == denied.error_code
        assert wire.ask(member.heartbeat(0, ["secret"]), 1).error_code == denied.error_code
        assert wire.ask(offsets_request("secret"), 1).groups[0].topics == []
        security.add_acls(wire, "ANONYMOUS deny read group secret")
        for request in (
            member.fetch(),
            member.acknowledge(),
            member.heartbeat(0, ["limited"]),
            reset_request("secret", {}),
        ):
            assert (
                wire.ask(request, request.valid_versions[-1]).error_code
                == ErrorCode.GROUP_AUTHORIZATION_FAILED
            )
        assert wire.ask(member.fetch(group_id=None), 2).error_code == ErrorCode.INVALID_REQUEST


@pytest.mark.extended
@pytest.mark.parametrize("make", [BarnabasBroker, pytest.param(ApacheKafka, marks=pytest.mark.slow)])
def test_share_fetch_is_refused_above_the_session_limit_and_at_share_version_0(tmp_path, make):
    limits = {"group.share.max.share.sessions": "1", "group.share.max.size": "1"}
    with make(tmp_path, overrides=limits) as broker, connect(broker) as wire:
        first, second = ShareRequests("g", "a"), ShareRequests("g", "b")
        requests = first.fetch(), second.fetch(max_wait_ms=10), first.fetch(epoch=-1), second.fetch(epoch=0)
        assert [wire.ask(one, 2).error_code for one in requests] == [
            0,
            ErrorCode.SHARE_SESSION_LIMIT_REACHED,
            0,
            0,
        ]
        for level, kind, code in ((0, 2, ErrorCode.UNSUPPORTED_VERSION), (1, 1, 0)):
            update = m.UpdateFeaturesRequestFeatureUpdateKey(
                feature="share.version", max_version_level=level, upgrade_type=kind
            )
            assert wire.ask(m.UpdateFeaturesRequest(feature_updates=[update]), 2).error_code == 0
            wait_until(
                lambda code=code: wire.ask(second.fetch(epoch=0), 2).error_code == code, "the new level"
            )


def test_explain_metrics_and_describe_show_records_in_flight(broker):
    with connect(broker) as wire:
        member = queue(wire, "shown")
        assert "no record is held" in cli(broker, "explain share shown shown 0")
        wire.ask(member.heartbeat(0, ["shown"]), 1)
        take(wire, member)
        partition(wire, member.acknowledge((0, 1, ACCEPT), (5, 5, ACCEPT), (6, 9, RELEASE)))
        assert re.search(
            r"\n2-4 +acquired +1 of 5 +worker +\d.* s\)\n$", cli(broker, "explain share shown shown 0 3")
        )
        assert "is finished" in cli(broker, "explain share shown shown 0 1")
        assert "not been delivered" in cli(broker, "explain share shown shown 0 10")
        assert "no partition shown-1" in cli(broker, "explain share shown shown 1", 2)
        ranges = json.loads(cli(broker, "explain share shown shown 0 -o json"))["ranges"]
        assert [one["state"] for one in ranges] == ["acquired", "acknowledged", "available"]
        lag, *_ = share_families(ask(socket_path(str(broker.data_dir)), "statistics", {})["shares"])
        assert [one.value for one in lag.samples if one.labels["group"] == "shown"] == [7]
        (group,) = json.loads(cli(broker, "groups describe shown -o json"))
        assert (group["type"], group["partitions"][0]["lag"]) == ("share", 7)
        assert group["members"][0]["partitions"] == ["shown-0"]
        assert "has members" in cli(
            broker, "groups reset-offsets shown --all-topics --to-latest --execute", 1
        )


@pytest.mark.extended
def test_the_commands_consume_and_manage_a_share_group(broker):
    def consume(options):
        return cli(broker, f"consume jobs --share-group crew -q {options}").split()

    with connect(broker) as wire:
        wire.make_topic("jobs", 2)
        wire.produce_values("jobs", [b"a", b"b", b"c", b"d"])
    cli(broker, "groups reset-offsets crew --share --topic jobs --to-earliest --execute")
    assert consume("-n 2 --ack release") == ["a", "b"]
    assert consume("-n 1 --ack reject") == ["a"]
    assert consume("-n 3") == ["b", "c", "d"]
    assert consume("--idle-exit 0") == []
    assert re.search(r"Start +End +Lag +Behind\njobs +0 +1 +4 +0 +0s\n", cli(broker, "groups describe crew"))
    cli(broker, "groups reset-offsets crew --topic jobs:0 --to-offset 2 --execute")
    assert consume("-n 2") == ["c", "d"]
    for line, text in (
        ("consume jobs --share-group crew --from-beginning", "reset-offsets --share"),
        ("consume jobs --share-group crew --exit-at-end", "--idle-exit"),
        ("consume jobs --ack reject", "requires --share-group"),
        ("groups delete-offsets crew --topic jobs:0", "whole topics"),
    ):
        assert text in cli(broker, line, 2)
    assert "jobs-1" in cli(broker, "groups delete-offsets crew --topic jobs")
    assert "crew" in cli(broker, "groups list --type share")
    cli(broker, "groups delete crew")
    assert "crew" not in cli(broker, "groups list")


def test_a_member_loses_a_deleted_topic_with_its_next_heartbeat(either):
    def beat(**fields):
        response = wire.ask(member.heartbeat(epochs[-1], **fields), 1)
        assert response.error_code in (0, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, ErrorCode.NOT_COORDINATOR)
        epochs.append(response.member_epoch)
        return response.assignment and {one.topic_id for one in response.assignment.topic_partitions}

    with connect(either) as wire:
        member, epochs = ShareRequests("shrinking", "A" * 22), [0]
        kept, deleted = wire.make_topic("kept"), wire.make_topic("deleted")
        wire.ask(m.FindCoordinatorRequest(coordinator_keys=["shrinking"]), 4)
        wait_until(lambda: beat(topics=["kept", "deleted"]) == {kept, deleted}, "both topics")
        assert (
            wire.ask(configure_request("shrinking", assignment_interval_ms=15_000), 1).responses[0].error_code
            == 0
        )
        wire.delete_topic("deleted")
        assert wait_until(beat, "an assignment", 10) == {kept}
        assert epochs[-1] == epochs[-2], "no new target assignment is needed"
        assert beat() is None


@pytest.mark.extended
def test_share_state_that_exceeds_the_state_topics_batch_size_is_stored_and_survives_a_restart(tmp_path):
    overrides = SMALL | {"share.coordinator.snapshot.update.records.per.snapshot": "2"}
    with BarnabasBroker(tmp_path, overrides=overrides) as broker:
        with connect(broker) as wire:
            member = ShareRequests("many", "worker", wire.make_topic("many"))
            wire.append("many", current_batch(400, 10))
            wire.ask(m.FindCoordinatorRequest(coordinator_keys=["many"]), 4)
            wire.ask(reset_request("many", {"many": {0: 0}}), 0)
            wire.alter(STATE, max_message_bytes="1000")
            assert acquired(wire.ask(member.fetch(max_wait_ms=30_000), 2)) == [(0, 399, 1)]
            for first in range(1, 400, 100):  # one of these updates is too large, let alone a snapshot
                accepted = [(offset, offset, ACCEPT) for offset in range(first, first + 100, 2)]
                assert wire.ask(member.acknowledge(*accepted), 2).responses[0].partitions[0].error_code == 0
        broker.restart()
        with connect(broker) as wire:
            member, found = ShareRequests("many", "next", member.topic_id), []
            while len(found) < 200:
                found += wait_until(lambda: acquired(wire.ask(member.fetch(max_wait_ms=500), 2)), "records")
    assert sorted(one[:2] for one in found) == [(offset, offset) for offset in range(0, 400, 2)]
