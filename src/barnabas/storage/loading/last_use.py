"""Records whether Barnabas or another broker used a log directory last, and for which cluster.

The lock file holds that record, since neither broker otherwise reads it.
"""

from collections.abc import Iterable

from barnabas.base.entropy import Entropy
from barnabas.base.uuids import random_uuid
from barnabas.storage.optional_writes import warning_on_failure
from barnabas.system.disk import DiskFile

_OWN_RUN = b"barnab"
_USE = "barnabas, broker epoch "
_CLUSTER = "cluster "
_USE_BYTES_MAX = 400


def used_here_last(locks: Iterable[DiskFile], broker_epoch: int) -> bool:
    """Whether Barnabas, not Kafka, last used all directories: their lock files name `broker_epoch`.

    Args:
        broker_epoch: of the last registration in the metadata log; -1 without one.
    """
    expected = _epoch_line(broker_epoch)
    try:
        return all(lock.read_at(0, len(expected)) == expected for lock in locks)
    except OSError:
        return False


def new_incarnation_id(entropy: Entropy, *, follows_own_run: bool) -> bytes:
    """Return an id for a registration. It shows `is_own_run` even if the run never writes its lock files."""
    made = random_uuid(entropy)
    return _OWN_RUN + made[len(_OWN_RUN) :] if follows_own_run else made


def is_own_run(incarnation_id: bytes) -> bool:
    """Whether Barnabas made a registration, on directories that no other program had used before it."""
    return incarnation_id.startswith(_OWN_RUN)


def note_use(locks: Iterable[DiskFile], broker_epoch: int, cluster_id: str) -> None:
    """Durably write the broker epoch and cluster id to the lock files.

    A failure is only logged, so that a broker starts on a full disk. The next startup then checks more.

    Args:
        cluster_id: a second copy, which is the only way to detect a flipped bit in meta.properties.
    """
    note = use_note(broker_epoch, cluster_id)
    for lock in locks:
        with warning_on_failure(f"write {lock.path}"):
            if lock.size() not in (0, len(note)):  # a torn write must not shift the cluster id
                lock.truncate(0)
                lock.sync()
            lock.write_at(0, [note])
            lock.sync()


def use_note(broker_epoch: int, cluster_id: str) -> bytes:
    return _epoch_line(broker_epoch) + f"{_CLUSTER}{cluster_id}\n".encode()


def cluster_of_last_use(lock: DiskFile, broker_epoch: int) -> str | None:
    """Return the cluster id in a lock file completely written at `broker_epoch`, or None. Raises OSError."""
    use, found, rest = lock.read_at(0, _USE_BYTES_MAX).partition(_CLUSTER.encode())
    if not found or use != _epoch_line(broker_epoch) or not rest.endswith(b"\n"):
        return None
    return rest.removesuffix(b"\n").decode("utf-8", "replace")


def differs_in_one(found: str, expected: str) -> bool:
    """Whether two ids differ in exactly one character, which only corruption explains."""
    return len(found) == len(expected) and sum(a != b for a, b in zip(found, expected, strict=True)) == 1


def _epoch_line(broker_epoch: int) -> bytes:
    return f"{_USE}{broker_epoch}\n".encode()
