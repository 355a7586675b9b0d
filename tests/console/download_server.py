"""A web server that sends one download, over the console's protocol."""

import socket
import threading
from contextlib import contextmanager

import uvicorn

from barnabas.client.errors import ClientError
from barnabas.operations.web import bounded_protocol
from barnabas.operations.web.console.download import Download


@contextmanager
def serving(pieces, other=None):
    """Yield the port of a server whose response is a download of `pieces()`. `other` serves /other."""

    async def app(scope, receive, send):
        respond = other if scope["path"] == "/other" else Download("orders.jsonl", pieces())
        await respond(scope, receive, send)

    protocol = bounded_protocol.BoundedProtocol
    config = uvicorn.Config(app, http=protocol, ws="none", loop="asyncio", lifespan="off", log_config=None)
    server = uvicorn.Server(config)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=server.run, args=([listener],))
        thread.start()
        try:
            yield listener.getsockname()[1]
        finally:
            server.should_exit = True
            thread.join()


def failing():
    yield b"{}\n"
    raise ClientError("offset 7 is out of range")
