"""Broker services with test doubles for the network and the log."""

from types import SimpleNamespace
from typing import Any

import pytest

from barnabas.handlers.services import BrokerServices
from barnabas.replica.refused_batches import RefusedBatches
from tests.support.handler_setup import Peer, services_with


class FakeReplicas:
    def __init__(self) -> None:
        self.calls: list[tuple[str, Any]] = []
        self.fetch_outcome: Any = None
        self.append_outcome: Any = None
        self.partitions = SimpleNamespace(by_name={}, waiting=lambda _: ())
        self.appends = SimpleNamespace(refused_batches=RefusedBatches(self.partitions))
        self.list_offsets_results: list[Any] = []
        self.selects_replicas = False

    def fetch(self, params: Any, partitions: Any, respond: Any, owner: Any) -> None:
        self.calls.append(("fetch", (params, list(partitions), owner)))
        if self.fetch_outcome is not None:
            self.fetch_outcome.partitions = list(partitions)
            respond(self.fetch_outcome)

    def append(self, **asked: Any) -> None:
        self.calls.append(("append", asked))
        asked["respond"](self.append_outcome)

    def list_offsets(self, params: Any, partitions: Any, respond: Any, owner: Any = None) -> None:
        self.calls.append(("list_offsets", (params, list(partitions))))
        respond(self.list_offsets_results)

    def offline_replicas(self, partition: Any) -> list[int]:
        return []

    def complete_parked_fetches(self, owner: Any) -> int:
        self.calls.append(("complete_parked_fetches", owner))
        return 1

    def connection_gone(self, owner: Any) -> int:
        self.calls.append(("connection_gone", owner))
        return 0


@pytest.fixture
def replicas() -> FakeReplicas:
    return FakeReplicas()


@pytest.fixture
def services(replicas: FakeReplicas) -> BrokerServices:
    return services_with(replicas, replicas)


@pytest.fixture
def peer(services: BrokerServices) -> Peer:
    return Peer(services)
