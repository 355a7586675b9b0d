"""Kerberos for tests: MIT's programs from conda-forge, python-gssapi, and a realm with a running KDC."""

import os
import shutil
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from importlib.machinery import PathFinder
from pathlib import Path

import pytest

from barnabas.security.client_config import ClientSecurity
from barnabas.security.kerberos_config import LOGIN_MODULE
from barnabas.security.sasl.client import Credentials
from barnabas.testing import shutdown
from barnabas.testing.realm import Realm
from harness import toolchain
from harness.ports import reserved_port

BROKER = "kafka/localhost"


def _prefix() -> Path:
    return toolchain.conda_program("krb5 cyrus-sasl", "kinit").parent.parent


def build_environment() -> dict[str, str]:
    """Return the variables with which pip builds python-gssapi against this Kerberos."""
    prefix = _prefix()
    return {"GSSAPI_KRB5CONFIG": str(prefix / "bin/krb5-config"), "LDFLAGS": f"-Wl,-rpath,{prefix / 'lib'}"}


def packages() -> Path:
    """Return the folder of python-gssapi, compiled once for this interpreter. It has no wheels for Linux."""
    target = _prefix() / f"gssapi-{sys.implementation.cache_tag}"
    with toolchain.locked("gssapi"):
        if not target.is_dir():
            partial = target.with_suffix(".partial")
            shutil.rmtree(partial, ignore_errors=True)
            variables = [f"{name}={text}" for name, text in build_environment().items()]
            variables.append("CFLAGS=-O0 -g0")  # optimizing takes most of the build's time
            pip = [sys.executable, "-m", "pip", "install", "--no-cache-dir", f"--target={partial}"]
            command = ["env", *variables, *pip, "--constraint=constraints.txt", "gssapi"]
            toolchain.build(command, toolchain.TESTS.parent)
            partial.rename(target)
    return target


@contextmanager
def installed(scratch: Path) -> Iterator[Path]:
    """Let this process and its children import gssapi and find the KDC. Yield the packages' prefix."""
    try:
        prefix, site = _prefix(), packages()
    except toolchain.ToolchainMissingError as error:
        toolchain.unavailable(str(error))
    is_installed = PathFinder.find_spec("gssapi")  # an earlier test may have imported it from its own folder
    for module in () if is_installed else (*site.glob("decorator*"), site / "gssapi"):
        (scratch / module.name).symlink_to(module)
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(scratch)
        patch.setenv("PYTHONPATH", str(scratch), prepend=os.pathsep if "PYTHONPATH" in os.environ else None)
        patch.setenv("PATH", str(prefix / "sbin"), prepend=os.pathsep)
        patch.setenv("SASL_PATH", str(prefix / "lib/sasl2"))  # GSSAPI for the system's kcat
        patch.setenv("KRB5CCNAME", f"FILE:{scratch}/tickets")
        shutdown()  # a running fork server has the old module path
        try:
            yield prefix
        finally:
            shutdown()


@contextmanager
def running_realm(directory: Path, name: str = "BARNABAS.TEST") -> Iterator[Realm]:
    directory.mkdir(exist_ok=True)
    with ExitStack() as stack:
        yield stack.enter_context(Realm(directory, stack.enter_context(reserved_port()), name).serving())


@contextmanager
def trusted_realm(realm: Realm, directory: Path) -> Iterator[Realm]:
    """Yield a second realm, whose users get tickets for the services of `realm`."""
    before = realm.krb5_conf.read_text()
    with running_realm(directory, "OTHER.TEST") as other:
        across = f"krbtgt/{realm.name}@{other.name}"
        for one in (realm, other):
            one.administer("addprinc", "-pw", "shared", across)
        both = f"[realms]\n {other.name} = {{\n  kdc = 127.0.0.1:{other.port}\n }}\n"
        realm.krb5_conf.write_text(before.replace("[realms]\n", both))
        try:
            yield other
        finally:
            realm.krb5_conf.write_text(before)
            realm.administer("delprinc", "-force", across)


def login_module(realm: Realm, user: str) -> str:
    login = realm.login(user)
    return (
        f'{LOGIN_MODULE} required useKeyTab=true storeKey=true keyTab="{login.keytab}" '
        f'principal="{login.principal}";'
    )


def listener_settings(realm: Realm, *listeners: str) -> dict[str, str]:
    """Return a broker's settings for GSSAPI on these listeners, which Apache Kafka takes too."""
    settings = {"sasl.enabled.mechanisms": "GSSAPI", "sasl.kerberos.service.name": "kafka"}
    for name in listeners:
        settings[f"listener.name.{name.lower()}.gssapi.sasl.jaas.config"] = login_module(realm, BROKER)
    return settings


def client_properties(realm: Realm, user: str) -> dict[str, str]:
    return {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "GSSAPI",
        "sasl.kerberos.service.name": "kafka",
        "sasl.jaas.config": login_module(realm, user),
    }


def credentials(realm: Realm, user: str) -> Credentials:
    found = ClientSecurity.from_lookup(client_properties(realm, user).get).credentials
    assert found is not None
    return found
