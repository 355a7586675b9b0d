"""Parses and compares large schemas in child processes, for a registry that also serves lookups.

In a thread, that work would hold the interpreter lock, and its objects would make each garbage collection a
pause of hundreds of milliseconds. A child reads pickled calls from standard input until it closes.
"""

import os
import pickle
import subprocess
import sys
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, Final

from barnabas.operations.registry.errors import Code, InvalidSchemaError, RegistryError
from barnabas.operations.registry.formats import EXACT, Parsed, Parser, Style
from barnabas.operations.registry.model import Bundle
from barnabas.system.child_process import lower_priority
from barnabas.system.interpreter import python_command

_LOCAL_BYTES_MAX: Final = 8 << 10
"""Smaller schemas take a few milliseconds, far less than starting a child."""

_IDLE_MAX: Final = 2
"""Idle children kept. Each has its own cache."""

_NICENESS: Final = 5
"""Gives lookups priority over the children."""

_PROGRAM: Final = f"import sys; sys.path[:] = sys.argv[1:]; import {__name__} as worker; worker.serve()"


def _summary(parsed: Parsed) -> dict[str, Any]:
    return {
        "fields": {name: getattr(parsed, name) for name in ("text", "canonical", "normalized", "defects")},
        "identities": [parsed.identity(normalize=one) for one in (False, True)],
        "formatted": parsed.formatted(),
    }


class WorkerParser(Parser):
    """Parses and compares large schemas in child processes, and keeps only their texts.

    Small schemas and all records are left to the `local` parser.
    """

    def __init__(self, local: Parser) -> None:
        super().__init__()
        self.local = local
        self._idle: list[subprocess.Popen[bytes]] = []

    def _build(self, bundle: Bundle) -> Parsed:
        return _Summarized(self, bundle)

    def call(self, function: Callable[..., Any], *bundles: Bundle) -> Any:
        """Return `function` of the parsed `bundles`. Large ones run in a child process, if possible."""
        if max(one.size_bytes for one in bundles) > _LOCAL_BYTES_MAX:
            with suppress(OSError, EOFError, pickle.UnpicklingError):
                code, result = self._in_child((function, bundles))
                if code == Code.INVALID_SCHEMA:
                    raise InvalidSchemaError(result.partition(": ")[2])
                if code:
                    raise RegistryError(code, result)
                return result
        return function(*map(self.local.parse, bundles))

    def _in_child(self, call: object) -> Any:
        try:
            child = self._idle.pop()
        except IndexError:
            command = [*python_command(), "-c", _PROGRAM, *sys.path]
            child = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert child.stdin is not None
        assert child.stdout is not None
        is_kept = False
        try:
            pickle.dump(call, child.stdin)
            child.stdin.flush()
            reply = pickle.load(child.stdout)
            if is_kept := len(self._idle) < _IDLE_MAX:
                self._idle.append(child)
            return reply
        finally:
            if not is_kept:
                with suppress(OSError), child:
                    child.kill()


class _Summarized(Parsed):
    def __init__(self, parser: WorkerParser, bundle: Bundle) -> None:
        self._parser, self._bundle = parser, bundle
        self._summary = parser.call(_summary, bundle)
        super().__init__(**self._summary["fields"])

    def identity(self, *, normalize: bool) -> list[str]:
        return list(self._summary["identities"][normalize])

    def formatted(self) -> str:
        return str(self._summary["formatted"])

    def _problems(self, writer: Parsed) -> Iterable[str]:
        assert isinstance(writer, _Summarized)
        return list(self._parser.call(Parsed.problems, self._bundle, writer._bundle))

    def decode(self, payload: bytes, style: Style = EXACT) -> str:
        return self._parser.local.parse(self._bundle).decode(payload, style)

    def encode(self, text: str, message: str | None = None, style: Style = EXACT) -> bytes:
        return self._parser.local.parse(self._bundle).encode(text, message, style)


def serve() -> None:
    """Serve the parent's calls on standard input and output. Ctrl-C is for the broker: exit quietly."""
    lower_priority(_NICENESS)
    parser = Parser()
    with suppress(EOFError, OSError, pickle.UnpicklingError, KeyboardInterrupt):
        while True:
            function, bundles = pickle.load(sys.stdin.buffer)
            try:
                reply = 0, function(*map(parser.parse, bundles))
            except RegistryError as error:
                reply = error.code, str(error)
            pickle.dump(reply, sys.stdout.buffer)
            sys.stdout.buffer.flush()
    os._exit(0)  # skip freeing the cache and flushing to a closed pipe
