"""Counts and sizes as text for people."""


def counted(count: float, singular: str, plural: str | None = None) -> str:
    """Return a count with its noun: `1 batch`, `2,000 batches`. The plural adds an s by default."""
    return f"{count:,} {singular if count == 1 else plural or singular + 's'}"


def size_text(size_bytes: int) -> str:
    """Return a size in decimal units, such as `1.5 MB` or `250 kB`."""
    if size_bytes < 1000:
        return f"{size_bytes} B"
    value = float(size_bytes)
    for unit in ("kB", "MB", "GB", "TB"):
        value /= 1000
        if value < 999.5 or unit == "TB":
            break
    return f"{value:.0f} {unit}" if value >= 100 else f"{value:.1f} {unit}"
