"""The preview of a redrive, its start, and its progress."""

import threading
import time
from collections.abc import Mapping
from contextlib import ExitStack

from barnabas.client.cluster import Cluster, Retry
from barnabas.redrive.jobs import LETTERS_SHOWN, Job, letter_row
from barnabas.redrive.run import Redrive, twice_texts
from barnabas.web.console.access import UserCluster
from barnabas.web.console.offsets import plan_text, planned, selection
from barnabas.web.console.visit import InputError, Row, Visit, url

_PREVIEW_S = 8.0
_RETRY_S = 30.0
"""Longer than a page's, so that a job survives a leader election."""


def _redrive(visit: Visit, cluster: Cluster, spans: Mapping[int, range]) -> Redrive:
    options: Row = {name: visit.text(name).strip() for name in ("to", "origin", "group", "exception")}
    options |= {name: bool(visit.text(name)) for name in ("again", "superseded")}
    options |= {"prefer": visit.choice("prefer", "origin", "letter"), "partitioner": visit.partitioner}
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
    return {
        "tally": tally,
        "twice": twice_texts(
            *(redrive.unsure_spans() if tally.offsets < redrive.offsets else tally.twice.items())
        ),
        "letters": letters,
        "failures": failures,
        "left_out": left_out,
        "offsets": redrive.offsets,
        "plan": plan_text(info, spans),
        "job": visit.console.redrives.find(info.name, _owner(visit)),
    }


def _owner(visit: Visit) -> str:
    return visit.token if visit.credentials else ""


def start(visit: Visit) -> str:
    """Start to send the previewed offsets, even if the topic has grown."""
    console, name, owner = visit.console, visit.text("topic"), _owner(visit)
    topic_id, spans = planned(visit)
    if visit.cluster.topic(name).topic_id != topic_id:
        raise InputError("The topic was recreated since the preview.")
    with ExitStack() as cleanup:
        cluster = cleanup.enter_context(UserCluster(console.target, visit.credentials))
        redrive = _redrive(visit, cluster, spans)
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


def progress(visit: Visit) -> Row:
    job = _job(visit)
    state = job.state  # first, because the thread sets it last
    twice = twice_texts(*job.tally.twice.items(), job.in_flight)
    return {"job": job, "state": state, "tally": job.tally, "twice": twice, "failures": job.failures}


def stop(visit: Visit) -> str:
    _job(visit).must_stop = True
    return visit.link()
