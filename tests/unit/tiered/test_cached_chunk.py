"""A downloaded chunk is verified again once the trust in its file has ended (F48)."""

from contextlib import closing
from pathlib import Path

import pytest

from barnabas.system.file_load import ColdReadError
from barnabas.system.page_cache import PageCache
from barnabas.system.region import FileSlice
from barnabas.system.verified_bytes import VERIFIED_FOR_MS
from barnabas.tiered.chunks import CachedChunk
from harness.batches import build_batch
from harness.sim.clock import ManualClock


@pytest.mark.parametrize("position", [7, 15, -3], ids=["base offset", "leader epoch", "record"])
def test_f48_a_chunk_that_fails_its_check_is_not_used_again(tmp_path: Path, position: int) -> None:
    content, clock = build_batch([b"1000 EUR"]), ManualClock()
    with closing(CachedChunk(content, str(tmp_path), PageCache(), clock)) as chunk:
        records = FileSlice(chunk.leased, 0, len(content), chunk)
        assert records.is_verified(0, len(content))
        clock.advance_ms(VERIFIED_FOR_MS)
        with pytest.raises(ColdReadError) as cold:
            chunk.find(0, may_block=False)
        cold.value.release()
        assert chunk.find(0, may_block=True) == (0, len(content))
        assert records.read() == content

        chunk.leased.file.write_at(position % len(content), [b"9"])
        chunk.leased.missed()
        for use in records.read, lambda: chunk.find(0, may_block=True):
            with pytest.raises(OSError, match="wrong checksum"):
                use()
        records.release()
