"""KIP-848: joining, reconciliation, leaving, static members, and errors."""

from collections.abc import Callable
from typing import Any

from barnabas.protocol import messages as m
from tests.scenarios.groups import classic_admin
from tests.scenarios.groups.catalogue import Play, Scenarios
from tests.scenarios.groups.client import ScenarioClient
from tests.scenarios.groups.consumer_requests import (
    BOTH,
    beat,
    beat_request,
    describe,
    enter,
    form,
    full,
    leave,
    settle,
)

situations = Scenarios("consumer")


@situations.in_steps(BOTH)
def alone(client: ScenarioClient) -> None:
    epochs = form(client, "a")
    beat(client, "a", epochs["a"])
    describe(client)


@situations.in_steps((1,))
def two_members(client: ScenarioClient) -> None:
    form(client, "a", "b")
    describe(client)


@situations.in_steps((1,))
def three_members_one_after_the_other(client: ScenarioClient) -> None:
    epochs = form(client, "a")
    for who in ("b", "c"):
        epochs[who] = enter(client, who).member_epoch
        describe(client)
        epochs = settle(client, epochs)
    describe(client)


@situations.in_steps((1,))
def one_of_two_leaves(client: ScenarioClient) -> None:
    epochs = form(client, "a", "b")
    leave(client, "b")
    describe(client)
    del epochs["b"]
    settle(client, epochs)
    describe(client)


@situations.in_steps(BOTH)
def the_last_leaves(client: ScenarioClient) -> None:
    epochs = form(client, "a")
    leave(client, "a")
    describe(client)
    beat(client, "a", epochs["a"])
    leave(client, "a")


@situations.in_steps((1,))
def a_partition_is_revoked_before_it_is_given(client: ScenarioClient) -> None:
    epochs = form(client, "a")
    enter(client, "b")
    answer = beat(client, "a", epochs["a"], owned={"six": [0, 1, 2, 3, 4, 5]})
    describe(client)
    beat(client, "b", 2, owned={})
    kept = sorted(answer.assignment.topic_partitions[0].partitions) if answer.assignment else [0, 1, 2]
    beat(client, "a", epochs["a"], owned={"six": [*kept, 5] if 5 not in kept else [*kept, 0]})
    beat(client, "a", epochs["a"], owned={"six": kept})
    beat(client, "b", 2, owned={})
    describe(client)


@situations.in_steps((1,))
def the_same_said_again(client: ScenarioClient) -> None:
    epochs = form(client, "a")
    everything = {"six": [0, 1, 2, 3, 4, 5]}
    full(client, "a", epochs["a"], everything)
    full(client, "a", epochs["a"], everything)
    full(client, "a", epochs["a"], {})
    enter(client, "a")


@situations.in_steps((1,))
def the_first_heartbeat_twice(client: ScenarioClient) -> None:
    enter(client, "a")
    enter(client, "a")
    enter(client, "a", "three")
    describe(client)


@situations.in_steps(BOTH)
def another_subscription(client: ScenarioClient) -> None:
    epochs = form(client, "a")
    answer = full(client, "a", epochs["a"], {"six": [0, 1, 2, 3, 4, 5]}, "six", "three")
    describe(client)
    beat(client, "a", answer.member_epoch, owned={"six": [0, 1, 2, 3, 4, 5]})
    settle(client, {"a": answer.member_epoch})
    describe(client)


@situations.in_steps(BOTH)
def a_topic_that_is_not_there(client: ScenarioClient) -> None:
    enter(client, "a", "six", "nowhere")
    describe(client)


@situations.in_steps(BOTH)
def only_a_topic_that_is_not_there(client: ScenarioClient) -> None:
    answer = enter(client, "a", "nowhere")
    beat(client, "a", answer.member_epoch, owned={})
    describe(client)


@situations.in_steps((1,))
def subscribed_to_nothing(client: ScenarioClient) -> None:
    enter(client, "a", topics=[])
    describe(client)


@situations.in_steps((1,))
def the_range_assignor(client: ScenarioClient) -> None:
    epochs = {
        who: enter(client, who, "three", "six", server_assignor="range").member_epoch for who in ("a", "b")
    }
    settle(client, epochs)
    describe(client)


@situations.in_steps((1,))
def the_assignor_that_most_want(client: ScenarioClient) -> None:
    epochs = {}
    for who, assignor in (("a", "uniform"), ("b", "range"), ("c", "range")):
        epochs[who] = enter(client, who, "three", "six", server_assignor=assignor).member_epoch
    settle(client, epochs)
    describe(client)


