"""Queries the broker's statistics and renders them for Prometheus.

The broker's counters are cumulative. Quantiles cover the last five minutes, so they are computed from the
difference to earlier scrapes.
"""

import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any

from prometheus_client import CollectorRegistry
from prometheus_client.exposition import choose_encoder
from prometheus_client.metrics_core import Metric
from prometheus_client.process_collector import ProcessCollector
from prometheus_client.registry import Collector

from barnabas.net.local_client import ask
from barnabas.operations.diagnosis.statuses import GroupStatuses
from barnabas.operations.web.metrics.broker import families
from barnabas.operations.web.recent import RecentTimes, flushes_as_requests

RESPONSE_TIMEOUT_S = 5.0
"""A broker that has not responded by then is reported as down."""


class Scraper:
    """Scrapes one broker. Thread-safe: scrapes run one at a time.

    Args:
        status_wait_s: how long a scrape may wait for a new check of the groups.
        statuses: those that the console uses too.
    """

    def __init__(
        self,
        broker_socket: str,
        broker_pid: int,
        status_wait_s: float = 2.0,
        statuses: GroupStatuses | None = None,
    ) -> None:
        self._status_wait_s = status_wait_s
        self._statuses = statuses or GroupStatuses(broker_socket)
        self._has_groups = False
        self._broker_socket = broker_socket
        self._lock = threading.RLock()
        self._recent = RecentTimes()
        self._recent_flushes = RecentTimes()
        self._process = ProcessCollector(pid=lambda: broker_pid, registry=None)

    def metrics(self, accept: str) -> tuple[str, bytes]:
        """Return the content type and text of all metrics, as Prometheus text or OpenMetrics per `accept`.

        Raises:
            NoBrokerError, CommandError: the broker returned no statistics.
        """
        encoder, content_type = choose_encoder(accept)
        with self._lock:
            registry = CollectorRegistry(auto_describe=False)
            registry.register(_FixedCollector(self.collect()))
            with self._before_checks():
                body = encoder(registry)
            if self._has_groups:
                self._statuses.start_check()  # only now, so that a long one does not slow this scrape
            return content_type, body

    def collect(self) -> list[Metric]:
        """Return all metrics. Raises NoBrokerError or CommandError."""
        with self._lock:
            statistics = ask(self._broker_socket, "statistics", timeout_s=RESPONSE_TIMEOUT_S)
            if groups := statistics["groups"]:
                self._has_groups = True
                names = [row[0] for row in groups["rows"]]
                groups["statuses"] = self._statuses.statistics(names, self._status_wait_s)
            times, recent = self._recent.update(statistics["now_us"], statistics["requests"])
            flushes = self._recent_flushes.update(
                statistics["now_us"], flushes_as_requests(statistics["flushes"]["times"])
            )
            if statistics["replication"]:
                facts = ask(self._broker_socket, "cluster_facts", timeout_s=RESPONSE_TIMEOUT_S)
                statistics["cluster_facts"] = facts
            with self._before_checks():
                return [*self._process.collect(), *families(statistics, times, recent, flushes)]

    @contextmanager
    def _before_checks(self) -> Iterator[None]:
        """Make a running check of the groups give way, since it would take half of the processor time."""
        self._statuses.idle.clear()
        try:
            yield
        finally:
            self._statuses.idle.set()

    def health(self) -> dict[str, Any]:
        """Return the broker's health, without waiting for scrapes. Raises NoBrokerError or CommandError."""
        health: dict[str, Any] = ask(self._broker_socket, "health", timeout_s=RESPONSE_TIMEOUT_S)
        return health


class _FixedCollector(Collector):
    def __init__(self, metrics: Iterable[Metric]) -> None:
        self._metrics = list(metrics)

    def collect(self) -> Iterator[Metric]:
        yield from self._metrics
