"""Plays a steady client in every version of each request that the extension serves."""

from collections import Counter
from functools import partial

from barnabas.handlers.routes import ROUTES
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.checksum import crc32c
from tests.fast_path.stage import running
from tests.fast_path.steady import Steady, commit_request


def produce(steady, version, has_max_timestamp):
    request = steady.produce_request()
    topic = request.topic_data[0]
    topic.name = "t"
    if not has_max_timestamp:
        batch = bytearray(topic.partition_data[0].records)
        batch[35:43] = b"\xff" * 8
        batch[17:21] = crc32c(batch[21:], 0).to_bytes(4, "big")
        topic.partition_data[0].records = bytes(batch)
    steady.client.ask(request, version)


def fetch(steady, version, session):
    """Read the newest record. `session` is None, or a list of its id and next epoch."""
    steady.produce()
    request = steady.fetch_request(steady.partition.high_watermark - 1, max_bytes=1 << 20)
    request.topics[0].topic = "t"
    if session:
        request.session_id, request.session_epoch = session
    response = steady.client.ask(request, version)
    assert response.responses[0].partitions[0].records
    if session:
        session[:] = response.session_id, session[1] + 1


def commit(steady, version):
    request = commit_request(1)
    request.topics[0].topic_id = steady.topic_id
    (result,) = steady.client.ask(request, version).topics[0].partitions
    assert result.error_code == 0, result


def cases(steady):
    """Yield each case's API, version and form, and a function that sends its next request."""
    for version in ROUTES[ApiKey.PRODUCE].versions:
        for has_max_timestamp in (True, False) if version >= 3 else ():
            yield (
                ("Produce", version, has_max_timestamp),
                partial(produce, steady, version, has_max_timestamp),
            )
    for version in ROUTES[ApiKey.FETCH].versions:
        yield ("Fetch", version, "full"), partial(fetch, steady, version, None)
        if version >= 7:
            yield ("Fetch", version, "session"), partial(fetch, steady, version, [0, 0])
    for version in ROUTES[ApiKey.OFFSET_COMMIT].versions:
        yield ("OffsetCommit", version), partial(commit, steady, version)


def play_versions(*, is_fast):
    """Return each case's response to its third request, and the reasons for which C declined any of those."""
    responses, declined = {}, {}
    with running(is_fast=is_fast, settings=["offsets.topic.num.partitions=1"]) as broker:
        steady = Steady(broker)
        broker.admin.ask(m.FindCoordinatorRequest(key="g"), 3)
        for case, send in cases(steady):
            send(), send()
            before = Counter(broker.paths(case[0])) if is_fast else None
            send()
            responses[case] = steady.client.responses[-1]
            if is_fast and (paths := Counter(broker.paths(case[0])) - before) != {"": 1}:
                declined[case] = paths
    return responses, declined
