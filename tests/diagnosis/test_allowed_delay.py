"""A group beyond its allowed delay is never plain healthy, and one within a delay that is set never pages."""

import json
import math
import random
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from barnabas.admin_socket.progress import LongTrails
from barnabas.config.group_delays import check_delays, delay_of, parse_delay
from barnabas.operations.diagnosis.evidence import Transaction
from barnabas.operations.diagnosis.verdict import diagnose
from harness.toolchain import promtool
from tests.diagnosis.constructed import (
    AT_END,
    NO_COMMIT,
    NOW,
    READ_ALL,
    REVOKING,
    ago,
    change,
    evidence,
    record,
    refusal,
)
from tests.diagnosis.simulated import SCRAPE_S, Workload, scrapes
from tests.support.efforts import amounts

RULES = Path(__file__).parents[2] / "deploy/prometheus-alerts.yml"
HOUR_MS = 3_600_000
PROBLEMS = {"stuck", "behind"}


def statuses(load, from_s):
    found = [one.verdict for one in scrapes(load, duration_s=from_s + 600) if one.at_s >= from_s]
    return {f"{verdict.status} {verdict.cause}" for verdict in found if verdict}


@pytest.mark.parametrize(
    ("load", "from_s"),
    [
        (Workload(produced=10, handled=1 / 0.15), 900),
        (Workload(produced=5, handled=1 / 0.3), 1200),
        (Workload(produced=1 / 60, handled=1 / 90, poll_records=1), 1500),
        (Workload(produced=10, handled=9.3, poll_records=50, backlog_s=3600), 120),
        (Workload(produced=10, handled=10, poll_records=50, backlog_s=780), 300),
        (Workload(produced=10, handled=1 / 0.15, partitions=3, backlog_s=600), 420),
    ],
    ids=["150 ms", "300 ms", "90 s", "7% too slow", "steady backlog", "three partitions"],
)
def test_a_group_whose_old_lag_does_not_fall_is_behind_at_every_scrape(load, from_s):
    assert statuses(load, from_s) == {"behind falling_behind"}


def test_a_group_that_gains_on_a_backlog_is_catching_up_and_says_when_it_is_done():
    load = Workload(produced=10, handled=20, poll_records=100, backlog_s=3600)
    assert statuses(load, 90) == {"healthy catching_up"}
    *_, last = scrapes(load, duration_s=601)
    assert "catching up, and will be done in about 49 minutes" in last.summary


def test_a_backlog_of_half_a_day_is_catching_up_too():
    load = Workload(produced=1, handled=1.5, poll_records=10, backlog_s=43_200)
    assert statuses(load, 300) == {"healthy catching_up"}


def test_a_growing_backlog_is_not_catching_up_between_two_bursts():
    load = Workload(produced=10, handled=9.3, poll_records=50, backlog_s=3600, burst_s=120)
    assert statuses(load, 300) == {"behind falling_behind"}


def test_a_blocked_member_is_stuck_after_a_restart_and_before_its_first_commit():
    restarted = Workload(produced=1, handled=9, blocks_at_s=100, restarts=(range(500, 520),))
    assert statuses(restarted, 160) == {"stuck stalled"}
    assert statuses(Workload(produced=1, handled=9, blocks_at_s=0), 390) == {"stuck stalled"}


def verdict(**given):
    diagnosis = diagnose(evidence(**given))
    return " ".join([diagnosis.status, *(finding.cause for finding in diagnosis.problems)])


BLOCKED = {
    "commits": [(ago(900), 18), (ago(895), 19), (ago(890), 20)],
    "record": record(20, 900),
    "changes": [],
}
EMPTY = BLOCKED | {"members": (), "state": "Empty", "readers": []}
ABANDONED = EMPTY | {"commits": [(ago(890), 20)], "first_commit_ms": ago(895)}
WAS_SERVICE = EMPTY | {"changes": [change(9000, "joined"), change(890, "left")]}
IN_TRANSACTION = BLOCKED | {
    "stable": 20,
    "transaction": Transaction(producer_id=1),
    "readers": [replace(READ_ALL, read_committed=True)],
}
REFUSED = BLOCKED | {"refusals": [refusal("TOPIC_AUTHORIZATION_FAILED", 800, 0)]}


