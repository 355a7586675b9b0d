"""What the pages of a record, a resend and a redrive share about dead letters."""

import time
from contextlib import suppress
from typing import NamedTuple

from barnabas.client.consumer import ConsumedRecord
from barnabas.client.errors import ClientError
from barnabas.operations.redrive.corrections import Corrections
from barnabas.operations.redrive.dead_letters import NO_OWN_HEADERS, Letter, OwnHeaders
from barnabas.operations.redrive.own_letters import likely_own_headers, may_be_named_for_letters
from barnabas.operations.redrive.progress import ProgressStore, default_group
from barnabas.operations.redrive.run import SENT_BEFORE, prepare_letter
from barnabas.operations.web.console.visit import Visit

_STATUS_S = 2.0


class LetterStatus(NamedTuple):
    text: str
    may_be_sent: bool


def own_headers(visit: Visit) -> OwnHeaders:
    return OwnHeaders(visit.text("topic_header").strip(), visit.text("partition_header").strip())


def headers_of(visit: Visit, record: ConsumedRecord) -> OwnHeaders:
    """Return the own headers that the user named, or else those that seem to name the record's origin."""
    named = own_headers(visit)
    if named == NO_OWN_HEADERS:
        with suppress(ClientError):
            return likely_own_headers(visit.cluster, record)
    return named


def holds_letters(visit: Visit, topic: str) -> bool:
    """Whether a topic is named like a dead letter topic, or has the progress of a redrive."""
    if may_be_named_for_letters(topic):
        return True
    with suppress(ClientError):
        return not _progress_store(visit, topic).is_empty
    return False


def _progress_store(visit: Visit, topic: str) -> ProgressStore:
    return ProgressStore(visit.cluster, topic, visit.text("group") or default_group(topic))


def _is_replaced(visit: Visit, record: ConsumedRecord, letter: Letter, own: OwnHeaders) -> bool:
    """Whether a correction of a letter or of its twin is found in the time that a page has."""
    corrections, deadline_s = Corrections(own), time.monotonic() + _STATUS_S
    with suppress(ClientError):
        for _ in corrections.scan(visit.cluster, record.topic):
            if time.monotonic() > deadline_s:
                break
    return corrections.is_replaced(record) or corrections.corrected_twin_ms(record, letter) is not None


def letter_status(visit: Visit, record: ConsumedRecord, letter: Letter, own: OwnHeaders) -> LetterStatus:
    """Return whether a dead letter was sent."""
    group = visit.text("group")
    with suppress(ClientError):
        progress = _progress_store(visit, record.topic).load(record.partition)
        topics = progress.sent.destinations(letter, record.offset)
        if _is_replaced(visit, record, letter, own):  # the correction was sent, or will be
            return LetterStatus("Replaced by a correction", may_be_sent=True)
        if topics:
            return LetterStatus(f"Sent to {', '.join(sorted(topics))}", may_be_sent=True)
        unsure = progress.unsure.destinations(letter, record.offset)
        with suppress(ClientError):
            _, warnings = prepare_letter(visit.cluster, record, _STATUS_S, own, group=group, prefer="origin")
            if SENT_BEFORE in warnings:
                how = "" if unsure else ", by another letter about the same record"
                return LetterStatus(f"Sent to {letter.topic}{how}", may_be_sent=True)
        if unsure:
            return LetterStatus(f"Possibly sent to {', '.join(sorted(unsure))}", may_be_sent=True)
        return LetterStatus("Not sent", may_be_sent=False)
    return LetterStatus("Unknown, because the progress group cannot be read", may_be_sent=False)
