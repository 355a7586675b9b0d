"""Presents Java's view of krb5.conf to MIT's library, which reads the list of files in KRB5_CONFIG.

What Java takes from system properties goes into a file in memory, before the user's own.
"""

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import cache
from typing import IO, Final

from barnabas.base.text import NotTextError, decode_escaped, without_nul
from barnabas.security.errors import SecurityConfigError
from barnabas.system.memory_file import path_of, unnamed_file

REALM_PROPERTY: Final = "java.security.krb5.realm"
KDC_PROPERTY: Final = "java.security.krb5.kdc"
_DEFAULT_PATH: Final = "/etc/krb5.conf"
_BYTES_MAX: Final = 1024 * 1024
_WORD: Final = r"(?a)[\w.-]+"
_TIMEOUT: Final = b"[libdefaults]\nrequest_timeout = 15s\n"
"""Without it, MIT Kerberos 1.22 waits for ever on a KDC that has accepted a connection."""


@cache
def _in_memory(content: bytes) -> IO[bytes]:
    return unnamed_file(content)


@cache
def _default_paths() -> tuple[str, ...]:
    """Return the files that the library reads while KRB5_CONFIG is not set. Each build has its own list."""
    with suppress(ImportError, OSError, AttributeError):  # a missing extra is reported later
        from gssapi.raw import creds  # noqa: PLC0415 - needs an extra

        from barnabas.system.kerberos_library import default_config_files  # noqa: PLC0415 - loads ctypes

        return default_config_files(creds.__file__) or (_DEFAULT_PATH,)
    return (_DEFAULT_PATH,)


def _paths() -> list[str]:
    given = os.environ.get("KRB5_CONFIG")
    return list(_default_paths()) if given is None else given.split(os.pathsep)


def _read(path: str) -> bytes:
    with suppress(OSError), open(path, "rb") as file:  # the library skips such a file too
        return file.read(_BYTES_MAX)
    return b""


def _of_properties(properties: Mapping[str, str]) -> bytes:
    realm, kdcs = properties.get(REALM_PROPERTY), properties.get(KDC_PROPERTY)
    if not realm and not kdcs:
        return b""
    if not realm or not kdcs:
        raise SecurityConfigError(f"set both -D{REALM_PROPERTY} and -D{KDC_PROPERTY}, or neither")
    hosts: list[str] = []
    for word in kdcs.replace(":", " ").split():
        if not re.fullmatch(_WORD, word):
            raise SecurityConfigError(f"-D{KDC_PROPERTY} must be host names, separated by colons")
        if word.isdecimal() and hosts:  # Java takes a port for another host, and asks port 88 of the first
            hosts.insert(-1, f"{hosts[-1]}:{word}")
        else:
            hosts.append(word)
    if not (re.fullmatch(_WORD, realm) and hosts):
        raise SecurityConfigError(f"-D{REALM_PROPERTY} and -D{KDC_PROPERTY} must name a realm and its KDC")
    lines = ["[libdefaults]", f"default_realm = {realm}", "[realms]", f"{realm} = {{"]
    lines += [*(f"kdc = {host}" for host in hosts), "}*", ""]  # the star hides the realm in later files
    return "\n".join(lines).encode()


def _text(path: str, content: bytes) -> str:
    try:
        return without_nul(decode_escaped(content))  # the library takes names as bytes
    except NotTextError as error:
        raise SecurityConfigError(f"cannot read {path}: {error}") from None


def _readable_by_library(path: str) -> str:
    """Return `path`, or a copy if the library would skip a section: after a byte order mark, or indented."""
    content = _read(path)
    readable = _text(path, content).encode("utf-8", "surrogateescape")
    first = re.search(rb"(?m)^([ \t]*)\[", readable)
    if first is not None and first[1]:
        readable = re.sub(rb"(?m)^[ \t]+", b"", readable)
    return path if readable == content else path_of(_in_memory(readable))


def apply_java_view(properties: Mapping[str, str], *, limits_requests: bool = False) -> None:
    """Have the whole process see the realm of Java's system properties. Raises SecurityConfigError.

    Args:
        limits_requests: give up on a silent KDC, unless krb5.conf has its own `request_timeout`.
    """
    try:
        paths = [_readable_by_library(path) for path in _paths()]
        if first := _of_properties(properties):
            paths.insert(0, path_of(_in_memory(first)))
        if limits_requests:
            paths.append(path_of(_in_memory(_TIMEOUT)))
    except OSError as error:
        raise SecurityConfigError(f"cannot pass Kerberos its configuration: {error.strerror}") from None
    if (paths := list(dict.fromkeys(paths))) != _paths():
        os.environ["KRB5_CONFIG"] = os.pathsep.join(paths)


def _domain_realms() -> Iterator[tuple[str, str]]:
    for path in _paths():
        section = ""
        for line in map(str.strip, _text(path, _read(path)).splitlines()):
            if line.startswith("["):
                section = line
            elif section == "[domain_realm]" and (found := re.fullmatch(r"([\w.-]+)\s*=\s*(\S+)", line)):
                yield found[1].lower(), found[2]


def realm_of_host(host: str) -> str | None:
    """Return the realm that `[domain_realm]` gives a host. Included files are not read."""
    realms = dict(reversed(list(_domain_realms())))
    domains = [host]
    for dot in re.finditer(r"\.", host):
        domains += [host[dot.start() :], host[dot.end() :]]
    return next((realms[domain] for domain in domains if domain in realms), None)
