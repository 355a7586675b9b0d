"""One connection without sockets: ordering, pausing, partial sends, disconnects and leases."""

import errno
import logging
import random

import pytest

from barnabas.base.errors import ProtocolError
from barnabas.net.connection import (
    READ_INTEREST,
    REQUESTS_PER_TURN_MAX,
    Connection,
    ConnectionState,
    InputState,
)
from barnabas.net.connection_output import SMALL_RESPONSES_MS
from barnabas.net.listener_config import FetchMode, ListenerConfig
from barnabas.net.output import BULK_TURN_BYTES, SHARED_TURN_BYTES
from barnabas.net.pipeline import Pipeline
from barnabas.net.reactor import RECEIVE_BUFFER_BYTES
from barnabas.system.poller import EPOLLHUP, EPOLLIN, EPOLLOUT, EPOLLRDHUP
from barnabas.system.region import FileSlice
from tests.unit.net.doubles import RESET, Bench, echo, framed, leased


def test_a_request_costs_one_receive_and_one_send() -> None:
    bench = Bench(echo)
    bench.arrive(framed(b"hello"))
    assert bench.answers == [b"hello"]
    assert bench.transport.calls == ["send"]
    assert bench.traffic.reads == 1
    assert not bench.connection.requests_in_flight


def test_pipelined_responses_are_in_order_for_every_split_of_the_input() -> None:
    bodies = [b"a", b"bb", b"ccc", b"dddd"]
    stream = framed(*bodies)
    for first in range(1, len(stream)):
        for second in range(first + 1, len(stream)):
            bench = Bench(echo)
            bench.arrive(stream[:first], stream[first:second], stream[second:])
            bench.run()
            assert bench.answers == bodies


def test_pipelined_responses_share_a_send() -> None:
    bench = Bench(echo)
    bench.arrive(framed(*[b"x"] * 10))
    assert len(bench.answers) == 10
    assert bench.transport.calls == ["send"]


def test_pipelined_requests_are_capped_per_iteration() -> None:
    bench = Bench(echo)
    bench.arrive(framed(*[b"x"] * (REQUESTS_PER_TURN_MAX + 5)))
    assert len(bench.handler.received) == REQUESTS_PER_TURN_MAX
    assert bench.loop.advancing == [bench.connection]
    bench.run()
    assert len(bench.answers) == REQUESTS_PER_TURN_MAX + 5


def test_f33_one_request_is_in_flight_and_the_handler_is_notified_once_of_the_next() -> None:
    bench = Bench()
    bench.arrive(framed(b"parked", b"next", b"later"))
    assert bench.handler.received == [b"parked"]
    assert bench.handler.waiting == [b"next"]
    assert bench.loop.interest == EPOLLRDHUP  # reading pauses, but a FIN is still noticed
    bench.poll(EPOLLIN)
    bench.connection.respond([b"1"])
    assert bench.handler.received == [b"parked"], "not within respond: the caller may be answering many"
    bench.run()
    assert bench.handler.received == [b"parked", b"next"]
    assert bench.handler.waiting == [b"next", b"later"]
    bench.connection.respond([b"2"])
    bench.run()
    bench.connection.respond([b"3"])
    assert bench.answers == [b"1", b"2", b"3"]
    assert bench.loop.interest == READ_INTEREST


def test_f33_the_handler_may_complete_a_parked_request_when_another_arrives() -> None:
    bench = Bench()
    bench.handler.on_waiting = lambda connection, frame: connection.respond([b"early"])
    bench.arrive(framed(b"parked"))
    bench.arrive(framed(b"next"))
    assert bench.handler.received == [b"parked", b"next"]
    assert bench.answers == [b"early"]


def test_f33_a_partial_request_after_the_one_in_flight_is_still_read() -> None:
    bench = Bench()
    bench.arrive(framed(b"parked"), framed(b"next")[:5])
    assert bench.loop.interest == READ_INTEREST
    assert bench.handler.waiting == []
    bench.arrive(framed(b"next")[5:])
    assert bench.handler.waiting == [b"next"]


