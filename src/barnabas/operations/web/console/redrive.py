"""The preview of a redrive, its start, and its progress."""

import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack

from barnabas.client.cluster import Cluster, Retry
from barnabas.client.selection import Selection
from barnabas.operations.redrive.jobs import LETTERS_SHOWN, Job, letter_row
from barnabas.operations.redrive.key_placement import AUTO
from barnabas.operations.redrive.run import Redrive, Tally, twice_texts
from barnabas.operations.web.console.access import UserCluster
from barnabas.operations.web.console.choices import choice_text
from barnabas.operations.web.console.letters import own_headers
from barnabas.operations.web.console.offsets import plan_text, planned, selection
from barnabas.operations.web.console.previews import Fact, show, topic_fact
from barnabas.operations.web.console.record_search import wanted_headers
from barnabas.operations.web.console.visit import InputError, Row, Visit, url

_PREVIEW_S = 8.0
_RETRY_S = 30.0
"""Longer than a page's, so that a job survives a leader election."""


def _redrive(visit: Visit, cluster: Cluster, spans: Mapping[int, range]) -> Redrive:
    options: Row = {name: visit.text(name).strip() for name in ("to", "origin", "group", "exception")}
    options |= {name: bool(visit.text(name)) for name in ("again", "maybe_sent", "superseded")}
    options |= {"prefer": visit.choice("prefer", "origin", "letter"), "partitioner": visit.partitioner(AUTO)}
    options |= {"own": own_headers(visit), "headers": wanted_headers(visit)}
    return Redrive(cluster, visit.text("topic"), spans, **options)


def preview(visit: Visit) -> Row:
    cluster, deadline_s = visit.cluster, time.monotonic() + _PREVIEW_S
    info = cluster.topic(visit.text("topic"))
    spans = selection(visit).spans(cluster, info.name, read_committed=True)
    redrive = _redrive(visit, cluster, spans)
    letters: list[Row] = []
    failures: list[Row] = []
    left_out: list[Row] = []
    for items in redrive.run(is_preview=True):
        for one in items:
            rows = failures if one.problem else letters if one.is_sent else left_out
            if len(rows) < LETTERS_SHOWN and not one.has_arrived:
                rows.append(letter_row(one))
        if time.monotonic() > deadline_s:
            break
    tally = redrive.tally
    show(visit, [topic_fact(info), _deleted_fact([]), *_letter_facts(cluster, tally)])
    return {
        "tally": tally,
        "twice": twice_texts(
            *(redrive.unsure_spans() if tally.offsets < redrive.offsets else tally.twice.items())
        ),
        "letters": letters,
        "failures": failures,
        "left_out": left_out,
        "offsets": redrive.offsets,
        "plan": plan_text(spans),
        "job": visit.console.redrives.find(info.name, _owner(visit)),
    }


def _deleted_fact(partitions: list[int]) -> Fact:
    return Fact("Some of these letters were deleted", partitions)


def _letter_facts(cluster: Cluster, tally: Tally) -> Iterator[Fact]:
    # The keys of a busy compacted origin change all the time, and a redrive checks them again anyway.
    count = tally.sent.total() + tally.facts["superseded"]
    yield Fact("The letters to be sent have changed", (count, sorted(tally.sent)))
    for name in sorted(tally.sent):
        yield topic_fact(cluster.topic(name))


def facts(visit: Visit) -> Iterator[Fact]:
    """Repeat the preview, on the offsets that it covered. Newer letters are no change."""
    cluster, name = visit.cluster, visit.text("topic")
    yield topic_fact(cluster.topic(name))
    spans = planned(visit)
    held = Selection(partitions=list(spans)).spans(cluster, name)
    yield _deleted_fact(
        [partition for partition, span in spans.items() if span.start < held[partition].start]
    )
    covered, offsets_left = {}, visit.number("covered", bits=64)
    for partition, span in spans.items():
        covered[partition] = span[:offsets_left]
        offsets_left -= len(covered[partition])
    redrive = _redrive(visit, cluster, covered)
    if redrive.offsets:
        for _ in redrive.run(is_preview=True):
            pass
    yield from _letter_facts(cluster, redrive.tally)


def _owner(visit: Visit) -> str:
    return visit.token if visit.credentials else ""


def start(visit: Visit) -> str:
    """Start to send the previewed offsets, even if the topic has grown."""
    console, name, owner = visit.console, visit.text("topic"), _owner(visit)
    with ExitStack() as cleanup:
        cluster = cleanup.enter_context(UserCluster(console.target, visit.credentials))
        redrive = _redrive(visit, cluster, planned(visit))
        console.redrives.add(name, job := Job(owner, redrive.offsets))
        cleanup.pop_all()
    cluster.retry = Retry(_RETRY_S)
    arguments = cluster, redrive, lambda: not owner or console.sessions.find(owner) is not None
    threading.Thread(target=job.run, args=arguments, daemon=True).start()
    return url("/redrive-progress", **{**visit.query, "topic": name, "again": ""})


def _job(visit: Visit) -> Job:
    if (job := visit.console.redrives.find(visit.text("topic"), _owner(visit))) is None:
        raise InputError("This console knows of no redrive of yours. The preview shows what is left to send.")
    return job


def job_facts(visit: Visit) -> list[Fact]:
    return [Fact("Another redrive has started", visit.cached(_job).id)]


def progress(visit: Visit) -> Row:
    job = visit.cached(_job)
    show(visit, job_facts(visit))
    state = job.state  # first, because the thread sets it last
    twice = twice_texts(*job.tally.twice.items(), job.in_flight)
    return {
        "job": job,
        "state": state,
        "tally": job.tally,
        "twice": twice,
        "failures": job.failures,
        "reason": choice_text(job.reason, job.needed_option) if job.needed_option else job.reason,
        "needed_field": job.needed_option,
    }


def stop(visit: Visit) -> str:
    visit.cached(_job).must_stop = True
    return visit.link()
