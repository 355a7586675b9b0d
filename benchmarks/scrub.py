"""What the scrub costs while it runs: `python -m benchmarks.scrub`."""

import argparse
import os
import signal
import statistics
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from benchmarks.compare.brokers import SETTINGS
from benchmarks.compare.host import cpu_s
from benchmarks.compare.topics import filled_topic
from benchmarks.compare.workloads.raw import fetch, produce
from benchmarks.tables import interval, table
from benchmarks.traffic import HEADLINE, Fetch, Produce
from harness.broker import BarnabasBroker

STORED = Fetch(12, records=80, batches=1_000)
VARIANTS = {"off": {"log.scrub.bytes.per.second": "0"}, "always": {"log.scrub.interval.ms": "1000"}}


@contextmanager
def paused(broker: BarnabasBroker) -> Iterator[None]:
    os.kill(broker.pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(broker.pid, signal.SIGCONT)


def idle_share(broker: BarnabasBroker, seconds: float) -> float:
    before = cpu_s(broker.pid)
    time.sleep(seconds)
    return (cpu_s(broker.pid) - before) / seconds


def rate_ratios(
    brokers: list[BarnabasBroker], shape: Produce | Fetch, rounds: int, seconds: float
) -> Iterator[float]:
    """Yield the second broker's requests per second over the first's. Only one runs at a time."""
    with ExitStack() as stack:
        measures = [
            stack.enter_context(produce(shape, one) if isinstance(shape, Produce) else fetch(shape, one))
            for one in brokers
        ]
        for number in range(rounds):
            rates = {}
            for index in number % 2, 1 - number % 2:
                with paused(brokers[1 - index]):
                    rates[index] = measures[index](seconds)["requests_per_s"]
            yield rates[1] / rates[0]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=9, help="pairs of runs for each case")
    parser.add_argument("--seconds", type=float, default=1, help="duration of a run")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch, ExitStack() as stack:
        brokers = [
            stack.enter_context(BarnabasBroker(Path(scratch, name), overrides=SETTINGS | settings))
            for name, settings in VARIANTS.items()
        ]
        for broker in brokers:
            stack.enter_context(filled_topic(broker, STORED))
        off, always = (idle_share(broker, options.rounds) for broker in brokers)
        rows, medians = [["Case", "Requests/s, scrubbing / not", "Interval"]], []
        for name, shape in HEADLINE.items():
            ratios = list(rate_ratios(brokers, shape, options.rounds, options.seconds))
            medians.append(statistics.median(ratios))
            rows.append([name, f"{medians[-1]:.2f}", "{:.2f} to {:.2f}".format(*interval(ratios))])
    print(table([*rows, ["Geometric mean", f"{statistics.geometric_mean(medians):.3f}", ""]]))
    print(f"\nOn an idle broker, the scrub uses {always - off:.1%} of a core.")


if __name__ == "__main__":
    main()