def test_f31_fin_while_parked_closes_at_once() -> None:
    bench = Bench()
    bench.arrive(framed(b"parked"), b"")
    assert bench.connection.state is ConnectionState.CLOSED
    assert bench.handler.closed == 1
    assert bench.transport.is_closed


def test_f31_fin_while_parked_and_not_reading_closes_at_once() -> None:
    bench = Bench()
    bench.arrive(framed(b"parked", b"next"))
    bench.poll(EPOLLRDHUP)
    assert bench.handler.closed == 1


@pytest.mark.parametrize("mask", [EPOLLHUP, EPOLLHUP | EPOLLIN | EPOLLRDHUP])
def test_f31_reset_while_parked_closes_at_once(mask: int) -> None:
    bench = Bench()
    bench.arrive(framed(b"parked"))
    bench.poll(mask)
    assert bench.handler.closed == 1


def test_requests_received_before_a_fin_are_handled() -> None:
    bench = Bench(lambda connection, frame: connection.complete_without_response())
    bench.transport.incoming.extend([framed(b"1", b"2"), framed(b"3"), b""])
    for _ in range(3):
        bench.poll(EPOLLIN | EPOLLRDHUP)
    assert bench.handler.received == [b"1", b"2", b"3"]
    assert bench.handler.closed == 1
    assert not bench.transport.outgoing


def test_acks_0_requests_are_still_handled_after_a_send_fails() -> None:
    def answer(connection: Connection, frame: bytes) -> None:
        if frame == b"metadata":
            connection.respond([b"cluster"])
        else:
            connection.complete_without_response()

    bench = Bench(answer)
    bench.transport.send_error = BrokenPipeError(errno.EPIPE, "pipe")
    bench.transport.incoming.extend([framed(b"metadata"), framed(b"acks=0", b"metadata", b"acks=0"), RESET])
    bench.poll(EPOLLIN)
    for _ in range(2):
        bench.poll(EPOLLHUP)
    assert bench.handler.received == [b"metadata", b"acks=0", b"metadata", b"acks=0"]
    assert bench.handler.closed == 1


def test_a_request_that_parks_after_a_failed_send_closes_the_connection() -> None:
    bench = Bench(lambda connection, frame: connection.respond([b"x"]) if frame == b"1" else None)
    bench.transport.send_error = BrokenPipeError(errno.EPIPE, "pipe")
    bench.arrive(framed(b"1", b"2"))
    bench.run()
    assert bench.handler.closed == 1


def test_f42_partial_sends_end_with_the_same_bytes() -> None:
    _, file = leased(bytes(range(256)) * 2000)
    for seed in range(50):
        rng = random.Random(seed)
        mode = rng.choice(list(FetchMode))
        bench = Bench(config=ListenerConfig(fetch_mode=mode))
        bench.transport.file = file.file  # type: ignore[assignment]
        bench.transport.rooms.extend(rng.choice([0, 1, 3, 1000, 70_000, 400_000]) for _ in range(40))
        parts = [b"head", FileSlice(file, 10, 200_000), b"mid", b"", FileSlice(file, 5, 50), b"t" * 90_000]
        expected = b"".join(part.read() if isinstance(part, FileSlice) else part for part in parts)
        bench.arrive(framed(b"fetch"))
        bench.connection.respond(parts)
        for _ in range(200):
            if bench.loop.interest & EPOLLOUT:
                bench.poll(EPOLLOUT)
            bench.loop.turn()
        assert bench.answers == [expected]
        assert file.holders == 1, f"seed {seed}: a slice was not released"
        assert bench.loop.interest == READ_INTEREST
        assert not bench.transport.is_corked


