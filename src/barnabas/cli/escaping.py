"""Escapes terminal control characters in names and paths. It has no imports, so `serve` can use it."""


def visible(text: str) -> str:
    """Return the text with control characters and other unprintable ones written as escapes."""
    if text.isprintable():
        return text
    return "".join(one if one.isprintable() else repr(one)[1:-1] for one in text)
