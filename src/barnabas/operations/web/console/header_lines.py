"""Record headers as the lines of a form's field. What the user types is stored as typed."""

from barnabas.client.producer import Headers
from barnabas.operations.web.console.visit import name_and_value


def _one_line(data: bytes) -> str:
    text = data.decode(errors="backslashreplace")
    return "".join(one if one.isprintable() else one.encode("unicode_escape").decode() for one in text)


def _line(name: str, value: bytes | None) -> str:
    shown_name = _one_line(name.encode(errors="surrogateescape"))
    return f"{shown_name} (null)" if value is None else f"{shown_name}={_one_line(value)}"


def headers_text(headers: Headers) -> str:
    """Return a line `name=value` for each header, with escapes for what is not printable."""
    return "\n".join(_line(name, value) for name, value in headers)


def parse_headers(text: str, shown: Headers = ()) -> Headers:
    """Return the headers of a field, or raise InputError.

    Args:
        shown: those that the field began with. Each keeps its bytes while its line is unchanged.
    """
    originals: dict[str, list[tuple[str, bytes | None]]] = {}
    for header in shown:
        originals.setdefault(_line(*header), []).append(header)
    headers = []
    for line in filter(str.strip, text.split("\n")):
        if same := originals.get(line):
            headers.append(same.pop(0) if len(same) > 1 else same[0])
        else:
            name, value = name_and_value(line, "headers")
            headers.append((name, value.encode()))
    return headers
