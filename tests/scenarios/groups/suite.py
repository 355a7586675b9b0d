"""The groups suite: its scenarios, broker setup and what is compared."""

import re
from contextlib import closing
from typing import Any

from barnabas.protocol import messages as m
from tests.oracle.compare import to_plain
from tests.scenarios.exchange import Recording, frame_pairs
from tests.scenarios.groups import (
    classic_admin,
    classic_joining,
    classic_members,
    classic_offsets,
    classic_static,
    consumer_members,
    consumer_offsets,
    two_protocols,
)
from tests.scenarios.groups.catalogue import Scenario
from tests.scenarios.groups.client import ScenarioClient
from tests.scenarios.groups.differences import ALLOWED
from tests.scenarios.suite import Suite
from tests.support.recording_client import RecordingClient

SITUATIONS: dict[str, Scenario] = (
    classic_joining.situations.by_name
    | classic_members.situations.by_name
    | classic_static.situations.by_name
    | classic_offsets.situations.by_name
    | classic_admin.situations.by_name
    | consumer_members.situations.by_name
    | consumer_offsets.situations.by_name
    | two_protocols.situations.by_name
)

TOPICS = {"one": 1, "three": 3, "six": 6}
"""Topics, with their partition counts, that no scenario changes."""

GROUPS_AT_ONCE_MAX = 8
"""Scenarios share nothing and spend most of their time waiting."""

OVERRIDES = {
    "offsets.topic.num.partitions": "5",
    "group.initial.rebalance.delay.ms": "0",
    "group.min.session.timeout.ms": "1000",
    "group.max.size": "4",
    "group.consumer.max.size": "4",
    "group.consumer.min.session.timeout.ms": "1000",
    "group.consumer.min.heartbeat.interval.ms": "500",
    "group.consumer.assignment.interval.ms": "0",
    "group.consumer.assignor.offload.enable": "false",
    "offset.metadata.max.bytes": "100",
}
"""Small enough that limits are reached and sessions expire within a test; assignments are immediate."""

STEPS = [f"{name}, step {step}" for name in SITUATIONS for step in SITUATIONS[name].steps]
_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$")


def play(port: int, step_name: str) -> Any:
    name, step = step_name.rsplit(", step ", 1)
    with closing(ScenarioClient(port, re.sub(r"[^a-z0-9]+", "-", step_name), int(step))) as client:
        SITUATIONS[name].play(client)
    return Recording(client.exchanges, client.known, client.group).to_json()


def prepare(recorder: RecordingClient) -> None:
    """Create the topics and wait until the group coordinator has loaded."""
    for name, partitions in TOPICS.items():
        recorder.make_topic(name, partitions)
    recorder.wait_for_coordinator(0)
    requests = [m.OffsetFetchRequest(group_id=f"anybody-{number}", topics=[]) for number in range(20)]
    recorder.until(lambda: all(recorder.wire.ask(request, 7).error_code == 0 for request in requests))


def plain(told: Recording, message: m.Message) -> Any:
    """Replace random ids by names, sort what is in hash order, and ignore the wording of errors."""

    def scalar(value: Any, field: str) -> Any:
        if isinstance(value, bytes):
            return told.known.get(value.hex(), "an id" if field == "topic_id" and any(value) else value)
        if isinstance(value, str):
            return (value and "words") if field == "error_message" else _named(value, told)
        return told.known.get(str(value), value) if field == "port" else value

    if isinstance(message, m.ListGroupsResponse):
        message.groups = [group for group in message.groups if group.group_id.startswith(told.group)]
    return to_plain(message, scalar, sort=True)


def _named(value: str, told: Recording) -> str:
    """Return the name of a member id, with its non-random part."""
    name = told.known.get(value)
    if name is None:
        return _UUID.sub("(uuid)", value)
    return f"{name} {_UUID.sub('(uuid)', value)}" if _UUID.search(value) else name


GROUPS = Suite(
    name="groups",
    scenarios=STEPS,
    play=play,
    pairs=lambda name, *results: frame_pairs(plain, name.rsplit(", step ", 1)[0], *results),
    allowed=ALLOWED,
    concurrent=STEPS,
    threads=GROUPS_AT_ONCE_MAX,
    kafka_overrides=OVERRIDES,
    overrides={name: value for name, value in OVERRIDES.items() if "offload" not in name},
    prepare=prepare,
)
