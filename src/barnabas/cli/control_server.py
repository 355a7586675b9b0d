"""`barnabas test-server`: test brokers for other languages, controlled over standard input and output."""

import os
import warnings

import click

from barnabas.exploration.running.shared_trial import SharedTrial
from barnabas.system.child_process import take_input
from barnabas.system.file_calls import set_blocking
from barnabas.testing.control import Control, error_type
from barnabas.testing.json_rpc import JsonRpcServer
from barnabas.testing.processes import shutdown


@click.command("test-server")
def command() -> None:
    """Start and control test brokers with JSON-RPC 2.0 on standard input and output, one message per line.

    The libraries for Java, Go and Node.js run this command. When its input closes, it removes all its brokers
    and their files, and exits.

    \b
    Example request:
      {"jsonrpc": "2.0", "id": 1, "method": "start", "params": {"topics": ["orders"]}}
    """
    try:
        for fd in (0, 1):
            set_blocking(fd)
    except OSError:
        raise click.UsageError("standard input and output must be open") from None
    warnings.simplefilter("ignore", UserWarning)  # `start` and `restart` return them
    control = Control(SharedTrial.join())
    try:
        with open(take_input(), "rb") as requests:
            JsonRpcServer(control.call, _write, error_type).serve(requests)
    except ConnectionError:  # a caller that is killed resets a socket that has unread responses
        pass
    finally:
        control.finish()
        shutdown()


def _write(line: bytes) -> None:
    """Write to standard output unbuffered: Python aborts at exit if a thread holds the buffer's lock."""
    rest = memoryview(line)
    while rest:
        rest = rest[os.write(1, rest) :]
