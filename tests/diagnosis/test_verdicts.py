"""The status of constructed groups, judged against their own history. `!` marks a problem."""

from dataclasses import replace

import pytest

from barnabas.operations.diagnosis.evidence import Requests, Transaction
from barnabas.operations.diagnosis.verdict import diagnose
from tests.diagnosis.constructed import (
    CAUGHT_UP,
    CLIENT,
    MOVING,
    NO_COMMIT,
    NOW,
    READ_ALL,
    REPEATING,
    ago,
    change,
    evidence,
    flow,
    member,
    record,
    refusal,
    restarts,
)


def trail(*points):
    return [(ago(seconds), offset) for seconds, offset in points]


def commits(*seconds):
    """A member with a backlog, which reached offset 20 with commits so many seconds ago."""
    return {
        "commits": trail(*zip(seconds, range(21 - len(seconds), 21), strict=True)),
        "ends": trail((9000, 50)),
        "record": record(20, 9000),
        "changes": [change(9000, "joined")],
    }


def runs(*periods):
    changes = [
        change(at_s, kind) for run in periods for at_s, kind in zip(run, ("joined", "left"), strict=True)
    ]
    return {"members": (), "state": "Empty", "readers": [], "changes": changes}


def retry(waited_s):
    """Three records were held for 90 seconds, and the next one has waited for `waited_s`."""
    return {
        "ends": trail((400, 17), (300, 18), (295, 19), (290, 20), (waited_s, 50)),
        "commits": trail((210, 18), (205, 19), (200, 20)),
        "readers": [replace(REPEATING, repeats=3)],
    }


def with_partitions(*givens):
    made = evidence(members=(member(partitions=tuple(("t", number) for number in range(len(givens)))),))
    for number, given in enumerate(givens):
        made.partitions["t", number] = evidence(partition=number, **given).partitions["t", 0]
    return made


def verdict(made, *arguments):
    diagnosis = diagnose(made, *arguments)
    causes = [
        f"{found.cause}!" if found in diagnosis.problems else found.cause for found in diagnosis.findings
    ]
    return " ".join([diagnosis.status, *causes])


LOOKUP = Requests(connection="l", first_ms=ago(200), last_ms=ago(200), count=1, **CLIENT)
ASKS_FOR_MISSING = CAUGHT_UP | runs((310, 300)) | {
    "missing_topics": {"typo": None},
    "lookups": [LOOKUP],
    "refusals": [replace(refusal("UNKNOWN_TOPIC_OR_PARTITION", 200, 0, "Metadata"), topic="typo")],
}  # fmt: skip
SHORT = {"committed": 49, "record": record(49, 101), "ends": trail((200, 30), (100, 50))}
REMOTE = {"sees_coordinator": False, "sees_fetches": False, "readers": [], "changes": []}
STEADY = flow(lambda s: 100 + s, lambda s: 100 + s)

