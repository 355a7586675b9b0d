"""A supervised process that copies a topic exactly once, committing its offsets within its transactions."""

import subprocess
import time

from harness import toolchain
from tests.interop.transactions.copiers import COPIERS, INTEROP

ABORT_EVERY = 7
COMMANDS = COPIERS | {"sarama": lambda: [str(toolchain.built_go(INTEROP / "go")), "sarama", "copier"]}


class Copier:
    """Its `name` is also its group and its target topic."""

    def __init__(self, library, bootstrap, source, folder):
        self.name = self.client = f"{library}.copier"
        self._command = [*COMMANDS[library](), bootstrap, self.name, source, self.name, str(ABORT_EVERY)]
        self._log_path = folder / f"{self.name}.log"
        self.process = None

    def start(self):
        with self._log_path.open("a") as log:
            print("starting at", time.strftime("%T"), file=log, flush=True)
            self.process = subprocess.Popen(
                self._command, stdin=subprocess.PIPE, stdout=log, stderr=log, cwd=toolchain.TESTS.parent
            )

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.communicate()
            self.process = None

    def restart(self):
        self.kill()
        self.start()

    def restart_if_failed(self):
        """Return the error with which it had exited, or None."""
        if self.process is None or self.process.poll() is None:
            return None
        lines = self._log_path.read_text(errors="replace").splitlines()
        self.restart()
        return next(line for line in reversed(lines) if line[:1].strip())  # stack frames are indented
