"""Dual-stack listeners, and the forms of a host in connection limits."""

import errno
import socket
from contextlib import closing
from pathlib import Path

import pytest

from barnabas.net.listener import Listener
from barnabas.net.listener_config import ListenerConfig
from barnabas.protocol import messages as m
from harness.broker import BarnabasBroker
from harness.wire import Wire
from tests.net.running import Handler, Running, client_of, echo

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("network")]

BOTH = ["127.0.0.1", "::1"]


def served_hosts(directory, overrides=None, host="0.0.0.0"):
    broker = BarnabasBroker(
        directory, overrides={"advertised.listeners": "PLAINTEXT://localhost:9092", **(overrides or {})}
    )
    broker.host, broker.port = host, 9092
    served = []
    with broker:
        for peer in BOTH:
            try:
                with Wire(broker.port, host=peer) as wire:
                    wire.send(m.ApiVersionsRequest(), 0)
                    if wire.sock.recv(4):
                        served.append(peer)
            except OSError:
                continue
    return served


def test_the_ipv4_wildcard_accepts_ipv6_and_logs_it(tmp_path):
    assert served_hosts(tmp_path) == BOTH
    assert "also accepts IPv6" in (tmp_path / "broker.log").read_text()


def test_the_setting_or_javas_option_keeps_a_listener_to_ipv4(tmp_path, monkeypatch):
    assert served_hosts(tmp_path, {"socket.dual.stack.enable": "false"}) == ["127.0.0.1"]
    monkeypatch.setenv("KAFKA_OPTS", "-Djava.net.preferIPv4Stack=true")
    assert served_hosts(tmp_path) == ["127.0.0.1"]


def test_a_broker_starts_with_ipv6_turned_off(tmp_path):
    Path("/proc/sys/net/ipv6/conf/all/disable_ipv6").write_text("1")  # of this test's namespace
    assert served_hosts(tmp_path) == ["127.0.0.1"]


def test_a_listener_binds_on_a_kernel_without_ipv6(monkeypatch):
    real = socket.socket

    def ipv4_only(family, *rest):
        if family == socket.AF_INET6:
            raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")
        return real(family, *rest)

    monkeypatch.setattr(socket, "socket", ipv4_only)
    with closing(Listener(ListenerConfig(host="0.0.0.0"), Handler(echo))) as listener:
        assert listener.is_listening


def test_an_ipv4_peer_keeps_its_plain_address():
    running, handler = Running(), Handler(echo)
    listener = running.reactor.listen(ListenerConfig(host="0.0.0.0"), handler)
    with running, client_of(listener) as client:
        client.ask(b"x")
        assert handler.opened[0].peer_host == "127.0.0.1"
        assert handler.opened[0].id.startswith("127.0.0.1:9092-127.0.0.1:")


@pytest.mark.parametrize(
    ("override", "served"),
    [("localhost:0,[::1]:5", "::1"), ("[0:0:0:0:0:0:0:1]:0", "127.0.0.1"), ("[::FFFF:7f00:1]:0", "::1")],
)
def test_an_override_applies_in_every_form_of_its_host(tmp_path, override, served):
    assert served_hosts(tmp_path, {"max.connections.per.ip.overrides": override}, "[::]") == [served]
