"""Fetch responses to a client that is over its quota (F39)."""

import pytest

from barnabas.fetch.request import PendingFetch
from barnabas.protocol import messages
from barnabas.replica.fetch import FetchOutcome, FetchParams, FetchReason
from tests.unit.handlers.fetch_logs import Reader


@pytest.fixture(params=[7, 12, 13, 18])
def reader(request, services):
    made = Reader(services, request.param)
    made.make("a")
    return made


def throttled(reader, session_id, epoch):
    """Continue a session; return the context and the pending fetch, for the test to throttle."""
    context = RecordingContext(reader)
    services = reader.services
    session, error = services.fetch_sessions.resume(session_id, epoch, uses_topic_ids=reader.with_ids)
    assert error == 0
    services.fetch_sessions.advance(session, 0)
    params = FetchParams(0, 1, 100, None)
    return context, PendingFetch(context, messages.FetchRequest(), params, session)


class RecordingContext:
    def __init__(self, reader):
        self.services = reader.services
        self.api_version = reader.version
        self.log_entry = None
        self.answer = None

    def respond(self, response):
        self.answer = response


def test_f39_a_throttled_response_has_the_session_id_and_no_topics(reader):
    session_id = reader.fetch(0, 0, reader.topic("a", 0)).session_id
    reader.append("a", 0, 2)
    context, fetch = throttled(reader, session_id, 1)
    read = reader.logs._outcome(FetchParams(0, 1, 100, None), fetch.readable)
    fetch.respond(read, 250)
    answer = context.answer
    assert (answer.error_code, answer.session_id, answer.throttle_time_ms) == (0, session_id, 250)
    assert answer.responses == []
    assert reader.logs.slices[-1].released
    # The withheld records are returned by the next fetch, and the session epoch has advanced.
    assert reader.summary(reader.fetch(session_id, 2)) == [("a", 0, 0, 2, 2)]


def test_f39_a_throttled_fetch_overtaken_by_a_newer_request_gets_an_error(reader):
    session_id = reader.fetch(0, 0, reader.topic("a", 0)).session_id
    context, fetch = throttled(reader, session_id, 1)
    reader.fetch(session_id, 2)
    fetch.respond(FetchOutcome([], [], FetchReason.NO_WAIT, 0), 250)
    answer = context.answer
    assert (answer.error_code, answer.session_id, answer.throttle_time_ms) == (71, session_id, 250)


def test_f39_a_throttled_full_fetch_opens_no_session(reader):
    context = RecordingContext(reader)
    fetch = PendingFetch(context, messages.FetchRequest(session_epoch=0), FetchParams(0, 1, 100, None), None)
    fetch.respond(FetchOutcome([], [], FetchReason.NO_WAIT, 0), 9)
    answer = context.answer
    assert (answer.error_code, answer.session_id, answer.throttle_time_ms) == (0, 0, 9)
    assert list(reader.services.fetch_sessions.sessions(0)) == []
