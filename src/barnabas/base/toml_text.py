"""Parses TOML whose comments may be in any encoding."""

import tomllib
from typing import Any

from barnabas.base.text import check_parsed, explain_syntax_error, marked_text


def parse_toml(text: str) -> dict[str, Any]:
    """Return the table of a text from `decode_escaped`.

    Raises:
        NotTextError: a key or a value is not UTF-8.
        ValueError: the syntax is wrong.
    """
    marked = marked_text(text)
    try:
        return check_parsed(tomllib.loads(marked))
    except tomllib.TOMLDecodeError as error:
        raise ValueError(explain_syntax_error(str(error), marked)) from None
