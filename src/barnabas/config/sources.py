"""Settings as text with their origin, and reading them from files and overrides."""

import logging
import re
from collections.abc import Callable, Collection, Iterable
from typing import Final, NamedTuple

from barnabas.base.text import NotTextError, checked_text, decode_escaped, without_nul
from barnabas.config.definitions import broker_definition
from barnabas.config.java_properties import numbered_properties

_log = logging.getLogger(__name__)

FILE_BYTES_MAX: Final = 16 * 1024 * 1024

_DOTTED_KEY: Final = r"[a-z][a-z0-9_-]*(\.[A-Za-z0-9_-]+)+"
_SECURITY_PREFIXES: Final = ("sasl.", "ssl.", "super.")
_SECRET_KEY: Final = (
    r"password|passphrase|secret|secret\.key|jaas\.config|keystore\.key|key\.pem|user\.info|auth\.token"
)
_INVISIBLE: Final = "has a byte order mark, a zero-width space or a no-break space; delete it"


class SettingsError(Exception):
    """The configuration cannot be used; the text is one line for the user."""


class SettingSource(NamedTuple):
    """The origin of a value, for display: `default`, a file's path, `KAFKA_LOG_DIRS`, `--override`."""

    text: str


BUILT_IN: Final = SettingSource("default of this broker")
OVERRIDE: Final = SettingSource("--override")

Values = dict[str, tuple[str, SettingSource]]
"""Key -> its text and source."""

ReadText = Callable[[str], str]


def texts_of(values: Values) -> dict[str, str]:
    return {name: text for name, (text, _) in values.items()}


def read_text_file(path: str) -> str:
    """Read a UTF-8 or UTF-16 file. Bytes that are not UTF-8 become surrogate escapes."""
    with open(path, "rb") as file:
        content = file.read(FILE_BYTES_MAX + 1)
    if len(content) > FILE_BYTES_MAX:
        raise ValueError(f"larger than {FILE_BYTES_MAX} bytes")
    return decode_escaped(content)


def may_exist(path: str, read_text: ReadText) -> bool:
    """An unreadable file counts, so that startup fails instead of ignoring its security settings or data."""
    try:
        read_text(path)
    except (OSError, ValueError) as error:
        return not isinstance(error, FileNotFoundError | NotADirectoryError)
    return True


def read_file(path: str, read_text: ReadText, check: Callable[[str], str] = checked_text) -> str:
    """Return a file's text, or raise SettingsError.

    Args:
        check: returns the text to use, or raises NotTextError.
    """
    try:
        return check(read_text(path))
    except OSError as error:
        raise SettingsError(f"cannot read {path}: {error.strerror or error}") from None
    except ValueError as error:
        raise SettingsError(f"cannot read {path}: {error}") from None


def from_file(
    path: str,
    read_text: ReadText,
    is_key: Callable[[str], bool] | None = None,
    used: Collection[str] = (),
    is_literal: Callable[[str, str], bool] | None = None,
) -> Values:
    """Return what a properties file sets, or raise SettingsError.

    Args:
        is_key: recognizes config keys. With it, a key that may be part of a secret is renamed to
            "line N of PATH", so that all names are safe to print.
        used: other keys than Kafka's whose values become settings.
        is_literal: whether a key's value is used as it is, although its bytes are not UTF-8.
    """
    content = read_file(path, read_text, without_nul)
    # Java's syntax would take these characters for a key or for part of a value, and lose the setting.
    for line, text in enumerate(re.split("\r\n?|\n", content), 1):
        if text.lstrip(" \t\f").startswith(("\ufeff", "\u200b", "\xa0")):
            raise SettingsError(f"{path}: line {line} {_INVISIBLE}")
    try:
        entries = list(numbered_properties(content))
    except ValueError as error:
        raise SettingsError(f"{path}: {error}") from None
    found = {name for _, name, _ in entries}
    # Java's syntax accepts any text, so a file in another format would only lose its security settings.
    if found & {"export", "-"} or content.startswith(("{", "<?xml")):
        raise SettingsError(f"{path} looks like a shell, YAML, JSON or XML file; write KEY=VALUE lines")
    # Checked first, or the lines of a private key would be reported as unknown keys.
    if "-----END" in found:
        raise SettingsError(f"{path}: every line of a PEM value but the last must end with a backslash")
    as_in_java = numbered_properties(content.encode("utf-8", "surrogateescape").decode("latin-1"))
    values, follows_secret = {}, False
    for (line, name, text), (_, _, java_text) in zip(entries, as_in_java, strict=True):
        name = name.strip()
        if re.search("[\udc80-\udcff]", name + text) and not (is_literal and is_literal(name, text)):
            raise SettingsError(f"cannot read {path}: {NotTextError(line)}, or use \\uXXXX escapes")
        if re.search("[\ufeff\u200b]", name):
            raise SettingsError(f"{path}: line {line} {_INVISIBLE}")
        if is_key is not None:
            # A line break can separate a secret from its key, so such a line is known only by its number.
            is_stray = not is_key(name) and (
                follows_secret or not text or not re.fullmatch(_DOTTED_KEY, name)
            )
            follows_secret = is_stray or bool(re.search(f"({_SECRET_KEY})$", name))
            if is_stray:
                name = f"line {line} of {path}"
            elif not follows_secret and is_key(name) and re.search(rf"\.({_SECRET_KEY})\s*=", text):
                raise SettingsError(f"{path}: line {line}: the value of {name} runs into the next setting")
        if text != java_text and (name in used or _affects_logins(name)):
            _log.warning(
                "%s: line %d: Apache Kafka would misread the non-ASCII text of %s; use \\uXXXX escapes",
                path,
                line,
                name,
            )
        values[name] = (text, SettingSource(path))
    return values


def _affects_logins(name: str) -> bool:
    """Return whether a key has the type of a password, or is another security setting."""
    definition = broker_definition(name)
    return definition is not None and (definition.sensitive or definition.name.startswith(_SECURITY_PREFIXES))


def from_overrides(overrides: Iterable[str]) -> Values:
    """Return what KEY=VALUE arguments set, or raise SettingsError."""
    found = {}
    for override in overrides:
        name, equals, text = override.partition("=")
        key, *rest = re.split(r"[:\s]", name.strip())  # the rest may be a secret
        if rest or not equals or not key:
            raise SettingsError(f"--override {key!r} is not KEY=VALUE")
        found[key] = (text.strip(), OVERRIDE)
    return found
