"""A disposable MariaDB server on loopback, from Debian's mariadb-server-core, or else conda-forge's MySQL."""

import contextlib
import getpass
import secrets
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pymysql

from harness import toolchain
from harness.ports import free_ports
from harness.waiting import retry

DEBIAN = Path("/usr/sbin/mariadbd")


@contextlib.contextmanager
def running_mariadb() -> Iterator[dict]:
    """Start a server and yield the arguments of `pymysql.connect`. Raises ToolchainMissingError."""
    with tempfile.TemporaryDirectory(prefix="barnabas-mariadb-") as name:
        folder, password = Path(name), secrets.token_hex(8)
        common = ["--no-defaults", f"--datadir={folder / 'data'}", f"--user={getpass.getuser()}"]
        if DEBIAN.exists():
            program, install = DEBIAN, ["mariadb-install-db", *common[:2], "--skip-test-db", "--force"]
        else:
            program = toolchain.conda_program("mysql-server", "mysqld")
            install = [program, *common, "--initialize-insecure"]
        subprocess.run(install, check=True)
        (folder / "users.sql").write_text(
            f"ALTER USER root@localhost IDENTIFIED BY '{password}';\n"
            f"CREATE USER tests IDENTIFIED BY '{password}';\nGRANT ALL ON *.* TO tests WITH GRANT OPTION;\n"
        )
        (port,) = free_ports(1)
        listener = [
            "--bind-address=127.0.0.1",
            f"--port={port}",
            f"--socket={folder}/s",
            "--loose-mysqlx=OFF",
        ]
        login = {"host": "127.0.0.1", "port": port, "user": "tests", "password": password}
        with subprocess.Popen([program, *common, *listener, f"--init-file={folder}/users.sql"]) as server:
            try:
                retry(lambda: pymysql.connect(**login), pymysql.OperationalError).close()
                yield login
            finally:
                server.kill()
