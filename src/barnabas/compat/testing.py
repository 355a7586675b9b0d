"""Released members of `testing`, expressed with today's. Only the alias table leads here."""

import os
from contextlib import suppress
from typing import Any


class NodeProcess:
    """Removed members of the `testing` class of this name, which the import hook adds back."""

    def send_signal(self: Any, number: int) -> None:
        if self.is_alive:
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)


class Findings:
    """Removed members of the exploration's class of this name."""

    def gaps(self: Any, budget_option: str) -> list[str]:
        gaps = [f"{self.left} more fault(s) exceed {budget_option}"] if self.left else []
        if self.unreached:
            names = " ".join(one.option for one in self.unreached)
            gaps.append(f"{len(self.unreached)} fault(s) met no request: {names}")
        return gaps
