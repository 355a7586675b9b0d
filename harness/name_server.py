"""A stub name server for processes in isolated `Namespaces`."""

import socket
import struct
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from socketserver import BaseRequestHandler, UDPServer
from threading import Thread

_HEADER_BYTES = 12
_TYPE_A, _FOUND, _NO_SUCH_NAME, _QUESTION_NAME = 1, 0x8180, 0x8183, 0xC00C


def _response(query: bytes, names: Mapping[str, Sequence[str]]) -> bytes:
    labels, at = [], _HEADER_BYTES
    while length := query[at]:
        labels.append(query[at + 1 : at + 1 + length].decode())
        at += 1 + length
    name = ".".join(labels)
    addresses = names.get(name, ()) if int.from_bytes(query[at + 1 : at + 3]) == _TYPE_A else ()
    header = query[:2] + struct.pack(
        ">5H", _FOUND if name in names else _NO_SUCH_NAME, 1, len(addresses), 0, 0
    )
    record = struct.pack(">3HIH", _QUESTION_NAME, _TYPE_A, 1, 0, 4)
    return (
        header + query[_HEADER_BYTES : at + 5] + b"".join(record + socket.inet_aton(ip) for ip in addresses)
    )


@contextmanager
def name_server(host: str, names: Mapping[str, Sequence[str]] | None) -> Iterator[None]:
    """Serve the IPv4 addresses in `names`, which may change meanwhile. With None, never respond."""

    class Handler(BaseRequestHandler):
        def handle(self) -> None:
            query, sock = self.request
            if names is not None:
                sock.sendto(_response(query, names), self.client_address)

    with UDPServer((host, 53), Handler) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()


def resolving_with(servers: Sequence[str], directory: Path) -> list[str]:
    """Return a command prefix that gives one process a resolv.conf of its own."""
    path = directory / "resolv.conf"
    path.write_text("".join(f"nameserver {server}\n" for server in servers))
    return ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"', str(path)]
