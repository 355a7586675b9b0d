"""How a connection ends when the broker shuts down."""

import pytest

from barnabas.protocol import messages as m
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire


def test_shutdown_resets_a_connection_that_has_only_asked_for_versions(tmp_path):
    """franz-go retries after a reset, but fails its buffered records if such a stream just ends."""
    with ThreadedBroker(tmp_path) as broker:
        silent, new, used = (Wire(broker.port) for _ in range(3))
        new.ask(m.ApiVersionsRequest(), 0)
        for client in (new, used):
            client.ask(m.ApiVersionsRequest(client_software_name="a", client_software_version="1"), 3)
        used.ask(m.MetadataRequest(topics=[]), 12)
    for client in (silent, new):
        with pytest.raises(ConnectionResetError):
            client.sock.recv(1)
    assert used.sock.recv(1) == b""
    for client in (silent, new, used):
        client.close()
