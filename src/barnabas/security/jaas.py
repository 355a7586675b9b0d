"""JAAS configuration: the value of `sasl.jaas.config`, and files with named sections.

Errors give a position and never quote the text, since any part of it may be a password.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from barnabas.base.text import NotTextError, check_parsed, explain_syntax_error, marked_text
from barnabas.config.definitions import BROKER
from barnabas.config.java_options import expand_properties
from barnabas.config.sources import SettingsError, read_file, read_text_file
from barnabas.security.errors import SecurityConfigError
from barnabas.system.file_calls import path_of_url

JAAS_FILE: Final = "java.security.auth.login.config"

_TOKEN: Final = re.compile(
    r"""(?P<skip>[\x00-\x20]+|//[^\r\n]*|/\*.*?\*/)
      | (?P<quoted>"(?:[^"\\\r\n]|\\.)*"|'(?:[^'\\\r\n]|\\.)*')
      | (?P<word>[^\x00-\x20"'=;{}/]+)
      | .""",
    re.VERBOSE | re.DOTALL,
)
_ESCAPE: Final = re.compile(r"\\(?:([0-3][0-7]{2}|[0-7]{1,2})|(.))", re.DOTALL)
_CONTROLS: Final = dict(zip("abfnrtv", "\a\b\f\n\r\t\v", strict=True))
_JAVA_FILE_TEXT: Final = r'(?s)".*|(?![-0-9.])[-0-9.A-Za-z_$*\xa0-\U0010ffff]+'
_JAVA_SETTING_TEXT: Final = r"""(?s)["'].*|(?![-0-9.])[-0-9.A-Za-z_$\xa0-\U0010ffff]+"""
_FLAGS: Final = ("required", "requisite", "sufficient", "optional")
_TEXT: Final = "a word or a quoted string"
_END: Final = "the end"
_OPTIONS: Final = {
    "PLAIN": r"(?s)username|password|user_.*",
    "SCRAM": r"username|password|tokenauth",
    "OAUTHBEARER": r"clientId|clientSecret|scope|extension_.*",
    "GSSAPI": r"principal|keyTab|useKeyTab|storeKey|isInitiator|serviceName|useTicketCache|ticketCache"
    r"|doNotPrompt|refreshKrb5Config",
}
_HTTPS_OPTIONS: Final = r"ssl\.((key|trust)store\..*|key\.password|enabled\.protocols|cipher\.suites)"


@dataclass(frozen=True, slots=True)
class LoginModule:
    name: str
    options: dict[str, str] = field(repr=False)
    needs_quotes: list[str] = field(default_factory=list, compare=False)
    """The positions of option names and values that Java accepts only in double quotes."""


def parse_jaas(text: str) -> LoginModule:
    """Return the single login module of a `sasl.jaas.config`, or raise SecurityConfigError."""
    parser = _Parser(text, "sasl.jaas.config")
    module = parser.module()
    parser.take(_END)
    return module


def parse_jaas_file(text: str, path: str, properties: Mapping[str, str]) -> dict[str, list[LoginModule]]:
    """Return the login modules of each section of a file, or raise SecurityConfigError.

    Args:
        properties: Java system properties, for `${name}` in values.
    """
    parser = _Parser(text, path, properties)
    sections: dict[str, list[LoginModule]] = {}
    while parser.kind != _END:
        if parser.value in sections:
            raise parser.error("a second section with the same name")
        modules = sections[parser.take(_TEXT)] = []
        parser.take("'{'")
        while parser.kind == _TEXT:
            modules.append(parser.module())
        parser.take("'}'")
        parser.take("';'")
    return sections


def read_jaas_file(location: str, properties: Mapping[str, str]) -> dict[str, list[LoginModule]]:
    """Return the sections of the file that JAAS_FILE names, or raise SecurityConfigError."""
    try:
        path = expand_properties(location, properties)
        path = path_of_url(path) if path.startswith("file:") else path
        sections = parse_jaas_file(read_file(path, read_text_file, marked_text), path, properties)
        check_parsed({name: [(one.name, one.options) for one in found] for name, found in sections.items()})
        return sections
    except NotTextError as error:
        raise SecurityConfigError(f"cannot read {path}: {error}") from None
    except KeyError as error:
        raise SecurityConfigError(f"{JAAS_FILE}: no -D option in KAFKA_OPTS sets {error}") from None
    except SettingsError as error:
        raise SecurityConfigError(str(error)) from None


def unused_options(mechanism: str, names: Iterable[str], *, uses_https: bool) -> list[str]:
    """Return the options of a login module that do nothing, for a warning.

    Args:
        uses_https: whether an identity provider is reached over TLS.
    Raises:
        SecurityConfigError: ignoring an option could trust the wrong identity provider.
    """
    unused = []
    for name in names:
        shown = name if re.fullmatch(r"(?a)[a-z][\w.-]*", name) else "an option with a malformed name"
        if uses_https and name.startswith("ssl."):
            if name not in BROKER or name.endswith(".class"):
                raise SecurityConfigError(f"the login module's option {shown} is not supported")
            if re.fullmatch(_HTTPS_OPTIONS, name):
                continue
        if not re.fullmatch(_OPTIONS[mechanism.partition("-")[0]], name):
            unused.append(shown)
    return unused


class _Parser:
    def __init__(self, text: str, source: str, properties: Mapping[str, str] | None = None) -> None:
        self._text, self._source, self._properties = text, source, properties
        self._tokens = _tokens(text)
        self.kind, self.value, self._position = next(self._tokens)

    def module(self) -> LoginModule:
        module = LoginModule(self.take(_TEXT), {})
        if self.value.lower() not in _FLAGS:
            raise self.error("expected a control flag such as 'required'")
        self.take(_TEXT)
        while self.kind == _TEXT:
            self._check_quotes(module)
            key = self.take(_TEXT)
            self.take("'='")
            self._check_quotes(module)
            module.options[key] = self._expanded()
            self.take(_TEXT)
        self.take("';'")
        return module

    def _check_quotes(self, module: LoginModule) -> None:
        syntax = _JAVA_SETTING_TEXT if self._properties is None else _JAVA_FILE_TEXT
        if (found := _TOKEN.match(self._text, self._position)) and not re.fullmatch(syntax, found[0]):
            module.needs_quotes.append(f"{self._line_and_column()} of {self._source}")

    def _expanded(self) -> str:
        if self._properties is None or not self.value:
            return self.value
        with suppress(KeyError):
            if value := expand_properties(self.value, self._properties):
                return value
        raise self.error("no -DNAME=VALUE option in KAFKA_OPTS gives a value to ${NAME}")

    def take(self, kind: str) -> str:
        if self.kind != kind:
            raise self.error(f"expected {kind}")
        value = self.value
        self.kind, self.value, self._position = next(self._tokens)
        return value

    def error(self, what: str) -> SecurityConfigError:
        error = f"{self._source}: {what} at {self._line_and_column()}"
        return SecurityConfigError(explain_syntax_error(error, self._text))

    def _line_and_column(self) -> str:
        lines = re.split("\r\n?|\n", self._text[: self._position])
        return f"line {len(lines)}, column {len(lines[-1]) + 1}"


def _tokens(text: str) -> Iterator[tuple[str, str, int]]:
    for found in _TOKEN.finditer(text):
        if found["quoted"]:
            yield _TEXT, _ESCAPE.sub(_unescape, found[0][1:-1]), found.start()
        elif not found["skip"]:
            yield _TEXT if found["word"] else repr(found[0]), found[0], found.start()
    while True:
        yield _END, "", len(text)


def _unescape(found: re.Match[str]) -> str:
    return chr(int(found[1], 8)) if found[1] else _CONTROLS.get(found[2], found[2])
