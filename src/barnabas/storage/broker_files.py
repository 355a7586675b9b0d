"""The names of the files in which a broker keeps facts about its last run. Apache Kafka ignores them."""

from typing import Final

PROTECTIONS_FILE: Final = "barnabas-protections"
"""In each directory. See `config/protections.py`."""

CLOCK_FILE: Final = "barnabas-clock"
"""In a standalone broker's metadata directory. See `server/downtime.py`."""

KERBEROS_PAUSE_FILE: Final = ".barnabas-kerberos-pause"
"""In the first log directory, which need not be formatted yet. See `security/rejected_keys.py`."""
