"""Splitting input into lines, whatever its encoding, line endings and chunk size."""

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from barnabas.cli.record_text import InputError
from barnabas.cli.text_lines import TextLines


def split(data, size):
    reader = TextLines(lambda _: None)
    chunks = [data[start : start + size] for start in range(0, len(data), size)]
    return [line for chunk in [*chunks, b""] for line in reader.feed(chunk)]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("ending", ["\n", "\r\n", "\r"])
def test_text_with_a_bom_becomes_the_same_utf_8_lines_for_any_encoding_and_line_ending(encoding, ending):
    lines = ["上:🍵", "", " thé\u2028 "]
    for last in ("", ending):
        data = f"\ufeff{ending.join(lines)}{last}".encode(encoding)
        for size in range(1, len(data) + 1):
            assert split(data, size) == [line.encode() for line in lines]


@pytest.mark.parametrize(
    "data", [b"\0\r\na\r\n", b"th\xe9\n", b"a\rb\n", b"\xff\n\xff\xfea\n", b"\xef\xbb\n\xc3\n\xed\xa0\x80\n"]
)
def test_lines_that_are_not_utf_8_are_split_at_newlines_and_otherwise_unchanged(data):
    for size in range(1, len(data) + 1):
        assert split(data, size) == data.split(b"\n")[:-1]


@pytest.mark.parametrize(
    ("data", "problem"),
    [
        ("\ufeffa\n".encode("utf-32-le"), "UTF-32 is not supported"),
        ("\ufeffa\n".encode("utf-32-be"), "UTF-32 is not supported"),
        (b"\xff\xfe\x00\x01\n", "invalid UTF-16"),
        (b"\xff\xfe\x80\xdca\0\n\0", "invalid UTF-16"),
        (b"\xfe\xff\xd8\0\0a\0\n", "invalid UTF-16"),
    ],
)
def test_utf_32_and_corrupt_utf_16_are_refused(data, problem):
    for size in range(1, len(data) + 1):
        with pytest.raises(InputError, match=f"{problem}.*save the input as UTF-8; --delimiter"):
            split(data, size)


@pytest.mark.parametrize("line", [b"", b"a"])
def test_a_first_line_shorter_than_a_byte_order_mark_does_not_wait_for_more_input(line):
    reader = TextLines(lambda _: None)
    assert list(reader.feed(line + b"\n")) == [line]
    assert list(reader.feed(b"\xff\xfe\n")) == [b"\xff\xfe"]


@pytest.mark.extended
@given(
    st.lists(st.sampled_from([b"\xff\xfe", b"\xfe\xff", b"\xef\xbb\xbf", b"\0", b"\r", b"\n", b"a", b"\xd8"]))
)
def test_chunk_boundaries_do_not_matter(parts):
    with contextlib.suppress(InputError):
        assert split(b"".join(parts), 1) == split(b"".join(parts), 1000)
