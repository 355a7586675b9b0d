"""Recognizes librdkafka's client properties, and reads their file as kcat does.

In kcat's syntax a backslash is an ordinary character, while in Java's it begins an escape. Only the keys can
show which of the two a file was written for.
"""

import json
import re
from collections.abc import Callable
from typing import Final

from barnabas.security.errors import SecurityConfigError

_ONLY_LIBRDKAFKA: Final = (
    "enable.sasl.", "enable.ssl.", "https.ca.", "metadata.broker.list", "sasl.kerberos.keytab",
    "sasl.kerberos.principal", "sasl.mechanisms", "sasl.oauthbearer.config", "sasl.oauthbearer.extensions",
    "sasl.oauthbearer.method", "sasl.password", "sasl.username", "ssl.ca.", "ssl.certificate.", "ssl.crl.",
    "ssl.key.location", "ssl.key.pem",
)  # fmt: skip
_ONLY_JAVA: Final = (
    "config.providers", "sasl.client.", "sasl.jaas.config", "sasl.kerberos.principal.to.local.rules",
    "sasl.login.", "sasl.oauthbearer.header.", "sasl.oauthbearer.jwt.", "ssl.enabled.protocols",
    "ssl.keystore.certificate.chain", "ssl.keystore.key", "ssl.keystore.type", "ssl.protocol",
    "ssl.truststore.",
)  # fmt: skip
_BLANKS: Final = " \t\r\f\v"


def in_java_syntax(text: str) -> str:
    """Return a properties file with the values that kcat reads, if it is one for kcat, or else unchanged.

    In a file for kcat every entry is a line KEY=VALUE, some key is only librdkafka's, and none only Java's.
    """
    lines = [line.strip(_BLANKS) for line in text.split("\n")]
    entries = [line for line in lines if line and not line.startswith("#")]
    if (
        not all(re.fullmatch(r"[\w.]+=[^\r]*", line) for line in entries)
        or not any(line.startswith(_ONLY_LIBRDKAFKA) for line in entries)
        or any(line.startswith(_ONLY_JAVA) for line in entries)
    ):
        return text
    return "\n".join(map(_escaped, lines))


def _escaped(line: str) -> str:
    if re.match(r"[\w.]+\.pem=", line):  # PEM has no backslash, so one can only stand for a line break
        line = line.replace("\\r", " ").replace("\\n", " ")
    line = re.sub(r"(?<!\\)\\+([:=])", r"\1", line)  # kcat's only escapes
    # Bytes that are not UTF-8 stay as they are, and are reported later.
    return re.sub(r"\\|[^\x00-\x7f\udc80-\udcff]", lambda found: json.dumps(found[0])[1:-1], line)


def flag(get: Callable[[str], str | None], key: str, *, default: bool) -> bool:
    """Return a boolean property, or raise SecurityConfigError."""
    text = get(key)
    if text is None:
        return default
    if text.lower() not in ("true", "t", "1", "false", "f", "0"):
        raise SecurityConfigError(f"{key} must be true or false")
    return text.lower() in ("true", "t", "1")
