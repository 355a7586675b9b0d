"""A disposable PostgreSQL server on loopback: Debian's if it is installed, or else conda-forge's."""

import contextlib
import os
import pwd
import secrets
import signal
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import psycopg2

from harness import toolchain
from harness.ports import free_ports
from harness.waiting import retry

DEBIAN = Path("/usr/lib/postgresql")
SETTINGS = (
    "listen_addresses=127.0.0.1", "unix_socket_directories=", "max_connections=300", "fsync=off",
    "autovacuum=off",
)  # fmt: skip


def _programs(folder: Path) -> Path:
    if installed := sorted(DEBIAN.glob("*/bin/initdb")):
        return installed[-1].parent
    # The server's user cannot read root's cache.
    return toolchain.conda_program("postgresql", "initdb", folder if os.geteuid() == 0 else None).parent


@dataclass
class PostgresServer:
    """A server that keeps its port and data from `stop` to `start`."""

    url: str
    log: Path
    spawn: Callable[..., subprocess.Popen[bytes]]
    process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        with self.log.open("a") as log:
            self.process = self.spawn(stderr=log)
        _wait_for_startup(self.url, self.log)

    def stop(self) -> None:
        if self.process:
            self.process.send_signal(signal.SIGINT)  # SIGTERM would wait for its clients
            self.process.wait()


@contextlib.contextmanager
def running_postgres() -> Iterator[str]:
    """Start a server and yield its URL. Raises ToolchainMissingError."""
    with postgres_server() as server:
        yield server.url


@contextlib.contextmanager
def postgres_server() -> Iterator[PostgresServer]:
    """Start a server. Raises ToolchainMissingError."""
    with tempfile.TemporaryDirectory(prefix="barnabas-postgres-") as name:
        folder = Path(name)
        programs, password = _programs(folder), secrets.token_hex(8)
        (folder / "password").write_text(password)
        options = {"cwd": folder, "stdout": subprocess.DEVNULL}
        if os.geteuid() == 0:  # PostgreSQL refuses to run as root
            nobody = pwd.getpwnam("nobody")
            for path in (folder, folder / "password"):
                os.chown(path, nobody.pw_uid, nobody.pw_gid)
            options |= {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
        login = ["--username=tests", "--pwfile=password", "--auth=scram-sha-256"]
        initdb = [programs / "initdb", *login, "--no-sync", "--no-locale", "--encoding=UTF8", "data"]
        subprocess.run(initdb, check=True, **options)
        (port,) = free_ports(1)
        url = f"postgresql://tests:{password}@127.0.0.1:{port}/postgres"
        command = [programs / "postgres", "-D", "data", "-p", str(port), *(f"--{one}" for one in SETTINGS)]
        server = PostgresServer(url, folder / "log", partial(subprocess.Popen, command, **options))
        try:
            server.start()
            yield server
        finally:
            server.stop()


def _wait_for_startup(url: str, log: Path) -> None:
    try:
        retry(lambda: psycopg2.connect(url), psycopg2.OperationalError).close()
    except AssertionError as error:
        error.add_note(log.read_text())
        raise


def create_database(server_url: str) -> str:
    """Create an empty database and return its URL."""
    name = f"test_{secrets.token_hex(4)}"
    with contextlib.closing(psycopg2.connect(server_url)) as connection:
        connection.autocommit = True
        connection.cursor().execute(f"CREATE DATABASE {name}")
    return f"{server_url.rpartition('/')[0]}/{name}"
