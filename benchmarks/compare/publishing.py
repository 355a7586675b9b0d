"""Writes docs/benchmarks.md and the README's Performance section from the results of one run."""

import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from benchmarks.compare.programs import PROGRAMS
from benchmarks.compare.report import AIM, render, section, wrap
from benchmarks.compare.results import OURS, PEER, Results
from benchmarks.compare.workloads import WORKLOADS, lifecycle
from benchmarks.tables import (
    BOTH_SYNC,
    CONFIDENCE,
    NEITHER_SYNCS,
    ONLY_BARNABAS_SYNCS,
    ratio_text,
    summary,
    table,
)


class Row(NamedTuple):
    workload: str
    case: str
    metric: str


ROWS = {
    "Java producer and consumer group, records/s": Row("defaults", "Java, 12 partitions", "records_per_s"),
    "Java producer and consumer group, both syncing, records/s": Row(
        "both-sync", "Java, 12 partitions", "records_per_s"
    ),
    "Catching up over loopback, fetches of 2 MB, requests/s": Row(
        "headline", "Fetch, catching up: 12 partitions of 170 KB", "requests_per_s"
    ),
    "Startup, s": Row("lifecycle", lifecycle.CASE, "startup_s"),
    "Idle memory, MB": Row("lifecycle", lifecycle.CASE, "idle_mb"),
}
"""The README's rows, each only if Kafka was warm. The worst of all single-node rows follows them."""

LABELS = {
    "headline": "{case}",
    "requests": "{case}",
    "synced": "synced Produce of {case}",
    "slow-sync": "synced Produce on a slow disk, {case}",
    "features": "{case}",
    "fetch-path": "Fetch with {case}",
    "waiting": "waking parked fetches, {case}",
    "latency": "latency at {case}",
    "quiet-sync": "a quiet producer beside a wide one, {case}",
    "slow-latency": "latency with slow syncs, {case}",
    "librdkafka": "a librdkafka producer and group on {case}",
    "java": "a Java producer and group on {case}",
    "java-commits": "committing after each poll in Java, {case}",
    "defaults": "{case}",
    "both-sync": "synced clients, {case}",
    "share": "a share group with {case}",
    "share-delay": "latency of a share group with {case}",
    "cold-reads": "reading a {case}",
    "coordinators": "{case}",
    "streams": "a rebalance of a streams group, {case}",
    "compaction": "compacting {case}",
    "lookups": "ListOffsets, {case}",
    "sustained": "a long run of {case}",
    "lifecycle": "a {case}",
}
"""By workload: how the README names any of its cases, which there has no section heading to explain it."""

WHO_SYNCS = {NEITHER_SYNCS: "Neither", BOTH_SYNC: "Both", ONLY_BARNABAS_SYNCS: OURS}

OTHER_RUN = "This table is from a run of its own"

_SECTION = re.compile(r"(?<=^## Performance\n\n).*?(?=\n\n## )", re.MULTILINE | re.DOTALL)


def publish(results: Results, root: Path) -> None:
    readme, published = root / "README.md", root / "docs" / "benchmarks.md"
    carried = carried_sections(results, published.read_text()) if published.exists() else {}
    text, count = _SECTION.subn(lambda _: readme_section(results), readme.read_text())
    if count != 1:
        raise SystemExit(f"{readme} needs one section named Performance")
    published.write_text(page(render(results, carried)))
    readme.write_text(text)
    if carried:
        print(f"the page keeps its earlier tables of {','.join(carried)}", file=sys.stderr)
    if missing := [name for name in WORKLOADS if not results.select("case", workload=name)]:
        print(f"the page lacks {','.join(missing)}; add them with --resume", file=sys.stderr)


def publish_tables(results: Results, root: Path) -> None:
    """Put the sections of a run's workloads into the page, and leave its other sections as they are."""
    if failed := results.failed_workloads():
        raise SystemExit(f"nothing is published, because {','.join(failed)} failed")
    published, about = root / "docs" / "benchmarks.md", results.about()
    facts = (f"{key}: {about[key]}" for key in ("Command", OURS, "Hardware", "Date", "Other CPU use"))
    note = wrap(f"{OTHER_RUN}. {'. '.join(facts)}" + ("" if about["Other CPU use"].endswith("*") else "."))
    introduction, *found = re.split(r"\n\n(?=## )", published.read_text())
    sections = {text.partition("\n")[0].removeprefix("## "): text for text in found}
    titles, following = list(sections), "Setup"
    for name, workload in reversed((WORKLOADS | PROGRAMS).items()):
        if text := section(results, name):
            if workload.title not in sections:
                titles.insert(titles.index(following), workload.title)
            sections[workload.title] = page(f"{text}\n\n{note}")
        if workload.title in sections:
            following = workload.title
    published.write_text("\n\n".join([introduction, *(sections[title] for title in titles)]))


