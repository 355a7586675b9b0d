"""Wraps a client's request for the controller, which authorizes it as that client's (KIP-590)."""

from ipaddress import ip_address
from typing import Any

from barnabas.controller.topic_changes import Requester
from barnabas.protocol import frames, messages


def envelope_of(requester: Requester, request_data: bytes) -> messages.EnvelopeRequest:
    """Return the Envelope for a request's header and body."""
    kind, _, name = requester.principal.partition(":")
    principal = messages.DefaultPrincipalData(
        type=kind, name=name, token_authenticated=requester.is_token_authenticated
    )
    return messages.EnvelopeRequest(
        request_data=request_data,
        request_principal=bytes(2) + principal.encode(0),
        client_host_address=ip_address(requester.host).packed,
    )


def body_of(response: Any, api_key: int, version: int) -> bytes:
    """Return the body of the response that an Envelope's response holds."""
    frame = memoryview(response.response_data)
    return bytes(frame[frames.decode_response_header(frame, api_key, version)[1] :])
