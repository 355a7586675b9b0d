"""What repeated requests can make the broker keep. The limits are lowered to keep the tests quick."""

import gc
import sys
import threading
import tracemalloc
import weakref
from contextlib import suppress

import pytest

from barnabas.base import limits
from barnabas.base.errors import ErrorCode
from barnabas.handlers.api import api_00_produce
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.compression import Codec
from barnabas.protocol.records import encode_record
from barnabas.security.sasl.client import Credentials
from harness.large_requests import array_paths, batch_of, filled
from harness.security import IdentityProvider, sasl_listener, set_quota
from harness.share import RENEW, ShareRequests, reset_request
from harness.waiting import wait_until
from harness.wire import Wire, fetch_request, frame_of, produce_request
from tests.security.secured import Secured
from tests.support.recording_client import UNKNOWN_ID

FULL = ErrorCode.POLICY_VIOLATION
NO_SESSION = ErrorCode.FETCH_SESSION_ID_NOT_FOUND
ONE_SHARD = {"transaction.state.log.num.partitions": "1", "share.coordinator.state.topic.num.partitions": "1"}
NO_LOGIN_DEADLINE = {"sasl.authentication.timeout.ms": "3600000"}
"""Otherwise the deadline would close a connection that the limit under test had left open."""


def request_of(key, version, *counts, text=lambda _: "a", **values):
    path = next((one for one in array_paths(key, version) if len(one) == len(counts)), ())
    return filled(key, version, path, list(counts), text, values)


def fetch(wire, *counts, **values):
    return wire.ask(request_of(ApiKey.FETCH, 12, *counts, **{"session_epoch": 0} | values), 12)


def await_disconnects(secured):
    connections = secured.running.broker._listeners["SASL_PLAINTEXT"].traffic.connections
    wait_until(lambda: not connections, "the disconnects")
    secured.skip(0)


@pytest.fixture
def slow_validation(secured, monkeypatch):
    """Two events: a compressed batch has reached a worker thread, and it may continue."""
    started, go_on = threading.Event(), threading.Event()
    validate = api_00_produce.validate_produced_records

    def blocked(records, *args, quickly=False, **options):
        if quickly:
            raise api_00_produce.SlowValidationError
        started.set()
        go_on.wait(60)
        return validate(records, *args, **options)

    monkeypatch.setattr(api_00_produce, "validate_produced_records", blocked)
    yield started, go_on
    go_on.set()


def test_unauthenticated_connections_over_their_memory_limit_evict_no_logged_in_one(tmp_path, monkeypatch):
    monkeypatch.setattr("barnabas.net.reactor.LOGIN_MEMORY_BYTES_MAX", 10_000_000)
    with Secured(tmp_path, NO_LOGIN_DEADLINE) as secured:
        secured.admin.make_topic("a")
        parked, request = secured.connect("admin"), request_of(ApiKey.FETCH, 12, 1, 200, partition=0)
        request.max_wait_ms, request.min_bytes = 100_000, 1
        request.topics[0].partitions[-1].partition_max_bytes = 1000
        parked.send(request, 12)
        strangers = [secured.connect() for _ in range(10)]
        for wire in strangers:
            with suppress(ConnectionError):
                wire.sock.sendall((500_000).to_bytes(4) + bytes(499_999))
        wait_until(lambda: sum(wire.is_readable(0) for wire in strangers) >= 7, "evictions")
        secured.connect("admin").produce_values("a", [b"first"])
        assert parked.receive().responses[0].partitions[0].records


def test_the_number_of_requests_before_a_login_is_limited(tmp_path):
    with Secured(tmp_path, NO_LOGIN_DEADLINE) as secured:
        wire = secured.connect()
        for _ in range(limits.LOGIN_REQUESTS_MAX):
            assert wire.ask(m.ApiVersionsRequest(), 0).error_code == 0
        wire.send(m.ApiVersionsRequest(), 0)
        assert wire.hung_up()


def test_parked_fetches_count_towards_the_connection_memory_limit(tmp_path):
    small = {"connections.max.memory.bytes": "2000000", "socket.request.max.bytes": "1000000"}
    with Secured(tmp_path, small) as secured:
        secured.admin.make_topic("a")
        request = request_of(ApiKey.FETCH, 12, 1, 500, partition=0, max_wait_ms=10**9, min_bytes=1)
        wires = [secured.connect("admin") for _ in range(10)]
        for wire in wires:
            wire.send(request, 12)
        wait_until(lambda: sum(wire.is_readable(0) for wire in wires) >= 7, "evictions")
        assert secured.admin.ask(fetch_request("a", 0), 12).error_code == 0


