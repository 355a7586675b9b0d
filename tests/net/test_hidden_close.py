"""A close is found behind unread bytes, on plaintext and TLS sockets, and the bytes can still be read."""

import select
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from barnabas.net.tls_context import make_context
from barnabas.net.tls_transport import HandshakeProgress, TlsTransport
from barnabas.net.transport import PlaintextTransport
from barnabas.system.features import IS_WINDOWS
from harness.certificates import Certificates
from harness.waiting import wait_until

pytestmark = pytest.mark.skipif(IS_WINDOWS, reason="there, any unread byte may hide a close")


@pytest.fixture(params=["plaintext", "TLS"])
def ends(request, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        peer = socket.create_connection(listener.getsockname())
        accepted = listener.accept()[0]
    accepted.setblocking(False)
    if request.param == "plaintext":
        transport = PlaintextTransport(accepted)
    else:
        certificates = Certificates(tmp_path)
        transport = TlsTransport(accepted, make_context(certificates.config()))
        with ThreadPoolExecutor(1) as pool:
            secured = pool.submit(
                certificates.client_context().wrap_socket, peer, server_hostname="localhost"
            )
            wait_until(lambda: transport.handshake() is HandshakeProgress.DONE, "the handshake")
            peer = secured.result()
    with peer, closing(transport):
        yield transport, peer


def send(transport, peer):
    peer.sendall(b"request")
    assert select.select([transport], [], [], 10)[0]


def test_unread_bytes_of_a_peer_that_stays_are_no_close(ends):
    transport, peer = ends
    assert not transport.may_have_closed()
    send(transport, peer)
    assert not transport.may_have_closed()
    assert select.select([transport], [], [], 0)[0], "the low-water mark stayed raised"
    buffer = bytearray(100)
    assert buffer[: transport.receive_into(buffer)] == b"request"


@pytest.mark.parametrize("has_sent", [True, False])
def test_a_close_is_found(ends, has_sent):
    transport, peer = ends
    if has_sent:
        send(transport, peer)
    peer.shutdown(socket.SHUT_WR)
    wait_until(transport.may_have_closed, "the close")
