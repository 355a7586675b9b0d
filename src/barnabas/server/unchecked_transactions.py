"""A marker file that makes startup check for lost transactions even after a clean shutdown.

After a crash, the broker looks for transactions that the logs contain but the coordinator lacks
(`coordinator/transactions/lost.py`), once all transactional ids are loaded. If it is stopped before that, it
leaves this marker in the metadata directory, which every startup needs.

Omitting the clean shutdown marker instead was rejected. The next startup, ours or Apache Kafka's, would
needlessly recover every log's last segment, and so would each later one while some id cannot be loaded.
"""

from __future__ import annotations

from typing import Final

from barnabas.base import broker_files
from barnabas.system.disk import Disk, write_file_durably

FILE_NAME: Final = broker_files.UNCHECKED_TRANSACTIONS.name

_TEXT: Final = b"the next start looks for transactions that no coordinator knows\n"


def is_noted(disk: Disk, directory: str) -> bool:
    """Whether the marker file exists in `directory`."""
    return disk.exists(f"{directory}/{FILE_NAME}")


def note(disk: Disk, directory: str, *, unchecked: bool) -> None:
    """Durably write the marker that makes startup check for lost transactions; if not `unchecked`, delete it.

    A stale marker only causes an extra check. Raises OSError.
    """
    path = f"{directory}/{FILE_NAME}"
    if unchecked:
        write_file_durably(disk, path, _TEXT)
    elif disk.exists(path):
        disk.unlink(path)
