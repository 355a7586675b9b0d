"""Runs the command of `barnabas run`: in the foreground, with the terminal."""

import logging
import os
import subprocess
from collections.abc import Mapping, Sequence

from barnabas.cli.output import print_notice
from barnabas.exploration.front_ends.unattended import handling_stop_signals, shell_code
from barnabas.system.processes import forward_signal, resolved


def run_in_foreground(arguments: Sequence[str], variables: Mapping[str, str]) -> int:
    """Run a command and return its exit code as a shell would.

    Stop signals are forwarded to it instead of ending this process, so that the broker outlives it.
    """
    child: subprocess.Popen[bytes] | None = None
    early: list[int] = []

    def forward(number: int, _frame: object) -> None:
        if child is None:
            early.append(number)
        else:
            forward_signal(child, number)

    with handling_stop_signals(forward):
        try:
            child = subprocess.Popen(resolved(arguments), env=os.environ | variables, close_fds=False)
        except OSError as error:
            print_notice(f"cannot run {arguments[0]}: {error.strerror}", logging.ERROR)
            return 127 if isinstance(error, FileNotFoundError) else 126
        for number in early:
            child.send_signal(number)
        return shell_code(child.wait())