def test_evicting_a_connection_frees_its_requests_that_wait_for_a_worker_thread(tmp_path, monkeypatch):
    started, frames, go_on = [], [], threading.Event()
    validate = api_00_produce.validate_produced_records

    def blocked(records, *args, quickly=False, **options):
        if quickly:
            frames.append(weakref.ref(records))
            raise api_00_produce.SlowValidationError
        started.append(None)
        go_on.wait(60)
        return validate(records, *args, **options)

    monkeypatch.setattr(api_00_produce, "validate_produced_records", blocked)
    small = {"connections.max.memory.bytes": "2000000", "socket.request.max.bytes": "1000000"}
    request = produce_request("a", batch_of(encode_record(0, 0, None, bytes(300_000)), 1, Codec.NONE), acks=0)
    with Secured(tmp_path, small) as secured:
        secured.callback(go_on.set)
        secured.admin.make_topic("a")
        for count in range(1, 21):
            with secured.connect("admin") as wire:
                wire.sock.sendall(frame_of(request, 9))
                wait_until(lambda count=count: len(frames) == count, "the request")
        assert sum(one() is not None for one in frames) <= 2 + 7
        go_on.set()
        memory = secured.running.broker._reactor.memory
        wait_until(lambda: memory.held_bytes == 0, "the remaining requests")
        assert 1 <= secured.admin.end_offset("a") <= 7
        assert len(started) <= 2 + 7


def test_a_closed_connections_memory_is_counted_until_its_work_on_a_worker_thread_ends(
    secured, slow_validation
):
    started, go_on = slow_validation
    with secured.connect("admin") as wire:
        wire.send(produce_request("a", batch_of(encode_record(0, 0, None, b"v"), 1, Codec.GZIP)), 9)
        assert started.wait(60)
        wire.reset()
    await_disconnects(secured)
    memory = secured.running.broker._reactor.memory
    assert memory.held_bytes >= 64 * 1024
    go_on.set()
    wait_until(lambda: memory.held_bytes == 0, "the end of the request")


def test_a_fetch_session_with_too_many_unreadable_partitions_is_not_created_or_is_dropped(secured):
    wire, most = secured.connect("bob"), limits.FAILED_SESSION_PARTITIONS_MAX
    assert fetch(wire, 1, most + 1).session_id == 0
    assert fetch(wire, 2, 1, text=lambda n: str(n) * 20_000).session_id == 0
    session_id = fetch(wire, 1, most).session_id
    assert fetch(wire, session_id=session_id, session_epoch=1).error_code == 0
    assert fetch(wire, 1, most + 1, session_id=session_id, session_epoch=2).error_code == NO_SESSION
    assert secured.running.broker.services.fetch_sessions.statistics().partition_count == 0


def test_a_fetch_session_frees_the_memory_of_forgotten_partitions(secured):
    session_id = fetch(secured.admin, 1, 1).session_id
    request = request_of(ApiKey.FETCH, 12, 1, 5000, session_id=session_id, session_epoch=1)
    request.forgotten_topics_data = [m.FetchRequestForgottenTopic(topic="a", partitions=[*range(1, 5000)])]
    assert secured.admin.ask(request, 12).error_code == 0
    sessions = secured.running.broker.services.fetch_sessions
    assert sys.getsizeof(sessions.resume(session_id, 2, uses_topic_ids=False)[0].partitions) < 5000


def test_fetch_sessions_share_one_limit_on_partitions(secured, monkeypatch):
    monkeypatch.setattr("barnabas.fetch.session_cache.SESSION_PARTITIONS_MAX", 100)
    wire = secured.admin
    first, second, third = (fetch(wire, 1, 50).session_id for _ in range(3))
    assert (bool(first), bool(second), third) == (True, True, 0)
    assert fetch(wire, 1, 51, session_id=second, session_epoch=1).error_code == NO_SESSION
    assert fetch(wire, 1, 75, replica_id=2).session_id
    assert not fetch(wire, 1, 100).session_id
    secured.skip(121_000)
    assert fetch(wire, 1, 100).session_id


