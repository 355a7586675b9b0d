"""The share groups suite: its scenarios, broker setup and what is compared."""

import inspect
from contextlib import closing
from functools import partial

from barnabas.base.uuids import uuid_text
from barnabas.protocol import messages as m
from harness.broker import NO_SYNC
from tests.oracle.compare import Allowed
from tests.scenarios.share import delivery, groups
from tests.scenarios.share.client import ScenarioClient
from tests.scenarios.suite import STALE, Pair, Suite
from tests.support.recording_client import UNKNOWN_ID

SCENARIOS = {
    name: function
    for module in (delivery, groups)
    for name, function in inspect.getmembers(module, inspect.isfunction)
    if function.__module__ == module.__name__ and name[0] != "_" and function is not delivery.at_random
} | {f"at_random_{seed}": partial(delivery.at_random, seed=seed) for seed in range(12)}

OVERRIDES = {
    "auto.create.topics.enable": "false",
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
    "share.coordinator.state.topic.num.partitions": "3",
    "group.share.assignment.interval.ms": "0",
    "group.share.min.record.lock.duration.ms": "1000",
    "group.share.min.session.timeout.ms": "1000",
    "group.share.min.heartbeat.interval.ms": "100",
    "group.share.max.size": "5",
    "log.cleaner.backoff.ms": "200",
}

_MayDiffer = partial(Allowed, same_presence=False)

ALLOWED = (
    Allowed(reason="Our messages name the offset.", api="Share[AF]*", path="responses[].*error_message"),
    Allowed(
        reason="A shorter message for a fenced epoch.", scenario="membership 1[12]", path="error_message"
    ),
    Allowed(
        reason="A member that waits for its first partitions is called back sooner.",
        in_strict_mode=False,
        path="heartbeat_interval_ms",
        theirs=5000,
    ),
    _MayDiffer(
        reason="Kafka stores `latest` with the first acknowledgement, so a crash before it skips records.",
        scenario="from_latest [23]",
        theirs=-1,
    ),
    _MayDiffer(
        reason="The start offset passes compacted records at once.",
        scenario="compacted [56]",
        path="*.sta??_*t*",
    ),
    Allowed(
        reason="Kafka delivers deleted records of the batch at the log start.",
        scenario="log_start_moves 2",
        theirs=10,
    ),
    Allowed(
        reason="An unknown acquire mode is an invalid request.",
        scenario="record_limits *",
        path="error_code",
        theirs=-1,
        same_presence=False,
    ),
    _MayDiffer(reason="A new session lists its partition even if the window is full.", scenario="window 1"),
)


def play(port, name, *, on_kafka=False):
    with closing(ScenarioClient(port, name, on_kafka=on_kafka)) as client:
        SCENARIOS[name](client)
    return client.recorded


def prepare(recorder):
    for key_type in (0, 1):
        recorder.wait_for_coordinator(key_type)
    request = m.FindCoordinatorRequest(key_type=2, coordinator_keys=[f"g:{uuid_text(UNKNOWN_ID)}:0"])
    recorder.until(lambda: recorder.wire.ask(request, 6).coordinators[0].error_code == 0)
    recorder.until(lambda: recorder.wire.ask(m.ListGroupsRequest(), 5).error_code == 0)


def pairs(name, theirs, ours):
    # Requests depend on earlier responses, so they are compared like them.
    for step, ((api, *left), (_, *right)) in enumerate(zip(theirs, ours, strict=False)):
        yield Pair("", name, left[0], right[0], f"request {step}")
        yield Pair(api, f"{name} {step}", left[1], right[1], left[0])
    yield Pair("", name, len(theirs), len(ours), STALE)


SHARE = Suite(
    name="share",
    scenarios=list(SCENARIOS),
    play=play,
    play_kafka=partial(play, on_kafka=True),
    pairs=pairs,
    allowed=ALLOWED,
    concurrent=list(SCENARIOS),
    threads=12,
    kafka_overrides=OVERRIDES | {"group.share.assignor.offload.enable": "false"},
    # As on the recorded Kafka. One scenario's sync would delay another's first fetch, which does not wait.
    overrides=OVERRIDES | NO_SYNC,
    prepare=prepare,
)
