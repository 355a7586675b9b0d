"""`config.providers`: values such as ${env:NAME} or ${file:/path:key}, resolved at startup (KIP-421).

Apache Kafka leaves a reference that it cannot resolve in place. Here that is an error, since the literal text
would otherwise become a password or a log directory.
"""

import os
import re
from collections.abc import Mapping
from typing import Final

from barnabas.config.sources import ReadText, SettingsError, from_file, read_file

_PACKAGE: Final = "org.apache.kafka.common.config.provider."
_PARAMETERS: Final = {
    "EnvVarConfigProvider": "param.allowlist.pattern",
    "FileConfigProvider": "param.allowed.paths",
    "DirectoryConfigProvider": "param.allowed.paths",
}
REFERENCE: Final = r"\$\{([^{}:]*):(?:([^}:]*):)?([^}]*)\}"


def provider_names(texts: Mapping[str, str]) -> list[str]:
    return texts.get("config.providers", "").replace(",", " ").split()


def provider_keys(texts: Mapping[str, str]) -> set[str]:
    """Return the valid `config.providers.NAME.*` keys of the declared providers that are supported."""
    return {
        f"config.providers.{name}.{suffix}"
        for name in provider_names(texts)
        if (kind := _kind(name, texts)) in _PARAMETERS
        for suffix in ("class", _PARAMETERS[kind])
    }


def _kind(name: str, texts: Mapping[str, str]) -> str:
    return texts.get(f"config.providers.{name}.class", "").strip().removeprefix(_PACKAGE)


def resolve(text: str, texts: Mapping[str, str], environ: Mapping[str, str], read_text: ReadText) -> str:
    """Replace each `${provider:...}` of a declared provider with its value, which is not scanned again.

    Args:
        texts: all settings, which declare the providers.
    Raises:
        SettingsError: a reference cannot be resolved. The message contains no resolved value.
    """

    def look_up(reference: re.Match[str]) -> str:
        name, path, key = reference.groups("")
        if name not in provider_names(texts):
            return reference[0]
        kind = _kind(name, texts)
        if kind not in _PARAMETERS:
            raise SettingsError(f"config.providers.{name}.class must be one of {', '.join(_PARAMETERS)}")
        limit = texts.get(f"config.providers.{name}.{_PARAMETERS[kind]}")
        if kind == "EnvVarConfigProvider":
            return _variable(f"{path}:{key}" if path else key, limit, environ)
        if kind == "DirectoryConfigProvider":
            return read_file(_allowed(f"{path}/{key}", limit), read_text)
        found = from_file(_allowed(path, limit), read_text, used=(key,))
        if key not in found:
            raise SettingsError(f"{path} does not set {key}")
        return found[key][0]

    return re.sub(REFERENCE, look_up, text)


def _variable(name: str, pattern: str | None, environ: Mapping[str, str]) -> str:
    from barnabas.config.java_regex import compile_java  # noqa: PLC0415

    try:
        if pattern is not None and not compile_java(pattern).fullmatch(name):
            raise SettingsError(f"{name} does not match the provider's allowlist.pattern")
    except ValueError as error:
        raise SettingsError(f"invalid allowlist.pattern: {error}") from None
    if name not in environ:
        raise SettingsError(f"the environment variable {name} is not set")
    return environ[name]


def _allowed(path: str, roots: str | None) -> str:
    from pathlib import PurePath  # noqa: PLC0415 - slow to import

    target = PurePath(os.path.abspath(path))
    if roots and not any(target.is_relative_to(root.strip()) for root in roots.split(",")):
        raise SettingsError(f"{path} is outside the provider's allowed.paths")
    return path