CASES = {
    "committed often, and blocks": (commits(55, 50, 45), "stuck stalled!"),
    "has no history": ({}, "unknown stalled"),
    "hangs before its first commit": (NO_COMMIT, "unknown stalled"),
    "commits every two minutes": (commits(350, 230, 110), "healthy catching_up"),
    "has missed two such commits": (commits(490, 370, 250), "stuck stalled!"),
    "some jobs take 90 seconds": (commits(190, 185, 95, 90, 85), "healthy catching_up"),
    "one long incident is forgotten": (commits(8000, 620, 615, 610), "stuck stalled!"),
    "idle time is no gap": (
        {"ends": trail((9000, 19), (51, 20), (45, 50)), "commits": trail((9000, 19), (50, 20))},
        "stuck stalled!",
    ),
    "nor is it after a marker": (
        {"ends": trail((9000, 18), (51, 20), (45, 50)), "commits": trail((9000, 17), (50, 20))},
        "stuck stalled!",
    ),
    "keeps its offsets elsewhere": (
        NO_COMMIT | {"readers": [replace(READ_ALL, first_sent_ms=ago(400), sent_ms=NOW)]},
        "healthy no_commits",
    ),
    "does so, and is deployed now and then": (
        NO_COMMIT | {"changes": restarts(100), "readers": [replace(READ_ALL, first_offset=30)]},
        "unknown stalled",
    ),
    "waits in a retry topic": (retry(85), "healthy"),
    "waits there for the first time": (retry(85) | {"commits": trail((300, 20))}, "unknown stalled"),
    "begins on a second burst there": (
        {
            "ends": trail((194, 19), (89, 20), (85, 21), (73, 50)),
            "commits": trail((105, 16), (104, 19), (2, 20)),
        },
        "healthy",
    ),
    "waits there for too long": (retry(150), "stuck rereading!"),
    "is slow, and its fetch connection has closed": (
        commits(200, 130, 60) | {"readers": [replace(READ_ALL, is_open=False, last_ms=ago(200))]},
        "healthy catching_up",
    ),
    "has a spare": (CAUGHT_UP | {"members": (member(), member("spare", ()))}, "healthy unassigned"),
    "has a pattern without a match": (
        {"members": (member("m", (), ()),), "partitions": {}, "topics": set()},
        "healthy unassigned",
    ),
    "has a spare, and blocks": (
        commits(55, 50, 45) | {"members": (member(), member("spare", ()))},
        "stuck stalled! unassigned",
    ),
    "is between its usual runs": (runs((910, 900), (310, 300)), "healthy no_members"),
    "has run once": (runs((310, 300)), "unknown no_members"),
    "has missed two runs": (runs((410, 400), (310, 300)), "stuck no_members!"),
    "was a service": (runs((9000, 300)), "stuck no_members!"),
    "assigns itself, and blocks": (commits(55, 50, 45) | runs(), "stuck no_members!"),
    "asks for a missing topic": (ASKS_FOR_MISSING, "stuck unknown_topic!"),
    "shares its id with one that does": (
        ASKS_FOR_MISSING | {"shared_clients": {tuple(CLIENT.values())}},
        "healthy",
    ),
    "is a redrive's progress": (runs() | {"group_id": "barnabas-redrive-t"}, "healthy"),
    "is that under another name": (runs() | {"is_redrive": True}, "healthy"),
    "is always one short": (SHORT | {"commits": trail((200, 29), (100, 49))}, "healthy commit_one_short"),
    "was one short once": (SHORT | {"commits": trail((100, 49))}, "unknown commit_one_short"),
    "blocks at the last record": (SHORT | {"commits": trail((200, 30), (100, 49))}, "stuck stalled!"),
    "committed beyond the end": (CAUGHT_UP | {"committed": 99}, "healthy commit_beyond_end"),
    "has stopped asking": ({"group": None, "partitions": {}, "lookups": [LOOKUP]}, "unknown not_fetching"),
    "has a backlog on another broker": (
        commits(10, 6, 1) | REMOTE | {"watched_since_ms": ago(10)},
        "unknown",
    ),
    "was watched there for longer": (
        commits(70, 40, 10) | REMOTE | {"watched_since_ms": ago(70)},
        "healthy catching_up",
    ),
    "blocked while it was watched": (
        commits(70, 65, 60) | REMOTE | {"watched_since_ms": ago(70)},
        "stuck stalled!",
    ),
    "is looked up by a tool every two minutes": (
        {
            "group": None,
            "partitions": {},
            "lookups": [
                replace(LOOKUP, first_ms=ago(at_s), last_ms=ago(at_s), is_open=False)
                for at_s in range(0, 600, 120)
            ],
        },
        "unknown not_fetching",
    ),
    "runs for longer than it rests": (runs((2600, 2000), (1700, 1100), (800, 200)), "healthy no_members"),
    "was a service with one long outage": (
        runs((9000, 8000), (7995, 7000), (5000, 200)),
        "stuck no_members!",
    ),
    "assigns itself, commits rarely, and was idle": (
        commits(3240, 3120, 3000) | runs() | {"ends": trail((3300, 20), (60, 50))},
        "healthy no_members",
    ),
    "worked off one burst, and blocks at the next": (
        commits(*range(1060, 999, -5)) | {"ends": trail((9000, 0), (3000, 20), (55, 50))},
        "stuck stalled!",
    ),
    "commits rarely, and far less than arrives": (
        commits(270, 150, 30) | {"ends": trail((100, 30), (50, 40), (0, 50))},
        "behind falling_behind!",
    ),
    "has one offset left that cannot be read": ({"committed": 49, "record": None}, "unknown"),
    "has no members, and no offsets that the user may see": (
        runs() | REMOTE | {"partitions": {}, "topics": set()},
        "unknown",
    ),
    "has partitions out of sight": (CAUGHT_UP | {"is_partial": True}, "unknown"),
    "reads old timestamps": (
        MOVING | {"record": record(20, 86_400), "ends": trail((5, 20), (1, 50))},
        "healthy",
    ),
}


