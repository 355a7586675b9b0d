"""The partitions and offsets to which an operator has limited a repair."""

from collections.abc import Collection
from dataclasses import dataclass

from barnabas.operations.offline.doctor.findings import Finding
from barnabas.storage.repair.survey import NO_END, ORDER


@dataclass(frozen=True, slots=True, kw_only=True)
class Scope:
    """What a repair may change. An empty collection sets no limit.

    Attributes:
        partitions: their names, such as "orders-0".
        offsets: the ranges that `drop-batches` may give up.
    """

    partitions: Collection[str] = ()
    offsets: Collection[range] = ()

    def has(self, partition: str) -> bool:
        return not self.partitions or partition in self.partitions

    def may_drop(self, finding: Finding, log_start: int = 0) -> bool:
        """Whether every offset of a loss is named, or deleted already."""
        loss = finding.loss
        if not self.offsets or (loss.records == 0 and finding.kind != ORDER):
            return True
        due = max(loss.first_offset, finding.offset or 0, log_start)
        for named in sorted(self.offsets, key=lambda one: one.start):
            if due in named:
                due = named.stop
        return due > loss.last_offset if loss.records > 0 else due >= NO_END


UNLIMITED = Scope()
