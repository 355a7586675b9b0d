"""The objects of one partition, and the protocol that lets several brokers share them. All calls block.

Manifests form one chain: number n + 1 is created exclusively, by a writer that has read number n. A new
leader first adds one with its epoch, so its predecessor's next commit fails. A segment's name contains the
number of the only manifest that may add it. Once that number is taken, a segment that is not listed never
will be, so anybody may delete it, however late the request arrives.
"""

import logging
from collections.abc import Iterable

from barnabas.protocol.checksum import crc32c
from barnabas.system.disk import Buffer
from barnabas.tiered.layout import (
    BATCHES_NAME,
    INDEX_NAME,
    MANIFEST_NAME,
    SEGMENT_NAME,
    Manifest,
    RemoteSegment,
    SegmentIndex,
)
from barnabas.tiered.store import (
    NOT_THE_STORE,
    CorruptObjectError,
    MissingObjectError,
    ObjectExistsError,
    ObjectStore,
    StoreError,
)

_log = logging.getLogger(__name__)

_MANIFESTS_KEPT = 3
"""The newest manifests are kept, so that a reader can still get the one it has just listed."""

_SWEEP_ERRORS_MAX = 8
"""With more, the store is probably unavailable, and each attempt takes until its timeout."""


class PartitionObjects:
    """Reads and writes one partition's objects in the remote store. Every call may raise StoreError."""

    def __init__(self, store: ObjectStore, prefix: str) -> None:
        self._store = store
        self.prefix = prefix

    def key(self, segment: RemoteSegment, name: str) -> str:
        return f"{self.prefix}segments/{segment.name}/{name}"

    def put(self, segment: RemoteSegment, name: str, content: Buffer) -> None:
        self._store.put(self.key(segment, name), content)

    def get(self, segment: RemoteSegment, name: str, checksum: int) -> Buffer:
        content = self._store.get(self.key(segment, name))
        if crc32c(content, 0) != checksum:
            self._check_origin(self.key(segment, name), content)
            raise CorruptObjectError(f"{self.key(segment, name)} is corrupt: checksum mismatch")
        return content

    def _check_origin(self, key: str, content: Buffer) -> None:
        """Raise a retriable StoreError unless the store lists an object of this size under the key."""
        folder, _, name = key.rpartition("/")
        if self._store.sizes(f"{folder}/").get(name) != len(content):
            raise StoreError(f"{key} was not read as it is listed: {NOT_THE_STORE}")

    def check_upload(self, segment: RemoteSegment, names: Iterable[str]) -> None:
        """Raise StoreError unless the store lists these objects of a segment."""
        if missing := set(names).difference(self._store.children(self.key(segment, ""))):
            raise StoreError(
                f"{self.key(segment, min(missing))} was uploaded, but the store does not list it"
            )

    def recent_batches(self, segment: RemoteSegment) -> bytes:
        """Download a segment's `.batches` file (producers' last batches, for deduplication); b"" if none.

        The content has its own checksum.
        """
        key, sizes = self.key(segment, BATCHES_NAME), self._store.sizes(self.key(segment, ""))
        if sizes and BATCHES_NAME not in sizes:  # not every store has an error code for a missing object
            return b""
        try:
            content = self._store.get(key)
        except MissingObjectError:
            return b""
        if sizes.get(BATCHES_NAME) != len(content):
            self._check_origin(key, content)
        return bytes(content)

    def index(self, segment: RemoteSegment) -> SegmentIndex:
        content = self.get(segment, INDEX_NAME, segment.index_crc32c)
        return SegmentIndex.decode(content, self.key(segment, INDEX_NAME))

    def latest(self, known: Manifest | None = None) -> Manifest:
        """Return the store's newest manifest; `known` is not downloaded again."""
        sequence = _newest(self._store.children(f"{self.prefix}manifests/"))
        if known is not None and sequence <= known.sequence:
            if sequence < known.sequence:
                raise CorruptObjectError(f"{self._manifest_key(known.sequence)} is missing")
            return known
        if not sequence:
            # A new chain would cause the existing segments to be deleted.
            if self._store.children(f"{self.prefix}segments/"):
                raise CorruptObjectError(f"{self.prefix} has segments, but its manifests are missing")
            return Manifest()
        key = self._manifest_key(sequence)
        content = self._store.get(key)
        try:
            manifest = Manifest.decode(content, key)
        except CorruptObjectError:
            self._check_origin(key, content)
            raise
        if manifest.sequence != sequence:
            raise CorruptObjectError(f"{key} is corrupt: it has sequence number {manifest.sequence}")
        return manifest

    def commit(self, manifest: Manifest) -> None:
        """Upload a manifest as the newest, with an exclusive write, and delete old manifests.

        Raises:
            ObjectExistsError: another writer came first.
        """
        key, content = self._manifest_key(manifest.sequence), manifest.encode()
        self._store.put(key, content, exclusive=True)
        names = self._store.children(f"{self.prefix}manifests/")
        # The write also succeeds if a manifest with this number was already superseded and deleted.
        if _newest(names) != manifest.sequence:
            raise ObjectExistsError(f"{key} is superseded")
        # A proxy's page passes for a successful write, so the listed manifest may be another leader's.
        if bytes(self._store.get(key)) != content:
            raise StoreError(f"{key} was not read as it was written: {NOT_THE_STORE}")
        for name in names:
            found = MANIFEST_NAME.match(name)  # includes the temporary files of a directory store
            if found and int(found[1]) <= manifest.sequence - _MANIFESTS_KEPT:
                try:
                    self._store.delete(f"{self.prefix}manifests/{name}")
                except StoreError as error:  # the commit has succeeded, and the next one tries again
                    _log.warning(
                        "an old manifest stays in tiered storage: %s; the next commit under %s tries again",
                        error,
                        self.prefix,
                    )
                    return

    def sweep(self, manifest: Manifest) -> int:
        """Delete expired segments and failed uploads, which `manifest` omits; return how many.

        Uploads for a later manifest stay.

        Raises:
            StoreError: the first failure. A few segments that cannot be deleted do not keep the others.
        """
        listed, deleted = {f"{segment.name}/" for segment in manifest.segments}, 0
        errors: list[StoreError] = []
        for name in self._store.children(f"{self.prefix}segments/"):
            found = SEGMENT_NAME.fullmatch(name)
            if found and int(found[1]) <= manifest.sequence and name not in listed:
                try:
                    self._store.delete(f"{self.prefix}segments/{name}")
                except StoreError as error:
                    errors.append(error)
                    if len(errors) == _SWEEP_ERRORS_MAX:
                        break
                deleted += 1
        if errors:
            raise errors[0]
        return deleted

    def _manifest_key(self, sequence: int) -> str:
        return f"{self.prefix}manifests/{sequence:020d}.json"


def _newest(names: list[str]) -> int:
    return max((int(found[1]) for found in map(MANIFEST_NAME.fullmatch, names) if found), default=0)


def check_store(store: ObjectStore) -> None:
    """Write a test object twice; raise StoreError if writing fails or exclusive writes are not enforced."""
    try:
        for _ in range(2):
            store.put("barnabas-write-check", b"", exclusive=True)
    except ObjectExistsError:
        return
    raise StoreError("the store ignores conditional writes (If-None-Match), which tiered storage requires")
