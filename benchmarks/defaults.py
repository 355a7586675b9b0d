"""Real clients on both brokers at their defaults, where only Barnabas syncs before it responds."""

import argparse
import sys
import tempfile
from contextlib import ExitStack, redirect_stdout
from functools import partial
from pathlib import Path

from benchmarks.compare.brokers import PROMPT, Barnabas, Broker, Kafka, install
from benchmarks.compare.comparison import ROUNDS, SECONDS, Comparison, Workload
from benchmarks.compare.host import file_system
from benchmarks.compare.report import rows
from benchmarks.compare.results import Results
from benchmarks.compare.workloads.clients import METRICS, ROUNDS_S, pipeline
from benchmarks.tables import table

NAME = "defaults"
WORKLOAD = Workload(
    title=NAME,
    method="",
    metrics=METRICS,
    # The many small requests of the first case warm Apache Kafka up for the others.
    cases={
        "Java, waiting for each record, linger.ms=0": partial(
            pipeline, java=True, setting="linger.ms=0 waits=true"
        ),
        "Java, 12 partitions": partial(pipeline, java=True),
        "Java, committing after each poll": partial(pipeline, java=True, setting="committing.groups=1"),
        "librdkafka, 12 partitions": pipeline,
        "librdkafka, 100 partitions": partial(pipeline, partitions=100),
    },
    warm_up_s=80,
    rounds_s=ROUNDS_S,
)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--python", default=sys.executable, help="interpreter to install Barnabas for")
    parser.add_argument("--quick", action="store_true", help="one round, and no warm-up")
    options = parser.parse_args()
    with ExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        if file_system(scratch) in ("tmpfs", "ramfs"):
            sys.exit(f"{scratch} is in memory, where a sync costs nothing; set TMPDIR to a folder on a disk")
        install(options.python, scratch / "venv")
        brokers: list[Broker] = [
            Barnabas(scratch / "venv", scratch / "barnabas", {}, shared=False, common=PROMPT),
            Kafka(scratch / "kafka", {}, shared=False, common=PROMPT),
        ]
        for broker in brokers:
            stack.callback(broker.kill)
            broker.start()
        (scratch / "results.jsonl").touch()
        results = Results(scratch / "results.jsonl")
        rounds, warm_up = (1, 0) if options.quick else (ROUNDS, 1)
        with redirect_stdout(sys.stderr):  # standard output becomes the section of the page
            Comparison(results, rounds, SECONDS, warm_up, not options.quick).run(NAME, WORKLOAD, brokers)
    print(table(rows(results, NAME, WORKLOAD)))
    return 1 if results.failed_workloads() else 0


if __name__ == "__main__":
    sys.exit(main())
