"""Three experiments on how a broker serves fetches, using raw requests.

E1  long polling: a Fetch with the defaults, with a high min.bytes, and at the end of the log;
E2  what a waiting Fetch costs;
E3  whether the bytes of a large Fetch pass through the broker's process, over plaintext and over TLS.

Each function runs against a started broker, checks what must hold and returns what it observed.
"""

import mmap
import ssl
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from barnabas.protocol import messages
from harness.batches import current_batch
from harness.process_counters import ProcessCounters, Strace, read_counters
from tools.demo.broker_side import BrokerSide, BrokerTimes, SentBytes
from tools.demo.timed_fetch import FetchClient, TimedResponse, fetch_request

RECORDS = 10
VALUE_BYTES = 20
MIB = 1 << 20
SLICE_BATCHES = 48
SLICE_VALUE_BYTES = 1_000_000
OWN_READS_BYTES_MAX = 128 * 1024
"""Bytes that a Fetch may read besides the records: batch headers, the index after startup, and noise."""


THREADS_STABLE_S = 6.0
"""Longer than the five seconds after which a new broker's periodic tasks start their worker threads."""
THREADS_TIMEOUT_S = 20.0


class _Target(NamedTuple):
    port: int
    topic: str
    topic_id: bytes


class ExperimentError(AssertionError):
    """An experiment's check failed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Pace:
    """The waits and tolerances of the experiments.

    Attributes:
        wait_ms: max.wait.ms of E1 (b), which expires.
        woken_wait_ms: max.wait.ms of E1 (c), which an append ends.
        record_after_ms: the delay of that append.
        pipelined_wait_ms: max.wait.ms of a fetch that the next request may end.
        parked_ms: max.wait.ms of E2.
        late_ms: how late a response may be and still count as prompt.
    """

    wait_ms: int = 3000
    woken_wait_ms: int = 3000
    record_after_ms: int = 1500
    pipelined_wait_ms: int = 3000
    parked_ms: int = 15_000
    late_ms: float = 1000.0


TimesOf = Callable[[TimedResponse], BrokerTimes | None]


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    experiment: str
    what: str
    observed: str
    took_ms: float | None = None
    times: BrokerTimes | None = None


def expect(condition: bool, what: str) -> None:
    if not condition:
        raise ExperimentError(what)


def _seen(response: TimedResponse) -> str:
    if response.partitions == 0:
        return f"no partitions, session {'kept' if response.session_id else 'id 0'}"
    return f"{response.record_count} records, HW {response.high_watermark}"


def _step(
    experiment: str, what: str, response: TimedResponse, times_of: TimesOf, *, observed: str | None = None
) -> Step:
    expect(response.error_code == 0, f"{experiment}: error {response.error_code}")
    expect(response.partition_error == 0, f"{experiment}: partition error {response.partition_error}")
    times = times_of(response)
    return Step(
        experiment=experiment,
        what=what,
        observed=observed or _seen(response),
        took_ms=response.took_ms,
        times=times,
    )


def _expect_prompt(response: TimedResponse, pace: Pace, what: str) -> None:
    expect(response.took_ms < pace.late_ms, f"{what}: {response.took_ms:.1f} ms is not at once")


def _expect_waited(response: TimedResponse, wait_ms: int, pace: Pace, what: str) -> None:
    # The wheel's tick is 1 ms, and the two clocks are read at different moments.
    expect(response.took_ms >= wait_ms - 5, f"{what}: responded after {response.took_ms:.1f} of {wait_ms} ms")
    expect(response.took_ms < wait_ms + pace.late_ms, f"{what}: {response.took_ms:.1f} ms for {wait_ms} ms")


def long_poll(port: int, topic: str, pace: Pace, times_of: TimesOf) -> list[Step]:
    """Time fetches with default settings, an unreachable min.bytes, and an append during the wait (E1)."""
    with FetchClient(port, f"{topic}-setup") as setup:
        topic_id = setup.create_topic(topic)
        setup.append(topic, current_batch(RECORDS, VALUE_BYTES))
        setup.timed_fetch(
            fetch_request(topic_id)
        )  # a broker loads its code for an API with the first request
        target = _Target(port, topic, topic_id)
        return [
            _at_once(target, pace, times_of),
            *_out_of_reach(target, pace, times_of),
            _woken(setup, target, pace, times_of),
        ]


def _at_once(target: _Target, pace: Pace, times_of: TimesOf) -> Step:
    with FetchClient(target.port, f"{target.topic}-a") as client:
        response = client.timed_fetch(fetch_request(target.topic_id))
    expect(response.record_count == RECORDS, f"E1 (a): {response.record_count} records")
    _expect_prompt(response, pace, "E1 (a)")
    what = "defaults: min.bytes 1, max.wait 500"
    return _step("E1 (a)", what, response, times_of)


def _out_of_reach(target: _Target, pace: Pace, times_of: TimesOf) -> list[Step]:
    wait_ms, topic_id = pace.wait_ms, target.topic_id
    with FetchClient(target.port, f"{target.topic}-b") as client:
        first = client.timed_fetch(
            fetch_request(topic_id, min_bytes=MIB, max_wait_ms=wait_ms, session=(0, 0))
        )
        expect(first.record_count == RECORDS, f"E1 (b): {first.record_count} records")
        expect(first.session_id != 0, "E1 (b): no session was made")
        _expect_waited(first, wait_ms, pace, "E1 (b)")
        session_id = first.session_id
        then = client.timed_fetch(
            fetch_request(
                topic_id, offset=RECORDS, min_bytes=MIB, max_wait_ms=wait_ms, session=(session_id, 1)
            )
        )
        expect(then.partitions == 0, f"E1 (b): {then.partitions} partitions for nothing new")
        expect(then.session_id == session_id, f"E1 (b): session {then.session_id}, not {session_id}")
        _expect_waited(then, wait_ms, pace, "E1 (b), next fetch")
        closed = client.timed_fetch(
            fetch_request(min_bytes=MIB, max_wait_ms=wait_ms, session=(session_id, -1))
        )
        expect(closed.session_id == 0, f"E1 (b): session {closed.session_id} after its end")
        _expect_prompt(closed, pace, "E1 (b), close")
    return [
        _step("E1 (b)", f"min.bytes 1 MiB, max.wait {wait_ms}", first, times_of),
        _step("E1 (b)", f"then in its session, at {RECORDS}", then, times_of),
        _step("E1 (b)", "session epoch -1", closed, times_of),
    ]


def _woken(producer: FetchClient, target: _Target, pace: Pace, times_of: TimesOf) -> Step:
    with FetchClient(target.port, f"{target.topic}-c") as client:
        request = fetch_request(target.topic_id, offset=RECORDS, max_wait_ms=pace.woken_wait_ms)
        client.ask(messages.ApiVersionsRequest(), 0)  # the connection is accepted
        client.send_fetch(request)
        for _ in range(2):  # after a whole turn of the broker's loop, the fetch waits
            producer.ask(messages.ApiVersionsRequest(), 0)
        time.sleep(pace.record_after_ms / 1000)
        producer.append(target.topic, current_batch(1, VALUE_BYTES))
        appended_s = time.perf_counter()
        response = client.receive_fetch()
        latency_ms = (time.perf_counter() - appended_s) * 1000
    expect(response.record_count == 1, f"E1 (c): {response.record_count} records")
    expect(response.high_watermark == RECORDS + 1, f"E1 (c): HW {response.high_watermark}")
    expect(response.took_ms >= pace.record_after_ms - 5, "E1 (c): responded before the record came")
    expect(latency_ms < pace.late_ms, f"E1 (c): {latency_ms:.1f} ms after the append")
    return _step(
        "E1 (c)",
        f"waiting at the end; a record comes after {pace.record_after_ms / 1000:g} s",
        response,
        times_of,
        observed=f"{_seen(response)}, {latency_ms:.1f} ms after the produce response",
    )


def pipelined_request(port: int, topic: str, pace: Pace, *, mute: bool) -> Step:
    """Check that a request pipelined after a waiting fetch completes it, or with `mute` does not (F33)."""
    with FetchClient(port, f"{topic}-behind") as client:
        topic_id = client.create_topic(topic)
        fetch = fetch_request(topic_id, max_wait_ms=pace.pipelined_wait_ms)
        api_versions = messages.ApiVersionsRequest()
        client.ask(api_versions, 0)
        client.send_fetch(fetch)
        client.send(api_versions, 0)
        took_ms = client.receive_fetch().took_ms
        client.receive()
    if mute:
        expect(took_ms >= pace.pipelined_wait_ms - 5, f"muted, but responded after {took_ms:.1f} ms")
    else:
        expect(took_ms < pace.late_ms, f"{took_ms:.1f} ms behind a parked fetch")
    return Step(
        experiment="F33",
        what="another request behind a parked fetch",
        observed="waits its turn" if mute else "ends the wait",
        took_ms=took_ms,
    )


def _let_threads_start(pid: int) -> None:
    """Wait for a stable thread count. A new topic's first flush starts a worker thread, for example."""
    stable_since, known = time.monotonic(), 0
    deadline = stable_since + THREADS_TIMEOUT_S
    while time.monotonic() < min(stable_since + THREADS_STABLE_S, deadline):
        threads = read_counters(pid).threads
        if threads != known:
            stable_since, known = time.monotonic(), threads
        time.sleep(0.05)


