"""A process that imports the broker's code once, and then forks a process for each test broker.

A test broker thus starts in milliseconds, can be killed with a real `kill -9`, and does not affect the test's
process.

The test process keeps one connection to this server. Over that connection, it passes a socket for each broker
or controller to start. When the connection closes or the test process dies, the server kills all the brokers
and controllers and removes their files.
"""

import json
import os
import tempfile
from contextlib import suppress
from typing import Final

from barnabas.system import file_calls, forking

_PROGRAM: Final = "barnabas.testing.in_broker.node_program"


def main() -> None:
    host, parent = forking.become_server(_PROGRAM), os.getppid()
    root = tempfile.mkdtemp(prefix="barnabas-")
    try:
        with suppress(ConnectionError):
            host.sendall(json.dumps({"root": root}).encode() + b"\n")
            forking.serve(host, _PROGRAM, parent)
    finally:
        file_calls.remove_tree(root)
    os._exit(0)  # the test process is waiting, and there is nothing to finalize


if __name__ == "__main__":
    main()
