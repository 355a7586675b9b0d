"""Converts the input of `produce` and `resend` to UTF-8, without I/O.

Input without a byte order mark keeps its bytes, whether or not they are UTF-8.
"""

import codecs

import webencodings

from barnabas.cli.record_text import InputError


class Utf8Input:
    """Removes the byte order mark from a stream of chunks, and converts UTF-16.

    Args:
        exact: the advice on how to store the input unchanged, for errors.
    """

    def __init__(self, exact: str) -> None:
        self._cure = f"save the input as UTF-8; {exact}"
        self._decoder = webencodings.IncrementalDecoder(webencodings.UTF8, "surrogateescape")
        self._start = b""

    @property
    def is_utf_16(self) -> bool:
        return self._decoder.encoding not in (None, webencodings.UTF8)

    def convert(self, chunk: bytes, *, final: bool) -> bytes:
        """Return what a chunk adds to the result. Raises InputError for UTF-32 and for corrupt UTF-16."""
        # The decoder does not know UTF-32, which must not be stored as if it were binary data.
        self._start = (self._start + chunk[:4])[:4]
        if self._start in (codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE):
            raise InputError(f"UTF-32 is not supported; {self._cure}")
        if self._decoder.encoding is None:  # the decoder needs three bytes to know the encoding
            return self._decode(chunk[:3], final=False) + self._decode(chunk[3:], final=final)
        return self._decode(chunk, final=final)

    def _decode(self, chunk: bytes, *, final: bool) -> bytes:
        if self._decoder.encoding is webencodings.UTF8:
            return chunk  # decoding and encoding would return the same bytes
        try:
            text: str = self._decoder.decode(chunk, final)
            if self.is_utf_16:
                return text.encode()
        except UnicodeError:
            raise InputError(f"invalid UTF-16 here or in a later line; {self._cure}") from None
        # The decoder holds back half a character, and a first line that is shorter than a byte order mark.
        if self._decoder.encoding is not None or b"\n" in chunk:
            text += self._decoder.decode(b"", final=True)
        return text.encode("utf-8", "surrogateescape")
