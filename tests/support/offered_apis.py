"""Asks a broker which API versions and features it offers, and how it responds to a request."""

from barnabas.protocol import messages as m
from harness.wire import ClosedError, Wire


def offered(port):
    """Return the versions by API key, the supported feature levels and the finalized ones."""
    request = m.ApiVersionsRequest(client_software_name="wire", client_software_version="1")
    with Wire(port) as wire:
        newest = next(
            one.max_version for one in wire.ask(request, 3).api_keys if one.api_key == request.api_key
        )
        response = wire.ask(request, newest)
    return (
        {one.api_key: range(one.min_version, one.max_version + 1) for one in response.api_keys},
        {one.name: (one.min_version, one.max_version) for one in response.supported_features},
        {one.name: one.max_version_level for one in response.finalized_features},
    )


def answer_to(port, request, version):
    """Return the top-level error code of the response, or "closed" if the broker hangs up instead."""
    with Wire(port) as wire:
        wire.send(request, version)
        try:
            if isinstance(request, m.ApiVersionsRequest):  # an error comes in the format of version 0
                return int.from_bytes(wire.receive_frame()[4:6], "big")
            return getattr(wire.receive(), "error_code", 0)
        except ClosedError, ConnectionResetError:
            return "closed"


def refusal(port, request, version):
    """Return 35 for UNSUPPORTED_VERSION, "closed", or "on" for any other response."""
    answer = answer_to(port, request, version)
    return answer if answer in (35, "closed") else "on"
