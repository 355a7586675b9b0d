"""The harness keeps a broker's port from other tests while the broker is down."""

import socket

import pytest

from barnabas.system import features
from harness.broker import BarnabasBroker
from harness.kafka import ApacheKafka

pytestmark = pytest.mark.skipif(not features.IS_LINUX, reason="other systems never assign these ports")


def assert_reserved(port):
    with socket.socket() as other, pytest.raises(OSError, match="in use"):
        other.bind(("127.0.0.1", port))


def test_a_stopped_broker_keeps_its_port(tmp_path):
    with BarnabasBroker(tmp_path) as broker:
        port = broker.port
        broker.stop()
        assert_reserved(port)
        broker.start()
        assert broker.port == port


def test_apache_kafka_has_its_ports_before_it_starts(tmp_path):
    broker = ApacheKafka(tmp_path)
    assert_reserved(broker.port)
    assert_reserved(broker.controller_port)