@pytest.mark.parametrize(
    ("given", "by_default", "within", "beyond"),
    [
        (BLOCKED, "stuck stalled", "healthy", "stuck stalled"),
        (WAS_SERVICE, "stuck no_members", "healthy", "stuck no_members"),
        (ABANDONED, "unknown", "healthy", "stuck no_members"),
        (IN_TRANSACTION, "stuck open_transaction", "healthy", "stuck open_transaction"),
        (REFUSED, "stuck refused", "stuck refused", "stuck refused"),
        (BLOCKED | {"start": 30}, "stuck stalled expired", "behind expired", "stuck stalled expired"),
    ],
    ids=["sink", "nightly batch", "abandoned", "long transactions", "refused", "expired"],
)
def test_a_delay_that_was_set_decides_whether_waiting_is_a_problem(given, by_default, within, beyond):
    assert verdict(**given) == by_default
    assert verdict(**given, max_delay_ms=HOUR_MS) == verdict(**given, max_delay_ms=math.inf) == within
    assert verdict(**given, max_delay_ms=600_000) == beyond


@pytest.mark.parametrize("given", [BLOCKED, WAS_SERVICE, IN_TRANSACTION])
def test_the_advice_names_the_setting(given):
    assert "add g=DELAY to the broker's group.max.delay" in diagnose(evidence(**given)).problems[0].next_step


def test_an_abandoned_group_is_not_said_to_have_returned():
    assert "returned before" not in "".join(diagnose(evidence(**ABANDONED)).lines())


def test_records_from_before_a_member_began_at_the_end_do_not_wait():
    old = NO_COMMIT | {"record": record(0, 9000), "changes": [change(9000, "joined")]}
    assert verdict(**old) == "stuck stalled"
    assert verdict(**old, readers=[AT_END]) == "healthy"
    assert verdict(**old, readers=[], sees_fetches=False) == "unknown"


def test_before_a_first_commit_a_group_is_not_healthy_beyond_its_delay():
    new = NO_COMMIT | {"record": record(0, 50), "changes": [change(9000, "joined")], "ends": []}
    assert [verdict(**new, max_delay_ms=delay_ms) for delay_ms in (60_000, 20_000)] == ["healthy", "unknown"]


def test_catching_up_names_a_partition_that_does_not_move():
    load = Workload(produced=10, handled=20, poll_records=100, backlog_s=3600, partitions=2, paused=(0,))
    *_, last = scrapes(load, duration_s=601)
    assert (last.verdict.cause, "if it also gets to t-0" in last.summary) == ("catching_up", True)


def test_a_new_member_gets_the_whole_delay():
    assert verdict(**BLOCKED | {"changes": [change(30, "joined")]}) == "unknown"


def test_a_record_has_not_waited_longer_than_the_broker_has_had_it():
    def waited_s(timestamp_s):
        samples = [(ago(9000), 20), (ago(200), 20), (ago(170), 50)]
        return diagnose(evidence(record=record(20, timestamp_s), long_ends=samples)).lag_ms // 1000

    assert [waited_s(seconds) for seconds in (10**8, 300, 201, 190, -500)] == [170, 170, 200, 190, 170]


@pytest.mark.parametrize(("timestamp_s", "expected"), [(901, "stuck stalled"), (10**8, "unknown")])
def test_a_restart_does_not_make_a_blocked_member_healthy(timestamp_s, expected):
    restarted = {"long_ends": [(ago(900), 0), (ago(10), 50)], "sampled_since_ms": ago(10), "ends": []}
    assert verdict(**BLOCKED | restarted | {"record": record(20, timestamp_s)}) == expected


def test_a_member_without_heartbeats_is_not_called_blocked():
    (finding,) = diagnose(evidence(**REVOKING, silent={"m": (ago(100), 300_000)})).problems
    assert "That member's last heartbeat was 100 seconds ago." in finding.evidence
    assert "session.timeout.ms of 300000 ends, in 3 minutes" in finding.next_step


