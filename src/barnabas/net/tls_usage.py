"""The checks of a certificate's key usage that Java makes and OpenSSL does not."""

from typing import Final

from barnabas.net.tls_der import elements, sequence

_EXTENSIONS: Final = 0xA3
_KEY_USAGE: Final = "2.5.29.15"
_BASIC_CONSTRAINTS: Final = "2.5.29.19"
_NETSCAPE_TYPE: Final = "2.16.840.1.113730.1.1"
_DIGITAL_SIGNATURE, _CERTIFICATE_SIGNING = 0x80, 0x04
"""Bits of the first byte. The second is also Netscape's bit for a TLS authority."""


def may_authenticate(certificate: bytes) -> bool:
    """Whether a client certificate's key usage allows signing. Raises ValueError if it is malformed."""
    usage = _extensions(certificate).get(_KEY_USAGE)
    return usage is None or bool(_first_bits(usage) & _DIGITAL_SIGNATURE)


def is_improper_authority(certificate: bytes) -> bool:
    """Whether a certificate may sign others by its key usage, but lacks basicConstraints.

    OpenSSL accepts such an authority, and Java does not.

    Raises:
        ValueError: the certificate is malformed.
    """
    found = _extensions(certificate)
    return _BASIC_CONSTRAINTS not in found and any(
        _first_bits(found[name]) & _CERTIFICATE_SIGNING
        for name in (_KEY_USAGE, _NETSCAPE_TYPE)
        if name in found
    )


def _extensions(certificate: bytes) -> dict[str, bytes]:
    signed, *_ = sequence(certificate)
    listed = [
        one for field in signed.children() if field.tag == _EXTENSIONS for one in sequence(field.content)
    ]
    return {name.object_id(): value.content for name, *_, value in (one.children() for one in listed)}


def _first_bits(bit_string: bytes) -> int:
    (bits,) = elements(bit_string)
    return int.from_bytes(bits.content[1:2], "big")
