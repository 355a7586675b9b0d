"""The counters of a listener's sends, which its metrics report."""

from dataclasses import dataclass


@dataclass(slots=True, kw_only=True)
class OutputCounters:
    """What the connections of one listener have sent.

    Attributes:
        sends: system calls that sent from memory.
        partial_sends: calls, including sendfile, that left something unsent.
        send_files, zero_copy_bytes: sendfile calls and their bytes.
        staged_bytes: bytes of slices that were copied.
    """

    sends: int = 0
    partial_sends: int = 0
    send_files: int = 0
    zero_copy_bytes: int = 0
    staged_bytes: int = 0
