"""The benchmark's schedule, warm-up rule, report and command line."""

import os
import re
import shutil
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from benchmarks import links, release_rates
from benchmarks.compare.comparison import Comparison, Workload, is_idle, stayed_idle
from benchmarks.compare.host import ROOT
from benchmarks.compare.programs import PROGRAMS, Program
from benchmarks.compare.publishing import LABELS, OTHER_RUN, ROWS, Row, label_of, publish, publish_tables
from benchmarks.compare.report import render
from benchmarks.compare.results import OURS, PEER, Results
from benchmarks.compare.run import begin, parse, recorded
from benchmarks.compare.targets import TARGETS
from benchmarks.compare.workloads import WORKLOADS, compaction
from benchmarks.micro import hot_path
from benchmarks.tables import interval, paired_ratio
from benchmarks.traffic import HEADLINE, BenchmarkError, Fetch

ON_REQUEST = {"scale", "links", "test-libraries"}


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
    assert events == [OURS, PEER, PEER, OURS, OURS, PEER, "cleanup", "cleanup"]


@pytest.mark.parametrize(
    ("ours", "row"),
    [
        ([1500, 1200, 1800], "1,500 ±20% | 1,000 ±0% | 1.50 (1.20 to 1.80) | ≥ 1.5: met"),
        ([1490, 1490, 1490], "1,490 ±0% | 1,000 ±0% | 1.49 | ≥ 1.5: **missed**"),
        ([2000, 1000, 4000], "2,000 ±75% | 1,000 ±0% | 2.00 (1.00 to 4.00) | ≥ 1.5: not measured"),
        ([9000], "failed | 1,000 ±0% | ≥ 1.5: not measured"),
    ],
)
def test_a_report_row_shows_rates_spread_and_whether_the_target_is_met(tmp_path, ours, row):
    _, report = compare(tmp_path, {OURS: [5, *ours], PEER: [5, 5, 5, 1000, 1000, 1000]}, warm_up=1)
    assert f"| Empty fetch | {row} |" in report


@pytest.mark.parametrize(
    ("jit_shares", "idle"),
    [([0, 0], False), ([0, 0, 0.2], False), ([0.9, 0.1, 0.01, 0.01], True), ([0.1] * 9, False)],
)
def test_warm_up_is_finished_only_after_several_runs_with_an_idle_jit_compiler(jit_shares, idle):
    assert is_idle(jit_shares) == idle


def test_a_case_is_marked_if_the_time_for_its_warm_up_runs_out(tmp_path):
    _, report = compare(tmp_path, {OURS: [5, 9, 9, 9], PEER: [5, 3, 3, 3]}, warm_up=1e-12)
    assert "| Empty fetch † | 9 ±0% | 3 ±0% | 3.00 | ≥ 1.5: no verdict |" in report


def test_without_a_warm_up_the_target_is_reported_as_not_measured(tmp_path):
    _, report = compare(tmp_path, {OURS: [9, 9, 9], PEER: [1, 1, 1]})
    assert "| Empty fetch † | 9 ±0% | 1 ±0% | ≥ 1.5: not measured |" in report


@pytest.fixture
def results(tmp_path):
    (tmp_path / "results.jsonl").touch()
    return Results(tmp_path / "results.jsonl")


def test_the_readme_gets_warm_rows_with_spreads_intervals_and_the_worst_loss(tmp_path, results):
    (tmp_path / "docs").mkdir()
    shutil.copy(ROOT / "README.md", tmp_path)
    rates = {
        ("synced", "One record, one producer"): (10, 900, 2000),
        ("synced", "One record, 16 producers"): (500,) * 3,
        ("synced", "500 records, 4 producers"): (800,) * 3,
        ("defaults", "Java, 12 partitions"): (2000,) * 3,
        ("both-sync", "Java, 12 partitions"): (100, 3000, 9000),
    }
    for (name, case), rounds in rates.items():
        for ours in rounds:
            for server, rate in ((OURS, ours), (PEER, 1000)):
                figures = {"requests_per_s": rate, "records_per_s": rate}
                results.add(workload=name, case=case, server=server, figures=figures)
    results.add(workload="defaults", case="Java, 12 partitions", server=PEER, flat=False, warm_up=[0.5])
    results.add(workload="links", output="\n".join(f"| {case} | 7 s | never | 9 s |" for case in links.CASES))
    publish(results, tmp_path)
    before, after = ((folder / "README.md").read_text() for folder in (ROOT, tmp_path))
    assert "| Java producer and consumer group, records/s" not in after
    assert "both syncing, records/s | Both | 3,000 ±148% | 1,000 ±0% | 3.00 (0.10 to 9.00) |" in after
    assert "| 7 s | never |" not in after
    assert len(ROWS) + 1 <= 6
    worst = "Our worst result: synced Produce of one record, 16 producers, requests/s"
    assert f"| {worst} | Both | 500 ±0% | 1,000 ±0% | 0.50 |" in after
    changed = set(after.split("\n## ")) - set(before.split("\n## "))
    assert [section.partition("\n")[0] for section in changed] == ["Performance"]
    page, report = (tmp_path / "docs" / "benchmarks.md").read_text(), render(results)
    assert "| One record, 16 producers | 500 ±0% | 1,000 ±0% | 0.50 | ≥ 9: **missed** | 3 |\n" in report
    assert "| One record, 16 producers | 500 ±0% | 1,000 ±0% | 0.50 | 3 |\n" in page
    assert "Target" not in page
    assert page.count("\n|") == report.count("\n|")


