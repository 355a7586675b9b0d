"""Both protocols in one group: responses to members of the other protocol, upgrade and downgrade."""

from barnabas.protocol import messages as m
from tests.scenarios.groups import classic_admin
from tests.scenarios.groups.catalogue import Scenarios
from tests.scenarios.groups.client import ScenarioClient, assignment, subscription
from tests.scenarios.groups.consumer_requests import beat, describe, enter, form, leave

situations = Scenarios("two protocols")

OFFERED = {"range": subscription("six", version=3)}
STEPS = (5, 9)


def _form_classic(client: ScenarioClient, *names: str) -> int:
    return client.form(*names, protocols=OFFERED)


@situations.in_steps(STEPS)
def a_consumer_enters_a_classic_group(client: ScenarioClient) -> None:
    generation = _form_classic(client, "a")
    enter(client, "b", member="m-b")
    client.heartbeat("a", generation)
    describe(client)
    classic_admin.describe(client)
    classic_admin.listed(client)


@situations.in_steps(STEPS)
def a_classic_member_goes_along(client: ScenarioClient) -> None:
    generation = _form_classic(client, "a")
    enter(client, "b", member="m-b")
    client.heartbeat("a", generation)
    answer = client.join("a", protocols={"range": subscription("six", owned={"six": [0, 1]}, version=3)})
    client.sync("a", answer.generation_id)
    client.heartbeat("a", answer.generation_id)
    beat(client, "b", 2, owned={})
    describe(client)


@situations.in_steps(STEPS)
def a_consumer_enters_an_empty_classic_group(client: ScenarioClient) -> None:
    generation = _form_classic(client, "a")
    client.commit("a", generation, {"six": {0: 10}})
    client.leave("a")
    enter(client, "b", member="m-b")
    client.fetch("b", {"six": [0]})
    describe(client)


@situations.in_steps(STEPS)
def a_consumer_enters_a_group_with_offsets_only(client: ScenarioClient) -> None:
    client.commit("a", -1, {"six": {0: 10}})
    enter(client, "b", member="m-b")
    client.fetch("b", {"six": [0]})
    classic_admin.listed(client)


@situations.in_steps(STEPS)
def a_consumer_enters_a_group_of_another_kind(client: ScenarioClient) -> None:
    client.join("a", protocol_type="connect", protocols={"default": b"any bytes"})
    enter(client, "b", member="m-b")
    classic_admin.describe(client)


@situations.in_steps(STEPS)
def a_consumer_enters_a_group_with_other_bytes(client: ScenarioClient) -> None:
    client.join("a", protocols={"range": b"any"})
    enter(client, "b", member="m-b")
    classic_admin.describe(client)


@situations.in_steps(STEPS)
def a_consumer_enters_while_the_group_prepares(client: ScenarioClient) -> None:
    _form_classic(client, "a")
    client.enter("c", protocols=OFFERED)
    client.until_state("PreparingRebalance", 2)
    enter(client, "b", member="m-b")
    client.receive("c")
    client.heartbeat("a", 1)
    classic_admin.listed(client)


@situations.in_steps(STEPS)
def a_classic_member_enters_a_consumer_group(client: ScenarioClient) -> None:
    epochs = enter(client, "a", member="m-a")
    answer = client.join("b", protocols=OFFERED)
    client.sync("b", answer.generation_id)
    client.heartbeat("b", answer.generation_id)
    beat(client, "a", epochs.member_epoch, owned={"six": [0, 1, 2, 3, 4, 5]})
    describe(client)
    client.leave("b")
    describe(client)


@situations.in_steps(STEPS)
def a_classic_member_enters_an_empty_consumer_group(client: ScenarioClient) -> None:
    enter(client, "a", member="m-a")
    client.commit("a", 1, {"six": {0: 10}}, member="m-a") if client.step >= 7 else None
    leave(client, "a", member="m-a")
    client.ids.clear()
    answer = client.join("b", protocols=OFFERED)
    client.sync("b", answer.generation_id, given={"b": assignment(six=[0])})
    classic_admin.describe(client)
    classic_admin.listed(client)


@situations.in_steps(STEPS)
def the_last_consumer_leaves_classic_members_behind(client: ScenarioClient) -> None:
    _form_classic(client, "a")
    enter(client, "b", member="m-b")
    leave(client, "b", member="m-b")
    classic_admin.listed(client)
    classic_admin.describe(client)


@situations.in_steps(STEPS)
def refused_of_classic_members(client: ScenarioClient) -> None:
    enter(client, "a", member="m-a")
    client.ask("b", client.join_request("b", member="nobody", protocols=OFFERED))
    client.ask("b", client.join_request("b", member="", protocols={"sticky": b"no subscription"}))
    client.ask("b", client.join_request("b", protocol_type="connect", protocols={"default": b"x"}))
    client.ask("b", client.join_request("b", protocols={}))
    client.sync("b", 1, member="nobody")
    client.heartbeat("b", 1, member="nobody")
    client.heartbeat("b", 1, member="m-a")
    client.sync("b", 1, member="m-a")
    client.leave("b", ("nobody", None))


@situations.in_steps(STEPS)
def a_consumer_is_removed_by_leave_group(client: ScenarioClient) -> None:
    enter(client, "a", member="m-a")
    client.leave("x", ("m-a", None))
    describe(client)


@situations.in_steps(STEPS)
def a_consumer_group_with_a_static_classic_member(client: ScenarioClient) -> None:
    form(client, "a") if client.step == 0 else enter(client, "a", member="m-a")
    answer = client.join("b", instance="i-b", protocols=OFFERED)
    client.sync("b", answer.generation_id, instance="i-b")
    client.heartbeat("b", answer.generation_id, instance="i-b")
    old = client.ids.pop("b")
    again = client.join("b", instance="i-b", protocols=OFFERED)
    client.heartbeat("x", again.generation_id, member=old, instance="i-b")
    client.leave("x", ("", "i-b"))
    describe(client)


@situations.in_steps(STEPS)
def offsets_of_classic_members_of_a_consumer_group(client: ScenarioClient) -> None:
    enter(client, "a", member="m-a")
    answer = client.join("b", protocols=OFFERED)
    client.sync("b", answer.generation_id)
    for generation in (answer.generation_id, answer.generation_id - 1, answer.generation_id + 1, -1):
        client.commit("b", generation, {"six": {0: 10 + generation}}, member=client.ids["b"])
    client.fetch("b", {"six": [0]})


@situations.in_steps(STEPS)
def admin_of_the_wrong_protocol(client: ScenarioClient) -> None:
    _form_classic(client, "a")
    describe(client)
    client.ask("x", m.ConsumerGroupDescribeRequest(group_ids=[client.group, f"{client.group}-unknown"]))