def test_share_sessions_share_one_partition_limit_and_a_renewal_adds_no_partitions(secured, monkeypatch):
    monkeypatch.setattr("barnabas.fetch.share.service.SHARE_SESSION_PARTITIONS_MAX", 100)
    wire, (first, second) = secured.admin, (ShareRequests("g", name, UNKNOWN_ID) for name in "ab")
    assert wire.ask(first.fetch(partitions=range(60)), 2).error_code == 0
    renewal = {"is_renew_ack": True, "min_bytes": 0, "max_bytes": 0, "max_records": 0}
    assert wire.ask(first.fetch((0, 0, RENEW), partitions=range(99), **renewal), 2).error_code == 0
    assert len(wire.ask(first.fetch(partitions=[]), 2).responses[0].partitions) == 60
    assert wire.ask(second.fetch(partitions=range(41)), 2).error_code == ErrorCode.SHARE_SESSION_LIMIT_REACHED
    assert wire.ask(second.fetch(partitions=range(40), epoch=0), 2).error_code == 0


def test_failed_share_acknowledgements_leave_no_reference_cycle_per_partition(secured):
    member = ShareRequests("g", "a", UNKNOWN_ID)
    secured.admin.ask(member.fetch(), 2)
    gc.collect()
    gc.disable()
    try:
        secured.admin.ask(member.acknowledge((0, 0, RENEW), partitions=range(2000)), 2)
        secured.admin.ask(member.fetch(), 2)
        assert gc.collect() < 2000
    finally:
        gc.enable()


def commit(wire, name, **values):
    request = request_of(ApiKey.OFFSET_COMMIT, 8, 1, 1, group_id=name, member_id="", **values)
    return wire.ask(request, 8).topics[0].partitions[0].error_code


def join(wire, name):
    request = request_of(ApiKey.JOIN_GROUP, 5, 1, group_id="g", member_id="", session_timeout_ms=60_000)
    code = wire.ask(request, 5).error_code
    return 0 if code == ErrorCode.MEMBER_ID_REQUIRED else code


def heartbeat(wire, name):
    request = m.ConsumerGroupHeartbeatRequest(group_id=name, member_id="m", rebalance_timeout_ms=1000)
    request.subscribed_topic_names, request.topic_partitions = ["a"], []
    return wire.ask(request, 1).error_code


def share_heartbeat(wire, name):
    return wire.ask(ShareRequests(name, "m").heartbeat(0, ["unknown"]), 1).error_code


def share_offsets(wire, name):
    response = wire.ask(reset_request(name, {"a": {0: 0}}), 0)
    return response.error_code or response.responses[0].partitions[0].error_code


def init_producer(wire, name):
    return wire.ask(
        m.InitProducerIdRequest(transactional_id=name, transaction_timeout_ms=60_000), 4
    ).error_code


def small_coordinators(directory, more=None):
    secured = Secured(directory, ONE_SHARD | {"coordinator.max.state.bytes": "40000"} | (more or {}))
    wire = secured.admin
    if wire.ask(m.MetadataRequest(topics=None), 12).topics == []:
        wire.make_topic("a")
    for key_type in 0, 1:
        wire.ask(m.FindCoordinatorRequest(key_type=key_type), 3)
    wait_until(lambda: wire.ask(m.OffsetFetchRequest(group_id="g"), 7).error_code == 0, "the groups")
    wait_until(lambda: init_producer(wire, "0") == 0, "the transactions")
    return secured


def fill(wire, add):
    codes = [add(wire, str(number)) for number in range(120)]
    assert (set(codes[:3]), set(codes[-4:]), set(codes)) == ({0}, {FULL}, {0, FULL})
    return codes.count(0)


@pytest.mark.parametrize("add", [heartbeat, share_heartbeat, share_offsets, join])
def test_new_groups_and_members_get_policy_violation_at_the_coordinators_state_limit(tmp_path, add):
    with small_coordinators(tmp_path) as secured:
        fill(secured.admin, add)
        timers = secured.running.broker.services.groups.statistics().timers
        assert add(secured.admin, "more") == FULL
        assert secured.running.broker.services.groups.statistics().timers == timers
        if add is join:
            secured.skip(61_000)
            wait_until(lambda: join(secured.admin, "") == 0, "the unused member ids to expire")


