"""`Verifier.pass_over` stops where `Verifier.batches` does, although the C extension does most of it."""

import random
from collections import deque
from contextlib import closing
from pathlib import Path

import pytest

from barnabas.native import extension
from barnabas.storage.verifier import Verifier
from barnabas.system.disk import OsDisk
from harness.batches import build_batch


def segment(source: random.Random, sizes: list[int], *, has_gaps: bool) -> tuple[bytes, list[int], int]:
    """Return the content, the positions of its batches, and its end offset."""
    content, positions, offset = b"", [], 0
    for size in sizes:
        offset += source.choice((0, 0, 1, 64)) if has_gaps else 0
        positions.append(len(content))
        content += offset.to_bytes(8) + build_batch([source.randbytes(size), b"x"])[8:]
        offset += 2
    return content, positions, offset


@pytest.mark.parametrize("has_gaps", [False, True])
def test_f48_a_flipped_bit_stops_both_walks_at_the_same_batch(tmp_path: Path, has_gaps: bool) -> None:
    source, path = random.Random(7), tmp_path / "0.log"
    sizes = [source.choice((0, 7, 100, 1500, 5000)) for _ in range(40)]
    content, positions, limit = segment(source, [*sizes[:20], 270_000, *sizes[20:]], has_gaps=has_gaps)
    path.write_bytes(content)
    places = [at + byte for at in (*positions[:2], *positions[19:22], positions[-1]) for byte in range(62)]
    stops = set()
    with closing(OsDisk().open(str(path))) as file:
        for place in places + source.sample(range(len(content)), 100):
            file.write_at(place, [bytes([content[place] ^ 1 << source.randrange(8)])])
            quick, plain = (Verifier(file.read_at, len(content), limit=limit) for _ in range(2))
            quick.pass_over(file, len(content))
            deque(plain.batches(), maxlen=0)
            assert (quick.position, quick.next_offset, quick.flaw) == (
                plain.position, plain.next_offset, plain.flaw,
            )  # fmt: skip
            stops.add(quick.position)
            file.write_at(place, [content[place : place + 1]])
    assert len(stops) > 6


def test_f48_a_batch_that_the_end_cuts_is_verified_whole(tmp_path: Path) -> None:
    content, positions, _ = segment(random.Random(1), [100] * 3, has_gaps=False)
    (path := tmp_path / "0.log").write_bytes(content)
    with closing(OsDisk().open(str(path))) as file:
        verifier = Verifier(file.read_at, len(content))
        verifier.pass_over(file, positions[1] + 1)
    assert (verifier.position, verifier.flaw) == (positions[2], None)


def test_f48_the_extension_passes_sound_batches_of_every_size_by_itself(tmp_path: Path) -> None:
    content, _, limit = segment(random.Random(1), [*range(1400, 1600), 300_000, 0], has_gaps=False)
    (path := tmp_path / "0.log").write_bytes(content)
    with path.open("rb") as file:
        if extension is None or extension.pass_sound_batches(file.fileno(), 0, 2000, 0, limit, -1) == (0, 0):
            pytest.skip("needs the C extension, and a CRC instruction that it knows")
        assert extension.pass_sound_batches(file.fileno(), 0, len(content), 0, limit, -1) == (
            len(content),
            limit,
        )
