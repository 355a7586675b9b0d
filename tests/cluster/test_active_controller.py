"""A broker finds, follows and obeys only its own active controller, in the simulator."""

import math
from functools import partial

import pytest

from barnabas.base.errors import ApiError
from barnabas.base.errors import ErrorCode as E
from barnabas.metadata.snapshot_records import image_records
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.server.broker import StartError
from harness.cluster import CLUSTER_ID, topic_request
from tests.cluster.simulator import CONTROLLER, DEPOSED, EVERY_CONTROLLER, OTHER_CLUSTER_ID, STRANGER, Link
from tests.cluster.stage import TOPIC, Stage

HARMLESS = {ApiKey.API_VERSIONS, ApiKey.FETCH, ApiKey.DESCRIBE_CLUSTER, None}
DELETE = m.DeleteTopicsRequest(topics=[m.DeleteTopicsRequestDeleteTopicState(name=TOPIC)])


@pytest.fixture
def stage():
    with Stage(**EVERY_CONTROLLER, controller_socket_timeout_ms=10_000) as made:
        made.create()
        yield made


def watch(stage, port):
    """Return a set that collects the API keys that brokers 1 to 3 send to a port. None stands for a close."""
    keys = set()
    stage.holds.append(lambda source, target, key: source in (1, 2, 3) and target == port and keys.add(key))
    return keys


def exited(stage):
    return [node_id for node_id in (1, 2, 3) if stage.loops[node_id].is_stopping]


def start_other_cluster(stage):
    stage.start_other_cluster(1)
    stage.ask(11, topic_request(TOPIC, [(1,)]))
    return stage.stranger.controller.image


def test_r30_nothing_is_sent_to_another_clusters_controller_while_ours_restarts(stage, caplog):
    other, sent = start_other_cluster(stage), watch(stage, STRANGER)
    stage.kill(CONTROLLER)
    responses = stage.send(1, DELETE)
    stage.run_for(5000)
    stage.start(CONTROLLER)
    stage.run_until(lambda: responses)
    assert (TOPIC in other.topics, TOPIC in stage.image.topics, exited(stage)) == (True, False, [])
    assert sent == HARMLESS
    assert (
        f"has {CLUSTER_ID}, but the controller at localhost:{STRANGER} has {OTHER_CLUSTER_ID}" in caplog.text
    )


def test_r30_a_new_connection_is_checked_although_the_metadata_comes_from_that_address(stage):
    other = start_other_cluster(stage)
    stage.reused[CONTROLLER] = STRANGER
    stage.send(2, DELETE)
    stage.run_for(2000)
    assert TOPIC in other.topics
    stage.reused.clear()
    stage.run_until(lambda: TOPIC not in stage.image.topics)


@pytest.mark.parametrize("claims_to_lead", [False, True])
def test_r30_a_deposed_controller_gets_no_heartbeat_while_the_new_one_pauses(stage, claims_to_lead):
    with stage.holding(target=DEPOSED, api_key=ApiKey.FETCH):
        stage.depose_controller(claims_to_lead=claims_to_lead)
        stage.stop(1)
        stage.start(1)
        stage.run_for(2000)
    sent = watch(stage, DEPOSED)
    stage.loops[CONTROLLER].paused_until_ms = stage.now_ms + 4000
    stage.run_for(3900)
    assert (exited(stage), stage.produce(b"a", to=stage.state.leader)) == ([], E.NONE)
    assert ApiKey.FETCH in sent <= HARMLESS
    stage.run_for(3000)
    assert stage.result(1, topic_request("more", [(1,)])).error_code == E.NONE


def test_r30_a_newer_epoch_ends_the_connections_to_a_deposed_controller_at_the_same_address():
    """One name can stand for several controllers, and only the metadata's connection may have moved on."""
    with Stage() as stage:
        stage.depose_controller(claims_to_lead=True)
        stage.reused[CONTROLLER] = DEPOSED
        stage.run_for(1000)
        stage.reused.clear()
        for node_id in (1, 2, 3):
            stage.services(node_id).replication.controller.quorum.channel("metadata").reset("a test")
        stage.run_for(300)
        sent = watch(stage, DEPOSED)
        stage.run_for(1000)
        assert ApiKey.BROKER_HEARTBEAT not in sent
        assert not stage.image.brokers[1].fenced


@pytest.mark.parametrize("wrong_port", [STRANGER, 11], ids=["controller", "broker"])
def test_a_broker_starts_although_its_first_address_belongs_to_another_cluster(stage, wrong_port):
    start_other_cluster(stage)
    stage.stop(3)
    stage.start(3, controller_quorum_bootstrap_servers=f"localhost:{wrong_port}")
    stage.wait_for_isr(1, 2, 3)


