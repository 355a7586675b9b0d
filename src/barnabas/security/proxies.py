"""Chooses the proxy of an HTTP request from `http_proxy`, `https_proxy` and `no_proxy`.

Only the environment counts: a search for macOS's own proxy settings crashes in a forked process.
"""

import socket
from contextlib import suppress
from ipaddress import IPv6Address, ip_address
from urllib.parse import urlsplit
from urllib.request import getproxies_environment, proxy_bypass_environment  # type: ignore[attr-defined]


def is_this_machine(host: str) -> bool:
    """Whether a host name or IP address leads to this machine on every machine, as loopback does."""
    name = host.lower().removesuffix(".")
    if name == "localhost" or name.endswith(".localhost"):
        return True
    with suppress(OSError, ValueError):
        name = socket.inet_ntoa(socket.inet_aton(name))  # a short form, such as 127.1
    try:
        address = ip_address(name)
    except ValueError:
        return False
    if isinstance(address, IPv6Address):
        address = address.ipv4_mapped or address
    return address.is_loopback or address.is_unspecified


def proxy_for(url: str) -> str | None:
    """Return the URL of the proxy for a request, or None. Raises ValueError for a malformed URL.

    A request to this machine has none, because the proxy would see its login and then call its own loopback.
    """
    parts, proxies = urlsplit(url), getproxies_environment()
    proxy = proxies.get(parts.scheme)
    if not proxy or is_this_machine(parts.hostname or ""):
        return None
    if proxy_bypass_environment(parts.netloc.rpartition("@")[2], proxies):
        return None
    return proxy if "://" in proxy else f"http://{proxy}"


def proxy_note(proxy: str | None) -> str:
    """Return the end of an error message: the proxy's address without its login, or nothing for None."""
    if proxy is None:
        return ""
    return f" (through the proxy {proxy.partition('://')[2].rpartition('@')[2].rstrip('/')})"