@pytest.mark.parametrize("name", CASES)
def test_a_situation_gets_its_verdict(name):
    given, expected = CASES[name]
    assert verdict(evidence(**given)) == expected


@pytest.mark.parametrize("read_committed", [True, False])
def test_a_group_behind_an_open_transaction_of_one_record_is_not_one_short(read_committed):
    given = SHORT | {"commits": trail((100, 49)), "stable": 49, "transaction": Transaction(producer_id=1)}
    found = verdict(evidence(**given, readers=[replace(READ_ALL, read_committed=read_committed)]))
    assert found == ("stuck open_transaction!" if read_committed else "unknown commit_one_short")


def test_without_a_minimum_duration_the_pace_is_ignored():
    assert verdict(evidence(**commits(350, 230, 1)), 0) == "stuck stalled!"


def test_a_member_with_six_partitions_gets_one_finding_that_lists_their_next_records_alike():
    blocked = {"commits": trail((60, 10), (55, 20)), "ends": trail((60, 10), (55, 20), (50, 50))}
    made = with_partitions(*(blocked | {"record": record(20, age_s)} for age_s in (51, 52, 51, 53, 54, 52)))
    (finding,) = diagnose(made).problems
    assert (finding.partition, finding.offset, finding.record, len(finding.next_records)) == (
        None,
        None,
        None,
        6,
    )
    assert "Look first" not in finding.summary
    assert "6 partitions" in finding.summary
    assert "stuck at" not in finding.summary


def test_the_record_after_the_latest_commit_is_named_although_another_is_older():
    ends = {"ends": trail((200, 10), (100, 50))}
    blocked = ends | {"commits": trail((70, 18), (65, 19), (60, 20)), "record": record(20, 101)}
    earlier = ends | {"commits": trail((72, 18), (67, 19), (62, 20)), "record": record(20, 104)}
    (finding,) = diagnose(with_partitions(blocked, earlier)).problems
    assert "Look first at t-0 offset 20" in finding.summary


def test_a_record_that_arrived_alone_after_the_member_had_caught_up_is_named():
    def arrived(seconds):
        return {
            "commits": trail((205, 19), (200, 20)),
            "ends": trail((206, 19), (201, 20), (seconds, 50)),
            "record": record(20, seconds),
        }

    (finding,) = diagnose(with_partitions(arrived(80), arrived(120))).problems
    assert "Look first at t-1 offset 20" in finding.summary