def test_new_share_partitions_of_one_group_get_policy_violation_at_the_state_limit(tmp_path):
    def start_partition(wire, number):
        response = wire.ask(reset_request("g", {"wide": {int(number): 0}}), 0)
        return response.error_code or response.responses[0].partitions[0].error_code

    with small_coordinators(tmp_path) as secured:
        secured.admin.make_topic("wide", 120)
        fill(secured.admin, start_partition)


def test_assignor_results_that_wait_for_a_heartbeat_are_bounded_and_expire(secured, monkeypatch):
    monkeypatch.setattr("barnabas.coordinator.consumer.assigning.INLINE_ASSIGNMENT_SIZE_MAX", 0)
    monkeypatch.setattr("barnabas.coordinator.consumer.assigning.PENDING_ASSIGNMENTS_SIZE_MAX", 6)
    wire = secured.admin
    wire.ask(m.FindCoordinatorRequest(), 3)
    for number in range(10):
        wait_until(lambda number=number: heartbeat(wire, str(number)) == 0, "the group")
    runs = secured.running.broker.services.groups._assignor_runs
    assert list(runs) == ["0", "1", "2"]
    secured.skip(16_000)
    wait_until(lambda: heartbeat(wire, "9") == 0 and "9" in runs, "its turn")
    assert len(runs) <= 3


def test_a_full_coordinator_serves_existing_state_and_deletion_frees_memory(tmp_path):
    with small_coordinators(tmp_path) as secured:
        count = fill(secured.admin, commit)
    with small_coordinators(tmp_path) as secured:
        wire = secured.admin
        assert commit(wire, "new") == FULL
        codes = [commit(wire, str(number), committed_metadata="m" * 2000) for number in range(count)]
        assert (codes[0], codes[-1]) == (0, FULL)
        assert {commit(wire, str(number), committed_offset=5) for number in range(count)} == {0}
        wire.ask(m.DeleteGroupsRequest(groups_names=list(map(str, range(10)))), 2)
        assert commit(wire, "new") == 0


def test_a_full_coordinator_still_ends_transactions(tmp_path):
    with small_coordinators(tmp_path) as secured:
        wire = secured.admin
        producer = wire.ask(m.InitProducerIdRequest(transactional_id="a", transaction_timeout_ms=60_000), 4)
        own = {"producer_id": producer.producer_id}
        wire.ask(request_of(ApiKey.ADD_PARTITIONS_TO_TXN, 4, 1, 1, 1, **own), 4)
        fill(wire, init_producer)
        secured.running.broker.services.transactions._runtime.state_limit.used_bytes *= 2
        assert wire.ask(request_of(ApiKey.END_TXN, 5, committed=True, **own), 5).error_code == 0
        wait_until(lambda: wire.end_offset("a") == 1, "the marker")
        wait_until(lambda: init_producer(wire, "a") == 0, "the completion")


def test_an_existing_group_can_add_offsets_and_members_in_a_full_coordinator_but_a_new_one_cannot(tmp_path):
    with small_coordinators(tmp_path) as secured:
        wire = secured.admin
        wire.make_topic("b")
        fill(wire, commit)
        request = request_of(ApiKey.OFFSET_COMMIT, 8, 1, 1, group_id="0", member_id="", text=lambda _: "b")
        assert wire.ask(request, 8).topics[0].partitions[0].error_code == 0
        assert (heartbeat(wire, "1"), heartbeat(wire, "new")) == (0, FULL)


def test_the_last_member_can_leave_and_its_group_be_deleted_in_a_full_coordinator(tmp_path):
    with small_coordinators(tmp_path, {"group.initial.rebalance.delay.ms": "0"}) as secured:
        wire = secured.admin
        assert commit(wire, "g") == 0
        secured.running.broker.services.groups.runtime.state_limit.used_bytes += 100_000
        request = request_of(ApiKey.JOIN_GROUP, 3, 1, group_id="g", member_id="", session_timeout_ms=60_000)
        request.rebalance_timeout_ms = 60_000
        leave = m.LeaveGroupRequest(group_id="g", member_id=wire.ask(request, 3).member_id)
        assert wire.ask(leave, 2).error_code == 0
        assert wire.ask(m.DeleteGroupsRequest(groups_names=["g"]), 2).results[0].error_code == 0


