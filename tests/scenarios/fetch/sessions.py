"""Fetch sessions: opened, continued, closed, and requested with wrong ids or epochs."""

from tests.scenarios.fetch.client import ScenarioClient, p
from tests.scenarios.fetch.reading import COMMITTED, IDS_FROM, INT32_MAX
from tests.scenarios.fetch.session_versions import SessionScenarios

_situations = SessionScenarios()


# Opening, continuing, closing --------------------------------------------------------------------


@_situations.in_all
def nothing_new(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 21))
    for _ in range(3):
        client.more(version)


@_situations.in_all
def the_same_records_again(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15))
    client.more(version)
    client.more(version)


@_situations.in_all
def reading_on(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 0, 1))
    for offset in (1, 3, 6, 10, 15, 21):
        client.more(version, p("plain", 0, offset, 1))
    client.more(version)


@_situations.in_all
def only_what_is_new_is_answered(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 21), p("plain", 1, 3), p("second", 0, 3), p("third", 0, 0))
    client.more(version, p("third", 0, 5))
    client.more(version)
    client.more(version, p("second", 0, 0))


@_situations.in_all
def opened_without_partitions(client: ScenarioClient, version: int) -> None:
    client.open(version)
    client.fetch(version, session_id=0, session_epoch=1)
    client.fetch(version, p("plain", 0), session_id=0, session_epoch=1)


@_situations.in_all
def opened_with_errors_only(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 9), p("nowhere", 0), p("plain", 0, 99))
    client.more(version)
    client.more(version)


@_situations.in_all
def opened_with_a_partition_twice(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 3), p("plain", 1, 3), p("plain", 0, 10))
    client.more(version)
    client.more(version, p("plain", 0, 21), p("plain", 1, 0), p("plain", 1, 1))


@_situations.in_all
def opened_with_forgotten_partitions(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0), p("plain", 1), forget=[("plain", [0])])
    client.more(version)


@_situations.in_all
def opened_by_a_follower(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0), p("second", 0), replica=5)
    client.more(version, replica=5)
    client.more(version)


@_situations.in_all
def errors_told_to_a_follower(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 9), p("nowhere", 0), p("plain", 0), p("second", 7), replica=5)
    client.more(version, p("nowhere", 1), replica=5)
    client.more(version, replica=5)


@_situations.in_all
def opened_by_the_debugging_client(client: ScenarioClient, version: int) -> None:
    client.open(version, p("open", 0, 5), replica=-2)
    client.more(version, replica=-2, isolation_level=COMMITTED)
    client.more(version, isolation_level=COMMITTED)


@_situations.in_all
def without_a_session(client: ScenarioClient, version: int) -> None:
    client.fetch(version, p("plain", 0), session_id=0, session_epoch=-1)
    client.fetch(version, session_id=0, session_epoch=-1)


@_situations.in_all
def a_full_fetch_beside_a_session(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15))
    client.fetch(version, p("plain", 1, 0))
    client.more(version)


@_situations.in_all
def closed(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15))
    client.close_session(version)
    client.more(version)
    client.close_session(version)


@_situations.in_all
def closed_with_a_last_fetch(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15))
    client.close_session(version, p("plain", 1, 0), p("plain", 9))
    client.more(version)


@_situations.in_all
def closed_at_once_after_an_error(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 9))
    client.fetch(version, session_id=client.session_id, session_epoch=7)
    client.close_session(version)
    client.fetch(version, session_id=client.session_id, session_epoch=1)


@_situations.in_all
def replaced(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15))
    first = client.session_id
    client.open(version, p("plain", 1, 0), session_id=first)
    client.more(version)
    client.fetch(version, session_id=first, session_epoch=1)


@_situations.in_all
def replaced_by_nothing(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15))
    first = client.session_id
    client.open(version, session_id=first)
    client.fetch(version, session_id=first, session_epoch=1)


@_situations.in_all
def opened_with_an_unknown_id(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15), session_id=77)
    client.more(version)


@_situations.in_all
def two_at_once(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15))
    first = client.session_id
    client.open(version, p("plain", 1, 0))
    client.more(version)
    client.fetch(version, session_id=first, session_epoch=1)
    client.close_session(version)
    client.fetch(version, session_id=first, session_epoch=2)


@_situations.in_all
def continued_on_a_new_connection(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15))
    client.close()
    client.more(version)
    client.close()
    client.more(version, p("plain", 0, 21))


# Ids and epochs that are wrong -------------------------------------------------------------------


@_situations.in_all
def unknown_ids(client: ScenarioClient, version: int) -> None:
    for session_id in (77, -1, INT32_MAX, -(2**31)):
        for epoch in (1, 0, -1, -2, INT32_MAX):
            client.fetch(version, p("plain", 0, 15), session_id=session_id, session_epoch=epoch)


@_situations.in_all
def epochs_without_an_id(client: ScenarioClient, version: int) -> None:
    for epoch in (1, 2, INT32_MAX, -2, -(2**31)):
        client.fetch(version, p("plain", 0, 15), session_id=0, session_epoch=epoch)


@_situations.in_all
def an_epoch_again(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15))
    client.more(version)
    client.fetch(version, session_id=client.session_id, session_epoch=1)
    client.more(version)


@_situations.in_all
def an_epoch_skipped(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15))
    client.fetch(version, p("plain", 1), session_id=client.session_id, session_epoch=2)
    client.more(version)


@_situations.in_all
def odd_epochs(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15))
    for epoch in (INT32_MAX, -2, -(2**31)):
        client.fetch(version, session_id=client.session_id, session_epoch=epoch)
    client.more(version)


@_situations.in_all
def a_wrong_epoch_waits_for_nothing(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 21))
    client.fetch(version, session_id=client.session_id, session_epoch=5, max_wait_ms=2000, timed=True)
    client.fetch(version, session_id=77, session_epoch=5, max_wait_ms=2000, timed=True)


@_situations.in_versions(7, 12)
def names_continued_with_ids(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15), p("second", 0))
    client.more(IDS_FROM)
    client.more(IDS_FROM, p("plain", 1, 0))
    client.more(version)


@_situations.in_versions(13, 18)
def ids_continued_with_names(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15), p("second", 0))
    client.more(12)
    client.more(12, p("plain", 1, 0))
    client.more(version)


@_situations.in_versions(7, 12)
def names_and_ids_after_a_wrong_epoch(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15))
    client.fetch(IDS_FROM, p("plain", 1), session_id=client.session_id, session_epoch=9)
    client.more(IDS_FROM, forget=[("plain", [0])])
    client.fetch(version, session_id=client.session_id, session_epoch=1)
    client.fetch(version, session_id=client.session_id, session_epoch=2)


@_situations.in_all
def other_versions_of_the_same_kind(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15))
    for other in range(13, 19) if version >= IDS_FROM else range(7, 13):
        client.more(other)


@_situations.in_versions(7)
def continued_below_version_7(client: ScenarioClient, version: int) -> None:
    client.open(version, p("plain", 0, 15))
    client.fetch(6, p("plain", 1))
    client.more(version)


SITUATIONS = _situations.by_name
