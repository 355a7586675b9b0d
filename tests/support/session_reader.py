"""A consumer that reads through a fetch session."""

from typing import Any

from barnabas.fetch.session_partitions import SessionPartition, SessionPartitions
from barnabas.replica.fetch import FetchIsolation, FetchOutcome
from tests.support.replica_setup import (
    TOPIC,
    TOPIC_ID,
    Broker,
    fetch_params,
)

COUNT = 5


class Reader:
    """A fetch session of COUNT partitions, each positioned at its log end."""

    def __init__(self, broker: Broker, isolation: FetchIsolation = FetchIsolation.HIGH_WATERMARK) -> None:
        self.broker = broker
        self.session = SessionPartitions()
        self.isolation = isolation
        self.asked = [
            SessionPartition(TOPIC, TOPIC_ID, number, broker.partition(number).log.log_end_offset, 1000)
            for number in range(COUNT)
        ]
        self.session.replace(self.asked)

    def fetch(self, **params: Any) -> list[FetchOutcome]:
        """Fetch through the session and update it from the response; return the outcomes."""
        outcomes: list[FetchOutcome] = []

        def respond(outcome: FetchOutcome) -> None:
            outcomes.append(outcome)
            self.broker.fetches.settle(self.session, outcome)

        self.session.read_as(self.isolation)
        params.setdefault("max_wait_ms", 0)
        how = fetch_params(isolation=self.isolation, **params)
        self.broker.fetches.fetch(how, self.session, respond, self)
        return outcomes

    def reads(self, **params: Any) -> list[int]:
        """Fetch and return which partitions were read."""
        (outcome,) = self.fetch(**params)
        outcome.release()
        return [partition.partition for partition in outcome.partitions]
