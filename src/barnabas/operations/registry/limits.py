"""Bounds on what a request can make the registry keep or compute."""

from typing import Final

from barnabas.operations.registry.errors import InvalidSchemaError

SCHEMA_BYTES_MAX: Final = 1 << 20
"""The limit of a schema's text, and separately of its references, metadata and rule set together."""

REQUEST_BYTES_MAX: Final = 4 << 20
"""Above the schema limit, because quoting in JSON makes a schema larger."""

RESPONSE_BYTES_MAX: Final = 32 << 20
NESTING_MAX: Final = 100
"""Levels of JSON. The libraries recurse several frames for each."""

ITEMS_MAX: Final = 10_000
"""Items in one JSON array or object, such as the fields of a record."""

PATTERN_CHARS_MAX: Final = 200_000
"""The distinct patterns of a new JSON Schema and its references. Checking them takes a second or two."""

PATTERN_S_MAX: Final = 2.0
"""For matching the patterns of a JSON Schema against one record. An ordinary match takes microseconds."""

REFERENCE_DEPTH_MAX: Final = 32
REFERENCES_MAX: Final = 200
"""References of one schema, direct and indirect."""

BUNDLE_BYTES_MAX: Final = 2 << 20
"""The total size of a schema and all that it references."""

SUBJECT_CHARS_MAX: Final = 1000
VERSIONS_MAX: Final = 10_000
"""Versions of one subject, so that one batch can delete it."""

STATE_BYTES_MAX: Final = 256 << 20
ID_MAX: Final = 2**31 - 1
STEPS_MAX: Final = 500_000
"""Steps of one comparison or validation: a second or two. Shared types can make the cost exponential."""


class Budget:
    """Limits the steps of one computation: `spend` raises InvalidSchemaError when they run out."""

    def __init__(self, what: str, steps: int = STEPS_MAX) -> None:
        self._what = what
        self._steps = self._left = steps

    def spend(self, steps: int = 1) -> None:
        self._left -= steps
        if self._left < 0:
            raise InvalidSchemaError(f"{self._what} takes more than {self._steps:,} steps")
