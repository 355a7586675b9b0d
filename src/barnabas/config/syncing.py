"""Whether a broker syncs records before it acknowledges them: the default, `--no-sync`, and what to log.

Apache Kafka's default never syncs for a producer. Barnabas adds a built-in static setting instead of changing
that default, so nothing is stored, and any value of the user wins by the usual precedence.
"""

import logging
from typing import Final

from barnabas.config.sources import BUILT_IN, OVERRIDE, SettingsError, SettingSource, Values

_log = logging.getLogger(__name__)

FLUSH_MESSAGES: Final = "log.flush.interval.messages"
NEVER: Final = 2**63 - 1
"""Apache Kafka's default, which no log reaches."""

NO_SYNC: Final = SettingSource("--no-sync")
NO_SYNC_CONFLICT: Final = f"--no-sync and --override {FLUSH_MESSAGES} exclude each other"


def choose_flush_messages(values: Values, *, no_sync: bool, is_temporary: bool) -> None:
    """Apply `--no-sync`, and remove the built-in value for a broker whose data does not outlive it.

    Raises:
        SettingsError: the command line has both `--no-sync` and the setting.
    """
    source = values[FLUSH_MESSAGES][1]
    if no_sync:
        if source == OVERRIDE:
            raise SettingsError(NO_SYNC_CONFLICT)
        if source != BUILT_IN:
            _log.warning("--no-sync overrides %s from %s", FLUSH_MESSAGES, source.text)
        values[FLUSH_MESSAGES] = (str(NEVER), NO_SYNC)
    elif is_temporary and source == BUILT_IN:
        del values[FLUSH_MESSAGES]
