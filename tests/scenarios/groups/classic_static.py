"""Static members (KIP-345): they rejoin without a rebalance, and a duplicate instance is fenced."""

from barnabas.protocol import messages as m
from tests.scenarios.groups.catalogue import STATIC, Scenarios
from tests.scenarios.groups.client import ScenarioClient, subscription

situations = Scenarios("static")

SHORT_MS = 1500


def _describe(client: ScenarioClient) -> None:
    client.ask("x", m.DescribeGroupsRequest(groups=[client.group]))


def _form(client: ScenarioClient, *names: str, session_ms: int = 30_000) -> int:
    """Static members `i-a`, `i-b`, in this order."""
    answer = client.join(names[0], instance=f"i-{names[0]}", session_timeout_ms=session_ms)
    for number, who in enumerate(names[1:], 2):
        client.enter(who, instance=f"i-{who}", session_timeout_ms=session_ms)
        client.until_state("PreparingRebalance", number)
        for other in names[: number - 1]:
            client.send(
                other, client.join_request(other, instance=f"i-{other}", session_timeout_ms=session_ms)
            )
        for other in names[:number]:
            answer = client.receive(other)
    generation = int(answer.generation_id)
    given = {who: f"of {who}".encode() for who in names}
    client.sync(names[0], generation, given=given, instance=f"i-{names[0]}")
    for who in names[1:]:
        client.sync(who, generation, instance=f"i-{who}")
    return generation


@situations.in_steps(STATIC)
def alone(client: ScenarioClient) -> None:
    generation = _form(client, "a")
    client.heartbeat("a", generation, instance="i-a")
    _describe(client)


@situations.in_steps((5, 7, 9))
def two_members(client: ScenarioClient) -> None:
    generation = _form(client, "a", "b")
    client.heartbeat("a", generation, instance="i-a")
    client.heartbeat("b", generation, instance="i-b")
    _describe(client)


@situations.in_steps(STATIC)
def a_follower_comes_back(client: ScenarioClient) -> None:
    generation = _form(client, "a", "b")
    old = client.ids.pop("b")
    client.join("b", instance="i-b")
    client.heartbeat("a", generation, instance="i-a")
    client.sync("b", generation, instance="i-b")
    client.heartbeat("x", generation, member=old)
    client.heartbeat("x", generation, member=old, instance="i-b")
    client.sync("x", generation, member=old, instance="i-b")
    client.ask("x", client.join_request("x", member=old, instance="i-b"))


@situations.in_steps(STATIC)
def the_leader_comes_back(client: ScenarioClient) -> None:
    generation = _form(client, "a", "b")
    client.ids.pop("a")
    client.join("a", instance="i-a")
    client.heartbeat("b", generation, instance="i-b")
    client.sync("a", generation, instance="i-a")


@situations.in_steps((5, 7, 9))
def it_comes_back_with_another_subscription(client: ScenarioClient) -> None:
    generation = _form(client, "a", "b")
    client.ids.pop("b")
    client.join("b", instance="i-b", protocols={"range": subscription("three")})
    client.heartbeat("a", generation, instance="i-a")
    _describe(client)


@situations.in_steps((5, 9))
def it_comes_back_and_another_protocol_is_chosen(client: ScenarioClient) -> None:
    both = {"range": subscription("six"), "sticky": subscription("six")}
    client.join("a", instance="i-a", protocols=both)
    client.enter("b", instance="i-b", protocols=both)
    client.until_state("PreparingRebalance", 2)
    client.send("a", client.join_request("a", instance="i-a", protocols=both))
    client.receive("a")
    client.receive("b")
    client.sync("a", 2, given={"b": b"b"}, instance="i-a")
    client.sync("b", 2, instance="i-b")
    client.ids.pop("b")
    client.enter("b", instance="i-b", protocols={"sticky": subscription("six")})
    client.until_state("PreparingRebalance", 2)
    client.heartbeat("a", 2, instance="i-a")
    client.send("a", client.join_request("a", instance="i-a", protocols=both))
    client.receive("a")
    client.receive("b")


@situations.in_steps((5, 9))
def it_comes_back_with_no_protocol_in_common(client: ScenarioClient) -> None:
    _form(client, "a", "b")
    client.ids.pop("b")
    client.join("b", instance="i-b", protocols={"sticky": subscription("six")})
    _describe(client)


@situations.in_steps((5, 9))
def it_comes_back_while_the_group_prepares(client: ScenarioClient) -> None:
    _form(client, "a", "b")
    client.enter("c", instance="i-c")
    client.until_state("PreparingRebalance", 3)
    client.ids.pop("b")
    client.enter("b", instance="i-b")
    client.expect_waiting("b", "c")
    client.send("a", client.join_request("a", instance="i-a"))
    for who in "abc":
        client.receive(who)


