"""Token buckets for client and per-address quotas, kept in step with the metadata image."""

import logging
from collections import OrderedDict
from collections.abc import Mapping
from typing import Final, NamedTuple

from barnabas.base.clock import Clock
from barnabas.config.settings import Settings
from barnabas.metadata.image import MetadataImage
from barnabas.metadata.security_records import QuotaEntity
from barnabas.net.log_throttle import LogThrottle
from barnabas.quotas.entities import (
    CLIENT_ID,
    CLIENT_KEYS,
    CONNECTION,
    FETCH,
    IP,
    MUTATION,
    PRODUCE,
    USER,
    candidates,
    canonical_address,
)
from barnabas.timing.token_bucket import Bucket

_log = logging.getLogger(__name__)

_CLIENTS_MAX: Final = 10_000
"""Clients choose their ids, so both the cache and the buckets are bounded."""
_BUCKETS_MAX: Final = len(CLIENT_KEYS) * _CLIENTS_MAX
"""Large enough that the bucket of a cached client is never dropped."""

_Buckets = OrderedDict[tuple[object, ...], Bucket]


class Window(NamedTuple):
    """A quota window's sample count and length, such as `quota.window.num` and `.size.seconds`."""

    samples: int = 11
    sample_s: int = 1

    @classmethod
    def of(cls, settings: Settings, prefix: str) -> Window:
        return cls(settings.integer(f"{prefix}.num"), settings.integer(f"{prefix}.size.seconds"))

    def bucket(self, rate: float, now_ms: int, *, full: bool = False) -> Bucket:
        """Return a token bucket for `rate` per second, with room for max(1, samples - 1) samples.

        It starts with one sample's credit, or at capacity if `full`.
        """
        window_s = max(1, self.samples - 1) * self.sample_s
        return Bucket(rate, window_s=window_s, initial_s=window_s if full else self.sample_s, now_ms=now_ms)


def applicable(image: MetadataImage, principal: str, client_id: str) -> dict[str, tuple[QuotaEntity, float]]:
    """Return quota key -> (the client's most specific entity that sets the key, its rate)."""
    found: dict[str, tuple[QuotaEntity, float]] = {}
    for entity in candidates(principal.partition(":")[2], client_id):
        for key, rate in image.security.quotas.get(entity, {}).items():
            found.setdefault(key, (entity, rate))
    return found


class ClientQuotas:
    """The token buckets of one broker's client quotas.

    A default quota gives each user, client id or address a bucket of its own.
    """

    def __init__(self, image: MetadataImage, clock: Clock, window: Window, mutation_window: Window) -> None:
        self.window = window
        # Kafka's mutation quota is a token bucket that includes the current sample (KIP-599).
        self._mutation_window = mutation_window._replace(samples=mutation_window.samples + 1)
        self._image = image
        self.clock = clock
        self._lines = LogThrottle(clock.monotonic_ms)
        self._revision: object = None
        self._clients: dict[tuple[str, int], dict[str, Bucket]] = {}
        self._buckets: _Buckets = OrderedDict()
        self._address_buckets: _Buckets = OrderedDict()
        self._address_rates: dict[str | None, float] = {}

    def of(self, principal: str, client_id: str) -> Mapping[str, Bucket]:
        """Return quota key -> token bucket, for the quotas that apply to a client."""
        self._follow_image()
        client = hash(client_id)  # an id can be 32 KiB long
        buckets = self._clients.get((principal, client))
        if buckets is None:
            if len(self._clients) >= _CLIENTS_MAX:
                self._clients.clear()
            names = {USER: principal, CLIENT_ID: client}
            buckets = self._clients[principal, client] = {
                key: self._bucket(self._buckets, key, rate, *[names[kind] for kind, _ in entity])
                for key, (entity, rate) in applicable(self._image, principal, client_id).items()
            }
        return buckets

    def fetch_bytes_max(self, bucket: Bucket) -> int:
        """Return the most bytes that one fetch may read under a quota (F4).

        That is the bucket's credit, but at least an equal share of one sample among the waiting fetches.
        """
        share = bucket.rate * self.window.sample_s / (bucket.reservations + 1)
        credit = bucket.credit(self.clock.monotonic_ms())
        return int(credit if credit > share else share) or 1

    def admits(self, address: str) -> bool:
        """Return whether an address is within its connection rate; if so, count the connection (KIP-612)."""
        self._follow_image()
        rate = self._address_rates.get(address, self._address_rates.get(None))
        if rate is None:
            return True
        bucket, now_ms = (
            self._bucket(self._address_buckets, CONNECTION, rate, address),
            self.clock.monotonic_ms(),
        )
        if bucket.wait_ms(now_ms, 1):
            self._lines.warning(
                _log, "Rejected connection from %s: over its connection_creation_rate", address
            )
            return False
        bucket.take(1, now_ms)
        return True

    def _bucket(self, buckets: _Buckets, key: str, rate: float, *owner: object) -> Bucket:
        now_ms = self.clock.monotonic_ms()
        window = self._mutation_window if key == MUTATION else self.window
        bucket = buckets.pop((key, *owner), None) or window.bucket(
            rate, now_ms, full=key not in (PRODUCE, FETCH)
        )
        bucket.rate = rate
        buckets[key, *owner] = bucket
        if len(buckets) > _BUCKETS_MAX:
            buckets.popitem(last=False)
        return bucket

    def _follow_image(self) -> None:
        records = self._image.security
        if records.quotas_revision is self._revision:
            return
        self._revision, self._clients, self._address_rates = records.quotas_revision, {}, {}
        for entity, values in records.quotas.items():
            if CONNECTION in values:
                name = dict(entity).get(IP)
                address = name and canonical_address(name)
                if name and not address:
                    _log.warning("the connection quota of %r is ignored: it is not an IP address", name)
                elif address == name or address not in self._address_rates:  # the usual spelling wins
                    self._address_rates[address] = values[CONNECTION]
