"""Fetch, commit and produce rates over sockets, with this checkout and with an installed release.

    python -m benchmarks.release_rates OTHER_VENV/bin/barnabas [--rounds 25] [--scrape 15 --groups 1000]
    python -m benchmarks.release_rates OTHER_VENV/bin/barnabas --workloads [NAME ...] [--cases REGEX]

The two brokers take short turns, so that a change in the machine's speed hits both. Each ratio is the median
of the rounds. The rate per second of the broker's CPU time leaves out the cost of this client.
With --scrape, a turn lasts one scrape interval and begins with a scrape, and a ratio is the geometric
mean, because a median would hide work that only some scrapes cause.
With --workloads, the rows are those of `./dev bench`, with the release in the place of Apache Kafka.
Linux only.
"""

import argparse
import re
import resource
import socket
import statistics
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, redirect_stdout
from pathlib import Path

from barnabas.protocol import messages as m
from benchmarks.compare.brokers import Barnabas
from benchmarks.compare.comparison import ROUNDS, Comparison
from benchmarks.compare.results import Results
from benchmarks.compare.workloads import WORKLOADS
from benchmarks.micro.hot_path import Commit
from benchmarks.tables import ROUNDS_MIN, paired_ratio, ratio_text, table
from benchmarks.traffic import VERSIONS, Fetch, Produce, checked
from harness.broker import NO_SYNC, BarnabasBroker
from harness.console import Visitor
from harness.flood import cpu_s
from harness.ports import reserved_port
from harness.waiting import wait_until
from harness.wire import LENGTH_BYTES, Wire, frame_of

CASES = {
    "Fetch, no records": Fetch(1, offset=10),
    "Fetch, 1 partition": Fetch(1),
    "Fetch, 12 partitions": Fetch(12),
    "OffsetCommit, 1 partition": Commit(1),
    "OffsetCommit, 12 partitions": Commit(12),
    "Produce, 1 partition": Produce(1, 1),  # last, because they add to what is fetched
    "Produce, 12 partitions": Produce(12, 1),
}
CONNECTIONS = 16
TURN_S = 0.4
WORKLOAD_ROUND_S = 0.2
CHECKOUT, RELEASE = "This checkout", "The release"
ON_SHARED_BROKERS = [name for name, workload in WORKLOADS.items() if not workload.starts_brokers]
LONG_WORKLOADS = ("compaction", "lookups")


class Side(ExitStack):
    """One broker with its topic and connections."""

    def __init__(self, program: list[str] | None, scrape_s: float = 0, groups: int = 0) -> None:
        super().__init__()
        folder = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self._scrape_s = scrape_s
        self._metrics = f"127.0.0.1:{self.enter_context(reserved_port())}"
        self._scraper = self.enter_context(ThreadPoolExecutor(1))
        settings = NO_SYNC | ({"metrics.listener": self._metrics} if scrape_s else {})
        self._broker = self.enter_context(BarnabasBroker(folder, overrides=settings, program=program))
        self._wire = wire = self.enter_context(Wire(self._broker.port, 60))
        wire.make_topic("orders", 12)
        self._topic_id = wire.ask(m.MetadataRequest(topics=None), 12).topics[0].topic_id
        for request in Fetch(12).contents(self._topic_id):
            checked(wire.ask(request, VERSIONS[request.api_key]))
        wire.ask(m.FindCoordinatorRequest(key="billing"), 3)
        commit = Commit(1).request(self._topic_id)
        wait_until(lambda: not wire.ask(commit, 8).topics[0].partitions[0].error_code, "the coordinator")
        for number in range(groups):
            commit.group_id = f"group-{number}"
            checked(wire.ask(commit, 8))
        if scrape_s:
            self._scrape()  # waits for the web process to start
        address = "127.0.0.1", self._broker.port
        sockets = [self.enter_context(socket.create_connection(address)) for _ in range(CONNECTIONS)]
        self._readers = {connection: self.enter_context(connection.makefile("rb")) for connection in sockets}

    def _scrape(self) -> None:
        status, body = Visitor(self._metrics)("/metrics")
        assert status == 200, body

    def turn(self, shape: Fetch | Commit | Produce) -> tuple[float, float]:
        """Return the requests per second, and per second of the broker's CPU time."""
        request = shape.request(self._topic_id)
        checked(self._wire.ask(request, VERSIONS[request.api_key]))
        frame = frame_of(request, VERSIONS[request.api_key])
        count, cpu_before_s, began_s = 0, cpu_s(self._broker.pid), time.monotonic()
        scrape = self._scraper.submit(self._scrape) if self._scrape_s else None
        for connection in self._readers:
            connection.sendall(frame)
        goes_on = True
        while goes_on:
            goes_on = time.monotonic() - began_s < (self._scrape_s or TURN_S)
            for connection, reader in self._readers.items():
                reader.read(int.from_bytes(reader.read(LENGTH_BYTES)))
                if goes_on:
                    connection.sendall(frame)
            count += CONNECTIONS
        rates = count / (time.monotonic() - began_s), count / (cpu_s(self._broker.pid) - cpu_before_s)
        if scrape:
            scrape.result()
        return rates


