"""Runs the program that the launcher's link is named after. Imports are lazy, to keep startup short."""

import os
import shutil
import sys
from typing import NoReturn

from barnabas.cli.container.links import TOOLS, UNTRANSLATED
from barnabas.system.signals import restore_ignored_signals


def main() -> NoReturn:
    name, arguments = os.path.basename(sys.argv[0]).removesuffix(".sh"), sys.argv[1:]
    if name in TOOLS:
        from barnabas.cli.container.options import run_tool

        sys.exit(run_tool(name, arguments))
    if name in UNTRANSLATED:
        sys.exit(f"{name} is not supported in this image; see `barnabas {UNTRANSLATED[name]} --help`")
    if name == "healthcheck":
        from barnabas.cli.container.health import health_problem

        sys.exit(health_problem())
    if name != "entrypoint":  # one of START_SCRIPTS
        arguments = ["serve", *arguments]
    if not arguments or not _is_program(arguments[0]):
        arguments = [os.path.join(os.path.dirname(sys.executable), "barnabas"), *arguments]
    _execute(arguments)


def _is_program(word: str) -> bool:
    """Whether a container's command starts with a program. Our `groups` and `users` win over Debian's."""
    if "/" in word:
        return True
    if shutil.which(word) is None:
        return False
    from barnabas.cli.root import is_command

    return not is_command(word)


def _execute(arguments: list[str]) -> NoReturn:
    restore_ignored_signals()
    try:
        os.execvp(arguments[0], arguments)
    except OSError as error:
        sys.stderr.write(f"barnabas: cannot run {arguments[0]}: {error.strerror}\n")
        sys.exit(127 if isinstance(error, FileNotFoundError) else 126)  # as a shell does
