"""FindCoordinator, ListGroups, DescribeGroups and DeleteGroups of classic groups."""

from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from tests.scenarios.groups.catalogue import ALL, LAST, Scenarios
from tests.scenarios.groups.client import AUTHORIZED_FROM, ScenarioClient

situations = Scenarios("admin")

DESCRIBE_STEPS = tuple(range(7))
LIST_STEPS = tuple(range(6))
DELETE_STEPS = tuple(range(4))
FIND_STEPS = tuple(range(7))


def describe(client: ScenarioClient, *groups: str, operations: bool = False) -> None:
    """DescribeGroups of the scenario's group unless others are named."""
    request = m.DescribeGroupsRequest(groups=list(groups) or [client.group])
    if operations and client.v(ApiKey.DESCRIBE_GROUPS) >= AUTHORIZED_FROM[ApiKey.DESCRIBE_GROUPS]:
        request.include_authorized_operations = True
    client.ask("x", request)


def listed(client: ScenarioClient, states: tuple[str, ...] = (), types: tuple[str, ...] = ()) -> None:
    """ListGroups."""
    request = m.ListGroupsRequest()
    if states:
        request.states_filter = list(states)
    if types:
        request.types_filter = list(types)
    client.ask("x", request)


def delete(client: ScenarioClient, *groups: str) -> None:
    """DeleteGroups of the scenario's group unless others are named."""
    client.ask("x", m.DeleteGroupsRequest(groups_names=list(groups) or [client.group]))


# FindCoordinator -------------------------------------------------------------------------------------


def _find(client: ScenarioClient, *keys: str, key_type: int = 0) -> None:
    request = m.FindCoordinatorRequest()
    if client.v(ApiKey.FIND_COORDINATOR) >= 4:
        request.coordinator_keys = list(keys)
    else:
        request.key = keys[0]
    if client.v(ApiKey.FIND_COORDINATOR) >= 1:
        request.key_type = key_type
    client.ask("a", request)


@situations.in_steps(FIND_STEPS)
def find_the_coordinator(client: ScenarioClient) -> None:
    _find(client, client.group)
    _find(client, "")


@situations.in_steps((4, 6))
def find_several_coordinators(client: ScenarioClient) -> None:
    _find(client, client.group, "", "other", client.group)
    _find(client)


@situations.in_steps((1, 3, 4, 6))
def find_the_coordinator_of_an_unknown_type(client: ScenarioClient) -> None:
    _find(client, client.group, key_type=9)
    _find(client, client.group, key_type=-1)


# DescribeGroups --------------------------------------------------------------------------------------


@situations.in_steps(DESCRIBE_STEPS)
def describe_what_is_not_there(client: ScenarioClient) -> None:
    describe(client)
    describe(client, operations=True)


@situations.in_steps(DESCRIBE_STEPS)
def describe_a_stable_group(client: ScenarioClient) -> None:
    client.form("a", "b")
    describe(client)
    describe(client, operations=True)


@situations.in_steps((0, 6))
def describe_a_group_that_prepares(client: ScenarioClient) -> None:
    client.form("a")
    client.enter("b")
    client.until_state("PreparingRebalance", 2)
    members = client.ask_unrecorded(m.DescribeGroupsRequest(groups=[client.group]), 5).groups[0].members
    for member in members:
        client.known.setdefault(member.member_id, "member b")
    describe(client)


@situations.in_steps((0, 6))
def describe_a_group_that_completes(client: ScenarioClient) -> None:
    client.join("a")
    describe(client)


@situations.in_steps(DESCRIBE_STEPS)
def describe_an_empty_group(client: ScenarioClient) -> None:
    client.form("a")
    client.leave("a")
    describe(client)


@situations.in_steps(DESCRIBE_STEPS)
def describe_a_group_with_offsets_only(client: ScenarioClient) -> None:
    client.commit("a", -1, {"six": {0: 10}})
    describe(client, operations=True)


@situations.in_steps((4, 6))
def describe_a_group_with_a_pending_member_only(client: ScenarioClient) -> None:
    client.ask("a", client.join_request("a"))
    describe(client)


