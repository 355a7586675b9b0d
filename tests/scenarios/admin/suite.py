"""The admin script: some two hundred requests, including invalid ones, for any Kafka-compatible broker.

The same steps are sent to Apache Kafka and to Barnabas; broker-specific values (topic ids, directories) are
taken from earlier responses. Steps build on each other, so later steps detect a broker whose state does not
match its responses.
"""

from __future__ import annotations

import time
from functools import partial
from typing import Any, Final

from barnabas.base.errors import ErrorCode
from barnabas.protocol.messages import (
    BY_KEY,
    InitProducerIdResponse,
    Message,
)
from harness.wire import Wire, decode_response
from tests.scenarios.admin.cluster import cluster_steps
from tests.scenarios.admin.configs import config_steps
from tests.scenarios.admin.differences import ALLOWED, UNORDERED
from tests.scenarios.admin.step import Known
from tests.scenarios.admin.topics import ending_steps, topic_steps
from tests.scenarios.exchange import Exchange, Recording
from tests.scenarios.suite import STALE, Pair, Suite
from tests.support.sync_default import without_default_syncs

LOADING = ErrorCode.COORDINATOR_LOAD_IN_PROGRESS

SHARED_OVERRIDES: Final = {
    "log.cleaner.dedupe.buffer.size": "134217728",
    "log.initial.task.delay.ms": "500",
    "num.io.threads": "2",
    "num.network.threads": "1",
    "offsets.topic.num.partitions": "5",
    "transaction.state.log.num.partitions": "5",
    "unstable.api.versions.enable": "false",
    "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
}
"""Settings for both brokers, so that whole DescribeConfigs responses can be compared."""

OUR_OVERRIDES: Final = {
    **SHARED_OVERRIDES,
    # The records are years old, and Barnabas is fast enough to have them before its first retention check.
    "log.initial.task.delay.ms": "600000",
    "controller.quorum.bootstrap.servers": "127.0.0.1:19093",
    "advertised.listeners": "PLAINTEXT://127.0.0.1:19092",
}


def play(port: int, _name: str, settle_s: float = 0.0) -> Any:
    """Run the steps, waiting `settle_s` after each change: Kafka responds before it is visible everywhere."""
    known = Known()
    exchanges = []
    with Wire(port) as wire:
        for step in (*topic_steps(), *config_steps(), *cluster_steps(), *ending_steps()):
            request = step.request(known) if callable(step.request) else step.request
            response = wire.ask(request, step.version)
            while isinstance(response, InitProducerIdResponse) and response.error_code == LOADING:
                time.sleep(settle_s)
                response = wire.ask(request, step.version)
            known.learn(response)
            exchanges.append(Exchange(step.scenario, step.key, step.version, wire.sent, wire.received))
            if step.changes:
                time.sleep(settle_s)
    return Recording(exchanges, {}).to_json()


def responses(result: Any) -> dict[tuple[str, str], Message]:
    """Return the decoded responses by API and step."""
    return {
        (BY_KEY[key].name, f"v{version}-{step}"): decode_response(frame, key, version)
        for step, key, version, _, frame, _ in Recording.from_json(result).exchanges
    }


def pairs(_name: str, *results: Any) -> list[Pair]:
    theirs, ours = map(responses, results)
    assert theirs.keys() == ours.keys(), STALE
    return [Pair(*step, theirs[step], without_default_syncs(ours[step])) for step in ours]


ADMIN = Suite(
    name="admin",
    scenarios=["script"],
    play=play,
    play_kafka=partial(play, settle_s=0.3),
    pairs=pairs,
    allowed=ALLOWED,
    volatile=ALLOWED,
    unordered=UNORDERED,
    kafka_overrides=SHARED_OVERRIDES,
    overrides=OUR_OVERRIDES,
)
