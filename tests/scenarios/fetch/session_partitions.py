"""Partitions of a fetch session: added, changed, forgotten; which are returned, and in which order."""

from tests.scenarios.fetch.client import ScenarioClient, all_of, p
from tests.scenarios.fetch.logs import NOW_EPOCH
from tests.scenarios.fetch.reading import COMMITTED
from tests.scenarios.fetch.session_versions import SessionScenarios

_situations = SessionScenarios()


# Partitions added, changed, forgotten ------------------------------------------------------------


@_situations.in_all
def a_partition_added(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 21))
    client.more(version, p("plain", 1, 0))
    client.more(version)


@_situations.in_all
def a_partition_added_at_its_end(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 21))
    client.more(version, p("plain", 1, 6))
    client.more(version)


@_situations.in_all
def topics_added_in_between(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 10), p("plain", 1, 3))
    client.more(version, p("second", 1), p("third", 0))
    client.more(version, p("plain", 2))
    client.more(version)


@_situations.in_all
def a_partition_added_twice(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 21))
    client.more(version, p("plain", 1, 0), p("plain", 1, 3))
    client.more(version)


@_situations.in_all
def an_unknown_partition_added(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15))
    client.more(version, p("plain", 9))
    client.more(version)
    client.more(version, p("nowhere", 3))
    client.more(version)


@_situations.in_all
def limits_changed(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 0, 1), p("plain", 1, 0, 1))
    client.more(version, p("plain", 0, 0, 200))
    client.more(version, p("plain", 0, 0, 0), max_bytes=0)
    client.more(version, max_bytes=1)
    client.more(version)


@_situations.in_all
def a_partition_forgotten(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15), p("plain", 1), p("second", 0))
    client.more(version, forget=[("plain", [0])])
    client.more(version)
    client.more(version, p("plain", 0, 20))


@_situations.in_all
def all_partitions_forgotten(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15), p("second", 0))
    client.more(version, forget=[("plain", [0]), ("second", [0])])
    client.more(version)
    client.close_session(version)


@_situations.in_all
def all_forgotten_and_another_added(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15))
    client.more(version, p("second", 0), forget=[("plain", [0])])
    client.more(version)


@_situations.in_all
def the_same_added_and_forgotten(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15))
    client.more(version, p("plain", 1), forget=[("plain", [1])])
    client.more(version, p("plain", 0, 20), forget=[("plain", [0])])
    client.more(version)


@_situations.in_all
def unknown_partitions_forgotten(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15))
    client.more(version, forget=[("plain", [7, 1]), ("nowhere", [0]), ("second", [])])
    client.more(version)


@_situations.in_all
def a_partition_forgotten_twice(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15), p("plain", 1))
    client.more(version, forget=[("plain", [0, 0])])
    client.more(version, forget=[("plain", [0]), ("plain", [1])])
    client.more(version)


@_situations.in_all
def an_error_forgotten(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 9), p("nowhere", 0), p("plain", 1, 6))
    client.more(version, forget=[("nowhere", [0])])
    client.more(version, forget=[("plain", [9])])
    client.more(version)


@_situations.in_all
def forgotten_and_added_again(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15), p("plain", 1), p("plain", 2))
    client.more(version, forget=[("plain", [0])])
    client.more(version, p("plain", 0, 15))
    client.more(version)


@_situations.in_all
def forgotten_with_a_wrong_epoch(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15), p("plain", 1))
    client.fetch(version, session_id=client.session_id, session_epoch=8, forget=[("plain", [0])])
    client.more(version)


# Which partitions are returned, in which order ---------------------------------------------------


@_situations.in_all
def every_partition_gets_its_turn(client: ScenarioClient, version: int) -> None:
    client.open(version, *all_of("wide", range(8)), max_bytes=1)
    for _ in range(10):
        client.more(version, max_bytes=1)


@_situations.in_all
def every_two_partitions_get_their_turn(client: ScenarioClient, version: int) -> None:
    client.open(version, *all_of("wide", range(8)), max_bytes=600)
    for _ in range(6):
        client.more(version, max_bytes=600)


