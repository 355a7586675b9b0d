"""Writes docs/benchmarks.md and the README's Performance section from the results of one run."""

import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from benchmarks.compare.programs import PROGRAMS
from benchmarks.compare.report import render, wrap
from benchmarks.compare.results import OURS, PEER, Results
from benchmarks.compare.workloads import WORKLOADS, lifecycle
from benchmarks.tables import number, table

RATE, CPU, LATENCY = "Rate (higher is better)", "Broker CPU (lower is better)", "Latency (lower is better)"
COLUMNS = {
    **dict.fromkeys(
        ("requests_per_s", "records_per_s", "produced_per_s", "consumed_per_s", "reader_mb_per_s"), RATE
    ),
    **dict.fromkeys(("request_cpu_us", "record_cpu_us", "unit_cpu_ms"), CPU),
    **dict.fromkeys(("p50_us", "p99_us", "wake_ms", "longest_ms"), LATENCY),
}
"""By metric. Only memory and the figures of `lifecycle` are in no column."""
LOADS = {
    "Java producer and consumer group": ("java",),
    "librdkafka producer and consumer group": ("librdkafka", "latency"),
    "Durable: Produce with `flush.messages=1`": ("synced", "slow-sync", "java-synced"),
    "Kafka's performance tools, with segment rolls and retention": ("sustained",),
    "Raw requests from a load generator in C": ("headline", "requests", "features", "fetch-path"),
    "Parked fetches and cold reads": ("waiting", "cold-reads"),
    "Share groups": ("share", "share-delay"),
    "Transactions, rebalances and compaction": ("coordinators", "streams"),
    "Three brokers with replication": ("cluster",),
}
"""The README's rows. Each has the ranges of all cases of its workloads."""
_SECTION = re.compile(r"(?<=^## Performance\n\n).*?(?=\n\n## )", re.MULTILINE | re.DOTALL)
_CLUSTER_ROW = re.compile(r"^\| (.+? \((\S+)\))(?: †)? \| ([\d,.]+)[^|]* \| ([\d,.]+)", re.MULTILINE)
_CLUSTER_COLUMNS = {"records/s": RATE, "MB/s": RATE, "%": CPU, "s": LATENCY}


def publish(results: Results, root: Path) -> None:
    readme = root / "README.md"
    text, count = _SECTION.subn(lambda _: readme_section(results), readme.read_text())
    if count != 1:
        raise SystemExit(f"{readme} needs one section named Performance")
    (root / "docs" / "benchmarks.md").write_text(render(results))
    readme.write_text(text)


def ratios(results: Results, name: str) -> Iterator[tuple[str, str, float]]:
    """Yield column, case and ratio, also where the page has no ratio because the rounds vary too much."""
    if name in PROGRAMS:
        for case, unit, *cells in _CLUSTER_ROW.findall("".join(results.select("output", workload=name))):
            ours, theirs = (float(cell.replace(",", "")) for cell in cells)
            if unit in _CLUSTER_COLUMNS and theirs:
                yield _CLUSTER_COLUMNS[unit], case, ours / theirs
        return
    for case in WORKLOADS[name].cases:
        for metric in filter(COLUMNS.__contains__, WORKLOADS[name].metrics):
            ours, theirs = (
                results.median(metric, workload=name, case=case, server=server) for server in (OURS, PEER)
            )
            if ours is not None and theirs:
                yield COLUMNS[metric], case, ours / theirs


def readme_section(results: Results) -> str:
    rows, everything = [["Load", "Cases", RATE, CPU, LATENCY]], defaultdict(list)
    for load, names in LOADS.items():
        cases, found = set(), defaultdict(list)
        for name in names:
            for column, case, ratio in ratios(results, name):
                cases.add((name, case))
                found[column].append(ratio)
                everything[column].append((ratio, f"{(WORKLOADS | PROGRAMS)[name].title}: {case}"))
        if cases:
            rows.append([load, str(len(cases)), *(span(found[column]) for column in (RATE, CPU, LATENCY))])
    notes = [
        f'The {what}, {worst[0]:.2f}, is in "{worst[1]}".'
        for what, pick, column in (("lowest rate", min, RATE), ("highest CPU", max, CPU))
        if (worst := pick(everything[column], default=None))
    ]
    cluster = "".join(results.select("output", workload="cluster"))
    if unfinished := results.select("flat").count(False) + cluster.count("†"):
        notes.append(f"Cases in which Kafka was still warming up, which may favour Barnabas: {unfinished}.")
    if failed := results.failed_workloads():
        notes.append(f"Measurements failed in: {', '.join(failed)}.")
    version = ".".join(results.about().get(PEER, "").split(".")[:2])
    parts = [
        f"Ratios to Apache Kafka {version} in one run, with clients and brokers sharing the machine's cores."
        " Each range covers every case of its load:",
        table(rows),
        " ".join(notes),
        startup(results),
        "[Benchmarks](docs/benchmarks.md) has all results, with their commands and hardware.",
    ]
    return "\n\n".join(part if part.startswith("|") else wrap(part) for part in parts if part)


def span(values: list[float]) -> str:
    ends = (f"{end(values):.2f}" for end in (min, max) if values)
    return " to ".join(dict.fromkeys(ends))


def startup(results: Results) -> str:
    figures = [
        number(results.median(metric, workload="lifecycle", case=lifecycle.CASE, server=server))
        for server in (OURS, PEER)
        for metric in ("startup_s", "idle_mb")
    ]
    text = "Barnabas starts in {} s and idles at {} MB; Kafka takes {} s and {} MB."
    return text.format(*figures) if all(figures) else ""