@situations.in_steps((0, 5, 6))
def describe_several(client: ScenarioClient) -> None:
    client.form("a")
    client.commit("b", -1, {"six": {0: 10}}, group_id=f"{client.group}-other")
    describe(client, client.group, f"{client.group}-other", f"{client.group}-unknown", client.group)
    client.ask("x", m.DescribeGroupsRequest(groups=[]))


# ListGroups ------------------------------------------------------------------------------------------


def _groups_of_all_states(client: ScenarioClient) -> None:
    client.form("a")
    name = client.group
    client.group = f"{name}-empty"
    client.ids.clear()
    client.form("b")
    client.leave("b")
    client.group = f"{name}-completing"
    client.join("c")
    client.group = f"{name}-preparing"
    client.form("d")
    client.enter("e")
    client.until_state("PreparingRebalance", 2)
    client.group = f"{name}-offsets"
    client.commit("f", -1, {"six": {0: 1}})
    client.group = name


@situations.in_steps(LIST_STEPS)
def list_all_states(client: ScenarioClient) -> None:
    _groups_of_all_states(client)
    listed(client)


@situations.in_steps((4, 5))
def list_some_states(client: ScenarioClient) -> None:
    _groups_of_all_states(client)
    for states in (
        ("Stable",),
        ("stable", "EMPTY"),
        ("PreparingRebalance", "CompletingRebalance"),
        ("Dead",),
        ("Assigning",),
        ("nonsense",),
        ("", "Stable"),
    ):
        listed(client, states)


@situations.in_steps((5,))
def list_some_types(client: ScenarioClient) -> None:
    _groups_of_all_states(client)
    for types in (("classic",), ("Consumer",), ("CLASSIC", "share"), ("nonsense",), ("streams",)):
        listed(client, (), types)
    listed(client, ("Stable",), ("classic",))


@situations.in_steps((4, 5))
def list_a_group_with_a_pending_member_only(client: ScenarioClient) -> None:
    client.ask("a", client.join_request("a"))
    listed(client)


# DeleteGroups ----------------------------------------------------------------------------------------


@situations.in_steps(DELETE_STEPS)
def delete_what_is_not_there(client: ScenarioClient) -> None:
    delete(client)
    client.ask("x", m.DeleteGroupsRequest(groups_names=[]))


@situations.in_steps(DELETE_STEPS)
def delete_a_stable_group(client: ScenarioClient) -> None:
    client.form("a")
    delete(client)
    describe(client)


@situations.in_steps(DELETE_STEPS)
def delete_an_empty_group(client: ScenarioClient) -> None:
    generation = client.form("a")
    client.commit("a", generation, {"six": {0: 1}})
    client.leave("a")
    delete(client)
    delete(client)
    describe(client)
    listed(client)
    client.fetch("a", {"six": [0]})


@situations.in_steps(DELETE_STEPS)
def delete_a_group_with_offsets_only(client: ScenarioClient) -> None:
    client.commit("a", -1, {"six": {0: 1}})
    delete(client)
    client.fetch("a", {"six": [0]})


@situations.in_steps((0, 3, 9))
def delete_several(client: ScenarioClient) -> None:
    client.form("a")
    client.commit("b", -1, {"six": {0: 1}}, group_id=f"{client.group}-other")
    delete(client, client.group, f"{client.group}-other", f"{client.group}-unknown", f"{client.group}-other")


@situations.in_steps((0, 9))
def delete_a_group_that_prepares(client: ScenarioClient) -> None:
    client.form("a")
    client.enter("b")
    client.until_state("PreparingRebalance", 2)
    delete(client)


@situations.in_steps(LAST)
def delete_a_group_with_a_pending_member_only(client: ScenarioClient) -> None:
    client.ask("a", client.join_request("a"))
    delete(client)
    client.ask("a", client.join_request("a"))


@situations.in_steps(ALL)
def a_deleted_group_comes_back(client: ScenarioClient) -> None:
    client.form("a")
    client.leave("a")
    delete(client)
    client.ids.clear()
    client.join("b")
