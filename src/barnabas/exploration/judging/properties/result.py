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
    """The kind of evidence for a verdict."""

    FAULT = auto()
    """The ledger shows harm that the fault exposed."""
    HABIT = auto()
    """The service makes this mistake in the baseline too."""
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
        events: the events that prove the violation, with their real names.
        link: the input topics, separated by `|`, and the sink whose effects the verdict assumes they cause.
        table: the affected table, if `subject` is an observer.
        advice: the fix, where the property's own evidence shows what to change.
        merged: the run's other verdicts that it explains, and which are not reported by themselves.
        record: the input record that shows the violation, if it is known.
        histories: the histories of the run and of the baseline.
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
    """The ways in which an outcome can differ.

    Each value is the first word of an acceptance, such as `repeated`.
    """

    MISSING = auto()
    REPEATED = auto()
    REPLAYED = auto()
    """An effect was repeated, although the fault did not leave its input unfinished."""
    EXTRA = auto()
    CHANGED = auto()
    UNCERTAIN = auto()
    """A violation that depends on an inferred role, which may be wrong."""


class Difference(NamedTuple):
    """One way in which one topic, table or column differs from the runs without a fault.

    Attributes:
        subject: the topic, or the observer of `table`.
        is_lacking: something is missing, so the difference may vanish if the service does more work.
        roles: the role options that would remove the doubt, each as ROLE=PATTERN.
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
    """The ledger shows that the property holds. If effects are missing nonetheless, `note` explains why."""

    note: str = ""


@dataclass(frozen=True, slots=True)
class Unknown:
    """The ledger shows neither that the property holds nor that it is violated.

    Attributes:
        is_chance: another run of the same fault may show more.
        applies: False if the service, by its design, does not promise this property.
    """

    reason: str
    is_chance: bool = False
    applies: bool = True


@dataclass(frozen=True, slots=True)
class Violated:
    """The property is violated.

    If all verdicts need a failed test and the test passed, the result is `otherwise`.
    """

    verdicts: Sequence[Verdict]
    otherwise: Holds | Unknown


Result = Holds | Unknown | Violated
Observation = Holds | Unknown | Verdict | None


def combine(observations: Iterable[Observation]) -> Result:
    """Return the worst of the results for the sinks or groups. With no results, the property is unknown."""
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
    """Return the `Verdict.link` for an account: the input topics of its groups, and its sink."""
    topics = run.roles.topics_of(account.groups)
    return "|".join([topic for topic in topics if topic in run.roles.inputs] or topics), account.sink


def capitalised(text: str) -> str:
    return text[:1].upper() + text[1:]
