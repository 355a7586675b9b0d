"""One step of the admin script, and the values learned from earlier responses."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from barnabas.protocol import messages as m

NODE_ID = 1


@dataclass(slots=True)
class Known:
    """Values that come from the broker: its topic ids and its log directory."""

    topic_ids: dict[str, bytes] = field(default_factory=dict)
    log_dir: str = ""
    producer_id: int = -1

    def learn(self, response: m.Message) -> None:
        """Remember what a later request needs."""
        if isinstance(response, m.MetadataResponse):
            for topic in response.topics:
                if topic.name is not None and not topic.error_code:
                    self.topic_ids[topic.name] = bytes(topic.topic_id)
        elif isinstance(response, m.DescribeLogDirsResponse) and response.results:
            self.log_dir = response.results[0].log_dir
        elif isinstance(response, m.InitProducerIdResponse):
            self.producer_id = response.producer_id


@dataclass(frozen=True, slots=True)
class Step:
    """One request.

    Args:
        scenario: unique together with key and version.
        request: or how to make it of what is known by then.
        changes: whether later steps see something else because of it.
    """

    key: int
    version: int
    scenario: str
    request: m.Message | Callable[[Known], m.Message]
    changes: bool = False
