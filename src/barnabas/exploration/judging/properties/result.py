"""What a property says about a run: it holds, it is violated, or it is unknown."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum, StrEnum, auto
from typing import Any, Final, NamedTuple

from barnabas.exploration.judging.ledger import Account, Ledger
from barnabas.exploration.judging.roles import Roles
from barnabas.exploration.observing.history import History, Record
from barnabas.testing.events import Event

NO_EFFECT: Final = "the service wrote no record, row or request that Barnabas can read"


class Basis(Enum):
    """What a verdict rests on."""

    FAULT = auto()
    """The ledger shows harm that the fault brought out."""
    HABIT = auto()
    """The service does this without the fault too."""
    FAILED_TEST = auto()
    """A correct service may do this too, so it is a finding only if the test fails."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """One violation of a property.

    Attributes:
        cause: its label, a key of `advice.CAUSES`.
        subject: the sink, observer, topic, group or API. One finding is reported for each cause and subject.
        harm: what it does to the user's data, in one sentence.
        sentence: the evidence; empty if the history says nothing.
        events: the decisive ones, with their real names.
        link: the input topics, separated by `|`, and the sink that it takes to be cause and effect.
        table: of the observer in `subject`, if the harm is there.
        advice: the fix, where the property's own evidence shows what to change.
        merged: the run's other verdicts that it explains, and which are not reported by themselves.
        record: of the row that shows it, if that is known.
        histories: of the run, and of the run without a fault.
    """

    cause: str
    subject: str
    harm: str = ""
    sentence: str = ""
    events: Sequence[Event] = ()
    link: tuple[str, str] | None = None
    table: str = ""
    basis: Basis = Basis.FAULT
    advice: str = ""
    merged: tuple[Verdict, ...] = ()
    record: Record | None = None
    histories: tuple[History, ...] = ()
    roles: Roles | None = None


class How(StrEnum):
    """The ways in which an outcome differs. Each value begins an acceptance."""

    MISSING = auto()
    REPEATED = auto()
    REPLAYED = auto()
    """Repeated, although the fault did not leave its input unfinished."""
    EXTRA = auto()
    CHANGED = auto()
    UNCERTAIN = auto()
    """A violation, if an inferred role is right."""


class Difference(NamedTuple):
    """One way in which one topic, table or column differs from the runs without a fault.

    Attributes:
        subject: the topic, or the observer of `table`.
        is_lacking: work that is still to come may remove it.
        roles: each option that would settle it, as ROLE=PATTERN.
    """

    how: How
    text: str
    subject: str
    table: str = ""
    column: str = ""
    is_lacking: bool = False
    roles: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Holds:
    """The ledger shows the property. `note` says why, if effects are missing all the same."""

    note: str = ""


@dataclass(frozen=True, slots=True)
class Unknown:
    """The ledger shows neither.

    Attributes:
        is_chance: another run of the same fault may show more.
        applies: False if the service's design gives the property up.
    """

    reason: str
    is_chance: bool = False
    applies: bool = True


@dataclass(frozen=True, slots=True)
class Violated:
    """`otherwise` is the result if none of the verdicts counts, because each needs a failed test."""

    verdicts: Sequence[Verdict]
    otherwise: Holds | Unknown


Result = Holds | Unknown | Violated
Observation = Holds | Unknown | Verdict | None


def combine(observations: Iterable[Observation]) -> Result:
    """Return the worst of what was seen at each sink or group. Nothing holds where nothing was seen."""
    seen = [observation for observation in observations if observation]
    verdicts = [observation for observation in seen if isinstance(observation, Verdict)]
    doubts = [observation for observation in seen if isinstance(observation, Unknown)]
    notes = [observation.note for observation in seen if isinstance(observation, Holds)]
    rest: Holds | Unknown
    if doubts:
        rest = max(doubts, key=lambda doubt: doubt.applies)
    elif notes:
        rest = Holds(next(filter(None, notes), ""))
    else:
        rest = Unknown(NO_EFFECT)
    return Violated(verdicts, rest) if verdicts else rest


def violation(run: Ledger, cause: str, subject: str, *decisive: Event | None, **fields: Any) -> Verdict:
    numbers = sorted({event.number for event in (run.hit, *decisive) if event})
    events = [run.history.recorded[number] for number in numbers]
    histories = run.history, run.base.history
    return Verdict(
        cause=cause, subject=subject, events=events, histories=histories, roles=run.roles, **fields
    )


def link_of(run: Ledger, account: Account) -> tuple[str, str]:
    """Return the `link` of a verdict about an account: all that its groups read from outside."""
    topics = run.roles.topics_of(account.groups)
    return "|".join([topic for topic in topics if topic in run.roles.inputs] or topics), account.sink


def capitalised(text: str) -> str:
    return text[:1].upper() + text[1:]