def test_f41_all_fetch_modes_send_the_same_bytes_and_count_them_by_path() -> None:
    outputs = []
    for mode in FetchMode:
        _, file = leased(bytes(range(256)) * 1000)
        bench = Bench(config=ListenerConfig(fetch_mode=mode, zero_copy_min_bytes=1000))
        bench.transport.file = file.file  # type: ignore[assignment]
        bench.arrive(framed(b"fetch"))
        bench.connection.respond([b"h", FileSlice(file, 0, 100), b"m", FileSlice(file, 100, 5000), b"t"])
        outputs.append(bytes(bench.transport.outgoing))
        counters = bench.traffic.output
        ways = (counters.zero_copy_bytes, counters.staged_bytes)
        assert ways == {"auto": (5000, 100), "zero_copy": (5100, 0), "heap": (0, 5100)}[mode.value]
        assert file.holders == 1
    assert outputs[0] == outputs[1] == outputs[2]


def test_f41_small_slices_go_out_with_one_send() -> None:
    _, file = leased(b"r" * 1024)
    bench = Bench()
    bench.arrive(framed(b"fetch"))
    bench.connection.respond([b"head", FileSlice(file, 0, 1024), b"tail"])
    assert bench.transport.calls == ["send"]


@pytest.mark.parametrize("mode", list(FetchMode))
@pytest.mark.parametrize("small_answer_age_ms", [0, SMALL_RESPONSES_MS, SMALL_RESPONSES_MS + 1])
def test_a_large_response_is_sent_over_several_iterations(mode: FetchMode, small_answer_age_ms: int) -> None:
    turn_bytes = SHARED_TURN_BYTES if small_answer_age_ms <= SMALL_RESPONSES_MS else BULK_TURN_BYTES
    memory, file = leased(bytes(5 * turn_bytes))
    bench = Bench(config=ListenerConfig(fetch_mode=mode))
    bench.loop.small_answer_ms = bench.loop.now_ms - small_answer_age_ms
    bench.transport.file = memory
    bench.arrive(framed(b"fetch"))
    bench.connection.respond([FileSlice(file, 0, 5 * turn_bytes)])
    for turn in range(1, 6):
        assert (turn - 0.1) * turn_bytes <= len(bench.transport.outgoing) <= (turn + 0.2) * turn_bytes
        assert bench.loop.interest == READ_INTEREST, "no system calls to wait for what is writable"
        bench.loop.turn()
    bench.run()
    assert len(bench.answers[0]) == 5 * turn_bytes


def test_sending_a_small_response_records_its_time_in_the_event_loop() -> None:
    bench = Bench(lambda connection, _: connection.respond([b"small"]))
    bench.arrive(framed(b"fetch"))
    assert bench.loop.small_answer_ms == bench.loop.now_ms


def test_requests_are_not_read_while_a_slow_reader_has_unsent_output() -> None:
    bench = Bench(lambda connection, frame: connection.respond([bytes(300_000)]))
    bench.transport.rooms.extend([100_000])
    bench.arrive(framed(b"1"))
    assert bench.loop.interest == EPOLLOUT | EPOLLRDHUP
    bench.arrive(framed(b"2"))
    assert bench.handler.received == [b"1"]
    bench.poll(EPOLLOUT)
    bench.poll(EPOLLIN)
    assert bench.handler.received == [b"1", b"2"]


def test_a_half_closed_peer_gets_its_response_before_the_close() -> None:
    bench = Bench(lambda connection, frame: connection.respond([bytes(300_000)]))
    bench.transport.rooms.extend([100_000])
    bench.arrive(framed(b"1"))
    bench.poll(EPOLLRDHUP)
    assert bench.loop.interest == EPOLLOUT  # or the level-triggered FIN would cause a busy loop
    bench.poll(EPOLLOUT)
    assert len(bench.answers) == 1
    bench.arrive(b"")
    assert bench.handler.closed == 1


