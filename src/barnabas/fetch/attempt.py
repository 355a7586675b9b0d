"""What a fetch keeps between its reads while it waits for the disk (F44)."""

from dataclasses import dataclass, field

from barnabas.storage.verified_reader import OwnChecks


@dataclass(slots=True)
class ReadAttempt:
    """The default may block on the disk.

    Attributes:
        deferrals_left: how often the read may still raise ColdReadError. Its caller counts that down.
        own_checks: the results of the checks that this fetch may not share with others (F48).
    """

    deferrals_left: int = 0
    own_checks: OwnChecks = field(default_factory=dict)

    @property
    def may_block(self) -> bool:
        return self.deferrals_left <= 0