def test_a_long_trail_keeps_its_start_its_last_minutes_and_the_end_of_a_pause():
    trails = LongTrails(has_plateaus=True)
    for number in range(6000):
        list(trails.update(iter([("key", NOW + number * 30_000, max(0, number - 3000))])))
    times = [(at_ms - NOW) // 30_000 for at_ms, _ in trails.of("key")]
    assert (len(times), times[:2], times[-14:]) == (32, [0, 3000], list(range(5986, 6000)))


def test_the_first_matching_pattern_counts_and_mistakes_are_refused():
    text = "nightly-*=26h, a=b=90s, broken, scratch=Never, *=10m"
    delays = [delay_of(text, name) for name in ("nightly-1", "a=b", "scratch", "other")]
    assert (delays, delay_of("", "g"), delay_of("h=1d", "g")) == (
        [26 * HOUR_MS, 90_000, math.inf, 600_000],
        None,
        None,
    )
    for wrong in ("5m", "g=", "g=0", "g=-1", "g=5 minutes", "=5m", "g=300000", "a=5m;b=6m", text):
        with pytest.raises(ValueError, match="is not"):
            check_delays(wrong)
    for joined in (
        "a=26h;b=2h",
        "a=26h b=2h",
        "a=26H:b=2h",
        "a=Never\nb=2h",
        "a=90min; b=2h",
        "a = 1h b = 2h",
    ):
        with pytest.raises(ValueError, match="as in nightly=26h,sink=2h"):
            check_delays(joined)
    assert delay_of("my group = 1 h, a=b = 2h", "a=b") == 2 * delay_of("my group = 1 h", "my group")
    source = random.Random(1)
    for _ in range(3000):
        noise = "".join(source.choices("*?[]!-=,\\ 05mhdé\0", k=source.randrange(12)))
        assert (delay_of(noise, "g") or 1) > 0
    assert parse_delay("2d") == 48 * HOUR_MS


def random_workload(seed):
    source = random.Random(seed)
    produced = source.choice((0.02, 0.5, 3, 10))
    starts = sorted(source.sample(range(200, 2900, 300), source.randrange(4)))
    return Workload(
        produced=produced,
        handled=produced * source.choice((0.1, 0.4, 0.67, 0.93, 3)),
        poll_records=source.choice((1, 50, 500)),
        commit_s=source.choice((1, 5, 60, 200)),
        partitions=source.choice((1, 1, 4)),
        backlog_s=source.choice((0, 0, 400, 3600)),
        blocks_at_s=source.choice((None, None, None, source.randrange(1000))),
        max_delay_s=source.choice((None, None, 120, 900, 10_000, math.inf)),
        restarts=tuple(range(start, start + source.randrange(5, 90)) for start in starts),
        failed_scrapes=source.choice((0, 0.05)),
        burst_s=source.choice((0, 0, 0, 120)),
    )


@pytest.mark.interop
@pytest.mark.timeout(900)
@pytest.mark.parametrize("seeds", amounts(12, 200, 1000))
def test_a_growing_lag_pages_within_15_minutes_and_one_within_a_set_delay_never(tmp_path, seeds):
    cases, pages = [], 'count(ALERTS{alertstate="firing",severity="warning"}) > bool 0'
    for seed in range(seeds):
        load = random_workload(seed)
        found = list(scrapes(load, seed))
        allowed_s = load.max_delay_s or 300
        within = [one.at_s for one in found if one.waited_s <= allowed_s]
        checks = []
        if load.handled < load.produced or load.blocks_at_s is not None:
            grows_from_s = max([*within, load.blocks_at_s if load.handled > load.produced else 0])
            checks += [(at_s, 1) for at_s in range(grows_from_s + 900, found[-1].at_s, 120)]
        if load.max_delay_s:
            beyond_s = min((one.at_s for one in found if one.waited_s > allowed_s), default=found[-1].at_s)
            checks += [(at_s, 0) for at_s in range(0, beyond_s, 120)]
        tests = [
            {
                "expr": f"({pages}) or vector(0)",
                "eval_time": f"{at_s}s",
                "exp_samples": [{"labels": "{}", "value": value}],
            }
            for at_s, value in checks
        ]
        cases.append(
            {
                "name": f"{seed}: {load}",
                "interval": f"{SCRAPE_S}s",
                "input_series": series_of(found),
                "promql_expr_test": tests,
            }
        )
    expected = {test["exp_samples"][0]["value"] for case in cases for test in case["promql_expr_test"]}
    assert expected == {0, 1}
    (tmp_path / "cases.yml").write_text(json.dumps({"rule_files": [str(RULES)], "tests": cases}))
    done = subprocess.run(
        [promtool(), "test", "rules", "cases.yml"], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr


def series_of(found):
    labels = [one.verdict and f'status="{one.verdict.status}",cause="{one.verdict.cause}"' for one in found]
    return [
        {
            "series": f'barnabas_group_status{{job="barnabas",consumergroup="g",{wanted}}}',
            "values": " ".join("1" if one == wanted else "stale" for one in labels),
        }
        for wanted in set(filter(None, labels))
    ]
