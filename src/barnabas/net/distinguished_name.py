"""Formats a certificate's subject as Java's X500Principal.getName() does.

ACLs and `ssl.principal.mapping.rules` expect that form (RFC 2253): most specific part first, nine attributes
by keyword, and others as an OID with hex-encoded DER. Python's `ssl` drops the value types that this needs,
so the certificate is parsed here, after OpenSSL has verified it.
"""

from barnabas.net.tls_der import SEQUENCE, SET, Element, sequence

_VERSION = 0xA0

_KEYWORDS = {
    "2.5.4.3": "CN",
    "2.5.4.7": "L",
    "2.5.4.8": "ST",
    "2.5.4.10": "O",
    "2.5.4.11": "OU",
    "2.5.4.6": "C",
    "2.5.4.9": "STREET",
    "0.9.2342.19200300.100.1.25": "DC",
    "0.9.2342.19200300.100.1.1": "UID",
}
_TEXT_ENCODINGS = {
    0x0C: "utf-8",  # UTF8String
    0x13: "latin-1",  # PrintableString
    0x14: "latin-1",  # TeletexString
    0x16: "latin-1",  # IA5String
    0x1B: "latin-1",  # GeneralString
    0x1E: "utf-16-be",  # BMPString
}
_ESCAPED = {ord(one): "\\" + one for one in ',=+<>#;"\\'} | {0: r"\00"}


class CertificateError(ValueError):
    """A malformed certificate."""


def subject_of(certificate: bytes) -> str:
    """Return the subject of a DER certificate, or raise CertificateError."""
    try:
        fields = sequence(certificate)[0].children()
        # The serial number, signature algorithm, issuer and validity come first.
        subject = fields[5 if fields[0].tag == _VERSION else 4]
        parts = ["+".join(map(_attribute, part.children(SEQUENCE))) for part in subject.children(SET)]
    except (IndexError, ValueError) as error:
        raise CertificateError(f"malformed certificate: {error}") from None
    return ",".join(reversed(parts))


def _attribute(attribute: Element) -> str:
    name, value = attribute.children()
    keyword, encoding = _KEYWORDS.get(name.object_id()), _TEXT_ENCODINGS.get(value.tag)
    if keyword is None or encoding is None:
        return f"{keyword or name.object_id()}=#{value.encoded.hex()}"
    text = value.content.decode(encoding).translate(_ESCAPED)
    start, end = len(text) - len(text.lstrip(" \r")), len(text.rstrip(" \r"))
    return f"{keyword}=" + "".join(one if start <= i < end else "\\" + one for i, one in enumerate(text))
