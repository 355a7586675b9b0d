"""Which segments compaction merges."""

from barnabas.storage.compaction.grouping import SizedSegment, group_segments
from barnabas.storage.compaction.task import SegmentToClean


def grouped(
    *sizes: tuple[int, int], index_bytes: int = 8, time_bytes: int = 12, end: int = 1000, **bounds: int
) -> list[list[int]]:
    """Return the base offsets of each group of segments; `sizes` are (base offset, bytes)."""
    segments = [SizedSegment(SegmentToClean(base, size, 0), index_bytes, time_bytes) for base, size in sizes]
    options = {"segment_bytes_max": 100, "index_bytes_max": 1000, **bounds}
    groups = group_segments(segments, first_uncleanable_offset=end, **options)
    return [[segment.base_offset for segment in group] for group in groups]


def test_adjacent_segments_are_merged_while_their_bytes_fit() -> None:
    assert grouped((0, 50), (10, 50), (20, 1), (30, 99), (40, 1)) == [[0, 10], [20, 30], [40]]


def test_a_segment_larger_than_segment_bytes_is_not_merged() -> None:
    assert grouped((0, 500), (10, 10), (20, 500)) == [[0], [10], [20]]


def test_index_sizes_limit_which_segments_compaction_merges() -> None:
    sizes = [(0, 1), (10, 1), (20, 1)]
    assert grouped(*sizes, index_bytes_max=25) == [[0, 10], [20]]
    assert grouped(*sizes, time_bytes=0, index_bytes_max=23) == [[0, 10], [20]]


def test_segments_are_merged_only_while_their_relative_offsets_fit_31_bits() -> None:
    far = 2**31 + 4
    assert grouped((5, 1), (100, 1), (far, 1), end=far + 1) == [[5, 100, far]]
    assert grouped((5, 1), (100, 1), (far, 1), end=far + 2) == [[5, 100], [far]]
    assert grouped((5, 1), (100, 1), (far + 1, 1), end=far + 2) == [[5, 100], [far + 1]]


def test_an_empty_segment_is_merged_even_beyond_the_31_bit_offset_range() -> None:
    assert grouped((0, 1), (10, 0), end=2**40) == [[0, 10]]
