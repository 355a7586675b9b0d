"""A Kerberos realm with MIT's KDC, for test brokers. All its files are in one folder.

Kerberos libraries have one configuration in a process, and cache tickets by the service's name. So all
brokers of a process share one realm, whose KDC runs while any of them is open.
"""

from __future__ import annotations

import os
import re
import secrets
import shutil
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from barnabas.system.sockets import reserve_port
from barnabas.testing.processes import FORK_SERVER, TIMEOUT_S, NodeProcess, StartupError, wait_while

REALM: Final = "BARNABAS.TEST"
SERVICE: Final = "kafka"
SERVICE_HOST: Final = "localhost"
"""Java names the service by a reverse lookup of an address, and other clients do not. This name suits all."""

_PROGRAMS: Final = ("krb5kdc", "kdb5_util", "kadmin.local")
_NAME: Final = r"(?a)\w[\w.-]{0,63}(/\w[\w.-]{0,63})?"


def _find_programs() -> Path:
    """Return the folder with MIT's programs. It is an sbin, which a user's PATH often lacks."""
    path = [Path(one) for one in os.get_exec_path()]
    bundled = Path(sys.executable).parent.parent / "sbin"
    for folder in (bundled, *path, *(one.parent / "sbin" for one in path)):
        if all(shutil.which(name, path=folder) for name in _PROGRAMS):
            return folder.absolute()
    raise StartupError(
        f"Kerberos needs MIT's {', '.join(_PROGRAMS)} on the PATH. Install krb5 from conda-forge or "
        "Homebrew, krb5-kdc and krb5-admin-server on Debian and Ubuntu, or krb5-server on Fedora"
    )


def check_user(name: str) -> None:
    if not re.fullmatch(_NAME, name) or name.partition("/")[0] in ("K", "krbtgt", "kadmin"):
        raise ValueError(
            f"{name!r} cannot be a Kerberos user; use letters, digits and ._- as NAME or NAME/HOST"
        )


@dataclass(frozen=True, slots=True)
class KerberosLogin:
    """What a client needs to log in as one Kerberos user.

    Attributes:
        environment: the variables that make it the user of MIT's library, which librdkafka, kafka-python and
            aiokafka use. They apply to a whole process.
    """

    principal: str
    keytab: str
    krb5_conf: str
    service_name: str
    environment: dict[str, str]


