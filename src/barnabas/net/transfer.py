"""How far a connection's last response with records has got on its way to the client.

A response only leaves its position in the stream. The socket is read when someone asks, and when it closes.
"""

from dataclasses import dataclass
from enum import StrEnum, auto
from typing import Final

from barnabas.base.limits import KEPT_NAME_CHARS_MAX
from barnabas.system.tcp_state import TcpState

SentRecords = tuple[int, int, int, str]
"""Of a response: when it was ready, the connection's bytes before it, its bytes of records, its client id."""

LATE_MS: Final = 3_000


class TransferState(StrEnum):
    MOVING = auto()
    """For less than LATE_MS."""
    SLOW = auto()
    UNACKNOWLEDGED = auto()
    NOT_READ = auto()
    """The peer has closed its window."""
    STOPPED = auto()
    """For a reason that the socket does not show, such as the broker's disk."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Transfer:
    """A response whose records have not all arrived. Times are monotonic.

    Attributes:
        size_bytes: of its records.
        delivered_bytes: what the peer has acknowledged or, without `tcp`, what the socket has accepted. Under
            TLS it can be too low by one write.
        age_ms: from `began_ms` until now, or until the connection closed.
        moving_ms: from `began_ms` until bytes were last sent. It stays short if the client does not read.
    """

    client_id: str
    size_bytes: int
    delivered_bytes: int
    began_ms: int
    age_ms: int
    moving_ms: int
    tcp: TcpState | None

    @property
    def state(self) -> TransferState:
        if self.age_ms < LATE_MS:
            return TransferState.MOVING
        if self.tcp is not None and self.tcp.is_peer_silent:
            return TransferState.UNACKNOWLEDGED
        if self.tcp is not None and not self.tcp.unacknowledged_bytes:
            return TransferState.STOPPED
        if self.tcp is not None and self.tcp.is_reader_slow:
            return TransferState.NOT_READ
        if self.age_ms - self.moving_ms < LATE_MS:
            return TransferState.SLOW
        if self.tcp is None or self.tcp.packets_in_flight:
            return TransferState.STOPPED
        return TransferState.NOT_READ

    def has_waited_for_client(self, duration_ms: int) -> bool:
        """Return whether nothing has been sent for this long, although the link has no packet to deliver."""
        is_on_link = self.tcp is not None and (self.tcp.packets_in_flight > 0 or self.tcp.timeouts > 0)
        return not is_on_link and self.age_ms - self.moving_ms >= duration_ms

    @property
    def bytes_per_s(self) -> int:
        return self.delivered_bytes * 1000 // max(1, self.age_ms)

    @property
    def ended_ms(self) -> int:
        """When the socket was read: now, or at the close."""
        return self.began_ms + self.age_ms

    @property
    def received_ms(self) -> int:
        """When the peer last took bytes. Retransmissions to a silent peer do not count."""
        sent_ms = self.began_ms + self.moving_ms
        if self.tcp is None:
            return sent_ms
        return min(sent_ms, self.ended_ms - self.tcp.acknowledged_ago_ms)


def transfer_of(
    sent: SentRecords, tcp: TcpState | None, *, bytes_sent: int, sent_ms: int, now_ms: int
) -> Transfer | None:
    """Return None if the response has arrived.

    Args:
        bytes_sent, sent_ms: all that the socket has accepted, and when it last did so.
    """
    began_ms, start, size_bytes, client_id = sent
    delivered_bytes = bytes_sent - start
    if tcp is not None:
        delivered_bytes -= tcp.unacknowledged_bytes
        sent_ms = now_ms - tcp.sent_ago_ms
    if delivered_bytes >= size_bytes:
        return None
    return Transfer(
        client_id=client_id[:KEPT_NAME_CHARS_MAX],
        size_bytes=size_bytes,
        delivered_bytes=max(0, delivered_bytes),
        began_ms=began_ms,
        age_ms=now_ms - began_ms,
        moving_ms=max(0, sent_ms - began_ms),
        tcp=tcp,
    )