def test_a_latency_has_no_ratio_if_a_broker_did_not_sustain_the_rate(results):
    for server, is_overloaded in ((OURS, False), (PEER, False), (PEER, True)):
        assert results.ratio("p50_us") == (1 if is_overloaded else None)
        results.add(server=server, figures={"p50_us": 5, "is_overloaded": is_overloaded})
    assert results.ratio("p50_us") is None


def test_resuming_repeats_the_failed_and_missing_workloads_and_keeps_the_others(tmp_path, results):
    begin(results, [], {"Hardware": "one"})
    with recorded("scale", results):
        results.add(workload="scale", output="kept")
    with recorded("java", results):
        raise BenchmarkError("no broker")
    with recorded("scrub", results):
        Program(title="", module="no_such_module", method="", syncs="").run("scrub", "", results, quick=False)
    report = (tmp_path / "results.md").read_text()
    assert "kept" in report
    assert "BenchmarkError: no broker" in report
    assert "exit status 1" in report
    wanted = parse(["--publish", "--resume", str(tmp_path)]).workloads
    assert set(wanted) == (WORKLOADS | PROGRAMS).keys() - ON_REQUEST
    with pytest.raises(SystemExit, match="the run has Hardware: one, not another"):
        begin(results, wanted, {"Hardware": "another"})
    assert Results(results.path).failed_workloads() == ["java", "scrub"]
    begin(results, wanted, {"Hardware": "one"})
    assert Results(results.path).failed_workloads() == []
    assert Results(results.path).select("output") == ["kept"]


def test_a_new_published_run_measures_every_workload_but_those_that_run_on_request():
    wanted = [name for name in (*WORKLOADS, *PROGRAMS) if name not in ON_REQUEST]
    assert parse(["--publish", "--workloads=java"]).workloads == wanted


def test_resuming_repeats_a_failed_program_that_runs_on_request(tmp_path, results):
    results.add(workload="links", case="all", server=OURS, failed="exit status 1")
    assert "links" in parse(["--resume", str(tmp_path)]).workloads


@pytest.mark.parametrize(
    ("count", "ranks"), [(1, (1, 1)), (5, (1, 5)), (6, (1, 6)), (8, (1, 8)), (9, (2, 8)), (21, (6, 16))]
)
def test_the_interval_of_a_median_has_the_ranks_of_the_sign_test(count, ranks):
    assert interval(range(count, 0, -1)) == ranks


def test_a_ratio_pairs_the_rounds_so_that_a_drift_of_the_machine_cancels_out():
    assert paired_ratio([2, 20, 200], [1, 10, 100]) == (2, 2, 2)
    assert paired_ratio([1, 4, 9], [9, 1, 4]).median == 2.25  # the medians are equal
    assert paired_ratio([3, 3, 3, 5], [1, 0, 1]) == (3, 3, float("inf"))
    assert paired_ratio([1], [0]) is None
    assert paired_ratio([1], []) is None


@pytest.mark.parametrize(
    ("round_s", "limits", "is_timed", "count"),
    [
        (0.1, {}, True, 21),
        (0.5, {}, True, 10),
        (9, {}, True, 6),
        (9, {}, False, 21),
        (0.1, {"rounds": 3}, True, 3),
    ],
)
def test_slow_cases_get_fewer_rounds_on_both_brokers(monkeypatch, results, round_s, limits, is_timed, count):
    clock = SimpleNamespace(now=0, monotonic=lambda: clock.now)
    monkeypatch.setattr("benchmarks.compare.comparison.time", clock)

    @contextmanager
    def case(broker):
        def measure(seconds):
            clock.now += round_s
            return {"rate": 1}

        yield measure

    workload = Workload(title="", method="", metrics={}, cases={"one": case}, rounds_s=10, **limits)
    brokers = [SimpleNamespace(name=name, pid=os.getpid()) for name in (OURS, PEER)]
    Comparison(results, 21, 0.5, 0, is_timed).run("any", workload, brokers)
    assert [len(results.rounds("rate", server=name)) for name in (OURS, PEER)] == [count, count]


