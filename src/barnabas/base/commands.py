"""Commands that the broker and its tools advise, quoted so that they can be pasted into a shell."""

import shlex


def abort_command(transactional_id: str) -> str:
    """Return the command that aborts a whole transaction, in backquotes."""
    return f"`barnabas transactions abort --transactional-id {shlex.quote(transactional_id)}`"
