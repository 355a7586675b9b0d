"""In a cluster, a replica stays offline if its volume would put it in the directory of another topic's."""

import pytest

from barnabas.base.errors import ErrorCode as E
from barnabas.protocol import messages as m
from harness.batches import build_batch
from harness.cluster import topic_request
from tests.cluster import requests
from tests.cluster.stage import Stage, values_of
from tests.support.case_insensitive_disk import CaseInsensitiveDisk


def stage_with(*insensitive):
    stage = Stage(min_insync_replicas=1)
    stage.disks |= {node_id: CaseInsensitiveDisk(stage.clock) for node_id in insensitive}
    return stage


def create(stage, name, replicas=(1, 2, 3)):
    made = stage.ask(2, topic_request(name, [replicas])).topics[0]
    assert made.error_code == 0
    stage.run_for(500)
    return made.topic_id


def produce(stage, node_id, topic_id, value):
    batch = build_batch([value], timestamp=stage.clock.wall_ms())
    return stage.result(node_id, requests.produce(topic_id, 0, batch)).error_code


def delete(stage, name):
    request = m.DeleteTopicsRequest(
        topics=[m.DeleteTopicsRequestDeleteTopicState(name=name)], timeout_ms=1000
    )
    assert stage.result(2, request).error_code == 0


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize(("first", "second"), [("orders", "Orders"), ("Orders", "orders")])
@pytest.mark.parametrize("how", ["stop", "kill"])
def test_the_second_topics_replica_is_offline_and_the_other_brokers_keep_both(first, second, how, caplog):
    with stage_with(1) as stage:
        ids = {name: create(stage, name) for name in (first, second)}
        assert f"ignores case, so {second}-0 would share a directory with {first}-0" in caplog.text
        for count in (1, 2):
            assert sorted(stage.image.partition(second, 0).isr) == [2, 3]
            for name, topic_id in ids.items():
                assert (
                    produce(stage, stage.image.partition(name, 0).leader, topic_id, name.encode()) == E.NONE
                )
            assert produce(stage, 1, ids[second], b"refused") == E.KAFKA_STORAGE_ERROR
            getattr(stage, how)(1)
            stage.start(1)
            stage.run_until(lambda: len(stage.image.partition(first, 0).isr) == 3)
            stage.run_for(500)
            for node_id, name in ((1, first), (2, first), (2, second)):
                assert values_of(stage.log_bytes(node_id, name)) == [name.encode()] * count


def test_a_broker_restarts_although_no_replica_of_the_second_topic_can_lead():
    with stage_with(1) as stage:
        orders, _ = create(stage, "orders", [1]), create(stage, "Orders", [1])
        assert produce(stage, 1, orders, b"kept") == E.NONE
        stage.stop(1)
        stage.start(1)
        delete(stage, "Orders")
        stage.run_for(500)
        assert produce(stage, 1, orders, b"too") == E.NONE
        assert stage.values(1) == [b"kept", b"too"]


@pytest.mark.parametrize("is_down", [False, True])
def test_a_deleted_topics_name_is_free_in_any_case(is_down):
    with stage_with(1) as stage:
        assert produce(stage, 1, create(stage, "orders"), b"old") == E.NONE
        if is_down:
            stage.stop(1)
        delete(stage, "orders")
        topic_id = create(stage, "Orders", [2, 3, 1])
        if is_down:
            stage.start(1)
        stage.run_until(stage.is_in_sync)
        assert produce(stage, 2, topic_id, b"new") == E.NONE
        assert values_of(stage.log_bytes(1, "Orders")) == [b"new"]


@pytest.mark.parametrize("is_down", [False, True])
def test_the_second_topic_comes_online_when_the_first_is_deleted(is_down):
    with stage_with(1) as stage:
        orders, second = create(stage, "orders", [1]), create(stage, "Orders", [1])
        assert produce(stage, 1, orders, b"old") == E.NONE
        if is_down:
            stage.stop(1)
        delete(stage, "orders")
        if not is_down:
            stage.run_for(500)
            stage.stop(1)
        stage.start(1)
        stage.run_until(lambda: produce(stage, 1, second, b"new") == E.NONE)
        assert values_of(stage.log_bytes(1, "Orders")) == [b"new"]


@pytest.mark.parametrize("name", ["orders", "Orders"])
def test_deleting_a_topic_whose_log_is_corrupt_frees_its_name_and_keeps_its_files(name):
    with stage_with(1) as stage:
        topic_id = create(stage, "orders", [1])
        assert produce(stage, 1, topic_id, b"old") == E.NONE
        stage.stop(1)
        stage.disks[1].unlink("/data/.kafka_cleanshutdown")
        stage.disks[1].open(f"/data/orders-0/{0:020}.log").write_at(65, [b"corrupt"])
        stage.start(1)
        assert produce(stage, 1, topic_id, b"refused") == E.KAFKA_STORAGE_ERROR
        delete(stage, "orders")
        topic_id = create(stage, name, [1, 2])
        assert produce(stage, 1, topic_id, b"new") == E.NONE
        assert values_of(stage.log_bytes(1, name)) == [b"new"]
        assert sum(one.endswith("-stray") for one in stage.disks[1].list_dir("/data")) == 1
