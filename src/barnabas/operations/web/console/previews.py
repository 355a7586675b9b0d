"""Makes a form apply what it showed, or nothing.

A page that writes lists the facts that its form rests on: the topic's id, and the values that it shows. The
form carries a digest of each in its field `shown`. Before the form is applied, the facts are read again, and
any difference gives a new preview instead. A fact must not change with ordinary traffic, or a busy topic
could never be changed.
"""

from collections.abc import Iterable
from hashlib import sha256
from typing import NamedTuple

from barnabas.client.cluster import TopicInfo
from barnabas.operations.web.console.visit import InputError, Visit


class Fact(NamedTuple):
    """Something that a form has shown.

    Attributes:
        change: what the user reads if it differs, as a sentence without its full stop.
        value: compared by its `repr`.
    """

    change: str
    value: object

    @property
    def digest(self) -> str:
        return sha256(ascii(tuple(self)).encode()).hexdigest()[:16]


class PreviewNeededError(InputError):
    """Nothing was written. The page is built again, and shows the message above its new preview."""


def topic_fact(topic: TopicInfo) -> Fact:
    return Fact(f"Topic {topic.name} was recreated", bytes(topic.topic_id))


def show(visit: Visit, facts: Iterable[Fact]) -> None:
    """Put the facts into the page's form."""
    visit.shown = " ".join(dict.fromkeys(fact.digest for fact in facts))


def was_shown(visit: Visit, fact: Fact) -> bool:
    """Whether the submitted form has shown this fact."""
    return fact.digest in visit.form.get("shown", "").split()


def require_unchanged(visit: Visit, facts: Iterable[Fact]) -> None:
    """Raise PreviewNeededError unless the submitted form has shown these facts.

    It stops at the first difference, so a generator can rely on the facts that it has yielded.
    """
    shown = set(visit.form.get("shown", "").split())
    for fact in facts:
        if not shown:
            raise PreviewNeededError("Nothing was changed yet. Check this page, and submit its form.")
        if fact.digest not in shown:
            raise PreviewNeededError(
                f"{fact.change} since you opened this page, so your form was not applied. "
                "Check the page again."
            )