@pytest.mark.parametrize("mode", list(FetchMode))
def test_f42_a_file_truncated_under_its_slice_closes_and_logs_the_cause(
    mode: FetchMode, caplog: pytest.LogCaptureFixture
) -> None:
    memory, file = leased(bytes(500_000))
    bench = Bench(config=ListenerConfig(fetch_mode=mode))
    bench.transport.file = memory
    bench.transport.rooms.extend([70_000])
    bench.arrive(framed(b"fetch"))
    memory.content = bytes(90_000)
    bench.connection.respond([b"h", FileSlice(file, 0, 500_000), b"t"])
    for _ in range(10):
        if bench.connection.is_open:
            bench.poll(EPOLLOUT)
            bench.loop.turn()
    assert bench.handler.closed == 1
    assert file.holders == 1
    assert "ends" in caplog.text


@pytest.mark.parametrize("length", [1000, 500_000])
@pytest.mark.parametrize("mode", list(FetchMode))
def test_f43_a_read_error_is_reported_as_a_failed_slice(mode: FetchMode, length: int) -> None:
    memory, file = leased(bytes(500_000))
    memory.error = OSError(errno.EIO, "disk")
    bench = Bench(config=ListenerConfig(fetch_mode=mode))
    bench.transport.file = memory
    bench.arrive(framed(b"fetch"))
    bench.connection.respond([b"h", FileSlice(file, 0, length), b"t"])
    assert [cause.errno for _, cause in bench.loop.failed_slices] == [errno.EIO]
    assert bench.handler.closed == 1
    assert file.holders == 1


def test_f43_a_socket_error_is_not_reported_as_a_failed_slice() -> None:
    memory, file = leased(bytes(500_000))
    memory.error = RESET  # what sendfile raises for the socket
    bench = Bench(config=ListenerConfig(fetch_mode=FetchMode.ZERO_COPY))
    bench.transport.file = memory
    bench.arrive(framed(b"fetch"))
    bench.connection.respond([b"h", FileSlice(file, 0, 500_000)])
    assert bench.loop.failed_slices == []
    assert file.holders == 1


def test_f22_slices_are_released_when_the_connection_is_gone() -> None:
    memory, file = leased(bytes(500_000))
    bench = Bench()
    bench.transport.file = memory
    bench.transport.rooms.extend([100_000, 0])
    bench.arrive(framed(b"fetch"))
    bench.connection.respond([FileSlice(file, 0, 200_000), FileSlice(file, 0, 200_000)])
    assert file.holders == 3
    bench.connection.close("test")
    assert file.holders == 1
    bench.connection.respond([FileSlice(file, 0, 10)])
    assert file.holders == 1


def test_responding_twice_raises_and_releases_the_slice() -> None:
    _, file = leased(bytes(10))
    bench = Bench(echo)
    bench.arrive(framed(b"x"))
    with pytest.raises(RuntimeError):
        bench.connection.respond([FileSlice(file, 0, 10)])
    assert file.holders == 1
    with pytest.raises(RuntimeError):
        bench.connection.complete_without_response()


@pytest.mark.parametrize("length", [0, -1, 2**31 - 1])
def test_a_bad_length_closes_the_connection_after_earlier_responses(
    length: int, caplog: pytest.LogCaptureFixture
) -> None:
    bench = Bench(echo)
    bench.arrive(framed(b"good") + length.to_bytes(4, "big", signed=True) + b"junk")
    assert bench.answers == [b"good"]
    assert bench.handler.closed == 1
    assert bench.connection.id in caplog.text


def test_a_frame_at_the_limit_passes_and_one_byte_more_does_not() -> None:
    for size, closed in ((100, 0), (101, 1)):
        bench = Bench(echo, config=ListenerConfig(socket_request_max_bytes=100))
        bench.arrive(framed(bytes(size)))
        assert bench.handler.closed == closed


