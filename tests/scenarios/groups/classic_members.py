"""Heartbeat and LeaveGroup, session timeouts, and their effect on other members."""

from barnabas.protocol import messages as m
from tests.scenarios.groups.catalogue import ALL, Scenarios
from tests.scenarios.groups.client import ScenarioClient

situations = Scenarios("members")

SHORT_MS = 1500


def _describe(client: ScenarioClient) -> None:
    client.ask("x", m.DescribeGroupsRequest(groups=[client.group]))


@situations.in_steps(ALL)
def heartbeat_of_another_generation(client: ScenarioClient) -> None:
    generation = client.form("a")
    client.heartbeat("a", generation - 1)
    client.heartbeat("a", generation + 1)
    client.heartbeat("a", -1)


@situations.in_steps(ALL)
def heartbeat_of_nobody(client: ScenarioClient) -> None:
    client.heartbeat("a", 1, member="nobody")
    client.form("b")
    client.heartbeat("a", 1, member="nobody")
    client.heartbeat("a", 1, member="")


@situations.in_steps(ALL)
def heartbeat_without_group_id(client: ScenarioClient) -> None:
    client.heartbeat("a", 1, member="nobody", group_id="")


@situations.in_steps((0, 4, 9))
def heartbeat_while_the_group_prepares(client: ScenarioClient) -> None:
    generation = client.form("a")
    client.enter("b")
    client.until_state("PreparingRebalance", 2)
    client.heartbeat("a", generation)
    client.heartbeat("a", generation + 1)


@situations.in_steps((0, 4, 9))
def heartbeat_while_the_group_completes(client: ScenarioClient) -> None:
    client.join("a")
    client.heartbeat("a", 1)


@situations.in_steps((4, 9))
def heartbeat_of_a_pending_member(client: ScenarioClient) -> None:
    client.form("a")
    client.ask("b", client.join_request("b"))
    client.heartbeat("b", 1)
    client.heartbeat("b", -1)


@situations.in_steps((4, 9))
def heartbeat_of_a_pending_member_of_an_empty_group(client: ScenarioClient) -> None:
    client.ask("b", client.join_request("b"))
    client.heartbeat("b", -1)
    _describe(client)


@situations.in_steps(ALL)
def leaving(client: ScenarioClient) -> None:
    generation = client.form("a")
    client.leave("a")
    client.heartbeat("a", generation)
    client.leave("a")
    _describe(client)


@situations.in_steps((0, 3, 9))
def leaving_one_of_two(client: ScenarioClient) -> None:
    generation = client.form("a", "b")
    client.leave("b")
    client.until_state("PreparingRebalance", 1)
    client.heartbeat("a", generation)
    client.join("a")
    client.heartbeat("b", generation)


@situations.in_steps((0, 3, 9))
def the_leader_leaves(client: ScenarioClient) -> None:
    client.form("a", "b")
    client.leave("a")
    client.until_state("PreparingRebalance", 1)
    answer = client.join("b")
    client.sync("b", answer.generation_id, given={"b": b"all"})


@situations.in_steps((0, 4, 9))
def leaving_while_another_waits_to_join(client: ScenarioClient) -> None:
    client.form("a")
    client.enter("b")
    client.until_state("PreparingRebalance", 2)
    client.expect_waiting("b")
    client.leave("a")
    client.receive("b")


@situations.in_steps((0, 4, 9))
def leaving_while_one_waits_itself(client: ScenarioClient) -> None:
    client.form("a")
    client.enter("b")
    client.until_state("PreparingRebalance", 2)
    client.leave("x", (_member_of(client, "b"), None))
    client.receive("b")
    client.until_state("PreparingRebalance", 1)
    client.join("a")


def _member_of(client: ScenarioClient, who: str) -> str:
    """The id of a member that may not have received it yet."""
    if who not in client.ids:
        known = set(client.ids.values())
        found = client.ask_unrecorded(m.DescribeGroupsRequest(groups=[client.group]), 5).groups[0].members
        (client.ids[who],) = [member.member_id for member in found if member.member_id not in known]
        client.known[client.ids[who]] = f"member {who}"
    return client.ids[who]


