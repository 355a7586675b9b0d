"""The cost of the seven application requests, and of commits, inside the broker, without sockets.

    python -m benchmarks.micro.hot_path [--only TEXT] [--profile | --instructions]

Frames go straight to the dispatcher and responses are discarded, so sending fetched records is not included.
--instructions counts user-space instructions under Valgrind, which other load on the machine does not affect:
it is the difference between two processes that handle different numbers of requests.
"""

import argparse
import cProfile
import os
import pstats
import re
import shutil
import statistics
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

from barnabas import native
from barnabas.config.settings import load_settings
from barnabas.controller.topic_changes import TopicCreation
from barnabas.fetch import response
from barnabas.net.contracts import ClientConnection
from barnabas.protocol import messages as m
from barnabas.protocol.frames import decode_response_header
from barnabas.server.broker import Broker
from barnabas.system.region import FileSlice
from benchmarks.traffic import HEADLINE, VERSIONS, BenchmarkError, Fetch, Produce, checked
from harness.sim.clock import ManualClock
from harness.wire import LENGTH_BYTES, frame_of


class Commit(NamedTuple):
    partitions: int

    def request(self, _topic_id: bytes) -> m.Message:
        offsets = [
            m.OffsetCommitRequestOffsetCommitRequestPartition(partition_index=index, committed_offset=1000)
            for index in range(self.partitions)
        ]
        topic = m.OffsetCommitRequestOffsetCommitRequestTopic(name="orders", partitions=offsets)
        return m.OffsetCommitRequest(group_id="billing", topics=[topic])


class Idle(Fetch):
    """What an idle consumer sends: an incremental fetch that parks, and times out."""


CASES = HEADLINE | {
    "Idle fetch in a session of 12 partitions": Idle(12, offset=10),
    "OffsetCommit, 1 partition": Commit(1),
    "OffsetCommit, 12 partitions": Commit(12),
}


class Sink(ClientConnection):
    """A connection that keeps the last response and sends nothing."""

    listener_name = "PLAINTEXT"
    peer_host = "127.0.0.1"
    id = "127.0.0.1:9092-127.0.0.1:50000-1"
    is_open = True
    responses = 0

    def respond(self, parts: list[bytes | memoryview | FileSlice], when_sent: Callable[[], None]) -> None:
        self.responses += 1
        self.parts = parts
        when_sent()
        for part in parts:
            if part.__class__ is FileSlice:
                part.release()

    def close(self, reason: str) -> None:
        raise BenchmarkError(reason)

    def response(self, key: int) -> m.Message:
        data = b"".join(bytes(len(part)) if isinstance(part, FileSlice) else part for part in self.parts)
        _, start = decode_response_header(memoryview(data), key, VERSIONS[key])
        return checked(m.BY_KEY[key].response.decode(data, VERSIONS[key], start))


def frame_for(request: m.Message) -> memoryview:
    return memoryview(bytearray(frame_of(request, VERSIONS[request.api_key])[LENGTH_BYTES:]))


def repeat(broker: Broker, request: m.Message, count: int) -> float:
    """Return microseconds of CPU per request."""
    frame = frame_for(request)
    sink, dispatch = Sink(), broker._dispatcher.request_received
    began = time.process_time()
    for sent in range(count):
        dispatch(sink, frame)
        while sink.responses == sent:  # the request continues in a later iteration or a worker thread
            broker._reactor.run_turn()
    spent_s = time.process_time() - began
    sink.response(request.api_key)
    return spent_s / count * 1e6


def repeat_idle(broker: Broker, request: m.FetchRequest, count: int) -> float:
    """As `repeat`, for the fetches that follow `request` in its session. Each includes a loop iteration."""
    sink, dispatch = Sink(), broker._dispatcher.request_received
    request.session_epoch = 0
    dispatch(sink, frame_for(request))
    session_id = sink.response(request.api_key).session_id
    frame = frame_for(m.FetchRequest(max_wait_ms=1, min_bytes=1, session_id=session_id))
    epoch_at = bytes(frame).rindex(session_id.to_bytes(4, signed=True)) + 4
    began = time.process_time()
    for epoch in range(1, count + 1):
        struct.pack_into(">i", frame, epoch_at, epoch)
        dispatch(sink, frame)
        while sink.responses == epoch:
            broker.services.clock.advance_ms(1)
            broker._reactor.run_turn()
    spent_s = time.process_time() - began
    sink.response(request.api_key)
    return spent_s / count * 1e6


