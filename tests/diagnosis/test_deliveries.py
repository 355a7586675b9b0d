"""The broker remembers which fetch delivered the record at a committed offset, while the client reads on."""

from types import SimpleNamespace

from barnabas.fetch import history as fetch_history
from barnabas.replica.fetch import FetchIsolation, FetchParams

PARAMS = FetchParams(500, 1, 1, FetchIsolation.HIGH_WATERMARK)
IMAGE = SimpleNamespace(
    topics_version=1, topics={"t": SimpleNamespace(name="t", topic_id=b"id")}, topics_by_id={b"id"}
)


def respond(history: fetch_history.FetchHistory, received_us: int, *offsets: tuple[int, int]) -> None:
    """Note a response that has a fetch offset and a high watermark for each partition, from 0."""
    connection = SimpleNamespace(id="c", peer_host="10.0.0.1", context=None, is_open=True)
    context = SimpleNamespace(connection=connection, client_id="app", received_us=received_us, api_version=12)
    partitions = [SimpleNamespace(topic="t", partition=number) for number in range(len(offsets))]
    packed = b"".join(fetch_history.OFFSETS.pack(*pair) for pair in offsets)
    history.note(context, PARAMS, partitions, packed, None, 1)


def trace(history: fetch_history.FetchHistory, *committed: int) -> list[int | None]:
    """Return the response that carried each partition's committed offset."""
    list(history.sample(IMAGE, None))
    list(history.trace({("t", number): {offset} for number, offset in enumerate(committed)}))
    return [history.traced.get(("c", "t", number), {}).get(offset) for number, offset in enumerate(committed)]


def read_on(history: fetch_history.FetchHistory, offsets: range) -> None:
    for offset in offsets:
        respond(history, 100 + offset, *[(offset, offset + 1)] * 3)


def test_a_delivery_is_found_after_many_others_and_kept_until_the_commit_moves() -> None:
    history = fetch_history.FetchHistory()
    respond(history, 1, (20, -1), (20, 21), (20, -1))
    respond(history, 2, (20, 21), (21, -1), (20, 21))
    read_on(history, range(21, 200))
    assert trace(history, 20, 20, 20) == [2, 1, 2]
    read_on(history, range(200, 5000))
    assert trace(history, 20, 20, 20) == [2, 1, 2]
    assert trace(history, 21, 4000, 20) == [None, 4100, 2]
    assert trace(history, 20, 20, 20) == [None, None, 2]


def test_a_response_that_ended_before_the_high_watermark_did_not_deliver_the_later_records() -> None:
    history = fetch_history.FetchHistory()
    respond(history, 1, (0, 50), (0, 50))
    respond(history, 2, (15, 50), (30, 50))
    assert trace(history, 20, 20) == [2, 1]


def test_a_connection_with_many_partitions_is_not_traced() -> None:
    history = fetch_history.FetchHistory()
    respond(history, 1, *[(20, 21)] * 33)
    assert trace(history, 20) == [None]
