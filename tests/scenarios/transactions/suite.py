"""The transactions suite: its scenarios, broker setup and what is compared."""

from collections.abc import Iterator
from contextlib import closing
from typing import Any

from tests.scenarios.suite import STALE, Pair, Suite
from tests.scenarios.transactions import fencing, offsets, writing
from tests.scenarios.transactions.client import ScenarioClient
from tests.support.recording_client import RecordingClient

SITUATIONS = writing.SITUATIONS | fencing.SITUATIONS | offsets.SITUATIONS


OVERRIDES = {
    "offsets.topic.num.partitions": "3",
    "offsets.topic.replication.factor": "1",
    "transaction.state.log.num.partitions": "3",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "auto.create.topics.enable": "false",
}

NAMES = [f"{name} in age {age}" for name, (_, ages) in SITUATIONS.items() for age in ages]


def play(port: int, name: str) -> Any:
    situation, age = name.rsplit(" in age ", 1)
    with closing(ScenarioClient(port, f"{situation}-{age}", int(age))) as client:
        SITUATIONS[situation][0](client)
    return client.recorded


def prepare(recorder: RecordingClient) -> None:
    for key_type in (0, 1):
        recorder.wait_for_coordinator(key_type)


def pairs(name: str, theirs: Any, ours: Any) -> Iterator[Pair]:
    assert [request for request, _ in theirs] == [request for request, _ in ours], STALE
    for (request, left), (_, right) in zip(theirs, ours, strict=True):
        yield Pair("", name, left, right, request)


TRANSACTIONS = Suite(
    name="transactions",
    scenarios=NAMES,
    play=play,
    pairs=pairs,
    concurrent=NAMES,
    threads=6,
    kafka_overrides=OVERRIDES,
    overrides=OVERRIDES,
    prepare=prepare,
)
