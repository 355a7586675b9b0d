"""The cause `network`: a response was sent to a member, but has not arrived.

A client that does not read its socket is no fault of the network, so that only adds evidence to other causes.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

from barnabas.base.quantities import counted
from barnabas.client.groups import GroupMember
from barnabas.net.transfer import Transfer, TransferState
from barnabas.operations.diagnosis import thresholds as limits
from barnabas.operations.diagnosis.case import Case, about, at, client_of, name_of
from barnabas.operations.diagnosis.evidence import Change, PartitionEvidence, Reader
from barnabas.operations.diagnosis.findings import Cause, Finding, duration

_SETTINGS: Final = {
    "kgo": "Lower its FetchMaxBytes, or raise RequestTimeoutOverhead",
    "sarama": "Lower its Consumer.Fetch.Default, or raise Net.ReadTimeout",
    "kafkajs": "Lower its maxBytes, or raise requestTimeout",
    "confluent-kafka": "Lower its fetch.max.bytes, or raise socket.timeout.ms",
    "rdkafka": "Lower its fetch.max.bytes, or raise socket.timeout.ms",
    "kafka-python": "Lower its fetch_max_bytes, or raise request_timeout_ms",
    "java": "Lower its fetch.max.bytes, or raise request.timeout.ms. For a long round trip, set "
    "receive.buffer.bytes=-1",
    "": "Lower its fetch.max.bytes, or raise its request timeout",
}
"""By a part of the client's software name, or else of its id. The first match counts."""

_ABOUT_FETCHES: Final = Cause.STALLED, Cause.NOT_FETCHING, Cause.REREADING, Cause.FALLING_BEHIND


def undelivered(case: Case, owned: Sequence[PartitionEvidence]) -> Finding | None:
    """Report the member of these partitions, or the group's last one, if it waits for the network."""
    member = case.owners.get(owned[0].key) or next(reversed(case.evidence.changes), None)
    stuck = [partition for partition in owned if case.is_stuck(partition)]
    if member is None:
        return None
    if (found := _late_response(case, member, stuck)) is None:
        return _silent_member(case, member, stuck)
    partition, reader, transfer = found
    if transfer.state is TransferState.UNACKNOWLEDGED:
        reason = f"the host of member {name_of(member)} does not acknowledge the records that are sent to it"
        next_step = f"{check_host(reader)} If heartbeats still arrive, suspect the path's MTU."
    elif transfer.state is TransferState.SLOW and not any(_has_work(case, member, one) for one in owned):
        reason = f"the link to member {name_of(member)} is too slow for its Fetch responses"
        name = (reader.software or reader.client_id).lower()
        next_step = next(f"{advice}." for part, advice in _SETTINGS.items() if part in name)
    else:
        return None
    return _finding(case, member, partition, reason, fact=_described(reader, transfer), next_step=next_step)


def _silent_member(
    case: Case, member: GroupMember | Change, stuck: Sequence[PartitionEvidence]
) -> Finding | None:
    """Report a host that does not acknowledge a response without records."""
    for partition in stuck:
        if reader := silent_reader(case, partition, member):
            reason = f"the host of member {name_of(member)} does not acknowledge what is sent to it"
            return _finding(
                case, member, partition, reason, fact=silence(reader), next_step=check_host(reader)
            )
    return None


def silent_reader(case: Case, partition: PartitionEvidence, member: GroupMember | Change) -> Reader | None:
    """Return an open connection of the member, if all that may be its own lead to a silent host."""
    readers = [reader for reader in case.readers(partition, member) if reader.is_open]
    return readers[0] if readers and all(reader.unanswered_retransmissions for reader in readers) else None


def silence(reader: Reader) -> str:
    return (
        f"The connection of {reader.client_id} is still open, but its host has not acknowledged "
        f"{counted(reader.unanswered_retransmissions, 'retransmission')} in a row."
    )


def check_host(reader: Reader) -> str:
    host = reader.host.lstrip("/")
    return f"Check that {host} is up, and that no firewall, NAT or VPN drops this connection."


def _finding(
    case: Case,
    member: GroupMember | Change,
    partition: PartitionEvidence,
    reason: str,
    *,
    fact: str,
    next_step: str,
) -> Finding:
    return Finding(
        cause=Cause.NETWORK,
        summary=f"{case.name} has waited for {duration(case.stuck_ms(partition))}: {reason}.",
        evidence=[case.progress(partition), fact],
        next_step=next_step,
        **at(replace(partition, record=None, other_record=None), partition.next_offset),
        **about(member),
    )


def with_transfer(case: Case, finding: Finding) -> Finding:
    """Add a late response to another finding about the same member."""
    member = next((one for one in case.members if one.member_id == finding.member), None)
    if member is None or finding.cause not in _ABOUT_FETCHES:
        return finding
    owned = filter(None, map(case.evidence.partitions.get, member.partitions or ()))
    if (found := _late_response(case, member, owned)) is None:
        return finding
    _, reader, transfer = found
    evidence = [*finding.evidence, _described(reader, transfer)]
    if transfer.state is TransferState.NOT_READ:
        evidence.append("Its receive buffer is full: the client, or a proxy, does not read fast enough.")
        return replace(finding, evidence=evidence)
    return replace(finding, evidence=evidence, also_fits=[*finding.also_fits, Cause.NETWORK])


def _late_response(
    case: Case, member: GroupMember | Change, partitions: Iterable[PartitionEvidence]
) -> tuple[PartitionEvidence, Reader, Transfer] | None:
    """Return the member's newest late response, unless a connection without one may be the member's."""
    late = []
    for partition in partitions:
        readers = case.readers(partition, member)
        if any(reader.is_open and reader.transfer is None for reader in readers):
            continue
        # Its new connection has had no time to be late, but the one that it gave up was.
        readers += [
            one for one in partition.readers if not one.is_open and client_of(one) == client_of(member)
        ]
        for reader in sorted(readers, key=lambda reader: reader.last_ms, reverse=True):
            transfer = reader.transfer
            if transfer is None or transfer.state is TransferState.MOVING:
                continue
            if case.since(transfer.began_ms + transfer.age_ms) <= limits.RETRY_GAP_MS:
                late.append((partition, reader, transfer))
                break
    return max(late, key=lambda found: found[2].began_ms, default=None)


def _has_work(case: Case, member: GroupMember | Change, partition: PartitionEvidence) -> bool:
    """Return whether the member commits here, or has received the next record."""
    if case.is_moving(partition):
        return True
    return case.waits(partition) and any(
        reader.sent_offset >= 0
        and (reader.offset > partition.next_offset or reader.offset == reader.sent_offset)
        for reader in case.readers(partition, member)
    )


def _described(reader: Reader, transfer: Transfer) -> str:
    text = (
        f"{transfer.delivered_bytes:,} of a response's {transfer.size_bytes:,} bytes arrived in "
        f"{duration(transfer.age_ms)}, at {transfer.bytes_per_s * 8 / 1e6:.1f} Mbit/s"
    )
    text += "." if reader.is_open else ", and then the connection closed."
    if (tcp := transfer.tcp) is not None:
        text += (
            f" The round trip is {tcp.round_trip_us / 1000:.1f} ms, and the connection has had "
            f"{counted(tcp.retransmissions, 'retransmission')}."
        )
    return text
