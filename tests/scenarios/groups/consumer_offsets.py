"""KIP-848: offsets of members, checked by their epoch."""

from barnabas.protocol import messages as m
from tests.scenarios.groups.catalogue import Scenarios
from tests.scenarios.groups.client import ScenarioClient
from tests.scenarios.groups.consumer_requests import beat, enter, form, leave

situations = Scenarios("consumer offsets")

FROM_9 = (7, 8)
"""Steps whose OffsetCommit is in version 9, the first for these groups, and 10."""


@situations.in_steps((0, 3, 6, 7, 8))
def committed_by_a_member(client: ScenarioClient) -> None:
    enter(client, "a", member="m-a")
    for epoch in (1, 0, 2, -1):
        client.commit("a", epoch, {"six": {0: 10 + epoch}}, member="m-a")
    client.fetch("a", {"six": [0]})


@situations.in_steps(FROM_9)
def committed_by_others(client: ScenarioClient) -> None:
    enter(client, "a", member="m-a")
    client.commit("x", 1, {"six": {0: 1}}, member="nobody")
    client.commit("x", -1, {"six": {0: 2}}, member="")
    client.commit("x", 1, {"six": {0: 3}}, member="")
    client.fetch("x", {"six": [0]})


@situations.in_steps(FROM_9)
def committed_with_an_older_epoch(client: ScenarioClient) -> None:
    epochs = form(client, "a")
    enter(client, "b", member="m-b")
    beat(client, "a", epochs["a"], owned={"six": [0, 1, 2, 3, 4, 5]})
    client.commit("a", epochs["a"], {"six": {0: 1}})
    beat(client, "a", epochs["a"], owned={"six": [0, 1, 2]})
    client.commit("a", epochs["a"], {"six": {0: 2, 5: 3}})
    client.commit("b", 2, {"six": {5: 4}}, member="m-b")
    client.fetch("a", {"six": [0, 5]})


@situations.in_steps(FROM_9)
def committed_after_it_left(client: ScenarioClient) -> None:
    epochs = form(client, "a")
    leave(client, "a")
    client.commit("a", epochs["a"], {"six": {0: 1}})
    client.commit("x", -1, {"six": {0: 2}}, member="")
    client.fetch("a", {"six": [0]})


@situations.in_steps((8, 9))
def fetched_by_members(client: ScenarioClient) -> None:
    enter(client, "a", member="m-a")
    client.commit("a", 1, {"six": {0: 10}}, member="m-a")
    for member, epoch in (
        ("m-a", 1),
        ("m-a", 2),
        ("m-a", 0),
        ("nobody", 1),
        (None, -1),
        (None, 1),
        ("", -1),
        ("m-a", -1),
    ):
        client.fetch("a", {"six": [0]}, member=member, epoch=epoch)


@situations.in_steps((8,))
def deleted(client: ScenarioClient) -> None:
    enter(client, "a", member="m-a")
    client.commit("a", 1, {"six": {0: 10}, "one": {0: 1}}, member="m-a")
    for topic in ("six", "one"):
        asked = m.OffsetDeleteRequestOffsetDeleteRequestTopic(
            name=topic, partitions=[m.OffsetDeleteRequestOffsetDeleteRequestPartition(partition_index=0)]
        )
        client.ask("x", m.OffsetDeleteRequest(group_id=client.group, topics=[asked]))
    client.fetch("a", {"six": [0], "one": [0]})
