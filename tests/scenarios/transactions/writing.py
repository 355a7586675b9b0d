"""Transactions over partitions: begun, ended, side by side, with sequences right and wrong."""

from collections.abc import Callable

from tests.scenarios.transactions.client import NEWEST, Producer, ScenarioClient

ALL = tuple(range(NEWEST + 1))
OLD = tuple(range(NEWEST))
NEW = (NEWEST,)

SITUATIONS: dict[str, tuple[Callable[[ScenarioClient], None], tuple[int, ...]]] = {}


def _in(*ages: int) -> Callable[[Callable[[ScenarioClient], None]], Callable[[ScenarioClient], None]]:
    def add(play: Callable[[ScenarioClient], None]) -> Callable[[ScenarioClient], None]:
        name = play.__name__.replace("_", "-")
        assert name not in SITUATIONS, name
        SITUATIONS[name] = play, ages
        return play

    return add


@_in(*ALL)
def committed(client: ScenarioClient) -> None:
    one = client.producer()
    client.begin(one, 0, 1)
    client.record_partitions()
    client.end(one, commit=True)
    client.record_partitions()


@_in(*ALL)
def aborted(client: ScenarioClient) -> None:
    one = client.producer()
    client.begin(one, 0)
    client.end(one, commit=False)
    client.record_partitions()


@_in(*ALL)
def several_in_turn(client: ScenarioClient) -> None:
    one = client.producer()
    for commit in (True, False, False, True):
        client.begin(one, 0)
        client.write(one, 0, count=3)
        client.end(one, commit=commit)
    client.record_partitions()


@_in(*ALL)
def two_side_by_side(client: ScenarioClient) -> None:
    one, two = client.producer("one"), client.producer("two")
    client.begin(one, 0)
    client.begin(two, 0)
    client.write(one, 0)
    client.end(two, commit=False)
    client.record_partitions()
    client.end(one, commit=True)
    client.record_partitions()


@_in(*ALL)
def the_later_one_ends_first(client: ScenarioClient) -> None:
    one, two = client.producer("one"), client.producer("two")
    client.begin(one, 0)
    client.begin(two, 0)
    client.end(two, commit=True)
    client.record_partitions()
    client.end(one, commit=False)
    client.record_partitions()


@_in(*ALL)
def ended_without_anything_in_it(client: ScenarioClient) -> None:
    one = client.producer()
    client.end(one, commit=True)
    client.end(one, commit=False)
    client.begin(one, 0)
    client.end(one, commit=True)
    client.record_partitions()


@_in(*ALL)
def ended_twice(client: ScenarioClient) -> None:
    for first in (True, False):
        one = client.producer(f"first-{first}")
        client.begin(one, 0)
        before = one.id, one.epoch
        client.end(one, commit=first)
        client.end(one, commit=first)
        client.end(one, commit=not first)
        one.id, one.epoch = before
        client.end(one, commit=first)
        client.end(one, commit=not first)
    client.record_partitions()


@_in(*OLD)
def not_added(client: ScenarioClient) -> None:
    one = client.producer()
    client.write(one, 0)
    client.add(one, 0)
    client.write(one, 0, 1, sequence=0)
    client.end(one, commit=True)
    client.record_partitions()


@_in(*OLD)
def added_and_not_written(client: ScenarioClient) -> None:
    one = client.producer()
    client.add(one, 0, 1)
    client.add(one, 0, 1)
    client.end(one, commit=True)
    client.record_partitions()


@_in(*OLD)
def written_after_the_end(client: ScenarioClient) -> None:
    one = client.producer()
    client.begin(one, 0)
    client.end(one, commit=True)
    client.write(one, 0)
    client.add(one, 1)
    client.write(one, 0)
    client.write(one, 1)
    client.end(one, commit=False)
    client.record_partitions()


@_in(*NEW)
def written_late_with_the_epoch_of_before(client: ScenarioClient) -> None:
    one = client.producer()
    client.begin(one, 0)
    before = one.epoch
    client.end(one, commit=True)
    now, one.epoch = one.epoch, before
    client.write(one, 0, sequence=1)
    client.write(one, 1, sequence=0)
    one.epoch = now
    client.write(one, 0, sequence=0)
    client.end(one, commit=True)
    client.record_partitions()


