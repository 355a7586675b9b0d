"""A clock that tests advance manually."""


class ManualClock:
    """A clock that moves only when advanced. It starts at epoch time `wall_ms` and monotonic time 0."""

    __slots__ = ("_monotonic_us", "_wall_us")

    def __init__(self, wall_ms: int = 1_700_000_000_000) -> None:
        self._wall_us = wall_ms * 1000
        self._monotonic_us = 0

    def wall_ms(self) -> int:
        return self._wall_us // 1000

    def monotonic_ms(self) -> int:
        return self._monotonic_us // 1000

    def monotonic_us(self) -> int:
        return self._monotonic_us

    def advance_ms(self, milliseconds: int) -> None:
        """Advance wall and monotonic time by a non-negative duration."""
        self.advance_us(milliseconds * 1000)

    def advance_us(self, microseconds: int) -> None:
        assert microseconds >= 0, microseconds
        self._wall_us += microseconds
        self._monotonic_us += microseconds

    def set_wall_ms(self, wall_ms: int) -> None:
        """Set the wall clock without changing monotonic time."""
        self._wall_us = wall_ms * 1000
