"""OffsetCommit, OffsetFetch and OffsetDelete, by members and by those that never join."""

from barnabas.protocol import messages as m
from tests.scenarios.groups.catalogue import ALL, LAST, Scenarios
from tests.scenarios.groups.client import ScenarioClient

situations = Scenarios("offsets")

NOBODY = -1


@situations.in_steps(ALL)
def of_a_simple_consumer(client: ScenarioClient) -> None:
    client.commit("a", NOBODY, {"six": {0: 10, 3: 0}, "one": {0: 7}})
    client.fetch("a", {"six": [0, 1, 3], "one": [0]})
    client.fetch("a", {"six": [3]})


@situations.in_steps(ALL)
def all_of_a_group(client: ScenarioClient) -> None:
    client.commit("a", NOBODY, {"six": {0: 10, 3: 0}, "one": {0: 7}}, metadata="noted")
    client.fetch("a", None if client.step >= 1 else {})


@situations.in_steps(ALL)
def none_asked_for(client: ScenarioClient) -> None:
    client.commit("a", NOBODY, {"six": {0: 10}})
    client.fetch("a", {})
    client.fetch("a", {"six": []})


@situations.in_steps(ALL)
def of_a_group_that_is_not_there(client: ScenarioClient) -> None:
    client.fetch("a", {"six": [0, 5]})
    client.fetch("a", {"nowhere": [0]})
    client.fetch("a", None if client.step >= 1 else {})


@situations.in_steps(ALL)
def committed_again(client: ScenarioClient) -> None:
    client.commit("a", NOBODY, {"six": {0: 10}}, metadata="first")
    client.commit("a", NOBODY, {"six": {0: 5}}, metadata="second")
    client.fetch("a", {"six": [0]})


@situations.in_steps(ALL)
def nothing_in_a_commit(client: ScenarioClient) -> None:
    client.commit("a", NOBODY, {"six": {0: 10, 1: 11}})
    client.commit("a", NOBODY, {})
    client.commit("a", NOBODY, {"six": {}})
    client.fetch("a", {"six": [0, 1]})


@situations.in_steps(ALL)
def leader_epochs_are_kept(client: ScenarioClient) -> None:
    epoch = {"leader_epoch": 7} if client.step >= 4 else {}
    client.commit("a", NOBODY, {"six": {0: 10}}, **epoch)
    client.fetch("a", {"six": [0, 1]})


@situations.in_steps(ALL)
def metadata_too_large(client: ScenarioClient) -> None:
    client.commit("a", NOBODY, {"six": {0: 1}}, metadata="m" * 101)
    client.commit("a", NOBODY, {"six": {1: 1}}, metadata="m" * 100)
    client.commit("a", NOBODY, {"six": {2: 1}}, metadata="\N{GREEK SMALL LETTER ALPHA}" * 60)
    client.fetch("a", {"six": [0, 1, 2]})


@situations.in_steps((0, 4, 8, 9))
def metadata_null(client: ScenarioClient) -> None:
    client.commit("a", NOBODY, {"six": {0: 1}}, metadata=None)
    client.fetch("a", {"six": [0]})


@situations.in_steps(ALL)
def of_unknown_topics_and_partitions(client: ScenarioClient) -> None:
    client.commit("a", NOBODY, {"nowhere": {0: 1}, "six": {0: 2, 6: 3, -1: 4}})
    client.fetch("a", {"nowhere": [0], "six": [0, 6, -1]})
    client.fetch("a", None if client.step >= 1 else {})


@situations.in_steps((0, 9))
def negative(client: ScenarioClient) -> None:
    client.commit("a", NOBODY, {"six": {0: -1, 1: -5}})
    client.fetch("a", {"six": [0, 1]})