@_in(*ALL)
def added_of_what_does_not_exist(client: ScenarioClient) -> None:
    one = client.producer()
    client.add(one, 0, 7)
    client.add(one, 0, topic=f"{client.topic}-nowhere")
    client.add(one, 0, topic="__consumer_offsets")
    client.end(one, commit=False)


@_in(*ALL)
def written_where_nothing_is(client: ScenarioClient) -> None:
    one = client.producer()
    client.begin(one, 0)
    client.write(one, 7)
    client.write(one, 0, topic=f"{client.topic}-nowhere", sequence=0)
    client.end(one, commit=True)
    client.record_partitions()


@_in(*ALL)
def without_a_transactional_id(client: ScenarioClient) -> None:
    one = client.producer()
    client.write(one, 0, transactional_id=None)
    client.begin(one, 0)
    client.end(one, commit=True)
    client.record_partitions()


@_in(*ALL)
def under_another_transactional_id(client: ScenarioClient) -> None:
    one, two = client.producer("one"), client.producer("two")
    client.begin(two, 1)
    client.write(one, 0, transactional_id=two.transactional_id)
    client.write(one, 0, transactional_id=f"{client.topic}-unknown")
    client.end(two, commit=True)
    client.record_partitions()


@_in(*ALL)
def records_without_the_bit_in_a_transaction(client: ScenarioClient) -> None:
    one = client.producer()
    client.begin(one, 0)
    client.write(one, 0, is_transactional=False)
    client.write(one, 0, sequence=1)
    client.end(one, commit=True)
    client.write(one, 0, sequence=0 if client.age == NEWEST else 2, is_transactional=False)
    client.record_partitions()


@_in(*ALL)
def sequences_with_gaps(client: ScenarioClient) -> None:
    one = client.producer()
    client.begin(one, 0)
    client.write(one, 0, sequence=5)
    client.write(one, 0, sequence=0)
    client.write(one, 0, sequence=1, count=2)
    client.write(one, 0, sequence=1, count=2)
    client.write(one, 0, sequence=2)
    client.write(one, 0, sequence=3)
    client.end(one, commit=True)
    client.record_partitions()


@_in(*ALL)
def a_first_sequence_above_0(client: ScenarioClient) -> None:
    one = client.producer()
    if client.adds_partitions:
        client.add(one, 0)
    client.write(one, 0, sequence=4)
    client.write(one, 0, sequence=5)
    client.end(one, commit=True)
    client.record_partitions()


@_in(*ALL)
def sequences_that_wrap(client: ScenarioClient) -> None:
    one = client.producer()
    if client.adds_partitions:
        client.add(one, 0)
    client.write(one, 0, sequence=2**31 - 2, count=2)
    client.write(one, 0, sequence=0, count=2)
    client.write(one, 0, sequence=1)
    client.write(one, 0, sequence=2)
    client.end(one, commit=True)
    client.record_partitions()


@_in(*ALL)
def duplicates_of_the_transaction_before(client: ScenarioClient) -> None:
    one = client.producer()
    client.begin(one, 0)
    client.end(one, commit=True)
    client.write(one, 0, sequence=0)
    client.end(one, commit=False)
    client.record_partitions()


@_in(*ALL)
def the_sixth_batch_back(client: ScenarioClient) -> None:
    one = client.producer()
    client.begin(one, 0)
    for _ in range(6):
        client.write(one, 0)
    client.write(one, 0, sequence=0)
    client.write(one, 0, sequence=2)
    client.end(one, commit=True)
    client.record_partitions()


@_in(*ALL)
def acks_that_are_none(client: ScenarioClient) -> None:
    one = client.producer()
    client.write(one, 0, acks=0, sequence=0, producer_epoch=-1)
    client.begin(one, 0)
    client.end(one, commit=True)
    client.record_partitions()


@_in(*ALL)
def two_producers_in_one_request(client: ScenarioClient) -> None:
    one, two = client.producer("one"), client.producer("two")
    client.begin(one, 0)
    stranger = Producer(one.transactional_id)
    stranger.id, stranger.epoch = two.id, two.epoch
    client.write(stranger, 0)
    client.end(one, commit=True)
    client.record_partitions()