@situations.in_steps((1,))
def different_subscriptions(client: ScenarioClient) -> None:
    epochs = {
        "a": enter(client, "a", "six", "three").member_epoch,
        "b": enter(client, "b", "six").member_epoch,
        "c": enter(client, "c", "three", "one").member_epoch,
    }
    settle(client, epochs)
    describe(client)


@situations.in_steps((1,))
def a_regular_expression(client: ScenarioClient) -> None:
    expression = {"topics": None, "subscribed_topic_regex": "thr.*|si[x]"}
    answer = enter(client, "a", **expression)
    client.until(lambda: _epoch(client) > answer.member_epoch, "the expression is resolved")
    settle(client, {"a": answer.member_epoch})
    describe(client)


@situations.in_steps((1,))
def a_regular_expression_that_is_none(client: ScenarioClient) -> None:
    enter(client, "a", topics=None, subscribed_topic_regex="[")
    describe(client)


@situations.in_steps((1,))
def partitions_are_added(client: ScenarioClient) -> None:
    topic = client.own_topic("grows", 1)
    answer = enter(client, "a", topic)
    epochs = settle(client, {"a": answer.member_epoch})
    client.add_partitions(topic, 2)
    # Which heartbeat gets the new epoch is random, so these are not compared.
    client.until(
        lambda: _beat_aside(client, "a", epochs["a"]) and _epoch(client) > epochs["a"], "a new epoch"
    )
    full(client, "a", _epoch(client), {topic: [0]}, topic)
    describe(client)


def _epoch(client: ScenarioClient) -> int:
    asked = m.ConsumerGroupDescribeRequest(group_ids=[client.group])
    return int(client.ask_unrecorded(asked, 1).groups[0].group_epoch)


def _beat_aside(client: ScenarioClient, who: str, epoch: int) -> bool:
    return bool(client.ask_unrecorded(beat_request(client, who, epoch), 1).error_code == 0)


@situations.in_steps(BOTH)
def more_than_group_consumer_max_size(client: ScenarioClient) -> None:
    for who in "abcd":
        enter(client, who)
    enter(client, "e")


@situations.in_steps((1,))
def a_session_ends(client: ScenarioClient) -> None:
    client.configure_group(consumer_session_timeout_ms=1500, consumer_heartbeat_interval_ms=500)
    epochs = form(client, "a")
    client.until_listed("Empty")
    describe(client)
    beat(client, "a", epochs["a"])


@situations.in_steps((1,))
def a_revocation_takes_too_long(client: ScenarioClient) -> None:
    answer = enter(client, "a", rebalance_timeout_ms=1500)
    epochs = settle(client, {"a": answer.member_epoch})
    enter(client, "b")
    beat(client, "a", epochs["a"], owned={"six": [0, 1, 2, 3, 4, 5]})
    client.until(
        lambda: (
            len(
                client.ask_unrecorded(m.ConsumerGroupDescribeRequest(group_ids=[client.group]), 1)
                .groups[0]
                .members
            )
            == 1
        ),
        "the member that does not let go is fenced",
    )
    beat(client, "a", epochs["a"], owned={"six": [0, 1, 2, 3, 4, 5]})
    describe(client)


# Static members ------------------------------------------------------------------------------------


@situations.in_steps(BOTH)
def a_static_member_comes_back(client: ScenarioClient) -> None:
    answer = enter(client, "a", instance_id="i-a")
    epochs = settle(client, {"a": answer.member_epoch})
    leave(client, "a", -2, instance_id="i-a")
    describe(client)
    again = enter(client, "a2", instance_id="i-a")
    settle(client, {"a2": again.member_epoch})
    describe(client)
    beat(client, "a", epochs["a"])


@situations.in_steps(BOTH)
def a_static_member_has_a_double(client: ScenarioClient) -> None:
    enter(client, "a", instance_id="i-a")
    enter(client, "a2", instance_id="i-a")
    describe(client)


@situations.in_steps(BOTH)
def a_static_member_leaves_for_good(client: ScenarioClient) -> None:
    enter(client, "a", instance_id="i-a")
    leave(client, "a", -1, instance_id="i-a")
    describe(client)


@situations.in_steps(BOTH)
def a_static_member_that_nobody_knows(client: ScenarioClient) -> None:
    enter(client, "a", instance_id="i-a")
    leave(client, "b", -2, instance_id="i-b", member="m-b")
    leave(client, "b", -2, instance_id="i-a", member="m-b")
    leave(client, "b", -1, instance_id="i-a", member="m-b")
    beat(client, "b", 1, instance_id="i-a", member="m-b")


@situations.in_steps(BOTH)
def a_dynamic_member_leaves_as_a_static_one(client: ScenarioClient) -> None:
    enter(client, "a")
    leave(client, "a", -2)


