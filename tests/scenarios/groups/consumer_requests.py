"""Helpers for KIP-848 members: their heartbeats, and the rounds needed until the group is stable."""

from typing import Any

from barnabas.protocol import messages as m
from tests.scenarios.groups.client import ScenarioClient

BOTH = (0, 1)
"""The steps with distinct heartbeat versions: in version 1 the member generates its own id."""

REBALANCE_MS = 30_000
ROUNDS_MAX = 8

Owned = dict[str, list[int]]


def owned_of(client: ScenarioClient, owned: Owned) -> list[m.ConsumerGroupHeartbeatRequestTopicPartitions]:
    """Partitions in the form that a heartbeat reports them."""
    return [
        m.ConsumerGroupHeartbeatRequestTopicPartitions(
            topic_id=client.topic_ids[name], partitions=list(numbers)
        )
        for name, numbers in owned.items()
    ]


def beat_request(
    client: ScenarioClient, who: str, epoch: int, **fields: Any
) -> m.ConsumerGroupHeartbeatRequest:
    """A heartbeat of a member as it is.

    Args:
        fields: of the request, by name; `owned` as {topic: partitions}, `topics` for the names.
    """
    request = m.ConsumerGroupHeartbeatRequest(
        group_id=client.group,
        member_id=fields.pop("member", client.ids.get(who, "" if client.step == 0 else f"m-{who}")),
        member_epoch=epoch,
    )
    if "owned" in fields:
        owned = fields.pop("owned")
        request.topic_partitions = None if owned is None else owned_of(client, owned)
    if "topics" in fields:
        request.subscribed_topic_names = fields.pop("topics")
    for name, value in fields.items():
        setattr(request, name, value)
    return request


def beat(client: ScenarioClient, who: str, epoch: int, **fields: Any) -> Any:
    """Send a heartbeat and return its response."""
    return client.ask(who, beat_request(client, who, epoch, **fields))


def enter(client: ScenarioClient, who: str, *topics: str, **fields: Any) -> Any:
    """A member's first heartbeat."""
    first = {"topics": list(topics) or ["six"], "owned": {}, "rebalance_timeout_ms": REBALANCE_MS}
    return beat(client, who, 0, **first | fields)


def full(client: ScenarioClient, who: str, epoch: int, owned: Owned, *topics: str, **fields: Any) -> Any:
    """A full heartbeat, with every field set."""
    told = {"topics": list(topics) or ["six"], "owned": owned, "rebalance_timeout_ms": REBALANCE_MS}
    return beat(client, who, epoch, **told | fields)


def assigned(client: ScenarioClient, answer: Any) -> Owned | None:
    """A response's assignment by topic name, or None if it has none."""
    if answer.assignment is None:
        return None
    names = {topic_id: name for name, topic_id in client.topic_ids.items()}
    return {
        names[bytes(topic.topic_id)]: list(topic.partitions) for topic in answer.assignment.topic_partitions
    }


def settle(client: ScenarioClient, epochs: dict[str, int]) -> dict[str, int]:
    """Heartbeat in rounds, acknowledging each assignment, until nothing changes.

    Returns:
        Their epochs.
    """
    owned: dict[str, Owned] = {who: {} for who in epochs}
    for _ in range(ROUNDS_MAX):
        moved = False
        for who, epoch in list(epochs.items()):
            answer = beat(client, who, epoch, owned=owned[who])
            given = assigned(client, answer)
            moved |= answer.member_epoch != epoch or (given is not None and given != owned[who])
            epochs[who] = answer.member_epoch
            if given is not None:
                owned[who] = given
        if not moved:
            return epochs
    raise AssertionError(f"the group does not settle: {epochs}, {owned}")


def form(client: ScenarioClient, *names: str) -> dict[str, int]:
    """Let members enter one after the other and settle; return their epochs."""
    epochs = {who: enter(client, who).member_epoch for who in names}
    return settle(client, epochs)


def leave(client: ScenarioClient, who: str, epoch: int = -1, **fields: Any) -> Any:
    """Send a member's last heartbeat. Epoch -2 is a static member's temporary leave."""
    return beat(client, who, epoch, **fields)


def describe(client: ScenarioClient, *groups: str, operations: bool = False) -> Any:
    """ConsumerGroupDescribe of the scenario's group unless others are named."""
    request = m.ConsumerGroupDescribeRequest(
        group_ids=list(groups) or [client.group], include_authorized_operations=operations
    )
    return client.ask("x", request)
