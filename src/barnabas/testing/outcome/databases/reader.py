"""Reads all user tables of a database in one snapshot, leaving out auto-generated key values.

The database driver is imported on first use. It is handed a socket that is already connected. So no option in
the URL can make it connect to another server, and shutting the socket down aborts a read at any point.
"""

import os
import re
import socket
import threading
from collections.abc import Callable
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Final

from barnabas.system.extras import install_hint
from barnabas.testing.outcome.databases.login import Login
from barnabas.testing.outcome.tables import TIMEOUT_S, Tables, UnreadableError
from barnabas.testing.processes import now_s
from barnabas.testing.proxy import shut_down_socket

_MODULES: Final = {
    "postgres": "postgresql",
    "postgresql": "postgresql",
    "mysql": "mysql",
    "mariadb": "mysql",
    "postgis": "postgresql",
    "mysql2": "mysql",
}
_SCHEME: Final = re.compile(r"(?:[\w-]+:)*(\w+)(?:\+[\w.-]+)?://")


def reader_for(url: str) -> Callable[[], Tables] | None:
    """Return a function that reads the tables at a PostgreSQL, MySQL or MariaDB URL, or None for other URLs.

    That function raises UnreadableError if it fails.
    """
    scheme = _SCHEME.match(url.lower())
    if not scheme or scheme[1] not in _MODULES:
        return None
    return partial(_read_server, _MODULES[scheme[1]], Login.of(url))


def read_sqlite(path: str | os.PathLike[str]) -> Tables:
    """Return the tables of a SQLite file. The result is empty if the file does not exist.

    Raises UnreadableError if the file cannot be read.
    """
    from barnabas.testing.outcome.databases import sqlite  # noqa: PLC0415 - Python can be built without SQLite

    try:
        return sqlite.read(Path(path).resolve()) if Path(path).exists() else {}
    except (UnreadableError, OSError) as error:
        raise UnreadableError(f"cannot read {path}: {error}") from None


def _read_server(module: str, login: Login) -> Tables:
    try:
        read: Callable[[Login, socket.socket], Tables] = import_module(f"{__package__}.{module}").read
    except ImportError:
        raise UnreadableError(f"reading the tables needs {install_hint('databases')}") from None
    deadline_s = now_s() + TIMEOUT_S
    try:
        # TLS detaches the socket that it wraps, so the timer needs a duplicate.
        with socket.create_connection((login.host, login.port), TIMEOUT_S) as server, server.dup() as spare:
            server.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            timer = threading.Timer(deadline_s - now_s(), shut_down_socket, [spare])
            timer.daemon = True
            timer.start()
            try:
                return read(login, server)
            finally:
                timer.cancel()
                shut_down_socket(spare)
    except Exception as error:  # a driver may raise anything at a response that it does not expect
        reason = str(error) or type(error).__name__
    if now_s() >= deadline_s - 0.05:  # this clock is coarser than the timer's
        reason = f"it took more than {TIMEOUT_S} s; a table may be locked"
    for password in filter(None, (login.password, os.environ.get("PGPASSWORD"))):
        reason = re.sub(rf"(?<!\w){re.escape(password)}(?!\w)", "***", reason)
    raise UnreadableError(f"cannot read the database at {login.host}:{login.port}: {reason}")
