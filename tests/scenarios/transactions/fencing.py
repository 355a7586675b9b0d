"""Producers that are initialised again, and the earlier instances that they fence."""

from typing import Any

from tests.scenarios.transactions.client import NEWEST, Producer, ScenarioClient
from tests.scenarios.transactions.writing import ALL, OLD, SITUATIONS, _in

__all__ = ["SITUATIONS"]


def _as(producer: Producer, **fields: Any) -> Producer:
    other = Producer(producer.transactional_id)
    other.id, other.epoch = producer.id, producer.epoch
    other.sequences = dict(producer.sequences)
    for name, value in fields.items():
        setattr(other, name, value)
    return other


@_in(*ALL)
def each_init_raises_the_epoch(client: ScenarioClient) -> None:
    one = client.producer()
    for _ in range(3):
        client.init(one)
    client.begin(one, 0)
    client.end(one, commit=True)
    client.record_partitions()


@_in(*ALL)
def the_older_one_is_fenced(client: ScenarioClient) -> None:
    old = client.producer()
    new = client.producer()
    client.add(old, 0)
    client.write(old, 0)
    client.add_offsets(old)
    client.commit(old, {0: 1})
    client.end(old, commit=True)
    client.begin(new, 0)
    client.end(new, commit=True)
    client.record_partitions()


@_in(*ALL)
def fenced_in_a_transaction(client: ScenarioClient) -> None:
    old = client.producer()
    client.begin(old, 0)
    new = _as(old)
    client.init(new, patient=False)
    client.until_ended(old)
    client.init(new)
    client.write(old, 0)
    client.add(old, 1)
    client.end(old, commit=True)
    client.end(old, commit=False)
    client.begin(new, 0)
    client.end(new, commit=True)
    client.record_partitions()


@_in(*ALL)
def an_epoch_of_the_future(client: ScenarioClient) -> None:
    one = client.producer()
    ahead = _as(one, epoch=one.epoch + 5)
    client.add(ahead, 0)
    client.write(ahead, 0)
    client.add_offsets(ahead)
    client.end(ahead, commit=True)
    client.begin(one, 0)
    client.write(ahead, 0)
    client.end(one, commit=True)
    client.record_partitions()


@_in(*ALL)
def another_producer_id(client: ScenarioClient) -> None:
    one = client.producer()
    stranger = _as(one, id=987_654_321)
    client.add(stranger, 0)
    client.write(stranger, 0)
    client.add_offsets(stranger)
    client.commit(stranger, {0: 1})
    client.end(stranger, commit=True)
    client.record_partitions()


@_in(*ALL)
def an_id_that_nobody_initialised(client: ScenarioClient) -> None:
    nobody = Producer(f"{client.topic}-nobody")
    nobody.id, nobody.epoch = 5_000_000, 0
    client.add(nobody, 0)
    client.write(nobody, 0)
    client.add_offsets(nobody)
    client.commit(nobody, {0: 1})
    client.end(nobody, commit=True)
    client.end(nobody, commit=False)
    client.record_partitions()


@_in(*ALL)
def an_empty_transactional_id(client: ScenarioClient) -> None:
    empty = Producer("")
    empty.id, empty.epoch = 5_000_000, 0
    client.init(empty)
    client.add(empty, 0)
    client.add_offsets(empty)
    client.end(empty, commit=True)


@_in(*ALL)
def timeouts_that_are_not_allowed(client: ScenarioClient) -> None:
    one = Producer(f"{client.topic}-one")
    for timeout_ms in (0, -1, 900_001, 900_000, 1):
        client.init(one, transaction_timeout_ms=timeout_ms)


@_in(1, 2, NEWEST)
def going_on_after_an_error(client: ScenarioClient) -> None:
    one = client.producer()
    client.begin(one, 0)
    client.end(one, commit=True)
    known = {"producer_id": one.id, "producer_epoch": one.epoch}
    client.init(one, **known)
    client.init(_as(one), **known)
    client.init(_as(one), producer_id=one.id, producer_epoch=max(0, one.epoch - 2))
    client.init(_as(one), producer_id=one.id, producer_epoch=one.epoch + 3)
    client.init(_as(one), producer_id=one.id + 100_000, producer_epoch=0)
    client.init(_as(one), producer_id=one.id, producer_epoch=-1)
    client.init(_as(one), producer_id=-1, producer_epoch=3)


@_in(1, 2, NEWEST)
def going_on_in_a_transaction(client: ScenarioClient) -> None:
    one = client.producer()
    client.begin(one, 0)
    again = _as(one)
    client.init(again, producer_id=one.id, producer_epoch=one.epoch, patient=False)
    client.until_ended(one)
    client.init(again, producer_id=one.id, producer_epoch=one.epoch)
    client.record_partitions()


@_in(1, 2, NEWEST)
def going_on_with_an_id_that_nobody_has(client: ScenarioClient) -> None:
    nobody = Producer(f"{client.topic}-nobody")
    client.init(nobody, producer_id=5_000_000, producer_epoch=3)


@_in(*OLD)
def markers_of_older_epochs(client: ScenarioClient) -> None:
    old = client.producer()
    client.begin(old, 0)
    client.end(old, commit=True)
    new = client.producer()
    client.write(old, 0)
    client.begin(new, 0, 1)
    client.write(old, 1, sequence=0)
    client.end(new, commit=False)
    client.record_partitions()