def carried_sections(results: Results, published: str) -> dict[str, str]:
    """Return the published section of each program that this run lacks, with a note on its origin."""
    version = re.search(rf"(?m)^\| {OURS} \| ([^, ]+)", published)
    hardware = re.search(r"(?m)^\| Hardware \| ([^,|]+),", published)
    origin = (f", with {version[1]}" if version else "") + (f", on {hardware[1]}" if hardware else "")
    note = f"{OTHER_RUN}{origin}."
    sections = {}
    for name, program in PROGRAMS.items():
        found = re.search(rf"(?ms)^## {re.escape(program.title)}\n.*?(?=\n\n## )", published)
        if found and not results.select("workload", workload=name):
            sections[name] = found[0] if OTHER_RUN in found[0] else f"{found[0]}\n\n{note}"
    return sections


def page(report: str) -> str:
    """Return a run's report without what only its developers need.

    That is the targets, the scale table, and the row of `pacing` that repeats a row of `headline`.
    """

    def without_targets(found: re.Match[str]) -> str:
        head, _, *body = (line[2:-2].split(" | ") for line in found[0].splitlines())
        kept = [number for number, title in enumerate(head) if title != "Target"]
        return table([[row[number] for number in kept] for row in (head, *body)]) + "\n"

    report = re.sub(r"(?ms)^## Scale\n.*?(?=^## )", "", report).replace(AIM, "")
    if own := re.search(r", TCP\s+(\w+)", report):
        pacing = rf"(?ms)^## {PROGRAMS['pacing'].title}\n.*?(?=^## |\Z)"
        report = re.sub(pacing, lambda found: re.sub(rf"(?mi)^\| {own[1]}\b.*\n", "", found[0]), report)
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
    """Return the medians with their spreads, and the ratio with its interval if the page has one."""
    where = {"workload": row.workload, "case": row.case}
    return [
        label,
        WHO_SYNCS[WORKLOADS[row.workload].syncs],
        *(summary(results.rounds(row.metric, server=server, **where)) for server in (OURS, PEER)),
        ratio_text(results.paired_ratio(row.metric, **where)),
    ]


def label_of(row: Row) -> str:
    """Return a name for any row that is clear without its section of the page."""
    template = LABELS[row.workload]
    case = row.case if template == "{case}" else _within_sentence(row.case)
    return f"{template.format(case=case)}, {_within_sentence(WORKLOADS[row.workload].metrics[row.metric])}"


def _within_sentence(text: str) -> str:
    if text[:2].isupper() or text.startswith("Kafka"):
        return text
    return text[0].lower() + text[1:]


def readme_section(results: Results) -> str:
    rows = [
        cells(results, label, row)
        for label, row in ROWS.items()
        if results.is_warm(workload=row.workload, case=row.case)
    ]
    if found := max(losses(results), default=None):
        _, worst = found
        rows.append(cells(results, f"Our worst result: {label_of(worst)}", worst))
    notes = ["[Benchmarks](docs/benchmarks.md) has all results, with their commands and hardware."]
    if "TCP bbr" in results.about().get("Hardware", ""):
        notes.append(
            "This machine's congestion control is BBR, which affects the rate of catching up; see"
            " [the same row without it](docs/benchmarks.md#catching-up-with-and-without-pacing)."
        )
    if failed := results.failed_workloads():
        notes.append(f"Measurements failed in: {', '.join(failed)}.")
    version = ".".join(results.about().get(PEER, "").split(".")[:2])
    count = results.about().get("Hardware", "").partition(" x ")[0]
    cores = "two " if count == "2" else count and f"{count} "
    introduction = (
        f"One node of each broker shared a machine's {cores}cores with clients that had default settings."
        + " That favours a broker with one thread, such as Barnabas." * (cores == "two ")
        + " Barnabas syncs by default and Apache Kafka does not, so each row says which of them syncs."
        + " The rates are for 12 partitions. A ratio is the median over alternating rounds, with its"
        + f" {CONFIDENCE:.0%} confidence interval, or its range for startup and memory."
    )
    head = ["Measurement", "Who syncs", OURS, f"Apache Kafka {version}", "Ratio"]
    return "\n\n".join((wrap(introduction), table([head, *rows]), wrap(" ".join(notes))))