def test_the_partitions_of_a_finished_transaction_no_longer_count_against_the_state_limit(tmp_path):
    with small_coordinators(tmp_path) as secured:
        wire, limit = secured.admin, secured.running.broker.services.transactions._runtime.state_limit
        wire.make_topic("b", 10)
        producer = wire.ask(m.InitProducerIdRequest(transactional_id="b", transaction_timeout_ms=60_000), 4)
        own, before = {"producer_id": producer.producer_id, "text": lambda _: "b"}, limit.used_bytes
        wire.ask(request_of(ApiKey.ADD_PARTITIONS_TO_TXN, 4, 1, 1, 10, **own), 4)
        assert limit.used_bytes > before + 1000
        assert wire.ask(request_of(ApiKey.END_TXN, 5, committed=True, **own), 5).error_code == 0
        wait_until(lambda: limit.used_bytes < before + 100, "the completion")


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("group", ["existing", "new"])
@pytest.mark.parametrize("ending", ["abort", "commit", "delete, then commit"])
def test_transactional_offsets_count_against_the_state_limit_until_aborted_or_deleted(
    tmp_path, group, ending
):
    def used_bytes():
        return secured.running.broker.services.groups.runtime.state_limit.used_bytes

    def stable_offsets():
        asked = [m.OffsetFetchRequestOffsetFetchRequestTopic(name="b", partition_indexes=[9])]
        request = m.OffsetFetchRequest(group_id=group, topics=asked, require_stable=True)
        return [one for t in wire.ask(request, 7).topics for one in t.partitions if not one.error_code]

    def delete_groups():
        wire.ask(m.DeleteGroupsRequest(groups_names=["existing", "new"]), 2)

    with small_coordinators(tmp_path) as secured:
        wire = secured.admin
        wire.make_topic("b", 10)
        assert commit(wire, "existing") == 0
        producer = wire.ask(m.InitProducerIdRequest(transactional_id="b", transaction_timeout_ms=60_000), 4)
        own = {"producer_id": producer.producer_id, "text": lambda _: "b"}
        one_offset = used_bytes()
        assert wire.ask(request_of(ApiKey.ADD_OFFSETS_TO_TXN, 3, group_id=group, **own), 3).error_code == 0
        request = request_of(ApiKey.TXN_OFFSET_COMMIT, 3, 1, 10, group_id=group, member_id="", **own)
        assert {one.error_code for one in wire.ask(request, 3).topics[0].partitions} == {0}
        assert used_bytes() > 10 * one_offset
        if "delete" in ending:
            delete_groups()
        assert wire.ask(request_of(ApiKey.END_TXN, 3, committed="commit" in ending, **own), 3).error_code == 0
        wait_until(lambda: init_producer(wire, "b") == 0 and stable_offsets(), "the marker")
        counted = used_bytes()
        aborted = 1 + (group == "new")  # the group that it has created
        assert round(counted / one_offset) == {"abort": aborted, "commit": 11}.get(ending, 0)
    with small_coordinators(tmp_path) as secured:
        wire = secured.admin
        wait_until(stable_offsets, "the group")
        assert used_bytes() == counted
        delete_groups()
        assert used_bytes() == 0


def test_ten_pending_joins_with_large_subscriptions_are_not_evicted_by_the_memory_limit(tmp_path):
    small = {"connections.max.memory.bytes": "2000000", "socket.request.max.bytes": "1000000"}
    with Secured(tmp_path, small | {"group.initial.rebalance.delay.ms": "60000"}) as secured:
        secured.admin.ask(m.FindCoordinatorRequest(), 3)
        wait_until(lambda: secured.admin.ask(m.OffsetFetchRequest(group_id="g"), 7).error_code == 0, "groups")
        request = request_of(ApiKey.JOIN_GROUP, 3, 1, group_id="g", member_id="", session_timeout_ms=600_000)
        request.rebalance_timeout_ms, request.protocols[0].metadata = 60_000, bytes(30_000)
        wires = [secured.connect("admin") for _ in range(10)]
        for wire in wires:
            wire.send(request, 3)
        describe = m.DescribeGroupsRequest(groups=["g"])
        wait_until(lambda: len(secured.admin.ask(describe, 4).groups[0].members) == 10, "the joins")
        secured.skip(61_000)
        assert [wire.receive().generation_id for wire in wires] == [1] * 10


