"""A reason why one schema cannot read another's data, with Confluent's names for that kind of change."""

from typing import Literal, NamedTuple

_TEXT_MAX = 500


class Problem(NamedTuple):
    """One incompatibility.

    Attributes:
        error_types: what Confluent Schema Registry reports as `errorType` for the change.
            It is empty for a rule that Confluent does not have.
    """

    text: str
    error_types: tuple[str, ...] = ()

    def shortened(self) -> Problem:
        return Problem(self.text[:_TEXT_MAX], self.error_types)

    def message(self, quote: Literal["'", '"']) -> str:
        """Return the text and then each name, spelled as by Confluent, whose quotes differ by format."""
        return self.text + "".join(f" {{errorType:{quote}{name}{quote}}}" for name in self.error_types)