@_situations.in_all
def turns_while_reading_on(client: ScenarioClient, version: int) -> None:
    client.open(version, *all_of("wide", range(4)), p("plain", 0), max_bytes=1)
    client.more(version, p("wide", 0, 2), max_bytes=1)
    client.more(version, p("wide", 1, 2), max_bytes=1)
    client.more(version, p("wide", 5, 0), max_bytes=1)
    for _ in range(5):
        client.more(version, max_bytes=1)


@_situations.in_all
def turns_among_topics(client: ScenarioClient, version: int) -> None:
    client.open(version, p("wide", 0), p("plain", 0), p("wide", 1), p("second", 0), p("wide", 2), max_bytes=1)
    for _ in range(6):
        client.more(version, max_bytes=1)
    client.more(version)


@_situations.in_all
def turns_with_an_error_and_an_end(client: ScenarioClient, version: int) -> None:
    client.open(version, p("wide", 0), p("wide", 99), p("wide", 1), p("wide", 2, 2), max_bytes=1)
    for _ in range(4):
        client.more(version, max_bytes=1)


@_situations.in_all
def turns_after_a_partition_was_forgotten(client: ScenarioClient, version: int) -> None:
    client.open(version, *all_of("wide", range(5)), max_bytes=1)
    client.more(version, max_bytes=1)
    client.more(version, max_bytes=1, forget=[("wide", [2])])
    for _ in range(4):
        client.more(version, max_bytes=1)


@_situations.in_all
def a_big_batch_in_its_turn(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 1), p("big", 0), max_bytes=500)
    for _ in range(3):
        client.more(version, max_bytes=500)


@_situations.in_all
def an_offset_out_of_range_until_mended(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 99), p("plain", 1, 6))
    client.more(version)
    client.more(version)
    client.more(version, p("plain", 0, 21))
    client.more(version)


@_situations.in_all
def an_error_cleared_by_records(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, -1), p("plain", 1, 6))
    client.more(version, p("plain", 0, 15))
    client.more(version, p("plain", 0, 21))


@_situations.in_versions(12, 13, 18)
def leader_epochs_until_mended(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 21, epoch=1), p("plain", 1, 6, epoch=9), p("second", 0, 3))
    client.more(version)
    client.more(version, p("plain", 0, 21, epoch=NOW_EPOCH), p("plain", 1, 6))
    client.more(version)
    client.more(version, p("plain", 0, 21, epoch=NOW_EPOCH + 1))


@_situations.in_versions(12, 13, 18)
def diverging_until_mended(client: ScenarioClient, version: int) -> None:
    client.open(version, p("epochs", 0, 16, last=3), p("plain", 0, 21))
    client.more(version)
    client.more(version, p("epochs", 0, 12, last=2))
    client.more(version, p("epochs", 0, 16, last=4))
    client.more(version)


@_situations.in_all
def isolation_changes_from_fetch_to_fetch(client: ScenarioClient, version: int) -> None:
    client.open(version, p("open", 0, 2), p("open", 1), p("txn", 0), isolation_level=COMMITTED)
    client.more(version, isolation_level=COMMITTED)
    client.more(version)
    client.more(version, isolation_level=COMMITTED)
    client.more(version, isolation_level=2)
    client.more(version, isolation_level=COMMITTED)


@_situations.in_all
def a_wrong_isolation_opens(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0), isolation_level=9)
    client.fetch(version, p("plain", 0), session_id=0, session_epoch=-1)


@_situations.in_all
def negative_limits(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15), p("plain", 1), max_bytes=-1)
    client.more(version)


@_situations.in_all
def zstd_in_a_session(client: ScenarioClient, version: int) -> None:
    client.open(version, p("zstd", 0), p("plain", 0, 21))
    client.more(version)
    client.more(version, p("zstd", 0, 20))


SITUATIONS = _situations.by_name
