"""The calls of python-gssapi that both sides of a Kerberos login make. It needs the `kerberos` extra."""

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

from gssapi import raw

from barnabas.security.errors import SecurityConfigError
from barnabas.security.keytab import PrincipalKeys, first_name

KERBEROS: Final = raw.MechType.kerberos
_UNSPECIFIED_FAILURE: Final = 13 << 16


def reason_of(error: Any) -> str:
    """Describe an error of the library. Its minor status is the reason, if there is one."""
    reasons = error.get_all_statuses(error.min_code or error.maj_code, not error.min_code)
    is_vague = all(reason.startswith("Unknown code") for reason in reasons)
    if error.min_code and (is_vague or error.routine_code != _UNSPECIFIED_FAILURE):
        reasons += error.get_all_statuses(error.maj_code, True)
    return "; ".join(reasons)


@contextmanager
def failing_as(kind: type[Exception], context: str) -> Iterator[None]:
    """Raise the errors of the library, and those of reading a keytab, as `kind`."""
    try:
        yield
    except raw.GSSError as error:
        raise kind(f"{context}: {reason_of(error)}") from None
    except OSError as error:
        raise kind(f"{context}: {error.strerror or error}") from None


def principal_name(text: str) -> Any:
    return raw.import_name(text.encode(errors="surrogateescape"), raw.NameType.kerberos_principal)


def text_of(name: Any) -> str:
    """Return a name as a principal with its realm."""
    return str(raw.display_name(raw.canonicalize_name(name, KERBEROS)).name.decode(errors="surrogateescape"))


def acquire(store: dict[str, str], principal: str | None, usage: str) -> Any:
    """Return the library's result, which has the credential in `creds` and its seconds in `lifetime`."""
    if not hasattr(raw, "acquire_cred_from"):
        raise SecurityConfigError("Kerberos needs a python-gssapi that was built with MIT Kerberos")
    entries = {key.encode(): os.fsencode(text) for key, text in store.items()}
    name = principal_name(principal) if principal else None
    return raw.acquire_cred_from(entries or None, name, mechs=[KERBEROS], usage=usage)


def default_realm() -> str:
    """Return that of krb5.conf, or "" if it has none."""
    with suppress(raw.GSSError):
        return text_of(principal_name("any")).partition("@")[2]
    return ""


def first_principal(keytab: str) -> str:
    """Return the first principal in a keytab, or raise SecurityConfigError."""
    with failing_as(SecurityConfigError, f"cannot use a key in {keytab}"):
        realm, *components = first_name(keytab.removeprefix("FILE:"))
        escaped = (re.sub(rb"[/@\\]", rb"\\\g<0>", part) for part in components)
        return (b"/".join(escaped) + b"@" + realm).decode(errors="surrogateescape")


def principal_keys(principal: str, keytab: str) -> PrincipalKeys:
    """Return the principal's keys in a keytab, or raise SecurityConfigError. This asks no KDC."""
    with failing_as(SecurityConfigError, f"cannot resolve the principal {principal} with krb5.conf"):
        full = text_of(principal_name(principal)).encode(errors="surrogateescape")
    with failing_as(SecurityConfigError, f"cannot use the key of {principal} in {keytab}"):
        *components, realm = (re.sub(rb"\\(.)", rb"\1", part) for part in re.split(rb"(?<!\\)[/@]", full))
        return PrincipalKeys(keytab.removeprefix("FILE:"), [realm, *components])
