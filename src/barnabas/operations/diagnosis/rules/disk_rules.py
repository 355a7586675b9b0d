"""The cause `hung_sync`: a broker's disk holds the group back."""

from collections.abc import Iterator
from typing import Final

from barnabas.operations.diagnosis.case import Case
from barnabas.operations.diagnosis.findings import Cause, Finding, some

_NEXT_STEP: Final = "Check that directory's disk. The group continues by itself when the sync ends."


def hung_coordinator(case: Case) -> Finding:
    return Finding(
        cause=Cause.HUNG_SYNC,
        summary=f"{case.name} cannot commit or rebalance: on its coordinator, {case.evidence.hung_sync}.",
        next_step=_NEXT_STEP,
    )


def hung_leaders(case: Case) -> Iterator[Finding]:
    hung = [partition for partition in case.partitions if partition.hung_sync]
    for leader, notice in dict.fromkeys((partition.leader, partition.hung_sync) for partition in hung):
        held = [
            partition for partition in hung if (partition.leader, partition.hung_sync) == (leader, notice)
        ]
        yield Finding(
            cause=Cause.HUNG_SYNC,
            summary=f"{case.name} gets no new records of {some([partition.name for partition in held])}: "
            f"on broker {leader}, {notice}.",
            next_step=_NEXT_STEP,
            topic=held[0].topic,
            partition=held[0].partition,
        )
