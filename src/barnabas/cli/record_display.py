"""What `consume` does for a person who reads binary records: it names a likely format, and escapes bytes."""

from collections.abc import Callable, Mapping

from barnabas.cli.output import print_notice, print_warning
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.key_formats import Decodes, Guess, likely_formats
from barnabas.client.shown_text import escaped, is_binary

Render = Callable[[ConsumedRecord], bytes]

_SAMPLES_MAX = 20


def format_hint(part: str, guess: Guess, purpose: str) -> str:
    """Return the advice for what `likely_formats` has found in a "key" or "value"."""
    start = f"the {part}s {guess.clue}; {'if so, ' if guess.is_doubtful else ''}add"
    if guess.name == "schema":
        return f"{start} --schema-registry URL to decode them"
    return f"{start} --{part}-format {guess.name} to {purpose} them"


def with_format_hints(render: Render, chosen: Mapping[str, str], decoders: Mapping[str, Decodes]) -> Render:
    """Return `render`, which also prints one hint for each part that seems to need another format.

    Args:
        chosen: the name of the format of each "key" or "value" to examine.
        decoders: a test for each part that already has a decoder.
    """
    unhinted, samples_left = dict(chosen), _SAMPLES_MAX

    def hinting(record: ConsumedRecord) -> bytes:
        nonlocal samples_left
        if samples_left:
            samples_left -= 1
            for part, current in list(unhinted.items()):
                if guesses := likely_formats(part, getattr(record, part), current, decoders.get(part)):
                    del unhinted[part]
                    for guess in guesses:
                        print_notice(format_hint(part, guess, "read"))
        return render(record)

    return hinting if chosen else render


def with_transaction_warnings(render: Render) -> Render:
    """Return `render`, which also names each record that is not committed on standard error."""

    def warning(record: ConsumedRecord) -> bytes:
        if record.transaction:
            place = f"{record.topic}-{record.partition} offset {record.offset}"
            print_warning(f"{place} is from an {record.transaction} transaction")
        return render(record)

    return warning


def with_line_break_warning(render: Render) -> Render:
    """Return `render`, which also warns once that a binary value does not fit on one line."""
    has_warned = False

    def warning(record: ConsumedRecord) -> bytes:
        nonlocal has_warned
        if record.value and not record.value[0] and not has_warned and b"\n" in record.value:
            has_warned = True
            print_warning(
                f"the binary value at {record.topic}-{record.partition} offset {record.offset} contains a "
                "line feed, so a reader of lines would split it; for a copy, use --output json"
            )
        return render(record)

    return warning


def for_terminal(render: Render) -> Render:
    """Return `render` with binary data escaped, because a terminal hides zero bytes and garbles others."""

    def shown(data: bytes | None) -> bytes | None:
        return escaped(data).encode() if data and is_binary(data) else data

    def escaping(record: ConsumedRecord) -> bytes:
        headers = tuple((name, shown(value)) for name, value in record.headers)
        return render(record._replace(key=shown(record.key), value=shown(record.value), headers=headers))

    return escaping