@pytest.mark.parametrize(
    ("lead_ms", "commit_gap_ms", "min_bytes", "named"),
    [
        pytest.param(200, 3, 1, 0, id="each record is committed"),
        pytest.param(90, 3, 1, None, id="a producer lingers"),
        pytest.param(200, 300, 1, None, id="batches of 300 ms"),
        pytest.param(500, 300, 1, 0, id="longer than a batch"),
        pytest.param(190, 100, 1, None, id="a transaction every 100 ms"),
        pytest.param(1900, 0, 1, None, id="one commit for all partitions"),
        pytest.param(1900, 5000, 1, None, id="a commit every five seconds"),
        pytest.param(550, 3, 1000, None, id="the fetch waits for more bytes"),
    ],
)
def test_on_a_busy_topic_a_record_is_named_if_a_healthy_one_had_been_committed_before_the_next_came(
    lead_ms, commit_gap_ms, min_bytes, named
):
    def caught_up(committed_ms, age_ms):
        return {
            "commits": [(NOW - committed_ms - 4000, 19), (NOW - committed_ms, 20)],
            "ends": [(NOW - committed_ms - 4001, 19), (NOW - committed_ms - 1, 20), (NOW - 57_000, 50)],
            "record": record(20)._replace(timestamp_ms=NOW - age_ms),
            "readers": [replace(READ_ALL, min_bytes=min_bytes)],
        }

    partitions = caught_up(60_100 + commit_gap_ms, 60_000), caught_up(60_100, 60_000 - lead_ms)
    (finding,) = diagnose(with_partitions(*partitions)).problems
    assert finding.partition == named
    assert len(finding.next_records) == 2
    assert finding.next_step.startswith("Look in that consumer's log")

    rebalanced = with_partitions(*partitions)
    rebalanced.changes.append(
        replace(change(0, "joined"), at_ms=NOW - 60_050)
    )  # it took over from two others
    assert [finding.partition for finding in diagnose(rebalanced).findings] == [None]


def test_a_reset_is_no_progress_but_the_same_commits_of_a_consumer_without_membership_are():
    left = {"members": (), "state": "Empty", "changes": [change(900, "joined"), change(58, "left")]}
    moved = flow(lambda at_s: 100 + 10 * at_s, lambda _: 20) | {"commits": trail((60, 19), (2, 20))}
    closed = replace(READ_ALL, is_open=False, last_ms=ago(59))
    assert verdict(evidence(**left, **moved, readers=[closed])) == "unknown"
    assert verdict(evidence(**left, **moved, readers=[READ_ALL])) == "behind falling_behind!"


def test_a_backlog_waits_its_turn_and_is_not_blamed_when_the_member_blocks():
    untouched = NO_COMMIT | {"record": record(0, 9999), "readers": [replace(READ_ALL, last_ms=ago(300))]}
    assert verdict(with_partitions(untouched, commits(11, 6, 1))) == "unknown"
    (finding,) = diagnose(with_partitions(untouched, commits(55, 50, 45))).problems
    assert finding.partition == 1


def test_a_backlog_that_is_older_than_the_samples_is_still_one():
    long_jobs = commits(265, 175, 85) | {"ends": trail((90, 40), (0, 50))}
    assert (
        verdict(with_partitions(commits(535, 445, 355), long_jobs)) == "behind falling_behind! hot_partition"
    )


def test_a_member_that_keeps_up_elsewhere_has_no_excuse_for_one_partition():
    (finding,) = diagnose(with_partitions(STEADY, commits(70, 65, 60))).problems
    assert finding.partition == 1


def test_a_hot_partition_is_not_answered_with_more_members():
    made = with_partitions(STEADY, flow(lambda s: 100 * s, lambda s: 50 * s))
    assert verdict(made) == "behind falling_behind! hot_partition"
    assert "add members" not in " ".join(diagnose(made).lines())


def test_a_healthy_group_is_told_its_topics_and_position():
    assert "nothing left to read up to the end of t-0 at offset 50" in diagnose(evidence(**CAUGHT_UP)).summary
    created = diagnose(evidence(**NO_COMMIT | {"end": 0, "stable": 0, "record": None, "readers": []}))
    assert (created.status, created.summary) == ("healthy", "g reads t (never written to) with 1 member.")


def test_advice_says_what_deleting_a_group_loses():
    assert "loses its offsets" in diagnose(evidence(**runs((9000, 300)))).problems[0].next_step


def test_advice_says_what_a_new_group_id_loses():
    findings = diagnose(evidence(members=(member("a", ()), member("b", (), ("other",))))).findings
    assert ["repeats or skips" in finding.next_step for finding in findings] == [True] * 3


def test_nobody_is_told_to_wait_for_a_partition_that_was_left_while_others_move():
    made = evidence(**runs())
    made.partitions = with_partitions(commits(11, 6, 1), commits(310, 305, 300)).partitions
    (finding,) = diagnose(made).findings
    assert finding.next_step.startswith("Start a consumer")
