"""A downloaded chunk is verified when it comes back from the local disk (F48)."""

from contextlib import closing
from pathlib import Path

import pytest

from barnabas.system.page_cache import PageCache
from barnabas.system.region import FileSlice
from barnabas.tiered.chunks import CachedChunk
from harness.batches import build_batch


def test_f48_a_chunk_that_fails_its_check_after_a_load_is_not_used_again(tmp_path: Path) -> None:
    content = build_batch([b"1000 EUR"])
    with closing(CachedChunk(content, str(tmp_path), PageCache())) as chunk:
        file, records = chunk.leased.file, FileSlice(chunk.leased, 0, len(content))
        assert not records.is_unchecked
        chunk.leased.note_load(0)
        assert records.is_unchecked
        records.release()
        chunk.recheck(file, 0, len(content))()
        assert chunk.find(0, may_wait=True) == (0, len(content))

        file.write_at(content.index(b"1000"), [b"9"])
        for use in chunk.recheck(file, 0, len(content)), lambda: chunk.find(0, may_wait=True):
            with pytest.raises(OSError, match="wrong checksum"):
                use()
