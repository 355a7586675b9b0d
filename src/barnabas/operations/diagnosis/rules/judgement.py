"""What a rule returns."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from barnabas.client.groups import TopicPartition
from barnabas.operations.diagnosis.findings import Finding


class Doubt(NamedTuple):
    """What could not be decided, and the name of the partition."""

    text: str
    partition: str


@dataclass(slots=True)
class Judgement:
    """Findings, and what else a rule has found out about partitions.

    Attributes:
        explained: a finding accounts for their lag.
        throttled: a quota holds them back.
        finished: nothing waits in them, although there is a lag.
        on_time: their records wait no longer than usual.
        overdue: a record has waited for longer than the allowed delay.
    """

    findings: list[Finding] = field(default_factory=list)
    doubts: list[Doubt] = field(default_factory=list)
    explained: set[TopicPartition] = field(default_factory=set)
    throttled: set[TopicPartition] = field(default_factory=set)
    finished: set[TopicPartition] = field(default_factory=set)
    on_time: set[TopicPartition] = field(default_factory=set)
    overdue: set[TopicPartition] = field(default_factory=set)


def joined(parts: Iterable[Judgement]) -> Judgement:
    whole = Judgement()
    for part in parts:
        whole.findings += part.findings
        whole.doubts += part.doubts
        whole.explained |= part.explained
        whole.throttled |= part.throttled
        whole.finished |= part.finished
        whole.on_time |= part.on_time
        whole.overdue |= part.overdue
    return whole
