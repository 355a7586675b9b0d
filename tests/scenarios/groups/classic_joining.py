"""JoinGroup and SyncGroup: admission, leader and protocol selection, and errors."""

from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from tests.scenarios.groups.catalogue import ALL, LAST, Scenarios
from tests.scenarios.groups.client import ScenarioClient, assignment, subscription

situations = Scenarios("joining")

TOLD = subscription("six")


@situations.in_steps(ALL)
def alone(client: ScenarioClient) -> None:
    answer = client.join("a")
    client.sync("a", answer.generation_id, given={"a": assignment(six=[0, 1, 2, 3, 4, 5])})
    client.heartbeat("a", answer.generation_id)


@situations.in_steps(ALL)
def two_members(client: ScenarioClient) -> None:
    generation = client.form("a", "b")
    client.heartbeat("a", generation)
    client.heartbeat("b", generation)


@situations.in_steps((0, 4, 9))
def three_members(client: ScenarioClient) -> None:
    generation = client.form("a", "b", "c")
    for who in "abc":
        client.heartbeat(who, generation)


@situations.in_steps((0, 3, 4, 9))
def more_than_group_max_size(client: ScenarioClient) -> None:
    client.form("a", "b", "c", "d")
    client.ask("e", client.join_request("e"))


@situations.in_steps((4, 9))
def a_member_id_given_away_counts_for_group_max_size(client: ScenarioClient) -> None:
    for who in "abcd":
        client.ask(who, client.join_request(who))
    client.ask("e", client.join_request("e"))


@situations.in_steps(ALL)
def member_id_unknown(client: ScenarioClient) -> None:
    client.ask("a", client.join_request("a", member="nobody"))


@situations.in_steps((0, 4, 9))
def member_id_unknown_of_a_group_that_is_there(client: ScenarioClient) -> None:
    client.form("a")
    client.ask("b", client.join_request("b", member="nobody"))


@situations.in_steps((4, 6, 9))
def a_member_id_twice(client: ScenarioClient) -> None:
    client.ask("a", client.join_request("a"))
    client.ask("b", client.join_request("b"))
    client.ask("a", client.join_request("a"))


@situations.in_steps(ALL)
def no_group_id(client: ScenarioClient) -> None:
    client.ask("a", client.join_request("a", group_id=""))


@situations.in_steps(ALL)
def session_timeout_too_short(client: ScenarioClient) -> None:
    client.ask("a", client.join_request("a", session_timeout_ms=999))


@situations.in_steps((0, 9))
def session_timeout_too_long(client: ScenarioClient) -> None:
    client.ask("a", client.join_request("a", session_timeout_ms=1_800_001))


@situations.in_steps((0, 9))
def session_timeout_at_its_bounds(client: ScenarioClient) -> None:
    client.join("a", session_timeout_ms=1_800_000)
    client.leave("a")


@situations.in_steps(ALL)
def no_protocols(client: ScenarioClient) -> None:
    client.ask("a", client.join_request("a", protocols={}))


@situations.in_steps(ALL)
def no_protocol_type(client: ScenarioClient) -> None:
    client.ask("a", client.join_request("a", protocol_type=""))


@situations.in_steps((0, 4, 9))
def neither_protocols_nor_type(client: ScenarioClient) -> None:
    client.ask("a", client.join_request("a", protocol_type="", protocols={}))


@situations.in_steps((0, 4, 7, 9))
def another_protocol_type(client: ScenarioClient) -> None:
    client.form("a")
    client.ask("b", client.join_request("b", protocol_type="connect"))


@situations.in_steps((0, 4, 7, 9))
def no_protocol_in_common(client: ScenarioClient) -> None:
    client.form("a")
    client.ask("b", client.join_request("b", protocols={"sticky": TOLD}))


@situations.in_steps((0, 4, 9))
def the_last_member_may_change_its_protocols(client: ScenarioClient) -> None:
    client.form("a")
    client.join("a", protocols={"sticky": TOLD})


