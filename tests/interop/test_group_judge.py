"""The group history checker detects the violations that it should, and no others."""

import pytest

from tests.interop.groups.judge import judge, owners
from tests.interop.groups.member import Event


def life(*lines: str) -> list[Event]:
    """Events from `MOMENT MEMBER EVENT ARGUMENTS`; arguments are partitions, or PARTITION@OFFSET."""
    events = []
    for line in lines:
        moment, member, event, *words = line.split()
        pairs = [tuple(map(int, word.split("@"))) for word in words if "@" in word]
        events.append(
            Event(
                member=member,
                event=event,
                at=float(moment),
                partitions=tuple(int(word) for word in words if "@" not in word),
                partition=pairs[0][0] if pairs else -1,
                offset=pairs[0][1] if pairs else -1,
                value=words[0] if event == "record" else "",
                offsets=dict(pairs) if event.startswith("commit") else {},
            )
        )
    return events


def faults(*lines: str) -> list[str]:
    return judge(life(*lines), session_s=6, heartbeat_s=0.5, max_poll_s=8).faults


def test_a_valid_history_has_no_violations() -> None:
    assert not faults(
        "1 a assigned 0 1", "2 a record 0@0", "2.1 a committed 0@1", "3 a revoked 0 1", "3.1 a assigned 0",
        "3.2 b assigned 1", "3.3 b record 1@0", "3.4 a record 0@1", "3.5 a committed 0@2", "4 a closing",
        "4.1 b revoked 1", "4.2 b assigned 0 1", "4.3 b record 0@2", "4.4 b record 1@0",
    )  # fmt: skip


def test_killed_and_suspended_members_own_partitions_until_their_sessions_may_have_expired() -> None:
    assert faults("1 a assigned 0", "2 a killed", "6.9 b assigned 0") == ["[0] are a's and b's at 6.900"]
    assert not faults("1 a assigned 0", "2 a killed", "7.1 b assigned 0")
    assert faults("1 a assigned 0", "2 a stopped", "6.9 b assigned 0")
    assert not faults(
        "1 a assigned 0", "2 a stopped", "7.1 b assigned 0", "9 a continued", "9.1 a record 0@0"
    )
    assert faults("1 a assigned 0", "2 a paused", "8.9 b assigned 0")
    assert not faults("1 a assigned 0", "2 a paused", "9.1 b assigned 0", "12 a resumed", "12.1 a lost 0")


def test_an_empty_assignment_does_not_renew_a_suspended_members_session() -> None:
    began = ("1 a assigned 0", "2 a stopped", "2.1 a assigned")
    assert not faults(*began, "8 b assigned 0")
    assert faults(*began, "9 a committed 0@1") == ["a could commit 0@1, which is not its, at 9.000"]


@pytest.mark.parametrize(("away", "back"), [("stopped", "continued"), ("paused", "resumed")])
def test_a_member_that_resumes_and_rejoins_with_an_empty_assignment_may_read_nothing(away, back) -> None:
    began = ("1 a assigned 0", f"2 a {away}", "10 b assigned 0", f"11 a {back}", "12 a assigned")
    assert not faults(*began)
    assert faults(*began, "13 a record 0@0") == ["a got 0@0 without owning 0"]


def test_an_empty_assignment_before_the_loss_of_the_old_partitions_is_no_rejoin() -> None:
    began = ("1 a assigned 0", "2 a stopped", "10 b assigned 0", "11 a continued", "11.1 a assigned")
    lost = ("11.2 a record 0@0", "11.4 a lost 0", "12 a assigned")
    assert not faults(*began, *lost)
    assert faults(*began, *lost, "13 a record 0@1") == ["a got 0@1 without owning 0"]
    assert faults(*began, *lost, "11.3 a committed 0@1") == [
        "a could commit 0@1, which is not its, at 11.300"
    ]


def test_a_suspended_members_commit_in_flight_is_not_a_violation() -> None:
    began = ("1 a assigned 0", "1.5 a record 0@0", "2 a stopped", "8 b assigned 0", "9 a continued")
    assert not faults(*began, "9.1 a committed 0@1")
    assert faults(*began, "9.1 a record 0@1", "9.2 a committed 0@2") == [
        "a could commit 0@2, which is not its, at 9.200"
    ]


def test_a_suspended_members_commit_counts_while_it_owns_the_partition() -> None:
    assert faults(
        "1 a assigned 0", "1.5 a record 0@0", "2 a stopped", "2.1 a committed 0@1", "8 b assigned 0",
        "8.1 b record 0@0",
    ) == ["b began 0 at 0: committed was 1, delivered up to 0"]  # fmt: skip


def test_a_new_owner_receives_uncommitted_records_again_in_order() -> None:
    began = (
        "1 a assigned 0", "1.1 a record 0@0", "1.2 a record 0@1", "1.3 a record 0@2", "2 a killed",
        "8 b assigned 0", "8.1 b record 0@0",
    )  # fmt: skip
    assert not faults(*began, "8.2 b record 0@1", "8.3 b record 0@2", "8.4 b record 0@3")
    assert faults(*began, "8.2 b record 0@3") == ["b got 0@3 after 0"]
    assert faults(*began, "8.2 b record 0@0") == ["b got 0@0 after 0"]


@pytest.mark.parametrize(
    ("lines", "fault"),
    [
        (["1 a assigned 0", "2 b assigned 0"], "[0] are a's and b's at 2.000"),
        (["1 a assigned 0", "2 a record 1@0"], "a got 1@0 without owning 1"),
        (["1 a assigned 0", "2 a revoked 0", "3 a record 0@0"], "a got 0@0 without owning 0"),
        (["1 a assigned 0", "2 a record 0@0", "3 a record 0@2"], "a got 0@2 after 0"),
        (["1 a assigned 0", "2 a record 0@1"], "a began 0 at 1: committed was 0, delivered up to -1"),
        (
            [
                "1 a assigned 0",
                "2 a record 0@0",
                "3 a committed 0@1",
                "4 a closing",
                "5 b assigned 0",
                "6 b record 0@0",
            ],
            "b began 0 at 0: committed was 1, delivered up to 0",
        ),
        (
            ["1 a assigned 0", "2 a committed 0@5", "3 a committed 0@4"],
            "a committed 0@4, back",
        ),
    ],
)
def test_ownership_delivery_and_commit_violations_are_reported(lines: list[str], fault: str) -> None:
    assert faults(*lines) == [fault]


def test_killed_members_are_not_listed_as_owners() -> None:
    assert owners(life("1 a assigned 0 1", "2 b assigned 2", "3 a revoked 0", "4 b killed")) == {"a": {1}}