@pytest.mark.parametrize(("first", "count"), [([], 6), ([9], 9), ([9, 9], 12), ([1, 9] * 10, 21)])
def test_a_slow_case_goes_on_until_its_interval_is_useful(results, first, count):
    rates = {OURS: first + [1] * 21, PEER: [1] * 21}

    @contextmanager
    def case(broker):
        yield lambda seconds: {"rate": rates[broker.name].pop(0)}

    workload = Workload(title="", method="", metrics={"rate": ""}, cases={"one": case}, rounds_s=0)
    brokers = [SimpleNamespace(name=name, pid=os.getpid()) for name in (OURS, PEER)]
    results.add(workload="any", case="one", server=PEER, warm_up=[0])
    Comparison(results, 21, 0.5, 0, True).run("any", workload, brokers)
    assert results.round_count(workload="any", case="one") == count


def test_only_the_default_number_of_rounds_depends_on_time():
    assert [parse(words).is_timed for words in ([], ["--rounds=21"], ["--quick"])] == [True, False, False]


@pytest.mark.parametrize(("jit_s", "measured_s", "idle"), [(0.3, 7, True), (0.4, 7, False), (0, 2, False)])
def test_measured_rounds_prove_a_warm_jvm_only_if_they_are_long_and_idle_enough(jit_s, measured_s, idle):
    assert stayed_idle(jit_s, measured_s) == idle


def test_repeated_cases_are_measured_only_on_request_and_the_readme_needs_none():
    for workload in WORKLOADS.values():
        assert set(workload.repeated_cases) < workload.cases.keys()
        assert workload.only(None).cases.keys() == workload.cases.keys() - set(workload.repeated_cases)
        assert workload.only(re.compile(".")).cases == workload.cases
    assert all(row.case in WORKLOADS[row.workload].only(None).cases for row in ROWS.values())


def test_every_row_has_a_label_of_its_own_without_a_section_heading():
    assert LABELS.keys() == WORKLOADS.keys()
    labels = {
        Row(name, case, metric): label_of(Row(name, case, metric))
        for name, workload in WORKLOADS.items()
        for case in workload.cases
        for metric in workload.metrics
    }
    assert len(set(labels.values())) == len(labels)
    assert not [label for row, label in labels.items() if f"{WORKLOADS[row.workload].title}:" in label]
    row = Row("features", "ListOffsets, latest, 1,000 partitions", "requests_per_s")
    assert labels[row] == "ListOffsets, latest, 1,000 partitions, requests/s"


def test_a_program_that_the_run_lacks_keeps_its_published_table_with_one_note(tmp_path, results):
    (tmp_path / "docs").mkdir()
    shutil.copy(ROOT / "README.md", tmp_path)
    results.add(about={OURS: "1.0, installed by pip"})
    results.add(workload="links", output="| Java, round trip of 50 ms | 7 s | never |\n| --- | --- | --- |")
    results.add(workload="scrub", output="the first scrub")
    results.add(workload="backup", output="the first backup")
    publish(results, tmp_path)
    assert OTHER_RUN not in (tmp_path / "docs" / "benchmarks.md").read_text()
    results.remove(["links", "scrub", "backup"])
    results.add(workload="scrub", output="the second scrub")
    results.add(workload="backup", case="all", server=OURS, failed="exit status 1")
    for version in ("2.0", "3.0"):
        results.add(about={OURS: f"{version}, installed by pip"})
        publish(results, tmp_path)
        page = (tmp_path / "docs" / "benchmarks.md").read_text()
        assert f"| 7 s | never |\n| --- | --- | --- |\n\n{OTHER_RUN}, with 1.0.\n\n## Scrub" in page
        assert page.count(OTHER_RUN) == 1
        assert "the second scrub" in page
        assert "the first" not in page


