"""The fetch suite: its scenarios, broker setup and what is compared."""

from contextlib import closing
from functools import partial
from typing import Any

from barnabas.protocol import messages as m
from tests.oracle.compare import to_plain
from tests.scenarios.exchange import Recording, frame_pairs
from tests.scenarios.fetch import (
    changing,
    reading,
    session_logs,
    session_partitions,
    sessions,
    waiting,
)
from tests.scenarios.fetch.client import ScenarioClient
from tests.scenarios.fetch.differences import ALLOWED
from tests.scenarios.fetch.logs import NODE_ID, unpack_logs
from tests.scenarios.fetch.reading import Scenario
from tests.scenarios.suite import Suite
from tests.support.recording_client import RecordingClient

SITUATIONS: dict[str, Scenario] = (
    reading.SITUATIONS
    | changing.SITUATIONS
    | sessions.SITUATIONS
    | session_partitions.SITUATIONS
    | session_logs.SITUATIONS
    | waiting.SITUATIONS
)

WAITING_AT_ONCE_MAX = 4
"""Few enough that immediate responses are still immediate on a busy machine."""

SMALL_SESSION_ID = 1000
"""Session ids below this are made up by the scenarios; brokers' random ids are never that small."""


def play(port: int, name: str) -> Any:
    with closing(ScenarioClient(port)) as client:
        SITUATIONS[name](client)
    return Recording(client.exchanges, client.known).to_json()


def prepare(recorder: RecordingClient) -> None:
    for topic in recorder.wire.ask(m.MetadataRequest(topics=None), 12).topics:
        recorder.wait_for_leaders(topic.name, len(topic.partitions))


def plain(told: Recording, message: m.Message) -> Any:
    """Replace random ids and the port by names, so that each still has to be the right one."""

    def scalar(value: Any, field: str) -> Any:
        if isinstance(value, bytes):
            unnamed = "an id" if field == "topic_id" and any(value) else value
            return told.known.get(f"{field}:{value.hex()}", unnamed)
        unnamed = "another session" if field == "session_id" and value > SMALL_SESSION_ID else value
        return told.known.get(f"{field}:{value}", unnamed)

    return to_plain(message, scalar)


FETCH = Suite(
    name="fetch",
    scenarios=SITUATIONS,
    play=play,
    pairs=partial(frame_pairs, plain),
    allowed=ALLOWED,
    concurrent=waiting.SITUATIONS,
    threads=WAITING_AT_ONCE_MAX,
    node_id=NODE_ID,
    data_dir=unpack_logs,
    prepare=prepare,
)
