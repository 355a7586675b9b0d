"""The raw load generator counts stalls and missing responses, and rejects wrong ones."""

import shutil
import socket
import threading
import time

import pytest

from benchmarks.compare.generators import run_program
from benchmarks.compare.workloads import WORKLOADS
from benchmarks.traffic import BenchmarkError
from harness.broker import running

SECONDS = 0.4
PER_S = 100
REQUESTS = 40
STALL_S = 0.5
REQUEST = b"\0\0\0\4ping"

pytestmark = [
    pytest.mark.extended,
    pytest.mark.skipif(shutil.which("cc") is None, reason="needs a C compiler"),
]


def serve(listener, stall_after, responses_max):
    peer, _ = listener.accept()
    with peer, peer.makefile("rb") as stream:
        for number in range(responses_max):
            if stream.read(len(REQUEST)) != REQUEST:
                return
            if number == stall_after:
                time.sleep(STALL_S)
            peer.sendall(b"\0\0\0\4good")
        stream.read()  # until the generator leaves


def load(folder, *options, stall_after=-1, responses_max=1_000_000):
    (folder / "request").write_bytes(REQUEST)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=serve, args=(listener, stall_after, responses_max), daemon=True).start()
        return run_program(
            "load", [*options, listener.getsockname()[1], 1, SECONDS, folder / "request"], SECONDS
        )


def test_a_stall_past_the_end_of_the_measurement_counts_in_the_latency(tmp_path):
    found = load(tmp_path, "-r", PER_S, stall_after=REQUESTS - 10)
    assert (found["responses"], found["missing"]) == (REQUESTS, 0)
    assert found["p99_us"] >= STALL_S * 1e6 * 0.9


def test_missing_responses_are_reported(tmp_path):
    assert load(tmp_path, "-r", PER_S, responses_max=REQUESTS - 10)["missing"] == 10


@pytest.mark.parametrize("expected", [b"gold", b"goo", b"goods"])
def test_a_wrong_response_fails_the_benchmark(tmp_path, expected):
    (tmp_path / "expected").write_bytes(expected)
    with pytest.raises(BenchmarkError, match="unexpected response"):
        load(tmp_path, "-x", tmp_path / "expected")


def test_the_produce_benchmark_fails_if_the_broker_discards_batches_as_duplicates(tmp_path, monkeypatch):
    monkeypatch.setattr("os.sync", lambda: None)
    case = WORKLOADS["requests"].cases["Produce, 12 partitions of 10 records, idempotent"]
    settings = {"log.initial.task.delay.ms": "0", "log.segment.delete.delay.ms": "10"}
    with running(tmp_path, settings) as broker, case(broker) as measure:
        assert measure(SECONDS)["responses"] >= 16
        # With one producer id on all connections, the broker discards most batches as duplicates.
        producer = {"producer_id": 0, "producer_epoch": 0, "base_sequence": 0}
        monkeypatch.setattr("benchmarks.compare.workloads.raw.new_producer", lambda _: producer)
        with pytest.raises(BenchmarkError, match="end offsets"):
            measure(0.01)
