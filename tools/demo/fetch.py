"""`./dev demo fetch`: how fetches are served, next to Apache Kafka where Java is available.

E1 long polling; E2 what a waiting Fetch costs; E3 one Fetch of 48 MB over plaintext and TLS. E1 also runs
with connections.parked.fetch=mute, which is Kafka's behaviour. Takes about two minutes; --quick waits less.
"""

import argparse
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from barnabas.cli.output import Column, print_table
from harness.broker import NO_SYNC, BarnabasBroker
from harness.certificates import Certificates
from harness.toolchain import ToolchainMissingError
from tools.demo import experiments, on_kafka
from tools.demo.broker_side import BrokerSide
from tools.demo.experiments import Pace, Step

QUICK = Pace(wait_ms=600, woken_wait_ms=600, record_after_ms=300, pipelined_wait_ms=600, parked_ms=1500)


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--quick", action="store_true", help="shorten the waits")
    parser.add_argument("--no-kafka", action="store_true", help="run Barnabas only")
    parser.add_argument("--keep", metavar="DIR", help="run in this directory and keep it")


@contextmanager
def _broker(
    directory: Path, name: str, overrides: dict[str, str]
) -> Iterator[tuple[BarnabasBroker, BrokerSide]]:
    request_log = directory / f"{name}-requests.log"
    overrides = {"request.log.file": str(request_log), **NO_SYNC, **overrides}
    with BarnabasBroker(directory / name, overrides=overrides) as broker:
        yield broker, BrokerSide(broker.data_dir, request_log, broker.pid)


def run(directory: Path, pace: Pace, report: Callable[[str], None]) -> list[tuple[str, list[Step]]]:
    """Run all experiments on Barnabas; return their result rows, grouped by broker setting."""
    found = []
    for mode in ("mute", "complete"):
        report(f"E1 with connections.parked.fetch={mode}")
        with _broker(directory, mode, {"connections.parked.fetch": mode}) as (broker, side):
            steps = experiments.long_poll(broker.port, "e1", pace, side.times_of)
            steps.append(experiments.pipelined_request(broker.port, "e1-behind", pace, mute=mode == "mute"))
            if mode == "complete":
                report("E2")
                steps.append(experiments.parked(broker.port, "e2", pace, side))
        found.append((f"connections.parked.fetch={mode}", steps))
    found.append(("fetch.mode=zero_copy", _large_reads(directory, report)))
    return found


def _large_reads(directory: Path, report: Callable[[str], None]) -> list[Step]:
    """Run the large Fetch over plaintext and TLS, each on a freshly restarted broker."""
    report("E3 over plaintext")
    overrides = {"fetch.mode": "zero_copy"}
    with _broker(directory, "e3", overrides) as (broker, _):
        topic_id = experiments.fill(broker.port, "e3")
    with _broker(directory, "e3", overrides) as (broker, side):
        experiments.warm_up(broker.port, "e3-warm")
        trace = directory / "strace.txt"
        plaintext = experiments.large_read(
            broker.port, topic_id, side.log_file("e3"), side, strace_output=trace
        )
    report("E3 over TLS")
    certificates = Certificates(directory / "certificates")
    overrides |= {"listeners": "SSL://127.0.0.1:0", **certificates.broker_overrides()}
    with _broker(directory, "e3", overrides) as (broker, side):
        tls = certificates.client_context()
        experiments.warm_up(broker.port, "e3-warm-tls", tls)
        trace = directory / "strace-tls.txt"
        encrypted = experiments.large_read(
            broker.port, topic_id, side.log_file("e3"), side, strace_output=trace, tls=tls
        )
    return [plaintext.step, encrypted.step]


def _ms(value: float | None) -> str:
    return "" if value is None else f"{value:,.2f}"


def show(found: list[tuple[str, list[Step]]], kafka: list[Step]) -> None:
    """Print a table for each broker setting, with Kafka's result below each of Barnabas's."""
    columns = [Column(heading=heading) for heading in ("experiment", "step", "broker", "observed")]
    columns += [Column(heading=heading, number=True) for heading in ("ms", "local ms", "remote ms")]
    for setting, steps in found:
        rows = []
        for step in steps:
            times = (step.times.local_ms, step.times.remote_ms) if step.times else (None, None)
            durations = map(_ms, (step.took_ms, *times))
            rows.append([step.experiment, step.what, "Barnabas", step.observed, *durations])
            same = (other for other in kafka if other.what == step.what)
            rows += [["", "", "Kafka", other.observed, _ms(other.took_ms), "", ""] for other in same]
        print_table(columns, rows, title=setting)
        print()


def _on_kafka(directory: Path, pace: Pace) -> list[Step]:
    print("  the same on Apache Kafka ...", flush=True)
    try:
        return list(on_kafka.run(directory / "kafka", pace))
    except ToolchainMissingError as missing:
        print(f"  skipped: {missing}")
        return []


def main(options: argparse.Namespace) -> int:
    pace = QUICK if options.quick else Pace()
    with tempfile.TemporaryDirectory(prefix="barnabas-demo-") as scratch:
        directory = Path(options.keep or scratch)
        directory.mkdir(parents=True, exist_ok=True)
        try:
            found = run(directory, pace, lambda what: print(f"  {what} ...", flush=True))
            kafka = [] if options.no_kafka else _on_kafka(directory, pace)
        except (AssertionError, subprocess.TimeoutExpired) as error:
            print(f"demo: {error}", *getattr(error, "__notes__", ()), sep="\n", file=sys.stderr)
            return 1
    show(found, kafka)
    print("ms: seen by the client; local and remote: from the broker's request log, working and waiting.")
    print("These are single requests to freshly started brokers. For speed, run ./dev bench.")
    return 0