@situations.in_steps(LAST)
def of_the_group_without_a_name(client: ScenarioClient) -> None:
    """One scenario for all versions, since only one group has the empty id."""
    for step in ALL:
        client.step = step
        client.commit("a", NOBODY, {"six": {0: step}}, group_id="")
        client.fetch("a", {"six": [0, 1]}, group_id="")
        client.commit("a", 1, {"six": {0: 100}}, group_id="", member="nobody")
    client.ask("x", m.DescribeGroupsRequest(groups=[""]))
    client.ask("x", m.ConsumerGroupDescribeRequest(group_ids=[""]))
    _delete(client, {"six": [0]}, group_id="")
    client.ask("x", m.DeleteGroupsRequest(groups_names=[""]))
    client.ask("x", m.DeleteGroupsRequest(groups_names=[""]))
    client.ask("x", m.DescribeGroupsRequest(groups=[""]))
    _delete(client, {"six": [0]}, group_id="")


@situations.in_steps(ALL)
def by_a_member(client: ScenarioClient) -> None:
    generation = client.form("a")
    client.commit("a", generation, {"six": {0: 1}})
    client.fetch("a", {"six": [0]})
    client.commit("a", generation - 1, {"six": {0: 2}})
    client.commit("a", generation + 1, {"six": {0: 3}})
    client.commit("x", generation, {"six": {0: 4}}, member="nobody")
    client.commit("x", NOBODY, {"six": {0: 5}})
    client.commit("x", NOBODY, {"six": {0: 6}}, member=client.ids["a"])
    client.commit("x", generation, {"six": {0: 7}}, member="")
    client.fetch("a", {"six": [0]})


@situations.in_steps(ALL)
def of_a_generation_of_a_group_that_is_not_there(client: ScenarioClient) -> None:
    client.commit("a", 5, {"six": {0: 1}}, member="nobody")
    client.commit("a", NOBODY, {"six": {0: 1}}, member="nobody")
    client.commit("a", 0, {"six": {0: 1}}, member="")
    client.fetch("a", {"six": [0]})


@situations.in_steps((0, 4, 9))
def while_the_group_prepares(client: ScenarioClient) -> None:
    generation = client.form("a")
    client.enter("b")
    client.until_state("PreparingRebalance", 2)
    client.commit("a", generation, {"six": {0: 1}})
    client.fetch("a", {"six": [0]})


@situations.in_steps((0, 4, 9))
def while_the_group_completes(client: ScenarioClient) -> None:
    client.join("a")
    client.commit("a", 1, {"six": {0: 1}})
    client.fetch("a", {"six": [0]})


@situations.in_steps((0, 9))
def after_all_left(client: ScenarioClient) -> None:
    generation = client.form("a")
    client.commit("a", generation, {"six": {0: 1}})
    client.leave("a")
    client.commit("a", generation, {"six": {0: 2}})
    client.commit("a", NOBODY, {"six": {1: 3}})
    client.fetch("a", {"six": [0, 1]})


@situations.in_steps((4, 9))
def of_a_pending_member(client: ScenarioClient) -> None:
    client.form("a")
    client.ask("b", client.join_request("b"))
    client.commit("b", 1, {"six": {0: 1}})
    client.commit("x", NOBODY, {"six": {0: 1}}, member=client.ids["b"])


@situations.in_steps((6, 7, 8, 9))
def require_stable(client: ScenarioClient) -> None:
    client.commit("a", NOBODY, {"six": {0: 10}})
    client.fetch("a", {"six": [0, 1]}, require_stable=True)
    client.fetch("a", None, require_stable=True)


@situations.in_steps((7, 8, 9))
def of_several_groups_at_once(client: ScenarioClient) -> None:
    version = min(client.step + 1, 10)
    other = f"{client.group}-other"
    client.commit("a", NOBODY, {"six": {0: 10}})
    client.commit("a", NOBODY, {"one": {0: 20}}, group_id=other)
    groups = [
        client.fetch_group(version, {"six": [0, 1]}),
        client.fetch_group(version, None, group_id=other),
        client.fetch_group(version, {"six": [0]}, group_id=f"{client.group}-unknown"),
    ]
    client.ask("a", m.OffsetFetchRequest(groups=groups), version)
    client.ask("a", m.OffsetFetchRequest(groups=[]), version)


