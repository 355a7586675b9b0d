"""The experiments of `./dev demo fetch` as tests. With --slow they wait as long as the demo does."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from harness.broker import BarnabasBroker
from harness.certificates import Certificates
from harness.process_counters import count_calls
from tools.demo import experiments
from tools.demo.broker_side import BrokerSide
from tools.demo.experiments import OWN_READS_BYTES_MAX, Pace, Step

pytestmark = [pytest.mark.extended, pytest.mark.xdist_group("experiments")]

LATE_MS = 20_000.0
"""How late a response may be on a loaded machine; the waits that the tests distinguish are longer."""

SHORT = Pace(
    wait_ms=600,
    woken_wait_ms=45_000,
    record_after_ms=200,
    pipelined_wait_ms=45_000,
    parked_ms=1500,
    late_ms=LATE_MS,
)


def make_broker(directory: Path, overrides: dict[str, str]) -> BarnabasBroker:
    log = str(directory / "requests.log")
    return BarnabasBroker(directory, overrides={"request.log.file": log, **overrides})


def side_of(broker: BarnabasBroker) -> BrokerSide:
    return BrokerSide(broker.data_dir, broker.directory / "requests.log", broker.pid)


@pytest.fixture
def pace(slow: bool) -> Pace:
    full = Pace(woken_wait_ms=45_000, pipelined_wait_ms=45_000, late_ms=LATE_MS)
    return full if slow else SHORT


@pytest.fixture(scope="module", params=["complete", "mute"])
def broker(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[BarnabasBroker]:
    directory = tmp_path_factory.mktemp(request.param)
    with make_broker(directory, {"connections.parked.fetch": request.param}) as started:
        yield started


def waited(step: Step, wait_ms: int) -> bool:
    """Whether the request log shows about `wait_ms` or more of remote time, and local time below LATE_MS."""
    assert step.times is not None, f"{step.experiment} is not in the request log"
    return step.times.remote_ms >= wait_ms - 5 and step.times.local_ms < LATE_MS


def test_e1_a_fetch_returns_at_once_with_enough_bytes_and_otherwise_waits_for_records_or_its_timeout(
    broker: BarnabasBroker, pace: Pace
) -> None:
    steps = experiments.long_poll(broker.port, "e1", pace, side_of(broker).times_of)
    at_once, out_of_reach, next_fetch, closed, woken = steps
    assert at_once.times is not None
    assert at_once.times.remote_ms == 0
    assert at_once.observed == "10 records, HW 10"
    assert waited(out_of_reach, pace.wait_ms)
    assert out_of_reach.observed == at_once.observed
    assert waited(next_fetch, pace.wait_ms)
    assert next_fetch.observed.startswith("no partitions")
    assert closed.observed == "no partitions, session id 0"
    assert waited(woken, pace.record_after_ms)
    assert woken.observed.startswith("1 records, HW 11")


def test_e1_and_f33_a_pipelined_request_completes_a_parked_fetch_early_except_in_mute_mode(
    broker: BarnabasBroker, pace: Pace
) -> None:
    mute = "mute" in str(broker.directory)
    if mute:
        pace = replace(pace, pipelined_wait_ms=pace.wait_ms)
    experiments.pipelined_request(broker.port, "e1-behind", pace, mute=mute)


def test_e2_a_parked_fetch_is_one_delayed_operation_and_needs_no_thread(
    broker: BarnabasBroker, pace: Pace
) -> None:
    step = experiments.parked(broker.port, "e2", pace, side_of(broker))
    assert waited(step, pace.parked_ms)
    assert step.observed.startswith("1 delayed operation, 0 more threads")


def test_e3_a_zero_copy_fetch_sends_all_record_bytes_with_sendfile(tmp_path: Path) -> None:
    with make_broker(tmp_path, {"fetch.mode": "zero_copy"}) as broker:
        topic_id = experiments.fill(broker.port, "e3")
        broker.restart()  # drops the cached positions of recent batches, so the index and headers are read
        experiments.warm_up(broker.port, "e3-warm")
        side = side_of(broker)
        read = experiments.large_read(
            broker.port, topic_id, side.log_file("e3"), side, strace_output=tmp_path / "strace"
        )
    assert read.slice_bytes > 48_000_000
    assert read.sent.zero_copy == read.slice_bytes
    assert read.sent.staged == 0
    assert abs(read.counted.read_bytes - read.counted.written_bytes) < OWN_READS_BYTES_MAX
    if read.traced:
        assert read.traced["sendfile"] == read.slice_bytes
        own_reads = sum(read.traced.get(call, 0) for call in ("pread64", "preadv", "preadv2"))
        assert 0 < own_reads < 4096, "the header of the batch that the offset lies in"


def test_e3_over_tls_all_record_bytes_are_read_into_the_process_and_none_use_sendfile(tmp_path: Path) -> None:
    with make_broker(tmp_path, {}) as broker:
        topic_id = experiments.fill(broker.port, "e3")
    certificates = Certificates(tmp_path / "certificates")
    overrides = {
        "listeners": "SSL://127.0.0.1:0",
        "fetch.mode": "zero_copy",
        **certificates.broker_overrides(),
    }
    with make_broker(tmp_path, overrides) as broker:
        tls = certificates.client_context()
        experiments.warm_up(broker.port, "e3-warm", tls)
        side = side_of(broker)
        read = experiments.large_read(
            broker.port, topic_id, side.log_file("e3"), side, strace_output=tmp_path / "strace", tls=tls
        )
    assert read.sent.zero_copy == 0
    assert read.sent.staged == read.slice_bytes
    assert read.counted.read_bytes >= read.slice_bytes


def test_e3_the_zero_copy_experiment_fails_with_fetch_mode_heap(tmp_path: Path) -> None:
    with make_broker(tmp_path, {"fetch.mode": "heap"}) as broker:
        topic_id = experiments.fill(broker.port, "e3")
        side = side_of(broker)
        with pytest.raises(experiments.ExperimentError, match="the broker counted"):
            experiments.large_read(
                broker.port, topic_id, side.log_file("e3"), side, strace_output=tmp_path / "strace"
            )


def test_strace_output_of_interleaved_threads_is_counted_correctly() -> None:
    lines = [
        '10 pread64(9</data/t-0/0.log>, ""..., 61, 0) = 61',
        "10 sendfile(7<TCP:[1->2]>, 9</data/t-0/0.log>, [0] => [100], 400) = 100",
        "10 sendfile(7<TCP:[1->2]>, 9</data/t-0/0.log>, [100] <unfinished ...>",
        "11 sendfile(8</dev/null>, 9</data/t-0/0.log>, [0] <unfinished ...>",
        "10 <... sendfile resumed> => [150], 300) = 50",
        "11 <... sendfile resumed> => [4096], 4096) = 4096",
        "10 sendfile(7<TCP:[1->2]>, 9</data/t-0/0.log>, [150], 250) = -1 EAGAIN (Try again)",
        "10 +++ exited with 0 +++",
    ]
    assert count_calls(lines) == {"pread64": 61, "sendfile": 150}