def test_publishing_one_table_leaves_the_others_as_they_are(tmp_path, results):
    (tmp_path / "docs").mkdir()
    before = "# Benchmarks\n\n## Java client\n\n| 1 |\n\n## Scrub\n\n| 2 |\n\n## Setup\n\n| 3 |\n"
    (page := tmp_path / "docs" / "benchmarks.md").write_text(before)
    results.add(about=dict.fromkeys(("Command", "Barnabas", "Hardware", "Date", "Other CPU use"), "x"))
    for rate in ("old", "new"):
        results.remove(["pacing"])
        results.add(workload="pacing", output=f"| Case | Rate |\n| --- | --- |\n| Java | {rate} |")
        publish_tables(results, tmp_path)
        added = re.search(r"(?s)## Catching up with and without pacing\n.*?(?=## Scrub)", page.read_text())[0]
        assert f"| Java | {rate} |\n\n{OTHER_RUN}" in added
        assert page.read_text().replace(added, "") == before
    results.add(workload="pacing", case="all", server="Barnabas", failed="exit status 1")
    with pytest.raises(SystemExit, match="nothing is published"):
        publish_tables(results, tmp_path)


@pytest.mark.parametrize(
    ("own", "published"), [("bbr", ["Reno"]), ("reno", ["BBR"]), ("cubic", ["BBR", "Reno"])]
)
def test_the_page_has_one_figure_for_catching_up_and_the_report_has_all(tmp_path, results, own, published):
    (tmp_path / "docs").mkdir()
    shutil.copy(ROOT / "README.md", tmp_path)
    results.add(about={"Hardware": f"2 x CPU, ext4, TCP {own}"})
    rows = "| Case | Rate |\n| --- | --- |\n| BBR, which paces | 1 |\n| Reno | 2 |"
    results.add(workload="pacing", output=rows)
    publish(results, tmp_path)
    assert re.findall(r"(?m)^\| (BBR|Reno)", (tmp_path / "docs" / "benchmarks.md").read_text()) == published
    assert rows in render(results)


def test_every_published_table_says_which_brokers_sync():
    sections = (ROOT / "docs" / "benchmarks.md").read_text().split("\n## ")[1:-1]
    labels = {workload.title: workload.syncs for workload in (WORKLOADS | PROGRAMS).values()}
    assert len(sections) > 30
    for text in sections:
        assert f"**{labels[text.splitlines()[0]]}**" in text


def test_a_compacted_log_must_have_exactly_the_latest_records():
    history = compaction.history_of(1, [0, 1, 0])
    first, *latest = [
        offset.to_bytes(8) + batch[8:] for offset, batch in enumerate(history.passes[0].batches)
    ]
    compaction.verify(b"".join(latest), history)
    for wrong in ([first, *latest], latest[1:], [first, latest[0], latest[2]]):
        with pytest.raises(BenchmarkError, match="not the 3 latest"):
            compaction.verify(b"".join(wrong), history)


@pytest.mark.parametrize(
    ("now", "outcomes"),
    [
        ([9] * 6, ["**slower**", "faster"]),
        ([9] * 5 + [11], ["no clear change"] * 2),
        ([9] * 5, ["no verdict"] * 2),
    ],
)
def test_a_row_differs_from_the_release_only_if_its_whole_interval_does(results, now, outcomes):
    for value in now:
        for side, figure in (release_rates.CHECKOUT, value), (release_rates.RELEASE, 10):
            figures = {"requests_per_s": figure, "request_cpu_us": figure}
            results.add(workload="headline", case="Empty fetch", server=side, figures=figures)
    assert [row[-1] for row in release_rates.workload_rows(results)[1:]] == outcomes


def test_every_target_names_an_existing_workload_case_and_metric():
    for workload, case, metric in (*TARGETS, *ROWS.values()):
        assert case in WORKLOADS[workload].cases
        assert metric in WORKLOADS[workload].metrics


def test_only_known_brokers_and_workloads_can_be_chosen(capsys):
    options = parse(["--brokers=barnabas", "--workloads=java,headline"])
    assert (options.brokers, options.workloads) == (["barnabas"], ["headline", "java"])
    with pytest.raises(SystemExit):
        parse(["--brokers=barnabas,other"])
    assert "other is not one of barnabas, kafka" in capsys.readouterr().err


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("name", HEADLINE)
def test_the_hot_path_benchmark_runs_and_fails_on_an_error_response(name):
    with hot_path.prepared(HEADLINE[name]) as (broker, request):
        assert hot_path.repeat(broker, request, 2) > 0
        with pytest.raises(BenchmarkError, match=r"error codes \[100\]"):
            hot_path.repeat(broker, Fetch(1).request(b"x" * 16), 1)
