"""The diagnosis of constructed evidence: mostly situations that resemble a fault, but are none."""

import copy
import json
import random
from dataclasses import replace

import pytest

from barnabas.operations.diagnosis.evidence import Requests
from barnabas.operations.diagnosis.verdict import diagnose
from tests.diagnosis.constructed import (
    AT_END,
    CAUGHT_UP,
    CLIENT,
    MOVING,
    NO_COMMIT,
    NOW,
    OUT_OF_RANGE,
    READ_ALL,
    REPEATING,
    REVOKING,
    ago,
    change,
    evidence,
    flow,
    member,
    record,
    refusal,
    restarts,
)

CASES = {
    "blocked": ({}, "stalled"),
    "blocked with future timestamps": ({"record": record(20, -999), "ends": [(ago(60), 50)]}, "stalled"),
    "old timestamps have just arrived": ({"ends": [(ago(300), 20), (ago(3), 50)]}, ""),
    "a long transaction has just ended": (
        {"readers": [replace(READ_ALL, sent_offset=20, sent_ms=ago(2))]},
        "",
    ),
    "a new member after an outage": ({"changes": [change(5, "joined")]}, ""),
    "only a marker is left": ({"record": None, "is_drained": True}, ""),
    "a marker was deleted": (CAUGHT_UP | {"start": 51, "stable": 51, "end": 51}, ""),
    "everything was read and committed once": (CAUGHT_UP, ""),
    "the starting position was committed": (CAUGHT_UP | {"readers": [AT_END]}, "started_at_end"),
    "restarted after reading everything": (
        CAUGHT_UP | {"readers": [AT_END], "changes": [change(99, "joined")]},
        "",
    ),
    "started at the end, and gets other records": (
        NO_COMMIT | {"readers": [replace(AT_END, has_records=True)]},
        "",
    ),
    "never commits": (NO_COMMIT, "stalled"),
    "read_uncommitted ignores a transaction": ({"stable": 20}, "stalled"),
    "never reached the leader": ({"readers": []}, "not_fetching"),
    "two clients with one id": ({"readers": [READ_ALL, REPEATING]}, "stalled/rereading"),
    "the connection named the group": (
        {"readers": [READ_ALL, replace(REPEATING, is_of_group=True)]},
        "rereading",
    ),
    "another group may be the reader": (
        {"namesakes": {("app", "/10.0.0.1", "t"): 1}},
        "stalled/not_fetching",
    ),
    "an error that has passed": ({"refusals": [refusal("TOPIC_AUTHORIZATION_FAILED", 200, 100)]}, "stalled"),
    "throttled, but keeping up": (MOVING | {"refusals": [refusal("THROTTLED", 200, 0)]}, ""),
    "a rolling restart": (MOVING | {"changes": restarts(6)}, ""),
    "sessions keep expiring": (MOVING | {"changes": restarts(20, "removed")}, "rebalancing"),
    "an idle group keeps restarting": (CAUGHT_UP | {"changes": restarts(6)}, "rebalancing"),
    "commits without members": (MOVING | {"members": (), "state": "Empty"}, ""),
    "different subscriptions": (
        {"members": (member("a", (("u", 0),), ("u",)), member("b", ()))},
        "unassigned unassigned",
    ),
    "too slow": (flow(lambda s: 100 * s, lambda s: 70 * s), "falling_behind"),
    "catching up": (flow(lambda s: 90_000 + 100 * s, lambda s: 200 * s), ""),
    "a constant delay": (flow(lambda s: 90_000 + 100 * s, lambda s: 100 * s), ""),
    "working off a burst": (flow(lambda s: 90_000 if s > 10 else 5000, lambda s: 100 * s), ""),
    "not watched for long enough": ({"sees_coordinator": False, "commits": [(NOW, 20)], "changes": []}, ""),
    "no leader": ({"partitions": {}, "leaderless": [("t", 0)]}, "refused"),
    "never reached the coordinator": (
        {
            "group": None,
            "partitions": {},
            "lookups": [Requests(connection="c", first_ms=ago(60), last_ms=NOW, count=30, **CLIENT)],
        },
        "not_fetching",
    ),
    "has only just begun to look for the coordinator": (
        {
            "group": None,
            "partitions": {},
            "lookups": [Requests(connection="c", first_ms=ago(2), last_ms=NOW, count=30, **CLIENT)],
        },
        "",
    ),
    "may have fetched before the broker restarted": ({"readers": [], "changes": []}, "not_fetching/stalled"),
    "sought back to deleted records that it had committed": (CAUGHT_UP | OUT_OF_RANGE, ""),
    "skipped deleted records": (
        CAUGHT_UP | OUT_OF_RANGE | {"commits": [(ago(295), 5), (ago(90), 50)]},
        "expired",
    ),
    "keeps its partitions after a join": (
        MOVING | REVOKING | {"changes": [change(100, "joined", rebalance_timeout_ms=300_000)]},
        "rebalancing",
    ),
    "gives up a partition long after the last join": (
        MOVING | REVOKING | {"changes": [change(3600, "joined", rebalance_timeout_ms=300_000)]},
        "",
    ),
    "gives up a partition on a new coordinator": (MOVING | REVOKING | {"changes": []}, ""),
}


@pytest.mark.parametrize("name", CASES)
def test_a_situation_gets_its_causes(name):
    given, expected = CASES[name]
    findings = diagnose(evidence(**given)).findings
    assert " ".join("/".join([finding.cause, *finding.also_fits]) for finding in findings) == expected


@pytest.mark.extended
def test_any_mixture_of_evidence_can_be_judged_and_printed_and_is_left_unchanged():
    chance = random.Random(1)
    for _ in range(1000):
        mixed = evidence(
            **{
                name: value
                for given, _ in chance.sample(list(CASES.values()), 4)
                for name, value in given.items()
            }
        )
        before = copy.deepcopy(mixed)
        diagnosis = diagnose(mixed, chance.choice([0, 40_000]))
        assert all(diagnosis.lines())
        json.dumps([finding.as_json() for finding in diagnosis.findings], allow_nan=False)
        assert mixed == before