def test_startup_fails_at_once_if_every_address_belongs_to_another_cluster(stage):
    start_other_cluster(stage)
    stage.stop(3)
    stage.reused = {CONTROLLER: STRANGER, DEPOSED: STRANGER}
    began_ms = stage.now_ms
    with pytest.raises(
        StartError, match=f"^wrong cluster id: this broker has {CLUSTER_ID}.*{OTHER_CLUSTER_ID}"
    ):
        stage.start(3)
    assert stage.now_ms - began_ms < 1000


def test_a_new_broker_adopts_no_cluster_id_if_its_addresses_disagree(stage):
    start_other_cluster(stage)
    with pytest.raises(
        StartError, match=f"different clusters.*{OTHER_CLUSTER_ID}.*{CLUSTER_ID}.*set CLUSTER_ID"
    ):
        stage.start(4, controller_quorum_bootstrap_servers=f"localhost:{STRANGER}")
    stage.cluster_ids[4] = CLUSTER_ID
    stage.start(4, controller_quorum_bootstrap_servers=f"localhost:{STRANGER}")
    assert (4 in stage.image.brokers, 4 in stage.stranger.controller.image.brokers) == (True, False)


def test_r30_brokers_whose_controller_was_reset_to_an_older_epoch_exit_and_change_no_log(stage, caplog):
    for _ in range(2):
        stage.kill(CONTROLLER)
        stage.start(CONTROLLER)
    stage.run_for(2000)
    stage.produce(b"a")
    stage.kill(CONTROLLER)
    del stage.disks[CONTROLLER]
    stage.start(CONTROLLER)
    stage.run_for(3000)
    assert (exited(stage), [stage.values(one) for one in (1, 2, 3)]) == ([1, 2, 3], [[b"a"]] * 3)
    assert "shutting down: the controllers were reset or restored" in caplog.text


def quorum_of(stage, node_id):
    return stage.services(node_id).replication.controller.quorum


@pytest.mark.parametrize(("outdated", "stopped"), [(1, []), (2, [1])])
def test_r30_only_a_majority_in_an_older_epoch_stops_a_broker(stage, outdated, stopped):
    stage.depose_controller(claims_to_lead=True)
    stage.run_for(3000)
    quorum = quorum_of(stage, 1)
    quorum.voters |= {198: ("localhost", 198), 199: ("localhost", 199)}
    stage.reused |= dict.fromkeys((CONTROLLER, 198)[:outdated], DEPOSED)
    quorum.channel("metadata").reset("the connection broke")
    stage.run_for(5000)
    stage.reused.clear()
    stage.run_for(3000)
    assert exited(stage) == stopped


def test_a_broker_searches_again_if_only_new_connections_reach_another_node(stage, caplog):
    start_other_cluster(stage)
    stage.reused[CONTROLLER] = STRANGER
    quorum_of(stage, 1).channel("heartbeat").reset("the connection broke")
    stage.run_for(6000)
    assert f"localhost:{CONTROLLER} has {OTHER_CLUSTER_ID}" in caplog.text
    assert "move the directory" not in caplog.text


def test_a_mistyped_address_brings_no_advice_to_move_the_directory(stage, caplog):
    start_other_cluster(stage)
    stage.stop(1)
    stage.start(1, controller_quorum_bootstrap_servers=f"localhost:{STRANGER},localhost:{CONTROLLER}")
    assert "wrong cluster id" in caplog.text
    assert "move the directory" not in caplog.text


def test_a_new_broker_warns_if_it_adopts_an_id_that_not_every_address_has_confirmed(stage, caplog):
    stage.start(4, controller_quorum_bootstrap_servers=f"localhost:{CONTROLLER}")
    assert "joining the cluster" not in caplog.text
    stage.start(5, controller_quorum_bootstrap_servers=f"localhost:199,localhost:{CONTROLLER}")
    assert f"joining the cluster {CLUSTER_ID}, although localhost:199 did not" in caplog.text


def test_brokers_whose_only_controller_has_a_new_cluster_id_say_so_and_keep_serving(stage, caplog):
    start_other_cluster(stage)
    stage.reused = {CONTROLLER: STRANGER, DEPOSED: STRANGER}
    stage.kill(CONTROLLER)
    stage.run_for(3000)
    assert (exited(stage), stage.produce(b"a")) == ([], E.NONE)
    assert "or the controllers were reset" in caplog.text
    assert stage.services(1).replication.problems() == ["no active controller is reachable"]


# Snapshots over connections that break


class BreakingLink(Link):
    """A connection that stalls inside the response that exceeds `limit_bytes`, and then breaks."""

    def __init__(self, limit_bytes, loop, *link, **_):
        super().__init__(loop, *link)
        self.loop, self.left_bytes = loop, limit_bytes

    def since_progress_ms(self):
        return 0 if self.left_bytes < 0 else float("inf")

    def receive(self, frame):
        self.left_bytes -= len(frame or b"")
        if self.left_bytes < 0:
            self.loop.call_later(700, partial(super().receive, None))
        else:
            super().receive(frame)


