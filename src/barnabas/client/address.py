"""Parses and formats HOST:PORT addresses."""

DEFAULT_PORT = 9092
PORT_MAX = 65535


def parse_address(text: str, *, default_port: int | None = DEFAULT_PORT) -> tuple[str, int]:
    """Split `host:port`, `[v6]:port`, `host` or `:port` into host ("" if absent) and port.

    Args:
        default_port: None makes the port required.
    Raises:
        ValueError: no port, or not a number from 0 to 65535, or an IPv6 address without brackets.
    """
    host, port_text = _split(text.strip())
    if port_text is None:
        if default_port is None:
            raise ValueError(f"{text!r} has no port; write HOST:PORT")
        return host, default_port
    if not (port_text.isascii() and port_text.isdigit()) or int(port_text) > PORT_MAX:
        raise ValueError(f"{text!r}: the port must be a number from 0 to {PORT_MAX}")
    return host, int(port_text)


def parse_bootstrap(text: str) -> list[tuple[str, int]]:
    """Parse comma-separated addresses; raise ValueError if there is none."""
    found = [parse_address(_without_listener_name(part)) for part in text.split(",") if part.strip()]
    if not found:
        raise ValueError("no bootstrap server given")
    return [(host or "localhost", port) for host, port in found]


def parse_container_address(text: str) -> tuple[str, int]:
    """Parse the HOST[:PORT] by which containers reach this machine. The port defaults to 0 (any free one)."""
    host, port = parse_address(text, default_port=0)
    if "/" in text or "," in text or host.isdecimal() or host in ("", "0.0.0.0", "::"):
        raise ValueError(
            f"{text!r} is not HOST[:PORT] as containers see it, such as host.docker.internal:29092"
        )
    return host, port


def address_text(host: str, port: int) -> str:
    """Return `host:port`, with brackets around an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _without_listener_name(text: str) -> str:
    """Strip the NAME:// that Kafka's clients accept; raise ValueError if it names a TLS or SASL protocol."""
    name, _, address = text.strip().rpartition("://")
    if name.upper() in ("SSL", "SASL_SSL", "SASL_PLAINTEXT"):
        raise ValueError(f"{text!r}: give HOST:PORT, and set security.protocol with --command-config")
    return address


def _split(text: str) -> tuple[str, str | None]:
    if text.startswith("["):
        host, bracket, rest = text[1:].partition("]")
        if not bracket or (rest and not rest.startswith(":")):
            raise ValueError(f"{text!r}: write an IPv6 address as [ADDRESS]:PORT")
        return host, rest[1:] if rest else None
    if text.count(":") > 1:
        raise ValueError(f"{text!r}: write an IPv6 address as [ADDRESS]:PORT")
    host, colon, port = text.partition(":")
    return host, port if colon else None
