"""Watches the remote tier: a segment's objects never change, and go only by retention or a purge.

It reads the manifests itself. An upload counts once a manifest has listed it, because a broker may delete one
that it has not committed.
"""

import json
from pathlib import Path
from typing import NamedTuple

from tests.damage.campaign.segments import digests, records_in


class Upload(NamedTuple):
    """A remote segment, as it was when a manifest first listed it."""

    folder: Path
    offsets: range
    max_timestamp: int
    digests: dict


class StoreWatch:
    def __init__(self, site, clients):
        self._site, self._clients = site, clients
        self._uploads, self._purged = {}, set()

    def _listed(self):
        manifests = sorted(self._site.store.glob("**/manifests/*.json"))
        if not manifests:
            return
        newest = manifests[-1]
        body = json.loads(newest.read_text().splitlines()[1])
        for base, end, sequence, nonce, _, _, _, max_timestamp, *_ in body["segments"]:
            folder = newest.parent.parent / "segments" / f"{base:020d}-{sequence}-{nonce:016x}"
            yield Upload(folder, range(base, end), max_timestamp, digests(folder))

    def check(self):
        """Check the known uploads, and return the records of the new ones."""
        for upload in list(self._uploads.values()):
            found = digests(upload.folder)
            if found == upload.digests:
                continue
            assert found.items() <= upload.digests.items(), f"the objects of {upload.offsets} have changed"
            assert self._may_go(upload), f"the store has lost the objects of {upload.offsets}"
            if not found:
                del self._uploads[upload.folder]
        records = set()
        for upload in self._listed():
            if upload.folder not in self._uploads:
                assert upload.digests, f"the manifest lists {upload.offsets}, which has no objects"
                self._uploads[upload.folder] = upload
                records |= records_in(upload.folder)
        return records

    def _may_go(self, upload):
        age_ms = self._site.clock.wall_ms() - upload.max_timestamp
        if 0 <= self._clients.retention_ms < age_ms:
            return True
        # A purge that was acknowledged before this upload's records were written does not cover them.
        return any(
            upload.offsets.stop <= purge.offset and upload.max_timestamp <= purge.time_ms
            for purge in self._clients.purges
        )

    def purged(self, offset):
        """Expect the known uploads below an offset to be deleted."""
        self._purged |= {one.folder for one in self._uploads.values() if one.offsets.stop <= offset}

    def forget_purges(self):
        """A broker that is restored to a time before a purge need not finish it."""
        self._purged.clear()

    def check_purged_are_gone(self):
        left = sorted(folder.name for folder in self._purged if digests(folder))
        assert not left, f"the store keeps the purged objects of {left}"
