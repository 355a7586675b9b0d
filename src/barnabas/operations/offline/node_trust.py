"""Finds the TLS settings with which the nodes of a new cluster accept the standalone broker's certificate."""

import re
import ssl
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final, NamedTuple

from barnabas.config.definitions import LISTENER_PREFIX
from barnabas.config.settings import Settings
from barnabas.metadata.records import MetadataError
from barnabas.net.tls_config import ClientAuth, StoreConfig, TlsConfig
from barnabas.net.tls_context import make_client_context, make_context
from barnabas.net.tls_stores import read_key
from barnabas.server.tls_settings import listener_tls

_KEY_SETTINGS: Final[tuple[str, ...]] = (
    "ssl.keystore.",
    "ssl.key.password",
    "ssl.enabled.protocols",
    "ssl.cipher.suites",
)
_TRUST_SETTINGS: Final = ("ssl.truststore.",)
_FLIGHTS_MAX: Final = 4


class NodeTrust(NamedTuple):
    """TLS between the nodes.

    Attributes:
        settings: unprefixed `ssl.*` settings; empty if the node has no TLS listener.
        certificates: the content of the new trust store, if the node's own does not accept its certificate.
        uncovered: the further hosts for which that certificate is not valid.
    """

    settings: Mapping[str, str] = {}
    certificates: str | None = None
    uncovered: Sequence[str] = ()


def node_trust(
    given: Mapping[str, str],
    settings: Settings,
    own_hosts: Sequence[str],
    hosts: Sequence[str],
    store_path: str,
) -> NodeTrust:
    """Try handshakes in memory, and return what works. Raises MetadataError or TlsConfigError.

    Args:
        own_hosts: the names under which other nodes reach this machine.
        store_path: where a new trust store would be.
    """
    listener = next((one for one in settings.listeners if one.security_protocol.has_tls), None)
    if listener is None:
        return NodeTrust()
    config = listener_tls(settings, listener)
    assert config is not None
    prefix = f"{LISTENER_PREFIX}{listener.name.lower()}."
    own = {
        **given,
        **{name.removeprefix(prefix): text for name, text in given.items() if name.startswith(prefix)},
    }
    key = read_key(config.keystore, config.key_password)
    if config.keystore.type.upper() == "PEM" and re.search("BEGIN (RSA|EC) PRIVATE KEY", key.text):
        raise MetadataError(
            "Apache Kafka's controller reads only a key in PKCS #8; convert yours with `openssl pkcs8 -topk8`"
        )
    certificates, kept = None, _KEY_SETTINGS + _TRUST_SETTINGS
    if _refusal(config, own_hosts[0]):
        blocks = re.findall(r"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----", key.text)
        certificates, kept = "".join(f"{block}\n" for block in blocks), _KEY_SETTINGS
        config = replace(
            config, truststore=StoreConfig(prefix="ssl.truststore", type="PEM", certificates=certificates)
        )
    for host in own_hosts:
        if why := _refusal(config, host):
            raise MetadataError(
                f"other nodes would not accept this node's certificate for {host}: {why}. Give it one for "
                "that name, and set ssl.truststore.location to its authority"
            )
    found = {name: text for name, text in own.items() if name.startswith(kept)}
    if certificates:
        found |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": store_path}
    return NodeTrust(found, certificates, [host for host in hosts if _refusal(config, host)])


def _refusal(config: TlsConfig, host: str) -> str | None:
    """Return why a client with the trust store of `config` refuses a server with its key."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    server = make_context(replace(config, client_auth=ClientAuth.NONE)).wrap_bio(to_server, to_client, True)
    context = make_client_context(config, check_hostname=True, key=None)
    client = context.wrap_bio(to_client, to_server, server_hostname=host)
    try:
        for _ in range(_FLIGHTS_MAX):
            with suppress(ssl.SSLWantReadError):
                client.do_handshake()
                return None
            with suppress(ssl.SSLWantReadError):
                server.do_handshake()
    except ssl.SSLError as error:
        return str(getattr(error, "verify_message", error)).rstrip(".")
    return "the handshake does not end"
