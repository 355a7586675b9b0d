"""Topics that come and go and logs that change between fetches without a session."""

from collections.abc import Callable

from tests.scenarios.fetch.client import VERSIONS, ScenarioClient, p
from tests.scenarios.fetch.reading import IDS_FROM, NAMES_ONLY, Scenario

_SITUATIONS: list[Scenario] = []


def _situation(play: Scenario) -> Scenario:
    _SITUATIONS.append(play)
    return play


def _id_variants(topic_id: bytes) -> Callable[[ScenarioClient, int], None]:
    def ask(client: ScenarioClient, version: int) -> None:
        request = client.request(version, [p("plain", 0), p("second", 0), p("plain", 1)])
        request.topics[1].topic_id = topic_id
        client.send(version, request)
        request = client.request(version, [p("plain", 0)])
        request.topics[0].topic_id = topic_id
        client.send(version, request)

    return ask


@_situation
def topic_id_zero(client: ScenarioClient) -> None:
    for version in range(IDS_FROM, 19):
        _id_variants(bytes(16))(client, version)


@_situation
def topic_id_of_the_metadata_log(client: ScenarioClient) -> None:
    for version in range(IDS_FROM, 19):
        _id_variants(bytes(15) + b"\1")(client, version)


@_situation
def odd_topic_names(client: ScenarioClient) -> None:
    for version in range(4, NAMES_ONLY + 1):
        for name in ("", "a/b", "x" * 250, "..", "__cluster_metadata", "PLAIN", "pl\u00e4in"):
            request = client.request(version, [p("plain", 0)])
            request.topics[0].topic = name
            client.send(version, request)


@_situation
def a_topic_without_partitions(client: ScenarioClient) -> None:
    for version in VERSIONS:
        request = client.request(version, [p("plain", 0), p("second", 0)])
        request.topics[0].partitions = []
        client.send(version, request)
        request.topics[1].partitions = []
        request.max_wait_ms = 2000
        client.send(version, request)


@_situation
def a_topic_named_twice_in_a_row(client: ScenarioClient) -> None:
    for version in VERSIONS:
        request = client.request(version, [p("plain", 0), p("second", 0), p("plain", 1)])
        del request.topics[1]
        client.send(version, request)


@_situation
def a_deleted_topic(client: ScenarioClient) -> None:
    topic = client.own_topic("deleted", 2, batches=1)
    client.delete_topic(topic)
    for version in VERSIONS:
        client.fetch(version, p(topic, 0), p("plain", 0, 20), p(topic, 1))


@_situation
def a_topic_made_again(client: ScenarioClient) -> None:
    topic = client.own_topic("made-again", 1, batches=3)
    old = client.topic_ids[topic]
    client.delete_topic(topic)
    client.own_topic(topic, 1, batches=2)
    client.call_id(old, "the old id")
    for version in VERSIONS:
        for offset in (0, 2, 3):
            client.fetch(version, p(topic, 0, offset))
        if version >= IDS_FROM:
            request = client.request(version, [p(topic, 0), p("plain", 0, 20)])
            request.topics[0].topic_id = old
            client.send(version, request)


@_situation
def a_partition_is_added(client: ScenarioClient) -> None:
    topic = client.own_topic("grown", 1, batches=1)
    client.fetch(18, p(topic, 0), p(topic, 1))
    client.add_partitions(topic, 2)
    for version in VERSIONS:
        client.fetch(version, p(topic, 0), p(topic, 1), p(topic, 2))


@_situation
def the_log_start_moves(client: ScenarioClient) -> None:
    topic = client.own_topic("log-start", 1, batches=6)
    for start in (0, 1, 4, 6):
        client.delete_before(topic, 0, start)
        for offset in range(8):
            client.fetch(18, p(topic, 0, offset))
    client.append(topic, 0)
    for version in VERSIONS:
        client.fetch(version, p(topic, 0, 6))
        client.fetch(version, p(topic, 0, 5))


@_situation
def appended_between_two_fetches(client: ScenarioClient) -> None:
    topic = client.own_topic("between")
    for version in VERSIONS:
        offset = version - 4
        client.fetch(version, p(topic, 0, offset))
        client.append(topic, 0, b"version %d" % version)
        client.fetch(version, p(topic, 0, offset))
        client.fetch(version, p(topic, 0, offset + 1))


@_situation
def a_new_topic_without_records(client: ScenarioClient) -> None:
    topic = client.own_topic("fresh", 2)
    for version in VERSIONS:
        client.fetch(version, p(topic, 0, 0), p(topic, 1, 1))
        if version >= 12:
            client.fetch(version, p(topic, 0, 0, epoch=0, last=0), p(topic, 1, 0, epoch=1))


@_situation
def an_index_entry_for_each_batch(client: ScenarioClient) -> None:
    topic = client.own_topic("dense", index_interval_bytes="0")
    for number in range(20):
        client.append(topic, 0, bytes(50), b"%d" % number)
    for offset in range(41):
        client.fetch(18, p(topic, 0, offset, 400))
        client.fetch(12, p(topic, 0, offset, 1))


SITUATIONS: dict[str, Scenario] = {
    "changing: " + play.__name__.replace("_", " "): play for play in _SITUATIONS
}