def test_evicting_a_connection_while_its_fetch_response_is_encoded_releases_the_segment_lease(
    tmp_path, monkeypatch
):
    slices, go_on = [], threading.Event()

    def blocked(_version, _partitions, results, _failed):
        slices.extend(one.records for one in results)
        go_on.wait(60)
        return []

    monkeypatch.setattr("barnabas.handlers.fast_path.FastPath.serve", lambda *_: False)  # it uses no thread
    monkeypatch.setattr("barnabas.fetch.response.INLINE_FETCH_PARTITIONS_MAX", 0)
    monkeypatch.setattr("barnabas.fetch.response.response_topics", blocked)
    small = {"connections.max.memory.bytes": "2000000", "socket.request.max.bytes": "1000000"}
    with Secured(tmp_path, small) as secured:
        secured.callback(go_on.set)
        secured.admin.make_topic("a")
        secured.admin.produce_values("a", [b"first"])
        wire = secured.connect("admin")
        wire.send(fetch_request("a", 0), 12)
        wait_until(lambda: slices, "the encoding")
        (connection,) = secured.running.broker._listeners["SASL_PLAINTEXT"].traffic.connections
        secured.running.broker._reactor.call_soon_threadsafe(lambda: connection.memory.evict("test"))
        assert wire.hung_up()
        wait_until(lambda: slices[0].leased.holders == 1, "the lease")


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("mechanism", ["OAUTHBEARER", "PLAIN", "SCRAM-SHA-256"])
def test_a_login_holds_no_memory_after_its_connection_closes(tmp_path, mechanism):
    """The login is waiting for a key set, for the failure delay, or for the client's second message."""
    padding = "x" * 400_000
    with IdentityProvider(tmp_path).serving() as provider:
        settings = sasl_listener("SASL_PLAINTEXT", "alice", provider=provider)
        settings["connection.failed.authentication.delay.ms"] = "600000"
        with Secured(tmp_path, settings) as secured:
            secured.connect(Credentials("OAUTHBEARER", token=lambda: provider.token("alice"))).close()
            provider.responsive.clear()
            secured.callback(provider.responsive.set)
            provider.rotate()
            message = {
                "OAUTHBEARER": f"n,,\1auth=Bearer {provider.token('alice')}\1pad={padding}\1\1",
                "PLAIN": f"\0alice\0{padding}",
                "SCRAM-SHA-256": f"n,,n=alice,r={padding}",
            }[mechanism]
            gc.disable()  # the broker collects cycles rarely
            secured.callback(gc.enable)
            tracemalloc.start()
            secured.callback(tracemalloc.stop)
            for _ in range(20):
                with Wire(secured.port) as wire:
                    assert wire.ask(m.SaslHandshakeRequest(mechanism=mechanism), 1).error_code == 0
                    wire.send(m.SaslAuthenticateRequest(auth_bytes=message.encode()), 1)
                    wait_until(lambda wire=wire: secured.in_flight() or wire.is_readable(0), "the request")
                await_disconnects(secured)
            assert tracemalloc.get_traced_memory()[0] < 5 * len(padding)


def test_a_produce_validated_after_its_connection_closed_is_appended_but_not_left_in_the_purgatory(
    secured, slow_validation, monkeypatch
):
    started, go_on = slow_validation
    secured.admin.make_topic("synced", flush_messages="1")
    monkeypatch.setattr("barnabas.replica.partition.Partition.has_synced", lambda *_: None)
    with secured.connect("admin") as wire:
        wire.send(produce_request("synced", batch_of(encode_record(0, 0, None, b"v"), 1, Codec.GZIP)), 9)
        assert started.wait(60)
        wire.reset()
    await_disconnects(secured)
    go_on.set()
    wait_until(lambda: secured.admin.end_offset("synced") == 1, "the append")
    assert secured.running.broker.services.replicas._produces.statistics().num_delayed_operations == 0


def test_the_caches_of_acl_decisions_and_quota_clients_are_bounded(secured, monkeypatch):
    monkeypatch.setattr("barnabas.security.authorizer._CACHED_MAX", 20)
    monkeypatch.setattr("barnabas.quotas.clients._CLIENTS_MAX", 20)
    services = secured.running.broker.services
    set_quota(secured.admin, {"client-id": None}, producer_byte_rate=1000)
    for number in range(100):
        services.authorizer.access(f"User:{number}", "127.0.0.1")
        services.quotas.of("User:alice", str(number))
    assert 0 < len(services.authorizer._clients) <= 20
    assert 0 < len(services.quotas._clients) <= 20
