"""The base of the doubles that stand in for a client's connection."""

from barnabas.net.contracts import ClientConnection


class SocketlessConnection(ClientConnection):
    """A fake client connection; a subclass implements `respond` and `close`."""

    listener_name = "PLAINTEXT"
    peer_host = "10.0.0.1"
    is_open = True
    memory = traffic = None