def open_logs(broker: Broker) -> None:
    """On a slow machine, the logs of a new topic open over several iterations."""
    count = sum(len(topic.partitions) for topic in broker.image.topics.values())
    while sum(partition.is_leader for partition in broker.services.replicas.partitions) < count:
        broker._reactor.run_turn()


@contextmanager
def prepared(shape: Produce | Fetch | Commit) -> Iterator[tuple[Broker, m.Message]]:
    with tempfile.TemporaryDirectory() as directory:
        overrides = [f"log.dirs={directory}", "listeners=PLAINTEXT://127.0.0.1:0"]
        clock = ManualClock(time.time_ns() // 1_000_000) if isinstance(shape, Idle) else None
        broker = Broker(load_settings(files=[], environ={}, overrides=overrides, no_sync=True), clock=clock)
        broker.start()
        try:
            broker._controller.create_topics([TopicCreation(name="orders", num_partitions=shape.partitions)])
            open_logs(broker)
            topic_id = broker.image.topics["orders"].topic_id
            for request in shape.contents(topic_id) if isinstance(shape, Fetch) else ():
                repeat(broker, request, 1)
            if isinstance(shape, Commit):
                repeat(broker, m.FindCoordinatorRequest(key="billing"), 1)
                open_logs(broker)
            yield broker, shape.request(topic_id)
        finally:
            broker.stop(now=True)
            broker.run()


def instructions(name: str, count: int, encoder: str | None) -> int:
    command = ["valgrind", "--tool=cachegrind", "--cache-sim=no", f"--cachegrind-out-file={os.devnull}"]
    command += [sys.executable, "-m", __spec__.name, f"--only={name}", "--runs=1", f"--requests={count}"]
    command += [f"--encoder={encoder}"] if encoder else []
    environment = os.environ | {"PYTHONHASHSEED": "0"}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=True)
    return int(re.findall(r"I\s+refs:\s+([\d,]+)", done.stderr)[0].replace(",", ""))


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--requests", type=int, default=1000, help="per run")
    parser.add_argument("--runs", type=int, default=7)
    parser.add_argument("--only", default="", help="a case's name, or part of it")
    parser.add_argument("--profile", action="store_true")
    parser.add_argument("--instructions", action="store_true")
    parser.add_argument(
        "--encoder", choices=["c", "generated"], help="decline the fast path, and encode Fetch responses so"
    )
    options = parser.parse_args()
    if options.instructions and not shutil.which("valgrind"):
        parser.error("--instructions needs Valgrind")
    print(native.fallback_notice or "C extension in use")
    for name in [options.only] if options.only in CASES else [n for n in CASES if options.only in n]:
        if options.instructions:
            extra = instructions(name, 100 + options.requests, options.encoder) - instructions(
                name, 100, options.encoder
            )
            print(f"{name:52}{extra // options.requests:10,} instructions", flush=True)
            continue
        with prepared(CASES[name]) as (broker, request):
            if options.encoder:
                broker.services.extension = None
            if options.encoder == "generated":
                response.extension = None
            measure = repeat_idle if isinstance(CASES[name], Idle) else repeat
            runs = [measure(broker, request, options.requests) for _ in range(options.runs)]
            print(f"{name:52}{statistics.median(runs):7.1f} us median {min(runs):7.1f} best", flush=True)
            if options.profile:
                with cProfile.Profile() as profile:
                    measure(broker, request, options.requests)
                pstats.Stats(profile).sort_stats("tottime").print_stats(25)


if __name__ == "__main__":
    main()