class Realm:
    """Creates a realm in `directory`. Raises StartupError."""

    def __init__(self, directory: Path, port: int, name: str = REALM) -> None:
        self.name, self.port, self.directory = name, port, directory
        self.krb5_conf = directory / "krb5.conf"
        self._programs = _find_programs()
        self._logins: dict[str, KerberosLogin] = {}
        self._lock = threading.Lock()
        self.kdc: NodeProcess | None = None
        self._write_configuration()
        self._run("kdb5_util", "create", "-s", "-P", secrets.token_hex(16))

    def _write_configuration(self) -> None:
        self.krb5_conf.write_text(
            f"[libdefaults]\n default_realm = {self.name}\n udp_preference_limit = 1\n"
            " dns_lookup_kdc = false\n dns_lookup_realm = false\n dns_canonicalize_hostname = false\n"
            ' rdns = false\n qualify_shortname = ""\n'
            f"[realms]\n {self.name} = {{\n  kdc = 127.0.0.1:{self.port}\n }}\n"
            f"[domain_realm]\n {SERVICE_HOST} = {self.name}\n",
            "utf-8",
        )
        # A copy that was unpacked and not installed does not know where its plugins are.
        plugins = self._programs.parent / "lib/krb5/plugins/kdb"
        (self.directory / "kdc.conf").write_text(
            f'[kdcdefaults]\n kdc_listen = ""\n kdc_tcp_listen = 127.0.0.1:{self.port}\n'
            f"[realms]\n {self.name} = {{\n  database_name = {self.directory / 'principals'}\n"
            f"  key_stash_file = {self.directory / 'stash'}\n  max_life = 30d\n }}\n"
            f"[logging]\n default = FILE:{self.directory / 'kdc.log'}\n"
            + (f"[dbmodules]\n db_module_dir = {plugins}\n" if plugins.is_dir() else ""),
            "utf-8",
        )

    @property
    def _environment(self) -> dict[str, str]:
        return {key: text for key, text in os.environ.items() if not key.startswith("KRB5")} | {
            "KRB5_CONFIG": str(self.krb5_conf),
            "KRB5_KDC_PROFILE": str(self.directory / "kdc.conf"),
            "KRB5CCNAME": "MEMORY:",
        }

    def _run(self, program: str, *arguments: str) -> None:
        command = [str(self._programs / program), *arguments]
        try:
            done = subprocess.run(
                command,
                env=self._environment,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=TIMEOUT_S,
                check=False,
            )
        except (OSError, subprocess.TimeoutExpired) as error:
            raise StartupError(f"{program} failed: {error}") from None
        if done.returncode:
            raise StartupError(f"{program} {arguments[0]} failed: {done.stderr.decode(errors='replace')}")

    def administer(self, *request: str) -> None:
        """Run a request of `kadmin`, such as `modprinc -maxlife 10s alice`."""
        self._run("kadmin.local", "-p", "admin", *request)  # a user id in a container may have no name

    def login(self, user: str) -> KerberosLogin:
        """Return a user's keytab and settings, and create the user if it is new."""
        check_user(user)
        with self._lock:
            if user not in self._logins:
                stem = self.directory / f"{len(self._logins)}-{user.replace('/', '_')}"
                keytab, conf = f"{stem}.keytab", str(self.krb5_conf)
                self.administer("addprinc", "-randkey", user)
                self.administer("ktadd", "-k", keytab, "-norandkey", user)
                variables = {
                    "KRB5_CONFIG": conf,
                    "KRB5_CLIENT_KTNAME": f"FILE:{keytab}",
                    "KRB5CCNAME": f"FILE:{stem}.tickets",
                }
                self._logins[user] = KerberosLogin(f"{user}@{self.name}", keytab, conf, SERVICE, variables)
            return self._logins[user]

    def tickets(self) -> dict[Path, bytes]:
        """Return the content of each ticket cache."""
        found = {}
        for cache in self.directory.glob("*.tickets"):
            with suppress(FileNotFoundError):
                found[cache] = cache.read_bytes()
        return found

    def delete_tickets(self, kept: Mapping[Path, bytes] | None = None) -> None:
        """Delete the ticket caches. Clients get new tickets with their keytabs.

        librdkafka runs `kinit` for the principal in its settings, which puts that user into the cache of the
        environment's user. Every later client would then log in as that user.

        Args:
            kept: an earlier result of `tickets`. A cache stays unless `kinit` has replaced it since.
        """
        for cache, content in self.tickets().items():
            if not (kept and cache in kept and content.startswith(kept[cache])):
                cache.unlink(missing_ok=True)

    @contextmanager
    def serving(self) -> Iterator[Realm]:
        """Run the KDC. It is a child of the fork server, so it ends with this process."""
        log = self.directory / "kdc.log"
        command = [str(self._programs / "krb5kdc"), "-n"]
        kdc = self.kdc = NodeProcess({"program": command, "environ": self._environment, "log": str(log)})

        def obstacle() -> str:
            if not kdc.is_alive:
                raise StartupError(f"the KDC has exited: {log.read_text('utf-8', 'replace')[-2000:]}")
            with socket.socket() as probe:
                return "the KDC does not listen" if probe.connect_ex(("127.0.0.1", self.port)) else ""

        try:
            wait_while(obstacle)
            yield self
        finally:
            kdc.end(cleanly=False)


class _SharedRealm:
    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._realm: Realm | None = None
        self._owner = 0
        self._port = ExitStack()
        self._running = ExitStack()
        self._users = 0

    def _current(self) -> Realm:
        if self._realm is None or self._owner != os.getpid() or not self._realm.directory.exists():
            self._port.close()
            port = reserve_port(self._port, "127.0.0.1", 0)
            self._realm = Realm(Path(FORK_SERVER.make_directory()), port)
            self._owner, self._users, self._running = os.getpid(), 0, ExitStack()
        return self._realm

    @contextmanager
    def use(self, default_user: str) -> Iterator[Realm]:
        """Keep the KDC running, and this process's environment set for `default_user`."""
        with self._lock:
            realm = self._current()
            if not self._users:
                with ExitStack() as running:
                    running.enter_context(_with_variables(realm.login(default_user).environment))
                    running.enter_context(realm.serving())
                    self._running = running.pop_all()
            self._users += 1
            of_other_brokers = realm.tickets()
        try:
            yield realm
        finally:
            with self._lock:
                self._users -= realm is self._realm
                realm.delete_tickets(of_other_brokers if self._users else None)
                if not self._users:
                    self._running.close()


@contextmanager
def _with_variables(variables: dict[str, str]) -> Iterator[None]:
    before = {name: os.environ[name] for name in variables if name in os.environ}
    os.environ.update(variables)
    try:
        yield
    finally:
        for name in variables:
            os.environ.pop(name, None)
        os.environ.update(before)


SHARED_REALM: Final = _SharedRealm()
