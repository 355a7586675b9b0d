"""Tiered storage across new replicas and leader changes. With --exhaustive, 5 GB under Kafka's controller."""

import random
import time

import pytest

from barnabas.protocol import messages as m
from harness.batches import build_batch
from harness.cluster import BARNABAS, CLUSTER_ID, KAFKA, Cluster, eventually
from harness.tiered import PROMPT, TIERED, TieredWire, statistics
from harness.wire import produce_request


@pytest.mark.extended
@pytest.mark.timeout(1800)
@pytest.mark.parametrize(
    ("controller", "value_bytes", "per_segment", "moves"),
    [
        (BARNABAS, 2000, 3, 2),
        pytest.param(KAFKA, 500_000, 50, 5, marks=pytest.mark.slow),
        pytest.param(KAFKA, 500_000, 50, 49, marks=pytest.mark.exhaustive),
    ],
)
def test_new_replicas_copy_only_the_local_tier_and_serve_remote_offsets_too(
    tmp_path, s3, controller, value_bytes, per_segment, moves
):
    cluster = Cluster(tmp_path, [BARNABAS] * 2, [controller], overrides=PROMPT | s3.overrides(tmp_path.name))
    for node in (*cluster.controllers, *cluster.brokers.values()):
        node.program = s3.program()
    end = 0

    def batch(offset):
        """Idempotent, so that retries are safe. The first batch is the only one of its producer."""
        value = random.Random(offset).randbytes(value_bytes)
        producer = {"producer_id": min(offset, 1), "base_sequence": max(offset - 1, 0), "producer_epoch": 0}
        return build_batch([value], timestamp=now_ms, **producer)

    def append(offset):
        def attempt():
            result = cluster.leader("t").ask(request).responses[0].partition_responses[0]
            return not result.error_code and result

        request = produce_request("t", batch(offset))
        request.topic_data[0].topic_id = topic_id
        assert eventually(attempt, "an append").base_offset == offset

    def produce():
        nonlocal end
        for offset in range(end, end := end + 4 * per_segment + 1):
            append(offset)

    def wait_for_uploads():
        def local_starts():
            return [
                row["local_start_offset"] for node in cluster.live for row in statistics(node)["partitions"]
            ]

        eventually(lambda: min(local_starts(), default=0) >= end - per_segment, "uploads and local deletion")

    def reassign(*replicas):
        one = m.AlterPartitionReassignmentsRequestReassignablePartition(
            partition_index=0, replicas=[*replicas]
        )
        topics = [m.AlterPartitionReassignmentsRequestReassignableTopic(name="t", partitions=[one])]
        response = cluster.live[0].ask(m.AlterPartitionReassignmentsRequest(topics=topics))
        assert response.responses[0].partitions[0].error_code == 0
        for node in cluster.live:
            eventually(
                lambda n=node: sorted(cluster.partitions("t", n)[0].isr_nodes) == [*replicas], "the move"
            )

    with cluster:
        now_ms = time.time_ns() // 1_000_000
        configs = TIERED | {"internal_segment_bytes": str((value_bytes + 100) * per_segment)}
        topic_id = cluster.create_topic("t", [[1]], **configs)
        for move in range(moves):
            produce()
            if move % 2 == 0:  # otherwise the leader changes during uploads
                wait_for_uploads()
            reassign(2 - move % 2)
            append(0)  # recognised as a duplicate only through the remote producer snapshot
        assert (
            f"offsets below {4 * per_segment} are in tiered storage"
            in cluster.brokers[2].log_path.read_text()
        )

        reassign(1, 2)
        produce()
        cluster.wait_in_sync("t")
        deposed = cluster.leader("t")
        deposed.pause()
        produce()
        wait_for_uploads()
        deposed.resume()
        cluster.wait_in_sync("t")
        wait_for_uploads()
        for node in cluster.live:  # followers serve remote offsets too
            with TieredWire(node.port, 60) as wire:
                for offset, content in zip(range(end), wire.scan("t", end=end), strict=True):
                    assert content == batch(offset)[16:]
        with TieredWire(cluster.live[0].port, 60) as wire:
            wire.delete_topic("t")
        eventually(lambda: not s3.names(f"{tmp_path.name}/{CLUSTER_ID}/"), "the topic's deletion")