def measure_workloads(
    program: Path, names: list[str], cases: re.Pattern[str] | None, rounds: int | None, folder: Path
) -> Results:
    """Measure workloads of `./dev bench` on this checkout, and on the release that `program` starts."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    (folder / "results.jsonl").touch()
    results = Results(folder / "results.jsonl")
    comparison = Comparison(results, rounds or ROUNDS, WORKLOAD_ROUND_S, 1, is_timed=rounds is None)
    for name in names:
        workload = WORKLOADS[name].only(cases)
        with ExitStack() as stack:
            brokers = []
            for side, environment in (CHECKOUT, Path(sys.prefix)), (RELEASE, program.absolute().parents[1]):
                directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=folder)))
                broker = Barnabas(
                    environment, directory, workload.settings, shared=not workload.starts_brokers
                )
                broker.name = side
                stack.callback(broker.kill)
                if not workload.starts_brokers:
                    broker.start()
                brokers.append(broker)
            comparison.run(name, workload, brokers)
    return results


def workload_rows(results: Results) -> list[list[str]]:
    """Return a row for each figure. It is slower or faster only if its whole interval says so."""
    rows = [["Workload", "Case", "Figure", "Checkout / release", "Rounds", "Result"]]
    for name, case in dict.fromkeys((line["workload"], line["case"]) for line in results.lines):
        where = {"workload": name, "case": case}
        if failures := results.select("failed", **where):
            rows.append([name, case, "", "", "", f"**failed**: {failures[0]}"])
            continue
        for metric, heading in WORKLOADS[name].metrics.items():
            now, before = (results.rounds(metric, server=side, **where) for side in (CHECKOUT, RELEASE))
            found = paired_ratio(now, before)
            if found is None or len(now) < ROUNDS_MIN:
                outcome = "no verdict"
            elif found.low <= 1 <= found.high:
                outcome = "no clear change"
            elif (found.median > 1) == metric.endswith("_per_s"):
                outcome = "faster"
            else:
                outcome = "**slower**"
            rows.append([name, case, heading, ratio_text(found), str(len(now)), outcome])
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the `barnabas` of the release")
    parser.add_argument(
        "--rounds", type=int, help="default: 25; with --workloads, as many as the schedule allows"
    )
    parser.add_argument("--scrape", type=float, default=0, metavar="SECONDS", help="the scrape interval")
    parser.add_argument("--groups", type=int, default=0, help="further groups, each with a committed offset")
    parser.add_argument(
        "--workloads",
        nargs="*",
        choices=WORKLOADS,
        metavar="NAME",
        help="measure these workloads of `./dev bench`; without a name, all but the four longest",
    )
    parser.add_argument("--cases", type=re.compile, metavar="REGEX", help="with --workloads: the rows")
    given = parser.parse_args()
    if given.workloads is not None:
        if given.scrape or given.groups:
            parser.error("--scrape and --groups do not apply to --workloads")
        names = given.workloads or [name for name in ON_SHARED_BROKERS if name not in LONG_WORKLOADS]
        with tempfile.TemporaryDirectory() as folder, redirect_stdout(sys.stderr):
            results = measure_workloads(given.program, names, given.cases, given.rounds, Path(folder))
        print(table(workload_rows(results)))
        sys.exit(1 if results.failed_workloads() else 0)
    if given.cases:
        parser.error("--cases needs --workloads")
    load = given.scrape, given.groups
    average = statistics.geometric_mean if given.scrape else statistics.median
    lines = [("Request", "Rate", "Per CPU second")]
    with Side([str(given.program.absolute())], *load) as old, Side(None, *load) as new:
        for name, shape in CASES.items():
            rounds = []
            for number in range(given.rounds or 25):
                rates = {side: side.turn(shape) for side in ((old, new) if number % 2 else (new, old))}
                rounds.append([now / before for now, before in zip(rates[new], rates[old], strict=True)])
            lines.append((name, *(f"{average(ratios):.3f}" for ratios in zip(*rounds, strict=True))))
    print(table(lines))


if __name__ == "__main__":
    main()