@situations.in_steps((0, 4, 9))
def one_of_two_may_not_change_to_protocols_of_its_own(client: ScenarioClient) -> None:
    client.form("a", "b")
    client.ask("a", client.join_request("a", protocols={"sticky": TOLD}))


@situations.in_steps((0, 4, 7, 9))
def an_empty_group_takes_another_protocol_type(client: ScenarioClient) -> None:
    client.form("a")
    client.leave("a")
    client.ids.clear()
    client.join("b", protocol_type="connect", protocols={"default": b"any bytes"})


@situations.in_steps((0, 4, 7, 9))
def the_protocol_that_most_want(client: ScenarioClient) -> None:
    offers = {
        "a": {"range": TOLD, "sticky": b"a"},
        "b": {"sticky": b"b", "range": TOLD},
        "c": {"sticky": b"c", "range": TOLD},
    }
    client.join("a", protocols=offers["a"])
    client.enter("b", protocols=offers["b"])
    client.until_state("PreparingRebalance", 2)
    client.enter("c", protocols=offers["c"])
    client.until_state("PreparingRebalance", 3)
    client.send("a", client.join_request("a", protocols=offers["a"]))
    for who in "abc":
        client.receive(who)


@situations.in_steps((0, 9))
def only_what_all_have(client: ScenarioClient) -> None:
    client.join("a", protocols={"one": b"1", "both": b"2"})
    client.enter("b", protocols={"two": b"3", "both": b"4"})
    client.until_state("PreparingRebalance", 2)
    client.send("a", client.join_request("a", protocols={"one": b"1", "both": b"2"}))
    client.receive("a")
    client.receive("b")


@situations.in_steps((0, 2, 9))
def protocols_of_another_kind_than_consumers(client: ScenarioClient) -> None:
    client.join("a", protocol_type="connect", protocols={"compatible": b"\x00\x01", "default": b""})
    client.send(
        "a",
        client.sync_request(
            "a",
            1,
            given={"a": b"whatever"},
            **({"protocol_type": "connect", "protocol_name": "compatible"} if client.step >= 5 else {}),
        ),
    )
    client.receive("a")
    client.ask("x", m.DescribeGroupsRequest(groups=[client.group]))


@situations.in_steps((0, 4, 9))
def the_leader_joins_again(client: ScenarioClient) -> None:
    client.form("a")
    answer = client.join("a")
    client.sync("a", answer.generation_id, given={"a": b"second"})


@situations.in_steps((0, 4, 9))
def a_follower_joins_again_with_the_same(client: ScenarioClient) -> None:
    generation = client.form("a", "b")
    client.join("b")
    client.heartbeat("a", generation)


@situations.in_steps((0, 4, 9))
def a_follower_joins_again_with_something_new(client: ScenarioClient) -> None:
    generation = client.form("a", "b")
    told = {"range": subscription("three")}
    client.send("b", client.join_request("b", protocols=told))
    client.until_state("PreparingRebalance", 2)
    client.heartbeat("a", generation)
    client.expect_waiting("b")
    client.send("a", client.join_request("a"))
    client.receive("a")
    client.receive("b")


@situations.in_steps((0, 4, 9))
def before_it_synced_with_the_same(client: ScenarioClient) -> None:
    client.join("a")
    client.join("a")


@situations.in_steps((0, 4, 9))
def while_the_others_still_sync(client: ScenarioClient) -> None:
    client.join("a")
    client.enter("b")
    client.until_state("PreparingRebalance", 2)
    client.send("a", client.join_request("a"))
    client.receive("a")
    client.receive("b")
    client.send("b", client.sync_request("b", 2))
    client.expect_waiting("b")
    client.enter("c")
    client.until_state("PreparingRebalance", 3)
    client.receive("b")
    client.sync("a", 2, given={"a": b"late"})


