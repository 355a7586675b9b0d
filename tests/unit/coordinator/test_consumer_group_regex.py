"""Regex subscriptions: validation, background resolution and refresh."""

import pytest

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.consumer.regex import RegexResolution, check_regex
from tests.support.consumer_members import Members

REFRESH_MS = 600_000


@pytest.fixture
def members() -> Members:
    return Members({"orders-1": 1, "orders-2": 1, "other": 1})


def join(members: Members, member_id: str, regex: str, **fields: object) -> object:
    return members.join(member_id, subscribed_topic_names=None, subscribed_topic_regex=regex, **fields)


@pytest.mark.parametrize("regex", ["a(", "*", "[z-a]", "a{2000}", "\\", "(?=a)", "(a)\\1"])
def test_an_invalid_regex_is_rejected_with_the_reason(regex: str) -> None:
    with pytest.raises(ApiError) as refused:
        check_regex(regex)
    assert refused.value.code is ErrorCode.INVALID_REGULAR_EXPRESSION
    assert refused.value.message is not None
    assert refused.value.message.startswith(f"The subscription pattern `{regex}` is not valid RE2 syntax: ")


def test_an_expression_must_match_the_whole_name() -> None:
    resolution = RegexResolution(["a.", "(?i)B|c"], ["a", "ab", "abc", "xab", "b", "c", "cc"])
    list(resolution.steps)
    assert resolution.found == {"a.": {"ab"}, "(?i)B|c": {"b", "c"}}


def test_a_regex_is_matched_against_one_topic_name_per_step() -> None:
    resolution = RegexResolution(["t.*"], ["t1", "t2", "t3"])
    assert [len(resolution.found["t.*"]) for _ in resolution.steps] == [1, 2, 3]


def test_a_regex_cannot_cause_catastrophic_backtracking() -> None:
    resolution = RegexResolution(["(a+)+b"], ["a" * 249])
    list(resolution.steps)
    assert resolution.found == {"(a+)+b": set()}


def test_matched_topics_are_assigned_at_a_later_heartbeat(members: Members) -> None:
    joined = join(members, "a", "orders-.*")
    assert joined.error_code == 0
    assert members.given(joined) == {}
    members.written()
    members.host.advance_ms(0)
    assert members.written() == ["ConsumerGroupRegularExpression", "ConsumerGroupMetadata"]
    assert members.settle("a")["a"] == {"orders-1": [0], "orders-2": [0]}


def test_an_invalid_regex_fails_the_heartbeat_and_changes_nothing(members: Members) -> None:
    members.join("a", "other")
    refused = members.beat("a", 2, subscribed_topic_regex="a(")
    assert refused.error_code == ErrorCode.INVALID_REGULAR_EXPRESSION
    assert members.group.members["a"].subscribed_topic_regex == ""


def test_a_new_topic_is_not_matched_until_ten_seconds_after_the_last_regex_resolution(
    members: Members,
) -> None:
    join(members, "a", "orders-.*")
    members.host.advance_ms(5_000)
    members.host.make_topic("orders-3", 1)
    members.settle("a")
    members.host.advance_ms(5_000)
    members.settle("a")
    members.host.advance_ms(0)
    assert "orders-3" not in members.settle("a")["a"]
    members.host.advance_ms(5_000)
    members.settle("a")
    members.host.advance_ms(0)
    assert members.settle("a")["a"] == {"orders-1": [0], "orders-2": [0], "orders-3": [0]}


def test_without_new_topics_a_regex_is_resolved_again_after_the_refresh_interval(members: Members) -> None:
    join(members, "a", "orders-.*")
    members.host.advance_ms(0)
    members.settle("a")
    members.written()
    for _ in range(REFRESH_MS // 5_000):
        members.host.advance_ms(5_000)
        members.settle("a")
    assert not members.written()
    members.host.advance_ms(5_000)
    members.settle("a")
    members.host.advance_ms(0)
    assert members.written() == ["ConsumerGroupRegularExpression"]


def test_topic_names_and_regex_matches_are_combined(members: Members) -> None:
    members.join("a", "other", subscribed_topic_regex="orders-.*")
    members.host.advance_ms(0)
    assert members.settle("a")["a"] == {"orders-1": [0], "orders-2": [0], "other": [0]}


def test_a_second_member_with_the_same_regex_reuses_its_resolved_topics(members: Members) -> None:
    join(members, "a", "orders-.*")
    members.host.advance_ms(0)
    members.settle("a")
    join(members, "b", "orders-.*")
    settled = members.settle("a", "b")
    assert sorted(map(len, settled.values())) == [1, 1]
    assert members.group.is_homogeneous


def test_an_unused_regex_gets_a_tombstone(members: Members) -> None:
    join(members, "a", "orders-.*")
    join(members, "b", "other")
    members.host.advance_ms(20_000)
    members.settle("a", "b")
    members.host.advance_ms(0)
    members.written()
    members.beat("b", -1)
    assert "-ConsumerGroupRegularExpression" in members.written()
    members.beat(
        "a",
        members.group.members["a"].member_epoch,
        subscribed_topic_regex="",
        subscribed_topic_names=["other"],
    )
    assert "-ConsumerGroupRegularExpression" in members.written()
    assert not members.group.resolved_regexes
    assert members.settle("a")["a"] == {"other": [0]}


def test_a_regex_resolution_writes_nothing_after_its_only_subscriber_left(members: Members) -> None:
    join(members, "a", "orders-.*")
    members.beat("a", -1)
    members.written()
    members.host.advance_ms(0)
    assert not members.written()


def test_a_regexs_resolved_topics_survive_a_restart_and_are_refreshed_later(members: Members) -> None:
    join(members, "a", "orders-.*")
    members.host.advance_ms(0)
    members.settle("a")
    members.host.restart()
    assert members.group.is_subscribed_to("orders-1")
    assert not members.group.is_subscribed_to("other")
    members.host.advance_ms(11_000)
    members.written()
    members.settle("a")
    members.host.advance_ms(0)
    assert members.written() == ["ConsumerGroupRegularExpression"]


def test_a_regex_is_kept_when_one_of_its_two_subscribers_leaves(members: Members) -> None:
    for member_id in ("a", "b"):
        join(members, member_id, "orders-.*")
    members.host.advance_ms(0)
    members.settle("a", "b")
    members.written()
    members.beat("b", -1)
    assert "-ConsumerGroupRegularExpression" not in members.written()
    assert members.settle("a")["a"] == {"orders-1": [0], "orders-2": [0]}