def parked(port: int, topic: str, pace: Pace, side: BrokerSide) -> Step:
    """Check that a parked fetch costs one delayed operation and no thread, and measure its CPU (E2)."""
    pid = side.pid
    with FetchClient(port, f"{topic}-parked") as client:
        topic_id = client.create_topic(topic)
        expect(side.delayed_fetches() == 0, "E2: something is parked already")
        _let_threads_start(pid)
        request = fetch_request(topic_id, max_wait_ms=pace.parked_ms)
        before = read_counters(pid)
        client.send_fetch(request)
        time.sleep(pace.parked_ms / 2000)
        waiting, during = side.delayed_fetches(), read_counters(pid).since(before)
        response = client.receive_fetch()
    expect(waiting == 1, f"E2: {waiting} delayed operations")
    expect(side.delayed_fetches() == 0, "E2: a delayed operation is left behind")
    expect(during.threads == before.threads, f"E2: {during.threads - before.threads} more threads")
    expect(response.record_count == 0, "E2: records out of nowhere")
    _expect_waited(response, pace.parked_ms, pace, "E2")
    return _step(
        "E2",
        f"a fetch parked for {pace.parked_ms / 1000:g} s",
        response,
        side.times_of,
        observed=f"1 delayed operation, {during.threads - before.threads} more threads, "
        f"{during.cpu_s * 1000:.0f} ms of CPU in {pace.parked_ms / 2000:g} s, empty",
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class LargeRead:
    """The measurements of one large Fetch (E3).

    Attributes:
        slice_bytes: the size of the response's records.
        counted: the change in the kernel's counters for the broker process.
        sent: the broker's own counters.
        traced: bytes by system call in a second run; empty without strace.
    """

    slice_bytes: int
    counted: ProcessCounters
    sent: SentBytes
    traced: dict[str, int]
    step: Step


def fill(port: int, topic: str) -> bytes:
    """Create a topic with 48 batches of one 1 MB record, and return its id."""
    batch = current_batch(1, SLICE_VALUE_BYTES)
    with FetchClient(port, f"{topic}-fill") as client:
        topic_id = client.create_topic(topic)
        for _ in range(SLICE_BATCHES):
            client.append(topic, batch)
    return topic_id


def warm_up(port: int, topic: str, tls: ssl.SSLContext | None = None) -> None:
    """Fetch from a new topic, so that the broker has loaded its Fetch code."""
    with FetchClient(port, topic, tls) as client:
        client.create_topic(topic)


def large_read(
    port: int,
    topic_id: bytes,
    log_file: Path,
    side: BrokerSide,
    *,
    strace_output: Path,
    tls: ssl.SSLContext | None = None,
) -> LargeRead:
    """E3: read a whole topic with one Fetch, over plaintext (sendfile) or TLS (read, encrypt, send).

    Args:
        port: of a listener with fetch.mode=zero_copy, which has no effect with TLS.
        log_file: the partition's only segment, for comparison.
    """
    protocol = "plaintext" if tls is None else "TLS"
    pid, sent_bytes = side.pid, side.sent_bytes
    request = fetch_request(topic_id, max_wait_ms=0, max_bytes=54 * MIB, partition_max_bytes=54 * MIB)
    # A kernel may evict unmapped pages at any time, and the broker would then verify the file again (F48).
    with log_file.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as mapped:
        written = mapped.read()
        with FetchClient(port, "e3-first", tls) as client:
            client.timed_fetch(request)  # the first read after a restart also verifies the file
        with FetchClient(port, f"e3-{protocol}", tls) as client:
            sent, before = sent_bytes(), read_counters(pid)
            response = client.timed_fetch(request)
            counted, now = read_counters(pid).since(before), sent_bytes()
        with Strace(pid, strace_output) as strace, FetchClient(port, f"e3-{protocol}-traced", tls) as client:
            traced = client.timed_fetch(request)
    expect(len(response.records) == len(written), f"E3: {len(response.records)} of {len(written)} bytes came")
    expect(response.records == written, "E3: other bytes than the log's")
    expect(traced.records == written, "E3: other bytes than the log's, traced")
    own = SentBytes(zero_copy=now.zero_copy - sent.zero_copy, staged=now.staged - sent.staged)
    slice_bytes = len(written)
    # sendfile counts as both a read and a write. With TLS, OpenSSL writes the encrypted bytes.
    copied = counted.read_bytes - (counted.written_bytes if tls is None else 0)
    if tls is None:
        expect(own == SentBytes(zero_copy=slice_bytes, staged=0), f"E3: the broker counted {own}")
        expect(abs(copied) < OWN_READS_BYTES_MAX, f"E3: the process read {copied} bytes itself")
    else:
        expect(own == SentBytes(zero_copy=0, staged=slice_bytes), f"E3: the broker counted {own}")
        expect(copied >= slice_bytes, f"E3: only {copied} bytes were read")
        expect(counted.written_bytes > slice_bytes, f"E3: {counted.written_bytes} bytes were encrypted")
    by_call = dict(strace.bytes_by_call)
    if strace.available:
        _check_trace(by_call, slice_bytes, sendfile=tls is None)
    observed = (
        f"sendfile {own.zero_copy / 1e6:.1f} MB, read {max(copied, 0) / 1e6:.3f} MB{trace_summary(strace)}"
    )
    step = _step(
        "E3", f"{slice_bytes / 1e6:.1f} MB over {protocol}", response, side.times_of, observed=observed
    )
    return LargeRead(slice_bytes=slice_bytes, counted=counted, sent=own, traced=by_call, step=step)


def trace_summary(strace: Strace) -> str:
    """Return a text with the megabytes of sendfile and pread that strace saw; empty without strace."""
    sent = strace.bytes_by_call.get("sendfile", 0)
    reads = sum(strace.bytes_by_call.get(call, 0) for call in ("pread64", "preadv", "preadv2"))
    return f"; strace: sendfile {sent / 1e6:.1f}, pread {reads / 1e6:.3f}" if strace.available else ""


def _check_trace(by_call: dict[str, int], slice_bytes: int, *, sendfile: bool) -> None:
    reads = sum(by_call.get(call, 0) for call in ("pread64", "preadv", "preadv2", "read"))
    sent = by_call.get("sendfile", 0)
    if sendfile:
        expect(sent == slice_bytes, f"E3: strace saw sendfile move {sent} of {slice_bytes} bytes")
        expect(reads < OWN_READS_BYTES_MAX, f"E3: strace saw {reads} bytes read")
    else:
        expect(sent == 0, f"E3: strace saw sendfile move {sent} bytes")
        expect(reads >= slice_bytes, f"E3: strace saw {reads} of {slice_bytes} bytes read")