@situations.in_steps((0, 4, 9))
def leaving_while_the_group_completes(client: ScenarioClient) -> None:
    client.join("a")
    client.leave("a")
    client.sync("a", 1)
    _describe(client)


@situations.in_steps((4, 9))
def a_pending_member_leaves(client: ScenarioClient) -> None:
    generation = client.form("a")
    client.ask("b", client.join_request("b"))
    client.leave("b")
    client.ask("b", client.join_request("b"))
    client.heartbeat("a", generation)


@situations.in_steps((3, 5))
def several_leave_at_once(client: ScenarioClient) -> None:
    client.form("a", "b")
    client.leave("a", (client.ids["a"], None), ("nobody", None), (client.ids["b"], None), ("", None))
    _describe(client)


@situations.in_steps((3, 9))
def a_member_leaves_twice_in_one_request(client: ScenarioClient) -> None:
    client.form("a", "b")
    client.leave("b", (client.ids["b"], None), (client.ids["b"], None))


@situations.in_steps((3, 9))
def nobody_leaves(client: ScenarioClient) -> None:
    client.form("a")
    client.ask("a", m.LeaveGroupRequest(group_id=client.group, members=[]))
    client.ask("a", m.LeaveGroupRequest(group_id=client.group + "-unknown", members=[]))


@situations.in_steps(ALL)
def leaving_a_group_that_is_not_there(client: ScenarioClient) -> None:
    client.leave("a", ("nobody", None))
    client.leave("a", ("nobody", None), group_id="")


@situations.in_steps((0, 4, 9))
def a_session_ends(client: ScenarioClient) -> None:
    client.form("a", session_timeout_ms=SHORT_MS)
    client.until_state("Empty", 0)
    client.heartbeat("a", 1)
    client.sync("a", 1)
    client.ask("a", client.join_request("a"))
    _describe(client)


@situations.in_steps((0, 4, 9))
def the_session_of_one_of_two_ends(client: ScenarioClient) -> None:
    client.form("a")
    client.enter("b", session_timeout_ms=SHORT_MS)
    client.until_state("PreparingRebalance", 2)
    client.send("a", client.join_request("a"))
    client.receive("b")
    client.receive("a")
    client.sync("a", 2, given={"b": b"b"})
    client.sync("b", 2)
    client.until_state("PreparingRebalance", 1)
    client.heartbeat("b", 2)
    client.heartbeat("a", 2)
    client.join("a")


@situations.in_steps((0, 4, 9))
def a_member_that_waits_outlives_its_session(client: ScenarioClient) -> None:
    client.form("a")
    client.enter("b", session_timeout_ms=1000)
    client.until_state("PreparingRebalance", 2)
    for _ in range(5):
        client.expect_waiting("b")
    client.send("a", client.join_request("a"))
    client.receive("a")
    client.receive("b")


@situations.in_steps((4, 9))
def a_pending_member_never_comes(client: ScenarioClient) -> None:
    client.ask("a", client.join_request("a", session_timeout_ms=1000))
    client.until(
        lambda: client.ask_unrecorded(client.join_request("a", member="no one"), 9).error_code == 25,
        "the group is there",
    )
    client.until(lambda: _is_forgotten(client), "the pending member is forgotten")
    client.heartbeat("a", -1)


def _is_forgotten(client: ScenarioClient) -> bool:
    asked = m.HeartbeatRequest(group_id=client.group, generation_id=-1, member_id=client.ids["a"])
    return bool(client.ask_unrecorded(asked, 4).error_code == 25)


@situations.in_steps((0, 9))
def who_hangs_up_stays_a_member(client: ScenarioClient) -> None:
    generation = client.form("a", "b")
    client.hang_up("b")
    client.heartbeat("a", generation)
    client.heartbeat("b", generation)


@situations.in_steps((0, 9))
def a_new_generation_after_all_left(client: ScenarioClient) -> None:
    client.form("a")
    client.leave("a")
    client.ids.clear()
    answer = client.join("b")
    client.sync("b", answer.generation_id, given={"b": b"again"})
