"""The result of checking a run for one guarantee, such as "nothing is lost": holds, violated or unknown."""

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
    """The kind of evidence that a violation rests on, which decides whether it is reported as a bug."""

    FAULT = auto()
    """The recorded events prove a bug that the injected fault exposed. The test does not have to fail."""
    HABIT = auto()
    """The recorded events show a mistake that the service also makes when no fault is injected."""
    FAILED_TEST = auto()
    """The violation is reported as a bug only if the test fails too.

    The recorded events alone prove no bug. For example, a correct service may also write a duplicate record.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """One violation of a guarantee in one run, such as a lost record, with its evidence.

    Attributes:
        cause: the kind of bug, such as "lost"; a key of `advice.CAUSES`.
        subject: the topic, database, group or API concerned. One bug is reported per cause and subject.
        harm: what the violation does to the user's data, in one sentence.
        sentence: the evidence in words, for the report; empty if the recorded events give none.
        events: the events that prove the violation, with the real names of topics and groups.
        link: the data flow that the violation assumes, as (input topics joined by `|`, output topic or
            database), such as ("orders|refunds", "invoices").
        table: the affected table, if `subject` is a database or another store.
        advice: how to fix the bug, if the check that found it can tell.
        merged: the violations of the same run that are reported as part of this one, and not separately.
        record: the input record that shows the violation, if it is known.
        histories: the recorded events of this run and of the run without a fault.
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
    """The ways in which a run's output can differ from that of a run without a fault.

    A user allows a difference by naming its value in the `accept` list, as in `repeated,topic=invoices`.
    """

    MISSING = auto()
    REPEATED = auto()
    REPLAYED = auto()
    """Output was repeated for input that the service had already finished before the fault."""
    EXTRA = auto()
    CHANGED = auto()
    UNCERTAIN = auto()
    """The run shows a bug only if Barnabas was right in its guess of which clients are the service's."""


class Difference(NamedTuple):
    """One way in which one topic, table or column differs from the runs without a fault.

    Attributes:
        subject: the topic, or the name of the database or other store that has `table`.
        is_lacking: something is missing, so the difference may vanish if the service does more work.
        roles: `--role` values for the report to suggest, such as `service=billing`. They are set only if the
            difference depends on a guess about whether a client is the test's or the service's.
        may_be_reported: the output is missing, but the service may have told its caller of the failure.
    """

    how: How
    text: str
    subject: str
    table: str = ""
    column: str = ""
    is_lacking: bool = False
    roles: tuple[str, ...] = ()
    may_be_reported: bool = False


@dataclass(frozen=True, slots=True)
class Holds:
    """The result of a check that found a guarantee, such as "nothing is lost", to hold in a run.

    If some output is missing for a valid reason, `note` says where it went, such as to a dead letter topic.
    """

    note: str = ""


@dataclass(frozen=True, slots=True)
class Unknown:
    """The result of a check that could not tell whether a guarantee, such as "nothing is lost", held.

    Attributes:
        is_chance: the result depended on chance, so another run with the same fault may be conclusive.
        applies: False if the service, by its design, does not promise this guarantee.
    """

    reason: str
    is_chance: bool = False
    applies: bool = True


@dataclass(frozen=True, slots=True)
class Violated:
    """The result of a check that found a guarantee, such as "nothing is lost", to be violated in a run.

    Attributes:
        verdicts: the violations. Some violations, such as duplicate output, may be reported as bugs only if
            the test fails too.
        otherwise: the check's result if none of the violations is reported as a bug.
    """

    verdicts: Sequence[Verdict]
    otherwise: Holds | Unknown


Result = Holds | Unknown | Violated
Observation = Holds | Unknown | Verdict | None


def combine(observations: Iterable[Observation]) -> Result:
    """Merge one check's results for several topics or groups into one result.

    `Violated` wins over `Unknown`, which wins over `Holds`. If there are no results, return `Unknown`.
    """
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
    """Return the data flow into one output, such as ("orders|refunds", "invoices"), for `Verdict.link`.

    The first part is the input topics, joined by `|`. The second is the output topic or server.
    """
    topics = run.roles.topics_of(account.groups)
    return "|".join([topic for topic in topics if topic in run.roles.inputs] or topics), account.sink


def capitalised(text: str) -> str:
    return text[:1].upper() + text[1:]