@pytest.mark.parametrize(
    ("error", "level"), [(ProtocolError("nonsense"), logging.WARNING), (KeyError("bug"), logging.ERROR)]
)
@pytest.mark.parametrize("pipelined", [False, True])
def test_a_handler_exception_is_logged_and_closes_the_connection(
    error: Exception, level: int, pipelined: bool, caplog: pytest.LogCaptureFixture
) -> None:
    def answer(connection: Connection, frame: bytes) -> None:
        raise error

    bench = Bench(answer)
    bench.arrive(framed(b"x", b"y") if pipelined else framed(b"x"))
    assert bench.handler.closed == 1
    assert bench.handler.received == [b"x"]
    assert [record.levelno for record in caplog.records] == [level]


def test_log_messages_about_invalid_frames_are_throttled_across_connections(
    caplog: pytest.LogCaptureFixture,
) -> None:
    bench = Bench()
    for _ in range(500):
        other = Bench()
        other.loop.throttle = bench.loop.throttle
        other.arrive(b"\xff\xff\xff\xff\xff")
    assert len(caplog.records) <= 20


def test_close_after_flush_sends_the_pending_response_before_closing() -> None:
    def answer(connection: Connection, frame: bytes) -> None:
        connection.respond([bytes(200_000)])
        connection.close_after_flush("authentication failed")

    bench = Bench(answer)
    bench.transport.rooms.extend([50_000])
    bench.arrive(framed(b"1"))
    assert bench.connection.state is ConnectionState.DRAINING
    bench.poll(EPOLLOUT)
    assert len(bench.answers) == 1
    assert bench.transport.has_finished
    assert bench.handler.closed == 1


def test_close_after_flush_drops_the_remaining_pipelined_requests() -> None:
    def answer(connection: Connection, frame: bytes) -> None:
        connection.respond([frame])
        connection.close_after_flush("enough")

    bench = Bench(answer)
    bench.arrive(framed(b"1", b"2", b"3"))
    bench.run()
    assert bench.answers == [b"1"]
    assert bench.handler.closed == 1


def test_shutdown_completes_the_request_in_flight_and_drops_the_next() -> None:
    bench = Bench()
    bench.arrive(framed(b"parked", b"next"))
    bench.loop.is_stopping = True
    bench.connection.begin_stopping()
    assert bench.connection.is_open
    bench.connection.respond([b"done"])
    bench.run()
    assert bench.answers == [b"done"]
    assert bench.handler.received == [b"parked"]
    assert bench.handler.closed == 1


def test_a_handler_may_close_the_connection_in_request_received_or_request_waiting() -> None:
    for pieces in ([framed(b"x")], [framed(b"x", b"y", b"z")]):
        bench = Bench(lambda connection, frame: connection.close("no"))
        bench.arrive(*pieces)
        assert bench.handler.received == [b"x"]
        assert bench.handler.closed == 1
    bench = Bench()
    bench.handler.on_waiting = lambda connection, frame: connection.close("no")
    bench.arrive(framed(b"x", b"y"))
    assert bench.handler.closed == 1


