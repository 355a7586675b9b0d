"""results.jsonl: one line per measurement, written at once so that an interrupted run keeps its figures."""

import contextlib
import json
import statistics
from collections.abc import Collection
from pathlib import Path
from typing import Any

from benchmarks.tables import PairedRatio, paired_ratio

Figures = dict[str, float]
OURS, PEER = "Barnabas", "Apache Kafka"


class Results:
    """Lines have `about`, or `workload`, `case` and `server` with `figures`, `failed` or `flat`.

    `flat` is whether Apache Kafka was warm. A program's line has `workload` and `output`. The last
    line of a workload has `finished_in_s`.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.lines: list[dict[str, Any]] = []
        for line in path.read_text().splitlines():
            with contextlib.suppress(json.JSONDecodeError):
                self.lines.append(json.loads(line))

    def add(self, **line: Any) -> None:
        self.lines.append(line)
        with self.path.open("a") as file:
            print(json.dumps(line), file=file)

    def remove(self, workloads: Collection[str]) -> None:
        """Drop the lines of these workloads, and a line that an interruption cut short."""
        self.lines = [line for line in self.lines if line.get("workload") not in workloads]
        draft = self.path.with_suffix(".new")
        draft.write_text("".join(f"{json.dumps(line)}\n" for line in self.lines))
        draft.replace(self.path)

    def about(self) -> dict[str, Any]:
        return {key: value for about in self.select("about") for key, value in about.items()}

    def failed_workloads(self) -> list[str]:
        return list(dict.fromkeys(line["workload"] for line in self.lines if "failed" in line))

    def is_complete(self, workload: str) -> bool:
        return (
            bool(self.select("finished_in_s", workload=workload)) and workload not in self.failed_workloads()
        )

    def select(self, field: str, **where: str) -> list[Any]:
        return [line[field] for line in self.lines if field in line and where.items() <= line.items()]

    def rounds(self, metric: str, **where: str) -> list[float]:
        """Return a figure of every round; none if any round failed."""
        if self.select("failed", **where):
            return []
        return [figures[metric] for figures in self.select("figures", **where) if metric in figures]

    def median(self, metric: str, **where: str) -> float | None:
        values = self.rounds(metric, **where)
        return statistics.median(values) if values else None

    def round_count(self, **where: str) -> int:
        """Return the most rounds that one broker has."""
        return max(len(self.select("figures", server=server, **where)) for server in (OURS, PEER))

    def is_warm(self, **where: str) -> bool:
        return all(self.select("flat", **where))

    def is_precise(self, metrics: Collection[str], **where: str) -> bool:
        """Whether each ratio that a case has is certain enough to decide a target."""
        ratios = (self.paired_ratio(metric, **where) for metric in metrics)
        return all(found.is_precise for found in ratios if found)

    def ratio(self, metric: str, **where: str) -> float | None:
        """Return the median of `paired_ratio`."""
        found = self.paired_ratio(metric, **where)
        return found.median if found else None

    def paired_ratio(self, metric: str, **where: str) -> PairedRatio | None:
        """Return Barnabas's ratio to Kafka; none without a warm-up, or if a broker was overloaded."""
        if any(self.rounds("is_overloaded", **where)):
            return None
        if self.select("flat", **where) and not self.select("warm_up", **where):
            return None
        return paired_ratio(*(self.rounds(metric, server=server, **where) for server in (OURS, PEER)))
