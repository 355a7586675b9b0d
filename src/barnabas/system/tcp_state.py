"""What the kernel knows about the bytes that a TCP socket has accepted. Only Linux reports it."""

import socket
import sys
from dataclasses import dataclass
from struct import Struct
from typing import Final

from barnabas.system import features

if sys.platform == "linux":
    import fcntl
    import termios

_TCP_INFO: Final = Struct("=2xB13xI4xI16xI8xI8xI28xI44xI76xI")
"""Of struct tcp_info: retransmits, snd_mss, unacked, last_data_sent, last_ack_recv, rtt, total_retrans,
min_rtt and snd_wnd. Linux has the last since 5.4."""

_NO_WINDOW: Final = 0xFFFF_FFFF

_NEAR_US: Final = 10_000

_TIMEOUTS_MIN: Final = 3
"""On a lossy link, one retransmission or two can be lost as well."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TcpState:
    """The sending half of a socket.

    Attributes:
        unacknowledged_bytes: accepted by the socket, and unsent or on their way. A reset does not change it.
        packets_in_flight: 0 beside unacknowledged bytes if the peer's window is closed. A packet that only
            waits for the kernel's pacing, as under BBR, counts as one.
        timeouts: how often in a row the oldest packet was sent again.
        sent_ago_ms: since the last packet with data, which may be a retransmission.
        acknowledged_ago_ms: since the last acknowledgement, which need not be of new data.
        retransmissions: packets, since the connection opened.
        is_reader_slow: the peer's window is closed, although it is too near for its distance to explain that.
    """

    unacknowledged_bytes: int
    packets_in_flight: int
    timeouts: int
    sent_ago_ms: int
    acknowledged_ago_ms: int
    round_trip_us: int
    retransmissions: int
    is_reader_slow: bool = False

    @property
    def received_ago_ms(self) -> int:
        """Since the peer last took bytes. Retransmissions to a silent peer do not count."""
        return max(self.sent_ago_ms, self.acknowledged_ago_ms)

    @property
    def is_peer_silent(self) -> bool:
        return self.timeouts >= _TIMEOUTS_MIN


def read_tcp_state(connected: socket.socket) -> TcpState | None:
    """Return None on other platforms, for other kinds of socket, and where a sandbox refuses the calls."""
    if sys.platform != "linux" or not features.IS_LINUX:
        return None
    try:
        info = connected.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
        queued = fcntl.ioctl(connected, termios.TIOCOUTQ, bytes(4))
    except OSError:
        return None
    (
        timeouts,
        packet_bytes,
        in_flight,
        sent_ago_ms,
        acknowledged_ago_ms,
        round_trip_us,
        resent,
        fastest_us,
        window,
    ) = _TCP_INFO.unpack(info.ljust(_TCP_INFO.size, b"\xff"))
    unacknowledged_bytes = int.from_bytes(queued, sys.byteorder)
    may_send = unacknowledged_bytes > 0 and packet_bytes <= window < _NO_WINDOW
    return TcpState(
        unacknowledged_bytes=unacknowledged_bytes,
        packets_in_flight=in_flight or int(may_send),
        timeouts=timeouts,
        sent_ago_ms=sent_ago_ms,
        acknowledged_ago_ms=acknowledged_ago_ms,
        round_trip_us=round_trip_us,
        retransmissions=resent,
        is_reader_slow=window < packet_bytes and fastest_us < _NEAR_US,
    )
