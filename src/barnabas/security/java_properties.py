"""Applies or refuses the Java system properties that decide on Apache Kafka who is let in, or as whom.

Each check runs only where the broker does what the property concerns. `krb5_conf` applies the realm's.
"""

import logging
import os
import re
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Final

from barnabas.config.java_options import expand_properties
from barnabas.config.sources import SettingsError, from_file, read_text_file
from barnabas.security.errors import SecurityConfigError
from barnabas.system.file_calls import path_of_url

_log = logging.getLogger(__name__)

Properties = Mapping[str, str]

SECURITY_MANAGER: Final = "java.security.manager"
_SECURITY_FILE: Final = "java.security.properties"
_ALLOWED_URLS: Final = "org.apache.kafka.sasl.oauthbearer.allowed.urls"
_ANY: Final = r"(?s).+"
_TRUE: Final = r"(?i)true"
_SCHEMES: Final = (_ANY, "a list of signature schemes is not supported")
_CHAIN: Final = (r"[0-7]", "a limit on the length of a chain is not supported")
"""Java's default is at least 8, and people raise it."""

_OF_CERTIFICATES: Final = {
    "com.sun.net.ssl.checkRevocation": (_TRUE, "revocation checks are not supported"),
    "jdk.tls.server.SignatureSchemes": _SCHEMES,
    "jdk.tls.client.SignatureSchemes": _SCHEMES,
    "jdk.tls.maxCertificateChainLength": _CHAIN,
    "jdk.tls.server.maxInboundCertificateChainLength": _CHAIN,
    "jdk.tls.client.maxInboundCertificateChainLength": _CHAIN,
}
"""Property -> the values that restrict, and why they are refused."""

_PRINCIPAL: Final = "sun.security.krb5.principal"
_CASE_SENSITIVE: Final = "jdk.security.krb5.name.case.sensitive"
_DISABLED_MECHANISMS: Final = "jdk.sasl.disabledMechanisms"
_CERTIFICATE_RULES: Final = (
    r"jdk\.(certpath|tls)\.disabledAlgorithms|jdk\.security\.caDistrustPolicies"
    r"|ssl\.TrustManagerFactory\.algorithm"
)
_LOGIN_RULES: Final = r"login\.config\.url\.\d+|login\.configuration\.provider"


def _refuse(properties: Properties, restricting: Mapping[str, tuple[str, str]]) -> None:
    for name, (values, why) in restricting.items():
        if re.fullmatch(values, properties.get(name, "")):
            raise SecurityConfigError(f"-D{name}: {why}")


@lru_cache(maxsize=1)  # each listener and mechanism reads the file, and one warning is enough
def _warn_of_missing_file(path: str) -> None:
    _log.warning("-D%s: %s does not exist, so it is ignored, as in Java", _SECURITY_FILE, path)


def _security_file(properties: Properties, restricting: str) -> Properties:
    """Return the entries of a `java.security` file, and refuse those that match `restricting`."""
    location = properties.get(_SECURITY_FILE, "").lstrip("=")
    if not location:
        return {}
    try:
        path = expand_properties(location, properties)
        path = path_of_url(path) if path.startswith("file:") else path
        if _is_missing(path):
            _warn_of_missing_file(path)
            return {}
        entries = {name: text.strip() for name, (text, _) in from_file(path, read_text_file).items()}
    except KeyError as error:  # Java may know it, as it does java.home
        raise SecurityConfigError(f"-D{_SECURITY_FILE}: no -D option in KAFKA_OPTS sets {error}") from None
    except SettingsError as error:
        raise SecurityConfigError(f"-D{_SECURITY_FILE}: {error}") from None
    for name, text in entries.items():
        if text and re.fullmatch(f"{restricting}|include", name):
            raise SecurityConfigError(f"-D{_SECURITY_FILE}: {name} in {path} is not supported")
    return entries


def _is_missing(path: str) -> bool:
    """Return whether Java would find no file either. It can load URLs, and may have had more permissions."""
    try:
        os.stat(path)
    except (OSError, ValueError) as error:
        return isinstance(error, FileNotFoundError) and not re.match(r"[A-Za-z]{2,}:", path)
    return False


def _listed(properties: Properties, name: str) -> list[str]:
    return [entry.strip() for entry in properties.get(name, "").split(",")]


def check_certificates(properties: Properties, missing_truststore: str | None) -> None:
    """Raise SecurityConfigError if Java would trust other certificates of clients, nodes or providers.

    Args:
        missing_truststore: the setting that would name the trust store, if it is not set.
    """
    _refuse(properties, _OF_CERTIFICATES)
    _security_file(properties, _CERTIFICATE_RULES)
    if missing_truststore and "javax.net.ssl.trustStore" in properties:
        raise SecurityConfigError(f"-Djavax.net.ssl.trustStore is not read; set {missing_truststore}")


def _check_kerberos(properties: Properties, entries: Properties, principal: str | None) -> None:
    if properties.get(_PRINCIPAL, "") not in ("", principal):
        raise SecurityConfigError(f"-D{_PRINCIPAL} differs from the login module's principal; name it there")
    if re.fullmatch(_TRUE, properties.get(_CASE_SENSITIVE, entries.get(_CASE_SENSITIVE, ""))):
        where = "-D" if _CASE_SENSITIVE in properties else f"-D{_SECURITY_FILE}: "
        raise SecurityConfigError(
            f"{where}{_CASE_SENSITIVE}: not supported; a keytab's name may differ in letter case"
        )


def check_login(
    properties: Properties, modules: Iterable[str], mechanism: str, principal: str | None
) -> None:
    """Raise SecurityConfigError if Java would refuse the mechanism or its login modules, or use other ones.

    Args:
        principal: the login module's option of that name.
    """
    entries = _security_file(properties, _LOGIN_RULES)
    if mechanism in _listed(entries, _DISABLED_MECHANISMS):
        raise SecurityConfigError(f"-D{_SECURITY_FILE}: {_DISABLED_MECHANISMS} lists {mechanism}")
    if mechanism == "GSSAPI":
        _check_kerberos(properties, entries, principal)
    allowed, disallowed = (f"org.apache.kafka.{kind}.login.modules" for kind in ("allowed", "disallowed"))
    for module in modules:
        if allowed in properties:
            if module not in _listed(properties, allowed):
                raise SecurityConfigError(f"-D{allowed} does not list {module}")
        elif module in _listed(properties, disallowed):
            raise SecurityConfigError(f"-D{disallowed} lists {module}")


def check_security_manager(properties: Properties) -> None:
    """Raise SecurityConfigError if Java would enforce a policy, which can refuse clients by their address."""
    if properties.get(SECURITY_MANAGER, "allow") not in ("allow", "disallow"):
        raise SecurityConfigError(f"-D{SECURITY_MANAGER}: a security policy is not supported")


def check_url(properties: Properties, url: str) -> None:
    """Raise SecurityConfigError if a list of allowed URLs is given, and lacks that of the key set."""
    if _ALLOWED_URLS in properties and url not in _listed(properties, _ALLOWED_URLS):
        raise SecurityConfigError(f"-D{_ALLOWED_URLS} does not list sasl.oauthbearer.jwks.endpoint.url")
