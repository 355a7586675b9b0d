"""Small-fetch p99 with 10,000 fetches parked, with the console's Fetches page open and closed."""

import argparse
import resource
import tempfile
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from pathlib import Path

from barnabas.net.local_client import ask, socket_path
from barnabas.protocol import messages as m
from benchmarks.compare.generators import load
from benchmarks.compare.topics import create_topic, filled_topic, wait_until
from benchmarks.compare.workloads.raw import frame
from benchmarks.tables import decisive, paired_ratio, ratio_text, summary, table, verdict
from benchmarks.traffic import BenchmarkError, Fetch
from harness.broker import NO_SYNC
from harness.console import Visitor, console_broker, open_browser
from harness.process_counters import read_counters
from harness.wire import Wire

RATE = 2000
REFRESH_S = 2
CASES = {
    "closed": "Closed",
    "remote": "Open, the page's requests only",
    "local": "Open in Chromium on the same CPUs",
    "control": "Closed again (noise)",
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--parked", type=int, default=10_000)
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with ExitStack() as stack:
        enter = stack.enter_context
        broker = enter(console_broker(Path(enter(tempfile.TemporaryDirectory())), NO_SYNC))
        page, pool = enter(open_browser()).new_page(), enter(ThreadPoolExecutor(1))
        topic = enter(filled_topic(broker, Fetch(1)))
        parked = frame(Fetch(1).request(create_topic(topic.wire, 1).id, max_wait_ms=3_600_000))
        for _ in range(options.parked):
            wire = enter(Wire(broker.port))
            wire.send(m.ApiVersionsRequest(), 0)
            wire.receive_frame()
            wire.sock.sendall(parked)
        admin_socket = socket_path(str(broker.data_dir))
        wait_until(lambda: ask(admin_socket, "fetches")["total"] == options.parked, "parked fetches")
        frames = [frame(Fetch(1).request(topic.id))] * 4

        def measure(case: str) -> float:
            page.goto(f"{broker.url}/fetches" if case == "local" else "about:blank")
            page.wait_for_timeout(700)
            running = pool.submit(load, broker, frames, 2 * REFRESH_S, "-r", RATE)
            while case == "remote" and wait([running], REFRESH_S / 2).not_done:
                if f"{options.parked:,} waiting" not in Visitor(broker.url)("/fetches")[1]:
                    raise BenchmarkError("the page does not show the parked fetches")
                wait([running], REFRESH_S / 2)
            return running.result()["p99_us"]

        measure("local")
        page.goto("about:blank")
        before = read_counters(broker.pid)
        for command in ("fetches", "activity") * 200:
            ask(admin_socket, command)
        refresh_ms = read_counters(broker.pid).since(before).cpu_s / 200 * 1000
        rounds = [{case: measure(case) for case in CASES} for _ in range(options.rounds)]
    closed_us = [one["closed"] for one in rounds]
    rows = [["Fetches page", "p99 µs", "Ratio to closed", "Target"]]
    for case, title in CASES.items():
        times = [one[case] for one in rounds]
        found = paired_ratio(times, closed_us)
        target = verdict(decisive(found), 1.1) if title.startswith("Open") else ""
        rows.append([title, summary(times), ratio_text(found), target])
    print(f"{table(rows)}\n\nA refresh costs the broker {refresh_ms:.2f} ms of CPU.")


if __name__ == "__main__":
    main()
