"""The rules of the limit for slow links, on seeded links and timeouts."""

from itertools import count
from random import Random

import pytest

from barnabas.fetch import link_limits
from barnabas.fetch.link_limits import KEEP_MS, RETURN_MS, LinkLimits
from barnabas.net.transfer import Transfer, transfer_of

FULL = 50_000_000
CONNECTION_IDS = map(str, count())


def abandoned(**fields):
    usual = {
        "client_id": "c",
        "size_bytes": FULL,
        "delivered_bytes": 4_000_000,
        "began_ms": 0,
        "age_ms": 30_000,
        "moving_ms": 30_000,
        "tcp": None,
    }
    return Transfer(**usual | fields)


class Client:
    """Fetches an endless backlog. `buffered` bytes look delivered, as behind a proxy."""

    def __init__(self, limits, bytes_per_ms, timeout_ms=30_000, buffered=0):
        self.limits, self.bytes_per_ms, self.timeout_ms, self.buffered = (
            limits,
            bytes_per_ms,
            timeout_ms,
            buffered,
        )
        self.connection, self.last, self.now_ms = next(CONNECTION_IDS), None, 0

    def fetch(self, host="h", client_id="c"):
        """Return the bytes received, or 0 after a timeout."""
        size = (
            self.limits.limit_of(
                self.connection, host, client_id, last=self.last, max_bytes=FULL, now_ms=self.now_ms
            )
            or FULL
        )
        self.last = self.now_ms, 0, size, client_id
        self.now_ms += min(size // self.bytes_per_ms + 1, self.timeout_ms)
        carried = self.bytes_per_ms * self.timeout_ms
        if size <= carried:
            return size
        if lost := transfer_of(
            self.last, None, bytes_sent=carried + self.buffered, sent_ms=self.now_ms, now_ms=self.now_ms
        ):
            self.limits.gave_up(host, lost)
        self.limits.connection_gone(self.connection)
        self.connection, self.last = next(CONNECTION_IDS), None
        return 0


@pytest.mark.parametrize("seed", range(20))
def test_f47_one_timeout_is_enough_on_a_varying_link_beside_a_fast_namesake(seed):
    chance, limits = Random(seed), LinkLimits()
    rate, timeout_ms = chance.randrange(20, 600), chance.choice([5000, 15_000, 30_000, 60_000])
    slow = Client(limits, rate, timeout_ms, chance.randrange(rate * timeout_ms))
    slow.buffered = min(slow.buffered, (FULL - rate * timeout_ms) // 2)
    assert slow.fetch() == 0
    while slow.now_ms < 1.1 * KEEP_MS:
        slow.bytes_per_ms = round(rate * chance.uniform(0.6, 1.8))
        assert slow.fetch() >= rate * min(timeout_ms // 8, 4000)
        if chance.random() < 0.02:
            fast = Client(limits, 1_000_000)
            fast.now_ms = slow.now_ms
            assert [fast.fetch() for _ in range(7)][-1] == FULL
    slow.bytes_per_ms = 1_000_000
    assert [slow.fetch() for _ in range(8)][-1] == FULL
    assert limits.applied == 1


def test_f47_other_clients_and_connections_that_got_records_are_not_limited():
    limits = LinkLimits()
    earlier = Client(limits, 100_000)
    earlier.fetch()
    limits.gave_up("h", abandoned())
    assert (
        earlier.fetch()
        == Client(limits, 100_000).fetch(host="other")
        == Client(limits, 100_000).fetch(client_id="other")
        == FULL
    )
    assert Client(limits, 100_000).fetch() == 500_000


@pytest.mark.parametrize(
    ("is_enabled", "fields", "returns_ms"),
    [(False, {}, 30_000), (True, {"moving_ms": 200}, 30_000), (True, {}, 30_000 + RETURN_MS)],
    ids=["turned off", "it did not read", "it had closed for good"],
)
def test_f47_no_limit_without_evidence(is_enabled, fields, returns_ms):
    limits = LinkLimits(is_enabled=is_enabled)
    limits.gave_up("h", abandoned(**fields))
    assert limits.limit_of("1", "h", "c", last=None, max_bytes=FULL, now_ms=returns_ms) is None
    assert (limits.applied, len(limits.clients)) == (0, 0)


def test_f47_the_limit_of_a_consumer_that_has_caught_up_expires():
    limits, last = LinkLimits(), None
    limits.gave_up("h", abandoned())
    for now_ms in range(30_000, KEEP_MS + 100_000, 10_000):
        limit = limits.limit_of("1", "h", "c", last=last, max_bytes=FULL, now_ms=now_ms)
        assert limit == (500_000 if now_ms < KEEP_MS + 30_000 else None)
        last = now_ms, 0, 100_000, "c"
    assert not limits.clients


def test_f47_the_table_is_bounded(monkeypatch):
    monkeypatch.setattr(link_limits, "CLIENTS_MAX", 3)
    limits = LinkLimits()
    for host in "abcde":
        limits.gave_up(host, abandoned())
    assert [host for host, _ in limits.clients] == ["c", "d", "e"]
