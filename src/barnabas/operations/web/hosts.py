"""Keeps web pages from reading a listener through DNS rebinding.

Such a page makes its own name resolve to this machine, so its requests have that name in the Host header.
"""

from collections.abc import Iterable, Mapping
from ipaddress import ip_address
from urllib.parse import urlsplit


def is_allowed_host(header: str, allowed: Iterable[str]) -> bool:
    """Whether a Host header is localhost, an allowed name or any IP address, none of which can be rebound."""
    try:
        name = urlsplit(f"//{header}").hostname or "?"
        return name in ("localhost", *map(str.lower, allowed)) or bool(ip_address(name))
    except ValueError:
        return False


def is_misdirected(headers: Mapping[str, str], allowed: Iterable[str], *, only_browsers: bool) -> bool:
    """Whether a request must be refused for its Host header.

    Args:
        headers: by their lower-case names.
        only_browsers: programs may use any name, such as a container's, which the broker cannot know.
    """
    if only_browsers and not _may_be_rebound(headers):
        return False
    return not is_allowed_host(headers.get("host", ""), allowed)


def _may_be_rebound(headers: Mapping[str, str]) -> bool:
    """Whether a request may come from a web page whose own name now resolves to this machine.

    Such a page sends a GET without Origin. Its browser adds Accept-Language, which a page cannot remove.
    Node's `fetch` adds that too, but also Sec-Fetch-Mode, which a browser sends only to localhost or over
    HTTPS, and which a page cannot set.
    """
    return "accept-language" in headers and "sec-fetch-mode" not in headers