@pytest.mark.repeats(cases=22)
@pytest.mark.quick(cases=9)
@pytest.mark.parametrize("seed", range(100))
def test_random_socket_events_keep_responses_in_order_and_release_all_slices(seed: int) -> None:
    rng = random.Random(seed)
    memory, file = leased(bytes(400_000))
    config = ListenerConfig(fetch_mode=rng.choice(list(FetchMode)), zero_copy_min_bytes=2000)

    def respond(connection: Connection, frame: bytes) -> None:
        size = int.from_bytes(frame[:4], "big")
        connection.respond([frame[:4], FileSlice(file, 0, size), frame[4:8]])

    def answer(connection: Connection, frame: bytes) -> None:
        if rng.random() < 0.6:
            respond(connection, frame)
        else:
            parked.append((connection, frame))

    parked: list[tuple[Connection, bytes]] = []
    bench = Bench(answer, config=config)
    bench.transport.file = memory
    sizes = [rng.choice([0, 10, 3000, 150_000]) for _ in range(30)]
    stream = framed(*[s.to_bytes(4, "big") + bytes(rng.choice([4, 50, 80_000])) for s in sizes])
    while stream:
        cut = rng.randrange(1, 60_000)
        bench.transport.incoming.append(stream[:cut])
        stream = stream[cut:]
    bench.transport.rooms.extend(rng.choice([0, 7, 5000, 200_000, 10**7]) for _ in range(100))
    for _ in range(3000):
        choice = rng.random()
        if not bench.connection.is_open:
            break
        if parked and choice < 0.3:
            respond(*parked.pop())
        elif choice < 0.6 and bench.loop.interest & EPOLLIN:
            bench.poll(EPOLLIN)
        elif choice < 0.8 and bench.loop.interest & EPOLLOUT:
            bench.poll(EPOLLOUT)
        else:
            bench.loop.turn()
        if seed % 5 == 0 and rng.random() < 0.002:
            bench.poll(EPOLLHUP)
    if bench.connection.is_open:
        assert [int.from_bytes(a[:4], "big") for a in bench.answers] == sizes
        assert all(len(a) == s + 8 for a, s in zip(bench.answers, sizes, strict=True))
        bench.connection.close("end of the test")
    for connection, frame in parked:
        respond(connection, frame)
    assert file.holders == 1
    assert bench.handler.closed == 1


def test_buffered_output_stays_bounded_for_a_peer_that_pipelines_without_reading() -> None:
    answer = bytes(100_000)
    bench = Bench(lambda connection, frame: connection.respond([answer]))
    bench.transport.rooms.extend([0] * 10_000)
    bench.arrive(b"".join(framed(b"%d" % number) for number in range(200)))
    for _ in range(50):
        bench.loop.turn()
        bench.poll(bench.loop.interest)
    waiting_bytes = bench.connection._output.waiting_bytes
    assert waiting_bytes < 2 * len(answer)
    bench.transport.rooms.clear()
    for _ in range(200):
        bench.poll(bench.loop.interest)
        bench.loop.turn()
    assert len(bench.transport.outgoing) == 200 * (4 + len(answer))


def test_a_paused_request_is_handled_again_on_resume_before_later_ones() -> None:
    bench = Bench(lambda connection, frame: connection.pause(memoryview(frame)))
    bench.arrive(framed(b"1", b"2"))
    bench.run()
    assert (bench.connection.input_state, bench.loop.interest) == (InputState.PAUSED, 0)
    assert bench.connection.is_busy
    assert bench.handler.waiting == []
    bench.handler.answer = echo
    bench.connection.resume()
    bench.run()
    assert bench.handler.received == [b"1", b"1", b"2"]
    assert bench.answers == [b"1", b"2"]
    assert bench.connection.requests_received == 2
    assert (bench.connection.input_state, bench.loop.interest) == (InputState.READING, READ_INTEREST)


@pytest.mark.parametrize("size", [65_533, 100_000, RECEIVE_BUFFER_BYTES - 4, RECEIVE_BUFFER_BYTES - 3])
@pytest.mark.parametrize("arrived", [20_000, 40_000, 65_536, 70_000, None])
def test_a_large_request_is_reassembled_whatever_its_first_read_size(size: int, arrived: int | None) -> None:
    body = random.Random(size).randbytes(size)
    stream = framed(body, b"next")
    bench = Bench(echo)
    bench.arrive(stream[:arrived])
    if arrived is None and size <= RECEIVE_BUFFER_BYTES - 4:
        assert bench.handler.received == [body], "in one loop iteration"
    if rest := stream[arrived or len(stream) :]:
        bench.transport.incoming.append(rest)
    while bench.transport.incoming:
        bench.poll(EPOLLIN)
        bench.run()
    assert bench.answers == [body, b"next"]


