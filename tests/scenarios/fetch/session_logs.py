"""Fetch sessions over logs and topics that change."""

from tests.scenarios.fetch.client import ScenarioClient, all_of, p
from tests.scenarios.fetch.session_versions import SessionScenarios

_situations = SessionScenarios()


# Logs that change --------------------------------------------------------------------------------


@_situations.in_all
def appended(client: ScenarioClient, version: int) -> None:
    topic = client.own_topic(f"appended-{version}", 3, batches=2)
    client.open(version, *all_of(topic, range(3), 2))
    client.append(topic, 1)
    client.more(version)
    client.more(version, p(topic, 1, 3))
    client.append(topic, 0)
    client.append(topic, 2)
    client.more(version)
    client.more(version)


@_situations.in_all
def appended_beyond_the_limit(client: ScenarioClient, version: int) -> None:
    topic = client.own_topic(f"appended-beyond-{version}", 3, batches=2)
    client.open(version, *all_of(topic, range(3), 2))
    for partition in range(3):
        client.append(topic, partition)
    for _ in range(4):
        client.more(version, max_bytes=1)


@_situations.in_all
def appended_while_at_an_old_offset(client: ScenarioClient, version: int) -> None:
    topic = client.own_topic(f"appended-old-{version}", 2, batches=2)
    client.open(version, *all_of(topic, range(2), 0), max_bytes=1)
    client.append(topic, 0)
    client.append(topic, 1)
    client.more(version, max_bytes=1)
    client.more(version, max_bytes=0)


@_situations.in_all
def the_log_start_moves(client: ScenarioClient, version: int) -> None:
    topic = client.own_topic(f"log-start-{version}", 2, batches=4)
    client.open(version, *all_of(topic, range(2), 4))
    client.delete_before(topic, 0, 2)
    client.more(version)
    client.more(version)
    client.delete_before(topic, 0, 4)
    client.more(version)


@_situations.in_all
def the_log_start_passes_the_offset(client: ScenarioClient, version: int) -> None:
    topic = client.own_topic(f"log-start-passes-{version}", 2, batches=4)
    client.open(version, p(topic, 0, 1), p(topic, 1, 4))
    client.delete_before(topic, 0, 3)
    client.more(version)
    client.more(version)
    client.more(version, p(topic, 0, 3))
    client.more(version, p(topic, 0, 4))


@_situations.in_all
def the_client_tells_its_log_start(client: ScenarioClient, version: int) -> None:
    client.open(version, p("trimmed", 0, 9, log_start_offset=0))
    client.more(version, p("trimmed", 0, 9, log_start_offset=4))
    client.more(version)


@_situations.in_all
def a_missing_partition_is_made(client: ScenarioClient, version: int) -> None:
    topic = client.own_topic(f"missing-partition-{version}", 1, batches=1)
    client.open(version, p(topic, 1), p(topic, 0, 1))
    client.more(version)
    client.add_partitions(topic, 2)
    client.more(version)
    client.append(topic, 1)
    client.more(version)


@_situations.in_versions(7, 12)
def a_missing_topic_is_made(client: ScenarioClient, version: int) -> None:
    topic = f"missing-topic-{version}"
    client.open(version, p(topic, 0), p("plain", 0, 21))
    client.more(version)
    client.own_topic(topic, 1, batches=1)
    client.more(version)
    client.more(version)


@_situations.in_all
def the_topic_is_deleted(client: ScenarioClient, version: int) -> None:
    topic = client.own_topic(f"deleted-{version}", 2, batches=1)
    client.open(version, *all_of(topic, range(2)), p("plain", 0, 21))
    client.delete_topic(topic)
    client.more(version)
    client.more(version)
    client.more(version, forget=[(topic, [0, 1])])
    client.more(version)


@_situations.in_all
def the_topic_is_made_again(client: ScenarioClient, version: int) -> None:
    topic = client.own_topic(f"made-again-{version}", 1, batches=3)
    client.open(version, p(topic, 0, 1), p("plain", 0, 21))
    old = client.topic_ids[topic]
    client.delete_topic(topic)
    client.own_topic(topic, 1, batches=2)
    client.call_id(old, "the old id")
    client.more(version)
    client.more(version)
    client.more(version, p(topic, 0, 0))
    client.more(version)


@_situations.in_all
def the_topic_is_made_again_shorter(client: ScenarioClient, version: int) -> None:
    topic = client.own_topic(f"made-again-shorter-{version}", 1, batches=3)
    client.open(version, p(topic, 0, 3))
    old = client.topic_ids[topic]
    client.delete_topic(topic)
    client.more(version)
    client.own_topic(topic, 1, batches=1)
    client.call_id(old, "the old id")
    client.more(version)
    client.more(version, p(topic, 0, 1))


@_situations.in_versions(13, 18)
def the_old_id_is_forgotten(client: ScenarioClient, version: int) -> None:
    topic = client.own_topic(f"old-id-forgotten-{version}", 1, batches=2)
    client.open(version, p(topic, 0, 1))
    old = client.topic_ids[topic]
    client.delete_topic(topic)
    client.own_topic(topic, 1, batches=2)
    client.call_id(old, "the old id")
    request = client.request(
        version, [p(topic, 0)], session_id=client.session_id, session_epoch=1, forget=[(topic, [0])]
    )
    request.forgotten_topics_data[0].topic_id = old
    client.send(version, request)
    client.fetch(version, session_id=client.session_id, session_epoch=2)


@_situations.in_all
def old_epochs_after_records(client: ScenarioClient, version: int) -> None:
    """A client that lost a response retries with the previous epoch."""
    client.open(version, p("plain", 0, 15), p("plain", 1))
    client.more(version, p("plain", 0, 21))
    client.fetch(version, p("plain", 0, 21), session_id=client.session_id, session_epoch=1)
    client.open(version, p("plain", 0, 15), p("plain", 1), session_id=client.session_id)
    client.more(version)


SITUATIONS = _situations.by_name
