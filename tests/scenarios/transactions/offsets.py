"""Offsets of groups that are committed with transactions."""

from tests.scenarios.transactions.client import NEWEST, ScenarioClient
from tests.scenarios.transactions.writing import ALL, OLD, SITUATIONS, _in

__all__ = ["SITUATIONS"]


def _commit(client: ScenarioClient, *args: object, **fields: object) -> None:
    producer = args[0]
    if client.adds_partitions:
        client.add_offsets(producer)  # type: ignore[arg-type]
    client.commit(*args, **fields)  # type: ignore[arg-type]


@_in(*ALL)
def offsets_committed(client: ScenarioClient) -> None:
    one = client.producer()
    _commit(client, one, {0: 10, 1: 11})
    client.committed()
    client.committed(require_stable=True)
    client.end(one, commit=True)
    client.committed(require_stable=True, patient=True)


@_in(*ALL)
def offsets_aborted(client: ScenarioClient) -> None:
    one = client.producer()
    _commit(client, one, {0: 10})
    client.end(one, commit=True)
    client.committed(require_stable=True, patient=True)
    _commit(client, one, {0: 20, 1: 21})
    client.committed()
    client.committed(require_stable=True)
    client.end(one, commit=False)
    client.committed(require_stable=True, patient=True)


@_in(*ALL)
def offsets_with_records(client: ScenarioClient) -> None:
    one = client.producer()
    client.begin(one, 0)
    _commit(client, one, {0: 10})
    _commit(client, one, {0: 12, 2: 5})
    client.end(one, commit=True)
    client.committed(require_stable=True, patient=True)
    client.record_partitions()


@_in(*OLD)
def offsets_not_added(client: ScenarioClient) -> None:
    one = client.producer()
    client.commit(one, {0: 10})
    client.begin(one, 0)
    client.commit(one, {0: 10})
    client.end(one, commit=True)
    client.committed()


@_in(*ALL)
def offsets_of_two_transactions(client: ScenarioClient) -> None:
    one, two = client.producer("one"), client.producer("two")
    _commit(client, one, {0: 10})
    _commit(client, two, {0: 20, 1: 21})
    client.end(one, commit=True)
    client.committed(require_stable=False)
    client.committed(require_stable=True)
    client.end(two, commit=False)
    client.committed(require_stable=True, patient=True)


@_in(*ALL)
def offsets_of_what_does_not_exist(client: ScenarioClient) -> None:
    one = client.producer()
    _commit(client, one, {0: 10, 9: 3})
    _commit(client, one, {0: 10}, topic=f"{client.topic}-nowhere")
    client.end(one, commit=True)
    client.committed(require_stable=True, patient=True)


@_in(*ALL)
def offsets_of_no_group(client: ScenarioClient) -> None:
    one = client.producer()
    _commit(client, one, {0: 10}, group_id="")
    client.end(one, commit=False)


@_in(1, 2, NEWEST)
def offsets_by_who_is_no_member(client: ScenarioClient) -> None:
    one = client.producer()
    _commit(client, one, {0: 10}, member_id="somebody", generation_id_or_member_epoch=4)
    _commit(client, one, {0: 10}, member_id="somebody")
    _commit(client, one, {0: 11}, generation_id_or_member_epoch=4)
    client.end(one, commit=True)
    client.committed(require_stable=True, patient=True)


@_in(*ALL)
def offsets_by_who_is_fenced(client: ScenarioClient) -> None:
    old = client.producer()
    _commit(client, old, {0: 10})
    client.init(client.producer("else"))
    new = type(old)(old.transactional_id)
    client.init(new)
    _commit(client, old, {0: 11})
    client.committed(require_stable=True, patient=True)
    _commit(client, new, {0: 12})
    client.end(new, commit=True)
    client.committed(require_stable=True, patient=True)