@pytest.mark.parametrize("end", [b"", RESET])
def test_a_disconnect_during_a_large_request_frees_its_memory(end: bytes | OSError) -> None:
    bench = Bench(echo)
    bench.transport.incoming.extend([framed(bytes(100_000))[:65_536], end])
    bench.poll(EPOLLIN)
    assert (bench.handler.received, bench.handler.closed, bench.loop.memory.held_bytes) == ([], 1, 0)


def outlive_peer(connection, _request):
    connection.outlive_peer()


def test_f31_a_fin_closes_a_parked_request_even_if_the_previous_one_allowed_a_half_close() -> None:
    bench = Bench(outlive_peer)
    bench.arrive(framed(b"1"))
    bench.connection.respond([b"1"])
    bench.handler.answer = None
    bench.arrive(framed(b"2"), b"")
    assert bench.handler.closed == 1


def test_f33_a_third_pipelined_request_starts_when_the_second_completes_and_the_first_still_waits() -> None:
    bench = Bench()
    pipeline = Pipeline(bench.connection)

    def start_if_admitted(connection, frame):
        if pipeline.admits(len(frame)):
            connection.deliver_ahead()

    bench.handler.on_waiting = start_if_admitted
    bench.arrive(framed(b"waiting"))
    pipeline.add("waiting")
    bench.arrive(framed(b"slow", b"next"))
    bench.run()
    assert bench.handler.received == [b"waiting", b"slow"]
    pipeline.complete("slow", bench.connection.complete_without_response)
    bench.run()
    assert bench.handler.received == [b"waiting", b"slow", b"next"]


@pytest.mark.parametrize("requests", [[b"1"], [b"1", b"2"]])
def test_a_request_that_allows_a_half_close_gets_its_response_after_a_fin(requests: list[bytes]) -> None:
    bench = Bench(outlive_peer)
    bench.arrive(framed(*requests))
    bench.poll(EPOLLRDHUP)
    assert (bench.connection.is_open, bench.loop.interest) == (True, 0)
    bench.handler.answer = echo
    bench.connection.respond([b"1"])
    bench.run()
    assert bench.answers == requests
    assert bench.loop.interest == READ_INTEREST
    bench.arrive(b"")
    assert bench.handler.closed == 1


def test_a_hangup_after_a_half_close_closes_the_connection() -> None:
    bench = Bench(outlive_peer)
    bench.arrive(framed(b"1"), b"")
    bench.transport.incoming.append(b"")
    bench.poll(EPOLLHUP)
    assert bench.handler.closed == 1


@pytest.mark.parametrize("requests", [[b"1"], [b"1", b"2"]])
def test_f31_a_request_that_parks_after_a_half_close_closes_the_connection(requests: list[bytes]) -> None:
    bench = Bench(outlive_peer)
    bench.arrive(framed(*requests), b"")
    bench.connection.end_with_peer()
    bench.run()
    assert bench.loop.interest & EPOLLRDHUP
    bench.transport.incoming.append(b"")
    bench.poll(bench.loop.interest)
    assert bench.handler.closed == 1


def test_the_socket_is_polled_again_after_a_pause_that_ends_with_buffered_input() -> None:
    bench, stream = Bench(echo), framed(b"a large request")
    bench.arrive(stream[:6])
    bench.connection.pause()
    bench.transport.incoming.append(stream[6:10])
    bench.transport.has_unread = True
    bench.connection.resume()
    bench.loop.turn()
    assert bench.connection.bytes_received == 10
    assert bench.loop.interest == READ_INTEREST


def test_a_request_that_allows_a_half_close_defers_reading_the_fin_until_it_responds() -> None:
    bench = Bench(outlive_peer)
    bench.arrive(framed(b"1"))
    bench.transport.incoming.append(b"")
    bench.poll(EPOLLIN | EPOLLRDHUP)
    assert (list(bench.transport.incoming), bench.loop.interest) == ([b""], 0)
    bench.connection.respond([b"1"])
    bench.run()
    bench.poll(bench.loop.interest)
    assert (bench.answers, bench.handler.closed) == ([b"1"], 1)
