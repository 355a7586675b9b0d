"""What the pages of a record, a resend and a redrive share about dead letters."""

import time
from contextlib import suppress
from typing import NamedTuple

from barnabas.client.consumer import ConsumedRecord
from barnabas.client.errors import ClientError
from barnabas.operations.redrive.corrections import Corrections
from barnabas.operations.redrive.dead_letters import Letter, OwnHeaders
from barnabas.operations.redrive.progress import ProgressStore, default_group
from barnabas.operations.redrive.run import SENT_BEFORE, prepare_letter
from barnabas.operations.web.console.visit import Visit

_STATUS_S = 2.0


class LetterStatus(NamedTuple):
    text: str
    may_be_sent: bool


def own_headers(visit: Visit) -> OwnHeaders:
    return OwnHeaders(visit.text("topic_header").strip(), visit.text("partition_header").strip())


def _is_replaced(visit: Visit, record: ConsumedRecord) -> bool:
    """Whether a correction is found in the time that a page has."""
    corrections, deadline_s = Corrections(), time.monotonic() + _STATUS_S
    with suppress(ClientError):
        for _ in corrections.scan(visit.cluster, record.topic):
            if time.monotonic() > deadline_s:
                break
    return corrections.is_replaced(record)


def letter_status(visit: Visit, record: ConsumedRecord, letter: Letter) -> LetterStatus:
    """Return whether a dead letter was sent."""
    group = visit.text("group")
    with suppress(ClientError):
        store = ProgressStore(visit.cluster, record.topic, group or default_group(record.topic))
        progress = store.load(record.partition)
        topics = progress.sent.destinations(letter, record.offset)
        if _is_replaced(visit, record):  # the progress counts it as sent
            return LetterStatus("Replaced by a correction", may_be_sent=bool(topics))
        if topics:
            return LetterStatus(f"Sent to {', '.join(sorted(topics))}", may_be_sent=True)
        unsure = progress.unsure.destinations(letter, record.offset)
        with suppress(ClientError):
            own = own_headers(visit)
            _, warnings = prepare_letter(visit.cluster, record, _STATUS_S, own, group=group, prefer="origin")
            if SENT_BEFORE in warnings:
                how = "" if unsure else ", by another letter about the same record"
                return LetterStatus(f"Sent to {letter.topic}{how}", may_be_sent=True)
        if unsure:
            return LetterStatus(f"Possibly sent to {', '.join(sorted(unsure))}", may_be_sent=True)
        return LetterStatus("Not sent", may_be_sent=False)
    return LetterStatus("Unknown, because the progress group cannot be read", may_be_sent=False)