@situations.in_steps((8, 9))
def fetched_by_members(client: ScenarioClient) -> None:
    generation = client.form("a")
    client.commit("a", generation, {"six": {0: 10}})
    for member, epoch in (
        (client.ids["a"], generation),
        (client.ids["a"], generation + 1),
        ("nobody", generation),
        (None, generation),
        (None, -1),
        ("", -1),
    ):
        client.fetch("a", {"six": [0]}, member=member, epoch=epoch)


# OffsetDelete, of which there is one version ----------------------------------------------------------


def _delete(client: ScenarioClient, topics: dict[str, list[int]], group_id: str | None = None) -> None:
    asked = [
        m.OffsetDeleteRequestOffsetDeleteRequestTopic(
            name=name,
            partitions=[
                m.OffsetDeleteRequestOffsetDeleteRequestPartition(partition_index=number)
                for number in numbers
            ],
        )
        for name, numbers in topics.items()
    ]
    client.ask(
        "d", m.OffsetDeleteRequest(group_id=client.group if group_id is None else group_id, topics=asked)
    )


@situations.in_steps(LAST)
def deleted(client: ScenarioClient) -> None:
    client.commit("a", NOBODY, {"six": {0: 10, 1: 11}, "one": {0: 3}})
    _delete(client, {"six": [0], "one": [0]})
    client.fetch("a", {"six": [0, 1], "one": [0]})
    _delete(client, {"six": [0, 5]})


@situations.in_steps(LAST)
def deleted_of_unknown_topics_and_partitions(client: ScenarioClient) -> None:
    client.commit("a", NOBODY, {"six": {0: 10}})
    _delete(client, {"nowhere": [0], "six": [0, 9]})
    client.fetch("a", {"six": [0]})


@situations.in_steps(LAST)
def deleted_of_no_topics(client: ScenarioClient) -> None:
    client.commit("a", NOBODY, {"six": {0: 10}})
    _delete(client, {})
    _delete(client, {"six": []})


@situations.in_steps(LAST)
def deleted_of_a_group_that_is_not_there(client: ScenarioClient) -> None:
    _delete(client, {"six": [0]})


@situations.in_steps(LAST)
def deleted_while_subscribed(client: ScenarioClient) -> None:
    generation = client.form("a")
    client.commit("a", generation, {"six": {0: 10}, "one": {0: 3}})
    _delete(client, {"six": [0], "one": [0]})
    client.fetch("a", {"six": [0], "one": [0]})


@situations.in_steps(LAST)
def deleted_of_a_group_of_another_kind(client: ScenarioClient) -> None:
    client.commit("a", NOBODY, {"six": {0: 10}})
    client.join("b", protocol_type="connect", protocols={"default": b"any bytes"})
    _delete(client, {"six": [0]})
    client.fetch("a", {"six": [0]})


@situations.in_steps(LAST)
def deleted_after_all_left(client: ScenarioClient) -> None:
    generation = client.form("a")
    client.commit("a", generation, {"six": {0: 10}})
    client.leave("a")
    _delete(client, {"six": [0]})
    client.fetch("a", {"six": [0]})


@situations.in_steps((8, 9))
def the_topic_is_deleted(client: ScenarioClient) -> None:
    topic = client.own_topic("gone", 2)
    client.commit("a", NOBODY, {topic: {0: 10, 1: 11}, "six": {0: 1}})
    client.fetch("a", {topic: [0, 1]})
    client.delete_topic(topic)
    client.until(
        lambda: all(
            partition.committed_offset < 0
            for found in client.ask_unrecorded(
                m.OffsetFetchRequest(
                    group_id=client.group,
                    topics=[
                        m.OffsetFetchRequestOffsetFetchRequestTopic(name=topic, partition_indexes=[0, 1])
                    ],
                ),
                7,
            ).topics
            for partition in found.partitions
        ),
        "offsets of a deleted topic are gone",
    )
    client.fetch("a", {topic: [0, 1], "six": [0]})
    client.commit("a", NOBODY, {topic: {0: 12}})