# Refused -------------------------------------------------------------------------------------------


def _refused(**fields: Any) -> Play:
    def play(client: ScenarioClient) -> None:
        enter(client, "a", **fields)

    return play


_REFUSED: dict[str, dict[str, Any]] = {
    "no group id": {"group_id": ""},
    "a blank group id": {"group_id": "  "},
    "a blank instance id": {"instance_id": " "},
    "an empty instance id": {"instance_id": ""},
    "a blank rack": {"rack_id": " "},
    "an unknown assignor": {"server_assignor": "nobody's"},
    "no rebalance timeout": {"rebalance_timeout_ms": -1},
    "no topics": {"topics": None},
    "no partitions told": {"owned": None},
    "partitions of the first heartbeat": {"owned": {"six": [0]}},
}
for _name, _fields in _REFUSED.items():
    situations.add(f"first heartbeat with {_name}", BOTH, _refused(**_fields))
situations.add("first heartbeat without a member id", (1,), _refused(member=""))
situations.add("first heartbeat with a blank member id", (1,), _refused(member=" "))
situations.add(
    "first heartbeat with a regular expression beside names", (1,), _refused(subscribed_topic_regex="t.*")
)
situations.add(
    "first heartbeat with an empty regular expression", (1,), _refused(topics=None, subscribed_topic_regex="")
)


def _beaten(act: Callable[[ScenarioClient, int], object]) -> Play:
    def play(client: ScenarioClient) -> None:
        epochs = form(client, "a")
        act(client, epochs["a"])
        beat(client, "a", epochs["a"])

    return play


situations.add("an epoch behind", BOTH, _beaten(lambda client, epoch: beat(client, "a", epoch - 1 or -3)))
situations.add("an epoch ahead", BOTH, _beaten(lambda client, epoch: beat(client, "a", epoch + 1)))
situations.add("an epoch below -2", BOTH, _beaten(lambda client, epoch: beat(client, "a", -3)))
situations.add(
    "a member that nobody knows", BOTH, _beaten(lambda client, epoch: beat(client, "z", 1, member="m-z"))
)
situations.add("a member without an id", BOTH, _beaten(lambda client, epoch: beat(client, "z", 1, member="")))
situations.add(
    "an unknown assignor later",
    BOTH,
    _beaten(lambda client, epoch: beat(client, "a", epoch, server_assignor="x")),
)
situations.add(
    "an instance id later", BOTH, _beaten(lambda client, epoch: beat(client, "a", epoch, instance_id="i-a"))
)
situations.add(
    "partitions that nobody gave",
    (1,),
    _beaten(lambda client, epoch: beat(client, "a", epoch, owned={"three": [0]})),
)
situations.add(
    "a previous epoch with what it owned",
    (1,),
    _beaten(lambda client, epoch: full(client, "a", epoch - 1, {"six": [0, 1, 2, 3, 4, 5]})),
)


@situations.in_steps(BOTH)
def a_group_that_is_not_there(client: ScenarioClient) -> None:
    beat(client, "a", 1, member="m-a")
    leave(client, "a", member="m-a")


# Admin ----------------------------------------------------------------------------------------------


@situations.in_steps(BOTH)
def describe_what_is_not_there(client: ScenarioClient) -> None:
    describe(client)
    describe(client, client.group, f"{client.group}-other", client.group, operations=True)
    client.ask("x", m.ConsumerGroupDescribeRequest(group_ids=[]))


@situations.in_steps(BOTH)
def describe_with_operations(client: ScenarioClient) -> None:
    form(client, "a")
    describe(client, operations=True)


@situations.in_steps((0, 5, 6))
def described_as_a_classic_group(client: ScenarioClient) -> None:
    enter(client, "a", member="m-a")
    classic_admin.describe(client)


@situations.in_steps((1, 4, 5))
def listed(client: ScenarioClient) -> None:
    epochs = form(client, "a")
    classic_admin.listed(client)
    if client.step >= 4:
        for states in (("Stable",), ("stable",), ("Empty",), ("Reconciling", "Assigning")):
            classic_admin.listed(client, states)
    if client.step >= 5:
        for types in (("consumer",), ("classic",)):
            classic_admin.listed(client, (), types)
    enter(client, "b", member="m-b")
    classic_admin.listed(client)
    leave(client, "a")
    leave(client, "b")
    classic_admin.listed(client)
    assert epochs


@situations.in_steps((1, 3))
def deleted(client: ScenarioClient) -> None:
    form(client, "a")
    classic_admin.delete(client)
    leave(client, "a")
    classic_admin.delete(client)
    classic_admin.delete(client)
    describe(client)
