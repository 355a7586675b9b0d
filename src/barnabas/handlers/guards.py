"""Checks that run before a handler: ACLs and the mutation quota.

A guard rejects a whole request by raising ApiError. It rejects single entries by removing them from the
request and adding their errors to the response, so the handler never sees what a client may not touch.
"""

from collections.abc import Callable, Sequence
from copy import copy
from typing import Any

from barnabas.base.errors import ApiError
from barnabas.handlers.request import NodeContext, RequestContext
from barnabas.handlers.services import NodeServices
from barnabas.net.contracts import Part
from barnabas.protocol.frames import RequestHeader
from barnabas.protocol.structures import Message
from barnabas.timing.steps import Steps

Amend = Callable[[Any], Steps[None] | None]
"""Changes the handler's response before it is sent, in steps if that can take long."""
Guard = Callable[[NodeContext, Any], Amend | None]
Verdict = Callable[[NodeContext, Any], ApiError | None]
"""Returns why an entry of a request is rejected; None if it is not."""


class RejectedError(Exception):
    """Raised by an ACL or quota check that rejects a whole request. The argument is the response."""


def serve_guarded(context: NodeContext, request: Message, guards: Sequence[Guard]) -> Message | None:
    """Run the ACL and quota checks in order, then the handler; the checks may amend its response.

    Returns None if the response is sent through the context.
    """
    amends: list[Amend] = []
    try:
        for guard in guards if type(context) is not _AmendedContext else ():
            if amend := guard(context, request):
                amends.append(amend)
    except RejectedError as raised:
        _AmendedContext(context, amends).respond(raised.args[0])
        return None
    if not amends:
        return context.served.route.handle(context, request)
    _AmendedContext(context, amends).serve(request)
    return None


def each(
    requested: str, returned: str, verdict: Verdict, failed: Callable[[Any, ApiError], Any] | None = None
) -> Guard:
    """Return a request check that removes rejected entries and adds their errors to the response.

    Args:
        requested, returned: the array's field in the request and in the response.
        failed: makes the result of a rejected entry, for an API whose error response has no entries. With it,
            the handler runs even if no entry is left.
    """

    def guard(context: NodeContext, request: Any) -> Amend | None:
        kept, results = [], []
        for entry in getattr(request, requested) or ():
            error = verdict(context, entry)
            if error is None:
                kept.append(entry)
            elif failed is not None:
                results.append(failed(entry, error))
            else:
                alone = copy(request)
                setattr(alone, requested, [entry])
                results += getattr(
                    context.served.route.error_response(alone, error, context.api_version), returned
                )
        if len(kept) == len(getattr(request, requested) or ()):
            return None
        setattr(request, requested, kept)
        if not kept and failed is None:
            raise RejectedError(context.spec.response(**{returned: results}))

        def amend(response: Any) -> None:
            if not getattr(response, "error_code", 0):
                setattr(response, returned, [*getattr(response, returned), *results])

        return amend

    return guard


class _AmendedContext(RequestContext[NodeServices]):
    """A request context that lets the ACL and quota checks amend the response, last check first."""

    __slots__ = ("_amends", "_outer")

    is_whole = False

    def __init__(self, outer: NodeContext, amends: Sequence[Amend]) -> None:
        header = RequestHeader(outer.spec.key, outer.api_version, outer.correlation_id, outer.client_id, 0)
        super().__init__(outer.services, outer.connection, outer.served, header, outer.received_us)
        self.log_entry = outer.log_entry
        self._outer = outer
        self._amends = amends

    def respond(self, response: Message) -> None:
        self.run(None, self.respond_large(response, 0))

    def respond_large(self, response: Message, entries: int | None = None) -> Steps[None]:
        for amend in reversed(self._amends):
            yield from amend(response) or ()
        yield from self._outer.respond_large(response, entries)

    def respond_parts(self, parts: Sequence[Part]) -> None:  # noqa: ARG002
        raise AssertionError("a response that is already encoded cannot be amended")

    def hang_up(self, reason: str) -> None:
        self._outer.hang_up(reason)