@situations.in_steps((0, 1, 4, 9))
def the_rebalance_timeout_passes(client: ScenarioClient) -> None:
    short = {"session_timeout_ms": 1500} | ({"rebalance_timeout_ms": 1500} if client.step else {})
    client.join("a", **short)
    client.sync("a", 1, given={"a": b"first"})
    client.enter("b", **short)
    client.receive("b")
    client.heartbeat("a", 2)
    client.ask("x", m.DescribeGroupsRequest(groups=[client.group]))


# SyncGroup -----------------------------------------------------------------------------------------


@situations.in_steps(ALL)
def sync_followers_wait_for_the_leader(client: ScenarioClient) -> None:
    client.join("a")
    client.enter("b")
    client.until_state("PreparingRebalance", 2)
    client.send("a", client.join_request("a"))
    client.receive("a")
    client.receive("b")
    client.send("b", client.sync_request("b", 2))
    client.expect_waiting("b")
    client.heartbeat("x", 2, member=client.ids["a"])
    client.sync("a", 2, given={"a": b"of a", "b": b"of b"})
    client.receive("b")


@situations.in_steps((0, 4, 9))
def sync_by_a_follower_with_assignments(client: ScenarioClient) -> None:
    client.join("a")
    client.enter("b")
    client.until_state("PreparingRebalance", 2)
    client.send("a", client.join_request("a"))
    client.receive("a")
    client.receive("b")
    client.send("b", client.sync_request("b", 2, given={"a": b"b's idea", "b": b"b's idea"}))
    client.expect_waiting("b")
    client.sync("a", 2, given={"b": b"a's idea"})
    client.receive("b")
    client.sync("b", 2)


@situations.in_steps((0, 4, 9))
def sync_with_assignments_for_nobody(client: ScenarioClient) -> None:
    client.join("a")
    client.sync("a", 1, given={"stranger": b"lost"})


@situations.in_steps(ALL)
def sync_again(client: ScenarioClient) -> None:
    generation = client.form("a")
    client.sync("a", generation)
    client.sync("a", generation, given={"a": b"too late"})


@situations.in_steps(ALL)
def sync_of_another_generation(client: ScenarioClient) -> None:
    generation = client.form("a")
    client.sync("a", generation - 1)
    client.sync("a", generation + 1)


@situations.in_steps(ALL)
def sync_of_nobody(client: ScenarioClient) -> None:
    client.sync("a", 1, member="nobody")
    client.form("b")
    client.sync("a", 1, member="nobody")
    client.sync("a", 1, member="")


@situations.in_steps((0, 9))
def sync_without_group_id(client: ScenarioClient) -> None:
    client.sync("a", 1, member="nobody", group_id="")


@situations.in_steps((5, 9))
def sync_of_another_protocol(client: ScenarioClient) -> None:
    generation = client.form("a")
    client.sync("a", generation, protocol_type="connect")
    client.sync("a", generation, protocol_name="sticky")
    client.sync("a", generation, protocol_type=None)
    client.sync("a", generation, protocol_name=None)
    client.sync("a", generation, protocol_name=None, protocol_type=None)


@situations.in_steps((0, 4, 9))
def sync_while_the_group_prepares(client: ScenarioClient) -> None:
    generation = client.form("a")
    client.enter("b")
    client.until_state("PreparingRebalance", 2)
    client.sync("a", generation)


@situations.in_steps((4, 9))
def sync_of_a_pending_member(client: ScenarioClient) -> None:
    client.form("a")
    client.ask("b", client.join_request("b"))
    client.sync("b", 1)
    client.sync("b", -1)


@situations.in_steps((0, 4, 9))
def the_leader_never_syncs(client: ScenarioClient) -> None:
    short = {"session_timeout_ms": 1500} | ({"rebalance_timeout_ms": 1500} if client.step else {})
    client.join("a", **short)
    client.until_state("Empty")
    client.heartbeat("a", 1)
    client.ask("x", m.DescribeGroupsRequest(groups=[client.group]))


@situations.in_steps(LAST)
def a_reason_is_taken(client: ScenarioClient) -> None:
    client.join("a", reason="a reason of " + "many " * 100 + "words")
    assert client.v(ApiKey.JOIN_GROUP) == LAST[0]
