"""The progress of a replica's repair, from the first finding until it is sound and can be elected again.

    finding           it leads, cannot repair a range,
    -------> OPEN --- and an in-sync replica is intact ---> HANDING_OVER
             | ^                                                 |
    segments | | the controller                                  | another leads, it is
    are put  | | has its directory                               | repaired, or none leads
    back     | |                                                 |
             | +-------------------- RETURNING <-----------------+
             v                        ^     ^
    -----> CLOSED ---- repaired ------+     | in sync, or chosen by an operator
    startup  ^ |                            |
             | +-- repaired, `is_copy` --> COPYING <--- startup, `is_copy`
             +---- its copy cannot go on ----+

    startup, with damage that only an operator can repair ---> REFUSED

The record is dropped once an OPEN log has no finding. A standalone broker has only OPEN and REFUSED logs.
"""

from collections.abc import Hashable
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import TYPE_CHECKING

from barnabas.storage.loading.verdict import Evidence

if TYPE_CHECKING:  # a healthy broker never imports it
    from barnabas.storage.repair.survey import Damage


class State(Enum):
    """In every state but OPEN and RETURNING, the controller is told that the replica is lost."""

    OPEN = auto()
    HANDING_OVER = auto()
    CLOSED = auto()
    REFUSED = auto()
    COPYING = auto()
    RETURNING = auto()


@dataclass(slots=True, kw_only=True)
class Condition:
    """What is being done about a damaged replica. An open log has the damage itself in `Log.damage`.

    Attributes:
        reason: why its log is not open, or what a standalone log lacks at its start.
        evidence, scanned_from: for a CLOSED log; see `OpeningLog.evidence` and `OpeningLog.sound_below`.
        is_copy: release 0.5.0 or 0.6.0 began to copy it again, and left `damage_marks.COPYING_FILE`.
        may_put_back: the quarantine of that copy has not been searched yet.
        stuck_since_ms: when that copy stopped advancing.
        is_busy: steps are working on its files.
        left: the ranges that the last attempt could not repair.
        is_intact: by broker, whether another replica serves those ranges or knows of damage of its own.
        responses: what the other replicas have responded about each of those ranges.
        heir, lost_until_ms: the intact replica that a handover is to reach, and how long that may take.
        may_elect_unclean: False if the controller has said in the last attempt that it would not.
        seen: the partition epoch and the running replicas. A change starts another attempt.
        reported: the messages about `left` that are logged already.
    """

    state: State = State.OPEN
    reason: str = ""
    evidence: Evidence = field(default_factory=Evidence)
    scanned_from: int = 0
    is_copy: bool = False
    may_put_back: bool = True
    stuck_since_ms: int | None = None
    is_busy: bool = False
    due_ms: int = 0
    pause_ms: int = 0
    left: list[Damage] = field(default_factory=list)
    is_intact: dict[Hashable, bool] = field(default_factory=dict)
    responses: dict[Damage, list[str]] = field(default_factory=dict)
    heir: int | None = None
    lost_until_ms: int = 0
    may_elect_unclean: bool = True
    seen: object = None
    reported: set[str] = field(default_factory=set)

    @property
    def is_open(self) -> bool:
        return self.state not in (State.CLOSED, State.REFUSED)

    @property
    def may_lead(self) -> bool:
        return self.state in (State.OPEN, State.RETURNING)
