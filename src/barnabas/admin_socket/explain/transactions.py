"""Explains which transaction holds back read_committed consumers (F5).

The log has the producer id, but only the coordinator knows the transactional id and the start time. Without a
running broker, only the producer and its last timestamp are reported.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from barnabas.admin_socket.explain.partition import ExplainStep
from barnabas.base.commands import abort_command

if TYPE_CHECKING:
    from barnabas.coordinator.transactions.state import TransactionMetadata
    from barnabas.replica.partition import Partition


@dataclass(frozen=True, slots=True, kw_only=True)
class TransactionHolder:
    """A transaction at its coordinator. `open_ms` is its age, or -1 if it is not open."""

    transactional_id: str
    state: str
    open_ms: int
    timeout_ms: int


HolderOf = Callable[[int], "TransactionHolder | None"]
"""Looks up a transaction by producer id."""


def holder_among(
    transactions: Iterable[TransactionMetadata], now_ms: int, steady_of: Callable[[int], int] = int
) -> HolderOf:
    """`steady_of` converts a wall time to the clock of `now_ms`."""

    def holder_of(producer_id: int) -> TransactionHolder | None:
        from barnabas.coordinator.transactions.state import state_name  # noqa: PLC0415 - no start needs it

        for one in transactions:
            if producer_id in (one.producer_id, one.previous_producer_id):
                return TransactionHolder(
                    transactional_id=one.transactional_id,
                    state=state_name(one.state),
                    open_ms=now_ms - steady_of(one.start_ms) if one.partitions else -1,
                    timeout_ms=one.timeout_ms,
                )
        return None

    return holder_of


def held_back(
    partition: Partition, holder_of: HolderOf | None, *, has_all_transactions: bool = True
) -> ExplainStep | None:
    """Return an ExplainStep about the transaction that holds back the last stable offset, if any.

    Args:
        holder_of: None without a running coordinator.
        has_all_transactions: `holder_of` covers the whole cluster. Otherwise a miss proves nothing.
    """
    unstable = partition.log.first_unstable_offset
    if unstable is None or unstable.message_offset >= partition.high_watermark:
        return None
    first_offset = unstable.message_offset
    facts: dict[str, object] = {"first_offset": first_offset}
    producers = partition.log.producers.producers.values()
    state = next((one for one in producers if one.txn_first_offset == first_offset), None)
    if state is None:
        text = (
            f"the transaction that began at offset {first_offset} has ended, but its marker is "
            "not replicated yet"
        )
        return ExplainStep(name="transaction", rule="F5", text=text, facts=facts)
    facts |= {
        "producer_id": state.producer_id,
        "producer_epoch": state.epoch,
        "last_ms": state.last_timestamp,
    }
    text = f"producer {state.producer_id} has an open transaction since offset {first_offset}"
    holder = None if holder_of is None else holder_of(state.producer_id)
    if holder is not None and holder.open_ms >= 0:
        facts |= {
            "transactional_id": holder.transactional_id,
            "state": holder.state,
            "open_ms": holder.open_ms,
            "timeout_ms": holder.timeout_ms,
        }
        text += (
            f": {holder.transactional_id!r}, {holder.state} for {holder.open_ms} ms; "
            f"it is aborted after {holder.timeout_ms} ms, or by {abort_command(holder.transactional_id)}"
        )
    elif holder is not None or (holder_of is not None and has_all_transactions):
        text += ", which no coordinator knows: a hanging transaction"
    elif holder_of is not None:
        text += (
            "; its coordinator may be another broker, or still loading. "
            "`barnabas transactions find-hanging` asks all coordinators"
        )
    return ExplainStep(name="transaction", rule="F5", text=text, facts=facts)
