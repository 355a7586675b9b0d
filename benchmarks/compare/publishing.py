"""Writes docs/benchmarks.md and the README's Performance section from the results of one run."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from benchmarks.compare.report import AIM, render, wrap
from benchmarks.compare.results import OURS, PEER, Results
from benchmarks.compare.workloads import WORKLOADS, lifecycle
from benchmarks.tables import summary, table


class Row(NamedTuple):
    workload: str
    case: str
    metric: str


ROWS = {
    "Small fetches from 12 partitions, requests/s": Row(
        "headline", "Fetch, one small batch from each of 12 partitions", "requests_per_s"
    ),
    "Catching up, fetches of 2 MB, requests/s": Row(
        "headline", "Fetch, catching up: 12 partitions of 170 KB", "requests_per_s"
    ),
    "Catching up under TLS, requests/s": Row(
        "fetch-path", "TLS, catching up: 12 partitions of 170 KB", "requests_per_s"
    ),
    "Java producer and consumer group, records/s": Row("java", "12 partitions", "records_per_s"),
    "librdkafka producer and consumer group, records/s": Row("librdkafka", "12 partitions", "records_per_s"),
    "Java, synced before each response (`flush.messages=1`), records/s": Row(
        "java-synced", "12 partitions", "records_per_s"
    ),
    "Java, committing after each poll, records/s": Row("java-commits", "One group", "records_per_s"),
    "Startup, s": Row("lifecycle", lifecycle.CASE, "startup_s"),
    "Idle memory, MB": Row("lifecycle", lifecycle.CASE, "idle_mb"),
}
"""The README's rows, each only if Kafka was warm. The worst of all single-node rows follows them."""

FAR_CONSUMER = "Java, round trip of 50 ms"
"""The case of benchmarks/links.py that the README has."""

_SECTION = re.compile(r"(?<=^## Performance\n\n).*?(?=\n\n## )", re.MULTILINE | re.DOTALL)


def publish(results: Results, root: Path) -> None:
    readme = root / "README.md"
    text, count = _SECTION.subn(lambda _: readme_section(results), readme.read_text())
    if count != 1:
        raise SystemExit(f"{readme} needs one section named Performance")
    (root / "docs" / "benchmarks.md").write_text(page(render(results)))
    readme.write_text(text)


def page(report: str) -> str:
    """Return a run's report without what only its developers need: the targets and the scale table."""

    def without_targets(found: re.Match[str]) -> str:
        head, _, *body = (line[2:-2].split(" | ") for line in found[0].splitlines())
        kept = [number for number, title in enumerate(head) if title != "Target"]
        return table([[row[number] for number in kept] for row in (head, *body)]) + "\n"

    report = re.sub(r"(?ms)^## Scale\n.*?(?=^## )", "", report).replace(AIM, "")
    return re.sub(r"(?m)(^\| .* \|\n)+", without_targets, report)


def losses(results: Results) -> Iterator[tuple[float, Row]]:
    """Yield each row that Barnabas loses to a warm Kafka, with how many times worse it is."""
    for name, workload in WORKLOADS.items():
        for case in workload.cases:
            if not results.is_warm(workload=name, case=case):
                continue
            for metric in workload.metrics:
                if ratio := results.ratio(metric, workload=name, case=case):
                    loss = 1 / ratio if metric.endswith("_per_s") else ratio
                    if loss > 1:
                        yield loss, Row(name, case, metric)


def cells(results: Results, label: str, row: Row) -> list[str]:
    """Return the medians with their spreads, and the ratio if the page has one."""
    where = {"workload": row.workload, "case": row.case}
    ratio = results.ratio(row.metric, **where)
    return [
        label,
        *(summary(results.rounds(row.metric, server=server, **where)) for server in (OURS, PEER)),
        "" if ratio is None else f"{ratio:.2f}",
    ]


def far_consumer(results: Results) -> Iterator[list[str]]:
    """Yield its row, if it was measured. It has no ratio, because a consumer may never finish."""
    for output in results.select("output", workload="links"):
        if found := re.search(rf"(?m)^\| {FAR_CONSUMER} \| (.*?) \| (.*?) \|", output):
            yield ["A Java consumer 50 ms away reads 53 MB from 48 partitions, one run", *found.groups(), ""]


def readme_section(results: Results) -> str:
    rows = [
        cells(results, label, row)
        for label, row in ROWS.items()
        if results.is_warm(workload=row.workload, case=row.case)
    ]
    rows += far_consumer(results)
    if found := max(losses(results), default=None):
        workload, (_, case, metric) = WORKLOADS[found[1].workload], found[1]
        unit = workload.metrics[metric]
        unit = unit if unit[:2].isupper() else unit[0].lower() + unit[1:]
        rows.append(cells(results, f"Our worst result, {unit} ({workload.title}: {case})", found[1]))
    notes = ["[Benchmarks](docs/benchmarks.md) has all results, with their commands and hardware."]
    if failed := results.failed_workloads():
        notes.append(f"Measurements failed in: {', '.join(failed)}.")
    version = ".".join(results.about().get(PEER, "").split(".")[:2])
    count = results.about().get("Hardware", "").partition(" x ")[0]
    cores = "two " if count == "2" else count and f"{count} "
    introduction = (
        f"A single node of each in one run. Clients and brokers shared the machine's {cores}cores."
        + " That favours a broker with one thread, such as Barnabas." * (cores == "two ")
        + " Clients have default settings. The rates are for 12 partitions, after Kafka's JIT compiler had"
        + " warmed up. Figures are medians of the rounds, and ± is half their range."
    )
    head = ["Measurement", OURS, f"Apache Kafka {version}", "Ratio"]
    return "\n\n".join((wrap(introduction), table([head, *rows]), wrap(" ".join(notes))))