@pytest.fixture
def large_snapshot(stage):
    """Write a snapshot of about 23 kB."""
    rate = m.AlterClientQuotasRequestOpData(key="producer_byte_rate", value=1000.0)
    for number in range(10):
        user = m.AlterClientQuotasRequestEntityData(entity_type="user", entity_name=str(number) * 2200)
        entry = m.AlterClientQuotasRequestEntryData(entity=[user], ops=[rate])
        stage.ask(1, m.AlterClientQuotasRequest(entries=[entry]))
    stage.controller.controller.log.write_snapshot(stage.image)


class SlowLink(Link):
    """A large response takes 4 s, and moves all that time."""

    def __init__(self, loop, *link, **_):
        super().__init__(loop, *link)
        self._timers, self._is_moving = loop, False

    def since_progress_ms(self):
        return 0 if self._is_moving else math.inf

    def receive(self, frame):
        self._is_moving = bool(frame) and len(frame) > 5000
        if self._is_moving:
            self._timers.call_later(4000, partial(self._arrive, frame))
        else:
            super().receive(frame)

    def _arrive(self, frame):
        self._is_moving = False
        super().receive(frame)


@pytest.mark.usefixtures("large_snapshot")
def test_a_slow_download_is_progress_although_another_controller_is_down(stage, monkeypatch):
    monkeypatch.setattr("barnabas.server.cluster_member.OutboundConnection", SlowLink)
    stage.start(
        4,
        controller_quorum_bootstrap_servers=f"localhost:199,localhost:{CONTROLLER}",
        controller_quorum_fetch_snapshot_max_bytes=10_000,
        initial_broker_registration_timeout_ms=3000,
    )
    assert 4 in stage.image.brokers


@pytest.mark.usefixtures("large_snapshot")
def test_a_download_that_starts_over_is_no_progress(stage):
    feed = stage.controller.services.feed
    read = feed.read_snapshot

    def read_only_the_start(wanted, max_bytes):
        if wanted.position:
            raise ApiError(E.SNAPSHOT_NOT_FOUND)
        return read(wanted, max_bytes)

    feed.read_snapshot = read_only_the_start
    stage.client.call_later(30_000, partial(pytest.fail, "the startup neither ends nor times out"))
    with pytest.raises(StartError):
        stage.start(
            4, controller_quorum_fetch_snapshot_max_bytes=10_000, initial_broker_registration_timeout_ms=3000
        )


def start_with_breaks(stage, monkeypatch, limit_bytes):
    monkeypatch.setattr(
        "barnabas.server.cluster_member.OutboundConnection", partial(BreakingLink, limit_bytes)
    )
    stage.client.call_later(30_000, partial(pytest.fail, "the startup neither ends nor times out"))
    stage.start(
        4,
        controller_quorum_bootstrap_servers="",
        controller_quorum_fetch_snapshot_max_bytes=10_000,
        initial_broker_registration_timeout_ms=3000,
    )


@pytest.mark.usefixtures("large_snapshot")
def test_a_snapshot_is_resumed_after_its_connection_breaks(stage, monkeypatch):
    start_with_breaks(stage, monkeypatch, 15_000)
    assert list(image_records(stage.brokers[4].image)) == list(image_records(stage.image))


@pytest.mark.usefixtures("large_snapshot")
def test_startup_times_out_if_no_new_bytes_of_a_snapshot_arrive(stage, monkeypatch):
    began_ms = stage.now_ms
    with pytest.raises(StartError, match=rf"unreachable \(localhost:{CONTROLLER}: closed\)"):
        start_with_breaks(stage, monkeypatch, 5000)
    assert stage.now_ms - began_ms < 3100


# Controlled shutdown without controllers


def test_a_stopping_broker_serves_until_the_controller_is_back_and_has_moved_its_leaderships(stage):
    stage.kill(CONTROLLER)
    stage.brokers[1].stop()
    for _ in range(7):  # together several sessions long
        stage.run_for(1000)
        assert (exited(stage), stage.produce(b"a")) == ([], E.NONE)
    stage.start(CONTROLLER)
    stage.run_until(lambda: exited(stage))
    assert (stage.state.leader, stage.produce(b"b", to=2)) == (2, E.NONE)


def test_a_stopping_broker_gives_up_after_its_timeout_or_at_a_second_signal(stage, caplog):
    stage.kill(CONTROLLER)
    for node_id in (1, 2):
        stage.brokers[node_id].stop()
    stage.run_for(6000)
    assert (exited(stage), "a second signal stops this broker at once" in caplog.text) == ([], True)
    stage.brokers[1].stop(now=True)
    assert exited(stage) == [1]
    stage.run_for(6100)
    assert exited(stage) == [1, 2]
