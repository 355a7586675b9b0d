"""Kerberos as Java's `Krb5LoginModule` and `-Djava.security.krb5.conf` configure it."""

import os
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final

from barnabas.security.errors import SecurityConfigError
from barnabas.system.extras import install_hint
from barnabas.system.file_calls import path_of_url

if TYPE_CHECKING:
    from barnabas.security.sasl.kerberos import KerberosClient

LOGIN_MODULE: Final = "com.sun.security.auth.module.Krb5LoginModule"
CONF_PROPERTY: Final = "java.security.krb5.conf"
_SERVICE_KEY: Final = "sasl.kerberos.service.name"


def use_krb5_conf(krb5_conf: str | None) -> None:
    """Have the whole process use this file, if one is given. Raises SecurityConfigError."""
    if krb5_conf:
        try:
            open(krb5_conf, "rb").close()  # the library would silently use its defaults
        except OSError as error:
            raise SecurityConfigError(f"{CONF_PROPERTY}: cannot read {krb5_conf}: {error.strerror}") from None
        os.environ["KRB5_CONFIG"] = os.path.abspath(krb5_conf)


def load_library() -> None:
    """Import `security.sasl.kerberos`, or raise SecurityConfigError with what to install."""
    try:
        import barnabas.security.sasl.kerberos  # noqa: F401, PLC0415
    except ImportError, OSError:
        raise SecurityConfigError(
            f"Kerberos (GSSAPI) needs {install_hint('kerberos')}. On Linux, building it needs a compiler and "
            "Kerberos's headers, which Debian calls libkrb5-dev"
        ) from None


def _file(location: str) -> str:
    path = path_of_url(location) if location.startswith("file:") else location.removeprefix("FILE:")
    return "FILE:" + os.path.abspath(path)


def _has_keytab(options: Mapping[str, str]) -> bool:
    is_named = (
        options.get("useKeyTab", "").lower() == "true" and options.get("principal") and options.get("keyTab")
    )
    return bool(is_named) and os.path.exists(_file(options["keyTab"]).removeprefix("FILE:"))


def keytab_of(options: Mapping[str, str]) -> tuple[str, str] | None:
    """Return a login module's principal and keytab, or None if it uses no keytab."""
    if options.get("useKeyTab", "").lower() != "true":
        return None
    if not options.get("principal") or not options.get("keyTab"):
        raise SecurityConfigError(
            "Krb5LoginModule with useKeyTab=true needs the options principal and keyTab"
        )
    return options["principal"], _file(options["keyTab"])


def kerberos_client(
    get: Callable[[str], str | None], options: Mapping[str, str], log_dir: str | None
) -> KerberosClient:
    """Return the login for a module's options, or without those for librdkafka's properties."""
    names = {options.get("serviceName"), get(_SERVICE_KEY)} - {None, ""}
    if len(names) > 1:
        raise SecurityConfigError(f"{_SERVICE_KEY} and the login module's serviceName differ")
    if not options:
        principal, keytab = get("sasl.kerberos.principal"), get("sasl.kerberos.keytab")
        keytab = _file(keytab) if keytab else None
    elif options.get("useTicketCache", "").lower() == "true" and not _has_keytab(options):
        principal, keytab = options.get("principal"), None
    elif found := keytab_of(options):
        principal, keytab = found
    else:
        raise SecurityConfigError("GSSAPI needs Krb5LoginModule with useKeyTab=true or useTicketCache=true")
    load_library()
    from barnabas.security.sasl.kerberos import KerberosClient  # noqa: PLC0415 - needs an extra

    service = next(iter(names), None) or "kafka"
    return KerberosClient(service, principal, keytab, options.get("ticketCache"), log_dir)
