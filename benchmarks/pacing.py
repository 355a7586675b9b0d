"""Catching up over loopback where the system's congestion control paces its sends, and where it does not.

Both brokers run in a network namespace, so that the machine's own setting stays as it is.
"""

import argparse
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, redirect_stdout
from functools import partial
from pathlib import Path

from benchmarks.compare.brokers import Barnabas, Broker, Kafka, describe_kafka, install
from benchmarks.compare.comparison import ROUNDS, SECONDS, Comparison, Measure, Workload
from benchmarks.compare.native import compiled
from benchmarks.compare.report import rows
from benchmarks.compare.results import Results
from benchmarks.compare.workloads import raw
from benchmarks.tables import table
from benchmarks.traffic import CATCH_UP

NAME = "pacing"
CONGESTION_CONTROL = Path("/proc/sys/net/ipv4/tcp_congestion_control")


@contextmanager
def catching_up(algorithm: str, broker: Broker) -> Iterator[Measure]:
    CONGESTION_CONTROL.write_text(algorithm)
    with raw.fetch(CATCH_UP, broker) as measure:
        yield measure


WORKLOAD = Workload(
    title=NAME,
    method="",
    metrics=raw.METRICS,
    cases={"BBR, which paces": partial(catching_up, "bbr"), "Reno": partial(catching_up, "reno")},
)


def measure(scratch: Path, *, quick: bool) -> int:
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with ExitStack() as stack:
        brokers: list[Broker] = [
            Barnabas(scratch / "venv", scratch / "barnabas", {}, shared=False),
            Kafka(scratch / "kafka", {}, shared=False),
        ]
        for broker in brokers:
            stack.callback(broker.kill)
            broker.start()
        (scratch / "results.jsonl").touch()
        results = Results(scratch / "results.jsonl")
        rounds, warm_up = (1, 0) if quick else (ROUNDS, 1)
        with redirect_stdout(sys.stderr):  # standard output becomes the section of the page
            Comparison(results, rounds, SECONDS, warm_up, not quick).run(NAME, WORKLOAD, brokers)
    print(table(rows(results, NAME, WORKLOAD)))
    return 1 if results.failed_workloads() else 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--python", default=sys.executable, help="interpreter to install Barnabas for")
    parser.add_argument("--quick", action="store_true", help="one round, and no warm-up")
    parser.add_argument("--in-namespace", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.in_namespace:
        return measure(options.in_namespace, quick=options.quick)
    with tempfile.TemporaryDirectory() as scratch:
        # The namespace has no network, so everything is installed first.
        install(options.python, Path(scratch, "venv"))
        describe_kafka()
        compiled("load")
        again = [sys.executable, "-m", "benchmarks.pacing", *sys.argv[1:], "--in-namespace", scratch]
        return subprocess.run(["unshare", "--map-root-user", "--net", *again], check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
