"""Stores which Kerberos keys the KDC has rejected, so that a restarted broker does not try them again.

The file is JSON, with an entry for each principal and keytab. Deleting it allows another attempt. A corrupt
one counts as a rejection at the time of its last change, because one more attempt could lock the account.
"""

import json
import logging
import os
import threading
from contextlib import suppress
from typing import Any, Final, NamedTuple

from barnabas.base import broker_files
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
        self.path = os.path.join(directory, broker_files.KERBEROS_PAUSE.name)
        self._directory, self._user = directory, user

    def _entries(self) -> dict[str, Any] | None:
        """Return the file's entries, or None if it cannot be read."""
        if not os.path.exists(self.path):
            return {}
        with suppress(OSError, ValueError, RecursionError), open(self.path, "rb") as file:
            if isinstance(entries := json.loads(file.read(_BYTES_MAX)), dict):
                return entries
        return None

    def read(self, keys: int) -> Rejection | None:
        """Return the last rejection of the keys with this checksum, or None."""
        entries = self._entries()
        if entries is not None and self._user not in entries:
            return None
        with suppress(KeyError, TypeError):
            found = Rejection(**(entries or {})[self._user])
            has_types = list(map(type, found)) == [int, int, int, str]
            if has_types and 0 <= found.rejected_s < 2**63 and 0 < found.rejections <= _REJECTIONS_MAX:
                return found if found.keys == keys else None
        with suppress(OSError):
            changed_s = int(os.path.getmtime(self.path))
            return Rejection(keys, changed_s, 1, f"assumed, because {self.path} is corrupt")
        return None

    def write(self, rejection: Rejection | None) -> None:
        """Replace the entry, or with None remove it."""
        with _CHANGING:
            entries = self._entries() or {}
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
