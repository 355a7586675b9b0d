"""The benchmark's schedule, warm-up rule, report and command line."""

import os
import re
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from benchmarks.compare.comparison import Comparison, Workload, is_flat
from benchmarks.compare.host import ROOT
from benchmarks.compare.programs import PROGRAMS
from benchmarks.compare.publishing import merged
from benchmarks.compare.report import render
from benchmarks.compare.results import OURS, PEER, Results
from benchmarks.compare.run import parse
from benchmarks.compare.targets import TARGETS
from benchmarks.compare.workloads import WORKLOADS
from benchmarks.micro import hot_path
from benchmarks.traffic import HEADLINE, BenchmarkError, Fetch


def compare(folder, rates, warm_up=0):
    """Measure brokers that deliver the given rates, and fail when those run out."""
    events = []

    @contextmanager
    def case(broker):
        def measure(seconds):
            events.append(broker.name)
            return {"requests_per_s": rates[broker.name].pop(0)}

        try:
            yield measure
        finally:
            events.append("cleanup")

    path = folder / "results.jsonl"
    path.touch()
    workload = Workload(title="", method="", metrics={"requests_per_s": ""}, cases={"Empty fetch": case})
    Comparison(Results(path), 3, 1, warm_up).run(
        "headline", workload, [SimpleNamespace(name=name, pid=os.getpid()) for name in rates]
    )
    path.write_text(path.read_text() + '{"interrupted')
    return events, render(Results(path))


def test_the_broker_that_is_measured_first_alternates_between_runs(tmp_path):
    events, _ = compare(tmp_path, {OURS: [1, 1, 1], PEER: [1, 1, 1]})
    assert events == [PEER, OURS, OURS, PEER, PEER, OURS, "cleanup", "cleanup"]


@pytest.mark.parametrize(
    ("ours", "row"),
    [
        ([1500, 1200, 1800], "1,500 ±20% | 1,000 ±0% | 1.50 | ≥ 1.5: met"),
        ([1490, 1490, 1490], "1,490 ±0% | 1,000 ±0% | 1.49 | ≥ 1.5: **missed**"),
        ([2000, 1000, 4000], "2,000 ±75% | 1,000 ±0% | ≥ 1.5: not measured"),
        ([9000], "failed | 1,000 ±0% | ≥ 1.5: not measured"),
    ],
)
def test_a_report_row_shows_rates_spread_and_whether_the_target_is_met(tmp_path, ours, row):
    _, report = compare(tmp_path, {OURS: [5, *ours], PEER: [5, 1000, 1000, 1000]}, warm_up=1)
    assert f"| Empty fetch † | {row} |" in report


@pytest.mark.parametrize(
    ("rates", "jit_share", "flat"),
    [
        ([9] * 5, 0, False),
        ([7, 8, 8, 9, 9, 9], 0, False),
        ([1, 9, 8, 9, 8, 9, 9], 0, True),
        ([9] * 6, 0.5, False),
    ],
)
def test_warm_up_is_finished_only_after_enough_steady_rates_and_little_jit_activity(rates, jit_share, flat):
    assert is_flat(rates, jit_share) == flat


def test_without_a_warm_up_the_target_is_reported_as_not_measured(tmp_path):
    _, report = compare(tmp_path, {OURS: [9, 9, 9], PEER: [1, 1, 1]})
    assert "| Empty fetch † | 9 ±0% | 1 ±0% | ≥ 1.5: not measured |" in report


def test_publishing_replaces_only_the_measured_sections_of_the_benchmarks_page(tmp_path):
    titles = [one.title for one in (WORKLOADS | PROGRAMS).values()]
    published = (ROOT / "docs" / "benchmarks.md").read_text()
    _, report = compare(tmp_path, {OURS: [9, 9, 9], PEER: [1, 1, 1]})
    once = merged(published, report, titles)
    twice = merged(once, report, titles)
    assert "| Empty fetch † | 9 ±0% |" in twice
    (run,) = re.findall(r"--workloads headline`. Measured in \[run (\d+)\]\(#run-\1\)", twice)
    assert f"## Run {run}\n" in twice
    assert twice.count("## Run ") == once.count("## Run ")
    for section in published.strip().split("\n\n## ")[1:]:
        assert section in twice or section.startswith((WORKLOADS["headline"].title, "Run "))


def test_every_target_names_an_existing_workload_case_and_metric():
    for workload, case, metric in TARGETS:
        assert case in WORKLOADS[workload].cases
        assert metric in WORKLOADS[workload].metrics


def test_former_broker_and_workload_names_are_accepted_as_options(capsys):
    options = parse(["--brokers=compiled,barnabas,nginx", "--workloads=kafka-tools,small-requests"])
    assert (options.brokers, options.workloads) == (["barnabas"], ["headline", "java"])
    assert capsys.readouterr().err.count("nginx is no longer measured") == 1


@pytest.mark.parametrize("name", HEADLINE)
def test_the_hot_path_benchmark_runs_and_fails_on_an_error_response(name):
    with hot_path.prepared(HEADLINE[name]) as (broker, request):
        assert hot_path.repeat(broker, request, 2) > 0
        with pytest.raises(BenchmarkError, match=r"error codes \[100\]"):
            hot_path.repeat(broker, Fetch(1).request(b"x" * 16), 1)