@situations.in_steps((5, 9))
def its_double_fences_it_while_it_waits_to_join(client: ScenarioClient) -> None:
    _form(client, "a", "b")
    client.enter("c", instance="i-c")
    client.until_state("PreparingRebalance", 3)
    client.send("b", client.join_request("b", instance="i-b"))
    client.expect_waiting("b")
    client.send("b2", client.join_request("b2", instance="i-b"))
    client.receive("b")
    client.expect_waiting("b2", "c")
    client.send("a", client.join_request("a", instance="i-a"))
    for who in ("a", "b2", "c"):
        client.receive(who)


@situations.in_steps((5, 9))
def its_double_fences_it_while_it_waits_to_sync(client: ScenarioClient) -> None:
    client.join("a", instance="i-a")
    client.enter("b", instance="i-b")
    client.until_state("PreparingRebalance", 2)
    client.send("a", client.join_request("a", instance="i-a"))
    client.receive("a")
    client.receive("b")
    client.send("b", client.sync_request("b", 2, instance="i-b"))
    client.expect_waiting("b")
    client.send("b2", client.join_request("b2", instance="i-b"))
    client.receive("b")
    client.until_state("PreparingRebalance", 2)
    client.send("a", client.join_request("a", instance="i-a"))
    client.receive("a")
    client.receive("b2")


@situations.in_steps(STATIC)
def an_instance_id_that_nobody_has(client: ScenarioClient) -> None:
    generation = _form(client, "a")
    client.heartbeat("a", generation, instance="i-z")
    client.sync("a", generation, instance="i-z")
    client.leave("a", ("", "i-z"))
    client.commit("a", generation, {"six": {0: 1}}, instance="i-z")
    client.ask("a", client.join_request("a", instance="i-z"))


@situations.in_steps(STATIC)
def a_member_id_of_somebody_else(client: ScenarioClient) -> None:
    generation = _form(client, "a", "b")
    other = client.ids["b"]
    client.heartbeat("a", generation, instance="i-a", member=other)
    client.sync("a", generation, instance="i-a", member=other)
    client.commit("a", generation, {"six": {0: 1}}, instance="i-a", member=other)
    client.leave("a", (other, "i-a"))
    client.ask("a", client.join_request("a", instance="i-a", member=other))
    client.heartbeat("a", generation, instance="i-a", member="")


@situations.in_steps(STATIC)
def a_member_id_that_nobody_has(client: ScenarioClient) -> None:
    client.ask("a", client.join_request("a", instance="i-a", member="nobody"))
    generation = _form(client, "b")
    client.heartbeat("a", generation, instance="i-b", member="nobody")
    client.leave("a", ("nobody", "i-b"))
    client.ask("a", client.join_request("a", instance="i-b", member="nobody"))


@situations.in_steps(STATIC)
def without_its_instance_id(client: ScenarioClient) -> None:
    generation = _form(client, "a")
    client.heartbeat("a", generation)
    client.sync("a", generation)
    client.commit("a", generation, {"six": {0: 1}})
    client.leave("a")
    _describe(client)


@situations.in_steps((5, 9))
def removed_by_its_instance_id(client: ScenarioClient) -> None:
    generation = _form(client, "a", "b")
    client.leave("x", ("", "i-b"), ("", "i-b"), ("", "i-z"))
    client.until_state("PreparingRebalance", 1)
    client.heartbeat("b", generation, instance="i-b")
    client.join("a", instance="i-a")


@situations.in_steps((5, 9))
def its_session_ends(client: ScenarioClient) -> None:
    _form(client, "a", session_ms=SHORT_MS)
    client.until_state("Empty", 0)
    client.heartbeat("a", 1, instance="i-a")
    client.ask("a", client.join_request("a", instance="i-a"))
    client.ids.clear()
    client.join("a", instance="i-a")


@situations.in_steps((5, 9))
def beside_a_dynamic_member(client: ScenarioClient) -> None:
    client.join("a", instance="i-a")
    client.enter("b")
    client.until_state("PreparingRebalance", 2)
    client.send("a", client.join_request("a", instance="i-a"))
    client.receive("a")
    client.receive("b")
    client.sync("a", 2, given={"a": b"a", "b": b"b"}, instance="i-a")
    client.sync("b", 2)
    client.ids.pop("a")
    client.join("a", instance="i-a")
    client.heartbeat("b", 2)


@situations.in_steps((5, 9))
def more_than_group_max_size(client: ScenarioClient) -> None:
    _form(client, "a", "b", "c", "d")
    client.ask("e", client.join_request("e", instance="i-e"))
    client.ids.pop("b")
    client.join("b", instance="i-b")
