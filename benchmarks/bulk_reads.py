"""Catching up beside a bare sendfile server, and small fetches beside TLS readers.

python -m benchmarks.bulk_reads [--release OTHER_VENV/bin/barnabas]
"""

import argparse
import os
import socket
import tempfile
import threading
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

from barnabas.net.connection_output import SMALL_RESPONSES_MS
from benchmarks.compare.brokers import SETTINGS, tls_settings
from benchmarks.compare.generators import run_program
from benchmarks.compare.topics import filled_topic
from benchmarks.compare.workloads.raw import frame, sample
from benchmarks.tables import paired_ratio, ratio_text, summary, table
from benchmarks.traffic import CATCH_UP, Fetch
from harness.broker import BarnabasBroker
from harness.ports import free_ports

ROUND_S = 0.5
PLAIN, BARE = "Catching up, requests/s", "Bare sendfile"


def serve_bare(listener: socket.socket, response: Path) -> None:
    """Respond to each read with one blocking sendfile of a stored response, on a thread per connection."""

    def serve(connection: socket.socket) -> None:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with connection, response.open("rb") as file:
            size = response.stat().st_size
            while connection.recv(65536):
                os.sendfile(connection.fileno(), file.fileno(), 0, size)

    with suppress(OSError):
        while True:
            threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()


class Side(ExitStack):
    """A broker with a large and a small topic, and files with their requests and responses."""

    def __init__(self, program: list[str] | None) -> None:
        super().__init__()
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.port, self.tls_port = free_ports(2)
        self.bootstrap = f"127.0.0.1:{self.port}"
        broker = self.enter_context(
            BarnabasBroker(self.directory, overrides=SETTINGS | tls_settings(self), program=program)
        )
        broker.port = self.port
        for name, shape in ("large", CATCH_UP), ("small", Fetch(1)):
            topic = self.enter_context(filled_topic(broker, shape))
            request = shape.request(topic.id)
            (self.directory / name).write_bytes(frame(request) * CATCH_UP.connections)
            (self.directory / f"{name}.expected").write_bytes(sample(topic, request)[1])

    def load(self, name: str, port: int, *options: object) -> dict[str, float]:
        path = self.directory / name
        return run_program(
            "load", [*options, "-x", f"{path}.expected", port, CATCH_UP.connections, ROUND_S, path], ROUND_S
        )

    def round(self) -> dict[str, float]:
        with ThreadPoolExecutor(1) as thread:
            readers = thread.submit(self.load, "large", self.tls_port, "-t")
            beside = self.load("small", self.port, "-r", 1000)
            readers.result()
        time.sleep(SMALL_RESPONSES_MS / 1000)  # until then, large responses give way to small ones
        return {
            PLAIN: self.load("large", self.port)["requests_per_s"],
            "Catching up under TLS, requests/s": self.load("large", self.tls_port, "-t")["requests_per_s"],
            "A small fetch beside those readers, p99 in µs": beside["p99_us"],
        }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--release", type=Path, help="the `barnabas` of a release, for a further column")
    parser.add_argument("--rounds", type=int, default=9)
    options = parser.parse_args()
    rounds = defaultdict(lambda: defaultdict(list))
    with ExitStack() as stack:
        ours = stack.enter_context(Side(None))
        sides = {"Barnabas": ours}
        if options.release:
            sides["Release"] = stack.enter_context(Side([str(options.release.absolute())]))
        body, stored = (ours.directory / "large.expected").read_bytes(), ours.directory / "stored"
        stored.write_bytes(len(body).to_bytes(4) + body)
        bare = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        threading.Thread(target=serve_bare, args=(bare, stored), daemon=True).start()
        for _ in range(options.rounds):
            rounds[PLAIN][BARE].append(ours.load("large", bare.getsockname()[1])["requests_per_s"])
            for name, side in sides.items():
                for measure, value in side.round().items():
                    rounds[measure][name].append(value)
    columns = [*sides, BARE]
    print(
        table(
            [
                ["Measure", *columns],
                *(
                    [measure, *(summary(values[name]) for name in columns)]
                    for measure, values in rounds.items()
                ),
            ]
        )
    )
    share = ratio_text(paired_ratio(rounds[PLAIN]["Barnabas"], rounds[PLAIN][BARE]))
    print(f"\nBarnabas catches up at {share} of the bare server's rate.")


if __name__ == "__main__":
    main()
