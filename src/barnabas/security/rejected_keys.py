"""Stores which Kerberos keys the KDC has rejected, so that a restarted broker does not try them again.

The file is JSON, with an entry for each principal and keytab. Deleting it only allows another attempt, so
a file that cannot be read counts as empty.
"""

import json
import logging
import os
import threading
from contextlib import suppress
from typing import Any, Final, NamedTuple

from barnabas.storage.broker_files import KERBEROS_PAUSE_FILE
from barnabas.storage.checkpoints.directory_checkpoints import make_dirs_durably
from barnabas.system.disk import OsDisk, write_file_durably

_log = logging.getLogger(__name__)

_BYTES_MAX: Final = 64 * 1024
_REJECTIONS_MAX: Final = 100
_CHANGING: Final = threading.Lock()
"""A broker can have one principal for the controllers and another for the brokers."""


class Rejection(NamedTuple):
    """The last of `rejections` in a row, in seconds since 1970.

    Attributes:
        keys: a checksum that is too short to confirm a guessed password.
    """

    keys: int
    rejected_s: int
    rejections: int
    reason: str


class RejectedKeys:
    """One user's entry in the file. No call raises an error."""

    def __init__(self, directory: str, user: str) -> None:
        self.path = os.path.join(directory, KERBEROS_PAUSE_FILE)
        self._directory, self._user = directory, user

    def _entries(self) -> dict[str, Any]:
        with suppress(OSError, ValueError, RecursionError), open(self.path, "rb") as file:
            if isinstance(entries := json.loads(file.read(_BYTES_MAX)), dict):
                return entries
        return {}

    def read(self) -> Rejection | None:
        with suppress(KeyError, TypeError):
            found = Rejection(**self._entries()[self._user])
            has_types = list(map(type, found)) == [int, int, int, str]
            if has_types and 0 <= found.rejected_s < 2**63 and 0 < found.rejections <= _REJECTIONS_MAX:
                return found
        return None

    def write(self, rejection: Rejection | None) -> None:
        """Replace the entry, or with None remove it."""
        with _CHANGING:
            entries = self._entries()
            if rejection is not None:
                entries[self._user] = rejection._asdict()
            elif entries.pop(self._user, None) is None:
                return
            try:
                if entries:
                    make_dirs_durably(OsDisk(), self._directory)
                    write_file_durably(OsDisk(), self.path, json.dumps(entries).encode())
                else:
                    os.unlink(self.path)
            except OSError as error:
                _log.warning("cannot update %s for the next startup: %s", self.path, error.strerror)
