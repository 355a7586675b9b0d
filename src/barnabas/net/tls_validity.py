"""The period in which a certificate is valid. OpenSSL checks a peer's certificates, but not its own."""

from datetime import UTC, datetime
from typing import Final, NamedTuple

from barnabas.net.distinguished_name import subject_of
from barnabas.net.tls_der import SEQUENCE, Element, sequence

_UTC_TIME: Final = 0x17
_NOTICE_S: Final = 14 * 24 * 3600
_NOTICE_SHARE: Final = 0.2
"""A short-lived certificate is reported only in this last part of its life, when its renewal is overdue."""


class Validity(NamedTuple):
    """A certificate's subject, and its first and last valid second."""

    subject: str
    not_before: datetime
    not_after: datetime

    @classmethod
    def of(cls, certificate: bytes) -> Validity:
        """Read a DER certificate, or raise ValueError."""
        signed, *_ = sequence(certificate)
        _algorithm, _issuer, period, *_ = (field for field in signed.children() if field.tag == SEQUENCE)
        not_before, not_after = map(_time, period.children())
        return cls(subject_of(certificate), not_before, not_after)

    def includes(self, now_ms: int) -> bool:
        return self.not_before.timestamp() <= now_ms // 1000 <= self.not_after.timestamp()

    def problem(self, now_ms: int) -> str | None:
        """Describe a certificate that is not valid now, or expires soon."""
        left_s = self.not_after.timestamp() - now_ms // 1000
        if left_s < 0:
            state, moment = "expired at", self.not_after
        elif not self.includes(now_ms):
            state, moment = "is not valid before", self.not_before
        elif left_s < min(_NOTICE_S, (self.not_after - self.not_before).total_seconds() * _NOTICE_SHARE):
            state, moment = "expires soon, at", self.not_after
        else:
            return None
        return f"the certificate {self.subject!r} {state} {moment:%Y-%m-%d %H:%M} UTC"


def _time(element: Element) -> datetime:
    text = element.content.decode("ascii")
    if element.tag == _UTC_TIME:  # RFC 5280 begins the two-digit years in 1950, and strptime in 1969
        text = ("19" if text >= "50" else "20") + text
    return datetime.strptime(text, "%Y%m%d%H%M%SZ").replace(tzinfo=UTC)
